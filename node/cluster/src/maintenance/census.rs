//! Counts of this node's message files and messages, for the status.

use std::sync::Arc;
use std::time::Duration;

use config::IndexEngine;
use core_types::{BoxFuture, GroupId};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::copies::checkpoints;
use crate::Cluster;

/// The last count of messages, and when it expires.
#[derive(Debug, Default)]
pub(super) struct MessageCount(Mutex<Option<(u64, Instant)>>);

/// Counts the blob files once after the start, unless a count was saved. The blob store then keeps it current.
pub(super) async fn count_files(cluster: Arc<Cluster>) {
    let (blobs, saved) = (cluster.store.blobs(), checkpoints::take_count(&cluster));
    let is_resumed = saved.is_some_and(|(count, bytes)| blobs.resume_count(count, bytes));
    while !is_resumed && let Err(error) = blobs.recount().await {
        tracing::warn!(%error, "cannot count the message files; retrying");
        sleep(RETRY_PAUSE).await;
    }
    cluster.checkpoints.set_counted();
}

/// The number of messages in this node's replicas, from a cache. `None` unless the index engine is sled.
pub fn messages_in_sled(cluster: &Cluster) -> BoxFuture<'_, Option<u64>> {
    Box::pin(async move {
        if cluster.config.index_engine != IndexEngine::Sled {
            return None;
        }
        let last = *cluster.health.messages.0.lock();
        if last.is_none_or(|(_, expires)| Instant::now() >= expires) {
            // A replica cannot be read while it writes a large merge.
            let counted = timeout(COUNT_TIMEOUT, count(cluster)).await;
            let previous = last.map_or(0, |(messages, _)| messages);
            let (messages, rows) = counted.unwrap_or((previous, 0));
            let expires =
                Instant::now() + LIFETIME + Duration::from_millis(rows.saturating_mul(LIFETIME_MILLIS_PER_ROW));
            *cluster.health.messages.0.lock() = Some((messages, expires));
            return Some(messages);
        }
        last.map(|(messages, _)| messages)
    })
}

/// Returns the number of messages, and the number of rows that were read to count them.
async fn count(cluster: &Cluster) -> (u64, u64) {
    let mut messages = 0;
    let mut rows = 0;
    for group in cluster.groups.list() {
        let mut counts = None;
        if group.group() != GroupId::DIRECTORY {
            // A closed replica has its own health check.
            let _ = group
                .read(&mut |view| counts = state::mailbox::Reader::new(view).counts().ok())
                .await;
        }
        let counts = counts.unwrap_or_default();
        messages += counts.messages;
        rows += counts.accounts + counts.queue_entries;
    }
    (messages, rows)
}

const RETRY_PAUSE: Duration = Duration::from_secs(600);
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time for which a count is cached.
const LIFETIME: Duration = Duration::from_secs(20);
/// A large node counts less often, so the cost stays the same.
const LIFETIME_MILLIS_PER_ROW: u64 = 100;
