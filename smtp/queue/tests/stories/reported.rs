//! Reports to senders, when a group is away just then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::local::LocalGroups;
use core_types::GroupId;
use listener::Shutdown;
use mailstore::testing::TestStore;
use queue::testing::{FakeRelay, refused, sent};
use tokio::task::JoinHandle;

use crate::elsewhere::{ALL, sent_to, submitted, worker_with};
use crate::support::{entries, inbox, pass, start};

/// A message is refused, and at that moment something happens to the group that has its entry.
async fn refused_once(on_refusal: fn(&LocalGroups, GroupId)) -> (TestStore, GroupId, Arc<FakeRelay>, JoinHandle<()>) {
    let test = TestStore::new(1).await;
    let sender = test.accounts[0].group;
    test.set_available(sender, false);
    sent_to(&test, &submitted(&test), &["a@one.example"], ALL).await;
    test.set_available(sender, true);
    let (group, _) = entries(&test).await.remove(0);
    let (is_first, groups) = (AtomicBool::new(true), Arc::clone(&test.groups));
    let relay = Arc::new(FakeRelay::new(move |domain, _| {
        if is_first.swap(false, Ordering::SeqCst) {
            on_refusal(&groups, group);
        }
        refused(domain)
    }));
    let node = tokio::spawn(queue::run(worker_with(&test, &relay), Shutdown::never()));
    pass(&test, Duration::from_secs(10)).await;
    assert!(inbox(&test, &test.accounts[0]).await.is_empty());
    (test, group, relay, node)
}

#[tokio::test(start_paused = true)]
async fn who_is_to_hear_of_a_failure_gets_no_second_message_for_a_group_that_was_away() {
    let (test, group, relay, _) = refused_once(|groups, group| groups.set_available(group, false)).await;
    test.set_available(group, true);
    pass(&test, Duration::from_secs(7200)).await;
    assert_eq!(
        (relay.attempts().len(), inbox(&test, &test.accounts[0]).await.len()),
        (1, 1)
    );
    assert!(entries(&test).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_report_is_not_repeated_by_who_goes_on_for_a_node_that_died_before_the_end_was_written_down() {
    // The report is committed, and the leader dies.
    let (test, group, relay, node) = refused_once(|groups, group| groups.lose_leader_at_next(group)).await;
    node.abort();
    test.set_available(group, true);
    start(worker_with(&test, &relay));
    pass(&test, Duration::from_secs(7200)).await;
    assert_eq!(
        (relay.attempts().len(), inbox(&test, &test.accounts[0]).await.len()),
        (2, 1)
    );
    assert!(entries(&test).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn that_another_server_has_the_message_is_reported_though_there_was_no_room_at_first() {
    let test = TestStore::new(1).await;
    sent_to(&test, &submitted(&test), &["a@one.example"], ALL).await;
    let (group, _) = entries(&test).await.remove(0);
    let (is_first, groups) = (AtomicBool::new(true), Arc::clone(&test.groups));
    let relay = Arc::new(FakeRelay::new(move |domain, _| {
        if is_first.swap(false, Ordering::SeqCst) {
            groups.refuse_next(group);
        }
        sent(domain, false)
    }));
    start(worker_with(&test, &relay));
    pass(&test, Duration::from_secs(60)).await;
    let reports = inbox(&test, &test.accounts[0]).await;
    assert_eq!((relay.attempts().len(), reports.len()), (1, 1));
    assert!(entries(&test).await.is_empty());
}
