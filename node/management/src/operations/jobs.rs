//! The running and recent jobs of this node. The list survives a restart, but a running job does not,
//! except the rolling restart that caused it.

mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::ApprovedJob;
use admin_api::jobs::{Job, JobState, NewJob};
use admin_api::local::Service;
use admin_api::{Authority, Caller};
use admin_client::{Client, maintenance, output, run_job};
use backup::job::Task;
use cluster::Cluster;
use core_types::{BoxFuture, NodeId};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::stored::{RestartStep, StoredJob};
use super::file::File;

/// Returns whether the job has succeeded.
type Work = BoxFuture<'static, std::io::Result<bool>>;

pub(super) struct JobList {
    /// The oldest comes first.
    jobs: Mutex<Vec<StoredJob>>,
    /// By the ids of the running jobs. Dropping one cancels its job.
    running: Mutex<BTreeMap<String, oneshot::Sender<()>>>,
    file: tokio::sync::Mutex<File>,
}

impl JobList {
    pub(super) async fn open(file: File, node: NodeId) -> Self {
        let mut jobs: Vec<StoredJob> = file.load().await;
        jobs.iter_mut().for_each(|stored| stored.recover(node));
        Self {
            jobs: jobs.into(),
            running: Mutex::default(),
            file: file.into(),
        }
    }

    /// All jobs, each with its last line only.
    pub(super) fn list(&self) -> Vec<Job> {
        let mut jobs: Vec<Job> = self.jobs.lock().iter().map(|stored| stored.job.clone()).collect();
        for job in &mut jobs {
            job.output = job.output.pop().into_iter().collect();
        }
        jobs
    }

    pub(super) fn find(&self, id: &str) -> Option<Job> {
        let jobs = self.jobs.lock();
        jobs.iter().map(|stored| &stored.job).find(|job| job.id == id).cloned()
    }

    /// Forgets the plans of maintenance that are too old to be confirmed.
    pub(super) fn expire_plans(&self, now: u64) {
        let is_old = |ended: u64| now.saturating_sub(ended) > PLAN_LIFETIME_MILLIS;
        let is_plan = |job: &Job| job.request.dry_run && job.request.kind.is_maintenance();
        self.jobs
            .lock()
            .retain(|StoredJob { job, .. }| !(is_plan(job) && job.ended.is_some_and(is_old)));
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
            recovery,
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
        let client = Client::local(api, Caller { authority, ..caller });
        let print = self.printer(&id);
        let work = if request.kind.is_maintenance() {
            let on_restart = self.restart_recorder(&id, cluster.identity.node());
            run_job(print, move || maintenance::run(client, request, on_restart))
        } else {
            let is_for_tenant = job.tenant.is_some();
            Task {
                client,
                request,
                location,
                is_for_tenant,
                recovery,
            }
            .run(print)
        };
        self.spawn(cluster, id, work).await;
        Ok(job)
    }

    /// Continues the rolling restarts that have restarted this node. Call it before any job starts.
    pub(super) async fn resume(self: &Arc<Self>, cluster: &Cluster, api: &Arc<dyn Service>) {
        let (node, jobs) = (cluster.identity.node().0, self.list());
        for job in jobs.into_iter().filter(|job| job.state == JobState::Running) {
            let client = Client::local(Arc::clone(api), Caller::system("restart"));
            let print = self.printer(&job.id);
            let work = run_job(print, move || maintenance::resume_restart(client, node, job.request));
            self.spawn(cluster, job.id, work).await;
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
            list.update(&id, |StoredJob { job, .. }| {
                (job.state, job.ended) = (state, Some(clock.now().0))
            });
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
        Box::new(move |text| list.update(&id, |stored| print(&mut stored.job, text)))
    }

    /// Records when a job restarts its own node. The list is saved as the node stops.
    fn restart_recorder(self: &Arc<Self>, id: &str, own: NodeId) -> Box<maintenance::OnRestart> {
        let (list, id) = (Arc::clone(self), id.to_owned());
        Box::new(move |node| {
            if node == own.0 {
                list.update(&id, |stored| stored.restart_step = Some(RestartStep::Restarting));
            }
        })
    }

    async fn run(&self, id: &str, work: Work) -> JobState {
        match work.await {
            Ok(true) => return JobState::Done,
            Ok(false) => {}
            Err(error) => self.update(id, |stored| {
                print(&mut stored.job, &format!("the job cannot run: {error}"))
            }),
        }
        JobState::Failed
    }

    fn update(&self, id: &str, change: impl FnOnce(&mut StoredJob)) {
        if let Some(stored) = self.jobs.lock().iter_mut().find(|stored| stored.job.id == id) {
            change(stored);
        }
    }
}

/// Adds a job if it may run beside the others, and forgets the oldest one that has ended.
fn admit(jobs: &mut Vec<StoredJob>, new: &Job) -> Result<(), String> {
    let all = jobs.iter().map(|stored| &stored.job);
    let running = all.filter(|job| job.state == JobState::Running);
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
        && let Some(oldest) = jobs.iter().position(|stored| stored.job.state != JobState::Running)
    {
        jobs.remove(oldest);
    }
    jobs.push(StoredJob::new(new.clone()));
    Ok(())
}

/// Appends to the output. Of a long one, the start with the plan and the end with the result stay.
fn print(job: &mut Job, text: &str) {
    for line in text.lines() {
        let mut line = output::visible(line);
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
