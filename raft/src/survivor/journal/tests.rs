//! Tests of the journal under crashes, full disks and corruption.

use platform::{CallClass, Effect, FaultRule, FaultyDisk, InlinePool};

use super::*;

fn header() -> Header {
    let island = IslandId {
        replica: core_types::NodeId(3),
        fork: 17,
        number: 1,
    };
    Header {
        group: GroupId(2),
        incarnation: Incarnation(1),
        island,
        slot: Slot(3),
    }
}

fn record(number: u8) -> Record {
    let row = Row {
        key: ByteBuf::from(vec![number; 40]),
        before: Some(None),
        after: Some(ByteBuf::from(vec![number; 700])),
    };
    Record { rows: vec![row] }
}

fn read(disk: &FaultyDisk) -> (Arc<Journal>, Vec<Record>) {
    let mut records = Vec::new();
    let opened = Journal::open(disk, Arc::new(InlinePool), &path(&header()), &mut |record| {
        records.push(record)
    });
    let (journal, found) = opened.unwrap().unwrap();
    assert_eq!(found, header());
    (Arc::new(journal), records)
}

#[test]
fn an_incomplete_journal_is_removed_at_the_next_start() {
    let disk = FaultyDisk::new();
    disk.create_dir_all(DIRECTORY).unwrap();
    let whole = path(&header());
    for name in [&whole, &format!("{whole}{INCOMPLETE}")] {
        disk.open(name, OpenMode::CreateNew).unwrap();
    }
    remove_incomplete(&disk, GroupId(3), Incarnation(1)).unwrap();
    assert_eq!(disk.list(DIRECTORY).unwrap().len(), 2, "another group's");
    remove_incomplete(&disk, GroupId(2), Incarnation(1)).unwrap();
    assert_eq!(disk.list(DIRECTORY).unwrap().len(), 1);
    assert_eq!(oldest(&disk, GroupId(2), Incarnation(1)).unwrap().unwrap().0, whole);
}

#[tokio::test]
async fn durable_records_survive_any_crash_and_the_rest_is_a_prefix() {
    for seed in 0..60 {
        let disk = FaultyDisk::new();
        let mut journal = Arc::new(Journal::create(&disk, Arc::new(InlinePool), &header(), &[]).unwrap());
        let (mut written, mut durable_count) = (0_u8, 0);
        for round in 0..4 {
            for _ in 0..(seed + round) % 5 {
                written += 1;
                let count = journal.append(&record(written)).unwrap();
                if (seed + u64::from(written)) % 3 > 0 {
                    journal.wait(count).await.unwrap();
                    durable_count = written;
                }
            }
            drop(journal);
            disk.crash(seed * 10 + round);
            let (opened, records) = read(&disk);
            assert!(records.len() >= usize::from(durable_count), "seed {seed}");
            assert!(
                (1..).zip(&records).all(|(number, found)| *found == record(number)),
                "seed {seed}"
            );
            (journal, written) = (opened, u8::try_from(records.len()).unwrap());
            durable_count = written;
        }
    }
}

#[tokio::test]
async fn a_full_disk_is_retried_and_a_failed_sync_is_final() {
    let disk = FaultyDisk::new();
    let journal = Journal::create(&disk, Arc::new(InlinePool), &header(), &[]).unwrap();
    let fail_once = |effect, class| {
        disk.add_rule(FaultRule {
            path_prefix: DIRECTORY.to_owned(),
            classes: vec![class],
            times: Some(1),
            ..FaultRule::always(effect)
        });
    };
    fail_once(Effect::Full, CallClass::Write);
    let first = journal.append(&record(1)).unwrap();
    assert_eq!(journal.wait(first).await.unwrap_err().kind, DiskErrorKind::Full);
    let second = journal.append(&record(2)).unwrap();
    journal.wait(second).await.unwrap();
    journal.wait(first).await.unwrap();
    fail_once(Effect::Eio, CallClass::Sync);
    for number in 3..5 {
        let count = journal.append(&record(number)).unwrap();
        assert_eq!(journal.wait(count).await.unwrap_err().kind, DiskErrorKind::SyncFailed);
    }
    drop(journal);
    assert_eq!(read(&disk).1[..2], [record(1), record(2)]);
}

#[tokio::test]
async fn pending_records_share_a_sync() {
    let disk = FaultyDisk::new();
    let journal = Arc::new(Journal::create(&disk, Arc::new(InlinePool), &header(), &[]).unwrap());
    let mut last = 0;
    for number in 1..=50 {
        last = journal.append(&record(number)).unwrap();
    }
    let writer = journal.writer.lock().await;
    let waiters: Vec<_> = (1..=last).map(|count| journal.wait(count)).collect();
    drop(writer);
    futures_util::future::try_join_all(waiters).await.unwrap();
    assert!(journal.pending.lock().payloads.is_empty());
    drop(journal);
    assert_eq!(read(&disk).1.len(), 50);
}

#[tokio::test]
async fn a_journal_with_a_corrupt_header_is_quarantined_and_its_number_is_not_reused() {
    let disk = FaultyDisk::new();
    let journal = Journal::create(&disk, Arc::new(InlinePool), &header(), &[]).unwrap();
    let count = journal.append(&record(1)).unwrap();
    journal.wait(count).await.unwrap();
    drop(journal);
    let path = path(&header());
    duplicate::remove(&disk, &path).unwrap();
    disk.open(&path, OpenMode::Write)
        .unwrap()
        .write_at(40, &[0xff])
        .unwrap();
    assert!(
        Journal::open(&disk, Arc::new(InlinePool), &path, &mut drop)
            .unwrap()
            .is_none()
    );
    quarantine(&disk, &path).unwrap();
    assert_eq!(oldest(&disk, GroupId(2), Incarnation(1)).unwrap(), None);
    assert_eq!(next_number(&disk, GroupId(2), Incarnation(1), 17).unwrap(), 2);
    let begun = disk.open(&path, OpenMode::CreateNew).unwrap();
    begun.write_at(0, &[0; 20]).unwrap();
    quarantine(&disk, &path).unwrap();
    assert_eq!(disk.list(DIRECTORY).unwrap().len(), 1);
}

#[tokio::test]
async fn without_a_twin_a_corrupt_record_ends_the_journal() {
    let disk = FaultyDisk::new();
    let journal = Arc::new(Journal::create(&disk, Arc::new(InlinePool), &header(), &[]).unwrap());
    for number in 1..=5 {
        let count = journal.append(&record(number)).unwrap();
        journal.wait(count).await.unwrap();
    }
    let (path, end) = (journal.path.clone(), journal.writer.lock().await.end);
    drop(journal);
    duplicate::remove(&disk, &path).unwrap();
    let file = disk.open(&path, OpenMode::Write).unwrap();
    let at = end - 2 * (end / 6) - 100;
    let mut byte = [0];
    file.read_exact_at(at, &mut byte).unwrap();
    file.write_at(at, &[byte[0] ^ 1]).unwrap();
    let (journal, records) = read(&disk);
    assert!(records.len() < 5 && records.iter().zip(1..).all(|(found, number)| *found == record(number)));
    let count = journal.append(&record(9)).unwrap();
    journal.wait(count).await.unwrap();
    drop(journal);
    assert_eq!(read(&disk).1.last(), Some(&record(9)));
}

/// Writes a journal of two initial and three appended records, and returns its length.
async fn journal_of_five(disk: &FaultyDisk) -> u64 {
    let journal = Journal::create(disk, Arc::new(InlinePool), &header(), &[record(1), record(2)]).unwrap();
    for number in 3..=5 {
        let count = journal.append(&record(number)).unwrap();
        journal.wait(count).await.unwrap();
    }
    journal.durable.borrow().end
}

fn flip(disk: &FaultyDisk, path: &str, at: u64) {
    let file = disk.open(path, OpenMode::Write).unwrap();
    let mut byte = [0];
    file.read_exact_at(at, &mut byte).unwrap();
    file.write_at(at, &[byte[0] ^ 1]).unwrap();
}

#[tokio::test]
async fn corruption_in_a_journal_or_its_twin_is_repaired_from_the_other() {
    let (disk, path) = (FaultyDisk::new(), path(&header()));
    let all: Vec<Record> = (1..=5).map(record).collect();
    for at in (0..journal_of_five(&disk).await).step_by(17) {
        for name in [&path, &duplicate::path_of(&path).unwrap()] {
            flip(&disk, name, at);
            assert_eq!(read(&disk).1, all, "a bit at {at} of {name}");
            disk.open(name, OpenMode::Write).unwrap().set_len(at).unwrap();
            assert_eq!(read(&disk).1, all, "{name} cut at {at}");
        }
    }
}

#[tokio::test]
async fn corruption_in_both_copies_is_an_error_and_changes_nothing() {
    let (disk, path) = (FaultyDisk::new(), path(&header()));
    let length = journal_of_five(&disk).await;
    let twin = duplicate::path_of(&path).unwrap();
    flip(&disk, &path, length / 2);
    flip(&disk, &twin, length / 2);
    let refused = Journal::open(&disk, Arc::new(InlinePool), &path, &mut drop)
        .err()
        .unwrap();
    assert!(refused.to_string().contains(&twin), "{refused}");
    assert_eq!(disk.open(&path, OpenMode::Read).unwrap().len().unwrap(), length);
}

#[tokio::test]
async fn opening_syncs_the_records_of_a_killed_process() {
    for seed in 0..20 {
        let disk = FaultyDisk::new();
        let journal = Journal::create(&disk, Arc::new(InlinePool), &header(), &[]).unwrap();
        let writer = journal.writer.lock().await;
        let (bytes, _) = framed(writer.last, &[encoded("", &record(1)).unwrap()]);
        writer.file.write_at(writer.end, &bytes).unwrap();
        assert_eq!(read(&disk).1, [record(1)]);
        disk.crash(seed);
        assert_eq!(read(&disk).1, [record(1)], "seed {seed}");
    }
}

#[tokio::test]
async fn a_merged_journal_has_no_twin() {
    let disk = FaultyDisk::new();
    journal_of_five(&disk).await;
    retire(&disk, &path(&header())).unwrap();
    assert_eq!(disk.list(DIRECTORY).unwrap().len(), 1);
}

#[tokio::test]
async fn the_twin_restores_a_missing_journal_and_repairs_an_open_one() {
    let (disk, path) = (FaultyDisk::new(), path(&header()));
    let length = journal_of_five(&disk).await;
    disk.remove(&path).unwrap();
    restore_missing(&disk, GroupId(2), Incarnation(1)).unwrap();
    let (journal, records) = read(&disk);
    assert_eq!(records.len(), 5);
    flip(&disk, &path, length / 2);
    let first = journal.replay(Replay::default(), 1).await.unwrap();
    let all = journal.replay(first, 4).await.unwrap();
    assert_eq!(all.changes.to_batch().unwrap().len(), 4);
}
