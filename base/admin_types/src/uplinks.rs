//! The state of uplinks and of the paths to other sites.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Inbound, Way};

/// For `endpoints::PING_SITE`: how one of its nodes answered the node that was asked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pong {
    /// The node.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// How long it took, there and back, in microseconds.
    pub micros: Option<u64>,
    /// Why there was no answer.
    pub unanswered: Option<String>,
    /// By which uplink of this node the connection goes; empty for its own socket.
    pub uplink: String,
    /// To which uplink of the other one.
    pub to: String,
    /// The node through which it goes, where that is not direct.
    pub through: Option<u64>,
}

/// For `endpoints::UPLINKS`: a node's ways to other sites.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeUplinks {
    /// The node.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// The site where it stands.
    pub site: String,
    /// Why it does not say how its ways are.
    pub unanswered: Option<String>,
    /// Its uplinks, the preferred one first; none where its own socket leads to other sites, too.
    pub uplinks: Vec<Uplink>,
    /// Its connections to nodes of other sites.
    pub ways: Vec<Way>,
    /// Recipients whose mail waits in the queues of its site, by their home site; nothing where no node of its site says.
    pub waiting: Option<std::collections::BTreeMap<String, u64>>,
}

/// An ISP link of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Uplink {
    /// Its name.
    pub name: String,
    /// Where other sites reach the node by it; nothing where only the node itself can dial.
    pub address: Option<String>,
    /// Whether it is used only where no other one works.
    pub metered: bool,
    /// `works`, `down`, `idle` (a spare metered one, or there is nothing to probe), `rests` (drained), or `unknown`.
    pub state: String,
    /// Why it is down.
    #[serde(default)]
    pub problem: Option<String>,
    /// The bytes sent since the node started, over its own connections and to other sites.
    #[serde(default)]
    pub sent_bytes: u64,
    /// The bytes received likewise.
    #[serde(default)]
    pub received_bytes: u64,
    /// Whether mail gets in by it; nothing where it has no host name, or no other site can tell.
    pub inbound: Option<Inbound>,
}
