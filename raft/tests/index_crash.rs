//! What the index is after its process was killed: a child process writes to it until it gets SIGKILL.
#![cfg(test)]

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use core_types::{Batch, KvEngine, KvRead};
use raft::index::SledEngine;

const DIRECTORY: &str = "INDEX_CRASH_DIRECTORY";
const LAST_BATCH: &str = "INDEX_CRASH_LAST_BATCH";
const BOOT: Option<&str> = Some("first");
const CACHE: u64 = 1 << 20;

/// Small and large batches in turn, with deletions. Their keys belong to no replica, so a verification refuses them.
fn batch(number: u32) -> Batch {
    let mut batch = Batch::default();
    let rows = if number.is_multiple_of(2) { 2000 } else { 20 };
    for row in 0..rows {
        let key = format!("row {:04}", (row + number * 700) % 3000);
        match (row + number) % 5 {
            0 => batch.delete(key),
            _ => batch.put(key, number.to_string().repeat(100)),
        }
    }
    batch.put("count", number.to_be_bytes());
    batch
}

fn count(engine: &SledEngine) -> u32 {
    let stored = engine.get(b"count").unwrap();
    stored.map_or(0, |bytes| u32::from_be_bytes(bytes.try_into().unwrap()))
}

/// Checks that the index is the state after some batch, and says which.
fn whole_batches(engine: &SledEngine) -> u32 {
    let mut expected: BTreeMap<_, _> = (1..=count(engine)).flat_map(batch).collect();
    expected.retain(|_, value| value.is_some());
    let mut found = BTreeMap::new();
    let visit = &mut |key: &[u8], value: &[u8]| found.insert(key.to_vec(), Some(value.to_vec())).is_none();
    engine.scan(&[], &[0xFF], visit).unwrap();
    assert!(found == expected, "not the state after batch {}", count(engine));
    count(engine)
}

/// Checks the index, then writes on. It says when it has been idle after its last batch, or when a batch is half written.
fn write_until_killed(directory: &Path) {
    let last: u32 = std::env::var(LAST_BATCH).unwrap().parse().unwrap();
    let (engine, quarantined) = SledEngine::open_in_boot(directory, CACHE, BOOT).unwrap();
    assert_eq!(quarantined, None);
    let first = whole_batches(&engine) + 1;
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (first..=last).for_each(|number| engine.write(&batch(number)).unwrap()));
        if last.is_multiple_of(2) {
            // `count` is the first row of a batch.
            while count(&engine) < last && !writer.is_finished() {
                std::thread::yield_now();
            }
        } else {
            writer.join().unwrap();
            engine.checkpoint().unwrap();
        }
        println!("\nkill me");
        // Until the parent is gone.
        std::io::stdin().lines().count();
    });
}

/// Kills a writer inside this batch if its number is even, and after it otherwise.
fn kill_at(directory: &Path, last_batch: u32) {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--nocapture"])
        .env(DIRECTORY, directory)
        .env(LAST_BATCH, last_batch.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let is_ready = lines.any(|line| line.unwrap() == "kill me");
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(is_ready, "the writer failed before batch {last_batch}");
}

fn is_verified(directory: &Path, boot_id: Option<&str>) -> bool {
    let (_, quarantined) = SledEngine::open_in_boot(directory, CACHE, boot_id).unwrap();
    quarantined.is_some_and(|quarantined| quarantined.reason.contains("invalid key"))
}

/// One test, because a child that another thread starts would inherit sled's file lock for a moment.
#[test]
fn a_killed_index_is_at_a_batch_boundary_and_is_verified_only_if_it_may_be_a_mixture() {
    if let Some(directory) = std::env::var_os(DIRECTORY) {
        return write_until_killed(Path::new(&directory));
    }
    let root = tempfile::tempdir().unwrap();
    let killed = |name: &str, batches: &[u32]| {
        let directory = root.path().join(name);
        batches.iter().for_each(|last| kill_at(&directory, *last));
        directory
    };

    let same_boot = killed("same boot", &[2, 4, 5, 8, 11, 14]);
    let (engine, quarantined) = SledEngine::open_in_boot(&same_boot, CACHE, BOOT).unwrap();
    assert_eq!((quarantined, whole_batches(&engine)), (None, 14));

    assert!(is_verified(&killed("other boot", &[3]), Some("second")));
    assert!(is_verified(&killed("no boot id", &[3]), None));

    let after_power_failure = killed("completed in any boot", &[4]);
    assert_eq!(
        whole_batches(&SledEngine::open(&after_power_failure, CACHE).unwrap()),
        4
    );

    for (name, last, file) in [("torn redo", 4, "redo"), ("older version", 4, "clean")] {
        let directory = killed(name, &[last]);
        let file = fs::File::options().write(true).open(directory.join(file)).unwrap();
        file.set_len(0).unwrap();
        assert!(is_verified(&directory, BOOT), "{name}");
    }

    let changed = killed("changed", &[3]);
    fs::write(changed.join("conf.copy"), []).unwrap();
    assert!(is_verified(&changed, BOOT));

    let copied = killed("copied", &[4]);
    fs::copy(copied.join("db"), copied.join("copy")).unwrap();
    fs::rename(copied.join("copy"), copied.join("db")).unwrap();
    assert!(is_verified(&copied, BOOT));
}
