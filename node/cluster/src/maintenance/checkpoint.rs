//! Checkpoints: message files, manifests and the index catch up with the log (ADR 12).
//!
//! No acknowledgement waits for one. Each part also writes by itself when its buffer is full.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use worker::Run;

use crate::Cluster;

/// Between two checks whether a checkpoint is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time without a write after which a checkpoint may come early, so that a quiet node's files are complete.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// At most so many early checkpoints fit into one interval.
const EARLY_CHECKPOINTS_MAX: u32 = 3;
/// The size of the buffered manifest lines that makes a checkpoint due.
const MANIFEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Decides when the next checkpoint is due.
struct Schedule {
    interval: Duration,
    last_at: Instant,
    /// The log's last batch, and since when.
    batch: u64,
    written_at: Instant,
}

impl Schedule {
    fn new(interval: Duration, batch: u64) -> Self {
        let now = Instant::now();
        Self {
            interval,
            last_at: now,
            batch,
            written_at: now,
        }
    }

    /// Returns whether a checkpoint is due, and if so counts it as taken.
    fn take_due(&mut self, batch: u64, unfiled_blobs: u64, manifest_bytes: usize) -> bool {
        let now = Instant::now();
        if std::mem::replace(&mut self.batch, batch) != batch {
            self.written_at = now;
        }
        let (age, is_quiet) = (now - self.last_at, now - self.written_at >= QUIET_TIME);
        let has_work = self.written_at > self.last_at || unfiled_blobs > 0 || manifest_bytes > 0;
        let is_due = age >= self.interval
            || manifest_bytes >= MANIFEST_BYTES_MAX
            || (has_work && is_quiet && age >= self.interval / EARLY_CHECKPOINTS_MAX);
        if is_due {
            self.last_at = now;
        }
        is_due
    }
}

/// Takes checkpoints for as long as the node runs.
pub(super) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("manifest-sync");
    let manifest = cluster.manifest.clone();
    // After a crash, `recover mail` must find each message in the manifest or in the log.
    cluster.log.set_before_purge(move || {
        let manifest = manifest.clone();
        // The next checkpoint reports a failure. It must not stop the purge, which frees a full disk.
        Box::pin(async move { drop(manifest.sync().await) })
    });
    let mut schedule = Schedule::new(cluster.intervals.checkpoint, cluster.log.position().seq);
    cluster.store.blobs().flush_on_next_blob();
    loop {
        worker.tick(POLL_INTERVAL).await;
        let run = worker.start();
        let unfiled_blobs = cluster.store.blobs().status().journal_blobs;
        if schedule.take_due(
            cluster.log.position().seq,
            unfiled_blobs,
            cluster.manifest.waiting_bytes(),
        ) {
            if unfiled_blobs == 0 {
                // Mail is so rare here that waiting would save nothing.
                cluster.store.blobs().flush_on_next_blob();
            }
            checkpoint(&cluster, &run).await;
        }
    }
}

/// A part that fails holds up no other, and is tried again.
async fn checkpoint(cluster: &Cluster, run: &Run<'_>) {
    // The blob store and the groups log and report their own failures.
    let _ = cluster.store.blobs().flush().await;
    if let Err(error) = cluster.manifest.sync().await {
        run.fail(&error);
        tracing::warn!(%error, "cannot sync the manifest");
    }
    let _ = cluster.groups.checkpoint().await;
    let level = cluster.store.groups().level().await;
    if level.is_ok_and(|level| level >= core_types::feature_level::RECYCLED_SEGMENTS) {
        cluster.log.allow_recycling();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of the checkpoints in 100 s, with a write in each second that `writes` selects.
    async fn checkpoints(writes: impl Fn(u64) -> bool, manifest_bytes: usize) -> Vec<u64> {
        let (mut schedule, mut batch, mut taken) = (Schedule::new(Duration::from_secs(30), 0), 0, Vec::new());
        for second in 1..=100 {
            tokio::time::sleep(POLL_INTERVAL).await;
            batch += u64::from(writes(second));
            if schedule.take_due(batch, 0, manifest_bytes) {
                taken.push(second);
            }
        }
        taken
    }

    #[tokio::test(start_paused = true)]
    async fn checkpoints_come_by_time_by_size_and_early_after_a_pause() {
        assert_eq!(checkpoints(|_| true, 0).await, [30, 60, 90]);
        assert_eq!(checkpoints(|_| true, MANIFEST_BYTES_MAX).await.len(), 100);
        assert_eq!(checkpoints(|second| second == 15, 0).await, [17, 47, 77]);
        assert_eq!(checkpoints(|second| second % 5 == 0, 0).await[..3], [12, 22, 32]);
    }
}
