//! Every metric of a node, declared once. The scrape and the reference page come from this list.
//!
//! A counter or histogram that another crate updates is a `prometheus_client` value owned by that node's instance of
//! the crate. Put a clone of it in the [`Snapshot`], and pass it to [`Samples::add`] in its entry here.

use std::fmt::{self, Display};

use admin_api::{GroupStatus, Health};
use cluster::uplinks::LinkMetrics;
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use worker::{State, WorkerStatus};

use super::encode::{Metric, Samples, Section};
use super::{Snapshot, mail};

pub(super) const SECTIONS: &[Section] = &[
    Section {
        title: "Node",
        intro: "",
        needs_sites: false,
        metrics: NODE,
    },
    Section {
        title: "Clients",
        intro: "`service` is a key of `[listen]`. `protocol` and `outcome` are those of the [log lines](logs.md).",
        needs_sites: false,
        metrics: mail::CLIENTS,
    },
    Section {
        title: "Mail",
        intro: "Each node counts what it did itself, so aggregate these with `sum`.",
        needs_sites: false,
        metrics: mail::MAIL,
    },
    Section {
        title: "Groups",
        intro: "The merge metrics describe the last survivor-mode merge that this node performed since it started. Timestamps\n\
                are seconds since 1970.",
        needs_sites: false,
        metrics: GROUPS,
    },
    Section {
        title: "Queue",
        intro: "Every node reports the entries of all groups, so aggregate the first two metrics with `max`. Aggregate the\n\
                other two with `sum`.",
        needs_sites: false,
        metrics: QUEUE,
    },
    Section {
        title: "Workers",
        intro: "A [worker](../operations/monitoring.md#workers) is a background loop, and a run is one pass of it.",
        needs_sites: false,
        metrics: WORKERS,
    },
    Section {
        title: "Links between sites",
        intro: "These appear only with several sites. An idle metered uplink is not up. Each replica of a group reports the\n\
                same waiting recipients, and only if there are any.",
        needs_sites: true,
        metrics: LINKS,
    },
];

const NODE: &[Metric] = &[
    Metric {
        name: "everpost_health",
        kind: Gauge,
        labels: &[],
        help: "0 OK, 1 warning, 2 error",
        read: |node, out| {
            let health = match node.status.health {
                Health::Ok => 0,
                Health::Warning => 1,
                Health::Error => 2,
            };
            out.integer(&[], health)
        },
    },
    Metric {
        name: "everpost_goal",
        kind: Gauge,
        labels: &["goal", "state"],
        help: "1 for the state of each goal as this node sees it: ok, failing or unknown",
        read: |node, out| {
            let goals = node.status.goals.unwrap_or_default();
            let mut all = admin_api::status::Goal::ALL.into_iter();
            all.try_for_each(|goal| out.integer(&[&goal.name(), &goals.get(goal).name()], 1))
        },
    },
    Metric {
        name: "everpost_backup_behind_seconds",
        kind: Gauge,
        labels: &[],
        help: "Age of the oldest change that the following backup lacks, or 0. Absent without such a backup",
        read: |node, out| {
            let behind = node.status.backup.as_ref().and_then(|backup| backup.behind_seconds);
            behind.map_or(Ok(()), |seconds| out.integer(&[], seconds))
        },
    },
    Metric {
        name: "everpost_node_reachable",
        kind: Gauge,
        labels: &["node"],
        help: "1 if that node is reachable from this one",
        read: |node, out| {
            let mut peers = node.status.nodes.iter();
            peers.try_for_each(|peer| out.integer(&[&peer.node], u64::from(peer.state != "unreachable")))
        },
    },
    Metric {
        name: "everpost_request_memory_limit_bytes",
        kind: Gauge,
        labels: &[],
        help: "Memory budget of web requests",
        read: |node, out| out.integer(&[], node.request_memory.limit_bytes),
    },
    Metric {
        name: "everpost_request_memory_reserved_bytes",
        kind: Gauge,
        labels: &[],
        help: "Memory that web requests have reserved",
        read: |node, out| out.integer(&[], node.request_memory.reserved_bytes),
    },
    Metric {
        name: "everpost_request_memory_waiting",
        kind: Gauge,
        labels: &[],
        help: "Web requests that wait for memory",
        read: |node, out| out.integer(&[], node.request_memory.waiting_count),
    },
    Metric {
        name: "everpost_request_memory_refused_total",
        kind: Counter,
        labels: &[],
        help: "Web requests that got no memory in time",
        read: |node, out| out.integer(&[], node.request_memory.refused_count),
    },
    Metric {
        name: "everpost_request_memory_evicted_total",
        kind: Counter,
        labels: &[],
        help: "Requests of slow clients that were ended to free memory",
        read: |node, out| out.integer(&[], node.request_memory.evicted_count),
    },
    Metric {
        name: "everpost_blobs",
        kind: Gauge,
        labels: &[],
        help: "Message files on this node",
        read: |node, out| out.integer(&[], node.status.blobs.count),
    },
    Metric {
        name: "everpost_blob_bytes",
        kind: Gauge,
        labels: &[],
        help: "Size of the message files on disk",
        read: |node, out| out.integer(&[], node.status.blobs.bytes),
    },
    Metric {
        name: "everpost_blobs_under_replicated",
        kind: Gauge,
        labels: &[],
        help: "Messages with too few copies",
        read: |node, out| out.integer(&[], node.status.blobs.under_replicated),
    },
    Metric {
        name: "everpost_blobs_damaged",
        kind: Gauge,
        labels: &[],
        help: "Corrupt copies found since startup",
        read: |node, out| out.integer(&[], node.status.blobs.corrupt),
    },
    Metric {
        name: "everpost_scrub_age_seconds",
        kind: Gauge,
        labels: &[],
        help: "Time since the last complete scrub of the message files",
        read: |node, out| out.integer(&[], node.scrub_age.as_secs()),
    },
    Metric {
        name: "everpost_search_indexed_messages",
        kind: Gauge,
        labels: &[],
        help: "Messages in this node's full-text index",
        read: |node, out| out.integer(&[], node.search.indexed),
    },
    Metric {
        name: "everpost_search_pending_messages",
        kind: Gauge,
        labels: &[],
        help: "Messages that wait for the indexer",
        read: |node, out| out.integer(&[], node.search.pending),
    },
    Metric {
        name: "everpost_search_index_bytes",
        kind: Gauge,
        labels: &[],
        help: "Size of the full-text index on disk",
        read: |node, out| out.integer(&[], node.search.bytes),
    },
    Metric {
        name: "everpost_spool_messages",
        kind: Gauge,
        labels: &[],
        help: "Messages in this node's spool",
        read: |node, out| out.integer(&[], node.status.spool),
    },
    Metric {
        name: "everpost_disk_free_bytes",
        kind: Gauge,
        labels: &[],
        help: "Free disk space; less if inodes are running out",
        read: |node, out| out.integer(&[], node.status.disk.free_bytes),
    },
    Metric {
        name: "everpost_index_bytes",
        kind: Gauge,
        labels: &[],
        help: "Size of the index",
        read: |node, out| out.integer(&[], node.status.disk.index_bytes),
    },
];

const GROUPS: &[Metric] = &[
    Metric {
        name: "everpost_group_applied_index",
        kind: Gauge,
        labels: &["group"],
        help: "The last log entry applied on this node",
        read: |node, out| per_group(node, out, |group| group.applied),
    },
    Metric {
        name: "everpost_group_has_leader",
        kind: Gauge,
        labels: &["group"],
        help: "1 if the group has a leader",
        read: |node, out| per_group(node, out, |group| u64::from(group.leader.is_some())),
    },
    Metric {
        name: "everpost_group_is_leader",
        kind: Gauge,
        labels: &["group"],
        help: "1 if this node is the leader",
        read: |node, out| per_group(node, out, |group| u64::from(group.role == "leader")),
    },
    Metric {
        name: "everpost_group_alone_since_timestamp_seconds",
        kind: Gauge,
        labels: &["group"],
        help: "When survivor mode began here, or 0",
        read: |node, out| {
            per_group(node, out, |group| {
                group.alone.as_ref().and_then(|alone| alone.since).unwrap_or(0) / 1000
            })
        },
    },
    Metric {
        name: "everpost_group_alone_changes",
        kind: Gauge,
        labels: &["group"],
        help: "Changes from survivor mode that are not yet merged",
        read: |node, out| per_group(node, out, |group| group.alone.as_ref().map_or(0, |alone| alone.changes)),
    },
    Metric {
        name: "everpost_group_merge_timestamp_seconds",
        kind: Gauge,
        labels: &["group"],
        help: "When the last merge happened, or 0",
        read: |node, out| {
            per_group(node, out, |group| {
                group.merged.as_ref().map_or(0, |merged| merged.time / 1000)
            })
        },
    },
    Metric {
        name: "everpost_group_merge_messages",
        kind: Gauge,
        labels: &["group"],
        help: "Messages added by the last merge",
        read: |node, out| {
            per_group(node, out, |group| {
                group.merged.as_ref().map_or(0, |merged| merged.messages)
            })
        },
    },
    Metric {
        name: "everpost_group_merge_renumbered_messages",
        kind: Gauge,
        labels: &["group"],
        help: "Merged messages that got new UIDs",
        read: |node, out| {
            per_group(node, out, |group| {
                group.merged.as_ref().map_or(0, |merged| merged.renumbered)
            })
        },
    },
    Metric {
        name: "everpost_group_merge_rehomed_messages",
        kind: Gauge,
        labels: &["group"],
        help: "Merged messages moved from a deleted mailbox",
        read: |node, out| {
            per_group(node, out, |group| {
                group.merged.as_ref().map_or(0, |merged| merged.rehomed)
            })
        },
    },
    Metric {
        name: "everpost_mirror_lag_seconds",
        kind: Gauge,
        labels: &["group"],
        help: "Lag of the group's mirror; +Inf if unknown",
        read: |node, out| {
            node.mirrors.iter().try_for_each(|mirror| match mirror.lag_seconds {
                Some(lag) => out.integer(&[&mirror.group], lag),
                None => out.float(&[&mirror.group], f64::INFINITY),
            })
        },
    },
];

const QUEUE: &[Metric] = &[
    Metric {
        name: "everpost_queue_entries",
        kind: Gauge,
        labels: &["state"],
        help: "Entries that are waiting, deferred, under_way, held or damaged",
        read: |node, out| {
            let queue = &node.status.queue_status;
            out.integer(&[&"waiting"], queue.waiting)?;
            out.integer(&[&"deferred"], queue.deferred)?;
            out.integer(&[&"under_way"], queue.under_way)?;
            out.integer(&[&"held"], queue.held)?;
            out.integer(&[&"damaged"], queue.damaged)
        },
    },
    Metric {
        name: "everpost_held_messages",
        kind: Gauge,
        labels: &[],
        help: "Entries that the filter holds; the other metrics of the queue leave them out",
        read: |node, out| out.integer(&[], node.status.queue_status.filter_held),
    },
    Metric {
        name: "everpost_queue_oldest_seconds",
        kind: Gauge,
        labels: &[],
        help: "Age of the oldest entry",
        read: |node, out| out.integer(&[], node.status.queue_status.oldest_seconds.unwrap_or(0)),
    },
    Metric {
        name: "everpost_queue_attempts",
        kind: Gauge,
        labels: &[],
        help: "This node's delivery attempts in flight",
        read: |node, out| out.integer(&[], node.status.queue_status.done.under_way),
    },
    Metric {
        name: "everpost_queue_recipients_total",
        kind: Counter,
        labels: &["outcome"],
        help: "This node's results: sent, deferred, bounced or expired",
        read: |node, out| {
            let done = &node.status.queue_status.done;
            out.integer(&[&"sent"], done.sent)?;
            out.integer(&[&"deferred"], done.deferred)?;
            out.integer(&[&"bounced"], done.bounced)?;
            out.integer(&[&"expired"], done.expired)
        },
    },
];

const WORKERS: &[Metric] = &[
    Metric {
        name: "everpost_worker_runs_total",
        kind: Counter,
        labels: &["worker"],
        help: "Runs that have ended",
        read: |node, out| per_worker(node, out, |worker| worker.runs),
    },
    Metric {
        name: "everpost_worker_errors_total",
        kind: Counter,
        labels: &["worker"],
        help: "Runs that failed",
        read: |node, out| per_worker(node, out, |worker| worker.errors),
    },
    Metric {
        name: "everpost_worker_failing",
        kind: Gauge,
        labels: &["worker"],
        help: "1 if the last run failed",
        read: |node, out| per_worker(node, out, |worker| u64::from(worker.is_failing)),
    },
    Metric {
        name: "everpost_worker_busy_seconds",
        kind: Gauge,
        labels: &["worker"],
        help: "Duration of the run in progress, or 0",
        read: |node, out| {
            per_worker(node, out, |worker| match worker.state {
                State::Busy(time) => time.as_secs(),
                State::Idle | State::Stopped => 0,
            })
        },
    },
];

const LINKS: &[Metric] = &[
    Metric {
        name: "everpost_uplink_up",
        kind: Gauge,
        labels: &["uplink", "metered"],
        help: "1 if the uplink reaches the Internet or another site",
        read: |node, out| {
            let mut uplinks = node.wan.iter().flat_map(|wan| &wan.uplinks);
            uplinks.try_for_each(|uplink| out.integer(&[&uplink.name, &uplink.is_metered], u64::from(uplink.is_up)))
        },
    },
    Metric {
        name: "everpost_link_state",
        kind: Gauge,
        labels: LINK_LABELS,
        help: "0 up, 1 probation, 2 degraded, 3 suspect, 4 down",
        read: |node, out| per_link(node, |labels, link| out.integer(labels, link.condition as u64)),
    },
    Metric {
        name: "everpost_link_used",
        kind: Gauge,
        labels: LINK_LABELS,
        help: "1 if the link carries the requests",
        read: |node, out| per_link(node, |labels, link| out.integer(labels, u64::from(link.is_used))),
    },
    Metric {
        name: "everpost_link_rtt_seconds",
        kind: Gauge,
        labels: LINK_LABELS,
        help: "Round-trip time",
        read: |node, out| per_link(node, |labels, link| out.float(labels, link.rtt.as_secs_f64())),
    },
    Metric {
        name: "everpost_link_loss_ratio",
        kind: Gauge,
        labels: LINK_LABELS,
        help: "Recent packet loss",
        read: |node, out| {
            per_link(node, |labels, link| {
                out.float(labels, link.loss_permille as f64 / 1000.0)
            })
        },
    },
    Metric {
        name: "everpost_link_sent_bytes_total",
        kind: Counter,
        labels: LINK_LABELS,
        help: "Bytes sent on the current connection",
        read: |node, out| per_link(node, |labels, link| out.integer(labels, link.sent_bytes)),
    },
    Metric {
        name: "everpost_link_received_bytes_total",
        kind: Counter,
        labels: LINK_LABELS,
        help: "Bytes received on the current connection",
        read: |node, out| per_link(node, |labels, link| out.integer(labels, link.received_bytes)),
    },
    Metric {
        name: "everpost_site_waiting_recipients",
        kind: Gauge,
        labels: &["group", "site"],
        help: "Recipients for that site in the group's queue",
        read: |node, out| {
            let mut waiting = node.wan.iter().flat_map(|wan| &wan.waiting);
            waiting.try_for_each(|((group, site), count)| out.integer(&[&group.0, &site.0], *count))
        },
    },
];

const LINK_LABELS: &[&str] = &["node", "uplink", "to"];

fn per_group(node: &Snapshot, out: &mut Samples<'_>, value: fn(&GroupStatus) -> u64) -> fmt::Result {
    let mut groups = node.status.groups.iter();
    groups.try_for_each(|group| out.integer(&[&group.group], value(group)))
}

fn per_worker(node: &Snapshot, out: &mut Samples<'_>, value: fn(&WorkerStatus) -> u64) -> fmt::Result {
    // A worker stops with its group's replica; its last failure would otherwise raise an alert for ever.
    let mut workers = node.workers.iter().filter(|worker| worker.state != State::Stopped);
    workers.try_for_each(|worker| out.integer(&[&worker.name], value(worker)))
}

fn per_link(node: &Snapshot, mut add: impl FnMut(&[&dyn Display], &LinkMetrics) -> fmt::Result) -> fmt::Result {
    let mut links = node.wan.iter().flat_map(|wan| &wan.links);
    links.try_for_each(|link| add(&[&link.node.0, &link.uplink, &link.to], link))
}
