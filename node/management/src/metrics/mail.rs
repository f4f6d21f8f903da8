//! The catalog's entries for client connections, logins and mail.

use std::collections::BTreeMap;
use std::fmt;

use listener::Limiter;
use prometheus_client::metrics::MetricType::{Counter, Gauge, Histogram};

use super::Snapshot;
use super::encode::{Metric, Samples};

pub(super) const CLIENTS: &[Metric] = &[
    Metric {
        name: "everpost_connections",
        kind: Gauge,
        labels: &["service"],
        help: "Open client connections",
        read: |node, out| per_service(node, out, Limiter::open),
    },
    Metric {
        name: "everpost_connections_accepted_total",
        kind: Counter,
        labels: &["service"],
        help: "Connections that were accepted",
        read: |node, out| per_service(node, out, Limiter::admitted),
    },
    Metric {
        name: "everpost_connections_refused_total",
        kind: Counter,
        labels: &["service"],
        help: "Connections that were refused at a connection limit",
        read: |node, out| per_service(node, out, Limiter::refused),
    },
    Metric {
        name: "everpost_logins_total",
        kind: Counter,
        labels: &["protocol", "outcome"],
        help: "Logins and failed logins",
        read: |node, out| per_pair(&node.mail.metrics().counts().logins, out),
    },
];

pub(super) const MAIL: &[Metric] = &[
    Metric {
        name: "everpost_messages_accepted_total",
        kind: Counter,
        labels: &["protocol"],
        help: "Messages accepted from clients and other servers",
        read: |node, out| {
            let mut accepted = node.mail.metrics().counts().accepted.into_iter();
            accepted.try_for_each(|(protocol, (messages, _))| out.integer(&[&protocol], messages))
        },
    },
    Metric {
        name: "everpost_messages_accepted_bytes_total",
        kind: Counter,
        labels: &["protocol"],
        help: "Size of those messages",
        read: |node, out| {
            let mut accepted = node.mail.metrics().counts().accepted.into_iter();
            accepted.try_for_each(|(protocol, (_, bytes))| out.integer(&[&protocol], bytes))
        },
    },
    Metric {
        name: "everpost_smtp_refusals_total",
        kind: Counter,
        labels: &["protocol", "class"],
        help: "Negative replies except to AUTH, once per recipient; class is temporary or permanent",
        read: |node, out| per_pair(&node.mail.metrics().counts().refusals, out),
    },
    Metric {
        name: "everpost_recipients_total",
        kind: Counter,
        labels: &["result"],
        help: "Recipients that were delivered, relayed, deferred, bounced, expired, dropped or discarded",
        read: |node, out| {
            let mut recipients = node.mail.metrics().counts().recipients.into_iter();
            recipients.try_for_each(|(result, count)| out.integer(&[&result], count))
        },
    },
    Metric {
        name: "everpost_filter_decisions_total",
        kind: Counter,
        labels: &["direction", "action", "cause"],
        help: "Decisions of the spam and virus filter, per recipient",
        read: |node, out| {
            let mut counts = node.mail.metrics().counts().filtered.into_iter();
            counts
                .try_for_each(|([direction, action, cause], count)| out.integer(&[&direction, &action, &cause], count))
        },
    },
    Metric {
        name: "everpost_filter_refusals_total",
        kind: Counter,
        labels: &["stage"],
        help: "Recipients that the filter refused or deferred before a decision, such as by greylisting",
        read: |node, out| {
            let mut counts = node.mail.metrics().counts().filter_refusals.into_iter();
            counts.try_for_each(|(stage, count)| out.integer(&[&stage], count))
        },
    },
    Metric {
        name: "everpost_accept_duration_seconds",
        kind: Histogram,
        labels: &[],
        help: "Time from the end of data to the reply, for accepted messages",
        read: |node, out| out.add(&[], &node.mail.metrics().accept_duration),
    },
    Metric {
        name: "everpost_queue_delay_seconds",
        kind: Histogram,
        labels: &["result"],
        help: "Time in the queue, per recipient that it delivered or relayed",
        read: |node, out| {
            out.add(&[&"delivered"], &node.mail.metrics().local_delay)?;
            out.add(&[&"relayed"], &node.mail.metrics().relay_delay)
        },
    },
    Metric {
        name: "everpost_trace_dropped_events_total",
        kind: Counter,
        labels: &[],
        help: "Events missing from the message trace because the disk was full, slow or failing",
        read: |node, out| out.integer(&[], node.mail.metrics().counts().dropped_events),
    },
];

/// A service has one listener for each of its addresses.
fn per_service(node: &Snapshot, out: &mut Samples<'_>, value: fn(&Limiter) -> u64) -> fmt::Result {
    let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
    for (service, limiter) in &node.listeners {
        *sums.entry(service).or_default() += value(limiter);
    }
    sums.iter().try_for_each(|(service, sum)| out.integer(&[service], *sum))
}

fn per_pair(counts: &BTreeMap<(String, String), u64>, out: &mut Samples<'_>) -> fmt::Result {
    let mut counts = counts.iter();
    counts.try_for_each(|((first, second), count)| out.integer(&[first, second], *count))
}
