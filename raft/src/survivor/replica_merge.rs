//! Merges an island from a journal replica when quorum has returned but the survivor has not.
//!
//! The survivor merges its island itself if it can: it may have more than its replicas, and mail that is merged twice
//! is renumbered twice. So a node with a replica waits [`ISLAND_HAND_IN_AFTER`] for it, unless it is no longer a member
//! or reports that it has nothing to merge. Then the node with the longest replica merges.
//!
//! The queue is merged later than the accounts, because a silent survivor may be alive behind a partition and still be
//! sending its entries.
//!
//! Invariants (I18):
//!
//! - The trunk records how far it has merged each island. It does no harm if two nodes merge at once, or if the
//!   survivor returns later with as much or more.
//! - A journal replica is deleted only after the trunk has merged all of it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::limits::{ISLAND_HAND_IN_AFTER, QUEUE_TAKEOVER};
use core_types::{BoxFuture, GroupId, NodeId};
use futures_util::future::join_all;
use state::island::{self, IslandId};
use state::{GroupOp, Op, Outcome};
use tokio::time::Instant;
use transport::Class;

use super::error::MergeError;
use super::island::Island;
use super::journal::{self, Header};
use super::journal_replicas::{ReplicatedBlobs, SharedJournalReplica};
use super::quorum_loss::POLL_INTERVAL;
use super::wire::{self, IslandProgress, Request, Response};
use super::{GroupRouter, Merge, island_context};
use crate::blocking;
use crate::group::Group;

/// Survivors that are still absent after quorum has returned.
pub(super) type AbsentSurvivors = BTreeMap<IslandId, Wait>;

/// The wait for one absent survivor.
pub(super) struct Wait {
    /// When the wait started.
    since: Instant,
    /// This node has merged the accounts, so only the queue remains.
    has_accounts: bool,
}

/// What this node has to submit for merge now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MergeDuty {
    Nothing,
    /// Only the accounts, because the survivor may still be sending its queue.
    Accounts,
    Everything,
}

impl GroupRouter {
    /// Counts the records in this node's journal replicas, which are unmerged as far as it knows.
    pub fn replicated_record_count(&self) -> BoxFuture<'_, u64> {
        Box::pin(async move {
            // An unreadable or empty replica counts as one, so that the node is never taken to hold nothing.
            let Ok(copies) = self.inner.journal_replicas.list(None).await else {
                return 1;
            };
            let mut changes = self.inner.journal_replicas.unreadable_count();
            for (_, copy) in copies {
                changes += copy.lock().await.records.max(1);
            }
            changes
        })
    }

    /// The next batch of blobs that each journal replica refers to. A batch is repeated until it is passed to
    /// [`Self::acknowledge_replicated_blobs`].
    ///
    /// # Errors
    /// A journal replica cannot be read.
    pub fn replicated_blobs(&self) -> BoxFuture<'_, Result<Vec<ReplicatedBlobs>, core_types::DiskError>> {
        Box::pin(async move { self.inner.journal_replicas.blobs().await })
    }

    /// Records that these blobs are stored here or tracked elsewhere.
    pub async fn acknowledge_replicated_blobs(&self, blobs: &ReplicatedBlobs) {
        // After an error they are only reported again.
        let _ = self.inner.journal_replicas.acknowledge_blobs(blobs).await;
    }

    /// Merges the islands of a group's lost survivors when that is due, and deletes the journal replicas that are
    /// merged.
    pub(super) async fn maintain_journal_replicas(&self, id: GroupId, absent: &mut AbsentSurvivors) {
        self.clean_up(id).await;
        let copies = match self.inner.journal_replicas.list(Some(id)).await {
            Ok(copies) => copies,
            Err(error) => {
                tracing::error!(
                    group = id.0,
                    %error,
                    "cannot read the replicas of other nodes' survivor-mode journals"
                );
                return;
            }
        };
        let Some(group) = self.inner.groups.group(id).filter(|_| !copies.is_empty()) else {
            absent.clear();
            return;
        };
        if group.read_barrier(POLL_INTERVAL).await.is_err() {
            // Nothing can be merged without a quorum. The wait for the survivors starts when it returns.
            absent.clear();
            return;
        }
        absent.retain(|island, _| copies.iter().any(|(header, _)| header.island == *island));
        for (header, copy) in copies {
            if header.incarnation > group.incarnation() {
                continue;
            }
            let wait = absent.entry(header.island).or_insert_with(|| Wait {
                since: Instant::now(),
                has_accounts: false,
            });
            let duty = self.merge_duty(&group, &header, &copy, wait).await;
            if duty == MergeDuty::Nothing || duty == MergeDuty::Accounts && wait.has_accounts {
                continue;
            }
            match self.merge_from_replica(id, &header, &copy, duty).await {
                Ok(()) => wait.has_accounts = true,
                Err(error) => {
                    tracing::warn!(
                        group = id.0,
                        survivor = %header.island.replica,
                        error = error.to_string(),
                        "a lost node's survivor-mode changes are not merged yet"
                    );
                }
            }
        }
    }

    /// Decides how much of an island this node should merge now.
    async fn merge_duty(
        &self,
        group: &Group,
        header: &Header,
        copy: &SharedJournalReplica,
        wait: &mut Wait,
    ) -> MergeDuty {
        let survivor = header.island.replica;
        let membership = group.membership();
        let members = || membership.voters.iter().chain(&membership.learners).copied();
        let may_work_queue = match self.peer_progress(survivor, header).await {
            Some(progress) if progress.is_survivor => {
                // The survivor is back and merges its island itself.
                *wait = Wait {
                    since: Instant::now(),
                    has_accounts: false,
                };
                return MergeDuty::Nothing;
            }
            // The survivor has merged its journal, or has lost it.
            Some(_) => false,
            None => members().any(|node| node == survivor),
        };
        let waited = wait.since.elapsed();
        if may_work_queue && waited < ISLAND_HAND_IN_AFTER {
            return MergeDuty::Nothing;
        }
        // Leave the merge to a node with a better replica, but wait for that node no longer than for the survivor.
        let records = copy.lock().await.records;
        if waited < 2 * ISLAND_HAND_IN_AFTER && !self.has_longest_replica(group, header, records, |_| true).await {
            return MergeDuty::Nothing;
        }
        if may_work_queue && waited < QUEUE_TAKEOVER {
            return MergeDuty::Accounts;
        }
        MergeDuty::Everything
    }

    /// Whether this node has the longest journal replica among the nodes that answer and pass `counts`. The lowest node
    /// id wins a tie.
    pub(super) async fn has_longest_replica(
        &self,
        group: &Group,
        header: &Header,
        records: u64,
        counts: impl Fn(&IslandProgress) -> bool,
    ) -> bool {
        let node = group.inner.config.node;
        let others = group.neighbours().into_iter();
        let others = others.filter(|other| *other != header.island.replica);
        let theirs = join_all(others.map(|other| async move {
            let progress = self.peer_progress(other, header).await?;
            Some((progress, other))
        }));
        let theirs = theirs
            .await
            .into_iter()
            .flatten()
            .filter(|(progress, _)| counts(progress));
        let best = theirs
            .filter_map(|(progress, other)| Some((progress.copied?, Reverse(other))))
            .max();
        best.is_none_or(|best| best < (records, Reverse(node)))
    }

    /// Asks another node how much it has of an island. Returns `None` if it does not answer.
    pub(super) async fn peer_progress(&self, node: NodeId, header: &Header) -> Option<IslandProgress> {
        let rpc = &*self.inner.groups.inner.dependencies.rpc;
        match wire::ask(rpc, node, Class::Control, &Request::Has(*header), POLL_INTERVAL).await {
            Ok(Response::Has(progress)) => Some(progress),
            _ => None,
        }
    }

    /// Merges an island from a journal replica, and deletes the replica once all of it is merged.
    async fn merge_from_replica(
        &self,
        id: GroupId,
        header: &Header,
        copy: &SharedJournalReplica,
        duty: MergeDuty,
    ) -> Result<(), MergeError> {
        let inner = &self.inner.groups.inner;
        let disk = &inner.dependencies.disk;
        let pool = &inner.dependencies.pool;
        let files = Arc::clone(disk);
        let island_pool = Arc::clone(pool);
        let context = island_context(&self.inner);
        let mut held = Arc::clone(copy).lock_owned().await;
        // The lock keeps the survivor from appending while the file is loaded.
        let read = blocking::run(&**pool, move || {
            held.truncate_partial_record()?;
            let path = held.path.clone();
            Island::resume(&*files, island_pool, &path, None, context)
        });
        let island = read.await?;
        let ops = island.as_ref().map_or(0, Island::ops);
        if let Some(island) = island {
            self.ensure_recorded_as_lost(id, header.island.replica).await?;
            let (accounts, counts) = self.merge_accounts(id, &island).await?;
            self.mark_predecessors_merged(id, &island).await?;
            tracing::info!(
                group = id.0,
                survivor = %header.island.replica,
                ops,
                accounts,
                brought = counts.brought,
                brought_anew = counts.brought_anew,
                "a lost node's survivor-mode changes were merged from a journal replica"
            );
            self.inner.record_merge(Merge {
                group: id,
                survivor: header.island.replica,
                time: self.inner.clock.now(),
                ops: island.writes().all,
                accounts: accounts as u64,
                counts,
            });
            if duty == MergeDuty::Accounts && island.has_queue().await? {
                return Ok(());
            }
            self.merge_queue(id, &island).await?;
        }
        Ok(self.inner.journal_replicas.remove(header, ops).await?)
    }

    /// Makes sure that the log records the survivor as lost, because clients have seen the trunk without its island.
    ///
    /// An island without its fork point reports loss episode 0, so any recorded loss is enough to renumber its mail.
    async fn ensure_recorded_as_lost(&self, group: GroupId, replica: NodeId) -> Result<(), MergeError> {
        if self.lost_episode(group, replica).await? > 0 {
            return Ok(());
        }
        let op = Op::Group(GroupOp::ReplicaLost { replica, episode: 1 });
        match self.propose_to_trunk(group, op).await {
            Some(Outcome::Done) => Ok(()),
            other => Err(MergeError::SurvivorLossNotRecorded(other.map(Box::new))),
        }
    }

    /// A replica's loss episode on the trunk: how often it has been recorded as lost.
    pub(super) async fn lost_episode(&self, group: GroupId, replica: NodeId) -> Result<u64, MergeError> {
        let row = self
            .inner
            .query_trunk(group, |view| state::group::Reader::new(view).replica(replica));
        Ok(row.await?.lost_episode)
    }

    /// The revision up to which the trunk has merged an island's changes to an account.
    pub(super) async fn merged_up_to(
        &self,
        group: GroupId,
        id: &IslandId,
        account: core_types::AccountId,
    ) -> Result<Option<u64>, MergeError> {
        Ok(self
            .inner
            .query_trunk(group, |view| island::merged_revision(view, id, account))
            .await?)
    }

    /// How much this node has of an island. Answers [`Request::Has`].
    pub(super) async fn local_progress(&self, header: Header) -> Result<IslandProgress, core_types::DiskError> {
        let inner = &self.inner.groups.inner;
        // A survivor that cannot read its journal is waited for no longer than a silent one. It keeps trying, because
        // it may have more than the replicas.
        let is_survivor = header.island.replica == inner.config.node
            && self.inner.journal_unreadable_for(header.group) < ISLAND_HAND_IN_AFTER
            && self.on_disk(move |disk| journal::is_unmerged(disk, &header)).await?;
        // A node whose Raft replica is closed cannot merge, so its journal replica must not win.
        let group = inner.group(header.group);
        let can_merge = group
            .as_ref()
            .is_some_and(|group| group.inner.replica.closed().is_none());
        let copied = self.inner.journal_replicas.record_count(&header).await?;
        let applied = group.as_ref().and_then(|group| group.inner.replica.applied());
        Ok(IslandProgress {
            is_level: applied.is_some_and(|applied| applied >= header.island.fork),
            is_survivor,
            copied: copied.filter(|_| can_merge),
        })
    }
}
