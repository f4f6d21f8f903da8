//! The content of [`crate::MailboxOp::Submit`].

use core_types::{AccountId, BlobId};
use serde::{Deserialize, Serialize};

use super::MailboxOp;
use crate::rows::QueueEntry;

/// [`crate::MailboxOp::CountRecipients`] and, if they are within the limit, [`crate::MailboxOp::EnqueueAll`]. The outcome
/// is that of the count. An island counts only the ops in the tail of its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submit {
    /// The sender, an account of the group.
    pub account: AccountId,
    /// How many recipients count against its limit.
    pub recipients: u32,
    /// The limit.
    pub limit: u32,
    /// The entries of its message.
    pub entries: Vec<QueueEntry>,
}

impl MailboxOp {
    /// The blob of an op that queues nothing but outbound mail with [first leases](QueueEntry::first_lease). If it is
    /// piggybacked, no other op relies on that copy.
    #[must_use]
    pub fn transit_blob(&self) -> Option<BlobId> {
        let (Self::EnqueueAll(entries) | Self::Submit(Submit { entries, .. })) = self else {
            return None;
        };
        let is_leased = entries.iter().all(|entry| entry.first_lease().is_some());
        entries.first().filter(|_| is_leased).map(|entry| entry.blob)
    }
}
