//! The resources of the nodes, and the cluster's history of mail, spam and storage.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::RESOURCES`]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeResources {
    /// The node's id.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// `null` if the node did not answer, or runs version 0.1.
    pub resources: Option<Resources>,
}

/// The load of a node's machine. What cannot be measured is 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Resources {
    /// The version that the node runs.
    pub version: String,
    /// When the node started, in milliseconds since 1970.
    pub started: u64,
    /// The number of CPUs.
    pub cpu_count: u64,
    /// How busy they were in the last seconds, from 0 to 100.
    pub cpu_percent: u64,
    /// The size of the memory.
    pub memory_total_bytes: u64,
    /// The part of it that is not available.
    pub memory_used_bytes: u64,
    /// The resident memory of the node's process.
    pub process_bytes: u64,
    /// The size of the file system with the data directory.
    pub disk_total_bytes: u64,
    /// The part of it that is not available.
    pub disk_used_bytes: u64,
}

/// For [`crate::endpoints::HISTORY`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct History {
    /// The last 24 hours, ending with the current one.
    pub hours: Vec<HistoryPoint>,
    /// The last 30 days in UTC, ending with today.
    pub days: Vec<HistoryPoint>,
    /// The names of the nodes that did not answer. Their share is missing.
    pub missing_nodes: Vec<String>,
}

/// One hour or day of [`History`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistoryPoint {
    /// Its start, in milliseconds since 1970.
    pub time: u64,
    /// Messages accepted by SMTP and LMTP.
    pub received: u64,
    /// Messages accepted by submission.
    pub sent: u64,
    /// Recipients that bounced or expired.
    pub bounced: u64,
    /// Recipients whose copy went to Junk.
    pub junk: u64,
    /// Recipients whose copy was held.
    pub held: u64,
    /// Spam, malware, forged and blocked mail that was refused or discarded.
    pub refused: u64,
    /// The size of the messages on the nodes' disks at its end, with all replicas.
    pub stored_bytes: u64,
}
