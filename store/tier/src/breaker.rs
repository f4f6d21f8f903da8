//! A circuit breaker for the reads of one target.
//!
//! A read that fails or is slow proves nothing, since its object may be unreadable or large. A probe of the target
//! decides. While the target is down, reads fail at once, and a task probes it until it is back.

use std::sync::Arc;
use std::time::Duration;

use blobstore::BlobError;
use bytes::Bytes;
use core_types::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::failed;

/// A small request that succeeds if the target works.
pub(crate) type Probe = Box<dyn Fn() -> BoxFuture<'static, Result<(), BlobError>> + Send + Sync>;

pub(crate) struct Breaker {
    target: String,
    probe: Probe,
    outage: Mutex<Option<Outage>>,
}

struct Outage {
    error: BlobError,
    last_read: Instant,
}

impl Breaker {
    pub(crate) fn new(target: String, probe: Probe) -> Arc<Self> {
        Arc::new(Self {
            target,
            probe,
            outage: Mutex::default(),
        })
    }

    /// Runs a read, unless the target is down. An object counts as missing only if the target works.
    pub(crate) async fn read(
        self: &Arc<Self>,
        read: impl Future<Output = Result<Option<Bytes>, BlobError>>,
    ) -> Result<Option<Bytes>, BlobError> {
        self.admit()?;

        let result = tokio::select! {
            biased;
            result = read => result,
            error = self.until_down() => return Err(error),
        };

        if !matches!(result, Ok(Some(_))) {
            self.admit()?;
            self.test().await?;
        }
        result
    }

    /// Lets reads through again.
    pub(crate) fn close(&self) {
        if self.outage.lock().take().is_some() {
            tracing::info!(tier = self.target.as_str(), "the cold tier works again");
        }
    }

    fn admit(&self) -> Result<(), BlobError> {
        let mut outage = self.outage.lock();
        let Some(outage) = outage.as_mut() else { return Ok(()) };
        outage.last_read = Instant::now();
        Err(outage.error.clone())
    }

    async fn until_down(self: &Arc<Self>) -> BlobError {
        loop {
            sleep(SLOW_READ).await;
            if let Err(error) = self.test().await {
                return error;
            }
        }
    }

    /// Probes the target, and opens the breaker if it is down.
    async fn test(self: &Arc<Self>) -> Result<(), BlobError> {
        let result = self.ask().await;
        if let Err(error) = &result {
            self.open(error);
        }
        result
    }

    async fn ask(&self) -> Result<(), BlobError> {
        let answer = timeout(PROBE_TIMEOUT, (self.probe)()).await;
        answer.map_err(|_| failed(format!("{} does not answer", self.target)))?
    }

    fn open(self: &Arc<Self>, error: &BlobError) {
        let outage = Outage {
            error: error.clone(),
            last_read: Instant::now(),
        };
        let was_closed = self.outage.lock().replace(outage).is_none();
        if was_closed {
            tracing::warn!(%error, "the cold tier is down; its messages cannot be read until it is back");
            tokio::spawn(Arc::clone(self).recover());
        }
    }

    async fn recover(self: Arc<Self>) {
        loop {
            sleep(PROBE_INTERVAL).await;
            self.outage
                .lock()
                .take_if(|outage| outage.last_read.elapsed() >= UNUSED_MAX);
            if self.outage.lock().is_none() {
                return;
            }

            if self.ask().await.is_ok() {
                self.close();
                return;
            }
        }
    }
}

/// A read that takes this long has the target probed.
const SLOW_READ: Duration = Duration::from_secs(5);
/// Long enough for short throttling, and for a disk to spin up.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// An outage is forgotten after this long without a read, so that a target which was given up is not probed forever.
const UNUSED_MAX: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// A breaker, and the switch that makes its probes hang.
    fn breaker() -> (Arc<Breaker>, Arc<AtomicBool>) {
        let switch = Arc::new(AtomicBool::new(false));
        let hangs = Arc::clone(&switch);
        let probe: Probe = Box::new(move || {
            let hangs = hangs.load(Ordering::Relaxed);
            Box::pin(async move { if hangs { pending().await } else { Ok(()) } })
        });
        (Breaker::new("/cold".to_owned(), probe), switch)
    }

    async fn object(seconds: u64) -> Result<Option<Bytes>, BlobError> {
        sleep(Duration::from_secs(seconds)).await;
        Ok(Some(Bytes::from("mail")))
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_target_delays_one_read_and_recovers_by_itself() {
        let (breaker, hangs) = breaker();
        hangs.store(true, Ordering::Relaxed);
        let began = Instant::now();
        for _ in 0..100 {
            assert!(breaker.read(pending()).await.is_err());
        }
        assert!(began.elapsed() < Duration::from_secs(16));

        sleep(Duration::from_secs(60)).await;
        assert!(breaker.read(object(0)).await.is_err());

        hangs.store(false, Ordering::Relaxed);
        sleep(PROBE_TIMEOUT + 2 * PROBE_INTERVAL).await;
        assert!(breaker.read(object(0)).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_missing_or_unreadable_object_is_no_outage() {
        let (breaker, _) = breaker();
        assert!(breaker.read(async { Err(failed("denied")) }).await.is_err());
        assert_eq!(breaker.read(async { Ok(None) }).await.unwrap(), None);
        assert!(breaker.read(object(100)).await.unwrap().is_some());
    }
}
