//! The node's segments that are open or not yet replicated, as files. Every call blocks.
//!
//! A file is never appended to after a restart or a failed write, so only its end can be torn.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_types::audit::AuditEntry;
use core_types::{Disk, DiskError, DiskErrorKind, File, OpenMode};
use parking_lot::Mutex;

use crate::segment::{self, READ_BYTES_MAX, SEGMENT_BYTES, Stream};

pub(crate) struct Journal {
    disk: Arc<dyn Disk>,
    open: Mutex<BTreeMap<(Stream, String), OpenSegment>>,
}

struct OpenSegment {
    name: String,
    file: Arc<dyn File>,
    bytes: usize,
}

impl Journal {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Self {
        let open = Mutex::default();
        Self { disk, open }
    }

    /// Appends an entry's line durably. Concurrent calls sync at the same time.
    pub(crate) fn append(&self, stream: Stream, entry: &AuditEntry, line: &[u8]) -> Result<(), DiskError> {
        let fits = |open: &OpenSegment| {
            open.bytes + line.len() <= SEGMENT_BYTES && segment::end_of(&open.name) == segment::end_of_day(entry.time)
        };
        let mut segments = self.open.lock();
        let key = (stream, segment::origin(entry));
        let mut open = match segments.remove(&key).filter(fits) {
            Some(open) => open,
            None => self.create(segment::name(entry, stream))?,
        };
        let file = Arc::clone(&open.file);
        file.write_at(open.bytes as u64, line)?;
        open.bytes += line.len();
        if segments.len() >= OPEN_SEGMENTS_MAX {
            let oldest = segments.values().map(|it| &it.name).max().cloned();
            segments.retain(|_, it| Some(&it.name) != oldest.as_ref());
        }
        segments.insert(key, open);
        drop(segments);
        file.sync_data()
    }

    /// The names of the segments, newest first.
    pub(crate) fn names(&self) -> Result<Vec<String>, DiskError> {
        let mut names = or_empty(self.disk.list(FOLDER))?;
        names.retain(|name| Stream::ALL.iter().any(|stream| name.ends_with(stream.suffix())));
        Ok(names)
    }

    /// A segment's lines, and whether more may follow. A segment that was removed has none.
    pub(crate) fn read(&self, name: &str) -> Result<(Vec<u8>, bool), DiskError> {
        let segments = self.open.lock();
        let lines = self.disk.open(&path(name), OpenMode::Read).and_then(|file| {
            let mut lines = vec![0; file.len()?.min(READ_BYTES_MAX as u64) as usize];
            file.read_exact_at(0, &mut lines).map(|()| lines)
        });
        Ok((or_empty(lines)?, segments.values().any(|open| open.name == name)))
    }

    /// Closes and removes a segment. If a crash brings it back, it is replicated again to no effect.
    pub(crate) fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.open.lock().retain(|_, open| open.name != name);
        or_empty(self.disk.remove(&path(name)))
    }

    fn create(&self, name: String) -> Result<OpenSegment, DiskError> {
        self.disk.create_dir_all(FOLDER)?;
        let file = self.disk.open(&path(&name), OpenMode::CreateNew)?;
        self.disk.sync_dir(FOLDER)?;
        Ok(OpenSegment { name, file, bytes: 0 })
    }
}

fn or_empty<T: Default>(result: Result<T, DiskError>) -> Result<T, DiskError> {
    match result {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

fn path(name: &str) -> String {
    format!("{FOLDER}/{name}")
}

/// Each takes a file descriptor, and a read in every pass of replication.
const OPEN_SEGMENTS_MAX: usize = 16;
const FOLDER: &str = "audit";
