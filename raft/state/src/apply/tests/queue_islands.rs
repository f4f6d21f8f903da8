//! The queue of an island, and what becomes of it when it is merged: rules one at a time, and random histories against a naive
//! statement of them.

use std::collections::{BTreeMap, BTreeSet};

use core_types::limits::{QUEUE_EXPIRY, RELAY_ATTEMPT_TIME, SPOOL_AGE_MAX};
use core_types::{Address, Incarnation, QueueId, Slot};
use proptest::prelude::*;

use super::*;
use crate::command::QueueAction;
use crate::island::{IslandId, QueuePart, has_sole, queue_changes};
use crate::rows::{Destination, QueueEntry, QueuedRecipient, RecipientState, RecoveryRow};
use crate::{apply_on_island, apply_shared_on_island, keys, recover};

const ISLAND: IslandId = IslandId {
    replica: NodeId(3),
    fork: 50,
    number: 1,
};
const RECIPIENTS: u32 = 2;

fn id(number: u8) -> QueueId {
    QueueId([number; 16])
}

fn entry(number: u8) -> QueueEntry {
    let recipients = (0..RECIPIENTS).map(|place| QueuedRecipient {
        address: Address::parse(&format!("r{place}@elsewhere.example")).unwrap(),
        guid: message(number),
        account: None,
        notify: QueuedRecipient::NOTIFY_FAILURE,
        original: None,
        state: RecipientState::Waiting(None),
    });
    QueueEntry {
        id: id(number),
        destination: Destination::Remote(core_types::Domain::parse("elsewhere.example").unwrap()),
        blob: BlobId::of(&[number, 1]),
        size: 6,
        receipts: Receipts::default(),
        reverse_path: None,
        submitter: Some(ANN),
        return_full: false,
        envelope_id: None,
        smtputf8: false,
        require_tls: false,
        eight_bit: false,
        long_lines: false,
        recipients: recipients.collect(),
        created: START,
        expires: START.saturating_add(millis(QUEUE_EXPIRY)),
        next_attempt: START,
        attempts: 0,
        urgent: false,
        delay_told: false,
        held: None,
        attempt: None,
        structure: vec![],
    }
}

fn copy_of(group: &Group) -> Group {
    let copy = Group::new(MachineKind::Mailbox);
    let mut batch = Batch::default();
    for (key, value) in group.engine.entries() {
        batch.put(key, value);
    }
    copy.engine.write(&batch).unwrap();
    Group {
        now: group.now,
        seq: group.seq,
        ..copy
    }
}

/// A replica that goes on alone.
struct Alone {
    island: IslandId,
    fork: Group,
    now: Group,
}

impl Alone {
    fn from(trunk: &Group) -> Self {
        let mut now = copy_of(trunk);
        // Ops of two sides have ids of their own.
        now.seq += 1_000_000;
        Self {
            island: ISLAND,
            fork: copy_of(trunk),
            now,
        }
    }

    fn ask(&mut self, op: MailboxOp) -> Outcome {
        self.ask_as(op, true)
    }

    fn ask_as(&mut self, op: MailboxOp, is_sole: bool) -> Outcome {
        let command = self.now.command(Op::Mailbox(op));
        let how = if is_sole {
            apply_on_island
        } else {
            apply_shared_on_island
        };
        let applied = how(&self.now.engine, Slot(3), &command).unwrap();
        self.now.engine.write(&applied.batch).unwrap();
        applied.outcome
    }

    fn is_sole(&self, number: u8) -> bool {
        self.now.reader().is_sole(id(number)).unwrap()
    }

    fn parts(&self) -> Vec<QueuePart> {
        let (mut parts, mut after) = (Vec::new(), None);
        loop {
            let part = queue_changes(self.now.seq, &self.fork.engine, &self.now.engine, after).unwrap();
            after = part.last;
            parts.push(part);
            if after.is_none() {
                return parts;
            }
        }
    }

    /// As it is found in its journal when the trunk there is not what it left any more: what it changed, and what that was before.
    fn found_again(&self) -> Self {
        let (before, after) = (self.fork.engine.entries(), self.now.engine.entries());
        let only = |group: &Group, rows: &BTreeMap<Vec<u8>, Vec<u8>>, others: &BTreeMap<Vec<u8>, Vec<u8>>| {
            let mut batch = Batch::default();
            for (key, value) in rows.iter().filter(|(key, value)| others.get(*key) != Some(value)) {
                batch.put(key.clone(), value.clone());
            }
            let changed = Group::new(MachineKind::Mailbox);
            changed.engine.write(&batch).unwrap();
            Group {
                now: group.now,
                seq: group.seq,
                ..changed
            }
        };
        Self {
            island: self.island,
            fork: only(&self.fork, &before, &after),
            now: only(&self.now, &after, &before),
        }
    }

    fn merge_into(&self, trunk: &mut Group) {
        for part in self.parts() {
            let island = self.island;
            trunk.done(MailboxOp::MergeQueue { island, part });
        }
    }
}

fn started(number: u8, node: u64, now: UnixMillis) -> MailboxOp {
    MailboxOp::AttemptStarted {
        entry: id(number),
        node: NodeId(node),
        deadline: now.saturating_add(millis(RELAY_ATTEMPT_TIME)),
    }
}

fn finished(number: u8, results: &[(u32, RecipientState)], now: UnixMillis) -> MailboxOp {
    MailboxOp::AttemptFinished {
        entry: id(number),
        results: results.to_vec(),
        next_attempt: now.saturating_add(1000),
    }
}

fn control(number: u8, action: QueueAction) -> MailboxOp {
    let entry = id(number);
    MailboxOp::QueueControl { entry, action }
}

fn stored(group: &Group, number: u8) -> Option<QueueEntry> {
    group.reader().queue_entry(id(number)).unwrap()
}

#[test]
fn only_what_came_there_first_is_the_islands_alone() {
    let mut trunk = Group::with_ann();
    trunk.done(MailboxOp::EnqueueAll(vec![entry(1)]));
    let mut alone = Alone::from(&trunk);
    assert!(!has_sole(&alone.now.engine).unwrap());
    assert_eq!(
        alone.ask(MailboxOp::EnqueueAll(vec![entry(1), entry(2)])),
        Outcome::Done
    );
    assert_eq!(
        alone.ask_as(MailboxOp::EnqueueAll(vec![entry(3)]), false),
        Outcome::Done
    );
    assert_eq!(alone.ask(MailboxOp::EnqueueShared(vec![entry(4)])), Outcome::Done);
    alone.ask(started(1, 3, START));
    assert_eq!(
        [1, 2, 3, 4].map(|number| alone.is_sole(number)),
        [false, true, false, false]
    );
    // Somebody else turns out to have it.
    alone.ask(MailboxOp::EnqueueAll(vec![entry(5)]));
    assert!(alone.is_sole(5));
    alone.ask(MailboxOp::EnqueueShared(vec![entry(5)]));
    assert!(!alone.is_sole(5));
    // The others are about to get it.
    assert!(has_sole(&alone.now.engine).unwrap());
    assert_eq!(alone.ask(MailboxOp::ShareQueue), Outcome::Done);
    assert!(!has_sole(&alone.now.engine).unwrap() && !alone.is_sole(2));
    alone.ask(MailboxOp::EnqueueAll(vec![entry(6)]));
    assert!(alone.is_sole(6));
    assert!(matches!(trunk.ask(MailboxOp::ShareQueue), Outcome::Refused(_)));
}

#[test]
fn an_entry_goes_on_where_it_was_by_the_groups_time() {
    let mut trunk = Group::with_ann();
    let mut alone = Alone::from(&trunk);
    alone.ask(MailboxOp::EnqueueAll(vec![entry(1), entry(2)]));
    alone.ask(started(1, 3, START));
    alone.ask(finished(1, &[(0, RecipientState::Done)], START));
    alone.ask(started(2, 3, START));
    // The clocks of the others are two hours ahead.
    trunk.wait(Duration::from_secs(7200));
    trunk.ask(MailboxOp::Prune { limit: 0 });
    alone.merge_into(&mut trunk);
    let one = stored(&trunk, 1).unwrap();
    let is_settled: Vec<bool> = one.recipients.iter().map(|to| !to.is_waiting()).collect();
    assert_eq!((one.attempts, is_settled), (1, vec![true, false]));
    assert_eq!(one.next_attempt, trunk.now.saturating_add(1000));
    assert_eq!(one.expires, trunk.now.saturating_add(millis(QUEUE_EXPIRY)));
    // Its node may wait for an answer still.
    let until = trunk.now.saturating_add(millis(RELAY_ATTEMPT_TIME));
    assert_eq!(stored(&trunk, 2).unwrap().attempt, Some((NodeId(3), until)));
    assert!(matches!(
        trunk.ask(started(2, 1, trunk.now)),
        Outcome::Refused(Refusal::InUse(_))
    ));
    // It says what came of it, and that is the end.
    let results = [(0, RecipientState::Done), (1, RecipientState::Done)];
    trunk.done(finished(2, &results, trunk.now));
    assert_eq!(stored(&trunk, 2), None);
    alone.merge_into(&mut trunk);
    assert_eq!(stored(&trunk, 2), None, "merged again");
}

#[test]
fn an_attempt_that_is_over_does_not_come_back_with_an_island_that_saw_it_begin() {
    let mut trunk = Group::with_ann();
    trunk.done(MailboxOp::EnqueueAll(vec![entry(1), entry(2)]));
    let mut alone = Alone::from(&trunk);
    // Both stood at the end of its log.
    alone.ask_as(started(1, 2, START), false);
    alone.ask_as(started(2, 2, START), false);
    trunk.done(started(1, 2, START));
    trunk.done(finished(1, &[], START));
    alone.merge_into(&mut trunk);
    assert_eq!(stored(&trunk, 1).unwrap().attempt, None);
    assert!(
        stored(&trunk, 2).unwrap().attempt.is_some(),
        "nobody said what came of it"
    );
}

#[test]
fn what_a_node_was_trying_when_it_was_cut_off_does_not_wait_for_it() {
    let mut trunk = Group::with_ann();
    trunk.done(MailboxOp::EnqueueAll(vec![entry(1)]));
    trunk.done(MailboxOp::EnqueueAll(vec![entry(2)]));
    trunk.done(started(1, 3, START));
    let mut alone = Alone::from(&trunk);
    alone.ask(finished(1, &[], START));
    // This one somebody else tries by now.
    alone.ask(started(2, 3, START));
    trunk.done(started(2, 1, START));
    alone.merge_into(&mut trunk);
    let one = stored(&trunk, 1).unwrap();
    assert_eq!((one.attempt, one.next_attempt), (None, START.saturating_add(1000)));
    assert_eq!(stored(&trunk, 2).unwrap().attempt.unwrap().0, NodeId(1));
}

#[test]
fn an_administrators_word_on_an_island_counts() {
    let mut trunk = Group::with_ann();
    for number in 1..=3 {
        trunk.done(MailboxOp::EnqueueAll(vec![entry(number)]));
    }
    trunk.done(control(1, QueueAction::Hold));
    let mut alone = Alone::from(&trunk);
    alone.ask(control(1, QueueAction::Release));
    alone.ask(control(2, QueueAction::Drop));
    // Touched there, but held here.
    alone.ask(started(3, 3, START));
    trunk.done(control(3, QueueAction::Hold));
    alone.merge_into(&mut trunk);
    assert_eq!(stored(&trunk, 1).unwrap().held, None);
    assert_eq!(stored(&trunk, 2), None);
    assert!(stored(&trunk, 3).unwrap().held.is_some());
}

#[test]
fn what_was_only_noted_on_an_island_stays_as_it_is() {
    let mut trunk = Group::with_ann();
    trunk.done(MailboxOp::EnqueueAll(vec![entry(1)]));
    let mut alone = Alone::from(&trunk);
    alone.ask(MailboxOp::EnqueueShared(vec![entry(1)]));
    alone.found_again().merge_into(&mut trunk);
    assert!(stored(&trunk, 1).is_some());
}

#[test]
fn what_is_merged_is_not_merged_over_what_the_group_did_since() {
    let mut trunk = Group::with_ann();
    trunk.done(MailboxOp::EnqueueAll(vec![entry(1), entry(2)]));
    let mut alone = Alone::from(&trunk);
    alone.ask(control(1, QueueAction::Hold));
    alone.merge_into(&mut trunk);
    trunk.done(control(1, QueueAction::Release));
    alone.merge_into(&mut trunk);
    assert_eq!(stored(&trunk, 1).unwrap().held, None);
    // It has done more since then.
    alone.ask(control(2, QueueAction::Hold));
    alone.merge_into(&mut trunk);
    assert!(stored(&trunk, 2).unwrap().held.is_some());
}

#[test]
fn what_comes_back_after_so_long_that_nobody_would_know_it_is_held() {
    let mut trunk = Group::with_ann();
    let mut alone = Alone::from(&trunk);
    alone.ask(MailboxOp::EnqueueAll(vec![entry(1)]));
    trunk.wait_and_tick(SPOOL_AGE_MAX);
    alone.merge_into(&mut trunk);
    assert!(stored(&trunk, 1).unwrap().held.is_some());
}

#[test]
fn a_large_queue_is_handed_in_by_ops_of_bounded_size() {
    let mut trunk = Group::with_ann();
    let mut alone = Alone::from(&trunk);
    let reply = "x".repeat(core_types::limits::QUEUE_REPLY_CHARS_MAX);
    for number in 1..=200 {
        let mut large = entry(number);
        large.recipients = vec![large.recipients[0].clone(); 100];
        alone.ask(MailboxOp::EnqueueAll(vec![large]));
        let results: Vec<_> = (0..100)
            .map(|to| (to, RecipientState::Waiting(Some(reply.clone()))))
            .collect();
        alone.ask(finished(number, &results, START));
    }
    let mut huge = entry(201);
    let long = RecipientState::Waiting(Some("\u{1F4E7}".repeat(reply.len())));
    huge.recipients = vec![huge.recipients[0].clone(); 1000];
    alone.ask(MailboxOp::EnqueueAll(vec![huge]));
    let results: Vec<_> = (0..1000).map(|to| (to, long.clone())).collect();
    for results in results.chunks(500) {
        alone.ask(finished(201, results, START));
    }
    let parts = alone.parts();
    assert!(parts.len() > 10);
    for part in parts {
        let op = MailboxOp::MergeQueue { island: ISLAND, part };
        let command = trunk.command(Op::Mailbox(op));
        core_types::codec::encode(1, &command, core_types::limits::ENTRY_BYTES_MAX).unwrap();
        assert_eq!(trunk.run(&command).outcome, Outcome::Done);
    }
    assert_eq!(trunk.reader().queue_ids(None, 999).unwrap().len(), 201);
}

#[test]
fn the_queue_goes_along_when_an_island_becomes_the_trunk() {
    let mut trunk = Group::with_ann();
    trunk.done(MailboxOp::EnqueueAll(vec![entry(1)]));
    let mut alone = Alone::from(&trunk);
    alone.ask(MailboxOp::EnqueueAll(vec![entry(2), entry(3)]));
    let all = [(0, RecipientState::Done), (1, RecipientState::Done)];
    alone.ask(finished(3, &all, START));
    let row = RecoveryRow {
        ended: Incarnation(1),
        by: NodeId(3),
        applied: 50,
        last: (1, 50),
        begun: 60,
        island: Some(ISLAND),
        lost_episode: 0,
        time: START,
    };
    let life = Incarnation(1).next(NodeId(3)).unwrap();
    let batch = recover(&alone.now.engine, MachineKind::Mailbox, life, &row).unwrap();
    let mut new = copy_of(&alone.now);
    new.engine.write(&batch).unwrap();
    let before = new.reader().queue(None, 9).unwrap();
    assert_eq!(before.iter().map(|entry| entry.id).collect::<Vec<_>>(), [id(1), id(2)]);
    assert!(!new.reader().is_sole(id(2)).unwrap());
    assert_eq!(
        digest::stored(&new.engine).unwrap(),
        digest::recomputed(&new.engine).unwrap()
    );
    // A journal that is found again.
    alone.merge_into(&mut new);
    assert_eq!(new.reader().queue(None, 9).unwrap(), before);
}

/// What happens to an entry.
#[derive(Clone, Copy, Debug)]
enum Step {
    Enqueue(u8),
    Start(u8),
    Settle(u8, u32, bool),
    Drop(u8),
}

const ENTRIES: u8 = 5;

fn step() -> impl Strategy<Value = Step> {
    let number = || 1..=ENTRIES;
    prop_oneof![
        4 => number().prop_map(Step::Enqueue),
        2 => number().prop_map(Step::Start),
        5 => (number(), 0..RECIPIENTS, any::<bool>()).prop_map(|(number, to, is_sent)| Step::Settle(number, to, is_sent)),
        1 => number().prop_map(Step::Drop),
    ]
}

impl Step {
    fn op(self, node: u64) -> MailboxOp {
        match self {
            Self::Enqueue(number) => MailboxOp::EnqueueAll(vec![entry(number)]),
            Self::Start(number) => started(number, node, START),
            Self::Settle(number, to, true) => finished(number, &[(to, RecipientState::Done)], START),
            Self::Settle(number, to, false) => {
                finished(number, &[(to, RecipientState::Failed("no".to_owned()))], START)
            }
            Self::Drop(number) => control(number, QueueAction::Drop),
        }
    }
}

/// The rules, naively: which recipients of each entry that came are settled; all of them when it is gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Naive(BTreeMap<u8, BTreeSet<u32>>);

impl Naive {
    fn take(&mut self, step: Step) {
        let (Step::Enqueue(number) | Step::Start(number) | Step::Settle(number, ..) | Step::Drop(number)) = step;
        match (self.0.get_mut(&number), step) {
            (None, Step::Enqueue(_)) => drop(self.0.insert(number, BTreeSet::new())),
            (Some(settled), Step::Settle(_, to, _)) => drop(settled.insert(to)),
            (Some(settled), Step::Drop(_)) => settled.extend(0..RECIPIENTS),
            _ => {}
        }
    }

    fn merge(&mut self, other: &Self) {
        for (number, settled) in &other.0 {
            self.0.entry(*number).or_default().extend(settled);
        }
    }

    /// The state is what the rules say, and counts its blobs rightly.
    fn check(&self, group: &Group) {
        for number in 1..=ENTRIES {
            let settled = self.0.get(&number);
            assert_eq!(group.reader().knows_queued(id(number)).unwrap(), settled.is_some());
            let waiting = settled.filter(|settled| settled.len() < RECIPIENTS as usize);
            let there = stored(group, number).map(|entry| {
                let settled = (0..).zip(&entry.recipients).filter(|(_, to)| !to.is_waiting());
                settled.map(|(place, _)| place).collect::<BTreeSet<u32>>()
            });
            assert_eq!(there.as_ref(), waiting, "entry {number}");
            let references: Option<u64> = store::load(&group.engine, &keys::blob(entry(number).blob)).unwrap();
            assert_eq!(references, waiting.map(|_| 1));
        }
        let due = group
            .reader()
            .queue_due(None, START.saturating_add(1 << 40), 99)
            .unwrap();
        assert_eq!(due.len(), group.reader().queue_ids(None, 99).unwrap().len());
        assert_eq!(
            digest::stored(&group.engine).unwrap(),
            digest::recomputed(&group.engine).unwrap()
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]
    #[test]
    fn whatever_both_sides_did_with_an_entry_is_done_and_nothing_comes_again(
        before in prop::collection::vec(step(), 0..10),
        theirs in prop::collection::vec((0_usize..2, step()), 0..25),
        ours in prop::collection::vec(step(), 0..12),
        after in prop::collection::vec((0_usize..2, step()), 0..10),
    ) {
        let (mut trunk, mut known) = (Group::with_ann(), Naive::default());
        for step in before {
            trunk.ask(step.op(1));
            known.take(step);
        }
        // Two replicas leave it, each for itself.
        let mut islands = [2, 3].map(|node| (node, Alone::from(&trunk), known.clone()));
        for (node, alone, _) in &mut islands {
            alone.island.replica = NodeId(*node);
        }
        for (which, step) in theirs {
            let (node, alone, known) = &mut islands[which];
            alone.ask(step.op(*node));
            known.take(step);
        }
        for step in ours {
            trunk.ask(step.op(1));
            known.take(step);
        }
        for (_, alone, theirs) in &islands {
            theirs.check(&alone.now);
            alone.merge_into(&mut trunk);
            known.merge(theirs);
            known.check(&trunk);
        }
        // One is found again after a crash, and goes on; the trunk does, too.
        for (place, step) in after {
            if place == 0 {
                let (node, alone, known) = &mut islands[0];
                alone.ask(step.op(*node));
                known.take(step);
            } else {
                trunk.ask(step.op(1));
                known.take(step);
            }
        }
        for (_, alone, theirs) in islands.iter().rev() {
            alone.found_again().merge_into(&mut trunk);
            known.merge(theirs);
            known.check(&trunk);
        }
    }
}
