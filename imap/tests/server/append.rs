//! MULTIAPPEND (RFC 3502), CATENATE (RFC 4469) and REPLACE (RFC 8508).

use directory::Access;
use state::records::Scope;

use crate::client::{Client, Server};

pub const MULTIPART: &str = "Subject: old\r\nTo: bob\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n\
                             --b\r\n\r\nhello\r\n--b\r\nContent-Type: a/b\r\n\r\nattached\r\n--b--\r\n";

fn literal(text: &str) -> String {
    format!("{{{}+}}\r\n{text}", text.len())
}

async fn assert_count(client: &mut Client, mailbox: &str, count: usize) {
    let status = client.ok(&format!("STATUS {mailbox} (MESSAGES)")).await;
    assert!(status.contains(&format!("(MESSAGES {count})")), "{status}");
}

async fn assert_body(client: &mut Client, uid: u32, text: &str) {
    let fetched = client.command_bytes(format!("UID FETCH {uid} BODY.PEEK[]")).await;
    let fetched = String::from_utf8(fetched).unwrap();
    assert!(fetched.contains(&format!("{{{}}}\r\n{text})", text.len())), "{fetched}");
}

async fn set_quota(server: &Server, bytes: u64) {
    let mail = server.store.store.account(&server.store.accounts[0]);
    mail.set_quota(Some(bytes)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_of_several_messages_has_its_flags_date_and_uid() {
    let server = Server::new().await;
    let mut client = server.select().await;
    client.send("x APPEND INBOX (\\Seen) {3}\r\n").await;
    client.until("+ ").await;
    client
        .send("one (work) \"01-Feb-2003 04:05:06 +0000\" UTF8 (~{3}\r\n")
        .await;
    client.until("+ ").await;
    client.send("two) {2+}\r\nx\n\r\n").await;
    let answer = String::from_utf8(client.until("x ").await).unwrap();
    assert!(
        answer.contains("* 3 EXISTS") && answer.ends_with(" 1:3] APPEND completed\r\n"),
        "{answer}"
    );
    let fetched = client.ok("FETCH 1:3 (FLAGS INTERNALDATE)").await;
    let has = |text| {
        fetched
            .lines()
            .take(3)
            .map(|line| line.contains(text))
            .collect::<Vec<_>>()
    };
    assert_eq!(has("\\Seen"), [true, false, false]);
    assert_eq!(
        (has("work"), has("Feb-2003")),
        (vec![false, true, false], vec![false, true, false])
    );
    for (uid, text) in [(1, "one"), (2, "two"), (3, "x\r\n")] {
        assert_body(&mut client, uid, text).await;
    }
}

#[tokio::test(start_paused = true)]
async fn imap_append_multi_atomic() {
    let server = Server::new().await;
    set_quota(&server, 10).await;
    let mut client = server.login().await;
    for (third, answer) in [
        ("{0+}\r\n", "NO [CANNOT]"),
        ("{5}", "NO [OVERQUOTA]"),
        ("{5+}\r\nthree {8+}\r\nx LOGOUT", "NO [OVERQUOTA]"),
        ("{60000000}", "NO [TOOBIG]"),
        ("(\\Wrong) {1+}\r\n3", "BAD"),
        (
            "CATENATE (URL \"/INBOX/;UID=9\" TEXT {1+}\r\n3)",
            "NO [BADURL /INBOX/;UID=9]",
        ),
    ] {
        client
            .fails(&format!("APPEND INBOX {{3+}}\r\none {{3+}}\r\ntwo {third}"), answer)
            .await;
        assert_count(&mut client, "INBOX", 0).await;
    }
    client
        .fails("APPEND Missing {1+}\r\n1 {1+}\r\n2", "NO [TRYCREATE]")
        .await;

    // The account fills up while the last message is on its way.
    client.send("x APPEND INBOX {3+}\r\none {3+}\r\ntwo {3}\r\n").await;
    client.until("+ ").await;
    server.deliver(b"other").await;
    client.send("333\r\n").await;
    assert!(client.line().await.starts_with("x NO [OVERQUOTA]"));

    client.send("x APPEND INBOX {1+}\r\n1 {1+}\r\n2 {2}\r\n").await;
    client.until("+ ").await;
    drop(client);
    assert_count(&mut server.login().await, "INBOX", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_command_has_at_most_a_thousand_messages_and_a_message_as_many_parts() {
    let server = Server::new().await;
    let mut client = server.login().await;
    let messages = |count| format!("APPEND INBOX{}", " {1+}\r\nx".repeat(count));
    let parts = |count| format!("APPEND INBOX CATENATE ({})", " TEXT {1+}\r\nx".repeat(count));
    client.fails(&messages(1001), "NO [LIMIT]").await;
    client.fails(&parts(1001), "NO [LIMIT]").await;
    assert!(client.ok(&messages(1000)).await.contains(" 1:1000] "));
    assert!(client.ok(&parts(1000)).await.contains(" 1001] "));
}

/// The leader commits the command, and its answer is lost.
async fn append_in_doubt(server: &Server, client: &mut Client, command: &str) {
    let group = server.store.accounts[0].group;
    server.store.groups.lose_leader_at_next(group);
    client.fails(command, "NO [UNAVAILABLE] It is not known").await;
    server.store.set_available(group, true);
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_an_append_with_an_unknown_outcome_stores_nothing_twice() {
    for (level, count) in [(6, 1), (7, 1), (7, 2)] {
        let server = Server::new().await;
        server.store.groups.set_level(level);
        let command = format!("APPEND INBOX{}", " (\\Seen) {3+}\r\none".repeat(count));
        let mut client = server.login().await;
        append_in_doubt(&server, &mut client, &command).await;
        append_in_doubt(&server, &mut client, &command).await;
        let mut client = server.login().await;
        let uids = if count == 1 { " 1] " } else { " 1:2] " };
        assert!(client.ok(&command).await.contains(uids));
        let status = client.ok("STATUS INBOX (MESSAGES)").await;
        assert!(status.contains(&format!("(MESSAGES {count})")), "{status}");
        // After a success, the same message is a new one.
        client.ok(&command).await;
        let status = client.ok("STATUS INBOX (MESSAGES)").await;
        assert!(status.contains(&format!("(MESSAGES {})", 2 * count)), "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_stores_a_message_that_was_expunged_meanwhile() {
    let server = Server::new().await;
    let mut client = server.login().await;
    append_in_doubt(&server, &mut client, "APPEND INBOX {3+}\r\none").await;
    for command in ["SELECT INBOX", "STORE 1 +FLAGS (\\Deleted)", "CLOSE"] {
        client.ok(command).await;
    }
    assert!(client.append("INBOX", b"one").await.contains(" 2] "));
    assert_count(&mut client, "INBOX", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_stores_a_message_that_was_moved_or_marked_as_deleted_meanwhile() {
    for (change, count) in [("MOVE 1 Other", 1), ("STORE 1 +FLAGS (\\Deleted)", 2)] {
        let server = Server::new().await;
        let mut client = server.login().await;
        append_in_doubt(&server, &mut client, "APPEND INBOX {3+}\r\none").await;
        for command in ["CREATE Other", "SELECT INBOX", change, "UNSELECT"] {
            client.ok(command).await;
        }
        assert!(client.append("INBOX", b"one").await.contains(" 2] "), "{change}");
        assert_count(&mut client, "INBOX", count).await;
    }
}

#[tokio::test(start_paused = true)]
async fn below_level_4_only_single_messages_are_appended() {
    let server = Server::new().await;
    let offered = |text: &str| ["MULTIAPPEND", "REPLACE", "URLAUTH", "CATENATE"].map(|name| text.contains(name));
    assert_eq!(offered(&server.login().await.ok("CAPABILITY").await), [true; 4]);
    server.store.groups.set_level(3);
    let mut client = server.select().await;
    assert_eq!(offered(&client.ok("CAPABILITY").await), [false, false, true, true]);
    client.append("INBOX", b"one").await;
    client.ok("APPEND INBOX CATENATE (URL \"/INBOX/;UID=1\")").await;
    for command in ["APPEND INBOX {1+}\r\n1 {1}", "REPLACE 1 INBOX {1}"] {
        client.fails(command, "NO [CANNOT] The administrator must run").await;
    }
    assert_count(&mut client, "INBOX", 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_is_catenated_from_text_and_parts_of_others() {
    let server = Server::new().await;
    let mut client = server.select().await;
    client.ok("CREATE Entw&APw-rfe").await;
    client.append("Entw&APw-rfe", MULTIPART.as_bytes()).await;
    let old = "/Entw%C3%BCrfe/;UID=1";
    let (subject, mime) = (literal("Subject: new\n"), literal(&format!("{old}/;SECTION=2.MIME")));
    client
        .ok(&format!(
            "APPEND INBOX CATENATE (TEXT {subject} URL {mime} URL \"{old}/;section=2\" TEXT {{0+}}\r\n \
             URL \"{old}/;SECTION=1/;PARTIAL=1.3\" URL {old}/;SECTION=HEADER.FIELDS%20%28to%29)"
        ))
        .await;
    let text = "Subject: new\r\nContent-Type: a/b\r\n\r\nattachedellTo: bob\r\n\r\n";
    assert_body(&mut client, 1, text).await;
    for (uid, url) in [
        (2, "/;UID=1"),
        (3, "imap://user1%40example.test@mail.example.test/inbox/;UID=1"),
    ] {
        client.ok(&format!("APPEND INBOX CATENATE (URL \"{url}\")")).await;
        assert_body(&mut client, uid, text).await;
    }
    assert!(!client.ok("FETCH 1 FLAGS").await.contains("\\Seen"));

    let header = literal("Content-Transfer-Encoding: binary\r\n\r\n");
    client
        .ok(&format!("APPEND INBOX CATENATE (TEXT {header} TEXT ~{{3+}}\r\n\0\n\0)"))
        .await;
    assert!(client.ok("UID FETCH 4 BODY.PEEK[TEXT]").await.contains("AAoA"));
}

#[tokio::test(start_paused = true)]
async fn catenate_encodes_a_binary_part_only_with_a_literal8() {
    let server = Server::new().await;
    let mut client = server.select().await;
    let head = format!(
        "Content-Type: multipart/mixed; boundary=b\r\n\r\n{}--b\r\nContent-Transfer-Encoding: binary\r\n\r\n",
        "a long preamble\r\n".repeat(100_000)
    );
    client.append("INBOX", head.as_bytes()).await;
    let command =
        |kind| format!("APPEND INBOX CATENATE (URL /;UID=1 TEXT {kind}{{3+}}\r\nabc TEXT {{7+}}\r\n\r\n--b--)");
    client.ok(&command("")).await;
    assert_body(&mut client, 2, &format!("{head}abc\r\n--b--")).await;
    client.ok(&command("~")).await;
    let head = head.replace("binary", "base64");
    assert_body(&mut client, 3, &format!("{head}YWJj\r\n--b--")).await;
}

#[tokio::test(start_paused = true)]
async fn a_url_that_names_nothing_is_reported() {
    let server = Server::with_users(2).await;
    server.store.deliver(&server.store.accounts[1], b"secret").await;
    let mut client = server.login().await;
    client.append("INBOX", MULTIPART.as_bytes()).await;
    for url in [
        "/INBOX/;UID=0",
        "/INBOX/;UID=2",
        "/INBOX;UIDVALIDITY=1/;UID=1",
        "/INBOX/;UID=1/;SECTION=3",
        "/Missing/;UID=1",
        "/;UID=1",
        "imap://user2%40example.test@mail.example.test/INBOX/;UID=1",
        "imap://user1%40example.test@other.test/INBOX/;UID=1",
    ] {
        let command = format!("APPEND INBOX CATENATE (URL \"{url}\" TEXT {{1}}");
        client.fails(&command, &format!("NO [BADURL {url}]")).await;
    }
    let hostile = format!("APPEND INBOX CATENATE (URL {})", literal("]\r\n* BYE"));
    client.fails(&hostile, "NO [BADURL %5D%0D%0A*%20BYE]").await;
    let empty = "APPEND INBOX CATENATE (URL /INBOX/;UID=1/;PARTIAL=999)";
    client.fails(empty, "NO [CANNOT]").await;
    let large = "APPEND INBOX CATENATE (URL /INBOX/;UID=1 TEXT {52428800}";
    client.fails(large, "NO [TOOBIG]").await;
    assert_count(&mut client, "INBOX", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_replacement_takes_the_place_of_one_message() {
    let server = Server::new().await;
    let mut client = server.select().await;
    client
        .ok("APPEND INBOX (\\Flagged) {5+}\r\nfirst (\\Deleted) {5+}\r\nother")
        .await;
    set_quota(&server, 11).await;
    let answer = client
        .ok("REPLACE 1 INBOX (\\Draft) CATENATE (URL /;UID=1 TEXT {1+}\r\n!)")
        .await;
    let place = |text| answer.find(text).unwrap_or_else(|| panic!("{answer}"));
    assert!(place("* OK [APPENDUID ") < place("* 1 EXPUNGE") && answer.matches("EXPUNGE").count() == 1);
    assert_body(&mut client, 3, "first!").await;
    assert!(!client.ok("UID FETCH 3 FLAGS").await.contains("\\Flagged"));

    client.fails("UID REPLACE 3 INBOX {7}", "NO [OVERQUOTA]").await;
    client.fails("UID REPLACE 3 Missing {1+}\r\nx", "NO [TRYCREATE]").await;
    client.fails("UID REPLACE 1 INBOX {1}", "NO [NONEXISTENT]").await;
    client.fails("REPLACE 9 INBOX {1}", "BAD").await;
    client.fails("REPLACE 1:2 INBOX {1}", "BAD").await;
    assert_count(&mut client, "INBOX", 2).await;
    assert!(
        client
            .ok("UID REPLACE 3 Sent UTF8 (~{2+}\r\nü)")
            .await
            .contains("* 2 EXPUNGE")
    );
    assert_count(&mut client, "Sent", 1).await;
    assert_count(&mut client, "INBOX", 1).await;
}

#[tokio::test(start_paused = true)]
async fn of_two_replacements_of_a_message_one_succeeds() {
    let server = Server::new().await;
    server.deliver(b"draft").await;
    let (mut slow, mut fast) = (server.select().await, server.select().await);
    slow.send("x REPLACE 1 INBOX {4}\r\n").await;
    slow.until("+ ").await;
    fast.ok("REPLACE 1 INBOX {4+}\r\nfast").await;
    slow.send("slow\r\n").await;
    let answer = String::from_utf8(slow.until("x ").await).unwrap();
    assert!(answer.contains("x NO [NONEXISTENT]"), "{answer}");
    assert_count(&mut fast, "INBOX", 1).await;
}

#[tokio::test(start_paused = true)]
async fn replace_needs_the_right_to_delete() {
    let server = Server::new().await;
    server.deliver(b"draft").await;
    let mut client = server.login().await;
    client.fails("REPLACE 1 INBOX {1}", "BAD No mailbox").await;
    client.ok("EXAMINE INBOX").await;
    client.fails("REPLACE 1 INBOX {1}", "NO [READ-ONLY]").await;
    let (directory, scope) = (
        server.store.store.directory(),
        Scope::Account(server.store.accounts[0].id),
    );
    let mut access = directory.load::<Access>(&scope, "").await.unwrap();
    access.value.no_delete = true;
    directory.save(&scope, access).await.unwrap();
    server.select().await.fails("REPLACE 1 INBOX {1}", "NO [NOPERM]").await;
}

#[tokio::test(start_paused = true)]
async fn one_message_takes_one_round_once_the_op_can_check_the_name() {
    let server = Server::new().await;
    let (mut client, groups) = (server.select().await, &server.store.groups);
    for (level, rounds) in [(6, 2), (7, 1)] {
        groups.set_level(level);
        groups.take_rounds();
        client.ok(&format!("APPEND Sent {}", literal("one"))).await;
        assert_eq!(groups.take_rounds(), rounds, "level {level}");
    }
    assert_count(&mut client, "Sent", 2).await;
}
