//! Recovery after permanent quorum loss: starts a new incarnation of a group from this node's replica, and merges this
//! node's old replica if another node did.
//!
//! Invariants: an ended replica is deleted only after its changes are merged and its outbound mail is spooled. The
//! directory is recovered and merged before any mailbox group, because it lists the accounts and the incarnations.
//!
//! Not here: starting and ending an incarnation (`raft`).

use std::sync::Arc;
use std::time::Duration;

use admin_error::{AdminError, Kind};
use admin_types as api;
use core_types::GroupId;
use raft::Group;
use raft::log::GroupKey;
use raft::survivor::{RecoverError, RecoveryPreview};
use state::{DirectoryOp, Outcome, Refusal};

use super::rollback;
use super::salvage::Salvage;
use crate::Cluster;
use crate::error::ClusterError;

const NON_MEMBER: &str = "a running node says that this node was removed from the cluster: run the command there, or \
                          stop that node first if it has no data";

/// Merges the local replicas of ended incarnations, and then runs the salvage.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("recovery-merge");
    let mut salvage = Salvage::default();
    let mut carried_over = None;
    loop {
        worker.tick(PAUSE).await;
        let run = worker.start();
        salvage.find_unlogged(&cluster).await;
        let ended = cluster.groups.ended();
        if ended.is_empty()
            && let Some(result) = salvage.run(&cluster).await
        {
            let result = result.inspect_err(|error| run.fail(error));
            report(&cluster, GroupId::DIRECTORY, result);
        }
        // While the directory has an ended replica, the other groups wait.
        let is_directory = |key: &&GroupKey| key.group == GroupId::DIRECTORY;
        let directory = ended.iter().find(is_directory).map(|key| vec![*key]);
        for key in directory.unwrap_or(ended) {
            if cluster.groups.is_superseded(key.group) {
                report(&cluster, key.group, Err(ClusterError::Superseded));
                continue;
            }
            // An island of the old incarnation takes changes for up to a second after the switch.
            let islands = cluster.survivors.island_statuses();
            if islands.iter().any(|island| island.group == key.group) {
                continue;
            }
            if key.group == GroupId::DIRECTORY && carried_over != Some(key) {
                carried_over = crate::logins::pending::carry_over(&cluster, key).await.then_some(key);
            }
            let result = merge_ended(&cluster, key).await;
            report(&cluster, key.group, result.inspect_err(|error| run.fail(error)));
        }
    }
}

/// Raises or clears the health check, and logs each new error once.
fn report(cluster: &Cluster, group: GroupId, result: Result<(), ClusterError>) {
    let error = result.err().map(|error| error.to_string());
    if cluster.health.set_merge_error(group, error.clone())
        && let Some(error) = error
    {
        tracing::warn!(%group, error, "changes from before the group's recovery are not merged yet; retrying");
    }
}

/// Merges the changes of an ended incarnation into the current one, spools its outbound mail, and deletes it.
async fn merge_ended(cluster: &Cluster, key: GroupKey) -> Result<(), ClusterError> {
    let queue = cluster.survivors.merge_ended_replica(key).await?;
    if !queue.is_empty() {
        cluster.store.spool_left(key.group, queue).await?;
    }
    // All of its data is now merged or durable in the spool.
    cluster.groups.forget(key).await?;
    tracing::info!(group = %key.group, life = %key.incarnation, "changes from before the group's recovery are merged");
    Ok(())
}

/// The recovery preview: what this node has of each of its groups. Mirrors are left out, because failover is another
/// command.
pub async fn remains(cluster: &Arc<Cluster>) -> Vec<api::Remains> {
    let mut all = rollback::preview_closed(cluster).await;
    let own = cluster
        .groups
        .list()
        .into_iter()
        .filter(|group| group.mirror().is_none() && all.iter().all(|closed| closed.group != group.group().0));
    let previews = own.map(|group| async move {
        let id = group.group();
        let counts = cluster
            .store
            .groups()
            .query(id, |view| state::mailbox::Reader::new(view).counts());
        let counts = match id {
            GroupId::DIRECTORY => None,
            _ => counts.await.ok(),
        };
        let missing = cluster.health.blob_report(id).map_or(0, |blobs| blobs.lacking_here);
        let (accounts, messages) = counts.map_or((0, 0), |counts| (counts.accounts, counts.messages));
        let preview = api::Remains {
            group: id.0,
            incarnation: group.incarnation().0,
            accounts,
            messages,
            missing,
            ..api::Remains::default()
        };
        match cluster.survivors.preview_recovery(id).await {
            Ok(remains) => with_details(preview, &remains),
            Err(error) => api::Remains {
                unusable: Some(error.to_string()),
                has_majority: cluster.groups.has_leader_among(id, &cluster.peers()).await,
                ..preview
            },
        }
    });
    let open = futures_util::future::join_all(previews).await;
    all.extend(open);
    all.sort_by_key(|remains| remains.group);
    if is_non_member(cluster) {
        for remains in &mut all {
            remains.unusable = Some(NON_MEMBER.to_owned());
        }
    }
    all
}

/// Whether a peer refuses this node. The two could never merge, so a recovery here would start a second cluster.
fn is_non_member(cluster: &Cluster) -> bool {
    cluster.transport.refusing_peers() > 0
}

fn with_details(preview: api::Remains, remains: &RecoveryPreview) -> api::Remains {
    let numbers = |nodes: &[core_types::NodeId]| nodes.iter().map(|node| node.0).collect();
    api::Remains {
        has_majority: remains.has_majority(),
        voters: numbers(&remains.voters),
        answering: numbers(&remains.answering),
        applied: remains.applied,
        uncertain: remains.uncertain,
        alone: remains.alone,
        last_change: remains.last_change.map(|time| time.0),
        ..preview
    }
}

/// Recovers a group from this node's replica. The recovery runs in its own task, so it finishes even if the caller goes
/// away.
pub async fn recover(cluster: &Arc<Cluster>, group: GroupId) -> Result<api::Recovered, AdminError> {
    let cluster = Arc::clone(cluster);
    let recovered = tokio::spawn(async move { recover_here(&cluster, group).await });
    let ended = |error: tokio::task::JoinError| AdminError::new(Kind::Failed, error.to_string());
    recovered.await.map_err(ended)?
}

async fn recover_here(cluster: &Arc<Cluster>, group: GroupId) -> Result<api::Recovered, AdminError> {
    if is_non_member(cluster) {
        return Err(AdminError::new(Kind::NotAllowed, NON_MEMBER));
    }
    let is_closed = rollback::can_recover_closed(cluster, group).await;
    if group != GroupId::DIRECTORY && !is_closed && cluster.store.directory().confirm().await.is_err() {
        let text = "the directory has no quorum: recover it first with `everpost group recover --group 0`";
        return Err(AdminError::new(Kind::NotAllowed, text));
    }
    let recovered = if !is_closed {
        cluster.survivors.recover(group).await
    } else if cluster.groups.has_leader_among(group, &cluster.peers()).await {
        Err(RecoverError::HasMajority(group))
    } else {
        let incarnation = cluster.groups.latest(group);
        cluster
            .survivors
            .recover_rolled_back(GroupKey { group, incarnation })
            .await
    };
    let (incarnation, row) = recovered.map_err(|error| {
        let kind = match &error {
            RecoverError::Unusable(..) | RecoverError::HasMajority(_) => Kind::NotAllowed,
            RecoverError::Failed(..) => Kind::Failed,
        };
        AdminError::new(kind, error.to_string())
    })?;
    rollback::note_recovered(cluster, group);
    // If this fails, placement retries it on the group's leader, which is this node.
    if let Some(opened) = cluster.groups.group(group)
        && let Err(error) = record_incarnation(cluster, &opened).await
    {
        tracing::warn!(%group, error = error.to_string(), "the group's recovery is not recorded in the directory yet");
    }
    Ok(api::Recovered {
        group: group.0,
        incarnation: incarnation.0,
        ended: row.ended.0,
        applied: row.applied,
    })
}

/// Records a group's new incarnation in the directory, which still has an earlier one.
pub(crate) async fn record_incarnation(cluster: &Cluster, group: &Group) -> Result<(), ClusterError> {
    let id = group.group();
    let incarnation = group.incarnation();
    let groups = cluster.store.groups();
    let recoveries = groups
        .query(id, |view| state::group::Reader::new(view).recoveries())
        .await?;
    let Some((_, row)) = recoveries.into_iter().find(|(started, _)| *started == incarnation) else {
        return Ok(());
    };
    if id == GroupId::DIRECTORY {
        // The recovered directory has recorded its own recovery.
        return Ok(());
    }
    let op = DirectoryOp::RecoverGroup {
        group: id,
        incarnation,
        ended: row.ended,
        by: row.by,
        applied: row.applied,
    };
    match cluster.store.directory().propose(op).await? {
        Outcome::Refused(Refusal::AlreadyExists) => Ok(()),
        Outcome::Refused(refusal) => Err(refusal.into()),
        _ => Ok(()),
    }
}

/// Between two checks for ended incarnations.
const PAUSE: Duration = Duration::from_secs(1);
