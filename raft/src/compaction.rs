//! Log compaction policy: when a replica takes a snapshot, and when it keeps its log for a snapshot transfer.
//!
//! A snapshot rewrites the whole group. It is due when the log since the last one has reached a fraction of that one's
//! size, so the cost per op does not grow with the group (Raft dissertation, 5.1.2).
//!
//! Not here: the node-wide bounds on the log, which override both rules (`groups::maintenance`).

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::config::Config;

/// A snapshot may be this many times the size of the log that makes the next one due.
const SNAPSHOT_TO_LOG_RATIO: u64 = 2;
/// Snapshots up to this size are cheap, and follow the configured floor alone.
pub(crate) const SMALL_SNAPSHOT_BYTES: u64 = 1024 * 1024;
/// How long the log is kept after a transfer. By then the receiver reads from it, and openraft keeps what is being read.
const CATCH_UP_TIME: Duration = Duration::from_secs(3);

/// What a replica has applied since its last snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogGrowth {
    pub(crate) entries: u64,
    /// Of commands. Counted from the opening of the replica at most.
    pub(crate) bytes: u64,
}

impl LogGrowth {
    /// Whether it is time to replace a snapshot of this size.
    pub(crate) fn is_due(self, config: &Config, snapshot_bytes: u64) -> bool {
        let is_above_floor = self.entries >= config.snapshot_entries || self.bytes >= config.snapshot_bytes;
        is_above_floor
            && (snapshot_bytes <= SMALL_SNAPSHOT_BYTES || self.bytes >= snapshot_bytes / SNAPSHOT_TO_LOG_RATIO)
    }
}

/// The transfers of one snapshot. A newer snapshot would purge the entries that their receivers need next.
#[derive(Debug, Default)]
pub(crate) struct Transfers(Mutex<TransferState>);

#[derive(Debug, Default)]
struct TransferState {
    running: usize,
    last_completed: Option<Instant>,
    is_overridden: bool,
}

/// A running transfer.
pub(crate) struct Transfer<'a>(&'a Transfers);

impl Transfers {
    pub(crate) fn begin(&self) -> Transfer<'_> {
        self.state().running += 1;
        Transfer(self)
    }

    /// Whether the log after this snapshot is to be kept.
    pub(crate) fn need_log(&self) -> bool {
        let state = self.state();
        let is_catching_up = state.last_completed.is_some_and(|at| at.elapsed() < CATCH_UP_TIME);
        !state.is_overridden && (state.running > 0 || is_catching_up)
    }

    /// The log is too large to be kept for them any longer.
    pub(crate) fn give_up_log(&self) {
        self.state().is_overridden = true;
    }

    fn state(&self) -> MutexGuard<'_, TransferState> {
        self.0.lock()
    }
}

impl Transfer<'_> {
    /// The receiver has installed the snapshot.
    pub(crate) fn complete(self) {
        self.0.state().last_completed = Some(Instant::now());
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        self.0.state().running -= 1;
    }
}
