//! Shared mailboxes: rights, namespaces, and copies between accounts. `user1` is the owner throughout.

use std::time::Duration;

use core_types::{Domain, Flags, GroupId, MailboxName, ModSeq, Uid};
use directory::{Access, Account};
use mailstore::acl::Grantee;
use mailstore::pending_move;
use mailstore::{Rights, StoreError};
use state::command::FlagChange;
use state::records::{DirectoryChange, Expected, RecordKey, Scope};
use state::{DirectoryOp, Refusal};
use tokio::time::{Instant, timeout};

use crate::client::{Client, Server};

const ROOT: &str = "Other Users/user1@example.test";
const MESSAGE: &[u8] = b"Subject: s\r\n\r\nbody\r\n";
pub const REVOKED: &str = "* BYE The selected mailbox is no longer shared with you\r\n";

pub async fn login(server: &Server, address: &str) -> Client {
    let mut client = server.connect().await;
    client.ok(&format!("LOGIN {address} secret")).await;
    client
}

/// The owner and `user2`, who has these rights on the mailbox `Team` with one message.
pub async fn team(rights: &str) -> (Server, Client, Client) {
    let server = Server::with_users(3).await;
    assert_ne!(server.store.accounts[0].group, server.store.accounts[1].group);
    let mut owner = server.login().await;
    owner.ok("CREATE Team").await;
    owner.append("Team", MESSAGE).await;
    owner.ok(&format!("SETACL Team user2@example.test {rights}")).await;
    let guest = login(&server, "user2@example.test").await;
    (server, owner, guest)
}

/// A command in which `~name` stands for one of the owner's mailboxes.
pub fn at(command: &str) -> String {
    let word = |word: &str| {
        word.strip_prefix('~')
            .map_or_else(|| word.to_owned(), |name| format!("\"{ROOT}/{name}\""))
    };
    command.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

pub async fn says(client: &mut Client, command: &str, expected: &str) {
    let answer = client.ok(&at(command)).await;
    assert!(answer.contains(&at(expected)), "{command}: {answer}");
}

pub async fn count(client: &mut Client, mailbox: &str, messages: u32) {
    let expected = format!("(MESSAGES {messages})");
    says(client, &format!("STATUS {mailbox} (MESSAGES)"), &expected).await;
}

pub async fn set_access(server: &Server, account: &Account, edit: impl FnOnce(&mut Access)) {
    let (directory, scope) = (server.store.store.directory(), Scope::Account(account.id));
    let mut record = directory.load::<Access>(&scope, "").await.unwrap();
    edit(&mut record.value);
    directory.save(&scope, record).await.unwrap();
}

/// Writes the record of what `user2` is granted, as another node would.
async fn write_share(server: &Server, json: String) {
    let share = DirectoryChange {
        scope: Scope::Account(server.store.accounts[0].id),
        key: RecordKey::new("share", &server.store.accounts[1].id.to_string()),
        expected: Expected::Any,
        value: Some(json.into_bytes()),
    };
    server
        .store
        .store
        .directory()
        .change_records(vec![share])
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_acl_is_set_changed_shown_and_deleted() {
    let (_server, mut owner, mut guest) = team("lr").await;
    says(&mut owner, "CAPABILITY", " ACL RIGHTS=texk LIST-MYRIGHTS").await;
    owner.ok("SETACL Team USER2 +sd").await;
    owner.ok("SETACL Team user2 -e").await;
    owner.ok("SETACL Team anyone i").await;
    let acl = "* ACL \"Team\" user1@example.test lrswipkxteacd anyone i user2@example.test lrstd\n";
    says(&mut owner, "GETACL Team", acl).await;
    says(&mut guest, "MYRIGHTS ~Team", "~Team lrsitd\n").await;
    says(
        &mut owner,
        "LISTRIGHTS Team User3",
        "User3 \"\" l r s w i p k x t e a c d\n",
    )
    .await;
    says(&mut owner, "LISTRIGHTS Team user1", "user1 lrswipkxteacd\n").await;
    for command in ["GETACL ~Team", "SETACL ~Team user2 a", "LISTRIGHTS ~Team nobody"] {
        guest.fails(&at(command), "NO [NOPERM]").await;
    }
    for command in [
        "SETACL Team user2 lq",
        "SETACL Team user2 L",
        "SETACL Team \"\" l",
        "SETACL Team user2",
    ] {
        owner.fails(command, "BAD").await;
    }
    for command in ["SETACL Team nobody l", "SETACL Team -user2 l", "SETACL Team \"a b\" l"] {
        owner.fails(command, "NO [CANNOT]").await;
    }
    owner.ok("DELETEACL Team user2").await;
    owner.ok("SETACL Team anyone \"\"").await;
    says(&mut owner, "GETACL Team", "\"Team\" user1@example.test lrswipkxteacd\n").await;
    assert!(!guest.ok("LIST \"\" *").await.contains("Other Users"));
}

#[tokio::test(start_paused = true)]
async fn imap_acl_self_remove() {
    let (_server, mut owner, mut guest) = team("lra").await;
    for command in [
        "DELETEACL Team user1@example.test",
        "SETACL Team user1 -a",
        "SETACL Team user1 lr",
    ] {
        owner.fails(command, "NO [CANNOT]").await;
    }
    guest.fails(&at("DELETEACL ~Team user1"), "NO [CANNOT]").await;
    owner.ok("SETACL Team user1 +l").await;
    says(&mut owner, "MYRIGHTS Team", "lrswipkxteacd").await;
}

#[tokio::test(start_paused = true)]
async fn a_mailbox_without_rights_looks_like_a_missing_one() {
    let (_server, mut owner, mut guest) = team("lr").await;
    owner.ok("CREATE Hidden/Child").await;
    owner.ok("SETACL Hidden user2 swtep").await;
    guest.append("INBOX", MESSAGE).await;
    for command in [
        "COPY 1 ~X",
        "MOVE 1 ~X",
        "APPEND ~X {1}",
        "STATUS ~X (MESSAGES)",
        "SELECT ~X",
        "EXAMINE ~X",
        "CREATE ~X",
        "CREATE ~X/Child",
        "DELETE ~X",
        "RENAME ~X ~Y",
        "RENAME ~Team ~X",
        "GETACL ~X",
        "MYRIGHTS ~X",
        "SETACL ~X user2 l",
        "GETQUOTAROOT ~X",
        "LIST \"\" ~X*",
    ] {
        let mut answers = Vec::new();
        for name in ["Hidden", "Absent"] {
            guest.ok("SELECT INBOX").await;
            let answer = guest.command(&at(&command.replace("~X", &format!("~{name}")))).await;
            answers.push(answer.replace(name, "X"));
        }
        assert_eq!(answers[0], answers[1], "{command}");
    }
}

#[tokio::test(start_paused = true)]
async fn list_shows_what_is_shared_with_rights_and_status_but_no_special_use() {
    let (_server, mut owner, mut guest) = team("lr").await;
    owner.ok("SETACL Sent user2 l").await;
    owner.ok("SETACL Drafts user2 r").await;
    let listed = guest.ok("LIST \"\" Other* RETURN (MYRIGHTS STATUS (MESSAGES))").await;
    let expected = format!(
        "* LIST (\\NonExistent \\HasChildren) \"/\" \"Other Users\"\n\
         * LIST (\\NonExistent \\HasChildren) \"/\" \"{ROOT}\"\n\
         * LIST (\\Noselect \\HasNoChildren) \"/\" \"{ROOT}/Sent\"\n\
         * MYRIGHTS \"{ROOT}/Sent\" l\n\
         * LIST (\\HasNoChildren) \"/\" \"{ROOT}/Team\"\n\
         * STATUS \"{ROOT}/Team\" (MESSAGES 1)\n\
         * MYRIGHTS \"{ROOT}/Team\" lr\nTAG"
    );
    assert!(listed.starts_with(&expected), "{listed}");
    says(
        &mut guest,
        "LIST \"\" %",
        "(\\Noselect \\HasChildren) \"/\" \"Other Users\"",
    )
    .await;
    for command in ["STATUS ~Sent (MESSAGES)", "SELECT ~Sent"] {
        guest.fails(&at(command), "NO [NOPERM]").await;
    }
    guest.ok(&at("SUBSCRIBE ~Team")).await;
    says(&mut guest, "LSUB \"\" *", "~Team").await;
    says(
        &mut guest,
        "LIST (SUBSCRIBED) \"\" Other*",
        "(\\HasNoChildren \\Subscribed) \"/\" ~Team",
    )
    .await;
    assert!(!owner.ok("LSUB \"\" *").await.contains("Team"));
    guest.ok("ENABLE IMAP4rev2").await;
    says(&mut guest, "SELECT ~Drafts", "* LIST () \"/\" ~Drafts").await;
}

#[tokio::test(start_paused = true)]
async fn subscriptions_are_shown_only_while_their_share_lasts() {
    let (_server, mut owner, mut guest) = team("lr").await;
    owner.ok("SETACL Sent user2@example.test lr").await;
    for command in ["SUBSCRIBE ~Team", "SUBSCRIBE ~Sent", "SUBSCRIBE Gone"] {
        guest.ok(&at(command)).await;
    }
    for (change, expected) in [
        ("DELETEACL Team user2@example.test", [false, true]),
        ("SETACL Team user2@example.test r", [true, true]),
        ("DELETEACL Team user2@example.test", [false, true]),
        ("DELETEACL Sent user2@example.test", [false, false]),
        ("SETACL Team user2@example.test lr", [true, false]),
    ] {
        owner.ok(change).await;
        for command in ["LSUB \"\" *", "LIST (SUBSCRIBED) \"\" *"] {
            let answer = guest.ok(command).await;
            let shown = ["~Team", "~Sent"].map(|name| answer.contains(&at(name)));
            assert!(shown == expected && answer.contains("Gone"), "{change}: {answer}");
        }
        let has_parent = guest.ok("LSUB \"\" %").await.contains("Other Users");
        assert_eq!(has_parent, expected.contains(&true), "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn flags_and_expunge_follow_the_rights() {
    let (_server, mut owner, mut guest) = team("lr").await;
    // Takes `\Recent`.
    owner.ok("SELECT Team").await;
    says(&mut guest, "SELECT ~Team", "TAG OK [READ-ONLY]").await;
    says(&mut guest, "FETCH 1 BODY[]", "body").await;
    guest.fails(&at("APPEND ~Team {1}"), "NO [NOPERM]").await;
    owner.ok("SETACL Team user2 lri").await;
    says(&mut guest, "SELECT ~Team", "[PERMANENTFLAGS ()]").await;
    guest.ok("FETCH 1 BODY[]").await;
    guest.append(&at("~Team (\\Seen \\Deleted $Work)"), MESSAGE).await;
    says(&mut owner, "STATUS Team (UNSEEN DELETED)", "(UNSEEN 2 DELETED 0)").await;
    guest.fails("STORE 1 +FLAGS (\\Seen)", "NO [NOPERM]").await;

    owner.ok("SETACL Team user2 lrw").await;
    owner.ok("STORE 1 FLAGS (\\Seen \\Deleted \\Draft old)").await;
    says(
        &mut guest,
        "NOOP",
        "[PERMANENTFLAGS (\\Answered \\Flagged \\Draft old \\*)]",
    )
    .await;
    guest.fails("STORE 1 -FLAGS (\\Deleted)", "NO [NOPERM]").await;
    says(
        &mut guest,
        "STORE 1 FLAGS (\\Flagged new)",
        "(FLAGS (\\Flagged \\Deleted \\Seen new))",
    )
    .await;
    says(&mut guest, "STORE 1 (UNCHANGEDSINCE 1) FLAGS ()", "[MODIFIED 1]").await;
    says(&mut guest, "FETCH 1 FLAGS", "(\\Flagged \\Deleted \\Seen new)").await;
    says(
        &mut guest,
        "STORE 1 (UNCHANGEDSINCE 99) FLAGS ()",
        "FLAGS (\\Deleted \\Seen)",
    )
    .await;
    for command in ["EXPUNGE", "UID EXPUNGE 1", "MOVE 1 INBOX"] {
        guest.fails(command, "NO [NOPERM]").await;
    }
    guest.ok("CLOSE").await;
    count(&mut owner, "Team", 2).await;
    count(&mut guest, "INBOX", 0).await;
    owner.ok("SETACL Team user2 lrse").await;
    guest.ok(&at("SELECT ~Team")).await;
    says(&mut guest, "FETCH 2 BODY[]", "\\Seen").await;
    says(&mut guest, "EXPUNGE", "* 1 EXPUNGE").await;
}

#[tokio::test(start_paused = true)]
async fn new_mailboxes_inherit_and_renamed_ones_keep_their_acl() {
    let (_server, mut owner, mut guest) = team("lr").await;
    owner.ok("CREATE Team/A/B").await;
    says(&mut guest, "MYRIGHTS ~Team/A", " lr\n").await;
    for command in [
        "CREATE ~Team/C",
        "CREATE ~Top",
        "DELETE ~Team/A/B",
        "RENAME ~Team/A ~Team/C",
    ] {
        guest.fails(&at(command), "NO [NOPERM]").await;
    }
    owner.ok("SETACL Team user2 lrkx").await;
    guest.ok(&at("CREATE ~Team/C/D")).await;
    guest.fails(&at("CREATE ~Team/E (USE (\\Junk))"), "NO [USEATTR]").await;
    guest.fails(&at("RENAME ~Team/C ~Top"), "NO [NOPERM]").await;
    guest.fails(&at("RENAME ~Team/C Mine"), "NO [CANNOT]").await;
    guest.ok(&at("RENAME ~Team/C ~Team/E")).await;
    owner.ok("DELETEACL Team/E/D user2").await;
    guest.fails(&at("RENAME ~Team/E ~Team/F"), "NO [NOPERM]").await;
    guest.ok(&at("DELETE ~Team/E")).await;
    owner.ok("RENAME Team Crew").await;
    says(&mut guest, "MYRIGHTS ~Crew/A/B", " lr\n").await;
    for mailbox in ["Crew", "Crew/A", "Crew/A/B"] {
        owner.ok(&format!("DELETE {mailbox}")).await;
    }
    owner.ok("CREATE Crew").await;
    assert!(!guest.ok("LIST \"\" %").await.contains("Other Users"));
}

#[tokio::test(start_paused = true)]
async fn personal_mailboxes_keep_the_names_of_the_namespaces() {
    let (_server, mut owner, mut guest) = team("\"\"").await;
    says(
        &mut guest,
        "NAMESPACE",
        "((\"Other Users/\" \"/\")) ((\"Shared/\" \"/\"))\n",
    )
    .await;
    guest.ok("CREATE Shared/Photos").await;
    guest.ok(&at("CREATE ~Team")).await;
    says(&mut guest, "NAMESPACE", "((\"\" \"/\")) NIL NIL\n").await;
    owner.ok("SETACL Team user2 lr").await;
    count(&mut guest, "~Team", 0).await;
    count(&mut guest, &format!("\"{ROOT} (2)/Team\""), 1).await;
    guest.ok(&at("CREATE ~More")).await;
    says(&mut guest, "NAMESPACE", "((\"Other Users/\" \"/\")) NIL\n").await;
    guest.ok("RENAME \"Other Users\" Old").await;
    count(&mut guest, "~Team", 1).await;
}

#[tokio::test(start_paused = true)]
async fn losing_the_share_ends_an_open_session() {
    for cause in ["revoked", "disabled", "removed"] {
        let (server, mut owner, mut idling) = team("lr").await;
        let mut silent = login(&server, "user2@example.test").await;
        for client in [&mut idling, &mut silent] {
            client.ok(&at("SELECT ~Team")).await;
        }
        idling.send("i IDLE\r\n").await;
        idling.until("+ ").await;
        owner.append("Team", MESSAGE).await;
        idling.until("* 2 EXISTS").await;
        let account = &server.store.accounts[0];
        match cause {
            "revoked" => drop(owner.ok("SETACL Team user2 l").await),
            "disabled" => set_access(&server, account, |access| access.disabled = true).await,
            _ => drop(
                server
                    .store
                    .directory_op(DirectoryOp::RemoveAccount { account: account.id })
                    .await,
            ),
        }
        silent.send("f FETCH 1 FLAGS\r\n").await;
        assert_eq!(silent.rest().await, REVOKED, "{cause}");
        let last = timeout(Duration::from_secs(5), idling.rest()).await.unwrap();
        assert!(last.ends_with(REVOKED), "{cause}: {last}");
    }
}

#[tokio::test(start_paused = true)]
async fn rights_stay_within_the_domain_and_with_the_account() {
    let (server, mut owner, _) = team("lr").await;
    let domain = Domain::parse("other.test").unwrap();
    server.store.directory_op(DirectoryOp::AddDomain { domain }).await;
    let stranger = server.store.add_account("x@other.test", None).await;
    let answer = owner.command("SETACL Team x@other.test lr").await;
    assert_eq!(answer, owner.command("SETACL Team nobody@other.test lr").await);
    let account = server.store.accounts[1].id;
    server.store.directory_op(DirectoryOp::RemoveAccount { account }).await;
    server.store.add_account("user2@example.test", None).await;
    let mut successor = login(&server, "user2@example.test").await;
    successor.fails(&at("SELECT ~Team"), "NO [NONEXISTENT]").await;
    assert!(!owner.ok("GETACL Team").await.contains("user2"));

    owner.ok("SETACL Team anyone lr").await;
    count(&mut successor, "~Team", 1).await;
    assert!(!owner.ok("LIST \"\" *").await.contains("Other Users"));
    let mail = server.store.store.account(&server.store.accounts[0]);
    let as_stranger = server.store.store.account_for(mail.account(), &stranger);
    assert!(as_stranger.mailboxes().await.unwrap().is_empty());

    // The administrator can cross domains, and the owner cannot undo it.
    let rights = Rights::parse("lr").unwrap();
    mail.share(&Grantee::User(stranger), None, rights).await.unwrap();
    let mut stranger = login(&server, "x@other.test").await;
    owner.ok("CREATE Later").await;
    count(&mut stranger, "Shared/user1@example.test/Later", 0).await;
    says(&mut owner, "LISTRIGHTS Later x@other.test", "x@other.test lr s w").await;
    owner.fails("DELETEACL Later x@other.test", "NO [CANNOT]").await;
}

#[tokio::test(start_paused = true)]
async fn the_owners_quota_applies_and_is_shown_only_to_those_who_can_fill_it() {
    let (server, mut owner, mut guest) = team("lr").await;
    let mail = server.store.store.account(&server.store.accounts[0]);
    mail.set_quota(Some(2048)).await.unwrap();
    assert!(!guest.ok(&at("GETQUOTAROOT ~Team")).await.contains("STORAGE"));
    let get_quota = format!("GETQUOTA \"{ROOT}\"");
    guest.fails(&get_quota, "NO [NONEXISTENT]").await;
    owner.ok("SETACL Team user2 +i").await;
    let quota = format!("* QUOTA \"{ROOT}\" (STORAGE 1 2)");
    says(&mut guest, "GETQUOTAROOT ~Team", &quota).await;
    says(&mut guest, &get_quota, &quota).await;
    guest.fails(&at("APPEND ~Team {3000}"), "NO [OVERQUOTA]").await;
}

#[tokio::test(start_paused = true)]
async fn messages_are_copied_and_moved_between_accounts() {
    let (_server, mut owner, mut guest) = team("lrsite").await;
    guest
        .append("INBOX (\\Seen \\Flagged) \"01-Feb-2020 10:00:00 +0000\"", MESSAGE)
        .await;
    guest.ok("SELECT INBOX").await;
    says(&mut guest, "COPY 1 ~Team", " 1 2] COPY").await;
    says(&mut guest, "MOVE 1 ~Team", " 1 3] Moved\n* 1 EXPUNGE").await;
    owner.ok("EXAMINE Team").await;
    let moved = owner.ok("FETCH 3 (FLAGS INTERNALDATE BODY[])").await;
    let is_whole = moved.contains("1-Feb-2020 10:00:00") && moved.contains("Subject: s\n\nbody\n");
    assert!(
        is_whole && moved.contains("\\Seen") && !moved.contains("\\Flagged"),
        "{moved}"
    );
    // Within the owner's account, too, a copy has only the flags that its maker may set.
    owner.append("Team (\\Flagged)", MESSAGE).await;
    guest.ok(&at("SELECT ~Team")).await;
    guest.ok(&at("COPY 4 ~Team")).await;
    assert!(!guest.ok("FETCH 5 FLAGS").await.contains("\\Flagged"));
    guest.ok("MOVE 1:* Archive").await;
    count(&mut guest, "Archive", 5).await;
    count(&mut owner, "Team", 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_transfer_loses_nothing_and_a_failed_copy_leaves_nothing() {
    let (server, mut owner, mut guest) = team("li").await;
    let (test, accounts) = (&server.store, &server.store.accounts);
    for _ in 0..30 {
        guest.append("INBOX", MESSAGE).await;
    }
    guest.ok("SELECT INBOX").await;
    let mail = test.store.account(&accounts[0]);
    mail.set_quota(Some(25 * MESSAGE.len() as u64)).await.unwrap();
    guest.fails(&at("COPY 1:* ~Team"), "NO [OVERQUOTA]").await;
    count(&mut owner, "Team", 1).await;

    test.groups.refuse_next(accounts[0].group);
    guest.fails(&at("MOVE 1:2 ~Team"), "NO [UNAVAILABLE]").await;
    // The target commits the first copy, its answer is lost, and it comes back a moment later.
    test.groups.lose_leader_at_next(accounts[0].group);
    let command = at("MOVE 1:2 ~Team");
    tokio::join!(guest.fails(&command, "NO [UNAVAILABLE]"), async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        test.set_available(accounts[0].group, true);
    });
    // That copy stays, since the server may be finishing the move.
    count(&mut owner, "Team", 2).await;
    count(&mut guest, "INBOX", 30).await;
    test.clock.advance(60_000);
    let source = test.store.account(&accounts[1]);
    for record in source.records(pending_move::MOVE, "", None, 10).await.unwrap().records {
        let wait = pending_move::advance(&source, &record, Duration::ZERO).await;
        assert_eq!(wait.unwrap(), None);
    }
    guest.ok("NOOP").await;
    count(&mut owner, "Team", 2).await;
    count(&mut guest, "INBOX", 29).await;

    // Nothing is copied until the source has recorded the move.
    test.groups.hang(accounts[1].group);
    guest.fails(&command, "NO [UNAVAILABLE]").await;
    test.groups.go_on(accounts[1].group).unwrap();
    count(&mut owner, "Team", 2).await;

    // The source may expunge after the command has failed, so the copies stay. Without a record, that is its first op.
    test.groups.set_level(core_types::feature_level::PENDING_WRITES - 1);
    test.groups.hang(accounts[1].group);
    guest.fails(&command, "NO [UNAVAILABLE]").await;
    test.groups.go_on(accounts[1].group).unwrap();
    count(&mut owner, "Team", 4).await;
    count(&mut guest, "INBOX", 27).await;
}

#[tokio::test(start_paused = true)]
async fn list_does_not_wait_for_an_owner_that_is_away() {
    let (server, _, mut guest) = team("lr").await;
    let (groups, group) = (&server.store.groups, server.store.accounts[0].group);
    groups.fall_silent(group);
    let began = Instant::now();
    guest.ok("LIST \"\" %").await;
    login(&server, "user3@example.test").await.ok("LIST \"\" *").await;
    assert_eq!(began.elapsed(), Duration::ZERO);
    let listed = guest.ok("LIST \"\" Other* RETURN (STATUS (MESSAGES))").await;
    assert!(
        listed.contains(&at("~Team")) && !listed.contains("* STATUS"),
        "{listed}"
    );
    groups.set_here(group, false);
    says(
        &mut guest,
        "LIST \"\" *",
        &format!("(\\Noselect \\HasChildren) \"/\" \"{ROOT}\"\n"),
    )
    .await;
    assert!(began.elapsed() < Duration::from_secs(5));
    guest.fails(&at("SELECT ~Team"), "NO [UNAVAILABLE]").await;
}

#[tokio::test(start_paused = true)]
async fn shared_mail_is_used_without_a_quorum_and_a_new_share_at_once() {
    let (server, mut owner, mut guest) = team("lrswik").await;
    let groups = &server.store.groups;
    groups.fall_behind(GroupId::DIRECTORY).unwrap();
    write_share(&server, r#"{"all":"lrswik"}"#.to_owned()).await;
    guest.ok("SELECT Shared/user1@example.test/Team").await;

    groups.set_available(GroupId::DIRECTORY, false);
    groups.set_alone(server.store.accounts[0].group, Some(true));
    says(&mut guest, "FETCH 1 BODY[]", "\\Seen").await;
    guest.append("Shared/user1@example.test/Team", MESSAGE).await;
    guest.ok("CREATE Shared/user1@example.test/Team/New").await;
    owner.fails("SETACL Team user3 l", "NO [UNAVAILABLE]").await;
}

#[tokio::test(start_paused = true)]
async fn the_store_enforces_rights_and_restrictions_for_every_protocol() {
    let (server, _, _) = team("lrswipkxte").await;
    let (store, accounts) = (&server.store.store, &server.store.accounts);
    let mail = store.account(&accounts[0]);
    server.deliver(MESSAGE).await;
    let inbox = mail.select(&MailboxName::inbox()).await.unwrap().unwrap();
    let team = mail
        .select(&MailboxName::parse("Team").unwrap())
        .await
        .unwrap()
        .unwrap();
    let guest = store
        .account_as(&accounts[1], Access::default())
        .acting_on(&accounts[0]);
    let is_hidden = |error| matches!(error, Some(StoreError::Refused(Refusal::NoSuchMailbox)));
    let is_denied = |error| matches!(error, Some(StoreError::Denied));
    let (private, guids) = (inbox.mailbox.guid, vec![inbox.messages[0].guid]);
    assert!(is_hidden(guest.messages(private, Uid(0), 9).await.err()));
    assert!(is_hidden(guest.changes(private, ModSeq(0), 9).await.err()));
    assert!(is_hidden(
        guest.copy(private, team.mailbox.guid, guids.clone()).await.err()
    ));
    assert!(guest.message_by_guid(guids[0]).await.unwrap().is_none());
    assert!(guest.open_view(inbox.mailbox).await.unwrap().is_none());
    assert!(is_denied(guest.subscriptions().await.err()));
    assert!(is_denied(guest.records("sieve", "", None, 9).await.err()));
    assert!(is_denied(guest.change_records(Vec::new()).await.err()));
    assert!(is_denied(guest.set_quota(None).await.err()));
    assert!(is_denied(
        guest
            .share(
                &Grantee::Domain(guest.account().address.domain.clone()),
                None,
                Rights::ALL
            )
            .await
            .err()
    ));

    let (shared, guids) = (team.mailbox.guid, [team.messages[0].guid]);
    let (seen, deleted) = (Flags::system(Flags::SEEN), Flags::system(Flags::DELETED));
    // The owner's restrictions hold for others too.
    set_access(&server, &accounts[0], |access| access.no_delete = true).await;
    assert!(is_denied(guest.expunge(shared, &guids, false).await.err()));
    assert!(is_denied(
        guest.store_flags(shared, &guids, FlagChange::Add, &deleted).await.err()
    ));
    assert!(is_denied(guest.delete(&team.mailbox).await.err()));
    guest.store_flags(shared, &guids, FlagChange::Add, &seen).await.unwrap();
    set_access(&server, &accounts[1], |access| access.read_only = true).await;
    let read_only = Access {
        read_only: true,
        ..Access::default()
    };
    let message = server.store.ingest(MESSAGE).await;
    for mail in [guest, store.account_as(&accounts[0], read_only)] {
        assert!(is_denied(
            mail.store_flags(shared, &guids, FlagChange::Remove, &seen).await.err()
        ));
        assert!(is_denied(
            mail.append(shared, &message, Flags::default(), None).await.err()
        ));
        assert!(is_denied(
            mail.create(MailboxName::parse("Team/New").unwrap(), None).await.err()
        ));
        assert_eq!(mail.rights(shared).await.unwrap().to_string(), "lrp");
    }
}

#[tokio::test(start_paused = true)]
async fn an_account_shares_with_at_most_200_users() {
    let (server, mut owner, _) = team("lr").await;
    for number in 2..=201 {
        server.store.add_account(&format!("u{number}@example.test"), None).await;
        let answer = if number <= 200 { "OK" } else { "NO [LIMIT]" };
        owner.fails(&format!("SETACL Team u{number} lr"), answer).await;
    }
    owner.ok("CREATE Team/Child").await;
    assert_eq!(owner.ok("GETACL Team/Child").await.matches(" lr").count(), 201);
}

#[tokio::test(start_paused = true)]
async fn a_mailbox_that_cannot_inherit_is_private_or_not_created() {
    let (server, mut owner, mut guest) = team("lrk").await;
    server.store.set_available(GroupId::DIRECTORY, false);
    guest.fails(&at("CREATE ~Team/Guest"), "NO [UNAVAILABLE]").await;
    owner.ok("CREATE Team/Guest").await;
    guest.fails(&at("SELECT ~Team/Guest"), "NO [NONEXISTENT]").await;
}

#[tokio::test(start_paused = true)]
async fn entries_of_deleted_mailboxes_make_room_at_the_limit() {
    let (server, mut owner, _) = team("lr").await;
    let entries: Vec<_> = (0..1000)
        .map(|number| format!(r#""{number:032x}":"lrswipkxtea""#))
        .collect();
    write_share(&server, format!(r#"{{"mailboxes":{{{}}}}}"#, entries.join(","))).await;
    owner.ok("SETACL Sent user2 lr").await;
    let shares = server
        .store
        .store
        .account(&server.store.accounts[0])
        .shares()
        .await
        .unwrap();
    assert_eq!(shares[0].1.mailboxes().count(), 1);
}
