//! Administrators, their one-time links, and the second factors of web logins.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Role;

/// A person who may use the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Administrator {
    /// The login name.
    pub name: String,
    /// The role.
    pub role: Role,
    /// The tenant, or `null` for the whole cluster.
    pub tenant: Option<String>,
    /// `invited` (has no password yet), `active` or `disabled`.
    pub state: String,
    /// Whether logging in takes a second factor.
    pub second_factor: bool,
}

/// An administrator to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAdministrator {
    /// The login name: a user name or a mail address.
    pub name: String,
    /// The role.
    pub role: Role,
    /// The tenant. The default is the caller's.
    #[serde(default)]
    pub tenant: Option<String>,
}

/// A change of an administrator. What is absent stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AdministratorChange {
    /// The role.
    pub role: Option<Role>,
    /// The tenant, or an empty string for the whole cluster.
    pub tenant: Option<String>,
    /// Whether logins and API tokens are refused.
    pub disabled: Option<bool>,
}

/// A one-time link with which an administrator chooses a password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoginLink {
    /// The administrator's login name.
    pub name: String,
    /// The link's path and query, valid on the console of any node.
    pub path: String,
    /// The link to the answering node's console, if it has one.
    pub url: Option<String>,
    /// When it expires, in milliseconds since 1970.
    pub expires: u64,
}

/// The second factors of an account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecondFactors {
    /// Whether an authenticator app is set up.
    pub totp: bool,
    /// How many WebAuthn keys are registered.
    pub webauthn_count: u64,
    /// How many recovery codes are left.
    pub recovery_count: u64,
}
