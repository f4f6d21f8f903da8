//! Finds folders by their paths, and paths by ids.
//!
//! A folder's members are stored under its id, so moving the folder rewrites none of them. A folder from below feature
//! level 8 has its place as its id, and keeps that id when it is moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use state::records::RecordKey;

use crate::records::{ENTRY, FOLDER, PLACE, Place, decode, marker};
use crate::{Boxed, Drive, Item, Path, Result};

/// A folder as it was read, with those above it. The default is the root.
#[derive(Debug, Default)]
pub(crate) struct Folder {
    pub(crate) id: String,
    pub(crate) place: Place,
    /// The value of its [`FOLDER`] record.
    pub(crate) marker: String,
    pub(crate) share_ids: BTreeSet<String>,
    pub(crate) parent: Option<Arc<Self>>,
}

impl Folder {
    pub(crate) fn new(parent: &Arc<Self>, name: &str, marker: &str, share_ids: BTreeSet<String>) -> Arc<Self> {
        let place = parent.place_of(name);
        Arc::new(Self {
            id: place.folder_id(marker),
            place,
            marker: marker.to_owned(),
            share_ids,
            parent: Some(Arc::clone(parent)),
        })
    }

    pub(crate) fn place_of(&self, name: &str) -> Place {
        let (folder, name) = (self.id.clone(), name.to_owned());
        Place { folder, name }
    }

    /// This folder and those above it, without the root.
    pub(crate) fn chain(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |it| it.parent.as_deref()).filter(|it| it.parent.is_some())
    }
}

/// What a drive has looked up since its last write.
#[derive(Default)]
pub(crate) struct Known {
    folders: BTreeMap<Path, Arc<Folder>>,
    paths: BTreeMap<String, Option<Path>>,
    pub(crate) transfers: Option<Arc<groupware::Transfers>>,
}

impl Drive {
    /// The folder at a path, whether or not the user may see it.
    pub(crate) async fn folder(&self, path: &Path) -> Result<Option<Arc<Folder>>> {
        let (folder, found) = self.nearest_folder(path).await?;
        Ok((found == *path).then_some(folder))
    }

    /// The deepest folder that exists on the way to a path, and its path.
    pub(crate) fn nearest_folder<'a>(&'a self, path: &'a Path) -> Boxed<'a, (Arc<Folder>, Path)> {
        Box::pin(async move {
            let (mut folder, mut found) = (Arc::<Folder>::default(), Path::ROOT);
            for name in path.names() {
                let next = found.join(name)?;
                let known = self.known.lock().folders.get(&next).cloned();
                let member = match known {
                    Some(known) => Some(known),
                    None => self.member(&folder, &next).await?.and_then(|item| item.folder),
                };
                let Some(member) = member else { break };
                self.known.lock().folders.insert(next.clone(), Arc::clone(&member));
                (folder, found) = (member, next);
            }
            Ok((folder, found))
        })
    }

    /// The path of the folder with an id. `None` if it is gone, or if a merge has cut it off from the root.
    pub(crate) fn folder_path<'a>(&'a self, id: &'a str) -> Boxed<'a, Option<Path>> {
        Box::pin(async move {
            if let Some(known) = self.known.lock().paths.get(id) {
                return Ok(known.clone());
            }
            let (mut next, mut names, mut seen) = (id.to_owned(), Vec::new(), BTreeSet::new());
            while !next.is_empty() && seen.insert(next.clone()) {
                let place = self.place(PLACE, &next).await?.unwrap_or_else(|| next.clone().into());
                let records = self.all(ENTRY, &place.key(FOLDER).name).await?;
                if !records.iter().any(|record| place.folder_id(marker(record)) == next) {
                    break;
                }
                names.push(place.name);
                next = place.folder;
            }
            let path = names.iter().rev().try_fold(Path::ROOT, |path, name| path.join(name));
            let path = path.ok().filter(|_| next.is_empty());
            self.known.lock().paths.insert(id.to_owned(), path.clone());
            Ok(path)
        })
    }

    /// The file with an id, if it was moved or has earlier versions.
    pub(crate) async fn placed_file(&self, id: &str) -> Result<Option<Item>> {
        let item = self.item_by(PLACE, id).await?;
        Ok(item.filter(|item| !item.is_folder))
    }

    /// What has this id at the place that a record of `kind` names.
    pub(crate) async fn item_by(&self, kind: &str, id: &str) -> Result<Option<Item>> {
        // A move between these reads must not hide it: a sync client deletes its copy of a share that is not listed.
        for _ in 0..LOOKUP_ATTEMPTS {
            let Some(place) = self.place(kind, id).await? else {
                break;
            };
            if let Some(folder) = self.folder_path(&place.folder).await?
                && let Some(item) = self.item(&folder.join(&place.name)?).await?
                && (item.entry.file_id() == id || item.entry.share_ids.contains(id))
            {
                return Ok(Some(item));
            }
            *self.known.lock() = Known::default();
        }
        Ok(None)
    }

    pub(crate) async fn place(&self, kind: &str, id: &str) -> Result<Option<Place>> {
        self.barrier().await?;
        let record = self.mail.record(&RecordKey::new(kind, id)).await?;
        record.as_ref().map(decode).transpose()
    }
}

const LOOKUP_ATTEMPTS: usize = 4;
