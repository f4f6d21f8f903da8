//! The fork point: the trunk's state on which an island starts. The index retains it until the island is merged.
//!
//! When the quorum returns, the replica applies new entries before the merge has ended. A survivor that crashes then,
//! and restarts without a quorum, needs the retained fork point to serve its island again.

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

/// A pinned view of a replica's applied state, which can become a fork point.
pub(super) struct AppliedState {
    pub(super) pin: Pin,
    /// The index of the last applied entry.
    pub(super) applied: u64,
    /// The encoded [`MachineRow`] of this state. Its position and digest identify a retained fork point.
    machine_row: Vec<u8>,
}

impl AppliedState {
    pub(super) async fn pin(replica: &Replica) -> Result<Self, ReplicaError> {
        // The lock keeps the rows and the applied position consistent with each other.
        let _busy = replica.lock_open().await?;
        let machine_row = replica.rows.machine_row()?;
        let row = machine_row.as_deref().map(MachineRow::decode).transpose()?;
        Ok(Self {
            pin: replica.rows.pin(),
            applied: row.and_then(|row| row.applied).map_or(0, |id| id.index),
            machine_row: machine_row.unwrap_or_default(),
        })
    }

    /// Has the index retain this state as the fork point, across restarts.
    pub(super) async fn retain_as_fork_point(self, replica: &Replica) -> Pin {
        update_index(replica, || self.pin.keep(self.machine_row)).await;
        replica.rows.checkpoint(&*replica.pool).await;
        self.pin
    }
}

/// The retained fork point, if it is the state after entry `fork`. Its rows are not verified: see
/// [`GroupRouter::can_resume_from`].
pub(super) async fn retained(replica: &Replica, fork: u64) -> Option<Pin> {
    let (pin, row) = replica.rows.kept()?;
    let row = MachineRow::decode(&row).ok()?;
    let mut stored = None;
    pin.read(&mut |view| stored = digest::stored(view).ok()).await;
    (row.applied?.index == fork && stored == Some(row.digest)).then_some(pin)
}

impl GroupRouter {
    /// Whether an island may serve again from a retained fork point.
    ///
    /// It may not if the trunk has merged more records than the journal has. The journal has then lost its end, and the
    /// island would reuse UIDs that are already merged (U1). The fork point's rows are checked too, because opening an
    /// index verifies only its current state.
    pub(super) async fn can_resume_from(
        &self,
        group: GroupId,
        island: &Island,
        fork: &Pin,
    ) -> Result<bool, MergeError> {
        let history = island.journal_history(island.id(), island.ops())?;
        let branch = self.find_branch(group, island.id(), &history).await?.id;
        let mut merged = self.queue_merged_up_to(group, branch).await?;
        for account in island.accounts().await? {
            merged = merged.max(self.merged_up_to(group, &branch, account).await?);
            let cursor = self
                .inner
                .query_trunk(group, |view| Cursor::load(view, branch, account))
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

/// Lets the index discard the retained fork point.
pub(super) async fn release(replica: &Replica) {
    update_index(replica, || replica.rows.release_kept()).await;
}

/// Changes the retained fork point. A failure is only logged, because an island can be merged without it. A closed
/// replica is skipped, because its rows may have been reopened by another.
async fn update_index(replica: &Replica, change: impl FnOnce() -> Result<(), KvError>) {
    if let Ok(_busy) = replica.lock_open().await
        && let Err(error) = change()
    {
        tracing::warn!(group = replica.group.0, %error, "cannot update the fork point in the index");
    }
}
