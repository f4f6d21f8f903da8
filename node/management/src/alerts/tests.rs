//! Tests of when notifications are due, and of their payloads.

use std::time::Duration;

use admin_api::{Check, Health, HealthCode};
use core_types::NodeId;

use super::detector::{Detector, Reports};
use super::ledger::State::{Firing, Reminder, Resolved};
use super::ledger::{Ledger, State};
use super::notification::{Format, Notification};
use super::settings::{Destination, Settings};
use super::webhook::Webhook;

/// A coordinator with the destination `up`, which accepts everything, and `down`, which accepts nothing.
#[derive(Default)]
struct Site {
    detector: Detector,
    ledger: Ledger,
    settings: Settings,
    now: u64,
}

impl Site {
    fn new() -> Self {
        let mut site = Self::default();
        site.settings.destinations = ["up", "down"]
            .map(|name| (name.to_owned(), Destination::Unknown))
            .into();
        site.settings.members = [1, 2, 3].map(NodeId).into();
        site
    }

    /// Runs rounds in which the first `nodes` report these checks, and returns what is sent.
    fn run(&mut self, rounds: u32, nodes: u64, checks: &[Check]) -> Vec<State> {
        let reports: Reports = (1..=nodes).map(|node| (NodeId(node), checks.to_vec())).collect();
        let mut sent = Vec::new();
        for _ in 0..rounds {
            self.now += 10_000;
            self.detector
                .observe(&mut self.ledger, &reports, &self.settings, self.now);
            let pending = self.ledger.pending("up", self.now);
            self.ledger.mark_delivered("up", &pending);
            sent.extend(pending.iter().map(|alert| alert.event.state));
        }
        sent
    }
}

fn disk(severity: Health) -> Check {
    Check {
        severity,
        ..HealthCode::DiskLow
            .check("the disk is <full>.".to_owned())
            .about_node(3)
    }
}

#[test]
fn a_problem_gets_an_alert_a_reminder_and_an_all_clear() {
    let (mut site, full) = (Site::new(), [disk(Health::Error)]);
    site.settings.remind_after = Some(Duration::from_secs(600));
    assert_eq!(site.run(3, 3, &full), []);
    assert_eq!(site.run(9, 3, &[]), []);
    assert_eq!(site.run(4, 3, &full), [Firing]);
    assert_eq!(site.run(59, 3, &full), []);
    assert_eq!(site.run(1, 3, &full), [Reminder]);
    assert_eq!(site.run(99, 3, &[]), [Resolved]);
    assert_eq!(site.ledger.pending("down", site.now), []);
}

#[test]
fn what_an_isolated_node_could_not_send_is_dropped_when_it_returns() {
    let (mut isolated, mut site) = (Site::new(), Site::new());
    let peer = [HealthCode::NodeUnreachable
        .check("node 2 is unreachable from this node.".to_owned())
        .about_node(2)];
    assert_eq!(isolated.run(4, 1, &peer), [Firing]);
    assert_eq!(
        isolated.ledger.pending("down", 0)[0].lines[0],
        "node 2 is unreachable from node 1."
    );
    site.ledger.merge(isolated.ledger, 0);
    assert_eq!(site.run(1, 3, &peer), []);
    assert!(!site.detector.is_present(&peer[0].key()));
    assert_eq!(site.run(4, 3, &[]), [Resolved]);
    assert_eq!(site.ledger.pending("down", site.now), []);
}

#[test]
fn a_warning_that_becomes_an_error_is_sent_once_more() {
    let mut site = Site::new();
    for expected in [&[Firing][..], &[]] {
        assert_eq!(site.run(9, 3, &[disk(Health::Warning)]), expected);
        assert_eq!(site.run(9, 3, &[disk(Health::Error)]), expected);
    }
}

#[test]
fn a_flapping_check_is_reported_and_does_not_flood() {
    for (period, count) in [(1, 1), (3, 1), (5, 5), (30, 5)] {
        let (mut site, mut sent) = (Site::new(), Vec::new());
        for _ in 0..20 {
            sent.extend(site.run(period, 3, &[disk(Health::Error)]));
            sent.extend(site.run(period, 3, &[]));
        }
        assert_eq!((sent.len(), sent.last()), (count, Some(&Firing)), "{period}");
        assert_eq!(site.run(360, 3, &[]), [Resolved]);
    }
}

#[test]
fn the_problem_of_a_silent_node_lasts_until_the_node_is_removed() {
    let mut site = Site::new();
    assert_eq!(site.run(4, 3, &[disk(Health::Error)]), [Firing]);
    assert_eq!(site.run(20, 2, &[]), []);
    site.settings.members.remove(&NodeId(3));
    assert_eq!(site.run(4, 2, &[]), [Resolved]);
}

#[test]
fn a_consequence_is_an_alert_only_if_it_outlasts_its_cause() {
    let (mut site, cause) = (Site::new(), disk(Health::Error));
    let alone = [HealthCode::BlobsUnderReplicated.check("9 messages.".to_owned())];
    let both = [
        Check {
            cause: Some(cause.key()),
            ..alone[0].clone()
        },
        cause,
    ];
    assert_eq!(site.run(20, 3, &both), [Firing]);
    assert_eq!(site.run(8, 3, &alone), [Resolved]);
    assert_eq!(site.run(1, 3, &alone), [Firing]);
    assert_eq!(site.run(20, 3, &both), [Firing]);
}

#[test]
fn an_ignored_problem_gets_no_all_clear() {
    let mut site = Site::new();
    assert_eq!(site.run(4, 3, &[disk(Health::Error)]), [Firing]);
    site.settings.ignored.insert("DISK_LOW".to_owned());
    assert_eq!(site.run(20, 3, &[disk(Health::Error)]), []);
}

#[test]
fn a_successor_and_a_returning_node_repeat_nothing() {
    let (mut first, mut second) = (Site::new(), Site::new());
    assert_eq!(first.run(4, 3, &[disk(Health::Error)]), [Firing]);
    second.ledger = serde_json::from_slice(&serde_json::to_vec(&first.ledger).unwrap()).unwrap();
    assert_eq!(second.run(9, 3, &[disk(Health::Error)]), []);
    assert_eq!(second.run(9, 3, &[]), [Resolved]);
    second.ledger.merge(first.ledger.clone(), second.now);
    first.ledger.merge(second.ledger.clone(), first.now);
    assert_eq!(first.ledger.digest(), second.ledger.digest());
    assert_eq!(first.run(9, 3, &[]), []);
}

#[test]
fn each_chat_service_gets_its_payload() {
    let mut site = Site::new();
    let checks: Vec<Check> = (1..=60).map(|node| disk(Health::Error).about_node(node)).collect();
    assert_eq!(site.run(4, 1, &checks).len(), 50);
    let alerts = &site.ledger.pending("down", site.now);
    let notification = Notification {
        domain: "example.org",
        alerts,
    };
    for (url, keys, pointer) in [
        ("https://chat.example.org/discord.com", 1, "/text"),
        ("https://discord.com/api/webhooks/1/x", 2, "/content"),
        ("https://discord.com/api/webhooks/1/x/slack", 1, "/text"),
        (
            "https://a.logic.azure.com:443/x",
            2,
            "/attachments/0/content/body/0/text",
        ),
    ] {
        let payload = notification.payload(Format::choose(None, &url.parse().unwrap()));
        let text = payload.pointer(pointer).unwrap().as_str().unwrap();
        assert!(
            text.starts_with("[Everpost example.org] ERROR DISK_LOW (node 1)"),
            "{text}"
        );
        assert!(text.len() <= 2000 && !text.contains('<'), "{text}");
        assert_eq!(payload.as_object().unwrap().len(), keys);
    }
}

#[test]
fn ntfy_and_telegram_are_recognized_and_get_a_hostile_name_as_text() {
    let mut site = Site::new();
    site.run(4, 1, &[disk(Health::Error).about_node(1)]);
    let alerts = &site.ledger.pending("down", site.now);
    let domain = "a\r\nX-Click: b&parse_mode=HTML";
    let request = |url: &str| {
        let (url, format, header) = (url.to_owned(), None, None);
        let webhook = Webhook { url, format, header };
        webhook.request(&Notification { domain, alerts }).unwrap()
    };
    let ntfy = request("https://ntfy.sh/topic");
    assert_eq!(ntfy.headers().len(), 3);
    assert_eq!(ntfy.headers()["x-priority"], "high");
    assert!(ntfy.body().starts_with(b"ERROR DISK_LOW (node 1)"));
    let template = request("https://ntfy.sh/topic?tpl=1&m={{.text}}");
    assert_eq!(template.headers()["content-type"], "application/json");
    let telegram = request("https://api.telegram.org/bot1:x/sendMessage?chat_id=-5&parse_mode=HTML");
    assert_eq!(telegram.uri(), "https://api.telegram.org/bot1:x/sendMessage");
    let fields = str::from_utf8(telegram.body()).unwrap().split('&');
    let names = Vec::from_iter(fields.map(|field| field.split_once('=').unwrap().0));
    assert_eq!(names, ["chat_id", "text", "link_preview_options"]);
}
