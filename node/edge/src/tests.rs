//! An edge and its nodes over loopback. Other mail servers are mocks.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use core_types::{NodeId, SiteId, UnixMillis};
use listener::{BoxStream, Listener, Shutdown};
use outbound::Outbound;
use parking_lot::Mutex;
use platform::SystemEntropy;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use transport::{Authority, NodeIdentity, NodeKey, Validity};
use uplink::{Spec, Uplinks};

use crate::protocol::{Answer, Hello, Notice, Offer, Purpose, Request, VERSION, receive, send};
use crate::quic::{self, Stream};
use crate::*;

type Accepted = (BoxStream, SocketAddr);

#[tokio::test]
async fn a_client_reaches_a_node_with_its_address_by_udp_and_by_tcp() {
    for has_udp in [true, false] {
        let edge = Edge::start().await;
        assert!(edge.greeting(CLIENT).await.starts_with("421 4.3.2 "));
        let node = edge.node(1, &["fibre"]);
        node.has_udp.store(has_udp, Relaxed);
        let client = edge.join(&node).await;
        assert_eq!(client.nodes().await.unwrap()[0].is_tcp, !has_udp);
        assert_eq!(edge.greeting(CLIENT).await, format!("1 {CLIENT}\n"));

        let (mut reader, mut writer) = tokio::io::split(edge.connect(CLIENT).await);
        let (sent, mut echoed) = (Vec::from_iter((0..=250).cycle().take(1_000_000)), Vec::new());
        let write = async { writer.write_all(&sent).await.and(writer.shutdown().await) };
        tokio::try_join!(write, reader.read_to_end(&mut echoed)).unwrap();
        assert!(echoed.ends_with(&sent));
    }
}

#[tokio::test]
async fn a_private_address_is_not_passed_on() {
    let edge = Edge::start().await;
    edge.join(&edge.node(1, &["fibre"])).await;
    for from in [
        "127.0.0.1:9",
        "[::1]:9",
        "[::ffff:10.0.0.1]:9",
        "192.168.1.7:9",
        "[fd00::1]:9",
    ] {
        assert_eq!(edge.greeting(from).await, "1 192.0.0.8:9\n");
    }
}

#[tokio::test]
async fn a_code_pairs_one_cluster_once() {
    let edge = Edge::start().await;
    let [ours, theirs] = [1, 1].map(|id| Client::new(edge.target.clone(), edge.node(id, &["fibre"])));
    let code = edge.code().unwrap();
    let wrong = PairingCode {
        secret: [0; 16],
        ..code
    };
    let is_wrong = |result| matches!(result, Err(Error::Refused(Refusal::WrongCode)));
    assert!(is_wrong(theirs.pair(&wrong).await));
    ours.pair(&code).await.unwrap();
    ours.pair(&code).await.unwrap();
    assert!(is_wrong(theirs.pair(&code).await));
    assert!(matches!(theirs.unpair().await, Err(Error::Refused(Refusal::NotMember))));
    ours.unpair().await.unwrap();
    assert!(is_wrong(theirs.pair(&code).await));
    theirs.pair(&edge.code().unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_node_refuses_an_edge_with_another_key() {
    let edge = Edge::start().await;
    let key = NodeKey::generate(&SystemEntropy).unwrap().public();
    let client = Client::new(
        Target {
            key,
            ..edge.target.clone()
        },
        edge.node(1, &["fibre"]),
    );
    assert!(matches!(client.pair(&edge.code().unwrap()).await, Err(Error::WrongKey)));
}

#[tokio::test]
async fn a_members_public_key_alone_does_not_log_in() {
    let edge = Edge::start().await;
    let node = edge.node(1, &["fibre"]);
    edge.join(&node).await;
    let endpoint = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
    let config = quic::client_config(edge.target.key, PATIENCE).unwrap();
    let connecting = endpoint.connect_with(config, edge.target.addresses[0], "edge");
    let mut stream = Stream::open(&connecting.unwrap().await.unwrap()).await.unwrap();
    let hello = Hello {
        node: NodeId(1),
        key: node.identity().key().public(),
        key_history: Vec::new(),
        signature: vec![0; 64],
        line: Line::Neighbour,
        purpose: Purpose::Replace,
    };
    send(&mut stream, &hello).await.unwrap();
    assert!(receive::<Answer<()>>(&mut stream).await.is_err());
}

#[tokio::test]
async fn a_removed_node_loses_access_and_an_outdated_one_does_not_restore_it() {
    let edge = Edge::start().await;
    let [first, removed, outdated] = [1, 2, 3].map(|id| edge.node(id, &["fibre"]));
    edge.join(&first).await;
    let client = edge.join(&removed).await;
    for node in [&removed, &outdated] {
        *node.stale_members.lock() = Some(edge.members.lock().clone());
    }
    edge.members.lock().remove(&NodeId(2));
    until(|| client.problem() == Some(Refusal::NotMember.to_string())).await;
    *first.stale_members.lock() = Some(edge.members.lock().clone());
    edge.join(&outdated).await;
    sleep(Duration::from_millis(300)).await;
    assert!(!edge.stored.lock().members.contains_key(&NodeId(2)));
}

#[tokio::test]
async fn a_node_is_recognised_after_it_replaced_its_key() {
    let edge = Edge::start().await;
    let node = edge.node(1, &["fibre"]);
    let client = edge.join(&node).await;
    let rekeyed = node.identity().rekeyed(&edge.authority, NOW, &SystemEntropy).unwrap();
    *node.identity.lock() = Arc::new(rekeyed);
    client.unpair().await.unwrap();
}

#[tokio::test]
async fn outbound_connections_go_to_public_mail_ports_only() {
    let edge = Edge::start().await;
    let client = edge.join(&edge.node(1, &["fibre"])).await;
    let stream = client.connect("192.0.2.25:25".parse().unwrap()).await.unwrap();
    assert_eq!(read_all(stream).await, "mx 192.0.2.25:25\n");
    for to in [
        "192.0.2.25:80",
        "192.0.2.25:24",
        "127.0.0.1:25",
        "10.0.0.1:25",
        "[::ffff:10.0.0.1]:587",
    ] {
        let refused = client.connect(to.parse().unwrap()).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::PermissionDenied, "{to}");
    }
}

#[tokio::test]
async fn unmetered_nodes_come_first_and_a_silent_one_is_skipped() {
    let edge = Edge::start().await;
    let wired = edge.node(2, &["fibre"]);
    edge.join(&edge.node(1, &["mobile"])).await;
    edge.join(&wired).await;
    // On a busy machine, it may answer later than the next node is asked.
    let chosen = async { while !edge.greeting(CLIENT).await.starts_with('2') {} };
    timeout(PATIENCE, chosen).await.unwrap();
    let _blocked = wired.listener.reserve().await.unwrap();
    // The next node is asked after 1 s, while the offer to the silent one lasts 13 s.
    let greeting = timeout(Duration::from_secs(10), edge.greeting(CLIENT)).await;
    assert!(greeting.unwrap().starts_with('1'));
}

#[tokio::test]
async fn a_node_that_cannot_serve_comes_last() {
    let edge = Edge::start().await;
    let first = edge.join(&edge.node(1, &["fibre"])).await;
    edge.join(&edge.node(2, &["mobile"])).await;
    for (health, expected) in [(Health::Failed, '2'), (Health::Healthy, '1')] {
        first.set_health(health);
        let switched = async { while !edge.greeting(CLIENT).await.starts_with(expected) {} };
        timeout(PATIENCE, switched).await.unwrap();
    }
}

#[tokio::test]
async fn a_node_leaves_a_metered_line_without_cutting_its_clients_off() {
    let edge = Edge::start().await;
    let node = edge.node(1, &["fibre", "mobile"]);
    let fibre = node.uplinks.get("fibre").unwrap();
    fibre.drain(PATIENCE * 10);
    let client = edge.join(&node).await;
    let mut open = edge.connect(CLIENT).await;
    assert_eq!(open.read_u8().await.unwrap(), b'1');
    assert_eq!(client.nodes().await.unwrap()[0].line.uplink(), Some("mobile"));
    fibre.drain(Duration::ZERO);
    until(|| fibre.traffic.totals() != (0, 0)).await;
    assert_eq!(client.nodes().await.unwrap()[0].line.uplink(), Some("fibre"));
    open.write_all(b"still here").await.unwrap();
    assert!(read_all(open).await.ends_with("still here"));
}

#[tokio::test]
async fn the_relay_leads_to_the_named_node() {
    let edge = Edge::start().await;
    for node in [1, 2].map(|id| edge.node(id, &["fibre"])) {
        edge.join(&node).await;
    }
    for (node, expected) in [(2_u64, "peer-2"), (0, "peer-1"), (3, "")] {
        let mut stream = TcpStream::connect(edge.target.addresses[0]).await.unwrap();
        stream.write_all(transport::EDGE_PREFACE).await.unwrap();
        stream.write_u64(node).await.unwrap();
        assert_eq!(read_all(stream).await.split(' ').next(), Some(expected));
    }
}

#[tokio::test]
async fn clients_that_do_not_read_stop_nobody_else() {
    let edge = Edge::start().await;
    edge.join(&edge.node(1, &["fibre"])).await;
    let (mut stalled, bytes) = (Vec::new(), vec![0; 200_000]);
    for _ in 0..110 {
        let mut stream = edge.connect(CLIENT).await;
        timeout(PATIENCE, stream.write_all(&bytes)).await.unwrap().unwrap();
        stalled.push(stream);
    }
    assert!(edge.greeting(CLIENT).await.starts_with('1'));
}

#[test]
fn released_formats_are_unchanged() {
    let fixtures = fixtures::v8!();
    fixtures.check::<Hello>("hello", VERSION);
    fixtures.check::<Notice>("notice", VERSION);
    fixtures.check::<Request>("request", VERSION);
    fixtures.check::<Offer>("offer", VERSION);
    fixtures.check::<Answer<Vec<Connected>>>("answer", VERSION);
    let state = || serde_json::to_vec(&fixtures::sample::<State>()).unwrap();
    serde_json::from_slice::<State>(&fixtures.bytes("state", "json", state)).unwrap();
}

struct Edge {
    target: Target,
    stored: Arc<Mutex<State>>,
    smtp: mpsc::Sender<Accepted>,
    authority: Authority,
    /// The cluster's directory.
    members: Arc<Mutex<Members>>,
}

impl Edge {
    async fn start() -> Self {
        let (tcp, udp) = loop {
            let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
            if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()) {
                break (Box::new(tcp), udp);
            }
        };
        let (state, (smtp, clients)) = (State::generate(&SystemEntropy), mpsc::channel(1));
        let edge = Self {
            target: Target {
                name: "test".to_owned(),
                addresses: vec![udp.local_addr().unwrap()],
                key: state.code().unwrap().key,
            },
            stored: Arc::new(Mutex::new(state.clone())),
            smtp,
            authority: Authority::create(1, Validity::usual(NOW), &SystemEntropy).unwrap(),
            members: Arc::new(Mutex::new(BTreeMap::new())),
        };
        let stored = Arc::clone(&edge.stored);
        let store = Box::new(move |state: &State| {
            *stored.lock() = state.clone();
            Ok(())
        });
        let server = Server::open(state, store, Arc::new(MockServers), Arc::new(SystemEntropy)).unwrap();
        let services = vec![(25, Box::new(Clients(clients)) as _)];
        tokio::spawn(server.run(Sockets { udp, tcp, services }, Shutdown::never()));
        edge
    }

    fn code(&self) -> Option<PairingCode> {
        self.stored.lock().code()
    }

    fn node(&self, id: u64, lines: &[&str]) -> Arc<Node> {
        let (key, authority) = (NodeKey::generate(&SystemEntropy).unwrap(), &self.authority);
        let certificate = authority.issue_node_certificate(
            &key.public(),
            SiteId(1),
            NodeId(id),
            Validity::usual(NOW),
            &SystemEntropy,
        );
        self.members.lock().insert(NodeId(id), key.public());
        let identity = NodeIdentity::new(key, &certificate.unwrap(), authority.certificate()).unwrap();
        let specs = lines.iter().map(|&name| Spec {
            name: name.to_owned(),
            is_metered: name == "mobile",
            ..Spec::default()
        });
        let (listener, mut accepted) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Some((stream, from)) = accepted.recv().await {
                echo(format!("{id} {from}\n"), stream);
            }
        });
        Arc::new(Node {
            uplinks: Uplinks::new(specs.collect(), Arc::new(Loopback), true),
            identity: Mutex::new(Arc::new(identity)),
            has_udp: AtomicBool::new(true),
            members: Arc::clone(&self.members),
            stale_members: Mutex::default(),
            listener,
        })
    }

    async fn join(&self, node: &Arc<Node>) -> Arc<Client> {
        let client = Client::new(self.target.clone(), Arc::<Node>::clone(node));
        if let Some(code) = self.code() {
            client.pair(&code).await.unwrap();
        }
        tokio::spawn(Arc::clone(&client).run());
        until(|| client.problem().is_none()).await;
        client
    }

    async fn connect(&self, from: &str) -> DuplexStream {
        let (ours, theirs) = duplex(4096);
        self.smtp.send((Box::new(theirs), from.parse().unwrap())).await.unwrap();
        ours
    }

    async fn greeting(&self, from: &str) -> String {
        read_all(self.connect(from).await).await
    }
}

struct Node {
    uplinks: Arc<Uplinks>,
    identity: Mutex<Arc<NodeIdentity>>,
    has_udp: AtomicBool,
    members: Arc<Mutex<Members>>,
    /// Its replica, while it is cut off from the majority.
    stale_members: Mutex<Option<Members>>,
    listener: mpsc::Sender<Accepted>,
}

#[async_trait]
impl Host for Node {
    fn uplinks(&self) -> &Arc<Uplinks> {
        &self.uplinks
    }
    fn identity(&self) -> Arc<NodeIdentity> {
        self.identity.lock().clone()
    }
    fn bind(&self, _: SocketAddr, _: Option<&str>) -> io::Result<UdpSocket> {
        match self.has_udp.load(Relaxed) {
            true => UdpSocket::bind("127.0.0.1:0"),
            false => Err(io::ErrorKind::Unsupported.into()),
        }
    }
    async fn members(&self) -> Option<Members> {
        let stale = self.stale_members.lock().clone();
        stale.or_else(|| Some(self.members.lock().clone()))
    }
    async fn confirm(&self) -> bool {
        self.stale_members.lock().is_none()
    }
    fn listener(&self, _: u16) -> Option<mpsc::Sender<Accepted>> {
        Some(self.listener.clone())
    }
    fn accept_peer(&self, stream: BoxStream, from: SocketAddr, _: bool) {
        echo(format!("peer-{} {from}\n", self.identity().node()), stream);
    }
    fn status_changed(&self) {}
}

struct Loopback;

impl uplink::Sockets for Loopback {
    fn outbound(&self, _: &Spec) -> Arc<dyn Outbound> {
        Arc::new(Self)
    }
    fn dns(
        &self,
        _: &Spec,
        _: &[SocketAddr],
        _: dns::Dnssec,
        _: &uplink::TrafficCounter,
    ) -> io::Result<Arc<dyn dns::Dns>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn name_servers(&self, _: &[SocketAddr]) -> Vec<SocketAddr> {
        Vec::new()
    }
    fn is_on_link(&self, _: IpAddr) -> bool {
        false
    }
    fn is_system_route(&self, _: &Spec, _: IpAddr) -> bool {
        false
    }
}

#[async_trait]
impl Outbound for Loopback {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}

/// Answers at every address, without a socket.
struct MockServers;

#[async_trait]
impl Outbound for MockServers {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        let (ours, theirs) = duplex(4096);
        echo(format!("mx {address}\n"), Box::new(theirs));
        Ok(Box::new(ours))
    }
}

struct Clients(mpsc::Receiver<Accepted>);

#[async_trait]
impl Listener for Clients {
    async fn accept(&mut self) -> io::Result<Accepted> {
        self.0.recv().await.ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }
}

fn echo(greeting: String, stream: BoxStream) {
    tokio::spawn(async move {
        let (mut reader, mut writer) = tokio::io::split(stream);
        writer.write_all(greeting.as_bytes()).await?;
        tokio::io::copy(&mut reader, &mut writer).await
    });
}

async fn read_all(mut stream: impl listener::Stream) -> String {
    let mut text = String::new();
    stream.shutdown().await.unwrap();
    timeout(PATIENCE, stream.read_to_string(&mut text))
        .await
        .unwrap()
        .unwrap();
    text
}

async fn until(holds: impl Fn() -> bool) {
    let polling = async {
        while !holds() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, polling).await.unwrap();
}

const CLIENT: &str = "198.51.100.9:4000";
const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
const PATIENCE: Duration = Duration::from_secs(20);
