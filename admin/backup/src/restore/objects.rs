//! Restores calendars and address books. A new account gets them as they were, and an existing one what it lacks.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::system_state::{RecordOwner, StoredRecord};
use admin_client::Failure;
use admin_client::output::visible;
use groupware::Kind;
use groupware::records::{OBJECT, Path};

use super::Job;
use super::directory::write_records;
use super::plan::{AccountPlan, Plan};
use crate::repository::blocking;

/// Reads every page, and counts the objects to restore. Corrupt pages that may be skipped leave the plan.
pub(super) async fn verify(
    job: &Job,
    plan: &mut Plan,
    skips_corrupt: bool,
    problems: &mut Vec<String>,
) -> Result<u64, Failure> {
    let mut total = 0;
    for account in &mut plan.accounts {
        let (address, copies) = (&account.state.address, copies(job, account).await?);
        for hash in std::mem::take(&mut account.groupware) {
            total += match job.repository.groupware(&hash).await {
                Ok(records) if account.is_new => count(&records),
                Ok(records) => add_missing(job, address, records, &copies, true).await?,
                Err(failure) => {
                    let problem = format!("events or contacts of {}: {failure}", visible(address));
                    if !skips_corrupt {
                        let advice = "choose another backup with --at, or leave them out with --skip-corrupt";
                        return Err(Failure::new(
                            failure.exit,
                            format!("{problem}; nothing was restored: {advice}"),
                        ));
                    }
                    problems.push(problem);
                    continue;
                }
            };
            account.groupware.push(hash);
        }
    }
    Ok(total)
}

/// Returns the number of objects that it added.
pub(super) async fn load(job: &Job, plan: &Plan, account: &AccountPlan) -> Result<u64, Failure> {
    let (address, mut total) = (&account.state.address, 0);
    let copies = copies(job, account).await?;
    for hash in &account.groupware {
        let records = job.repository.groupware(hash).await?;
        if account.is_new {
            total += count(&records);
            write_records(job, plan, RecordOwner::Mail(address.clone()), records).await?;
        } else {
            total += add_missing(job, address, records, &copies, false).await?;
        }
    }
    Ok(total)
}

async fn add_missing(
    job: &Job,
    address: &str,
    records: Vec<StoredRecord>,
    copies: &BTreeSet<String>,
    dry_run: bool,
) -> Result<u64, Failure> {
    let names = records.iter().map(|record| record.name.clone());
    let unique = names.filter(|name| !copies.contains(name)).collect();
    job.transfer.load_groupware(address, records, unique, dry_run).await
}

/// The names of the objects that the backup has in several collections. A copy of one is no sign that it was moved.
async fn copies(job: &Job, account: &AccountPlan) -> Result<BTreeSet<String>, Failure> {
    if account.is_new {
        return Ok(BTreeSet::new());
    }
    let mut names = BTreeMap::<(Kind, String), Vec<String>>::new();
    for hash in &account.groupware {
        // The caller reports a corrupt page.
        let records = job.repository.groupware(hash).await.unwrap_or_default();
        names = blocking(move || {
            for record in records.into_iter().filter(|record| record.kind == OBJECT) {
                if let Some(((path, _), value)) = Path::parse(&record.name).zip(record.value.bytes()) {
                    names
                        .entry((path.kind, groupware::uid_of(&value)))
                        .or_default()
                        .push(record.name);
                }
            }
            Ok(names)
        })
        .await?;
    }
    Ok(names.into_values().filter(|names| names.len() > 1).flatten().collect())
}

fn count(records: &[StoredRecord]) -> u64 {
    let paths = records
        .iter()
        .filter(|record| record.kind == OBJECT)
        .filter_map(|record| Path::parse(&record.name));
    paths.filter(|(path, _)| path.kind != Kind::Inbox).count() as u64
}
