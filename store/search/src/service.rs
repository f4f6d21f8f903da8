//! Answers the lookups of nodes that have no replica of an account.

use std::collections::VecDeque;
use std::sync::Arc;

use async_trait::async_trait;
use mailstore::{TextIndex, TextQuery};
use parking_lot::Mutex;

use crate::{Lookup, Search, segment};

pub(crate) struct Service {
    search: Search,
    /// The latest searches, so that each reads a segment once for all its pages.
    recent: Mutex<VecDeque<(u128, Arc<Lookup>)>>,
}

impl Service {
    pub(crate) fn new(search: Search) -> Self {
        Self {
            search,
            recent: Mutex::default(),
        }
    }

    fn lookup(&self, query: &TextQuery) -> Arc<Lookup> {
        let mut recent = self.recent.lock();
        if let Some((_, lookup)) = recent.iter().find(|(id, _)| *id == query.search) {
            return Arc::clone(lookup);
        }
        let lookup = Arc::new(Lookup::new(self.search.clone(), query.keys.iter().map(Vec::as_slice)));
        recent.push_front((query.search, Arc::clone(&lookup)));
        recent.truncate(RECENT_MAX);
        lookup
    }
}

#[async_trait]
impl TextIndex for Service {
    async fn missing_keys(&self, query: TextQuery) -> Vec<u64> {
        // A scan by another version may find text that this index lacks.
        if query.format != segment::version() || query.keys.len() > crate::lookup::KEYS_MAX {
            return Vec::new();
        }
        let lookup = self.lookup(&query);
        let page = lookup.page(&query.blobs).await;
        let bits = |at| page.missing_keys(at).fold(0, |bits, key| bits | (1 << key));
        (0..query.blobs.len()).map(bits).collect()
    }
}

const RECENT_MAX: usize = 8;
