//! The health checks of uplinks. They cover the whole site, because an administrator may ask a node that has none.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use admin_types::{Check, HealthCode};
use core_types::{BoxFuture, NodeId};
use futures_util::future::join_all;
use state::rows::NodeUplink;
use transport::{PathStatus, Peers, Rpc};

use super::states::{self, UplinkState};
use super::{PathInfo, connected_paths, drained, keeps_open, state_of, uplinks_of};
use crate::Cluster;
use crate::report;

/// A node's uplinks, with the paths and states that it reports.
struct Gateway {
    node: NodeId,
    /// Without the drained ones.
    uplinks: Vec<NodeUplink>,
    paths: Vec<PathInfo>,
    probed: Vec<UplinkState>,
}

/// The failed health checks of this site's uplinks.
pub fn checks(cluster: &Cluster) -> BoxFuture<'_, Vec<Check>> {
    Box::pin(async move {
        let has_others = !cluster.members.gateway_nodes().is_empty();
        let own = uplinks_of(&cluster.config, &BTreeMap::new(), &[]);
        let mut gateways = vec![Gateway {
            probed: states::own(cluster),
            ..Gateway::new(
                cluster.identity.node(),
                own,
                &drained(cluster),
                connected_paths(cluster),
            )
        }];
        gateways.extend(neighbours(cluster).await);
        let peers = cluster.transport.peers_status();
        let mut far = peers.iter().filter(|peer| cluster.members.is_remote(peer.node));
        let is_reached = far.any(|peer| peer.connected || peer.via_relay.is_some())
            || gateways
                .iter()
                .flat_map(|gateway| &gateway.paths)
                .any(|path| !path.is_silent);
        // A node that relies on gateways may never have dialled another site, so it cannot judge alone.
        let is_known = keeps_open(cluster) || gateways.len() > 1;
        let has_other_entrance = is_reached || cluster.uplinks.edges().iter().any(|edge| edge.is_connected);
        let mut checks = of_probes(&gateways, cluster.uplinks.is_offline(), has_other_entrance);
        checks.extend(of_qualities(&gateways));
        checks.extend(of_forwarding(cluster).await);
        for edge in cluster
            .uplinks
            .edges()
            .iter()
            .filter(|edge| !edge.is_connected && !cluster.uplinks.is_offline())
        {
            let message = format!(
                "node {} is not connected to edge {}.",
                cluster.identity.node(),
                edge.name
            );
            checks.push(HealthCode::EdgeDown.check(message).about(format!("edge/{}", edge.name)));
        }
        if has_others && is_known && !is_reached {
            checks.push(HealthCode::SiteIsolated.check("no other site is reachable from this node.".to_owned()));
            return checks;
        }
        for uplink in cluster.uplinks.all() {
            checks.extend(uplink.drained_for().map(|left| {
                HealthCode::UplinkRests.check(format!(
                    "uplink {} was drained by an administrator and stays out of service for another {} s.",
                    uplink.spec.name,
                    left.as_secs() + 1
                ))
            }));
        }
        for uplink in flapping(peers.iter().flat_map(|peer| &peer.paths)) {
            let mut weaknesses = cluster
                .uplinks
                .get(&uplink)
                .into_iter()
                .flat_map(|line| line.weaknesses());
            if weaknesses.any(|weakness| weakness == uplink::Weakness::Flapping) {
                continue;
            }
            checks.push(HealthCode::UplinkFlapping.check(format!(
                "uplink {uplink} is flapping: it fails and recovers repeatedly."
            )));
        }
        if has_others {
            checks.extend(of_gateways(&gateways));
        }
        checks
    })
}

impl Gateway {
    fn new(node: NodeId, mut uplinks: Vec<NodeUplink>, drained: &[String], paths: Vec<PathInfo>) -> Self {
        uplinks.retain(|uplink| !drained.contains(&uplink.name));
        Self {
            node,
            uplinks,
            paths,
            probed: Vec::new(),
        }
    }
}

/// The other nodes of this site that have uplinks, as far as they answer.
async fn neighbours(cluster: &Cluster) -> Vec<Gateway> {
    let rows = cluster.store.directory().query(|reader| reader.uplinks()).await;
    let is_neighbour = |node: NodeId| {
        node != cluster.identity.node() && !cluster.members.is_remote(node) && cluster.transport.is_reachable(node)
    };
    let rows = rows.unwrap_or_default().into_iter();
    let asked = rows
        .filter(|row| !row.uplinks.is_empty() && is_neighbour(row.node))
        .map(|row| async move {
            let (probed, links, drained) = tokio::join!(
                states::states(cluster, row.node),
                report::links(cluster, row.node),
                report::rests(cluster, row.node)
            );
            let paths = links.ok()?.into_iter().map(|link| link.way).collect();
            Some(Gateway {
                probed: probed.unwrap_or_default(),
                ..Gateway::new(row.node, row.uplinks, &drained, paths)
            })
        });
    join_all(asked).await.into_iter().flatten().collect()
}

/// `has_other_entrance`: mail can arrive through an edge or another site.
fn of_probes(gateways: &[Gateway], is_offline: bool, has_other_entrance: bool) -> Vec<Check> {
    let all = || {
        gateways
            .iter()
            .flat_map(|gateway| gateway.probed.iter().map(|state| (gateway.node, state)))
    };
    let named = || all().map(|(_, state)| state).filter(|state| !state.name.is_empty());
    let mut checks = Vec::new();
    for (node, UplinkState { name, problem, .. }) in all().filter(|(_, state)| !state.is_drained && !state.is_site_link)
    {
        let Some(problem) = problem else { continue };
        if !name.is_empty() {
            checks.push(down(name, format!("uplink {name} of node {node} is down: {problem}.")));
        } else if !is_offline && named().all(UplinkState::is_usable) {
            let message = format!("node {node} reaches the Internet only through other nodes: {problem}.");
            checks.push(HealthCode::UplinkDown.check(message).about_node(node.0));
        }
    }
    let usable = || named().filter(|state| state.is_usable());
    if let Some(problem) = all()
        .find_map(|(_, state)| state.problem.as_ref())
        .filter(|_| is_offline)
    {
        checks.push(HealthCode::InternetDown.check(format!("no uplink reaches the Internet: {problem}.")));
    } else if let Some(left) = usable().next()
        && !has_other_entrance
        && !usable().any(|state| state.accepts_connections)
    {
        checks.push(HealthCode::InboundImpossible.check(format!(
            "inbound mail and IMAP from outside cannot work: the remaining uplink {} has no public address that \
             accepts connections, and no edge is connected.",
            left.name
        )));
    }
    checks
}

/// The uplinks that are not down, and still cannot be relied on.
fn of_qualities(gateways: &[Gateway]) -> Vec<Check> {
    let mut checks = Vec::new();
    for Gateway { node, probed, .. } in gateways {
        for UplinkState { name, quality, .. } in probed.iter().filter(|state| !state.is_drained) {
            for (code, text) in &quality.warnings {
                let Some(code) = HealthCode::ALL.iter().find(|known| known.entry().code == code) else {
                    continue;
                };
                checks.push(match name.as_str() {
                    "" => code
                        .check(format!("the Internet line of node {node} {text}."))
                        .about_node(node.0),
                    _ => code
                        .check(format!("uplink {name} of node {node} {text}."))
                        .about(format!("uplink/{name}")),
                });
            }
        }
    }
    checks
}

/// The lines whose routers may forward to a gateway that is down.
async fn of_forwarding(cluster: &Cluster) -> Vec<Check> {
    let rows = cluster.store.directory().query(|reader| reader.uplinks()).await;
    let mut missing = rows.unwrap_or_default();
    missing.retain(|row| {
        let is_neighbour = row.node != cluster.identity.node() && !cluster.members.is_remote(row.node);
        is_neighbour && !cluster.transport.is_reachable(row.node)
    });

    let (config, mut checks) = (&cluster.config, Vec::new());
    for uplink in config.uplinks.iter().filter(|uplink| uplink.floating.is_none()) {
        let (name, source) = (&uplink.name, uplink.listen.ip());
        let is_forwarded = uplink.hostname.is_some() || uplink.advertised.is_some();
        let is_in_its_lan = |address| {
            cluster
                .network
                .is_system_route(address, source, uplink.device.as_deref())
        };
        let has_floating = config.listen.floating.map(IpAddr::V4).is_some_and(is_in_its_lan);
        let gateway = missing
            .iter()
            .find(|row| row.uplinks.iter().any(|other| other.name == *name));

        if let Some(row) = gateway.filter(|_| is_forwarded && !has_floating && !uplink.metered)
            && cluster
                .network
                .router(source, uplink.device.as_deref())
                .is_some_and(|router| !outbound::is_public(router))
        {
            let message = format!(
                "node {} is down, and uplink {name} has no floating address: if its router forwards to that node, no \
                 mail comes in over it.",
                row.node
            );
            checks.push(
                HealthCode::InboundUncertain
                    .check(message)
                    .about(format!("uplink/{name}")),
            );
        }
    }
    checks
}

/// Each line is a subject of its own, so that a second failure brings a second alert.
fn down(name: &str, message: String) -> Check {
    HealthCode::UplinkDown.check(message).about(format!("uplink/{name}"))
}

fn of_gateways(gateways: &[Gateway]) -> Vec<Check> {
    let mut checks = Vec::new();
    for Gateway {
        node,
        uplinks,
        paths,
        probed,
    } in gateways
    {
        // A path through an edge shows no public address, and serves all uplinks.
        let is_relayed = gateways
            .iter()
            .flat_map(|gateway| &gateway.paths)
            .any(|path| !path.is_silent && path.observed.is_empty());
        for NodeUplink { name, .. } in uplinks.iter().filter(|uplink| state_of(uplink, paths, true) == "down") {
            if !probed
                .iter()
                .any(|state| state.name == *name && (state.problem.is_some() || is_relayed))
            {
                checks.push(down(
                    name,
                    format!("no other site is reachable over uplink {name} of node {node}."),
                ));
            }
        }
    }
    for (one, other) in not_separated(gateways.iter().flat_map(|gateway| &gateway.paths)) {
        checks.push(HealthCode::UplinkNotSeparated.check(format!(
            "uplinks {one} and {other} have the same public address: one failure may take down both."
        )));
    }
    checks
}

/// This node's uplinks whose paths work now, but have all failed repeatedly of late.
fn flapping<'a>(paths: impl Iterator<Item = &'a PathStatus>) -> Vec<String> {
    let mut steady: BTreeMap<&str, bool> = BTreeMap::new();
    for path in paths {
        let is_steady = path.is_silent || path.failures < FLAPPING;
        *steady.entry(&path.uplink).or_default() |= is_steady;
    }
    let flapping = steady
        .into_iter()
        .filter(|(uplink, is_steady)| !is_steady && !uplink.is_empty());
    flapping.map(|(uplink, _)| uplink.to_owned()).collect()
}

/// Pairs of uplinks that other sites see at one address.
fn not_separated<'a>(paths: impl Iterator<Item = &'a PathInfo>) -> Vec<(String, String)> {
    let mut seen: BTreeMap<IpAddr, String> = BTreeMap::new();
    let mut pairs = Vec::new();
    for path in paths.filter(|path| !path.is_silent && !path.uplink.is_empty()) {
        let Some(address) = path
            .observed
            .parse::<SocketAddr>()
            .ok()
            .map(|address| address.ip().to_canonical())
        else {
            continue;
        };
        // In a trial on one machine, all uplinks have the same address.
        if address.is_loopback() {
            continue;
        }
        let first = seen.entry(address).or_insert_with(|| path.uplink.clone());
        let pair = (first.clone(), path.uplink.clone());
        if pair.0 != pair.1 && !pairs.contains(&pair) {
            pairs.push(pair);
        }
    }
    pairs
}

/// Failures of a path in quick succession from which it counts as flapping.
const FLAPPING: u32 = 3;

#[cfg(test)]
mod tests {
    use super::super::links::link;
    use super::super::tests::path;
    use super::*;

    /// Uplinks by their names, and where each is seen: nowhere, if it leads nowhere. `mobile` is metered.
    fn gateway(node: u64, uplinks: &[(&str, &str)]) -> Gateway {
        let uplink = |(name, _): &(&str, &str)| NodeUplink {
            name: (*name).to_owned(),
            address: None,
            is_metered: *name == "mobile",
        };
        let working = uplinks.iter().filter(|(_, seen)| !seen.is_empty());
        let paths = working.map(|(name, seen)| link(NodeId(9), path(name, seen)).way);
        Gateway::new(NodeId(node), uplinks.iter().map(uplink).collect(), &[], paths.collect())
    }

    fn told(gateways: &[Gateway]) -> Vec<String> {
        of_gateways(gateways).into_iter().map(|check| check.message).collect()
    }

    #[test]
    fn a_single_site_names_its_dead_lines_and_what_follows() {
        let keys = |dead: &[&str], has_edge: bool| {
            let state = |name: &str| UplinkState {
                name: name.to_owned(),
                problem: dead.contains(&name).then(String::new),
                accepts_connections: name != "mobile",
                ..UplinkState::default()
            };
            let mut gateway = gateway(1, &[]);
            gateway.probed = vec![state("fibre"), state("mobile")];
            Vec::from_iter(of_probes(&[gateway], dead.len() == 2, has_edge).iter().map(Check::key))
        };
        assert_eq!(keys(&[], false), [""; 0]);
        assert_eq!(keys(&["fibre"], true), ["UPLINK_DOWN:uplink/fibre"]);
        assert_eq!(keys(&["fibre"], false)[1..], ["INBOUND_IMPOSSIBLE"]);
        assert_eq!(keys(&["fibre", "mobile"], false)[2..], ["INTERNET_DOWN"]);
    }

    #[test]
    fn a_metered_uplink_is_down_only_where_it_is_needed() {
        assert_eq!(told(&[gateway(1, &[("dsl", "192.0.2.1:1"), ("mobile", "")])]), [""; 0]);
        let down = told(&[gateway(2, &[("dsl", ""), ("mobile", "")])]);
        assert!(
            down.len() == 2 && down[1].contains("uplink mobile of node 2"),
            "{down:?}"
        );
    }

    #[test]
    fn uplinks_of_two_nodes_that_leave_by_one_address_are_not_separated() {
        let one = || gateway(1, &[("dsl", "192.0.2.1:1")]);
        assert_eq!(told(&[one(), gateway(2, &[("dsl", "192.0.2.1:2")])]), [""; 0]);
        assert_eq!(told(&[one(), gateway(2, &[("fibre", "192.0.2.2:1")])]), [""; 0]);
        let same = told(&[one(), gateway(2, &[("fibre", "192.0.2.1:2")])]);
        assert!(
            same.len() == 1 && same[0].starts_with("uplinks dsl and fibre"),
            "{same:?}"
        );
    }

    #[test]
    fn an_uplink_flaps_when_all_that_goes_over_it_does() {
        let failing = |uplink: &str, failures: u32, is_silent: bool| PathStatus {
            failures,
            is_silent,
            ..path(uplink, "")
        };
        let told = |paths: &[PathStatus]| flapping(paths.iter());
        assert_eq!(told(&[failing("dsl", 3, false), failing("fibre", 2, false)]), ["dsl"]);
        // The other end of one of them is what flaps.
        assert!(told(&[failing("dsl", 9, false), failing("dsl", 0, false)]).is_empty());
        assert!(told(&[failing("dsl", 9, true)]).is_empty(), "it is reported as down");
        assert!(told(&[failing("", 9, false)]).is_empty(), "no uplink is named");
    }
}
