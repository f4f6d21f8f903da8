//! Records the runs of an island's journal, on the island and on the trunk. See [`JournalHistory`].

use core_types::limits::DELIVERY_MEMORY;
use core_types::{Batch, KvRead, feature_level};

use crate::apply::tx::{Halt, Tx};
use crate::apply::{ApplyError, records, recovery, uid_jumps};
use crate::command::Command;
use crate::group::Reader;
use crate::island::{self, IslandId, JournalHistory};
use crate::keys::{self, Space};
use crate::outcome::Outcome;
use crate::rows::Prunable;
use crate::store;

/// The first record that a process appends to an island's journal.
#[derive(Clone, Copy, Debug)]
pub struct RunStart {
    /// The island.
    pub island: IslandId,
    /// The number of the record.
    pub record: u64,
    /// The process has loaded the journal from its disk, which may be an old image.
    pub is_resumed: bool,
}

/// The changes that precede the first command of a run, in the same journal record.
///
/// # Errors
/// [`ApplyError`].
pub fn begin_run(island: &dyn KvRead, start: RunStart, command: &Command) -> Result<Batch, ApplyError> {
    let reader = Reader::new(island);
    if reader.feature_level()? < feature_level::JOURNAL_RUNS {
        return Ok(Batch::default());
    }
    // A node that starts alone takes the other voters for absent. Its disk may have forgotten an earlier island.
    let may_repeat = start.is_resumed || !reader.absences()?.open.is_empty();

    recovery::transact(island, command.time, |tx| {
        let mut history = JournalHistory::of_island(tx.view(), start.island, start.record)?;
        history.begin_run(command.op_id);
        tx.put(keys::journal_history(&start.island), &history)?;

        if may_repeat {
            uid_jumps::skip_by_clock(tx)?;
        }
        // Another branch may have continued the same versions of records.
        for account in island::accounts(tx.view())? {
            records::end_epoch(tx, account)?;
        }
        Ok(())
    })
}

/// `ClaimIsland`: records a journal under the id of its branch, before any of it is merged.
pub(super) fn claim(tx: &mut Tx<'_>, island: IslandId, history: &JournalHistory) -> Result<Outcome, Halt> {
    let branch = history.branch(tx.view(), island)?;
    if !branch.is_claimed {
        record(tx, branch.id, history)?;
    }
    Ok(Outcome::Done)
}

/// In a recovery from an island: claims its journal and those of its predecessors, as far as they count as merged.
pub(super) fn claim_included(tx: &mut Tx<'_>) -> Result<(), Halt> {
    for key in store::keys(tx.view(), &Space::JournalHistory.range(&[]), usize::MAX)? {
        let island = IslandId::of_key(&key)?;
        let mut revisions: Vec<u64> = store::list(tx.view(), &keys::merged_accounts(&island), usize::MAX)?;
        revisions.extend(island::merged_queue_revision(tx.view(), &island)?);

        let length = revisions.into_iter().max().unwrap_or(0);
        let history = JournalHistory::of_island(tx.view(), island, length)?;
        record(tx, island, &history)?;
    }
    Ok(())
}

/// Stores a journal's history for as long as the trunk remembers its merge.
fn record(tx: &mut Tx<'_>, branch: IslandId, history: &JournalHistory) -> Result<(), Halt> {
    tx.put(keys::journal_history(&branch), history)?;
    Ok(tx.prune_after(DELIVERY_MEMORY, Prunable::JournalHistory(branch))?)
}
