//! An encrypted file: the header, the content under XTS, and 16 bytes of padding.
//!
//! The padding completes the content's last block, whatever its length. So the length follows from the size of the
//! stored file alone, and every size that a crash can leave is valid. A write changes only the blocks that it touches,
//! each within one sector, and never makes a synced byte depend on an unsynced one.
//!
//! Not here: authentication. Corruption garbles whole blocks, which the checksums of the content's own format detect.

use std::fmt;
use std::io::{Read, Write};
use std::sync::{Arc, OnceLock};

use core_types::{DiskError, DiskErrorKind, Entropy, File};
use parking_lot::RwLock;

use crate::header::{HEADER_BYTES, Header};
use crate::xts::{BLOCK_BYTES, Direction, Xts};
use crate::{Error, Key, is_sealed};

const HEADER: u64 = HEADER_BYTES as u64;
const BLOCK: u64 = BLOCK_BYTES as u64;
/// How much is decrypted at a time; a multiple of a block.
const PIECE_BYTES: usize = 256 * 1024;

pub(crate) struct EncryptedFile {
    pub(crate) stored: Arc<dyn File>,
    pub(crate) path: String,
    pub(crate) key: Key,
    pub(crate) entropy: Arc<dyn Entropy>,
    /// Shared by all handles of the file. A write rewrites whole blocks, parts of which others may be using.
    pub(crate) lock: Arc<RwLock<()>>,
    /// Set once the file has a header. Another handle may write it.
    pub(crate) cipher: OnceLock<Xts>,
}

impl EncryptedFile {
    fn stored_cipher(&self) -> Result<Option<&Xts>, DiskError> {
        if let Some(cipher) = self.cipher.get() {
            return Ok(Some(cipher));
        }
        let Some(header) = Header::read(&*self.stored)? else {
            return Ok(None);
        };
        let checked = self.key.check(header.key_id);
        checked.map_err(|error| DiskError::new(DiskErrorKind::Other, &self.path, error.to_string()))?;
        Ok(Some(self.cipher.get_or_init(|| header.cipher(&self.key))))
    }

    /// Writes a header if the file has none. It becomes durable with the first sync of the content.
    fn cipher_to_write(&self) -> Result<&Xts, DiskError> {
        if let Some(cipher) = self.stored_cipher()? {
            return Ok(cipher);
        }
        let header = Header {
            key_id: self.key.id,
            salt: self.entropy.bytes(),
        };
        self.stored.write_at(0, &header.encode())?;
        Ok(self.cipher.get_or_init(|| header.cipher(&self.key)))
    }

    fn content_length(&self) -> Result<u64, DiskError> {
        Ok(self.stored.len()?.saturating_sub(HEADER + BLOCK))
    }

    /// Fills the buffer, whose range must be within the content.
    fn fill(&self, cipher: &Xts, mut offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        let mut blocks = Vec::new();
        for piece in buffer.chunks_mut(PIECE_BYTES) {
            let skipped = (offset % BLOCK) as usize;
            let start = offset - offset % BLOCK;
            blocks.resize((skipped + piece.len()).next_multiple_of(BLOCK_BYTES), 0);
            self.stored.read_exact_at(HEADER + start, &mut blocks)?;
            cipher.apply(Direction::Decrypt, start, &mut blocks);
            piece.copy_from_slice(blocks.split_at(skipped).1.split_at(piece.len()).0);
            offset += piece.len() as u64;
        }
        Ok(())
    }

    /// Writes `bytes` with the rest of their first and last block, in one call of the disk. If they reach the end of the
    /// content, which is at `length`, the padding is written too, as zeros.
    fn store(&self, cipher: &Xts, length: u64, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let (start, end) = (offset - offset % BLOCK, offset + bytes.len() as u64);
        let stop = if end >= length {
            end + BLOCK
        } else {
            end.next_multiple_of(BLOCK)
        };
        let mut blocks = vec![0; (stop - start) as usize];
        let (before, rest) = blocks.split_at_mut((offset - start) as usize);
        let (middle, after) = rest.split_at_mut(bytes.len());
        middle.copy_from_slice(bytes);
        for (from, part) in [(start, before), (end, after)] {
            let existing = length.saturating_sub(from).min(part.len() as u64) as usize;
            self.fill(cipher, from, part.split_at_mut(existing).0)?;
        }
        cipher.apply(Direction::Encrypt, start, &mut blocks);
        self.stored.write_at(HEADER + start, &blocks)
    }

    /// Zeroes the padding before it becomes content. A truncation or a crash leaves old bytes there.
    fn clear_padding(&self, cipher: &Xts, length: u64) -> Result<(), DiskError> {
        self.store(cipher, length, length, &[])
    }
}

impl File for EncryptedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let _guard = self.lock.read();
        let count = self.content_length()?.saturating_sub(offset).min(buffer.len() as u64) as usize;
        if count == 0 {
            return Ok(0);
        }
        let buffer = buffer.split_at_mut(count).0;
        match self.stored_cipher()? {
            Some(cipher) => self.fill(cipher, offset, buffer)?,
            // The header is corrupt, or a crash lost it before the first sync. The content reads as noise, so that its
            // owner handles it like any torn or corrupt file.
            None => self.fill(&Header::default().cipher(&self.key), offset, buffer)?,
        }
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        if bytes.is_empty() {
            return Ok(());
        }
        let _guard = self.lock.write();
        let (length, cipher) = (self.content_length()?, self.cipher_to_write()?);
        if offset > length {
            self.clear_padding(cipher, length)?;
        }
        self.store(cipher, length, offset, bytes)
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        self.stored.sync_data()
    }

    fn set_len(&self, new_length: u64) -> Result<(), DiskError> {
        let _guard = self.lock.write();
        let length = self.content_length()?;
        if new_length == length {
            return Ok(());
        }
        if new_length > length {
            self.clear_padding(self.cipher_to_write()?, length)?;
        }
        self.stored.set_len(new_length.saturating_add(HEADER + BLOCK))
    }

    fn len(&self) -> Result<u64, DiskError> {
        let _guard = self.lock.read();
        self.content_length()
    }
}

impl fmt::Debug for EncryptedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncryptedFile({})", self.path)
    }
}

/// Decrypts a file of a data directory, or an object from [`Key::seal`], and returns the number of bytes written. Only an
/// object is held in memory. Nothing is written unless the key is right.
///
/// # Errors
/// [`Error::NotEncrypted`], [`Error::WrongKey`], [`Error::Io`], and for an object [`Error::Corrupt`].
pub fn decrypt(key: &Key, input: &mut dyn Read, output: &mut dyn Write) -> Result<u64, Error> {
    let mut bytes = Vec::new();
    (&mut *input).take(HEADER).read_to_end(&mut bytes)?;
    if is_sealed(&bytes) {
        input.read_to_end(&mut bytes)?;
        let plain = key.open(&bytes)?;
        output.write_all(&plain)?;
        return Ok(plain.len() as u64);
    }
    if bytes.is_empty() {
        // A file that was never written has no header.
        return Ok(0);
    }
    let header = Header::decode(&bytes).ok_or(Error::NotEncrypted)?;
    key.check(header.key_id)?;
    let (cipher, mut offset) = (header.cipher(key), 0);
    bytes.clear();
    loop {
        let count = (&mut *input).take(PIECE_BYTES as u64).read_to_end(&mut bytes)?;
        // The last block is held back, since it may be the padding.
        let content = bytes.len().saturating_sub(BLOCK_BYTES);
        let blocks = bytes.len().min(content.next_multiple_of(BLOCK_BYTES));
        cipher.apply(Direction::Decrypt, offset, bytes.split_at_mut(blocks).0);
        output.write_all(bytes.split_at(content).0)?;
        offset += content as u64;
        if count < PIECE_BYTES {
            return Ok(offset);
        }
        bytes.drain(..content);
    }
}
