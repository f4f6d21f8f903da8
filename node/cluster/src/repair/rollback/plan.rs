//! Decides which groups to recover after a rollback, and on which node: a pure function of the nodes' reports.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use core_types::{GroupId, NodeId, SiteId};
use raft::images::{Condition, ReplicaSummary};
use raft::log::GroupKey;
use serde::{Deserialize, Serialize};

/// What a node knows about a rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) site: SiteId,
    /// An administrator ran `cluster restored` on it.
    pub(super) is_declared: bool,
    /// It found that its disk is an older image, and has not settled yet whether its whole site was restored.
    pub(super) is_suspect: bool,
    /// It started long ago, so it was not restored together with another node.
    pub(super) is_long_running: bool,
    /// The nodes that it has seen restart.
    pub(super) outlived: BTreeSet<NodeId>,
    /// The nodes that have checked its log position.
    pub(super) checked_by: BTreeSet<NodeId>,
    /// The groups that it has lately recovered from a rollback.
    pub(super) recovered: BTreeSet<GroupId>,
    pub(super) replicas: Vec<ReplicaSummary>,
    /// Only in a node's own report: the groups in which it has long been fenced, and finds no leader.
    #[serde(skip)]
    pub(super) leaderless: BTreeSet<GroupId>,
}

impl Report {
    pub(super) fn replica(&self, group: GroupId) -> Option<&ReplicaSummary> {
        self.replicas.iter().find(|replica| replica.key.group == group)
    }
}

/// The reports of all nodes that answer.
pub(super) struct Survey(pub(super) BTreeMap<NodeId, Report>);

/// A group that needs a new incarnation.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Recovery {
    pub(super) key: GroupKey,
    /// The node with the newest image.
    pub(super) source: NodeId,
    /// The other replicas at the voters' sites.
    pub(super) others: Vec<NodeId>,
    /// The one node that carries it out.
    pub(super) coordinator: NodeId,
    /// Voters that have to answer first.
    pub(super) missing: Vec<NodeId>,
}

impl Survey {
    /// The recoveries that concern a site, the directory first.
    pub(super) fn plan(&self, site: SiteId) -> Vec<Recovery> {
        let replicas = self.reports_at(site).flat_map(|(_, report)| &report.replicas);
        let groups: BTreeSet<GroupId> = replicas.map(|replica| replica.key.group).collect();
        groups
            .into_iter()
            .filter_map(|group| self.recovery(site, group))
            .collect()
    }

    /// Whether all reporting nodes of the site have checked each other, so that none is still going to be fenced.
    pub(super) fn is_settled(&self, site: SiteId) -> bool {
        self.reports_at(site).all(|(node, report)| {
            self.reports_at(site)
                .all(|(other, _)| other == node || report.checked_by.contains(other))
        })
    }

    /// Whether the whole site was restored: an administrator declared it, or a node is fenced and no other node of the
    /// site kept running meanwhile.
    pub(super) fn is_rolled_back(&self, site: SiteId) -> bool {
        let has_witness = |node| {
            self.reports_at(site)
                .any(|(_, other)| other.is_long_running || other.outlived.contains(node))
        };
        self.reports_at(site)
            .any(|(node, report)| report.is_declared || (report.is_suspect && !has_witness(node)))
    }

    /// The site at which a recovery may lose acknowledged mail without a person knowing it.
    ///
    /// Nothing is lost while every majority of the voters includes one whose disk did not go back.
    pub(super) fn site_that_loses_mail(&self, recovery: &Recovery) -> Option<SiteId> {
        let group = recovery.key.group;
        let source = self.0.get(&recovery.source)?;
        let site = source.site;
        let is_declared = self.reports_at(site).any(|(_, report)| report.is_declared);
        if group == GroupId::DIRECTORY || is_declared {
            return None;
        }

        let voters = &source.replica(group)?.voters;
        let mut has_older_image = false;
        let mut intact_count = 0;
        for report in voters.iter().filter_map(|voter| self.0.get(voter)) {
            let condition = report.replica(group).map(|replica| replica.condition);
            if report.is_suspect {
                has_older_image = true;
            } else if condition.is_some_and(|condition| condition != Condition::Unusable) {
                intact_count += 1;
            }
        }

        let majority_went_back = has_older_image && intact_count * 2 < voters.len();
        (majority_went_back || self.is_rolled_back(site)).then_some(site)
    }

    /// Whether a replica has committed entries that its group's leader lacks.
    pub(super) fn has_diverged_replicas(&self) -> bool {
        let mut replicas = self.0.values().flat_map(|report| &report.replicas);
        replicas.any(|replica| replica.condition == Condition::Diverged)
    }

    /// The best replica to recover from at these sites. `None` if they lack the latest incarnation.
    pub(super) fn newest(&self, group: GroupId, sites: &BTreeSet<SiteId>) -> Option<(NodeId, &ReplicaSummary)> {
        let latest = self
            .0
            .values()
            .filter_map(|report| report.replica(group))
            .map(|replica| replica.key)
            .max()?;
        self.0
            .iter()
            .filter(|(_, report)| sites.contains(&report.site))
            .filter_map(|(node, report)| Some((*node, report.replica(group)?)))
            .filter(|(_, replica)| replica.key == latest && replica.condition != Condition::Unusable)
            // The order of preference: not diverged, not written to since the restore, the longest log, not fenced, a
            // voter, the lowest id.
            .max_by_key(|(node, replica)| {
                let is_unchanged = replica.condition != Condition::FencedInUse;
                (
                    replica.condition != Condition::Diverged,
                    is_unchanged,
                    replica.last,
                    !replica.is_fenced(),
                    replica.voters.contains(node),
                    Reverse(*node),
                )
            })
    }

    fn reports_at(&self, site: SiteId) -> impl Iterator<Item = (&NodeId, &Report)> {
        self.0.iter().filter(move |(_, report)| report.site == site)
    }

    /// The recovery of one group, if fencing has cost it its quorum, a restore of the site would reuse its UIDs, or a
    /// replica has diverged. That replica may be a mirror, whose site then takes part in the recovery.
    fn recovery(&self, site: SiteId, group: GroupId) -> Option<Recovery> {
        let (_, mut known) = self.newest(group, &[site].into())?;
        let key = known.key;
        let is_diverged = |report: &Report| {
            let replica = report.replica(group);
            replica.is_some_and(|replica| replica.key == key && replica.condition == Condition::Diverged)
        };
        let has_diverged = self.0.values().any(is_diverged);
        if known.condition == Condition::Diverged {
            // The voters of the trunk count.
            let all_sites = self.0.values().map(|report| report.site).collect();
            (_, known) = self.newest(group, &all_sites)?;
        }

        let sites: BTreeSet<SiteId> = known
            .voters
            .iter()
            .filter_map(|voter| Some(self.0.get(voter)?.site))
            .collect();
        if !sites.contains(&site) && !self.reports_at(site).any(|(_, report)| is_diverged(report)) {
            return None;
        }

        let (source, newest) = self.newest(group, &sites)?;
        let voters = &newest.voters;
        let mut missing: Vec<NodeId> = voters
            .iter()
            .copied()
            .filter(|voter| !self.0.contains_key(voter))
            .collect();
        let replicas = || voters.iter().filter_map(|voter| self.0.get(voter)?.replica(group));
        let working = replicas()
            .filter(|replica| replica.condition == Condition::Working)
            .count();
        // The reports do not show a joint configuration, in which a majority of all voters may be no quorum.
        let is_leaderless = self.0.values().any(|report| report.leaderless.contains(&group));
        let lacks_quorum = working * 2 <= voters.len() || is_leaderless;
        let is_blocked = lacks_quorum && replicas().any(ReplicaSummary::is_fenced);
        // The directory assigns no UIDs.
        let reuses_uids = group != GroupId::DIRECTORY
            && self.is_rolled_back(site)
            && !self.0.values().any(|report| report.recovered.contains(&group));
        if !is_blocked && !reuses_uids && !has_diverged {
            return None;
        }
        // If a recovery is needed whatever the missing voters have, a minority of them is not waited for.
        let is_certain = has_diverged || self.reports_at(site).any(|(_, report)| report.is_declared);
        if is_certain && missing.len() * 2 < voters.len() {
            missing.clear();
        }
        let nodes = || self.0.iter().filter(|(_, report)| sites.contains(&report.site));
        let is_affected = |report: &Report| {
            report.is_declared || report.is_suspect || report.replicas.iter().any(ReplicaSummary::is_fenced)
        };
        let (coordinator, _) = nodes()
            .find(|(_, report)| is_affected(report))
            .or_else(|| self.0.iter().find(|(_, report)| is_diverged(report)))?;
        let others = nodes().filter(|(node, report)| **node != source && report.replica(group).is_some());
        Some(Recovery {
            key: newest.key,
            source,
            others: others.map(|(node, _)| *node).collect(),
            coordinator: *coordinator,
            missing,
        })
    }
}

#[cfg(test)]
mod tests {
    use core_types::Incarnation;
    use raft::images::Condition::{Diverged, Fenced, FencedInUse, Unusable, Working};
    use raft::log::LogMark;

    use super::*;

    const SITE: SiteId = SiteId(1);

    /// Nodes from 1 on, each with its condition and last entry. The first three vote.
    fn survey(nodes: &[(Condition, u64)]) -> Survey {
        let report = |&(condition, index): &(Condition, u64)| Report {
            site: SITE,
            is_declared: false,
            is_suspect: matches!(condition, Fenced | FencedInUse),
            is_long_running: false,
            outlived: BTreeSet::new(),
            checked_by: BTreeSet::new(),
            recovered: BTreeSet::new(),
            leaderless: BTreeSet::new(),
            replicas: vec![ReplicaSummary {
                key: GroupKey {
                    group: GroupId(1),
                    incarnation: Incarnation(1),
                },
                condition,
                last: Some(LogMark { term: 1, index }),
                voters: [1, 2, 3].map(NodeId).into(),
            }],
        };
        Survey((1..).map(NodeId).zip(nodes.iter().map(report)).collect())
    }

    fn with(mut survey: Survey, node: u64, change: impl FnOnce(&mut Report)) -> Survey {
        change(survey.0.get_mut(&NodeId(node)).unwrap());
        survey
    }

    fn source(survey: &Survey) -> Option<u64> {
        let recovery = survey.plan(SITE).pop()?;
        recovery.missing.is_empty().then_some(recovery.source.0)
    }

    #[test]
    fn the_newest_intact_image_is_chosen() {
        assert_eq!(source(&survey(&[(Fenced, 5), (Working, 5), (Fenced, 5)])), Some(2));
        assert_eq!(source(&survey(&[(Fenced, 5), (Fenced, 7), (Unusable, 9)])), Some(2));
        assert_eq!(
            source(&survey(&[(Fenced, 5), (Fenced, 6), (Fenced, 7), (Working, 8)])),
            Some(4)
        );
        assert_eq!(
            source(&survey(&[(FencedInUse, 9), (FencedInUse, 9), (Working, 7)])),
            Some(3)
        );
    }

    #[test]
    fn mail_counts_as_lost_only_if_a_majority_went_back_and_nobody_declared_it() {
        let loses = |survey: Survey| survey.site_that_loses_mail(&survey.plan(SITE)[0]);
        let restored = || survey(&[(Fenced, 5), (Working, 7), (Working, 7)]);
        assert_eq!(loses(restored()), Some(SITE));
        assert_eq!(loses(with(restored(), 2, |report| report.is_declared = true)), None);

        let witnessed = |survey| with(survey, 3, |report| report.is_long_running = true);
        let two_older = witnessed(survey(&[(Fenced, 5), (Fenced, 6), (Working, 7)]));
        assert_eq!(loses(two_older), Some(SITE));
        let one_older = witnessed(survey(&[(Fenced, 5), (Diverged, 9), (Working, 7)]));
        assert_eq!(loses(one_older), None);
        assert_eq!(loses(survey(&[(Working, 7), (Diverged, 9), (Working, 8)])), None);
    }

    #[test]
    fn a_missing_voter_is_waited_for_unless_the_restore_was_declared() {
        let two = survey(&[(Fenced, 5), (Working, 7)]);
        assert_eq!(two.plan(SITE)[0].missing, [NodeId(3)]);
        assert_eq!(source(&with(two, 1, |report| report.is_declared = true)), Some(2));
    }

    #[test]
    fn a_group_with_a_quorum_is_recovered_once_and_only_if_no_node_kept_running() {
        let one = || survey(&[(Fenced, 5), (Working, 7), (Working, 7)]);
        assert_eq!(source(&one()), Some(2));
        assert_eq!(
            source(&with(one(), 3, |report| report.outlived = [NodeId(1)].into())),
            None
        );
        assert_eq!(
            source(&with(one(), 2, |report| report.recovered = [GroupId(1)].into())),
            None
        );
        assert_eq!(source(&survey(&[(Unusable, 5), (Unusable, 7), (Working, 7)])), None);
    }

    #[test]
    fn a_fenced_voter_that_a_joint_configuration_needs_has_its_group_recovered() {
        let joint = || {
            let all = survey(&[(Working, 7), (Fenced, 5), (Working, 6)]);
            with(all, 1, |report| report.is_long_running = true)
        };
        assert_eq!(source(&joint()), None);
        let blocked = with(joint(), 2, |report| report.leaderless = [GroupId(1)].into());
        assert_eq!(source(&blocked), Some(1));
    }

    #[test]
    fn a_diverged_replica_has_its_group_recovered_from_the_trunk_by_any_majority() {
        assert_eq!(source(&survey(&[(Working, 7), (Diverged, 9), (Working, 8)])), Some(3));
        assert_eq!(source(&survey(&[(Working, 7), (Diverged, 9)])), Some(1));
        assert_eq!(source(&survey(&[(Diverged, 7), (Diverged, 9)])), Some(2));
        assert_eq!(source(&survey(&[(Diverged, 9)])), None);
    }

    #[test]
    fn a_diverged_mirror_has_its_home_site_recovered() {
        let all = survey(&[(Working, 5), (Working, 6), (Working, 6), (Diverged, 8)]);
        let mirrored = with(all, 4, |report| report.site = SiteId(2));
        let recovery = mirrored.plan(SiteId(2)).pop().unwrap();
        assert_eq!((recovery.source, recovery.coordinator), (NodeId(2), NodeId(4)));
        assert_eq!(recovery.others, [NodeId(1), NodeId(3)]);
        assert_eq!(mirrored.plan(SITE), [recovery]);
    }

    #[test]
    fn a_mirror_is_not_chosen_and_its_failover_stands() {
        let all = survey(&[(Fenced, 5), (Fenced, 6), (Fenced, 7), (Working, 8)]);
        let mirrored = with(all, 4, |report| report.site = SiteId(2));
        assert_eq!(source(&mirrored), Some(3));
        assert_eq!(mirrored.plan(SiteId(2)), []);
        let failed_over = with(mirrored, 4, |report| {
            report.replicas[0].key.incarnation = Incarnation(0x1_0004)
        });
        assert_eq!(failed_over.plan(SITE), []);
    }
}
