//! Site failover: a mirror takes over on an administrator's command, or when a third site confirms the outage.
//!
//! It is a recovery of the group from the mirror's best replica. Nothing rests on the other site being dead, nor on only one node doing it: whoever
//! went on in an earlier life hands in what he did. All the care here only spares people that their mail is fetched again.
//!
//! Not here: the recovery itself (`lives`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admin_error::{AdminError, Kind};
use core_types::{BoxFuture, GroupId, SiteId};
use state::rows::GroupRow;
use state::{DirectoryOp, Outcome, SiteOp};
use tokio::time::Instant;
use transport::Rpc;

use super::lag::{self, Held};
use super::wire::{Request, ask, ask_all};
use crate::Cluster;
use crate::placement::Known;
use crate::repair::incarnations;

/// By an administrator's word.
pub fn fail_over(cluster: &Cluster, group: GroupId) -> BoxFuture<'_, Result<(), AdminError>> {
    Box::pin(async move {
        cluster.store.directory().confirm().await?;
        let known = super::known(cluster).await?;
        let Some((mirror, row)) = known.mirrors.iter().find(|(_, row)| row.group == group) else {
            return Err(AdminError::new(
                Kind::NoSuchObject,
                format!("group {group} has no mirror"),
            ));
        };
        let held = lag::held_at(cluster, &known, mirror.sides(row).1).await;
        let Some(best) = lag::best(&held, group) else {
            let text = format!("no node with a mirror of group {group} answers");
            return Err(AdminError::new(Kind::Unreachable, text));
        };
        match hand_to(cluster, row, best).await {
            Ok(()) => Ok(()),
            // The other site was lost while it got the group back, and the majority is still here.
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
            Err(reason) => Err(AdminError::new(Kind::NotAllowed, reason)),
        }
    })
}

async fn hand_to(cluster: &Cluster, row: &GroupRow, best: Held) -> Result<(), String> {
    match best.incarnation.cmp(&row.incarnation) {
        std::cmp::Ordering::Less => Err(format!(
            "the mirror does not have the current incarnation of group {}",
            row.group
        )),
        std::cmp::Ordering::Equal => ask(cluster, best.node, Request::TakeOver(row.group)).await,
        // It has taken over already, and the directory is about to hear of it.
        std::cmp::Ordering::Greater => Ok(()),
    }
}

/// Has a group go on from the replica of this node.
pub(super) async fn here(cluster: &Arc<Cluster>, group: GroupId) -> Result<(), String> {
    // It may have been recovered by another node a moment ago, and be on its way here.
    let begun = Instant::now();
    while cluster.store.directory().confirm().await.is_err() && begun.elapsed() < DIRECTORY_TIMEOUT {
        tokio::time::sleep(super::POLL_INTERVAL).await;
    }
    incarnations::recover(cluster, group)
        .await
        .map_err(|error| error.to_string())?;
    tracing::warn!(%group, "failover to the mirror completed");
    Ok(())
}

/// For how long this node has reached no node of a site; `None` when it reaches one.
pub(super) fn missed(cluster: &Cluster, known: &Known, site: SiteId) -> Option<Duration> {
    let nodes = known.nodes_at(site).into_iter();
    nodes.map(|node| cluster.health.reach.missed(node)).min().flatten()
}

/// Whether a third site is there, and the directory decides without the site at which a group votes.
pub(super) fn has_witness(known: &Known, group: GroupId) -> bool {
    let there = known
        .group(group)
        .and_then(|row| row.site)
        .map(|site| known.nodes_at(site))
        .unwrap_or_default();
    let voters = known
        .group(GroupId::DIRECTORY)
        .map(|row| row.voters.as_slice())
        .unwrap_or_default();
    let sites: BTreeSet<SiteId> = known.nodes.iter().map(|row| row.site).collect();
    sites.len() > 2 && voters.iter().filter(|voter| !there.contains(voter)).count() * 2 > voters.len()
}

/// Has the mirrors at this site take over whose time has come.
pub(super) async fn where_due(cluster: &Cluster, known: &Known) {
    let own = cluster.identity.site();
    // The first node of the site sees to it, and each further one only where those before have not.
    let before = known
        .nodes_at(own)
        .into_iter()
        .filter(|node| *node < cluster.identity.node());
    let turn: Duration = before
        .filter(|node| cluster.transport.is_reachable(*node))
        .map(|_| NEXT_NODE_AFTER)
        .sum();
    for (mirror, row) in &known.mirrors {
        let (site, at) = mirror.sides(row);
        let Some(after) = mirror.fail_over_seconds.map(Duration::from_secs).filter(|_| at == own) else {
            continue;
        };
        if missed(cluster, known, site) < Some(after.saturating_add(turn)) {
            continue;
        }
        let witnesses = known.nodes.iter().filter(|node| !mirror.concerns(node.site));
        let witnesses = witnesses.map(|row| row.node).collect();
        if !agree(&ask_all(cluster, witnesses, Request::Missed(site)).await, after) {
            continue;
        }
        // To go on with a part of the mail is for a person to decide.
        let best = lag::best(&lag::held_at(cluster, known, own).await, row.group);
        if let Some(best) = best.filter(|best| best.as_of.is_some() && best.lacking <= LACKING_MAX)
            && let Err(error) = hand_to(cluster, row, best).await
        {
            tracing::warn!(group = %row.group, error, "cannot fail over to the mirror now");
        }
    }
}

/// Whether no witness reaches the site, and one has not for so long: the others may have started since.
fn agree(missed: &[Option<Duration>], after: Duration) -> bool {
    missed.iter().all(Option::is_some) && missed.iter().any(|missed| *missed >= Some(after))
}

/// Messages whose bytes a mirror may lack and take over by itself. Reason: some minutes of a busy group.
const LACKING_MAX: u64 = 1000;
/// Reason: half of what the command line waits for.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(30);
/// Reason: large groups take minutes.
const NEXT_NODE_AFTER: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_takes_a_witness_and_any_one_that_reaches_the_site_prevents_it() {
        let (long, short) = (Duration::from_secs(600), Duration::from_secs(5));
        assert!(agree(&[Some(long)], long) && agree(&[Some(short), Some(long)], long));
        assert!(!agree(&[], long) && !agree(&[Some(short)], long) && !agree(&[Some(long), None], long));
    }
}
