//! `MergeQueue`: merges an island's queue entries into the trunk's queue.
//!
//! An entry has the same id and recipients on every side. A recipient that is settled on either side is settled (I20).
//! An entry that is gone on either side is gone, because all its recipients are settled or an administrator dropped it.
//! So the order of merges does not matter. A revision that is already merged is ignored, because the trunk has worked
//! on its entries since.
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

/// The reason for holding an entry so old that the trunk may have sent and forgotten it.
const TOO_OLD: &str = "it comes from a node that was alone for very long, and may have been sent";

/// `ShareQueue`: marks all entries in an island's queue as shared, so that they wait for the queue takeover.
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

/// `MergeQueue`: merges one part of an island's queue.
pub(crate) fn apply(tx: &mut Tx<'_>, island: IslandId, part: &QueuePart) -> Result<Outcome, Halt> {
    if part.entries.len() > QUEUE_POSTPONED_MAX {
        return refuse(Refusal::Limit("QUEUE_POSTPONED_MAX".to_owned()));
    }
    let merged = keys::merged_queue(&island);
    // The trunk's later work on these entries must not be undone by a repetition.
    if tx.load::<u64>(&merged)?.is_some_and(|known| known >= part.revision) {
        return Ok(Outcome::Done);
    }
    // The revision counts as merged only with its last part.
    if part.last.is_none() {
        tx.put(merged, &part.revision)?;
        tx.prune_after(DELIVERY_MEMORY, Prunable::MergedQueue(island))?;
    }
    let time = part.time;
    for theirs in &part.entries {
        match (queue::load(tx, theirs.id)?, &theirs.entry) {
            (None, _) if tx.exists(&keys::queue_gone(theirs.id))? => {}
            // The island finished it. Leave a tombstone, so that no copy in another node's spool brings it back.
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

/// Adds an entry that only the island has. Its times are converted from the island's clock, which read `time`.
fn add_entry(tx: &mut Tx<'_>, island: IslandId, time: UnixMillis, theirs: &QueueEntry) -> Result<(), Halt> {
    blobs::refer(tx, theirs.blob, &[island.replica], &[])?;
    let queued_at = theirs.expires.0.saturating_sub(millis(QUEUE_EXPIRY));
    // The trunk may have had the entry, sent it and forgotten it.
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

/// Renews the lease of an attempt that was in flight on the island, because its node may still report the result. The
/// lease gets its full length, so that the clocks of the two sides do not matter.
fn renewed_attempt(tx: &Tx<'_>, theirs: &QueueEntry) -> Option<(NodeId, UnixMillis)> {
    let longest = millis(queue::attempt_max(&theirs.destination));
    theirs.attempt.map(|(node, _)| (node, tx.time.saturating_add(longest)))
}

/// Merges an entry that both sides have.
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
    // An island knows only the start of another node's attempt. If the trunk has counted it, the trunk knows more.
    let is_outdated_attempt =
        theirs.attempt.is_some_and(|(node, _)| node != island.replica) && theirs.attempts <= ours.attempts;
    if ours.attempt.is_some_and(|(node, _)| node == island.replica) {
        // The survivor had this attempt in flight at the fork point, so its island knows the result.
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
    debug_assert!(
        ours.recipients
            .iter()
            .zip(&new.recipients)
            .all(|(before, after)| before.is_waiting() || !after.is_waiting()),
        "I20: a settled recipient stays settled"
    );
    if !new.recipients.iter().any(QueuedRecipient::is_waiting) {
        queue::remove(tx, ours)
    } else if new == *ours {
        Ok(())
    } else {
        queue::put(tx, Some(ours), &new)
    }
}
