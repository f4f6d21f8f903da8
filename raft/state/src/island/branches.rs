//! Tells the branches of an island's journal apart.
//!
//! A survivor whose disk has gone back continues its journal at an earlier record, or begins it again under the same
//! id. Its revisions then name other changes than those that the trunk has merged, or that a journal replica holds. So
//! journals are compared as logs are (ADR 13): a *run* is what one process has appended, and is known by its first op.
//!
//! Invariant (I18): all journals that are merged under one id are prefixes of one another.
//!
//! Not here: the ops that write the row (`apply::journal_runs`).

use core_types::{KvRead, OpId};
use serde::{Deserialize, Serialize};

use super::IslandId;
use crate::keys;
use crate::store::{self, ReadError};

/// The runs of a journal. On the trunk, it describes the longest journal that was submitted under an id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalHistory {
    /// Oldest first. Records from before feature level 9 belong to none, nor do a journal's initial records.
    runs: Vec<Run>,
    /// The number of records. On an island it is not kept current.
    length: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    /// The number of its first record. A journal's first record is number 1.
    first: u64,
    op: OpId,
}

/// The id under which a journal is merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The island's own id, unless another branch of its journal has taken that.
    pub id: IslandId,
    /// The trunk has recorded the whole journal under that id, so no other branch can take it.
    pub is_claimed: bool,
}

impl JournalHistory {
    /// The history of the first `length` records of an island's journal, from the state of that island or a successor.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn of_island(view: &dyn KvRead, island: IslandId, length: u64) -> Result<Self, ReadError> {
        let mut history: Self = store::load(view, &keys::journal_history(&island))?.unwrap_or_default();
        history.runs.retain(|run| run.first <= length);
        history.length = length;
        Ok(history)
    }

    /// The first branch of an island on the trunk that this journal continues or is a prefix of.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn branch(&self, trunk: &dyn KvRead, island: IslandId) -> Result<Branch, ReadError> {
        let mut id = island;
        loop {
            let Some(known) = store::load::<Self>(trunk, &keys::journal_history(&id))? else {
                // A journal without runs has nothing to record, and its group may not know the op.
                let is_claimed = self.runs.is_empty();
                return Ok(Branch { id, is_claimed });
            };
            if self.agrees_with(&known) {
                let is_claimed = known.length >= self.length;
                return Ok(Branch { id, is_claimed });
            }
            id.fork = id.fork.wrapping_add(BRANCH_STEP);
        }
    }

    /// Starts a run with the journal's last record, which `op` has made.
    pub(crate) fn begin_run(&mut self, op: OpId) {
        self.runs.push(Run { first: self.length, op });
        if self.runs.len() > RUNS_MAX {
            self.runs.remove(0);
        }
    }

    fn agrees_with(&self, other: &Self) -> bool {
        let common = self.length.min(other.length);
        self.run_of(common) == other.run_of(common)
    }

    fn run_of(&self, record: u64) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.first <= record)
    }
}

/// Each further branch has an id whose fork point is higher by this. No log index is that high.
const BRANCH_STEP: u64 = 1 << 48;
/// The runs that a history keeps. A journal that ends in a forgotten one is merged as another branch. Cost: 40 bytes
/// each.
const RUNS_MAX: usize = 1024;
