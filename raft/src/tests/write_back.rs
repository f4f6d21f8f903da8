//! Replicas whose index is behind the write-back layer, and whose process is killed.

use core_types::BlockingPool;

use super::survivors::{AFTER, MAIL, Site};
use super::*;
use crate::index::WriteBack;
use crate::inspection;

/// Starts a node that is down on a layer that only a checkpoint flushes, and gives the engine below it.
fn boot_on_layer(cluster: &mut Cluster, node: u64) -> (Groups, Arc<KeptEngine>) {
    let (engine, pool): (Arc<KeptEngine>, Arc<dyn BlockingPool>) = (Arc::default(), Arc::new(InlinePool));
    let groups = cluster.boot_on(node, WriteBack::start(engine.clone(), pool, usize::MAX));
    (groups, engine)
}

#[tokio::test(start_paused = true)]
async fn the_index_is_never_behind_the_snapshot() {
    let mut cluster = Cluster::start_with(2, 1, |config| {
        config.snapshot_entries = 20;
        config.log_entries_kept = 2;
    })
    .await;
    let mut engines = Vec::new();
    for node in [1, 2] {
        cluster.stop(node).await;
        let (groups, engine) = boot_on_layer(&mut cluster, node);
        groups.open_group(GROUP, LIFE, MachineKind::Directory).await.unwrap();
        engines.push((node, engine));
    }
    for round in 0..30 {
        cluster.set(1, &format!("n{round}"), "x").await.unwrap();
    }
    // Node 1 builds its snapshot, and node 2 installs it.
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.group(1).add_learner(NodeId(2)).await.unwrap();
    cluster
        .until("node 2 has the snapshot", |cluster| {
            cluster.group(2).status().snapshot.is_some()
        })
        .await;
    for (node, engine) in engines {
        let snapshot = cluster.group(node).status().snapshot;
        let stored = inspection::kept(engine, GROUP, LIFE).and_then(|kept| kept.applied);
        assert!(
            snapshot.is_some() && stored >= snapshot,
            "node {node}: {stored:?}, {snapshot:?}"
        );
    }
}

/// Node 3 is killed this long after the others, and restarts alone. It must show what it showed before.
async fn kill_the_survivor(alone_for: Duration, loses_power: bool) {
    let mut site = Site::start().await;
    site.settings.send_modify(|settings| settings.after_if_stale = AFTER);
    site.crash(3).await;
    let (groups, engine) = boot_on_layer(&mut site.cluster, 3);
    groups.open_group(GROUP, LIFE, MachineKind::Directory).await.unwrap();
    site.attend(3).await;
    site.deliver(1, 1).await.unwrap();
    let before = site.seen(3).await;
    site.crash(1).await;
    site.crash(2).await;
    tokio::time::sleep(alone_for).await;
    // What the layer holds dies with the process.
    let left = engine.after(engine.written()).unwrap();
    let rows = crate::generation::GroupRows::open(left.clone(), MAIL, LIFE).unwrap();
    assert_eq!(rows.kept().is_some(), alone_for > AFTER, "the fork point");
    site.cluster.machines.get_mut(&3).unwrap().left = Some(left);
    match loses_power {
        true => site.crash(3).await,
        false => site.kill(3).await,
    }
    site.boot(3).await;
    tokio::time::sleep(AFTER * 2).await;
    assert_eq!(site.seen(3).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_killed_soon_after_the_others_shows_the_same_uids_alone() {
    kill_the_survivor(Duration::from_millis(200), false).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_loses_power_before_a_checkpoint_shows_the_same_uids_alone() {
    kill_the_survivor(Duration::from_millis(700), true).await;
}

#[tokio::test(start_paused = true)]
async fn the_fork_point_is_flushed_before_the_island_begins() {
    kill_the_survivor(AFTER * 2, true).await;
}
