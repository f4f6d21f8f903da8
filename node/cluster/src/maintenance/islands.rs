//! Fetches the blobs that this node's journal replicas refer to.
//!
//! A survivor stores each new blob on the nodes that replicate its journal. This task fetches the rest: blobs from
//! before this node had caught up, and blobs that it refused. Without them, a merge of the journal replica would add
//! messages that nobody can read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use core_types::BlobId;
use core_types::limits::BLOB_LACKING_MAX;

use crate::Cluster;

/// Between two passes.
const PAUSE: Duration = Duration::from_secs(1);
/// The failed fetches that each pass retries.
const RETRIES_PER_PASS: usize = 16;

pub(super) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("survivor-blobs");
    // The blobs whose fetch failed. Those that do not fit are found by the group's blob repair after the merge.
    let mut lacking: VecDeque<BlobId> = VecDeque::new();
    loop {
        worker.tick(PAUSE).await;
        let run = worker.start();
        let found = match cluster.survivors.replicated_blobs().await {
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
            cluster.survivors.acknowledge_replicated_blobs(&copied).await;
        }
        if !lacking.is_empty() && cluster.survivors.replicated_record_count().await == 0 {
            // The journals are merged, so the groups' blob repair takes over.
            lacking.clear();
        }
        debug_assert!(
            lacking.len() <= BLOB_LACKING_MAX,
            "I31: the retry list must stay bounded"
        );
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
