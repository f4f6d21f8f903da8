//! Names the messages whose content no node has, and gives them up.
//!
//! Invariant: a message is given up only right after every node that may hold its content has said that it lacks it.
//!
//! Not here: finding them in a replica (`maintenance::copies::lost`).

use std::collections::{BTreeMap, BTreeSet};

use admin_error::{AdminError, Kind};
use admin_types::lost::{GiveUp, GivenUp, LostKind, LostMessage};
use core_types::limits::BLOB_PAGE_MAX;
use core_types::{AccountId, BlobId, BoxFuture, GroupId, NodeId, feature_level};
use futures_util::future::join_all;
use mailstore::StoreError;
use state::MailboxOp;
use state::retention::{Location, Retention};

use super::read_layout;
use crate::maintenance::copies::lost::{LostReference, Message, Owner, find};
use crate::maintenance::copies::scans::Depth;
use crate::membership::decommission::Reports;
use crate::membership::replaced;
use crate::placement::ClusterLayout;
use crate::placement::plan::learners::holds;
use crate::{Cluster, report};

/// The lost messages of the whole cluster, as far as its nodes have noticed them.
pub fn list(cluster: &Cluster) -> BoxFuture<'_, Result<Vec<LostMessage>, AdminError>> {
    Box::pin(async move {
        super::check_level(cluster, feature_level::LOST_MESSAGES).await?;
        let layout = read_layout(cluster).await?;
        let reports = report::collect_reports(cluster, &layout.node_ids()).await;
        let mut messages = Vec::new();
        for (group, (_, node)) in counts(&reports) {
            messages.extend(of_group(cluster, node, group).await?);
        }
        Ok(messages)
    })
}

/// The number of lost blobs in this node's groups, and at most `limit` of their messages.
pub fn local(cluster: &Cluster, limit: usize) -> BoxFuture<'_, (u64, Vec<LostMessage>)> {
    Box::pin(async move {
        let mut total = 0;
        let mut messages = Vec::new();
        for (group, count) in report::own_findings(cluster).lost {
            total += count;
            for reference in cluster.health.lost.of(group).into_iter().take(limit - messages.len()) {
                messages.push(describe(cluster, group, reference).await);
            }
        }
        (total, messages)
    })
}

/// What refers to these blobs in this node's groups. It reads all of their messages.
pub fn owners_of<'a>(cluster: &'a Cluster, blobs: &'a [BlobId]) -> BoxFuture<'a, Vec<LostMessage>> {
    Box::pin(async move {
        let groups = cluster.store.groups();
        let mut messages = Vec::new();
        for group in groups.groups().into_iter().filter(|group| *group != GroupId::DIRECTORY) {
            // A replica that cannot be read has its own check.
            let references = find(groups, group, blobs).await.unwrap_or_default();
            for reference in references.into_iter().filter(|it| it.owner != Owner::Unknown) {
                messages.push(describe(cluster, group, reference).await);
            }
        }
        messages
    })
}

/// Removes the messages with these blobs from their mailboxes, and from the deleted mail.
pub fn give_up(cluster: &Cluster, request: GiveUp) -> BoxFuture<'_, Result<GivenUp, AdminError>> {
    Box::pin(async move {
        let group = GroupId(request.group);
        let blobs = parse_blobs(&request)?;
        super::check_level(cluster, feature_level::LOST_MESSAGES).await?;
        // The legal holds and the members must be current.
        cluster.store.directory().confirm().await?;
        if let Some(node) = replaced::list(cluster).await?.first().map(|replaced| replaced.node) {
            let text = format!(
                "the old volume of node {node} may have these messages: mount it, or run `everpost node confirm-loss \
                 {node}`"
            );
            return Err(AdminError::new(Kind::NotAllowed, text));
        }

        let nodes = possible_holders(&read_layout(cluster).await?, group)?;
        let found = find_copies(cluster, &nodes, &blobs).await?;
        let mut result = GivenUp {
            found: found.len() as u64,
            ..GivenUp::default()
        };

        let held = cluster.store.held_accounts().await?;
        for LostReference { blob, owner } in references(cluster, &nodes, group).await? {
            let Owner::Message(message) = owner else { continue };
            if !blobs.contains(&blob) || found.contains(&blob) {
                continue;
            }
            if held.contains(&message.account) {
                result.held += 1;
                continue;
            }
            result.messages += remove(cluster, group, &message).await?;
            tracing::warn!(account = %message.account, %blob, "a lost message was given up");
        }

        // The nodes update their counts at once. One that misses this does so within a minute.
        join_all(
            nodes
                .iter()
                .map(|node| report::request_scan(cluster, *node, Depth::Quick)),
        )
        .await;
        Ok(result)
    })
}

/// For each group with lost blobs, their number and the node that knows of most.
pub(super) fn counts(reports: &Reports) -> BTreeMap<GroupId, (u64, NodeId)> {
    let mut counts = BTreeMap::new();
    for report in reports.values().flatten() {
        for &(group, count) in &report.findings.lost {
            let most = counts.entry(group).or_insert((count, report.node));
            *most = (*most).max((count, report.node));
        }
    }
    counts
}

/// A group's lost messages, as a node knows them.
pub(super) async fn of_group(cluster: &Cluster, node: NodeId, group: GroupId) -> Result<Vec<LostMessage>, AdminError> {
    let mut messages = Vec::new();
    for reference in ask_references(cluster, node, group).await? {
        messages.push(describe(cluster, group, reference).await);
    }
    Ok(messages)
}

async fn references(cluster: &Cluster, nodes: &[NodeId], group: GroupId) -> Result<Vec<LostReference>, AdminError> {
    let reports = report::collect_reports(cluster, nodes).await;
    match counts(&reports).get(&group) {
        Some((_, node)) => ask_references(cluster, *node, group).await,
        None => Ok(Vec::new()),
    }
}

async fn ask_references(cluster: &Cluster, node: NodeId, group: GroupId) -> Result<Vec<LostReference>, AdminError> {
    let answer = report::lost(cluster, node, group).await;
    answer.map_err(|error| AdminError::new(Kind::Unreachable, format!("node {node} does not answer: {error}")))
}

fn parse_blobs(request: &GiveUp) -> Result<Vec<BlobId>, AdminError> {
    let blobs: Option<Vec<BlobId>> = request.blobs.iter().map(|text| BlobId::parse_hex(text)).collect();
    blobs.filter(|blobs| blobs.len() <= BLOB_PAGE_MAX).ok_or_else(|| {
        let text = format!("`blobs` takes at most {BLOB_PAGE_MAX} hashes from the list of lost messages");
        AdminError::new(Kind::Usage, text)
    })
}

/// The group's members, and the other nodes of its site and its mirror, which may have files from an earlier placement.
fn possible_holders(layout: &ClusterLayout, group: GroupId) -> Result<Vec<NodeId>, AdminError> {
    let Some(row) = layout.group(group).filter(|_| group != GroupId::DIRECTORY) else {
        return Err(AdminError::new(
            Kind::NoSuchObject,
            format!("there is no mailbox group {group}"),
        ));
    };
    let nodes = layout.nodes.iter();
    let holders = nodes.filter(|node| holds(row, node.node) || layout.is_held_at(row, node.site));
    Ok(holders.map(|node| node.node).collect())
}

/// The blobs that one of these nodes has after all. They are copied to this node, whose peers fetch them from here.
async fn find_copies(cluster: &Cluster, nodes: &[NodeId], blobs: &[BlobId]) -> Result<BTreeSet<BlobId>, AdminError> {
    let mut found = BTreeSet::new();
    for &node in nodes {
        let answer = match node == cluster.identity.node() {
            true => Some(
                cluster
                    .store
                    .blobs()
                    .has_all(blobs.to_vec())
                    .await
                    .map_err(StoreError::from)?,
            ),
            false => cluster.fetcher.has_on(node, blobs).await,
        };
        let Some(has) = answer else {
            let text = format!(
                "node {node} does not answer, and may have these messages: start it, or remove it if it is lost"
            );
            return Err(AdminError::new(Kind::NotAllowed, text));
        };
        for (&blob, has) in blobs.iter().zip(has) {
            if has {
                cluster.fetcher.fetch(blob, &[node]).await.map_err(StoreError::from)?;
                found.insert(blob);
            }
        }
    }
    Ok(found)
}

/// Expunges a message and drops it from the deleted mail. Returns 0 if it has moved since it was found, and else 1.
async fn remove(cluster: &Cluster, group: GroupId, message: &Message) -> Result<u64, StoreError> {
    let account = message.account;
    let mut location = message.location;
    if let Location::Mailbox(mailbox, _) = location
        && !message.is_deleted
    {
        let expunge = MailboxOp::Expunge {
            account,
            mailbox,
            messages: vec![message.guid],
            only_deleted: false,
        };
        cluster.store.propose(group, expunge).await?;
        location = Location::Expunged(message.guid);
    }
    let messages = vec![location];
    cluster
        .store
        .change_retained(group, Retention::Drop { account, messages })
        .await
}

async fn describe(cluster: &Cluster, group: GroupId, reference: LostReference) -> LostMessage {
    let mut described = LostMessage {
        group: group.0,
        blob: reference.blob.to_string(),
        kind: LostKind::Record,
        account: None,
        mailbox: None,
        uid: None,
        object: None,
        from: None,
        subject: None,
        date: None,
    };
    match reference.owner {
        Owner::Message(message) => {
            described.kind = if message.is_deleted {
                LostKind::Deleted
            } else {
                LostKind::Message
            };
            described.account = Some(account_name(cluster, message.account).await);
            described.mailbox = message.mailbox_name;
            described.uid = Some(message.uid.0);
        }
        Owner::Queued(entry) => {
            described.kind = LostKind::Queued;
            described.object = Some(entry.to_string());
        }
        Owner::Record(account, name) => {
            described.account = Some(account_name(cluster, account).await);
            described.object = Some(name);
        }
        Owner::Unknown => {}
    }
    described
}

/// An account's address, or its id if the directory does not tell.
pub(super) async fn account_name(cluster: &Cluster, account: AccountId) -> String {
    match cluster.store.directory().query(|reader| reader.account(account)).await {
        Ok(Some(row)) => row.address.to_string(),
        _ => account.to_string(),
    }
}
