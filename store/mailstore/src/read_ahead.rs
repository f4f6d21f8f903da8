//! Reading a run of messages: structures and small blobs in batches, the next batches of blobs while one is used.
//!
//! Whatever a batch lacks is read by itself, which also finds the error, repairs and asks other nodes.
//! Memory: [`BATCH_MESSAGES_MAX`] structures, and three times [`BATCH_BYTES_MAX`].

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use core_types::limits::IMAP_FETCH_FAILURES_MAX;
use core_types::{BoxFuture, MessageGuid};
use mime::Structure;
use state::rows::MessageRow;

use crate::{AccountMail, MessageBytes, StoreError};

/// Messages of one read of the index, and of one job of the blocking pool.
const BATCH_MESSAGES_MAX: usize = 32;
/// Octets of the blobs of one batch. A larger message is streamed.
const BATCH_BYTES_MAX: u64 = 512 * 1024;
/// Batches that are read while one is used. Verifying a message takes longer than sending it.
const BATCHES_AHEAD: usize = 2;

/// The size of a message that is read before any command names it. An idle session may hold two.
const UNASKED_BYTES_MAX: u64 = 128 * 1024;

impl AccountMail {
    /// Reads a message that a client will probably ask for next. `None` unless it is small and readable on this node.
    pub fn read_ahead(&self, guid: MessageGuid) -> BoxFuture<'_, Option<MessageBytes>> {
        Box::pin(async move {
            if !self.is_local() || self.is_shared() {
                return None;
            }
            let row = self.read(|reader| reader.message_by_guid(self.account().id, guid));
            let (_, row) = row.await.ok()?.filter(|(_, row)| row.size <= UNASKED_BYTES_MAX)?;
            let mut blobs = self.store().blobs().read_small(vec![row.blob]).await;
            self.complete(&row, MessageBytes::in_memory(blobs.pop()??)).await.ok()
        })
    }
}

/// A failure that took this long has waited for a timeout.
const SLOW_FAILURE: Duration = Duration::from_secs(1);

/// The messages that one request could not read. The request goes on with the others.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadFailures {
    has_any: bool,
    slow_count: u32,
}

impl ReadFailures {
    /// Notes a message whose read failed after this time.
    pub fn note(&mut self, waited: Duration) {
        self.has_any = true;
        self.slow_count = self.slow_count.saturating_add(u32::from(waited >= SLOW_FAILURE));
    }

    /// Whether a message could not be read.
    #[must_use]
    pub fn has_any(self) -> bool {
        self.has_any
    }
}

/// The blobs of a batch, as far as they could be read.
type Blobs = Vec<Option<Bytes>>;

/// Reads messages that are asked for by their index, in ascending order. Any of them may be left out.
pub struct ReadAhead<'a> {
    mail: &'a AccountMail,
    rows: &'a [MessageRow],
    structures: BTreeMap<usize, Option<Vec<u8>>>,
    blobs: BTreeMap<usize, Option<Bytes>>,
    next: VecDeque<(Range<usize>, BoxFuture<'static, Blobs>)>,
    /// Other nodes and the cold tier are not asked for messages.
    stays_local: bool,
}

impl<'a> ReadAhead<'a> {
    /// For these messages. Nothing is read before one is asked for.
    #[must_use]
    pub fn new(mail: &'a AccountMail, rows: &'a [MessageRow]) -> Self {
        Self {
            mail,
            rows,
            structures: BTreeMap::new(),
            blobs: BTreeMap::new(),
            next: VecDeque::new(),
            stays_local: false,
        }
    }

    /// Once a request has waited for too many timeouts, a message that is not on this node fails at once.
    pub fn heed(&mut self, failures: ReadFailures) {
        self.stays_local = failures.slow_count >= IMAP_FETCH_FAILURES_MAX;
    }

    /// As [`AccountMail::structure`].
    ///
    /// # Errors
    /// The same.
    pub async fn structure(&mut self, index: usize) -> Result<Structure, StoreError> {
        let (row, rest) = self.split_at(index)?;
        if self.stays_local && !self.mail.is_local() {
            return Err(StoreError::BlobMissing(row.blob));
        }
        if !self.structures.contains_key(&index) && !rest.is_empty() && self.mail.is_local() {
            let batch = std::iter::once(row).chain(rest).take(BATCH_MESSAGES_MAX);
            let blobs: Vec<_> = batch.map(|row| row.blob).collect();
            let read = self.mail.read(|reader| {
                let structures = blobs.iter().map(|blob| reader.structure_of_blob(*blob));
                structures.collect::<Result<Vec<_>, _>>()
            });
            self.structures = (index..).zip(read.await.unwrap_or_default()).collect();
        }
        match self.structures.remove(&index) {
            Some(indexed) => self.mail.structure_from(row, indexed).await,
            None => self.mail.structure(row).await,
        }
    }

    /// As [`AccountMail::open`].
    ///
    /// # Errors
    /// The same.
    pub fn open(&mut self, index: usize) -> BoxFuture<'_, Result<MessageBytes, StoreError>> {
        Box::pin(async move {
            let (row, _) = self.split_at(index)?;
            match self.take_from_batch(index).await? {
                Some(bytes) => Ok(bytes),
                None => open_alone(self.mail, row, self.stays_local).await,
            }
        })
    }

    /// The same for work that no client waits for, which leaves a metered uplink alone.
    ///
    /// # Errors
    /// Also [`StoreError::Unavailable`] while a cold message has to wait for another uplink.
    pub fn open_in_background(&mut self, index: usize) -> BoxFuture<'_, Result<MessageBytes, StoreError>> {
        Box::pin(async move {
            let (row, _) = self.split_at(index)?;
            if let Some(bytes) = self.take_from_batch(index).await? {
                return Ok(bytes);
            }
            if let Some(reason) = self.mail.store().blobs().reason_to_wait(row.blob).await {
                return Err(StoreError::Unavailable(reason.to_owned()));
            }
            open_alone(self.mail, row, self.stays_local).await
        })
    }

    /// Opens a message for a caller that reads only its header. Of a cold message, no more can be read.
    ///
    /// # Errors
    /// As [`AccountMail::open`].
    pub fn open_header(
        &mut self,
        index: usize,
        structure: &Structure,
    ) -> BoxFuture<'_, Result<MessageBytes, StoreError>> {
        let end = structure.root().map_or(u64::MAX, |root| root.body_start);
        let is_complete = move |header: &MessageBytes| header.header_end() >= Some(end);
        Box::pin(async move {
            let (row, _) = self.split_at(index)?;
            if let Some(bytes) = self.take_from_batch(index).await? {
                return Ok(bytes);
            }
            if let Some(header) = self.mail.kept_header(row).await.filter(is_complete) {
                return Ok(header);
            }

            match open_alone(self.mail, row, self.stays_local).await {
                Err(error @ StoreError::BlobMissing(_)) if !self.stays_local => {
                    self.mail.header_of_peer(row).await.filter(is_complete).ok_or(error)
                }
                opened => opened,
            }
        })
    }

    /// The whole message, given what [`Self::open_header`] returned.
    ///
    /// # Errors
    /// As [`AccountMail::open`].
    pub fn open_rest(&mut self, index: usize, opened: MessageBytes) -> BoxFuture<'_, Result<MessageBytes, StoreError>> {
        Box::pin(async move {
            if opened.header_end().is_none() {
                return Ok(opened);
            }
            let (row, _) = self.split_at(index)?;
            open_alone(self.mail, row, self.stays_local).await
        })
    }

    async fn take_from_batch(&mut self, index: usize) -> Result<Option<MessageBytes>, StoreError> {
        let (row, rest) = self.split_at(index)?;
        if !self.mail.is_local() {
            self.mail.prefetch(rest);
        } else if !self.blobs.contains_key(&index) && row.size <= BATCH_BYTES_MAX {
            self.read_blobs(index).await;
        }
        match self.blobs.remove(&index).flatten() {
            Some(bytes) => self.mail.complete(row, MessageBytes::in_memory(bytes)).await.map(Some),
            None => Ok(None),
        }
    }

    async fn read_blobs(&mut self, index: usize) {
        self.blobs.clear();
        self.next.retain(|(batch, _)| batch.end > index);
        if !self.next.front().is_some_and(|(batch, _)| batch.contains(&index)) {
            self.next.clear();
        }
        while self.next.len() <= BATCHES_AHEAD {
            let batch = self.batch_from(self.next.back().map_or(index, |(last, _)| last.end));
            if batch.is_empty() {
                break;
            }
            self.next.push_back((batch.clone(), Box::pin(self.read(batch))));
        }
        if let Some((batch, blobs)) = self.next.pop_front() {
            self.blobs = batch.zip(blobs.await).collect();
        }
    }

    fn batch_from(&self, start: usize) -> Range<usize> {
        let mut bytes = 0_u64;
        let rows = self.rows.iter().skip(start).take(BATCH_MESSAGES_MAX).take_while(|row| {
            bytes = bytes.saturating_add(row.size);
            bytes <= BATCH_BYTES_MAX
        });
        start..start + rows.count()
    }

    fn read(&self, batch: Range<usize>) -> impl Future<Output = Blobs> + Send + use<> {
        let rows = self.rows.get(batch).unwrap_or_default();
        let ids: Vec<_> = rows.iter().map(|row| row.blob).collect();
        self.mail.store().blobs().read_small(ids)
    }

    fn split_at(&self, index: usize) -> Result<(&'a MessageRow, &'a [MessageRow]), StoreError> {
        let rows = self.rows.get(index..).and_then(<[_]>::split_first);
        rows.ok_or_else(|| StoreError::Internal("a message was read that was not announced".to_owned()))
    }
}

async fn open_alone(mail: &AccountMail, row: &MessageRow, stays_local: bool) -> Result<MessageBytes, StoreError> {
    if !stays_local {
        return mail.open(row).await;
    }
    match mail.store().open_local(row.blob).await {
        Some(blob) => mail.complete(row, blob).await,
        None => Err(StoreError::BlobMissing(row.blob)),
    }
}
