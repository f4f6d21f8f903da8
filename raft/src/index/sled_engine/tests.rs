//! The engine on real files.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::time::Duration;

use super::*;

const CACHE: u64 = 4 * 1024 * 1024;

fn batch(puts: &[(&str, &str)], deletes: &[&str]) -> Batch {
    let mut batch = Batch::default();
    for (key, value) in puts {
        batch.put(*key, *value);
    }
    for key in deletes {
        batch.delete(*key);
    }
    batch
}

#[test]
fn an_index_is_private_even_if_it_was_world_readable() {
    let directory = tempfile::tempdir().unwrap();
    let paths = [directory.path().join("index"), directory.path().join("index/db")];
    for _ in 0..2 {
        drop(reopen(&paths[0], CACHE));
        let modes = paths.each_ref().map(|path| fs::metadata(path).unwrap().mode() & 0o777);
        assert_eq!(modes, [0o700, 0o600]);
        for path in &paths {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
    }
}

#[test]
fn what_a_checkpoint_covered_is_there_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("index");
    {
        let engine = SledEngine::open(&path, CACHE).unwrap();
        engine
            .write(&batch(&[("a", "1"), ("b", "2"), ("c", "3")], &[]))
            .unwrap();
        engine.write(&batch(&[("c", "4")], &["b"])).unwrap();
        engine.checkpoint().unwrap();
    }
    let engine = reopen(&path, CACHE);
    assert_eq!(engine.get(b"a").unwrap(), Some(b"1".to_vec()));
    assert_eq!(engine.get(b"b").unwrap(), None);
    let mut seen = Vec::new();
    engine
        .scan_back(b"a", b"d", &mut |key, value| {
            seen.push((key.to_vec(), value.to_vec()));
            true
        })
        .unwrap();
    assert_eq!(seen, [(b"c".to_vec(), b"4".to_vec()), (b"a".to_vec(), b"1".to_vec())]);
    engine
        .scan(b"b", b"a", &mut |_, _| panic!("an inverted range is empty"))
        .unwrap();
}

#[test]
fn a_write_that_does_not_end_is_damage() {
    let directory = tempfile::tempdir().unwrap();
    let engine = SledEngine::open(directory.path(), CACHE).unwrap();
    let since = |ago| *engine.log.writing.lock() = Instant::now().checked_sub(ago);
    since(INDEX_WRITE_TIME_MAX / 2);
    assert_eq!(engine.damage(), None);
    since(INDEX_WRITE_TIME_MAX);
    assert_eq!(engine.damage().as_deref(), Some("a write has been blocked for 60 s"));
    engine.write(&batch(&[("a", "1")], &[])).unwrap();
    assert_eq!(engine.damage(), None);
}

/// The only thread of the runtime is the one that hangs.
#[tokio::test]
async fn a_write_that_holds_the_runtime_is_noticed_from_outside() {
    let directory = tempfile::tempdir().unwrap();
    let engine = SledEngine::open(directory.path(), CACHE).unwrap();
    let timeout = watch::StallLimits {
        most: Duration::from_millis(200),
        pause: Duration::from_millis(10),
    };
    let (tell, told) = std::sync::mpsc::channel();
    let end = move |reason: &str| tell.send(reason.to_owned()).unwrap();
    // On a busy machine a real write can exceed the limit, so it ends before the watch begins.
    engine.write(&batch(&[("a", "1")], &[])).unwrap();
    watch::start(Arc::downgrade(&engine.log), timeout, end).unwrap();
    assert!(told.recv_timeout(timeout.most * 2).is_err(), "nobody writes");
    let mut reason = None;
    engine
        .timed(|| {
            reason = told.recv_timeout(Duration::from_secs(60)).ok();
            Ok(())
        })
        .unwrap();
    assert!(reason.unwrap().contains("a write has been blocked"));
}

#[test]
fn the_thread_that_watches_ends_with_the_engine() {
    let directory = tempfile::tempdir().unwrap();
    let engine = SledEngine::open(directory.path(), CACHE).unwrap();
    let (tell, told) = std::sync::mpsc::channel::<()>();
    engine.watch(move |_| drop(tell)).unwrap();
    drop(engine);
    let ended = told.recv_timeout(Duration::from_secs(60));
    assert_eq!(ended, Err(std::sync::mpsc::RecvTimeoutError::Disconnected));
}

/// An index with a row that belongs to no replica, which only a verification notices.
fn with_a_row_that_cannot_be(path: &Path) -> SledEngine {
    let engine = SledEngine::open(path, CACHE).unwrap();
    engine.write(&batch(&[("no replica's", "row")], &[])).unwrap();
    engine
}

/// Opens an index that this process had open, see [`reopen`].
fn once_unlocked<T>(open: impl Fn() -> Result<T, KvError>) -> Result<T, KvError> {
    for _ in 0..6000 {
        match open() {
            Err(error) if error.to_string().contains("acquire lock") => std::thread::sleep(Duration::from_millis(10)),
            opened => return opened,
        }
    }
    panic!("sled does not let go of its lock");
}

fn open_again(path: &Path) -> (SledEngine, Option<Quarantined>) {
    once_unlocked(|| SledEngine::open_or_quarantine(path, CACHE)).unwrap()
}

#[test]
fn more_rows_than_are_written_at_once_are_all_written() {
    let directory = tempfile::tempdir().unwrap();
    let engine = SledEngine::open(directory.path(), CACHE).unwrap();
    let rows = u32::try_from(2 * INDEX_BATCH_ROWS_MAX).unwrap();
    for more in [0, 1] {
        let mut batch = Batch::default();
        (0..rows + more).for_each(|row| batch.put(row.to_be_bytes(), [more as u8]));
        engine.write(&batch).unwrap();
        let mut read = 0;
        let visit = &mut |_: &[u8], value: &[u8]| {
            read += u32::from(value == [more as u8]);
            true
        };
        engine.scan(&[0], &[1], visit).unwrap();
        assert_eq!(read, rows + more);
    }
}

#[test]
fn changes_that_are_written_in_part_are_damage_and_others_may_pass() {
    for (rows, is_damage) in [(INDEX_BATCH_ROWS_MAX, false), (INDEX_BATCH_ROWS_MAX + 1, true)] {
        let mut batch = Batch::default();
        (0..rows as u32).for_each(|row| batch.put(row.to_be_bytes(), []));
        let mut left = rows.div_ceil(INDEX_BATCH_ROWS_MAX);
        let written = in_pieces(&batch, &mut |_, _| {
            left -= 1;
            if left == 0 { Err(KvError::Full) } else { Ok(()) }
        });
        assert_eq!(matches!(written, Err(KvError::Damaged(_))), is_damage, "{written:?}");
    }
}

#[test]
fn an_index_is_verified_unless_it_was_closed_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("index");
    let engine = with_a_row_that_cannot_be(&path);
    engine.close().unwrap();
    assert!(engine.write(&batch(&[("b", "1")], &[])).is_err());
    drop(engine);
    let (engine, aside) = open_again(&path);
    assert_eq!(aside, None);
    drop(engine);
    // Now it was not.
    let (_, aside) = open_again(&path);
    assert!(aside.unwrap().reason.contains("invalid key"));
}

#[test]
fn damage_that_is_met_while_the_index_is_used_is_remembered_and_verified_at_the_next_opening() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("index");
    let engine = SledEngine::open(&path, CACHE).unwrap();
    for round in 0..3000_u32 {
        let value = format!("{round} ").repeat(200);
        engine.write(&batch(&[(&format!("key {round}"), &value)], &[])).unwrap();
    }
    engine.close().unwrap();
    assert_eq!(engine.damage(), None);
    drop(engine);
    reopen(&path, 1 << 18).close().unwrap();
    // A disk that rots says nothing: neither the length nor the time changes.
    let file = path.join("db");
    let written = fs::metadata(&file).unwrap().modified().unwrap();
    let mut bytes = fs::read(&file).unwrap();
    let used = bytes.len() / 2;
    for place in (5000..used).step_by(1009) {
        bytes[place] ^= 0x10;
    }
    fs::write(&file, bytes).unwrap();
    fs::File::options()
        .write(true)
        .open(&file)
        .unwrap()
        .set_modified(written)
        .unwrap();
    let engine = match once_unlocked(|| SledEngine::open_told(&path, 1 << 18, Values::default())) {
        Ok((engine, was_closed)) => {
            assert!(was_closed);
            engine
        }
        // sled saw it at once.
        Err(KvError::Damaged(_)) => return,
        Err(error) => panic!("{error}"),
    };
    let seen = engine.scan(b"a", b"z", &mut |_, _| true);
    assert!(matches!(seen, Err(KvError::Damaged(_))), "{seen:?}");
    assert!(engine.damage().is_some());
    assert!(matches!(engine.close(), Err(KvError::Damaged(_))));
    drop(engine);
    let (_, aside) = open_again(&path);
    assert!(aside.is_some());
}

#[test]
fn an_index_whose_file_was_put_back_since_it_was_closed_is_verified() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("index");
    let engine = with_a_row_that_cannot_be(&path);
    engine.checkpoint().unwrap();
    let older = fs::read(path.join("conf")).unwrap();
    engine.close().unwrap();
    drop(engine);
    // The same octets, as a copy has them.
    fs::write(path.join("conf"), older).unwrap();
    let (_, aside) = open_again(&path);
    assert!(aside.unwrap().reason.contains("invalid key"));
}

#[test]
fn an_index_that_has_other_files_than_when_it_was_closed_is_verified() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("index");
    let engine = with_a_row_that_cannot_be(&path);
    engine.close().unwrap();
    drop(engine);
    fs::write(path.join("conf.copy"), []).unwrap();
    let (_, aside) = open_again(&path);
    assert!(aside.unwrap().reason.contains("invalid key"));
}

#[test]
fn a_damaged_index_is_set_aside_and_an_empty_one_takes_its_place() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("index");
    {
        let engine = SledEngine::open(&path, CACHE).unwrap();
        for round in 0..200_u32 {
            engine
                .write(&batch(&[(&format!("key {round}"), &"x".repeat(2000))], &[]))
                .unwrap();
        }
        engine.checkpoint().unwrap();
    }
    drop(reopen(&path, CACHE));
    drop(reopen(&path, CACHE));
    fs::write(path.join("conf"), [0x5A; 100]).unwrap();
    let error = SledEngine::open(&path, CACHE).err();
    assert!(matches!(error, Some(KvError::Damaged(_))), "{error:?}");
    let (engine, aside) = SledEngine::open_or_quarantine(&path, CACHE).unwrap();
    assert_eq!(aside.unwrap().directory, directory.path().join("index.damaged-1"));
    assert_eq!(engine.get(b"key 1").unwrap(), None);
}

/// The key of a message's row.
fn message_key(uid: u8) -> Vec<u8> {
    [&[1, 0, 0, 0, 2, 0, 0, 0, 1, 0x10, 0x14][..], &[7; 19], &[uid]].concat()
}

fn put_message(engine: &SledEngine, uid: u8) {
    let mut batch = Batch::default();
    batch.put(message_key(uid), [uid]);
    engine.write(&batch).unwrap();
}

#[test]
fn an_index_of_an_older_version_keeps_its_layout_and_its_mark() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let older = sled::Config::new().path(path).flush_every_ms(None).open().unwrap();
    older.insert(message_key(1), &[1]).unwrap();
    older.flush().unwrap();
    drop(older);
    let engine = reopen(path, CACHE);
    put_message(&engine, 2);
    for uid in [1, 2] {
        assert_eq!(engine.get(&message_key(uid)).unwrap(), Some(vec![uid]));
        assert_eq!(engine.db.get(message_key(uid)).unwrap().unwrap(), [uid]);
    }
    engine.close().unwrap();
    assert!(!fs::read_to_string(path.join("clean")).unwrap().contains("packed"));
}

/// Older versions compare the whole mark, and their verification refuses a key that does not begin with 01.
#[test]
fn a_new_index_is_packed_and_older_versions_do_not_trust_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let is_marked = || fs::read_to_string(path.join("clean")).unwrap().ends_with("\npacked\n");
    let (engine, _) = SledEngine::open_in_boot(path, CACHE, Some("boot")).unwrap();
    assert!(is_marked());
    (1..=3).for_each(|uid| put_message(&engine, uid));
    let keys: Vec<_> = engine.db.iter().keys().map(|key| key.unwrap().to_vec()).collect();
    assert_eq!(keys, [vec![0], message_key(0)]);
    engine.close().unwrap();
    assert!(is_marked());
    drop(engine);
    assert_eq!(reopen(path, CACHE).get(&message_key(2)).unwrap(), Some(vec![2]));
}

#[test]
fn an_index_with_an_unknown_layout_is_quarantined() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("index");
    let engine = SledEngine::open(&path, CACHE).unwrap();
    engine.db.insert(LAYOUT_KEY, &[2]).unwrap();
    engine.close().unwrap();
    drop(engine);
    assert!(open_again(&path).1.unwrap().reason.contains("unknown layout"));
}

#[test]
fn a_checkpoint_after_closing_touches_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let engine = SledEngine::open(directory.path(), CACHE).unwrap();
    engine.close().unwrap();
    fs::write(directory.path().join("redo"), "untouched").unwrap();
    engine.checkpoint().unwrap();
    assert_eq!(fs::read(directory.path().join("redo")).unwrap(), b"untouched");
}

#[test]
fn nothing_hangs_after_a_large_page_could_not_be_written() {
    let (tell, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let directory = tempfile::tempdir().unwrap();
        let engine = SledEngine::open(directory.path(), CACHE).unwrap();
        fs::remove_dir(directory.path().join("blobs")).unwrap();
        engine.write(&batch(&[("key", &"x".repeat(200_000))], &[])).unwrap_err();
        let failures = [
            engine.checkpoint().is_err(),
            engine.close().is_err(),
            engine.damage().is_some(),
        ];
        drop(engine);
        tell.send(failures).unwrap();
    });
    assert_eq!(told.recv_timeout(INDEX_WRITE_TIME_MAX), Ok([true; 3]));
}

/// A read may split a page, and so block the log as a write does.
#[test]
fn nothing_is_written_after_an_io_error_of_a_read() {
    let directory = tempfile::tempdir().unwrap();
    let engine = SledEngine::open(directory.path(), CACHE).unwrap();
    let full = sled::Error::Io(std::io::ErrorKind::StorageFull.into());
    engine.guarded(|| Err::<(), _>(full)).unwrap_err();
    assert!(matches!(engine.checkpoint(), Err(KvError::Full)));
    assert!(engine.damage().is_some());
}
