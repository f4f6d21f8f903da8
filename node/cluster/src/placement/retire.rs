//! Retires this node's surplus replicas: it leaves the group, and deletes its log, snapshots, rows and manifest.
//!
//! Only the node itself knows whether it has the sole copy of something, so it stays a learner until it has checked
//! that, however long it is down. It then removes itself from the group's placement, closes the replica and deletes it.
//!
//! Invariant: data is deleted only right after those checks. A replica with data that the placement does not list, as
//! after a crash between the steps or a recovery of the directory, joins its group again as a learner.
//!
//! Not here: which replicas are surplus (`plan::learners`); deleting blobs, which is left to garbage collection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use blobstore::{BlobError, IsReferenced};
use consensus::Consensus as _;
use core_types::{GroupId, NodeId};
use raft::log::GroupKey;
use raft::{Group, Remains};
use state::Outcome;
use state::rows::GroupRow;
use tokio::time::Instant;
use transport::Rpc as _;
use worker::IdleGate;

use super::plan::learners::holds;
use super::{ClusterLayout, Replicas};
use crate::Cluster;
use crate::error::{Blocked, ClusterError};
use crate::maintenance::manifests;
use crate::membership::{handover, profile};

/// Publishes this node's profile and retires its replicas, until the future is dropped.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("replica-retirement");
    let mut gate = IdleGate::default();
    let mut state = Retirement::default();
    loop {
        if gate.is_due(cluster.directory_index()) {
            let run = worker.start();
            if let Err(error) = state.round(&cluster).await {
                run.fail(&error);
                tracing::debug!(%error, "cannot retire replicas now");
            }
        }
        worker.tick(INTERVAL).await;
    }
}

/// [`mailstore::is_referenced`] for deleting blobs. It fails unless `groups` are all that may need them: a group that
/// comes to this node relies on the blobs that it finds here.
pub(crate) async fn references(cluster: &Cluster, groups: Vec<GroupId>) -> IsReferenced {
    let is_complete = !has_unlisted_data(cluster).await;
    let expected: Arc<BTreeSet<GroupId>> = Arc::new(groups.iter().copied().chain([GroupId::DIRECTORY]).collect());
    let is_referenced = mailstore::is_referenced(cluster.store.groups(), groups, cluster.store.spool());
    let open = cluster.groups.clone();
    Arc::new(move |blob| {
        let found = is_referenced(blob);
        let open = open.clone();
        let expected = Arc::clone(&expected);
        Box::pin(async move {
            let found = found.await?;
            if found || (is_complete && open.groups().iter().eq(expected.iter())) {
                return Ok(found);
            }
            Err(BlobError::Peer("this node's replicas are being moved".to_owned()))
        })
    })
}

/// Whether this node may have data of a group that the directory does not place on it.
pub(crate) async fn has_unlisted_data(cluster: &Cluster) -> bool {
    let Ok(layout) = ClusterLayout::read(cluster).await else {
        return true;
    };
    for row in unlisted(cluster, &layout) {
        if has_data(cluster, row.group).await.unwrap_or(true) {
            return true;
        }
    }
    crate::sites::unknown_groups::has_data(cluster).await
}

/// Whether this node has nothing of a group but a tombstone.
pub(crate) async fn has_retired(cluster: &Cluster, group: GroupId) -> bool {
    cluster.groups.group(group).is_none() && matches!(has_data(cluster, group).await, Ok(false))
}

#[derive(Default)]
struct Retirement {
    /// The surplus replicas, each with the time of its next attempt.
    due: BTreeMap<GroupId, Instant>,
    /// The unlisted and the open groups at the last complete sweep, and its time.
    swept: Option<([Vec<GroupKey>; 2], Instant)>,
}

impl Retirement {
    /// Tries to retire each surplus replica that is due, and sweeps the unlisted groups.
    async fn round(&mut self, cluster: &Cluster) -> Result<(), ClusterError> {
        let layout = ClusterLayout::read(cluster).await?;
        if !layout.limits_replicas {
            return Ok(());
        }
        profile::publish(cluster).await?;
        let mut due = BTreeMap::new();
        for row in &layout.groups {
            if layout.is_surplus(row, cluster.identity.node()) {
                let first = Instant::now() + DELAY;
                due.insert(row.group, self.due.get(&row.group).copied().unwrap_or(first));
            }
        }
        self.due = due;
        for (group, due) in &mut self.due {
            let started = Instant::now();
            if let Some(row) = layout.group(*group).filter(|_| started >= *due) {
                let reason = retire(cluster, &layout, row).await.err().map(|error| error.to_string());
                cluster.groups.set_withdrawn(*group, false);
                tracing::debug!(%group, ?reason, "tried to retire a surplus replica");
                if !crate::leads(&cluster.groups, *group) {
                    cluster.health.set_wait_reason(*group, reason);
                }
                // Pause for as long as the attempt took, since comparing all blobs is expensive.
                *due = Instant::now() + started.elapsed();
            }
        }
        let key = |group, incarnation| GroupKey { group, incarnation };
        let unlisted = unlisted(cluster, &layout);
        let open = cluster.groups.list();
        let groups: [Vec<GroupKey>; 2] = [
            unlisted.iter().map(|row| key(row.group, row.incarnation)).collect(),
            open.iter().map(|open| key(open.group(), open.incarnation())).collect(),
        ];
        // The handles must not outlive a replica that the sweep closes.
        drop(open);
        let is_swept = |(swept, time): &(_, Instant)| *swept == groups && time.elapsed() < SWEEP_INTERVAL;
        if !self.swept.as_ref().is_some_and(is_swept) {
            self.swept = None;
            sweep(cluster).await?;
            self.swept = Some((groups, Instant::now()));
        }
        Ok(())
    }
}

/// Checks that nothing depends on a surplus replica, takes it out of the placement and deletes it.
async fn retire(cluster: &Cluster, layout: &ClusterLayout, row: &GroupRow) -> Result<(), ClusterError> {
    let id = row.group;
    let this = cluster.identity.node();
    let group = cluster.groups.group(id);
    let group = group.filter(|open| open.incarnation() == row.incarnation);
    let group = group.ok_or(Blocked::ReplicaNotOpen)?;
    let merges = cluster.survivors.merge_op_count();
    check_replaced(cluster, layout, row, &group).await?;
    check_merged(cluster, id, merges).await?;
    cluster.store.directory().confirm().await?;
    handover::confirm_with_all_voters(cluster, &group).await?;
    drop(group);
    // Send new requests to other nodes, and give those in flight time to finish.
    cluster.groups.set_withdrawn(id, true);
    tokio::time::sleep(IN_FLIGHT_TIME).await;
    check_merged(cluster, id, merges).await?;

    // Other surplus replicas may have left during the comparison.
    let newest = ClusterLayout::read_confirmed(cluster).await?;
    let is_same = |now: &&GroupRow| {
        (now.incarnation, &now.voters) == (row.incarnation, &row.voters) && newest.kept(now) == layout.kept(row)
    };
    let row = newest.group(id).filter(is_same).ok_or(Blocked::PlacementChanged)?;
    let learners = row.learners.iter().copied().filter(|node| *node != this).collect();
    set_learners(cluster, &newest, row, learners).await?;
    cluster.groups.close_group(id).await;
    // A journal may have arrived until it closed.
    check_merged(cluster, id, merges).await?;
    delete(cluster, row).await?;
    tracing::info!(group = %id, "surplus replica deleted");
    Ok(())
}

/// Fails until the planned voters vote, and the replicas that stay at this site have all entries and blobs.
async fn check_replaced(
    cluster: &Cluster,
    layout: &ClusterLayout,
    row: &GroupRow,
    group: &Group,
) -> Result<(), ClusterError> {
    let membership = group.membership();
    if membership.voters != row.voters.iter().copied().collect() || group.is_in_joint_change() {
        return Err(Blocked::VotersChanging.into());
    }
    let mut kept = layout.kept(row);
    kept.retain(|node| !cluster.transport.is_remote(*node));
    let replicas = Replicas::read(cluster, row.group, &kept).await?;
    for node in kept {
        if replicas.caught_up(node) < membership.index || !cluster.transport.is_reachable(node) {
            return Err(Blocked::NodeUnverified(node).into());
        }
    }
    Ok(())
}

/// Fails if this node has anything to merge, or has merged anything since its count of merge ops was `merges`.
async fn check_merged(cluster: &Cluster, group: GroupId, merges: u64) -> Result<(), ClusterError> {
    let survivors = &cluster.survivors;
    let is_merged = !survivors.has_unmerged_changes(group).await
        && log_keys(cluster, group).len() == 1
        && survivors.merge_op_count() == merges;
    match is_merged {
        true => Ok(()),
        false => Err(Blocked::GroupUnmerged.into()),
    }
}

/// Rejoins or deletes the local replicas of groups that do not list this node. One group's failure does not stop the
/// others.
async fn sweep(cluster: &Cluster) -> Result<(), ClusterError> {
    let layout = ClusterLayout::read(cluster).await?;
    let mut result = Ok(());
    for row in unlisted(cluster, &layout) {
        result = result.and(sweep_group(cluster, &layout, row).await);
    }
    result
}

async fn sweep_group(cluster: &Cluster, layout: &ClusterLayout, row: &GroupRow) -> Result<(), ClusterError> {
    let id = row.group;
    if has_data(cluster, id).await? {
        let learners = row.learners.iter().copied().chain([cluster.identity.node()]).collect();
        check_placement_unchanged(cluster, row).await?;
        tracing::info!(group = %id, "this node has data of a group that does not list it; joining as a learner");
        return set_learners(cluster, layout, row, learners).await;
    }
    for key in log_keys(cluster, id) {
        let is_ended = key.incarnation < row.incarnation;
        if is_ended || cluster.groups.remains(key).await? != Remains::Tombstone {
            check_placement_unchanged(cluster, row).await?;
            cluster.groups.close_group(id).await;
            if cluster.repairs.contains(id) || has_data(cluster, id).await? {
                return Err(Blocked::ReplicaInUse(id).into());
            }
            match is_ended {
                true => cluster.groups.remove_group(id, key.incarnation).await?,
                false => delete(cluster, row).await?,
            }
        }
        manifests::remove(cluster, id).await?;
    }
    // An earlier failure to open it no longer matters.
    cluster.health.clear_open_error(id);
    Ok(())
}

/// The groups of this site and its mirrors that do not list this node.
fn unlisted<'a>(cluster: &Cluster, layout: &'a ClusterLayout) -> Vec<&'a GroupRow> {
    let this = cluster.identity.node();
    let site = cluster.identity.site();
    let is_unlisted = |row: &&GroupRow| {
        layout.limits_replicas
            && layout.is_held_at(row, site)
            && !holds(row, this)
            && !layout.unbootstrapped.contains(&row.group)
    };
    layout.groups.iter().filter(is_unlisted).collect()
}

/// Whether this node has a replica with data, or a journal, of the group.
async fn has_data(cluster: &Cluster, group: GroupId) -> Result<bool, ClusterError> {
    for key in log_keys(cluster, group) {
        if cluster.groups.remains(key).await? == Remains::Data {
            return Ok(true);
        }
    }
    Ok(cluster.survivors.groups_with_journals().await?.contains(&group))
}

/// One key for each incarnation of the group that this node has.
fn log_keys(cluster: &Cluster, group: GroupId) -> Vec<GroupKey> {
    let keys = cluster.log.groups().into_iter();
    keys.filter(|key| key.group == group).collect()
}

/// Fails unless the directory's quorum confirms that `row` is the current placement.
async fn check_placement_unchanged(cluster: &Cluster, row: &GroupRow) -> Result<(), ClusterError> {
    match ClusterLayout::read_confirmed(cluster).await?.group(row.group) == Some(row) {
        true => Ok(()),
        false => Err(Blocked::GroupPlacementChanged(row.group).into()),
    }
}

async fn set_learners(
    cluster: &Cluster,
    layout: &ClusterLayout,
    row: &GroupRow,
    learners: Vec<NodeId>,
) -> Result<(), ClusterError> {
    let change = layout.change_placement(cluster, row, row.voters.clone(), learners);
    match change.await? {
        Outcome::Refused(refusal) => Err(refusal.into()),
        _ => Ok(()),
    }
}

async fn delete(cluster: &Cluster, row: &GroupRow) -> Result<(), ClusterError> {
    debug_assert!(
        !row.voters.contains(&cluster.identity.node()),
        "I23: a planned voter must keep its log"
    );
    let key = GroupKey {
        group: row.group,
        incarnation: row.incarnation,
    };
    Ok(cluster.groups.retire_group(key, &row.voters).await?)
}

/// Between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a replica is surplus before it retires. After an upgrade or an outage, the planner may still choose it.
const DELAY: Duration = Duration::from_secs(5);
/// Between two sweeps while this node's groups stay the same.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);
/// How long requests in flight may take before the replica closes, which leaves their outcome unknown.
const IN_FLIGHT_TIME: Duration = Duration::from_secs(1);
