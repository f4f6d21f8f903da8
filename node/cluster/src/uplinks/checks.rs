//! The coded checks of uplinks. They are those of the whole site: an administrator asks any node, and few of them have uplinks.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use admin_types::{Check, HealthCode};
use core_types::{BoxFuture, NodeId};
use futures_util::future::join_all;
use state::rows::NodeUplink;
use transport::{PathStatus, Peers, Rpc};

use super::{PathInfo, keeps_open, resting, state_of, uplinks_of, ways};
use crate::Cluster;
use crate::report;

/// A node's uplinks, and what it says of them.
struct Gateway {
    node: NodeId,
    /// Without those that rest.
    uplinks: Vec<NodeUplink>,
    ways: Vec<PathInfo>,
}

/// What is wrong with the ways from this site to others.
pub fn checks(cluster: &Cluster) -> BoxFuture<'_, Vec<Check>> {
    Box::pin(async move {
        let has_others = !cluster.members.gateway_nodes().is_empty();
        let own = uplinks_of(&cluster.config, &BTreeMap::new(), &[]);
        let mut gateways = vec![Gateway::new(
            cluster.identity.node(),
            own,
            &resting(cluster),
            ways(cluster),
        )];
        if has_others {
            gateways.extend(neighbours(cluster).await);
        }
        let peers = cluster.transport.peers_status();
        let mut far = peers.iter().filter(|peer| cluster.members.is_remote(peer.node));
        let is_reached = far.any(|peer| peer.connected || peer.via_relay.is_some())
            || gateways
                .iter()
                .flat_map(|gateway| &gateway.ways)
                .any(|way| !way.is_silent);
        // A node that leaves the other sites to others of its own may have had nothing to do with them.
        let is_known = keeps_open(cluster) || gateways.len() > 1;
        if has_others && is_known && !is_reached {
            return vec![HealthCode::SiteIsolated.check("no other site is reachable from this node.".to_owned())];
        }
        let mut checks = Vec::new();
        for (name, left) in cluster.rests.all() {
            checks.push(HealthCode::UplinkRests.check(format!(
                "uplink {name} was drained by an administrator and stays out of service for another {} s.",
                left.as_secs() + 1
            )));
        }
        for uplink in flapping(peers.iter().flat_map(|peer| &peer.paths)) {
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
    fn new(node: NodeId, mut uplinks: Vec<NodeUplink>, resting: &[String], ways: Vec<PathInfo>) -> Self {
        uplinks.retain(|uplink| !resting.contains(&uplink.name));
        Self { node, uplinks, ways }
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
            let (links, resting) = tokio::join!(report::links(cluster, row.node), report::rests(cluster, row.node));
            let ways = links.ok()?.into_iter().map(|link| link.way).collect();
            Some(Gateway::new(row.node, row.uplinks, &resting, ways))
        });
    join_all(asked).await.into_iter().flatten().collect()
}

fn of_gateways(gateways: &[Gateway]) -> Vec<Check> {
    let mut checks = Vec::new();
    for Gateway { node, uplinks, ways } in gateways {
        for uplink in uplinks.iter().filter(|uplink| state_of(uplink, ways, true) == "down") {
            checks.push(HealthCode::UplinkDown.check(format!(
                "no other site is reachable over uplink {} of node {node}.",
                uplink.name
            )));
        }
    }
    for (one, other) in not_separated(gateways.iter().flat_map(|gateway| &gateway.ways)) {
        checks.push(HealthCode::UplinkNotSeparated.check(format!(
            "uplinks {one} and {other} have the same public address: one failure may take down both."
        )));
    }
    checks
}

/// Uplinks of this node whose ways work now, and have all failed again and again lately.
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
fn not_separated<'a>(ways: impl Iterator<Item = &'a PathInfo>) -> Vec<(String, String)> {
    let mut seen: BTreeMap<IpAddr, String> = BTreeMap::new();
    let mut pairs = Vec::new();
    for way in ways.filter(|way| !way.is_silent && !way.uplink.is_empty()) {
        let Some(address) = way
            .observed
            .parse::<SocketAddr>()
            .ok()
            .map(|address| address.ip().to_canonical())
        else {
            continue;
        };
        // On one machine all are.
        if address.is_loopback() {
            continue;
        }
        let first = seen.entry(address).or_insert_with(|| way.uplink.clone());
        let pair = (first.clone(), way.uplink.clone());
        if pair.0 != pair.1 && !pairs.contains(&pair) {
            pairs.push(pair);
        }
    }
    pairs
}

/// So many failures in a row, each soon after the last one, are no accident.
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
        let ways = working.map(|(name, seen)| link(NodeId(9), path(name, seen)).way);
        Gateway::new(NodeId(node), uplinks.iter().map(uplink).collect(), &[], ways.collect())
    }

    fn told(gateways: &[Gateway]) -> Vec<String> {
        of_gateways(gateways).into_iter().map(|check| check.message).collect()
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
        assert!(told(&[failing("dsl", 9, true)]).is_empty(), "that is told already");
        assert!(told(&[failing("", 9, false)]).is_empty(), "no uplink is named");
    }
}
