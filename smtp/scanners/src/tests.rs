//! Test support: a node whose scanners are scripts at the other end of in-memory connections.

mod content_filter;
mod daemons;
mod milter;
mod policy;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use admin_types::scanners::{NewScanner, Protocol, Scanner, ScannerTested};
use async_trait::async_trait;
use bytes::Bytes;
use core_types::{Address, BoxFuture, NodeId};
use futures_util::FutureExt;
use listener::{BoxStream, Listener};
use mailstore::testing::TestStore;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream, duplex};
use tokio::sync::mpsc;
use transport::{CallError, Class, Rpc, ServiceId};

use crate::{Endpoint, ManageError, Manager, Outcome, Request, Scanners, Sockets, Verdict};

const TRACE: &str = "Return-Path: <ann@a.example>\r\nReceived: from a.example\r\n\tby mx.example; today\r\n";
const CONTENT: &str = "Subject: one\r\n two\r\nX-Old: 1\r\nX-Old: 2\r\n\r\n.body\r\n";

type Peer = BufReader<DuplexStream>;
type Script = Arc<dyn Fn(Peer) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Default)]
struct FakeSockets {
    /// By address.
    scripts: Mutex<BTreeMap<String, Script>>,
    listeners: Mutex<BTreeMap<SocketAddr, mpsc::UnboundedSender<DuplexStream>>>,
}

#[async_trait]
impl Sockets for FakeSockets {
    async fn connect(&self, endpoint: &Endpoint) -> io::Result<(BoxStream, Option<IpAddr>)> {
        let script = self.scripts.lock().get(&endpoint.to_string()).cloned();
        let (ours, theirs) = duplex(64 * 1024);
        tokio::spawn(script.ok_or(io::ErrorKind::ConnectionRefused)?(BufReader::new(theirs)));
        Ok((Box::new(ours), None))
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        let mut listeners = self.listeners.lock();
        if listeners.get(&address).is_some_and(|it| !it.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        listeners.insert(address, sender);
        Ok(Box::new(FakeListener(receiver, address)))
    }
}

struct FakeListener(mpsc::UnboundedReceiver<DuplexStream>, SocketAddr);

#[async_trait]
impl Listener for FakeListener {
    async fn accept(&mut self) -> io::Result<(BoxStream, SocketAddr)> {
        Ok((Box::new(self.0.recv().await.unwrap()), self.1))
    }
}

/// Node 1, which reaches node 2 if there is one, and no other.
struct FakeRpc(Option<Manager>);

#[async_trait]
impl Rpc for FakeRpc {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(&self, to: NodeId, _: Class, _: ServiceId, request: Bytes, _: Duration) -> Result<Bytes, CallError> {
        let other = self.0.as_ref().filter(|_| to == NodeId(2));
        let service = other.ok_or(CallError::Unreachable(to))?.service();
        Ok(service.serve(self.node(), request).await.unwrap())
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        true
    }
}

struct World {
    test: TestStore,
    sockets: Arc<FakeSockets>,
    manager: Manager,
}

/// A scanner at the socket `/NAME`.
fn scanner(protocol: Protocol, name: &str) -> Scanner {
    Scanner {
        name: name.to_owned(),
        address: format!("/{name}"),
        ..Scanner::new(protocol)
    }
}

impl World {
    async fn new() -> Self {
        let (test, sockets) = (TestStore::new(0).await, Arc::<FakeSockets>::default());
        let scanners = Scanners::new(test.store.clone(), Arc::<FakeSockets>::clone(&sockets), "mx.example");
        let manager = Manager::new(scanners, Arc::new(FakeRpc(None)), true);
        Self { test, sockets, manager }
    }

    /// With one scanner, `it`.
    async fn with(protocol: Protocol) -> Self {
        let world = Self::new().await;
        world.add(scanner(protocol, "it"), true).await.unwrap();
        world
    }

    async fn add(&self, scanner: Scanner, force: bool) -> Result<ScannerTested, ManageError> {
        let replace = force;
        self.manager
            .add(NewScanner {
                scanner,
                replace,
                force,
            })
            .await
    }

    fn serve<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &str,
        script: impl Fn(Peer) -> F + Send + Sync + 'static,
    ) {
        let script: Script = Arc::new(move |peer| script(peer).boxed());
        self.sockets.scripts.lock().insert(format!("/{name}"), script);
    }

    /// The scanner gives this reply and takes whatever comes.
    fn reply(&self, name: &str, reply: impl Into<Vec<u8>>) {
        let reply = Bytes::from(reply.into());
        self.serve(name, move |mut peer| {
            let reply = reply.clone();
            async move {
                let _ = peer.write_all(&reply).await;
                let _ = peer.shutdown().await;
                let _ = peer.read_to_end(&mut Vec::new()).await;
            }
        });
    }

    async fn scan_as(&self, content: &str, is_outbound: bool) -> Outcome {
        let message = self.test.ingest(format!("{TRACE}{content}").as_bytes()).await;
        let [sender, bob, eve] =
            ["ann@a.example", "bob@b.example", "eve@b.example"].map(|it| Address::parse(it).unwrap());
        let request = Request {
            id: "ID1",
            message: &message,
            client: "192.0.2.7".parse().unwrap(),
            client_name: None,
            hello: "a.example",
            sender: Some(&sender),
            recipients: &[bob, eve],
            user: is_outbound.then_some(&sender),
            is_outbound,
            is_probe: false,
        };
        self.manager.scanners().scan(&self.test.store, request).await
    }

    /// The only verdict, and the replacement.
    async fn scan(&self, content: &str) -> (Verdict, Option<String>) {
        let outcome = self.scan_as(content, false).await;
        let replacement = self.replacement(&outcome).await;
        let [(_, verdict)] = outcome.verdicts.try_into().unwrap();
        (verdict, replacement)
    }

    async fn verdict(&self) -> Verdict {
        self.scan(CONTENT).await.0
    }

    async fn replacement(&self, outcome: &Outcome) -> Option<String> {
        let bytes = self.test.store.open_ingested(outcome.replacement.as_ref()?);
        Some(String::from_utf8(bytes.read_all(0..u64::MAX).await.unwrap()).unwrap())
    }
}

/// Reads up to and including `end`, which ends in LF.
async fn read_through(peer: &mut Peer, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) && peer.read_line(&mut text).await.unwrap() > 0 {}
    text
}

fn large(bytes: usize) -> String {
    format!("{CONTENT}{}", "0123456789abcd\r\n".repeat(bytes / 16))
}
