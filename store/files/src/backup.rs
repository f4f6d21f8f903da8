//! What a backup holds of files, and how it is loaded again.
//!
//! It holds the records that describe files, named by path, and their blobs. The other records follow from these. As in
//! an upload, blobs are staged first, and one op makes a file visible.

use std::collections::BTreeMap;

use core_types::{BlobId, UnixMillis};
use futures_util::{StreamExt, TryStreamExt, stream};
use mailstore::retention::deletion_stamp;
use state::ReadError;
use state::records::{Expected, Reader, Record, RecordKey, Value};

use crate::batch::Batch;
use crate::locks::Change;
use crate::records::{
    DELETED, DELETED_ITEM, DeletedItem, ENTRY, FENCE, FILE, FOLDER, Origin, PLACE, Place, UPLOAD, decode, parse_name,
};
use crate::{Boxed, Drive, Entry, Error, Item, Path, RESTORED, Result};

/// A file or folder in a backup.
pub type Saved = DeletedItem;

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
    let (place, role) = parse_name(name);
    let path = Path::parse(&String::from(place))
        .ok()
        .filter(|path| kind == ENTRY && *path != Path::ROOT)?;
    let entry = if role == FOLDER && value.is_empty() {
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

/// Turns the [`ENTRY`] records of an account into those of a backup.
pub struct Export {
    drive: Drive,
    folders: BTreeMap<String, (Path, Origin)>,
}

impl Export {
    /// For one page of records.
    #[must_use]
    pub fn new(drive: Drive) -> Self {
        let folders = BTreeMap::new();
        Self { drive, folders }
    }

    /// The name and value in a backup.
    pub fn record<'a>(&'a mut self, name: &'a str, value: &'a [u8]) -> Boxed<'a, (String, Vec<u8>)> {
        Box::pin(async move {
            let (place, role) = parse_name(name);
            let Some(mut entry) = stored_entry(&place, role, value) else {
                return Ok((name.to_owned(), value.to_vec()));
            };
            entry.share_ids = self.drive.located_at(&place, entry.share_ids).await?;
            if !self.folders.contains_key(&place.folder) {
                let folder = self.find(&place.folder).await?;
                self.folders.insert(place.folder.clone(), folder);
            }
            let (folder, mut origin) = self.folders.get(&place.folder).cloned().unwrap_or_default();
            if role.starts_with(FILE) && !entry.share_ids.is_empty() {
                let (parent, _) = self.drive.nearest_folder(&folder).await?;
                origin.audience = self.drive.audience_in(&parent, &entry.share_ids).await?;
            }
            entry.origin = Some(origin);
            Ok(saved_record(&folder, &place, role, &entry))
        })
    }

    async fn find(&self, id: &str) -> Result<(Path, Origin)> {
        let drive = &self.drive;
        if drive.folder_path(id).await?.is_none() {
            // Reading all folders repairs what a merge has left.
            crate::transfer::measure(drive, &drive.existing(&Path::ROOT).await?, None).await?;
            drive.invalidate();
        }
        let path = drive.folder_path(id).await?.unwrap_or_else(|| lost_and_found(id));
        let (folder, _) = drive.nearest_folder(&path).await?;
        let audience = drive.origin(&folder).await?.audience;
        let folder = id.to_owned();
        Ok((path, Origin { folder, audience }))
    }
}

/// [`Export::record`] for a removed account.
///
/// # Errors
/// [`ReadError`].
pub fn removed_record(
    reader: Reader<'_>,
    name: &str,
    value: &[u8],
) -> std::result::Result<(String, Vec<u8>), ReadError> {
    let (place, role) = parse_name(name);
    let Some(entry) = stored_entry(&place, role, value) else {
        return Ok((name.to_owned(), value.to_vec()));
    };
    let (mut id, mut names) = (place.folder.clone(), Vec::new());
    while !id.is_empty() && names.len() < 2 * core_types::limits::FILE_DEPTH_MAX {
        let stored = reader.get_retained(&RecordKey::new(PLACE, &id))?;
        let place: Place = stored
            .and_then(|it| decode(&it).ok())
            .unwrap_or_else(|| id.clone().into());
        if place.name.is_empty() {
            break;
        }
        names.push(place.name);
        id = place.folder;
    }
    let folder = names.iter().rev().try_fold(Path::ROOT, |path, name| path.join(name));
    let folder = folder
        .ok()
        .filter(|_| id.is_empty())
        .unwrap_or_else(|| lost_and_found(&place.folder));
    Ok(saved_record(&folder, &place, role, &entry))
}

/// In a backup, a folder's entry has its id even if that is its place.
fn stored_entry(place: &Place, role: &str, value: &[u8]) -> Option<Entry> {
    let mut entry = Entry::default();
    match role {
        FOLDER => entry.id = str::from_utf8(value).ok()?.to_owned(),
        _ => entry = serde_json::from_slice(value).ok()?,
    }
    if !role.starts_with(FILE) {
        entry.id = place.folder_id(&entry.id);
    }
    Some(entry)
}

fn saved_record(folder: &Path, place: &Place, role: &str, entry: &Entry) -> (String, Vec<u8>) {
    let name = format!("{}//{}/{role}", folder.as_str(), place.name);
    (name, serde_json::to_vec(entry).unwrap_or_default())
}

/// The path in a backup of a folder that cannot be reached.
fn lost_and_found(id: &str) -> Path {
    Path::parse(&format!("lost+found/{id}")).unwrap_or_default()
}

/// What a load does with one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loaded {
    /// Nothing, because the account has the file or folder, or another at its path.
    Present,
    /// It comes back to its folder.
    Added,
    /// It replaces the file's present content, which becomes an earlier version.
    Replaced,
    /// It goes to [`crate::RESTORED`], because more people than before could read it in its folder.
    Diverted,
}

/// One run that loads files into an account. It ignores the quota, and every step can be repeated.
pub struct Load {
    /// The account's files.
    pub drive: Drive,
    /// When it began.
    pub started: UnixMillis,
    /// Whether the restore has created the account, so that its shares and links are restored too.
    pub keeps_shares: bool,
    /// Whether files that have other content now get that of the backup.
    pub overwrites: bool,
}

impl Load {
    /// Stores blobs for the files that follow.
    pub fn stage<'a>(&'a self, blobs: &'a [&'a [u8]]) -> Boxed<'a, ()> {
        let writes = Vec::from_iter(blobs.iter().map(|bytes| self.stage_one(bytes)));
        Box::pin(stream::iter(writes).buffer_unordered(AT_ONCE).try_collect())
    }

    /// Adds the records that the account lacks, and returns what became of each.
    pub fn add<'a>(&'a self, records: &'a [(RecordKey, Vec<u8>)], dry_run: bool) -> Boxed<'a, Vec<Loaded>> {
        self.drive.retry(move || Box::pin(self.try_add(records, dry_run)))
    }

    async fn try_add(&self, records: &[(RecordKey, Vec<u8>)], dry_run: bool) -> Result<Vec<Loaded>> {
        self.drive.barrier().await?;
        let reads = Vec::from_iter(records.iter().map(|(key, value)| self.compare(key, value)));
        let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
        let results = found.iter().map(|(_, loaded)| *loaded).collect();
        if dry_run {
            return Ok(results);
        }
        let mut batch = Batch::new(&self.drive);
        for ((key, value), (saved, loaded)) in records.iter().zip(found) {
            let mut entry = saved.entry;
            batch.make_room(entry.blobs.len()).await?;
            for (blob, _) in entry.chunks() {
                batch.delete(self.staged(blob), Expected::Any);
            }
            if key.kind != ENTRY {
                batch.put(key.clone(), Expected::Any, Value::Bytes(value.clone()));
                for (key, value) in entry.chunk_records(DELETED_ITEM, &key.name) {
                    batch.put(key, Expected::Any, value);
                }
            } else if loaded == Loaded::Replaced {
                let old = self.drive.existing(&saved.path).await?;
                let audience = self.drive.audience_in(&old.parent, &old.entry.share_ids).await?;
                batch.make_room(old.entry.blobs.len() + entry.blobs.len()).await?;
                batch.supersede(&old, entry.copy()).await?;
                batch.end_deletion(&audience);
            } else if loaded != Loaded::Present {
                if !self.keeps_shares {
                    entry.history = self.drive.new_history();
                }
                entry.share_ids.retain(|_| self.keeps_shares);
                entry.is_placed |= loaded == Loaded::Diverted && !saved.is_folder;
                batch.add(&saved.path, saved.is_folder, entry).await?;
            }
        }
        batch.commit().await.map(|()| results)
    }

    /// What a record describes, with the path that it gets.
    async fn compare(&self, key: &RecordKey, value: &[u8]) -> Result<(Saved, Loaded)> {
        if key.kind == DELETED {
            return Ok((Saved::default(), Loaded::Added));
        }
        let is_whole = |it: &Saved| it.entry.chunks().map(|(_, size)| size).sum::<u64>() == it.entry.size;
        let mut saved = parse(&key.kind, &key.name, value)
            .filter(is_whole)
            .ok_or(Error::Incomplete)?;
        if key.kind != ENTRY {
            return Ok((saved, Loaded::Added));
        }
        let (drive, mut loaded) = (&self.drive, Loaded::Added);
        if !self.keeps_shares {
            let path = self.current_path(&saved).await?;
            if self.overwrites
                && !saved.is_folder
                && let Some(current) = drive.item(&path).await?
                && !current.is_folder
                && current.entry.blobs != saved.entry.blobs
            {
                return Box::pin(self.compare_overwritten(saved, current)).await;
            }
            saved.path = path;
            if drive.item(&saved.path).await?.is_none() {
                let audience = saved.entry.origin.clone().unwrap_or_default().audience;
                let private = drive.private_path(&saved.path, &audience).await?;
                if private != saved.path {
                    (saved.path, loaded) = (private, Loaded::Diverted);
                }
            }
        }
        let is_missing = match drive.item(&saved.path).await? {
            None => true,
            Some(current) if !current.is_folder => false,
            Some(current) if saved.is_folder => current.entry.is_blank() && !saved.entry.is_blank(),
            Some(_) => {
                saved = conflict_copy(saved);
                drive.item(&saved.path).await?.is_none()
            }
        };
        Ok((saved, if is_missing { loaded } else { Loaded::Present }))
    }

    /// A file that was also renamed, as by ransomware, stays, and the saved one returns under its old name.
    async fn compare_overwritten(&self, mut saved: Saved, current: Item) -> Result<(Saved, Loaded)> {
        let (drive, origin) = (&self.drive, saved.entry.origin.take());
        let former = drive.follow_folder(&saved.path, origin.as_ref()).await?;
        let audience = origin.unwrap_or_default().audience;
        saved.entry = saved.entry.copy();
        let is_saved = |item: &Item| !item.is_folder && item.entry.blobs == saved.entry.blobs;
        let readers = drive.audience_in(&current.parent, &current.entry.share_ids).await?;
        let is_locked = match drive.check_locks(&current.path, Change::Content).await {
            Err(Error::Locked) => true,
            checked => checked.map(|()| false)?,
        };
        let wanted = match drive.item(&former).await? {
            Some(item) if is_saved(&item) => return Ok((saved, Loaded::Present)),
            Some(_) if readers.is_subset(&audience) && !is_locked => {
                saved.path = current.path;
                return Ok((saved, Loaded::Replaced));
            }
            Some(_) => former.rebase(&Path::ROOT, &Path::ROOT.join(RESTORED)?),
            None => former.clone(),
        };
        let mut path = drive.private_path(&wanted, &audience).await?;
        if drive.item(&path).await?.is_some_and(|item| !is_saved(&item)) {
            path = path.with_remark(&format!("restored {:.8}", saved.entry.etag()));
        }
        let loaded = match drive.item(&path).await? {
            Some(_) => Loaded::Present,
            None if path == former => Loaded::Added,
            None => Loaded::Diverted,
        };
        Ok((Saved { path, ..saved }, loaded))
    }

    /// Where a file or folder is now, or else where it would be. A backup without ids is from when they were paths.
    async fn current_path(&self, saved: &Saved) -> Result<Path> {
        let Saved { path, entry, .. } = saved;
        let found = match saved.is_folder {
            true if entry.id.is_empty() => self.drive.folder_path(path.as_str()).await?,
            true => self.drive.folder_path(&entry.id).await?,
            false => self.drive.placed_file(entry.file_id()).await?.map(|file| file.path),
        };
        match found {
            Some(path) => Ok(path),
            None => self.drive.follow_folder(path, entry.origin.as_ref()).await,
        }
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
    saved.entry = Entry {
        origin: saved.entry.origin.take(),
        ..saved.entry.copy()
    };
    saved
}

const AT_ONCE: usize = 16;
