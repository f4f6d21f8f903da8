//! What all stories of the queue need.

use std::sync::Arc;
use std::time::Duration;

use core_types::{Address, GroupId, MailboxName, NodeId, QueueId};
use directory::Account;
use listener::Shutdown;
use mailstore::testing::TestStore;
use mailstore::{DeliverTo, Delivered, EnvelopeFrom};
use queue::Worker;
use queue::testing::FakeRelay;
use state::MailboxOp;
use state::rows::QueueEntry;

pub(crate) const MESSAGE: &[u8] = b"Return-Path: <x@y.example>\r\nSubject: hello\r\n\r\nbody\r\n";

pub(crate) fn worker(test: &TestStore, node: u64) -> Worker {
    Worker {
        store: test.store.clone(),
        node: NodeId(node),
        hostname: "mx.example.test".into(),
        leads: Arc::new(|_| true),
        relay: Arc::new(FakeRelay::taking()),
        counters: Arc::default(),
        relay_time: core_types::limits::RELAY_ATTEMPT_TIME,
    }
}

pub(crate) fn start(worker: Worker) {
    tokio::spawn(queue::run(worker, Shutdown::never()));
}

pub(crate) fn from(sender: Option<&str>) -> EnvelopeFrom {
    EnvelopeFrom {
        reverse_path: sender.map(|sender| Address::parse(sender).unwrap()),
        ..EnvelopeFrom::default()
    }
}

/// Delivers while the account's group is cut: the message is queued.
pub(crate) async fn queued(test: &TestStore, account: &Account, from: EnvelopeFrom, notify: u8) -> QueueId {
    test.set_available(account.group, false);
    let message = test.ingest(MESSAGE).await;
    let to = DeliverTo {
        address: account.address.clone(),
        accounts: vec![account.clone()],
        foreign: Vec::new(),
        notify,
        original: Some(format!("rfc822;{}", account.address)),
    };
    match test.store.deliver(&message, &from, &[to], false).await.pop() {
        Some(Ok(Delivered::Queued(id))) => id,
        other => panic!("{other:?}"),
    }
}

/// Lets time go by: by the wall clock in large steps, in each of which the worker gets to look.
pub(crate) async fn pass(test: &TestStore, time: Duration) {
    let step = (time / 200).clamp(Duration::from_millis(500), Duration::from_secs(3600));
    let mut left = time;
    while !left.is_zero() {
        let now = step.min(left);
        test.clock.advance(now.as_millis().try_into().unwrap());
        tokio::time::sleep(now.min(Duration::from_secs(6))).await;
        left -= now;
    }
    // What began just now comes to its end.
    tokio::time::sleep(Duration::from_secs(6)).await;
}

/// Lets time go by at the same pace by the wall clock and by the worker's own measure.
pub(crate) async fn live(test: &TestStore, time: Duration) {
    const STEP: Duration = Duration::from_secs(5);
    for _ in 0..time.as_secs() / STEP.as_secs() {
        test.clock.advance(STEP.as_millis().try_into().unwrap());
        tokio::time::sleep(STEP).await;
    }
}

/// A node whose clock is ahead writes something into every group; then its clock is mended.
pub(crate) async fn jump(test: &TestStore, ahead: Duration) {
    let right = core_types::Clock::now(test.clock.as_ref());
    test.clock
        .set(right.saturating_add(ahead.as_millis().try_into().unwrap()));
    for group in (1..=4).map(GroupId) {
        test.store.propose(group, MailboxOp::Prune { limit: 1 }).await.unwrap();
    }
    test.clock.set(right);
}

pub(crate) async fn inbox(test: &TestStore, account: &Account) -> Vec<String> {
    let mail = test.store.account(account);
    let inbox = mail.select(&MailboxName::inbox()).await.unwrap().unwrap();
    let mut messages = Vec::new();
    for row in inbox.messages {
        let bytes = mail.open(&row).await.unwrap();
        messages.push(String::from_utf8(bytes.read_all(0..u64::MAX).await.unwrap()).unwrap());
    }
    messages
}

pub(crate) async fn entries(test: &TestStore) -> Vec<(GroupId, QueueEntry)> {
    let mut all = Vec::new();
    for group in (1..=4).map(GroupId) {
        let of_group = test
            .store
            .groups()
            .query(group, |view| state::mailbox::Reader::new(view).queue(None, 100))
            .await
            .unwrap();
        all.extend(of_group.into_iter().map(|entry| (group, entry)));
    }
    all
}
