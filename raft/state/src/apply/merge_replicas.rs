//! Merges an account from several replicas of one ended incarnation, which all submit much the same changes.
//!
//! A [`ForkAccountRow`] holds the subscriptions at the fork, and what earlier replicas have contributed. No mail is
//! skipped by log position, because replicas that were restored from disk images can have different histories.

use core_types::limits::DELIVERY_MEMORY;
use core_types::{AccountId, Incarnation, KvRead, MailboxName};

use crate::apply::millis;
use crate::apply::tx::{Halt, Tx};
use crate::island::{IslandAccount, ReplicaOrigin};
use crate::keys::{self, Space};
use crate::recovery::subscriptions;
use crate::rows::{ForkAccountRow, Prunable};
use crate::store;

/// Records each account's subscriptions in the recovered replica's `applied` state, and after the tail of its log.
pub(super) fn record_subscriptions(
    tx: &mut Tx<'_>,
    applied: &dyn KvRead,
    logged: &dyn KvRead,
    ended: Incarnation,
) -> Result<(), Halt> {
    for key in store::keys(logged, &Space::Account.range(&[]), usize::MAX)? {
        let account = AccountId(store::part(&key, 1)?);
        let before = subscriptions(applied, account)?;
        let after = subscriptions(logged, account)?;
        let row = ForkAccountRow {
            logged: (after != before).then_some(after),
            subscriptions: before,
            ..ForkAccountRow::default()
        };
        save(tx, account, ended, &row)?;
    }
    Ok(())
}

/// Removes from a replica's submission what other replicas have merged, and records the rest.
pub(super) fn rebase(tx: &mut Tx<'_>, part: &mut IslandAccount) -> Result<(), Halt> {
    let Some(origin) = part.origin.take() else {
        return Ok(());
    };
    if !tx.exists(&keys::account(part.account))? {
        return Ok(());
    }
    let mut row: ForkAccountRow = tx
        .load(&keys::fork_account(part.account, origin.ended))?
        .unwrap_or_default();
    part.skip_known_arrivals(tx.view())?;
    for mailbox in &mut part.mailboxes {
        // A mailbox that was renumbered after its old incarnation stopped serving needs no second renumbering.
        mailbox.is_shown &= !row.renumbered.contains(&mailbox.guid);
        if mailbox.is_shown && origin.progress.is_final {
            row.renumbered.insert(mailbox.guid);
        }
        // If another replica has brought the same rename, make it look like no change.
        if let Some(fork) = &mut mailbox.fork
            && fork.name != mailbox.name
            && !row.renamed.insert((mailbox.guid, mailbox.name.clone()))
        {
            fork.name = mailbox.name.clone();
        }
    }
    part.subscriptions = advance_subscriptions(&mut row, &origin);
    save(tx, part.account, origin.ended, &row)
}

/// Makes the replica's subscriptions the base, unless a later state is merged already. Returns what has changed.
fn advance_subscriptions(row: &mut ForkAccountRow, origin: &ReplicaOrigin) -> Vec<(MailboxName, bool)> {
    if origin.progress.applied < row.merged_index {
        return Vec::new();
    }
    let base = row.base(origin.has_tail);
    let changed = base.symmetric_difference(&origin.subscriptions);
    let changes = changed.map(|name| (name.clone(), !base.contains(name))).collect();
    row.subscriptions.clone_from(&origin.subscriptions);
    row.logged = None;
    row.merged_index = origin.progress.applied;
    changes
}

fn save(tx: &mut Tx<'_>, account: AccountId, ended: Incarnation, row: &ForkAccountRow) -> Result<(), Halt> {
    let key = keys::fork_account(account, ended);
    if !tx.exists(&key)? {
        let due = tx.time.max(tx.claimed_time).saturating_add(millis(DELIVERY_MEMORY));
        tx.prune_at(due, Prunable::ForkAccount(account, ended))?;
    }
    Ok(tx.put(key, row)?)
}
