//! Decommissioning a mirror or a site: the checks before it, and deleting a mirror's replicas afterwards.
//!
//! Each `*_blocker` function returns a reason against the removal, or `None`. The reasons are collected as `waits`,
//! which call for a retry, and `would_lose`, which name data at risk.
//!
//! Invariant: a node that does not answer is never assumed to have no data.
//!
//! Not here: decommissioning a single node (`membership::decommission`).

use std::time::Duration;

use admin_error::AdminError;
use admin_types as api;
use core_types::{BoxFuture, GroupId, NodeId, SiteId};
use futures_util::future::join_all;
use raft::log::GroupKey;
use state::rows::GroupRow;

use super::unknown_groups::may_be_removed;
use super::wire::{Request, ask};
use crate::Cluster;
use crate::error::ClusterError;
use crate::membership::decommission::{Reports, leader_of, replicas_of};
use crate::placement::ClusterLayout;
use crate::placement::plan::learners::holds;
use crate::report;

/// The reasons why the mirrors of these groups cannot be removed yet.
pub fn mirror_waits<'a>(
    cluster: &'a Cluster,
    groups: &'a [GroupId],
) -> BoxFuture<'a, Result<api::Closure, AdminError>> {
    Box::pin(async move {
        let layout = super::read_layout(cluster).await?;
        let reports = report::collect_reports(cluster, &layout.node_ids()).await;
        let mut waits = Vec::new();
        let mut would_lose = Vec::new();
        for (mirror, row) in layout.mirrors.iter().filter(|(_, row)| groups.contains(&row.group)) {
            let nodes = layout.nodes_at(mirror.sides(row).1);
            waits.extend(voter_blocker(&reports, row, &nodes));
            waits.extend(old_incarnation_blocker(&reports, row, &nodes));
            would_lose.extend(missing_blobs_blocker(&reports, row));
            // The mirror's site can have mail of its own only if the group was ever recovered or failed over.
            if row.incarnation.recoveries() > 0 {
                waits.extend(nodes.iter().filter_map(|node| unmerged_mail_blocker(&reports, *node)));
            }
        }
        waits.sort();
        waits.dedup();
        Ok(api::Closure {
            removed: false,
            waits,
            would_lose,
        })
    })
}

/// The reasons why a closed site cannot be removed yet.
pub fn closure(cluster: &Cluster, site: SiteId) -> BoxFuture<'_, Result<api::Closure, AdminError>> {
    Box::pin(async move {
        let layout = super::read_layout(cluster).await?;
        let nodes = layout.nodes_at(site);
        let mut closure = api::Closure::default();
        // A clean result is checked twice. During one pass, mail can move from a spool to a queue, or a DSN to another
        // queue, and be missed in both places.
        for _ in 0..2 {
            let reports = report::collect_reports(cluster, &layout.node_ids()).await;
            let has_replica_there = |row: &&GroupRow| {
                row.site != Some(site) && row.voters.iter().chain(&row.learners).any(|node| nodes.contains(node))
            };
            for row in layout.groups.iter().filter(has_replica_there) {
                closure.waits.extend(voter_blocker(&reports, row, &nodes));
                let blocker = old_incarnation_blocker(&reports, row, &nodes);
                closure
                    .would_lose
                    .extend(blocker.or_else(|| missing_blobs_blocker(&reports, row)));
            }
            for node in nodes.clone() {
                let found = match unmerged_mail_blocker(&reports, node) {
                    Some(reason) => Ok(vec![reason]),
                    None => ask(cluster, node, Request::Queues).await,
                };
                closure
                    .would_lose
                    .extend(found.unwrap_or_else(|error| vec![format!("node {node}: {error}")]));
            }
            if closure != api::Closure::default() {
                break;
            }
        }
        closure.would_lose.sort();
        closure.would_lose.dedup();
        Ok(closure)
    })
}

/// A reason if one of `nodes` is an actual or planned voter of the group, or if no stable leader can rule that out.
fn voter_blocker(reports: &Reports, row: &GroupRow, nodes: &[NodeId]) -> Option<String> {
    let group = row.group;
    let Some(leader) = leader_of(reports, group).filter(|leader| leader.incarnation == row.incarnation) else {
        return Some(format!("group {group}: no leader answers"));
    };
    if leader.applied < leader.membership {
        return Some(format!("group {group}: its members are changing"));
    }
    let voter = leader
        .voters
        .iter()
        .chain(&row.voters)
        .find(|node| nodes.contains(node))?;
    Some(format!("group {group}: node {voter} still votes"))
}

/// A reason if one of `nodes` has a replica of another incarnation, whose changes are not merged yet.
fn old_incarnation_blocker(reports: &Reports, row: &GroupRow, nodes: &[NodeId]) -> Option<String> {
    let mut replicas = replicas_of(reports, row.group);
    let (node, _) = replicas.find(|(node, replica)| nodes.contains(node) && replica.incarnation != row.incarnation)?;
    Some(format!(
        "group {}: node {node} has not submitted its unreplicated data for merging",
        row.group
    ))
}

/// A reason if a voter of a mailbox group lacks blobs, or has not reported. The leaving nodes may have the only copies.
fn missing_blobs_blocker(reports: &Reports, row: &GroupRow) -> Option<String> {
    let group = row.site.map(|_| row.group)?;
    row.voters.iter().find_map(|voter| {
        let replica = replicas_of(reports, group).find(|(node, _)| node == voter);
        let blobs = replica.and_then(|(_, replica)| replica.blobs);
        match blobs.map(|blobs| blobs.lacking_here) {
            Some(0) => None,
            Some(count) => Some(format!(
                "group {group}: node {voter} lacks the bodies of {count} messages"
            )),
            None => Some(format!(
                "group {group}: node {voter} has not reported which messages it lacks"
            )),
        }
    })
}

/// A reason if the node may have accepted mail that no group has: in its spool, on an island or in a closed replica.
fn unmerged_mail_blocker(reports: &Reports, node: NodeId) -> Option<String> {
    let Some(Ok(report)) = reports.get(&node) else {
        return Some(format!(
            "node {node} does not answer: it may hold the only copy of some mail"
        ));
    };
    if report.spool.is_none_or(|spool| spool.messages > 0 || spool.damaged > 0) {
        return Some(format!("node {node} has messages in its spool"));
    }
    let is_done = report.alone == Some(0) && report.not_opened.is_empty();
    (!is_done).then(|| format!("node {node} may have changes that are not merged yet or were merged only a moment ago"))
}

/// The reasons why this site's queues may hold mail now or later. Empty once this node accepts none and all are empty.
pub(super) async fn queue_blockers(cluster: &Cluster) -> Vec<String> {
    if !cluster.store.intake().has_ended() {
        return vec![format!("node {} still accepts mail", cluster.identity.node())];
    }
    let groups = cluster.store.groups();
    let checks = groups.groups_at_home().into_iter().map(|group| async move {
        let confirmed = groups.read_barrier(group, CONFIRM_TIMEOUT).await;
        let first = groups.query(group, |view| state::mailbox::Reader::new(view).queue(None, 1));
        match (confirmed, first.await) {
            (Ok(()), Ok(first)) if first.is_empty() => None,
            (_, Ok(first)) if !first.is_empty() => Some(format!(
                "group {group}: its queue is not empty; see `everpost queue list` and `everpost hold list`"
            )),
            _ => Some(format!("group {group}: its queue cannot be read now")),
        }
    });
    join_all(checks).await.into_iter().flatten().collect()
}

/// Deletes the local replicas and manifests of mirrors that have ended. Garbage collection deletes their blobs.
pub(super) async fn remove_ended_mirrors(cluster: &Cluster, layout: &ClusterLayout) -> Result<(), ClusterError> {
    // The local read only saves the barrier. Nothing is deleted before the directory's quorum has confirmed it.
    if ended_mirrors(cluster, layout).await?.is_empty() {
        return Ok(());
    }
    for GroupKey { group, incarnation } in
        ended_mirrors(cluster, &ClusterLayout::read_confirmed(cluster).await?).await?
    {
        cluster.groups.remove_group(group, incarnation).await?;
        let old = cluster.manifest.begin_file(group).await?;
        cluster.manifest.remove_files(old).await?;
        tracing::info!(%group, "the group's mirror was removed from this node");
    }
    Ok(())
}

/// The local replicas of groups that belong to another site and are no longer mirrored here, or whose site was removed.
async fn ended_mirrors(cluster: &Cluster, layout: &ClusterLayout) -> Result<Vec<GroupKey>, ClusterError> {
    let node = cluster.identity.node();
    let site = cluster.identity.site();
    // A directory replica that does not list this node may still be catching up.
    if !layout.nodes_at(site).contains(&node) {
        return Ok(Vec::new());
    }
    let is_unwanted = |key: &GroupKey| {
        layout.group(key.group).is_none_or(|row| {
            let is_placed = holds(row, node);
            // While the mirror exists, `placement::retire` deletes its replicas.
            let is_mirrored = layout.limits_replicas && layout.is_held_at(row, site);
            row.site.is_some_and(|home| home != site)
                && !is_placed
                && !is_mirrored
                && row.incarnation == key.incarnation
        })
    };
    let is_used = |group: GroupId| {
        let open = cluster.groups.group(group);
        cluster.repairs.contains(group) || open.is_some_and(|open| open.membership().voters.contains(&node))
    };
    let mut keys = cluster.log.groups();
    keys.retain(|key| is_unwanted(key) && !is_used(key.group));
    if !keys.is_empty() {
        let removed = cluster.store.directory().query(|reader| reader.removed_sites()).await?;
        // An unknown group may also be one that a recovered directory has lost. Its replica must stay.
        keys.retain(|key| layout.group(key.group).is_some() || may_be_removed(key.group, &removed));
    }
    Ok(keys)
}

/// The timeout of a read barrier. It is shorter than the timeout of the request that it serves.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
