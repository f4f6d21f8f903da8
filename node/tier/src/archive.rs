//! The objects of the tier: their names, their encryption, and the marker that shows a target to be the right one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use blobstore::{BlobError, ColdTier, Stub, run};
use bytes::Bytes;
use core_types::{BlobId, BlockingPool, Entropy};
use encryption::Key;
use objects::Store;

use crate::{failed, lock};

/// Reads and writes cold blobs in any target. By itself it serves the stubs of a stopped node.
pub struct Archive {
    key: Option<Key>,
    entropy: Arc<dyn Entropy>,
    pool: Arc<dyn BlockingPool>,
    stores: Mutex<BTreeMap<String, Store>>,
}

impl Archive {
    /// With a key, objects are encrypted.
    #[must_use]
    pub fn new(key: Option<Key>, entropy: Arc<dyn Entropy>, pool: Arc<dyn BlockingPool>) -> Self {
        Self {
            key,
            entropy,
            pool,
            stores: Mutex::default(),
        }
    }

    /// The name of a blob's object. Owners, keys and spellings of a target never share an object, so equal names mean
    /// the same object and different names mean different ones.
    pub(crate) fn name(&self, owner: &str, target: &str, id: BlobId) -> String {
        let key = self.key.as_ref().map(Key::id).unwrap_or_default();
        let space = BlobId::of(format!("{owner}\n{key}\n{target}").as_bytes()).to_string();
        let suffix = if self.key.is_some() { ".enc" } else { "" };
        format!("{space:.16}/{:.2}/{id}.eml.zst{suffix}", id.to_string())
    }

    /// Writes a target's marker, and checks that objects can be read and deleted.
    pub(crate) async fn prepare(&self, target: &str) -> Result<(), BlobError> {
        let store = self.store(target)?;
        let probe = format!("probe-{:x}", self.entropy.below(u64::MAX));
        for name in [probe.as_str(), MARKER] {
            bounded(&store, store.put(name, Bytes::from_static(MARKER_TEXT))).await?;
        }
        bounded(&store, store.delete(&probe)).await?;
        self.check(target).await
    }

    /// Fails without the marker. An unmounted folder looks empty, and must neither take messages nor have them count
    /// as lost or deleted.
    pub(crate) async fn check(&self, target: &str) -> Result<(), BlobError> {
        let store = self.store(target)?;
        match bounded(&store, store.get(MARKER)).await? {
            Some(_) => Ok(()),
            None => Err(failed(format!(
                "{} is missing; mount the tier, or run `everpost storage set --tier` at this site",
                store.path(MARKER)
            ))),
        }
    }

    pub(crate) async fn delete(&self, stub: &Stub) -> Result<(), BlobError> {
        let store = self.store(&stub.target)?;
        bounded(&store, store.delete(&stub.name)).await
    }

    fn store(&self, target: &str) -> Result<Store, BlobError> {
        let mut stores = lock(&self.stores);
        if let Some(store) = stores.get(target) {
            return Ok(store.clone());
        }
        let store = Store::open(target).map_err(failed)?;
        stores.insert(target.to_owned(), store.clone());
        Ok(store)
    }
}

#[async_trait]
impl ColdTier for Archive {
    async fn get(&self, stub: &Stub) -> Result<Option<Bytes>, BlobError> {
        let store = self.store(&stub.target)?;
        let Some(object) = bounded(&store, store.get(&stub.name)).await? else {
            return self.check(&stub.target).await.map(|()| None);
        };
        if !encryption::is_sealed(&object) {
            return Ok(Some(object));
        }
        let key = self.key.clone();
        let key = key.ok_or_else(|| failed(format!("{} is encrypted, and there is no key", store.path(&stub.name))))?;
        run(&self.pool, move || key.open(&object).ok().map(Bytes::from)).await
    }

    async fn put(&self, stub: &Stub, mut file: Bytes) -> Result<(), BlobError> {
        if let Some(key) = self.key.clone() {
            let entropy = Arc::clone(&self.entropy);
            file = run(&self.pool, move || key.seal(entropy.as_ref(), &file)).await?.into();
        }
        let store = self.store(&stub.target)?;
        bounded(&store, store.put(&stub.name, file)).await
    }
}

async fn bounded<T>(store: &Store, request: impl Future<Output = Result<T, objects::Error>>) -> Result<T, BlobError> {
    let result = tokio::time::timeout(TIMEOUT, request).await;
    result
        .map_err(|_| failed(format!("{store} does not answer")))?
        .map_err(failed)
}

const MARKER: &str = "everpost-tier";
const MARKER_TEXT: &[u8] = b"This is a cold tier of Everpost. It holds the only copy of messages.\n";
/// A hung network mount never returns an error.
const TIMEOUT: Duration = Duration::from_secs(120);
