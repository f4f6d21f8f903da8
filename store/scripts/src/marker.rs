//! The directory record that marks an account with an active script or a vacation reply.
//!
//! Every node has the directory, so a delivery to an unmarked account needs no read barrier and no request to another
//! site. The marker is written after the account's own records, and before the change is acknowledged. That fails while
//! the directory has no quorum, so a delivery also looks into the account itself, and a sweep writes the marker later.

use std::time::Duration;

use core_types::{AccountId, BoxFuture, GroupId, Leads};
use directory::Account;
use mailstore::{AccountMail, MailStore, StoreError};
use state::records::{DirectoryChange, Expected, Reader, RecordKey, Scope};
use worker::Worker;

use crate::storage::{ACTIVE, STATE_KIND, VACATION, unavailable};

const KIND: &str = "sieve-user";
/// How long a user waits for a directory without a quorum.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(3);
const SWEEP_INTERVAL: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Corrects the markers of the accounts in the groups that this node leads, every five minutes. When the
/// directory's quorum returns it does so at once, and then at doubling intervals, since groups may still be merging.
pub fn sweep_markers(store: MailStore, leads: Leads, worker: Worker) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (mut interval, mut waited) = (SWEEP_INTERVAL, Duration::ZERO);
        loop {
            worker.tick(POLL_INTERVAL).await;
            waited += POLL_INTERVAL;
            let due = if has_quorum(&store) {
                interval
            } else {
                interval = POLL_INTERVAL;
                SWEEP_INTERVAL
            };
            if waited < due {
                continue;
            }
            (interval, waited) = (SWEEP_INTERVAL.min(interval * 2), Duration::ZERO);
            let run = worker.start();
            if let Err(error) = sweep(&store, &leads).await {
                run.fail(&error);
            }
        }
    })
}

async fn sweep(store: &MailStore, leads: &Leads) -> Result<(), StoreError> {
    let visit = |account: Account| async move {
        let marker = store.directory().query(|reader| is_set(reader, account.id));
        if marker.await.map_err(unavailable)? != has_local_rules(store, &account).await {
            update(&store.account(&account)).await;
        }
        Ok(())
    };
    store.sweep_accounts(|group| leads(group), visit).await
}

/// Whether the account is marked.
pub(crate) fn is_set(directory: &state::directory::Reader<'_>, account: AccountId) -> Result<bool, state::ReadError> {
    let marker = directory.record(&Scope::Account(account), &RecordKey::new(KIND, ""))?;
    Ok(marker.is_some())
}

/// Whether an unmarked account may have a script or a vacation reply all the same. It does not wait.
pub(crate) async fn may_be_missing(store: &MailStore, account: &Account) -> bool {
    if store.groups().can_serve(account.group) {
        return has_local_rules(store, account).await;
    }
    !has_quorum(store) && store.can_queue_plans().await && !store.is_at_other_site(account).await
}

fn has_quorum(store: &MailStore) -> bool {
    store.groups().may_skip_barrier(GroupId::DIRECTORY)
}

/// Whether this node has a replica in which the account has an active script or a vacation reply. It does not wait.
async fn has_local_rules(store: &MailStore, account: &Account) -> bool {
    let found = store.groups().query(account.group, |view| {
        let records = Reader::new(view, account.id);
        let has = |name| Ok::<_, state::ReadError>(records.get(&RecordKey::new(STATE_KIND, name))?.is_some());
        Ok(has(ACTIVE)? || has(VACATION)?)
    });
    store.groups().can_serve(account.group) && found.await.unwrap_or(false)
}

/// Sets or removes the marker after a change of the account's records. Without a quorum it is left to the sweep.
pub(crate) async fn update(mail: &AccountMail) {
    let error = match tokio::time::timeout(UPDATE_TIMEOUT, try_update(mail)).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::info!(account = %mail.account().id, error, "cannot update the Sieve marker now; it is retried later");
}

/// Setting always writes, and removing requires the version from before the account was read. So a removal never undoes
/// a concurrent activation.
async fn try_update(mail: &AccountMail) -> Result<(), StoreError> {
    let (scope, key) = (Scope::Account(mail.account().id), RecordKey::new(KIND, ""));
    let directory = mail.store().directory();
    let marker = directory.record(&scope, &key).await.map_err(unavailable)?;
    mail.sync().await?;
    let state = mail.records(STATE_KIND, "", None, usize::MAX).await?.records;
    let (expected, value) = match marker {
        _ if state.iter().any(|it| it.name == ACTIVE || it.name == VACATION) => (Expected::Any, Some(Vec::new())),
        Some(marker) => (Expected::Version(marker.version), None),
        None => return Ok(()),
    };
    let change = DirectoryChange {
        scope,
        key,
        expected,
        value,
    };
    directory.change_records(vec![change]).await.map_err(unavailable)?;
    Ok(())
}
