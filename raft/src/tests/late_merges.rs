//! Changes that reach the trunk a second time, and reads of a mirror that lags.

use core_types::{MailboxGuid, MailboxName, MessageGuid, Uid};
use state::MailboxOp;
use state::mailbox::Reader;
use tokio::time::sleep;

use super::survivors::{AFTER, ANN, INBOX, MAIL, Site};
use super::*;
use consensus::Consensus;

const ARCHIVE: MailboxGuid = MailboxGuid([5; 16]);

impl Site {
    async fn archive(&mut self, node: u64, number: u8) {
        let create = MailboxOp::CreateMailbox {
            account: ANN,
            name: MailboxName::parse("Archive").unwrap(),
            guid: ARCHIVE,
            special_use: None,
        };
        let archive = MailboxOp::Move {
            account: ANN,
            from: INBOX,
            to: ARCHIVE,
            messages: vec![MessageGuid([number; 16])],
        };
        for op in [create, archive] {
            self.ask(node, Op::Mailbox(op)).await.unwrap();
        }
        assert_eq!(self.listed(node, ARCHIVE).await, [number]);
    }

    /// Without a read barrier.
    async fn listed(&self, node: u64, mailbox: MailboxGuid) -> Vec<u8> {
        let face: &dyn Consensus = &self.faces[&node];
        let rows = face
            .query(MAIL, |view| Reader::new(view).messages(mailbox, Uid(0), usize::MAX))
            .await;
        rows.unwrap().iter().map(|row| row.guid.0[0]).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_does_not_undo_a_move_made_after_the_first_merge() {
    let mut site = Site::alone(4, 2..4).await;
    site.until_served(4).await;
    site.crash(3).await;
    site.until_on_its_own(4).await;
    site.deliver_again(4, 4).await;
    site.crash(4).await;
    for node in [1, 2, 3] {
        site.boot(node).await;
    }
    site.until_together().await;
    site.archive(1, 2).await;
    site.boot(4).await;
    site.until_all_together().await;
    site.check([1, 3, 4]).await;
    assert_eq!(site.listed(1, ARCHIVE).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_late_node_of_an_ended_incarnation_does_not_undo_a_move() {
    let mut site = Site::start().await;
    sleep(Duration::from_secs(1)).await;
    site.cluster.net.cut_off(3);
    for number in [1, 2] {
        site.deliver_again(1, number).await;
    }
    sleep(2 * AFTER).await;
    site.recover().await;
    site.cluster.net.heal();
    site.add(&[1, 2]).await;
    site.until_following(&[1, 2]).await;
    site.hand_in(1).await;
    site.archive(3, 1).await;
    assert!(site.hand_in(2).await > 0);
    site.check([2]).await;
    assert_eq!(site.listed(3, ARCHIVE).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn mail_that_a_mirror_lacked_when_it_was_read_returns_under_a_new_uid() {
    let mut site = Site::start_of(4).await;
    site.allow_steps().await;
    site.cluster.net.abroad.lock().insert(NodeId(4));
    let mirrored = site.deliver_again(1, 1).await;
    site.until_seen(4, 1).await;
    site.cluster.net.cut_off(4);
    let mut highest = mirrored;
    for number in 2..7 {
        highest = site.deliver_again(1, number).await;
    }
    site.faces[&4].record_mirror_read(MAIL, ANN).await.unwrap();
    assert_eq!(site.listed(4, INBOX).await, [1]);
    site.crash(4).await;
    site.boot(4).await;
    site.cluster.net.heal();
    sleep(2 * AFTER).await;
    site.check(1..7).await;
    let seen = site.seen(1).await;
    assert_eq!(seen.range(..=highest).collect::<Vec<_>>(), [(&mirrored, &1)]);
    assert!(site.cluster.machines[&4].disk.list("mirror-reads").unwrap().is_empty());
}
