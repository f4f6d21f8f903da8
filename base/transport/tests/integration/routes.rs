//! Sites behind NAT: routes through a public third site and through an edge.

use std::sync::Arc;

use bytes::Bytes;
use core_types::{NodeId, SiteId};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::sleep;
use transport::{CallError, Class, EDGE_PREFACE, PathStatus, RemoteUplink, Rpc, ServiceId, Transport};

use crate::net::{Answers, LONG_TIMEOUT, Net, SECOND, until};

#[derive(Clone, Copy, PartialEq)]
enum Line {
    None,
    Nat,
    Hotspot,
    /// No uplink, and a public address for the node's own socket.
    Public,
}

/// Starts nodes 1, 2 and so on, each at a site and with a line.
fn start(level: u32, layout: &[(u8, Line)]) -> Vec<Arc<Transport>> {
    let net = Net {
        has_tcp: true,
        ..Net::new()
    };
    let mut nodes = Vec::new();
    for (id, &(site, line)) in (1..).zip(layout) {
        let has_uplink = matches!(line, Line::Nat | Line::Hotspot);
        let uplink = has_uplink.then_some(("line", line == Line::Hotspot));
        let (node, _) = net.start_with_uplinks(id, uplink.as_slice());
        let end = (line != Line::None).then(|| RemoteUplink {
            name: uplink.unwrap_or_default().0.to_owned(),
            address: (line == Line::Public).then(|| node.local_addr().unwrap().to_string()),
            is_metered: line == Line::Hotspot,
        });
        for (other, &(_, theirs)) in (1..).zip(layout).filter(|(_, (at, _))| *at != site) {
            let ends = end.iter().filter(|_| theirs != Line::None).cloned().collect();
            net.directory.set_far(other, id, ends, &[]);
        }
        net.directory.sites.write().insert(NodeId(id), SiteId(site.into()));
        net.directory.set_levels(id, level..=8);
        node.register(
            ServiceId::STORE,
            Arc::new(Answers(|from: NodeId, _| Ok(from.0.to_string().into()))),
        );
        nodes.push(node);
    }
    nodes
}

/// Asks for every pair, which makes the nodes dial.
fn unreachable_pairs(nodes: &[Arc<Transport>]) -> usize {
    let lacking = |from: &Arc<Transport>| nodes.iter().filter(|to| !from.is_reachable(to.node())).count();
    nodes.iter().map(lacking).sum()
}

async fn call(from: &Transport, to: u64, class: Class) -> Result<Bytes, CallError> {
    from.call(NodeId(to), class, ServiceId::STORE, Bytes::new(), LONG_TIMEOUT)
        .await
}

async fn assert_all_talk(nodes: &[Arc<Transport>]) {
    until("all nodes reach each other", || unreachable_pairs(nodes) == 0).await;
    for from in nodes {
        for to in nodes {
            assert_eq!(
                call(from, to.node().0, Class::Store).await.unwrap(),
                from.node().0.to_string()
            );
        }
    }
}

fn paths(node: &Transport) -> Vec<PathStatus> {
    node.peers_status().into_iter().flat_map(|peer| peer.paths).collect()
}

const OFFICES_AND_SERVER: [(u8, Line); 5] = [
    (1, Line::Hotspot),
    (1, Line::None),
    (2, Line::Nat),
    (2, Line::None),
    (3, Line::Public),
];

#[tokio::test(start_paused = true)]
async fn nodes_without_uplinks_talk_through_their_gateways_and_a_third_site() {
    let nodes = start(8, &OFFICES_AND_SERVER);
    assert_all_talk(&nodes).await;
    let knows_costs =
        |from: &Arc<Transport>| (1..=5).all(|to| from.is_metered(NodeId(to)) == ((to <= 2) != (from.node().0 <= 2)));
    until("each node knows its metered routes", || nodes.iter().all(knows_costs)).await;
    let mirror = || call(&nodes[3], 2, nodes[3].mirror_class(NodeId(2)));
    assert_eq!(mirror().await, Err(CallError::Unreachable(NodeId(2))));
    nodes[3].allow_metered_mirrors(true);
    mirror().await.unwrap();

    nodes[4].shutdown().await;
    until("the routes are withdrawn", || unreachable_pairs(&nodes[..4]) == 8).await;
}

#[tokio::test(start_paused = true)]
async fn no_routes_are_offered_below_level_8() {
    let nodes = start(7, &OFFICES_AND_SERVER);
    until("single relays work", || unreachable_pairs(&nodes) == 6).await;
    sleep(SECOND).await;
    assert_eq!(unreachable_pairs(&nodes), 6);
    assert!(!nodes[0].is_metered(NodeId(5)));
}

#[tokio::test(start_paused = true)]
async fn a_metered_path_to_a_node_without_uplinks_has_no_keep_alives() {
    let nodes = start(8, &[(1, Line::Hotspot), (2, Line::Public)]);
    assert_all_talk(&nodes).await;
    sleep(2 * SECOND).await;
    let before = paths(&nodes[0]).remove(0);
    sleep(3 * SECOND).await;
    assert_eq!(paths(&nodes[0])[0].received_bytes, before.received_bytes);
}

/// On the real clock, because the kernel may hold TCP segments back by its own timers.
#[tokio::test]
async fn two_sites_behind_nat_talk_through_the_edge_that_works() {
    let nodes = start(8, &OFFICES_AND_SERVER[..4]);
    let dead = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let edge = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Only the unmetered site dials, so it has to learn the cost from the other end.
    nodes[2].set_edges([&dead, &edge].map(|edge| edge.local_addr().unwrap().to_string()).into());
    let connected = Arc::clone(&nodes[0]);
    tokio::spawn(async move {
        while let Ok((mut stream, client)) = edge.accept().await {
            let mut preface = [0; EDGE_PREFACE.len()];
            stream.read_exact(&mut preface).await.unwrap();
            assert_eq!(&preface, b"everpost-via/1\n");
            if stream.read_u64().await.unwrap() == 1 {
                connected.accept_from_edge(Box::new(stream), client, true);
            }
        }
    });
    assert_all_talk(&nodes).await;
    until("the cost is known", || nodes[3].is_metered(NodeId(2))).await;
    let [path] = paths(&nodes[2]).try_into().unwrap();
    assert_eq!((path.to.as_str(), path.observed.as_str()), ("(metered edge)", ""));
}
