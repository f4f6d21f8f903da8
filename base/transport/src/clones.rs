//! Tells a clone of a running node from that node after a restart. Both have its key and a new boot id.

use std::net::SocketAddr;
use std::time::Duration;

use quinn::{Connection, ConnectionError};
use tokio::time::{Instant, sleep};

use crate::link::CloseCode;
use crate::peer::Peer;

/// Two processes that run as one node at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cloned {
    /// The address of the one that was connected first.
    pub connected: SocketAddr,
    /// The address of the one that is refused.
    pub refused: SocketAddr,
}

/// Closes a new connection if another instance of its node still answers. Returns whether it did.
pub(crate) async fn refuse(peer: &Peer, boot: u128, connection: &Connection) -> bool {
    let (mut others, refused) = (peer.links(), connection.remote_address());
    others.retain(|link| link.boot != boot && link.is_usable());
    // Two processes cannot have one address.
    if others.is_empty() || others.iter().any(|link| link.connection.remote_address() == refused) {
        return false;
    }
    sleep(IN_FLIGHT_TIME).await;
    let counts = Vec::from_iter(others.iter().map(|link| link.received_count()));
    sleep(ANSWER_TIME).await;
    let mut alive = others
        .iter()
        .zip(counts)
        .filter(|(link, count)| link.is_open() && link.received_count() > *count);
    let Some(connected) = alive.next().map(|(link, _)| link.connection.remote_address()) else {
        return false;
    };
    peer.change_dial(|dial| dial.cloned = Some((Cloned { connected, refused }, Instant::now())));
    tracing::error!(node = %peer.node, %connected, %refused, "a second instance of a node is refused");
    connection.close(CloseCode::Cloned.number(), format!("{connected} {refused}").as_bytes());
    true
}

/// What a peer has said, if it has refused this node as a clone.
pub(crate) fn refusal(error: &ConnectionError) -> Option<Cloned> {
    let ConnectionError::ApplicationClosed(close) = error else {
        return None;
    };
    let (connected, refused) = std::str::from_utf8(&close.reason).ok()?.split_once(' ')?;
    let (connected, refused) = (connected.parse().ok()?, refused.parse().ok()?);
    (close.error_code == CloseCode::Cloned.number()).then_some(Cloned { connected, refused })
}

/// For the last packets of a process that has ended.
const IN_FLIGHT_TIME: Duration = Duration::from_millis(400);
/// Longer than the interval of keep-alives. With the above, it is shorter than a dialler waits for the hello.
const ANSWER_TIME: Duration = Duration::from_millis(1100);
/// How long a refusal is reported.
pub(crate) const REPORT_TIME: Duration = Duration::from_secs(600);
