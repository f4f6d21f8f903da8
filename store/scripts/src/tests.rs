//! Scripts from their storage to the mailboxes and the relay, on one mail store with its queue worker.

mod access;
mod delivery;
mod look_ups;
mod problems;
mod replies;
mod storage;

use std::sync::Arc;
use std::time::Duration;

use core_types::{Address, GroupId, MailboxName, NodeId};
use directory::Account;
use groupware::Groupware;
use mailstore::testing::TestStore;
use mailstore::{Decision, DeliverTo, Delivered, EnvelopeFrom, StoreError};
use platform::InlinePool;
use queue::testing::FakeRelay;
use state::rows::QueueEntry;

use crate::{GlobalScripts, Scripts, SievePlanner};

const REQUIRE: &str = r#"require ["fileinto", "mailbox", "special-use", "imap4flags", "vacation", "reject", "ereject", "copy",
    "body", "editheader", "include", "duplicate", "enotify", "spamtestplus", "virustest", "relational",
    "comparator-i;ascii-numeric"];"#;
const SENDER: &str = "ann@outside.test";
const MESSAGE: &str = "From: ann@outside.test\r\nTo: user1@example.test\r\nSubject: hello\r\nMessage-ID: <1@outside.test>\r\n\r\nsome text\r\n";

struct Rig {
    test: TestStore,
    groupware: Groupware,
    relay: Arc<FakeRelay>,
}

impl Rig {
    async fn new(users: u32) -> Self {
        let test = TestStore::new(users).await;
        let groupware = Groupware::new(test.store.clone(), Arc::new(InlinePool));
        let planner = SievePlanner::new(Arc::new(InlinePool), &groupware, "mx.example.test", |_, _, _| {
            Box::pin(async { Ok(false) })
        });
        test.store.set_planner(Arc::new(planner));
        let relay = Arc::new(FakeRelay::taking());
        Self { test, groupware, relay }
    }

    /// With one user, who has this script.
    async fn with(script: &str) -> Self {
        let rig = Self::new(1).await;
        rig.set(1, script).await;
        rig
    }

    fn user(&self, number: usize) -> &Account {
        &self.test.accounts[number - 1]
    }

    fn scripts(&self, user: usize) -> Scripts {
        Scripts::new(self.test.store.account(self.user(user)), Arc::new(InlinePool))
    }

    fn global(&self, of_domain: bool) -> GlobalScripts {
        let domain = of_domain.then(|| self.user(1).address.domain.clone());
        GlobalScripts::new(self.test.store.clone(), domain, Arc::new(InlinePool))
    }

    async fn set(&self, user: usize, script: &str) {
        let scripts = self.scripts(user);
        scripts
            .put("main", format!("{REQUIRE}{script}").as_bytes())
            .await
            .unwrap();
        scripts.activate(Some("main")).await.unwrap();
    }

    async fn try_send(&self, from: &EnvelopeFrom, text: &str, enforce_quota: bool) -> Result<Delivered, StoreError> {
        let to = DeliverTo {
            address: self.user(1).address.clone(),
            accounts: vec![self.user(1).clone()],
            foreign: Vec::new(),
            notify: 0,
            original: None,
        };
        let message = self.test.ingest(text.as_bytes()).await;
        self.test
            .store
            .deliver(&message, from, &[to], enforce_quota)
            .await
            .remove(0)
    }

    /// Sends a message to user 1.
    async fn send(&self, text: &str) -> Delivered {
        self.try_send(&from(SENDER), text, false).await.unwrap()
    }

    async fn send_filtered(&self, decision: Decision, text: &str) {
        let mut from = from(SENDER);
        from.decisions = Arc::new([(self.user(1).id, decision)].into());
        self.try_send(&from, text, false).await.unwrap();
    }

    /// Runs the queue worker for five minutes.
    async fn work(&self) {
        let worker = queue::Worker {
            store: self.test.store.clone(),
            node: NodeId(1),
            hostname: "mx.example.test".into(),
            leads: Arc::new(|_| true),
            relay: Arc::<FakeRelay>::clone(&self.relay),
            counters: Arc::default(),
            relay_time: core_types::limits::RELAY_ATTEMPT_TIME,
        };
        let time = async {
            for _ in 0..60 {
                self.test.clock.advance(5000);
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
        };
        tokio::select! {
            biased;
            () = time => {}
            _ = queue::run(worker, listener::Shutdown::never()) => panic!("the worker stopped"),
        }
    }

    async fn entries(&self) -> Vec<(GroupId, QueueEntry)> {
        let mut all = Vec::new();
        for group in (1..=4).map(GroupId) {
            let groups = self.test.store.groups();
            let entries = groups.query(group, |view| state::mailbox::Reader::new(view).queue(None, 9999));
            all.extend(entries.await.unwrap().into_iter().map(|entry| (group, entry)));
        }
        all
    }

    /// The mailbox of each of a user's messages.
    async fn filed(&self, user: usize) -> Vec<String> {
        let mailboxes = self.test.store.account(self.user(user)).mailboxes().await.unwrap();
        let names = mailboxes
            .iter()
            .flat_map(|row| (0..row.message_count).map(|_| row.name.as_str().to_owned()));
        names.collect()
    }

    /// The flags and the text of the last message in a mailbox of user 1.
    async fn last(&self, mailbox: &str) -> (u8, String) {
        let mail = self.test.store.account(self.user(1));
        let selected = mail.select(&MailboxName::parse(mailbox).unwrap()).await.unwrap();
        let row = selected.unwrap().messages.pop().unwrap();
        let bytes = mail.open(&row).await.unwrap();
        let text = bytes.read_all(0..bytes.size()).await.unwrap();
        (row.flags.system, String::from_utf8(text).unwrap())
    }

    /// The recipient and the text of each message that has left.
    fn relayed(&self) -> Vec<(String, String)> {
        let each = self.relay.taken().into_iter().map(|taken| {
            let to = taken.envelope.recipients[0].address.to_string();
            (to, String::from_utf8(taken.bytes).unwrap())
        });
        let mut all: Vec<_> = each.collect();
        all.sort();
        all
    }

    fn relayed_to(&self) -> Vec<String> {
        self.relayed().into_iter().map(|(to, _)| to).collect()
    }
}

fn from(sender: &str) -> EnvelopeFrom {
    EnvelopeFrom {
        reverse_path: Address::parse(sender).ok(),
        ..EnvelopeFrom::default()
    }
}
