//! What of one message is spooled, and how it is written: one file each, with a checksum, so that rot is not taken for another
//! recipient.

use core_types::codec::{self, CodecError};
use core_types::limits::ENTRY_BYTES_MAX;
use core_types::{BlobId, GroupId, NodeId, QueueId, UnixMillis};
use serde::{Deserialize, Serialize};
use state::rows::QueueEntry;

/// Queue entries of one message that no group has taken yet. The same in every copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// That of its first entry.
    pub(crate) id: QueueId,
    /// The message.
    pub(crate) blob: BlobId,
    /// Its octets.
    pub(crate) size: u64,
    /// Who said 250 for it.
    pub(crate) owner: NodeId,
    /// Who was asked to hold a copy.
    pub(crate) holders: Vec<NodeId>,
    pub(crate) parts: Vec<Part>,
}

/// What one group is to take. No other one ever does: it would not know whether another node has handed it over already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) group: GroupId,
    /// The group time from which its age is counted.
    pub(crate) group_time: UnixMillis,
    pub(crate) entries: Vec<QueueEntry>,
}

/// A [`Record`] as it is stored; the entries as the groups' states have them, with versions of their own.
#[derive(Serialize, Deserialize)]
struct Stored {
    owner: NodeId,
    holders: Vec<NodeId>,
    parts: Vec<(GroupId, UnixMillis, Vec<Vec<u8>>)>,
}

impl Record {
    /// `None` when there is no entry.
    pub(crate) fn new(owner: NodeId, holders: Vec<NodeId>, parts: Vec<Part>) -> Option<Self> {
        let first = parts.first()?.entries.first()?;
        Some(Self {
            id: first.id,
            blob: first.blob,
            size: first.size,
            owner,
            holders,
            parts,
        })
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, CodecError> {
        let part = |part: &Part| {
            let rows: Result<Vec<_>, _> = part.entries.iter().map(QueueEntry::to_row).collect();
            Ok((part.group, part.group_time, rows?))
        };
        let stored = Stored {
            owner: self.owner,
            holders: self.holders.clone(),
            parts: self.parts.iter().map(part).collect::<Result<_, CodecError>>()?,
        };
        let mut bytes = codec::encode(VERSION, &stored, RECORD_BYTES_MAX)?;
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        Ok(bytes)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let malformed = |what: &str| CodecError::Malformed(what.to_owned());
        let (value, checksum) = bytes.split_last_chunk().ok_or(CodecError::Empty)?;
        if crc32c::crc32c(value).to_le_bytes() != *checksum {
            return Err(malformed("checksum mismatch"));
        }
        let stored: Stored = codec::decode(VERSION, value, RECORD_BYTES_MAX)?;
        let mut parts = Vec::with_capacity(stored.parts.len());
        for (group, group_time, rows) in stored.parts {
            let entries = rows.iter().map(|row| QueueEntry::from_row(b"spool", row));
            parts.push(Part {
                group,
                group_time,
                entries: entries
                    .collect::<Result<_, _>>()
                    .map_err(|error| malformed(&error.to_string()))?,
            });
        }
        Self::new(stored.owner, stored.holders, parts).ok_or_else(|| malformed("no entry"))
    }
}

const VERSION: u8 = 1;
/// Octets of a record: its entries fit one op, and the rest is small.
pub(crate) const RECORD_BYTES_MAX: u64 = 2 * ENTRY_BYTES_MAX;

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn a_record_keeps_its_bytes() {
        fixtures::v1!().check::<Stored>("spool-record", VERSION);
        let entries = vec![fixtures::sample()];
        let part = Part {
            group: GroupId(1),
            group_time: UnixMillis(2),
            entries,
        };
        let record = Record::new(NodeId(3), vec![NodeId(4)], vec![part]).unwrap();
        let bytes = record.encode().unwrap();
        fixtures::v1!().check_bytes("spool-file", "record", &bytes);
        assert_eq!(Record::decode(&bytes).unwrap(), record);
    }
}
