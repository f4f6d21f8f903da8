//! The rows in which an island differs from its fork point: the latest in memory, the others in the node's index.
//!
//! The journal is the durable copy. These rows are a cache that every start rebuilds, so they need no sync, and the
//! rows of earlier processes are garbage. They are stored under a group id that does not exist, because they must
//! outlast the rebuilding of a replica.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use core_types::{Batch, KvEngine, KvError, KvRead};
use parking_lot::{Mutex, MutexGuard};
use state::MemoryEngine;
use state::overlay::Changed;

use super::journal::Record;
use crate::replica::Failed;
use crate::space::Space;

/// Key version, group, incarnation and space, as in [`crate::generation`]. A table's id and a logical key follow.
const PREFIX: [u8; 10] = [1, 0xFF, 0xFF, 0xFF, 0xFF, 0, 0, 0, 0, 0x30];
/// Bytes of rows that stay in memory. Reason: a node can have an island in each of its groups.
const MEMORY_BYTES: u64 = if cfg!(test) { 2 * 1024 } else { 128 * 1024 };
/// The same while disk space is low. Reason: reads add rows too, and a failed write to sled can stop the node.
const LOW_DISK_MEMORY_BYTES: u64 = 16 * 1024 * 1024;
/// The page sizes of a scan, in rows: the first page and the largest.
const SCAN_ROWS: (usize, usize) = (16, 1024);
/// Rows that one call of [`Scratch::collect`] deletes.
const COLLECT_ROWS: usize = 4096;

type Visit<'v> = dyn FnMut(&[u8], &[u8]) -> bool + 'v;

/// The part of the index that holds the changes of all islands, in one table for each [`Changes`].
pub(crate) struct Scratch {
    engine: Arc<dyn KvEngine>,
    node: Failed,
    tables: Mutex<Tables>,
    is_disk_low: AtomicBool,
}

struct Tables {
    /// The id of the newest table.
    next: u128,
    /// The tables that are in use. The rows of all others are garbage.
    live: BTreeSet<u128>,
    /// The key at which garbage collection continues. `None` if there is no garbage.
    garbage_from: Option<Vec<u8>>,
}

impl Scratch {
    /// `boot` is random, so that no table of an earlier process is used again.
    pub(crate) fn new(engine: Arc<dyn KvEngine>, node: Failed, boot: u128) -> Arc<Self> {
        let tables = Mutex::new(Tables {
            next: boot >> 1,
            live: BTreeSet::new(),
            garbage_from: Some(PREFIX.to_vec()),
        });
        Arc::new(Self {
            engine,
            node,
            tables,
            is_disk_low: AtomicBool::new(false),
        })
    }

    /// Records whether disk space is low. The disk is not probed while there are no rows to write or delete.
    pub(super) async fn check_space(&self, space: &Space) {
        let is_used = self.has_garbage() || !self.tables().live.is_empty();
        self.is_disk_low
            .store(is_used && space.is_low().await, Ordering::Relaxed);
    }

    pub(super) fn is_disk_low(&self) -> bool {
        self.is_disk_low.load(Ordering::Relaxed)
    }

    /// An empty set of changes.
    pub(crate) fn changes(self: &Arc<Self>) -> Changes {
        let mut tables = self.tables();
        tables.next += 1;
        let scratch = Arc::clone(self);
        let id = tables.next;
        tables.live.insert(id);
        Changes {
            table: Some(Arc::new(Table { scratch, id })),
            ..Changes::default()
        }
    }

    pub(super) fn has_garbage(&self) -> bool {
        self.tables().garbage_from.is_some()
    }

    /// Deletes some rows of a table that is no longer used. Blocks.
    pub(super) fn collect(&self) -> Result<(), KvError> {
        let Some(mut from) = self.tables().garbage_from.take() else {
            return Ok(());
        };
        let mut batch = Batch::default();
        let mut is_done = true;
        self.engine
            .scan(&from.clone(), &key_of(u128::MAX, &[]), &mut |key, _| {
                // Delete rows up to the batch limit or the first live table. The next call continues after that.
                let id = key.get(PREFIX.len()..).and_then(<[u8]>::first_chunk);
                let live = id
                    .map(|id| u128::from_be_bytes(*id))
                    .filter(|id| self.tables().live.contains(id));
                is_done = live.is_none() && batch.len() < COLLECT_ROWS;
                match live {
                    Some(id) => from = key_of(id + 1, &[]),
                    None if is_done => batch.delete(key),
                    None => from = key.to_vec(),
                }
                is_done
            })?;
        if !is_done {
            self.tables().garbage_from.get_or_insert(from);
        }
        if batch.is_empty() {
            Ok(())
        } else {
            self.engine.write_owned(batch)
        }
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock()
    }
}

/// The stored rows of one [`Changes`]. A value is `checksum (8)`, then 0 for a deletion or 1 and the row.
struct Table {
    scratch: Arc<Scratch>,
    id: u128,
}

impl Table {
    /// `None` if the table has no entry for the key, and `Some(None)` if the entry is a deletion.
    fn get(&self, key: &[u8]) -> Result<Option<Option<Vec<u8>>>, KvError> {
        let stored = self.scratch.engine.get(&key_of(self.id, key))?;
        stored.map(|stored| self.decode(key, &stored)).transpose()
    }

    /// Reads up to `limit` rows from the start of a range. Also returns the key at which the next page starts.
    fn page(&self, from: &[u8], to: &[u8], limit: usize) -> Result<(Batch, Vec<u8>), KvError> {
        let mut rows = Vec::new();
        let mut end = to.to_vec();
        let first = key_of(self.id, from);
        let last = key_of(self.id, to);
        self.scratch.engine.scan(&first, &last, &mut |key, stored| {
            let key = key.get(first.len() - from.len()..).unwrap_or_default();
            if rows.len() == limit {
                end = key.to_vec();
                return false;
            }
            rows.push(self.decode(key, stored).map(|row| (key.to_vec(), row)));
            true
        })?;
        Ok((rows.into_iter().collect::<Result<_, _>>()?, end))
    }

    fn decode(&self, key: &[u8], stored: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let (sum, rest) = stored.split_first_chunk().ok_or_else(|| self.corrupt())?;
        let row = rest.strip_prefix(&[1]);
        if u64::from_be_bytes(*sum) != checksum(key, row) {
            return Err(self.corrupt());
        }
        Ok(row.map(<[u8]>::to_vec))
    }

    /// Stops the node, and returns the error for the current read.
    fn corrupt(&self) -> KvError {
        let reason = "survivor-mode rows in the index are corrupt; a restart reads them from the journal again";
        self.scratch.node.tell(reason);
        KvError::Damaged(reason.to_owned())
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        let mut tables = self.scratch.tables();
        tables.live.remove(&self.id);
        tables.garbage_from = Some(PREFIX.to_vec());
    }
}

/// Changed rows. The default keeps them all in memory.
///
/// A clone is for reading, and is exact only for rows that the original does not change afterwards.
#[derive(Clone, Default)]
pub(crate) struct Changes {
    recent: Arc<Batch>,
    recent_bytes: u64,
    table: Option<Arc<Table>>,
    stored_bytes: u64,
    /// The XOR of the stored rows' checksums.
    stored_sum: u64,
    /// A write to the index failed, perhaps halfway. `recent` still covers its rows, and is never flushed again.
    has_failed: bool,
}

impl Changes {
    /// Sets or deletes a row.
    pub(crate) fn set(&mut self, key: &[u8], row: Option<&[u8]>) {
        let old = Arc::make_mut(&mut self.recent).replace(key.to_vec(), row.map(<[u8]>::to_vec));
        self.recent_bytes += size(key, row);
        self.recent_bytes -= old.map_or(0, |old| size(key, old.as_deref()));
        if self.recent_bytes > MEMORY_BYTES
            && !self.has_failed
            && let Err(error) = self.flush()
        {
            tracing::warn!(%error, "cannot write survivor-mode changes to the index: they stay in memory");
            self.has_failed = true;
        }
    }

    /// Sets the rows of a journal record.
    pub(crate) fn add(&mut self, record: &Record) {
        for row in &record.rows {
            self.set(&row.key, row.after.as_deref().map(Vec::as_slice));
        }
    }

    /// Moves the rows in memory to the index.
    fn flush(&mut self) -> Result<(), KvError> {
        let Some(table) = &self.table else { return Ok(()) };
        if table.scratch.is_disk_low() && self.recent_bytes <= LOW_DISK_MEMORY_BYTES {
            return Ok(());
        }
        let mut batch = Batch::default();
        let mut sum = self.stored_sum;
        let mut bytes = self.bytes();
        for (key, row) in self.recent.iter() {
            // A row that is overwritten no longer counts towards the checksum and the size.
            if let Some(old) = table.get(key)? {
                sum ^= checksum(key, old.as_deref());
                bytes = bytes.saturating_sub(size(key, old.as_deref()));
            }
            let own = checksum(key, row);
            sum ^= own;
            let stored = [
                &own.to_be_bytes()[..],
                &[u8::from(row.is_some())],
                row.unwrap_or_default(),
            ]
            .concat();
            batch.put(key_of(table.id, key), stored);
        }
        table.scratch.engine.write_owned(batch)?;
        self.recent = Arc::default();
        self.recent_bytes = 0;
        self.stored_sum = sum;
        self.stored_bytes = bytes;
        Ok(())
    }

    /// Whether a row is set or deleted here.
    pub(crate) fn contains(&self, key: &[u8]) -> Result<bool, KvError> {
        match self.stored() {
            Some(table) if self.recent.get(key).is_none() => Ok(table.get(key)?.is_some()),
            _ => Ok(self.recent.get(key).is_some()),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.stored_bytes + self.recent_bytes
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.recent_bytes
    }

    /// Calls `read` with a view of these changes on top of `base`.
    pub(crate) fn over<T>(&self, base: &dyn KvRead, read: impl FnOnce(&dyn KvRead) -> T) -> T {
        let batch = &*self.recent;
        match self.stored() {
            Some(table) => read(&Changed {
                base: &Stored { table, base },
                batch,
            }),
            None => read(&Changed { base, batch }),
        }
    }

    /// Calls `read` with a view of only the rows that these changes set.
    pub(crate) fn over_empty<T>(&self, read: impl FnOnce(&dyn KvRead) -> T) -> T {
        self.over(&MemoryEngine::default(), read)
    }

    /// All changes, in memory.
    pub(crate) fn to_batch(&self) -> Result<Batch, KvError> {
        let mut all = Batch::default();
        self.for_each_stored_page(|page| all.append(page))?;
        all.append((*self.recent).clone());
        Ok(all)
    }

    /// Checks that the index has lost no row. Reads them all.
    pub(crate) fn verify(&self) -> Result<(), KvError> {
        self.for_each_stored_page(drop)
    }

    /// Visits the stored rows page by page, and fails at the end if their checksums do not add up.
    fn for_each_stored_page(&self, mut visit: impl FnMut(Batch)) -> Result<(), KvError> {
        let Some(table) = self.stored() else { return Ok(()) };
        let mut from = Vec::new();
        let mut sum = 0;
        while from != [0xFF] {
            let (page, end) = table.page(&from, &[0xFF], SCAN_ROWS.1)?;
            sum = page.iter().fold(sum, |sum, (key, row)| sum ^ checksum(key, row));
            visit(page);
            from = end;
        }
        if sum == self.stored_sum || self.has_failed {
            Ok(())
        } else {
            Err(table.corrupt())
        }
    }

    /// The table, if any row has been written to it.
    fn stored(&self) -> Option<&Table> {
        self.table.as_deref().filter(|_| self.stored_bytes > 0)
    }
}

/// A table's rows over a base.
struct Stored<'a> {
    table: &'a Table,
    base: &'a dyn KvRead,
}

impl KvRead for Stored<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.table.get(key)?.map_or_else(|| self.base.get(key), Ok)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), KvError> {
        let mut from = from.to_vec();
        let mut limit = SCAN_ROWS.0;
        let mut wants_more = true;
        while wants_more && from.as_slice() < to {
            let base = self.base;
            let (batch, end) = self.table.page(&from, to, limit)?;
            Changed { base, batch: &batch }.scan(&from, &end, &mut |key, row| {
                wants_more = visit(key, row);
                wants_more
            })?;
            from = end;
            limit = (limit * 4).min(SCAN_ROWS.1);
        }
        Ok(())
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), KvError> {
        // Like a pin, this reads the whole range: no query of a state reads backwards.
        let base = self.base;
        let (batch, _) = self.table.page(from, to, usize::MAX)?;
        Changed { base, batch: &batch }.scan_back(from, to, visit)
    }
}

fn key_of(table: u128, key: &[u8]) -> Vec<u8> {
    [&PREFIX[..], &table.to_be_bytes(), key].concat()
}

fn size(key: &[u8], row: Option<&[u8]>) -> u64 {
    (key.len() + row.map_or(0, <[u8]>::len)) as u64
}

fn checksum(key: &[u8], row: Option<&[u8]>) -> u64 {
    let mut hasher = blake3::Hasher::new();
    let mut sum = [0; 8];
    hasher.update(key).update(&[u8::from(row.is_some())]);
    hasher.update(row.unwrap_or_default()).finalize_xof().fill(&mut sum);
    u64::from_be_bytes(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(view: &dyn KvRead, from: u8, limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        let mut visit = |key: &[u8], row: &[u8]| {
            rows.push((key.to_vec(), row.to_vec()));
            rows.len() < limit
        };
        view.scan(&[from], &[0xFF], &mut visit).unwrap();
        rows
    }

    /// Changes that overwrite and delete each other, and the same as a batch.
    fn filled(scratch: &Arc<Scratch>) -> (Changes, Batch) {
        let (mut changes, mut batch) = (scratch.changes(), Batch::default());
        for number in 0..9000_u32 {
            let key = [(number * 7 % 199) as u8, (number % 31) as u8];
            let row = (number % 5 > 0).then(|| number.to_be_bytes().repeat(number as usize % 3));
            changes.set(&key, row.as_deref());
            batch.replace(key.to_vec(), row);
            assert!(changes.memory_bytes() <= MEMORY_BYTES);
        }
        (changes, batch)
    }

    #[test]
    fn changes_in_the_index_read_like_changes_in_memory() {
        let (engine, base) = (Arc::new(MemoryEngine::default()), &MemoryEngine::default());
        let old = (0..250).map(|number| (vec![number, number % 40], Some(vec![9])));
        base.write(&old.collect()).unwrap();
        let (changes, batch) = filled(&Scratch::new(engine.clone(), Failed::default(), 0));
        let expected = Changed { base, batch: &batch };
        changes.over(base, |view| {
            for (from, limit) in [(0, usize::MAX), (3, 1), (90, 17), (198, 100)] {
                assert_eq!(listed(view, from, limit), listed(&expected, from, limit));
            }
            for key in (0..250).map(|number| [number, number % 40]) {
                assert_eq!(view.get(&key).unwrap(), expected.get(&key).unwrap());
                assert_eq!(changes.contains(&key).unwrap(), batch.get(&key).is_some());
            }
        });
        assert_eq!(changes.to_batch().unwrap(), batch);
        crate::inspection::verify(&*engine).unwrap();
    }

    #[test]
    fn only_rows_of_dropped_changes_and_earlier_processes_are_collected() {
        let engine = Arc::new(MemoryEngine::default());
        filled(&Scratch::new(engine.clone(), Failed::default(), u128::MAX));
        let count = engine.entries().len();
        let scratch = Scratch::new(engine.clone(), Failed::default(), 0);
        filled(&scratch);
        let (kept, batch) = filled(&scratch);
        while scratch.has_garbage() {
            scratch.collect().unwrap();
        }
        assert_eq!((engine.entries().len(), kept.to_batch().unwrap()), (count, batch));
    }

    #[test]
    fn a_lost_or_altered_row_is_detected() {
        for stored in [None, Some(vec![1; 12])] {
            let engine = Arc::new(MemoryEngine::default());
            let (changes, _) = filled(&Scratch::new(engine.clone(), Failed::default(), 0));
            let (key, _) = engine.entries().into_iter().next().unwrap();
            engine.write(&[(key, stored)].into_iter().collect()).unwrap();
            assert!(matches!(changes.verify(), Err(KvError::Damaged(_))));
        }
    }
}
