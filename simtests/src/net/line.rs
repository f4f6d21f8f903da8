//! An ISP line between a node and the outside world. A cut is silent: traffic waits, and nothing reports an error.

use std::future::poll_fn;
use std::task::{Context, Poll};

use super::{Weather, cuts_line};

/// The line that has the default route of every machine.
pub const DEFAULT_LINE: u64 = 1;
const DEVICE_PREFIX: &str = "line-";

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

    /// Ready while the line carries packets in both directions.
    pub(crate) fn poll_up(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.weather.state();
        if !state.is_outside_behind_lines || !cuts_line(&state.faults, Some(self.number), Some(self.number)) {
            return Poll::Ready(());
        }
        state.stalled.push(cx.waker().clone());
        *state.hits.entry("link.line_stalled").or_default() += 1;
        Poll::Pending
    }

    pub(crate) async fn wait_until_up(&self) {
        poll_fn(|cx| self.poll_up(cx)).await;
    }
}
