//! The steps that transfer calendars and address books. Each becomes a new collection of the heir, so that its grantees
//! and its feed reach nothing else, and those of the heir's collections do not reach it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use core_types::limits::{GROUPWARE_COLLECTIONS_MAX, GROUPWARE_OBJECTS_MAX};
use directory::{GranteeId, RecordType};
use mailstore::retention::{DELETED_COLLECTION, DELETED_OBJECT};
use state::records::{Expected, MergePolicy, Record, RecordChange, Value};

use super::OwnershipTransfer;
use crate::conflicts::detached_copy;
use crate::deleted::forget;
use crate::records::{COLLECTION, OBJECT, Path, SHARED_BY, SHARING, Sharing, digest, inline, scan};
use crate::shared_list::Summary;
use crate::{Boxed, DEFAULT, Error, FeedStatus, Home, Kind, Properties, Result};

/// What an account has in calendars and address books.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CollectionUsage {
    /// Its calendars. The default one counts only if it has objects.
    pub calendars: u64,
    /// Likewise.
    pub address_books: u64,
    /// Their events, tasks and contacts.
    pub objects: u64,
    /// What these count towards the quota.
    pub bytes: u64,
}

impl Home {
    /// Counts the owner's collections and objects, without parsing any.
    pub fn usage(&self) -> Boxed<'_, CollectionUsage> {
        Box::pin(async move {
            crate::home::allow_if(self.is_own())?;
            let (mut usage, mut paths) = (CollectionUsage::default(), BTreeSet::new());
            for kind in [COLLECTION, OBJECT] {
                let read = scan(&self.0.mail, kind, |record| {
                    if let Some(path) = path_of(&record.name).filter(|path| kind == OBJECT || path.name != DEFAULT) {
                        usage.objects += u64::from(kind == OBJECT);
                        usage.bytes += record.value.size() + (kind.len() + record.name.len() + PREFIX_BYTES) as u64;
                        paths.insert(path);
                    }
                });
                read.await?;
            }
            usage.calendars = paths.iter().filter(|path| path.kind == Kind::Calendar).count() as u64;
            usage.address_books = paths.len() as u64 - usage.calendars;
            Ok(usage)
        })
    }

    /// Fails unless the account may have these collections and objects besides its own.
    pub fn check_room_for(&self, more: CollectionUsage) -> Boxed<'_, ()> {
        Box::pin(async move {
            let own = self.usage().await?;
            if own.calendars + own.address_books + more.calendars + more.address_books
                > GROUPWARE_COLLECTIONS_MAX as u64
            {
                return Err(Error::Limit("calendars and address books"));
            }
            let fits = own.objects + more.objects <= GROUPWARE_OBJECTS_MAX as u64;
            fits.then_some(()).ok_or(Error::Limit("events, tasks and contacts"))
        })
    }
}

impl OwnershipTransfer {
    /// The name that a collection of the former owner gets.
    #[must_use]
    pub fn collection_name(&self, former: &str) -> String {
        transferred_name(&self.id, former)
    }

    /// Creates the heir's collections, without objects. A default one that was never used is left out.
    pub fn create_collections(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (from, to) = self.homes().await?;
            let (mut used, former_owner) = (BTreeSet::new(), from.owner().address.to_string());
            for kind in [OBJECT, SHARING, DELETED_OBJECT] {
                let read = scan(&self.from, kind, |record| {
                    let name = record.name.split_once('/').filter(|_| kind == DELETED_OBJECT);
                    used.extend(path_of(name.map_or(&record.name, |(_, rest)| rest)));
                });
                read.await?;
            }
            for kind in KINDS {
                for collection in from.collections(kind).await? {
                    let (path, title) = (self.path(&collection.path), collection.display_name());
                    let index = to.index().await?;
                    if index.has(&path) || (collection.name == DEFAULT && !used.contains(&collection.path)) {
                        continue;
                    }
                    let title = match (&collection.properties.display_name, collection.name.as_str()) {
                        (None, DEFAULT) => former_owner.clone(),
                        _ if index.titled(kind, title).is_empty() => title.to_owned(),
                        _ => format!("{title} ({former_owner})"),
                    };
                    drop(index);
                    let properties = Properties {
                        display_name: Some(title),
                        // The former owner's appointments are not the heir's.
                        transparent: kind == Kind::Calendar,
                        ..collection.properties.clone()
                    };
                    to.add_collection(&path, properties.encode(), true).await?;
                }
            }
            Ok(())
        })
    }

    /// Copies the objects, their earlier versions, and what was deleted.
    pub fn copy_collections(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            self.create_collections().await?;
            self.copy_shared_meetings().await?;
            let object = |record: Record| {
                let name = self.record_name(&record.name)?;
                self.arrived.fetch_add(1, Ordering::Relaxed);
                Some((name, record.value))
            };
            self.copy_records(OBJECT, Kind::Calendar.policy(), &object).await?;
            let deleted = |record: Record| {
                let (id, rest) = record.name.split_once('/')?;
                Some((format!("{id}/{}", self.record_name(rest)?), record.value))
            };
            for kind in [DELETED_OBJECT, DELETED_COLLECTION] {
                self.copy_records(kind, MergePolicy::IslandWins, &deleted).await?;
            }
            Ok(())
        })
    }

    /// An account has one copy of a meeting (RFC 6638 3.2.4.1). Where the heir has one too, the former owner's becomes
    /// a plain event. Otherwise, deleting it would cancel or decline the heir's meeting.
    async fn copy_shared_meetings(&self) -> Result<()> {
        let (from, to) = self.homes().await?;
        let calendars = {
            let index = from.index().await?;
            let paths = index.paths(Kind::Calendar).into_iter();
            Vec::from_iter(paths.map(|path| (index.select(&path, |entry| entry.is_meeting), path)))
        };
        let transferred = BTreeSet::from_iter(calendars.iter().map(|(_, path)| self.path(path)));
        for (mut meetings, path) in calendars {
            let (index, target) = (to.index().await?, self.path(&path));
            let mut own = index.paths(Kind::Calendar);
            own.retain(|path| !transferred.contains(path));
            meetings.retain(|it| index.entry(&target, &it.name).is_none());
            meetings.retain(|it| own.iter().any(|path| index.find_uid(path, &it.summary.uid).is_some()));
            drop(index);
            for entry in meetings {
                let Some(object) = from.read_one(&path, &entry).await? else {
                    continue;
                };
                let uid = digest(format!("{}{}", self.id, entry.summary.uid).as_bytes());
                let bytes = self
                    .groupware
                    .blocking(move || detached_copy(object.bytes, &uid, ""))
                    .await;
                let (key, policy) = (target.object(&entry.name), target.kind.policy());
                let put = RecordChange::put(key, Expected::Absent, Value::Bytes(bytes), policy);
                to.commit(vec![put]).await?;
            }
        }
        Ok(())
    }

    /// Gives the copies their grantees and feeds. The former owner's delegates become grantees of each calendar.
    pub fn share_collections(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (from, to) = self.homes().await?;
            let mut stored = BTreeMap::<Path, Sharing>::new();
            self.from.sync().await?;
            let read = scan(&self.from, SHARING, |record| {
                stored.extend(path_of(&record.name).zip(serde_json::from_slice(inline(&record)).ok()));
            });
            read.await?;

            // A feed that was closed would be open again under the heir's rules.
            let rules = self.groupware.leavers_feed_rules(from.owner()).await?;
            for sharing in stored.values_mut().filter(|sharing| !rules.terms(sharing).works) {
                sharing.feed = None;
            }

            let delegates = stored.remove(&Path::all_calendars()).unwrap_or_default().grants;
            let (mut pointers, mut changes, heir) = (Vec::new(), Vec::new(), to.owner().id.to_string());
            for kind in KINDS {
                let paths = from.index().await?.paths(kind);
                for former in paths {
                    let (path, mut sharing) = (self.path(&former), stored.remove(&former).unwrap_or_default());
                    for (key, rights) in delegates.iter().filter(|_| kind == Kind::Calendar) {
                        let granted = sharing.grants.entry(key.clone()).or_insert(*rights);
                        *granted = (*rights).max(*granted);
                    }
                    sharing.grants.remove(&heir);
                    let properties = to.index().await?.properties.get(&path).cloned();
                    let Some(properties) = properties.filter(|_| !sharing.grants.is_empty() || sharing.feed.is_some())
                    else {
                        continue;
                    };
                    for (key, rights) in &sharing.grants {
                        let (name, summary) = (format!("{heir}/{path}"), Summary::new(*rights, &properties).encode());
                        pointers.extend(GranteeId::parse(key).map(|it| it.change(SHARED_BY, &name, Some(summary))));
                    }
                    // What the heir has shared meanwhile stays.
                    let mut record = self.to.load::<Sharing>(&path.to_string()).await?;
                    sharing.grants.append(&mut record.value.grants);
                    record.value.grants = sharing.grants;
                    if sharing.feed.is_some() {
                        (record.value.feed, record.value.feed_created) = (sharing.feed, sharing.feed_created);
                    }
                    changes.push(RecordChange {
                        value: Some(Value::Bytes(record.encode()?)),
                        ..RecordChange::delete(record.key().clone(), record.expected(), Sharing::POLICY)
                    });
                }
            }
            self.check_source(&self.from).await?;
            self.check_source(&from.0.mail).await?;
            self.add_pointers(pointers).await?;
            self.grant_once("collections", changes).await
        })
    }

    /// Ends the former owner's shares and feeds, and deletes what has been copied.
    pub fn clear_collections(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (from, _) = self.homes().await?;
            for collection in from.shared_collections().await? {
                collection.end_sharing(Vec::new()).await?;
            }
            let (must_retain, now) = (self.must_retain().await?, from.now());
            for (kind, deleted) in [(OBJECT, DELETED_OBJECT), (COLLECTION, DELETED_COLLECTION)] {
                let also = |record: Record| {
                    path_of(&record.name)?;
                    let mut changes =
                        Vec::from_iter((kind == COLLECTION).then(|| forget(FeedStatus::KIND, &record.name)));
                    changes.extend(must_retain.then(|| from.keep(deleted, record, now, "-deleted")));
                    Some(changes)
                };
                self.clear_records(kind, &also).await?;
                if !must_retain {
                    self.clear_records(deleted, &|_| Some(Vec::new())).await?;
                }
            }
            Ok(())
        })
    }

    async fn homes(&self) -> Result<(Home, Home)> {
        let from = self.groupware.unchecked(self.from.account()).await?;
        Ok((from, self.groupware.unchecked(self.to.account()).await?))
    }

    fn path(&self, former: &Path) -> Path {
        Path::new(former.kind, &self.collection_name(&former.name))
    }

    /// The heir's name for the record of a collection or an object.
    fn record_name(&self, former: &str) -> Option<String> {
        let path = path_of(former)?;
        Some(format!(
            "{}{}",
            self.path(&path),
            former.strip_prefix(&path.to_string())?
        ))
    }
}

pub(super) fn transferred_name(transfer: &str, former: &str) -> String {
    match former.len() <= KEPT_NAME_BYTES_MAX {
        true => format!("{transfer:.8}-{former}"),
        false => format!("{transfer:.8}-{}", digest(former.as_bytes())),
    }
}

/// The calendar or address book that a record's name starts with. The scheduling inbox is not transferred.
fn path_of(record_name: &str) -> Option<Path> {
    let (path, _) = Path::parse(record_name)?;
    KINDS.contains(&path.kind).then_some(path)
}

const KINDS: [Kind; 2] = [Kind::Calendar, Kind::AddressBook];
/// What a transfer adds to a collection's name.
const PREFIX_BYTES: usize = 9;
const KEPT_NAME_BYTES_MAX: usize = 100;
