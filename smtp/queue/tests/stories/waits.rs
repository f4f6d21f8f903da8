//! Mail does not wait longer than its obstacle lasts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use core_types::{Clock, GroupId, NodeId};
use listener::{Shutdown, Stopper};
use mailstore::testing::TestStore;
use queue::Worker;
use queue::testing::{FakeRelay, deferred, sent, silent};
use state::MailboxOp;

use crate::elsewhere::{sent_to, submitted, worker_with};
use crate::support::{entries, from, inbox, jump, live, queued, start, worker};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_survivor_delivers_shared_local_mail_at_once() {
    let test = TestStore::new(1).await;
    let account = &test.accounts[0];
    queued(&test, account, from(None), 0).await;
    test.set_available(account.group, true);
    for group in (1..=4).map(GroupId) {
        test.groups.set_alone(group, Some(true));
    }
    live(&test, 5 * SECOND).await;
    start(worker(&test, 1));
    tokio::time::sleep(SECOND).await;
    assert_eq!(inbox(&test, account).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lease_lasts_while_its_node_lives_whatever_clocks_do_and_ends_soon_after() {
    let test = TestStore::new(1).await;
    let slow = Arc::new(FakeRelay::taking().with_latency(|_| 600 * SECOND));
    let leads = Arc::new(AtomicBool::new(true));
    let still_leads = Arc::clone(&leads);
    let old = Worker {
        node: NodeId(9),
        leads: Arc::new(move |_| still_leads.load(Ordering::Relaxed)),
        ..worker_with(&test, &slow)
    };
    let old = tokio::spawn(queue::run(old, Shutdown::never()));
    sent_to(&test, &submitted(&test), &["a@one.example"], 0).await;
    live(&test, 10 * SECOND).await;
    leads.store(false, Ordering::Relaxed);
    let relay = Arc::new(FakeRelay::taking());
    start(worker_with(&test, &relay));
    live(&test, 100 * SECOND).await;
    jump(&test, 8 * 3600 * SECOND).await;
    live(&test, 100 * SECOND).await;
    assert_eq!((slow.attempts().len(), relay.attempts().len()), (1, 0));
    assert_eq!(entries(&test).await[0].1.attempts, 1);
    old.abort();
    live(&test, 35 * SECOND).await;
    assert_eq!(relay.taken().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_finishes_its_attempt_unless_it_is_cut_off_or_stops() {
    for (is_cut_off, stops, taken) in [(false, false, 1), (true, false, 0), (false, true, 0)] {
        let test = TestStore::new(1).await;
        let relay = Arc::new(FakeRelay::taking().with_latency(|_| 4 * SECOND));
        let leads = Arc::new(AtomicBool::new(true));
        let still_leads = Arc::clone(&leads);
        let old = Worker {
            node: NodeId(9),
            leads: Arc::new(move |_| still_leads.load(Ordering::Relaxed)),
            ..worker_with(&test, &relay)
        };
        let (stopper, shutdown) = Stopper::new();
        tokio::spawn(queue::run(old, shutdown));
        sent_to(&test, &submitted(&test), &["a@one.example"], 0).await;
        let group = entries(&test).await[0].0;
        tokio::time::sleep(2 * SECOND).await;
        assert_eq!((relay.attempts().len(), relay.taken().len()), (1, 0));
        leads.store(false, Ordering::Relaxed);
        test.groups.set_leader(NodeId(1));
        test.groups.set_available(group, !is_cut_off);
        if stops {
            stopper.stop();
        }
        live(&test, 30 * SECOND).await;
        test.groups.set_available(group, true);
        assert_eq!(relay.taken().len(), taken, "cut off: {is_cut_off}, stops: {stops}");
        assert_eq!(entries(&test).await.len(), 1 - taken);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_result_stops_the_attempt_of_the_next_node() {
    let test = TestStore::new(1).await;
    let entry = sent_to(&test, &submitted(&test), &["a@one.example"], 0).await[0];
    let (group, relay) = (entries(&test).await[0].0, Arc::new(FakeRelay::taking()));
    start(worker_with(&test, &relay));
    while relay.taken().is_empty() {
        tokio::time::sleep(SECOND / 100).await;
    }
    test.set_available(group, false);
    live(&test, 40 * SECOND).await;
    test.set_available(group, true);
    let (node, deadline) = (NodeId(9), test.clock.now().saturating_add(15_000));
    let started = MailboxOp::AttemptStarted { entry, node, deadline };
    test.store.propose(group, started).await.unwrap();
    live(&test, 10 * SECOND).await;
    assert_eq!((entries(&test).await.len(), relay.taken().len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn local_mail_that_just_missed_its_group_is_retried_at_once() {
    let test = TestStore::new(1).await;
    let account = &test.accounts[0];
    queued(&test, account, from(None), 0).await;
    live(&test, 5 * SECOND).await;
    // The store remembers this failure, so the first attempt is deferred although the group is back.
    test.store.try_group(account.group, SECOND).await.unwrap_err();
    test.set_available(account.group, true);
    let worker = worker(&test, 1);
    let counters = Arc::clone(&worker.counters);
    start(worker);
    tokio::time::sleep(SECOND).await;
    assert_eq!(counters.counts().deferred, 1);
    assert_eq!(inbox(&test, account).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn local_mail_is_retried_when_its_group_returns() {
    let test = TestStore::new(1).await;
    let account = &test.accounts[0];
    queued(&test, account, from(None), 0).await;
    start(worker(&test, 1));
    while entries(&test).await[0].1.attempts < 8 {
        live(&test, 5 * SECOND).await;
    }
    live(&test, 10 * SECOND).await;
    test.set_available(account.group, true);
    live(&test, 25 * SECOND).await;
    assert_eq!(inbox(&test, account).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_returning_uplink_retries_only_the_mail_that_found_no_connection() {
    for restarts in [false, true] {
        let test = TestStore::new(1).await;
        let relay = Arc::new(FakeRelay::new(|domain, _| match domain.as_str() {
            "grey.example" => deferred(domain),
            _ => sent(domain, false),
        }));
        let first = tokio::spawn(queue::run(worker_with(&test, &relay), Shutdown::never()));
        sent_to(&test, &submitted(&test), &["a@grey.example"], 0).await;
        live(&test, 10 * SECOND).await;
        relay.set_link(false);
        for number in 0..20 {
            sent_to(&test, &submitted(&test), &[&format!("a@d{}.example", number / 2)], 0).await;
        }
        live(&test, 120 * SECOND).await;
        assert_eq!(relay.attempts().len(), 11);
        if restarts {
            first.abort();
            start(worker_with(&test, &relay));
        }
        relay.set_link(true);
        live(&test, 25 * SECOND).await;
        assert_eq!((relay.taken().len(), relay.attempts().len()), (20, 31));
    }
}

#[tokio::test(start_paused = true)]
async fn outbound_mail_leaves_as_soon_as_a_probe_succeeds() {
    let test = TestStore::new(1).await;
    let relay = Arc::new(FakeRelay::taking());
    relay.set_link(false);
    start(worker_with(&test, &relay));
    sent_to(&test, &submitted(&test), &["a@one.example"], 0).await;
    tokio::time::sleep(4 * SECOND).await;
    assert_eq!((relay.attempts().len(), relay.taken().len()), (1, 0));
    relay.set_link(true);
    tokio::time::sleep(4 * SECOND).await;
    assert_eq!(relay.taken().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn mail_that_fails_although_probes_succeed_returns_to_its_backoff() {
    let test = TestStore::new(1).await;
    let relay = Arc::new(FakeRelay::new(|_, _| relay::Outcome {
        reply: relay::NO_EXIT.to_owned(),
        ..silent()
    }));
    start(worker_with(&test, &relay));
    sent_to(&test, &submitted(&test), &["a@one.example"], 0).await;
    live(&test, 600 * SECOND).await;
    assert_eq!(relay.attempts().len(), 4);
}
