//! Accounts that go from one group to another while they are used.

use core_types::GroupId;
use proptest::prelude::*;

use super::histories::{ALL, BOB, Watch, adopt_superiors, compare_account, compare_blobs, draft};
use super::model::Model;
use super::*;
pub(super) use crate::relocation::Step;
use crate::relocation::{self, Brought, NewBytes, Row, Span};

/// Who moves Ann: as the mail store does it, with small pieces.
struct Mover {
    turn: u64,
}

const FIRST: GroupId = GroupId(1);
const SECOND: GroupId = GroupId(2);

pub(super) fn step(step: Step) -> MailboxOp {
    MailboxOp::Relocate(Box::new(step))
}

pub(super) fn address() -> core_types::Address {
    core_types::Address::parse("ann@our.example").unwrap()
}

impl Mover {
    fn begin(turn: u64, to: &mut Group) -> Self {
        let (account, from) = (ANN, FIRST);
        to.done(step(Step::Prepare { account, from, turn }));
        Self { turn }
    }

    fn hold(&self, from: &mut Group, beat: Option<u64>) -> Outcome {
        let (account, to, address, turn) = (ANN, SECOND, address(), self.turn);
        from.ask(step(Step::Hold {
            account,
            to,
            address,
            turn,
            beat,
        }))
    }

    fn bring(&self, from: &Group, to: &mut Group, span: Span, rows: Vec<Row>) -> Outcome {
        let blobs = rows
            .iter()
            .filter_map(|(key, value)| relocation::blob_of(key, value).unwrap());
        let bytes = blobs.map(|(blob, _)| NewBytes {
            blob,
            structure: from.reader().structure_of_blob(blob).unwrap().unwrap_or_default(),
        });
        let bytes = bytes.collect();
        to.ask(step(Step::Bring(Brought {
            account: ANN,
            turn: self.turn,
            span,
            rows,
            bytes,
            receipts: Receipts::default(),
        })))
    }

    /// Brings what differs, of at most so many places; how many there were.
    fn pass(&self, from: &Group, to: &mut Group, most: usize) -> usize {
        let mut mailboxes = relocation::mailboxes(&from.engine, ANN).unwrap();
        mailboxes.extend(relocation::mailboxes(&to.engine, ANN).unwrap());
        let mut brought = 0;
        for mut span in relocation::spans(ANN, &mailboxes) {
            while !span.is_empty() && brought < most {
                let known = relocation::known(&to.engine, &span, 3).unwrap();
                span.from.clone_from(&known.span.to);
                if relocation::is_same(&from.engine, &known).unwrap() {
                    continue;
                }
                let mut left = known.span;
                while !left.is_empty() {
                    let (rows, piece) = relocation::rows(&from.engine, &left, 100).unwrap();
                    left.from.clone_from(&piece.to);
                    assert_eq!(self.bring(from, to, piece, rows), Outcome::Done);
                }
                brought += 1;
            }
        }
        brought
    }

    /// Everything from the moment at which she takes no changes.
    fn end(&self, from: &mut Group, to: &mut Group) {
        let Outcome::Held { row, has_left: false } = self.hold(from, None) else {
            panic!("she is not held")
        };
        let mailboxes = relocation::mailboxes(&from.engine, ANN).unwrap();
        let (mut memories, mut span) = (Vec::new(), relocation::memories_span());
        while !span.is_empty() {
            let (found, part) = relocation::memories(&from.engine, ANN, &mailboxes, &span, (7, 3)).unwrap();
            memories.extend(found);
            span.from = part.to;
        }
        self.pass(from, to, ALL);
        assert_eq!(self.pass(from, to, ALL), 0);
        let brought = self.bring(from, to, relocation::memories_span(), memories);
        assert_eq!(brought, Outcome::Done);
        let (account, turn) = (ANN, self.turn);
        from.done(step(Step::Send { account, turn }));
        to.done(step(Step::Receive { account, turn, row }));
    }
}

/// Moves Ann and clears what she leaves behind.
pub(super) fn move_ann(from: &mut Group, to: &mut Group) {
    Mover::begin(1, to).end(from, to);
    clear(from, 1);
}

fn clear_some(group: &mut Group, turn: u64, limit: u32) -> Outcome {
    let account = ANN;
    group.ask(step(Step::Clear { account, turn, limit }))
}

fn clear(group: &mut Group, turn: u64) {
    while let Outcome::Pruned { more: true, .. } = clear_some(group, turn, 11) {}
}

/// Rows that name her or one of these mailboxes, but for the one that says where she is, and memories that let go of nothing.
fn left_of_ann(group: &Group, mailboxes: &std::collections::BTreeSet<MailboxGuid>) -> usize {
    let is_hers = |key: &Vec<u8>| {
        let owner: Option<[u8; 16]> = key.get(1..17).and_then(|octets| octets.try_into().ok());
        let is_named = owner.is_some_and(|owner| AccountId(owner) == ANN || mailboxes.contains(&MailboxGuid(owner)));
        is_named && ![keys::Space::Leaving as u8, keys::Space::Prune as u8].contains(&key[0])
    };
    group.engine.entries().keys().filter(|key| is_hers(key)).count()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4, max_shrink_iters: 400, ..ProptestConfig::default() })]

    #[test]
    fn an_account_is_the_same_wherever_it_lives(
        drafts in prop::collection::vec(draft(), 60..200),
        other_level in prop::sample::select(&[1, FEATURE_LEVEL][..]),
    ) {
        let mut home = Group::with_ann().at_level(FEATURE_LEVEL);
        let mut other = Group::new(MachineKind::Mailbox).at_level(other_level);
        let mut model = Model { time: START.0, ..Model::default() };
        model.apply(&MailboxOp::CreateAccount { account: ANN, inbox: INBOX, mailboxes: vec![], quota_bytes: None });
        let mut watch = Watch::default();
        let mut mover: Option<Mover> = None;
        let mut moves = 0;
        for (turn, draft) in drafts.iter().enumerate() {
            home.wait(Duration::from_millis(u64::from(draft.millis)));
            other.now = home.now;
            model.time = home.now.0;
            if draft.account() == BOB {
                // Bob's turns are the mover's.
                let number = u64::try_from(turn).unwrap();
                let at_work = mover.take().filter(|_| draft.choice > 20);
                let at_work = at_work.unwrap_or_else(|| Mover::begin(number, &mut other));
                at_work.pass(&home, &mut other, usize::from(draft.choice % 4));
                if draft.choice < 160 {
                    mover = Some(at_work);
                    continue;
                }
                let mailboxes = relocation::mailboxes(&home.engine, ANN).unwrap();
                at_work.end(&mut home, &mut other);
                clear(&mut home, at_work.turn);
                for each in &mut model.accounts.get_mut(&ANN).unwrap().boxes {
                    each.uid_next = lanes::next_block(Uid(each.uid_next)).unwrap().0;
                }
                prop_assert_eq!(left_of_ann(&home, &mailboxes), 0);
                prop_assert_eq!(home.ask(delivery(1, INBOX)), Outcome::Delivered(vec![Err(Refusal::Moved(SECOND))]));
                compare_blobs(&home)?;
                std::mem::swap(&mut home, &mut other);
                moves += 1;
                compare_blobs(&home)?;
                prop_assert_eq!(digest::stored(&home.engine).unwrap(), digest::recomputed(&home.engine).unwrap());
                compare_account(&home.reader(), ANN, &model, &mut watch, 3)?;
                continue;
            }
            let mut op = draft.op(&model, u16::try_from(turn).unwrap());
            match &mut op {
                MailboxOp::Deliver(delivery) => {
                    delivery.targets.retain(|target| target.account == ANN);
                    if delivery.targets.is_empty() {
                        continue;
                    }
                }
                MailboxOp::RemoveAccount { .. } => continue,
                _ => {}
            }
            let expected = model.apply(&op);
            prop_assert_eq!(home.ask(op), expected);
            adopt_superiors(&home.reader(), &mut model);
            compare_account(&home.reader(), ANN, &model, &mut watch, 1 + turn % 5)?;
        }
        // What did not come after all leaves nothing.
        if let Some(mover) = mover {
            clear(&mut other, mover.turn);
        }
        compare_blobs(&other)?;
        home.done(MailboxOp::RemoveAccount { account: ANN });
        for group in [&mut home, &mut other] {
            group.wait_and_tick(DELIVERY_MEMORY);
            while let Outcome::Pruned { more: true, .. } = group.ask(MailboxOp::Prune { limit: 37 }) {}
            let left: std::collections::BTreeSet<u8> = group.engine.entries().keys().map(|key| key[0]).collect();
            prop_assert!(left.iter().all(|space| *space < 0x10 || *space == keys::Space::Leaving as u8), "{:?} after {}", left, moves);
        }
    }
}

#[test]
fn a_held_account_waits_and_one_that_was_released_does_not_leave() {
    let (mut home, mut other) = (Group::with_ann(), Group::new(MachineKind::Mailbox));
    home.deliver(1);
    let mover = Mover::begin(7, &mut other);
    assert!(matches!(
        mover.hold(&mut home, None),
        Outcome::Held { has_left: false, .. }
    ));
    let refused = Outcome::Delivered(vec![Err(Refusal::Held(7))]);
    assert_eq!(home.ask(delivery(2, INBOX)), refused);
    // What it had already is no new message.
    assert!(home.deliver(1).repeated);
    // It is alive: whoever waited for the first beat releases nothing.
    assert!(matches!(mover.hold(&mut home, Some(8)), Outcome::Held { .. }));
    home.done(step(Step::Release { account: ANN, beat: 7 }));
    assert_eq!(home.create("a", 3), Outcome::Refused(Refusal::Held(8)));
    home.done(step(Step::Release { account: ANN, beat: 8 }));
    home.deliver(2);
    let send = || step(Step::Send { account: ANN, turn: 7 });
    assert!(matches!(home.ask(send()), Outcome::Refused(Refusal::InUse(_))));
    assert!(matches!(
        mover.hold(&mut home, Some(9)),
        Outcome::Refused(Refusal::InUse(_))
    ));
    home.deliver(3);
}

#[test]
fn who_comes_too_late_brings_nothing() {
    let (mut home, mut other) = (Group::with_ann(), Group::new(MachineKind::Mailbox));
    home.deliver(1);
    let late = Mover::begin(7, &mut other);
    let whole = relocation::spans(ANN, &[INBOX].into());
    let (rows, span) = relocation::rows(&home.engine, &whole[1], ALL).unwrap();
    assert_eq!(rows.len(), 1);
    let mover = Mover::begin(8, &mut other);
    let refused = late.bring(&home, &mut other, span.clone(), rows.clone());
    assert!(matches!(refused, Outcome::Refused(Refusal::InUse(_))));
    home.deliver(2);
    mover.end(&mut home, &mut other);
    let before = other.reader().messages(INBOX, Uid(1), ALL).unwrap();
    assert_eq!(before.len(), 2);
    assert!(matches!(late.bring(&home, &mut other, span, rows), Outcome::Refused(_)));
    // The first one finds that it has left; whatever it goes on with changes nothing.
    assert!(matches!(
        late.hold(&mut home, None),
        Outcome::Held { has_left: true, .. }
    ));
    let again = step(Step::Prepare {
        account: ANN,
        from: FIRST,
        turn: 9,
    });
    assert_eq!(other.ask(again), Outcome::Refused(Refusal::AlreadyExists));
    assert!(matches!(
        clear_some(&mut other, 8, 9),
        Outcome::Refused(Refusal::InUse(_))
    ));
    assert_eq!(other.reader().messages(INBOX, Uid(1), ALL).unwrap(), before);
}

#[test]
fn rows_of_others_are_not_taken() {
    let (home, mut other) = (Group::with_ann(), Group::with_ann());
    let bob = MailboxGuid([9; 16]);
    other.done(MailboxOp::CreateAccount {
        account: BOB,
        inbox: bob,
        mailboxes: vec![],
        quota_bytes: None,
    });
    assert!(matches!(
        clear_some(&mut other, 1, 9),
        Outcome::Refused(Refusal::InUse(_))
    ));
    let mut empty = Group::new(MachineKind::Mailbox);
    empty.done(MailboxOp::CreateAccount {
        account: BOB,
        inbox: bob,
        mailboxes: vec![],
        quota_bytes: None,
    });
    let mover = Mover::begin(7, &mut empty);
    let before = empty.reader().mailboxes(BOB).unwrap();
    for span in relocation::spans(BOB, &[bob].into()) {
        let refused = mover.bring(&home, &mut empty, span.clone(), vec![]);
        let is_refused = matches!(refused, Outcome::Refused(Refusal::Invalid(_)));
        assert!(is_refused, "{span:?}");
    }
    assert_eq!(empty.reader().mailboxes(BOB).unwrap(), before);
}

#[test]
fn half_an_account_answers_nothing() {
    let (mut home, mut other) = (Group::with_ann(), Group::new(MachineKind::Mailbox));
    for number in 1..30 {
        home.deliver(number);
    }
    let mover = Mover::begin(7, &mut other);
    mover.pass(&home, &mut other, 3);
    // Somebody who is told to wait here is told so until she is there.
    assert_eq!(
        other.ask(delivery(1, INBOX)),
        Outcome::Delivered(vec![Err(Refusal::Held(7))])
    );
    mover.end(&mut home, &mut other);
    assert!(other.deliver(1).repeated);
    for _ in 0..12 {
        clear_some(&mut home, 7, 9);
        for number in [1, 29] {
            assert_eq!(
                home.ask(delivery(number, INBOX)),
                Outcome::Delivered(vec![Err(Refusal::Moved(SECOND))])
            );
        }
    }
    // On the way back: who is late with clearing away what was left of the first time takes nothing that came since.
    let back = Mover::begin(9, &mut home);
    back.pass(&other, &mut home, ALL);
    assert!(matches!(
        clear_some(&mut home, 7, 9),
        Outcome::Refused(Refusal::InUse(_))
    ));
    back.end(&mut other, &mut home);
    assert_eq!(home.reader().messages(INBOX, Uid(1), ALL).unwrap().len(), 29);
}
