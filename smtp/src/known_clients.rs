//! Clients that have recently delivered mail on port 25. They get their greeting without the delay that detects early
//! talkers, as with the temporary allowlist of Postfix's postscreen.
//!
//! The list is local to a node and lost at a restart. Memory: about 100 bytes for each of [`CLIENTS_MAX`] addresses.

mod tls;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use core_types::LruCache;
use parking_lot::Mutex;
use tokio::time::Instant;

/// When each address last had a message accepted. Clones share the list.
#[derive(Clone)]
pub struct KnownClients {
    accepted: Arc<Mutex<LruCache<IpAddr, Instant>>>,
    pub(crate) tls: Arc<Mutex<tls::TlsHistory>>,
}

impl Default for KnownClients {
    fn default() -> Self {
        Self {
            accepted: Arc::new(Mutex::new(LruCache::new(CLIENTS_MAX))),
            tls: Arc::default(),
        }
    }
}

impl KnownClients {
    pub(crate) fn contains(&self, client: IpAddr) -> bool {
        let clients = self.accepted.lock();
        clients.peek(&client).is_some_and(|at| at.elapsed() < KNOWN_FOR)
    }

    pub(crate) fn insert(&self, client: IpAddr) {
        let mut clients = self.accepted.lock();
        clients.insert(client, Instant::now(), 1);
    }
}

/// Addresses that are remembered. Eviction costs a client one delay.
const CLIENTS_MAX: usize = 4096;
/// How long an address is remembered after its last message. Dynamic addresses change hands.
const KNOWN_FOR: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_list_is_bounded_in_size_and_time() {
        let (known, address) = (KnownClients::default(), |number: usize| {
            IpAddr::V6(Ipv6Addr::from(number as u128))
        });
        (0..CLIENTS_MAX)
            .chain([5])
            .for_each(|number| known.insert(address(number)));
        assert!(known.contains(address(0)));
        known.insert(address(CLIENTS_MAX));
        assert!(!known.contains(address(0)) && known.contains(address(CLIENTS_MAX)));
        assert!(known.contains(address(1)));
        tokio::time::sleep(KNOWN_FOR).await;
        assert!(!known.contains(address(CLIENTS_MAX)));
    }
}
