//! The steps that transfer an account's files to its heir. See `docs/design/ownership.md`.
//!
//! The former root becomes a folder of the heir. The ids of files and folders derive from the old ones, so a repetition
//! finds what has arrived, and versions and deletions find their places. Share ids stay, and with them grants and links.
//! So do the ids that clients see.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use core_types::{AccountId, feature_level};
use directory::{Account, GranteeId};
use groupware::OwnershipTransfer;
use groupware::records::SHARED_BY;
use mailstore::retention::deletion_stamp;
use state::records::{Expected, MergePolicy, Record, RecordChange, RecordKey, Value};

use crate::batch::Batch;
use crate::folder::Folder;
use crate::mounts::being_transferred;
use crate::records::{
    CHUNK, DELETED, DELETED_ITEM, DeletedItem, ENTRY, FILE, FOLDER, GRANT, LINK, LOCATION, LOCKS, Origin, PLACE,
    UPLOAD, decode, encode, role,
};
use crate::{Boxed, Deleted, Drive, Entry, Error, Files, Item, POINTER, Path, Result};

/// What an account has in files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Its files.
    pub files: u64,
    /// Its folders.
    pub folders: u64,
    /// What they count towards the quota.
    pub bytes: u64,
}

impl Drive {
    /// Counts the owner's files and folders.
    pub fn usage(&self) -> Boxed<'_, Usage> {
        Box::pin(async move {
            self.require_owner()?;
            let mut usage = Usage::default();
            for kind in [ENTRY, CHUNK, PLACE] {
                let mut count = |record: Record| {
                    usage.bytes += record.value.size() + (kind.len() + record.name.len()) as u64;
                    usage.files += u64::from(kind == ENTRY && role(&record).0 == FILE);
                    usage.folders += u64::from(kind == ENTRY && role(&record).0 == FOLDER);
                    Ok(())
                };
                self.scan(kind, "", &mut count).await?;
            }
            Ok(usage)
        })
    }

    /// The ids of all folders, and of the files that may have been moved.
    async fn placed_ids(&self) -> Result<BTreeSet<String>> {
        let mut ids = BTreeSet::new();
        let mut collect = |record: Record| {
            ids.insert(record.name);
            Ok(())
        };
        self.scan(PLACE, "", &mut collect).await?;
        Ok(ids)
    }
}

impl Files {
    /// Copies all files and folders, their earlier versions, and what was deleted.
    pub fn copy_transferred<'a>(&'a self, transfer: &'a OwnershipTransfer) -> Boxed<'a, ()> {
        Box::pin(async move {
            let (from, to) = (
                self.unchecked(transfer.from.account()),
                self.unchecked(transfer.to.account()),
            );
            let top = Path::ROOT.join(&from.owner().address.to_string().replace('/', "_"))?;
            from.barrier().await?;
            transfer.check_source(&from.mail).await?;
            if !from.page(ENTRY, "", None).await?.records.is_empty() {
                Copier::new(transfer, &from, &to).await?.copy_tree(top.name()).await?;
            }
            transfer.check_source(&from.mail).await?;
            let rewrite = Rewrite { id: &transfer.id, top };
            // A deletion is listed only when all of it has arrived.
            let (item, deletion) = (|it| rewrite.item(it), |it| rewrite.deletion(it));
            transfer
                .copy_records(DELETED_ITEM, MergePolicy::IslandWins, &item)
                .await?;
            Ok(transfer
                .copy_records(DELETED, MergePolicy::IslandWins, &deletion)
                .await?)
        })
    }

    /// Gives the copies their grantees and links.
    pub fn share_transferred<'a>(&'a self, transfer: &'a OwnershipTransfer) -> Boxed<'a, ()> {
        Box::pin(async move {
            let (from, heir) = (
                self.unchecked(transfer.from.account()),
                transfer.to.account().id.to_string(),
            );
            let (mut changes, mut grantees) = (Vec::new(), BTreeSet::new());
            let rules = self.store().directory().leavers_link_rules(from.owner()).await?;
            for (kind, policy) in [(GRANT, MergePolicy::NeedsQuorum), (LINK, MergePolicy::IslandWins)] {
                for record in from.all(kind, "").await? {
                    // A link that was closed would be open again under the heir's rules.
                    if kind == LINK && !from.read_link(&record).await?.works(rules, from.now().0 / 1000) {
                        continue;
                    }
                    let grantee = record.name.split_once('/').filter(|_| kind == GRANT);
                    if grantee.is_none_or(|(grantee, _)| grantee != heir) {
                        grantees.extend(grantee.map(|(grantee, _)| grantee.to_owned()));
                        changes.push(RecordChange {
                            value: Some(record.value),
                            ..RecordChange::delete(RecordKey::new(kind, &record.name), Expected::Any, policy)
                        });
                    }
                }
            }
            let (name, grantees) = (
                format!("{heir}/{POINTER}"),
                grantees.iter().filter_map(|it| GranteeId::parse(it)),
            );
            let pointers = Vec::from_iter(grantees.map(|grantee| grantee.change(SHARED_BY, &name, Some(Vec::new()))));
            transfer.check_source(&from.mail).await?;
            transfer.add_pointers(pointers).await?;
            Ok(transfer.grant_once("files", changes).await?)
        })
    }

    /// Ends the former owner's shares, links and locks, and deletes what has been copied.
    pub fn clear_transferred<'a>(&'a self, transfer: &'a OwnershipTransfer) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut from = self.unchecked(transfer.from.account());
            from.is_being_cleared = true;
            from.unshare_all().await?;
            // What stays must not keep a share id that the heir now has.
            let mut batch = Batch::new(&from);
            for kind in [LOCATION, LOCKS] {
                for record in from.all(kind, "").await? {
                    batch.make_room(0).await?;
                    batch.delete(RecordKey::new(kind, &record.name), Expected::Any);
                }
            }
            batch.commit().await?;
            let (start, must_retain) = (transfer.start().await?, transfer.must_retain().await?);
            let copied = Copied {
                transfer: &transfer.id,
                start,
                placed: self.unchecked(transfer.to.account()).placed_ids().await?,
            };
            let (mut members, mut batch) = (from.list(&Path::ROOT), Batch::new(&from));
            while let Some(page) = members.next_page().await? {
                for item in &page {
                    if must_retain {
                        replace(&mut batch, Batch::new(&from)).commit().await?;
                        batch.begin_deletion(item, None).await?;
                    }
                    batch.clear(item, &copied).await?;
                }
            }
            batch.commit().await?;
            for kind in [DELETED, DELETED_ITEM].into_iter().filter(|_| !must_retain) {
                transfer.clear_records(kind, &|_| Some(Vec::new())).await?;
            }
            Ok(())
        })
    }

    /// The files that a URL names by an address, and the folder that is their root. A URL from before a transfer leads
    /// to the heir's, unless the user still finds the URL's `first` name with the former owner.
    pub fn drive_at<'a>(&'a self, user: &'a Account, address: &'a str, first: &'a Path) -> Boxed<'a, (Drive, Path)> {
        Box::pin(async move {
            let found = match self.groupware.find_account(user, address).await? {
                Some(owner) => self.drive(user, &owner).await,
                None => Err(Error::NotFound),
            };
            let is_gone = match &found {
                Ok(drive) if drive.sharee().is_none() => false,
                Ok(drive) => self.groupware.access(drive.owner()).await?.disabled && drive.item(first).await?.is_none(),
                Err(error) => matches!(error, Error::NotFound),
            };
            if !is_gone {
                return Ok((found?, Path::ROOT));
            }
            for heir in self.groupware.heirs_of(address).await? {
                let drive = match self.drive(user, &heir.account).await {
                    Err(Error::NotFound) => continue,
                    drive => drive?,
                };
                let id = (heir.transfers.iter()).fold(String::new(), |id, transfer| new_id(transfer, &id));
                if let Some(top) = drive.folder_path(&id).await?.filter(|top| drive.is_visible(top)) {
                    return Ok((drive, top));
                }
            }
            Ok((found?, Path::ROOT))
        })
    }

    /// A [pinned](Drive::pin) file that a user may read, also if it has passed to an heir of its owner.
    pub fn pinned_file<'a>(&'a self, user: &'a Account, owner: AccountId, id: &'a str) -> Boxed<'a, (Drive, Item)> {
        Box::pin(async move {
            let mut places = Vec::from_iter(self.groupware.account(owner).await?.map(|it| (it, id.to_owned())));
            for heir in self.groupware.heirs_by_id(owner).await? {
                let id = (heir.transfers.iter()).fold(id.to_owned(), |id, transfer| new_id(transfer, &id));
                places.push((heir.account, id));
            }

            for (account, id) in places {
                if self.groupware.is_transferring(account.id).await? {
                    return Err(being_transferred());
                }
                let drive = match self.drive(user, &account).await {
                    Err(Error::NotFound) => continue,
                    drive => drive?,
                };
                let item = drive.item_with_id(&id).await?;
                if let Some(item) = item.filter(|item| drive.rights(&item.path).is_some()) {
                    return Ok((drive, item));
                }
            }
            Err(Error::NotFound)
        })
    }
}

/// Tells what the heir is sure to have got.
struct Copied<'a> {
    transfer: &'a str,
    /// See [`OwnershipTransfer::start`].
    start: Option<u64>,
    /// The ids of the heir's folders.
    placed: BTreeSet<String>,
}

impl Copied<'_> {
    /// A folder can be missed if a merge moves it during the copy.
    fn contains(&self, item: &Item) -> bool {
        match (&item.folder, item.expected(FILE)) {
            (Some(folder), _) => self.placed.contains(&new_id(self.transfer, &folder.id)),
            (None, Expected::Version(version)) => Some(version.counter) <= self.start,
            (None, _) => false,
        }
    }
}

impl Batch<'_> {
    /// Removes the files that were copied, and the folders that this empties. Returns whether the item is gone.
    fn clear<'a>(&'a mut self, item: &'a Item, copied: &'a Copied<'a>) -> Boxed<'a, bool> {
        Box::pin(async move {
            if !copied.contains(item) {
                return Ok(false);
            }
            let (mut members, mut is_empty) = (self.drive.members(item), true);
            while let Some(page) = members.next_page().await? {
                for member in &page {
                    is_empty &= self.clear(member, copied).await?;
                }
            }
            if is_empty {
                self.make_room(item.entry.blobs.len()).await?;
                self.retain(item);
                self.remove(item);
            }
            Ok(is_empty)
        })
    }
}

/// One pass over the former owner's tree.
struct Copier<'a> {
    transfer: &'a OwnershipTransfer,
    from: &'a Drive,
    to: &'a Drive,
    batch: Batch<'a>,
    /// See [`Drive::placed_ids`].
    placed: BTreeSet<String>,
    /// The share ids that have grants or links.
    shared: BTreeSet<String>,
    /// The files whose blobs are sent together, each with its folder and name.
    waiting: Vec<(Arc<Folder>, String, Entry)>,
    waiting_blobs: usize,
    /// Starts the names of the records that keep those blobs alive.
    upload: String,
    keeps_ids: bool,
}

/// The file id, if any, of each name in a folder of the heir.
type Taken = BTreeMap<String, String>;

impl<'a> Copier<'a> {
    async fn new(transfer: &'a OwnershipTransfer, from: &'a Drive, to: &'a Drive) -> Result<Self> {
        let (mut shared, mut batch) = (BTreeSet::new(), Batch::new(to));
        for staged in to.all(UPLOAD, "").await? {
            // An interrupted pass has left it.
            if staged.name.contains(&transfer.id) {
                batch.make_room(0).await?;
                batch.delete(RecordKey::new(UPLOAD, &staged.name), Expected::Any);
            }
        }
        batch.commit().await?;
        for kind in [GRANT, LINK] {
            for record in from.all(kind, "").await? {
                let (first, second) = record.name.split_once('/').unwrap_or_default();
                shared.insert(if kind == LINK { first } else { second }.to_owned());
            }
        }
        Ok(Self {
            transfer,
            from,
            to,
            batch: Batch::within_quota(to),
            placed: to.placed_ids().await?,
            shared,
            waiting: Vec::new(),
            waiting_blobs: 0,
            upload: deletion_stamp(to.now()) + &transfer.id,
            keeps_ids: to.mail.store().directory().level().await? >= feature_level::INHERITED_IDS,
        })
    }

    async fn copy_tree(mut self, top_name: &str) -> Result<()> {
        let (mut root, heirs_root) = (
            self.from.existing(&Path::ROOT).await?,
            self.to.existing(&Path::ROOT).await?,
        );
        root.entry = self.to.new_entry();
        let name = match self.to.item(&Path::ROOT.join(top_name)?).await? {
            Some(_) => format!("{top_name} ({:.4})", self.transfer.id),
            None => top_name.to_owned(),
        };
        let top = self
            .folder(&root, &heirs_root.folder.unwrap_or_default(), &name)
            .await?;
        let mut folders = vec![(root, top)];
        while let Some((source, (target, existing))) = folders.pop() {
            let (taken, mut members) = (self.taken(existing).await?, self.from.members(&source));
            while let Some(page) = members.next_page().await? {
                for item in page {
                    if item.is_folder {
                        let folder = self.folder(&item, &target, &self.free_name(&item, &taken)).await?;
                        folders.push((item, folder));
                    } else {
                        self.file(&item, &target, &taken).await?;
                    }
                }
            }
        }
        self.send_waiting().await
    }

    /// The heir's folder for one of the former owner, wherever it is now. One that existed also comes as an item.
    async fn folder(&mut self, item: &Item, parent: &Arc<Folder>, name: &str) -> Result<(Arc<Folder>, Option<Item>)> {
        let id = new_id(&self.transfer.id, item.folder.as_ref().map_or("", |it| &it.id));
        if self.placed.contains(&id)
            && let Some(path) = self.to.folder_path(&id).await?
            && let Some(existing) = self.to.item(&path).await?
            && let Some(folder) = existing.folder.clone().filter(|folder| folder.id == id)
        {
            return Ok((folder, Some(existing)));
        }
        self.batch.make_room(0).await?;
        self.batch.expect_no(FILE, &parent.place_of(name));
        let folder = self.batch.place_folder(parent, name, &id);
        let entry = self.entry_for(item, &id).await?;
        self.batch.set_entry(&folder, entry);
        Ok((folder, None))
    }

    async fn file(&mut self, item: &Item, parent: &Arc<Folder>, taken: &Taken) -> Result<()> {
        let id = new_id(&self.transfer.id, item.entry.file_id());
        let mut entry = self.entry_for(item, &id).await?;
        entry.id = id;
        let name = self.free_name(item, taken);
        let mut has_arrived = taken.get(item.path.name()) == Some(&entry.id);
        if !has_arrived
            && self.placed.contains(&entry.id)
            && let Some(moved) = self.to.placed_file(&entry.id).await?
        {
            // If it differs, the heir has edited it too, or a merge has left two files with one id. Both must stay.
            has_arrived = moved.entry.blobs == entry.blobs;
            (entry.id, entry.share_ids) = Default::default();
        }
        if has_arrived {
            self.transfer.arrived.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
        entry.is_placed |= name != item.path.name();
        self.waiting_blobs += entry.blobs.len().max(1);
        self.waiting.push((Arc::clone(parent), name, entry));
        match self.waiting_blobs >= BLOBS_AT_ONCE {
            true => self.send_waiting().await,
            false => Ok(()),
        }
    }

    /// As in an upload, blobs are staged first, and the op that adds a file drops their records.
    async fn send_waiting(&mut self) -> Result<()> {
        let (files, mut staged) = (take(&mut self.waiting), BTreeMap::new());
        self.waiting_blobs = 0;
        let chunks = files.iter().flat_map(|(_, _, entry)| entry.chunks());
        for (blob, size) in chunks.filter(|_| self.transfer.crosses_groups()) {
            let key = RecordKey::new(UPLOAD, &format!("{}/{blob}", self.upload));
            let stage = RecordChange {
                value: Some(Value::Blob { blob, size }),
                ..RecordChange::delete(key, Expected::Any, MergePolicy::IslandWins)
            };
            staged.insert(blob, stage);
        }
        self.transfer.write_copies(staged.values().cloned().collect()).await?;
        for (parent, name, entry) in files {
            self.batch.make_room(entry.blobs.len()).await?;
            for stage in entry.chunks().filter_map(|(blob, _)| staged.remove(&blob)) {
                self.batch.delete(stage.key, Expected::Any);
            }
            self.batch.expect_no(FOLDER, &parent.place_of(&name));
            self.batch.add_file(&parent, &name, entry);
            self.transfer.arrived.fetch_add(1, Ordering::Relaxed);
        }
        replace(&mut self.batch, Batch::within_quota(self.to)).commit().await
    }

    async fn taken(&self, folder: Option<Item>) -> Result<Taken> {
        let (mut taken, mut members) = (Taken::new(), self.to.members(&folder.unwrap_or_default()));
        while let Some(page) = members.next_page().await? {
            taken.extend((page.iter()).map(|it| (it.path.name().to_owned(), it.entry.file_id().to_owned())));
        }
        Ok(taken)
    }

    /// The heir may have used the name since an interrupted pass.
    fn free_name(&self, item: &Item, taken: &Taken) -> String {
        match taken.contains_key(item.path.name()) {
            true => self.to.conflict_path(&item.path).name().to_owned(),
            false => item.path.name().to_owned(),
        }
    }

    /// The entry of the copy that gets this id.
    async fn entry_for(&self, item: &Item, id: &str) -> Result<Entry> {
        let mut inherited = String::new();
        if self.keeps_ids {
            let former = self.from.global_id(item).await?;
            inherited = self
                .to
                .inherit_id(&self.transfer.id, item.is_folder, id, former)
                .await?;
        }
        Ok(Entry {
            inherited,
            share_ids: item.entry.share_ids.intersection(&self.shared).cloned().collect(),
            is_placed: item.entry.is_placed,
            history: Some(item.entry.past().with_folder_ids(|id| new_id(&self.transfer.id, id))),
            ..item.entry.copy()
        })
    }
}

/// Gives earlier versions and deletions the heir's paths and ids. Audiences stay valid, since grants and links do.
struct Rewrite<'a> {
    id: &'a str,
    top: Path,
}

impl Rewrite<'_> {
    fn deletion(&self, record: Record) -> Option<(String, Value)> {
        let mut deleted: Deleted = decode(&record).ok()?;
        deleted.origin = Some(self.origin(deleted.origin.take(), &deleted.path));
        deleted.file = deleted.file.map(|id| new_id(self.id, &id));
        deleted.path = deleted.path.rebase(&Path::ROOT, &self.top);
        Some((record.name, encode(&deleted)))
    }

    fn item(&self, record: Record) -> Option<(String, Value)> {
        if record.value.blob().is_some() {
            return Some((record.name, record.value));
        }
        let mut item: DeletedItem = decode(&record).ok()?;
        let id = match item.entry.file_id() {
            "" => item.path.as_str(),
            id => id,
        };
        item.entry.id = new_id(self.id, id);
        item.entry.history = Some(item.entry.past().with_folder_ids(|id| new_id(self.id, id)));
        item.entry.origin = Some(self.origin(item.entry.origin.take(), &item.path));
        item.path = item.path.rebase(&Path::ROOT, &self.top);
        Some((record.name, encode(&item)))
    }

    /// Without an origin, the folder had its path as its id.
    fn origin(&self, origin: Option<Origin>, path: &Path) -> Origin {
        let mut origin = origin.unwrap_or_else(|| Origin {
            folder: path.parent().unwrap_or_default().as_str().to_owned(),
            ..Origin::default()
        });
        origin.folder = new_id(self.id, &origin.folder);
        origin
    }
}

/// The heir's id for a file or folder. That of the root is empty.
pub(crate) fn new_id(transfer: &str, former: &str) -> String {
    format!(
        "{:.16}",
        blake3::hash(format!("{transfer}/{former}").as_bytes())
            .to_hex()
            .as_str()
    )
}

/// The blobs that are staged before their files are added.
const BLOBS_AT_ONCE: usize = 128;
