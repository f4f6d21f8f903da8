//! The initial state of a new incarnation, when a group is recovered from its one remaining replica.
//!
//! It is unknown which numbers the lost nodes have assigned since they were last heard. So UIDs and MODSEQs jump by
//! more than those nodes can have used (U1, U4). The distance depends on the slot, so that two nodes that recover one
//! group independently do not collide either.
//!
//! Mail that the replica accepted in survivor mode is renumbered above the jump, because a client of the lost nodes may
//! know a higher UIDNEXT (U2). Mail that the lost nodes submit later gets new UIDs for the same reason.
//!
//! Not here: deciding that the quorum is lost; the new log; what other replicas submit ([`crate::recovery`]).

use std::collections::BTreeMap;

use core_types::limits::DELIVERY_MEMORY;
use core_types::{
    AccountId, Batch, GroupId, Incarnation, KvRead, MailboxGuid, ModSeq, NodeId, Slot, Uid, UidValidity, UnixMillis,
};

use crate::apply::messages::{self, Entering};
use crate::apply::tx::{Halt, Tx};
use crate::apply::{ApplyError, MachineKind, journal_runs, records, relocation};
use crate::island::{self, ForkMailbox, IslandId, NoteRow, Revisions};
use crate::keys::{self, Space};
use crate::ranges::Resolved;
use crate::rows::{
    AccountRow, ClusterRow, DeletedMailboxRow, GroupRow, MailboxRow, MessageRow, Prunable, RecoveredGroupRow,
    RecoveredRow, RecoveryRow, ReplicaRow,
};
use crate::{digest, directory, group, lanes, store};

/// The UID jump: more than the lost nodes can have assigned. Reason: it covers 131,072 messages in one mailbox, and
/// leaves room for a thousand jumps.
pub(super) const UIDS: u32 = 1 << 22;
/// The MODSEQ jump. It exceeds any island's lift.
pub(super) const MOD_SEQS: u64 = 1 << 42;
/// The UIDVALIDITY jump. Reason: an account creates few mailboxes at once.
pub(super) const UID_VALIDITIES: u32 = 32 * 1024;
/// The jump multiplier of a replica without a slot.
const SLOTLESS: u32 = core_types::limits::SLOTS_MAX as u32 + 1;
/// The jump of node ids: more nodes than the lost ones can have admitted.
const NODES: u64 = 100;

/// The period of the clock's share in the UID jump after a rollback: 12 days. Cost: up to 2^25 more UIDs for each jump.
const CLOCK_PERIOD_SECONDS: u64 = 1 << 20;

/// Why a group begins a new incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryCause {
    /// A majority of its voters is lost.
    QuorumLost,
    /// Its nodes were restored from older disk images, perhaps not for the first time.
    Rollback,
}

/// [`recover_from`] after a lost quorum, for a replica that has all that its island ever had.
///
/// # Errors
/// [`ApplyError`] when the state is damaged.
pub fn recover(
    view: &dyn KvRead,
    kind: MachineKind,
    begun: Incarnation,
    row: &RecoveryRow,
) -> Result<Batch, ApplyError> {
    let all = Revisions {
        accounts: u64::MAX,
        queue: u64::MAX,
    };
    recover_from(RecoveryCause::QuorumLost, view, kind, begun, row, all)
}

/// The changes that start the incarnation `begun`, which `row` describes. `view` is the remaining replica's state,
/// including its island up to `revisions` if it has one.
///
/// # Errors
/// [`ApplyError`] when the state is damaged.
pub fn recover_from(
    cause: RecoveryCause,
    view: &dyn KvRead,
    kind: MachineKind,
    begun: Incarnation,
    row: &RecoveryRow,
    revisions: Revisions,
) -> Result<Batch, ApplyError> {
    transact(view, row.time, |tx| {
        if let Some(island) = row.island {
            mark_merged(tx, island, revisions)?;
        }
        change(tx, cause, kind, begun, row)
    })
}

/// Runs a step that is no op, such as one of a recovery. Returns its changes with the new digest.
pub(super) fn transact(
    view: &dyn KvRead,
    now: UnixMillis,
    step: impl FnOnce(&mut Tx<'_>) -> Result<(), Halt>,
) -> Result<Batch, ApplyError> {
    let time = group::Reader::new(view).time()?.unwrap_or(now);
    let base = Resolved::new(view);
    let mut tx = Tx::new(&base, lanes::TRUNK, time, now);
    step(&mut tx).map_err(|halt| match halt {
        Halt::Failed(error) => error,
        Halt::Refused(refusal) => ApplyError::Corrupt(refusal.to_string()),
    })?;
    let (mut batch, _) = tx.finish()?;
    digest::update(view, &mut batch, None)?;
    Ok(batch)
}

fn change(
    tx: &mut Tx<'_>,
    cause: RecoveryCause,
    kind: MachineKind,
    begun: Incarnation,
    row: &RecoveryRow,
) -> Result<(), Halt> {
    tx.put(keys::recovery(begun), row)?;
    let slots = group::Reader::new(tx.view()).slots()?;
    for (_, replica) in &slots {
        let known = group::Reader::new(tx.view()).replica(*replica)?;
        // The other replicas have to catch up with this incarnation first.
        let caught_up = if *replica == row.by { row.begun } else { 0 };
        tx.put(keys::replica(*replica), &ReplicaRow { caught_up, ..known })?;
    }
    match kind {
        MachineKind::Directory => directory(tx, begun, row),
        // The same for every replica, and further than a mirror that has taken over meanwhile.
        MachineKind::Mailbox if cause == RecoveryCause::Rollback => {
            let jump_multiplier = slots.iter().map(|(slot, _)| u32::from(slot.0) + 1).max();
            mailboxes(tx, jump_multiplier.unwrap_or(SLOTLESS), row.time, row)
        }
        MachineKind::Mailbox => mailboxes(tx, jump_multiplier(&slots, row.by), UnixMillis(0), row),
    }
}

/// Recovers the directory: all nodes stay members, and its group has one voter. The new leader decides the rest.
fn directory(tx: &mut Tx<'_>, begun: Incarnation, row: &RecoveryRow) -> Result<(), Halt> {
    if let Some(cluster) = tx.load::<ClusterRow>(&keys::cluster())? {
        let next_node = NodeId(cluster.next_node.0.saturating_add(NODES));
        tx.put(keys::cluster(), &ClusterRow { next_node, ..cluster })?;
    }
    note_group(tx, GroupId::DIRECTORY, begun, row.ended, row.by, row.applied)
}

/// Records that a group was recovered, and that the recovering node is its only voter.
pub(crate) fn note_group(
    tx: &mut Tx<'_>,
    group: GroupId,
    incarnation: Incarnation,
    ended: Incarnation,
    by: NodeId,
    applied: u64,
) -> Result<(), Halt> {
    if let Some(placed) = directory::Reader::new(tx.view()).group(group)? {
        let others = placed.voters.iter().chain(&placed.learners);
        let learners = others.copied().filter(|node| *node != by).collect();
        let site = directory::mirrors::recovered_by(tx, &placed, by)?;
        tx.put(
            keys::group(group),
            &GroupRow {
                incarnation,
                site,
                voters: vec![by],
                learners,
                ..placed
            },
        )?;
    }
    let time = tx.time.max(tx.claimed_time);
    tx.put(
        keys::recovered_group(group, incarnation),
        &RecoveredGroupRow {
            group,
            incarnation,
            ended,
            by,
            applied,
            time,
        },
    )?;
    Ok(())
}

fn mailboxes(tx: &mut Tx<'_>, jump_multiplier: u32, clock: UnixMillis, recovery: &RecoveryRow) -> Result<(), Halt> {
    relocation::release_all(tx)?;
    let notes = take_notes(tx)?;
    let accounts = store::keys(tx.view(), &Space::Account.range(&[]), usize::MAX)?;
    for key in accounts {
        let account = AccountId(store::part(&key, 1)?);
        records::end_epoch(tx, account)?;
        let row: &mut AccountRow = tx.account(account)?;
        let last = row
            .uid_validity_last
            .0
            .saturating_add(UID_VALIDITIES.saturating_mul(jump_multiplier));
        row.uid_validity_last = UidValidity(last);
    }
    for row in store::list::<MailboxRow>(tx.view(), &Space::Mailbox.range(&[]), usize::MAX)? {
        let fork = match notes.get(&row.guid) {
            Some(note) => note.fork.clone(),
            None => Some(fork_of(&row)),
        };
        raise(tx.mailbox(row.account, row.guid)?, jump_multiplier);
        raise_by_clock(tx.mailbox(row.account, row.guid)?, clock);
        // Skip the leftover rows of an account that has moved to another group.
        if notes.contains_key(&row.guid) && tx.exists(&keys::account(row.account))? {
            give_new_uids(tx, &row, fork.as_ref().map_or(Uid(0), |fork| fork.uid_next))?;
        }
        let highest_modseq = tx.mailbox(row.account, row.guid)?.highest_modseq;
        let recovered = RecoveredRow { fork, highest_modseq };
        tx.put(keys::recovered(row.guid, recovery.ended), &recovered)?;
    }
    // Other replicas may still have mailboxes that were deleted here.
    for row in store::list::<DeletedMailboxRow>(tx.view(), &Space::DeletedMailbox.range(&[]), usize::MAX)? {
        let row = row.mailbox;
        if let Some(fork) = notes.get(&row.guid).and_then(|note| note.fork.clone()) {
            let highest_modseq = row.highest_modseq;
            let recovered = RecoveredRow {
                fork: Some(fork),
                highest_modseq,
            };
            tx.put(keys::recovered(row.guid, recovery.ended), &recovered)?;
        }
    }
    Ok(())
}

/// Records that the new trunk has the island up to these revisions. A journal replica may have more, if this node's
/// disk has gone back.
fn mark_merged(tx: &mut Tx<'_>, island: IslandId, revisions: Revisions) -> Result<(), Halt> {
    tx.put(keys::merged_queue(&island), &revisions.queue)?;
    tx.prune_after(DELIVERY_MEMORY, Prunable::MergedQueue(island))?;
    for account in island::accounts(tx.view())? {
        tx.put(keys::merged(&island, account), &revisions.accounts)?;
        tx.prune_after(DELIVERY_MEMORY, Prunable::Merged(island, account))?;
    }
    journal_runs::claim_included(tx)
}

/// Removes and returns the island's bookkeeping, because the island becomes the trunk.
fn take_notes(tx: &mut Tx<'_>) -> Result<BTreeMap<MailboxGuid, NoteRow>, Halt> {
    let mut notes = BTreeMap::new();
    store::scan(
        tx.view(),
        &Space::IslandMailbox.range(&[]),
        &mut |key, note: NoteRow| {
            notes.insert(MailboxGuid(store::part(key, 17)?), note);
            Ok(true)
        },
    )?;

    let spaces = [
        Space::IslandMailbox,
        Space::IslandSpecialUse,
        Space::IslandQueue,
        Space::IslandAccount,
    ];
    for space in spaces {
        for key in store::keys(tx.view(), &space.range(&[]), usize::MAX)? {
            tx.delete(key);
        }
    }
    Ok(notes)
}

fn fork_of(row: &MailboxRow) -> ForkMailbox {
    ForkMailbox {
        name: row.name.clone(),
        uid_next: row.uid_next,
        highest_modseq: row.highest_modseq,
    }
}

/// Raises the numbers of a mailbox that the recovery did not know above all that the lost nodes may have assigned.
pub(crate) fn raise_unknown(tx: &Tx<'_>, row: &mut MailboxRow) -> Result<(), Halt> {
    let reader = group::Reader::new(tx.view());
    if let Some((_, last)) = reader.recoveries()?.last() {
        raise(row, jump_multiplier(&reader.slots()?, last.by));
    }
    Ok(())
}

/// The multiplier of a node's jumps.
fn jump_multiplier(slots: &[(Slot, NodeId)], by: NodeId) -> u32 {
    let slot = slots.iter().find(|(_, replica)| *replica == by);
    slot.map_or(SLOTLESS, |(slot, _)| u32::from(slot.0))
}

fn raise(row: &mut MailboxRow, jump_multiplier: u32) {
    let above = Uid(row.uid_next.0.saturating_add(UIDS.saturating_mul(jump_multiplier)));
    row.uid_next = lanes::next_block(above).unwrap_or(above);
    let highest_modseq = row.highest_modseq.0;
    row.highest_modseq = ModSeq(highest_modseq.saturating_add(MOD_SEQS.saturating_mul(jump_multiplier.into())));
    // It is unknown what vanished on the lost nodes, so a client that asks for changes must compare everything once.
    row.forgotten_modseq = row.highest_modseq;
}

/// Adds one UID of the trunk for each second, so that two restores of one image continue at different numbers.
fn raise_by_clock(row: &mut MailboxRow, clock: UnixMillis) {
    let count = u32::try_from(clock.0 / 1000 % CLOCK_PERIOD_SECONDS).unwrap_or(0);
    row.uid_next = Uid(row.uid_next.0.saturating_add(lanes::span(count)));
    row.highest_modseq = ModSeq(row.highest_modseq.0.saturating_add(clock.0));
    row.forgotten_modseq = row.highest_modseq;
}

/// Renumbers the messages from this UID on, which arrived after the lost nodes were last heard.
fn give_new_uids(tx: &mut Tx<'_>, mailbox: &MailboxRow, from: Uid) -> Result<(), Halt> {
    let range = (
        keys::message(mailbox.guid, from),
        Space::Message.range(&[&mailbox.guid.0]).1,
    );
    for message in store::list::<MessageRow>(tx.view(), &range, usize::MAX)? {
        messages::leave(tx, mailbox.account, mailbox.guid, &message)?;
        let entering = Entering::again(&message, message.guid);
        messages::enter(tx, mailbox.account, mailbox.guid, &entering)?;
    }
    Ok(())
}
