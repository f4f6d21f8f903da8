//! Piggybacked blobs: their sync, their replay, and the segments that hold them.

use consensus::piggyback::{Blob, LoggedBlob};
use core_types::BlobId;
use futures_util::FutureExt;

use super::*;

/// A blob store that files what a test tells it to.
#[derive(Default)]
pub(crate) struct Sink {
    pub(crate) adopted: Mutex<Vec<LoggedBlob>>,
    pub(crate) copied: Mutex<Vec<(NodeId, BlobId)>>,
    pub(crate) unconfirmed: Mutex<Vec<(NodeId, BlobId)>>,
    pub(crate) is_full: AtomicBool,
}

impl Sink {
    pub(crate) fn of(log: &SharedLog) -> Arc<Self> {
        let sink = Arc::new(Self::default());
        log.set_blob_sink(&(sink.clone() as Arc<dyn BlobSink>));
        sink
    }

    /// The number of each adopted blob, whose bytes are checked.
    pub(crate) fn numbers(&self) -> Vec<u8> {
        let read = |logged: &LoggedBlob| {
            let mut bytes = vec![0; logged.length];
            logged.segment.read_exact_at(logged.offset, &mut bytes).unwrap();
            assert_eq!(bytes, blob(logged.id.0[0]).file);
            assert_eq!(crc32c::crc32c(&bytes), logged.crc);
            logged.id.0[0]
        };
        self.adopted.lock().iter().map(read).collect()
    }

    pub(super) fn file_below(&self, number: u8) {
        self.adopted.lock().retain(|logged| logged.id.0[0] >= number);
    }
}

impl BlobSink for Sink {
    fn verify<'a>(&'a self, sent: &'a Blob) -> BoxFuture<'a, bool> {
        Box::pin(async { *sent == blob(sent.id.0[0]) })
    }
    fn reserve(&self, _: BlobId) -> BoxFuture<'_, bool> {
        Box::pin(async { !self.is_full.load(Ordering::Relaxed) })
    }
    fn adopt(&self, blob: LoggedBlob) {
        self.adopted.lock().push(blob);
    }
    fn abandon(&self, _: BlobId) {}
    fn oldest_unfiled(&self) -> Option<u64> {
        self.adopted.lock().iter().map(|logged| logged.batch).min()
    }
    fn copy_to(&self, node: NodeId, id: BlobId) -> BoxFuture<'_, ()> {
        self.copied.lock().push((node, id));
        Box::pin(async {})
    }
    fn note_unconfirmed(&self, _: GroupId, voter: NodeId, id: BlobId) {
        self.unconfirmed.lock().push((voter, id));
    }
}

pub(crate) fn blob(number: u8) -> Blob {
    Blob {
        id: BlobId([number; 32]),
        file: vec![!number; 1500].into(),
    }
}

pub(super) fn deliver(log: &SharedLog, number: u8) -> bool {
    let logged = log.stage_blob(blob(number));
    let appended = submit(log, key(1), vec![append(1, number.into(), &[number + 1; 100])]);
    logged.now_or_never().unwrap() && appended.is_ok()
}

pub(super) fn filled(disk: &FaultyDisk, count: u8) -> (SharedLog, Arc<Sink>) {
    let log = open(disk);
    let sink = Sink::of(&log);
    submit(&log, key(1), vec![Record::Created]).unwrap();
    assert!((0..count).all(|number| deliver(&log, number)));
    (log, sink)
}

pub(super) fn release(log: &SharedLog) {
    (0..20).for_each(|_| log.release_filed_blobs());
}

#[test]
fn one_sync_covers_a_blob_and_its_entry() {
    let disk = FaultyDisk::new();
    let (log, sink) = filled(&disk, 0);
    disk.start_trace();
    assert!(deliver(&log, 0));
    let syncs = disk
        .trace()
        .into_iter()
        .filter(|call| matches!(call, DiskCall::Sync(_)));
    assert_eq!((syncs.count(), sink.numbers()), (1, vec![0]));
}

#[test]
fn a_blob_without_an_entry_is_written_when_it_is_awaited() {
    let (log, sink) = filled(&FaultyDisk::new(), 0);
    assert_eq!(log.stage_blob(blob(3)).now_or_never(), Some(true));
    assert_eq!(sink.numbers(), [3]);
}

#[test]
fn after_any_crash_each_entry_has_its_blob() {
    for seed in 0..20 {
        for calls in 0..40 {
            let disk = FaultyDisk::new();
            let (log, _) = filled(&disk, 0);
            disk.power_off_after(calls);
            let acknowledged = (0..8).take_while(|number| deliver(&log, *number)).count();
            disk.crash(seed);
            let log = open(&disk);
            let (entries, blobs) = (indexes(&log, key(1)), Sink::of(&log).numbers());
            assert!(entries.len() >= acknowledged, "seed {seed}, {calls} calls");
            assert!(entries.into_iter().eq(blobs.into_iter().map(u64::from)));
        }
    }
}

#[test]
fn a_start_hands_over_only_the_blobs_without_files() {
    let disk = FaultyDisk::new();
    let (log, sink) = filled(&disk, 12);
    sink.file_below(9);
    release(&log);
    disk.crash_strictly();
    assert_eq!(StoppedLog::read(&disk).unfiled_blobs().len(), 3);
    assert_eq!(Sink::of(&open(&disk)).numbers(), [9, 10, 11]);
}

#[test]
fn a_purged_segment_stays_until_its_blobs_have_files() {
    let disk = FaultyDisk::new();
    let (log, sink) = filled(&disk, 12);
    let upto = LogMark { term: 1, index: 11 };
    submit(&log, key(1), vec![Record::Purge { upto }]).unwrap();
    release(&log);
    assert_eq!(StoppedLog::read(&disk).unfiled_blobs().len(), 12);
    sink.file_below(12);
    release(&log);
    assert_eq!(segments(&disk).len(), 1);
}

#[test]
fn segments_shrink_to_their_entries_and_a_crash_at_any_point_loses_nothing() {
    let content = |log: &SharedLog| {
        log.forget_cached();
        log.read(key(1), 0..u64::MAX, usize::MAX).unwrap()
    };
    for seed in 0..4 {
        for calls in 0.. {
            let disk = FaultyDisk::new();
            let (log, sink) = filled(&disk, 22);
            let before = content(&log);
            assert_eq!(log.pinning(3), [key(1)]);
            sink.file_below(21);
            disk.power_off_after(calls);
            release(&log);
            let is_complete = !disk.is_powered_off();
            if is_complete {
                disk.power_off_after(u64::MAX);
                assert_eq!((content(&log), log.pinning(3)), (before.clone(), Vec::new()));
            }
            disk.crash(seed);
            let log = open(&disk);
            assert_eq!((content(&log), log.damages()), (before.clone(), Vec::new()));
            let sink = Sink::of(&log);
            assert_eq!(sink.numbers().last(), Some(&21), "seed {seed}, {calls} calls");
            sink.file_below(21);
            release(&log);
            assert_eq!((content(&log), log.pinning(3)), (before, Vec::new()));
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn damage_to_a_shrunk_segment_is_found() {
    for is_cut in [false, true] {
        let disk = FaultyDisk::new();
        let (log, sink) = filled(&disk, 12);
        sink.file_below(12);
        release(&log);
        let (path, offset) = log.place_of(key(1), 2);
        assert!(disk.open(&path, OpenMode::Read).unwrap().len().unwrap() < SEGMENT / 4);
        match is_cut {
            true => disk.truncate_at_rest(&path, offset),
            false => disk.flip_bit(&path, offset + 50, 1),
        }
        assert!(open(&disk).state(key(1)).unwrap().damage.is_some());
    }
}
