//! How `cache_mib` is divided among a node's caches.

use crate::{Config, IndexEngine};

const MIB: u64 = 1024 * 1024;
/// Reason: a flush of the index, and the log that a restart replays, should stay short with a large budget too.
const FLUSH_BYTES_MAX: u64 = 24 * MIB;

/// What each cache is told, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheSizes {
    /// Views of closed mailboxes, and header fields: 6/16 of the budget.
    pub mailboxes: usize,
    /// Messages and structures from other sites: 5/16.
    pub remote: usize,
    /// Accounts' models of the spam classifier: 1/16.
    pub spam_models: usize,
    /// The index engine's cache: 3/32. sled is told half, since it counts a page by its size on disk.
    pub index: u64,
    /// The size at which the write-back table is flushed: 2/16 hold two tables of a third more. Each flush rewrites
    /// most pages that are keyed by a hash, so a larger table writes less for each message.
    pub index_flush: usize,
    /// Recent log entries: 1/32. The log is told half, since an entry may keep a larger buffer alive.
    pub log: usize,
    /// A batch of the full-text indexer. It is outside the budget, but shrinks with a small one.
    pub search_batch: usize,
}

impl Config {
    /// The memory budget of web requests. It is outside `cache_mib`, but shrinks with it on a small machine.
    #[must_use]
    pub fn request_memory_bytes(&self) -> usize {
        let mib = self.request_memory_mib.unwrap_or_else(|| (self.cache_mib / 4).max(16));
        usize::try_from(mib.saturating_mul(MIB)).unwrap_or(usize::MAX)
    }

    /// The shares of `cache_mib`.
    #[must_use]
    pub fn cache_sizes(&self) -> CacheSizes {
        let sixteenth = self.cache_mib.saturating_mul(MIB) / 16;
        let bytes = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let index = match self.index_engine {
            IndexEngine::Sled => sixteenth / 4 * 3,
            IndexEngine::Redb => sixteenth / 2 * 3,
        };
        CacheSizes {
            mailboxes: bytes(6 * sixteenth),
            remote: bytes(5 * sixteenth),
            spam_models: bytes(sixteenth),
            // sled panics on a cache of nothing.
            index: self
                .index_cache_mib
                .map_or(index, |mib| mib.saturating_mul(MIB))
                .max(MIB / 2),
            index_flush: bytes((sixteenth / 4 * 3).clamp(MIB / 4, FLUSH_BYTES_MAX)),
            log: bytes(sixteenth / 4),
            search_batch: bytes(sixteenth.clamp(MIB, 8 * MIB)),
        }
    }
}
