//! List members that a node cannot look up, because the directory has no quorum.

use std::sync::Arc;
use std::time::Duration;

use core_types::{Address, Domain, GroupId, NodeId};
use listener::Shutdown;
use mailstore::testing::TestStore;
use queue::testing::FakeRelay;
use smtp::Role;
use state::DirectoryOp;
use state::rows::{ListRow, Posting};

use super::support::{Setup, inbox};

fn address(name: &str) -> Address {
    Address::parse(&format!("{name}@example.test")).unwrap()
}

/// Runs the queue worker for an hour. Nothing may be relayed.
async fn work(test: &TestStore) {
    let relay = Arc::new(FakeRelay::taking());
    let worker = queue::Worker {
        store: test.store.clone(),
        node: NodeId(1),
        hostname: "mx.example.test".into(),
        leads: Arc::new(|_| true),
        relay: relay.clone(),
        counters: Arc::default(),
        relay_time: core_types::limits::RELAY_ATTEMPT_TIME,
    };
    let time = async {
        for _ in 0..720 {
            test.clock.advance(5000);
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    };
    tokio::select! {
        biased;
        () = time => {}
        _ = queue::run(worker, Shutdown::never()) => panic!("the worker stopped"),
    }
    assert!(relay.attempts().is_empty());
}

#[tokio::test(start_paused = true)]
async fn mail_for_an_unconfirmed_list_member_waits_for_the_directory() {
    let test = TestStore::new(2).await;
    let owner = test.add_account("owner@example.test", None).await;
    let list = ListRow {
        address: address("all"),
        owner: owner.address.clone(),
        posting: Posting::Anyone,
        members: ["user1", "new", "gone"].map(address).into(),
    };
    test.directory_op(DirectoryOp::AddList(list)).await;
    let catch_all = DirectoryOp::SetCatchAll {
        domain: Domain::parse("example.test").unwrap(),
        target: Some(address("user2")),
    };
    test.directory_op(catch_all).await;

    test.set_available(GroupId::DIRECTORY, false);
    let mut client = Setup::new(&test, Role::Relay).greeted().await;
    let sent = client.message("a@b.example", &["all@example.test"], "Subject: x\r\n\r\nbody");
    let reply = sent.await;
    assert!(reply.starts_with("250 "), "{reply}");
    assert_eq!(inbox(&test, &test.accounts[0]).await.len(), 1);
    work(&test).await;
    assert_eq!(inbox(&test, &owner).await, Vec::<String>::new());

    test.set_available(GroupId::DIRECTORY, true);
    let new = test.add_account("new@example.test", None).await;
    work(&test).await;
    assert_eq!(inbox(&test, &new).await.len(), 1);
    assert_eq!(inbox(&test, &test.accounts[0]).await.len(), 1);
    assert!(
        inbox(&test, &test.accounts[1]).await.is_empty(),
        "the catch-all is no member"
    );
    let reports = inbox(&test, &owner).await;
    let [report] = reports.as_slice() else {
        panic!("{reports:?}")
    };
    assert!(
        report.contains("Final-Recipient: rfc822; gone@example.test\r\n"),
        "{report}"
    );
    assert!(
        report.contains("Status: 5.1.1\r\n") && !report.contains("new@"),
        "{report}"
    );
}
