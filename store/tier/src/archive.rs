//! The objects of the tier: their names, their encryption, and the marker that shows a target to be the right one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_types::storage::{ForeignFolder, S3Access, with_s3_server};
use async_trait::async_trait;
use blobstore::{BlobError, ColdTier, Stub, run};
use bytes::Bytes;
use core_types::{BlobId, BlockingPool, Entropy};
use encryption::Key;
use objects::{RetryLimits, Store, Traffic};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::breaker::{Breaker, Probe};
use crate::failed;

/// Reads and writes cold blobs in any target. By itself it serves the stubs of a stopped node.
pub struct Archive {
    key: Option<Key>,
    entropy: Arc<dyn Entropy>,
    pool: Arc<dyn BlockingPool>,
    targets: Mutex<BTreeMap<String, Target>>,
    breakers: Mutex<BTreeMap<String, Arc<Breaker>>>,
    /// From a recovery file. The environment wins over it.
    access: Mutex<Option<S3Access>>,
}

impl Archive {
    /// With a key, objects are encrypted.
    #[must_use]
    pub fn new(key: Option<Key>, entropy: Arc<dyn Entropy>, pool: Arc<dyn BlockingPool>) -> Self {
        Self {
            key,
            entropy,
            pool,
            targets: Mutex::default(),
            breakers: Mutex::default(),
            access: Mutex::default(),
        }
    }

    /// Opens buckets with this from now on, unless the environment has an access key.
    pub(crate) fn set_access(&self, access: Option<S3Access>) {
        let access = access.filter(|_| std::env::var_os("AWS_ACCESS_KEY_ID").is_none());
        let old = std::mem::replace(&mut *self.access.lock(), access.clone());
        if old != access {
            self.targets.lock().clear();
            self.breakers.lock().clear();
        }
    }

    /// The name of a blob's object. Owners, keys and spellings of a target never share an object, so equal names mean
    /// the same object and different names mean different ones.
    pub(crate) fn name(&self, owner: &str, target: &str, id: BlobId) -> String {
        let space = space(owner, &self.key_id(), target);
        let suffix = if self.key.is_some() { ".enc" } else { "" };
        format!("{space}/{:.2}/{id}.eml.zst{suffix}", id.to_string())
    }

    /// Empty without a key.
    pub(crate) fn key_id(&self) -> String {
        self.key.as_ref().map(Key::id).unwrap_or_default()
    }

    /// The blobs below a folder, each with the name of its object.
    pub(crate) async fn list(&self, location: &str, folder: String) -> Result<Vec<(BlobId, String)>, BlobError> {
        let target = self.target(location)?;
        let store = target.store.clone();
        let objects = target.bounded(async move { store.list(&folder).await }).await?;
        let id = |name: &str| BlobId::parse_hex(name.rsplit('/').next()?.split('.').next()?);
        Ok(objects
            .into_iter()
            .filter_map(|object| Some((id(&object.name)?, object.name)))
            .collect())
    }

    /// The folders of a target that hold messages, by name. [`space`] makes those names.
    pub(crate) async fn spaces(&self, location: &str) -> Result<BTreeMap<String, ForeignFolder>, BlobError> {
        let target = self.target(location)?;
        let store = target.store.clone();
        let samples = target.bounded(async move { store.sample_folders().await }).await?;

        let mut spaces = BTreeMap::new();
        for name in samples.iter().filter(|name| name.contains(".eml.zst")) {
            let space = name.split('/').next().unwrap_or_default();
            let folder = ForeignFolder {
                path: target.store.path(space),
                encrypted: name.ends_with(".eml.zst.enc"),
            };
            spaces.insert(space.to_owned(), folder);
        }
        Ok(spaces)
    }

    /// Writes a target's marker, and checks that objects can be read and deleted.
    pub(crate) async fn prepare(&self, location: &str) -> Result<(), BlobError> {
        let target = self.target(location)?;
        let probe = format!("{PROBE_PREFIX}{:x}", self.entropy.below(u64::MAX));
        for name in [probe.as_str(), MARKER] {
            target.put(name, Bytes::from_static(MARKER_TEXT)).await?;
        }
        target.delete(&probe).await?;
        self.check(location).await
    }

    pub(crate) async fn has_marker(&self, location: &str) -> Result<bool, BlobError> {
        Ok(self.target(location)?.get(MARKER).await?.is_some())
    }

    /// Fails without the marker. An unmounted folder looks empty, and must neither take messages nor have them count
    /// as lost or deleted.
    pub(crate) async fn check(&self, location: &str) -> Result<(), BlobError> {
        self.target(location)?.check().await?;
        self.breaker(location)?.close();
        Ok(())
    }

    pub(crate) async fn delete(&self, stub: &Stub) -> Result<(), BlobError> {
        self.target(&stub.target)?.delete(&stub.name).await
    }

    fn breaker(&self, location: &str) -> Result<Arc<Breaker>, BlobError> {
        let target = self.target(location)?;
        let mut breakers = self.breakers.lock();
        let breaker = breakers.entry(location.to_owned()).or_insert_with(|| {
            let name = target.store.to_string();
            let probe: Probe = Box::new(move || {
                let target = target.clone();
                Box::pin(async move { target.check().await })
            });
            Breaker::new(name, probe)
        });
        Ok(Arc::clone(breaker))
    }

    fn target(&self, location: &str) -> Result<Target, BlobError> {
        let mut targets = self.targets.lock();
        if let Some(target) = targets.get(location) {
            return Ok(target.clone());
        }
        let access = self.access.lock().clone();
        let address = match &access {
            Some(it) => with_s3_server(location, it.endpoint.as_deref(), it.region.as_deref()),
            None => location.to_owned(),
        };
        let access_key = access.as_ref().map(|it| (it.key_id.as_str(), it.secret.as_str()));
        let open = |traffic| {
            Store::open_as(&address, access_key, RETRY_LIMITS, traffic, Arc::clone(&self.entropy)).map_err(|error| {
                match error.0.contains("AWS_") {
                    true => failed(format!("{error} (the node's environment counts, not a command's)")),
                    false => failed(error),
                }
            })
        };
        let target = Target {
            store: open(Traffic::Normal)?,
            uploads: open(Traffic::Bulk)?,
            threads: Arc::new(Semaphore::new(FOLDER_THREADS_MAX)),
        };
        targets.insert(location.to_owned(), target.clone());
        Ok(target)
    }
}

#[async_trait]
impl ColdTier for Archive {
    async fn get(&self, stub: &Stub) -> Result<Option<Bytes>, BlobError> {
        let target = self.target(&stub.target)?;
        let breaker = self.breaker(&stub.target)?;
        let Some(object) = breaker.read(target.get(&stub.name)).await? else {
            return Ok(None);
        };
        if !encryption::is_sealed(&object) {
            return Ok(Some(object));
        }
        let Some(key) = self.key.clone() else {
            let path = target.store.path(&stub.name);
            return Err(failed(format!("{path} is encrypted, and there is no key")));
        };
        run(&self.pool, move || key.open(&object).ok().map(Bytes::from)).await
    }

    async fn put(&self, stub: &Stub, mut file: Bytes) -> Result<(), BlobError> {
        if let Some(key) = self.key.clone() {
            let entropy = Arc::clone(&self.entropy);
            file = run(&self.pool, move || key.seal(entropy.as_ref(), &file)).await?.into();
        }
        let target = self.target(&stub.target)?;
        let (uploads, name) = (target.uploads.clone(), stub.name.clone());
        target.bounded(async move { uploads.put(&name, file).await }).await?;
        if target.store.folder().is_some() {
            // If the folder was unmounted meanwhile, the object is in the mount point, and would read back from there.
            self.check(&stub.target).await?;
        }
        Ok(())
    }
}

/// The folder of the objects of one owner and key in a target.
pub(crate) fn space(owner: &str, key_id: &str, target: &str) -> String {
    let hash = BlobId::of(format!("{owner}\n{key_id}\n{target}").as_bytes()).to_string();
    format!("{hash:.16}")
}

/// A folder or bucket whose requests are bounded in time and in threads.
#[derive(Clone)]
struct Target {
    store: Store,
    /// The same place, for moves to the tier, which stop at once when only a metered uplink is left.
    uploads: Store,
    threads: Arc<Semaphore>,
}

impl Target {
    async fn check(&self) -> Result<(), BlobError> {
        if self.get(MARKER).await?.is_some() {
            return Ok(());
        }
        Err(failed(format!(
            "{} is missing; mount the tier, or if it is new at this site, run `everpost storage set DOMAIN --tier` here",
            self.store.path(MARKER)
        )))
    }

    async fn get(&self, name: &str) -> Result<Option<Bytes>, BlobError> {
        let (store, name) = (self.store.clone(), name.to_owned());
        self.bounded(async move { store.get(&name).await }).await
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BlobError> {
        let (store, name) = (self.store.clone(), name.to_owned());
        self.bounded(async move { store.put(&name, bytes).await }).await
    }

    async fn delete(&self, name: &str) -> Result<(), BlobError> {
        let (store, name) = (self.store.clone(), name.to_owned());
        let request = async move {
            store.delete(&name).await?;
            let retained = store.erase_deleted(&name, &|found| found == name).await?;
            // The default is reported once, for the probe of a new target.
            let is_news = !retained.is_kept_by_default || name.starts_with(PROBE_PREFIX);
            if let Some(reason) = retained.warning().filter(|_| is_news) {
                tracing::warn!(
                    object = store.path(&name),
                    reason,
                    "a deleted object of the cold tier is not erased"
                );
            }
            Ok(())
        };
        self.bounded(request).await
    }

    async fn bounded<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, objects::Error>> + Send + 'static,
    ) -> Result<T, BlobError> {
        let request = async {
            if self.store.folder().is_none() {
                return request.await.map_err(failed);
            }
            // A call into a hung mount cannot be cancelled, and its thread is one of those that do the node's disk I/O.
            // The task keeps the permit until the call returns, even if the caller has given up.
            let permit = Arc::clone(&self.threads).acquire_owned().await.map_err(failed)?;
            let task = tokio::spawn(async move {
                let _permit = permit;
                request.await
            });
            task.await.map_err(failed)?.map_err(failed)
        };
        let result = tokio::time::timeout(TIMEOUT, request).await;
        result.map_err(|_| failed(format!("{} does not answer", self.store)))?
    }
}

pub(crate) const MARKER: &str = "everpost-tier";
const PROBE_PREFIX: &str = "probe-";
const MARKER_TEXT: &[u8] = b"This is a cold tier of Everpost. It holds the only copy of messages.\n";
/// A hung network mount never returns an error.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Throttling is waited out within [`TIMEOUT`]. A client soon gets its temporary error from a tier that is down.
const RETRY_LIMITS: RetryLimits = RetryLimits {
    throttled: Duration::from_secs(90),
    failed: Duration::from_secs(3),
};
/// How many of the runtime's 512 blocking threads one folder can occupy.
const FOLDER_THREADS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use platform::{InlinePool, SeededEntropy};
    use tokio::time::timeout;

    use super::*;

    fn archive() -> Archive {
        Archive::new(None, Arc::new(SeededEntropy::new(1)), Arc::new(InlinePool))
    }

    fn stub(folder: &tempfile::TempDir) -> Stub {
        Stub {
            target: folder.path().to_str().unwrap().to_owned(),
            name: "object".to_owned(),
            size: 4,
        }
    }

    /// Only the marker's name counts, not its text.
    #[test]
    fn the_names_in_a_target_match_their_fixtures() {
        let name = archive().name("cluster/1", "/mnt/cold", BlobId::of(b"mail"));
        fixtures::v5!().check_bytes("target", "marker-name", MARKER.as_bytes());
        fixtures::v5!().check_bytes("target", "object-name", name.as_bytes());
    }

    #[tokio::test]
    async fn an_upload_into_a_folder_without_the_marker_fails() {
        let (archive, folder) = (archive(), tempfile::tempdir().unwrap());
        let stub = stub(&folder);
        let error = archive.put(&stub, Bytes::from("mail")).await.unwrap_err();
        assert!(error.to_string().contains("mount the tier"), "{error}");
        archive.prepare(&stub.target).await.unwrap();
        archive.put(&stub, Bytes::from("mail")).await.unwrap();
    }

    #[test]
    fn a_hung_folder_leaves_threads_for_other_work() {
        let (archive, hung, other) = (archive(), tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        // Opening a named pipe blocks like a hung mount.
        let pipe = hung.path().join("object");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status();
        assert!(made.unwrap().success());
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let builder = builder.enable_time().max_blocking_threads(FOLDER_THREADS_MAX + 1);
        let runtime = builder.build().unwrap();
        let (hung_stub, other_stub) = (stub(&hung), stub(&other));
        let prepared = runtime.block_on(async {
            for _ in 0..2 {
                let reads = join_all((0..FOLDER_THREADS_MAX).map(|_| archive.get(&hung_stub)));
                assert!(timeout(Duration::from_millis(100), reads).await.is_err());
            }
            timeout(Duration::from_secs(30), archive.prepare(&other_stub.target)).await
        });
        // Unblocks the readers.
        drop(std::fs::File::options().read(true).write(true).open(&pipe));
        runtime.shutdown_background();
        prepared.unwrap().unwrap();
    }
}
