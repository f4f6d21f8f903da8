//! A QUIC endpoint whose socket is one TCP connection, or another byte stream.
//!
//! The client sends [`PREFACE`]. Then both sides send datagrams, each after its length in two big-endian bytes. A full
//! queue blocks QUIC instead of dropping datagrams, so stream priorities still apply.

use std::io::{self, ErrorKind, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use core_types::limits::TCP_HANDSHAKE_BYTES_MAX;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Endpoint, EndpointConfig, ServerConfig, TokioRuntime, UdpPoller};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::Slot;
use crate::link::CloseCode;

/// A reliable byte stream that can carry a [`Tunnel`].
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// An endpoint for one QUIC connection. It closes with the TCP connection, and dropping it closes both.
pub struct Tunnel {
    /// Dials or accepts the connection.
    pub endpoint: Endpoint,
    socket: Arc<TunnelSocket>,
    _alive: oneshot::Sender<()>,
}

impl Tunnel {
    /// A tunnel to or, with a `server` configuration, from `remote`.
    ///
    /// # Errors
    /// The endpoint cannot be created.
    pub fn over(stream: Box<dyn Stream>, remote: SocketAddr, server: Option<ServerConfig>) -> io::Result<Self> {
        Self::open(
            stream,
            remote,
            server.map(|config| (config, Slot::new(remote.ip()))),
            None,
        )
    }

    pub(super) fn open(
        stream: Box<dyn Stream>,
        remote: SocketAddr,
        server: Option<(ServerConfig, Slot)>,
        port_closed: Option<watch::Receiver<Option<CloseCode>>>,
    ) -> io::Result<Self> {
        let (config, slot) = server.unzip();
        let (expected, sent): (&[u8], &[u8]) = if slot.is_some() { (PREFACE, b"") } else { (b"", PREFACE) };
        let (received, inbound) = mpsc::channel(QUEUE_DATAGRAMS);
        let (outbound, to_send) = mpsc::channel(QUEUE_DATAGRAMS);
        let socket = Arc::new(TunnelSocket {
            remote,
            inbound: Mutex::new(inbound),
            outbound,
            writable: AtomicWaker::new(),
            slot: Mutex::new(slot),
        });
        let endpoint = Endpoint::new_with_abstract_socket(
            EndpointConfig::default(),
            config,
            socket.clone(),
            Arc::new(TokioRuntime),
        )?;
        let (alive, dropped) = oneshot::channel();
        let tunnel = Self {
            endpoint: endpoint.clone(),
            socket: Arc::clone(&socket),
            _alive: alive,
        };
        tokio::spawn(async move {
            let (reader, writer) = tokio::io::split(stream);
            let port_closed = async {
                match port_closed {
                    Some(mut closed) => closed.wait_for(Option::is_some).await.ok().and_then(|code| *code),
                    None => std::future::pending().await,
                }
            };
            let close = async {
                let code = tokio::select! {
                    biased;
                    code = port_closed => code,
                    _ = dropped => None,
                };
                let code = code.unwrap_or(CloseCode::Done);
                endpoint.close(code.number(), code.reason());
                let _ = timeout(LINGER, endpoint.wait_idle()).await;
            };
            tokio::select! {
                biased;
                () = close => {}
                _ = socket.write(writer, sent, to_send) => {}
                _ = socket.read(reader, expected, received) => {}
            }
            socket.writable.wake();
            // The last datagrams may say why the peer closed.
            sleep(DRAIN).await;
            endpoint.close(CloseCode::Done.number(), CloseCode::Done.reason());
        });
        Ok(tunnel)
    }

    /// Lifts the limits on unauthenticated connections.
    pub fn set_authenticated(&self) {
        *self.socket.slot.lock() = None;
    }
}

#[derive(Debug)]
struct TunnelSocket {
    remote: SocketAddr,
    inbound: Mutex<mpsc::Receiver<Vec<u8>>>,
    /// Datagrams with their length.
    outbound: mpsc::Sender<Vec<u8>>,
    /// One waker is enough for one connection.
    writable: AtomicWaker,
    /// Held until the client is authenticated.
    slot: Mutex<Option<Slot>>,
}

impl TunnelSocket {
    async fn read(
        &self,
        reader: ReadHalf<Box<dyn Stream>>,
        preface: &[u8],
        received: mpsc::Sender<Vec<u8>>,
    ) -> io::Result<()> {
        let mut reader = BufReader::new(reader);
        for expected in preface {
            if reader.read_u8().await? != *expected {
                return Err(ErrorKind::InvalidData.into());
            }
        }
        let mut total_bytes = 0_usize;
        loop {
            let length = usize::from(reader.read_u16().await?);
            total_bytes = total_bytes.saturating_add(length);
            let is_limited = self.slot.lock().is_some();
            if !(1..=DATAGRAM_BYTES_MAX).contains(&length) || (is_limited && total_bytes > TCP_HANDSHAKE_BYTES_MAX) {
                return Err(ErrorKind::InvalidData.into());
            }
            let mut datagram = vec![0; length];
            reader.read_exact(&mut datagram).await?;
            received.send(datagram).await.map_err(io::Error::other)?;
        }
    }

    async fn write(
        &self,
        mut writer: WriteHalf<Box<dyn Stream>>,
        preface: &[u8],
        mut queue: mpsc::Receiver<Vec<u8>>,
    ) -> io::Result<()> {
        let mut batch = vec![preface.to_vec()];
        while queue.recv_many(&mut batch, QUEUE_DATAGRAMS).await > 0 {
            self.writable.wake();
            writer.write_all(&batch.concat()).await?;
            writer.flush().await?;
            batch.clear();
        }
        Ok(())
    }
}

impl AsyncUdpSocket for TunnelSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Poller(self))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let length = u16::try_from(transmit.contents.len()).map_err(io::Error::other)?;
        match self
            .outbound
            .try_send([length.to_be_bytes().as_slice(), transmit.contents].concat())
        {
            Err(TrySendError::Full(_)) => Err(ErrorKind::WouldBlock.into()),
            Ok(()) | Err(TrySendError::Closed(_)) => Ok(()),
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut inbound = self.inbound.lock();
        // The end of the stream is no error, which quinn would log: the endpoint is about to be closed.
        let Some(datagram) = ready!(inbound.poll_recv(cx)) else {
            return Poll::Pending;
        };
        let buffer = buffers.first_mut().and_then(|buffer| buffer.get_mut(..datagram.len()));
        let (Some(buffer), Some(meta)) = (buffer, metas.first_mut()) else {
            return Poll::Ready(Ok(0));
        };
        buffer.copy_from_slice(&datagram);
        *meta = RecvMeta::default();
        (meta.addr, meta.len, meta.stride) = (self.remote, datagram.len(), datagram.len());
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        // quinn needs only the address family.
        Ok(match self.remote {
            SocketAddr::V4(_) => ([0_u8; 4], 0).into(),
            SocketAddr::V6(_) => ([0_u16; 8], 0).into(),
        })
    }
}

#[derive(Debug)]
struct Poller(Arc<TunnelSocket>);

impl UdpPoller for Poller {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.writable.register(cx.waker());
        if self.0.outbound.capacity() > 0 || self.0.outbound.is_closed() {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    }
}

/// Names the framing and its version.
const PREFACE: &[u8] = b"everpost-tcp/1\n";
/// The `max_udp_payload_size` that quinn announces (RFC 9000 18.2).
const DATAGRAM_BYTES_MAX: usize = 1472;
/// Datagrams that wait in each direction.
const QUEUE_DATAGRAMS: usize = 32;
/// How long the TCP connection stays open to carry QUIC's close.
const LINGER: Duration = Duration::from_millis(500);
const DRAIN: Duration = Duration::from_millis(100);
