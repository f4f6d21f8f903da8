//! Delegates as Apple's clients set and find them, and the types of principals.

use super::*;

const READERS: &str = "/dav/principals/user1@example.test/calendar-proxy-read/";
const WRITERS: &str = "/dav/principals/user1@example.test/calendar-proxy-write/";

fn members(users: &[u32]) -> String {
    let links: String = users.iter().map(|user| xml::href(&principal(*user))).collect();
    xml::element("D:group-member-set", &links)
}

#[tokio::test(start_paused = true)]
async fn only_the_owner_sets_and_sees_the_members_of_a_group() {
    let server = Server::new().await;
    let classes = server.send(1, "OPTIONS /dav/", "").await.headers["dav"].clone();
    assert!(classes.to_str().unwrap().split(", ").any(|it| it == "calendar-proxy"));
    assert_eq!(
        server.members(1, &principal(1)).await,
        ["calendar-proxy-read/", "calendar-proxy-write/"]
    );
    assert_eq!(
        server.property(1, WRITERS, "D:resourcetype").await,
        ["D:principal", "CS:calendar-proxy-write"]
    );
    assert_eq!(server.set(2, WRITERS, &members(&[2])).await, "403");
    assert_eq!(server.set(1, READERS, &members(&[2, 9])).await, "409");
    assert!(server.members(2, HOME).await.is_empty());

    assert_eq!(server.set(1, READERS, &members(&[2, 3])).await, "200");
    assert_eq!(server.set(1, WRITERS, &members(&[2])).await, "200");
    assert_eq!(server.property(1, READERS, "D:group-member-set").await, [principal(3)]);
    assert!(server.property(2, READERS, "D:group-member-set").await.is_empty());
    assert_eq!(server.set(1, READERS, &members(&[])).await, "200");
    assert_eq!(server.property(1, WRITERS, "D:group-member-set").await, [principal(2)]);
    assert!(server.members(3, HOME).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_delegate_finds_and_uses_the_owners_calendars() {
    let server = Server::new().await;
    server.set(1, WRITERS, &members(&[2])).await;
    server.set(1, READERS, &members(&[3])).await;
    assert_eq!(server.property(2, &principal(2), "D:group-membership").await, [WRITERS]);
    assert_eq!(
        server.property(3, &principal(3), "CS:calendar-proxy-read-for").await,
        [principal(1)]
    );
    assert!(
        server
            .property(3, &principal(3), "CS:calendar-proxy-write-for")
            .await
            .is_empty()
    );
    assert!(
        server
            .property(3, &principal(2), "CS:calendar-proxy-write-for")
            .await
            .is_empty()
    );
    let expansion = r#"<D:property name="calendar-proxy-write-for" namespace="http://calendarserver.org/ns/">
        <D:property name="calendar-home-set" namespace="urn:ietf:params:xml:ns:caldav"/></D:property>"#;
    let (line, report) = (
        format!("REPORT {}", principal(2)),
        xml::document("D:expand-property", expansion),
    );
    assert_eq!(
        server.send(2, &line, &report).await.all("C:calendar-home-set")[0].children[0].text,
        HOME
    );
    let report = xml::document("D:principal-match", "<D:self/><D:prop><D:resourcetype/></D:prop>");
    assert_eq!(
        server.send(2, "REPORT /dav/principals/", &report).await.all("D:href")[1].text,
        WRITERS
    );

    assert_eq!(server.members(2, HOME).await, ["default/", "inbox/", "outbox/"]);
    assert_eq!(server.members(3, HOME).await, ["default/"]);
    let lookup = "BEGIN:VCALENDAR|VERSION:2.0|METHOD:REQUEST|BEGIN:VFREEBUSY|UID:q|DTSTART:20400109T000000Z|\
        DTEND:20400110T000000Z|ORGANIZER:mailto:user1@example.test|ATTENDEE:mailto:user1@example.test|\
        END:VFREEBUSY|END:VCALENDAR|";
    let (line, lookup) = (format!("POST {HOME}outbox/"), lookup.replace('|', "\r\n"));
    for (user, written, asked) in [(2, 201, 200), (3, 403, 404)] {
        let put = server
            .send(user, &format!("PUT {CALENDAR}a"), &event("a", "SUMMARY:Lunch"))
            .await;
        let post = server
            .send_with(user, &line, &[("content-type", "text/calendar")], lookup.as_bytes())
            .await;
        assert_eq!((put.status, post.status), (written, asked));
        assert_eq!(post.text.contains("20400109T090000Z/"), user == 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_principal_shows_that_it_is_a_room() {
    let server = Server::new().await;
    let (directory, scope) = (
        server.test.store.directory(),
        state::records::Scope::Account(server.test.accounts[2].id),
    );
    let mut record = directory.load::<directory::Resource>(&scope, "").await.unwrap();
    record.value.kind = Some(directory::ResourceKind::Room);
    directory.save(&scope, record).await.unwrap();
    assert_eq!(
        server.property(1, &principal(3), "C:calendar-user-type").await,
        ["ROOM"]
    );
    assert_eq!(
        server.property(1, &principal(2), "C:calendar-user-type").await,
        ["INDIVIDUAL"]
    );
}
