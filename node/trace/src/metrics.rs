//! Counters and histograms of logins and mail, derived from their log lines.
//!
//! Labels come only from fields whose values are constants in the code.

use std::collections::BTreeMap;

use admin_types::trace::TraceEvent;
use parking_lot::Mutex;
use prometheus_client::metrics::histogram::Histogram;

const ACCEPT_BUCKETS: [f64; 12] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
const QUEUE_BUCKETS: [f64; 12] = [
    0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 3600.0, 14_400.0, 86_400.0, 432_000.0,
];
/// The events that say what became of one recipient.
const RESULTS: [&str; 7] = [
    "delivered",
    "relayed",
    "deferred",
    "bounced",
    "expired",
    "dropped",
    "discarded",
];

/// The metrics of a node since it started.
#[derive(Debug)]
pub struct Metrics {
    counts: Mutex<Counts>,
    /// Seconds from the end of data to the reply, for accepted messages.
    pub accept_duration: Histogram,
    /// Seconds in the queue, for recipients that it delivered to a mailbox.
    pub local_delay: Histogram,
    /// Seconds in the queue, for recipients that it relayed.
    pub relay_delay: Histogram,
}

/// The counters of [`Metrics`] at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// By protocol and outcome.
    pub logins: BTreeMap<(String, String), u64>,
    /// Negative SMTP replies, by protocol and `temporary` or `permanent`.
    pub refusals: BTreeMap<(String, String), u64>,
    /// Accepted messages and their bytes, by protocol.
    pub accepted: BTreeMap<String, (u64, u64)>,
    /// Recipients, by what became of them.
    pub recipients: BTreeMap<&'static str, u64>,
    /// The filter's decisions, by direction, action and cause.
    pub filtered: BTreeMap<[String; 3], u64>,
    /// The filter's refusals that have no decision, by stage.
    pub filter_refusals: BTreeMap<String, u64>,
    /// Trace events that were lost.
    pub dropped_events: u64,
}

impl Default for Metrics {
    /// The usual series start at zero, so that `rate()` sees their first increment.
    fn default() -> Self {
        let zeros = |protocols: &[&str], kinds: [&str; 2]| {
            let of = |protocol: &str| kinds.map(|kind| ((protocol.to_owned(), kind.to_owned()), 0));
            protocols.iter().copied().flat_map(of).collect()
        };
        let smtp = ["smtp", "submission", "lmtp"];
        let counts = Counts {
            logins: zeros(
                &["dav", "imap", "jmap", "managesieve", "pop3", "submission"],
                ["ok", "bad_credentials"],
            ),
            refusals: zeros(&smtp, ["temporary", "permanent"]),
            accepted: smtp.map(|protocol| (protocol.to_owned(), (0, 0))).into(),
            recipients: RESULTS.map(|result| (result, 0)).into(),
            ..Counts::default()
        };
        Self {
            counts: Mutex::new(counts),
            accept_duration: Histogram::new(ACCEPT_BUCKETS),
            local_delay: Histogram::new(QUEUE_BUCKETS),
            relay_delay: Histogram::new(QUEUE_BUCKETS),
        }
    }
}

impl Metrics {
    /// The counters now.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counts.lock().clone()
    }

    pub(crate) fn count_mail(&self, event: &TraceEvent) {
        let number = |name: &str| event.field(name)?.parse::<u64>().ok();
        let observe = |histogram: &Histogram, name: &str| {
            if let Some(millis) = number(name) {
                histogram.observe(millis as f64 / 1000.0);
            }
        };
        let mut counts = self.counts.lock();
        if let Some(count) = counts.recipients.get_mut(event.event.as_str()) {
            *count += 1;
        }
        match event.event.as_str() {
            "accepted" if number("recipient_number") == Some(1) => {
                let (messages, bytes) = counts.accepted.entry(label(event, "protocol")).or_default();
                *messages += 1;
                *bytes += number("size").unwrap_or(0);
                observe(&self.accept_duration, "duration_ms");
            }
            "filtered" => {
                let labels =
                    ["direction", "action", "cause"].map(|name| event.field(name).unwrap_or("none").to_owned());
                *counts.filtered.entry(labels).or_default() += 1;
            }
            "delivered" => observe(&self.local_delay, "delay_ms"),
            "relayed" => observe(&self.relay_delay, "delay_ms"),
            _ => {}
        }
    }

    pub(crate) fn count_login(&self, event: &TraceEvent) {
        let labels = (label(event, "protocol"), label(event, "outcome"));
        *self.counts.lock().logins.entry(labels).or_default() += 1;
    }

    pub(crate) fn count_refusal(&self, event: &TraceEvent) {
        let is_temporary = event.field("code").is_some_and(|code| code.starts_with('4'));
        let class = if is_temporary { "temporary" } else { "permanent" };
        let labels = (label(event, "protocol"), class.to_owned());
        let mut counts = self.counts.lock();
        *counts.refusals.entry(labels).or_default() += 1;
        if let Some(stage) = event.field("stage") {
            *counts.filter_refusals.entry(stage.to_owned()).or_default() += 1;
        }
    }

    pub(crate) fn count_dropped(&self, events: usize) {
        self.counts.lock().dropped_events += events as u64;
    }
}

fn label(event: &TraceEvent, name: &str) -> String {
    event.field(name).unwrap_or_default().to_owned()
}
