//! Real groups whose learners stand at another site, behind the relay tree.

use tokio::time::{Instant, sleep};

use super::*;
use crate::frame::Request;

const SECOND: Duration = Duration::from_secs(1);

/// Nodes 1 to 3 vote, the others follow from 30 ms away.
async fn two_sites(nodes: u64) -> Cluster {
    let cluster = Cluster::start_with(nodes, 3, |config| config.directory_timers = Timers::SITE).await;
    for node in 4..=nodes {
        cluster.net.abroad.lock().insert(NodeId(node));
        cluster.group(1).add_learner(NodeId(node)).await.unwrap();
    }
    cluster.settle().await;
    sleep(SECOND).await;
    cluster
}

/// Makes changes faster than answers come back; how many entries crossed.
async fn crossings(cluster: &mut Cluster, changes: u64) -> usize {
    cluster.net.crossed.lock().clear();
    for number in 0..changes {
        cluster.set(1, &format!("n{number}"), "1").await.unwrap();
        sleep(Duration::from_millis(number % 17)).await;
    }
    cluster.settle().await;
    let crossed = cluster.net.crossed.lock();
    crossed.iter().map(entries_in).sum()
}

#[tokio::test(start_paused = true)]
async fn entries_cross_once_though_nodes_and_leaders_come_and_go() {
    let mut cluster = two_sites(15).await;
    assert_eq!(crossings(&mut cluster, 40).await, 40);
    let requests = cluster.net.crossed.lock().len();
    assert!(requests < 40, "{requests}");
    // The relay, once its answers are back: what is under way would cross again.
    sleep(SECOND).await;
    cluster.crash(4).await;
    assert_eq!(crossings(&mut cluster, 20).await, 20);
    cluster.boot(4).await;
    assert_eq!(
        crossings(&mut cluster, 20).await,
        20,
        "it catches up from what the next one has"
    );
    let next = cluster.leader().await % 3 + 1;
    cluster.group(1).transfer_leader(NodeId(next)).await.unwrap();
    sleep(2 * SECOND).await;
    assert_eq!(crossings(&mut cluster, 20).await, 20);
    sleep(SECOND).await;
    assert!(cluster.group(next).status().lag.values().all(|lag| *lag == 0));
}

#[tokio::test(start_paused = true)]
async fn a_voter_abroad_is_in_no_bundle_and_a_learner_reads_as_soon() {
    let mut cluster = two_sites(7).await;
    cluster
        .group(1)
        .change_voters(&[1, 2, 3, 7].map(NodeId).into())
        .await
        .unwrap();
    sleep(SECOND).await;
    assert_eq!(crossings(&mut cluster, 10).await, 20);
    for request in cluster.net.crossed.lock().iter() {
        assert!(!matches!(request, Request::Bundle(bundle) if bundle.targets.contains(&NodeId(7))));
    }
    let mut times = Vec::new();
    for node in [7, 6] {
        sleep(SECOND).await;
        let (leader, command) = (
            cluster.group(cluster.leader().await),
            cluster.command("read", &node.to_string()),
        );
        // It is committed at home, and has only just left.
        tokio::spawn(async move { leader.propose(&command, TIMEOUT).await });
        let begun = Instant::now();
        cluster.group(node).read_barrier(TIMEOUT).await.unwrap();
        times.push(begun.elapsed());
        assert_eq!(cluster.shown(node, "read").await, Some(node.to_string()));
    }
    println!("a read barrier at a voter and at a learner: {times:?}");
    assert!(times[1] <= times[0] + Duration::from_millis(10), "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_lost_its_disk_is_found_out_and_no_other() {
    let mut cluster = two_sites(6).await;
    cluster.stop(5).await;
    cluster.machines.get_mut(&5).unwrap().disk = Arc::new(FaultyDisk::new());
    cluster.boot(5).await;
    cluster
        .until("it closes", |cluster| cluster.group(5).status().closed.is_some())
        .await;
    // The relay needs no replica.
    cluster.running[&4].close_group(GROUP).await;
    let index = cluster.set(1, "a", "1").await.unwrap().index;
    cluster.group(6).wait_applied(index, TIMEOUT).await.unwrap();
}
