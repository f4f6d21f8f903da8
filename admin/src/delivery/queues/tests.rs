//! Requests about the queue and routes, on a mail store without other nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::{Path, State};
use core_types::{Address, Batch};
use mailstore::testing::TestStore;
use mailstore::{DeliverTo, EnvelopeFrom};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::delivery::routes;
use crate::settings;
use crate::testing::site;

/// Queues a message for addresses elsewhere, a second after the one before.
async fn queued(test: &TestStore, from: &str, to: &[&str]) {
    let message = test.ingest(b"Subject: x\r\n\r\nbody\r\n").await;
    let from = EnvelopeFrom {
        reverse_path: Some(Address::parse(from).unwrap()),
        ..EnvelopeFrom::default()
    };
    let to: Vec<DeliverTo> = to
        .iter()
        .map(|to| DeliverTo {
            address: Address::parse(to).unwrap(),
            accounts: Vec::new(),
            foreign: vec![Address::parse(to).unwrap()],
            notify: 0,
            original: None,
        })
        .collect();
    for result in test.store.deliver(&message, &from, &to, false).await {
        result.unwrap();
    }
    test.clock.advance(1000);
}

fn body<T: DeserializeOwned>(value: &Value) -> Body<T> {
    Body(T::deserialize(value).unwrap())
}

async fn found(context: &Context, search_for: Value) -> api::QueuePage {
    search(State(context.clone()), body(&search_for)).await.unwrap().0
}

#[tokio::test(start_paused = true)]
async fn entries_are_found_by_what_they_are_and_come_in_pages() {
    let (test, context, _) = site().await;
    queued(
        &test,
        "a@here.example",
        &["x@one.example", "y@one.example", "z@two.example"],
    )
    .await;
    queued(&test, "B@here.example", &["x@two.example"]).await;
    let all = found(&context, json!({})).await;
    assert_eq!((all.total, all.entries.len(), all.next), (3, 3, None));
    for (filter, total) in [
        (json!({"recipient": "Y@one.example"}), 1),
        (json!({"recipient": "@two.example"}), 2),
        (json!({"sender": "b@here.example"}), 1),
        (json!({"sender": "<>"}), 0),
        (json!({"destination": "Two.example"}), 2),
        (json!({"destination": "local"}), 0),
        (json!({"older_than": 2}), 2),
        (json!({"state": "waiting"}), 3),
        (json!({"state": "held"}), 0),
        (
            json!({"destination": "two.example", "sender": "@here.example", "older_than": 2}),
            1,
        ),
        (json!({"id": &all.entries[0].id[..28]}), 2),
        (json!({"id": &all.entries[0].id}), 1),
    ] {
        let page = found(&context, json!({"filter": filter, "limit": 1})).await;
        assert_eq!(page.total, total, "{filter}");
    }
    let (mut ids, mut after) = (Vec::new(), None);
    loop {
        let page = found(&context, json!({"limit": 1, "after": after})).await;
        assert_eq!((page.total, page.entries.len()), (3, 1));
        ids.push(page.entries[0].id.clone());
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    let in_order: Vec<_> = all.entries.iter().map(|entry| entry.id.clone()).collect();
    assert_eq!(ids, in_order);
}

/// Queues one message, and returns its stored entry.
async fn one_entry(test: &TestStore, context: &Context) -> (GroupId, QueueEntry) {
    queued(test, "a@here.example", &["x@one.example"]).await;
    let group = GroupId(found(context, json!({})).await.entries[0].group);
    let read = test
        .store
        .groups()
        .query(group, |view| Reader::new(view).queue(None, 1));
    (group, read.await.unwrap().remove(0))
}

#[tokio::test(start_paused = true)]
async fn what_the_filter_holds_is_found_only_by_its_id() {
    let (test, context, _) = site().await;
    let (group, entry) = one_entry(&test, &context).await;
    let held = QueueEntry {
        id: QueueId([7; 16]),
        held: Some("held by a filter: virus: Eicar".to_owned()),
        ..entry
    };
    test.store
        .propose(group, MailboxOp::EnqueueAll(vec![held]))
        .await
        .unwrap();
    for (filter, total) in [
        (json!({}), 1),
        (json!({"state": "held"}), 0),
        (json!({"id": "07070707"}), 1),
    ] {
        assert_eq!(
            found(&context, json!({"filter": filter})).await.total,
            total,
            "{filter}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_attempt_under_way_is_counted_with_either_kind_of_lease() {
    let (test, context, _) = site().await;
    let (group, mut entry) = one_entry(&test, &context).await;
    entry.attempt = Some((core_types::NodeId(1), UnixMillis(1)));
    for (stored, standing, expected) in [
        (0, Standing::UnderWay, 1),
        (1, Standing::UnderWay, 1),
        (2, Standing::UnderWay, 2),
        // A first lease that expired unused.
        (0, Standing::Waiting, 0),
    ] {
        entry.attempts = stored;
        assert_eq!(shown(group, &entry, standing).attempts, expected, "{standing:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_filter_that_makes_no_sense_is_refused() {
    let (_test, context, _) = site().await;
    for (filter, kind) in [
        (json!({"id": "abc"}), Kind::Usage),
        (json!({"id": "not hexadecimal"}), Kind::Usage),
        (json!({"id": "ab".repeat(17)}), Kind::Usage),
        (json!({"recipient": "nobody"}), Kind::Usage),
        (json!({"destination": "a b"}), Kind::Usage),
        (json!({"group": 99}), Kind::NoSuchObject),
    ] {
        let refused = search(State(context.clone()), body(&json!({"filter": filter}))).await;
        assert_eq!(refused.unwrap_err().kind, kind, "{filter}");
    }
}

#[tokio::test(start_paused = true)]
async fn entries_are_held_released_and_dropped() {
    let (test, context, _) = site().await;
    queued(&test, "a@here.example", &["x@one.example"]).await;
    let entry = found(&context, json!({})).await.entries.remove(0);
    let tell = async |action: &str| {
        let request = json!({"action": action, "entries": [[entry.group, entry.id]]});
        control(State(context.clone()), body(&request)).await.unwrap().0
    };
    assert_eq!(tell("hold").await.done, 1);
    let held = found(&context, json!({"filter": {"state": "held"}}))
        .await
        .entries
        .remove(0);
    assert_eq!(held.held.as_deref(), Some("held by an administrator"));
    let refused = tell("retry").await;
    assert_eq!((refused.done, refused.failed[0].1.exit_code), (0, 77));
    assert_eq!(tell("release").await.done, 1);
    assert_eq!(tell("retry").await.done, 1);
    assert_eq!(tell("drop").await.done, 1);
    let again = tell("drop").await;
    assert_eq!((again.done, again.gone), (0, 1));
    assert_eq!(found(&context, json!({})).await.total, 0);
}

#[tokio::test(start_paused = true)]
async fn damaged_entries_are_named_and_left_alone() {
    let (test, context, _) = site().await;
    queued(&test, "a@here.example", &["x@one.example", "y@two.example"]).await;
    let entry = found(&context, json!({})).await.entries.remove(0);
    let mut damage = Batch::default();
    let id = QueueId::parse_hex(&entry.id).unwrap();
    damage.put([&[0x1b], id.0.as_slice()].concat(), vec![2, 0]);
    test.groups.damage(GroupId(entry.group), &damage).unwrap();
    for (filter, total, damaged) in [
        (json!({}), 1, 1),
        (json!({"state": "damaged"}), 0, 1),
        (json!({"id": &entry.id}), 0, 1),
        (json!({"state": "waiting"}), 1, 0),
    ] {
        let page = found(&context, json!({"filter": filter})).await;
        assert_eq!((page.total, page.damaged), (total, damaged), "{filter}");
        let named: Vec<_> = page
            .damaged_entries
            .iter()
            .map(|named| (&named.id, named.state))
            .collect();
        let expected = vec![(&entry.id, api::QueueState::Damaged); usize::from(damaged > 0)];
        assert_eq!(named, expected, "{filter}");
    }
    let request = json!({"action": "drop", "entries": [[entry.group, entry.id]]});
    let told = control(State(context.clone()), body(&request)).await.unwrap().0;
    assert_eq!((told.done, told.failed.len()), (0, 1));
    assert!(
        told.failed[0].1.message.contains("the entry is corrupt"),
        "nothing is proposed: {told:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_group_without_a_majority_is_told_of_and_the_others_are_shown() {
    let (test, context, _) = site().await;
    queued(&test, "a@here.example", &["x@one.example"]).await;
    let group = found(&context, json!({})).await.entries[0].group;
    let other = GroupId(if group == 1 { 2 } else { 1 });
    test.set_available(other, false);
    let page = found(&context, json!({})).await;
    assert_eq!((page.total, page.unconfirmed_groups), (1, vec![other.0]));
}

#[tokio::test(start_paused = true)]
async fn entries_of_a_group_without_a_majority_hold_up_nobody() {
    let (test, context, _) = site().await;
    let mut groups = BTreeSet::new();
    while groups.len() < 2 {
        queued(&test, "a@here.example", &["x@one.example"]).await;
        groups.extend(found(&context, json!({})).await.entries.iter().map(|entry| entry.group));
    }
    let entries = found(&context, json!({})).await.entries;
    let silent = entries[0].group;
    let others = entries.iter().filter(|entry| entry.group != silent).count();
    // As many as a page has; the silent group's come first.
    let mut named = vec![(silent, entries[0].id.clone()); PAGE_MAX - entries.len()];
    named.extend(entries.iter().map(|entry| (entry.group, entry.id.clone())));
    test.groups.fall_silent(GroupId(silent));
    let begun = tokio::time::Instant::now();
    let request = json!({"action": "hold", "entries": named});
    let held = control(State(context.clone()), body(&request)).await.unwrap().0;
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    assert_eq!((held.done, held.failed.len()), (others as u64, PAGE_MAX - others));
    assert!(held.failed.iter().all(|(_, error)| error.exit_code == 69));
}

#[tokio::test(start_paused = true)]
async fn the_password_of_a_route_is_never_shown() {
    let (_test, context, _) = site().await;
    let state = || State(context.clone());
    let route = json!({"domain": "B.example", "route": "smtps://me:secret@relay.example"});
    let Json(()) = routes::set(state(), body(&route)).await.unwrap();
    let listed = routes::list(state()).await.unwrap().0;
    assert_eq!(
        (listed[0].domain.as_str(), listed[0].route.as_str()),
        ("b.example", "smtps://me:***@relay.example:465")
    );
    let settings = settings::list(state()).await.unwrap().0;
    assert_eq!(settings[0].name, "route.b.example");
    assert_eq!(settings[0].value.as_deref(), Some("smtps://me:***@relay.example:465"));
    let wrong = json!({"domain": "b.example", "route": "smtp://me:secret@relay.example"});
    let refused = routes::set(state(), body(&wrong)).await.unwrap_err();
    assert_eq!(refused.kind, Kind::Usage);
    assert!(!refused.message.contains("secret"));
    let Json(()) = routes::remove(state(), Path("b.example".to_owned())).await.unwrap();
    let gone = routes::remove(state(), Path("b.example".to_owned())).await;
    assert_eq!(gone.unwrap_err().kind, Kind::NoSuchObject);
}

#[tokio::test(start_paused = true)]
async fn a_route_is_tried_out_and_nothing_is_sent() {
    let (_test, context, relay) = site().await;
    let test_route = async |to: &str| {
        let tested = routes::test(State(context.clone()), body(&json!({"to": to}))).await;
        tested.unwrap().0
    };
    let tested = test_route("x@one.example").await;
    assert!(
        tested.taken && tested.reply.is_none() && tested.route == "mx:",
        "{tested:?}"
    );
    let tested = test_route("x@no.example").await;
    assert!(!tested.taken, "{tested:?}");
    assert_eq!(tested.reply.as_deref(), Some("550 5.1.1 no such user"));
    assert_eq!((relay.attempts().len(), relay.taken().len()), (2, 0));
}

#[test]
fn a_merged_page_ends_where_a_group_cut_off_its_part() {
    let part = |times: &[u64], has_more: bool| {
        let entry = |&created: &u64| api::QueueEntry {
            created,
            ..api::QueueEntry::default()
        };
        let entries: Vec<_> = times.iter().map(entry).collect();
        let next = entries.last().filter(|_| has_more).map(cursor);
        api::QueuePage {
            entries,
            next,
            ..api::QueuePage::default()
        }
    };
    let (cut, whole) = (part(&[1, 3], true), part(&[2, 10], false));
    for (mut page, other) in [(cut.clone(), whole.clone()), (whole, cut)] {
        merge(&mut page, other, 100);
        assert_eq!(page, part(&[1, 2, 3], true));
    }
}
