//! Outbound mail that leaves before the next checkpoint gets no file (ADR 12).
//!
//! Only a blob that was stored once, together with the op that queued it, can go without: no other op relies on that copy.
//! It stays readable while the log has its segment, for readers that have just seen its queue entry.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use core_types::{BlobId, File};

use crate::committer::Position;

/// The most blobs that stay readable. Each takes about 150 bytes.
const DEPARTED_MAX: usize = 20_000;

#[derive(Default)]
pub(crate) struct Transit {
    /// The blobs without a file that were stored more than once.
    shared: BTreeSet<BlobId>,
    /// Those that need none once they are released.
    queued: BTreeSet<BlobId>,
    departed: BTreeMap<BlobId, Departed>,
    /// The departed blobs, oldest first.
    order: VecDeque<BlobId>,
}

/// A [`Position`] that does not keep its segment.
struct Departed {
    segment: Weak<dyn File>,
    offset: u64,
    length: usize,
    crc: u32,
}

impl Transit {
    /// A blob that has no file yet came with the op that queued it.
    pub(crate) fn note_queued(&mut self, id: BlobId) {
        if !self.shared.contains(&id) {
            self.queued.insert(id);
        }
    }

    /// A blob that has no file yet is stored again or counted as a copy.
    pub(crate) fn note_shared(&mut self, id: BlobId) {
        self.queued.remove(&id);
        self.shared.insert(id);
    }

    /// The blob has its file, or is erased.
    pub(crate) fn forget(&mut self, id: BlobId) {
        self.shared.remove(&id);
        self.queued.remove(&id);
        self.departed.remove(&id);
    }

    pub(crate) fn is_queued(&self, id: BlobId) -> bool {
        self.queued.contains(&id)
    }

    pub(crate) fn note_departed(&mut self, id: BlobId, place: &Position) {
        self.forget(id);
        let departed = Departed {
            segment: Arc::downgrade(&place.file),
            offset: place.offset,
            length: place.length,
            crc: place.crc,
        };
        self.departed.insert(id, departed);
        self.order.push_back(id);
        if let Some(oldest) = (self.order.len() > DEPARTED_MAX)
            .then(|| self.order.pop_front())
            .flatten()
        {
            self.departed.remove(&oldest);
        }
    }

    /// Where a departed blob can still be read.
    pub(crate) fn place(&self, id: BlobId) -> Option<Position> {
        let departed = self.departed.get(&id)?;
        Some(Position {
            seq: 0,
            file: departed.segment.upgrade()?,
            offset: departed.offset,
            length: departed.length,
            crc: departed.crc,
            log_batch: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use consensus::piggyback::LoggedBlob;
    use core_types::{Disk, OpenMode};
    use platform::FaultyDisk;

    use super::*;
    use crate::files::compressed_path;
    use crate::testing::{get, message, open, put, seal};
    use crate::{BlobError, BlobStore, Encoded};

    /// Adopts a message from a segment of its own, and returns that.
    async fn log(store: &BlobStore, disk: &FaultyDisk, raw: &[u8], name: &str) -> Arc<dyn File> {
        let sealed = seal(store, raw).await.unwrap();
        let Encoded::Memory(file) = sealed.encoded() else {
            panic!()
        };
        let segment = disk.open(name, OpenMode::CreateNew).unwrap();
        segment.write_at(0, file).unwrap();
        store.adopt_logged(LoggedBlob {
            id: sealed.id(),
            batch: 1,
            segment: Arc::clone(&segment),
            offset: 0,
            length: file.len(),
            crc: crc32c::crc32c(file),
        });
        segment
    }

    #[tokio::test]
    async fn a_blob_that_has_left_gets_no_file_and_is_readable_while_its_segment_lasts() {
        let (disk, raw) = (FaultyDisk::new(), message(500, 1));
        let (store, id) = (open(&disk).await, BlobId::of(&raw));
        let segment = log(&store, &disk, &raw, "segment").await;
        store.journal().note_transit(id);
        store.journal().release(id);
        assert_eq!(store.journal().oldest_logged(), None);
        store.flush().await.unwrap();
        assert!(!disk.paths().contains(&compressed_path(id)));
        assert!(!store.has(id).await.unwrap() && get(&store, id).await.unwrap() == raw);
        drop(segment);
        assert!(matches!(get(&store, id).await, Err(BlobError::NotFound(_))));
    }

    #[tokio::test]
    async fn a_blob_that_another_op_may_need_gets_its_file() {
        for steps in [
            "log release",
            "log transit",
            "put log transit release",
            "log put transit release",
            "log transit put release",
            "log transit log release",
            "log transit has release",
            "log transit release put",
            "log transit release log",
        ] {
            let (disk, raw) = (FaultyDisk::new(), message(500, 1));
            let (store, id, mut segments) = (open(&disk).await, BlobId::of(&raw), Vec::new());
            for (number, step) in steps.split(' ').enumerate() {
                match step {
                    "log" => segments.push(log(&store, &disk, &raw, &number.to_string()).await),
                    "put" => drop(put(&store, &raw).await.unwrap()),
                    "has" => assert!(store.has(id).await.unwrap()),
                    "transit" => store.journal().note_transit(id),
                    _ => store.journal().release(id),
                }
            }
            store.flush().await.unwrap();
            assert!(disk.paths().contains(&compressed_path(id)), "{steps}");
        }
    }
}
