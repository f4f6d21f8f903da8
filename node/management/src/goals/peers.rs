//! What nodes tell each other about health: their checks, the answers to outbound mail, and a probe's blob.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use admin::Node as _;
use admin_api::{Check, HealthCode, NodeStatus, Status};
use core_types::{BlobId, GroupId, NodeId, feature_level};
use futures_util::future::join_all;
use mailstore::StoreError;
use queue::{Answer, Departure, Routes};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use transport::{Class, Handler, Protocol, Refused, Rpc as _, ServiceId};

use crate::Backend;

pub(super) struct GoalsProtocol;

/// Both messages are JSON, so that later versions can add fields.
impl Protocol for GoalsProtocol {
    type Request = String;
    type Response = String;
    const SERVICE: ServiceId = ServiceId(84);
    const VERSION: u8 = 1;
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    /// Asks for the checks of the node, and for those of these nodes of its site.
    Checks {
        neighbours: Vec<u64>,
    },
    Departures(Vec<Departure>),
    ReadBack {
        group: u32,
        blob: String,
    },
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Response {
    checks: Vec<Check>,
    /// Why a blob could not be read back.
    error: Option<String>,
}

/// It is weak, because the back end holds the transport.
pub(super) struct GoalsService(pub(super) Weak<Backend>);

impl Handler<GoalsProtocol> for GoalsService {
    async fn handle(&self, _: NodeId, request: String) -> Result<String, Refused> {
        let backend = self
            .0
            .upgrade()
            .ok_or_else(|| Refused::because("the node is stopping"))?;
        let mut response = Response::default();

        match serde_json::from_str(&request).map_err(Refused::because)? {
            Request::Checks { neighbours } => {
                let (own, others) = tokio::join!(own_checks(&backend), ask_each(&backend, &neighbours));
                response.checks = [own, others].concat();
            }
            Request::Departures(departures) => apply(&backend, &departures).await,
            Request::ReadBack { group, blob } => {
                let blob = BlobId::parse_hex(&blob).ok_or_else(|| Refused::because("the hash is malformed"))?;
                let read = backend.cluster.store.probe_read_back(GroupId(group), blob);
                response.error = read.await.err().map(|error| error.to_string());
            }
        }
        serde_json::to_string(&response).map_err(Refused::because)
    }
}

transport::impl_service!(GoalsService, GoalsProtocol);

/// The checks of all other nodes that answer. One node of each other site answers for that site.
pub(crate) async fn reported_checks(backend: &Backend, status: &Status) -> Vec<Check> {
    if !is_enabled(backend).await {
        return Vec::new();
    }

    let mut sites: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    let is_peer = |node: &&NodeStatus| node.node != status.node && node.is_reachable();
    for node in status.nodes.iter().filter(is_peer) {
        sites.entry(&node.site).or_default().push(node.node);
    }
    let own = status.nodes.iter().find(|node| node.node == status.node);
    let neighbours = own.and_then(|own| sites.remove(own.site.as_str())).unwrap_or_default();

    let far = join_all(sites.values().map(|nodes| ask_site(backend, nodes)));
    let (near, far) = tokio::join!(ask_each(backend, &neighbours), far);
    [near, far.concat()].concat()
}

async fn ask_site(backend: &Backend, nodes: &[u64]) -> Vec<Check> {
    let Some((first, neighbours)) = nodes.split_first() else {
        return Vec::new();
    };

    let request = Request::Checks {
        neighbours: neighbours.to_vec(),
    };
    let response = ask(backend, NodeId(*first), &request, SITE_TIMEOUT).await;
    response.map(|response| response.checks).unwrap_or_default()
}

/// A node that does not answer is left out. The checks for slow and unreachable nodes report it.
async fn ask_each(backend: &Backend, nodes: &[u64]) -> Vec<Check> {
    let request = Request::Checks { neighbours: Vec::new() };
    let asked = nodes
        .iter()
        .map(|node| ask(backend, NodeId(*node), &request, NODE_TIMEOUT));
    let responses = join_all(asked).await.into_iter().flatten();
    responses.flat_map(|response| response.checks).collect()
}

/// This node's checks, as fresh as they can be had at once.
async fn own_checks(backend: &Backend) -> Vec<Check> {
    let latest = || backend.goals.latest.lock().clone();
    if latest().is_none_or(|(time, _)| time.elapsed() > FRESH_FOR) {
        let _ = timeout(EVALUATION_TIMEOUT, backend.status()).await;
    }

    let node = backend.cluster.identity.node().0;
    let checks = match latest() {
        Some((time, checks)) if time.elapsed() <= USABLE_FOR => checks,
        _ => {
            let message = "this node has not finished its health checks in time.".to_owned();
            vec![HealthCode::GoalUnknown.check(message).about_node(node)]
        }
    };
    checks.into_iter().map(|check| check.reported_by(node)).collect()
}

/// Applies the answers to this node's outbound mail, and passes them on, since each node of a site sends only a part.
pub(super) async fn share_departures(backend: Arc<Backend>) {
    loop {
        let departures = latest_of_each(backend.queue_counters.departures.take().await);
        apply(&backend, &departures).await;

        if is_enabled(&backend).await {
            let transport = &backend.cluster.transport;
            let peers = transport.peers_status().into_iter().map(|peer| peer.node);
            let neighbours = Vec::from_iter(peers.filter(|node| !transport.is_remote(*node)));
            let request = Request::Departures(departures);
            join_all(
                neighbours
                    .iter()
                    .map(|node| ask(&backend, *node, &request, NODE_TIMEOUT)),
            )
            .await;
        }
        sleep(SHARE_PAUSE).await;
    }
}

/// Keeps the last departure for each pair of domains, in their order.
fn latest_of_each(mut departures: Vec<Departure>) -> Vec<Departure> {
    let mut seen = BTreeSet::new();
    departures.reverse();
    departures.retain(|it| seen.insert((it.domain.clone(), it.sender_domain.clone())));
    departures.reverse();
    departures
}

async fn apply(backend: &Backend, departures: &[Departure]) {
    if departures.iter().any(|it| it.answer == Answer::Accepted) {
        *backend.goals.accepted.lock() = Some(backend.cluster.clock.now());
    }

    let routes = Routes::read(backend.cluster.store.directory()).await;
    let mut outbound = backend.goals.outbound.lock();
    if let Ok(routes) = routes {
        outbound.follow_routes(&routes);
    }
    for departure in departures {
        outbound.apply(departure);
    }
}

/// Has another of the `holders` read a probe's blob. Without one that answers, this node reads it.
pub(super) async fn read_back(
    backend: &Backend,
    holders: &[NodeId],
    group: GroupId,
    blob: BlobId,
) -> Result<(), StoreError> {
    let this = backend.cluster.identity.node();
    if let Some(&node) = holders.iter().find(|node| **node != this)
        && is_enabled(backend).await
    {
        let request = Request::ReadBack {
            group: group.0,
            blob: blob.to_string(),
        };
        if let Some(Response { error, .. }) = ask(backend, node, &request, READ_BACK_TIMEOUT).await {
            let failed = |error| StoreError::Unavailable(format!("node {node} cannot read it: {error}"));
            return error.map(failed).map_or(Ok(()), Err);
        }
    }
    backend.cluster.store.open_blob(blob).await.map(drop)
}

async fn ask(backend: &Backend, node: NodeId, request: &Request, limit: Duration) -> Option<Response> {
    let transport = backend.cluster.transport.as_ref();
    if !transport.is_reachable(node) {
        return None;
    }

    let request = serde_json::to_string(request).ok()?;
    let response = GoalsProtocol::call(transport, node, Class::Store, &request, limit).await;
    serde_json::from_str(&response.ok()?).ok()
}

async fn is_enabled(backend: &Backend) -> bool {
    let level = backend.cluster.store.groups().level().await;
    level.is_ok_and(|level| level >= feature_level::GOALS)
}

/// Several nodes that are asked for their status at once share one evaluation.
const FRESH_FOR: Duration = Duration::from_millis(500);
const USABLE_FOR: Duration = Duration::from_secs(15);
const EVALUATION_TIMEOUT: Duration = Duration::from_secs(2);
const NODE_TIMEOUT: Duration = Duration::from_millis(2500);
const SITE_TIMEOUT: Duration = Duration::from_secs(3);
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(20);
/// Under load, the departures of this time go into one request.
const SHARE_PAUSE: Duration = Duration::from_secs(2);
