//! The accounts' models that a node keeps in memory.
//!
//! Models are loaded in the background. A delivery waits briefly for that, and then takes the old model or none.

use std::sync::Arc;
use std::time::Duration;

use core_types::{AccountId, LruCache};
use directory::Account;
use futures_util::{StreamExt, stream};
use mailstore::MailStore;
use parking_lot::Mutex;
use spam::Model;
use state::records::Version;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use super::account;

pub(super) struct Cache {
    state: Mutex<State>,
    loads: mpsc::Sender<Load>,
    receiver: tokio::sync::Mutex<mpsc::Receiver<Load>>,
}

struct State {
    entries: LruCache<AccountId, Entry>,
    /// After a wait has timed out nobody waits for a while, or a message would wait once for each recipient.
    waits_from: Instant,
}

struct Entry {
    model: Option<Arc<Model>>,
    /// What the directory announced when the last load began.
    announced: Option<Version>,
    reload_at: Instant,
    /// Closes when that load ends.
    loading: Option<watch::Receiver<()>>,
}

struct Load {
    account: Account,
    version: Version,
    _done: watch::Sender<()>,
}

impl Cache {
    pub(super) fn new(bytes_max: usize) -> Self {
        let (loads, receiver) = mpsc::channel(LOADS_WAITING_MAX);
        let state = State {
            entries: LruCache::new(bytes_max),
            waits_from: Instant::now(),
        };
        Self {
            state: Mutex::new(state),
            loads,
            receiver: tokio::sync::Mutex::new(receiver),
        }
    }

    /// The account's model, given the version that the directory announces.
    pub(super) async fn model(&self, account: &Account, announced: Option<Version>) -> Option<Arc<Model>> {
        if let Some(mut loading) = self.refresh(account, announced)
            && timeout(WAIT_MAX, loading.changed()).await.is_err()
        {
            self.state.lock().waits_from = Instant::now() + RETRY_DELAY;
        }
        let mut state = self.state.lock();
        state.entries.get(&account.id)?.model.clone()
    }

    /// Starts a load if one is due. Returns the load to wait for.
    fn refresh(&self, account: &Account, announced: Option<Version>) -> Option<watch::Receiver<()>> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let Some(version) = announced else {
            // The model was reset. One that this node could not announce yet stays.
            if state.entries.get(&account.id)?.announced.is_some() {
                state.entries.remove(&account.id);
            }
            return None;
        };
        let is_current = |entry: &Entry| entry.announced == announced && now < entry.reload_at;
        if !state.entries.get(&account.id).is_some_and(is_current) {
            let (done, loading) = watch::channel(());
            let load = Load {
                account: account.clone(),
                version,
                _done: done,
            };
            let _ = self.loads.try_send(load);
            let model = state.entries.remove(&account.id).and_then(|entry| entry.model);
            let entry = Entry {
                reload_at: now + RETRY_DELAY,
                loading: Some(loading),
                ..Entry::new(announced, model)
            };
            state.insert(account.id, entry);
        }
        let loading = state.entries.peek(&account.id)?.loading.as_ref();
        loading.filter(|_| now >= state.waits_from).cloned()
    }

    pub(super) fn put(&self, id: AccountId, announced: Option<Version>, model: Arc<Model>) {
        self.state.lock().insert(id, Entry::new(announced, Some(model)));
    }

    pub(super) fn forget(&self, id: AccountId) {
        self.state.lock().entries.remove(&id);
    }

    /// Loads the models that deliveries ask for. Never returns.
    pub(super) async fn run(&self, store: &MailStore) {
        let mut receiver = self.receiver.lock().await;
        let loads = stream::poll_fn(|context| receiver.poll_recv(context));
        loads
            .for_each_concurrent(LOADS_MAX, |load| self.load(store, load))
            .await;
    }

    async fn load(&self, store: &MailStore, load: Load) {
        let (mail, id, announced) = (store.account(&load.account), load.account.id, Some(load.version));
        match timeout(RETRY_DELAY, account::load(&mail, load.version)).await {
            Ok(Ok(model)) => {
                let mut state = self.state.lock();
                if state.entries.get(&id).is_some_and(|entry| entry.announced == announced) {
                    state.insert(id, Entry::new(announced, model.map(Arc::new)));
                }
            }
            Ok(Err(error)) => tracing::debug!(account = %id, %error, "cannot load a spam model"),
            Err(_) => tracing::debug!(account = %id, "cannot load a spam model in time"),
        }
    }
}

impl State {
    fn insert(&mut self, id: AccountId, entry: Entry) {
        let bytes = entry.bytes();
        self.entries.insert(id, entry, bytes);
    }
}

impl Entry {
    fn new(announced: Option<Version>, model: Option<Arc<Model>>) -> Self {
        Self {
            model,
            announced,
            reload_at: Instant::now() + RELOAD_INTERVAL,
            loading: None,
        }
    }

    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.model.as_ref().map_or(0, |model| model.memory_bytes())
    }
}

/// How long a delivery waits for a model.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(250);
/// The time for a load, and until the next try.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Reason: a node may stop before it announces what it has trained.
const RELOAD_INTERVAL: Duration = Duration::from_secs(30 * 60);
const LOADS_MAX: usize = 8;
const LOADS_WAITING_MAX: usize = 256;
/// An entry without its model, rounded up.
const ENTRY_BYTES: usize = 1024;
