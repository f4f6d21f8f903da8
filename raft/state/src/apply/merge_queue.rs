//! `MergeQueue`: what an island made of entries of its queue becomes part of the trunk's.
//!
//! Entries are known by their ids, and each has the same recipients wherever it is. What is settled on one side is settled. An entry that
//! is gone on one side is gone: all its recipients are settled, or an administrator dropped it. So it does not matter which side merges
//! what, and in which order. What is merged already is not merged again: the group went on with it.
//!
//! Not here: which entries an island may work (`smtp/queue`).

use core_types::limits::{DELIVERY_MEMORY, QUEUE_EXPIRY, QUEUE_POSTPONED_MAX, SPOOL_AGE_MAX};
use core_types::{NodeId, QueueId, UnixMillis};

use crate::apply::tx::{Halt, Tx, refuse};
use crate::apply::{blobs, millis, queue};
use crate::island::{IslandEntry, IslandId, QueuePart};
use crate::keys::{self, Space};
use crate::outcome::{Outcome, Refusal};
use crate::rows::{Prunable, QueueEntry, QueuedRecipient};
use crate::{lanes, store};

/// Why an entry is held of which nobody remembers whether it was here.
const TOO_OLD: &str = "it comes from a node that was alone for very long, and may have been sent";

/// On an island: nothing that is in its queue now is the island's alone any more.
pub(crate) fn share(tx: &mut Tx<'_>) -> Result<Outcome, Halt> {
    if tx.slot == lanes::TRUNK {
        return refuse(Refusal::Invalid("only islands note what others may have".to_owned()));
    }
    let mut shared = Vec::new();
    store::scan(tx.view(), &Space::IslandQueue.range(&[]), &mut |key, is_sole: bool| {
        let id = QueueId(store::part(key, 1)?);
        if is_sole && tx.view().get(&keys::queue(id))?.is_some() {
            shared.push(id);
        }
        Ok(true)
    })?;
    for id in shared {
        tx.note_queued(id, Some(false))?;
    }
    Ok(Outcome::Done)
}

pub(crate) fn apply(tx: &mut Tx<'_>, island: IslandId, part: &QueuePart) -> Result<Outcome, Halt> {
    if part.entries.len() > QUEUE_POSTPONED_MAX {
        return refuse(Refusal::Limit("QUEUE_POSTPONED_MAX".to_owned()));
    }
    let merged = keys::merged_queue(&island);
    // What the group did with the entries since then counts.
    if tx.load::<u64>(&merged)?.is_some_and(|known| known >= part.revision) {
        return Ok(Outcome::Done);
    }
    if part.last.is_none() {
        tx.put(merged, &part.revision)?;
        tx.prune_after(DELIVERY_MEMORY, Prunable::MergedQueue(island))?;
    }
    let time = part.time;
    for theirs in &part.entries {
        match (queue::load(tx, theirs.id)?, &theirs.entry) {
            (None, _) if tx.exists(&keys::queue_gone(theirs.id))? => {}
            // Others may hold a copy of it, and are not to bring it any more.
            (None, None) => queue::bury(tx, theirs.id)?,
            (None, Some(entry)) if is_valid(theirs.id, entry) => add_entry(tx, island, time, entry)?,
            (None, Some(_)) => return refuse(Refusal::Invalid("an entry for nobody, or under another id".to_owned())),
            (Some(ours), None) => queue::remove(tx, &ours)?,
            (Some(ours), Some(_)) => merge_entry(tx, island, time, (&ours, theirs))?,
        }
    }
    Ok(Outcome::Done)
}

fn is_valid(id: QueueId, entry: &QueueEntry) -> bool {
    entry.id == id && entry.recipients.iter().any(QueuedRecipient::is_waiting)
}

/// Takes in an entry that came to the island.
fn add_entry(tx: &mut Tx<'_>, island: IslandId, time: UnixMillis, theirs: &QueueEntry) -> Result<(), Halt> {
    blobs::refer(tx, theirs.blob, &[island.replica], &[])?;
    let queued_at = theirs.expires.0.saturating_sub(millis(QUEUE_EXPIRY));
    // The trunk may have had it, and forgotten that.
    let is_too_old = tx.time.0.saturating_sub(queued_at) >= millis(SPOOL_AGE_MAX);
    let held = theirs.held.clone().or_else(|| is_too_old.then(|| TOO_OLD.to_owned()));
    let pause_max = queue::pause_max(&theirs.destination);
    let entry = QueueEntry {
        expires: queue::in_group_time(tx, time, theirs.expires, QUEUE_EXPIRY),
        next_attempt: queue::in_group_time(tx, time, theirs.next_attempt, pause_max),
        attempt: renewed_attempt(tx, theirs),
        held,
        ..theirs.clone()
    };
    queue::put(tx, None, &entry)
}

/// An attempt that was under way there may be so still: its node tells the group now. It has its whole time once more, whatever the
/// clocks were on the two sides.
fn renewed_attempt(tx: &Tx<'_>, theirs: &QueueEntry) -> Option<(NodeId, UnixMillis)> {
    let longest = millis(queue::attempt_max(&theirs.destination));
    theirs.attempt.map(|(node, _)| (node, tx.time.saturating_add(longest)))
}

/// Puts together what both sides made of an entry.
fn merge_entry(
    tx: &mut Tx<'_>,
    island: IslandId,
    time: UnixMillis,
    (ours, submitted): (&QueueEntry, &IslandEntry),
) -> Result<(), Halt> {
    let Some(theirs) = &submitted.entry else { return Ok(()) };
    let mut new = QueueEntry {
        attempts: ours.attempts.max(theirs.attempts),
        delay_told: ours.delay_told || theirs.delay_told,
        held: if submitted.is_control { &theirs.held } else { &ours.held }.clone(),
        ..ours.clone()
    };
    // Of another node's attempt an island knows only the beginning: where the trunk has counted it, the trunk knows better.
    let is_outdated_attempt =
        theirs.attempt.is_some_and(|(node, _)| node != island.replica) && theirs.attempts <= ours.attempts;
    if ours.attempt.is_some_and(|(node, _)| node == island.replica) {
        // It was under way when that node left: nobody knows better what became of it.
        new.attempt = renewed_attempt(tx, theirs);
        new.next_attempt = queue::in_group_time(tx, time, theirs.next_attempt, queue::pause_max(&ours.destination));
    } else if !is_outdated_attempt && ours.attempt.is_none_or(|(_, until)| until <= tx.time) {
        new.attempt = renewed_attempt(tx, theirs);
    }
    for (recipient, theirs) in new.recipients.iter_mut().zip(&theirs.recipients) {
        if recipient.is_waiting() && !theirs.is_waiting() && recipient.address == theirs.address {
            recipient.state = theirs.state.clone();
        }
    }
    if !new.recipients.iter().any(QueuedRecipient::is_waiting) {
        queue::remove(tx, ours)
    } else if new == *ours {
        Ok(())
    } else {
        queue::put(tx, Some(ours), &new)
    }
}
