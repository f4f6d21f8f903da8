//! Requests and responses about user groups.

pub use admin_types::user_groups::UserGroupSource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::SendAsChange;
use crate::retention::DormantRight;

/// What a group's name starts with where an account could be meant.
pub const GROUP_PREFIX: &str = "group:";

/// Which groups to list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserGroupSearch {
    /// Only those that list this account or group.
    pub member: Option<String>,
    /// Whether to read their members, for which every account is read.
    pub with_members: bool,
}

/// A set of accounts and groups that can be given rights.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserGroup {
    /// `NAME@DOMAIN`.
    pub name: String,
    /// Its identity, which a later group of the same name does not get.
    pub id: String,
    /// What decides its members.
    pub source: UserGroupSource,
    /// Addresses and `group:NAME@DOMAIN`s; `null` unless they were asked for.
    pub members: Option<Vec<String>>,
    /// Those whom its list or alias reaches, but who are no members yet. Only the request for one group has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<String>,
    /// The addresses and `@DOMAIN`s that its members may send as.
    pub send_as: Vec<String>,
}

impl UserGroup {
    /// Its name in a share or in another group.
    #[must_use]
    pub fn grantee(&self) -> String {
        format!("{GROUP_PREFIX}{}", self.name)
    }
}

/// A group to add.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NewUserGroup {
    /// `NAME@DOMAIN`. If a list or alias has that address, the group follows it, and takes no `members`.
    pub name: String,
    /// Accounts, groups, lists and aliases.
    pub members: Vec<String>,
}

/// A change of a group. What is empty stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserGroupChange {
    /// A new name in the same domain.
    pub name: Option<String>,
    /// New members: accounts, groups, lists and aliases.
    pub add: Vec<String>,
    /// Members to remove.
    pub remove: Vec<String>,
    /// Sender addresses to grant or revoke.
    pub send_as: SendAsChange,
}

/// Which removed group to restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UserGroupRestore {
    /// Its id; `null` for the last one that had the name.
    pub id: Option<String>,
}

/// What comes back with a removed group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredUserGroup {
    /// The group with its members.
    pub group: UserGroup,
    /// When it was removed, in milliseconds since 1970.
    pub removed: u64,
    /// The rights that its members get.
    pub rights: Vec<DormantRight>,
    /// The ids of the other removed groups that had the name.
    pub other_ids: Vec<String>,
}

/// An LDAP group as a sync has found it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LdapGroup {
    /// `NAME@DOMAIN`.
    pub name: String,
    /// The permanent id of its entry.
    pub entry: String,
    /// The present name of the group that stands for the entry; `null` to make one.
    pub previous: Option<String>,
    /// New members.
    pub add: Vec<String>,
    /// Members to remove.
    pub remove: Vec<String>,
    /// Members whom a doubtful answer lacks. They have no rights until they are added again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspend: Vec<String>,
}

/// Who may book a room or equipment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Bookers {
    /// Accounts, groups and `@DOMAIN`s; `null` for everyone. Those who may write its calendar can always book.
    pub only: Option<Vec<String>>,
}
