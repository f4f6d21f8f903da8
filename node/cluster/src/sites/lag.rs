//! How far mirrors are, as their nodes say, and what an administrator is told of it.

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
use crate::placement::Known;

/// What a node has of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Held {
    pub(super) node: NodeId,
    pub(super) group: GroupId,
    pub(super) incarnation: Incarnation,
    applied: u64,
    /// The group votes at this node's site, whatever the directory says.
    pub(super) votes_here: bool,
    /// `None`: it never had all messages.
    pub(super) as_of: Option<UnixMillis>,
    silent: Duration,
    /// How long ago it had all changes and all bytes.
    lag: Duration,
    /// Messages whose bytes it lacks.
    pub(super) lacking: u64,
}

/// Without the directory: that may just be recovered.
pub(super) async fn held(cluster: &Cluster) -> Vec<Held> {
    let mut all = Vec::new();
    for replica in cluster
        .groups
        .list()
        .iter()
        .filter(|one| one.group() != GroupId::DIRECTORY)
    {
        let group = replica.group();
        let (status, mirror) = (replica.status(), replica.mirror());
        let Some(applied) = status.applied.filter(|_| status.closed.is_none()) else {
            continue;
        };
        let as_of = cluster.store.mirror_as_of(group).await;
        let age = as_of.map_or(0, |time| cluster.clock.now().0.saturating_sub(time.0));
        all.push(Held {
            node: cluster.identity.node(),
            group,
            incarnation: status.incarnation,
            applied,
            votes_here: mirror.is_none(),
            as_of,
            silent: mirror.map_or(Duration::ZERO, |mirror| mirror.silent),
            lag: Duration::from_millis(age).max(cluster.health.lacking_for(group)),
            lacking: cluster.health.blobs_of(group).map_or(0, |blobs| blobs.lacking_here),
        });
    }
    all
}

/// What the nodes of a site have, as far as they answer.
pub(super) async fn held_at(cluster: &Cluster, known: &Known, site: SiteId) -> Vec<Held> {
    ask_all::<Vec<Held>>(cluster, known.nodes_at(site), Request::Held)
        .await
        .concat()
}

/// The replica of a group that has the most. Bytes that it lacks its neighbours may have, so they count last.
pub(super) fn best(held: &[Held], group: GroupId) -> Option<Held> {
    let rank = |one: &&Held| {
        (
            one.incarnation,
            one.votes_here,
            one.as_of.is_some(),
            one.applied,
            Reverse((one.lacking, one.node)),
        )
    };
    held.iter().filter(|one| one.group == group).max_by_key(rank).copied()
}

fn state(best: Option<Held>, life: Incarnation) -> MirrorState {
    match best {
        None => MirrorState::Unknown,
        Some(held) if held.incarnation < life => MirrorState::Copying,
        Some(held) if held.votes_here => MirrorState::Switching,
        Some(held) if held.silent >= SILENT_AFTER => MirrorState::Silent,
        Some(held) if held.as_of.is_none() => MirrorState::Copying,
        Some(held) if held.lag >= BEHIND_AFTER => MirrorState::Behind,
        Some(_) => MirrorState::Current,
    }
}

/// Returns when the mirror of a group, if it has one, has an entry with the bytes that belong to it.
pub(crate) async fn until_mirrored(cluster: &Cluster, group: GroupId, index: u64) -> Result<(), String> {
    let known = Known::read(cluster).await?;
    let Some((mirror, row)) = known.mirrors.iter().find(|(_, row)| row.group == group) else {
        return Ok(());
    };
    // What it lacks it says a moment after it has the entry.
    let mut had_entry = false;
    for _ in 0..MIRRORED_LOOKS {
        let best = best(&held_at(cluster, &known, mirror.sides(row).1).await, group);
        let best = best.filter(|best| best.incarnation == row.incarnation && best.applied >= index);
        if had_entry && best.is_some_and(|best| best.lacking == 0) {
            return Ok(());
        }
        had_entry = best.is_some();
        tokio::time::sleep(super::POLL_INTERVAL).await;
    }
    Err(format!("the mirror of group {group} does not have all of its data yet"))
}

/// All mirrors of the cluster.
pub fn mirrors(cluster: &Cluster) -> BoxFuture<'_, Result<Vec<api::Mirror>, AdminError>> {
    Box::pin(async move { of(cluster, &super::known(cluster).await?).await })
}

pub(super) async fn of(cluster: &Cluster, known: &Known) -> Result<Vec<api::Mirror>, AdminError> {
    let sites = cluster.store.directory().query(|reader| reader.sites()).await?;
    let name = |site: SiteId| {
        let row = sites.iter().find(|row| row.site == site);
        row.map_or_else(|| site.to_string(), |row| row.name.clone())
    };
    let mut heard: BTreeMap<SiteId, Vec<Held>> = BTreeMap::new();
    let mut all = Vec::new();
    for (mirror, row) in &known.mirrors {
        let (site, at) = mirror.sides(row);
        let held = match heard.remove(&at) {
            Some(held) => held,
            None => held_at(cluster, known, at).await,
        };
        let best = best(&held, row.group);
        let is_late = |node: &NodeId| {
            let its = held.iter().find(|one| (one.node, one.group) == (*node, row.group));
            known.duty(*node) == NodeDuty::Active && state(its.copied(), row.incarnation) != MirrorState::Current
        };
        let late_nodes = known
            .nodes_at(at)
            .into_iter()
            .filter(is_late)
            .map(|node| node.0)
            .collect();
        heard.insert(at, held);
        let whole = best.filter(|best| best.as_of.is_some());
        all.push(api::Mirror {
            group: row.group.0,
            site: name(site),
            at: name(at),
            failed_over: mirror.has_failed_over(row),
            accounts: row.account_count,
            state: state(best, row.incarnation),
            late_nodes,
            lag_seconds: whole.map(|best| best.lag.as_secs()),
            lacking: best.map_or(0, |best| best.lacking),
            fail_over_seconds: mirror.fail_over_seconds,
        });
    }
    Ok(all)
}

/// At most one of each code for two sites.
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

/// After so many looks it is told that a mirror is waited for.
const MIRRORED_LOOKS: u32 = 10;
/// Reason: longer than an election and a change of the link take.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// Reason: a large message may take some of that.
const BEHIND_AFTER: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn whole(node: u64, applied: u64) -> Held {
        Held {
            node: NodeId(node),
            incarnation: Incarnation(1),
            applied,
            as_of: Some(UnixMillis(1)),
            ..Held::default()
        }
    }

    #[test]
    fn the_best_replica_is_of_the_latest_life_was_whole_and_has_the_most() {
        let of = |held: &[Held]| best(held, GroupId::default()).unwrap().node.0;
        assert_eq!(of(&[whole(4, 9), whole(5, 10), whole(6, 10)]), 5);
        assert_eq!(
            of(&[
                Held {
                    lacking: 1,
                    ..whole(4, 9)
                },
                whole(5, 9)
            ]),
            5
        );
        assert_eq!(
            of(&[
                Held {
                    as_of: None,
                    ..whole(4, 10)
                },
                whole(5, 9)
            ]),
            5
        );
        assert_eq!(
            of(&[
                whole(4, 10),
                Held {
                    incarnation: Incarnation(2),
                    as_of: None,
                    ..whole(5, 1)
                }
            ]),
            5
        );
    }

    #[test]
    fn only_a_whole_replica_of_the_present_life_that_hears_its_leader_is_current() {
        let (good, of) = (whole(4, 9), |held| state(Some(held), Incarnation(1)));
        assert_eq!(of(good), MirrorState::Current);
        assert_eq!(
            of(Held {
                lag: BEHIND_AFTER,
                ..good
            }),
            MirrorState::Behind
        );
        assert_eq!(
            of(Held {
                silent: SILENT_AFTER,
                ..good
            }),
            MirrorState::Silent
        );
        assert_eq!(of(Held { as_of: None, ..good }), MirrorState::Copying);
        assert_eq!(state(Some(good), Incarnation(2)), MirrorState::Copying);
    }
}
