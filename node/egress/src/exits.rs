//! The ways by which mail can leave this node, each with its current state and its SMTP client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use admin_types::route_url::FALLBACK;
use cluster::uplinks::{self, UplinkState};
use core_types::NodeId;
use directory::LookupError;
use futures_util::future::join_all;
use relay::{Dns, Outbound, RelayClient, Route, Way};
use state::rows::Exit;
use tokio::time::Instant;
use transport::{Peers, Rpc};
use uplink::{Edge, State};

use crate::selection::{Candidate, Distance};
use crate::{Egress, policy, published, targets};

/// The last answers of other nodes about their uplinks, and when they came.
pub(super) type StateCache = BTreeMap<NodeId, (Instant, Option<Vec<UplinkState>>)>;

/// Everything that may carry the mail of a route.
pub(super) async fn for_route(egress: &Egress, route: &Route) -> Result<Vec<Candidate>, LookupError> {
    if *route != Route::Mx {
        return Ok(unnamed(egress));
    }
    let mut all = named(egress).await?;
    if all.iter().any(|one| one.distance == Distance::Edge) && !all.iter().any(Candidate::is_good) {
        egress.cluster.uplinks.wait_for_edge().await;
        all = named(egress).await?;
    }
    if all.iter().all(|one| one.distance == Distance::Edge) {
        all.extend(unnamed(egress));
    } else if !all
        .iter()
        .any(|one| one.distance < Distance::Far && one.is_good() && !one.exit.is_metered)
    {
        add_states(egress, &mut all, Distance::Far).await;
    }
    Ok(all)
}

/// The exits of all nodes, and the edges. Other sites are not asked for the state of theirs.
pub(super) async fn named(egress: &Egress) -> Result<Vec<Candidate>, LookupError> {
    let (cluster, this) = (&egress.cluster, egress.cluster.identity.node());
    let mut exits = published(egress).await?;
    let own = exits.entry(this).or_default();
    *own = egress.as_tested(own);
    let mut all = Vec::new();
    for (node, exits) in exits {
        let distance = match node == this {
            true => Distance::Here,
            false if cluster.members.is_remote(node) => Distance::Far,
            false => Distance::Site,
        };
        all.extend(exits.into_iter().map(|exit| Candidate {
            is_there: node == this || cluster.transport.is_reachable(node),
            ..Candidate::new(node, exit, distance)
        }));
    }
    all.extend(of_edges(egress).into_iter().map(|(edge, exit)| Candidate {
        is_there: edge.is_connected,
        ..Candidate::new(this, exit, Distance::Edge)
    }));
    for candidate in &mut all {
        candidate.is_blocked = egress.blocked.has(candidate.node, &candidate.exit);
    }
    add_states(egress, &mut all, Distance::Here).await;
    add_states(egress, &mut all, Distance::Site).await;
    Ok(all)
}

/// One exit for each address family of each edge.
pub(super) fn of_edges(egress: &Egress) -> Vec<(Edge, Exit)> {
    let mut all = Vec::new();
    for edge in egress.cluster.uplinks.edges() {
        for is_ipv6 in BTreeSet::from_iter(edge.addresses.iter().map(|address| address.is_ipv6())) {
            let uplink = format!("edge {}{}", edge.name, if is_ipv6 { " (IPv6)" } else { "" });
            let exit = Exit {
                trouble: egress.troubles().get(&uplink).cloned().flatten(),
                uplink,
                hostname: edge.hostname.to_ascii_lowercase(),
                is_ipv6,
                is_metered: false,
            };
            all.push((edge.clone(), exit));
        }
    }
    all
}

/// The choice of the uplink layer, then each unmetered line by itself. They use the node's own host name.
fn unnamed(egress: &Egress) -> Vec<Candidate> {
    let (cluster, this) = (&egress.cluster, egress.cluster.identity.node());
    let exit = Exit {
        uplink: String::new(),
        hostname: cluster.config.hostname.clone(),
        is_ipv6: false,
        is_metered: cluster.uplinks.is_metered_only(),
        trouble: None,
    };
    let mut all = vec![Candidate::new(this, exit.clone(), Distance::Any)];
    let lines = cluster.uplinks.all().iter().filter(|line| !line.spec.is_metered);
    // System routing is listed only to show that it is missing.
    for line in lines.filter(|line| line.spec.source.is_some() || !line.is_usable()) {
        let exit = Exit {
            uplink: line.spec.name.clone(),
            is_ipv6: line.spec.source.is_some_and(|source| source.is_ipv6()),
            is_metered: false,
            ..exit.clone()
        };
        all.push(Candidate {
            is_down: !line.is_usable(),
            ..Candidate::new(this, exit, Distance::Line)
        });
    }
    all
}

async fn add_states(egress: &Egress, all: &mut [Candidate], distance: Distance) {
    let nodes = all
        .iter()
        .filter(|one| one.distance == distance && one.is_there)
        .map(|one| one.node);
    let nodes = BTreeSet::from_iter(nodes);
    let answers = join_all(Vec::from_iter(nodes.iter().map(|node| states(egress, *node)))).await;
    for (node, states) in nodes.into_iter().zip(answers) {
        for candidate in all
            .iter_mut()
            .filter(|one| one.distance == distance && one.node == node)
        {
            let state = states
                .iter()
                .flatten()
                .find(|state| state.name == candidate.exit.uplink);
            candidate.is_there = states.is_some() && state.is_none_or(|state| !state.is_drained);
            candidate.is_down = state.is_some_and(|state| state.problem.is_some());
            candidate.is_weak = state.is_some_and(|state| state.quality.is_weak);
        }
    }
}

async fn states(egress: &Egress, node: NodeId) -> Option<Vec<UplinkState>> {
    let cached = egress.states.lock().get(&node).cloned();
    match cached {
        Some((at, states)) if at.elapsed() < STATE_LIFETIME && node != egress.cluster.identity.node() => states,
        _ => {
            let states = uplinks::states(&egress.cluster, node).await;
            egress.states.lock().insert(node, (Instant::now(), states.clone()));
            states
        }
    }
}

/// Whether the line of an exit, or the way to it, is down now.
pub(super) async fn is_down(egress: &Egress, candidate: &Candidate) -> bool {
    let (uplinks, name) = (&egress.cluster.uplinks, &candidate.exit.uplink);
    match candidate.distance {
        Distance::Any => uplinks.is_offline(),
        Distance::Here | Distance::Line => uplinks.get(name).is_some_and(|line| line.state() == State::Down),
        Distance::Edge => !of_edges(egress)
            .iter()
            .any(|(edge, exit)| exit.uplink == *name && edge.is_connected),
        Distance::Site | Distance::Far => {
            egress.states.lock().remove(&candidate.node);
            let states = states(egress, candidate.node).await;
            states.is_none_or(|states| states.iter().any(|state| state.name == *name && !state.is_usable()))
        }
    }
}

pub(super) async fn has_fallback(egress: &Egress) -> bool {
    matches!(targets::smart_host(egress, FALLBACK).await, Ok(Some(_)))
}

/// `None` for an edge that was removed meanwhile.
pub(super) fn client(egress: &Egress, candidate: &Candidate) -> Option<Arc<RelayClient>> {
    let Candidate { node, exit, .. } = candidate;
    let by = |dns: Arc<dyn Dns>, outbound: Arc<dyn Outbound>| {
        egress.plain.by(Way {
            hostname: exit.hostname.clone(),
            is_ipv6: exit.is_ipv6,
            dns,
            outbound,
            keeps_connections: false,
        })
    };
    let (dns, local) = (Arc::clone(egress.plain.dns()), egress.plain.discovery()?);
    Some(Arc::new(match candidate.distance {
        Distance::Any => return Some(Arc::clone(&egress.plain)),
        Distance::Here => return Some(Arc::clone(&egress.own(&exit.uplink)?.client)),
        Distance::Line => by(dns, egress.cluster.uplinks.get(&exit.uplink)?.outbound()),
        // An edge carries only SMTP, and is not trusted with DNS or policies.
        Distance::Edge => {
            let (edge, _) = of_edges(egress)
                .into_iter()
                .find(|(_, known)| known.uplink == exit.uplink)?;
            by(dns, edge.outbound).with_discovery(local)
        }
        Distance::Site | Distance::Far => {
            let through = Arc::new(egress.through(*node, &exit.uplink));
            by(through.clone(), through).with_discovery(Arc::new(policy::Remote {
                rpc: Arc::clone(&egress.cluster.transport) as Arc<dyn Rpc>,
                node: *node,
                uplink: exit.uplink.clone(),
                local,
            }))
        }
    }))
}

const STATE_LIFETIME: Duration = Duration::from_secs(1);
