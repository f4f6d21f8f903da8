//! Compares the nodes' clocks, and keeps one that is far ahead from advancing the groups' time.
//!
//! A group's time follows the times of its ops and never goes back, so a single clock that is months ahead would end
//! retention and deduplication. A node whose clock is that far ahead of the median therefore uses the median instead.
//! The other nodes' readings are advanced with the monotonic clock, so a jump of the local clock is caught at once.

mod running;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::OP_TIME_STEP_MAX;
use core_types::{Clock, NodeId, UnixMillis};
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::{Peers as _, Rpc as _};

use self::running::{CHECKPOINT_INTERVAL, RunningTime};
use crate::{Cluster, files, report};

/// Clocks that differ by more than this are reported.
const SKEW_TOLERANCE: Duration = Duration::from_secs(60);
/// A clock that is further ahead of the median is not used. Groups tolerate an error of one step.
const LEAD_MAX: Duration = OP_TIME_STEP_MAX.saturating_add(Duration::from_secs(3600));
/// The polling interval for a node of this site whose clock is skewed, and for any node that has not answered yet.
const INTERVAL_SHORT: Duration = Duration::from_secs(1);
/// The polling interval for a node of this site whose clock agrees, and for a node of another site whose clock is
/// skewed.
const INTERVAL: Duration = Duration::from_secs(10);
/// The polling interval for a node of another site whose clock agrees. The link may be metered.
const INTERVAL_LONG: Duration = Duration::from_secs(600);

/// The system clock and what is known of the other nodes' clocks.
pub struct Clocks {
    system: Arc<dyn Clock>,
    peer_clocks: Mutex<PeerClocks>,
    running: Mutex<RunningTime>,
}

#[derive(Default)]
struct PeerClocks {
    /// The latest reading of each reachable member.
    peers: BTreeMap<NodeId, Reading>,
    /// When each node last answered. This includes nodes whose version does not report its time.
    answered: BTreeMap<NodeId, Instant>,
    median: Option<Reading>,
}

/// The time that a clock showed, and the local instant of the reading.
#[derive(Clone, Copy)]
struct Reading {
    time: UnixMillis,
    at: Instant,
}

impl Reading {
    fn now(self) -> UnixMillis {
        self.time.saturating_add(millis(self.at.elapsed()))
    }
}

/// Another node's clock that differs from this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skew {
    /// The other node.
    pub node: NodeId,
    /// Whether its clock is ahead of this node's.
    pub is_ahead: bool,
    /// By how much they differ.
    pub by: Duration,
}

impl Clocks {
    pub(crate) fn new(system: Arc<dyn Clock>) -> Self {
        Self {
            system,
            peer_clocks: Mutex::default(),
            running: Mutex::new(RunningTime::new(Vec::new())),
        }
    }

    /// The uncorrected time.
    pub(crate) fn system_time(&self) -> UnixMillis {
        self.system.now()
    }

    /// The clocks that differ from this node's by more than the tolerance, and the number of peers' clocks that are
    /// known.
    pub fn skews(&self) -> (Vec<Skew>, usize) {
        let own = self.system.now();
        let peer_clocks = self.peer_clocks.lock();
        let skews = peer_clocks.peers.iter().map(|(node, reading)| {
            let theirs = reading.now();
            Skew {
                node: *node,
                is_ahead: theirs > own,
                by: Duration::from_millis(theirs.0.abs_diff(own.0)),
            }
        });
        (
            skews.filter(|skew| skew.by > SKEW_TOLERANCE).collect(),
            peer_clocks.peers.len(),
        )
    }

    /// Stores new readings, drops those of nodes that are not `reachable`, and computes the median.
    fn update(&self, answers: Vec<(NodeId, Option<Reading>)>, reachable: &[NodeId]) {
        let own = self.system.now();
        let at = Instant::now();
        let mut peer_clocks = self.peer_clocks.lock();
        for (node, reading) in answers {
            peer_clocks.answered.insert(node, at);
            peer_clocks.peers.remove(&node);
            peer_clocks.peers.extend(reading.map(|reading| (node, reading)));
        }
        peer_clocks.peers.retain(|node, _| reachable.contains(node));
        peer_clocks.answered.retain(|node, _| reachable.contains(node));
        let mut times: Vec<UnixMillis> = peer_clocks
            .peers
            .values()
            .map(|reading| reading.now())
            .chain([own])
            .collect();
        // The previous median breaks a tie. Without one, the later time wins and no clock is overruled.
        if times.len().is_multiple_of(2) {
            times.extend(peer_clocks.median.map(Reading::now));
        }
        times.sort_unstable();
        let median = times.get(times.len() / 2).filter(|_| !peer_clocks.peers.is_empty());
        peer_clocks.median = median.map(|&time| Reading { time, at });
    }
}

impl Clock for Clocks {
    fn now(&self) -> UnixMillis {
        let own = self.system.now();
        match self.peer_clocks.lock().median.map(Reading::now) {
            Some(median) if own > median.saturating_add(millis(LEAD_MAX)) => median,
            _ => own,
        }
    }

    fn confirmed(&self) -> UnixMillis {
        let limit = self.running.lock().limit();
        self.now().min(limit.max(self.system.confirmed()))
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Keeps the readings current.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("clocks");
    let stored = files::read_value(cluster.disk.as_ref(), files::CLOCK).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read the earlier readings of the clock");
        None
    });
    *cluster.clocks.running.lock() = RunningTime::new(stored.unwrap_or_default());
    let mut next_checkpoint = Instant::now();
    loop {
        if Instant::now() >= next_checkpoint {
            next_checkpoint = Instant::now() + CHECKPOINT_INTERVAL;
            let now = cluster.clocks.now();
            let checkpoints = cluster.clocks.running.lock().add(now);
            // A disk that cannot be written has its own health check.
            if let Err(error) = files::write_value(cluster.disk.as_ref(), files::CLOCK, &checkpoints) {
                tracing::warn!(%error, "cannot save the reading of the clock");
            }
        }
        worker.tick(INTERVAL_SHORT).await;
        let _run = worker.start();
        compare(&cluster).await;
    }
}

/// Asks the reachable members whose readings are due.
pub(crate) async fn compare(cluster: &Cluster) {
    let reachable = cluster.reachable_peers();
    let (skews, _) = cluster.clocks.skews();
    let answered = cluster.clocks.peer_clocks.lock().answered.clone();
    let is_due = |node: &&NodeId| {
        let differs = skews.iter().any(|skew| skew.node == **node);
        let interval = match (cluster.transport.is_remote(**node), differs) {
            (false, true) => INTERVAL_SHORT,
            (false, false) | (true, true) => INTERVAL,
            // One reading is enough to catch a jump of the local clock. The remote clock is watched by its own site.
            (true, false) if cluster.members.connects_on_demand(cluster.identity.node(), **node) => Duration::MAX,
            (true, false) => INTERVAL_LONG,
        };
        answered.get(*node).is_none_or(|at| at.elapsed() >= interval)
    };
    let due: Vec<NodeId> = reachable.iter().filter(is_due).copied().collect();
    let asked = due.into_iter().map(|node| async move {
        // The timeout of a second bounds the error of a reading.
        let time = report::time(cluster, node).await.ok()?;
        let at = Instant::now();
        Some((node, time.map(|time| Reading { time, at })))
    });
    let answers = futures_util::future::join_all(asked).await;
    cluster
        .clocks
        .update(answers.into_iter().flatten().collect(), &reachable);
}

#[cfg(test)]
mod tests {
    use platform::ManualClock;

    use super::*;

    const DAY: u64 = 24 * 3600 * 1000;

    /// Sets the days that this node's clock and those of its peers show; returns the day that the node uses.
    fn day_with(clocks: &Clocks, system: &ManualClock, own: u64, peers: &[u64]) -> u64 {
        system.set(UnixMillis(own * DAY));
        let reading = |day: &u64| {
            Some(Reading {
                time: UnixMillis(day * DAY),
                at: Instant::now(),
            })
        };
        let nodes: Vec<NodeId> = (2..).map(NodeId).take(peers.len()).collect();
        clocks.update(nodes.iter().copied().zip(peers.iter().map(reading)).collect(), &nodes);
        clocks.now().0 / DAY
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_clock_far_ahead_of_the_median_is_overruled() {
        for (own, peers, used) in [
            (160, vec![100, 100], 100),
            (101, vec![100, 100], 101),
            (40, vec![100, 100], 40),
            (100, vec![100, 40], 100),
            (100, vec![100, 160], 100),
            (100, vec![40], 100),
            (100, vec![100, 40, 40], 100),
            (160, vec![], 160),
        ] {
            let system = Arc::new(ManualClock::default());
            let clocks = Clocks::new(Arc::<ManualClock>::clone(&system));
            assert_eq!(day_with(&clocks, &system, own, &peers), used, "{own} {peers:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn of_two_clocks_the_one_that_jumps_is_overruled_until_the_other_follows() {
        let system = Arc::new(ManualClock::default());
        let clocks = Clocks::new(Arc::<ManualClock>::clone(&system));
        day_with(&clocks, &system, 100, &[100]);
        system.advance(60 * DAY);
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(clocks.now(), UnixMillis(100 * DAY + 5000), "before any new reading");
        assert_eq!(day_with(&clocks, &system, 160, &[100]), 100);
        assert_eq!(day_with(&clocks, &system, 160, &[160]), 160);
        assert_eq!(day_with(&clocks, &system, 160, &[40]), 160);
        assert_eq!(day_with(&clocks, &system, 220, &[]), 220, "alone");
    }
}
