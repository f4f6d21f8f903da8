//! `everpost uplink test`: each node tests its own lines, spares included, the way that mail would use them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_types::{self as api, HealthCode};
use cluster::uplinks::{self, Quality};
use core_types::{BoxFuture, Domain, NodeId};
use directory::LookupError;
use futures_util::future::join_all;
use outbound::{Interruption, Outbound};
use relay::{Route, Way};
use serde::{Deserialize, Serialize};
use transport::{Class, Handler, Protocol, Refused, Rpc, ServiceId};
use uplink::Uplink;

use crate::selection::{Candidate, Distance};
use crate::{Egress, exits, inbound, names, public_address, targets};

/// What a node has found out about one of its lines.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Finding {
    uplink: String,
    hostname: String,
    reached: Option<String>,
    troubles: Vec<String>,
}

/// Tests the uplinks of all nodes now: their names, whether mail gets in by them, and whether mail for a domain gets out.
pub fn test<'a>(egress: &'a Egress, domain: &'a Domain) -> BoxFuture<'a, Result<Vec<api::UplinkTested>, LookupError>> {
    Box::pin(async move {
        let directory = egress.cluster.store.directory();
        let mut rows = directory.query(|reader| reader.uplinks()).await?;
        rows.retain(|row| !row.uplinks.is_empty());
        let (known, exits) = (inbound::Known::read(egress).await?, exits::named(egress).await?);

        let of_node = |node: NodeId| {
            let (known, exits) = (&known, &exits);
            async move {
                let own = exits
                    .iter()
                    .filter(|exit| exit.node == node && exit.distance != Distance::Edge);
                test_node(egress, known, domain, node, Vec::from_iter(own)).await
            }
        };
        let edges = exits.iter().filter(|exit| exit.distance == Distance::Edge);
        let (of_nodes, of_edges) = tokio::join!(
            join_all(Vec::from_iter(rows.iter().map(|row| of_node(row.node)))),
            join_all(Vec::from_iter(
                edges.map(|edge| test_edge(egress, &known, domain, edge))
            )),
        );
        Ok(of_nodes.into_iter().flatten().chain(of_edges).collect())
    })
}

async fn test_node(
    egress: &Egress,
    known: &inbound::Known,
    domain: &Domain,
    node: NodeId,
    exits: Vec<&Candidate>,
) -> Vec<api::UplinkTested> {
    let lines = async {
        match ask(egress, node, domain).await {
            Some(findings) => findings,
            None => {
                join_all(Vec::from_iter(
                    exits.iter().map(|exit| connect_by(egress, exit, domain)),
                ))
                .await
            }
        }
    };
    let addresses = Vec::from_iter(
        exits
            .iter()
            .map(|exit| async { (exit.exit.uplink.clone(), test_address(egress, known, exit).await) }),
    );
    let (findings, addresses) = tokio::join!(lines, join_all(addresses));

    let mut addresses = BTreeMap::from_iter(addresses);
    let row = |finding: Finding| {
        let address = addresses.remove(&finding.uplink).unwrap_or_default();
        tested(node, finding, address)
    };
    findings.into_iter().map(row).collect()
}

async fn test_edge(egress: &Egress, known: &inbound::Known, domain: &Domain, edge: &Candidate) -> api::UplinkTested {
    let (finding, address) = tokio::join!(connect_by(egress, edge, domain), test_address(egress, known, edge));
    tested(edge.node, finding, address)
}

/// What is wrong with the names of an exit, and whether mail gets in by it.
type AddressTest = (Option<String>, Option<api::Inbound>);

async fn test_address(egress: &Egress, known: &inbound::Known, candidate: &Candidate) -> AddressTest {
    let Candidate { node, exit, .. } = candidate;
    let address = public_address(egress, *node, exit).await;
    let (named, inlet) = tokio::join!(
        names::trouble(egress.plain.dns().as_ref(), exit, address),
        known.test(egress, *node, exit, address)
    );
    (named.unwrap_or_else(Some), inlet.as_ref().map(uplinks::inbound_status))
}

fn tested(node: NodeId, finding: Finding, (trouble, inbound): AddressTest) -> api::UplinkTested {
    api::UplinkTested {
        node: node.0,
        uplink: finding.uplink,
        hostname: finding.hostname,
        reached: finding.reached,
        troubles: trouble.into_iter().chain(finding.troubles).collect(),
        inbound,
    }
}

/// For an edge, and for the exit of a node that cannot run the test itself.
async fn connect_by(egress: &Egress, candidate: &Candidate, domain: &Domain) -> Finding {
    let result = match exits::client(egress, candidate) {
        Some(client) => client.probe(domain).await,
        None => Err("it has just been removed".to_owned()),
    };
    Finding {
        uplink: candidate.exit.uplink.clone(),
        hostname: candidate.exit.hostname.clone(),
        reached: result.clone().ok(),
        troubles: Vec::from_iter(result.err()),
    }
}

/// `None` if the node is down, or of an older version.
async fn ask(egress: &Egress, node: NodeId, domain: &Domain) -> Option<Vec<Finding>> {
    if node == egress.cluster.identity.node() {
        return Some(test_own(egress, domain).await);
    }
    let rpc = egress.cluster.transport.as_ref();
    if !rpc.is_reachable(node) {
        return None;
    }
    TestProtocol::call(rpc, node, Class::Store, domain, TIMEOUT).await.ok()
}

async fn test_own(egress: &Egress, domain: &Domain) -> Vec<Finding> {
    let lines = egress
        .cluster
        .uplinks
        .all()
        .iter()
        .filter(|line| line.spec.source.is_some());
    let mut findings = join_all(Vec::from_iter(lines.map(|line| test_line(egress, line, domain)))).await;

    // A line that carries no outgoing mail and has nothing to probe is neither good nor bad.
    findings.retain(|finding| finding.reached.is_some() || !finding.troubles.is_empty());
    findings
}

async fn test_line(egress: &Egress, line: &Arc<Uplink>, domain: &Domain) -> Finding {
    let exit = egress.own(&line.spec.name).map(|own| &own.exit);
    let mut finding = Finding {
        uplink: line.spec.name.clone(),
        hostname: exit
            .map_or(&egress.cluster.config.hostname, |exit| &exit.hostname)
            .clone(),
        reached: None,
        troubles: Vec::new(),
    };
    if line.drained_for().is_some() {
        finding
            .troubles
            .push(format!("uplink {} is out of use", line.spec.name));
        return finding;
    }
    if line.is_site_link() {
        finding.reached = Some("other sites".to_owned());
        return finding;
    }

    let sending = async {
        let route = route_of(egress, line).await?;
        Some(send_over(egress, line, &finding.hostname, domain, &route).await)
    };
    let (probed, sent) = tokio::join!(egress.cluster.uplinks.examine(line), sending);
    match sent {
        Some(Ok(server)) => finding.reached = Some(server),
        Some(Err(trouble)) => finding.troubles.push(trouble),
        None => {
            if let Ok(Some(server)) = probed {
                finding.reached = Some(server.to_string());
            }
        }
    }
    finding.troubles.extend(probed.err());

    let warnings = Quality::of(line).warnings.into_iter();
    let warnings = warnings.filter(|(code, _)| code != HealthCode::UplinkDown.entry().code);
    finding.troubles.extend(warnings.map(|(_, text)| format!("it {text}")));
    finding
}

/// Where mail goes over a line; `None` if it carries mail only to an edge or another node.
async fn route_of(egress: &Egress, line: &Uplink) -> Option<Route> {
    if egress.own(&line.spec.name).is_some() {
        return Some(Route::Mx);
    }
    if let Some(host) = targets::smart_hosts(egress).await.ok()?.into_iter().next() {
        return Some(Route::SmartHost(host));
    }
    exits::named(egress).await.ok()?.is_empty().then_some(Route::Mx)
}

async fn send_over(
    egress: &Egress,
    line: &Arc<Uplink>,
    hostname: &str,
    domain: &Domain,
    route: &Route,
) -> Result<String, String> {
    let client = |outbound: Arc<dyn Outbound>| {
        egress.plain.by(Way {
            hostname: hostname.to_owned(),
            is_ipv6: line.spec.source.is_some_and(|source| source.is_ipv6()),
            dns: Arc::clone(egress.plain.dns()),
            outbound,
            keeps_connections: false,
        })
    };
    let result = client(line.trial_outbound()).test_path(domain, route).await;
    if let Err(trouble) = &result
        && Interruption::in_text(trouble) == Some(Interruption::Stalled)
    {
        // The line now sends small packets. If those pass, it reports that as a weakness.
        let _ = client(line.outbound()).test_path(domain, route).await;
    }
    result
}

pub(super) fn register(egress: &Arc<Egress>) {
    let service = Arc::new(TestService(Arc::downgrade(egress)));
    egress.cluster.transport.register(TestProtocol::SERVICE, service);
}

struct TestProtocol;

impl Protocol for TestProtocol {
    type Request = Domain;
    type Response = Vec<Finding>;
    const SERVICE: ServiceId = ServiceId(83);
    const VERSION: u8 = 1;
}

struct TestService(std::sync::Weak<Egress>);

impl Handler<TestProtocol> for TestService {
    async fn handle(&self, _: NodeId, domain: Domain) -> Result<Vec<Finding>, Refused> {
        let egress = self
            .0
            .upgrade()
            .ok_or_else(|| Refused::because("the node is stopping"))?;
        Ok(test_own(&egress, &domain).await)
    }
}

transport::impl_service!(TestService, TestProtocol);

/// A blocked port takes ten seconds for each of four addresses.
const TIMEOUT: Duration = Duration::from_secs(50);
