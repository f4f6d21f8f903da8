//! Scrubbing: finds corrupt rows before a command or a reader does.
//!
//! Beside the rows of a replica stands their digest. It is made anew from the rows of one replica after the other, over a day, and at once
//! where somebody found a row that does not decode. A replica whose rows are others is repaired from the others ([`crate::repair`]).
//!
//! Only where the other voters are a majority without it: else nobody could repair it, and it is better than nothing.

use core_types::KvError;
use state::ReadError;
use state::digest::{self, Digest, Sum};

use crate::generation::Pin;
use crate::group::Group;

/// Rows that are read at a time. Reason: the replica waits meanwhile.
const CHUNK_ROWS: usize = 512;
/// Voters of a group that can do without one.
pub(crate) const VOTERS_MIN: usize = 3;

/// Whether these rows are others than their digest says. Reads all of them.
pub(crate) async fn are_corrupt(pin: &Pin) -> Result<bool, KvError> {
    let mut stored: Result<Digest, ReadError> = Ok(Digest::default());
    pin.read(&mut |view| stored = digest::stored(view)).await;
    let stored = match stored {
        Ok(stored) => stored,
        Err(ReadError::Corrupt(_)) => return Ok(true),
        Err(ReadError::Kv(error)) => return Err(error),
    };
    let (mut sum, mut from) = (Sum::default(), Vec::new());
    loop {
        let (rows, has_more) = pin.chunk(&from, &[0xFF], CHUNK_ROWS).await?;
        for (key, value) in &rows {
            sum.add(key, value);
        }
        match rows.last() {
            Some((last, _)) if has_more => from = [last.as_slice(), &[0]].concat(),
            _ => return Ok(sum.digest() != stored),
        }
    }
}

impl Group {
    /// Verifies the snapshot in the background. Maintenance replaces one that is corrupt.
    pub(crate) fn scrub_snapshot(&self) {
        if let Some(file) = self.inner.replica.current_snapshot() {
            self.inner.replica.pool.execute(Box::new(move || file.check_again()));
        }
    }

    /// Closes the replica for its repair if its rows are not what was written.
    pub(crate) async fn scrub(self) {
        let replica = &self.inner.replica;
        let is_one_of_few = self.membership().voters.len() < VOTERS_MIN;
        if is_one_of_few || self.read_barrier(self.inner.config.rpc_timeout).await.is_err() {
            return;
        }
        let Ok(busy) = replica.lock_open().await else { return };
        let pin = replica.rows.pin();
        drop(busy);
        match are_corrupt(&pin).await {
            Ok(false) => {}
            Ok(true) => replica.close_for_repair("rows of the index are not what was written"),
            Err(error) => {
                tracing::warn!(group = %replica.group, %error, "cannot verify a replica's rows against their digest")
            }
        }
    }
}
