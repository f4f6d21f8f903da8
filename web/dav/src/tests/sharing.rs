//! What a grantee sees of a shared calendar.

use super::*;

const SHARED: &str = "/dav/calendars/user2@example.test/user1@example.test~default/";

async fn shared(privilege: &str, lines: &str) -> Server {
    let server = Server::new().await;
    let ace = format!(
        "<D:ace><D:principal>{}</D:principal><D:grant><D:privilege><{privilege}/></D:privilege></D:grant></D:ace>",
        xml::href(&principal(2))
    );
    let granted = server
        .send(1, &format!("ACL {CALENDAR}"), &xml::document("D:acl", &ace))
        .await;
    let stored = server.send(1, &format!("PUT {CALENDAR}a"), &event("a", lines)).await;
    assert_eq!((granted.status, stored.status), (200, 201));
    server
}

#[tokio::test(start_paused = true)]
async fn a_shared_calendar_names_its_owner_until_it_is_renamed() {
    let server = shared("D:read", "SUMMARY:Plans").await;
    assert_eq!(
        server.property(2, SHARED, "D:displayname").await,
        ["Calendar (user1@example.test)"]
    );
    assert_eq!(
        server.set(2, SHARED, "<D:displayname>Boss</D:displayname>").await,
        "200"
    );
    assert_eq!(server.property(2, SHARED, "D:displayname").await, ["Boss"]);
    assert_eq!(server.property(1, CALENDAR, "D:displayname").await, ["Calendar"]);
}

#[tokio::test(start_paused = true)]
async fn a_private_event_is_a_busy_block_unless_it_is_the_grantees() {
    let server = shared("D:write", "SUMMARY:Doctor|LOCATION:Clinic|CLASS:PRIVATE").await;
    let text = server.send(2, &format!("GET {SHARED}a"), "").await.text;
    assert!(
        text.contains("DTSTART:20400109T090000Z") && text.contains("SUMMARY:Busy"),
        "{text}"
    );
    assert!(!text.contains("Doctor") && !text.contains("Clinic"), "{text}");
    assert_eq!(server.send(2, &format!("DELETE {SHARED}a"), "").await.status, 403);

    let own = event("b", "SUMMARY:Gym|CLASS:PRIVATE");
    let stored = server.send(2, &format!("PUT {SHARED}b"), &own).await;
    let read = server.send(2, &format!("GET {SHARED}b"), "").await;
    assert_eq!((stored.status, &read.text), (201, &own));
    assert_eq!(stored.headers["etag"], read.headers["etag"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_grantee_who_can_write_gets_the_alarms() {
    for (privilege, has_alarm) in [("D:read", false), ("D:write", true)] {
        let server = shared(privilege, "SUMMARY:Plans|BEGIN:VALARM|TRIGGER:-PT5M|END:VALARM").await;
        let text = server.send(2, &format!("GET {SHARED}a"), "").await.text;
        assert_eq!(
            (text.contains("Plans"), text.contains("VALARM")),
            (true, has_alarm),
            "{text}"
        );
    }
}
