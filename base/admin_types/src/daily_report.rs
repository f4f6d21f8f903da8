//! The daily report to the administrator: its settings and its contents.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::{Definition, Scope, Unset, ValueType};

/// The switch for the daily report.
pub const SEND: Definition = Definition {
    name: "daily_report.send",
    scope: Scope::Cluster,
    value: ValueType::Switch,
    default: Unset::InitiallyOn,
    secret: false,
    help: "Whether the administrator gets a report on mail, logins, storage and health every day.",
    guide: "guides/daily-report.md",
};

/// Its recipient.
pub const TO: Definition = Definition {
    name: "daily_report.to",
    scope: Scope::Cluster,
    value: ValueType::Address,
    default: Unset::Means("the local mailboxes of `techadmin`, or else of `postmaster`"),
    secret: false,
    help: "The recipient of the daily report. Only an address that is set here may lead outside the cluster.",
    guide: "guides/daily-report.md#the-recipient",
};

/// For `endpoints::SHOW_DAILY_REPORT` and `endpoints::SEND_DAILY_REPORT`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ReportDay {
    /// Report on today so far instead of yesterday.
    pub today: bool,
}

/// A daily report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// The UTC day, as `2031-05-17`.
    pub day: String,
    /// Its recipient, if there is one.
    pub to: Option<String>,
    /// Its subject.
    pub subject: String,
    /// Its text.
    pub text: String,
    /// The day's counts of all nodes that answered.
    pub counts: Counts,
    /// The names of the nodes that did not answer.
    pub missing_nodes: Vec<String>,
}

/// How often each thing happened. Zeros are left out.
pub type Counts = BTreeMap<Counter, u64>;

/// What the report counts. The names are stored, and sent between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Counter {
    /// Messages accepted by SMTP and LMTP.
    Received,
    /// Messages accepted by submission.
    Submitted,
    /// Recipients that another server accepted.
    Relayed,
    /// Recipients that bounced or expired.
    Bounced,
    /// Recipients whose copy went to Junk.
    Junk,
    /// Recipients whose copy was held.
    Held,
    /// Recipients whose copy the filter discarded.
    Discarded,
    /// Recipients of malware, whatever was done with it.
    Viruses,
    /// Refusals by the score or a scanner's verdict.
    RefusedSpam,
    /// Refusals of malware.
    RefusedVirus,
    /// Refusals by an attachment rule.
    RefusedAttachment,
    /// Refusals by a block list or a DNS list.
    RefusedBlocked,
    /// Refusals by DMARC.
    RefusedForged,
    /// Refusals of unknown recipients.
    RefusedUnknownRecipient,
    /// Refusals to relay.
    RefusedRelay,
    /// Refusals for a message's size or a mailbox's quota.
    RefusedSize,
    /// Other permanent refusals.
    RefusedOther,
    /// Temporary refusals by greylisting.
    Greylisted,
    /// Other temporary refusals.
    Deferred,
    /// Successful logins.
    Logins,
    /// Failed logins.
    FailedLogins,
    /// A counter of a later version.
    #[serde(other)]
    Unknown,
}
