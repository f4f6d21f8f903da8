//! Site failover: a mirror takes over on an administrator's command, or when a third site confirms the outage.
//!
//! A failover is a recovery of the group from the mirror's best replica. Its safety depends neither on the home site
//! being down nor on only one node starting it, because the changes of any other incarnation are merged later. The
//! checks here only avoid needless failovers, after which clients download their mail again.
//!
//! Not here: the recovery itself (`repair::incarnations`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admin_error::{AdminError, Kind};
use core_types::{BoxFuture, GroupId, SiteId};
use state::rows::GroupRow;
use state::{DirectoryOp, Outcome, SiteOp};
use tokio::time::Instant;
use transport::Rpc;

use super::lag::{self, MirrorReplica};
use super::wire::{Request, ask, ask_all};
use crate::Cluster;
use crate::error::ClusterError;
use crate::placement::ClusterLayout;
use crate::repair::incarnations;

/// Fails a group over to its mirror, on an administrator's command.
pub fn fail_over(cluster: &Cluster, group: GroupId) -> BoxFuture<'_, Result<(), AdminError>> {
    Box::pin(async move {
        cluster.store.directory().confirm().await?;
        let layout = super::read_layout(cluster).await?;
        let Some((mirror, row)) = layout.mirrors.iter().find(|(_, row)| row.group == group) else {
            return Err(AdminError::new(
                Kind::NoSuchObject,
                format!("group {group} has no mirror"),
            ));
        };
        let replicas = lag::replicas_at(cluster, &layout, mirror.sides(row).1).await;
        let Some(best) = lag::best(&replicas, group) else {
            let text = format!("no node with a mirror of group {group} answers");
            return Err(AdminError::new(Kind::Unreachable, text));
        };
        match promote(cluster, row, best).await {
            Ok(()) => Ok(()),
            // The home site was lost during a failback, while the quorum was still at the mirror's site. No recovery is
            // needed, and the directory only has to point there again.
            Err(_) if best.votes_here && best.incarnation == row.incarnation => {
                let op = SiteOp::SwitchOver {
                    groups: vec![group],
                    to: mirror.sides(row).1,
                };
                match cluster.store.directory().propose(DirectoryOp::Site(op)).await? {
                    Outcome::Refused(refusal) => Err(refusal.into()),
                    _ => Ok(()),
                }
            }
            Err(error) => Err(AdminError::new(Kind::NotAllowed, error.to_string())),
        }
    })
}

/// Asks the node with the best replica to take over the group.
async fn promote(cluster: &Cluster, row: &GroupRow, best: MirrorReplica) -> Result<(), ClusterError> {
    match best.incarnation.cmp(&row.incarnation) {
        std::cmp::Ordering::Less => Err(ClusterError::MirrorOutdated(row.group)),
        std::cmp::Ordering::Equal => ask(cluster, best.node, Request::TakeOver(row.group)).await,
        // The mirror has taken over already, and the directory is about to record it.
        std::cmp::Ordering::Greater => Ok(()),
    }
}

/// Recovers a group from this node's replica of its mirror.
pub(super) async fn take_over(cluster: &Arc<Cluster>, group: GroupId) -> Result<(), ClusterError> {
    // The recovery needs the directory, which another node may have recovered only a moment ago.
    let started = Instant::now();
    while cluster.store.directory().confirm().await.is_err() && started.elapsed() < DIRECTORY_TIMEOUT {
        tokio::time::sleep(super::POLL_INTERVAL).await;
    }
    incarnations::recover(cluster, group)
        .await
        .map_err(ClusterError::Recovery)?;
    tracing::warn!(%group, "failover to the mirror completed");
    Ok(())
}

/// How long every node of a site has been unreachable; `None` if one of them is reachable.
pub(super) fn site_unreachable_for(cluster: &Cluster, layout: &ClusterLayout, site: SiteId) -> Option<Duration> {
    let nodes = layout.nodes_at(site).into_iter();
    nodes
        .map(|node| cluster.health.reachability.unreachable_for(node))
        .min()
        .flatten()
}

/// Whether automatic failover is possible: a third site exists, and the directory has a quorum without the group's home
/// site.
pub(super) fn has_witness(layout: &ClusterLayout, group: GroupId) -> bool {
    let home = layout.group(group).and_then(|row| row.site);
    let home_nodes = home.map(|site| layout.nodes_at(site)).unwrap_or_default();
    let directory = layout.group(GroupId::DIRECTORY);
    let voters = directory.map(|row| row.voters.as_slice()).unwrap_or_default();
    let sites: BTreeSet<SiteId> = layout.nodes.iter().map(|row| row.site).collect();
    sites.len() > 2 && voters.iter().filter(|voter| !home_nodes.contains(voter)).count() * 2 > voters.len()
}

/// Starts the automatic failover of each mirror at this site whose home site has been unreachable for long enough.
pub(super) async fn fail_over_if_due(cluster: &Cluster, layout: &ClusterLayout) {
    let own = cluster.identity.site();
    // The reachable node with the lowest id acts first. Each further node waits longer, in case the earlier ones fail.
    let before = layout
        .nodes_at(own)
        .into_iter()
        .filter(|node| *node < cluster.identity.node());
    let delay: Duration = before
        .filter(|node| cluster.transport.is_reachable(*node))
        .map(|_| NEXT_NODE_AFTER)
        .sum();
    for (mirror, row) in &layout.mirrors {
        let (site, mirror_site) = mirror.sides(row);
        let Some(after) = mirror
            .fail_over_seconds
            .map(Duration::from_secs)
            .filter(|_| mirror_site == own)
        else {
            continue;
        };
        if site_unreachable_for(cluster, layout, site) < Some(after.saturating_add(delay)) {
            continue;
        }
        let witnesses = layout.nodes.iter().filter(|node| !mirror.concerns(node.site));
        let witnesses = witnesses.map(|row| row.node).collect();
        if !witnesses_confirm(&ask_all(cluster, witnesses, Request::Missed(site)).await, after) {
            continue;
        }
        // Only an administrator may fail over to a mirror that was never complete, or that lacks many blobs.
        let best = lag::best(&lag::replicas_at(cluster, layout, own).await, row.group);
        if let Some(best) = best.filter(|best| best.as_of.is_some() && best.lacking <= LACKING_MAX)
            && let Err(error) = promote(cluster, row, best).await
        {
            tracing::warn!(group = %row.group, error = error.to_string(), "cannot fail over to the mirror now");
        }
    }
}

/// Whether no witness reaches the site, and at least one has not reached it for `after`. The others may have restarted
/// since.
fn witnesses_confirm(missed: &[Option<Duration>], after: Duration) -> bool {
    missed.iter().all(Option::is_some) && missed.iter().any(|missed| *missed >= Some(after))
}

/// The most blobs that a mirror may lack for an automatic failover: a few minutes of mail in a busy group.
const LACKING_MAX: u64 = 1000;
/// How long a failover waits for the directory: half of the command line's timeout.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long each node leaves a failover to the nodes before it. Recovering a large group takes minutes.
const NEXT_NODE_AFTER: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_needs_a_witness_and_none_that_reaches_the_site() {
        let (long, short) = (Duration::from_secs(600), Duration::from_secs(5));
        assert!(witnesses_confirm(&[Some(long)], long) && witnesses_confirm(&[Some(short), Some(long)], long));
        assert!(
            !witnesses_confirm(&[], long)
                && !witnesses_confirm(&[Some(short)], long)
                && !witnesses_confirm(&[Some(long), None], long)
        );
    }
}
