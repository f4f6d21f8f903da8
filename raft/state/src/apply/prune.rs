//! `Prune`: lets go of what is past its time, in the order in which it became due, at most so many rows at once.

use core_types::limits::RETENTION;
use core_types::{MailboxGuid, UnixMillis, feature_level};

use crate::apply::tx::{Halt, Tx};
use crate::apply::{blobs, idempotency, millis, records, resync, retention, schedule, uid_jumps};
use crate::keys::{self, Space};
use crate::outcome::Outcome;
use crate::retention::Policy;
use crate::rows::{GuidRow, MessageRow, Prunable, RetainedRow};
use crate::store;

pub(crate) fn apply(tx: &mut Tx<'_>, limit: u32) -> Result<Outcome, Halt> {
    apply_keeping(tx, limit, None)
}

/// What the policy keeps is looked at again after [`RETENTION`], a period by which an account move copies these rows.
pub(super) fn apply_keeping(tx: &mut Tx<'_>, limit: u32, policy: Option<&Policy>) -> Result<Outcome, Halt> {
    let limit = limit as usize;
    let due = due_range(tx.time);
    let mut rows = 0;
    let (mut prunable, mut count) = (Vec::new(), 0);
    if limit > 0 {
        schedule::scan(tx.view(), &due, &mut |key, (_, list)| {
            count += list.len();
            prunable.push((key.to_vec(), list));
            Ok(count < limit)
        })?;
    }
    for (key, list) in prunable {
        if rows >= limit {
            break;
        }
        let mut is_all_done = true;
        for row in list {
            let is_done = match policy {
                Some(policy) if retention::is_kept(tx, policy, row)? => {
                    tx.prune_at(tx.time.saturating_add(millis(RETENTION)), row)?;
                    true
                }
                _ => let_go(tx, row, limit, &mut rows)?,
            };
            rows += usize::from(is_done);
            is_all_done &= is_done;
        }
        if is_all_done {
            tx.delete(key);
        }
    }
    rows += idempotency::settle_stale(tx, limit.saturating_sub(rows))?;
    let more = rows >= limit || !store::keys(tx.view(), &due, 1)?.is_empty();
    Ok(Outcome::Pruned {
        rows: u32::try_from(rows).unwrap_or(u32::MAX),
        more,
    })
}

/// Lets go of one thing, or of a part of it; `rows` counts what went beside it. Whether nothing of it is left.
fn let_go(tx: &mut Tx<'_>, prunable: Prunable, limit: usize, rows: &mut usize) -> Result<bool, Halt> {
    match prunable {
        Prunable::Retained(account, message) => {
            let key = keys::retained(account, message);
            let retained: Option<RetainedRow> = tx.load(&key)?;
            if let Some(retained) = retained {
                tx.delete(key);
                blobs::release(tx, retained.message.blob)?;
            }
        }
        // Not when a merge brought the message back meanwhile.
        Prunable::Guid(account, message) => {
            let key = keys::guid(account, message);
            if matches!(tx.load(&key)?, Some(GuidRow::Gone { .. })) {
                tx.delete(key);
            }
        }
        Prunable::Vanished(mailbox, modseq, uid) => {
            tx.delete(keys::change(mailbox, modseq, uid));
            resync::note_pruned(tx, mailbox, modseq, uid)?;
            if let Some(row) = tx.any_mailbox(mailbox)? {
                row.forgotten_modseq = row.forgotten_modseq.max(modseq);
            }
        }
        Prunable::Mailbox(mailbox) => return let_mailbox_go(tx, mailbox, limit, rows),
        Prunable::QueueGone(entry) => tx.delete(keys::queue_gone(entry)),
        Prunable::Merged(island, account) => tx.delete(keys::merged(&island, account)),
        Prunable::MergedQueue(island) => tx.delete(keys::merged_queue(&island)),
        Prunable::JournalHistory(island) => tx.delete(keys::journal_history(&island)),
        Prunable::Staged(island, account, piece) => tx.delete(keys::staged(&island, account, piece)),
        Prunable::RecordTombstone(account, counter) => records::prune_tombstone(tx, account, counter)?,
        Prunable::ForkFlags(account, message, ended) => tx.delete(keys::fork_flags(account, message, ended)),
        Prunable::ForkAccount(account, ended) => tx.delete(keys::fork_account(account, ended)),
        Prunable::Records(account) => return records::prune_all(tx, account, limit, rows),
    }
    Ok(true)
}

fn let_mailbox_go(tx: &mut Tx<'_>, mailbox: MailboxGuid, limit: usize, rows: &mut usize) -> Result<bool, Halt> {
    let key = keys::deleted_mailbox(mailbox);
    let tombstone: Option<crate::rows::DeletedMailboxRow> = tx.load(&key)?;
    let Some(tombstone) = tombstone else { return Ok(true) };
    let account = tombstone.mailbox.account;
    let messages: Vec<MessageRow> = store::list(
        tx.view(),
        &Space::Message.range(&[&mailbox.0]),
        limit.saturating_sub(*rows),
    )?;
    for message in messages {
        tx.delete(keys::message(mailbox, message.uid));
        tx.delete(keys::change(mailbox, message.modseq, message.uid));
        // Not when a merge brought the message back into another mailbox.
        let guid = keys::guid(account, message.guid);
        if matches!(tx.load(&guid)?, Some(GuidRow::Live { mailbox: place, .. }) if place == mailbox) {
            tx.delete(guid);
        }
        blobs::release(tx, message.blob)?;
        *rows += 1;
    }
    // What vanished from it was due before it was, so its change index is empty with its last message.
    if *rows >= limit {
        return Ok(false);
    }
    uid_jumps::forget(tx, mailbox);
    for life in store::keys(tx.view(), &Space::Recovered.range(&[&mailbox.0]), usize::MAX)? {
        tx.delete(life);
    }
    // Even a deletion is a part of the op's batch, which must not change below this level.
    if tx.level >= feature_level::EXACT_RESYNC {
        tx.delete(keys::resync(mailbox));
    }
    tx.delete(key);
    Ok(true)
}

fn due_range(time: UnixMillis) -> (Vec<u8>, Vec<u8>) {
    let (from, _) = Space::Prune.range(&[]);
    (from, Space::Prune.key(&[&time.0.saturating_add(1).to_be_bytes()]))
}
