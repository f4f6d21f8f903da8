//! Stopping an account that suddenly sends spam, and telling the administrator.
//!
//! Each node counts in memory, and its worker adds up the counts of all nodes in a record of the account. A stop holds
//! on its node at once. The worker then writes the directory record that makes it hold on all nodes, and keeps trying
//! while the directory has no quorum.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_types::filter::StoppedAccount;
use admin_types::{Check, HealthCode};
use core_types::{AccountId, Address, BoxFuture};
use directory::{Account, LookupError, Recipient, RecordError, RecordType, Typed};
use identity::tenants::cluster_domains;
use mailstore::{DeliverTo, MailStore, StoreError};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use state::Refusal;
use state::records::{DirectoryChange, Expected, MergePolicy, RecordKey, Scope, Value};
use tokio::sync::Notify;
use tokio::time::Instant;
use worker::Worker;

/// One node's view of the stopped accounts. Clones share everything.
#[derive(Clone)]
pub struct Stops {
    store: MailStore,
    state: Arc<Mutex<State>>,
    has_work: Arc<Notify>,
}

/// At most one entry in each map for each account that sent spam.
#[derive(Default)]
struct State {
    windows: BTreeMap<AccountId, Window>,
    pending: BTreeMap<AccountId, Pending>,
    /// The accounts whose windows have changed since they were shared, each with its limit.
    unshared: BTreeMap<AccountId, (Account, u32)>,
    /// Since when each account has attached messages, and for how many recipients outside. `None` is the trusted networks.
    reports: BTreeMap<Option<AccountId>, (Instant, usize)>,
}

/// An account's messages since one of them was spam.
struct Window {
    start: Instant,
    /// Its name in [`SpamCounts`].
    id: String,
    spam_count: u32,
    total_count: u32,
    /// Identifies the last message, if it was refused.
    refused: Option<String>,
}

/// The windows of all nodes, by their ids.
#[derive(Default, Serialize, Deserialize)]
pub struct SpamCounts {
    windows: BTreeMap<String, SharedWindow>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct SharedWindow {
    /// In milliseconds since 1970.
    start: u64,
    spam: u32,
    total: u32,
}

impl RecordType for SpamCounts {
    const KIND: &'static str = "spam-counts";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    const ENFORCE_QUOTA: bool = false;
}

/// A stop that is not yet both saved and reported.
#[derive(Clone)]
struct Pending {
    account: Account,
    stop: StoppedAccount,
    start: Instant,
    is_saved: bool,
    is_reported: bool,
    /// An earlier write failed, and may have been applied.
    was_tried: bool,
}

/// A record of the cluster, named by the account's id, so that one listing finds them all.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StopRecord(StoppedAccount);

impl RecordType for StopRecord {
    const KIND: &'static str = directory::sending::STOP_KIND;
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Stops {
    /// Nothing is saved or reported until [`Self::run`] is spawned.
    #[must_use]
    pub fn new(store: MailStore) -> Self {
        Self {
            store,
            state: Arc::default(),
            has_work: Arc::default(),
        }
    }

    /// The worker that saves and reports this node's stops.
    pub fn run(self, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let run = worker.start();
                let unshared = std::mem::take(&mut self.lock().unshared);
                for (account, stop_after) in unshared.into_values() {
                    // The node's own count still holds, and the account's next message shares it.
                    if let Err(error) = self.share(&account, stop_after).await {
                        run.fail(&error);
                    }
                }
                let all: Vec<Pending> = self.lock().pending.values().cloned().collect();
                for mut pending in all {
                    if let Err(error) = self.save(&mut pending).await {
                        run.fail(&error);
                    }
                    if !pending.is_reported {
                        let reported = self.report(&pending).await;
                        pending.is_reported = reported.inspect_err(|error| run.fail(error)).is_ok();
                    }
                    match pending.is_saved && pending.is_reported {
                        true => self.lock().pending.remove(&pending.account.id),
                        false => self.lock().pending.insert(pending.account.id, pending),
                    };
                }
                run.finish();
                let is_idle = self.lock().pending.is_empty();
                match is_idle {
                    true => self.has_work.notified().await,
                    false => tokio::time::sleep(RETRY_INTERVAL).await,
                }
            }
        })
    }

    /// One health check for each stopped account.
    pub fn checks(&self) -> BoxFuture<'_, Vec<Check>> {
        Box::pin(async move {
            let mut all = saved(&self.store).await.unwrap_or_default();
            for pending in self.lock().pending.values() {
                if !pending.is_saved && all.iter().all(|stop| stop.address != pending.stop.address) {
                    all.push(pending.stop.clone());
                }
            }
            let message = |stop: StoppedAccount| format!("{} may not send mail: {}.", stop.address, stop.reason);
            let check = |stop| HealthCode::AccountStopped.check(message(stop));
            all.into_iter().map(check).collect()
        })
    }

    pub(crate) async fn is_stopped(&self, account: AccountId) -> Result<bool, LookupError> {
        if self.lock().pending.get(&account).is_some_and(|it| !it.is_saved) {
            return Ok(true);
        }
        let record = self.store.directory().record(&Scope::Cluster, &key(account)).await?;
        if record.is_some() {
            // The count starts anew when the account is resumed.
            self.lock().windows.remove(&account);
        }
        Ok(record.is_some())
    }

    /// Counts a message of an account, and stops the account if too many were spam. `refused` identifies a refused
    /// message, which counts once however often a mail client retries it.
    pub(crate) fn count(&self, account: &Account, is_spam: bool, refused: Option<String>, stop_after: u32) {
        let (mut state, start) = (self.lock(), Instant::now());
        if is_spam {
            state.windows.retain(|_, window| window.start.elapsed() < WINDOW);
            state.windows.entry(account.id).or_insert_with(|| Window {
                start,
                id: self.store.new_message_guid().to_string(),
                spam_count: 0,
                total_count: 0,
                refused: None,
            });
        }
        let Some(window) = state.windows.get_mut(&account.id) else {
            return;
        };
        if refused.is_some() && refused == window.refused {
            return;
        }
        window.refused = refused;
        window.total_count = window.total_count.saturating_add(1);
        window.spam_count = window.spam_count.saturating_add(u32::from(is_spam));
        let (spam, total) = (window.spam_count, window.total_count);
        state.unshared.insert(account.id, (account.clone(), stop_after));
        drop(state);
        if is_spam {
            self.stop_if_too_many(account, (spam, total), stop_after);
        }
        self.has_work.notify_one();
    }

    /// Counts a message with attached messages to so many recipients outside. Returns whether it can still be a report.
    pub(crate) fn admit_report(&self, account: Option<AccountId>, recipient_count: usize) -> bool {
        let mut state = self.lock();
        state.reports.retain(|_, (start, _)| start.elapsed() < WINDOW);
        let (_, count) = state.reports.entry(account).or_insert_with(|| (Instant::now(), 0));
        *count = count.saturating_add(recipient_count);
        *count <= REPORT_RECIPIENTS_MAX
    }

    /// Stores this node's window, and stops the account if all windows together have too much spam.
    async fn share(&self, account: &Account, stop_after: u32) -> Result<(), StoreError> {
        let now = self.store.clock().now().0;
        let own = self.lock().windows.get(&account.id).map(|it| {
            let start = now.saturating_sub(u64::try_from(it.start.elapsed().as_millis()).unwrap_or(0));
            (
                it.id.clone(),
                SharedWindow {
                    start,
                    spam: it.spam_count,
                    total: it.total_count,
                },
            )
        });
        let sums = Mutex::new((0, 0));
        let edit = |record: &mut Typed<SpamCounts>| {
            let windows = &mut record.value.windows;
            windows.retain(|_, it| Duration::from_millis(now.abs_diff(it.start)) < WINDOW);
            windows.extend(own.clone());
            let sum = |count: fn(&SharedWindow) -> u32| windows.values().map(count).fold(0, u32::saturating_add);
            let counts = (sum(|it| it.spam), sum(|it| it.total));
            *sums.lock() = counts;
            // After a stop, the count begins again.
            if own.is_none() || is_too_many(counts, stop_after) {
                windows.clear();
            }
            Ok::<_, StoreError>(true)
        };
        self.store.account(account).update("", edit).await?;
        if own.is_some() {
            self.stop_if_too_many(account, sums.into_inner(), stop_after);
        }
        Ok(())
    }

    fn stop_if_too_many(&self, account: &Account, (spam, total): (u32, u32), stop_after: u32) {
        if !is_too_many((spam, total), stop_after) {
            return;
        }
        let (mut state, start) = (self.lock(), Instant::now());
        state.windows.remove(&account.id);
        let stop = StoppedAccount {
            address: account.address.to_string(),
            since: self.store.clock().now().0,
            reason: format!("{spam} of its last {total} messages were spam or malware"),
        };
        tracing::warn!(user = stop.address, reason = stop.reason, "account stopped");
        let pending = Pending {
            account: account.clone(),
            stop,
            start,
            is_saved: false,
            is_reported: false,
            was_tried: false,
        };
        state.pending.entry(account.id).or_insert(pending);
    }

    async fn save(&self, pending: &mut Pending) -> Result<(), RecordError> {
        if pending.is_saved {
            return Ok(());
        }
        let (directory, name) = (self.store.directory(), pending.account.id.to_string());
        let mut record = directory.load::<StopRecord>(&Scope::Cluster, &name).await?;
        let was_tried = std::mem::replace(&mut pending.was_tried, true);
        if record.version().is_some() {
            // Another node stopped the account first, and reports it.
            pending.is_reported |= !was_tried;
        } else {
            record.value = StopRecord(pending.stop.clone());
            match directory.save(&Scope::Cluster, record).await {
                Ok(()) => {}
                Err(RecordError::Refused(Refusal::RecordConflict(_))) => pending.is_reported |= !was_tried,
                // Without records nobody could resume the account, so the stop ends by itself.
                Err(RecordError::Refused(Refusal::NeedsLevel(_))) if pending.start.elapsed() >= WINDOW => {}
                Err(error) => return Err(error),
            }
            // The local stop ends only when this node's replica has the record.
            directory.confirm().await?;
        }
        pending.is_saved = true;
        Ok(())
    }

    async fn report(&self, pending: &Pending) -> Result<(), StoreError> {
        let found = self.administrator(&pending.account).await;
        let Some(to) = found.map_err(|error| StoreError::Unavailable(error.to_string()))? else {
            tracing::warn!(
                user = pending.stop.address,
                "no techadmin or postmaster to tell of the stopped account"
            );
            return Ok(());
        };
        let StoppedAccount { address, reason, .. } = &pending.stop;
        let text = format!(
            "{address} may not send mail any more:\r\n{reason}.\r\n\
             Its password may have been stolen. It still receives mail.\r\n\r\n\
             1. See what it sent:    everpost trace --from {address}\r\n\
             2. Check the queue:     everpost queue list --sender {address}\r\n\
             3. Change its password: everpost account passwd {address}\r\n\
             4. Let it send again:   everpost filter resume {address}\r\n"
        );
        crate::notice::send(&self.store, to, "An account was stopped for sending spam", &text).await
    }

    /// `techadmin` of the account's domain or of one without a tenant, else `postmaster`. A catch-all does not count as
    /// `techadmin`.
    async fn administrator(&self, account: &Account) -> Result<Option<DeliverTo>, LookupError> {
        let directory = self.store.directory();
        let found = directory.query(|reader| {
            let others = cluster_domains(reader)?.into_iter().map(|row| row.domain);
            for domain in std::iter::once(account.address.domain.clone()).chain(others) {
                if let Ok(address) = Address::parse(&format!("techadmin@{domain}"))
                    && reader.is_taken(&address)?
                {
                    return Ok(Some(address));
                }
            }
            Ok(None)
        });
        let postmaster = Address::parse(&format!("postmaster@{}", account.address.domain)).ok();
        let Some(address) = found.await?.or(postmaster) else {
            return Ok(None);
        };
        let Recipient::Known {
            mut accounts,
            mut foreign,
            lists,
        } = directory.recipient(&address).await?
        else {
            return Ok(None);
        };
        for list in lists {
            accounts.extend(list.accounts);
            foreign.extend(list.foreign);
        }
        Ok(Some(DeliverTo {
            address,
            accounts,
            foreign,
            notify: 0,
            original: None,
        }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// The stops that the directory has, of accounts that still exist.
///
/// # Errors
/// [`LookupError`].
pub async fn saved(store: &MailStore) -> Result<Vec<StoppedAccount>, LookupError> {
    let read = store.directory().query(|reader| {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let page = reader.records(&Scope::Cluster, StopRecord::KIND, "", after.as_deref(), PAGE_RECORDS)?;
            for record in page.records {
                if let Value::Bytes(bytes) = &record.value
                    && let Ok(stop) = serde_json::from_slice::<StoppedAccount>(bytes)
                    && let Ok(address) = Address::parse(&stop.address)
                    && let Some(row) = reader.account_by_address(&address)?
                    && row.account.to_string() == record.name
                {
                    all.push(stop);
                }
                after = Some(record.name);
            }
            if !page.more {
                return Ok(all);
            }
        }
    });
    read.await
}

/// Lets an account send again. Returns whether it was stopped.
///
/// # Errors
/// [`RecordError`].
pub async fn resume(store: &MailStore, account: AccountId) -> Result<bool, RecordError> {
    let directory = store.directory();
    if directory.record(&Scope::Cluster, &key(account)).await?.is_none() {
        return Ok(false);
    }
    let change = DirectoryChange {
        scope: Scope::Cluster,
        key: key(account),
        expected: Expected::Any,
        value: None,
    };
    directory.change_records(vec![change]).await.map(|_| true)
}

fn is_too_many((spam, total): (u32, u32), stop_after: u32) -> bool {
    spam >= stop_after && spam.saturating_mul(SHARE_DIVISOR) >= total
}

fn key(account: AccountId) -> RecordKey {
    RecordKey::new(StopRecord::KIND, &account.to_string())
}

/// Recipients outside to whom an account may send attached spam within [`WINDOW`], at one node.
const REPORT_RECIPIENTS_MAX: usize = 20;
/// How long spam counts against an account, from its first spam message on.
const WINDOW: Duration = Duration::from_secs(3600);
/// At least one in so many messages must be spam, so that the false positives of a busy account do not stop it.
const SHARE_DIVISOR: u32 = 5;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const PAGE_RECORDS: usize = 100;
