//! Accounts that are to live in another mailbox group.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::START_ACCOUNT_MOVE`]: one of both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRelocation {
    /// The name of the site where its mailboxes are to be.
    #[serde(default)]
    pub site: Option<String>,
    /// The group that is to hold them.
    #[serde(default)]
    pub group: Option<u32>,
}

/// For [`crate::endpoints::ACCOUNT_MOVE`]; `null` when the account is not on its way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Relocation {
    /// The site where its mailboxes are to be.
    pub site: String,
    /// The group that is to hold them.
    pub group: u32,
    /// `coming`; `there`: it lives there, and what it left behind is cleared away; `stopped`: it is to stay, and what had come is.
    pub state: String,
    /// How many of its messages are there.
    pub messages_there: u64,
    /// How many it has.
    pub messages: u64,
}
