//! An ISP line between a node and the outside world. A cut is silent: traffic waits, and nothing reports an error.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use oracle::rng::Rng;
use oracle::schedule::{Fault, Trouble};
use tokio::time::sleep;

use super::{Weather, cuts_line};

/// The line that has the default route of every machine.
pub const DEFAULT_LINE: u64 = 1;
const DEVICE_PREFIX: &str = "line-";
const FLAP_MILLIS: u64 = 40_000;
/// Of the round trips on a line that loses a quarter of its packets.
const LOST_PERMILLE: u64 = 437;

/// The line that a socket uses.
#[derive(Clone)]
pub(crate) struct Line {
    weather: Weather,
    number: u64,
}

/// The network device that leads to a line.
pub(crate) fn device_name(line: u64) -> String {
    format!("{DEVICE_PREFIX}{line}")
}

impl Line {
    /// The line of a socket that is bound to this device, or to none.
    pub(super) fn of_device(weather: &Weather, device: Option<&str>) -> Self {
        let number = device.and_then(|device| device.strip_prefix(DEVICE_PREFIX)?.parse().ok());
        Self {
            weather: weather.clone(),
            number: number.unwrap_or(DEFAULT_LINE),
        }
    }

    /// What is wrong with the line now, if it is not cut.
    pub(crate) fn trouble(&self) -> Option<Trouble> {
        self.weather.state().faults.iter().find_map(|fault| match fault {
            Fault::LineTrouble { line, trouble } if *line == self.number => Some(*trouble),
            _ => None,
        })
    }

    /// Ready while the line carries packets in both directions.
    pub(crate) fn poll_up(&self, cx: &Context<'_>) -> Poll<()> {
        let phase = u64::try_from(turmoil::sim_elapsed().unwrap_or_default().as_millis()).unwrap_or(0) % FLAP_MILLIS;
        if self.trouble() == Some(Trouble::Flapping) && phase < FLAP_MILLIS / 2 {
            let waker = cx.waker().clone();
            tokio::spawn(async move {
                sleep(Duration::from_millis(FLAP_MILLIS / 2 - phase)).await;
                waker.wake();
            });
            return self.stall(cx);
        }

        let state = self.weather.state();
        let is_cut = state.is_outside_behind_lines && cuts_line(&state.faults, Some(self.number), Some(self.number));
        drop(state);
        if is_cut { self.stall(cx) } else { Poll::Ready(()) }
    }

    /// Wakes the task when the faults change.
    pub(crate) fn stall<T>(&self, cx: &Context<'_>) -> Poll<T> {
        let mut state = self.weather.state();
        state.stalled.push(cx.waker().clone());
        *state.hits.entry("link.line_stalled").or_default() += 1;
        Poll::Pending
    }

    /// Waits for a request to be answered. One that is lost is repeated after `resend`, and then ever later.
    pub(crate) async fn round_trip(&self, mut resend: Duration) {
        poll_fn(|cx| self.poll_up(cx)).await;
        while self.trouble() == Some(Trouble::Loss) && self.loses_round_trip() {
            sleep(resend).await;
            resend *= 2;
        }
    }

    fn loses_round_trip(&self) -> bool {
        let mut state = self.weather.state();
        let count = state.hits.entry("link.lossy_round_trip").or_default();
        *count += 1;
        Rng::named(*count, "line loss").chance(LOST_PERMILLE)
    }
}
