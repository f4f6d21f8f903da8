//! How real mail has fared on this node lately. The node's health is judged by it.

use core_types::{BlobId, Domain, GroupId};
use tokio::sync::Notify;
use worker::{KeyedOutcomes, Outcomes};

use crate::{MailStore, StoreError};

/// The outcomes of real traffic. Probes are no part of it.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Mail from other servers, by the recipient's domain.
    pub arrivals: KeyedOutcomes<Domain>,
    /// Mail from users.
    pub submissions: Outcomes,
    /// Deliveries into the mailboxes of each group.
    pub writes: KeyedOutcomes<GroupId>,
    /// Reads of stored messages.
    pub reads: Outcomes,
    /// Fires when the store has failed, so that probes find out at once how far that goes.
    pub store_failed: Notify,
}

impl Traffic {
    pub(crate) fn record_read<T>(&self, blob: BlobId, result: &Result<T, StoreError>) {
        match result {
            Ok(_) => self.reads.succeed(),
            Err(error) if error.is_fault() => self.reads.fail(Some(blob.to_string()), error.to_string()),
            Err(_) => {}
        }
    }

    pub(crate) fn record_write<T>(&self, group: GroupId, result: &Result<T, StoreError>) {
        match result {
            Ok(_) => self.writes.of(&group).succeed(),
            Err(error) if error.is_fault() => {
                self.writes.of(&group).fail(None, error.to_string());
                self.store_failed.notify_one();
            }
            Err(_) => {}
        }
    }
}

impl StoreError {
    /// Whether the store has failed, and has not just refused a request.
    pub(crate) const fn is_fault(&self) -> bool {
        !matches!(self, Self::Refused(_) | Self::Denied | Self::TooLarge(_))
    }
}

impl MailStore {
    /// The outcomes of real traffic on this node.
    #[must_use]
    pub fn traffic(&self) -> &Traffic {
        &self.inner.traffic
    }
}
