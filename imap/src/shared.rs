//! What the sessions of one node share: how many each account has, and the recent referrals.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::AccountId;
use core_types::limits::SESSIONS_PER_ACCOUNT_MAX;
use parking_lot::Mutex;

/// See the module.
#[derive(Default)]
pub(crate) struct Shared {
    sessions: Mutex<BTreeMap<AccountId, usize>>,
    pub(crate) referred: crate::referral::Recent,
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
}
