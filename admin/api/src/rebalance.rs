//! Adding mailbox groups to a site, and spreading its accounts over them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::ADD_GROUPS`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewGroups {
    /// The site's name. The default is the site of the answering node.
    #[serde(default)]
    pub site: Option<String>,
    /// How many groups to add.
    pub count: u32,
}

/// For [`crate::endpoints::PLAN_REBALANCE`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RebalanceScope {
    /// The site's name. The default is the site of the answering node.
    pub site: Option<String>,
}

/// The account moves that even out the groups of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RebalancePlan {
    /// Every mailbox group of the site.
    pub groups: Vec<GroupBalance>,
    /// The moves. Those in progress come first.
    pub moves: Vec<PlannedMove>,
    /// The size of the accounts that move.
    pub bytes: u64,
}

/// A group before and after the moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupBalance {
    /// Its number.
    pub group: u32,
    /// What it holds now.
    pub before: GroupLoad,
    /// What it will hold.
    pub after: GroupLoad,
}

/// The sum over a group's accounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupLoad {
    /// Their number.
    pub accounts: u64,
    /// The size of their mail.
    pub bytes: u64,
    /// The messages that arrived in their inboxes in the last seven days.
    pub recent_messages: u64,
}

/// One move of a [`RebalancePlan`], and the request of [`crate::endpoints::REBALANCE_ACCOUNT`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlannedMove {
    /// The account.
    pub address: String,
    /// Its group.
    pub from: u32,
    /// Its new group.
    pub to: u32,
}
