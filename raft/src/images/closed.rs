//! Recovers a group from a replica that takes no part in it: a fenced one, or the last resort of an administrator.
//!
//! Not here: deciding that no node has a better replica (crate `cluster`); the new state ([`crate::recovery`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::ReadFn;
use core_types::{BoxFuture, Disk, DiskError, GroupId, Incarnation, KvRead, UnixMillis};
use state::RecoveryCause;
use state::rows::RecoveryRow;

use super::Condition;
use crate::config::OpenError;
use crate::generation::{GroupRows, StoredRows};
use crate::group::Group;
use crate::groups::Groups;
use crate::incarnations::{end, key_of, kind_of};
use crate::log::GroupKey;
use crate::recovery::ReplicaError;
use crate::replica::ReplicaHandles;
use crate::{inspection, scrub, snapshot};

/// A replica that can still be read, and from which only an administrator may recover its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastResort {
    /// It is corrupt. What cannot be read of it is left out.
    Corrupt(GroupKey),
    /// Its incarnation has ended, and this node has not received the state of the next one.
    Ended(GroupKey),
}

impl Groups {
    /// What this node has of a group if it has neither a working nor a fenced replica.
    pub fn last_resort(&self, group: GroupId) -> BoxFuture<'_, Option<LastResort>> {
        // What cannot be read is nothing to recover from.
        Box::pin(async move { self.find_last_resort(group).await.ok().flatten() })
    }

    /// The replicas of which the log, the index or a snapshot has something. The log alone does not list those that it
    /// has lost.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn stored_replicas(&self) -> BoxFuture<'_, Result<BTreeSet<GroupKey>, DiskError>> {
        Box::pin(async move {
            let engine = Arc::clone(&self.inner.dependencies.engine);
            let find = move |disk: &dyn Disk| {
                let mut keys = snapshot::replicas(disk)?;
                keys.extend(indexed_replicas(&*engine));
                Ok(keys)
            };
            let mut keys = self.inner.on_disk(find).await?;
            keys.extend(self.log().groups());
            Ok(keys)
        })
    }

    /// Reads the state of a fenced replica or of the last resort, and returns its last applied entry.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub fn read_closed<'a>(
        &'a self,
        group: GroupId,
        read: &'a mut ReadFn<'_>,
    ) -> BoxFuture<'a, Result<u64, ReplicaError>> {
        Box::pin(async move {
            let _opening = self.inner.opening.lock().await;
            let key = self.closed_source(group).await?;
            match self.load_closed(key).await {
                Ok(stopped) => {
                    stopped.inner.replica.rows.read(read).await;
                    Ok(stopped.inner.replica.applied().unwrap_or(0))
                }
                // A preview must not rewrite the log, so it shows the index alone.
                Err(error) if is_log_unreadable(&error) => {
                    let engine = &self.inner.dependencies.engine;
                    let rows = GroupRows::open(Arc::clone(engine), group, key.incarnation)?;
                    rows.read(read).await;
                    let kept = inspection::kept(Arc::clone(engine), group, key.incarnation);
                    Ok(kept.and_then(|kept| kept.applied).unwrap_or(0))
                }
                Err(error) => Err(error),
            }
        })
    }

    /// Starts a new incarnation from a fenced replica or from the last resort. It is opened in place of an empty
    /// replica, or else by [`Groups::repair_group`] or [`Groups::open_group`].
    pub(crate) async fn recover_closed(
        &self,
        group: GroupId,
        time: UnixMillis,
    ) -> Result<(Incarnation, RecoveryRow), ReplicaError> {
        let inner = &self.inner;
        let _opening = inner.opening.lock().await;
        let key = self.closed_source(group).await?;
        let may_be_corrupt = self.is_unusable(key).await?;
        let stopped = match self.load_closed(key).await {
            Err(error) if is_log_unreadable(&error) => {
                // The rewritten log looks intact, so only the mark keeps the replica from voting after a crash.
                let reason = error.to_string();
                let mark = move |disk: &dyn Disk| snapshot::mark(disk, group, key.incarnation, &reason);
                inner.on_disk(mark).await?;
                inner.keep_readable_log(key).await?;
                self.load_closed(key).await?
            }
            loaded => loaded?,
        };
        if may_be_corrupt && scrub::are_corrupt(&stopped.inner.replica.rows.pin()).await? {
            return Err(ReplicaError::CorruptIndex);
        }

        // The new incarnation must supersede that of an empty replica too.
        self.note_incarnation(group, self.latest(group));
        let begun = inner.begin_incarnation(&stopped, None, time, RecoveryCause::Rollback);
        let (incarnation, row) = begun.await?;
        if self.group(group).is_some_and(|open| key_of(&open) != key) {
            self.note_incarnation(group, incarnation);
        }
        Ok((incarnation, row))
    }

    async fn find_last_resort(&self, group: GroupId) -> Result<Option<LastResort>, DiskError> {
        let current = self.latest_known(group);
        if !self.is_unusable(current).await? {
            return Ok(None);
        }

        let mut keys = self.stored_replicas().await?;
        keys.retain(|key| key.group == group);
        keys.insert(current);
        for key in keys.into_iter().rev() {
            let is_serving = |open: Group| key_of(&open) == key && open.inner.can_serve();
            if self.group(group).is_some_and(is_serving) {
                return Ok(None);
            }
            if self.has_data(key).await? {
                return Ok(Some(match key >= current {
                    true => LastResort::Corrupt(key),
                    false => LastResort::Ended(key),
                }));
            }
        }
        Ok(None)
    }

    /// As in [`Groups::summaries`], a fenced replica is unusable too if its log turns out to be unreadable.
    async fn is_unusable(&self, key: GroupKey) -> Result<bool, DiskError> {
        Ok(match self.inner.condition(key).await? {
            Condition::Unusable => true,
            Condition::Fenced | Condition::FencedInUse => self.inner.inspect(key).await.is_err(),
            Condition::Working | Condition::Diverged => false,
        })
    }

    /// Whether a replica has entries or state, and is neither being rebuilt nor being deleted.
    async fn has_data(&self, key: GroupKey) -> Result<bool, DiskError> {
        let is_incomplete = self.inner.on_disk(move |disk| {
            let is_rebuilding = snapshot::noted_behind(disk, key.group, key.incarnation)?.is_some();
            Ok(is_rebuilding || snapshot::is_merged(disk, key.group, key.incarnation)?)
        });
        if is_incomplete.await? {
            return Ok(false);
        }
        let has_entries = self.log().state(key).is_some_and(|state| state.last.is_some());
        Ok(has_entries || self.inner.has_state(key).await?)
    }

    async fn closed_source(&self, group: GroupId) -> Result<GroupKey, ReplicaError> {
        if self.is_fenced(group).await {
            return Ok(self.latest_known(group));
        }
        match self.find_last_resort(group).await? {
            Some(LastResort::Corrupt(key) | LastResort::Ended(key)) => Ok(key),
            None => Err(ReplicaError::Changed),
        }
    }

    /// Replays a closed replica's log and stops it again. The caller holds `opening`.
    async fn load_closed(&self, key: GroupKey) -> Result<Group, ReplicaError> {
        let GroupKey { group, incarnation } = key;
        let loaded = match self.group(group).filter(|open| key_of(open) == key) {
            Some(closed) => closed,
            None => {
                let handles = ReplicaHandles {
                    ignores_mark: true,
                    ..ReplicaHandles::new(self.inner.failed.clone())
                };
                let opened = self
                    .inner
                    .open_replica(group, incarnation, kind_of(group), handles, false);
                opened.await?
            }
        };
        end(&loaded).await;
        Ok(loaded)
    }
}

/// The replicas that have rows in an index, as far as it can be read.
fn indexed_replicas(index: &dyn KvRead) -> impl Iterator<Item = GroupKey> {
    let after = move |last: Option<&StoredRows<'_>>| StoredRows::next(index, last).ok().flatten();
    std::iter::successors(after(None), move |last| after(Some(last))).map(|rows| rows.replica())
}

/// Whether a replica whose repair mark is ignored has failed to open because of its log.
const fn is_log_unreadable(error: &ReplicaError) -> bool {
    matches!(error, ReplicaError::Open(OpenError::NeedsRepair { .. }))
}
