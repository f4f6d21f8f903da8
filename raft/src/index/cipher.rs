//! Encryption of the values that an engine stores.
//!
//! It lies below the packed layout, so rows are compressed and gathered into buckets first, and the verification at
//! start sees plain rows. Keys stay readable, because the engines sort by them.

use std::sync::Arc;

use core_types::{Batch, KvError, KvRead};

use super::layout::Visit;

/// Authenticated encryption of one value, bound to its key.
pub trait ValueCipher: Send + Sync {
    /// The bytes to store.
    fn seal(&self, key: &[u8], value: &[u8]) -> Vec<u8>;

    /// The value, or `None` if authentication fails.
    fn open(&self, key: &[u8], sealed: &[u8]) -> Option<Vec<u8>>;
}

/// How an engine's values are stored: encrypted, or by default as they are.
#[derive(Clone, Default)]
pub struct Values(Option<Arc<dyn ValueCipher>>);

impl Values {
    /// Values that `cipher` encrypts. An index that was written otherwise counts as corrupt.
    #[must_use]
    pub fn encrypted(cipher: Arc<dyn ValueCipher>) -> Self {
        Self(Some(cipher))
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.0.is_some()
    }

    /// The batch to store.
    pub(super) fn seal(&self, batch: Batch) -> Batch {
        let Some(cipher) = &self.0 else { return batch };
        let seal = |(key, value): (Vec<u8>, Option<Vec<u8>>)| {
            let sealed = value.map(|value| cipher.seal(&key, &value));
            (key, sealed)
        };
        batch.into_iter().map(seal).collect()
    }

    /// Calls `read` with the plain entries of `stored`.
    pub(super) fn read<T>(&self, stored: &dyn KvRead, read: impl FnOnce(&dyn KvRead) -> T) -> T {
        match self.0.as_deref() {
            Some(cipher) => read(&Decrypted { stored, cipher }),
            None => read(stored),
        }
    }
}

struct Decrypted<'a> {
    stored: &'a dyn KvRead,
    cipher: &'a dyn ValueCipher,
}

impl Decrypted<'_> {
    fn open(&self, key: &[u8], sealed: &[u8]) -> Result<Vec<u8>, KvError> {
        let value = self.cipher.open(key, sealed);
        value.ok_or_else(|| KvError::Damaged("an entry cannot be decrypted".to_owned()))
    }

    fn visit(&self, from: &[u8], to: &[u8], is_back: bool, visit: &mut Visit<'_>) -> Result<(), KvError> {
        let mut result = Ok(());
        let mut each = |key: &[u8], sealed: &[u8]| match self.open(key, sealed) {
            Ok(value) => visit(key, &value),
            Err(error) => {
                result = Err(error);
                false
            }
        };
        match is_back {
            true => self.stored.scan_back(from, to, &mut each)?,
            false => self.stored.scan(from, to, &mut each)?,
        }
        result
    }
}

impl KvRead for Decrypted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.stored.get(key)?.map(|sealed| self.open(key, &sealed)).transpose()
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), KvError> {
        self.visit(from, to, false, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), KvError> {
        self.visit(from, to, true, visit)
    }
}
