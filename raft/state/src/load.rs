//! The content of [`crate::MailboxOp::Load`], by which restore and import keep UIDs. See `docs/design/loading.md`.

use core_types::{AccountId, MailboxGuid, ModSeq, Uid, UidValidity, UnixMillis};
use serde::{Deserialize, Serialize};

use crate::command::{AppendedMessage, Receipts};
use crate::rows::SpecialUse;

/// One step of loading a mailbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// The account. Its quota is not enforced.
    pub account: AccountId,
    /// The mailbox.
    pub mailbox: MailboxGuid,
    /// What to do.
    pub step: Step,
}

/// See the variants. Each can be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Gives an empty mailbox the source's UIDVALIDITY and reserves the source's UIDs, or resumes such a load.
    /// `InUse` if UIDs cannot be kept.
    Begin {
        /// The source's numbers.
        numbers: Numbers,
        /// The source's attribute. Mailboxes that were never used give it up.
        special_use: Option<SpecialUse>,
    },
    /// Adds the messages whose GUIDs the account does not know. The outcome is `Delivered`, without errors.
    Add {
        /// The UIDVALIDITY under which the messages had their UIDs.
        uid_validity: UidValidity,
        /// The messages, by ascending UID.
        messages: Vec<LoadedMessage>,
        /// Where the bytes of each message are, in the same order.
        receipts: Vec<Receipts>,
    },
    /// Ends the reservation, and raises UIDNEXT and MODSEQ again if the source has passed them.
    Finish(Numbers),
}

/// The numbers of a mailbox at its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Numbers {
    /// UIDVALIDITY.
    pub uid_validity: UidValidity,
    /// UIDNEXT.
    pub uid_next: Uid,
    /// HIGHESTMODSEQ, or 0.
    pub highest_modseq: ModSeq,
}

/// One message of [`Step::Add`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedMessage {
    /// The UID to keep. If it is not reserved, the message gets a new one.
    pub uid: Option<Uid>,
    /// The SAVEDATE to keep.
    pub save_date: Option<UnixMillis>,
    /// The message. Keywords that do not fit the mailbox's list are left out.
    pub content: AppendedMessage,
}

/// The UIDs that are reserved for a source. The key has the mailbox's name and the kept UIDVALIDITY, since clients
/// know a UID by those two. The row outlives the mailbox, so the pair is never given out twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadRow {
    /// The mailbox that was loaded.
    pub mailbox: MailboxGuid,
    /// The first reserved UID: one above the last that was kept.
    pub next: Uid,
    /// The end of the reserved UIDs, and the mailbox's UIDNEXT when the load began.
    pub end: Uid,
    /// The load has finished, and no other has begun since.
    pub is_finished: bool,
}
