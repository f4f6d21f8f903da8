//! Accepting: handshakes under way are bounded, addresses prove themselves by Retry under load (RFC 9000 8.1.2), and only
//! members get further than the handshake; holders of a join token get one request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use core_types::NodeId;
use core_types::limits::HANDSHAKES_MAX;
use quinn::crypto::rustls::HandshakeData;
use quinn::{Connection, Incoming, ServerConfig};
use rustls_pki_types::CertificateDer;
use tokio::time::timeout;

use crate::clones;
use crate::dial::{HELLO_TIMEOUT, has_common_version, hello, refuse_if_too_old};
use crate::endpoint::METERED_MARK;
use crate::frame::{self, Frame, Hello, NOTICE_BYTES_MAX, Status};
use crate::identity::{CertificateName, Presented};
use crate::link::{CloseCode, write_frame};
use crate::paths::End;
use crate::port::Port;
use crate::refusals::{explain, is_given_up};
use crate::serve::{run_link, serve_joiner};
use crate::succession::PeerKey;
use crate::tcp::Tunnel;
use crate::tls::ALPN;
use crate::transport::Inner;
use crate::wan::WanState;

/// Accepts connections on one of the node's sockets until that is closed.
pub(crate) async fn accept_connections(inner: Arc<Inner>, port: Arc<Port>) {
    let Some(tcp) = &port.tcp else {
        return accept_udp(&inner, &port).await;
    };
    let accept_tcp = async {
        let serve = |tunnel| drop(tokio::spawn(accept_tunnel(Arc::clone(&inner), port.end(), tunnel)));
        tcp.listen(serve).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = accept_udp(&inner, &port) => {}
        () = accept_tcp => {}
    }
    tcp.close(if inner.is_closing() {
        CloseCode::Shutdown
    } else {
        CloseCode::Done
    });
}

/// Serves the one QUIC connection of a TCP connection.
pub(crate) async fn accept_tunnel(inner: Arc<Inner>, end: End, tunnel: Tunnel) {
    if let Ok(Some(incoming)) = timeout(HANDSHAKE_TIMEOUT, tunnel.endpoint.accept()).await {
        handshake(&inner, end, incoming, None, Admission::Tcp(&tunnel)).await;
    }
}

async fn accept_udp(inner: &Arc<Inner>, port: &Arc<Port>) {
    let pending = Arc::new(AtomicUsize::new(0));
    while let Some(incoming) = port.endpoint.accept().await {
        let count = pending.load(Ordering::Acquire);
        if !incoming.remote_address_validated() && count >= inner.handshakes_retry {
            // May fail only for validated addresses.
            let _ = incoming.retry();
            continue;
        }
        if count >= HANDSHAKES_MAX {
            incoming.ignore();
            continue;
        }
        let guard = Admission::Udp(Pending::new(&pending));
        let is_metered = incoming.orig_dst_cid().starts_with(METERED_MARK);
        let config = is_metered.then(|| Arc::clone(&port.metered_server));
        let (inner, end) = (Arc::clone(inner), port.end());
        tokio::spawn(async move { handshake(&inner, end, incoming, config, guard).await });
    }
}

/// What limits a connection until its peer is authenticated.
enum Admission<'a> {
    Udp(Pending),
    Tcp(&'a Tunnel),
}

impl Admission<'_> {
    fn grant(self) {
        match self {
            Self::Udp(pending) => drop(pending),
            Self::Tcp(tunnel) => tunnel.set_authenticated(),
        }
    }
}

/// Counts a handshake as long as it is under way.
struct Pending(Arc<AtomicUsize>);

impl Pending {
    fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Self(Arc::clone(count))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

async fn handshake(
    inner: &Arc<Inner>,
    end: End,
    incoming: Incoming,
    config: Option<Arc<ServerConfig>>,
    admission: Admission<'_>,
) {
    let address = incoming.remote_address();
    let refused = |reason: &str| inner.refusals.note(address, reason);
    let accepted = match config {
        Some(config) => incoming.accept_with(config),
        None => incoming.accept(),
    };
    let Ok(connecting) = accepted else { return };
    let connection = match timeout(HANDSHAKE_TIMEOUT, connecting).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error @ (quinn::ConnectionError::TransportError(_) | quinn::ConnectionError::ConnectionClosed(_))))
            if !is_given_up(&error) =>
        {
            // Wrong authority, expired, no certificate, wrong protocol, spent token: rustls says which.
            return refused(&explain(&error));
        }
        Ok(Err(_)) | Err(_) => return,
    };
    if protocol(&connection).as_deref() != Some(ALPN) {
        connection.close(0_u32.into(), b"wrong protocol");
        return refused("wrong protocol");
    }
    let Some(Presented {
        name: Some(name),
        key: Some(key),
        ..
    }) = presented(&connection)
    else {
        connection.close(0_u32.into(), b"no identity");
        return refused("no identity in the certificate");
    };
    match name {
        CertificateName::Join { .. } => {
            admission.grant();
            serve_joiner(inner, &connection, key).await;
            connection.close(0_u32.into(), b"done");
        }
        CertificateName::Node { node, .. } if node != inner.node && is_member(inner, node, &connection) => {
            welcome(inner, end, node, connection, admission).await;
        }
        CertificateName::Node { node, .. } if inner.peers_source.member_key(node).is_none() => {
            if inner.peers_source.may_have_joined(node) {
                connection.close(CloseCode::NotMember.number(), NOT_LISTED);
            } else {
                close(&connection, CloseCode::NotMember);
            }
            inner
                .refusals
                .note_stranger(node, address, &format!("{name} is not a member"));
        }
        CertificateName::Node { .. } | CertificateName::Authority { .. } => {
            close(&connection, CloseCode::NotMember);
            refused(&format!("{name} is not a member"));
        }
    }
}

async fn welcome(inner: &Arc<Inner>, end: End, node: NodeId, connection: Connection, admission: Admission<'_>) {
    let Ok(Some(theirs)) = timeout(HELLO_TIMEOUT, exchange_hello(inner, node, &connection)).await else {
        if connection.close_reason().is_none() {
            close(&connection, CloseCode::BadHello);
            inner.refusals.note(
                connection.remote_address(),
                "no hello received, or no common protocol version",
            );
        }
        return;
    };
    let is_tcp = matches!(admission, Admission::Tcp(_));
    admission.grant();
    let Some(peer) = inner.peer(node) else {
        return close(&connection, CloseCode::Shutdown);
    };
    let is_far = is_tcp || !end.name.is_empty() || inner.peers_source.location(node).is_some_and(|there| there.is_far);
    let far = is_far.then(|| WanState::new(end, None, is_tcp));
    let link = inner.new_link((node, theirs), false, far, connection);
    inner.install(&peer, &link);
    run_link(inner, &link).await;
    inner.uninstall(&peer, &link);
    peer.wake.notify_one();
}

async fn exchange_hello(inner: &Inner, node: NodeId, connection: &Connection) -> Option<Hello> {
    let (mut send, mut recv) = connection.accept_bi().await.ok()?;
    let (header, bytes) = frame::read_head(&mut recv).await.ok()?;
    if Frame::decode(&header) != Ok(Frame::Hello) {
        return None;
    }
    let body = frame::read_body(&mut recv, bytes, NOTICE_BYTES_MAX).await.ok()?;
    let theirs = Hello::decode(&body).ok().filter(has_common_version)?;
    if let Err(reason) = refuse_if_too_old(inner, node, &theirs, connection) {
        inner.refusals.note(connection.remote_address(), &reason);
        return None;
    }
    if let Some(peer) = inner.known_peer(node)
        && clones::refuse(&peer, theirs.boot, connection).await
    {
        return None;
    }
    let ours = frame::encode_body(&hello(inner, connection)).ok()?;
    write_frame(&mut send, &Status::Done.encode().ok()?, ours).await.ok()?;
    Some(theirs)
}

fn close(connection: &Connection, code: CloseCode) {
    connection.close(code.number(), code.reason());
}

fn protocol(connection: &Connection) -> Option<Vec<u8>> {
    connection.handshake_data()?.downcast::<HandshakeData>().ok()?.protocol
}

fn is_member(inner: &Inner, node: NodeId, connection: &Connection) -> bool {
    PeerKey::of_connection(connection).is_some_and(|key| key.matches(inner.peers_source.member_key(node)))
}

/// What the peer's certificate says. The handshake has proved the key, but not the name.
fn presented(connection: &Connection) -> Option<Presented> {
    let chain = connection
        .peer_identity()?
        .downcast::<Vec<CertificateDer<'static>>>()
        .ok()?;
    Presented::parse(chain.first()?).ok()
}

/// The reason of a refusal that says nothing of the peer's membership. Peers compare it, so it never changes.
pub(crate) const NOT_LISTED: &[u8] = b"not in this node's member list, which may be outdated";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
