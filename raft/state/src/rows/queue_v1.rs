//! Queue entries of version 1, which rows and logs of older programs hold, and how an entry becomes octets.
//!
//! Invariant: a row is written in the oldest version that can say it. So replicas that applied the same commands have the same
//! octets, and the same digest, whichever program did it.

use core_types::codec::{self, CodecError};
use core_types::{Address, BlobId, QueueId, UnixMillis};
use core_types::{NodeId, limits};
use serde::{Deserialize, Serialize};

use super::{Destination, QueueEntry, QueuedRecipient};
use crate::command::Receipts;
use crate::store::{self, ReadError};

/// A queue entry as it was before there was mail to other domains. See [`QueueEntry`] for its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "they are those of `QueueEntry`")]
pub struct QueueEntryV1 {
    pub id: QueueId,
    pub blob: BlobId,
    pub size: u64,
    pub receipts: Receipts,
    pub reverse_path: Option<Address>,
    pub return_full: bool,
    pub envelope_id: Option<String>,
    pub smtputf8: bool,
    pub recipients: Vec<QueuedRecipient>,
    pub created: UnixMillis,
    pub expires: UnixMillis,
    pub next_attempt: UnixMillis,
    pub attempts: u32,
    pub held: Option<String>,
    pub attempt: Option<(NodeId, UnixMillis)>,
    #[serde(with = "serde_bytes")]
    pub structure: Vec<u8>,
}

impl From<QueueEntryV1> for QueueEntry {
    fn from(old: QueueEntryV1) -> Self {
        Self {
            id: old.id,
            destination: destination(&old.recipients),
            blob: old.blob,
            size: old.size,
            receipts: old.receipts,
            reverse_path: old.reverse_path,
            submitter: None,
            return_full: old.return_full,
            envelope_id: old.envelope_id,
            smtputf8: old.smtputf8,
            require_tls: false,
            eight_bit: false,
            long_lines: false,
            recipients: old.recipients,
            created: old.created,
            expires: old.expires,
            next_attempt: old.next_attempt,
            attempts: old.attempts,
            urgent: false,
            delay_told: false,
            held: old.held,
            attempt: old.attempt,
            structure: old.structure,
        }
    }
}

/// Reports to senders elsewhere were the only entries for other domains, held until they could be relayed.
fn destination(recipients: &[QueuedRecipient]) -> Destination {
    match recipients {
        [first, rest @ ..]
            if first.account.is_none()
                && rest
                    .iter()
                    .all(|other| other.account.is_none() && other.address.domain == first.address.domain) =>
        {
            Destination::Remote(first.address.domain.clone())
        }
        _ => Destination::Local,
    }
}

impl QueueEntry {
    /// This entry as version 1, if that can say everything that it says.
    fn to_v1(&self) -> Option<QueueEntryV1> {
        let old = QueueEntryV1 {
            id: self.id,
            blob: self.blob,
            size: self.size,
            receipts: self.receipts.clone(),
            reverse_path: self.reverse_path.clone(),
            return_full: self.return_full,
            envelope_id: self.envelope_id.clone(),
            smtputf8: self.smtputf8,
            recipients: self.recipients.clone(),
            created: self.created,
            expires: self.expires,
            next_attempt: self.next_attempt,
            attempts: self.attempts,
            held: self.held.clone(),
            attempt: self.attempt,
            structure: self.structure.clone(),
        };
        (Self::from(old.clone()) == *self).then_some(old)
    }

    /// Whether a node that restarts lets it go: it tried it, or an older program held it until mail could be relayed.
    pub(crate) fn is_abandoned_by(&self, node: NodeId) -> bool {
        self.waits_for_relay() || self.attempt.is_some_and(|(tries, _)| tries == node)
    }

    pub(crate) fn waits_for_relay(&self) -> bool {
        self.held.as_deref() == Some(HELD_FOR_RELAY)
    }

    /// The entry as it is stored, with its version.
    ///
    /// # Errors
    /// [`CodecError::TooLarge`].
    pub fn to_row(&self) -> Result<Vec<u8>, CodecError> {
        if self.plan().is_some() {
            return codec::encode(VERSION_WITH_PLAN, self, ROW_BYTES_MAX);
        }
        match self.to_v1() {
            Some(old) => store::encode(&old),
            None => codec::encode(VERSION, self, ROW_BYTES_MAX),
        }
    }

    /// What [`Self::to_row`] made, of this version or an older one. `key` is named in the error.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`].
    pub fn from_row(key: &[u8], bytes: &[u8]) -> Result<Self, ReadError> {
        if let Some(version @ (VERSION | VERSION_WITH_PLAN)) = codec::version_of(bytes) {
            return codec::decode(version, bytes, ROW_BYTES_MAX)
                .map_err(|error| store::corrupt(key, &error.to_string()));
        }
        store::decode::<QueueEntryV1>(key, bytes).map(Self::from)
    }
}

/// Why an older program held reports to senders elsewhere.
const HELD_FOR_RELAY: &str = "waits until mail can be relayed";

/// Of rows that version 1 cannot say.
const VERSION: u8 = 2;
/// The same fields, with a delivery plan. A program that knows no plans refuses it, instead of delivering to INBOX.
const VERSION_WITH_PLAN: u8 = 3;

/// An entry came in one op, whose replies were longer by a bounded length each since.
const ROW_BYTES_MAX: u64 = 4 * limits::ENTRY_BYTES_MAX;
