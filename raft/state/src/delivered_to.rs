//! The `Delivered-To` field (RFC 9228) of a message that shares its blob with other recipients.
//!
//! The row's size includes the field, and its EMAILID ends with a key. The account's record of that key has the
//! address, and never changes. See `docs/design/delivered-to.md`. Everything here is part of the stored format.

use core_types::{AccountId, EmailId, KvRead, hex};

use crate::command::NewMessage;
use crate::records::{Expected, MergePolicy, RecordChange, RecordKey, Value};
use crate::rows::RecordRow;
use crate::{ReadError, keys, store};

/// The kind of the records.
pub const KIND: &str = "delivered-to";
/// The field is inserted within so many octets of the blob's start.
pub const START_BYTES: usize = 1000;

/// The hash of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key([u8; 6]);

impl Key {
    /// The key in an EMAILID. One random id in 65,536 seems to have one: its row has the size of its blob.
    #[must_use]
    pub fn in_id(id: EmailId) -> Option<Self> {
        let (start, key) = id.0.split_last_chunk::<6>()?;
        start.ends_with(&MARK).then_some(Self(*key))
    }

    /// The record that has the address.
    #[must_use]
    pub fn record(self) -> RecordKey {
        RecordKey::new(KIND, &hex::encode(&self.0))
    }

    fn of(address: &str) -> Self {
        let hash = blake3::hash(address.as_bytes());
        Self(hash.as_bytes().first_chunk().copied().unwrap_or_default())
    }
}

impl NewMessage {
    /// The message with a field for this address, which the account must record.
    #[must_use]
    pub fn with_delivered_to(mut self, address: &str) -> Self {
        self.size = self.size.saturating_add(field(address).len() as u64);
        let half = MARK.into_iter().chain(Key::of(address).0);
        for (byte, new) in self.email_id.0.iter_mut().skip(8).zip(half) {
            *byte = new;
        }
        self
    }
}

/// The field with its line end.
#[must_use]
pub fn field(address: &str) -> String {
    format!("Delivered-To: {address}\r\n")
}

/// Whether the address makes a field of one line.
#[must_use]
pub fn is_valid(address: &str) -> bool {
    field(address).len() as u64 <= FIELD_BYTES_MAX && !address.contains(['\r', '\n', '\0'])
}

/// Whether a row of `size` octets can belong to a blob of `blob_size`.
#[must_use]
pub fn is_size_of(size: u64, blob_size: u64) -> bool {
    size.checked_sub(blob_size).is_some_and(|rest| rest <= FIELD_BYTES_MAX)
}

/// Inserts the field below Return-Path. `start` is the whole blob, or at least [`START_BYTES`] octets of it.
#[must_use]
pub fn insert(start: &[u8], field: &str) -> Vec<u8> {
    let line_end = start.iter().take(START_BYTES).position(|byte| *byte == b'\n');
    let line_end = line_end.filter(|_| start.starts_with(b"Return-Path:"));
    let (above, below) = start.split_at(line_end.map_or(0, |at| at + 1));
    [above, field.as_bytes(), below].concat()
}

/// The address that an EMAILID names, also in a removed account.
///
/// # Errors
/// [`ReadError`].
pub fn address(view: &dyn KvRead, account: AccountId, id: EmailId) -> Result<Option<String>, ReadError> {
    let Some(key) = Key::in_id(id) else { return Ok(None) };
    let row: Option<RecordRow> = store::load(view, &keys::record(account, &key.record()))?;
    Ok(row.as_ref().and_then(address_in))
}

pub(crate) fn address_in(row: &RecordRow) -> Option<String> {
    match row.value.as_ref()? {
        Value::Bytes(bytes) => String::from_utf8(bytes.clone()).ok(),
        Value::Blob { .. } => None,
    }
}

/// The write of an address's record, regardless of the quota.
#[must_use]
pub fn record_change(address: &str) -> RecordChange {
    let (key, value) = (Key::of(address).record(), Value::Bytes(address.into()));
    RecordChange {
        enforce_quota: false,
        ..RecordChange::put(key, Expected::Any, value, MergePolicy::IslandWins)
    }
}

/// Octets of a field, which is one line (RFC 5322 2.1.1).
const FIELD_BYTES_MAX: u64 = 1000;
/// Stands before the key, so that other messages cost no lookup.
const MARK: [u8; 2] = [0x92, 0x28];
