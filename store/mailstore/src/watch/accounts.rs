//! One watch over all mailboxes of several accounts, which says which of them changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use core_types::{AccountId, MailboxGuid};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Watchers;
use crate::remote::SubscriptionSlot;
use crate::{AccountMail, MailStore};

/// Collects the changes of some accounts, in bounded memory. Dropping it ends the watching.
pub struct AccountsWatch {
    pending: Arc<Pending>,
    watchers: Arc<Watchers>,
    accounts: BTreeMap<AccountId, SubscriptionSlot>,
}

/// What changed since the last look.
#[derive(Debug, PartialEq, Eq)]
pub enum Changed {
    /// The messages of these mailboxes, which may be none.
    Mailboxes(BTreeSet<MailboxGuid>),
    /// Anything, including the list of mailboxes, subscriptions and records.
    Everything,
}

impl Default for Changed {
    fn default() -> Self {
        Self::Mailboxes(BTreeSet::new())
    }
}

/// The watches of each account.
#[derive(Default)]
pub(super) struct Registry(Mutex<BTreeMap<AccountId, Vec<Arc<Pending>>>>);

#[derive(Default)]
struct Pending {
    changed: Mutex<Changed>,
    accounts: Mutex<BTreeSet<AccountId>>,
    wake: Notify,
}

impl MailStore {
    /// A watch without any account yet.
    #[must_use]
    pub fn watch_accounts(&self) -> AccountsWatch {
        AccountsWatch {
            pending: Arc::default(),
            watchers: Arc::clone(&self.inner.watchers),
            accounts: BTreeMap::new(),
        }
    }
}

impl AccountsWatch {
    /// Watches an account, in the group where it lives now. Returns whether it was not watched before.
    pub fn add(&mut self, mail: &AccountMail) -> bool {
        let account = mail.account().id;
        let slot = mail.store().subscription_for(mail.group(), account);
        let is_new = self.accounts.insert(account, slot).is_none();
        if is_new {
            let mut registry = self.watchers.accounts.0.lock();
            registry.entry(account).or_default().push(Arc::clone(&self.pending));
        }
        is_new
    }

    /// Stops watching the accounts that `keep` refuses.
    pub fn retain(&mut self, keep: impl Fn(&AccountId) -> bool) {
        for account in self.accounts.keys().filter(|account| !keep(account)) {
            let mut registry = self.watchers.accounts.0.lock();
            let watches = registry.entry(*account).or_default();
            watches.retain(|pending| !Arc::ptr_eq(pending, &self.pending));
            if watches.is_empty() {
                registry.remove(account);
            }
        }
        self.accounts.retain(|account, _| keep(account));
    }

    /// Waits until [`Self::take`] has something. Can be cancelled.
    pub async fn changed(&self) {
        while *self.pending.changed.lock() == Changed::default() {
            self.pending.wake.notified().await;
        }
    }

    /// What changed since the last call.
    pub fn take(&mut self) -> Changed {
        std::mem::take(&mut *self.pending.changed.lock())
    }

    /// The accounts in which something changed since the last call. It is independent of [`Self::take`].
    pub fn take_accounts(&mut self) -> BTreeSet<AccountId> {
        std::mem::take(&mut *self.pending.accounts.lock())
    }

    /// Makes the next look find a change of this mailbox, or of everything.
    pub fn note_change(&mut self, mailbox: Option<MailboxGuid>) {
        self.pending.note(mailbox);
    }
}

impl Drop for AccountsWatch {
    fn drop(&mut self) {
        self.retain(|_| false);
    }
}

impl Registry {
    pub(super) fn publish(&self, changes: impl Iterator<Item = (AccountId, Option<MailboxGuid>)>) {
        let registry = self.0.lock();
        for (account, mailbox) in changes {
            for pending in registry.get(&account).into_iter().flatten() {
                pending.accounts.lock().insert(account);
                pending.note(mailbox);
            }
        }
    }

    pub(super) fn publish_all(&self) {
        for (account, watches) in self.0.lock().iter() {
            for pending in watches {
                pending.accounts.lock().insert(*account);
                pending.note(None);
            }
        }
    }
}

impl Pending {
    fn note(&self, mailbox: Option<MailboxGuid>) {
        match (&mut *self.changed.lock(), mailbox) {
            (Changed::Mailboxes(mailboxes), Some(mailbox)) if mailboxes.len() < MAILBOXES_MAX => {
                mailboxes.insert(mailbox);
            }
            (changed, _) => *changed = Changed::Everything,
        }
        self.wake.notify_one();
    }
}

/// Changed mailboxes that a watch remembers. Reason: beyond that, one listing is cheaper than a read of each.
const MAILBOXES_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestStore;

    #[tokio::test]
    async fn changes_of_watched_accounts_are_collected_in_bounded_memory() {
        let test = TestStore::new(2).await;
        let (watched, other) = (test.accounts[0].id, test.accounts[1].id);
        let watchers = &test.store.inner.watchers;
        let mut watch = test.store.watch_accounts();
        let mail = test.store.account(&test.accounts[0]);
        assert!(watch.add(&mail) && !watch.add(&mail));
        let guid = |number| MailboxGuid([number; 16]);
        watchers.publish_changes(&[(watched, Some(guid(1))), (watched, Some(guid(1))), (other, None)]);
        assert_eq!(watch.take(), Changed::Mailboxes([guid(1)].into()));
        assert_eq!(watch.take(), Changed::default());
        assert_eq!(watch.take_accounts(), BTreeSet::from([watched]));
        assert!(watch.take_accounts().is_empty());
        for number in 0..=u8::MAX {
            watchers.publish_changes(&[(watched, Some(guid(number)))]);
        }
        assert_eq!(watch.take(), Changed::Everything);
        watchers.publish_all();
        watch.changed().await;
        drop(watch);
        assert!(watchers.accounts.0.lock().is_empty());
    }
}
