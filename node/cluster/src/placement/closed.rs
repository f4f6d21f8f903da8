//! Tracks how long replicas have been closed on reachable nodes, as after lasting disk errors or a repair that cannot
//! finish.
//!
//! Each node tracks its own replicas, and the planner polls the nodes. The times are kept in memory, so they restart
//! with the process.
//!
//! Not here: replacing such a replica (`plan`), and the continuing attempts to open or repair it (`repair`).

use std::collections::BTreeSet;
use std::time::Duration;

use core_types::{GroupId, NodeId};
use parking_lot::{Mutex, MutexGuard};
use transport::Rpc as _;

use super::ClusterLayout;
use super::reachability::Reachability;
use crate::Cluster;
use crate::report;

/// The closed replicas of this node and, on a planner, of other nodes.
#[derive(Debug, Default)]
pub(crate) struct ClosedReplicas {
    local: Reachability<GroupId>,
    /// The latest answers of the polled nodes. Empty unless this node is a planner.
    reported: Mutex<Vec<(GroupId, NodeId, Duration)>>,
}

impl ClosedReplicas {
    /// Records which of this node's replicas are closed now. All others count as open.
    pub(crate) fn note(&self, closed: &BTreeSet<GroupId>) {
        let tracked = self.local.outages().into_iter().map(|(group, _)| group);
        for group in tracked.chain(closed.iter().copied()).collect::<BTreeSet<GroupId>>() {
            self.local.note(group, !closed.contains(&group));
        }
    }

    /// The local replicas that are closed, or have reopened only briefly, each with the duration.
    pub(crate) fn local(&self) -> Vec<(GroupId, Duration)> {
        self.local.outages()
    }

    /// The reported replicas that have been closed for at least `limit`. Empty if there is no limit.
    pub(crate) fn longer_than(&self, limit: Option<Duration>) -> BTreeSet<(GroupId, NodeId)> {
        let is_long = |time: Duration| limit.is_some_and(|limit| time >= limit);
        let reported = self.reported();
        let long = reported.iter().filter(|(.., time)| is_long(*time));
        long.map(|(group, node, _)| (*group, *node)).collect()
    }

    /// Forgets what other nodes reported.
    pub(super) fn forget_others(&self) {
        self.reported().clear();
    }

    fn reported(&self) -> MutexGuard<'_, Vec<(GroupId, NodeId, Duration)>> {
        self.reported.lock()
    }
}

/// Records which local replicas are closed, failed to open or are under repair.
pub(super) fn update_local(cluster: &Cluster) {
    let open = cluster.groups.list();
    let closed = open.iter().filter(|group| group.status().closed.is_some());
    let closed = closed.map(raft::Group::group);
    let not_opened = cluster.health.open_errors(&cluster.groups).into_iter();
    let not_opened = not_opened.chain(cluster.repairs.all()).map(|(group, _)| group);
    cluster.health.closed.note(&closed.chain(not_opened).collect());
}

/// Polls the nodes of this site. The directory's leader also polls its voters, and nodes that reported a closed
/// replica. Unless `asks_metered`, nodes behind a metered uplink are skipped and their last answers are kept.
pub(super) async fn poll_nodes(cluster: &Cluster, layout: &ClusterLayout, asks_metered: bool) {
    let mut nodes = BTreeSet::from_iter(layout.nodes_at(cluster.identity.site()));
    if let Some(directory) = layout.group(GroupId::DIRECTORY)
        && crate::leads(&cluster.groups, GroupId::DIRECTORY)
    {
        nodes.extend(&directory.voters);
        nodes.extend(cluster.health.closed.reported().iter().map(|(_, node, _)| *node));
    }
    nodes.retain(|node| cluster.health.reachability.unreachable_for(*node).is_none());
    let (asked, skipped): (Vec<NodeId>, Vec<NodeId>) = nodes
        .iter()
        .partition(|node| asks_metered || !cluster.transport.is_metered(**node));
    let answers = report::closed(cluster, &asked).await;
    let mut reported = cluster.health.closed.reported();
    reported.retain(|(_, node, _)| skipped.contains(node));
    reported.extend(answers);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_replica_is_closed_until_it_has_stayed_open() {
        let closed = ClosedReplicas::default();
        let (one, none) = ([GroupId(1)].into(), BTreeSet::new());
        closed.note(&none);
        assert_eq!(closed.local(), []);
        closed.note(&one);
        tokio::time::advance(Duration::from_secs(50)).await;
        // The replica reopens and closes again.
        closed.note(&none);
        closed.note(&one);
        assert_eq!(closed.local(), [(GroupId(1), Duration::from_secs(50))]);
        closed.note(&none);
        tokio::time::advance(Duration::from_secs(20)).await;
        closed.note(&none);
        assert_eq!(closed.local(), []);
    }

    #[test]
    fn only_those_that_are_closed_for_long_are_to_be_replaced() {
        let closed = ClosedReplicas::default();
        let reported = |group, node, seconds| (GroupId(group), NodeId(node), Duration::from_secs(seconds));
        *closed.reported() = vec![reported(1, 2, 59), reported(1, 3, 60), reported(2, 3, 5)];
        let limit = Duration::from_secs(60);
        assert_eq!(closed.longer_than(Some(limit)), [(GroupId(1), NodeId(3))].into());
        assert_eq!(closed.longer_than(None), BTreeSet::new());
    }
}
