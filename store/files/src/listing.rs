//! Reads files and folders, and gives names to the conflict copies that a merge has left.

use std::collections::BTreeSet;
use std::mem::take;

use state::records::{Expected, Record, RecordKey, Version};

use crate::batch::Batch;
use crate::records::{CHUNK, ENTRY, FILE, FOLDER, FOLDER_ENTRY, decode, entry_key, parse_name};
use crate::{Boxed, Drive, Entry, Error, Path, Result};

/// A file or folder as it was read.
#[derive(Clone, Debug, Default)]
pub struct Item {
    /// Where it is.
    pub path: Path,
    /// Whether it is a folder.
    pub is_folder: bool,
    /// What is stored about it.
    pub entry: Entry,
    /// The versions of its records, by role.
    versions: Vec<(String, Version)>,
}

impl Item {
    /// The condition that its record of this role is unchanged.
    pub(crate) fn expected(&self, role: &str) -> Expected {
        let found = self.versions.iter().find(|(other, _)| other == role);
        found.map_or(Expected::Absent, |(_, version)| Expected::Version(*version))
    }

    /// Reads the records of one name. If a merge has left both a folder and a file there, it is the folder.
    fn read(records: &[Record]) -> Result<Option<Self>> {
        let find = |wanted: &str| records.iter().find(|record| split(record).1 == wanted);
        let Some((path, role)) = find(FOLDER).or_else(|| find(FILE)).and_then(|it| parse_name(&it.name)) else {
            return Ok(None);
        };
        let is_folder = role == FOLDER;
        let entry = find(if is_folder { FOLDER_ENTRY } else { FILE }).map(decode);
        Ok(Some(Self {
            path,
            is_folder,
            entry: entry.transpose()?.unwrap_or_default(),
            versions: records.iter().map(|it| (split(it).1.to_owned(), it.version)).collect(),
        }))
    }
}

/// The members of a folder, page by page.
pub struct Listing<'a> {
    drive: &'a Drive,
    prefix: String,
    after: Option<String>,
    more: bool,
}

impl Listing<'_> {
    /// Up to 1,000 members that the user may see; `None` after the last.
    pub fn next_page(&mut self) -> Boxed<'_, Option<Vec<Item>>> {
        Box::pin(async move {
            if !self.more {
                return Ok(None);
            }
            let items;
            (items, self.after) = self.drive.retry(|| Box::pin(self.read())).await?;
            self.more = self.after.is_some();
            Ok(Some(items))
        })
    }

    async fn read(&self) -> Result<(Vec<Item>, Option<String>)> {
        loop {
            let page = self.drive.page(ENTRY, &self.prefix, self.after.as_deref()).await?;
            let mut names = Vec::from_iter(page.records.chunk_by(|one, other| split(one).0 == split(other).0));
            if page.more && names.len() > 1 {
                // The last name may have further records on the next page.
                names.pop();
            }
            let (mut items, mut has_changed) = (Vec::new(), false);
            for records in &names {
                let item = self.drive.read_item(records).await?;
                let is_folder = item.as_ref().is_some_and(|item| item.is_folder);
                for record in *records {
                    let (_, role) = split(record);
                    if role.contains('~') || (is_folder && role == FILE) {
                        self.drive.resolve_conflict(record, item.as_ref()).await?;
                        has_changed = true;
                        break;
                    }
                }
                items.extend(item.filter(|item| self.drive.is_visible(&item.path)));
            }
            if !has_changed {
                let last = names.last().and_then(|records| records.last());
                return Ok((items, last.filter(|_| page.more).map(|last| last.name.clone())));
            }
        }
    }
}

impl Drive {
    /// The file or folder at a path, if the user may see it.
    pub fn item<'a>(&'a self, path: &'a Path) -> Boxed<'a, Option<Item>> {
        Box::pin(async move {
            if *path == Path::ROOT {
                return Ok(Some(Item {
                    is_folder: true,
                    ..Item::default()
                }));
            }
            match self.is_visible(path) {
                true => self.read_item(&self.all(ENTRY, &entry_key(path, "").name).await?).await,
                false => Ok(None),
            }
        })
    }

    /// The same, or [`Error::NotFound`].
    pub async fn existing(&self, path: &Path) -> Result<Item> {
        self.item(path).await?.ok_or(Error::NotFound)
    }

    /// The members of a folder.
    #[must_use]
    pub fn list(&self, folder: &Path) -> Listing<'_> {
        Listing {
            drive: self,
            prefix: format!("{}//", folder.as_str()),
            after: None,
            more: true,
        }
    }

    /// A grantee also sees the folders that lead to a shared one, because clients walk down to it.
    pub(crate) fn is_visible(&self, path: &Path) -> bool {
        (self.grants.iter()).any(|(granted, _)| granted.contains(path) || path.contains(granted))
    }

    /// A merge can leave a share id on a record that has lost its name, or on two paths. Its location decides.
    async fn read_item(&self, records: &[Record]) -> Result<Option<Item>> {
        let Some(mut item) = Item::read(records)? else {
            return Ok(None);
        };
        let (role, mut ids) = (
            if item.is_folder { FOLDER_ENTRY } else { FILE },
            take(&mut item.entry.share_ids),
        );
        for loser in records
            .iter()
            .filter(|it| split(it).1.split_once('~').is_some_and(|(of, _)| of == role))
        {
            ids.extend(decode::<Entry>(loser)?.share_ids);
        }
        item.entry.share_ids = self.located_at(&item.path, ids).await?;
        Ok(Some(item))
    }

    async fn located_at(&self, path: &Path, ids: BTreeSet<String>) -> Result<BTreeSet<String>> {
        let mut located = BTreeSet::new();
        for id in ids {
            if self.location(&id).await?.as_ref() == Some(path) {
                located.insert(id);
            }
        }
        Ok(located)
    }

    /// Turns the record that lost its name to `winner` into a file of its own, unless it adds nothing.
    async fn resolve_conflict(&self, loser: &Record, winner: Option<&Item>) -> Result<()> {
        let mut batch = Batch::new(self);
        batch.delete(RecordKey::new(ENTRY, &loser.name), Expected::Version(loser.version));
        if let Some(winner) = winner.filter(|winner| !winner.entry.share_ids.is_empty()) {
            // It has taken the loser's share ids.
            batch.replace(winner, winner.entry.clone());
        }
        if let Some((path, _)) = parse_name(&loser.name).filter(|(_, role)| role.starts_with(FILE)) {
            let mut entry: Entry = decode(loser)?;
            // The merge may have renamed these too.
            for chunk in self.all(CHUNK, &format!("{}/", entry.holder)).await? {
                batch.delete(RecordKey::new(CHUNK, &chunk.name), Expected::Any);
            }
            let (kept, ids) = (winner.filter(|winner| !winner.is_folder), take(&mut entry.share_ids));
            if kept.is_none() {
                entry.share_ids = self.located_at(&path, ids).await?;
            }
            if kept.is_none_or(|kept| kept.entry.blobs != entry.blobs) {
                let remark = format!("conflict copy {:.4}", self.random_id());
                batch.add(&path.with_remark(&remark), false, entry);
            }
        }
        batch.commit().await
    }
}

/// A record's name without its role, and the role.
fn split(record: &Record) -> (&str, &str) {
    record.name.rsplit_once('/').unwrap_or_default()
}
