//! Copies a group's entries to the end of the log, so that the segments they were in can be deleted.
//!
//! A replica that is cut off from its leader cannot purge uncommitted entries, and segments are deleted oldest first.
//! On replay an entry replaces the one at its index and all later ones. So the copy is a single batch, which a crash
//! keeps or loses as a whole, and nothing else of the group is written between reading and copying.

use std::sync::Arc;

use core_types::limits::LOG_BATCH_BYTES_MAX;

use super::record::Stored;
use super::{GroupKey, Inner, Item, Record, SharedLog};

impl SharedLog {
    /// Requests the copy. It is skipped if the group has writes pending, or more entries than fit one batch.
    pub fn rewrite(&self, key: GroupKey) {
        self.inner.lock().rewrites.insert(key);
        // An empty write makes the writer run.
        self.submit(key, Vec::new(), Box::new(drop));
    }
}

/// The batch for a requested copy. Only the writer calls this, and writes the batch next.
pub(super) fn next_batch(inner: &Arc<Inner>) -> Option<Vec<Item>> {
    loop {
        let key = {
            let mut shared = inner.lock();
            shared.rewrites.pop_first().filter(|_| shared.failed.is_none())?
        };
        if let Some(batch) = batch_of(inner, key) {
            return Some(batch);
        }
    }
}

fn batch_of(inner: &Arc<Inner>, key: GroupKey) -> Option<Vec<Item>> {
    let bytes_max = LOG_BATCH_BYTES_MAX.min(usize::try_from(inner.config.segment_bytes / 2).ok()?);
    inner.lock().index.stamps(key, bytes_max)?;
    let log = SharedLog {
        inner: Arc::clone(inner),
    };
    let entries = log.read(key, 0..u64::MAX, bytes_max).ok()?;
    let shared = inner.lock();
    // Anything submitted since the last batch is still in the queue.
    let is_pending = |item: &Item| matches!(item.stored, Stored::Group(other, _) if other == key);
    let stamps = shared.index.stamps(key, bytes_max)?;
    if entries.is_empty() || entries.len() != stamps.len() || shared.queue.iter().any(is_pending) {
        return None;
    }
    let item = |(entry, stamp)| Item {
        stored: Stored::Group(key, Record::Append(entry)),
        stamp,
        done: None,
    };
    Some(entries.into_iter().zip(stamps).map(item).collect())
}
