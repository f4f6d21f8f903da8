//! A connection to another domain's server that a node holds for another one, and DNS for it.
//!
//! Only octets pass: SMTP and its TLS are spoken by the node that has the message, which so keeps the last word before the final dot. Each
//! request names where in the stream it stands and can be asked again, so that a connection outlives the link between the two nodes.

mod near_end;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use core_types::limits::{EXIT_TUNNELS_MAX, RELAY_BLOCK_TIMEOUT, RELAY_CONNECT_TIMEOUT};
use core_types::{Domain, Entropy, NodeId};
use listener::BoxStream;
use outbound::Interruption;
use parking_lot::MutexGuard;
use relay::{Addresses, Dns, DnsError, MailExchanger, Outbound};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, OnceCell, OwnedSemaphorePermit};
use tokio::time::{Instant, sleep, timeout};
use transport::{CallError, Class, Handler, Protocol, Refused, RequestError, Rpc, ServiceId};

use self::near_end::NearEnd;
use super::inbound::{ProbeResult, probe};

#[derive(Serialize, Deserialize)]
enum Request {
    MailExchangers(Domain),
    Addresses(String),
    Open { id: u128, uplink: String, to: SocketAddr },
    Write { id: u128, offset: u64, bytes: Bytes },
    Read { id: u128, offset: u64 },
    Close { id: u128 },
    Knock { uplink: String, to: SocketAddr },
}

#[derive(Serialize, Deserialize)]
enum Response {
    MailExchangers(Vec<(u16, String)>),
    Addresses(Vec<IpAddr>, Option<String>),
    NoSuchName,
    Done,
    /// None at the end of the stream.
    Octets(Bytes),
    /// The server is slow: ask again.
    NotYet,
    Knocked(ProbeResult),
}

struct TunnelProtocol;

impl Protocol for TunnelProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId::EXIT;
    const VERSION: u8 = VERSION;
    const REQUEST_BYTES_MAX: u64 = MESSAGE_BYTES_MAX;
    const RESPONSE_BYTES_MAX: u64 = MESSAGE_BYTES_MAX;
}

/// An exit of another node.
#[derive(Clone)]
pub(super) struct Through {
    pub(super) rpc: Arc<dyn Rpc>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) node: NodeId,
    pub(super) uplink: String,
}

impl Through {
    async fn ask(&self, request: &Request) -> Result<Response, CallError> {
        match TunnelProtocol::call(self.rpc.as_ref(), self.node, Class::Blob, request, TIMEOUT).await {
            // A retry would not help.
            Err(RequestError::Encode(error)) => Err(CallError::Refused(error.to_string())),
            result => Ok(result?),
        }
    }

    /// Abandons the work if the node belongs to this site and seems dead, so that another one can take the traffic. Between
    /// sites, it is more often a link that fails, and another link takes over.
    async fn unless_dead<T>(&self, work: impl Future<Output = Result<T, CallError>>) -> Result<T, CallError> {
        let dead = async {
            let mut reached = Instant::now();
            while reached.elapsed() < DEAD_AFTER {
                sleep(LIVENESS_INTERVAL).await;
                if self.rpc.is_remote(self.node) || self.rpc.is_reachable(self.node) {
                    reached = Instant::now();
                }
            }
        };
        tokio::select! {
            biased;
            result = work => result,
            () = dead => Err(CallError::Unreachable(self.node)),
        }
    }

    /// Opens a connection, which holds the permit until it ends.
    pub(super) async fn open(&self, to: SocketAddr, permit: Option<OwnedSemaphorePermit>) -> io::Result<BoxStream> {
        let (id, uplink) = (u128::from_le_bytes(self.entropy.bytes()), self.uplink.clone());
        self.insist(&Request::Open { id, uplink, to }).await?;
        let (near, far) = tokio::io::duplex(PIECE_BYTES);
        let interruption = Arc::default();
        let carrying = self.clone().carry(id, far, Arc::clone(&interruption));
        tokio::spawn(async move {
            carrying.await;
            drop(permit);
        });
        Ok(Box::new(NearEnd {
            stream: near,
            interruption,
        }))
    }

    /// Has the node try whether a mail server greets; nothing where it does not say.
    pub(super) async fn probe(&self, to: SocketAddr) -> Option<ProbeResult> {
        let uplink = self.uplink.clone();
        match self.ask(&Request::Knock { uplink, to }).await {
            Ok(Response::Knocked(knocked)) => Some(knocked),
            _ => None,
        }
    }

    /// Asks until it is done, or the node has not been heard for long: a connection that ends behind the final dot has a message sent twice.
    async fn insist(&self, request: &Request) -> io::Result<Response> {
        let retries = async {
            let mut heard = Instant::now();
            loop {
                match self.ask(request).await {
                    Ok(Response::NotYet) => heard = Instant::now(),
                    Err(CallError::Refused(why)) => return Err(CallError::Refused(why)),
                    Err(_) if heard.elapsed() < ABANDONED_AFTER => sleep(PAUSE).await,
                    result => return result,
                }
            }
        };
        self.unless_dead(retries).await.map_err(|error| match error {
            CallError::Refused(why) => io::Error::other(why),
            error => io::Error::other(error),
        })
    }

    /// Carries octets both ways until either side ends.
    async fn carry(self, id: u128, stream: DuplexStream, interruption: Arc<OnceLock<Interruption>>) {
        let (mut from, mut to) = tokio::io::split(stream);
        let note = |error: &io::Error| {
            if let Some(found) = Interruption::in_text(&error.to_string()) {
                interruption.get_or_init(|| found);
            }
        };
        let sent = async {
            // A server that stops listening may have said why.
            if self.send(id, &mut from).await.inspect_err(note).is_err() {
                sleep(LAST_WORDS).await;
            }
        };
        tokio::select! {
            biased;
            received = self.receive(id, &mut to) => drop(received.inspect_err(note)),
            () = sent => {}
        }
        drop((from, to));
        // Otherwise it is closed as forsaken.
        let _ = self.ask(&Request::Close { id }).await;
    }

    async fn send(&self, id: u128, from: &mut ReadHalf<DuplexStream>) -> io::Result<()> {
        let mut offset = 0;
        loop {
            let mut piece = BytesMut::with_capacity(PIECE_BYTES);
            let count = from.read_buf(&mut piece).await?;
            if count == 0 {
                return Ok(());
            }
            let write = Request::Write {
                id,
                offset,
                bytes: piece.freeze(),
            };
            // Whoever gave up on a server that reads nothing is not heard here.
            timeout(RELAY_BLOCK_TIMEOUT, self.insist(&write)).await??;
            offset += count as u64;
        }
    }

    async fn receive(&self, id: u128, to: &mut WriteHalf<DuplexStream>) -> io::Result<()> {
        let mut offset = 0;
        while let Response::Octets(bytes) = self.insist(&Request::Read { id, offset }).await?
            && !bytes.is_empty()
        {
            to.write_all(&bytes).await?;
            offset += bytes.len() as u64;
        }
        Ok(())
    }

    fn unanswered(&self, answer: Result<Response, CallError>) -> DnsError {
        match answer {
            Ok(Response::NoSuchName) => DnsError::NoSuchName,
            Ok(_) => DnsError::Unavailable(format!("node {} answers something else", self.node)),
            Err(error) => DnsError::Unavailable(format!("through node {}: {error}", self.node)),
        }
    }
}

#[async_trait]
impl Outbound for Through {
    async fn connect(&self, to: SocketAddr) -> io::Result<BoxStream> {
        self.open(to, None).await
    }
}

#[async_trait]
impl Dns for Through {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        let record = |(preference, host)| MailExchanger { preference, host };
        let request = Request::MailExchangers(domain.clone());
        match self.unless_dead(self.ask(&request)).await {
            Ok(Response::MailExchangers(records)) => Ok(records.into_iter().map(record).collect()),
            other => Err(self.unanswered(other)),
        }
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let request = Request::Addresses(host.to_owned());
        match self.unless_dead(self.ask(&request)).await {
            Ok(Response::Addresses(known, missing)) => Ok(Addresses { known, missing }),
            other => Err(self.unanswered(other)),
        }
    }
}

/// The connections of an uplink of this node, if it is an exit and in use.
type ByUplink = Box<dyn Fn(&str) -> Option<Arc<dyn Outbound>> + Send + Sync>;
/// By whose it is, with when it was last asked for.
type Open = BTreeMap<(NodeId, u128), (Instant, Arc<OnceCell<Tunnel>>)>;

/// The connections that this node holds for others.
pub(super) struct Tunnels {
    dns: Arc<dyn Dns>,
    /// The only port that an exit connects to.
    port: u16,
    by: ByUplink,
    open: parking_lot::Mutex<Open>,
}

struct Tunnel {
    /// With where the piece that was read last begins, and that piece.
    reading: Mutex<(ReadHalf<BoxStream>, u64, Bytes)>,
    /// With how much was written.
    writing: Mutex<(WriteHalf<BoxStream>, u64)>,
}

impl Tunnels {
    pub(super) fn new(dns: Arc<dyn Dns>, port: u16, by: ByUplink) -> Self {
        Self {
            dns,
            port,
            by,
            open: parking_lot::Mutex::default(),
        }
    }

    /// Closes those of nodes that do not ask for them any more.
    pub(super) fn close_forsaken(&self) {
        self.locked().retain(|_, (asked, _)| asked.elapsed() < ABANDONED_AFTER);
    }

    /// Returns when none is held.
    pub(super) async fn until_none(&self) {
        while !self.locked().is_empty() {
            sleep(PAUSE).await;
        }
    }

    fn locked(&self) -> MutexGuard<'_, Open> {
        self.open.lock()
    }

    async fn answer(&self, from: NodeId, request: Request) -> io::Result<Response> {
        let slow = |_| Ok(Response::NotYet);
        match request {
            Request::MailExchangers(domain) => of_dns(self.dns.mail_exchangers(&domain).await, |records| {
                Response::MailExchangers(
                    records
                        .into_iter()
                        .map(|record| (record.preference, record.host))
                        .collect(),
                )
            }),
            Request::Addresses(host) => of_dns(self.dns.addresses(&host).await, |found| {
                Response::Addresses(found.known, found.missing)
            }),
            Request::Open { id, uplink, to } => {
                let opened = self.open((from, id), &uplink, to).await;
                opened.inspect_err(|_| drop(self.locked().remove(&(from, id))))
            }
            Request::Write { id, offset, bytes } => {
                let tunnel = self.find((from, id))?;
                timeout(WAIT, tunnel.get().ok_or_else(gone)?.write(offset, &bytes))
                    .await
                    .unwrap_or_else(slow)
            }
            Request::Read { id, offset } => {
                let tunnel = self.find((from, id))?;
                timeout(WAIT, tunnel.get().ok_or_else(gone)?.read(offset))
                    .await
                    .unwrap_or_else(slow)
            }
            Request::Knock { uplink, to } => probe(self.way(&uplink, to)?.as_ref(), to).await.map(Response::Knocked),
            Request::Close { id } => {
                let closed = self.locked().remove(&(from, id));
                // A read that waits holds it open for a while.
                if let Some(tunnel) = closed.as_ref().and_then(|(_, tunnel)| tunnel.get()) {
                    tunnel.writing.lock().await.0.shutdown().await?;
                }
                Ok(Response::Done)
            }
        }
    }

    fn way(&self, uplink: &str, to: SocketAddr) -> io::Result<Arc<dyn Outbound>> {
        if to.port() != self.port && ![ANY_UPLINK, ANY_UNMETERED].contains(&uplink) {
            return Err(io::Error::other(format!(
                "that node connects to port {} only",
                self.port
            )));
        }
        (self.by)(uplink).ok_or_else(|| io::Error::other(format!("uplink {uplink} is out of use")))
    }

    async fn open(&self, key: (NodeId, u128), uplink: &str, to: SocketAddr) -> io::Result<Response> {
        let outbound = self.way(uplink, to)?;
        let tunnel = {
            let mut open = self.locked();
            if open.len() >= EXIT_TUNNELS_MAX && !open.contains_key(&key) {
                return Err(io::Error::other("that node holds as many connections as it may"));
            }
            Arc::clone(&open.entry(key).or_insert_with(|| (Instant::now(), Arc::default())).1)
        };
        let connected = tunnel.get_or_try_init(|| async {
            let (reading, writing) = tokio::io::split(timeout(RELAY_CONNECT_TIMEOUT, outbound.connect(to)).await??);
            Ok(Tunnel {
                reading: Mutex::new((reading, 0, Bytes::new())),
                writing: Mutex::new((writing, 0)),
            })
        });
        connected.await.map(|_| Response::Done)
    }

    fn find(&self, key: (NodeId, u128)) -> io::Result<Arc<OnceCell<Tunnel>>> {
        let mut open = self.locked();
        let (asked, tunnel) = open.get_mut(&key).ok_or_else(gone)?;
        *asked = Instant::now();
        Ok(Arc::clone(tunnel))
    }
}

/// Both may be given up at any point, and asked again.
impl Tunnel {
    async fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<Response> {
        let (stream, written) = &mut *self.writing.lock().await;
        loop {
            let done = written.checked_sub(offset).ok_or_else(out_of_order)?;
            let rest = usize::try_from(done).ok().and_then(|done| bytes.get(done..));
            let Some(rest @ [_, ..]) = rest else {
                return Ok(Response::Done);
            };
            match stream.write(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => *written += count as u64,
            }
        }
    }

    async fn read(&self, offset: u64) -> io::Result<Response> {
        let (stream, begins, last) = &mut *self.reading.lock().await;
        if offset == *begins + last.len() as u64 {
            let mut piece = BytesMut::with_capacity(PIECE_BYTES);
            stream.read_buf(&mut piece).await?;
            (*begins, *last) = (offset, piece.freeze());
        }
        (offset == *begins)
            .then(|| Response::Octets(last.clone()))
            .ok_or_else(out_of_order)
    }
}

impl Handler<TunnelProtocol> for Tunnels {
    async fn handle(&self, from: NodeId, request: Request) -> Result<Response, Refused> {
        self.answer(from, request).await.map_err(Refused::because)
    }
}

transport::impl_service!(Tunnels, TunnelProtocol);

fn of_dns<T>(found: Result<T, DnsError>, answer: impl FnOnce(T) -> Response) -> io::Result<Response> {
    match found {
        Ok(found) => Ok(answer(found)),
        Err(DnsError::NoSuchName) => Ok(Response::NoSuchName),
        Err(DnsError::Unavailable(why)) => Err(io::Error::other(why)),
    }
}

fn gone() -> io::Error {
    io::Error::other("that node does not hold the connection any more")
}

fn out_of_order() -> io::Error {
    io::Error::other("the connection is at another place")
}

/// In place of an uplink's name: the node's best uplink, to any port.
pub(super) const ANY_UPLINK: &str = "(any)";
/// The same without its metered uplinks.
pub(super) const ANY_UNMETERED: &str = "(unmetered)";
const VERSION: u8 = 1;
/// Octets that pass with one round trip.
const PIECE_BYTES: usize = 64 * 1024;
/// Octets of a request or an answer.
const MESSAGE_BYTES_MAX: u64 = 4 * PIECE_BYTES as u64;
/// How long a request waits for the server.
const WAIT: Duration = Duration::from_secs(10);
/// How long its answer is waited for.
const TIMEOUT: Duration = Duration::from_secs(30);
/// After so long without a word of the other node either one gives a connection up.
const ABANDONED_AFTER: Duration = Duration::from_secs(90);
/// How long a node of this site may be unreachable. By then the list of gateways has changed too, so the retry is immediate.
const DEAD_AFTER: Duration = Duration::from_secs(5);
const LIVENESS_INTERVAL: Duration = Duration::from_secs(1);
/// Before a node that was not reached is asked again.
const PAUSE: Duration = Duration::from_millis(250);
/// For how long a server is still heard that takes nothing more.
const LAST_WORDS: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v1!().check::<Request>("tunnel-request", VERSION);
        fixtures::v1!().check::<Response>("tunnel-response", VERSION);
    }
}
