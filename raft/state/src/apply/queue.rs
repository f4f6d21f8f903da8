//! The queue's entries: messages on their way to recipients.
//!
//! The due index holds each entry that is not held, at the time from which somebody may try it: never before its next
//! attempt, and never before the deadline of an attempt under way. These times are the group's own: of what a node's clock
//! says only the differences count, and none beyond the longest there may be.
//!
//! Not here: when to try again and what to tell senders (`smtp/queue`).

use std::time::Duration;

use core_types::limits::{
    DELIVERY_MEMORY, QUEUE_ATTEMPT_TIME, QUEUE_EXPIRY, QUEUE_LEASE, QUEUE_POSTPONED_MAX, QUEUE_RETRY_MAX,
    RELAY_ATTEMPT_TIME, RELAY_RETRY_MAX, SMTP_RECIPIENTS_MAX, STRUCTURE_BYTES_MAX,
};
use core_types::{NodeId, QueueId, UnixMillis, feature_level};

use crate::apply::tx::{Halt, Tx, refuse};
use crate::apply::{ApplyError, blobs, millis};
use crate::command::QueueAction;
use crate::keys;
use crate::outcome::{Effect, Outcome, Refusal};
use crate::rows::{Destination, Prunable, QueueEntry, QueuedRecipient, RecipientState};
use crate::store::ReadError;

/// Why an entry is held that an administrator holds.
const HELD_BY_ADMINISTRATOR: &str = "held by an administrator";

/// Takes entries in, all or none. One that is here or was here before is passed over.
pub(crate) fn enqueue_all(tx: &mut Tx<'_>, entries: &[QueueEntry]) -> Result<Outcome, Halt> {
    if entries.is_empty() {
        return refuse(Refusal::Invalid("no queue entry".to_owned()));
    }
    let recipients = entries.iter().map(|entry| entry.recipients.len());
    if recipients.fold(0, usize::saturating_add) > SMTP_RECIPIENTS_MAX {
        return refuse(Refusal::Limit("SMTP_RECIPIENTS_MAX".to_owned()));
    }
    for entry in entries {
        enqueue(tx, entry)?;
    }
    Ok(Outcome::Done)
}

fn enqueue(tx: &mut Tx<'_>, entry: &QueueEntry) -> Result<(), Halt> {
    if tx.exists(&keys::queue(entry.id))? || tx.exists(&keys::queue_gone(entry.id))? {
        if !tx.is_sole {
            // Somebody else may have it after all.
            tx.note_queued(entry.id, Some(false))?;
        }
        return Ok(());
    }
    if entry.recipients.is_empty() {
        return refuse(Refusal::Invalid("a queue entry without recipients".to_owned()));
    }
    if entry.structure.len() > STRUCTURE_BYTES_MAX {
        return refuse(Refusal::Limit("STRUCTURE_BYTES_MAX".to_owned()));
    }
    // Its structure stays in the entry: it is needed once, and may be let go with it.
    blobs::refer(tx, entry.blob, &entry.receipts.nodes, &[])?;
    let pause_max = pause_max(&entry.destination);
    let entry = QueueEntry {
        expires: in_group_time(tx, entry.created, entry.expires, QUEUE_EXPIRY),
        next_attempt: in_group_time(tx, entry.created, entry.next_attempt, pause_max),
        attempt: match entry.first_lease().filter(|_| tx.level >= feature_level::FIRST_LEASE) {
            Some((node, until)) => Some((node, in_group_time(tx, entry.created, until, QUEUE_LEASE))),
            None => entry.attempt,
        },
        ..entry.clone()
    };
    tx.note_queued(entry.id, Some(tx.is_sole))?;
    put(tx, None, &entry)
}

/// The longest pause, with what makes it vary.
pub(crate) const fn pause_max(destination: &Destination) -> Duration {
    let longest = match destination {
        Destination::Local => QUEUE_RETRY_MAX,
        Destination::Remote(_) => RELAY_RETRY_MAX,
    };
    Duration::from_secs(longest.as_secs() / 4 * 5)
}

/// How long an attempt may take.
pub(crate) const fn attempt_max(destination: &Destination) -> Duration {
    match destination {
        Destination::Local => QUEUE_ATTEMPT_TIME,
        Destination::Remote(_) => RELAY_ATTEMPT_TIME,
    }
}

/// A time as far from the group's as a node had it from its own.
pub(crate) fn in_group_time(tx: &Tx<'_>, now: UnixMillis, then: UnixMillis, at_most: Duration) -> UnixMillis {
    tx.time
        .saturating_add(then.0.saturating_sub(now.0).min(millis(at_most)))
}

pub(crate) fn attempt_started(
    tx: &mut Tx<'_>,
    id: QueueId,
    node: NodeId,
    deadline: UnixMillis,
) -> Result<Outcome, Halt> {
    let old = entry(tx, id)?;
    if let Some(reason) = &old.held {
        return refuse(Refusal::InUse(reason.clone()));
    }
    if let Some((other, until)) = old.attempt
        && other != node
        && until > tx.time
    {
        return refuse(Refusal::InUse(format!("node {other} tries it until {until}")));
    }
    let attempts = old.attempts.saturating_add(1);
    let deadline = in_group_time(tx, tx.claimed_time, deadline, attempt_max(&old.destination));
    let new = QueueEntry {
        attempt: Some((node, deadline)),
        attempts,
        urgent: false,
        ..old.clone()
    };
    put(tx, Some(&old), &new)?;
    Ok(Outcome::Done)
}

pub(crate) fn renew_attempts(
    tx: &mut Tx<'_>,
    node: NodeId,
    ids: &[QueueId],
    deadline: UnixMillis,
) -> Result<Outcome, Halt> {
    if ids.len() > QUEUE_POSTPONED_MAX {
        return refuse(Refusal::Limit("QUEUE_POSTPONED_MAX".to_owned()));
    }
    for id in ids {
        let Some(old) = load(tx, *id)? else { continue };
        if old.attempt.is_some_and(|(holder, _)| holder == node) {
            let deadline = in_group_time(tx, tx.claimed_time, deadline, attempt_max(&old.destination));
            let new = QueueEntry {
                attempt: Some((node, deadline)),
                ..old.clone()
            };
            put(tx, Some(&old), &new)?;
        }
    }
    Ok(Outcome::Done)
}

pub(crate) fn attempt_finished(
    tx: &mut Tx<'_>,
    id: QueueId,
    results: &[(u32, RecipientState)],
    next_attempt: UnixMillis,
) -> Result<Outcome, Halt> {
    let old = entry(tx, id)?;
    let next_attempt = match old.urgent {
        // An administrator asked for another one while this one was under way.
        true => tx.time,
        false => in_group_time(tx, tx.claimed_time, next_attempt, pause_max(&old.destination)),
    };
    let mut new = QueueEntry {
        attempt: None,
        attempts: old.attempts.max(u32::from(holds_first_lease(tx, &old))),
        next_attempt,
        ..old.clone()
    };
    for (index, state) in results {
        let recipient = usize::try_from(*index)
            .ok()
            .and_then(|index| new.recipients.get_mut(index));
        let recipient = recipient.ok_or_else(|| Refusal::Invalid(format!("the entry has no recipient {index}")))?;
        // What is settled stays settled, whoever reports late.
        if recipient.is_waiting() {
            recipient.state = state.clone();
        }
    }
    if new.recipients.iter().any(QueuedRecipient::is_waiting) {
        put(tx, Some(&old), &new)?;
    } else {
        remove(tx, &old)?;
    }
    Ok(Outcome::Done)
}

pub(crate) fn postpone(
    tx: &mut Tx<'_>,
    ids: &[QueueId],
    reason: &str,
    next_attempt: UnixMillis,
) -> Result<Outcome, Halt> {
    if ids.len() > QUEUE_POSTPONED_MAX {
        return refuse(Refusal::Limit("QUEUE_POSTPONED_MAX".to_owned()));
    }
    for id in ids {
        let Some(old) = load(tx, *id)? else { continue };
        let attempt = old.attempt.filter(|_| !holds_first_lease(tx, &old));
        if old.held.is_some() || old.urgent || attempt.is_some_and(|(_, until)| until > tx.time) {
            continue;
        }
        let mut new = QueueEntry {
            attempt,
            next_attempt: in_group_time(tx, tx.claimed_time, next_attempt, pause_max(&old.destination)),
            attempts: old.attempts.saturating_add(1),
            ..old.clone()
        };
        for recipient in new.recipients.iter_mut().filter(|recipient| recipient.is_waiting()) {
            recipient.state = RecipientState::Waiting(Some(reason.to_owned()));
        }
        put(tx, Some(&old), &new)?;
    }
    Ok(Outcome::Done)
}

pub(crate) fn abandon_attempts(tx: &mut Tx<'_>, node: NodeId, ids: &[QueueId]) -> Result<Outcome, Halt> {
    if ids.len() > QUEUE_POSTPONED_MAX {
        return refuse(Refusal::Limit("QUEUE_POSTPONED_MAX".to_owned()));
    }
    for id in ids {
        let Some(old) = load(tx, *id)? else { continue };
        if old.is_abandoned_by(node) {
            let new = QueueEntry {
                attempt: None,
                held: old.held.clone().filter(|_| !old.waits_for_relay()),
                next_attempt: tx.time,
                ..old.clone()
            };
            put(tx, Some(&old), &new)?;
        }
    }
    Ok(Outcome::Done)
}

pub(crate) fn delay_told(tx: &mut Tx<'_>, id: QueueId) -> Result<Outcome, Halt> {
    let old = entry(tx, id)?;
    let new = QueueEntry {
        delay_told: true,
        ..old.clone()
    };
    put(tx, Some(&old), &new)?;
    Ok(Outcome::Done)
}

pub(crate) fn control_held(tx: &mut Tx<'_>, id: QueueId, action: QueueAction, reason: &str) -> Result<Outcome, Halt> {
    if entry(tx, id)?.held.as_deref() != Some(reason) {
        return refuse(Refusal::NoSuchObject(format!("held queue entry {id}")));
    }
    control(tx, id, action)
}

pub(crate) fn control(tx: &mut Tx<'_>, id: QueueId, action: QueueAction) -> Result<Outcome, Halt> {
    let old = entry(tx, id)?;
    match action {
        QueueAction::Hold => {
            let new = QueueEntry {
                held: Some(HELD_BY_ADMINISTRATOR.to_owned()),
                ..old.clone()
            };
            put(tx, Some(&old), &new)?;
        }
        QueueAction::Release => {
            let new = QueueEntry {
                held: None,
                attempts: 0,
                next_attempt: tx.time,
                expires: old.expires.max(tx.time.saturating_add(millis(QUEUE_EXPIRY))),
                ..old.clone()
            };
            put(tx, Some(&old), &new)?;
        }
        QueueAction::Drop => remove(tx, &old)?,
        QueueAction::Retry => {
            if let Some(reason) = &old.held {
                return refuse(Refusal::InUse(reason.clone()));
            }
            let new = QueueEntry {
                next_attempt: tx.time,
                urgent: true,
                ..old.clone()
            };
            put(tx, Some(&old), &new)?;
        }
    }
    Ok(Outcome::Done)
}

/// Whether the op's proposer has the entry's [first lease](QueueEntry::first_lease).
fn holds_first_lease(tx: &Tx<'_>, entry: &QueueEntry) -> bool {
    tx.level >= feature_level::FIRST_LEASE && entry.first_lease().is_some_and(|(node, _)| node == tx.op_id.node)
}

/// From when somebody may try an entry; `None` while it is held.
fn due(entry: &QueueEntry) -> Option<UnixMillis> {
    if entry.held.is_some() {
        return None;
    }
    Some(
        entry
            .attempt
            .map_or(entry.next_attempt, |(_, deadline)| deadline.max(entry.next_attempt)),
    )
}

fn entry(tx: &Tx<'_>, id: QueueId) -> Result<QueueEntry, Halt> {
    Ok(load(tx, id)?.ok_or_else(|| Refusal::NoSuchObject(format!("queue entry {id}")))?)
}

pub(crate) fn load(tx: &Tx<'_>, id: QueueId) -> Result<Option<QueueEntry>, ReadError> {
    let key = keys::queue(id);
    let row = tx.view().get(&key)?;
    row.map(|bytes| QueueEntry::from_row(&key, &bytes)).transpose()
}

pub(crate) fn put(tx: &mut Tx<'_>, old: Option<&QueueEntry>, new: &QueueEntry) -> Result<(), Halt> {
    tx.note_queued(new.id, None)?;
    if let Some(at) = old.and_then(due) {
        tx.delete(keys::queue_due(at, new.id));
    }
    if let Some(at) = due(new) {
        tx.put(keys::queue_due(at, new.id), &())?;
    }
    tx.put_bytes(keys::queue(new.id), new.to_row().map_err(ApplyError::from)?);
    tx.effect(Effect::Queue);
    Ok(())
}

pub(crate) fn remove(tx: &mut Tx<'_>, old: &QueueEntry) -> Result<(), Halt> {
    tx.note_queued(old.id, None)?;
    if let Some(at) = due(old) {
        tx.delete(keys::queue_due(at, old.id));
    }
    tx.delete(keys::queue(old.id));
    bury(tx, old.id)?;
    blobs::release(tx, old.blob)?;
    tx.effect(Effect::Queue);
    Ok(())
}

/// Remembers an entry that is not to come (again).
pub(crate) fn bury(tx: &mut Tx<'_>, id: QueueId) -> Result<(), Halt> {
    tx.put(keys::queue_gone(id), &())?;
    let due = tx.time.saturating_add(millis(DELIVERY_MEMORY));
    Ok(tx.prune_at(due, Prunable::QueueGone(id))?)
}
