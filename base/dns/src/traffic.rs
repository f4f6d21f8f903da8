//! Counts the bytes that the sockets of an uplink send and receive.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use hickory_resolver::net::runtime::{DnsUdpSocket, TokioTime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UdpSocket;

/// The traffic of an uplink. Clones share the totals.
#[derive(Clone, Debug, Default)]
pub struct TrafficCounter(Arc<Totals>);

#[derive(Debug, Default)]
struct Totals {
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
}

impl TrafficCounter {
    /// Adds to the totals.
    pub fn add(&self, sent_bytes: u64, received_bytes: u64) {
        self.0.sent_bytes.fetch_add(sent_bytes, Relaxed);
        self.0.received_bytes.fetch_add(received_bytes, Relaxed);
    }

    /// The bytes sent and received.
    #[must_use]
    pub fn totals(&self) -> (u64, u64) {
        (self.0.sent_bytes.load(Relaxed), self.0.received_bytes.load(Relaxed))
    }

    /// Counts a socket's traffic from now on.
    pub fn wrap<S>(&self, socket: S) -> Counted<S> {
        let counter = self.clone();
        Counted { socket, counter }
    }
}

/// A socket whose traffic is counted: a stream's payload, or datagrams with their headers.
pub struct Counted<S> {
    socket: S,
    counter: TrafficCounter,
}

impl<S: AsyncRead + Unpin> AsyncRead for Counted<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
        self.counter.add(0, (buffer.filled().len() - before) as u64);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Counted<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.socket).poll_write(cx, bytes))?;
        self.counter.add(count as u64, 0);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

impl DnsUdpSocket for Counted<UdpSocket> {
    type Time = TokioTime;

    fn poll_recv_from(&self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        let (count, from) = ready!(DnsUdpSocket::poll_recv_from(&self.socket, cx, buffer))?;
        self.counter.add(0, packet_bytes(count, from));
        Poll::Ready(Ok((count, from)))
    }

    fn poll_send_to(&self, cx: &mut Context<'_>, bytes: &[u8], to: SocketAddr) -> Poll<io::Result<usize>> {
        let count = ready!(self.socket.poll_send_to(cx, bytes, to))?;
        self.counter.add(packet_bytes(count, to), 0);
        Poll::Ready(Ok(count))
    }
}

/// The size of a datagram with its UDP and IP headers.
const fn packet_bytes(payload_bytes: usize, peer: SocketAddr) -> u64 {
    payload_bytes as u64 + if peer.is_ipv4() { 28 } else { 48 }
}
