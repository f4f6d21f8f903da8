//! Decides whether the disk is full, or low by size, by share or by the time that it will last.
//!
//! Each state ends only at a margin above its threshold, so that it does not flap.

use std::collections::VecDeque;
use std::time::Duration;

use core_types::limits::{BLOB_RESERVE_BYTES, PROPOSE_RESERVE_BYTES};
use platform::DISK_LOW_BYTES;
use tokio::time::Instant;
use transport::NodeCondition;

use super::LowSpace;

#[derive(Default)]
pub(super) struct SpaceDetector {
    pub(super) condition: NodeCondition,
    pub(super) low: Option<LowSpace>,
    /// Earlier free space, oldest first.
    history: VecDeque<(Instant, u64)>,
}

impl SpaceDetector {
    pub(super) fn record(&mut self, now: Instant, free_bytes: u64, capacity_bytes: Option<u64>) {
        if self.history.back().is_none_or(|(at, _)| now - *at >= HISTORY_INTERVAL) {
            self.history.retain(|(at, _)| now - *at <= HISTORY_MAX);
            self.history.push_back((now, free_bytes));
        }
        let is_below = |limit: u64, was_below: bool| free_bytes < limit + if was_below { limit / 8 } else { 0 };
        self.condition = if is_below(OUT_OF_SPACE_BYTES, self.condition == NodeCondition::OutOfSpace) {
            NodeCondition::OutOfSpace
        } else if is_below(PROPOSE_RESERVE_BYTES, self.condition >= NodeCondition::Full) {
            NodeCondition::Full
        } else {
            NodeCondition::Healthy
        };
        let limit = DISK_LOW_BYTES.max(capacity_bytes.unwrap_or(0) / 100 * LOW_PERCENT);
        let time_left = self.forecast(free_bytes);
        self.low = (is_below(limit, self.low.is_some()) || time_left.is_some()).then(|| LowSpace {
            free_bytes,
            free_percent: capacity_bytes.and_then(|capacity| free_bytes.saturating_mul(100).checked_div(capacity)),
            time_left,
        });
    }

    /// When the disk will be full, if that is soon.
    fn forecast(&self, free_bytes: u64) -> Option<Duration> {
        let first = self.history.front()?;
        let middle = self.history.get(self.history.len() / 2)?;
        let last = self.history.back()?;
        let span = last.0 - first.0;
        let seconds_left = |from: &(Instant, u64), to: &(Instant, u64)| {
            let usable = u128::from(free_bytes.saturating_sub(PROPOSE_RESERVE_BYTES));
            (usable * u128::from((to.0 - from.0).as_secs())).checked_div(from.1.saturating_sub(to.1).into())
        };
        // The slower half counts, so that one import is no trend.
        let seconds = seconds_left(first, middle)?.max(seconds_left(middle, last)?);
        let time_left = Duration::from_secs(u64::try_from(seconds).ok()?);
        let horizon = HORIZON_MAX.min(span * HORIZON_FACTOR);
        let was_soon = self.low.is_some_and(|low| low.time_left.is_some());
        let horizon = if was_soon { 2 * horizon } else { horizon };
        (span >= HISTORY_MIN && time_left < horizon).then_some(time_left)
    }
}

/// The blob store's reserve, and what its journal needs above that.
const OUT_OF_SPACE_BYTES: u64 = BLOB_RESERVE_BYTES * 3 / 2;
const LOW_PERCENT: u64 = 10;
const HISTORY_INTERVAL: Duration = Duration::from_secs(5 * 60);
const HISTORY_MIN: Duration = Duration::from_secs(30 * 60);
/// The history is long enough for each of its halves to include working days.
const HISTORY_MAX: Duration = Duration::from_secs(8 * 24 * 3600);
/// A disk that lasts this long is not low.
const HORIZON_MAX: Duration = Duration::from_secs(14 * 24 * 3600);
/// A forecast reaches at most this multiple of the observed time.
const HORIZON_FACTOR: u32 = 14;

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn full_and_out_of_space_end_above_their_thresholds() {
        use NodeCondition::{Full, Healthy, OutOfSpace};
        let mut space = SpaceDetector::default();
        let conditions = [192, 191, 200, 96, 95, 100, 110, 216].map(|mib| {
            space.record(Instant::now(), mib << 20, None);
            assert!(space.low.is_some());
            space.condition
        });
        assert_eq!(
            conditions,
            [Healthy, Full, Full, Full, OutOfSpace, OutOfSpace, Full, Healthy]
        );
    }

    #[test]
    fn a_disk_is_low_below_a_tenth() {
        let mut space = SpaceDetector::default();
        let shares = [100, 99, 110, 120].map(|gib| {
            space.record(Instant::now(), gib * GIB, Some(1000 * GIB));
            space.low.and_then(|low| low.free_percent)
        });
        assert_eq!(shares, [None, Some(9), Some(11), None]);
    }

    #[test]
    fn steady_growth_is_forecast_and_one_import_is_not() {
        let days_left = |free_gib: fn(u64) -> u64| {
            let (mut space, start) = (SpaceDetector::default(), Instant::now());
            for hour in 0..=48 {
                space.record(
                    start + Duration::from_secs(hour * 3600),
                    free_gib(hour) * GIB,
                    Some(1000 * GIB),
                );
            }
            Some(space.low?.time_left?.as_secs() / (24 * 3600))
        };
        assert_eq!(days_left(|hour| 300 - hour), Some(10));
        assert_eq!(days_left(|hour| 900 - hour), None);
        assert_eq!(days_left(|hour| if hour < 40 { 900 } else { 200 }), None);
        assert_eq!(days_left(|hour| if hour < 48 { 300 - hour } else { 900 }), None);
    }
}
