//! The records of a message in the outbox, and access to records as JSON.

use core_types::limits::{ENTRY_BYTES_MAX, RECORD_INLINE_BYTES_MAX};
use core_types::{GroupId, UnixMillis, codec, feature_level};
use mailstore::{AccountMail, StoreError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::records::{Expected, MergePolicy, Record, RecordChange, RecordKey, Value};

use crate::Part;

/// The kind of a message's [`Progress`], under its id.
pub(crate) const PROGRESS: &str = "outbox";
/// The kind of its blob, under its id.
pub(crate) const MESSAGE: &str = "outbox-message";
/// The kind of its encoded [`Part`]s, in pieces named `ID/NUMBER`.
const ENTRIES: &str = "outbox-entries";
/// The kind of the scheduling messages that wait to be sent. Their content is up to the crate `scheduling`.
pub const ITIP: &str = "outbox-itip";
/// The kind of a write to a calendar or address book that has yet to follow another. It is up to that crate too.
pub const PENDING_WRITE: &str = "outbox-pending-write";
const ENTRIES_VERSION: u8 = 1;
/// In place of the version: the rest is a zstd frame of the encoded parts, which would not fit the op as they are.
const COMPRESSED: u8 = 2;
/// The encoded parts before compression.
pub(crate) const PARTS_BYTES_MAX: u64 = 16 * ENTRY_BYTES_MAX;
/// Leaves room in the op for the other records.
const ENTRIES_BYTES_MAX: u64 = ENTRY_BYTES_MAX - 2 * RECORD_INLINE_BYTES_MAX as u64;

/// How far a message is.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Progress {
    pub(crate) send_at: UnixMillis,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// It can be canceled.
    Pending,
    /// It goes into the queue of this group, which accepts each entry once. `is_sole`: a survivor decided that.
    Final { group: GroupId, is_sole: bool },
    /// It is in that queue.
    Queued { group: GroupId },
}

/// Writes a record whatever the quota.
pub(crate) fn put(kind: &str, name: &str, expected: Expected, value: Value) -> RecordChange {
    RecordChange {
        value: Some(value),
        ..delete(kind, name, expected)
    }
}

pub(crate) fn delete(kind: &str, name: &str, expected: Expected) -> RecordChange {
    RecordChange::delete(RecordKey::new(kind, name), expected, MergePolicy::IslandWins)
}

pub(crate) fn to_json(value: &impl Serialize) -> Result<Value, StoreError> {
    let bytes = serde_json::to_vec(value).map_err(|error| StoreError::Internal(error.to_string()))?;
    if bytes.len() > RECORD_INLINE_BYTES_MAX {
        return Err(StoreError::TooLarge("envelope"));
    }
    Ok(Value::Bytes(bytes))
}

pub(crate) fn from_json<T: DeserializeOwned>(record: &Record) -> Result<T, StoreError> {
    serde_json::from_slice(inline(record)).map_err(|error| corrupt(&record.name, error))
}

/// All records of a kind whose names start with `prefix`.
pub async fn list(mail: &AccountMail, kind: &str, prefix: &str) -> Result<Vec<Record>, StoreError> {
    let mut all: Vec<Record> = Vec::new();
    loop {
        let after = all.last().map(|record| record.name.as_str());
        let page = mail.records(kind, prefix, after, usize::MAX).await?;
        all.extend(page.records);
        if !page.more {
            return Ok(all);
        }
    }
}

pub(crate) async fn put_parts(mail: &AccountMail, id: &str, parts: &[Part]) -> Result<Vec<RecordChange>, StoreError> {
    let too_large = || StoreError::TooLarge("envelope");
    let fits = |bytes: &[u8]| bytes.len() as u64 <= ENTRIES_BYTES_MAX;
    let mut bytes = codec::encode(ENTRIES_VERSION, parts, PARTS_BYTES_MAX).map_err(|_| too_large())?;
    if !fits(&bytes) && mail.store().groups().level().await? >= feature_level::LARGE_LISTS {
        let frame = zstd::bulk::compress(&bytes, 0).map_err(|error| StoreError::Internal(error.to_string()))?;
        bytes = [&[COMPRESSED], frame.as_slice()].concat();
    }
    if !fits(&bytes) {
        return Err(too_large());
    }
    let pieces = bytes
        .chunks(RECORD_INLINE_BYTES_MAX)
        .map(|piece| Value::Bytes(piece.to_vec()));
    let change = |(number, piece)| put(ENTRIES, &format!("{id}/{number:02}"), Expected::Any, piece);
    Ok(pieces.enumerate().map(change).collect())
}

/// None if the message has left the outbox.
pub(crate) async fn load_parts(mail: &AccountMail, id: &str) -> Result<Vec<Part>, StoreError> {
    let pieces = list(mail, ENTRIES, &format!("{id}/")).await?;
    if pieces.is_empty() {
        return Ok(Vec::new());
    }
    let mut bytes: Vec<u8> = pieces.iter().flat_map(inline).copied().collect();
    if let [COMPRESSED, frame @ ..] = bytes.as_slice() {
        let capacity = usize::try_from(PARTS_BYTES_MAX + 1).unwrap_or(usize::MAX);
        bytes = zstd::bulk::decompress(frame, capacity).map_err(|error| corrupt(id, error))?;
    }
    codec::decode(ENTRIES_VERSION, &bytes, PARTS_BYTES_MAX).map_err(|error| corrupt(id, error))
}

/// The changes that take a message out of the outbox, unless its progress has changed.
pub(crate) async fn removal(mail: &AccountMail, progress: &Record) -> Result<Vec<RecordChange>, StoreError> {
    let id = &progress.name;
    let mut changes = vec![
        delete(PROGRESS, id, Expected::Version(progress.version)),
        delete(MESSAGE, id, Expected::Any),
    ];
    changes.extend(delete_parts(mail, id).await?);
    Ok(changes)
}

pub(crate) async fn delete_parts(mail: &AccountMail, id: &str) -> Result<Vec<RecordChange>, StoreError> {
    let pieces = list(mail, ENTRIES, &format!("{id}/")).await?;
    Ok(pieces
        .iter()
        .map(|piece| delete(ENTRIES, &piece.name, Expected::Any))
        .collect())
}

fn inline(record: &Record) -> &[u8] {
    match &record.value {
        Value::Bytes(bytes) => bytes,
        Value::Blob { .. } => &[],
    }
}

fn corrupt(name: &str, error: impl std::fmt::Display) -> StoreError {
    StoreError::Internal(format!("cannot read the outbox record {name}: {error}"))
}
