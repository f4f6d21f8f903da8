//! When snapshots are taken, and how long the log is kept.

use super::*;

fn small_floor(config: &mut Config) {
    config.snapshot_entries = 20;
    config.log_entries_kept = 2;
}

async fn write(cluster: &mut Cluster, count: u64, bytes: usize) {
    for _ in 0..count {
        cluster.set(1, "counter", &"x".repeat(bytes)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// One node whose snapshot has 2 MB and holds everything that is applied.
async fn large_group(configure: impl FnOnce(&mut Config)) -> Cluster {
    let mut cluster = Cluster::start_with(1, 1, configure).await;
    for row in 0..10 {
        cluster.set(1, &format!("n{row}"), &"x".repeat(200_000)).await.unwrap();
    }
    cluster.group(1).trigger_snapshot().await;
    cluster
        .until("there is a snapshot", |cluster| {
            cluster.group(1).status().snapshot.is_some()
        })
        .await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_large_snapshot_is_rewritten_only_after_a_log_of_half_its_size() {
    let mut cluster = large_group(small_floor).await;
    let first = cluster.group(1).status().snapshot;
    write(&mut cluster, 150, 5000).await;
    assert_eq!(cluster.group(1).status().snapshot, first);
    write(&mut cluster, 60, 5000).await;
    let status = cluster.group(1).status();
    assert!(status.snapshot > first && status.purged > first, "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn the_entries_of_a_node_are_bounded_whatever_the_size_of_its_snapshots() {
    let mut cluster = large_group(|config| {
        small_floor(config);
        config.log_entries_max = 100;
    })
    .await;
    let first = cluster.group(1).status().snapshot;
    write(&mut cluster, 120, 1).await;
    cluster
        .until("the log is purged", |cluster| cluster.group(1).status().purged > first)
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_replica_of_a_busy_group_needs_one_snapshot() {
    let mut cluster = Cluster::start_with(2, 1, small_floor).await;
    write(&mut cluster, 50, 1).await;
    cluster.net.set_far(2, Duration::from_millis(200));
    let mut effects = cluster.group(2).effects();
    cluster.group(1).add_learner(NodeId(2)).await.unwrap();
    write(&mut cluster, 350, 1).await;
    cluster.settle().await;
    let events = std::iter::from_fn(|| effects.try_recv().ok());
    let installs = events.filter(|event| event.contains(&state::Effect::Replaced));
    assert_eq!(installs.count(), 1);
    cluster
        .until("the log is purged again", |cluster| {
            cluster.group(1).status().purged > Some(350)
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_never_ends_keeps_the_log_only_up_to_a_bound() {
    // By entries, then by segments.
    for (entries_max, count, bytes) in [(100, 200, 1), (100_000, 30, 200_000)] {
        let mut cluster = Cluster::start_with(1, 1, |config| {
            small_floor(config);
            config.log_entries_max = entries_max;
            config.log_segments_kept = 2;
        })
        .await;
        write(&mut cluster, 25, 1).await;
        let first = cluster.group(1).status().snapshot;
        let file = cluster.group(1).inner.replica.current_snapshot().unwrap();
        let _transfer = file.transfers.begin();
        write(&mut cluster, 150, 1).await;
        assert_eq!(cluster.group(1).status().snapshot, first);
        write(&mut cluster, count, bytes).await;
        cluster
            .until("the log is purged", |cluster| cluster.group(1).status().purged > first)
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_uncommitted_entry_does_not_keep_the_log_of_other_groups() {
    let mut cluster = Cluster::start_with(1, 1, |config| {
        small_floor(config);
        config.log_segments_kept = 2;
    })
    .await;
    let opened = cluster.running[&1].open_group(GroupId(1), LIFE, MachineKind::Directory);
    let isolated = opened.await.unwrap();
    // Without node 2, its first entry never commits.
    isolated.initialize(&[NodeId(1), NodeId(2)].into()).await.unwrap();
    write(&mut cluster, 50, 200_000).await;
    let log = cluster.log(1);
    cluster.until("the log shrinks", |_| log.segment_count() <= 3).await;
    cluster.crash(1).await;
    cluster.boot(1).await;
    let opened = cluster.running[&1].open_group(GroupId(1), LIFE, MachineKind::Directory);
    let isolated = opened.await.unwrap();
    cluster
        .until("the entry is read", |_| isolated.membership().voters.len() == 2)
        .await;
}
