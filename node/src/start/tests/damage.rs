//! What `check` and the status say about damaged and lost message files, and how lost messages are given up.

use admin::Node as _;
use admin_api::lost::{ConfirmRollback, GiveUp, GivenUp, LostKind};
use admin_api::{Agreement, CheckRequest};
use core_types::{AccountId, Address, BlobId, Domain, MailboxName};
use directory::Account;
use directory::rollbacks::{self, RolledBack};
use mailstore::{DeliverTo, EnvelopeFrom};
use state::rows::{Credential, MessageRow};
use state::{DirectoryOp, MailboxOp, Outcome};

use super::health::{founder, messages, reports};
use super::*;

/// A single node with one account, whose INBOX has three messages in files.
struct Server {
    disk: FaultyDisk,
    node: Node,
    account: Account,
}

impl Server {
    async fn start() -> Self {
        let disk = FaultyDisk::new();
        let node = founder(&disk, &Arc::default()).await;
        let account = add_account(&node.store()).await;
        let server = Self { disk, node, account };
        for number in 1..=3 {
            server.deliver(number).await;
        }
        server.node.store().blobs().flush().await.unwrap();
        assert_eq!(server.check(true).await.problems, [""; 0]);
        server
    }

    async fn deliver(&self, number: u32) {
        let store = self.node.store();
        let mut ingest = store.ingest();
        let text = format!("Subject: {number}\r\n\r\nThe body of message {number}.\r\n");
        ingest.write(text.as_bytes()).await.unwrap();
        let message = store.finish_ingest(ingest).await.unwrap();
        let to = DeliverTo {
            address: self.account.address.clone(),
            accounts: vec![self.account.clone()],
            foreign: Vec::new(),
            notify: 0,
            original: None,
        };
        let results = store.deliver(&message, &EnvelopeFrom::default(), &[to], false).await;
        assert!(matches!(results.as_slice(), [Ok(_)]), "{results:?}");
    }

    async fn inbox(&self) -> Vec<MessageRow> {
        let mail = self.node.store().account(&self.account);
        mail.sync().await.unwrap();
        mail.select(&MailboxName::inbox()).await.unwrap().unwrap().messages
    }

    fn path(&self, blob: BlobId) -> String {
        let name = format!("{blob}.eml");
        self.disk.paths().into_iter().find(|path| path.contains(&name)).unwrap()
    }

    async fn check(&self, verify: bool) -> Agreement {
        let mut request = CheckRequest {
            verify,
            ..CheckRequest::default()
        };
        loop {
            let step = self.node.backend.check_step(request.clone()).await.unwrap();
            if step.progress.is_none() {
                return step.agreement;
            }
            request.resume = step.resume;
        }
    }

    async fn give_up(&self, blobs: &[BlobId]) -> GivenUp {
        let request = GiveUp {
            group: self.account.group.0,
            blobs: blobs.iter().map(ToString::to_string).collect(),
        };
        self.node.backend.give_up_messages(request).await.unwrap()
    }
}

async fn add_account(store: &MailStore) -> Account {
    let directory = store.directory();
    let domain = Domain::parse("example.test").unwrap();
    directory.propose(DirectoryOp::AddDomain { domain }).await.unwrap();

    let id = AccountId([1; 16]);
    let address = Address::parse("ann@example.test").unwrap();
    let add = DirectoryOp::AddAccount {
        account: id,
        address: address.clone(),
        group: None,
        credential: Credential::Password(String::new()),
        quota_bytes: None,
    };
    let Outcome::AccountAdded { group } = directory.propose(add).await.unwrap() else {
        panic!("the account is not added")
    };
    let account = Account { id, address, group };
    store.create_account_mail(&account, None).await.unwrap();
    directory
        .propose(DirectoryOp::ActivateAccount { account: id })
        .await
        .unwrap();
    account
}

fn lost_names(agreement: &Agreement) -> Vec<String> {
    agreement.lost.iter().map(ToString::to_string).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_reported_until_its_latest_state_is_confirmed() {
    let server = Server::start().await;
    let store = server.node.store();
    let directory = store.directory();
    let site = directory.query(|reader| reader.sites()).await.unwrap()[0].site;
    for until in [60_000, 120_000] {
        let rollback = RolledBack {
            since: Some(until - 60_000),
            until,
            groups: [server.account.group.0].into(),
        };
        rollbacks::record(directory, site, rollback).await.unwrap();
    }
    let text = "between 1970-01-01 00:00:00 UTC and 1970-01-01 00:02:00 UTC may be lost, for ann@example.test.";
    reports(&server.node, "MAIL_ROLLED_BACK", text).await;

    let seen = |until| ConfirmRollback {
        id: site.0.to_string(),
        until,
    };
    assert!(!rollbacks::confirm(directory, seen(60_000)).await.unwrap());
    assert!(rollbacks::confirm(directory, seen(120_000)).await.unwrap());
    assert!(rollbacks::list(directory, 1).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_messages_are_named_and_only_those_are_given_up() {
    let server = Server::start().await;
    let inbox = server.inbox().await;
    let mail = server.node.store().account(&server.account);
    let expunge = MailboxOp::Expunge {
        account: server.account.id,
        mailbox: mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap().guid,
        messages: vec![inbox[2].guid],
        only_deleted: false,
    };
    server
        .node
        .store()
        .propose(server.account.group, expunge)
        .await
        .unwrap();
    for message in &inbox[1..] {
        server.disk.remove(&server.path(message.blob)).unwrap();
    }

    let agreement = server.check(false).await;
    assert!(!agreement.agree && agreement.replicated, "{agreement:?}");
    let live = format!("ann@example.test, INBOX, UID {}", inbox[1].uid.0);
    let deleted = format!("ann@example.test, INBOX, UID {} (deleted)", inbox[2].uid.0);
    assert_eq!(lost_names(&agreement), [live.clone(), deleted]);
    assert_eq!(agreement.lost[1].kind, LostKind::Deleted);
    assert_eq!(server.node.backend.lost_messages().await.unwrap(), agreement.lost);
    reports(&server.node, "MESSAGES_LOST", &live).await;

    let blobs: Vec<BlobId> = inbox.iter().map(|message| message.blob).collect();
    let given_up = server.give_up(&blobs).await;
    assert_eq!((given_up.messages, given_up.found), (2, 1));
    assert_eq!(server.inbox().await, inbox[..1]);
    assert_eq!(server.check(false).await.problems, [""; 0]);
    assert_eq!(messages(&server.node, "MESSAGES_LOST").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_message_whose_file_is_put_back_is_not_given_up() {
    let server = Server::start().await;
    let inbox = server.inbox().await;
    let path = server.path(inbox[0].blob);
    server.disk.rename(&path, "elsewhere").unwrap();
    assert_eq!(server.check(false).await.lost.len(), 1);

    server.disk.rename("elsewhere", &path).unwrap();

    assert_eq!(server.give_up(&[inbox[0].blob]).await.messages, 0);
    assert_eq!(server.inbox().await, inbox);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_an_empty_file_and_with_verify_a_flipped_bit() {
    let server = Server::start().await;
    let inbox = server.inbox().await;
    let name = |message: &MessageRow| format!("ann@example.test, INBOX, UID {}", message.uid.0);
    let empty = server.disk.open(&server.path(inbox[0].blob), OpenMode::Write).unwrap();
    empty.set_len(0).unwrap();
    server.disk.flip_bit(&server.path(inbox[1].blob), 20, 3);

    let plain = server.check(false).await;
    assert!(
        plain.problems[0].starts_with("node 1: 1 corrupt message files"),
        "{plain:?}"
    );
    assert_eq!(lost_names(&plain), [name(&inbox[0])]);

    let verified = server.check(true).await;
    assert!(
        verified.problems[0].starts_with("node 1: 1 corrupt message files"),
        "{verified:?}"
    );
    assert_eq!(lost_names(&verified), [name(&inbox[0]), name(&inbox[1])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_goes_on_after_its_folders_have_vanished() {
    let server = Server::start().await;
    let inbox = server.inbox().await;
    for folder in ["blobs", "tmp", "quarantine", "manifest", "spool"] {
        server.disk.remove_dir_all(folder).unwrap();
    }

    // The same bytes again, so that their directory is one that the store has used.
    server.deliver(1).await;
    server.node.store().blobs().flush().await.unwrap();

    assert!(server.path(inbox[0].blob).starts_with("blobs/"));
    let has_manifest = async {
        let manifest = open(&server.disk).await;
        // Each message of the INBOX has a line, also those from before.
        loop {
            let lines = format!("{:?}", manifest.last_lines(server.account.group).await.unwrap());
            if inbox.iter().all(|message| lines.contains(&message.blob.to_string())) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(2 * TIMEOUT, has_manifest).await.unwrap();
}
