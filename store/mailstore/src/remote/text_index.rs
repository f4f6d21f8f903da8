//! Lookups in the full-text index of a node that has an account's group.

use std::sync::Weak;

use async_trait::async_trait;
use core_types::{BlobId, BoxFuture};
use serde::{Deserialize, Serialize};

use super::QUERY_TIMEOUT;
use super::wire::Operation;
use crate::{AccountMail, MailStore};

/// One page of a search.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TextQuery {
    /// The same for all pages of the search.
    pub search: u128,
    /// The versions of the sender's folding and text extraction.
    pub format: String,
    /// At most 64 folded keys.
    pub keys: Vec<Vec<u8>>,
    /// The messages.
    pub blobs: Vec<BlobId>,
}

/// A node's full-text index, as other nodes use it.
#[async_trait]
pub trait TextIndex: Send + Sync {
    /// For each message, a bit for each key that it does not contain. Empty if nothing is known.
    async fn missing_keys(&self, query: TextQuery) -> Vec<u64>;
}

impl MailStore {
    /// Offers this node's index to the others.
    pub fn set_text_index(&self, index: Weak<dyn TextIndex>) {
        *self.inner.text_index.write() = Some(index);
    }

    pub(super) async fn serve_text_query(&self, query: TextQuery) -> Vec<u64> {
        let index = self.inner.text_index.read().clone();
        match index.and_then(|index| index.upgrade()) {
            Some(index) => index.missing_keys(query).await,
            None => Vec::new(),
        }
    }
}

impl AccountMail {
    /// Whether only other nodes index this account, and can be asked.
    pub async fn is_indexed_remotely(&self) -> bool {
        !self.is_local() && self.store().has_partial_replication().await
    }

    /// [`TextIndex::missing_keys`] on another node, if [`Self::is_indexed_remotely`].
    pub fn missing_keys(&self, query: TextQuery) -> BoxFuture<'_, Vec<u64>> {
        Box::pin(async move {
            let call = self
                .store()
                .call_group(self.group(), Operation::Search(query), QUERY_TIMEOUT);
            Box::pin(call).await.unwrap_or_default()
        })
    }
}
