//! Mirror lag: polls the nodes of each mirror, and derives its state and health checks.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use admin_error::AdminError;
use admin_types::{self as api, Check, HealthCode, MirrorState};
use core_types::{BoxFuture, GroupId, Incarnation, NodeId, SiteId, UnixMillis};
use serde::{Deserialize, Serialize};
use state::rows::NodeDuty;

use super::wire::{Request, ask_all};
use crate::Cluster;
use crate::error::ClusterError;
use crate::placement::ClusterLayout;

/// The state of one node's replica of a mailbox group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MirrorReplica {
    pub(super) node: NodeId,
    pub(super) group: GroupId,
    pub(super) incarnation: Incarnation,
    applied: u64,
    /// The replica is not a mirror: the group's voters are at this node's site, whatever the directory says.
    pub(super) votes_here: bool,
    /// The time up to which it has the group's changes; `None` if it has never been complete.
    pub(super) as_of: Option<UnixMillis>,
    /// How long it has not heard from the leader.
    silent: Duration,
    /// The time since it last had all changes and all blobs.
    lag: Duration,
    /// The number of blobs that it lacks.
    pub(super) lacking: u64,
}

/// This node's open replicas of mailbox groups. The directory is not read, because it may be under recovery.
pub(super) async fn local_replicas(cluster: &Cluster) -> Vec<MirrorReplica> {
    let mut all = Vec::new();
    let replicas = cluster.groups.list();
    for replica in replicas.iter().filter(|one| one.group() != GroupId::DIRECTORY) {
        let group = replica.group();
        let status = replica.status();
        let mirror = replica.mirror();
        let Some(applied) = status.applied.filter(|_| status.closed.is_none()) else {
            continue;
        };
        let as_of = cluster.store.mirror_as_of(group).await;
        let age = as_of.map_or(0, |time| cluster.clock.now().0.saturating_sub(time.0));
        all.push(MirrorReplica {
            node: cluster.identity.node(),
            group,
            incarnation: status.incarnation,
            applied,
            votes_here: mirror.is_none(),
            as_of,
            silent: mirror.map_or(Duration::ZERO, |mirror| mirror.silent),
            lag: Duration::from_millis(age).max(cluster.health.lacking_for(group)),
            lacking: cluster.health.blob_report(group).map_or(0, |blobs| blobs.lacking_here),
        });
    }
    all
}

/// The replicas on those nodes of a site that answer.
pub(super) async fn replicas_at(cluster: &Cluster, layout: &ClusterLayout, site: SiteId) -> Vec<MirrorReplica> {
    ask_all::<Vec<MirrorReplica>>(cluster, layout.nodes_at(site), Request::Held)
        .await
        .concat()
}

/// The most advanced replica of a group. Missing blobs count last, because other nodes of the site may have them.
pub(super) fn best(replicas: &[MirrorReplica], group: GroupId) -> Option<MirrorReplica> {
    let rank = |one: &&MirrorReplica| {
        (
            one.incarnation,
            one.votes_here,
            one.as_of.is_some(),
            one.applied,
            Reverse((one.lacking, one.node)),
        )
    };
    replicas
        .iter()
        .filter(|one| one.group == group)
        .max_by_key(rank)
        .copied()
}

fn state(best: Option<MirrorReplica>, incarnation: Incarnation) -> MirrorState {
    match best {
        None => MirrorState::Unknown,
        Some(replica) if replica.incarnation < incarnation => MirrorState::Copying,
        Some(replica) if replica.votes_here => MirrorState::Switching,
        Some(replica) if replica.silent >= SILENT_AFTER => MirrorState::Silent,
        Some(replica) if replica.as_of.is_none() => MirrorState::Copying,
        Some(replica) if replica.lag >= BEHIND_AFTER => MirrorState::Behind,
        Some(_) => MirrorState::Current,
    }
}

/// Waits until a group's mirror, if it has one, has applied `index` and lacks no blob. Fails after some polls.
pub(crate) async fn until_mirrored(cluster: &Cluster, group: GroupId, index: u64) -> Result<(), ClusterError> {
    let layout = ClusterLayout::read(cluster).await?;
    let Some((mirror, row)) = layout.mirrors.iter().find(|(_, row)| row.group == group) else {
        return Ok(());
    };
    // A replica counts an entry's blobs as missing only a moment after it applies the entry, so a second poll is
    // needed.
    let mut had_entry = false;
    for _ in 0..MIRROR_POLLS_MAX {
        let best = best(&replicas_at(cluster, &layout, mirror.sides(row).1).await, group);
        let best = best.filter(|best| best.incarnation == row.incarnation && best.applied >= index);
        if had_entry && best.is_some_and(|best| best.lacking == 0) {
            return Ok(());
        }
        had_entry = best.is_some();
        tokio::time::sleep(super::POLL_INTERVAL).await;
    }
    Err(ClusterError::MirrorBehind(group))
}

/// All mirrors of the cluster.
pub fn mirrors(cluster: &Cluster) -> BoxFuture<'_, Result<Vec<api::Mirror>, AdminError>> {
    Box::pin(async move { mirror_statuses(cluster, &super::read_layout(cluster).await?).await })
}

/// The status of each mirror in the layout. Each site is polled once.
pub(super) async fn mirror_statuses(cluster: &Cluster, layout: &ClusterLayout) -> Result<Vec<api::Mirror>, AdminError> {
    let sites = cluster.store.directory().query(|reader| reader.sites()).await?;
    let name = |site: SiteId| {
        let row = sites.iter().find(|row| row.site == site);
        row.map_or_else(|| site.to_string(), |row| row.name.clone())
    };
    let mut by_site: BTreeMap<SiteId, Vec<MirrorReplica>> = BTreeMap::new();
    let mut all = Vec::new();
    for (mirror, row) in &layout.mirrors {
        let (site, at) = mirror.sides(row);
        let replicas = match by_site.remove(&at) {
            Some(replicas) => replicas,
            None => replicas_at(cluster, layout, at).await,
        };
        let best = best(&replicas, row.group);
        let is_late = |node: &NodeId| {
            let replica = replicas.iter().find(|one| (one.node, one.group) == (*node, row.group));
            layout.duty(*node) == NodeDuty::Active && state(replica.copied(), row.incarnation) != MirrorState::Current
        };
        let late_nodes = layout
            .nodes_at(at)
            .into_iter()
            .filter(is_late)
            .map(|node| node.0)
            .collect();
        by_site.insert(at, replicas);
        let complete = best.filter(|best| best.as_of.is_some());
        all.push(api::Mirror {
            group: row.group.0,
            site: name(site),
            at: name(at),
            failed_over: mirror.has_failed_over(row),
            accounts: row.account_count,
            state: state(best, row.incarnation),
            late_nodes,
            lag_seconds: complete.map(|best| best.lag.as_secs()),
            lacking: best.map_or(0, |best| best.lacking),
            fail_over_seconds: mirror.fail_over_seconds,
        });
    }
    Ok(all)
}

/// The health checks of the mirrors: at most one of each code for a pair of sites.
pub(super) fn checks(mirrors: &[api::Mirror], has_witness: impl Fn(GroupId) -> bool) -> Vec<Check> {
    let mut pairs: BTreeMap<(&str, &str), Vec<&api::Mirror>> = BTreeMap::new();
    for mirror in mirrors {
        pairs.entry((&mirror.site, &mirror.at)).or_default().push(mirror);
    }
    let mut checks = Vec::new();
    for ((site, at), mirrors) in pairs {
        let count = |is: fn(&api::Mirror) -> bool| mirrors.iter().filter(|mirror| is(mirror)).count();
        if let count @ 1.. = count(|mirror| mirror.state != MirrorState::Current) {
            checks.push(HealthCode::MirrorLag.check(format!(
                "the mirror at site {at} is not known to be current for {count} groups of site {site}."
            )));
        }
        if let count @ 1.. = count(|mirror| mirror.failed_over) {
            checks.push(
                HealthCode::SiteFailedOver
                    .check(format!("{count} groups of site {at} have failed over to site {site}.")),
            );
        }
        if mirrors
            .iter()
            .any(|one| one.fail_over_seconds.is_some() && !has_witness(GroupId(one.group)))
        {
            checks.push(HealthCode::WitnessMissing.check(format!(
                "automatic failover to site {at} from site {site} is not possible: it needs a third site with \
                     a directory voter."
            )));
        }
    }
    checks
}

/// The polls after which a wait for a mirror fails.
const MIRROR_POLLS_MAX: u32 = 10;
/// A mirror is silent after this time without its leader. It is longer than an election or a link failover.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// A mirror is behind from this lag on. One large message can cause a smaller lag.
const BEHIND_AFTER: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn complete(node: u64, applied: u64) -> MirrorReplica {
        MirrorReplica {
            node: NodeId(node),
            incarnation: Incarnation(1),
            applied,
            as_of: Some(UnixMillis(1)),
            ..MirrorReplica::default()
        }
    }

    #[test]
    fn the_best_replica_has_the_latest_incarnation_was_complete_and_applied_most() {
        let of = |replicas: &[MirrorReplica]| best(replicas, GroupId::default()).unwrap().node.0;
        assert_eq!(of(&[complete(4, 9), complete(5, 10), complete(6, 10)]), 5);
        assert_eq!(
            of(&[
                MirrorReplica {
                    lacking: 1,
                    ..complete(4, 9)
                },
                complete(5, 9)
            ]),
            5
        );
        assert_eq!(
            of(&[
                MirrorReplica {
                    as_of: None,
                    ..complete(4, 10)
                },
                complete(5, 9)
            ]),
            5
        );
        assert_eq!(
            of(&[
                complete(4, 10),
                MirrorReplica {
                    incarnation: Incarnation(2),
                    as_of: None,
                    ..complete(5, 1)
                }
            ]),
            5
        );
    }

    #[test]
    fn only_a_complete_replica_of_this_incarnation_with_a_leader_is_current() {
        let (good, of) = (complete(4, 9), |replica| state(Some(replica), Incarnation(1)));
        assert_eq!(of(good), MirrorState::Current);
        assert_eq!(
            of(MirrorReplica {
                lag: BEHIND_AFTER,
                ..good
            }),
            MirrorState::Behind
        );
        assert_eq!(
            of(MirrorReplica {
                silent: SILENT_AFTER,
                ..good
            }),
            MirrorState::Silent
        );
        assert_eq!(of(MirrorReplica { as_of: None, ..good }), MirrorState::Copying);
        assert_eq!(state(Some(good), Incarnation(2)), MirrorState::Copying);
    }
}
