//! Submits an island for merge into the trunk: first its queue, then each account.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use core_types::GroupId;
use core_types::limits::ISLAND_PIECE_BYTES;
use state::island::{IslandAccount, Part, merged_queue};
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

/// How long the group may take for one piece of what is merged.
pub(super) const MERGE_TIMEOUT: Duration = Duration::from_secs(5);

/// What an island hands in of its queue.
#[derive(Debug, Default)]
pub(super) struct QueueCounts {
    pub(super) entries: usize,
    /// Of these, those that came to their end there.
    pub(super) settled: usize,
}

impl GroupRouter {
    pub(super) async fn submit_for_merge(
        &self,
        group: GroupId,
        island: &Island,
    ) -> Result<(usize, QueueCounts, MergeCounts), MergeError> {
        island.flush().await?;
        // What is in it is under way again while the accounts are merged.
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

    pub(super) async fn merge_queue(&self, group: GroupId, island: &Island) -> Result<QueueCounts, MergeError> {
        let mut after = None;
        let mut counts = QueueCounts::default();
        let merged = self.queue_at_last_merge(group, island).await?;
        loop {
            let part = island
                .queue_part(&merged, after)
                .await?
                .ok_or(MergeError::IslandUnreadable)?;
            counts.entries += part.entries.len();
            counts.settled += part.entries.iter().filter(|entry| entry.entry.is_none()).count();
            after = part.last;
            if counts.entries > 0 {
                let island = island.id();
                self.commit_merge_op(group, MailboxOp::MergeQueue { island, part })
                    .await?;
            }
            if after.is_none() {
                return Ok(counts);
            }
        }
    }

    /// The replica here may have come back a moment ago, and not know yet what the others have done and merged.
    pub(super) async fn await_trunk(&self, group: GroupId) -> Result<(), MergeError> {
        Ok(self.inner.groups.read_barrier(group, MERGE_TIMEOUT).await?)
    }

    /// The island's changes of the time when the group last merged its queue: what was held or released until then is no news.
    async fn queue_at_last_merge(&self, group: GroupId, island: &Island) -> Result<Changes, MergeError> {
        self.await_trunk(group).await?;
        match self.queue_merged_up_to(group, island).await? {
            Some(ops) if ops < island.ops() => {
                let mut start = Replay::new(self.inner.scratch.changes());
                start.only = Some(Part::Queue);
                Ok(island.replay(start, ops).await?.changes)
            }
            // Never; or so far that the group takes nothing of this journal any more.
            _ => Ok(Changes::default()),
        }
    }

    /// Up to which op the group has merged an island's queue.
    pub(super) async fn queue_merged_up_to(&self, group: GroupId, island: &Island) -> Result<Option<u64>, MergeError> {
        Ok(self
            .inner
            .query_trunk(group, |trunk| merged_queue(trunk, &island.id()))
            .await?)
    }

    /// Has the group merge an account; calls `begin` just before it may do so.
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

    pub(super) async fn commit_merge_op(&self, group: GroupId, op: MailboxOp) -> Result<MergeCounts, MergeError> {
        let command = self.inner.own_command(Op::Mailbox(op));
        let begun = Instant::now();
        let answer = loop {
            let asked = Instant::now();
            let answer = self.propose_command_to_trunk(group, &command).await;
            // An account with many changes takes its time, and only the answer to this very command tells what became of them.
            let is_slow = answer.is_none() && asked.elapsed() >= MERGE_TIMEOUT && begun.elapsed() < MERGE_WAIT_MAX;
            if !is_slow || !self.has_quorum(group).await {
                break answer;
            }
        };
        self.inner.merge_op_count.fetch_add(1, Ordering::Release);
        match answer {
            Some(Outcome::Merged(counts)) => Ok(counts),
            // Brought; or merged before.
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

    /// Asks the group itself, whoever answers for it here.
    pub(super) async fn propose_to_trunk(&self, group: GroupId, op: Op) -> Option<Outcome> {
        self.propose_command_to_trunk(group, &self.inner.own_command(op)).await
    }

    pub(super) async fn propose_command_to_trunk(&self, group: GroupId, command: &Command) -> Option<Outcome> {
        for _ in 0..2 {
            if let Ok(outcome) = self.inner.groups.propose_by(group, command, MERGE_TIMEOUT).await {
                return Some(outcome);
            }
        }
        None
    }
}
