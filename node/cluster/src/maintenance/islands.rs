//! The bytes of messages that came to other nodes while these were alone, and of whose changes this node has a copy.
//!
//! New ones are stored here as on any voter. Here are those that came before this node had caught up, or that it
//! refused: without them
//! a copy would hand in messages that nobody can read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use core_types::BlobId;
use core_types::limits::BLOB_LACKING_MAX;

use crate::Cluster;

/// Between two looks.
const PAUSE: Duration = Duration::from_secs(1);
/// Blobs that are tried again with each look.
const RETRIES_PER_PASS: usize = 16;

pub(super) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("survivor-blobs");
    // What could not be fetched. Of more than it holds, the comparison after the merge finds the rest.
    let mut lacking: VecDeque<BlobId> = VecDeque::new();
    loop {
        worker.tick(PAUSE).await;
        let run = worker.start();
        let found = match cluster.survivors.copied_blobs().await {
            Ok(found) => found,
            Err(error) => {
                run.fail(&error);
                tracing::warn!(%error, "cannot list the messages that other nodes received in survivor mode");
                continue;
            }
        };
        for copied in found {
            let Ok(has) = cluster.store.blobs().has_all(copied.blobs.clone()).await else {
                continue;
            };
            for (blob, _) in copied.blobs.iter().zip(has).filter(|(_, has)| !has) {
                if !fetch(&cluster, *blob).await && lacking.len() < BLOB_LACKING_MAX {
                    lacking.push_back(*blob);
                }
            }
            cluster.survivors.looked_after(&copied).await;
        }
        if !lacking.is_empty() && cluster.survivors.copied().await == 0 {
            // Merged: the group's own repair looks after them.
            lacking.clear();
        }
        for _ in 0..lacking.len().min(RETRIES_PER_PASS) {
            if let Some(blob) = lacking.pop_front()
                && !fetch(&cluster, blob).await
            {
                lacking.push_back(blob);
            }
        }
    }
}

async fn fetch(cluster: &Cluster, blob: BlobId) -> bool {
    cluster.fetcher.fetch(blob, &cluster.store.blob_nodes()).await.is_ok()
}
