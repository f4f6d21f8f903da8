//! Failed logins, counted for each client network in this node's memory.
//!
//! Each failure delays its answer, and a network with [`FAILURES_MAX`] of them is banned. Counts halve every
//! [`HALF_LIFE`]. Loopback (a proxy, programs of this machine) is delayed but never banned. Counts are each node's own,
//! but a node adopts the bans of the others.
//!
//! A device with an old password is not guessing. Its repetitions delay its own answers, and hardly count for its network.
//!
//! Not here: who may log in despite a ban (`login`).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use core_types::{AccountId, LruCache};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{ALLOWED_NETWORKS_SETTING, ClientNetwork, Directory};

/// A network that this node refuses logins from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    /// The network.
    pub network: ClientNetwork,
    /// Its failed logins; older ones count less.
    pub failures: u32,
    /// When the ban ends, unless more logins fail.
    pub seconds_left: u64,
}

/// See the module.
pub(crate) struct Throttle {
    /// How often each failure has occurred in a network, as of a time.
    repeats: Mutex<LruCache<(ClientNetwork, Failure), (f64, Instant)>>,
    networks: Mutex<BTreeMap<ClientNetwork, Count>>,
    /// When an account may next be tried from a source. Bounded by the open connections.
    turns: Mutex<BTreeMap<(AccountId, Source), Instant>>,
    /// Rises when a ban begins or lasts considerably longer.
    ban_changes: AtomicU64,
    /// When the ban of a network, or of all, was last cleared. A node that has missed that must not bring it back.
    cleared: Mutex<BTreeMap<Option<ClientNetwork>, Instant>>,
}

/// What a failed login has in common with its repetitions.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Failure {
    /// A keyed hash of the name and the secret.
    Secret([u8; 32]),
    /// An account that has logged in from the network before, where the secret does not show whether it is a new guess:
    /// SCRAM proofs always differ, tokens expire, and a right password fails while LDAP is down.
    Account(AccountId),
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            repeats: Mutex::new(LruCache::new(REPEATS_MAX)),
            networks: Mutex::default(),
            turns: Mutex::default(),
            ban_changes: AtomicU64::new(0),
            cleared: Mutex::default(),
        }
    }
}

/// An IPv4 address with its network, or a /64 alone.
type Source = (ClientNetwork, Option<IpAddr>);

#[derive(Clone, Copy, Debug)]
struct Count {
    failures: f64,
    at: Instant,
    banned_until: Instant,
    /// The end of the ban as the other nodes know it.
    shared_until: Instant,
    /// The ban began on another node.
    is_adopted: bool,
    /// The IPv4 addresses that have failed during the ban, as one bit for each last octet.
    failed_hosts: [u128; 2],
}

impl Directory {
    /// The bans that began on this node, those with the most failures first.
    pub async fn bans(&self) -> Vec<Ban> {
        self.effective(self.inner.throttle.bans(false)).await
    }

    /// The bans that this node enforces, including adopted ones.
    pub async fn all_bans(&self) -> Vec<Ban> {
        self.effective(self.inner.throttle.bans(true)).await
    }

    /// A number that rises when [`Self::all_bans`] has news for the other nodes.
    #[must_use]
    pub fn ban_changes(&self) -> u64 {
        self.inner.throttle.ban_changes.load(Ordering::Relaxed)
    }

    /// Enforces another node's bans. With `passes_on`, those that are new here count among [`Self::ban_changes`].
    pub fn adopt_bans(&self, bans: &[Ban], passes_on: bool) {
        bans.iter().for_each(|ban| self.inner.throttle.adopt(ban, passes_on));
    }

    async fn effective(&self, mut bans: Vec<Ban>) -> Vec<Ban> {
        let allowed = self.networks(ALLOWED_NETWORKS_SETTING).await.unwrap_or_default();
        bans.retain(|ban| !allowed.covers(ban.network.to_net()));
        bans.sort_by_key(|ban| std::cmp::Reverse(ban.failures));
        bans
    }

    /// Forgets the failed logins of one network or of all. Returns the bans that this ended.
    pub async fn clear_bans(&self, network: Option<ClientNetwork>) -> Vec<Ban> {
        let is_meant = |other: ClientNetwork| network.is_none_or(|network| network == other);
        let mut bans = self.bans().await;
        bans.retain(|ban| is_meant(ban.network));
        self.inner.throttle.clear(network);
        bans
    }
}

impl Throttle {
    pub(crate) fn is_banned(&self, peer: IpAddr) -> bool {
        let networks = self.networks.lock();
        let count = networks.get(&ClientNetwork::of(peer));
        count.is_some_and(|count| count.banned_until > Instant::now())
    }

    /// False if neither a ban nor a limit can apply to the peer, which spares most logins further lookups.
    pub(crate) fn is_suspect(&self, peer: IpAddr) -> bool {
        let networks = self.networks.lock();
        let count = networks.get(&ClientNetwork::of(peer));
        count.is_some_and(|count| count.decayed(Instant::now()) >= FAILURES_MAX * REPEAT_WEIGHT)
    }

    /// Whether an account has failed so often from the peer's network that its attempts take turns as during a ban.
    pub(crate) fn is_limited(&self, account: AccountId, peer: IpAddr) -> bool {
        self.occurrences(peer, Failure::Account(account)) >= FAILURES_MAX
    }

    pub(crate) fn is_repeat(&self, peer: IpAddr, failure: Failure) -> bool {
        self.occurrences(peer, failure) >= REPEAT_WEIGHT
    }

    fn occurrences(&self, peer: IpAddr, failure: Failure) -> f64 {
        let mut repeats = self.repeats.lock();
        let found = repeats.get(&(ClientNetwork::of(peer), failure));
        found.map_or(0.0, |(count, at)| decay(*count, at.elapsed()))
    }

    /// When an attempt that is let through a ban may be checked. Parallel connections get no more guesses than one, and
    /// neither do many addresses that fail. A neighbour does not hold up a user whose address has not failed.
    ///
    /// An attempt that is no guess uses up no turn. It still waits behind the guesses, or a prompt answer would give the
    /// right password away.
    pub(crate) fn take_turn(&self, account: AccountId, peer: IpAddr, is_guess: bool) -> Instant {
        let count = self.networks.lock().get(&ClientNetwork::of(peer)).copied();
        let has_failed = count.is_some_and(|count| count.has_failed(peer));
        let (now, mut turns) = (Instant::now(), self.turns.lock());
        turns.retain(|_, next| *next > now);
        let address = Some(peer.to_canonical()).filter(|address| address.is_ipv4() && !has_failed);
        let next = turns
            .entry((account, (ClientNetwork::of(peer), address)))
            .or_insert(now);
        let turn = *next;
        if is_guess {
            *next += TURN_TIME;
        }
        turn
    }

    /// Counts a failure and says how late its answer is to come.
    pub(crate) fn record_failure(&self, peer: IpAddr, failure: Option<Failure>) -> Duration {
        self.record(peer, failure, matches!(failure, Some(Failure::Account(_))))
    }

    /// The same, but one that `is_excused` counts as a repetition from the start.
    pub(crate) fn record(&self, peer: IpAddr, failure: Option<Failure>, is_excused: bool) -> Duration {
        let before = failure.map_or(0.0, |failure| {
            let (mut repeats, key) = (self.repeats.lock(), (ClientNetwork::of(peer), failure));
            let before = repeats.get(&key).map_or(0.0, |(count, at)| decay(*count, at.elapsed()));
            repeats.insert(key, (before + 1.0, Instant::now()), 1);
            before
        });
        let is_guess = before < REPEAT_WEIGHT && !is_excused;
        let of_network = self.charge(peer, if is_guess { 1.0 } else { REPEAT_WEIGHT });
        let excess = of_network.max(before + 1.0) - FAILURES_FREE;
        DELAY_STEP.mul_f64(excess.max(0.0)).min(DELAY_MAX)
    }

    /// Adds to the count of the peer's network, and returns it.
    fn charge(&self, peer: IpAddr, weight: f64) -> f64 {
        let mut networks = self.networks.lock();
        let (now, network) = (Instant::now(), ClientNetwork::of(peer));
        let count = count_of(&mut networks, network, now);
        count.failed_hosts = match count.banned_until > now {
            true => with_host(count.failed_hosts, peer),
            false => [0; 2],
        };
        (count.failures, count.at) = (count.decayed(now) + weight, now);
        if count.failures >= FAILURES_MAX && !peer.to_canonical().is_loopback() {
            if count.banned_until <= now {
                tracing::warn!(%network, "too many failed logins; see `everpost ban list`");
                count.is_adopted = false;
            }
            count.banned_until = now + BAN_TIME;
            if count.mark_shared(now) {
                self.ban_changes.fetch_add(1, Ordering::Relaxed);
            }
        }
        count.failures
    }

    fn clear(&self, network: Option<ClientNetwork>) {
        let mut networks = self.networks.lock();
        networks.retain(|other, _| network.is_some_and(|network| network != *other));
        *self.repeats.lock() = LruCache::new(REPEATS_MAX);
        let mut cleared = self.cleared.lock();
        cleared.retain(|_, at| at.elapsed() < BAN_TIME);
        cleared.insert(network, Instant::now());
    }

    fn adopt(&self, ban: &Ban, passes_on: bool) {
        let (mut networks, now) = (self.networks.lock(), Instant::now());
        let count = count_of(&mut networks, ban.network, now);
        let until = now + Duration::from_secs(ban.seconds_left).min(BAN_TIME);
        // A ban ends `BAN_TIME` after its last failure.
        let cleared = [None, Some(ban.network)].map(|network| self.cleared.lock().get(&network).copied());
        let was_cleared = cleared.into_iter().flatten().any(|at| until <= at + BAN_TIME);
        if was_cleared || until <= count.banned_until.max(now) {
            return;
        }
        if count.banned_until <= now {
            (count.is_adopted, count.failed_hosts) = (true, [0; 2]);
        }
        (count.failures, count.at) = (count.decayed(now).max(ban.failures.into()), now);
        count.banned_until = until;
        if count.mark_shared(now) && passes_on {
            self.ban_changes.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn bans(&self, with_adopted: bool) -> Vec<Ban> {
        let (now, networks) = (Instant::now(), self.networks.lock());
        let banned = networks
            .iter()
            .filter(|(_, count)| count.banned_until > now && (with_adopted || !count.is_adopted));
        let bans = banned.map(|(network, count)| Ban {
            network: *network,
            failures: count.decayed(now).round() as u32,
            seconds_left: count.banned_until.duration_since(now).as_secs(),
        });
        bans.collect()
    }
}

/// A network's count, which is made if there is none.
fn count_of(networks: &mut BTreeMap<ClientNetwork, Count>, network: ClientNetwork, now: Instant) -> &mut Count {
    if networks.len() >= NETWORKS_MAX {
        networks.retain(|_, count| count.decayed(now) >= 1.0);
        if networks.len() >= NETWORKS_MAX {
            networks.pop_first();
        }
    }
    networks.entry(network).or_insert(Count {
        failures: 0.0,
        at: now,
        banned_until: now,
        shared_until: now,
        is_adopted: false,
        failed_hosts: [0; 2],
    })
}

fn with_host([low, high]: [u128; 2], peer: IpAddr) -> [u128; 2] {
    match peer.to_canonical() {
        IpAddr::V4(address) => match address.octets() {
            [.., host @ ..128] => [low | 1 << host, high],
            [.., host] => [low, high | 1 << (host - 128)],
        },
        IpAddr::V6(_) => [low, high],
    }
}

impl Count {
    /// Whether the ban is news to the other nodes. It is not afterwards.
    fn mark_shared(&mut self, now: Instant) -> bool {
        let is_news = self.banned_until >= self.shared_until.max(now) + SHARED_EXTENSION_MIN;
        if is_news {
            self.shared_until = self.banned_until;
        }
        is_news
    }

    fn has_failed(&self, peer: IpAddr) -> bool {
        with_host(self.failed_hosts, peer) == self.failed_hosts
    }

    fn decayed(&self, now: Instant) -> f64 {
        decay(self.failures, now.duration_since(self.at))
    }
}

fn decay(count: f64, age: Duration) -> f64 {
    count * 0.5_f64.powf(age.as_secs_f64() / HALF_LIFE.as_secs_f64())
}

/// Failures that cost nothing: people mistype.
const FAILURES_FREE: f64 = 3.0;
/// Failures at which a network is banned.
const FAILURES_MAX: f64 = 100.0;
/// What a repetition counts for its network. Only a flood of them leads to a ban.
const REPEAT_WEIGHT: f64 = 0.01;
/// Failures that are remembered. Cost: about 200 bytes each.
const REPEATS_MAX: usize = 16_384;
/// By how much each further failure delays its answer.
const DELAY_STEP: Duration = Duration::from_millis(500);
/// The longest delay: shorter than the timeouts of clients.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// After which time a count is worth half.
const HALF_LIFE: Duration = Duration::from_secs(15 * 60);
/// How long a ban lasts.
const BAN_TIME: Duration = HALF_LIFE;
/// By how much a ban must grow before the other nodes are told.
const SHARED_EXTENSION_MIN: Duration = Duration::from_secs(60);
/// The time between two attempts at one account from one address of a banned network.
const TURN_TIME: Duration = Duration::from_secs(1);
/// Networks that are remembered. Cost: about 120 bytes each.
const NETWORKS_MAX: usize = 65_536;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_network_is_slowed_down_then_banned_and_others_are_not() {
        let throttle = Throttle::default();
        let attacker: IpAddr = "192.0.2.1".parse().unwrap();
        let mut last = Duration::ZERO;
        for _ in 0..100 {
            assert!(!throttle.is_banned(attacker));
            let delay = throttle.record_failure(attacker, None);
            assert!(delay >= last && delay <= DELAY_MAX);
            last = delay;
        }
        assert_eq!(last, DELAY_MAX);
        assert!(throttle.is_banned("192.0.2.77".parse().unwrap()), "the same /24");
        assert!(!throttle.is_banned("192.0.3.1".parse().unwrap()));
        tokio::time::advance(BAN_TIME - Duration::from_secs(1)).await;
        assert!(throttle.is_banned(attacker));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!throttle.is_banned(attacker));
    }

    #[tokio::test(start_paused = true)]
    async fn a_ban_that_nodes_pass_back_and_forth_is_news_once_and_ends_on_time() {
        let (nodes, peer) = ([Throttle::default(), Throttle::default()], IpAddr::from([192, 0, 2, 1]));
        for _ in 0..110 {
            nodes[0].record_failure(peer, None);
        }
        for round in 0..BAN_TIME.as_secs() {
            let (from, to) = (&nodes[usize::from(round % 2 == 1)], &nodes[usize::from(round % 2 == 0)]);
            from.bans(true).iter().for_each(|ban| to.adopt(ban, true));
            assert!(to.is_banned(peer) && to.is_suspect(peer));
            assert_eq!(nodes.each_ref().map(|node| node.bans(false).len()), [1, 0]);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        for node in nodes {
            assert_eq!((node.is_banned(peer), node.ban_changes.into_inner()), (false, 1));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_cleared_ban_is_not_adopted_again_until_more_logins_fail() {
        let peer = IpAddr::from([192, 0, 2, 1]);
        for network in [None, Some(ClientNetwork::of(peer))] {
            let (cut_off, node) = (Throttle::default(), Throttle::default());
            let is_adopted = || {
                cut_off.bans(true).iter().for_each(|ban| node.adopt(ban, true));
                node.is_banned(peer)
            };
            for _ in 0..110 {
                cut_off.record_failure(peer, None);
            }
            assert!(is_adopted());
            node.clear(network);
            tokio::time::advance(Duration::from_secs(5)).await;
            assert!(!is_adopted());
            cut_off.record_failure(peer, None);
            assert!(is_adopted());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_take_turns_by_account_and_address() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        let turn =
            |account, peer: &str| throttle.take_turn(AccountId([account; 16]), peer.parse().unwrap(), true) - now;
        assert_eq!(turn(1, "192.0.2.1"), Duration::ZERO);
        assert_eq!(turn(1, "::ffff:192.0.2.1"), TURN_TIME);
        assert_eq!(turn(1, "192.0.2.1"), 2 * TURN_TIME);
        assert_eq!(turn(1, "192.0.2.2"), Duration::ZERO);
        assert_eq!(turn(2, "192.0.2.1"), Duration::ZERO);
        assert_eq!(turn(1, "2001:db8::1"), Duration::ZERO);
        assert_eq!(turn(1, "2001:db8::2"), TURN_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn addresses_that_fail_during_a_ban_share_their_turns() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        let host = |last| IpAddr::from([192, 0, 2, last]);
        for last in [1; 101].into_iter().chain([127, 128, 255]) {
            throttle.record_failure(host(last), None);
        }
        let turns =
            [1, 127, 128, 255, 0, 129].map(|last| throttle.take_turn(AccountId([1; 16]), host(last), true) - now);
        assert_eq!(turns, [0, 1, 2, 3, 0, 0].map(|turn| turn * TURN_TIME));
    }

    #[tokio::test(start_paused = true)]
    async fn repetitions_slow_only_their_device_unless_they_are_a_flood() {
        let (account, peer) = (AccountId([1; 16]), IpAddr::from([192, 0, 2, 1]));
        for failure in [Failure::Secret([1; 32]), Failure::Account(account)] {
            let throttle = Throttle::default();
            for _ in 0..1000 {
                throttle.record_failure(peer, Some(failure));
                tokio::time::advance(Duration::from_secs(15)).await;
            }
            assert_eq!(throttle.record_failure(peer, Some(failure)), DELAY_MAX);
            assert_eq!(
                throttle.record_failure(peer, Some(Failure::Secret([2; 32]))),
                Duration::ZERO
            );
            assert!(!throttle.is_banned(peer) && !throttle.is_limited(account, peer));
            for _ in 0..10_000 {
                throttle.record_failure(peer, Some(failure));
            }
            assert!(throttle.is_banned(peer));
            assert_eq!(throttle.is_limited(account, peer), failure == Failure::Account(account));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn loopback_is_slowed_down_and_never_banned() {
        for peer in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
            let (throttle, peer) = (Throttle::default(), peer.parse().unwrap());
            for _ in 0..101 {
                throttle.record_failure(peer, None);
            }
            assert!(!throttle.is_banned(peer) && throttle.bans(true).is_empty());
            assert_eq!(throttle.record_failure(peer, None), DELAY_MAX);
        }
    }
}
