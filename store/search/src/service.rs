//! Answers other nodes: the lookups of those without a replica of an account, and the indexers of other replicas.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use core_types::{GroupId, MailboxGuid, Uid};
use mailstore::{TextIndex, TextOffer, TextQuery};
use parking_lot::Mutex;

use crate::index::Index;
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

    /// The index, if it can share the work with one of this format.
    fn sharing(&self, format: &str) -> Option<&Arc<Index>> {
        let index = self.search.active_index()?;
        (format == segment::version() && !index.is_disk_low.load(Ordering::Relaxed)).then_some(index)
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

    fn take_offer(&self, group: GroupId, offer: TextOffer) -> bool {
        let Some(index) = self.sharing(&offer.format) else {
            return false;
        };
        index.received.add(offer.documents, &index.catalog());
        index.backlog.note_offer((group, offer.mailbox));
        true
    }

    fn progress(&self, group: GroupId, format: &str, mailboxes: &[MailboxGuid]) -> Option<Vec<Uid>> {
        Some(self.sharing(format)?.backlog.progress(group, mailboxes))
    }
}

const RECENT_MAX: usize = 8;
