//! Records the voters that the group goes on without although they may have an island, so that UIDs jump over it.
//!
//! Mail that is delivered before the record gets UIDs below the island's. So an absence is recorded as early as it
//! can be known:
//!
//! - A node that has just started or was without a quorum does not know what the other voters did. It checks them
//!   before it proposes a change to a mailbox.
//! - A node checks the voters that did not take a message's blob, before it proposes the message.
//! - The leader checks the voters that it has recorded as lost. It also ends the absences.
//!
//! A voter that stops while the quorum goes on has no island, so an ordinary restart causes no jump.
//!
//! Not here: the jump itself (crate `state`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, GroupId, NodeId, feature_level};
use futures_util::future::join_all;
use parking_lot::Mutex;
use state::{GroupOp, Op};
use tokio::time::{Instant, sleep, timeout_at};
use transport::{CallError, Class};

use super::GroupRouter;
use super::error::MergeError;
use super::quorum_loss::POLL_INTERVAL;
use super::wire::{Request, Response};
use crate::frame;
use crate::group::Group;
use consensus::Consensus;

/// How long a voter may take to answer a check. A change to a mailbox may be waiting for it.
const CHECK_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a voter that had stopped may take to open its port and connect. It waits longer before it starts an island.
const RESTART_TIME: Duration = Duration::from_secs(10);
/// How long changes wait for voters that are undecided when the quorum returns. Reason: most merges end within it, and
/// a voter that has died becomes unreachable.
const UNDECIDED_WAIT: Duration = Duration::from_secs(3);
const UNDECIDED_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What this node knows about the other voters' islands.
#[derive(Default)]
pub(super) struct Absences {
    groups: Mutex<BTreeMap<GroupId, GroupAbsences>>,
    /// When each node was last seen to have stopped.
    stopped_at: Mutex<BTreeMap<NodeId, Instant>>,
}

#[derive(Default)]
struct GroupAbsences {
    last_check: Option<LastCheck>,
    /// The ops about absences share one range of op ids, so they are proposed one at a time.
    proposing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone)]
struct LastCheck {
    /// How often the merge barrier had been raised. Raising it makes all voters unchecked again.
    raise_count: u64,
    /// When the first check with this count ended.
    first_at: Instant,
    /// The voters that have neither reported that they have no island, nor been recorded as absent.
    unchecked: BTreeSet<NodeId>,
}

/// What the leader remembers between polls.
#[derive(Default)]
pub(super) struct LeaderAbsences {
    /// The lost voters whose current silence is recorded as an absence.
    recorded: BTreeSet<NodeId>,
    /// The open absences as of `applied`, so that an idle group reads nothing.
    open: BTreeMap<NodeId, u64>,
    applied: Option<u64>,
}

/// The result of checking a voter.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VoterCheck {
    NoIsland,
    /// It is reachable, but has an island to merge, is starting, or its replica is closed.
    Undecided,
    Absent,
}

impl GroupRouter {
    /// Records an absence for each unreachable voter that is not among `staying`. Call it before the voters change:
    /// the leader then gives that voter up.
    ///
    /// # Errors
    /// [`MergeError`] if the group has no quorum.
    pub fn record_departures<'a>(
        &'a self,
        group: &'a Group,
        staying: &'a BTreeSet<NodeId>,
    ) -> BoxFuture<'a, Result<(), MergeError>> {
        Box::pin(async move {
            let id = group.group();
            if !self.may_have_islands(id) || !self.has_uid_jumps(id).await {
                return Ok(());
            }
            let deadline = Instant::now() + group.inner.config.request_timeout;
            for voter in group.membership().voters.difference(staying) {
                // Even a voter that had stopped may have started again behind a partition.
                if !group.inner.network.rpc.is_reachable(*voter) {
                    self.ensure_absent(id, *voter, deadline).await?;
                }
            }
            Ok(())
        })
    }

    /// Records the absences that have to precede `op` in the log.
    pub(super) async fn record_absences_before(&self, id: GroupId, op: &Op, deadline: Instant) {
        let Some(group) = self.inner.groups.group(id) else {
            return;
        };
        if !matches!(op, Op::Mailbox(_)) || !self.may_have_islands(id) {
            return;
        }
        let properties = op.properties();
        let skipped = properties.receipts.iter().flat_map(|receipts| &receipts.skipped);
        let skipped: BTreeSet<NodeId> = skipped.copied().collect();
        let is_check_due = self.must_wait_for_check(&group);
        if !is_check_due && skipped.is_empty() {
            return;
        }

        let recorded = Box::pin(async {
            if is_check_due {
                self.wait_for_check(&group, deadline).await?;
            }
            self.check_skipped_voters(&group, &skipped, deadline).await
        });
        if let Err(error) = recorded.await {
            // Without a quorum the op fails too. In any other case mail is not refused for this.
            tracing::debug!(group = id.0, %error, "cannot record the absent voters");
        }
    }

    /// Whether a change to a mailbox has to wait for [`Self::wait_for_check`].
    pub(super) fn must_wait_for_check(&self, group: &Group) -> bool {
        let rpc = &group.inner.network.rpc;
        let is_awaited = |voter: &NodeId| !rpc.is_reachable(*voter) || self.waits_for_undecided(group.group());
        self.unchecked_voters(group).iter().any(is_awaited)
    }

    /// The other voters that may have an unmerged island from before the present outage.
    pub(super) fn voters_never_cleared(&self, group: &Group) -> BTreeSet<NodeId> {
        match self.last_check(group.group()) {
            Some(check) => check.unchecked,
            None => other_voters(group),
        }
    }

    /// Whether [`Self::check_voters_in_background`] has work to do.
    pub(super) fn is_voter_check_due(&self, group: &Group) -> bool {
        !self.unchecked_voters(group).is_empty() && self.alone(group.group()).is_none() && group.reaches_quorum()
    }

    pub(super) async fn check_voters_in_background(self, group: Group) {
        if let Err(error) = self.check_voters(&group, Instant::now() + POLL_INTERVAL).await {
            tracing::debug!(group = group.group().0, %error, "cannot check the other voters yet");
        }
    }

    /// On the leader: begins the absences of `lost` voters, and ends those of voters that are back or were replaced.
    pub(super) async fn review_absences(
        &self,
        group: &Group,
        lost: &BTreeSet<NodeId>,
        known: &mut LeaderAbsences,
    ) -> Result<(), MergeError> {
        let id = group.group();
        let applied = group.inner.replica.applied();
        if known.applied != applied {
            known.open = self.open_absences(id).await?;
            known.applied = applied;
        }
        known.recorded.retain(|voter| lost.contains(voter));
        if lost.is_empty() && known.open.is_empty() || !self.has_uid_jumps(id).await {
            return Ok(());
        }
        // The timeout is short, so that a leader that has just lost its quorum notices that in time.
        let deadline = || Instant::now() + POLL_INTERVAL / 2;
        let voters = group.membership().voters;

        for &replica in lost.intersection(&voters) {
            // A voter that this leader has heard may have started a new island since its absence was recorded.
            let is_covered = known.open.contains_key(&replica) && group.inner.heard_voter(replica).is_none();
            if !is_covered && !known.recorded.contains(&replica) && self.is_absence_due(group, replica).await {
                self.propose_absence(id, GroupOp::ReplicaAbsent { replica }, deadline())
                    .await?;
                known.recorded.insert(replica);
            }
        }

        for (&replica, &absence) in &known.open {
            let op = if !voters.contains(&replica) {
                GroupOp::ReplicaGivenUp { replica }
            } else if !lost.contains(&replica) && self.check_voter(group, replica).await == VoterCheck::NoIsland {
                GroupOp::ReplicaReturned { replica, absence }
            } else {
                continue;
            };
            self.propose_absence(id, op, deadline()).await?;
        }
        Ok(())
    }

    /// Checks the voters until each is decided, or [`UNDECIDED_WAIT`] has passed. Mail that is delivered before then
    /// gets UIDs below those of an island, and only its merge would correct that.
    async fn wait_for_check(&self, group: &Group, deadline: Instant) -> Result<(), MergeError> {
        // The change itself needs time too.
        let wait_end = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 2;
        loop {
            self.check_voters(group, deadline).await?;
            let is_decided = self.unchecked_voters(group).is_empty();
            if is_decided || !self.waits_for_undecided(group.group()) || Instant::now() >= wait_end {
                return Ok(());
            }
            sleep(UNDECIDED_POLL_INTERVAL).await;
        }
    }

    fn waits_for_undecided(&self, id: GroupId) -> bool {
        let check = self.current_check(id);
        check.is_none_or(|check| check.first_at.elapsed() < UNDECIDED_WAIT)
    }

    /// Checks the unchecked voters once there is a quorum, and records those that are absent.
    async fn check_voters(&self, group: &Group, deadline: Instant) -> Result<(), MergeError> {
        let id = group.group();
        if !self.has_uid_jumps(id).await {
            self.set_unchecked(id, self.inner.barriers.raise_count(id), BTreeSet::new());
            return Ok(());
        }
        group
            .read_barrier(deadline.saturating_duration_since(Instant::now()))
            .await?;

        let raise_count = self.inner.barriers.raise_count(id);
        let voters = self.unchecked_voters(group);
        let checks = join_all(voters.iter().map(|voter| self.check_voter(group, *voter))).await;
        let may_begin = checks.contains(&VoterCheck::Absent) && !self.is_merge_due(group).await;

        let mut unchecked = BTreeSet::new();
        for (voter, check) in voters.into_iter().zip(checks) {
            match check {
                VoterCheck::NoIsland => {}
                VoterCheck::Absent if may_begin => self.ensure_absent(id, voter, deadline).await?,
                VoterCheck::Absent | VoterCheck::Undecided => {
                    unchecked.insert(voter);
                }
            }
        }
        self.set_unchecked(id, raise_count, unchecked);
        Ok(())
    }

    /// Records the voters that did not take a blob as absent, if they may be cut off and the others are a quorum.
    async fn check_skipped_voters(
        &self,
        group: &Group,
        skipped: &BTreeSet<NodeId>,
        deadline: Instant,
    ) -> Result<(), MergeError> {
        let id = group.group();
        let membership = group.membership();
        if !membership.is_quorum(|voter| !skipped.contains(&voter)) || !self.has_uid_jumps(id).await {
            return Ok(());
        }
        let open = self.open_absences(id).await?;
        for &voter in skipped.intersection(&membership.voters) {
            let is_other = voter != group.inner.config.node;
            if is_other && !open.contains_key(&voter) && self.is_absence_due(group, voter).await {
                self.ensure_absent(id, voter, deadline).await?;
            }
        }
        Ok(())
    }

    async fn check_voter(&self, group: &Group, voter: NodeId) -> VoterCheck {
        let network = &group.inner.network;
        if !network.rpc.is_reachable(voter) || !group.membership().voters.contains(&voter) {
            return VoterCheck::Absent;
        }
        let request = Request::Unmerged(group.group(), group.incarnation());
        // A node whose replica is closed may run from an old disk image, which lacks the island.
        let (unmerged, replica) = tokio::join!(
            self.call_peer(voter, &request, CHECK_TIMEOUT),
            network.call(voter, Class::Control, frame::Request::Digests, CHECK_TIMEOUT)
        );
        match unmerged {
            Ok(Response::Unmerged(false)) if replica.is_ok() => VoterCheck::NoIsland,
            _ => VoterCheck::Undecided,
        }
    }

    async fn is_absence_due(&self, group: &Group, voter: NodeId) -> bool {
        self.may_be_cut_off(group, voter).await && !self.is_merge_due(group).await
    }

    /// Whether this node or a reachable voter has an island to merge. No absence begins until then: a jump would pass
    /// that island's UIDs, and its mail would be renumbered.
    async fn is_merge_due(&self, group: &Group) -> bool {
        let rpc = &group.inner.network.rpc;
        let request = Request::Unmerged(group.group(), group.incarnation());
        let mut others = group.membership().voters;
        others.retain(|voter| *voter != rpc.node() && rpc.is_reachable(*voter));
        let asked = others
            .into_iter()
            .map(|voter| self.call_peer(voter, &request, CHECK_TIMEOUT));
        let answers = join_all(asked).await;
        let is_unmerged = |answer: &Result<Response, CallError>| matches!(answer, Ok(Response::Unmerged(true)));
        self.alone(group.group()).is_some() || answers.iter().any(is_unmerged)
    }

    /// Whether a voter may be running behind a partition: it neither answers nor has stopped.
    async fn may_be_cut_off(&self, group: &Group, voter: NodeId) -> bool {
        let rpc = &group.inner.network.rpc;
        if rpc.is_reachable(voter) {
            let request = Request::BarrierAge(group.group());
            let answer = self.call_peer(voter, &request, CHECK_TIMEOUT).await;
            if matches!(answer, Ok(_) | Err(CallError::Refused(_) | CallError::Busy(_))) {
                return false;
            }
        }
        let has_stopped = rpc.has_stopped(voter).await;
        let mut stopped_at = self.inner.absences.stopped_at.lock();
        if has_stopped {
            stopped_at.insert(voter, Instant::now());
        }
        stopped_at.get(&voter).is_none_or(|at| at.elapsed() >= RESTART_TIME)
    }

    fn unchecked_voters(&self, group: &Group) -> BTreeSet<NodeId> {
        let id = group.group();
        if !self.may_have_islands(id) {
            return BTreeSet::new();
        }
        match self.current_check(id) {
            Some(check) => check.unchecked,
            None => other_voters(group),
        }
    }

    fn last_check(&self, id: GroupId) -> Option<LastCheck> {
        self.inner.absences.groups.lock().get(&id)?.last_check.clone()
    }

    /// The last check, unless the merge barrier was raised since.
    fn current_check(&self, id: GroupId) -> Option<LastCheck> {
        let raise_count = self.inner.barriers.raise_count(id);
        self.last_check(id).filter(|check| check.raise_count == raise_count)
    }

    fn set_unchecked(&self, id: GroupId, raise_count: u64, unchecked: BTreeSet<NodeId>) {
        let mut groups = self.inner.absences.groups.lock();
        let known = groups.entry(id).or_default();
        let earlier = known.last_check.take().filter(|check| check.raise_count == raise_count);
        known.last_check = Some(LastCheck {
            raise_count,
            first_at: earlier.map_or_else(Instant::now, |check| check.first_at),
            unchecked,
        });
    }

    /// Begins a voter's absence, unless one is open.
    async fn ensure_absent(&self, id: GroupId, replica: NodeId, deadline: Instant) -> Result<(), MergeError> {
        let proposing = self.proposing_lock(id);
        let _turn = timeout_at(deadline, proposing.lock())
            .await
            .map_err(|_| MergeError::NoAnswer)?;
        if self.open_absences(id).await?.contains_key(&replica) {
            return Ok(());
        }
        self.commit_absence(id, GroupOp::ReplicaAbsent { replica }, deadline)
            .await
    }

    async fn propose_absence(&self, id: GroupId, op: GroupOp, deadline: Instant) -> Result<(), MergeError> {
        let proposing = self.proposing_lock(id);
        let _turn = timeout_at(deadline, proposing.lock())
            .await
            .map_err(|_| MergeError::NoAnswer)?;
        self.commit_absence(id, op, deadline).await
    }

    /// The caller holds [`GroupAbsences::proposing`].
    async fn commit_absence(&self, id: GroupId, op: GroupOp, deadline: Instant) -> Result<(), MergeError> {
        let command = self.inner.own_absence_command(Op::Group(op));
        let time_limit = deadline.saturating_duration_since(Instant::now());
        self.inner.groups.propose_by(id, &command, time_limit).await?;
        Ok(())
    }

    fn proposing_lock(&self, id: GroupId) -> Arc<tokio::sync::Mutex<()>> {
        Arc::clone(&self.inner.absences.groups.lock().entry(id).or_default().proposing)
    }

    async fn open_absences(&self, id: GroupId) -> Result<BTreeMap<NodeId, u64>, MergeError> {
        let row = self
            .inner
            .query_trunk(id, |view| state::group::Reader::new(view).absences());
        Ok(row.await?.open)
    }

    fn may_have_islands(&self, id: GroupId) -> bool {
        id != GroupId::DIRECTORY && self.inner.settings().is_some_and(|settings| settings.after.is_some())
    }

    pub(super) async fn has_uid_jumps(&self, id: GroupId) -> bool {
        let level = self.inner.groups.group_level(id).await;
        level.is_ok_and(|level| level >= feature_level::UID_JUMPS)
    }
}

fn other_voters(group: &Group) -> BTreeSet<NodeId> {
    let mut voters = group.membership().voters;
    voters.retain(|voter| *voter != group.inner.config.node && !group.inner.is_mirror());
    voters
}
