//! The lease that comes with the op that queues a message.

use std::sync::Arc;
use std::time::Duration;

use core_types::NodeId;
use core_types::limits::QUEUE_LEASE;
use listener::Stopper;
use mailstore::testing::TestStore;
use queue::testing::FakeRelay;

use crate::elsewhere::{sent_to, submitted, worker_with};
use crate::support::{entries, live, pass, start};

/// More than there are groups, so that some go to a group that has just answered.
const MESSAGES: usize = 8;

/// Queues [`MESSAGES`] for one domain, once the worker has started. Returns how many got a first lease.
async fn queue_burst(test: &TestStore) -> usize {
    pass(test, Duration::from_secs(5)).await;
    for _ in 0..MESSAGES {
        sent_to(test, &submitted(test), &["a@one.example"], 0).await;
    }
    first_leases(test).await
}

async fn first_leases(test: &TestStore) -> usize {
    let entries = entries(test).await;
    entries.iter().filter_map(|(_, entry)| entry.first_lease()).count()
}

#[tokio::test(start_paused = true)]
async fn the_first_attempt_needs_no_op_of_its_own_from_level_8() {
    for level in [7, 8] {
        let (test, relay) = (TestStore::new(1).await, Arc::new(FakeRelay::taking()));
        test.groups.set_level(level);
        test.groups.set_leader(NodeId(1));
        start(worker_with(&test, &relay));
        let leased = queue_burst(&test).await;
        assert_eq!(leased > 0, level == 8);
        let queued = entries(&test).await;
        let unleased = queued.iter().filter(|(_, entry)| entry.attempt.is_none()).count();
        test.groups.take_rounds();
        pass(&test, Duration::from_secs(1)).await;
        assert_eq!((relay.taken().len(), entries(&test).await.len()), (MESSAGES, 0));
        assert_eq!(test.groups.take_rounds() as usize, MESSAGES + unleased);
    }
}

#[tokio::test(start_paused = true)]
async fn mail_leased_to_a_leader_that_has_gone_leaves_once_after_its_lease() {
    let (test, relay) = (TestStore::new(1).await, Arc::new(FakeRelay::taking()));
    test.groups.set_leader(NodeId(9));
    start(worker_with(&test, &relay));
    let leased = queue_burst(&test).await;
    assert!(leased > 0);
    test.groups.set_leader(NodeId(1));
    live(&test, QUEUE_LEASE / 2).await;
    assert_eq!(relay.taken().len(), MESSAGES - leased);
    live(&test, QUEUE_LEASE * 2).await;
    assert_eq!((relay.taken().len(), entries(&test).await.len()), (MESSAGES, 0));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_returns_the_leases_that_it_has_not_used() {
    let test = TestStore::new(1).await;
    test.groups.set_leader(NodeId(1));
    let relay = Arc::new(FakeRelay::taking().with_latency(|_| Duration::from_secs(2)));
    let (stopper, shutdown) = Stopper::new();
    let running = tokio::spawn(queue::run(worker_with(&test, &relay), shutdown));
    assert!(queue_burst(&test).await > 1);
    tokio::time::sleep(Duration::from_millis(500)).await;
    // A destination starts with one attempt at a time.
    assert_eq!(relay.attempts().len(), 1);
    stopper.stop();
    running.await.unwrap();
    assert!(first_leases(&test).await <= 1);
}
