//! A process that has as many files open as it may. The limit holds for the whole process, so this test has one of its own.

#![allow(clippy::unwrap_used, missing_docs)]

use std::time::Duration;

use core_types::Disk as _;
use platform::RealDisk;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[test]
fn a_directory_is_synced_once_a_file_may_be_opened_again() {
    let directory = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(directory.path()).unwrap();
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let few = Rlimit {
        current: Some(64),
        maximum,
    };
    setrlimit(Resource::Nofile, few).unwrap();
    let mut open = Vec::new();
    while let Ok(file) = std::fs::File::open("/dev/null") {
        open.push(file);
    }
    let closing = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(200));
        drop(open);
    });
    disk.sync_dir("").unwrap();
    closing.join().unwrap();
}
