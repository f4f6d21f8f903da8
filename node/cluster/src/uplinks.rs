//! This node's uplinks: opening them, keeping the ways to other sites open, and saying in the directory how this node is reached.
//!
//! Not here: which of them carries what (`transport`); how other nodes are reached (`members`).

mod checks;
mod links;
mod network;
mod states;

pub use checks::checks;
pub(crate) use links::{Link, PathInfo, Waiting, links, waiting, ways};
pub use links::{LinkMetrics, UplinkMetrics, WanMetrics, metrics};
pub use network::with_failover;
pub use states::{UplinkState, states};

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
use crate::report;
use crate::sites::seal_keys;
use config::Config;

/// The sockets of the uplinks that are not open yet. One that cannot be opened now (a device that is not there, an address that is still
/// to come) keeps nothing else from working, and is tried again.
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

/// The uplinks of all nodes as the directory has them, and how each node says that its ways are.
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
        let rests = nodes.iter().map(|row| report::rests(cluster, row.node));
        let probed = nodes.iter().map(|row| states(cluster, row.node));
        let (probed, answers, rests, waiting) = tokio::join!(
            futures_util::future::join_all(probed),
            futures_util::future::join_all(asked),
            futures_util::future::join_all(rests),
            links::waiting_at_sites(cluster, &nodes, &sites)
        );
        let shown = nodes.iter().zip(answers).zip(rests).zip(probed);
        let shown = shown.map(|(((row, answer), rests), probed)| {
            let own = uplinks
                .iter()
                .find(|of| of.node == row.node)
                .map(|of| of.uplinks.as_slice());
            let links = answer.as_deref().ok();
            let ways: Option<Vec<PathInfo>> = links.map(|links| links.iter().map(|link| link.way.clone()).collect());
            let uplink = |uplink: &NodeUplink| {
                let probed = probed.iter().flatten().find(|probed| probed.name == uplink.name);
                let probed = probed.cloned().unwrap_or_default();
                let state = match ways.as_ref().map(|ways| state_of(uplink, ways, has_others)) {
                    None => "unknown",
                    Some(_) if rests.contains(&uplink.name) => "rests",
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

/// Asks each node of a site once.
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

/// Has an uplink of this node rest for a while, or puts it back; whether there is such an uplink.
pub(crate) fn rest(cluster: &Cluster, uplink: &str, time: Duration) -> bool {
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

/// The uplinks of this node that rest.
pub fn resting(cluster: &Cluster) -> Vec<String> {
    let drained = cluster
        .uplinks
        .all()
        .iter()
        .filter(|uplink| uplink.drained_for().is_some());
    drained.map(|uplink| uplink.spec.name.clone()).collect()
}

/// How an uplink is, by the ways that go over it.
fn state_of(uplink: &NodeUplink, ways: &[PathInfo], has_others: bool) -> &'static str {
    if ways.iter().any(|way| way.uplink == uplink.name && !way.is_silent) {
        "works"
    } else if has_others && is_needed(uplink.is_metered, ways) {
        "down"
    } else {
        "idle"
    }
}

/// Whether an uplink should lead anywhere, by all ways of its node: a metered one is dialled only where nothing else does.
fn is_needed(is_metered: bool, ways: &[PathInfo]) -> bool {
    !is_metered || ways.iter().all(|way| way.is_silent)
}

/// Starts the probes and the upkeep of the paths to other sites.
pub(crate) fn spawn_all(cluster: &Arc<Cluster>, tasks: &mut JoinSet<()>) {
    states::register(cluster);
    tasks.spawn(run(Arc::clone(cluster)));
    let cluster = Arc::clone(cluster);
    tasks.spawn(async move {
        let site_paths = |name: &str| {
            let mut working = ways(&cluster);
            working.retain(|way| !way.is_silent && !way.uplink.is_empty() && !way.observed.is_empty());
            (!working.is_empty()).then(|| working.iter().any(|way| way.uplink == name))
        };
        cluster.uplinks.probe(&site_paths).await;
    });
}

/// The bytes sent and received on each path to another site, by its uplink, node and far end.
type PathTraffic = BTreeMap<(String, NodeId, String), (u64, u64)>;

/// Adds what the paths have carried since the last call to their uplinks' counters.
fn count_traffic(cluster: &Cluster, before: &mut PathTraffic) {
    let mut now = PathTraffic::new();
    for way in ways(cluster) {
        let (sent, received) = now.entry((way.uplink, way.node, way.to)).or_default();
        *sent += way.sent_bytes;
        *received += way.received_bytes;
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

/// Looks after the ways to other sites for ever.
async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("uplinks");
    let (mut sightings, mut open_at) = (BTreeMap::new(), Instant::now());
    let (mut worked, mut traffic) = (BTreeMap::new(), PathTraffic::new());
    loop {
        let run = worker.start();
        if close_dead(&cluster, &mut worked) {
            // At the next look its address is free.
            open_at = Instant::now() + POLL_INTERVAL / 2;
        }
        count_traffic(&cluster, &mut traffic);
        if cluster.uplinks.all().iter().any(|uplink| uplink.finish_drain()) {
            open_at = Instant::now();
        }
        if Instant::now() >= open_at {
            let left_out = [cluster.transport.uplinks(), resting(&cluster)].concat();
            for uplink in open(&cluster.config, cluster.network.as_ref(), &left_out) {
                if let Err(error) = cluster.transport.add_uplink(uplink) {
                    run.fail(&error);
                    tracing::warn!(%error, "an uplink cannot be used");
                }
            }
            open_at = Instant::now() + OPEN_AGAIN;
        }
        keep_open(&cluster);
        if let Err(error) = publish(&cluster, &mut sightings).await {
            run.fail(&error);
            tracing::debug!(error, "how this node is reached was not written down yet");
        }
        if let Err(error) = seal_keys::rotate_if_due(&cluster).await {
            run.fail(&error);
            tracing::debug!(error = error.to_string(), "what crosses sites has no new key yet");
        }
        run.finish();
        worker.tick(POLL_INTERVAL).await;
    }
}

/// Closes the sockets of uplinks by which nothing has been reached for long, so that they are opened anew: the device or the address to
/// which one is bound may have gone and come again. Returns whether there was any.
fn close_dead(cluster: &Cluster, worked: &mut BTreeMap<String, Instant>) -> bool {
    if cluster.members.gateway_nodes().is_empty() {
        // Nobody is there yet who could be reached, and the first node of another site may come at any time.
        worked.clear();
        return false;
    }
    let (ways, now, mut closed) = (ways(cluster), Instant::now(), false);
    for uplink in &cluster.config.uplinks {
        let since = worked.entry(uplink.name.clone()).or_insert(now);
        let is_used = ways.iter().any(|way| way.uplink == uplink.name && !way.is_silent);
        let is_up = cluster
            .uplinks
            .get(&uplink.name)
            .is_some_and(|line| line.state() == uplink::State::Up);
        // Behind NAT, the one path through an edge may be at another node.
        let is_used = is_used || (is_up && !cluster.uplinks.edges().is_empty());
        if is_used || !is_needed(uplink.metered, &ways) || resting(cluster).contains(&uplink.name) {
            *since = now;
        } else if now.duration_since(*since) >= DEAD_AFTER {
            cluster.transport.remove_uplink(&uplink.name);
            (*since, closed) = (now, true);
        }
    }
    closed
}

/// Keeps connections to two nodes of each other site, so that nothing has to wait for one. A node without uplinks leaves that to
/// those of its site that have some, where there are any.
fn keep_open(cluster: &Cluster) {
    if !keeps_open(cluster) {
        return;
    }
    for doors in cluster.members.gateway_nodes() {
        for node in doors.into_iter().take(GATEWAYS) {
            // To ask is to want it.
            let _ = cluster.transport.is_reachable(node);
        }
    }
}

fn keeps_open(cluster: &Cluster) -> bool {
    !cluster.config.uplinks.is_empty() || !cluster.members.has_gateway()
}

/// Brings the directory to what is so.
async fn publish(cluster: &Cluster, sightings: &mut BTreeMap<String, ObservedAddress>) -> Result<(), String> {
    let (this, directory) = (cluster.identity.node(), cluster.store.directory());
    let read = directory
        .query(|reader| Ok((reader.node(this)?, reader.uplinks()?)))
        .await;
    let (row, known) = read.map_err(|error| error.to_string())?;
    // One that has just joined does not have the directory yet.
    let Some(row) = row else { return Ok(()) };
    let known = known.into_iter().find(|row| row.node == this);
    let known = known.map(|row| row.uplinks).unwrap_or_default();
    if !cluster.config.uplinks.is_empty() {
        let peers = cluster.transport.peers_status();
        learn(sightings, peers.iter().flat_map(|peer| &peer.paths));
    }
    let uplinks = uplinks_of(&cluster.config, sightings, &known);
    let mut ops = Vec::new();
    if let Some(address) = cluster
        .config
        .advertised()
        .filter(|address| *address != row.address && is_somewhere(address))
    {
        tracing::info!(address, before = row.address, "this node's advertised address changed");
        ops.push(DirectoryOp::SetNodeAddress { node: this, address });
    }
    if uplinks != known {
        tracing::info!(?uplinks, "the uplinks of this node changed");
        ops.push(DirectoryOp::SetUplinks { node: this, uplinks });
    }
    for op in ops {
        let outcome = directory.propose(op).await.map_err(|error| error.to_string())?;
        if let Outcome::Refused(refusal) = outcome {
            tracing::warn!(%refusal, "the directory refuses the addresses in this node's configuration");
            return Err(refusal.to_string());
        }
    }
    Ok(())
}

/// The uplinks as the directory is to know them; `known` is what it says.
fn uplinks_of(config: &Config, sightings: &BTreeMap<String, ObservedAddress>, known: &[NodeUplink]) -> Vec<NodeUplink> {
    let uplink = |uplink: &config::Uplink| {
        let advertised = uplink.advertised.as_deref();
        let address = match advertised.and_then(|address| address.strip_prefix(':')) {
            None => advertised.map(str::to_owned),
            Some(port) => {
                let seen = sightings
                    .get(&uplink.name)
                    .map(|sighting| address_with(sighting.address, port));
                // After a start nobody has seen it yet: it is likely to be where it was.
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

/// Whether an address leads anywhere: a socket may listen on all of them.
fn is_somewhere(address: &str) -> bool {
    address
        .parse::<SocketAddr>()
        .map_or(true, |address| !address.ip().is_unspecified() && address.port() != 0)
}

/// Where other sites see an uplink of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ObservedAddress {
    address: IpAddr,
    /// Another address, of which the last look was the first to tell.
    next: Option<IpAddr>,
}

/// Takes over what other sites see. What is said differently than before counts when it is said twice.
fn learn<'a>(sightings: &mut BTreeMap<String, ObservedAddress>, paths: impl Iterator<Item = &'a PathStatus>) {
    let mut votes: BTreeMap<&str, BTreeMap<IpAddr, usize>> = BTreeMap::new();
    for path in paths.filter(|path| !path.is_silent) {
        if let Ok(observed) = path.observed.parse::<SocketAddr>() {
            let votes = votes.entry(&path.uplink).or_default();
            *votes.entry(observed.ip().to_canonical()).or_default() += 1;
        }
    }
    for (uplink, votes) in votes {
        let known = sightings.get(uplink).map(|sighting| sighting.address);
        let most = votes
            .iter()
            .max_by_key(|(_, count)| **count)
            .map(|(address, _)| *address);
        // As long as anybody sees the one that is known, nothing changed: an uplink may have one of each family.
        let Some(address) = known.filter(|known| votes.contains_key(known)).or(most) else {
            continue;
        };
        let sighting = sightings
            .entry(uplink.to_owned())
            .or_insert(ObservedAddress { address, next: None });
        if sighting.address == address {
            sighting.next = None;
        } else if sighting.next == Some(address) {
            *sighting = ObservedAddress { address, next: None };
        } else {
            sighting.next = Some(address);
        }
    }
}

/// How long nothing may be reached by an uplink before its socket is opened anew.
const DEAD_AFTER: Duration = Duration::from_secs(180);
/// Between two attempts to open an uplink.
const OPEN_AGAIN: Duration = Duration::from_secs(30);
/// Between two looks at how this node is reached; well within the time for which a connection is kept up.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Nodes of each other site to which a connection is kept: two, so that one may die.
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
        let mut sightings = BTreeMap::new();
        let published = |sightings: &BTreeMap<String, ObservedAddress>, known: &[NodeUplink]| {
            uplinks_of(&config, sightings, known).remove(0).address
        };
        assert_eq!(published(&sightings, &[]), None);
        learn(
            &mut sightings,
            [path("dsl", "198.51.100.1:4242"), path("other", "9.9.9.9:1")].iter(),
        );
        assert_eq!(published(&sightings, &[]).as_deref(), Some("198.51.100.1:7500"));
        let known = uplinks_of(&config, &sightings, &[]);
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
            learn(&mut sightings, moved.iter());
        }
        assert_eq!(
            published(&sightings, &known).as_deref(),
            Some("198.51.100.1:7500"),
            "it is still there"
        );
        let moved = &moved[..2];
        learn(&mut sightings, moved.iter());
        assert_eq!(published(&sightings, &known).as_deref(), Some("198.51.100.1:7500"));
        learn(&mut sightings, moved.iter());
        assert_eq!(published(&sightings, &known).as_deref(), Some("[2001:db8::7]:7500"));
    }

    #[test]
    fn an_address_that_leads_nowhere_is_not_told() {
        for (address, leads) in [
            ("0.0.0.0:7433", false),
            ("[::]:7433", false),
            ("10.0.0.1:0", false),
            ("10.0.0.1:1", true),
            ("host:1", true),
        ] {
            assert_eq!(is_somewhere(address), leads, "{address}");
        }
    }
}
