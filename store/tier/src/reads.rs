//! Last access: the account records that list the blobs that were read on each day.
//!
//! A record is named `DAY/NODE/NUMBER`, and its value is a run of [`BlobPrefix`]es. Only that node writes it, so neither
//! concurrent reads nor the two sides of a partition conflict. A read that is lost only makes a message cold too early.

use std::collections::{BTreeMap, BTreeSet};

use admin_types::storage::{AgeSince, StoragePolicy};
use blobstore::BlobError;
use core_types::limits::{RECORDS_PER_OP_MAX, RECORDS_PER_PAGE_MAX};
use core_types::{AccountId, GroupId, NodeId, UnixMillis};
use directory::Account;
use mailstore::reads::{BlobPrefix, day_of};
use mailstore::{AccountMail, MailStore, StoreError};
use state::mailbox::Reader;
use state::records::{Expected, MESSAGE_READS, MergePolicy, Record, RecordChange, RecordKey, Value};

use crate::mover::concurrently;
use crate::{failed, policy};

/// Records the node's pending reads. Those of a group that does not answer stay pending.
pub(crate) async fn record(store: &MailStore, node: NodeId) -> Result<(), StoreError> {
    let mut by_account = BTreeMap::<AccountId, BTreeSet<BlobPrefix>>::new();
    for (account, blob) in store.reads().take() {
        by_account.entry(account).or_default().insert(blob);
    }
    if by_account.is_empty() {
        return Ok(());
    }
    let policies = policy::read_all(store.directory()).await?;
    let mut by_group = BTreeMap::<GroupId, Vec<_>>::new();
    for (id, blobs) in by_account {
        if let Some(account) = find(store, id).await?
            && policies.get(&account.address.domain).is_some_and(heeds_reads)
        {
            by_group.entry(account.group).or_default().push((account, blobs));
        }
    }
    let jobs = by_group
        .into_values()
        .map(|reads| record_group(store, node, reads))
        .collect();
    concurrently(jobs).await.into_iter().collect()
}

/// Calls `keep` for each blob that a read keeps out of the tier. Returns the deletions of expired records.
pub(crate) async fn visit(
    store: &MailStore,
    group: GroupId,
    account: AccountId,
    policy: &StoragePolicy,
    keep: &mut (dyn FnMut(BlobPrefix) + Send),
) -> Result<Vec<RecordChange>, BlobError> {
    let age_millis = policy.after_seconds.saturating_mul(1000);
    let oldest = prefix_of(UnixMillis(store.clock().now().0.saturating_sub(age_millis)));
    let (mut expired, mut after, mut more) = (Vec::new(), None::<String>, true);
    while more {
        let page = store.groups().query(group, |view| {
            Reader::new(view)
                .records(account)
                .list(MESSAGE_READS, "", after.as_deref(), RECORDS_PER_PAGE_MAX)
        });
        let page = page.await.map_err(failed)?;
        for record in &page.records {
            if record.name < oldest {
                let key = RecordKey::new(MESSAGE_READS, &record.name);
                expired.push(RecordChange::delete(key, Expected::Any, MergePolicy::IslandWins));
            } else if heeds_reads(policy) {
                blobs_of(record).iter().copied().for_each(&mut *keep);
            }
        }
        (after, more) = (page.records.last().map(|last| last.name.clone()), page.more);
        tokio::task::yield_now().await;
    }
    expired.truncate(RECORDS_PER_OP_MAX);
    Ok(expired)
}

/// Carries out the deletions that [`visit`] returned.
pub(crate) async fn prune(store: &MailStore, account: AccountId, expired: Vec<RecordChange>) -> Result<(), StoreError> {
    if !expired.is_empty()
        && let Some(account) = find(store, account).await?
    {
        store.account(&account).change_records(expired).await?;
    }
    Ok(())
}

async fn record_group(
    store: &MailStore,
    node: NodeId,
    reads: Vec<(Account, BTreeSet<BlobPrefix>)>,
) -> Result<(), StoreError> {
    let mut result = Ok(());
    for (account, blobs) in reads {
        if result.is_ok() {
            match append(&store.account(&account), node, blobs.clone()).await {
                Ok(()) => continue,
                Err(StoreError::Refused(refusal)) => {
                    tracing::debug!(account = %account.id, %refusal, "reads were not recorded");
                    continue;
                }
                Err(error) => result = Err(error),
            }
        }
        blobs.into_iter().for_each(|blob| store.reads().add(account.id, blob));
    }
    result
}

/// Adds the blobs that no node has recorded today to this node's last record, and to new ones when that is full.
async fn append(mail: &AccountMail, node: NodeId, mut blobs: BTreeSet<BlobPrefix>) -> Result<(), StoreError> {
    mail.sync().await?;
    let today = prefix_of(mail.store().clock().now());
    let own = format!("{today}{}/", node.0);
    let (mut own_count, mut run, mut after, mut more) = (0_usize, Vec::new(), None::<String>, true);
    while more {
        let page = mail
            .records(MESSAGE_READS, &today, after.as_deref(), RECORDS_PER_PAGE_MAX)
            .await?;
        for record in &page.records {
            for blob in blobs_of(record) {
                blobs.remove(blob);
            }
            if record.name.starts_with(&own) {
                (own_count, run) = (own_count + 1, blobs_of(record).to_vec());
            }
        }
        (after, more) = (page.records.last().map(|last| last.name.clone()), page.more);
    }
    if blobs.is_empty() {
        return Ok(());
    }
    run.extend(blobs);
    for (number, blobs) in (own_count.saturating_sub(1)..).zip(run.chunks(RECORD_BLOBS)) {
        let key = RecordKey::new(MESSAGE_READS, &format!("{own}{number:06}"));
        let change = RecordChange {
            enforce_quota: false,
            ..RecordChange::put(
                key,
                Expected::Any,
                Value::Bytes(blobs.concat()),
                MergePolicy::IslandWins,
            )
        };
        mail.change_records(vec![change]).await?;
    }
    Ok(())
}

async fn find(store: &MailStore, id: AccountId) -> Result<Option<Account>, StoreError> {
    let row = store.directory().query(|reader| reader.account(id)).await?;
    Ok(row.as_ref().map(Account::from))
}

fn heeds_reads(policy: &StoragePolicy) -> bool {
    policy.tier.is_some() && policy.since == AgeSince::Access
}

fn prefix_of(time: UnixMillis) -> String {
    format!("{:06}/", day_of(time))
}

fn blobs_of(record: &Record) -> &[BlobPrefix] {
    match &record.value {
        Value::Bytes(bytes) => bytes.as_chunks().0,
        Value::Blob { .. } => &[],
    }
}

/// One more read rewrites at most 8 KiB.
const RECORD_BLOBS: usize = 1024;

#[cfg(test)]
mod tests;
