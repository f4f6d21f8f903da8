//! The second local copy of an island journal, called its twin.
//!
//! The last node of a site has no peer to repair its journal from. One bad sector would lose all records after it:
//! acknowledged mail, and the knowledge of which UIDs were assigned.
//!
//! Invariant: the twin gets only what is durable in the journal, and is synced before the change is acknowledged. So an
//! invalid record within the twin's length is corruption, and one beyond it is a torn write.

use std::sync::Arc;

use core_types::{Disk, DiskError, DiskErrorKind, File, GroupId, Incarnation, OpenMode};

use super::{Chain, DAMAGED, DIRECTORY, MERGED, OPEN, framed, invalid, names, prefix};

#[derive(Clone)]
pub(super) struct Duplicate {
    path: String,
    file: Arc<dyn File>,
}

impl Duplicate {
    /// Opens a journal's twin for reading, if it has one. Makes a disk call.
    pub(super) fn open(disk: &dyn Disk, journal: &str) -> Result<Option<Self>, DiskError> {
        let Some(path) = path_of(journal) else { return Ok(None) };
        match disk.open(&path, OpenMode::Read) {
            Ok(file) => Ok(Some(Self { path, file })),
            Err(error) if error.kind == DiskErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Creates or overwrites the twin from a durable journal. Only a failed sync is an error: if the twin cannot be
    /// written, the journal continues without one. Makes disk calls.
    pub(super) fn create(disk: &dyn Disk, journal: &str, writer: &Chain) -> Result<Option<Self>, DiskError> {
        let Some(path) = path_of(journal) else { return Ok(None) };
        match copy(disk, writer, &path) {
            Ok(file) => Ok(Some(Self { path, file })),
            Err(error) if error.kind == DiskErrorKind::SyncFailed => Err(error),
            Err(error) => {
                tracing::warn!(path, %error, "a survivor-mode journal continues without its second copy");
                Ok(None)
            }
        }
    }

    /// Writes bytes that have just become durable in the journal. Only a failed sync is an error.
    pub(super) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        match self.file.write_at(offset, bytes) {
            Ok(()) => self.file.sync_data(),
            // A gap is filled when the journal is opened next.
            Err(_) => Ok(()),
        }
    }

    /// Reads the journal's next record, and repairs it from the twin if it is invalid.
    fn next_or_repair(&self, journal: &mut Chain, length: u64) -> Result<Option<Vec<u8>>, DiskError> {
        let found = journal.next(length);
        if matches!(found, Ok(Some(_))) {
            return found;
        }
        let at = journal.end;
        let twin_length = self.file.len()?;
        if twin_length <= at {
            // The twin ends here too, so this is the journal's end or a torn write.
            return found;
        }
        let mut own = Chain::new(Arc::clone(&self.file));
        own.end = at;
        own.last = journal.last;
        let Some(payload) = own.next(twin_length)? else {
            found?;
            let text = format!(
                "this copy and its journal are both corrupt at byte {at}; remove this file only after the other nodes \
                 are back: changes before that offset are then merged, and the rest are lost"
            );
            return Err(invalid(&self.path, &text));
        };
        let (bytes, _) = framed(journal.last, std::slice::from_ref(&payload));
        journal.file.write_at(at, &bytes)?;
        journal.end = own.end;
        journal.last = own.last;
        // A truncated journal is reported once, not for each missing record.
        if at <= length {
            tracing::warn!(
                twin = self.path,
                at,
                "a survivor-mode journal is corrupt and is mended from its twin (the second copy)"
            );
        }
        Ok(Some(payload))
    }
}

/// Like [`Chain::next`], but an invalid record is rewritten from the twin. The caller syncs the journal.
pub(super) fn next(twin: Option<&Duplicate>, journal: &mut Chain, length: u64) -> Result<Option<Vec<u8>>, DiskError> {
    match twin {
        Some(twin) => twin.next_or_repair(journal, length),
        None => journal.next(length),
    }
}

/// Creates an empty journal for each twin whose journal is missing. Opening that journal then restores its records.
/// Also removes the twins that a crash left of merged or quarantined journals. Makes disk calls.
pub(crate) fn restore_missing(disk: &dyn Disk, group: GroupId, incarnation: Incarnation) -> Result<(), DiskError> {
    let names = names(disk)?;
    let prefix = prefix(group, incarnation);
    let of_group = names.iter().filter(|name| name.starts_with(&prefix));
    for stem in of_group.filter_map(|name| name.strip_suffix(TWIN)) {
        let journal = format!("{DIRECTORY}/{stem}{OPEN}");
        let has = |suffix| names.contains(&format!("{stem}{suffix}"));
        match (has(OPEN), has(MERGED) || has(DAMAGED)) {
            (true, _) => {}
            (false, true) => remove(disk, &journal)?,
            (false, false) => drop(disk.open(&journal, OpenMode::CreateNew)?),
        }
    }
    Ok(())
}

/// Removes a journal's twin, if it has one. Makes a disk call.
pub(super) fn remove(disk: &dyn Disk, journal: &str) -> Result<(), DiskError> {
    match path_of(journal).map(|path| disk.remove(&path)) {
        Some(Err(error)) if error.kind != DiskErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// The path of a journal's twin. `None` for merged journals and journal replicas, which have no twin.
pub(super) fn path_of(journal: &str) -> Option<String> {
    Some(format!("{}{TWIN}", journal.strip_suffix(OPEN)?))
}

fn copy(disk: &dyn Disk, journal: &Chain, path: &str) -> Result<Arc<dyn File>, DiskError> {
    let file = match disk.open(path, OpenMode::CreateNew) {
        Err(error) if error.kind == DiskErrorKind::AlreadyExists => disk.open(path, OpenMode::Write),
        made => made,
    }?;
    for offset in (0..journal.end).step_by(PIECE_BYTES) {
        let left = usize::try_from(journal.end - offset).unwrap_or(PIECE_BYTES);
        let mut piece = vec![0; left.min(PIECE_BYTES)];
        journal.file.read_exact_at(offset, &mut piece)?;
        file.write_at(offset, &piece)?;
    }
    file.set_len(journal.end)?;
    file.sync_data()?;
    disk.sync_dir(DIRECTORY)?;
    Ok(file)
}

const TWIN: &str = ".twin";
/// How many bytes are copied at once.
const PIECE_BYTES: usize = 1024 * 1024;
