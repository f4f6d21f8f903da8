//! `bootstrap.restore_file`: the first node of a new cluster runs the restore as a job, until that has ended.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use admin_api::endpoints;
use admin_api::jobs::{Job, JobState};
use admin_client::{Client, Failure};
use cluster::Cluster;

use super::POLL_INTERVAL;

/// Does nothing in a cluster that is in use, so the option may stay and its file may go.
pub(super) async fn run(cluster: Arc<Cluster>, path: PathBuf) {
    if cluster.identity.node().0 != 1 {
        return;
    }

    let client = Client::of_node(&cluster.config.data_dir);
    loop {
        match is_due(&cluster).await {
            Some(true) => {}
            Some(false) => return,
            None => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
        }

        let error = match run_job(&client, &path).await {
            Ok(job) if job.state == JobState::Failed => job.output.last().cloned().unwrap_or_default(),
            Ok(job) => {
                let output = job.output.join(" | ");
                tracing::info!(
                    state = job.state.as_str(),
                    output,
                    "the job for bootstrap.restore_file has ended"
                );
                return;
            }
            Err(failure) => failure.message,
        };
        tracing::error!(error, "the restore from bootstrap.restore_file failed, and is retried");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// `None` while the directory cannot answer.
async fn is_due(cluster: &Cluster) -> Option<bool> {
    let directory = cluster.store.directory();
    directory.confirm().await.ok()?;
    Some(directory.recovery().await.ok()?.is_unfinished || directory.domains().await.ok()?.is_empty())
}

async fn run_job(client: &Client, path: &Path) -> Result<Job, Failure> {
    let file = backup::recovery_file::read(path)?;
    let mut job = client.send(endpoints::START_RECOVERY, &file).await?;
    tracing::info!(job = job.id, "restoring from bootstrap.restore_file");

    while job.state == JobState::Running {
        tokio::time::sleep(POLL_INTERVAL).await;
        job = client.call(endpoints::JOB.at(&job.id)).await?;
    }
    Ok(job)
}

const RETRY_PAUSE: Duration = Duration::from_secs(30);
