//! Connections through an edge, the last resort between two sites that cannot dial each other.
//!
//! The edge acts as a forwarded TCP port. The dialler sends [`EDGE_PREFACE`] and a node id, and the edge passes the rest
//! of the stream to that node. The rest is the TCP fallback, so TLS ends at the nodes. One such connection joins two
//! sites; their other nodes relay over it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use core_types::{NodeId, SiteId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::dial::{self, DEAD_AFTER, RESOLVE_TIMEOUT};
use crate::link::{CloseCode, Link};
use crate::paths::End;
use crate::port::Port;
use crate::serve::run_link;
use crate::tcp::Stream;
use crate::transport::{Inner, Transport};
use crate::wan::WanState;

/// Opens a connection that the edge passes to a node. The node's id follows in eight big-endian bytes; 0 is any node.
pub const EDGE_PREFACE: &[u8] = b"everpost-via/1\n";

impl Transport {
    /// Sets the `host:port` of each edge through which other sites may be reached.
    pub fn set_edges(&self, addresses: Vec<String>) {
        self.inner.edges.send_replace(addresses);
    }

    /// The addresses given to [`Self::set_edges`].
    #[must_use]
    pub fn edges(&self) -> Vec<String> {
        self.inner.edges.borrow().clone()
    }

    /// Serves a stream that an edge has passed on, without [`EDGE_PREFACE`] and the node id. `is_metered` describes this
    /// node's line to the edge. `client` serves only for logs and for the limit on handshakes.
    pub fn accept_from_edge(&self, stream: Box<dyn Stream>, client: SocketAddr, is_metered: bool) {
        let tunnel = self
            .inner
            .port("")
            .and_then(|own| own.tcp.as_ref()?.accept(stream, client));
        if let Some(tunnel) = tunnel {
            tokio::spawn(crate::accept::accept_tunnel(
                Arc::clone(&self.inner),
                end(is_metered),
                tunnel,
            ));
        }
    }
}

/// The accepting end of a path through an edge, if this is its name in a path report.
pub(crate) fn end_named(name: &str) -> Option<End> {
    [NAME, METERED_NAME].contains(&name).then(|| end(name == METERED_NAME))
}

pub(crate) fn end(is_metered: bool) -> End {
    End {
        name: if is_metered { METERED_NAME } else { NAME }.into(),
        is_metered,
        lets_in: true,
    }
}

/// Dials the edges for each site to which there is no route, until the transport closes.
pub(crate) async fn maintain(inner: Arc<Inner>) {
    let (mut dialler, mut edges) = (Dialler::default(), inner.edges.subscribe());
    while !inner.is_closing() {
        let addresses = edges.borrow_and_update().clone();
        dialler.close_unneeded(&inner);
        dialler.dial(&inner, &addresses);
        if addresses.is_empty() {
            let _ = edges.changed().await;
        } else {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// A remote site and a local uplink.
type Key = (SiteId, Arc<str>);

#[derive(Default)]
struct Dialler {
    schedules: BTreeMap<Key, Schedule>,
    attempts: JoinSet<(Key, Outcome)>,
    busy: BTreeSet<Key>,
    /// When to close each redundant connection, by its serial.
    closing: BTreeMap<u64, Instant>,
}

/// When to make the next attempt, and whose turn it is.
struct Schedule {
    due: Instant,
    edge: usize,
    node: usize,
    node_count: usize,
    /// How often all nodes of the site were tried in vain.
    rounds: u32,
    is_metered: bool,
}

#[derive(Clone, Copy)]
enum Outcome {
    Connected,
    EdgeUnreachable,
    NodeUnreachable,
}

impl Schedule {
    fn advance(&mut self, outcome: Outcome) {
        let pause = match outcome {
            Outcome::Connected => RETRY_MIN,
            Outcome::EdgeUnreachable => {
                self.edge += 1;
                if self.is_metered && self.edge > QUICK_ROUNDS as usize {
                    RETRY_MAX
                } else {
                    RETRY_MIN
                }
            }
            Outcome::NodeUnreachable if self.node + 1 < self.node_count => {
                self.node += 1;
                Duration::ZERO
            }
            Outcome::NodeUnreachable => {
                (self.edge, self.node, self.rounds) = (self.edge + 1, 0, self.rounds.saturating_add(1));
                let limit = if self.is_metered { METERED_RETRY_MAX } else { RETRY_MAX };
                (RETRY_MIN * (1 << self.rounds.saturating_sub(QUICK_ROUNDS).min(10))).min(limit)
            }
        };
        self.due = Instant::now() + pause;
    }
}

impl Dialler {
    fn dial(&mut self, inner: &Arc<Inner>, edges: &[String]) {
        while let Some(Ok((key, outcome))) = self.attempts.try_join_next() {
            self.busy.remove(&key);
            if let Some(schedule) = self.schedules.get_mut(&key) {
                schedule.advance(outcome);
            }
        }
        let (mut previous, now) = (std::mem::take(&mut self.schedules), Instant::now());
        for (site, nodes) in remote_sites(inner) {
            for port in ports_to_dial(inner, &nodes) {
                let key = (site, Arc::clone(&port.name));
                let rank = if port.is_uplink() {
                    1 + u32::from(port.is_metered)
                } else {
                    3
                };
                let mut schedule = previous.remove(&key).unwrap_or(Schedule {
                    due: now + HEAD_START * rank,
                    edge: 0,
                    node: 0,
                    node_count: 0,
                    rounds: 0,
                    is_metered: port.is_metered,
                });
                schedule.node_count = nodes.len();
                if now >= schedule.due
                    && let Some(edge) = edges.get(schedule.edge % edges.len().max(1)).cloned()
                    && let Some(node) = gateways_first(inner, &nodes).into_iter().cycle().nth(schedule.node)
                    && self.busy.insert(key.clone())
                {
                    let (inner, key) = (Arc::clone(inner), key.clone());
                    self.attempts
                        .spawn(async move { (key, attempt(inner, &port, &edge, node).await) });
                }
                self.schedules.insert(key, schedule);
            }
        }
    }

    /// Closes dead connections, and redundant ones at random times: two of them make each other redundant.
    fn close_unneeded(&mut self, inner: &Inner) {
        let (previous, now) = (std::mem::take(&mut self.closing), Instant::now());
        let links: Vec<Arc<Link>> = inner.all_peers().iter().flat_map(|peer| peer.links()).collect();
        for link in links.iter().filter(|link| link.dialled && link.is_through_edge()) {
            let Some(far) = &link.far else { continue };
            let replaces = |other: &Arc<Link>| {
                other.serial != link.serial
                    && other.is_usable()
                    && (other.node == link.node || inner.relays_to(other, link.node))
                    && (link.is_metered() || !other.is_metered_to(link.node))
            };
            if far.silent_since().is_some_and(|since| now >= since + DEAD_AFTER) {
                link.close(CloseCode::Done);
            } else if links.iter().any(replaces) {
                let draw = || now + LINGER + Duration::from_millis(inner.entropy.below(LINGER_SPREAD_MILLIS));
                let due = previous.get(&link.serial).copied().unwrap_or_else(draw);
                self.closing.insert(link.serial, due);
                if now >= due && !link.is_asking() && !link.is_serving() {
                    link.close(CloseCode::Done);
                }
            }
        }
    }
}

/// The known members of each other site.
fn remote_sites(inner: &Inner) -> BTreeMap<SiteId, Vec<NodeId>> {
    let mut sites: BTreeMap<SiteId, Vec<NodeId>> = BTreeMap::new();
    for peer in inner.all_peers() {
        if let Some(site) = inner.peers_source.remote_site(peer.node) {
            sites.entry(site).or_default().push(peer.node);
        }
    }
    sites
}

fn gateways_first(inner: &Inner, nodes: &[NodeId]) -> Vec<NodeId> {
    let mut nodes = nodes.to_vec();
    nodes.sort_by_cached_key(|node| {
        inner
            .peers_source
            .location(*node)
            .is_none_or(|there| there.uplinks.is_empty())
    });
    nodes
}

/// All uplinks if the site is unreachable, and the unmetered ones while this node has dialled it over a metered one.
fn ports_to_dial(inner: &Inner, site: &[NodeId]) -> Vec<Arc<Port>> {
    let mut ports: Vec<Arc<Port>> = inner.ends().iter().filter_map(|end| inner.port(&end.name)).collect();
    if inner.reaches_any(site) {
        let links = site
            .iter()
            .filter_map(|node| inner.known_peer(*node))
            .flat_map(|peer| peer.links());
        let links: Vec<Arc<Link>> = links.filter(|link| link.is_usable()).collect();
        let pays = links.iter().any(|link| link.dialled && link.is_through_edge())
            && links.iter().flat_map(|link| &link.far).all(|far| far.ours.is_metered);
        ports.retain(|port| pays && !port.is_metered);
    }
    ports
}

async fn attempt(inner: Arc<Inner>, port: &Port, edge: &str, node: NodeId) -> Outcome {
    let (Some(tcp), Some(peer)) = (&port.tcp, inner.peer(node)) else {
        return Outcome::EdgeUnreachable;
    };
    let resolved = timeout(RESOLVE_TIMEOUT, inner.resolver.resolve(edge)).await;
    for address in resolved.into_iter().flatten().flatten() {
        let Ok(tunnel) = tcp.connect(address, Some(node)).await else {
            continue;
        };
        let far = Some(WanState::new(port.end(), Some(end(false)), true));
        match dial::handshake(&inner, node, (&tunnel.endpoint, &tcp.client_config), address, far).await {
            Ok(link) => {
                tracing::info!(%node, edge, uplink = &*port.name, "connected to another site through an edge");
                inner.install(&peer, &link);
                tokio::spawn(async move {
                    run_link(&inner, &link).await;
                    inner.uninstall(&peer, &link);
                    drop(tunnel);
                });
                return Outcome::Connected;
            }
            Err(failure) => {
                failure.record(&inner, &peer, address);
                return Outcome::NodeUnreachable;
            }
        }
    }
    Outcome::EdgeUnreachable
}

/// These two travel in path reports, so they never change. No uplink can have such a name.
const NAME: &str = "(edge)";
const METERED_NAME: &str = "(metered edge)";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Direct paths go first, then unmetered uplinks, then metered ones, then nodes without uplinks.
const HEAD_START: Duration = Duration::from_secs(1);
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(4);
/// A site that returns dials too, so it does not wait for this.
const METERED_RETRY_MAX: Duration = Duration::from_secs(300);
/// Rounds without backoff, while the other site may be moving to another line.
const QUICK_ROUNDS: u32 = 8;
/// How long a redundant connection stays at least, and the range of the random addition.
const LINGER: Duration = Duration::from_secs(5);
const LINGER_SPREAD_MILLIS: u64 = 25_000;
