//! The public DKIM keys of the local domains.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::DKIM_KEYS`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DkimKey {
    /// The domain.
    pub domain: String,
    /// The selector.
    pub selector: String,
    /// `rsa` or `ed25519`.
    pub algorithm: String,
    /// Whether it signs.
    pub state: DkimState,
    /// When it entered that state, in milliseconds since 1970.
    pub since: u64,
    /// The name of its TXT record.
    pub name: String,
    /// The text of that record.
    pub value: String,
}

/// The body of `endpoints::IMPORT_DKIM_KEY`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportDkimKey {
    /// The selector under which the key is published.
    pub selector: String,
    /// The private key: PEM, or base64.
    pub key: String,
    /// Import it whatever DNS shows.
    #[serde(default)]
    pub force: bool,
}

/// The state of a [`DkimKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DkimState {
    /// It signs.
    Active,
    /// It will sign once DNS shows it.
    Pending,
    /// It no longer signs, and should stay published.
    Retired,
}
