//! Edges: rented servers that give the cluster a fixed public address.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The UDP and TCP port at which nodes reach an edge by default.
pub const DEFAULT_PORT: u16 = 7432;

/// A paired edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Edge {
    /// Its name in the cluster.
    pub name: String,
    /// Its name in DNS and EHLO.
    pub hostname: String,
    /// Its public addresses.
    pub addresses: Vec<IpAddr>,
    /// The port that nodes dial.
    pub port: u16,
    /// Why the answering node is not connected to it.
    pub problem: Option<String>,
    /// The connected nodes, as the edge reports them. The first gets new connections.
    pub nodes: Vec<EdgeNode>,
}

/// A node's connection to an edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeNode {
    /// The node.
    pub node: u64,
    /// Its uplink: empty for system routing, `null` if it connects through another node.
    pub uplink: Option<String>,
    /// The address at which the edge sees it.
    pub address: IpAddr,
    /// `quic` or `tcp`.
    pub transport: String,
    /// Whether the uplink is metered.
    pub metered: bool,
}

/// For [`crate::endpoints::ADD_EDGE`]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewEdge {
    /// Its name in the cluster.
    pub name: String,
    /// Its name in DNS and EHLO.
    pub hostname: String,
    /// Its public addresses: at most one of IPv4 and one of IPv6.
    pub addresses: Vec<IpAddr>,
    /// The port that nodes dial; 7432 by default.
    #[serde(default)]
    pub port: Option<u16>,
    /// The pairing code that `everpost edge setup` printed.
    pub secret: String,
}
