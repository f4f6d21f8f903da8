//! The flag ranges of one block: the 256 UIDs of a mailbox that differ only in their last byte, the *offset*.

use core_types::{MailboxGuid, ModSeq, Uid};
use serde::{Deserialize, Serialize};

use super::{CHANGES, MESSAGES, RANGES};
use crate::keys::Space;

/// The ranges of a block. They are disjoint, and none is empty.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct FlagRangesRow(Vec<FlagRange>);

/// Messages of a block with the same flags and MODSEQ.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FlagRange {
    pub(super) uids: UidSet,
    pub(super) modseq: ModSeq,
    /// As a message's row holds them.
    #[serde(with = "serde_bytes")]
    pub(super) flags: Vec<u8>,
}

impl FlagRangesRow {
    pub(super) fn ranges(&self) -> &[FlagRange] {
        &self.0
    }

    pub(super) fn range_of(&self, offset: u8) -> Option<&FlagRange> {
        self.0.iter().find(|range| range.uids.contains(offset))
    }

    /// All that are covered.
    pub(super) fn uids(&self) -> UidSet {
        let mut all = UidSet::default();
        self.0.iter().for_each(|range| all.add(range.uids));
        all
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn insert(&mut self, uids: UidSet, modseq: ModSeq, flags: &[u8]) {
        self.remove(uids);
        match self
            .0
            .iter_mut()
            .find(|range| range.modseq == modseq && range.flags == flags)
        {
            Some(same) => same.uids.add(uids),
            None => {
                let flags = flags.to_vec();
                self.0.push(FlagRange { uids, modseq, flags });
            }
        }
    }

    pub(super) fn remove(&mut self, uids: UidSet) {
        self.0.retain_mut(|range| {
            range.uids.remove(uids);
            range.uids != UidSet::default()
        });
    }
}

/// UIDs of a block, as a bit for each offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UidSet([u64; 4]);

impl UidSet {
    pub(super) fn insert(&mut self, offset: u8) {
        if let Some(word) = self.0.get_mut(usize::from(offset / 64)) {
            *word |= 1 << (offset % 64);
        }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(word, other)| *word |= other);
    }

    pub(super) fn intersects(self, other: Self) -> bool {
        self.0.iter().zip(other.0).any(|(word, other)| word & other != 0)
    }

    /// The offsets, ascending.
    pub(super) fn iter(self) -> impl DoubleEndedIterator<Item = u8> {
        (0..=u8::MAX).filter(move |offset| self.contains(*offset))
    }

    fn contains(&self, offset: u8) -> bool {
        let word = self.0.get(usize::from(offset / 64));
        word.is_some_and(|word| word >> (offset % 64) & 1 == 1)
    }

    fn remove(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(word, other)| *word &= !other);
    }
}

/// Names a block. Blocks sort as their keys do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BlockId {
    pub(super) mailbox: MailboxGuid,
    /// What its UIDs share, big-endian.
    prefix: [u8; 3],
}

impl BlockId {
    /// The block and the offset of a message, by the key of its row or of one of its changes.
    pub(super) fn of_row(key: &[u8]) -> Option<(Self, u8)> {
        let ((&MESSAGES, MESSAGE_KEY_BYTES) | (&CHANGES, CHANGE_KEY_BYTES)) = (key.first()?, key.len()) else {
            return None;
        };
        Some(Self::of(MailboxGuid(*key.get(1..)?.first_chunk()?), *key.last_chunk()?))
    }

    /// The inverse of [`Self::key`].
    pub(super) fn of_key(key: &[u8]) -> Option<Self> {
        let (mailbox, prefix) = key.get(1..)?.split_first_chunk()?;
        let (mailbox, prefix) = (MailboxGuid(*mailbox), prefix.try_into().ok()?);
        Some(Self { mailbox, prefix })
    }

    /// Ascending UIDs by their blocks.
    pub(super) fn split(mailbox: MailboxGuid, uids: &[Uid]) -> impl Iterator<Item = (Self, UidSet)> {
        let of = move |uid: &Uid| Self::of(mailbox, uid.0.to_be_bytes());
        uids.chunk_by(|one, next| one.0 >> 8 == next.0 >> 8)
            .filter_map(move |uids| {
                let mut set = UidSet::default();
                uids.iter().for_each(|uid| set.insert(of(uid).1));
                Some((of(uids.first()?).0, set))
            })
    }

    /// The range of keys with the blocks of the messages between two keys.
    pub(super) fn keys_of_messages(from: &[u8], to: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let first = from.iter().take(MESSAGE_KEY_BYTES - 1).skip(1);
        let end = match to {
            [MESSAGES, rest @ ..] => Space::FlagRanges.key(&[rest]),
            _ => vec![RANGES + 1],
        };
        ([RANGES].iter().chain(first).copied().collect(), end)
    }

    pub(super) fn key(&self) -> Vec<u8> {
        Space::FlagRanges.key(&[&self.mailbox.0, &self.prefix])
    }

    /// What the keys of its messages begin with.
    pub(super) fn message_prefix(&self) -> Vec<u8> {
        Space::Message.key(&[&self.mailbox.0, &self.prefix])
    }

    pub(super) fn change_key(&self, modseq: ModSeq, offset: u8) -> Vec<u8> {
        crate::keys::change(self.mailbox, modseq, self.uid(offset))
    }

    pub(super) fn uid(&self, offset: u8) -> Uid {
        let [a, b, c] = self.prefix;
        Uid(u32::from_be_bytes([a, b, c, offset]))
    }

    fn of(mailbox: MailboxGuid, [prefix @ .., offset]: [u8; 4]) -> (Self, u8) {
        (Self { mailbox, prefix }, offset)
    }
}

const MESSAGE_KEY_BYTES: usize = 1 + 16 + 4;
const CHANGE_KEY_BYTES: usize = 1 + 16 + 8 + 4;
