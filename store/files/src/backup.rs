//! What a backup holds of files, and how it is loaded again.
//!
//! It holds the records that describe files, and the blobs that they name. The records that refer to blobs follow from
//! these. As in an upload, blobs are staged first, and one op makes a file visible.

use core_types::{BlobId, UnixMillis};
use futures_util::{StreamExt, TryStreamExt, stream};
use mailstore::retention::deletion_stamp;
use state::records::{Expected, Record, RecordKey, Value};

use crate::batch::Batch;
use crate::records::{
    CHUNK, DELETED, DELETED_ITEM, DeletedItem, ENTRY, FENCE, FILE, FOLDER, LOCKS, UPLOAD, parse_name,
};
use crate::{Boxed, Drive, Entry, Error, Result};

/// A file or folder in a backup.
pub type Saved = DeletedItem;

/// The kinds that must not be read or written with an account's other records: they are large, or temporary.
pub const SEPARATE_KINDS: [&str; 6] = [ENTRY, CHUNK, DELETED, DELETED_ITEM, UPLOAD, LOCKS];

/// Whether a backup holds a record of the kind [`ENTRY`], [`DELETED`] or [`DELETED_ITEM`].
#[must_use]
pub fn is_saved(kind: &str, record: &Record) -> bool {
    let role = record.name.rsplit('/').next().unwrap_or_default();
    record.value.blob().is_none() && (kind != ENTRY || role.starts_with(FILE) || (role != FENCE && !role.contains('~')))
}

/// The file or folder that such a record describes. A conflict copy gets a name of its own.
#[must_use]
pub fn parse(kind: &str, name: &str, value: &[u8]) -> Option<Saved> {
    if kind == DELETED_ITEM {
        return serde_json::from_slice(value).ok();
    }
    let (path, role) = parse_name(name).filter(|_| kind == ENTRY)?;
    let entry = if role == FOLDER {
        Entry::default()
    } else {
        serde_json::from_slice(value).ok()?
    };
    let saved = Saved {
        path,
        is_folder: !role.starts_with(FILE),
        entry,
    };
    Some(if role.contains('~') {
        conflict_copy(saved)
    } else {
        saved
    })
}

/// One run that loads files into an account. It ignores the quota, and every step can be repeated.
pub struct Load {
    /// The account's files.
    pub drive: Drive,
    /// When it began.
    pub started: UnixMillis,
    /// Whether the account's shares and links are restored too.
    pub keeps_shares: bool,
}

impl Load {
    /// Stores blobs for the files that follow.
    pub fn stage<'a>(&'a self, blobs: &'a [&'a [u8]]) -> Boxed<'a, ()> {
        let writes = Vec::from_iter(blobs.iter().map(|bytes| self.stage_one(bytes)));
        Box::pin(stream::iter(writes).buffer_unordered(AT_ONCE).try_collect())
    }

    /// Adds the records that the account lacks, and returns which these are. It replaces no file.
    pub fn add<'a>(&'a self, records: &'a [(RecordKey, Vec<u8>)], dry_run: bool) -> Boxed<'a, Vec<bool>> {
        self.drive.retry(move || Box::pin(self.try_add(records, dry_run)))
    }

    async fn try_add(&self, records: &[(RecordKey, Vec<u8>)], dry_run: bool) -> Result<Vec<bool>> {
        self.drive.barrier().await?;
        let reads = Vec::from_iter(records.iter().map(|(key, value)| self.compare(key, value)));
        let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
        let missing = found.iter().map(|(_, is_missing)| *is_missing).collect();
        if dry_run {
            return Ok(missing);
        }
        let mut batch = Batch::new(&self.drive);
        for (
            (key, value),
            (
                Saved {
                    path,
                    is_folder,
                    mut entry,
                },
                is_missing,
            ),
        ) in records.iter().zip(found)
        {
            batch.make_room(entry.blobs.len()).await?;
            for (blob, _) in entry.chunks() {
                batch.delete(self.staged(blob), Expected::Any);
            }
            if key.kind != ENTRY {
                batch.put(key.clone(), Expected::Any, Value::Bytes(value.clone()));
                for (key, value) in entry.chunk_records(DELETED_ITEM, &key.name) {
                    batch.put(key, Expected::Any, value);
                }
            } else if is_missing {
                entry.share_ids.retain(|_| self.keeps_shares);
                batch.add(&path, is_folder, entry);
            }
        }
        batch.commit().await.map(|()| missing)
    }

    /// What a record describes, and whether the account lacks it.
    async fn compare(&self, key: &RecordKey, value: &[u8]) -> Result<(Saved, bool)> {
        if key.kind == DELETED {
            return Ok((Saved::default(), true));
        }
        let is_whole = |it: &Saved| it.entry.chunks().map(|(_, size)| size).sum::<u64>() == it.entry.size;
        let saved = parse(&key.kind, &key.name, value)
            .filter(is_whole)
            .ok_or(Error::Incomplete)?;
        if key.kind != ENTRY {
            return Ok((saved, true));
        }
        let is_missing = match self.drive.item(&saved.path).await? {
            None => true,
            Some(current) if !current.is_folder => false,
            // A folder without an entry has come back with its members.
            Some(current) if saved.is_folder => current.entry == Entry::default() && saved.entry != current.entry,
            Some(_) => {
                let copy = conflict_copy(saved);
                let is_missing = self.drive.item(&copy.path).await?.is_none();
                return Ok((copy, is_missing));
            }
        };
        Ok((saved, is_missing))
    }

    async fn stage_one(&self, bytes: &[u8]) -> Result<()> {
        let (store, size) = (self.drive.mail.store(), bytes.len() as u64);
        store.check_room(size).await?;
        let mut ingest = store.ingest_opaque();
        ingest.write(bytes).await?;
        let ingested = store.finish_ingest(ingest).await?;
        let (blob, mut batch) = (ingested.blob(), Batch::new(&self.drive));
        batch.put(self.staged(blob), Expected::Any, Value::Blob { blob, size });
        batch.commit_with(Some(&ingested)).await
    }

    fn staged(&self, blob: BlobId) -> RecordKey {
        RecordKey::new(UPLOAD, &format!("{}/{blob}", deletion_stamp(self.started)))
    }
}

/// The name is the same each time, and differs between copies.
fn conflict_copy(mut saved: Saved) -> Saved {
    saved.path = saved
        .path
        .with_remark(&format!("conflict copy {:.8}", saved.entry.holder));
    saved.entry.share_ids.clear();
    saved
}

const AT_ONCE: usize = 16;
