//! Accounts that come from another server.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::IMPORT_ACCOUNT`]. With neither a password nor a hash, the account cannot log in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ImportedAccount {
    /// The address.
    pub address: String,
    /// The password in the clear.
    pub password: Option<String>,
    /// A bcrypt, SHA-crypt, SSHA or argon2 hash.
    pub password_hash: Option<String>,
    /// The quota in bytes.
    pub quota_bytes: Option<u64>,
    /// The site that stores its mailboxes.
    pub site: Option<String>,
    /// Only check it.
    pub dry_run: bool,
}

/// The response of [`crate::endpoints::IMPORT_ACCOUNT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountImported {
    /// Whether the account existed already. It is then left as it is.
    pub existed: bool,
}
