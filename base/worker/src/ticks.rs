//! The moments at which polling loops wake.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Set by a process that runs one node. The simulation has a clock for each node, and leaves it unset.
static SHARED_ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Counts periods from an origin.
///
/// Waking a thread costs more than most idle passes. Loops with the same origin share their wake-ups if their periods
/// are multiples of 250 ms.
#[derive(Clone, Copy, Debug)]
pub struct Ticks {
    origin: Instant,
}

impl Default for Ticks {
    /// Counts from the origin of the process if [`Ticks::share_origin`] has set one, and otherwise from now.
    fn default() -> Self {
        Self {
            origin: SHARED_ORIGIN.get().copied().unwrap_or_else(Instant::now),
        }
    }
}

impl Ticks {
    /// Gives all later `Ticks` of this process the same origin.
    pub fn share_origin() {
        SHARED_ORIGIN.get_or_init(Instant::now);
    }

    /// The time from which periods are counted.
    #[must_use]
    pub fn origin(self) -> Instant {
        self.origin
    }

    /// Sleeps until the next multiple of `period`, so for `period` at most.
    pub fn next(self, period: Duration) -> Sleep {
        sleep_until(self.first_after(Instant::now(), period))
    }

    /// Like [`Self::next`], but for half a period at least, so that a late pass is not repeated at once.
    pub fn next_spaced(self, period: Duration) -> Sleep {
        sleep_until(self.first_after(Instant::now() + period / 2, period))
    }

    fn first_after(self, time: Instant, period: Duration) -> Instant {
        let past = (time - self.origin).as_nanos() % period.as_nanos().max(1);
        time + period.saturating_sub(Duration::from_nanos(u64::try_from(past).unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_spaced_tick_skips_a_multiple_that_is_near() {
        let (ticks, second) = (Ticks::default(), Duration::from_secs(1));
        tokio::time::advance(second / 10).await;
        assert_eq!(ticks.next_spaced(second).deadline(), ticks.origin() + second);
        tokio::time::advance(second * 8 / 10).await;
        assert_eq!(ticks.next(second).deadline(), ticks.origin() + second);
        assert_eq!(ticks.next_spaced(second).deadline(), ticks.origin() + 2 * second);
    }
}
