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
use listener::BoxStream;
use parking_lot::{Mutex, MutexGuard};
use relay::{Addresses, Dns, DnsError, MailExchanger, Outbound};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::session::Step;
use super::{DOMAINS, OUTSIDE, Outside};
use crate::net::connections::{Connections, Descriptor};
use crate::net::line::Line;

/// How long a resolver waits for an answer, over all its attempts.
const DNS_TIMEOUT: Duration = Duration::from_secs(10);
/// The outside server's address behind lines. turmoil's addresses are private, and nodes look for those in their LAN.
const PUBLIC_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 25));

/// The way of one node.
pub(crate) struct Way {
    pub(crate) outside: Outside,
    pub(crate) connections: Connections,
    pub(crate) line: Line,
    pub(crate) is_public: bool,
}

impl Way {
    async fn reach_resolver(&self) -> Result<(), DnsError> {
        let reached = tokio::time::timeout(DNS_TIMEOUT, self.line.wait_until_up()).await;
        reached.map_err(|_| DnsError::Unavailable("no answer".to_owned()))
    }
}

#[async_trait]
impl Outbound for Way {
    async fn connect(&self, mut address: SocketAddr) -> io::Result<BoxStream> {
        self.line.wait_until_up().await;
        if address.ip() == PUBLIC_ADDRESS {
            address.set_ip(turmoil::lookup(OUTSIDE));
        }
        let stream = turmoil::net::TcpStream::connect(address).await?;
        let connection = self.outside.connected(stream.local_addr()?);
        let stream = self.connections.keep(stream);
        Ok(Box::new(Counted {
            stream,
            connection,
            line: self.line.clone(),
        }))
    }
}

#[async_trait]
impl Dns for Way {
    async fn ping(&self) -> bool {
        self.reach_resolver().await.is_ok()
    }

    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        self.reach_resolver().await?;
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
        self.reach_resolver().await?;
        match host {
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
}

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.connection.check()?;
        let known = Arc::clone(&self.connection.0);
        *known.reader.lock() = Some(cx.waker().clone());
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
        Pin::new(&mut self.stream).poll_write(cx, octets)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
