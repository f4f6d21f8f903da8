//! Keeps sled's log from blocking its threads for ever. ADR 2 has the details.
//!
//! sled 0.34.7 writes its log in segments, through one queue that seven threads serve in order. A thread that begins a
//! segment holds a lock, and may wait for a truncation in that queue, while all seven wait for the lock.
//! [`SledLog::throttle`] rules that out: a truncation leaves one segment free, so only the second segment after it can
//! wait for it. The write that ends the segment before both is queued behind the truncation. Once that write is done,
//! the truncation has left the queue.
//!
//! This uses parts of sled that are public but undocumented, which is one reason why its version is pinned.

use std::sync::OnceLock;

use core_types::KvError;
use parking_lot::Mutex;
use sled::{Log, LogKind, Lsn, PageId};
use tokio::time::Instant;

/// The log of an open index. The engine shares it with its [watchdog](super::watch).
pub(super) struct SledLog {
    db: sled::Db,
    /// Since when somebody writes.
    pub(super) writing: Mutex<Option<Instant>>,
    /// The first I/O error, and its time.
    failure: OnceLock<(KvError, Instant)>,
}

impl SledLog {
    pub(super) fn new(db: sled::Db) -> Self {
        Self {
            db,
            writing: Mutex::default(),
            failure: OnceLock::new(),
        }
    }

    /// Waits until every segment before the current one is written. Call it before each row, because sled may rewrite
    /// several pages of any size for one.
    pub(super) fn throttle(&self) -> sled::Result<()> {
        let end = self.end()?;
        self.log().make_stable(end - end % self.segment_bytes() - 1).map(drop)
    }

    /// Records an I/O error, after which nothing may be written. A read counts too, since it may split a page.
    pub(super) fn note_failure(&self, error: &KvError) {
        let is_first = self.failure.set((error.clone(), Instant::now())).is_ok();
        // sled keeps a large page in a file of its own. If it cannot write that, it records no error and never releases
        // its buffer. Every later flush would wait for ever, also the one in its destructor.
        if is_first && self.db.context.global_error().is_ok() {
            std::mem::forget(self.db.clone());
        }
    }

    pub(super) fn failure(&self) -> Option<&(KvError, Instant)> {
        self.failure.get()
    }

    /// Gives the error of a failed write to the threads that wait for it. sled does not wake them if the buffer was still
    /// in use when they began to wait, but any later attempt to wait does.
    pub(super) fn wake_waiters(&self) {
        if self.db.context.global_error().is_err() {
            let _ = self.log().make_stable(Lsn::MAX);
        }
    }

    /// The position of the next record. sled tells it only for a reservation, which leaves a cancelled record of about
    /// ten bytes, as each of its own lost races does.
    fn end(&self) -> sled::Result<Lsn> {
        let reservation = self.log().reserve(LogKind::Free, ANY_PAGE, &(), &sled::pin())?;
        reservation.abort().map(|(position, _)| position)
    }

    fn segment_bytes(&self) -> Lsn {
        Lsn::try_from(self.db.context.segment_size).unwrap_or(Lsn::MAX)
    }

    fn log(&self) -> &Log {
        &self.db.context.pagecache.log
    }
}

/// The page that a cancelled record names. Nothing reads it.
const ANY_PAGE: PageId = 2;

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::thread;
    use std::time::Duration;

    use core_types::{Batch, KvEngine, KvRead};

    use super::*;
    use crate::index::{SledEngine, reopen};

    const CACHE: u64 = 16 * 1024 * 1024;
    const IS_CHILD: &str = "SLED_LOG_TEST_CHILD";

    /// Pages of about 100 KiB: 8 to 16 rows, of which every second has this size.
    const LARGE_ROW_BYTES: usize = 12_000;

    #[test]
    fn small_rows_in_large_pages_keep_sled_within_one_segment_of_the_disk() {
        let directory = tempfile::tempdir().unwrap();
        let engine = SledEngine::open(directory.path(), CACHE).unwrap();
        let rows = |parity: usize, value: &[u8]| {
            let mut batch = Batch::default();
            (0..120).for_each(|row| batch.put(format!("row {:03}", 2 * row + parity), value));
            batch
        };
        engine.write(&rows(0, &vec![0; LARGE_ROW_BYTES])).unwrap();
        let (log, mut lead) = (engine.log(), 0);
        let (segment, start) = (log.segment_bytes(), log.end().unwrap());
        thread::scope(|scope| {
            let writer = scope.spawn(|| (1..=20).for_each(|round| engine.write(&rows(1, &[round])).unwrap()));
            while !writer.is_finished() {
                let end = log.end().unwrap();
                lead = lead.max(end / segment - (log.log().stable_offset() + 1) / segment);
                thread::sleep(Duration::from_micros(100));
            }
        });
        assert!(log.end().unwrap() - start > 14 * segment, "the pages are too small");
        assert!(lead <= 1, "{lead} segments were pending");
        engine.close().unwrap();
        drop(engine);
        assert_eq!(reopen(directory.path(), CACHE).get(b"row 239").unwrap(), Some(vec![20]));
    }

    #[test]
    fn a_row_waits_for_the_segments_before_the_current_one() {
        let directory = tempfile::tempdir().unwrap();
        let engine = SledEngine::open(directory.path(), CACHE).unwrap();
        let (log, guard) = (engine.log().log(), sled::pin());
        // The first segment cannot be written while this lasts.
        let held = log.reserve(LogKind::Free, ANY_PAGE, &(), &guard).unwrap();
        let page = sled::IVec::from(vec![0; 100_000]);
        (0..6).for_each(|_| drop(log.reserve(LogKind::Link, ANY_PAGE, &page, &guard).unwrap()));
        let mut batch = Batch::default();
        batch.put("key", "value");
        thread::scope(|scope| {
            scope.spawn(|| engine.write(&batch).unwrap());
            thread::sleep(Duration::from_millis(500));
            let early = engine.get(b"key");
            drop(held);
            assert_eq!(early.unwrap(), None);
        });
        assert_eq!(engine.get(b"key").unwrap(), Some(b"value".to_vec()));
    }

    #[test]
    fn a_failed_write_to_the_data_file_ends_a_flush_and_then_the_process() {
        if std::env::var_os(IS_CHILD).is_some() {
            return flush_beyond_the_file_size_limit();
        }
        let child = Command::new("sh")
            .args(["-c", "trap '' XFSZ; ulimit -f 64; exec \"$0\" \"$1\""])
            .arg(std::env::current_exe().unwrap())
            .arg("a_failed_write_to_the_data_file_ends_a_flush_and_then_the_process")
            .env(IS_CHILD, "1")
            .output()
            .unwrap();
        let output = String::from_utf8_lossy(&child.stdout);
        assert!(child.status.success() && output.contains("1 passed"), "{output}");
    }

    fn flush_beyond_the_file_size_limit() {
        let directory = tempfile::tempdir().unwrap();
        let engine = &*Box::leak(Box::new(SledEngine::open(directory.path(), CACHE).unwrap()));
        // As a reader that splits a page while the flush begins.
        let (log, page) = (engine.log().log(), sled::IVec::from(vec![0; 100_000]));
        let held = log.reserve(LogKind::Link, ANY_PAGE, &page, &sled::pin()).unwrap();
        let (done, flushed) = channel();
        thread::spawn(move || done.send(engine.checkpoint()));
        thread::sleep(Duration::from_secs(2));
        drop(held);
        let unwatched = flushed.recv_timeout(Duration::from_secs(1));
        assert_eq!(unwatched.err(), Some(RecvTimeoutError::Timeout), "sled woke the flush");

        let (end, ended) = channel();
        let end = move |reason: &str| end.send(reason.to_owned()).unwrap();
        engine.watch(end).unwrap();
        flushed.recv_timeout(Duration::from_secs(20)).unwrap().unwrap_err();
        assert!(engine.damage().unwrap().contains("File too large"));
        let reason = ended.recv_timeout(Duration::from_secs(30)).unwrap();
        assert!(reason.contains("File too large"), "{reason}");
    }
}
