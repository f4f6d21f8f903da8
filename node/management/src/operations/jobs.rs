//! The running and recent jobs of this node. The list survives a restart, but a running job does not,
//! except the rolling restart that caused it.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::ApprovedJob;
use admin_api::jobs::{Job, JobKind, JobState, NewJob};
use admin_api::local::Service;
use admin_api::{Authority, Caller};
use admin_client::Client;
use backup::job::Task;
use cluster::Cluster;
use core_types::{BoxFuture, NodeId};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::file::File;

/// Returns whether the job has succeeded.
type Work = BoxFuture<'static, std::io::Result<bool>>;

pub(super) struct JobList {
    /// The oldest comes first.
    jobs: Mutex<Vec<Job>>,
    /// By the ids of the running jobs. Dropping one cancels its job.
    running: Mutex<BTreeMap<String, oneshot::Sender<()>>>,
    file: tokio::sync::Mutex<File>,
}

impl JobList {
    pub(super) async fn open(file: File, node: NodeId) -> Self {
        let mut jobs: Vec<Job> = file.load().await;
        for job in jobs.iter_mut().filter(|job| job.state == JobState::Running) {
            job.state = JobState::Interrupted;
            // A rolling restart ends with the node that runs it. After a further start, the node has not stayed up.
            if job.request.kind == JobKind::Restart
                && job.output.contains(&admin_client::maintenance::restarting(node.0))
            {
                let serving = format!("node {node}: serving");
                if job.output.iter().any(|line| line.starts_with(&serving)) {
                    job.state = JobState::Failed;
                    print(job, &format!("node {node} has stopped and started again: see its log"));
                } else {
                    job.state = JobState::Running;
                    print(job, &format!("{serving}, version {}", env!("CARGO_PKG_VERSION")));
                }
            }
        }
        Self {
            jobs: jobs.into(),
            running: Mutex::default(),
            file: file.into(),
        }
    }

    /// All jobs, each with its last line only.
    pub(super) fn list(&self) -> Vec<Job> {
        let mut jobs = self.jobs.lock().clone();
        for job in &mut jobs {
            job.output = job.output.pop().into_iter().collect();
        }
        jobs
    }

    pub(super) fn find(&self, id: &str) -> Option<Job> {
        self.jobs.lock().iter().find(|job| job.id == id).cloned()
    }

    /// Forgets the plans of maintenance that are too old to be confirmed.
    pub(super) fn expire_plans(&self, now: u64) {
        let is_old = |ended: u64| now.saturating_sub(ended) > PLAN_LIFETIME_MILLIS;
        let is_plan = |job: &Job| job.request.dry_run && job.request.kind.is_maintenance();
        self.jobs
            .lock()
            .retain(|job| !(is_plan(job) && job.ended.is_some_and(is_old)));
    }

    /// Returns whether the job was running.
    pub(super) fn cancel(&self, id: &str) -> bool {
        self.running.lock().remove(id).is_some()
    }

    pub(super) async fn start(
        self: &Arc<Self>,
        cluster: &Cluster,
        api: Arc<dyn Service>,
        approved: ApprovedJob,
    ) -> Result<Job, String> {
        let ApprovedJob {
            request,
            location,
            caller,
            tenant,
        } = approved;
        let id = format!(
            "{}-{:08x}",
            cluster.identity.node().0,
            u32::from_le_bytes(cluster.entropy.bytes())
        );
        let job = Job {
            id: id.clone(),
            request: NewJob {
                password: None,
                ..request.clone()
            },
            started_by: caller.name.clone(),
            tenant,
            started: cluster.clock.now().0,
            ended: None,
            state: JobState::Running,
            output: Vec::new(),
        };
        admit(&mut self.jobs.lock(), &job)?;
        let authority = Authority::CLUSTER_OWNER;
        let task = Task {
            client: Client::local(api, Caller { authority, ..caller }),
            request,
            location,
            is_for_tenant: job.tenant.is_some(),
        };
        let work = task.run(self.printer(&id));
        self.spawn(cluster, id, work).await;
        Ok(job)
    }

    /// Continues the rolling restarts that have restarted this node. Call it before any job starts.
    pub(super) async fn resume(self: &Arc<Self>, cluster: &Cluster, api: &Arc<dyn Service>) {
        let (node, jobs) = (cluster.identity.node().0, self.list());
        for job in jobs.into_iter().filter(|job| job.state == JobState::Running) {
            let client = Client::local(Arc::clone(api), Caller::system("restart"));
            let print = self.printer(&job.id);
            let work = admin_client::on_thread(move || {
                Box::pin(async move {
                    admin_client::output::capture(print);
                    let outcome = admin_client::maintenance::resume_restart(client, node, job.request).await;
                    outcome
                        .inspect_err(|failure| admin_client::output::note(&failure.message))
                        .is_ok()
                })
            });
            self.spawn(cluster, job.id, Box::pin(work)).await;
        }
    }

    async fn spawn(self: &Arc<Self>, cluster: &Cluster, id: String, work: Work) {
        let (cancel, cancelled) = oneshot::channel();
        self.running.lock().insert(id.clone(), cancel);
        let (list, clock, shutdown) = (Arc::clone(self), Arc::clone(&cluster.clock), cluster.shutdown.clone());
        tokio::spawn(async move {
            let state = tokio::select! {
                biased;
                () = shutdown.stopped() => return,
                _ = cancelled => JobState::Cancelled,
                state = list.run(&id, work) => state,
            };
            tracing::info!(job = id, state = state.as_str(), "job ended");
            list.running.lock().remove(&id);
            list.update(&id, |job| (job.state, job.ended) = (state, Some(clock.now().0)));
            list.save_or_warn().await;
        });
        self.save_or_warn().await;
    }

    /// A full disk must not prevent a backup, so a failure is only logged.
    pub(super) async fn save_or_warn(&self) {
        let file = self.file.lock().await;
        let jobs = self.jobs.lock().clone();
        if !jobs.is_empty()
            && let Err(error) = file.save(&jobs).await
        {
            tracing::warn!(error, "the list of jobs is not saved");
        }
    }

    fn printer(self: &Arc<Self>, id: &str) -> Box<dyn Fn(&str) + Send> {
        let (list, id) = (Arc::clone(self), id.to_owned());
        Box::new(move |text| list.update(&id, |job| print(job, text)))
    }

    async fn run(&self, id: &str, work: Work) -> JobState {
        match work.await {
            Ok(true) => return JobState::Done,
            Ok(false) => {}
            Err(error) => self.update(id, |job| print(job, &format!("the job cannot run: {error}"))),
        }
        JobState::Failed
    }

    fn update(&self, id: &str, change: impl FnOnce(&mut Job)) {
        if let Some(job) = self.jobs.lock().iter_mut().find(|job| job.id == id) {
            change(job);
        }
    }
}

/// Adds a job if it may run beside the others, and forgets the oldest one that has ended.
fn admit(jobs: &mut Vec<Job>, new: &Job) -> Result<(), String> {
    let running = jobs.iter().filter(|job| job.state == JobState::Running);
    if running
        .clone()
        .any(|job| (job.request.kind, &job.request.scope) == (new.request.kind, &new.request.scope))
    {
        return Err("such a job is running already: wait for it, or cancel it".to_owned());
    }
    // Tenants cannot use up the owner's share, nor backups that of a failover.
    let share = |job: &Job| (job.tenant.is_some(), job.request.kind.is_maintenance());
    if running.filter(|job| share(job) == share(new)).count() >= RUNNING_MAX {
        return Err("the node runs too many jobs: try again when one has ended".to_owned());
    }
    if jobs.len() >= JOBS_KEPT
        && let Some(oldest) = jobs.iter().position(|job| job.state != JobState::Running)
    {
        jobs.remove(oldest);
    }
    jobs.push(new.clone());
    Ok(())
}

/// Appends to the output. Of a long one, the start with the plan and the end with the result stay.
fn print(job: &mut Job, text: &str) {
    for line in text.lines() {
        let mut line = admin_client::output::visible(line);
        line.truncate(line.floor_char_boundary(LINE_BYTES_MAX));
        job.output.push(line);
        if job.output.len() > LINES_KEPT {
            job.output
                .splice(LINES_KEPT / 4..LINES_KEPT / 4 + 2, ["...".to_owned()]);
        }
    }
}

/// What a removal or failover would lose changes with the state of the cluster.
const PLAN_LIFETIME_MILLIS: u64 = 15 * 60 * 1000;
/// The running jobs of each share. A job takes a thread, and memory for a few batches of messages.
const RUNNING_MAX: usize = 4;
/// Together these keep the output of all jobs below 6 MB.
const JOBS_KEPT: usize = 50;
const LINES_KEPT: usize = 200;
const LINE_BYTES_MAX: usize = 600;
