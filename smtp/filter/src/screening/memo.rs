//! Remembers what DNS said about a client, so that a transaction with many recipients waits for it once.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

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
        let values = lock(&self.0);
        let (_, value) = values.get(&id).filter(|(made, _)| made.elapsed() < LIFETIME)?;
        Some(value.clone())
    }

    pub(super) fn insert(&self, id: u64, value: V) {
        let mut values = lock(&self.0);
        if values.len() >= ENTRIES_MAX {
            values.clear();
        }
        values.insert(id, (Instant::now(), value));
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
