//! Follows the directory: refreshes the members, opens the replicas that are placed on this node, and detects its
//! removal.
//!
//! A removed node learns of its removal from the directory, if it still receives that entry. Otherwise it learns from
//! the other nodes, which refuse it as a non-member. After a rejoin, its replica still shows the removal until it has
//! caught up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use core_types::{GroupId, Incarnation};
use directory::cluster_keys;
use raft::log::GroupKey;
use state::rows::{JoinTokenRow, NodeRow, UplinksRow};
use state::{DirectoryOp, Effect, MachineKind, Outcome};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use worker::Worker;

use crate::Cluster;
use crate::error::ClusterError;
use crate::files::{self, PLACES, Places, RETURNED, SEED};
use crate::placement::plan::learners::holds;
use crate::sites::seal_keys;

/// Between two checks of the peers' refusals.
const MEMBERSHIP_POLL: Duration = Duration::from_secs(1);
/// How long a majority of the peers must refuse this node before it considers itself removed.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The advice that follows the reason for a removal.
const REJOIN_ADVICE: &str =
    "To merge the data that only it has, rejoin it with its data directory: see `everpost node join --help`";

/// Holds the reason once this node has been removed from its cluster.
#[derive(Debug, Default)]
pub struct Removal(watch::Sender<Option<String>>);

impl Removal {
    /// Records the removal. Only the first reason is kept.
    fn set(&self, reason: &str) {
        self.stop(format!("{reason}. {REJOIN_ADVICE}"));
    }

    fn stop(&self, reason: String) {
        self.0.send_if_modified(|stored| {
            let is_first = stored.is_none();
            if is_first {
                tracing::error!(reason, "the node serves no more");
                *stored = Some(reason);
            }
            is_first
        });
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    /// Waits until the node has been removed, and returns the reason.
    pub async fn wait(&self) -> String {
        crate::wait_for_reason(&self.0).await
    }
}

/// Stops this node if a peer is connected to another instance of it.
pub(crate) fn stop_if_cloned(cluster: &Cluster) {
    if let Some(transport::Cloned { connected, refused }) = cluster.transport.refused_as_clone() {
        cluster.health.removal.stop(format!(
            "node {} is already running at {connected}, so this copy at {refused} is refused. Delete the clone's data \
             directory; to add a machine, use `everpost node add`",
            cluster.identity.node()
        ));
    }
}

/// Detects this node's removal from the refusals of its peers.
///
/// A node that has just joined is also refused for a moment, by peers that do not know it yet. So a majority of the
/// peers must refuse it for some time, while no peer is connected.
pub(crate) async fn watch_membership(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("membership");
    let mut since = None;
    loop {
        worker.tick(MEMBERSHIP_POLL).await;
        let _run = worker.start();
        stop_if_cloned(&cluster);
        let this = cluster.identity.node();
        let others = cluster.peers().len();
        let refusing = cluster.transport.refusing_peers();
        if others == 0 || refusing * 2 <= others || !cluster.transport.connected_peers().is_empty() {
            since = None;
            continue;
        }
        if since.get_or_insert_with(Instant::now).elapsed() >= REFUSAL_TIMEOUT {
            cluster.health.removal.set(&format!(
                "node {this} is no longer a member of the cluster, according to {refusing} of {others} other nodes"
            ));
        }
    }
}

/// On a node that has rejoined after its removal, waits until a quorum has confirmed its directory replica.
///
/// Until then the replica may show the removal or place no group here. The node would stop, or would appear to have
/// nothing to merge.
pub(crate) async fn finish_rejoin(cluster: &Arc<Cluster>) -> Result<(), ClusterError> {
    if files::read(cluster.disk.as_ref(), RETURNED)?.is_none() {
        return Ok(());
    }
    seal_keys::renew(cluster).await;
    tracing::info!("the node was removed and has rejoined; waiting for a quorum to confirm its directory");
    let confirmed = async {
        loop {
            if let Some(directory) = cluster.groups.group(GroupId::DIRECTORY)
                && directory.read_barrier(CONFIRM_TIMEOUT).await.is_ok()
            {
                // The peers that answered may belong to an incarnation that a recovery has ended. That is learned
                // within a moment, so wait and check the incarnation again.
                let incarnation = directory.incarnation();
                tokio::time::sleep(2 * RETRY_INTERVAL).await;
                let now = cluster.groups.group(GroupId::DIRECTORY);
                if now.is_some_and(|now| now.incarnation() == incarnation) {
                    break incarnation;
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    let incarnation = tokio::select! {
        biased;
        // The node was removed again before it started. The caller finds the reason.
        _ = cluster.health.removal.wait() => return Ok(()),
        () = watch_membership(Arc::clone(cluster)) => return Ok(()),
        incarnation = confirmed => incarnation,
    };
    // The commit index is not synced by itself. Sync the log before the marker goes, or the next start could find the
    // removal again.
    let group = GroupId::DIRECTORY;
    cluster.log.write(GroupKey { group, incarnation }, Vec::new()).await?;
    Ok(files::remove(cluster.disk.as_ref(), RETURNED)?)
}

/// Closes the spool of a node that is leaving, and the intake of a site that is closing.
///
/// A leaving node must accept no mail that only it would have. It can be removed as soon as it reports an empty spool,
/// and may learn of that much later.
pub(crate) async fn apply_lifecycle_state(cluster: &Cluster) {
    let this = cluster.identity.node();
    let site = cluster.identity.site();
    let read = cluster.store.directory().query(|reader| {
        let is_gone = reader.removed_sites()?.iter().any(|row| row.site == site);
        Ok((reader.is_leaving(this)?, is_gone || reader.is_closing(site)?))
    });
    match read.await {
        Ok((is_leaving, is_closing)) => {
            cluster.store.spool().close(is_leaving);
            cluster.store.intake().close(is_closing);
        }
        Err(error) => tracing::warn!(%error, "cannot read whether this node is being removed"),
    }
}

/// Refreshes the members and the topology from the directory, and saves them for the next start.
///
/// Returns whether to retry: the read failed, or it would drop or change a member and no quorum has confirmed it.
pub(crate) async fn refresh_members(cluster: &Arc<Cluster>) -> bool {
    let this = cluster.identity.node();
    let directory = cluster.store.directory();
    if let Ok(Some(row)) = directory.query(|reader| reader.removed_node(this)).await {
        let reason = format!("node {this} ({}) was removed from the cluster", row.name);
        cluster.health.removal.set(&reason);
        // Keep the member list. The node may still have to pass on mail that it accepted while it was cut off.
        return false;
    }
    seal_keys::renew(cluster).await;
    cluster.health.certificate.check_soon();
    let Some(mut rows) = read_members(cluster).await else {
        return true;
    };
    let mut is_unconfirmed = false;
    if !rows.nodes.is_empty() && cluster.members.conflicts_with(&rows.nodes) {
        match confirmed_members(cluster).await {
            Some(confirmed) => rows = confirmed,
            None => is_unconfirmed = true,
        }
    }
    let MemberRows { nodes, tokens, uplinks } = rows;
    let now = cluster.clock.now();
    // The topology comes first, so that requests to a new member at another site are encrypted from the start.
    let sites = nodes.iter().map(|row| (row.node, row.site)).collect();
    let places = (!nodes.is_empty()).then_some(Places { sites, uplinks });
    let new_topology = places.and_then(|places| cluster.members.update_topology(places, !is_unconfirmed));
    let changed = if is_unconfirmed {
        cluster.members.add(&nodes, &tokens, now)
    } else {
        cluster.members.replace_all(&nodes, &tokens, now)
    };
    if changed || new_topology.is_some() {
        cluster.transport.peers_changed();
    }
    if let Some(places) = new_topology
        && let Err(error) = files::write_value(cluster.disk.as_ref(), PLACES, &places)
    {
        tracing::warn!(%error, "cannot save the cluster topology");
    }
    if changed && let Err(error) = files::write_value(cluster.disk.as_ref(), SEED, &cluster.members.seed()) {
        tracing::warn!(%error, "cannot save the member list");
    }
    is_unconfirmed
}

struct MemberRows {
    nodes: Vec<NodeRow>,
    tokens: Vec<JoinTokenRow>,
    uplinks: Vec<UplinksRow>,
}

async fn read_members(cluster: &Arc<Cluster>) -> Option<MemberRows> {
    let read = cluster.store.directory().query(|reader| {
        Ok(MemberRows {
            nodes: cluster_keys::members(reader)?,
            tokens: cluster_keys::join_tokens(reader)?,
            uplinks: reader.uplinks()?,
        })
    });
    read.await
        .inspect_err(|error| tracing::warn!(%error, "cannot read the member list"))
        .ok()
}

/// Reads the members after a read barrier; `None` without a quorum.
async fn confirmed_members(cluster: &Arc<Cluster>) -> Option<MemberRows> {
    let directory = cluster.groups.group(GroupId::DIRECTORY)?;
    directory.read_barrier(CONFIRM_TIMEOUT).await.ok()?;
    read_members(cluster).await
}

/// The mailbox groups that the directory places on this node, with their latest known incarnations.
pub(crate) async fn placed_groups(cluster: &Cluster) -> Vec<(GroupId, Incarnation)> {
    let node = cluster.identity.node();
    let rows = cluster.store.directory().query(|reader| reader.groups()).await;
    rows.unwrap_or_default()
        .iter()
        .filter(|row| row.group != GroupId::DIRECTORY && holds(row, node))
        // The directory may not have recorded a recovery on this node yet.
        .map(|row| (row.group, row.incarnation.max(cluster.groups.latest(row.group))))
        .collect()
}

/// Initializes the new mailbox groups that the directory has assigned to this node for bootstrap. Every step is
/// idempotent.
async fn bootstrap_groups(cluster: &Arc<Cluster>) -> Result<(), ClusterError> {
    let this = cluster.identity.node();
    let directory = cluster.store.directory();
    let foundings = directory.query(|reader| reader.foundings()).await?;
    for row in foundings.iter().filter(|row| row.node == Some(this)) {
        let group = row.group;
        let opened = cluster.groups.group(group).ok_or(ClusterError::NotOpen(group))?;
        opened.initialize(&BTreeSet::from([this])).await?;
        if let Outcome::Refused(refusal) = directory.propose(DirectoryOp::GroupFounded { group, by: this }).await? {
            return Err(refusal.into());
        }
        tracing::info!(%group, "group bootstrapped");
    }
    Ok(())
}

/// Follows the directory for as long as the node runs, also across rebuilds of its replica.
pub(crate) async fn follow_directory(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("directory");
    // The tasks of the groups that are opened here end together with this task.
    let mut tasks = JoinSet::new();
    loop {
        if let Ok(effects) = cluster.store.groups().effects(GroupId::DIRECTORY) {
            follow_replica(&cluster, effects, &mut tasks, &worker).await;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Runs a pass after each change of the directory, until the replica is closed.
async fn follow_replica(
    cluster: &Arc<Cluster>,
    mut effects: Receiver<Arc<[Effect]>>,
    tasks: &mut JoinSet<()>,
    worker: &Worker,
) {
    let mut replica_changes = cluster.replica_changes.subscribe();
    loop {
        // One pass covers all changes so far.
        effects = effects.resubscribe();
        let run = worker.start();
        while tasks.try_join_next().is_some() {}
        apply_lifecycle_state(cluster).await;
        let needs_retry = refresh_members(cluster).await;
        let mut retry_at = needs_retry.then(|| Instant::now() + RETRY_INTERVAL);
        for (group, incarnation) in placed_groups(cluster).await {
            cluster.groups.note_incarnation(group, incarnation);
            if cluster.groups.group(group).is_none()
                && !cluster.repairs.contains(group)
                && let Err(error) = cluster
                    .open_group(group, incarnation, MachineKind::Mailbox, tasks)
                    .await
            {
                run.fail(&error);
                cluster.report_open_error(group, &error);
                // The cause, such as a full disk, can go away without any event.
                retry_at.get_or_insert_with(|| Instant::now() + OPEN_RETRY_INTERVAL);
            }
        }
        if let Err(error) = bootstrap_groups(cluster).await {
            run.fail(&error);
            tracing::debug!(error = error.to_string(), "cannot bootstrap this site's groups now");
            retry_at.get_or_insert_with(|| Instant::now() + RETRY_INTERVAL);
        }
        run.finish();
        loop {
            let next = tokio::select! {
                biased;
                next = effects.recv() => next,
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => break,
                // A replica may have retired just as it was placed here again.
                Ok(()) = replica_changes.changed(), if retry_at.is_none() => break,
            };
            let is_relevant = |effect: &Effect| matches!(effect, Effect::Directory | Effect::Replaced);
            match next {
                Ok(changes) if !changes.iter().any(is_relevant) => {}
                Ok(_) | Err(RecvError::Lagged(_)) => break,
                Err(RecvError::Closed) => return,
            }
        }
    }
}

/// The timeout of a read barrier on the directory.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two attempts to confirm the members or to bootstrap a group.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Between two attempts to open a group that could not be opened.
const OPEN_RETRY_INTERVAL: Duration = Duration::from_secs(10);
