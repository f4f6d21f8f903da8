//! Mirrors, home sites of domains, and sites that end.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::MIRRORS`: one for each mailbox group that has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Mirror {
    /// The group.
    pub group: u32,
    /// The site at which it votes now.
    pub site: String,
    /// The site that follows.
    pub at: String,
    /// The one that follows is its home.
    pub failed_over: bool,
    /// Accounts that live in it.
    pub accounts: u64,
    /// How the best replica there is.
    pub state: MirrorState,
    /// The nodes there that are not `current`, and not to leave.
    pub late_nodes: Vec<u64>,
    /// How long ago the best replica had all changes and all bytes; `null` when it never had, or nobody answers.
    pub lag_seconds: Option<u64>,
    /// Messages whose bytes it is known to lack.
    pub lacking: u64,
    /// After how long it takes over by itself; `null`: only by hand.
    pub fail_over_seconds: Option<u64>,
}

/// How a mirror is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum MirrorState {
    /// It follows, less than a minute behind.
    Current,
    /// It follows, further behind.
    Behind,
    /// It has never had everything.
    Copying,
    /// It hears no leader.
    Silent,
    /// The votes are going from one site to the other.
    Switching,
    /// No node there answers, or has anything yet.
    Unknown,
}

impl std::fmt::Display for MirrorState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}

/// For `endpoints::CHANGE_MIRRORS`, which answers with the groups that were meant. One of `site`, `domain` and
/// `account` says whose mail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MirrorChange {
    /// All groups whose home is this site.
    pub site: Option<String>,
    /// Those in which accounts of this domain live, and those of its home site.
    pub domain: Option<String>,
    /// The one in which this account lives.
    pub account: Option<String>,
    /// Where the mirror is to be.
    pub at: Option<String>,
    /// In place of `at`: there is to be none.
    pub remove: bool,
    /// Remove it although the home may lack bytes.
    pub force: bool,
    /// After how long it takes over by itself; `null`: only by hand.
    pub fail_over_seconds: Option<u64>,
    /// Only say which groups are meant.
    pub dry_run: bool,
}

/// For `endpoints::SET_DOMAIN_SITE`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DomainHome {
    /// Where its new accounts live; `null`: at the site of the node at which they are made.
    pub site: Option<String>,
}

/// For `endpoints::CLOSE_SITE`, asked again until the site is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CloseSite {
    /// Remove it whatever would be lost.
    pub force: bool,
}

/// The answer to that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Closure {
    /// The site is no more.
    pub removed: bool,
    /// What is waited for in any case.
    pub waits: Vec<String>,
    /// What is waited for without `force`.
    pub would_lose: Vec<String>,
}
