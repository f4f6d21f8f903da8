//! The TCP fallback for networks that block UDP: its listener, and connections from the right uplink.
//!
//! Each TCP connection carries the datagrams of one QUIC connection, so TLS, identities and site encryption are the
//! same as over UDP. Not here: when TCP is dialled (`dial`).

mod tunnel;

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use core_types::NodeId;
use core_types::limits::{TCP_HANDSHAKES_MAX, TCP_HANDSHAKES_PER_ADDRESS_MAX};
use parking_lot::Mutex;
use quinn::{ClientConfig, ServerConfig};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

pub use self::tunnel::{Stream, Tunnel};
use crate::dial::CONNECT_TIMEOUT;
use crate::edge::EDGE_PREFACE;
use crate::link::CloseCode;

/// How a socket falls back to TCP. The address and port number are those of the UDP socket.
#[derive(Clone, Debug, Default)]
pub struct TcpFallback {
    /// The network device that its connections use.
    pub device: Option<String>,
    /// Whether it accepts connections. It can dial either way.
    pub listens: bool,
}

/// The TCP side of a socket.
pub(crate) struct TcpPort {
    options: TcpFallback,
    local: SocketAddr,
    pub(crate) client_config: ClientConfig,
    server_config: Option<ServerConfig>,
    slots: Mutex<Slots>,
    closed: watch::Sender<Option<CloseCode>>,
}

impl TcpPort {
    pub(crate) fn new(
        options: TcpFallback,
        local: SocketAddr,
        client_config: ClientConfig,
        server_config: Option<ServerConfig>,
    ) -> Self {
        Self {
            options,
            local,
            client_config,
            server_config,
            slots: Mutex::default(),
            closed: watch::Sender::default(),
        }
    }

    /// Closes all tunnels, also later ones.
    pub(crate) fn close(&self, code: CloseCode) {
        self.closed.send_replace(Some(code));
    }

    /// Connects to a node, or to an edge that is to pass the connection to the node `behind` it.
    pub(crate) async fn connect(&self, address: SocketAddr, behind: Option<NodeId>) -> io::Result<Tunnel> {
        let is_dual_stack = self.local.ip() == Ipv6Addr::UNSPECIFIED;
        let socket = self.socket(if is_dual_stack { address } else { self.local })?;
        if !self.local.ip().is_unspecified() {
            let mut source = self.local;
            source.set_port(0);
            socket.bind(source)?;
        }
        let mut stream = timeout(CONNECT_TIMEOUT, socket.connect(address)).await??;
        stream.set_nodelay(true)?;
        if let Some(node) = behind {
            stream
                .write_all(&[EDGE_PREFACE, &node.0.to_be_bytes()].concat())
                .await?;
        }
        Tunnel::open(Box::new(stream), address, None, Some(self.closed.subscribe()))
    }

    /// Opens the tunnel of an incoming stream, unless too many are unauthenticated.
    pub(crate) fn accept(&self, stream: Box<dyn Stream>, from: SocketAddr) -> Option<Tunnel> {
        let mut config = self.server_config.clone()?;
        config.max_incoming(1);
        let slot = self.slots.lock().take(from.ip())?;
        Tunnel::open(stream, from, Some((config, slot)), Some(self.closed.subscribe())).ok()
    }

    /// Passes each incoming tunnel to `serve`. Returns only if this socket does not listen.
    pub(crate) async fn listen(&self, serve: impl Fn(Tunnel)) {
        if !self.options.listens {
            return;
        }
        let listener = self.bind().await;
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    // This fails only for a connection that has already ended.
                    let _ = stream.set_nodelay(true);
                    self.accept(Box::new(stream), from).into_iter().for_each(&serve);
                }
                // Usually out of file descriptors.
                Err(_) => sleep(ACCEPT_RETRY).await,
            }
        }
    }

    /// Waits until the port is free: another program may have it, and UDP works without it.
    async fn bind(&self) -> TcpListener {
        let mut is_logged = false;
        loop {
            let bound = self.socket(self.local).and_then(|socket| {
                socket.set_reuseaddr(true)?;
                socket.bind(self.local)?;
                socket.listen(BACKLOG)
            });
            match bound {
                Ok(listener) => return listener,
                Err(error) if !is_logged => tracing::warn!(
                    address = %self.local,
                    %error,
                    "cannot listen for the TCP fallback; other sites reach this address by UDP only"
                ),
                Err(_) => {}
            }
            is_logged = true;
            sleep(BIND_RETRY).await;
        }
    }

    fn socket(&self, family: SocketAddr) -> io::Result<TcpSocket> {
        let socket = match family {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        // On other systems an uplink with a device does not open at all.
        #[cfg(target_os = "linux")]
        if let Some(device) = &self.options.device {
            socket.bind_device(Some(device.as_bytes()))?;
        }
        // QUIC finds a path that drops full-size packets by itself, and TCP does not. Not every system has the option.
        let _ = socket2::SockRef::from(&socket).set_tcp_mss(core_types::limits::TCP_SMALL_SEGMENT_BYTES);
        Ok(socket)
    }
}

/// Counts one unauthenticated connection from a network until it is dropped.
type Slot = Arc<IpAddr>;

#[derive(Default)]
struct Slots(Vec<Weak<IpAddr>>);

impl Slots {
    fn take(&mut self, from: IpAddr) -> Option<Slot> {
        let network = match from.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        };
        self.0.retain(|slot| slot.strong_count() > 0);
        let same = self.0.iter().filter_map(Weak::upgrade).filter(|slot| **slot == network);
        if self.0.len() >= TCP_HANDSHAKES_MAX || same.count() >= TCP_HANDSHAKES_PER_ADDRESS_MAX {
            return None;
        }
        let slot = Arc::new(network);
        self.0.push(Arc::downgrade(&slot));
        Some(slot)
    }
}

const BACKLOG: u32 = 128;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
const BIND_RETRY: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_connections_are_limited_per_network_and_in_total() {
        let mut slots = Slots::default();
        let mut take = |network, host| slots.take([0x2001, 0xdb8, 0, network, 0, 0, 0, host].into());
        let mut taken: Vec<Slot> = (0..1000).filter_map(|host| take(0, host)).collect();
        assert_eq!(taken.len(), TCP_HANDSHAKES_PER_ADDRESS_MAX);
        taken.extend((1..1000).filter_map(|network| take(network, 1)));
        assert_eq!(taken.len(), TCP_HANDSHAKES_MAX);
        taken.remove(0);
        assert!(take(0, 1).is_some());
    }
}
