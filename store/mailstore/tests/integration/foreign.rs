//! Recipients in other domains: what of a transaction goes into the queue, and how it is answered.

use core_types::limits::{RELAY_RECIPIENTS_MAX, SMTP_RECIPIENTS_MAX};
use core_types::{Address, GroupId, MailboxName};
use directory::Account;
use mailstore::testing::TestStore;
use mailstore::{DeliverTo, Delivered, EnvelopeFrom, StoreError};
use state::rows::{Destination, QueueEntry};

const MESSAGE: &[u8] = b"Return-Path: <x@y.example>\r\nSubject: hello\r\n\r\nbody\r\n";

fn to(address: &str, accounts: &[Account], foreign: &[&str]) -> DeliverTo {
    DeliverTo {
        address: Address::parse(address).unwrap(),
        accounts: accounts.to_vec(),
        foreign: foreign.iter().map(|address| Address::parse(address).unwrap()).collect(),
        notify: 2,
        original: None,
    }
}

async fn deliver(test: &TestStore, to: &[DeliverTo]) -> Vec<Result<Delivered, StoreError>> {
    let message = test.ingest(MESSAGE).await;
    test.store.deliver(&message, &EnvelopeFrom::default(), to, false).await
}

async fn entries(test: &TestStore) -> Vec<(GroupId, QueueEntry)> {
    let mut all = Vec::new();
    for group in (1..=4).map(GroupId) {
        let groups = test.store.groups();
        let of_group = groups.query(group, |view| state::mailbox::Reader::new(view).queue(None, 9999));
        all.extend(of_group.await.unwrap().into_iter().map(|entry| (group, entry)));
    }
    all
}

async fn messages(test: &TestStore, account: &Account) -> usize {
    let inbox = test.store.account(account).select(&MailboxName::inbox()).await.unwrap();
    inbox.unwrap().messages.len()
}

fn queued(results: &[Result<Delivered, StoreError>]) -> Vec<core_types::QueueId> {
    let id = |result: &Result<Delivered, StoreError>| match result {
        Ok(Delivered::Queued(id)) => *id,
        other => panic!("{other:?}"),
    };
    results.iter().map(id).collect()
}

#[tokio::test]
async fn who_is_here_and_elsewhere_has_one_answer_for_both() {
    let test = TestStore::new(1).await;
    let alias = to("both@example.test", &test.accounts, &["a@one.example"]);
    let ids = queued(&deliver(&test, std::slice::from_ref(&alias)).await);
    assert_eq!(messages(&test, &test.accounts[0]).await, 1);
    let entries = entries(&test).await;
    let (_, entry) = &entries[0];
    assert_eq!((entries.len(), entry.id), (1, ids[0]));
    let recipient = &entry.recipients[0];
    // A report names whom the sender wrote to.
    assert_eq!(
        (recipient.address.to_string().as_str(), recipient.original.as_deref()),
        ("a@one.example", Some("rfc822;both@example.test"))
    );
    // Nothing is called delivered that is not durable as a whole.
    for group in (1..=4).map(GroupId) {
        test.set_available(group, false);
    }
    test.disk.fail_syncs(u32::MAX);
    let results = deliver(&test, &[alias]).await;
    assert!(matches!(&results[..], [Err(StoreError::Internal(_))]), "{results:?}");
}

#[tokio::test]
async fn one_op_queues_a_message_for_all_its_destinations() {
    let test = TestStore::new(1).await;
    test.set_available(test.accounts[0].group, false);
    let recipients = [
        to("user1@example.test", &test.accounts, &[]),
        to("a@one.example", &[], &["a@one.example"]),
        to("b@two.example", &[], &["b@two.example"]),
        to("B@ONE.example", &[], &["B@ONE.example"]),
        // Two ways to one address are one message.
        to("list@example.test", &[], &["a@one.example", "c@two.example"]),
    ];
    let ids = queued(&deliver(&test, &recipients).await);
    let entries = entries(&test).await;
    let destinations: Vec<_> = entries
        .iter()
        .map(|(_, entry)| (&entry.destination, entry.recipients.len()))
        .collect();
    let remote = |domain| Destination::Remote(core_types::Domain::parse(domain).unwrap());
    assert_eq!(
        destinations,
        [
            (&Destination::Local, 1),
            (&remote("one.example"), 2),
            (&remote("two.example"), 2)
        ]
    );
    assert!(
        entries
            .iter()
            .all(|(group, entry)| *group == entries[0].0 && entry.id.message() == ids[0].message())
    );
    assert_eq!(ids[1], ids[3]);
}

#[tokio::test]
async fn a_transaction_of_the_largest_size_is_queued_whole() {
    let test = TestStore::new(0).await;
    let long = |number: usize| {
        let local = format!("{number:0>64}");
        let label = "d".repeat(60);
        DeliverTo {
            original: Some(format!("rfc822;{}", "x".repeat(500))),
            ..to(&format!("{local}@{label}.{label}.{label}.x{number}.example"), &[], &[])
        }
    };
    let mut recipients: Vec<DeliverTo> = (0..SMTP_RECIPIENTS_MAX).map(long).collect();
    for recipient in &mut recipients {
        recipient.foreign = vec![recipient.address.clone()];
    }
    assert_eq!(queued(&deliver(&test, &recipients).await).len(), SMTP_RECIPIENTS_MAX);
    assert_eq!(entries(&test).await.len(), SMTP_RECIPIENTS_MAX);
}

#[tokio::test]
async fn an_entry_has_no_more_recipients_than_every_server_takes() {
    for (count, expected) in [
        (RELAY_RECIPIENTS_MAX - 1, vec![RELAY_RECIPIENTS_MAX - 1]),
        (RELAY_RECIPIENTS_MAX, vec![RELAY_RECIPIENTS_MAX]),
        (RELAY_RECIPIENTS_MAX + 1, vec![RELAY_RECIPIENTS_MAX, 1]),
    ] {
        let test = TestStore::new(0).await;
        let addresses: Vec<String> = (0..count).map(|number| format!("a{number}@one.example")).collect();
        let recipients: Vec<DeliverTo> = addresses.iter().map(|address| to(address, &[], &[address])).collect();
        queued(&deliver(&test, &recipients).await);
        let sizes: Vec<usize> = entries(&test)
            .await
            .iter()
            .map(|(_, entry)| entry.recipients.len())
            .collect();
        assert_eq!(sizes, expected);
    }
}
