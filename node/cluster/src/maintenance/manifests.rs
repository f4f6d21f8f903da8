//! Writing each group's manifest, and making it right when it missed changes.
//!
//! Invariant: behind a mark `applied` stands every change up to that entry of the log. Where the last mark of an
//! earlier life
//! is below what the replica has applied before anybody listened, or the listener lagged, or a snapshot was installed,
//! everything is told anew (`resync`) while changes go on. The same is done, in a new file, when the greater part of a
//! group's
//! manifest is dead; the files from before are removed only when all that is on the disk.
//!
//! Not here: what a line says (`state::manifest`), files (`blobstore`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use blobstore::{BlobError, Manifest, ManifestLine};
use consensus::{Consensus, QueryError};
use core_types::limits::PROPOSE_RESERVE_BYTES;
use core_types::{GroupId, Incarnation};
use parking_lot::{Mutex, MutexGuard};
use raft::Group;
use state::manifest::{self, Line, Place};
use state::{Effect, MachineKind};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::time::{Instant, timeout_at};
use worker::{Run, Worker};

use crate::Cluster;
use crate::error::BoxError;
use crate::maintenance::Health;

/// The writers of this node's manifests.
#[derive(Default)]
pub(crate) struct Manifests {
    writers: Mutex<BTreeMap<GroupId, Arc<tokio::sync::Mutex<Writer>>>>,
    /// The groups whose manifests a purge wants rewritten, each with the number of its latest request.
    rewrites: Mutex<BTreeMap<GroupId, u64>>,
}

impl Manifests {
    pub(crate) fn request_rewrite(&self, group: GroupId) {
        *self.rewrites().entry(group).or_default() += 1;
    }

    /// `None` once the manifest is rewritten.
    pub(crate) fn rewrite_request(&self, group: GroupId) -> Option<u64> {
        self.rewrites().get(&group).copied()
    }

    fn rewrites(&self) -> MutexGuard<'_, BTreeMap<GroupId, u64>> {
        self.rewrites.lock()
    }
}

/// Why a manifest cannot be rebuilt now.
#[derive(Debug, thiserror::Error)]
enum ManifestError {
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error(transparent)]
    File(#[from] BlobError),
    #[error("changes were missed meanwhile")]
    MissedChanges,
}

/// What a writer works with.
struct Context<'a> {
    manifest: &'a Manifest,
    groups: &'a Arc<dyn Consensus>,
    health: &'a Health,
    /// The last entry that the group's replica here has applied.
    applied: &'a (dyn Fn(GroupId) -> Option<u64> + Send + Sync),
}

struct Writer {
    group: GroupId,
    incarnation: Incarnation,
    kind: MachineKind,
    effects: Receiver<Arc<[Effect]>>,
    /// What was applied before the subscription, until that is compared with the file's last mark.
    applied_before: Option<u64>,
    /// The index of the last mark.
    marked: Option<u64>,
    /// Something is missing in the file. From the beginning of a resync, which nothing marks as whole, to its end.
    has_gap: bool,
    /// Changes were missed since the last resync began.
    has_missed: bool,
    /// Octets that the files had when they were last looked at to be made smaller.
    checked_bytes: u64,
}

/// Writes the group's manifest until it is aborted. It subscribes before it is polled, so that [`finish`] finds every
/// change even if the node stops at once.
pub(crate) fn write(
    cluster: Arc<Cluster>,
    group: GroupId,
    incarnation: Incarnation,
    kind: MachineKind,
) -> impl Future<Output = ()> {
    let writer = cluster.store.groups().effects(group).ok().and_then(|effects| {
        let writer = Arc::new(tokio::sync::Mutex::new(Writer {
            group,
            incarnation,
            kind,
            effects,
            // What is applied is looked up after the subscription: what comes later is heard.
            applied_before: applied_by(&cluster)(group),
            marked: None,
            has_gap: false,
            has_missed: false,
            checked_bytes: 0,
        }));
        let locked = Arc::clone(&writer).try_lock_owned().ok();
        cluster.manifests.writers.lock().insert(group, writer);
        locked
    });
    async move {
        let Some(mut writer) = writer else {
            return;
        };
        let applied_by = applied_by(&cluster);
        let context = Context {
            manifest: &cluster.manifest,
            groups: cluster.store.groups(),
            health: &cluster.health,
            applied: &applied_by,
        };
        writer.read_mark(&context).await;
        let worker = cluster.workers.register(&format!("manifest/{}", group.0));
        writer.run(&context, &worker, &cluster.manifests).await;
    }
}

/// Deletes the manifest of a replica that this node has deleted.
pub(crate) async fn remove(cluster: &Cluster, group: GroupId) -> Result<(), BoxError> {
    let writers = &cluster.manifests.writers;
    let writer = writers.lock().get(&group).cloned();
    // A writer holds its lock until it ends.
    if writer.is_some_and(|writer| writer.try_lock().is_err()) {
        return Err(format!("the manifest of group {group} is still being written").into());
    }
    cluster.manifest.sync().await?;
    if cluster.manifest.groups().await?.contains(&group) {
        let files = cluster.manifest.begin_file(group).await?;
        cluster.manifest.remove_files(files).await?;
    }
    if cluster.groups.group(group).is_some() {
        // The group has come back meanwhile.
        cluster.manifests.request_rewrite(group);
    } else {
        cluster.manifests.rewrites().remove(&group);
        cluster.health.forget(group);
    }
    Ok(())
}

fn applied_by(cluster: &Cluster) -> impl Fn(GroupId) -> Option<u64> + Send + Sync {
    let groups = cluster.groups.clone();
    move |group| groups.group(group)?.applied_index()
}

/// Takes what is left when no group applies anything any more. The tasks that write have ended; `replicas` are the ones
/// that
/// were open, which are not found any more once they are stopped.
pub(crate) async fn finish(cluster: &Cluster, replicas: &[Group]) {
    let writers = std::mem::take(&mut *cluster.manifests.writers.lock());
    let applied_by = |group| {
        let replica = replicas.iter().find(|replica| replica.group() == group)?;
        replica.status().applied
    };
    let context = Context {
        manifest: &cluster.manifest,
        groups: cluster.store.groups(),
        health: &cluster.health,
        applied: &applied_by,
    };
    for writer in writers.into_values() {
        let mut writer = writer.lock().await;
        if writer.applied_before.is_some() {
            writer.read_mark(&context).await;
        }
        writer.mark(&context);
    }
    if let Err(error) = cluster.manifest.sync().await {
        tracing::warn!(%error, "cannot sync the manifest");
    }
}

impl Writer {
    async fn read_mark(&mut self, context: &Context<'_>) {
        let marked = last_mark(context.manifest, self.group, self.incarnation).await;
        self.marked = marked.unwrap_or_else(|error| {
            tracing::warn!(group = %self.group, %error, "cannot read the manifest; rebuilding it");
            None
        });
        self.has_gap = self.marked < self.applied_before.take();
    }

    async fn run(&mut self, context: &Context<'_>, worker: &Worker, manifests: &Manifests) {
        let mut mark_at = worker.tick(MARK_EVERY).deadline();
        let mut compact_at = Instant::now() + COMPACT_POLL;
        loop {
            let run = worker.start();
            if self.has_gap {
                self.close_gap(context, &run).await;
            }
            if let Some(request) = manifests.rewrite_request(self.group).filter(|_| !self.has_gap) {
                match self.rewrite(context).await {
                    Ok(()) => manifests
                        .rewrites()
                        .retain(|group, latest| (*group, *latest) != (self.group, request)),
                    Err(error) => run.fail(&error),
                }
            }
            if Instant::now() >= compact_at {
                self.try_compact(context, &run).await;
                compact_at = Instant::now() + COMPACT_POLL;
            }
            if Instant::now() >= mark_at {
                self.mark(context);
                mark_at = worker.tick(MARK_EVERY).deadline();
            }
            run.finish();
            match timeout_at(mark_at, self.effects.recv()).await {
                Ok(Ok(changes)) => self.apply_effects(context, &changes),
                Ok(Err(RecvError::Lagged(missed))) => self.handle_lagged(context, missed),
                Ok(Err(RecvError::Closed)) => return,
                Err(_) => {}
            }
        }
    }

    fn apply_effects(&mut self, context: &Context<'_>, changes: &[Effect]) {
        for effect in changes {
            match effect {
                Effect::Manifest(entry) => {
                    self.append(context, &entry.line);
                }
                Effect::Replaced => self.handle_replaced(context),
                _ => {}
            }
        }
    }

    /// Adds a line; octets that wait to be written.
    fn append(&mut self, context: &Context<'_>, line: &str) -> usize {
        match context.manifest.append(self.group, line) {
            Ok(waiting) => waiting,
            Err(error) => {
                tracing::warn!(group = %self.group, %error, "cannot write a manifest line");
                context.health.set_manifest_gap(self.group);
                0
            }
        }
    }

    /// The replica has another state now.
    fn handle_replaced(&mut self, context: &Context<'_>) {
        tracing::info!(group = %self.group, "the replica's state was replaced; rebuilding its manifest");
        self.note_missed_changes(context);
    }

    fn handle_lagged(&mut self, context: &Context<'_>, missed: u64) {
        tracing::info!(group = %self.group, missed, "the manifest missed changes; rebuilding it");
        self.note_missed_changes(context);
    }

    fn note_missed_changes(&mut self, context: &Context<'_>) {
        context.health.set_manifest_gap(self.group);
        self.has_gap = true;
        self.has_missed = true;
    }

    /// Takes what is there already. Whatever was applied before is told then, unless there is a gap. Returns whether
    /// the replica
    /// is still the one that is listened to.
    fn drain(&mut self, context: &Context<'_>) -> bool {
        loop {
            match self.effects.try_recv() {
                Ok(changes) => self.apply_effects(context, &changes),
                Err(TryRecvError::Lagged(missed)) => self.handle_lagged(context, missed),
                Err(TryRecvError::Empty) => return true,
                Err(TryRecvError::Closed) => return false,
            }
        }
    }

    fn mark(&mut self, context: &Context<'_>) {
        let applied = (context.applied)(self.group);
        let is_subscribed = self.drain(context);
        if let Some(index) = applied
            && self.marked != applied
            && is_subscribed
            && !self.has_gap
        {
            self.append(context, &manifest::applied(self.incarnation, index));
            self.marked = applied;
        }
    }

    async fn close_gap(&mut self, context: &Context<'_>, run: &Run<'_>) {
        match self.resync(context).await {
            Ok(()) if self.has_gap => {}
            Ok(()) => {
                self.mark(context);
                context.health.clear_manifest_gap(self.group);
            }
            // The replica is leaving this node, or is being rebuilt.
            Err(_) if !context.groups.groups().contains(&self.group) => {}
            Err(error) => {
                run.fail(&error);
                tracing::warn!(group = %self.group, %error, "cannot rebuild the manifest now");
                context.health.set_manifest_gap(self.group);
                tokio::time::sleep(RESYNC_RETRY_INTERVAL).await;
            }
        }
    }

    /// Tells everything anew. Each page is followed by the changes since, so that the last word on a message is the
    /// right
    /// one. There is a gap until it has come to its end: wherever it is stopped, no mark follows. Ends early, with the
    /// gap, when
    /// changes were missed meanwhile.
    async fn resync(&mut self, context: &Context<'_>) -> Result<(), ManifestError> {
        self.has_gap = true;
        self.has_missed = false;
        self.append(context, &manifest::resync());
        let mut place = Some(Place::default());
        while let Some(from) = place {
            let page = self.read_page(context, from).await?;
            let mut waiting = 0;
            for line in &page.lines {
                waiting = self.append(context, line);
            }
            self.drain(context);
            if self.has_missed {
                return Ok(());
            }
            if waiting > WAITING_BYTES_MAX {
                context.manifest.sync().await?;
            }
            place = page.next;
        }
        self.append(context, &manifest::resync_end());
        self.has_gap = false;
        Ok(())
    }

    async fn try_compact(&mut self, context: &Context<'_>, run: &Run<'_>) {
        match self.compact(context, COMPACT_BYTES_MIN).await {
            Ok(false) => {}
            Ok(true) => tracing::info!(group = %self.group, "manifest compacted"),
            Err(error) => {
                run.fail(&error);
                tracing::warn!(group = %self.group, %error, "cannot compact the manifest now");
                self.checked_bytes = 0;
            }
        }
    }

    /// Tells everything anew in a new file and removes the others, if they have so many octets and the greater part of
    /// them is
    /// dead. A crash at any time leaves the old files, or the new one with all of it, or both, which say the same.
    async fn compact(&mut self, context: &Context<'_>, bytes_min: u64) -> Result<bool, ManifestError> {
        let bytes = context.manifest.size_bytes(self.group).await?;
        // Counting what lives reads the whole state: not again before there is some more.
        if bytes < bytes_min.max(self.checked_bytes + self.checked_bytes / 4) {
            return Ok(false);
        }
        let live_bytes = self.live_bytes(context).await?;
        self.checked_bytes = bytes;
        let has_room = context.manifest.free_bytes().await? > live_bytes + PROPOSE_RESERVE_BYTES;
        if bytes <= 2 * live_bytes || !has_room || self.has_gap {
            return Ok(false);
        }
        self.rewrite(context).await?;
        self.checked_bytes = live_bytes;
        Ok(true)
    }

    async fn rewrite(&mut self, context: &Context<'_>) -> Result<(), ManifestError> {
        let old = context.manifest.begin_file(self.group).await?;
        // What was begun and does not come to its end leaves a gap.
        self.resync(context).await?;
        if self.has_gap {
            return Err(ManifestError::MissedChanges);
        }
        self.mark(context);
        context.manifest.sync().await?;
        Ok(context.manifest.remove_files(old).await?)
    }

    /// Octets of the lines that would be written now.
    async fn live_bytes(&mut self, context: &Context<'_>) -> Result<u64, ManifestError> {
        let mut place = Some(Place::default());
        let mut bytes = 0;
        while let Some(from) = place {
            let page = self.read_page(context, from).await?;
            bytes += page.lines.iter().map(|line| Manifest::line_bytes(line)).sum::<u64>();
            self.drain(context);
            place = page.next;
        }
        Ok(bytes)
    }

    async fn read_page(&self, context: &Context<'_>, from: Place) -> Result<manifest::Page, QueryError> {
        let kind = self.kind;
        context
            .groups
            .query(self.group, |view| manifest::page(view, kind, from, PAGE_LINES))
            .await
    }
}

/// Up to which entry of this life of the group an earlier run says that the manifest is whole.
pub async fn last_mark(written: &Manifest, group: GroupId, incarnation: Incarnation) -> Result<Option<u64>, BlobError> {
    let lines = written.last_lines(group).await?;
    let marks = lines.iter().rev().filter_map(|line| match line {
        ManifestLine::Good(line) => manifest::parse(line),
        ManifestLine::Damaged(_) => None,
    });
    let mut newest = None;
    let mut is_ended = false;
    for line in marks {
        match line {
            Line::Applied {
                incarnation: marked,
                index,
            } if marked == incarnation => newest = newest.or(Some(index)),
            Line::ResyncEnd => is_ended = true,
            // One that did not end: what it was to mend is not mended, whatever mark stands behind it.
            Line::Resync => return Ok(newest.filter(|_| is_ended)),
            _ => {}
        }
    }
    Ok(newest)
}

/// Between two marks of a group to which something happens: what a crash may cost is one more resync.
const MARK_EVERY: Duration = Duration::from_secs(2);
/// Between two attempts of a resync.
const RESYNC_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Lines of one page of a resync: the state is locked while it is read.
const PAGE_LINES: usize = 256;
/// Octets of lines that wait in memory.
const WAITING_BYTES_MAX: usize = 1024 * 1024;
/// Between two looks at whether a manifest is to be made smaller.
const COMPACT_POLL: Duration = Duration::from_secs(600);
/// A smaller manifest is not worth it.
const COMPACT_BYTES_MIN: u64 = 1024 * 1024;

#[cfg(test)]
mod tests;
