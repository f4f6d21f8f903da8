//! The directory of the index, whichever engine uses it.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use core_types::KvError;

/// sled creates one of these before anything else.
pub(super) const SLED_FILES: [&str; 2] = ["conf", "db"];
pub(super) const REDB_FILE: &str = "index.redb";

/// Where a corrupt index was quarantined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantined {
    /// The directory that holds the damaged index now; nothing needs it any more.
    pub directory: PathBuf,
    /// What was wrong with it.
    pub reason: String,
}

/// Renames a damaged index to `<directory>.damaged-<n>`, whether it is open or not.
///
/// # Errors
/// [`KvError::Io`].
pub fn quarantine(directory: &Path, reason: String) -> Result<Quarantined, KvError> {
    let aside = rename(directory, "damaged").map_err(from_io)?;
    tracing::error!(directory = %aside.display(), reason, "index quarantined");
    Ok(Quarantined {
        directory: aside,
        reason,
    })
}

/// Opens an index. A corrupt one is quarantined, and an empty one takes its place.
pub(super) fn open_or_quarantine<E>(
    directory: &Path,
    open: impl Fn() -> Result<E, KvError>,
) -> Result<(E, Option<Quarantined>), KvError> {
    match open() {
        Err(KvError::Damaged(reason)) => {
            let aside = quarantine(directory, reason)?;
            Ok((open()?, Some(aside)))
        }
        opened => Ok((opened?, None)),
    }
}

/// Creates the directory. One that has a file of the other engine is first renamed to `<directory>.replaced-<n>`, and not
/// deleted: if a snapshot turns out to be corrupt, it may be the only copy of that group.
pub(super) fn prepare(directory: &Path, other_engine: &[&str]) -> Result<(), KvError> {
    if other_engine.iter().any(|name| directory.join(name).exists()) {
        let aside = rename(directory, "replaced").map_err(from_io)?;
        tracing::warn!(
            directory = %aside.display(),
            "the index of another engine is being replaced; delete the old one once the node is healthy"
        );
    }
    fs::create_dir_all(directory).map_err(from_io)?;
    restrict(directory, 0o700);
    sync(&directory.join("..")).map_err(from_io)
}

pub(super) fn sync(directory: &Path) -> io::Result<()> {
    fs::File::open(directory)?.sync_all()
}

fn rename(directory: &Path, suffix: &str) -> io::Result<PathBuf> {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let aside = (1_u32..)
        .map(|count| directory.with_file_name(format!("{name}.{suffix}-{count}")))
        .find(|path| !path.exists())
        .ok_or_else(|| io::Error::other("no unused name to move the index to"))?;
    fs::rename(directory, &aside)?;
    Ok(aside)
}

/// The index holds password hashes and the key of the cluster's authority, and the engines create world-readable files.
pub(super) fn restrict(path: &Path, mode: u32) {
    if let Err(error) = fs::set_permissions(path, fs::Permissions::from_mode(mode)) {
        tracing::warn!(path = %path.display(), %error, "cannot make the index private; other users may be able to read it");
    }
}

pub(super) fn from_io(error: io::Error) -> KvError {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => KvError::Full,
        // Both come from what is stored, not from the system: the engine reads a length or a record that cannot be.
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => KvError::Damaged(error.to_string()),
        _ => KvError::Io(error.to_string()),
    }
}
