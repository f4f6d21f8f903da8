//! Which journals of one island are merged under the same id.

use core_types::feature_level;
use proptest::prelude::*;

use super::recovery::copy_of;
use super::*;
use crate::apply::{RunStart, begin_run};
use crate::island::{IslandId, JournalHistory};

const ISLAND: IslandId = IslandId {
    replica: NodeId(3),
    fork: 50,
    number: 1,
};

/// A journal: for each record, the process that has written it.
type Journal = Vec<u128>;

fn history_of(fork: &Group, journal: &Journal) -> JournalHistory {
    let mut island = copy_of(fork);
    let mut last = None;
    for (record, boot) in (1..).zip(journal) {
        if last.replace(boot) != Some(boot) {
            let mut command = island.command(Op::Mailbox(MailboxOp::ShareQueue));
            command.op_id.boot = *boot;
            let start = RunStart {
                island: ISLAND,
                record,
                is_resumed: true,
            };
            let batch = begin_run(&island.engine, start, &command).unwrap();
            island.engine.write(&batch).unwrap();
        }
    }
    JournalHistory::of_island(&island.engine, ISLAND, journal.len() as u64).unwrap()
}

proptest! {
    /// Each process starts from a prefix of an earlier journal, and may append to it.
    #[test]
    fn journals_share_an_id_only_if_one_is_a_prefix_of_the_other(
        processes in prop::collection::vec((any::<prop::sample::Index>(), 0_usize..12, 0_usize..4), 1..8),
    ) {
        let fork = Group::with_ann().at_level(feature_level::JOURNAL_RUNS);
        let mut trunk = copy_of(&fork);
        let mut merged: Vec<(Journal, IslandId)> = Vec::new();
        for (boot, (source, kept, appended)) in (1..).zip(processes) {
            let mut journal = if merged.is_empty() { vec![0] } else { source.get(&merged).0.clone() };
            journal.truncate(kept.max(1));
            journal.extend(std::iter::repeat_n(boot, appended));

            let history = history_of(&fork, &journal);
            trunk.done(MailboxOp::ClaimIsland(ISLAND, history.clone()));
            let branch = history.branch(&trunk.engine, ISLAND).unwrap();
            prop_assert!(branch.is_claimed);

            let is_related = |other: &Journal| other.starts_with(&journal) || journal.starts_with(other);
            prop_assert!(merged.iter().all(|(other, id)| *id != branch.id || is_related(other)));
            if merged.iter().all(|(other, _)| is_related(other)) {
                prop_assert_eq!(branch.id, ISLAND);
            }
            merged.push((journal, branch.id));
        }
    }
}
