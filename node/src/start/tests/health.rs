//! What the status says about a node's disk, clock and certificate.

use admin::Node as _;
use core_types::{Clock, Incarnation, NodeId, SiteId, UnixMillis};
use platform::ManualClock;
use state::{DirectoryOp, MachineKind};

use super::*;

async fn messages(node: &Node, code: &str) -> Vec<String> {
    let checks = node.backend.status().await.unwrap().checks.into_iter();
    checks
        .filter(|check| check.code == code)
        .map(|check| check.message)
        .collect()
}

/// Waits until the node reports the code with a message that contains `text`.
async fn reports(node: &Node, code: &str, text: &str) {
    let reported = async {
        while !messages(node, code).await.iter().any(|message| message.contains(text)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    if timeout(TIMEOUT, reported).await.is_err() {
        panic!(
            "no {code} with {text:?}: {:?}",
            node.backend.status().await.unwrap().checks
        );
    }
}

async fn founder(disk: &FaultyDisk, engine: &Arc<MemoryEngine>) -> Node {
    found(disk);
    Node::start_on(alone(), environment(disk, engine)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_that_cannot_be_filed_is_reported_until_it_is() {
    let disk = FaultyDisk::new();
    let node = founder(&disk, &Arc::default()).await;
    let rule = disk.add_rule(FaultRule::always(Fault::Eio).under("tmp/").on(&[CallClass::Write]));
    let blobs = node.store().blobs().clone();
    let mut writer = blobs.writer();
    writer.write(b"Subject: s\r\n\r\nbody\r\n").await.unwrap();
    blobs.put(&writer.finish().await.unwrap()).await.unwrap();
    reports(&node, "BLOBS_NOT_FILED", "1 messages").await;
    disk.remove_rule(rule);
    while blobs.flush().await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(messages(&node, "BLOBS_NOT_FILED").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_not_reported_as_unopened_once_it_is_open() {
    let (disk, engine) = (FaultyDisk::new(), Arc::default());
    founder(&disk, &engine).await.stop().await;
    let rule = disk.add_rule(FaultRule::always(Fault::Eio).under("snapshots/1-1.repair"));
    let node = Node::start_on(alone(), environment(&disk, &engine)).await.unwrap();
    reports(&node, "REPLICA_NOT_OPENED", "group 1").await;
    // The task that follows the directory tries once more, and then only after ten seconds.
    tokio::time::sleep(Duration::from_millis(500)).await;
    disk.remove_rule(rule);
    let groups = node.groups();
    groups
        .open_group(GroupId(1), Incarnation(1), MachineKind::Mailbox)
        .await
        .unwrap();
    assert_eq!(messages(&node, "REPLICA_NOT_OPENED").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overdue_scrub_and_an_expiring_node_certificate_are_reported() {
    let (disk, clock) = (FaultyDisk::new(), Arc::new(ManualClock::new(SystemClock.now())));
    found(&disk);
    let environment = Environment {
        clock: Arc::<ManualClock>::clone(&clock),
        ..environment(&disk, &Arc::default())
    };
    let node = Node::start_on(alone(), environment).await.unwrap();
    while !disk.paths().iter().any(|path| path == "scrub") {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    clock.advance(13 * DAY);
    assert_eq!(messages(&node, "SCRUB_OVERDUE").await, [""; 0]);
    clock.advance(2 * DAY);
    reports(&node, "SCRUB_OVERDUE", "15 days").await;
    assert_eq!(messages(&node, "NODE_CERTIFICATE_ENDS").await, [""; 0]);
    clock.advance((20 * 365 - 15 - 100) * DAY);
    reports(&node, "NODE_CERTIFICATE_ENDS", "expires in 100 days").await;
    clock.advance(110 * DAY);
    reports(&node, "NODE_CERTIFICATE_ENDS", "expired 10 days ago").await;
}

const DAY: u64 = 24 * 3600 * 1000;
