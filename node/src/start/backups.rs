//! Runs the node's part in scheduled backups, as a client of its own admin socket.

use std::time::Duration;

use backup::schedule::Schedule;
use cluster::Cluster;
use tokio::task::JoinSet;

pub(super) fn start(cluster: &Cluster, tasks: &mut JoinSet<()>) {
    let mut schedule = Schedule::new(&cluster.config.data_dir);
    let worker = cluster.workers.register("backup");
    tasks.spawn(async move {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Some(job) = schedule.due().await else { continue };
            let run = worker.start();
            match schedule.run(job).await {
                Ok(summary) => tracing::info!("{summary}"),
                Err(error) => {
                    tracing::warn!(%error, "the scheduled backup failed");
                    run.fail(&error);
                }
            }
        }
    });
}

const POLL_INTERVAL: Duration = Duration::from_secs(10);
