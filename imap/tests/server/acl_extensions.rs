//! MULTISEARCH, MULTIAPPEND, CATENATE, REPLACE, URLAUTH, METADATA and NOTIFY on another user's mailboxes.

use std::time::Duration;

use state::DirectoryOp;
use tokio::time::{sleep, timeout};

use crate::acl::{REVOKED, at, count, login, says, set_access, team};
use crate::multisearch::found;
use crate::urlauth::fetch;

/// The message in `Team`, as the guest names it.
const URL: &str = "/Other%20Users/user1%40example.test/Team/;UID=1";

#[tokio::test(start_paused = true)]
async fn esearch_covers_only_the_shared_mailboxes_that_the_user_may_read() {
    let (_server, mut owner, mut guest) = team("lr").await;
    owner.append("INBOX", b"Subject: s\r\n\r\n").await;
    guest.append("INBOX", b"Subject: s\r\n\r\n").await;
    let hit = "Other Users/user1@example.test/Team ALL 1";
    let subtree = "ESEARCH IN (subtree \"Other Users\") SUBJECT s";
    let named =
        at("ESEARCH IN (mailboxes ~Team mailboxes ~INBOX mailboxes \"Other Users/user1@example.test\") BODY body");
    assert_eq!(found(&mut guest, "ESEARCH IN (personal) ALL").await, "INBOX ALL 1");
    for (rights, in_subtree, by_name) in [("l", "", ""), ("r", "", hit), ("\"\"", "", ""), ("lr", hit, hit)] {
        owner.ok(&format!("SETACL Team user2 {rights}")).await;
        assert_eq!(found(&mut guest, subtree).await, in_subtree, "{rights}");
        assert_eq!(found(&mut guest, &named).await, by_name, "{rights}");
    }
    guest.ok(&at("SELECT ~Team")).await;
    let both = found(&mut guest, "ESEARCH IN (selected personal) SUBJECT s").await;
    assert_eq!(both, format!("INBOX ALL 1; {hit}"));
}

#[tokio::test(start_paused = true)]
async fn multiappend_needs_the_right_to_insert_until_its_end() {
    let (server, mut owner, mut guest) = team("lr").await;
    let two = at("APPEND ~Team (\\Seen \\Flagged) {3+}\r\none (\\Deleted) {3+}\r\ntwo");
    guest.fails(&two, "NO [NOPERM]").await;
    guest.fails(&two.replace("Team", "Sent"), "NO [TRYCREATE]").await;

    owner.ok("SETACL Team user2 lrsi").await;
    says(&mut guest, &two, " 2:3]").await;
    owner.ok("EXAMINE Team").await;
    says(&mut owner, "SEARCH SEEN", "* SEARCH 2\n").await;
    says(&mut owner, "SEARCH OR FLAGGED DELETED", "* SEARCH\n").await;

    guest.send(at("x APPEND ~Team {1+}\r\n1 {1}\r\n")).await;
    guest.until("+ ").await;
    owner.ok("SETACL Team user2 -i").await;
    guest.send("2\r\n").await;
    assert!(guest.line().await.starts_with("x NO [NOPERM]"));

    owner.ok("SETACL Team user2 +i").await;
    let mail = server.store.store.account(&server.store.accounts[0]);
    mail.set_quota(Some(1)).await.unwrap();
    guest.fails(&two, "NO [OVERQUOTA]").await;
    count(&mut owner, "Team", 3).await;
}

#[tokio::test(start_paused = true)]
async fn catenate_reads_and_writes_shared_mailboxes_by_their_rights() {
    let (_server, mut owner, mut guest) = team("li").await;
    owner.append("Sent", b"private").await;
    let copy = |target: &str, url: &str| at(&format!("APPEND {target} CATENATE (URL \"{url}\" TEXT {{1+}}\r\n!)"));
    guest.fails(&copy("INBOX", URL), "NO [BADURL").await;
    guest.append("INBOX", b"mine").await;
    guest.ok(&copy("~Team", "/INBOX/;UID=1")).await;

    owner.ok("SETACL Team user2 lr").await;
    guest.fails(&copy("~Team", URL), "NO [NOPERM]").await;
    for url in [URL.replace("Team", "Sent"), URL.replace("/Team", "")] {
        guest.fails(&copy("INBOX", &url), "NO [BADURL").await;
    }
    guest.ok(&copy("INBOX", &format!("{URL}/;SECTION=TEXT"))).await;
    guest.ok(&at("SELECT ~Team")).await;
    guest.ok(&copy("INBOX", "/;UID=2")).await;
    guest.ok("SELECT INBOX").await;
    says(&mut guest, "FETCH 2 BODY.PEEK[]", "{7}\nbody\n!)").await;
    says(&mut guest, "FETCH 3 BODY.PEEK[]", "{6}\nmine!!)").await;
}

#[tokio::test(start_paused = true)]
async fn replace_needs_the_rights_to_insert_delete_and_expunge() {
    let (server, mut owner, mut guest) = team("lr").await;
    let replace = |target: &str| at(&format!("REPLACE 1 {target} {{3+}}\r\nnew"));
    for rights in ["lrit", "lrie", "lrte"] {
        owner.ok(&format!("SETACL Team user2 {rights}")).await;
        guest.ok(&at("SELECT ~Team")).await;
        guest.fails(&replace("~Team"), "NO [NOPERM]").await;
    }
    owner.ok("SETACL Team user2 lrite").await;
    guest.ok(&at("SELECT ~Team")).await;
    guest.fails(&replace("INBOX"), "NO [CANNOT]").await;
    guest.fails(&replace("~Sent"), "NO [TRYCREATE]").await;
    let account = &server.store.accounts[0];
    set_access(&server, account, |access| access.no_delete = true).await;
    guest.fails(&replace("~Team"), "NO [NOPERM]").await;
    set_access(&server, account, |access| access.no_delete = false).await;

    assert!(guest.ok(&replace("~Team")).await.contains("* 1 EXPUNGE"));
    count(&mut owner, "Team", 1).await;
    says(&mut guest, "UID FETCH 2 BODY.PEEK[]", "{3}\nnew)").await;
}

#[tokio::test(start_paused = true)]
async fn a_url_of_a_shared_message_lasts_while_its_issuer_may_read() {
    let (server, mut owner, mut guest) = team("l").await;
    let mut third = login(&server, "user3@example.test").await;
    let generate = format!("GENURLAUTH \"imap://user2%40example.test@localhost{URL};URLAUTH=authuser\" INTERNAL");
    guest.fails(&generate, "BAD").await;
    owner.ok("SETACL Team user2 lr").await;
    guest.fails(&generate.replace("Team", "Sent"), "BAD").await;
    let answer = guest.ok(&generate).await;
    let url = answer.split('"').nth(1).unwrap();
    for (rights, expected) in [("l", None), ("\"\"", None), ("lr", Some("Subject: s"))] {
        owner.ok(&format!("SETACL Team user2 {rights}")).await;
        assert_eq!(fetch(&mut third, url).await.as_deref(), expected, "{rights}");
    }
    guest.fails(&at("RESETKEY ~Sent"), "NO [NONEXISTENT]").await;
    guest.ok(&at("RESETKEY ~Team")).await;
    assert_eq!(fetch(&mut third, url).await, None);
}

async fn metadata_count(mail: &mailstore::AccountMail) -> usize {
    mail.records("metadata", "", None, 99).await.unwrap().records.len()
}

#[tokio::test(start_paused = true)]
async fn a_readers_metadata_is_limited_and_takes_none_of_the_owners_quota() {
    let (server, mut owner, mut guest) = team("lr").await;
    let set = |mailbox: &str, number: usize| {
        at(&format!(
            "SETMETADATA {mailbox} (/private/n{number} \"{}\")",
            "x".repeat(1000)
        ))
    };
    for number in 0..80 {
        owner.ok(&set("Team", number)).await;
    }
    let mail = server.store.store.account(&server.store.accounts[0]);
    let before = mail.quota().await.unwrap().used_bytes;
    for number in 0..76 {
        guest.ok(&set("~Team", number)).await;
    }
    assert_eq!(mail.quota().await.unwrap().used_bytes, before);
    guest.fails(&set("~Team", 76), "NO [METADATA TOOMANY]").await;
}

#[tokio::test(start_paused = true)]
async fn private_metadata_goes_with_the_last_right() {
    let (server, mut owner, mut guest) = team("lr").await;
    let mail = server.store.store.account(&server.store.accounts[0]);
    owner.ok("SETACL INBOX user2 lr").await;
    owner
        .ok("SETMETADATA Team (/private/comment \"own\" /shared/comment \"all\")")
        .await;
    guest.ok(&at("SETMETADATA ~INBOX (/private/comment \"kept\")")).await;
    let before = metadata_count(&mail).await;
    guest.ok(&at("SETMETADATA ~Team (/private/comment \"guest\")")).await;
    owner.ok("SETACL Team anyone l").await;
    owner.ok("DELETEACL Team user2").await;
    assert!(metadata_count(&mail).await > before);
    owner.ok("DELETEACL Team anyone").await;
    assert_eq!(metadata_count(&mail).await, before);
    says(&mut guest, "GETMETADATA ~INBOX /private/comment", "\"kept\"").await;
}

#[tokio::test(start_paused = true)]
async fn the_sweep_takes_private_metadata_of_removed_but_not_of_disabled_users() {
    let (server, _owner, mut guest) = team("lr").await;
    let (store, accounts) = (&server.store.store, &server.store.accounts);
    let mail = store.account(&accounts[0]);
    let before = metadata_count(&mail).await;
    guest.ok(&at("SETMETADATA ~Team (/private/comment \"guest\")")).await;
    for account in accounts {
        set_access(&server, account, |access| access.disabled = true).await;
    }
    store.sweep_metadata(&[accounts[0].group]).await.unwrap();
    assert!(metadata_count(&mail).await > before);
    let account = accounts[1].id;
    server.store.directory_op(DirectoryOp::RemoveAccount { account }).await;
    store.sweep_metadata(&[accounts[0].group]).await.unwrap();
    assert_eq!(metadata_count(&mail).await, before);
}

#[tokio::test(start_paused = true)]
async fn no_private_metadata_is_stored_in_a_read_only_account() {
    let (server, _owner, mut guest) = team("lr").await;
    let set = |value: &str| at(&format!("SETMETADATA ~Team (/private/comment \"{value}\")"));
    guest.ok(&set("before")).await;
    set_access(&server, &server.store.accounts[0], |access| access.read_only = true).await;
    guest.fails(&set("after"), "NO [NOPERM]").await;
    says(&mut guest, "GETMETADATA ~Team /private/comment", "\"before\"").await;
}

#[tokio::test(start_paused = true)]
async fn losing_the_share_ends_a_session_that_waits_for_notifications() {
    for is_idle in [false, true] {
        let (_server, mut owner, mut guest) = team("lr").await;
        guest.ok(&at("SELECT ~Team")).await;
        guest.ok("NOTIFY SET (selected (MessageNew MessageExpunge))").await;
        if is_idle {
            guest.send("i IDLE\r\n").await;
            guest.until("+ ").await;
        }
        sleep(Duration::from_secs(10)).await;
        owner.ok("SETACL Team user2 l").await;
        let last = timeout(Duration::from_secs(4), guest.rest()).await.unwrap();
        assert_eq!(last, REVOKED, "{is_idle}");
    }
}

#[tokio::test(start_paused = true)]
async fn uids_are_not_reported_to_a_user_who_may_add_but_not_read() {
    let (_server, mut owner, mut guest) = team("li").await;
    guest.append("INBOX", b"mine").await;
    guest.ok("SELECT INBOX").await;
    for (rights, is_reported) in [("li", false), ("lri", true)] {
        owner.ok(&format!("SETACL Team user2 {rights}")).await;
        for (command, code) in [("APPEND ~Team {1+}\r\nx", "APPENDUID"), ("COPY 1 ~Team", "COPYUID")] {
            let answer = guest.ok(&at(command)).await;
            assert_eq!(answer.contains(code), is_reported, "{answer}");
        }
    }
    count(&mut owner, "Team", 5).await;
}
