//! Adds objects to a repository in batches, skipping those that it has.

use std::collections::{BTreeMap, BTreeSet};

use admin_client::Failure;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Kind, Repository, blocking, fingerprint, from_store, hash_of, to_json};

/// The holder must have a [`super::Lock`], or a prune could delete what was skipped.
pub(crate) struct Writer {
    repository: Repository,
    /// Whether existing objects are written again.
    overwrites: bool,
    /// The folders that were listed. Each is listed when it is first needed.
    listed: BTreeSet<String>,
    known: BTreeSet<u128>,
    pending: BTreeMap<String, (Kind, Bytes)>,
    pending_bytes: usize,
    /// The messages that were added.
    pub(crate) new_messages: u64,
    /// The bytes that were written.
    pub(crate) new_bytes: u64,
    /// Whether the target failed, after which nothing may be published.
    pub(crate) has_failed: bool,
}

impl Writer {
    pub(crate) fn new(repository: &Repository, overwrites: bool) -> Self {
        Self {
            repository: repository.clone(),
            overwrites,
            listed: BTreeSet::new(),
            known: BTreeSet::new(),
            pending: BTreeMap::new(),
            pending_bytes: 0,
            new_messages: 0,
            new_bytes: 0,
            has_failed: false,
        }
    }

    pub(crate) async fn has(&mut self, kind: Kind, hash: &str) -> Result<bool, Failure> {
        let name = self.repository.name(kind, hash);
        let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
        if !self.overwrites && !self.listed.contains(folder) {
            let objects = self.repository.store.list(folder).await;
            self.has_failed |= objects.is_err();
            for object in objects.map_err(from_store)? {
                if object.size > 0 {
                    self.known.insert(fingerprint(&object.name));
                }
            }
            self.listed.insert(folder.to_owned());
        }
        Ok(self.known.contains(&fingerprint(&name)))
    }

    /// Adds a part of the catalog, and returns its hash.
    pub(crate) async fn add_catalog(&mut self, value: &impl Serialize) -> Result<String, Failure> {
        self.add_json(Kind::Catalog, value).await
    }

    pub(crate) async fn add_json(&mut self, kind: Kind, value: &impl Serialize) -> Result<String, Failure> {
        let bytes = to_json(value)?;
        let hash = hash_of(&bytes);
        self.add(kind, &hash, bytes).await?;
        Ok(hash)
    }

    /// Returns false, and adds nothing, if the bytes do not have this hash.
    pub(crate) async fn add_message(&mut self, blob: &str, bytes: Bytes) -> Result<bool, Failure> {
        self.add_blob(Kind::Message, blob, bytes).await
    }

    /// The same for any kind.
    pub(crate) async fn add_blob(&mut self, kind: Kind, blob: &str, bytes: Bytes) -> Result<bool, Failure> {
        if hash_of(&bytes) != blob {
            return Ok(false);
        }
        self.add(kind, blob, bytes).await.map(|()| true)
    }

    /// Reads a part of the catalog, which may still be pending.
    pub(crate) async fn catalog<T: DeserializeOwned>(&self, hash: &str) -> Result<T, Failure> {
        let name = self.repository.name(Kind::Catalog, hash);
        match self.pending.get(&name) {
            Some((_, bytes)) => self.repository.parse(&name, bytes),
            None => self.repository.catalog(hash).await,
        }
    }

    /// Makes everything durable.
    pub(crate) async fn flush(&mut self) -> Result<(), Failure> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let (repository, pending) = (self.repository.clone(), std::mem::take(&mut self.pending));
        self.pending_bytes = 0;
        let has_failed = std::mem::replace(&mut self.has_failed, true);
        let objects = blocking(move || {
            let mut objects = Vec::new();
            for (name, (kind, bytes)) in pending {
                let encoded = repository.encode(kind, &name, bytes)?;
                objects.push((name, encoded));
            }
            Ok(objects)
        })
        .await?;
        self.new_bytes += objects.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
        self.repository.store.put_many(objects).await.map_err(from_store)?;
        self.has_failed = has_failed;
        Ok(())
    }

    pub(super) async fn add(&mut self, kind: Kind, hash: &str, bytes: Bytes) -> Result<(), Failure> {
        if self.has(kind, hash).await? {
            return Ok(());
        }
        let name = self.repository.name(kind, hash);
        self.known.insert(fingerprint(&name));
        self.new_messages += u64::from(kind == Kind::Message);
        self.pending_bytes += bytes.len();
        self.pending.insert(name, (kind, bytes));
        if self.pending.len() >= BATCH_OBJECTS || self.pending_bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }
}

const BATCH_OBJECTS: usize = 512;
const BATCH_BYTES: usize = 16 * 1024 * 1024;
