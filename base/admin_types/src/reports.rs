//! DMARC aggregate reports and TLS reports. Times are milliseconds since 1970.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::REPORTS`. A report must match every value that is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ReportSearch {
    /// The ID of one report, which is then returned with its rows.
    pub id: Option<String>,
    /// The domain that the report is about.
    pub domain: Option<String>,
    /// When it arrived at the earliest: a duration such as `7d`, or a date with an optional time.
    pub since: Option<String>,
}

/// The answer to a [`ReportSearch`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceivedReports {
    /// Newest first.
    pub reports: Vec<Report>,
    /// The messages whose attachments look like reports and cannot be read.
    pub unreadable: Vec<UnreadableReport>,
    /// Whether the search ended at a limit, before the oldest messages.
    pub truncated: bool,
}

/// What a report is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReportKind {
    /// Messages that claimed to be from a domain (RFC 7489).
    Dmarc,
    /// TLS sessions with a domain's mail servers (RFC 8460).
    Tls,
}

/// A received report. Its texts and numbers are its sender's claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// Identifies it in this cluster.
    pub id: String,
    /// When it arrived.
    pub received: u64,
    /// DMARC or TLS.
    pub kind: ReportKind,
    /// Who made it.
    pub organization: String,
    /// The ID that they gave it.
    pub report_id: String,
    /// The domain that it is about.
    pub domain: String,
    /// The start of its period.
    pub begin: u64,
    /// The end of its period.
    pub end: u64,
    /// Messages that passed DMARC, or successful sessions.
    pub passed: u64,
    /// The others.
    pub failed: u64,
    /// Failures first. Empty unless the search names an ID.
    pub rows: Vec<ReportRow>,
}

/// Messages or sessions with the same result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportRow {
    /// DMARC: the sending IP address. TLS: the receiving server, for failures.
    pub source: String,
    /// Their number.
    pub count: u64,
    /// Whether they passed.
    pub passed: bool,
    /// DMARC: the aligned results of DKIM and SPF. TLS: `success`, or a result type of RFC 8460 4.3.
    pub result: String,
    /// DMARC: the From domain and the disposition. TLS: the policy type and the reason.
    pub detail: String,
}

/// A message with an attachment that is not a usable report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnreadableReport {
    /// As [`Report::id`].
    pub id: String,
    /// When it arrived.
    pub received: u64,
    /// What is wrong with it.
    pub reason: String,
}

/// The answer of `endpoints::SEND_REPORTS`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportsSent {
    /// Reports that were queued or posted.
    pub sent: u64,
    /// Reports that failed or were not tried in time. The node sends them later.
    pub waiting: u64,
}

impl fmt::Display for ReportKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Dmarc => "dmarc",
            Self::Tls => "tls",
        })
    }
}
