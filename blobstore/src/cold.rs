//! Blobs in the cold tier: moving them there, reading them, and bringing them back.
//!
//! A cold blob has a [`Stub`] in place of its file, and counts as present. The file is removed only after the tier's copy
//! was read back and verified. A blob may have both, and then the stub proves nothing.
//!
//! Not here: which blobs move, the tier itself, and when its objects may be deleted (see the crate `tier`).

mod header;
mod lost;
mod stubs;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use core_types::limits::{BLOB_MARKS_MAX, MESSAGE_BYTES_DEFAULT};
use core_types::{BlobId, BoxFuture, LruCache};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

pub use self::header::ColdHeader;
pub use self::stubs::{Claim, Forms, Stub};
use crate::BlobStore;
use crate::error::BlobError;
use crate::files::{Files, Source, Stored};
use crate::run::run;

/// Where cold blobs are kept. An object is a blob's compressed file.
#[async_trait]
pub trait ColdTier: Send + Sync {
    /// Reads an object. `None` if the tier works, but the object is missing or corrupt.
    ///
    /// # Errors
    /// [`BlobError::Tier`].
    async fn get(&self, stub: &Stub) -> Result<Option<Bytes>, BlobError>;

    /// Writes an object, atomically and durably.
    ///
    /// # Errors
    /// [`BlobError::Tier`].
    async fn put(&self, stub: &Stub, file: Bytes) -> Result<(), BlobError>;

    /// Finds the object of a blob that another node of the site has moved to the tier, unless it may be being deleted.
    async fn locate(&self, _id: BlobId) -> Option<Stub> {
        None
    }

    /// Why background work has to wait with reading an object, if it has to.
    async fn reason_to_wait(&self, _stub: &Stub) -> Option<&'static str> {
        None
    }

    /// Whether the cluster's feature level allows a header file beside a stub.
    async fn may_keep_headers(&self) -> bool {
        false
    }
}

/// What a store keeps in memory about its tier.
pub(crate) struct Cold {
    /// Stubs are ignored until this is set.
    tier: OnceLock<Arc<dyn ColdTier>>,
    /// One permit for each KiB of the blobs that are held in memory.
    memory: Semaphore,
    /// The latest downloads, since clients and peers read a message in pieces.
    cache: Mutex<LruCache<BlobId, Stored>>,
    /// Blobs whose object was missing or corrupt at the last read.
    lost: Mutex<BTreeSet<BlobId>>,
    /// The same list as it is on disk.
    saved_lost: tokio::sync::Mutex<BTreeSet<BlobId>>,
}

impl Cold {
    pub(crate) fn new() -> Self {
        Self {
            tier: OnceLock::new(),
            memory: Semaphore::new(usize::try_from(MEMORY_BYTES / 1024).unwrap_or(1)),
            cache: Mutex::new(LruCache::new(CACHED_BLOBS)),
            lost: Mutex::default(),
            saved_lost: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn is_attached(&self) -> bool {
        self.tier.get().is_some()
    }

    fn tier(&self) -> Result<&Arc<dyn ColdTier>, BlobError> {
        self.tier.get().ok_or(BlobError::Closed)
    }

    async fn reserve(&self, bytes: u64) -> Result<SemaphorePermit<'_>, BlobError> {
        let permits = u32::try_from(bytes.clamp(RESERVATION_BYTES_MIN, MEMORY_BYTES) / 1024).unwrap_or(1);
        self.memory.acquire_many(permits).await.map_err(|_| BlobError::Closed)
    }

    fn forget(&self, id: BlobId) {
        self.cache.lock().remove(&id);
        self.lost.lock().remove(&id);
    }
}

impl BlobStore {
    /// Attaches the tier, before the store is used.
    pub fn set_tier(&self, tier: Arc<dyn ColdTier>) {
        self.cold().tier.get_or_init(|| tier);
    }

    /// Whether this store has ever had a stub.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn has_used_tier(&self) -> Result<bool, BlobError> {
        self.on_files(|files| Ok(files.released_names()?.is_some())).await
    }

    /// The blobs whose id starts with this byte, except those in the journal.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn forms(&self, first: u8) -> Result<BTreeMap<BlobId, Forms>, BlobError> {
        self.on_files(move |files| files.forms(first)).await
    }

    /// A blob's stub. A corrupt one is removed, and the blob is repaired from other nodes.
    ///
    /// # Errors
    /// Disk errors.
    pub fn stub(&self, id: BlobId) -> BoxFuture<'_, Result<Option<Stub>, BlobError>> {
        Box::pin(async move {
            if !self.cold().is_attached() {
                return Ok(None);
            }
            match self.on_files(move |files| files.read_stub(id)).await {
                Err(BlobError::Corrupt(_)) => {
                    self.on_files(move |files| files.remove_corrupt_stub(id)).await?;
                    self.health().corrupt(id);
                    Ok(None)
                }
                result => result,
            }
        })
    }

    /// Why a read that no client has asked for has to wait, if it has to: the blob is cold, and only a metered uplink
    /// leads to its tier.
    pub fn reason_to_wait(&self, id: BlobId) -> BoxFuture<'_, Option<&'static str>> {
        Box::pin(async move {
            // The read itself reports a stub that is unreadable.
            let Ok(Some(stub)) = self.stub(id).await else {
                return None;
            };
            let tier = self.cold().tier.get()?;
            tier.reason_to_wait(&stub).await
        })
    }

    /// Gives blobs durable stubs beside their files, in place of any that they have. Returns the stubs. A blob whose file
    /// cannot be opened is left out.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn write_stubs(
        &self,
        target: &str,
        names: Vec<(BlobId, String)>,
    ) -> Result<Vec<(BlobId, Stub)>, BlobError> {
        let target = target.to_owned();
        self.on_files(move |files| {
            let stub = |(id, name): (BlobId, String)| {
                let (target, size) = (target.clone(), files.open_stored(id).ok()?.table.raw_len);
                Some((id, Stub { target, name, size }))
            };
            files.write_stubs(names.into_iter().filter_map(stub).collect())
        })
        .await
    }

    /// Uploads a blob that has a stub, verifies the object, and then removes the local file. With `is_uploaded`, an object
    /// that is already correct is not written again.
    ///
    /// # Errors
    /// The file stays.
    pub fn evict<'a>(&'a self, id: BlobId, stub: &'a Stub, is_uploaded: bool) -> BoxFuture<'a, Result<(), BlobError>> {
        Box::pin(async move {
            let _memory = self.cold().reserve(stub.size).await?;
            if !is_uploaded || self.download(id, stub).await?.is_none() {
                let stored = self.stored(id).await?;
                let file = self.on_files(move |_| stubs::compressed_file(&stored)).await?;
                self.cold().tier()?.put(stub, file).await?;
                if self.download(id, stub).await?.is_none() {
                    let Stub { target, name, .. } = stub;
                    return Err(BlobError::Tier(format!(
                        "{name} in {target} does not read back as written"
                    )));
                }
            }
            let stub = stub.clone();
            let bytes = self.on_files(move |files| files.remove_if_stubbed(id, &stub)).await?;
            self.health().removed(0, bytes);
            self.cold().forget(id);
            Ok(())
        })
    }

    /// Gives a blob one local file, plain or compressed, and releases its stub.
    ///
    /// # Errors
    /// The blob stays as it is. [`BlobError::NotFound`] if it was removed meanwhile.
    pub async fn make_local(&self, id: BlobId, is_plain: bool) -> Result<(), BlobError> {
        let stored = self.stored(id).await?;
        let _memory = self.cold().reserve(stored.table.raw_len).await?;
        let result = self.on_files(move |files| files.rewrite(&stored, is_plain)).await;
        if matches!(result, Err(BlobError::Corrupt(_))) {
            self.quarantine_if_corrupt(id).await?;
        }
        result
    }

    /// Reads and verifies a cold blob's object.
    ///
    /// # Errors
    /// [`BlobError::Tier`]. If the object is missing or corrupt, the blob is in [`Self::lost_in_tier`] too.
    pub async fn verify_cold(&self, id: BlobId, stub: &Stub) -> Result<(), BlobError> {
        let _memory = self.cold().reserve(stub.size).await?;
        self.download_only_copy(id, stub).await.map(drop)
    }

    /// The blobs whose object was missing or corrupt at the last read.
    #[must_use]
    pub fn lost_in_tier(&self) -> BTreeSet<BlobId> {
        self.cold().lost.lock().clone()
    }

    /// Whether a blob is one of those.
    #[must_use]
    pub fn is_lost_in_tier(&self, id: BlobId) -> bool {
        self.cold().lost.lock().contains(&id)
    }

    /// This store's claim on each of these objects, given by blob and name.
    ///
    /// # Errors
    /// Disk errors, and a corrupt stub.
    pub async fn claims(&self, objects: Vec<(BlobId, String)>) -> Result<Vec<Claim>, BlobError> {
        self.on_files(move |files| objects.iter().map(|(id, name)| files.claim(*id, name)).collect())
            .await
    }

    /// Up to `limit` released stubs, whose objects may have to be deleted.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn all_released(&self, limit: usize) -> Result<Vec<(BlobId, Stub)>, BlobError> {
        self.on_files(move |files| files.released(None, limit)).await
    }

    /// The released stubs of one blob.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn released_stubs(&self, id: BlobId) -> Result<Vec<Stub>, BlobError> {
        let released = self.on_files(move |files| files.released(Some(id), usize::MAX)).await?;
        Ok(released.into_iter().map(|(_, stub)| stub).collect())
    }

    /// Forgets a released stub, once its object is deleted or claimed again.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn forget_released(&self, id: BlobId, stub: Stub) -> Result<(), BlobError> {
        self.on_files(move |files| files.forget_released(id, &stub)).await
    }

    /// Opens a blob that has no file.
    pub(crate) async fn stored_cold(&self, id: BlobId) -> Result<Stored, BlobError> {
        let Some(stub) = self.stub(id).await? else {
            // It may have come back from the tier since the caller looked.
            return self.on_files(move |files| files.open_stored(id)).await;
        };
        let cached = || self.cold().cache.lock().get(&id).cloned();
        if let Some(stored) = cached() {
            return Ok(stored);
        }
        let _memory = self.cold().reserve(stub.size).await?;
        let stored = self.download_only_copy(id, &stub).await?;
        let stored = self.on_files(move |files| spill(files, stored)).await?;
        let mut cache = self.cold().cache.lock();
        cache.insert(id, stored.clone(), 1);
        Ok(stored)
    }

    /// Repairs a missing blob with a stub, if another node has moved it to the tier and its object is correct.
    ///
    /// The others may release the object before they can see this stub. So the blob has a file until the object is found
    /// again with the stub on disk, and keeps the file otherwise.
    ///
    /// With `may_wait`, it fails with [`BlobError::Postponed`] while only a metered uplink leads to the object. A stub
    /// that is not verified must not count as a copy: the object may be lost while a peer still has the file.
    pub(crate) async fn adopt(&self, id: BlobId, may_wait: bool) -> Result<bool, BlobError> {
        let Ok(tier) = self.cold().tier() else { return Ok(false) };
        let Some(stub) = tier.locate(id).await else {
            return Ok(false);
        };
        if may_wait && let Some(reason) = tier.reason_to_wait(&stub).await {
            return Err(BlobError::Postponed(reason));
        }

        let _memory = self.cold().reserve(stub.size).await?;
        let Ok(Some(stored)) = self.download(id, &stub).await else {
            return Ok(false);
        };
        let stubs = vec![(id, stub.clone())];
        let download = stored.clone();
        let bytes = self.on_files(move |files| files.write_download(&download)).await?;
        self.health().added(0, bytes);
        self.on_files(move |files| files.write_stubs(stubs)).await?;
        self.keep_header(&stored).await;
        if tier.locate(id).await.as_ref() == Some(&stub) {
            match self.on_files(move |files| files.remove_if_stubbed(id, &stub)).await {
                // A pass has released the stub, and kept the file.
                Err(BlobError::NotFound(_)) => {}
                removed => self.health().removed(0, removed?),
            }
        }
        Ok(true)
    }

    /// An object, with every frame verified. `None` if it is missing or corrupt. A blob with a stub keeps its header.
    async fn download(&self, id: BlobId, stub: &Stub) -> Result<Option<Stored>, BlobError> {
        let Some(file) = self.cold().tier()?.get(stub).await? else {
            return Ok(None);
        };
        let verify = move || {
            Stored::from_memory(id, file)
                .ok()
                .filter(|stored| stored.verify().is_ok())
        };
        let stored = run(self.pool(), verify).await?;
        if let Some(stored) = &stored {
            self.cold().lost.lock().remove(&id);
            self.keep_header(stored).await;
        }
        Ok(stored)
    }

    async fn download_only_copy(&self, id: BlobId, stub: &Stub) -> Result<Stored, BlobError> {
        if let Some(stored) = self.download(id, stub).await? {
            return Ok(stored);
        }
        // A blob that was collected during the download is not lost.
        if self.stub(id).await?.as_ref() != Some(stub) {
            return Err(BlobError::NotFound(id));
        }
        let Stub { target, name, .. } = stub;
        let error = BlobError::Tier(format!("{name} in {target} is missing or corrupt"));
        let mut lost = self.cold().lost.lock();
        if lost.len() < BLOB_MARKS_MAX && lost.insert(id) {
            tracing::warn!(blob = %id, %error, "cannot read a cold message");
        }
        Err(error)
    }

    async fn on_files<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Files) -> Result<T, BlobError> + Send + 'static,
    ) -> Result<T, BlobError> {
        let files = Arc::clone(self.files());
        let result = run(self.pool(), move || job(&files)).await?;
        self.journal().note(result)
    }

    fn cold(&self) -> &Cold {
        &self.files().cold
    }
}

/// Moves a large download to a file without a name, so that slow readers hold no memory.
fn spill(files: &Files, stored: Stored) -> Result<Stored, BlobError> {
    match &stored.source {
        Source::Memory(bytes) if bytes.len() > SPILL_BYTES => {
            let temp = files.create_temp()?;
            temp.file.write_at(0, bytes)?;
            let source = Source::File(Arc::clone(&temp.file));
            Ok(Stored { source, ..stored })
        }
        _ => Ok(stored),
    }
}

/// The total size of the blobs that are uploaded, downloaded or rewritten at a time. A larger blob is alone.
const MEMORY_BYTES: u64 = MESSAGE_BYTES_DEFAULT + 1024 * 1024;
/// Bounds the concurrent requests for small blobs.
const RESERVATION_BYTES_MIN: u64 = MEMORY_BYTES / 32;
const CACHED_BLOBS: usize = 16;
const SPILL_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests;
