//! The choice of a group's learners.
//!
//! The order of a mailbox group's voters and learners matters: the first [`SITE_REPLICAS`] store nodes of each site are
//! kept, and the other learners are surplus. The planner never drops a surplus learner, which may have the only copy of
//! something. Its node does that (`retire`).

use std::collections::{BTreeMap, BTreeSet};

use core_types::limits::{SITE_REPLICAS, SLOTS_MAX};
use core_types::{NodeId, SiteId};
use state::rows::GroupRow;

use super::{Load, Member, Placement, PlanInput, update_load};

/// The replicas of a mailbox group that are not surplus. `store_site` gives the site of a node with the role `store`.
pub(crate) fn kept(group: &GroupRow, store_site: impl Fn(NodeId) -> Option<SiteId>) -> BTreeSet<NodeId> {
    let mut counts = BTreeMap::<SiteId, usize>::new();
    let mut kept: BTreeSet<NodeId> = group.voters.iter().copied().collect();
    for node in group.voters.iter().chain(&group.learners) {
        if let Some(count) = store_site(*node).map(|site| counts.entry(site).or_default())
            && *count < SITE_REPLICAS
        {
            *count += 1;
            kept.insert(*node);
        }
    }
    kept
}

impl PlanInput {
    /// Whether a site has more store nodes than a group keeps replicas there.
    pub(super) fn is_large(&self, site: SiteId) -> bool {
        self.limits_replicas && self.stores_at(site).count() > SITE_REPLICAS
    }

    pub(super) fn kept(&self, group: &GroupRow) -> BTreeSet<NodeId> {
        kept(group, |node| {
            self.member(node)
                .filter(|member| member.stores)
                .map(|member| member.site)
        })
    }

    /// How many mailbox groups each node keeps.
    pub(super) fn replica_load(&self) -> Load {
        let mut load = Load::new();
        for group in self.groups.iter().filter(|group| group.site.is_some()) {
            update_load(&mut load, &[], &self.kept(group));
        }
        load
    }

    /// Whether a move of this mailbox group is unfinished: a reachable node still has a surplus replica.
    pub(super) fn has_live_surplus(&self, group: &GroupRow) -> bool {
        let kept = self.kept(group);
        let mut surplus = group.learners.iter().filter(|node| !kept.contains(node));
        group.site.is_some() && surplus.any(|node| self.member(*node).is_some_and(|member| member.reachable))
    }

    /// Chooses the learners to go with these voters, and updates the load in `replicas`. `None` if the plan does not
    /// change.
    ///
    /// A healthy learner gives way to a node without a replica only if `may_move`.
    pub(super) fn placement(
        &self,
        group: &GroupRow,
        voters: &BTreeSet<NodeId>,
        replicas: &mut Load,
        may_move: bool,
    ) -> Option<Placement> {
        debug_assert!(
            voters.iter().all(|node| self.member(*node).is_some()),
            "I26: a removed node must not be planned as a voter"
        );
        let mirror = self.mirrors.get(&group.group).copied();
        let mut learners: Vec<NodeId> = self
            .scope(group)
            .chain(self.members.iter().filter(|member| Some(member.site) == mirror))
            .map(|member| member.node)
            .filter(|node| !voters.contains(node))
            .collect();
        let voting = self.voting(group);
        let room = usize::from(SLOTS_MAX).saturating_sub(voters.len());
        let mut is_same = *voters == group.voters.iter().copied().collect();
        if self.limits_replicas && group.site.is_some() {
            let before = self.kept(group);
            let mut kept = voters.clone();
            update_load(replicas, &Vec::from_iter(before.iter().copied()), &BTreeSet::new());
            for site in group.site.into_iter().chain(mirror) {
                self.fill(group, site, &mut kept, replicas, may_move);
            }
            update_load(replicas, &[], &kept);
            learners.retain(|node| kept.contains(node) || holds(group, *node) || voting.contains(node));
            // If dead nodes take up all slots, new learners have to wait. The voters can still change.
            if learners.len() > room {
                learners.retain(|node| holds(group, *node));
            } else {
                is_same &= kept == before;
            }
            learners.sort_by_key(|node| (!kept.contains(node), *node));
        } else {
            // With more nodes than slots, the present voters and learners come first. The directory needs no slots.
            if group.site.is_some() {
                learners.sort_by_key(|node| (!voting.contains(node), !group.learners.contains(node), *node));
                learners.truncate(room);
            }
            learners.sort();
        }
        is_same &= BTreeSet::from_iter(&learners) == BTreeSet::from_iter(&group.learners);
        (!is_same).then(|| Placement {
            group: group.group,
            voters: voters.iter().copied().collect(),
            learners,
        })
    }

    /// Adds the best store nodes of a site to `kept`, until it has [`SITE_REPLICAS`] of them.
    fn fill(&self, group: &GroupRow, site: SiteId, kept: &mut BTreeSet<NodeId>, replicas: &Load, may_move: bool) {
        let before = self.kept(group);
        let is_down = |member: &Member| before.contains(&member.node) && !member.reachable;
        // A learner that is down is replaced after `replace_after`, not for balance.
        let may_move = may_move && !self.stores_at(site).any(is_down);
        let (mut chosen, mut free): (Vec<&Member>, Vec<&Member>) =
            self.stores_at(site).partition(|member| kept.contains(&member.node));
        while chosen.len() < SITE_REPLICAS {
            // The lowest rank wins. Unhealthy nodes come last. Among healthy ones, an existing replica comes first
            // unless it may move, then a node that is not lost, the emptiest failure domain and the least load.
            let rank = |member: &&Member| {
                let is_kept = before.contains(&member.node);
                let needs_copy = !holds(group, member.node);
                let is_healthy =
                    member.is_fit() && !self.is_closed(group, member.node) && (is_kept || member.reachable);
                if !is_healthy {
                    return (true, !is_kept, needs_copy, 0, 0, member.lost);
                }
                let sharing = chosen.iter().filter(|other| other.domain == member.domain).count();
                let load = member.fullness(replicas, 1);
                (false, needs_copy && !may_move, member.lost, sharing, load, !is_kept)
            };
            let Some(best) = free.iter().copied().min_by_key(rank) else {
                return;
            };
            free.retain(|member| member.node != best.node);
            kept.insert(best.node);
            chosen.push(best);
        }
    }

    fn stores_at(&self, site: SiteId) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(move |member| member.site == site && member.stores)
    }
}

/// Whether the directory lists a node as a replica of the group.
pub(crate) fn holds(group: &GroupRow, node: NodeId) -> bool {
    group.voters.contains(&node) || group.learners.contains(&node)
}
