//! The networks from which each account has logged in. The throttle never blocks an account there.
//! The latest entry of an account is its last login.
//!
//! The table is local and bounded. Merging keeps the later time of each entry, so nodes can exchange their tables in any
//! order. Not here: storing and exchanging it (crate `cluster`).

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::{AccountId, Clock, UnixMillis};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::ClientNetwork;

/// An account has logged in from a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownLogin {
    /// Who.
    pub account: AccountId,
    /// From where.
    pub network: ClientNetwork,
    /// When it last did, to within a day.
    pub time: UnixMillis,
}

/// A position in the changes of one process's table. The default is before the first change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginCursor {
    boot: u128,
    change: u64,
}

/// See the module.
pub struct KnownLogins {
    clock: Arc<dyn Clock>,
    boot: u128,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    entries: BTreeMap<(AccountId, ClientNetwork), Entry>,
    last_change: u64,
}

#[derive(Clone, Copy)]
struct Entry {
    time: UnixMillis,
    change: u64,
}

impl KnownLogins {
    pub(crate) fn new(clock: Arc<dyn Clock>, boot: u128) -> Self {
        Self {
            clock,
            boot,
            table: Mutex::default(),
        }
    }

    /// The position behind the last change.
    #[must_use]
    pub fn cursor(&self) -> LoginCursor {
        self.at(self.lock().last_change)
    }

    /// At most `limit` entries that changed after a position, and the position behind them. A position of another process
    /// counts as the start.
    #[must_use]
    pub fn changes(&self, after: LoginCursor, limit: usize) -> (Vec<KnownLogin>, LoginCursor) {
        let after = if after.boot == self.boot { after.change } else { 0 };
        let (now, table) = (self.clock.now(), self.lock());
        let mut end = table.last_change;
        if after >= end {
            return (Vec::new(), self.at(end));
        }
        let entries = table.entries.iter();
        let mut changed: Vec<(u64, KnownLogin)> = entries
            .filter(|(_, entry)| entry.change > after && is_fresh(entry.time, now))
            .map(|(&(account, network), &Entry { time, change })| (change, KnownLogin { account, network, time }))
            .collect();
        drop(table);
        if changed.len() > limit {
            let (_, (first_left_out, _), _) = changed.select_nth_unstable_by_key(limit, |(change, _)| *change);
            end = first_left_out.saturating_sub(1);
            changed.truncate(limit);
        }
        (changed.into_iter().map(|(_, login)| login).collect(), self.at(end))
    }

    /// Adds entries of another node, or of an earlier run.
    pub fn merge(&self, logins: &[KnownLogin]) {
        let now = self.clock.now();
        for login in logins.iter().filter(|login| is_fresh(login.time, now)) {
            self.lock().insert(*login);
        }
    }

    /// When an account last logged in, to within a day. `None` if it has not for 180 days.
    #[must_use]
    pub fn last_login(&self, account: AccountId) -> Option<UnixMillis> {
        let last = self.lock().of(account).map(|(time, _)| time).max();
        last.filter(|time| is_fresh(*time, self.clock.now()))
    }

    /// Notes a login that must not make its network known.
    pub fn note(&self, account: AccountId) {
        self.record(account, NO_NETWORK);
    }

    /// Notes a last login from a backup, which does not have its network.
    pub fn restore(&self, account: AccountId, time: UnixMillis) {
        let network = NO_NETWORK;
        self.merge(&[KnownLogin { account, network, time }]);
    }

    pub(crate) fn contains(&self, account: AccountId, network: ClientNetwork) -> bool {
        self.time_of(account, network)
            .is_some_and(|time| is_fresh(time, self.clock.now()))
    }

    pub(crate) fn record(&self, account: AccountId, network: ClientNetwork) {
        let time = self.clock.now();
        let last = self.time_of(account, network);
        if last.is_none_or(|last| last.saturating_add(REFRESH_MILLIS) <= time) {
            self.lock().insert(KnownLogin { account, network, time });
        }
    }

    fn time_of(&self, account: AccountId, network: ClientNetwork) -> Option<UnixMillis> {
        self.lock().entries.get(&(account, network)).map(|entry| entry.time)
    }

    fn at(&self, change: u64) -> LoginCursor {
        let boot = self.boot;
        LoginCursor { boot, change }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

impl Table {
    /// The times and keys of an account's entries.
    fn of(&self, account: AccountId) -> impl Iterator<Item = (UnixMillis, (AccountId, ClientNetwork))> {
        let own = (account, ClientNetwork::V4([0; 3]))..=(account, NO_NETWORK);
        self.entries.range(own).map(|(key, entry)| (entry.time, *key))
    }

    /// Evicts by age alone, so that nodes agree on what stays and their exchange comes to rest.
    fn insert(&mut self, KnownLogin { account, network, time }: KnownLogin) {
        if self
            .entries
            .get(&(account, network))
            .is_some_and(|old| old.time >= time)
        {
            return;
        }
        self.last_change += 1;
        let change = self.last_change;
        self.entries.insert((account, network), Entry { time, change });
        // An account that comes from everywhere pushes out only its own entries.
        let (count, oldest) = (self.of(account).count(), self.of(account).min());
        if count > NETWORKS_PER_ACCOUNT_MAX
            && let Some((_, oldest)) = oldest
        {
            self.entries.remove(&oldest);
        }
        if self.entries.len() > ENTRIES_MAX {
            let mut by_age: Vec<_> = self.entries.iter().map(|(key, entry)| (entry.time, *key)).collect();
            let (oldest, ..) = by_age.select_nth_unstable(ENTRIES_MAX / 16);
            for (_, key) in oldest {
                self.entries.remove(key);
            }
        }
    }
}

fn is_fresh(time: UnixMillis, now: UnixMillis) -> bool {
    now < time.saturating_add(KEEP_MILLIS)
}

/// The last of all networks. No client is in it, because it is multicast (RFC 4291 2.7).
const NO_NETWORK: ClientNetwork = ClientNetwork::V6([u8::MAX; 8]);
/// An entry changes at most once in this time, however often the account logs in.
const REFRESH_MILLIS: u64 = 24 * 3600 * 1000;
/// How long a network is remembered after the last login from it.
const KEEP_MILLIS: u64 = 180 * REFRESH_MILLIS;
/// Networks that are remembered for one account.
const NETWORKS_PER_ACCOUNT_MAX: usize = 64;
/// Entries in all. Cost: about 80 bytes each in memory, and 36 on disk.
const ENTRIES_MAX: usize = 262_144;

#[cfg(test)]
mod tests {
    use platform::ManualClock;

    use super::*;

    const ANN: AccountId = AccountId([1; 16]);
    const BOB: AccountId = AccountId([2; 16]);

    fn network(number: usize) -> ClientNetwork {
        ClientNetwork::V6((number as u64).to_be_bytes())
    }

    fn table(boot: u128) -> (KnownLogins, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::new(UnixMillis(1_700_000_000_000)));
        (KnownLogins::new(Arc::<ManualClock>::clone(&clock), boot), clock)
    }

    #[test]
    fn an_entry_changes_once_a_day_and_expires() {
        let (known, clock) = table(1);
        known.record(ANN, network(1));
        let cursor = known.cursor();
        clock.advance(REFRESH_MILLIS - 1);
        known.record(ANN, network(1));
        assert_eq!(known.changes(cursor, 10), (Vec::new(), cursor));
        clock.advance(1);
        known.record(ANN, network(1));
        assert_eq!(known.changes(cursor, 10).0.len(), 1);
        clock.advance(KEEP_MILLIS - 1);
        assert!(known.contains(ANN, network(1)) && !known.contains(BOB, network(1)));
        clock.advance(1);
        assert!(!known.contains(ANN, network(1)));
        assert_eq!(known.changes(LoginCursor::default(), 10).0, []);
    }

    #[test]
    fn the_last_login_is_the_latest_of_any_network() {
        let (known, clock) = table(1);
        known.record(ANN, network(1));
        clock.advance(5);
        known.note(ANN);
        assert_eq!(
            (known.last_login(ANN), known.last_login(BOB)),
            (Some(clock.now()), None)
        );
        clock.advance(KEEP_MILLIS);
        assert_eq!(known.last_login(ANN), None);
    }

    #[test]
    fn a_restored_login_keeps_its_time_and_makes_no_network_known() {
        let (known, clock) = table(1);
        let time = clock.now();
        clock.advance(REFRESH_MILLIS);
        known.restore(ANN, time);

        assert_eq!(known.last_login(ANN), Some(time));
        assert!(!known.contains(ANN, network(1)));
    }

    #[test]
    fn an_account_pushes_out_only_its_own_oldest_network() {
        let (known, clock) = table(1);
        known.record(BOB, network(0));
        for number in 0..=NETWORKS_PER_ACCOUNT_MAX {
            clock.advance(1);
            known.record(ANN, network(number));
        }
        assert!(known.contains(BOB, network(0)) && !known.contains(ANN, network(0)));
        assert!((1..=NETWORKS_PER_ACCOUNT_MAX).all(|number| known.contains(ANN, network(number))));
    }

    #[test]
    fn a_full_table_loses_its_oldest_entries() {
        let account = |number: usize| AccountId((number as u128).to_be_bytes());
        let entry = |number: usize| {
            let (time, change) = (UnixMillis(number as u64), 0);
            ((account(number), network(0)), Entry { time, change })
        };
        let mut table = Table {
            entries: (0..ENTRIES_MAX).map(entry).collect(),
            last_change: 0,
        };
        let (network, time) = (network(0), UnixMillis(u64::MAX));
        let account = |number| (account(number), network);
        table.insert(KnownLogin {
            account: ANN,
            network,
            time,
        });
        assert!(table.entries.len() <= ENTRIES_MAX && !table.entries.contains_key(&account(0)));
        assert!(table.entries.contains_key(&(ANN, network)) && table.entries.contains_key(&account(ENTRIES_MAX / 2)));
    }

    #[test]
    fn tables_are_exchanged_in_pages_and_come_to_rest() {
        let ((one, _), (other, _)) = (table(1), table(2));
        (0..7).rev().for_each(|number| one.record(ANN, network(number)));
        // The position of a process that has ended.
        let (mut cursor, mut pages) = (LoginCursor { boot: 9, change: 99 }, Vec::new());
        while cursor != one.cursor() {
            let (logins, next) = one.changes(cursor, 3);
            other.merge(&logins);
            pages.push(logins.len());
            cursor = next;
        }
        assert_eq!(pages, [3, 3, 1]);
        assert!((0..7).all(|number| other.contains(ANN, network(number))));
        one.merge(&other.changes(LoginCursor::default(), usize::MAX).0);
        assert_eq!(one.cursor(), cursor);
    }
}
