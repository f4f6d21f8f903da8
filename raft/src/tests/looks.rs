//! Clients that change nodes around a merge, and go by the highest UID that they know.

use std::collections::BTreeSet;

use core_types::Uid;
use state::MailboxOp;
use tokio::time::Instant;

use super::survivors::{AFTER, ANN, INBOX, MAIL, Site};
use super::*;
use crate::frame::{self, Frame};
use consensus::{Consensus, Unavailable};

/// Fetches what lies above all that it has seen, and forgets what is gone.
#[derive(Default)]
pub(super) struct Program {
    highest: Uid,
    pub(super) has: BTreeSet<u8>,
}

impl Program {
    /// Looks at a node once.
    pub(super) async fn look(&mut self, site: &Site, node: u64) -> Result<(), Unavailable> {
        let face: Arc<dyn Consensus> = Arc::new(site.faces[&node].clone());
        face.account_read_barrier(MAIL, ANN, Duration::from_secs(14)).await?;
        let rows = face
            .query(MAIL, |view| {
                state::mailbox::Reader::new(view).messages(INBOX, Uid(0), usize::MAX)
            })
            .await
            .map_err(|error| Unavailable(MAIL, error.to_string()))?;
        self.has.retain(|has| rows.iter().any(|row| row.guid.0[0] == *has));
        for row in rows.iter().filter(|row| row.uid > self.highest) {
            self.has.insert(row.guid.0[0]);
        }
        self.highest = rows.last().map_or(self.highest, |row| row.uid.max(self.highest));
        Ok(())
    }

    /// Looks at one node after the other, as fast as they answer, until all is merged and a moment longer.
    pub(super) async fn roam(&mut self, site: &Site, nodes: &[u64]) {
        let mut together = None;
        while together.is_none_or(|together: Instant| together.elapsed() < Duration::from_secs(1)) {
            for node in nodes {
                let _ = self.look(site, *node).await;
            }
            if site.faces.values().all(|face| face.island_statuses().is_empty()) {
                together.get_or_insert_with(Instant::now);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_shown_by_a_survivor_is_shown_by_those_that_come_back() {
    let mut site = Site::start().await;
    site.deliver(1, 1).await.unwrap();
    site.crash(1).await;
    site.crash(2).await;
    site.deliver(3, 2).await.unwrap();
    let mut program = Program::default();
    program.look(&site, 3).await.unwrap();
    // The two that come back are a majority before the third hears of them.
    site.cluster.net.set_far(3, Duration::from_millis(300));
    site.boot(1).await;
    site.boot(2).await;
    program.roam(&site, &[1, 3, 2]).await;
    assert_eq!(program.has, [1, 2].into());
}

#[tokio::test(start_paused = true)]
async fn a_survivor_that_is_silent_is_not_waited_for_and_what_it_showed_gets_new_numbers() {
    let mut site = Site::start().await;
    site.deliver(1, 1).await.unwrap();
    site.cluster.net.cut_off(3);
    site.crash(1).await;
    site.crash(2).await;
    let told = site.deliver(3, 2).await.unwrap();
    let mut program = Program::default();
    program.look(&site, 3).await.unwrap();
    site.boot(1).await;
    site.boot(2).await;
    // Once there is a leader.
    site.deliver(1, 3).await.unwrap();
    let begun = Instant::now();
    program.look(&site, 1).await.unwrap();
    assert!(begun.elapsed() < Duration::from_secs(3), "{:?}", begun.elapsed());
    assert!(!program.has.contains(&2));
    site.cluster.net.heal();
    program.roam(&site, &[1, 2, 3]).await;
    assert_eq!(program.has, [1, 2, 3].into());
    assert!(
        site.seen(1)
            .await
            .iter()
            .any(|(uid, number)| (*uid > told) && *number == 2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_survivor_shows_nothing_older_than_others_do_while_it_is_merged() {
    for is_shown_there in [false, true] {
        let mut site = Site::start().await;
        site.deliver(1, 1).await.unwrap();
        site.cluster.net.cut_off(3);
        tokio::time::sleep(AFTER + Duration::from_secs(3)).await;
        let mut program = Program::default();
        site.deliver(1, 2).await.unwrap();
        program.look(&site, 1).await.unwrap();
        if is_shown_there {
            program.look(&site, 3).await.unwrap();
        }
        site.deliver(3, 3).await.unwrap();
        site.cluster.net.heal();
        site.cluster.net.set_far(3, Duration::from_millis(100));
        program.roam(&site, &[1, 3]).await;
        assert_eq!(program.has, [1, 2, 3].into(), "{is_shown_there}");
    }
}

#[tokio::test(start_paused = true)]
async fn who_only_looks_at_a_survivor_whose_copy_was_merged_misses_nothing() {
    let mut site = Site::alone(4, 2..3).await;
    let mut program = Program::default();
    program.look(&site, 3).await.unwrap();
    site.cluster.net.cut_off(3);
    site.boot(1).await;
    site.boot(2).await;
    site.cluster.net.cut_off(3);
    site.until_seen(1, 2).await;
    site.deliver_again(1, 3).await;
    program.look(&site, 1).await.unwrap();
    program.look(&site, 3).await.unwrap();
    site.cluster.net.heal();
    program.roam(&site, &[1]).await;
    assert_eq!(program.has, [1, 2, 3].into());
}

#[tokio::test(start_paused = true)]
async fn nobody_misses_anything_while_a_merge_does_not_end() {
    for is_changed_there in [false, true] {
        let mut site = Site::start().await;
        site.deliver(1, 1).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        site.cluster.net.cut_off(3);
        tokio::time::sleep(AFTER + Duration::from_secs(3)).await;
        let mut program = Program::default();
        if is_changed_there {
            site.deliver(3, 3).await.unwrap();
            program.look(&site, 3).await.unwrap();
        } else {
            site.enqueue(3, 1).await.unwrap();
        }
        *site.cluster.net.loses_answer.lock() = Some(|request| {
            let request = frame::decode::<Frame>(request).unwrap().request;
            let Some(command) = request.proposal() else {
                return false;
            };
            let op = command.decode().unwrap().op;
            matches!(
                op,
                Op::Mailbox(MailboxOp::MergeIsland { .. } | MailboxOp::MergeQueue { .. })
            )
        });
        site.cluster.net.heal();
        site.deliver_again(1, 2).await;
        let begun = Instant::now();
        while begun.elapsed() < 4 * AFTER {
            for node in [1, 3] {
                let _ = program.look(&site, node).await;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        *site.cluster.net.loses_answer.lock() = None;
        program.roam(&site, &[1]).await;
        assert_eq!(
            program.has,
            site.seen(1).await.into_values().collect(),
            "{is_changed_there}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_read_after_a_start_does_not_wait_for_a_voter_that_has_died_since() {
    let mut site = Site::start().await;
    site.deliver(1, 1).await.unwrap();
    tokio::time::sleep(Duration::from_secs(7)).await;
    site.crash(3).await;
    let (mut client, begun) = (Program::default(), Instant::now());
    client.look(&site, 2).await.unwrap();
    assert_eq!(client.has, [1].into());
    assert!(begun.elapsed() < Duration::from_millis(500), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn background_work_on_a_survivor_renumbers_nothing() {
    let mut site = Site::start().await;
    site.deliver(1, 1).await.unwrap();
    site.cluster.net.cut_off(3);
    site.crash(1).await;
    site.crash(2).await;
    site.deliver(3, 2).await.unwrap();
    let face: Arc<dyn Consensus> = Arc::new(site.faces[&3].clone());
    let rows = face.query_internally(MAIL, |view| {
        state::mailbox::Reader::new(view).messages(INBOX, Uid(0), usize::MAX)
    });
    assert_eq!(rows.await.unwrap().len(), 2);
    site.boot(1).await;
    site.boot(2).await;
    let uid = site.deliver(1, 3).await.unwrap();
    site.cluster.net.heal();
    site.until_together().await;
    assert_eq!(site.seen(1).await.get(&uid), Some(&3));
}
