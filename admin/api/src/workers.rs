//! The status of a node's background loops.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::WORKERS`]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Worker {
    /// Its name; for a worker of one group, with the group after a slash.
    pub name: String,
    /// `idle`, `busy` or `stopped`.
    pub state: String,
    /// Runs since the node started.
    pub runs: u64,
    /// How many of them failed.
    pub errors: u64,
    /// Milliseconds since the last run ended.
    pub last_run_millis: Option<u64>,
    /// The last error. Later successes do not clear it.
    pub last_error: Option<String>,
    /// Milliseconds since that error.
    pub last_error_millis: Option<u64>,
}
