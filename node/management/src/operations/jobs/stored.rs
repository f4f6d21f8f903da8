//! A job in the file `jobs`, and what becomes of it when the node starts.

use admin_api::jobs::{Job, JobKind, JobState};
use core_types::NodeId;
use serde::{Deserialize, Serialize};

use super::print;

/// A job and its progress. Version 0.12 reads the same object as a [`Job`], and ignores the step.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StoredJob {
    #[serde(flatten)]
    pub(super) job: Job,
    /// Only a rolling restart has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) restart_step: Option<RestartStep>,
}

/// How far a rolling restart is with the node that runs it. That node restarts last.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RestartStep {
    /// The node has not been told to restart.
    Pending,
    /// The node has been told to restart, so its next process resumes the job.
    Restarting,
    /// A new process has resumed the job.
    Resumed,
}

impl StoredJob {
    pub(super) fn new(job: Job) -> Self {
        let restart_step = (job.request.kind == JobKind::Restart).then_some(RestartStep::Pending);
        Self { job, restart_step }
    }

    /// Sets the state of a job that was running when `node` stopped.
    pub(super) fn recover(&mut self, node: NodeId) {
        let job = &mut self.job;
        if job.state != JobState::Running {
            return;
        }
        match self.restart_step.or_else(|| migrate_step_from_0_12(job, node)) {
            None | Some(RestartStep::Pending) => job.state = JobState::Interrupted,
            Some(RestartStep::Restarting) => {
                self.restart_step = Some(RestartStep::Resumed);
                let version = env!("CARGO_PKG_VERSION");
                print(job, &format!("node {node}: serving, version {version}"));
            }
            Some(RestartStep::Resumed) => {
                job.state = JobState::Failed;
                print(job, &format!("node {node} has stopped and started again: see its log"));
            }
        }
    }
}

/// Versions up to 0.12 store no step, and look for these lines of the output instead.
fn migrate_step_from_0_12(job: &Job, node: NodeId) -> Option<RestartStep> {
    if job.request.kind != JobKind::Restart || !job.output.contains(&format!("node {node}: restarting")) {
        return None;
    }
    let serving = format!("node {node}: serving");
    match job.output.iter().any(|line| line.starts_with(&serving)) {
        true => Some(RestartStep::Resumed),
        false => Some(RestartStep::Restarting),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 has updated node 2, and stops for its own update.
    const FILE_OF_0_12: &str = r#"[{"id":"1-5f0c2a9e","request":{"kind":"restart","target":null,"location":null,
        "scope":null,"at":null,"mailbox":null,"into":null,"user":null,"password":null,"update":true,"force":false,
        "dry_run":false},"started_by":"ann@example.org","tenant":null,"started":1798761600000,"ended":null,
        "state":"running","output":["node 2: restarting","node 2: serving, version 0.13.0","node 1: restarting"]}]"#;

    /// Starts a node with this file, and returns the job's state and the file that the node saves.
    fn start(node: u64, file: &str) -> (JobState, String) {
        let mut jobs: Vec<StoredJob> = serde_json::from_str(file).unwrap();
        jobs[0].recover(NodeId(node));
        (jobs[0].job.state, serde_json::to_string(&jobs).unwrap())
    }

    #[test]
    fn an_update_that_0_12_began_resumes_once() {
        let (state, saved) = start(1, FILE_OF_0_12);
        assert_eq!(state, JobState::Running);
        assert_eq!(start(1, &saved).0, JobState::Failed);
        assert_eq!(start(2, FILE_OF_0_12).0, JobState::Failed);
        assert_eq!(start(3, FILE_OF_0_12).0, JobState::Interrupted);
    }

    #[test]
    fn the_step_decides_whatever_was_printed() {
        let at = |step| FILE_OF_0_12.replace(r#""state""#, &format!(r#""restart_step":"{step}","state""#));
        assert_eq!(start(1, &at("pending")).0, JobState::Interrupted);
        assert_eq!(start(3, &at("restarting")).0, JobState::Running);
        assert_eq!(start(3, &at("resumed")).0, JobState::Failed);
    }

    #[test]
    fn version_0_12_reads_a_file_with_a_step() {
        let jobs: Vec<Job> = serde_json::from_str(FILE_OF_0_12).unwrap();
        let saved = serde_json::to_string(&[StoredJob::new(jobs[0].clone())]).unwrap();
        assert!(saved.contains("restart_step"));
        assert_eq!(serde_json::from_str::<Vec<Job>>(&saved).unwrap(), jobs);
    }
}
