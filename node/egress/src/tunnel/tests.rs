//! Connections through another node, over a link that loses requests and answers.

use std::ops::Range;

use platform::SeededEntropy;
use tokio::sync::mpsc;
use transport::Service;

use super::*;

/// Gives the test the far end of each connection, and knows no name.
struct World(mpsc::UnboundedSender<DuplexStream>);

#[async_trait]
impl Outbound for World {
    async fn connect(&self, _: SocketAddr) -> io::Result<BoxStream> {
        let (near, far) = tokio::io::duplex(10_000);
        self.0.send(far).unwrap();
        Ok(Box::new(near))
    }
}

#[async_trait]
impl Dns for World {
    async fn mail_exchangers(&self, _: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        Err(DnsError::NoSuchName)
    }

    async fn addresses(&self, _: &str) -> Result<Addresses, DnsError> {
        Err(DnsError::NoSuchName)
    }
}

/// Loses a quarter of the requests, and of another quarter the answer.
struct Lossy(Arc<Tunnels>, Arc<dyn Entropy>);

/// A link that carries nothing during an outage.
struct Interrupted {
    link: Arc<dyn Rpc>,
    outage: Range<Instant>,
    is_remote: bool,
}

#[async_trait]
impl Rpc for Interrupted {
    fn node(&self) -> NodeId {
        self.link.node()
    }

    async fn call(
        &self,
        to: NodeId,
        class: Class,
        service: ServiceId,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        if self.is_reachable(to) {
            let answer = self.link.call(to, class, service, request, limit).await;
            if self.is_reachable(to) {
                return answer;
            }
        }
        sleep(limit).await;
        Err(CallError::NoAnswer(to))
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        !self.outage.contains(&Instant::now())
    }

    fn is_remote(&self, _: NodeId) -> bool {
        self.is_remote
    }
}

#[async_trait]
impl Rpc for Lossy {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(&self, to: NodeId, _: Class, _: ServiceId, request: Bytes, _: Duration) -> Result<Bytes, CallError> {
        let (fate, tunnels) = (self.1.below(4), Arc::clone(&self.0));
        if fate == 0 {
            return Err(CallError::Unreachable(to));
        }
        let served = tokio::spawn(async move { tunnels.serve(NodeId(1), request).await });
        if fate == 1 {
            return Err(CallError::NoAnswer(to));
        }
        served.await.unwrap().map_err(|Refused(why)| CallError::Refused(why))
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        true
    }
}

fn nodes(seed: u64) -> (Through, Arc<Tunnels>, mpsc::UnboundedReceiver<DuplexStream>) {
    let (sender, servers) = mpsc::unbounded_channel();
    let world = Arc::new(World(sender));
    let outbound: Arc<dyn Outbound> = world.clone();
    let tunnels = Arc::new(Tunnels::new(world, 25, Box::new(move |_| Some(Arc::clone(&outbound)))));
    let entropy: Arc<dyn Entropy> = Arc::new(SeededEntropy::new(seed));
    let through = Through {
        rpc: Arc::new(Lossy(Arc::clone(&tunnels), Arc::clone(&entropy))),
        entropy,
        node: NodeId(2),
        uplink: "fibre".to_owned(),
    };
    (through, tunnels, servers)
}

fn server(port: u16) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, 1], port))
}

#[tokio::test(start_paused = true)]
async fn every_octet_passes_once_and_in_order_whatever_is_asked_twice() {
    let message: Vec<u8> = (0..50_000_u32).flat_map(u32::to_le_bytes).collect();
    for seed in 0..20 {
        let (through, _, mut servers) = nodes(seed);
        let mut client = through.connect(server(25)).await.unwrap();
        let (mut server, mut got) = (servers.recv().await.unwrap(), vec![0; message.len()]);
        tokio::spawn(async move {
            sleep(3 * WAIT).await;
            server.read_exact(&mut got).await.unwrap();
            server.write_all(&got).await.unwrap();
        });
        client.write_all(&message).await.unwrap();
        let mut back = Vec::new();
        client.read_to_end(&mut back).await.unwrap();
        assert!(back == message, "seed {seed}");
        assert!(servers.is_empty(), "seed {seed}: two connections");
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_stays_while_it_is_wanted_and_no_longer() {
    for seed in 0..10 {
        let (through, tunnels, mut servers) = nodes(seed);
        let client = through.connect(server(25)).await.unwrap();
        sleep(2 * ABANDONED_AFTER).await;
        tunnels.close_forsaken();
        assert_eq!(tunnels.locked().len(), 1);
        drop(client);
        sleep(2 * ABANDONED_AFTER).await;
        tunnels.close_forsaken();
        let mut server = servers.recv().await.unwrap();
        assert_eq!(timeout(WAIT, server.read(&mut [0])).await.unwrap().unwrap(), 0);
    }
}

/// Nodes whose link fails after [`WAIT`].
fn with_outage(length: Duration, is_remote: bool) -> (Through, mpsc::UnboundedReceiver<DuplexStream>, Instant) {
    let (mut through, _, servers) = nodes(1);
    let begin = Instant::now() + WAIT;
    through.rpc = Arc::new(Interrupted {
        link: through.rpc,
        outage: begin..begin + length,
        is_remote,
    });
    (through, servers, begin)
}

#[tokio::test(start_paused = true)]
async fn connections_and_lookups_end_soon_after_a_node_of_the_site_dies() {
    let (through, _servers, begin) = with_outage(10 * ABANDONED_AFTER, false);
    let mut client = through.connect(server(25)).await.unwrap();
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    assert!(begin.elapsed() < Duration::from_secs(7), "{:?}", begin.elapsed());

    let begin = Instant::now();
    let (opened, found) = tokio::join!(through.connect(server(25)), through.addresses("mx.example"));
    assert!(opened.is_err() && matches!(found, Err(DnsError::Unavailable(_))));
    assert!(begin.elapsed() < Duration::from_secs(7), "{:?}", begin.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_connection_outlives_a_pause_within_the_site_and_an_outage_between_sites() {
    for (seconds, is_remote) in [(3, false), (40, true)] {
        let (through, mut servers, begin) = with_outage(Duration::from_secs(seconds), is_remote);
        let mut client = through.connect(server(25)).await.unwrap();
        let mut server = servers.recv().await.unwrap();
        tokio::time::sleep_until(begin).await;
        server.write_all(b"2").await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), b'2');
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_but_the_port_for_mail_is_connected_to() {
    let (through, _, servers) = nodes(1);
    assert!(through.connect(server(22)).await.is_err() && servers.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_answer_is_no_domain_that_does_not_exist() {
    let (through, ..) = nodes(1);
    let mut answers = Vec::new();
    for _ in 0..20 {
        answers.push(through.addresses("mx.example").await == Err(DnsError::NoSuchName));
    }
    assert!(answers.contains(&true) && answers.contains(&false));
}
