//! Removes purged messages from the index: the segments that have them are discarded and built again.

use std::collections::BTreeSet;

use core_types::{BlobId, BoxFuture};

use crate::Search;
use crate::catalog::key_of;
use crate::segment::Manifest;

impl Search {
    /// Asks the indexer to discard every segment with one of these messages. Returns whether none is left.
    pub fn forget<'a>(&'a self, blobs: &'a [BlobId]) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(index) = self.active_index() else { return true };
            index.loaded().await;
            let keys: BTreeSet<_> = blobs.iter().map(|blob| key_of(*blob)).collect();
            let segments: Vec<u32> = index.catalog().segments().keys().copied().collect();
            let mut is_clean = true;
            for segment in segments {
                // The catalog does not know the dead documents of a segment.
                let manifest = index.read(segment, Manifest::read).await;
                if manifest.is_none_or(|manifest| manifest.blobs.iter().any(|key| keys.contains(key))) {
                    index.backlog.request_repair(segment);
                    is_clean = false;
                }
            }
            is_clean
        })
    }
}
