//! How many recipients somebody may send to at a time.

use mailstore::testing::TestStore;
use smtp::Role;
use state::{DirectoryOp, MailboxOp};

use super::recipients::outbound;
use super::support::{Client, Setup, inbox};

const MESSAGE: &str = "Subject: hello\r\n\r\nbody";

async fn set_limit(test: &TestStore, name: &str, value: &str) {
    test.directory_op(DirectoryOp::SetSetting {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    })
    .await;
}

/// Names so many external recipients, and a local one with each; the reply to DATA.
async fn send(client: &mut Client, recipients: usize) -> String {
    client.script(&[("MAIL FROM:<user1@example.test>", "250")]).await;
    for number in 0..recipients {
        for recipient in [format!("a{number}@b.example"), format!("user2+{number}@example.test")] {
            client.script(&[(&format!("RCPT TO:<{recipient}>"), "250")]).await;
        }
    }
    let reply = client.say("DATA").await;
    if reply.starts_with("354") {
        client.send(format!("{MESSAGE}\r\n.\r\n")).await;
        return client.reply().await;
    }
    reply
}

#[tokio::test(start_paused = true)]
async fn smtp_submission_flood() {
    let test = TestStore::new(2).await;
    let mut one = Setup::new(&test, Role::Submission).logged_in().await;
    let mut other = Setup::new(&test, Role::Submission).logged_in().await;
    assert!(send(&mut one, 40).await.starts_with("250"));
    assert!(send(&mut other, 20).await.starts_with("250"));
    let reply = send(&mut one, 1).await;
    assert!(
        reply.starts_with("450 4.7.1 You may send to 60 recipients in 5 minutes: try again in 3"),
        "{reply}"
    );
    // The client is not thrown out for it, and nothing was taken.
    assert!(send(&mut one, 1).await.starts_with("450 4.7.1"));
    assert_eq!(outbound(&test).await.len(), 2);
    assert_eq!(inbox(&test, &test.accounts[1]).await.len(), 2);
    let colleagues: Vec<String> = (0..70).map(|number| format!("user2+{number}@example.test")).collect();
    let colleagues: Vec<&str> = colleagues.iter().map(String::as_str).collect();
    let reply = one.message("user1@example.test", &colleagues, MESSAGE).await;
    assert!(reply.starts_with("250"), "local recipients do not count: {reply}");
    test.clock.advance(310_000);
    assert!(send(&mut one, 1).await.starts_with("250"));
}

#[tokio::test(start_paused = true)]
async fn more_recipients_at_once_than_ever_fit_are_refused_one_by_one() {
    let test = TestStore::new(2).await;
    set_limit(&test, "submission.recipients_per_5min", "3").await;
    let mut client = Setup::new(&test, Role::Submission).logged_in().await;
    client.script(&[("MAIL FROM:<user1@example.test>", "250")]).await;
    for (number, expected) in [
        (1, "250"),
        (2, "250"),
        (3, "250"),
        (4, "452 4.5.3 One message may have at most 3"),
        (5, "452 4.5.3"),
    ] {
        client
            .script(&[(&format!("RCPT TO:<a{number}@b.example>"), expected)])
            .await;
    }
    client.script(&[("DATA", "354")]).await;
    client.send(format!("{MESSAGE}\r\n.\r\n")).await;
    assert!(client.reply().await.starts_with("250"));
    set_limit(&test, "submission.recipients_per_5min.user1@example.test", "100").await;
    assert!(send(&mut client, 97).await.starts_with("250"));
    assert!(send(&mut client, 1).await.starts_with("450 4.7.1"));
}

#[tokio::test(start_paused = true)]
async fn nobody_sends_uncounted() {
    let test = TestStore::new(2).await;
    let group = test.accounts[0].group;
    let mut client = Setup::new(&test, Role::Submission).logged_in().await;
    // Without the account's group the node counts alone, and over all its connections.
    test.set_available(group, false);
    assert!(send(&mut client, 59).await.starts_with("250"));
    let mut other = Setup::new(&test, Role::Submission).logged_in().await;
    assert!(send(&mut other, 2).await.starts_with("450 4.7.1"));
    assert!(send(&mut other, 1).await.starts_with("250"));
    test.clock.advance(310_000);
    assert!(send(&mut other, 60).await.starts_with("250"));
    assert!(send(&mut other, 1).await.starts_with("450 4.7.1"));
    test.set_available(group, true);
    assert!(send(&mut client, 2).await.starts_with("250"));
    // In chunks it is the same.
    set_limit(&test, "submission.recipients_per_5min", "2").await;
    let chunk = "BDAT 6 LAST\r\nA: b";
    client
        .script(&[
            ("MAIL FROM:<user1@example.test>", "250"),
            ("RCPT TO:<a@b.example>", "250"),
            (chunk, "450 4.7.1"),
        ])
        .await;
    // Logged in before the account went: it is known no more.
    client
        .script(&[
            ("MAIL FROM:<user1@example.test>", "250"),
            ("RCPT TO:<a@b.example>", "250"),
        ])
        .await;
    let account = test.accounts[0].id;
    test.store
        .propose(group, MailboxOp::RemoveAccount { account })
        .await
        .unwrap();
    client.script(&[("DATA", "354"), ("A: b\r\n.", "550 5.7.1")]).await;
    test.directory_op(DirectoryOp::RemoveAccount { account }).await;
    client.script(&[("MAIL FROM:<user1@example.test>", "553 5.7.1")]).await;
    assert_eq!(client.reply().await, "421 4.7.0 The account was removed");
}

async fn send_out(client: &mut Client) -> String {
    client.message("user1@example.test", &["a@b.example"], MESSAGE).await
}

#[tokio::test(start_paused = true)]
async fn a_busy_group_counts_and_queues_a_submission_in_one_round() {
    let test = TestStore::new(2).await;
    let mut client = Setup::new(&test, Role::Submission).logged_in().await;
    for rounds in [2, 1, 1] {
        test.groups.take_rounds();
        assert!(send_out(&mut client).await.starts_with("250"));
        assert_eq!(test.groups.take_rounds(), rounds);
    }
    assert_eq!(outbound(&test).await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_limit_holds_where_the_local_replica_still_shows_room() {
    let test = TestStore::new(2).await;
    set_limit(&test, "submission.recipients_per_5min", "3").await;
    let mut client = Setup::new(&test, Role::Submission).logged_in().await;
    let group = test.accounts[0].group;
    test.groups.fall_behind(group).unwrap();
    for expected in ["250", "250", "250", "450 4.7.1 You may send to 3 recipients"] {
        let reply = send_out(&mut client).await;
        assert!(reply.starts_with(expected), "{reply}");
    }
    test.store
        .sync_group(group, std::time::Duration::from_secs(1))
        .await
        .unwrap();
    assert_eq!(outbound(&test).await.len(), 3);
}
