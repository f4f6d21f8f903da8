//! Reports changes of an account's scripts, shares and links to the audit log.
//!
//! The code that stores a change reports it, and a front end only names its [`Client`]. A front end that names none
//! therefore still leaves an entry. Not here: the log (crate `audit`).

use std::net::IpAddr;
use std::sync::Arc;

use core_types::{Address, BoxFuture};
use serde_json::Value;

use crate::{Account, Directory};

tokio::task_local! {
    static CLIENT: Client;
}

/// The user whose request a task serves.
#[derive(Clone, Debug)]
pub struct Client {
    /// Who is logged in.
    pub user: Address,
    /// The front end, such as `imap`.
    pub protocol: &'static str,
    /// Where the request came from.
    pub peer: IpAddr,
}

impl Client {
    /// A client that is logged in as `user`.
    #[must_use]
    pub fn new(user: &Account, protocol: &'static str, peer: IpAddr) -> Self {
        let (user, peer) = (user.address.clone(), peer.to_canonical());
        Self { user, protocol, peer }
    }

    /// The client that this task serves.
    #[must_use]
    pub fn current() -> Option<Self> {
        CLIENT.try_with(Self::clone).ok()
    }

    /// Attributes the changes that `request` makes to this client. Tasks that it spawns are not covered.
    pub fn scope<F: Future>(self, request: F) -> impl Future<Output = F::Output> {
        CLIENT.scope(self, request)
    }
}

/// A change in an account. Its values hold no secrets.
#[derive(Clone, Debug)]
pub struct AccountChange {
    /// Who makes it, if a user does.
    pub client: Option<Client>,
    /// The account.
    pub owner: Address,
    /// Its action in the audit log.
    pub action: &'static str,
    /// The value before.
    pub old: Value,
    /// The value after.
    pub new: Value,
}

/// Keeps the changes.
pub trait ChangeLog: Send + Sync {
    /// Starts to record a change. The future ends when the entry is durable, and dropping it stops nothing.
    fn record(&self, change: AccountChange, is_confirmed: bool) -> BoxFuture<'static, ()>;
}

/// Changes that are being stored. If this is dropped, they are recorded as unconfirmed: a write can commit after its
/// client has left.
#[must_use]
pub struct PendingChanges {
    log: Option<Arc<dyn ChangeLog>>,
    owner: Address,
    changes: Vec<AccountChange>,
}

impl PendingChanges {
    /// Adds a change, unless the values are equal.
    pub fn with(mut self, action: &'static str, old: Value, new: Value) -> Self {
        if old != new {
            self.changes.push(AccountChange {
                client: Client::current(),
                owner: self.owner.clone(),
                action,
                old,
                new,
            });
        }
        self
    }

    /// Records that the changes are stored.
    pub async fn confirm(mut self) {
        for entry in self.record(true) {
            entry.await;
        }
    }

    /// Records nothing, because nothing was stored.
    pub fn discard(mut self) {
        self.changes.clear();
    }

    fn record(&mut self, is_confirmed: bool) -> Vec<BoxFuture<'static, ()>> {
        let Some(log) = &self.log else { return Vec::new() };
        Vec::from_iter(self.changes.drain(..).map(|change| log.record(change, is_confirmed)))
    }
}

impl Drop for PendingChanges {
    fn drop(&mut self) {
        drop(self.record(false));
    }
}

impl Directory {
    /// Installs the audit log. Only the first call counts.
    pub fn set_change_log(&self, log: Arc<dyn ChangeLog>) {
        let _ = self.inner.hooks.changes.set(log);
    }

    /// An empty list of changes in an account. Fill it just before the write.
    pub fn pending_changes(&self, owner: &Account) -> PendingChanges {
        PendingChanges {
            log: self.inner.hooks.changes.get().cloned(),
            owner: owner.address.clone(),
            changes: Vec::new(),
        }
    }
}
