//! Tracks how long each node has been unreachable, and how long each local replica has been closed.
//!
//! Every node watches, not only the one that plans: a new leader of the directory group knows as much. What was before
//! this
//! process began is not known, so a node is at most as long away as this process runs.
//!
//! Not here: what follows from it (`plan`).

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The nodes (or what else is watched) that are away: not reached, or back for a short time only.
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
    /// Since when it is reached again without a break.
    back: Option<Instant>,
}

impl<Key: Copy + Ord> Reachability<Key> {
    /// Notes whether a node is reached now.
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

    /// For how long a node has been away; `None` when it is reached, and has been for some time. One that ends soon
    /// after each
    /// start shows itself again and again, and is away all the time.
    pub(crate) fn outage(&self, node: Key) -> Option<Duration> {
        let all = self.0.lock();
        all.get(&node).map(|outage| outage.since.elapsed())
    }

    /// All that are away, with for how long.
    pub(crate) fn outages(&self) -> Vec<(Key, Duration)> {
        let all = self.0.lock();
        all.iter().map(|(key, outage)| (*key, outage.since.elapsed())).collect()
    }

    /// The same; `None` also while it is reached just now.
    pub(crate) fn unreachable_for(&self, node: Key) -> Option<Duration> {
        let all = self.0.lock();
        all.get(&node)
            .filter(|outage| outage.back.is_none())
            .map(|outage| outage.since.elapsed())
    }
}

/// How long a node that was away has to be reached without a break until it is there again.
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
