//! `Append`: all or nothing, once, also across a merge.

use core_types::feature_level;

use super::shared::merged;
use super::*;
use crate::command::{Append, AppendedMessage};

/// Messages of 100 bytes each.
pub(super) fn append(numbers: &[u8], mailbox: MailboxGuid, replaces: Option<u8>) -> Append {
    let one = |number: &u8| {
        let MailboxOp::Deliver(delivery) = delivery(*number, mailbox) else {
            panic!()
        };
        let (guid, flags, message) = (message(*number), Flags::default(), delivery.message);
        (AppendedMessage { guid, flags, message }, delivery.receipts)
    };
    let (messages, receipts) = numbers.iter().map(one).unzip();
    Append {
        account: ANN,
        mailbox,
        messages,
        receipts,
        replaces: replaces.map(|number| (INBOX, message(number))),
    }
}

fn op(numbers: &[u8], replaces: Option<u8>) -> MailboxOp {
    MailboxOp::Append(append(numbers, INBOX, replaces))
}

fn inbox(group: &Group) -> Vec<u8> {
    let rows = group.reader().messages(INBOX, Uid(0), usize::MAX).unwrap();
    rows.iter().map(|row| row.guid.0[0]).collect()
}

fn with_quota(messages: &[u8], quota: u64) -> Group {
    let mut group = Group::with_ann().at_level(feature_level::BATCH_APPEND);
    for number in messages {
        group.deliver(*number);
    }
    group.done(MailboxOp::SetQuota {
        account: ANN,
        quota_bytes: Some(quota),
    });
    group
}

#[test]
fn a_fault_of_the_last_message_leaves_nothing_of_the_others() {
    let mut group = with_quota(&[1], 399);
    let mut too_large = append(&[2, 3], INBOX, Some(1));
    too_large.messages[1].message.size = BLOB_BYTES_MAX + 1;
    let mut without_receipts = append(&[2, 3], INBOX, None);
    without_receipts.receipts.pop();
    for op in [
        op(&[2, 3, 4], None),
        op(&[2], Some(9)),
        op(&[], Some(1)),
        MailboxOp::Append(too_large),
        MailboxOp::Append(without_receipts),
        MailboxOp::Append(append(&[2], mailbox(9), Some(1))),
    ] {
        let applied = group.applied(Op::Mailbox(op));
        assert!(matches!(applied.outcome, Outcome::Refused(_)) && applied.effects.is_empty());
        assert_eq!(inbox(&group), [1]);
        assert_eq!(group.reader().all_blobs(None, 9).unwrap().len(), 1);
    }
    group.ask(op(&[3, 2], None));
    assert_eq!(inbox(&group), [1, 3, 2]);
}

#[test]
fn a_replacement_counts_its_net_size_and_is_done_once() {
    let mut group = with_quota(&[1, 2], 150);
    let mut larger = append(&[3], INBOX, Some(1));
    larger.messages[0].message.size += 1;
    assert_eq!(
        group.ask(MailboxOp::Append(larger)),
        Outcome::Refused(Refusal::OverQuota)
    );
    for repeated in [false, true] {
        let Outcome::Delivered(results) = group.ask(op(&[3], Some(1))) else {
            panic!()
        };
        let placed = results[0].clone().unwrap();
        assert_eq!((placed.uid, placed.repeated), (Uid(3), repeated));
        assert_eq!(inbox(&group), [2, 3]);
    }
}

#[test]
fn the_leader_checks_the_receipts_of_every_message() {
    let op = Op::Mailbox(op(&[1, 2, 3], None));
    assert_eq!((op.properties().receipts.len(), op.level()), (3, 4));
}

#[test]
fn an_append_that_both_sides_may_have_applied_is_merged_once() {
    let fork = with_quota(&[1, 2], 10_000);
    let (tail, own) = ([Op::Mailbox(op(&[3, 4], Some(1)))], [Op::Mailbox(op(&[5], Some(3)))]);
    for committed in [0, 1] {
        let (trunk, _) = merged(&fork, &tail, committed, &own);
        let mut found = inbox(&trunk);
        found.sort_unstable();
        assert_eq!(found, [2, 4, 5], "{committed}");
        histories::compare_blobs(&trunk).unwrap();
    }
}

#[test]
fn a_named_delivery_needs_the_name_unless_it_is_a_repeat() {
    let mut group = Group::with_ann().at_level(feature_level::APPEND_BY_NAME);
    group.create("Work", 7);
    let mut deliver = |name: &str| {
        let MailboxOp::Deliver(delivery) = delivery(1, mailbox(7)) else {
            panic!("not a delivery")
        };
        group.ask(MailboxOp::DeliverNamed(delivery, name_of(name)))
    };
    assert_eq!(deliver("Old"), Outcome::Refused(Refusal::NoSuchMailbox));
    for (name, is_repeat) in [("Work", false), ("Old", true)] {
        let Outcome::Delivered(placed) = deliver(name) else {
            panic!("refused")
        };
        assert_eq!(placed[0].as_ref().unwrap().repeated, is_repeat);
    }
}
