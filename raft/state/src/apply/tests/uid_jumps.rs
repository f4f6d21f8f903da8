//! UID jumps over the island of an absent voter.

use core_types::limits::SLOTS_MAX;
use core_types::{KvRead, feature_level};

use super::*;
use crate::lanes::BLOCK_UIDS;

const VOTER: NodeId = NodeId(3);
const ABSENT: GroupOp = GroupOp::ReplicaAbsent { replica: VOTER };
const GIVEN_UP: GroupOp = GroupOp::ReplicaGivenUp { replica: VOTER };

/// A group with one message, in which `VOTER` could enter survivor mode.
fn group() -> Group {
    let mut group = Group::with_ann().at_level(feature_level::UID_JUMPS);
    let replica = VOTER;
    record(&mut group, GroupOp::AssignSlot { replica });
    record(&mut group, GroupOp::CaughtUp { replica, index: 1 });
    group.deliver(1);
    group
}

fn record(group: &mut Group, op: GroupOp) {
    assert_eq!(group.applied(Op::Group(op)).outcome, Outcome::Done);
}

fn returned(absence: u64) -> GroupOp {
    let replica = VOTER;
    GroupOp::ReplicaReturned { replica, absence }
}

/// The UID that the island with the highest slot would give to its `count`th message.
fn island_uid(group: &Group, count: u32) -> Uid {
    let command = Group::new(MachineKind::Mailbox).command(Op::Mailbox(delivery(99, INBOX)));
    let op_id = OpId {
        boot: 8,
        ..command.op_id
    };
    let applied = apply_on_island(&group.engine, Slot(SLOTS_MAX), &Command { op_id, ..command }).unwrap();
    let Outcome::Delivered(results) = applied.outcome else {
        panic!("{:?}", applied.outcome)
    };
    Uid(results[0].clone().unwrap().uid.0 + lanes::span(count - 1))
}

#[test]
fn a_mailbox_jumps_once_over_what_an_absent_voter_may_have_assigned() {
    let mut group = group();
    // The second island starts while a jump is due, and makes one itself.
    for number in [2, 4] {
        let announced = island_uid(&group, BLOCK_UIDS);
        record(&mut group, ABSENT);
        let uid = group.deliver(number).uid;
        assert!(uid > announced, "{uid:?} after {announced:?}");
        assert_eq!(group.deliver(number + 1).uid, Uid(uid.0 + 1));
        record(&mut group, ABSENT);
    }
}

#[test]
fn an_island_jumps_over_the_island_of_an_absent_voter() {
    let mut group = group();
    let announced = island_uid(&group, BLOCK_UIDS);
    record(&mut group, ABSENT);
    assert!(island_uid(&group, 1) > announced);
}

#[test]
fn two_histories_that_jump_over_different_voters_assign_different_uids() {
    let mut firsts = Vec::new();
    for absent in 1..=5 {
        let mut group = Group::with_ann().at_level(feature_level::UID_JUMPS);
        for replica in (1..=5).map(NodeId) {
            record(&mut group, GroupOp::AssignSlot { replica });
            record(&mut group, GroupOp::CaughtUp { replica, index: 1 });
        }
        let replica = NodeId(absent);
        record(&mut group, GroupOp::ReplicaAbsent { replica });
        firsts.push(group.deliver(1).uid.0);
    }
    firsts.sort_unstable();
    assert!(firsts.windows(2).all(|pair| pair[1] - pair[0] >= 512), "{firsts:?}");
}

#[test]
fn a_jump_that_is_made_early_is_made_once() {
    let mut group = group();
    let uid_next = |group: &Group| group.reader().mailbox(INBOX).unwrap().unwrap().uid_next;
    group.done(MailboxOp::JumpUids(ANN, INBOX));
    assert_eq!(uid_next(&group), Uid(2));

    let announced = island_uid(&group, BLOCK_UIDS);
    record(&mut group, ABSENT);
    group.done(MailboxOp::JumpUids(ANN, INBOX));
    let raised = uid_next(&group);
    assert!(raised > announced);
    assert_eq!(group.deliver(2).uid, raised);
}

#[test]
fn an_absence_that_has_ended_costs_nothing() {
    let mut group = group();
    record(&mut group, ABSENT);
    record(&mut group, returned(1));
    record(&mut group, GIVEN_UP);
    assert_eq!(group.deliver(2).uid, Uid(2));

    record(&mut group, ABSENT);
    record(&mut group, returned(1));
    assert!(group.deliver(3).uid > Uid(3), "the return was from an earlier absence");
}

#[test]
fn a_replica_that_cannot_have_an_island_causes_no_jump() {
    let mut group = group();
    let never_caught_up = NodeId(4);
    record(
        &mut group,
        GroupOp::AssignSlot {
            replica: never_caught_up,
        },
    );
    for replica in [never_caught_up, NodeId(5)] {
        record(&mut group, GroupOp::ReplicaAbsent { replica });
    }
    assert_eq!(group.deliver(2).uid, Uid(2));
}

#[test]
fn giving_up_a_voter_makes_old_mailboxes_jump_and_no_new_one() {
    let mut group = group();
    let announced = island_uid(&group, 6 * BLOCK_UIDS);
    record(&mut group, ABSENT);
    record(&mut group, GIVEN_UP);
    record(&mut group, GroupOp::FreeSlot { replica: VOTER });
    assert!(group.deliver(2).uid > announced);

    group.create("New", 2);
    group.ask(delivery(3, mailbox(2)));
    assert_eq!(group.reader().mailbox(mailbox(2)).unwrap().unwrap().uid_next, Uid(2));
}

#[test]
fn jumps_never_use_up_the_uids() {
    let mut group = group();
    for _ in 0..6000 {
        record(&mut group, ABSENT);
        record(&mut group, GIVEN_UP);
    }
    let uid = group.deliver(2).uid;
    record(&mut group, ABSENT);
    assert_eq!(group.deliver(3).uid, Uid(uid.0 + 1));
}

#[test]
fn the_row_of_a_jump_goes_with_its_mailbox() {
    let mut group = group();
    record(&mut group, ABSENT);
    group.deliver(2);
    let key = keys::uid_jump(INBOX);
    assert!(group.engine.get(&key).unwrap().is_some());

    group.ask(MailboxOp::RemoveAccount { account: ANN });
    group.wait_and_tick(2 * DELIVERY_MEMORY.max(RETENTION));
    group.ask(MailboxOp::Prune { limit: 1000 });
    assert_eq!(group.engine.get(&key).unwrap(), None);
}
