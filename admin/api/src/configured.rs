//! The rights that configuration files may hold. See `docs/design/grants.md`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::system_state::grant_digest;

/// Digests of configured rights in one request. A command sends several requests for more.
pub const DIGESTS_PER_REQUEST: usize = 10_000;

/// Rights by their [`digest`]s.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ConfiguredRights {
    /// Those that the cluster had when a command last saw them. If one is gone, somebody has revoked it.
    pub held: Vec<String>,
    /// Those that a configuration file has ended.
    pub ended_by_file: Vec<String>,
}

/// Names a right by its place in the file: the section, the folded name of the entry, the key, and one folded value.
#[must_use]
pub fn digest(section: &str, entry: &str, key: &str, value: &str) -> String {
    grant_digest(section, entry, format!("{key}\0{value}").as_bytes())
}

/// The hexadecimal digits of a digest.
pub const DIGEST_LENGTH: usize = 16;
