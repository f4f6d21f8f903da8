//! How much of the index an op reads.

use std::collections::BTreeSet;

use core_types::feature_level;
use parking_lot::Mutex;

use super::*;

/// Records the reads of an engine.
struct Recorder<'a> {
    engine: &'a MemoryEngine,
    gets: Mutex<Vec<Vec<u8>>>,
    /// Scans, and the rows that they visited.
    scanned: Mutex<(usize, usize)>,
}

impl KvRead for Recorder<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.gets.lock().push(key.to_vec());
        self.engine.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.scanned.lock().0 += 1;
        self.engine.scan(from, to, &mut |key, value| {
            self.scanned.lock().1 += 1;
            visit(key, value)
        })
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.engine.scan_back(from, to, visit)
    }
}

/// Applies an op. Returns the keys of its point reads, and the numbers of its scans and scanned rows.
fn reads(group: &mut Group, op: MailboxOp) -> (Vec<Vec<u8>>, (usize, usize)) {
    let command = group.command(Op::Mailbox(op));
    let recorder = Recorder {
        engine: &group.engine,
        gets: Mutex::default(),
        scanned: Mutex::default(),
    };
    let applied = apply(&recorder, group.kind, &command).unwrap();
    group.engine.write(&applied.batch).unwrap();
    assert_eq!(
        group.reader().digest().unwrap(),
        digest::recomputed(&group.engine).unwrap()
    );
    (recorder.gets.into_inner(), recorder.scanned.into_inner())
}

#[test]
fn a_delivery_reads_no_row_twice() {
    let (gets, (scans, _)) = reads(&mut Group::with_ann(), delivery(1, INBOX));
    assert_eq!(gets.iter().collect::<BTreeSet<_>>().len(), gets.len());
    assert!(gets.len() <= 13 && scans <= 1, "{} reads, {scans} scans", gets.len());
}

/// Ann's INBOX with 250 messages, whose flags differ.
fn filled() -> Group {
    let mut group = Group::with_ann();
    for number in 1..=250 {
        group.deliver(number);
        if number % 3 == 0 {
            group.ask(store_keyword(number, ["a", "B"][usize::from(number % 2)]));
        }
    }
    group
}

fn store(numbers: &[u8], change: FlagChange, unchanged_since: Option<ModSeq>) -> MailboxOp {
    let mut flags = Flags::system(Flags::SEEN | Flags::DELETED);
    flags.keywords.extend(Keyword::parse("b"));
    MailboxOp::StoreFlags {
        account: ANN,
        mailbox: INBOX,
        messages: numbers.iter().map(|number| message(*number)).collect(),
        change,
        flags,
        unchanged_since,
    }
}

#[test]
fn flags_on_a_range_are_read_by_scans_and_scattered_ones_by_point_reads() {
    let mut group = filled();
    let range: Vec<u8> = (11..=210).collect();
    let (gets, (scans, rows)) = reads(&mut group, store(&range, FlagChange::Add, None));
    assert!(
        gets.len() < 20 && scans < 8 && rows < 450,
        "{} {scans} {rows}",
        gets.len()
    );
    let scattered: Vec<u8> = (1..=250).step_by(6).collect();
    let (_, (scans, rows)) = reads(&mut group, store(&scattered, FlagChange::Remove, None));
    assert!(scans < 12 && rows < 60, "{scans} {rows}");
}

#[test]
fn changes_since_the_last_range_are_read_without_the_ranges() {
    let mut group = filled().at_level(feature_level::RANGES);
    group.ask(store(&Vec::from_iter(1..=250), FlagChange::Add, None));
    let since = group.reader().mailbox(INBOX).unwrap().unwrap().highest_modseq;
    group.deliver(251);
    let recorder = Recorder {
        engine: &group.engine,
        gets: Mutex::default(),
        scanned: Mutex::default(),
    };
    let changes = Reader::new(&recorder).changes_since(INBOX, since, 9).unwrap().unwrap();
    assert_eq!((changes.changes.len(), recorder.scanned.into_inner().1), (1, 1));
}

#[test]
fn flags_on_many_messages_come_out_as_one_by_one() {
    let orders: [Vec<u8>; 4] = [
        (1..=255).collect(),
        (1..=255).rev().collect(),
        (1..=255).filter(|number| number % 40 < 30 && number % 7 != 0).collect(),
        (100..=200).chain(50..=150).chain([252, 252]).collect(),
    ];
    let changes = [FlagChange::Add, FlagChange::Remove, FlagChange::Replace];
    let (mut together, mut singly) = (filled(), filled());
    for group in [&mut together, &mut singly] {
        group.ask(expunge(&[1, 20, 21, 120]));
    }
    let state = |group: &Group| {
        let row = group.reader().mailbox(INBOX).unwrap().unwrap();
        let messages = group.reader().messages(INBOX, Uid(0), usize::MAX).unwrap();
        let messages: Vec<_> = messages
            .iter()
            .map(|row| (row.uid, row.guid, row.flags.clone()))
            .collect();
        format!("{:?}", (row.unseen_count, row.deleted_count, row.keywords, messages))
    };
    let left_out = |outcome: Outcome| match outcome {
        Outcome::Stored { modified, missing, .. } => (modified, missing),
        other => panic!("{other:?}"),
    };
    for (round, (order, change)) in orders.iter().cycle().zip(changes.iter().cycle()).take(12).enumerate() {
        // Only in the first round do both groups have the same MODSEQs.
        let since = (round == 0).then_some(ModSeq(200));
        let (mut modified, mut missing, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        for number in order.iter().filter(|number| seen.insert(**number)) {
            let (newer, gone) = left_out(singly.ask(store(&[*number], *change, since)));
            modified.extend(newer);
            missing.extend(gone);
        }
        assert_eq!(
            left_out(together.ask(store(order, *change, since))),
            (modified, missing)
        );
        assert_eq!(state(&together), state(&singly), "round {round}");
        assert_eq!(
            together.reader().digest().unwrap(),
            digest::recomputed(&together.engine).unwrap()
        );
    }
}
