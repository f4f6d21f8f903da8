//! Decides from delay samples whether this node is slow. Its own load and load that it shares with peers do not count.

use std::time::Duration;

use tokio::time::Instant;
use transport::NodeCondition;

#[derive(Default)]
pub(super) struct LatencyDetector {
    /// The latest samples, newest first.
    samples: [Duration; WINDOW],
    /// How long the latest samples waited behind this node's other tasks.
    backlogs: [Duration; WINDOW],
    /// At the previous sample the node was much slower than a peer.
    was_outlier: bool,
    /// The current or last time of slowness.
    episode: Option<Episode>,
    is_slow: bool,
}

#[derive(Clone, Copy)]
struct Episode {
    began: Instant,
    /// When slowness was last measured, and the delay then.
    confirmed: Instant,
    delay: Duration,
    /// When a stall was last measured. It is held as long as slowness.
    stalled: Option<Instant>,
    /// How long after `confirmed` the node still counts as slow.
    hold: Duration,
}

impl LatencyDetector {
    pub(super) fn record_backlog(&mut self, backlog: Duration) {
        self.backlogs.rotate_right(1);
        self.backlogs[0] = backlog;
    }

    /// Adds a sample. `baseline` is the worst recent delay of the fastest peer.
    pub(super) fn record(&mut self, now: Instant, sample: Duration, baseline: Option<Duration>) -> NodeCondition {
        self.samples.rotate_right(1);
        self.samples[0] = sample;
        // One pause can spoil two samples: the timer's and that of the probe in flight.
        let [_, _, delay] = self.longest();
        // This node's own backlog raises the baseline. Shedding load would only move it to the next node.
        let baseline = baseline.map(|peer| self.backlogs.into_iter().fold(peer, Duration::max));
        let is_outlier = delay >= SLOW_DELAY && baseline.is_some_and(|baseline| delay / OUTLIER_FACTOR >= baseline);
        // Two outliers in a row are needed, because only the second is compared with peers' figures of the same period.
        let was_outlier = std::mem::replace(&mut self.was_outlier, is_outlier);
        if was_outlier && is_outlier {
            let (began, hold) = match self.episode {
                Some(last) if self.is_slow => (last.began, last.hold),
                Some(last) if now - last.confirmed < last.hold + RELAPSE_TIME => (now, HOLD_MAX.min(last.hold * 2)),
                _ => (now, HOLD_MIN),
            };
            let stalled = (delay >= STALL_DELAY).then_some(now);
            self.episode = Some(Episode {
                began,
                confirmed: now,
                delay,
                stalled: stalled.or_else(|| self.episode.filter(|_| self.is_slow)?.stalled),
                hold,
            });
        }
        let current = self.episode.filter(|episode| now - episode.confirmed < episode.hold);
        self.is_slow = current.is_some();
        match current {
            Some(episode) if episode.stalled.is_some_and(|at| now - at < episode.hold) => NodeCondition::Stalled,
            Some(_) => NodeCondition::Slow,
            None => NodeCondition::Healthy,
        }
    }

    /// Whether the node should compare itself with its peers.
    pub(super) fn is_suspect(&self) -> bool {
        self.is_slow || self.longest()[0] >= SLOW_DELAY
    }

    /// The typical delay, once the slowness has lasted long enough to tell an administrator.
    pub(super) fn lasting_delay(&self) -> Option<Duration> {
        let episode = self.episode.filter(|_| self.is_slow)?;
        (episode.confirmed - episode.began >= REPORT_AFTER).then_some(episode.delay)
    }

    /// The three longest samples, the longest first.
    fn longest(&self) -> [Duration; 3] {
        let mut sorted = self.samples;
        sorted.sort_unstable();
        let [.., third, second, first] = sorted;
        [first, second, third]
    }
}

/// The samples that count: about five seconds.
pub(super) const WINDOW: usize = 10;
/// The least delay of a slow node: as long as a commit waits for all voters.
const SLOW_DELAY: Duration = Duration::from_millis(200);
/// The least delay of a stalled node: an append, which can wait for two syncs, outlasts the leader's lease.
const STALL_DELAY: Duration = Duration::from_millis(400);
/// A slow node's typical delay is at least this multiple of a peer's worst.
const OUTLIER_FACTOR: u32 = 3;
/// The bounds of the time for which a node still counts as slow after its last slow sample.
const HOLD_MIN: Duration = Duration::from_secs(15);
const HOLD_MAX: Duration = Duration::from_secs(8 * 60);
/// Slowness that returns within this time doubles the hold.
const RELAPSE_TIME: Duration = Duration::from_secs(10 * 60);
/// Longer than a sample stays in the window.
const REPORT_AFTER: Duration = Duration::from_secs(8);

#[cfg(test)]
mod tests {
    use NodeCondition::{Healthy, Slow, Stalled};

    use super::*;

    struct Node(LatencyDetector, Instant);

    impl Node {
        fn new() -> Self {
            Self(LatencyDetector::default(), Instant::now())
        }

        /// Two samples a second, in milliseconds.
        fn feed(&mut self, samples: &[u64], baseline: Option<u64>) -> Vec<NodeCondition> {
            let record = |sample: &u64| {
                self.1 += Duration::from_millis(500);
                self.0.record(
                    self.1,
                    Duration::from_millis(*sample),
                    baseline.map(Duration::from_millis),
                )
            };
            samples.iter().map(record).collect()
        }
    }

    #[test]
    fn one_pause_shared_load_and_a_node_without_peers_are_not_slowness() {
        assert_eq!(Node::new().feed(&[9000, 9000, 1, 1, 1, 1], Some(5)), [Healthy; 6]);
        assert_eq!(Node::new().feed(&[1000; 20], Some(400)), [Healthy; 20]);
        assert_eq!(Node::new().feed(&[1000; 20], None), [Healthy; 20]);
        assert_eq!(Node::new().feed(&[199; 20], Some(1)), [Healthy; 20]);
    }

    #[test]
    fn a_backlog_of_own_tasks_is_not_slowness() {
        let mut node = Node::new();
        node.0.record_backlog(Duration::from_millis(300));
        assert_eq!(node.feed(&[600; 8], Some(5)), [Healthy; 8]);
        assert_eq!(node.feed(&[2000; 4], Some(5)).pop(), Some(Stalled));
    }

    #[test]
    fn slowness_counts_at_once_and_is_reported_when_it_lasts() {
        let mut node = Node::new();
        assert_eq!(node.feed(&[300; 4], Some(5)), [Healthy, Healthy, Healthy, Slow]);
        assert_eq!(node.0.lasting_delay(), None);
        node.feed(&[300; 16], Some(5));
        assert_eq!(node.0.lasting_delay(), Some(Duration::from_millis(300)));
        assert_eq!(node.feed(&[1000; 3], Some(5)), [Slow, Slow, Stalled]);
        assert_eq!(node.feed(&[1; 40], Some(5)).pop(), Some(Healthy));
        assert_eq!((node.0.lasting_delay(), node.0.is_suspect()), (None, false));
    }

    #[test]
    fn a_node_that_is_slow_once_a_minute_stops_flapping() {
        let mut node = Node::new();
        let minute = [[300; 4].as_slice(), &[1; 116]].concat();
        let mut conditions = node.feed(&minute.repeat(30), Some(5));
        conditions.dedup();
        assert_eq!(conditions, [Healthy, Slow, Healthy, Slow, Healthy, Slow]);
    }
}
