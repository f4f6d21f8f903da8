//! The state at which an island left the trunk, kept in the index until the island is merged.
//!
//! When the others are back the replica goes on with them, before the merge is over. A survivor that dies then and comes back alone needs the
//! fork point to show its island.

use core_types::{GroupId, KvError};
use state::digest;
use state::island::Cursor;

use super::GroupRouter;
use super::error::MergeError;
use super::island::Island;
use crate::generation::Pin;
use crate::machine::MachineRow;
use crate::recovery::ReplicaError;
use crate::replica::Replica;
use crate::scrub;

/// The replica's present state.
pub(super) struct AppliedState {
    pub(super) pin: Pin,
    /// The last entry that is applied.
    pub(super) applied: u64,
    machine_row: Vec<u8>,
}

impl AppliedState {
    pub(super) async fn pin(replica: &Replica) -> Result<Self, ReplicaError> {
        // Not in the middle of a write.
        let _busy = replica.lock_open().await?;
        let machine_row = replica.rows.machine_row()?;
        let row = machine_row.as_deref().map(MachineRow::decode).transpose()?;
        Ok(Self {
            pin: replica.rows.pin(),
            applied: row.and_then(|row| row.applied).map_or(0, |id| id.index),
            machine_row: machine_row.unwrap_or_default(),
        })
    }

    /// Makes it the fork point.
    pub(super) async fn retain_as_fork_point(self, replica: &Replica) -> Pin {
        update_index(replica, || self.pin.keep(self.machine_row)).await;
        replica.rows.checkpoint(&*replica.pool).await;
        self.pin
    }
}

/// The state after entry `fork`, if it is kept; [`GroupRouter::may_go_on`] says whether it is whole.
pub(super) async fn retained(replica: &Replica, fork: u64) -> Option<Pin> {
    let (pin, row) = replica.rows.kept()?;
    let row = MachineRow::decode(&row).ok()?;
    let mut stored = None;
    pin.read(&mut |view| stored = digest::stored(view).ok()).await;
    (row.applied?.index == fork && stored == Some(row.digest)).then_some(pin)
}

impl GroupRouter {
    /// Whether an island can go on from a fork point that was kept. An index proves only its present state when it is opened; and a journal
    /// that has lost its end would give numbers again that are merged.
    pub(super) async fn can_resume_from(
        &self,
        group: GroupId,
        island: &Island,
        fork: &Pin,
    ) -> Result<bool, MergeError> {
        let mut merged = self.queue_merged_up_to(group, island).await?;
        for account in island.accounts().await? {
            merged = merged.max(self.merged_up_to(group, &island.id(), account).await?);
            let cursor = self
                .inner
                .query_trunk(group, |view| Cursor::load(view, island.id(), account))
                .await?;
            merged = merged.max(cursor.map(Cursor::revision));
        }
        if merged > Some(island.ops()) || scrub::are_corrupt(fork).await? {
            return Ok(false);
        }
        tracing::info!(group = group.0, "the index has kept the fork point");
        Ok(true)
    }
}

/// Nobody needs a fork point any more.
pub(super) async fn release(replica: &Replica) {
    update_index(replica, || replica.rows.release_kept()).await;
}

/// An island is merged without its fork point too, so that nothing depends on this. The rows of a closed replica may be another opening's.
async fn update_index(replica: &Replica, change: impl FnOnce() -> Result<(), KvError>) {
    if let Ok(_busy) = replica.lock_open().await
        && let Err(error) = change()
    {
        tracing::warn!(group = replica.group.0, %error, "cannot update the fork point in the index");
    }
}
