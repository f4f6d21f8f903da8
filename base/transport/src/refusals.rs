//! One log line for each refused peer and why, at most one per address in ten seconds, with a count of the others.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use core_types::NodeId;
use parking_lot::Mutex;
use quinn::{ConnectionError, TransportErrorCode};
use rustls::AlertDescription;
use tokio::time::Instant;

/// Remembers which addresses were written about lately. Memory: [`ADDRESSES_MAX`] entries in each map.
#[derive(Default)]
pub(crate) struct Refusals {
    addresses: Mutex<BTreeMap<IpAddr, Entry>>,
    /// The first and the latest refusal for lack of membership, by the other node.
    strangers: Mutex<BTreeMap<NodeId, (Instant, Instant)>>,
}

struct Entry {
    written: Instant,
    suppressed: u64,
}

impl Refusals {
    /// Counts a refusal and logs it, unless this address was logged within the last ten seconds.
    pub(crate) fn note(&self, address: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.count(address.ip(), Instant::now()) {
            // A peer's words are escaped: they go to somebody's terminal.
            tracing::warn!(%address, reason = %reason.escape_debug(), suppressed, "peer refused");
        }
    }

    /// Logs that this node or `node` does not know the other as a member. That is normal just after a join, until
    /// the change of the directory has reached every node, so it becomes a warning only if it lasts.
    pub(crate) fn note_stranger(&self, node: NodeId, address: SocketAddr, reason: &str) {
        match self.stranger_since(node, Instant::now()) {
            None => {
                let reason = reason.escape_debug();
                tracing::info!(%node, %address, %reason, "membership not confirmed; normal just after a join");
            }
            Some(time) if time < JOIN_GRACE => {}
            Some(_) => self.note(address, reason),
        }
    }

    /// For how long such refusals have gone on; `None` for the first.
    fn stranger_since(&self, node: NodeId, now: Instant) -> Option<Duration> {
        let mut strangers = self.strangers.lock();
        strangers.retain(|_, (_, latest)| now.duration_since(*latest) < STRANGER_MEMORY);
        if let Some((first, latest)) = strangers.get_mut(&node) {
            *latest = now;
            return Some(now.duration_since(*first));
        }
        if strangers.len() >= ADDRESSES_MAX {
            return Some(JOIN_GRACE);
        }
        strangers.insert(node, (now, now));
        None
    }

    /// How many went unwritten since the last line, when one is due now.
    fn count(&self, address: IpAddr, now: Instant) -> Option<u64> {
        let mut addresses = self.addresses.lock();
        if let Some(entry) = addresses.get_mut(&address) {
            if now.duration_since(entry.written) < QUIET {
                entry.suppressed = entry.suppressed.saturating_add(1);
                return None;
            }
            entry.written = now;
            return Some(std::mem::take(&mut entry.suppressed));
        }
        if addresses.len() >= ADDRESSES_MAX {
            addresses.retain(|_, entry| now.duration_since(entry.written) < QUIET);
        }
        if addresses.len() >= ADDRESSES_MAX {
            // Many addresses at once are one attack: what is written already says so.
            return None;
        }
        addresses.insert(
            address,
            Entry {
                written: now,
                suppressed: 0,
            },
        );
        Some(0)
    }
}

/// Whether the other end closed a connection before it stood: it did not wait any longer, and what it sent came late.
pub(crate) fn is_given_up(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ConnectionClosed(close) if close.error_code == TransportErrorCode::APPLICATION_ERROR)
}

/// Which side found a certificate expired or not yet valid by its clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidityRefusal {
    /// This node refused the peer's certificate.
    ByThisNode,
    /// The peer refused this node's certificate.
    ByPeer,
}

impl ValidityRefusal {
    pub(crate) fn of(error: &ConnectionError) -> Option<Self> {
        // rustls sends this alert in both cases.
        let expired = TransportErrorCode::crypto(AlertDescription::CertificateExpired.into());
        match error {
            ConnectionError::TransportError(error) if error.code == expired => Some(Self::ByThisNode),
            ConnectionError::ConnectionClosed(close) if close.error_code == expired => Some(Self::ByPeer),
            _ => None,
        }
    }
}

/// Says in an administrator's words why a handshake failed, with what the TLS library said behind it.
pub(crate) fn explain(error: &ConnectionError) -> String {
    let code = match error {
        ConnectionError::TransportError(error) => u64::from(error.code),
        ConnectionError::ConnectionClosed(close) => u64::from(close.error_code),
        _ => return error.to_string(),
    };
    // RFC 9001 4.8: a TLS alert is the code 0x0100 plus its number.
    let alert = code
        .checked_sub(0x100)
        .and_then(|alert| u8::try_from(alert).ok())
        .map(AlertDescription::from);
    let words = match alert {
        Some(AlertDescription::CertificateRequired) => "no certificate",
        Some(AlertDescription::UnknownCA | AlertDescription::DecryptError) => "certificate of another authority",
        Some(AlertDescription::BadCertificate) if matches!(error, ConnectionError::TransportError(_)) => {
            "another node answers at this address; if its status does not list this node, this node was removed"
        }
        Some(AlertDescription::CertificateRevoked) => "not the member's key",
        Some(AlertDescription::CertificateExpired) => "certificate expired or not yet valid",
        Some(AlertDescription::AccessDenied) => "join token spent, expired or unknown",
        Some(AlertDescription::NoApplicationProtocol) => "wrong protocol",
        _ => return error.to_string(),
    };
    format!("{words} ({error})")
}

const QUIET: Duration = Duration::from_secs(10);
/// How long the news of a join may take to reach a node.
const JOIN_GRACE: Duration = Duration::from_secs(5);
/// Longer than the pause between two attempts to connect.
const STRANGER_MEMORY: Duration = Duration::from_secs(600);
const ADDRESSES_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        IpAddr::V4(number.into())
    }

    #[tokio::test]
    async fn an_address_is_written_once_in_ten_seconds_with_a_count() {
        let refusals = Refusals::default();
        let start = Instant::now();
        assert_eq!(refusals.count(address(1), start), Some(0));
        assert_eq!(refusals.count(address(1), start), None);
        assert_eq!(
            refusals.count(address(1), start + QUIET - Duration::from_millis(1)),
            None
        );
        assert_eq!(refusals.count(address(2), start), Some(0));
        assert_eq!(refusals.count(address(1), start + QUIET), Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_node_is_a_warning_only_if_it_stays_unknown() {
        let refusals = Refusals::default();
        let has_warned = |node| {
            refusals.note_stranger(NodeId(node), (address(1), 1).into(), "not a member");
            refusals.addresses.lock().remove(&address(1)).is_some()
        };
        assert!(!has_warned(4) && !has_warned(4));
        tokio::time::advance(JOIN_GRACE).await;
        assert!(has_warned(4) && !has_warned(5));
        tokio::time::advance(STRANGER_MEMORY).await;
        assert!(!has_warned(4), "it has joined again");
        assert!((10..5000).map(has_warned).filter(|warned| !warned).count() < ADDRESSES_MAX);
    }

    #[tokio::test]
    async fn memory_is_bounded_however_many_addresses_come() {
        let refusals = Refusals::default();
        let start = Instant::now();
        for number in 0..5000 {
            refusals.count(address(number), start);
        }
        assert_eq!(refusals.addresses.lock().len(), ADDRESSES_MAX);
        assert_eq!(refusals.count(address(9999), start + QUIET), Some(0));
    }
}
