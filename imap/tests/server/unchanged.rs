//! STORE on messages that have their flags already.

use core_types::{Flags, MailboxName, Uid};
use state::command::FlagChange;

use crate::client::{Client, Server};

/// A session with one message, which has `\Seen` and `work`.
async fn seen() -> (Server, Client) {
    let server = Server::new().await;
    server.deliver(b"Subject: one\r\n\r\none\r\n").await;
    let mut client = server.select().await;
    client.ok("STORE 1 +FLAGS (\\Seen work)").await;
    (server, client)
}

/// Has the next commit fail with `NO [UNAVAILABLE]`.
fn refuse_next_commit(server: &Server) {
    server.store.groups.refuse_next(server.store.accounts[0].group);
}

#[tokio::test]
async fn a_store_that_changes_nothing_is_answered_without_a_commit() {
    let (server, mut client) = seen().await;
    refuse_next_commit(&server);
    for item in ["+FLAGS (\\Seen WORK)", "-FLAGS (\\Draft x)", "FLAGS (work \\Seen)"] {
        let answer = client.ok(&format!("STORE 1 {item}")).await;
        assert_eq!(answer.matches("* 1 FETCH (FLAGS (\\Seen").count(), 1, "{answer}");
    }
    assert!(!client.ok("STORE 1 +FLAGS.SILENT (work)").await.contains("FETCH"));
    for item in ["+FLAGS (\\Seen x)", "-FLAGS (\\Draft work)", "FLAGS (work)"] {
        client.fails(&format!("STORE 1 {item}"), "NO [UNAVAILABLE]").await;
        refuse_next_commit(&server);
    }
}

#[tokio::test]
async fn a_store_is_committed_if_only_a_lagging_replica_has_the_flags() {
    let (server, mut client) = seen().await;
    let account = &server.store.accounts[0];
    let mail = server.store.store.account(account);
    let inbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap().guid;
    let guids = [mail.messages(inbox, Uid(0), 1).await.unwrap()[0].guid];
    server.store.groups.fall_behind(account.group).unwrap();
    let none = Flags::default();
    mail.store_flags(inbox, &guids, FlagChange::Replace, &none)
        .await
        .unwrap();
    client.ok("STORE 1 +FLAGS.SILENT (\\Seen)").await;
    mail.sync().await.unwrap();
    let rows = mail.messages(inbox, Uid(0), 1).await.unwrap();
    assert_eq!(rows[0].flags, Flags::system(Flags::SEEN));
}

#[tokio::test]
async fn without_a_quorum_a_store_is_never_skipped() {
    let (server, mut client) = seen().await;
    let group = server.store.accounts[0].group;
    server.store.set_available(group, false);
    client.fails("STORE 1 +FLAGS (\\Seen)", "NO [UNAVAILABLE]").await;
    server.store.set_available(group, true);
    server.store.groups.set_alone(group, Some(true));
    refuse_next_commit(&server);
    client.fails("STORE 1 +FLAGS (\\Seen)", "NO [UNAVAILABLE]").await;
}

#[tokio::test]
async fn a_range_that_mostly_has_the_flags_reports_every_message_in_order() {
    let (server, mut client) = seen().await;
    for _ in 0..8 {
        client.ok("COPY 1:* INBOX").await;
    }
    client.ok("STORE 7,100 -FLAGS (\\Seen)").await;
    let mut other = server.select().await;
    other.ok("STORE 50 +FLAGS (\\Deleted)").await;
    other.ok("EXPUNGE").await;
    let answer = client.command("STORE 1:* +FLAGS (\\Seen)").await;
    assert!(answer.contains("EXPUNGEISSUED"), "{answer}");
    let number = |line: &str| {
        line.strip_prefix("* ")?
            .split_once(" FETCH (FLAGS (\\Seen")?
            .0
            .parse()
            .ok()
    };
    let told: Vec<u32> = answer.lines().filter_map(number).collect();
    assert_eq!(told, (1..=256).filter(|number| *number != 50).collect::<Vec<_>>());
    assert!(other.ok("STATUS INBOX (UNSEEN)").await.contains("UNSEEN 0"));
}
