//! Which accounts have a pass now or later. No step looks at all of them, since a scan may wake many thousands.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use core_types::{AccountId, GroupId};
use directory::Account;
use tokio::time::Instant;

/// Accounts of one group that are worked on at a time. A group without a quorum delays no other.
const CONCURRENCY: usize = 8;

/// An account waits for its time, then for a turn in its group, and then has its pass.
#[derive(Default)]
pub(crate) struct Agenda {
    times: BTreeMap<AccountId, Instant>,
    by_time: BTreeSet<(Instant, AccountId)>,
    /// Those that wait for a turn or have their pass, and whether they were woken during the pass.
    active: BTreeMap<AccountId, bool>,
    groups: BTreeMap<GroupId, Turns>,
}

#[derive(Default)]
struct Turns {
    waiting: VecDeque<Account>,
    running: usize,
}

impl Agenda {
    /// Plans a pass in place of one that was planned. If the account is active, the pass follows the current one.
    pub(crate) fn plan(&mut self, account: AccountId, time: Instant) {
        if let Some(is_woken) = self.active.get_mut(&account) {
            *is_woken = true;
            return;
        }
        if let Some(old) = self.times.insert(account, time) {
            self.by_time.remove(&(old, account));
        }
        self.by_time.insert((time, account));
    }

    pub(crate) fn next_time(&self) -> Option<Instant> {
        self.by_time.first().map(|(time, _)| *time)
    }

    /// Removes an account whose time has come.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<AccountId> {
        self.next_time().filter(|time| *time <= now)?;
        let (_, account) = self.by_time.pop_first()?;
        self.times.remove(&account);
        Some(account)
    }

    pub(crate) fn enqueue(&mut self, account: Account) {
        self.active.insert(account.id, false);
        self.groups.entry(account.group).or_default().waiting.push_back(account);
    }

    /// An account whose pass can start.
    pub(crate) fn start(&mut self) -> Option<Account> {
        let mut groups = self.groups.values_mut();
        let turns = groups.find(|it| it.running < CONCURRENCY && !it.waiting.is_empty())?;
        let account = turns.waiting.pop_front()?;
        turns.running += 1;
        self.active.insert(account.id, false);
        Some(account)
    }

    /// Ends a pass, which asks for another at `next`.
    pub(crate) fn finish(&mut self, account: AccountId, group: GroupId, next: Option<Instant>) {
        self.groups.entry(group).and_modify(|turns| turns.running -= 1);
        let is_woken = self.active.remove(&account) == Some(true);
        if let Some(time) = is_woken.then(Instant::now).or(next) {
            self.plan(account, time);
        }
    }
}
