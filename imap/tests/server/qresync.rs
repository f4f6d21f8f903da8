//! QRESYNC (RFC 7162 3.2).

use std::time::Duration;

use core_types::limits::{DELIVERY_MEMORY, OP_TIME_STEP_MAX};

use crate::client::{Client, Server};
use crate::condstore::three_messages;

/// A session with QRESYNC and INBOX selected, and INBOX's UIDVALIDITY.
async fn session(server: &Server) -> (Client, u32) {
    let mut client = server.login().await;
    assert!(client.ok("ENABLE QRESYNC").await.starts_with("* ENABLED QRESYNC\n"));
    let answer = client.ok("SELECT INBOX").await;
    let validity = answer.split_once("[UIDVALIDITY ").unwrap().1.split_once(']').unwrap().0;
    (client, validity.parse().unwrap())
}

/// The VANISHED and FETCH responses to a command.
async fn changes(client: &mut Client, command: &str) -> Vec<String> {
    let answer = client.ok(command).await;
    let lines = answer
        .lines()
        .filter(|line| line.starts_with("* VANISHED") || line.contains(" FETCH ("));
    lines.map(str::to_owned).collect()
}

#[tokio::test]
async fn flags_that_are_stored_by_range_are_told_like_others() {
    let (server, mut other) = three_messages().await;
    let upgrade = state::GroupOp::FeatureLevel {
        level: state::FEATURE_LEVEL,
    };
    let raised = server
        .store
        .store
        .propose_group_op(server.store.accounts[0].group, upgrade);
    raised.await.unwrap();
    let (mut client, _) = session(&server).await;
    other.ok("STORE 1:* +FLAGS.SILENT (\\Deleted)").await;
    other.ok("STORE 2 +FLAGS.SILENT (\\Seen)").await;
    other.ok("UID EXPUNGE 3").await;
    let told = [
        "* VANISHED 3",
        "* 1 FETCH (UID 1 FLAGS (\\Deleted) MODSEQ (5))",
        "* 2 FETCH (UID 2 FLAGS (\\Deleted \\Seen) MODSEQ (6))",
    ];
    assert_eq!(changes(&mut client, "NOOP").await, told);
    let answer = other.ok("UID STORE 1:2 (UNCHANGEDSINCE 4) -FLAGS (\\Deleted)").await;
    assert!(answer.contains("[MODIFIED 1:2]"), "{answer}");
}

#[tokio::test]
async fn select_and_fetch_tell_what_changed_and_vanished() {
    let (server, mut other) = three_messages().await;
    other.ok("UID STORE 2 +FLAGS (\\Seen)").await;
    other.ok("UID MOVE 3 Junk").await;
    let (mut client, validity) = session(&server).await;
    let (first, second) = (
        "* 1 FETCH (UID 1 FLAGS () MODSEQ (2))",
        "* 2 FETCH (UID 2 FLAGS (\\Seen) MODSEQ (5))",
    );
    let gone = "* VANISHED (EARLIER) 3";
    for (since, uids, told) in [
        ("4", "1:*", vec![gone, second]),
        ("5", "1:*", vec![gone]),
        ("6", "1:*", vec![]),
        ("1", "1", vec![first]),
        // From an island, with a UID of its slot.
        (
            "137438953477",
            "1:3,4096",
            vec!["* VANISHED (EARLIER) 3,4096", first, second],
        ),
    ] {
        let select = format!("SELECT INBOX (QRESYNC ({validity} {since} {uids}))");
        assert_eq!(changes(&mut client, &select).await, told, "{select}");
        let fetch = format!("UID FETCH {uids} FLAGS (CHANGEDSINCE {since} VANISHED)");
        assert_eq!(changes(&mut client, &fetch).await, told, "{fetch}");
    }
    for rest in ["", " (1,2 1,2)", " 1:3 (1 1)"] {
        let examine = format!("EXAMINE INBOX (CONDSTORE QRESYNC ({validity} 4{rest}))");
        assert_eq!(changes(&mut client, &examine).await, [gone, second]);
    }
}

#[tokio::test]
async fn expunges_are_told_as_vanished_and_never_passed_by_highestmodseq() {
    let (server, mut other) = three_messages().await;
    let (mut client, _) = session(&server).await;
    other.ok("UID MOVE 1 Junk").await;
    assert_eq!(
        client.ok("STORE 2 +FLAGS (\\Deleted)").await,
        "* 2 FETCH (UID 2 FLAGS (\\Deleted) MODSEQ (6))\n* OK [HIGHESTMODSEQ 4] Highest\nTAG OK STORE completed\n"
    );
    // The client still counts it, so it has not vanished earlier.
    let told = changes(&mut client, "UID FETCH 1 FLAGS (CHANGEDSINCE 4 VANISHED)").await;
    assert_eq!(told, ["* VANISHED 1"]);
    assert_eq!(
        client.ok("EXPUNGE").await,
        "* VANISHED 2\n* OK [HIGHESTMODSEQ 7] Highest\nTAG OK [HIGHESTMODSEQ 7] EXPUNGE completed\n"
    );
    assert!(
        client
            .ok("MOVE 1 Junk")
            .await
            .contains("Moved\n* VANISHED 3\n* OK [HIGHESTMODSEQ 8]")
    );
}

#[tokio::test]
async fn nothing_vanishes_during_a_search_with_sequence_numbers() {
    let (server, mut other) = three_messages().await;
    let (mut client, _) = session(&server).await;
    other.ok("UID MOVE 1 Junk").await;
    for command in [
        "UID SEARCH 2",
        "UID SEARCH NOT 3",
        "UID SORT (SIZE) UTF-8 2",
        "ESEARCH 2",
    ] {
        assert_eq!(changes(&mut client, command).await, [""; 0], "{command}");
    }
    assert_eq!(changes(&mut client, "UID SEARCH UID 2").await, ["* VANISHED 1"]);
}

#[tokio::test]
async fn forgotten_expunges_are_told_as_gaps() {
    let (server, mut other) = three_messages().await;
    other.ok("UID MOVE 1,3 Junk").await;
    let (test, mut passed) = (&server.store, Duration::ZERO);
    while passed <= DELIVERY_MEMORY {
        test.clock.advance(u64::try_from(OP_TIME_STEP_MAX.as_millis()).unwrap());
        let prune = state::MailboxOp::Prune { limit: 100 };
        test.store.propose(test.accounts[0].group, prune).await.unwrap();
        passed += OP_TIME_STEP_MAX;
    }
    let (mut client, validity) = session(&server).await;
    let told = changes(&mut client, &format!("SELECT INBOX (QRESYNC ({validity} 4))")).await;
    assert_eq!(told, ["* VANISHED (EARLIER) 1,3"]);
}

#[tokio::test]
async fn imap_qresync_wrong_validity() {
    let (server, mut other) = three_messages().await;
    other.ok("UID MOVE 3 Junk").await;
    let (mut client, validity) = session(&server).await;
    let plain = client.ok("SELECT INBOX").await;
    assert_eq!(
        client.ok(&format!("SELECT INBOX (QRESYNC ({} 1))", validity + 1)).await,
        plain
    );
}

#[tokio::test]
async fn qresync_must_be_enabled_and_well_formed() {
    let (server, mut other) = three_messages().await;
    other.fails("SELECT INBOX (QRESYNC (1 1))", "BAD").await;
    other.fails("UID FETCH 1 FLAGS (CHANGEDSINCE 1 VANISHED)", "BAD").await;
    let (mut client, _) = session(&server).await;
    for command in [
        "FETCH 1 FLAGS (CHANGEDSINCE 1 VANISHED)",
        "UID FETCH 1 FLAGS (VANISHED)",
        "SELECT INBOX (QRESYNC)",
        "SELECT INBOX (QRESYNC (1))",
        "SELECT INBOX (QRESYNC (1 1 1:3 x))",
        "SELECT INBOX (QRESYNC (1 1 (1 1",
    ] {
        client.fails(command, "BAD").await;
    }
}
