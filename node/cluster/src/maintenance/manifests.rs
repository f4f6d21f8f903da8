//! Writes each group's manifest, and rebuilds it when it has missed changes.
//!
//! Invariant: a *mark*, the line `applied N`, follows every change up to log index N. No mark is written after a *gap*:
//! a run of changes that the manifest missed.
//!
//! A gap opens if the last mark is below the last change before the start, if the writer lags behind the effects, or if
//! a snapshot is installed. A *resync* closes it by writing out the whole state, while changes continue. Compaction is a
//! resync into a new file. The old files are removed only after the new one is durable.
//!
//! Not here: the format of the lines (`state::manifest`) and of the files (`blobstore`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use blobstore::{BlobError, Manifest, ManifestLine};
use consensus::{Consensus, QueryError};
use core_types::limits::PROPOSE_RESERVE_BYTES;
use core_types::{GroupId, Incarnation, KvRead};
use parking_lot::{Mutex, MutexGuard};
use raft::Group;
use state::manifest::{self, Line, Place};
use state::{Effect, MachineKind};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::time::{Instant, timeout_at};
use worker::{Run, Worker};

use crate::Cluster;
use crate::error::{Blocked, ClusterError};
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

/// The dependencies of a writer.
struct Context<'a> {
    manifest: &'a Manifest,
    groups: &'a Arc<dyn Consensus>,
    health: &'a Health,
    /// Returns the applied index of a group's local replica.
    applied: &'a (dyn Fn(GroupId) -> Option<u64> + Send + Sync),
}

struct Writer {
    group: GroupId,
    incarnation: Incarnation,
    kind: MachineKind,
    effects: Receiver<Arc<[Effect]>>,
    /// The index of the last change before the subscription, until it has been compared with the file's last mark.
    changed_before: Option<u64>,
    /// The index of the last mark.
    marked: Option<u64>,
    /// The file lacks changes. This is also set throughout a resync.
    has_gap: bool,
    /// Changes were missed since the last resync began.
    has_missed: bool,
    /// The size of the files when compaction was last considered.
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
            // This is read after the subscription, so every later change arrives as an effect.
            changed_before: cluster.groups.group(group).and_then(|replica| replica.changed_index()),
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
pub(crate) async fn remove(cluster: &Cluster, group: GroupId) -> Result<(), ClusterError> {
    let writers = &cluster.manifests.writers;
    let writer = writers.lock().get(&group).cloned();
    // A writer holds its lock until it ends.
    if writer.is_some_and(|writer| writer.try_lock().is_err()) {
        return Err(Blocked::ManifestInUse(group).into());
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

/// Writes the remaining effects and a last mark for each group when the node stops.
///
/// The replicas and the writers' tasks must have stopped. `replicas` are those that were open, which `Cluster::groups`
/// no longer lists.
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
        if writer.changed_before.is_some() {
            writer.read_mark(&context).await;
        }
        writer.mark(&context);
    }
    if let Err(error) = cluster.manifest.sync().await {
        tracing::warn!(%error, "cannot sync the manifest");
    }
}

impl Writer {
    /// Reads the file's last mark, and opens a gap if the replica had changed after it and before the subscription.
    async fn read_mark(&mut self, context: &Context<'_>) {
        let marked = last_mark(context.manifest, self.group, self.incarnation).await;
        self.marked = marked.unwrap_or_else(|error| {
            tracing::warn!(group = %self.group, %error, "cannot read the manifest; rebuilding it");
            None
        });
        self.has_gap = self.marked < self.changed_before.take();
    }

    async fn run(&mut self, context: &Context<'_>, worker: &Worker, manifests: &Manifests) {
        let mut mark_at = worker.tick(MARK_EVERY).deadline();
        let mut compact_at = Instant::now() + COMPACT_POLL;
        loop {
            let run = worker.start();
            if self.has_gap {
                self.close_gap(context, &run).await;
            }
            if context.manifest.take_deleted(self.group) {
                tracing::warn!(group = %self.group, "the manifest was deleted; rewriting it");
                manifests.request_rewrite(self.group);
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

    /// Appends a line. Returns the number of bytes that are buffered.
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

    /// Handles the installation of a snapshot, whose changes do not arrive as effects.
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

    /// Writes the effects that have arrived, without waiting. Unless there is a gap, the manifest then covers all that
    /// was applied before the call. Returns false if the subscription has ended.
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

    /// Appends a mark for the applied index, unless there is a gap.
    fn mark(&mut self, context: &Context<'_>) {
        // The index is read before the effects are drained, so the mark cannot claim more than was written.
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

    /// Writes out the group's whole state. Each page is followed by the changes since, so the last line about a message
    /// is the current one.
    ///
    /// `has_gap` is set until the end, so an interrupted resync is never followed by a mark. If changes are missed
    /// meanwhile, the resync returns early and leaves the gap open.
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

    /// Rewrites the manifest if it has at least `bytes_min` and more than half of it is obsolete. Returns whether it
    /// did.
    async fn compact(&mut self, context: &Context<'_>, bytes_min: u64) -> Result<bool, ManifestError> {
        let bytes = context.manifest.size_bytes(self.group).await?;
        // Measuring the live size reads the whole state, so it waits until the files have grown by a quarter.
        if bytes < bytes_min.max(self.checked_bytes + self.checked_bytes / 4) {
            return Ok(false);
        }
        // After a start the last measurement is forgotten, but the number of messages rules out most manifests.
        let counts = |view: &dyn KvRead| state::mailbox::Reader::new(view).counts();
        if self.kind == MachineKind::Mailbox
            && bytes <= 2 * MESSAGE_LINE_BYTES_MIN * context.groups.query(self.group, counts).await?.messages
        {
            self.checked_bytes = bytes;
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

    /// Resyncs into a new file and removes the old ones. A crash leaves the old files, the complete new one, or both.
    async fn rewrite(&mut self, context: &Context<'_>) -> Result<(), ManifestError> {
        let old = context.manifest.begin_file(self.group).await?;
        self.resync(context).await?;
        if self.has_gap {
            return Err(ManifestError::MissedChanges);
        }
        self.mark(context);
        context.manifest.sync().await?;
        Ok(context.manifest.remove_files(old).await?)
    }

    /// The size that a rewritten manifest would have.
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

/// The log index up to which the manifest is complete for this incarnation; `None` without a valid mark.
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
            // The lines are read backwards. A resync without an end left its gap open, so the marks after it are void.
            Line::Resync => return Ok(newest.filter(|_| is_ended)),
            _ => {}
        }
    }
    Ok(newest)
}

/// Between two marks of an active group. A crash in between costs one resync.
const MARK_EVERY: Duration = Duration::from_secs(2);
/// Between two attempts of a resync.
const RESYNC_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The lines of one page of a resync. The state is locked while a page is read.
const PAGE_LINES: usize = 256;
/// A resync syncs the manifest when more than this is buffered.
const WAITING_BYTES_MAX: usize = 1024 * 1024;
/// Between two checks whether a manifest needs compaction.
const COMPACT_POLL: Duration = Duration::from_secs(600);
/// The shortest line of a message: three ids and a hash in hexadecimal, and the other fields.
const MESSAGE_LINE_BYTES_MIN: u64 = 3 * 32 + 64 + 30;
/// A smaller manifest is not compacted.
const COMPACT_BYTES_MIN: u64 = 1024 * 1024;

#[cfg(test)]
mod tests;
