//! Survivors that die as well, in sites where others follow the group.

use std::collections::BTreeSet;

use core_types::limits::ISLAND_HAND_IN_AFTER;
use tokio::time::Instant;

use super::survivors::{AFTER, MAIL, Site};
use super::*;

impl Site {
    /// Waits until a node goes on by itself.
    pub(super) async fn until_on_its_own(&self, node: u64) {
        let begun = Instant::now();
        while !self.faces[&node]
            .island_statuses()
            .iter()
            .any(|lonely| lonely.group == MAIL)
        {
            assert!(begun.elapsed() < 4 * AFTER, "node {node}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// All messages are there once, through every node, also after everything that was handed in late.
    async fn check_for_good(&self, numbers: std::ops::Range<u8>) {
        self.until_all_together().await;
        self.check(numbers.clone()).await;
        tokio::time::sleep(2 * ISLAND_HAND_IN_AFTER).await;
        self.until_all_together().await;
        self.check(numbers).await;
    }
}

#[tokio::test(start_paused = true)]
async fn who_follows_takes_the_place_of_a_survivor_that_dies() {
    for comes_back in [false, true] {
        let mut site = Site::alone(4, 2..6).await;
        site.until_served(4).await;
        let told = site.seen(4).await;
        assert_eq!(told.len(), 5);
        let inherited = site.faces[&3].preview_recovery(MAIL).await.unwrap().alone;
        site.crash(3).await;
        let begun = Instant::now();
        site.until_on_its_own(4).await;
        assert!(
            begun.elapsed() >= AFTER - Duration::from_secs(2),
            "it might have come back"
        );
        assert_eq!(site.seen(4).await, told, "nobody fetches anything again");
        for number in 6..9 {
            site.deliver_again(4, number).await;
        }
        site.flag(4, 2).await;
        let preview = site.faces[&4].preview_recovery(MAIL).await.unwrap();
        assert_eq!(preview.alone, inherited + 4, "three deliveries and a flag");
        if comes_back {
            // It has its own island still, and goes on with that.
            site.boot(3).await;
            site.until_on_its_own(3).await;
            site.deliver_again(3, 9).await;
        } else {
            site.deliver_again(4, 9).await;
        }
        site.boot(1).await;
        site.boot(2).await;
        site.check_for_good(1..10).await;
        if !comes_back {
            let before = site.seen(1).await;
            site.boot(3).await;
            site.check_for_good(1..10).await;
            assert_eq!(site.seen(1).await, before, "all that it did was merged already");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn of_several_the_one_with_the_longest_copy_goes_on_and_the_others_follow_it() {
    let mut site = Site::alone(5, 2..5).await;
    site.until_served(4).await;
    site.until_served(5).await;
    site.cluster.net.hanging.lock().insert(NodeId(4));
    site.deliver_again(3, 5).await;
    site.crash(3).await;
    site.cluster.net.hanging.lock().clear();
    site.until_on_its_own(5).await;
    site.deliver_again(5, 6).await;
    site.deliver_again(4, 7).await;
    assert_eq!(site.seen(4).await.len(), 7);
    assert!(site.faces[&4].island_statuses().is_empty());
    // The next one takes its place.
    site.crash(5).await;
    site.until_on_its_own(4).await;
    site.deliver_again(4, 8).await;
    assert_eq!(site.seen(4).await.len(), 8);
    site.boot(1).await;
    site.boot(2).await;
    site.check_for_good(1..9).await;
    site.boot(5).await;
    site.boot(3).await;
    site.check_for_good(1..9).await;
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_that_is_started_again_goes_on_with_all_that_it_had() {
    let mut site = Site::alone(4, 2..6).await;
    site.until_served(4).await;
    site.crash(3).await;
    site.until_on_its_own(4).await;
    site.deliver_again(4, 6).await;
    site.crash(4).await;
    site.boot(4).await;
    site.until_on_its_own(4).await;
    site.deliver_again(4, 7).await;
    let there: BTreeSet<u8> = site.seen(4).await.into_values().collect();
    assert_eq!(there, (1..8).collect());
    // A voter alone is served through it.
    site.boot(1).await;
    site.until_served(1).await;
    site.deliver_again(1, 8).await;
    assert_eq!(site.seen(1).await.len(), 8);
    site.boot(2).await;
    site.check_for_good(1..9).await;
}

#[tokio::test(start_paused = true)]
async fn a_successor_counts_each_change_of_a_predecessor_that_only_queued() {
    let writes = |site: &Site, node: u64| {
        let statuses = site.faces[&node].island_statuses();
        statuses.iter().find(|island| island.group == MAIL).unwrap().writes
    };
    let mut site = Site::start_of(4).await;
    site.deliver(1, 1).await.unwrap();
    // The island must not replay that delivery from the tail of the log.
    tokio::time::sleep(Duration::from_secs(2)).await;
    site.crash(1).await;
    site.crash(2).await;
    site.until_on_its_own(3).await;
    site.until_served(4).await;
    for number in 1..=4 {
        site.enqueue(3, number).await.unwrap();
    }
    assert_eq!(writes(&site, 3), 4);
    site.crash(3).await;
    site.until_on_its_own(4).await;
    site.deliver_again(4, 6).await;
    assert_eq!(writes(&site, 4), 5);
    assert_eq!(site.faces[&4].preview_recovery(MAIL).await.unwrap().alone, 5);
    site.crash(4).await;
    site.boot(4).await;
    site.until_on_its_own(4).await;
    assert_eq!(writes(&site, 4), 5);
}

#[tokio::test(start_paused = true)]
async fn a_successor_counts_each_inherited_change() {
    let writes = |site: &Site, node: u64| {
        let statuses = site.faces[&node].island_statuses();
        statuses.iter().find(|island| island.group == MAIL).unwrap().writes
    };
    let mut site = Site::alone(4, 2..6).await;
    site.until_served(4).await;
    let inherited = writes(&site, 3);
    assert!(inherited >= 4, "{inherited}");
    site.crash(3).await;
    site.until_on_its_own(4).await;
    site.deliver_again(4, 6).await;
    assert_eq!(writes(&site, 4), inherited + 1);
    site.crash(4).await;
    site.boot(4).await;
    site.until_on_its_own(4).await;
    assert_eq!(writes(&site, 4), inherited + 1);
}
