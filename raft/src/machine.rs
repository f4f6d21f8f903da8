//! The state machine as openraft drives it: entries are applied in batches, each written together with how far it goes.
//!
//! One batch of the engine holds the rows, the last applied log id and the membership, so that after a crash the index
//! agrees with itself, whatever of it is left; the log gives back the rest. Responders are answered and effects published
//! only after that write.
//!
//! An entry that cannot be applied closes this replica: it stops with everything before the entry applied, never skips, and
//! the node's other groups go on.
//! Not here: what a command does (`state`), files of snapshots ([`crate::snapshot`]).

use std::io;
use std::sync::Arc;

use core_types::mutants::{self, Mutant};
use core_types::{Batch, DiskError, DiskErrorKind, KvError, KvRead, NodeId, codec};
use futures_util::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftSnapshotBuilder};
use serde::{Deserialize, Serialize};
use state::digest::Digest;
use state::{ApplyError, Command, Effect, Overlay};
use tokio::sync::watch;

use crate::blocking;
use crate::compaction::LogGrowth;
use crate::generation::{GroupRows, Pin};
use crate::replica::{DIGEST_INTERVAL, DigestAt, Replica};
use crate::scrub;
use crate::snapshot::{self, Header, RowReader, SnapshotFile, Writer};
use crate::types::{Applied, LogId, SnapshotMeta, StoredMembership, TypeConfig};

const ROW_VERSION: u8 = 2;
/// Octets of the adapter's row.
const ROW_BYTES_MAX: u64 = 64 * 1024;
/// Changed rows after which a batch is written.
const BATCH_ROWS: usize = 4096;
/// Rows of a pin that are read under one lock.
const CHUNK_ROWS: usize = 512;
/// Octets of rows that are read from a file of a snapshot at a time.
const CHUNK_BYTES: usize = 256 * 1024;

/// What openraft hands around as a snapshot: a file, or nothing when one could not be made.
pub(crate) type SnapshotData = Option<SnapshotFile>;
type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// What stands beside the rows, in the same batch.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MachineRow {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    /// Of the rows that stand beside it: an index of which a power loss left a mixture is known by it.
    pub(crate) digest: Digest,
}

pub(crate) struct Machine {
    replica: Arc<Replica>,
    row: MachineRow,
    /// The fork point of an unmerged island, while the index has not passed it.
    fork: Option<u64>,
    _running: watch::Receiver<()>,
}

impl MachineRow {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, codec::CodecError> {
        codec::decode(ROW_VERSION, bytes, ROW_BYTES_MAX)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, codec::CodecError> {
        codec::encode(ROW_VERSION, self, ROW_BYTES_MAX)
    }
}

/// Why a log entry cannot be applied. The replica closes with this as its reason.
#[derive(Debug, thiserror::Error)]
enum EntryError {
    #[error("entry {0}: unknown op: {1}")]
    UnknownOp(u64, codec::CodecError),
    #[error("entry {0}: {1}")]
    Apply(u64, ApplyError),
    #[error("entry {0}: {1}")]
    Digest(u64, state::ReadError),
}

fn apply(replica: &Replica, view: &dyn KvRead, command: &Command) -> Result<state::Applied, ApplyError> {
    if !command.op.properties().may_take_long {
        return (replica.apply)(view, replica.kind, command);
    }
    let mut applied = Err(ApplyError::Corrupt("the op was not applied".to_owned()));
    let mut apply = || applied = (replica.apply)(view, replica.kind, command);
    replica.pool.run_here(&mut apply);
    applied
}

/// One entry that stands in the overlay and is not written yet.
struct Waiting {
    responder: Option<ApplyResponder<TypeConfig>>,
    applied: Applied,
    effects: Vec<Effect>,
}

impl Machine {
    /// # Errors
    /// [`KvError::Damaged`] when the adapter's row does not decode.
    pub(crate) fn open(replica: Arc<Replica>) -> Result<Self, KvError> {
        let row = match replica.rows.machine_row()? {
            Some(bytes) => MachineRow::decode(&bytes)
                .map_err(|error| KvError::Damaged(format!("group {}: {error}", replica.group)))?,
            None => MachineRow::default(),
        };
        #[cfg(feature = "mutants")]
        if mutants::is_planted(Mutant::ReuseUid) {
            replica.rows.forget_uid_next()?;
        }
        let saved = replica.current_snapshot().and_then(|file| file.header.meta.last_log_id);
        replica.growth().entries = row.applied.next_index().saturating_sub(saved.next_index());
        let machine = Self {
            _running: replica.machine.subscribe(),
            replica,
            row,
            fork: None,
        };
        machine.note_changed();
        machine.notify_applied();
        Ok(machine)
    }

    /// Has an index that is rebuilt from the log keep the fork point of an unmerged island when it gets there.
    pub(crate) async fn watch_for_fork_point(&mut self) {
        let replica = Arc::clone(&self.replica);
        let find = move || crate::survivor::oldest_journal(&*replica.disk, replica.group, replica.incarnation);
        // An island can be merged without its fork point, and the survivor reports an unreadable journal.
        let journal = blocking::run(&*self.replica.pool, find).await.ok().flatten();
        self.fork = journal.map(|(_, fork)| fork);
    }

    fn keep_fork_point(&self) -> io::Result<()> {
        let row = self.row.encode().map_err(io::Error::other)?;
        if let Err(error) = self.replica.rows.pin().keep(row) {
            tracing::warn!(group = self.replica.group.0, %error, "cannot restore the fork point in the index");
        }
        Ok(())
    }

    /// How far index or snapshot reach.
    pub(crate) fn has(&self) -> Option<LogId> {
        self.row.applied.max(self.saved())
    }

    /// How far the snapshot reaches.
    fn saved(&self) -> Option<LogId> {
        self.replica.current_snapshot()?.header.meta.last_log_id
    }

    /// The members according to the index and to the snapshot.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        let saved = self
            .replica
            .current_snapshot()
            .map(|file| file.header.meta.last_membership);
        let memberships = saved.iter().chain([&self.row.membership]);
        let nodes = memberships.flat_map(|stored| stored.membership().ids());
        nodes.map(NodeId).collect()
    }

    /// Makes a snapshot, unless the present one includes this applied entry.
    pub(crate) async fn save_before_purge(&self, upto: LogId) -> io::Result<()> {
        if self.saved().is_some_and(|saved| saved.index >= upto.index) {
            return Ok(());
        }
        self.builder(true).build().await.map(drop)
    }

    /// Makes a snapshot of what neither the log nor a snapshot has, so that a lost index can be made again.
    ///
    /// The index can be ahead of the log: entries that others had committed were applied, and then found no room in the log
    /// here, or were lost from it in a power loss; openraft then counts the log as purged up to what is applied. And the
    /// snapshot up to which it was purged can be lost.
    pub(crate) async fn save_what_the_log_lacks(&self, last: Option<LogId>, purged: Option<LogId>) -> io::Result<()> {
        let saved = self.saved();
        if self.row.applied <= saved || (self.row.applied <= last && purged <= saved) {
            return Ok(());
        }
        self.builder(true).build().await.map(drop)
    }

    fn note_changed(&self) {
        self.replica.set_changed(self.row.applied.map(|id| id.index));
    }

    fn notify_applied(&self) {
        self.replica
            .set_applied(self.row.applied.as_ref().map_or(0, |id| id.index + 1));
    }

    /// Applies one entry on top of the overlay.
    fn apply_entry(
        replica: &Replica,
        row: &mut MachineRow,
        overlay: &mut Overlay<'_>,
        entry: crate::types::Entry,
    ) -> Result<(Applied, Vec<Effect>), EntryError> {
        let log_id = entry.log_id();
        let index = log_id.index;
        let mut result = (Applied(None), Vec::new());
        let mut command_bytes = 0;
        let mut op_id = None;
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                row.membership = StoredMembership::new(Some(log_id), membership);
            }
            EntryPayload::Normal(data) => {
                let command = data.decode().map_err(|error| EntryError::UnknownOp(index, error))?;
                let applied = apply(replica, overlay, &command).map_err(|error| {
                    if matches!(&error, ApplyError::Kv(error) if index_may_do_better(error)) {
                        replica.note_passing();
                    }
                    EntryError::Apply(index, error)
                })?;
                overlay.append(applied.batch);
                command_bytes = data.0.len() as u64;
                op_id = Some(command.op_id);
                result = (Applied(Some(applied.outcome)), applied.effects);
            }
        }
        let noted = state::history::note_entry(overlay, replica.incarnation, log_id.leader_id.term, index, op_id);
        overlay.append(noted.map_err(|error| EntryError::Digest(index, error))?);
        row.applied = Some(log_id);
        replica.count_entry(command_bytes);
        if index.is_multiple_of(DIGEST_INTERVAL) {
            let digest = state::digest::stored(overlay).map_err(|error| EntryError::Digest(index, error))?;
            replica.keep_digest(DigestAt { index, digest });
        }
        Ok(result)
    }

    /// Writes what the overlay holds and answers those who wait for it.
    async fn write(&mut self, overlay: Overlay<'_>, waiting: &mut Vec<Waiting>) -> io::Result<()> {
        if waiting.is_empty() {
            return Ok(());
        }
        let rows = &self.replica.rows;
        if mutants::is_planted(Mutant::AppliedApart) {
            let row = self.row.encode().map_err(io::Error::other)?;
            let written = rows.write(&*self.replica.pool, Batch::default(), &row).await;
            written.map_err(io::Error::other)?;
        }
        self.row.digest = state::digest::stored(&overlay).map_err(io::Error::other)?;
        let row = self.row.encode().map_err(io::Error::other)?;
        if let Err(error) = rows.write(&*self.replica.pool, overlay.into_batch(), &row).await {
            if index_may_do_better(&error) {
                self.replica.note_passing();
            }
            self.replica.close(&format!("index: {error}"));
            return Err(io::Error::other(error));
        }
        if waiting.iter().any(|done| !done.effects.is_empty()) {
            self.note_changed();
        }
        // Before the index is told: who sees the index finds every effect up to it.
        for done in waiting.iter_mut().filter(|done| !done.effects.is_empty()) {
            self.replica.publish(std::mem::take(&mut done.effects).into());
        }
        self.notify_applied();
        for done in waiting.drain(..) {
            if let Some(responder) = done.responder {
                responder.send(done.applied);
            }
        }
        Ok(())
    }

    fn builder(&self, is_forced: bool) -> Builder {
        // Also if the build fails: the next attempt waits for as much log again.
        *self.replica.growth() = LogGrowth::default();
        Builder {
            replica: Arc::clone(&self.replica),
            pin: Some(self.replica.rows.pin()),
            meta: SnapshotMeta {
                last_log_id: self.row.applied,
                last_membership: self.row.membership.clone(),
            },
            is_forced,
        }
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.row.applied, self.row.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let replica = Arc::clone(&self.replica);
        let _busy = replica.busy.lock().await;
        if let Some(reason) = replica.closed() {
            return Err(io::Error::other(reason));
        }
        let rows: Arc<GroupRows> = Arc::clone(&self.replica.rows);
        let mut waiting = Vec::new();
        let mut overlay = Overlay::new(&*rows);
        while let Some(next) = entries.next().await {
            let (entry, responder) = match next {
                Ok(next) => next,
                Err(error) => {
                    self.write(overlay, &mut waiting).await?;
                    return Err(error);
                }
            };
            let applied = self.row.applied.map(|id| id.index);
            if self.fork.take_if(|fork| applied == Some(*fork)).is_some() && rows.kept().is_none() {
                self.write(overlay, &mut waiting).await?;
                overlay = Overlay::new(&*rows);
                self.keep_fork_point()?;
            }
            match Self::apply_entry(&self.replica, &mut self.row, &mut overlay, entry) {
                Ok((applied, effects)) => waiting.push(Waiting {
                    responder,
                    applied,
                    effects,
                }),
                Err(error) => {
                    let reason = error.to_string();
                    self.write(overlay, &mut waiting).await?;
                    self.close_on(&reason).await;
                    return Err(io::Error::other(reason));
                }
            }
            if overlay.batch().len() >= BATCH_ROWS {
                self.write(overlay, &mut waiting).await?;
                overlay = Overlay::new(&*rows);
            }
        }
        self.write(overlay, &mut waiting).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        (force || !self.replica.is_sending_snapshot()).then(|| self.builder(force))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.builder(false)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let Some(file) = snapshot else {
            return Err(io::Error::other("there is no file to install"));
        };
        let replica = Arc::clone(&self.replica);
        let _busy = replica.lock_open().await?;
        let result = self.install(meta, file).await;
        if let Err(error) = &result {
            if may_pass(error) {
                self.replica.note_passing();
            }
            self.replica.close(&format!("cannot install a snapshot: {error}"));
        }
        result
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.replica.current_snapshot().map(|file| Snapshot {
            meta: file.header.meta.clone(),
            snapshot: Some(file),
        }))
    }
}

impl Machine {
    /// Closes, since a command cannot be applied. Where the rows are not those that were written, the replica is repaired from the
    /// others. Where they are, the others have come to the same: all would be rebuilt, and nobody has the state any more.
    async fn close_on(&self, reason: &str) {
        let voters = self.row.membership.membership().voter_ids().count();
        let may_be_repaired = voters >= scrub::VOTERS_MIN && !self.replica.may_pass();
        // What is wrong with the engine itself is found by who looks after it.
        if may_be_repaired && scrub::are_corrupt(&self.replica.rows.pin()).await.unwrap_or(false) {
            self.replica
                .close_for_repair(&format!("rows of the index are not what was written: {reason}"));
        } else {
            self.replica.close(reason);
        }
    }

    async fn install(&mut self, meta: &SnapshotMeta, file: SnapshotFile) -> io::Result<()> {
        // What an install that was given up left behind takes room.
        let cleaner = Arc::clone(&self.replica.pool);
        self.replica.rows.collect(&*cleaner).await.map_err(io::Error::other)?;
        let install = self.replica.rows.install().map_err(io::Error::other)?;
        let mut sum = state::digest::Sum::default();
        let (path, open) = (file.path.clone(), Arc::clone(&file.file));
        let pool = Arc::clone(&self.replica.pool);
        let mut reader = blocking::run(&*pool, move || RowReader::open(&path, open))
            .await
            .map_err(io::Error::other)?;
        loop {
            let (back, mut rows) = blocking::run(&*pool, move || {
                let rows = reader.next_rows(CHUNK_BYTES)?;
                Ok((reader, rows))
            })
            .await
            .map_err(io::Error::other)?;
            reader = back;
            if rows.is_empty() {
                break;
            }
            for (key, value) in &rows {
                sum.add(key, value);
            }
            if mutants::is_planted(Mutant::HalfSnapshot) {
                rows.truncate(rows.len() / 2);
            }
            install.add(&rows).map_err(io::Error::other)?;
        }
        let digest = install.digest().map_err(io::Error::other)?;
        if sum.digest() != digest {
            return Err(self.refuse(file).await);
        }
        let row = MachineRow {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            digest,
        };
        let encoded = row.encode().map_err(io::Error::other)?;
        install.finish(&encoded).await.map_err(io::Error::other)?;
        self.row = row;
        *self.replica.growth() = LogGrowth::default();
        self.replica.rows.checkpoint(&*pool).await;
        keep_snapshot(&self.replica, file).await.map_err(io::Error::other)?;
        self.note_changed();
        // Before the index is told: who sees the index finds that there is more to look at.
        self.replica.publish_replaced();
        self.notify_applied();
        // Still here, where no other state is installed and the replica not opened anew meanwhile: it would use the same keys.
        self.replica.rows.collect(&*cleaner).await.map_err(io::Error::other)
    }
}

impl Machine {
    /// The digest in a snapshot is what all replicas are compared by, and tells nothing of rows that it was not made from. A
    /// file where the two differ goes, so that it is not found at the next opening; another may be sent then.
    async fn refuse(&self, file: SnapshotFile) -> io::Error {
        let disk = Arc::clone(&self.replica.disk);
        let refused = DiskError::new(
            DiskErrorKind::Damaged,
            &file.path,
            "the snapshot's rows do not match its digest",
        );
        let removed = blocking::run(&*self.replica.pool, move || {
            disk.remove(&file.path)?;
            disk.sync_dir(snapshot::DIRECTORY)
        });
        io::Error::other(removed.await.err().unwrap_or(refused))
    }
}

/// Makes a snapshot from a pin.
pub(crate) struct Builder {
    replica: Arc<Replica>,
    pin: Option<Pin>,
    meta: SnapshotMeta,
    is_forced: bool,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        match self.build().await {
            Ok(file) => Ok(Snapshot {
                meta: file.header.meta.clone(),
                snapshot: Some(file),
            }),
            // A full disk must not end the group: nothing is purged, and the next attempt may do better. openraft takes a
            // snapshot of nothing as one that is older than what it has.
            Err(error) if is_sync_failed(&error) => {
                // The system may have dropped what others wrote as well: nothing on this disk can be believed any more.
                self.replica.ties.failed.tell(&format!("snapshot: {error}"));
                Err(error)
            }
            Err(error) if !self.is_forced => {
                tracing::error!(group = self.replica.group.0, error = %error, "cannot create a snapshot");
                Ok(Snapshot {
                    meta: SnapshotMeta::default(),
                    snapshot: None,
                })
            }
            Err(error) => Err(error),
        }
    }
}

impl Builder {
    async fn build(&mut self) -> io::Result<SnapshotFile> {
        let Some(pin) = self.pin.take() else {
            return Err(io::Error::other("a builder makes one snapshot"));
        };
        let replica = Arc::clone(&self.replica);
        let header = Header {
            group: replica.group,
            incarnation: replica.incarnation,
            meta: self.meta.clone(),
        };
        if let Some(current) = replica.current_snapshot()
            && current.header == header
            && !current.is_corrupt()
        {
            return Ok(current);
        }
        // Groups with an equal load are due together, and all their snapshots at once would stall the node's clients.
        let turn = replica.snapshot_turn.lock().await;
        if let Some(reason) = replica.closed() {
            return Err(io::Error::other(reason));
        }
        let disk = Arc::clone(&replica.disk);
        let mut writer = blocking::run(&*replica.pool, move || Writer::create(disk, header))
            .await
            .map_err(io::Error::other)?;
        let mut from = Vec::new();
        loop {
            let (rows, has_more) = pin.chunk(&from, &[0xFF], CHUNK_ROWS).await.map_err(io::Error::other)?;
            if let Some((last, _)) = rows.last() {
                from = [last.as_slice(), &[0]].concat();
            }
            writer = blocking::run(&*replica.pool, move || {
                writer.add(&rows)?;
                Ok(writer)
            })
            .await
            .map_err(io::Error::other)?;
            if !has_more {
                break;
            }
        }
        drop(pin);
        writer = blocking::run(&*replica.pool, move || {
            writer.seal()?;
            Ok(writer)
        })
        .await
        .map_err(io::Error::other)?;
        // An index that a crash leaves behind the snapshot would be installed again from it.
        replica.rows.checkpoint(&*replica.pool).await;
        // Other groups must not wait for this one's lock, which an install holds for long.
        drop(turn);
        let busy = replica.lock_open().await?;
        let path = blocking::run(&*replica.pool, move || writer.publish())
            .await
            .map_err(io::Error::other)?;
        drop(busy);
        let disk = Arc::clone(&replica.disk);
        let file = blocking::run(&*replica.pool, move || snapshot::verify(&*disk, &path))
            .await
            .map_err(io::Error::other)?;
        let busy = replica.lock_open().await?;
        keep_snapshot(&replica, file.clone()).await.map_err(io::Error::other)?;
        drop(busy);
        collect(&replica).await.map_err(io::Error::other)?;
        Ok(file)
    }
}

/// Removes what no pin needs any more, while the replica goes on. Not once it is closed: opened anew, it uses the same keys.
async fn collect(replica: &Arc<Replica>) -> Result<(), KvError> {
    loop {
        let _busy = replica.busy.lock().await;
        if replica.closed().is_some() || !replica.rows.collect_piece(&*replica.pool).await? {
            return Ok(());
        }
    }
}

/// Makes a verified file the group's snapshot and removes the one before it.
async fn keep_snapshot(replica: &Arc<Replica>, file: SnapshotFile) -> Result<(), DiskError> {
    let Some(old) = replica.replace_snapshot(file) else {
        return Ok(());
    };
    let disk = Arc::clone(&replica.disk);
    blocking::run(&*replica.pool, move || match disk.remove(&old.path) {
        Err(error) if error.kind != DiskErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(snapshot::DIRECTORY),
    })
    .await
}

/// The error of the disk behind an error.
fn disk_kind(error: &io::Error) -> Option<DiskErrorKind> {
    let inner = error.get_ref()?;
    inner.downcast_ref::<DiskError>().map(|error| error.kind)
}

fn is_sync_failed(error: &io::Error) -> bool {
    disk_kind(error) == Some(DiskErrorKind::SyncFailed)
}

/// Whether the same may go well when it is tried again: there was no room, the system refused a call, or a snapshot was damaged,
/// in whose place another is made or sent. Not after a failed sync, and not where bytes of the index are wrong.
pub(crate) fn may_pass(error: &io::Error) -> bool {
    let index = error.get_ref().and_then(|inner| inner.downcast_ref::<KvError>());
    let may_pass = [DiskErrorKind::Full, DiskErrorKind::Other, DiskErrorKind::Damaged];
    disk_kind(error).is_some_and(|kind| may_pass.contains(&kind)) || index.is_some_and(index_may_do_better)
}

fn index_may_do_better(error: &KvError) -> bool {
    matches!(error, KvError::Full | KvError::Io(_))
}

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn the_machine_row_keeps_its_bytes() {
        fixtures::v1!().check_with(
            "machine-row",
            |row: &MachineRow| row.encode().unwrap(),
            MachineRow::decode,
        );
    }
}
