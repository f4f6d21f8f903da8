//! Tests of plans: named cases, and whatever may happen to a site.

mod large;

use core_types::Incarnation;

use super::*;

fn group(id: u32, voters: &[u64], learners: &[u64]) -> GroupRow {
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
    GroupRow {
        group: GroupId(id),
        incarnation: Incarnation(1),
        site: (id != 0).then_some(SiteId(1)),
        voters: nodes(voters),
        learners: nodes(learners),
        account_count: 0,
    }
}

fn member(node: u64) -> Member {
    Member {
        node: NodeId(node),
        site: SiteId(1),
        duty: NodeDuty::Active,
        reachable: true,
        lost: false,
        dead: false,
        distant: false,
        stores: true,
        weight: weights::FULL,
        domain: NodeId(node),
    }
}

/// Makes the actual voters match the plan.
fn settled(groups: Vec<GroupRow>, members: Vec<Member>) -> PlanInput {
    let voting = groups
        .iter()
        .map(|group| (group.group, group.voters.iter().copied().collect()))
        .collect();
    PlanInput {
        limits_replicas: false,
        groups,
        voting,
        pinned: BTreeSet::new(),
        members,
        closed: BTreeSet::new(),
        elsewhere: BTreeSet::new(),
        mirrors: BTreeMap::new(),
    }
}

fn site(groups: u32, nodes: u64) -> PlanInput {
    let groups = (0..=groups).map(|id| group(id, &[1], &[])).collect();
    settled(groups, (1..=nodes).map(member).collect())
}

fn take(input: &mut PlanInput, placements: &[Placement]) {
    for placement in placements {
        let row = input
            .groups
            .iter_mut()
            .find(|row| row.group == placement.group)
            .unwrap();
        row.voters.clone_from(&placement.voters);
        row.learners.clone_from(&placement.learners);
    }
}

fn settle(input: &mut PlanInput) {
    for row in &input.groups {
        input.voting.insert(row.group, row.voters.iter().copied().collect());
    }
}

/// Plans and moves until nothing more is to be done; how often a voter was taken out.
fn rest(input: &mut PlanInput) -> usize {
    let mut moves = 0;
    for _ in 0..500 {
        let placements = plan(input);
        if placements.is_empty() {
            return moves;
        }
        for placement in &placements {
            let before = &input.voting[&placement.group];
            let after: BTreeSet<NodeId> = placement.voters.iter().copied().collect();
            let out = before.difference(&after).count();
            assert!(out <= 1, "{before:?} to {after:?}");
            moves += out;
        }
        take(input, &placements);
        settle(input);
    }
    panic!("no rest: {input:?}");
}

fn voters(input: &PlanInput, id: u32) -> Vec<u64> {
    let row = input.groups.iter().find(|row| row.group == GroupId(id)).unwrap();
    row.voters.iter().map(|node| node.0).collect()
}

fn change(input: &mut PlanInput, node: u64, change: impl FnOnce(&mut Member)) {
    change(
        input
            .members
            .iter_mut()
            .find(|member| member.node == NodeId(node))
            .unwrap(),
    );
}

const LEAVING: NodeDuty = NodeDuty::Leaving {
    heir: None,
    forced: false,
};

fn places(input: &PlanInput) -> Vec<usize> {
    let load = input.load();
    let usable = input
        .members
        .iter()
        .filter(|member| member.is_fit() && member.reachable);
    usable.map(|member| load[&member.node]).collect()
}

#[test]
fn a_small_site_holds_everything_everywhere() {
    assert_eq!(plan(&site(1, 1)), []);
    let mut three = site(2, 3);
    assert_eq!(rest(&mut three), 0);
    for id in 0..=2 {
        assert_eq!(voters(&three, id), [1, 2, 3]);
    }
}

#[test]
fn a_larger_site_spreads_its_voters_and_everybody_else_follows() {
    let mut seven = site(4, 3);
    rest(&mut seven);
    seven.members = (1..=7).map(member).collect();
    let moves = rest(&mut seven);
    // Fifteen places on seven nodes.
    assert_eq!(places(&seven).iter().sum::<usize>(), 15);
    assert!(
        places(&seven).iter().all(|places| (2..=3).contains(places)),
        "{seven:?}"
    );
    assert_eq!(moves, 8, "three nodes had five places each, and keep seven of them");
    for row in &seven.groups {
        assert_eq!(row.voters.len() + row.learners.len(), 7);
    }
}

#[test]
fn a_node_that_cannot_be_reached_is_not_chosen_and_is_not_replaced_at_once() {
    let mut input = site(2, 4);
    change(&mut input, 2, |member| member.reachable = false);
    rest(&mut input);
    assert_eq!(voters(&input, 1), [1, 3, 4]);
    change(&mut input, 2, |member| member.reachable = true);
    change(&mut input, 3, |member| member.reachable = false);
    assert_eq!(plan(&input), []);
    change(&mut input, 3, |member| member.dead = true);
    assert!(rest(&mut input) > 0);
    for id in 0..=2 {
        assert_eq!(voters(&input, id), [1, 2, 4]);
    }
    // It stays a learner, in case it returns.
    assert!(input.groups.iter().all(|row| row.learners == [NodeId(3)]));
}

#[test]
fn the_directory_stays_at_its_site_and_another_sites_groups_are_planned_there() {
    let mut input = site(4, 6);
    for node in 4..=6 {
        change(&mut input, node, |member| member.site = SiteId(2));
    }
    let mut away = group(5, &[4], &[]);
    away.site = Some(SiteId(2));
    input.groups.push(away);
    input.elsewhere.insert(GroupId(5));
    rest(&mut input);
    for id in 0..=4 {
        assert_eq!(voters(&input, id), [1, 2, 3], "group {id}");
    }
    assert_eq!(voters(&input, 5), [4]);
    let directory = input.groups.iter().find(|row| row.group == GroupId::DIRECTORY).unwrap();
    assert_eq!(directory.learners, [4, 5, 6].map(NodeId), "everybody has all of it");
    // A voter goes to another site only if no other node is left.
    change(&mut input, 3, |member| (member.reachable, member.dead) = (false, true));
    rest(&mut input);
    let directory = voters(&input, 0);
    assert!(directory.len() == 3 && directory.starts_with(&[1, 2]), "{directory:?}");
    // The other site's planner sees to the rest.
    let own = |id: &u32| *id != 5;
    input.elsewhere = (0..=5).filter(own).map(GroupId).collect();
    input.voting = BTreeMap::from([(GroupId(5), BTreeSet::from([NodeId(4)]))]);
    rest(&mut input);
    assert_eq!(voters(&input, 5), [4, 5, 6]);
}

#[test]
fn the_directory_stands_at_three_sites_as_soon_as_there_are_so_many() {
    let mut input = site(0, 9);
    for node in 4..=9 {
        change(&mut input, node, |member| member.site = SiteId(2));
    }
    rest(&mut input);
    assert_eq!(voters(&input, 0), [1, 2, 3], "two sites");
    for node in 7..=9 {
        change(&mut input, node, |member| member.site = SiteId(3));
    }
    let sites = |input: &PlanInput| -> BTreeSet<SiteId> {
        let voters = voters(input, 0).into_iter();
        voters.map(|node| input.member(NodeId(node)).unwrap().site).collect()
    };
    // One that answers too late does not vote; the others go on.
    let mut satellite = input.clone();
    for node in 7..=9 {
        change(&mut satellite, node, |member| member.distant = true);
    }
    rest(&mut satellite);
    assert_eq!(sites(&satellite), [SiteId(1), SiteId(2)].into());
    assert_eq!(rest(&mut input), 2);
    assert_eq!(sites(&input).len(), 3, "{input:?}");
    // A site that is away for a while keeps its voter, and one that is gone for good does not.
    let of_third = |input: &mut PlanInput, state: (bool, bool, bool)| {
        for node in 7..=9 {
            change(input, node, |member| {
                (member.reachable, member.lost, member.dead) = state;
            });
        }
    };
    of_third(&mut input, (false, true, false));
    assert_eq!(rest(&mut input), 0);
    of_third(&mut input, (false, true, true));
    assert_eq!(rest(&mut input), 1);
    assert_eq!((voters(&input, 0).len(), sites(&input).len()), (3, 2));
    of_third(&mut input, (true, false, false));
    assert_eq!(rest(&mut input), 1);
    assert_eq!(sites(&input).len(), 3, "{input:?}");
}

#[test]
fn a_dead_voter_is_replaced_only_where_a_majority_is_there() {
    let mut input = settled(vec![group(1, &[1, 2, 3], &[4])], (1..=4).map(member).collect());
    for node in [2, 3] {
        change(&mut input, node, |member| {
            (member.reachable, member.dead) = (false, true)
        });
    }
    assert_eq!(plan(&input), []);
    change(&mut input, 3, |member| (member.reachable, member.dead) = (true, false));
    assert_eq!(
        plan(&input),
        [Placement {
            group: GroupId(1),
            voters: [1, 3, 4].map(NodeId).to_vec(),
            learners: vec![NodeId(2)]
        }]
    );
}

#[test]
fn a_replica_that_stays_closed_is_replaced_and_its_node_keeps_the_others() {
    let groups = || vec![group(1, &[1, 2, 3], &[4]), group(2, &[1, 2, 3], &[4])];
    let mut input = settled(groups(), (1..=4).map(member).collect());
    input.pinned = [GroupId(1), GroupId(2)].into();
    input.closed = [(GroupId(1), NodeId(3))].into();
    assert_eq!(rest(&mut input), 1);
    assert_eq!((voters(&input, 1), voters(&input, 2)), (vec![1, 2, 4], vec![1, 2, 3]));
    // It was taken out to be repaired, and does not come back.
    let mut taken_out = settled(groups(), (1..=4).map(member).collect());
    taken_out.closed.clone_from(&input.closed);
    taken_out.voting.insert(GroupId(1), [1, 2].map(NodeId).into());
    assert_eq!(plan(&taken_out).first().unwrap().voters, [1, 2, 4].map(NodeId));
    // No replacement is available, and one of three voters is no quorum.
    let mut three = settled(vec![group(1, &[1, 2, 3], &[])], (1..=3).map(member).collect());
    three.closed.clone_from(&input.closed);
    assert_eq!(plan(&three), []);
    let mut few = settled(groups(), (1..=4).map(member).collect());
    few.pinned.clone_from(&input.pinned);
    few.closed = [(GroupId(1), NodeId(2)), (GroupId(1), NodeId(3))].into();
    assert_eq!(plan(&few), []);
    // One that is closed is not chosen.
    let mut choosing = settled(vec![group(1, &[1, 2, 3], &[4, 5])], (1..=5).map(member).collect());
    choosing.closed = [(GroupId(1), NodeId(4))].into();
    change(&mut choosing, 2, |member| member.duty = LEAVING);
    rest(&mut choosing);
    assert_eq!(voters(&choosing, 1), [1, 3, 5]);
}

#[test]
fn a_drained_nodes_votes_go_to_its_replacement_and_are_dropped_only_by_force() {
    let mut input = settled(
        vec![group(1, &[1, 2, 3], &[4, 5, 6]), group(2, &[1, 2, 3], &[4, 5, 6])],
        (1..=6).map(member).collect(),
    );
    input.pinned = [GroupId(1), GroupId(2)].into();
    let heir = NodeDuty::Leaving {
        heir: Some(NodeId(6)),
        forced: false,
    };
    change(&mut input, 2, |member| member.duty = heir);
    rest(&mut input);
    assert_eq!((voters(&input, 1), voters(&input, 2)), (vec![1, 3, 6], vec![1, 3, 6]));
    // It is not taken back before it may be.
    assert!(input.groups.iter().all(|row| row.learners.contains(&NodeId(2))));

    let mut three = settled(vec![group(1, &[1, 2, 3], &[])], (1..=3).map(member).collect());
    change(&mut three, 2, |member| member.duty = LEAVING);
    assert_eq!(plan(&three), []);
    let forced = NodeDuty::Leaving {
        heir: None,
        forced: true,
    };
    change(&mut three, 2, |member| member.duty = forced);
    rest(&mut three);
    assert_eq!(voters(&three, 1), [1, 3]);
    change(&mut three, 2, |member| member.duty = NodeDuty::Active);
    rest(&mut three);
    assert_eq!(voters(&three, 1), [1, 2, 3]);
}

#[test]
fn an_unfinished_exchange_is_kept_unless_the_new_voter_is_lost() {
    let mut input = settled(vec![group(1, &[1, 2, 3], &[4, 5])], (1..=5).map(member).collect());
    change(&mut input, 3, |member| member.duty = LEAVING);
    let first = plan(&input);
    take(&mut input, &first);
    let new = voters(&input, 1).into_iter().find(|node| *node > 3).unwrap();
    change(&mut input, 1, |member| member.duty = LEAVING);
    assert_eq!(plan(&input), [], "one after the other");
    change(&mut input, new, |member| member.reachable = false);
    assert_eq!(plan(&input), [], "it may only be restarting");
    change(&mut input, new, |member| member.lost = true);
    let other = if new == 4 { 5 } else { 4 };
    rest(&mut input);
    // The lost node is not waited for. With no other candidate, one of the leaving voters stays for now.
    let last = voters(&input, 1);
    assert!(
        last.contains(&2) && last.contains(&other) && !last.contains(&new) && last.len() == 3,
        "{last:?}"
    );
}

/// One group during an exchange, with its actual and its planned voters. All other nodes are learners.
fn under_way(voting: &[u64], row: &[u64], nodes: u64) -> PlanInput {
    let learners: Vec<u64> = (1..=nodes).filter(|node| !row.contains(node)).collect();
    let mut input = settled(vec![group(1, row, &learners)], (1..=nodes).map(member).collect());
    let voting = voting.iter().copied().map(NodeId).collect();
    input.voting.insert(GroupId(1), voting);
    input
}

#[test]
fn an_unfinished_exchange_does_not_wait_for_a_dead_voter() {
    let dead = |member: &mut Member| (member.reachable, member.lost, member.dead) = (false, true, true);
    let planned = |input: &PlanInput| -> Vec<Vec<u64>> {
        let ids = |placement: &Placement| placement.voters.iter().map(|node| node.0).collect();
        plan(input).iter().map(ids).collect()
    };
    // The voter that was to leave stays until the dead one is replaced.
    let mut draining = under_way(&[1, 2, 3], &[2, 3, 4], 5);
    change(&mut draining, 1, |member| member.duty = LEAVING);
    change(&mut draining, 3, |member| {
        (member.reachable, member.lost) = (false, true)
    });
    assert_eq!(planned(&draining), Vec::<Vec<u64>>::new(), "it may come back");
    let mut given_up = draining.clone();
    change(&mut given_up, 3, |member| member.duty = LEAVING);
    assert_eq!(
        planned(&given_up),
        [[1, 2, 4]],
        "it is to be replaced by an administrator's word"
    );
    change(&mut draining, 3, dead);
    let mut kept = draining.clone();
    change(&mut kept, 1, |member| member.duty = NodeDuty::Active);
    assert_eq!(planned(&kept), [[1, 2, 4]], "also when nobody leaves any more");
    assert_eq!(planned(&draining), [[1, 2, 4]]);
    rest(&mut draining);
    assert_eq!(voters(&draining, 1), [2, 4, 5]);

    // A leader that died in the middle of a change: the voters of before and after it count.
    let mut joint = under_way(&[1, 2, 3, 4], &[1, 2, 4], 4);
    change(&mut joint, 1, dead);
    assert_eq!(planned(&joint), [[2, 3, 4]]);

    // Without a quorum, a new plan would be useless.
    let mut few = under_way(&[1, 2, 3], &[2, 3, 4], 5);
    for node in [2, 3] {
        change(&mut few, node, dead);
    }
    assert_eq!(planned(&few), Vec::<Vec<u64>>::new());
}

#[test]
fn an_unreachable_voter_leaves_first() {
    let mut input = settled(vec![group(1, &[1, 2, 3], &[4, 5])], (1..=5).map(member).collect());
    for node in [1, 3] {
        change(&mut input, node, |member| member.duty = LEAVING);
    }
    change(&mut input, 3, |member| (member.reachable, member.lost) = (false, true));
    let first = plan(&input);
    assert!(
        first.iter().all(|placement| placement.voters.contains(&NodeId(1))),
        "{first:?}"
    );
    assert_eq!(first.len(), 1);
}

#[test]
fn a_group_of_which_nothing_is_known_is_left_alone() {
    let mut input = site(1, 3);
    input.voting.clear();
    assert_eq!(plan(&input), []);
}

#[test]
fn a_pinned_group_is_not_moved_to_even_out_but_away_from_the_dead() {
    let mut input = settled(
        (1..=3).map(|id| group(id, &[1, 2, 3], &[4, 5, 6])).collect(),
        (1..=6).map(member).collect(),
    );
    input.pinned = (1..=3).map(GroupId).collect();
    assert_eq!(plan(&input), []);
    change(&mut input, 1, |member| (member.reachable, member.dead) = (false, true));
    rest(&mut input);
    assert!((1..=3).all(|id| !voters(&input, id).contains(&1)));
}

#[test]
fn the_leader_is_the_voter_at_the_groups_place_that_stays() {
    let three = [1, 2, 3].map(NodeId).into();
    let none = BTreeSet::new();
    assert_eq!(preferred_leader(GroupId(4), &three, &none), Some(NodeId(2)));
    assert_eq!(
        preferred_leader(GroupId(4), &three, &[NodeId(2)].into()),
        Some(NodeId(1))
    );
    assert_eq!(preferred_leader(GroupId(4), &three, &three), None);
}

/// splitmix64
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (word ^ (word >> 31)) % bound
    }
}

/// What an administrator and the world may do to a site.
fn disturb(input: &mut PlanInput, random: &mut Random) {
    let node = 1 + random.below(9);
    let known = input.members.iter().any(|member| member.node == NodeId(node));
    match random.below(7) {
        6 => {
            let replica = (GroupId(u32::try_from(random.below(9)).unwrap()), NodeId(node));
            if !input.closed.remove(&replica) {
                input.closed.insert(replica);
            }
        }
        0 if !known => input.members.push(member(node)),
        1 if known => {
            let others = input.members.iter().filter(|member| member.is_fit()).count();
            if others > VOTERS {
                change(input, node, |member| member.duty = LEAVING);
            }
        }
        2 if known => change(input, node, |member| member.duty = NodeDuty::Active),
        3 if known => {
            let lost = random.below(2) == 0;
            change(input, node, |member| (member.reachable, member.lost) = (false, lost));
        }
        4 if known => change(input, node, |member| {
            (member.reachable, member.lost, member.dead) = (true, false, false);
        }),
        5 if known => {
            let node_id = NodeId(node);
            let votes = input.groups.iter().any(|row| row.voters.contains(&node_id))
                || input.voting.values().any(|voting| voting.contains(&node_id));
            if !votes {
                // Removed.
                input.members.retain(|member| member.node != NodeId(node));
                for row in &mut input.groups {
                    row.learners.retain(|other| *other != NodeId(node));
                }
            } else {
                change(input, node, |member| {
                    member.dead = !member.reachable;
                    member.lost |= member.dead;
                });
            }
        }
        _ => {}
    }
    input.members.sort_by_key(|member| member.node);
}

#[test]
fn whatever_happens_plans_converge_one_voter_at_a_time_and_never_below_three() {
    for seed in 0..300 {
        whatever_happens(seed, 1);
    }
}

#[test]
fn whatever_happens_the_directory_comes_back_to_three_sites() {
    for seed in 0..300 {
        whatever_happens(seed, 3);
    }
}

/// At one site with several groups, or at several with the directory alone.
fn whatever_happens(seed: u64, sites: u64) {
    let random = &mut Random(seed);
    let groups = if sites == 1 {
        1 + u32::try_from(random.below(8)).unwrap()
    } else {
        0
    };
    let mut input = site(groups, 3 + random.below(5));
    let place = |input: &mut PlanInput| {
        for member in &mut input.members {
            member.site = SiteId(u16::try_from(member.node.0 % sites).unwrap() + 1);
        }
    };
    place(&mut input);
    rest(&mut input);
    for _ in 0..60 {
        disturb(&mut input, random);
        place(&mut input);
        let placements = plan(&input);
        for placement in &placements {
            let wanted: BTreeSet<NodeId> = placement.voters.iter().copied().collect();
            let voting = &input.voting[&placement.group];
            assert!(wanted.len() >= VOTERS, "seed {seed}: {placement:?}");
            assert!(voting.difference(&wanted).count() <= 1, "seed {seed}: {placement:?}");
            for node in wanted.difference(voting) {
                let new = input.member(*node).unwrap();
                let row = input.groups.iter().find(|row| row.group == placement.group).unwrap();
                let was_planned = row.voters.contains(node);
                let may_come = (new.reachable || was_planned) && !new.lost && input.is_fit(row, new);
                assert!(may_come, "seed {seed}: {placement:?}");
            }
            let everybody: BTreeSet<NodeId> = wanted.iter().copied().chain(placement.learners.clone()).collect();
            assert_eq!(everybody.len(), input.members.len(), "seed {seed}: {placement:?}");
        }
        take(&mut input, &placements);
        // Groups reach their planned voters when they can, some of them late.
        if random.below(2) == 0 {
            settle(&mut input);
        }
    }
    for member in &mut input.members {
        (member.reachable, member.lost, member.dead) = (true, false, false);
    }
    input.closed.clear();
    settle(&mut input);
    rest(&mut input);
    let fit = input.members.iter().filter(|member| member.is_fit()).count();
    for row in &input.groups {
        let staying = row.voters.iter().filter(|node| input.member(**node).unwrap().is_fit());
        assert!(staying.count() >= VOTERS.min(fit), "seed {seed}: {input:?}");
    }
    let fit_sites = input
        .members
        .iter()
        .filter(|member| member.is_fit())
        .map(|member| member.site);
    if fit_sites.collect::<BTreeSet<_>>().len() >= 3 {
        let taken = voters(&input, 0).into_iter();
        let taken = taken.map(|node| input.member(NodeId(node)).unwrap().site);
        assert_eq!(taken.collect::<BTreeSet<_>>().len(), 3, "seed {seed}: {input:?}");
    }
    if fit >= VOTERS && sites == 1 {
        let places = places(&input);
        let (least, most) = (places.iter().min().unwrap(), places.iter().max().unwrap());
        assert!(most - least <= 1, "seed {seed}: {input:?}");
    }
    // At rest nothing moves.
    assert_eq!(plan(&input), [], "seed {seed}");
}

#[test]
fn the_nodes_of_a_mirror_follow_and_never_take_a_place() {
    let far = |node| Member {
        site: SiteId(2),
        ..member(node)
    };
    let members = vec![member(1), member(2), member(3), far(4), far(5)];
    let mut input = settled(vec![group(1, &[1, 2, 4], &[3])], members);
    input.mirrors.insert(GroupId(1), SiteId(2));
    rest(&mut input);
    assert_eq!(input.groups, [group(1, &[1, 2, 3], &[4, 5])]);
    input.members[2].dead = true;
    assert_eq!(plan(&input), []);
    input.mirrors.clear();
    rest(&mut input);
    assert_eq!(input.groups, [group(1, &[1, 2, 3], &[])]);
}
