//! Authentication of incoming mail, and the signature and sender of what is sent on.

use std::sync::Arc;
use std::time::Duration;

use core_types::{Address, Domain, MailboxName, NodeId, UnixMillis};
use listener::Shutdown;
use mailauth::testing::FakeDns;
use mailauth::{DnsVerifier, Keyring, Observer, Origin, Results, Signer, Verdict};
use mailstore::testing::TestStore;
use parking_lot::Mutex;
use queue::testing::{FakeRelay, Taken};
use smtp::{Checks, Role};
use state::DirectoryOp;

use crate::support::{Client, Setup, inbox};

const USER: &[&str] = &["user1@example.test"];

#[derive(Default)]
struct Seen(Mutex<Vec<Verdict>>);

impl Observer for Seen {
    fn observe(&self, results: &Results) {
        self.0.lock().push(results.dmarc.verdict);
    }
}

struct Rig {
    test: TestStore,
    dns: Arc<FakeDns>,
    seen: Arc<Seen>,
}

impl Rig {
    async fn new() -> Self {
        let rig = Self {
            test: TestStore::new(1).await,
            dns: FakeDns::with(&[
                "good.test TXT v=spf1 ip4:192.0.2.1 -all",
                "_dmarc.good.test TXT v=DMARC1; p=reject",
                "_dmarc.bank.test TXT v=DMARC1; p=reject",
                "_dmarc.shop.test TXT v=DMARC1; p=quarantine",
            ]),
            seen: Arc::default(),
        };
        rig.set("dmarc.enforce", "on").await;
        let (address, target) = (Address::parse("away@example.test"), Address::parse("home@far.test"));
        let (address, targets) = (address.unwrap(), vec![target.unwrap()]);
        rig.test.directory_op(DirectoryOp::SetAlias { address, targets }).await;
        rig
    }

    /// Our domain has published keys.
    async fn with_keys() -> Self {
        let rig = Self::new().await;
        let keyring = Keyring {
            store: rig.test.store.clone(),
            dns: rig.dns.clone(),
            pool: Arc::new(platform::InlinePool),
        };
        let domain = Domain::parse("example.test").unwrap();
        keyring.maintain(&domain).await.unwrap();
        for key in keyring.list(&domain).await.unwrap() {
            rig.dns.add(&format!("{} TXT {}", key.name, key.value));
        }
        rig
    }

    async fn set(&self, name: &str, value: &str) {
        let (name, value) = (name.to_owned(), Some(value.to_owned()));
        self.test.directory_op(DirectoryOp::SetSetting { name, value }).await;
    }

    fn setup(&self, role: Role) -> Setup<'_> {
        let checks = Some(Checks {
            verifier: Arc::new(DnsVerifier::new(self.dns.clone())),
            observer: Some(self.seen.clone()),
        });
        Setup {
            checks,
            ..Setup::new(&self.test, role)
        }
    }

    async fn client(&self) -> Client {
        self.setup(Role::Relay).greeted().await
    }

    async fn send(&self, text: &str) -> String {
        self.client().await.message("ann@good.test", USER, text).await
    }

    async fn last(&self) -> String {
        inbox(&self.test, &self.test.accounts[0]).await.pop().unwrap()
    }

    /// The one message that leaves when the queue is worked.
    async fn relayed(&self) -> Taken {
        let relay = Arc::new(FakeRelay::taking());
        let worker = queue::Worker {
            store: self.test.store.clone(),
            node: NodeId(1),
            hostname: "mx.example.test".into(),
            leads: Arc::new(|_| true),
            relay: relay.clone(),
            counters: Arc::default(),
            relay_time: core_types::limits::RELAY_ATTEMPT_TIME,
        };
        let work = tokio::time::timeout(Duration::from_secs(20), queue::run(worker, Shutdown::never()));
        assert!(work.await.is_err());
        let [taken] = relay.taken().try_into().unwrap();
        taken
    }
}

fn sender_of(taken: &Taken) -> String {
    taken
        .envelope
        .reverse_path
        .as_ref()
        .map(ToString::to_string)
        .unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn the_results_stand_above_our_received_field_and_forged_ones_are_renamed() {
    let rig = Rig::new().await;
    let forged = "Authentication-Results: mx2.example.test; dkim=pass\r\n";
    let rest = "Authentication-Results: mx.good.test; none\r\nFrom: ann@good.test\r\n\r\ntext";
    assert!(rig.send(&format!("{forged}{rest}")).await.starts_with("250"));
    let stored = rig.last().await;
    let expected = "Return-Path: <ann@good.test>\r\nDelivered-To: user1@example.test\r\n\
        Authentication-Results: mx.example.test;\r\n\t\
        iprev=permerror policy.iprev=192.0.2.1;\r\n\tspf=pass smtp.mailfrom=good.test;\r\n\tdkim=none;\r\n\t\
        arc=none;\r\n\tdmarc=pass header.from=good.test\r\nReceived: from client.example ([192.0.2.1])\r\n";
    assert!(stored.starts_with(expected), "{stored}");
    assert!(
        stored.ends_with(&format!("\r\nX-Untrusted-{forged}{rest}\r\n")),
        "{stored}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_policy_rejects_or_files_as_junk_only_while_it_is_enforced() {
    let rig = Rig::new().await;
    let reply = rig.send("From: boss@bank.test\r\n\r\nx").await;
    assert!(
        reply.starts_with("550 5.7.1 Rejected by the DMARC policy of bank.test"),
        "{reply}"
    );
    assert!(rig.send("From: boss@shop.test\r\n\r\nx").await.starts_with("250"));
    let account = &rig.test.accounts[0];
    let (mail, junk) = (rig.test.store.account(account), MailboxName::parse("Junk").unwrap());
    assert_eq!(mail.select(&junk).await.unwrap().unwrap().messages.len(), 1);
    assert_eq!(inbox(&rig.test, account).await, [""; 0]);

    rig.set("dmarc.enforce", "off").await;
    assert!(rig.send("From: boss@bank.test\r\n\r\nx").await.starts_with("250"));
    assert!(rig.last().await.contains("dmarc=fail (policy reject, applied none)"));
    assert_eq!(*rig.seen.0.lock(), [Verdict::Fail; 3]);
}

#[tokio::test(start_paused = true)]
async fn dnsauth_dmarc_two_from() {
    let rig = Rig::new().await;
    let padding = "X-Padding: 01234567890123456789012345678901234567890123456789\r\n".repeat(5000);
    for from in [
        "ann@good.test\r\nFrom: boss@bank.test",
        "ann@good.test\r\nFROM : ann@good.test",
        "ann@good.test, boss@bank.test",
        "eve@other.test, boss@bank.test",
        "clerk@bank.test, boss@bank.test",
        &format!("ann@good.test\r\n{padding}From: boss@bank.test"),
        &format!("{}boss@bank.test", "(comment)\r\n ".repeat(1000)),
    ] {
        let reply = rig.send(&format!("From: {from}\r\n\r\nx")).await;
        assert!(reply.starts_with("550 5.7.1"), "{from:.60}: {reply}");
    }
    for from in [
        "Doe, Ann <ann@good.test>",
        "ann@good.test <ann@good.test>",
        "a@x.test, b@x.test",
        "ann@good.test, Bob <bob@GOOD.test>",
    ] {
        let reply = rig.send(&format!("From: {from}\r\n\r\nx")).await;
        assert!(reply.starts_with("250"), "{from}: {reply}");
    }
}

#[tokio::test(start_paused = true)]
async fn exempt_clients_submission_and_lmtp_cause_no_lookup() {
    let (rig, text) = (Rig::new().await, "From: boss@bank.test\r\n\r\nx");
    let mut lmtp = rig.setup(Role::Lmtp).greeted().await;
    assert!(lmtp.message("a@bank.test", USER, text).await.starts_with("250"));
    let mut user = rig.setup(Role::Submission).logged_in().await;
    assert!(user.message(USER[0], USER, text).await.starts_with("250"));
    rig.set("checks.exempt_networks", "192.0.2.0/24").await;
    assert!(rig.send(text).await.starts_with("250"));
    assert!(!rig.last().await.contains("Authentication-Results"));
    assert_eq!(rig.dns.asked(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn dns_that_never_answers_does_not_stop_mail() {
    let rig = Rig::new().await;
    let mut client = rig.client().await;
    let sent = client.message("a@silent.test", USER, "From: a@silent.test\r\n\r\nx");
    let reply = tokio::time::timeout(Duration::from_secs(11), sent).await.unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    let stored = rig.last().await;
    assert!(
        stored.contains("spf=temperror") && stored.contains("dmarc=temperror"),
        "{stored}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_lame_zone_below_the_author_defers_and_does_not_evade_the_policy() {
    let rig = Rig::new().await;
    let send = async |sender: &str, author: &str| {
        let text = format!("From: {author}\r\n\r\nx");
        rig.client().await.message(sender, USER, &text).await[..3].to_owned()
    };
    assert_eq!(send("x@broken.bank.test", "boss@bank.test").await, "451");
    assert_eq!(send("x@other.test", "boss@broken.bank.test").await, "451");
    assert_eq!(send("x@broken.other.test", "boss@broken.other.test").await, "250");
    rig.set("dmarc.enforce", "off").await;
    assert_eq!(send("x@broken.bank.test", "boss@bank.test").await, "250");
}

#[tokio::test(start_paused = true)]
async fn only_an_outage_of_the_resolver_shortens_the_wait_for_it() {
    let rig = Rig::new().await;
    let mut client = rig.client().await;
    // The reply's code and the seconds that it took. Then the probe has time to end.
    let mut send = async |author: &str| {
        let (began, text) = (tokio::time::Instant::now(), format!("From: {author}\r\n\r\nx"));
        let reply = client.message(author, USER, &text).await;
        let result = format!("{} {}", &reply[..3], began.elapsed().as_secs());
        tokio::time::sleep(Duration::from_secs(16)).await;
        result
    };
    assert_eq!(send("a@silent.test").await, "250 10");
    assert_eq!(send("a@silent.test").await, "250 10");
    rig.dns.set_silent(true);
    assert_eq!(send("a@bank.test").await, "250 10");
    assert_eq!(send("a@bank.test").await, "250 0");
    assert_eq!(send("a@bank.test").await, "250 0");
    assert!(rig.last().await.contains("dmarc=temperror"));
    rig.dns.set_silent(false);
    tokio::time::sleep(Duration::from_secs(16)).await;
    assert_eq!(send("a@bank.test").await, "550 0");
    assert_eq!(send("a@silent.test").await, "250 10");
}

#[tokio::test(start_paused = true)]
async fn a_private_client_does_not_wait_for_its_name_and_is_told_of_exempt_networks() {
    let rig = Rig::new().await;
    rig.dns.add("1.0.0.10.in-addr.arpa PTR gateway.silent.test");
    let mut setup = rig.setup(Role::Relay);
    setup.peer = "10.0.0.1:1234";
    let (mut client, text) = (setup.greeted().await, "From: boss@bank.test\r\n\r\nx");
    let reply = tokio::time::timeout(Duration::from_secs(1), client.message("a@bank.test", USER, text));
    assert!(reply.await.unwrap().contains("checks.exempt_networks"));
    assert!(!rig.send(text).await.contains("checks.exempt_networks"));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_large_message_decides_its_results() {
    let rig = Rig::with_keys().await;
    let text = format!(
        "From: user1@example.test\r\n\r\n{}end",
        "some more text\r\n".repeat(80_000)
    );
    let signer = Signer::for_message(rig.test.store.directory(), Origin::Server, text.as_bytes(), 0).await;
    let signer = signer.unwrap().unwrap();
    let mut scan = signer.scan();
    scan.push(text.as_bytes());
    let signed = String::from_utf8(signer.sign(scan, UnixMillis(1000)).unwrap()).unwrap() + &text;
    let changed = format!("{signed}!");
    for (text, result) in [(&signed, "dkim=pass"), (&changed, "dkim=fail")] {
        assert!(rig.send(text).await.starts_with("250"));
        let stored = rig.last().await;
        let trace = stored.strip_suffix(&format!("{text}\r\n")).unwrap();
        assert_eq!(
            (trace.matches(result).count(), trace.matches("dkim=").count()),
            (2, 2),
            "{trace}"
        );
        assert!(
            trace.contains("\r\nReceived: from") && trace.ends_with("+0000\r\n"),
            "{trace}"
        );
    }
    rig.dns.add("_dmarc.example.test TXT v=DMARC1; p=reject");
    assert!(rig.send(&signed).await.starts_with("250"));
    assert!(rig.send(&changed).await.starts_with("550 5.7.1"));
    assert_eq!(rig.seen.0.lock().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn only_what_we_originate_is_signed() {
    let rig = Rig::with_keys().await;
    let text = "From: user1@example.test\r\n\r\nx";
    let is_signed = async |mut client: Client, to: &str| {
        assert!(client.message(USER[0], &[to], text).await.starts_with("250"));
        rig.relayed().await.bytes.starts_with(b"DKIM-Signature: ")
    };
    assert!(is_signed(rig.setup(Role::Submission).logged_in().await, "away@example.test").await);
    assert!(!is_signed(rig.client().await, "away@example.test").await);
    rig.set("relay.trusted_networks", "192.0.2.1").await;
    assert!(is_signed(rig.client().await, "bob@far.test").await);
    assert!(!is_signed(rig.client().await, "away@example.test").await);
}

#[tokio::test(start_paused = true)]
async fn forwarded_mail_gets_a_sender_that_takes_only_bounces() {
    let rig = Rig::with_keys().await;
    let forward = async || {
        let mut client = rig.client().await;
        let reply = client.message("ann@good.test", &["away@example.test"], "From: ann@good.test\r\n\r\nx");
        assert!(reply.await.starts_with("250"));
        sender_of(&rig.relayed().await)
    };
    assert_eq!(forward().await, "ann@good.test");
    rig.set("forwarding.srs", "on").await;
    let address = forward().await;
    assert!(
        address.starts_with("SRS0=") && address.ends_with("=good.test=ann@example.test"),
        "{address}"
    );

    let mut client = rig.client().await;
    assert!(
        client
            .message("", &[&address], "Subject: failed\r\n\r\nx")
            .await
            .starts_with("250")
    );
    let bounce = rig.relayed().await;
    assert_eq!(sender_of(&bounce), "");
    assert_eq!(bounce.envelope.recipients[0].address.to_string(), "ann@good.test");
    client
        .script(&[
            ("MAIL FROM:<>", "250"),
            (&format!("RCPT TO:<{}>", address.replace("=ann@", "=bob@")), "550 5.1.1"),
            ("RSET", "250"),
            ("MAIL FROM:<eve@other.test>", "250"),
            (&format!("RCPT TO:<{}>", address.replace("=ann@", "=bob@")), "550 5.1.1"),
            // Sender verification ends here.
            (&format!("RCPT TO:<{address}>"), "250"),
            ("RCPT TO:<user1@example.test>", "452 4.5.3"),
            ("DATA", "550 5.7.1"),
            ("RSET", "250"),
            ("MAIL FROM:<eve@other.test>", "250"),
            ("RCPT TO:<user1@example.test>", "250"),
            (&format!("RCPT TO:<{address}>"), "550 5.7.1"),
            ("DATA", "354"),
        ])
        .await;
}
