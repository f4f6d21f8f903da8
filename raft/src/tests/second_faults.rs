//! A further fault in survivor mode: a full disk, a restart, a lost index, a corrupt journal.

use core_types::OpenMode;
use tokio::time::sleep;

use super::survivors::{AFTER, AFTER_IF_BEHIND, MAIL, Site};
use super::*;
use consensus::{Consensus, ProposeError};

/// Nodes 1 and 2 are dead, and all others have applied message 1.
async fn without_quorum(nodes: u64) -> Site {
    let mut site = Site::start_of(nodes).await;
    site.deliver(1, 1).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    site.crash(1).await;
    site.crash(2).await;
    site
}

async fn restore_quorum(site: &mut Site) {
    site.boot(1).await;
    site.boot(2).await;
    site.until_all_together().await;
}

#[tokio::test(start_paused = true)]
async fn a_survivor_with_a_full_disk_serves_reads_and_remembers_them() {
    for fills_after in [Duration::ZERO, 2 * AFTER] {
        let mut site = without_quorum(3).await;
        site.faces[&3].reserve_space(64 * 1024).await.unwrap();
        sleep(fills_after).await;
        let disk = site.cluster.machines[&3].disk.clone();
        disk.set_capacity(Some(disk.used_bytes()));
        sleep(2 * AFTER).await;
        assert_eq!(site.deliver(3, 9).await, Err(ProposeError::Full));
        assert_eq!(site.seen(3).await.len(), 1);
        site.crash(3).await;
        restore_quorum(&mut site).await;
        let uid = site.deliver_again(1, 2).await;
        disk.set_capacity(None);
        site.boot(3).await;
        site.until_together().await;
        site.check(1..3).await;
        assert_eq!(
            site.seen(1).await.get(&uid),
            None,
            "the mailbox was shown on the island"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_merge_may_use_part_of_the_disk_reserve() {
    let mut site = without_quorum(3).await;
    site.deliver(3, 2).await.unwrap();
    for node in 1..=3 {
        let disk = &site.cluster.machines[&node].disk;
        disk.set_capacity(Some(disk.used_bytes() + (150 << 20)));
    }
    sleep(Duration::from_secs(2)).await;
    restore_quorum(&mut site).await;
    assert_eq!(site.deliver(3, 3).await, Err(ProposeError::Full));
    site.check(1..3).await;
}

#[tokio::test(start_paused = true)]
async fn reads_on_a_full_disk_write_nothing_to_the_index() {
    let site = without_quorum(4).await;
    site.faces[&3].reserve_space(512 * 1024).await.unwrap();
    sleep(2 * AFTER).await;
    let index_rows = || {
        let (engine, mut count) = (&site.cluster.running[&3].inner.dependencies.engine, 0);
        let mut visit = |_: &[u8], _: &[u8]| {
            count += 1;
            true
        };
        engine.scan(&[], &[0xFF], &mut visit).unwrap();
        count
    };
    let (disk, before) = (&site.cluster.machines[&3].disk, index_rows());
    disk.set_capacity(Some(disk.used_bytes()));
    for _ in 0..60 {
        sleep(Duration::from_secs(3)).await;
        assert_eq!(site.seen(3).await.len(), 1);
    }
    assert_eq!(index_rows(), before);
    disk.set_capacity(None);
    sleep(Duration::from_secs(3)).await;
    site.seen(3).await;
    assert!(index_rows() > before, "the rows leave memory once there is room");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_learner_succeeds_a_dead_survivor() {
    let mut site = without_quorum(4).await;
    site.deliver_again(3, 2).await;
    site.until_served(4).await;
    let shown = site.seen(4).await;
    site.crash(3).await;
    site.crash(4).await;
    site.boot(4).await;
    sleep(AFTER_IF_BEHIND - AFTER).await;
    assert_eq!(site.faces[&4].island_statuses(), [], "its replica may be stale");
    sleep(2 * AFTER).await;
    assert_eq!(site.seen(4).await, shown);
    site.deliver_again(4, 3).await;
    site.boot(3).await;
    restore_quorum(&mut site).await;
    site.check(1..4).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_learner_continues_the_last_of_several_islands() {
    let mut site = without_quorum(5).await;
    // The first island has more records than its successor's.
    for number in 2..9 {
        site.deliver_again(3, number).await;
    }
    site.until_served(4).await;
    site.until_served(5).await;
    site.crash(3).await;
    site.deliver_again(5, 9).await;
    assert_eq!(site.faces[&5].proxied_groups(), [(MAIL, NodeId(4))]);
    site.crash(4).await;
    site.crash(5).await;
    site.boot(5).await;
    sleep(AFTER_IF_BEHIND + AFTER).await;
    assert_eq!(site.seen(5).await.len(), 9);
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_is_ahead_of_the_survivor_leaves_the_group_to_it() {
    let mut site = Site::start_of(4).await;
    sleep(Duration::from_secs(2)).await;
    site.cluster.net.cut_off(3);
    site.deliver(1, 1).await.unwrap();
    assert_eq!(site.seen(4).await.len(), 1);
    site.crash(1).await;
    site.crash(2).await;
    site.cluster.net.heal();
    site.deliver_again(3, 2).await;
    sleep(Duration::from_secs(2)).await;
    assert!(!site.faces[&4].can_serve(MAIL), "the mail store then asks other nodes");
    assert_eq!(site.faces[&4].proxied_groups(), [(MAIL, NodeId(3))]);
    restore_quorum(&mut site).await;
    sleep(Duration::from_secs(2)).await;
    assert!(site.faces[&4].can_serve(MAIL));
    site.check(1..3).await;
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_index_has_the_fork_point_again() {
    let mut site = without_quorum(3).await;
    site.deliver(3, 2).await.unwrap();
    let shown = site.seen(3).await;
    // Its replica follows the trunk, and it dies before it merges.
    site.tasks[&3].abort();
    site.boot(1).await;
    site.boot(2).await;
    site.deliver_again(1, 3).await;
    sleep(Duration::from_secs(1)).await;
    site.deliver_again(1, 4).await;
    for node in 1..=3 {
        site.crash(node).await;
    }
    site.boot(3).await;
    assert!(site.faces[&3].island_statuses()[0].is_merging);
    sleep(AFTER * 3 / 2).await;
    assert_eq!(site.seen(3).await, shown);
    site.deliver(3, 5).await.unwrap();
    restore_quorum(&mut site).await;
    site.check(1..6).await;
}

#[tokio::test(start_paused = true)]
async fn corruption_of_the_last_record_after_a_power_failure_loses_nothing() {
    let mut site = without_quorum(3).await;
    site.deliver(3, 2).await.unwrap();
    site.crash(3).await;
    let disk = site.cluster.machines[&3].disk.clone();
    let path = disk
        .paths()
        .into_iter()
        .find(|path| path.ends_with(".journal"))
        .unwrap();
    let length = disk.open(&path, OpenMode::Read).unwrap().len().unwrap();
    disk.flip_bit(&path, length - 1, 0);
    site.boot(3).await;
    assert_eq!(site.seen(3).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn journals_and_their_replicas_count_as_unmerged_until_the_merge() {
    let mut site = without_quorum(4).await;
    assert!(!site.faces[&4].has_unmerged_changes(MAIL).await);
    site.deliver_again(3, 2).await;
    site.crash(4).await;
    site.boot(4).await;
    for node in [4, 3] {
        assert!(site.faces[&node].has_unmerged_changes(MAIL).await);
        assert!(!site.faces[&node].has_unmerged_changes(GroupId(8)).await);
    }
    restore_quorum(&mut site).await;
    sleep(AFTER).await;
    for face in site.faces.values() {
        assert!(!face.has_unmerged_changes(MAIL).await);
    }
}

/// The leader among these nodes, and the others.
fn roles(site: &Site, nodes: &[u64]) -> (u64, Vec<u64>) {
    let leads = |node: &u64| site.cluster.running[node].group(MAIL).unwrap().is_leader();
    let (leaders, others): (Vec<u64>, _) = nodes.iter().copied().partition(leads);
    (leaders[0], others)
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_never_commits_does_not_make_its_follower_stale() {
    let mut site = Site::start().await;
    site.deliver(1, 1).await.unwrap();
    sleep(AFTER).await;
    let (first, others) = roles(&site, &[1, 2, 3]);
    site.cluster.net.lagging.lock().extend([1, 2, 3].map(NodeId));
    site.crash(first).await;
    sleep(AFTER).await;
    let (second, last) = roles(&site, &others);
    site.crash(second).await;
    sleep(2 * AFTER).await;
    assert_eq!(site.faces[&last[0]].island_statuses().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_lacks_committed_entries_waits_longer() {
    let mut site = Site::start().await;
    sleep(AFTER).await;
    let (leader, others) = roles(&site, &[1, 2, 3]);
    site.cluster.net.lagging.lock().insert(NodeId(others[0]));
    site.deliver(leader, 1).await.unwrap();
    sleep(AFTER).await;
    site.crash(leader).await;
    site.crash(others[1]).await;
    sleep(AFTER_IF_BEHIND - AFTER).await;
    assert_eq!(site.faces[&others[0]].island_statuses(), []);
    sleep(2 * AFTER).await;
    assert_eq!(site.faces[&others[0]].island_statuses().len(), 1);
}
