//! The versions that the members run, and the cluster's feature level.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::VERSIONS`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Versions {
    /// The cluster's feature level.
    pub level: u32,
    /// The level that an upgrade through the answering node raises it to.
    pub target_level: u32,
    /// Every member.
    pub nodes: Vec<NodeVersion>,
}

/// What a member runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeVersion {
    /// Its id.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// Its version, if it answered.
    pub version: Option<String>,
    /// The highest feature level that it supports, if it answered.
    pub max_level: Option<u32>,
    /// Why it is not ready for `target_level`, and what to do.
    pub not_ready: Option<String>,
}

impl Versions {
    /// One sentence for each member that prevents the upgrade.
    #[must_use]
    pub fn obstacles(&self) -> Vec<String> {
        let obstacle = |node: &NodeVersion| {
            let reason = node.not_ready.as_ref()?;
            Some(format!("node {} ({}) {reason}.", node.node, node.name))
        };
        self.nodes.iter().filter_map(obstacle).collect()
    }
}
