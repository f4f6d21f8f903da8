//! How a node gets there: DNS, and connections that count what the node has read and can be broken off.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker, ready};

use async_trait::async_trait;
use core_types::Domain;
use listener::BoxStream;
use parking_lot::{Mutex, MutexGuard};
use relay::{Addresses, Dns, DnsError, MailExchanger, Outbound};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::session::Step;
use super::{DOMAINS, OUTSIDE, Outside};
use crate::net::connections::{Connections, Descriptor};

/// The way of one node.
pub(crate) struct Way(pub(crate) Outside, pub(crate) Connections);

#[async_trait]
impl Outbound for Way {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        let stream = turmoil::net::TcpStream::connect(address).await?;
        let connection = self.0.connected(stream.local_addr()?);
        let stream = self.1.keep(stream);
        Ok(Box::new(Counted { stream, connection }))
    }
}

#[async_trait]
impl Dns for Way {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        if !domain.as_str().ends_with(DOMAINS) {
            return Err(DnsError::NoSuchName);
        }
        if self.0.has_no_dns(domain) {
            return Err(DnsError::Unavailable("no answer".to_owned()));
        }
        Ok(vec![MailExchanger {
            preference: 10,
            host: OUTSIDE.to_owned(),
        }])
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        if host == OUTSIDE {
            Ok(vec![turmoil::lookup(OUTSIDE)].into())
        } else {
            Err(DnsError::NoSuchName)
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
}

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.connection.check()?;
        let known = Arc::clone(&self.connection.0);
        *known.reader.lock() = Some(cx.waker().clone());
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
        Pin::new(&mut self.stream).poll_write(cx, octets)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
