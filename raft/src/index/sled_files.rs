//! The two files beside sled's own that say how an index was left, and so whether it must be verified.
//!
//! `clean` lists the files of an index that was closed in order. While the index is open it holds `open` and, unless an
//! error was seen, the id of the system's boot. Older versions delete it, which also invalidates `redo`. The mark of a
//! packed index ends with the line `packed`. Versions without that layout find no match, verify the index and rebuild it.
//!
//! `redo` is `state (1) | length (8) | BLAKE3 (32) | rows`. In state 0 nothing was written since the last checkpoint, and the
//! hash is that of the list of files. In state 1 a write has begun, and length and hash are those of the rows to write
//! again after a crash: none for a single row, which is atomic. A row is `key length (4) | value length (4) | key |
//! value`, with a value length of FFFFFFFF for a deletion. Numbers are little-endian.
//!
//! Not here: sled itself.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use core_types::Batch;

const MARK: &str = "clean";
const OPEN: &str = "open";
const REDO: &str = "redo";
const IDLE: u8 = 0;
const WRITING: u8 = 1;
const HEADER_BYTES: u64 = 1 + 8 + 32;
const DELETED: u32 = u32::MAX;
/// The file is overwritten in place, so that a sync allocates nothing and a full disk seldom stops a write. It is cut to this size.
const REDO_BYTES_KEPT: u64 = 8 * 1024 * 1024;

/// How rows are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One entry for each row, as it is.
    Plain,
    /// See [`super::layout`].
    Packed,
}

impl Layout {
    fn mark_suffix(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::Packed => "packed\n",
        }
    }
}

/// What the last process left.
pub(super) enum Left {
    /// It closed the index, and the files are unchanged.
    Closed,
    /// It died after a checkpoint, and the files are unchanged.
    Idle,
    /// It died while writing. These rows may be there in part.
    Writing(Batch),
    /// Nothing can be said.
    Unknown,
}

impl Left {
    pub(super) fn read(directory: &Path) -> io::Result<Self> {
        let mark = read_mark(directory)?;
        if !mark.is_empty() && mark == list_files(directory, &[MARK])?.as_bytes() {
            return Ok(Self::Closed);
        }
        if !mark.starts_with(OPEN.as_bytes()) {
            return Ok(Self::Unknown);
        }
        let redo = read_or_empty(&directory.join(REDO))?;
        if redo.starts_with(&idle_header(directory)?) {
            return Ok(Self::Idle);
        }
        Ok(decode(&redo).map_or(Self::Unknown, Self::Writing))
    }
}

/// Whether a process died with this index open during the present boot, without having seen an error. The kernel then has
/// everything that it wrote, so the files cannot be a mixture of old and new pages.
pub(super) fn was_killed_in(directory: &Path, boot_id: &str) -> io::Result<bool> {
    Ok(directory.join("db").exists()
        && read_mark(directory)? == open_mark(directory, boot_id)?.as_bytes()
        && matches!(Left::read(directory)?, Left::Idle | Left::Writing(_)))
}

/// Marks the index as open. With a boot id it is known to be consistent.
pub(super) fn mark_open(directory: &Path, trusted: Option<(&str, Layout)>) -> io::Result<()> {
    match trusted {
        Some((boot_id, layout)) => write_mark(directory, &(open_mark(directory, boot_id)? + layout.mark_suffix())),
        None => write_mark(directory, OPEN),
    }
}

/// Makes the next start verify the index. Works on a full disk.
pub(super) fn distrust(directory: &Path) {
    let mark = fs::File::options().write(true).open(directory.join(MARK));
    if let Err(error) = mark.and_then(|mark| mark.set_len(OPEN.len() as u64)) {
        tracing::warn!(directory = %directory.display(), %error, "cannot mark the index for verification");
    }
}

pub(super) fn mark_closed(directory: &Path, layout: Layout) -> io::Result<()> {
    write_mark(directory, &(list_files(directory, &[MARK])? + layout.mark_suffix()))
}

/// The file `redo` of an open index.
pub(super) struct Redo {
    directory: PathBuf,
    file: fs::File,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    AtomicBatches,
    Rows,
}

impl Redo {
    /// The content stays until [`Self::finish`].
    pub(super) fn open(directory: &Path) -> io::Result<Self> {
        let mut options = fs::File::options();
        options.write(true).create(true).truncate(false).mode(0o600);
        Ok(Self {
            directory: directory.to_owned(),
            file: options.open(directory.join(REDO))?,
            state: State::Rows,
        })
    }

    pub(super) fn is_idle(&self) -> bool {
        self.state == State::Idle
    }

    /// Before a single row, which sled writes atomically.
    pub(super) fn begin_atomic(&mut self) -> io::Result<()> {
        if self.state != State::AtomicBatches {
            self.file.write_all_at(&header(WRITING, &[]), 0)?;
            self.state = State::AtomicBatches;
        }
        Ok(())
    }

    /// Before a batch that is written row by row: makes it durable here. The header goes last.
    pub(super) fn begin_rows(&mut self, batch: &Batch) -> io::Result<()> {
        let rows = encode(batch)?;
        self.file.write_all_at(&rows, HEADER_BYTES)?;
        self.state = State::Rows;
        self.file.write_all_at(&header(WRITING, &rows), 0)?;
        self.file.sync_data()
    }

    /// After a checkpoint.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        // The listing fails while the process is out of file descriptors. A header that matches nothing only makes a
        // start after a crash verify the index.
        let idle = idle_header(&self.directory).unwrap_or_else(|_| header(IDLE, b"unknown"));
        self.file.write_all_at(&idle, 0)?;
        if self.state == State::Rows {
            // After a power failure these rows must not be written over newer ones.
            self.file.sync_data()?;
            if self.file.metadata()?.len() > REDO_BYTES_KEPT {
                self.file.set_len(REDO_BYTES_KEPT)?;
            }
        }
        self.state = State::Idle;
        Ok(())
    }
}

fn header(state: u8, content: &[u8]) -> Vec<u8> {
    let length = (content.len() as u64).to_le_bytes();
    [&[state][..], &length, blake3::hash(content).as_bytes()].concat()
}

fn idle_header(directory: &Path) -> io::Result<Vec<u8>> {
    Ok(header(IDLE, list_files(directory, &[MARK, REDO])?.as_bytes()))
}

fn encode(batch: &Batch) -> io::Result<Vec<u8>> {
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(io::Error::other);
    let mut rows = Vec::new();
    for (key, value) in batch.iter() {
        rows.extend_from_slice(&length(key)?.to_le_bytes());
        rows.extend_from_slice(&value.map_or(Ok(DELETED), length)?.to_le_bytes());
        rows.extend_from_slice(key);
        rows.extend_from_slice(value.unwrap_or_default());
    }
    Ok(rows)
}

/// The rows of a file in state 1, if they match their hash.
fn decode(redo: &[u8]) -> Option<Batch> {
    let length = usize::try_from(u64::from_le_bytes(*redo.get(1..)?.first_chunk()?)).ok()?;
    let (stored, rest) = redo.split_at_checked(HEADER_BYTES as usize)?;
    let mut rows = rest.get(..length).filter(|rows| stored == header(WRITING, rows))?;
    let mut batch = Batch::default();
    while let Some((key_length, rest)) = rows.split_first_chunk() {
        let (value_length, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*key_length) as usize)?;
        rows = match u32::from_le_bytes(*value_length) {
            DELETED => {
                batch.delete(key);
                rest
            }
            length => {
                let (value, rest) = rest.split_at_checked(length as usize)?;
                batch.put(key, value);
                rest
            }
        };
    }
    Some(batch)
}

/// Device and inode tell the index from a copy, which may have been made while it was being written.
fn open_mark(directory: &Path, boot_id: &str) -> io::Result<String> {
    let db = fs::metadata(directory.join("db"))?;
    Ok(format!("{OPEN} {boot_id} {} {}\n", db.dev(), db.ino()))
}

/// Without the layout, which the index itself records.
fn read_mark(directory: &Path) -> io::Result<Vec<u8>> {
    let mark = read_or_empty(&directory.join(MARK))?;
    let suffix = Layout::Packed.mark_suffix().as_bytes();
    Ok(mark.strip_suffix(suffix).unwrap_or(&mark).to_vec())
}

fn write_mark(directory: &Path, text: &str) -> io::Result<()> {
    let mut mark = fs::File::create(directory.join(MARK))?;
    mark.write_all(text.as_bytes())?;
    mark.sync_all()?;
    fs::File::open(directory)?.sync_all()
}

fn read_or_empty(path: &Path) -> io::Result<Vec<u8>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

/// The files of an index, each with its length and when it was changed last.
fn list_files(directory: &Path, except: &[&str]) -> io::Result<String> {
    let mut files = Vec::new();
    for place in [directory.to_owned(), directory.join("blobs")] {
        let entries = match fs::read_dir(&place) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        for entry in entries {
            let entry = entry?;
            let about = match entry.metadata() {
                // sled deletes its unused blobs at any time.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                about => about?,
            };
            if about.is_file() && !except.iter().any(|name| entry.file_name() == *name) {
                let (seconds, nanoseconds) = (about.mtime(), about.mtime_nsec());
                let name = entry
                    .path()
                    .strip_prefix(directory)
                    .unwrap_or(&place)
                    .display()
                    .to_string();
                files.push(format!("{name} {} {seconds}.{nanoseconds:09}\n", about.len()));
            }
        }
    }
    files.sort();
    Ok(files.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_succeeds_when_the_files_cannot_be_listed() {
        let directory = tempfile::tempdir().unwrap();
        let (path, blobs) = (directory.path(), directory.path().join("blobs"));
        mark_open(path, None).unwrap();
        let mut redo = Redo::open(path).unwrap();
        // Listing a file fails as well.
        fs::write(&blobs, "").unwrap();
        redo.finish().unwrap();
        fs::remove_file(&blobs).unwrap();
        assert!(matches!(Left::read(path).unwrap(), Left::Unknown));
        redo.finish().unwrap();
        assert!(matches!(Left::read(path).unwrap(), Left::Idle));
    }
}
