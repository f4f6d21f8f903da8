//! The kinds, names and values of the records. `docs/design/files.md` has their table.

use std::collections::{BTreeMap, BTreeSet};

use core_types::BlobId;
use core_types::limits::FILE_CHUNK_BYTES;
use mailstore::StoreError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
pub use state::records::{
    DELETED_FILE as DELETED, DELETED_FILE_ITEM as DELETED_ITEM, FILE_ENTRY as ENTRY, FILE_STAMP as STAMP,
    FILE_UPLOAD as UPLOAD,
};
use state::records::{Record, RecordKey, Value};

use crate::audience::Audience;
use crate::history::History;
use crate::{Path, Result};

/// `HOLDER/NUMBER`: a blob of a file. The record keeps the blob alive and charges it to the quota.
pub const CHUNK: &str = "file-chunk";
/// The one record with all locks of an account.
pub const LOCKS: &str = "file-locks";
/// The one record with what sync clients have seen of the accounts that share with this one.
pub const OWNERS: &str = "file-owners";
/// The one record with the linked files that are being saved.
pub const SAVES: &str = "file-saves";
/// The one record with the last rollbacks.
pub const ROLLBACKS: &str = "file-rollbacks";
/// `HASH`: an empty record that orders the ops which add names that are alike but for their case.
pub const NAME_GUARD: &str = "file-name-guard";
/// `SHARE-ID`: the place of the file or folder that has this share id.
pub const LOCATION: &str = "file-location";
/// `ID`: the place of a folder, or of a file that was moved or has earlier versions.
pub const PLACE: &str = "file-place";
/// `GRANTEE/SHARE-ID`: the rights of an account id or of `@DOMAIN`.
pub const GRANT: &str = "file-grant";
/// `SHARE-ID/LINK-ID`: a link for outsiders.
pub const LINK: &str = "file-link";

/// The role of a file's [`Entry`]. The records of the kind [`ENTRY`] are named `FOLDER-ID//NAME/ROLE`.
pub const FILE: &str = "f";
/// The role of the record by which a folder exists. Its value is the folder's id, or empty if that is its place.
pub const FOLDER: &str = "d";
/// The role of a folder's [`Entry`], which may be missing.
pub const FOLDER_ENTRY: &str = "m";
/// The role of the empty record that a new lock writes, so that a write which has not seen the lock fails.
pub const FENCE: &str = "l";

/// What is stored about a file or folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// The length of a file.
    pub size: u64,
    /// The time of creation, in seconds since 1970.
    pub created: i64,
    /// The time of the last change, which a client may set.
    pub modified: i64,
    /// WebDAV's dead properties, as XML elements by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    /// A file's checksums as `TYPE:HEX`, separated by spaces, with SHA-1 first. One from before checksums has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub checksums: String,
    /// The content. All blobs but the last have [`FILE_CHUNK_BYTES`].
    pub(crate) blobs: Vec<String>,
    /// The start of the names of its [`CHUNK`] records.
    pub(crate) holder: String,
    /// The ids to which grants and links refer. There are several after a merge or a move over a shared file.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) share_ids: BTreeSet<String>,
    /// The owner's id and the path of the source of a copy or move into this folder that has not ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<String>,
    /// A file's path before it was moved to a temporary name, and the time of that in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) moved_from: Option<(Path, u64)>,
    /// See [`Self::file_id`]. For a folder it is the value of its [`FOLDER`] record.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) id: String,
    /// `TRANSFER/MASK`: what turns its [`crate::Drive::global_id`] into the one that it had before that transfer.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) inherited: String,
    /// Whether a file has a [`PLACE`] record.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_placed: bool,
    /// See [`Self::past`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<History>,
    /// Only in a backup: the folder that it was in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

/// The folder that something was in, when it was deleted or backed up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Origin {
    /// Its id.
    pub(crate) folder: String,
    /// Who could read it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) audience: Audience,
}

/// A name in a folder. Its text is `FOLDER-ID/NAME`, which is its path while no folder above it has an id of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub(crate) struct Place {
    pub(crate) folder: String,
    pub(crate) name: String,
}

impl Place {
    /// The double slash keeps a folder's members apart from those of a subfolder whose id is its place.
    pub(crate) fn key(&self, role: &str) -> RecordKey {
        RecordKey::new(ENTRY, &format!("{}//{}/{role}", self.folder, self.name))
    }

    /// The id of the folder whose [`FOLDER`] record is here and has this value.
    pub(crate) fn folder_id(&self, marker: &str) -> String {
        match marker {
            "" => self.clone().into(),
            id => id.to_owned(),
        }
    }
}

impl From<String> for Place {
    fn from(text: String) -> Self {
        let (folder, name) = text.rsplit_once('/').unwrap_or_default();
        let (folder, name) = (folder.to_owned(), name.to_owned());
        Self { folder, name }
    }
}

impl From<Place> for String {
    fn from(place: Place) -> Self {
        format!("{}/{}", place.folder, place.name)
    }
}

impl Entry {
    /// The id that a file keeps when it is saved, moved or restored. One from before ids has that of its holder.
    #[must_use]
    pub fn file_id(&self) -> &str {
        if self.id.is_empty() { &self.holder } else { &self.id }
    }

    /// Whether a folder has only come back with its members, and lacks its own times and properties.
    pub(crate) fn is_blank(&self) -> bool {
        self.created == 0 && self.properties.is_empty() && self.share_ids.is_empty()
    }

    /// A hash of a file's content, without quotes.
    #[must_use]
    pub fn etag(&self) -> String {
        format!("{:.32}", blake3::hash(self.blobs.concat().as_bytes()).to_hex().as_str())
    }

    /// The blobs of the content, with their sizes.
    pub fn chunks(&self) -> impl Iterator<Item = (BlobId, u64)> {
        let sizes = (0..).map(|number| {
            self.size
                .saturating_sub(number * FILE_CHUNK_BYTES)
                .min(FILE_CHUNK_BYTES)
        });
        self.blobs.iter().map_while(|blob| BlobId::parse_hex(blob)).zip(sizes)
    }

    /// The records of `kind` by which `holder` refers to the content.
    pub(crate) fn chunk_records(&self, kind: &str, holder: &str) -> Vec<(RecordKey, Value)> {
        let record = |(number, (blob, size))| (chunk_key(kind, holder, number), Value::Blob { blob, size });
        self.chunks().enumerate().map(record).collect()
    }
}

/// One deletion of a file or folder, or one replaced version of a file. Its record's name starts with its time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deleted {
    /// Where it was.
    pub path: Path,
    /// Whether it is a folder, with all that it contained.
    pub is_folder: bool,
    /// Whether a newer file took its place.
    pub is_version: bool,
    /// The bytes of its files.
    pub size: u64,
    /// The number of its files and folders.
    pub count: u64,
    /// For a version: the id of the file that took its place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) file: Option<String>,
    /// The id of the user who deleted or replaced it, unless that was the owner or the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

/// A file or folder of a deletion, under `DELETION-ID/ID`. Its blobs follow as `DELETION-ID/ID/NUMBER`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedItem {
    /// Where it was.
    pub path: Path,
    /// Whether it is a folder.
    pub is_folder: bool,
    /// What was stored about it.
    pub entry: Entry,
}

/// The place and role in the name of an [`ENTRY`] record. A merge may have added `~conflict-VERSION` to the role.
pub(crate) fn parse_name(name: &str) -> (Place, &str) {
    let (place, role) = name.rsplit_once('/').unwrap_or_default();
    let (folder, name) = place.rsplit_once("//").unwrap_or_default();
    let (folder, name) = (folder.to_owned(), name.to_owned());
    (Place { folder, name }, role)
}

/// The role of an [`ENTRY`] record, and whether a merge has given its name to another record.
pub(crate) fn role(record: &Record) -> (&str, bool) {
    let role = record.name.rsplit('/').next().unwrap_or_default();
    role.split_once('~').map_or((role, false), |(role, _)| (role, true))
}

/// The value of a [`FOLDER`] record.
pub(crate) fn marker(record: &Record) -> &str {
    match &record.value {
        Value::Bytes(bytes) => str::from_utf8(bytes).unwrap_or_default(),
        Value::Blob { .. } => "",
    }
}

pub(crate) fn chunk_key(kind: &str, holder: &str, number: usize) -> RecordKey {
    RecordKey::new(kind, &format!("{holder}/{number}"))
}

pub(crate) fn encode(value: &impl Serialize) -> Value {
    Value::Bytes(serde_json::to_vec(value).unwrap_or_default())
}

pub(crate) fn decode<T: DeserializeOwned>(record: &Record) -> Result<T> {
    let bytes = match &record.value {
        Value::Bytes(bytes) => bytes.as_slice(),
        Value::Blob { .. } => &[],
    };
    let corrupt = |error| StoreError::Internal(format!("the file record {:?} is corrupt: {error}", record.name));
    Ok(serde_json::from_slice(bytes).map_err(corrupt)?)
}
