//! Files of snapshots: `snapshots/<group>-<incarnation>-<term>-<index>.snap` in the data directory.
//!
//! ```text
//! "EVERSNAP" | header length (4) | header (codec) | { key length (4) | value length (4) | key | value }
//!            | FFFFFFFF | number of rows (8) | BLAKE3 of everything before it (32)
//! ```
//! Numbers are little-endian; rows are in ascending order of their logical keys. A file gets its name only when it is durable
//! under a temporary one; whoever made it then reads it back, and only a file that was read back may let the log be purged.
//!
//! Not here: where rows come from and go to; sending files to other nodes ([`crate::transfer`]).

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use core_types::codec;
use core_types::{Disk, DiskError, DiskErrorKind, File, GroupId, Incarnation, OpenMode};
use serde::{Deserialize, Serialize};

use crate::compaction::{SMALL_SNAPSHOT_BYTES, Transfers};
use crate::generation::Rows;
use crate::log::GroupKey;
use crate::types::{LogId, SnapshotMeta};

/// Where the files are.
pub(crate) const DIRECTORY: &str = "snapshots";
const MAGIC: &[u8; 8] = b"EVERSNAP";
const HEADER_VERSION: u8 = 1;
/// Octets of a header: a membership of all replicas there can be is far below.
const HEADER_BYTES_MAX: u32 = 64 * 1024;
/// Octets of one key or value.
const FIELD_BYTES_MAX: u32 = 16 * 1024 * 1024;
const END_OF_ROWS: u32 = u32::MAX;
const BUFFER_BYTES: usize = 256 * 1024;
const BEHIND_VERSION: u8 = 2;
/// Octets of a note.
const BEHIND_BYTES_MAX: u64 = 64;
/// Octets of the reason in a mark.
const REASON_BYTES_MAX: u64 = 4096;

/// Whose state a file holds, and as of when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) group: GroupId,
    pub(crate) incarnation: Incarnation,
    pub(crate) meta: SnapshotMeta,
}

/// A snapshot that was whole when it was last verified. The open file keeps its bytes readable even after it is replaced.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    pub(crate) path: String,
    pub(crate) header: Header,
    /// Octets of the file.
    pub(crate) length: u64,
    /// The BLAKE3 at its end, which is also how a transfer of it is named.
    pub(crate) hash: [u8; 32],
    pub(crate) file: Arc<dyn File>,
    /// Its bytes are not those any more that were verified. Clones of it learn that, too.
    is_corrupt: Arc<AtomicBool>,
    pub(crate) transfers: Arc<Transfers>,
}

impl SnapshotFile {
    /// Looks at the bytes again, after somebody could not do with them. One that is corrupt, or that the disk does not give, is of
    /// no use to any other replica, and another has to be made.
    pub(crate) fn check_again(&self) {
        if let Err(error) = verify_open(&self.path, Arc::clone(&self.file)) {
            tracing::error!(path = self.path, error = %error, "a snapshot is corrupt and will be rebuilt");
            self.is_corrupt.store(true, Ordering::Release);
        }
    }

    pub(crate) fn is_corrupt(&self) -> bool {
        self.is_corrupt.load(Ordering::Acquire)
    }
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} bytes)", self.path, self.length)
    }
}

/// The name of the snapshot at a log id.
pub(crate) fn path_of(header: &Header) -> String {
    let (term, index) = header
        .meta
        .last_log_id
        .as_ref()
        .map_or((0, 0), |id| (id.leader_id.term, id.index));
    format!(
        "{DIRECTORY}/{}-{}-{term}-{index}.snap",
        header.group, header.incarnation
    )
}

/// The replicas that have a snapshot file.
pub(crate) fn replicas(disk: &dyn Disk) -> Result<BTreeSet<GroupKey>, DiskError> {
    let replica_of = |name: &String| {
        let mut numbers = name.strip_suffix(".snap")?.split('-');
        Some(GroupKey {
            group: GroupId(numbers.next()?.parse().ok()?),
            incarnation: Incarnation(numbers.next()?.parse().ok()?),
        })
    };
    match disk.list(DIRECTORY) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(BTreeSet::new()),
        listed => Ok(listed?.iter().filter_map(replica_of).collect()),
    }
}

/// Writes a new snapshot under a temporary name.
pub(crate) struct Writer {
    disk: Arc<dyn Disk>,
    header: Header,
    temporary: String,
    file: Arc<dyn File>,
    buffer: Vec<u8>,
    written: u64,
    hasher: blake3::Hasher,
    rows: u64,
    is_published: bool,
}

impl Drop for Writer {
    /// A file that was given up, on a full disk above all, leaves nothing.
    fn drop(&mut self) {
        if !self.is_published && self.disk.remove(&self.temporary).is_err() {
            tracing::warn!(
                path = self.temporary,
                "cannot delete an incomplete snapshot; it stays until the next start"
            );
        }
    }
}

impl Writer {
    pub(crate) fn create(disk: Arc<dyn Disk>, header: Header) -> Result<Self, DiskError> {
        disk.create_dir_all(DIRECTORY)?;
        let temporary = format!("{}.tmp", path_of(&header));
        let encoded = codec::encode(HEADER_VERSION, &header, u64::from(HEADER_BYTES_MAX) - 1)
            .map_err(|error| DiskError::new(DiskErrorKind::Other, &temporary, error.to_string()))?;
        let file = disk.open(&temporary, OpenMode::CreateOrOpen)?;
        let mut writer = Self {
            disk,
            header,
            temporary,
            file,
            buffer: MAGIC.to_vec(),
            written: 0,
            hasher: blake3::Hasher::new(),
            rows: 0,
            is_published: false,
        };
        // The limit above is far below 2^32.
        writer
            .buffer
            .extend_from_slice(&u32::try_from(encoded.len()).unwrap_or(END_OF_ROWS).to_le_bytes());
        writer.buffer.extend_from_slice(&encoded);
        writer.file.set_len(0)?;
        Ok(writer)
    }

    pub(crate) fn add(&mut self, rows: &[(Vec<u8>, Vec<u8>)]) -> Result<(), DiskError> {
        for (key, value) in rows {
            for part in [key, value] {
                let length = u32::try_from(part.len())
                    .ok()
                    .filter(|length| *length <= FIELD_BYTES_MAX)
                    .ok_or_else(|| DiskError::new(DiskErrorKind::Other, &self.temporary, "a row is too large"))?;
                self.buffer.extend_from_slice(&length.to_le_bytes());
            }
            self.buffer.extend_from_slice(key);
            self.buffer.extend_from_slice(value);
            self.rows += 1;
            if self.buffer.len() >= BUFFER_BYTES {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Ends the file and makes it durable, not under its name yet.
    pub(crate) fn seal(&mut self) -> Result<(), DiskError> {
        self.buffer.extend_from_slice(&END_OF_ROWS.to_le_bytes());
        self.buffer.extend_from_slice(&self.rows.to_le_bytes());
        self.flush()?;
        let hash = *self.hasher.finalize().as_bytes();
        self.file.write_at(self.written, &hash)?;
        self.file.sync_data()
    }

    /// Gives a sealed file its name, durably; returns the name. It is to be verified before it is relied on.
    pub(crate) fn publish(mut self) -> Result<String, DiskError> {
        let path = path_of(&self.header);
        publish(&*self.disk, &self.temporary, &path)?;
        self.is_published = true;
        Ok(path)
    }

    fn flush(&mut self) -> Result<(), DiskError> {
        self.hasher.update(&self.buffer);
        self.file.write_at(self.written, &self.buffer)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

/// Gives a durable file its name, durably.
pub(crate) fn publish(disk: &dyn Disk, temporary: &str, path: &str) -> Result<(), DiskError> {
    disk.rename(temporary, path)?;
    disk.sync_dir(DIRECTORY)
}

/// Reads a whole file and checks its structure and its hash.
///
/// # Errors
/// `Damaged` (`UnexpectedEnd` where it is very short) for a file that is not a whole snapshot; others say nothing of it.
pub(crate) fn verify(disk: &dyn Disk, path: &str) -> Result<SnapshotFile, DiskError> {
    verify_open(path, disk.open(path, OpenMode::Read)?)
}

fn verify_open(path: &str, file: Arc<dyn File>) -> Result<SnapshotFile, DiskError> {
    let mut reader = RowReader::open(path, Arc::clone(&file))?;
    while reader.next_row()?.is_some() {}
    let Some(hash) = reader.verified else {
        return Err(reader.damaged("the rows are incomplete"));
    };
    Ok(SnapshotFile {
        path: path.to_owned(),
        header: reader.header,
        length: reader.offset,
        hash,
        file,
        is_corrupt: Arc::default(),
        transfers: Arc::default(),
    })
}

/// Opens a large snapshot by its header and the hash at its end, if the index has all that it holds.
///
/// Nothing is read from such a file unless it is sent or installed, which verifies it. So does the scrub. Reading every
/// snapshot would make the start cost by the store.
fn open_if_not_needed(disk: &dyn Disk, path: &str, applied: Option<LogId>) -> Option<SnapshotFile> {
    let file = applied.and_then(|_| disk.open(path, OpenMode::Read).ok())?;
    let length = file.len().ok().filter(|length| *length > SMALL_SNAPSHOT_BYTES)?;
    let header = RowReader::open(path, Arc::clone(&file)).ok()?.header;
    let mut hash = [0; 32];
    file.read_exact_at(length - hash.len() as u64, &mut hash).ok()?;
    (header.meta.last_log_id <= applied && path_of(&header) == path).then(|| SnapshotFile {
        path: path.to_owned(),
        header,
        length,
        hash,
        file,
        is_corrupt: Arc::default(),
        transfers: Arc::default(),
    })
}

/// The snapshots of a group that were found.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// The newest whole one.
    pub(crate) newest: Option<SnapshotFile>,
    /// Why a newer one could not be read, this time.
    pub(crate) unread: Option<DiskError>,
}

/// The newest whole snapshot of a group. Unfinished and damaged files and older snapshots are removed; one that the disk, or a
/// system that is short of something, does not give just now is neither: it may be all that there is of the group here.
///
/// `applied` is how far the index goes. With `None`, the file is verified in any case.
pub(crate) fn load_newest(
    disk: &dyn Disk,
    group: GroupId,
    incarnation: Incarnation,
    applied: Option<LogId>,
) -> Result<Found, DiskError> {
    let names = match disk.list(DIRECTORY) {
        Ok(names) => names,
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(Found::default()),
        Err(error) => return Err(error),
    };
    let prefix = format!("{group}-{incarnation}-");
    let mut found: Vec<((u64, u64), String)> = Vec::new();
    for name in names.into_iter().filter(|name| name.starts_with(&prefix)) {
        let path = format!("{DIRECTORY}/{name}");
        match name
            .strip_prefix(&prefix)
            .and_then(|rest| rest.strip_suffix(".snap"))
            .and_then(|rest| {
                let (term, index) = rest.split_once('-')?;
                Some((index.parse().ok()?, term.parse().ok()?))
            }) {
            Some(place) => found.push((place, path)),
            None => disk.remove(&path)?,
        }
    }
    if let [(_, path)] = found.as_slice()
        && let newest @ Some(_) = open_if_not_needed(disk, path, applied)
    {
        return Ok(Found { newest, unread: None });
    }
    found.sort();
    let (mut newest, mut unread) = (None, None);
    for (_, path) in found.into_iter().rev() {
        if newest.is_some() {
            disk.remove(&path)?;
            continue;
        }
        match verify(disk, &path) {
            Ok(file) if file.header.group == group && file.header.incarnation == incarnation => newest = Some(file),
            Ok(_) => disk.remove(&path)?,
            Err(error) if matches!(error.kind, DiskErrorKind::Damaged | DiskErrorKind::UnexpectedEnd) => {
                tracing::error!(path, error = %error, "corrupt snapshot removed");
                disk.remove(&path)?;
            }
            Err(error) => {
                tracing::warn!(path, error = %error, "cannot read a snapshot; keeping it");
                unread.get_or_insert(error);
            }
        }
    }
    Ok(Found { newest, unread })
}

/// The mark of a replica that must not take part any more before it was taken out of its group.
pub(crate) fn mark_path(group: GroupId, incarnation: Incarnation) -> String {
    format!("{DIRECTORY}/{group}-{incarnation}.repair")
}

/// Sets that mark, durably, with the reason; the first reason stays.
pub(crate) fn mark(disk: &dyn Disk, group: GroupId, incarnation: Incarnation, reason: &str) -> Result<(), DiskError> {
    disk.create_dir_all(DIRECTORY)?;
    let file = disk.open(&mark_path(group, incarnation), OpenMode::CreateOrOpen)?;
    if file.is_empty()? {
        file.write_at(0, reason.as_bytes())?;
    }
    file.sync_data()?;
    disk.sync_dir(DIRECTORY)
}

/// Sets that mark or replaces its reason, atomically.
pub(crate) fn replace_mark(
    disk: &dyn Disk,
    group: GroupId,
    incarnation: Incarnation,
    reason: &str,
) -> Result<(), DiskError> {
    replace(disk, &mark_path(group, incarnation), reason.as_bytes())
}

/// The reason in that mark, if it is set.
pub(crate) fn marked(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<Option<String>, DiskError> {
    let file = match disk.open(&mark_path(group, incarnation), OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut bytes = vec![0; usize::try_from(file.len()?.min(REASON_BYTES_MAX)).unwrap_or(0)];
    file.read_exact_at(0, &mut bytes)?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

/// The note that everything of an ended incarnation's replica is merged, so that its removal has begun.
fn merged_path(group: GroupId, incarnation: Incarnation) -> String {
    format!("{DIRECTORY}/{group}-{incarnation}.merged")
}

/// Writes that note durably.
pub(crate) fn note_merged(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    disk.create_dir_all(DIRECTORY)?;
    let file = disk.open(&merged_path(group, incarnation), OpenMode::CreateOrOpen)?;
    file.sync_data()?;
    disk.sync_dir(DIRECTORY)
}

/// Whether that note exists.
pub(crate) fn is_merged(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<bool, DiskError> {
    match disk.open(&merged_path(group, incarnation), OpenMode::Read) {
        Ok(_) => Ok(true),
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Removes that note.
pub(crate) fn forget_merged(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    disk.remove(&merged_path(group, incarnation))?;
    disk.sync_dir(DIRECTORY)
}

/// The note of a replica that is rebuilt: up to which entry it was taken out of the group.
fn behind_path(group: GroupId, incarnation: Incarnation) -> String {
    format!("{DIRECTORY}/{group}-{incarnation}.behind")
}

/// Notes, durably, that a replica is not to elect before it has applied the entry of this index.
pub(crate) fn note_behind(
    disk: &dyn Disk,
    group: GroupId,
    incarnation: Incarnation,
    index: u64,
) -> Result<(), DiskError> {
    let path = behind_path(group, incarnation);
    let bytes = codec::encode(BEHIND_VERSION, &(index, checksum_of(index)), BEHIND_BYTES_MAX)
        .map_err(|error| DiskError::new(DiskErrorKind::Other, &path, error.to_string()))?;
    replace(disk, &path, &bytes)
}

fn replace(disk: &dyn Disk, path: &str, bytes: &[u8]) -> Result<(), DiskError> {
    let temporary = format!("{path}.tmp");
    disk.create_dir_all(DIRECTORY)?;
    let file = disk.open(&temporary, OpenMode::CreateOrOpen)?;
    file.set_len(0)?;
    file.write_at(0, bytes)?;
    file.sync_data()?;
    publish(disk, &temporary, path)
}

/// A bit that flipped would have the replica elect too early, or never answer.
fn checksum_of(index: u64) -> u32 {
    crc32c::crc32c(&index.to_le_bytes())
}

/// The file that records the log index of a replica's removal is corrupt.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}, which records the log index of the replica's removal, is corrupt: {detail}")]
pub(crate) struct CorruptRemovalIndex {
    path: String,
    detail: String,
}

/// The index that [`note_behind`] has recorded, if there is such a file.
pub(crate) fn noted_behind(
    disk: &dyn Disk,
    group: GroupId,
    incarnation: Incarnation,
) -> Result<Option<Result<u64, CorruptRemovalIndex>>, DiskError> {
    let path = behind_path(group, incarnation);
    let file = match disk.open(&path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut bytes = vec![0; usize::try_from(file.len()?.min(BEHIND_BYTES_MAX)).unwrap_or(0)];
    file.read_exact_at(0, &mut bytes)?;
    let damaged = |why: &dyn fmt::Display| CorruptRemovalIndex {
        path: path.clone(),
        detail: why.to_string(),
    };
    // The version before had no checksum.
    if let Ok(index) = codec::decode::<u64>(1, &bytes, BEHIND_BYTES_MAX) {
        return Ok(Some(Ok(index)));
    }
    Ok(Some(
        match codec::decode::<(u64, u32)>(BEHIND_VERSION, &bytes, BEHIND_BYTES_MAX) {
            Ok((index, checksum)) if checksum == checksum_of(index) => Ok(index),
            Ok(_) => Err(damaged(&"checksum mismatch")),
            Err(error) => Err(damaged(&error)),
        },
    ))
}

/// Removes that note, if there is one.
pub(crate) fn forget_behind(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    match disk.remove(&behind_path(group, incarnation)) {
        Ok(()) => disk.sync_dir(DIRECTORY),
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Removes the snapshots of a group, whole or not.
pub(crate) fn remove_all(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    let names = match disk.list(DIRECTORY) {
        Ok(names) => names,
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let prefix = format!("{group}-{incarnation}-");
    for name in names.into_iter().filter(|name| name.starts_with(&prefix)) {
        disk.remove(&format!("{DIRECTORY}/{name}"))?;
    }
    disk.sync_dir(DIRECTORY)
}

/// Removes the mark, if there is one. Nothing of the replica that it warns of is left.
pub(crate) fn unmark(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    match disk.remove(&mark_path(group, incarnation)) {
        Ok(()) => disk.sync_dir(DIRECTORY),
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

type KeyAndValue<'a> = (&'a [u8], &'a [u8]);

/// Reads the rows of a file from its beginning.
pub(crate) struct RowReader {
    path: String,
    file: Arc<dyn File>,
    pub(crate) header: Header,
    /// Where the next bytes are read from the file.
    offset: u64,
    buffer: Vec<u8>,
    /// Up to where `buffer` is used. That part is hashed when it is dropped: BLAKE3 is far faster on large pieces.
    used: usize,
    hasher: blake3::Hasher,
    rows: u64,
    /// The file's hash, once its end was reached and everything agreed.
    verified: Option<[u8; 32]>,
}

impl RowReader {
    pub(crate) fn open(path: &str, file: Arc<dyn File>) -> Result<Self, DiskError> {
        let damaged = |what: &str| damaged(path, what);
        let mut start = [0; 12];
        file.read_exact_at(0, &mut start)?;
        let (magic, length) = start.split_at(MAGIC.len());
        let length = length.try_into().map(u32::from_le_bytes).unwrap_or_default();
        if magic != MAGIC || length > HEADER_BYTES_MAX {
            return Err(damaged("header"));
        }
        let mut encoded = vec![0; length as usize];
        file.read_exact_at(start.len() as u64, &mut encoded)?;
        let header = codec::decode(HEADER_VERSION, &encoded, u64::from(HEADER_BYTES_MAX))
            .map_err(|error| damaged(&error.to_string()))?;
        let mut hasher = blake3::Hasher::new();
        hasher.update(&start);
        hasher.update(&encoded);
        Ok(Self {
            path: path.to_owned(),
            file,
            header,
            offset: start.len() as u64 + u64::from(length),
            buffer: Vec::new(),
            used: 0,
            hasher,
            rows: 0,
            verified: None,
        })
    }

    /// The next rows, about `bytes` octets of them; none at the end, and only if the whole file agreed with its hash.
    pub(crate) fn next_rows(&mut self, bytes: usize) -> Result<Rows, DiskError> {
        let mut rows = Vec::new();
        let mut taken = 0;
        while taken < bytes
            && let Some((key, value)) = self.next_row()?
        {
            taken += key.len() + value.len() + 8;
            rows.push((key.to_vec(), value.to_vec()));
        }
        Ok(rows)
    }

    fn next_row(&mut self) -> Result<Option<KeyAndValue<'_>>, DiskError> {
        if self.verified.is_some() {
            return Ok(None);
        }
        let key_length = self.number()?;
        if key_length == END_OF_ROWS {
            return self.end().map(|()| None);
        }
        let value_length = self.number()?;
        if key_length > FIELD_BYTES_MAX || value_length > FIELD_BYTES_MAX {
            return Err(self.damaged("length of a row"));
        }
        self.rows += 1;
        let row = self.take(key_length as usize + value_length as usize)?;
        Ok(row.split_at_checked(key_length as usize))
    }

    fn end(&mut self) -> Result<(), DiskError> {
        let count = self.rows.to_le_bytes();
        if self.take(count.len())? != count {
            return Err(self.damaged("number of rows"));
        }
        self.hash_used();
        let computed = *self.hasher.finalize().as_bytes();
        if self.take(computed.len())? != computed {
            return Err(self.damaged("hash"));
        }
        if self.used != self.buffer.len() || self.file.len()? != self.offset {
            return Err(self.damaged("trailing bytes"));
        }
        self.verified = Some(computed);
        Ok(())
    }

    fn number(&mut self) -> Result<u32, DiskError> {
        Ok(self.take(4)?.try_into().map(u32::from_le_bytes).unwrap_or_default())
    }

    fn take(&mut self, count: usize) -> Result<&[u8], DiskError> {
        while self.buffer.len() - self.used < count {
            self.hash_used();
            let old = self.buffer.len();
            self.buffer.resize(old + BUFFER_BYTES, 0);
            let got = self
                .file
                .read_at(self.offset, self.buffer.get_mut(old..).unwrap_or_default())?;
            self.buffer.truncate(old + got);
            self.offset += got as u64;
            if got == 0 {
                return Err(self.damaged("unexpected end of file"));
            }
        }
        self.used += count;
        Ok(self.buffer.get(self.used - count..self.used).unwrap_or_default())
    }

    fn hash_used(&mut self) {
        self.hasher.update(self.buffer.drain(..self.used).as_slice());
        self.used = 0;
    }

    fn damaged(&self, what: &str) -> DiskError {
        damaged(&self.path, what)
    }
}

/// Bytes that were read are wrong.
fn damaged(path: &str, what: &str) -> DiskError {
    DiskError::new(DiskErrorKind::Damaged, path, format!("corrupt snapshot: {what}"))
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod format_tests {
    use super::*;

    fn check_file(disk: &dyn Disk, label: &str, path: &str) {
        let file = disk.open(path, OpenMode::Read).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        file.read_exact_at(0, &mut bytes).unwrap();
        fixtures::v1!().check_bytes("snapshot-files", label, &bytes);
    }

    #[test]
    fn files_keep_their_names_and_bytes() {
        fixtures::v1!().check::<Header>("snapshot-header", HEADER_VERSION);
        let (disk, group, incarnation) = (Arc::new(platform::FaultyDisk::new()), GroupId(1), Incarnation(2));
        let meta = SnapshotMeta {
            last_log_id: Some(crate::types::log_id(3, 4)),
            ..SnapshotMeta::default()
        };
        let header = Header {
            group,
            incarnation,
            meta,
        };
        let mut writer = Writer::create(disk.clone(), header.clone()).unwrap();
        writer.add(&[(b"key".to_vec(), b"value".to_vec())]).unwrap();
        writer.seal().unwrap();
        let path = writer.publish().unwrap();
        check_file(&*disk, "snapshot", "snapshots/1-2-3-4.snap");
        assert_eq!(verify(&*disk, &path).unwrap().header, header);

        note_behind(&*disk, group, incarnation, 5).unwrap();
        check_file(&*disk, "behind", "snapshots/1-2.behind");
        assert_eq!(noted_behind(&*disk, group, incarnation).unwrap(), Some(Ok(5)));
    }
}
