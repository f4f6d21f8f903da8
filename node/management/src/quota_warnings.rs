//! Warns users whose accounts are filling up, once for each threshold.
//!
//! A group's leader or survivor looks at its accounts, so delivery pays nothing. The message's GUID follows from the
//! account's record: a warning that is repeated after a crash, or on both sides of a partition, is stored once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin::AdminError;
use admin_api::alerts::QUOTA_WARNINGS;
use admin_api::settings::OFF;
use admin_client::output::octets;
use cluster::{Cluster, leads};
use core_types::{AccountId, BlobId, BoxFuture, GroupId, MessageGuid, feature_level};
use directory::{Account, RecordType};
use mailstore::{MailStore, StoreError};
use mime::compose::{Body, Composer};
use serde::{Deserialize, Serialize};
use state::mailbox::Reader;
use state::records::{MergePolicy, RecordKey, Value};
use state::rows::AccountRow;

/// What an account was last warned of.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct QuotaWarning {
    /// The threshold in percent, or 0.
    threshold: u64,
    /// The number of changes to this record.
    sequence: u64,
}

impl RecordType for QuotaWarning {
    const KIND: &'static str = "quota-warning";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    const ENFORCE_QUOTA: bool = false;
}

/// The message counts of the accounts that have crossed a threshold.
type Crossed = BTreeMap<AccountId, u64>;

/// The worker. Never returns.
pub fn send_quota_warnings(cluster: Arc<Cluster>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (worker, store) = (cluster.workers.register("quota-warnings"), &cluster.store);
        let mut passes: BTreeMap<GroupId, (Option<u64>, Crossed)> = BTreeMap::new();
        loop {
            worker.tick(PASS_INTERVAL).await;
            let run = worker.start();
            let switch = store
                .directory()
                .query(|reader| reader.setting(QUOTA_WARNINGS.name))
                .await;
            let has_level = store
                .groups()
                .level()
                .await
                .is_ok_and(|level| level >= feature_level::ALERTS);
            if !has_level || !switch.is_ok_and(|value| value.as_deref() != Some(OFF)) {
                continue;
            }
            for group in store.groups().groups_at_home() {
                let applied = cluster.groups.group(group).and_then(|group| group.status().applied);
                let (checked, crossed) = passes.entry(group).or_default();
                let has_work = leads(&cluster.groups, group) && (*checked != applied || !crossed.is_empty());
                if group != GroupId::DIRECTORY && (has_work || store.groups().alone(group).is_some()) {
                    match pass(store, group, crossed).await {
                        Ok(()) => *checked = applied,
                        Err(error) => run.fail(&format!("group {group}: {error}")),
                    }
                }
            }
        }
    })
}

async fn pass(store: &MailStore, group: GroupId, crossed: &mut Crossed) -> Result<(), AdminError> {
    let (before, mut after, mut result) = (std::mem::take(crossed), None, Ok(()));
    let key = RecordKey::new(QuotaWarning::KIND, "");
    loop {
        let page = store.groups().query(group, |view| {
            let (reader, mut last, mut due) = (Reader::new(view), None, Vec::new());
            for (id, row) in reader.accounts(after, PAGE_ACCOUNTS)? {
                last = Some(id);
                let Some(percent) = percent_used(&row) else { continue };
                let stored: QuotaWarning = match reader.records(id).get(&key)?.map(|record| record.value) {
                    Some(Value::Bytes(bytes)) => serde_json::from_slice(&bytes).unwrap_or_default(),
                    _ => QuotaWarning::default(),
                };
                if threshold(percent, stored.threshold) != stored.threshold {
                    due.push((id, row, percent));
                }
            }
            Ok((last, due))
        });
        let (last, due) = page.await.map_err(StoreError::from)?;
        for (id, row, percent) in due {
            crossed.insert(id, row.message_count);
            // A message in the middle of an import or a restore would take a UID that is yet to be loaded.
            if before
                .get(&id)
                .is_some_and(|count| row.message_count < count + IMPORT_MESSAGES_MIN)
            {
                result = result.and(update(store, group, id, &row, percent).await);
            }
        }
        if last.is_none() {
            return result;
        }
        after = last;
        tokio::task::yield_now().await;
    }
}

async fn update(
    store: &MailStore,
    group: GroupId,
    id: AccountId,
    row: &AccountRow,
    percent: u64,
) -> Result<(), AdminError> {
    let entry = store.directory().query(|reader| reader.account(id)).await?;
    let Some(entry) = entry.filter(|entry| entry.group == group) else {
        return Ok(());
    };
    let account = Account {
        id,
        address: entry.address,
        group,
    };
    let mail = store.account(&account);
    let mut record = mail.load::<QuotaWarning>("").await?;
    let (threshold, sequence) = (threshold(percent, record.value.threshold), record.value.sequence + 1);
    if threshold > record.value.threshold {
        let BlobId(hash) = BlobId::of(format!("quota warning {id} {sequence} {threshold}").as_bytes());
        let guid = MessageGuid(hash.first_chunk().copied().unwrap_or_default());
        let mut ingest = store.ingest();
        ingest.write(&compose(store, &account, row, percent, guid)).await?;
        let message = store.finish_ingest(ingest).await?;
        let mut placed = store
            .deliver_from_queue(group, &message, store.clock().now(), &[(id, guid)])
            .await?;
        placed.pop().transpose()?;
        tracing::info!(
            account = account.address.to_string(),
            percent,
            "quota warning delivered"
        );
    }
    record.value = QuotaWarning { threshold, sequence };
    mail.save(record).await?;
    Ok(())
}

fn compose(store: &MailStore, account: &Account, row: &AccountRow, percent: u64, guid: MessageGuid) -> Vec<u8> {
    let (address, domain) = (&account.address, &account.address.domain);
    let text = format!(
        "Your mailbox {address} uses {} of {}.\r\nA full mailbox receives no new mail.\r\n\r\n\
         Delete messages that you no longer need, and then empty Trash and Junk.\r\n\
         Or ask your administrator for more space.\r\n",
        octets(row.used_bytes),
        octets(row.quota_bytes.unwrap_or_default()),
    );
    Composer::with_return_path(None)
        .from("", &format!("postmaster@{domain}"))
        .to(&address.to_string())
        .subject(&format!("Your mailbox is {}% full", percent.min(100)))
        .date(store.clock().now())
        .message_id(&format!("{:032x}@{domain}", u128::from_be_bytes(guid.0)))
        .field("Auto-Submitted", "auto-generated")
        .finish(Body::text(&text))
}

fn percent_used(row: &AccountRow) -> Option<u64> {
    let quota = row.quota_bytes.filter(|quota| *quota >= QUOTA_BYTES_MIN)?;
    Some(row.used_bytes.saturating_mul(100) / quota)
}

/// The highest threshold that is reached. One that was warned of counts until usage is clearly below it.
fn threshold(percent: u64, warned: u64) -> u64 {
    let margin = |threshold: u64| if threshold <= warned { HYSTERESIS_PERCENT } else { 0 };
    THRESHOLDS
        .into_iter()
        .find(|threshold| percent + margin(*threshold) >= *threshold)
        .unwrap_or(0)
}

const THRESHOLDS: [u64; 2] = [95, 80];
const HYSTERESIS_PERCENT: u64 = 5;
/// In a smaller quota the warning itself would take more than the hysteresis.
const QUOTA_BYTES_MIN: u64 = 16 * 1024;
/// An account that gains this many messages between two passes is being loaded.
const IMPORT_MESSAGES_MIN: u64 = 10;
const PASS_INTERVAL: Duration = Duration::from_secs(30);
/// The accounts of one read. The group applies nothing meanwhile.
const PAGE_ACCOUNTS: usize = 250;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_that_hovers_at_a_threshold_is_warned_of_once() {
        let mut warned = 0;
        for (percent, expected) in [
            (79, 0),
            (80, 80),
            (75, 80),
            (94, 80),
            (120, 95),
            (90, 95),
            (89, 80),
            (74, 0),
        ] {
            warned = threshold(percent, warned);
            assert_eq!(warned, expected, "{percent}");
        }
    }
}
