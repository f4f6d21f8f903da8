//! A second local copy of an island journal.
//! The last node of a site has nobody who could repair its journal, and one bad sector would take all that
//! stands behind it: acknowledged mail, and the knowledge of which UIDs were given.
//!
//! The twin gets only what is durable in the journal, and is synced before the change is acknowledged. Where it
//! reaches, the journal was intact once: that tells corruption from a torn write.

use std::sync::Arc;

use core_types::{Disk, DiskError, DiskErrorKind, File, GroupId, Incarnation, OpenMode};

use super::{Chain, DAMAGED, DIRECTORY, MERGED, OPEN, framed, invalid, names, prefix};

#[derive(Clone)]
pub(super) struct Duplicate {
    path: String,
    file: Arc<dyn File>,
}

impl Duplicate {
    /// That of a journal, if there is one. Makes a disk call.
    pub(super) fn open(disk: &dyn Disk, journal: &str) -> Result<Option<Self>, DiskError> {
        let Some(path) = path_of(journal) else { return Ok(None) };
        match disk.open(&path, OpenMode::Read) {
            Ok(file) => Ok(Some(Self { path, file })),
            Err(error) if error.kind == DiskErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Makes it the same as a journal that is durable up to its end. A journal does without one that cannot be written: only a failed sync is an
    /// error. Makes disk calls.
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

    /// Takes what has just become durable in the journal. Only a failed sync is an error.
    pub(super) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        match self.file.write_at(offset, bytes) {
            Ok(()) => self.file.sync_data(),
            // A gap is filled when the journal is opened next.
            Err(_) => Ok(()),
        }
    }

    fn next_or_repair(&self, journal: &mut Chain, length: u64) -> Result<Option<Vec<u8>>, DiskError> {
        let found = journal.next(length);
        if matches!(found, Ok(Some(_))) {
            return found;
        }
        let at = journal.end;
        let twin_length = self.file.len()?;
        if twin_length <= at {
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
        // Once for all that is missing at the end.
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

/// [`Chain::next`] of a journal of this length; a record that is not whole there is written again from its twin, without a sync.
pub(super) fn next(twin: Option<&Duplicate>, journal: &mut Chain, length: u64) -> Result<Option<Vec<u8>>, DiskError> {
    match twin {
        Some(twin) => twin.next_or_repair(journal, length),
        None => journal.next(length),
    }
}

/// Puts an empty journal, which is mended when it is opened, in the place of each that is gone and has a twin. Removes twins that a crash has
/// left of merged ones. Makes disk calls.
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

/// Removes that of a journal, if there is one. Makes a disk call.
pub(super) fn remove(disk: &dyn Disk, journal: &str) -> Result<(), DiskError> {
    match path_of(journal).map(|path| disk.remove(&path)) {
        Some(Err(error)) if error.kind != DiskErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// `None` for what is merged, or a copy from another node.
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
/// Octets that are copied at once.
const PIECE_BYTES: usize = 1024 * 1024;
