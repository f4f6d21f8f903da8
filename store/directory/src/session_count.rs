//! How many sessions of one protocol each account has on this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::AccountId;
use core_types::limits::SESSIONS_PER_ACCOUNT_MAX;
use parking_lot::{Mutex, MutexGuard};

/// The counts. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SessionCount(Arc<Mutex<BTreeMap<AccountId, usize>>>);

/// One counted session, until it is dropped.
#[derive(Debug)]
pub struct Admitted {
    count: SessionCount,
    account: AccountId,
}

impl SessionCount {
    /// Counts a session; `None` if the account has [`SESSIONS_PER_ACCOUNT_MAX`] already.
    #[must_use]
    pub fn admit(&self, account: AccountId) -> Option<Admitted> {
        let mut sessions = self.lock();
        let open = sessions.entry(account).or_default();
        if *open >= SESSIONS_PER_ACCOUNT_MAX {
            return None;
        }
        *open += 1;
        let count = self.clone();
        Some(Admitted { count, account })
    }

    /// The sessions of all accounts.
    #[must_use]
    pub fn total(&self) -> usize {
        self.lock().values().sum()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<AccountId, usize>> {
        self.0.lock()
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut sessions = self.count.lock();
        match sessions.get_mut(&self.account) {
            Some(open) if *open > 1 => *open -= 1,
            _ => {
                sessions.remove(&self.account);
            }
        }
    }
}
