//! An island: the state that a survivor serves, from its fork point on.
//!
//! The fork point is pinned in the index. The rows that differ from it are in the journal, and cached in [`Changes`].
//!
//! Invariants:
//!
//! - A change is durable in the journal before it is acknowledged or shown (I01, U1).
//! - A read is recorded before it is answered, so that the merge knows which mailboxes were shown (U2).
//!
//! Not here: when an island starts and ends ([`super::quorum_loss`]); what its ops do (crate `state`).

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
use state::apply::{RunStart, begin_run};
use state::change_count::ChangeCount;
use state::island::{self, IslandId, JournalHistory, Part, QueuePart, Revisions};
use state::{
    Applied, ApplyError, Command, Effect, MailboxOp, MergeCounts, Op, Outcome, Overlay, ReadError, apply_on_island,
    apply_shared_on_island,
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

/// Why an island did not apply an op or answer a read.
#[derive(Debug, thiserror::Error)]
pub enum IslandError {
    /// The island takes no changes, because it is being merged.
    #[error("this node's survivor-mode changes are being merged")]
    Sealed,
    /// The record of a read was refused.
    #[error("cannot record what was exposed to the client: {0}")]
    NotShown(String),
    /// The island has reached its size limit.
    #[error("the limit on survivor-mode changes is reached")]
    Full,
    /// The state is corrupt, or the index failed.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The journal record cannot be encoded. Nothing was changed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The op is applied in memory, but the journal write failed. It may or may not survive a restart.
    #[error("the outcome is unknown: {0}")]
    NotDurable(DiskError),
}

/// What an island has of its fork point.
enum Fork {
    /// The whole state, so the island can serve clients.
    Pinned(Pin),
    /// Only the old values of the rows that the island changed, read from the journal. That is enough for a merge.
    Touched(Changes),
}

pub(crate) struct Island {
    pub(crate) header: Header,
    fork: Fork,
    state: Mutex<State>,
    journal: Arc<Journal>,
    pool: Arc<dyn BlockingPool>,
    /// Replicates the journal to other nodes.
    pub(super) shipper: JournalShipper,
    own: OwnOpFactory,
    /// Stops the node after a fatal journal error.
    node: Failed,
    /// The limit on the size of the changed rows.
    bytes_max: u64,
}

/// Wraps an op of the node itself in a command. Returns `None` while the node shuts down.
pub(crate) type OwnOpFactory = Arc<dyn Fn(MailboxOp) -> Option<Command> + Send + Sync>;

/// What an island needs from its node: commands for its own ops, a way to stop the node, and room in the index.
pub(crate) type IslandContext = (OwnOpFactory, Failed, Arc<Scratch>);

struct State {
    /// When this process loaded or started the island, or last reached a quorum. The queue takeover counts from here.
    since: Instant,
    /// When the island started, in op time.
    begun: Option<UnixMillis>,
    /// During a merge, the number of merged accounts and of all accounts.
    merge_progress: Option<(u64, u64)>,
    /// The sum of the merge results in this process.
    counts: MergeCounts,
    changes: Changes,
    /// The mailboxes that the journal records as shown.
    shown: Exposure,
    turns: Turns,
    /// The number of journal records.
    ops: u64,
    writes: ChangeCount,
    revisions: Revisions,
    /// An earlier process has started the journal.
    is_resumed: bool,
    /// This process has appended to the journal.
    has_run: bool,
    is_sealed: bool,
    /// Since when a quorum has been available for the merge.
    quorum_since: Option<Instant>,
    /// Accounts that the trunk may have merged already.
    submitted: BTreeSet<AccountId>,
    /// The island was loaded after its merge could have started, so an earlier process may have submitted any account.
    is_loaded_during_merge: bool,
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
            is_resumed: false,
            has_run: false,
            is_sealed: false,
            quorum_since: None,
            submitted: BTreeSet::new(),
            is_loaded_during_merge: false,
        }
    }
}

/// Whether the trunk may apply a command too.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    /// Only this island applies it.
    Sole,
    /// It was proposed to the quorum first, or other nodes may still learn of it.
    Shared,
    /// Only this island applies it, to prepare its merge. It is admitted although the island is sealed.
    BeforeMerge,
}

impl Island {
    /// Starts an island at a pinned fork point. `records` are inherited from a predecessor or replayed from the log's
    /// tail. Makes disk calls.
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

    /// Loads an island from a journal or journal replica. Returns `None` if the file has no valid header.
    ///
    /// With a pinned fork point the island can serve clients. Without one it can only be merged. Makes disk calls.
    pub(crate) fn resume(
        disk: &dyn Disk,
        pool: Arc<dyn BlockingPool>,
        path: &str,
        fork: Option<Pin>,
        (own, node, scratch): IslandContext,
    ) -> Result<Option<Self>, DiskError> {
        let mut state = State {
            changes: scratch.changes(),
            is_resumed: true,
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
                // Without a pin, rebuild as much of the fork point as the journal has.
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

    /// Whether the island has its whole fork point, and so can serve clients.
    pub(crate) fn can_serve(&self) -> bool {
        matches!(self.fork, Fork::Pinned(_))
    }

    /// Stops or resumes taking changes. Either way, it ends [`Self::open_turns`].
    pub(crate) fn seal(&self, is_sealed: bool) {
        let mut state = self.locked();
        state.is_sealed = is_sealed;
        state.turns.is_open = false;
    }

    /// Takes changes again after an interrupted merge.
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
        // Some accounts were submitted, so clients of this island may have seen the merged trunk. Recording the shown
        // mailboxes again forces another merge. If that fails now, the next read records them.
        if !shown.is_empty() {
            let _ = self.show(shown).await;
        }
    }

    /// Marks an island that was loaded after the replica had rejoined a quorum. It stays sealed until it is merged or
    /// the quorum is lost again.
    pub(super) fn mark_loaded_during_merge(&self) {
        let mut state = self.locked();
        state.is_loaded_during_merge = true;
        state.is_sealed = true;
        state.quorum_since = Some(Instant::now());
    }

    /// Records whether a quorum is available for the merge.
    pub(super) fn set_has_quorum(&self, has_quorum: bool) {
        let mut state = self.locked();
        state.quorum_since = has_quorum.then(|| state.quorum_since.unwrap_or_else(Instant::now));
    }

    /// Whether this process has submitted an account since the island last took changes in survivor mode.
    pub(super) fn is_submitted(&self) -> bool {
        !self.locked().submitted.is_empty()
    }

    /// Records that the trunk may merge this account from now on.
    pub(super) fn mark_submitted(&self, account: AccountId) {
        self.locked().submitted.insert(account);
    }

    /// How much longer reads of an account must wait during a merge.
    ///
    /// An account that other nodes may already show as merged is held until the merge ends or the island reopens,
    /// because the island's state would be a step back (U4). Any other account is held for at most `awaited` after the
    /// quorum has returned.
    pub(super) fn read_delay(&self, account: AccountId, awaited: Duration) -> Duration {
        let state = self.locked();
        let may_be_merged = state.is_loaded_during_merge || state.submitted.contains(&account);
        match state.quorum_since {
            // No merge is running. An island without its fork point never reopens, so waiting would not help.
            None if !may_be_merged || !self.can_serve() => Duration::ZERO,
            // A large merge serves the accounts whose turn has not come.
            Some(_) if !may_be_merged && state.turns.is_open => Duration::ZERO,
            Some(since) if !may_be_merged => awaited.saturating_sub(since.elapsed()),
            _ => Duration::MAX,
        }
    }

    /// Whether other nodes may already show some of its accounts as merged.
    pub(super) fn may_be_partly_merged(&self) -> bool {
        let state = self.locked();
        state.is_loaded_during_merge || !state.submitted.is_empty()
    }

    /// Seals the island for good, and flushes its journal as far as possible.
    pub(crate) async fn end(&self) {
        self.seal(true);
        // The proposer of the affected op has already received the error.
        let _ = self.flush().await;
    }

    /// Waits until all applied ops are durable.
    ///
    /// This must precede a merge. Otherwise a crash could shorten the journal, and later changes would get revisions
    /// that the trunk takes for merged.
    pub(crate) async fn flush(&self) -> Result<(), IslandError> {
        self.wait_durable(self.journal.appended_count()).await
    }

    /// Waits until `count` records are durable. Any error other than a full disk stops the node (I30).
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

    /// How many bytes of the journal are durable.
    pub(super) fn durable_end(&self) -> u64 {
        self.journal.watch_durable().borrow().end
    }

    /// Reads a durable byte range of the journal.
    pub(super) async fn read_journal(&self, range: Range<u64>) -> Result<Vec<u8>, DiskError> {
        self.journal.read(range).await
    }

    /// The pinned fork point and the changes since. `None` if the island has no pin.
    pub(crate) fn pinned_state(&self) -> Option<(&Pin, Changes)> {
        match &self.fork {
            Fork::Pinned(pin) => Some((pin, self.changes())),
            Fork::Touched(_) => None,
        }
    }

    /// The nodes that must store the blobs of new messages: the survivor first, then its in-sync journal replicas.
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

    pub(super) fn revisions(&self) -> Revisions {
        self.locked().revisions
    }

    /// The history of the first `length` records of this island's journal, or of a predecessor's.
    pub(super) fn journal_history(&self, island: IslandId, length: u64) -> Result<JournalHistory, ReadError> {
        let changes = self.changes();
        changes.over_empty(|rows| JournalHistory::of_island(rows, island, length))
    }

    /// Whether all applied ops are durable.
    pub(crate) fn is_durable(&self) -> bool {
        self.journal.is_durable()
    }

    /// Whether the fork point is valid for these rows. A reopened replica has new rows, and has dropped the old pins.
    pub(crate) fn is_pinned_in(&self, rows: &Arc<GroupRows>) -> bool {
        match &self.fork {
            Fork::Pinned(pin) => pin.is_of(rows),
            Fork::Touched(_) => true,
        }
    }

    /// When the current outage began for this process.
    pub(crate) fn since(&self) -> Instant {
        self.locked().since
    }

    /// When the island started, in op time. An earlier process may have started it.
    pub(super) fn begun(&self) -> Option<UnixMillis> {
        self.locked().begun
    }

    /// The number of merged accounts and of all accounts. `None` before the merge starts.
    pub(super) fn merge_progress(&self) -> Option<(u64, u64)> {
        self.locked().merge_progress
    }

    pub(super) fn set_merge_progress(&self, merged: usize, of: usize) {
        self.locked().merge_progress = Some((merged as u64, of as u64));
    }

    /// Adds the result of a merge op.
    pub(super) fn add_merge_counts(&self, counts: &MergeCounts) {
        self.locked().counts.add(counts);
    }

    /// The sum of the merge results in this process.
    pub(super) fn merge_counts(&self) -> MergeCounts {
        self.locked().counts
    }

    /// Applies a command. On return it is durable here and on the in-sync journal replicas. `is_sole` means that it was
    /// never proposed to the quorum.
    pub(crate) async fn apply(&self, command: &Command, is_sole: bool) -> Result<(Outcome, Vec<Effect>), IslandError> {
        let sharing = if is_sole { Sharing::Sole } else { Sharing::Shared };
        self.apply_with(sharing, &|| Some(command.clone())).await
    }

    /// Durably marks all queue entries as shared, before the queue is submitted for merge.
    ///
    /// From then on other nodes may send them. The mark keeps a survivor that crashes during the merge from sending
    /// them too.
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

    /// Applies the command that `make` returns, and waits until it is durable and replicated. `make` runs under the
    /// state lock, so that the node's own op ids are applied in order.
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
        debug_assert!(
            self.journal.watch_durable().borrow().count >= count,
            "I01: an op is durable before it is acknowledged"
        );
        self.shipper.wait(count).await;
        Ok((outcome, effects))
    }

    /// Applies a command in memory and queues its journal record. Also returns the record count to wait for.
    fn apply_to(
        &self,
        fork: &dyn KvRead,
        sharing: Sharing,
        make: &dyn Fn() -> Option<Command>,
    ) -> Result<(Outcome, Vec<Effect>, u64), IslandError> {
        let mut state = self.locked();
        // There is no command while the node shuts down.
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
            // A full island must still answer reads and prepare its merge. Both take only a few bytes.
            let is_small = sharing == Sharing::BeforeMerge || matches!(command.op, Op::Mailbox(MailboxOp::Show { .. }));
            if !is_small && self.is_full(&state.changes, view) {
                return Err(IslandError::Full);
            }
            Ok(self.execute(&state, view, sharing, &command)?)
        })?;
        let record = Record::of(fork, |key| state.changes.contains(key), &batch).map_err(ApplyError::from)?;
        // A repeated op gets an empty record, so that its reply waits until the original is durable.
        let count = self.journal.append(&record)?;
        state.writes.add(record.keys());
        for (key, after) in batch.iter() {
            state.set_row(key, after);
        }
        state.ops += 1;
        state.has_run = true;
        if !is_gated && state.revisions.accounts == state.ops {
            // The op may have changed an account that an interrupted merge had frozen.
            state.turns = Turns::default();
        }
        Ok((outcome, effects, count))
    }

    /// Computes a command's changes. Those of this process's first command also begin a run of the journal.
    fn execute(
        &self,
        state: &State,
        view: &dyn KvRead,
        sharing: Sharing,
        command: &Command,
    ) -> Result<Applied, ApplyError> {
        let apply = match sharing {
            Sharing::Sole | Sharing::BeforeMerge => apply_on_island,
            Sharing::Shared => apply_shared_on_island,
        };
        if state.has_run {
            return apply(view, self.header.slot, command);
        }

        let start = RunStart {
            island: self.id(),
            record: state.ops + 1,
            is_resumed: state.is_resumed,
        };
        let mut rows = Overlay::new(view);
        rows.add(&begin_run(view, start, command)?);
        let applied = apply(&rows, self.header.slot, command)?;
        rows.add(&applied.batch);
        let batch = rows.into_batch();
        Ok(Applied { batch, ..applied })
    }

    /// Whether a size limit is exceeded. Without merge steps, the whole island must fit in memory for its merge.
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

    /// Calls `read` with the island's state, and records the mailboxes that it shows.
    ///
    /// On return all that `read` saw is durable, because otherwise a crash could lead to the reuse of UIDs that a
    /// client knows (U1). Returns the mailboxes that could not be recorded because the island is sealed.
    pub(super) async fn read(&self, read: &mut ReadFn<'_>) -> Result<Unrecorded, IslandError> {
        let mut check = ExposureCheck::default();
        let mut count = 0;
        let has_replicas = !self.shipper.is_empty();
        self.with_fork(&mut |fork| {
            let state = self.locked();
            // Records are queued under the same lock, so this count covers all that `read` sees.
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
            // An unchanged mailbox still has the fork point's UIDs, so the caller may be able to show it. A changed one
            // must not be shown without the merge knowing.
            Err(IslandError::Sealed) if !check.is_changed => Ok(check.unrecorded),
            shown => shown.map(|()| Unrecorded::new()),
        }
    }

    /// Durably records that these mailboxes are shown to a client, at this node or at one that proxies.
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

    /// What this island took over from its predecessors: each one's id, account and revision.
    pub(super) fn taken_over(&self) -> Result<Vec<(IslandId, AccountId, u64)>, ReadError> {
        self.locked().changes.over_empty(island::taken_over)
    }

    /// The accounts that the island changed or showed.
    pub(crate) async fn accounts(&self) -> Result<Vec<AccountId>, ReadError> {
        let mut accounts = Ok(Vec::new());
        self.with_fork_and_current(&mut |_, now| accounts = island::accounts(now))
            .await;
        accounts
    }

    /// Whether the island may have queue changes to merge. If the first part is empty but not the last, it may.
    pub(super) async fn has_queue(&self) -> Result<bool, ReadError> {
        let part = self.queue_part(&Changes::default(), None).await?;
        Ok(part.is_some_and(|part| !part.entries.is_empty() || part.last.is_some()))
    }

    /// The next part of the queue to merge, starting after the entry `after`. `merged` holds the island's changes as of
    /// the previous merge of its queue.
    pub(crate) async fn queue_part(
        &self,
        merged: &Changes,
        after: Option<QueueId>,
    ) -> Result<Option<QueuePart>, ReadError> {
        let mut part = Ok(None);
        let last = self.locked().revisions.queue;
        self.with_fork_and_current(&mut |base, now| {
            part = merged
                .over(base, |then| island::queue_changes(last, then, now, after))
                .map(Some);
        })
        .await;
        part
    }

    /// Continues a replay of the journal until it has `ops` records.
    pub(super) async fn replay(&self, from: Replay, ops: u64) -> Result<Replay, DiskError> {
        self.journal.replay(from, ops).await
    }

    /// The rows that differ from the fork point. The clone stays exact only for rows that do not change afterwards.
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

    /// Calls `read` with the fork point. The caller already holds the read lock of the rows in which it is
    /// [pinned](Self::is_pinned_in).
    pub(super) fn with_locked_fork(&self, read: &mut dyn FnMut(&dyn KvRead)) {
        match &self.fork {
            Fork::Pinned(pin) => read(pin),
            Fork::Touched(before) => before.over_empty(read),
        }
    }

    /// Calls `read` with the fork point and the island's current state.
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
    /// Sets a row of the record that is being added, and advances the revision that the row belongs to.
    fn set_row(&mut self, key: &[u8], after: Option<&[u8]>) {
        match island::part_of(key) {
            Part::Accounts => self.revisions.accounts = self.ops + 1,
            Part::Queue => self.revisions.queue = self.ops + 1,
            Part::None => {}
        }
        self.changes.set(key, after);
    }
}

/// The op time that these changes have written, if any.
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
