//! What a transport says of its connections.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use core_types::{NodeId, UnixMillis};
use serde::{Deserialize, Serialize};

use crate::clones::{Cloned, REPORT_TIME};
use crate::dial::DEAD_AFTER;
use crate::link::Link;
use crate::peer::Peer;
use crate::refusals::ValidityRefusal;
use crate::transport::Inner;

/// How one other node is reached just now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The node.
    pub node: NodeId,
    /// Whether there is a connection that is not silent.
    pub connected: bool,
    /// Whether border nodes reach it, so that it normally has no connection.
    pub is_on_demand: bool,
    /// The node through which requests go while there is none.
    pub via_relay: Option<NodeId>,
    /// The connection's smoothed round-trip time.
    pub rtt: Option<Duration>,
    /// Since when the connection stands.
    pub since: Option<UnixMillis>,
    /// Where the peer sees this node, `address:port`.
    pub observed: Option<String>,
    /// Attempts to dial that failed since the last success.
    pub failures: u32,
    /// Malformed frames that came over the connection.
    pub malformed_count: u64,
    /// The peer said last, and a moment ago, that this node is no member of the cluster.
    pub refuses_as_stranger: bool,
    /// A handshake failed a moment ago because a certificate was expired or not yet valid.
    pub validity_refusal: Option<ValidityRefusal>,
    /// A second instance of it was refused in the last minutes.
    pub cloned: Option<Cloned>,
    /// The connections to a node at another site, one for each path.
    pub paths: Vec<PathStatus>,
    /// The paths to it that are dialled and have no connection: the uplink here, and the one there.
    pub down: Vec<(String, String)>,
}

/// How a path is, the best first. Nodes tell each other: new ones go to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Condition {
    /// It works.
    Up,
    /// It works again, not yet for long enough to be preferred.
    Probation,
    /// It loses much.
    Degraded,
    /// Nothing was acknowledged for a moment: requests go another way.
    Suspect,
    /// That has lasted, or there is no connection.
    Down,
}

impl Condition {
    /// As administrators read it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Up => "UP",
            Self::Probation => "PROBATION",
            Self::Degraded => "DEGRADED",
            Self::Suspect => "SUSPECT",
            Self::Down => "DOWN",
        }
    }
}

/// How one path to a node at another site works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathStatus {
    /// This node's uplink; empty for its own socket.
    pub uplink: String,
    /// The other node's uplink.
    pub to: String,
    /// Where it leads, `address:port`.
    pub remote: String,
    /// Where the other node sees this one, `address:port`; empty through an edge.
    pub observed: String,
    /// Whether nothing was acknowledged lately.
    pub is_silent: bool,
    /// Whether much is lost on it.
    pub is_lossy: bool,
    /// How it is, all in all.
    pub condition: Condition,
    /// Packets of a thousand that were lost lately.
    pub loss_permille: u64,
    /// How often it failed lately, each time soon after the last one.
    pub failures: u32,
    /// Whether it costs money.
    pub is_metered: bool,
    /// Whether it uses the TCP fallback.
    pub is_tcp: bool,
    /// The smoothed round-trip time.
    pub rtt: Duration,
    /// Octets of datagrams that were sent.
    pub sent_bytes: u64,
    /// Octets of datagrams that came.
    pub received_bytes: u64,
    /// For how long it has carried the requests, and why it took over; `None` where it does not.
    pub used: Option<(Duration, &'static str)>,
}

pub(crate) fn of_peer(inner: &Inner, peer: &Peer) -> PeerStatus {
    let link = peer.link(inner.node);
    let connected = link.as_ref().is_some_and(|link| link.is_usable());
    let border = inner.border_route(peer.node);
    let is_on_demand = border.is_some();
    let relay = if connected {
        None
    } else {
        border.or_else(|| inner.relay(peer.node, &BTreeSet::new()))
    };
    let is_dialled = peer.is_wanted() && inner.peers_source.is_remote(peer.node);
    let down = if is_dialled { peer.lacking() } else { Vec::new() };
    let validity_refusal = peer.dial().recent_validity_refusal();
    let cloned = peer.dial().cloned;
    PeerStatus {
        node: peer.node,
        connected,
        is_on_demand,
        via_relay: relay.map(|link| link.node),
        rtt: link.as_ref().map(|link| link.connection.rtt()),
        since: link.as_ref().map(|link| link.since),
        observed: link.as_ref().map(|link| link.observed.clone()),
        failures: peer.dial().failures,
        refuses_as_stranger: peer.dial().is_stranger(),
        validity_refusal,
        cloned: cloned
            .filter(|(_, at)| at.elapsed() < REPORT_TIME)
            .map(|(cloned, _)| cloned),
        malformed_count: link
            .as_ref()
            .map_or(0, |link| link.malformed_count.load(Ordering::Acquire)),
        paths: of_paths(peer),
        down: down
            .iter()
            .map(|path| (path.ours.to_string(), path.theirs.to_string()))
            .collect(),
    }
}

fn of_paths(peer: &Peer) -> Vec<PathStatus> {
    let used = peer.used();
    let status = |link: Arc<Link>| {
        let far = link.far.as_ref()?;
        let (path, stats) = (link.path().unwrap_or_default(), link.connection.stats());
        let used = used.as_ref().filter(|(serial, _)| *serial == link.serial);
        let condition = match far.silent_since() {
            Some(since) if since.elapsed() >= DEAD_AFTER => Condition::Down,
            _ if !link.is_usable() || link.is_late() => Condition::Suspect,
            _ if far.is_lossy() => Condition::Degraded,
            _ if !peer.is_trusted(&path) => Condition::Probation,
            _ => Condition::Up,
        };
        Some(PathStatus {
            uplink: path.ours.to_string(),
            to: path.theirs.to_string(),
            remote: link.connection.remote_address().to_string(),
            observed: match far.is_through_edge {
                // Addresses are published, so an edge's word for one is not enough.
                true => String::new(),
                false => far.observed().unwrap_or_else(|| link.observed.clone()),
            },
            is_silent: !link.is_usable(),
            is_lossy: far.is_lossy(),
            condition,
            loss_permille: far.loss_permille(),
            failures: peer.failures(&path),
            is_metered: far.is_metered(),
            is_tcp: far.is_tcp,
            rtt: stats.path.rtt,
            sent_bytes: stats.udp_tx.bytes,
            received_bytes: stats.udp_rx.bytes,
            used: used.map(|(_, used)| (used.since.elapsed(), used.reason)),
        })
    };
    peer.links().into_iter().filter_map(status).collect()
}
