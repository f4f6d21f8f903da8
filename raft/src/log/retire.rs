//! Retires the current segments ahead of time, so that the entries of purged mail leave the disk.

use std::sync::atomic::Ordering;

use core_types::{BoxFuture, DiskError, DiskErrorKind};
use tokio::sync::oneshot;

use super::record::Stored;
use super::{Done, GroupKey, Item, LogError, SharedLog};

impl SharedLog {
    /// Begins a new segment, and returns its number. The earlier segments are deleted once every group has purged its
    /// entries in them.
    ///
    /// # Errors
    /// [`LogError::Full`], after which the log goes on in its current segment, or how the log failed.
    pub fn begin_segment(&self) -> BoxFuture<'_, Result<u64, LogError>> {
        Box::pin(async move {
            let (tell, told) = oneshot::channel();
            let done: Done = Box::new(move |result| {
                let _gone = tell.send(result);
            });
            let next = {
                let mut shared = self.inner.lock();
                if let Some(failed) = &shared.failed {
                    return Err(failed.clone());
                }
                let next = shared.segments.keys().next_back().map_or(0, |last| last + 1);
                self.inner.segment_wanted.store(next, Ordering::Release);
                // A record without effect, which makes the writer run.
                shared.queue.push_back(Item {
                    stored: Stored::Oldest { segment: 0 },
                    stamp: 0,
                    done: Some(done),
                });
                next
            };
            self.inner.start();
            told.await.map_err(|_| LogError::Ended)??;
            if self.inner.lock().segments.range(next..).next().is_none() {
                let directory = &self.inner.config.directory;
                let error = DiskError::new(DiskErrorKind::Full, directory, "cannot create a segment");
                return Err(LogError::Full(error));
            }
            Ok(next)
        })
    }

    /// The groups with entries in the segments before this one. `None` once those segments are deleted.
    #[must_use]
    pub fn groups_before(&self, segment: u64) -> Option<Vec<GroupKey>> {
        let shared = self.inner.lock();
        let is_left = shared.segments.keys().next().is_some_and(|first| *first < segment);
        is_left.then(|| shared.index.with_entries_before(segment))
    }
}
