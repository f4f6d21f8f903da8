//! Reading blobs of other nodes, and getting back what is missing or wrong here.
//!
//! Every frame is verified against the blob's name when it arrives; a peer that sends something else is passed over.
//! Memory: one frame at a time; a few more where they come from another site over several links (`stripes`).

mod batches;
mod partial;
mod stripes;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use core_types::limits::{BLOB_FETCH_FAR_ATTEMPTS, BLOB_FETCH_FAR_TIMEOUT, BLOB_FETCH_TIMEOUT, BLOB_STRIPED_MAX};
use core_types::{BlobId, BoxFuture, NodeId};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use transport::{CallError, Class, Protocol, RequestError, Rpc};

use self::partial::PartialBlobs;
use self::stripes::Stripes;
use crate::BlobStore;
use crate::cold::ColdHeader;
use crate::error::BlobError;
use crate::format::Outline;
use crate::reader::BlobReader;
use crate::receiving::Receiving;
use crate::run::run;
use crate::unresponsive::UnresponsiveVoters;
use crate::wire::{BlobProtocol, Request, Response};

/// Gets blobs from peers.
#[derive(Clone)]
pub struct Fetcher {
    store: BlobStore,
    rpc: Arc<dyn Rpc>,
    line: &'static LinkProfile,
    /// Who left a question unanswered lately is asked last.
    silent: Arc<UnresponsiveVoters>,
    is_urgent: bool,
    /// Whether a cold blob waits for an unmetered uplink.
    may_wait: bool,
    /// How long a peer may download a blob from its cold tier.
    download_timeout: Duration,
    /// Held for each blob that comes over several lanes.
    striped: Arc<Semaphore>,
    parts: Arc<PartialBlobs>,
}

/// The expected speed of the link to the peers.
struct LinkProfile {
    /// For one frame.
    timeout: Duration,
    attempts: usize,
}

/// For how long a node that left a question unanswered is asked last. Reason: that costs nothing where others have the blob.
const ASKED_LAST_FOR: Duration = Duration::from_secs(60);

/// How long a peer may download a blob from its cold tier. The tier's own timeouts end a download that stalls.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(1800);

static NEAR: LinkProfile = LinkProfile {
    timeout: BLOB_FETCH_TIMEOUT,
    attempts: 1,
};
static FAR: LinkProfile = LinkProfile {
    timeout: BLOB_FETCH_FAR_TIMEOUT,
    attempts: BLOB_FETCH_FAR_ATTEMPTS,
};

/// A blob that is read from peers, frame by frame.
pub(crate) struct RemoteBlob {
    rpc: Arc<dyn Rpc>,
    class: Class,
    id: BlobId,
    outline: Outline,
    nodes: Vec<NodeId>,
    /// The place of the one that sent the last frame.
    good: AtomicUsize,
    line: &'static LinkProfile,
}

/// Asks a peer one thing.
pub(crate) async fn ask(
    rpc: &Arc<dyn Rpc>,
    to: NodeId,
    class: Class,
    request: &Request,
    timeout: Duration,
) -> Result<Response, BlobError> {
    ask_by(rpc, 0, to, class, request, timeout).await
}

fn ask_by<'a>(
    rpc: &'a Arc<dyn Rpc>,
    lane: usize,
    to: NodeId,
    class: Class,
    request: &'a Request,
    timeout: Duration,
) -> BoxFuture<'a, Result<Response, BlobError>> {
    Box::pin(async move {
        let bytes = BlobProtocol::encode_request(request)?;
        let answer = rpc
            .call_by(lane, to, class, BlobProtocol::SERVICE, bytes, timeout)
            .await;
        BlobProtocol::decode_result(answer).map_err(peer_error)
    })
}

fn peer_error(error: RequestError) -> BlobError {
    match error {
        RequestError::Decode(error) => error.into(),
        RequestError::Unknown(_) => BlobError::OlderPeer,
        error => BlobError::Peer(CallError::from(error).to_string()),
    }
}

impl Fetcher {
    /// For this store, over these requests.
    #[must_use]
    pub fn new(store: BlobStore, rpc: Arc<dyn Rpc>) -> Self {
        Self {
            store,
            rpc,
            line: &NEAR,
            silent: Arc::default(),
            is_urgent: false,
            may_wait: false,
            download_timeout: DOWNLOAD_TIMEOUT,
            striped: Arc::new(Semaphore::new(BLOB_STRIPED_MAX)),
            parts: Arc::default(),
        }
    }

    /// The same for peers at another site.
    #[must_use]
    pub fn over_wan(&self) -> Self {
        Self {
            line: &FAR,
            ..self.clone()
        }
    }

    /// The same for mail on its way: what [`Self::fetch`] gets from another site goes before bulk, and over a metered link where no other
    /// one is left.
    #[must_use]
    pub fn urgently(&self) -> Self {
        Self {
            is_urgent: true,
            ..self.clone()
        }
    }

    /// The same for work that can wait: [`Self::fetch`] fails with [`BlobError::Postponed`] rather than download a cold
    /// blob over a metered uplink.
    pub(crate) fn in_background(self) -> Self {
        Self { may_wait: true, ..self }
    }

    /// Asks a node which of at most [`core_types::limits::BLOB_PAGE_MAX`] blobs it has. `None` if it does not say.
    pub async fn has_on(&self, node: NodeId, ids: &[BlobId]) -> Option<Vec<bool>> {
        let request = Request::Has { ids: ids.to_vec() };
        match ask(&self.rpc, node, Class::Bulk, &request, BLOB_FETCH_TIMEOUT).await {
            Ok(Response::Has(has)) if has.len() == ids.len() => Some(has),
            _ => None,
        }
    }

    /// Opens a blob here, or else at the first of these nodes that has it.
    ///
    /// # Errors
    /// [`BlobError::Unavailable`] when no node that can be reached has it: the message exists, and must be shown as one
    /// that cannot be read now, never as an empty one.
    pub async fn open_blob(&self, id: BlobId, nodes: &[NodeId]) -> Result<BlobReader, BlobError> {
        match self.store.open_blob(id).await {
            Ok(reader) => Ok(reader),
            // A peer may still have the file, or reach the tier. More likely it fails too, so each is asked only once.
            Err(error @ BlobError::Tier(_)) => {
                tracing::debug!(blob = %id, %error, "cannot read a cold blob; asking the peers");
                let impatient = Self {
                    download_timeout: Duration::ZERO,
                    ..self.clone()
                };
                impatient.open_remote(id, nodes).await
            }
            Err(error) => {
                if !matches!(error, BlobError::NotFound(_)) {
                    tracing::warn!(blob = %id, %error, "cannot read the local copy of a blob; reading from a peer instead");
                }
                self.open_remote(id, nodes).await
            }
        }
    }

    /// Opens a blob at the first of these nodes, other than this one, that has it: what is here cannot be read.
    ///
    /// # Errors
    /// [`BlobError::Unavailable`] when no node that can be reached has it.
    pub fn open_remote<'a>(&'a self, id: BlobId, nodes: &'a [NodeId]) -> BoxFuture<'a, Result<BlobReader, BlobError>> {
        Box::pin(async move { Ok(BlobReader::remote(self.remote(id, nodes, Class::Blob).await?)) })
    }

    /// A cold blob's header, from the first of these nodes that keeps it. That node checks it against its checksum; it
    /// cannot be verified against the blob's name.
    pub fn cold_header<'a>(&'a self, id: BlobId, nodes: &'a [NodeId]) -> BoxFuture<'a, Option<ColdHeader>> {
        Box::pin(async move {
            let (request, silent) = (Request::ReadHeader { id }, self.silent.among(nodes));
            for node in self.in_order(nodes) {
                if silent.contains(&node) || !self.rpc.is_reachable(node) {
                    continue;
                }
                let answer = ask(&self.rpc, node, Class::Blob, &request, BLOB_FETCH_TIMEOUT).await;
                if let Ok(Response::Header { bytes, size }) = answer {
                    return Some(ColdHeader { bytes, size });
                }
            }
            None
        })
    }

    /// Makes sure that a blob is whole and durable here, and gets it from the first of these nodes that has it. A blob that
    /// the site has in its cold tier only gets a stub.
    ///
    /// # Errors
    /// [`BlobError::Unavailable`]; errors of the store.
    pub fn fetch<'a>(&'a self, id: BlobId, nodes: &'a [NodeId]) -> BoxFuture<'a, Result<(), BlobError>> {
        Box::pin(async move {
            match self.store.verify(id).await {
                Ok(_) => return Ok(()),
                Err(BlobError::NotFound(_)) if self.store.journal().claim(id) => return Ok(()),
                Err(BlobError::NotFound(_) | BlobError::Corrupt(_) | BlobError::Disk(_)) => {}
                Err(error) => return Err(error),
            }
            let is_far = nodes.iter().any(|node| self.rpc.is_remote(*node));
            if !self.is_urgent && Box::pin(self.store.adopt(id, self.may_wait)).await? {
                return Ok(());
            }
            let class = if is_far && self.is_urgent {
                Class::Blob
            } else {
                Class::Bulk
            };
            let remote = self.remote(id, nodes, class).await?;
            let (files, outline) = (Arc::clone(self.store.files()), remote.outline.clone());
            let mut receiving = match self.parts.take(id) {
                Some(begun) => begun,
                None => run(self.store.pool(), move || Receiving::new(&files, id, outline)).await??,
            };
            let lacking = receiving.count()..remote.outline.hashes.len();
            let lanes = remote
                .nodes
                .first()
                .map_or(1, |node| self.rpc.lanes(*node))
                .min(lacking.len());
            let striped = (lanes > 1).then(|| self.striped.try_acquire().ok()).flatten();
            let mut stripes = Stripes::new(&remote, if striped.is_some() { lanes } else { 1 });
            for index in lacking {
                let Some(encoded) = stripes.frame(index).await else {
                    if is_far && index > 0 {
                        self.parts.keep(receiving);
                    }
                    return Err(BlobError::Unavailable(id));
                };
                receiving = run(self.store.pool(), move || {
                    receiving.add(index, &encoded).map(|()| receiving)
                })
                .await??;
            }
            let sealed = run(self.store.pool(), move || receiving.finish()).await??;
            self.store.put(&sealed).await
        })
    }

    async fn remote(&self, id: BlobId, nodes: &[NodeId], class: Class) -> Result<RemoteBlob, BlobError> {
        let nodes = self.in_order(nodes);
        for (position, node) in nodes.iter().enumerate() {
            // Not part of each session that may read.
            match Box::pin(self.describe(id, *node, class)).await {
                Ok(Response::Outline(outline)) if outline.verify(id).is_ok() => {
                    // The others are asked too when this one fails on the way.
                    let mut order = nodes.clone();
                    order.rotate_left(position);
                    return Ok(RemoteBlob {
                        rpc: Arc::clone(&self.rpc),
                        class,
                        id,
                        outline,
                        nodes: order,
                        good: AtomicUsize::new(0),
                        line: self.line,
                    });
                }
                Ok(answer) => tracing::debug!(blob = %id, %node, ?answer, "the peer does not have the blob"),
                Err(error) => tracing::debug!(blob = %id, %node, %error, "the peer was not asked with success"),
            }
        }
        Err(BlobError::Unavailable(id))
    }
}

impl Fetcher {
    /// These nodes but this one; who left a question unanswered lately comes last.
    fn in_order(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let silent = self.silent.among(nodes);
        let mut nodes: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != self.rpc.node()).collect();
        nodes.sort_by_key(|node| silent.contains(node));
        nodes
    }

    /// Asks a node what it has of a blob, and remembers whether it answered.
    async fn describe(&self, id: BlobId, node: NodeId, class: Class) -> Result<Response, BlobError> {
        let (mut request, began) = (Request::Open { id }, Instant::now());
        loop {
            let asked = Instant::now();
            let answer = BlobProtocol::call(&*self.rpc, node, class, &request, BLOB_FETCH_TIMEOUT).await;
            if answer.is_err() && asked.elapsed() >= BLOB_FETCH_TIMEOUT {
                self.silent.is_silent_for(node, ASKED_LAST_FOR);
            } else {
                self.silent.answered(node);
            }
            match answer {
                Ok(Response::Downloading) if began.elapsed() < self.download_timeout => {}
                Err(RequestError::Unknown(_)) if matches!(request, Request::Open { .. }) => {
                    request = Request::Describe { id }
                }
                answer => return answer.map_err(peer_error),
            }
        }
    }
}

impl RemoteBlob {
    pub(crate) fn id(&self) -> BlobId {
        self.id
    }

    pub(crate) fn raw_len(&self) -> u64 {
        self.outline.raw_len
    }

    /// A frame of the message, verified.
    pub(crate) async fn frame(&self, index: usize) -> Result<Bytes, BlobError> {
        self.first_good(index, 0, self.line.timeout, |raw, _| raw).await
    }

    /// A frame as the peer sent it, verified, over one of so many lanes.
    async fn encoded_frame(&self, index: usize, lane: usize, lanes: usize) -> Result<Bytes, BlobError> {
        // All of them may lead over one slow line.
        let timeout = self.line.timeout.saturating_mul(u32::try_from(lanes).unwrap_or(1));
        self.first_good(index, lane, timeout, |_, encoded| encoded).await
    }

    /// The first peer's answer that is that frame.
    async fn first_good(
        &self,
        index: usize,
        lane: usize,
        timeout: Duration,
        pick: impl Fn(Bytes, Bytes) -> Bytes,
    ) -> Result<Bytes, BlobError> {
        let number = u32::try_from(index).map_err(|_| BlobError::OutOfRange)?;
        let request = Request::ReadFrame {
            id: self.id,
            index: number,
        };
        let attempts = self.nodes.len().saturating_mul(self.line.attempts);
        let good = self.good.load(Ordering::Relaxed);
        for (place, node) in self.nodes.iter().enumerate().cycle().skip(good).take(attempts) {
            let answer = ask_by(&self.rpc, lane, *node, self.class, &request, timeout).await;
            if let Ok(Response::Frame(encoded)) = answer {
                // Some 2 ms at most, and at the pace of the network: not worth a thread's wake-up.
                match self.outline.decode_frame(index, &encoded) {
                    Ok(raw) => {
                        self.good.store(place, Ordering::Relaxed);
                        return Ok(pick(raw.into(), encoded));
                    }
                    Err(error) => tracing::warn!(blob = %self.id, %node, %error, "a peer sent an invalid blob frame"),
                }
            }
        }
        Err(BlobError::Unavailable(self.id))
    }
}

#[cfg(test)]
mod tests;
