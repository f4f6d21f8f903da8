//! Tests of the limit on how much an account sends.

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// How many milliseconds to wait, if it may not send now.
fn send(group: &mut Group, recipients: u32) -> Option<u64> {
    let op = MailboxOp::CountRecipients {
        account: ANN,
        recipients,
        limit: 60,
    };
    match group.ask(op) {
        Outcome::RecipientsCounted { wait_millis } => wait_millis,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_account_sends_to_so_many_in_any_five_minutes() {
    let mut group = Group::with_ann();
    assert_eq!(send(&mut group, 40), None);
    group.wait(2 * MINUTE);
    assert_eq!(send(&mut group, 20), None);
    // When the first ones count no more, and no sooner.
    let wait = send(&mut group, 1).unwrap();
    assert!((180_000..=190_000).contains(&wait), "{wait}");
    assert!(send(&mut group, 41).unwrap() > 290_000);
    group.wait(Duration::from_millis(wait - 1));
    assert_eq!(send(&mut group, 1), Some(1));
    group.wait(Duration::from_millis(1));
    assert_eq!(send(&mut group, 40), None);
    assert!(send(&mut group, 1).is_some());
    // More at once than the limit are never let through.
    group.wait(10 * MINUTE);
    assert_eq!(send(&mut group, 61), Some(300_000));
    assert_eq!(send(&mut group, 60), None);
}

#[test]
fn a_clock_that_was_wrong_stops_nobody_for_long() {
    let mut group = Group::with_ann();
    let right = group.now;
    group.wait(Duration::from_secs(20 * 3600));
    assert_eq!(send(&mut group, 60), None);
    group.now = right;
    // The group's time stands still now for most of a day.
    for _ in 0..3 {
        assert_eq!(send(&mut group, 60), None);
        assert!(send(&mut group, 1).is_some());
        group.wait(5 * MINUTE + Duration::from_secs(10));
    }
}

#[test]
fn nodes_whose_clocks_differ_give_no_more_than_a_limit_each() {
    let mut group = Group::with_ann();
    let mut sent = 0;
    for step in 0..28 {
        let ahead = Duration::from_secs(if step % 2 == 0 { 0 } else { 3600 });
        let now = group.now;
        group.wait(ahead);
        if send(&mut group, 10).is_none() {
            sent += 10;
        }
        group.now = now;
        group.wait(Duration::from_secs(10));
    }
    assert_eq!(sent, 120);
}

#[test]
fn two_clocks_that_differ_a_little_share_one_limit() {
    let mut group = Group::with_ann();
    let mut sent = 0;
    for step in 0..290 {
        let ahead = Duration::from_secs(if step % 2 == 0 { 0 } else { 15 });
        let now = group.now;
        group.wait(ahead);
        if send(&mut group, 1).is_none() {
            sent += 1;
        }
        group.now = now;
        group.wait(Duration::from_millis(500));
    }
    assert_eq!(sent, 60);
}

#[test]
fn what_was_counted_is_small_and_goes_with_the_account() {
    let mut group = Group::with_ann();
    for _ in 0..200 {
        send(&mut group, 1);
        group.wait(Duration::from_secs(7));
    }
    let row = group.engine.get(&keys::submission(ANN)).unwrap().unwrap();
    assert!(row.len() < 500, "{} octets", row.len());
    group.done(MailboxOp::RemoveAccount { account: ANN });
    assert_eq!(group.engine.get(&keys::submission(ANN)).unwrap(), None);
    let op = MailboxOp::CountRecipients {
        account: ANN,
        recipients: 1,
        limit: 60,
    };
    assert_eq!(group.ask(op), Outcome::Refused(Refusal::NoSuchAccount));
}
