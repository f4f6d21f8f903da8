//! The files of a segment, as a tantivy directory over [`Disk`].
//!
//! A file is `search/SEGMENT.NAME`. It consists of blocks, each followed by a CRC-32C that also covers the file's name,
//! the block's number and whether it is the last. Every read verifies its blocks, so tantivy sees no wrong byte and
//! nothing needs to be synced. Nothing is mapped into memory.

use std::fmt;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use core_types::{Disk, DiskError, DiskErrorKind, File, OpenMode};
use parking_lot::Mutex;
use tantivy::directory::error::{DeleteError, OpenReadError, OpenWriteError};
use tantivy::directory::{
    AntiCallToken, FileHandle, OwnedBytes, TerminatingWrite, WatchCallback, WatchHandle, WritePtr,
};
use tantivy::{Directory, HasLen};

/// The index's folder in the data directory.
pub(crate) const FOLDER: &str = "search";

/// The files of one segment.
#[derive(Clone)]
pub(crate) struct Files {
    disk: Arc<dyn Disk>,
    segment: u32,
    written: Arc<AtomicU64>,
}

impl Files {
    pub(crate) fn new(disk: Arc<dyn Disk>, segment: u32) -> Self {
        let written = Arc::default();
        Self { disk, segment, written }
    }

    /// Bytes that were written through this value and its clones.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    fn path(&self, name: &Path) -> String {
        format!("{FOLDER}/{}.{}", self.segment, name.display())
    }

    fn create(&self, name: &Path) -> io::Result<BlockWriter> {
        let path = self.path(name);
        let file = self
            .disk
            .open(&path, OpenMode::CreateOrOpen)
            .map_err(io::Error::other)?;
        file.set_len(0).map_err(io::Error::other)?;
        Ok(BlockWriter {
            blocks: Blocks::new(file, path),
            number: 0,
            buffer: Vec::new(),
            written: Arc::clone(&self.written),
        })
    }
}

/// The segment that a file of the folder belongs to.
pub(crate) fn segment_of(name: &str) -> Option<u32> {
    let number = name.split_once('.')?.0.parse().ok();
    number.filter(|number| *number < u32::MAX / 2)
}

/// The names in the folder.
pub(crate) fn list(disk: &dyn Disk) -> Result<Vec<String>, DiskError> {
    match disk.list(FOLDER) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(Vec::new()),
        names => names,
    }
}

/// Removes everything in the folder but the files of the segments to `keep`.
pub(crate) fn clean(disk: &dyn Disk, keep: &[u32]) -> Result<(), DiskError> {
    for name in list(disk)? {
        if segment_of(&name).is_none_or(|segment| keep.binary_search(&segment).is_err()) {
            let path = format!("{FOLDER}/{name}");
            disk.remove(&path).or_else(|_| disk.remove_dir_all(&path))?;
        }
    }
    Ok(())
}

impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{FOLDER}/{}.*", self.segment)
    }
}

impl Directory for Files {
    fn get_file_handle(&self, name: &Path) -> Result<Arc<dyn FileHandle>, OpenReadError> {
        let failed = |error: DiskError| match error.kind {
            DiskErrorKind::NotFound => OpenReadError::FileDoesNotExist(name.to_owned()),
            _ => OpenReadError::wrap_io_error(io::Error::other(error), name.to_owned()),
        };
        let path = self.path(name);
        let file = self.disk.open(&path, OpenMode::Read).map_err(failed)?;
        let stored_bytes = usize::try_from(file.len().map_err(failed)?).unwrap_or(usize::MAX);
        Ok(Arc::new(BlockReader {
            blocks: Blocks::new(file, path),
            stored_bytes,
            last_read: Mutex::new((0, OwnedBytes::empty())),
        }))
    }

    fn delete(&self, name: &Path) -> Result<(), DeleteError> {
        self.disk
            .remove(&self.path(name))
            .map_err(|error| DeleteError::IoError {
                io_error: Arc::new(io::Error::other(error)),
                filepath: name.to_owned(),
            })
    }

    fn exists(&self, name: &Path) -> Result<bool, OpenReadError> {
        match self.get_file_handle(name) {
            Err(OpenReadError::FileDoesNotExist(_)) => Ok(false),
            opened => opened.map(|_| true),
        }
    }

    fn open_write(&self, name: &Path) -> Result<WritePtr, OpenWriteError> {
        match self.create(name) {
            Ok(writer) => Ok(BufWriter::new(Box::new(writer))),
            Err(error) => Err(OpenWriteError::wrap_io_error(error, name.to_owned())),
        }
    }

    fn atomic_read(&self, name: &Path) -> Result<Vec<u8>, OpenReadError> {
        let file = self.get_file_handle(name)?;
        let bytes = file.read_bytes(0..file.len());
        let bytes = bytes.map_err(|error| OpenReadError::wrap_io_error(error, name.to_owned()))?;
        Ok(bytes.to_vec())
    }

    /// Nobody reads a segment before it is complete, and a torn file fails its checksum.
    fn atomic_write(&self, name: &Path, data: &[u8]) -> io::Result<()> {
        // tantivy's list for its own garbage collection, which never runs.
        if name == Path::new(".managed.json") {
            return Ok(());
        }
        let mut writer = self.create(name)?;
        writer.write_all(data)?;
        writer.terminate()
    }

    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }

    fn watch(&self, _: WatchCallback) -> tantivy::Result<WatchHandle> {
        Ok(WatchHandle::empty())
    }
}

#[derive(Debug)]
struct Blocks {
    file: Arc<dyn File>,
    path: String,
}

impl Blocks {
    fn new(file: Arc<dyn File>, path: String) -> Self {
        Self { file, path }
    }

    fn checksum(&self, number: usize, is_last: bool, data: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let place = ((number as u64) << 1) | u64::from(is_last);
        let seed = crc32c::crc32c_append(crc32c::crc32c(self.path.as_bytes()), &place.to_le_bytes());
        crc32c::crc32c_append(seed, data).to_le_bytes()
    }
}

struct BlockWriter {
    blocks: Blocks,
    number: usize,
    /// The current block. A full one waits here until it is known whether it is the last.
    buffer: Vec<u8>,
    written: Arc<AtomicU64>,
}

impl BlockWriter {
    fn write_block(&mut self, is_last: bool) -> io::Result<()> {
        let mut block = std::mem::take(&mut self.buffer);
        block.extend(self.blocks.checksum(self.number, is_last, &block));
        let offset = (self.number * STORED_BLOCK_BYTES) as u64;
        self.blocks.file.write_at(offset, &block).map_err(io::Error::other)?;
        self.written.fetch_add(block.len() as u64, Ordering::Relaxed);
        self.number += 1;
        block.clear();
        self.buffer = block;
        Ok(())
    }
}

impl Write for BlockWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == BLOCK_BYTES && !bytes.is_empty() {
            self.write_block(false)?;
        }
        let taken = bytes.get(..BLOCK_BYTES - self.buffer.len()).unwrap_or(bytes);
        self.buffer.extend_from_slice(taken);
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TerminatingWrite for BlockWriter {
    fn terminate_ref(&mut self, _: AntiCallToken) -> io::Result<()> {
        self.write_block(true)
    }
}

#[derive(Debug)]
struct BlockReader {
    blocks: Blocks,
    stored_bytes: usize,
    /// The blocks that were read last, and their offset. A merge reads many short ranges in order.
    last_read: Mutex<(usize, OwnedBytes)>,
}

impl BlockReader {
    fn read_blocks(&self, numbers: Range<usize>) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(numbers.len() * BLOCK_BYTES + CHECKSUM_BYTES);
        for number in numbers {
            let (start, offset) = (bytes.len(), number * STORED_BLOCK_BYTES);
            let left = self.stored_bytes.saturating_sub(offset);
            bytes.resize(start + left.min(STORED_BLOCK_BYTES), 0);
            let block = bytes.get_mut(start..).unwrap_or_default();
            let read = self.blocks.file.read_exact_at(offset as u64, block);
            read.map_err(io::Error::other)?;
            let (data, checksum) = block.split_last_chunk().ok_or_else(|| self.corrupt())?;
            if *checksum != self.blocks.checksum(number, left <= STORED_BLOCK_BYTES, data) {
                return Err(self.corrupt());
            }
            bytes.truncate(bytes.len() - CHECKSUM_BYTES);
        }
        Ok(bytes)
    }

    fn corrupt(&self) -> io::Error {
        io::Error::other(format!("{} is corrupt", self.blocks.path))
    }
}

impl HasLen for BlockReader {
    fn len(&self) -> usize {
        let checksums = self.stored_bytes.div_ceil(STORED_BLOCK_BYTES) * CHECKSUM_BYTES;
        self.stored_bytes.saturating_sub(checksums)
    }
}

impl FileHandle for BlockReader {
    fn read_bytes(&self, range: Range<usize>) -> io::Result<OwnedBytes> {
        if range.is_empty() {
            return Ok(OwnedBytes::empty());
        }
        if range.end > self.len() {
            return Err(self.corrupt());
        }
        let mut last_read = self.last_read.lock();
        if range.start < last_read.0 || range.end > last_read.0 + last_read.1.len() {
            let numbers = range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES);
            *last_read = (numbers.start * BLOCK_BYTES, OwnedBytes::new(self.read_blocks(numbers)?));
        }
        Ok(last_read.1.slice(range.start - last_read.0..range.end - last_read.0))
    }
}

const STORED_BLOCK_BYTES: usize = 16 * 1024;
const CHECKSUM_BYTES: usize = 4;
const BLOCK_BYTES: usize = STORED_BLOCK_BYTES - CHECKSUM_BYTES;

#[cfg(test)]
mod tests {
    use platform::FaultyDisk;

    use super::*;

    fn write(length: usize) -> (FaultyDisk, Files, Vec<u8>) {
        let disk = FaultyDisk::new();
        disk.create_dir_all(FOLDER).unwrap();
        let files = Files::new(Arc::new(disk.clone()), 1);
        let bytes: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
        files.atomic_write(Path::new("a"), &bytes).unwrap();
        (disk, files, bytes)
    }

    #[test]
    fn every_range_reads_back() {
        for length in [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 3 * BLOCK_BYTES] {
            let (_, files, bytes) = write(length);
            let file = files.get_file_handle(Path::new("a")).unwrap();
            assert_eq!(file.len(), length);
            for range in [length / 2..length, 0..length / 3, 0..length, length / 3..length / 2] {
                assert_eq!(file.read_bytes(range.clone()).unwrap().as_slice(), &bytes[range]);
            }
        }
    }

    #[test]
    fn a_changed_cut_or_renamed_file_is_not_read() {
        let damages: [fn(&FaultyDisk); 3] = [
            |disk| disk.flip_bit("search/1.a", 20_000, 0),
            |disk| disk.truncate_at_rest("search/1.a", STORED_BLOCK_BYTES as u64),
            |disk| disk.rename("search/1.b", "search/1.a").unwrap(),
        ];
        for damage in damages {
            let (disk, files, bytes) = write(2 * BLOCK_BYTES);
            files.atomic_write(Path::new("b"), &bytes).unwrap();
            damage(&disk);
            assert!(files.atomic_read(Path::new("a")).is_err());
        }
    }
}
