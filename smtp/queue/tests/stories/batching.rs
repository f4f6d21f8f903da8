//! Attempts that start together.

use std::sync::Arc;
use std::time::Duration;

use mailstore::testing::TestStore;
use queue::testing::FakeRelay;

use crate::elsewhere::{sent_to, submitted, worker_with};
use crate::support::{pass, start};

#[tokio::test(start_paused = true)]
async fn new_entries_are_gathered_only_while_the_queue_is_busy() {
    let test = TestStore::new(1).await;
    let relay = Arc::new(FakeRelay::taking());
    start(worker_with(&test, &relay));
    pass(&test, Duration::from_secs(5)).await;
    let started_after = async |millis| {
        tokio::time::sleep(Duration::from_millis(millis)).await;
        relay.attempts().len()
    };
    let from = submitted(&test);
    sent_to(
        &test,
        &from,
        &["a@1.example", "a@2.example", "a@3.example", "a@4.example"],
        0,
    )
    .await;
    assert_eq!(started_after(60).await, 4);
    sent_to(&test, &from, &["a@5.example"], 0).await;
    assert_eq!(started_after(100).await, 4);
    assert_eq!(started_after(160).await, 5);
    sent_to(&test, &from, &["a@6.example"], 0).await;
    assert_eq!(started_after(60).await, 6);
}
