//! Has the nodes erase the blobs of what was purged.

use std::collections::BTreeSet;

use admin_api::retention::BATCH_MESSAGES;
use core_types::{BlobId, GroupId};
use mailstore::retention::PurgeJob;
use mailstore::{MailStore, StoreError};

/// Adds as many jobs as the blobs need, and returns the last. Even a job without blobs rewrites the logs.
pub(super) async fn erase(store: &MailStore, group: GroupId, blobs: BTreeSet<BlobId>) -> Result<String, StoreError> {
    let mut rest = blobs.iter();
    loop {
        let blobs = rest.by_ref().take(BATCH_MESSAGES).map(BlobId::to_string).collect();
        let job = store.add_purge_job(&PurgeJob { group, blobs }).await?;
        if rest.len() == 0 {
            return Ok(job);
        }
    }
}
