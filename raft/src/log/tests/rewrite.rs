//! Copying a group's entries to the end of the log.

use super::*;

/// A log in which only entries 1 to 3 of group 1 keep the old segments.
fn pinned(disk: &FaultyDisk, entry_bytes: usize) -> SharedLog {
    let log = open(disk);
    let purge = |index| Record::Purge {
        upto: LogMark { term: 1, index },
    };
    for group in [1, 2] {
        submit(
            &log,
            key(group),
            vec![Record::Created, Record::Vote(Bytes::from_static(b"vote"))],
        )
        .unwrap();
    }
    for index in 0..4 {
        submit(
            &log,
            key(1),
            vec![append(1, index, &vec![index as u8 + 1; entry_bytes])],
        )
        .unwrap();
        for other in index * 5..index * 5 + 5 {
            submit(&log, key(2), vec![append(1, other, &[7; 1500]), purge(other)]).unwrap();
        }
    }
    submit(&log, key(1), vec![purge(0)]).unwrap();
    assert!(log.segment_count() > 3);
    log
}

#[test]
fn a_rewrite_frees_segments_and_a_crash_at_any_point_loses_nothing() {
    let content = |log: &SharedLog| {
        let state = log.state(key(1)).unwrap();
        (
            log.read(key(1), 0..u64::MAX, usize::MAX).unwrap(),
            state.vote,
            state.purged,
        )
    };
    for seed in 0..20 {
        for calls in 0.. {
            let disk = FaultyDisk::new();
            let log = pinned(&disk, 700);
            let before = content(&log);
            disk.power_off_after(calls);
            log.rewrite(key(1));
            let is_complete = !disk.is_powered_off();
            disk.crash(seed);
            let log = open(&disk);
            assert_eq!(content(&log), before, "seed {seed}, {calls} calls");
            log.rewrite(key(1));
            log.forget_cached();
            assert_eq!(content(&log), before);
            assert!(log.segment_count() <= 2, "seed {seed}, {calls} calls");
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn entries_that_do_not_fit_one_batch_stay_where_they_are() {
    let disk = FaultyDisk::new();
    let log = pinned(&disk, 1900);
    let place = log.place_of(key(1), 1);
    log.rewrite(key(1));
    assert_eq!(log.place_of(key(1), 1), place);
    drop(log);
    assert_eq!(indexes(&open(&disk), key(1)), [1, 2, 3]);
}

#[test]
fn a_rewrite_does_not_overtake_pending_writes() {
    let (disk, pool) = (FaultyDisk::new(), Arc::new(LatePool::default()));
    drop(pinned(&disk, 700));
    let log = SharedLog::open(Arc::new(disk.clone()), pool.clone(), &SeededEntropy::new(5), config()).unwrap();
    let place = log.place_of(key(1), 1);
    log.rewrite(key(1));
    log.submit(key(1), vec![Record::Truncate { from: 3 }], Box::new(drop));
    pool.run();
    assert_eq!(log.place_of(key(1), 1), place);
    disk.crash_strictly();
    assert_eq!(indexes(&open(&disk), key(1)), [1, 2]);
}

#[test]
fn a_rewrite_on_a_full_disk_does_not_fail_other_writes() {
    let (disk, pool) = (FaultyDisk::new(), Arc::new(LatePool::default()));
    drop(pinned(&disk, 700));
    let log = SharedLog::open(Arc::new(disk.clone()), pool.clone(), &SeededEntropy::new(5), config()).unwrap();
    disk.set_capacity(Some((log.segment_count() as u64 + 1) * SEGMENT - 1));
    for index in 20..60 {
        log.submit(key(2), vec![append(1, index, &[7; 600])], Box::new(drop));
        pool.run();
    }
    let (place, upto) = (log.place_of(key(1), 1), LogMark { term: 1, index: 60 });
    log.rewrite(key(1));
    log.submit(key(2), vec![Record::Purge { upto }], Box::new(drop));
    pool.run();
    assert_eq!(log.place_of(key(1), 1), place);
    assert_eq!(log.state(key(2)).unwrap().purged, Some(upto));
}
