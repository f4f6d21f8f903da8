//! Erases purged blobs without the grace time of garbage collection: their files, quarantined copies and the journal.

use std::collections::BTreeSet;
use std::sync::Arc;

use core_types::BlobId;

use crate::run::run;
use crate::{BlobError, BlobStore, IsReferenced};

impl BlobStore {
    /// Whether the blob was put so recently that an op may be about to refer to it.
    #[must_use]
    pub fn is_recently_put(&self, id: BlobId) -> bool {
        self.pins().is_recent(id)
    }

    /// Erases blobs that nothing refers to, and returns those that were put or referenced meanwhile and so stay. The
    /// caller ensures that `is_referenced` is up to date.
    ///
    /// # Errors
    /// Errors of the disk and of `is_referenced`. The call can be repeated.
    pub async fn erase(&self, ids: &[BlobId], is_referenced: &IsReferenced) -> Result<Vec<BlobId>, BlobError> {
        // First the journal: a record that is replayed after a crash would bring the file back.
        match self.journal().wipe().await.and(self.flush().await) {
            Ok(()) => self.erase_files(ids, is_referenced).await,
            // Emptying the journal needs space, which this makes for the next call.
            Err(BlobError::Full) => self.erase_files(ids, is_referenced).await.and(Err(BlobError::Full)),
            Err(error) => Err(error),
        }
    }

    /// The part of [`Self::erase`] that needs no free space. The journal may keep a copy, or restore a file after a crash.
    ///
    /// # Errors
    /// As [`Self::erase`].
    pub async fn erase_files(&self, ids: &[BlobId], is_referenced: &IsReferenced) -> Result<Vec<BlobId>, BlobError> {
        let (mut erased, mut left) = (BTreeSet::new(), Vec::new());
        for &id in ids {
            let removal = self.pins().begin_erasure(id);
            if removal.is_none() || self.is_in_journal(id) || is_referenced(id).await? {
                left.push(id);
                continue;
            }
            self.journal().forget_departed(id);
            let files = Arc::clone(self.files());
            let removed = run(self.pool(), move || {
                // A cold blob frees no bytes, but the removal of its header must be durable too.
                let is_cold = files.has_stub(id);
                match files.remove(id)? {
                    0 if !is_cold => Ok(0),
                    bytes => files.sync_directory_of(id).map(|()| bytes),
                }
            });
            let bytes = self.journal().note(removed.await?)?;
            self.health().removed(u64::from(bytes > 0), bytes);
            erased.insert(id.to_string());
        }
        let disk = Arc::clone(&self.files().disk);
        let removed = run(self.pool(), move || {
            for name in disk.list(QUARANTINE_DIR)? {
                if name.split_once('.').is_some_and(|(id, _)| erased.contains(id)) {
                    disk.remove(&format!("{QUARANTINE_DIR}/{name}"))?;
                }
            }
            disk.sync_dir(QUARANTINE_DIR)
        });
        self.journal().note(removed.await?.map_err(BlobError::from))?;
        Ok(left)
    }
}

const QUARANTINE_DIR: &str = "quarantine";

#[cfg(test)]
mod tests {
    use core_types::Disk;
    use core_types::limits::PURGE_DELAY;
    use platform::FaultyDisk;

    use super::*;
    use crate::testing::{get, message, open, put};

    #[tokio::test(start_paused = true)]
    async fn only_blobs_without_a_reference_or_a_recent_put_are_erased() {
        let disk = FaultyDisk::new();
        let store = open(&disk).await;
        let mut ids = Vec::new();
        for seed in 0..3 {
            ids.push(put(&store, &message(500, seed)).await.unwrap());
        }
        tokio::time::advance(PURGE_DELAY).await;
        put(&store, &message(500, 1)).await.unwrap();
        let only_in_journal = put(&store, &message(500, 3)).await.unwrap();
        let referenced = ids[2];
        let is_referenced: IsReferenced = Arc::new(move |id| Box::pin(async move { Ok(id == referenced) }));
        assert_eq!(store.erase(&ids, &is_referenced).await.unwrap(), ids[1..]);
        assert!(disk.list("blobs.journal").unwrap().is_empty());

        let later = put(&store, &message(500, 4)).await.unwrap();
        drop(store);
        let store = open(&disk).await;
        assert!(!store.has(ids[0]).await.unwrap());
        for (id, seed) in [(ids[1], 1), (ids[2], 2), (only_in_journal, 3), (later, 4)] {
            assert_eq!(get(&store, id).await.unwrap(), message(500, seed));
        }
        assert_eq!(store.status().journal_damage, 0);
    }
}
