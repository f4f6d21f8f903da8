//! Deletes files and folders, and restores or drops what is retained. `mailstore` expires it with deleted mail.

use core_types::limits::{FILE_RETAINED_MAX, FILE_VERSIONS_BYTES_DEFAULT};
use state::records::{Expected, Record, RecordKey};

use crate::batch::Batch;
use crate::drive::{allow_if, detach};
use crate::records::{DELETED, DELETED_ITEM, DeletedItem, decode};
use crate::transfer::Destination;
use crate::{Boxed, Condition, Deleted, Drive, Error, Item, Path, Result};

impl Deleted {
    pub(crate) fn of(top: &Item, is_version: bool) -> Self {
        Self {
            path: top.path.clone(),
            is_folder: top.is_folder,
            is_version,
            ..Self::default()
        }
    }
}

impl Drive {
    /// Deletes a file, or a folder with all that it contains. Their shares, links and locks end.
    pub fn delete(&self, path: &Path, condition: Condition) -> Boxed<'static, ()> {
        let (drive, path) = (self.clone(), path.clone());
        Box::pin(detach(Box::pin(async move {
            let id = drive.timed_id();
            drive.retry(|| drive.try_delete(&id, &path, &condition, None)).await?;
            drive.log("delete", &path, None);
            drive.release_locks(&path).await;
            Ok(())
        })))
    }

    /// Up to 1,000 deletions and earlier versions that follow the id `after`, from the newest, and whether there are
    /// more. [`mailstore::retention::deletion_time`] reads the time from an id. Only the owner sees them.
    pub fn deleted<'a>(&'a self, after: Option<&'a str>) -> Boxed<'a, (Vec<(String, Deleted)>, bool)> {
        Box::pin(async move {
            self.require_owner()?;
            let page = self.page(DELETED, "", after).await?;
            let read = |record: &Record| Ok((record.name.clone(), decode(record)?));
            Ok((page.records.iter().map(read).collect::<Result<_>>()?, page.more))
        })
    }

    /// Whether a deletion has a file or folder of this path.
    pub fn deletion_contains<'a>(&'a self, id: &'a str, path: &'a Path) -> Boxed<'a, bool> {
        Box::pin(async move {
            self.require_owner()?;
            let mut is_found = false;
            let mut compare = |record: Record| {
                is_found |= record.value.blob().is_none() && decode::<DeletedItem>(&record)?.path == *path;
                Ok(())
            };
            self.scan(DELETED_ITEM, &format!("{id}/"), &mut compare).await?;
            Ok(is_found)
        })
    }

    /// Puts a deletion or an earlier version back, and returns its path. It replaces nothing: a file whose name is
    /// taken gets another. Only the server may exceed the quota.
    pub fn restore(&self, id: &str) -> Boxed<'static, Path> {
        let (drive, id) = (self.clone(), id.to_owned());
        Box::pin(detach(Box::pin(async move {
            drive.require_owner()?;
            allow_if(!drive.access.read_only)?;
            let path = drive.retry(|| Box::pin(drive.try_restore(&id))).await?;
            drive.log("restore", &path, None);
            Ok(path)
        })))
    }

    /// Drops deletions and earlier versions for good. The caller has ruled out a legal hold.
    pub fn forget<'a>(&'a self, ids: &'a [String]) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut batch = Batch::new(self);
            for id in ids {
                let (prefix, mut after, mut more) = (format!("{id}/"), None::<String>, true);
                while more {
                    let page = self.page(DELETED_ITEM, &prefix, after.as_deref()).await?;
                    more = page.more;
                    for record in page.records {
                        batch.delete(RecordKey::new(DELETED_ITEM, &record.name), Expected::Any);
                        batch.make_room(0).await?;
                        after = Some(record.name);
                    }
                }
                batch.delete(RecordKey::new(DELETED, id), Expected::Any);
                batch.make_room(0).await?;
            }
            batch.commit().await
        })
    }

    /// Drops the oldest of what exceeds the limits. Versions and deletions have separate limits, so that a client that
    /// saves in a loop displaces nothing that was deleted.
    ///
    /// A check reads all of them, so it follows a write by chance: on average once for every 16 MiB or 1,000 files.
    pub(crate) fn trim_after<'a>(&'a self, latest: &'a Deleted) -> Boxed<'a, ()> {
        Box::pin(async move {
            let store = self.mail.store();
            let threshold = u64::from_le_bytes(store.entropy().bytes()) % (16 << 20);
            if latest.size + latest.count * (16 << 10) <= threshold || store.must_preserve(self.owner()).await? {
                return Ok(());
            }
            let quota = self.mail.quota().await?.limit_bytes;
            let (mut versions, mut deletions, mut excess) = ((0, 0), (0, 0), Vec::new());
            let mut weigh = |record: Record| {
                let deleted: Deleted = decode(&record)?;
                let ((bytes, count), default) = match deleted.is_version {
                    true => (&mut versions, FILE_VERSIONS_BYTES_DEFAULT),
                    false => (&mut deletions, u64::MAX),
                };
                // The one that crosses a limit stays, so the newest can always be restored.
                if *bytes > quota.unwrap_or(default) || *count >= FILE_RETAINED_MAX {
                    excess.push(record.name);
                }
                (*bytes, *count) = (*bytes + deleted.size, *count + deleted.count);
                Ok(())
            };
            self.scan(DELETED, "", &mut weigh).await?;
            if !excess.is_empty() && store.is_surely_not_held(self.owner().id).await? {
                self.forget(&excess).await?;
            }
            Ok(())
        })
    }

    /// Every attempt adds to the deletion `id`, so that a folder is restored as one.
    pub(crate) fn try_delete<'a>(
        &'a self,
        id: &'a str,
        path: &'a Path,
        condition: &'a Condition,
        copy: Option<&'a Destination<'a>>,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let (item, mut batch) = (self.existing(path).await?, Batch::new(self));
            allow_if(!self.access.no_delete)?;
            self.check_removal(path).await?;
            condition.check(Some(&item))?;
            if let Some(successor) = self.successor(&item).await?.filter(|_| copy.is_none()) {
                batch.retire(item, &successor);
                return batch.commit().await;
            }
            let begun = self.mail.record(&RecordKey::new(DELETED, id)).await?;
            let deleted = begun.as_ref().map(decode).transpose()?;
            batch.deletion = Some((id.to_owned(), deleted.unwrap_or_else(|| Deleted::of(&item, false))));
            batch.delete_item(&item, copy).await?;
            batch.commit().await
        })
    }

    /// The file that has just taken this one's name. Many programs save by moving the old file aside, moving a new one
    /// into its place, and deleting the old one.
    async fn successor(&self, item: &Item) -> Result<Option<Item>> {
        match &item.entry.moved_from {
            Some((former, time))
                if self.now().0.abs_diff(*time) < SAVE_MILLIS_MAX && *former != item.path && self.may_write(former) =>
            {
                Ok(self.item(former).await?.filter(|successor| !successor.is_folder))
            }
            _ => Ok(None),
        }
    }

    async fn try_restore(&self, id: &str) -> Result<Path> {
        self.barrier().await?;
        let key = RecordKey::new(DELETED, id);
        let record = self.mail.record(&key).await?.ok_or(Error::NotFound)?;
        let mut deleted: Deleted = decode(&record)?;
        let mut batch = if self.user.is_some() {
            Batch::within_quota(self)
        } else {
            Batch::new(self)
        };
        let (prefix, mut after, mut more) = (format!("{id}/"), None::<String>, true);
        while more {
            let page = self.page(DELETED_ITEM, &prefix, after.as_deref()).await?;
            (after, more) = (page.records.last().map(|last| last.name.clone()), page.more);
            for record in page.records.iter().filter(|record| record.value.blob().is_none()) {
                let path = batch.restore(record).await?;
                if !deleted.is_folder {
                    deleted.path = path;
                }
            }
        }
        batch.delete(key, Expected::Version(record.version));
        batch.commit().await?;
        Ok(deleted.path)
    }
}

impl Batch<'_> {
    pub(crate) async fn delete_tree(&mut self, top: &Item) -> Result<()> {
        allow_if(!self.drive.access.no_delete)?;
        self.begin_deletion(top, false);
        self.delete_item(top, None).await
    }

    /// Makes a file an earlier version of its successor, which gets its links.
    fn retire(&mut self, mut item: Item, successor: &Item) {
        self.remove(&item);
        let mut entry = successor.entry.clone();
        entry.share_ids.append(&mut item.entry.share_ids);
        self.replace(successor, entry);
        item.path = successor.path.clone();
        self.begin_deletion(&item, true);
        self.retain(&item);
    }

    /// A folder goes last, so that every op leaves a tree. Stops at anything that `copy` lacks.
    fn delete_item<'a>(&'a mut self, item: &'a Item, copy: Option<&'a Destination<'a>>) -> Boxed<'a, ()> {
        Box::pin(async move {
            if let Some(copy) = copy
                && !copy.has(item).await?
            {
                return Err(Error::PreconditionFailed);
            }
            let mut members = self.drive.list(&item.path);
            while item.is_folder
                && let Some(page) = members.next_page().await?
            {
                for member in &page {
                    self.delete_item(member, copy).await?;
                }
            }
            self.make_room(item.entry.blobs.len()).await?;
            self.retain(item);
            self.remove(item);
            for id in &item.entry.share_ids {
                self.unshare(item, id).await?;
            }
            Ok(())
        })
    }

    async fn restore(&mut self, record: &Record) -> Result<Path> {
        let DeletedItem {
            mut path,
            is_folder,
            entry,
        } = decode(record)?;
        self.make_room(entry.blobs.len()).await?;
        self.delete(
            RecordKey::new(DELETED_ITEM, &record.name),
            Expected::Version(record.version),
        );
        for (key, _) in entry.chunk_records(DELETED_ITEM, &record.name) {
            self.delete(key, Expected::Any);
        }
        match self.drive.item(&path).await? {
            // A folder without an entry may have come back with its members.
            Some(current) if is_folder && current.is_folder && current.entry != Default::default() => return Ok(path),
            Some(_) if !is_folder => path = path.with_remark(&format!("restored {:.4}", self.drive.random_id())),
            _ => {}
        }
        self.add(&path, is_folder, entry);
        Ok(path)
    }
}

/// How long a program may take from moving a file aside to deleting it.
const SAVE_MILLIS_MAX: u64 = 60_000;
