//! How a node gets there: DNS, and connections that count what the node has read and can be broken off.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use async_trait::async_trait;
use core_types::Domain;
use dns::{Answer, RData, RecordType};
use hickory_proto::rr::Name;
use hickory_proto::rr::rdata::SOA;
use listener::BoxStream;
use listener::tcp::TcpOptions;
use oracle::schedule::Trouble;
use parking_lot::{Mutex, MutexGuard};
use relay::{Addresses, Dns, DnsError, MailExchanger, Outbound};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};

use super::session::Step;
use super::{DOMAINS, OUTSIDE, Outside};
use crate::net::connections::{Connections, Descriptor};
use crate::net::line::Line;

/// How long a resolver waits for an answer, over all its attempts.
const DNS_TIMEOUT: Duration = Duration::from_secs(10);
/// The outside server's address behind lines. turmoil's addresses are private, and nodes look for those in their LAN.
const PUBLIC_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 25));
/// Where a lying resolver sends every client. It takes connections, and waits for an HTTP request.
const NOTICE_PAGE: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 99));
const QUERY_RESEND: Duration = Duration::from_millis(333);
const SYN_RESEND: Duration = Duration::from_secs(1);
const FULL_PACKET_BYTES: usize = 1460;
const BYTES_BEFORE_MUTE: usize = 8000;

/// The way of one node.
pub(crate) struct Way {
    pub(crate) outside: Outside,
    pub(crate) connections: Connections,
    pub(crate) line: Line,
    pub(crate) is_public: bool,
}

impl Way {
    /// Returns whether the resolver answers every name with [`NOTICE_PAGE`].
    async fn reach_resolver(&self) -> Result<bool, DnsError> {
        let reached = timeout(DNS_TIMEOUT, self.line.round_trip(QUERY_RESEND)).await;
        reached.map_err(|_| DnsError::Unavailable("no answer".to_owned()))?;
        match self.line.trouble() {
            Some(Trouble::Denials) => Err(DnsError::NoSuchName),
            trouble => Ok(trouble == Some(Trouble::WrongAnswers)),
        }
    }
}

#[async_trait]
impl Outbound for Way {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        self.connect_with(address, TcpOptions::default()).await
    }

    async fn connect_with(&self, mut address: SocketAddr, options: TcpOptions) -> io::Result<BoxStream> {
        self.line.round_trip(SYN_RESEND).await;
        let is_diverted = address.ip() == NOTICE_PAGE || self.line.trouble() == Some(Trouble::Portal);
        if [PUBLIC_ADDRESS, NOTICE_PAGE].contains(&address.ip()) {
            address.set_ip(turmoil::lookup(OUTSIDE));
        }
        let stream = turmoil::net::TcpStream::connect(address).await?;
        let connection = self.outside.connected(stream.local_addr()?);
        let stream = self.connections.keep(stream);
        Ok(Box::new(Counted {
            stream,
            connection,
            line: self.line.clone(),
            options,
            written_bytes: 0,
            stall: self.line.trouble().filter(|_| is_diverted),
            stall_timeout: None,
        }))
    }
}

#[async_trait]
impl Dns for Way {
    async fn ping(&self) -> bool {
        !matches!(self.reach_resolver().await, Err(DnsError::Unavailable(_)))
    }

    /// Only the root zone, by which nodes test a resolver.
    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        let record = match (name, kind) {
            (".", RecordType::SOA) => RData::SOA(SOA::new(Name::root(), Name::root(), 1, 0, 0, 0, 0)),
            ("a.root-servers.net", RecordType::A) => Ipv4Addr::new(192, 0, 2, 1).into(),
            ("b.root-servers.net", RecordType::A) => Ipv4Addr::new(192, 0, 2, 2).into(),
            _ => {
                return Err(DnsError::Unavailable(format!(
                    "no {kind} records of {name} are simulated"
                )));
            }
        };
        let records = match self.reach_resolver().await? {
            true => Vec::from_iter((kind == RecordType::A).then(|| NOTICE_PAGE.into())),
            false => vec![record],
        };
        Ok(Answer {
            records,
            ..Answer::default()
        })
    }

    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        if self.reach_resolver().await? {
            return Ok(Vec::new());
        }
        if !domain.as_str().ends_with(DOMAINS) {
            return Err(DnsError::NoSuchName);
        }
        if self.outside.has_no_dns(domain) {
            return Err(DnsError::Unavailable("no answer".to_owned()));
        }
        Ok(vec![MailExchanger {
            preference: 10,
            host: OUTSIDE.to_owned(),
        }])
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let is_lie = self.reach_resolver().await?;
        match host {
            _ if is_lie => Ok(vec![NOTICE_PAGE].into()),
            OUTSIDE if self.is_public => Ok(vec![PUBLIC_ADDRESS].into()),
            OUTSIDE => Ok(vec![turmoil::lookup(OUTSIDE)].into()),
            _ => Err(DnsError::NoSuchName),
        }
    }
}

/// What is known of a connection at both ends. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Connection(Arc<Known>);

#[derive(Default)]
struct Known {
    /// Octets that the node has read.
    heard: AtomicU64,
    is_broken: AtomicBool,
    reader: Mutex<Option<Waker>>,
    /// Where the server is; `None` when it has ended.
    step: Mutex<Option<Step>>,
}

impl Connection {
    pub(super) fn heard(&self) -> u64 {
        self.0.heard.load(Ordering::Relaxed)
    }

    /// The server has come to this step.
    pub(super) fn reached(&self, step: Step) {
        *self.step() = Some(step);
    }

    /// The server has done with it.
    pub(super) fn is_over(&self) {
        *self.step() = None;
    }

    pub(super) fn step(&self) -> MutexGuard<'_, Option<Step>> {
        self.0.step.lock()
    }

    pub(super) fn break_off(&self) {
        self.0.is_broken.store(true, Ordering::Relaxed);
        let reader = self.0.reader.lock().take();
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.0.is_broken.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

/// The node's end.
struct Counted {
    stream: Descriptor,
    connection: Connection,
    line: Line,
    options: TcpOptions,
    written_bytes: usize,
    /// The trouble since which nothing passes. The connection is reset when it ends.
    stall: Option<Trouble>,
    /// It runs while the kernel has data that the peer does not take.
    stall_timeout: Option<Pin<Box<Sleep>>>,
}

impl Counted {
    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.line.trouble() != self.stall {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if self
            .stall_timeout
            .as_mut()
            .is_some_and(|end| end.as_mut().poll(cx).is_ready())
        {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.line.stall(cx)
    }

    fn note_written(&mut self, count: usize) {
        self.written_bytes += count;
        let is_lost = |trouble: &Trouble| match trouble {
            Trouble::SmallMtu => count >= FULL_PACKET_BYTES && !self.options.has_small_segments,
            Trouble::Mute => self.written_bytes > BYTES_BEFORE_MUTE,
            Trouble::Portal => true,
            _ => false,
        };
        if self.stall.is_none()
            && let Some(trouble) = self.line.trouble().filter(is_lost)
        {
            self.stall = Some(trouble);
            self.stall_timeout = self.options.stall_timeout.map(|limit| Box::pin(sleep(limit)));
        }
    }
}

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.connection.check()?;
        let known = Arc::clone(&self.connection.0);
        *known.reader.lock() = Some(cx.waker().clone());
        if self.stall.is_some() {
            return self.poll_stalled(cx);
        }
        ready!(self.line.poll_up(cx));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        let read = buffer.filled().len().saturating_sub(before);
        known.heard.fetch_add(read as u64, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, octets: &[u8]) -> Poll<io::Result<usize>> {
        self.connection.check()?;
        ready!(self.line.poll_up(cx));
        self.note_written(octets.len());
        match self.stall {
            Some(_) => {
                // A read that waits already has to notice the stall.
                cx.waker().wake_by_ref();
                Poll::Ready(Ok(octets.len()))
            }
            None => Pin::new(&mut self.stream).poll_write(cx, octets),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
