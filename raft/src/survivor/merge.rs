//! Submits an island for merge into the trunk: first its queue, then each account.
//!
//! Invariant (I18): the trunk records the revision up to which it has merged each part, so any submission can be
//! repeated.
//!
//! Not here: the order of the accounts ([`super::merge_accounts`]); the merge rules (crate `state`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use core_types::GroupId;
use core_types::limits::ISLAND_PIECE_BYTES;
use state::island::{Branch, IslandAccount, IslandId, JournalHistory, Part, merged_queue_revision};
use state::{Command, MailboxOp, MergeCounts, Op, Outcome};
use tokio::time::Instant;

use super::GroupRouter;
use super::changes::Changes;
use super::error::MergeError;
use super::island::Island;
use super::journal::Replay;
use super::merge_barrier::MERGE_WAIT_MAX;
use super::quorum_loss::last_quorum_contact;
use consensus::Consensus;

/// How long the group may take to commit one merge op before it is proposed again.
pub(super) const MERGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of queue entries that an island submitted.
#[derive(Debug, Default)]
pub(super) struct QueueCounts {
    pub(super) entries: usize,
    /// How many of them were finished on the island.
    pub(super) settled: usize,
}

impl GroupRouter {
    /// Merges an island that takes no changes. Returns the number of accounts, and the counts of the queue and the
    /// merge.
    pub(super) async fn submit_for_merge(
        &self,
        group: GroupId,
        island: &Island,
    ) -> Result<(usize, QueueCounts, MergeCounts), MergeError> {
        island.flush().await?;
        // The queue goes first, so that its mail moves again while the accounts are merged.
        let queue = self.merge_queue(group, island).await?;
        let (accounts, counts) = self.merge_accounts(group, island).await?;
        Ok((accounts, queue, counts))
    }

    /// Settles reads of a mirror, and deletes some index rows of merged islands.
    pub(super) async fn clean_up(&self, group: GroupId) {
        if let Err(error) = self.settle_mirror_reads(group).await {
            tracing::warn!(
                group = group.0,
                error = error.to_string(),
                "mail that a mirror lacked is not renumbered yet"
            );
        }
        self.inner.scratch.check_space(&self.inner.groups.inner.space).await;
        if self.inner.scratch.has_garbage() && !self.inner.scratch.is_disk_low() {
            let scratch = Arc::clone(&self.inner.scratch);
            if let Ok(Err(error)) = self.on_disk(move |_| Ok(scratch.collect())).await {
                tracing::warn!(%error, "cannot delete old survivor-mode rows from the index");
            }
        }
    }

    /// Merges the island's queue, one op for each part.
    pub(super) async fn merge_queue(&self, group: GroupId, island: &Island) -> Result<QueueCounts, MergeError> {
        let mut after = None;
        let mut counts = QueueCounts::default();
        let branch = self.claim_island(group, island, island.ops()).await?;
        let merged = self.queue_at_last_merge(group, island, branch).await?;
        loop {
            let part = island
                .queue_part(&merged, after)
                .await?
                .ok_or(MergeError::IslandUnreadable)?;
            counts.entries += part.entries.len();
            counts.settled += part.entries.iter().filter(|entry| entry.entry.is_none()).count();
            after = part.last;
            if counts.entries > 0 {
                self.commit_merge_op(group, MailboxOp::MergeQueue { island: branch, part })
                    .await?;
            }
            if after.is_none() {
                return Ok(counts);
            }
        }
    }

    /// [`Self::claim_branch`] for the first `length` records of an island's own journal, which must be durable.
    pub(super) async fn claim_island(
        &self,
        group: GroupId,
        island: &Island,
        length: u64,
    ) -> Result<IslandId, MergeError> {
        let history = island.journal_history(island.id(), length)?;
        self.claim_branch(group, island.id(), &history).await
    }

    /// Reserves the id under which a journal is merged. On return the local replica is current.
    pub(super) async fn claim_branch(
        &self,
        group: GroupId,
        island: IslandId,
        history: &JournalHistory,
    ) -> Result<IslandId, MergeError> {
        loop {
            // The replica may have just rejoined, and lack what the trunk has already merged.
            self.inner.groups.read_barrier(group, MERGE_TIMEOUT).await?;
            let branch = self.find_branch(group, island, history).await?;
            if branch.is_claimed {
                return Ok(branch.id);
            }
            if branch.id != island {
                tracing::warn!(
                    group = group.0,
                    survivor = %island.replica,
                    "a survivor's disk has gone back, so its journal exists in two versions; both are merged"
                );
            }
            self.commit_merge_op(group, MailboxOp::ClaimIsland(island, history.clone()))
                .await?;
        }
    }

    /// The id under which a journal is merged, as far as the local replica knows.
    pub(super) async fn find_branch(
        &self,
        group: GroupId,
        island: IslandId,
        history: &JournalHistory,
    ) -> Result<Branch, MergeError> {
        let branch = self.inner.query_trunk(group, |trunk| history.branch(trunk, island));
        Ok(branch.await?)
    }

    /// The island's queue changes as of the previous merge of its queue. Holds and releases up to then are not
    /// repeated.
    async fn queue_at_last_merge(
        &self,
        group: GroupId,
        island: &Island,
        branch: IslandId,
    ) -> Result<Changes, MergeError> {
        match self.queue_merged_up_to(group, branch).await? {
            Some(ops) if ops < island.ops() => {
                let mut start = Replay::new(self.inner.scratch.changes());
                start.only = Some(Part::Queue);
                Ok(island.replay(start, ops).await?.changes)
            }
            // The queue was never merged, or is merged so far that the trunk will ignore this submission.
            _ => Ok(Changes::default()),
        }
    }

    /// The revision up to which the trunk has merged an island's queue.
    pub(super) async fn queue_merged_up_to(&self, group: GroupId, branch: IslandId) -> Result<Option<u64>, MergeError> {
        Ok(self
            .inner
            .query_trunk(group, |trunk| merged_queue_revision(trunk, &branch))
            .await?)
    }

    /// Stages an account in pieces and merges it with one op. `begin` is called just before that op is proposed.
    pub(super) async fn merge_account(
        &self,
        group: GroupId,
        part: &IslandAccount,
        begin: &(dyn Fn() + Sync),
    ) -> Result<MergeCounts, MergeError> {
        let encoded = part.encode()?;
        let island = part.island;
        let account = part.account;
        let mut pieces = 0;
        for data in encoded.chunks(ISLAND_PIECE_BYTES) {
            let op = MailboxOp::StageIsland {
                island,
                account,
                piece: pieces,
                data: data.to_vec(),
            };
            self.commit_merge_op(group, op).await?;
            pieces += 1;
        }
        begin();
        self.commit_merge_op(
            group,
            MailboxOp::MergeIsland {
                island,
                account,
                pieces,
                revision: part.revision,
            },
        )
        .await
    }

    /// Commits a merge op, and returns its counts. Any outcome other than success is an error.
    pub(super) async fn commit_merge_op(&self, group: GroupId, op: MailboxOp) -> Result<MergeCounts, MergeError> {
        let command = self.inner.own_command(Op::Mailbox(op));
        let begun = Instant::now();
        let answer = loop {
            let asked = Instant::now();
            let answer = self.propose_command_to_trunk(group, &command).await;
            // A large account takes time, and only the outcome of this very command has its counts. So keep asking
            // under the same op id while the quorum is there.
            let is_slow = answer.is_none() && asked.elapsed() >= MERGE_TIMEOUT && begun.elapsed() < MERGE_WAIT_MAX;
            if !is_slow || !self.has_quorum(group).await {
                break answer;
            }
        };
        self.inner.merge_op_count.fetch_add(1, Ordering::Release);
        match answer {
            Some(Outcome::Merged(counts)) => Ok(counts),
            // A piece was staged, or the trunk had merged this revision before.
            Some(Outcome::Done) => Ok(MergeCounts::default()),
            Some(other) => Err(MergeError::Refused(Box::new(other))),
            None => Err(MergeError::NoAnswer),
        }
    }

    async fn has_quorum(&self, group: GroupId) -> bool {
        match self.inner.groups.group(group) {
            Some(group) => last_quorum_contact(&group, true).await.is_some(),
            None => false,
        }
    }

    /// Proposes an op to the Raft group, bypassing the island. Returns `None` if the outcome is unknown.
    pub(super) async fn propose_to_trunk(&self, group: GroupId, op: Op) -> Option<Outcome> {
        self.propose_command_to_trunk(group, &self.inner.own_command(op)).await
    }

    /// Like [`Self::propose_to_trunk`] for a finished command. It makes two attempts.
    pub(super) async fn propose_command_to_trunk(&self, group: GroupId, command: &Command) -> Option<Outcome> {
        for _ in 0..2 {
            if let Ok(outcome) = self.inner.groups.propose_by(group, command, MERGE_TIMEOUT).await {
                return Some(outcome);
            }
        }
        None
    }
}
