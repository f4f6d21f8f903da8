//! Runs the node's part in scheduled backups, as a client of its own admin socket.

use std::sync::Arc;
use std::time::Duration;

use admin_api::settings::{BACKUP_METERED, ON};
use backup::schedule::Schedule;
use cluster::Cluster;
use tokio::task::JoinSet;

pub(super) fn start(cluster: &Arc<Cluster>, tasks: &mut JoinSet<()>) {
    let mut schedule = Schedule::new(&cluster.config.data_dir);
    let worker = cluster.workers.register("backup");
    let cluster = Arc::clone(cluster);
    tasks.spawn(async move {
        let mut failed_in_epoch = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let epoch = cluster.uplinks.epoch();
            // A line has failed or returned since the failed run began.
            if failed_in_epoch.take_if(|failed| *failed != epoch).is_some() {
                schedule.retry_now();
            }
            let Some(job) = schedule.due().await else { continue };
            if cluster.uplinks.is_metered_only() && !may_use_metered(&cluster).await && job.needs_internet().await {
                let reason = format!("it waits for an unmetered uplink, because {METERED_ONLY}");
                worker.start().fail(&reason);
                schedule.postpone(job, reason).await;
                continue;
            }
            let run = worker.start();
            match schedule.run(job).await {
                Ok(summary) => tracing::info!("{summary}"),
                Err(error) => {
                    tracing::warn!(%error, "the scheduled backup failed");
                    run.fail(&error);
                    failed_in_epoch = Some(epoch);
                }
            }
        }
    });
}

pub(super) async fn may_use_metered(cluster: &Cluster) -> bool {
    let setting = cluster
        .store
        .directory()
        .query(|reader| reader.setting(BACKUP_METERED.name));
    setting.await.is_ok_and(|value| value.as_deref() == Some(ON))
}

pub(super) const METERED_ONLY: &str = "only a metered uplink is left and the setting `backup.metered` is off";
const POLL_INTERVAL: Duration = Duration::from_secs(10);
