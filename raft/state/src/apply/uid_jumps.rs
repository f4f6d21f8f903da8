//! UID jumps over an island that may never be merged.
//!
//! An island assigns UIDs above the trunk's. If its survivor is lost, a client that asks only for higher UIDs would
//! miss the trunk's new mail (U2; RFC 9051 2.3.1.1). So the group records each voter that it goes on without, and a
//! mailbox jumps when it next gets a message. An absence that ends before then costs the mailbox nothing.
//!
//! A jump is counted in rounds. A round has one block of each lane, so an island uses one for every 4,096 messages in
//! a mailbox. The UID space has 32,768 rounds.
//!
//! A disk that goes back forgets the UIDs that it has assigned, and its node may then make the same jump again. So a
//! jump lands at a place that depends on the absent voter, and a survivor leaves out some UIDs by the clock (U1).
//!
//! Not here: deciding that a voter is absent (`raft::survivor`).

use core_types::{AccountId, MailboxGuid, NodeId, Slot, Uid, feature_level};

use crate::apply::tx::{Halt, Tx};
use crate::group::Reader;
use crate::outcome::Outcome;
use crate::rows::{AbsenceCounts, AbsencesRow};
use crate::{keys, lanes};

/// The jump of an island while another voter is absent.
const ISLAND_ROUNDS: u32 = 1;
/// The jump of the trunk while a voter is absent. That voter's island may have jumped too.
const TRUNK_ROUNDS: u32 = ISLAND_ROUNDS + 1;
/// The jump for a voter that is given up. Reason: a majority that gives up a recovered node must stay well below the
/// 32 rounds by which that node's recovery has jumped (U1).
const GIVEN_UP_ROUNDS: u32 = 6;
/// No jump goes beyond this UID, so that it never makes a mailbox refuse mail. Eight million messages fit above it.
const JUMP_UID_MAX: Uid = Uid(0xF000_0000);
/// A survivor leaves out at least so many UIDs.
const SKIPPED_UIDS_MIN: u32 = 64;
/// The clock adds two UIDs a second to that, modulo this. Reason: a dozen restarts must fit into one block.
const SKIPPED_UIDS_PERIOD: u64 = 512;

/// `ReplicaAbsent`: begins an absence, unless the replica cannot enter survivor mode.
pub(super) fn begin_absence(tx: &mut Tx<'_>, replica: NodeId) -> Result<(), Halt> {
    let reader = Reader::new(tx.view());
    let Some(slot) = reader.slot_of(replica)? else {
        return Ok(());
    };
    if reader.replica(replica)?.caught_up == 0 {
        return Ok(());
    }

    let mut row = reader.absences()?;
    row.landing = landing(slot);
    row.counts.begun = row.counts.begun.saturating_add(1);
    row.open.insert(replica, row.counts.begun);
    Ok(tx.put(keys::absences(), &row)?)
}

/// `ReplicaReturned`: ends an absence, unless a later one has replaced it.
pub(super) fn end_absence(tx: &mut Tx<'_>, replica: NodeId, absence: u64) -> Result<(), Halt> {
    let mut row = Reader::new(tx.view()).absences()?;
    if row.open.get(&replica) == Some(&absence) {
        row.open.remove(&replica);
        tx.put(keys::absences(), &row)?;
    }
    Ok(())
}

/// `ReplicaGivenUp`: ends an absence with a jump that every mailbox has to make.
pub(super) fn give_up(tx: &mut Tx<'_>, replica: NodeId) -> Result<(), Halt> {
    let mut row = Reader::new(tx.view()).absences()?;
    if row.open.remove(&replica).is_some() {
        row.counts.given_up = row.counts.given_up.saturating_add(1);
        tx.put(keys::absences(), &row)?;
    }
    Ok(())
}

/// On an island: makes each mailbox leave out some UIDs at its next message.
pub(super) fn skip_by_clock(tx: &mut Tx<'_>) -> Result<(), Halt> {
    let by_clock = tx.claimed_time.0 / 500 % SKIPPED_UIDS_PERIOD;
    let mut row = Reader::new(tx.view()).absences()?;
    row.counts.skips = row.counts.skips.saturating_add(1);
    row.skipped_uids = SKIPPED_UIDS_MIN + u32::try_from(by_clock).unwrap_or(0);
    Ok(tx.put(keys::absences(), &row)?)
}

/// `JumpUids`: raises UIDNEXT above the UIDs of the absent voters' islands.
pub(super) fn jump_now(tx: &mut Tx<'_>, account: AccountId, mailbox: MailboxGuid) -> Result<Outcome, Halt> {
    tx.account(account)?;
    let uid_next = tx.mailbox(account, mailbox)?.uid_next;
    if let Some(target) = due(tx, mailbox, uid_next)? {
        // Cached views notice the change by its MODSEQ.
        tx.modseq(account, mailbox)?;
        tx.mailbox(account, mailbox)?.uid_next = target;
        mark_current(tx, mailbox)?;
    }
    Ok(Outcome::Done)
}

/// The UID from which a mailbox continues if a jump is due. The caller then calls [`mark_current`].
pub(super) fn due(tx: &Tx<'_>, mailbox: MailboxGuid, uid_next: Uid) -> Result<Option<Uid>, Halt> {
    let Some(absences) = absences(tx)? else {
        return Ok(None);
    };
    let passed: AbsenceCounts = tx.load(&keys::uid_jump(mailbox))?.unwrap_or_default();

    let given_up = absences.counts.given_up.saturating_sub(passed.given_up);
    let mut rounds = given_up.saturating_mul(GIVEN_UP_ROUNDS);
    if absences.open.values().any(|absence| *absence > passed.begun) {
        let is_trunk = tx.slot == lanes::TRUNK;
        rounds = rounds.saturating_add(if is_trunk { TRUNK_ROUNDS } else { ISLAND_ROUNDS });
    }
    let is_skip_due = absences.counts.skips > passed.skips;
    if rounds == 0 && !is_skip_due {
        return Ok(None);
    }

    let mut target = uid_next;
    if rounds > 0 {
        let block = lanes::after_rounds(target, rounds).unwrap_or(JUMP_UID_MAX);
        target = Uid(block.0.saturating_add(absences.landing));
    }
    if is_skip_due {
        let own = lanes::next_uid(tx.slot, target).unwrap_or(JUMP_UID_MAX);
        target = Uid(own.0.saturating_add(absences.skipped_uids));
    }
    Ok(Some(target.min(JUMP_UID_MAX).max(uid_next)))
}

/// Spreads the slots over a block. With their bits reversed, the first five lie at least 512 UIDs apart.
fn landing(slot: Slot) -> u32 {
    u32::from(slot.0.reverse_bits()) * (lanes::BLOCK_UIDS / 256)
}

/// Records that a mailbox has no jump left to make: it has made it, or it is new in this group.
pub(super) fn mark_current(tx: &mut Tx<'_>, mailbox: MailboxGuid) -> Result<(), Halt> {
    if let Some(absences) = absences(tx)? {
        tx.put(keys::uid_jump(mailbox), &absences.counts)?;
    }
    Ok(())
}

/// Deletes the row of a mailbox that the group no longer has.
pub(super) fn forget(tx: &mut Tx<'_>, mailbox: MailboxGuid) {
    if tx.level >= feature_level::UID_JUMPS {
        tx.delete(keys::uid_jump(mailbox));
    }
}

/// `None` if no voter was ever absent.
fn absences(tx: &Tx<'_>) -> Result<Option<AbsencesRow>, Halt> {
    if tx.level < feature_level::UID_JUMPS {
        return Ok(None);
    }
    Ok(tx.load(&keys::absences())?)
}
