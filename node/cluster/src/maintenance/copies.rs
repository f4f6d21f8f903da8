//! Keeping a group's blobs where they belong: a task for each group that has a replica here.
//!
//! It hears of every blob that the group refers to from now on, and of whom the receipts name; fetches at once what
//! this node
//! lacks; asks voters that come back for what they lacked; compares everything when it starts or has missed something,
//! and
//! then again and again in the background, at a small part of the time. Once this node has everything for the first
//! time, it says
//! so in the log (`CaughtUp`).
//!
//! Not here: what is compared and counted, and how (`blobstore::Repair`).

use std::sync::Arc;
use std::time::Duration;

use blobstore::{Compared, References, Repair};
use consensus::Consensus as _;
use core_types::{GroupId, NodeId};
use raft::MembershipStatus;
use state::{Effect, GroupOp};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::watch;
use tokio::time::Instant;
use transport::Rpc;
use worker::Run;

use crate::Cluster;
use crate::placement::ClusterLayout;

/// Repairs one group's blobs until the group is gone.
pub(crate) async fn run(cluster: Arc<Cluster>, group: GroupId) {
    // The first comparison comes after the subscription: what is referred to later is heard of.
    let Ok(effects) = cluster.store.groups().effects(group) else {
        return;
    };
    let rpc = Arc::clone(&cluster.transport) as Arc<dyn Rpc>;
    let worker = cluster.workers.register(&format!("blob-repair/{}", group.0));
    let mut task = RepairTask {
        repair: Repair::new(cluster.store.blobs().clone(), rpc, group),
        references: mailstore::references_of(cluster.store.groups())(group),
        group,
        effects,
        replica_changes: cluster.replica_changes.subscribe(),
        next_fetch: Instant::now(),
        caught_up_at: None,
        scan: 0,
        is_closed: false,
        cluster,
    };
    while !task.is_closed {
        let pause = task.step(&worker.start()).await;
        // Idle groups wake together.
        let aligned = worker.tick(PAUSE_MAX).deadline() - Instant::now();
        task.wait(if pause == PAUSE_MAX { aligned } else { pause }).await;
    }
    task.cluster.health.forget(group);
}

struct RepairTask {
    cluster: Arc<Cluster>,
    group: GroupId,
    repair: Repair,
    references: Arc<dyn References>,
    effects: Receiver<Arc<[Effect]>>,
    replica_changes: watch::Receiver<u64>,
    next_fetch: Instant,
    /// The entry up to which the state here is the whole one, as long as `CaughtUp` is not written.
    caught_up_at: Option<u64>,
    /// The look at all blobs that was begun last, by an administrator's wish.
    scan: u64,
    is_closed: bool,
}

impl RepairTask {
    /// Does what is due. Returns how long there is time.
    async fn step(&mut self, run: &Run<'_>) -> Duration {
        self.drain_effects();
        let node = self.cluster.identity.node();
        let Some(group) = self.cluster.groups.group(self.group) else {
            return PAUSE_MAX;
        };
        let status = group.status();
        let membership = &status.membership;
        let is_member = membership.voters.contains(&node) || membership.learners.contains(&node);
        if status.closed.is_some() || !is_member {
            return PAUSE_MAX;
        }
        self.repair.set_members(&membership.voters, &membership.learners);
        let scan = self.cluster.health.requested_scan();
        // The other nodes of a mirror may be waiting for this one to fetch from the home site.
        if !membership.voters.contains(&node) && group.mirror().is_none() && self.is_surplus_on_drained_node(node).await
        {
            self.cluster
                .health
                .set_blob_report(self.group, blobstore::RepairReport::default());
            self.cluster.health.set_finished_scan(self.group, scan);
            return REPAIR_EVERY;
        }
        if scan > self.scan && (!membership.voters.contains(&node) || is_current(&self.cluster, &group).await) {
            self.scan = scan;
            self.drain_effects();
            self.repair.invalidate_local();
        }
        let catching_up = self.begin_catching_up(&group, membership, node).await;
        let mut pause = PAUSE_MAX;
        if self.group != GroupId::DIRECTORY {
            if self.repair.has_missing_blobs() {
                // Told before it is fetched, which may take long: who has the bytes must not be removed meanwhile.
                self.cluster.health.set_blob_report(self.group, self.repair.report());
            }
            match self.repair_step().await {
                Ok(next) => pause = next,
                // The replica is catching up, or has just left this node.
                Err(_) if group.read(&mut |_| ()).await.is_err() => pause = REPAIR_EVERY,
                Err(error) => {
                    run.fail(&error);
                    tracing::warn!(group = %self.group, %error, "cannot repair blobs now");
                }
            }
            self.cluster.health.set_blob_report(self.group, self.repair.report());
            if self.repair.is_verified_locally() {
                self.cluster.health.set_finished_scan(self.group, self.scan);
            }
        }
        if catching_up {
            self.end_catching_up(node).await;
        }
        if catching_up || scan > self.scan {
            pause = pause.min(REPAIR_EVERY);
        }
        pause
    }

    async fn repair_step(&mut self) -> Result<Duration, blobstore::BlobError> {
        // Not all groups at once: each step reads names and looks at files.
        let permits = match self.cluster.store.groups().mirror(self.group) {
            Some(_) => &self.cluster.health.mirrors.permits,
            None => &self.cluster.repair_permits,
        };
        let Ok(_permit) = permits.acquire().await else {
            return Ok(PAUSE_MAX);
        };
        let references = Arc::clone(&self.references);
        if self.repair.has_missing_blobs() && Instant::now() >= self.next_fetch {
            let began = Instant::now();
            let before = self.repair.report();
            self.repair.repair_missing(references.as_ref()).await?;
            let after = self.repair.report();
            let has_helped =
                after.lacking_here < before.lacking_here || after.under_replicated < before.under_replicated;
            let pause = match has_helped {
                // There may be more: not everything that is lacking is listed at once.
                true => REPAIR_EVERY,
                false => (began.elapsed() * PAUSE_FACTOR).clamp(REPAIR_EVERY, PAUSE_MAX),
            };
            self.next_fetch = Instant::now() + pause;
        }
        let began = Instant::now();
        let compared = self.repair.compare_when_due(references.as_ref()).await?;
        let pause = match compared {
            Compared::Soon => Duration::ZERO,
            Compared::Page => (began.elapsed() * PAUSE_FACTOR).clamp(PAGE_PAUSE_MIN, PAUSE_MAX),
            Compared::End => PAUSE_MAX,
        };
        if self.repair.has_missing_blobs() {
            return Ok(pause.min(self.next_fetch.saturating_duration_since(Instant::now())));
        }
        Ok(pause)
    }

    /// Whether this replica is to say that it has everything: under each membership anew, so that whoever voted before
    /// may let
    /// its blobs go, and what was said before a replica was added anew says nothing; and again and again while it is to
    /// vote and
    /// does not yet. The state here has to be the whole one before it can say which blobs are needed.
    async fn begin_catching_up(&mut self, group: &raft::Group, membership: &MembershipStatus, node: NodeId) -> bool {
        let recorded = self
            .cluster
            .store
            .groups()
            .query(self.group, |view| state::group::Reader::new(view).replica(node))
            .await;
        let Ok(recorded) = recorded else {
            return false;
        };
        let is_old = recorded.caught_up < membership.index.max(1);
        if !is_old && (membership.voters.contains(&node) || !self.is_planned_voter(node).await) {
            self.caught_up_at = None;
            return false;
        }
        // That was said, or is of another membership: it begins anew.
        let is_past = |index: u64| recorded.caught_up >= index || index < membership.index;
        if self.caught_up_at.is_some_and(is_past) {
            self.caught_up_at = None;
        }
        if self.caught_up_at.is_none() && group.read_barrier(BARRIER_TIMEOUT).await.is_ok() {
            self.caught_up_at = group.status().applied;
            self.drain_effects();
            self.repair.invalidate_local();
        }
        true
    }

    /// Whether this is a surplus replica on a drained node, which copies no blobs. A removed node that returns has one
    /// of every group, and its disk may be too small for them.
    async fn is_surplus_on_drained_node(&self, node: NodeId) -> bool {
        let directory = self.cluster.store.directory();
        if !directory.query(|reader| reader.is_leaving(node)).await.unwrap_or(false) {
            return false;
        }
        let layout = ClusterLayout::read(&self.cluster).await.unwrap_or_default();
        layout.group(self.group).is_some_and(|row| layout.is_surplus(row, node))
    }

    /// Whether the plan wants this node to vote in the group.
    async fn is_planned_voter(&self, node: NodeId) -> bool {
        let directory = self.cluster.store.directory();
        let row = directory.query(|reader| reader.group(self.group)).await;
        row.is_ok_and(|row| row.is_some_and(|row| row.voters.contains(&node)))
    }

    async fn end_catching_up(&mut self, node: NodeId) {
        let has_all_blobs =
            self.group == GroupId::DIRECTORY || self.repair.is_complete_locally() || self.has_all_surviving_blobs();
        let Some(index) = self.caught_up_at.filter(|_| has_all_blobs) else {
            return;
        };
        let op = GroupOp::CaughtUp { replica: node, index };
        if let Err(error) = self.cluster.store.propose_group_op(self.group, op).await {
            tracing::debug!(group = %self.group, %error, "cannot commit `CaughtUp` now");
        }
    }

    /// Whether this node has every blob that anybody has, in a group that was recovered from one replica. What was lost
    /// then would
    /// keep every new node from voting, and the group from bearing another loss. Should the bytes come back, they are
    /// copied.
    fn has_all_surviving_blobs(&self) -> bool {
        let group = self.cluster.groups.group(self.group);
        let is_recovered = group.is_some_and(|group| group.incarnation().recoveries() > 0);
        is_recovered && self.repair.has_what_is_left()
    }

    /// Takes the changes that are there already.
    fn drain_effects(&mut self) {
        loop {
            match self.effects.try_recv() {
                Ok(changes) => self.apply_effects(&changes),
                Err(TryRecvError::Lagged(_)) => self.repair.missed_changes(),
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Closed) => {
                    self.is_closed = true;
                    return;
                }
            }
        }
    }

    fn apply_effects(&mut self, changes: &[Effect]) {
        for change in changes {
            match change {
                Effect::BlobAdded { blob, holders } => self.repair.added(*blob, holders),
                Effect::BlobReleased(blob) => self.repair.released(*blob),
                Effect::Replaced => self.repair.missed_changes(),
                _ => {}
            }
        }
    }

    /// Waits so long, or until something has happened that makes a step worth while.
    async fn wait(&mut self, pause: Duration) {
        let mut until = Instant::now() + pause;
        while !self.is_closed && Instant::now() < until {
            tokio::select! {
                            biased;
            changed = self.replica_changes.changed() => {
            self.is_closed |= changed.is_err();
                                self.next_fetch = Instant::now();
                                return;
                            }
                            received = self.effects.recv() => match received {
                                Ok(changes) => {
                                    let was_lacking = self.repair.has_missing_blobs();
                                    self.apply_effects(&changes);
                                    if !was_lacking && self.repair.has_missing_blobs() {
                                        // A little later: a put that was slow may still come to its end.
                                        self.next_fetch = self.next_fetch.max(Instant::now() + REPAIR_FIRST);
                                        until = until.min(self.next_fetch);
                                    }
                                    if changes.contains(&Effect::Replaced) {
                                        return;
                                    }
                                }
                                Err(RecvError::Lagged(_)) => {
                                    self.repair.missed_changes();
                                    return;
                                }
                                Err(RecvError::Closed) => self.is_closed = true,
                            },
                            () = tokio::time::sleep_until(until) => {}
                        }
        }
        // Steps that follow each other at once let others go on.
        tokio::task::yield_now().await;
    }
}

/// Waits for the committed entries: a scan of a replica that lags would miss the blobs that it most likely lacks.
/// Without a quorum, the replica is scanned as it is.
async fn is_current(cluster: &Cluster, group: &raft::Group) -> bool {
    group.read_barrier(BARRIER_TIMEOUT).await.is_ok() || !cluster.groups.may_skip_barrier(group.group())
}

/// What makes a look at a group's blobs worth while when it changes: groups, memberships, and who is connected.
type ReplicaState = (Vec<(GroupId, u64)>, Vec<NodeId>);

fn replica_state(cluster: &Cluster) -> ReplicaState {
    let groups = cluster.groups.list();
    let memberships = groups
        .iter()
        .map(|group| (group.group(), group.membership_index()))
        .collect();
    let connected = cluster
        .transport
        .peers_status()
        .into_iter()
        .filter(|peer| peer.connected)
        .map(|peer| peer.node);
    (memberships, connected.collect())
}

/// Tells every group's task when something has moved: whoever waits for `CaughtUp` or for a copy is not to wait long.
pub(crate) async fn watch_replicas(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("blob-repair-trigger");
    let mut before = replica_state(&cluster);
    loop {
        worker.tick(REPLICA_POLL).await;
        let _run = worker.start();
        let now = replica_state(&cluster);
        if now != before {
            before = now;
            cluster.notify_replica_change();
        }
    }
}

/// How many groups repair at a time.
pub(crate) const CONCURRENT_REPAIRS: usize = 4;
/// What is done in the background, or again and again, is followed by a pause of this many times its length.
const PAUSE_FACTOR: u32 = 20;
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The shortest pause between two pages in the background.
const PAGE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Between two attempts at what is lacking.
const REPAIR_EVERY: Duration = Duration::from_secs(2);
/// Between the word of a blob that is lacking and the first attempt.
const REPAIR_FIRST: Duration = Duration::from_millis(500);
/// How long a confirmation by the majority may take.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);
/// Between two looks at memberships and connections.
const REPLICA_POLL: Duration = Duration::from_millis(250);
