//! Blocking work off the async threads.

use std::sync::Arc;

use core_types::BlockingPool;
use tokio::sync::oneshot;

use crate::error::BlobError;

/// Runs a job on the pool and waits for its result. A caller that stops waiting does not stop the job.
///
/// # Errors
/// [`BlobError::Closed`] when the pool dropped the job.
pub async fn run<T: Send + 'static>(
    pool: &Arc<dyn BlockingPool>,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, BlobError> {
    start(pool, job).await
}

/// As [`run`], but the job starts before its result is awaited.
pub(crate) fn start<T: Send + 'static, Job: FnOnce() -> T + Send + 'static>(
    pool: &Arc<dyn BlockingPool>,
    job: Job,
) -> impl Future<Output = Result<T, BlobError>> + Send + use<T, Job> {
    let (sender, receiver) = oneshot::channel();
    pool.execute(Box::new(move || {
        // Nobody waits any more: the job's own effects are all that it was for.
        let _ = sender.send(job());
    }));
    async move { receiver.await.map_err(|_| BlobError::Closed) }
}

/// Runs a job that only computes, on `bytes` bytes. A small one runs in place, which is cheaper than two thread switches.
///
/// # Errors
/// As [`run`].
pub(crate) async fn compute<T: Send + 'static>(
    pool: &Arc<dyn BlockingPool>,
    bytes: u64,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, BlobError> {
    if bytes <= IN_PLACE_BYTES_MAX {
        Ok(job())
    } else {
        run(pool, job).await
    }
}

/// Hashing and compressing this much takes about 0.2 ms.
const IN_PLACE_BYTES_MAX: u64 = 64 * 1024;
