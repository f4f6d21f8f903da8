//! Where replicas are to be: a pure function of what is known.
//!
//! Invariants: a group gets another plan only when it has come to the last one, unless what the last one wants cannot
//! be had
//! or a voter that was to stay has died; one voter is exchanged at a time; the number of voters falls only where an
//! administrator has forced it; nothing moves without need: to take the place of a node that is dead or leaves, or
//! to spread the voters over failure domains and nodes (`balance`).
//!
//! The directory's voters stand at three sites as soon as there are so many, so that any may be lost. Of two sites one
//! has them all: it decides
//! without the other one.
//!
//! Not here: how a group gets there (`steps`); who is reached, and for how long not (`reachability`); which replicas
//! are closed
//! (`closed`).

mod balance;
pub(crate) mod learners;

use std::collections::{BTreeMap, BTreeSet};

use core_types::{GroupId, NodeId, SiteId};
use state::rows::{GroupRow, NodeDuty};

/// Voters of one group. Five are for sites that ask for them.
pub(crate) const VOTERS: usize = 3;

/// A node, as the planner sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) node: NodeId,
    pub(crate) site: SiteId,
    pub(crate) duty: NodeDuty,
    /// It is reached, directly or through another node, and has been for some time if it was away for long.
    pub(crate) reachable: bool,
    /// It has not been reached for so long that no group waits for it to vote.
    pub(crate) lost: bool,
    /// It has not been reached for so long that it is to be replaced.
    pub(crate) dead: bool,
    /// It stands at another site than the planner, and answers too late for elections, or only through another node.
    pub(crate) distant: bool,
    /// It has the role `store`.
    pub(crate) stores: bool,
    /// Its failure domain, named by the first node in it. A node without a label is a domain of its own.
    pub(crate) domain: NodeId,
}

impl Member {
    fn is_fit(&self) -> bool {
        self.duty == NodeDuty::Active && self.stores && !self.dead
    }

    /// Whether nothing more is to be waited for from it: it is dead, or away and to leave.
    fn is_given_up(&self) -> bool {
        self.dead || (self.lost && !self.is_fit())
    }
}

/// What the planner knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PlanInput {
    /// The feature level limits the replicas of a mailbox group at each site.
    pub(crate) limits_replicas: bool,
    /// All groups, as they are to be.
    pub(crate) groups: Vec<GroupRow>,
    /// Who votes in them now.
    pub(crate) voting: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// Those that stay where an administrator has put them.
    pub(crate) pinned: BTreeSet<GroupId>,
    pub(crate) members: Vec<Member>,
    /// Replicas that have been closed, on nodes that are there, for so long that they are to be replaced.
    pub(crate) closed: BTreeSet<(GroupId, NodeId)>,
    /// Groups for which others plan, or that have not begun yet.
    pub(crate) elsewhere: BTreeSet<GroupId>,
    /// The site whose nodes follow a group beside those of its own.
    pub(crate) mirrors: BTreeMap<GroupId, SiteId>,
}

/// Where one group is to be from now on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) group: GroupId,
    pub(crate) voters: Vec<NodeId>,
    pub(crate) learners: Vec<NodeId>,
}

/// The groups that are to be placed otherwise than they are.
pub(crate) fn plan(input: &PlanInput) -> Vec<Placement> {
    let mut load = input.load();
    let mut replicas = input.replica_load();
    let mut placements = Vec::new();
    for group in input.own_groups().filter(|group| input.is_known(group)) {
        let wanted = input.next_voters(group, &load);
        update_load(&mut load, &group.voters, &wanted);
        placements.extend(input.placement(group, &wanted, &mut replicas, false));
    }
    if placements.is_empty() && input.own_groups().all(|group| input.is_settled(group)) {
        return input.balance(load, replicas);
    }
    placements
}

/// How many votes, replicas or leaderships each node has.
type Load = BTreeMap<NodeId, usize>;

fn update_load(load: &mut Load, before: &[NodeId], after: &BTreeSet<NodeId>) {
    for node in before {
        if let Some(votes) = load.get_mut(node) {
            *votes = votes.saturating_sub(1);
        }
    }
    for node in after {
        *load.entry(*node).or_default() += 1;
    }
}

impl PlanInput {
    /// Those that are planned here.
    fn own_groups(&self) -> impl DoubleEndedIterator<Item = &GroupRow> {
        let is_own = |group: &&GroupRow| !self.elsewhere.contains(&group.group);
        self.groups.iter().filter(is_own)
    }

    fn load(&self) -> Load {
        let mut load: Load = self.members.iter().map(|member| (member.node, 0)).collect();
        for group in &self.groups {
            update_load(&mut load, &[], &group.voters.iter().copied().collect());
        }
        load
    }

    fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node == node)
    }

    /// Whether a node can vote in a group, and is to go on with it.
    fn is_fit(&self, group: &GroupRow, member: &Member) -> bool {
        // While a group comes back from its mirror, voters stand at both sites.
        member.is_fit() && group.site.is_none_or(|site| site == member.site) && !self.is_closed(group, member.node)
    }

    fn is_closed(&self, group: &GroupRow, node: NodeId) -> bool {
        self.closed.contains(&(group.group, node))
    }

    /// The nodes that may vote in a group.
    fn scope(&self, group: &GroupRow) -> impl Iterator<Item = &Member> {
        let site = group.site;
        self.members
            .iter()
            .filter(move |member| site.is_none_or(|site| member.site == site))
    }

    fn voting(&self, group: &GroupRow) -> BTreeSet<NodeId> {
        self.voting.get(&group.group).cloned().unwrap_or_default()
    }

    /// Whether the voters of a group are to stand at different sites. Only the directory belongs to several.
    fn is_spread(&self, group: &GroupRow) -> bool {
        let fit = self.scope(group).filter(|member| self.is_fit(group, member));
        fit.map(|member| member.site).collect::<BTreeSet<SiteId>>().len() >= VOTERS
    }

    /// Whether enough is known of a group to plan for it. One without any placement is still being founded.
    fn is_known(&self, group: &GroupRow) -> bool {
        !group.voters.is_empty() && !self.voting(group).is_empty()
    }

    /// Whether those vote that are to.
    fn is_settled(&self, group: &GroupRow) -> bool {
        self.voting(group) == group.voters.iter().copied().collect()
    }

    /// Those that are to vote. The same as now, one exchanged, or more where there are too few.
    fn next_voters(&self, group: &GroupRow, load: &Load) -> BTreeSet<NodeId> {
        let voting = self.voting(group);
        // Whoever does not vote yet and is lost or to leave is not waited for: another one is taken.
        let can_vote = |member: &Member| voting.contains(&member.node) || (!member.lost && self.is_fit(group, member));
        let is_available = |node: &NodeId| self.member(*node).is_some_and(can_vote);
        let mut voters: BTreeSet<NodeId> = group.voters.iter().copied().filter(is_available).collect();
        // Who votes now goes on where what should have come instead does not come.
        let returning = voting
            .iter()
            .filter(|node| self.member(**node).is_some())
            .filter(|node| !group.voters.contains(node));
        for node in returning {
            if voters.len() < group.voters.len().max(1) {
                voters.insert(*node);
            }
        }
        while voters.len() < VOTERS {
            let Some(node) = self.candidate(group, &voters, load, None) else {
                break;
            };
            voters.insert(node);
        }
        let is_as_planned = voters == group.voters.iter().copied().collect();
        if is_as_planned && self.is_settled(group) {
            self.exchange_one(group, &mut voters, load);
        } else if is_as_planned {
            self.revert_stuck_exchange(group, &voting, &mut voters);
        }
        voters
    }

    /// While a group is under way, a voter that stays and died holds up everything: nobody leaves before it has
    /// verified its
    /// blobs. One that was to leave stays in its place, and the dead one is what is exchanged.
    fn revert_stuck_exchange(&self, group: &GroupRow, voting: &BTreeSet<NodeId>, voters: &mut BTreeSet<NodeId>) {
        if !self.has_reachable_quorum(group, voting) {
            return;
        }
        let is_given_up =
            |node: &&NodeId| self.is_closed(group, **node) || self.member(**node).is_none_or(Member::is_given_up);
        let dead = voting.intersection(voters).find(is_given_up).copied();
        // Whoever is forced out waits for nobody.
        let is_forced = |member: &Member| matches!(member.duty, NodeDuty::Leaving { forced: true, .. });
        let may_stay = |node: &&NodeId| !is_given_up(node) && !self.member(**node).is_some_and(is_forced);
        let back = voting.difference(voters).find(may_stay).copied();
        if let (Some(dead), Some(back)) = (dead, back) {
            voters.remove(&dead);
            voters.insert(back);
        }
    }

    /// Without a majority nothing can be changed, and what was acknowledged may be with those that are away.
    fn has_reachable_quorum(&self, group: &GroupRow, voters: &BTreeSet<NodeId>) -> bool {
        let is_reached = |node: &&NodeId| {
            !self.is_closed(group, **node) && self.member(**node).is_some_and(|member| member.reachable)
        };
        voters.iter().filter(is_reached).count() * 2 > voters.len()
    }

    /// Takes one unfit voter out: the dead ones first, then those that are away.
    fn exchange_one(&self, group: &GroupRow, voters: &mut BTreeSet<NodeId>, load: &Load) {
        if !self.has_reachable_quorum(group, voters) {
            return;
        }
        let unfit = voters.iter().filter_map(|node| self.member(*node));
        let mut unfit: Vec<Member> = unfit.filter(|member| !self.is_fit(group, member)).copied().collect();
        unfit.sort_by_key(|member| (!member.dead, !member.lost, member.node));
        for member in unfit {
            let (replacement, forced) = match member.duty {
                NodeDuty::Active => (None, false),
                NodeDuty::Leaving {
                    heir: replacement,
                    forced,
                } => (replacement, forced),
            };
            if let Some(node) = self.candidate(group, voters, load, replacement) {
                voters.remove(&member.node);
                voters.insert(node);
                return;
            }
            let others_stay = voters
                .iter()
                .any(|node| self.member(*node).is_some_and(|other| self.is_fit(group, other)));
            if forced && others_stay {
                voters.remove(&member.node);
                return;
            }
        }
    }

    /// The node that is to vote next: the heir where it can, otherwise one of another failure domain, then
    /// one that has a replica, then the one with the fewest votes.
    fn candidate(
        &self,
        group: &GroupRow,
        voters: &BTreeSet<NodeId>,
        load: &Load,
        replacement: Option<NodeId>,
    ) -> Option<NodeId> {
        let scope: Vec<&Member> = self.scope(group).collect();
        let start = usize::try_from(group.group.0).unwrap_or(0) % scope.len().max(1);
        let is_eligible =
            |member: &Member| self.is_fit(group, member) && member.reachable && !voters.contains(&member.node);
        let in_turn = scope.iter().cycle().skip(start).take(scope.len());
        let votes = |node: NodeId| load.get(&node).copied().unwrap_or(0);
        let is_spread = self.is_spread(group);
        let neighbours = |site: SiteId| {
            let voters = voters.iter().filter_map(|node| self.member(*node));
            let count = voters.filter(|voter| voter.site == site).count();
            // Otherwise the directory stays at the site where most of its voters are.
            if is_spread { count } else { usize::MAX - count }
        };
        let stays = |node: &NodeId| self.member(*node).is_some_and(|voter| self.is_fit(group, voter));
        let staying: BTreeSet<NodeId> = voters.iter().copied().filter(stays).collect();
        let is_large = group.site.is_some_and(|site| self.is_large(site));
        in_turn
            .filter(|member| is_eligible(member))
            .min_by_key(|member| {
                let is_other = Some(member.node) != replacement;
                let needs_copy = is_large && !group.learners.contains(&member.node);
                let spread = (neighbours(member.site), self.count_in_domain(member, &staying));
                (is_other, member.distant, spread, needs_copy, votes(member.node))
            })
            .map(|member| member.node)
    }

    /// The directory with one voter exchanged for one at a site that has none, if its voters are to be spread and share
    /// a site.
    fn spread_over_sites(&self, load: &Load) -> Option<(&GroupRow, BTreeSet<NodeId>)> {
        let group = self.own_groups().find(|group| self.is_spread(group))?;
        let voters: BTreeSet<NodeId> = group.voters.iter().copied().collect();
        let site_of = |node: &NodeId| self.member(*node).map(|member| member.site);
        let has_neighbour = |node: &&NodeId| {
            voters
                .iter()
                .any(|other| other != *node && site_of(other) == site_of(node))
        };
        // The first one leads, where it can.
        let leaving = voters.iter().rev().find(has_neighbour)?;
        let is_healthy = |node: &NodeId| {
            self.member(*node)
                .is_some_and(|member| self.is_fit(group, member) && member.reachable)
        };
        if !voters.iter().all(is_healthy) || voters.len() < VOTERS || self.pinned.contains(&group.group) {
            return None;
        }
        let mut wanted = voters.clone();
        wanted.remove(leaving);
        let joining = self.candidate(group, &wanted, load, None)?;
        let is_distant = self.member(joining).is_none_or(|member| member.distant);
        if is_distant || wanted.iter().any(|other| site_of(other) == site_of(&joining)) {
            return None;
        }
        wanted.insert(joining);
        Some((group, wanted))
    }

    /// How many of these nodes are in a member's failure domain.
    fn count_in_domain(&self, member: &Member, nodes: &BTreeSet<NodeId>) -> usize {
        let others = nodes.iter().filter_map(|node| self.member(*node));
        others.filter(|other| other.domain == member.domain).count()
    }
}

/// The leaders of a large site's groups, where [`preferred_leader`] alone would load some nodes much more than others.
pub(crate) fn balanced_leaders(groups: &[&GroupRow], leaving: &BTreeSet<NodeId>) -> BTreeMap<GroupId, NodeId> {
    let mut leaders = BTreeMap::new();
    let mut load = Load::new();
    // Each change evens the load, so this ends.
    loop {
        let before = leaders.clone();
        for group in groups {
            let old = leaders.get(&group.group).copied();
            update_load(&mut load, old.as_slice(), &BTreeSet::new());
            let staying = group.voters.iter().copied().filter(|node| !leaving.contains(node));
            let new = staying.min_by_key(|node| (load.get(node).copied().unwrap_or(0), Some(*node) != old));
            update_load(&mut load, &[], &new.into_iter().collect());
            leaders.extend(new.map(|node| (group.group, node)));
        }
        if leaders == before {
            return leaders;
        }
    }
}

/// The voter that should lead a group, so that leaders are spread: the one at the group's place among its voters that
/// stay.
pub(crate) fn preferred_leader(
    group: GroupId,
    voters: &BTreeSet<NodeId>,
    leaving: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    let staying: Vec<NodeId> = voters.difference(leaving).copied().collect();
    let place = usize::try_from(group.0).unwrap_or(0) % staying.len().max(1);
    staying.get(place).copied()
}

#[cfg(test)]
mod tests;
