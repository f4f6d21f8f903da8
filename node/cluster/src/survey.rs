//! Answers for which all nodes are asked: groups, nodes that leave, the proof that copies agree.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_error::{AdminError, Kind};
use admin_types as api;
use core_types::{BoxFuture, GroupId, NodeId};
use state::digest::MailboxDigest;
use tokio::time::Instant;

use crate::Cluster;
use crate::consistency::{self, Evidence};
use crate::membership::decommission::{self, leader_of};
use crate::placement::Known;
use crate::report;

/// The newest that the directory's majority has; what this node has, where there is no majority: that is when people ask.
async fn known(cluster: &Cluster) -> Result<Known, AdminError> {
    let unreachable = |error: String| AdminError::new(Kind::Unreachable, error);
    let known = match Known::read_newest(cluster).await {
        Ok(known) => known,
        Err(_) => Known::read(cluster).await.map_err(unreachable)?,
    };
    if known.nodes.is_empty() {
        return Err(unreachable("this node does not have the directory yet".to_owned()));
    }
    Ok(known)
}

/// Every group, as its replicas report it.
pub fn groups(cluster: &Cluster) -> BoxFuture<'_, Result<Vec<api::Group>, AdminError>> {
    Box::pin(async move {
        let known = known(cluster).await?;
        let reports = report::of_all(cluster, &decommission::members(&known), false).await;
        let numbers = |nodes: &mut dyn Iterator<Item = &NodeId>| nodes.map(|node| node.0).collect::<Vec<_>>();
        let group = |row: &state::rows::GroupRow| {
            let leader = leader_of(&reports, row.group);
            let mut group = api::Group {
                group: row.group.0,
                incarnation: row.incarnation.0,
                wanted: numbers(&mut row.voters.iter()),
                digests: consistency::digests(&reports, row).to_owned(),
                accounts: row.account_count,
                pinned: known.pinned.contains(&row.group),
                recoveries: known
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
        Ok(known.groups.iter().map(group).collect())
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
        let known = known(cluster).await?;
        let row = known.nodes.iter().find(|row| row.node.0 == node);
        let Some(row) = row else {
            if known.removed.contains(&NodeId(node)) {
                return Ok(decommission::removed(NodeId(node)));
            }
            return Err(AdminError::new(Kind::NoSuchObject, format!("there is no node {node}")));
        };
        let reports = report::of_all(cluster, &decommission::members(&known), false).await;
        let mut departure = decommission::departure(&known, &reports, row);
        if departure.state == "drained" && departure.reachable {
            // After the reports, which show that it has nothing left to merge.
            let groups = decommission::groups_of(&known, row).map(|group| group.group);
            let groups = groups.filter(|group| *group != GroupId::DIRECTORY).collect();
            decommission::add_handover(&mut departure, report::handover(cluster, row.node, groups).await);
        }
        Ok(departure)
    })
}

/// For how long this node has been unable to reach another one. `None` if it reaches it.
pub fn unreachable_for(cluster: &Cluster, node: NodeId) -> Option<Duration> {
    let missed = cluster.health.reach.missed(node);
    missed.filter(|_| node != cluster.identity.node())
}

/// Has every node look at its blobs, and asks until all is seen or the time is up.
pub fn agreement(cluster: &Cluster) -> BoxFuture<'_, Result<api::Agreement, AdminError>> {
    Box::pin(async move {
        let begun = Instant::now();
        let known = known(cluster).await?;
        let members = decommission::members(&known);
        let mut unmerged = report::unmerged(cluster, &members).await;
        let mut reports = report::of_all(cluster, &members, true).await;
        let mut looks = BTreeMap::new();
        note_looks(&mut looks, &reports);
        loop {
            let evidence = Evidence {
                known: &known,
                reports: &reports,
                looks: &looks,
                unmerged: &unmerged,
            };
            let mut agreement = consistency::judge(&evidence);
            let is_certain = agreement.groups.iter().any(|group| differs(group).is_some());
            let timeout = if reports.values().all(Result::is_ok) {
                TIMEOUT
            } else {
                TIMEOUT_WITH_NODES_DOWN
            };
            if (agreement.agree && agreement.complete) || is_certain || begun.elapsed() >= timeout {
                for group in &mut agreement.groups {
                    if let Some((one, others)) = differs(group) {
                        group.mailboxes = different_mailboxes(cluster, GroupId(group.group), one, &others).await;
                    }
                }
                return Ok(agreement);
            }
            tokio::time::sleep(PAUSE).await;
            let before = std::mem::replace(&mut unmerged, report::unmerged(cluster, &members).await);
            if before.iter().any(|node| !unmerged.contains(node)) {
                // The scans so far have not seen the merged mail.
                looks.clear();
            }
            // A node that was starting missed the request for a fresh scan.
            let afresh = reports
                .iter()
                .any(|(node, report)| report.is_ok() && !looks.contains_key(node));
            reports = report::of_all(cluster, &members, afresh).await;
            if afresh {
                note_looks(&mut looks, &reports);
            }
        }
    })
}

/// Notes which scan of its blobs each node has to finish, unless that is known.
fn note_looks(looks: &mut BTreeMap<NodeId, u64>, reports: &BTreeMap<NodeId, Result<report::NodeReport, String>>) {
    for (node, report) in reports {
        if let Ok(report) = report {
            looks.entry(*node).or_insert(report.wanted_look);
        }
    }
}

/// A node whose copy is to be compared with those of others, mailbox by mailbox.
fn differs(group: &api::GroupAgreement) -> Option<(NodeId, Vec<NodeId>)> {
    let in_state = |state: &str| {
        let found = group.replicas.iter().filter(|replica| replica.state == state);
        found.map(|replica| NodeId(replica.node)).collect::<Vec<_>>()
    };
    let (right, wrong) = (in_state("agrees"), in_state("differs"));
    match right.first().or_else(|| wrong.first()) {
        Some(one) if !wrong.is_empty() => Some((*one, wrong.iter().copied().filter(|node| node != one).collect())),
        _ => None,
    }
}

async fn different_mailboxes(cluster: &Cluster, group: GroupId, one: NodeId, others: &[NodeId]) -> Vec<String> {
    let Ok((index, mine)) = report::mailboxes(cluster, one, group).await else {
        return Vec::new();
    };
    let mut different: Vec<MailboxDigest> = Vec::new();
    for other in others {
        match report::mailboxes(cluster, *other, group).await {
            // Otherwise they are of different times, and it says nothing that they differ.
            Ok((theirs_index, theirs)) if index.is_some() && theirs_index == index => {
                different.extend(mine.iter().filter(|mailbox| !theirs.contains(mailbox)).cloned());
                different.extend(theirs.into_iter().filter(|mailbox| !mine.contains(mailbox)));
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

/// How long the copies are looked at: less than the command line waits.
const TIMEOUT: Duration = Duration::from_secs(40);
/// The same while a node does not answer: the result will not be complete.
const TIMEOUT_WITH_NODES_DOWN: Duration = Duration::from_secs(10);
/// Between two questions.
const PAUSE: Duration = Duration::from_millis(400);
/// Mailboxes that are named for one group.
const MAILBOXES_NAMED_MAX: usize = 1000;
