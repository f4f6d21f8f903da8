//! Remembers what DNS said about a client, so that a transaction with many recipients waits for it once.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a value is used.
const LIFETIME: Duration = Duration::from_secs(30);
/// Values that are kept. A full memo is emptied.
const ENTRIES_MAX: usize = 512;

/// Values by the hash of their question.
pub(super) struct Memo<V>(Mutex<BTreeMap<u64, (Instant, V)>>);

impl<V: Clone> Memo<V> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    pub(super) fn get(&self, id: u64) -> Option<V> {
        let values = self.0.lock();
        let (_, value) = values.get(&id).filter(|(made, _)| made.elapsed() < LIFETIME)?;
        Some(value.clone())
    }

    pub(super) fn insert(&self, id: u64, value: V) {
        let mut values = self.0.lock();
        if values.len() >= ENTRIES_MAX {
            values.clear();
        }
        values.insert(id, (Instant::now(), value));
    }
}
