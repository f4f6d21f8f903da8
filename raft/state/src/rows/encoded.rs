//! The stored form of a [`MessageRow`], for code that handles thousands of rows and needs few of their fields.
//!
//! It is the version byte, the fields of fixed size, the flags and the MODSEQ. The codec defines it; the tests here
//! compare the two.

use core_types::{Flags, MessageGuid, ModSeq, Uid};

use crate::rows::MessageRow;
use crate::store::{self, ReadError, VERSION};

/// What the codec makes of [`ChangeRow::Live`](crate::rows::ChangeRow::Live).
pub(crate) const LIVE_CHANGE: [u8; 5] = [VERSION, 0, 0, 0, 0];

const UID_AT: usize = 1;
const GUID_AT: usize = 5;
const SIZE_AT: usize = 69;
const FLAGS_AT: usize = 93;

/// A stored row whose flags are not decoded, and so not checked.
#[derive(Clone, Copy)]
pub(crate) struct EncodedMessage<'a> {
    /// The whole row.
    pub(crate) bytes: &'a [u8],
    head: &'a [u8; FLAGS_AT],
    /// As [`encode_flags`] writes them.
    pub(crate) flags: &'a [u8],
    pub(crate) uid: Uid,
    pub(crate) guid: MessageGuid,
    pub(crate) size: u64,
    pub(crate) modseq: ModSeq,
}

impl<'a> EncodedMessage<'a> {
    /// `key` names the row in an error.
    pub(crate) fn parse(key: &[u8], bytes: &'a [u8]) -> Result<Self, ReadError> {
        let parts = bytes.split_first_chunk::<FLAGS_AT>();
        let parts = parts.and_then(|(head, rest)| Some((head, rest.split_last_chunk::<8>()?)));
        let Some((head @ [VERSION, ..], (flags, modseq))) = parts else {
            return Err(store::corrupt(key, "not a message row"));
        };
        Ok(Self {
            bytes,
            head,
            flags,
            uid: Uid(u32::from_le_bytes(store::part(head, UID_AT)?)),
            guid: MessageGuid(store::part(head, GUID_AT)?),
            size: u64::from_le_bytes(store::part(head, SIZE_AT)?),
            modseq: ModSeq(u64::from_le_bytes(*modseq)),
        })
    }

    /// The row with other flags, from [`encode_flags`], and another MODSEQ.
    pub(crate) fn with_flags(&self, flags: &[u8], modseq: ModSeq) -> Vec<u8> {
        let mut row = Vec::with_capacity(FLAGS_AT + flags.len() + 8);
        self.write_with_flags(flags, modseq, &mut row);
        row
    }

    /// Appends [`Self::with_flags`].
    pub(crate) fn write_with_flags(&self, flags: &[u8], modseq: ModSeq, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.head);
        bytes.extend_from_slice(flags);
        bytes.extend_from_slice(&modseq.0.to_le_bytes());
    }
}

/// What the codec makes of a row, which it writes one byte of an id at a time.
pub(crate) fn encode_message(row: &MessageRow) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(FLAGS_AT + 64);
    write_message(row, &row.flags, &mut bytes);
    bytes
}

/// Appends a row, with `flags` in place of its own.
pub(crate) fn write_message(row: &MessageRow, flags: &Flags, bytes: &mut Vec<u8>) {
    bytes.push(VERSION);
    bytes.extend_from_slice(&row.uid.0.to_le_bytes());
    bytes.extend_from_slice(&row.guid.0);
    bytes.extend_from_slice(&row.email_id.0);
    bytes.extend_from_slice(&row.blob.0);
    for number in [row.size, row.internal_date.0, row.save_date.0] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    encode_flags(flags, bytes);
    bytes.extend_from_slice(&row.modseq.0.to_le_bytes());
}

/// Appends flags as a row holds them.
pub(crate) fn encode_flags(flags: &Flags, bytes: &mut Vec<u8>) {
    bytes.push(flags.system);
    bytes.extend_from_slice(&(flags.keywords.len() as u64).to_le_bytes());
    for keyword in &flags.keywords {
        bytes.extend_from_slice(&(keyword.as_str().len() as u64).to_le_bytes());
        bytes.extend_from_slice(keyword.as_str().as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use core_types::{BlobId, EmailId, Keyword, UnixMillis};
    use proptest::prelude::*;

    use super::*;

    fn flags() -> impl Strategy<Value = Flags> {
        (any::<u8>(), prop::collection::vec("[a-cA-C$]{1,9}", 0..4)).prop_map(|(system, words)| Flags {
            system,
            keywords: words.iter().filter_map(|word| Keyword::parse(word)).collect(),
        })
    }

    #[test]
    fn a_live_change_agrees_with_the_codec() {
        assert_eq!(store::encode(&crate::rows::ChangeRow::Live).unwrap(), LIVE_CHANGE);
    }

    proptest! {
        #[test]
        fn it_agrees_with_the_codec(
            uid: u32, ids: ([u8; 16], [u8; 16], [u8; 32]), numbers: [u64; 5], old in flags(), new in flags(),
        ) {
            let row = MessageRow {
                uid: Uid(uid),
                guid: MessageGuid(ids.0),
                email_id: EmailId(ids.1),
                blob: BlobId(ids.2),
                size: numbers[0],
                internal_date: UnixMillis(numbers[1]),
                save_date: UnixMillis(numbers[2]),
                flags: old,
                modseq: ModSeq(numbers[3]),
            };
            let bytes = store::encode(&row).unwrap();
            prop_assert_eq!(&encode_message(&row), &bytes);
            let parsed = EncodedMessage::parse(b"", &bytes).unwrap();
            prop_assert_eq!((parsed.uid, parsed.guid), (row.uid, row.guid));
            prop_assert_eq!((parsed.size, parsed.modseq), (row.size, row.modseq));
            let mut flags = Vec::new();
            encode_flags(&new, &mut flags);
            let changed = MessageRow { flags: new, modseq: ModSeq(numbers[4]), ..row };
            prop_assert_eq!(parsed.with_flags(&flags, changed.modseq), store::encode(&changed).unwrap());
            prop_assert!(EncodedMessage::parse(b"", &bytes[..FLAGS_AT + 7]).is_err());
            let other_version = [&[VERSION + 1], &bytes[1..]].concat();
            prop_assert!(EncodedMessage::parse(b"", &other_version).is_err());
        }
    }
}
