//! Collects changes of files and folders into ops.
//!
//! A merge decides record by record, and a value beats a deletion. So the op that writes a file also writes all that
//! the file needs: its blobs, under a holder of their own, and every folder above it. Whatever the other side has
//! deleted or moved meanwhile, a file that survives is whole and can be reached.

use std::collections::BTreeSet;
use std::mem::take;

use core_types::limits::{ENTRY_BYTES_MAX, FILE_DEPTH_MAX, RECORDS_PER_OP_MAX};
use mailstore::{Ingested, audited};
use state::records::{Expected, MergePolicy, RecordChange, RecordKey, Value};

use crate::records::{
    CHUNK, DELETED, DELETED_ITEM, DeletedItem, ENTRY, FENCE, FILE, FOLDER, FOLDER_ENTRY, LOCATION, encode, entry_key,
};
use crate::{Boxed, Deleted, Drive, Entry, Item, Path, Result};

pub(crate) struct Batch<'a> {
    pub(crate) drive: &'a Drive,
    enforce_quota: bool,
    changes: Vec<RecordChange>,
    bytes: usize,
    /// This op's entries for the audit log: action, old value and new value.
    pub(crate) audit: Vec<(&'static str, serde_json::Value, serde_json::Value)>,
    /// The folders that this op writes already.
    folders: BTreeSet<Path>,
    /// The deletion that [`Self::retain`] adds to, with its id.
    pub(crate) deletion: Option<(String, Deleted)>,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(drive: &'a Drive) -> Self {
        Self {
            drive,
            enforce_quota: false,
            changes: Vec::new(),
            bytes: 0,
            audit: Vec::new(),
            folders: BTreeSet::new(),
            deletion: None,
        }
    }

    pub(crate) fn within_quota(drive: &'a Drive) -> Self {
        Self {
            enforce_quota: true,
            ..Self::new(drive)
        }
    }

    /// Creates a file where there is none, or creates or updates a folder.
    pub(crate) fn add(&mut self, path: &Path, is_folder: bool, mut entry: Entry) {
        let mut next = if is_folder { Some(path.clone()) } else { path.parent() };
        while let Some(folder) = next.filter(|it| *it != Path::ROOT && self.folders.insert(it.clone())) {
            self.put(entry_key(&folder, FOLDER), Expected::Any, Value::Bytes(Vec::new()));
            next = folder.parent();
        }
        for id in &entry.share_ids {
            self.put(RecordKey::new(LOCATION, id), Expected::Any, encode(path));
        }
        if is_folder {
            return self.put(entry_key(path, FOLDER_ENTRY), Expected::Any, encode(&entry));
        }
        entry.holder = self.drive.random_id();
        for (key, value) in entry.chunk_records(CHUNK, &entry.holder) {
            self.put(key, Expected::Absent, value);
        }
        self.put(entry_key(path, FILE), Expected::Absent, encode(&entry));
    }

    /// Removes a file or an emptied folder. The op fails if it has changed, or anything was added below it.
    pub(crate) fn remove(&mut self, item: &Item) {
        let roles = if item.is_folder {
            [FOLDER, FOLDER_ENTRY]
        } else {
            [FILE, FENCE]
        };
        for role in roles {
            self.delete(entry_key(&item.path, role), item.expected(role));
        }
        for (key, _) in item.entry.chunk_records(CHUNK, &item.entry.holder) {
            self.delete(key, Expected::Any);
        }
    }

    pub(crate) fn replace(&mut self, item: &Item, entry: Entry) {
        match item.is_folder {
            true => self.delete(entry_key(&item.path, FOLDER_ENTRY), item.expected(FOLDER_ENTRY)),
            false => self.remove(item),
        }
        self.add(&item.path, item.is_folder, entry);
    }

    /// Begins the deletion of `top`, or its replacement by a newer file.
    pub(crate) fn begin_deletion(&mut self, top: &Item, is_version: bool) {
        self.deletion = Some((self.drive.timed_id(), Deleted::of(top, is_version)));
    }

    /// Keeps an item as a part of that deletion.
    pub(crate) fn retain(&mut self, item: &Item) {
        let Some((id, deleted)) = &mut self.deletion else {
            return;
        };
        (deleted.size, deleted.count) = (deleted.size + item.entry.size, deleted.count + 1);
        let name = format!("{id}/{:x}", deleted.count);
        let mut kept = DeletedItem {
            path: item.path.clone(),
            is_folder: item.is_folder,
            entry: item.entry.clone(),
        };
        (kept.entry.share_ids, kept.entry.source, kept.entry.moved_from) = Default::default();
        self.put(RecordKey::new(DELETED_ITEM, &name), Expected::Any, encode(&kept));
        for (key, value) in item.entry.chunk_records(DELETED_ITEM, &name) {
            self.put(key, Expected::Any, value);
        }
    }

    /// Replaces a file's content, and keeps the old one. Its links stay. Windows and macOS first write an empty file.
    pub(crate) fn supersede(&mut self, old: &Item, mut new: Entry) {
        if old.entry.size > 0 && old.entry.blobs != new.blobs {
            self.begin_deletion(old, true);
            self.retain(old);
        }
        new.share_ids.extend(old.entry.share_ids.iter().cloned());
        self.replace(old, new);
    }

    pub(crate) fn put(&mut self, key: RecordKey, expected: Expected, value: Value) {
        self.push(key, expected, Some(value));
    }

    pub(crate) fn delete(&mut self, key: RecordKey, expected: Expected) {
        self.push(key, expected, None);
    }

    /// Commits an op unless it still has room to move a file with so many blobs. The changes of one file stay together.
    pub(crate) async fn make_room(&mut self, blob_count: usize) -> Result<()> {
        let fits = self.changes.len() + 2 * blob_count + FILE_DEPTH_MAX + OTHER_CHANGES <= RECORDS_PER_OP_MAX
            && self.bytes as u64 <= ENTRY_BYTES_MAX / 2;
        if fits { Ok(()) } else { self.flush(None).await }
    }

    pub(crate) fn commit(self) -> Boxed<'a, ()> {
        self.commit_with(None)
    }

    /// Commits the last op, which may bring a blob.
    pub(crate) fn commit_with(mut self, blob: Option<&'a Ingested>) -> Boxed<'a, ()> {
        Box::pin(async move {
            self.flush(blob).await?;
            if let Some((_, deleted)) = &self.deletion
                && let Err(error) = self.drive.trim_after(deleted).await
            {
                let account = self.drive.owner().address.to_string();
                tracing::warn!(account, %error, "cannot drop old versions and deleted files now");
            }
            Ok(())
        })
    }

    fn flush<'b>(&'b mut self, blob: Option<&'b Ingested>) -> Boxed<'b, ()> {
        Box::pin(async move {
            if self.changes.is_empty() {
                return Ok(());
            }
            if let Some((id, deleted)) = &self.deletion {
                self.put(RecordKey::new(DELETED, id), Expected::Any, encode(deleted));
            }
            let changes = take(&mut self.changes);
            (self.bytes, self.folders) = Default::default();
            let Some(blob) = blob else {
                let mut pending = self.drive.mail.store().directory().pending_changes(self.drive.owner());
                for (action, old, new) in take(&mut self.audit) {
                    pending = pending.with(action, old, new);
                }
                return Ok(audited(pending, self.drive.write(changes).await).await?);
            };
            self.drive.mail.replicate_if_strict(blob).await?;
            let written = self.drive.mail.change_records_with_blob(changes, blob).await;
            self.drive.invalidate();
            Ok(written.map(drop)?)
        })
    }

    fn push(&mut self, key: RecordKey, expected: Expected, value: Option<Value>) {
        let inline = value.as_ref().filter(|value| value.blob().is_none());
        self.bytes += key.name.len() + inline.map_or(0, |value| value.size() as usize) + CHANGE_BYTES;
        let policy = match key.kind.as_str() {
            ENTRY | CHUNK => MergePolicy::KeepBoth,
            _ => MergePolicy::IslandWins,
        };
        self.changes.push(RecordChange {
            key,
            expected,
            value,
            policy,
            enforce_quota: self.enforce_quota,
        });
    }
}

/// More than one file's changes besides those of its blobs and folders.
const OTHER_CHANGES: usize = 16;
/// More than the encoding of a change without its name and inline value.
const CHANGE_BYTES: usize = 128;
