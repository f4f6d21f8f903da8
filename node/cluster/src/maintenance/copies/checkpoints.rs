//! Saves what blob repair knows at an orderly stop, so that the next start need not look at every file.
//!
//! Invariant: a checkpoint is used only if the replica opens at exactly the entry at which it was taken, so that no
//! change falls between the two. After a crash there is none, and all blobs are compared in the background.

use std::collections::BTreeMap;
use std::sync::Arc;

use blobstore::{Repair, RepairCheckpoint};
use core_types::{GroupId, Incarnation};
use parking_lot::Mutex;
use raft::Group;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::Effect;
use tokio::sync::OwnedMutexGuard;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::TryRecvError;

use crate::Cluster;
use crate::files::{self, CHECKPOINTS, FileError};

/// A group's repair with the changes that it has yet to hear.
pub(super) struct Tracked {
    pub(super) repair: Repair,
    pub(super) effects: Receiver<Arc<[Effect]>>,
}

impl Tracked {
    /// Applies the effects that have arrived, without waiting. Returns false if the replica is closed.
    pub(super) fn drain_effects(&mut self) -> bool {
        loop {
            match self.effects.try_recv() {
                Ok(changes) => self.apply_effects(&changes),
                Err(TryRecvError::Lagged(_)) => self.repair.missed_changes(),
                Err(TryRecvError::Empty) => return true,
                Err(TryRecvError::Closed) => return false,
            }
        }
    }

    pub(super) fn apply_effects(&mut self, changes: &[Effect]) {
        for change in changes {
            match change {
                Effect::BlobAdded { blob, holders } => self.repair.added(*blob, holders),
                Effect::BlobReleased(blob) => self.repair.released(*blob),
                Effect::Replaced => self.repair.missed_changes(),
                _ => {}
            }
        }
    }
}

/// What outlives the repair tasks, which are aborted before the replicas stop.
#[derive(Default)]
pub(crate) struct Checkpoints {
    groups: Mutex<BTreeMap<GroupId, Arc<tokio::sync::Mutex<Tracked>>>>,
    /// Whether the blob store's count covers all files.
    is_counted: Mutex<bool>,
}

impl Checkpoints {
    /// Registers a group's repair, and lends it to its task.
    pub(super) async fn track(&self, group: GroupId, tracked: Tracked) -> OwnedMutexGuard<Tracked> {
        let tracked = Arc::new(tokio::sync::Mutex::new(tracked));
        self.groups.lock().insert(group, Arc::clone(&tracked));
        tracked.lock_owned().await
    }

    pub(crate) fn set_counted(&self) {
        *self.is_counted.lock() = true;
    }
}

/// A replica's incarnation and its last applied entry.
pub(super) type Position = (Incarnation, Option<u64>);

pub(super) fn position(replica: &Group) -> Position {
    (replica.incarnation(), replica.applied_index())
}

#[derive(Debug, Serialize, Deserialize)]
struct Saved {
    position: Position,
    checkpoint: RepairCheckpoint,
}

/// Removes a group's checkpoint, and returns it if it was taken at `position`.
pub(super) fn take(cluster: &Cluster, group: GroupId, position: Position) -> Option<RepairCheckpoint> {
    let saved: Saved = take_file(cluster, &group.to_string())?;
    (saved.position == position).then_some(saved.checkpoint)
}

/// Removes and returns the number and size of the blob files at the last stop.
pub(crate) fn take_count(cluster: &Cluster) -> Option<(u64, u64)> {
    take_file(cluster, COUNT)
}

fn take_file<T: DeserializeOwned>(cluster: &Cluster, name: &str) -> Option<T> {
    let path = format!("{CHECKPOINTS}/{name}");
    let value = files::read_value(cluster.disk.as_ref(), &path).transpose()?;
    cluster.disk.remove(&path).ok()?;
    value.ok()
}

/// Saves the checkpoints of the large groups. The replicas and their tasks must have stopped.
pub(crate) async fn finish(cluster: &Cluster, replicas: &[Group]) {
    let groups = std::mem::take(&mut *cluster.checkpoints.groups.lock());
    let mut has_saved = false;
    for replica in replicas.iter().filter(|replica| replica.status().closed.is_none()) {
        let Some(tracked) = groups.get(&replica.group()) else {
            continue;
        };
        let mut tracked = tracked.lock().await;
        let position = position(replica);
        if tracked.drain_effects() && !tracked.repair.is_small() {
            let checkpoint = tracked.repair.checkpoint();
            save(cluster, &replica.group().to_string(), &Saved { position, checkpoint });
            has_saved = true;
        }
    }
    if has_saved && *cluster.checkpoints.is_counted.lock() {
        let status = cluster.store.blobs().status();
        save(cluster, COUNT, &(status.blobs, status.bytes));
    }
}

fn save(cluster: &Cluster, name: &str, value: &impl Serialize) {
    let (disk, path) = (cluster.disk.as_ref(), format!("{CHECKPOINTS}/{name}"));
    let created = disk.create_dir_all(CHECKPOINTS).map_err(FileError::from);
    if let Err(error) = created.and_then(|()| files::write_value(disk, &path, value)) {
        tracing::warn!(%error, "cannot save a checkpoint; the next start compares all message files");
    }
}

/// The file with the count of all blobs.
const COUNT: &str = "count";

#[cfg(test)]
mod tests {
    #[test]
    fn a_checkpoint_keeps_its_bytes() {
        fixtures::v8!().check::<super::Saved>("copies-checkpoint", 1);
    }
}
