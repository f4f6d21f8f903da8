//! The requests that a write or a read at a follower costs.

use tokio::time::{Instant, sleep};

use super::*;
use crate::frame::{Attempt, Request, Response};
use crate::types::Vote;

impl Net {
    pub(super) fn record(&self) {
        *self.recorded.lock() = Some(Vec::new());
    }

    /// How many of the recorded requests of a group match.
    pub(super) fn count(&self, group: GroupId, matches: impl Fn(&Request) -> bool) -> usize {
        let recorded = self.recorded.lock();
        let frames = recorded.iter().flatten();
        frames
            .filter(|frame| frame.group == group && matches(&frame.request))
            .count()
    }
}

pub(super) fn is_empty_append(request: &Request) -> bool {
    matches!(request, Request::Append(append) if append.entries.is_empty())
}

/// A settled cluster of voters, its leader and a follower.
async fn settled(voters: u64) -> (Cluster, u64, u64) {
    let cluster = Cluster::start(voters, voters).await;
    sleep(Duration::from_millis(500)).await;
    let leader = cluster.leader().await;
    sleep(Duration::from_millis(5)).await;
    cluster.net.record();
    (cluster, leader, leader % voters + 1)
}

#[tokio::test(start_paused = true)]
async fn a_read_at_one_of_three_voters_needs_no_heartbeats() {
    let (mut cluster, leader, follower) = settled(3).await;
    cluster.set(leader, "a", "1").await.unwrap();
    for _ in 0..20 {
        cluster.group(follower).read_barrier(TIMEOUT).await.unwrap();
        assert_eq!(cluster.shown(follower, "a").await.as_deref(), Some("1"));
    }
    let heartbeats = cluster.net.count(GROUP, is_empty_append);
    assert!(heartbeats <= 6, "{heartbeats}");
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_and_one_of_five_voters_confirm_no_read() {
    let (mut cluster, leader, follower) = settled(5).await;
    let vote = cluster
        .group(leader)
        .inner
        .raft
        .with_raft_state(|state| *state.vote_ref())
        .await
        .unwrap();
    cluster.net.cut_off(leader);
    cluster.net.cut_off(follower);
    let pair = [NodeId(leader), NodeId(follower)];
    cluster
        .net
        .cut
        .lock()
        .retain(|(from, to)| !(pair.contains(from) && pair.contains(to)));
    let other = (1..=5).find(|node| !pair.contains(&NodeId(*node))).unwrap();
    cluster.set(other, "a", "1").await.unwrap();
    assert!(cluster.group(follower).read_barrier(TIMEOUT).await.is_err());
    // Also if the follower has another membership, in which the two are a quorum.
    assert!(!confirms(&cluster, leader, follower, vote).await);
}

#[tokio::test(start_paused = true)]
async fn only_the_leaders_own_vote_from_another_voter_confirms_a_read() {
    let (cluster, leader, follower) = settled(3).await;
    let vote = cluster
        .group(leader)
        .inner
        .raft
        .with_raft_state(|state| *state.vote_ref())
        .await
        .unwrap();
    cluster.net.cut_off(leader);
    assert!(confirms(&cluster, leader, follower, vote).await);
    assert!(!confirms(&cluster, leader, 9, vote).await);
    assert!(!confirms(&cluster, leader, leader, vote).await);
    let later = Vote::new_committed(vote.leader_id.term + 1, leader);
    assert!(!confirms(&cluster, leader, follower, later).await);
    assert!(!confirms(&cluster, follower, leader, vote).await);
}

/// Whether `node` gives a read index to `from`.
async fn confirms(cluster: &Cluster, node: u64, from: u64, vote: Vote) -> bool {
    let request = Request::ConfirmedReadIndex { vote, patience: 10 };
    let response = cluster.group(node).inner.serve(NodeId(from), request).await.unwrap();
    matches!(
        response,
        Response::CommitIndex(_) | Response::ReadIndex(Attempt::Done(_))
    )
}

#[tokio::test(start_paused = true)]
async fn an_older_leader_gets_plain_requests_until_it_is_upgraded() {
    let (mut cluster, leader, follower) = settled(3).await;
    cluster.net.older.lock().insert(NodeId(leader));
    let begun = Instant::now();
    for value in ["1", "2", "3"] {
        cluster.set(follower, "a", value).await.unwrap();
        cluster.group(follower).read_barrier(TIMEOUT).await.unwrap();
        assert_eq!(cluster.shown(follower, "a").await.as_deref(), Some(value));
    }
    assert!(
        begun.elapsed() < Duration::from_millis(25),
        "no pause before the plain request"
    );
    let is_new = |request: &Request| {
        matches!(
            request,
            Request::ProposeAndCommit { .. } | Request::ConfirmedReadIndex { .. }
        )
    };
    assert_eq!(cluster.net.count(GROUP, is_new), 1);

    cluster.net.older.lock().clear();
    sleep(Duration::from_secs(60)).await;
    cluster.net.record();
    cluster.set(follower, "a", "4").await.unwrap();
    assert_eq!(cluster.net.count(GROUP, is_new), 1);
    assert_eq!(cluster.net.count(GROUP, |request| request.proposal().is_some()), 1);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_transfer_of_leadership_can_be_waited_for() {
    let (cluster, leader, follower) = settled(3).await;
    cluster.net.set_far(follower, Duration::from_millis(20));
    let (old, new) = (cluster.group(leader), cluster.group(follower));
    let transfer = tokio::spawn(async move { old.transfer_leader(NodeId(follower)).await });
    cluster.until("the election", |_| new.status().leader.is_none()).await;
    new.wait_for_transfer().await;
    assert_eq!(new.status().leader, Some(NodeId(follower)));
    transfer.await.unwrap().unwrap();
}
