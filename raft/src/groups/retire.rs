//! Deletes the replica of a group that this node leaves, and may join again.
//!
//! The steps are those of a repair ([`crate::repair`]), except that no new replica is opened. What stays is a
//! tombstone: an empty log with the leader's vote, and the index of the removal. So a later replica follows no deposed
//! leader, and does not act on the old memberships that it replays.
//!
//! Not here: deciding that nothing depends on the replica (crate `cluster`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, GroupId, NodeId};
use parking_lot::MutexGuard;

use super::Groups;
use crate::config::{OpenError, RepairError};
use crate::log::GroupKey;
use crate::{blocking, snapshot};

/// What a node has of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remains {
    /// Log entries or state.
    Data,
    /// An empty replica that is open, or a tombstone that is corrupt or from an old disk image.
    Empty,
    /// A valid tombstone.
    Tombstone,
}

impl Groups {
    /// Sends a group's new requests to other nodes, or ends that. The replica goes on answering those in flight.
    pub fn set_withdrawn(&self, group: GroupId, is_withdrawn: bool) {
        match is_withdrawn {
            true => self.withdrawn().insert(group),
            false => self.withdrawn().remove(&group),
        };
    }

    pub(super) fn withdrawn(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.inner.withdrawn.lock()
    }

    /// What this node has of a replica that its log lists.
    ///
    /// # Errors
    /// [`OpenError`] if the disk cannot be read.
    pub fn remains(&self, key: GroupKey) -> BoxFuture<'_, Result<Remains, OpenError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let _opening = inner.opening.lock().await;
            let has_entries = inner.dependencies.log.state(key).is_some_and(|log| log.last.is_some());
            let is_open = self
                .group(key.group)
                .is_some_and(|open| open.incarnation() == key.incarnation);
            Ok(if has_entries || (!is_open && inner.has_state(key).await?) {
                Remains::Data
            } else if is_open || inner.fault(key).await?.is_some() {
                Remains::Empty
            } else {
                Remains::Tombstone
            })
        })
    }

    /// Has the leader remove a closed replica from its group, then replaces its log, snapshots and rows by a tombstone.
    /// `others` are asked for the leader.
    ///
    /// # Errors
    /// [`RepairError`]. The replica is then either untouched or marked for repair.
    pub fn retire_group<'a>(&'a self, key: GroupKey, others: &'a [NodeId]) -> BoxFuture<'a, Result<(), RepairError>> {
        // Boxed, so that callers in other crates do not compile it again.
        Box::pin(async move {
            let (inner, GroupKey { group, incarnation }) = (&self.inner, key);
            // Held throughout: a replica that opened after its removal could be added again and acknowledge entries.
            let _opening = inner.opening.lock().await;
            if self.group(group).is_some() {
                return Err(OpenError::IsOpen(group).into());
            }
            let removal = tokio::time::timeout(REMOVAL_TIMEOUT, inner.request_removal(group, incarnation, others));
            let exit = removal.await.map_err(|_| RepairError::NotTakenOut {
                group,
                detail: "the leader does not answer".to_owned(),
            })??;
            let disk = Arc::clone(&inner.dependencies.disk);
            let mark = move || snapshot::mark(&*disk, group, incarnation, "its deletion was interrupted");
            let marked = blocking::run(&*inner.dependencies.pool, mark).await;
            marked.map_err(OpenError::from)?;
            Ok(inner.rebuild(key, exit).await?)
        })
    }
}

/// How long the leader may take to remove the replica. No other replica opens meanwhile.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
