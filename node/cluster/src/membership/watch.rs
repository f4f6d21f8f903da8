//! Following the directory: who the members are, which groups have a replica here, and whether this node is a member at
//! all.
//!
//! A node that was removed hears it from the directory, if it still gets that entry, or from all others, who call it a
//! stranger. When it
//! joins again, the directory here says so still until it has caught up.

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

/// Between two looks at what the others say.
const MEMBERSHIP_POLL: Duration = Duration::from_secs(1);
/// How long most others have to call this node a stranger.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// What somebody can do who reads that a node was removed.
const REJOIN_ADVICE: &str =
    "To merge the data that only it has, rejoin it with its data directory: see `everpost node join --help`";

/// Whether this node is no member of its cluster any more, and why.
#[derive(Debug, Default)]
pub struct Removal(watch::Sender<Option<String>>);

impl Removal {
    fn set(&self, reason: &str) {
        self.0.send_if_modified(|stored| {
            let is_first = stored.is_none();
            if is_first {
                let reason = format!("{reason}. {REJOIN_ADVICE}");
                tracing::error!(reason, "the node stops serving");
                *stored = Some(reason);
            }
            is_first
        });
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    /// Returns, with the reason, once the node is no member.
    pub async fn wait(&self) -> String {
        crate::wait_for_reason(&self.0).await
    }
}

/// Hears from the other nodes that this one is a stranger. One that has just joined is a stranger for a moment to those
/// that
/// do not know it yet, and a lone one to nobody: only most others, for a while, while nobody is connected, are
/// believed.
pub(crate) async fn watch_membership(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("membership");
    let mut since = None;
    loop {
        worker.tick(MEMBERSHIP_POLL).await;
        let _run = worker.start();
        let this = cluster.identity.node();
        let others = cluster.peers().len();
        let peers = cluster.transport.peers_status();
        let refusing = peers.iter().filter(|peer| peer.refuses_as_stranger).count();
        if others == 0 || refusing * 2 <= others || peers.iter().any(|peer| peer.connected) {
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

/// At the start of a node that was removed and has joined again: returns once the directory here is known to be the
/// present one. Until then
/// it may speak of the removal, or place no group here, and the node would end, or pass for one that has nothing to
/// hand in.
///
/// # Errors
/// Why the log or a file failed.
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
                // That it was recovered without those that answer is heard of within a moment.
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
        // It was removed once more before it was started.
        _ = cluster.health.removal.wait() => return Ok(()),
        () = watch_membership(Arc::clone(cluster)) => return Ok(()),
        incarnation = confirmed => incarnation,
    };
    // What was decided is known here without a sync of its own. The next start has no mark any more, and must not find
    // less.
    let group = GroupId::DIRECTORY;
    cluster.log.write(GroupKey { group, incarnation }, Vec::new()).await?;
    Ok(files::remove(cluster.disk.as_ref(), RETURNED)?)
}

/// Does what the directory says of this node: one that is to leave accepts nothing more that only it would have. It may
/// be removed as soon
/// as it has said so, and hear of that much later.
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

/// Takes over the members from the directory, and remembers them for the next start. Returns whether that has to be
/// tried
/// again: a member is taken back only when it is known that the directory here is not an old one.
pub(crate) async fn refresh_members(cluster: &Arc<Cluster>) -> bool {
    let this = cluster.identity.node();
    let directory = cluster.store.directory();
    if let Ok(Some(row)) = directory.query(|reader| reader.removed_node(this)).await {
        let reason = format!("node {this} ({}) was removed from the cluster", row.name);
        cluster.health.removal.set(&reason);
        // Whom it knows, it goes on knowing: it may have to hand in what it accepted while it was cut off.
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
    // First: what goes to a member at another site is sealed from the moment in which it is one.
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

/// The members as of now, confirmed by the directory's majority.
async fn confirmed_members(cluster: &Arc<Cluster>) -> Option<MemberRows> {
    let directory = cluster.groups.group(GroupId::DIRECTORY)?;
    directory.read_barrier(CONFIRM_TIMEOUT).await.ok()?;
    read_members(cluster).await
}

/// The mailbox groups of which this node is to hold a replica.
pub(crate) async fn placed_groups(cluster: &Cluster) -> Vec<(GroupId, Incarnation)> {
    let node = cluster.identity.node();
    let rows = cluster.store.directory().query(|reader| reader.groups()).await;
    rows.unwrap_or_default()
        .iter()
        .filter(|row| row.group != GroupId::DIRECTORY && holds(row, node))
        // Where a group was recovered here, the directory may still have to hear of it.
        .map(|row| (row.group, row.incarnation.max(cluster.groups.latest(row.group))))
        .collect()
}

/// Begins the mailbox groups of this node's site that the directory wants to be begun here. Every step can be repeated.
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

/// Follows the directory for ever, whatever becomes of its replica here.
pub(crate) async fn follow_directory(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("directory");
    // What looks after each group ends with this.
    let mut tasks = JoinSet::new();
    loop {
        if let Ok(effects) = cluster.store.groups().effects(GroupId::DIRECTORY) {
            follow_replica(&cluster, effects, &mut tasks, &worker).await;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Follows the replica of the directory for as long as it tells its changes.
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
                // Room on the disk, for one, comes back without a word.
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

/// How long the confirmation by the directory's majority may take.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two attempts to take over members that were not confirmed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Between two attempts to open a group that could not be opened.
const OPEN_RETRY_INTERVAL: Duration = Duration::from_secs(10);
