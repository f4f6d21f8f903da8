//! Objects and collections as clients send and want them.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_flawed_object_is_repaired_and_gets_no_etag() {
    let server = Server::new().await;
    let mut folded = event("b", "SUMMARY:Zo#").into_bytes();
    let at = folded.iter().position(|byte| *byte == b'#').unwrap();
    folded.splice(at..=at, *b"\xc3\r\n \xab");
    let with_method = event("c", "SUMMARY:Sent").replace("2.0\r\n", "2.0\r\nMETHOD:PUBLISH\r\n");
    for (path, body, wanted) in [
        (
            format!("{CALENDAR}a"),
            event("a", "SUMMARY:One\u{b}two").into_bytes(),
            "SUMMARY:One\\ntwo",
        ),
        (format!("{CALENDAR}b"), folded, "SUMMARY:Zoë"),
        (format!("{CALENDAR}c"), with_method.into_bytes(), "SUMMARY:Sent"),
        (
            format!("{BOOK}d"),
            b"BEGIN:VCARD\r\nVERSION:3.0\r\nFN:Ann\r\nEND:VCARD\r\n".to_vec(),
            "\r\nUID:",
        ),
    ] {
        let stored = server.send_with(1, &format!("PUT {path}"), &[], &body).await;
        assert_eq!((stored.status, stored.headers.get("etag")), (201, None), "{path}");
        let text = server.send(1, &format!("GET {path}"), "").await.text;
        assert!(text.contains(wanted) && !text.contains("METHOD"), "{text}");
    }
    let valid = server
        .send(1, &format!("PUT {CALENDAR}e"), &event("e", "SUMMARY:Valid"))
        .await;
    assert!(valid.headers.contains_key("etag"));
}

#[tokio::test(start_paused = true)]
async fn a_card_has_the_version_that_the_client_reads() {
    let server = Server::new().await;
    let card = "BEGIN:VCARD\r\nVERSION:4.0\r\nUID:a\r\nFN:Ann\r\nEND:VCARD\r\n";
    server.send(1, &format!("PUT {BOOK}a"), card).await;
    for (field, version) in [
        (("accept", "text/vcard"), "VERSION:4.0"),
        (
            ("accept", "text/vcard;version=4.0;q=0.5, text/vcard; version=3.0"),
            "VERSION:3.0",
        ),
        (APPLE, "VERSION:3.0"),
    ] {
        let text = server.send_with(1, &format!("GET {BOOK}a"), &[field], b"").await.text;
        assert!(text.contains(version), "{field:?} {text}");
    }
    let wanted = format!(r#"<D:prop><CR:address-data version="3.0"/></D:prop><D:href>{BOOK}a</D:href>"#);
    let report = xml::document("CR:addressbook-multiget", &wanted);
    let reply = server.send(1, &format!("REPORT {BOOK}"), &report).await;
    assert!(reply.all("CR:address-data")[0].text.contains("VERSION:3.0"));
}

#[tokio::test(start_paused = true)]
async fn the_default_calendar_can_be_chosen() {
    let (server, name) = (Server::new().await, "C:schedule-default-calendar-URL");
    let (work, inbox) = (format!("{HOME}work/"), format!("{HOME}inbox/"));
    let choice = xml::element(name, &xml::href(&work));
    assert_eq!(server.set(1, &inbox, &choice).await, "403");
    server.send(1, &format!("MKCALENDAR {work}"), "").await;
    assert_eq!(server.set(1, &inbox, &choice).await, "200");
    assert_eq!(server.property(1, &inbox, name).await, [work.as_str()]);
    server.send(1, &format!("DELETE {work}"), "").await;
    assert_eq!(server.property(1, &inbox, name).await, [CALENDAR]);
}

#[tokio::test(start_paused = true)]
async fn a_listing_is_compressed_on_request() {
    let server = Server::new().await;
    let (line, body) = (format!("PROPFIND {HOME}"), propfind("D:supported-privilege-set"));
    let plain = server.send(1, &line, &body).await;
    let packed = server
        .send_with(1, &line, &[("accept-encoding", "gzip")], body.as_bytes())
        .await;
    assert!(!plain.headers.contains_key("content-encoding") && packed.headers["content-encoding"] == "gzip");
    assert_eq!(packed.text, plain.text);
}

#[tokio::test(start_paused = true)]
async fn either_method_creates_a_read_only_subscription() {
    let server = Server::new().await;
    let source = |url: &str| xml::element("CS:source", &xml::href(url));
    let kind = "<D:resourcetype><D:collection/><CS:subscribed/></D:resourcetype><CS:subscribed-strip-alarms/>";
    for (method, root) in [("MKCOL", "D:mkcol"), ("MKCALENDAR", "C:mkcalendar")] {
        let path = format!("{HOME}{method}/");
        for (url, status) in [("", 403), ("file:///a.ics", 403), ("webcal://feeds.test/a.ics", 201)] {
            let body = setting(root, &(source(url) + kind));
            assert_eq!(
                server.send(1, &format!("{method} {path}"), &body).await.status,
                status,
                "{url}"
            );
        }
        assert_eq!(
            server.property(1, &path, "CS:source").await,
            ["webcal://feeds.test/a.ics"]
        );
        let for_apple = server.property_with(1, &path, "D:resourcetype", APPLE).await;
        assert_eq!(for_apple, ["D:collection", "CS:subscribed"]);
        assert!(
            server
                .property(1, &path, "D:resourcetype")
                .await
                .contains(&"C:calendar".to_owned())
        );
        let body = propfind("D:current-user-privilege-set");
        let privileges = server.send(1, &format!("PROPFIND {path}"), &body).await;
        assert!(privileges.all("D:write-content").is_empty() && !privileges.all("D:read").is_empty());
        assert_eq!(
            server
                .send(1, &format!("PUT {path}a"), &event("a", "SUMMARY:x"))
                .await
                .status,
            403
        );
        assert_eq!(server.set(1, &path, &source("https://feeds.test/b.ics")).await, "200");
        assert_eq!(
            server.property(1, &path, "CS:source").await,
            ["https://feeds.test/b.ics"]
        );
        assert_eq!(server.send(1, &format!("DELETE {path}"), "").await.status, 204);
    }
}

#[tokio::test(start_paused = true)]
async fn birthdays_are_a_transparent_calendar() {
    let server = Server::new().await;
    let card = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:a\r\nFN:Ann\r\nBDAY:1990-01-05\r\nEND:VCARD\r\n";
    server.send(1, &format!("PUT {BOOK}a"), card).await;
    assert_eq!(
        server.members(1, HOME).await,
        ["default/", "contact-birthdays/", "inbox/", "outbox/"]
    );
    let path = format!("{HOME}contact-birthdays/");
    let name = server.members(1, &path).await.remove(0);
    let text = server.send(1, &format!("GET {path}{name}"), "").await.text;
    assert!(text.contains("DTSTART;VALUE=DATE:19900105"), "{text}");
    assert_eq!(server.send(1, &format!("DELETE {path}{name}"), "").await.status, 403);
    let opaque = server
        .property(1, &format!("{HOME}inbox/"), "C:calendar-free-busy-set")
        .await;
    assert_eq!(opaque, [CALENDAR]);
}
