//! What other servers are told, how those are treated that want less, and what the log says of it.

use std::sync::Arc;
use std::time::Duration;

use core_types::QueueId;
use mailstore::testing::TestStore;
use queue::Worker;
use queue::testing::{FakeRelay, busy, deferred, refused, sent};
use state::rows::QueuedRecipient;

use crate::elsewhere::{message_to, sent_to, submitted};
use crate::support::{pass, start, worker};

fn start_with(test: &TestStore, relay: &Arc<FakeRelay>) {
    start(Worker {
        relay: Arc::clone(relay) as Arc<dyn relay::Relay>,
        ..worker(test, 1)
    });
}

#[tokio::test(start_paused = true)]
async fn a_server_that_takes_nothing_now_is_asked_once_a_second() {
    let test = TestStore::new(1).await;
    let relay = Arc::new(FakeRelay::new(|domain, _| match domain.as_str() {
        "busy.example" => busy(domain),
        _ => deferred(domain),
    }));
    start_with(&test, &relay);
    for _ in 0..20 {
        sent_to(&test, &submitted(&test), &["a@busy.example", "a@full.example"], 0).await;
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
    let attempts = relay.attempts();
    let count = |name: &str| attempts.iter().filter(|domain| domain.as_str() == name).count();
    assert!((8..=11).contains(&count("busy.example")), "{}", count("busy.example"));
    assert_eq!(count("full.example"), 20);
}

#[tokio::test(start_paused = true)]
async fn the_next_server_is_told_what_the_sender_said_of_reports_and_no_more() {
    let test = TestStore::new(1).await;
    let relay = Arc::new(FakeRelay::taking());
    start_with(&test, &relay);
    let unsaid = QueuedRecipient::NOTIFY_UNSAID;
    let said = unsaid | QueuedRecipient::NOTIFY_SAID;
    for notify in [unsaid, said | QueuedRecipient::RETURN_HEADERS] {
        sent_to(&test, &submitted(&test), &["a@one.example"], notify).await;
        pass(&test, Duration::from_secs(5)).await;
    }
    let taken = relay.taken();
    let told = taken
        .iter()
        .map(|taken| (taken.envelope.return_headers, taken.envelope.recipients[0].notify));
    assert_eq!(told.collect::<Vec<_>>(), [(false, unsaid), (true, said)]);
}

#[tokio::test(start_paused = true)]
async fn a_message_is_followed_through_the_log_to_the_other_sides_reply() {
    let log = fixtures::CapturedLog::start();
    let test = TestStore::new(1).await;
    let relay = Arc::new(FakeRelay::new(|domain, to| match to.address.local_part.as_str() {
        "gone" => refused(domain),
        _ => sent(domain, false),
    }));
    start_with(&test, &relay);
    let message = b"Message-ID: <1@example.test>\r\n\r\nbody\r\n";
    let to = ["a@one.example", "gone@two.example"];
    let ids: Vec<QueueId> = message_to(&test, &submitted(&test), message, &to, 0).await;
    pass(&test, Duration::from_secs(5)).await;
    let log = log.text();
    for (id, said) in ids.iter().zip([
        ["a@one.example", "one.example", "250 2.0.0 taken", "sent"],
        ["gone@two.example", "two.example", "550 5.1.1 no such user", "bounced"],
    ]) {
        let [recipient, domain, reply, outcome] = said;
        let of_entry = format!("queue_id={id} ");
        let lines: Vec<&str> = log
            .lines()
            .filter(|line| line.contains("attempt finished") && line.contains(&of_entry))
            .collect();
        assert_eq!(lines.len(), 1, "{log}");
        for field in [
            "message_id=\"<1@example.test>\"".to_owned(),
            format!("recipient=\"{recipient}\""),
            format!("destination=\"{domain}\""),
            format!("remote=\"mx.{domain} [192.0.2.1]:25\""),
            format!("reply=\"{reply}\""),
            format!("outcome=\"{outcome}\""),
            "attempt=1 ".to_owned(),
            "sender=\"user1@example.test\"".to_owned(),
            "tls=\"yes\"".to_owned(),
        ] {
            assert!(lines[0].contains(&field), "{field}: {}", lines[0]);
        }
    }
}
