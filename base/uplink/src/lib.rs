//! The uplink layer: one probed state for each ISP line of a node, and connections and DNS that fail over between them.
//!
//! A state only orders the lines. One that is down is still tried when nothing else is left, so a wrong verdict cannot
//! stop mail. Not here: paths to other sites (`transport`), or which address may send mail (`egress`).

mod failover;
mod line;
mod probe;
mod resolver;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use core_types::NodeId;
use dns::{Dns, Dnssec};
use outbound::Outbound;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

pub use dns::TrafficCounter;
pub use failover::Scope;
pub use line::{Spec, State, Uplink};
pub use probe::{SitePaths, TargetKind};
pub use stream::WENT_DOWN;

/// The machine's network, or a simulated one. The default [`Spec`] stands for system routing.
pub trait Sockets: Send + Sync {
    /// TCP connections over a line.
    fn outbound(&self, line: &Spec) -> Arc<dyn Outbound>;

    /// A resolver that asks these servers over a line, and counts its bytes; the system's servers if there are none.
    ///
    /// # Errors
    /// The resolver cannot be set up.
    fn dns(
        &self,
        line: &Spec,
        servers: &[SocketAddr],
        dnssec: Dnssec,
        traffic: &TrafficCounter,
    ) -> io::Result<Arc<dyn Dns>>;

    /// The addresses that such a resolver asks.
    fn name_servers(&self, configured: &[SocketAddr]) -> Vec<SocketAddr>;

    /// Whether system routing sends packets for `to` over this line.
    fn is_system_route(&self, line: &Spec, to: IpAddr) -> bool;

    /// Whether an address is in a subnet of this machine. Such a host answers although every line is dead.
    fn is_on_link(&self, address: IpAddr) -> bool;
}

impl dyn Sockets {
    fn is_on_internet(&self, address: IpAddr) -> bool {
        outbound::is_public(address) && !self.is_on_link(address)
    }
}

/// The uplinks of this node.
pub struct Uplinks {
    all: Vec<Arc<Uplink>>,
    sockets: Arc<dyn Sockets>,
    allow_private: bool,
    changes: Arc<Changes>,
    targets: Mutex<probe::Targets>,
    /// Destinations that did not answer over the first route, with the route that worked and when.
    detours: Mutex<BTreeMap<SocketAddr, (failover::Route, Instant)>>,
    gateways: Mutex<Vec<Gateway>>,
    edges: Mutex<Vec<Edge>>,
    /// The last moment at which an edge is known to have been connected.
    edges_lost_at: Mutex<Option<Instant>>,
}

/// Another node of this site that reaches the Internet.
#[derive(Clone)]
pub struct Gateway {
    /// The node.
    pub node: NodeId,
    /// Whether only its metered uplinks work.
    pub is_metered: bool,
    /// Connections through it. They use a metered uplink only if `is_metered`.
    pub outbound: Arc<dyn Outbound>,
    /// Its resolver.
    pub dns: Arc<dyn Dns>,
}

/// A paired edge.
#[derive(Clone)]
pub struct Edge {
    /// Its name in the cluster.
    pub name: String,
    /// The DNS name of its addresses.
    pub hostname: String,
    /// Its public addresses.
    pub addresses: Vec<IpAddr>,
    /// Whether this node is connected to it.
    pub is_connected: bool,
    /// SMTP connections from its addresses.
    pub outbound: Arc<dyn Outbound>,
}

#[derive(Default)]
struct Changes {
    sender: watch::Sender<()>,
    count: AtomicU64,
}

impl Changes {
    fn announce(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.sender.send_replace(());
    }
}

impl Uplinks {
    /// Without `specs`, the node has one nameless uplink that follows system routing. With `allow_private`, connections
    /// to private addresses fail over too. Nothing is probed until [`Self::probe`] runs.
    #[must_use]
    pub fn new(mut specs: Vec<Spec>, sockets: Arc<dyn Sockets>, allow_private: bool) -> Arc<Self> {
        if specs.is_empty() {
            specs.push(Spec::default());
        }
        let changes = Arc::<Changes>::default();
        let open = |spec: Spec| Arc::new(Uplink::new(Arc::clone(&sockets), spec, Arc::clone(&changes)));
        Arc::new(Self {
            all: specs.into_iter().map(open).collect(),
            sockets,
            allow_private,
            changes,
            targets: Mutex::default(),
            detours: Mutex::default(),
            gateways: Mutex::default(),
            edges: Mutex::default(),
            edges_lost_at: Mutex::default(),
        })
    }

    /// In the order of the configuration; never empty.
    #[must_use]
    pub fn all(&self) -> &[Arc<Uplink>] {
        &self.all
    }

    /// The uplink of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<Uplink>> {
        self.all.iter().find(|uplink| uplink.spec.name == name)
    }

    /// Those that are not drained, best first: unmetered before metered, and those that are down last.
    #[must_use]
    pub fn preferred(&self) -> Vec<Arc<Uplink>> {
        let mut all = Vec::from_iter(self.all.iter().filter(|uplink| uplink.drained_for().is_none()).cloned());
        all.sort_by_cached_key(|uplink| uplink.rank());
        all
    }

    /// Fires when a state, a public address, the gateways or the edges change.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.sender.subscribe()
    }

    /// Counts those changes.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.changes.count.load(Ordering::Relaxed)
    }

    /// Whether one of this node's unmetered uplinks is usable.
    #[must_use]
    pub fn has_unmetered(&self) -> bool {
        self.all
            .iter()
            .any(|uplink| !uplink.spec.is_metered && uplink.is_usable())
    }

    /// Whether traffic to the Internet would have to take a metered uplink, of this node or of a gateway.
    #[must_use]
    pub fn is_metered_only(&self) -> bool {
        let gateways = self.gateways.lock().clone();
        !self.has_unmetered()
            && gateways.iter().all(|gateway| gateway.is_metered)
            && (!gateways.is_empty() || self.all.iter().any(|uplink| uplink.spec.is_metered))
    }

    /// Whether system routing sends packets for `to` over a metered uplink.
    #[must_use]
    pub fn is_system_route_metered(&self, to: IpAddr) -> bool {
        let mut metered = self.all.iter().filter(|uplink| uplink.spec.is_metered);
        metered.any(|uplink| self.sockets.is_system_route(&uplink.spec, to))
    }

    /// Whether the node's resolver may have died with a line: one is out of use, or none can be probed.
    #[must_use]
    pub fn needs_standby_resolvers(&self) -> bool {
        let is_unprobed = self.all.len() > 1 && self.all.iter().all(|uplink| uplink.state() == State::Unknown);
        is_unprobed || self.all.iter().any(|uplink| !uplink.is_usable())
    }

    /// Whether a server's silence since `begun` may be this node's own fault: each unmetered uplink is down, or can be
    /// probed and has not been heard from since. A line that has just died still counts as up for a few seconds.
    #[must_use]
    pub fn may_have_failed_since(&self, begun: Instant) -> bool {
        let mut unmetered = self.all.iter().filter(|uplink| !uplink.spec.is_metered);
        unmetered.all(|uplink| match uplink.state() {
            State::Down => true,
            State::Up => !uplink.is_site_link() && uplink.facts.lock().heard_at.is_none_or(|at| at < begun),
            State::Unknown => false,
        })
    }

    /// Whether neither an uplink nor a gateway is usable.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        !self.all.iter().any(|uplink| uplink.is_usable()) && self.gateways.lock().is_empty()
    }

    /// Replaces the nodes that carry this node's traffic while its unmetered uplinks are down.
    pub fn set_gateways(&self, gateways: Vec<Gateway>) {
        let key = |gateway: &Gateway| (gateway.node, gateway.is_metered);
        let before = std::mem::replace(&mut *self.gateways.lock(), gateways.clone());
        for uplink in &self.all {
            uplink.set_has_alternative(self.all.len() > 1 || !gateways.is_empty());
        }
        if !self.has_unmetered() && before.iter().map(key).ne(gateways.iter().map(key)) {
            self.changes.announce();
        }
    }

    /// The paired edges.
    #[must_use]
    pub fn edges(&self) -> Vec<Edge> {
        self.edges.lock().clone()
    }

    /// Replaces them.
    pub fn set_edges(&self, edges: Vec<Edge>) {
        let key = |edge: &Edge| (edge.hostname.clone(), edge.addresses.clone(), edge.is_connected);
        let before = std::mem::replace(&mut *self.edges.lock(), edges.clone());
        if before.iter().any(|edge| edge.is_connected) {
            *self.edges_lost_at.lock() = (!edges.is_empty()).then(Instant::now);
        }
        if before.iter().map(key).ne(edges.iter().map(key)) {
            self.changes.announce();
        }
    }

    /// Waits for an edge to be connected, if the last one was lost only just now: it is being dialled over another line.
    pub async fn wait_for_edge(&self) {
        let (mut changes, lost_at) = (self.changes(), *self.edges_lost_at.lock());
        while let Some(lost_at) = lost_at
            && !self.edges().iter().any(|edge| edge.is_connected)
            && timeout_at(lost_at + REDIAL_TIME, changes.changed()).await.is_ok()
        {}
    }

    /// Whether an address is reached over an uplink. Behind another line, a private address is another host.
    #[must_use]
    pub fn is_external(&self, address: IpAddr) -> bool {
        self.allow_private || self.sockets.is_on_internet(address)
    }
}

const REDIAL_TIME: Duration = Duration::from_secs(15);
