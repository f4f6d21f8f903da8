//! Keeps this node's report current: its public addresses, and whether mail gets in at each.
//!
//! The best evidence is an SMTP greeting that a node of another site receives. Without it, an uplink must reach a
//! server on the Internet, and the router must still forward a connection from the inside. An address without evidence
//! against it counts as open.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use core_types::NodeId;
use directory::is_reserved_name;
use futures_util::future::{join, join_all};
use hickory_proto::rr::{Name, RData, RecordType};
use outbound::Outbound;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use transport::{PathStatus, Rpc};

use crate::addresses::{Endpoint, NodeAddresses};
use crate::discovery::{self, Findings};
use crate::peers::{self, Report};
use crate::record::{ancestors, parse_name, plain};
use crate::stored::Snapshot;
use crate::{Zones, workers};

/// Between the starts of two rounds. A failure is known after at most two.
const INTERVAL: Duration = Duration::from_secs(8);
/// For one connection, with the greeting. A failed probe is repeated once.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(2500);
/// For resolving a name of the configuration.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two lookups of those names, while only `everpost domain dns` needs the result.
const IDLE_RESOLVE_INTERVAL: Duration = Duration::from_secs(3600);
/// Good rounds in a row after which an address returns.
const ROUNDS_TO_RETURN: u8 = 2;
/// Nodes of other sites that probe an address, and servers that an uplink is tried against before it counts as down.
const WITNESSES: usize = 3;

/// The result of a connection to the SMTP port; the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Greeting {
    Received,
    Refused,
    Silence,
}

/// The results of one round for one address.
#[derive(Debug, Default)]
struct Evidence {
    /// From nodes of other sites.
    remote: Vec<(NodeId, Greeting)>,
    /// From this node, through the router.
    hairpin: Option<Greeting>,
    /// Whether the uplink reaches the Internet.
    gets_out: Option<bool>,
}

/// What earlier rounds found.
#[derive(Default)]
struct History {
    /// Who has been greeted at which address. Many ISPs drop port 25, and many routers forward nothing from the inside,
    /// so a failure counts only where the same probe has worked before.
    greeted: BTreeSet<(NodeId, IpAddr)>,
    /// The closed addresses, each with the good rounds that it still needs.
    closed: BTreeMap<IpAddr, u8>,
}

impl History {
    fn is_open(&mut self, this: NodeId, address: IpAddr, evidence: &Evidence) -> bool {
        let all = evidence
            .remote
            .iter()
            .copied()
            .chain(evidence.hairpin.map(|greeting| (this, greeting)));
        let greeted = all.filter(|(_, greeting)| *greeting == Greeting::Received);
        self.greeted.extend(greeted.map(|(node, _)| (node, address)));
        let counts = |(node, greeting): &&(NodeId, Greeting)| {
            let is_alike = |(by, at): &(NodeId, IpAddr)| by == node && at.is_ipv6() == address.is_ipv6();
            *greeting != Greeting::Silence || self.greeted.iter().any(is_alike)
        };
        if let Some(best) = evidence
            .remote
            .iter()
            .filter(counts)
            .map(|(_, greeting)| *greeting)
            .min()
        {
            return best == Greeting::Received;
        }
        let hairpin_fails = evidence.hairpin.is_some_and(|greeting| greeting != Greeting::Received);
        evidence.gets_out != Some(false) && !(hairpin_fails && self.greeted.contains(&(this, address)))
    }

    /// Takes a round's verdict for each address that was probed.
    fn note(&mut self, verdicts: &BTreeMap<IpAddr, bool>) {
        self.closed.retain(|address, rounds| {
            *rounds = rounds.saturating_sub(1);
            *rounds > 0 && verdicts.contains_key(address)
        });
        let failed = verdicts.iter().filter(|(_, is_open)| !**is_open);
        self.closed
            .extend(failed.map(|(address, _)| (*address, ROUNDS_TO_RETURN)));
    }
}

pub(crate) async fn run(zones: Arc<Zones>) {
    let worker = zones.cluster.workers.register("dns-probes");
    let (mut findings, mut history) = (Findings::default(), History::default());
    loop {
        let Some(snapshot) = zones.snapshot() else {
            sleep(workers::INTERVAL / 10).await;
            continue;
        };
        let (next, run) = (Instant::now() + INTERVAL, worker.start());
        let paths = zones
            .cluster
            .transport
            .peers_status()
            .into_iter()
            .flat_map(|peer| peer.paths);
        let paths: Vec<PathStatus> = paths
            .filter(|path| !path.is_silent && !path.uplink.is_empty())
            .collect();
        discover(&zones, &snapshot, &paths, &mut findings).await;
        let own = discovery::addresses(&zones.cluster.config, &findings);
        publish(&zones, &own, &history);
        let view = peers::view(&zones, &snapshot);
        let is_published = view
            .addresses
            .iter()
            .any(|one| one.takes_mail && own.endpoints.contains(&one.endpoint));
        let before = BTreeSet::from_iter(history.closed.keys().copied());
        // A single address is in every answer anyway.
        let verdicts = match zones.is_following(&snapshot) && is_published && view.all().len() > 1 {
            true => round(&zones, &snapshot, &paths, &own.endpoints, &mut history).await,
            false => BTreeMap::new(),
        };
        history.note(&verdicts);
        if history.closed.keys().ne(&before) {
            let closed = Vec::from_iter(history.closed.keys());
            tracing::info!(?closed, "the addresses of this node that let no mail in changed");
        }
        publish(&zones, &own, &history);
        run.finish();
        sleep_until(next).await;
    }
}

async fn discover(zones: &Zones, snapshot: &Snapshot, paths: &[PathStatus], findings: &mut Findings) {
    let config = &zones.cluster.config;
    findings.interfaces = zones.cluster.network.local_addresses();
    for uplink in &config.uplinks {
        let own = paths.iter().filter(|path| path.uplink == uplink.name);
        let seen = own.filter_map(|path| Some(path.observed.parse::<SocketAddr>().ok()?.ip().to_canonical()));
        let seen: Vec<IpAddr> = seen.collect();
        let stored = snapshot.uplinks.get(&(zones.node(), uplink.name.clone()));
        let known = findings.observed.get(&uplink.name).or(stored).copied();
        let votes = |address: &IpAddr| {
            (
                seen.iter().filter(|one| *one == address).count(),
                Some(*address) == known,
            )
        };
        if let Some(address) = seen.iter().copied().max_by_key(votes).or(known) {
            findings.observed.insert(uplink.name.clone(), address);
        }
    }
    let is_following = zones.is_following(snapshot);
    let is_due = is_following
        || !snapshot.is_check_off
        || findings
            .resolved_at
            .is_none_or(|at| at.elapsed() >= IDLE_RESOLVE_INTERVAL);
    let mut lookups = Vec::new();
    for name in discovery::names(config) {
        // Until DNS answers, the address is the one from before the start.
        let stored = snapshot
            .nodes
            .get(&zones.node())
            .into_iter()
            .flat_map(|(_, node)| &node.endpoints);
        let stored = stored.filter(|endpoint| endpoint.resolved_from.as_ref() == Some(&name));
        let stored = stored.map(|endpoint| endpoint.address).collect();
        findings.resolved.entry(name.clone()).or_insert(stored);
        if is_due && (is_following || !is_reserved_name(&name)) {
            findings.resolved_at = Some(Instant::now());
            lookups.push(async move { (timeout(RESOLVE_TIMEOUT, zones.dns.addresses(&name)).await, name) });
        }
    }
    let primary = snapshot.names.as_ref().map(|names| names.client.as_str());
    for (answer, name) in join_all(lookups).await {
        // The primary name has the addresses of all nodes.
        if let Ok(Ok(found)) = answer
            && !found.known.is_empty()
            && !(is_following && primary == Some(&name))
        {
            findings.resolved.insert(name, found.known.into_iter().collect());
        }
    }
}

fn publish(zones: &Zones, own: &NodeAddresses, history: &History) {
    let drained = cluster::uplinks::resting(&zones.cluster);
    let is_drained = |endpoint: &Endpoint| endpoint.uplink.as_ref().is_some_and(|name| drained.contains(name));
    let open = own
        .endpoints
        .iter()
        .filter(|one| !is_drained(one) && !history.closed.contains_key(&one.address));
    let report = Report {
        addresses: own.clone(),
        open: open.map(|endpoint| endpoint.address).collect(),
        update_errors: Vec::new(),
    };
    zones.shared().reports.insert(zones.node(), (Instant::now(), report));
}

/// Probes the addresses. Returns whether each is open.
async fn round(
    zones: &Zones,
    snapshot: &Snapshot,
    paths: &[PathStatus],
    endpoints: &[Endpoint],
    history: &mut History,
) -> BTreeMap<IpAddr, bool> {
    history
        .greeted
        .retain(|(_, address)| endpoints.iter().any(|one| one.address == *address));
    history
        .greeted
        .extend(snapshot.inlets.iter().filter(|(node, _)| *node != zones.node()));
    let sites = zones.cluster.members.gateway_nodes().into_iter();
    let witnesses = sites.filter_map(|nodes| {
        nodes
            .into_iter()
            .find(|node| zones.cluster.transport.is_reachable(*node))
    });
    let witnesses: Vec<NodeId> = witnesses.take(WITNESSES).collect();
    let targets = match snapshot.probe_targets.is_empty() {
        true => &snapshot.parent_servers,
        false => &snapshot.probe_targets,
    };
    let inbound: Vec<&Endpoint> = endpoints.iter().filter(|one| !one.is_outbound_only).collect();
    let has_unmetered = inbound
        .iter()
        .any(|one| !one.is_metered && !history.closed.contains_key(&one.address));
    let mut probes = Vec::new();
    for endpoint in inbound.into_iter().filter(|one| !(one.is_metered && has_unmetered)) {
        let witnesses = &witnesses;
        probes.push(async move {
            let (mut evidence, gets_out) = join(
                gets_in(zones, endpoint, witnesses),
                gets_out(zones, endpoint, paths, targets),
            )
            .await;
            evidence.gets_out = gets_out;
            (endpoint.address, evidence)
        });
    }
    let mut verdicts = BTreeMap::new();
    for (address, evidence) in join_all(probes).await {
        *verdicts.entry(address).or_default() |= history.is_open(zones.node(), address, &evidence);
    }
    verdicts
}

async fn gets_in(zones: &Zones, endpoint: &Endpoint, witnesses: &[NodeId]) -> Evidence {
    let (address, mut evidence) = (endpoint.address, Evidence::default());
    for _ in 0..2 {
        if !witnesses.is_empty() {
            let ask = |node: NodeId| async move { Some((node, peers::probe(zones, node, address).await?)) };
            let asked: Vec<_> = witnesses.iter().copied().map(ask).collect();
            evidence.remote = join_all(asked).await.into_iter().flatten().collect();
        } else if endpoint.is_configured {
            let to = SocketAddr::new(address, zones.cluster.config.relay.port);
            evidence.hairpin = Some(greeting(outbound(zones, endpoint).as_ref(), to).await);
        }
        let best = evidence.remote.iter().map(|(_, greeting)| *greeting).min();
        if best.or(evidence.hairpin) == Some(Greeting::Received) {
            break;
        }
    }
    evidence
}

async fn gets_out(zones: &Zones, endpoint: &Endpoint, paths: &[PathStatus], targets: &[SocketAddr]) -> Option<bool> {
    let uplink = endpoint.uplink.as_ref()?;
    if paths.iter().any(|path| path.uplink == *uplink) {
        return Some(true);
    }
    let mut targets = targets.to_vec();
    targets.retain(|target| target.is_ipv6() == endpoint.address.is_ipv6());
    if targets.is_empty() {
        // If no uplink reaches another site, the fault may be at that site.
        return (!paths.is_empty() && !endpoint.is_metered).then_some(false);
    }
    let first = usize::from(u16::from_le_bytes(zones.cluster.entropy.bytes())) % targets.len();
    targets.rotate_left(first);
    let outbound = &outbound(zones, endpoint);
    let connects = |to: SocketAddr| async move { matches!(timeout(TIMEOUT, outbound.connect(to)).await, Ok(Ok(_))) };
    if connects(*targets.first()?).await {
        return Some(true);
    }
    let again: Vec<_> = targets.into_iter().rev().take(WITNESSES).map(connects).collect();
    Some(join_all(again).await.contains(&true))
}

fn outbound(zones: &Zones, endpoint: &Endpoint) -> Arc<dyn Outbound> {
    let (config, network) = (&zones.cluster.config, &zones.cluster.network);
    match config
        .uplinks
        .iter()
        .find(|uplink| Some(&uplink.name) == endpoint.uplink.as_ref())
    {
        Some(uplink) => network.uplink_outbound(uplink.listen.ip(), uplink.device.as_deref()),
        None => network.outbound(),
    }
}

/// The ways to the Internet: the system's route, which may lead into a dead line, and the uplinks that work.
pub(crate) fn routes(zones: &Zones) -> Vec<Arc<dyn Outbound>> {
    let own = zones
        .shared()
        .reports
        .get(&zones.node())
        .map(|(_, report)| report.clone());
    let Report { addresses, open, .. } = own.unwrap_or_default();
    let mut uplinks = addresses.endpoints;
    uplinks.retain(|one| one.uplink.is_some() && open.contains(&one.address));
    if uplinks.iter().any(|one| !one.is_metered) {
        uplinks.retain(|one| !one.is_metered);
    }
    let uplinks = uplinks.iter().map(|endpoint| outbound(zones, endpoint));
    std::iter::once(zones.cluster.network.outbound())
        .chain(uplinks)
        .collect()
}

/// Probes an address of another site over every route.
pub(crate) async fn for_other_site(zones: &Zones, address: IpAddr) -> Greeting {
    let to = SocketAddr::new(address, zones.cluster.config.relay.port);
    let probe = |route: Arc<dyn Outbound>| async move { greeting(route.as_ref(), to).await };
    let probes: Vec<_> = routes(zones).into_iter().map(probe).collect();
    join_all(probes).await.into_iter().min().unwrap_or(Greeting::Silence)
}

async fn greeting(outbound: &dyn Outbound, to: SocketAddr) -> Greeting {
    let talk = async {
        let (mut stream, mut line) = (outbound.connect(to).await?, [0; 512]);
        let length = stream.read(&mut line).await?;
        let is_ready = length > 0 && line.starts_with(b"2");
        // The reply is awaited so that the server sees an orderly end.
        if is_ready && stream.write_all(b"QUIT\r\n").await.is_ok() {
            let _ = timeout(TIMEOUT / 5, stream.read(&mut line)).await;
        }
        std::io::Result::Ok(is_ready)
    };
    match timeout(TIMEOUT, talk).await {
        Ok(Ok(true)) => Greeting::Received,
        Ok(Ok(false)) => Greeting::Refused,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Greeting::Refused,
        _ => Greeting::Silence,
    }
}

/// The name servers of the zone above the cluster's own, such as those of `org`. They are outside, always there, and
/// needed for mail to arrive in any case.
pub(crate) async fn parent_servers(zones: &Zones, snapshot: &Snapshot) -> Option<Vec<SocketAddr>> {
    let primary = parse_name(snapshot.names.as_ref()?.client.as_str()).ok()?;
    let domains = snapshot.domains.values().map(|domain| &domain.name);
    let own = domains.filter(|name| name.zone_of(&primary)).min().cloned();
    let parents: Vec<Name> = ancestors(&own.unwrap_or_else(|| primary.base_name())).skip(1).collect();
    for parent in parents {
        let mut records = zones.dns.lookup(&plain(&parent), RecordType::NS).await.ok()?.records;
        records.sort();
        let mut servers = Vec::new();
        for record in records.into_iter().take(2 * WITNESSES) {
            if let RData::NS(host) = record
                && let Ok(found) = zones.dns.addresses(&plain(&host.0)).await
            {
                servers.extend(found.known.into_iter().map(|address| SocketAddr::new(address, 53)));
            }
        }
        servers.retain(|server| outbound::is_public(server.ip()));
        servers.sort();
        if !servers.is_empty() {
            return Some(servers);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::Greeting::{Received, Refused, Silence};
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    fn judge(history: &mut History, remote: &[Greeting], hairpin: Option<Greeting>, gets_out: Option<bool>) -> bool {
        let evidence = Evidence {
            remote: (2..).map(NodeId).zip(remote.iter().copied()).collect(),
            hairpin,
            gets_out,
        };
        history.is_open(NodeId(1), ADDRESS, &evidence)
    }

    #[test]
    fn a_router_that_answers_from_the_inside_does_not_hide_a_dead_line() {
        assert!(!judge(&mut History::default(), &[], Some(Received), Some(false)));
        assert!(judge(&mut History::default(), &[], None, None));
    }

    #[test]
    fn a_probe_through_the_router_counts_once_it_has_worked() {
        let history = &mut History::default();
        let verdicts = [Refused, Received, Refused].map(|hairpin| judge(history, &[], Some(hairpin), Some(true)));
        assert_eq!(verdicts, [true, true, false]);
    }

    #[test]
    fn silence_counts_only_from_a_site_that_was_greeted_before() {
        let history = &mut History::default();
        assert!(judge(history, &[Silence], None, Some(true)));
        assert!(!judge(history, &[Refused], None, Some(true)));
        assert!(judge(history, &[Received, Refused], None, Some(false)));
        assert!(!judge(history, &[Silence], None, Some(true)));
    }

    #[test]
    fn an_address_leaves_at_once_and_returns_after_two_good_rounds() {
        let mut history = History::default();
        let closed = [true, false, true, false, true, true].map(|is_open| {
            history.note(&BTreeMap::from([(ADDRESS, is_open)]));
            history.closed.contains_key(&ADDRESS)
        });
        assert_eq!(closed, [false, true, true, true, true, false]);
    }
}
