//! Replicas that leave their group, and join it again.

use super::*;
use crate::Remains;
use crate::log::GroupKey;

const KEY: GroupKey = GroupKey {
    group: GROUP,
    incarnation: LIFE,
};
const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// Node 1 was a voter, and is a learner now.
async fn with_former_voter() -> Cluster {
    let mut cluster = Cluster::start(3, 3).await;
    cluster.set(1, "name", "value").await.unwrap();
    let leader = cluster.group(2);
    leader.transfer_leader(NodeId(2)).await.unwrap();
    let index = leader.membership().index;
    leader.change_voters_keeping(&OTHERS.into(), index).await.unwrap();
    cluster.settle().await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_retired_replica_keeps_only_its_vote_and_can_join_again() {
    let mut cluster = with_former_voter().await;
    let groups = cluster.running[&1].clone();
    groups.close_group(GROUP).await;
    groups.retire_group(KEY, &OTHERS).await.unwrap();
    assert_eq!(groups.remains(KEY).await.unwrap(), Remains::Tombstone);
    let removal = cluster.group(2).membership();
    assert!(removal.learners.is_empty());
    drop(groups);

    cluster.crash(1).await;
    cluster.boot(1).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(cluster.group(1).status().term, cluster.group(2).status().term);
    assert_eq!(cluster.group(1).inner.replica.behind(), Some(removal.index));
    cluster.group(2).add_learner(NodeId(1)).await.unwrap();
    cluster.settle().await;
    assert_eq!(cluster.shown(1, "name").await.as_deref(), Some("value"));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_while_the_replica_is_open_or_no_leader_removes_it() {
    let mut cluster = with_former_voter().await;
    let groups = cluster.running[&1].clone();
    groups.retire_group(KEY, &OTHERS).await.unwrap_err();
    groups.close_group(GROUP).await;
    cluster.stop(3).await;
    groups.retire_group(KEY, &OTHERS).await.unwrap_err();
    assert_eq!(groups.remains(KEY).await.unwrap(), Remains::Data);
    groups.open_group(GROUP, LIFE, MachineKind::Directory).await.unwrap();
    assert_eq!(cluster.shown(1, "name").await.as_deref(), Some("value"));
}
