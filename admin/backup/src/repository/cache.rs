//! The pages that following has read or written last, so that a changed mailbox needs no read of the target.
//!
//! It knows the contents that belong to a hash, and nothing about what a target has.

use std::sync::Arc;

use bytes::Bytes;
use core_types::LruCache;
use parking_lot::Mutex;

use super::Kind;

/// Compressed pages of mailboxes and of files, by hash. Clones share them.
#[derive(Clone)]
pub(crate) struct PageCache(Arc<Mutex<LruCache<String, Bytes>>>);

impl Default for PageCache {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(LruCache::new(CACHE_BYTES))))
    }
}

impl PageCache {
    pub(super) fn find(&self, hash: &str) -> Option<Bytes> {
        let key = hash.to_owned();
        let compressed = self.0.lock().get(&key).cloned()?;
        zstd::stream::decode_all(&*compressed).ok().map(Bytes::from)
    }

    /// Keeps an object if it is a page. In the catalog, only pages are arrays.
    pub(super) fn offer(&self, kind: Kind, hash: &str, bytes: &[u8]) {
        let key = hash.to_owned();
        let is_page = matches!(kind, Kind::Catalog | Kind::FileList) && bytes.starts_with(b"[");
        if !is_page || self.0.lock().get(&key).is_some() {
            return;
        }

        if let Ok(compressed) = zstd::bulk::compress(bytes, 1) {
            // A copy, because the buffer has room for the whole page.
            let compressed = Bytes::copy_from_slice(&compressed);
            let weight = compressed.len() + ENTRY_BYTES;
            self.0.lock().insert(key, compressed, weight);
        }
    }

    /// Drops a page that a newer one replaces.
    pub(crate) fn forget(&self, hash: &str) {
        let key = hash.to_owned();
        self.0.lock().remove(&key);
    }
}

const CACHE_BYTES: usize = 32 * 1024 * 1024;
/// What an entry costs beside its page.
const ENTRY_BYTES: usize = 200;
