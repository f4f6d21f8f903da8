//! Account records whose value is a short text. The last write wins, and no quota refuses it.

use state::records::{Expected, MergePolicy, Record, RecordChange, RecordKey, Value};

pub(crate) fn put(kind: &str, name: &str, text: String) -> RecordChange {
    RecordChange {
        value: Some(Value::Bytes(text.into_bytes())),
        ..removal(kind, name)
    }
}

pub(crate) fn removal(kind: &str, name: &str) -> RecordChange {
    RecordChange::delete(RecordKey::new(kind, name), Expected::Any, MergePolicy::IslandWins)
}

pub(crate) fn text_of(record: &Record) -> &str {
    match &record.value {
        Value::Bytes(bytes) => str::from_utf8(bytes).unwrap_or_default(),
        Value::Blob { .. } => "",
    }
}
