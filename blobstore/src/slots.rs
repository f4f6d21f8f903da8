//! Limits the large blobs that this node sends to one peer at a time, so that it waits instead of being refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::NodeId;
use core_types::limits::BLOB_TRANSFERS_MAX;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use transport::Class;

/// Smaller blobs need no slot. Many of them at once share a sync.
pub(crate) const LARGE_BYTES: u64 = 128 << 10;

/// Files have slots of their own, so that uploads never hold up mail. The rest of the peer's limit is for transfers
/// whose abort has not arrived yet.
const MAIL_SLOTS: usize = BLOB_TRANSFERS_MAX / 2;
const FILE_SLOTS: usize = BLOB_TRANSFERS_MAX / 4;

#[derive(Default)]
pub(crate) struct Slots(Mutex<BTreeMap<(NodeId, Class), Arc<Semaphore>>>);

impl Slots {
    /// Waits for a slot, in the order of arrival.
    pub(crate) async fn take(&self, peer: NodeId, class: Class) -> Option<OwnedSemaphorePermit> {
        let count = if class == Class::Batch { FILE_SLOTS } else { MAIL_SLOTS };
        let new = || Arc::new(Semaphore::new(count));
        let slots = Arc::clone(self.0.lock().entry((peer, class)).or_insert_with(new));
        slots.acquire_owned().await.ok()
    }
}
