//! The island journal: the durable record of the changes that a survivor accepts without a quorum.
//!
//! Each island has one append-only file. A record is `length (4) hash (32) payload`. Its hash covers the previous hash,
//! so a record that is missing, altered or from another island ends the chain. Records that wait share a sync.
//!
//! A record holds rows, not ops: each key's value before the island first changed it, and its new value. Any node can
//! therefore read and merge the island without executing anything, even if the trunk has moved on or was lost.
//!
//! Invariant (I30): after a failed write or sync, other than on a full disk, nothing more is written.
//!
//! Not here: the meaning of the rows (crate `state`).

mod duplicate;
mod reserve;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use core_types::{
    Batch, BlockingPool, Disk, DiskError, DiskErrorKind, File, GroupId, Incarnation, KvError, KvRead, OpenMode, Slot,
    codec,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use state::island::{IslandId, Part, part_of};
use tokio::sync::{Mutex, watch};

use super::changes::Changes;
use crate::blocking;
use duplicate::Duplicate;
pub(crate) use duplicate::restore_missing;
pub(crate) use reserve::Reserve;

/// The folder for journals, in the data directory.
pub(crate) const DIRECTORY: &str = "islands";
const VERSION: u8 = 1;
/// The size limit of a record. Reason: an op fits in a log entry, and changes a few rows for each of its messages.
const RECORD_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The length and hash that precede each payload.
const HEADER_BYTES: usize = 36;
/// How many of a new journal's initial records share a sync. Reason: each may have 1 MiB.
const RECORDS_AT_ONCE: usize = 32;

/// The hash of a record and all records before it.
type Hash = [u8; 32];

/// The first record of a journal, which identifies the island.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) group: GroupId,
    pub(crate) incarnation: Incarnation,
    pub(crate) island: IslandId,
    pub(crate) slot: Slot,
}

/// The rows that one op changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) rows: Vec<Row>,
}

impl Record {
    /// Builds the record of an op that writes `batch`. `is_changed` tells whether an earlier op wrote a key; for other
    /// keys the record includes the value in `fork`.
    pub(crate) fn of(
        fork: &dyn KvRead,
        is_changed: impl Fn(&[u8]) -> Result<bool, KvError>,
        batch: &Batch,
    ) -> Result<Self, KvError> {
        let mut rows = Vec::new();
        for (key, after) in batch.iter() {
            let before = match is_changed(key)? {
                true => None,
                false => Some(fork.get(key)?.map(ByteBuf::from)),
            };
            rows.push(Row {
                key: ByteBuf::from(key),
                before,
                after: after.map(ByteBuf::from),
            });
        }
        Ok(Self { rows })
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.rows.iter().map(|row| row.key.as_slice())
    }

    /// Applies the record's new values to `changes`.
    pub(crate) fn add_to(&self, changes: &mut Batch) {
        for row in &self.rows {
            match &row.after {
                Some(after) => changes.put(row.key.as_slice(), after.as_slice()),
                None => changes.delete(row.key.as_slice()),
            }
        }
    }
}

/// The change of one key. A value of `None` means that the row does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) key: ByteBuf,
    /// The value at the fork point. The outer `None` means that an earlier record has it.
    pub(crate) before: Option<Option<ByteBuf>>,
    /// The value after the op.
    pub(crate) after: Option<ByteBuf>,
}

/// The island's changes as of an earlier record, rebuilt by [`Journal::replay`].
#[derive(Default)]
pub(crate) struct Replay {
    pub(crate) changes: Changes,
    pub(crate) records: u64,
    /// If set, only the rows of this part are loaded.
    pub(crate) only: Option<Part>,
    /// The offset and hash at which the replay continues.
    position: (u64, Hash),
}

impl Replay {
    pub(crate) fn new(changes: Changes) -> Self {
        Self {
            changes,
            ..Self::default()
        }
    }
}

/// An open journal.
pub(crate) struct Journal {
    pub(crate) path: String,
    pool: Arc<dyn BlockingPool>,
    file: Arc<dyn File>,
    twin: Option<Duplicate>,
    pending: Arc<parking_lot::Mutex<Pending>>,
    writer: Arc<Mutex<Chain>>,
    durable: Arc<watch::Sender<Durable>>,
}

/// How much of a journal is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Durable {
    /// The number of records appended since the journal was opened.
    pub(crate) count: u64,
    /// The length of the file in bytes.
    pub(crate) end: u64,
}

/// Records that are appended but not written yet.
#[derive(Default)]
struct Pending {
    payloads: Vec<Vec<u8>>,
    /// The number of records appended since the journal was opened, including `payloads`.
    count: u64,
}

/// A position in a hash chain of records, for reading or appending.
pub(super) struct Chain {
    pub(super) file: Arc<dyn File>,
    /// The offset after the last verified or written record.
    pub(super) end: u64,
    /// The hash of that record.
    pub(super) last: Hash,
    /// The error of a failed write or sync. The file's contents are then unknown, so nothing more is written.
    pub(super) failed: Option<DiskError>,
    twin: Option<Duplicate>,
    reserve: Reserve,
}

/// The path of an island's journal. Paths sort by group, then by age.
fn path(header: &Header) -> String {
    let Header {
        group,
        incarnation,
        island,
        ..
    } = header;
    format!(
        "{DIRECTORY}/{:0>8}-{incarnation}-{:0>20}-{:0>8}{OPEN}",
        group.0, island.fork, island.number
    )
}

/// The number for a new island at this fork point, above all that exist. Makes disk calls.
pub(crate) fn next_number(
    disk: &dyn Disk,
    group: GroupId,
    incarnation: Incarnation,
    fork: u64,
) -> Result<u32, DiskError> {
    let found = list(disk, group, incarnation)?;
    let numbers = found.iter().filter(|name| name.fork == fork).map(|name| name.number);
    // Two incarnations can have the same log index, and their islands may be merged into one trunk. So each incarnation
    // has its own range of numbers.
    let before = first_number(incarnation).saturating_sub(1);
    Ok(numbers.max().unwrap_or(before).saturating_add(1))
}

/// The lowest island number of an incarnation.
pub(crate) const fn first_number(incarnation: Incarnation) -> u32 {
    incarnation
        .recoveries()
        .saturating_mul(ISLANDS_PER_INCARNATION)
        .saturating_add(1)
}

/// How many islands a replica can start at one fork point.
const ISLANDS_PER_INCARNATION: u32 = 1 << 16;

/// The path and fork point of a group's oldest unmerged journal. Makes disk calls.
pub(crate) fn oldest(
    disk: &dyn Disk,
    group: GroupId,
    incarnation: Incarnation,
) -> Result<Option<(String, u64)>, DiskError> {
    let open = list(disk, group, incarnation)?
        .into_iter()
        .find(|name| name.suffix == OPEN);
    Ok(open.map(|name| (name.path, name.fork)))
}

/// The paths of a group's unmerged journals, oldest first. Makes disk calls.
pub(crate) fn unmerged_paths(
    disk: &dyn Disk,
    group: GroupId,
    incarnation: Incarnation,
) -> Result<Vec<String>, DiskError> {
    let found = list(disk, group, incarnation)?.into_iter();
    Ok(found.filter(|name| name.suffix == OPEN).map(|name| name.path).collect())
}

/// Whether this node still keeps a merged journal of any group. Makes a disk call.
pub(crate) fn has_merged(disk: &dyn Disk) -> Result<bool, DiskError> {
    Ok(names(disk)?.iter().any(|name| name.ends_with(MERGED)))
}

fn names(disk: &dyn Disk) -> Result<Vec<String>, DiskError> {
    match disk.list(DIRECTORY) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(Vec::new()),
        names => names,
    }
}

/// The groups that have an unmerged journal here. Makes a disk call.
pub(crate) fn groups(disk: &dyn Disk) -> Result<BTreeSet<GroupId>, DiskError> {
    let names = names(disk)?;
    let open = names.iter().filter(|name| name.ends_with(OPEN));
    Ok(open
        .filter_map(|name| name.split_once('-')?.0.parse().ok().map(GroupId))
        .collect())
}

/// Whether there is an unmerged journal of the group, a second copy or a replica. Makes a disk call.
pub(crate) fn has_unmerged(disk: &dyn Disk, group: GroupId) -> Result<bool, DiskError> {
    let prefix = format!("{:0>8}-", group.0);
    let is_closed = |name: &str| name.ends_with(MERGED) || name.ends_with(DAMAGED);
    Ok(names(disk)?
        .iter()
        .any(|name| name.starts_with(&prefix) && !is_closed(name)))
}

/// Removes all journals of an ended incarnation, after its islands are merged. Makes disk calls.
pub(crate) fn remove_all(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    let found = list(disk, group, incarnation)?;
    for name in &found {
        duplicate::remove(disk, &name.path)?;
        disk.remove(&name.path)?;
    }
    if found.is_empty() {
        Ok(())
    } else {
        disk.sync_dir(DIRECTORY)
    }
}

/// Removes journals whose creation was interrupted by a crash. Makes disk calls.
pub(crate) fn remove_incomplete(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    let prefix = prefix(group, incarnation);
    for name in names(disk)?
        .iter()
        .filter(|name| name.starts_with(&prefix) && name.ends_with(INCOMPLETE))
    {
        disk.remove(&format!("{DIRECTORY}/{name}"))?;
    }
    Ok(())
}

/// The prefix of the file names of an incarnation's journals.
fn prefix(group: GroupId, incarnation: Incarnation) -> String {
    format!("{:0>8}-{incarnation}-", group.0)
}

/// Whether this node has the island's journal, unmerged. Makes a disk call.
pub(crate) fn is_unmerged(disk: &dyn Disk, header: &Header) -> Result<bool, DiskError> {
    match disk.open(&path(header), OpenMode::Read) {
        Ok(_) => Ok(true),
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Marks a journal as merged, and removes the incarnation's older merged ones. Makes disk calls.
pub(crate) fn retire(disk: &dyn Disk, path: &str) -> Result<(), DiskError> {
    let merged = format!("{}{MERGED}", path.strip_suffix(OPEN).unwrap_or(path));
    duplicate::remove(disk, path)?;
    disk.rename(path, &merged)?;
    disk.sync_dir(DIRECTORY)?;
    let (prefix, _) = merged.split_at(merged.len().min(incarnation_prefix_length(&merged)));
    for name in disk.list(DIRECTORY)? {
        let older = format!("{DIRECTORY}/{name}");
        if older.starts_with(prefix) && older.ends_with(MERGED) && older != merged {
            disk.remove(&older)?;
        }
    }
    Ok(())
}

/// Quarantines a journal with an unreadable header, so that an administrator can inspect it. A file too short to hold a
/// change is removed instead. Makes disk calls.
pub(crate) fn quarantine(disk: &dyn Disk, path: &str) -> Result<(), DiskError> {
    duplicate::remove(disk, path)?;
    if disk.open(path, OpenMode::Read)?.len()? > HEADER_ONLY_BYTES_MAX {
        let aside = format!("{}{DAMAGED}", path.strip_suffix(OPEN).unwrap_or(path));
        disk.rename(path, &aside)?;
        tracing::error!(
            path = aside,
            "a survivor-mode journal is corrupt from its start and is quarantined"
        );
    } else {
        disk.remove(path)?;
    }
    disk.sync_dir(DIRECTORY)
}

const OPEN: &str = ".journal";
const MERGED: &str = ".merged";
const DAMAGED: &str = ".damaged";
/// Appended to a journal's name until its creation is complete.
const INCOMPLETE: &str = ".new";
/// An upper bound on the size of a journal that has only its header.
const HEADER_ONLY_BYTES_MAX: u64 = 256;

/// The length of a path's directory, group and incarnation, which end at the second hyphen.
fn incarnation_prefix_length(path: &str) -> usize {
    path.match_indices('-').nth(1).map_or(path.len(), |(at, _)| at + 1)
}

/// A parsed file name.
struct Name {
    path: String,
    fork: u64,
    number: u32,
    suffix: &'static str,
}

/// The journals of a group, the oldest first.
fn list(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<Vec<Name>, DiskError> {
    let names = names(disk)?;
    let prefix = prefix(group, incarnation);
    let parse = |name: &String| {
        let rest = name.strip_prefix(&prefix)?;
        let mut suffixes = [OPEN, MERGED, DAMAGED].into_iter();
        let (numbers, suffix) = suffixes.find_map(|suffix| Some((rest.strip_suffix(suffix)?, suffix)))?;
        let (fork, number) = numbers.split_once('-')?;
        Some(Name {
            path: format!("{DIRECTORY}/{name}"),
            fork: fork.parse().ok()?,
            number: number.parse().ok()?,
            suffix,
        })
    };
    Ok(names.iter().filter_map(parse).collect())
}

impl Journal {
    /// Creates a journal with initial records. On return it is durable. A crash leaves all of the records or no
    /// journal. Makes disk calls.
    pub(crate) fn create(
        disk: &dyn Disk,
        pool: Arc<dyn BlockingPool>,
        header: &Header,
        records: &[Record],
    ) -> Result<Self, DiskError> {
        disk.create_dir_all(DIRECTORY)?;
        remove_incomplete(disk, header.group, header.incarnation)?;
        let path = path(header);
        let incomplete = format!("{path}{INCOMPLETE}");
        let reserve = Reserve::open(disk);
        let mut writer = Chain::new(reserve.with_room(|| disk.open(&incomplete, OpenMode::CreateNew))?);
        writer.reserve = reserve;
        let written = encoded(&path, header)
            .and_then(|bytes| writer.write(&[bytes]))
            .and_then(|()| {
                records.chunks(RECORDS_AT_ONCE).try_for_each(|records| {
                    let payloads: Result<Vec<_>, _> = records.iter().map(|record| encoded(&path, record)).collect();
                    writer.write(&payloads?)
                })
            });
        if let Err(error) = written.and_then(|()| writer.reserve.with_room(|| disk.rename(&incomplete, &path))) {
            // If this fails too, creating the next journal removes the file.
            let _ = disk.remove(&incomplete);
            return Err(error);
        }
        disk.sync_dir(DIRECTORY)?;
        writer.twin = Duplicate::create(disk, &path, &writer)?;
        Ok(Self::new(path, pool, writer))
    }

    fn new(path: String, pool: Arc<dyn BlockingPool>, writer: Chain) -> Self {
        let durable = Durable {
            count: 0,
            end: writer.end,
        };
        Self {
            path,
            pool,
            file: Arc::clone(&writer.file),
            twin: writer.twin.clone(),
            pending: Arc::default(),
            writer: Arc::new(Mutex::new(writer)),
            durable: Arc::new(watch::Sender::new(durable)),
        }
    }

    /// Subscribes to the durable length of the journal.
    pub(crate) fn watch_durable(&self) -> watch::Receiver<Durable> {
        self.durable.subscribe()
    }

    /// Reads a byte range of the file, which must be durable.
    pub(crate) async fn read(&self, range: Range<u64>) -> Result<Vec<u8>, DiskError> {
        let file = Arc::clone(&self.file);
        let read = blocking::run(&*self.pool, move || {
            let mut bytes = vec![0; usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(0)];
            file.read_exact_at(range.start, &mut bytes)?;
            Ok(bytes)
        });
        read.await
    }

    /// Continues a replay until it has `records` records, which must be durable.
    pub(crate) async fn replay(&self, mut replay: Replay, records: u64) -> Result<Replay, DiskError> {
        let mut reader = Chain::new(Arc::clone(&self.file));
        let path = self.path.clone();
        let end = self.durable.borrow().end;
        let twin = self.twin.clone();
        (reader.end, reader.last) = replay.position;
        let read = blocking::run(&*self.pool, move || {
            let mut next = || {
                duplicate::next(twin.as_ref(), &mut reader, end)?.ok_or_else(|| invalid(&path, &"a record is missing"))
            };
            if replay.position.0 == 0 {
                let _header = next()?;
            }
            while replay.records < records {
                let mut record: Record = decoded(&path, &next()?)?;
                record
                    .rows
                    .retain(|row| replay.only.is_none_or(|only| part_of(&row.key) == only));
                replay.changes.add(&record);
                replay.records += 1;
            }
            replay.position = (reader.end, reader.last);
            Ok(replay)
        });
        read.await
    }

    /// Opens a journal and visits its records in order. On return all of them are durable.
    ///
    /// A corrupt record is repaired from the second copy, and is an error if that is corrupt too. Bytes after the last
    /// complete record were never acknowledged, and are truncated. Returns `None` if the header is incomplete. Makes
    /// disk calls.
    pub(crate) fn open(
        disk: &dyn Disk,
        pool: Arc<dyn BlockingPool>,
        path: &str,
        visit: &mut dyn FnMut(Record),
    ) -> Result<Option<(Self, Header)>, DiskError> {
        let file = disk.open(path, OpenMode::Write)?;
        let length = file.len()?;
        let mut writer = Chain::new(file);
        writer.reserve = Reserve::open(disk);
        let mut header: Option<Header> = None;
        let twin = Duplicate::open(disk, path)?;
        while let Some(payload) = duplicate::next(twin.as_ref(), &mut writer, length)? {
            if header.is_none() {
                header = Some(decoded(path, &payload)?);
            } else {
                visit(decoded(path, &payload)?);
            }
        }
        let Some(header) = header else { return Ok(None) };
        if writer.end < length {
            tracing::warn!(
                path,
                from = writer.end,
                "truncating an incomplete record at the end of a survivor-mode journal"
            );
            writer.file.set_len(writer.end)?;
        }
        // The last process may have died between a write and its sync.
        writer.file.sync_data()?;
        disk.sync_dir(DIRECTORY)?;
        writer.twin = Duplicate::create(disk, path, &writer)?;
        Ok(Some((Self::new(path.to_owned(), pool, writer), header)))
    }

    /// Queues a record for writing, in call order. Pass the result to [`Self::wait`] to make it durable.
    pub(crate) fn append(&self, record: &Record) -> Result<u64, DiskError> {
        let payload = encoded(&self.path, record)?;
        let mut pending = self.pending.lock();
        pending.payloads.push(payload);
        pending.count += 1;
        Ok(pending.count)
    }

    /// The number of records appended since the journal was opened.
    pub(crate) fn appended_count(&self) -> u64 {
        self.pending.lock().count
    }

    /// Whether all appended records are durable.
    pub(crate) fn is_durable(&self) -> bool {
        self.durable.borrow().count >= self.appended_count()
    }

    /// Waits until `count` records are durable.
    ///
    /// After a full disk, the next call tries again. After any other failure no more records become durable, and the
    /// node has to stop.
    pub(crate) async fn wait(&self, count: u64) -> Result<(), DiskError> {
        if self.durable.borrow().count >= count {
            return Ok(());
        }
        // Group commit: the caller that gets the lock writes the records of all that wait.
        let mut writer = Arc::clone(&self.writer).lock_owned().await;
        if let Some(error) = &writer.failed {
            return Err(error.clone());
        }
        if self.durable.borrow().count >= count {
            return Ok(());
        }
        let (payloads, all) = {
            let mut pending = self.pending.lock();
            (std::mem::take(&mut pending.payloads), pending.count)
        };
        let durable = Arc::clone(&self.durable);
        let pending = Arc::clone(&self.pending);
        // The job owns the lock and publishes its result, so it completes even if this future is dropped.
        let written = blocking::run(&*self.pool, move || {
            let written = writer.write(&payloads);
            match &written {
                Ok(()) => {
                    let end = writer.end;
                    durable.send_replace(Durable { count: all, end });
                }
                // Queue the records again. The retry writes the same bytes to the same offset, so a partial write does
                // no harm.
                Err(error) if error.kind == DiskErrorKind::Full => {
                    let mut pending = pending.lock();
                    drop(pending.payloads.splice(0..0, payloads));
                }
                Err(error) => writer.failed = Some(error.clone()),
            }
            written
        });
        written.await
    }
}

impl Chain {
    /// Starts at the beginning of a file.
    pub(super) fn new(file: Arc<dyn File>) -> Self {
        Self {
            file,
            end: 0,
            last: [0; 32],
            failed: None,
            twin: None,
            reserve: Reserve::default(),
        }
    }

    /// Appends and syncs records, first in the journal and then in its second copy.
    fn write(&mut self, payloads: &[Vec<u8>]) -> Result<(), DiskError> {
        debug_assert!(self.failed.is_none(), "I30: a failed sync is never retried");
        let (bytes, last) = framed(self.last, payloads);
        self.reserve.with_room(|| self.file.write_at(self.end, &bytes))?;
        self.file.sync_data()?;
        if let Some(twin) = &self.twin {
            twin.write(self.end, &bytes)?;
        }
        self.end += bytes.len() as u64;
        self.last = last;
        Ok(())
    }

    /// Reads the next record's payload and advances. Returns `None` if no valid record follows within `length` bytes.
    pub(super) fn next(&mut self, length: u64) -> Result<Option<Vec<u8>>, DiskError> {
        let left = length.saturating_sub(self.end);
        let mut head = [0; HEADER_BYTES];
        if left < HEADER_BYTES as u64 {
            return Ok(None);
        }
        self.file.read_exact_at(self.end, &mut head)?;
        let Some((size, hash)) = head.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let size = u64::from(u32::from_le_bytes(*size));
        if size == 0 || size > RECORD_BYTES_MAX || size > left - HEADER_BYTES as u64 {
            return Ok(None);
        }
        let mut payload = vec![0; usize::try_from(size).unwrap_or(0)];
        self.file.read_exact_at(self.end + HEADER_BYTES as u64, &mut payload)?;
        let chained = chained(&self.last, &payload);
        if chained.as_slice() != hash {
            return Ok(None);
        }
        self.end += HEADER_BYTES as u64 + size;
        self.last = chained;
        Ok(Some(payload))
    }
}

/// Frames payloads to follow the record with the hash `last`. Also returns the hash of the last new record.
fn framed(mut last: Hash, payloads: &[Vec<u8>]) -> (Vec<u8>, Hash) {
    let mut bytes = Vec::with_capacity(payloads.iter().map(|payload| payload.len() + HEADER_BYTES).sum());
    for payload in payloads {
        last = chained(&last, payload);
        // A record is far below 4 GiB.
        bytes.extend_from_slice(&u32::try_from(payload.len()).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend_from_slice(&last);
        bytes.extend_from_slice(payload);
    }
    (bytes, last)
}

fn chained(last: &Hash, payload: &[u8]) -> Hash {
    let mut hasher = blake3::Hasher::new();
    hasher.update(last);
    hasher.update(payload);
    *hasher.finalize().as_bytes()
}

fn encoded<T: Serialize>(path: &str, value: &T) -> Result<Vec<u8>, DiskError> {
    codec::encode(VERSION, value, RECORD_BYTES_MAX).map_err(|error| invalid(path, &error))
}

/// Decodes a payload: a [`Header`] for the first record, and a [`Record`] for every other.
pub(super) fn decoded<T: DeserializeOwned>(path: &str, payload: &[u8]) -> Result<T, DiskError> {
    codec::decode(VERSION, payload, RECORD_BYTES_MAX).map_err(|error| invalid(path, &error))
}

pub(super) fn invalid(path: &str, error: &dyn std::fmt::Display) -> DiskError {
    DiskError::new(DiskErrorKind::Other, path, error.to_string())
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn a_journal_keeps_its_bytes() {
        fixtures::v1!().check::<Header>("journal-header", VERSION);
        fixtures::v1!().check::<Record>("journal-record", VERSION);
        let (bytes, _) = framed([1; 32], &[b"first".to_vec(), b"second".to_vec()]);
        fixtures::v1!().check_bytes("journal", "chain", &bytes);
    }
}
