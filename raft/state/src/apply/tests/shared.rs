//! What an island changed by ops that the trunk may have carried out as well.

use core_types::Slot;
use proptest::prelude::*;

use super::recovery::{copy_of, merge};
use super::*;
use crate::island::{self, IslandId, Shared};
use crate::{apply_on_island, apply_shared_on_island};

const ISLAND: IslandId = IslandId {
    replica: NodeId(3),
    fork: 50,
    number: 1,
};

fn store(change: FlagChange, bits: u8) -> Op {
    Op::Mailbox(MailboxOp::StoreFlags {
        account: ANN,
        mailbox: INBOX,
        messages: vec![message(1)],
        change,
        flags: Flags::system(bits),
        unchanged_since: None,
    })
}

fn rename(name: &str) -> Op {
    Op::Mailbox(MailboxOp::RenameMailbox {
        account: ANN,
        mailbox: mailbox(5),
        to: name_of(name),
        new_guid: mailbox(6),
    })
}

fn subscribe(name: &str, subscribed: bool) -> Op {
    Op::Mailbox(MailboxOp::Subscribe {
        account: ANN,
        name: name_of(name),
        subscribed,
    })
}

fn flags(group: &Group) -> u8 {
    let (_, row) = group.reader().message_by_guid(ANN, message(1)).unwrap().unwrap();
    row.flags.system
}

/// `tail`: at the end of the log, of which the trunk carries out the first ones. `own`: on the island afterwards. Gives the trunk after the
/// merge, and the island.
pub(super) fn merged(fork: &Group, tail: &[Op], committed: usize, own: &[Op]) -> (Group, Group) {
    let (mut trunk, mut alone) = (copy_of(fork), copy_of(fork));
    alone.seq = fork.seq;
    for (place, op) in tail.iter().enumerate() {
        let command = alone.command(op.clone());
        let applied = apply_shared_on_island(&alone.engine, Slot(3), &command).unwrap();
        alone.engine.write(&applied.batch).unwrap();
        if place < committed {
            trunk.run(&command);
        }
    }
    for op in own {
        let command = alone.command(op.clone());
        let applied = apply_on_island(&alone.engine, Slot(3), &command).unwrap();
        alone.engine.write(&applied.batch).unwrap();
    }
    let mut part = island::account_changes(ISLAND, 9, &fork.engine, &alone.engine, ANN).unwrap();
    let shared = Shared::of(&alone.engine, &part).unwrap();
    shared.settle(&trunk.engine, &mut part).unwrap();
    // Its next ops are other ones than those of the island.
    trunk.seq = 100;
    merge(&mut trunk, &part);
    (trunk, alone)
}

fn with_flags(before: u8) -> Group {
    let mut fork = Group::with_ann();
    fork.deliver(1);
    fork.applied(store(FlagChange::Replace, before));
    fork
}

#[test]
fn a_flag_that_was_taken_back_on_the_island_is_gone() {
    let add = |bits| store(FlagChange::Add, bits);
    let remove = store(FlagChange::Remove, Flags::SEEN);
    for committed in [0, 1] {
        let of = |own| flags(&merged(&with_flags(0), &[add(Flags::SEEN)], committed, &[own]).0);
        assert_eq!(of(remove.clone()), 0, "{committed}");
        assert_eq!(of(add(Flags::FLAGGED)), Flags::SEEN | Flags::FLAGGED, "{committed}");
    }
}

#[test]
fn a_first_flag_of_a_new_message_that_was_cleared_on_the_island_is_gone_from_level_3() {
    let both = Flags::SEEN | Flags::FLAGGED;
    let MailboxOp::Deliver(mut append) = delivery(2, INBOX) else {
        panic!()
    };
    append.targets[0].flags = Flags::system(both);
    let seed = [7; 16];
    let copy = MailboxOp::Copy {
        account: ANN,
        from: INBOX,
        to: INBOX,
        messages: vec![message(1)],
        seed,
    };
    for (op, guid) in [
        (MailboxOp::Deliver(append), message(2)),
        (copy, message(1).derive(&seed)),
    ] {
        let clear = Op::Mailbox(MailboxOp::StoreFlags {
            account: ANN,
            mailbox: INBOX,
            messages: vec![guid],
            change: FlagChange::Remove,
            flags: Flags::system(Flags::SEEN),
            unchanged_since: None,
        });
        let (tail, own) = ([Op::Mailbox(op)], [clear]);
        // Level 2 must keep its result.
        for (level, committed, expected) in [(3, 0, Flags::FLAGGED), (3, 1, Flags::FLAGGED), (2, 1, both)] {
            let (trunk, _) = merged(&with_flags(both).at_level(level), &tail, committed, &own);
            let (_, row) = trunk.reader().message_by_guid(ANN, guid).unwrap().unwrap();
            assert_eq!(row.flags.system, expected, "{level} {committed} {tail:?}");
        }
    }
}

#[test]
fn a_flag_that_the_island_alone_set_stays_when_its_maker_goes_on_with_the_trunk() {
    let fork = with_flags(0);
    let (mut trunk, mut alone) = (copy_of(&fork), copy_of(&fork));
    alone.seq = fork.seq;
    let command = alone.command(store(FlagChange::Add, Flags::SEEN));
    let applied = apply_shared_on_island(&alone.engine, Slot(3), &command).unwrap();
    alone.engine.write(&applied.batch).unwrap();
    // It has its answer, and says so with its next op.
    trunk.seq = 100;
    trunk.applied(subscribe("x", true));
    let mut part = island::account_changes(ISLAND, 9, &fork.engine, &alone.engine, ANN).unwrap();
    let shared = Shared::of(&alone.engine, &part).unwrap();
    shared.settle(&trunk.engine, &mut part).unwrap();
    merge(&mut trunk, &part);
    assert_eq!(flags(&trunk), Flags::SEEN);
}

#[test]
fn what_the_trunk_did_after_a_shared_op_stays() {
    let mut fork = Group::with_ann();
    fork.create("a", 5);
    // The island did nothing else, and the trunk took both back.
    let tail = [rename("b"), subscribe("x", true)];
    let (mut trunk, alone) = merged(&fork, &tail, 2, &[]);
    trunk.applied(rename("a"));
    trunk.applied(subscribe("x", false));
    let mut part = island::account_changes(ISLAND, 10, &fork.engine, &alone.engine, ANN).unwrap();
    let shared = Shared::of(&alone.engine, &part).unwrap();
    shared.settle(&trunk.engine, &mut part).unwrap();
    merge(&mut trunk, &part);
    let shown = |group: &Group| (group.names(), group.reader().subscriptions(ANN).unwrap());
    assert_eq!(shown(&trunk), shown(&fork));
}

fn steps(most: usize) -> impl Strategy<Value = Vec<Op>> {
    let change = prop_oneof![
        Just(FlagChange::Add),
        Just(FlagChange::Remove),
        Just(FlagChange::Replace)
    ];
    let name = || prop_oneof![Just("a"), Just("b"), Just("c/d")];
    let step = prop_oneof![
        (change, 0_u8..8).prop_map(|(change, bits)| store(change, bits)),
        name().prop_map(rename),
        (name(), any::<bool>()).prop_map(|(name, subscribed)| subscribe(name, subscribed)),
    ];
    proptest::collection::vec(step, 0..most)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(600))]

    /// Nobody did anything else on the trunk, so it ends as the island did.
    #[test]
    fn the_islands_last_word_counts(
        before in 0_u8..8, is_subscribed: bool, tail in steps(6), committed in 0_usize..7, own in steps(6),
    ) {
        let mut fork = with_flags(before);
        fork.create("a", 5);
        fork.applied(subscribe("b", is_subscribed));
        let (trunk, alone) = merged(&fork, &tail, committed, &own);
        let shown = |group: &Group| {
            let name = group.reader().mailbox(mailbox(5)).unwrap().unwrap().name;
            (flags(group), name, group.reader().subscriptions(ANN).unwrap())
        };
        prop_assert_eq!(shown(&trunk), shown(&alone));
    }
}
