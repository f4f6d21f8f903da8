//! The key, its file, and the keys that are derived from it.

use std::fmt;
use std::io::Read as _;
use std::path::Path;

use core_types::{Entropy, hex};

use crate::Error;

/// Identifies a key without revealing it.
pub(crate) type KeyId = [u8; 8];

/// A 256-bit key. `Debug` shows only its id.
#[derive(Clone)]
pub struct Key {
    secret: [u8; 32],
    pub(crate) id: KeyId,
}

/// What a derived key is for. The numbers are part of the format.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Id = 0,
    FileData = 1,
    FileTweak = 2,
    Object = 3,
    ValueSalt = 4,
    Value = 5,
}

impl Key {
    fn new(secret: [u8; 32]) -> Self {
        let mut key = Self { secret, id: [0; 8] };
        key.id = prefix(&key.derive(Purpose::Id, &[]));
        key
    }

    /// A new random key.
    #[must_use]
    pub fn generate(entropy: &dyn Entropy) -> Self {
        Self::new(entropy.bytes())
    }

    /// Reads a key file: 64 hexadecimal digits. White space, a byte order mark and lines that start with `#` are
    /// ignored.
    ///
    /// # Errors
    /// [`Error::KeyFile`].
    pub fn load(path: &Path) -> Result<Self, Error> {
        let failed = |reason: String| Error::KeyFile(path.to_owned(), reason);
        // Opening a pipe could block, and a pipe would be empty at the second read.
        if std::fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(failed("it is not a regular file".to_owned()));
        }
        let mut bytes = Vec::new();
        let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
        read.map_err(|error| failed(error.to_string()))?;
        Self::parse(&String::from_utf8_lossy(&bytes))
            .ok_or_else(|| failed("expected 64 hexadecimal digits, as `everpost key generate` writes them".to_owned()))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let lines = text.trim_start_matches('\u{feff}').lines();
        let lines = lines.filter(|line| !line.trim_start().starts_with('#'));
        let digits: String = lines.flat_map(str::split_whitespace).collect();
        Some(Self::new(*blake3::Hash::from_hex(digits).ok()?.as_bytes()))
    }

    /// The content of a key file.
    #[must_use]
    pub fn to_text(&self) -> String {
        format!("{}\n", hex::encode(&self.secret))
    }

    /// The key's id: 16 hexadecimal digits. It is not secret.
    #[must_use]
    pub fn id(&self) -> String {
        hex::encode(&self.id)
    }

    /// Fails unless this is the key with that id.
    pub(crate) fn check(&self, id: KeyId) -> Result<(), Error> {
        if id == self.id {
            return Ok(());
        }
        let (needed, given) = (hex::encode(&id), self.id());
        Err(Error::WrongKey { needed, given })
    }

    /// The keyed BLAKE3 of the purpose's number and the parts.
    pub(crate) fn derive(&self, purpose: Purpose, parts: &[&[u8]]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_keyed(&self.secret);
        hasher.update(&[purpose as u8]);
        for part in parts {
            hasher.update(part);
        }
        hasher.finalize().into()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

/// The first `N` bytes of a hash.
pub(crate) fn prefix<const N: usize>(hash: &[u8; 32]) -> [u8; N] {
    const { assert!(N <= 32) };
    hash.first_chunk().copied().unwrap_or([0; N])
}

/// How much of a key file is read.
const FILE_BYTES_MAX: u64 = 4096;
