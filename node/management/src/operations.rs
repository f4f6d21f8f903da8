//! Jobs and statistics. Each node keeps its own, and the node that is asked gathers them from the others.

pub(crate) mod file;
mod history;
mod jobs;

use std::sync::{Arc, Weak};
use std::time::Duration;

use admin::{AdminError, ApprovedJob, Kind};
use admin_api::backup::BackupReport;
use admin_api::backup_destination::{BackupSecrets, Medium};
use admin_api::jobs::{Job, Jobs, Location, StoredBackup};
use admin_api::local::Service;
use admin_api::recovery_file::RecoveryFile;
use admin_api::statistics::{History, NodeResources, Resources};
use admin_client::Client;
use async_trait::async_trait;
use core_types::{BoxFuture, NodeId, feature_level};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::rows::NodeRow;
use transport::{CallError, Class, Handler, Protocol, Refused, RequestError, ServiceId};

use self::file::File;
use self::history::Hours;
use self::jobs::JobList;
use crate::Backend;

/// One node's jobs and statistics.
pub struct Operations {
    node: NodeId,
    /// Weak, like `api`, because the back end holds this.
    backend: Weak<Backend>,
    api: Weak<dyn Service>,
    resources: Mutex<Resources>,
    hours: Mutex<Hours>,
    jobs: Arc<JobList>,
    unsaved_reports: Mutex<Vec<(u64, BackupReport)>>,
    /// What [`REPORTS_FILE`] holds. It is locked while the file is written.
    flushed_reports: tokio::sync::Mutex<Vec<(u64, BackupReport)>>,
}

/// Measures the machine. The CPU's load is that since the previous call.
pub type Measure = Box<dyn FnMut() -> Resources + Send>;

impl Operations {
    /// Reads the node's files and registers the service. Returns the worker, which saves them and ends at shutdown.
    pub async fn open(backend: Arc<Backend>, api: Arc<dyn Service>, measure: Measure) -> BoxFuture<'static, ()> {
        let (node, file) = (backend.cluster.identity.node(), File::new(&backend, "history"));
        let (hours, jobs) = (
            file.load().await,
            JobList::open(File::new(&backend, "jobs"), node).await,
        );
        let reports: Vec<(u64, BackupReport)> = File::new(&backend, REPORTS_FILE).load().await;
        let operations = Arc::new(Self {
            node,
            backend: Arc::downgrade(&backend),
            api: Arc::downgrade(&api),
            resources: Mutex::default(),
            hours: Mutex::new(hours),
            jobs: Arc::new(jobs),
            unsaved_reports: Mutex::new(reports.clone()),
            flushed_reports: tokio::sync::Mutex::new(reports),
        });
        operations.jobs.resume(&backend.cluster, &api).await;
        backend
            .cluster
            .transport
            .register(OperationsProtocol::SERVICE, Arc::<Self>::clone(&operations));
        backend.operations.get_or_init(|| Arc::clone(&operations));
        Box::pin(async move {
            operations.run(&backend, &file, measure).await;
            drop(api);
        })
    }

    async fn run(&self, backend: &Backend, file: &File, mut measure: Measure) {
        let (worker, mut saved) = (backend.cluster.workers.register("statistics"), Hours::default());
        for round in 1u64.. {
            *self.resources.lock() = measure();
            self.jobs.expire_plans(backend.cluster.clock.now().0);
            let stopped = tokio::time::timeout(MEASURE_INTERVAL, backend.cluster.shutdown.stopped()).await;
            let (run, hours) = (worker.start(), self.count(backend));
            if (stopped.is_ok() || round % ROUNDS_PER_SAVE == 0) && hours != saved {
                match file.save(&hours).await {
                    Ok(()) => saved = hours,
                    Err(error) => run.fail(&error),
                }
            }
            if stopped.is_ok() {
                return self.jobs.save_or_warn().await;
            }
            let (directory, now) = (backend.cluster.store.directory(), backend.cluster.clock.now().0);
            let _ = tokio::time::timeout(REPORT_TIMEOUT, admin::save_backup_reports(self, directory, now)).await;
            admin::Operations::flush_reports(self).await;
        }
    }

    /// Brings the current hour up to date.
    fn count(&self, backend: &Backend) -> Hours {
        let (cluster, mut hours) = (&backend.cluster, self.hours.lock());
        let counts = backend.trace.recorder().tally().take_for_history();
        hours.add(cluster.clock.now().0, &counts, cluster.store.blobs().status().bytes);
        hours.clone()
    }

    fn backend(&self) -> Result<Arc<Backend>, AdminError> {
        self.backend
            .upgrade()
            .ok_or_else(|| AdminError::new(Kind::TryAgain, STOPPING))
    }

    /// The node's own admin API, with all rights.
    fn client(&self) -> Result<Client, Refused> {
        let api = self.api.upgrade().ok_or_else(|| Refused::because(STOPPING))?;
        Ok(Client::local(api, admin_api::Caller::system("backup")))
    }

    async fn answer(&self, request: &str) -> Result<String, Refused> {
        let backend = self.backend().map_err(Refused::because)?;
        let json = match serde_json::from_str(request).map_err(Refused::because)? {
            Request::Resources => serde_json::to_string(&*self.resources.lock()),
            Request::History(now) => serde_json::to_string(&self.count(&backend).history(now)),
            Request::Jobs => serde_json::to_string(&self.jobs.list()),
            Request::Job(id) => serde_json::to_string(&self.jobs.find(&id)),
            Request::Cancel(id) => serde_json::to_string(&self.jobs.cancel(&id)),
            Request::Start(job) => {
                let api = self.api.upgrade().ok_or_else(|| Refused::because(STOPPING))?;
                serde_json::to_string(&self.jobs.start(&backend.cluster, api, *job).await.map_err(Refused)?)
            }
            Request::TestTarget(location, is_scheduled) => {
                let test = backup::target::test(self.client()?, location, is_scheduled);
                let tested = tokio::time::timeout(LIST_TIMEOUT, test).await;
                let tested = tested.map_err(|_| Refused::because("the target did not answer in time"))?;
                serde_json::to_string(&tested.err().map(|failure| failure.message))
            }
            Request::Medium(folder) => {
                let medium = backup::disks::medium(folder.as_ref(), &backend.cluster.config.data_dir);
                let medium = tokio::time::timeout(LIST_TIMEOUT, medium).await;
                let medium = medium.map_err(|_| Refused::because("the target did not answer in time"))?;
                serde_json::to_string(&medium.map_err(|failure| Refused::because(failure.message))?)
            }
            Request::Backups(location) => {
                let listed = tokio::time::timeout(LIST_TIMEOUT, backup::job::list(self.client()?, location)).await;
                let listed = listed.map_err(|_| Refused::because("the target did not answer in time"))?;
                serde_json::to_string(&listed.map_err(Refused::because)?)
            }
        };
        json.map_err(Refused::because)
    }

    async fn exchange(&self, node: NodeId, request: &Request, timeout: Duration) -> Result<String, AdminError> {
        let (backend, request) = (self.backend()?, serde_json::to_string(request).map_err(invalid)?);
        let refused = |reason: String| AdminError::new(Kind::NotAllowed, reason);
        if node == self.node {
            return Box::pin(self.answer(&request))
                .await
                .map_err(|Refused(reason)| refused(reason));
        }
        let transport = backend.cluster.transport.as_ref();
        let silent = || AdminError::new(Kind::Unreachable, format!("node {node} does not answer"));
        let peers = transport.peers_status();
        if peers
            .iter()
            .any(|peer| peer.node == node && !peer.connected && peer.via_relay.is_none())
        {
            return Err(silent());
        }
        let answer = OperationsProtocol::call(transport, node, Class::Store, &request, timeout).await;
        answer.map_err(|error| match error {
            RequestError::Call(CallError::Refused(reason)) => refused(reason),
            RequestError::Starting(_) => refused(format!("node {node} is starting, or runs version 0.1")),
            _ => silent(),
        })
    }

    async fn ask<R: DeserializeOwned>(&self, node: NodeId, request: Request) -> Result<R, AdminError> {
        serde_json::from_str(&self.exchange(node, &request, TIMEOUT).await?).map_err(invalid)
    }

    /// Every member, with its answer if it gave one in time.
    async fn gather<R: DeserializeOwned>(&self, request: Request) -> Result<Vec<(NodeRow, Option<R>)>, AdminError> {
        let backend = self.backend()?;
        let rows = backend.cluster.store.directory().query(|reader| reader.nodes()).await?;
        let answers = join_all(rows.iter().map(|row| self.exchange(row.node, &request, GATHER_TIMEOUT))).await;
        let answers = answers
            .into_iter()
            .map(|answer| serde_json::from_str(&answer.ok()?).ok());
        Ok(rows.into_iter().zip(answers).collect())
    }
}

#[async_trait]
impl admin::Operations for Operations {
    fn node(&self) -> NodeId {
        self.node
    }

    async fn resources(&self) -> Result<Vec<NodeResources>, AdminError> {
        let answers = self.gather(Request::Resources).await?.into_iter();
        let nodes = answers.map(|(row, resources)| NodeResources {
            node: row.node.0,
            name: row.name,
            resources,
        });
        Ok(nodes.collect())
    }

    async fn history(&self) -> Result<History, AdminError> {
        let now = self.backend()?.cluster.clock.now().0;
        let mut sum = Hours::default().history(now);
        for (row, answer) in self.gather::<History>(Request::History(now)).await? {
            match answer {
                Some(share) => history::add_node(&mut sum, &share),
                None => sum.missing_nodes.push(row.name),
            }
        }
        Ok(sum)
    }

    async fn jobs(&self) -> Result<Jobs, AdminError> {
        let answers = self.gather::<Vec<Job>>(Request::Jobs).await?;
        let complete = answers.iter().all(|(_, jobs)| jobs.is_some());
        let mut jobs: Vec<Job> = answers.into_iter().filter_map(|(_, jobs)| jobs).flatten().collect();
        jobs.sort_by_key(|job| std::cmp::Reverse(job.started));
        Ok(Jobs { jobs, complete })
    }

    async fn job(&self, node: NodeId, id: String) -> Result<Option<Job>, AdminError> {
        self.ask(node, Request::Job(id)).await
    }

    async fn start(&self, node: NodeId, job: ApprovedJob) -> Result<Job, AdminError> {
        self.ask(node, Request::Start(Box::new(job))).await
    }

    async fn cancel(&self, node: NodeId, id: String) -> Result<(), AdminError> {
        self.ask::<bool>(node, Request::Cancel(id)).await.map(drop)
    }

    async fn backups(&self, node: NodeId, location: Location) -> Result<Vec<StoredBackup>, AdminError> {
        self.ask(node, Request::Backups(location)).await
    }

    async fn test_target(
        &self,
        node: NodeId,
        location: Location,
        is_scheduled: bool,
    ) -> Result<Option<String>, AdminError> {
        let level = self.backend()?.cluster.store.groups().level().await;
        if node != self.node && !level.is_ok_and(|level| level >= feature_level::BACKUP_TARGET_TEST) {
            let text = format!("node {node} uses it, and can be asked only after `everpost cluster upgrade`");
            return Err(AdminError::new(Kind::NotAllowed, text));
        }
        self.ask(node, Request::TestTarget(location, is_scheduled)).await
    }

    async fn backup_disks(&self) -> Result<Vec<String>, AdminError> {
        let disks = backup::disks::list(&self.backend()?.cluster.config.data_dir);
        disks
            .await
            .map_err(|failure| AdminError::new(Kind::Failed, failure.message))
    }

    async fn medium(&self, node: NodeId, folder: String) -> Result<Medium, AdminError> {
        self.ask(node, Request::Medium(folder)).await
    }

    async fn prepare_destination(&self, location: Location, secrets: BackupSecrets) -> Result<(), AdminError> {
        match tokio::time::timeout(LIST_TIMEOUT, backup::target::prepare(location, secrets)).await {
            Ok(result) => result.map_err(|failure| AdminError::new(Kind::Usage, failure.message)),
            Err(_) => Err(AdminError::new(Kind::TryAgain, "the target did not answer in time")),
        }
    }

    async fn recovery_file(&self) -> Result<RecoveryFile, AdminError> {
        let backend = self.backend()?;
        let recovery = backend.cluster.store.directory().recovery().await?;
        let client = self
            .client()
            .map_err(|Refused(reason)| AdminError::new(Kind::TryAgain, reason))?;

        let file = backup::recovery_file::collect(client, recovery.tier_access).await;
        file.map_err(|failure| AdminError::new(Kind::Usage, failure.message))
    }

    fn unsaved_reports(&self) -> &Mutex<Vec<(u64, BackupReport)>> {
        &self.unsaved_reports
    }

    async fn flush_reports(&self) {
        let Ok(backend) = self.backend() else { return };
        let mut flushed = self.flushed_reports.lock().await;
        let reports = self.unsaved_reports.lock().clone();
        if reports == *flushed {
            return;
        }
        let level = backend.cluster.store.groups().level().await;
        if level.is_ok_and(|level| level >= feature_level::BACKUP_RESULTS_FILE) {
            match File::new(&backend, REPORTS_FILE).save(&reports).await {
                Ok(()) => *flushed = reports,
                Err(error) => tracing::debug!(error, "the results of backups are not saved yet"),
            }
        }
    }
}

struct OperationsProtocol;

/// Both messages are JSON, so that later versions can add fields.
impl Protocol for OperationsProtocol {
    type Request = String;
    type Response = String;
    const SERVICE: ServiceId = ServiceId(50);
    const VERSION: u8 = 1;
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    Resources,
    /// Up to the asking node's time, so that all answers have the same hours.
    History(u64),
    Jobs,
    Job(String),
    Start(Box<ApprovedJob>),
    Cancel(String),
    Backups(Location),
    /// With whether it is the target of the schedule.
    TestTarget(Location, bool),
    /// Of this folder.
    Medium(String),
}

impl Handler<OperationsProtocol> for Operations {
    async fn handle(&self, _: NodeId, request: String) -> Result<String, Refused> {
        self.answer(&request).await
    }
}

transport::impl_service!(Operations, OperationsProtocol);

fn invalid(error: serde_json::Error) -> AdminError {
    AdminError::new(Kind::Failed, format!("invalid message between nodes: {error}"))
}

const REPORTS_FILE: &str = "backup-results";
const STOPPING: &str = "the node is stopping";
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);
/// A crash loses at most a minute of the history.
const ROUNDS_PER_SAVE: u64 = 12;
/// How long a page waits for a node that still seems connected.
const GATHER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a round waits for the quorum that saves the results of backups.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const LIST_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(25);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_the_results_of_backups_keep_their_keys() {
        fixtures::v7!().check_json_type::<Request>("operations-request");
        fixtures::v7!().check_json_type::<Vec<(u64, BackupReport)>>("backup-results");
    }
}
