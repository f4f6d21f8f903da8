//! Tests of journal replicas that are cut off at any point, or are sent bytes that do not continue them.

use std::sync::Arc;

use bytes::Bytes;
use core_types::{Incarnation, NodeId, Slot};
use platform::{FaultyDisk, InlinePool};
use serde_bytes::ByteBuf;
use state::island::IslandId;

use super::*;
use crate::survivor::journal::{Journal, Row};

fn header() -> Header {
    Header {
        group: GroupId(2),
        incarnation: Incarnation(1),
        island: IslandId {
            replica: NodeId(3),
            fork: 17,
            number: 1,
        },
        slot: Slot(3),
    }
}

/// A message whose blob has this number.
fn record(number: u8, size: usize) -> Record {
    let row = |key: Vec<u8>, before, size| Row {
        key: ByteBuf::from(key),
        before: Some(before),
        after: Some(ByteBuf::from(vec![number; size])),
    };
    let blob = [&[0x19][..], &[number; 32]].concat();
    let known = [&[0x19][..], &[0xFF; 32]].concat();
    Record {
        rows: vec![row(blob, None, 9), row(known, Some(ByteBuf::new()), size)],
    }
}

async fn journal(disk: &FaultyDisk, numbers: std::ops::Range<u8>) -> (Journal, u64) {
    let journal = Journal::create(disk, Arc::new(InlinePool), &header(), &[]).unwrap();
    for number in numbers {
        let count = journal.append(&record(number, usize::from(number) * 37)).unwrap();
        journal.wait(count).await.unwrap();
    }
    let end = journal.watch_durable().borrow().end;
    (journal, end)
}

fn copies(disk: &Arc<FaultyDisk>) -> JournalReplicas {
    JournalReplicas::new(Arc::clone(disk) as Arc<dyn Disk>, Arc::new(InlinePool))
}

#[tokio::test]
async fn a_replica_resumes_after_any_crash_and_stays_a_prefix_of_the_journal() {
    let source = FaultyDisk::new();
    let (journal, end) = journal(&source, 1..20).await;
    for seed in 0..40_u64 {
        let disk = Arc::new(FaultyDisk::new());
        let mut copy = copies(&disk);
        let (mut has, mut piece) = (0, 1);
        while has < end {
            piece = piece * 31 % 977 + seed;
            let upto = end.min(has + piece + 1);
            let bytes = Bytes::from(journal.read(has..upto).await.unwrap());
            let now = copy.append(&header(), has, bytes, upto == end).await.unwrap();
            assert_eq!(now, upto, "seed {seed}");
            if piece % 5 == 0 {
                disk.crash(seed + piece);
                copy = copies(&disk);
                has = copy.append(&header(), 0, Bytes::new(), false).await.unwrap();
                assert!(has <= now, "seed {seed}");
            } else {
                has = now;
            }
        }
        assert_eq!(copy.record_count(&header()).await.unwrap(), Some(19));
        let path = path(&header());
        let mut found = Vec::new();
        Journal::open(&*disk, Arc::new(InlinePool), &path, &mut |record| found.push(record)).unwrap();
        assert!(
            found
                .iter()
                .zip(1..)
                .all(|(found, number)| *found == record(number, usize::from(number) * 37))
        );
        // A replica is not removed before all of it is merged.
        copy.remove(&header(), 18).await.unwrap();
        assert_eq!(copy.record_count(&header()).await.unwrap(), Some(19));
        copy.remove(&header(), 19).await.unwrap();
        assert_eq!(copies(&disk).record_count(&header()).await.unwrap(), None);
    }
}

#[tokio::test]
async fn bytes_that_do_not_continue_the_replica_are_rejected() {
    let sources = [FaultyDisk::new(), FaultyDisk::new()];
    let (ours, end) = journal(&sources[0], 1..5).await;
    let (other, other_end) = journal(&sources[1], 2..9).await;
    let disk = Arc::new(FaultyDisk::new());
    let copy = copies(&disk);
    let bytes = |bytes: Vec<u8>| Bytes::from(bytes);
    let first = bytes(ours.read(0..end).await.unwrap());
    assert_eq!(copy.append(&header(), 0, first.clone(), true).await.unwrap(), end);
    // A gap, a repetition, another journal of the same name.
    let later = bytes(other.read(end..other_end).await.unwrap());
    for (offset, bytes) in [(end + 7, &first), (0, &first), (end, &later)] {
        let now = copy.append(&header(), offset, bytes.clone(), true).await.unwrap();
        assert_eq!((now, copy.record_count(&header()).await.unwrap()), (end, Some(4)));
    }
    let copy = copies(&disk);
    assert_eq!(copy.record_count(&header()).await.unwrap(), Some(4));
}

#[tokio::test]
async fn new_blobs_are_reported_until_they_are_acknowledged() {
    let source = FaultyDisk::new();
    let (journal, end) = journal(&source, 1..5).await;
    let copy = copies(&Arc::new(FaultyDisk::new()));
    let bytes = Bytes::from(journal.read(0..end).await.unwrap());
    copy.append(&header(), 0, bytes, true).await.unwrap();
    for _ in 0..2 {
        let batch = copy.blobs().await.unwrap();
        let blobs: Vec<u8> = batch
            .iter()
            .flat_map(|batch| &batch.blobs)
            .map(|blob| blob.0[0])
            .collect();
        assert_eq!(blobs, [1, 2, 3, 4]);
    }
    for batch in copy.blobs().await.unwrap() {
        copy.acknowledge_blobs(&batch).await.unwrap();
    }
    assert!(copy.blobs().await.unwrap().is_empty());
}
