//! Messages whose content no node has, and replaced nodes and rolled-back sites whose data may be lost.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::format_time;

/// One reference to content that no node has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostMessage {
    /// Its group.
    pub group: u32,
    /// The hash of the content, in hexadecimal. Copies of a message share it.
    pub blob: String,
    /// What refers to the content.
    pub kind: LostKind,
    /// The account's address, or its id if the account was removed.
    pub account: Option<String>,
    /// The mailbox that a message is or was in.
    pub mailbox: Option<String>,
    /// Its UID there.
    pub uid: Option<u32>,
    /// The id of a queue entry, or the kind and the name of a record.
    pub object: Option<String>,
    /// The address in From. Only `lost list` has it and the next two, and only for a caller who may read mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The Date field, as the sender wrote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub date: Option<String>,
}

/// What refers to lost content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LostKind {
    /// A message in a mailbox.
    Message,
    /// A deleted message that is still retained.
    Deleted,
    /// An entry of the queue.
    Queued,
    /// A file, a calendar object or another record.
    Record,
}

impl LostMessage {
    /// Whether it can be given up. A queue entry or a record is deleted in its usual way instead.
    #[must_use]
    pub const fn is_mail(&self) -> bool {
        matches!(self.kind, LostKind::Message | LostKind::Deleted)
    }
}

impl fmt::Display for LostMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let account = self.account.as_deref().unwrap_or("a removed account");
        let mailbox = self.mailbox.as_deref().unwrap_or("a deleted mailbox");
        let uid = self.uid.unwrap_or_default();
        let object = self.object.as_deref().unwrap_or(&self.blob);
        match self.kind {
            LostKind::Message => write!(f, "{account}, {mailbox}, UID {uid}"),
            LostKind::Deleted => write!(f, "{account}, {mailbox}, UID {uid} (deleted)"),
            LostKind::Queued => write!(f, "queue entry {object}"),
            LostKind::Record => write!(f, "{account}, record {object}"),
        }
    }
}

/// For `endpoints::GIVE_UP_MESSAGES`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GiveUp {
    /// The group.
    pub group: u32,
    /// Values of [`LostMessage::blob`].
    pub blobs: Vec<String>,
}

/// The result of [`GiveUp`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GivenUp {
    /// The messages that were removed.
    pub messages: u64,
    /// The messages that stay, because their accounts are under a legal hold.
    pub held: u64,
    /// The blobs that a node had after all. They are copied, and their messages stay.
    pub found: u64,
}

/// A node that started with an empty data directory and was replaced without a person's consent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedNode {
    /// Its former number.
    pub node: u64,
    /// Its name, which its replacement has now.
    pub name: String,
    /// When it was removed, in milliseconds since 1970.
    pub removed: u64,
}

/// A site that has recovered by itself from older disk images, and so may have lost the mail of a time span.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolledBackSite {
    /// The site's id.
    pub id: String,
    /// Its name, or its id if it was removed.
    pub site: String,
    /// The start of the span, in milliseconds since 1970, if it is known. The images may be more recent.
    pub since: Option<u64>,
    /// The end of the span: the time of the recovery.
    pub until: u64,
    /// The number of accounts that the recovered groups have now.
    pub account_count: u64,
    /// Their addresses, or some of them if they are many.
    pub accounts: Vec<String>,
}

impl fmt::Display for RolledBackSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = self.since.map_or_else(|| "those images".to_owned(), format_time);
        let until = format_time(self.until);
        write!(
            f,
            "site {} was recovered from older disk images; mail that it accepted between {since} and {until} may be \
             lost",
            self.site
        )?;
        if self.accounts.is_empty() {
            return Ok(());
        }

        write!(f, ", for {}", self.accounts.join(", "))?;
        match self.account_count.saturating_sub(self.accounts.len() as u64) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// For `endpoints::CONFIRM_ROLLBACK`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConfirmRollback {
    /// The value of [`RolledBackSite::id`].
    pub id: String,
    /// The value of [`RolledBackSite::until`], so that a later rollback is not confirmed unseen.
    pub until: u64,
}
