//! The check for a restore of the whole system that has not ended.

use admin_api::{Check, Health, HealthCode};
use backup::restore::unfinished_backup;
use cluster::Cluster;
use state::records::{Scope, Value};

pub(super) async fn check(cluster: &Cluster) -> Option<Check> {
    let directory = cluster.store.directory();
    if directory.recovery().await.ok()?.is_unfinished {
        let message = "a restore is unfinished: all mail is deferred, and users cannot log in.".to_owned();
        return Some(Check {
            severity: Health::Error,
            ..HealthCode::RestoreUnfinished.check(message)
        });
    }

    let scope = Scope::Cluster;
    let page = directory.records(&scope, PROGRESS, "", None, RESTORES_MAX).await.ok()?;
    let backup = page.records.iter().find_map(|record| match &record.value {
        Value::Bytes(bytes) => unfinished_backup(bytes),
        Value::Blob { .. } => None,
    })?;
    let message = format!("the restore of backup {backup} is unfinished: mail for its pending accounts is deferred.");
    Some(HealthCode::RestoreUnfinished.check(message))
}

/// The kind of the records of whole restores.
const PROGRESS: &str = "restore";
/// A cluster has one such record, or one for each domain that it has taken from a backup of its own.
const RESTORES_MAX: usize = 1000;
