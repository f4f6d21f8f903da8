//! `group recover`: restarts a group from the local replica after its quorum is lost for good.
//!
//! An administrator decides that, because a node cannot tell dead peers from partitioned ones. If the peers were alive,
//! they end the old incarnation when they learn of the new one, and merge what they acknowledged meanwhile.
//!
//! Not here: building the new state ([`crate::recovery`]); that merge ([`super::recovery_merge`]).

use std::sync::Arc;

use core_types::{BoxFuture, GroupId, Incarnation, NodeId, UnixMillis};
use futures_util::future::join_all;
use state::RecoveryCause;
use state::change_count::ChangeCount;
use state::rows::RecoveryRow;

use super::{GroupRouter, Mode};
use crate::blocking;
use crate::groups::Inner;
use crate::incarnations::key_of;
use crate::log::GroupKey;
use crate::quorum::VoterSets;
use crate::recovery::IslandChanges;
use crate::replica::ReplicaHandles;
use crate::survivor::journal;

/// What a recovery from the local replica would start from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryPreview {
    /// The group.
    pub group: GroupId,
    /// Its current incarnation.
    pub incarnation: Incarnation,
    /// Its voters, as far as this replica knows.
    pub voters: Vec<NodeId>,
    /// The voters that answer for the group, including this node.
    pub answering: Vec<NodeId>,
    /// The voters, with the old and the new ones of a joint configuration apart.
    pub voter_sets: VoterSets,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The number of entries in the log's tail, which may or may not have been acknowledged. They are kept.
    pub uncertain: u64,
    /// The number of survivor-mode changes, in this node's island or in its journal replicas. They are kept.
    pub alone: u64,
    /// The op time of the last applied change.
    pub last_change: Option<UnixMillis>,
}

impl RecoveryPreview {
    /// Whether a quorum answers, so that the group needs no recovery.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        self.voter_sets.is_quorum(|voter| self.answering.contains(&voter))
    }
}

/// Why a group was not recovered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// This node has no usable replica of the group.
    #[error("group {0}: {1}")]
    Unusable(GroupId, String),
    /// Enough voters answer.
    #[error("group {0} has a quorum: there is nothing to recover")]
    HasMajority(GroupId),
    /// A step of the recovery failed.
    #[error("group {0} was not recovered: {1}")]
    Failed(GroupId, String),
}

impl GroupRouter {
    /// Previews what a recovery of the group would start from.
    ///
    /// # Errors
    /// [`RecoverError::Unusable`].
    pub fn preview_recovery(&self, id: GroupId) -> BoxFuture<'_, Result<RecoveryPreview, RecoverError>> {
        Box::pin(async move {
            let unusable = |reason: String| RecoverError::Unusable(id, reason);
            let Some(group) = self.inner.groups.group(id) else {
                return Err(unusable("this node has no open replica of it".to_owned()));
            };
            let status = group.status();
            if let Some(reason) = status.closed {
                return Err(unusable(format!("the local replica is closed: {reason}")));
            }
            let mut time = Ok(None);
            let read = group
                .read(&mut |view| time = state::group::Reader::new(view).time())
                .await;
            read.map_err(|error| unusable(error.to_string()))?;
            let applied = status
                .applied
                .ok_or_else(|| unusable("the local replica is still empty".to_owned()))?;
            // The quorum of a superseded incarnation does not count.
            let (key, voter_sets) = match self.inner.groups.inner.staged_voters(id) {
                Some((key, voters)) => (key, VoterSets::uniform(voters)),
                None => (key_of(&group), status.membership.sets),
            };
            let voters = Vec::from_iter(voter_sets.union());
            let mut journals = match self.mode(id) {
                Mode::Quorate | Mode::Proxied(_) => Vec::new(),
                Mode::Survivor(island) | Mode::Merging(island) => vec![island.writes()],
            };
            let copies = self.inner.journal_replicas.list(Some(id)).await;
            for (_, copy) in copies.map_err(|error| unusable(error.to_string()))? {
                journals.push(self.inner.journal_replicas.count_changes(&copy).await);
            }
            Ok(RecoveryPreview {
                group: id,
                incarnation: group.incarnation(),
                answering: answering(&self.inner.groups.inner, key, &voters).await,
                voters,
                voter_sets,
                applied,
                uncertain: status.last_log.unwrap_or(0).saturating_sub(applied),
                alone: ChangeCount::total(&journals),
                last_change: time.map_err(|error| unusable(error.to_string()))?,
            })
        })
    }

    /// Starts a new incarnation of the group from the local replica, with this node as its only member. Other nodes
    /// merge their changes into it when they learn of it.
    ///
    /// # Errors
    /// [`RecoverError`]. A failure before the commit point leaves the old incarnation intact.
    pub fn recover(&self, id: GroupId) -> BoxFuture<'_, Result<(Incarnation, RecoveryRow), RecoverError>> {
        // Boxed, so that callers in other crates do not compile it again.
        Box::pin(async move {
            let lock = self.inner.group_lock(id);
            let _guard = lock.lock().await;
            if self.preview_recovery(id).await?.has_majority() {
                return Err(RecoverError::HasMajority(id));
            }
            let groups = &self.inner.groups;
            if groups.is_superseded(id) && groups.inner.staged_voters(id).is_none() {
                return Err(RecoverError::Unusable(id, "another node has recovered it".to_owned()));
            }
            self.recover_open(id, RecoveryCause::QuorumLost).await
        })
    }

    /// Like [`Self::recover`] after a rollback, whether or not the group has a quorum. It also takes the node's
    /// [last resort](crate::Groups::last_resort). If the replica is not working, the new incarnation opens shortly after.
    ///
    /// # Errors
    /// [`RecoverError`], also if `key` is not this node's latest incarnation.
    pub fn recover_rolled_back(
        &self,
        key: GroupKey,
    ) -> BoxFuture<'_, Result<(Incarnation, RecoveryRow), RecoverError>> {
        Box::pin(async move {
            let groups = &self.inner.groups;
            let id = key.group;
            let lock = self.inner.group_lock(id);
            let _guard = lock.lock().await;
            if groups.latest(id) != key.incarnation || groups.is_superseded(id) {
                return Err(RecoverError::Unusable(id, "it is already recovered".to_owned()));
            }
            let is_working = groups
                .group(id)
                .is_some_and(|open| open.inner.replica.closed().is_none());
            if is_working && groups.last_resort(id).await.is_none() {
                return self.recover_open(id, RecoveryCause::Rollback).await;
            }
            let failed = |error: String| RecoverError::Failed(id, error);
            groups
                .close_for_rollback(key)
                .await
                .map_err(|error| failed(error.to_string()))?;
            let (incarnation, row) = groups
                .recover_closed(id, self.inner.clock.now())
                .await
                .map_err(|error| failed(error.to_string()))?;
            tracing::warn!(
                group = id.0,
                life = incarnation.0,
                applied = row.applied,
                "the group was recovered from this closed replica"
            );
            Ok((incarnation, row))
        })
    }

    /// Recovers a group whose replica is open. The caller holds the group's lock.
    fn recover_open(
        &self,
        id: GroupId,
        cause: RecoveryCause,
    ) -> BoxFuture<'_, Result<(Incarnation, RecoveryRow), RecoverError>> {
        Box::pin(async move {
            let failed = |error: String| RecoverError::Failed(id, error);
            let island = match self.mode(id) {
                Mode::Survivor(island) | Mode::Merging(island) => Some(island),
                Mode::Quorate | Mode::Proxied(_) => None,
            };
            if let Some(island) = &island {
                // From here on, changes wait for the new incarnation.
                island.seal(true);
                self.inner.set_mode(id, Mode::Merging(Arc::clone(island)));
                if let Err(error) = island.flush().await {
                    island.seal(false);
                    self.inner.set_mode(id, Mode::Survivor(Arc::clone(island)));
                    return Err(failed(error.to_string()));
                }
            }
            let inner = &self.inner.groups.inner;
            let opening = inner.opening.lock().await;
            let Some(closed) = inner.close_group(id).await else {
                return Err(failed("the replica was closed meanwhile".to_owned()));
            };
            let island_changes = island.as_ref().and_then(|island| {
                let (fork, changes) = island.pinned_state()?;
                Some(IslandChanges {
                    island: island.id(),
                    revisions: island.revisions(),
                    fork,
                    changes,
                })
            });
            let begun = inner
                .begin_incarnation(&closed, island_changes, self.inner.clock.now(), cause)
                .await;
            let replica = &closed.inner.replica;
            let handles = ReplicaHandles {
                may_pass: Arc::default(),
                ..replica.ties.clone()
            };
            // Reopen the old incarnation if the new one could not be started.
            let incarnation = begun
                .as_ref()
                .map_or(replica.incarnation, |(incarnation, _)| *incarnation);
            // Whatever fails from here on, the next start opens the latest incarnation in the log.
            let opened = inner.open(id, incarnation, replica.kind, handles).await;
            drop(opening);
            if let Err(error) = &opened {
                tracing::error!(
                    group = id.0,
                    life = incarnation.0,
                    %error,
                    "the group will be opened at the next start"
                );
            }
            let (incarnation, row) = begun.map_err(|error| failed(error.to_string()))?;
            tracing::warn!(
                group = id.0,
                ended = row.ended.0,
                life = incarnation.0,
                applied = row.applied,
                begun = row.begun,
                "the group was recovered from this replica only"
            );
            if let Some(island) = island {
                self.inner.set_mode(id, Mode::Quorate);
                if row.island == Some(island.id()) {
                    let disk = Arc::clone(&replica.disk);
                    let path = island.path().to_owned();
                    // The new incarnation includes the island. If the journal stays, merging it changes nothing.
                    let _ = blocking::run(&*replica.pool, move || journal::retire(&*disk, &path)).await;
                }
            }
            let opened =
                opened.map_err(|error| failed(format!("it will be opened at the next start of this node: {error}")))?;
            opened.inner.replica.publish_replaced();
            if cause == RecoveryCause::Rollback {
                // The site's other groups are waiting.
                return Ok((incarnation, row));
            }
            // As the only voter, this node elects itself within a moment.
            let leads = opened.read_barrier(opened.inner.config.request_timeout).await;
            leads.map_err(|error| {
                failed(format!(
                    "its new incarnation has started, but has no leader yet: {error}"
                ))
            })?;
            Ok((incarnation, row))
        })
    }
}

/// The voters that answer for the group.
async fn answering(groups: &Inner, key: GroupKey, voters: &[NodeId]) -> Vec<NodeId> {
    let asked = voters.iter().map(|voter| async move {
        let is_there = *voter == groups.config.node || matches!(groups.probe(key, *voter).await, Some(Ok(_)));
        is_there.then_some(*voter)
    });
    join_all(asked).await.into_iter().flatten().collect()
}
