//! What the transport asks of the rest of the system: who the members are, where they are, and names' addresses.

use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use core_types::{NodeId, SiteId};

use crate::rpc::Refused;
use crate::seal::SealKey;

/// How a node is reached from here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerLocation {
    /// Whether it stands at another site: the way there is longer, and may be one of several.
    pub is_far: bool,
    /// The uplinks that lead to it, the preferred one first. One without a name is the node's own socket.
    pub uplinks: Vec<RemoteUplink>,
    /// Where no uplink lets anybody in: nodes of its site that others reach, and that reach it.
    pub gateways: Vec<NodeId>,
    /// All other nodes of its site, where that is another one.
    pub neighbours: Vec<NodeId>,
}

/// The other end of a way to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteUplink {
    /// Its name.
    pub name: String,
    /// `host:port`; `None` where the node can only be the one that dials.
    pub address: Option<String>,
    /// Whether what crosses it is paid for.
    pub is_metered: bool,
}

impl PeerLocation {
    /// A node of this site, whose cluster port is at `host:port`.
    #[must_use]
    pub fn near(address: String) -> Self {
        let own = RemoteUplink {
            address: Some(address),
            ..RemoteUplink::default()
        };
        Self {
            uplinks: vec![own],
            ..Self::default()
        }
    }
}

/// The members as the directory knows them. Answers at once, from a snapshot in memory.
pub trait Peers: Send + Sync + 'static {
    /// How the node is reached from here; `None` when it is no member or nobody knows.
    fn location(&self, node: NodeId) -> Option<PeerLocation>;

    /// The site of a node, where that is known to be another one.
    fn remote_site(&self, node: NodeId) -> Option<SiteId>;

    /// Whether it is.
    fn is_remote(&self, node: NodeId) -> bool {
        self.remote_site(node).is_some()
    }

    /// The nodes of the given node's site that stay connected to other sites. `None`: all of them do.
    fn border_nodes(&self, _node: NodeId) -> Option<Arc<[NodeId]>> {
        None
    }

    /// Whether the node stays connected to other sites.
    fn is_border(&self, node: NodeId) -> bool {
        self.border_nodes(node).is_none_or(|borders| borders.contains(&node))
    }

    /// Whether the local node, `this`, connects to `other` only while it has mail or Raft requests for it.
    fn connects_on_demand(&self, this: NodeId, other: NodeId) -> bool {
        self.is_remote(other) && !(self.is_border(this) && self.is_border(other))
    }

    /// The keys for what crosses sites, the oldest first. Without any nothing does.
    fn seal_keys(&self) -> Arc<[SealKey]>;

    /// The uplinks of this node as the others know them, the preferred one first; none before they were told.
    fn own_uplinks(&self) -> Vec<RemoteUplink>;

    /// The Ed25519 public key of a member; `None` for everybody else. Only it and its successors are accepted.
    fn member_key(&self, node: NodeId) -> Option<[u8; 32]>;

    /// Where a node may be if it does not answer at its listed address. The handshake tells who is there.
    fn other_addresses(&self, _node: NodeId) -> Vec<String> {
        Vec::new()
    }

    /// Whether a node that is not listed may have joined since the list was last current.
    fn may_have_joined(&self, _node: NodeId) -> bool {
        false
    }

    /// Whether this is the key of a join token that is neither spent nor expired.
    fn is_pending_token(&self, key: &[u8; 32]) -> bool;

    /// From the cluster's feature level, which a peer must support, to the highest that this node supports.
    fn levels(&self) -> RangeInclusive<u32>;
}

/// Turns `host:port` into addresses, and probes them.
#[async_trait]
pub trait Resolver: Send + Sync + 'static {
    /// All addresses of the name, best first.
    ///
    /// # Errors
    /// When the name has none or nobody answers.
    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>>;

    /// Whether the host at this address reports that the port is closed.
    async fn is_refused(&self, _address: SocketAddr) -> bool {
        false
    }
}

/// The operating system's resolver; literal addresses need none.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemResolver;

#[async_trait]
impl Resolver for SystemResolver {
    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host_port.parse() {
            return Ok(vec![address]);
        }
        let addresses: Vec<SocketAddr> = tokio::net::lookup_host(host_port).await?.take(ADDRESSES_MAX).collect();
        if addresses.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        }
        Ok(addresses)
    }

    async fn is_refused(&self, address: SocketAddr) -> bool {
        crate::stopped::is_port_closed(address).await
    }
}

/// Answers requests of those who hold a join token.
#[async_trait]
pub trait JoinService: Send + Sync + 'static {
    /// Lets the holder of the token's key join. The token was pending when the handshake was made; that it is spent
    /// once only is decided here, by the directory.
    ///
    /// # Errors
    /// [`Refused`] goes back to the joiner.
    async fn join(&self, token_key: [u8; 32], request: Bytes) -> Result<Bytes, Refused>;
}

const ADDRESSES_MAX: usize = 8;
