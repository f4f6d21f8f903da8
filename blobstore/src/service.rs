//! Answers other nodes about blobs.
//!
//! Whatever the bytes: no panic, bounded memory. A blob is made durable only after every frame of it was verified against
//! its name. A large blob that does not come to its end is dropped after
//! [`BLOB_PART_KEPT`], or after [`BLOB_TRANSFER_IDLE`] if its place is needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use core_types::limits::{
    BLOB_PAGE_MAX, BLOB_PART_KEPT, BLOB_TRANSFER_IDLE, BLOB_TRANSFERS_MAX, BLOB_VERIFIES_MAX, CHUNK_BYTES,
};
use core_types::{BlobId, BoxFuture, GroupId, NodeId};
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};
use transport::{Handler, Refused};

use crate::BlobStore;
use crate::error::BlobError;
use crate::format::Outline;
use crate::receiving::Receiving;
use crate::repair::{self, ReferencesOf};
use crate::run::run;
use crate::wire::{BlobProtocol, FRAMES_IN_FLIGHT, Request, Response};
use crate::writer::Sealed;

/// The service of [`transport::ServiceId::BLOB`].
pub struct BlobService {
    store: BlobStore,
    transfers: Mutex<BTreeMap<(NodeId, u64), Transfer>>,
    transfer_returned: Notify,
    /// The cold blobs that peers wait for, each with the time of the last request.
    downloads: Mutex<BTreeMap<BlobId, (Instant, Download)>>,
    verifies: Semaphore,
    references: Option<ReferencesOf>,
}

type Download = Shared<BoxFuture<'static, Result<Outline, BlobError>>>;

struct Transfer {
    touched: Instant,
    /// `None` while one of its frames is worked on.
    receiving: Option<Receiving>,
}

impl BlobService {
    /// Answers for this store.
    #[must_use]
    pub fn new(store: BlobStore) -> Self {
        Self {
            store,
            transfers: Mutex::default(),
            transfer_returned: Notify::new(),
            downloads: Mutex::default(),
            verifies: Semaphore::new(BLOB_VERIFIES_MAX),
            references: None,
        }
    }

    /// Lets others compare what this node is to have by its groups with what it has.
    #[must_use]
    pub fn with_references(self, references: ReferencesOf) -> Self {
        Self {
            references: Some(references),
            ..self
        }
    }

    async fn answer(&self, from: NodeId, request: Request) -> Result<Response, BlobError> {
        match request {
            Request::Put { id, file } => self.put(id, file).await,
            Request::Begin { transfer, id, outline } => self.begin((from, transfer), id, outline, 1).await,
            Request::BeginPipelined { transfer, id, outline } => {
                self.begin((from, transfer), id, outline, FRAMES_IN_FLIGHT).await
            }
            Request::Frame {
                transfer,
                index,
                encoded,
            } => self.frame((from, transfer), index, encoded).await,
            Request::Commit { transfer, id } => self.commit((from, transfer), id).await,
            Request::Abort { transfer } => {
                self.transfers.lock().remove(&(from, transfer));
                Ok(Response::Received { frames: 0 })
            }
            Request::Describe { id } => Ok(Response::Outline(self.store.stored(id).await?.table.outline())),
            Request::Open { id } => self.open(id).await,
            Request::ReadFrame { id, index } => self.read_frame(id, index).await,
            Request::ReadFiles { ids } => self.read_files(ids).await,
            Request::ReadHeader { id } => Ok(self.read_header(id).await),
            Request::Has { ids } => self.has(ids).await,
            Request::Compare {
                group,
                after,
                through,
                digest,
            } => self.compare(group, after, through, digest).await,
        }
    }

    async fn put(&self, id: BlobId, file: Bytes) -> Result<Response, BlobError> {
        let permit = self.verifies.acquire().await.map_err(|_| BlobError::Closed)?;
        let sealed = Sealed::verified(self.store.pool(), id, file).await?;
        // Held any longer, it would limit how many puts share a sync.
        drop(permit);
        self.store.put(&sealed).await?;
        Ok(Response::Stored)
    }

    async fn begin(
        &self,
        key: (NodeId, u64),
        id: BlobId,
        outline: Outline,
        frames_in_flight: usize,
    ) -> Result<Response, BlobError> {
        {
            let mut transfers = self.transfers.lock();
            let is_full = |transfers: &BTreeMap<(NodeId, u64), Transfer>| {
                transfers.keys().filter(|(node, _)| *node == key.0).count() >= BLOB_TRANSFERS_MAX
            };
            // A file's next frame may wait long behind mail.
            let idle_max = if is_full(&transfers) {
                BLOB_TRANSFER_IDLE
            } else {
                BLOB_PART_KEPT
            };
            transfers.retain(|_, transfer| transfer.touched.elapsed() < idle_max);
            let same = transfers.get(&key).and_then(|transfer| transfer.receiving.as_ref());
            if let Some(receiving) = same.filter(|receiving| receiving.id() == id) {
                return Ok(Response::Received {
                    frames: u32::try_from(receiving.count()).unwrap_or(u32::MAX),
                });
            }
            if is_full(&transfers) {
                return Ok(Response::Failed(
                    "too many large blob transfers from this node are in flight".to_owned(),
                ));
            }
        }
        let files = Arc::clone(self.store.files());
        let receiving = run(self.store.pool(), move || Receiving::new(&files, id, outline)).await??;
        let transfer = Transfer {
            touched: Instant::now(),
            receiving: Some(receiving.with_frames_in_flight(frames_in_flight)),
        };
        // A request that is asked again takes nothing back: its frames may have begun to come.
        self.transfers.lock().entry(key).or_insert(transfer);
        Ok(Response::Received { frames: 0 })
    }

    async fn frame(&self, key: (NodeId, u64), index: u32, encoded: Bytes) -> Result<Response, BlobError> {
        let Some(mut receiving) = self.take(key).await else {
            return Ok(Response::Missing);
        };
        let index = usize::try_from(index).unwrap_or(usize::MAX);
        let job = run(self.store.pool(), move || {
            receiving.add_in_any_order(index, encoded).map(|()| receiving)
        })
        .await;
        let response = match job {
            Ok(Ok(receiving)) => {
                let frames = u32::try_from(receiving.count()).unwrap_or(u32::MAX);
                let transfer = Transfer {
                    touched: Instant::now(),
                    receiving: Some(receiving),
                };
                self.transfers.lock().insert(key, transfer);
                Ok(Response::Received { frames })
            }
            Ok(Err(error)) | Err(error) => {
                self.transfers.lock().remove(&key);
                Err(error)
            }
        };
        self.transfer_returned.notify_waiters();
        response
    }

    async fn commit(&self, key: (NodeId, u64), id: BlobId) -> Result<Response, BlobError> {
        let Some(receiving) = self.take(key).await else {
            // A repeat of a commit whose answer was lost.
            let stored = self.store.has(id).await? && self.store.verify(id).await.is_ok();
            return Ok(if stored { Response::Stored } else { Response::Missing });
        };
        let stored = self.finish(receiving, id).await;
        self.transfers.lock().remove(&key);
        self.transfer_returned.notify_waiters();
        stored
    }

    async fn finish(&self, receiving: Receiving, id: BlobId) -> Result<Response, BlobError> {
        if receiving.id() != id {
            return Ok(Response::Missing);
        }
        let sealed = run(self.store.pool(), move || receiving.finish()).await??;
        self.store.put(&sealed).await?;
        Ok(Response::Stored)
    }

    /// Takes a transfer out to work on it; its place stays. Other requests for it wait meanwhile.
    async fn take(&self, key: (NodeId, u64)) -> Option<Receiving> {
        loop {
            let returned = self.transfer_returned.notified();
            if let Some(receiving) = self.transfers.lock().get_mut(&key)?.receiving.take() {
                return Some(receiving);
            }
            let _ = timeout(TAKE_AGAIN, returned).await;
        }
    }

    /// Describes a blob. The download of a cold one goes on between the requests, for as long as it takes.
    async fn open(&self, id: BlobId) -> Result<Response, BlobError> {
        if self.store.stub(id).await?.is_none() {
            return Ok(Response::Outline(self.store.stored(id).await?.table.outline()));
        }
        let download = {
            let mut downloads = self.downloads.lock();
            downloads.retain(|_, (asked, _)| asked.elapsed() < DOWNLOAD_KEPT);
            let (asked, download) = downloads.entry(id).or_insert_with(|| {
                let store = self.store.clone();
                let task = tokio::spawn(async move { Ok(store.stored(id).await?.table.outline()) });
                let outline: BoxFuture<'_, _> = Box::pin(async { task.await.unwrap_or(Err(BlobError::Closed)) });
                (Instant::now(), outline.shared())
            });
            *asked = Instant::now();
            download.clone()
        };
        let Ok(outline) = timeout(DOWNLOAD_WAIT, download).await else {
            return Ok(Response::Downloading);
        };
        self.downloads.lock().remove(&id);
        outline.map(Response::Outline)
    }

    async fn read_frame(&self, id: BlobId, index: u32) -> Result<Response, BlobError> {
        let _permit = self.verifies.acquire().await.map_err(|_| BlobError::Closed)?;
        let stored = self.store.stored(id).await?;
        let index = usize::try_from(index).unwrap_or(usize::MAX);
        let frame = run(self.store.pool(), move || stored.verified_encoded(index)).await?;
        if matches!(frame, Err(BlobError::Corrupt(_))) {
            self.store.quarantine_if_corrupt(id).await?;
        }
        Ok(Response::Frame(frame?))
    }

    async fn read_header(&self, id: BlobId) -> Response {
        match self.store.cold_header(id).await {
            Some(crate::ColdHeader { bytes, size }) => Response::Header { bytes, size },
            None => Response::Missing,
        }
    }

    /// Sends the files as they are. The caller verifies them, and asks for a bad one again by frames.
    async fn read_files(&self, ids: Vec<BlobId>) -> Result<Response, BlobError> {
        let files = Arc::clone(self.store.files());
        run(self.store.pool(), move || {
            let (mut found, mut bytes) = (Vec::new(), 0);
            for id in ids.into_iter().take(BLOB_PAGE_MAX) {
                let file = files.read_compressed(id, SMALL_FILE_BYTES_MAX);
                bytes += file.as_ref().map_or(0, Bytes::len);
                found.push(file);
                if bytes >= CHUNK_BYTES {
                    break;
                }
            }
            Response::Files(found)
        })
        .await
    }

    async fn has(&self, ids: Vec<BlobId>) -> Result<Response, BlobError> {
        if ids.len() > BLOB_PAGE_MAX {
            return Ok(Response::Failed(format!("more than {BLOB_PAGE_MAX} ids")));
        }
        Ok(Response::Has(self.store.has_all(ids).await?))
    }

    async fn compare(
        &self,
        group: GroupId,
        after: Option<BlobId>,
        through: BlobId,
        digest: [u8; 32],
    ) -> Result<Response, BlobError> {
        let Some(references) = &self.references else {
            return Ok(Response::Differs);
        };
        // Whoever asks has at most a page of them. One more than that cannot be the same.
        let mut ids = references(group).page(after, BLOB_PAGE_MAX + 1).await?;
        ids.retain(|id| *id <= through);
        let has = self.store.has_all(ids.clone()).await?;
        let there = ids.iter().zip(has).filter(|(_, has)| *has).map(|(id, _)| id);
        Ok(if repair::digest(there) == digest {
            Response::Same
        } else {
            Response::Differs
        })
    }
}

impl Handler<BlobProtocol> for BlobService {
    async fn handle(&self, from: NodeId, request: Request) -> Result<Response, Refused> {
        let answer = match self.answer(from, request).await {
            Ok(answer) => answer,
            Err(BlobError::WrongHash(id)) => {
                tracing::warn!(blob = %id, %from, "a peer sent data that does not match the blob's hash");
                Response::WrongHash
            }
            Err(BlobError::Full) => Response::Full,
            Err(BlobError::NotFound(_) | BlobError::Corrupt(_)) => Response::Missing,
            Err(error) => Response::Failed(error.to_string()),
        };
        Ok(answer)
    }
}

transport::impl_service!(BlobService, BlobProtocol);

/// How soon a waiting request notices that its transfer was dropped.
const TAKE_AGAIN: Duration = Duration::from_millis(250);
/// The largest file that travels in a batch.
const SMALL_FILE_BYTES_MAX: usize = 256 << 10;
/// How long a request waits for the cold tier. It is well below the asker's timeout.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(2);
/// How long a download is remembered after the last request for it.
const DOWNLOAD_KEPT: Duration = Duration::from_secs(60);
