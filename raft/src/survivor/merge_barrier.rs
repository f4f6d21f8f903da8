//! Read barrier after quorum returns: holds reads until every voter's island is merged or has timed out.
//!
//! While there was none, a voter may have gone on alone, and shown people what it did. They are not to see that vanish and come back under the same
//! numbers: a mail program that goes by numbers would not fetch it again. So a node that was without a majority for a while, or has just
//! started, asks the voters before it shows an account: what one of them has to hand in is waited for. Who does not answer, or takes too long, is
//! written down as lost, as the leader does it with voters that it does not hear: what he hands in gets new numbers then.
//!
//! The other way round, a survivor that hands in what it did shows nobody an account as it was before, once others may show it as it is now.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use core_types::{AccountId, GroupId, Incarnation, NodeId, feature_level};
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};
use state::{GroupOp, Op, Outcome};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use transport::CallError;

use super::follower::{Follower, RETRY_PAUSE};
use super::journal;
use super::quorum_loss::POLL_INTERVAL;
use super::wire::{Request, Response};
use super::{GroupRouter, Mode};
use crate::blocking;
use crate::group::Group;
use consensus::{Consensus, Unavailable};

/// How long reads wait for a merge that reports no progress. Reason: a single op with 100,000 changes takes 22 s.
pub(super) const MERGE_AWAITED: Duration = Duration::from_secs(30);
/// The same at the survivor, for accounts whose turn has not come. Reason: most merges are done by then.
pub(super) const TURN_AWAITED: Duration = Duration::from_secs(5);
/// How long a voter is waited for that is there and cannot answer yet: it starts, or is of an earlier release.
const START_AWAITED: Duration = Duration::from_secs(5);
/// When a barrier is cleared in the background. Reason: just after quorum returns, a voter may still be creating its
/// journal; and one that keeps failing must not keep an idle site busy.
const CLEARED_AT_AGE: Range<Duration> = Duration::from_secs(4)..Duration::from_secs(300);

/// The groups whose reads wait because a voter may hold an unmerged island.
#[derive(Default)]
pub(super) struct MergeBarriers(Mutex<BTreeMap<GroupId, MergeBarrier>>);

#[derive(Clone, Default)]
pub(super) struct MergeBarrier {
    /// How often there was reason to doubt, and how much of that is settled.
    raised: u64,
    settled: u64,
    raised_at: Option<Instant>,
    /// Since when it is being settled.
    since: Option<Instant>,
    /// Voters that have nothing to merge or are recorded as lost, since it was last raised.
    cleared: BTreeSet<NodeId>,
    /// When a voter last reported that its merge is under way.
    progress: Option<Instant>,
    /// Held by who does it.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl MergeBarriers {
    /// Somebody may have gone on alone since it was last asked.
    pub(super) fn raise(&self, group: GroupId) {
        let mut doubts = self.locked();
        let doubt = doubts.entry(group).or_default();
        // Who was waited for before may have gone on alone since.
        (doubt.raised, doubt.since) = (doubt.raised + 1, None);
        doubt.cleared.clear();
        doubt.raised_at = Some(Instant::now());
    }

    /// The time since it was last raised; zero for a group that this process has not served yet.
    pub(super) fn age(&self, group: GroupId) -> Duration {
        let raised_at = self.locked().get(&group).and_then(|doubt| doubt.raised_at);
        raised_at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    fn clear(&self, group: GroupId, raised: u64, voter: NodeId) {
        if let Some(doubt) = self.locked().get_mut(&group).filter(|doubt| doubt.raised == raised) {
            doubt.cleared.insert(voter);
        }
    }

    fn is_progressing(&self, group: GroupId) -> bool {
        let progress = self.locked().get(&group).and_then(|doubt| doubt.progress);
        progress.is_some_and(|at| at.elapsed() < MERGE_AWAITED)
    }

    pub(super) fn of(&self, group: GroupId) -> Option<MergeBarrier> {
        let doubt = self.locked().get(&group).cloned();
        doubt.filter(|doubt| doubt.settled < doubt.raised)
    }

    /// Since when this one is being settled.
    fn begin(&self, group: GroupId) -> Instant {
        *self
            .locked()
            .entry(group)
            .or_default()
            .since
            .get_or_insert_with(Instant::now)
    }

    fn settle(&self, group: GroupId, raised: u64) {
        let mut doubts = self.locked();
        let doubt = doubts.entry(group).or_default();
        (doubt.settled, doubt.since) = (raised, None);
    }

    fn locked(&self) -> MutexGuard<'_, BTreeMap<GroupId, MergeBarrier>> {
        self.0.lock()
    }
}

impl GroupRouter {
    /// Returns when people can be shown an account here: [`Consensus::account_read_barrier`].
    pub(super) async fn await_merge_barrier(
        &self,
        group: GroupId,
        account: AccountId,
        time_limit: Duration,
    ) -> Result<(), Unavailable> {
        let deadline = Instant::now() + time_limit;
        let left = || deadline.saturating_duration_since(Instant::now());
        let mut standing = self.inner.mode(group);
        loop {
            let now = standing.borrow_and_update().clone();
            match now {
                Mode::Quorate => {
                    let shown = async {
                        self.inner.groups.read_barrier(group, left()).await?;
                        if self.inner.doubts.of(group).is_some() {
                            tokio::select! {
                                biased;
                                () = self.await_account(group, account) => {}
                                resolved = self.resolve_barrier(group, deadline) => resolved?,
                            }
                            // What was merged meanwhile is to be seen.
                            self.inner.groups.read_barrier(group, left()).await?;
                        }
                        Ok(())
                    };
                    tokio::select! {
                        biased;
                        shown = shown => return shown,
                        never = self.inner.takeovers.while_waiting(group) => match never {},
                        Ok(()) = standing.changed() => {}
                    }
                }
                Mode::Merging(island) => {
                    // Most merges are over soon. The account's turn may come while it is waited for.
                    let held = island.held_for(account, TURN_AWAITED);
                    if held.is_zero() {
                        return Ok(());
                    }
                    if left().is_zero() {
                        return Err(unmerged(group));
                    }
                    let _ = timeout(held.min(left()).min(POLL_INTERVAL), standing.changed()).await;
                }
                Mode::Survivor(_) => return Ok(()),
                Mode::Proxied(follower) => {
                    if self.proxy_account_barrier(&follower, account, deadline).await {
                        return Ok(());
                    }
                    if left().is_zero() {
                        return Err(super::silent(group));
                    }
                    let _ = timeout(RETRY_PAUSE, standing.changed()).await;
                }
            }
        }
    }

    /// Whether a read of this group would have to ask the voters, and all of them are reachable.
    pub(super) fn may_clear_barrier(&self, group: &Group) -> bool {
        let is_reachable = |voter| group.inner.network.rpc.is_reachable(voter);
        self.inner.doubts.of(group.group()).is_some()
            && CLEARED_AT_AGE.contains(&self.inner.doubts.age(group.group()))
            && matches!(self.mode(group.group()), Mode::Quorate)
            && !group.inner.is_mirror()
            && group.membership().voters.into_iter().all(is_reachable)
    }

    /// Asks the voters as the first read would, so that this read does not wait for one that dies meanwhile. Unlike a
    /// read, it records no voter as lost: the barrier stays unless all have nothing to merge.
    pub(super) async fn clear_barrier(self, group: Group) {
        let (id, doubts) = (group.group(), &self.inner.doubts);
        let Some(doubt) = doubts.of(id) else { return };
        if self.inner.groups.read_barrier(id, POLL_INTERVAL).await.is_err() {
            return;
        }
        let request = Request::Unmerged(id, group.incarnation());
        let others = group
            .membership()
            .voters
            .into_iter()
            .filter(|voter| *voter != group.inner.config.node);
        let answers = join_all(others.map(|voter| self.ask_island(voter, &request, POLL_INTERVAL))).await;
        if answers.iter().all(|answer| matches!(answer, Ok(Response::Unmerged(false))))
            // A read that has passed its own barrier must see what was merged meanwhile.
            && self.inner.groups.read_barrier(id, POLL_INTERVAL).await.is_ok()
            && matches!(self.mode(id), Mode::Quorate)
            && doubts.of(id).is_some_and(|now| now.raised == doubt.raised)
        {
            doubts.settle(id, doubt.raised);
        }
    }

    async fn has_steps(&self, group: GroupId) -> bool {
        let level = self.inner.groups.group_level(group).await;
        level.is_ok_and(|level| level >= feature_level::MERGE_STEPS)
    }

    /// Whether the survivor still serves an account, and this node has all that it has acknowledged.
    async fn proxy_account_barrier(&self, follower: &Follower, account: AccountId, deadline: Instant) -> bool {
        if !self.has_steps(follower.header.group).await {
            return self.proxy_barrier(follower, deadline).await;
        }
        let request = Request::AccountEnd(follower.header, account);
        let limit = deadline.saturating_duration_since(Instant::now()).min(TURN_AWAITED);
        match self.ask_island(follower.survivor(), &request, limit).await {
            Ok(Response::End(Some(end))) => follower.wait(end, deadline).await,
            _ => false,
        }
    }

    /// Returns only during a large merge, when no voter has anything of this account left to merge.
    async fn await_account(&self, id: GroupId, account: AccountId) {
        let doubts = &self.inner.doubts;
        if !doubts.is_progressing(id) {
            sleep(RETRY_PAUSE).await;
        }
        loop {
            if self.has_steps(id).await
                && let (Some(doubt), Some(group)) = (doubts.of(id), self.inner.groups.group(id))
            {
                let request = Request::AccountUnmerged(id, group.incarnation(), account);
                let mut voters = group.membership().voters;
                voters.retain(|voter| *voter != group.inner.config.node && !doubt.cleared.contains(voter));
                let answers = join_all(
                    voters
                        .into_iter()
                        .map(|voter| self.ask_island(voter, &request, POLL_INTERVAL)),
                )
                .await;
                if answers.iter().any(Result::is_ok) {
                    doubts.locked().entry(id).or_default().progress = Some(Instant::now());
                    if answers
                        .iter()
                        .all(|answer| matches!(answer, Ok(Response::Unmerged(false))))
                    {
                        return;
                    }
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Answers [`Request::AccountUnmerged`].
    pub(super) async fn is_account_unmerged(
        &self,
        group: GroupId,
        life: Incarnation,
        account: AccountId,
    ) -> Result<bool, String> {
        if let Mode::Merging(island) = self.mode(group)
            // A later journal may have more of the account.
            && let Ok(journals) = self.on_disk(move |disk| journal::open_ones(disk, group, life)).await
            && journals == [island.path()]
            && let Some(is_merged) = island.request_turn(account)
        {
            return Ok(!is_merged);
        }
        Err("no large merge is under way".to_owned())
    }

    /// Returns when nobody who goes on alone has anything that people may have been shown and that the majority lacks.
    async fn resolve_barrier(&self, id: GroupId, deadline: Instant) -> Result<(), Unavailable> {
        let Some(doubt) = self.inner.doubts.of(id) else {
            return Ok(());
        };
        let _turn = timeout_at(deadline, doubt.turn.lock())
            .await
            .map_err(|_| unmerged(id))?;
        let (Some(doubt), Some(group)) = (self.inner.doubts.of(id), self.inner.groups.group(id)) else {
            return Ok(());
        };
        let since = self.inner.doubts.begin(id);
        let node = group.inner.config.node;
        let others = group.membership().voters.into_iter().filter(|voter| *voter != node);
        let group = &group;
        let ask = |voter| async move { (voter, self.await_merge(group, voter, since).await) };
        let mut answers: FuturesUnordered<_> = others.filter(|voter| !doubt.cleared.contains(voter)).map(ask).collect();
        while let Some((voter, lost)) = timeout_at(deadline, answers.next()).await.map_err(|_| unmerged(id))? {
            if let Some(lost) = lost {
                self.note_lost_one(id, lost)
                    .await
                    .map_err(|reason| Unavailable(id, reason))?;
            }
            self.inner.doubts.clear(id, doubt.raised, voter);
        }
        self.inner.doubts.settle(id, doubt.raised);
        Ok(())
    }

    /// Waits until a voter has nothing to hand in; gives it back when that is not to be waited for.
    async fn await_merge(&self, group: &Group, voter: NodeId, since: Instant) -> Option<NodeId> {
        let request = Request::Unmerged(group.group(), group.incarnation());
        let asked = Instant::now();
        let mut heard = asked;
        loop {
            match self.ask_island(voter, &request, POLL_INTERVAL).await {
                Ok(Response::Unmerged(false)) => return None,
                Ok(_) if since.elapsed() < MERGE_AWAITED => heard = Instant::now(),
                // The first second lets `await_account` find out.
                Ok(_) if asked.elapsed() < POLL_INTERVAL || self.inner.doubts.is_progressing(group.group()) => {
                    heard = Instant::now()
                }
                Err(CallError::Refused(_)) if asked.elapsed() < START_AWAITED => heard = Instant::now(),
                Err(_) if heard.elapsed() < POLL_INTERVAL => {}
                _ => return Some(voter),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Has the log say that people may be shown the trunk without what this replica did.
    async fn note_lost_one(&self, group: GroupId, replica: NodeId) -> Result<(), String> {
        let episode = self.lost_episode(group, replica).await?.saturating_add(1);
        let lost = Op::Group(GroupOp::ReplicaLost { replica, episode });
        match self.ask_for(group, &self.inner.own_for_read(lost)).await {
            Some(Outcome::Done) => Ok(()),
            other => Err(format!("cannot record the loss of node {replica}: {other:?}")),
        }
    }

    /// Whether there is anything here that this life of the group is to merge.
    pub(super) async fn has_unmerged(&self, group: GroupId, life: Incarnation) -> Result<bool, String> {
        let dependencies = &self.inner.groups.inner.dependencies;
        let disk = Arc::clone(&dependencies.disk);
        let oldest = blocking::run(&*dependencies.pool, move || journal::oldest(&*disk, group, life)).await;
        Ok(oldest.map_err(|error| error.to_string())?.is_some())
    }
}

fn unmerged(group: GroupId) -> Unavailable {
    let reason = "survivor-mode changes are not merged yet";
    Unavailable(group, reason.to_owned())
}
