//! A group's row for a blob: how many rows refer to it, and where its message's structure is.

use core_types::{BlobId, KvRead, UnixMillis};

use crate::keys;
use crate::store::{self, ReadError};

/// The encoded size of a row that is only a count.
const COUNT_ROW_BYTES: usize = 1 + size_of::<u64>();

/// See the module. It is stored as the count alone, or as the pair of count and time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BlobRow {
    pub(crate) references: u64,
    /// The time in the structure's key. Without it, the key is the blob alone, and there may be no structure.
    pub(crate) structure_time: Option<UnixMillis>,
}

impl BlobRow {
    /// The row of a blob. One that nothing refers to has the default.
    pub(crate) fn load(view: &dyn KvRead, blob: BlobId) -> Result<Self, ReadError> {
        let key = keys::blob(blob);
        let (references, structure_time) = match view.get(&key)? {
            None => (0, None),
            Some(bytes) if bytes.len() == COUNT_ROW_BYTES => (store::decode(&key, &bytes)?, None),
            Some(bytes) => store::decode(&key, &bytes).map(|(count, time)| (count, Some(time)))?,
        };
        Ok(Self {
            references,
            structure_time,
        })
    }

    pub(crate) fn encode(self) -> Result<Vec<u8>, core_types::codec::CodecError> {
        match self.structure_time {
            Some(time) => store::encode(&(self.references, time)),
            None => store::encode(&self.references),
        }
    }

    pub(crate) fn structure_key(self, blob: BlobId) -> Vec<u8> {
        self.structure_time
            .map_or_else(|| keys::structure(blob), |time| keys::ordered_structure(time, blob))
    }
}
