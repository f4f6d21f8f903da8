//! Elections, commands, reads, changes of the membership.

use std::collections::BTreeSet;

use core_types::{BlobId, EmailId};
use state::command::{Delivery, NewMessage, Receipts};
use state::{Effect, MailboxOp, Outcome};

use super::*;
use crate::config::BarrierError;
use crate::group::Role;
use consensus::{Consensus, ProposeError};

#[tokio::test(start_paused = true)]
async fn a_command_from_any_replica_is_shown_by_all() {
    let mut cluster = Cluster::start(3, 3).await;
    let leader = cluster.leader().await;
    for node in 1..=3 {
        let name = format!("from {node}");
        let proposed = cluster.set(node, &name, "1").await.unwrap();
        assert_eq!(proposed.outcome, Outcome::Done);
        for other in 1..=3 {
            cluster.group(other).read_barrier(TIMEOUT).await.unwrap();
            assert_eq!(cluster.shown(other, &name).await.as_deref(), Some("1"));
        }
    }
    cluster.settle().await;
    let status = cluster.group(leader).status();
    assert_eq!((status.role, status.leader), (Role::Leader, Some(NodeId(leader))));
    assert_eq!(status.membership.voters, [1, 2, 3].map(NodeId).into());
    assert_eq!(
        status.lag,
        [1, 2, 3]
            .into_iter()
            .filter(|node| *node != leader)
            .map(|node| (NodeId(node), 0))
            .collect()
    );
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_is_replaced_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::start(3, 3).await;
    let first = cluster.leader().await;
    cluster.set(first, "before", "1").await.unwrap();
    cluster.net.cut_off(first);
    let other = if first == 1 { 2 } else { 1 };
    cluster.set(other, "during", "2").await.unwrap();
    let second = cluster.leader().await;
    assert_ne!(first, second);
    let command = cluster.command("nowhere", "3");
    let alone = cluster.group(first).propose(&command, Duration::from_secs(1)).await;
    assert!(
        matches!(alone, Err(GroupError::NoLeader | GroupError::Unknown)),
        "{alone:?}"
    );
    cluster.net.heal();
    // The same op again, elsewhere: it happens once, whatever became of the first attempt.
    cluster.group(other).propose(&command, TIMEOUT).await.unwrap();
    cluster.settle().await;
    for node in 1..=3 {
        for (name, value) in [("before", "1"), ("during", "2"), ("nowhere", "3")] {
            assert_eq!(cluster.shown(node, name).await.as_deref(), Some(value));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_leader_is_replaced() {
    let mut cluster = Cluster::start(3, 3).await;
    let first = cluster.leader().await;
    cluster.set(first, "a", "1").await.unwrap();
    cluster.stop(first).await;
    let other = if first == 1 { 2 } else { 1 };
    cluster.set(other, "a", "2").await.unwrap();
    cluster.boot(first).await;
    cluster.settle().await;
    assert_eq!(cluster.shown(first, "a").await.as_deref(), Some("2"));
}

#[tokio::test(start_paused = true)]
async fn a_returning_replica_does_not_unseat_a_leader() {
    let mut cluster = Cluster::start(3, 3).await;
    let leader = cluster.leader().await;
    let away = if leader == 3 { 2 } else { 3 };
    let term = cluster.group(leader).status().term;
    cluster.net.cut_off(away);
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.set(leader, "a", "1").await.unwrap();
    cluster.net.heal();
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.settle().await;
    // Pre-vote: a replica that nobody would vote for does not raise the term.
    assert_eq!(
        (cluster.leader().await, cluster.group(away).status().term),
        (leader, term)
    );
}

#[tokio::test(start_paused = true)]
async fn the_leader_hands_over_when_asked_from_anywhere() {
    let cluster = Cluster::start(3, 3).await;
    let first = cluster.leader().await;
    let to = if first == 3 { 1 } else { first + 1 };
    let asked = [1, 2, 3]
        .into_iter()
        .find(|node| *node != first && *node != to)
        .unwrap();
    cluster.group(asked).transfer_leader(NodeId(to)).await.unwrap();
    assert_eq!(cluster.leader().await, to);
    let stranger = cluster.group(asked).transfer_leader(NodeId(9)).await;
    assert!(matches!(stranger, Err(GroupError::Refused(_))), "{stranger:?}");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_op_has_one_effect_and_other_content_is_refused() {
    let mut cluster = Cluster::start(3, 3).await;
    let mut effects = cluster.running[&1].effects(GROUP).unwrap();
    let command = cluster.command("a", "1");
    let first = cluster.group(1).propose(&command, TIMEOUT).await.unwrap();
    let second = cluster.group(2).propose(&command, TIMEOUT).await.unwrap();
    assert_eq!(first.outcome, second.outcome);
    assert!(second.index > first.index);
    let mut other = command.clone();
    other.op = Op::Directory(DirectoryOp::SetSetting {
        name: "a".to_owned(),
        value: Some("2".to_owned()),
    });
    let refused = cluster.group(3).propose(&other, TIMEOUT).await.unwrap();
    assert_eq!(refused.outcome, Outcome::Refused(state::Refusal::OpIdReused));
    cluster.settle().await;
    assert_eq!(cluster.shown(1, "a").await.as_deref(), Some("1"));
    assert_eq!(effects.try_recv().unwrap().as_ref(), [Effect::Directory]);
    assert!(effects.try_recv().is_err());
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_was_lost_is_asked_for_again_by_the_same_op_id() {
    let mut cluster = Cluster::start(3, 3).await;
    let leader = cluster.leader().await;
    let follower = if leader == 1 { 2 } else { 1 };
    let mut effects = cluster.running[&leader].effects(GROUP).unwrap();
    *cluster.net.loses_answer.lock() = Some(|request| {
        let request = crate::frame::decode::<crate::frame::Frame>(request).unwrap().request;
        request.proposal().is_some()
    });
    let command = cluster.command("a", "1");
    let asked = cluster.group(follower);
    let asking = tokio::spawn(async move { asked.propose(&command, Duration::from_secs(10)).await });
    tokio::time::sleep(Duration::from_millis(1500)).await;
    *cluster.net.loses_answer.lock() = None;
    assert_eq!(asking.await.unwrap().unwrap().outcome, Outcome::Done);
    assert!(effects.try_recv().is_ok());
    assert!(effects.try_recv().is_err());
}

#[tokio::test(start_paused = true)]
async fn the_face_of_the_layers_above_shows_its_own_writes() {
    let mut cluster = Cluster::start(3, 3).await;
    for node in [1, 2, 3] {
        let groups: Arc<dyn Consensus> = Arc::new(cluster.running[&node].clone());
        let name = format!("n{node}");
        let command = cluster.command(&name, "x");
        assert_eq!(groups.propose(GROUP, command, TIMEOUT).await.unwrap(), Outcome::Done);
        let seen = groups
            .query(GROUP, |view| state::directory::Reader::new(view).setting(&name))
            .await;
        assert_eq!(seen.unwrap().as_deref(), Some("x"));
        assert_eq!(groups.groups(), [GROUP]);
        assert_eq!(groups.membership(GROUP).unwrap().voters, [1, 2, 3].map(NodeId));
        assert!(groups.read_barrier(GroupId(5), TIMEOUT).await.is_err());
    }
}

fn delivery(cluster: &mut Cluster, index: u64, nodes: &[u64], skipped: &[u64]) -> Command {
    let ids = |list: &[u64]| list.iter().map(|id| NodeId(*id)).collect();
    let receipts = Receipts {
        incarnation: LIFE,
        membership_index: index,
        nodes: ids(nodes),
        skipped: ids(skipped),
    };
    let message = NewMessage {
        blob: BlobId([1; 32]),
        size: 1,
        email_id: EmailId([1; 16]),
        internal_date: UnixMillis(1),
        structure: Vec::new(),
    };
    let delivery = Delivery {
        message,
        receipts,
        targets: Vec::new(),
        enforce_quota: false,
    };
    Command {
        op: Op::Mailbox(MailboxOp::Deliver(delivery)),
        ..cluster.command("", "")
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_checks_receipts_against_the_present_membership() {
    let mut cluster = Cluster::start(4, 3).await;
    let index = cluster.group(1).membership().index;
    let few = delivery(&mut cluster, index, &[1, 2], &[]);
    let error = cluster.group(2).propose(&few, TIMEOUT).await.unwrap_err();
    assert_eq!(error, GroupError::NotEnoughCopies { wanted: 3, have: 2 });
    let enough = delivery(&mut cluster, index, &[1, 2], &[3]);
    cluster.group(2).propose(&enough, TIMEOUT).await.unwrap();
    let leader = cluster.leader().await;
    assert_eq!(cluster.group(leader).status().not_taking_blobs, [NodeId(3)].into());
    let all = delivery(&mut cluster, index, &[1, 2, 3], &[]);
    cluster.group(2).propose(&all, TIMEOUT).await.unwrap();
    assert_eq!(cluster.group(leader).status().not_taking_blobs, BTreeSet::new());

    cluster.group(2).add_learner(NodeId(4)).await.unwrap();
    let now = cluster.group(leader).membership().index;
    assert!(now > index);
    let late = delivery(&mut cluster, index, &[1, 2, 3], &[]);
    let error = cluster.group(2).propose(&late, TIMEOUT).await.unwrap_err();
    assert_eq!(
        error,
        GroupError::StaleMembership {
            incarnation: LIFE,
            index: now
        }
    );
    let late = delivery(&mut cluster, index, &[1, 2, 3], &[]);
    let above = cluster.running[&1].propose(GROUP, late, TIMEOUT).await.unwrap_err();
    assert_eq!(above, ProposeError::StaleMembership);
}

#[tokio::test(start_paused = true)]
async fn a_membership_that_changed_does_not_hide_that_an_attempt_may_have_come_through() {
    let mut cluster = Cluster::start(4, 3).await;
    let leader = cluster.leader().await;
    let follower = if leader == 1 { 2 } else { 1 };
    *cluster.net.loses_answer.lock() = Some(|request| {
        let request = crate::frame::decode::<crate::frame::Frame>(request).unwrap().request;
        request.proposal().is_some()
    });
    let index = cluster.group(leader).membership().index;
    let command = delivery(&mut cluster, index, &[1, 2, 3], &[]);
    let asked = cluster.group(follower);
    let asking = tokio::spawn(async move { asked.propose(&command, Duration::from_secs(10)).await });
    tokio::time::sleep(Duration::from_millis(500)).await;
    cluster.group(leader).add_learner(NodeId(4)).await.unwrap();
    *cluster.net.loses_answer.lock() = None;
    assert_eq!(asking.await.unwrap(), Err(GroupError::StaleAndUnknown));
}

#[tokio::test(start_paused = true)]
async fn a_voter_is_replaced_by_way_of_a_learner() {
    let mut cluster = Cluster::start(4, 3).await;
    cluster.set(1, "a", "1").await.unwrap();
    cluster.group(1).add_learner(NodeId(4)).await.unwrap();
    assert_eq!(cluster.group(1).membership().learners, [NodeId(4)].into());
    let mut voters: BTreeSet<NodeId> = [2, 3, 4].map(NodeId).into();
    cluster.group(1).change_voters(&voters).await.unwrap();
    cluster.stop(1).await;
    cluster.set(4, "b", "2").await.unwrap();
    cluster.settle().await;
    assert_eq!(cluster.group(4).membership().voters, voters);
    voters.insert(NodeId(8));
    let stranger = cluster.group(4).change_voters(&voters).await;
    assert!(matches!(stranger, Err(GroupError::Refused(_))), "{stranger:?}");
}

#[tokio::test(start_paused = true)]
async fn a_former_voter_follows_until_it_is_removed() {
    let mut cluster = Cluster::start(4, 3).await;
    cluster.set(1, "a", "1").await.unwrap();
    cluster.group(1).add_learner(NodeId(4)).await.unwrap();
    let voters: BTreeSet<NodeId> = [2, 3, 4].map(NodeId).into();
    let before = cluster.group(1).membership().index;
    cluster.group(1).change_voters_keeping(&voters, before).await.unwrap();
    // What was worked out before that change is not carried out after it, whoever leads.
    let late: BTreeSet<NodeId> = [1, 3, 4].map(NodeId).into();
    for node in [1, 2] {
        let late = cluster.group(node).change_voters_keeping(&late, before).await;
        assert!(matches!(late, Err(GroupError::StaleMembership { .. })), "{late:?}");
    }
    cluster.set(4, "b", "2").await.unwrap();
    cluster.settle().await;
    let leader = cluster.leader().await;
    let membership = cluster.group(leader).membership();
    assert_eq!(
        (membership.voters, membership.learners),
        (voters.clone(), [NodeId(1)].into())
    );
    assert_eq!(cluster.shown(1, "b").await.as_deref(), Some("2"));
    let votes = cluster.group(leader).remove_learners(&[NodeId(2)].into()).await;
    assert!(matches!(votes, Err(GroupError::Refused(_))), "{votes:?}");
    cluster
        .group(leader)
        .remove_learners(&[NodeId(1)].into())
        .await
        .unwrap();
    let membership = cluster.group(leader).membership();
    assert_eq!((membership.voters, membership.learners), (voters, BTreeSet::new()));
}

#[tokio::test(start_paused = true)]
async fn digests_are_of_the_entry_that_they_name() {
    let mut cluster = Cluster::start(3, 3).await;
    for round in 0..70 {
        cluster.set(1, &format!("n{round}"), "x").await.unwrap();
    }
    cluster.settle().await;
    let mut all = Vec::new();
    for node in 1..=3 {
        all.push(cluster.group(node).digests().await.unwrap());
        let status = cluster.group(node).status();
        assert_eq!(all.last().unwrap().last().map(|(index, _)| *index), status.applied);
        assert!(all.last().unwrap().iter().any(|(index, _)| *index == 64));
    }
    assert_eq!(all[0], all[1]);
    assert_eq!(all[0], all[2]);
    cluster.set(1, "last", "x").await.unwrap();
    cluster.settle().await;
    let later = cluster.group(1).digests().await.unwrap();
    assert_ne!(later.last(), all[0].last());
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_too_large_is_refused_at_once() {
    let mut cluster = Cluster::start(1, 1).await;
    let large = "x".repeat(usize::try_from(core_types::limits::ENTRY_BYTES_MAX).unwrap());
    assert_eq!(cluster.set(1, "a", &large).await, Err(GroupError::TooLarge));
    cluster.set(1, "a", "small").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn many_large_entries_reach_a_replica_that_was_away() {
    let mut cluster = Cluster::start(3, 3).await;
    let leader = cluster.leader().await;
    let away = if leader == 3 { 2 } else { 3 };
    cluster.net.cut_off(away);
    let large = "x".repeat(900_000);
    for round in 0..12 {
        cluster.set(leader, &format!("n{round}"), &large).await.unwrap();
    }
    cluster.net.heal();
    cluster.settle().await;
    assert_eq!(cluster.shown(away, "n11").await.map(|value| value.len()), Some(900_000));
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_a_majority_says_so_in_time() {
    let mut cluster = Cluster::start(3, 3).await;
    cluster.set(1, "a", "1").await.unwrap();
    cluster.net.cut_off(1);
    cluster.net.cut_off(2);
    let begin = tokio::time::Instant::now();
    assert_eq!(
        cluster.group(1).read_barrier(Duration::from_secs(2)).await,
        Err(BarrierError::NoLeader)
    );
    assert!(begin.elapsed() < Duration::from_millis(2500));
    // The state is there all the same, for those who say that it may be old.
    assert_eq!(cluster.shown(1, "a").await.as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_was_damaged_at_rest_is_made_anew_for_who_needs_it() {
    let mut cluster = Cluster::start_with(4, 3, |config| {
        config.snapshot_entries = 30;
        config.log_entries_kept = 5;
    })
    .await;
    let leader = cluster.leader().await;
    for number in 0..80 {
        cluster.set(leader, &format!("s{number}"), "1").await.unwrap();
    }
    cluster
        .until("the log is purged", |cluster| {
            cluster.group(leader).status().purged.is_some()
        })
        .await;
    let file = cluster.group(leader).inner.replica.current_snapshot().unwrap();
    cluster.machines[&leader].disk.flip_bit(&file.path, file.length / 2, 3);
    // Only the snapshot has the first entries, and nobody writes anything any more.
    cluster.group(leader).add_learner(NodeId(4)).await.unwrap();
    cluster
        .until("the new replica has everything", |cluster| {
            cluster.group(4).status().applied == cluster.group(leader).status().applied
        })
        .await;
    assert_eq!(cluster.shown(4, "s0").await.as_deref(), Some("1"));
    let made_anew = cluster.group(leader).inner.replica.current_snapshot().unwrap();
    assert!(file.is_corrupt() && !made_anew.is_corrupt());
}
