//! [`Transport`]: the requests of a node to all others, over whatever way there is.
//!
//! A node is dialled when somebody asks for it first, and kept connected from then. When its connection is down or
//! silent, a request takes one hop through a node that says that it reaches it. Nothing is sent twice: a request that
//! may have arrived and brought no answer ends as [`CallError::NoAnswer`]. Between sites, where a way may die at any time and there
//! are others, what may be asked twice ([`ServiceId::may_repeat`]) is sent again by the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use core_types::limits::{FRAME_BYTES_MAX, HANDSHAKES_RETRY};
use core_types::{Clock, Entropy, NodeId, SiteId};
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::call::{Call, answered};
use crate::dial::end_of;
use crate::endpoint::{self, IdleLimit, Socket, Tuning};
use crate::frame::{Hello, REACH_NODES_MAX};
use crate::identity::NodeIdentity;
use crate::link::{CloseCode, Link, LinkParams, Stage, enter};
use crate::paths::End;
use crate::peer::Peer;
use crate::peers::{JoinService, PeerLocation, Peers, Resolver};
use crate::port::{Port, Uplink};
use crate::refusals::Refusals;
use crate::rpc::{CallError, Class, Rpc, Service, ServiceId};
use crate::status::{self, PeerStatus};
use crate::tcp::TcpPort;
use crate::wan::WanState;
use crate::{accept, dial, edge, routes, serve, tls};

/// What a transport needs to start.
pub struct Config {
    /// Who this node is.
    pub identity: NodeIdentity,
    /// Where it listens and from where it dials.
    pub socket: Socket,
    /// Its ways to other sites, the preferred one first; where there is none, its own socket leads there too.
    pub uplinks: Vec<Uplink>,
    /// For certificates' times.
    pub clock: Arc<dyn Clock>,
    /// For back-off and the boot's number.
    pub entropy: Arc<dyn Entropy>,
    /// For names in addresses.
    pub resolver: Arc<dyn Resolver>,
    /// Settings of QUIC; [`Tuning::default`] in production.
    pub tuning: Tuning,
}

/// Why a transport could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The socket cannot be used.
    #[error("cluster socket: {0}")]
    Socket(#[from] std::io::Error),
    /// The identity cannot be used for TLS.
    #[error("cluster identity: {0}")]
    Identity(String),
}

/// Requests to other nodes over QUIC, and the services of this one. Dropping it closes all connections at once;
/// [`Transport::shutdown`] is kinder.
pub struct Transport {
    pub(crate) inner: Arc<Inner>,
}

/// What a socket needs to speak QUIC as this node.
struct Tls {
    credentials: Arc<tls::Credentials>,
    server: Arc<QuicServerConfig>,
    client: Arc<QuicClientConfig>,
    tuning: Tuning,
    entropy: Arc<dyn Entropy>,
}

impl Tls {
    fn open(
        &self,
        name: &str,
        is_metered: bool,
        socket: Socket,
        time_limit: IdleLimit,
    ) -> Result<Arc<Port>, StartError> {
        let server = endpoint::server_config(Arc::clone(&self.server), &self.tuning, time_limit);
        let fallback = socket.tcp();
        let endpoint = endpoint::open(socket, Some(server))?;
        let local = endpoint.local_addr()?;
        let far_server = endpoint::server_config(Arc::clone(&self.server), &self.tuning, IdleLimit::Far);
        let tcp = fallback.map(|fallback| {
            let client = endpoint::client_config(Arc::clone(&self.client), &self.tuning, IdleLimit::Far);
            TcpPort::new(fallback, local, client, Some(far_server.clone()))
        });
        Ok(Arc::new(Port {
            name: name.into(),
            is_metered,
            endpoint,
            tcp,
            metered_client: endpoint::metered_client_config(
                Arc::clone(&self.client),
                &self.tuning,
                Arc::clone(&self.entropy),
            ),
            metered_server: Arc::new(far_server),
            client_config: endpoint::client_config(Arc::clone(&self.client), &self.tuning, time_limit),
        }))
    }
}

/// What all tasks of a transport share.
pub(crate) struct Inner {
    pub(crate) node: NodeId,
    pub(crate) boot: u128,
    own: Arc<Port>,
    uplinks: RwLock<Vec<Arc<Port>>>,
    tls: Tls,
    pub(crate) peers_source: Arc<dyn Peers>,
    pub(crate) resolver: Arc<dyn Resolver>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) refusals: Refusals,
    /// Set once a peer has refused this node as a second instance.
    pub(crate) cloned: std::sync::OnceLock<crate::Cloned>,
    pub(crate) handshakes_retry: usize,
    /// The nodes that this one reaches itself.
    pub(crate) reach: watch::Sender<BTreeSet<NodeId>>,
    /// The same for peers at this site: see [`Self::reach_for_site`].
    pub(crate) site_reach: watch::Sender<BTreeSet<NodeId>>,
    /// The nodes to which the route is metered.
    pub(crate) metered: RwLock<BTreeSet<NodeId>>,
    allows_metered_mirrors: AtomicBool,
    pub(crate) edges: watch::Sender<Vec<String>>,
    clock: Arc<dyn Clock>,
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
    services: RwLock<BTreeMap<ServiceId, Arc<dyn Service>>>,
    join: RwLock<Option<Arc<dyn JoinService>>>,
    /// Counts what may let a waiting request go on.
    pub(crate) changes: watch::Sender<u64>,
    /// Signals that the members or their keys have changed.
    pub(crate) member_changes: watch::Sender<()>,
    serials: AtomicU64,
    closing: AtomicBool,
}

impl Transport {
    /// Listens and is ready to dial. Services may be registered afterwards.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(config: Config, peers: Arc<dyn Peers>) -> Result<Self, StartError> {
        let Config {
            identity,
            socket,
            uplinks,
            clock,
            entropy,
            resolver,
            tuning,
        } = config;
        let identity_error = |error: tls::TlsError| StartError::Identity(error.to_string());
        let node = identity.node();
        let credentials = Arc::new(tls::Credentials::new(identity).map_err(identity_error)?);
        let server = tls::server_config(Arc::clone(&credentials), Arc::clone(&peers), Arc::clone(&clock))
            .map_err(identity_error)?;
        let client = tls::client_config(Arc::clone(&credentials), Arc::clone(&peers), Arc::clone(&clock))
            .map_err(identity_error)?;
        let tls = Tls {
            credentials,
            server,
            client,
            tuning,
            entropy: Arc::clone(&entropy),
        };
        let own = tls.open("", false, socket, IdleLimit::Near)?;
        let inner = Arc::new(Inner {
            node,
            boot: u128::from_le_bytes(entropy.bytes()),
            own: Arc::clone(&own),
            uplinks: RwLock::default(),
            peers_source: peers,
            resolver,
            entropy,
            refusals: Refusals::default(),
            cloned: std::sync::OnceLock::new(),
            handshakes_retry: tls.tuning.handshakes_retry.unwrap_or(HANDSHAKES_RETRY),
            tls,
            reach: watch::Sender::default(),
            site_reach: watch::Sender::default(),
            metered: RwLock::default(),
            allows_metered_mirrors: AtomicBool::new(false),
            edges: watch::Sender::default(),
            clock,
            peers: Mutex::default(),
            services: RwLock::default(),
            join: RwLock::default(),
            changes: watch::Sender::default(),
            member_changes: watch::Sender::default(),
            serials: AtomicU64::new(0),
            closing: AtomicBool::new(false),
        });
        tokio::spawn(accept::accept_connections(Arc::clone(&inner), own));
        tokio::spawn(routes::maintain(Arc::clone(&inner)));
        tokio::spawn(edge::maintain(Arc::clone(&inner)));
        let transport = Self { inner };
        for uplink in uplinks {
            let name = uplink.name.clone();
            if let Err(error) = transport.add_uplink(uplink) {
                tracing::warn!(uplink = name, %error, "an uplink cannot be used");
            }
        }
        Ok(transport)
    }

    /// This node's identity, with the certificate that it presents now.
    #[must_use]
    pub fn identity(&self) -> Arc<NodeIdentity> {
        self.inner.identity()
    }

    /// Presents a new certificate or key from now on. Open connections stay.
    ///
    /// # Errors
    /// [`StartError::Identity`]; the previous certificate stays in use.
    pub fn set_identity(&self, identity: NodeIdentity) -> Result<(), StartError> {
        let replaced = self.inner.tls.credentials.replace(identity);
        replaced.map_err(|error| StartError::Identity(error.to_string()))
    }

    /// Uses one more way to other sites from now on, until its socket fails.
    ///
    /// # Errors
    /// [`StartError::Socket`].
    pub fn add_uplink(&self, uplink: Uplink) -> Result<(), StartError> {
        let Uplink {
            name,
            socket,
            is_metered,
        } = uplink;
        let port = self.inner.tls.open(&name, is_metered, socket, IdleLimit::Far)?;
        let inner = Arc::clone(&self.inner);
        inner.lock_uplinks().push(Arc::clone(&port));
        tokio::spawn(async move {
            accept::accept_connections(Arc::clone(&inner), Arc::clone(&port)).await;
            inner.lock_uplinks().retain(|other| !Arc::ptr_eq(other, &port));
        });
        for peer in self.inner.all_peers() {
            peer.look.notify_one();
        }
        Ok(())
    }

    /// Closes the socket of an uplink, and what goes by it: it may be bound to what is not there any more.
    pub fn remove_uplink(&self, name: &str) {
        for port in self
            .inner
            .ports()
            .iter()
            .filter(|port| port.is_uplink() && *port.name == *name)
        {
            port.endpoint.close(CloseCode::Done.number(), CloseCode::Done.reason());
        }
    }

    /// The names of the uplinks whose sockets work.
    #[must_use]
    pub fn uplinks(&self) -> Vec<String> {
        let uplinks = self.inner.uplinks.read();
        uplinks.iter().map(|port| port.name.to_string()).collect()
    }

    /// Sets whether the blobs and snapshots of mirrors may cross metered lines.
    pub fn allow_metered_mirrors(&self, is_allowed: bool) {
        self.inner.allows_metered_mirrors.store(is_allowed, Ordering::Release);
    }

    /// Lets a service answer from now on; replaces an earlier one of that id.
    pub fn register(&self, id: ServiceId, service: Arc<dyn Service>) {
        self.inner.services.write().insert(id, service);
    }

    /// Lets holders of join tokens join through this node from now on.
    pub fn register_join(&self, service: Arc<dyn JoinService>) {
        *self.inner.join.write() = Some(service);
    }

    /// The address of the cluster socket.
    ///
    /// # Errors
    /// When the operating system does not tell.
    pub fn local_addr(&self) -> std::io::Result<std::net::SocketAddr> {
        self.inner.own.endpoint.local_addr()
    }

    /// The directory's members or their addresses changed: who is no member any more is disconnected, and who is not
    /// connected is dialled at once.
    pub fn peers_changed(&self) {
        self.inner.member_changes.send_replace(());
        for peer in self.inner.all_peers() {
            let is_member = self.inner.peers_source.member_key(peer.node).is_some();
            let there = self.inner.peers_source.location(peer.node);
            let is_far = there.is_some_and(|there| there.is_far);
            for link in peer.links() {
                if !is_member {
                    link.close(CloseCode::NotMember);
                } else if is_far && link.far.is_none() {
                    // It was made before it was known that the node stands at another site.
                    link.close(CloseCode::Done);
                }
            }
            peer.wake.notify_one();
        }
        self.inner.links_changed();
    }

    /// How the nodes that this one has had to do with are reached, by id.
    #[must_use]
    pub fn peers_status(&self) -> Vec<PeerStatus> {
        let peers = self.inner.all_peers();
        peers.iter().map(|peer| status::of_peer(&self.inner, peer)).collect()
    }

    /// The peers with a usable connection. Cheaper than [`Self::peers_status`], for callers that poll.
    #[must_use]
    pub fn connected_peers(&self) -> Vec<NodeId> {
        let is_connected = |peer: &Arc<Peer>| peer.link(self.inner.node).is_some_and(|link| link.is_usable());
        let peers = self.inner.all_peers().into_iter();
        peers.filter(is_connected).map(|peer| peer.node).collect()
    }

    /// Whether a peer has refused this node, because another instance of it is running.
    #[must_use]
    pub fn refused_as_clone(&self) -> Option<crate::Cloned> {
        self.inner.cloned.get().copied()
    }

    /// The number of peers that refuse this node as no member of their cluster.
    #[must_use]
    pub fn refusing_peers(&self) -> usize {
        let peers = self.inner.all_peers();
        peers.iter().filter(|peer| peer.dial().is_stranger()).count()
    }

    /// Takes no further requests, lets those under way end for at most half a second, and closes all connections, so
    /// that the peers know at once.
    pub async fn shutdown(&self) {
        self.inner.closing.store(true, Ordering::Release);
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        while self.inner.is_serving() && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await;
        }
        self.inner.close();
        // Tells the peers; those that do not answer are not waited for.
        let ports = self.inner.ports();
        let idle = ports.iter().map(|port| port.endpoint.wait_idle());
        let _ = timeout(SHUTDOWN_TIMEOUT, futures_util::future::join_all(idle)).await;
    }

    /// Lets go of everything that was registered, and closes without waiting for anything: for a node that is dropped.
    pub fn abandon(&self) {
        self.inner.close();
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.inner.close();
    }
}

#[async_trait]
impl Rpc for Transport {
    fn node(&self) -> NodeId {
        self.inner.node
    }

    fn repeat_count(&self, to: NodeId) -> u64 {
        let peer = self.inner.known_peer(to);
        peer.map_or(0, |peer| peer.repeat_count.load(Ordering::Acquire))
    }

    fn remote_site(&self, node: NodeId) -> Option<SiteId> {
        self.inner.peers_source.remote_site(node)
    }

    fn is_metered(&self, to: NodeId) -> bool {
        self.inner.metered.read().contains(&to)
    }

    fn mirror_class(&self, to: NodeId) -> Class {
        match self.inner.allows_metered_mirrors.load(Ordering::Acquire) && self.is_metered(to) {
            true => Class::Blob,
            false => Class::Bulk,
        }
    }

    async fn call(
        &self,
        to: NodeId,
        class: Class,
        service: ServiceId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.call_by(0, to, class, service, request, timeout).await
    }

    fn lanes(&self, to: NodeId) -> usize {
        1 + self.inner.known_peer(to).map_or(0, |peer| peer.side_lanes().len())
    }

    async fn call_by(
        &self,
        lane: usize,
        to: NodeId,
        class: Class,
        service: ServiceId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        if request.len() as u64 > FRAME_BYTES_MAX {
            return Err(CallError::TooLarge(request.len() as u64));
        }
        if to == self.inner.node {
            let served = serve::serve_locally(&self.inner, to, service, timeout, request);
            let Ok((status, body)) = tokio::time::timeout(timeout, served).await else {
                return Err(CallError::NoAnswer(to));
            };
            return answered(to, status, body);
        }
        let dials = service.wants_connection() || self.inner.border_route(to).is_none();
        let peer = if dials {
            self.inner.want(to)
        } else {
            self.inner.peer(to)
        };
        let Some(peer) = peer else {
            return Err(CallError::Unreachable(to));
        };
        let Some(_entered) = enter(peer.calls.of(class)) else {
            return Err(CallError::Busy(to));
        };
        let stage = Stage::new(class, timeout);
        let direct = peer.link(self.inner.node).map(|link| (link.received_count(), link));
        let call = Call {
            inner: &self.inner,
            peer: &peer,
            class,
            lane,
            service,
            request,
            stage: &stage,
        };
        match stage.deadline.enforce(std::pin::pin!(call.run())).await {
            Some(result) => result,
            None if stage.is_sent() => {
                self.inner.note_silence(direct.as_ref(), timeout);
                Err(CallError::NoAnswer(to))
            }
            None if stage.is_waiting() => Err(CallError::Busy(to)),
            None => Err(CallError::Unreachable(to)),
        }
    }

    async fn has_stopped(&self, node: NodeId) -> bool {
        match self.inner.known_peer(node) {
            Some(peer) if !self.is_reachable(node) => crate::stopped::has_stopped(&self.inner, &peer).await,
            _ => false,
        }
    }

    fn is_reachable(&self, to: NodeId) -> bool {
        if to == self.inner.node {
            return true;
        }
        if self.inner.border_route(to).is_some() {
            return self.inner.peer(to).is_some();
        }
        let Some(peer) = self.inner.want(to) else { return false };
        peer.usable().is_some() || self.inner.relay(to, &BTreeSet::new()).is_some()
    }
}

impl Inner {
    pub(crate) fn identity(&self) -> Arc<NodeIdentity> {
        self.tls.credentials.identity()
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// What is known of a node, made when it is asked for first; `None` when this node shuts down.
    pub(crate) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        let mut peers = self.peers.lock();
        if self.is_closing() {
            return None;
        }
        Some(Arc::clone(
            peers.entry(node).or_insert_with(|| Arc::new(Peer::new(node))),
        ))
    }

    /// What is known of a node with which this one has had to do.
    pub(crate) fn known_peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.lock().get(&node).cloned()
    }

    pub(crate) fn service(&self, id: ServiceId) -> Option<Arc<dyn Service>> {
        self.services.read().get(&id).cloned()
    }

    pub(crate) fn join_service(&self) -> Option<Arc<dyn JoinService>> {
        self.join.read().clone()
    }

    pub(crate) fn new_link(
        &self,
        (node, hello): (NodeId, Hello),
        dialled: bool,
        far: Option<WanState>,
        connection: quinn::Connection,
    ) -> Arc<Link> {
        let serial = self.serials.fetch_add(1, Ordering::AcqRel);
        let Hello { boot, observed, .. } = hello;
        Arc::new(Link::new(
            LinkParams {
                node,
                boot,
                dialled,
                serial,
                since: self.clock.now(),
                observed,
                far,
            },
            connection,
        ))
    }

    fn lock_uplinks(&self) -> RwLockWriteGuard<'_, Vec<Arc<Port>>> {
        self.uplinks.write()
    }

    /// This node's sockets, its own one first.
    fn ports(&self) -> Vec<Arc<Port>> {
        let uplinks = self.uplinks.read();
        std::iter::once(&self.own).chain(uplinks.iter()).cloned().collect()
    }

    pub(crate) fn port(&self, name: &str) -> Option<Arc<Port>> {
        self.ports().into_iter().find(|port| *port.name == *name)
    }

    /// This node's ends of the paths to other sites: as the others know them, and then those that they do not know yet.
    pub(crate) fn ends(&self) -> Vec<End> {
        let ports = self.ports();
        let uplinks: Vec<&Arc<Port>> = ports.iter().filter(|port| port.is_uplink()).collect();
        if uplinks.is_empty() {
            return vec![self.own.end()];
        }
        let mut ends: Vec<End> = self.peers_source.own_uplinks().iter().map(end_of).collect();
        ends.retain(|end| uplinks.iter().any(|port| port.name == end.name));
        let unknown = uplinks
            .iter()
            .filter(|port| !ends.iter().any(|end| end.name == port.name));
        let unknown: Vec<End> = unknown.map(|port| port.end()).collect();
        ends.extend(unknown);
        ends
    }

    /// The other end of a path, if the directory knows it.
    pub(crate) fn end_of(&self, node: NodeId, uplink: &str) -> Option<End> {
        let there = self.peers_source.location(node)?;
        let known = there.uplinks.iter().find(|known| known.name == uplink);
        known.map(end_of).or_else(|| edge::end_named(uplink))
    }

    /// Whether any of these nodes is reached by a way that costs nothing.
    pub(crate) fn is_reached_freely(&self, nodes: &[NodeId]) -> bool {
        let is_free = |link: Arc<Link>| link.is_usable() && !link.is_metered();
        let peers = nodes.iter().filter_map(|node| self.known_peer(*node));
        peers.flat_map(|peer| peer.links()).any(is_free)
    }

    /// Whether a node that lets nobody in is reached by none of those that would hand on what is for it.
    pub(crate) fn is_cut_off(&self, there: &PeerLocation) -> bool {
        let hopeless = |gateway: &NodeId| {
            self.known_peer(*gateway).is_some_and(|peer| {
                let dial = peer.dial();
                match peer.usable() {
                    // It may not have said yet whom it reaches.
                    Some(link) => link.born.elapsed() >= REACH_TIMEOUT,
                    None => dial.failures > 0,
                }
            })
        };
        there.gateways.iter().all(hopeless)
    }

    /// These nodes, those last that could not be reached lately.
    pub(crate) fn live_first(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let fails = |node: &NodeId| {
            self.known_peer(*node)
                .is_some_and(|peer| peer.usable().is_none() && peer.dial().failures > 0)
        };
        let (failing, mut live): (Vec<NodeId>, Vec<NodeId>) = nodes.iter().partition(|node| fails(node));
        live.extend(failing);
        live
    }

    /// Uses a connection from now on.
    pub(crate) fn install(self: &Arc<Self>, peer: &Arc<Peer>, link: &Arc<Link>) {
        let there = self.peers_source.location(peer.node);
        if link.far.is_none() && there.is_some_and(|there| there.is_far) {
            // That became known while it was made.
            return link.close(CloseCode::Done);
        }
        peer.change_dial(|dial| {
            (dial.refused, dial.validity_refusal) = (None, None);
            if link.far.is_some() {
                dial.failures = 0;
            }
        });
        if peer.add(link) {
            self.prune_soon(peer);
        }
        if link.far.is_some() {
            self.judge_path(link, false);
        }
        tracing::debug!(node = %link.node, dialled = link.dialled, "connected");
        self.links_changed();
    }

    /// Closes what both nodes dialled at once, when what is under way on it has ended.
    fn prune_soon(self: &Arc<Self>, peer: &Arc<Peer>) {
        let (inner, peer) = (Arc::clone(self), Arc::clone(peer));
        tokio::spawn(async move {
            sleep(DUPLICATE_TIMEOUT).await;
            while peer.prune(inner.node) && !inner.is_closing() {
                sleep(DUPLICATE_TIMEOUT).await;
            }
        });
    }

    /// The other end has said by which of its uplinks a connection goes.
    pub(crate) fn path_known(self: &Arc<Self>, link: &Link) {
        if let Some(peer) = self.known_peer(link.node) {
            self.judge_path(link, !link.is_usable());
            let path = link.path();
            if peer.links().iter().filter(|other| other.path() == path).count() > 1 {
                self.prune_soon(&peer);
            }
        }
    }

    /// Remembers whether a path to another site works.
    pub(crate) fn judge_path(&self, link: &Link, is_silent: bool) {
        if let (Some(peer), Some(path)) = (self.known_peer(link.node), link.path()) {
            peer.judge(path, !is_silent);
        }
    }

    /// A connection is over.
    pub(crate) fn uninstall(&self, peer: &Peer, link: &Link) {
        peer.remove(link);
        let ended_in_order = link
            .connection
            .close_reason()
            .is_some_and(|reason| reason == quinn::ConnectionError::LocallyClosed || CloseCode::is_harmless(&reason));
        let path = link.path();
        let has_another = peer
            .links()
            .iter()
            .any(|other| other.is_usable() && other.path() == path);
        if link.far.is_some() && !ended_in_order && !has_another {
            self.judge_path(link, true);
        }
        tracing::debug!(node = %link.node, reason = ?link.connection.close_reason(), "disconnected");
        self.links_changed();
    }

    /// Tells waiting requests and the peers which nodes are reached now.
    pub(crate) fn links_changed(&self) {
        let links = self.usable_links();
        let direct = links.iter().map(|link| link.node).take(REACH_NODES_MAX).collect();
        for (notice, reached) in [(&self.reach, direct), (&self.site_reach, self.reach_for_site(&links))] {
            notice.send_if_modified(|known| {
                let news = *known != reached;
                *known = reached;
                news
            });
        }
        self.bump();
    }

    /// A request got no answer: when nothing at all came from the peer for that long, the way there may be cut, and the
    /// next request tries another one before the connection's own time-out.
    fn note_silence(&self, direct: Option<&(u64, Arc<Link>)>, waited: Duration) {
        if let Some((received, link)) = direct
            && waited >= SILENCE_MIN
            && !link.may_idle()
            && link.received_count() == *received
            && link.set_suspect(true)
        {
            self.links_changed();
        }
    }

    /// Lets waiting requests look again.
    pub(crate) fn bump(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// The connection to a node that says that it reaches `to`; of several that are not late the one with the shortest round trip.
    pub(crate) fn relay(&self, to: NodeId, except: &BTreeSet<NodeId>) -> Option<Arc<Link>> {
        self.relay_for(Class::Control, to, except)
    }

    /// The same of those that a request of this class may take.
    pub(crate) fn relay_for(&self, class: Class, to: NodeId, except: &BTreeSet<NodeId>) -> Option<Arc<Link>> {
        let usable =
            |peer: Arc<Peer>| (peer.node != to && !except.contains(&peer.node)).then(|| peer.usable_for(class))?;
        // What passes within a site is not sealed, and never leaves it.
        let may_carry = |link: &Link| link.far.is_none() || self.peers_source.is_remote(to);
        let links = self
            .all_peers()
            .into_iter()
            .filter_map(usable)
            .filter(|link| self.relays_to(link, to) && may_carry(link));
        // A relay at this site may need a second one to reach a node that is not a border node.
        let behind_border = self
            .peers_source
            .remote_site(to)
            .filter(|_| !self.peers_source.is_border(to));
        let is_shortcut = |link: &Link| {
            behind_border.is_some() && self.peers_source.remote_site(link.node) == behind_border && !link.is_metered()
        };
        links.min_by_key(|link| {
            let drawbacks = [
                link.is_late(),
                link.is_metered_to(to),
                !link.reaches(to),
                !is_shortcut(link),
            ];
            (drawbacks, link.connection.rtt(), link.node)
        })
    }

    pub(crate) fn want(self: &Arc<Self>, node: NodeId) -> Option<Arc<Peer>> {
        let peer = self.peer(node)?;
        if peer.want() {
            tokio::spawn(dial::keep_connected(Arc::clone(self), Arc::clone(&peer)));
        }
        Some(peer)
    }

    pub(crate) fn all_peers(&self) -> Vec<Arc<Peer>> {
        self.peers.lock().values().cloned().collect()
    }

    fn is_serving(&self) -> bool {
        self.all_peers()
            .iter()
            .flat_map(|peer| peer.links())
            .any(|link| link.is_serving())
    }

    fn close(&self) {
        self.closing.store(true, Ordering::Release);
        for port in &self.ports() {
            port.endpoint
                .close(CloseCode::Shutdown.number(), CloseCode::Shutdown.reason());
        }
        // Services often hold the transport: without this neither would ever be dropped.
        self.services.write().clear();
        *self.join.write() = None;
        self.edges.send_replace(Vec::new());
        for peer in self.all_peers() {
            peer.wake.notify_one();
        }
        self.bump();
    }
}

/// How long a node may take to say whom it reaches.
const REACH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the second of two connections still answers what is under way.
const DUPLICATE_TIMEOUT: Duration = Duration::from_secs(3);
/// Keep-alives bring something from a living peer within this time.
const SILENCE_MIN: Duration = Duration::from_millis(700);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);
