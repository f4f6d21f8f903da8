//! Mail that the filter holds: its setting, searches, and releasing or deleting it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::{Definition, Scope, Unset, ValueType};

/// The lifetime of held mail.
pub const EXPIRE_AFTER: Definition = Definition {
    name: "hold.expire_after",
    scope: Scope::Cluster,
    value: ValueType::Seconds { min: 10 },
    default: Unset::Number(30 * 24 * 3600),
    secret: false,
    help: "The time after which mail that the filter holds is deleted, without a bounce. It also applies to mail that \
           is held already.",
    guide: "guides/held-mail.md#expiry",
};

/// The reasons for which mail is held. `other` stands for any that this version does not know.
pub const REASONS: [&str; 6] = ["spam", "virus", "attachment", "blocked", "scanner", "other"];

/// Selects the held messages that match every value that is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HoldFilter {
    /// The id, or at least its first 8 digits. The first 28 are the same for all recipients of a message.
    pub id: Option<String>,
    /// The envelope sender: an address, a domain, or `<>`.
    pub sender: Option<String>,
    /// The recipient: an address or a domain.
    pub recipient: Option<String>,
    /// The recipient's domain.
    pub domain: Option<String>,
    /// One of [`REASONS`].
    pub reason: Option<String>,
    /// Received at or after this time: a duration such as `2h`, or a date with an optional time.
    pub since: Option<String>,
    /// Received before this time.
    pub before: Option<String>,
}

/// For `endpoints::SEARCH_HELD`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HoldSearch {
    /// Which messages.
    pub filter: HoldFilter,
    /// The size of the page: 100 by default, and at most 1,000.
    pub limit: Option<usize>,
    /// [`HoldPage::next`] of the previous page.
    pub after: Option<String>,
}

/// The answer to a [`HoldSearch`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HoldPage {
    /// The matches on all pages.
    pub total: u64,
    /// This page, newest first.
    pub messages: Vec<HeldMessage>,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
    /// The node's clock, in milliseconds since 1970.
    pub now: u64,
    /// The groups that have matches.
    pub groups: Vec<u32>,
    /// The groups that did not answer or have no quorum. Their matches may be missing or out of date.
    pub unconfirmed_groups: Vec<u32>,
}

/// A message that is held for one account or one other domain. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldMessage {
    /// The id of its queue entry.
    pub id: String,
    /// The group whose queue has it.
    pub group: u32,
    /// When it was received.
    pub received: u64,
    /// The earliest time at which it expires; `None` is never.
    pub expires: Option<u64>,
    /// The envelope sender; empty for the null sender.
    pub sender: String,
    /// The envelope recipients: one for a local account, or those in one other domain.
    pub recipients: Vec<String>,
    /// Its size in bytes.
    pub size: u64,
    /// One of [`REASONS`].
    pub reason: String,
    /// What the filter found. It can quote the message, so the list-only socket leaves it out.
    pub detail: Option<String>,
    /// Its subject, unless the message cannot be read now or the list-only socket was asked.
    pub subject: Option<String>,
}

/// For `endpoints::SHOW_HELD`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldContent {
    /// The message, once for each recipient that the id selects.
    pub messages: Vec<HeldMessage>,
    /// The beginning of its header.
    pub header: String,
    /// The beginning of its text, decoded.
    pub text: String,
    /// The name and the declared type of its attachments.
    pub attachments: Vec<String>,
}

/// What to do with held mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HoldAction {
    /// Deliver it.
    Release,
    /// Delete it without a bounce.
    Delete,
}

/// For `endpoints::CONTROL_HELD`: one batch of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldControl {
    /// What to do.
    pub action: HoldAction,
    /// With which messages. A release skips viruses unless the filter has an id or the reason `virus`.
    pub filter: HoldFilter,
    /// [`HoldPage::now`] of the search. The filter's times count from it, and later mail is left alone unless the filter
    /// has an id.
    pub as_of: u64,
    /// One of [`HoldPage::groups`].
    pub group: u32,
    /// [`HoldControlled::next`] of the previous batch.
    #[serde(default)]
    pub after: Option<String>,
}

/// The answer to a [`HoldControl`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HoldControlled {
    /// The messages that this request, and no other, released or deleted.
    pub done: u64,
    /// The viruses that a release has skipped.
    #[serde(default)]
    pub skipped_viruses: u64,
    /// Why the batch ended early.
    pub error: Option<String>,
    /// The cursor of the next batch, if there is one.
    pub next: Option<String>,
}
