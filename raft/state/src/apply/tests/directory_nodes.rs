//! Tests of nodes that leave, and of who votes in their place.

use core_types::{GroupId, Incarnation, NodeId, SiteId};

use super::*;
use crate::SiteOp;
use crate::directory::Reader;
use crate::rows::{NodeDuty, NodeUplink};

const SITE: SiteId = SiteId(1);
const LEAVING: NodeDuty = NodeDuty::Leaving {
    heir: None,
    forced: false,
};

fn ask(group: &mut Group, op: DirectoryOp) -> Outcome {
    group.applied(Op::Directory(op)).outcome
}

fn ids(list: &[u64]) -> Vec<NodeId> {
    list.iter().copied().map(NodeId).collect()
}

/// A directory with these many nodes; group 1 has voters 1 to 3 and all others as learners.
fn with_nodes(nodes: u8) -> Group {
    let mut group = Group::new(MachineKind::Directory);
    let found = DirectoryOp::FoundCluster {
        cluster: 5,
        ca_certificate: vec![1],
        ca_key: vec![2],
        site: SITE,
        site_name: "home".into(),
        mailbox_groups: 2,
    };
    assert_eq!(ask(&mut group, found), Outcome::Done);
    for node in 1..=nodes {
        let token = DirectoryOp::AddJoinToken {
            token_key: [node; 32],
            site: SITE,
            name: format!("n{node}"),
            expires: START.saturating_add(1000),
        };
        assert_eq!(ask(&mut group, token), Outcome::Done);
        assert_eq!(
            ask(&mut group, join(node)),
            Outcome::NodeAdded {
                node: NodeId(node.into())
            }
        );
    }
    let all: Vec<u64> = (1..=nodes.into()).collect();
    let (voters, learners) = all.split_at(all.len().min(3));
    let place = DirectoryOp::SetPlacement {
        group: GroupId(1),
        voters: ids(voters),
        learners: ids(learners),
    };
    assert_eq!(ask(&mut group, place), Outcome::Done);
    group
}

fn join(node: u8) -> DirectoryOp {
    join_by(node, node)
}

/// The machine with this key joins by this token.
fn join_by(token: u8, key: u8) -> DirectoryOp {
    DirectoryOp::JoinNode {
        token_key: [token; 32],
        node_key: [key; 32],
        address: "a:1".into(),
    }
}

fn add_token(group: &mut Group, key: u8, site: SiteId, name: &str) {
    let token = DirectoryOp::AddJoinToken {
        token_key: [key; 32],
        site,
        name: name.to_owned(),
        expires: group.now.saturating_add(1000),
    };
    assert_eq!(ask(group, token), Outcome::Done);
}

fn duty(node: u64, duty: NodeDuty) -> DirectoryOp {
    DirectoryOp::SetNodeDuty {
        node: NodeId(node),
        duty,
    }
}

fn remove(node: u64, forced: bool) -> DirectoryOp {
    DirectoryOp::RemoveNode {
        node: NodeId(node),
        forced,
    }
}

fn is_in_use(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused(Refusal::InUse(_)))
}

#[test]
fn a_node_leaves_only_where_enough_others_take_its_places() {
    let mut three = with_nodes(3);
    assert!(is_in_use(&ask(&mut three, duty(2, LEAVING))));
    let forced = NodeDuty::Leaving {
        heir: None,
        forced: true,
    };
    assert_eq!(ask(&mut three, duty(2, forced)), Outcome::Done);
    assert_eq!(Reader::new(&three.engine).duty(NodeId(2)).unwrap(), forced);
    assert_eq!(ask(&mut three, duty(3, forced)), Outcome::Done);
    // The last one stays, whatever is said.
    assert!(is_in_use(&ask(&mut three, duty(1, forced))));
    assert_eq!(ask(&mut three, duty(2, NodeDuty::Active)), Outcome::Done);
    assert_eq!(Reader::new(&three.engine).duty(NodeId(2)).unwrap(), NodeDuty::Active);

    let mut five = with_nodes(5);
    assert_eq!(ask(&mut five, duty(1, LEAVING)), Outcome::Done);
    assert_eq!(ask(&mut five, duty(2, LEAVING)), Outcome::Done);
    assert!(is_in_use(&ask(&mut five, duty(3, LEAVING))));
    // Node 4 votes nowhere, but those that leave need it.
    assert!(is_in_use(&ask(&mut five, duty(4, LEAVING))));
    assert_eq!(ask(&mut five, duty(1, NodeDuty::Active)), Outcome::Done);
    assert_eq!(ask(&mut five, duty(4, LEAVING)), Outcome::Done);
    assert!(is_in_use(&ask(&mut five, duty(5, LEAVING))));
    assert!(matches!(
        ask(&mut five, duty(9, LEAVING)),
        Outcome::Refused(Refusal::NoSuchObject(_))
    ));
}

#[test]
fn who_was_removed_is_leaving_still() {
    let mut group = with_nodes(5);
    let is_leaving = |group: &Group| Reader::new(&group.engine).is_leaving(NodeId(4)).unwrap();
    assert!(!is_leaving(&group));
    assert_eq!(ask(&mut group, duty(4, LEAVING)), Outcome::Done);
    assert!(is_leaving(&group));
    assert_eq!(ask(&mut group, remove(4, false)), Outcome::Done);
    assert!(is_leaving(&group));
}

#[test]
fn a_site_takes_as_many_nodes_as_a_group_has_slots() {
    let mut group = with_nodes(31);
    let token = DirectoryOp::AddJoinToken {
        token_key: [32; 32],
        site: SITE,
        name: "n32".into(),
        expires: START.saturating_add(1000),
    };
    assert_eq!(ask(&mut group, token), Outcome::Done);
    let refused = ask(&mut group, join(32));
    assert!(
        matches!(&refused, Outcome::Refused(Refusal::Limit(what)) if what.contains("31 nodes")),
        "{refused:?}"
    );
    // The token is good still once there is room.
    assert_eq!(ask(&mut group, remove(31, true)), Outcome::Done);
    assert_eq!(ask(&mut group, join(32)), Outcome::NodeAdded { node: NodeId(32) });
    // Nor does one come back while there is none.
    add_token(&mut group, 33, SITE, "n31-again");
    assert!(matches!(
        ask(&mut group, join_by(33, 31)),
        Outcome::Refused(Refusal::Limit(_))
    ));
}

#[test]
fn an_heir_is_another_node_that_stays() {
    let mut group = with_nodes(5);
    let to = |heir| NodeDuty::Leaving {
        heir: Some(NodeId(heir)),
        forced: false,
    };
    assert!(matches!(
        ask(&mut group, duty(1, to(1))),
        Outcome::Refused(Refusal::Invalid(_))
    ));
    assert!(matches!(
        ask(&mut group, duty(1, to(8))),
        Outcome::Refused(Refusal::NoSuchObject(_))
    ));
    assert_eq!(ask(&mut group, duty(5, LEAVING)), Outcome::Done);
    assert!(is_in_use(&ask(&mut group, duty(1, to(5)))));
    assert_eq!(ask(&mut group, duty(1, to(4))), Outcome::Done);
}

#[test]
fn a_removed_node_leaves_a_tombstone_and_nobody_else_gets_its_id() {
    let mut group = with_nodes(4);
    // It votes and is not drained.
    assert!(is_in_use(&ask(&mut group, remove(2, false))));
    assert_eq!(ask(&mut group, duty(2, LEAVING)), Outcome::Done);
    // It still votes.
    assert!(is_in_use(&ask(&mut group, remove(2, false))));
    let change = |expected: &[u64]| DirectoryOp::ChangePlacement {
        group: GroupId(1),
        expected: ids(expected),
        voters: ids(&[1, 3, 4]),
        learners: ids(&[2]),
    };
    assert!(is_in_use(&ask(&mut group, change(&[1, 2, 4]))));
    assert_eq!(ask(&mut group, change(&[1, 2, 3])), Outcome::Done);
    assert_eq!(ask(&mut group, remove(2, false)), Outcome::Done);
    let reader = Reader::new(&group.engine);
    assert_eq!(reader.node(NodeId(2)).unwrap(), None);
    assert_eq!(reader.duty(NodeId(2)).unwrap(), NodeDuty::Active);
    let row = reader.group(GroupId(1)).unwrap().unwrap();
    assert_eq!((row.voters, row.learners), (ids(&[1, 3, 4]), vec![]));
    let gone = reader.removed_node(NodeId(2)).unwrap().unwrap();
    assert_eq!(
        (gone.name.as_str(), gone.key[0], gone.may_hand_in_islands),
        ("n2", 2, true)
    );

    assert!(matches!(
        ask(&mut group, remove(2, false)),
        Outcome::Refused(Refusal::NoSuchObject(_))
    ));
    // The token that it spent gives nothing any more.
    assert_eq!(ask(&mut group, join(2)), Outcome::Refused(Refusal::BadToken));
    add_token(&mut group, 9, SITE, "n2");
    assert_eq!(ask(&mut group, join_by(9, 6)), Outcome::NodeAdded { node: NodeId(5) });
}

#[test]
fn a_removed_node_comes_back_under_its_id_as_one_that_is_to_leave() {
    let mut group = with_nodes(4);
    assert_eq!(ask(&mut group, remove(3, true)), Outcome::Done);
    add_token(&mut group, 9, SITE, "n3-again");
    let back = Outcome::NodeAdded { node: NodeId(3) };
    assert_eq!(ask(&mut group, join_by(9, 3)), back);
    // The answer may have been lost.
    assert_eq!(ask(&mut group, join_by(9, 3)), back);
    assert_eq!(ask(&mut group, join_by(9, 6)), Outcome::Refused(Refusal::BadToken));
    let reader = Reader::new(&group.engine);
    let row = reader.node(NodeId(3)).unwrap().unwrap();
    assert_eq!((row.name.as_str(), row.key[0]), ("n3-again", 3));
    assert_eq!(reader.duty(NodeId(3)).unwrap(), LEAVING);
    assert_eq!(reader.removed_node(NodeId(3)).unwrap(), None);
    // It follows where there is something to follow.
    let row = reader.group(GroupId(1)).unwrap().unwrap();
    assert_eq!((row.voters, row.learners), (ids(&[1, 2]), ids(&[4, 3])));
    assert!(reader.group(GroupId(2)).unwrap().unwrap().learners.is_empty());

    // It goes as any other does that leaves, and may come back once more, and stay.
    assert_eq!(ask(&mut group, remove(3, false)), Outcome::Done);
    assert_eq!(ask(&mut group, join_by(9, 3)), Outcome::Refused(Refusal::BadToken));
    add_token(&mut group, 10, SITE, "n3");
    assert_eq!(ask(&mut group, join_by(10, 3)), back);
    assert_eq!(ask(&mut group, duty(3, NodeDuty::Active)), Outcome::Done);
}

#[test]
fn a_removed_node_comes_back_to_its_site_only_and_while_nobody_else_has_its_slots() {
    let refused = Outcome::Refused(Refusal::AlreadyExists);
    let back = Outcome::NodeAdded { node: NodeId(4) };
    let mut group = with_nodes(4);
    assert_eq!(ask(&mut group, add_site("away")), Outcome::Done);
    // Nothing happened in the directory for months: its time lags behind.
    group.wait(3 * DELIVERY_MEMORY);
    assert_eq!(ask(&mut group, remove(4, true)), Outcome::Done);
    add_token(&mut group, 9, SiteId(2), "n4");
    assert_eq!(ask(&mut group, join_by(9, 4)), refused);
    group.wait(DELIVERY_MEMORY - 2 * OP_TIME_STEP_MAX);
    add_token(&mut group, 10, SITE, "n4");
    assert_eq!(ask(&mut group, join_by(10, 4)), back);
    assert_eq!(ask(&mut group, remove(4, true)), Outcome::Done);
    group.wait(DELIVERY_MEMORY);
    add_token(&mut group, 11, SITE, "n4");
    assert_eq!(ask(&mut group, join_by(11, 4)), refused);
}

#[test]
fn a_removed_node_may_rejoin_at_any_time_from_level_3() {
    let (refused, back) = (
        Outcome::Refused(Refusal::AlreadyExists),
        Outcome::NodeAdded { node: NodeId(4) },
    );
    for (level, expected) in [(2, refused), (3, back)] {
        let mut group = with_nodes(4);
        assert_eq!(ask(&mut group, remove(4, true)), Outcome::Done);
        group.wait(10 * DELIVERY_MEMORY);
        group.applied(Op::Group(GroupOp::FeatureLevel { level }));
        add_token(&mut group, 9, SITE, "n4");
        assert_eq!(ask(&mut group, join_by(9, 4)), expected, "level {level}");
    }
}

#[test]
fn a_forced_removal_takes_a_voter_out_but_never_the_last_one() {
    let mut group = with_nodes(3);
    assert_eq!(ask(&mut group, remove(3, true)), Outcome::Done);
    assert_eq!(ask(&mut group, remove(2, true)), Outcome::Done);
    assert_eq!(
        Reader::new(&group.engine).group(GroupId(1)).unwrap().unwrap().voters,
        ids(&[1])
    );
    assert!(is_in_use(&ask(&mut group, remove(1, true))));
}

#[test]
fn a_voter_moves_by_hand_and_pins_its_group() {
    let mut group = with_nodes(5);
    let moved = |from, to| DirectoryOp::MoveVoter {
        group: GroupId(1),
        from: NodeId(from),
        to: NodeId(to),
    };
    assert!(matches!(
        ask(&mut group, moved(4, 5)),
        Outcome::Refused(Refusal::NoSuchObject(_))
    ));
    assert_eq!(ask(&mut group, moved(1, 2)), Outcome::Refused(Refusal::AlreadyExists));
    assert_eq!(ask(&mut group, duty(5, LEAVING)), Outcome::Done);
    assert!(is_in_use(&ask(&mut group, moved(1, 5))));
    assert_eq!(Reader::new(&group.engine).pinned_groups().unwrap(), []);
    assert_eq!(ask(&mut group, moved(1, 4)), Outcome::Done);
    let row = Reader::new(&group.engine).group(GroupId(1)).unwrap().unwrap();
    assert_eq!((row.voters, row.learners), (ids(&[2, 3, 4]), ids(&[5, 1])));
    assert_eq!(Reader::new(&group.engine).pinned_groups().unwrap(), [GroupId(1)]);
    let unpin = DirectoryOp::PinGroup {
        group: GroupId(1),
        pinned: false,
    };
    assert_eq!(ask(&mut group, unpin), Outcome::Done);
    assert_eq!(Reader::new(&group.engine).pinned_groups().unwrap(), []);
}

fn add_site(name: &str) -> DirectoryOp {
    DirectoryOp::AddSite {
        name: name.to_owned(),
        mailbox_groups: 2,
    }
}

/// A node at the second site.
fn join_second(group: &mut Group, node: u8) -> Outcome {
    let token = DirectoryOp::AddJoinToken {
        token_key: [node; 32],
        site: SiteId(2),
        name: format!("n{node}"),
        expires: START.saturating_add(1000),
    };
    assert_eq!(ask(group, token), Outcome::Done);
    ask(group, join(node))
}

#[test]
fn the_first_node_of_a_site_begins_its_groups_and_another_one_when_it_is_gone() {
    let mut group = with_nodes(3);
    assert_eq!(ask(&mut group, add_site("away")), Outcome::Done);
    assert_eq!(
        ask(&mut group, add_site("away")),
        Outcome::Refused(Refusal::AlreadyExists)
    );
    let founders = |group: &Group| -> Vec<(u32, Option<u64>, Vec<NodeId>)> {
        let reader = Reader::new(&group.engine);
        let rows = reader.foundings().unwrap().into_iter();
        rows.map(|row| {
            let voters = reader.group(row.group).unwrap().unwrap().voters;
            (row.group.0, row.node.map(|node| node.0), voters)
        })
        .collect()
    };
    assert_eq!(founders(&group), [(3, None, vec![]), (4, None, vec![])]);
    join_second(&mut group, 4);
    join_second(&mut group, 5);
    assert_eq!(founders(&group), [(3, Some(4), ids(&[4])), (4, Some(4), ids(&[4]))]);
    let founded = |group: u32, by: u64| DirectoryOp::GroupFounded {
        group: GroupId(group),
        by: NodeId(by),
    };
    assert_eq!(ask(&mut group, founded(3, 4)), Outcome::Done);
    assert!(is_in_use(&ask(&mut group, founded(4, 5))));
    // It votes in group 3, which has begun.
    assert!(is_in_use(&ask(&mut group, remove(4, true))));
    let place = DirectoryOp::SetPlacement {
        group: GroupId(3),
        voters: ids(&[5]),
        learners: ids(&[4]),
    };
    assert_eq!(ask(&mut group, place), Outcome::Done);
    assert_eq!(ask(&mut group, remove(4, true)), Outcome::Done);
    assert_eq!(founders(&group), [(4, Some(5), ids(&[5]))]);
    assert_eq!(ask(&mut group, founded(4, 5)), Outcome::Done);
    assert_eq!(
        ask(&mut group, founded(4, 5)),
        Outcome::Done,
        "the first answer may have been lost"
    );
    assert_eq!(founders(&group), []);
}

#[test]
fn a_site_goes_when_nothing_is_there_and_its_numbers_are_not_used_again() {
    let mut group = with_nodes(3);
    let remove_site = |site: u16| DirectoryOp::RemoveSite { site: SiteId(site) };
    assert!(is_in_use(&ask(&mut group, remove_site(1))));
    assert_eq!(ask(&mut group, add_site("away")), Outcome::Done);
    join_second(&mut group, 4);
    assert!(is_in_use(&ask(&mut group, remove_site(2))));
    assert_eq!(ask(&mut group, remove(4, true)), Outcome::Done);
    assert_eq!(ask(&mut group, remove_site(2)), Outcome::Done);
    assert!(matches!(
        ask(&mut group, remove_site(2)),
        Outcome::Refused(Refusal::NoSuchObject(_))
    ));
    assert_eq!(ask(&mut group, add_site("away")), Outcome::Done);
    let reader = Reader::new(&group.engine);
    assert_eq!(reader.sites().unwrap().last().unwrap().site, SiteId(3));
    let groups: Vec<u32> = reader.groups().unwrap().iter().map(|row| row.group.0).collect();
    assert_eq!(groups, [0, 1, 2, 5, 6]);
}

#[test]
fn whether_mail_gets_in_is_known_until_the_node_is_removed() {
    let mut group = with_nodes(4);
    let inlet = |name: &str| crate::rows::Inlet {
        uplink: name.to_owned(),
        address: [192, 0, 2, 1].into(),
        seen_by: NodeId(1),
        is_open: true,
    };
    let set = |node, name, count| DirectoryOp::SetInlets {
        node: NodeId(node),
        inlets: vec![inlet(name); count],
    };
    for good in [set(3, "dsl", 1), set(4, "fibre", 1), set(3, "", 0)] {
        assert_eq!(ask(&mut group, good), Outcome::Done);
    }
    for wrong in [set(9, "dsl", 1), set(4, "a b", 1), set(4, "dsl", 17)] {
        assert!(matches!(ask(&mut group, wrong), Outcome::Refused(_)));
    }
    assert_eq!(Reader::new(&group.engine).inlets().unwrap()[0].inlets, [inlet("fibre")]);
    assert_eq!(ask(&mut group, remove(4, true)), Outcome::Done);
    assert_eq!(Reader::new(&group.engine).inlets().unwrap(), []);
}

#[test]
fn a_node_says_by_which_uplinks_it_is_reached_until_it_is_removed() {
    let mut group = with_nodes(4);
    let uplink = |name: &str, address: Option<&str>| NodeUplink {
        name: name.to_owned(),
        address: address.map(str::to_owned),
        is_metered: false,
    };
    let set = |node: u64, uplinks: Vec<NodeUplink>| DirectoryOp::SetUplinks {
        node: NodeId(node),
        uplinks,
    };
    let two = vec![uplink("fibre", Some("198.51.100.7:7433")), uplink("mobile", None)];
    assert_eq!(ask(&mut group, set(4, two.clone())), Outcome::Done);
    assert_eq!(ask(&mut group, set(3, two.clone())), Outcome::Done);
    let known = |group: &Group| Reader::new(&group.engine).uplinks().unwrap();
    assert_eq!(
        known(&group).iter().map(|row| row.node).collect::<Vec<_>>(),
        ids(&[3, 4])
    );
    assert_eq!(known(&group)[1].uplinks, two);
    for (wrong, why) in [
        (set(9, vec![]), "no such node"),
        (set(4, vec![uplink("", None)]), "no name"),
        (set(4, vec![uplink("a b", None)]), "a space"),
        (set(4, vec![uplink("a", None), uplink("a", None)]), "one name twice"),
        (set(4, vec![uplink("a", Some(""))]), "no address"),
        (
            set(4, (0..17).map(|n| uplink(&format!("u{n}"), None)).collect()),
            "too many",
        ),
    ] {
        assert!(matches!(ask(&mut group, wrong), Outcome::Refused(_)), "{why}");
    }
    assert_eq!(known(&group).len(), 2);
    assert_eq!(ask(&mut group, set(3, vec![])), Outcome::Done);
    assert_eq!(ask(&mut group, remove(4, true)), Outcome::Done);
    assert_eq!(known(&group), []);
}

/// Nodes 1 to 3 vote in group 1, and 4 and 5 are its mirror.
fn mirrored() -> Group {
    let mut group = with_nodes(3);
    ask(&mut group, add_site("away"));
    assert!(
        matches!(ask(&mut group, mirror(1)), Outcome::Refused(Refusal::Invalid(_))),
        "no node is there"
    );
    join_second(&mut group, 4);
    join_second(&mut group, 5);
    assert_eq!(ask(&mut group, mirror(1)), Outcome::Done);
    let place = DirectoryOp::SetPlacement {
        group: GroupId(1),
        voters: ids(&[1, 2, 3]),
        learners: ids(&[4, 5]),
    };
    assert_eq!(ask(&mut group, place), Outcome::Done);
    group
}

fn mirror(group: u32) -> DirectoryOp {
    DirectoryOp::Site(SiteOp::SetMirror {
        groups: vec![GroupId(group)],
        at: SiteId(2),
        fail_over_seconds: None,
    })
}

fn end_mirror() -> DirectoryOp {
    DirectoryOp::Site(SiteOp::RemoveMirror {
        groups: vec![GroupId(1)],
    })
}

fn take_over() -> DirectoryOp {
    DirectoryOp::RecoverGroup {
        group: GroupId(1),
        incarnation: Incarnation(2),
        ended: Incarnation(1),
        by: NodeId(5),
        applied: 9,
    }
}

/// Where group 1 votes and is followed, and who votes.
fn sides(group: &Group) -> ((SiteId, SiteId), Vec<NodeId>) {
    let (mirror, row) = Reader::new(&group.engine).mirrors().unwrap().remove(0);
    assert_eq!(row.voters.len() + row.learners.len(), 5);
    (mirror.sides(&row), row.voters)
}

#[test]
fn a_mirror_that_takes_over_is_followed_by_the_home_until_that_has_its_group_again() {
    let mut group = mirrored();
    for other in [0, 3, 9] {
        assert!(matches!(ask(&mut group, mirror(other)), Outcome::Refused(_)), "{other}");
    }
    assert_eq!(ask(&mut group, take_over()), Outcome::Done);
    assert_eq!(sides(&group), ((SiteId(2), SITE), ids(&[5])));
    assert_eq!(Reader::new(&group.engine).groups_of(SITE).unwrap().len(), 2);
    assert!(is_in_use(&ask(&mut group, end_mirror())));
    assert!(is_in_use(&ask(
        &mut group,
        DirectoryOp::Site(SiteOp::Close { site: SiteId(2) })
    )));
    assert_eq!(
        ask(
            &mut group,
            DirectoryOp::Site(SiteOp::SwitchOver {
                groups: vec![GroupId(1)],
                to: SITE
            })
        ),
        Outcome::Done
    );
    assert_eq!(sides(&group), ((SITE, SiteId(2)), ids(&[1, 2, 3])));
    assert_eq!(ask(&mut group, end_mirror()), Outcome::Done);
}

#[test]
fn the_home_follows_also_a_mirror_that_was_ended_while_it_took_over() {
    let mut group = mirrored();
    assert_eq!(ask(&mut group, end_mirror()), Outcome::Done);
    assert_eq!(ask(&mut group, take_over()), Outcome::Done);
    assert_eq!(sides(&group), ((SiteId(2), SITE), ids(&[5])));
}

#[test]
fn a_site_ends_with_its_nodes_once_it_was_closed_and_votes_nowhere_else() {
    let mut group = mirrored();
    let dissolve = || DirectoryOp::Site(SiteOp::Dissolve { site: SITE });
    let directory_on = |node| DirectoryOp::SetPlacement {
        group: GroupId::DIRECTORY,
        voters: ids(&[node]),
        learners: vec![],
    };
    ask(&mut group, take_over());
    assert!(is_in_use(&ask(&mut group, dissolve())));
    ask(&mut group, directory_on(3));
    assert_eq!(
        ask(&mut group, DirectoryOp::Site(SiteOp::Close { site: SITE })),
        Outcome::Done
    );
    assert!(is_in_use(&ask(&mut group, dissolve())));
    assert_eq!(
        Reader::new(&group.engine).nodes().unwrap().len(),
        5,
        "nothing is half done"
    );
    ask(&mut group, directory_on(4));
    assert_eq!(ask(&mut group, dissolve()), Outcome::Done);
    let reader = Reader::new(&group.engine);
    let left: Vec<u32> = reader
        .groups_of(SiteId(2))
        .unwrap()
        .iter()
        .map(|row| row.group.0)
        .collect();
    assert_eq!((left, reader.removed_nodes().unwrap().len()), (vec![1, 3, 4], 3));
    assert_eq!(reader.mirrors().unwrap(), []);
}

fn mark_front_only(group: &mut Group, key: u8) {
    let change = crate::records::DirectoryChange {
        scope: crate::records::Scope::Cluster,
        key: crate::directory::front_only_key(&[key; 32]),
        expected: crate::records::Expected::Absent,
        value: Some(b"{}".to_vec()),
    };
    let outcome = ask(group, DirectoryOp::ChangeRecords(vec![change]));
    assert!(matches!(outcome, Outcome::RecordsChanged(_)), "{outcome:?}");
}

#[test]
fn a_site_takes_31_nodes_below_level_6_and_128_from_then_on() {
    for (level, most) in [(5, 31), (6, 128)] {
        let mut group = with_nodes(3).at_level(level);
        for node in 4..=most + 1 {
            add_token(&mut group, node, SITE, &format!("n{node}"));
            match ask(&mut group, join(node)) {
                Outcome::NodeAdded { .. } if node <= most => {}
                Outcome::Refused(Refusal::Limit(_)) if node > most => {}
                outcome => panic!("level {level}, node {node}: {outcome:?}"),
            }
        }
    }
}

#[test]
fn a_front_only_node_replaces_no_voter() {
    let move_to_4 = DirectoryOp::MoveVoter {
        group: GroupId(1),
        from: NodeId(1),
        to: NodeId(4),
    };
    let heir = NodeDuty::Leaving {
        heir: Some(NodeId(4)),
        forced: true,
    };
    for op in [duty(1, LEAVING), duty(1, heir), move_to_4] {
        for level in [5, 6] {
            let mut group = with_nodes(4).at_level(level);
            mark_front_only(&mut group, 4);
            assert_eq!(ask(&mut group, op.clone()) == Outcome::Done, level == 5, "{op:?}");
        }
    }
}

#[test]
fn a_front_only_node_bootstraps_no_group() {
    let mut group = with_nodes(3).at_level(6);
    let site = DirectoryOp::AddSite {
        name: "branch".into(),
        mailbox_groups: 1,
    };
    assert_eq!(ask(&mut group, site), Outcome::Done);
    mark_front_only(&mut group, 4);
    let founder = |group: &Group| Reader::new(&group.engine).foundings().unwrap()[0].node;
    for (node, expected) in [(4, None), (5, Some(NodeId(5)))] {
        add_token(&mut group, node, SiteId(2), &format!("n{node}"));
        assert!(matches!(ask(&mut group, join(node)), Outcome::NodeAdded { .. }));
        assert_eq!(founder(&group), expected);
    }
    assert_eq!(ask(&mut group, remove(5, true)), Outcome::Done);
    assert_eq!(founder(&group), None);
}

#[test]
fn from_level_6_a_placement_change_can_depend_on_the_learners() {
    for level in [5, 6] {
        let mut group = with_nodes(5).at_level(level);
        let change = |learner| DirectoryOp::ChangePlacement {
            group: GroupId(1),
            expected: ids(&[1, 2, 3, 4, 5]),
            voters: ids(&[1, 2, 3]),
            learners: ids(&[learner]),
        };
        assert_eq!(ask(&mut group, change(4)) == Outcome::Done, level == 6);
        assert!(is_in_use(&ask(&mut group, change(5))));
    }
}

#[test]
fn added_groups_get_new_numbers_and_the_mirror_of_a_wholly_mirrored_site() {
    let add = |count, founder| {
        DirectoryOp::Site(SiteOp::AddGroups {
            site: SITE,
            count,
            founder: NodeId(founder),
        })
    };
    assert_eq!(Op::Directory(add(1, 1)).level(), 6);
    for is_whole in [false, true] {
        let mut group = mirrored().at_level(6);
        if is_whole {
            assert_eq!(ask(&mut group, mirror(2)), Outcome::Done);
        }
        for refused in [add(0, 2), add(1023, 2), add(u32::MAX, 2), add(1, 4), add(1, 9)] {
            assert!(matches!(ask(&mut group, refused), Outcome::Refused(_)));
        }
        let before = Reader::new(&group.engine).groups().unwrap();
        assert_eq!(ask(&mut group, add(2, 2)), Outcome::Done);
        let reader = Reader::new(&group.engine);
        let (groups, foundings) = (reader.groups().unwrap(), reader.foundings().unwrap());
        let (old, new) = groups.split_at(before.len());
        assert_eq!((old, new.len()), (&before[..], 2));
        for row in new {
            assert_eq!((row.site, &row.voters), (Some(SITE), &ids(&[2])));
            assert!(
                foundings
                    .iter()
                    .any(|it| (it.group, it.node) == (row.group, Some(NodeId(2))))
            );
            assert_eq!(reader.mirror(row.group).unwrap().is_some(), is_whole);
        }
    }
}

#[test]
fn added_groups_get_the_mirror_of_a_mirrored_domain() {
    for (home, is_mirrored) in [(1, true), (2, false)] {
        let mut group = mirrored().at_level(core_types::feature_level::DOMAIN_MIRRORS);
        let address = core_types::Address::parse("ann@our.example").unwrap();
        let domain = address.domain.clone();
        ask(&mut group, DirectoryOp::AddDomain { domain });
        let added = ask(
            &mut group,
            DirectoryOp::AddAccount {
                account: ANN,
                address,
                group: Some(GroupId(home)),
                credential: crate::rows::Credential::None,
                quota_bytes: None,
            },
        );
        assert!(!matches!(added, Outcome::Refused(_)), "{added:?}");
        let add = SiteOp::AddGroups {
            site: SITE,
            count: 1,
            founder: NodeId(2),
        };
        assert_eq!(ask(&mut group, DirectoryOp::Site(add)), Outcome::Done);
        let reader = Reader::new(&group.engine);
        let new = reader.groups().unwrap().last().unwrap().group;
        assert_eq!(reader.mirror(new).unwrap().is_some(), is_mirrored);
    }
}
