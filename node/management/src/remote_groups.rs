//! The status of the site's mailbox groups that have no replica on this node.

use admin_api::GroupStatus;
use cluster::Cluster;
use core_types::{GroupId, NodeId};
use futures_util::future::{join_all, select_ok};
use queue::QueueSummary;
use state::rows::GroupRow;

/// Asks a replica of each group that is not in `local`, and adds its queue to `queue`.
pub(crate) async fn gather(
    cluster: &Cluster,
    rows: &[GroupRow],
    local: &[GroupStatus],
    queue: &mut QueueSummary,
) -> Vec<GroupStatus> {
    let mut ids = site_groups(cluster).await;
    ids.retain(|id| local.iter().all(|group| group.group != id.0));
    let rows: Vec<&GroupRow> = rows.iter().filter(|row| ids.contains(&row.group)).collect();
    let answers = join_all(rows.iter().map(|row| admin::remote_summary(&cluster.store, row.group))).await;
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let groups = rows.into_iter().zip(answers).map(|(row, answer)| {
        let status = match answer {
            Ok(summary) => {
                queue.merge(summary.queue);
                summary.status
            }
            Err(_) => GroupStatus {
                group: row.group.0,
                voters: numbers(&row.voters),
                learners: numbers(&row.learners),
                ..GroupStatus::default()
            },
        };
        GroupStatus {
            role: "remote".to_owned(),
            ..status
        }
    });
    groups.collect()
}

/// Whether another node serves a mailbox group of the site. `None` if this node knows of no such group.
pub(crate) async fn is_any_served(cluster: &Cluster) -> Option<bool> {
    let ask = |group: &GroupId| Box::pin(admin::remote_summary(&cluster.store, *group));
    let groups = site_groups(cluster).await;
    for batch in groups.chunks(PROBED_TOGETHER) {
        if select_ok(batch.iter().map(ask)).await.is_ok() {
            return Some(true);
        }
    }
    groups.first().map(|_| false)
}

/// A directory that cannot be read has its own health check.
async fn site_groups(cluster: &Cluster) -> Vec<GroupId> {
    admin::site_groups(&cluster.store).await.unwrap_or_default()
}

/// Enough that one node that hangs does not delay the answer.
const PROBED_TOGETHER: usize = 4;
