//! Vacation replies and notifications.

use super::{Delivery, MESSAGE, assert_fails, does};
use crate::{Action, Outgoing, Tracked};

pub(super) fn sent(delivery: &mut Delivery, script: &str) -> (Outgoing, Option<Tracked>) {
    let mut outcome = delivery.run(script);
    match outcome.actions.pop() {
        Some(Action::Vacation { reply, tracked }) => (reply, tracked),
        Some(Action::Notify(notification)) => (notification, None),
        _ => panic!("{outcome:?}"),
    }
}

fn field(outgoing: &Outgoing, name: &str) -> String {
    let found = mime::fields(outgoing.message.as_bytes()).find(|field| field.is(name));
    found
        .map(|field| mime::decode_header_text(field.value))
        .unwrap_or_default()
}

fn body(outgoing: &Outgoing) -> &str {
    outgoing.message.split_once("\r\n\r\n").unwrap().1
}

#[test]
fn a_reply_refers_to_the_message() {
    let mut delivery = Delivery::of(&format!("References: <a@b> junk <c d>\r\n{MESSAGE}"));
    let (reply, _) = sent(&mut delivery, r#"vacation "Away";"#);
    assert_eq!(
        (&reply.sender, reply.recipients[0].to_string().as_str()),
        (&None, "ann@example.net")
    );
    for (name, value) in [
        ("From", "<me+tag@example.org>"),
        ("To", "<ann@example.net>"),
        ("Subject", "Auto: [acme] Grüße *now*"),
        ("In-Reply-To", "<1@example.net>"),
        ("References", "<a@b> <1@example.net>"),
        ("Auto-Submitted", "auto-replied"),
        ("Date", "Sun, 9 Sep 2001 01:46:40 +0000"),
    ] {
        assert_eq!(field(&reply, name), value);
    }
    assert_eq!(body(&reply), "Away\r\n");
    assert_eq!(sent(&mut delivery, r#"vacation "Away";"#).0, reply);
}

#[test]
fn a_reply_is_encoded_and_comes_from_the_user() {
    let mut delivery = Delivery::new();
    let subject = "長い件名".repeat(20);
    let script = format!("vacation :from \"Jörg <alias@example.org>\" :subject \"{subject}\nBcc: a@b.c\" \"é\";");
    let (reply, _) = sent(&mut delivery, &script);
    assert!(reply.message.is_ascii() && reply.message.lines().all(|line| line.len() <= 78));
    assert_eq!(field(&reply, "From"), "Jörg <alias@example.org>");
    assert_eq!(field(&reply, "Subject"), format!("{subject} Bcc: a@b.c"));
    assert_eq!(body(&reply), "w6kNCg==\r\n");
    let (reply, _) = sent(
        &mut delivery,
        r#"vacation :addresses "boss@b.c" :from "Lee, A <boss@b.c>" "a";"#,
    );
    assert_eq!(field(&reply, "From"), "\"Lee, A\" <me+tag@example.org>");
    let (reply, _) = sent(
        &mut delivery,
        "vacation :mime \"Content-Type: text/html\nBcc: a@b.c\n\n<p>\";",
    );
    assert_eq!(
        (field(&reply, "Content-Type").as_str(), body(&reply)),
        ("text/html", "<p>\r\n")
    );
    assert_fails(&does(r#"vacation :mime "no header";"#), "with :mime");
    assert_fails(&does(r#"vacation "a"; vacation "b";"#), "only once");
}

#[test]
fn encoded_words_from_a_script_keep_their_meaning() {
    let script = r#"vacation :from "=?utf-8?q?J=C3=B6rg?= <alias@example.org>" :subject "=?utf-8?q?=C3=A9?=" "a";"#;
    let (reply, _) = sent(&mut Delivery::new(), script);
    assert_eq!(field(&reply, "From"), "Jörg <alias@example.org>");
    assert_eq!(field(&reply, "Subject"), "é");
}

#[test]
fn periods_and_handles() {
    let tracked = |script: &str| sent(&mut Delivery::new(), script).1;
    let seconds = |tags| tracked(&format!("vacation {tags} \"a\";")).map(|it| it.expires.0 / 1000 - 1_000_000_000);
    let periods = ["", ":days 0", ":days 9999999999G", ":seconds 60", ":seconds 0"].map(seconds);
    assert_eq!(periods, [Some(604_800), Some(86_400), Some(7_776_000), Some(60), None]);
    assert_ne!(tracked(r#"vacation "a";"#), tracked(r#"vacation "b";"#));
    assert_ne!(tracked(r#"vacation :subject "a" "b";"#), tracked(r#"vacation "ab";"#));
    assert_eq!(
        tracked(r#"vacation :handle "h" "a";"#),
        tracked(r#"vacation :handle "h" "b";"#)
    );
    assert_eq!(
        tracked(r#"set "v" "1"; vacation "${v}";"#),
        tracked(r#"vacation "${v}";"#)
    );
}

#[test]
fn a_reply_needs_the_user_among_the_recipients() {
    let mut delivery = Delivery::of("Resent-Cc: Old <OLD@example.com>\r\nAuto-Submitted: No (a person)\r\n\r\n");
    assert_eq!(delivery.does(r#"vacation "a";"#), "keep");
    assert_eq!(
        delivery.does(r#"vacation :addresses "old@example.com" "a";"#),
        "vacation, keep"
    );
}

#[test]
fn notifications() {
    let mut delivery = Delivery::new();
    let script = r#"notify :importance "1" "mailto:a@b.c?cc=d@b.c&subject=Hi%0D%0ABcc:%20x&body=Text&from=e@b.c";"#;
    let (mail, _) = sent(&mut delivery, script);
    assert_eq!(
        (mail.recipients.len(), mail.sender.as_ref()),
        (2, Some(&delivery.environment.recipient))
    );
    assert_eq!(
        field(&mail, "Auto-Submitted"),
        "auto-notified; owner-email=\"me+tag@example.org\""
    );
    assert_eq!(
        ["Subject", "Cc", "Importance"].map(|name| field(&mail, name)),
        ["Hi Bcc: x", "<d@b.c>", "high"]
    );
    assert_eq!(body(&mail), "Text\r\n");
    delivery.environment.sender = None;
    let (mail, _) = sent(&mut delivery, r#"notify :message "New" "mailto:a@b.c?subject=Hi";"#);
    assert_eq!((field(&mail, "Subject").as_str(), mail.sender), ("New", None));
    let script = r#"notify "mailto:a@b.c"; notify "mailto:A@b.c";"#;
    assert_eq!(does(script), "notify, keep");
    assert_eq!(
        Delivery::of("Auto-Submitted: auto-notified\r\n\r\n").does(script),
        "keep"
    );
    assert_fails(
        &does(r#"notify "mailto:a@b.c,b@b.c,c@b.c"; notify "mailto:d@b.c,e@b.c";"#),
        "more than 4",
    );
    delivery.check(
        r#"
        + valid_notify_method "mailto:a@b.c"
        - valid_notify_method ["mailto:a@b.c", "mailto:%"]
        + notify_method_capability "mailto:a@b.c" "Online" "maybe"
        - notify_method_capability :matches "tel:1" "online" "*"
        "#,
    );
}
