//! Plans for large sites, failure domains and front-only nodes.

use super::*;
use crate::placement::plan::learners::holds;

/// A site that has grown from three nodes.
fn grown(groups: u32, nodes: u64) -> PlanInput {
    let mut input = site(groups, 3);
    input.limits_replicas = true;
    converge(&mut input);
    input.members = (1..=nodes).map(member).collect();
    converge(&mut input);
    input
}

/// Takes one plan, and returns how many replicas it copies.
fn step(input: &mut PlanInput) -> usize {
    let before = input.groups.clone();
    let placements = plan(input);
    take(input, &placements);
    let mut copies = 0;
    for (old, new) in before.iter().zip(&input.groups).skip(1) {
        for member in &input.members {
            let (had, has) = (holds(old, member.node), holds(new, member.node));
            assert!(has || !had, "the planner dropped a replica: {old:?} to {new:?}");
            assert!(member.stores || had || !has, "{member:?} got {new:?}");
            copies += usize::from(has && !had);
        }
    }
    copies
}

/// Live nodes drop their surplus replicas.
fn retire(input: &mut PlanInput) {
    let before = input.clone();
    for group in &mut input.groups[1..] {
        let kept = before.kept(group);
        group
            .learners
            .retain(|node| kept.contains(node) || !before.member(*node).unwrap().reachable);
    }
}

fn converge(input: &mut PlanInput) -> usize {
    let mut copies = 0;
    for _ in 0..300 {
        let before = input.clone();
        copies += step(input);
        settle(input);
        retire(input);
        if *input == before {
            return copies;
        }
    }
    panic!("the plans do not converge: {input:?}");
}

/// The difference between the most and the least loaded node.
fn imbalance(input: &PlanInput, load: &Load) -> usize {
    let fit = input.members.iter().filter(|member| member.is_fit());
    let loads: Vec<usize> = fit.map(|member| load.get(&member.node).copied().unwrap_or(0)).collect();
    loads.iter().max().unwrap() - loads.iter().min().unwrap()
}

fn domains<'a>(input: &PlanInput, nodes: impl IntoIterator<Item = &'a NodeId>) -> usize {
    let domains = nodes.into_iter().map(|node| input.member(*node).unwrap().domain);
    domains.collect::<BTreeSet<_>>().len()
}

#[test]
fn votes_replicas_and_leaders_are_balanced() {
    for (groups, nodes) in [(4, 6), (4, 7), (16, 12), (64, 12), (64, 59)] {
        let input = grown(groups, nodes);
        let mailboxes: Vec<&GroupRow> = input.groups[1..].iter().collect();
        assert!(
            mailboxes
                .iter()
                .all(|row| (row.voters.len(), row.learners.len()) == (3, 2))
        );
        assert_eq!(input.groups[0].learners.len() as u64, nodes - 3);
        let mut leads = Load::new();
        for leader in balanced_leaders(&mailboxes, &BTreeSet::new()).into_values() {
            *leads.entry(leader).or_default() += 1;
        }
        let found = [input.load(), input.replica_load(), leads].map(|load| imbalance(&input, &load));
        assert!(
            found[0] <= 1 && found[1] <= 1 && found[2] <= 2,
            "{nodes} nodes: {found:?}"
        );
    }
}

#[test]
fn each_node_holds_replicas_in_proportion_to_its_disk() {
    let mut input = grown(64, 12);
    for (member, weight) in input.members.iter_mut().zip([1, 2, 4, 4]) {
        member.weight = weight;
    }
    converge(&mut input);
    let (replicas, total) = (input.replica_load(), 1 + 2 + 4 + 4 + 8 * 8);
    for member in &input.members {
        let share = 64 * 5 * member.weight / total;
        assert!(replicas[&member.node].abs_diff(share) <= 2, "{replicas:?}");
    }
}

#[test]
fn up_to_five_nodes_the_feature_level_changes_nothing() {
    for nodes in 3..=5 {
        let mut old = site(8, 3);
        rest(&mut old);
        old.members = (1..=nodes).map(member).collect();
        rest(&mut old);
        assert_eq!(grown(8, nodes).groups, old.groups);
    }
}

#[test]
fn an_upgrade_copies_nothing() {
    let mut input = site(16, 12);
    rest(&mut input);
    input.limits_replicas = true;
    assert_eq!(rest(&mut input), 0);
    assert_eq!(converge(&mut input), 0);
    assert!(imbalance(&input, &input.replica_load()) <= 1);
}

#[test]
fn a_join_or_a_drain_copies_little_more_than_one_nodes_share() {
    let (mut input, share) = (grown(64, 12), 64 * 5 / 13);
    input.members.push(member(13));
    let joined = converge(&mut input);
    change(&mut input, 2, |member| member.duty = LEAVING);
    let drained = converge(&mut input);
    assert!(
        joined.max(drained) <= share * 5 / 4,
        "{joined} and {drained} for {share}"
    );
    assert!(input.groups[1..].iter().all(|row| !holds(row, NodeId(2))));
}

#[test]
fn a_dead_node_is_replaced_from_the_learners_and_stays_listed() {
    let mut input = grown(16, 9);
    let before = input.groups.clone();
    change(&mut input, 4, |member| (member.reachable, member.lost) = (false, true));
    assert_eq!(plan(&input), []);
    change(&mut input, 4, |member| member.dead = true);
    step(&mut input);
    for (old, new) in before.iter().zip(&input.groups).skip(1) {
        assert!(new.voters.iter().all(|node| holds(old, *node)));
        let kept = input.kept(new);
        assert!(kept.len() == 5 && !kept.contains(&NodeId(4)), "{new:?}");
    }
}

#[test]
fn a_node_that_becomes_front_only_keeps_its_votes_until_another_can_take_them() {
    let mut input = grown(4, 3);
    change(&mut input, 1, |member| member.stores = false);
    assert_eq!(plan(&input), []);
    input.members.push(member(4));
    converge(&mut input);
    assert_eq!(input.groups[0], group(0, &[2, 3, 4], &[1]));
    assert!(input.groups[1..].iter().all(|row| !holds(row, NodeId(1))));
}

#[test]
fn a_mirror_has_five_replicas() {
    let mut input = grown(8, 3);
    input.members.extend((4..=43).map(|node| Member {
        site: SiteId(2),
        ..member(node)
    }));
    input.mirrors = (1..=8).map(|id| (GroupId(id), SiteId(2))).collect();
    assert_eq!(converge(&mut input), 40);
    assert!((4..=43).all(|node| input.replica_load()[&NodeId(node)] == 1));
}

#[test]
fn after_any_history_groups_span_as_many_failure_domains_as_possible() {
    for seed in 0..200 {
        let random = &mut Random(seed);
        let mut input = grown(1 + u32::try_from(random.below(8)).unwrap(), 4 + random.below(9));
        let racks = 1 + random.below(6);
        for _ in 0..40 {
            disturb(&mut input, random);
            let index = usize::try_from(random.below(input.members.len() as u64)).unwrap();
            input.members[index].domain = NodeId(100 + random.below(racks));
            input.members[index].stores = random.below(8) > 0;
            step(&mut input);
            if random.below(2) == 0 {
                settle(&mut input);
                retire(&mut input);
            }
        }
        converge(&mut input);
        for member in &mut input.members {
            (member.reachable, member.lost, member.dead) = (true, false, false);
        }
        input.closed.clear();
        converge(&mut input);
        let fit = input.members.iter().filter(|member| member.is_fit());
        let fit: Vec<NodeId> = fit.map(|member| member.node).collect();
        let available = domains(&input, &fit);
        for row in input.groups.iter().filter(|_| fit.len() >= VOTERS) {
            assert!(row.voters.iter().all(|node| fit.contains(node)), "seed {seed}");
            assert_eq!(domains(&input, &row.voters), available.min(3), "seed {seed}");
            if row.site.is_some() && fit.len() >= 5 {
                assert_eq!(row.learners.len(), 2, "seed {seed}");
                assert_eq!(domains(&input, &input.kept(row)), available.min(5), "seed {seed}");
            }
        }
    }
}
