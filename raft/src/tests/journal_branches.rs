//! A survivor's disk goes back, so that its journal exists in several versions.

use std::collections::BTreeSet;

use core_types::limits::ISLAND_HAND_IN_AFTER;
use core_types::{Uid, feature_level};
use platform::DiskImage;
use state::GroupOp;
use tokio::time::sleep;

use super::survivors::{AFTER, AFTER_IF_BEHIND, MAIL, Site};
use super::*;

/// Message 1 is on all nodes.
async fn site(nodes: u64) -> Site {
    let mut site = Site::start_of(nodes).await;
    let level = feature_level::JOURNAL_RUNS;
    site.done(1, Op::Group(GroupOp::FeatureLevel { level })).await;
    site.deliver(1, 1).await.unwrap();
    sleep(AFTER).await;
    site
}

impl Site {
    fn image(&self, node: u64) -> DiskImage {
        self.cluster.machines[&node].disk.image()
    }

    async fn restore(&mut self, node: u64, image: &DiskImage) {
        self.crash(node).await;
        self.cluster.machines[&node].disk.restore(image);
        self.boot(node).await;
    }

    async fn deliver_alone(&mut self, numbers: std::ops::Range<u8>) -> BTreeSet<Uid> {
        let mut uids = BTreeSet::new();
        for number in numbers {
            uids.insert(self.deliver_again(3, number).await);
        }
        uids
    }
}

#[tokio::test(start_paused = true)]
async fn a_journal_that_is_continued_from_an_old_image_is_merged_beside_its_replica() {
    for (is_image_earlier, later_count) in [(false, 1), (false, 6), (true, 1), (true, 6)] {
        let mut site = site(4).await;
        let mut image = site.image(3);
        site.crash(1).await;
        site.crash(2).await;
        site.deliver_alone(2..3).await;
        if !is_image_earlier {
            image = site.image(3);
        }
        let forgotten = site.deliver_alone(3..6).await;
        sleep(AFTER).await;
        site.crash(4).await;

        site.restore(3, &image).await;
        sleep(AFTER_IF_BEHIND + AFTER).await;
        let later = site.deliver_alone(6..6 + later_count).await;
        assert!(later.is_disjoint(&forgotten), "{later:?} after {forgotten:?}");

        for node in [1, 2, 4] {
            site.boot(node).await;
        }
        sleep(2 * ISLAND_HAND_IN_AFTER).await;
        site.until_all_together().await;
        site.check(1..6 + later_count).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_recovery_from_a_shortened_journal_leaves_the_rest_to_its_replica() {
    for later_count in [0, 5] {
        let mut site = site(4).await;
        site.crash(1).await;
        site.crash(2).await;
        site.deliver_alone(2..3).await;
        let image = site.image(3);
        site.deliver_alone(3..6).await;
        sleep(AFTER).await;
        site.crash(4).await;

        site.restore(3, &image).await;
        site.deliver_alone(6..6 + later_count).await;
        site.faces[&3].recover(MAIL).await.unwrap();

        site.boot(4).await;
        let group = site.cluster.running[&3].group(MAIL).unwrap();
        group.add_learner(NodeId(4)).await.unwrap();
        sleep(3 * ISLAND_HAND_IN_AFTER).await;
        let numbers: Vec<u8> = site.seen(3).await.into_values().collect();
        assert_eq!(numbers.len(), usize::from(5 + later_count), "{numbers:?}");
        assert_eq!(BTreeSet::from_iter(numbers), (1..6 + later_count).collect());
    }
}

#[tokio::test(start_paused = true)]
async fn the_journal_replica_of_a_survivor_that_has_restarted_is_not_merged_again() {
    let mut site = site(4).await;
    site.crash(1).await;
    site.crash(2).await;
    site.deliver_alone(2..4).await;
    site.crash(4).await;
    site.crash(3).await;
    site.boot(3).await;
    site.deliver_alone(4..6).await;
    site.boot(1).await;
    site.boot(2).await;
    site.until_together().await;
    let merged = site.seen(1).await;

    site.boot(4).await;
    sleep(2 * ISLAND_HAND_IN_AFTER).await;
    site.until_all_together().await;
    assert_eq!(site.seen(1).await, merged);
}
