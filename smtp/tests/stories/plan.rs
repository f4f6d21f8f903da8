//! Delivery plans, from a session through the queue and the spool to the mailboxes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use blobstore::{BlobConfig, BlobStore, Fetcher, Replicator};
use bytes::Bytes;
use core_types::{AccountId, Address, Entropy, Flags, GroupId, Keyword, MailboxName, NodeId};
use directory::{Account, OpIds};
use listener::Shutdown;
use mailstore::testing::TestStore;
use mailstore::{
    Decision, DeliverTo, DeliveryPlan, EnvelopeFrom, Filing, HeaderEdit, MailStore, PlanRequest, Planner, Spool,
    Verdict,
};
use parking_lot::Mutex;
use platform::{InlinePool, SeededEntropy};
use queue::testing::FakeRelay;
use smtp::Role;
use state::command::QueueAction;
use state::mailbox::Reader;
use state::rows::{QueueEntry, SpecialUse};
use state::{DirectoryOp, MailboxOp};
use transport::{CallError, Class, Rpc, ServiceId};

use super::support::{Setup, inbox, without_trace};

const GROUPS: [GroupId; 4] = [GroupId(1), GroupId(2), GroupId(3), GroupId(4)];
const TEXT: &str = "Subject: x\r\nX-Tag: one\r\nx-tag: two\r\n\r\nX-Tag: body";
const USER1: &str = "user1@example.test";
const USER2: &str = "user2@example.test";

/// Gives each account the verdict that the test has set, and records the notes of each call.
#[derive(Default)]
struct TestPlanner {
    verdicts: Mutex<BTreeMap<AccountId, Verdict>>,
    notes: Mutex<Vec<Option<String>>>,
    decisions: Mutex<Vec<Decision>>,
}

#[async_trait]
impl Planner for TestPlanner {
    async fn plan(&self, _: &MailStore, request: PlanRequest<'_>) -> Verdict {
        self.notes.lock().push(request.notes.map(str::to_owned));
        self.decisions.lock().push(request.decision.clone());
        let verdict = self.verdicts.lock().get(&request.account.id).cloned();
        verdict.unwrap_or_else(|| Verdict::Ready(DeliveryPlan::default()))
    }
}

struct Rig {
    test: TestStore,
    planner: Arc<TestPlanner>,
    relay: Arc<FakeRelay>,
}

impl Rig {
    async fn new(users: u32) -> Self {
        let (test, planner) = (TestStore::new(users).await, Arc::new(TestPlanner::default()));
        test.store.set_planner(planner.clone());
        let relay = Arc::new(FakeRelay::taking());
        Self { test, planner, relay }
    }

    fn user(&self, number: usize) -> &Account {
        &self.test.accounts[number - 1]
    }

    fn plan(&self, user: usize, plan: DeliveryPlan) {
        let mut verdicts = self.planner.verdicts.lock();
        verdicts.insert(self.user(user).id, Verdict::Ready(plan));
    }

    fn defer(&self, user: usize, notes: &str) {
        let mut verdicts = self.planner.verdicts.lock();
        let notes = notes.to_owned();
        verdicts.insert(self.user(user).id, Verdict::Deferred { notes });
    }

    async fn send(&self, to: &[&str], text: &str, expected: &str) {
        let mut client = Setup::new(&self.test, Role::Relay).greeted().await;
        let reply = client.message("a@b.example", to, text).await;
        assert!(reply.starts_with(expected), "{reply}");
    }

    /// Runs the queue worker and the spool for ten minutes.
    async fn work(&self) {
        let worker = queue::Worker {
            store: self.test.store.clone(),
            node: NodeId(1),
            hostname: "mx.example.test".into(),
            leads: Arc::new(|_| true),
            relay: self.relay.clone(),
            counters: Arc::default(),
            relay_time: core_types::limits::RELAY_ATTEMPT_TIME,
        };
        let time = async {
            for _ in 0..120 {
                self.test.clock.advance(5000);
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
        };
        tokio::select! {
            biased;
            () = time => {}
            _ = queue::run(worker, Shutdown::never()) => panic!("the worker stopped"),
            () = self.test.store.run_spool() => panic!("the spool stopped"),
        }
    }

    /// The mailbox of each of a user's messages, by name.
    async fn filed(&self, user: usize) -> Vec<String> {
        let mailboxes = self.test.store.account(self.user(user)).mailboxes().await.unwrap();
        let names = mailboxes
            .iter()
            .map(|row| vec![row.name.as_str().to_owned(); row.message_count as usize]);
        names.flatten().collect()
    }

    async fn flags(&self, user: usize, mailbox: &str) -> Flags {
        let mail = self.test.store.account(self.user(user));
        let selected = mail.select(&name(mailbox)).await.unwrap().unwrap();
        selected.messages[0].flags.clone()
    }

    async fn entries(&self) -> Vec<(GroupId, QueueEntry)> {
        let mut all = Vec::new();
        for group in GROUPS {
            let groups = self.test.store.groups();
            let entries = groups.query(group, |view| Reader::new(view).queue(None, 9999)).await;
            all.extend(entries.unwrap().into_iter().map(|entry| (group, entry)));
        }
        all
    }

    /// Makes an attempt at an entry for user 1 as a node that dies before it commits the result.
    async fn attempt_and_die(&self, (group, entry): &(GroupId, QueueEntry)) {
        let attempt = self.test.store.run_queued_plan(*group, entry, self.user(1));
        attempt.await.unwrap();
    }

    fn relayed_to(&self) -> Vec<String> {
        let recipients = self
            .relay
            .taken()
            .into_iter()
            .flat_map(|taken| taken.envelope.recipients);
        let mut addresses: Vec<_> = recipients.map(|recipient| recipient.address.to_string()).collect();
        addresses.sort();
        addresses
    }

    /// Cuts the power, and starts a mail store without a planner on what the disk has kept.
    async fn restart(&mut self) {
        let test = &mut self.test;
        test.disk.crash_strictly();
        let (disk, pool) = (Arc::new(test.disk.clone()), Arc::new(InlinePool));
        let entropy: Arc<dyn Entropy> = Arc::new(SeededEntropy::new(8));
        let blobs = BlobStore::open(BlobConfig::default(), disk.clone(), pool.clone(), entropy.clone());
        let blobs = blobs.await.unwrap();
        let rpc: Arc<dyn Rpc> = Arc::new(NoPeers);
        test.store = MailStore::new(mailstore::Dependencies {
            groups: test.groups.clone(),
            directory: test.store.directory().clone(),
            replicator: Replicator::new(blobs.clone(), rpc.clone(), entropy.as_ref()),
            fetcher: Fetcher::new(blobs.clone(), rpc.clone()),
            blobs,
            spool: Spool::open(disk, pool).await.unwrap(),
            rpc,
            clock: test.clock.clone(),
            op_ids: OpIds::new(NodeId(1), entropy.as_ref()),
            entropy,
        });
        for group in GROUPS {
            let store = test.store.clone();
            tokio::spawn(async move { store.follow(group).await });
        }
    }

    fn set_all_available(&self, available: bool) {
        for group in GROUPS {
            self.test.set_available(group, available);
        }
    }
}

struct NoPeers;

#[async_trait]
impl Rpc for NoPeers {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(&self, to: NodeId, _: Class, _: ServiceId, _: Bytes, _: Duration) -> Result<Bytes, CallError> {
        Err(CallError::Unreachable(to))
    }

    fn is_reachable(&self, to: NodeId) -> bool {
        to == self.node()
    }
}

fn name(text: &str) -> MailboxName {
    MailboxName::parse(text).unwrap()
}

fn filing(mailbox: &str) -> Filing {
    Filing {
        name: name(mailbox),
        ..Filing::default()
    }
}

fn plan(mailboxes: &[&str], redirects: &[&str]) -> DeliveryPlan {
    DeliveryPlan {
        copies: mailboxes.iter().map(|mailbox| filing(mailbox)).collect(),
        redirects: redirects.iter().map(|to| Address::parse(to).unwrap()).collect(),
        ..DeliveryPlan::discard()
    }
}

fn held(mailbox: &str) -> DeliveryPlan {
    DeliveryPlan {
        hold: Some("spam".to_owned()),
        ..plan(&[mailbox], &[])
    }
}

fn prepend(name: &str, value: &str) -> HeaderEdit {
    HeaderEdit::Prepend {
        name: name.to_owned(),
        value: value.to_owned(),
    }
}

fn keywords(range: std::ops::Range<u32>) -> Flags {
    let keywords = range.map(|number| Keyword::parse(&format!("k{number}")).unwrap());
    Flags {
        system: Flags::SEEN,
        keywords: keywords.collect(),
    }
}

#[tokio::test(start_paused = true)]
async fn each_recipient_gets_its_own_plan_without_the_queue() {
    let rig = Rig::new(4).await;
    let copies = vec![
        Filing {
            special_use: Some(SpecialUse::Junk),
            flags: keywords(0..1),
            ..filing("Trash")
        },
        Filing {
            create: true,
            ..filing("Lists/Rust")
        },
        filing("Junk"),
    ];
    rig.plan(
        1,
        DeliveryPlan {
            copies,
            ..plan(&[], &[])
        },
    );
    rig.plan(2, DeliveryPlan::discard());
    rig.plan(3, plan(&["Missing", "Archive", "Missing too", "INBOX"], &[]));
    let to = [
        USER1,
        USER2,
        "user3@example.test",
        "user4@example.test",
        "user1+again@example.test",
    ];
    rig.send(&to, TEXT, "250 2.0.0 delivered").await;
    assert_eq!(rig.filed(1).await, ["Junk", "Lists/Rust"]);
    assert_eq!(rig.flags(1, "Junk").await, keywords(0..1));
    assert_eq!(rig.flags(1, "Lists/Rust").await, Flags::default());
    let subscribed = rig.test.store.account(rig.user(1)).subscriptions().await.unwrap();
    assert!(subscribed.contains(&name("Lists/Rust")));
    assert!(rig.filed(2).await.is_empty());
    assert_eq!(rig.filed(3).await, ["Archive", "INBOX"]);
    assert_eq!(rig.filed(4).await, ["INBOX"]);
    assert_eq!(rig.planner.notes.lock().len(), 4, "once for each account");
    assert!(rig.entries().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn submission_is_planned_too() {
    let rig = Rig::new(2).await;
    rig.plan(2, plan(&["Archive"], &[]));
    let mut client = Setup::new(&rig.test, Role::Submission).logged_in().await;
    assert!(client.message(USER1, &[USER2], TEXT).await.starts_with("250"));
    assert_eq!(rig.filed(2).await, ["Archive"]);
}

#[tokio::test(start_paused = true)]
async fn limits_cost_keywords_or_the_plan_but_never_the_message() {
    let rig = Rig::new(2).await;
    // Nine times 32 keywords are more than a mailbox takes.
    for round in 0..9 {
        let copies = vec![Filing {
            flags: keywords(round * 32..(round + 1) * 32),
            ..filing("Archive")
        }];
        rig.plan(
            1,
            DeliveryPlan {
                copies,
                ..plan(&[], &[])
            },
        );
        rig.send(&[USER1], TEXT, "250 2.0.0 delivered").await;
    }
    assert_eq!(rig.filed(1).await, ["Archive"; 9]);
    rig.plan(2, plan(&["Junk"; 101], &[]));
    rig.send(&[USER2], TEXT, "250 2.0.0 delivered").await;
    assert_eq!(rig.filed(2).await, ["INBOX"]);
}

#[tokio::test(start_paused = true)]
async fn header_edits_change_only_the_header_of_that_account() {
    let rig = Rig::new(2).await;
    let remove = |name: &str, index| HeaderEdit::Remove {
        name: name.to_owned(),
        index,
    };
    let header_edits = vec![
        remove("X-TAG", Some(1)),
        remove("subject", None),
        remove("Received", None),
        prepend("Not a name", "x"),
        prepend("X-Spam", "yes\r\n\r\nBcc: x"),
        HeaderEdit::Append {
            name: "Subject".to_owned(),
            value: "[spam] x".to_owned(),
        },
    ];
    rig.plan(
        1,
        DeliveryPlan {
            header_edits,
            ..DeliveryPlan::default()
        },
    );
    // Several frames.
    let text = format!("{TEXT}{}", format!("\r\n{}", "x".repeat(900)).repeat(2500));
    rig.send(&[USER1, USER2], &text, "250 2.0.0 delivered").await;
    let plain = inbox(&rig.test, rig.user(2)).await.remove(0);
    assert!(without_trace(&plain) == format!("{text}\r\n"));
    let expected = plain
        .replace(&format!("Delivered-To: {USER2}"), &format!("Delivered-To: {USER1}"))
        .replace("\r\nReceived:", "\r\nX-Spam: yes\r\n\tBcc: x\r\nReceived:")
        .replace("Subject: x\r\n", "")
        .replace("x-tag: two", "Subject: [spam] x");
    let edited = inbox(&rig.test, rig.user(1)).await.remove(0);
    assert!(edited == expected, "{}", &edited[..400]);
}

#[tokio::test(start_paused = true)]
async fn a_held_message_waits_for_its_release() {
    let rig = Rig::new(2).await;
    rig.plan(1, held("Junk"));
    rig.send(&[USER1, "user1+again@example.test", USER2], TEXT, "250").await;
    rig.work().await;
    assert!(rig.filed(1).await.is_empty());
    assert_eq!(rig.filed(2).await, ["INBOX"]);
    let [(group, entry)] = rig.entries().await.try_into().unwrap();
    assert_eq!(entry.held.as_deref(), Some("held by a filter: spam"));
    let release = MailboxOp::QueueControl {
        entry: entry.id,
        action: QueueAction::Release,
    };
    rig.test.store.propose(group, release).await.unwrap();
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["Junk"]);
    assert!(rig.entries().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_redirect_reaches_other_domains_and_the_plans_of_local_accounts() {
    let rig = Rig::new(2).await;
    let mut redirect = plan(&[], &["x@one.example", USER2, "x@one.example", "y@two.example"]);
    redirect.header_edits.push(prepend("X-Spam", "no"));
    rig.plan(1, redirect);
    rig.plan(2, plan(&["Archive"], &[]));
    rig.send(&[USER1], TEXT, "250 2.0.0 queued").await;
    rig.work().await;
    assert!(rig.filed(1).await.is_empty());
    assert_eq!(rig.filed(2).await, ["Archive"]);
    assert_eq!(rig.relayed_to(), ["x@one.example", "y@two.example"]);
    let taken = rig.relay.taken().remove(0);
    assert_eq!(taken.envelope.reverse_path.unwrap().to_string(), "a@b.example");
    let sent = String::from_utf8(taken.bytes).unwrap();
    let top = format!(
        "X-Everpost-Redirected-By: {}\r\nX-Spam: no\r\nDelivered-To: {USER1}\r\nReceived:",
        rig.user(1).id
    );
    assert!(sent.starts_with(&top), "{sent}");

    // The other domain sends it back.
    rig.send(&[USER1], sent.trim_end(), "250").await;
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["INBOX"]);
    assert_eq!(rig.relayed_to().len(), 2);
    assert!(rig.entries().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_redirect_that_loops_or_leads_nowhere_keeps_the_message() {
    let rig = Rig::new(3).await;
    rig.plan(1, plan(&[], &[USER2]));
    let mut back = plan(&[], &[USER1]);
    back.header_edits.push(HeaderEdit::Remove {
        name: "x-everpost-redirected-by".to_owned(),
        index: None,
    });
    rig.plan(2, back);
    rig.plan(3, plan(&[], &["nobody@example.test"]));
    rig.send(&[USER1, "user3@example.test"], TEXT, "250").await;
    rig.work().await;
    assert!(rig.filed(1).await.is_empty());
    assert_eq!(rig.filed(2).await, ["INBOX"]);
    assert_eq!(rig.filed(3).await, ["INBOX"]);
    assert!(rig.entries().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_plan_waits_in_the_queue_while_the_group_is_away() {
    let rig = Rig::new(1).await;
    rig.test.set_available(rig.user(1).group, false);
    rig.send(&[USER1], TEXT, "250 2.0.0 queued").await;
    let [(_, entry)] = rig.entries().await.try_into().unwrap();
    assert_eq!(
        (entry.level(), entry.to_row().unwrap()[0]),
        (1, 1),
        "the default plan is not stored"
    );

    let mut tagged = plan(&["INBOX", "Junk"], &[]);
    tagged.header_edits.push(prepend("X-Spam", "yes"));
    rig.plan(1, tagged);
    rig.send(&[USER1], TEXT, "250 2.0.0 queued").await;
    rig.plan(1, DeliveryPlan::discard());
    rig.work().await;
    assert_eq!(rig.entries().await.len(), 2);
    rig.test.set_available(rig.user(1).group, true);
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["INBOX", "INBOX", "Junk"]);
    let messages = inbox(&rig.test, rig.user(1)).await;
    assert_eq!(messages.iter().filter(|text| text.contains("X-Spam")).count(), 1);
    assert!(rig.entries().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn plans_survive_the_spool_and_a_restart() {
    let mut rig = Rig::new(3).await;
    rig.plan(1, plan(&["Junk", "Archive"], &["x@one.example"]));
    rig.plan(2, held("Junk"));
    rig.set_all_available(false);
    rig.send(&[USER1, USER2, "user3@example.test"], TEXT, "250 2.0.0 queued")
        .await;
    assert!(rig.entries().await.is_empty());
    rig.restart().await;
    assert_eq!(rig.test.store.spool().status().messages, 1);
    rig.set_all_available(true);
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["Archive", "Junk"]);
    assert_eq!(rig.relayed_to(), ["x@one.example"]);
    assert!(rig.filed(2).await.is_empty());
    assert_eq!(rig.filed(3).await, ["INBOX"]);
    let [(_, entry)] = rig.entries().await.try_into().unwrap();
    assert!(entry.held.is_some());
    assert_eq!(rig.test.store.spool().status().messages, 0);
}

#[tokio::test(start_paused = true)]
async fn a_plan_that_one_group_may_have_taken_goes_to_no_other() {
    let rig = Rig::new(1).await;
    rig.plan(1, plan(&[], &["x@one.example"]));
    let home = rig.user(1).group;
    rig.test.set_available(home, false);
    let others = GROUPS.into_iter().filter(|group| *group != home);
    others.for_each(|group| rig.test.groups.lose_leader_at_next(group));
    rig.send(&[USER1], TEXT, "250 2.0.0 queued").await;
    assert_eq!(rig.test.store.spool().status().messages, 1);
    let [(doubted, _)] = rig.entries().await.try_into().unwrap();
    rig.test.set_available(doubted, true);
    rig.test.set_available(home, true);
    rig.work().await;
    assert_eq!(rig.relayed_to(), ["x@one.example"]);
    assert_eq!(rig.test.store.spool().status().messages, 0);
}

#[tokio::test(start_paused = true)]
async fn a_deferred_plan_is_evaluated_when_the_group_is_back_and_reported_once() {
    let rig = Rig::new(2).await;
    rig.defer(1, "score 7");
    rig.plan(2, plan(&["Archive"], &[]));
    rig.test.set_available(rig.user(1).group, false);
    let mut client = Setup::new(&rig.test, Role::Submission).greeted().await;
    let login = format!("AUTH PLAIN {}", super::support::plain(USER2, "secret"));
    let dialogue = [
        (login.as_str(), "235"),
        ("MAIL FROM:<user2@example.test>", "250"),
        ("RCPT TO:<user1@example.test> NOTIFY=SUCCESS", "250"),
        ("DATA", "354"),
        ("Subject: x\r\n\r\nbody\r\n.", "250 2.0.0 queued"),
    ];
    client.script(&dialogue).await;
    rig.work().await;
    assert_eq!(*rig.planner.notes.lock(), [None]);

    // The planner still cannot decide.
    rig.test.set_available(rig.user(1).group, true);
    rig.work().await;
    assert!(rig.filed(1).await.is_empty());
    assert_eq!(rig.planner.notes.lock()[1].as_deref(), Some("score 7"));

    rig.plan(1, plan(&["Junk"], &[]));
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["Junk"]);
    assert_eq!(rig.filed(2).await, ["Archive"], "one DSN, filed by the sender's plan");
    assert!(rig.entries().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_filters_decision_survives_the_spool_and_the_queue() {
    for has_planner in [true, false] {
        let mut rig = Rig::new(1).await;
        let decision = Decision {
            score_tenths: Some(73),
            virus: Some("Eicar".to_owned()),
            plan: DeliveryPlan::junk(),
        };
        let from = EnvelopeFrom {
            decisions: Arc::new([(rig.user(1).id, decision.clone())].into()),
            ..EnvelopeFrom::default()
        };
        let to = DeliverTo {
            address: rig.user(1).address.clone(),
            accounts: vec![rig.user(1).clone()],
            foreign: Vec::new(),
            notify: 0,
            original: None,
        };
        rig.defer(1, "");
        rig.set_all_available(false);
        let message = rig.test.ingest(TEXT.as_bytes()).await;
        assert!(rig.test.store.deliver(&message, &from, &[to], false).await[0].is_ok());
        rig.restart().await;
        rig.set_all_available(true);
        if has_planner {
            rig.plan(1, plan(&["Archive"], &[]));
            rig.test.store.set_planner(rig.planner.clone());
        }
        rig.work().await;
        assert_eq!(rig.filed(1).await, [if has_planner { "Archive" } else { "Junk" }]);
        let seen = rig.planner.decisions.lock().clone();
        assert_eq!(seen, vec![decision; 1 + usize::from(has_planner)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_is_refused_only_if_every_recipient_rejects_it() {
    let rig = Rig::new(2).await;
    let mut rejects = DeliveryPlan::discard();
    rejects.extras.rejection = Some("Go away".to_owned());
    rig.plan(1, rejects.clone());
    rig.send(&[USER1], TEXT, "550 5.7.1 Go away").await;
    rig.send(&[USER1, USER2], TEXT, "250").await;
    rig.plan(2, rejects);
    rig.send(&[USER1, USER2], TEXT, "550 5.7.1 Go away").await;
    assert!(rig.filed(1).await.is_empty());
    assert_eq!(rig.filed(2).await, ["INBOX"]);
}

#[tokio::test(start_paused = true)]
async fn a_planner_that_hangs_defers_the_message() {
    struct Hangs;
    #[async_trait]
    impl Planner for Hangs {
        async fn plan(&self, _: &MailStore, _: PlanRequest<'_>) -> Verdict {
            std::future::pending().await
        }
    }
    let rig = Rig::new(1).await;
    rig.test.store.set_planner(Arc::new(Hangs));
    rig.send(&[USER1], TEXT, "250 2.0.0 queued").await;
    rig.plan(1, plan(&["Junk"], &[]));
    rig.test.store.set_planner(rig.planner.clone());
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["Junk"]);
}

#[tokio::test(start_paused = true)]
async fn repeated_attempts_keep_the_first_evaluation_and_deliver_once() {
    let rig = Rig::new(2).await;
    rig.defer(1, "");
    rig.send(&[USER1], TEXT, "250 2.0.0 queued").await;
    let deferred = rig.entries().await.remove(0);
    rig.plan(1, plan(&["Later", "Junk"], &["x@one.example", USER2]));
    rig.attempt_and_die(&deferred).await;
    assert!(rig.filed(1).await.is_empty());
    rig.plan(1, plan(&["Trash", "Sent", "Drafts"], &["y@two.example"]));
    let evaluated = rig.entries().await.into_iter().find(|each| *each != deferred).unwrap();
    rig.attempt_and_die(&evaluated).await;
    let mail = rig.test.store.account(rig.user(1));
    mail.create(name("Later"), None).await.unwrap();
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["INBOX", "Junk"]);
    assert_eq!(rig.filed(2).await, ["INBOX"]);
    assert_eq!(rig.relayed_to(), ["x@one.example"]);
    assert!(rig.entries().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_comes_late_is_not_doubled_by_the_queue() {
    let rig = Rig::new(1).await;
    rig.plan(1, plan(&["Junk", "Archive"], &[]));
    rig.test.groups.hang(rig.user(1).group);
    rig.send(&[USER1], TEXT, "250 2.0.0 queued").await;
    rig.test.groups.go_on(rig.user(1).group).unwrap();
    assert_eq!(rig.filed(1).await, ["Junk"]);
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["Archive", "Junk"]);
}

#[tokio::test(start_paused = true)]
async fn a_survivor_redirects_at_once_only_what_nobody_else_has() {
    let rig = Rig::new(1).await;
    rig.plan(1, plan(&[], &["shared@one.example"]));
    rig.send(&[USER1], TEXT, "250").await;
    let shared = rig.entries().await.remove(0);
    for group in GROUPS {
        rig.test.groups.set_alone(group, Some(true));
    }
    rig.attempt_and_die(&shared).await;
    rig.plan(1, plan(&[], &["sole@one.example"]));
    rig.send(&[USER1], TEXT, "250").await;
    rig.work().await;
    assert_eq!(rig.relayed_to(), ["sole@one.example"]);
    rig.work().await;
    assert_eq!(rig.relayed_to(), ["shared@one.example", "sole@one.example"]);
}

#[tokio::test(start_paused = true)]
async fn the_quota_refuses_all_copies_or_none() {
    let mut rig = Rig::new(1).await;
    for (user, quota) in [("full", 100), ("discards", 100), ("tight", 400)] {
        let account = rig.test.add_account(&format!("{user}@example.test"), Some(quota)).await;
        rig.test.accounts.push(account);
    }
    rig.plan(2, plan(&["Junk", "Archive"], &[]));
    rig.plan(3, DeliveryPlan::discard());
    rig.plan(4, plan(&["Junk", "Archive", "Trash"], &[]));
    let mut client = Setup::new(&rig.test, Role::Lmtp).greeted().await;
    let to = ["full@example.test", "discards@example.test", "tight@example.test"];
    let first = client.message("a@b.example", &to, TEXT).await;
    let replies = [first, client.reply().await, client.reply().await];
    assert_eq!(replies.each_ref().map(|reply| &reply[..3]), ["452", "250", "250"]);
    assert!(rig.filed(2).await.is_empty());
    assert_eq!(rig.filed(4).await, ["Archive", "Junk", "Trash"]);

    // An alias has one reply, so its full account gets the message if another one does.
    let alias = DirectoryOp::SetAlias {
        address: Address::parse("both@example.test").unwrap(),
        targets: vec![rig.user(1).address.clone(), rig.user(2).address.clone()],
    };
    rig.test.directory_op(alias).await;
    let reply = client.message("a@b.example", &["both@example.test"], TEXT).await;
    assert!(reply.starts_with("250 2.0.0 delivered"), "{reply}");
    assert_eq!(rig.filed(2).await, ["Archive", "Junk"]);
}

#[tokio::test(start_paused = true)]
async fn below_level_2_a_plan_that_needs_the_queue_is_left_to_the_client() {
    let rig = Rig::new(2).await;
    rig.test.groups.set_level(1);
    rig.plan(1, held("Junk"));
    rig.send(&[USER1, USER2], TEXT, "451 4.3.0").await;
    assert!(rig.filed(2).await.is_empty(), "it would get the message at every retry");
    rig.plan(1, plan(&["Junk"], &[]));
    rig.send(&[USER1], TEXT, "250 2.0.0 delivered").await;
    rig.set_all_available(false);
    rig.send(&[USER1], TEXT, "451 4.3.0").await;
    assert_eq!(rig.test.store.spool().status().messages, 0);
    rig.send(&[USER2], TEXT, "250 2.0.0 queued").await;
    rig.set_all_available(true);
    rig.work().await;
    assert_eq!(rig.filed(1).await, ["Junk"]);
    assert_eq!(rig.filed(2).await, ["INBOX"]);
}
