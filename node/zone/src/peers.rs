//! The RPC service by which nodes ask each other which of their addresses work, and probe for each other.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use core_types::NodeId;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use transport::{Class, Handler, Protocol, Refused, Rpc, ServiceId};

use crate::Zones;
use crate::addresses::{NodeAddresses, View};
use crate::probe::{self, Greeting};
use crate::stored::Snapshot;

/// How long a node may take to report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node stays in the answers after its last report.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);
/// How long a node that has just joined may take to find its addresses.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// What a node says of itself. It travels as JSON, so that it can gain fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) addresses: NodeAddresses,
    /// The addresses at which mail gets in, as far as the node knows.
    pub(crate) open: BTreeSet<IpAddr>,
    pub(crate) update_errors: Vec<String>,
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
}

#[derive(Serialize, Deserialize)]
enum Response {
    Report(String),
    Probed(Greeting),
}

struct ZoneService(Arc<Zones>);

impl Handler<ZoneProtocol> for ZoneService {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Response, Refused> {
        let zones = &self.0;
        match request {
            Request::Report => {
                let shared = zones.shared();
                let own = shared.reports.get(&zones.node());
                let own = own.filter(|_| !zones.cluster.shutdown.is_stopped());
                let (_, report) = own.ok_or_else(|| Refused::because("the node is starting or stopping"))?;
                let report = Report {
                    update_errors: shared.update_errors.values().cloned().collect(),
                    ..report.clone()
                };
                serde_json::to_string(&report)
                    .map(Response::Report)
                    .map_err(Refused::because)
            }
            Request::Probe(address) if outbound::is_public(address) || zones.cluster.config.relay.allow_private => {
                Ok(Response::Probed(probe::for_other_site(zones, address).await))
            }
            Request::Probe(_) => Err(Refused::because("the address is private")),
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

/// Asks every other member for its report. One of an older version has none, and publishes no address.
pub(crate) async fn poll(zones: &Zones, snapshot: &Snapshot) {
    let others: Vec<NodeId> = snapshot
        .nodes
        .keys()
        .copied()
        .filter(|node| *node != zones.node())
        .collect();
    let calls = others.into_iter().map(|node| async move {
        let rpc = zones.cluster.transport.as_ref();
        let response = ZoneProtocol::call(rpc, node, Class::Store, &Request::Report, REPORT_TIMEOUT).await;
        if let Ok(Response::Report(json)) = response
            && let Ok(report) = serde_json::from_str(&json)
        {
            zones.shared().reports.insert(node, (Instant::now(), report));
        }
    });
    join_all(calls).await;
}

/// As [`poll`], but waits for running members whose addresses are not known yet, so that no list lacks a new node.
pub(crate) async fn poll_until_known(zones: &Zones, snapshot: &Snapshot) {
    let deadline = Instant::now() + FIRST_REPORT_TIMEOUT;
    loop {
        poll(zones, snapshot).await;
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
    View::new(&Vec::from_iter(nodes))
}

/// Whether this node sends the updates: the first one that answers, preferably with a working address. Each side of a
/// partition has one.
pub(crate) fn is_updater(zones: &Zones) -> bool {
    let shared = zones.shared();
    let live = shared
        .reports
        .iter()
        .filter(|(node, (at, _))| **node == zones.node() || is_fresh(*at));
    let first = live.min_by_key(|(_, (_, report))| !report.open.iter().copied().any(outbound::is_public));
    first.is_some_and(|(node, _)| *node == zones.node())
}
