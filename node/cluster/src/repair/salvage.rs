//! Saves the mail that a failed replica of an ended incarnation can no longer place.
//!
//! A blob is durable before its message is acknowledged. So once everything readable is merged, whatever else this node
//! accepted is among the blobs that nothing refers to. They are copied to `salvaged/` as plain files, which stay until
//! an
//! administrator deletes them, or until a merge from another node brings the message back.
//!
//! Not here: opening and merging the failed replica (`raft::survivor`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use blobstore::{BlobError, IsReferenced};
use consensus::Consensus as _;
use core_types::{BlobId, Disk, DiskErrorKind, GroupId, Incarnation, OpenMode};
use raft::survivor::SALVAGED;
use tokio::time::{Instant, timeout};

use crate::Cluster;
use crate::error::{Blocked, ClusterError};
use crate::membership::watch::placed_groups;

/// The progress of the salvage in this process.
#[derive(Default)]
pub(super) struct Salvage {
    /// Replicas whose predecessors were searched for.
    searched: BTreeSet<(GroupId, Incarnation)>,
    last_run: Option<Instant>,
}

impl Salvage {
    /// After a loss of the log, finds the ended replicas that it no longer lists. The directory's come first.
    pub(super) async fn find_unlogged(&mut self, cluster: &Cluster) {
        for (group, incarnation) in self.unsearched(cluster) {
            match cluster.survivors.find_unlogged(group).await {
                Ok(()) => drop(self.searched.insert((group, incarnation))),
                Err(error) => {
                    let error = error.to_string();
                    tracing::debug!(%group, error, "cannot search for ended replicas yet");
                    if group == GroupId::DIRECTORY {
                        return;
                    }
                }
            }
        }
    }

    /// Finishes a pending salvage and counts the files in `salvaged/`. Returns `None` if that is not due.
    pub(super) async fn run(&mut self, cluster: &Cluster) -> Option<Result<(), ClusterError>> {
        if self.last_run.is_some_and(|last| last.elapsed() < INTERVAL) {
            return None;
        }
        if let Err(error) = count_files(cluster).await {
            tracing::warn!(%error, "cannot list the salvaged messages");
        }
        let result = match cluster.survivors.is_salvage_pending().await.ok()? {
            true => self.copy_unreferenced(cluster).await,
            false => Ok(()),
        };
        self.last_run = Some(Instant::now());
        Some(result.map_err(|error| ClusterError::Salvage(Box::new(error))))
    }

    fn unsearched(&self, cluster: &Cluster) -> Vec<(GroupId, Incarnation)> {
        let open = cluster.groups.list().into_iter().filter(|_| cluster.log.is_lost());
        open.map(|group| (group.group(), group.incarnation()))
            .filter(|key| key.1.recoveries() > 0 && !self.searched.contains(key))
            .collect()
    }

    async fn copy_unreferenced(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let is_referenced = self.current_references(cluster).await?;
        let blobs = cluster.store.blobs();
        // The walk sees only blobs that have a file.
        timeout(FLUSH_TIMEOUT, blobs.flush()).await??;
        let mut walk = blobs.walk();
        let mut unreferenced = Vec::new();
        while let Some(ids) = walk.next().await? {
            for id in ids {
                if !is_referenced(id).await? {
                    unreferenced.push(id);
                }
            }
        }
        // A delivery in progress has stored its blob but not committed its op. Give it time, and check again.
        if !unreferenced.is_empty() {
            tokio::time::sleep(DELIVERY_TIME).await;
        }
        let is_referenced = self.current_references(cluster).await?;
        for id in unreferenced {
            if !is_referenced(id).await? {
                copy(cluster, id).await?;
            }
        }
        // Count first. Once the salvage is finished, only this count warns against removing the node.
        count_files(cluster).await?;
        Ok(cluster.survivors.finish_salvage().await?)
    }

    /// The test for a blob's references. Fails unless all of this node's replicas are merged, open and up to date.
    async fn current_references(&self, cluster: &Cluster) -> Result<IsReferenced, ClusterError> {
        cluster.groups.read_barrier(GroupId::DIRECTORY, BARRIER_TIMEOUT).await?;
        let mut groups = Vec::new();
        for (group, incarnation) in placed_groups(cluster).await {
            cluster.groups.read_barrier(group, BARRIER_TIMEOUT).await?;
            if cluster.groups.latest(group) < incarnation {
                return Err(Blocked::OldIncarnation(group).into());
            }
            groups.push(group);
        }
        let is_unlisted = |group: &GroupId| *group != GroupId::DIRECTORY && !groups.contains(group);
        if cluster.groups.groups().iter().any(is_unlisted) {
            return Err(Blocked::GroupsChanging.into());
        }
        if !(cluster.groups.ended().is_empty() && self.unsearched(cluster).is_empty()) {
            return Err(Blocked::OtherReplicasUnmerged.into());
        }
        Ok(mailstore::is_referenced(
            cluster.store.groups(),
            groups,
            cluster.store.spool(),
        ))
    }
}

/// Writes a blob to `salvaged/`, durably.
async fn copy(cluster: &Cluster, id: BlobId) -> Result<(), ClusterError> {
    if let Err(error @ BlobError::Corrupt(_)) = cluster.store.blobs().verify(id).await {
        tracing::error!(blob = %id, %error, "cannot salvage a corrupt message; it stays in quarantine");
        return Ok(());
    }
    let mut chunks = cluster.store.blobs().open_blob(id).await?.read_range(0..u64::MAX);
    let create = |disk: &dyn Disk| disk.open(TEMPORARY, OpenMode::CreateOrOpen);
    let file = cluster.survivors.on_disk(create).await?;
    let mut length = 0;
    while let Some(chunk) = chunks.next().await.transpose()? {
        if length == 0 && mailstore::is_probe_blob(&chunk) {
            return Ok(());
        }
        let file = Arc::clone(&file);
        let offset = length;
        length += chunk.len() as u64;
        cluster
            .survivors
            .on_disk(move |_| file.write_at(offset, &chunk))
            .await?;
    }
    let path = format!("{SALVAGED}/{id}.eml");
    tracing::error!(path, "a message that belongs to no mailbox was salvaged");
    let publish = move |disk: &dyn Disk| {
        file.set_len(length)?;
        file.sync_data()?;
        disk.create_dir_all(SALVAGED)?;
        disk.rename(TEMPORARY, &path)?;
        disk.sync_dir(SALVAGED)?;
        disk.sync_dir("")
    };
    Ok(cluster.survivors.on_disk(publish).await?)
}

/// Deletes the files of messages that are in a group again, and counts the others.
async fn count_files(cluster: &Cluster) -> Result<(), ClusterError> {
    let list = |disk: &dyn Disk| match disk.list(SALVAGED) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(Vec::new()),
        names => names,
    };
    let mut groups = cluster.groups.groups();
    groups.retain(|group| *group != GroupId::DIRECTORY);
    let is_referenced = mailstore::is_referenced(cluster.store.groups(), groups, cluster.store.spool());
    let mut count = 0;
    for name in cluster.survivors.on_disk(list).await? {
        if let Some(id) = name.strip_suffix(".eml").and_then(BlobId::parse_hex)
            && is_referenced(id).await.unwrap_or(false)
            && cluster.store.blobs().verify(id).await.is_ok()
        {
            let remove = move |disk: &dyn Disk| disk.remove(&format!("{SALVAGED}/{name}"));
            cluster.survivors.on_disk(remove).await?;
            tracing::info!(blob = %id, "a salvaged message was merged from another node");
        } else {
            count += 1;
        }
    }
    cluster.repairs.salvaged_count.store(count, Ordering::Release);
    Ok(())
}

/// The file that is being written.
const TEMPORARY: &str = "salvage.new";
/// Between two runs.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a delivery in progress may take from storing its blob to its op. A slower one is salvaged for a moment.
const DELIVERY_TIME: Duration = Duration::from_secs(5);
/// How long the blob journal may take to become files.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a quorum may take to confirm a read.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);
