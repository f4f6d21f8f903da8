//! Keeping a group's blobs where they belong: a task for each group that has a replica here.
//!
//! It hears of every blob that the group refers to from now on, and of whom the receipts name; fetches at once what this node
//! lacks; asks voters that come back for what they lacked; compares everything when it starts or has missed something, and
//! then again and again in the background, at a small part of the time. Once this node has everything for the first time, it says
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
use crate::placement::Known;

/// Repairs one group's blobs until the group is gone.
pub(crate) async fn run(cluster: Arc<Cluster>, group: GroupId) {
    // The first comparison comes after the subscription: what is referred to later is heard of.
    let Ok(effects) = cluster.store.groups().effects(group) else {
        return;
    };
    let rpc = Arc::clone(&cluster.transport) as Arc<dyn Rpc>;
    let worker = cluster.workers.register(&format!("blob-repair/{}", group.0));
    let mut keeper = BlobKeeper {
        repair: Repair::new(cluster.store.blobs().clone(), rpc, group),
        references: mailstore::references_of(cluster.store.groups())(group),
        group,
        effects,
        moves: cluster.moves.subscribe(),
        mend_at: Instant::now(),
        caught_up_at: None,
        look: 0,
        gone: false,
        cluster,
    };
    while !keeper.gone {
        let pause = keeper.step(&worker.start()).await;
        // Idle groups wake together.
        let aligned = worker.tick(PAUSE_MAX).deadline() - Instant::now();
        keeper.wait(if pause == PAUSE_MAX { aligned } else { pause }).await;
    }
    keeper.cluster.health.forget(group);
}

struct BlobKeeper {
    cluster: Arc<Cluster>,
    group: GroupId,
    repair: Repair,
    references: Arc<dyn References>,
    effects: Receiver<Arc<[Effect]>>,
    moves: watch::Receiver<u64>,
    mend_at: Instant,
    /// The entry up to which the state here is the whole one, as long as `CaughtUp` is not written.
    caught_up_at: Option<u64>,
    /// The look at all blobs that was begun last, by an administrator's wish.
    look: u64,
    gone: bool,
}

impl BlobKeeper {
    /// Does what is due. Returns how long there is time.
    async fn step(&mut self, run: &Run<'_>) -> Duration {
        self.hear();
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
        let look = self.cluster.health.look();
        // The other nodes of a mirror may be waiting for this one to fetch from the home site.
        if !membership.voters.contains(&node) && group.mirror().is_none() && self.is_only_handing_in(node).await {
            self.cluster
                .health
                .repaired(self.group, blobstore::RepairReport::default());
            self.cluster.health.looked(self.group, look);
            return REPAIR_EVERY;
        }
        if look > self.look && (!membership.voters.contains(&node) || is_current(&self.cluster, &group).await) {
            self.look = look;
            self.hear();
            self.repair.invalidate_local();
        }
        let catching_up = self.begin_catching_up(&group, membership, node).await;
        let mut pause = PAUSE_MAX;
        if self.group != GroupId::DIRECTORY {
            if self.repair.has_missing_blobs() {
                // Told before it is fetched, which may take long: who has the bytes must not be removed meanwhile.
                self.cluster.health.repaired(self.group, self.repair.report());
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
            self.cluster.health.repaired(self.group, self.repair.report());
            if self.repair.is_verified_locally() {
                self.cluster.health.looked(self.group, self.look);
            }
        }
        if catching_up {
            self.end_catching_up(node).await;
        }
        if catching_up || look > self.look {
            pause = pause.min(REPAIR_EVERY);
        }
        pause
    }

    async fn repair_step(&mut self) -> Result<Duration, blobstore::BlobError> {
        // Not all groups at once: each step reads names and looks at files.
        let turns = match self.cluster.store.groups().mirror(self.group) {
            Some(_) => &self.cluster.health.mirrors.turns,
            None => &self.cluster.repair_turns,
        };
        let Ok(_turn) = turns.acquire().await else {
            return Ok(PAUSE_MAX);
        };
        let references = Arc::clone(&self.references);
        if self.repair.has_missing_blobs() && Instant::now() >= self.mend_at {
            let (began, before) = (Instant::now(), self.repair.report());
            self.repair.repair_missing(references.as_ref()).await?;
            let after = self.repair.report();
            let has_helped =
                after.lacking_here < before.lacking_here || after.under_replicated < before.under_replicated;
            let pause = match has_helped {
                // There may be more: not everything that is lacking is listed at once.
                true => REPAIR_EVERY,
                false => (began.elapsed() * COST).clamp(REPAIR_EVERY, PAUSE_MAX),
            };
            self.mend_at = Instant::now() + pause;
        }
        let began = Instant::now();
        let compared = self.repair.compare_when_due(references.as_ref()).await?;
        let pause = match compared {
            Compared::Soon => Duration::ZERO,
            Compared::Page => (began.elapsed() * COST).clamp(PAGE_PAUSE_MIN, PAUSE_MAX),
            Compared::End => PAUSE_MAX,
        };
        if self.repair.has_missing_blobs() {
            return Ok(pause.min(self.mend_at.saturating_duration_since(Instant::now())));
        }
        Ok(pause)
    }

    /// Whether this replica is to say that it has everything: under each membership anew, so that whoever voted before may let
    /// its blobs go, and what was said before a replica was added anew says nothing; and again and again while it is to vote and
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
        if !is_old && (membership.voters.contains(&node) || !self.is_to_vote(node).await) {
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
            self.hear();
            self.repair.invalidate_local();
        }
        true
    }

    /// Whether this is a surplus replica on a drained node, which copies no blobs. A removed node that returns has one
    /// of every group, and its disk may be too small for them.
    async fn is_only_handing_in(&self, node: NodeId) -> bool {
        let directory = self.cluster.store.directory();
        if !directory.query(|reader| reader.is_leaving(node)).await.unwrap_or(false) {
            return false;
        }
        let known = Known::read(&self.cluster).await.unwrap_or_default();
        known.group(self.group).is_some_and(|row| known.is_surplus(row, node))
    }

    /// Whether the plan wants this node to vote in the group.
    async fn is_to_vote(&self, node: NodeId) -> bool {
        let directory = self.cluster.store.directory();
        let row = directory.query(|reader| reader.group(self.group)).await;
        row.is_ok_and(|row| row.is_some_and(|row| row.voters.contains(&node)))
    }

    async fn end_catching_up(&mut self, node: NodeId) {
        let is_whole = self.group == GroupId::DIRECTORY || self.repair.is_complete_locally() || self.has_what_is_left();
        let Some(index) = self.caught_up_at.filter(|_| is_whole) else {
            return;
        };
        let op = GroupOp::CaughtUp { replica: node, index };
        if let Err(error) = self.cluster.store.propose_group_op(self.group, op).await {
            tracing::debug!(group = %self.group, %error, "caught up, but that could not be written now");
        }
    }

    /// Whether this node has every blob that anybody has, in a group that was recovered from one replica. What was lost then would
    /// keep every new node from voting, and the group from bearing another loss. Should the bytes come back, they are copied.
    fn has_what_is_left(&self) -> bool {
        let group = self.cluster.groups.group(self.group);
        let is_recovered = group.is_some_and(|group| group.incarnation().recoveries() > 0);
        is_recovered && self.repair.has_what_is_left()
    }

    /// Takes the changes that are there already.
    fn hear(&mut self) {
        loop {
            match self.effects.try_recv() {
                Ok(changes) => self.take(&changes),
                Err(TryRecvError::Lagged(_)) => self.repair.missed_changes(),
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Closed) => {
                    self.gone = true;
                    return;
                }
            }
        }
    }

    fn take(&mut self, changes: &[Effect]) {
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
        while !self.gone && Instant::now() < until {
            tokio::select! {
                biased;
                moved = self.moves.changed() => {
                    self.gone |= moved.is_err();
                    self.mend_at = Instant::now();
                    return;
                }
                heard = self.effects.recv() => match heard {
                    Ok(changes) => {
                        let was_lacking = self.repair.has_missing_blobs();
                        self.take(&changes);
                        if !was_lacking && self.repair.has_missing_blobs() {
                            // A little later: a put that was slow may still come to its end.
                            self.mend_at = self.mend_at.max(Instant::now() + REPAIR_FIRST);
                            until = until.min(self.mend_at);
                        }
                        if changes.contains(&Effect::Replaced) {
                            return;
                        }
                    }
                    Err(RecvError::Lagged(_)) => {
                        self.repair.missed_changes();
                        return;
                    }
                    Err(RecvError::Closed) => self.gone = true,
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
type Moves = (Vec<(GroupId, u64)>, Vec<NodeId>);

fn what_moves(cluster: &Cluster) -> Moves {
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
pub(crate) async fn watch_moves(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("blob-repair-trigger");
    let mut before = what_moves(&cluster);
    loop {
        worker.tick(MOVES_POLL).await;
        let _run = worker.start();
        let now = what_moves(&cluster);
        if now != before {
            before = now;
            cluster.moves.send_modify(|count| *count = count.wrapping_add(1));
        }
    }
}

/// How many groups repair at a time.
pub(crate) const TURNS: usize = 4;
/// What is done in the background, or again and again, is followed by a pause of this many times its length.
const COST: u32 = 20;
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
const MOVES_POLL: Duration = Duration::from_millis(250);
