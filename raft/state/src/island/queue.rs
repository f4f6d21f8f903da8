//! The queue entries that an island submits for merge.

use core_types::limits::{ENTRY_BYTES_MAX, ISLAND_PIECE_BYTES, QUEUE_POSTPONED_MAX};
use core_types::{KvRead, QueueId, UnixMillis, codec};
use serde::{Deserialize, Serialize};

use crate::keys::{self, Space};
use crate::mailbox::Reader;
use crate::rows::{QueueEntry, RecipientState};
use crate::store::{self, ReadError};

/// A queue entry that an island changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IslandEntry {
    /// The entry.
    pub id: QueueId,
    /// Its state on the island. `None` if it is gone, because all recipients are settled or an administrator dropped
    /// it.
    pub entry: Option<QueueEntry>,
    /// Whether the island held or released it.
    pub is_control: bool,
}

/// As much of an island's queue as fits in one op.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePart {
    /// The number of the island's last op that changed its queue.
    pub revision: u64,
    /// The island's op time, to which the times in the entries refer.
    pub time: UnixMillis,
    /// The changed entries.
    pub entries: Vec<IslandEntry>,
    /// The entry after which the next part starts. `None` in the last part.
    pub last: Option<QueueId>,
}

/// Computes the part of an island's queue that starts after the entry `after`.
///
/// `fork` is the fork point, or the island's state at the previous merge of its queue. `revision` becomes
/// [`QueuePart::revision`].
///
/// # Errors
/// [`ReadError`].
pub fn queue_changes(
    revision: u64,
    fork: &dyn KvRead,
    island: &dyn KvRead,
    after: Option<QueueId>,
) -> Result<QueuePart, ReadError> {
    let (mut from, to) = Space::IslandQueue.range(&[]);
    if let Some(after) = after {
        from = keys::island_queue(after);
        from.push(0);
    }
    let mut part = QueuePart {
        revision,
        time: crate::group::Reader::new(island).time()?.unwrap_or_default(),
        entries: Vec::new(),
        last: None,
    };
    let noted = store::keys(island, &(from, to), QUEUE_POSTPONED_MAX)?;
    let is_full = noted.len() == QUEUE_POSTPONED_MAX;
    let mut room = ISLAND_PIECE_BYTES;
    for key in &noted {
        let id = QueueId(store::part(key, 1)?);
        let entry = Reader::new(island).queue_entry(id)?;
        part.last = Some(id);
        if entry.is_none() && island.get(&keys::queue_gone(id))?.is_none() {
            // The entry was only marked as shared, and this view has only the rows that the island wrote. The trunk's
            // entry stands.
            continue;
        }
        let was_held = Reader::new(fork).queue_entry(id)?.and_then(|entry| entry.held);
        let is_control = entry.as_ref().is_some_and(|entry| entry.held != was_held);
        let entry = entry.map(shrink_to_fit);
        let bytes = SETTLED_BYTES + entry.as_ref().map_or(0, |(_, bytes)| *bytes);
        if bytes > room && !part.entries.is_empty() {
            part.last = part.entries.last().map(|entry| entry.id);
            return Ok(part);
        }
        room = room.saturating_sub(bytes);
        part.entries.push(IslandEntry {
            id,
            entry: entry.map(|(entry, _)| entry),
            is_control,
        });
    }
    if !is_full {
        part.last = None;
    }
    Ok(part)
}

/// Returns an entry that fits in an op, and its encoded length.
///
/// The entry arrived in one op, but may have grown since. It then loses the remote servers' replies, and its structure,
/// which can be parsed again.
fn shrink_to_fit(entry: QueueEntry) -> (QueueEntry, usize) {
    let length = |entry: &QueueEntry| codec::encode(0, entry, ENTRY_BYTES_MAX - OP_BYTES).map(|bytes| bytes.len());
    if let Ok(bytes) = length(&entry) {
        return (entry, bytes);
    }
    let mut entry = QueueEntry {
        structure: Vec::new(),
        ..entry
    };
    for recipient in &mut entry.recipients {
        match &mut recipient.state {
            RecipientState::Waiting(reply) => *reply = None,
            RecipientState::Done => {}
            RecipientState::Failed(reply) => reply.clear(),
        }
    }
    // What remains arrived in an op, so it fits in one.
    let bytes = length(&entry).unwrap_or(ISLAND_PIECE_BYTES);
    (entry, bytes)
}

/// Whether the island's queue has a sole entry: one that no other node can have.
///
/// # Errors
/// [`ReadError`].
pub fn has_sole(island: &dyn KvRead) -> Result<bool, ReadError> {
    let mut has_sole = false;
    store::scan(island, &Space::IslandQueue.range(&[]), &mut |key, is_sole: bool| {
        has_sole = is_sole && island.get(&keys::queue(QueueId(store::part(key, 1)?)))?.is_some();
        Ok(!has_sole)
    })?;
    Ok(has_sole)
}

/// The bytes that an entry takes even if it is gone: its id and flags.
const SETTLED_BYTES: usize = 32;
/// The bytes of an op apart from its one entry.
const OP_BYTES: u64 = 256;
