//! Signs that a peer's process has stopped: it closed its connection in an orderly shutdown, or its port is closed.
//!
//! Neither is proof. A firewall can reject packets, anyone can forge a refusal, and the peer can restart at any time.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use quinn::ConnectionError;
use tokio::io::Interest;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::link::{CloseCode, Link};
use crate::peer::Peer;
use crate::transport::Inner;

/// How long a probe waits for a refusal, and how long its result is reused.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// What is known of one peer.
#[derive(Default)]
pub(crate) struct StopSigns {
    has_shut_down: AtomicBool,
    /// When the last probe ended, and whether it was refused. All groups share it.
    probe: Mutex<Option<(Instant, bool)>>,
}

impl StopSigns {
    pub(crate) fn connected(&self) {
        self.has_shut_down.store(false, Ordering::Release);
    }

    pub(crate) fn disconnected(&self, link: &Link) {
        if let Some(ConnectionError::ApplicationClosed(close)) = link.connection.close_reason()
            && close.error_code == CloseCode::Shutdown.number()
        {
            self.has_shut_down.store(true, Ordering::Release);
        }
    }
}

/// Whether an unreachable peer has shut down or refuses connections. Peers at other sites are not probed.
pub(crate) async fn has_stopped(inner: &Inner, peer: &Peer) -> bool {
    if peer.stop_signs.has_shut_down.load(Ordering::Acquire) {
        return true;
    }
    let mut last = peer.stop_signs.probe.lock().await;
    if let Some((_, is_refused)) = last.filter(|(at, _)| at.elapsed() < PROBE_INTERVAL) {
        return is_refused;
    }
    let probe = async {
        let location = inner.peers_source.location(peer.node).filter(|there| !there.is_far)?;
        let name = location.uplinks.first()?.address.as_deref()?;
        let addresses = inner.resolver.resolve(name).await.ok()?;
        let refusals = join_all(addresses.into_iter().map(|address| inner.resolver.is_refused(address))).await;
        refusals.into_iter().reduce(|all, one| all && one)
    };
    let is_refused = timeout(PROBE_INTERVAL, probe).await == Ok(Some(true));
    *last = Some((Instant::now(), is_refused));
    is_refused
}

/// Probes a port over both protocols: hosts limit the rate of ICMP errors, and a firewall may pass only UDP.
pub(crate) async fn is_port_closed(address: SocketAddr) -> bool {
    let is_refusal =
        |result: io::Result<()>| result.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
    tokio::select! {
        biased;
        true = async { is_refusal(probe_udp(address).await) } => true,
        true = async { is_refusal(TcpStream::connect(address).await.map(drop)) } => true,
        () = tokio::time::sleep(PROBE_INTERVAL) => false,
    }
}

/// Sends a datagram that QUIC ignores, and waits for an error. Only a connected socket is told of ICMP errors.
async fn probe_udp(address: SocketAddr) -> io::Result<()> {
    let any = match address {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
    socket.connect(address).await?;
    socket.send(&[0]).await?;
    socket.ready(Interest::ERROR).await?;
    socket.take_error()?.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_is_closed_once_its_sockets_are() {
        let (tcp, udp) = loop {
            let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            if let Ok(udp) = std::net::UdpSocket::bind(tcp.local_addr().unwrap()) {
                break (tcp, udp);
            }
        };
        let address = tcp.local_addr().unwrap();
        assert!(!is_port_closed(address).await, "a process that hangs refuses nothing");
        drop(udp);
        assert_eq!(
            probe_udp(address).await.unwrap_err().kind(),
            io::ErrorKind::ConnectionRefused
        );
        drop(tcp);
        // On a busy machine, one probe may time out before the refusal is read.
        let closed = async { while !is_port_closed(address).await {} };
        timeout(Duration::from_secs(60), closed).await.unwrap();
    }
}
