//! How many connections there may be at once: in all, and from one client to one listener.
//!
//! A client is an IPv4 address or an IPv6 /64, in which a host may use any address (RFC 4291 2.5.1, RFC 8981).

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use core_types::limits::{CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX};
use parking_lot::Mutex;

/// Counts connections. Clones count together; see [`Limiter::listener`] for those that do so in part.
#[derive(Clone, Debug)]
pub struct Limiter {
    counts: Counts,
    total_max: usize,
    per_address_max: usize,
}

/// Locked in this order.
#[derive(Clone, Debug, Default)]
struct Counts {
    by_address: Arc<Mutex<BTreeMap<IpAddr, usize>>>,
    total: Arc<Mutex<usize>>,
    admitted: Arc<AtomicU64>,
    refused: Arc<AtomicU64>,
}

/// One counted connection, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    counts: Counts,
    address: IpAddr,
}

impl Default for Limiter {
    fn default() -> Self {
        Self::new(CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX)
    }
}

impl Limiter {
    /// A limiter with these bounds. The one per address does not hold for loopback: behind it may be a proxy or many
    /// users of this machine.
    #[must_use]
    pub fn new(total_max: usize, per_address_max: usize) -> Self {
        Self {
            counts: Counts::default(),
            total_max,
            per_address_max,
        }
    }

    /// A limiter for another listener: it counts addresses for itself, and all connections together with this one.
    #[must_use]
    pub fn listener(&self) -> Self {
        Self {
            counts: Counts {
                total: Arc::clone(&self.counts.total),
                ..Counts::default()
            },
            ..*self
        }
    }

    /// Raises the bound per address, but not beyond a quarter of all connections.
    #[must_use]
    pub fn raised_to(mut self, per_address_max: usize) -> Self {
        self.per_address_max = self.per_address_max.max(per_address_max.min(self.total_max / 4));
        self
    }

    /// Counts a connection; `None` when there are too many.
    #[must_use]
    pub fn admit(&self, address: IpAddr) -> Option<Permit> {
        let address = client(address);
        let mut by_address = self.counts.by_address.lock();
        let mut total = self.counts.total.lock();
        let here = by_address.get(&address).copied().unwrap_or(0);
        if *total >= self.total_max || (here >= self.per_address_max && !address.is_loopback()) {
            self.counts.refused.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        self.counts.admitted.fetch_add(1, Ordering::Relaxed);
        *total += 1;
        by_address.insert(address, here + 1);
        Some(Permit {
            counts: self.counts.clone(),
            address,
        })
    }

    /// How many there are, at all listeners.
    #[must_use]
    pub fn count(&self) -> usize {
        *self.counts.total.lock()
    }

    /// The open connections of this listener.
    #[must_use]
    pub fn open(&self) -> u64 {
        self.counts.by_address.lock().values().sum::<usize>() as u64
    }

    /// The connections that this listener has admitted.
    #[must_use]
    pub fn admitted(&self) -> u64 {
        self.counts.admitted.load(Ordering::Relaxed)
    }

    /// The connections that this listener has refused.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.counts.refused.load(Ordering::Relaxed)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut by_address = self.counts.by_address.lock();
        let mut total = self.counts.total.lock();
        *total = total.saturating_sub(1);
        match by_address.get_mut(&self.address) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                by_address.remove(&self.address);
            }
        }
    }
}

/// The address under which a connection is counted.
fn client(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        // A translator puts all IPv4 clients into 64:ff9b::/96 (RFC 6052 2.1).
        IpAddr::V6(v6) if !v6.is_loopback() && !matches!(v6.segments(), [0x64, 0xff9b, 0, 0, 0, 0, ..]) => {
            Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_hold_and_are_given_back() {
        let limiter = Limiter::new(3, 2);
        let one: IpAddr = "192.0.2.1".parse().unwrap();
        let first = limiter.admit(one).unwrap();
        let _second = limiter.admit(one).unwrap();
        assert!(limiter.admit(one).is_none(), "two from one address");
        let _third = limiter.admit("::ffff:192.0.2.2".parse().unwrap()).unwrap();
        assert!(limiter.admit("192.0.2.3".parse().unwrap()).is_none(), "three in all");
        drop(first);
        assert_eq!(limiter.count(), 2);
        assert!(limiter.admit(one).is_some());
    }

    #[test]
    fn each_listener_counts_an_address_for_itself_and_all_count_together() {
        let imap = Limiter::new(3, 2);
        let smtp = imap.listener();
        let one: IpAddr = "192.0.2.1".parse().unwrap();
        let first = imap.admit(one).unwrap();
        let _second = imap.admit(one).unwrap();
        assert!(imap.admit(one).is_none(), "two from one address");
        let _third = smtp.admit(one).unwrap();
        assert!(smtp.admit(one).is_none(), "three in all");
        assert_eq!((imap.count(), smtp.count()), (3, 3));
        drop(first);
        assert!(smtp.clone().admit(one).is_some());
        assert_eq!((imap.open(), imap.admitted(), imap.refused()), (1, 2, 1));
        assert_eq!((smtp.open(), smtp.admitted(), smtp.refused()), (1, 2, 1));
    }

    #[test]
    fn an_ipv6_client_is_its_network_and_an_ipv4_client_its_address() {
        let is_same_client = |one: &str, other: &str| {
            let limiter = Limiter::new(10, 1);
            let _first = limiter.admit(one.parse().unwrap()).unwrap();
            limiter.admit(other.parse().unwrap()).is_none()
        };
        assert!(is_same_client("2001:db8:0:1::1", "2001:db8:0:1:ffff::2"));
        assert!(!is_same_client("2001:db8:0:1::1", "2001:db8::1"));
        assert!(is_same_client("::ffff:192.0.2.1", "192.0.2.1"));
        assert!(!is_same_client("::ffff:192.0.2.1", "::ffff:192.0.2.2"));
        assert!(!is_same_client("64:ff9b::192.0.2.1", "64:ff9b::192.0.2.2"));
        assert!(!is_same_client("::1", "::1"), "loopback has no limit");
    }
}
