//! Verdicts and causes for clusters in several states.

use serde_json::json;

use super::*;
use crate::HealthCode::{self, *};

/// Nodes 1 to 3 vote at site `home`, and node N leads group N. Nodes 4 and 5 are at site `away`. Node 2 answers.
fn cluster(down: &[u64], codes: &[(HealthCode, Option<u64>)]) -> Status {
    let nodes = (1..=5).map(|node| NodeStatus {
        node,
        site: if node < 4 { "home" } else { "away" }.to_owned(),
        state: if down.contains(&node) {
            "unreachable"
        } else {
            "connected"
        }
        .to_owned(),
        ..NodeStatus::default()
    });
    let groups = (0..=2).map(|group| GroupStatus {
        group,
        leader: Some(group.max(1).into()),
        voters: vec![1, 2, 3],
        ..GroupStatus::default()
    });
    let codes = codes
        .iter()
        .copied()
        .chain(down.iter().map(|node| (NodeUnreachable, Some(*node))));
    let checks = codes.map(|(code, node)| {
        node.into_iter()
            .fold(code.check(format!("{node:?}")), Check::about_node)
    });
    let mut status: Status = serde_json::from_value(json!({
        "health": "ok", "node": 2, "cluster": "", "version": "", "nodes": Vec::from_iter(nodes), "queue": 0,
        "groups": Vec::from_iter(groups), "blobs": BlobStatus::default(), "disk": DiskStatus::default(),
        "checks": Vec::from_iter(checks),
    }))
    .unwrap();
    status.diagnose();
    status
}

fn keys(problems: &[Problem]) -> Vec<(&str, usize)> {
    problems
        .iter()
        .map(|it| (it.key.as_str(), it.consequences.len()))
        .collect()
}

#[test]
fn mail_works_only_if_every_group_can_commit() {
    use Impairment::*;
    for (down, node, impairment, verdict) in [
        (None, 3, StoresNoMail, Verdict::Works),
        (None, 1, RefusesWrites, Verdict::Partial),
        (Some(3), 1, StoresNoMail, Verdict::ReadOnly),
    ] {
        let mut status = cluster(down.as_slice(), &[]);
        assert_eq!(status.verdict(), Verdict::Works);
        status.nodes[node - 1].impairment = Some(impairment);
        assert_eq!(status.verdict(), verdict);
    }
    let mut status = cluster(&[], &[]);
    status.groups[0].leader = None;
    assert_eq!(status.verdict(), Verdict::Partial);
    status.groups[0].role = "closed".to_owned();
    assert_eq!(status.verdict(), Verdict::Unavailable);
}

#[test]
fn a_running_node_that_does_not_serve_is_no_spare() {
    let mut status = cluster(&[], &[]);
    let figures = |status: &Status| (status.spare_voters(&status.groups[1]), status.copies());
    assert_eq!(figures(&status), (Some(1), Some(3)));
    for node in &mut status.nodes[1..3] {
        node.impairment = Some(Impairment::RefusesWrites);
    }
    assert_eq!(figures(&status), (Some(0), Some(3)));
    status.nodes[1].impairment = None;
    status.nodes[2].impairment = Some(Impairment::NotServing);
    assert_eq!(figures(&status), (Some(0), Some(2)));
    (status.groups[1].leader, status.groups[1].through) = (None, Some(2));
    assert_eq!(figures(&status), (None, Some(1)));
}

#[test]
fn a_dead_node_is_one_problem_and_hides_no_other() {
    let codes = [
        (BlobsUnderReplicated, None),
        (VoterTakesNoBlobs, Some(3)),
        (LmtpExposed, None),
    ];
    let status = cluster(&[3], &codes);
    assert_eq!(status.checks.len(), 4);
    assert_eq!(
        keys(&status.problems()),
        [("LMTP_EXPOSED:node/2", 0), ("NODE_UNREACHABLE:node/3", 2)]
    );
    assert_eq!(cluster(&[4], &codes).problems().len(), 4, "node 4 is no voter");
}

#[test]
fn a_dead_site_is_one_problem_as_severe_as_its_consequences() {
    let problems = cluster(&[4, 5], &[(SiteIsolated, None), (MirrorLag, None)]).problems();
    assert_eq!(keys(&problems), [("NODE_UNREACHABLE:site/away", 2)]);
    assert_eq!((problems[0].severity, problems[0].messages.len()), (Health::Error, 2));
}

#[test]
fn a_dead_site_explains_only_the_lag_of_a_backup_that_waits_for_its_groups() {
    use crate::backup::{BackupStatus, Following};

    for (obstacle, cause) in [
        (Following::GROUP_OUTAGE, Some("NODE_UNREACHABLE:site/away")),
        ("no route", None),
    ] {
        let backup = BackupStatus {
            following: Some(Following {
                waiting_since: Some(1000),
                obstacle: Some(obstacle.to_owned()),
            }),
            ..BackupStatus::default()
        };
        let mut status = cluster(&[4, 5], &[]);
        status.checks.extend(backup.checks(None, None, 9_000_000));
        status.diagnose();

        let behind = status.checks.iter().find(|check| check.is(BackupBehind)).unwrap();
        assert_eq!(behind.cause.as_deref(), cause);
    }
}

#[test]
fn a_chain_of_causes_is_followed_across_nodes() {
    let own = cluster(&[], &[(ReplicaRepairing, None), (LogDamaged, None)]);
    let peer = cluster(&[], &[(NodeNotServing, Some(2))]);
    for (first, second) in [(&own, &peer), (&peer, &own)] {
        let found = problems(first.checks.iter().chain(&second.checks));
        assert_eq!(keys(&found), [("LOG_DAMAGED:node/2", 2)]);
    }
}
