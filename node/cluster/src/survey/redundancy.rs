//! Whether redundancy is restored, so that a rollout may stop the next node.
//!
//! It asks each node once and starts no scan, so that a probe can call it every few seconds.
//!
//! Not here: the comparison of replicas (`consistency`), which `cluster restart` waits for.

use std::collections::BTreeSet;

use core_types::limits::BLOB_COPIES;
use core_types::{BoxFuture, GroupId, NodeId};
use state::rows::{GroupRow, NodeDuty};
use transport::Rpc as _;

use crate::membership::decommission::{Reports, is_changing_voters, leader_of, open_replica, voters_without_caught_up};
use crate::placement::ClusterLayout;
use crate::report::ReplicaReport;
use crate::{Cluster, report};

/// Why this node's site cannot do without a node yet. Empty once every planned voter votes and has all mail.
pub fn of_site(cluster: &Cluster) -> BoxFuture<'_, Vec<String>> {
    Box::pin(async move {
        let Some(survey) = Survey::take(cluster).await else {
            return vec![NO_DIRECTORY.to_owned()];
        };
        let mut reasons: Vec<String> = survey.groups.iter().flat_map(|row| survey.of_group(row)).collect();

        let mut answering = Vec::new();
        for report in survey.reports.values().flatten() {
            answering.push(report.node);
            if report.findings.filing_error.is_some() {
                reasons.push(format!("node {} cannot write message files", report.node));
            }
        }
        for node in report::unmerged(cluster, &answering).await {
            reasons.push(format!("node {node} has changes that are not merged"));
        }
        reasons
    })
}

/// What this node has yet to restore of its own share. It never waits for a node that is down, or for a quorum.
pub fn of_node(cluster: &Cluster) -> BoxFuture<'_, Vec<String>> {
    Box::pin(async move {
        let Some(survey) = Survey::take(cluster).await else {
            return vec![NO_DIRECTORY.to_owned()];
        };
        let node = cluster.identity.node();
        let mut reasons: Vec<String> = survey
            .groups
            .iter()
            .filter_map(|row| survey.own_share(row, node))
            .collect();

        // The check of all files after a crash is not waited for. It takes minutes, and all nodes may have crashed.
        if cluster.health.scans.progress().fill().is_some() {
            reasons.push(format!("node {node} is still copying message files"));
        }
        reasons
    })
}

struct Survey {
    layout: ClusterLayout,
    /// The groups that vote at this site.
    groups: Vec<GroupRow>,
    /// From the reachable nodes among this site's and those groups' voters.
    reports: Reports,
}

impl Survey {
    /// `None` while the local directory cannot be read, or does not list this node.
    async fn take(cluster: &Cluster) -> Option<Self> {
        let this = cluster.identity.node();
        let layout = ClusterLayout::read(cluster).await.ok()?;
        let mut nodes = layout.nodes_at(cluster.identity.site());
        if !nodes.contains(&this) {
            return None;
        }

        let mut groups = layout.groups.clone();
        groups.retain(|row| row.voters.iter().any(|voter| nodes.contains(voter)));
        nodes.extend(groups.iter().flat_map(|row| &row.voters));
        nodes.sort_unstable();
        nodes.dedup();
        // Asking a node that is down would take longer than a probe waits.
        nodes.retain(|node| *node == this || cluster.transport.is_reachable(*node));

        let reports = report::collect_reports(cluster, &nodes).await;
        Some(Self {
            layout,
            groups,
            reports,
        })
    }

    fn of_group(&self, row: &GroupRow) -> Option<String> {
        let group = row.group;
        let Some(leader) = leader_of(&self.reports, group) else {
            return Some(format!("group {group}: no leader answers"));
        };
        let planned: BTreeSet<NodeId> = row.voters.iter().copied().collect();
        if let Some(reason) = row.voters.iter().find_map(|voter| self.of_voter(leader, *voter)) {
            Some(reason)
        } else if leader.voters != planned || is_changing_voters(&self.reports, group) || self.awaits_plan(row) {
            Some(format!("group {group}: its voters are changing"))
        } else if leader.blobs.is_some_and(|blobs| blobs.under_replicated > 0) {
            Some(format!("group {group}: some messages have too few copies"))
        } else {
            None
        }
    }

    fn own_share(&self, row: &GroupRow, node: NodeId) -> Option<String> {
        let group = row.group;
        let leader = leader_of(&self.reports, group)?;
        if !row.voters.contains(&node) {
            let may_be_planned = self.awaits_plan(row) && self.may_vote(node);
            return may_be_planned.then(|| format!("group {group}: its voters are changing"));
        }

        // A node that has fetched all it can may still wait for its vote until a silent node is back.
        let is_silent = |voter: &NodeId| !self.layout.removed.contains(voter) && !self.answers(*voter);
        let blobs = open_replica(&self.reports, group, node).map(|replica| replica.blobs.unwrap_or_default());
        let is_stuck = blobs.is_some_and(|blobs| {
            blobs.lacking_here <= blobs.missing && (blobs.missing > 0 || leader.voters.iter().any(is_silent))
        });
        self.of_voter(leader, node).filter(|_| !is_stuck)
    }

    /// Why a planned voter is no full copy of the group.
    fn of_voter(&self, leader: &ReplicaReport, node: NodeId) -> Option<String> {
        let group = leader.group;
        let reason = |text: &str| Some(format!("group {group}: node {node} {text}"));
        let Some(replica) = open_replica(&self.reports, group, node) else {
            return reason("does not serve it");
        };
        let has_files = group == GroupId::DIRECTORY || replica.blobs.is_some_and(|blobs| blobs.lacking_here == 0);
        let is_behind = leader.lag.iter().any(|(other, lag)| *other == node && *lag > LAG_MAX);
        if !has_files {
            reason("lacks message files")
        } else if !leader.voters.contains(&node) {
            reason("does not vote yet")
        } else if is_behind || voters_without_caught_up(leader).contains(&node) {
            reason("has not caught up")
        } else {
            None
        }
    }

    /// Whether a mailbox group is planned with too few voters although its site has enough nodes, as just after a join.
    fn awaits_plan(&self, row: &GroupRow) -> bool {
        let Some(site) = row.site else { return false };
        let nodes = self.layout.nodes_at(site);
        let candidates = nodes
            .iter()
            .filter(|node| self.may_vote(**node) && self.answers(**node));
        row.voters.len() < BLOB_COPIES && candidates.count() >= BLOB_COPIES
    }

    fn may_vote(&self, node: NodeId) -> bool {
        self.layout.duty(node) == NodeDuty::Active && !self.layout.front_only.contains(&node)
    }

    fn answers(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(Result::is_ok)
    }
}

const NO_DIRECTORY: &str = "this node does not have the directory yet";
/// The entries that a voter may be behind under load.
const LAG_MAX: u64 = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::decommission::tests::{layout, reports};
    use crate::report::BlobReport;

    /// What the site and node 3 wait for. Node 3 lacks so many blobs, of which so many are on no reachable node.
    fn waits(planned: &[u64], voting: &[u64], away: &[u64], (lacking_here, missing): (u64, u64)) -> [bool; 2] {
        let mut survey = Survey {
            layout: layout(3, planned),
            groups: Vec::new(),
            reports: reports(voting, voting, away),
        };
        for report in survey.reports.values_mut().flatten() {
            let blobs = report.replicas[0].blobs.insert(BlobReport::default());
            if report.node == NodeId(3) {
                blobs.lacking_here = lacking_here;
                blobs.missing = missing;
            }
        }
        let row = &survey.layout.groups[0];
        [
            survey.of_group(row).is_some(),
            survey.own_share(row, NodeId(3)).is_some(),
        ]
    }

    #[test]
    fn a_replacement_is_waited_for_until_it_votes_and_has_every_file() {
        let all = [1, 2, 3];
        assert_eq!(waits(&[1, 2], &[1, 2], &[], (0, 0)), [true, true], "not planned");
        assert_eq!(waits(&all, &[1, 2], &[], (300, 0)), [true, true], "filling");
        assert_eq!(waits(&all, &[1, 2], &[], (0, 0)), [true, true], "not promoted");
        assert_eq!(waits(&all, &all, &[], (1, 0)), [true, true], "a voter without a file");
        assert_eq!(waits(&all, &all, &[], (0, 0)), [false, false]);
    }

    #[test]
    fn only_the_site_waits_for_a_node_that_is_down() {
        let all = [1, 2, 3];
        assert_eq!(waits(&all, &all, &[2], (0, 0)), [true, false]);
        assert_eq!(waits(&all, &all, &[1, 2], (0, 0)), [true, false], "survivor mode");
        assert_eq!(waits(&all, &all, &[2], (5, 5)), [true, false], "only node 2 has them");
        assert_eq!(waits(&all, &all, &[2], (5, 1)), [true, true], "node 1 has the others");
    }
}
