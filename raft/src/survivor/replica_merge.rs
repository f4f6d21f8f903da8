//! Merges an island from a journal replica when quorum has returned but the survivor has not.
//!
//! The survivor does it itself where it can: it may have more than its copies, and what is handed in twice gets new UIDs twice. So a
//! node with a copy waits for it for [`ISLAND_HAND_IN_AFTER`], but not for one that is no member any more, or that says that it has
//! nothing. Of several copies the longest is handed in; a merge knows how much of an island the trunk has, so it does no harm when two do
//! it at once, or when the survivor comes back later, with as much or with more.
//!
//! The queue is handed in later than the accounts: a survivor that is silent may be alive behind a cut, and send what is in it.
//!
//! A copy goes only when the trunk says that it has merged all of it.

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
use super::journal_replicas::{CopiedBlobs, SharedJournalReplica};
use super::quorum_loss::POLL_INTERVAL;
use super::wire::{self, IslandProgress, Request, Response};
use super::{GroupRouter, Merge, island_context};
use crate::blocking;
use crate::group::Group;

/// Survivors that are still absent after quorum has returned.
pub(super) type AbsentSurvivors = BTreeMap<IslandId, Wait>;

/// How far a node with a copy is with a survivor that is not back.
pub(super) struct Wait {
    /// Since when it is waited for.
    since: Instant,
    /// All but the queue is merged from here.
    has_accounts: bool,
}

/// What this node has to submit for merge now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MergeDuty {
    Nothing,
    /// The survivor may still send what is in the queue.
    Accounts,
    Everything,
}

impl GroupRouter {
    /// How many changes there are in copies here of what other nodes did without their majorities. They are not merged yet, as far as this
    /// node knows.
    pub fn copied(&self) -> BoxFuture<'_, u64> {
        Box::pin(async move {
            // What cannot be read is something, too.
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

    /// Blobs that such copies refer to and that were not told as [`Self::looked_after`] yet, some of each.
    ///
    /// # Errors
    /// The copies cannot be read.
    pub fn copied_blobs(&self) -> BoxFuture<'_, Result<Vec<CopiedBlobs>, core_types::DiskError>> {
        Box::pin(async move { self.inner.journal_replicas.blobs().await })
    }

    /// These blobs are here, or were noted elsewhere.
    pub async fn looked_after(&self, blobs: &CopiedBlobs) {
        // Otherwise they are told again.
        let _ = self.inner.journal_replicas.acknowledge_blobs(blobs).await;
    }

    /// Hands in what is here of lost survivors of a group, and lets go of copies of what is merged.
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
            // Without a majority there is nobody to hand it in to, and nobody is late.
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

    /// Whether it is for this node to hand in the island now, or for somebody else.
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
                *wait = Wait {
                    since: Instant::now(),
                    has_accounts: false,
                };
                return MergeDuty::Nothing;
            }
            // It has merged it, or lost it.
            Some(_) => false,
            None => members().any(|node| node == survivor),
        };
        let waited = wait.since.elapsed();
        if may_work_queue && waited < ISLAND_HAND_IN_AFTER {
            return MergeDuty::Nothing;
        }
        // One that cannot do it is not waited for longer than the survivor.
        let records = copy.lock().await.records;
        if waited < 2 * ISLAND_HAND_IN_AFTER && !self.has_longest_replica(group, header, records, |_| true).await {
            return MergeDuty::Nothing;
        }
        if may_work_queue && waited < QUEUE_TAKEOVER {
            return MergeDuty::Accounts;
        }
        MergeDuty::Everything
    }

    /// Whether no other node that answers and `counts` has a longer copy of an island than this one, or one as long and a lower number.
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

    /// What another node has of an island; `None` when it does not answer.
    pub(super) async fn peer_progress(&self, node: NodeId, header: &Header) -> Option<IslandProgress> {
        let rpc = &*self.inner.groups.inner.dependencies.rpc;
        match wire::ask(rpc, node, Class::Control, &Request::Has(*header), POLL_INTERVAL).await {
            Ok(Response::Has(progress)) => Some(progress),
            _ => None,
        }
    }

    /// Has the group merge what is in a copy, unless it has, and removes the copy when that is all.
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
        // Nothing is added while it is read.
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

    /// Sees to it that the log says that a survivor was lost: since the majority is back, people were shown the trunk without what it did. A copy
    /// does not know how often it had been lost before, which counts as never.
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

    /// How often the log counts a replica as lost.
    pub(super) async fn lost_episode(&self, group: GroupId, replica: NodeId) -> Result<u64, MergeError> {
        let row = self
            .inner
            .query_trunk(group, |view| state::group::Reader::new(view).replica(replica));
        Ok(row.await?.lost_episode)
    }

    /// Up to which op the group has merged what an island made of this account.
    pub(super) async fn merged_up_to(
        &self,
        group: GroupId,
        id: &IslandId,
        account: core_types::AccountId,
    ) -> Result<Option<u64>, MergeError> {
        Ok(self
            .inner
            .query_trunk(group, |view| island::merged(view, id, account))
            .await?)
    }

    /// What this node has of an island.
    pub(super) async fn local_progress(&self, header: Header) -> Result<IslandProgress, core_types::DiskError> {
        let inner = &self.inner.groups.inner;
        // One that cannot read its journal is waited for no longer than one that does not answer. It goes on trying, for it may have more.
        let is_survivor = header.island.replica == inner.config.node
            && self.inner.journal_unreadable_for(header.group) < ISLAND_HAND_IN_AFTER
            && self.on_disk(move |disk| journal::is_unmerged(disk, &header)).await?;
        // A replica that is closed hands in nothing.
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
