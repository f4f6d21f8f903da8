//! Which log entries led to a state, so that two replicas can be compared after their logs are purged.
//!
//! A state has one row for each term. Raft gives a term one leader, but a disk that forgets can let a term begin twice.
//! So the row also names the term's first op, whose id is unique. A leader never continues its term after a restart,
//! and two states with the same row therefore agree on that term up to the end of the shorter run.
//!
//! Invariant: histories are compared here and nowhere else, and never by a bare index (ADR 13).
//!
//! Not here: what happens to a replica that has diverged (crate `raft`); which rows differ ([`crate::recovery`]).

use core_types::{Batch, Incarnation, KvRead, OpId, feature_level};
use serde::{Deserialize, Serialize};

use crate::keys::{self, Space};
use crate::store::{self, ReadError};
use crate::{digest, group};

/// How a term began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermRow {
    /// The index of its first entry.
    pub first: u64,
    /// The index and the id of its first op. `None` while it has only blank and membership entries.
    pub first_op: Option<(u64, OpId)>,
}

/// The entries of one term in one history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The term.
    pub term: u64,
    /// How it began.
    pub begun: TermRow,
    /// The index of its last entry.
    pub last: u64,
}

/// Where a run stands in relation to a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The history has all of its entries.
    Contained,
    /// The history ends before the run does, and does not contradict it.
    Ahead,
    /// The history has another entry in the place of one of the run's.
    Diverged,
}

/// The place at which two histories have taken different entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The index of the last entry that both have.
    pub common: u64,
    /// Names the side that is not the trunk. All replicas of that side arrive at the same value.
    pub branch: u64,
}

/// The entries that a state has applied in one incarnation, from the one that raised its feature level on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    runs: Vec<Run>,
    last: u64,
}

impl History {
    /// Reads the history of a state whose last entry in that incarnation has the index `last`.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn read(view: &dyn KvRead, incarnation: Incarnation, last: u64) -> Result<Self, ReadError> {
        let mut runs: Vec<Run> = Vec::new();
        let range = Space::Term.range(&[&incarnation.0.to_be_bytes()]);
        store::scan(view, &range, &mut |key, begun: TermRow| {
            if let Some(previous) = runs.last_mut() {
                previous.last = begun.first.saturating_sub(1);
            }
            let term = u64::from_be_bytes(store::part(key, 5)?);
            runs.push(Run { term, begun, last });
            Ok(true)
        })?;
        Ok(Self { runs, last })
    }

    /// The last run that has an op. A history that contains it has every op of this one.
    #[must_use]
    pub fn last_ops(&self) -> Option<Run> {
        self.runs.iter().rfind(|run| run.begun.first_op.is_some()).copied()
    }

    /// Compares a run of another history with this one.
    #[must_use]
    pub fn relation(&self, run: &Run) -> Relation {
        let common = self.last_common(run);
        if common == run.last {
            Relation::Contained
        } else if common >= self.last {
            Relation::Ahead
        } else {
            Relation::Diverged
        }
    }

    /// Where this history and the trunk's part. `None` if one continues the other, or if this one has no rows yet.
    #[must_use]
    pub fn fork_from(&self, trunk: &Self) -> Option<Fork> {
        let run = self
            .runs
            .iter()
            .find(|run| trunk.relation(run) != Relation::Contained)?;
        (trunk.relation(run) == Relation::Diverged).then(|| Fork {
            common: trunk.last_common(run),
            branch: branch_of(run),
        })
    }

    /// Whether this history is known to have an entry of another term at that index.
    #[must_use]
    pub fn contradicts(&self, term: u64, index: u64) -> bool {
        let covers = |run: &&Run| (run.begun.first..=run.last).contains(&index);
        self.runs.iter().find(covers).is_some_and(|run| run.term != term)
    }

    /// The index of the run's last entry that this history has, or else the index before the run.
    fn last_common(&self, run: &Run) -> u64 {
        let is_same_start = |ours: &&Run| ours.term == run.term && ours.begun.first == run.begun.first;
        let Some(ours) = self.runs.iter().find(is_same_start) else {
            return run.begun.first.saturating_sub(1);
        };

        let shorter = ours.last.min(run.last);
        if ours.begun.first_op == run.begun.first_op {
            return shorter;
        }

        // Only the entries before either side's first op can be the same.
        let first_ops = [ours.begun.first_op, run.begun.first_op].into_iter().flatten();
        first_ops.fold(shorter, |common, (index, _)| common.min(index.saturating_sub(1)))
    }
}

/// The rows that record an applied entry. `view` includes the entry's own changes. Most entries need no row.
///
/// # Errors
/// [`ReadError`].
pub fn note_entry(
    view: &dyn KvRead,
    incarnation: Incarnation,
    term: u64,
    index: u64,
    op: Option<OpId>,
) -> Result<Batch, ReadError> {
    let mut batch = Batch::default();
    let key = keys::term(incarnation, term);
    let first = match store::load::<TermRow>(view, &key)? {
        Some(row) if row.first_op.is_some() || op.is_none() => return Ok(batch),
        Some(row) => row.first,
        None if is_recorded(view)? => index,
        None => return Ok(batch),
    };

    let row = TermRow {
        first,
        first_op: op.map(|op| (index, op)),
    };
    let bytes = store::encode(&row).map_err(|error| store::corrupt(&key, &error.to_string()))?;
    batch.put(key, bytes);
    digest::update(view, &mut batch, None)?;
    Ok(batch)
}

/// Whether a state is at the feature level from which its history is recorded.
///
/// # Errors
/// [`ReadError`].
pub fn is_recorded(view: &dyn KvRead) -> Result<bool, ReadError> {
    Ok(group::Reader::new(view).feature_level()? >= feature_level::FORK_BY_LOG_ID)
}

/// Whether a key comes after all rows that [`History::read`] and [`note_entry`] need.
#[must_use]
pub fn is_past_rows(key: &[u8]) -> bool {
    key.first().is_some_and(|space| *space > Space::Term as u8)
}

fn branch_of(run: &Run) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&run.term.to_le_bytes());
    hasher.update(&run.begun.first.to_le_bytes());
    if let Some((_, op)) = run.begun.first_op {
        hasher.update(&op.boot.to_le_bytes());
        hasher.update(&op.seq.to_le_bytes());
    }

    let mut branch = [0; 8];
    hasher.finalize_xof().fill(&mut branch);
    u64::from_le_bytes(branch)
}

#[cfg(test)]
mod tests {
    use core_types::{KvEngine, NodeId, UnixMillis};
    use proptest::prelude::*;

    use super::*;
    use crate::{Command, GroupOp, MachineKind, MemoryEngine, Op};

    const INCARNATION: Incarnation = Incarnation(1);

    /// An entry's term, and the process that proposed its op if it has one.
    type Entry = (u64, Option<u128>);

    fn op(boot: u128, seq: u64) -> OpId {
        let node = NodeId(1);
        OpId { node, boot, seq }
    }

    fn history(level: u32, log: &[Entry]) -> History {
        let engine = MemoryEngine::default();
        let raise = Command {
            op_id: op(0, 0),
            settled_below: 0,
            time: UnixMillis(1),
            op: Op::Group(GroupOp::FeatureLevel { level }),
        };
        let raised = crate::apply(&engine, MachineKind::Mailbox, &raise).unwrap();
        engine.write(&raised.batch).unwrap();

        for (index, (term, boot)) in (1..).zip(log) {
            let batch = note_entry(&engine, INCARNATION, *term, index, boot.map(|boot| op(boot, index)));
            engine.write(&batch.unwrap()).unwrap();
        }
        assert_eq!(digest::stored(&engine).unwrap(), digest::recomputed(&engine).unwrap());
        History::read(&engine, INCARNATION, log.len() as u64).unwrap()
    }

    /// Appends terms, each with its step up and its number of ops. A leader begins with a blank entry.
    fn extend(log: &mut Vec<Entry>, boot: u128, terms: &[(u64, usize)]) {
        for (step, ops) in terms {
            let term = log.last().map_or(0, |(term, _)| *term) + step;
            log.push((term, None));
            log.extend(vec![(term, Some(boot)); *ops]);
        }
    }

    fn terms() -> impl Strategy<Value = Vec<(u64, usize)>> {
        prop::collection::vec((1_u64..3, 0_usize..3), 0..4)
    }

    #[test]
    fn nothing_is_recorded_below_the_feature_level() {
        let level = feature_level::FORK_BY_LOG_ID - 1;
        assert_eq!(history(level, &[(1, None), (1, Some(1))]).last_ops(), None);
    }

    proptest! {
        /// The replica may go on in the last common term. Both sides may then elect leaders in the same terms.
        #[test]
        fn the_rows_tell_what_the_whole_logs_would(
            common in terms(), continued in 0_usize..3, replica_terms in terms(), trunk_terms in terms(),
        ) {
            let mut replica = vec![(1, None), (1, Some(1))];
            extend(&mut replica, 1, &common);
            let mut trunk = replica.clone();
            let (term, _) = *replica.last().unwrap();
            replica.extend(vec![(term, Some(2)); continued]);
            extend(&mut replica, 2, &replica_terms);
            extend(&mut trunk, 3, &trunk_terms);

            let level = feature_level::FORK_BY_LOG_ID;
            let replica_history = history(level, &replica);
            let trunk_history = history(level, &trunk);

            let shared = replica.iter().zip(&trunk).take_while(|(ours, theirs)| ours == theirs).count();
            let expected = (shared < replica.len().min(trunk.len())).then_some(shared as u64);
            prop_assert_eq!(replica_history.fork_from(&trunk_history).map(|fork| fork.common), expected);

            let has_own_ops = replica[shared..].iter().any(|(_, boot)| boot.is_some());
            let relation = trunk_history.relation(&replica_history.last_ops().unwrap());
            prop_assert_eq!(relation != Relation::Contained, has_own_ops);

            for (index, (term, _)) in (1..).zip(&replica) {
                let other = trunk.get(index - 1).is_some_and(|(theirs, _)| theirs != term);
                prop_assert_eq!(trunk_history.contradicts(*term, index as u64), other);
            }
        }
    }
}
