//! Forwarded mail that fails: who keeps it, and that a sender who may be forged hears nothing.

use std::sync::Arc;
use std::time::Duration;

use core_types::Address;
use mailstore::EnvelopeFrom;
use mailstore::testing::TestStore;
use queue::testing::{FakeRelay, deferred, refused};

use crate::elsewhere::{ALL, message_to, worker_with};
use crate::support::{entries, from, inbox, pass, start};

const FORGED: &str = "Authentication-Results: mx; spf=fail\r\nReceived: by mx\r\nSubject: hello\r\n\r\nbody\r\n";
const TARGETS: [&str; 2] = ["ann@a.example", "ann@b.example"];
const VICTIM: Option<&str> = Some("x@victim.example");
const HOUR: Duration = Duration::from_secs(3600);

/// The first account forwards a message to both targets.
async fn forward(test: &TestStore) -> EnvelopeFrom {
    let link = (test.accounts[0].id, test.store.new_message_guid());
    let from = EnvelopeFrom {
        forwarders: Arc::new(TARGETS.map(|to| (Address::parse(to).unwrap(), link)).into()),
        ..from(VICTIM)
    };
    message_to(test, &from, FORGED.as_bytes(), &TARGETS, ALL).await;
    from
}

/// The account has one copy, and one notice for each target.
async fn assert_kept(test: &TestStore, relay: &FakeRelay, reason: &str) {
    let stored = inbox(test, &test.accounts[0]).await;
    let count = |text: &str| stored.iter().filter(|it| it.contains(text)).count();
    assert_eq!(
        [FORGED, TARGETS[0], TARGETS[1], reason].map(count),
        [1, 1, 1, 2],
        "{stored:?}"
    );
    assert!(relay.attempts().iter().all(|it| it.as_str() != "victim.example"));
    assert_eq!(entries(test).await, []);
}

#[tokio::test(start_paused = true)]
async fn an_expired_forward_is_kept_for_its_account() {
    let (test, relay) = (TestStore::new(1).await, Arc::new(FakeRelay::new(|to, _| deferred(to))));
    forward(&test).await;
    start(worker_with(&test, &relay));
    pass(&test, 7 * 24 * HOUR).await;
    assert_kept(&test, &relay, "452 4.2.2").await;
}

#[tokio::test(start_paused = true)]
async fn a_forward_that_fails_twice_while_its_account_is_away_is_kept_once() {
    let (test, relay) = (TestStore::new(1).await, Arc::new(FakeRelay::new(|to, _| refused(to))));
    test.set_available(test.accounts[0].group, false);
    // As on both sides of a partition.
    let from = forward(&test).await;
    message_to(&test, &from, FORGED.as_bytes(), &TARGETS, ALL).await;
    start(worker_with(&test, &relay));
    pass(&test, HOUR / 60).await;
    assert_eq!(relay.attempts().len(), 4);
    test.set_available(test.accounts[0].group, true);
    pass(&test, HOUR).await;
    assert_kept(&test, &relay, "550 5.1.1").await;
}

#[tokio::test(start_paused = true)]
async fn without_an_account_or_a_postmaster_it_is_held() {
    let (test, relay) = (TestStore::new(1).await, Arc::new(FakeRelay::new(|to, _| refused(to))));
    message_to(&test, &from(VICTIM), FORGED.as_bytes(), &TARGETS[..1], ALL).await;
    start(worker_with(&test, &relay));
    pass(&test, HOUR / 60).await;
    let [(_, entry)] = entries(&test).await.try_into().unwrap();
    assert!(queue::filter_reason(&entry).unwrap().contains("550 5.1.1"));
    assert_eq!(relay.attempts().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_kept_copy_that_cannot_be_stored_is_held() {
    let (test, relay) = (TestStore::new(1).await, Arc::new(FakeRelay::new(|to, _| refused(to))));
    let postmaster = test.add_account("postmaster@example.test", None).await;
    test.set_available(test.accounts[0].group, false);
    let from = forward(&test).await;
    start(worker_with(&test, &relay));
    pass(&test, 32 * 24 * HOUR).await;
    test.set_available(test.accounts[0].group, true);
    let left = entries(&test).await;
    assert_eq!(left.len(), TARGETS.len());
    assert!(
        left.iter()
            .all(|(_, it)| it.held.is_some() && it.reverse_path == from.reverse_path)
    );
    assert_eq!(inbox(&test, &postmaster).await, [""; 0]);
}
