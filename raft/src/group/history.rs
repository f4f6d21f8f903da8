//! Keeps a leader from overwriting what a running replica has committed (ADR 13).
//!
//! Raft rules that out, unless a disk has forgotten what it had synced. The replica then closes as diverged.
//!
//! Not here: comparing histories (`state::history`); the check before a failed replica is reset ([`crate::divergence`]).

use std::time::Duration;

use core_types::NodeId;
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use state::history::{self, History, Relation, Run};
use tokio::time::{Instant, timeout};
use transport::Class;

use super::{Group, Inner};
use crate::divergence::{DIVERGED, leader_contains};
use crate::frame::{Attempt, Rejection, Reply, Request, Response};
use crate::log::GroupKey;
use crate::machine::MachineRow;
use crate::recovery::ReplicaError;
use crate::types::{LogId, TypeConfig, Vote};

impl Group {
    /// Compares this replica's history with that of a new leader, in the background. An append cannot show a fork in
    /// which both sides have the same terms.
    pub(crate) fn compare_history_if_due(&self) {
        let vote = self.inner.vote();
        let is_following = vote.committed && vote.leader_id.voted_for != self.inner.node().0;
        if !is_following || self.inner.heard_leader() >= ABSENCE {
            return;
        }
        if self.inner.compared_with.lock().replace(vote) == Some(vote) {
            return;
        }

        let group = self.clone();
        tokio::spawn(async move {
            if group.inner.compare_history(vote).await.is_err() {
                *group.inner.compared_with.lock() = None;
            }
        });
    }
}

impl Inner {
    /// Refuses an append that contradicts a committed entry, and closes the replica.
    pub(super) async fn check_append(&self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), Rejection> {
        if self.heard_leader() >= ABSENCE {
            // The leader may have been restored meanwhile, and elected in the same term again.
            *self.compared_with.lock() = None;
        }

        let (vote, committed) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.local_committed)
        };
        let term_at = |index| self.network.log.term_at(self.key(), index);
        let is_contradicted = committed.is_some_and(|committed| contradicts(request, &vote, committed, term_at));
        if is_contradicted && self.records_history().await {
            return Err(self.close_as_diverged().await);
        }
        Ok(())
    }

    /// Fails unless this leader has every op that the replica has applied. Closes the replica if the leader lacks one.
    pub(super) async fn compare_history(&self, leader: Vote) -> Result<(), Rejection> {
        let history = self.history().await;
        let history = history.map_err(|error| Rejection::Invalid(error.to_string()))?;
        let Some(run) = history.last_ops() else {
            return Ok(());
        };

        let leader = NodeId(leader.leader_id.voted_for);
        match leader_contains(&*self.network.rpc, self.key(), leader, run, self.config.rpc_timeout).await {
            Some(true) => Ok(()),
            Some(false) => Err(self.close_as_diverged().await),
            None => Err(Rejection::Invalid(
                "the leader has not confirmed that it has this replica's changes".to_owned(),
            )),
        }
    }

    /// Answers [`Request::Contains`].
    pub(super) async fn contains(&self, run: &Run, deadline: Instant) -> Attempt<bool> {
        if let Some(other) = self.other_leader() {
            return Attempt::NotLeader(other);
        }

        // This needs no quorum, which the leader may lack until the asker has its snapshot.
        match self.history().await.map(|history| history.relation(run)) {
            Ok(Relation::Contained) => return Attempt::Done(true),
            Ok(Relation::Diverged) => return Attempt::Done(false),
            Ok(Relation::Ahead) => {}
            Err(_) => return Attempt::Unknown,
        }

        // A new leader may not have applied all committed entries yet.
        let Attempt::Done(next) = self.read_here(deadline).await else {
            return Attempt::Unknown;
        };
        if self.wait_applied(next, deadline).await.is_err() {
            return Attempt::Unknown;
        }
        match self.history().await {
            Ok(history) => Attempt::Done(history.relation(run) == Relation::Contained),
            Err(_) => Attempt::Unknown,
        }
    }

    /// Has the voters that hold a committed entry sync its commit mark, if another voter lacks the entry.
    ///
    /// One disk that forgets could then form a quorum without the entry. The mark tells the remaining holder that the
    /// entry is no uncommitted tail. A holder that is slow is not waited for, like a slow voter.
    pub(super) async fn sync_commit_if_scarce(&self, commit: LogId) {
        let Some(followers) = self.holders_if_scarce(commit.index) else {
            return;
        };
        if !self.records_history().await {
            return;
        }

        let wait = self.config.all_voters_wait;
        let ask = |follower| {
            self.network
                .call(follower, Class::Store, Request::SyncCommit(commit), wait)
        };
        let remote = join_all(followers.into_iter().map(ask));
        let local = self.network.log.write(self.key(), Vec::new());
        // The op is committed, whatever comes of this.
        let _ = timeout(wait, async { tokio::join!(remote, local) }).await;
    }

    /// Answers [`Request::SyncCommit`].
    pub(super) async fn serve_sync_commit(&self, leader: NodeId, commit: LogId) -> Reply {
        let deadline = Instant::now() + self.config.rpc_timeout;
        self.learn_commit(leader, commit, deadline).await;
        let applied = self.wait_applied(commit.index.saturating_add(1), deadline).await;
        applied.map_err(|error| Rejection::Invalid(error.to_string()))?;

        // An empty write takes the commit marks along.
        let synced = self.network.log.write(self.key(), Vec::new()).await;
        synced.map_err(|error| Rejection::Closed(error.to_string()))?;
        Ok(Response::CommitSynced)
    }

    /// The other voters that have an entry. `None` if all have it.
    fn holders_if_scarce(&self, index: u64) -> Option<Vec<NodeId>> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let has_entry = |voter: &u64| {
            replication
                .get(voter)
                .copied()
                .flatten()
                .is_some_and(|id| id.index >= index)
        };

        let voters = metrics.membership_config.membership().voter_ids();
        let followers = voters.filter(|voter| *voter != self.node().0);
        let (holders, others): (Vec<u64>, Vec<u64>) = followers.partition(has_entry);
        (!others.is_empty()).then(|| holders.into_iter().map(NodeId).collect())
    }

    async fn history(&self) -> Result<History, ReplicaError> {
        let rows = &self.replica.rows;
        let mut history = Err(ReplicaError::Unreadable);
        let read = |view: &dyn core_types::KvRead| {
            let row = rows
                .machine_row()?
                .map(|bytes| MachineRow::decode(&bytes))
                .transpose()?;
            let applied = row.and_then(|row| row.applied).map_or(0, |id| id.index);
            Ok(History::read(view, self.replica.incarnation, applied)?)
        };
        rows.read(&mut |view| history = read(view)).await;
        history
    }

    async fn records_history(&self) -> bool {
        let mut is_recorded = false;
        // A replica whose index cannot be read is closed by its next apply.
        let read = &mut |view: &dyn core_types::KvRead| is_recorded = history::is_recorded(view).unwrap_or(false);
        self.replica.rows.read(read).await;
        is_recorded
    }

    async fn close_as_diverged(&self) -> Rejection {
        self.give_up(DIVERGED.to_owned()).await;
        Rejection::Closed(DIVERGED.to_owned())
    }

    fn key(&self) -> GroupKey {
        GroupKey {
            group: self.replica.group,
            incarnation: self.replica.incarnation,
        }
    }
}

/// Whether an append proves that its leader lacks the committed entry of a replica with this vote, or an earlier one.
///
/// Terms never fall within a log. So a log that contains the entry has no higher term before it, and no lower one after.
fn contradicts(
    request: &AppendEntriesRequest<TypeConfig>,
    vote: &Vote,
    committed: LogId,
    term_at: impl Fn(u64) -> Option<u64>,
) -> bool {
    if request.vote.leader_id.term < vote.leader_id.term {
        // A former leader, which Raft refuses.
        return false;
    }

    let is_rival = vote.committed && request.vote.leader_id.term == vote.leader_id.term && request.vote != *vote;
    let excludes_committed = |id: LogId| match id.leader_id.term.cmp(&committed.leader_id.term) {
        std::cmp::Ordering::Less => id.index >= committed.index,
        std::cmp::Ordering::Equal => false,
        std::cmp::Ordering::Greater => id.index <= committed.index,
    };
    // Both sides may have the committed entry's term, and have begun it at different indexes.
    let replaces_earlier =
        |id: LogId| id.index < committed.index && term_at(id.index).is_some_and(|term| term != id.leader_id.term);

    let entries = request.entries.iter().map(|entry| entry.log_id);
    let mut named = entries.chain(request.prev_log_id).chain(request.leader_commit);
    is_rival || named.any(|id| excludes_committed(id) || replaces_earlier(id))
}

/// A replica that has heard no leader for this long may have missed an election. Reason: a restart and an election take
/// longer, and an idle group's heartbeats come more often.
const ABSENCE: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    /// The replica has committed entries up to 108 in term 4, and up to 112 in term 5.
    fn is_refused(term: u64, index: u64) -> bool {
        let vote = Vote::new_committed(5, 1);
        let request = AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id: Some(log_id(term, index)),
            entries: Vec::new(),
            leader_commit: None,
        };
        let term_at = |index| (index <= 112).then_some(if index <= 108 { 4 } else { 5 });
        contradicts(&request, &vote, log_id(5, 112), term_at)
    }

    #[test]
    fn an_append_must_fit_every_committed_entry() {
        assert!(!is_refused(4, 105) && !is_refused(5, 110) && !is_refused(5, 120));
        assert!(is_refused(4, 112));
        assert!(is_refused(5, 105), "the leader has begun the same term earlier");
        assert!(is_refused(4, 110), "the leader has begun it later");
    }
}
