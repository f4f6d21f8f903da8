//! Where replicas are to be, and how groups get there.
//!
//! The leader of the directory group *plans* ([`plan`]): it writes for each group which nodes vote and which only follow. The
//! leader of each group *reconciles* ([`steps`]): it adds learners, waits until they have caught up and verified their blobs
//! (`CaughtUp` in the log), and exchanges voters one at a time. Who was removed from the cluster leaves its groups.
//!
//! Invariant: whoever acts has first made sure that it knows the newest plan. But a site that is cut off from the directory gives a voter
//! that was repaired its place back by the plan that it has ([`steps::only_restores`]).

pub(crate) mod closed;
pub(crate) mod plan;
pub(crate) mod reachability;
pub(crate) mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use admin_api::settings::REPLACE_AFTER;
use core_types::limits::{DELIVERY_MEMORY, SLOTS_MAX};
use core_types::{GroupId, NodeId, SiteId, UnixMillis};
use mailstore::StoreError;
use raft::{Group, MembershipStatus};
use state::rows::{GroupRow, MirrorRow, NodeDuty, NodeRow, RecoveredGroupRow, RemovedNodeRow, ReplicaRow};
use state::{DirectoryOp, GroupOp, Outcome};
use transport::Rpc;
use worker::Run;

use self::plan::{Member, PlanInput, preferred_leader};
use self::steps::{Step, StepInput};
use crate::repair::incarnations;
use crate::{Cluster, leads};

/// Entries that a learner may be behind and still be made a voter.
const LAG_MAX: u64 = 64;

/// What the directory says of nodes and groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) nodes: Vec<NodeRow>,
    pub(crate) duties: BTreeMap<NodeId, NodeDuty>,
    pub(crate) groups: Vec<GroupRow>,
    /// Mailbox groups that have not begun yet.
    pub(crate) unfounded: BTreeSet<GroupId>,
    pub(crate) mirrors: Vec<(MirrorRow, GroupRow)>,
    pub(crate) pinned: BTreeSet<GroupId>,
    pub(crate) removed: BTreeSet<NodeId>,
    /// Those of them that were removed so long ago that nothing of theirs matters any more.
    pub(crate) forgotten: BTreeSet<NodeId>,
    /// Groups that were recovered from one node.
    pub(crate) recovered: Vec<RecoveredGroupRow>,
    /// `None` for never.
    pub(crate) replace_after: Option<Duration>,
}

impl Known {
    /// As this node's replica of the directory has it.
    pub(crate) async fn read(cluster: &Cluster) -> Result<Self, String> {
        let now = cluster.clock.now();
        let read = cluster.store.directory().query(|reader| {
            let nodes = reader.nodes()?;
            let removed = reader.removed_nodes()?;
            let mut duties = BTreeMap::new();
            for row in &nodes {
                duties.insert(row.node, reader.duty(row.node)?);
            }
            Ok(Self {
                nodes,
                duties,
                groups: reader.groups()?,
                unfounded: reader.foundings()?.into_iter().map(|row| row.group).collect(),
                mirrors: reader.mirrors()?,
                pinned: reader.pinned_groups()?.into_iter().collect(),
                forgotten: removed
                    .iter()
                    .filter(|row| is_forgotten(row, now))
                    .map(|row| row.node)
                    .collect(),
                removed: removed.iter().map(|row| row.node).collect(),
                recovered: reader.recovered_groups()?,
                replace_after: REPLACE_AFTER.duration(reader.setting(REPLACE_AFTER.name)?.as_deref()),
            })
        });
        read.await.map_err(|error| error.to_string())
    }

    /// The newest that the directory's majority has.
    pub(crate) async fn read_newest(cluster: &Cluster) -> Result<Self, String> {
        let confirmed = cluster.store.directory().confirm().await;
        confirmed.map_err(|error| error.to_string())?;
        Self::read(cluster).await
    }

    pub(crate) fn duty(&self, node: NodeId) -> NodeDuty {
        self.duties.get(&node).copied().unwrap_or_default()
    }

    pub(crate) fn leaving(&self) -> BTreeSet<NodeId> {
        let leaving = self.duties.iter().filter(|(_, duty)| **duty != NodeDuty::Active);
        leaving.map(|(node, _)| *node).collect()
    }

    fn forced(&self) -> BTreeSet<NodeId> {
        let is_forced = |duty: &NodeDuty| matches!(duty, NodeDuty::Leaving { forced: true, .. });
        let forced = self.duties.iter().filter(|(_, duty)| is_forced(duty));
        // Nothing is to be had from those that were removed.
        forced
            .map(|(node, _)| *node)
            .chain(self.removed.iter().copied())
            .collect()
    }

    pub(crate) fn nodes_at(&self, site: SiteId) -> Vec<NodeId> {
        let there = self.nodes.iter().filter(|row| row.site == site);
        there.map(|row| row.node).collect()
    }

    pub(crate) fn group(&self, group: GroupId) -> Option<&GroupRow> {
        self.groups.iter().find(|row| row.group == group)
    }
}

/// Whether a node was removed so long ago that its slots may be another's: nobody remembers a UID that it gave alone.
fn is_forgotten(row: &RemovedNodeRow, now: UnixMillis) -> bool {
    let memory = u64::try_from(DELIVERY_MEMORY.as_millis()).unwrap_or(u64::MAX);
    row.removed.saturating_add(memory) < now
}

/// The nodes whose slots are freed. A removed node may still rejoin and merge, so its slot is taken only when a `wanted`
/// node would get none otherwise, and only once clients have `forgotten` the UIDs that it gave.
fn slots_to_free(
    slots: &BTreeSet<NodeId>,
    wanted: &BTreeSet<NodeId>,
    mut unused: Vec<NodeId>,
    mut forgotten: Vec<NodeId>,
) -> Vec<NodeId> {
    forgotten.retain(|node| !unused.contains(node));
    let needed = slots.union(wanted).count().saturating_sub(unused.len());
    forgotten.truncate(needed.saturating_sub(SLOTS_MAX.into()));
    unused.append(&mut forgotten);
    unused
}

/// Up to where in the log of a group a node that is to vote has to have everything, as its leader has asked for it.
#[derive(Debug, Default)]
struct Asked(BTreeMap<(GroupId, NodeId), u64>);

impl Asked {
    /// The index that was asked for first; `now` when nothing was.
    fn index(&mut self, group: GroupId, node: NodeId, now: u64) -> u64 {
        *self.0.entry((group, node)).or_insert(now)
    }

    /// Forgets what is not asked any more.
    fn keep(&mut self, group: GroupId, coming: &BTreeSet<NodeId>) {
        self.0.retain(|(of, node), _| *of != group || coming.contains(node));
    }
}

/// Plans and reconciles for ever.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("placement");
    let mut rounds: u32 = 0;
    let asked = tokio::sync::Mutex::new(Asked::default());
    loop {
        let run = worker.start();
        rounds = rounds.wrapping_add(1);
        if let Err(error) = round(&cluster, &asked, rounds, &run).await {
            run.fail(&error);
            tracing::debug!(error, "the directory could not be read now");
        }
        run.finish();
        tokio::time::sleep(PAUSE).await;
    }
}

async fn round(cluster: &Cluster, asked: &tokio::sync::Mutex<Asked>, rounds: u32, run: &Run<'_>) -> Result<(), String> {
    closed::look(cluster);
    let known = Known::read(cluster).await?;
    for row in &known.nodes {
        cluster
            .health
            .reach
            .note(row.node, cluster.transport.is_reachable(row.node));
    }
    let plans = plans_for_site(cluster, &known);
    if !plans || rounds.is_multiple_of(CLOSED_ROUNDS) {
        let there = known.nodes.iter().map(|row| row.node);
        let there: Vec<NodeId> = there
            .filter(|node| cluster.health.reach.missed(*node).is_none())
            .collect();
        closed::hear(cluster, plans, &there).await;
    }
    if plans && let Err(error) = write_plan(cluster, &known).await {
        run.fail(&error);
        tracing::debug!(error, "the placement could not be planned now");
    }
    let led: Vec<Group> = cluster.groups.list().into_iter().filter(Group::is_leader).collect();
    let steps = led.iter().map(|group| {
        let known = &known;
        async move {
            if let Err(error) = reconcile(cluster, group, known, asked).await {
                run.fail(&error);
                tracing::debug!(group = %group.group(), error, "the membership could not be changed now");
            }
        }
    });
    futures_util::future::join_all(steps).await;
    // Seldom: a node that has just come back first gets its log. A node that leaves goes sooner.
    let leaving = known.leaving();
    let is_leaving = leaving.contains(&cluster.identity.node());
    if rounds.is_multiple_of(if is_leaving { LEAVE_ROUNDS } else { SPREAD_ROUNDS }) {
        for group in cluster.groups.list().iter().filter(|group| group.is_leader()) {
            spread(cluster, group, &leaving).await;
        }
    }
    Ok(())
}

/// Hands a group over to the voter that should lead it, when that one is up and has everything.
async fn spread(cluster: &Cluster, group: &Group, leaving: &BTreeSet<NodeId>) {
    let status = group.status();
    let Some(preferred) = preferred_leader(group.group(), &status.membership.voters, leaving) else {
        return;
    };
    // An idle group's dead voter has no lag either.
    let is_reached = cluster
        .transport
        .peers_status()
        .iter()
        .any(|peer| peer.node == preferred && peer.connected);
    if preferred == cluster.identity.node() || status.lag.get(&preferred) != Some(&0) || !is_reached {
        return;
    }
    if let Err(error) = group.transfer_leader(preferred).await {
        tracing::debug!(group = %group.group(), %preferred, %error, "the group was not handed over");
    }
}

/// Whether this node plans for its site: the one that leads the directory, or, at other sites, the one that leads the site's first group
/// that has a leader. Should two think so for a moment, the directory takes one plan of both.
fn plans_for_site(cluster: &Cluster, known: &Known) -> bool {
    let leader_of = |group: GroupId| cluster.groups.group(group).and_then(|group| group.status().leader);
    let is_here = |node: NodeId| {
        let row = known.nodes.iter().find(|row| row.node == node);
        row.is_none_or(|row| row.site == cluster.identity.site())
    };
    let first_leader = || {
        let own = known
            .groups
            .iter()
            .filter(|row| row.site == Some(cluster.identity.site()));
        let leader = own.filter_map(|row| leader_of(row.group)).next()?;
        if is_here(leader) {
            return Some(leader);
        }
        // The group is on its way back from its mirror.
        let mut nodes = known.nodes_at(cluster.identity.site()).into_iter();
        nodes.find(|node| cluster.transport.is_reachable(*node))
    };
    let planner = leader_of(GroupId::DIRECTORY)
        .filter(|leader| is_here(*leader))
        .or_else(first_leader);
    planner == Some(cluster.identity.node())
}

fn picture(cluster: &Cluster, known: &Known) -> PlanInput {
    let voting = known.groups.iter().filter_map(|row| {
        let group = cluster.groups.group(row.group)?;
        Some((row.group, group.membership().voters))
    });
    let peers = cluster.transport.peers_status();
    let is_near = |node: NodeId| {
        let peer = peers.iter().find(|peer| peer.node == node && peer.connected);
        peer.and_then(|peer| peer.rtt).is_some_and(|rtt| rtt <= VOTER_RTT_MAX)
    };
    let member = |row: &NodeRow| {
        let reach = &cluster.health.reach;
        let missed = reach.missed(row.node);
        Member {
            node: row.node,
            site: row.site,
            duty: known.duty(row.node),
            reachable: missed.is_none() && reach.away(row.node).is_none_or(|away| away < LOST_AFTER),
            lost: missed.is_some_and(|missed| missed >= LOST_AFTER),
            dead: missed.is_some_and(|missed| known.replace_after.is_some_and(|limit| missed >= limit)),
            distant: row.site != cluster.identity.site() && !is_near(row.node),
        }
    };
    let leads_directory = leads(&cluster.groups, GroupId::DIRECTORY);
    let is_own = |row: &GroupRow| match row.site {
        None => leads_directory,
        Some(site) => site == cluster.identity.site() && !known.unfounded.contains(&row.group),
    };
    PlanInput {
        groups: known.groups.clone(),
        voting: voting.collect(),
        pinned: known.pinned.clone(),
        mirrors: known
            .mirrors
            .iter()
            .map(|(mirror, row)| (row.group, mirror.sides(row).1))
            .collect(),
        members: known.nodes.iter().map(member).collect(),
        closed: cluster.health.closed.longer_than(known.replace_after),
        elsewhere: known
            .groups
            .iter()
            .filter(|row| !is_own(row))
            .map(|row| row.group)
            .collect(),
    }
}

async fn write_plan(cluster: &Cluster, known: &Known) -> Result<(), String> {
    if plan::plan(&picture(cluster, known)).is_empty() {
        return Ok(());
    }
    let known = Known::read_newest(cluster).await?;
    for placement in plan::plan(&picture(cluster, &known)) {
        let Some(row) = known.group(placement.group) else {
            continue;
        };
        let (voters, learners) = (placement.voters, placement.learners);
        tracing::info!(group = %row.group, ?voters, ?learners, "placement planned");
        let op = DirectoryOp::ChangePlacement {
            group: row.group,
            expected: row.voters.clone(),
            voters,
            learners,
        };
        let outcome = cluster.store.directory().propose(op).await;
        if let Outcome::Refused(refusal) = outcome.map_err(|error| error.to_string())? {
            tracing::info!(group = %row.group, %refusal, "the placement plan was not accepted");
        }
    }
    Ok(())
}

/// One step of a group towards its placement.
async fn reconcile(
    cluster: &Cluster,
    group: &Group,
    known: &Known,
    asked: &tokio::sync::Mutex<Asked>,
) -> Result<(), String> {
    let id = group.group();
    let Some(row) = known.group(id) else { return Ok(()) };
    if group.incarnation() > row.incarnation {
        return incarnations::note_incarnation(cluster, group).await;
    }
    if group.incarnation() < row.incarnation {
        // The plan is that of a later life. This one ends within a moment.
        return Ok(());
    }
    let membership = group.membership();
    let members: BTreeSet<NodeId> = membership.voters.union(&membership.learners).copied().collect();
    let wanted: BTreeSet<NodeId> = row.voters.iter().chain(&row.learners).copied().collect();
    let mut new: Vec<NodeId> = wanted.difference(&members).copied().collect();
    let replicas = Replicas::read(cluster, id, &wanted.union(&members).copied().collect()).await?;
    let step = next_step(cluster, group, known, row, &membership, &replicas, asked).await;
    if let Step::Wait(why) = &step {
        cluster.health.waits(id, Some(why.clone()));
    } else {
        cluster.health.waits(id, None);
    }
    let was_mirror = |node: &NodeId| row.site.is_some() && cluster.transport.is_remote(*node) && !wanted.contains(node);
    let learners = membership.learners.iter().copied();
    let mut gone: BTreeSet<NodeId> = learners
        .filter(|node| known.removed.contains(node) || was_mirror(node))
        .collect();
    let is_quiet = matches!(step, Step::Rest | Step::Wait(_)) && new.is_empty() && gone.is_empty();
    if !is_quiet {
        match Known::read_newest(cluster).await {
            Ok(newest) if newest.group(id) == Some(row) => {}
            // The plan is another one by now.
            Ok(_) => return Ok(()),
            Err(_) if row.site.is_some() && steps::only_restores(&step, &membership.voters, &row.voters) => {
                if matches!(step, Step::Voters(_)) {
                    tracing::info!(group = %id, "restoring a voter although the directory does not answer");
                }
                new.retain(|node| row.voters.contains(node));
                gone.clear();
            }
            Err(error) => return Err(error),
        }
    }
    let text = |error: raft::GroupError| error.to_string();
    for node in new {
        tracing::info!(group = %id, %node, "replica added");
        group.add_learner(node).await.map_err(text)?;
    }
    if !gone.is_empty() {
        tracing::info!(group = %id, nodes = ?gone, "removing the replicas of removed nodes or mirrors");
        group.remove_learners(&gone).await.map_err(text)?;
    }
    // A mirror that never took over gave no UIDs.
    let is_unused = |node: &NodeId| was_mirror(node) && row.incarnation.recoveries() == 0;
    let left: BTreeSet<NodeId> = replicas.slots.difference(&members).copied().collect();
    let unused = left.iter().copied().filter(is_unused);
    let forgotten = left.intersection(&known.forgotten).copied();
    for replica in slots_to_free(&replicas.slots, &wanted, unused.collect(), forgotten.collect()) {
        propose(cluster, id, GroupOp::FreeSlot { replica }).await?;
    }
    // Nobody takes mail in the directory, and it may have more replicas than there are slots.
    let has_slots = row.site.is_some() || replicas.slots.len() < usize::from(SLOTS_MAX);
    for node in wanted.iter().filter(|node| has_slots && !replicas.slots.contains(node)) {
        let assigned = cluster
            .store
            .propose_group_op(id, GroupOp::AssignSlot { replica: *node })
            .await;
        match assigned {
            Ok(_) => {}
            // Without a slot, a replica does all but accept mail on its own: nothing waits for it.
            Err(StoreError::Refused(refusal)) => tracing::debug!(group = %id, %node, %refusal, "no slot is free"),
            Err(error) => return Err(error.to_string()),
        }
    }
    match step {
        Step::Rest if group.is_in_joint_change() => group
            .change_voters_keeping(&membership.voters, membership.index)
            .await
            .map_err(text),
        Step::Rest | Step::Wait(_) => Ok(()),
        Step::HandOver(to) => group.transfer_leader(to).await.map_err(text),
        Step::Voters(voters) => {
            tracing::info!(group = %id, ?voters, "voters changed");
            group
                .change_voters_keeping(&voters, membership.index)
                .await
                .map_err(text)
        }
    }
}

/// What the log of a group says of its replicas.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    pub(crate) slots: BTreeSet<NodeId>,
    rows: BTreeMap<NodeId, ReplicaRow>,
}

impl Replicas {
    pub(crate) async fn read(cluster: &Cluster, group: GroupId, nodes: &BTreeSet<NodeId>) -> Result<Self, String> {
        let read = cluster.store.groups().query(group, |view| {
            let reader = state::group::Reader::new(view);
            let mut rows = BTreeMap::new();
            for node in nodes {
                rows.insert(*node, reader.replica(*node)?);
            }
            let slots = reader.slots()?.into_iter().map(|(_, node)| node).collect();
            Ok(Self { slots, rows })
        });
        read.await.map_err(|error| error.to_string())
    }

    /// Up to which entry a replica has everything and has verified every blob; 0 for never.
    pub(crate) fn caught_up(&self, node: NodeId) -> u64 {
        self.rows.get(&node).map_or(0, |row| row.caught_up)
    }
}

async fn next_step(
    cluster: &Cluster,
    group: &Group,
    known: &Known,
    row: &GroupRow,
    membership: &MembershipStatus,
    replicas: &Replicas,
    asked: &tokio::sync::Mutex<Asked>,
) -> Step {
    let status = group.status();
    let wanted: BTreeSet<NodeId> = row.voters.iter().copied().collect();
    let coming: BTreeSet<NodeId> = wanted.difference(&membership.voters).copied().collect();
    let mut asked = asked.lock().await;
    asked.keep(row.group, &coming);
    let now = status.applied.unwrap_or(0);
    let mut is_ready = |node: &NodeId| {
        let caught_up = replicas.caught_up(*node);
        let enough = asked.index(row.group, *node, now);
        may_vote(caught_up, enough.max(membership.index), status.lag.get(node).copied())
    };
    let ready = coming.iter().copied().filter(|node| is_ready(node)).collect();
    let verified = membership
        .voters
        .iter()
        .copied()
        .filter(|node| replicas.caught_up(*node) >= membership.index)
        .collect();
    let everybody = wanted.union(&membership.voters).copied();
    steps::next(&StepInput {
        me: cluster.identity.node(),
        voting: membership.voters.clone(),
        ready,
        verified,
        reachable: everybody.filter(|node| cluster.transport.is_reachable(*node)).collect(),
        forced: known.forced(),
        wanted,
    })
}

async fn propose(cluster: &Cluster, group: GroupId, op: GroupOp) -> Result<(), String> {
    let proposed = cluster.store.propose_group_op(group, op).await;
    proposed.map(|_| ()).map_err(|error| error.to_string())
}

/// Whether a learner may vote: it has caught up since it became a member and was asked to, and still has. What it had when it
/// was a member the last time says nothing, since it may have begun anew.
fn may_vote(caught_up: u64, needed: u64, lag: Option<u64>) -> bool {
    caught_up > 0 && caught_up >= needed && lag.is_some_and(|lag| lag <= LAG_MAX)
}

/// A node of another site votes in the directory only if a question there takes no longer. Reason: an election has 450 ms, and two such nodes may
/// be twice as far from each other.
const VOTER_RTT_MAX: Duration = Duration::from_millis(150);
/// A node that is to vote and restarts meanwhile is waited for this long.
const LOST_AFTER: Duration = Duration::from_secs(10);
/// Looks between two questions which replicas are closed: some ten seconds.
const CLOSED_ROUNDS: u32 = 33;
/// Looks between two attempts to spread the leaders: some ten seconds.
const SPREAD_ROUNDS: u32 = 33;
/// The same of a node that is to leave.
const LEAVE_ROUNDS: u32 = 4;
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(300);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slots_of_a_removed_node_are_kept_for_as_long_as_deliveries_are_remembered() {
        let row = RemovedNodeRow {
            node: NodeId(2),
            site: SiteId(1),
            name: String::new(),
            key: [0; 32],
            removed: UnixMillis(1000),
            may_hand_in_islands: true,
        };
        let end = UnixMillis(1000).saturating_add(u64::try_from(DELIVERY_MEMORY.as_millis()).unwrap());
        assert!(!is_forgotten(&row, end));
        assert!(is_forgotten(&row, end.saturating_add(1)));
    }

    #[test]
    fn the_slot_of_a_removed_node_is_taken_only_when_no_other_is_free() {
        let nodes = |first: u64, last: u64| (first..=last).map(NodeId).collect::<BTreeSet<_>>();
        let forgotten = || vec![NodeId(1), NodeId(2)];
        assert_eq!(slots_to_free(&nodes(1, 30), &nodes(4, 31), vec![], forgotten()), []);
        assert_eq!(
            slots_to_free(&nodes(1, 31), &nodes(4, 32), vec![], forgotten()),
            [NodeId(1)]
        );
        assert_eq!(
            slots_to_free(&nodes(1, 31), &nodes(4, 32), vec![NodeId(3)], forgotten()),
            [NodeId(3)]
        );
    }

    #[test]
    fn a_learner_votes_once_it_has_caught_up_since_it_was_added() {
        assert!(may_vote(20, 15, Some(3)));
        assert!(!may_vote(14, 15, Some(0)), "what it had before it was taken out");
        assert!(!may_vote(0, 0, Some(0)));
        assert!(!may_vote(20, 15, Some(LAG_MAX + 1)));
        assert!(!may_vote(20, 15, None));
    }

    #[test]
    fn what_was_asked_for_first_counts_until_it_is_not_asked_any_more() {
        let mut asked = Asked::default();
        assert_eq!(asked.index(GroupId(1), NodeId(4), 10), 10);
        assert_eq!(asked.index(GroupId(1), NodeId(4), 20), 10);
        assert_eq!(asked.index(GroupId(2), NodeId(4), 30), 30);
        asked.keep(GroupId(1), &BTreeSet::new());
        assert_eq!(asked.index(GroupId(1), NodeId(4), 20), 20);
        assert_eq!(asked.index(GroupId(2), NodeId(4), 40), 30);
    }
}
