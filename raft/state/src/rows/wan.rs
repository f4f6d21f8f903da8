//! Rows of the directory about what leaves a site: the keys that seal it, and the uplinks that carry mail to other domains.

use std::net::IpAddr;

use core_types::{NodeId, UnixMillis};
use serde::{Deserialize, Serialize};

/// 256 random bits. Its `Debug` shows none of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Secret(pub [u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Secret(..)")
    }
}

/// A key of the organisation, with which what crosses sites is sealed. They sort by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SealKeyRow {
    /// When it was made; later than the one before. After a recovery versions come again, and times do not.
    pub made: UnixMillis,
    /// Counts them. That of 0 is not stored: it follows from the cluster's authority.
    pub version: u32,
    /// The key.
    pub secret: Secret,
}

/// An uplink by which mail may leave for other domains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The uplink's name.
    pub uplink: String,
    /// The name of its public address, which is said in EHLO.
    pub hostname: String,
    /// Whether it leads to addresses of IPv6; otherwise to those of IPv4.
    pub is_ipv6: bool,
    /// Whether what crosses it is paid for.
    pub is_metered: bool,
    /// What is wrong with its name in DNS: other servers would refuse its mail.
    pub trouble: Option<String>,
}

/// The exits of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitsRow {
    /// The node.
    pub node: NodeId,
    /// At least one, the preferred one first.
    pub exits: Vec<Exit>,
}

/// Whether mail gets in by an uplink, as another site found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inlet {
    /// The uplink's name.
    pub uplink: String,
    /// Its public address.
    pub address: IpAddr,
    /// The node that connected to port 25 there.
    pub seen_by: NodeId,
    /// Whether a mail server greeted.
    pub is_open: bool,
}

/// The same for those uplinks of a node of which it is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InletsRow {
    /// The node.
    pub node: NodeId,
    /// At least one.
    pub inlets: Vec<Inlet>,
}
