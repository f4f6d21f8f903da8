//! Nodes that follow a group serve it through the survivor while there is no majority.

use std::collections::BTreeMap;

use core_types::{Flags, MessageGuid, Uid};
use state::command::{FlagChange, GroupOp};
use state::{Effect, MailboxOp, Outcome};
use tokio::time::Instant;

use super::survivors::{ANN, INBOX, MAIL, Site};
use super::*;
use consensus::{Consensus, ProposeError};

impl Site {
    /// Waits until a node serves the group through the survivor.
    pub(super) async fn until_served(&self, node: u64) {
        let begun = Instant::now();
        while self.faces[&node].alone(MAIL).is_none() {
            assert!(begun.elapsed() < Duration::from_secs(20));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    pub(super) async fn until_all_together(&self) {
        self.until_together().await;
        for face in self.faces.values() {
            let begun = Instant::now();
            while face.alone(MAIL).is_some() {
                assert!(begun.elapsed() < Duration::from_secs(20));
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }

    pub(super) async fn flag(&mut self, node: u64, number: u8) {
        let flagged = MailboxOp::StoreFlags {
            account: ANN,
            mailbox: INBOX,
            messages: vec![MessageGuid([number; 16])],
            change: FlagChange::Add,
            flags: Flags::system(Flags::FLAGGED),
            unchanged_since: None,
        };
        let done = self.ask(node, Op::Mailbox(flagged)).await;
        assert!(!matches!(done, Ok(Outcome::Refused(_)) | Err(_)), "{done:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_node_of_the_site_takes_and_shows_mail_while_one_voter_is_left() {
    let mut site = Site::start_of(5).await;
    for number in 1..4 {
        site.deliver(1, number).await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    site.crash(1).await;
    site.crash(2).await;
    for node in 3..=5 {
        site.until_served(node).await;
    }
    let mut effects = site.faces[&5].effects(MAIL).unwrap();
    let mut uids: BTreeMap<u8, Uid> = BTreeMap::new();
    for number in 4..16 {
        let node = 3 + u64::from(number) % 3;
        uids.insert(number, site.deliver_again(node, number).await);
        // Acknowledged anywhere, it is seen everywhere.
        for node in 3..=5 {
            assert_eq!(site.seen(node).await.get(&uids[&number]), Some(&number), "node {node}");
        }
    }
    site.flag(4, 2).await;
    let mut is_told = false;
    while let Ok(changes) = effects.try_recv() {
        is_told |= changes
            .iter()
            .any(|change| matches!(change, Effect::Mailbox { mailbox: INBOX, .. }));
    }
    assert!(is_told, "sessions at node 5 hear of what was done at others");
    let refused = site.ask(4, Op::Group(GroupOp::AssignSlot { replica: NodeId(9) })).await;
    assert!(matches!(refused, Err(ProposeError::Unavailable(_))), "{refused:?}");
    // The survivor has to have the bytes, whoever asks.
    let refused = site.deliver_held_by(4, 99, vec![NodeId(4), NodeId(5)]).await;
    assert!(
        matches!(refused, Err(ProposeError::NotEnoughCopies { .. })),
        "{refused:?}"
    );

    let before = site.seen(4).await;
    site.boot(1).await;
    site.boot(2).await;
    site.until_all_together().await;
    site.check(1..16).await;
    assert_eq!(site.seen(4).await, before, "nobody fetches anything again");
    site.deliver(4, 16).await.unwrap();
    site.check(1..17).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_was_behind_is_brought_to_where_the_survivor_went_on() {
    let mut site = Site::start_of(4).await;
    site.deliver(1, 1).await.unwrap();
    site.cluster.net.cut_off(4);
    for number in 2..8 {
        site.deliver(1, number).await.unwrap();
    }
    site.flag(1, 1).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    site.crash(1).await;
    site.crash(2).await;
    site.cluster.net.heal();
    site.until_served(4).await;
    assert_eq!(site.seen(4).await, site.seen(3).await);
    site.deliver_again(4, 8).await;
    assert_eq!(site.seen(4).await.len(), 8);
    // Started anew, it knows even less by itself.
    site.crash(4).await;
    site.boot(4).await;
    site.until_served(4).await;
    assert_eq!(site.seen(4).await, site.seen(3).await);
    site.boot(1).await;
    site.boot(2).await;
    site.until_all_together().await;
    site.check(1..9).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_heard_nothing_for_a_while_shows_nothing_old() {
    let mut site = Site::alone(5, 2..4).await;
    site.until_served(5).await;
    let hanging = |site: &Site, nodes: &[u64]| {
        *site.cluster.net.hanging.lock() = nodes.iter().copied().map(NodeId).collect();
    };
    hanging(&site, &[5]);
    for number in 4..7 {
        site.deliver_again(3, number).await;
    }
    // Nobody can say there that he sees everything.
    let asked = site.faces[&5].read_barrier(MAIL, Duration::from_secs(1)).await;
    assert!(asked.is_err(), "{asked:?}");
    hanging(&site, &[]);
    assert_eq!(site.seen(5).await.len(), 6);
    // The same of the other one, and then the survivor is lost: the longer copy is handed in.
    hanging(&site, &[4]);
    site.deliver_again(5, 7).await;
    site.crash(3).await;
    hanging(&site, &[]);
    site.boot(1).await;
    site.boot(2).await;
    site.until_seen(1, 7).await;
    site.until_all_together().await;
    site.check(1..8).await;
}

#[tokio::test(start_paused = true)]
async fn what_was_told_at_a_follower_counts_as_told_on_the_island() {
    for is_told in [false, true] {
        let mut site = Site::start_of(4).await;
        site.deliver(1, 1).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        site.crash(1).await;
        site.crash(2).await;
        site.until_served(4).await;
        site.deliver_again(3, 2).await;
        if is_told {
            assert_eq!(site.seen(4).await.len(), 2);
        }
        site.crash(3).await;
        site.crash(4).await;
        site.boot(1).await;
        site.boot(2).await;
        let uid = site.deliver_again(1, 3).await;
        site.boot(3).await;
        site.boot(4).await;
        site.until_all_together().await;
        site.check(1..4).await;
        // Who was at node 4 was told of a UID above that one.
        assert_eq!(site.seen(1).await.get(&uid) == Some(&3), !is_told);
    }
}

#[tokio::test(start_paused = true)]
async fn who_saw_a_message_vanish_with_the_survivor_gets_it_under_another_uid() {
    for comes_back in [false, true] {
        let mut site = Site::alone(4, 2..3).await;
        site.until_served(4).await;
        let told = site.seen(4).await;
        assert_eq!(told.len(), 2);
        site.crash(3).await;
        site.boot(1).await;
        site.boot(2).await;
        while site.faces[&4].alone(MAIL).is_some() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(site.seen(4).await.len(), 1);
        if comes_back {
            site.boot(3).await;
        }
        site.until_seen(4, 2).await;
        site.until_all_together().await;
        site.check(1..3).await;
        let now = site.seen(4).await;
        assert!(now.keys().max() > told.keys().max(), "{told:?} {now:?}");
    }
}
