//! Recovers a site that was restored from snapshots or copies of its disks.
//!
//! A node that is fenced, has a diverged replica or has the file [`RESTORED`] asks all nodes for their replicas. For
//! each group that needs it, one coordinator closes the older replicas and has the newest start a new incarnation, which
//! skips the lost UIDs. The closed replicas rejoin by the ordinary repair, and merge what only they have. Their marks are
//! durable, so an interrupted recovery resumes.
//!
//! Not here: detecting an older image (`membership::fence`).

mod loss;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use admin_types as api;
use core_types::{DiskError, GroupId, NodeId, feature_level};
use futures_util::future::join_all;
use parking_lot::Mutex;
use raft::images::{LastResort, OLDER_IMAGE};
use raft::log::GroupKey;
use raft::survivor::RecoverError;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use transport::{Class, Handler, Peers as _, Protocol, Refused, RequestError, Rpc as _, ServiceId};

use self::plan::{Recovery, Report, Survey};
use crate::error::{Blocked, ClusterError};
use crate::{Cluster, files, upgrade};

/// An empty file in the data directory. `cluster restored` creates it, and the node removes it after the recovery.
pub const RESTORED: &str = "restored";

/// This node's part in a rollback.
#[derive(Debug, Default)]
pub struct Rollback {
    state: Mutex<State>,
    wake: Notify,
}

/// Why a step of the recovery failed.
#[derive(Debug, thiserror::Error)]
enum RollbackError {
    #[error("cannot inspect this node's replicas")]
    NoOwnReport,
    #[error("node {0} is unreachable")]
    Unreachable(NodeId),
    #[error("node {0}: {1}")]
    Request(NodeId, RequestError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Recover(#[from] RecoverError),
    #[error(transparent)]
    File(#[from] files::FileError),
    #[error("cannot record the loss in the directory: {0}")]
    Record(#[from] directory::RecordError),
    #[error("cannot record the loss in the directory: it does not answer")]
    RecordTimeout(#[from] tokio::time::error::Elapsed),
}

#[derive(Debug, Default)]
struct State {
    started: Option<Instant>,
    /// The file [`RESTORED`] exists.
    is_declared: bool,
    /// The fence has closed this node's replicas, and it is not settled yet whether the whole site was restored.
    is_suspect: bool,
    /// The file [`files::ROLLED_BACK`] exists.
    has_unrecorded_loss: bool,
    /// When this node recovered each group.
    recovered: BTreeMap<GroupId, Instant>,
    problem: Option<String>,
}

impl Rollback {
    /// What the recovery is doing or waiting for.
    pub fn problem(&self) -> Option<String> {
        self.state.lock().problem.clone()
    }

    fn is_pending(&self) -> bool {
        let state = self.state.lock();
        state.is_declared || state.is_suspect
    }

    /// Whether a recovery may have lost mail, and the directory has no record of that yet.
    pub fn has_unrecorded_loss(&self) -> bool {
        self.state.lock().has_unrecorded_loss
    }

    /// The record waits for the end of the recovery, which may replace the directory's incarnation.
    fn has_loss_to_record(&self) -> bool {
        !self.is_pending() && self.has_unrecorded_loss()
    }

    fn report(&self, problem: Option<String>) {
        let mut state = self.state.lock();
        if problem.is_some() && problem != state.problem {
            tracing::warn!(problem, "recovery from older disk images");
        }
        state.problem = problem;
    }
}

/// Called when the fence has closed this node's replicas. A lost or corrupt log is no sign of a restore.
pub(crate) async fn note_fenced(cluster: &Cluster) {
    if is_enabled(cluster) && cluster.groups.has_fenced_replicas().await {
        cluster.repairs.rollback.state.lock().is_suspect = true;
        cluster.repairs.rollback.wake.notify_one();
    }
}

/// Called before the node meets its peers, which must find the service.
pub(crate) async fn start(cluster: &Arc<Cluster>, tasks: &mut JoinSet<()>) {
    cluster.repairs.rollback.state.lock().started = Some(Instant::now());
    read_marks(cluster).await;
    note_fenced(cluster).await;
    cluster
        .transport
        .register(ServiceId::ROLLBACK, Arc::new(RollbackService(Arc::clone(cluster))));
    tasks.spawn(run(Arc::clone(cluster)));
}

/// Delays a node's start, up to a timeout, while a node of its site has a recovery pending. The groups may be about to
/// skip UIDs.
pub(crate) async fn until_settled(cluster: &Arc<Cluster>) {
    let deadline = Instant::now() + START_TIMEOUT;
    while is_enabled(cluster) && Instant::now() < deadline {
        let mut nodes = cluster.fence.checked_by();
        nodes.retain(|node| !cluster.members.is_remote(*node));
        nodes.insert(cluster.identity.node());
        let asked = nodes
            .into_iter()
            .map(|node| call(cluster, node, Request::IsPending, POLL_INTERVAL));
        let is_pending = |response: &Result<_, _>| matches!(response, Ok(Response::IsPending(true)));
        if !join_all(asked).await.iter().any(is_pending) {
            return;
        }
        sleep(POLL_INTERVAL / 4).await;
    }
}

fn is_enabled(cluster: &Cluster) -> bool {
    upgrade::stored_level(cluster.disk.as_ref()) >= Some(feature_level::ROLLBACK_RECOVERY)
}

/// Checks whether the files [`RESTORED`] and [`files::ROLLED_BACK`] exist.
async fn read_marks(cluster: &Cluster) {
    // Only the name is checked, because the command writes the file without the key of an encrypted disk.
    if let Ok(names) = cluster.survivors.on_disk(|disk| disk.list("")).await {
        let is_declared = names.iter().any(|name| name == RESTORED) && is_enabled(cluster);
        let mut state = cluster.repairs.rollback.state.lock();
        state.is_declared = is_declared;
        state.has_unrecorded_loss = names.iter().any(|name| name == files::ROLLED_BACK);
    }
}

async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("rollback");
    let rollback = &cluster.repairs.rollback;
    let mut since = None;
    let mut leaderless_since = BTreeMap::new();
    loop {
        let run = worker.start();
        read_marks(&cluster).await;
        let is_fenced = !cluster.repairs.list().is_empty() && cluster.groups.has_fenced_replicas().await;
        if rollback.is_pending() || (is_fenced && is_enabled(&cluster)) {
            let has_waited = since.get_or_insert_with(Instant::now).elapsed() >= NODES_TIMEOUT;
            if let Err(error) = round(&cluster, has_waited, &mut leaderless_since).await {
                run.fail(&error);
                rollback.report(Some(format!(
                    "the recovery from older disk images failed and is retried: {error}"
                )));
            }
        } else {
            since = None;
            leaderless_since.clear();
            rollback.report(None);
        }
        if rollback.has_loss_to_record()
            && let Err(error) = loss::publish(&cluster).await
        {
            run.fail(&error);
        }
        run.finish();
        tokio::select! {
            biased;
            () = rollback.wake.notified() => {}
            () = worker.tick(if since.is_some() { POLL_INTERVAL } else { IDLE_INTERVAL }) => {}
        }
    }
}

/// Surveys the nodes, and runs the recoveries that this node coordinates. After `has_waited`, nodes that do not answer
/// block only the groups that they vote in.
async fn round(
    cluster: &Arc<Cluster>,
    has_waited: bool,
    leaderless_since: &mut BTreeMap<GroupId, Instant>,
) -> Result<(), RollbackError> {
    let rollback = &cluster.repairs.rollback;
    let site = cluster.identity.site();
    let mut survey = survey(cluster).await;
    if has_waited {
        note_leaderless(cluster, &mut survey, leaderless_since).await;
    }
    let mut plan = survey.plan(site);
    // Any node may have the newest image, or know of a failover.
    let mut absent = cluster.peers();
    absent.retain(|node| !survey.0.contains_key(node) && !has_waited);
    if plan.is_empty() && (absent.is_empty() || !survey.is_rolled_back(site)) {
        rollback.report(None);
        return finish(cluster, &survey).await;
    }
    let may_start = has_waited || (absent.is_empty() && survey.is_settled(site));
    let missing = plan.iter().flat_map(|recovery| &recovery.missing);
    let missing: BTreeSet<NodeId> = missing.chain(&absent).copied().collect();
    let names: Vec<String> = missing.iter().map(|node| format!("node {node}")).collect();
    let cause = match survey.has_diverged_replicas() {
        true => "replicas have different changes, because a disk has lost writes or is an older image",
        false => "nodes were restored from older disk images",
    };
    rollback.report(Some(match names.is_empty() {
        true => format!("{cause}; recovering from the newest"),
        false => format!("{cause}; the recovery waits for {}", names.join(", ")),
    }));
    plan.retain(|recovery| may_start && recovery.missing.is_empty() && recovery.coordinator == cluster.identity.node());
    if plan.is_empty() {
        return Ok(());
    }
    loss::note(cluster, &survey, &plan).await?;
    execute(cluster, &plan).await?;
    rollback.wake.notify_one();
    Ok(())
}

/// Adds the groups to this node's report in which it is fenced, and which have long had no leader although all their
/// voters answer. A voter that has just started is given time for an election.
async fn note_leaderless(cluster: &Cluster, survey: &mut Survey, since: &mut BTreeMap<GroupId, Instant>) {
    let answering: Vec<NodeId> = survey.0.keys().copied().collect();
    let Some(own) = survey.0.get_mut(&cluster.identity.node()) else {
        return;
    };

    let peers = &cluster.peers();
    let mut fenced: Vec<_> = own.replicas.iter().filter(|replica| replica.is_fenced()).collect();
    fenced.retain(|replica| replica.voters.iter().all(|voter| answering.contains(voter)));
    let asked = fenced.into_iter().map(|replica| async move {
        let group = replica.key.group;
        let has_leader = cluster.groups.has_leader_among(group, peers).await;
        (!has_leader).then_some(group)
    });
    let leaderless: BTreeSet<GroupId> = join_all(asked).await.into_iter().flatten().collect();

    since.retain(|group, _| leaderless.contains(group));
    for group in leaderless {
        if since.entry(group).or_insert_with(Instant::now).elapsed() >= NODES_TIMEOUT {
            own.leaderless.insert(group);
        }
    }
}

/// Ends the rollback on this node. Only the flags that the survey saw are cleared, so one that was set since causes
/// another round.
async fn finish(cluster: &Cluster, survey: &Survey) -> Result<(), RollbackError> {
    let own = survey.0.get(&cluster.identity.node());
    let own = own.ok_or(RollbackError::NoOwnReport)?;
    if own.is_declared {
        cluster.survivors.on_disk(|disk| files::remove(disk, RESTORED)).await?;
    }
    let mut state = cluster.repairs.rollback.state.lock();
    state.is_declared &= !own.is_declared;
    state.is_suspect &= !own.is_suspect;
    Ok(())
}

/// Closes all older replicas first, so that none can serve beside a new incarnation, and then recovers each group.
async fn execute(cluster: &Arc<Cluster>, plan: &[Recovery]) -> Result<(), RollbackError> {
    let mut older: BTreeMap<NodeId, Vec<GroupKey>> = BTreeMap::new();
    for recovery in plan {
        debug_assert!(
            !recovery.others.contains(&recovery.source),
            "I01: the newest image must not be closed as an older one"
        );
        for node in &recovery.others {
            older.entry(*node).or_default().push(recovery.key);
        }
    }
    let closing = older
        .into_iter()
        .map(|(node, keys)| call(cluster, node, Request::Close(keys), RECOVERY_TIMEOUT));
    join_all(closing).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let mut result = Ok(());
    for recovery in plan {
        // One group's failure does not hold up the others.
        let request = Request::Recover(recovery.key);
        if let Err(error) = call(cluster, recovery.source, request, RECOVERY_TIMEOUT).await {
            result = Err(error);
        }
    }
    result
}

/// Collects the reports of this node and of all peers that answer.
async fn survey(cluster: &Arc<Cluster>) -> Survey {
    let mut nodes = if is_enabled(cluster) {
        cluster.peers()
    } else {
        Vec::new()
    };
    nodes.push(cluster.identity.node());
    let asked = nodes.into_iter().map(|node| async move {
        match call(cluster, node, Request::Report, REPORT_TIMEOUT).await {
            Ok(Response::Report(report)) => Some((node, report)),
            _ => None,
        }
    });
    Survey(join_all(asked).await.into_iter().flatten().collect())
}

/// What `cluster recover` shows for this node's replicas that are fenced, failed or not open yet.
pub(super) async fn preview_closed(cluster: &Arc<Cluster>) -> Vec<api::Remains> {
    let failed = cluster
        .repairs
        .list()
        .into_iter()
        .map(|failed| (failed.group, failed.reason));
    let mut closed: BTreeMap<GroupId, String> = failed.chain(cluster.health.open_errors(&cluster.groups)).collect();
    let is_closed = |group| cluster.groups.group(group).is_none();
    let lacks_directory = is_closed(GroupId::DIRECTORY) || cluster.repairs.contains(GroupId::DIRECTORY);
    let stored = cluster.groups.stored_replicas().await;
    for key in stored.unwrap_or_else(|_| cluster.log.groups().into_iter().collect()) {
        let has_entries = cluster.log.state(key).is_some_and(|state| state.last.is_some());
        if cluster.groups.is_fenced(key.group).await {
            closed.entry(key.group).or_insert_with(|| OLDER_IMAGE.to_owned());
        } else if let Some(last_resort) = cluster.groups.last_resort(key.group).await {
            let reason = match last_resort {
                LastResort::Corrupt(_) => "it is corrupt",
                LastResort::Ended(_) => "the group was recovered on another node",
            };
            closed.entry(key.group).or_insert_with(|| reason.to_owned());
        } else if has_entries && lacks_directory && is_closed(key.group) {
            closed
                .entry(key.group)
                .or_insert_with(|| "the node is still starting".to_owned());
        }
    }
    if closed.is_empty() {
        return Vec::new();
    }
    let survey = &survey(cluster).await;
    let peers = &cluster.peers();
    let previews = closed.into_iter().map(|(group, reason)| async move {
        let mut preview = api::Remains {
            group: group.0,
            incarnation: cluster.groups.latest(group).0,
            has_majority: cluster.groups.has_leader_among(group, peers).await,
            ..api::Remains::default()
        };
        preview.unusable = match survey.newest(group, &[cluster.identity.site()].into()) {
            Some((node, _)) if node != cluster.identity.node() => Some(format!(
                "the local replica is closed, and node {node} has the newest one: run the command there"
            )),
            Some((_, own)) if own.is_fenced() && !preview.has_majority => {
                let filled = fill_preview(cluster, survey, group, &mut preview).await;
                filled.err().map(|error| error.to_string())
            }
            None if !preview.has_majority && is_last_resort(cluster, survey, group).await => {
                let is_corrupt = matches!(cluster.groups.last_resort(group).await, Some(LastResort::Corrupt(_)));
                preview.corrupt = is_corrupt.then_some(reason);
                let filled = fill_preview(cluster, survey, group, &mut preview).await;
                filled.err().map(|error| error.to_string())
            }
            _ => Some(format!("the local replica is closed: {reason}")),
        };
        preview
    });
    join_all(previews).await
}

/// Whether this node has a corrupt or ended replica, and no node of its site that answers has a better one.
async fn is_last_resort(cluster: &Cluster, survey: &Survey, group: GroupId) -> bool {
    let has_better = survey.newest(group, &[cluster.identity.site()].into()).is_some();
    !has_better && cluster.groups.last_resort(group).await.is_some()
}

/// Whether an administrator may recover a group from this node's closed replica.
pub(super) async fn can_recover_closed(cluster: &Arc<Cluster>, group: GroupId) -> bool {
    if cluster.groups.is_fenced(group).await {
        return true;
    }
    cluster.groups.last_resort(group).await.is_some() && is_last_resort(cluster, &survey(cluster).await, group).await
}

/// Fills in the figures of a closed replica, or fails with the reason why it cannot be recovered from.
async fn fill_preview(
    cluster: &Cluster,
    survey: &Survey,
    group: GroupId,
    preview: &mut api::Remains,
) -> Result<(), ClusterError> {
    // A replica whose log is lost has no summary.
    let report = survey.0.get(&cluster.identity.node());
    let own = report.and_then(|report| report.replica(group));
    let voters = own.map_or(&[][..], |own| &own.voters);
    let is_mirror = !voters.is_empty() && voters.iter().all(|voter| cluster.members.is_remote(*voter));
    if group != GroupId::DIRECTORY && is_mirror {
        return Err(Blocked::ClosedMirror.into());
    }
    let mut counts = None;
    let mut time = None;
    let read = &mut |view: &dyn core_types::KvRead| {
        counts = state::mailbox::Reader::new(view).counts().ok();
        time = state::group::Reader::new(view).time().ok().flatten();
    };
    preview.applied = cluster.groups.read_closed(group, read).await?;
    (preview.accounts, preview.messages) = counts.map_or((0, 0), |counts| (counts.accounts, counts.messages));
    preview.last_change = time.map(|time| time.0);
    let last = own.and_then(|own| own.last);
    preview.uncertain = last.map_or(0, |last| last.index.saturating_sub(preview.applied));
    preview.voters = voters.iter().map(|voter| voter.0).collect();
    preview.answering = voters
        .iter()
        .filter(|voter| survey.0.contains_key(voter))
        .map(|voter| voter.0)
        .collect();
    Ok(())
}

/// Records that a group has skipped its UIDs, by whichever kind of recovery.
pub(super) fn note_recovered(cluster: &Cluster, group: GroupId) {
    let mut state = cluster.repairs.rollback.state.lock();
    state.recovered.insert(group, Instant::now());
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Request {
    IsPending,
    Report,
    Close(Vec<GroupKey>),
    Recover(GroupKey),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Response {
    IsPending(bool),
    Report(Report),
    Done,
}

struct RollbackProtocol;

impl Protocol for RollbackProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId::ROLLBACK;
    const VERSION: u8 = 1;
}

struct RollbackService(Arc<Cluster>);

impl Handler<RollbackProtocol> for RollbackService {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Response, Refused> {
        // A recovery must finish even if the coordinator goes away.
        let answered = tokio::spawn(answer(Arc::clone(&self.0), request)).await;
        answered.map_err(Refused::because)?.map_err(Refused::because)
    }
}

transport::impl_service!(RollbackService, RollbackProtocol);

async fn call(
    cluster: &Arc<Cluster>,
    node: NodeId,
    request: Request,
    timeout: Duration,
) -> Result<Response, RollbackError> {
    if node == cluster.identity.node() {
        return answer(Arc::clone(cluster), request).await;
    }
    if !cluster.transport.is_reachable(node) {
        return Err(RollbackError::Unreachable(node));
    }
    let response = RollbackProtocol::call(cluster.transport.as_ref(), node, Class::Control, &request, timeout).await;
    response.map_err(|error| RollbackError::Request(node, error))
}

async fn answer(cluster: Arc<Cluster>, request: Request) -> Result<Response, RollbackError> {
    match request {
        Request::IsPending => return Ok(Response::IsPending(cluster.repairs.rollback.is_pending())),
        Request::Report => return Ok(Response::Report(own_report(&cluster).await)),
        Request::Close(keys) => {
            for key in keys {
                cluster.groups.close_for_rollback(key).await?;
            }
        }
        Request::Recover(key) => {
            // This comes first, so that no survey sees the new incarnation without the record and recovers it again.
            note_recovered(&cluster, key.group);
            let recovered = cluster.survivors.recover_rolled_back(key).await;
            if let Err(error) = recovered
                && cluster.groups.latest(key.group) == key.incarnation
            {
                cluster.repairs.rollback.state.lock().recovered.remove(&key.group);
                return Err(error.into());
            }
        }
    }
    Ok(Response::Done)
}

async fn own_report(cluster: &Cluster) -> Report {
    // The order matters: once a peer is listed as having checked this node, any fencing that it caused shows in the
    // replicas.
    let checked_by = cluster.fence.checked_by();
    let replicas = cluster.groups.summaries().await;
    let state = cluster.repairs.rollback.state.lock();
    let recent = state.recovered.iter().filter(|(_, at)| at.elapsed() < RECENT);
    Report {
        site: cluster.identity.site(),
        is_declared: state.is_declared,
        is_suspect: state.is_suspect,
        is_long_running: state.started.is_some_and(|started| started.elapsed() >= RECENT),
        outlived: cluster.fence.restarted_peers(),
        checked_by,
        recovered: recent.map(|(group, _)| *group).collect(),
        replicas,
        leaderless: BTreeSet::new(),
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Between two checks for [`RESTORED`].
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a recovery waits for nodes that it can do without.
const NODES_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a pending recovery delays a node's start.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// A large group takes minutes.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);
/// Starts and recoveries within this time count as parts of one restore.
const RECENT: Duration = Duration::from_secs(6 * 3600);

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v7!().check::<Request>("rollback-request", RollbackProtocol::VERSION);
        fixtures::v7!().check::<Response>("rollback-response", RollbackProtocol::VERSION);
    }
}
