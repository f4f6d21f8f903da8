//! The default index engine: sled 0.34.7, one database and one tree per node.
//!
//! Everything in it can be rebuilt from snapshots and logs. Its `flush` calls no fsync on Linux (it was measured: after a
//! model of a power loss nothing that it had acknowledged was left), so a checkpoint is `flush` and then our own
//! `fdatasync` of its file `db`, and nothing is ever acknowledged on it.
//!
//! After a power loss sled silently opens mixtures of old and new pages (some 7 of 100 in the tests). So an index is verified as a
//! whole when it is opened, unless it was closed in order or its process was killed during the present boot ([`super::sled_files`]).
//!
//! sled 0.34 hangs if it gets too far ahead of the disk, and after some failed writes. [`super::sled_log`] prevents the
//! first. Any I/O error, and a write that does not end, count as damage, for which the node stops; where it cannot, a
//! thread ends the process ([`SledEngine::watch`]). Locks and threads belong to the process: a new one is needed then.
//!
//! sled's own batches cannot be throttled, and block all readers. So a batch of several rows goes to a redo file first and
//! then to sled row by row; after a crash it is written again. Readers see it in part meanwhile.
//!
//! A new index has the packed layout ([`super::layout`]). One that an older version made keeps its plain layout.
//!
//! sled takes a real path: it cannot work on [`core_types::Disk`].
//! Not used: batches, `flush_async` and its threads, merge operators, subscribers, compression.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use core_types::limits::{INDEX_BATCH_ROWS_MAX, INDEX_WRITE_TIME_MAX};
use core_types::{Batch, KvEngine, KvError, KvRead};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::cipher::Values;
use super::directory::{self, Quarantined, REDB_FILE, from_io, restrict};
use super::layout::{Packed, Storage, Visit};
use super::sled_files::{self, Layout, Left, Redo};
use super::sled_log::SledLog;
use super::verify::verify;
use super::watch;

/// The index on disk.
pub struct SledEngine {
    db: sled::Db,
    /// sled's data file, which a checkpoint syncs.
    data: fs::File,
    directory: PathBuf,
    layout: Layout,
    values: Values,
    is_closed: AtomicBool,
    /// Held for a whole batch or checkpoint.
    redo: Mutex<Redo>,
    /// Why a batch was left unfinished. Nothing is written after it: the next start completes or drops it.
    unfinished: OnceLock<KvError>,
    /// The first damage that was met.
    damage: OnceLock<String>,
    log: Arc<SledLog>,
}

impl SledEngine {
    /// Opens or creates the index in a directory. `cache_bytes` is how much of it sled keeps in memory.
    ///
    /// # Errors
    /// [`KvError::Damaged`] when what is stored does not verify: the caller quarantines the directory and rebuilds, see
    /// [`Self::open_or_quarantine`].
    pub fn open(directory: &Path, cache_bytes: u64) -> Result<Self, KvError> {
        Self::open_told(directory, cache_bytes, Values::default()).map(|(engine, _)| engine)
    }

    /// Opens, and tells whether the index was closed in order.
    fn open_told(directory: &Path, cache_bytes: u64, values: Values) -> Result<(Self, bool), KvError> {
        directory::prepare(directory, &[REDB_FILE])?;
        let left = Left::read(directory).map_err(from_io)?;
        // sled answers some damage with a panic; it has not touched anything of ours then.
        let opened = catch_unwind(AssertUnwindSafe(|| {
            sled::Config::new()
                .path(directory)
                .cache_capacity(cache_bytes)
                .mode(sled::Mode::HighThroughput)
                .flush_every_ms(None)
                .open()
        }));
        let db = match opened {
            Ok(result) => result.map_err(from_sled)?,
            Err(_) => return Err(KvError::Damaged("sled panicked while it opened the index".to_owned())),
        };
        let data = fs::OpenOptions::new()
            .write(true)
            .open(directory.join("db"))
            .map_err(from_io)?;
        restrict(&directory.join("db"), 0o600);
        let engine = Self {
            log: Arc::new(SledLog::new(db.clone())),
            db,
            data,
            directory: directory.to_owned(),
            layout: Layout::Plain,
            values,
            is_closed: AtomicBool::new(false),
            redo: Mutex::new(Redo::open(directory).map_err(from_io)?),
            unfinished: OnceLock::new(),
            damage: OnceLock::new(),
        };
        let engine = engine.checked(|engine| {
            sled_files::mark_open(directory, None).map_err(from_io)?;
            if let Left::Writing(batch) = &left {
                engine.write_rows(batch)?;
            }
            engine.layout = engine.find_layout()?;
            engine.checkpoint()
        })?;
        Ok((engine, matches!(left, Left::Closed)))
    }

    /// An index without entries becomes a packed one.
    fn find_layout(&self) -> Result<Layout, KvError> {
        match self.guarded(|| self.db.get(LAYOUT_KEY))? {
            None if self.guarded(|| self.db.first())?.is_some() => match self.values.is_encrypted() {
                true => Err(KvError::Damaged(
                    "an index of the plain layout is not encrypted".to_owned(),
                )),
                false => Ok(Layout::Plain),
            },
            None => {
                let mut batch = Batch::default();
                batch.put(LAYOUT_KEY, PACKED);
                self.write_rows(&batch).map(|()| Layout::Packed)
            }
            Some(value) if value == PACKED => Ok(Layout::Packed),
            Some(value) => Err(KvError::Damaged(format!("unknown layout {:02x?}", &*value))),
        }
    }

    /// The engine, unless `check` fails.
    fn checked(mut self, check: impl FnOnce(&mut Self) -> Result<(), KvError>) -> Result<Self, KvError> {
        match check(&mut self) {
            Ok(()) => Ok(self),
            Err(error) => {
                // What sled does with a damaged index when it is closed is of no interest.
                let _ = catch_unwind(AssertUnwindSafe(|| drop(self)));
                Err(error)
            }
        }
    }

    /// Reads the whole index and checks that every replica's rows are those that were written together. sled verifies each of
    /// its records, but after a power loss it may take old ones for the newest.
    ///
    /// # Errors
    /// [`KvError::Damaged`] when they are not; errors of sled, its panics among them.
    pub fn verify(&self) -> Result<(), KvError> {
        catch_unwind(AssertUnwindSafe(|| verify(self)))
            .unwrap_or_else(|_| Err(KvError::Damaged("sled panicked while it read the index".to_owned())))
    }

    fn open_verified(
        directory: &Path,
        cache_bytes: u64,
        boot_id: Option<&str>,
        values: &Values,
    ) -> Result<Self, KvError> {
        let was_killed = boot_id.map_or(Ok(false), |id| sled_files::was_killed_in(directory, id));
        let was_killed = was_killed.map_err(from_io)?;
        let (engine, was_closed) = Self::open_told(directory, cache_bytes, values.clone())?;
        engine.checked(|engine| {
            if !was_closed && !was_killed {
                if engine.db.was_recovered() {
                    tracing::info!("the index was not closed cleanly; verifying it");
                }
                engine.verify()?;
            }
            sled_files::mark_open(directory, boot_id.map(|id| (id, engine.layout))).map_err(from_io)
        })
    }

    /// Opens the index and verifies it, see [`Self::verify`], unless it was closed in order; a damaged one is renamed to `<directory>.damaged-<n>` and an empty one takes its place, which the
    /// groups then fill from their snapshots and logs.
    ///
    /// # Errors
    /// [`KvError`] when the directory can be neither opened nor moved.
    pub fn open_or_quarantine(directory: &Path, cache_bytes: u64) -> Result<(Self, Option<Quarantined>), KvError> {
        Self::open_in_boot(directory, cache_bytes, None)
    }

    /// As [`Self::open_or_quarantine`], but does not verify an index whose process was killed under the same `boot_id`. That is
    /// a text that changes whenever the system loses its page cache.
    ///
    /// # Errors
    /// [`KvError`] when the directory can be neither opened nor moved.
    pub fn open_in_boot(
        directory: &Path,
        cache_bytes: u64,
        boot_id: Option<&str>,
    ) -> Result<(Self, Option<Quarantined>), KvError> {
        Self::open_with(directory, cache_bytes, boot_id, &Values::default())
    }

    /// As [`Self::open_in_boot`], for an index whose values may be encrypted.
    ///
    /// # Errors
    /// [`KvError`] when the directory can be neither opened nor moved.
    pub fn open_with(
        directory: &Path,
        cache_bytes: u64,
        boot_id: Option<&str>,
        values: &Values,
    ) -> Result<(Self, Option<Quarantined>), KvError> {
        directory::open_or_quarantine(directory, || {
            Self::open_verified(directory, cache_bytes, boot_id, values)
        })
    }

    /// Has a thread watch over this engine until it is dropped. It calls `end` with the reason, a few seconds after an I/O
    /// error or after a write has taken [`INDEX_WRITE_TIME_MAX`]. That is to end the process, whose runtime may be blocked.
    ///
    /// # Errors
    /// [`KvError::Io`] when the system gives no thread.
    pub fn watch(&self, end: impl FnOnce(&str) + Send + 'static) -> Result<(), KvError> {
        watch::start(Arc::downgrade(&self.log), watch::StallLimits::default(), end).map_err(from_io)
    }

    /// A call of sled. What it says of damage is remembered; some damage it answers with a panic.
    fn guarded<T>(&self, call: impl FnOnce() -> sled::Result<T>) -> Result<T, KvError> {
        let done = catch_unwind(AssertUnwindSafe(call))
            .unwrap_or_else(|_| Err(sled::Error::ReportableBug("sled panicked".to_owned())))
            .map_err(from_sled);
        done.inspect_err(|error| {
            self.note_error(error);
            if matches!(error, KvError::Full | KvError::Io(_)) {
                let _ = self.unfinished.set(error.clone());
                let _ = self.damage.set(format!("cannot read or write it: {error}"));
                self.log.note_failure(error);
            }
        })
    }

    /// After any error the files may lack a write, so the next start verifies them.
    fn note_error(&self, error: &KvError) {
        sled_files::distrust(&self.directory);
        if let KvError::Damaged(reason) = error {
            let _ = self.damage.set(reason.clone());
        }
    }

    /// A call of sled that the watchdog times. The caller has the right to write.
    fn timed(&self, write: impl FnOnce() -> sled::Result<()>) -> Result<(), KvError> {
        *self.log.writing.lock() = Some(Instant::now());
        let written = self.guarded(write);
        *self.log.writing.lock() = None;
        written
    }

    /// Writes row by row, in key order.
    fn write_rows(&self, batch: &Batch) -> Result<(), KvError> {
        in_pieces(batch, &mut |rows, count| {
            self.timed(|| {
                for (key, value) in rows.take(count) {
                    self.log.throttle()?;
                    match value {
                        Some(value) => self.db.insert(key, value)?,
                        None => self.db.remove(key)?,
                    };
                }
                Ok(())
            })
        })
    }

    /// The right to write.
    fn lock_redo(&self) -> Result<MutexGuard<'_, Redo>, KvError> {
        let redo = self.redo.lock();
        self.unfinished.get().cloned().map_or(Ok(redo), Err)
    }

    fn sync(&self, redo: &mut Redo) -> Result<(), KvError> {
        self.timed(|| self.db.flush().map(drop))?;
        let synced = self.data.sync_data().and_then(|()| redo.finish());
        synced.map_err(from_io).inspect_err(|error| self.note_error(error))
    }

    #[cfg(test)]
    pub(super) fn log(&self) -> &SledLog {
        &self.log
    }

    fn visit_all(
        &self,
        mut entries: impl Iterator<Item = sled::Result<(sled::IVec, sled::IVec)>>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), KvError> {
        while let Some((key, value)) = self.guarded(|| entries.next().transpose())? {
            if value.len() >= LARGE_VALUE_BYTES {
                self.count_accesses(&key, 1)?;
            }
            if key != LAYOUT_KEY && !visit(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    /// sled charges a page to its cache only after 64 accesses to the page's shard, of which there are 256. So up to 16,384
    /// pages that were read once stay in memory besides the cache. Repeated accesses to large pages leave room for fewer.
    fn count_accesses(&self, key: &[u8], times: usize) -> Result<(), KvError> {
        (0..times).try_for_each(|_| self.guarded(|| self.db.contains_key(key)).map(drop))
    }

    /// Calls `read` with the rows, whatever their layout.
    fn with_rows<T>(&self, read: impl FnOnce(&dyn KvRead) -> Result<T, KvError>) -> Result<T, KvError> {
        match self.layout {
            Layout::Plain => read(&Entries(self)),
            Layout::Packed => {
                let result = self.values.read(&Entries(self), |entries| read(&Packed(entries)));
                result.inspect_err(|error| self.note_error(error))
            }
        }
    }
}

impl KvRead for SledEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.with_rows(|rows| rows.get(key))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), KvError> {
        self.with_rows(|rows| rows.scan(from, to, visit))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), KvError> {
        self.with_rows(|rows| rows.scan_back(from, to, visit))
    }
}

/// What sled holds.
struct Entries<'a>(&'a SledEngine);

impl KvRead for Entries<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let value = self.0.guarded(|| self.0.db.get(key))?;
        if Storage::of(key) == Storage::Compressed {
            self.0.count_accesses(key, STRUCTURE_ACCESSES)?;
        }
        Ok(value.map(|value| value.to_vec()))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        if from >= to {
            return Ok(()); // sled panics on an inverted range.
        }
        self.0.visit_all(self.0.db.range(from..to), visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        if from >= to {
            return Ok(());
        }
        self.0.visit_all(self.0.db.range(from..to).rev(), visit)
    }
}

impl KvEngine for SledEngine {
    fn write(&self, batch: &Batch) -> Result<(), KvError> {
        let mut redo = self.lock_redo()?;
        if self.is_closed.load(Ordering::Acquire) {
            return Err(KvError::Io("the index is closed".to_owned()));
        }
        let pack = || self.values.read(&Entries(self), |entries| Packed(entries).pack(batch));
        let packed = (self.layout == Layout::Packed).then(pack);
        let packed = packed.transpose().inspect_err(|error| self.note_error(error))?;
        let packed = packed.map(|packed| self.values.seal(packed));
        let batch = packed.as_ref().unwrap_or(batch);
        if batch.len() <= 1 {
            redo.begin_atomic().map_err(from_io)?;
            return self.write_rows(batch);
        }
        // The batch can be written again only on top of everything before it.
        if !redo.is_idle() {
            self.sync(&mut redo)?;
        }
        redo.begin_rows(batch).map_err(from_io)?;
        self.write_rows(batch).inspect_err(|error| {
            self.note_error(error);
            let _ = self.unfinished.set(error.clone());
        })?;
        self.sync(&mut redo)
    }

    fn checkpoint(&self) -> Result<(), KvError> {
        let mut redo = self.lock_redo()?;
        // Touching a file would invalidate the mark of a closed index.
        if self.is_closed.load(Ordering::Acquire) && redo.is_idle() {
            return Ok(());
        }
        self.sync(&mut redo)
    }

    fn close(&self) -> Result<(), KvError> {
        self.is_closed.store(true, Ordering::Release);
        let mut redo = self.lock_redo()?;
        self.sync(&mut redo)?;
        match self.damage.get() {
            None => sled_files::mark_closed(&self.directory, self.layout).map_err(from_io),
            // Without the mark it is verified when it is opened again.
            Some(reason) => Err(KvError::Damaged(reason.clone())),
        }
    }

    fn damage(&self) -> Option<String> {
        let since = *self.log.writing.lock();
        let is_stuck = since.is_some_and(|since| since.elapsed() >= INDEX_WRITE_TIME_MAX);
        let stuck = || format!("a write has been blocked for {} s", INDEX_WRITE_TIME_MAX.as_secs());
        if is_stuck {
            sled_files::distrust(&self.directory);
        }
        self.damage.get().cloned().or_else(|| is_stuck.then(stuck))
    }

    fn size_bytes(&self) -> Result<u64, KvError> {
        self.db.size_on_disk().map_err(from_sled)
    }
}

/// A key and its value, or `None` for a deletion.
type Row<'b> = (&'b [u8], Option<&'b [u8]>);
/// Writes this many of the next rows.
type WritePiece<'w, 'b> = dyn FnMut(&mut dyn Iterator<Item = Row<'b>>, usize) -> Result<(), KvError> + 'w;

/// Writes [`INDEX_BATCH_ROWS_MAX`] rows at a time, each piece under its own timeout. An error in a batch of several pieces counts as damage.
fn in_pieces<'b>(batch: &'b Batch, write: &mut WritePiece<'_, 'b>) -> Result<(), KvError> {
    let mut rows = batch.iter();
    for _ in 0..batch.len().div_ceil(INDEX_BATCH_ROWS_MAX) {
        write(&mut rows, INDEX_BATCH_ROWS_MAX).map_err(|error| match batch.len() > INDEX_BATCH_ROWS_MAX {
            true => KvError::Damaged(format!("changes were only partly written: {error}")),
            false => error,
        })?;
    }
    Ok(())
}

/// Opens an index that this process had open: sled's threads keep its lock for a moment after the last handle is dropped.
#[cfg(test)]
pub(crate) fn reopen(directory: &Path, cache_bytes: u64) -> SledEngine {
    for _ in 0..500 {
        match SledEngine::open(directory, cache_bytes) {
            Ok(engine) => return engine,
            Err(error) if error.to_string().contains("lock") => {
                std::thread::sleep(std::time::Duration::from_millis(10));
            }
            Err(error) => panic!("{error}"),
        }
    }
    panic!("sled does not let go of its lock");
}

/// The first entry of a packed index. Versions without that layout take it for corruption, and rebuild the index.
const LAYOUT_KEY: &[u8] = &[0];
const PACKED: &[u8] = &[1];
/// See [`SledEngine::count_accesses`]: values that make a page large, and the further accesses after reading a structure.
const LARGE_VALUE_BYTES: usize = 256;
const STRUCTURE_ACCESSES: usize = 3;

fn from_sled(error: sled::Error) -> KvError {
    match error {
        sled::Error::Io(error) => from_io(error),
        sled::Error::Corruption { .. } | sled::Error::ReportableBug(_) | sled::Error::CollectionNotFound(_) => {
            KvError::Damaged(error.to_string())
        }
        sled::Error::Unsupported(detail) => KvError::Damaged(detail),
    }
}

#[cfg(test)]
mod tests;
