//! Segments in the files of earlier ones.

use futures_util::FutureExt;

use super::blobs::{deliver, filled, release};
use super::*;

const SECRET: &[u8] = b"purged subject line ";

fn recycling(disk: &FaultyDisk) -> SharedLog {
    let log = open(disk);
    log.allow_recycling();
    submit(&log, key(1), vec![Record::Created]).unwrap();
    log
}

/// Appends an entry of about 1 kB, and purges all but the last four.
fn push(log: &SharedLog, index: u64, text: &[u8]) -> bool {
    let mut records = vec![append(1, index, &text.repeat(1000 / text.len()))];
    let upto = index.checked_sub(4).map(|index| LogMark { term: 1, index });
    records.extend(upto.map(|upto| Record::Purge { upto }));
    submit(log, key(1), records).is_ok()
}

fn contents(disk: &FaultyDisk, path: &str) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).unwrap();
    let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

fn is_recycled(disk: &FaultyDisk) -> bool {
    let header = record::SegmentHeader::decode(&contents(disk, &newest(disk)));
    header.unwrap().unwrap().is_recycled
}

fn new_files(disk: &FaultyDisk) -> usize {
    let is_new = |call: &DiskCall| matches!(call, DiskCall::Create(path) if path.ends_with("next.tmp"));
    disk.trace().into_iter().filter(is_new).count()
}

#[test]
fn deleted_segments_are_reused_once_that_is_allowed() {
    for is_allowed in [false, true] {
        let disk = FaultyDisk::new();
        let log = open(&disk);
        if is_allowed {
            log.allow_recycling();
        }
        submit(&log, key(1), vec![Record::Created]).unwrap();
        assert!((0..40).all(|index| push(&log, index, b"old")));
        disk.start_trace();
        assert!((40..100).all(|index| push(&log, index, b"new")));
        assert_eq!(new_files(&disk) == 0, is_allowed);
        drop(log);
        let log = open(&disk);
        assert_eq!((indexes(&log, key(1)), log.damages()), (vec![96, 97, 98, 99], vec![]));
    }
}

#[test]
fn shrunk_segments_are_reused() {
    let disk = FaultyDisk::new();
    let (log, sink) = filled(&disk, 0);
    log.allow_recycling();
    for number in 0..60 {
        if number == 20 {
            disk.start_trace();
        }
        assert!(deliver(&log, number));
        sink.file_below(number);
        release(&log);
    }
    assert_eq!(new_files(&disk), 0);
    disk.crash_strictly();
    assert!(indexes(&open(&disk), key(1)).into_iter().eq(0..60));
}

#[test]
fn a_file_is_not_overwritten_while_it_is_read() {
    let disk = FaultyDisk::new();
    let (log, sink) = filled(&disk, 1);
    log.allow_recycling();
    let being_read = sink.adopted.lock()[0].clone();
    for number in 1..60 {
        assert!(deliver(&log, number));
        sink.file_below(number);
        release(&log);
    }
    assert!(is_recycled(&disk));
    *sink.adopted.lock() = vec![being_read];
    assert_eq!(sink.numbers(), [0]);
}

#[test]
fn no_crash_loses_an_entry_or_looks_like_damage() {
    for seed in 0..8 {
        for calls in 0..70 {
            let disk = FaultyDisk::new();
            let log = recycling(&disk);
            assert!((0..30).all(|index| push(&log, index, b"old")) && is_recycled(&disk));
            disk.power_off_after(calls);
            let acknowledged = (30..50).take_while(|index| push(&log, *index, b"new")).last();
            disk.crash(seed);
            let log = open(&disk);
            let last = indexes(&log, key(1)).pop().unwrap();
            assert!(last >= acknowledged.unwrap_or(29), "seed {seed}, {calls} calls");
            assert!(push(&log, last + 1, b"after"));
            disk.crash(seed);
            let log = open(&disk);
            assert_eq!((indexes(&log, key(1)).pop(), log.damages()), (Some(last + 1), vec![]));
        }
    }
}

#[test]
fn damage_to_the_last_entry_of_a_recycled_segment_is_found() {
    let disk = FaultyDisk::new();
    let log = recycling(&disk);
    assert!((0..32).all(|index| push(&log, index, b"old")) && is_recycled(&disk));
    let (path, offset) = log.place_of(key(1), 31);
    drop(log);
    let file = disk.open(&path, OpenMode::Write).unwrap();
    file.write_at(offset + 100, b"!").unwrap();
    assert!(open(&disk).state(key(1)).unwrap().damage.is_some());
}

#[test]
fn purged_entries_stay_in_no_file() {
    for (count, restarts) in (30..38).flat_map(|count| [(count, false), (count, true)]) {
        let disk = FaultyDisk::new();
        let mut log = recycling(&disk);
        assert!((0..count).all(|index| push(&log, index, SECRET)));
        let segment = log.begin_segment().now_or_never().unwrap().unwrap();
        if restarts {
            drop(log);
            log = open(&disk);
            log.allow_recycling();
        }
        assert!((count..count + 5).all(|index| push(&log, index, b"new")));
        assert_eq!(log.groups_before(segment), None);
        for path in disk.paths() {
            let has_secret = contents(&disk, &path)
                .windows(SECRET.len())
                .any(|bytes| bytes == SECRET);
            assert!(!has_secret, "{path} after {count} entries");
        }
    }
}
