//! Partial downloads from other sites, kept so that the next attempt can resume.
//!
//! They are temporary files, and do not outlive the process.

use std::sync::Arc;

use core_types::limits::{BLOB_PART_KEPT, BLOB_PARTS_MAX};
use core_types::{BlobId, LruCache};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::receiving::Receiving;

/// The downloads, each with the task that drops it when nobody comes for it.
pub(super) struct PartialBlobs(Mutex<LruCache<BlobId, (Receiving, JoinSet<()>)>>);

impl Default for PartialBlobs {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(BLOB_PARTS_MAX)))
    }
}

impl PartialBlobs {
    pub(super) fn keep(self: &Arc<Self>, part: Receiving) {
        let (id, parts, mut expiry) = (part.id(), Arc::downgrade(self), JoinSet::new());
        expiry.spawn(async move {
            tokio::time::sleep(BLOB_PART_KEPT).await;
            drop(parts.upgrade().and_then(|parts| parts.take(id)));
        });
        let mut parts = self.0.lock();
        parts.insert(id, (part, expiry), 1);
    }

    pub(super) fn take(&self, id: BlobId) -> Option<Receiving> {
        let mut parts = self.0.lock();
        parts.remove(&id).map(|(part, _)| part)
    }
}
