//! Remembers the first point reads of one command.
//!
//! A command reads most rows several times: to decide, to see whether they changed, and for the digest. The state does
//! not change meanwhile, and a read of an absent key goes through every layer of the index.

use core_types::{KvError, KvRead};
use parking_lot::Mutex;

/// Rows that are remembered. Reason: a delivery to three accounts reads fewer, and they are searched linearly.
const ROWS_MAX: usize = 32;
/// Larger values are not remembered.
const VALUE_BYTES_MAX: usize = 4096;

/// A key, and its value if it has one.
type Row = (Vec<u8>, Option<Vec<u8>>);

/// A view of `base`, which must not change while this exists.
pub(crate) struct ReadCache<'a> {
    base: &'a dyn KvRead,
    rows: Mutex<Vec<Row>>,
}

impl<'a> ReadCache<'a> {
    pub(crate) fn new(base: &'a dyn KvRead) -> Self {
        let rows = Mutex::new(Vec::with_capacity(ROWS_MAX));
        Self { base, rows }
    }
}

impl KvRead for ReadCache<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let mut rows = self.rows.lock();
        // Keys of one space differ at their end sooner than at their start.
        let is_it = |(known, _): &&Row| known.last() == key.last() && known == key;
        if let Some((_, value)) = rows.iter().find(is_it) {
            return Ok(value.clone());
        }
        let value = self.base.get(key)?;
        if rows.len() < ROWS_MAX && value.as_ref().map_or(0, Vec::len) <= VALUE_BYTES_MAX {
            rows.push((key.to_vec(), value.clone()));
        }
        Ok(value)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.base.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.base.scan_back(from, to, visit)
    }
}
