//! Earlier versions of objects: keeping one when it is replaced, and reading it.
//!
//! A version is stored like a deleted object, and expires like one. Its id has a hash of the UID, so it is found after
//! its object has moved.

use core_types::UnixMillis;
use core_types::limits::GROUPWARE_VERSIONS_MAX;
use mailstore::retention::{deletion_stamp, deletion_time};
use state::records::{DELETED_OBJECT, RecordChange, RecordKey};
use vobject::{deletes_occurrences, is_edited};

use crate::deleted::forget;
use crate::home::allow_if;
use crate::records::{Path, hash, split_value};
use crate::{Boxed, Collection, Entry, Error, Home, Kind, MEMORY_PER_BYTE, Object, Rights};

/// A version of an object that an edit has replaced.
#[derive(Clone, Debug)]
pub struct EarlierVersion {
    /// Tells it from the others.
    pub id: String,
    /// When it was replaced.
    pub replaced: UnixMillis,
    record_name: String,
}

impl Collection {
    /// The earlier versions of an object, from the newest. Only users who may change it see them.
    pub fn versions<'a>(&'a self, name: &'a str) -> Boxed<'a, Vec<EarlierVersion>> {
        Box::pin(async move {
            let entry = self.entry(name).await?.ok_or(Error::NotFound)?;
            allow_if(self.rights >= Rights::Write && self.shows(&entry))?;
            let uid = &entry.summary.uid;
            let names = self.home.version_names(&key_of(uid)).await?;
            let index = self.home.index().await?;
            // A grantee learns nothing of other collections.
            let has_moved_from = |path: &Path| {
                self.rights == Rights::Owner && path.kind == self.kind && index.find_uid(path, uid).is_none()
            };
            let describe = |record_name: &String| {
                let (id, rest) = record_name.split_once('/')?;
                let (path, _) = Path::parse(rest)?;
                let version = EarlierVersion {
                    id: id.to_owned(),
                    replaced: deletion_time(id)?,
                    record_name: record_name.clone(),
                };
                (path == self.path || has_moved_from(&path)).then_some(version)
            };
            Ok(names.iter().filter_map(describe).take(GROUPWARE_VERSIONS_MAX).collect())
        })
    }

    /// One of the [`Self::versions`], unless it has expired since or is private.
    pub fn read_version<'a>(&'a self, version: &'a EarlierVersion) -> Boxed<'a, Option<Object>> {
        Box::pin(async move {
            let (mail, key) = (&self.home.0.mail, RecordKey::new(DELETED_OBJECT, &version.record_name));
            let Some(record) = mail.record(&key).await? else {
                return Ok(None);
            };
            memory::reserve(memory::Purpose::Work, MEMORY_PER_BYTE * record.value.size() as usize).await?;
            let (value, version) = (mail.read_value(&record.value).await?, record.version);
            let describe = move || Object::from_value("", version, value);
            Ok(Some(self.home.0.groupware.blocking(describe).await).filter(|object| self.shows(&object.entry)))
        })
    }
}

impl Home {
    /// Returns the change that keeps the old version, if that is worth it or a legal hold requires it. Refuses a new
    /// version that deletes occurrences if the user may not delete.
    pub(crate) fn before_replacing<'a>(
        &'a self,
        path: &'a Path,
        old: &'a Entry,
        new: &'a Object,
    ) -> Boxed<'a, Option<RecordChange>> {
        Box::pin(async move {
            if path.kind == Kind::Inbox || old.etag == new.entry.etag {
                return Ok(None);
            }
            let (mail, now) = (&self.0.mail, self.now());
            let is_restricted = self.0.access.no_delete && path.kind == Kind::Calendar;
            // If this is not the version of `old`, the caller's compare-and-set fails.
            let Some(record) = mail.record(&path.object(&old.name)).await? else {
                return Ok(None);
            };
            let before = match mail.read_value(&record.value).await {
                // Replacing it is the way to repair an object whose blob is lost.
                Err(mailstore::StoreError::BlobMissing(_)) if !is_restricted => return Ok(None),
                value => value?,
            };
            let (after, seconds) = (new.bytes.clone(), (now.0 / 1000).cast_signed());
            let compare = move || {
                let before = split_value(&before).1;
                let is_refused = is_restricted && deletes_occurrences(before, &after, seconds);
                (is_refused, is_edited(before, &after))
            };
            let (is_refused, is_edited) = self.0.groupware.blocking(compare).await;
            allow_if(!is_refused)?;
            let is_kept =
                (is_edited && self.retains_without_quota().await?) || mail.store().must_preserve(self.owner()).await?;
            // The counter orders the versions of one millisecond.
            let (stamp, order, key) = (deletion_stamp(now), !record.version.counter, key_of(&old.summary.uid));
            let name = format!("{stamp}{order:016x}{key}{VERSION_SUFFIX}/{}", record.name);
            Ok(is_kept.then(|| RecordChange {
                value: Some(record.value),
                ..forget(DELETED_OBJECT, &name)
            }))
        })
    }
}

/// If a retained record is an earlier version, what tells its object.
pub(crate) fn object_key(record_name: &str) -> Option<&str> {
    record_name.split_once('/')?.0.strip_suffix(VERSION_SUFFIX)?.get(32..)
}

fn key_of(uid: &str) -> String {
    format!("{:016x}", hash(uid.as_bytes()) >> 64)
}

/// Ends the id of an earlier version.
const VERSION_SUFFIX: &str = "-version";
