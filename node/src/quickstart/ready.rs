//! Waiting until nodes answer, and until all of them serve mail.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_api::{Status, endpoints};
use admin_client::{Exit, Failure, output};
use tokio::time::Instant;

use super::layout::{Layout, NodeEntry};
use super::process::Children;

/// Waits until a node's admin socket answers.
pub(crate) async fn answers(layout: &Layout, node: u64, children: &mut Children) -> Result<(), Failure> {
    let deadline = Instant::now() + ANSWER_TIMEOUT;
    loop {
        if layout.client(node).call(endpoints::STATUS).await.is_ok() {
            return Ok(());
        }
        let log = layout.log_path(node);
        if let Some(status) = children.exited(node) {
            let last = std::fs::read_to_string(&log).unwrap_or_default();
            let last = last.lines().last().unwrap_or_default().to_owned();
            return Err(Failure::new(
                Exit::Failed,
                format!("node {node} exited immediately ({status}): {last}"),
            ));
        }
        if Instant::now() >= deadline {
            return Err(Failure::new(
                Exit::Unreachable,
                format!("node {node} does not answer; its log is {}", log.display()),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until every group has its replicas, and each of them knows a leader.
pub(crate) async fn all_serve(layout: &Layout, nodes: &[NodeEntry], mailbox_groups: u32) -> Result<(), Failure> {
    let deadline = Instant::now() + SERVE_TIMEOUT;
    let mut shown = Instant::now();
    loop {
        let Some(waiting) = first_missing(layout, nodes, mailbox_groups).await else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            return Err(Failure::new(
                Exit::TryAgain,
                format!("the site is not complete yet: {waiting}"),
            ));
        }
        if shown.elapsed() >= SHOW_EVERY {
            output::note(&format!("waiting: {waiting}"));
            shown = Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes the first thing that the cluster still lacks.
async fn first_missing(layout: &Layout, nodes: &[NodeEntry], mailbox_groups: u32) -> Option<String> {
    let stores = || nodes.iter().filter(|node| !node.front_only);
    for site in nodes.chunk_by(|a, b| a.site == b.site) {
        let of_site = site.iter().filter(|node| !node.front_only).count();
        let mut replicas = BTreeMap::<_, usize>::new();
        for node in site {
            let status = match layout.client(node.id).call(endpoints::STATUS).await {
                Ok(status) => status,
                Err(error) => return Some(format!("node {}: {error}", node.id)),
            };
            if let Some(missing) = lacks(&status, stores().count(), of_site) {
                return Some(missing);
            }
            for group in status
                .groups
                .iter()
                .filter(|group| group.group != 0 && group.role != "remote")
            {
                *replicas.entry(group.group).or_default() += 1;
            }
        }
        let complete = replicas
            .values()
            .filter(|count| **count >= of_site.min(REPLICAS))
            .count();
        if (complete as u64) < u64::from(mailbox_groups) {
            return Some(format!("{complete} of {mailbox_groups} groups have all their replicas"));
        }
    }
    None
}

/// What a node still lacks, given the number of store nodes in the cluster and at its site.
fn lacks(status: &Status, all: usize, of_site: usize) -> Option<String> {
    let node = status.node;
    if status.groups.iter().all(|group| group.group != 0) {
        return Some(format!("node {node} has no replica of the directory"));
    }
    status.groups.iter().find_map(|group| {
        // The directory's may stand at any site.
        let voters = if group.group == 0 { all } else { of_site }.min(3);
        if group.voters.len() < voters {
            return Some(format!(
                "group {} has {} of {voters} voters",
                group.group,
                group.voters.len()
            ));
        }
        group
            .leader
            .is_none()
            .then(|| format!("node {node} knows no leader of group {}", group.group))
    })
}

/// Replicas of a mailbox group, where its site has enough store nodes.
const REPLICAS: usize = 5;
/// How long a node may take to answer: it may have a long log to read.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the site may take to become whole.
const SERVE_TIMEOUT: Duration = Duration::from_secs(120);
/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Between two lines of progress.
const SHOW_EVERY: Duration = Duration::from_secs(2);
