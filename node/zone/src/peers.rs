//! The RPC service by which nodes ask each other which of their addresses work and which certificates they serve, and
//! probe for each other.
//!
//! Nodes poll each other. Across a metered uplink, a node instead sends its report when that changes, and the report
//! stands while the transport reaches the node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use core_types::NodeId;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use transport::{Class, Handler, Protocol, Refused, Rpc, ServiceId};

use crate::addresses::{NodeAddresses, State, View};
use crate::probe::{self, Greeting};
use crate::stored::Snapshot;
use crate::tlsa::Chains;
use crate::{Zones, dyndns};

/// How long a node may take to report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node stays in the answers after its last report.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);
/// How long a node that has just joined may take to find its addresses.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a command waits for the addresses after `dns.address_lookup` has changed.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);
/// Between two exchanges of unchanged reports across a metered uplink.
const METERED_INTERVAL: Duration = Duration::from_secs(3600);
/// How long a failed update keeps a node behind the others.
const TURN_LIFETIME: Duration = Duration::from_secs(3600);

/// What a node says of itself. It travels as JSON, so that it can gain fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) addresses: NodeAddresses,
    /// The addresses at which mail gets in, as far as the node knows.
    pub(crate) open: BTreeSet<IpAddr>,
    pub(crate) update_errors: Vec<String>,
    /// A sentence for each name of its configuration whose address has just changed.
    pub(crate) changed_addresses: Vec<String>,
    /// The same for each new address that it has not taken.
    pub(crate) unproven_addresses: Vec<String>,
    /// The addresses of edges that it has had no connection to for a while.
    pub(crate) lost_edges: BTreeSet<IpAddr>,
    pub(crate) is_offline: bool,
    /// Whether it reaches the Internet only over metered uplinks.
    pub(crate) is_metered: bool,
    /// Its place among the nodes whose updates have failed, the latest last; 0 if none has.
    pub(crate) turn: u32,
    /// Whether it sends the updates, and none of them fails.
    pub(crate) has_updated: bool,
    pub(crate) dyndns: BTreeMap<String, dyndns::Status>,
}

impl Report {
    /// The lowest sends the updates. Until all nodes are upgraded, they must agree with those that know only `open`.
    fn rank(&self, is_upgraded: bool) -> impl Ord + use<> {
        let is_closed = !self.open.iter().copied().any(outbound::is_public);
        (
            is_upgraded.then_some((self.is_offline, self.turn, self.is_metered)),
            is_closed,
        )
    }
}

struct ZoneProtocol;

impl Protocol for ZoneProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId(23);
    const VERSION: u8 = 1;
}

#[derive(Serialize, Deserialize)]
enum Request {
    Report,
    /// Connect to the SMTP port of this address.
    Probe(IpAddr),
    /// As `Report`, with the caller's own. It needs [`Snapshot::is_upgraded`].
    Exchange(String),
    /// The certificates for a client that asks for this host name.
    Chains(String),
}

#[derive(Serialize, Deserialize)]
enum Response {
    Report(String),
    Probed(Greeting),
    Chains(Chains),
}

struct ZoneService(Arc<Zones>);

impl Handler<ZoneProtocol> for ZoneService {
    async fn handle(&self, from: NodeId, request: Request) -> Result<Response, Refused> {
        let zones = &self.0;
        if let Request::Exchange(json) = &request {
            receive(zones, from, json);
        }
        match request {
            Request::Report | Request::Exchange(_) => {
                let report = own_report(zones).filter(|_| !zones.cluster.shutdown.is_stopped());
                let report = report.ok_or_else(|| Refused::because("the node is starting or stopping"))?;
                serde_json::to_string(&report)
                    .map(Response::Report)
                    .map_err(Refused::because)
            }
            Request::Probe(_) if zones.cluster.uplinks.is_metered_only() => {
                Err(Refused::because("the uplink is metered"))
            }
            Request::Probe(address) if outbound::is_public(address) || zones.cluster.config.relay.allow_private => {
                let greeting = probe::for_other_site(zones, address).await;
                greeting
                    .map(Response::Probed)
                    .ok_or_else(|| Refused::because("the uplink may be down"))
            }
            Request::Probe(_) => Err(Refused::because("the address is private")),
            Request::Chains(host) => Chains::served(zones, &host)
                .map(Response::Chains)
                .ok_or_else(|| Refused::because("the node serves no clients")),
        }
    }
}

transport::impl_service!(ZoneService, ZoneProtocol);

pub(crate) fn register(zones: &Arc<Zones>) {
    let service = Arc::new(ZoneService(Arc::clone(zones)));
    zones.cluster.transport.register(ZoneProtocol::SERVICE, service);
}

/// Has another node connect to an address. `None` if that node does not answer.
pub(crate) async fn probe(zones: &Zones, by: NodeId, address: IpAddr) -> Option<Greeting> {
    let (rpc, timeout) = (
        zones.cluster.transport.as_ref(),
        probe::TIMEOUT + Duration::from_secs(1),
    );
    match ZoneProtocol::call(rpc, by, Class::Store, &Request::Probe(address), timeout).await {
        Ok(Response::Probed(greeting)) => Some(greeting),
        _ => None,
    }
}

/// The certificates that a node serves for a host name. `None` if it serves none, is down, or is of an older version.
pub(crate) async fn chains(zones: &Zones, node: NodeId, host: &str) -> Option<Chains> {
    if node == zones.node() {
        return Chains::served(zones, host);
    }
    let (rpc, request) = (zones.cluster.transport.as_ref(), Request::Chains(host.to_owned()));
    match ZoneProtocol::call(rpc, node, Class::Store, &request, REPORT_TIMEOUT).await {
        Ok(Response::Chains(chains)) => Some(chains),
        _ => None,
    }
}

/// The addresses of each member, from its last report or else from the directory.
pub(crate) fn members(zones: &Zones, snapshot: &Snapshot) -> BTreeMap<NodeId, NodeAddresses> {
    let shared = zones.shared();
    let members = snapshot.nodes.iter().map(|(node, (_, stored))| {
        let reported = shared.reports.get(node).map(|(_, report)| &report.addresses);
        (*node, reported.unwrap_or(stored).clone())
    });
    members.collect()
}

fn own_report(zones: &Zones) -> Option<Report> {
    let (uplinks, shared) = (&zones.cluster.uplinks, zones.shared());
    let turn = shared.handed_over.filter(|(at, _)| at.elapsed() < TURN_LIFETIME);
    Some(Report {
        update_errors: shared.update_errors.values().cloned().collect(),
        is_offline: uplinks.is_offline(),
        is_metered: uplinks.is_metered_only(),
        turn: turn.map_or(0, |(_, turn)| turn),
        has_updated: shared.has_updated,
        dyndns: shared.dyndns.clone(),
        ..shared.reports.get(&zones.node())?.1.clone()
    })
}

fn receive(zones: &Zones, from: NodeId, json: &str) {
    let Ok(report) = serde_json::from_str::<Report>(json) else {
        return;
    };
    let mut shared = zones.shared();
    for (domain, status) in &report.dyndns {
        shared.note_dyndns(domain, status);
    }
    shared.reports.insert(from, (Instant::now(), report));
}

/// Tells every other member a changed report, and with `asks` gets theirs in any case. A member of an older version has
/// none, and publishes no address.
pub(crate) async fn poll(zones: &Zones, snapshot: &Snapshot, asks: bool) {
    let own = own_report(zones).filter(|_| snapshot.is_upgraded);
    let own: Option<Arc<str>> = own.and_then(|report| Some(serde_json::to_string(&report).ok()?.into()));
    let (rpc, mut calls) = (zones.cluster.transport.as_ref(), Vec::new());
    let own_site = snapshot.nodes.get(&zones.node()).map(|(site, _)| site);
    for (&node, (site, _)) in snapshot.nodes.iter().filter(|(node, _)| **node != zones.node()) {
        let told = zones.shared().told.get(&node).cloned();
        let news = own.as_ref().filter(|own| {
            told.as_ref()
                .is_none_or(|(at, told)| told != *own || at.elapsed() >= METERED_INTERVAL)
        });
        let is_costly = Some(site) != own_site
            && (rpc.is_metered(node) || is_metered(zones, node) || is_metered(zones, zones.node()));
        if own.is_some() && is_costly {
            if !rpc.is_reachable(node) {
                zones.shared().told.remove(&node);
                continue;
            } else if news.is_none() {
                zones
                    .shared()
                    .reports
                    .entry(node)
                    .and_modify(|(at, _)| *at = Instant::now());
                continue;
            }
        } else if !asks && news.is_none() {
            continue;
        }
        calls.push(async move {
            let request = news.map_or(Request::Report, |json| Request::Exchange(json.to_string()));
            let response = ZoneProtocol::call(rpc, node, Class::Store, &request, REPORT_TIMEOUT).await;
            if let Ok(Response::Report(json)) = response {
                receive(zones, node, &json);
                zones
                    .shared()
                    .told
                    .extend(news.map(|json| (node, (Instant::now(), Arc::clone(json)))));
            }
        });
    }
    join_all(calls).await;
}

/// As [`poll`], but waits for running members whose addresses are not known yet, so that no list lacks a new node.
pub(crate) async fn poll_until_known(zones: &Zones, snapshot: &Snapshot) {
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    while zones.shared().reported_lookup != snapshot.address_lookup && Instant::now() < deadline {
        sleep(FIRST_REPORT_TIMEOUT / 20).await;
    }
    // Changes are not sent while nothing follows them.
    zones.shared().told.clear();
    let deadline = Instant::now() + FIRST_REPORT_TIMEOUT;
    loop {
        poll(zones, snapshot, true).await;
        let is_incomplete = snapshot.nodes.iter().any(|(node, (_, stored))| {
            let is_running = *node == zones.node() || zones.cluster.transport.is_reachable(*node);
            is_running && stored.endpoints.is_empty() && !zones.shared().reports.contains_key(node)
        });
        if !is_incomplete || Instant::now() >= deadline {
            return;
        }
        sleep(FIRST_REPORT_TIMEOUT / 20).await;
    }
}

pub(crate) fn is_fresh(reported_at: Instant) -> bool {
    reported_at.elapsed() < REPORT_LIFETIME
}

/// The addresses of all members, from their reports or else from the directory.
pub(crate) fn view(zones: &Zones, snapshot: &Snapshot) -> View {
    let shared = zones.shared();
    let nodes = snapshot
        .nodes
        .iter()
        .map(|(node, (site, stored))| match shared.reports.get(node) {
            Some((at, report)) if *node == zones.node() || is_fresh(*at) => {
                (*site, &report.addresses, Some(&report.open))
            }
            Some((_, report)) if stored.endpoints.is_empty() => (*site, &report.addresses, None),
            _ => (*site, stored, None),
        });
    let mut view = View::new(&Vec::from_iter(nodes));
    for edge in zones.cluster.uplinks.edges() {
        for address in edge.addresses {
            let mut live = shared
                .reports
                .iter()
                .filter(|(node, (at, _))| **node == zones.node() || is_fresh(*at));
            let is_lost = live.all(|(_, (_, report))| report.lost_edges.contains(&address));
            view.add_edge(
                &edge.hostname,
                address,
                if is_lost { State::Closed } else { State::Open },
            );
        }
    }
    view
}

/// Whether a node has only metered uplinks, by its last report.
pub(crate) fn is_metered(zones: &Zones, node: NodeId) -> bool {
    match node == zones.node() {
        true => zones.cluster.uplinks.is_metered_only(),
        false => zones
            .shared()
            .reports
            .get(&node)
            .is_some_and(|(_, report)| report.is_metered),
    }
}

pub(crate) fn any_is_metered(zones: &Zones) -> bool {
    is_metered(zones, zones.node())
        || zones
            .shared()
            .reports
            .values()
            .any(|(at, report)| is_fresh(*at) && report.is_metered)
}

/// Whether this node sends the updates: the first of the best rank that answers. Each side of a partition has one.
pub(crate) fn is_updater(zones: &Zones, snapshot: &Snapshot) -> bool {
    let Some(own) = own_report(zones) else { return false };
    let (own, shared) = ((own.rank(snapshot.is_upgraded), zones.node()), zones.shared());
    let mut others = shared
        .reports
        .iter()
        .filter(|(node, (at, _))| **node != zones.node() && is_fresh(*at));
    others.all(|(node, (_, report))| own < (report.rank(snapshot.is_upgraded), *node))
}

/// Puts this node behind all others after a failed update. If all fail, they take turns.
pub(crate) fn hand_over(zones: &Zones) {
    let mut shared = zones.shared();
    let last = shared
        .reports
        .values()
        .map(|(_, report)| report.turn)
        .max()
        .unwrap_or_default();
    shared.handed_over = Some((Instant::now(), last.saturating_add(1)));
}

pub(crate) fn another_has_updated(zones: &Zones) -> bool {
    zones
        .shared()
        .reports
        .values()
        .any(|(at, report)| is_fresh(*at) && report.has_updated)
}
