//! A small blob that travels with its command and is synced with its log entry (ADR 8).
//!
//! The log is the blob's journal until the blob store has written its file. These types are all that the two know of each
//! other.

use std::sync::Arc;

use bytes::Bytes;
use core_types::{BlobId, BoxFuture, File, GroupId, NodeId};
use serde::{Deserialize, Serialize};
use state::Outcome;

/// A whole encoded blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// Its name.
    pub id: BlobId,
    /// The content of its file.
    pub file: Bytes,
}

/// A blob that is durable in the log.
#[derive(Clone, Debug)]
pub struct LoggedBlob {
    /// Its name.
    pub id: BlobId,
    /// The number of the log's batch that has it.
    pub batch: u64,
    /// The log's segment.
    pub segment: Arc<dyn File>,
    /// Where the encoded blob starts in the segment.
    pub offset: u64,
    /// Its length.
    pub length: usize,
    /// Its CRC-32C.
    pub crc: u32,
}

/// The result of [`crate::Consensus::propose_piggybacked`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piggybacked {
    /// Nothing was appended. The blob is to be stored first, and the command proposed with real receipts.
    Declined,
    /// The same, but the command may be committed.
    Unknown,
    /// The command is committed and applied here.
    Committed {
        /// What came of it.
        outcome: Outcome,
        /// Whether every voter has confirmed the blob. If not, it must be stored before anything is acknowledged.
        is_replicated: bool,
    },
}

/// The node's blob store, as the log and the replicas see it.
pub trait BlobSink: Send + Sync {
    /// Whether the blob has the content that its name says.
    fn verify<'a>(&'a self, blob: &'a Blob) -> BoxFuture<'a, bool>;

    /// Protects a blob that is about to be logged from garbage collection. Returns whether there is room for more.
    fn reserve(&self, id: BlobId) -> BoxFuture<'_, bool>;

    /// Serves the blob from the log, and writes its file in the background. Does not block.
    fn adopt(&self, blob: LoggedBlob);

    /// The blob that was just adopted is [in transit](state::MailboxOp::transit_blob).
    fn note_transit(&self, _id: BlobId) {}

    /// The log could not write a blob that was reserved.
    fn abandon(&self, id: BlobId);

    /// The lowest batch with an adopted blob that has no durable file yet.
    fn oldest_unfiled(&self) -> Option<u64>;

    /// Copies a stored blob to a node, if it is small enough to have been piggybacked. Failures are left to repair.
    fn copy_to(&self, node: NodeId, id: BlobId) -> BoxFuture<'_, ()>;

    /// A committed command of the group names this voter in its receipts, but the voter has not confirmed the blob.
    fn note_unconfirmed(&self, group: GroupId, voter: NodeId, id: BlobId);
}
