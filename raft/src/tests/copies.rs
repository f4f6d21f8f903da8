//! Sites with more nodes than a group has voters: what a survivor does outlives it.

use core_types::Uid;
use core_types::limits::{ISLAND_HAND_IN_AFTER, QUEUE_TAKEOVER};
use tokio::time::Instant;

use super::survivors::{AFTER, MAIL, Site};
use super::*;
use consensus::{Consensus, ProposeError};

impl Site {
    /// Delivers as the mail store does: when the bytes are in the wrong places, they are stored again.
    pub(super) async fn deliver_again(&mut self, node: u64, number: u8) -> Uid {
        let mut last = None;
        for _ in 0..20 {
            match self.deliver(node, number).await {
                Ok(uid) => return uid,
                Err(
                    error @ (ProposeError::StaleMembership
                    | ProposeError::StaleAndUnknown
                    | ProposeError::NotEnoughCopies { .. }
                    | ProposeError::Unknown
                    | ProposeError::Unavailable(_)),
                ) => last = Some(error),
                Err(other) => panic!("{other:?}"),
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        panic!("message {number} was not delivered: {last:?}");
    }

    /// Waits until a node shows so many messages.
    pub(super) async fn until_seen(&self, node: u64, count: usize) {
        let begun = Instant::now();
        while self.seen(node).await.len() < count {
            assert!(
                begun.elapsed() < 5 * ISLAND_HAND_IN_AFTER,
                "{:?}",
                self.seen(node).await
            );
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Waits until nobody has a copy of anything that is not merged.
    async fn until_no_copies(&self) {
        let begun = Instant::now();
        for face in self.faces.values() {
            while face.replicated_record_count().await > 0 {
                assert!(begun.elapsed() < 5 * ISLAND_HAND_IN_AFTER);
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
        for machine in self.cluster.machines.values() {
            let names = machine.disk.list("islands").unwrap_or_default();
            assert!(!names.iter().any(|name| name.ends_with(".copy")), "{names:?}");
        }
    }

    fn holders(&self, node: u64) -> Vec<u64> {
        let membership = self.faces[&node].membership(MAIL).unwrap();
        membership.voters.iter().map(|node| node.0).collect()
    }

    /// Two of the three voters are gone, and the third has taken these messages.
    pub(super) async fn alone(nodes: u64, numbers: std::ops::Range<u8>) -> Self {
        let mut site = Self::start_of(nodes).await;
        site.deliver(1, 1).await.unwrap();
        site.crash(1).await;
        site.crash(2).await;
        for number in numbers {
            site.deliver_again(3, number).await;
        }
        site
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_survivor_did_is_handed_in_when_it_never_comes_back() {
    for nodes in [4, 5] {
        let mut site = Site::alone(nodes, 2..12).await;
        assert_eq!(site.holders(3), (3..=nodes).collect::<Vec<_>>());
        site.crash(3).await;
        site.boot(1).await;
        site.boot(2).await;
        let begun = Instant::now();
        site.until_seen(1, 11).await;
        assert!(begun.elapsed() >= ISLAND_HAND_IN_AFTER, "it might have come back");
        site.check(1..12).await;
        site.until_no_copies().await;
        let before = site.seen(1).await;
        // It was not lost after all, and has nothing new: nobody fetches anything again.
        site.boot(3).await;
        site.until_together().await;
        site.check(1..12).await;
        assert_eq!(site.seen(3).await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_silent_survivor_may_send_is_left_to_it_for_a_while() {
    let mut site = Site::alone(4, 2..5).await;
    site.enqueue(3, 1).await.unwrap();
    site.crash(3).await;
    site.boot(1).await;
    site.boot(2).await;
    let begun = Instant::now();
    site.until_seen(1, 4).await;
    while site.queued(1).await.0.is_empty() {
        assert!(begun.elapsed() < 2 * QUEUE_TAKEOVER);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(begun.elapsed() >= QUEUE_TAKEOVER, "{:?}", begun.elapsed());
    tokio::time::sleep(Duration::from_secs(5)).await;
    site.until_no_copies().await;
    site.check(1..5).await;
}

#[tokio::test(start_paused = true)]
async fn a_survivor_hands_in_itself_what_it_did_when_it_is_there() {
    let mut site = Site::alone(5, 2..12).await;
    let alone = site.seen(3).await;
    let begun = Instant::now();
    site.boot(1).await;
    site.boot(2).await;
    site.until_together().await;
    site.check(1..12).await;
    assert_eq!(site.seen(1).await, alone, "nobody fetches anything again");
    site.until_no_copies().await;
    assert!(begun.elapsed() < ISLAND_HAND_IN_AFTER);
}

#[tokio::test(start_paused = true)]
async fn a_survivor_that_was_taken_for_lost_brings_what_it_did_since() {
    let mut site = Site::alone(4, 2..5).await;
    // It lives behind a cut, and goes on there.
    site.cluster.net.cut_off(3);
    for number in 5..9 {
        site.deliver_again(3, number).await;
    }
    assert_eq!(site.holders(3), [3]);
    site.boot(1).await;
    site.boot(2).await;
    site.cluster.net.cut_off(3);
    site.until_seen(1, 4).await;
    site.deliver_again(1, 20).await;
    site.deliver_again(3, 9).await;
    site.cluster.net.heal();
    site.until_together().await;
    site.until_no_copies().await;
    site.check((1..10).chain([20])).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_copy_may_crash_at_any_step() {
    // While mail comes in and after that; and while it hands in: before the first piece, before the merge, behind it.
    for step in 0..4 {
        let mut site = Site::alone(4, 2..6).await;
        if step == 0 {
            site.crash(4).await;
        }
        for number in 6..10 {
            site.deliver_again(3, number).await;
        }
        if step == 0 {
            site.boot(4).await;
            tokio::time::sleep(Duration::from_secs(5)).await;
            assert_eq!(site.holders(3), [3, 4], "it has caught up");
        }
        site.crash(3).await;
        if step == 0 {
            site.crash(4).await;
            site.boot(4).await;
        }
        site.boot(1).await;
        site.boot(2).await;
        if step > 0 {
            tokio::time::sleep(ISLAND_HAND_IN_AFTER - Duration::from_secs(1)).await;
            let applied = |site: &Site| site.cluster.running[&1].group(MAIL).unwrap().status().applied.unwrap();
            let before = applied(&site);
            while applied(&site) < before + step {
                tokio::time::sleep(Duration::from_micros(500)).await;
                if site.faces[&4].replicated_record_count().await == 0 {
                    break;
                }
            }
            site.crash(4).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            site.boot(4).await;
        }
        site.until_seen(1, 9).await;
        site.until_no_copies().await;
        site.check(1..10).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_does_not_follow_is_waited_for_once() {
    let mut site = Site::alone(4, 2..5).await;
    site.cluster.net.hanging.lock().insert(NodeId(4));
    let begun = Instant::now();
    for number in 5..40 {
        site.deliver_again(3, number).await;
    }
    assert!(begun.elapsed() < Duration::from_millis(1500), "{:?}", begun.elapsed());
    assert_eq!(site.holders(3), [3]);
    site.cluster.net.hanging.lock().clear();
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert_eq!(site.holders(3), [3, 4]);
    site.crash(3).await;
    site.boot(1).await;
    site.boot(2).await;
    site.until_seen(1, 39).await;
    site.check(1..40).await;
}

#[tokio::test(start_paused = true)]
async fn what_a_survivor_does_after_a_restart_is_copied_too() {
    let mut site = Site::alone(4, 2..5).await;
    site.crash(3).await;
    site.boot(3).await;
    // It takes the first moment for one with a leader.
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!(site.holders(3), [3, 4]);
    for number in 5..8 {
        site.deliver_again(3, number).await;
    }
    site.crash(3).await;
    site.boot(1).await;
    site.boot(2).await;
    site.until_seen(1, 7).await;
    site.check(1..8).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_survivor_is_not_waited_for() {
    let mut site = Site::alone(5, 2..8).await;
    site.crash(3).await;
    site.boot(1).await;
    site.boot(2).await;
    let begun = Instant::now();
    let mail = site.cluster.running[&1].group(MAIL).unwrap();
    while mail.change_voters(&[1, 2, 4].map(NodeId).into()).await.is_err() {
        assert!(begun.elapsed() < AFTER);
    }
    site.until_seen(1, 7).await;
    assert!(begun.elapsed() < AFTER, "{:?}", begun.elapsed());
    site.check(1..8).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_has_less_than_was_merged_is_let_go() {
    let mut site = Site::alone(4, 2..3).await;
    site.enqueue(3, 1).await.unwrap();
    site.crash(4).await;
    site.deliver_again(3, 3).await;
    site.enqueue(3, 2).await.unwrap();
    site.boot(1).await;
    site.boot(2).await;
    site.until_together().await;
    site.boot(4).await;
    site.until_no_copies().await;
    site.check(1..4).await;
}
