//! Fits the cache budget to the memory of the machine and of the process's cgroup.

use std::fs::read_to_string;
use std::path::Path;

use config::{CACHE_MIB_DEFAULT, Config};

/// Lowers `cache_mib` on a small machine, unless the administrator has changed it.
pub(crate) fn fit_caches(config: &mut Config) {
    let memory_mib = limit_bytes(Path::new("/")).unwrap_or(u64::MAX) >> 20;
    let cache_mib = budget_mib(config.cache_mib, memory_mib);
    if cache_mib != config.cache_mib {
        tracing::info!(
            memory_mib,
            cache_mib,
            "cache budget reduced to fit the available memory"
        );
        config.cache_mib = cache_mib;
    }
    if cache_mib < SMALL_BUDGET_MIB {
        crate::allocator::purge_immediately();
    }
}

fn budget_mib(configured: u64, memory_mib: u64) -> u64 {
    match configured {
        CACHE_MIB_DEFAULT => (memory_mib.saturating_sub(BASE_MIB) / 2).clamp(BUDGET_MIB_MIN, configured),
        _ => configured,
    }
}

/// The lowest of the machine's memory and the limits of the cgroup and its ancestors. See cgroups(7).
fn limit_bytes(root: &Path) -> Option<u64> {
    let read = |path: &Path| read_to_string(root.join(path)).unwrap_or_default();
    let number = |text: &str| text.split_whitespace().next()?.parse::<u64>().ok();
    let meminfo = read(Path::new("proc/meminfo"));
    let total_kib = meminfo.lines().find_map(|line| number(line.strip_prefix("MemTotal:")?));
    let mut limits = Vec::from_iter(total_kib.map(|kib| kib.saturating_mul(1024)));
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let (mount, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..], group),
            _ => continue,
        };
        // The last ancestor is the mount point, which is a container's own cgroup.
        for ancestor in Path::new(group.trim_start_matches('/')).ancestors() {
            let folder = Path::new(mount).join(ancestor);
            limits.extend(files.iter().filter_map(|file| number(&read(&folder.join(file)))));
        }
    }
    limits.into_iter().min()
}

/// What a busy node needs besides its caches. They get half of the rest, and the page cache the other half.
const BASE_MIB: u64 = 256;
const BUDGET_MIB_MIN: u64 = 16;
/// Below this budget, memory matters more than speed.
const SMALL_BUDGET_MIB: u64 = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(limit_bytes(root.path()), None);
        for (file, text, expected) in [
            ("proc/meminfo", "MemTotal:    8 kB\nMemFree: 1 kB\n", 8192),
            ("proc/self/cgroup", "4:memory:/docker/1\n1:cpu:/\n0::/a/b\n", 8192),
            ("sys/fs/cgroup/a/b/memory.max", "max\n", 8192),
            ("sys/fs/cgroup/a/other/memory.max", "1\n", 8192),
            ("sys/fs/cgroup/a/memory.max", "7000\n", 7000),
            ("sys/fs/cgroup/a/b/memory.high", "6000\n", 6000),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "5000\n", 5000),
        ] {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
            assert_eq!(limit_bytes(root.path()), Some(expected), "{file}");
        }
    }

    #[test]
    fn only_the_default_budget_is_lowered() {
        let budgets = [128, 256, 512, 768, 65_536].map(|memory| budget_mib(CACHE_MIB_DEFAULT, memory));
        assert_eq!(budgets, [16, 16, 128, 256, 256]);
        assert_eq!(budget_mib(200, 256), 200);
    }
}
