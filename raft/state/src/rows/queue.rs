//! A message on its way: one entry for each destination of it.

use core_types::limits::{QUEUE_EXPIRY, QUEUE_HOME_EXPIRY};
use core_types::{AccountId, Address, BlobId, Domain, MessageGuid, NodeId, QueueId, UnixMillis, feature_level};
use serde::{Deserialize, Serialize};

use crate::command::Receipts;

/// One message on its way to one destination. This is version 2; see [`super::QueueEntryV1`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueEntry {
    /// Its identity; see [`QueueId::of_message`].
    pub id: QueueId,
    /// Where all its recipients are.
    pub destination: Destination,
    /// Its bytes' name.
    pub blob: BlobId,
    /// Their number.
    pub size: u64,
    /// Where its bytes are.
    pub receipts: Receipts,
    /// MAIL FROM; `None` is the null reverse-path.
    pub reverse_path: Option<Address>,
    /// The account that submitted it, if one did: its sender is not forged.
    pub submitter: Option<AccountId>,
    /// RFC 3461 RET=FULL.
    pub return_full: bool,
    /// RFC 3461 ENVID, decoded.
    pub envelope_id: Option<String>,
    /// Whether MAIL had SMTPUTF8.
    pub smtputf8: bool,
    /// RFC 8689 REQUIRETLS.
    pub require_tls: bool,
    /// Whether there is an octet above 127 in it.
    pub eight_bit: bool,
    /// Whether it has a line of more than 998 octets.
    pub long_lines: bool,
    /// Its recipients, at least one.
    pub recipients: Vec<QueuedRecipient>,
    /// When it came, by the clock of the node that took it.
    pub created: UnixMillis,
    /// The earliest time at which it is given up, by the group's time; see [`Self::deadline`].
    pub expires: UnixMillis,
    /// When to try next, by the group's time.
    pub next_attempt: UnixMillis,
    /// How often it was tried, or not tried because its destination was known not to answer.
    pub attempts: u32,
    /// An administrator wants it tried, whatever is known of its destination.
    pub urgent: bool,
    /// The sender was told that it is delayed.
    pub delay_told: bool,
    /// Waits for an administrator; the reason.
    pub held: Option<String>,
    /// The attempt under way: who, and until when, by the group's time, nobody else may try.
    pub attempt: Option<(NodeId, UnixMillis)>,
    /// The structure of the message, for a delivery into a mailbox here; see [`crate::command::NewMessage::structure`].
    /// From level 2, it may be a delivery plan instead; see [`Self::plan`].
    #[serde(with = "serde_bytes")]
    pub structure: Vec<u8>,
}

impl QueueEntry {
    /// The node that was leased the entry by the op that queued it, and until when. It needs no `AttemptStarted`.
    #[must_use]
    pub fn first_lease(&self) -> Option<(NodeId, UnixMillis)> {
        self.attempt.filter(|_| self.attempts == 0)
    }

    /// The feature level that every node needs to read this entry.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self.destination {
            Destination::Local | Destination::Remote(_) if self.plan().is_some() => feature_level::DELIVERY_PLANS,
            Destination::Local | Destination::Remote(_) => 1,
        }
    }

    /// When it is given up, by the group's time.
    ///
    /// Mail for an account waits for [`QUEUE_HOME_EXPIRY`]. That includes time in a spool: the attempt on arrival may
    /// have delivered it, and the account's group remembers that only for a limited time.
    #[must_use]
    pub fn deadline(&self) -> UnixMillis {
        let has_account = |recipient: &QueuedRecipient| recipient.is_waiting() && recipient.account.is_some();
        if self.destination != Destination::Local || !self.recipients.iter().any(has_account) {
            return self.expires;
        }
        let queued = UnixMillis(self.expires.0.saturating_sub(QUEUE_EXPIRY.as_secs() * 1000));
        let arrived = queued.min(self.created);
        self.expires
            .max(arrived.saturating_add(QUEUE_HOME_EXPIRY.as_secs() * 1000))
    }

    /// The encoded delivery plan, which only `mailstore` decodes. Without one, local recipients get the message in INBOX.
    #[must_use]
    pub fn plan(&self) -> Option<&[u8]> {
        self.structure.strip_prefix(PLAN_MAGIC)
    }

    /// Gives the entry a delivery plan in place of the message's structure, which delivery computes from the blob.
    ///
    /// The entry must have one recipient. It then always fits one op, and a survivor merge never leaves the plan out.
    pub fn set_plan(&mut self, plan: &[u8]) {
        self.structure = [PLAN_MAGIC, plan].concat();
    }
}

/// Precedes a delivery plan. A message structure starts with its version, a small number.
const PLAN_MAGIC: &[u8] = b"PLAN";

/// Where the recipients of a queue entry are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Destination {
    /// In mailboxes of this cluster.
    Local,
    /// In another domain.
    Remote(Domain),
}

/// One recipient of a queue entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedRecipient {
    /// RCPT TO.
    pub address: Address,
    /// The GUID under which it is delivered, if it is one of ours: made once, at the end of data.
    pub guid: MessageGuid,
    /// The account, when the address is one of ours. In an entry for another domain, the account that forwards to the
    /// address, and gets the message under `guid` if that fails.
    pub account: Option<AccountId>,
    /// RFC 3461 NOTIFY, as bits of [`QueuedRecipient::NOTIFY_SUCCESS`] and its siblings; 0 is NEVER, and
    /// [`QueuedRecipient::NOTIFY_UNSAID`] that nothing was said.
    pub notify: u8,
    /// RFC 3461 ORCPT, decoded, with its type: `rfc822;a@b`.
    pub original: Option<String>,
    /// Where it stands.
    pub state: RecipientState,
}

/// Where a recipient of a queue entry stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecipientState {
    /// Not done; the last reply, if there was one.
    Waiting(Option<String>),
    /// Delivered, or taken over by the other side.
    Done,
    /// Given up, and the sender was told, or need not be.
    Failed(String),
}

impl QueuedRecipient {
    /// NOTIFY=SUCCESS
    pub const NOTIFY_SUCCESS: u8 = 1;
    /// NOTIFY=FAILURE
    pub const NOTIFY_FAILURE: u8 = 2;
    /// NOTIFY=DELAY
    pub const NOTIFY_DELAY: u8 = 4;
    /// What holds where there was no NOTIFY: failures are told, and delays may be (RFC 3461 4.1).
    pub const NOTIFY_UNSAID: u8 = Self::NOTIFY_FAILURE | Self::NOTIFY_DELAY;
    /// Tells NOTIFY=FAILURE,DELAY from no NOTIFY.
    pub const NOTIFY_SAID: u8 = 8;
    /// RET=HDRS was said. That is of the message, but its entries had no place for it, and older programs pass over this bit. Not
    /// beside NEVER: then there is nothing to return.
    pub const RETURN_HEADERS: u8 = 16;
    /// A list member in another domain, or a local one without an account, to be looked up at delivery. Older versions
    /// ignore this bit, and look the address up like any other.
    pub const LIST_MEMBER: u8 = 32;
    /// The recipient of a journal report. `original` has an address in the journaled domain, and is not passed on.
    pub const JOURNAL: u8 = 64;
    /// The message is for the recipient's Junk. That counts if the address moves here from its domain's other server.
    pub const JUNK: u8 = 128;

    /// Whether something is still to be done for it.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        matches!(self.state, RecipientState::Waiting(_))
    }
}
