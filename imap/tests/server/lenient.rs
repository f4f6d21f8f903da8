//! Commands and messages as clients really send them.

use core_types::{MailboxName, Uid};

use crate::client::Server;

#[tokio::test]
async fn append_stores_crlf() {
    let server = Server::new().await;
    let mut client = server.select().await;
    client.append("INBOX", b"Subject: unix\n\none\r\n.\ntwo\n").await;
    let answer = client.command_bytes("FETCH 1 (RFC822.SIZE BODY.PEEK[])").await;
    assert!(answer.starts_with(b"* 1 FETCH (RFC822.SIZE 30 BODY[] {30}\r\nSubject: unix\r\n\r\none\r\n.\r\ntwo\r\n)"));
}

#[tokio::test]
async fn a_nul_is_stored_and_never_sent() {
    let server = Server::new().await;
    let mut client = server.select().await;
    let message = b"Subject: a\0b\r\n\r\nx\0y\r\n";
    client.append("INBOX", message).await;
    let items = "ENVELOPE BODYSTRUCTURE RFC822 BODY[HEADER.FIELDS (Subject)] BODY[TEXT]<1.2>";
    let answer = client.command_bytes(format!("FETCH 1 ({items})")).await;
    assert!(!answer.contains(&0));
    let answer = answer.escape_ascii().to_string();
    for part in [
        r"{21}\r\nSubject: a\x80b\r\n\r\nx\x80y",
        r"{16}\r\nSubject: a\x80b",
        r"{2}\r\n\x80y",
    ] {
        assert!(answer.contains(part), "{part}: {answer}");
    }
    let mail = server.store.store.account(&server.store.accounts[0]);
    let inbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap();
    let rows = mail.messages(inbox.guid, Uid(0), 1).await.unwrap();
    assert_eq!(
        mail.open(&rows[0]).await.unwrap().read_all(0..99).await.unwrap(),
        message
    );
}

#[tokio::test]
async fn rfc822_peek_sets_no_flag() {
    let server = Server::new().await;
    let mut client = server.select().await;
    client.append("INBOX", b"A: b\r\n\r\nx").await;
    assert_eq!(
        client.ok("FETCH 1 (RFC822.PEEK RFC822.TEXT.PEEK)").await,
        "* 1 FETCH (RFC822 {9}\nA: b\n\nx RFC822.TEXT {1}\nx)\nTAG OK FETCH completed\n"
    );
    assert!(client.ok("SEARCH UNSEEN").await.contains("* SEARCH 1\n"));
}

#[tokio::test]
async fn text_without_a_charset_is_us_ascii() {
    let server = Server::new().await;
    let mut client = server.select().await;
    for (content_type, shown) in [
        ("text/plain", r#""plain" ("charset" "us-ascii") "#),
        ("text/html; a=b", r#""html" ("a" "b" "charset" "us-ascii") "#),
        ("text/plain; CHARSET=utf-8", r#""plain" ("charset" "utf-8") "#),
        ("image/png", r#""png" NIL "#),
    ] {
        client
            .append("INBOX", format!("Content-Type: {content_type}\r\n\r\nx").as_bytes())
            .await;
        let answer = client.ok("FETCH * BODYSTRUCTURE").await;
        assert!(answer.contains(shown), "{answer}");
    }
}

#[tokio::test]
async fn a_name_that_is_not_modified_utf7_gets_no() {
    let server = Server::new().await;
    let mut client = server.select().await;
    for command in ["STATUS a&b (MESSAGES)", "CREATE a&b", "APPEND a&b {1+}\r\nx"] {
        client.fails(command, "NO [CANNOT]").await;
    }
    assert_eq!(client.ok("LIST \"\" a&b").await, "TAG OK LIST completed\n");
    client.ok("CHECK").await;
    // A failed SELECT closes the mailbox.
    client.fails("SELECT a&b", "NO [CANNOT]").await;
    client.fails("CHECK", "BAD").await;
}

#[tokio::test]
async fn hundreds_of_patterns_and_search_keys_are_answered() {
    let server = Server::new().await;
    let mut client = server.select().await;
    client.ok("CREATE f499").await;
    let names: Vec<String> = (0..500).map(|number| format!("f{number}")).collect();
    let list = format!("LIST \"\" ({}) RETURN (STATUS (MESSAGES))", names.join(" "));
    assert!(client.ok(&list).await.contains("* STATUS \"f499\" (MESSAGES 0)"));
    for sender in ["f0", "other", "f499"] {
        client
            .append("INBOX", format!("From: {sender}@a.test\r\n\r\nx").as_bytes())
            .await;
    }
    let keys: String = names.iter().map(|name| format!("OR FROM {name}@ ")).collect();
    assert!(
        client
            .ok(&format!("SEARCH {keys}SEEN"))
            .await
            .contains("* SEARCH 1 3\n")
    );
}
