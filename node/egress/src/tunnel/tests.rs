//! Connections through another node, over a link that loses requests and answers.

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
