//! Sessions end when their login is revoked, and keep to the account's restrictions.

use std::time::Duration;

use core_types::GroupId;
use directory::Access;
use state::DirectoryOp;
use state::records::Scope;
use state::rows::Credential;
use tokio::time::{sleep, timeout};

use crate::client::{Client, Coming, Server};

const WITHIN: Duration = Duration::from_secs(5);
const NEW_PASSWORD: &str = "* BYE The password was changed, log in again\r\n";
const ENDED: &str = "* BYE The administrator ended this session\r\n";

async fn set_access(server: &Server, edit: impl FnOnce(&mut Access)) {
    let directory = server.store.store.directory();
    let scope = Scope::Account(server.store.accounts[0].id);
    let mut record = directory.load::<Access>(&scope, "").await.unwrap();
    edit(&mut record.value);
    directory.save(&scope, record).await.unwrap();
}

async fn set_password(server: &Server) {
    let hash = server.store.store.directory().hash_password(b"new").await.unwrap();
    let (account, credential) = (server.store.accounts[0].id, Credential::Password(hash));
    let op = DirectoryOp::SetCredential { account, credential };
    server.store.directory_op(op).await;
}

async fn last_words(client: &mut Client) -> String {
    timeout(WITHIN, client.rest()).await.expect("the session ends")
}

/// A client with INBOX selected, for which the server has to wait when it does not read.
async fn slow_reader(server: &Server) -> Client {
    let coming = Coming {
        buffer: 1024,
        ..Coming::default()
    };
    let mut client = server.connect_as(coming).await.0;
    client.ok("LOGIN user1@example.test secret").await;
    client.ok("SELECT INBOX").await;
    client
}

#[tokio::test(start_paused = true)]
async fn a_new_password_ends_the_sessions_of_its_account_in_every_state() {
    let server = Server::with_users(2).await;
    server.store.groups.set_level(1);
    let (mut silent, mut idling, mut appending) = (server.login().await, server.select().await, server.login().await);
    idling.send("i IDLE\r\n").await;
    idling.until("+ ").await;
    appending.send("a APPEND INBOX {100}\r\n").await;
    appending.until("+ ").await;
    appending.send("Subject: half").await;
    let mut other = server.connect().await;
    other.ok("LOGIN user2@example.test secret").await;
    sleep(WITHIN).await;
    set_password(&server).await;
    let mut fresh = server.connect().await;
    fresh.ok("LOGIN user1@example.test new").await;
    for client in [&mut silent, &mut idling, &mut appending] {
        assert_eq!(last_words(client).await, NEW_PASSWORD);
    }
    sleep(WITHIN).await;
    other.ok("NOOP").await;
    assert!(fresh.ok("SELECT INBOX").await.contains("* 0 EXISTS"));
}

#[tokio::test(start_paused = true)]
async fn a_fetch_ends_with_bye_between_responses_and_without_a_word_inside_one() {
    let server = Server::new().await;
    let message = |size| format!("Subject: s\r\n\r\n{}", "body\r\n".repeat(size));
    server.deliver(message(50_000).as_bytes()).await;
    for _ in 0..30 {
        server.deliver(message(1000).as_bytes()).await;
    }
    let (mut stalled, mut reading) = (slow_reader(&server).await, slow_reader(&server).await);
    stalled.send("f FETCH 1 BODY.PEEK[]\r\n").await;
    reading.send("f FETCH 2:* BODY.PEEK[]\r\ng CREATE later\r\n").await;
    set_access(&server, |_| ()).await;
    sleep(Duration::from_secs(1)).await;
    let rest = last_words(&mut reading).await;
    assert!(rest.ends_with(&format!(")\r\n{ENDED}")) && !rest.contains("* 31 FETCH"));
    sleep(WITHIN).await;
    let rest = last_words(&mut stalled).await;
    assert!(rest.len() <= 1024 && !rest.contains("BYE"), "{rest}");
    server.login().await.fails("SELECT later", "NO").await;
}

#[tokio::test(start_paused = true)]
async fn only_the_password_shows_that_an_account_is_disabled() {
    let server = Server::new().await;
    let mut open = server.login().await;
    set_access(&server, |access| access.disabled = true).await;
    assert_eq!(last_words(&mut open).await, ENDED);
    server.deliver(b"Subject: s\r\n\r\n").await;
    let mut client = server.connect().await;
    let wrong = client.command("LOGIN user1@example.test wrong").await;
    assert_eq!(wrong, client.command("LOGIN nobody@example.test wrong").await);
    client
        .fails("LOGIN user1@example.test secret", "NO [CONTACTADMIN]")
        .await;
    // The local replica has not heard of it yet.
    server.store.groups.fall_behind(GroupId::DIRECTORY).unwrap();
    set_access(&server, |access| access.disabled = false).await;
    client.ok("LOGIN user1@example.test secret").await;
    assert!(client.ok("SELECT INBOX").await.contains("* 1 EXISTS"));
}

#[tokio::test(start_paused = true)]
async fn sessions_stay_while_the_directory_cannot_serve_and_are_checked_afterwards() {
    let server = Server::new().await;
    let mut client = server.login().await;
    server.store.groups.set_here(GroupId::DIRECTORY, false);
    let account = server.store.accounts[0].id;
    server.store.directory_op(DirectoryOp::RemoveAccount { account }).await;
    sleep(2 * WITHIN).await;
    client.ok("CAPABILITY").await;
    server.store.groups.set_here(GroupId::DIRECTORY, true);
    assert_eq!(last_words(&mut client).await, "* BYE The account was removed\r\n");
}

#[tokio::test(start_paused = true)]
async fn a_read_only_account_changes_nothing() {
    let server = Server::new().await;
    let mut before = server.select().await;
    before.append("INBOX (\\Deleted)", b"Subject: s\r\n\r\n").await;
    before.ok("CREATE box").await;
    set_access(&server, |access| access.read_only = true).await;
    assert_eq!(last_words(&mut before).await, ENDED);
    let mut client = server.login().await;
    assert!(client.ok("SELECT INBOX").await.contains("TAG OK [READ-ONLY]"));
    for command in [
        "STORE 1 +FLAGS (\\Seen)",
        "UID STORE 1 -FLAGS (\\Deleted)",
        "EXPUNGE",
        "UID EXPUNGE 1",
        "COPY 1 box",
        "UID MOVE 1 box",
        "CREATE new",
        "RENAME box new",
        "DELETE box",
        "APPEND box {1}",
        "APPEND box {1+}\r\nx",
    ] {
        client.fails(command, "NO [NOPERM]").await;
    }
    client.ok("FETCH 1 BODY[]").await;
    client.ok("CLOSE").await;
    let status = client.ok("STATUS INBOX (MESSAGES UNSEEN)").await;
    assert!(status.contains("(MESSAGES 1 UNSEEN 1)"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn an_account_that_may_not_delete_loses_no_message() {
    let server = Server::new().await;
    set_access(&server, |access| access.no_delete = true).await;
    let mut client = server.select().await;
    client.append("INBOX (\\Deleted)", b"Subject: one\r\n\r\n").await;
    client.append("INBOX", b"Subject: two\r\n\r\n").await;
    for command in [
        "CREATE a",
        "RENAME a box",
        "STORE 2 FLAGS (\\Seen)",
        "STORE 2 -FLAGS (\\Deleted)",
    ] {
        client.ok(command).await;
    }
    for command in [
        "STORE 2 +FLAGS (\\Deleted)",
        "UID STORE 2 FLAGS.SILENT (\\Seen \\deleted)",
        "EXPUNGE",
        "UID EXPUNGE 1",
        "DELETE box",
    ] {
        client.fails(command, "NO [NOPERM]").await;
    }
    client.ok("MOVE 2 box").await;
    client.ok("CLOSE").await;
    for mailbox in ["INBOX", "box"] {
        assert!(client.ok(&format!("SELECT {mailbox}")).await.contains("* 1 EXISTS"));
    }
}
