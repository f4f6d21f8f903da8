//! Applying commands: where the state changes, and nowhere else.
//!
//! Total and deterministic: what does not fit gives a [`Refusal`] and changes nothing but the memory of the op; the same
//! commands on the same state give the same batches everywhere. An [`ApplyError`] says that this replica cannot go on (its
//! engine failed, its rows contradict each other, or the program is too old); then nothing may be written, and the replica
//! is closed and repaired.

mod account;
mod append;
mod blobs;
mod conditional;
mod copy;
mod deliver;
mod expunge;
mod find;
mod flags;
mod fork_flags;
mod forwarded;
mod group;
mod idempotency;
mod journal_runs;
mod keywords;
mod load;
mod mailboxes;
mod merge;
mod merge_mailboxes;
mod merge_queue;
mod merge_records;
mod merge_replicas;
mod merge_steps;
mod messages;
mod prune;
mod queue;
mod read_cache;
mod records;
pub(crate) mod recovery;
mod refusal_codes;
mod relocation;
mod resync;
mod retention;
pub(crate) mod schedule;
mod special_use;
mod submission;
mod take_over;
#[cfg(test)]
mod tests;
mod threads;
pub(crate) mod tx;
mod uid_jumps;

use std::time::Duration;

use core_types::limits::OP_TIME_STEP_MAX;
use core_types::{Batch, KvError, KvRead, Slot, UnixMillis};

pub use fork_flags::record_merge_bases;
pub use group::FEATURE_LEVEL;
pub use journal_runs::{RunStart, begin_run};
pub use recovery::{RecoveryCause, recover, recover_from};

use crate::apply::idempotency::Admission;
use crate::apply::read_cache::ReadCache;
use crate::apply::tx::{Halt, Tx, refuse};
use crate::command::{Command, MailboxOp, Op};
use crate::outcome::{Effect, Outcome, Refusal};
use crate::overlay::Overlay;
use crate::ranges::Resolved;
use crate::rows::{GroupMetaRow, QueueEntry};
use crate::store::{self, ReadError};
use crate::{digest, directory, keys, lanes};

/// Which state machine a group runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineKind {
    /// Accounts' mailboxes and the queue.
    Mailbox,
    /// The cluster-wide directory.
    Directory,
}

/// What came of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// What to write. Empty when the command was a repetition.
    pub batch: Batch,
    /// For the command's maker.
    pub outcome: Outcome,
    /// For those who watch. Not part of the state; a repetition has none.
    pub effects: Vec<Effect>,
}

/// Why this replica cannot apply a command. Nothing may be written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ApplyError {
    /// The engine failed.
    #[error(transparent)]
    Kv(#[from] KvError),
    /// Rows do not decode or contradict each other.
    #[error("state damaged: {0}")]
    Corrupt(String),
    /// The log asks for something that this program does not know: it is too old.
    #[error("unknown op: {0}")]
    UnknownOp(String),
}

impl From<ReadError> for ApplyError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Kv(error) => Self::Kv(error),
            ReadError::Corrupt(what) => Self::Corrupt(what),
        }
    }
}

/// Applies a command to the state that `view` shows, which is the group's logical keys only.
///
/// # Errors
/// [`ApplyError`].
pub fn apply(view: &dyn KvRead, kind: MachineKind, command: &Command) -> Result<Applied, ApplyError> {
    apply_as(view, kind, Side::Trunk, command)
}

/// Applies a command to an island of a mailbox group. Numbers come from the lanes of `slot`, and the state records what
/// [`crate::island::account_changes`] needs. Ops that need a quorum are refused (I19).
///
/// # Errors
/// [`ApplyError`].
pub fn apply_on_island(view: &dyn KvRead, slot: Slot, command: &Command) -> Result<Applied, ApplyError> {
    let is_sole = true;
    on_island(view, Side::Island { slot, is_sole }, command)
}

/// Like [`apply_on_island`], for a command that the trunk may apply too, because it was proposed to the quorum first.
/// The queue entries that it creates are shared.
///
/// # Errors
/// [`ApplyError`].
pub fn apply_shared_on_island(view: &dyn KvRead, slot: Slot, command: &Command) -> Result<Applied, ApplyError> {
    let is_sole = false;
    on_island(view, Side::Island { slot, is_sole }, command)
}

/// Applies a command from the uncommitted tail of the log to a new island. `None` if it shows only after the merge.
///
/// # Errors
/// [`ApplyError`].
pub fn replay_on_island(view: &dyn KvRead, slot: Slot, command: &Command) -> Result<Option<Applied>, ApplyError> {
    let properties = command.op.properties();
    if properties.allowed_on_island || properties.brings_account || properties.replayed_on_island {
        return on_island(view, Side::Replay(slot), command).map(Some);
    }
    // A later `Submit` of the tail must find the count that it finds on the trunk.
    let is_count = matches!(command.op, Op::Mailbox(MailboxOp::CountRecipients { .. }));
    if is_count && crate::group::Reader::new(view).feature_level()? >= core_types::feature_level::SUBMIT {
        return apply_tail(view, MachineKind::Mailbox, slot, command).map(Some);
    }
    Ok(None)
}

fn on_island(view: &dyn KvRead, side: Side, command: &Command) -> Result<Applied, ApplyError> {
    // Only a quorum creates accounts or moves them in. An island that finds such an op in the log's tail applies it as
    // the trunk does, so that both assign the same numbers.
    let is_account = command.op.properties().brings_account;
    let side = if is_account { Side::Trunk } else { side };
    apply_as(view, MachineKind::Mailbox, side, command)
}

/// Applies a command from the log's tail of a replica whose quorum is lost for good.
///
/// The command was acknowledged or could have been, so it is applied even if it needs a quorum. Numbers come from the
/// replica's slot, because the lost nodes may have assigned the trunk's numbers to other mail.
///
/// # Errors
/// [`ApplyError`].
pub fn apply_tail(view: &dyn KvRead, kind: MachineKind, slot: Slot, command: &Command) -> Result<Applied, ApplyError> {
    let is_account = matches!(&command.op, Op::Mailbox(MailboxOp::CreateAccount { .. }));
    let is_trunk = is_account || kind == MachineKind::Directory;
    let side = if is_trunk { Side::Trunk } else { Side::Tail(slot) };
    apply_as(view, kind, side, command)
}

/// The side on which a command is applied.
#[derive(Clone, Copy)]
enum Side {
    /// The quorum's history.
    Trunk,
    /// A replica in survivor mode.
    Island {
        slot: Slot,
        /// The command was never proposed to the quorum.
        is_sole: bool,
    },
    /// An island that applies the tail of its log.
    Replay(Slot),
    /// A replica that applies the tail of its log after its quorum is lost for good.
    Tail(Slot),
}

fn apply_as(view: &dyn KvRead, kind: MachineKind, side: Side, command: &Command) -> Result<Applied, ApplyError> {
    let view = &ReadCache::new(view);
    let mut state = Overlay::new(view);
    let mut meta: GroupMetaRow = store::load(view, &keys::meta())?.unwrap_or_default();
    let time = op_time(meta.time, command.time);
    let level = meta.feature_level.max(1);
    let op_digest = match idempotency::admit(&mut state, command, time)? {
        Admission::New(digest) => digest,
        Admission::Known(mut outcome) => {
            refusal_codes::restore_texts(&mut outcome, || {
                let base = Resolved::at_level(view, level);
                let (mut tx, may_decide) = begin(&base, side, level, time, command);
                match run(&mut tx, kind, may_decide, &command.op) {
                    Ok(outcome) => Some(outcome),
                    Err(Halt::Refused(refusal)) => Some(Outcome::Refused(refusal)),
                    Err(Halt::Failed(_)) => None,
                }
            });
            return Ok(Applied {
                batch: Batch::default(),
                outcome,
                effects: Vec::new(),
            });
        }
        Admission::Full(refusal) => {
            return finish(view, state, Outcome::Refused(refusal), Vec::new(), None);
        }
    };
    debug_assert!(meta.time <= Some(time), "I36: op time never goes back");
    meta.time = Some(time);
    state.put(keys::meta(), tx::encoded(&meta)?);

    let base = Resolved::at_level(&state, level);
    let (mut tx, may_decide) = begin(&base, side, level, time, command);
    let tx_level = tx.level;
    let (outcome, changed) = match run(&mut tx, kind, may_decide, &command.op) {
        Ok(outcome) => (outcome, Some((tx.message_sums, tx.finish()?))),
        Err(Halt::Refused(refusal)) => (Outcome::Refused(refusal), None),
        Err(Halt::Failed(error)) => return Err(error),
    };
    debug_assert!(
        may_decide || changed.is_none() || !matches!(command.op, Op::Directory(_)),
        "I19: an island accepts no directory change"
    );
    let (mut effects, mut message_sums) = (Vec::new(), None);
    if let Some((sums, (batch, caused))) = changed {
        state.append(batch);
        (effects, message_sums) = (caused, sums);
    }
    let stored = refusal_codes::stored_form(&outcome, tx_level);
    idempotency::remember(&mut state, command.op_id, op_digest, stored)?;
    finish(view, state, outcome, effects, message_sums)
}

/// Starts a command's transaction. Also returns whether this side may run ops that need a quorum.
fn begin<'a>(view: &'a Resolved<'a>, side: Side, level: u32, time: UnixMillis, command: &Command) -> (Tx<'a>, bool) {
    let (slot, may_decide) = match side {
        Side::Trunk => (lanes::TRUNK, true),
        Side::Island { slot, .. } | Side::Replay(slot) => (slot, false),
        Side::Tail(slot) => (slot, true),
    };
    let mut tx = Tx::new(view, slot, time, command.time);
    tx.level = level;
    tx.op_id = command.op_id;
    tx.is_from_tail = matches!(side, Side::Replay(_) | Side::Tail(_));
    tx.shared = matches!(side, Side::Replay(_)).then_some(command.op_id);
    if let Side::Island { is_sole, .. } = side {
        (tx.is_sole, tx.shared) = (is_sole, (!is_sole).then_some(command.op_id));
    }
    (tx, may_decide)
}

/// The group's time after an op: never back, and never far ahead at once, so that one wrong clock cannot end all memories.
fn op_time(previous: Option<UnixMillis>, claimed: UnixMillis) -> UnixMillis {
    match previous {
        Some(previous) => previous.max(claimed.min(previous.saturating_add(millis(OP_TIME_STEP_MAX)))),
        None => claimed,
    }
}

fn run(tx: &mut Tx<'_>, kind: MachineKind, may_decide: bool, op: &Op) -> Result<Outcome, Halt> {
    let properties = op.properties();
    let is_replayed = properties.replayed_on_island && tx.shared.is_some();
    if !may_decide && !properties.allowed_on_island && !is_replayed {
        return refuse(Refusal::NeedsMajority);
    }
    match (kind, op) {
        (_, Op::Group(op)) => group::apply(tx, op),
        (MachineKind::Mailbox, Op::Mailbox(op)) => apply_mailbox_op(tx, op),
        (MachineKind::Directory, Op::Directory(op)) => directory::apply::apply(tx, op),
        (MachineKind::Mailbox, Op::Directory(_)) => {
            refuse(Refusal::Invalid("a directory op in a mailbox group".into()))
        }
        (MachineKind::Directory, Op::Mailbox(_)) => {
            refuse(Refusal::Invalid("a mailbox op in the directory group".into()))
        }
    }
}

fn apply_mailbox_op(tx: &mut Tx<'_>, op: &MailboxOp) -> Result<Outcome, Halt> {
    match op {
        MailboxOp::CreateAccount {
            account,
            inbox,
            mailboxes,
            quota_bytes,
        } => account::create(tx, *account, *inbox, mailboxes, *quota_bytes),
        MailboxOp::RemoveAccount { account } => account::remove(tx, *account),
        MailboxOp::SetQuota { account, quota_bytes } => account::set_quota(tx, *account, *quota_bytes),
        MailboxOp::Deliver(delivery) => deliver::apply(tx, delivery, &[]),
        MailboxOp::DeliverNamed(delivery, name) => deliver::apply_named(tx, delivery, name),
        MailboxOp::Submit(submit) => submission::submit(tx, submit),
        MailboxOp::DeliverAddressed { delivery, addresses } => deliver::apply(tx, delivery, addresses),
        MailboxOp::Append(append) => append::apply(tx, append),
        MailboxOp::LinkThreads(backfill) => threads::backfill(tx, backfill),
        MailboxOp::SetSpecialUse(account, mailbox, new) => special_use::apply(tx, *account, *mailbox, *new),
        MailboxOp::Load(load) => load::apply(tx, load),
        MailboxOp::StoreFlags {
            account,
            mailbox,
            messages,
            change,
            flags,
            unchanged_since,
        } => flags::apply(tx, *account, *mailbox, messages, *change, flags, *unchanged_since),
        MailboxOp::Copy {
            account,
            from,
            to,
            messages,
            seed,
        } => copy::apply_copy(tx, *account, (*from, *to), messages, seed),
        MailboxOp::Move {
            account,
            from,
            to,
            messages,
        } => copy::apply_move(tx, *account, (*from, *to), messages),
        MailboxOp::Expunge {
            account,
            mailbox,
            messages,
            only_deleted,
        } => expunge::apply(tx, *account, *mailbox, messages, *only_deleted),
        MailboxOp::CreateMailbox {
            account,
            name,
            guid,
            special_use,
        } => mailboxes::apply_create(tx, *account, name, *guid, *special_use),
        MailboxOp::DeleteMailbox { account, mailbox } => mailboxes::apply_delete(tx, *account, *mailbox),
        MailboxOp::DeleteNamed { account, mailbox, name } => {
            mailboxes::check_name(tx, *account, *mailbox, name)?;
            mailboxes::apply_delete(tx, *account, *mailbox)
        }
        MailboxOp::DeleteEmpty { account, mailbox } => mailboxes::apply_delete_empty(tx, *account, *mailbox),
        MailboxOp::Conditional(conditional) => conditional::apply(tx, conditional),
        MailboxOp::RenameNamed {
            account,
            mailbox,
            name,
            to,
            new_guid,
        } => {
            mailboxes::check_name(tx, *account, *mailbox, name)?;
            mailboxes::apply_rename(tx, *account, *mailbox, to, *new_guid)
        }
        MailboxOp::RenameMailbox {
            account,
            mailbox,
            to,
            new_guid,
        } => mailboxes::apply_rename(tx, *account, *mailbox, to, *new_guid),
        MailboxOp::Subscribe {
            account,
            name,
            subscribed,
        } => account::subscribe(tx, *account, name, *subscribed),
        MailboxOp::Enqueue(entry) => queue::enqueue_all(tx, &[QueueEntry::from(entry.as_ref().clone())]),
        MailboxOp::EnqueueAll(entries) => queue::enqueue_all(tx, entries),
        MailboxOp::EnqueueShared(entries) => {
            tx.is_sole = false;
            queue::enqueue_all(tx, entries)
        }
        MailboxOp::AttemptStarted { entry, node, deadline } => queue::attempt_started(tx, *entry, *node, *deadline),
        MailboxOp::AttemptFinished {
            entry,
            results,
            next_attempt,
        } => queue::attempt_finished(tx, *entry, results, *next_attempt),
        MailboxOp::Postpone {
            entries,
            reason,
            next_attempt,
        } => queue::postpone(tx, entries, reason, *next_attempt),
        MailboxOp::AbandonAttempts { node, entries } => queue::abandon_attempts(tx, *node, entries),
        MailboxOp::RenewAttempts {
            node,
            entries,
            deadline,
        } => queue::renew_attempts(tx, *node, entries, *deadline),
        MailboxOp::DelayTold { entry } => queue::delay_told(tx, *entry),
        MailboxOp::QueueControl { entry, action } => queue::control(tx, *entry, *action),
        MailboxOp::ControlHeld { entry, action, reason } => queue::control_held(tx, *entry, *action, reason),
        MailboxOp::Prune { limit } => prune::apply(tx, *limit),
        MailboxOp::Retention(op) => retention::apply(tx, op),
        MailboxOp::CountRecipients {
            account,
            recipients,
            limit,
        } => submission::count(tx, *account, *recipients, *limit),
        MailboxOp::Show { mailboxes } => merge::show(tx, mailboxes),
        MailboxOp::StageIsland {
            island,
            account,
            piece,
            data,
        } => merge::stage(tx, *island, *account, *piece, data),
        MailboxOp::MergeIsland {
            island,
            account,
            pieces,
            revision,
        } => merge::apply(tx, *island, *account, *pieces, *revision),
        MailboxOp::ClaimIsland(island, history) => journal_runs::claim(tx, *island, history),
        MailboxOp::JumpUids(account, mailbox) => uid_jumps::jump_now(tx, *account, *mailbox),
        MailboxOp::MergeStep(step) => merge_steps::apply(tx, step),
        MailboxOp::ShareQueue => merge_queue::share(tx),
        MailboxOp::MergeQueue { island, part } => merge_queue::apply(tx, *island, part),
        MailboxOp::Relocate(step) => relocation::apply(tx, step),
        MailboxOp::TakeOver { island, revision } => take_over::apply(tx, island, *revision),
        MailboxOp::ChangeRecords(batch) => records::apply(tx, batch),
        MailboxOp::DropKeywords {
            account,
            mailbox,
            keywords,
            since,
        } => keywords::apply_drop(tx, *account, *mailbox, keywords, *since),
    }
}

fn finish(
    view: &dyn KvRead,
    state: Overlay<'_>,
    outcome: Outcome,
    mut effects: Vec<Effect>,
    message_sums: Option<digest::MessageSums>,
) -> Result<Applied, ApplyError> {
    let mut batch = state.into_batch();
    let owners = batch.iter().filter_map(|(key, _)| keys::directory_owner(key));
    effects.extend(owners.map(Effect::DirectoryAccount));
    if !batch.is_empty() {
        digest::update(view, &mut batch, message_sums)?;
    }
    Ok(Applied {
        batch,
        outcome,
        effects,
    })
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
