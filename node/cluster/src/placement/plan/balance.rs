//! Balancing: the optional moves that are planned once every group has its voters.
//!
//! Voters are spread over sites, then over failure domains, then by load. Each move improves one of these and worsens
//! no earlier one, so the moves come to an end. Learners move last.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use core_types::{GroupId, NodeId};
use state::rows::GroupRow;

use super::{Load, Member, Placement, PlanInput, VOTERS, update_load};

impl PlanInput {
    pub(super) fn balance(&self, mut votes: Load, mut replicas: Load) -> Vec<Placement> {
        if let Some((group, voters)) = self.spread_over_sites(&votes) {
            return Vec::from_iter(self.placement(group, &voters, &mut replicas, false));
        }
        let mut sites = self.own_groups().filter_map(|group| group.site);
        let moves_max = if sites.any(|site| self.is_large(site)) {
            MOVES_MAX
        } else {
            1
        };
        let mut movable: Vec<&GroupRow> = self.own_groups().filter(|group| self.is_movable(group)).collect();
        let mut placements = Vec::new();
        while placements.len() < moves_max
            && let Some((group, voters)) = self.best_voter_move(&movable, &votes)
        {
            movable.retain(|other| other.group != group.group);
            update_load(&mut votes, &group.voters, &voters);
            placements.extend(self.placement(group, &voters, &mut replicas, false));
        }
        if !placements.is_empty() {
            return placements;
        }
        let (moving, idle): (Vec<&GroupRow>, Vec<&GroupRow>) =
            movable.into_iter().partition(|group| self.has_live_surplus(group));
        let moves = idle.into_iter().filter_map(|group| {
            let voters = group.voters.iter().copied().collect();
            self.placement(group, &voters, &mut replicas, true)
        });
        moves.take(MOVES_MAX.saturating_sub(moving.len())).collect()
    }

    /// Whether a group may be balanced: it is not pinned, and all its voters are reachable and fit.
    fn is_movable(&self, group: &GroupRow) -> bool {
        let is_usable = |node: &NodeId| self.member(*node).is_some_and(|voter| self.is_usable(group, voter));
        !self.pinned.contains(&group.group) && group.voters.iter().all(is_usable)
    }

    fn is_usable(&self, group: &GroupRow, member: &Member) -> bool {
        member.reachable && self.is_fit(group, member)
    }

    /// The exchange of one voter within its site that gains most, with the group's new voters.
    fn best_voter_move<'a>(&self, groups: &[&'a GroupRow], votes: &Load) -> Option<(&'a GroupRow, BTreeSet<NodeId>)> {
        let mut moves = Vec::new();
        for group in groups.iter().filter(|group| group.voters.len() >= VOTERS) {
            let voters: Vec<&Member> = group.voters.iter().filter_map(|node| self.member(*node)).collect();
            let is_free = |member: &&Member| self.is_usable(group, member) && !group.voters.contains(&member.node);
            for to in self.scope(group).filter(is_free) {
                for from in voters.iter().filter(|from| from.site == to.site) {
                    let sharing = |member: &Member| {
                        let staying = voters.iter().filter(|voter| voter.node != from.node);
                        staying.filter(|voter| voter.domain == member.domain).count()
                    };
                    // A move must not put more voters into one failure domain.
                    let Some(domains) = sharing(from).checked_sub(sharing(to)) else {
                        continue;
                    };
                    // The node that gets the vote must end up less full than the other one was.
                    let difference = from.fullness(votes, 0).cast_signed() - to.fullness(votes, 1).cast_signed();
                    if domains > 0 || difference > 0 {
                        // The directory moves last, since all other groups depend on it.
                        let is_cheap = group.group != GroupId::DIRECTORY && group.learners.contains(&to.node);
                        let rank = (
                            domains,
                            difference,
                            is_cheap,
                            Reverse((from.node, to.node)),
                            group.group,
                        );
                        moves.push((rank, *group, from.node, to.node));
                    }
                }
            }
        }
        let (_, group, from, to) = moves.into_iter().max_by_key(|(rank, ..)| *rank)?;
        let staying = group.voters.iter().copied().filter(|node| *node != from);
        Some((group, staying.chain([to]).collect()))
    }
}

/// Groups of a large site that are rebalanced at a time. Each move copies a whole replica.
const MOVES_MAX: usize = 8;
