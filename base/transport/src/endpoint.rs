//! The QUIC endpoint: its socket, time-outs and windows.

use std::fmt;
use std::io;
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

use core_types::Entropy;
use core_types::limits::{HANDSHAKES_MAX, PEER_STREAMS_MAX};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::udp::UdpSocketState;
use quinn::{
    AckFrequencyConfig, AsyncUdpSocket, ClientConfig, ConnectionId, Endpoint, EndpointConfig, IdleTimeout, Runtime,
    ServerConfig, TokioRuntime, TransportConfig, VarInt,
};

use crate::flow::{SEND_WINDOW, STREAM_WINDOW};
use crate::tcp::TcpFallback;

/// Where datagrams come and go.
pub enum Socket {
    /// A bound socket of the operating system.
    Std(UdpSocket),
    /// Another one, with what runs it: a simulated network.
    Abstract(Arc<dyn AsyncUdpSocket>, Arc<dyn Runtime>),
    /// One of these, with a fallback to the operating system's TCP.
    WithTcp(Box<Self>, TcpFallback),
}

impl Socket {
    /// Adds the TCP fallback to a socket of the operating system. A simulated network has none.
    #[must_use]
    pub fn with_tcp(self, fallback: TcpFallback) -> Self {
        match self {
            Self::Std(_) => Self::WithTcp(Box::new(self), fallback),
            Self::Abstract(..) | Self::WithTcp(..) => self,
        }
    }

    pub(crate) fn tcp(&self) -> Option<TcpFallback> {
        match self {
            Self::WithTcp(_, fallback) => Some(fallback.clone()),
            Self::Std(_) | Self::Abstract(..) => None,
        }
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Std(socket) => f.debug_tuple("Std").field(socket).finish(),
            Self::WithTcp(socket, _) => f.debug_tuple("WithTcp").field(socket).finish(),
            Self::Abstract(socket, _) => f.debug_tuple("Abstract").field(socket).finish(),
        }
    }
}

/// Settings that only simulations and tests change.
#[derive(Clone, Debug, Default)]
pub struct Tuning {
    /// Octets of a datagram, fixed, without discovery; `None` finds out.
    pub mtu: Option<u16>,
    /// Handshakes under way from which new addresses get a Retry; `None` takes
    /// [`HANDSHAKES_RETRY`](core_types::limits::HANDSHAKES_RETRY).
    pub handshakes_retry: Option<usize>,
}

pub(crate) fn open(socket: Socket, server: Option<ServerConfig>) -> io::Result<Endpoint> {
    let config = EndpointConfig::default();
    match socket {
        Socket::Std(socket) => {
            if let Err(error) = enlarge_receive_buffer(&socket) {
                tracing::debug!(%error, "the cluster socket keeps the system's receive buffer size");
            }
            Endpoint::new(config, server, socket, Arc::new(TokioRuntime))
        }
        Socket::WithTcp(socket, _) => open(*socket, server),
        Socket::Abstract(socket, runtime) => Endpoint::new_with_abstract_socket(config, server, socket, runtime),
    }
}

/// Linux's default of 208 KiB overflows while the node is busy for a few milliseconds. Each lost datagram stalls a
/// request and shrinks the congestion window. The system caps the size at `net.core.rmem_max`.
fn enlarge_receive_buffer(socket: &UdpSocket) -> io::Result<()> {
    let state = UdpSocketState::new(socket.into())?;
    if state.recv_buffer_size(socket.into())? < RECEIVE_BUFFER_BYTES {
        state.set_recv_buffer_size(socket.into(), RECEIVE_BUFFER_BYTES)?;
    }
    Ok(())
}

/// How long a connection may be idle before it is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdleLimit {
    /// Within a site: a restarted peer is noticed by time only, since small keep-alives do not trigger a stateless reset everywhere.
    Near,
    /// Over an uplink, where much may be lost for a while. `wan` keeps it alive at its own pace, and gives it up.
    Far,
}

pub(crate) fn server_config(tls: Arc<QuicServerConfig>, tuning: &Tuning, timeout: IdleLimit) -> ServerConfig {
    let mut config = ServerConfig::with_crypto(tls);
    config
        .max_incoming(HANDSHAKES_MAX)
        .incoming_buffer_size_total(INCOMING_BYTES_MAX);
    config.transport_config(Arc::new(transport_config(tuning, timeout)));
    config
}

pub(crate) fn client_config(tls: Arc<QuicClientConfig>, tuning: &Tuning, timeout: IdleLimit) -> ClientConfig {
    let mut config = ClientConfig::new(tls);
    config.transport_config(Arc::new(transport_config(tuning, timeout)));
    config
}

/// A client that asks the server for [`IdleLimit::Far`]. The server must choose before it knows the peer, so the request
/// is the start of the first connection id. The other 12 bytes are random (RFC 9000 7.2).
pub(crate) fn metered_client_config(
    tls: Arc<QuicClientConfig>,
    tuning: &Tuning,
    entropy: Arc<dyn Entropy>,
) -> ClientConfig {
    let mut config = client_config(tls, tuning, IdleLimit::Far);
    config.initial_dst_cid_provider(Arc::new(move || {
        let random: [u8; 12] = entropy.bytes();
        ConnectionId::new(&[METERED_MARK, &random].concat())
    }));
    config
}

fn transport_config(tuning: &Tuning, timeout: IdleLimit) -> TransportConfig {
    let mut config = TransportConfig::default();
    let (idle_millis, keep_alive) = match timeout {
        IdleLimit::Near => (2_000, Some(KEEP_ALIVE)),
        IdleLimit::Far => (60_000, None),
    };
    config.max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(idle_millis))));
    config.keep_alive_interval(keep_alive);
    config.max_concurrent_bidi_streams(VarInt::from_u32(PEER_STREAMS_MAX * CLASSES + 8));
    config.max_concurrent_uni_streams(VarInt::from_u32(16));
    config.stream_receive_window(VarInt::from_u32(STREAM_WINDOW));
    config.receive_window(VarInt::from_u32(SEND_WINDOW));
    config.send_window(u64::from(SEND_WINDOW));
    config.datagram_receive_buffer_size(None);
    if timeout == IdleLimit::Near {
        config.ack_frequency_config(Some(ack_frequency(tuning.mtu.unwrap_or(MTU_DISCOVERED_MAX))));
    }
    if let Some(mtu) = tuning.mtu {
        config
            .initial_mtu(mtu)
            .min_mtu(mtu.min(1200))
            .mtu_discovery_config(None);
    }
    config
}

/// Lets acknowledgements travel with responses and later requests. By default every second packet gets a datagram of
/// its own. A sender that has filled the initial congestion window is still acknowledged at once.
fn ack_frequency(mtu: u16) -> AckFrequencyConfig {
    let window_packets = INITIAL_WINDOW_BYTES / u32::from(mtu.max(1));
    let mut config = AckFrequencyConfig::default();
    config
        .ack_eliciting_threshold(VarInt::from_u32(window_packets.saturating_sub(1)))
        .max_ack_delay(Some(ACK_DELAY_MAX));
    config
}

/// See [`metered_client_config`].
pub(crate) const METERED_MARK: &[u8] = b"metered1";
/// quinn's initial congestion window (RFC 9002 7.2).
const INITIAL_WINDOW_BYTES: u32 = 12_000;
/// The largest datagram that quinn's MTU discovery tries.
const MTU_DISCOVERED_MAX: u16 = 1452;
/// The longest wait for an acknowledgement, and so for a sender whose window has shrunk after a loss.
const ACK_DELAY_MAX: Duration = Duration::from_millis(5);
const KEEP_ALIVE: Duration = Duration::from_millis(500);
/// The receive buffer that a socket asks for. Cost: kernel memory, only while datagrams wait.
const RECEIVE_BUFFER_BYTES: usize = 4 * 1024 * 1024;
const CLASSES: u32 = 5;
/// Octets of all handshakes that nobody has looked at yet.
const INCOMING_BYTES_MAX: u64 = 16 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_receive_buffer_is_as_large_as_the_system_allows() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let _endpoint = open(Socket::Std(socket.try_clone().unwrap()), None).unwrap();
        let state = UdpSocketState::new((&socket).into()).unwrap();
        let size = state.recv_buffer_size((&socket).into()).unwrap();
        state
            .set_recv_buffer_size((&socket).into(), RECEIVE_BUFFER_BYTES)
            .unwrap();
        assert!(size >= state.recv_buffer_size((&socket).into()).unwrap());
    }
}
