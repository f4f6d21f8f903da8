//! A message's bytes and structure, verified before a byte of them is handed out.

use std::collections::BTreeSet;
use std::ops::Range;

use blobstore::{BlobError, BlobReader, ColdHeader, Fetcher};
use bytes::Bytes;
use core_types::{BlobId, BoxFuture, GroupId, NodeId};
use mime::Structure;
use parking_lot::{Mutex, MutexGuard};
use state::delivered_to;
use state::rows::MessageRow;

use crate::delivered_to::complete_structure;
use crate::{AccountMail, MailStore, StoreError};

/// The largest message that is scanned again because an older scanner may have misread it. The result is not stored,
/// so each listing of the mailbox pays for it.
const RESCAN_BYTES_MAX: u64 = 256 * 1024;

/// A message's bytes, to be read in pieces.
pub struct MessageBytes(Source);

enum Source {
    /// A small message, verified already.
    Memory(Bytes),
    /// Only the header of a cold message.
    Header(ColdHeader),
    Blob(Box<OpenBlob>),
    /// A blob, and the Delivered-To field that it lacks.
    WithField(Box<MessageBytes>, String),
}

struct OpenBlob {
    /// Another one after the copy here turned out damaged, or could not be read.
    reader: Mutex<BlobReader>,
    blob: BlobId,
    size: u64,
    fetcher: Fetcher,
    /// Those that may have it.
    nodes: Vec<NodeId>,
}

impl MessageBytes {
    /// What this reads, and else a copy that this brings from one of these nodes.
    pub(crate) fn new(reader: BlobReader, fetcher: Fetcher, nodes: Vec<NodeId>) -> Self {
        Self(Source::Blob(Box::new(OpenBlob {
            blob: reader.id(),
            size: reader.len(),
            reader: Mutex::new(reader),
            fetcher,
            nodes,
        })))
    }

    pub(crate) fn in_memory(bytes: Bytes) -> Self {
        Self(Source::Memory(bytes))
    }

    pub(crate) fn with_field(self, field: String) -> Self {
        Self(match self.0 {
            Source::Memory(bytes) => Source::Memory(delivered_to::insert(&bytes, &field).into()),
            Source::Header(header) => Source::Header(ColdHeader {
                bytes: delivered_to::insert(&header.bytes, &field).into(),
                size: header.size.saturating_add(field.len() as u64),
            }),
            source => Source::WithField(Box::new(Self(source)), field),
        })
    }

    /// Where the readable octets end, if only the header can be read.
    pub(crate) fn header_end(&self) -> Option<u64> {
        match &self.0 {
            Source::Header(header) => Some(header.bytes.len() as u64),
            _ => None,
        }
    }

    /// Octets of the whole message.
    #[must_use]
    pub fn size(&self) -> u64 {
        match &self.0 {
            Source::Memory(bytes) => bytes.len() as u64,
            Source::Header(header) => header.size,
            Source::Blob(blob) => blob.size,
            Source::WithField(blob, field) => blob.size() + field.len() as u64,
        }
    }

    /// The bytes of a range, about one frame (1 MiB) at most: what follows is asked for with a later start. Empty at or
    /// beyond the end.
    ///
    /// # Errors
    /// [`StoreError::BlobMissing`] when the bytes turn out damaged and no other node has them; errors of the disk when it
    /// does not read them and no other node has them.
    pub fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            match &self.0 {
                Source::Memory(bytes) => {
                    let within = |offset: u64| usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
                    Ok(bytes.slice(within(range.start.min(range.end))..within(range.end)))
                }
                Source::Header(header) => {
                    // An empty piece would pass for the end of the message.
                    let body = header.bytes.len() as u64..header.size.min(range.end);
                    if body.contains(&range.start) {
                        return Err(StoreError::Internal("a read goes beyond a kept header".to_owned()));
                    }
                    Self::in_memory(header.bytes.clone()).read(range).await
                }
                Source::Blob(blob) => blob.read(range).await,
                Source::WithField(blob, field) => {
                    let (length, offset_max) = (field.len() as u64, delivered_to::START_BYTES as u64);
                    if range.start >= offset_max + length {
                        return blob
                            .read(range.start - length..range.end.max(range.start) - length)
                            .await;
                    }
                    let start = blob.read(0..range.end.max(offset_max)).await?;
                    Self::in_memory(start).with_field(field.clone()).read(range).await
                }
            }
        })
    }

    /// All bytes of a range, which the caller knows to be small.
    ///
    /// # Errors
    /// As [`MessageBytes::read`].
    pub fn read_all(&self, range: Range<u64>) -> BoxFuture<'_, Result<Vec<u8>, StoreError>> {
        Box::pin(async move {
            let end = range.end.min(self.size());
            let mut start = range.start;
            let mut bytes = Vec::with_capacity(usize::try_from(end.saturating_sub(start)).unwrap_or(0));
            while start < end {
                let piece = self.read(start..end).await?;
                if piece.is_empty() {
                    break;
                }
                start += piece.len() as u64;
                bytes.extend_from_slice(&piece);
            }
            Ok(bytes)
        })
    }
}

impl OpenBlob {
    async fn read(&self, range: Range<u64>) -> Result<Bytes, StoreError> {
        let reader = self.reader().clone();
        // Another node's copy is read on from the same place.
        let reader = match reader.read_range(range.clone()).next().await.transpose() {
            // The local copy was quarantined.
            Err(BlobError::Corrupt(_)) => self.fetcher.open_blob(self.blob, &self.nodes).await?,
            // The one here may be good, and would be opened again.
            Err(error @ BlobError::Disk(_)) => {
                tracing::warn!(blob = %self.blob, %error, "cannot read the local copy of a blob; reading from a peer instead");
                let elsewhere = self.fetcher.open_remote(self.blob, &self.nodes).await;
                elsewhere.map_err(|_| error)?
            }
            piece => return Ok(piece?.unwrap_or_default()),
        };
        *self.reader() = reader.clone();
        let piece = reader.read_range(range).next().await.transpose()?;
        Ok(piece.unwrap_or_default())
    }

    fn reader(&self) -> MutexGuard<'_, BlobReader> {
        self.reader.lock()
    }
}

impl MailStore {
    /// Opens a message's bytes: here, or, when this node lacks them, from another.
    ///
    /// # Errors
    /// [`StoreError::BlobMissing`] when no node that can be reached has them.
    pub fn open_blob(&self, blob: BlobId) -> BoxFuture<'_, Result<MessageBytes, StoreError>> {
        Box::pin(async move {
            self.open_blob_of(blob, self.blob_nodes(), self.inner.fetcher.clone())
                .await
        })
    }

    /// The same for a blob of a local group, whose members are asked before any other node.
    pub(crate) async fn open_blob_in(&self, group: GroupId, blob: BlobId) -> Result<MessageBytes, StoreError> {
        let groups = &self.inner.groups;
        let (Ok(membership), None) = (groups.membership(group), groups.alone(group)) else {
            return self.open_blob(blob).await;
        };
        let members = [membership.voters, membership.learners].concat();
        match self
            .open_blob_of(blob, members.clone(), self.inner.fetcher.clone())
            .await
        {
            Err(StoreError::BlobMissing(_)) => {}
            opened => return opened,
        }
        let mut others = self.blob_nodes();
        others.retain(|node| !members.contains(node));
        self.open_blob_of(blob, others, self.inner.fetcher.clone()).await
    }

    /// Opens a blob only if its bytes are on this node.
    pub(crate) async fn open_local(&self, blob: BlobId) -> Option<MessageBytes> {
        self.blobs().stub(blob).await.ok()?.is_none().then_some(())?;
        let reader = self.blobs().open_blob(blob).await.ok()?;
        Some(MessageBytes::new(reader, self.inner.fetcher.clone(), Vec::new()))
    }

    /// The fetcher with the timeouts for a group's site.
    pub(crate) async fn fetcher_for(&self, group: GroupId) -> Fetcher {
        match self.is_remote(group).await {
            true => self.inner.fetcher.over_wan(),
            false => self.inner.fetcher.clone(),
        }
    }

    /// The same, where these nodes have it, and this brings it.
    pub(crate) fn open_blob_of(
        &self,
        blob: BlobId,
        nodes: Vec<NodeId>,
        fetcher: Fetcher,
    ) -> BoxFuture<'_, Result<MessageBytes, StoreError>> {
        Box::pin(async move {
            let reader = self.open_with_failover(&fetcher, blob, &nodes, true).await?;
            Ok(MessageBytes::new(reader, fetcher, nodes))
        })
    }

    /// The nodes that may have the blobs of this node's groups: first those that vote in one of them, then those that only
    /// follow, the rest of the site, and those of other sites last.
    #[must_use]
    pub fn blob_nodes(&self) -> Vec<NodeId> {
        // The directory's voters may stand at another site, where nobody has these blobs, and nothing of this one's mail belongs. They are
        // all that a node knows before it has a group.
        let groups = self.inner.groups.groups();
        let (directory, mailboxes): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| *group == GroupId::DIRECTORY);
        let (mut voters, mut learners) = (BTreeSet::new(), BTreeSet::new());
        for group in if mailboxes.is_empty() { directory } else { mailboxes } {
            if let Ok(membership) = self.inner.groups.membership(group) {
                voters.extend(membership.voters);
                learners.extend(membership.learners);
            }
        }
        let learners = learners.difference(&voters);
        let mut nodes: Vec<NodeId> = voters.iter().chain(learners).copied().collect();
        if let Ok(cluster) = self.inner.groups.membership(GroupId::DIRECTORY) {
            for node in cluster.voters.into_iter().chain(cluster.learners) {
                if !self.inner.rpc.is_remote(node) && !nodes.contains(&node) {
                    nodes.push(node);
                }
            }
        }
        nodes.sort_by_key(|node| self.inner.rpc.is_remote(*node));
        nodes
    }
}

impl AccountMail {
    /// Opens a message's bytes.
    ///
    /// # Errors
    /// As [`MailStore::open_blob`].
    pub async fn open(&self, message: &MessageRow) -> Result<MessageBytes, StoreError> {
        let opened = match self.is_local() {
            true => self.store().open_blob_in(self.group(), message.blob).await,
            false => self.open_remote(message).await,
        };
        self.store().traffic().record_read(message.blob, &opened);
        self.complete(message, opened?).await
    }

    /// A cold message whose header this node keeps. Only the header can be read, with the empty line that ends it.
    pub fn kept_header<'a>(&'a self, message: &'a MessageRow) -> BoxFuture<'a, Option<MessageBytes>> {
        Box::pin(async move {
            let header = self.store().blobs().cold_header(message.blob).await?;
            self.complete(message, MessageBytes(Source::Header(header))).await.ok()
        })
    }

    /// The start of a message, for a caller that reads only header fields. A cold message is not downloaded if this
    /// node keeps its header.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn read_header<'a>(
        &'a self,
        message: &'a MessageRow,
        bytes_max: u64,
    ) -> BoxFuture<'a, Result<Vec<u8>, StoreError>> {
        Box::pin(async move {
            let bytes = match self.kept_header(message).await {
                Some(header) => header,
                None => self.open(message).await?,
            };
            let end = bytes.header_end().unwrap_or(u64::MAX).min(bytes_max);
            bytes.read_all(0..end).await
        })
    }

    /// Like [`Self::kept_header`], from another node.
    pub(crate) async fn header_of_peer(&self, message: &MessageRow) -> Option<MessageBytes> {
        let nodes = match self.is_local() {
            true => self.store().blob_nodes(),
            false => self.store().holders(self.group()).await.ok()?,
        };
        let header = self.store().inner.fetcher.cold_header(message.blob, &nodes).await?;
        self.complete(message, MessageBytes(Source::Header(header))).await.ok()
    }

    /// A message's part tree and envelope: from the index, or made from its bytes where the index does not keep it or
    /// keeps an older version of it. One that an older scanner may have misread is made anew if the message is small
    /// and can be read.
    ///
    /// # Errors
    /// As [`MailStore::open_blob`].
    pub async fn structure(&self, message: &MessageRow) -> Result<Structure, StoreError> {
        let here = match self.is_local() {
            true => Some(self.read(|reader| reader.structure_of_blob(message.blob)).await),
            false => None,
        };
        let kept = match here {
            // It lives elsewhere by now.
            None | Some(Err(StoreError::Refused(_))) => self.remote_structure(message).await?,
            Some(kept) => kept?,
        };
        self.structure_from(message, kept).await
    }

    /// The same, given what the index keeps.
    pub(crate) async fn structure_from(
        &self,
        message: &MessageRow,
        kept: Option<Vec<u8>>,
    ) -> Result<Structure, StoreError> {
        let kept = kept.and_then(|bytes| Structure::from_index(&bytes).ok());
        match kept.map(|(kept, is_doubtful)| (complete_structure(message, kept), is_doubtful)) {
            Some((kept, true)) if message.size <= RESCAN_BYTES_MAX => Ok(self.scan(message).await.unwrap_or(kept)),
            Some((kept, _)) => Ok(kept),
            None => self.scan(message).await,
        }
    }

    fn scan<'a>(&'a self, message: &'a MessageRow) -> BoxFuture<'a, Result<Structure, StoreError>> {
        Box::pin(async move {
            let bytes = self.open(message).await?;
            let mut scanner = mime::Scanner::new();
            let mut start = 0;
            loop {
                let piece = bytes.read(start..bytes.size()).await?;
                if piece.is_empty() {
                    return Ok(scanner.finish());
                }
                start += piece.len() as u64;
                scanner.feed(&piece);
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use core_types::{MailboxName, codec};

    use super::*;
    use crate::testing::TestStore;
    use crate::{DeliverTo, EnvelopeFrom};

    /// The subject shown for a message that says "blob", whose index entry of an older scanner says "index".
    async fn subject(size: u64, is_readable: bool) -> String {
        let test = TestStore::new(1).await;
        let account = &test.accounts[0];
        let mut bytes = b"Subject: blob\r\n\r\n".to_vec();
        bytes.resize(usize::try_from(size).unwrap(), b'x');
        let mut message = test.ingest(&bytes).await;
        let mut scanner = mime::Scanner::new();
        scanner.feed(b"Subject: index\r\n\r\nx");
        message.structure = codec::encode(mime::STRUCTURE_VERSION, &scanner.finish(), 4096).unwrap();
        let to = DeliverTo {
            address: account.address.clone(),
            accounts: vec![account.clone()],
            foreign: Vec::new(),
            notify: 0,
            original: None,
        };
        let results = test
            .store
            .deliver(&message, &EnvelopeFrom::default(), &[to], false)
            .await;
        assert!(results.iter().all(Result::is_ok));
        drop(message);
        let mail = test.store.account(account);
        let inbox = mail.select(&MailboxName::inbox()).await.unwrap().unwrap();
        if !is_readable {
            for path in test.disk.paths() {
                test.disk.make_unreadable(&path);
            }
        }
        let structure = mail.structure(&inbox.messages[0]).await.unwrap();
        String::from_utf8(structure.envelope().unwrap().subject.clone().unwrap()).unwrap()
    }

    #[tokio::test]
    async fn a_kept_header_gets_its_field_and_never_passes_for_the_whole_message() {
        let header = ColdHeader {
            bytes: Bytes::from("A: b\n\n"),
            size: 100,
        };
        let bytes = MessageBytes(Source::Header(header)).with_field("C: d\n".to_owned());
        assert_eq!(bytes.size(), 105);
        assert_eq!(bytes.read_all(0..11).await.unwrap(), b"C: d\nA: b\n\n");
        assert!(bytes.read_all(0..12).await.is_err());
    }

    #[tokio::test]
    async fn a_doubtful_structure_is_rescanned_only_for_a_small_message() {
        assert_eq!(subject(RESCAN_BYTES_MAX, true).await, "blob");
        assert_eq!(subject(RESCAN_BYTES_MAX + 1, true).await, "index");
    }

    #[tokio::test]
    async fn a_doubtful_structure_is_used_when_the_blob_cannot_be_read() {
        assert_eq!(subject(RESCAN_BYTES_MAX, false).await, "index");
    }
}
