//! Replaces a corrupt log by what can still be read of it, for a replica that will never vote again.
//!
//! A blank entry takes the place of each corrupt one. The entries after the first of those count as uncommitted, because
//! their results may now differ from those that clients know. A recovery or a merge gives their mail new UIDs.
//!
//! Not here: repairing the log of a replica that goes on voting; the mail of the corrupt entries (`survivor::salvage`).

use std::sync::Arc;

use bytes::Bytes;
use core_types::{Disk, DiskError, KvEngine};

use crate::config::OpenError;
use crate::generation::GroupRows;
use crate::groups::Inner;
use crate::log::{GroupKey, LogEntry, LogError, LogMark, Record, SharedLog};
use crate::machine::MachineRow;
use crate::recovery::ReplicaError;
use crate::types::Vote;
use crate::{log_store, snapshot};

/// The term of such a log's vote. It only has to be above that of every entry.
const FINAL_TERM: u64 = 1 << 48;

impl Inner {
    /// Rewrites a replica's log. The caller holds `opening`, and the replica is marked or its incarnation has ended.
    pub(crate) async fn keep_readable_log(&self, key: GroupKey) -> Result<(), OpenError> {
        let failed = |detail: String| OpenError::Log {
            group: key.group,
            detail,
        };
        self.keep_unreferenced_blobs().await?;
        // The new log leaves out what the index has.
        self.checkpoint().await?;

        let engine = Arc::clone(&self.dependencies.engine);
        let log = self.dependencies.log.clone();
        let records = self
            .on_disk(move |disk| Ok(readable_records(disk, engine, &log, key)))
            .await?;
        let records = records.map_err(|error| failed(error.to_string()))?;

        let written = self.dependencies.log.write(key, records).await;
        written.map_err(|error| failed(error.to_string()))
    }
}

/// A whole new log, with the entries that the index lacks.
fn readable_records(
    disk: &dyn Disk,
    engine: Arc<dyn KvEngine>,
    log: &SharedLog,
    key: GroupKey,
) -> Result<Vec<Record>, ReplicaError> {
    let vote = log_store::encode_vote(&Vote::new(FINAL_TERM, 0))?;
    let mut records = vec![Record::Created, Record::Vote(vote)];
    let Some(state) = log.state(key).filter(|state| state.damage.is_none()) else {
        // Not even the log ids are known.
        return Ok(records);
    };

    let indexed = applied_in_index(engine, key);
    if indexed < state.purged && applied_in_snapshot(disk, key)? < state.purged {
        // The entries cannot be applied without those before them.
        return Ok(records);
    }

    let mut previous = indexed.max(state.purged);
    records.extend(previous.map(|upto| Record::Purge { upto }));

    let first = previous.map_or(0, |mark| mark.index + 1);
    let end = state.last.map_or(0, |mark| mark.index + 1);
    let mut committed = None;
    let mut is_complete = true;
    for index in first..end {
        let entry = match log.read(key, index..index + 1, 1).map(|mut read| read.pop()) {
            Ok(Some(entry)) => entry,
            // The next attempt may be able to read it.
            Err(error @ LogError::Disk(_)) => return Err(error.into()),
            Ok(None) | Err(_) => {
                is_complete = false;
                let term = previous.map_or(0, |mark| mark.term);
                blank(LogMark { term, index })?
            }
        };
        if is_complete && state.committed.is_some_and(|mark| index <= mark.index) {
            committed = Some(entry.mark);
        }
        previous = Some(entry.mark);
        records.push(Record::Append(entry));
    }

    if !is_complete {
        // No other log has this entry. So no other replica takes this log for a copy of its own, and skips its merge.
        let last = LogMark {
            term: FINAL_TERM,
            index: end,
        };
        records.push(Record::Append(blank(last)?));
    }
    records.extend(committed.map(Record::Committed));
    Ok(records)
}

/// `None` also if the index cannot be read, which the opening of the replica then reports.
fn applied_in_index(engine: Arc<dyn KvEngine>, key: GroupKey) -> Option<LogMark> {
    let rows = GroupRows::open(engine, key.group, key.incarnation).ok()?;
    let applied = MachineRow::decode(&rows.machine_row().ok()??).ok()?.applied;
    applied.as_ref().map(log_store::to_mark)
}

fn applied_in_snapshot(disk: &dyn Disk, key: GroupKey) -> Result<Option<LogMark>, DiskError> {
    let newest = snapshot::load_newest(disk, key.group, key.incarnation, None)?.newest;
    let applied = newest.and_then(|file| file.header.meta.last_log_id);
    Ok(applied.as_ref().map(log_store::to_mark))
}

fn blank(mark: LogMark) -> Result<LogEntry, ReplicaError> {
    let body = Bytes::from(log_store::encode_blank(mark)?);
    Ok(LogEntry { mark, body })
}
