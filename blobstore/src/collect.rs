//! Walks over all blobs of this node: scrubbing, and collecting what nothing refers to.
//!
//! Deletion never rests on one look: a blob without a reference is marked, the grace time has to pass, and it is looked at
//! again while puts of it wait. Both walks go directory by directory and hold no more than one directory's names.
//!
//! A collection costs by the change, not by the store. It looks at the blobs that have lost a reference, and walks on
//! through a slice of the others, for what a restart or a departed group has left behind.
//!
//! Not here: when they run, and what refers to blobs (the node knows).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::{BLOB_MARKS_MAX, BLOB_PAGE_MAX};
use core_types::{BlobId, BoxFuture};

use crate::BlobStore;
use crate::error::BlobError;
use crate::run::run;

/// Whether anything of this node refers to a blob: groups, islands, spool, queue, staging, retained messages.
pub type IsReferenced = Arc<dyn Fn(BlobId) -> BoxFuture<'static, Result<bool, BlobError>> + Send + Sync>;

/// What a collection did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CollectReport {
    /// Blobs that were looked at.
    pub checked: u64,
    /// Blobs that are marked now.
    pub marked: u64,
    /// Blobs that were removed.
    pub removed: u64,
    /// Octets that they took.
    pub removed_bytes: u64,
    /// Nothing was done: it was not permitted, or the grace time after the start is not over.
    pub held: bool,
}

/// What a scrub found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Blobs that were read and verified.
    pub checked: u64,
    /// Octets that were read.
    pub bytes: u64,
    /// Blobs that were wrong and quarantined.
    pub corrupt: u64,
    /// Blobs that could not be read now.
    pub failed: u64,
}

impl BlobStore {
    /// Collects once. `permitted`: every group of the node is open, caught up and digest-clean.
    ///
    /// # Errors
    /// What `is_referenced` gives (then nothing more is removed), and errors of the disk.
    pub async fn collect_pass(&self, is_referenced: IsReferenced, permitted: bool) -> Result<CollectReport, BlobError> {
        let mut report = CollectReport::default();
        self.pins().prune();
        if !permitted || self.pins().all_pinned() {
            report.held = true;
            return Ok(report);
        }
        let mut candidates = self.pins().candidates();
        let from = self.collect_cursor();
        let (mut walk, mut budget, mut resume_at) = (self.walk_from(from), self.collect_slice(), None);
        while resume_at.is_none()
            && let Some(ids) = walk.next().await?
        {
            ids.iter().for_each(|id| _ = candidates.remove(id));
            let garbage = self.collect(&ids, &is_referenced, &mut report).await?;
            budget = (budget + garbage * BLOBS_PER_GARBAGE).saturating_sub(ids.len() as u64);
            resume_at = walk.current.checked_add(1).filter(|_| budget == 0);
        }
        self.set_collect_cursor(resume_at.unwrap_or(0));
        if from == 0 && resume_at.is_none() {
            self.health().counted(report.checked - report.removed, None);
        }
        for page in Vec::from_iter(candidates).chunks(BLOB_PAGE_MAX) {
            for (id, is_here) in page.iter().zip(self.has_all(page.to_vec()).await?) {
                if is_here {
                    self.collect(&[*id], &is_referenced, &mut report).await?;
                } else {
                    self.pins().unmark(*id);
                }
            }
        }
        report.marked = self.pins().marked_count();
        Ok(report)
    }

    /// Marks or removes those of these blobs that nothing refers to, and returns their number.
    async fn collect(
        &self,
        ids: &[BlobId],
        is_referenced: &IsReferenced,
        report: &mut CollectReport,
    ) -> Result<u64, BlobError> {
        report.checked += ids.len() as u64;
        let mut unreferenced = Vec::new();
        for &id in ids {
            if is_referenced(id).await? {
                self.pins().unmark(id);
            } else {
                unreferenced.push(id);
            }
        }
        for &id in &unreferenced {
            self.pins().add_candidate(id);
            if self.pins().mark(id, BLOB_MARKS_MAX)
                && let Some(bytes) = self.remove_unreferenced(id, is_referenced).await?
            {
                self.pins().unmark(id);
                report.removed += 1;
                report.removed_bytes += bytes;
            }
        }
        Ok(unreferenced.len() as u64)
    }

    /// Sets the figures of [`Self::status`] from the files on disk. The size of a large store is extrapolated from its
    /// first files, which are a random sample, until a scrub measures it.
    ///
    /// # Errors
    /// A directory cannot be listed.
    pub fn recount(&self) -> BoxFuture<'_, Result<(), BlobError>> {
        Box::pin(async move {
            for _ in 0..COUNT_ATTEMPTS {
                // A failure is reported elsewhere, and the files that exist are counted all the same.
                let _ = self.flush().await;
                let (before, mut walk) = (self.status().blobs, self.walk());
                let (mut count, mut measured, mut bytes) = (0, 0, 0);
                while let Some(ids) = walk.next().await? {
                    count += ids.len() as u64;
                    if measured < MEASURED_FILES {
                        measured = count;
                        let files = Arc::clone(self.files());
                        bytes += run(self.pool(), move || ids.iter().map(|id| files.size(*id)).sum::<u64>()).await?;
                    }
                }
                // A file that arrives during the walk may be missed or counted twice, which shows in a small store.
                let now = self.status();
                let unmeasured = (count - measured) * (bytes / measured.max(1));
                self.health().counted(count, Some(bytes + unmeasured));
                if now.blobs == before && now.journal_blobs == 0 || count > MEASURED_FILES {
                    break;
                }
                tokio::time::sleep(COUNT_PAUSE).await;
            }
            Ok(())
        })
    }

    /// Takes the figures of [`Self::status`] from before an orderly stop in place of [`Self::recount`], unless the store
    /// is small enough to count. Returns whether it did.
    #[must_use]
    pub fn resume_count(&self, blobs: u64, bytes: u64) -> bool {
        let is_large = blobs > MEASURED_FILES;
        if is_large {
            self.health().added(blobs, bytes);
        }
        is_large
    }

    /// Looks a last time and removes.
    async fn remove_unreferenced(&self, id: BlobId, is_referenced: &IsReferenced) -> Result<Option<u64>, BlobError> {
        let Some(_removal) = self.pins().begin_removal(id) else {
            return Ok(None);
        };
        if self.is_in_journal(id) {
            return Ok(None);
        }
        if is_referenced(id).await? {
            return Ok(None);
        }
        let files = Arc::clone(self.files());
        let removed = run(self.pool(), move || files.remove(id).map(Some)).await??;
        if let Some(bytes) = removed {
            tracing::info!(blob = %id, bytes, "collected");
            self.health().removed(1, bytes);
        }
        Ok(removed)
    }

    /// Begins a scrub at the directory `from` (0: all blobs), at `bytes_per_second` at most (0: without a limit).
    #[must_use]
    pub fn scrub(&self, from: u16, bytes_per_second: u64) -> Scrub {
        Scrub {
            walk: self.walk_from(from),
            bytes_per_second,
            is_whole: from == 0,
            report: ScrubReport::default(),
            unread: BTreeSet::new(),
            cold: 0,
        }
    }

    /// All blobs that have a file or a stub, by directory.
    #[must_use]
    pub fn walk(&self) -> Walk {
        self.walk_from(0)
    }

    fn walk_from(&self, from: u16) -> Walk {
        let [first, _] = from.to_be_bytes();
        Walk {
            store: self.clone(),
            from,
            current: 0,
            next_first: first.into(),
            seconds: Vec::new(),
        }
    }
}

/// One pass that reads and verifies blobs. A blob that the disk does not read in two passes, one after the other, is quarantined
/// like a wrong one.
pub struct Scrub {
    walk: Walk,
    bytes_per_second: u64,
    /// No directory was left out.
    is_whole: bool,
    report: ScrubReport,
    unread: BTreeSet<BlobId>,
    cold: u64,
}

impl Scrub {
    /// Verifies the blobs of the next directory. Returns where [`BlobStore::scrub`] would resume, or `None` at the end.
    ///
    /// # Errors
    /// A directory cannot be listed. The next step goes on behind it.
    pub fn step(&mut self) -> BoxFuture<'_, Result<Option<u16>, BlobError>> {
        Box::pin(async move {
            let Some(ids) = self.walk.next().await.inspect_err(|_| self.is_whole = false)? else {
                return Ok(None);
            };
            let (store, report) = (&self.walk.store, &mut self.report);
            for id in ids {
                let bytes = match store.verify(id).await {
                    Ok(bytes) => bytes,
                    // Collected meanwhile, or cold. The tier's worker verifies the objects.
                    Err(BlobError::NotFound(_)) => {
                        self.cold += u64::from(matches!(store.stub(id).await, Ok(Some(_))));
                        continue;
                    }
                    Err(BlobError::Corrupt(_)) => {
                        report.corrupt += 1;
                        continue;
                    }
                    Err(error) => {
                        tracing::warn!(blob = %id, %error, "a blob could not be read");
                        report.failed += 1;
                        if matches!(error, BlobError::Disk(_)) && self.unread.len() < BLOB_MARKS_MAX {
                            self.unread.insert(id);
                        }
                        continue;
                    }
                };
                store.health().scrubbed();
                report.checked += 1;
                report.bytes += bytes;
                if let Some(millis) = bytes.saturating_mul(1000).checked_div(self.bytes_per_second) {
                    tokio::time::sleep(Duration::from_millis(millis)).await;
                }
            }
            Ok(Some(self.walk.current.saturating_add(1)))
        })
    }

    /// Ends the pass after its last step.
    ///
    /// # Errors
    /// An unreadable blob cannot be quarantined.
    pub async fn finish(self) -> Result<ScrubReport, BlobError> {
        let (store, mut report) = (self.walk.store, self.report);
        let before = store.health().replace_unread(self.unread.clone());
        // Of a disk that reads hardly anything nothing is believed: it may be its controller.
        if report.failed < report.checked {
            for id in self.unread.intersection(&before) {
                if store.quarantine_unreadable(*id).await? {
                    report.failed -= 1;
                    report.corrupt += 1;
                }
            }
        }
        if self.is_whole {
            store.health().counted(report.checked + self.cold, Some(report.bytes));
        }
        Ok(report)
    }
}

/// Goes through all blobs that have a file. What comes or goes meanwhile may or may not be seen.
pub struct Walk {
    store: BlobStore,
    /// Directories before this one are skipped. A directory's number is the first two octets of its blobs' ids.
    from: u16,
    /// The directory that was listed last.
    current: u16,
    next_first: u16,
    /// What is left of the current first directory, last one first.
    seconds: Vec<(u8, u8)>,
}

impl Walk {
    /// The blobs of the next directory that has any; `None` at the end.
    ///
    /// # Errors
    /// Errors of the disk.
    pub async fn next(&mut self) -> Result<Option<Vec<BlobId>>, BlobError> {
        loop {
            if let Some((first, second)) = self.seconds.pop() {
                self.current = u16::from_be_bytes([first, second]);
                if self.current < self.from {
                    continue;
                }
                let files = Arc::clone(self.store.files());
                let ids = run(self.store.pool(), move || files.list(first, second)).await??;
                if !ids.is_empty() {
                    return Ok(Some(ids));
                }
                continue;
            }
            let Ok(first) = u8::try_from(self.next_first) else {
                return Ok(None);
            };
            self.next_first += 1;
            let files = Arc::clone(self.store.files());
            let seconds = run(self.store.pool(), move || files.list_seconds(first)).await??;
            self.seconds = seconds.into_iter().rev().map(|second| (first, second)).collect();
        }
    }
}

/// Each unreferenced blob that a collection's walk finds extends it by so many blobs. Much garbage thus gets a whole walk.
const BLOBS_PER_GARBAGE: u64 = 100;
/// Files that [`BlobStore::recount`] opens.
const MEASURED_FILES: u64 = 20_000;
const COUNT_ATTEMPTS: usize = 4;
const COUNT_PAUSE: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;
