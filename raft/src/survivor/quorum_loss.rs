//! Quorum-loss detector: enters survivor mode when a group loses its quorum, and leaves it when quorum returns.
//!
//! A replica is alone when for the set time it has heard of no majority of the group's voters, directly or through another node. Where a
//! majority answers it waits, also without a leader: there will be one. A node that stood still itself has heard nobody for that reason,
//! and begins to count anew.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::{ISLAND_HAND_IN_AFTER, SURVIVOR_DELAY_MAX};
use core_types::{Batch, BoxFuture, DiskError, DiskErrorKind, GroupId, KvRead, NodeId, Slot};
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use state::island::IslandId;
use state::overlay::Changed;
use state::{ApplyError, GroupOp, Op, replay_on_island};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, Interval, MissedTickBehavior};
use transport::Class;

use super::follower::Follower;
use super::fork::{self, Present};
use super::island::Island;
use super::journal::{self, Header, Record};
use super::merge_barrier::TURN_AWAITED;
use super::replica_merge::AbsentSurvivors;
use super::shipping::JournalShipper;
use super::takeover::is_lost;
use super::{GroupRouter, Mode, ties};
use crate::blocking;
use crate::frame::Request;
use crate::group::Group;
use crate::log::{GroupKey, LogError};
use crate::recovery::Logged;
use consensus::Consensus;

/// How it is decided who is alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// After so long without a majority a replica goes on by itself; `None`: never.
    pub after: Option<Duration>,
    /// The same for one that may have missed what the others did last: it has heard no majority since this process began, or was catching up
    /// when it lost them. Where `after` is longer, that counts.
    pub after_if_behind: Duration,
    /// Another node says that this one is no member of the cluster. It never goes on by itself: nobody would take what it did.
    pub is_stranger: bool,
}

/// Between two looks.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// When a look that should have taken this long at most took longer, this node stood still.
const STALL: Duration = Duration::from_secs(4);
/// How often a journal is looked for before people are served; then it is looked for on and on.
const RESUME_ATTEMPTS: u32 = 10;

/// Islands within [`FLAPPING`] that are begun after the set time; before each further one twice as long is waited. Reason: a link that
/// comes and goes is no reason to part again and again, and each merge may give messages other UIDs.
const ISLANDS_AT_ONCE: usize = 2;
/// For how long an island counts.
const FLAPPING: Duration = Duration::from_secs(10 * 60);
/// At so many looks in a row a replica lacked what the group had decided: it is catching up. Reason: any replica lacks the last entries for a
/// moment, and one look may fall into it.
const LOOKS_BEHIND: u32 = 3;

/// What is known of a group.
pub(super) struct Known {
    /// When a majority was heard last, or a node through which the group is served here.
    pub(super) heard: Instant,
    /// When islands were begun here lately.
    pub(super) parted: Vec<Instant>,
    /// Replicas that the log counts as lost.
    lost: BTreeSet<NodeId>,
    /// Islands of an earlier process were looked for. Before that none begins: a journal that cannot be read may have given the same numbers.
    pub(super) is_resumed: bool,
    /// At how many looks in a row at which a majority was heard this replica lacked what that had decided.
    behind: u32,
    /// When survivor mode begins, if the current look has found it not yet due.
    pub(super) countdown: Option<Instant>,
}

impl Known {
    /// Nothing is known but that this process looks from now on.
    fn new() -> Self {
        Self {
            heard: Instant::now(),
            parted: Vec::new(),
            lost: BTreeSet::new(),
            is_resumed: false,
            behind: LOOKS_BEHIND,
            countdown: None,
        }
    }

    /// How long a majority is waited for.
    pub(super) fn quorum_timeout(&mut self, after: Duration, if_behind: Duration) -> Duration {
        self.parted.retain(|begun| begun.elapsed() < FLAPPING);
        let further = self.parted.len().saturating_sub(ISLANDS_AT_ONCE - 1);
        let longer = (0..further).fold(after, |longer, _| longer.saturating_mul(2).min(SURVIVOR_DELAY_MAX));
        let least = if self.behind < LOOKS_BEHIND {
            after
        } else {
            after.max(if_behind)
        };
        longer.max(least)
    }
}

impl GroupRouter {
    /// Finds what an earlier process did without the others, before anybody is shown anything.
    pub fn resume_all(&self) -> BoxFuture<'_, ()> {
        // Boxed, so that callers in other crates do not compile it again.
        Box::pin(async move {
            for group in self.inner.groups.list() {
                self.inner.doubts.raise(group.group());
                // Once more for each journal that was never begun in earnest.
                let mut attempts = 0;
                while group.group() != GroupId::DIRECTORY && attempts < RESUME_ATTEMPTS && !self.resume(&group).await {
                    attempts += 1;
                }
            }
        })
    }

    /// Looks after all groups, for as long as the node runs.
    pub fn run(self, settings: watch::Receiver<Settings>) -> BoxFuture<'static, ()> {
        // Boxed, so that callers in other crates do not compile it again.
        Box::pin(async move {
            // One task for each group: a merge takes its time, and holds up no other group.
            let mut tasks = JoinSet::new();
            let mut attended: BTreeMap<GroupId, AbortHandle> = BTreeMap::new();
            let mut looks = looks(self.inner.begun);
            loop {
                looks.tick().await;
                while tasks.try_join_next().is_some() {}
                let groups = Consensus::groups(&self.inner.groups);
                attended.retain(|group, task| {
                    let is_here = groups.contains(group) && !task.is_finished();
                    if !is_here {
                        task.abort();
                        self.inner.ahead_of().remove(group);
                        self.inner.countdowns.set(*group, None);
                    }
                    is_here
                });
                for group in groups.into_iter().filter(|group| *group != GroupId::DIRECTORY) {
                    attended
                        .entry(group)
                        .or_insert_with(|| tasks.spawn(self.clone().attend(group, settings.clone())));
                }
            }
        })
    }

    async fn attend(self, id: GroupId, settings: watch::Receiver<Settings>) {
        let mut last = Instant::now();
        let mut known = Known::new();
        self.inner.doubts.raise(id);
        let mut awaited = AbsentSurvivors::new();
        let mut clearing = JoinSet::new();
        let mut looks = looks(self.inner.begun);
        loop {
            looks.tick().await;
            let now = *settings.borrow();
            let is_silent = |after: Duration| known.heard.elapsed() >= after / 3;
            if last.elapsed() > STALL || now.after.is_some_and(is_silent) {
                self.inner.doubts.raise(id);
            }
            if last.elapsed() > STALL {
                known.heard = Instant::now();
            }
            last = Instant::now();
            // It may be another opening of the replica than a moment ago.
            if let Some(group) = self.inner.groups.group(id) {
                self.look(&group, &mut known, now).await;
                clearing.try_join_next();
                if clearing.is_empty() && self.may_clear_barrier(&group) {
                    clearing.spawn(self.clone().clear_barrier(group));
                }
            }
            self.inner.countdowns.set(id, known.countdown.take());
            let tended = self.maintain_journal_replicas(id, &mut awaited);
            match self.inner.groups.group(id) {
                Some(group) => tokio::select! {
                    biased;
                    () = tended => {}
                    // Others may be lost while a large copy is handed in.
                    never = async {
                        tokio::time::sleep(POLL_INTERVAL).await;
                        self.go_on_noting(&group, &mut known, now.after).await
                    } => match never {},
                },
                None => tended.await,
            }
        }
    }
}

/// Ticks at once, and then together with all others of the same origin, so that an idle node wakes only once.
fn looks(origin: Instant) -> Interval {
    let mut looks = tokio::time::interval_at(origin, POLL_INTERVAL);
    looks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    looks
}

impl GroupRouter {
    async fn look(&self, group: &Group, known: &mut Known, settings: Settings) {
        let (id, after) = (group.group(), settings.after);
        // Not while the group begins another life.
        let turn = self.inner.turn(id);
        let _turn = turn.lock().await;
        let present = self.inner.groups.group(id);
        if present.is_none_or(|now| now.incarnation() != group.incarnation()) {
            return;
        }
        if let Mode::Survivor(island) | Mode::Merging(island) = self.mode(id)
            && island.header.incarnation != group.incarnation()
        {
            // The group was recovered elsewhere. What was done here is handed in from the journal.
            island.end().await;
            self.inner.set_mode(id, Mode::Quorate);
        }
        if let Mode::Survivor(island) | Mode::Merging(island) = self.mode(id)
            && !island.stands_on(&group.inner.replica.rows)
        {
            // What it was pinned to is not kept any more. What it has done is in its journal.
            island.end().await;
            known.is_resumed = self.resume(group).await;
        }
        if !known.is_resumed && matches!(self.mode(id), Mode::Quorate) {
            known.is_resumed = self.resume(group).await;
        }
        let mode = self.mode(id);
        if (after.is_none() || group.inner.is_mirror()) && matches!(mode, Mode::Quorate) {
            self.set_ahead_of(group, None);
            known.heard = Instant::now();
            return;
        }
        let follows = matches!(mode, Mode::Quorate) && !voting(group).0;
        if follows || matches!(mode, Mode::Proxied(_)) {
            let asked = Instant::now();
            let is_answered = self.look_for_survivor(group).await;
            // Otherwise it stood still while it asked.
            if asked.elapsed() <= STALL {
                self.succeed_survivor(group, known, settings, is_answered).await;
            } else {
                known.heard = Instant::now();
            }
            return;
        }
        self.set_ahead_of(group, None);
        let is_closed = group.inner.replica.closed().is_some();
        let asked = Instant::now();
        let is_island = !matches!(mode, Mode::Quorate);
        let (heard, is_early) = tokio::select! {
            biased;
            heard = has_quorum_contact(group, is_island) => (heard, false),
            () = self.until_takeover(group, known, settings), if !is_island => (None, true),
        };
        known.heard = known.heard.max(heard.unwrap_or(known.heard));
        let is_heard = heard.is_some();
        if is_closed {
            // Whenever it is open again, it has missed what came meanwhile.
            known.behind = LOOKS_BEHIND;
        } else if is_heard && group.inner.is_level() {
            known.behind = 0;
        } else if is_heard {
            // Until a new leader commits, it confirms no follower, however complete its log is.
            let is_behind = group.inner.lacks_committed_entries();
            known.behind = known.behind.saturating_add(is_behind.into());
        } else if asked.elapsed() > STALL {
            // It stood still while it asked.
            known.heard = Instant::now();
        }
        match mode {
            Mode::Quorate if is_heard => {
                if let Some(after) = after {
                    self.note_lost(group, known, after).await;
                }
            }
            // In a larger site a node that follows may have taken the place of a survivor that died.
            Mode::Quorate if Self::copiers(group).next().is_some() && self.look_for_survivor(group).await => {
                known.heard = Instant::now();
            }
            Mode::Quorate => self.begin_if_due(group, known, settings, is_early).await,
            Mode::Survivor(island) | Mode::Merging(island) if is_heard => {
                let merged = tokio::select! {
                    biased;
                    merged = self.merge(group, &island) => merged,
                    // Others may be lost and go on alone while this takes its time.
                    never = self.go_on_noting(group, known, after) => match never {},
                };
                // There may be another one, of an earlier process.
                known.is_resumed = !merged;
            }
            // A replica that was opened a moment ago did not know yet who follows.
            Mode::Survivor(island) => self.feed(group, &island),
            Mode::Merging(island) if is_left_again(group, &island, known, settings) => {
                self.go_on(group, &island).await;
            }
            // The others are not there: the wait for a merge begins when they are.
            Mode::Merging(island) if known.heard.elapsed() >= TURN_AWAITED => island.note_others(false),
            Mode::Merging(_) | Mode::Proxied(_) => {}
        }
    }

    /// Enters survivor mode once this voter has waited long enough. `is_early`: an early takeover is due.
    async fn begin_if_due(&self, group: &Group, known: &mut Known, settings: Settings, is_early: bool) {
        let silence = known.heard.elapsed();
        let Some(after) = settings.after.filter(|_| known.is_resumed && !settings.is_stranger) else {
            return;
        };
        let wait = match self.inner.countdowns.is_skipped(group.group()) {
            true => self.shortest_wait(group.group(), after).await,
            false => known.quorum_timeout(after, settings.after_if_behind),
        };
        let is_alone = silence >= wait;
        if !is_alone && !is_early {
            known.countdown = known.heard.checked_add(wait);
        } else {
            let predecessor = self.restore_follower(group).await;
            if self.begin(group, predecessor.as_ref()).await {
                if !is_alone {
                    tracing::info!(
                        group = group.group().0,
                        ?silence,
                        "early takeover: the other voters have stopped"
                    );
                }
                known.parted.push(Instant::now());
            }
        }
    }

    pub(super) fn mode(&self, group: GroupId) -> Mode {
        self.inner.mode(group).borrow().clone()
    }

    /// [`Self::note_lost`] again and again.
    async fn go_on_noting(&self, group: &Group, known: &mut Known, after: Option<Duration>) -> Infallible {
        let Some(after) = after else {
            return std::future::pending().await;
        };
        let mut looks = looks(self.inner.begun);
        loop {
            looks.tick().await;
            self.note_lost(group, known, after).await;
        }
    }

    /// Writes into the log which voters and mirrors this leader does not hear, so that it is known later whether anybody may have been shown what the
    /// group did without them.
    async fn note_lost(&self, group: &Group, known: &mut Known, after: Duration) {
        let rpc = &group.inner.network.rpc;
        // A new leader has heard nobody yet. If it recorded a survivor that is back, the island's mail would get new UIDs.
        let is_awaited = |voter: &NodeId| {
            let is_news = *voter != rpc.node() && !known.lost.contains(voter);
            is_news && group.inner.heard_voter(*voter).is_none() && rpc.is_reachable(*voter)
        };
        if group.is_leader() && group.membership().voters.iter().any(is_awaited) {
            tokio::time::sleep((after / 20).min(POLL_INTERVAL / 2)).await;
        }
        if !group.is_leader() {
            known.lost.clear();
            return;
        }
        let membership = group.membership();
        let voters = membership.voters.iter().map(|voter| {
            let heard = group.inner.heard_voter(*voter);
            (
                *voter,
                *voter != rpc.node() && heard.is_none_or(|heard| is_lost(heard, after, || rpc.is_reachable(*voter))),
            )
        });
        // A mirror may take over. Its heartbeats may be too slow to count.
        let mirrors = membership.learners.iter().filter(|node| rpc.is_remote(**node));
        let all: Vec<_> = voters
            .chain(mirrors.map(|node| (*node, !rpc.is_reachable(*node))))
            .collect();
        for (replica, is_lost) in all {
            if !is_lost {
                known.lost.remove(&replica);
            } else if !known.lost.contains(&replica) {
                let mut episode = 0;
                let mut read = |view: &dyn KvRead| {
                    let row = state::group::Reader::new(view).replica(replica);
                    episode = row.map_or(0, |row| row.lost_episode) + 1;
                };
                if group.read(&mut read).await.is_err() {
                    return;
                }
                let op = Op::Group(GroupOp::ReplicaLost { replica, episode });
                // A leader that has just lost its majority must not spend the time here in which it would notice.
                let command = self.inner.own_note(op);
                match self
                    .inner
                    .groups
                    .propose_by(group.group(), &command, POLL_INTERVAL / 2)
                    .await
                {
                    Ok(_) => drop(known.lost.insert(replica)),
                    Err(_) => return,
                }
            }
        }
    }

    /// Goes on without the others, if this replica may; whether it does. `survivor`: in place of one that served the group here.
    pub(super) async fn begin(&self, group: &Group, survivor: Option<&Follower>) -> bool {
        match self.try_begin(group, survivor).await {
            Ok(Some(island)) => {
                let island = Arc::new(island);
                self.inner.takeovers.set_unchecked(group.group(), Some(Instant::now()));
                self.feed(group, &island);
                island.feeds.gather().await;
                tracing::warn!(
                    group = group.group().0,
                    fork = island.id().fork,
                    copies = island.feeds.in_step().len(),
                    "quorum lost: this node enters survivor mode"
                );
                if let Some(survivor) = survivor {
                    let lost = survivor.survivor();
                    tracing::warn!(group = group.group().0, %lost, "this node succeeds the survivor through which it served the group");
                }
                self.inner.set_mode(group.group(), Mode::Survivor(Arc::clone(&island)));
                self.count_inherited(&island).await;
                true
            }
            Ok(None) => false,
            Err(error) => {
                tracing::error!(group = group.group().0, error, "this node cannot enter survivor mode");
                false
            }
        }
    }

    /// Has others copy what is done here.
    pub(super) fn feed(&self, group: &Group, island: &Arc<Island>) {
        let rpc = &self.inner.groups.inner.dependencies.rpc;
        JournalShipper::add(island, rpc, Self::copiers(group));
    }

    /// On return it is durable here how far the group is known to have decided: after a crash this replica comes as far by itself.
    pub(super) async fn keep_decisions(&self, group: &Group) -> Result<(), LogError> {
        let (id, incarnation) = (group.group(), group.incarnation());
        let key = GroupKey { group: id, incarnation };
        self.inner.groups.inner.dependencies.log.write(key, Vec::new()).await
    }

    async fn try_begin(&self, group: &Group, survivor: Option<&Follower>) -> Result<Option<Island>, String> {
        let replica = &group.inner.replica;
        let node = group.inner.config.node;
        let may_begin = survivor.is_some() || group.membership().voters.contains(&node);
        let is_suspended = group.inner.network.suspension.is_recent();
        if replica.closed().is_some() || !replica.has_what_was_before() || !may_begin || is_suspended {
            return Ok(None);
        }
        // What is known to be decided is known without a sync of its own. A survivor that dies and comes back has to begin with as much.
        self.keep_decisions(group).await.map_err(|error| error.to_string())?;
        let present = Present::of(replica).await?;
        let (pin, applied) = (&present.pin, present.applied);
        let mut own: Result<(Option<Slot>, u64), _> = Ok((None, 0));
        pin.read(&mut |view| {
            let reader = state::group::Reader::new(view);
            own = reader
                .slot_of(node)
                .and_then(|slot| Ok((slot, reader.replica(node)?.caught_up)));
        })
        .await;
        // One that never had everything shows too little.
        let (Some(slot), 1..) = own.map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let mut records = match survivor {
            Some(survivor) => self.adopted(group, survivor, (pin, applied), slot).await?,
            None => Vec::new(),
        };
        // The journal begins with it: a crash leaves no island that lacks what was acknowledged last.
        let tail = self.inner.groups.inner.entries(replica, applied + 1).await?;
        let mut replayed = Ok(());
        pin.read(&mut |fork| replayed = replay(fork, slot, &tail, &mut records))
            .await;
        replayed.map_err(|error| error.to_string())?;
        let (disk, pool) = (Arc::clone(&replica.disk), Arc::clone(&replica.pool));
        let (id, incarnation, for_island) = (replica.group, replica.incarnation, Arc::clone(&pool));
        let ties = ties(&self.inner);
        let (pin, now) = (present.keep(replica).await, self.inner.clock.now());
        let begun = blocking::run(&*pool, move || {
            let number = journal::next_number(&*disk, id, incarnation, applied)?;
            let island = IslandId {
                replica: node,
                fork: applied,
                number,
            };
            let header = Header {
                group: id,
                incarnation,
                island,
                slot,
            };
            Island::begin(&*disk, for_island, header, (pin, now), &records, ties)
        });
        let island = begun.await.inspect_err(|error| stop_unless_synced(group, error));
        if island.is_err() {
            fork::release(replica).await;
        }
        island.map(Some).map_err(|error| error.to_string())
    }

    /// Looks for an island that an earlier process left; whether there is nothing more to look for.
    pub(super) async fn resume(&self, group: &Group) -> bool {
        let replica = &group.inner.replica;
        if replica.closed().is_some() {
            return false;
        }
        let (id, incarnation) = (replica.group, replica.incarnation);
        let (disk, pool) = (Arc::clone(&replica.disk), Arc::clone(&replica.pool));
        let looked = blocking::run(&*pool, move || {
            // What cannot be removed now hides nothing.
            let _ = journal::remove_begun(&*disk, id, incarnation);
            journal::bring_back(&*disk, id, incarnation)?;
            journal::oldest(&*disk, id, incarnation)
        });
        let looked = looked.await;
        let (path, fork) = match looked {
            Ok(Some(found)) => found,
            Ok(None) => {
                self.inner.note_read(id, None);
                fork::release(replica).await;
                return true;
            }
            Err(error) => {
                self.inner.note_read(id, Some(&error));
                tracing::error!(group = id.0, %error, "cannot determine whether this node was in survivor mode");
                return false;
            }
        };
        let Ok(present) = Present::of(replica).await else {
            return false;
        };
        self.inner.scratch.check_space(&self.inner.groups.inner.space).await;
        let has_met_others = present.applied != fork;
        let pin = if !has_met_others {
            Some(present.keep(replica).await)
        } else if self.inner.unread_for(id) < ISLAND_HAND_IN_AFTER {
            fork::kept(replica, fork).await
        } else {
            // It grows with all that the trunk does.
            fork::release(replica).await;
            None
        };
        let (disk, for_island) = (Arc::clone(&replica.disk), Arc::clone(&pool));
        let ties = ties(&self.inner);
        let resumed = blocking::run(&*pool, move || {
            let resumed = Island::resume(&*disk, for_island, &path, pin, ties)?;
            if resumed.is_none() {
                journal::put_away(&*disk, &path)?;
            }
            Ok(resumed)
        });
        let resumed = resumed.await.inspect_err(|error| stop_unless_synced(group, error));
        self.inner.note_read(id, resumed.as_ref().err());
        match resumed {
            Ok(Some(island)) => {
                if let Some((fork, _)) = island.whole().filter(|_| has_met_others)
                    && self.may_go_on(id, &island, fork).await != Ok(true)
                {
                    // It is found once more, only to be merged.
                    fork::release(replica).await;
                    return false;
                }
                tracing::warn!(
                    group = id.0,
                    ops = island.ops(),
                    "found survivor-mode changes that are waiting to be merged"
                );
                self.count_inherited(&island).await;
                let island = Arc::new(island);
                let standing = if has_met_others {
                    island.note_found_in_merge();
                    Mode::Merging(island)
                } else {
                    self.feed(group, &island);
                    island.feeds.gather().await;
                    Mode::Survivor(island)
                };
                self.inner.set_mode(id, standing);
                true
            }
            // It has no header, and was put away: there may be another one.
            Ok(None) => false,
            Err(error) => {
                tracing::error!(group = id.0, %error, "cannot read the survivor-mode journal");
                false
            }
        }
    }
}

/// A failed sync stops the node.
fn stop_unless_synced(group: &Group, error: &DiskError) {
    if error.kind == DiskErrorKind::SyncFailed {
        let failed = &group.inner.replica.ties.failed;
        failed.tell(&format!("survivor-mode journal: {error}"));
    }
}

/// Whether an island that was being merged has waited long enough for the others, and can go on.
fn is_left_again(group: &Group, island: &Island, known: &Known, settings: Settings) -> bool {
    let is_alone = settings.after.is_some_and(|after| known.heard.elapsed() >= after);
    is_alone && !settings.is_stranger && island.is_whole() && island.stands_on(&group.inner.replica.rows)
}

/// Adds to the first records of an island what stands at the end of the log, and is not known to be committed. It was acknowledged, or may
/// happen yet: both are sound.
fn replay(fork: &dyn KvRead, slot: Slot, tail: &[Logged], records: &mut Vec<Record>) -> Result<(), ApplyError> {
    let mut changes = Batch::default();
    records.iter().for_each(|record| record.add_to(&mut changes));
    for Logged { command, .. } in tail {
        let view = Changed {
            base: fork,
            batch: &changes,
        };
        if let Some(state::Applied { batch, .. }) = replay_on_island(&view, slot, command)? {
            records.push(Record::of(fork, |key| Ok(changes.get(key).is_some()), &batch)?);
            changes.append(batch);
        }
    }
    Ok(())
}

/// Whether this replica votes, and the number of voters. Every idle group asks each second, so it builds no sets.
pub(super) fn voting(group: &Group) -> (bool, usize) {
    let (node, metrics) = (group.inner.config.node, group.inner.raft.metrics());
    let stored = metrics.borrow_watched().membership_config.clone();
    if let [voters] = stored.membership().get_joint_config().as_slice() {
        return (voters.contains(&node.0), voters.len());
    }
    let voters = group.membership().voters;
    (voters.contains(&node), voters.len())
}

/// When a majority of the group's voters answered for it last, this replica among them where it votes; `None` when none answers now.
/// `is_island`: this node goes on alone, or is about to, also where it only follows.
pub(super) async fn has_quorum_contact(group: &Group, is_island: bool) -> Option<Instant> {
    let inner = &group.inner;
    let (votes, voter_count) = voting(group);
    let node = inner.config.node;
    let now = Instant::now();
    if inner.replica.closed().is_some() || !(votes || is_island) || voter_count < 2 {
        // It is not for this replica to go on alone.
        return Some(now);
    }
    let led = inner.heard_quorum();
    // Of three, a leader and this replica are a majority.
    let followed = (votes && voter_count <= 3).then(|| inner.heard_leader());
    let silence = led.into_iter().chain(followed).min();
    if let Some(silence) = silence.filter(|silence| *silence < 2 * POLL_INTERVAL) {
        return now.checked_sub(silence);
    }
    let voters = group.membership().voters;
    let others = voters.iter().filter(|voter| **voter != node);
    let asked = others.map(|voter| {
        inner
            .network
            .call(*voter, Class::Control, Request::Digests, POLL_INTERVAL)
    });
    let (barrier, answers) = tokio::join!(group.read_barrier(POLL_INTERVAL), join_all(asked));
    let answered = answers.into_iter().filter(Result::is_ok).count() + usize::from(votes);
    (barrier.is_ok() || answered > voters.len() / 2).then_some(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_majority_is_waited_for_longer_while_it_comes_and_goes() {
        let mut known = Known::new();
        known.behind = 0;
        let timeout = |known: &mut Known, after| {
            known
                .quorum_timeout(Duration::from_secs(after), SURVIVOR_DELAY_MAX)
                .as_secs()
        };
        let mut waits = Vec::new();
        for _ in 0..9 {
            waits.push(timeout(&mut known, 10));
            known.parted.push(Instant::now());
        }
        assert_eq!(waits, [10, 10, 20, 40, 40, 40, 40, 40, 40]);
        assert_eq!(timeout(&mut known, 600), 600);
        tokio::time::advance(FLAPPING).await;
        assert_eq!(timeout(&mut known, 10), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_is_waited_for_longer_by_who_may_have_missed_what_it_did() {
        let mut known = Known::new();
        let mut waits = |behind: u32, after: u64| {
            known.behind = behind;
            known
                .quorum_timeout(Duration::from_secs(after), SURVIVOR_DELAY_MAX)
                .as_secs()
        };
        let cases = [(LOOKS_BEHIND, 10), (LOOKS_BEHIND - 1, 10), (0, 10), (u32::MAX, 600)];
        assert_eq!(cases.map(|(behind, after)| waits(behind, after)), [40, 10, 10, 600]);
    }
}
