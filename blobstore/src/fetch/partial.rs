//! Partial downloads from other sites, kept so that the next attempt can resume.
//!
//! They are temporary files, and do not outlive the process.

use std::collections::VecDeque;
use std::sync::Arc;

use core_types::BlobId;
use core_types::limits::{BLOB_PART_KEPT, BLOB_PARTS_MAX};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::receiving::Receiving;

/// The oldest first, each with the task that drops it when nobody comes for it.
#[derive(Default)]
pub(super) struct PartialBlobs(Mutex<VecDeque<(Receiving, JoinSet<()>)>>);

impl PartialBlobs {
    pub(super) fn keep(self: &Arc<Self>, part: Receiving) {
        let (id, parts, mut expiry) = (part.id(), Arc::downgrade(self), JoinSet::new());
        expiry.spawn(async move {
            tokio::time::sleep(BLOB_PART_KEPT).await;
            drop(parts.upgrade().and_then(|parts| parts.take(id)));
        });
        let mut parts = self.0.lock();
        parts.retain(|(other, _)| other.id() != id);
        if parts.len() >= BLOB_PARTS_MAX {
            parts.pop_front();
        }
        parts.push_back((part, expiry));
    }

    pub(super) fn take(&self, id: BlobId) -> Option<Receiving> {
        let mut parts = self.0.lock();
        let place = parts.iter().position(|(part, _)| part.id() == id)?;
        parts.remove(place).map(|(part, _)| part)
    }
}
