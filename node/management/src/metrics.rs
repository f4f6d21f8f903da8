//! Metrics and health over HTTP: `/livez`, `/readyz`, `/metrics` (Prometheus text format).
//!
//! No address, name or subject is ever a label, but the names of uplinks.

use std::fmt::Write;
use std::sync::Arc;

use admin::Node;
use admin_api::{Health, QueueCounts, QueueStatus, Status};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use core_types::GroupId;

use crate::Backend;

/// The routes of the metrics listener.
pub fn router(backend: Arc<Backend>) -> Router {
    Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(backend)
}

/// Whether mail programs find their mailboxes here. The directory counts only where nothing else is: people log in without its majority.
fn serves_mail(status: &Status) -> bool {
    let has_mail = status.groups.iter().any(|group| group.group != GroupId::DIRECTORY.0);
    let mut groups = status.groups.iter();
    groups.all(|group| group.is_served() || (has_mail && group.group == GroupId::DIRECTORY.0))
}

/// Ready: every mailbox group of this site is served, if need be without its majority, and the node is not stopping.
async fn ready(State(backend): State<Arc<Backend>>) -> (StatusCode, String) {
    let cluster = &backend.cluster;
    let stopping = cluster.shutdown.is_stopped();
    let status = backend.status().await;
    let mirrors = cluster
        .store
        .directory()
        .query(|reader| reader.mirrors())
        .await
        .unwrap_or_default();
    let is_mirror = |group| {
        mirrors
            .iter()
            .any(|(_, row)| row.group.0 == group && row.site != Some(cluster.identity.site()))
    };
    let own = status.map(|mut status| {
        status.groups.retain(|group| !is_mirror(group.group));
        status
    });
    match own {
        Ok(status) if !stopping && serves_mail(&status) => (StatusCode::OK, "ok\n".to_owned()),
        Ok(status) => {
            let mut text = String::new();
            for check in status.checks {
                let _ = writeln!(text, "[-] {} {}", check.code, check.message);
            }
            (StatusCode::SERVICE_UNAVAILABLE, text)
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

async fn metrics(State(backend): State<Arc<Backend>>) -> (StatusCode, String) {
    let cluster = &backend.cluster;
    match backend.status().await {
        Ok(status) => (
            StatusCode::OK,
            render(&status) + &cluster::uplinks::metrics(cluster).await + &cluster.health.mirrors.metrics(),
        ),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("# {error}\n")),
    }
}

fn render(status: &Status) -> String {
    let mut text = String::new();
    let mut gauge = |name: &str, help: &str, values: &[(String, u64)]| {
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, value) in values {
            let _ = writeln!(text, "{name}{labels} {value}");
        }
    };
    let one = |value: u64| vec![(String::new(), value)];
    let health = match status.health {
        Health::Ok => 0,
        Health::Warning => 1,
        Health::Error => 2,
    };
    gauge("everpost_health", "0 ok, 1 warning, 2 error", &one(health));
    let reached = status.nodes.iter().map(|node| {
        (
            format!("{{node=\"{}\"}}", node.node),
            u64::from(node.state != "unreachable"),
        )
    });
    gauge(
        "everpost_node_reachable",
        "1 when the node is reachable from this node",
        &reached.collect::<Vec<_>>(),
    );
    group_gauges(status, &mut gauge);
    gauge("everpost_blobs", "blobs on this node", &one(status.blobs.count));
    gauge(
        "everpost_blob_bytes",
        "bytes of blobs on disk",
        &one(status.blobs.bytes),
    );
    gauge(
        "everpost_blobs_under_replicated",
        "under-replicated blobs",
        &one(status.blobs.under_replicated),
    );
    gauge(
        "everpost_blobs_damaged",
        "corrupt blob copies found since the node started",
        &one(status.blobs.corrupt),
    );
    queue_gauges(&status.queue_status, &mut gauge);
    gauge(
        "everpost_spool_messages",
        "messages spooled on this node until their groups are available",
        &one(status.spool),
    );
    gauge(
        "everpost_disk_free_bytes",
        "free disk space in bytes",
        &one(status.disk.free_bytes),
    );
    gauge(
        "everpost_index_bytes",
        "size of the index in bytes",
        &one(status.disk.index_bytes),
    );
    text.push_str(&queue_counters(&status.queue_status.done));
    text
}

fn group_gauges(status: &Status, gauge: &mut impl FnMut(&str, &str, &[(String, u64)])) {
    let per_group = |value: fn(&admin_api::GroupStatus) -> u64| -> Vec<(String, u64)> {
        status
            .groups
            .iter()
            .map(|group| (format!("{{group=\"{}\"}}", group.group), value(group)))
            .collect()
    };
    gauge(
        "everpost_group_applied_index",
        "the last log entry applied here",
        &per_group(|group| group.applied),
    );
    gauge(
        "everpost_group_is_leader",
        "1 when this node leads the group",
        &per_group(|group| u64::from(group.role == "leader")),
    );
    gauge(
        "everpost_group_has_leader",
        "1 when the group has a leader",
        &per_group(|group| u64::from(group.leader.is_some())),
    );
    gauge(
        "everpost_group_alone_changes",
        "survivor-mode changes on this node that are not merged yet",
        &per_group(|group| group.alone.as_ref().map_or(0, |alone| alone.changes)),
    );
    gauge(
        "everpost_group_alone_since_timestamp_seconds",
        "when this node entered survivor mode, in seconds since 1970; 0 when it is not in survivor mode",
        &per_group(|group| group.alone.as_ref().and_then(|alone| alone.since).unwrap_or(0) / 1000),
    );
    gauge(
        "everpost_group_merge_timestamp_seconds",
        "time of the last survivor-mode merge that this node ran since it started, in seconds since 1970; 0 if there \
         was none",
        &per_group(|group| group.merged.as_ref().map_or(0, |merged| merged.time / 1000)),
    );
    gauge(
        "everpost_group_merge_renumbered_messages",
        "messages that got new UIDs in that merge",
        &per_group(|group| group.merged.as_ref().map_or(0, |merged| merged.renumbered)),
    );
    gauge(
        "everpost_group_merge_messages",
        "messages added by that merge",
        &per_group(|group| group.merged.as_ref().map_or(0, |merged| merged.messages)),
    );
    gauge(
        "everpost_group_merge_rehomed_messages",
        "messages in that merge whose mailbox was deleted and that went to a mailbox of the same name or to INBOX",
        &per_group(|group| group.merged.as_ref().map_or(0, |merged| merged.rehomed)),
    );
}

/// Every node tells of the entries of all groups: the greatest value of all nodes counts, not their sum.
fn queue_gauges(queue: &QueueStatus, gauge: &mut impl FnMut(&str, &str, &[(String, u64)])) {
    let states = [
        ("waiting", queue.waiting),
        ("deferred", queue.deferred),
        ("under_way", queue.under_way),
        ("held", queue.held),
        ("damaged", queue.damaged),
    ];
    let states = states.map(|(state, count)| (format!("{{state=\"{state}\"}}"), count));
    gauge("everpost_queue_entries", "queue entries, by state", &states);
    gauge(
        "everpost_queue_oldest_seconds",
        "age of the oldest queue entry",
        &[(String::new(), queue.oldest_seconds.unwrap_or(0))],
    );
    gauge(
        "everpost_queue_attempts",
        "delivery attempts in progress on this node",
        &[(String::new(), queue.done.under_way)],
    );
}

fn queue_counters(done: &QueueCounts) -> String {
    let name = "everpost_queue_recipients_total";
    let mut text =
        format!("# HELP {name} results of this node's delivery attempts, by recipient\n# TYPE {name} counter\n");
    for (outcome, count) in [
        ("sent", done.sent),
        ("deferred", done.deferred),
        ("bounced", done.bounced),
        ("expired", done.expired),
    ] {
        let _ = writeln!(text, "{name}{{outcome=\"{outcome}\"}} {count}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_is_told_by_state_and_what_was_done_as_counters() {
        let queue = QueueStatus {
            deferred: 7,
            oldest_seconds: Some(90),
            done: QueueCounts {
                bounced: 3,
                ..QueueCounts::default()
            },
            ..QueueStatus::default()
        };
        let mut lines = Vec::new();
        queue_gauges(&queue, &mut |name: &str, _: &str, values: &[(String, u64)]| {
            lines.extend(values.iter().map(|(labels, value)| format!("{name}{labels} {value}")));
        });
        assert!(
            lines.contains(&"everpost_queue_entries{state=\"deferred\"} 7".to_owned()),
            "{lines:?}"
        );
        assert!(
            lines.contains(&"everpost_queue_oldest_seconds 90".to_owned()),
            "{lines:?}"
        );
        let counters = queue_counters(&queue.done);
        assert!(counters.contains("# TYPE everpost_queue_recipients_total counter\n"));
        assert!(
            counters.contains("everpost_queue_recipients_total{outcome=\"bounced\"} 3\n"),
            "{counters}"
        );
    }
}
