//! Nodes at different sites, several ways between them, and ways that die: real QUIC on 127.0.0.1.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use core_types::NodeId;
use tokio::time::Instant;
use transport::{
    CallError, Class, Condition, PathStatus, Refused, RemoteUplink, Rpc, Service, ServiceId, Transport, Uplink,
};

use crate::net::{Answers, LONG_TIMEOUT, Net, SECOND, echo, until};

/// May be asked twice.
const ASKED: ServiceId = ServiceId::STORE;

/// Two nodes at two sites, with these uplinks each: name, and whether it costs money.
struct Sites {
    net: Net,
    one: Arc<Transport>,
    two: Arc<Transport>,
    at_one: Vec<SocketAddr>,
    at_two: Vec<SocketAddr>,
}

fn remote(uplinks: &[(&str, bool)], addresses: &[SocketAddr]) -> Vec<RemoteUplink> {
    let known = |((name, is_metered), address): (&(&str, bool), &SocketAddr)| RemoteUplink {
        name: (*name).to_owned(),
        address: Some(address.to_string()),
        is_metered: *is_metered,
    };
    uplinks.iter().zip(addresses).map(known).collect()
}

fn sites(uplinks: &[(&str, bool)]) -> Sites {
    let net = Net::new();
    let (one, at_one) = net.start_with_uplinks(1, uplinks);
    let (two, at_two) = net.start_with_uplinks(2, uplinks);
    net.directory.set_far(1, 2, remote(uplinks, &at_two), &[]);
    net.directory.set_far(2, 1, remote(uplinks, &at_one), &[]);
    two.register(ASKED, echo());
    one.register(ASKED, echo());
    Sites {
        net,
        one,
        two,
        at_one,
        at_two,
    }
}

fn paths(transport: &Transport, to: u64) -> Vec<PathStatus> {
    let peers = transport.peers_status();
    let peer = peers.into_iter().find(|peer| peer.node == NodeId(to));
    peer.map(|peer| peer.paths).unwrap_or_default()
}

/// The uplinks of both ends that carry the requests.
fn used(transport: &Transport, to: u64) -> Option<(String, String)> {
    let used = paths(transport, to).into_iter().find(|path| path.used.is_some())?;
    Some((used.uplink, used.to))
}

async fn ask(from: &Transport, to: u64) -> Result<Bytes, CallError> {
    let request = Bytes::from_static(b"hello");
    from.call(NodeId(to), Class::Store, ASKED, request, LONG_TIMEOUT).await
}

/// Octets: more than a connection needs for itself in a test.
const BODY: u64 = 200_000;

async fn bulk(from: &Transport, to: u64) -> Result<(), CallError> {
    let body = Bytes::from(vec![0; BODY as usize]);
    from.call(NodeId(to), Class::Bulk, ASKED, body, LONG_TIMEOUT)
        .await
        .map(drop)
}

/// Waits until nothing has crossed so many connections of node 1 for longer than three fast probes take.
async fn until_resting(sites: &Sites, count: usize) {
    for _ in 0..20 {
        let before = paths(&sites.one, 2);
        tokio::time::sleep(Duration::from_millis(1600)).await;
        let pairs = before.iter().zip(paths(&sites.one, 2));
        if pairs
            .filter(|(before, now)| !now.is_silent && before.sent_bytes == now.sent_bytes)
            .count()
            >= count
        {
            return;
        }
    }
    panic!("they never rest: {:?}", paths(&sites.one, 2));
}

impl Sites {
    /// Where the connection that node 1 uses ends here and there.
    fn in_use(&self, names: &[&str]) -> (SocketAddr, SocketAddr) {
        let (ours, theirs) = used(&self.one, 2).unwrap();
        let place = |name: &str| names.iter().position(|known| *known == name).unwrap();
        (self.at_one[place(&ours)], self.at_two[place(&theirs)])
    }

    /// Cuts an uplink of node 1 off from the world.
    fn cut_uplink(&self, uplink: SocketAddr) {
        for there in &self.at_two {
            self.net.wires.cut(uplink, *there);
        }
    }
}

/// Counts its requests, and takes its time for the first.
struct SlowAtFirst(Arc<AtomicUsize>);

#[async_trait]
impl Service for SlowAtFirst {
    async fn serve(&self, _from: NodeId, _request: Bytes) -> Result<Bytes, Refused> {
        if self.0.fetch_add(1, Ordering::SeqCst) == 0 {
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        Ok(Bytes::from_static(b"done"))
    }
}

const FREE: &[(&str, bool)] = &[("dsl", false), ("fibre", false)];

#[tokio::test(start_paused = true)]
async fn requests_go_on_by_another_uplink_when_theirs_is_cut_and_those_under_way_are_asked_again() {
    let sites = sites(FREE);
    ask(&sites.one, 2).await.unwrap();
    until("both paths", || {
        paths(&sites.one, 2).len() >= 2 && paths(&sites.two, 1).len() >= 2
    })
    .await;
    let count = Arc::new(AtomicUsize::new(0));
    let slow = SlowAtFirst(Arc::clone(&count));
    sites.two.register(ServiceId::BLOB, Arc::new(slow));
    let one = Arc::clone(&sites.one);
    let under_way = tokio::spawn(async move {
        one.call(NodeId(2), Class::Store, ServiceId::BLOB, Bytes::new(), LONG_TIMEOUT)
            .await
    });
    until("the request", || count.load(Ordering::SeqCst) == 1).await;
    let (dead, _) = sites.in_use(&["dsl", "fibre"]);
    sites.cut_uplink(dead);
    let cut = Instant::now();
    assert_eq!(under_way.await.unwrap(), Ok(Bytes::from_static(b"done")));
    ask(&sites.one, 2).await.unwrap();
    println!("answered {:?} after the cut, the bound is 3 s", cut.elapsed());
    assert_eq!(
        count.load(Ordering::SeqCst),
        2,
        "its answer was lost, and it was asked again"
    );
    assert_ne!(sites.in_use(&["dsl", "fibre"]).0, dead);
    // And the other way round.
    ask(&sites.two, 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_behind_a_gateway_is_asked_again_when_the_uplink_there_is_cut() {
    let sites = sites(FREE);
    let (hidden, at_hidden) = sites.net.start(3);
    sites.net.directory.set_far(3, 2, remote(FREE, &sites.at_two), &[]);
    sites.net.directory.set_far(2, 3, Vec::new(), &[1]);
    sites.cut_uplink(at_hidden);
    ask(&sites.one, 2).await.unwrap();
    ask(&hidden, 1).await.unwrap();
    until("both paths", || paths(&sites.one, 2).len() >= 2).await;
    // The first request cuts the way of its own answer.
    let count = Arc::new(AtomicUsize::new(0));
    let (served, wires) = (Arc::clone(&count), Arc::clone(&sites.net.wires));
    let (gateway, here, there) = (Arc::clone(&sites.one), sites.at_one.clone(), sites.at_two.clone());
    let cuts = Answers(move |_, request| {
        if served.fetch_add(1, Ordering::SeqCst) == 0 {
            let uplink = here[usize::from(used(&gateway, 2).unwrap().0 == FREE[1].0)];
            there.iter().for_each(|there| wires.cut(uplink, *there));
        }
        Ok(request)
    });
    sites.two.register(ASKED, Arc::new(cuts));
    assert_eq!(ask(&hidden, 2).await.unwrap(), "hello");
    assert_eq!(count.load(Ordering::SeqCst), 2);
    assert!(hidden.repeat_count(NodeId(2)) > 0);
}

#[tokio::test(start_paused = true)]
async fn an_uplink_that_only_lets_in_is_left_too() {
    let sites = sites(FREE);
    ask(&sites.one, 2).await.unwrap();
    until("both paths", || paths(&sites.one, 2).len() >= 2).await;
    let (from, to) = sites.in_use(&["dsl", "fibre"]);
    sites.net.wires.cut_one_way(from, to);
    for _ in 0..3 {
        ask(&sites.one, 2).await.unwrap();
    }
    assert_ne!(sites.in_use(&["dsl", "fibre"]), (from, to));
}

#[tokio::test(start_paused = true)]
async fn that_the_other_end_is_heard_does_not_hide_that_it_hears_nothing() {
    let sites = sites(FREE);
    ask(&sites.one, 2).await.unwrap();
    until("both paths", || paths(&sites.one, 2).len() >= 2).await;
    let (from, to) = sites.in_use(&["dsl", "fibre"]);
    // Acknowledged and acknowledging, as after a while of ordinary use.
    for _ in 0..20 {
        ask(&sites.one, 2).await.unwrap();
        ask(&sites.two, 1).await.unwrap();
    }
    sites.net.wires.cut_one_way(from, to);
    let cut = Instant::now();
    until("another way", || {
        let is_left = |path: &PathStatus| path.is_silent;
        paths(&sites.one, 2).iter().any(is_left)
    })
    .await;
    println!("noticed {:?} after the cut, the bound is 1.5 s", cut.elapsed());
    assert!(cut.elapsed() < 3 * Duration::from_millis(1500), "{:?}", cut.elapsed());
}

#[tokio::test(start_paused = true)]
async fn each_end_may_lose_another_uplink() {
    let sites = sites(FREE);
    ask(&sites.one, 2).await.unwrap();
    until("both paths", || paths(&sites.one, 2).len() >= 2).await;
    // What is left is a path that the cover does not have.
    sites.cut_uplink(sites.at_one[0]);
    for here in &sites.at_one {
        sites.net.wires.cut(*here, sites.at_two[1]);
    }
    ask(&sites.one, 2).await.unwrap();
    assert_eq!(used(&sites.one, 2), Some(("fibre".to_owned(), "dsl".to_owned())));
    ask(&sites.two, 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn what_costs_money_is_used_only_where_nothing_else_works() {
    let sites = sites(&[("dsl", false), ("mobile", true)]);
    ask(&sites.one, 2).await.unwrap();
    tokio::time::sleep(3 * SECOND).await;
    let ways = |paths: Vec<PathStatus>| -> Vec<String> { paths.into_iter().map(|path| path.uplink).collect() };
    assert_eq!(ways(paths(&sites.one, 2)), ["dsl"]);
    assert_eq!(bulk(&sites.one, 2).await, Ok(()));
    sites.cut_uplink(sites.at_one[0]);
    ask(&sites.one, 2).await.unwrap();
    assert_eq!(used(&sites.one, 2).unwrap().0, "mobile");
    assert_eq!(bulk(&sites.one, 2).await, Err(CallError::Unreachable(NodeId(2))));
    assert_eq!(sites.one.lanes(NodeId(2)), 1);
    // Bulk does not wait until the free one is trusted again.
    sites.net.wires.mend();
    until("the free one", || {
        paths(&sites.one, 2)
            .iter()
            .any(|path| !path.is_metered && !path.is_silent)
    })
    .await;
    assert_eq!(bulk(&sites.one, 2).await, Ok(()));
    assert!(
        paths(&sites.one, 2)
            .iter()
            .all(|path| !path.is_metered || path.sent_bytes < BODY)
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lets_nobody_in_is_reached_through_another_one_of_its_site() {
    let net = Net::new();
    let (one, _) = net.start_with_uplinks(1, &FREE[..1]);
    let (gateway, at_gateway) = net.start_with_uplinks(2, &FREE[..1]);
    let (hidden, _) = net.start(3);
    let who = || Arc::new(Answers(|from: NodeId, _| Ok(Bytes::from(from.to_string()))));
    hidden.register(ASKED, who());
    gateway.register(ASKED, who());
    // Within a site nodes always know each other.
    ask(&gateway, 3).await.unwrap();
    net.directory.set_far(1, 2, remote(&FREE[..1], &at_gateway), &[]);
    net.directory.set_far(1, 3, Vec::new(), &[2]);
    assert_eq!(ask(&one, 3).await, Ok(Bytes::from_static(b"1")));
    tokio::time::sleep(2 * SECOND).await;
    assert_eq!(ask(&one, 3).await, Ok(Bytes::from_static(b"1")), "nor later");
    let status = one.peers_status();
    assert_eq!(
        status.iter().find(|peer| peer.node == NodeId(3)).unwrap().via_relay,
        Some(NodeId(2))
    );
    hidden.abandon();
    let request = Bytes::from_static(b"hello");
    let gone = one.call(NodeId(3), Class::Store, ASKED, request, 4 * SECOND).await;
    assert!(
        matches!(gone, Err(CallError::Unreachable(_) | CallError::NoAnswer(_))),
        "{gone:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_down_is_no_reason_to_pay_while_its_site_is_reached() {
    let uplinks = &[("dsl", false), ("mobile", true)];
    let sites = sites(uplinks);
    let (neighbour, at_neighbour) = sites.net.start_with_uplinks(3, uplinks);
    neighbour.register(ASKED, echo());
    sites.net.directory.set_far(1, 3, remote(uplinks, &at_neighbour), &[2]);
    sites.net.directory.set_far(1, 2, remote(uplinks, &sites.at_two), &[3]);
    ask(&sites.one, 3).await.unwrap();
    ask(&sites.one, 2).await.unwrap();
    sites.cut_uplink(sites.at_one[0]);
    tokio::time::sleep(5 * SECOND).await;
    assert!(
        paths(&sites.one, 2).iter().all(|path| path.uplink == "dsl"),
        "{:?}",
        paths(&sites.one, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_killed_is_reached_soon_after_its_next_start() {
    let uplinks = &FREE[..1];
    let sites = sites(uplinks);
    ask(&sites.one, 2).await.unwrap();
    // It is there no more, and cannot say so.
    sites.cut_uplink(sites.at_one[0]);
    sites.two.abandon();
    let (again, at_again) = sites.net.start_with_uplinks(2, uplinks);
    again.register(ASKED, echo());
    sites.net.directory.set_far(1, 2, remote(uplinks, &at_again), &[]);
    sites.one.peers_changed();
    let begin = Instant::now();
    ask(&sites.one, 2).await.unwrap();
    assert!(
        begin.elapsed() < 3 * 3 * SECOND,
        "{:?}, the bound is 3 s",
        begin.elapsed()
    );
    println!("reached {:?} after its start, the bound is 3 s", begin.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_connection_from_before_it_was_known_where_a_node_stands_is_made_anew() {
    let net = Net::new();
    let ((one, _), (two, at_two)) = (net.start(1), net.start(2));
    two.register(ASKED, echo());
    ask(&one, 2).await.unwrap();
    assert_eq!(paths(&one, 2), []);
    let own = RemoteUplink {
        address: Some(at_two.to_string()),
        ..RemoteUplink::default()
    };
    net.directory.set_far(1, 2, vec![own], &[]);
    one.peers_changed();
    until("a connection with a path", || paths(&one, 2).len() == 1).await;
    ask(&one, 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_uplink_that_comes_later_is_used() {
    let sites = sites(&FREE[..1]);
    ask(&sites.one, 2).await.unwrap();
    let (socket, _) = sites.net.wires.socket("127.0.0.1:0");
    let late = Uplink {
        name: "late".to_owned(),
        socket,
        is_metered: false,
    };
    sites.one.add_uplink(late).unwrap();
    assert_eq!(sites.one.uplinks(), ["dsl", "late"]);
    until("its path", || {
        paths(&sites.one, 2).iter().any(|path| path.uplink == "late")
    })
    .await;
    sites.cut_uplink(sites.at_one[0]);
    ask(&sites.one, 2).await.unwrap();
    assert_eq!(used(&sites.one, 2).unwrap().0, "late");
}

#[tokio::test(start_paused = true)]
async fn a_site_that_lacks_the_newest_key_is_asked_with_an_older_one() {
    let sites = sites(FREE);
    sites.net.directory.set_seal_keys(1, &[0, 1, 2]);
    sites.net.directory.set_seal_keys(2, &[0, 1, 7]);
    assert_eq!(ask(&sites.one, 2).await.unwrap(), "hello");
    assert_eq!(ask(&sites.two, 1).await.unwrap(), "hello");
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_tls_alone_open_nothing_from_another_site() {
    let sites = sites(FREE);
    ask(&sites.one, 2).await.unwrap();
    sites.net.directory.set_seal_keys(2, &[9]);
    assert_eq!(ask(&sites.one, 2).await, Err(CallError::Unreachable(NodeId(2))));
    assert_eq!(ask(&sites.two, 1).await, Err(CallError::Unreachable(NodeId(1))));
    sites.net.directory.set_seal_keys(2, &[0]);
    ask(&sites.one, 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn what_comes_from_another_site_without_a_seal_is_refused() {
    let net = Net::new();
    let ((one, _), (two, _)) = (net.start(1), net.start(2));
    two.register(ASKED, echo());
    net.directory.set_far(2, 1, Vec::new(), &[]);
    let refused = ask(&one, 2).await;
    assert!(
        matches!(&refused, Err(CallError::Refused(why)) if why.contains("must be encrypted")),
        "{refused:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn bulk_takes_no_metered_link_before_or_behind_a_gateway() {
    let uplinks = &[("mobile", true)];
    let sites = sites(uplinks);
    let (hidden, _) = sites.net.start(3);
    hidden.register(ASKED, echo());
    sites.net.directory.set_far(1, 3, Vec::new(), &[2]);
    sites.net.directory.set_far(3, 1, Vec::new(), &[2]);
    ask(&sites.one, 2).await.unwrap();
    assert_eq!(bulk(&sites.two, 3).await, Ok(()));
    for (from, to) in [(&sites.one, 3), (&hidden, 1)] {
        until("the gateway", || from.is_reachable(NodeId(to))).await;
        ask(from, to).await.unwrap();
        assert_eq!(bulk(from, to).await, Err(CallError::Unreachable(NodeId(to))));
    }
    assert!(
        paths(&sites.one, 2)
            .iter()
            .all(|path| path.sent_bytes + path.received_bytes < BODY)
    );
    // Nor is it probed while nobody asks.
    until_resting(&sites, 1).await;
}

#[tokio::test(start_paused = true)]
async fn each_lane_is_another_link_and_one_that_is_cut_is_shown_until_it_is_trusted() {
    let sites = sites(FREE);
    ask(&sites.one, 2).await.unwrap();
    until("both lanes", || sites.one.lanes(NodeId(2)) == 2).await;
    let send = |lane| {
        sites.one.call_by(
            lane,
            NodeId(2),
            Class::Bulk,
            ASKED,
            vec![0; BODY as usize].into(),
            LONG_TIMEOUT,
        )
    };
    // Where the one in use changes between the two requests, the lanes change places.
    for round in 1.. {
        let before = paths(&sites.one, 2);
        tokio::try_join!(send(0), send(1)).unwrap();
        let pairs = before.iter().zip(paths(&sites.one, 2));
        let carried = pairs.filter(|(before, now)| now.sent_bytes > before.sent_bytes + BODY);
        if carried.count() == 2 {
            break;
        }
        assert!(round < 4, "{:?}", paths(&sites.one, 2));
    }
    let is = |condition| {
        paths(&sites.one, 2)
            .iter()
            .any(|path| path.uplink == "dsl" && path.condition == condition)
    };
    assert!(is(Condition::Up) || is(Condition::Degraded));
    sites.cut_uplink(sites.at_one[0]);
    let (first, second, ()) = tokio::join!(send(0), send(1), until("suspicion", || is(Condition::Suspect)));
    assert!(first.is_ok() && second.is_ok());
    let dsl = ("dsl".to_owned(), "dsl".to_owned());
    until("its end", || sites.one.peers_status()[0].down.contains(&dsl)).await;
    sites.net.wires.mend();
    until("probation", || is(Condition::Probation)).await;
}

#[tokio::test(start_paused = true)]
async fn spare_connections_rest_and_one_takes_over_when_all_others_die() {
    let names = ["a", "b", "c", "d", "e", "f"];
    let sites = sites(&names.map(|name| (name, false)));
    ask(&sites.one, 2).await.unwrap();
    until("all paths", || paths(&sites.one, 2).len() >= names.len()).await;
    // Each end has its own best two.
    until_resting(&sites, 2).await;
    let spare = paths(&sites.one, 2)
        .into_iter()
        .min_by_key(|path| path.sent_bytes)
        .unwrap()
        .uplink;
    for (_, address) in names.iter().zip(&sites.at_one).filter(|(name, _)| **name != spare) {
        sites.cut_uplink(*address);
    }
    let cut = Instant::now();
    ask(&sites.one, 2).await.unwrap();
    println!(
        "answered by a spare one {:?} after the cut, the bound is 3 s",
        cut.elapsed()
    );
    assert_eq!(used(&sites.one, 2).unwrap().0, spare);
}

#[tokio::test(start_paused = true)]
async fn a_cut_within_a_site_is_not_bridged_through_another_site() {
    let net = Net::new();
    let ((one, at_one), (two, at_two)) = (net.start(1), net.start(2));
    let (far, at_far) = net.start_with_uplinks(3, &FREE[..1]);
    far.register(ASKED, echo());
    two.register(ASKED, echo());
    net.wires.cut(at_one, at_two);
    for (number, node) in [(2, &two), (1, &one)] {
        net.directory.set_far(number, 3, remote(&FREE[..1], &at_far), &[]);
        ask(node, 3).await.unwrap();
    }
    let asked = one.call(NodeId(2), Class::Store, ASKED, Bytes::new(), 2 * SECOND).await;
    assert_eq!(asked, Err(CallError::Unreachable(NodeId(2))));
}

/// Nodes 1 and 2 at one site, 3 and 4 at another. The border nodes are 1 and 3.
async fn sites_with_borders() -> (Net, [Arc<Transport>; 4]) {
    let net = Net::new();
    let nodes = [1, 2, 3, 4].map(|node| net.start(node).0);
    for (node, transport) in (1..).zip(&nodes) {
        let (border, others) = if node <= 2 { (1, [3, 4]) } else { (3, [1, 2]) };
        net.directory
            .borders
            .write()
            .insert(NodeId(node), [NodeId(border)].into());
        for other in others {
            let own = remote(&[("", false)], &[transport.local_addr().unwrap()]);
            net.directory.set_far(other, node, own, &[]);
        }
        transport.register(ASKED, echo());
        let names_sender = Answers(|from: NodeId, _| Ok(Bytes::from(from.to_string())));
        transport.register(ServiceId::REPORT, Arc::new(names_sender));
    }
    // Each response follows the notice of what its sender reaches.
    for (from, to) in [(3, 4), (1, 3), (2, 1)] {
        ask(&nodes[from - 1], to).await.unwrap();
    }
    tokio::time::sleep(SECOND).await;
    (net, nodes)
}

#[tokio::test(start_paused = true)]
async fn border_nodes_relay_until_mail_needs_a_connection() {
    let (_net, [one, two, _three, _four]) = sites_with_borders().await;
    assert!(two.is_reachable(NodeId(4)) && two.is_reachable(NodeId(3)) && one.is_reachable(NodeId(4)));
    let sender = two.call(NodeId(4), Class::Store, ServiceId::REPORT, Bytes::new(), LONG_TIMEOUT);
    assert_eq!(sender.await.unwrap(), "2");
    tokio::time::sleep(SECOND).await;
    assert!(paths(&two, 4).is_empty() && paths(&two, 3).is_empty() && paths(&one, 4).is_empty());
    ask(&two, 4).await.unwrap();
    until("a direct connection", || !paths(&two, 4).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_behind_a_border_is_missed_and_a_dead_border_is_bypassed() {
    let (_net, [one, two, _three, four]) = sites_with_borders().await;
    four.shutdown().await;
    until("it is missed", || !two.is_reachable(NodeId(4))).await;
    one.shutdown().await;
    let is_direct = || two.is_reachable(NodeId(3)) && !paths(&two, 3).is_empty();
    until("a direct connection", is_direct).await;
}
