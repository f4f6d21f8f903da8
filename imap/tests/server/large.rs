//! Commands on more messages than one op may name.

use core_types::limits::{IMAP_STEP_MESSAGES_MAX, MESSAGES_PER_OP_MAX};

use crate::client::{Client, Server};

const COUNT: usize = MESSAGES_PER_OP_MAX + 1;

/// Fills the selected INBOX with `COUNT` messages of one octet.
async fn fill(client: &mut Client) {
    client.ok("SELECT INBOX").await;
    client.append("INBOX", b"x").await;
    let mut count = 1;
    while count < COUNT {
        let more = count.min(COUNT - count);
        client.ok(&format!("COPY 1:{more} INBOX")).await;
        count += more;
    }
}

async fn count(client: &mut Client, mailbox: &str) -> usize {
    let answer = client.ok(&format!("STATUS {mailbox} (MESSAGES)")).await;
    let (_, rest) = answer.split_once("(MESSAGES ").unwrap();
    rest.split(')').next().unwrap().parse().unwrap()
}

/// The messages that COPYUID names. Source and target are filled from empty, so their UIDs are the same.
fn copy_uid_count(answer: &str) -> usize {
    let (_, rest) = answer.split_once("[COPYUID ").unwrap();
    let words: Vec<&str> = rest.split([' ', ']']).take(3).collect();
    assert_eq!(words[1], words[2]);
    let size = |range: &str| {
        let (first, last) = range.split_once(':').unwrap_or((range, range));
        last.parse::<usize>().unwrap() - first.parse::<usize>().unwrap() + 1
    };
    words[1].split(',').map(size).sum()
}

#[tokio::test]
async fn a_first_list_view_opens_no_message_that_the_column_files_have() {
    let server = Server::new().await;
    let mut client = server.select().await;
    let message = b"Received: x\r\nTo: b@x,\r\n c@x\r\nsubject: s\r\nDate: d\r\n\r\nFrom: the body";
    client.append("INBOX", message).await;
    for step in 0..11 {
        client.ok(&format!("COPY 1:{} INBOX", 1 << step)).await;
    }
    let mut writer = mailstore::columns::Writer::new(server.store.store.clone());
    writer.pass().await.unwrap();
    let list = |names: &str| format!("FETCH 1:* BODY.PEEK[HEADER.FIELDS ({names})]");
    let from_blobs = client.ok(&list("From Subject To X-Other")).await;
    for path in server.store.disk.paths() {
        if path.starts_with("blobs") {
            server.store.disk.make_unreadable(&path);
        }
    }
    let from_files = client.ok(&list("From Subject To")).await;
    assert_eq!(from_files.matches("subject: s").count(), 2048);
    let responses = |text: &str| text.rsplit_once(')').unwrap().0.replace(" X-Other", "");
    assert_eq!(responses(&from_files), responses(&from_blobs));
    assert!(client.command(&list("From Received")).await.contains(" NO "));
}

#[tokio::test]
async fn a_whole_large_folder_is_copied_moved_flagged_and_expunged_in_steps() {
    let server = Server::new().await;
    let (mut client, mut other) = (server.login().await, server.login().await);
    fill(&mut client).await;
    let watch = async {
        loop {
            match count(&mut other, "Archive").await {
                0 => {}
                seen => return seen,
            }
        }
    };
    let (answer, seen) = tokio::join!(client.ok("COPY 1:* Archive"), watch);
    assert_eq!(copy_uid_count(&answer), COUNT);
    assert!(seen < COUNT, "another session is served between the steps");
    let answer = client.ok("UID MOVE 1:* Trash").await;
    assert_eq!(copy_uid_count(&answer), COUNT);
    assert!(answer.find("COPYUID").unwrap() < answer.find(" EXPUNGE\n").unwrap());
    assert_eq!(answer.matches(" EXPUNGE\n").count(), COUNT);
    assert_eq!(count(&mut other, "Trash").await, COUNT);
    client.ok("SELECT Archive").await;
    let answer = client.ok("STORE 1:* +FLAGS (\\Deleted)").await;
    assert_eq!(answer.matches(" FETCH (FLAGS (\\Deleted").count(), COUNT);
    assert_eq!(client.ok("EXPUNGE").await.matches(" EXPUNGE\n").count(), COUNT);
    assert_eq!(count(&mut other, "Archive").await, 0);
}

#[tokio::test]
async fn a_large_copy_that_fails_is_undone_and_a_move_reports_how_far_it_came() {
    let server = Server::new().await;
    // Room for two steps of the copy.
    let quota = COUNT + 2 * IMAP_STEP_MESSAGES_MAX + 10;
    let account = server.store.add_account("small@example.test", Some(quota as u64)).await;
    let (mut client, mut other) = (server.connect().await, server.connect().await);
    client.ok("LOGIN small@example.test secret").await;
    other.ok("LOGIN small@example.test secret").await;
    fill(&mut client).await;
    client.append("Archive", b"y").await;
    client.fails("COPY 1:* Archive", "NO [OVERQUOTA]").await;
    let answer = other.ok("STATUS Archive (MESSAGES UIDNEXT)").await;
    let expected = format!("(MESSAGES 1 UIDNEXT {})", 2 + 2 * IMAP_STEP_MESSAGES_MAX);
    assert!(answer.contains(&expected), "{answer}");

    let fail = async {
        while count(&mut other, "Trash").await == 0 {}
        server.store.groups.refuse_next(account.group);
    };
    let (answer, ()) = tokio::join!(client.command("MOVE 1:* Trash"), fail);
    let moved = count(&mut other, "Trash").await;
    assert!(answer.contains("TAG NO [UNAVAILABLE]"));
    assert_eq!(copy_uid_count(&answer), moved);
    assert_eq!(answer.matches(" EXPUNGE\n").count(), moved);
    assert_eq!(count(&mut other, "INBOX").await, COUNT - moved);
}

#[tokio::test]
async fn a_large_inbox_is_renamed_in_steps_and_keeps_the_mail_that_arrives_meanwhile() {
    let server = Server::new().await;
    let (mut client, mut other) = (server.login().await, server.login().await);
    fill(&mut client).await;
    client.fails("RENAME INBOX Trash", "NO [ALREADYEXISTS]").await;
    let deliver = async {
        while !other.ok("LIST \"\" Old").await.contains("* LIST") {}
        server.deliver(b"y").await;
        count(&mut other, "Old").await
    };
    let (answer, seen) = tokio::join!(client.ok("RENAME INBOX Old"), deliver);
    assert!(seen < COUNT, "another session is served between the steps");
    assert_eq!(answer.matches(" EXPUNGE\n").count(), COUNT);
    assert_eq!(count(&mut other, "Old").await, COUNT);
    assert_eq!(count(&mut other, "INBOX").await, 1);

    other.ok("SELECT Old").await;
    other.ok("MOVE 1:* INBOX").await;
    let fail = async {
        while !other.ok("LIST \"\" New").await.contains("* LIST") {}
        server.store.groups.refuse_next(server.store.accounts[0].group);
    };
    tokio::join!(
        client.fails("RENAME INBOX New", "NO [UNAVAILABLE] RENAME was interrupted"),
        fail
    );
    assert_eq!(
        count(&mut other, "New").await + count(&mut other, "INBOX").await,
        COUNT + 1
    );
}
