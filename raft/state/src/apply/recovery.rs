//! The state with which a group begins another life, when its majority was lost for good and one replica is left.
//!
//! Nobody knows what the lost ones gave and told since they were heard last. So every mailbox goes on far above: UIDs and MODSEQs
//! jump by more than they can have come to meanwhile, and by another distance for each slot, so that two nodes that recover one group
//! without knowing of each other do not give one number either. What came to the replica while it was alone gets a new UID up there:
//! whoever looked at the lost ones last may have been told of more than the old one. What the lost ones hand in gets new UIDs as well,
//! since the numbers here have passed theirs.
//!
//! Not here: finding out that the majority is lost; the log of the new life; what others hand in ([`crate::recovery`]).

use std::collections::BTreeMap;

use core_types::{
    AccountId, Batch, GroupId, Incarnation, KvRead, MailboxGuid, ModSeq, NodeId, Slot, Uid, UidValidity, UnixMillis,
};

use crate::apply::messages::{self, Entering};
use crate::apply::tx::{Halt, Tx};
use crate::apply::{ApplyError, MachineKind, millis, records, relocation};
use crate::island::{ForkMailbox, NoteRow};
use crate::keys::{self, Space};
use crate::ranges::Resolved;
use crate::rows::{
    AccountRow, ClusterRow, DeletedMailboxRow, GroupRow, MailboxRow, MessageRow, Prunable, RecoveredGroupRow,
    RecoveredRow, RecoveryRow, ReplicaRow,
};
use crate::{digest, directory, group, lanes, store};

/// UIDs that the lost ones cannot have given meanwhile. Reason: as many as 131,072 messages in one mailbox; there is room for a
/// thousand such jumps.
pub(super) const UIDS: u32 = 1 << 22;
/// MODSEQs, the same. More than any island's lift.
pub(super) const MOD_SEQS: u64 = 1 << 42;
/// UIDVALIDITYs, the same: an account makes few mailboxes at once.
pub(super) const UID_VALIDITIES: u32 = 32 * 1024;
/// Jumps of a replica that has no slot.
const SLOTLESS: u32 = core_types::limits::SLOTS_MAX as u32 + 1;
/// Node ids, the same: the lost nodes cannot have admitted so many meanwhile.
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

/// What changes of a group's state when its life `begun` begins as `row` says. `view` shows the state of the replica that is left,
/// with the changes of its island if it went on alone.
///
/// # Errors
/// [`ApplyError`] when the state is damaged.
pub fn recover(
    view: &dyn KvRead,
    kind: MachineKind,
    begun: Incarnation,
    row: &RecoveryRow,
) -> Result<Batch, ApplyError> {
    recover_from(RecoveryCause::QuorumLost, view, kind, begun, row)
}

/// [`recover`] for either cause.
///
/// # Errors
/// [`ApplyError`] when the state is damaged.
pub fn recover_from(
    cause: RecoveryCause,
    view: &dyn KvRead,
    kind: MachineKind,
    begun: Incarnation,
    row: &RecoveryRow,
) -> Result<Batch, ApplyError> {
    transact(view, row, |tx| change(tx, cause, kind, begun, row))
}

/// Runs one step of a recovery, and returns its changes with the new digest.
pub(super) fn transact(
    view: &dyn KvRead,
    row: &RecoveryRow,
    step: impl FnOnce(&mut Tx<'_>) -> Result<(), Halt>,
) -> Result<Batch, ApplyError> {
    let time = group::Reader::new(view).time()?.unwrap_or(row.time);
    let base = Resolved::new(view);
    let mut tx = Tx::new(&base, lanes::TRUNK, time, row.time);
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
        // The others have to catch up with this life first.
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

/// The nodes are the same, and the directory's group has one voter. What else there is is for its new leader to decide.
fn directory(tx: &mut Tx<'_>, begun: Incarnation, row: &RecoveryRow) -> Result<(), Halt> {
    if let Some(cluster) = tx.load::<ClusterRow>(&keys::cluster())? {
        let next_node = NodeId(cluster.next_node.0.saturating_add(NODES));
        tx.put(keys::cluster(), &ClusterRow { next_node, ..cluster })?;
    }
    note_group(tx, GroupId::DIRECTORY, begun, row.ended, row.by, row.applied)
}

/// Writes down that a group was recovered, and that the node which did it is its only voter.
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
    let notes = take_notes(tx, recovery)?;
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
        // What is left of an account that has gone to another group is nobody's.
        if notes.contains_key(&row.guid) && tx.exists(&keys::account(row.account))? {
            give_new_uids(tx, &row, fork.as_ref().map_or(Uid(0), |fork| fork.uid_next))?;
        }
        let highest_modseq = tx.mailbox(row.account, row.guid)?.highest_modseq;
        let recovered = RecoveredRow { fork, highest_modseq };
        tx.put(keys::recovered(row.guid, recovery.ended), &recovered)?;
    }
    // Others may know mailboxes still that were deleted here.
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

/// What the island noted is taken out: it is the trunk now, and nobody may merge it once more.
fn take_notes(tx: &mut Tx<'_>, recovery: &RecoveryRow) -> Result<BTreeMap<MailboxGuid, NoteRow>, Halt> {
    let mut notes = BTreeMap::new();
    store::scan(
        tx.view(),
        &Space::IslandMailbox.range(&[]),
        &mut |key, note: NoteRow| {
            notes.insert(MailboxGuid(store::part(key, 17)?), note);
            Ok(true)
        },
    )?;
    for space in [Space::IslandMailbox, Space::IslandSpecialUse] {
        for key in store::keys(tx.view(), &space.range(&[]), usize::MAX)? {
            tx.delete(key);
        }
    }
    let due = tx.time.saturating_add(millis(core_types::limits::DELIVERY_MEMORY));
    for key in store::keys(tx.view(), &Space::IslandQueue.range(&[]), usize::MAX)? {
        tx.delete(key);
    }
    if let Some(island) = recovery.island {
        tx.put(keys::merged_queue(&island), &u64::MAX)?;
        tx.prune_at(due, Prunable::MergedQueue(island))?;
    }
    for key in store::keys(tx.view(), &Space::IslandAccount.range(&[]), usize::MAX)? {
        let account = AccountId(store::part(&key, 1)?);
        tx.delete(key);
        if let Some(island) = recovery.island {
            tx.put(keys::merged(&island, account), &u64::MAX)?;
            tx.prune_at(due, Prunable::Merged(island, account))?;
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

/// Puts the numbers of a mailbox that this life did not know above whatever those that were lost may have given.
pub(crate) fn raise_unknown(tx: &Tx<'_>, row: &mut MailboxRow) -> Result<(), Halt> {
    let reader = group::Reader::new(tx.view());
    if let Some((_, last)) = reader.recoveries()?.last() {
        raise(row, jump_multiplier(&reader.slots()?, last.by));
    }
    Ok(())
}

/// How many times the distance a node jumps.
fn jump_multiplier(slots: &[(Slot, NodeId)], by: NodeId) -> u32 {
    let slot = slots.iter().find(|(_, replica)| *replica == by);
    slot.map_or(SLOTLESS, |(slot, _)| u32::from(slot.0))
}

fn raise(row: &mut MailboxRow, jump_multiplier: u32) {
    let above = Uid(row.uid_next.0.saturating_add(UIDS.saturating_mul(jump_multiplier)));
    row.uid_next = lanes::next_block(above).unwrap_or(above);
    let highest_modseq = row.highest_modseq.0;
    row.highest_modseq = ModSeq(highest_modseq.saturating_add(MOD_SEQS.saturating_mul(jump_multiplier.into())));
    // Of what vanished elsewhere nothing is known: whoever asks for changes compares everything once.
    row.forgotten_modseq = row.highest_modseq;
}

/// Adds one UID of the trunk for each second, so that two restores of one image continue at different numbers.
fn raise_by_clock(row: &mut MailboxRow, clock: UnixMillis) {
    let count = u32::try_from(clock.0 / 1000 % CLOCK_PERIOD_SECONDS).unwrap_or(0);
    row.uid_next = Uid(row.uid_next.0.saturating_add(lanes::span(count)));
    row.highest_modseq = ModSeq(row.highest_modseq.0.saturating_add(clock.0));
    row.forgotten_modseq = row.highest_modseq;
}

/// Messages that came after the others were heard last, from this UID on.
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
