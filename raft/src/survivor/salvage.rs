//! Salvage of a replica whose incarnation has ended and whose log is corrupt, missing or an old image.
//!
//! Such a replica must never vote, and in an ended incarnation it never will. So it can be opened for the merge, with
//! what index and snapshot have and what is readable of its log. Mail that it accepted beyond that has only its blob
//! left. [`PENDING`] keeps the node from collecting blobs until those are copied to [`SALVAGED`].
//!
//! Invariant: [`PENDING`] is durable before a repair mark is removed or a log is reset.
//!
//! Not here: the merge (`recovery_merge`); copying the blobs (crate `cluster`).

use std::sync::Arc;

use core_types::{BoxFuture, Disk, DiskError, DiskErrorKind, GroupId, OpenMode};

use super::error::MergeError;
use super::{GroupRouter, journal};
use crate::config::OpenError;
use crate::divergence::DIVERGED;
use crate::group::Group;
use crate::groups::Inner;
use crate::images::SITE_RESTORED;
use crate::incarnations::{clear_serving, kind_of};
use crate::log::GroupKey;
use crate::replica::ReplicaHandles;
use crate::{blocking, inspection, snapshot};
use consensus::Consensus;

/// The folder in the data directory for what an administrator has to look at after a recovery.
pub const SALVAGED: &str = "salvaged";
/// An empty file that exists while this node may have blobs of accepted mail that no replica refers to.
const PENDING: &str = "salvage.pending";

impl GroupRouter {
    /// Whether this node may have blobs of accepted mail that no replica refers to.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn is_salvage_pending(&self) -> BoxFuture<'_, Result<bool, DiskError>> {
        Box::pin(async move {
            let exists = |disk: &dyn Disk| match disk.open(PENDING, OpenMode::Read) {
                Err(error) if error.kind == DiskErrorKind::NotFound => Ok(false),
                opened => opened.map(|_| true),
            };
            self.inner.groups.inner.on_disk(exists).await
        })
    }

    /// The groups of which this node has an unmerged journal: its own, or a replica of another node's.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn groups_with_journals(&self) -> BoxFuture<'_, Result<std::collections::BTreeSet<GroupId>, DiskError>> {
        Box::pin(async move {
            let mut groups = self.on_disk(journal::groups).await?;
            let replicas = self.inner.journal_replicas.list(None).await?;
            groups.extend(replicas.iter().map(|(header, _)| header.group));
            Ok(groups)
        })
    }

    /// Records that every such blob is durable in [`SALVAGED`].
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn finish_salvage(&self) -> BoxFuture<'_, Result<(), DiskError>> {
        Box::pin(async move {
            let remove = |disk: &dyn Disk| disk.remove(PENDING).and_then(|()| disk.sync_dir(""));
            self.inner.groups.inner.on_disk(remove).await
        })
    }

    /// Runs a job with the data directory on the blocking pool.
    ///
    /// # Errors
    /// Those of the job.
    pub async fn on_disk<T: Send + 'static>(
        &self,
        job: impl FnOnce(&dyn Disk) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, DiskError> {
        self.inner.groups.inner.on_disk(job).await
    }

    /// Finds what remains of a group's ended incarnations after the log was lost, and adds it to
    /// [`crate::Groups::ended`].
    ///
    /// # Errors
    /// [`MergeError`]. The caller should retry.
    pub fn find_unlogged(&self, group: GroupId) -> BoxFuture<'_, Result<(), MergeError>> {
        // Boxed, so that callers in other crates do not compile it again.
        Box::pin(async move {
            let groups = &self.inner.groups;
            let inner = &self.inner.groups.inner;
            groups.read_barrier(group, inner.config.request_timeout).await?;
            for (_, row) in self.recoveries(group).await? {
                let key = GroupKey {
                    group,
                    incarnation: row.ended,
                };
                let _opening = inner.opening.lock().await;
                if inner.dependencies.log.state(key).is_none() && inner.has_remains(key).await? {
                    inner.keep_readable_log(key).await?;
                }
            }
            Ok(())
        })
    }
}

impl Inner {
    /// Opens the replica of an ended incarnation with as much as can be read of it. It takes no part in any group.
    pub(super) async fn open_ended(&self, key: GroupKey) -> Result<Group, OpenError> {
        let GroupKey { group, incarnation } = key;
        let _opening = self.opening.lock().await;
        if self.group(group).is_none_or(|open| open.incarnation() <= incarnation) {
            return Err(OpenError::IsOpen(group));
        }
        self.on_disk(move |disk| clear_serving(disk, key)).await?;
        let open = || {
            let handles = ReplicaHandles::new(self.failed.clone());
            Box::pin(self.open_replica(group, incarnation, kind_of(group), handles, false))
        };
        // Try the replica as it is, then without its repair marks, and finally with what is readable of its log.
        match open().await {
            Err(OpenError::NeedsRepair { reason, .. }) if reason == SITE_RESTORED || reason == DIVERGED => {}
            Err(OpenError::NeedsRepair { reason, .. }) => {
                tracing::warn!(
                    group = group.0,
                    reason,
                    "salvaging a failed replica of an ended incarnation"
                );
                self.keep_unreferenced_blobs().await?;
            }
            opened => return opened,
        }
        let unmark = move |disk: &dyn Disk| {
            snapshot::forget_behind(disk, group, incarnation)?;
            snapshot::unmark(disk, group, incarnation)
        };
        self.on_disk(unmark).await?;
        match open().await {
            Err(OpenError::NeedsRepair { .. }) => self.keep_readable_log(key).await?,
            opened => return opened,
        }
        open().await
    }

    /// Called before a replica is rebuilt. If the node has no trace of this incarnation and no log of an earlier one,
    /// it may have lost everything of an earlier one except its blobs.
    pub(crate) async fn keep_blobs_of_unlogged(&self, key: GroupKey) -> Result<(), DiskError> {
        let is_earlier = |other: &GroupKey| other.group == key.group && other.incarnation < key.incarnation;
        if key.incarnation.recoveries() == 0 || self.dependencies.log.groups().iter().any(is_earlier) {
            return Ok(());
        }
        if !self.has_state(key).await? {
            self.keep_unreferenced_blobs().await?;
        }
        Ok(())
    }

    /// Keeps the node from collecting blobs until those without a reference are salvaged.
    pub(crate) async fn keep_unreferenced_blobs(&self) -> Result<(), DiskError> {
        self.on_disk(set_pending).await
    }

    /// Adds a paragraph to a text file in [`SALVAGED`], unless it is there already.
    pub(super) async fn leave_note(&self, name: String, text: String) -> Result<(), DiskError> {
        self.on_disk(move |disk| {
            disk.create_dir_all(SALVAGED)?;
            let file = disk.open(&format!("{SALVAGED}/{name}"), OpenMode::CreateOrOpen)?;
            let length = file.len()?;
            let mut last = vec![0; text.len()];
            file.read_at(length.saturating_sub(text.len() as u64), &mut last)?;
            if last != text.as_bytes() {
                file.write_at(length, text.as_bytes())?;
            }
            file.sync_data()?;
            disk.sync_dir(SALVAGED)?;
            disk.sync_dir("")
        })
        .await
    }

    /// Whether the index, a snapshot or a survivor-mode journal has something of a replica.
    async fn has_remains(&self, key: GroupKey) -> Result<bool, DiskError> {
        let has_journal = self.on_disk(move |disk| {
            journal::restore_missing(disk, key.group, key.incarnation)?;
            Ok(!journal::unmerged_paths(disk, key.group, key.incarnation)?.is_empty())
        });
        Ok(has_journal.await? || self.has_state(key).await?)
    }

    /// Whether the index or a snapshot has the state of a replica.
    pub(crate) async fn has_state(&self, key: GroupKey) -> Result<bool, DiskError> {
        let engine = Arc::clone(&self.dependencies.engine);
        let is_indexed = move || inspection::kept(engine, key.group, key.incarnation).is_some();
        self.on_disk(move |disk| Ok(snapshot::replicas(disk)?.contains(&key) || is_indexed()))
            .await
    }

    pub(crate) async fn on_disk<T: Send + 'static>(
        &self,
        job: impl FnOnce(&dyn Disk) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, DiskError> {
        let disk = Arc::clone(&self.dependencies.disk);
        blocking::run(&*self.dependencies.pool, move || job(&*disk)).await
    }
}

fn set_pending(disk: &dyn Disk) -> Result<(), DiskError> {
    disk.open(PENDING, OpenMode::CreateOrOpen)?.sync_data()?;
    disk.sync_dir("")
}
