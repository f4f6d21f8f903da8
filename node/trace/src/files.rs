//! The files of the trace: `trace/STREAM-NUMBER-START.jsonl`, with one event a line. All calls block.
//!
//! Nothing is synced or cached, so any file may be torn, damaged or deleted at any time. Readers skip the lines that
//! do not parse.

use core_types::{Disk, DiskError, DiskErrorKind, OpenMode, UnixMillis};
use platform::DISK_LOW_BYTES;

use crate::recorder::Stream;

const DIRECTORY: &str = "trace";
/// A segment takes events for at most this long.
pub(crate) const DAY_MILLIS: u64 = 86_400_000;
/// How long an event is kept at least, unless the size limit applies.
const RETENTION_MILLIS: u64 = 30 * DAY_MILLIS;
/// A segment of this size takes no more events. A search holds one segment in memory.
const SEGMENT_BYTES: u64 = 4 << 20;
/// The rest of a larger file is not read.
const READ_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;
/// The files of [`Stream::Mail`]: about half a million messages.
const MAIL_BYTES_MAX: u64 = 512 << 20;
/// The files of [`Stream::Refusals`]: about 100,000 refusals.
pub(crate) const REFUSAL_BYTES_MAX: u64 = 32 << 20;

impl Stream {
    pub(crate) const ALL: [Self; 2] = [Self::Mail, Self::Refusals];

    const fn name(self) -> &'static str {
        match self {
            Self::Mail => "mail",
            Self::Refusals => "refusals",
        }
    }

    const fn bytes_max(self) -> u64 {
        match self {
            Self::Mail => MAIL_BYTES_MAX,
            Self::Refusals => REFUSAL_BYTES_MAX,
        }
    }
}

/// One file. The number gives the order, because the clock may jump.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    number: u64,
    start: u64,
    path: String,
}

impl Segment {
    /// None of its events is later.
    pub(crate) const fn end(&self) -> u64 {
        self.start.saturating_add(DAY_MILLIS)
    }

    /// Its text; nothing if it was pruned meanwhile.
    pub(crate) fn read(&self, disk: &dyn Disk) -> Result<String, DiskError> {
        let file = match disk.open(&self.path, OpenMode::Read) {
            Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(String::new()),
            opened => opened?,
        };
        let mut bytes = vec![0; usize::try_from(file.len()?.min(READ_BYTES_MAX)).unwrap_or_default()];
        file.read_exact_at(0, &mut bytes)?;
        Ok(String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
    }

    fn bytes(&self, disk: &dyn Disk) -> Result<u64, DiskError> {
        disk.open(&self.path, OpenMode::Read)?.len()
    }
}

/// The segments of a stream, newest first.
pub(crate) fn segments(disk: &dyn Disk, stream: Stream) -> Result<Vec<Segment>, DiskError> {
    let names = match disk.list(DIRECTORY) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Vec::new(),
        listed => listed?,
    };
    let parse = |name: &String| {
        let numbers = name.strip_prefix(stream.name())?.strip_prefix('-')?;
        let (number, start) = numbers.strip_suffix(".jsonl")?.split_once('-')?;
        Some(Segment {
            number: number.parse().ok()?,
            start: start.parse().ok()?,
            path: format!("{DIRECTORY}/{name}"),
        })
    };
    Ok(names.iter().rev().filter_map(parse).collect())
}

/// Appends whole lines to a stream. Calls must not overlap.
pub(crate) fn append(disk: &dyn Disk, stream: Stream, lines: &[u8], now: UnixMillis) -> Result<(), DiskError> {
    if disk.free_bytes()? < DISK_LOW_BYTES {
        let detail = "the disk is nearly full, and the rest is kept for mail";
        return Err(DiskError::new(DiskErrorKind::Full, DIRECTORY, detail));
    }
    let last = segments(disk, stream)?.into_iter().next();
    // A segment that cannot be continued, for whatever reason, is followed by a new one.
    let current = last.as_ref().filter(|last| last.start.abs_diff(now.0) < DAY_MILLIS);
    let continued = current.and_then(|current| {
        let file = disk.open(&current.path, OpenMode::Write).ok()?;
        let length = file.len().ok().filter(|length| *length < SEGMENT_BYTES)?;
        let mut last_byte = *b"\n";
        file.read_at(length.saturating_sub(1), &mut last_byte).ok()?;
        Some((file, length, last_byte != *b"\n"))
    });
    if let Some((file, length, is_torn)) = continued {
        if is_torn {
            file.write_at(length, b"\n")?;
        }
        return file.write_at(length + u64::from(is_torn), lines);
    }
    if last.is_none() {
        disk.create_dir_all(DIRECTORY)?;
    }
    prune(disk, stream, now)?;
    let number = last.map_or(1, |last| last.number.saturating_add(1));
    let path = format!("{DIRECTORY}/{}-{number:010}-{now}.jsonl", stream.name());
    disk.open(&path, OpenMode::CreateNew)?.write_at(0, lines)
}

/// Removes the segments that have expired, and the oldest ones until the stream has room for one more.
pub(crate) fn prune(disk: &dyn Disk, stream: Stream, now: UnixMillis) -> Result<(), DiskError> {
    let mut bytes = SEGMENT_BYTES;
    for segment in segments(disk, stream)? {
        bytes = bytes.saturating_add(segment.bytes(disk).unwrap_or(SEGMENT_BYTES));
        if bytes > stream.bytes_max() || now.0.saturating_sub(segment.end()) > RETENTION_MILLIS {
            disk.remove(&segment.path)?;
        }
    }
    Ok(())
}
