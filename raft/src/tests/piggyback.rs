//! Commands that carry their blobs.

use consensus::Consensus;
use consensus::piggyback::Piggybacked;
use core_types::BlobId;
use tokio::time::sleep;

use super::survivors::{MAIL, Site};
use super::*;
use crate::frame::Request;
use crate::log::tests::blobs::{Sink, blob};

struct Voters {
    site: Site,
    sinks: BTreeMap<u64, Arc<Sink>>,
    leader: u64,
    followers: [u64; 2],
}

impl Voters {
    async fn start() -> Self {
        let site = Site::start().await;
        let sinks = (1..=3).map(|node| (node, Sink::of(&site.cluster.log(node)))).collect();
        sleep(Duration::from_secs(1)).await;
        let leader = (1..=3).find(|node| site.cluster.running[node].group(MAIL).unwrap().is_leader());
        let leader = leader.unwrap();
        site.cluster.net.record();
        Self {
            site,
            sinks,
            leader,
            followers: [leader % 3 + 1, (leader + 1) % 3 + 1],
        }
    }

    async fn deliver(&mut self, node: u64, number: u8) -> Piggybacked {
        let op = self.site.delivery(node, number, [1, 2, 3].map(NodeId).into());
        let command = self.site.command(node, op);
        self.site.faces[&node]
            .propose_piggybacked(MAIL, &command, blob(number))
            .await
    }

    /// Whether a delivery was committed and, if so, whether all have confirmed its blob.
    async fn replicates(&mut self, node: u64, number: u8) -> Option<bool> {
        match self.deliver(node, number).await {
            Piggybacked::Committed { is_replicated, .. } => Some(is_replicated),
            Piggybacked::Declined => None,
            Piggybacked::Unknown => panic!("the outcome is unknown"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_append_brings_each_follower_the_entry_and_its_blob() {
    let mut voters = Voters::start().await;
    for number in 1..=3 {
        assert_eq!(voters.replicates(number.into(), number).await, Some(true));
        assert!(voters.sinks.values().all(|sink| sink.numbers().last() == Some(&number)));
    }
    let count = |matches: fn(&Request) -> bool| voters.site.cluster.net.count(MAIL, matches);
    assert_eq!(count(|request| matches!(request, Request::AppendWithBlobs { .. })), 6);
    assert_eq!(count(|request| matches!(request, Request::ProposeWithBlob { .. })), 2);
    assert_eq!(
        count(|request| matches!(request, Request::Append(append) if !append.entries.is_empty())),
        0
    );
    voters.site.check(1..=3).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_does_not_confirm_is_reported_and_pauses_piggybacking() {
    let mut voters = Voters::start().await;
    let (leader, late) = (voters.leader, voters.followers[0]);
    voters.site.cluster.net.lagging.lock().insert(NodeId(late));
    assert_eq!(voters.replicates(leader, 1).await, Some(false));
    assert_eq!(
        *voters.sinks[&leader].unconfirmed.lock(),
        [(NodeId(late), BlobId([1; 32]))]
    );
    assert_eq!(voters.replicates(leader, 2).await, None);
    voters.site.cluster.net.lagging.lock().clear();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(voters.replicates(leader, 3).await, Some(true));
    voters.site.check([1, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_appended_while_a_voter_is_away_or_short_of_room() {
    let mut voters = Voters::start().await;
    let (leader, [one, other]) = (voters.leader, voters.followers);
    voters.sinks[&one]
        .is_full
        .store(true, std::sync::atomic::Ordering::Relaxed);
    assert_eq!(voters.replicates(other, 1).await, Some(true));
    assert_eq!(voters.replicates(other, 2).await, None);
    sleep(Duration::from_secs(2)).await;
    voters.site.crash(one).await;
    assert_eq!(voters.replicates(leader, 3).await, None);
    assert_eq!(voters.site.seen(leader).await.into_values().collect::<Vec<_>>(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_blob_that_is_corrupt_or_not_the_commands_is_declined() {
    let mut voters = Voters::start().await;
    let node = voters.followers[0];
    let mut corrupt = blob(1);
    corrupt.file = Bytes::from_static(b"other");
    for wrong in [corrupt, blob(2)] {
        let op = voters.site.delivery(node, 1, [1, 2, 3].map(NodeId).into());
        let command = voters.site.command(node, op);
        let result = voters.site.faces[&node].propose_piggybacked(MAIL, &command, wrong);
        assert_eq!(result.await, Piggybacked::Declined);
    }
    voters.site.check([]).await;
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_commits_after_its_proposal_gave_up_still_brings_its_blob() {
    let mut voters = Voters::start().await;
    let (leader, followers) = (voters.leader, voters.followers);
    voters.site.cluster.net.lagging.lock().extend(followers.map(NodeId));
    assert_eq!(voters.deliver(leader, 1).await, Piggybacked::Unknown);
    voters.site.cluster.net.lagging.lock().clear();
    sleep(Duration::from_secs(2)).await;
    voters.site.check([1]).await;
    assert!(voters.sinks.values().all(|sink| sink.numbers() == [1]));
    voters.site.deliver(leader, 2).await.unwrap();
    assert_eq!(voters.replicates(leader, 3).await, Some(true));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_copies_the_blob_of_an_uncommitted_entry_before_the_entry() {
    let mut voters = Voters::start().await;
    let (leader, [one, other]) = (voters.leader, voters.followers);
    voters.site.cluster.net.lagging.lock().extend([one, other].map(NodeId));
    assert_eq!(voters.deliver(leader, 1).await, Piggybacked::Unknown);
    for node in [leader, one, other] {
        voters.site.crash(node).await;
    }
    voters.site.cluster.net.lagging.lock().clear();
    // Only the node with the longer log can win.
    voters.site.boot(leader).await;
    let sink = Sink::of(&voters.site.cluster.log(leader));
    voters.site.boot(one).await;
    assert_eq!(voters.site.seen(one).await.len(), 1);
    assert_eq!(sink.numbers(), [1]);
    assert!(sink.copied.lock().contains(&(NodeId(one), BlobId([1; 32]))));
}
