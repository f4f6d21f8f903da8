//! Where replicas are to be: a pure function of what is known.
//!
//! Invariants: a group gets another plan only when it has come to the last one, unless what the last one wants cannot be had
//! or a voter that was to stay has died; one voter is exchanged at a time; the number of voters falls only where an
//! administrator has forced it; nothing moves without need: to take the place of a node that is dead or leaves, or, one group
//! at a time, to spread the voters evenly.
//!
//! The directory's voters stand at three sites as soon as there are so many, so that any may be lost. Of two sites one has them all: it decides
//! without the other one.
//!
//! Not here: how a group gets there (`steps`); who is reached, and for how long not (`reachability`); which replicas are closed
//! (`closed`).

use std::collections::{BTreeMap, BTreeSet};

use core_types::limits::SLOTS_MAX;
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
}

impl Member {
    fn is_fit(&self) -> bool {
        self.duty == NodeDuty::Active && !self.dead
    }

    /// Whether nothing more is to be waited for from it: it is dead, or away and to leave.
    fn is_given_up(&self) -> bool {
        self.dead || (self.lost && !self.is_fit())
    }
}

/// What the planner knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlanInput {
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
pub(crate) fn plan(picture: &PlanInput) -> Vec<Placement> {
    let mut load = picture.load();
    let mut placements = Vec::new();
    for group in picture.own_groups().filter(|group| picture.is_known(group)) {
        let wanted = picture.voters_of(group, &load);
        count(&mut load, &group.voters, &wanted);
        placements.extend(picture.placement(group, &wanted));
    }
    let at_rest = placements.is_empty() && picture.own_groups().all(|group| picture.is_settled(group));
    if at_rest && let Some((group, wanted)) = picture.spread_out(&load).or_else(|| picture.evened(&load)) {
        placements.extend(picture.placement(group, &wanted));
    }
    placements
}

/// Places of voters that each node has.
type Load = BTreeMap<NodeId, usize>;

fn count(load: &mut Load, before: &[NodeId], after: &BTreeSet<NodeId>) {
    for node in before {
        if let Some(places) = load.get_mut(node) {
            *places = places.saturating_sub(1);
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
            count(&mut load, &[], &group.voters.iter().copied().collect());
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
    fn voters_of(&self, group: &GroupRow, load: &Load) -> BTreeSet<NodeId> {
        let voting = self.voting(group);
        // Whoever does not vote yet and is lost or to leave is not waited for: another one is taken.
        let may_be_had =
            |member: &Member| voting.contains(&member.node) || (!member.lost && self.is_fit(group, member));
        let known = |node: &NodeId| self.member(*node).is_some_and(may_be_had);
        let mut voters: BTreeSet<NodeId> = group.voters.iter().copied().filter(known).collect();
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
            self.put_back_one(group, &voting, &mut voters);
        }
        voters
    }

    /// While a group is under way, a voter that stays and died holds up everything: nobody leaves before it has verified its
    /// blobs. One that was to leave stays in its place, and the dead one is what is exchanged.
    fn put_back_one(&self, group: &GroupRow, voting: &BTreeSet<NodeId>, voters: &mut BTreeSet<NodeId>) {
        if !self.is_majority_reached(group, voting) {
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
    fn is_majority_reached(&self, group: &GroupRow, voters: &BTreeSet<NodeId>) -> bool {
        let is_reached = |node: &&NodeId| {
            !self.is_closed(group, **node) && self.member(**node).is_some_and(|member| member.reachable)
        };
        voters.iter().filter(is_reached).count() * 2 > voters.len()
    }

    /// Takes one unfit voter out: the dead ones first, then those that are away.
    fn exchange_one(&self, group: &GroupRow, voters: &mut BTreeSet<NodeId>, load: &Load) {
        if !self.is_majority_reached(group, voters) {
            return;
        }
        let unfit = voters.iter().filter_map(|node| self.member(*node));
        let mut unfit: Vec<Member> = unfit.filter(|member| !self.is_fit(group, member)).copied().collect();
        unfit.sort_by_key(|member| (!member.dead, !member.lost, member.node));
        for member in unfit {
            let (heir, forced) = match member.duty {
                NodeDuty::Active => (None, false),
                NodeDuty::Leaving { heir, forced } => (heir, forced),
            };
            if let Some(node) = self.candidate(group, voters, load, heir) {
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

    /// The node that is to vote next: the heir where it can, otherwise the one with the fewest places; of several, the next
    /// one from the group's own place on.
    fn candidate(
        &self,
        group: &GroupRow,
        voters: &BTreeSet<NodeId>,
        load: &Load,
        heir: Option<NodeId>,
    ) -> Option<NodeId> {
        let scope: Vec<&Member> = self.scope(group).collect();
        let start = usize::try_from(group.group.0).unwrap_or(0) % scope.len().max(1);
        let may = |member: &Member| self.is_fit(group, member) && member.reachable && !voters.contains(&member.node);
        let in_turn = scope.iter().cycle().skip(start).take(scope.len());
        let places = |node: NodeId| load.get(&node).copied().unwrap_or(0);
        let is_spread = self.is_spread(group);
        let neighbours = |site: SiteId| {
            let voters = voters.iter().filter_map(|node| self.member(*node));
            let count = voters.filter(|voter| voter.site == site).count();
            // Otherwise the directory stays at the site where most of its voters are.
            if is_spread { count } else { usize::MAX - count }
        };
        in_turn
            .filter(|member| may(member))
            .min_by_key(|member| {
                let is_other = Some(member.node) != heir;
                (is_other, member.distant, neighbours(member.site), places(member.node))
            })
            .map(|member| member.node)
    }

    /// The directory with one voter exchanged for one at a site that has none, if its voters are to be spread and share a site.
    fn spread_out(&self, load: &Load) -> Option<(&GroupRow, BTreeSet<NodeId>)> {
        let group = self.own_groups().find(|group| self.is_spread(group))?;
        let voters: BTreeSet<NodeId> = group.voters.iter().copied().collect();
        let site_of = |node: &NodeId| self.member(*node).map(|member| member.site);
        let has_neighbour = |node: &&NodeId| {
            voters
                .iter()
                .any(|other| other != *node && site_of(other) == site_of(node))
        };
        // The first one leads, where it can.
        let leaves = voters.iter().rev().find(has_neighbour)?;
        let is_well = |node: &NodeId| {
            self.member(*node)
                .is_some_and(|member| self.is_fit(group, member) && member.reachable)
        };
        if !voters.iter().all(is_well) || voters.len() < VOTERS || self.pinned.contains(&group.group) {
            return None;
        }
        let mut wanted = voters.clone();
        wanted.remove(leaves);
        let comes = self.candidate(group, &wanted, load, None)?;
        let is_distant = self.member(comes).is_none_or(|member| member.distant);
        if is_distant || wanted.iter().any(|other| site_of(other) == site_of(&comes)) {
            return None;
        }
        wanted.insert(comes);
        Some((group, wanted))
    }

    /// One group with one voter exchanged so that the places are spread more evenly, if they are not even.
    fn evened(&self, load: &Load) -> Option<(&GroupRow, BTreeSet<NodeId>)> {
        let places = |member: &Member| load.get(&member.node).copied().unwrap_or(0);
        let usable: Vec<&Member> = self
            .members
            .iter()
            .filter(|member| member.is_fit() && member.reachable)
            .collect();
        let mut pairs: Vec<(usize, NodeId, NodeId)> = Vec::new();
        for full in &usable {
            for empty in &usable {
                let difference = places(full).saturating_sub(places(empty));
                // Where the directory's voters are has other reasons than who has the fewest places.
                if difference >= 2 && full.site == empty.site {
                    pairs.push((difference, full.node, empty.node));
                }
            }
        }
        pairs.sort_by_key(|(difference, full, empty)| (std::cmp::Reverse(*difference), *full, *empty));
        for (_, full, empty) in pairs {
            // The directory last: all others depend on it.
            for group in self.own_groups().rev() {
                let voters: BTreeSet<NodeId> = group.voters.iter().copied().collect();
                let all_well = voters.iter().all(|node| {
                    usable
                        .iter()
                        .any(|member| member.node == *node && self.is_fit(group, member))
                });
                let in_scope = self
                    .scope(group)
                    .any(|member| member.node == empty && self.is_fit(group, member));
                let fits = voters.contains(&full) && !voters.contains(&empty) && in_scope;
                if fits && all_well && voters.len() >= VOTERS && !self.pinned.contains(&group.group) {
                    let mut wanted = voters;
                    wanted.remove(&full);
                    wanted.insert(empty);
                    return Some((group, wanted));
                }
            }
        }
        None
    }

    /// The group with these voters; everybody else follows. `None` when that is how it is to be already.
    fn placement(&self, group: &GroupRow, voters: &BTreeSet<NodeId>) -> Option<Placement> {
        let old: BTreeSet<NodeId> = group.learners.iter().copied().collect();
        let mirror = self.mirrors.get(&group.group);
        let mut others: Vec<NodeId> = self
            .scope(group)
            .chain(self.members.iter().filter(|member| Some(&member.site) == mirror))
            .map(|member| member.node)
            .filter(|node| !voters.contains(node))
            .collect();
        // Where there are more nodes than slots, those that follow go on doing so; those that vote now need theirs, too.
        let voting = self.voting(group);
        others.sort_by_key(|node| (!voting.contains(node), !old.contains(node), *node));
        // The directory needs no slots: nobody takes mail in it.
        if group.site.is_some() {
            others.truncate(usize::from(SLOTS_MAX).saturating_sub(voters.len()));
        }
        others.sort();
        let same = old == others.iter().copied().collect() && *voters == group.voters.iter().copied().collect();
        (!same).then(|| Placement {
            group: group.group,
            voters: voters.iter().copied().collect(),
            learners: others,
        })
    }
}

/// The voter that should lead a group, so that leaders are spread: the one at the group's place among its voters that stay.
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
