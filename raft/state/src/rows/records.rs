//! Rows of generic records ([`crate::records`]).

use core_types::OpId;
use serde::{Deserialize, Serialize};

use crate::records::{History, MergePolicy, Value, Version};

/// An account's record, or its tombstone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRow {
    /// Its version on this side.
    pub version: Version,
    /// The version under which it was written. It differs from `version` after a merge.
    pub origin: Version,
    /// The op that wrote it.
    pub op: OpId,
    /// How that write is merged.
    pub policy: MergePolicy,
    /// `None` for a tombstone.
    pub value: Option<Value>,
}

/// The summary of an account's records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordHeadRow {
    /// Which writes they include.
    pub history: History,
    /// The changes since a lower counter cannot be told, because tombstones were pruned.
    pub forgotten: u64,
    /// Their number, without tombstones.
    pub count: u64,
    /// The size of their kinds, names and values.
    pub bytes: u64,
}

/// A record of the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryRecordRow {
    /// Its version.
    pub version: Version,
    /// Its content.
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
}

/// The summary of a directory scope's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordScopeRow {
    /// Changes with every write in the scope.
    pub version: Version,
    /// Their number.
    pub count: u64,
}
