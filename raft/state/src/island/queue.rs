//! What an island hands in of its queue.

use core_types::limits::{ENTRY_BYTES_MAX, ISLAND_PIECE_BYTES, QUEUE_POSTPONED_MAX};
use core_types::{KvRead, QueueId, UnixMillis, codec};
use serde::{Deserialize, Serialize};

use crate::keys::{self, Space};
use crate::mailbox::Reader;
use crate::rows::{QueueEntry, RecipientState};
use crate::store::{self, ReadError};

/// What an island made of an entry of the queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IslandEntry {
    /// The entry.
    pub id: QueueId,
    /// As it is there; `None`: it was there, and is not any more, since all its recipients are settled or an administrator dropped it.
    pub entry: Option<QueueEntry>,
    /// Whether it is held was decided there.
    pub is_control: bool,
}

/// A part of an island's queue, as one op can bring it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePart {
    /// The last of the island's ops that changed something in its queue.
    pub revision: u64,
    /// The group's time there.
    pub time: UnixMillis,
    /// Entries with which something was done there.
    pub entries: Vec<IslandEntry>,
    /// The last one that was looked at, when there may be more.
    pub last: Option<QueueId>,
}

/// What an island made of the entries of its queue above `after`: as many of them as one op can bring. `fork` shows the trunk where
/// the island left it, or the island as it was when its queue was merged before; `revision` is [`QueuePart::revision`].
///
/// # Errors
/// [`ReadError`].
pub fn hand_in_queue(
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
            // It was only noted that others have it, too, and the island is shown by what it changed: the trunk's is as it was.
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

/// The entry with its length. It came in one op, but may have grown since: then it goes without what was said of it and what can be
/// found out anew.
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
    // Whatever is left came in an op like that which is to bring it.
    let bytes = length(&entry).unwrap_or(ISLAND_PIECE_BYTES);
    (entry, bytes)
}

/// Whether there is an entry that nobody else can have.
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

/// Of an entry that is gone: its id and the marks beside it.
const SETTLED_BYTES: usize = 32;
/// What an op has beside one entry.
const OP_BYTES: u64 = 256;
