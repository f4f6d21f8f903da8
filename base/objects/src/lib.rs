//! Named objects in a folder or an S3 bucket.
//!
//! A name is a relative path with `/` between its parts. A put is atomic and durable: readers see the old object or the
//! whole new one. Not here: what the objects mean, their verification and encryption.

mod connector;
mod folder;
mod s3;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use core_types::Entropy;
use futures_util::{StreamExt, TryStreamExt, stream};
pub use outbound::dial::Traffic;

/// A failure, as a sentence that names the object and the cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Object {
    /// Its full name.
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
}

/// How long a request to S3 is retried. The default suits a job that no client waits for.
#[derive(Clone, Copy, Debug)]
pub struct RetryLimits {
    /// While the server asks to slow down. It also bounds all retries of a request together.
    pub throttled: Duration,
    /// After other server errors and broken connections.
    pub failed: Duration,
}

impl Default for RetryLimits {
    fn default() -> Self {
        Self {
            throttled: Duration::from_secs(300),
            failed: Duration::from_secs(60),
        }
    }
}

/// What a versioned bucket still holds of deleted objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    /// Versions that Object Lock or the permissions protect.
    pub versions: u64,
    /// The bucket refuses to list versions, so their number is unknown.
    pub is_unlisted: bool,
    /// The target has no `versions` option, so none was erased.
    pub is_kept_by_default: bool,
}

impl Retained {
    /// The cause and the remedy, unless everything was erased.
    #[must_use]
    pub fn warning(self) -> Option<String> {
        let advice = match self.versions {
            _ if self.is_kept_by_default => "to erase them, add the option versions=erase to the target; to leave \
                them to a lifecycle rule, add versions=keep"
                .to_owned(),
            _ if self.is_unlisted => "it refuses to list them: grant s3:ListBucketVersions".to_owned(),
            0 => return None,
            count => format!(
                "it refuses to erase {count} of them: wait until their Object Lock ends, or grant s3:DeleteObjectVersion"
            ),
        };
        Some(format!("the bucket keeps old versions of deleted files; {advice}"))
    }
}

/// Whether a target has the `versions` option, which older nodes refuse.
#[must_use]
pub fn has_versions_option(target: &str) -> bool {
    matches!(s3::Location::parse(target), Ok(Some(location)) if location.versions.is_some())
}

/// Whether a target has the `addressing` option, which older nodes refuse.
#[must_use]
pub fn has_addressing_option(target: &str) -> bool {
    matches!(s3::Location::parse(target), Ok(Some(location)) if location.addressing.is_some())
}

/// Why [`Traffic::Bulk`] to a target has to wait for another uplink, if it has to. A folder never waits.
pub async fn reason_to_wait(target: &str) -> Option<&'static str> {
    let location = s3::Location::parse(target).ok()??;
    let environment = |name: &str| std::env::var(name).ok();
    let server = location.server(environment).ok()?;
    outbound::dial::reason_to_wait(server.host_str()?).await
}

/// A folder, or a prefix in an S3 bucket. It displays as its location.
#[derive(Clone)]
pub struct Store {
    location: Arc<str>,
    backend: Backend,
}

#[derive(Clone)]
enum Backend {
    Folder(PathBuf),
    S3(Arc<s3::Bucket>),
}

impl Store {
    /// Opens a folder or `s3://BUCKET/PREFIX[?endpoint=URL&region=NAME]`, without touching it. The first put creates a
    /// missing folder. S3 credentials come from `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and from nowhere else.
    ///
    /// # Errors
    /// The target is malformed, or credentials are missing.
    pub fn open(target: &str, limits: RetryLimits, traffic: Traffic, entropy: Arc<dyn Entropy>) -> Result<Self, Error> {
        Self::open_as(target, None, limits, traffic, entropy)
    }

    /// As [`Self::open`]. An access key ID and its secret, if they are given, replace the environment's credentials.
    ///
    /// # Errors
    /// The target is malformed, or credentials are missing.
    pub fn open_as(
        target: &str,
        access_key: Option<(&str, &str)>,
        limits: RetryLimits,
        traffic: Traffic,
        entropy: Arc<dyn Entropy>,
    ) -> Result<Self, Error> {
        let environment = |name: &str| match (name, access_key) {
            ("AWS_ACCESS_KEY_ID", Some((id, _))) => Some(id.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", Some((_, secret))) => Some(secret.to_owned()),
            ("AWS_SESSION_TOKEN", Some(_)) => None,
            _ => std::env::var(name).ok(),
        };
        let (location, backend) = match s3::Location::parse(target)? {
            Some(location) => {
                let bucket = s3::Bucket::open(
                    &location,
                    limits,
                    entropy,
                    &connector::Connector::from_env(traffic),
                    environment,
                )?;
                (location.to_string(), Backend::S3(Arc::new(bucket)))
            }
            None => (target.to_owned(), Backend::Folder(target.into())),
        };
        Ok(Self {
            location: location.into(),
            backend,
        })
    }

    /// Checks the syntax of a target. It needs no credentials.
    ///
    /// # Errors
    /// The target is malformed.
    pub fn check(target: &str) -> Result<(), Error> {
        s3::Location::parse(target).map(drop)
    }

    /// The folder, unless this is a bucket.
    #[must_use]
    pub fn folder(&self) -> Option<&Path> {
        match &self.backend {
            Backend::Folder(root) => Some(root),
            Backend::S3(_) => None,
        }
    }

    /// Where an object is, for messages.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.location.trim_end_matches('/'))
    }

    /// Writes an object, replacing any of that name.
    ///
    /// # Errors
    /// It could not be made durable.
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.put_many(vec![(name.to_owned(), bytes)]).await
    }

    /// Writes several objects, faster than one by one. After an error, each is whole or unchanged.
    ///
    /// # Errors
    /// One could not be made durable.
    pub async fn put_many(&self, objects: Vec<(String, Bytes)>) -> Result<(), Error> {
        for (name, _) in &objects {
            self.check_name(name)?;
        }
        match &self.backend {
            Backend::Folder(root) => blocking(root, move |root| folder::put(root, &objects)).await,
            Backend::S3(bucket) => {
                let mut puts = Vec::new();
                for (name, bytes) in objects {
                    puts.push(async move {
                        let result = bucket.put(&name, bytes).await;
                        result.map_err(|error| self.failed("write", &name, &error))
                    });
                }
                stream::iter(puts).buffer_unordered(S3_REQUESTS).try_collect().await
            }
        }
    }

    /// Reads an object. `None` if there is none.
    ///
    /// # Errors
    /// It could not be read.
    pub async fn get(&self, name: &str) -> Result<Option<Bytes>, Error> {
        self.check_name(name)?;
        match &self.backend {
            Backend::Folder(root) => blocking(&root.join(name), folder::get).await,
            Backend::S3(bucket) => {
                let result = bucket.get(name).await;
                result.map_err(|error| self.failed("read", name, &error))
            }
        }
    }

    /// The sizes of these objects, in order. `None` for one that does not exist.
    ///
    /// # Errors
    /// One could not be examined.
    pub async fn sizes(&self, names: &[String]) -> Result<Vec<Option<u64>>, Error> {
        names.iter().try_for_each(|name| self.check_name(name))?;
        match &self.backend {
            Backend::Folder(root) => {
                let names = names.to_vec();
                blocking(root, move |root| {
                    names.iter().map(|name| folder::size(&root.join(name))).collect()
                })
                .await
            }
            Backend::S3(bucket) => {
                let mut requests = Vec::new();
                for name in names {
                    requests.push(async move {
                        let result = bucket.size(name).await;
                        result.map_err(|error| self.failed("examine", name, &error))
                    });
                }
                stream::iter(requests).buffered(S3_REQUESTS).try_collect().await
            }
        }
    }

    /// Lists all objects below a folder such as `a/b`, sorted by name. The empty prefix lists everything.
    ///
    /// # Errors
    /// The listing failed, even in part.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Object>, Error> {
        let prefix = prefix.trim_end_matches('/');
        if !prefix.is_empty() {
            self.check_name(prefix)?;
        }
        let mut objects = match &self.backend {
            Backend::Folder(root) => {
                let prefix = prefix.to_owned();
                blocking(root, move |root| folder::list(root, &prefix)).await?
            }
            Backend::S3(bucket) => {
                let result = bucket.list(prefix).await;
                result.map_err(|error| self.failed("list", prefix, &error))?
            }
        };
        objects.sort();
        Ok(objects)
    }

    /// The name of one object in each top-level folder that has any, sorted. It does not list all objects.
    ///
    /// # Errors
    /// The listing failed, even in part.
    pub async fn sample_folders(&self) -> Result<Vec<String>, Error> {
        let mut names = match &self.backend {
            Backend::Folder(root) => blocking(root, folder::sample_folders).await?,
            Backend::S3(bucket) => {
                let result = bucket.sample_folders().await;
                result.map_err(|error| self.failed("list", "", &error))?
            }
        };
        names.sort();
        Ok(names)
    }

    /// Deletes an object. A missing one is no error. A versioned bucket only hides it: see [`Store::erase_deleted`].
    ///
    /// # Errors
    /// It could not be deleted.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        self.check_name(name)?;
        match &self.backend {
            Backend::Folder(root) => blocking(&root.join(name), folder::delete).await,
            Backend::S3(bucket) => {
                let result = bucket.delete(name).await;
                result.map_err(|error| self.failed("delete", name, &error))
            }
        }
    }

    /// Deletes several objects, with few requests if the service can do that.
    ///
    /// # Errors
    /// One could not be deleted.
    pub async fn delete_many(&self, names: &[String]) -> Result<(), Error> {
        for name in names {
            self.check_name(name)?;
        }
        if let Backend::S3(bucket) = &self.backend
            && names.len() > S3_REQUESTS
        {
            match bucket.delete_in_bulk(names).await {
                Ok(()) => return Ok(()),
                Err(cause) => tracing::debug!(cause, "cannot delete in bulk; deleting one by one"),
            }
        }

        let mut deletes = Vec::new();
        for name in names {
            deletes.push(self.delete(name));
        }
        stream::iter(deletes).buffer_unordered(S3_REQUESTS).try_collect().await
    }

    /// Erases the versions of deleted objects whose names start with `prefix` and pass `is_unused`. It does nothing
    /// unless the target has `versions=erase`, and an earlier put or delete has shown the bucket to be versioned.
    ///
    /// # Errors
    /// The server failed. A refusal is no error, but part of the result.
    pub async fn erase_deleted(
        &self,
        prefix: &str,
        is_unused: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Retained, Error> {
        match &self.backend {
            Backend::Folder(_) => Ok(Retained::default()),
            Backend::S3(bucket) => {
                let result = bucket.erase_deleted(prefix, is_unused).await;
                result.map_err(|error| self.failed("erase old versions of", prefix, &error))
            }
        }
    }

    /// Removes what interrupted puts left behind. A put that is running may fail.
    ///
    /// # Errors
    /// A file could not be deleted.
    pub async fn remove_temporary_files(&self) -> Result<(), Error> {
        match &self.backend {
            Backend::Folder(root) => blocking(root, folder::remove_temporary_files).await,
            Backend::S3(_) => Ok(()),
        }
    }

    fn check_name(&self, name: &str) -> Result<(), Error> {
        match is_name(name) {
            true => Ok(()),
            false => Err(Error(format!("{self}: {name:?} is not a valid object name"))),
        }
    }

    fn failed(&self, verb: &str, name: &str, cause: &str) -> Error {
        Error(format!("cannot {verb} {}: {}", self.path(name), s3::explain(cause)))
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({self})")
    }
}

fn is_name(name: &str) -> bool {
    !name.split('/').any(|part| part.is_empty() || part.starts_with('.'))
}

async fn blocking<T: Send + 'static>(
    path: &Path,
    job: impl FnOnce(&Path) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let owned = path.to_owned();
    let result = tokio::task::spawn_blocking(move || job(&owned)).await;
    result.map_err(|error| folder::failed("access", path)(io::Error::other(error)))?
}

/// Concurrent requests of one `put_many`, `sizes`, `delete_many` or `erase_deleted`.
const S3_REQUESTS: usize = 16;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[tokio::test]
    async fn a_folder_keeps_objects_private_and_inside() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("new/store");
        let store = Store::open(
            root.to_str().unwrap(),
            RetryLimits::default(),
            Traffic::Normal,
            Arc::new(platform::SeededEntropy::new(1)),
        )
        .unwrap();
        assert_eq!(store.list("").await.unwrap(), []);
        let many = (10..50).map(|n| (format!("a/{n}/x"), Bytes::from(vec![0; n])));
        store.put_many(many.collect()).await.unwrap();
        store.put("ab", Bytes::from("old")).await.unwrap();
        store.put("ab", Bytes::from("new")).await.unwrap();
        assert_eq!(store.get("ab").await.unwrap().unwrap(), "new");
        let listed = store.list("a/").await.unwrap();
        assert_eq!(
            (listed.len(), listed[0].name.as_str(), listed[0].size),
            (40, "a/10/x", 10)
        );
        let mode = |name: &str| root.join(name).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(""), mode("a/10"), mode("ab")), (0o700, 0o700, 0o600));
        store.put("emptied/1/x", Bytes::new()).await.unwrap();
        store.delete("emptied/1/x").await.unwrap();
        let samples = store.sample_folders().await.unwrap();
        assert!(samples.len() == 1 && samples[0].starts_with("a/"), "{samples:?}");
        let names: Vec<String> = (11..60).map(|n| format!("a/{n}/x")).collect();
        store.delete_many(&names).await.unwrap();
        assert_eq!(store.list("a").await.unwrap().len(), 1);
        store.delete("ab").await.unwrap();
        store.delete("ab").await.unwrap();
        assert_eq!(store.get("ab").await.unwrap(), None);
        for name in ["../x", "/x", "a//b", ""] {
            assert!(store.put(name, Bytes::new()).await.is_err(), "{name}");
        }
    }
}
