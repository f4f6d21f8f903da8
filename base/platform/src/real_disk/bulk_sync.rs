//! Syncing many files at once: one `syncfs` where it can be trusted, otherwise several threads.

use std::path::Path;
use std::{fs, io, panic, thread};

use core_types::DiskError;

/// Fewer files and directories are synced one by one, because `syncfs` also writes out the data of other programs.
pub(super) const ITEMS_MIN: usize = 16;
const THREADS: usize = 4;

/// Syncs the whole file system of `path`, or returns `None` where that would not prove durability.
///
/// `anchor` has been open since before anything was written: `syncfs` reports the write errors since the descriptor was
/// opened.
#[cfg(target_os = "linux")]
pub(super) fn file_system(anchor: &fs::File, path: &Path) -> Option<io::Result<()>> {
    use std::os::unix::fs::MetadataExt as _;

    // ext4, XFS and Btrfs. FUSE and some versions of ZFS return before the data is durable.
    const TRUSTED: [i128; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];
    let is_trusted = TRUSTED.contains(&i128::from(rustix::fs::fstatfs(anchor).ok()?.f_type))
        && reports_errors(&fs::read_to_string("/proc/sys/kernel/osrelease").ok()?)
        && anchor.metadata().ok()?.dev() == fs::metadata(path).ok()?.dev();
    is_trusted.then(|| Ok(rustix::fs::syncfs(anchor)?))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn file_system(_anchor: &fs::File, _path: &Path) -> Option<io::Result<()>> {
    None
}

/// `syncfs` reports failed file writes since Linux 5.8, and failures of the file system's own sync since 5.17.
#[cfg(target_os = "linux")]
fn reports_errors(release: &str) -> bool {
    let mut numbers = release.split(['.', '-']).map(|number| number.parse::<u32>().ok());
    (numbers.next().flatten(), numbers.next().flatten()) >= (Some(5), Some(17))
}

/// Calls `sync` for each index below `count`. The file system merges syncs that run at the same time.
pub(super) fn in_parallel(count: usize, sync: impl Fn(usize) -> Result<(), DiskError> + Sync) -> Result<(), DiskError> {
    let share = |first| (first..count).step_by(THREADS).try_for_each(&sync);
    thread::scope(|scope| {
        let spawn = |first| (first, thread::Builder::new().spawn_scoped(scope, move || share(first)));
        let threads: Vec<_> = (0..THREADS).map(spawn).collect();
        threads.into_iter().try_for_each(|(first, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload)),
            Err(_) => share(first),
        })
    })
}

#[cfg(test)]
mod tests {

    use core_types::DiskErrorKind;
    use parking_lot::Mutex;

    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn only_kernels_that_report_errors_are_trusted() {
        for release in ["5.17.0", "6.1.0-18-amd64", "10.0-rc1"] {
            assert!(reports_errors(release), "{release}");
        }
        for release in ["4.18.0-553.el8", "5.8.1", "5.15.0-91-generic", ""] {
            assert!(!reports_errors(release), "{release}");
        }
    }

    #[test]
    fn every_item_is_synced_once_and_no_failure_is_lost() {
        let synced = Mutex::new(Vec::new());
        let result = in_parallel(37, |index| {
            synced.lock().push(index);
            Ok(())
        });
        let mut synced = synced.into_inner();
        synced.sort_unstable();
        assert!(result.is_ok());
        assert_eq!(synced, (0..37).collect::<Vec<_>>());
        for failing in 0..37 {
            let result = in_parallel(37, |index| match index == failing {
                true => Err(DiskError::new(DiskErrorKind::SyncFailed, "file", "EIO")),
                false => Ok(()),
            });
            assert_eq!(result.unwrap_err().kind, DiskErrorKind::SyncFailed);
        }
    }
}
