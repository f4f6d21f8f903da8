//! One island: the state of a group as its survivor goes on with it, from where it left the trunk.
//!
//! What the trunk had stands in the index, pinned; what is different is in the journal and in [`Changes`].
//!
//! Not here: when an island begins and ends; what its ops do (`state`).

mod turns;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::{ISLAND_BYTES_MAX, ISLAND_MEMORY_BYTES_MAX};
use core_types::{
    AccountId, BlockingPool, Disk, DiskError, DiskErrorKind, KvError, KvRead, MailboxGuid, NodeId, QueueId, UnixMillis,
    feature_level,
};
use parking_lot::{Mutex, MutexGuard};
use state::change_count::ChangeCount;
use state::island::{self, IslandId, Part, QueuePart};
use state::{
    Applied, ApplyError, Command, Effect, MailboxOp, MergeCounts, Op, Outcome, ReadError, apply_on_island,
    apply_on_island_too,
};
use tokio::sync::watch;
use tokio::time::Instant;

use super::changes::{Changes, Scratch};
use super::exposure::{Exposure, ExposureCheck, Unrecorded};
use super::journal::{Durable, Header, Journal, Record, Replay, Row};
use super::shipping::JournalShipper;
use crate::blocking;
use crate::generation::{GroupRows, Pin};
use crate::replica::Failed;
use consensus::ReadFn;
use turns::Turns;

/// Why an op was not done on an island.
#[derive(Debug, thiserror::Error)]
pub enum IslandError {
    /// What it did is being merged.
    #[error("this node's survivor-mode changes are being merged")]
    Sealed,
    /// It could not be noted that somebody is told of a mailbox.
    #[error("cannot record what was exposed to the client: {0}")]
    NotShown(String),
    /// It holds as much as it may.
    #[error("the limit on survivor-mode changes is reached")]
    Full,
    /// The state failed.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// It could not be written down.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// It is done here, and not durable yet: it may be there after a restart, or not.
    #[error("the outcome is unknown: {0}")]
    NotDurable(DiskError),
}

/// Where the trunk was left.
enum Fork {
    /// Its whole state.
    Pinned(Pin),
    /// Where the index has it no more, or never had: only what the island changed. Enough to hand it in.
    Touched(Changes),
}

pub(crate) struct Island {
    pub(crate) header: Header,
    fork: Fork,
    state: Mutex<State>,
    journal: Arc<Journal>,
    pool: Arc<dyn BlockingPool>,
    /// Who else has what is in the journal.
    pub(super) shipper: JournalShipper,
    own: OwnOpFactory,
    /// To be told why the node must stop.
    node: Failed,
    /// Octets of changed rows that are held.
    bytes_max: u64,
}

/// Makes a command of an op of the node itself.
pub(crate) type OwnOpFactory = Arc<dyn Fn(MailboxOp) -> Option<Command> + Send + Sync>;

/// What an island needs of its node.
pub(crate) type IslandContext = (OwnOpFactory, Failed, Arc<Scratch>);

struct State {
    /// When this process last met the others, or began to do without them.
    since: Instant,
    /// When the island began, by the time of its group.
    begun: Option<UnixMillis>,
    /// How many accounts are merged, and of how many; while that is done.
    merge_progress: Option<(u64, u64)>,
    /// What that came to.
    counts: MergeCounts,
    changes: Changes,
    /// Of which mailboxes it is noted that somebody was told.
    shown: Exposure,
    turns: Turns,
    ops: u64,
    writes: ChangeCount,
    revisions: Revisions,
    is_sealed: bool,
    /// Since when the others have been there, and are handed what it did.
    quorum_since: Option<Instant>,
    /// Accounts that the group may have merged.
    submitted: BTreeSet<AccountId>,
    /// An earlier process may have handed in any of them.
    is_loaded_during_merge: bool,
}

/// The last ops that changed what is handed in: as long as they are the same, it is merged once.
#[derive(Clone, Copy, Debug, Default)]
struct Revisions {
    accounts: u64,
    queue: u64,
}

impl Default for State {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            begun: None,
            merge_progress: None,
            counts: MergeCounts::default(),
            changes: Changes::default(),
            shown: Exposure::default(),
            turns: Turns::default(),
            ops: 0,
            writes: ChangeCount::default(),
            revisions: Revisions::default(),
            is_sealed: false,
            quorum_since: None,
            submitted: BTreeSet::new(),
            is_loaded_during_merge: false,
        }
    }
}

/// Who else may carry out a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    /// Nobody.
    Sole,
    /// The others, who were asked first, or may be told of it.
    Shared,
    /// Nobody: it is the island's own last word before it is merged, when it takes nothing else any more.
    BeforeMerge,
}

impl Island {
    /// Begins an island at a pinned state, with what was done by others from there on. Makes disk calls.
    pub(crate) fn begin(
        disk: &dyn Disk,
        pool: Arc<dyn BlockingPool>,
        header: Header,
        (fork, now): (Pin, UnixMillis),
        records: &[Record],
        (own, node, scratch): IslandContext,
    ) -> Result<Self, DiskError> {
        let journal = Journal::create(disk, Arc::clone(&pool), &header, records)?;
        let mut state = State {
            begun: Some(now),
            changes: scratch.changes(),
            ..State::default()
        };
        for record in records {
            state.writes.add(record.keys());
            for row in &record.rows {
                state.set_row(&row.key, row.after.as_deref().map(Vec::as_slice));
            }
            state.ops += 1;
        }
        Ok(Self {
            header,
            fork: Fork::Pinned(fork),
            state: Mutex::new(state),
            journal: Arc::new(journal),
            pool,
            shipper: JournalShipper::default(),
            own,
            node,
            bytes_max: ISLAND_BYTES_MAX,
        })
    }

    /// An island that an earlier process began; `None` when nothing was ever acknowledged on it. With a pin of its
    /// fork point it can go on. Makes disk calls.
    pub(crate) fn resume(
        disk: &dyn Disk,
        pool: Arc<dyn BlockingPool>,
        path: &str,
        fork: Option<Pin>,
        (own, node, scratch): IslandContext,
    ) -> Result<Option<Self>, DiskError> {
        let mut state = State {
            changes: scratch.changes(),
            ..State::default()
        };
        let mut before = scratch.changes();
        let opened = Journal::open(disk, Arc::clone(&pool), path, &mut |record| {
            state.writes.add(record.keys());
            for Row {
                key,
                before: old,
                after,
            } in record.rows
            {
                if let (None, Some(Some(old))) = (&fork, old) {
                    before.set(&key, Some(old.as_slice()));
                }
                state.set_row(&key, after.as_deref().map(Vec::as_slice));
            }
            state.begun = state.begun.or_else(|| time_of(&state.changes));
            state.ops += 1;
        })?;
        let Some((journal, header)) = opened else {
            return Ok(None);
        };
        let fork = fork.map_or_else(|| Fork::Touched(before), Fork::Pinned);
        Ok(Some(Self {
            header,
            fork,
            state: Mutex::new(state),
            journal: Arc::new(journal),
            pool,
            shipper: JournalShipper::default(),
            own,
            node,
            bytes_max: ISLAND_BYTES_MAX,
        }))
    }

    /// Whether the group's whole state can be shown.
    pub(crate) fn can_serve(&self) -> bool {
        matches!(self.fork, Fork::Pinned(_))
    }

    /// Takes no more changes, or does again.
    pub(crate) fn seal(&self, is_sealed: bool) {
        let mut state = self.locked();
        state.is_sealed = is_sealed;
        state.turns.is_open = false;
    }

    /// Takes changes again, after a merge that did not come to its end.
    pub(super) async fn reopen(&self) {
        let shown = {
            let mut state = self.locked();
            state.is_sealed = false;
            state.quorum_since = None;
            state.merge_progress = None;
            state.is_loaded_during_merge = false;
            state.turns = Turns::default();
            if std::mem::take(&mut state.submitted).is_empty() {
                return;
            }
            state.shown.take()
        };
        // Whoever looks from now on, here or at a node that follows, may have seen the merged trunk: there has to be another merge. Where that
        // cannot be noted now, it is with the next look here.
        if !shown.is_empty() {
            let _ = self.show(shown).await;
        }
    }

    /// The others were back before this process began: it waits for its merge, or until it is alone again.
    pub(super) fn mark_loaded_during_merge(&self) {
        let mut state = self.locked();
        state.is_loaded_during_merge = true;
        state.is_sealed = true;
        state.quorum_since = Some(Instant::now());
    }

    /// The others are there, or have gone again.
    pub(super) fn set_has_quorum(&self, has_quorum: bool) {
        let mut state = self.locked();
        state.quorum_since = has_quorum.then(|| state.quorum_since.unwrap_or_else(Instant::now));
    }

    /// Whether the group may have merged some of it already.
    pub(super) fn is_submitted(&self) -> bool {
        !self.locked().submitted.is_empty()
    }

    /// From now on the group may have merged this account.
    pub(super) fn mark_submitted(&self, account: AccountId) {
        self.locked().submitted.insert(account);
    }

    /// For how much longer nobody is shown an account while the island is merged. One that others may be shown as it is merged is held until the
    /// merge is over or the island goes on; any other until `awaited` is over, and only while there are others.
    pub(super) fn read_delay(&self, account: AccountId, awaited: Duration) -> Duration {
        let state = self.locked();
        let may_be_merged = state.is_loaded_during_merge || state.submitted.contains(&account);
        match state.quorum_since {
            // Without its fork point it does not go on: there is nothing to wait for.
            None if !may_be_merged || !self.can_serve() => Duration::ZERO,
            Some(_) if !may_be_merged && state.turns.is_open => Duration::ZERO,
            Some(since) if !may_be_merged => awaited.saturating_sub(since.elapsed()),
            _ => Duration::MAX,
        }
    }

    /// Whether other nodes may show a part of it as merged.
    pub(super) fn may_be_partly_merged(&self) -> bool {
        let state = self.locked();
        state.is_loaded_during_merge || !state.submitted.is_empty()
    }

    /// Takes no more changes for good; on return those that it took are in its journal, as far as they ever will be.
    pub(crate) async fn end(&self) {
        self.seal(true);
        // An error was told to who asked for the change.
        let _ = self.flush().await;
    }

    /// Returns when all that it did is durable. Before that nothing of it may be merged: a journal that is found with less would
    /// count its next changes as those that the group knows already.
    pub(crate) async fn flush(&self) -> Result<(), IslandError> {
        self.wait_durable(self.journal.appended_count()).await
    }

    async fn wait_durable(&self, count: u64) -> Result<(), IslandError> {
        let written = self.journal.wait(count).await;
        written.map_err(|error| {
            if error.kind != DiskErrorKind::Full {
                self.node.tell(&format!("survivor-mode journal: {error}"));
            }
            IslandError::NotDurable(error)
        })
    }

    pub(super) fn watch_durable(&self) -> watch::Receiver<Durable> {
        self.journal.watch_durable()
    }

    /// How many octets of its journal are durable.
    pub(super) fn durable_end(&self) -> u64 {
        self.journal.watch_durable().borrow().end
    }

    /// Octets of its journal that are durable.
    pub(super) async fn read_journal(&self, range: Range<u64>) -> Result<Vec<u8>, DiskError> {
        self.journal.read(range).await
    }

    /// Where it left the trunk, and what is different since; `None` when only what it touched is known.
    pub(crate) fn pinned_state(&self) -> Option<(&Pin, Changes)> {
        match &self.fork {
            Fork::Pinned(pin) => Some((pin, self.changes())),
            Fork::Touched(_) => None,
        }
    }

    /// Who is to have the bytes of messages that come here: this node, the first one, and those that copy what it does.
    pub(crate) fn holders(&self) -> Vec<NodeId> {
        let mut holders = vec![self.id().replica];
        holders.extend(self.shipper.in_sync());
        holders
    }

    /// How many ops changed an account or the queue.
    pub(crate) fn writes(&self) -> ChangeCount {
        self.locked().writes
    }

    /// See [`ChangeCount::inherit`].
    pub(super) fn inherit_writes(&self, predecessors: &[ChangeCount]) {
        self.locked().writes.inherit(predecessors);
    }

    /// How many ops there are, including the records of reads.
    pub(crate) fn ops(&self) -> u64 {
        self.locked().ops
    }

    /// The last of them that changed or showed something of an account.
    pub(super) fn account_revision(&self) -> u64 {
        self.locked().revisions.accounts
    }

    /// The last of them that changed the queue.
    pub(super) fn queue_revision(&self) -> u64 {
        self.locked().revisions.queue
    }

    /// Whether they are all in the journal, as far as a crash is concerned.
    pub(crate) fn is_durable(&self) -> bool {
        self.journal.is_durable()
    }

    /// Whether its fork point stands in these rows: a replica that is opened again has others, and does not keep what was pinned.
    pub(crate) fn is_pinned_in(&self, rows: &Arc<GroupRows>) -> bool {
        match &self.fork {
            Fork::Pinned(pin) => pin.is_of(rows),
            Fork::Touched(_) => true,
        }
    }

    /// Since when this process has done without the others.
    pub(crate) fn since(&self) -> Instant {
        self.locked().since
    }

    /// When it began, by the time of its group; also what an earlier process began.
    pub(super) fn begun(&self) -> Option<UnixMillis> {
        self.locked().begun
    }

    /// How many of its accounts are merged, and how many there are; `None` before that has begun.
    pub(super) fn merge_progress(&self) -> Option<(u64, u64)> {
        self.locked().merge_progress
    }

    pub(super) fn set_merge_progress(&self, merged: usize, of: usize) {
        self.locked().merge_progress = Some((merged as u64, of as u64));
    }

    /// Adds what the merge of an account came to.
    pub(super) fn add_merge_counts(&self, counts: &MergeCounts) {
        self.locked().counts.add(counts);
    }

    /// What its merge has come to in this process.
    pub(super) fn merge_counts(&self) -> MergeCounts {
        self.locked().counts
    }

    /// Carries out a command; on return it is durable here, and on others that follow. `is_sole`: the others were not asked for it.
    pub(crate) async fn apply(&self, command: &Command, is_sole: bool) -> Result<(Outcome, Vec<Effect>), IslandError> {
        let sharing = if is_sole { Sharing::Sole } else { Sharing::Shared };
        self.apply_with(sharing, &|| Some(command.clone())).await
    }

    /// The others are there and are about to be told of its queue: on return it is noted, durably, that they may work whatever is in it,
    /// also for a process that finds this island after a crash in the middle.
    pub(crate) async fn share_queue(&self) -> Result<(), IslandError> {
        self.locked().since = Instant::now();
        let mut has_sole = Ok(false);
        self.with_fork_and_current(&mut |_, now| has_sole = island::has_sole(now))
            .await;
        if !has_sole.map_err(ApplyError::from)? {
            return Ok(());
        }
        match self
            .apply_with(Sharing::BeforeMerge, &|| (self.own)(MailboxOp::ShareQueue))
            .await?
        {
            (Outcome::Done, _) => Ok(()),
            (outcome, _) => Err(ApplyError::Corrupt(format!("an island's queue was not shared: {outcome:?}")).into()),
        }
    }

    /// Makes a command when it is its turn, and carries it out.
    async fn apply_with(
        &self,
        sharing: Sharing,
        make: &(dyn Fn() -> Option<Command> + Sync),
    ) -> Result<(Outcome, Vec<Effect>), IslandError> {
        let mut done = None;
        self.with_fork(&mut |fork| done = Some(self.apply_to(fork, sharing, make)))
            .await;
        let Some(done) = done else {
            return Err(IslandError::Sealed);
        };
        let (outcome, effects, count) = done?;
        self.wait_durable(count).await?;
        self.shipper.wait(count).await;
        Ok((outcome, effects))
    }

    fn apply_to(
        &self,
        fork: &dyn KvRead,
        sharing: Sharing,
        make: &dyn Fn() -> Option<Command>,
    ) -> Result<(Outcome, Vec<Effect>, u64), IslandError> {
        let mut state = self.locked();
        // No command is made while the node ends.
        let command = make().ok_or(IslandError::Sealed)?;
        let is_gated = state.is_sealed && sharing != Sharing::BeforeMerge;
        let Applied {
            batch,
            outcome,
            effects,
        } = state.changes.over(fork, |view| {
            let sharing = match is_gated {
                true => state
                    .turns
                    .admit(view, &command.op, sharing)
                    .map_err(ApplyError::from)?
                    .ok_or(IslandError::Sealed)?,
                false => sharing,
            };
            // Who may not be told what is there could not even read: a few octets for each mailbox.
            let is_small = sharing == Sharing::BeforeMerge || matches!(command.op, Op::Mailbox(MailboxOp::Show { .. }));
            if !is_small && self.is_full(&state.changes, view) {
                return Err(IslandError::Full);
            }
            Ok(match sharing {
                Sharing::Sole | Sharing::BeforeMerge => apply_on_island(view, self.header.slot, &command)?,
                Sharing::Shared => apply_on_island_too(view, self.header.slot, &command)?,
            })
        })?;
        let record = Record::of(fork, |key| state.changes.contains(key), &batch).map_err(ApplyError::from)?;
        // Also a repetition waits for what it repeats.
        let count = self.journal.append(&record)?;
        state.writes.add(record.keys());
        for (key, after) in batch.iter() {
            state.set_row(key, after);
        }
        state.ops += 1;
        if !is_gated && state.revisions.accounts == state.ops {
            // It may have changed a frozen account.
            state.turns = Turns::default();
        }
        Ok((outcome, effects, count))
    }

    fn is_full(&self, changes: &Changes, view: &dyn KvRead) -> bool {
        let has_steps = || {
            state::group::Reader::new(view)
                .feature_level()
                .is_ok_and(|level| level >= feature_level::MERGE_STEPS)
        };
        changes.bytes() > self.bytes_max
            || changes.memory_bytes() > ISLAND_MEMORY_BYTES_MAX
            || changes.bytes() > ISLAND_MEMORY_BYTES_MAX && !has_steps()
    }

    /// Calls `read` with the island's state. On return all of that state is durable: what was shown would be gone after a crash, and its
    /// numbers given again. It is also noted, durably, of which mailboxes somebody is told now, but for those that are given back.
    pub(super) async fn read(&self, read: &mut ReadFn<'_>) -> Result<Unrecorded, IslandError> {
        let mut check = ExposureCheck::default();
        let mut count = 0;
        let has_replicas = !self.shipper.is_empty();
        self.with_fork(&mut |fork| {
            let state = self.locked();
            // Records are handed over under the same lock.
            count = self.journal.appended_count();
            check = state
                .changes
                .over(fork, |now| state.shown.track(now, has_replicas, read));
        })
        .await;
        self.wait_durable(count).await?;
        if check.to_record.is_empty() {
            return Ok(Unrecorded::new());
        }
        match self.show(check.to_record).await {
            // What was not changed here has the numbers of before. Of the rest the merge would not know that somebody was told.
            Err(IslandError::Sealed) if !check.is_changed => Ok(check.unrecorded),
            shown => shown.map(|()| Unrecorded::new()),
        }
    }

    /// Notes, durably, that somebody is told what is in these mailboxes, here or elsewhere.
    pub(super) async fn show(&self, mailboxes: Vec<MailboxGuid>) -> Result<(), IslandError> {
        let show = || {
            (self.own)(MailboxOp::Show {
                mailboxes: mailboxes.clone(),
            })
        };
        match self.apply_with(Sharing::Sole, &show).await? {
            (Outcome::Done, _) => {
                self.locked().shown.mark_recorded(&mailboxes);
                Ok(())
            }
            (outcome, _) => Err(IslandError::NotShown(format!("{outcome:?}"))),
        }
    }

    /// The islands from which it went on, with each account and up to which op.
    pub(super) fn taken_over(&self) -> Result<Vec<(IslandId, AccountId, u64)>, ReadError> {
        self.locked().changes.over_empty(island::taken_over)
    }

    /// The accounts that it touched.
    pub(crate) async fn accounts(&self) -> Result<Vec<AccountId>, ReadError> {
        let mut accounts = Ok(Vec::new());
        self.with_fork_and_current(&mut |_, now| accounts = island::accounts(now))
            .await;
        accounts
    }

    /// Whether it did anything with its queue; also where so much was noted that what there is to hand in may come later.
    pub(super) async fn has_queue(&self) -> Result<bool, ReadError> {
        let part = self.queue_part(&Changes::default(), None).await?;
        Ok(part.is_some_and(|part| !part.entries.is_empty() || part.last.is_some()))
    }

    /// What it made of its queue, above an entry. `merged`: the changes that it had when the trunk merged its queue before.
    pub(crate) async fn queue_part(
        &self,
        merged: &Changes,
        after: Option<QueueId>,
    ) -> Result<Option<QueuePart>, ReadError> {
        let mut part = Ok(None);
        let last = self.locked().revisions.queue;
        self.with_fork_and_current(&mut |base, now| {
            part = merged
                .over(base, |then| island::hand_in_queue(last, then, now, after))
                .map(Some);
        })
        .await;
        part
    }

    /// Continues a replay of the journal up to so many ops.
    pub(super) async fn replay(&self, from: Replay, ops: u64) -> Result<Replay, DiskError> {
        self.journal.replay(from, ops).await
    }

    /// What differs from the fork point. It stays exact for what takes no changes.
    pub(super) fn changes(&self) -> Changes {
        self.locked().changes.clone()
    }

    /// Checks that the index has all rows of a sealed island, because the merge retires the journal.
    pub(super) async fn verify(&self) -> Result<(), DiskError> {
        let mut all = vec![self.changes()];
        if let Fork::Touched(before) = &self.fork {
            all.push(before.clone());
        }
        let verified = blocking::run(&*self.pool, move || Ok(all.iter().try_for_each(Changes::verify)));
        verified.await?.map_err(|error| failed(self.path(), &error))
    }

    /// Shows the fork point to a caller that is reading the rows on which the island [stands](Self::stands_on).
    pub(super) fn with_locked_fork(&self, read: &mut dyn FnMut(&dyn KvRead)) {
        match &self.fork {
            Fork::Pinned(pin) => read(pin),
            Fork::Touched(before) => before.over_empty(read),
        }
    }

    /// Shows the state at the fork point, and the present one.
    pub(super) async fn with_fork_and_current(&self, read: &mut (dyn FnMut(&dyn KvRead, &dyn KvRead) + Send + '_)) {
        self.with_fork(&mut |fork| self.changes().over(fork, |now| read(fork, now)))
            .await;
    }

    pub(crate) fn id(&self) -> IslandId {
        self.header.island
    }

    pub(crate) fn path(&self) -> &str {
        &self.journal.path
    }

    async fn with_fork(&self, read: &mut ReadFn<'_>) {
        match &self.fork {
            Fork::Pinned(pin) => pin.read(read).await,
            Fork::Touched(touched) => touched.over_empty(read),
        }
    }

    fn locked(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// A row, as the next op leaves it.
    fn set_row(&mut self, key: &[u8], after: Option<&[u8]>) {
        match island::part_of(key) {
            Part::Accounts => self.revisions.accounts = self.ops + 1,
            Part::Queue => self.revisions.queue = self.ops + 1,
            Part::None => {}
        }
        self.changes.set(key, after);
    }
}

/// The group's time after these changes, where they set it.
fn time_of(changes: &Changes) -> Option<UnixMillis> {
    changes
        .over_empty(|rows| state::group::Reader::new(rows).time())
        .ok()
        .flatten()
}

fn failed(path: &str, error: &KvError) -> DiskError {
    DiskError::new(DiskErrorKind::Other, path, error.to_string())
}

#[cfg(test)]
mod tests;
