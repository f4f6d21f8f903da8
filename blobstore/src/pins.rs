//! Which blobs must not be collected: those that were put lately, whatever refers to them.
//!
//! An op that names a blob may be in doubt for a while; every put, also of a blob that exists, pins it for the grace time,
//! which is longer. Removal and pinning exclude each other: a blob is checked and declared as being removed under one
//! lock, and a put waits until the removal is over, finds the blob gone and stores it anew.
//!
//! Memory: some 30 octets for each blob put within the grace time. A pin keeps 8 octets of the name; two names that share
//! them protect each other, which does no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::BlobId;
use core_types::limits::{BLOB_MARKS_MAX, PURGE_DELAY};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// See the module.
pub(crate) struct Pins {
    grace: Duration,
    opened: Instant,
    state: Mutex<State>,
    removed: Notify,
}

#[derive(Default)]
struct State {
    /// When each was last pinned, as time since the store was opened.
    pins: BTreeMap<[u8; 8], Duration>,
    marks: BTreeMap<BlobId, Duration>,
    /// Blobs that have lost a reference, or were found without one. Every collection looks at them.
    candidates: BTreeSet<BlobId>,
    removing: BTreeSet<BlobId>,
    /// Pinned blobs whose last write failed.
    failed: BTreeSet<[u8; 8]>,
}

/// The permission to remove one blob; puts of it wait until it is dropped.
pub(crate) struct Removal<'a> {
    pins: &'a Pins,
    id: BlobId,
}

impl Drop for Removal<'_> {
    fn drop(&mut self) {
        let mut state = self.pins.state.lock();
        state.removing.remove(&self.id);
        state.marks.remove(&self.id);
        drop(state);
        self.pins.removed.notify_waiters();
    }
}

impl Pins {
    pub(crate) fn new(grace: Duration) -> Self {
        Self {
            grace,
            opened: Instant::now(),
            state: Mutex::default(),
            removed: Notify::new(),
        }
    }

    pub(crate) fn grace(&self) -> Duration {
        self.grace
    }

    /// Pins a blob from now on, after a removal that is under way.
    pub(crate) async fn pin(&self, id: BlobId) {
        loop {
            let removed = self.removed.notified();
            tokio::pin!(removed);
            removed.as_mut().enable();
            {
                let mut state = self.state.lock();
                if !state.removing.contains(&id) {
                    state.pins.insert(key(id), self.opened.elapsed());
                    state.marks.remove(&id);
                    return;
                }
            }
            removed.await;
        }
    }

    /// A blob has become durable. Renews its pin.
    pub(crate) fn note_stored(&self, id: BlobId) {
        let mut state = self.state.lock();
        state.pins.insert(key(id), self.opened.elapsed());
        state.failed.remove(&key(id));
    }

    /// A pinned blob was not written after all.
    pub(crate) fn note_failed(&self, id: BlobId) {
        self.state.lock().failed.insert(key(id));
    }

    /// Whether a blob was stored within the grace time, or is being stored. If not, it may still be here.
    pub(crate) fn was_stored(&self, id: BlobId) -> bool {
        let state = self.state.lock();
        state.pins.contains_key(&key(id)) && !state.failed.contains(&key(id))
    }

    /// Whether nothing may be collected yet, since nobody knows what was put before the start.
    pub(crate) fn all_pinned(&self) -> bool {
        self.opened.elapsed() < self.grace
    }

    /// Forgets pins whose time is over.
    pub(crate) fn prune(&self) {
        let now = self.opened.elapsed();
        let State { pins, failed, .. } = &mut *self.state.lock();
        pins.retain(|_, pinned| now < *pinned + self.grace);
        failed.retain(|key| pins.contains_key(key));
    }

    /// Takes note that nothing refers to a blob; whether it has been so for the grace time, without a pin.
    pub(crate) fn mark(&self, id: BlobId, marks_max: usize) -> bool {
        let now = self.opened.elapsed();
        let mut state = self.state.lock();
        if is_pinned(&state, id, now, self.grace) {
            state.marks.remove(&id);
            return false;
        }
        if let Some(marked) = state.marks.get(&id) {
            return now >= *marked + self.grace;
        }
        if state.marks.len() < marks_max {
            state.marks.insert(id, now);
        }
        false
    }

    /// Something refers to the blob (again), or it is gone.
    pub(crate) fn unmark(&self, id: BlobId) {
        let mut state = self.state.lock();
        state.marks.remove(&id);
        state.candidates.remove(&id);
    }

    /// Has the next collections look at a blob. If too many wait already, it is left to their walk.
    pub(crate) fn add_candidate(&self, id: BlobId) {
        let candidates = &mut self.state.lock().candidates;
        if candidates.len() < BLOB_MARKS_MAX {
            candidates.insert(id);
        }
    }

    pub(crate) fn candidates(&self) -> BTreeSet<BlobId> {
        self.state.lock().candidates.clone()
    }

    /// Checks once more that there is no pin, and keeps puts of the blob waiting from then on.
    pub(crate) fn begin_removal(&self, id: BlobId) -> Option<Removal<'_>> {
        let now = self.opened.elapsed();
        let mut state = self.state.lock();
        if is_pinned(&state, id, now, self.grace) || !state.marks.contains_key(&id) || !state.removing.insert(id) {
            return None;
        }
        Some(Removal { pins: self, id })
    }

    /// Whether a blob was put, or may have been before the start, too recently for a purge to erase it.
    pub(crate) fn is_recent(&self, id: BlobId) -> bool {
        self.is_recent_in(&self.state.lock(), id)
    }

    /// [`Self::begin_removal`] for a purge, which needs no mark and waits for [`PURGE_DELAY`] only.
    pub(crate) fn begin_erasure(&self, id: BlobId) -> Option<Removal<'_>> {
        let mut state = self.state.lock();
        if self.is_recent_in(&state, id) || !state.removing.insert(id) {
            return None;
        }
        Some(Removal { pins: self, id })
    }

    fn is_recent_in(&self, state: &State, id: BlobId) -> bool {
        let (now, delay) = (self.opened.elapsed(), self.grace.min(PURGE_DELAY));
        now < delay || is_pinned(state, id, now, delay)
    }

    pub(crate) fn marked_count(&self) -> u64 {
        self.state.lock().marks.len() as u64
    }
}

fn is_pinned(state: &State, id: BlobId, now: Duration, grace: Duration) -> bool {
    state.pins.get(&key(id)).is_some_and(|pinned| now < *pinned + grace)
}

fn key(id: BlobId) -> [u8; 8] {
    id.0.first_chunk::<8>().copied().unwrap_or_default()
}
