//! Runs the node's part in scheduled backups, as a client of its own admin socket.

use std::sync::Arc;
use std::time::Duration;

use admin_api::backup::TARGET;
use backup::schedule::{Schedule, Watch};
use cluster::Cluster;
use tokio::task::JoinSet;

pub(super) fn start(cluster: &Arc<Cluster>, tasks: &mut JoinSet<()>) {
    let mut schedule = Schedule::new(&cluster.config.data_dir);
    let mut watch = Watch::new(&cluster.config.data_dir);
    let worker = cluster.workers.register("backup");
    let cluster = Arc::clone(cluster);
    tasks.spawn(async move {
        let mut failed_in_epoch = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // Costs far less than the schedule's request for the settings.
            if matches!(cluster.setting(TARGET.name).await, Ok(None)) {
                schedule = Schedule::new(&cluster.config.data_dir);
                continue;
            }
            watch.poll().await;

            let epoch = cluster.uplinks.epoch();
            // A line has failed or returned since the failed run began.
            if failed_in_epoch.take_if(|failed| *failed != epoch).is_some() {
                schedule.retry_now();
            }
            let Some(job) = schedule.due().await else { continue };
            if let Some(cause) = job.reason_to_wait().await {
                let reason = format!("it waits for an unmetered uplink, because {cause}");
                worker.start().fail(&reason);
                schedule.postpone(job, reason).await;
                continue;
            }
            let run = worker.start();
            match schedule.run(job, cluster.clock.confirmed().0).await {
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

const POLL_INTERVAL: Duration = Duration::from_secs(10);
