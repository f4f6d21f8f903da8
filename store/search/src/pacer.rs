//! Keeps the indexer out of the way: while the node is busy, it works for 2 % of the time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mailstore::StoreError;
use tokio::time::{Instant, sleep, timeout};

use crate::Pause;

/// Counts the node's work, in commands of clients.
#[derive(Default)]
pub(crate) struct Load(AtomicU64);

impl Load {
    pub(crate) fn note_command(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// A delivery or another change of a mailbox.
    pub(crate) fn note_change(&self) {
        self.0.fetch_add(CHANGE_WEIGHT, Ordering::Relaxed);
    }
}

pub(crate) struct Pacer {
    load: Arc<Load>,
    working_since: Instant,
    sampled_at: Instant,
    is_busy: bool,
}

impl Pacer {
    pub(crate) fn new(load: Arc<Load>) -> Self {
        Self {
            load,
            working_since: Instant::now(),
            sampled_at: Instant::now(),
            is_busy: false,
        }
    }

    /// Waits before a run, to collect more changes and to measure the load. `interrupt` ends that early.
    pub(crate) async fn settle(&mut self, interrupt: impl Future<Output = ()>) {
        self.sample();
        let _ = timeout(SAMPLE_TIME, interrupt).await;
        if self.sampled_at.elapsed() >= SAMPLE_TIME_MIN {
            self.sample();
        }
        self.working_since = Instant::now();
    }

    /// Waits for another node, which is not work.
    pub(crate) async fn wait<T>(&mut self, remote: impl Future<Output = T>) -> T {
        let start = Instant::now();
        let result = remote.await;
        self.note_wait(start.elapsed());
        result
    }

    /// Lets others run. On a busy node it sleeps in proportion to the work done, or until the node is quiet.
    pub(crate) async fn rest(&mut self) {
        let worked = self.working_since.elapsed();
        if worked < SLICE {
            return;
        }
        tokio::task::yield_now().await;
        let until = Instant::now() + worked * REST_FACTOR;
        while self.is_busy() && Instant::now() < until {
            sleep((until - Instant::now()).min(SAMPLE_TIME)).await;
        }
        self.working_since = Instant::now();
    }

    fn is_busy(&mut self) -> bool {
        if self.sampled_at.elapsed() >= SAMPLE_TIME {
            self.sample();
        }
        self.is_busy
    }

    fn sample(&mut self) {
        let load = u128::from(self.load.0.swap(0, Ordering::Relaxed));
        self.is_busy = load * 1000 > BUSY_LOAD_PER_SECOND * self.sampled_at.elapsed().as_millis();
        self.sampled_at = Instant::now();
    }
}

impl Pause for Pacer {
    type Error = StoreError;

    async fn pause(&mut self) -> Result<(), StoreError> {
        self.rest().await;
        Ok(())
    }

    /// The child process runs at a low priority, so its time needs no rest.
    fn note_wait(&mut self, time: Duration) {
        self.working_since += time;
    }
}

const CHANGE_WEIGHT: u64 = 10;
/// 200 commands, or 20 changes.
const BUSY_LOAD_PER_SECOND: u128 = 200;
const SAMPLE_TIME: Duration = Duration::from_secs(1);
/// A shorter sample says too little about the load.
const SAMPLE_TIME_MIN: Duration = Duration::from_millis(100);
/// Work between two rests.
const SLICE: Duration = Duration::from_millis(2);
const REST_FACTOR: u32 = 49;

#[cfg(test)]
mod tests {
    use super::*;

    /// The rest after 100 ms of work, while changes arrive at this interval for `busy_for` seconds.
    /// It also waited for the extractor for `waited_ms`.
    async fn rest(interval_ms: u64, busy_for: u64, waited_ms: u64) -> Duration {
        let load = Arc::<Load>::default();
        let mut pacer = Pacer::new(Arc::clone(&load));
        tokio::spawn(async move {
            for _ in 0..busy_for * 1000 / interval_ms {
                load.note_change();
                sleep(Duration::from_millis(interval_ms)).await;
            }
        });
        pacer.settle(std::future::pending()).await;
        sleep(Duration::from_millis(100 + waited_ms)).await;
        pacer.note_wait(Duration::from_millis(waited_ms));
        let start = Instant::now();
        pacer.rest().await;
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn the_indexer_rests_only_while_the_node_is_busy() {
        assert_eq!(rest(10, 60, 0).await, Duration::from_millis(4900));
        assert_eq!(rest(10, 2, 0).await, Duration::from_secs(2));
        assert_eq!(rest(100, 60, 0).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_for_the_extractor_is_not_work() {
        assert_eq!(rest(10, 60, 10_000).await, Duration::from_millis(4900));
    }
}
