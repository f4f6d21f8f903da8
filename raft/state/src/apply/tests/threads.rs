//! Threads through levels, merges, recoveries and account moves. A message's own thread and key are its number.

use core_types::feature_level::STORED_THREADS;

use super::records_merge::{Island, command_of};
use super::recovery::{group, hand_in, merge, recovered};
use super::*;
use crate::keys::Space;
use crate::threads::{self, Backfill, Links};

fn links(number: u8, parents: &[u8]) -> Links {
    Links {
        thread: number.into(),
        keys: [&[number], parents].concat().into_iter().map(u64::from).collect(),
    }
}

fn with_structure(number: u8, structure: Vec<u8>) -> MailboxOp {
    let MailboxOp::Deliver(mut delivery) = delivery(number, INBOX) else {
        panic!()
    };
    delivery.message.structure = structure;
    MailboxOp::Deliver(delivery)
}

fn reply(number: u8, parents: &[u8]) -> MailboxOp {
    with_structure(number, links(number, parents).before(b"structure"))
}

impl Group {
    fn threads<const N: usize>(&self, numbers: [u8; N]) -> [u64; N] {
        numbers.map(|number| {
            let joined = self.reader().joined_thread(ANN, EmailId([number; 16]));
            joined.unwrap().unwrap_or_else(|| number.into())
        })
    }

    fn row_count(&self, space: Space) -> usize {
        store::keys(&self.engine, &space.range(&[]), usize::MAX).unwrap().len()
    }
}

#[test]
fn the_bytes_before_a_structure_never_change() {
    let bytes = threads::with_kept(9, &links(1, &[2]).before(b"s"));
    let numbers = |first: u8| [first, 0, 0, 0, 0, 0, 0, 0];
    let expected = [
        &[0x81],
        &numbers(9)[..],
        &[0x80, 3],
        &[1, 1, 2].map(numbers).concat(),
        b"s",
    ]
    .concat();
    assert_eq!(bytes, expected);
    let mut cut = bytes.clone();
    threads::drop_structure(&mut cut);
    assert_eq!(cut, bytes[..bytes.len() - 1]);
    assert_eq!(Links::split(&bytes[9..20]), None);
}

#[test]
fn mail_from_before_the_level_keeps_its_threads_and_is_joined_after_the_backfill() {
    let mut group = Group::with_ann().at_level(STORED_THREADS - 1);
    group.ask(reply(1, &[]));
    group.ask(reply(2, &[1]));
    assert_eq!(group.row_count(Space::ThreadLinks), 0);
    assert_eq!(threads::unlinked_accounts(&group.engine).unwrap(), []);
    let mut group = group.at_level(STORED_THREADS);
    assert_eq!(threads::unlinked_accounts(&group.engine).unwrap(), [ANN]);
    group.done(MailboxOp::LinkThreads(Backfill {
        account: ANN,
        links: vec![links(1, &[]), links(2, &[1])],
        is_last: true,
    }));
    let mut group = group.at_level(STORED_THREADS);
    assert_eq!(threads::unlinked_accounts(&group.engine).unwrap(), []);
    group.ask(reply(3, &[2]));
    assert_eq!(group.threads([1, 2, 3]), [1, 2, 2]);
}

#[test]
fn threads_survive_a_move_a_merge_and_a_recovery() {
    let mut first = Group::with_ann().at_level(STORED_THREADS);
    first.ask(reply(1, &[]));
    first.ask(reply(2, &[1]));
    let mut trunk = Group::new(MachineKind::Mailbox).at_level(STORED_THREADS);
    relocation::move_ann(&mut first, &mut trunk);
    let spaces = [Space::ThreadLinks, Space::JoinedThread, Space::JoinedBlob];
    assert_eq!(spaces.map(|space| first.row_count(space)), [0; 3]);

    let mut island = Island::of(&trunk, 3);
    island.ask(reply(3, &[2]));
    // The island lacks its parent, and shows it in a thread of its own.
    island.ask(reply(5, &[4]));
    trunk.ask(reply(4, &[2]));
    merge(&mut trunk, &island.part());
    trunk.ask(reply(6, &[3]));
    assert_eq!(trunk.threads([2, 3, 4, 5, 6]), [1, 1, 1, 5, 1]);

    let mut new = recovered(&trunk, 3, None);
    let late = command_of(1, &mut trunk, reply(7, &[5]));
    trunk.run(&late);
    hand_in(&mut new, &trunk);
    new.ask(reply(8, &[7]));
    assert_eq!(new.threads([2, 6, 7, 8]), [1, 1, 5, 5]);

    new.done(MailboxOp::RemoveAccount { account: ANN });
    assert_eq!(new.threads([2, 8]), [1, 5], "a removed account can be revived");
    new.prune_after(RETENTION + DELIVERY_MEMORY);
    assert_eq!(spaces.map(|space| new.row_count(space)), [0; 3]);
}

#[test]
fn a_kept_thread_wins_and_is_not_stored_with_the_structure() {
    let mut group = group().at_level(STORED_THREADS);
    group.ask(reply(1, &[]));
    for (number, kept) in [(2, 2), (3, 9)] {
        let structure = links(number, &[1]).before(b"structure");
        group.ask(with_structure(number, threads::with_kept(kept, &structure)));
        let stored = group.reader().structure_of_blob(BlobId::of(&[number]));
        assert_eq!(stored.unwrap(), Some(structure));
    }
    group.ask(reply(4, &[3]));
    assert_eq!(group.threads([2, 3, 4]), [2, 9, 9]);
    assert_eq!(group.row_count(Space::JoinedThread), 2);
}

#[test]
fn a_full_bucket_forgets_its_oldest_link() {
    let mut group = Group::with_ann().at_level(STORED_THREADS);
    for number in 1..=129 {
        group.ask(reply(number, &[]));
    }
    let relative = |key| group.reader().relative_thread(ANN, &[key]).unwrap();
    assert_eq!([1, 2, 129].map(relative), [None, Some(2), Some(129)]);
    assert_eq!(group.row_count(Space::ThreadLinks), 1);
}
