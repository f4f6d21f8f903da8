//! Admin queries that combine the reports of all nodes: the list of groups, the progress of a drain, and the
//! consistency check.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_error::{AdminError, Kind};
use admin_types as api;
use core_types::{BoxFuture, GroupId, NodeId};
use state::digest::MailboxDigest;
use tokio::time::Instant;

use crate::Cluster;
use crate::consistency::{self, Evidence};
use crate::membership::decommission::{self, Reports, leader_of};
use crate::placement::ClusterLayout;
use crate::report;

/// Reads the layout with the directory's quorum, or else from the local replica. These queries must work during an
/// outage.
async fn read_layout(cluster: &Cluster) -> Result<ClusterLayout, AdminError> {
    let unreachable = |error: String| AdminError::new(Kind::Unreachable, error);
    let layout = match ClusterLayout::read_confirmed(cluster).await {
        Ok(layout) => layout,
        Err(_) => ClusterLayout::read(cluster)
            .await
            .map_err(|error| unreachable(error.to_string()))?,
    };
    if layout.nodes.is_empty() {
        return Err(unreachable("this node does not have the directory yet".to_owned()));
    }
    Ok(layout)
}

/// Every group, as its replicas report it.
pub fn groups(cluster: &Cluster) -> BoxFuture<'_, Result<Vec<api::Group>, AdminError>> {
    Box::pin(async move {
        let layout = read_layout(cluster).await?;
        let reports = report::collect_reports(cluster, &layout.node_ids(), false).await;
        let numbers = |nodes: &mut dyn Iterator<Item = &NodeId>| nodes.map(|node| node.0).collect::<Vec<_>>();
        let group = |row: &state::rows::GroupRow| {
            let leader = leader_of(&reports, row.group);
            let mut group = api::Group {
                group: row.group.0,
                incarnation: row.incarnation.0,
                wanted: numbers(&mut row.voters.iter()),
                digests: consistency::digest_state(&reports, row).to_owned(),
                accounts: row.account_count,
                pinned: layout.pinned.contains(&row.group),
                recoveries: layout
                    .recovered
                    .iter()
                    .filter(|of| of.group == row.group)
                    .map(recovery)
                    .collect(),
                ..api::Group::default()
            };
            if let Some(leader) = leader {
                group.leader = leader.leader.map(|node| node.0);
                group.term = leader.term;
                group.applied = leader.applied;
                group.voters = numbers(&mut leader.voters.iter());
                group.learners = numbers(&mut leader.learners.iter());
                group.lag = leader.lag.iter().map(|(node, lag)| (node.0, *lag)).collect();
                group.under_replicated = leader.blobs.map_or(0, |blobs| blobs.under_replicated);
                group.waits.clone_from(&leader.waits);
            }
            group
        };
        Ok(layout.groups.iter().map(group).collect())
    })
}

fn recovery(row: &state::rows::RecoveredGroupRow) -> api::Recovery {
    api::Recovery {
        incarnation: row.incarnation.0,
        ended: row.ended.0,
        node: row.by.0,
        applied: row.applied,
        time: row.time.0,
    }
}

/// The progress of decommissioning a node.
pub fn departure(cluster: &Cluster, node: u64) -> BoxFuture<'_, Result<api::Departure, AdminError>> {
    Box::pin(async move {
        let layout = read_layout(cluster).await?;
        let row = layout.nodes.iter().find(|row| row.node.0 == node);
        let Some(row) = row else {
            if layout.removed.contains(&NodeId(node)) {
                return Ok(decommission::removed(NodeId(node)));
            }
            return Err(AdminError::new(Kind::NoSuchObject, format!("there is no node {node}")));
        };
        let reports = report::collect_reports(cluster, &layout.node_ids(), false).await;
        let mut departure = decommission::departure(&layout, &reports, row);
        if departure.state == "drained" && departure.reachable {
            // The handover follows the reports, which have shown that the node has nothing left to merge.
            let groups = decommission::groups_of(&layout, row).map(|group| group.group);
            let groups = groups.filter(|group| *group != GroupId::DIRECTORY).collect();
            decommission::add_handover(&mut departure, report::handover(cluster, row.node, groups).await);
        }
        Ok(departure)
    })
}

/// How long another node has been unreachable from this one; `None` if it is reachable.
pub fn unreachable_for(cluster: &Cluster, node: NodeId) -> Option<Duration> {
    let missed = cluster.health.reachability.unreachable_for(node);
    missed.filter(|_| node != cluster.identity.node())
}

/// Runs the consistency check. It requests a blob scan on every node, and polls until the result is clean, a replica
/// has diverged, or the time is up.
pub fn agreement(cluster: &Cluster) -> BoxFuture<'_, Result<api::Agreement, AdminError>> {
    Box::pin(async move {
        let started = Instant::now();
        let layout = read_layout(cluster).await?;
        let members = layout.node_ids();
        let mut unmerged = report::unmerged(cluster, &members).await;
        let mut reports = report::collect_reports(cluster, &members, true).await;
        let mut scans = BTreeMap::new();
        record_requested_scans(&mut scans, &reports);
        loop {
            let evidence = Evidence {
                layout: &layout,
                reports: &reports,
                scans: &scans,
                unmerged: &unmerged,
            };
            let mut agreement = consistency::check(&evidence);
            let has_diverged = agreement.groups.iter().any(|group| divergent_replicas(group).is_some());
            let timeout = if reports.values().all(Result::is_ok) {
                TIMEOUT
            } else {
                TIMEOUT_WITH_NODES_DOWN
            };
            if (agreement.agree && agreement.complete) || has_diverged || started.elapsed() >= timeout {
                for group in &mut agreement.groups {
                    if let Some((reference, others)) = divergent_replicas(group) {
                        group.mailboxes = divergent_mailboxes(cluster, GroupId(group.group), reference, &others).await;
                    }
                }
                return Ok(agreement);
            }
            tokio::time::sleep(PAUSE).await;
            let before = std::mem::replace(&mut unmerged, report::unmerged(cluster, &members).await);
            if before.iter().any(|node| !unmerged.contains(node)) {
                // The scans so far have not seen the merged mail.
                scans.clear();
            }
            // A node that was starting missed the request for a fresh scan.
            let rescan = reports
                .iter()
                .any(|(node, report)| report.is_ok() && !scans.contains_key(node));
            reports = report::collect_reports(cluster, &members, rescan).await;
            if rescan {
                record_requested_scans(&mut scans, &reports);
            }
        }
    })
}

/// Records which blob scan each node has to finish, unless one is recorded already.
fn record_requested_scans(scans: &mut BTreeMap<NodeId, u64>, reports: &Reports) {
    for (node, report) in reports {
        if let Ok(report) = report {
            scans.entry(*node).or_insert(report.requested_scan);
        }
    }
}

/// If replicas have diverged, returns a reference node and the nodes to compare with it. The reference agrees with the
/// majority, if there is one.
fn divergent_replicas(group: &api::GroupAgreement) -> Option<(NodeId, Vec<NodeId>)> {
    let in_state = |state: &str| {
        let found = group.replicas.iter().filter(|replica| replica.state == state);
        found.map(|replica| NodeId(replica.node)).collect::<Vec<_>>()
    };
    let agreeing = in_state("agrees");
    let divergent = in_state("differs");
    match agreeing.first().or_else(|| divergent.first()) {
        Some(reference) if !divergent.is_empty() => Some((
            *reference,
            divergent.iter().copied().filter(|node| node != reference).collect(),
        )),
        _ => None,
    }
}

/// The names of the mailboxes whose digests differ between `reference` and any of `others`.
async fn divergent_mailboxes(cluster: &Cluster, group: GroupId, reference: NodeId, others: &[NodeId]) -> Vec<String> {
    let Ok((index, expected)) = report::mailboxes(cluster, reference, group).await else {
        return Vec::new();
    };
    let mut different: Vec<MailboxDigest> = Vec::new();
    for other in others {
        match report::mailboxes(cluster, *other, group).await {
            // Digests from different log indexes may differ without any fault.
            Ok((theirs_index, theirs)) if index.is_some() && theirs_index == index => {
                different.extend(expected.iter().filter(|mailbox| !theirs.contains(mailbox)).cloned());
                different.extend(theirs.into_iter().filter(|mailbox| !expected.contains(mailbox)));
            }
            _ => {}
        }
    }
    let mut names = Vec::new();
    for mailbox in different {
        let account = mailbox.account;
        let row = cluster.store.directory().query(|reader| reader.account(account)).await;
        let address = row
            .ok()
            .flatten()
            .map_or_else(|| account.to_string(), |row| row.address.to_string());
        names.push(format!("{address}: {}", mailbox.name));
    }
    names.sort();
    names.dedup();
    names.truncate(MAILBOXES_NAMED_MAX);
    names
}

/// How long the check may take. It is less than the command line's timeout.
const TIMEOUT: Duration = Duration::from_secs(40);
/// The timeout while a node does not answer, when the result cannot become complete.
const TIMEOUT_WITH_NODES_DOWN: Duration = Duration::from_secs(10);
/// Between two polls.
const PAUSE: Duration = Duration::from_millis(400);
/// The most mailboxes that are named for one group.
const MAILBOXES_NAMED_MAX: usize = 1000;
