//! What the sessions of one node share: how many each account has, and which messages were announced.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::limits::{IMAP_RECENT_MAILBOXES_MAX, SESSIONS_PER_ACCOUNT_MAX};
use core_types::{AccountId, MailboxGuid, Uid};
use parking_lot::Mutex;

/// See the module.
#[derive(Default)]
pub(crate) struct Shared {
    sessions: Mutex<BTreeMap<AccountId, usize>>,
    /// For each mailbox the first UID that no session was told of.
    announced: Mutex<BTreeMap<MailboxGuid, Uid>>,
}

/// One counted session, until it is dropped.
pub(crate) struct SessionPermit {
    shared: Arc<Shared>,
    account: AccountId,
}

impl Shared {
    /// Counts a session; `None` when the account has too many here.
    pub(crate) fn admit(self: &Arc<Self>, account: AccountId) -> Option<SessionPermit> {
        let mut sessions = self.sessions.lock();
        let count = sessions.entry(account).or_insert(0);
        if *count >= SESSIONS_PER_ACCOUNT_MAX {
            return None;
        }
        *count += 1;
        Some(SessionPermit {
            shared: Arc::clone(self),
            account,
        })
    }

    /// The first UID of a mailbox that is recent; `None` when this node does not know.
    pub(crate) fn recent_from(&self, mailbox: MailboxGuid) -> Option<Uid> {
        self.announced.lock().get(&mailbox).copied()
    }

    /// A session is about to be told of all messages up to `last`. Returns the first UID that is recent for it: no other
    /// session of this node gets those (RFC 3501 2.3.2), unless this one is read-only.
    pub(crate) fn claim_recent(&self, mailbox: MailboxGuid, last: Option<Uid>, read_only: bool) -> Uid {
        let Some(last) = last.filter(|_| !read_only) else {
            return self.recent_from(mailbox).unwrap_or_default();
        };
        let mut announced = self.announced.lock();
        if announced.len() >= IMAP_RECENT_MAILBOXES_MAX && !announced.contains_key(&mailbox) {
            announced.pop_first();
        }
        let known = announced.entry(mailbox).or_default();
        let first = *known;
        *known = first.max(Uid(last.0.saturating_add(1)));
        first
    }
}

impl Drop for SessionPermit {
    fn drop(&mut self) {
        let mut sessions = self.shared.sessions.lock();
        match sessions.get_mut(&self.account) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                sessions.remove(&self.account);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_are_counted_by_account_and_given_back() {
        let shared = Arc::new(Shared::default());
        let one = AccountId([1; 16]);
        let permits: Vec<_> = (0..SESSIONS_PER_ACCOUNT_MAX)
            .map(|_| shared.admit(one).unwrap())
            .collect();
        assert!(shared.admit(one).is_none());
        assert!(shared.admit(AccountId([2; 16])).is_some());
        drop(permits);
        assert!(shared.admit(one).is_some());
        assert!(shared.sessions.lock().is_empty());
    }

    #[test]
    fn what_was_announced_never_becomes_less() {
        let shared = Shared::default();
        let mailbox = MailboxGuid([1; 16]);
        assert_eq!(shared.recent_from(mailbox), None);
        assert_eq!(shared.claim_recent(mailbox, Some(Uid(4)), false), Uid(0));
        assert_eq!(shared.claim_recent(mailbox, Some(Uid(2)), false), Uid(5));
        assert_eq!(shared.recent_from(mailbox), Some(Uid(5)));
    }
}
