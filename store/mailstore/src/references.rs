//! Which blobs the groups of this node and its spool refer to: what the blob store asks before it repairs, compares or removes one.
//!
//! The answers are the replica's of this node at this moment. Whether it is as new as it has to be is for whoever asks to
//! find out.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use blobstore::{BlobError, IsReferenced, References, ReferencesOf};
use consensus::{Consensus, QueryError};
use core_types::mutants::{self, Mutant};
use core_types::{BlobId, GroupId};
use state::mailbox::Reader;
use state::rows::Destination;

use crate::Spool;

/// One group's.
struct GroupReferences {
    groups: Arc<dyn Consensus>,
    group: GroupId,
}

#[async_trait]
impl References for GroupReferences {
    async fn page(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<BlobId>, BlobError> {
        let read = self
            .groups
            .query(self.group, |view| Reader::new(view).all_blobs(after, limit));
        read.await.map_err(|error| unreadable(&error))
    }

    async fn are_referenced(&self, ids: &[BlobId]) -> Result<Vec<bool>, BlobError> {
        let read = self.groups.query(self.group, |view| {
            let reader = Reader::new(view);
            ids.iter().map(|id| reader.references_blob(*id)).collect()
        });
        read.await.map_err(|error| unreadable(&error))
    }

    async fn being_delivered(&self) -> Result<BTreeSet<BlobId>, BlobError> {
        let read = self
            .groups
            .query(self.group, |view| Reader::new(view).queue(None, QUEUE_ENTRIES_MAX));
        let mut entries = read.await.map_err(|error| unreadable(&error))?;
        entries.retain(|entry| {
            let awaits_first_attempt = entry.attempts == 0 && entry.held.is_none();
            entry.destination == Destination::Local && (awaits_first_attempt || entry.attempt.is_some())
        });
        Ok(entries.iter().map(|entry| entry.blob).collect())
    }
}

/// The blobs to which each of these groups refers.
#[must_use]
pub fn references_of(groups: &Arc<dyn Consensus>) -> ReferencesOf {
    let groups = Arc::clone(groups);
    Arc::new(move |group| {
        let groups = Arc::clone(&groups);
        Arc::new(GroupReferences { groups, group })
    })
}

/// Whether any of these mailbox groups, or the spool, refers to a blob. A group that cannot be asked is an error, so that nothing is removed.
#[must_use]
pub fn is_referenced(groups: &Arc<dyn Consensus>, asked: Vec<GroupId>, spool: &Spool) -> IsReferenced {
    let (groups, asked, spool) = (Arc::clone(groups), Arc::new(asked), spool.clone());
    Arc::new(move |blob| {
        let (groups, asked, spool) = (Arc::clone(&groups), Arc::clone(&asked), spool.clone());
        Box::pin(async move {
            if spool.refers_to(blob) {
                return Ok(true);
            }
            for group in asked.iter() {
                let read = groups.query(*group, |view| Reader::new(view).references_blob(blob));
                if read.await.map_err(|error| unreadable(&error))? {
                    return Ok(true);
                }
                if mutants::is_planted(Mutant::DeleteReferredBlob) {
                    break;
                }
            }
            Ok(false)
        })
    })
}

fn unreadable(error: &QueryError) -> BlobError {
    BlobError::Peer(error.to_string())
}

/// The queue entries that are read to find deliveries in progress. Cost of missing one: its blob crosses a link twice.
const QUEUE_ENTRIES_MAX: usize = 1000;
