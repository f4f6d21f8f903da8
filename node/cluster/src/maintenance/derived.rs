//! Background work on derived data: the column files of large mailboxes, and the thread links of older mail.

use std::sync::Arc;
use std::time::Duration;

use core_types::GroupId;
use mailstore::columns::Writer;

use crate::Cluster;

/// Between two searches for accounts whose mail has no thread links yet.
const LINK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn write_columns(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("column-files");
    let mut writer = Writer::new(cluster.store.clone());
    loop {
        writer.wait().await;
        let run = worker.start();
        if let Err(error) = writer.pass().await {
            run.fail(&error);
            tracing::info!(%error, "cannot write the column files of large mailboxes now");
        }
    }
}

pub(super) async fn link_threads(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("thread-links");
    loop {
        worker.tick(LINK_INTERVAL).await;
        let run = worker.start();
        for group in cluster.groups.list() {
            let id = group.group();
            if id != GroupId::DIRECTORY
                && group.is_leader()
                && let Err(error) = cluster.store.link_threads(id).await
            {
                run.fail(&format!("group {id}: {error}"));
                tracing::info!(group = %id, %error, "linking the threads of older mail is postponed");
            }
        }
    }
}
