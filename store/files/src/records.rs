//! The kinds, names and values of the records. `docs/design/files.md` has their table.

use std::collections::{BTreeMap, BTreeSet};

use core_types::BlobId;
use core_types::limits::FILE_CHUNK_BYTES;
use mailstore::StoreError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
pub use state::records::{
    DELETED_FILE as DELETED, DELETED_FILE_ITEM as DELETED_ITEM, FILE_ENTRY as ENTRY, FILE_UPLOAD as UPLOAD,
};
use state::records::{Record, RecordKey, Value};

use crate::{Path, Result};

/// `HOLDER/NUMBER`: a blob of a file. The record keeps the blob alive and charges it to the quota.
pub const CHUNK: &str = "file-chunk";
/// The one record with all locks of an account.
pub const LOCKS: &str = "file-locks";
/// `SHARE-ID`: the path of the file or folder that has this id.
pub const LOCATION: &str = "file-location";
/// `GRANTEE/SHARE-ID`: the rights of an account id or of `@DOMAIN`.
pub const GRANT: &str = "file-grant";
/// `SHARE-ID/LINK-ID`: a link for outsiders.
pub const LINK: &str = "file-link";

/// The role of a file's [`Entry`]. The records of the kind [`ENTRY`] are named `FOLDER//NAME/ROLE`.
pub const FILE: &str = "f";
/// The role of the empty record by which a folder exists.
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
    /// A file's path before its last move, and the time of the move in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) moved_from: Option<(Path, u64)>,
}

impl Entry {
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

/// The path and role in the name of an [`ENTRY`] record. A merge may have added `~conflict-VERSION` to the role.
#[must_use]
pub fn parse_name(name: &str) -> Option<(Path, &str)> {
    let (path, role) = name.rsplit_once('/')?;
    Some((Path::parse(path).ok()?, role))
}

/// The double slash keeps a folder's members together, apart from those of its subfolders.
pub(crate) fn entry_key(path: &Path, role: &str) -> RecordKey {
    let parent = path.parent().unwrap_or_default();
    RecordKey::new(ENTRY, &format!("{}//{}/{role}", parent.as_str(), path.name()))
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
