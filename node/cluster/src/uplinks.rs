//! This node's uplinks: opens their sockets, keeps connections to other sites, and publishes its addresses in the
//! directory.
//!
//! Not here: which path carries a request (`transport`), or the addresses of other nodes (`members`).

mod checks;
mod links;
mod network;
mod states;

pub use checks::checks;
pub(crate) use links::{Link, PathInfo, Waiting, connected_paths, links, waiting};
pub use links::{LinkMetrics, UplinkMetrics, WanMetrics, metrics};
pub use network::with_failover;
pub use states::{Quality, UplinkState, states};

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use admin_error::AdminError;
use admin_types as api;
use core_types::{BoxFuture, NodeId, SiteId};
use state::rows::NodeUplink;
use state::{DirectoryOp, Outcome};
use tokio::task::JoinSet;
use tokio::time::Instant;
use transport::{PathStatus, Rpc, TcpFallback};

use crate::Cluster;
use crate::environment::Network;
use crate::error::ClusterError;
use crate::report;
use crate::sites::seal_keys;
use config::Config;

/// Opens the sockets of the uplinks that `are_open` does not name. One that cannot be opened, such as an unplugged
/// modem, is left out, and the caller tries it again later.
pub(crate) fn open(config: &Config, network: &dyn Network, are_open: &[String]) -> Vec<transport::Uplink> {
    let open = |uplink: &config::Uplink| {
        let socket = network.uplink_socket(uplink.listen, uplink.device.as_deref());
        let socket = socket.inspect_err(|error| {
            tracing::warn!(uplink = uplink.name, address = %uplink.listen, %error, "cannot open an uplink; retrying");
        });
        Some(transport::Uplink {
            name: uplink.name.clone(),
            socket: socket
                .ok()?
                .with_tcp(tcp_fallback(config, uplink.listen, uplink.device.clone())),
            is_metered: uplink.metered,
        })
    };
    let missing = config.uplinks.iter().filter(|uplink| !are_open.contains(&uplink.name));
    missing.filter_map(open).collect()
}

/// The TCP fallback of a UDP socket. It leaves the TCP port to another service of this node, which binds it later.
pub(crate) fn tcp_fallback(config: &Config, address: SocketAddr, device: Option<String>) -> TcpFallback {
    let listen = &config.listen;
    let mut services = (listen
        .clients()
        .chain(listen.configured_admin())
        .map(|(_, other)| other))
    .chain(listen.admin.is_none().then_some(config::ADMIN_DEFAULT))
    .chain(listen.metrics)
    .chain(listen.dns.iter().copied());
    let overlaps = |other: IpAddr| other == address.ip() || other.is_unspecified() || address.ip().is_unspecified();
    let listens = !services.any(|other| other.port() == address.port() && overlaps(other.ip()));
    if !listens {
        tracing::info!(%address, "another service has this TCP port; other sites reach this address by UDP only");
    }
    TcpFallback { device, listens }
}

/// The result of an inbound probe, for the admin API.
#[must_use]
pub fn inbound_status(inlet: &state::rows::Inlet) -> api::Inbound {
    api::Inbound {
        open: inlet.is_open,
        address: inlet.address.to_string(),
        seen_by: inlet.seen_by.0,
    }
}

/// The uplinks of all nodes from the directory, with the states and paths that each node reports.
pub fn of_all(cluster: &Cluster) -> BoxFuture<'_, Result<Vec<api::NodeUplinks>, AdminError>> {
    Box::pin(async move {
        let read = cluster
            .store
            .directory()
            .query(|reader| Ok((reader.nodes()?, reader.sites()?, reader.uplinks()?)));
        let (nodes, sites, uplinks) = read.await?;
        // Only another site can probe an uplink.
        let probes = match cluster.members.gateway_nodes().is_empty() {
            true => Vec::new(),
            false => cluster.store.directory().query(|reader| reader.inlets()).await?,
        };
        let inbound = |node: NodeId, uplink: &str| {
            let mut probes = probes.iter().find(|row| row.node == node)?.inlets.iter();
            probes.find(|probe| probe.uplink == uplink).map(inbound_status)
        };
        let has_others = nodes
            .iter()
            .any(|row| nodes.first().is_some_and(|first| first.site != row.site));
        let site_of = |node: NodeId| {
            let row = nodes.iter().find(|row| row.node == node)?;
            sites
                .iter()
                .find(|site| site.site == row.site)
                .map(|site| site.name.clone())
        };
        let asked = nodes.iter().map(|row| report::links(cluster, row.node));
        let drained_names = nodes.iter().map(|row| report::rests(cluster, row.node));
        let probed = nodes.iter().map(|row| states(cluster, row.node));
        let (probed, answers, drained_names, waiting) = tokio::join!(
            futures_util::future::join_all(probed),
            futures_util::future::join_all(asked),
            futures_util::future::join_all(drained_names),
            links::waiting_at_sites(cluster, &nodes, &sites)
        );
        let shown = nodes.iter().zip(answers).zip(drained_names).zip(probed);
        let shown = shown.map(|(((row, answer), drained_names), probed)| {
            let own = uplinks
                .iter()
                .find(|of| of.node == row.node)
                .map(|of| of.uplinks.as_slice());
            let links = answer.as_deref().ok();
            let paths: Option<Vec<PathInfo>> = links.map(|links| links.iter().map(|link| link.way.clone()).collect());
            let uplink = |uplink: &NodeUplink| {
                let probed = probed.iter().flatten().find(|probed| probed.name == uplink.name);
                let mut probed = probed.cloned().unwrap_or_default();
                let as_spare = probed.quality.warning(api::HealthCode::UplinkDown);
                probed.problem = probed
                    .problem
                    .take()
                    .or_else(|| as_spare.map(|text| format!("it {text}")));
                let state = match paths.as_ref().map(|paths| state_of(uplink, paths, has_others)) {
                    None => "unknown",
                    Some(_) if drained_names.contains(&uplink.name) => "rests",
                    Some(_) if probed.problem.is_some() && !probed.is_site_link => "down",
                    Some(_) if probed.is_up => "works",
                    Some(by_other_sites) => by_other_sites,
                };
                api::Uplink {
                    name: uplink.name.clone(),
                    address: uplink.address.clone(),
                    metered: uplink.is_metered,
                    inbound: inbound(row.node, &uplink.name),
                    state: state.to_owned(),
                    problem: probed.problem.filter(|_| state == "down"),
                    sent_bytes: probed.sent_bytes,
                    received_bytes: probed.received_bytes,
                }
            };
            api::NodeUplinks {
                node: row.node.0,
                name: row.name.clone(),
                site: site_of(row.node).unwrap_or_default(),
                unanswered: answer.as_ref().err().map(ToString::to_string),
                uplinks: own.unwrap_or_default().iter().map(uplink).collect(),
                waiting: waiting.get(&row.site).cloned(),
                ways: links
                    .unwrap_or_default()
                    .iter()
                    .map(|link| link.shown(site_of(link.way.node)))
                    .collect(),
            }
        });
        Ok(shown.collect())
    })
}

/// Pings each node of a site once.
pub fn ping(cluster: &Cluster, site: SiteId) -> BoxFuture<'_, Result<Vec<api::Pong>, AdminError>> {
    Box::pin(async move {
        let nodes = cluster.store.directory().query(|reader| reader.nodes()).await?;
        let asked = nodes.into_iter().filter(|row| row.site == site).map(|row| async move {
            let answer = report::ping(cluster, row.node).await;
            let peers = cluster.transport.peers_status();
            let peer = peers.iter().find(|peer| peer.node == row.node);
            let used = peer.and_then(|peer| peer.paths.iter().find(|path| path.used.is_some()));
            api::Pong {
                node: row.node.0,
                name: row.name,
                micros: answer
                    .as_ref()
                    .ok()
                    .map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)),
                unanswered: answer.err().map(|error| error.to_string()),
                uplink: used.map_or_else(String::new, |path| path.uplink.clone()),
                to: used.map_or_else(String::new, |path| path.to.clone()),
                through: peer.and_then(|peer| peer.via_relay).map(|relay| relay.0),
            }
        });
        Ok(futures_util::future::join_all(asked).await)
    })
}

/// Takes an uplink of this node out of use for `time`; zero puts it back. Returns whether the uplink exists.
pub(crate) fn drain(cluster: &Cluster, uplink: &str, time: Duration) -> bool {
    let known = cluster.uplinks.get(uplink).filter(|_| !uplink.is_empty());
    if let Some(known) = known {
        tracing::info!(uplink, ?time, "an administrator changed the drain time of an uplink");
        known.drain(time);
        if !time.is_zero() {
            cluster.transport.remove_uplink(uplink);
        }
    }
    known.is_some()
}

/// The names of this node's drained uplinks.
pub fn drained(cluster: &Cluster) -> Vec<String> {
    let drained = cluster
        .uplinks
        .all()
        .iter()
        .filter(|uplink| uplink.drained_for().is_some());
    drained.map(|uplink| uplink.spec.name.clone()).collect()
}

/// An uplink's state as far as its paths to other sites show it, in the words of the admin API.
fn state_of(uplink: &NodeUplink, paths: &[PathInfo], has_others: bool) -> &'static str {
    if paths.iter().any(|path| path.uplink == uplink.name && !path.is_silent) {
        "works"
    } else if has_others && is_needed(uplink.is_metered, paths) {
        "down"
    } else {
        "idle"
    }
}

/// Whether an uplink should have a path. A metered one is dialled only while none of its node's paths works.
fn is_needed(is_metered: bool, paths: &[PathInfo]) -> bool {
    !is_metered || paths.iter().all(|path| path.is_silent)
}

/// Starts the probes and the upkeep of the paths to other sites.
pub(crate) fn spawn_all(cluster: &Arc<Cluster>, tasks: &mut JoinSet<()>) {
    states::register(cluster);
    tasks.spawn(run(Arc::clone(cluster)));
    let cluster = Arc::clone(cluster);
    tasks.spawn(async move {
        let site_paths = |name: &str| {
            let mut working = connected_paths(&cluster);
            working.retain(|path| !path.is_silent && !path.uplink.is_empty() && !path.observed.is_empty());
            (!working.is_empty()).then(|| working.iter().any(|path| path.uplink == name))
        };
        cluster.uplinks.probe(&site_paths).await;
    });
}

/// The bytes sent and received on each path to another site, by its uplink, node and far end.
type PathTraffic = BTreeMap<(String, NodeId, String), (u64, u64)>;

/// Adds what the paths have carried since the last call to their uplinks' counters.
fn count_traffic(cluster: &Cluster, before: &mut PathTraffic) {
    let mut now = PathTraffic::new();
    for path in connected_paths(cluster) {
        let (sent, received) = now.entry((path.uplink, path.node, path.to)).or_default();
        *sent += path.sent_bytes;
        *received += path.received_bytes;
    }
    for (path, (sent, received)) in &now {
        // A new connection counts from zero.
        let last = before.get(path).filter(|last| last.0 <= *sent && last.1 <= *received);
        let last = last.copied().unwrap_or_default();
        if let Some(uplink) = cluster.uplinks.get(&path.0) {
            uplink.traffic.add(sent - last.0, received - last.1);
        }
    }
    *before = now;
}

/// Maintains the uplinks' sockets, the connections to other sites, and the published addresses. It never returns.
async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("uplinks");
    let (mut observations, mut open_at) = (BTreeMap::new(), Instant::now());
    let (mut worked, mut traffic) = (BTreeMap::new(), PathTraffic::new());
    loop {
        let run = worker.start();
        if close_dead(&cluster, &mut worked) {
            // The closed socket's address is free by the next pass.
            open_at = Instant::now() + POLL_INTERVAL / 2;
        }
        count_traffic(&cluster, &mut traffic);
        if cluster.uplinks.all().iter().any(|uplink| uplink.finish_drain()) {
            open_at = Instant::now();
        }
        if Instant::now() >= open_at {
            let left_out = [cluster.transport.uplinks(), drained(&cluster)].concat();
            for uplink in open(&cluster.config, cluster.network.as_ref(), &left_out) {
                if let Err(error) = cluster.transport.add_uplink(uplink) {
                    run.fail(&error);
                    tracing::warn!(%error, "an uplink cannot be used");
                }
            }
            open_at = Instant::now() + OPEN_AGAIN;
        }
        keep_open(&cluster);
        if let Err(error) = publish(&cluster, &mut observations).await {
            run.fail(&error);
            tracing::debug!(%error, "cannot publish this node's addresses yet");
        }
        if let Err(error) = seal_keys::rotate_if_due(&cluster).await {
            run.fail(&error);
            tracing::debug!(error = error.to_string(), "cannot rotate the site encryption key yet");
        }
        run.finish();
        worker.tick(POLL_INTERVAL).await;
    }
}

/// Closes the sockets of uplinks that have reached nothing for [`DEAD_AFTER`], so that they are opened again. A socket
/// stays dead if its device or address has disappeared and returned. Returns whether any was closed.
fn close_dead(cluster: &Cluster, worked: &mut BTreeMap<String, Instant>) -> bool {
    if cluster.members.gateway_nodes().is_empty() {
        // With a single site, silence proves nothing, and a new site's first node may connect at any time.
        worked.clear();
        return false;
    }
    let (paths, now, mut closed) = (connected_paths(cluster), Instant::now(), false);
    for uplink in &cluster.config.uplinks {
        let since = worked.entry(uplink.name.clone()).or_insert(now);
        let is_used = paths.iter().any(|path| path.uplink == uplink.name && !path.is_silent);
        let is_up = cluster
            .uplinks
            .get(&uplink.name)
            .is_some_and(|line| line.state() == uplink::State::Up);
        // Behind NAT, the one path through an edge may be at another node.
        let is_used = is_used || (is_up && !cluster.uplinks.edges().is_empty());
        if is_used || !is_needed(uplink.metered, &paths) || drained(cluster).contains(&uplink.name) {
            *since = now;
        } else if now.duration_since(*since) >= DEAD_AFTER {
            cluster.transport.remove_uplink(&uplink.name);
            (*since, closed) = (now, true);
        }
    }
    closed
}

/// Keeps connections to two nodes of each other site, so that no request waits for a handshake.
fn keep_open(cluster: &Cluster) {
    if !keeps_open(cluster) {
        return;
    }
    for gateways in cluster.members.gateway_nodes() {
        for node in gateways.into_iter().take(GATEWAYS) {
            // The transport dials a node whenever it is asked about it.
            let _ = cluster.transport.is_reachable(node);
        }
    }
}

/// A node without uplinks leaves the connections to its site's gateways, if there are any.
fn keeps_open(cluster: &Cluster) -> bool {
    !cluster.config.uplinks.is_empty() || !cluster.members.has_gateway()
}

/// Writes this node's cluster address and uplinks to the directory, if they have changed.
async fn publish(cluster: &Cluster, observations: &mut BTreeMap<String, ObservedAddress>) -> Result<(), ClusterError> {
    let (this, directory) = (cluster.identity.node(), cluster.store.directory());
    let read = directory
        .query(|reader| Ok((reader.node(this)?, reader.uplinks()?)))
        .await;
    let (row, known) = read?;
    // A node that has just joined does not have the directory yet.
    let Some(row) = row else { return Ok(()) };
    let known = known.into_iter().find(|row| row.node == this);
    let known = known.map(|row| row.uplinks).unwrap_or_default();
    if !cluster.config.uplinks.is_empty() {
        let peers = cluster.transport.peers_status();
        learn(observations, peers.iter().flat_map(|peer| &peer.paths));
    }
    let uplinks = uplinks_of(&cluster.config, observations, &known);
    let mut ops = Vec::new();
    if let Some(address) = cluster
        .config
        .advertised()
        .filter(|address| *address != row.address && is_dialable(address))
    {
        tracing::info!(address, before = row.address, "this node's advertised address changed");
        ops.push(DirectoryOp::SetNodeAddress { node: this, address });
    }
    if uplinks != known {
        tracing::info!(?uplinks, "the uplinks of this node changed");
        ops.push(DirectoryOp::SetUplinks { node: this, uplinks });
    }
    for op in ops {
        let outcome = directory.propose(op).await?;
        if let Outcome::Refused(refusal) = outcome {
            tracing::warn!(%refusal, "the directory refuses the addresses in this node's configuration");
            return Err(refusal.into());
        }
    }
    Ok(())
}

/// The uplinks as the directory should have them. `known` is what it has now.
fn uplinks_of(
    config: &Config,
    observations: &BTreeMap<String, ObservedAddress>,
    known: &[NodeUplink],
) -> Vec<NodeUplink> {
    let uplink = |uplink: &config::Uplink| {
        let advertised = uplink.advertised.as_deref();
        let address = match advertised.and_then(|address| address.strip_prefix(':')) {
            None => advertised.map(str::to_owned),
            Some(port) => {
                let seen = observations
                    .get(&uplink.name)
                    .map(|observation| address_with(observation.address, port));
                // After a restart no peer has reported the address yet, and it has probably not changed.
                let before = known.iter().find(|known| known.name == uplink.name);
                seen.or_else(|| before.and_then(|before| before.address.clone()))
            }
        };
        NodeUplink {
            name: uplink.name.clone(),
            address,
            is_metered: uplink.metered,
        }
    };
    config.uplinks.iter().map(uplink).collect()
}

fn address_with(address: IpAddr, port: &str) -> String {
    match address {
        IpAddr::V4(address) => format!("{address}:{port}"),
        IpAddr::V6(address) => format!("[{address}]:{port}"),
    }
}

/// Whether a peer could dial an address. It cannot dial a wildcard or port 0.
fn is_dialable(address: &str) -> bool {
    address
        .parse::<SocketAddr>()
        .map_or(true, |address| !address.ip().is_unspecified() && address.port() != 0)
}

/// Where other sites see an uplink of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ObservedAddress {
    address: IpAddr,
    /// A different address that only the last pass has seen.
    next: Option<IpAddr>,
}

/// Records the addresses that other sites see. A new address replaces the known one after two passes in a row.
fn learn<'a>(observations: &mut BTreeMap<String, ObservedAddress>, paths: impl Iterator<Item = &'a PathStatus>) {
    let mut votes: BTreeMap<&str, BTreeMap<IpAddr, usize>> = BTreeMap::new();
    for path in paths.filter(|path| !path.is_silent) {
        if let Ok(observed) = path.observed.parse::<SocketAddr>() {
            let votes = votes.entry(&path.uplink).or_default();
            *votes.entry(observed.ip().to_canonical()).or_default() += 1;
        }
    }
    for (uplink, votes) in votes {
        let known = observations.get(uplink).map(|observation| observation.address);
        let most = votes
            .iter()
            .max_by_key(|(_, count)| **count)
            .map(|(address, _)| *address);
        // The known address stays while any peer sees it, because an uplink may have one of each family.
        let Some(address) = known.filter(|known| votes.contains_key(known)).or(most) else {
            continue;
        };
        let observation = observations
            .entry(uplink.to_owned())
            .or_insert(ObservedAddress { address, next: None });
        if observation.address == address {
            observation.next = None;
        } else if observation.next == Some(address) {
            *observation = ObservedAddress { address, next: None };
        } else {
            observation.next = Some(address);
        }
    }
}

/// How long an uplink may reach nothing before its socket is opened again.
const DEAD_AFTER: Duration = Duration::from_secs(180);
/// Between two attempts to open an uplink.
const OPEN_AGAIN: Duration = Duration::from_secs(30);
/// Between two passes. It is well below the time after which the transport closes an unused connection.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Nodes of each other site to which a connection is kept. Two, so that one may fail.
const GATEWAYS: usize = 2;

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn path(uplink: &str, observed: &str) -> PathStatus {
        PathStatus {
            uplink: uplink.to_owned(),
            to: String::new(),
            remote: String::new(),
            observed: observed.to_owned(),
            is_silent: false,
            is_lossy: false,
            condition: transport::Condition::Up,
            loss_permille: 0,
            failures: 0,
            is_metered: false,
            is_tcp: false,
            rtt: Duration::ZERO,
            sent_bytes: 0,
            received_bytes: 0,
            used: None,
        }
    }

    #[test]
    fn an_address_that_changed_counts_when_it_is_seen_twice() {
        let config = "data_dir = \"/x\"\n[listen]\n[[uplink]]\nname = \"dsl\"\nlisten = \"192.0.2.1:7433\"\nadvertised = \":7500\"\n";
        let config = Config::parse(config, std::path::Path::new("c"), std::iter::empty()).unwrap();
        let mut observations = BTreeMap::new();
        let published = |observations: &BTreeMap<String, ObservedAddress>, known: &[NodeUplink]| {
            uplinks_of(&config, observations, known).remove(0).address
        };
        assert_eq!(published(&observations, &[]), None);
        learn(
            &mut observations,
            [path("dsl", "198.51.100.1:4242"), path("other", "9.9.9.9:1")].iter(),
        );
        assert_eq!(published(&observations, &[]).as_deref(), Some("198.51.100.1:7500"));
        let known = uplinks_of(&config, &observations, &[]);
        assert_eq!(
            published(&BTreeMap::new(), &known).as_deref(),
            Some("198.51.100.1:7500")
        );
        let moved = [
            path("dsl", "[2001:db8::7]:4242"),
            path("dsl", "[2001:db8::7]:4242"),
            path("dsl", "198.51.100.1:4242"),
        ];
        for _ in 0..3 {
            learn(&mut observations, moved.iter());
        }
        assert_eq!(
            published(&observations, &known).as_deref(),
            Some("198.51.100.1:7500"),
            "it is still there"
        );
        let moved = &moved[..2];
        learn(&mut observations, moved.iter());
        assert_eq!(published(&observations, &known).as_deref(), Some("198.51.100.1:7500"));
        learn(&mut observations, moved.iter());
        assert_eq!(published(&observations, &known).as_deref(), Some("[2001:db8::7]:7500"));
    }

    #[test]
    fn an_address_that_cannot_be_dialled_is_not_published() {
        for (address, leads) in [
            ("0.0.0.0:7433", false),
            ("[::]:7433", false),
            ("10.0.0.1:0", false),
            ("10.0.0.1:1", true),
            ("host:1", true),
        ] {
            assert_eq!(is_dialable(address), leads, "{address}");
        }
    }
}
