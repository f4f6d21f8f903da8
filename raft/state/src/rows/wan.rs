//! Rows of the directory about what leaves a site: the keys that seal it, and the uplinks that carry mail to other domains.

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
