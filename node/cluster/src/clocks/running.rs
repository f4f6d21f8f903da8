//! Bounds the wall clock by the time that the node has been running.
//!
//! A clock that has jumped ahead looks like a long outage, and all nodes may share it. So a later time counts only as
//! far as the node has run since an earlier one, for [`WINDOW`]. An error delays what waits for that time.

use std::time::Duration;

use core_types::UnixMillis;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::millis;

/// After so much running time, a clock is believed.
const WINDOW: Duration = Duration::from_secs(30 * 24 * 3600);
/// The running time between two checkpoints, of which a restart loses at most one. It is also the clock's leeway.
pub(super) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(3600);

/// The wall clock's earlier readings.
pub(super) struct RunningTime {
    /// Oldest first.
    checkpoints: Vec<Checkpoint>,
    /// When the last one was taken or loaded.
    since: Instant,
}

/// In milliseconds.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    running: u64,
    wall: u64,
}

impl RunningTime {
    pub(super) fn new(checkpoints: Vec<Checkpoint>) -> Self {
        let since = Instant::now();
        Self { checkpoints, since }
    }

    /// The latest time that the checkpoints allow. It is zero before the first one.
    pub(super) fn limit(&self) -> UnixMillis {
        UnixMillis(
            self.earliest()
                .map_or(0, |time| time.saturating_add(millis(CHECKPOINT_INTERVAL))),
        )
    }

    /// Adds a checkpoint, and returns all that are to be stored.
    pub(super) fn add(&mut self, now: UnixMillis) -> Vec<Checkpoint> {
        // A clock that is behind delays nothing further.
        let (running, wall) = (self.running(), now.0.max(self.earliest().unwrap_or(0)));
        self.checkpoints
            .retain(|it| running.saturating_sub(it.running) < millis(WINDOW));
        // Frequent restarts would otherwise grow the list.
        if let [.., previous, last] = self.checkpoints[..]
            && last.running.saturating_sub(previous.running) < millis(CHECKPOINT_INTERVAL)
        {
            self.checkpoints.pop();
        }
        self.checkpoints.push(Checkpoint { running, wall });
        self.since = Instant::now();
        self.checkpoints.clone()
    }

    fn running(&self) -> u64 {
        let last = self.checkpoints.last();
        last.map_or(0, |last| last.running.saturating_add(millis(self.since.elapsed())))
    }

    fn earliest(&self) -> Option<u64> {
        let running = self.running();
        let times = self
            .checkpoints
            .iter()
            .map(|it| it.wall.saturating_add(running.saturating_sub(it.running)));
        times.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    #[tokio::test(start_paused = true)]
    async fn a_jump_is_believed_after_a_month_of_running() {
        let (start, wrong) = (1000 * HOUR, 90_000 * HOUR);
        let stored = RunningTime::new(Vec::new()).add(UnixMillis(start));
        let mut time = RunningTime::new(stored);
        for hour in 0..30 * 24 {
            time.add(UnixMillis(wrong + hour * HOUR));
            assert_eq!(time.limit().0, start + (hour + 1) * HOUR);
            tokio::time::advance(CHECKPOINT_INTERVAL).await;
        }
        time.add(UnixMillis(wrong + 720 * HOUR));
        assert_eq!(time.limit().0, wrong + 721 * HOUR);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_was_behind_holds_nothing_up() {
        let mut time = RunningTime::new(Vec::new());
        time.add(UnixMillis(1000 * HOUR));
        tokio::time::advance(CHECKPOINT_INTERVAL).await;
        time.add(UnixMillis(HOUR));
        assert_eq!(time.limit().0, 1002 * HOUR);
    }
}
