//! Connections between sites.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A connection from a node to one of another site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Way {
    /// The other node.
    pub node: u64,
    /// Its site.
    pub site: String,
    /// The uplink here; empty for the node's own socket.
    pub uplink: String,
    /// The uplink there.
    pub to: String,
    /// `used`, `ready`, `lossy` or `silent`.
    pub state: String,
    /// `UP`, `PROBATION`, `DEGRADED`, `SUSPECT` or `DOWN`.
    #[serde(default)]
    pub condition: String,
    /// Packets of a thousand that were lost lately; nothing where that is not known.
    pub loss_permille: Option<u64>,
    /// Whether what crosses it is paid for.
    #[serde(default)]
    pub metered: bool,
    /// Whether it uses the TCP fallback instead of UDP.
    #[serde(default)]
    pub tcp: bool,
    /// Where it leads, `address:port`; empty while it is dialled in vain.
    pub remote: String,
    /// Where the other node sees this one, `address:port`.
    pub observed: String,
    /// Microseconds of a round trip.
    pub rtt_micros: u64,
    /// Octets sent since it stands.
    pub sent_bytes: u64,
    /// Octets that came.
    pub received_bytes: u64,
    /// For how many seconds it has carried the requests; nothing where it does not.
    pub used_seconds: Option<u64>,
    /// Why it took over from another one.
    pub reason: Option<String>,
}
