//! The progress of a node's drain, and what its removal would lose: a pure function of the reports of all nodes.
//!
//! The result lists `waits`, which keep the node `draining`, and `would_lose`, which only a forced removal accepts.
//!
//! Invariant: a node is `drained` only when all of this holds.
//!
//! - Each of its groups has a leader, and the node is neither a voter nor planned as one.
//! - Every voter has verified its blobs under the current membership, and reports none missing.
//! - The node's changes from survivor mode are merged, and the other nodes have had time to learn of their blobs.
//! - Its spool is empty and accepts no more mail.
//!
//! The last two cannot be checked on an unreachable node, which may never return. The drain does not wait for it, but
//! lists its data in `would_lose`.
//!
//! Not here: collecting the reports (`report`), replacing its replicas (`placement`), and the last step, in which the
//! node confirms its blobs with the voters (`handover`).

use std::collections::{BTreeMap, BTreeSet};

use admin_types as api;
use core_types::{GroupId, NodeId};
use state::rows::{GroupRow, NodeDuty, NodeRow};
use transport::RequestError;

use super::handover::Handover;
use crate::placement::ClusterLayout;
use crate::placement::plan::learners::holds;
use crate::report::{NodeReport, ReplicaReport, ReportError};

/// The report of each node, or why there is none.
pub(crate) type Reports = BTreeMap<NodeId, Result<NodeReport, ReportError>>;

/// The report of a group's leader. If several replicas claim to lead, the one with the latest incarnation and term.
pub(crate) fn leader_of(reports: &Reports, group: GroupId) -> Option<&ReplicaReport> {
    replicas_of(reports, group)
        .map(|(_, replica)| replica)
        .filter(|replica| replica.leads && replica.closed.is_none())
        .max_by_key(|replica| (replica.incarnation, replica.term))
}

/// All reports of a group's replicas.
pub(crate) fn replicas_of(reports: &Reports, group: GroupId) -> impl Iterator<Item = (NodeId, &ReplicaReport)> {
    reports
        .iter()
        .filter_map(|(node, report)| Some((*node, report.as_ref().ok()?)))
        .flat_map(move |(node, report)| report.replicas.iter().map(move |replica| (node, replica)))
        .filter(move |(_, replica)| replica.group == group)
}

/// The voters that have not committed a `CaughtUp` under the current membership.
fn voters_without_caught_up(leader: &ReplicaReport) -> Vec<NodeId> {
    let caught_up: BTreeMap<NodeId, u64> = leader.caught_up.iter().copied().collect();
    let has_verified = |node: &NodeId| caught_up.get(node).is_some_and(|index| *index >= leader.membership);
    leader
        .voters
        .iter()
        .copied()
        .filter(|node| !has_verified(node))
        .collect()
}

/// The result for a node that has been removed.
pub(crate) fn removed(node: NodeId) -> api::Departure {
    api::Departure {
        node: node.0,
        state: "removed".to_owned(),
        ..api::Departure::default()
    }
}

/// The state of one node's drain: `active`, `draining` or `drained`, with the reasons.
pub(crate) fn departure(layout: &ClusterLayout, reports: &Reports, row: &NodeRow) -> api::Departure {
    let node = row.node;
    let duty = layout.duty(node);
    let mut departure = api::Departure {
        node: node.0,
        name: row.name.clone(),
        reachable: reports.get(&node).is_some_and(Result::is_ok),
        refusal: drain_refusal(layout, row),
        ..api::Departure::default()
    };
    for group in groups_of(layout, row) {
        check_group(&mut departure, reports, group, node);
        departure.waits.extend(retirement_wait(layout, reports, group, node));
    }
    check_spool(&mut departure, reports, node);
    check_islands(&mut departure, reports, node);
    departure.state = match duty {
        NodeDuty::Active => "active",
        NodeDuty::Leaving { heir, forced } => {
            if matches!(reports.get(&node), Some(Ok(report)) if !report.is_leaving) {
                let text = "it does not know yet that it is being drained, and may still accept messages that no \
                     other node has";
                departure.waits.push(text.to_owned());
            }
            departure.heir = heir.map(|heir| heir.0);
            departure.forced = forced;
            if departure.votes_in.is_empty() && departure.waits.is_empty() {
                "drained"
            } else {
                "draining"
            }
        }
    }
    .to_owned();
    debug_assert!(
        departure.state != "drained" || groups_of(layout, row).all(|group| !group.voters.contains(&node)),
        "I26: a drained node must not be planned as a voter"
    );
    departure
}

/// The groups that may depend on a node.
pub(crate) fn groups_of<'a>(layout: &'a ClusterLayout, row: &'a NodeRow) -> impl Iterator<Item = &'a GroupRow> {
    layout.groups.iter().filter(|group| {
        // A group of another site depends on the node only for data that the node may have from before a failover.
        let had_before_recovery = group.incarnation.recoveries() > 0 && group.learners.contains(&row.node);
        let may_hold = !layout.limits_replicas || holds(group, row.node);
        (group.site.is_none_or(|site| site == row.site && may_hold) || had_before_recovery)
            && !layout.unbootstrapped.contains(&group.group)
    })
}

/// Adds the result of the handover, for a node that is drained in every other respect.
pub(crate) fn add_handover(departure: &mut api::Departure, handover: Result<Handover, ReportError>) {
    let Handover { waits, salvaged } = handover.unwrap_or_else(|error| Handover {
        waits: vec![format!(
            "it has not confirmed its message bodies with the voters: {error}"
        )],
        salvaged: 0,
    });
    if !waits.is_empty() {
        "draining".clone_into(&mut departure.state);
        departure.waits.extend(waits);
    }
    if salvaged > 0 {
        let text =
            format!("{salvaged} files in its `salvaged/` wait for an administrator: see `everpost status` there");
        departure.would_lose.push(text);
    }
}

/// The reason to wait for the node's surplus replica to retire, which shows that its replacement is complete.
///
/// `None` if that replica or one that stays is down or closed. It could not retire then, and the drain is safe without
/// it.
fn retirement_wait(layout: &ClusterLayout, reports: &Reports, row: &GroupRow, node: NodeId) -> Option<String> {
    let open =
        |node: NodeId| replicas_of(reports, row.group).find(|(at, replica)| *at == node && replica.closed.is_none());
    let (_, replica) = open(node).filter(|_| layout.is_surplus(row, node))?;
    let why = replica.waits.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    let can_retire = layout.kept(row).into_iter().all(|kept| open(kept).is_some());
    can_retire.then(|| format!("group {}: its replica is still being replaced{why}", row.group))
}

/// Adds what the node's spool still holds.
fn check_spool(departure: &mut api::Departure, reports: &Reports, node: NodeId) {
    if let Some(Err(ReportError::Request(RequestError::Starting(_)))) = reports.get(&node) {
        let text = "it is starting and has not reported its data yet";
        departure.waits.push(text.to_owned());
    }
    let Some(Ok(NodeReport { spool, .. })) = reports.get(&node) else {
        let text = "it cannot be reached: it may hold the only copy of spooled messages and survivor-mode changes";
        departure.would_lose.push(text.to_owned());
        return;
    };
    let Some(spool) = spool else {
        let text = "it has not reported the contents of its spool";
        departure.waits.push(text.to_owned());
        departure.would_lose.push(text.to_owned());
        return;
    };
    if spool.messages > 0 {
        let text = format!("{} accepted messages in its spool are not queued yet", spool.messages);
        departure.waits.push(text);
    }
    if spool.alone > 0 {
        let text = format!("{} accepted messages exist only in its spool", spool.alone);
        departure.would_lose.push(text);
    }
    if spool.damaged > 0 {
        let text = format!(
            "the recipients of {} accepted messages in its spool cannot be read (`spool/*.damaged`); another node \
             may have delivered them",
            spool.damaged
        );
        departure.would_lose.push(text);
    }
}

/// Adds the node's unmerged islands and journal replicas, which its removal would lose.
fn check_islands(departure: &mut api::Departure, reports: &Reports, node: NodeId) {
    let text = match reports.get(&node) {
        Some(Ok(NodeReport { alone: Some(0), .. })) | Some(Err(_)) | None => return,
        Some(Ok(NodeReport { alone: Some(ops), .. })) => {
            format!("it holds {ops} survivor-mode changes that are not merged yet or were merged only a moment ago")
        }
        Some(Ok(_)) => "it has not reported its survivor-mode changes".to_owned(),
    };
    departure.waits.push(text.clone());
    departure.would_lose.push(text);
}

/// Adds what one group still needs from the node.
fn check_group(departure: &mut api::Departure, reports: &Reports, row: &GroupRow, node: NodeId) {
    let group = row.group;
    let is_reachable = |other: &NodeId| reports.get(other).is_some_and(Result::is_ok);
    let leader = leader_of(reports, group);
    // Without a leader, assume the planned voters, but only if the node is reachable and so may be part of a quorum.
    let planned = is_reachable(&node).then(|| row.voters.iter().copied().collect());
    let voters: BTreeSet<NodeId> = leader
        .map(|leader| leader.voters.clone())
        .or(planned)
        .unwrap_or_default();
    let remaining: Vec<NodeId> = voters
        .iter()
        .copied()
        .filter(|other| *other != node && is_reachable(other))
        .collect();
    if voters.contains(&node) && remaining.len() * 2 <= voters.len() {
        departure.would_stop.push(group.0);
        departure.would_lose.push(format!(
            "group {group}: of its {} voters only {} would be reachable, which is not a quorum: it would stop \
             permanently",
            voters.len(),
            remaining.len()
        ));
    }
    // A `CaughtUp` in the recovered group shows that the node has been back since the recovery.
    let has_caught_up = |leader: &ReplicaReport| {
        leader
            .caught_up
            .iter()
            .any(|(other, index)| *other == node && *index > 0)
    };
    if row.incarnation.recoveries() > 0 && !is_reachable(&node) && !leader.is_some_and(has_caught_up) {
        departure.would_lose.push(format!(
            "group {group}: it has not been back since the group was recovered without it: its unreplicated data is \
             not merged"
        ));
    }
    let Some(leader) = leader else {
        departure.waits.push(format!("group {group}: no leader answers"));
        departure.would_lose.push(format!(
            "group {group}: the state of the other replicas is currently unknown"
        ));
        return;
    };
    if leader.leader == Some(node) {
        departure.leads.push(group.0);
    }
    let unverified_voters = voters_without_caught_up(leader);
    let votes = leader.voters.contains(&node);
    if votes || row.voters.contains(&node) {
        departure.votes_in.push(group.0);
        if let Some(why) = &leader.waits {
            departure.waits.push(format!("group {group}: {why}"));
        } else if row.voters.contains(&node) {
            departure
                .waits
                .push(format!("group {group}: no other node is available yet to replace it"));
        }
    } else if !unverified_voters.is_empty() {
        departure.waits.push(format!(
            "group {group}: node {} has not verified all blobs yet",
            names(&unverified_voters)
        ));
    } else {
        check_blob_copies(departure, reports, leader, node);
    }
    // A voter's removal risks data unless enough other voters, up to three, are known to have everything.
    let verified_count = leader
        .voters
        .iter()
        .filter(|other| **other != node && !unverified_voters.contains(other) && is_reachable(other))
        .count();
    if votes && verified_count < leader.voters.len().min(3) {
        departure.would_lose.push(format!(
            "group {group}: only {verified_count} other nodes are known to have all the data of its {} accounts",
            row.account_count
        ));
    }
    let missing = replicas_of(reports, group)
        .filter_map(|(_, replica)| replica.blobs)
        .map(|blobs| blobs.missing)
        .max()
        .unwrap_or(0);
    if missing > 0 {
        let text = format!("group {group}: the bodies of {missing} messages are not on any reachable node");
        departure.waits.push(text.clone());
        departure.would_lose.push(text);
    }
}

/// Adds the blobs that the voters still have to copy, since the leaving node may be their only source.
fn check_blob_copies(departure: &mut api::Departure, reports: &Reports, leader: &ReplicaReport, node: NodeId) {
    let group = leader.group;
    // The blobs of a merge were only on the survivor, so a voter can lack them even after its `CaughtUp`.
    let lacks = |(other, replica): (NodeId, &ReplicaReport)| {
        let lacking = replica.blobs.map_or(0, |blobs| blobs.lacking_here);
        // The counts of a closed replica are out of date.
        let counts = other != node && replica.closed.is_none() && leader.voters.contains(&other);
        (counts && lacking > 0).then_some((other, lacking))
    };
    for (other, lacking) in replicas_of(reports, group).filter_map(lacks) {
        departure.waits.push(format!(
            "group {group}: the bodies of {lacking} messages have yet to be copied to node {other}"
        ));
    }
    // A blob that was stored while a voter was down may have its third copy on the leaving node.
    let is_reachable = |other: &NodeId| reports.get(other).is_some_and(Result::is_ok);
    let away: Vec<NodeId> = leader
        .voters
        .iter()
        .copied()
        .filter(|other| !is_reachable(other))
        .collect();
    let under_replicated = leader.blobs.map_or(0, |blobs| blobs.under_replicated);
    if !away.is_empty() && under_replicated > 0 {
        departure.waits.push(format!(
            "group {group}: the bodies of {under_replicated} messages have yet to be copied to node {}, which \
             cannot be reached",
            names(&away)
        ));
    }
}

/// Why the directory would refuse to drain the node: too few store nodes would remain for the voters of some group.
fn drain_refusal(layout: &ClusterLayout, row: &NodeRow) -> Option<String> {
    let neighbours = || {
        layout
            .nodes
            .iter()
            .filter(|other| other.site == row.site && other.node != row.node)
    };
    let is_active = |other: &&NodeRow| layout.duty(other.node) == NodeDuty::Active;
    let stores = |other: &&NodeRow| !layout.front_only.contains(&other.node);
    let others = neighbours().filter(is_active).filter(stores).count();
    let mut leaving: BTreeSet<NodeId> = neighbours()
        .filter(|other| !is_active(other))
        .map(|other| other.node)
        .collect();
    leaving.insert(row.node);
    let needed = layout
        .groups
        .iter()
        .filter(|group| group.voters.iter().any(|node| leaving.contains(node)))
        .map(|group| group.voters.len())
        .max()?;
    (others < needed).then(|| {
        if leaving.len() == 1 {
            format!("it votes in groups of {needed}, and only {others} other nodes are available to replace it")
        } else {
            let leaving: Vec<NodeId> = leaving.into_iter().collect();
            format!(
                "one of the nodes that would leave ({}) votes in a group of {needed}, and only {others} other nodes \
                 are available to replace it",
                names(&leaving)
            )
        }
    })
}

fn names(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::SpoolReport;
    use core_types::{Incarnation, SiteId};

    const LEAVING: NodeDuty = NodeDuty::Leaving {
        heir: None,
        forced: false,
    };

    fn layout(nodes: u64, voters: &[u64]) -> ClusterLayout {
        let row = |node| NodeRow {
            node: NodeId(node),
            site: SiteId(1),
            name: format!("n{node}"),
            key: [0; 32],
            address: String::new(),
        };
        let group = GroupRow {
            group: GroupId(1),
            incarnation: Incarnation(1),
            site: Some(SiteId(1)),
            voters: voters.iter().copied().map(NodeId).collect(),
            learners: vec![],
            account_count: 7,
        };
        ClusterLayout {
            nodes: (1..=nodes).map(row).collect(),
            groups: vec![group],
            ..ClusterLayout::default()
        }
    }

    /// Node 1 leads. The voters in `verified` have a current `CaughtUp`, and the nodes in `away` do not answer.
    fn reports(voters: &[u64], verified: &[u64], away: &[u64]) -> Reports {
        let replica = |node: u64| ReplicaReport {
            group: GroupId(1),
            leads: node == 1,
            leader: Some(NodeId(1)),
            membership: 20,
            voters: voters.iter().copied().map(NodeId).collect(),
            caught_up: voters
                .iter()
                .map(|node| (NodeId(*node), if verified.contains(node) { 20 } else { 19 }))
                .collect(),
            ..ReplicaReport::default()
        };
        let report = |node: u64| {
            if away.contains(&node) {
                return Err(ReportError::UnexpectedResponse);
            }
            Ok(NodeReport {
                node: NodeId(node),
                replicas: vec![replica(node)],
                spool: Some(SpoolReport::default()),
                alone: Some(0),
                is_leaving: true,
                ..NodeReport::default()
            })
        };
        (1..=5).map(|node| (NodeId(node), report(node))).collect()
    }

    #[test]
    fn a_node_is_drained_when_it_votes_nowhere_and_all_voters_have_verified() {
        let mut layout = layout(5, &[1, 3, 4]);
        let of = |layout: &ClusterLayout, reports: &Reports| departure(layout, reports, &layout.nodes[1]);
        assert_eq!(of(&layout, &reports(&[1, 3, 4], &[1, 3, 4], &[])).state, "active");
        layout.duties.insert(NodeId(2), LEAVING);
        let drained = of(&layout, &reports(&[1, 3, 4], &[1, 3, 4], &[]));
        assert_eq!((drained.state.as_str(), drained.waits.len()), ("drained", 0));
        assert_eq!(drained.would_lose, Vec::<String>::new());
        // It still votes, whatever the plan says.
        let votes = of(&layout, &reports(&[1, 2, 3], &[1, 2, 3], &[]));
        assert_eq!((votes.state.as_str(), votes.votes_in), ("draining", vec![1]));
        // The new voter may lack something.
        let unsure = of(&layout, &reports(&[1, 3, 4], &[1, 3], &[]));
        assert_eq!(unsure.state, "draining");
        assert_eq!(unsure.waits, ["group 1: node 4 has not verified all blobs yet"]);
        // Without the leader, nothing is known.
        let nobody = of(&layout, &reports(&[1, 3, 4], &[1, 3, 4], &[1]));
        assert_eq!((nobody.state.as_str(), nobody.waits.len()), ("draining", 1));
        // It is planned to vote again.
        let mut back = layout.clone();
        back.groups[0].voters = vec![NodeId(1), NodeId(2), NodeId(3)];
        let back = of(&back, &reports(&[1, 3, 4], &[1, 3, 4], &[]));
        assert_eq!((back.state.as_str(), back.waits.len()), ("draining", 1));
    }

    #[test]
    fn a_drain_waits_for_a_surplus_replica_unless_it_cannot_retire() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        (layout.limits_replicas, layout.front_only) = (true, [NodeId(2)].into());
        layout.groups[0].learners = vec![NodeId(5), NodeId(2)];
        for (away, state) in [(&[][..], "draining"), (&[2], "drained"), (&[5], "drained")] {
            let reports = reports(&[1, 3, 4], &[1, 3, 4], away);
            assert_eq!(departure(&layout, &reports, &layout.nodes[1]).state, state, "{away:?}");
        }
    }

    #[test]
    fn a_drain_waits_for_spooled_mail() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        let mut reports = reports(&[1, 3, 4], &[1, 3, 4], &[]);
        let report = reports.get_mut(&NodeId(2)).unwrap().as_mut().unwrap();
        report.spool = Some(SpoolReport {
            messages: 3,
            alone: 1,
            damaged: 0,
        });
        let departure = departure(&layout, &reports, &layout.nodes[1]);
        assert_eq!(departure.state, "draining");
        assert_eq!(departure.waits, ["3 accepted messages in its spool are not queued yet"]);
        assert_eq!(departure.would_lose, ["1 accepted messages exist only in its spool"]);
    }

    #[test]
    fn a_drain_waits_for_unmerged_changes() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        for (alone, state) in [(Some(0), "drained"), (Some(7), "draining"), (None, "draining")] {
            let mut reports = reports(&[1, 3, 4], &[1, 3, 4], &[]);
            reports.get_mut(&NodeId(2)).unwrap().as_mut().unwrap().alone = alone;
            let departure = departure(&layout, &reports, &layout.nodes[1]);
            assert_eq!(departure.state, state);
            assert_eq!(departure.would_lose.len(), usize::from(state == "draining"));
        }
    }

    #[test]
    fn a_drain_waits_while_voters_lack_blobs() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        for (lacks, state) in [(3, "draining"), (2, "drained"), (5, "drained")] {
            let mut reports = reports(&[1, 3, 4], &[1, 3, 4], &[]);
            let report = reports.get_mut(&NodeId(lacks)).unwrap().as_mut().unwrap();
            report.replicas[0].blobs = Some(crate::report::BlobReport {
                lacking_here: 2,
                ..Default::default()
            });
            assert_eq!(
                departure(&layout, &reports, &layout.nodes[1]).state,
                state,
                "node {lacks}"
            );
        }
    }

    #[test]
    fn a_drain_waits_for_an_unreachable_voter_while_blobs_are_under_replicated() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        for (away, few, state) in [(4, 2, "draining"), (4, 0, "drained"), (5, 2, "drained")] {
            let mut reports = reports(&[1, 3, 4], &[1, 3, 4], &[away]);
            let leader = reports.get_mut(&NodeId(1)).unwrap().as_mut().unwrap();
            leader.replicas[0].blobs = Some(crate::report::BlobReport {
                under_replicated: few,
                ..Default::default()
            });
            let departure = departure(&layout, &reports, &layout.nodes[1]);
            assert_eq!(departure.state, state, "node {away}, {few}");
        }
    }

    #[test]
    fn a_drain_waits_until_the_voters_confirm_the_blobs() {
        let after = |handover| {
            let mut departure = api::Departure {
                state: "drained".to_owned(),
                ..api::Departure::default()
            };
            add_handover(&mut departure, handover);
            (departure.state, departure.waits.len(), departure.would_lose.len())
        };
        let answer = |waits: Vec<String>, salvaged| Ok(Handover { waits, salvaged });
        assert_eq!(after(answer(vec![], 0)), ("drained".to_owned(), 0, 0));
        assert_eq!(after(answer(vec!["why".to_owned()], 0)), ("draining".to_owned(), 1, 0));
        assert_eq!(
            after(Err(ReportError::UnexpectedResponse)),
            ("draining".to_owned(), 1, 0)
        );
        assert_eq!(after(answer(vec![], 2)), ("drained".to_owned(), 0, 1));
    }

    #[test]
    fn a_drain_waits_until_the_node_knows_of_it() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        let mut reports = reports(&[1, 3, 4], &[1, 3, 4], &[]);
        reports.get_mut(&NodeId(2)).unwrap().as_mut().unwrap().is_leaving = false;
        let departure = departure(&layout, &reports, &layout.nodes[1]);
        assert_eq!((departure.state.as_str(), departure.waits.len()), ("draining", 1));
    }

    #[test]
    fn an_unreported_spool_does_not_count_as_empty() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        let mut reports = reports(&[1, 3, 4], &[1, 3, 4], &[]);
        let mut of = |spool| {
            reports.get_mut(&NodeId(2)).unwrap().as_mut().unwrap().spool = spool;
            let departure = departure(&layout, &reports, &layout.nodes[1]);
            (departure.state, departure.waits.len(), departure.would_lose.len())
        };
        let damaged = SpoolReport {
            damaged: 2,
            ..SpoolReport::default()
        };
        assert_eq!(of(Some(SpoolReport::default())), ("drained".to_owned(), 0, 0));
        assert_eq!(of(None), ("draining".to_owned(), 1, 1));
        assert_eq!(of(Some(damaged)), ("drained".to_owned(), 0, 1));
        // The drain does not wait for an unreachable node, but warns of its data.
        reports.insert(NodeId(2), Err(ReportError::UnexpectedResponse));
        let away = departure(&layout, &reports, &layout.nodes[1]);
        assert_eq!((away.state.as_str(), away.would_lose.len()), ("drained", 1));
    }

    #[test]
    fn a_removal_warns_of_data_from_before_a_recovery() {
        let mut layout = layout(3, &[1, 3]);
        layout.groups[0].incarnation = Incarnation(1).next(NodeId(1)).unwrap();
        let told = |away: &[u64], caught_up: u64| {
            let mut reports = reports(&[1, 3], &[1, 3], away);
            let leader = reports.get_mut(&NodeId(1)).unwrap().as_mut().unwrap();
            leader.replicas[0].caught_up.push((NodeId(2), caught_up));
            let departure = departure(&layout, &reports, &layout.nodes[1]);
            departure
                .would_lose
                .iter()
                .any(|text| text.contains("its unreplicated data is not merged"))
        };
        assert!(told(&[2], 0));
        assert!(!told(&[2], 30), "it was back");
        assert!(!told(&[], 0), "it says itself what it has");
    }

    #[test]
    fn a_drain_waits_for_missing_blobs() {
        let mut layout = layout(5, &[1, 3, 4]);
        layout.duties.insert(NodeId(2), LEAVING);
        let mut reports = reports(&[1, 3, 4], &[1, 3, 4], &[2]);
        let report = reports.get_mut(&NodeId(3)).unwrap().as_mut().unwrap();
        report.replicas[0].blobs = Some(crate::report::BlobReport {
            missing: 2,
            ..Default::default()
        });
        let departure = departure(&layout, &reports, &layout.nodes[1]);
        assert_eq!((departure.state.as_str(), departure.reachable), ("draining", false));
        assert_eq!(
            departure.would_lose,
            [
                "group 1: the bodies of 2 messages are not on any reachable node",
                "it cannot be reached: it may hold the only copy of spooled messages and survivor-mode changes",
            ]
        );
    }

    #[test]
    fn a_voters_removal_warns_of_too_few_verified_voters() {
        let layout = layout(3, &[1, 2, 3]);
        let departure = departure(&layout, &reports(&[1, 2, 3], &[1, 2], &[]), &layout.nodes[1]);
        assert_eq!(
            departure
                .refusal
                .as_deref()
                .map(|text| text.contains("only 2 other nodes")),
            Some(true)
        );
        assert_eq!(
            departure.would_lose,
            ["group 1: only 1 other nodes are known to have all the data of its 7 accounts"]
        );
        assert!(departure.would_stop.is_empty());
    }

    #[test]
    fn a_removal_warns_of_a_lost_quorum() {
        let layout = layout(3, &[1, 2, 3]);
        let of = |away: &[u64], node: usize| {
            let reports = reports(&[1, 2, 3], &[1, 2, 3], away);
            departure(&layout, &reports, &layout.nodes[node - 1])
        };
        assert!(of(&[], 1).would_stop.is_empty());
        assert!(of(&[2], 2).would_stop.is_empty(), "that it is away stops nothing");
        for node in [1, 3] {
            let stops = of(&[2], node);
            assert_eq!(stops.would_stop, [1]);
            let told =
                "group 1: of its 3 voters only 1 would be reachable, which is not a quorum: it would stop permanently";
            assert_eq!(stops.would_lose.first().map(String::as_str), Some(told));
        }
        // Without a leader, a reachable node may be needed for the quorum. An unreachable one is not.
        assert_eq!((of(&[1], 2).would_stop, of(&[1], 1).would_stop), (vec![1], vec![]));
    }
}
