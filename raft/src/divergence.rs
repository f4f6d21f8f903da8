//! Keeps a failed replica from being reset while it has committed entries that its group lacks (ADR 13).
//!
//! Such a replica gets the mark [`DIVERGED`]. It stays as it is until its incarnation has ended, and is then merged.
//!
//! Not here: the checks of a running replica (`group::history`); starting the recovery (crate `cluster`).

use std::sync::Arc;
use std::time::Duration;

use core_types::{Batch, Disk, DiskError, GroupId, KvEngine, NodeId};
use openraft::EntryPayload;
use state::history::{self, History, Run};
use state::{GroupOp, MemoryEngine, Op, Overlay};
use transport::{Class, Rpc};

use crate::config::{OpenError, RepairError};
use crate::frame::{Attempt, Request, Response};
use crate::generation::GroupRows;
use crate::groups::Inner;
use crate::incarnations::kind_of;
use crate::log::{GroupKey, SharedLog};
use crate::machine::MachineRow;
use crate::network::exchange;
use crate::recovery::ReplicaError;
use crate::stopped_snapshot::StoppedSnapshot;
use crate::{log_store, snapshot};

/// The repair mark of a replica that has committed entries which the group's leader lacks.
pub(crate) const DIVERGED: &str =
    "it has committed changes that the group's leader lacks, because a disk has lost writes or is an older image";

impl Inner {
    pub(crate) async fn is_marked_diverged(&self, key: GroupKey) -> Result<bool, DiskError> {
        let mark = self.on_disk(move |disk| snapshot::marked(disk, key.group, key.incarnation));
        Ok(mark.await?.is_some_and(|mark| mark == DIVERGED))
    }

    /// Fails unless the leader has every op that a closed replica is known to have committed.
    pub(crate) async fn check_before_reset(&self, key: GroupKey, leader: NodeId) -> Result<(), RepairError> {
        let engine = Arc::clone(&self.dependencies.engine);
        let log = self.dependencies.log.clone();
        let read = self.on_disk(move |disk| Ok(last_committed_ops(disk, engine, &log, key)));
        let run = match read.await.map_err(OpenError::from)? {
            Ok(Some(run)) => run,
            Ok(None) => return Ok(()),
            Err(error) => {
                // A state that cannot be read cannot be merged either, but a mailbox group's blobs can be salvaged.
                tracing::warn!(group = key.group.0, %error, "cannot read the history of the failed replica");
                if key.group != GroupId::DIRECTORY {
                    self.keep_unreferenced_blobs().await.map_err(OpenError::from)?;
                }
                return Ok(());
            }
        };

        let rpc = &*self.dependencies.rpc;
        match leader_contains(rpc, key, leader, run, self.config.request_timeout).await {
            Some(true) => Ok(()),
            Some(false) => {
                let mark = self.on_disk(move |disk| snapshot::replace_mark(disk, key.group, key.incarnation, DIVERGED));
                mark.await.map_err(OpenError::from)?;
                Err(RepairError::Diverged(key.group))
            }
            None => Err(RepairError::NotTakenOut {
                group: key.group,
                detail: format!("node {leader} has not confirmed that it has this replica's changes"),
            }),
        }
    }
}

/// Asks a leader whether its history contains a run. `None` if it does not answer, or cannot tell now.
pub(crate) async fn leader_contains(
    rpc: &dyn Rpc,
    key: GroupKey,
    leader: NodeId,
    run: Run,
    timeout: Duration,
) -> Option<bool> {
    // The leader gives up a little earlier, so that its response comes in time.
    let timeout_millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX) / 10 * 9;
    let request = Request::Contains { run, timeout_millis };
    match exchange(rpc, key, leader, Class::Control, request, timeout).await {
        Ok(Ok(Response::Contains(Attempt::Done(contains)))) => Some(contains),
        _ => None,
    }
}

/// The last run with ops that a closed replica has committed, by its index or snapshot and by its log.
fn last_committed_ops(
    disk: &dyn Disk,
    engine: Arc<dyn KvEngine>,
    log: &SharedLog,
    key: GroupKey,
) -> Result<Option<Run>, ReplicaError> {
    let rows = GroupRows::open(engine, key.group, key.incarnation)?;
    let row = rows
        .machine_row()?
        .map(|bytes| MachineRow::decode(&bytes))
        .transpose()?;
    if let Some(applied) = row.and_then(|row| row.applied) {
        // After a crash, the index lacks the entries since its last checkpoint.
        return continue_history(Overlay::new(&*rows), applied.index + 1, log, key);
    }

    let empty = MemoryEngine::default();
    let mut state = Overlay::new(&empty);
    let mut next = 0;
    if let Some(mut snapshot) = StoppedSnapshot::newest(disk, key)? {
        next = snapshot.next_index();
        state.append(history_rows(&mut snapshot)?);
    }
    continue_history(state, next, log, key)
}

/// The rows of a snapshot that its history depends on. They are the first.
fn history_rows(snapshot: &mut StoppedSnapshot) -> Result<Batch, DiskError> {
    let mut batch = Batch::default();
    while let Some(rows) = snapshot.next_rows()? {
        for (key, value) in rows {
            if history::is_past_rows(&key) {
                return Ok(batch);
            }
            batch.put(key, value);
        }
    }
    Ok(batch)
}

/// Adds the committed entries from `next` on to the history of a state, and returns its last run with ops.
fn continue_history(
    mut state: Overlay<'_>,
    mut next: u64,
    log: &SharedLog,
    key: GroupKey,
) -> Result<Option<Run>, ReplicaError> {
    let committed = log.state(key).and_then(|state| state.committed);
    let end = committed.map_or(0, |mark| mark.index + 1);

    while next < end {
        let term = log.term_at(key, next).ok_or(ReplicaError::Gap(next))?;
        // A corrupt entry counts by its term, so that the intact ones after it are compared too.
        let entries = log_store::decode(Vec::from_iter(log.entry(key, next)))?;
        let command = match entries.into_iter().next().map(|entry| entry.payload) {
            Some(EntryPayload::Normal(data)) => Some(data.decode()?),
            Some(EntryPayload::Blank | EntryPayload::Membership(_)) | None => None,
        };

        // The history begins with the op that raises the level.
        if let Some(command) = &command
            && matches!(command.op, Op::Group(GroupOp::FeatureLevel { .. }))
        {
            let applied = state::apply(&state, kind_of(key.group), command)?;
            state.append(applied.batch);
        }
        let op = command.map(|command| command.op_id);
        let noted = history::note_entry(&state, key.incarnation, term, next, op)?;
        state.append(noted);
        next += 1;
    }
    Ok(History::read(&state, key.incarnation, next.saturating_sub(1))?.last_ops())
}
