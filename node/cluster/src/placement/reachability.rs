//! Tracks how long each node has been unreachable, and how long each local replica has been closed.
//!
//! Every node tracks this, so that a new planner has the same history. The times are kept in memory, so no outage is
//! longer than the life of this process.
//!
//! Not here: acting on the times (`plan`).

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The current outages of nodes or replicas. An outage ends only after a stable period, so a crash loop counts as one
/// outage.
#[derive(Debug)]
pub(crate) struct Reachability<Key = NodeId>(Mutex<BTreeMap<Key, Outage>>);

impl<Key> Default for Reachability<Key> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    since: Instant,
    /// Since when it has been reachable again without interruption.
    back: Option<Instant>,
}

impl<Key: Copy + Ord> Reachability<Key> {
    /// Records whether a node is reachable now.
    pub(crate) fn note(&self, node: Key, is_reachable: bool) {
        let now = Instant::now();
        let mut all = self.0.lock();
        if !is_reachable {
            let outage = all.entry(node).or_insert(Outage { since: now, back: None });
            outage.back = None;
        } else if let Some(outage) = all.get_mut(&node) {
            let back = *outage.back.get_or_insert(now);
            if now.duration_since(back) >= STABLE_AFTER {
                all.remove(&node);
            }
        }
    }

    /// The duration of a node's outage, which continues until the node has been stable for a while.
    pub(crate) fn outage(&self, node: Key) -> Option<Duration> {
        let all = self.0.lock();
        all.get(&node).map(|outage| outage.since.elapsed())
    }

    /// All current outages, with their durations.
    pub(crate) fn outages(&self) -> Vec<(Key, Duration)> {
        let all = self.0.lock();
        all.iter().map(|(key, outage)| (*key, outage.since.elapsed())).collect()
    }

    /// The duration of a node's outage, but `None` whenever the node is reachable at this moment.
    pub(crate) fn unreachable_for(&self, node: Key) -> Option<Duration> {
        let all = self.0.lock();
        all.get(&node)
            .filter(|outage| outage.back.is_none())
            .map(|outage| outage.since.elapsed())
    }
}

/// How long a node must be reachable without interruption for its outage to end.
const STABLE_AFTER: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_outage_lasts_until_the_node_is_stable() {
        let reach = Reachability::default();
        assert_eq!(reach.outage(NodeId(2)), None);
        reach.note(NodeId(2), false);
        tokio::time::advance(Duration::from_secs(5)).await;
        reach.note(NodeId(2), false);
        assert_eq!(reach.outage(NodeId(2)), Some(Duration::from_secs(5)));
        reach.note(NodeId(2), true);
        assert_eq!(reach.outage(NodeId(2)), Some(Duration::from_secs(5)));
        assert_eq!(reach.unreachable_for(NodeId(2)), None);
        tokio::time::advance(STABLE_AFTER).await;
        reach.note(NodeId(2), true);
        assert_eq!(reach.outage(NodeId(2)), None);
        reach.note(NodeId(2), false);
        assert_eq!(reach.outage(NodeId(2)), Some(Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_crash_loop_is_one_outage() {
        let reach = Reachability::default();
        for _ in 0..30 {
            reach.note(NodeId(2), false);
            tokio::time::advance(Duration::from_secs(1)).await;
            reach.note(NodeId(2), true);
            tokio::time::advance(STABLE_AFTER / 2).await;
            reach.note(NodeId(2), true);
        }
        reach.note(NodeId(2), false);
        assert_eq!(reach.outage(NodeId(2)), reach.unreachable_for(NodeId(2)));
        assert_eq!(
            reach.outage(NodeId(2)),
            Some(Duration::from_secs(30) + 15 * STABLE_AFTER)
        );
    }
}
