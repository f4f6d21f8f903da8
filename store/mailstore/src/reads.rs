//! The messages that users have read on this node, in memory until the cold tier records them.
//!
//! The front ends say what a read is. Opening a blob is none, since indexing, search and backup do that too.

use std::collections::BTreeSet;

use core_types::{AccountId, BlobId, UnixMillis};
use parking_lot::Mutex;

use crate::{AccountMail, MailStore};

/// The start of a blob's id. A collision only keeps another blob out of the tier.
pub type BlobPrefix = [u8; 8];

/// The reads that are not recorded yet.
#[derive(Default)]
pub struct Pending(Mutex<BTreeSet<(AccountId, BlobPrefix)>>);

impl Pending {
    /// Adds a read, unless too many are waiting.
    pub fn add(&self, account: AccountId, blob: BlobPrefix) {
        let mut reads = self.0.lock();
        if reads.len() < PENDING_MAX {
            reads.insert((account, blob));
        }
    }

    /// Removes all reads.
    pub fn take(&self) -> BTreeSet<(AccountId, BlobPrefix)> {
        std::mem::take(&mut *self.0.lock())
    }
}

impl MailStore {
    /// The reads that are not recorded yet.
    #[must_use]
    pub fn reads(&self) -> &Pending {
        &self.inner.reads
    }
}

impl AccountMail {
    /// Notes that a user reads a message's content. A read on the day of its arrival is left out.
    pub fn note_read(&self, blob: BlobId, internal_date: UnixMillis) {
        if day_of(internal_date) < day_of(self.store().clock().now())
            && let Some(prefix) = blob.0.first_chunk()
        {
            self.store().reads().add(self.account().id, *prefix);
        }
    }
}

/// Days since 1970 in UTC, the unit in which reads are recorded.
#[must_use]
pub fn day_of(time: UnixMillis) -> u64 {
    time.0 / 86_400_000
}

/// Cost: about 40 bytes each.
const PENDING_MAX: usize = 100_000;
