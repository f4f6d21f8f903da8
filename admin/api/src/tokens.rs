//! Personal API tokens.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Role;

/// An API token, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// Its id, which is part of the secret's text.
    pub id: String,
    /// Its name, which the audit log shows.
    pub name: String,
    /// The administrator for whom it acts.
    pub administrator: String,
    /// Its role.
    pub role: Role,
    /// Its tenant, or `null` for the whole cluster.
    pub tenant: Option<String>,
    /// When it was created, in milliseconds since 1970.
    pub created: u64,
    /// When it expires, in milliseconds since 1970.
    pub expires: u64,
    /// Whether it is accepted.
    pub state: TokenState,
}

/// Whether a token is accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TokenState {
    /// It is.
    #[default]
    Active,
    /// Its time is over.
    Expired,
    /// Its administrator is disabled, or has fewer rights than it.
    Suspended,
}

impl TokenState {
    /// The state as JSON spells it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Expired => "expired",
            Self::Suspended => "suspended",
        }
    }
}

/// For [`crate::endpoints::ADD_TOKEN`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// What it is for; unique among the administrator's tokens.
    pub name: String,
    /// The administrator. Required on the admin socket; elsewhere it can only be the caller.
    pub administrator: Option<String>,
    /// Its role; by default the administrator's.
    pub role: Option<Role>,
    /// Its tenant; by default the administrator's.
    pub tenant: Option<String>,
    /// Its lifetime: 90 days by default, and at most 366.
    pub valid_seconds: Option<u64>,
}

/// A new token. Its secret is shown only once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuedToken {
    /// The token.
    #[serde(flatten)]
    pub token: Token,
    /// The value for `Authorization: Bearer`.
    pub secret: String,
}
