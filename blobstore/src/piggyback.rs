//! The blob store's side of blobs that travel with their log entries (ADR 8): when a sender may try that, and the sink
//! that takes them over from the log.

use std::sync::Arc;

use consensus::piggyback::{Blob, BlobSink, LoggedBlob};
use core_types::limits::BLOB_COPIES;
use core_types::mutants::{self, Mutant};
use core_types::{BlobId, BoxFuture, GroupId, NodeId};
use tokio::sync::watch;

use crate::puts::Puts;
use crate::writer::{Encoded, Sealed};
use crate::{BlobStore, Replicator};

/// Encoded bytes up to which a blob is piggybacked. A larger one would delay the entries behind it.
const PIGGYBACK_BYTES: usize = 128 * 1024;

/// A blob on its way with a command. Other stores of the same message wait until this is dropped.
pub struct Piggyback {
    /// What to send.
    pub blob: Blob,
    puts: Puts,
    _in_flight: watch::Sender<()>,
}

impl Piggyback {
    /// These nodes have the blob, so the message's other groups need not send it again.
    pub fn confirm(self, nodes: &[NodeId]) {
        self.puts.note_stored(nodes);
    }
}

impl Replicator {
    /// This node's blob store, for the log.
    #[must_use]
    pub fn sink(&self) -> Arc<dyn BlobSink> {
        Arc::new(self.clone())
    }

    /// Claims a small message for one piggybacked proposal, if none of it has been sent and all three voters are well.
    #[must_use]
    pub fn piggyback(&self, sealed: &Sealed, voters: &[NodeId]) -> Option<Piggyback> {
        let Encoded::Memory(file) = sealed.encoded() else {
            return None;
        };
        let is_small = sealed.stored().table.frames.len() == 1
            && file.len() <= PIGGYBACK_BYTES.min(self.blobs().inline_bytes_max());
        if !is_small || voters.len() != BLOB_COPIES || !self.are_well(voters) {
            return None;
        }
        Some(Piggyback {
            _in_flight: sealed.puts().begin_piggyback()?,
            blob: Blob {
                id: sealed.id(),
                file: file.clone(),
            },
            puts: sealed.puts().clone(),
        })
    }
}

impl BlobStore {
    /// Serves a blob from the log of a stopped node.
    pub fn adopt_logged(&self, blob: LoggedBlob) {
        self.pins().note_stored(blob.id);
        self.health().piggybacked();
        self.journal().adopt(blob);
    }
}

impl BlobSink for Replicator {
    fn verify<'a>(&'a self, blob: &'a Blob) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            Sealed::verified(self.blobs().pool(), blob.id, blob.file.clone())
                .await
                .is_ok()
        })
    }

    fn reserve(&self, id: BlobId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let store = self.blobs();
            store.pins().pin(id).await;
            match store.journal().space_needed() {
                Some(bytes) => store.has_free(bytes).await.unwrap_or(false),
                None => false,
            }
        })
    }

    fn adopt(&self, blob: LoggedBlob) {
        self.blobs().adopt_logged(blob);
    }

    fn note_transit(&self, id: BlobId) {
        self.blobs().journal().note_transit(id);
    }

    fn abandon(&self, id: BlobId) {
        self.blobs().pins().note_failed(id);
    }

    fn oldest_unfiled(&self) -> Option<u64> {
        let oldest = self.blobs().journal().oldest_logged();
        oldest.filter(|_| !mutants::is_planted(Mutant::FiledBeforeCheckpoint))
    }

    fn copy_to(&self, node: NodeId, id: BlobId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.copy_small(node, id).await {
                tracing::debug!(blob = %id, %node, %error, "cannot copy the blob of an uncommitted entry");
            }
        })
    }

    fn note_unconfirmed(&self, group: GroupId, voter: NodeId, id: BlobId) {
        self.blobs().health().note_unconfirmed(group, voter, id);
    }
}

#[cfg(test)]
mod tests;
