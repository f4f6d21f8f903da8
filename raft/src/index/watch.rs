//! The watchdog of sled: a thread that notices a write that has failed or does not end.
//!
//! A write that hangs holds a thread of the runtime, and whoever writes next holds another. Once none is left no timer goes off
//! and no signal is seen, so that no task of the runtime can notice it, nor end the process.
//!
//! For production only: a simulation has no threads, and its index does not hang. Not here: corruption, which the groups
//! look after.

use std::io;
use std::sync::Weak;
use std::thread;
use std::time::Duration;

use core_types::limits::INDEX_WRITE_TIME_MAX;

use super::sled_log::SledLog;

/// When a write counts as stalled, and how often that is checked.
#[derive(Clone, Copy)]
pub(super) struct StallLimits {
    pub(super) most: Duration,
    pub(super) pause: Duration,
}

impl Default for StallLimits {
    /// The groups notice it earlier where the runtime still works, and the node then ends as after any failure of the disk.
    fn default() -> Self {
        Self {
            most: INDEX_WRITE_TIME_MAX + GRACE,
            pause: PAUSE,
        }
    }
}

/// Starts the thread, which lives as long as the engine. It calls `end` once, with the reason.
pub(super) fn start(
    log: Weak<SledLog>,
    timeout: StallLimits,
    end: impl FnOnce(&str) + Send + 'static,
) -> io::Result<()> {
    let watch = move || {
        loop {
            thread::sleep(timeout.pause);
            let Some(log) = log.upgrade() else { return };
            log.wake_waiters();
            if let Some((error, _)) = log.failure().filter(|(_, at)| at.elapsed() >= GRACE) {
                return end(&error.to_string());
            }
            let since = *log.writing.lock();
            if since.is_some_and(|since| since.elapsed() >= timeout.most) {
                return end(&format!("a write has been blocked for {} s", timeout.most.as_secs()));
            }
        }
    };
    thread::Builder::new()
        .name("index-watch".to_owned())
        .spawn(watch)
        .map(drop)
}

/// What the runtime has, after an error or beyond the limit, to end the process by itself.
const GRACE: Duration = Duration::from_secs(5);
/// Between two looks.
const PAUSE: Duration = Duration::from_secs(1);
