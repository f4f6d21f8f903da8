//! Keeps the flags that messages had when an incarnation ended, as the base for merging its replicas.
//!
//! A message gets a row when it first changes within [`DELIVERY_MEMORY`] of the recovery. A mailbox that was never
//! recovered costs no read. Not here: using the rows ([`crate::recovery`]).

use core_types::limits::DELIVERY_MEMORY;
use core_types::{AccountId, Batch, Incarnation, KvRead, MailboxGuid, MessageGuid, ModSeq, feature_level};

use crate::apply::recovery::{self, MOD_SEQS};
use crate::apply::tx::{Halt, Tx};
use crate::apply::{ApplyError, merge_replicas, millis};
use crate::island::{IslandAccount, IslandMessage, Place};
use crate::keys::{self, Space};
use crate::mailbox::Reader;
use crate::recovery::changed_since;
use crate::rows::encoded::EncodedMessage;
use crate::rows::{ForkFlagsRow, MailboxRow, MessageRow, Prunable, RecoveredRow, RecoveryRow};
use crate::{group, lanes, store};

/// An ended incarnation, and a mailbox's last HIGHESTMODSEQ in common with it.
pub(super) type Fork = (Incarnation, ModSeq);

/// The merge bases that a recovery writes.
///
/// They are all subscriptions, and the flags that changed in the log's tail or in survivor mode. `view` is the
/// state after [`crate::recover`], `applied` the replica's applied state, and `logged` that state with the tail.
///
/// # Errors
/// [`ApplyError`] when the state is damaged.
pub fn record_merge_bases(
    view: &dyn KvRead,
    applied: &dyn KvRead,
    logged: &dyn KvRead,
    row: &RecoveryRow,
) -> Result<Batch, ApplyError> {
    if group::Reader::new(view).feature_level()? < feature_level::FORK_FLAGS {
        return Ok(Batch::default());
    }
    recovery::transact(view, row.time, |tx| {
        tx.level = feature_level::FORK_FLAGS;
        for MailboxRow { account, guid, .. } in store::list(logged, &Space::Mailbox.range(&[]), usize::MAX)? {
            let common = Reader::new(applied)
                .mailbox(guid)?
                .map_or(ModSeq(0), |row| row.highest_modseq);
            for (_, message) in changed_since(view, guid, common)? {
                let Some((_, last)) = Reader::new(logged).message_by_guid(account, message)? else {
                    continue;
                };
                if let Some((mailbox, first)) = Reader::new(applied).message_by_guid(account, message)? {
                    save_base(tx, account, mailbox, &first)?;
                }
                edit(tx, account, message, row.ended, |row| row.logged = Some(last.flags))?;
            }
        }
        merge_replicas::record_subscriptions(tx, applied, logged, row.ended)
    })
}

/// Saves the flags of messages that are about to change or leave their mailbox for the first time since a recovery.
pub(super) fn before_change(
    tx: &mut Tx<'_>,
    account: AccountId,
    mailbox: MailboxGuid,
    messages: &[EncodedMessage<'_>],
) -> Result<(), Halt> {
    let forks = recent_forks(tx, mailbox)?;
    for old in messages {
        if forks.iter().any(|(_, common)| old.modseq <= *common) {
            let old = store::decode(&keys::message(mailbox, old.uid), old.bytes)?;
            save_base(tx, account, mailbox, &old)?;
        }
    }
    Ok(())
}

/// Moves a message's merge base forward. Every replica of an ended incarnation submits the same changes, and a later
/// one must not undo what a client has done since the first.
pub(super) fn advance_base(tx: &mut Tx<'_>, part: &IslandAccount, theirs: &IslandMessage) -> Result<(), Halt> {
    let Place::In(mailbox, _) = theirs.place else {
        return Ok(());
    };
    let modseq = theirs.row.modseq;
    for (ended, common) in recent_forks(tx, mailbox)? {
        // Only the old trunk's MODSEQs are in order. Those of islands and of later incarnations lie above them.
        if common < modseq && modseq < lanes::lifted(lanes::TRUNK, common) {
            edit(tx, part.account, theirs.guid, ended, |row| {
                if row
                    .merged
                    .as_ref()
                    .is_none_or(|(place, known, _)| *place != mailbox || *known < modseq)
                {
                    row.merged = Some((mailbox, modseq, theirs.row.flags.clone()));
                }
            })?;
        }
    }
    Ok(())
}

/// Saves a message's flags for each recovery since which it has not changed.
fn save_base(tx: &mut Tx<'_>, account: AccountId, mailbox: MailboxGuid, old: &MessageRow) -> Result<(), Halt> {
    for (ended, common) in recent_forks(tx, mailbox)? {
        if old.modseq <= common {
            edit(tx, account, old.guid, ended, |row| {
                row.applied = Some(old.flags.clone())
            })?;
        }
    }
    Ok(())
}

/// A mailbox's recent recoveries. An island has none: the trunk writes the rows when it merges the island.
fn recent_forks(tx: &mut Tx<'_>, mailbox: MailboxGuid) -> Result<Vec<Fork>, Halt> {
    if tx.level < feature_level::FORK_FLAGS
        || tx.slot != lanes::TRUNK
        || tx
            .any_mailbox(mailbox)?
            .is_some_and(|row| row.highest_modseq.0 < MOD_SEQS)
    {
        return Ok(Vec::new());
    }
    if let Some(known) = tx.forks.get(&mailbox) {
        return Ok(known.clone());
    }
    let mut forks = Vec::new();
    for (_, recovery) in group::Reader::new(tx.view()).recoveries()? {
        if tx.time <= recovery.time.saturating_add(millis(DELIVERY_MEMORY)) {
            let row: Option<RecoveredRow> = tx.load(&keys::recovered(mailbox, recovery.ended))?;
            forks.extend(
                row.and_then(|row| row.fork)
                    .map(|fork| (recovery.ended, fork.highest_modseq)),
            );
        }
    }
    tx.forks.insert(mailbox, forks.clone());
    Ok(forks)
}

/// Changes a message's row, and creates it if there is none.
fn edit(
    tx: &mut Tx<'_>,
    account: AccountId,
    message: MessageGuid,
    ended: Incarnation,
    change: impl FnOnce(&mut ForkFlagsRow),
) -> Result<(), Halt> {
    let key = keys::fork_flags(account, message, ended);
    let stored: Option<ForkFlagsRow> = tx.load(&key)?;
    if stored.is_none() {
        tx.prune_after(DELIVERY_MEMORY, Prunable::ForkFlags(account, message, ended))?;
    }
    let mut row = stored.unwrap_or_default();
    change(&mut row);
    Ok(tx.put(key, &row)?)
}
