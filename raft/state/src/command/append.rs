//! The content of [`crate::MailboxOp::Append`].

use core_types::{AccountId, Flags, MailboxGuid, MessageGuid};
use serde::{Deserialize, Serialize};

use super::{NewMessage, Receipts};

/// New messages for one mailbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// The account. Its quota is enforced.
    pub account: AccountId,
    /// The mailbox.
    pub mailbox: MailboxGuid,
    /// The messages, in the order in which they get their UIDs.
    pub messages: Vec<AppendedMessage>,
    /// Where the bytes of each message are, in the same order.
    pub receipts: Vec<Receipts>,
    /// A message of the account that is expunged by the same op, and its mailbox. If it is not there, the op is refused
    /// with `NoSuchObject`.
    pub replaces: Option<(MailboxGuid, MessageGuid)>,
}

/// One message of an [`Append`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendedMessage {
    /// The same GUID is added once, however often it is asked for.
    pub guid: MessageGuid,
    /// Its first flags.
    pub flags: Flags,
    /// The message.
    pub message: NewMessage,
}
