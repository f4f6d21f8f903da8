//! How many connections there may be at once: in all, and from one client to one listener.
//!
//! A client is an IPv4 address or an IPv6 /64, in which a host may use any address (RFC 4291 2.5.1, RFC 8981). A whole
//! office can be one client, so a connection counts against its account instead once it has logged in.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use core_types::AccountId;
use core_types::limits::{CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX, SESSIONS_PER_ACCOUNT_MAX};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Probes;

/// The connections without a login that an address may have on a node that is nearly full.
const FEW_CONNECTIONS: usize = 8;

/// Counts connections. Clones count together; see [`Limiter::listener`] for those that do so in part.
#[derive(Clone, Debug)]
pub struct Limiter {
    counts: Arc<Counts>,
    /// The node's free connections, and its free places in the queues.
    free: Arc<Semaphore>,
    queue: Arc<Semaphore>,
    total_max: usize,
    per_address_max: usize,
    has_logins: bool,
    probes: Probes,
}

/// The connections of one listener.
#[derive(Debug, Default)]
struct Counts {
    clients: Mutex<BTreeMap<IpAddr, Client>>,
    accounts: Mutex<BTreeMap<AccountId, usize>>,
    admitted: AtomicU64,
    refused: AtomicU64,
}

#[derive(Debug)]
struct Client {
    connections: usize,
    /// One for each connection that has not logged in.
    slots: Arc<Semaphore>,
    logins: u64,
}

/// One counted connection, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    counts: Arc<Counts>,
    address: IpAddr,
    charge: Mutex<Charge>,
    _connection: OwnedSemaphorePermit,
}

/// What a connection counts against.
#[derive(Debug)]
enum Charge {
    Nothing,
    /// It needs a free connection, like any client, but appears in no figure of its listener.
    Probe,
    Queue {
        slots: Arc<Semaphore>,
        _place: OwnedSemaphorePermit,
    },
    Address {
        _slot: OwnedSemaphorePermit,
    },
    Account(AccountId),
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
            counts: Arc::default(),
            free: Arc::new(Semaphore::new(total_max)),
            queue: Arc::new(Semaphore::new(total_max / 4)),
            total_max,
            per_address_max,
            has_logins: false,
            probes: Probes::default(),
        }
    }

    /// A limiter for another listener: it counts addresses for itself, and all connections together with this one.
    #[must_use]
    pub fn listener(&self) -> Self {
        Self {
            counts: Arc::default(),
            ..self.clone()
        }
    }

    /// Raises the bound per address, but not beyond a quarter of all connections.
    #[must_use]
    pub fn raised_to(mut self, per_address_max: usize) -> Self {
        self.per_address_max = self.per_address_max.max(per_address_max.min(self.total_max / 4));
        self
    }

    /// Lets connections beyond the bound per address wait for earlier ones to log in, as when an office reconnects after
    /// a restart. At most a quarter of the node's connections wait.
    #[must_use]
    pub fn with_logins(mut self) -> Self {
        self.has_logins = true;
        self
    }

    /// The probes of all listeners that count together with this one.
    #[must_use]
    pub const fn probes(&self) -> &Probes {
        &self.probes
    }

    /// [`Self::admit`] for a peer that may be a probe.
    #[must_use]
    pub fn admit_peer(&self, peer: SocketAddr) -> Option<Permit> {
        if !self.probes.contains(peer) {
            return self.admit(peer.ip());
        }
        Some(Permit {
            counts: Arc::default(),
            address: peer.ip(),
            charge: Mutex::new(Charge::Probe),
            _connection: Arc::clone(&self.free).try_acquire_owned().ok()?,
        })
    }

    /// Counts a connection; `None` when there are too many.
    #[must_use]
    pub fn admit(&self, address: IpAddr) -> Option<Permit> {
        let permit = self.reserve(client(address));
        if permit.as_ref().is_none_or(|permit| permit.awaited_slots().is_none()) {
            self.counts.record(permit.is_some());
        }
        permit
    }

    fn reserve(&self, address: IpAddr) -> Option<Permit> {
        let connection = Arc::clone(&self.free).try_acquire_owned().ok()?;
        let mut clients = self.counts.clients.lock();
        let client = clients.entry(address).or_insert_with(|| Client {
            connections: 0,
            slots: Arc::new(Semaphore::new(self.per_address_max)),
            logins: 0,
        });
        // The last quarter is for clients that have few connections without a login, so that a few cannot take all.
        let without_login = self.per_address_max - client.slots.available_permits();
        if without_login >= FEW_CONNECTIONS && self.free.available_permits() < self.total_max / 4 {
            return None;
        }
        let charge = match Arc::clone(&client.slots).try_acquire_owned() {
            _ if address.is_loopback() => Charge::Nothing,
            Ok(slot) => Charge::Address { _slot: slot },
            Err(_) if self.has_logins => Charge::Queue {
                slots: Arc::clone(&client.slots),
                _place: Arc::clone(&self.queue).try_acquire_owned().ok()?,
            },
            Err(_) => return None,
        };
        client.connections += 1;
        Some(Permit {
            counts: Arc::clone(&self.counts),
            address,
            charge: Mutex::new(charge),
            _connection: connection,
        })
    }

    /// How many there are, at all listeners.
    #[must_use]
    pub fn count(&self) -> usize {
        self.total_max - self.free.available_permits()
    }

    /// The open connections of this listener.
    #[must_use]
    pub fn open(&self) -> u64 {
        let clients = self.counts.clients.lock();
        clients.values().map(|client| client.connections as u64).sum()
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

impl Counts {
    fn record(&self, is_admitted: bool) {
        let counter = if is_admitted { &self.admitted } else { &self.refused };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

impl Permit {
    /// Whether the node has made the connection itself, to test its listener.
    #[must_use]
    pub fn is_probe(&self) -> bool {
        matches!(*self.charge.lock(), Charge::Probe)
    }

    /// Counts the connection against the first account that logs in on it. Beyond the account's share it goes on counting
    /// against its address, so that one password cannot take all of the node's connections.
    pub fn log_in(&self, account: AccountId) {
        let mut charge = self.charge.lock();
        if !matches!(*charge, Charge::Address { .. }) {
            return;
        }
        let mut accounts = self.counts.accounts.lock();
        let open = accounts.entry(account).or_default();
        if *open < SESSIONS_PER_ACCOUNT_MAX {
            *open += 1;
            *charge = Charge::Account(account);
            if let Some(client) = self.counts.clients.lock().get_mut(&self.address) {
                client.logins += 1;
            }
        }
    }

    /// Waits until the connection may be served. Gives up when the connections before it have stopped logging in.
    pub(crate) async fn take_turn(&self) -> bool {
        let Some(slots) = self.awaited_slots() else {
            return true;
        };
        let logins = || self.counts.clients.lock().get(&self.address).map(|it| it.logins);
        let mut acquiring = pin!(slots.acquire_owned());
        let slot = loop {
            let before = logins();
            match tokio::time::timeout(STALL_TIME, &mut acquiring).await {
                Ok(slot) => break slot.ok(),
                Err(_) if logins() == before => break None,
                Err(_) => {}
            }
        };
        self.counts.record(slot.is_some());
        let Some(slot) = slot else { return false };
        *self.charge.lock() = Charge::Address { _slot: slot };
        true
    }

    fn awaited_slots(&self) -> Option<Arc<Semaphore>> {
        match &*self.charge.lock() {
            Charge::Queue { slots, .. } => Some(Arc::clone(slots)),
            _ => None,
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Charge::Account(account) = self.charge.get_mut() {
            let mut accounts = self.counts.accounts.lock();
            match accounts.get_mut(account) {
                Some(open) if *open > 1 => *open -= 1,
                _ => drop(accounts.remove(account)),
            }
        }
        let mut clients = self.counts.clients.lock();
        match clients.get_mut(&self.address) {
            Some(client) if client.connections > 1 => client.connections -= 1,
            _ => drop(clients.remove(&self.address)),
        }
    }
}

/// How long a queue waits for the next login from its address. Logins pause during an election, and on a busy node.
const STALL_TIME: Duration = Duration::from_secs(30);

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
    fn a_probe_needs_room_and_is_not_counted() {
        let limiter = Limiter::new(1, 1);
        let source = limiter.probes().register("127.0.0.1:4000".parse().unwrap());
        let peer = "[::ffff:127.0.0.1]:4000".parse().unwrap();

        let probe = limiter.admit_peer(peer).unwrap();
        assert!(probe.is_probe());
        assert!(limiter.admit_peer(peer).is_none());
        assert_eq!((limiter.open(), limiter.admitted(), limiter.refused()), (0, 0, 0));

        drop((probe, source));
        assert!(!limiter.admit_peer(peer).unwrap().is_probe());
    }

    #[test]
    fn a_dozen_addresses_leave_room_for_others() {
        let limiter = Limiter::new(1000, 250).with_logins();
        let attempts = (1..=12).flat_map(|host| [IpAddr::from([192, 0, 2, host]); 1000]);
        let held: Vec<Permit> = attempts.filter_map(|address| limiter.admit(address)).collect();
        assert!(held.len() < 850, "{}", held.len());
        assert!(limiter.admit(IpAddr::from([198, 51, 100, 1])).is_some());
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
    fn a_login_frees_the_address_up_to_the_share_of_its_account() {
        let limiter = Limiter::new(1000, 2);
        let log_in = |account| {
            let permit = limiter.admit([192, 0, 2, 1].into());
            permit.inspect(|permit| permit.log_in(AccountId([account; 16])))
        };
        let office = Vec::from_iter((0..500).map_while(|number: u16| log_in((number / 5) as u8)));
        assert_eq!(office.len(), 500);
        let greedy = Vec::from_iter(std::iter::from_fn(|| log_in(200)));
        assert_eq!(greedy.len(), SESSIONS_PER_ACCOUNT_MAX + 2);
        drop((office, greedy));
        assert_eq!((limiter.count(), limiter.open()), (0, 0));
        assert!(limiter.counts.accounts.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_queue_is_bounded_and_lasts_while_its_address_logs_in() {
        let limiter = Limiter::new(20, 1).with_logins();
        let mut connections = tokio::task::JoinSet::new();
        for (number, permit) in std::iter::from_fn(|| limiter.admit([192, 0, 2, 1].into())).enumerate() {
            connections.spawn(async move {
                let is_served = permit.take_turn().await;
                tokio::time::sleep(STALL_TIME * 3 / 4).await;
                if number < 3 {
                    permit.log_in(AccountId([1; 16]));
                }
                (is_served, permit)
            });
        }
        let ended = connections.join_all().await;
        let served = Vec::from_iter(ended.iter().map(|(is_served, _)| *is_served));
        assert_eq!(served, [true, true, true, true, false, false]);
        assert_eq!((limiter.admitted(), limiter.refused()), (4, 3));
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
