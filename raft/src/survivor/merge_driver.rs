//! Takes a survivor from its island back to the trunk, or back to its island if the quorum is lost again.
//!
//! Invariant (U1): the journal is retired only after this replica has applied the merge and synced its commit position.

use std::sync::Arc;

use core_types::GroupId;

use super::error::MergeError;
use super::island::Island;
use super::merge::{MERGE_TIMEOUT, QueueCounts};
use super::merge_accounts::Pass;
use super::quorum_loss::last_quorum_contact;
use super::{GroupRouter, Merge, Mode, journal};
use crate::blocking;
use crate::group::Group;

impl GroupRouter {
    /// Merges this node's island and switches the group back to its quorum. Returns whether it succeeded.
    pub(super) async fn merge(&self, group: &Group, island: &Arc<Island>) -> bool {
        let id = group.group();
        island.seal(true);
        island.set_has_quorum(true);
        self.inner.set_mode(id, Mode::Merging(Arc::clone(island)));
        let merged = async {
            island.share_queue().await?;
            // The log must say whether the trunk was shown before the first account is merged.
            if !island.is_submitted() {
                self.record_own_absence(group).await?;
                self.inner.takeovers.set_unchecked(id, None);
            }
            let merged = self.submit_while_serving(id, island).await?;
            self.mark_predecessors_merged(id, island).await?;
            // If all nodes lose power now and this one restarts alone, its replica must include the merge. Otherwise
            // its next island would reuse the merged UIDs.
            group.read_barrier(MERGE_TIMEOUT).await?;
            self.sync_commit_position(group).await?;
            Ok::<_, MergeError>(merged)
        };
        let merged = merged.await;
        island.end_turns();
        match merged {
            Ok((accounts, queue)) => {
                // The counts include earlier attempts.
                let ops = island.ops();
                let counts = island.merge_counts();
                tracing::info!(
                    group = id.0,
                    ops,
                    accounts,
                    queue_entries = queue.entries,
                    queue_settled = queue.settled,
                    brought = counts.brought,
                    brought_anew = counts.brought_anew,
                    renumbered = counts.renumbered,
                    expunged = counts.expunged,
                    moved_and_expunged = counts.moved_and_expunged,
                    moved_twice = counts.moved_twice,
                    flagged = counts.flagged,
                    rehomed = counts.rehomed,
                    mailboxes_made = counts.mailboxes_made,
                    mailboxes_joined = counts.mailboxes_joined,
                    mailboxes_renamed = counts.mailboxes_renamed,
                    mailboxes_deleted = counts.mailboxes_deleted,
                    mailboxes_kept = counts.mailboxes_kept,
                    "this node's survivor-mode changes were merged"
                );
                self.inner.record_merge(Merge {
                    group: id,
                    survivor: island.id().replica,
                    time: self.inner.clock.now(),
                    ops: island.writes().all,
                    accounts: accounts as u64,
                    counts,
                });
                self.inner.set_mode(id, Mode::Quorate);
                let disk = Arc::clone(&group.inner.replica.disk);
                let path = island.path().to_owned();
                let retired = blocking::run(&*group.inner.replica.pool, move || journal::retire(&*disk, &path)).await;
                if let Err(error) = retired {
                    tracing::warn!(
                        group = id.0,
                        %error,
                        "a merged journal will be merged again at the next start, which is harmless"
                    );
                }
                true
            }
            Err(reason) => {
                tracing::warn!(
                    group = id.0,
                    reason = reason.to_string(),
                    "this node's survivor-mode changes are not merged yet"
                );
                // The merge can fail although the quorum is there, for example on a full disk. The island then stays
                // sealed, and the next poll tries again.
                let is_alone = last_quorum_contact(group, true).await.is_none();
                if is_alone {
                    island.set_has_quorum(false);
                    // Wake the reads that wait for the merge, so that they check again.
                    self.inner.set_mode(id, Mode::Merging(Arc::clone(island)));
                }
                if island.can_serve() && is_alone {
                    self.return_to_island(group, island).await;
                }
                false
            }
        }
    }

    /// Submits a sealed island. During a large merge it serves the accounts whose turn has not come.
    async fn submit_while_serving(
        &self,
        id: GroupId,
        island: &Arc<Island>,
    ) -> Result<(usize, QueueCounts), MergeError> {
        island.flush().await?;
        island.verify().await?;
        let mut queue = self.merge_queue(id, island).await?;
        let mut pass = Pass::new(self, id, island).await?;
        if pass.is_large() {
            let queue_revision = island.revisions().queue;
            island.open_turns();
            // Wakes the clients that wait.
            self.inner.set_mode(id, Mode::Merging(Arc::clone(island)));
            pass.run().await?;
            // The last pass merges what clients changed during the first.
            island.seal(true);
            island.flush().await?;
            if island.revisions().queue != queue_revision {
                queue = self.merge_queue(id, island).await?;
            }
            pass = Pass::new(self, id, island).await?;
        }
        Ok((pass.finish().await?.0, queue))
    }

    /// Returns to survivor mode after an interrupted merge.
    pub(super) async fn return_to_island(&self, group: &Group, island: &Arc<Island>) {
        tracing::warn!(group = group.group().0, "quorum lost again during a merge");
        self.start_shipping(group, island);
        island.shipper.wait_for_targets().await;
        island.reopen().await;
        self.inner.set_mode(group.group(), Mode::Survivor(Arc::clone(island)));
    }
}
