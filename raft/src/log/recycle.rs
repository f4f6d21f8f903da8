//! Reuses the files of deleted and shrunk segments, so that the log's bytes are not written twice, as zeros and as records.
//!
//! Such a file gets a temporary second name before it loses its own, so a crash leaves nothing but a file that the next
//! start removes. Its old batches are never read as new ones, because each checksum covers the segment's number.
//!
//! Not here: segments of zeros (`spare`), and where a recycled segment ends (`scan`).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use core_types::{Disk, DiskErrorKind, File};

use super::{Inner, LogError, Segment, SharedLog, spare};

/// Files that wait for reuse. A segment is often released only after its successor is half full, so one is not enough.
const FREE_FILES_MAX: usize = 2;

/// The files that wait for reuse. Only the writer uses it.
#[derive(Default)]
pub(super) struct FreeFiles {
    files: Vec<FreeFile>,
    /// Earlier segments may hold purged mail, which must not outlast them.
    first_segment: u64,
}

struct FreeFile {
    path: String,
    /// The handle that the segment's readers share.
    handle: Arc<dyn File>,
}

impl SharedLog {
    /// Lets the log recycle segments, until it is closed. No release below feature level 8 can read it afterwards.
    pub fn allow_recycling(&self) {
        self.inner.may_recycle.store(true, Ordering::Release);
    }
}

impl FreeFiles {
    /// Keeps none of the segments before this one.
    pub(super) const fn from_segment(first_segment: u64) -> Self {
        Self {
            files: Vec::new(),
            first_segment,
        }
    }

    /// Keeps the file of a segment that is about to be deleted or replaced, if it is of use.
    pub(super) fn offer(&mut self, inner: &Inner, number: u64, segment: &Segment) {
        let is_wanted = inner.may_recycle.load(Ordering::Acquire)
            && self.files.len() < FREE_FILES_MAX
            && number >= self.first_segment
            && segment.bytes == inner.config.segment_bytes
            && spare::has_room(inner);
        if !is_wanted {
            return;
        }
        let path = format!("{}/free-{number:016x}.tmp", inner.config.directory);
        // Without a link, the next segment is a new file.
        if inner.disk.link(&segment.path, &path).is_ok() {
            let handle = Arc::clone(&segment.file);
            self.files.push(FreeFile { path, handle });
        }
    }

    /// Whether [`Self::take`] would return a file.
    pub(super) fn has_unused(&self) -> bool {
        self.files.iter().any(FreeFile::is_unused)
    }

    /// The path of a file that may be overwritten.
    pub(super) fn take(&mut self) -> Option<String> {
        let position = self.files.iter().position(FreeFile::is_unused)?;
        Some(self.files.remove(position).path)
    }

    /// Removes the files, and keeps no segment before `first_segment` from now on. The caller syncs the directory.
    pub(super) fn discard(&mut self, disk: &dyn Disk, first_segment: u64) -> Result<(), LogError> {
        self.first_segment = first_segment;
        while let Some(file) = self.files.last() {
            match disk.remove(&file.path) {
                Err(error) if error.kind != DiskErrorKind::NotFound => return Err(LogError::of_write(error)),
                _ => self.files.pop(),
            };
        }
        Ok(())
    }
}

impl FreeFile {
    /// The log drops its handle only when the segment's name is durably gone. A reader may hold one for longer.
    fn is_unused(&self) -> bool {
        Arc::strong_count(&self.handle) == 1
    }
}
