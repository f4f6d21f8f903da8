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
pub(crate) enum IslandError {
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
    Unsettled(DiskError),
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
    pub(super) feeds: JournalShipper,
    own: OwnOp,
    /// To be told why the node must stop.
    node: Failed,
    /// Octets of changed rows that are held.
    bytes_max: u64,
}

/// Makes a command of an op of the node itself.
pub(crate) type OwnOp = Arc<dyn Fn(MailboxOp) -> Option<Command> + Send + Sync>;

/// What an island needs of its node.
pub(crate) type Ties = (OwnOp, Failed, Arc<Scratch>);

struct State {
    /// When this process last met the others, or began to do without them.
    since: Instant,
    /// When the island began, by the time of its group.
    begun: Option<UnixMillis>,
    /// How many accounts are merged, and of how many; while that is done.
    merged: Option<(u64, u64)>,
    /// What that came to.
    counts: MergeCounts,
    changes: Changes,
    /// Of which mailboxes it is noted that somebody was told.
    shown: Exposure,
    turns: Turns,
    ops: u64,
    writes: ChangeCount,
    last: Last,
    is_sealed: bool,
    /// Since when the others have been there, and are handed what it did.
    returning: Option<Instant>,
    /// Accounts that the group may have merged.
    handed_in: BTreeSet<AccountId>,
    /// An earlier process may have handed in any of them.
    is_found_in_merge: bool,
}

/// The last ops that changed what is handed in: as long as they are the same, it is merged once.
#[derive(Clone, Copy, Debug, Default)]
struct Last {
    accounts: u64,
    queue: u64,
}

impl Default for State {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            begun: None,
            merged: None,
            counts: MergeCounts::default(),
            changes: Changes::default(),
            shown: Exposure::default(),
            turns: Turns::default(),
            ops: 0,
            writes: ChangeCount::default(),
            last: Last::default(),
            is_sealed: false,
            returning: None,
            handed_in: BTreeSet::new(),
            is_found_in_merge: false,
        }
    }
}

/// Who else may carry out a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    /// Nobody.
    ThisAlone,
    /// The others, who were asked first, or may be told of it.
    OthersToo,
    /// Nobody: it is the island's own last word before it is merged, when it takes nothing else any more.
    LastWord,
}

impl Island {
    /// Begins an island at a pinned state, with what was done by others from there on. Makes disk calls.
    pub(crate) fn begin(
        disk: &dyn Disk,
        pool: Arc<dyn BlockingPool>,
        header: Header,
        (fork, now): (Pin, UnixMillis),
        records: &[Record],
        (own, node, scratch): Ties,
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
                state.change(&row.key, row.after.as_deref().map(Vec::as_slice));
            }
            state.ops += 1;
        }
        Ok(Self {
            header,
            fork: Fork::Pinned(fork),
            state: Mutex::new(state),
            journal: Arc::new(journal),
            pool,
            feeds: JournalShipper::default(),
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
        (own, node, scratch): Ties,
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
                state.change(&key, after.as_deref().map(Vec::as_slice));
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
            feeds: JournalShipper::default(),
            own,
            node,
            bytes_max: ISLAND_BYTES_MAX,
        }))
    }

    /// Whether the group's whole state can be shown.
    pub(crate) fn is_whole(&self) -> bool {
        matches!(self.fork, Fork::Pinned(_))
    }

    /// Takes no more changes, or does again.
    pub(crate) fn seal(&self, is_sealed: bool) {
        let mut state = self.locked();
        (state.is_sealed, state.turns.is_open) = (is_sealed, false);
    }

    /// Takes changes again, after a merge that did not come to its end.
    pub(super) async fn go_on(&self) {
        let shown = {
            let mut state = self.locked();
            (state.is_sealed, state.returning, state.merged) = (false, None, None);
            (state.is_found_in_merge, state.turns) = (false, Turns::default());
            if std::mem::take(&mut state.handed_in).is_empty() {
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
    pub(super) fn note_found_in_merge(&self) {
        let mut state = self.locked();
        (state.is_found_in_merge, state.is_sealed) = (true, true);
        state.returning = Some(Instant::now());
    }

    /// The others are there, or have gone again.
    pub(super) fn note_others(&self, are_there: bool) {
        let mut state = self.locked();
        state.returning = are_there.then(|| state.returning.unwrap_or_else(Instant::now));
    }

    /// Whether the group may have merged some of it already.
    pub(super) fn is_submitted(&self) -> bool {
        !self.locked().handed_in.is_empty()
    }

    /// From now on the group may have merged this account.
    pub(super) fn note_submitted(&self, account: AccountId) {
        self.locked().handed_in.insert(account);
    }

    /// For how much longer nobody is shown an account while the island is merged. One that others may be shown as it is merged is held until the
    /// merge is over or the island goes on; any other until `awaited` is over, and only while there are others.
    pub(super) fn held_for(&self, account: AccountId, awaited: Duration) -> Duration {
        let state = self.locked();
        let may_be_merged = state.is_found_in_merge || state.handed_in.contains(&account);
        match state.returning {
            // Without its fork point it does not go on: there is nothing to wait for.
            None if !may_be_merged || !self.is_whole() => Duration::ZERO,
            Some(_) if !may_be_merged && state.turns.is_open => Duration::ZERO,
            Some(since) if !may_be_merged => awaited.saturating_sub(since.elapsed()),
            _ => Duration::MAX,
        }
    }

    /// Whether other nodes may show a part of it as merged.
    pub(super) fn is_outdated(&self) -> bool {
        let state = self.locked();
        state.is_found_in_merge || !state.handed_in.is_empty()
    }

    /// Takes no more changes for good; on return those that it took are in its journal, as far as they ever will be.
    pub(crate) async fn end(&self) {
        self.seal(true);
        // An error was told to who asked for the change.
        let _ = self.settle().await;
    }

    /// Returns when all that it did is durable. Before that nothing of it may be merged: a journal that is found with less would
    /// count its next changes as those that the group knows already.
    pub(crate) async fn settle(&self) -> Result<(), IslandError> {
        self.wait(self.journal.handed_over()).await
    }

    async fn wait(&self, count: u64) -> Result<(), IslandError> {
        let written = self.journal.wait(count).await;
        written.map_err(|error| {
            if error.kind != DiskErrorKind::Full {
                self.node.tell(&format!("survivor-mode journal: {error}"));
            }
            IslandError::Unsettled(error)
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
    pub(crate) fn whole(&self) -> Option<(&Pin, Changes)> {
        match &self.fork {
            Fork::Pinned(pin) => Some((pin, self.changes())),
            Fork::Touched(_) => None,
        }
    }

    /// Who is to have the bytes of messages that come here: this node, the first one, and those that copy what it does.
    pub(crate) fn holders(&self) -> Vec<NodeId> {
        let mut holders = vec![self.id().replica];
        holders.extend(self.feeds.in_step());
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
    pub(super) fn last_of_accounts(&self) -> u64 {
        self.locked().last.accounts
    }

    /// The last of them that changed the queue.
    pub(super) fn last_of_queue(&self) -> u64 {
        self.locked().last.queue
    }

    /// Whether they are all in the journal, as far as a crash is concerned.
    pub(crate) fn is_durable(&self) -> bool {
        self.journal.is_durable()
    }

    /// Whether its fork point stands in these rows: a replica that is opened again has others, and does not keep what was pinned.
    pub(crate) fn stands_on(&self, rows: &Arc<GroupRows>) -> bool {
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
    pub(super) fn merged(&self) -> Option<(u64, u64)> {
        self.locked().merged
    }

    pub(super) fn note_merged(&self, merged: usize, of: usize) {
        self.locked().merged = Some((merged as u64, of as u64));
    }

    /// Adds what the merge of an account came to.
    pub(super) fn count(&self, counts: &MergeCounts) {
        self.locked().counts.add(counts);
    }

    /// What its merge has come to in this process.
    pub(super) fn counts(&self) -> MergeCounts {
        self.locked().counts
    }

    /// Carries out a command; on return it is durable here, and on others that follow. `is_sole`: the others were not asked for it.
    pub(crate) async fn apply(&self, command: &Command, is_sole: bool) -> Result<(Outcome, Vec<Effect>), IslandError> {
        let by = if is_sole { By::ThisAlone } else { By::OthersToo };
        self.apply_made(by, &|| Some(command.clone())).await
    }

    /// The others are there and are about to be told of its queue: on return it is noted, durably, that they may work whatever is in it,
    /// also for a process that finds this island after a crash in the middle.
    pub(crate) async fn share_queue(&self) -> Result<(), IslandError> {
        self.locked().since = Instant::now();
        let mut has_sole = Ok(false);
        self.with_now(&mut |_, now| has_sole = island::has_sole(now)).await;
        if !has_sole.map_err(ApplyError::from)? {
            return Ok(());
        }
        match self
            .apply_made(By::LastWord, &|| (self.own)(MailboxOp::ShareQueue))
            .await?
        {
            (Outcome::Done, _) => Ok(()),
            (outcome, _) => Err(ApplyError::Corrupt(format!("an island's queue was not shared: {outcome:?}")).into()),
        }
    }

    /// Makes a command when it is its turn, and carries it out.
    async fn apply_made(
        &self,
        by: By,
        make: &(dyn Fn() -> Option<Command> + Sync),
    ) -> Result<(Outcome, Vec<Effect>), IslandError> {
        let mut done = None;
        self.with_fork(&mut |fork| done = Some(self.apply_to(fork, by, make)))
            .await;
        let Some(done) = done else {
            return Err(IslandError::Sealed);
        };
        let (outcome, effects, count) = done?;
        self.wait(count).await?;
        self.feeds.wait(count).await;
        Ok((outcome, effects))
    }

    fn apply_to(
        &self,
        fork: &dyn KvRead,
        by: By,
        make: &dyn Fn() -> Option<Command>,
    ) -> Result<(Outcome, Vec<Effect>, u64), IslandError> {
        let mut state = self.locked();
        // No command is made while the node ends.
        let command = make().ok_or(IslandError::Sealed)?;
        let is_gated = state.is_sealed && by != By::LastWord;
        let Applied {
            batch,
            outcome,
            effects,
        } = state.changes.over(fork, |view| {
            let by = match is_gated {
                true => state
                    .turns
                    .admit(view, &command.op, by)
                    .map_err(ApplyError::from)?
                    .ok_or(IslandError::Sealed)?,
                false => by,
            };
            // Who may not be told what is there could not even read: a few octets for each mailbox.
            let is_small = by == By::LastWord || matches!(command.op, Op::Mailbox(MailboxOp::Show { .. }));
            if !is_small && self.is_full(&state.changes, view) {
                return Err(IslandError::Full);
            }
            Ok(match by {
                By::ThisAlone | By::LastWord => apply_on_island(view, self.header.slot, &command)?,
                By::OthersToo => apply_on_island_too(view, self.header.slot, &command)?,
            })
        })?;
        let record = Record::of(fork, |key| state.changes.contains(key), &batch).map_err(ApplyError::from)?;
        // Also a repetition waits for what it repeats.
        let count = self.journal.hand_over(&record)?;
        state.writes.add(record.keys());
        for (key, after) in batch.iter() {
            state.change(key, after);
        }
        state.ops += 1;
        if !is_gated && state.last.accounts == state.ops {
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
        let (mut look, mut count, has_copies) = (ExposureCheck::default(), 0, !self.feeds.is_empty());
        self.with_fork(&mut |fork| {
            let state = self.locked();
            // Records are handed over under the same lock.
            count = self.journal.handed_over();
            look = state.changes.over(fork, |now| state.shown.look(now, has_copies, read));
        })
        .await;
        self.wait(count).await?;
        if look.to_note.is_empty() {
            return Ok(Unrecorded::new());
        }
        match self.show(look.to_note).await {
            // What was not changed here has the numbers of before. Of the rest the merge would not know that somebody was told.
            Err(IslandError::Sealed) if !look.is_changed => Ok(look.unnoted),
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
        match self.apply_made(By::ThisAlone, &show).await? {
            (Outcome::Done, _) => {
                self.locked().shown.note(&mailboxes);
                Ok(())
            }
            (outcome, _) => Err(IslandError::NotShown(format!("{outcome:?}"))),
        }
    }

    /// The islands from which it went on, with each account and up to which op.
    pub(super) fn taken_over(&self) -> Result<Vec<(IslandId, AccountId, u64)>, ReadError> {
        self.locked().changes.alone(island::taken_over)
    }

    /// The accounts that it touched.
    pub(crate) async fn accounts(&self) -> Result<Vec<AccountId>, ReadError> {
        let mut accounts = Ok(Vec::new());
        self.with_now(&mut |_, now| accounts = island::accounts(now)).await;
        accounts
    }

    /// Whether it did anything with its queue; also where so much was noted that what there is to hand in may come later.
    pub(super) async fn has_queue(&self) -> Result<bool, ReadError> {
        let part = self.hand_in_queue(&Changes::default(), None).await?;
        Ok(part.is_some_and(|part| !part.entries.is_empty() || part.last.is_some()))
    }

    /// What it made of its queue, above an entry. `merged`: the changes that it had when the trunk merged its queue before.
    pub(crate) async fn hand_in_queue(
        &self,
        merged: &Changes,
        after: Option<QueueId>,
    ) -> Result<Option<QueuePart>, ReadError> {
        let (mut part, last) = (Ok(None), self.locked().last.queue);
        self.with_now(&mut |base, now| {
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
            Fork::Touched(before) => before.alone(read),
        }
    }

    /// Shows the state at the fork point, and the present one.
    pub(super) async fn with_now(&self, read: &mut (dyn FnMut(&dyn KvRead, &dyn KvRead) + Send + '_)) {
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
            Fork::Touched(touched) => touched.alone(read),
        }
    }

    fn locked(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// A row, as the next op leaves it.
    fn change(&mut self, key: &[u8], after: Option<&[u8]>) {
        match island::part_of(key) {
            Part::Accounts => self.last.accounts = self.ops + 1,
            Part::Queue => self.last.queue = self.ops + 1,
            Part::None => {}
        }
        self.changes.set(key, after);
    }
}

/// The group's time after these changes, where they set it.
fn time_of(changes: &Changes) -> Option<UnixMillis> {
    changes
        .alone(|rows| state::group::Reader::new(rows).time())
        .ok()
        .flatten()
}

fn failed(path: &str, error: &KvError) -> DiskError {
    DiskError::new(DiskErrorKind::Other, path, error.to_string())
}

#[cfg(test)]
mod tests;
