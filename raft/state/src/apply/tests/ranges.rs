//! Flag ranges and pruning lists: a group that has them shows what one of the level before shows, and writes less.

use std::collections::BTreeMap;

use core_types::{Slot, feature_level};
use proptest::prelude::*;

use super::recovery::{self, copy_of, hand_in, merge, recovered};
use super::*;
use crate::island::{self, IslandAccount, IslandId};
use crate::keys::Space;
use crate::retention::{self, Policy, Retention};
use crate::rows::MessageRow;

const ARCHIVE: MailboxGuid = MailboxGuid([2; 16]);
/// More blocks than a scan reads at once.
const COUNT: usize = 3072;

/// Ann's INBOX with [`COUNT`] messages, a third of them with a keyword, all written at the level before.
fn filled() -> Group {
    let mut group = recovery::group().at_level(feature_level::RANGES - 1);
    for number in 1..=3 {
        group.deliver(number);
    }
    group.ask(store_keyword(2, "old"));
    for round in 0..10 {
        group.ask(MailboxOp::Copy {
            account: ANN,
            from: INBOX,
            to: INBOX,
            messages: guids(&group),
            seed: [round; 16],
        });
    }
    assert_eq!(guids(&group).len(), COUNT);
    group
}

fn rows(group: &Group) -> Vec<MessageRow> {
    group.reader().messages(INBOX, Uid(0), usize::MAX).unwrap()
}

fn guids(group: &Group) -> Vec<MessageGuid> {
    rows(group).iter().map(|row| row.guid).collect()
}

fn store(messages: Vec<MessageGuid>, change: FlagChange, flags: Flags) -> MailboxOp {
    MailboxOp::StoreFlags {
        account: ANN,
        mailbox: INBOX,
        messages,
        change,
        flags,
        unchanged_since: None,
    }
}

fn expunge_all(messages: Vec<MessageGuid>) -> MailboxOp {
    MailboxOp::Expunge {
        account: ANN,
        mailbox: INBOX,
        messages,
        only_deleted: false,
    }
}

fn stored_count(group: &Group, space: Space) -> usize {
    let keys = group.engine.entries().into_keys();
    keys.filter(|key| key[0] == space as u8).count()
}

/// An op on `count` messages of INBOX from `first` on, with a stride.
#[derive(Clone, Debug)]
struct Step {
    kind: u8,
    first: usize,
    count: usize,
    stride: usize,
    flags: u8,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let count = prop_oneof![1..4_usize, 4..600_usize, Just(COUNT)];
    let step = (0..10_u8, prop_oneof![Just(0), 0..COUNT], count, 1..4_usize, any::<u8>());
    let step = step.prop_map(|(kind, first, count, stride, flags)| Step {
        kind,
        first,
        count,
        stride,
        flags,
    });
    prop::collection::vec(step, 2..5)
}

impl Step {
    fn op(&self, group: &Group) -> MailboxOp {
        let count = if self.kind < 8 { self.count } else { self.count.min(300) };
        let messages = guids(group).into_iter().skip(self.first).step_by(self.stride);
        let messages = messages.take(count).collect();
        let mut flags = Flags::system(self.flags);
        flags
            .keywords
            .extend(Keyword::parse("new").filter(|_| self.flags > 128));
        match self.kind {
            0..4 => store(messages, FlagChange::Add, flags),
            4..6 => store(messages, FlagChange::Remove, flags),
            6..8 => store(messages, FlagChange::Replace, flags),
            8 => expunge_all(messages),
            _ => MailboxOp::Move {
                account: ANN,
                from: INBOX,
                to: ARCHIVE,
                messages,
            },
        }
    }
}

fn scanned(view: &dyn KvRead, (from, to): &(Vec<u8>, Vec<u8>), is_back: bool, limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        rows.push((key.to_vec(), value.to_vec()));
        rows.len() < limit
    };
    match is_back {
        true => view.scan_back(from, to, &mut visit).unwrap(),
        false => view.scan(from, to, &mut visit).unwrap(),
    }
    rows
}

/// The resolved rows of the group with ranges are the stored rows of the one without.
fn assert_same([plain, ranged]: &[Group; 2], first: usize) {
    let (plain, resolved) = (&plain.engine, Resolved::new(&ranged.engine));
    for space in [
        Space::Mailbox,
        Space::Message,
        Space::Change,
        Space::Guid,
        Space::Retained,
    ] {
        let all = scanned(plain, &space.range(&[]), false, usize::MAX);
        assert!(
            all == scanned(&resolved, &space.range(&[]), false, usize::MAX),
            "{space:?}"
        );
        let Some((key, _)) = all.get(first % all.len().max(1)) else {
            continue;
        };
        let (from, to) = space.range(&[&INBOX.0]);
        for range in [(from, key.clone()), (key.clone(), to)] {
            for (is_back, limit) in [(false, 300), (true, 300), (true, usize::MAX)] {
                let found = scanned(&resolved, &range, is_back, limit);
                assert!(
                    found == scanned(plain, &range, is_back, limit),
                    "{space:?} {is_back} {limit}"
                );
            }
        }
        let outdated = scanned(&ranged.engine, &space.range(&[]), false, usize::MAX);
        for (key, _) in all.iter().chain(&outdated).step_by(7) {
            assert_eq!(resolved.get(key).unwrap(), plain.get(key).unwrap());
        }
    }
    assert_eq!(
        digest::stored(&ranged.engine).unwrap(),
        digest::recomputed(&ranged.engine).unwrap()
    );
}

fn take(groups: &mut [Group; 2], steps: &[Step]) {
    for step in steps {
        let op = step.op(&groups[0]);
        assert_eq!(groups[0].ask(op.clone()), groups[1].ask(op));
        assert_same(groups, step.first);
    }
}

/// What an island hands in after these steps. It is the same after a restart, which leaves only the rows that it wrote.
fn island_after(fork: &Group, steps: &[Step]) -> IslandAccount {
    let mut alone = copy_of(fork);
    let (mut before, mut after) = (Batch::default(), Batch::default());
    for step in steps {
        let command = alone.command(Op::Mailbox(step.op(&alone)));
        let batch = apply_on_island(&alone.engine, Slot(3), &command).unwrap().batch;
        alone.engine.write(&batch).unwrap();
        after.append(batch);
    }
    for (key, _) in after.iter() {
        before.replace(key.to_vec(), fork.engine.get(key).unwrap());
    }
    let [before, after] = [before, after].map(|rows| {
        let engine = MemoryEngine::default();
        engine.write(&rows).unwrap();
        engine
    });
    let id = IslandId {
        replica: NodeId(3),
        fork: 50,
        number: 1,
    };
    let part = island::account_changes(id, 9, &fork.engine, &alone.engine, ANN).unwrap();
    let restarted = island::account_changes(id, 9, &before, &after, ANN).unwrap();
    let changes = |part: &IslandAccount| -> Vec<_> {
        let messages = part.messages.iter();
        messages
            .map(|each| (each.fork_flags.clone(), each.row.clone()))
            .collect()
    };
    assert!(changes(&part) == changes(&restarted));
    part
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, max_shrink_iters: 20, ..ProptestConfig::default() })]

    #[test]
    fn ranges_show_as_rows_through_a_merge_and_a_recovery(
        before in steps(), alone in steps(), meanwhile in steps(), lost in steps(),
    ) {
        let old = filled();
        let mut groups = [feature_level::RANGES - 1, feature_level::RANGES].map(|level| copy_of(&old).at_level(level));
        take(&mut groups, &[Step { kind: 0, first: 5, count: COUNT, stride: 1, flags: Flags::DRAFT }]);
        take(&mut groups, &before);

        let parts = groups.each_ref().map(|fork| island_after(fork, &alone));
        prop_assert!(parts[0] == parts[1]);
        take(&mut groups, &meanwhile);
        groups.iter_mut().for_each(|trunk| merge(trunk, &parts[0]));
        assert_same(&groups, 1000);

        let mut next = groups.each_ref().map(|fork| recovered(fork, 3, None));
        take(&mut groups, &lost);
        next.iter_mut().zip(&groups).for_each(|(new, other)| hand_in(new, other));
        assert_same(&next, 2000);
    }
}

#[test]
fn flags_on_all_messages_write_a_row_for_each_block_and_a_line_for_each_set_of_flags() {
    let mut group = filled().at_level(feature_level::RANGES);
    let applied = group.applied(Op::Mailbox(store(
        guids(&group),
        FlagChange::Add,
        Flags::system(Flags::SEEN),
    )));
    assert!(applied.batch.len() < 25, "{}", applied.batch.len());
    let lines = applied
        .effects
        .iter()
        .filter(|effect| matches!(effect, Effect::Manifest(_)));
    assert!(lines.count() < 25);
    assert!(rows(&group).iter().all(|row| row.flags.has(Flags::SEEN)));
    assert_eq!(stored_count(&group, Space::FlagRanges), COUNT / 256 + 2);

    // Three rows each, besides the two of the message that go.
    let applied = group.applied(Op::Mailbox(expunge_all(guids(&group))));
    assert!(applied.batch.len() < 5 * COUNT + COUNT / 10, "{}", applied.batch.len());
    assert_eq!(stored_count(&group, Space::FlagRanges), 0);
}

#[test]
fn old_rows_are_not_hashed_if_all_messages_change_or_they_fill_ranges() {
    let old = filled();
    let mut groups = [feature_level::RANGES - 1, feature_level::RANGES].map(|level| copy_of(&old).at_level(level));
    let all = guids(&old);
    for (messages, change, flag, hashed) in [
        (&all[1..], FlagChange::Add, Flags::SEEN, 2 * (COUNT - 1)),
        (&all[1..], FlagChange::Remove, Flags::SEEN, COUNT - 1),
        (&all[..], FlagChange::Replace, Flags::DRAFT, COUNT),
        // The first block has 255 messages. Its range is cut, and what remains of it has no digest.
        (&all[5..], FlagChange::Add, Flags::SEEN, COUNT - 5 + 250),
        (&all[1..], FlagChange::Add, Flags::FLAGGED, COUNT - 1 + 4),
    ] {
        let op = store(messages.to_vec(), change, Flags::system(flag));
        groups[0].ask(op.clone());
        digest::HASHED_ROWS.set(0);
        groups[1].ask(op);
        assert_eq!(digest::HASHED_ROWS.get(), hashed);
        assert_same(&groups, 0);
    }
}

#[test]
fn long_flags_stay_in_the_rows_of_their_messages() {
    let mut group = filled().at_level(feature_level::RANGES);
    let mut flags = Flags::default();
    flags
        .keywords
        .extend((0..20).filter_map(|number| Keyword::parse(&format!("keyword{number}"))));
    group.ask(store(guids(&group)[..9].to_vec(), FlagChange::Replace, flags.clone()));
    assert_eq!(
        (&rows(&group)[8].flags, stored_count(&group, Space::FlagRanges)),
        (&flags, 0)
    );
}

#[test]
fn a_list_of_expunged_messages_is_reported_held_and_pruned_like_single_ones() {
    let mut group = filled().at_level(feature_level::RANGES);
    group.ask(expunge_all(guids(&group)[..200].to_vec()));
    assert_eq!(stored_count(&group, Space::Prune), 4 + 7);
    let (mut due, mut from) = (BTreeMap::new(), Some(Vec::new()));
    while let Some(cursor) = from {
        let page = retention::due(&group.engine, &(START..=UnixMillis(u64::MAX)), cursor, 50).unwrap();
        page.bytes
            .iter()
            .for_each(|(account, bytes)| *due.entry(*account).or_insert(0) += bytes);
        from = page.next;
    }
    assert_eq!(due, BTreeMap::from([(ANN, 200 * 100)]));

    let mut prune = |held: &[AccountId]| {
        group.wait_and_tick(DELIVERY_MEMORY);
        let policy = Policy {
            held: held.to_vec(),
            keep_millis: 0,
            removed: Vec::new(),
        };
        let op = MailboxOp::Retention(Retention::Prune { limit: 10, policy });
        while let Outcome::Pruned { rows, more: true } = group.ask(op.clone()) {
            assert!(rows < 10 + 64);
        }
        [Space::Retained, Space::Guid, Space::Change].map(|space| stored_count(&group, space))
    };
    assert_eq!(prune(&[ANN]), [200, COUNT, COUNT - 200]);
    assert_eq!(prune(&[]), [0, COUNT - 200, COUNT - 200]);
    assert_eq!(stored_count(&group, Space::Prune), 0);
}
