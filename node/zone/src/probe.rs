//! Keeps this node's report current: its public addresses, and whether mail gets in at each.
//!
//! The best evidence is an SMTP greeting that a node of another site receives. Without it, the uplink must not be
//! down, and the router must still forward a connection from the inside. An address without evidence against it counts
//! as open.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use core_types::NodeId;
use dns::Dns;
use futures_util::future::join_all;
use hickory_proto::rr::{Name, RData, RecordType};
use outbound::Outbound;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use transport::Rpc;
use uplink::{State, Uplink};

use crate::addresses::{Endpoint, NodeAddresses};
use crate::discovery::{self, Findings};
use crate::peers::{self, Report};
use crate::record::{ancestors, parse_name, plain};
use crate::stored::Snapshot;
use crate::{Zones, own_names, workers};

/// Between the starts of two rounds. A failure is known after at most two.
const INTERVAL: Duration = Duration::from_secs(8);
/// For one connection, with the greeting. A failed probe is repeated once.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(2500);
/// Good rounds in a row after which an address returns.
const ROUNDS_TO_RETURN: u8 = 2;
/// Nodes of other sites that probe an address.
const WITNESSES: usize = 3;
/// Name servers of the parent zone that uplinks are probed against.
const PARENT_SERVERS_MAX: usize = 6;
/// How long an edge stays in the answers without a connection: longer than a failover to another uplink takes.
const EDGE_GRACE: Duration = Duration::from_secs(20);
/// The longest pause between two tests of whether a learned address is forwarded to the cluster.
const FORWARDING_INTERVAL_MAX: Duration = Duration::from_secs(600);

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
    /// When each address of an edge lost its connection.
    edges: BTreeMap<IpAddr, Option<Instant>>,
    /// Learned addresses at which the cluster has not answered: when that was first and last tested.
    unforwarded: BTreeMap<IpAddr, (Instant, Instant)>,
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
    let (mut changes, mut known) = (zones.cluster.uplinks.changes(), BTreeSet::new());
    loop {
        // A stored address may be outdated, so the first lookup comes first.
        let Some(snapshot) = zones
            .snapshot()
            .filter(|one| one.address_lookup.is_none() || zones.shared().looked_up.is_some())
        else {
            sleep(workers::INTERVAL / 10).await;
            continue;
        };
        let (begin, run, lookup) = (Instant::now(), worker.start(), zones.shared().asked_lookup.clone());
        observe(&zones, &snapshot, &mut findings);
        own_names::resolve(&zones, &snapshot, &mut findings).await;
        test_forwarding(&zones, &snapshot, &mut findings, &mut history).await;
        let own = discovery::addresses(&zones.cluster.config, &findings);
        publish(&zones, &own, &findings, &mut history);
        zones.shared().reported_lookup = lookup;
        let view = peers::view(&zones, &snapshot);
        // Another node behind the same router may have noticed a new address first.
        zones.shared().may_have_new_address |= std::mem::replace(&mut known, view.all()) != known;
        let is_published = view
            .addresses
            .iter()
            .any(|one| one.takes_mail && own.endpoints.contains(&one.endpoint));
        let before = BTreeSet::from_iter(history.closed.keys().copied());
        // A single address is in every answer anyway.
        let verdicts = match zones.is_following(&snapshot) && is_published && view.all().len() > 1 {
            true => round(&zones, &snapshot, &own.endpoints, &mut history).await,
            false => BTreeMap::new(),
        };
        history.note(&verdicts);
        if history.closed.keys().ne(&before) {
            let closed = Vec::from_iter(history.closed.keys());
            tracing::info!(?closed, "the addresses of this node that let no mail in changed");
            zones.shared().may_have_new_address = true;
        }
        publish(&zones, &own, &findings, &mut history);
        run.finish();
        tokio::select! {
            biased;
            _ = changes.changed() => findings.resolved_at = None,
            () = zones.rediscover.notified() => {}
            () = sleep_until(begin + INTERVAL) => {}
        }
        sleep_until(begin + INTERVAL / 8).await;
    }
}

/// Notes where each uplink is seen: by the lookup, or else by most other sites, or else by an edge.
fn observe(zones: &Zones, snapshot: &Snapshot, findings: &mut Findings) {
    let (cluster, looked_up) = (&zones.cluster, zones.shared().looked_up.clone().unwrap_or_default());
    findings.interfaces = cluster.network.local_addresses();
    let paths = cluster.transport.peers_status().into_iter().flat_map(|peer| peer.paths);
    let paths = Vec::from_iter(paths.filter(|path| !path.is_silent && !path.uplink.is_empty()));
    let stored = snapshot
        .nodes
        .get(&zones.node())
        .map_or(&[][..], |(_, node)| &node.endpoints);
    for uplink in cluster.uplinks.all() {
        let name = &uplink.spec.name;
        let own = paths.iter().filter(|path| path.uplink == *name);
        let seen = own.filter_map(|path| Some(path.observed.parse::<SocketAddr>().ok()?.ip().to_canonical()));
        let seen: Vec<IpAddr> = seen.collect();
        let before = stored
            .iter()
            .find(|one| one.is_learned && one.uplink.as_deref().unwrap_or_default() == name);
        let before = before
            .filter(|_| snapshot.address_lookup.is_some())
            .map(|one| &one.address);
        let advertised = snapshot.uplinks.get(&(zones.node(), name.clone()));
        let known = findings.observed.get(name).or(before).or(advertised).copied();
        let votes = |address: &IpAddr| {
            (
                seen.iter().filter(|one| *one == address).count(),
                Some(*address) == known,
            )
        };
        let by_sites = seen.iter().copied().max_by_key(votes);
        findings.senders.extend(by_sites.map(|_| name.clone()));
        let by_lookup = looked_up.get(name).and_then(|result| result.as_ref().ok()).copied();
        let public = by_lookup.or(by_sites).filter(|address| outbound::is_public(*address));
        // Only a change is shared: an edge may see another address, or the next one first.
        if let Some(address) = public.filter(|address| Some(*address) != known || uplink.observed().is_none()) {
            uplink.set_observed(address);
        }
        // An edge is not trusted to move an address that has another source.
        let is_named = cluster
            .config
            .uplinks
            .iter()
            .any(|one| one.name == *name && one.hostname.is_some());
        let by_edge = uplink
            .observed()
            .filter(|_| !is_named && snapshot.address_lookup.is_none());
        if let Some(address) = public.or(by_edge).or(by_sites).or(known) {
            findings.observed.insert(name.clone(), address);
        }
    }
    let has_exits =
        snapshot.names.as_ref().is_some_and(|names| names.mx.len() > 1) || !cluster.uplinks.edges().is_empty();
    if has_exits || snapshot.relayed.len() == snapshot.domains.len() {
        findings.senders.clear();
    }
}

/// Tests whether the cluster answers at the learned addresses that are not published, with growing pauses.
async fn test_forwarding(zones: &Zones, snapshot: &Snapshot, findings: &mut Findings, history: &mut History) {
    let observed = findings.observed.values().filter(|_| snapshot.address_lookup.is_some());
    let observed = BTreeSet::from_iter(observed.copied().filter(|address| outbound::is_public(*address)));
    findings.forwarded.retain(|address| observed.contains(address));
    history.unforwarded.retain(|address, _| observed.contains(address));
    let own = discovery::addresses(&zones.cluster.config, findings);
    for uplink in zones.cluster.uplinks.all() {
        let Some(&address) = findings.observed.get(&uplink.spec.name) else {
            continue;
        };
        let is_published = own
            .endpoints
            .iter()
            .any(|one| one.address == address && !one.is_outbound_only);
        let (now, tested) = (Instant::now(), history.unforwarded.get(&address).copied());
        let is_due = tested.is_none_or(|(first, last)| now - last >= FORWARDING_INTERVAL_MAX.min((last - first) / 2));
        let is_candidate = observed.contains(&address) && !findings.forwarded.contains(&address);
        if is_published || !is_candidate || !is_due || uplink.spec.is_metered {
            continue;
        }
        history
            .unforwarded
            .insert(address, (tested.map_or(now, |(first, _)| first), now));
        if answers_at(zones, snapshot, &uplink.spec.name, address).await {
            findings.forwarded.insert(address);
        }
    }
}

/// Whether the cluster greets a connection to an address. A carrier may answer on port 25 itself.
pub(crate) async fn answers_at(zones: &Zones, snapshot: &Snapshot, uplink: &str, address: IpAddr) -> bool {
    let (_, host) = hairpin(zones, uplink, address).await;
    let mut hosts = snapshot
        .nodes
        .values()
        .map(|(_, node)| &node.hostname)
        .chain([&zones.cluster.config.hostname]);
    !host.is_empty() && hosts.any(|own| own.eq_ignore_ascii_case(&host))
}

fn publish(zones: &Zones, own: &NodeAddresses, findings: &Findings, history: &mut History) {
    let uplinks = &zones.cluster.uplinks;
    let is_drained = |one: &Endpoint| {
        one.uplink
            .as_ref()
            .and_then(|name| uplinks.get(name)?.drained_for())
            .is_some()
    };
    let before = std::mem::take(&mut history.edges);
    for edge in uplinks.edges() {
        for address in edge.addresses {
            let lost_at = before.get(&address).copied().filter(|_| !edge.is_connected).flatten();
            history.edges.insert(
                address,
                (!edge.is_connected).then(|| lost_at.unwrap_or_else(Instant::now)),
            );
        }
    }
    let edges = history
        .edges
        .iter()
        .filter(|(_, lost_at)| lost_at.is_some_and(|at| at.elapsed() >= EDGE_GRACE));
    let open = own
        .endpoints
        .iter()
        .filter(|one| !is_drained(one) && !history.closed.contains_key(&one.address));
    let report = Report {
        addresses: own.clone(),
        open: open.map(|endpoint| endpoint.address).collect(),
        lost_edges: edges.map(|(address, _)| *address).collect(),
        changed_addresses: findings.changes.recent(),
        unproven_addresses: findings.changes.unproven(),
        ..Report::default()
    };
    zones.shared().reports.insert(zones.node(), (Instant::now(), report));
}

/// Probes the addresses. Returns whether each is open.
async fn round(
    zones: &Zones,
    snapshot: &Snapshot,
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
            .find(|node| zones.cluster.transport.is_reachable(*node) && !peers::is_metered(zones, *node))
    });
    let witnesses: Vec<NodeId> = witnesses.take(WITNESSES).collect();
    let inbound: Vec<&Endpoint> = endpoints.iter().filter(|one| !one.is_outbound_only).collect();
    let has_unmetered = inbound
        .iter()
        .any(|one| !one.is_metered && !history.closed.contains_key(&one.address));
    let mut probes = Vec::new();
    for endpoint in inbound.into_iter().filter(|one| !(one.is_metered && has_unmetered)) {
        let witnesses = &witnesses;
        probes.push(async move {
            // Other sites can still prove that mail gets in over an uplink whose probe targets are blocked.
            let is_pointless = gets_out(zones, endpoint) == Some(false) && witnesses.is_empty();
            let evidence = match is_pointless || endpoint.is_metered || zones.cluster.uplinks.is_metered_only() {
                true => Evidence::default(),
                false => gets_in(zones, endpoint, witnesses).await,
            };
            (endpoint, evidence)
        });
    }
    let mut verdicts = BTreeMap::new();
    for (endpoint, mut evidence) in join_all(probes).await {
        let address = endpoint.address;
        evidence.gets_out = gets_out(zones, endpoint);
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
            evidence.hairpin = Some(
                hairpin(zones, endpoint.uplink.as_deref().unwrap_or_default(), address)
                    .await
                    .0,
            );
        }
        let best = evidence.remote.iter().map(|(_, greeting)| *greeting).min();
        if best.or(evidence.hairpin) == Some(Greeting::Received) {
            break;
        }
    }
    evidence
}

/// The probed state of an address's uplink. An address from `listen.public` belongs to the uplink that is seen at it,
/// or if it is the only one to that of the default route. Any other needs some unmetered uplink.
fn gets_out(zones: &Zones, endpoint: &Endpoint) -> Option<bool> {
    let (cluster, address) = (&zones.cluster, endpoint.address);
    let state = |belongs: &dyn Fn(&Uplink) -> bool| {
        let own = cluster
            .uplinks
            .all()
            .iter()
            .filter(|uplink| uplink.spec.can_reach(address) && belongs(uplink));
        own.map(|uplink| uplink.state() != State::Down).max()
    };
    let is_default = |Uplink { spec, .. }: &Uplink| {
        let is_routed = |source| cluster.network.is_system_route(address, source, spec.device.as_deref());
        cluster.config.listen.public.len() == 1 && spec.source.is_some_and(is_routed)
    };
    state(&|uplink| Some(&uplink.spec.name) == endpoint.uplink.as_ref())
        .or_else(|| state(&|uplink| uplink.observed() == Some(address)))
        .or_else(|| state(&is_default))
        .or_else(|| state(&|uplink| !uplink.spec.is_metered))
}

/// Connects to a public address of this site. It bypasses the uplink layer, which would take the router's answer for a
/// sign that the line works.
async fn hairpin(zones: &Zones, uplink: &str, address: IpAddr) -> (Greeting, String) {
    let cluster = &zones.cluster;
    let spec = cluster
        .uplinks
        .get(uplink)
        .map(|uplink| uplink.spec.clone())
        .unwrap_or_default();
    let any: IpAddr = if address.is_ipv6() {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    };
    let outbound = cluster
        .network
        .uplink_outbound(spec.source.unwrap_or(any), spec.device.as_deref());
    greeting(outbound.as_ref(), SocketAddr::new(address, cluster.config.relay.port)).await
}

/// Probes an address of another site. `None` if the failure may be that of this node's own line, which must not take
/// a working address out of DNS.
pub(crate) async fn for_other_site(zones: &Zones, address: IpAddr) -> Option<Greeting> {
    let (uplinks, begun) = (&zones.cluster.uplinks, Instant::now());
    let to = SocketAddr::new(address, zones.cluster.config.relay.port);
    let (greeting, _) = greeting(uplinks.unmetered_outbound().as_ref(), to).await;
    (greeting != Greeting::Silence || !uplinks.may_have_failed_since(begun)).then_some(greeting)
}

/// Also returns the host name in the greeting.
async fn greeting(outbound: &dyn Outbound, to: SocketAddr) -> (Greeting, String) {
    let talk = async {
        let (mut stream, mut line) = (outbound.connect(to).await?, [0; 512]);
        let length = stream.read(&mut line).await?;
        let is_ready = length > 0 && line.starts_with(b"2");
        let text = String::from_utf8_lossy(line.get(4..length).unwrap_or_default());
        let host = text.split_whitespace().next().unwrap_or_default().to_ascii_lowercase();
        // The reply is awaited so that the server sees an orderly end.
        if is_ready && stream.write_all(b"QUIT\r\n").await.is_ok() {
            let _ = timeout(TIMEOUT / 5, stream.read(&mut line)).await;
        }
        std::io::Result::Ok(is_ready.then_some(host))
    };
    match timeout(TIMEOUT, talk).await {
        Ok(Ok(Some(host))) => (Greeting::Received, host),
        Ok(Ok(None)) => (Greeting::Refused, String::new()),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => (Greeting::Refused, String::new()),
        _ => (Greeting::Silence, String::new()),
    }
}

/// The name servers of the zone above the cluster's own, such as those of `org`. They are outside, always there, and
/// needed for mail to arrive in any case.
pub(crate) async fn parent_servers(dns: &dyn Dns, snapshot: &Snapshot) -> Option<Vec<SocketAddr>> {
    let primary = parse_name(snapshot.names.as_ref()?.client.as_str()).ok()?;
    let domains = snapshot.domains.values().map(|domain| &domain.name);
    let own = domains.filter(|name| name.zone_of(&primary)).min().cloned();
    let parents: Vec<Name> = ancestors(&own.unwrap_or_else(|| primary.base_name())).skip(1).collect();
    for parent in parents {
        let mut records = dns.lookup(&plain(&parent), RecordType::NS).await.ok()?.records;
        records.sort();
        let mut servers = Vec::new();
        for record in records.into_iter().take(PARENT_SERVERS_MAX) {
            if let RData::NS(host) = record
                && let Ok(found) = dns.addresses(&plain(&host.0)).await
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

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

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
