//! The full-text index of a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How far the index is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SearchStatus {
    /// What the indexer is doing.
    pub state: SearchState,
    /// Messages in the index. Copies count once.
    pub indexed: u64,
    /// Messages that are not known to be in it. At least 1 while they are not counted yet.
    pub pending: u64,
    /// The size on disk.
    pub bytes: u64,
}

/// What the indexer is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SearchState {
    /// The node has no index.
    #[default]
    Off,
    /// The node has just started.
    Loading,
    /// Messages are pending.
    Indexing,
    /// No message is pending.
    Ready,
    /// Messages are pending, and the disk is nearly full.
    DiskLow,
}
