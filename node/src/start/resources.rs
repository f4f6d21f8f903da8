//! Measures the machine's CPU, memory and disk, from the files that proc(5) describes, and stalls of the process.

use std::fs::read_to_string;
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use admin_api::statistics::Resources;
use cluster::Cluster;
use management::Measure;
use tokio::sync::oneshot;
use tokio::time::Instant;

impl super::Node {
    /// Lets the health monitor tell a stalled process from a busy one.
    pub(crate) fn measure_stalls(&self) {
        self.cluster.health.vitals.thread_timer.get_or_init(|| thread_timer);
    }
}

/// Not on the blocking pool, which a hung disk can exhaust. The thread serves one timer at a time.
fn thread_timer(time: Duration) -> oneshot::Receiver<Duration> {
    type Timer = (Instant, oneshot::Sender<Duration>);
    static TIMERS: LazyLock<mpsc::Sender<Timer>> = LazyLock::new(|| {
        let (timers, queue) = mpsc::channel::<Timer>();
        let _detached = std::thread::Builder::new()
            .name("stall-timer".to_owned())
            .spawn(move || {
                for (due, sender) in queue {
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    let _gone = sender.send(due.elapsed());
                }
            });
        timers
    });
    let (sender, receiver) = oneshot::channel();
    // If there is no thread, the receiver gets an error.
    let _gone = TIMERS.send((Instant::now() + time, sender));
    receiver
}

pub(super) fn measure(cluster: &Cluster) -> Measure {
    let (data_dir, started) = (cluster.config.data_dir.clone(), cluster.clock.now().0);
    let mut previous = (0, 0);
    Box::new(move || {
        let [stat, memory, process] =
            ["/proc/stat", "/proc/meminfo", "/proc/self/status"].map(|path| read_to_string(path).unwrap_or_default());
        // The columns after the eighth repeat time of the first two. The fourth and fifth are idle and iowait.
        let total: u64 = numbers(&stat, "cpu ").take(8).sum();
        let busy = total.saturating_sub(numbers(&stat, "cpu ").skip(3).take(2).sum());
        let (total_before, busy_before) = std::mem::replace(&mut previous, (total, busy));
        let percent = busy.saturating_sub(busy_before) * 100 / total.saturating_sub(total_before).max(1);
        let bytes = |text: &str, name: &str| numbers(text, name).next().unwrap_or(0).saturating_mul(1024);
        let (disk_total_bytes, disk_free_bytes) = rustix::fs::statvfs(&data_dir).map_or((0, 0), |disk| {
            (
                disk.f_blocks.saturating_mul(disk.f_frsize),
                disk.f_bavail.saturating_mul(disk.f_frsize),
            )
        });
        Resources {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started,
            cpu_count: stat.lines().skip(1).filter(|line| line.starts_with("cpu")).count() as u64,
            cpu_percent: percent.min(100),
            memory_total_bytes: bytes(&memory, "MemTotal:"),
            memory_used_bytes: bytes(&memory, "MemTotal:").saturating_sub(bytes(&memory, "MemAvailable:")),
            process_bytes: bytes(&process, "VmRSS:"),
            disk_total_bytes,
            disk_used_bytes: disk_total_bytes.saturating_sub(disk_free_bytes),
        }
    })
}

/// The numbers in the line that begins with `name`.
fn numbers(text: &str, name: &str) -> impl Iterator<Item = u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.unwrap_or_default()
        .split_whitespace()
        .map_while(|word| word.parse().ok())
}
