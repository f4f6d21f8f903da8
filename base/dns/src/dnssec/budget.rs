//! Bounds the queries of one validation.
//!
//! hickory bounds only their depth. Responses whose proofs depend on each other make it send exponentially many.

use std::sync::Arc;

use tokio::sync::Semaphore;

/// hickory asks for a zone's keys again for each RRset, so a long chain of aliases takes many.
const QUERIES_MAX: u32 = 500;

tokio::task_local! {
    /// One permit for each query that was sent.
    static SENT: Arc<Semaphore>;
}

/// Drops a validation that exceeds the limit. If its queries failed instead, hickory could cache valid keys as bogus.
pub(super) async fn limit<T>(validation: impl Future<Output = T>) -> Result<T, String> {
    let sent = Arc::new(Semaphore::new(0));
    tokio::select! {
        biased;
        _ = sent.acquire_many(QUERIES_MAX + 1) => Err(format!("DNSSEC validation takes more than {QUERIES_MAX} queries")),
        result = SENT.scope(Arc::clone(&sent), validation) => Ok(result),
    }
}

/// Counts a query of the validation that is being polled.
pub(super) fn count_query() {
    let _ = SENT.try_with(|sent| sent.add_permits(1));
}
