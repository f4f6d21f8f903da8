//! Fetches many small blobs with each request, so that a node fills at the speed of its link or disk.

use core_types::limits::BLOB_FETCH_TIMEOUT;
use core_types::{BlobId, NodeId};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _};
use transport::Class;

use super::{Fetcher, ask};
use crate::error::BlobError;
use crate::wire::{Request, Response};
use crate::writer::Sealed;

/// Fewer blobs are fetched one by one, all at once.
const BLOBS_MIN: usize = core_types::limits::BLOB_FETCHES_MAX + 1;
/// A peer with a cold cache reads so many files from a hard disk well within the timeout.
const BLOBS_PER_REQUEST: usize = 128;
/// One batch crosses the link while the other is written.
const BATCHES_AT_ONCE: usize = 2;

impl Fetcher {
    /// Makes those of these blobs durable here that a node of this site has as small files, and returns them. A cold
    /// blob has no file there, so it is left for the fetch that gives it a stub.
    pub(crate) async fn fetch_small(&self, ids: &[BlobId], node: NodeId) -> Result<Vec<BlobId>, BlobError> {
        if ids.len() < BLOBS_MIN {
            return Ok(Vec::new());
        }
        let batches: Vec<_> = ids
            .chunks(BLOBS_PER_REQUEST)
            .map(|ids| self.fetch_batch(ids, node))
            .collect();
        futures_util::stream::iter(batches)
            .buffer_unordered(BATCHES_AT_ONCE)
            .try_concat()
            .await
    }

    async fn fetch_batch(&self, mut ids: &[BlobId], node: NodeId) -> Result<Vec<BlobId>, BlobError> {
        let mut fetched = Vec::new();
        while !ids.is_empty() && self.silent.among(&[node]).is_empty() {
            let request = Request::ReadFiles { ids: ids.to_vec() };
            let files = match ask(&self.rpc, node, Class::Bulk, &request, BLOB_FETCH_TIMEOUT).await {
                Ok(Response::Files(files)) if !files.is_empty() => files,
                // The node is older or unwell. Each further batch could cost a timeout.
                _ => {
                    self.silent.timed_out(node);
                    break;
                }
            };
            let rest = ids.get(files.len()..).unwrap_or_default();
            let found = ids.iter().zip(files).filter_map(|(id, file)| Some((*id, file?)));
            let puts = found.map(|(id, file)| async move {
                let sealed = Sealed::verified(self.store.pool(), id, file).await?;
                self.store.put(&sealed).await.map(|()| id)
            });
            for put in join_all(puts).await {
                match put {
                    Ok(id) => fetched.push(id),
                    Err(BlobError::WrongHash(_)) => {}
                    Err(BlobError::Full) => return Ok(fetched),
                    Err(error) => return Err(error),
                }
            }
            ids = rest;
        }
        Ok(fetched)
    }
}
