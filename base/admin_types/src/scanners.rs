//! External spam and virus scanners, and the results of testing them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::SCANNERS`. This is also the value of a scanner's directory record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Scanner {
    /// Its name. Scanners run in the order of their names.
    pub name: String,
    /// What it speaks.
    pub protocol: Protocol,
    /// `HOST:PORT`, or the path of a Unix socket. Each node connects by itself.
    pub address: String,
    /// Which mail it scans.
    pub direction: Direction,
    /// The time for one message, including the wait for a connection.
    pub timeout_seconds: u64,
    /// What happens to a message that it fails to scan.
    pub on_failure: OnFailure,
    /// How many messages one node gives it at once.
    pub connections: u32,
    /// Larger messages skip it and are marked.
    pub max_size_bytes: Option<u64>,
    /// Where a content filter returns mail: `PORT` or `IP:PORT`.
    pub return_address: Option<String>,
}

/// The protocol of a [`Scanner`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// ClamAV's daemon.
    Clamd,
    /// Rspamd's HTTP protocol.
    Rspamd,
    /// SpamAssassin's daemon.
    Spamd,
    /// Sendmail's filter protocol.
    Milter,
    /// A content filter that takes mail by SMTP.
    Smtp,
    /// A content filter that takes mail by LMTP.
    Lmtp,
}

/// The mail that a [`Scanner`] sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// From other servers.
    Inbound,
    /// From users and trusted networks.
    Outbound,
    /// All.
    Both,
}

/// The failure policy of a [`Scanner`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// Accept the message and mark it as not scanned.
    Mark,
    /// Reply 451.
    Defer,
}

/// For `endpoints::ADD_SCANNER`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewScanner {
    /// The scanner.
    pub scanner: Scanner,
    /// Whether it may replace one of the same name.
    #[serde(default)]
    pub replace: bool,
    /// Whether it is added even if the test fails.
    #[serde(default)]
    pub force: bool,
}

/// For `endpoints::ADD_SCANNER` and `endpoints::TEST_SCANNER`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScannerTested {
    /// The scanner.
    pub scanner: Scanner,
    /// Whether the cluster uses it. `false` if the test kept it from being added.
    pub in_use: bool,
    /// The result on each node that receives mail.
    pub nodes: Vec<NodeTested>,
}

/// One node's test of a [`Scanner`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeTested {
    /// The node's name.
    pub node: String,
    /// How it went.
    pub result: TestResult,
    /// What the scanner did, or what failed.
    pub detail: String,
}

/// See [`NodeTested`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TestResult {
    /// It scanned a test message.
    Ok,
    /// It did not.
    Failed,
    /// The node is unreachable, or its version has no scanners.
    Untested,
}

impl Scanner {
    /// A scanner with the defaults of its protocol. The address is that of Debian's package; a milter has none.
    #[must_use]
    pub fn new(protocol: Protocol) -> Self {
        let (address, on_failure) = match protocol {
            Protocol::Clamd => ("/run/clamav/clamd.ctl", OnFailure::Defer),
            Protocol::Rspamd => ("127.0.0.1:11333", OnFailure::Mark),
            Protocol::Spamd => ("127.0.0.1:783", OnFailure::Mark),
            Protocol::Milter => ("", OnFailure::Defer),
            Protocol::Smtp | Protocol::Lmtp => ("127.0.0.1:10024", OnFailure::Defer),
        };
        Self {
            name: protocol.as_str().to_owned(),
            protocol,
            address: address.to_owned(),
            direction: Direction::Both,
            timeout_seconds: 30,
            on_failure,
            connections: 8,
            max_size_bytes: None,
            return_address: None,
        }
    }
}

impl ScannerTested {
    /// Whether it works on some node and fails on none.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        let any = |result| self.nodes.iter().any(|node| node.result == result);
        any(TestResult::Ok) && !any(TestResult::Failed)
    }
}

impl Protocol {
    /// Its name in commands and in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Clamd => "clamd",
            Self::Rspamd => "rspamd",
            Self::Spamd => "spamd",
            Self::Milter => "milter",
            Self::Smtp => "smtp",
            Self::Lmtp => "lmtp",
        }
    }
}
