//! Compiled scripts, by the hash of their source. An entry is therefore never out of date.

use core_types::LruCache;
use sieve::{Error, Script};
use state::records::Value;

/// The estimated memory of all entries.
const BYTES_MAX: usize = 32 * 1024 * 1024;
/// The memory of a compiled script for each octet of a dense source.
const BYTES_PER_OCTET: u64 = 24;
const BYTES_PER_ENTRY: u64 = 256;

pub(crate) type Compiled = Result<Script, Error>;
type Key = [u8; 32];

pub(crate) struct Cache(LruCache<Key, Compiled>);

impl Default for Cache {
    fn default() -> Self {
        Self(LruCache::new(BYTES_MAX))
    }
}

impl Cache {
    pub(crate) fn key(source: &Value) -> Key {
        match source {
            Value::Bytes(bytes) => *blake3::hash(bytes).as_bytes(),
            Value::Blob { blob, .. } => blob.0,
        }
    }

    pub(crate) fn get(&mut self, key: &Key) -> Option<Compiled> {
        self.0.get(key).cloned()
    }

    pub(crate) fn insert(&mut self, key: Key, source_size: u64, script: Compiled) {
        let bytes = BYTES_PER_ENTRY + source_size * BYTES_PER_OCTET;
        self.0.insert(key, script, usize::try_from(bytes).unwrap_or(usize::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_script_makes_room() {
        let mut cache = Cache::default();
        for number in [0, 1, 1, 2] {
            cache.insert(
                [number; 32],
                crate::storage::SCRIPT_BYTES_MAX / 2,
                Script::compile(b"keep;"),
            );
        }
        let kept = [0, 1, 2].map(|number| cache.get(&[number; 32]).is_some());
        assert_eq!(kept, [false, true, true]);
    }
}
