//! A disk that forgets lets a quorum go on without acknowledged mail, which a node that was down still has.

use state::{FEATURE_LEVEL, GroupOp, Op};
use tokio::time::sleep;

use super::*;
use crate::config::RepairError;
use crate::divergence::DIVERGED;
use crate::images::Condition;
use crate::log::GroupKey;

const SECOND: Duration = Duration::from_secs(1);
const KEY: GroupKey = GroupKey {
    group: MAIL,
    incarnation: LIFE,
};

/// How the two histories come about.
#[derive(Clone, Copy, Debug)]
struct Fork {
    /// The messages that nodes 1 and 2 acknowledge after the image of node 1.
    lost: u8,
    /// The messages that nodes 1 and 3 acknowledge after its restore.
    later: u8,
    /// Nodes 1 and 2 restart after the image, so that both sides elect leaders in the same terms.
    has_election: bool,
    /// The changes that they acknowledge before that restart, so that the term begins at another index on each side.
    early: u8,
    /// The trunk purges its log before node 2 returns.
    is_purged: bool,
}

impl Fork {
    fn all() -> impl Iterator<Item = Self> {
        let sizes = [(1, 0), (1, 3), (3, 1), (3, 3)].into_iter();
        let switches = [
            (false, 0, false),
            (false, 0, true),
            (true, 0, false),
            (true, 0, true),
            (true, 6, false),
        ];
        sizes.flat_map(move |(lost, later)| {
            switches.map(|(has_election, early, is_purged)| Self {
                lost,
                later,
                has_election,
                early,
                is_purged,
            })
        })
    }

    fn numbers(self) -> BTreeSet<u8> {
        let ranges = [1..2, 10..10 + self.lost, 20..20 + self.later, 30..30 + self.early];
        ranges.into_iter().flatten().collect()
    }

    fn settings(self) -> Vec<String> {
        let early = (30..30 + self.early).map(|number| format!("early {number}"));
        early.chain(["lost", "later"].map(str::to_owned)).collect()
    }

    /// Runs both histories. Node 2 is still down.
    async fn run(self) -> Site {
        let mut site = Site::start().await;
        site.settings.send_modify(|settings| settings.after = None);
        for group in [GROUP, MAIL] {
            let raise = site.command(1, Op::Group(GroupOp::FeatureLevel { level: FEATURE_LEVEL }));
            site.cluster.running[&1]
                .propose_by(group, &raise, TIMEOUT)
                .await
                .unwrap();
        }
        site.deliver(1, 1).await.unwrap();
        sleep(SECOND).await;
        site.crash(3).await;
        sleep(SECOND).await;

        let disk = site.cluster.machines[&1].disk.clone();
        let image = disk.image();
        for number in 30..30 + self.early {
            site.cluster.set(2, &format!("early {number}"), "1").await.unwrap();
            site.deliver(2, number).await.unwrap();
        }
        if self.has_election {
            for node in [1, 2] {
                site.crash(node).await;
                site.boot(node).await;
            }
        }
        site.cluster.set(2, "lost", "1").await.unwrap();
        for number in 10..10 + self.lost {
            site.deliver(2, number).await.unwrap();
        }
        // The power fails right after the last acknowledgement.
        site.crash(2).await;
        site.crash(1).await;

        // A request that node 2 has sent before its crash would tell node 1 of the rollback.
        sleep(TIMEOUT).await;
        disk.restore(&image);
        site.boot(1).await;
        site.boot(3).await;
        site.cluster.set(3, "later", "1").await.unwrap();
        for number in 20..20 + self.later {
            site.deliver(3, number).await.unwrap();
        }
        site.seen(3).await;
        if self.is_purged {
            site.purge_mail_logs().await;
        }
        site
    }
}

impl Site {
    /// Purges so far that a node which returns needs a snapshot.
    async fn purge_mail_logs(&mut self) {
        for index in 2..12 {
            let replica = NodeId(3);
            self.done(3, Op::Group(GroupOp::CaughtUp { replica, index })).await;
        }
        for _ in 0..3 {
            sleep(SECOND).await;
            for groups in self.cluster.running.values() {
                groups.group(MAIL).unwrap().release_log().await;
            }
        }
    }

    async fn condition(&self, node: u64, group: GroupId) -> Condition {
        let summaries = self.cluster.running[&node].summaries().await;
        let summary = summaries.iter().find(|summary| summary.key.group == group);
        summary.unwrap().condition
    }

    /// What the nodes do about a diverged replica: node 3 recovers both groups, and the others are merged.
    async fn recover_diverged(&mut self) {
        for group in [GROUP, MAIL] {
            let key = GroupKey { group, ..KEY };
            for node in [1, 2] {
                self.cluster.running[&node].close_for_rollback(key).await.unwrap();
            }
            self.faces[&3].recover_rolled_back(key).await.unwrap();
        }
        sleep(SECOND).await;

        // Node 3 comes first, because it may be closed too.
        for node in [3, 1, 2] {
            let groups = self.cluster.running[&node].clone();
            for failed in groups.failed_replicas() {
                groups.repair_group(&failed, &[NodeId(3)]).await.unwrap();
            }
            sleep(SECOND).await;
        }
        self.add(&[1, 2]).await;
        self.until_following(&[1, 2]).await;
        for node in 1..=3 {
            self.hand_in(node).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_sound_node_has_committed_is_merged_however_the_histories_differ() {
    for fork in Fork::all() {
        let mut site = fork.run().await;
        site.boot(2).await;
        sleep(5 * SECOND).await;

        // Node 2 may have the higher term and win an election. The others have then diverged from it.
        let mut conditions = Vec::new();
        for node in 1..=3 {
            conditions.push(site.condition(node, MAIL).await);
        }
        if conditions.contains(&Condition::Diverged) {
            site.recover_diverged().await;
            for name in fork.settings() {
                assert!(site.cluster.shown(3, &name).await.is_some(), "{name}, {fork:?}");
            }
        }
        assert_eq!(site.numbers(3).await, fork.numbers(), "{conditions:?}, {fork:?}");

        let mut later_uids = site.seen(3).await.into_keys().skip(1);
        let are_reused = fork.later > 0 && later_uids.any(|uid| uid < Uid(1 << 22));
        assert!(!are_reused, "{fork:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_replica_is_not_reset_while_it_has_changes_that_the_leader_lacks() {
    for fork in Fork::all().filter(|fork| !fork.is_purged) {
        let mut site = fork.run().await;

        // Node 2 fills its index, and fails for another reason before it meets the others.
        site.cluster
            .net
            .cut
            .lock()
            .extend([1, 3].map(|other| (NodeId(other), NodeId(2))));
        site.boot(2).await;
        let groups = site.cluster.running[&2].clone();
        groups.fence("a corrupt index", 9).await.unwrap();
        site.cluster.net.heal();

        let failed = groups.failed_replicas().pop().unwrap();
        for _ in 0..2 {
            let repaired = groups.repair_group(&failed, &[NodeId(1), NodeId(3)]).await;
            assert!(matches!(repaired, Err(RepairError::Diverged(MAIL))), "{repaired:?}");
        }
        let mark = snapshot::marked(&*site.cluster.machines[&2].disk, MAIL, LIFE).unwrap();
        assert_eq!(mark.as_deref(), Some(DIVERGED), "{fork:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_replica_is_compared_without_its_index_and_beyond_a_corrupt_entry() {
    for has_corrupt_entry in [false, true] {
        let fork = Fork::all().find(|fork| (fork.lost, fork.later) == (3, 3)).unwrap();
        let mut site = fork.run().await;
        let disk = site.cluster.machines[&2].disk.clone();
        snapshot::mark(&*disk, MAIL, LIFE, "a test").unwrap();

        let groups = site.cluster.boot_without_group(2);
        if has_corrupt_entry {
            let log = site.cluster.log(2);
            let first_lost = log.state(KEY).unwrap().committed.unwrap().index - 2;
            let (path, offset) = log.place_of(KEY, first_lost);
            disk.flip_bit(&path, offset + 42, 3);
            log.forget_cached();
        }
        let failed = FailedReplica {
            group: MAIL,
            incarnation: LIFE,
            kind: MachineKind::Mailbox,
            reason: "a test".to_owned(),
        };
        let repaired = groups.repair_group(&failed, &[NodeId(1), NodeId(3)]).await;
        assert!(matches!(repaired, Err(RepairError::Diverged(MAIL))), "{repaired:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_only_away_has_not_diverged() {
    let mut site = Site::start().await;
    site.done(1, Op::Group(GroupOp::FeatureLevel { level: FEATURE_LEVEL }))
        .await;
    for (number, away) in [(1, 1), (2, 2), (3, 1), (4, 2)] {
        site.crash(away).await;
        site.deliver(3, number).await.unwrap();
        if number > 2 {
            site.purge_mail_logs().await;
        }
        site.boot(away).await;
        sleep(5 * SECOND).await;
        site.check(1..=number).await;
    }
}
