//! `bootstrap.restore_file`: the first node of a new cluster runs the restore as a job, until that has ended.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use admin_api::endpoints;
use admin_api::jobs::{Job, JobState};
use admin_api::recovery_file::NewRecovery;
use admin_client::{Client, Failure};
use cluster::Cluster;

use super::POLL_INTERVAL;

/// Does nothing in a cluster that is in use, so the option may stay and its file may go.
pub(super) async fn run(cluster: Arc<Cluster>, path: PathBuf) {
    if cluster.identity.node().0 != 1 {
        return;
    }

    let client = Client::of_node(&cluster.config.data_dir);
    let mut pause = FIRST_PAUSE;
    loop {
        match is_due(&cluster).await {
            Some(true) => {}
            Some(false) => return,
            None => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
        }

        let error = match run_job(&client, &path, &cluster.config.bootstrap).await {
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
        if is_due(&cluster).await == Some(false) {
            tracing::error!(error, "the job for bootstrap.restore_file has ended with an error");
            return;
        }

        let pause_seconds = pause.as_secs();
        tracing::error!(
            error,
            pause_seconds,
            "the restore from bootstrap.restore_file failed, and is retried"
        );
        tokio::time::sleep(pause).await;
        pause = next_pause(pause);
    }
}

/// Each attempt may read the whole backup.
fn next_pause(pause: Duration) -> Duration {
    (pause * 2).min(LONGEST_PAUSE)
}

/// `None` while the directory cannot answer.
async fn is_due(cluster: &Cluster) -> Option<bool> {
    let directory = cluster.store.directory();
    directory.confirm().await.ok()?;
    Some(directory.recovery().await.ok()?.is_unfinished || directory.domains().await.ok()?.is_empty())
}

async fn run_job(client: &Client, path: &Path, section: &config::Bootstrap) -> Result<Job, Failure> {
    let request = NewRecovery {
        file: backup::recovery_file::read(path)?,
        id: section.restore_id.clone(),
        skip_corrupt: section.restore_skip_corrupt,
        trial: section.restore_trial,
    };
    let mut job = client.send(endpoints::START_RECOVERY, &request).await?;
    tracing::info!(job = job.id, "restoring from bootstrap.restore_file");

    while job.state == JobState::Running {
        tokio::time::sleep(POLL_INTERVAL).await;
        job = client.call(endpoints::JOB.at(&job.id)).await?;
    }
    Ok(job)
}

const FIRST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_an_hour() {
        let pauses = std::iter::successors(Some(FIRST_PAUSE), |pause| Some(next_pause(*pause)));
        let seconds = Vec::from_iter(pauses.take(9).map(|pause| pause.as_secs()));
        assert_eq!(seconds, [30, 60, 120, 240, 480, 960, 1920, 3600, 3600]);
    }
}
