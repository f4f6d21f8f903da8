//! The node's environment: disk, network, time, randomness, threads and the index engine.
//!
//! The binary supplies the real ones and the simulation its own.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use blobstore::BlobConfig;
use core_types::{BlockingPool, Clock, Disk, Entropy, KvEngine, NodeId, limits};
use relay::{Dns, Dnssec, Outbound};
use transport::{Resolver, Socket};

/// A listener of any network.
pub type AnyListener = Box<dyn listener::Listener>;

/// Sockets for the other nodes and for mail programs.
#[async_trait]
pub trait Network: Send + Sync + 'static {
    /// The socket on which the node talks to the other nodes.
    ///
    /// # Errors
    /// As the system reports them.
    fn cluster_socket(&self, address: SocketAddr) -> io::Result<Socket>;

    /// The socket of an uplink, by which the node talks to other sites. Its datagrams leave by `device` where one is
    /// named.
    ///
    /// # Errors
    /// As the system reports them.
    fn uplink_socket(&self, address: SocketAddr, device: Option<&str>) -> io::Result<Socket>;

    /// A socket for mail programs.
    ///
    /// # Errors
    /// As the system reports them.
    async fn listen(&self, address: SocketAddr) -> io::Result<AnyListener>;

    /// Turns the names of nodes into addresses.
    fn resolver(&self) -> Arc<dyn Resolver>;

    /// Connections to other domains' mail servers.
    fn outbound(&self) -> Arc<dyn Outbound>;

    /// The same by an uplink: from its address, and by its device where one is named. They fail where that cannot be.
    fn uplink_outbound(&self, source: IpAddr, device: Option<&str>) -> Arc<dyn Outbound>;

    /// DNS for mail to other domains, by these servers; by the system's where none is named.
    ///
    /// # Errors
    /// When the resolver cannot be set up.
    fn dns(&self, servers: &[SocketAddr]) -> io::Result<Arc<dyn Dns>>;

    /// The addresses of this machine's interfaces that other machines, or its own programs, can be told.
    fn local_addresses(&self) -> Vec<IpAddr> {
        Vec::new()
    }

    /// [`Self::dns`] with settings for DNSSEC, which a simulated network ignores.
    ///
    /// # Errors
    /// When the resolver cannot be set up.
    fn validating_dns(&self, servers: &[SocketAddr], _dnssec: Dnssec) -> io::Result<Arc<dyn Dns>> {
        self.dns(servers)
    }

    /// [`Self::validating_dns`] over an uplink.
    ///
    /// # Errors
    /// When the resolver cannot be set up.
    fn uplink_dns(
        &self,
        servers: &[SocketAddr],
        dnssec: Dnssec,
        _source: IpAddr,
        _device: Option<&str>,
        _traffic: &uplink::TrafficCounter,
    ) -> io::Result<Arc<dyn Dns>> {
        self.validating_dns(servers, dnssec)
    }

    /// The servers that [`Self::dns`] asks, as far as they have addresses.
    fn name_servers(&self, _configured: &[SocketAddr]) -> Vec<SocketAddr> {
        Vec::new()
    }

    /// Whether system routing sends packets for an address over an uplink.
    fn is_system_route(&self, _to: IpAddr, _source: IpAddr, _device: Option<&str>) -> bool {
        false
    }

    /// Whether an address is in a subnet of this machine.
    fn is_on_link(&self, _address: IpAddr) -> bool {
        false
    }

    /// QUIC's settings on this network.
    fn tuning(&self) -> transport::Tuning {
        transport::Tuning::default()
    }
}

/// Sizes and intervals.
/// The defaults are production's; a simulation takes less and does it more often,
/// so that what is rare there happens in minutes.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// Octets of a segment of the log.
    pub log_segment_bytes: u64,
    /// The blob store's sizes.
    pub blobs: BlobConfig,
    /// Raft's timers and sizes, for a node of this number.
    pub raft: fn(NodeId) -> raft::Config,
    /// The rhythm of what a node does by itself.
    pub intervals: Intervals,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            log_segment_bytes: limits::LOG_SEGMENT_BYTES,
            blobs: BlobConfig::default(),
            raft: raft::Config::new,
            intervals: Intervals::default(),
        }
    }
}

/// The intervals of background maintenance.
#[derive(Clone, Copy, Debug)]
pub struct Intervals {
    /// Between the beginnings of two scrubs of all blobs, by the wall clock.
    pub scrub: Duration,
    /// Between two collections of what nothing refers to.
    pub collect: Duration,
    /// Between two prunings of what is past its time.
    pub prune: Duration,
    /// How long an attempt at mail to another domain may take; the same on all nodes.
    pub relay_attempt: Duration,
    /// How long a node waits at least before it goes on without the others where it may have missed what they did last.
    pub alone_if_behind: Duration,
}

impl Default for Intervals {
    fn default() -> Self {
        Self {
            scrub: Duration::from_secs(24 * 3600),
            collect: Duration::from_secs(3600),
            prune: Duration::from_secs(600),
            relay_attempt: limits::RELAY_ATTEMPT_TIME,
            alone_if_behind: limits::SURVIVOR_DELAY_MAX,
        }
    }
}

/// What a node runs on.
#[derive(Clone)]
pub struct Environment {
    /// The data directory.
    pub disk: Arc<dyn Disk>,
    /// Where blocking work runs.
    pub pool: Arc<dyn BlockingPool>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The index.
    pub engine: Arc<dyn KvEngine>,
    /// Sockets.
    pub network: Arc<dyn Network>,
    /// Sizes and times.
    pub tuning: Tuning,
}
