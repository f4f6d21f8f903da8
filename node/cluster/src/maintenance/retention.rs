//! Applies the retention time and the size cap of deleted mail in the groups that this node leads, and removes the
//! METADATA of shares that have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_types::retention::{DELETED_CAP, DeletedCap, KEEP_DELETED};
use core_types::GroupId;
use mailstore::retention::{Cap, CapEnforcer};
use mailstore::{MailStore, StoreError};
use tokio::time::Instant;

use crate::Cluster;

/// Between two passes, unless the retention time is short.
const PASS_INTERVAL: Duration = Duration::from_secs(3600);
/// Between two reads of the settings.
const SETTING_INTERVAL: Duration = Duration::from_secs(5);

/// The retention time; `None` means for ever.
///
/// Fails while the directory's replica is empty, because that would look like the default time without legal holds.
pub(super) async fn keep_time(store: &MailStore) -> Result<Option<Duration>, StoreError> {
    let directory = store.directory();
    let read = directory.query(|reader| Ok((reader.nodes()?.is_empty(), reader.setting(KEEP_DELETED.name)?)));
    let (is_empty, stored) = read.await?;
    if is_empty {
        return Err(StoreError::Unavailable("the directory is being rebuilt".to_owned()));
    }
    Ok(KEEP_DELETED.duration(stored.as_deref()))
}

/// Enforces the size cap of deleted mail. A missing quorum has its own health check, and is no error here.
async fn apply_cap(cluster: &Cluster, enforcers: &mut BTreeMap<GroupId, CapEnforcer>) -> Result<(), StoreError> {
    let store = &cluster.store;
    let stored = cluster.setting(DELETED_CAP.name).await;
    let cap = match stored.ok().flatten().as_deref().and_then(DeletedCap::parse) {
        Some(DeletedCap::Percent(percent)) => Cap::Percent(percent),
        Some(DeletedCap::Bytes(bytes)) => Cap::Bytes(bytes),
        Some(DeletedCap::Off) | None => return Ok(()),
    };
    let mut groups = store.groups().groups_at_home();
    groups.retain(|group| crate::leads(&cluster.groups, *group) && store.groups().alone(*group).is_none());
    enforcers.retain(|group, enforcer| groups.contains(group) && enforcer.cap() == cap);
    let mut result = Ok(());
    for group in groups {
        let new = || CapEnforcer::new(store.clone(), group, cap);
        match enforcers.entry(group).or_insert_with(new).pass().await {
            Ok(()) | Err(StoreError::Unavailable(_) | StoreError::Unknown) => {}
            Err(error) => result = Err(error),
        }
    }
    result
}

pub(super) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("retention");
    let store = &cluster.store;
    let mut enforcers = BTreeMap::new();
    let mut last_pass = Instant::now();
    let mut last_sweep = Instant::now();
    loop {
        worker.tick(SETTING_INTERVAL).await;
        let run = worker.start();
        if let Err(error) = apply_cap(&cluster, &mut enforcers).await {
            run.fail(&error.to_string());
        }
        if last_sweep.elapsed() >= PASS_INTERVAL {
            let mut groups = store.groups().groups_at_home();
            groups.retain(|group| crate::leads(&cluster.groups, *group));
            if let Err(error) = store.sweep_metadata(&groups).await {
                tracing::info!(%error, "cannot remove the metadata of ended shares now");
            }
            last_sweep = Instant::now();
        }
        // A directory that cannot be read has its own health check.
        let Ok(Some(keep)) = keep_time(store).await else {
            continue;
        };
        if last_pass.elapsed() < PASS_INTERVAL.min(keep / 10) {
            continue;
        }
        last_pass = Instant::now();
        for group in store.groups().groups_at_home() {
            // An administrator who has set too short a time can stop the pass.
            if crate::leads(&cluster.groups, group)
                && keep_time(store).await.is_ok_and(|now| now == Some(keep))
                && let Err(error) = store.expire_deleted(group, keep).await
            {
                run.fail(&format!("group {group}: {error}"));
                tracing::warn!(%group, %error, "cannot drop expired deleted mail now");
            }
        }
    }
}
