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
    /// Whether the target is asked for an object that is not known. If not, an existing one is written again.
    asks_target: bool,
    /// How many more objects may be looked up one by one. After that, listing their folders is cheaper.
    lookups_left: u64,
    /// The folders that were listed. Each is listed when it is first needed.
    listed: BTreeSet<String>,
    /// Whether the whole target was listed, so that it lacks whatever is not known.
    has_listed_all: bool,
    known: BTreeSet<u128>,
    /// The objects that a lookup did not find, until they are added.
    absent: BTreeSet<u128>,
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
            asks_target: !overwrites,
            lookups_left: 0,
            listed: BTreeSet::new(),
            has_listed_all: false,
            known: BTreeSet::new(),
            absent: BTreeSet::new(),
            pending: BTreeMap::new(),
            pending_bytes: 0,
            new_messages: 0,
            new_bytes: 0,
            has_failed: false,
        }
    }

    /// Says about how many objects the target has, so that a small change to a large target lists nothing.
    pub(crate) fn expect_objects(&mut self, count: u64) {
        self.lookups_left = count / LISTED_PER_LOOKUP;
    }

    /// Writes whatever is not known, without asking the target. That saves a request for each new object.
    pub(crate) fn skip_lookups(&mut self) {
        self.asks_target = false;
    }

    /// Lists a target of about `count` objects, before anything is added. Empty and `corrupt` objects count as absent.
    /// Returns those of `corrupt` that exist.
    pub(crate) async fn list_all(
        &mut self,
        count: u64,
        corrupt: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut found = BTreeSet::new();
        for folder in Kind::folders(count) {
            for object in self.repository.store.list(&folder).await.map_err(from_store)? {
                if corrupt.contains(&object.name) {
                    found.insert(object.name);
                } else if object.size > 0 {
                    self.known.insert(fingerprint(&object.name));
                }
            }
        }
        self.has_listed_all = true;
        Ok(found)
    }

    /// Whether the object with this name was found or added. It asks the target nothing.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.known.contains(&fingerprint(name))
    }

    /// Notes an object that a finished backup refers to. A listing of the whole target knows better.
    pub(crate) fn assume_present(&mut self, kind: Kind, hash: &str) {
        if !self.has_listed_all {
            self.known.insert(fingerprint(&self.repository.name(kind, hash)));
        }
    }

    /// Notes a listed object that cannot be read, so that it is written again.
    pub(crate) fn assume_absent(&mut self, kind: Kind, hash: &str) {
        let name = self.repository.name(kind, hash);
        if !self.pending.contains_key(&name) {
            self.known.remove(&fingerprint(&name));
        }
    }

    pub(crate) async fn has(&mut self, kind: Kind, hash: &str) -> Result<bool, Failure> {
        Ok(self.has_all(kind, &[hash]).await? == [true])
    }

    /// For each of these objects, whether the target has it or it is pending.
    pub(crate) async fn has_all(&mut self, kind: Kind, hashes: &[&str]) -> Result<Vec<bool>, Failure> {
        let names: Vec<String> = hashes.iter().map(|hash| self.repository.name(kind, hash)).collect();
        let is_open = |name: &&String| {
            let print = fingerprint(name);
            !self.known.contains(&print) && !self.absent.contains(&print) && !self.listed.contains(folder_of(name))
        };
        let open: Vec<String> = names.iter().filter(is_open).cloned().collect();
        if self.asks_target && !self.has_listed_all && !open.is_empty() {
            let result = self.look_up(&open).await;
            self.has_failed |= result.is_err();
            result.map_err(from_store)?;
        }
        Ok(names
            .iter()
            .map(|name| self.known.contains(&fingerprint(name)))
            .collect())
    }

    #[cfg(test)]
    pub(super) fn has_listed(&self) -> bool {
        !self.listed.is_empty()
    }

    /// Finds out which of these objects exist. An empty one does not count.
    async fn look_up(&mut self, names: &[String]) -> Result<(), objects::Error> {
        let store = &self.repository.store;
        if let Some(left) = self.lookups_left.checked_sub(names.len() as u64) {
            self.lookups_left = left;
            for (name, size) in names.iter().zip(store.sizes(names).await?) {
                match size {
                    Some(1..) => self.known.insert(fingerprint(name)),
                    _ => self.absent.insert(fingerprint(name)),
                };
            }
            return Ok(());
        }
        for folder in names.iter().map(|name| folder_of(name)) {
            if !self.listed.contains(folder) {
                let objects = store.list(folder).await?.into_iter().filter(|object| object.size > 0);
                self.known.extend(objects.map(|object| fingerprint(&object.name)));
                self.listed.insert(folder.to_owned());
            }
        }
        Ok(())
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
        if let Some(pages) = &self.repository.pages {
            pages.offer(kind, hash, &bytes);
        }
        if self.has(kind, hash).await? {
            return Ok(());
        }
        let name = self.repository.name(kind, hash);
        self.absent.remove(&fingerprint(&name));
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

fn folder_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// A backup may look up one object for every so many in the target.
const LISTED_PER_LOOKUP: u64 = 10;
const BATCH_OBJECTS: usize = 512;
const BATCH_BYTES: usize = 16 * 1024 * 1024;
