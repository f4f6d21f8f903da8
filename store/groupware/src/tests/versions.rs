//! Earlier versions and deleted objects.

use core_types::limits::GROUPWARE_VERSIONS_MAX;
use mailstore::retention::{DELETED_OBJECT, LegalHold};

use super::*;

/// The titles of an object's earlier versions, from the newest.
async fn history(collection: &Collection, name: &str) -> Vec<String> {
    let mut found = Vec::new();
    for version in collection.versions(name).await.unwrap() {
        found.extend(collection.read_version(&version).await.unwrap().as_ref().map(title));
    }
    found
}

async fn retained(office: &Office) -> usize {
    let (mail, mut count) = (office.test.store.account(office.user(1)), 0);
    records::scan(&mail, DELETED_OBJECT, |_| count += 1).await.unwrap();
    count
}

async fn edit(calendar: &Collection, times: usize) {
    for number in 0..times {
        put(calendar, "a", &event("a", &format!("SUMMARY:{number}")))
            .await
            .unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_edit_or_import_keeps_the_old_version_but_an_answer_does_not() {
    let office = Office::new().await;
    let calendar = office.calendar(1, DEFAULT).await;
    for lines in [
        "SUMMARY:One|ATTENDEE:mailto:a@b.test",
        "SUMMARY:Two|ATTENDEE:mailto:a@b.test",
        "ATTENDEE;PARTSTAT=ACCEPTED:mailto:a@b.test|SUMMARY:Two|DTSTAMP:20400101T000000Z|X-MOZ-GENERATION:3",
    ] {
        put(&calendar, "a", &event("a", lines)).await.unwrap();
    }
    put(&calendar, "b", &event("b", "SUMMARY:Other")).await.unwrap();
    assert_eq!(history(&calendar, "a").await, ["One"]);
    calendar.import(event("a", "SUMMARY:Three").into()).await.unwrap();
    assert_eq!(history(&calendar, "a").await, ["Two", "One"]);
    assert!(history(&calendar, "b").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn versions_follow_a_move_for_the_owner_and_hide_from_others() {
    let office = Office::new().await;
    let (own, team) = (
        office.calendar(1, DEFAULT).await,
        office.create(Kind::Calendar, "team").await,
    );
    edit(&own, 2).await;
    own.move_to("a", &Condition::Any, &team, "moved", false).await.unwrap();
    for lines in ["SUMMARY:Secret|CLASS:PRIVATE", "SUMMARY:Open"] {
        put(&team, "moved", &event("a", lines)).await.unwrap();
    }
    assert_eq!(history(&team, "moved").await, ["Secret", "1", "0"]);
    office.share("team", 2, Rights::Write).await;
    office.share("team", 3, Rights::Read).await;
    assert_eq!(history(&office.calendar(2, "team").await, "moved").await, ["1"]);
    let reading = office.calendar(3, "team").await;
    assert!(matches!(reading.versions("moved").await, Err(Error::Denied)));
}

#[tokio::test(start_paused = true)]
async fn only_the_newest_versions_stay_unless_there_is_a_legal_hold() {
    let office = Office::new().await;
    let calendar = office.calendar(1, DEFAULT).await;
    put(&calendar, "b", &event("b", "SUMMARY:Deleted")).await.unwrap();
    calendar.delete("b", &Condition::Any).await.unwrap();
    edit(&calendar, 61).await;
    let expected: Vec<_> = (40..60).rev().map(|number: i32| number.to_string()).collect();
    assert_eq!(history(&calendar, "a").await, expected);
    assert_eq!(retained(&office).await, GROUPWARE_VERSIONS_MAX + 1);

    let (address, since, reason) = (office.user(1).address.clone(), 0, String::new());
    let hold = LegalHold { address, since, reason };
    office
        .test
        .store
        .set_legal_hold(&hold.address, Some(&hold))
        .await
        .unwrap();
    edit(&calendar, 30).await;
    assert_eq!(retained(&office).await, GROUPWARE_VERSIONS_MAX + 31);
}

#[tokio::test(start_paused = true)]
async fn what_is_deleted_or_replaced_leaves_the_quota_to_mail() {
    let office = Office::new().await;
    office.set_quota(100_000).await;
    let book = office.create(Kind::AddressBook, "club").await;
    book.update(|it| it.description = Some("x".repeat(20_000)))
        .await
        .unwrap();
    for name in ["Ann", "Bob", "Cy"] {
        let text = card("a", &format!("FN:{name}|NOTE:{}", "x".repeat(70_000)));
        put(&book, "a", &text).await.unwrap();
    }
    assert_eq!(history(&book, "a").await, ["Bob", "Ann"]);
    book.remove().await.unwrap();
    assert!(office.used_bytes().await < 100);
    let mail = format!("Subject: large\r\n\r\n{}", "line\r\n".repeat(15_000));
    office.test.deliver(office.user(1), mail.as_bytes()).await;

    let home = office.home(1).await;
    let collection = home.deleted(None).await.unwrap().0.remove(0);
    assert_eq!(home.undelete(&[collection.id]).await.unwrap(), 2);
    let book = home.collection(Kind::AddressBook, "club").await.unwrap();
    assert_eq!(titles(&book).await, ["Cy"]);
}

#[tokio::test(start_paused = true)]
async fn the_oldest_deleted_objects_go_when_they_exceed_their_room() {
    let office = Office::new().await;
    office.set_quota(6 << 20).await;
    let book = office.book().await;
    for number in 0..5 {
        let text = card("a", &format!("FN:{number}|NOTE:{}", "x".repeat(5 << 20)));
        put(&book, "a", &text).await.unwrap();
        book.delete("a", &Condition::Any).await.unwrap();
        office.test.clock.advance(1000);
    }
    let (deleted, _) = office.home(1).await.deleted(None).await.unwrap();
    assert_eq!(Vec::from_iter(deleted.into_iter().map(|it| it.title)), ["4", "3", "2"]);
}

#[tokio::test(start_paused = true)]
async fn beside_older_nodes_no_version_is_kept_and_writes_displace_what_was_deleted() {
    let office = Office::new().await;
    office.test.groups.set_level(6);
    office.set_quota(100_000).await;
    let book = office.book().await;
    let large = |uid: &str| card(uid, &format!("FN:{uid}|NOTE:{}", "x".repeat(40_000)));
    for uid in ["a", "b"] {
        put(&book, uid, &card(uid, "FN:Small")).await.unwrap();
        put(&book, uid, &large(uid)).await.unwrap();
        book.delete(uid, &Condition::Any).await.unwrap();
        office.test.clock.advance(1000);
    }
    assert_eq!(retained(&office).await, 2);
    put(&book, "c", &large("c")).await.unwrap();
    let (deleted, _) = office.home(1).await.deleted(None).await.unwrap();
    assert_eq!(Vec::from_iter(deleted.into_iter().map(|it| it.title)), ["b"]);
}

#[test]
fn a_restored_version_of_a_private_event_stays_private() {
    let restore = |earlier: &str, current: &str| {
        let bytes = vobject::restored(event("a", earlier).as_bytes(), event("a", current).as_bytes(), 0);
        String::from_utf8(bytes.unwrap()).unwrap()
    };
    let text = restore("SUMMARY:Old|CLASS:PUBLIC", "SUMMARY:New|CLASS:CONFIDENTIAL");
    assert!(text.contains("SUMMARY:Old") && text.contains("CLASS:CONFIDENTIAL") && !text.contains("PUBLIC"));
    assert!(restore("SUMMARY:Old|CLASS:PRIVATE", "SUMMARY:New|CLASS:PUBLIC").contains("CLASS:PRIVATE"));
}
