//! Applies the retention time of deleted mail in the groups that this node leads.

use std::sync::Arc;
use std::time::Duration;

use admin_types::retention::KEEP_DELETED;
use mailstore::{MailStore, StoreError};
use tokio::time::Instant;

use crate::Cluster;

/// Between two passes, unless the retention time is short.
const PASS_INTERVAL: Duration = Duration::from_secs(3600);
/// Between two looks at the setting.
const SETTING_INTERVAL: Duration = Duration::from_secs(5);

/// The retention time; `None` is for ever. An error while the directory's replica is empty, which would look like the
/// default time without legal holds.
pub(super) async fn keep_time(store: &MailStore) -> Result<Option<Duration>, StoreError> {
    let directory = store.directory();
    let read = directory.query(|reader| Ok((reader.nodes()?.is_empty(), reader.setting(KEEP_DELETED.name)?)));
    let (is_empty, stored) = read.await?;
    if is_empty {
        return Err(StoreError::Unavailable("the directory is being rebuilt".to_owned()));
    }
    Ok(KEEP_DELETED.duration(stored.as_deref()))
}

pub(super) async fn run(cluster: Arc<Cluster>) {
    let (worker, store) = (cluster.workers.register("retention"), &cluster.store);
    let mut last_pass = Instant::now();
    loop {
        worker.tick(SETTING_INTERVAL).await;
        let run = worker.start();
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
