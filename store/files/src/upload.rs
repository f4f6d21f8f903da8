//! Stores a file. Its blobs are replicated while it arrives, and one last op makes it visible.

use std::time::Duration;

use bytes::Bytes;
use core_types::limits::{FILE_BYTES_MAX, FILE_CHUNK_BYTES};
use futures_util::TryStreamExt;
use futures_util::future::try_join;
use futures_util::stream::BoxStream;
use mailstore::retention::abandoned_stamp;
use mailstore::{Ingested, StoreError};
use state::records::{Expected, Record, RecordKey, Value};

use crate::batch::Batch;
use crate::drive::allow_if;
use crate::locks::Change;
use crate::records::{FOLDER, UPLOAD, chunk_key};
use crate::{Boxed, Condition, Drive, Entry, Error, Item, Path, Result};

/// The bytes of a file. One that breaks off ends with an error, such as [`Error::Incomplete`].
pub type Body<'a> = BoxStream<'a, Result<Bytes>>;

/// What a client says about a file that it sends.
#[derive(Clone, Debug, Default)]
pub struct Upload {
    /// Its length. With it, a file that does not fit is refused before it is read.
    pub size: Option<u64>,
    /// The time of its last change, in seconds since 1970.
    pub modified: Option<i64>,
    /// What must hold for the file that it replaces.
    pub condition: Condition,
}

impl Drive {
    /// Creates or replaces a file. Returns its entity tag, and whether it is new.
    pub fn put<'a>(&'a self, path: &'a Path, upload: Upload, body: Body<'a>) -> Boxed<'a, (String, bool)> {
        Box::pin(async move {
            let replaced = self.check_put(path, &upload.condition).await?;
            let room = self.room().await?;
            let receiver = Receiver {
                drive: self,
                body,
                unread: Bytes::new(),
                has_ended: false,
                size: 0,
                room: room.saturating_add(replaced.map_or(0, |old| old.entry.size)),
            };
            let mut staged = Staged {
                drive: self,
                holder: self.timed_id(),
                count: 0,
            };
            let (mut entry, tail) = receiver.receive(upload.size, &mut staged).await?;
            entry.modified = upload.modified.unwrap_or(entry.modified);
            if let Some(scanner) = self.files.scanner.as_ref().filter(|_| entry.size > 0) {
                let mut content = self.content(&entry);
                content.tail.clone_from(&tail);
                scanner.scan(self.owner(), path, &content).await?;
            }
            let drive = self.reopen().await?;
            let publish = || drive.publish(path, &upload.condition, &entry, tail.as_ref());
            let is_new = drive.retry(publish).await?;
            self.invalidate();
            self.log("put", path, None);
            Ok((entry.etag(), is_new))
        })
    }

    /// Returns the file that would be replaced.
    async fn check_put(&self, path: &Path, condition: &Condition) -> Result<Option<Item>> {
        let current = self.item(path).await?;
        match &current {
            None => drop(self.check_new(path).await?),
            Some(item) if item.is_folder => return Err(Error::Exists),
            Some(_) => {
                allow_if(self.may_write(path))?;
                self.check_locks(path, Change::Content).await?;
            }
        }
        condition.check(current.as_ref())?;
        Ok(current)
    }

    fn publish<'a>(
        &'a self,
        path: &'a Path,
        condition: &'a Condition,
        entry: &'a Entry,
        tail: Option<&'a Ingested>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let current = self.check_put(path, condition).await?;
            let (mut batch, mut entry) = (Batch::within_quota(self), entry.clone());
            match &current {
                Some(old) => {
                    (entry.created, entry.properties) = (old.entry.created, old.entry.properties.clone());
                    batch.supersede(old, entry).await?;
                }
                None => {
                    let parent = self
                        .folder(&path.parent().unwrap_or_default())
                        .await?
                        .ok_or(Error::NoParent)?;
                    batch.inherit_links(path, None, &mut entry).await?;
                    batch.expect_no(FOLDER, &parent.place_of(path.name()));
                    batch.add_file(&parent, path.name(), entry);
                }
            }
            batch.commit_with(tail).await?;
            Ok(current.is_none())
        })
    }

    /// Drops the staged blobs of an upload that has ended, and those that a failed node has left.
    async fn unstage(self, holder: String, count: usize) -> Result<()> {
        let mut batch = Batch::new(&self);
        for number in 0..count {
            batch.delete(chunk_key(UPLOAD, &holder, number), Expected::Any);
        }
        let cutoff = abandoned_stamp(self.now());
        for abandoned in self.page(UPLOAD, "", Some(&cutoff)).await?.records {
            batch.make_room(0).await?;
            batch.delete(RecordKey::new(UPLOAD, &abandoned.name), Expected::Any);
        }
        batch.commit().await
    }
}

/// Cuts a body into blobs.
struct Receiver<'a> {
    drive: &'a Drive,
    body: Body<'a>,
    unread: Bytes,
    has_ended: bool,
    size: u64,
    room: u64,
}

impl Receiver<'_> {
    /// Stages every full blob while the next one arrives. A shorter last one is returned, to travel with the last op.
    async fn receive(mut self, size: Option<u64>, staged: &mut Staged<'_>) -> Result<(Entry, Option<Ingested>)> {
        self.check_size(size.unwrap_or(0))?;
        self.drive.mail.store().check_room(size.unwrap_or(0)).await?;
        let (mut blobs, mut tail) = (Vec::new(), self.next_blob().await?);
        while let Some(full) = tail.take_if(|blob| blob.size() == FILE_CHUNK_BYTES) {
            blobs.push(full.blob().to_string());
            self.drive.mail.store().check_room(FILE_CHUNK_BYTES).await?;
            self.drive.mail.admit_upload(FILE_CHUNK_BYTES).await?;
            (tail, ()) = try_join(self.next_blob(), staged.add(&full)).await?;
        }
        if size.is_some_and(|size| size != self.size) {
            return Err(Error::Incomplete);
        }
        self.drive
            .mail
            .admit_upload(tail.as_ref().map_or(0, Ingested::size))
            .await?;
        blobs.extend(tail.as_ref().map(|tail| tail.blob().to_string()));
        let mut entry = self.drive.new_entry();
        (entry.size, entry.blobs) = (self.size, blobs);
        Ok((entry, tail))
    }

    async fn next_blob(&mut self) -> Result<Option<Ingested>> {
        let store = self.drive.mail.store();
        let mut ingest = store.ingest_opaque();
        while ingest.size() < FILE_CHUNK_BYTES && !self.has_ended {
            if self.unread.is_empty() {
                let piece = self.body.try_next().await?;
                self.has_ended = piece.is_none();
                self.unread = piece.unwrap_or_default();
                self.size += self.unread.len() as u64;
                self.check_size(self.size)?;
            }
            let length = self.unread.len().min((FILE_CHUNK_BYTES - ingest.size()) as usize);
            ingest.write(&self.unread.split_to(length)).await?;
        }
        match ingest.size() {
            0 => Ok(None),
            _ => Ok(Some(store.finish_ingest(ingest).await?)),
        }
    }

    fn check_size(&self, size: u64) -> Result<()> {
        if size > FILE_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        (size <= self.room).then_some(()).ok_or(Error::OverQuota)
    }
}

/// The records that keep an upload's blobs alive until it ends. They count towards no quota.
struct Staged<'a> {
    drive: &'a Drive,
    holder: String,
    count: usize,
}

impl Staged<'_> {
    /// Tries again, so that a long upload outlasts an election or a failover.
    async fn add(&mut self, ingested: &Ingested) -> Result<()> {
        let key = chunk_key(UPLOAD, &self.holder, self.count);
        let mut attempts = 0;
        self.count += 1;
        loop {
            attempts += 1;
            match self.try_add(key.clone(), ingested).await {
                Err(Error::Store(StoreError::Unavailable(_) | StoreError::Unknown)) if attempts < ATTEMPTS => {}
                result => return result,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Each upload may fill the quota, so their sum has a bound too. It leaves room for what a failed node has staged.
    async fn try_add(&self, key: RecordKey, ingested: &Ingested) -> Result<()> {
        if let Some(quota) = self.drive.mail.quota().await?.limit_bytes {
            let mut room = quota.saturating_add(FILE_BYTES_MAX);
            let mut charge = |record: Record| {
                room = room
                    .checked_sub(record.value.size())
                    .ok_or(Error::Limit("uploads in progress"))?;
                Ok(())
            };
            self.drive.scan(UPLOAD, "", &mut charge).await?;
        }
        let (blob, size, mut batch) = (ingested.blob(), ingested.size(), Batch::new(self.drive));
        batch.put(key, Expected::Any, Value::Blob { blob, size });
        batch.commit_with(Some(ingested)).await
    }
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        if self.count > 0
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(self.drive.clone().unstage(self.holder.clone(), self.count));
        }
    }
}

const ATTEMPTS: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
