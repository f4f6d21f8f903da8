//! Restoring and dropping deleted mail, and pruning under a policy.

use core_types::feature_level;

use super::*;
use crate::retention::{self, Location, Policy, Retention};

const DAY: Duration = Duration::from_secs(24 * 3600);
const EXPUNGED: Location = Location::Expunged(MessageGuid([1; 16]));
const IN_FOLDER: Location = Location::Mailbox(MailboxGuid([2; 16]), Uid(1));

/// Message 1 is expunged, 2 and 3 are in a deleted mailbox, and 4 is in INBOX.
fn with_deleted_mail() -> Group {
    let mut group = Group::with_ann().at_level(feature_level::RETENTION);
    group.deliver(1);
    group.create("Work", 2);
    group.ask(delivery(2, mailbox(2)));
    group.ask(delivery(3, mailbox(2)));
    group.deliver(4);
    group.ask(expunge(&[1]));
    group.done(MailboxOp::DeleteMailbox {
        account: ANN,
        mailbox: mailbox(2),
    });
    group
}

fn rows(group: &mut Group, op: Retention) -> u32 {
    let outcome = group.ask(MailboxOp::Retention(op));
    assert_eq!(
        digest::stored(&group.engine).unwrap(),
        digest::recomputed(&group.engine).unwrap()
    );
    match outcome {
        Outcome::Pruned { rows, .. } => rows,
        other => panic!("{other:?}"),
    }
}

fn referenced(group: &Group) -> Vec<u8> {
    let is_referenced = |number: &u8| group.reader().references_blob(BlobId::of(&[*number])).unwrap();
    (1..=4).filter(is_referenced).collect()
}

#[test]
fn a_restored_message_gets_a_new_uid_once_and_outlives_the_retention_time() {
    let mut group = with_deleted_mail();
    let restore = |seed| Retention::Restore {
        account: ANN,
        mailbox: INBOX,
        messages: vec![IN_FOLDER, EXPUNGED],
        seed: [seed; 16],
    };
    assert_eq!(rows(&mut group, restore(1)), 2);
    assert_eq!(rows(&mut group, restore(2)), 0);
    group.wait_and_tick(DELIVERY_MEMORY + DAY);
    group.ask(MailboxOp::Prune { limit: 1000 });
    let inbox = group.reader().messages(INBOX, Uid(0), 9).unwrap();
    let inbox: Vec<_> = inbox.iter().map(|row| (row.uid.0, row.email_id.0[0])).collect();
    assert_eq!(inbox, [(2, 4), (3, 2), (4, 1)]);
    assert_eq!(referenced(&group), [1, 2, 4]);
    assert_eq!(group.reader().quota(ANN).unwrap().unwrap().used_bytes, 300);
}

#[test]
fn a_drop_takes_only_the_accounts_deleted_mail_and_keeps_tombstones() {
    let mut group = with_deleted_mail();
    let messages = vec![EXPUNGED, IN_FOLDER, Location::Mailbox(INBOX, Uid(2))];
    let drop_of = |account| Retention::Drop {
        account,
        messages: messages.clone(),
    };
    assert_eq!(rows(&mut group, drop_of(AccountId([9; 16]))), 0);
    assert_eq!(rows(&mut group, drop_of(ANN)), 2);
    assert!(group.deliver(1).repeated && group.deliver(2).repeated);
    assert_eq!(referenced(&group), [3, 4]);
    group.wait_and_tick(DELIVERY_MEMORY + DAY);
    group.ask(MailboxOp::Prune { limit: 1000 });
    assert_eq!(referenced(&group), [4]);
    assert!(!group.deliver(2).repeated);
}

#[test]
fn a_policy_keeps_deleted_mail_until_it_ends() {
    for (days, held) in [(50, vec![]), (30, vec![ANN])] {
        let mut group = with_deleted_mail();
        let prune = |held| Retention::Prune {
            limit: 1000,
            policy: Policy {
                keep_millis: millis(DAY * days),
                held,
                removed: vec![],
            },
        };
        group.wait_and_tick(DAY * 40);
        rows(&mut group, prune(held));
        assert_eq!(referenced(&group), [1, 2, 3, 4]);
        group.wait_and_tick(RETENTION);
        rows(&mut group, prune(vec![]));
        assert_eq!(referenced(&group), [4]);
    }
}

#[test]
fn pages_of_any_size_list_each_message_once() {
    let group = with_deleted_mail();
    for limit in 1..=5 {
        let (mut after, mut all) = (None, Vec::new());
        loop {
            let page = retention::page(&group.engine, ANN, &[INBOX, mailbox(2)], after, limit).unwrap();
            let Some(last) = page.last() else { break };
            after = Some(last.location);
            all.extend(
                page.iter()
                    .map(|found| (found.message.guid.0[0], found.deleted.is_some())),
            );
        }
        assert_eq!(all, [(1, true), (4, false), (2, true), (3, true)]);
    }
}

#[test]
fn a_revived_account_does_not_reuse_a_uid_validity() {
    let mut group = with_deleted_mail();
    let uid_validity_last = group.reader().account(ANN).unwrap().unwrap().uid_validity_last;
    group.done(MailboxOp::RemoveAccount { account: ANN });
    group.done(MailboxOp::Retention(Retention::Revive {
        account: ANN,
        inbox: mailbox(7),
        quota_bytes: None,
        uid_validity_last,
        removed: START,
    }));
    assert!(group.reader().mailbox(mailbox(7)).unwrap().unwrap().uid_validity > uid_validity_last);
}
