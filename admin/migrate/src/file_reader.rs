//! Reads the content of an account's files from a node, for export and backup. It holds one batch of blobs.

use std::collections::VecDeque;

use admin_api::system_state::StoredRecord;
use admin_api::transfer::MessageInfo;
use admin_client::system_state::read_message;
use admin_client::transfer::{BATCH_MESSAGES, Transfer};
use admin_client::{Client, Failure};
use bytes::Bytes;
use core_types::BlobId;
use files::backup::Saved;
use futures_util::future::try_join_all;

use crate::source::batches;

/// The file or folder that a record describes.
#[must_use]
pub fn parse(record: &StoredRecord) -> Option<Saved> {
    files::backup::parse(&record.kind, &record.name, &record.value.bytes()?)
}

/// The hashes and sizes of its blobs, which travel like messages.
#[must_use]
pub fn blobs_of(record: &StoredRecord) -> Vec<MessageInfo> {
    let info = |(blob, size): (BlobId, u64)| MessageInfo {
        blob: blob.to_string(),
        size,
        ..MessageInfo::default()
    };
    parse(record).unwrap_or_default().entry.chunks().map(info).collect()
}

/// Where blobs are read.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    /// In the account with this address.
    Account(&'a Transfer, &'a str),
    /// In this mailbox group, because an account under a legal hold may have been removed.
    Group(&'a Client, u32),
}

/// Reads blobs in order.
pub struct BlobReader<'a> {
    origin: Origin<'a>,
    unread: &'a [MessageInfo],
    ready: VecDeque<Option<Bytes>>,
}

impl<'a> BlobReader<'a> {
    /// A reader of these blobs.
    #[must_use]
    pub const fn new(origin: Origin<'a>, unread: &'a [MessageInfo]) -> Self {
        Self {
            origin,
            unread,
            ready: VecDeque::new(),
        }
    }

    /// The next blob. `None` if no node can read it.
    pub async fn read(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.ready.is_empty() {
            let sizes = Vec::from_iter(self.unread.iter().take(BATCH_MESSAGES).map(|blob| blob.size));
            let batch;
            (batch, self.unread) = self
                .unread
                .split_at(batches(&sizes).first().map_or(0, |first| first.end));
            match self.origin {
                Origin::Account(transfer, address) => self.ready = transfer.read(address, batch).await?.into(),
                Origin::Group(client, group) => {
                    for part in batch.chunks(CONCURRENT_READS) {
                        let reads = Vec::from_iter(part.iter().map(|info| read_message(client, group, &info.blob)));
                        self.ready.extend(try_join_all(reads).await?);
                    }
                }
            }
        }
        Ok(self.ready.pop_front().flatten())
    }
}

const CONCURRENT_READS: usize = 16;
