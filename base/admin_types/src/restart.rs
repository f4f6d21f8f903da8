//! The processes of the nodes, for `cluster restart`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::NODE_PROCESS`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Process {
    /// Identifies this start of the node.
    pub boot: String,
    /// The version that runs.
    pub version: String,
    /// The version of the binary on disk, if it can start the node.
    pub installed: Option<String>,
    /// Why it cannot.
    pub problem: Option<String>,
}

/// For `endpoints::RESTART_NODE`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restart {
    /// [`Process::boot`]. A node that has restarted since does nothing, so the request can be repeated.
    pub boot: String,
}
