//! Journal replicas: this node's copies of other survivors' island journals, one `.copy` file each.
//!
//! Invariants:
//!
//! - A replica is a byte-for-byte prefix of its journal. Each record is verified by the journal's hash chain, and
//!   bytes that do not continue the replica are rejected.
//! - Bytes are durable before the survivor is told of them.
//!
//! Every reply gives the replica's length, so shipping resumes at the right offset after a disconnect or restart.
//!
//! Not here: sending ([`super::shipping`]); merging a lost survivor's island ([`super::replica_merge`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use core_types::limits::CHUNK_BYTES;
use core_types::{BlobId, BlockingPool, Disk, DiskError, DiskErrorKind, GroupId, OpenMode};
use state::change_count::ChangeCount;
use tokio::sync::{Mutex, MutexGuard};

use super::journal::{Chain, DIRECTORY, Header, Record, decoded, invalid};
use crate::blocking;

/// The journal replicas on this node.
pub(crate) struct JournalReplicas {
    disk: Arc<dyn Disk>,
    pool: Arc<dyn BlockingPool>,
    /// The replicas by path. `None` until the folder has been scanned.
    known: Mutex<Option<BTreeMap<String, SharedJournalReplica>>>,
    /// The scan is done and there are no replicas. This spares idle groups the lock.
    is_empty: AtomicBool,
    /// How many files were unreadable in the scan.
    unreadable_count: AtomicU64,
}

/// A journal replica behind its lock.
pub(crate) type SharedJournalReplica = Arc<Mutex<JournalReplica>>;

/// One open journal replica.
pub(crate) struct JournalReplica {
    pub(crate) header: Header,
    pub(crate) path: String,
    /// The position after the last complete record.
    writer: Chain,
    /// The bytes received. It can exceed `writer.end`, because a large record arrives in pieces.
    length: u64,
    /// The number of complete records, without the header.
    pub(crate) records: u64,
    /// The blobs of the records up to here have been dealt with: see [`JournalReplicas::acknowledge_blobs`].
    acknowledged: Position,
    /// The file was removed, so nothing may be appended.
    is_closed: bool,
}

/// A position between two records of a journal replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) end: u64,
    last: [u8; 32],
}

/// The new blobs that a run of records in a journal replica refers to.
#[derive(Clone, Debug)]
pub struct ReplicatedBlobs {
    /// The blobs.
    pub blobs: Vec<BlobId>,
    path: String,
    acknowledged: Position,
}

fn path(header: &Header) -> String {
    let Header {
        group,
        incarnation,
        island,
        ..
    } = header;
    format!(
        "{DIRECTORY}/{:0>8}-{incarnation}-{:0>20}-{:0>8}-{}{COPY}",
        group.0, island.fork, island.number, island.replica
    )
}

const COPY: &str = ".copy";

impl JournalReplicas {
    pub(crate) fn new(disk: Arc<dyn Disk>, pool: Arc<dyn BlockingPool>) -> Self {
        Self {
            disk,
            pool,
            known: Mutex::default(),
            is_empty: AtomicBool::new(false),
            unreadable_count: AtomicU64::new(0),
        }
    }

    /// How many journal replicas cannot be read.
    pub(crate) fn unreadable_count(&self) -> u64 {
        self.unreadable_count.load(Ordering::Relaxed)
    }

    /// Appends bytes of a survivor's journal at `offset`, and returns the replica's durable length. `is_whole` means
    /// that the bytes end at a record boundary.
    pub(crate) async fn append(
        &self,
        header: &Header,
        offset: u64,
        bytes: bytes::Bytes,
        is_whole: bool,
    ) -> Result<u64, DiskError> {
        let copy = self.find_or_create(header).await?;
        let mut copy = copy.lock_owned().await;
        // The job owns the lock, so it completes even if this future is dropped.
        blocking::run(&*self.pool, move || copy.append(offset, &bytes, is_whole)).await
    }

    /// The journal replicas of one group, or of all groups.
    pub(crate) async fn list(&self, group: Option<GroupId>) -> Result<Vec<(Header, SharedJournalReplica)>, DiskError> {
        if self.is_empty.load(Ordering::Acquire) {
            return Ok(Vec::new());
        }
        let known = self.lock_loaded().await?;
        let copies: Vec<SharedJournalReplica> = known.iter().flat_map(|known| known.values().cloned()).collect();
        drop(known);
        let mut found = Vec::new();
        for copy in copies {
            let header = copy.lock().await.header;
            if group.is_none_or(|group| header.group == group) {
                found.push((header, copy));
            }
        }
        Ok(found)
    }

    /// The replica of an island's journal, if this node has one.
    pub(crate) async fn find(&self, header: &Header) -> Result<Option<SharedJournalReplica>, DiskError> {
        let known = self.lock_loaded().await?;
        Ok(known.as_ref().and_then(|known| known.get(&path(header)).cloned()))
    }

    /// The number of records in the replica of an island's journal.
    pub(crate) async fn record_count(&self, header: &Header) -> Result<Option<u64>, DiskError> {
        let copy = self.find(header).await?;
        Ok(match copy {
            Some(copy) => Some(copy.lock().await.records),
            None => None,
        })
    }

    /// Counts the changes in a journal replica, as far as it can be read.
    pub(crate) async fn count_changes(&self, copy: &SharedJournalReplica) -> ChangeCount {
        let mut count = ChangeCount::default();
        let mut position = Position::default();
        loop {
            let held = Arc::clone(copy).lock_owned().await;
            match blocking::run(&*self.pool, move || held.read(position)).await {
                Ok((records, next)) if next != position => {
                    for record in records {
                        count.add(record.keys());
                    }
                    position = next;
                }
                _ => return count,
            }
        }
    }

    /// Removes a journal replica, unless it has grown beyond the `committed` records that were merged.
    pub(crate) async fn remove(&self, header: &Header, committed: u64) -> Result<(), DiskError> {
        let mut known = self.lock_loaded().await?;
        let path = path(header);
        let Some(copies) = known.as_mut() else { return Ok(()) };
        let Some(copy) = copies.get(&path).cloned() else {
            return Ok(());
        };
        let mut copy = copy.lock().await;
        if copy.records > committed {
            return Ok(());
        }
        copy.is_closed = true;
        copies.remove(&path);
        let disk = Arc::clone(&self.disk);
        let removed = blocking::run(&*self.pool, move || {
            disk.remove(&path)?;
            disk.sync_dir(DIRECTORY)
        });
        removed.await?;
        self.is_empty.store(copies.is_empty(), Ordering::Release);
        Ok(())
    }

    /// The next batch of unacknowledged blobs from each journal replica.
    pub(crate) async fn blobs(&self) -> Result<Vec<ReplicatedBlobs>, DiskError> {
        let mut found = Vec::new();
        for (_, copy) in self.list(None).await? {
            let copy = copy.lock_owned().await;
            let read = blocking::run(&*self.pool, move || copy.blobs()).await?;
            found.extend(read);
        }
        Ok(found)
    }

    /// Records that these blobs are stored here or tracked elsewhere, so that [`Self::blobs`] moves on.
    pub(crate) async fn acknowledge_blobs(&self, blobs: &ReplicatedBlobs) -> Result<(), DiskError> {
        let copy = self
            .lock_loaded()
            .await?
            .as_ref()
            .and_then(|known| known.get(&blobs.path).cloned());
        if let Some(copy) = copy {
            copy.lock().await.acknowledged = blobs.acknowledged;
        }
        Ok(())
    }

    async fn find_or_create(&self, header: &Header) -> Result<SharedJournalReplica, DiskError> {
        let mut known = self.lock_loaded().await?;
        let copies = known.get_or_insert_default();
        let path = path(header);
        if let Some(copy) = copies.get(&path) {
            return Ok(Arc::clone(copy));
        }
        let disk = Arc::clone(&self.disk);
        let header = *header;
        let name = path.clone();
        let created = blocking::run(&*self.pool, move || {
            disk.create_dir_all(DIRECTORY)?;
            let file = disk.open(&name, OpenMode::CreateNew)?;
            disk.sync_dir(DIRECTORY)?;
            Ok(JournalReplica::new(header, name, Chain::new(file)))
        });
        let copy = Arc::new(Mutex::new(created.await?));
        copies.insert(path, Arc::clone(&copy));
        self.is_empty.store(false, Ordering::Release);
        Ok(copy)
    }

    /// Locks the map of replicas. The first call fills it from the disk.
    async fn lock_loaded(&self) -> Result<MutexGuard<'_, Option<BTreeMap<String, SharedJournalReplica>>>, DiskError> {
        let mut known = self.known.lock().await;
        if known.is_none() {
            let disk = Arc::clone(&self.disk);
            let (found, unreadable_count) = blocking::run(&*self.pool, move || scan(&*disk)).await?;
            self.unreadable_count.store(unreadable_count, Ordering::Relaxed);
            let copies = found
                .into_iter()
                .map(|held| (held.path.clone(), Arc::new(Mutex::new(held))));
            let copies: BTreeMap<_, _> = copies.collect();
            self.is_empty.store(copies.is_empty(), Ordering::Release);
            *known = Some(copies);
        }
        Ok(known)
    }
}

/// Opens the journal replicas on the disk, and counts those that are unreadable. Makes disk calls.
fn scan(disk: &dyn Disk) -> Result<(Vec<JournalReplica>, u64), DiskError> {
    let names = match disk.list(DIRECTORY) {
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok((Vec::new(), 0)),
        names => names?,
    };
    let mut found = Vec::new();
    let mut unreadable_count = 0;
    for name in names.iter().filter(|name| name.ends_with(COPY)) {
        let name = format!("{DIRECTORY}/{name}");
        match JournalReplica::open(disk, &name) {
            Ok(Some(copy)) => found.push(copy),
            // Without a complete header it holds no acknowledged change.
            Ok(None) => {
                disk.remove(&name)?;
                disk.sync_dir(DIRECTORY)?;
            }
            Err(error) if error.kind == DiskErrorKind::SyncFailed => return Err(error),
            Err(error) => {
                unreadable_count += 1;
                tracing::error!(
                    path = name,
                    %error,
                    "cannot read the replica of another node's survivor-mode journal; leaving it unchanged"
                );
            }
        }
    }
    Ok((found, unreadable_count))
}

impl JournalReplica {
    fn new(header: Header, path: String, writer: Chain) -> Self {
        Self {
            header,
            path,
            length: writer.end,
            writer,
            records: 0,
            acknowledged: Position::default(),
            is_closed: false,
        }
    }

    /// Returns `None` if the header is incomplete. Makes disk calls.
    fn open(disk: &dyn Disk, path: &str) -> Result<Option<Self>, DiskError> {
        let file = disk.open(path, OpenMode::Write)?;
        let length = file.len()?;
        let mut writer = Chain::new(file);
        let Some(first) = writer.next(length)? else {
            return Ok(None);
        };
        let mut held = Self::new(decoded(path, &first)?, path.to_owned(), writer);
        while held.writer.next(length)?.is_some() {
            held.records += 1;
        }
        held.truncate_partial_record()?;
        Ok(Some(held))
    }

    /// Discards the bytes after the last complete record. Makes disk calls.
    pub(super) fn truncate_partial_record(&mut self) -> Result<(), DiskError> {
        self.length = self.writer.end;
        self.writer.file.set_len(self.length)?;
        self.writer.file.sync_data()
    }

    /// See [`JournalReplicas::append`]. Makes disk calls.
    fn append(&mut self, offset: u64, bytes: &[u8], is_whole: bool) -> Result<u64, DiskError> {
        if self.is_closed {
            return Err(invalid(&self.path, &"the journal replica was removed"));
        }
        if let Some(failed) = &self.writer.failed {
            return Err(failed.clone());
        }
        if offset != self.length || bytes.is_empty() {
            return Ok(self.length);
        }
        let file = Arc::clone(&self.writer.file);
        // After a failed write the survivor sends the same bytes for the same offset again.
        file.write_at(offset, bytes)?;
        if let Err(error) = file.sync_data() {
            self.writer.failed = Some(error.clone());
            return Err(error);
        }
        self.length += bytes.len() as u64;
        // Verify the records that are complete now. The first must be this island's header.
        loop {
            let is_first = self.writer.end == 0;
            let before = (self.writer.end, self.writer.last);
            let Some(payload) = self.writer.next(self.length)? else {
                break;
            };
            if !is_first {
                self.records += 1;
            } else if decoded::<Header>(&self.path, &payload)? != self.header {
                (self.writer.end, self.writer.last) = before;
                break;
            }
        }
        if is_whole && self.writer.end != self.length {
            // The bytes should have completed a record, so they do not continue the hash chain.
            self.truncate_partial_record()?;
        }
        debug_assert!(
            self.writer.end <= self.length,
            "I02: only durable records count as replicated"
        );
        Ok(self.length)
    }

    /// Reads about one chunk of records, and returns the position after them. Makes disk calls.
    pub(super) fn read(&self, from: Position) -> Result<(Vec<Record>, Position), DiskError> {
        let mut reader = Chain::new(Arc::clone(&self.writer.file));
        reader.end = from.end;
        reader.last = from.last;
        let mut records = Vec::new();
        while reader.end < self.writer.end && reader.end - from.end < CHUNK_BYTES as u64 {
            let is_first = reader.end == 0;
            let Some(payload) = reader.next(self.writer.end)? else {
                break;
            };
            if !is_first {
                records.push(decoded(&self.path, &payload)?);
            }
        }
        let position = Position {
            end: reader.end,
            last: reader.last,
        };
        Ok((records, position))
    }

    /// The blobs that the next unacknowledged records add, or `None` if there are no such records. Makes disk calls.
    fn blobs(&self) -> Result<Option<ReplicatedBlobs>, DiskError> {
        let (records, acknowledged) = self.read(self.acknowledged)?;
        let rows = records.iter().flat_map(|record| &record.rows);
        let new = rows.filter(|row| row.before == Some(None) && row.after.is_some());
        Ok((acknowledged != self.acknowledged).then(|| ReplicatedBlobs {
            blobs: new.filter_map(|row| state::island::blob_of(&row.key)).collect(),
            path: self.path.clone(),
            acknowledged,
        }))
    }
}

#[cfg(test)]
mod tests;
