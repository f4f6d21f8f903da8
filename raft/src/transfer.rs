//! Snapshots on their way between nodes: chunks of the file, each a request of its own, resumable where the last one ended.
//!
//! The receiver writes into `snapshots/<group>-<incarnation>-incoming`. A chunk that it has is passed over; one that leaves a
//! gap, overflows, or would go beyond the announced length is refused, and what was received is dropped. Nothing is installed
//! before length, structure and hash of the whole file were verified.
//! Not here: what is done with a whole file ([`crate::machine`]).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use core_types::{Disk, DiskError, DiskErrorKind, File, GroupId, NodeId, OpenMode, limits};
use openraft::errors::{NetworkError, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use transport::{CallError, Class};

use crate::blocking;
use crate::frame::{Chunk, Request, Response};
use crate::network::Network;
use crate::snapshot::{self, SnapshotFile};
use crate::types::{TypeConfig, Vote};

/// How long a chunk may take: it has the lowest priority, and up to a mebibyte.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the other end may take to verify and install, beside the time for the snapshot's size.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The slowest install. All groups of a new node may install at once, on one hard disk.
const INSTALL_BYTES_PER_SECOND: u64 = 128 * 1024;
/// Snapshots that a node sends to mirrors at a time: on a slow line each chunk has to come in its time.
pub(crate) const WAN_CHUNKS_IN_FLIGHT: usize = 4;
/// Octets of a chunk for another site. Reason: the transport reads a request for half a minute at most, and all nodes share the line.
const WAN_CHUNK_BYTES: usize = 256 * 1024;
/// Chunks that may be lost one after the other before the transfer is left to openraft's next attempt.
const RETRIES: u32 = 5;

/// Sends a file and waits until it is installed. Where that fails for another reason than the way there, the file is looked at
/// again: it may have been damaged since it was made, and would be refused for ever.
pub(crate) async fn send(
    network: &Network,
    to: NodeId,
    vote: Vote,
    file: SnapshotFile,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    // One that is away fails at once: it waits for nobody, and no log is kept for it.
    let is_reachable = network.rpc.is_reachable(to);
    let transfers = Arc::clone(&file.transfers);
    let transfer = is_reachable.then(|| transfers.begin());
    let _turn = match network.group != GroupId::DIRECTORY && network.rpc.is_remote(to) && is_reachable {
        true => network.far_snapshots.acquire().await.ok(),
        false => None,
    };
    let sent = send_once(network, to, vote, &file).await;
    if let Some(transfer) = transfer.filter(|_| sent.is_ok()) {
        transfer.complete();
    }
    if matches!(sent, Err(StreamingError::Network(_))) {
        let look = blocking::run(&*network.pool, move || {
            file.check_again();
            Ok(())
        });
        look.await
            .map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
    }
    sent
}

async fn send_once(
    network: &Network,
    to: NodeId,
    vote: Vote,
    file: &SnapshotFile,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let is_far = network.rpc.is_remote(to);
    let room = if is_far { WAN_CHUNK_BYTES } else { limits::CHUNK_BYTES };
    // A site needs the directory also when only a metered link leads there, which bulk does not take.
    let is_urgent = network.group == GroupId::DIRECTORY && is_far;
    let class = if is_urgent {
        Class::Blob
    } else {
        network.rpc.mirror_class(to)
    };
    let mut offset = 0;
    let mut failures = 0;
    loop {
        let length = usize::try_from(file.length - offset).unwrap_or(usize::MAX).min(room);
        let source = Arc::clone(&file.file);
        let read = blocking::run(&*network.pool, move || {
            let mut bytes = vec![0; length];
            source.read_exact_at(offset, &mut bytes)?;
            Ok(bytes)
        });
        let bytes = read
            .await
            .map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
        let chunk = Chunk {
            vote,
            hash: file.hash,
            length: file.length,
            offset,
            bytes: Bytes::from(bytes),
        };
        match network
            .call(to, class, Request::SnapshotChunk(chunk), CHUNK_TIMEOUT)
            .await
        {
            Ok(Response::SnapshotChunk { vote: theirs, .. }) if theirs > vote => {
                return Ok(SnapshotResponse::new(theirs));
            }
            // The other end says where it wants to go on; never beyond what it was sent.
            Ok(Response::SnapshotChunk { next, .. }) if next <= offset + length as u64 => {
                failures = if next > offset { 0 } else { failures + 1 };
                offset = next;
                if offset == file.length {
                    break;
                }
            }
            Ok(_) => return Err(unexpected()),
            Err(CallError::NoAnswer(_) | CallError::Busy(_)) => failures += 1,
            Err(error) => return Err(StreamingError::Unreachable(Unreachable::new(&error))),
        }
        if failures > RETRIES {
            return Err(StreamingError::Network(NetworkError::from_string(
                "the snapshot transfer makes no progress",
            )));
        }
    }
    let install = Request::SnapshotInstall { vote, hash: file.hash };
    let timeout = INSTALL_TIMEOUT + Duration::from_secs(file.length / INSTALL_BYTES_PER_SECOND);
    match network.call(to, class, install, timeout).await {
        Ok(Response::SnapshotInstalled(response)) => Ok(response),
        Ok(_) => Err(unexpected()),
        Err(error) => Err(StreamingError::Network(NetworkError::new(&error))),
    }
}

fn unexpected() -> StreamingError<TypeConfig> {
    StreamingError::Network(NetworkError::from_string("an answer to another request"))
}

/// A snapshot that is being received.
pub(crate) struct Incoming {
    path: String,
    file: Arc<dyn File>,
    hash: [u8; 32],
    length: u64,
    received: u64,
}

impl Incoming {
    /// Begins a new file in place of what was received before.
    pub(crate) fn create(disk: &dyn Disk, path: String, chunk: &Chunk) -> Result<Self, DiskError> {
        if chunk.length > disk.free_bytes()? {
            return Err(DiskError::new(
                DiskErrorKind::Full,
                &path,
                "no disk space for the snapshot",
            ));
        }
        disk.create_dir_all(snapshot::DIRECTORY)?;
        let file = disk.open(&path, OpenMode::CreateOrOpen)?;
        file.set_len(0)?;
        Ok(Self {
            path,
            file,
            hash: chunk.hash,
            length: chunk.length,
            received: 0,
        })
    }

    pub(crate) fn is_of(&self, chunk: &Chunk) -> bool {
        self.hash == chunk.hash && self.length == chunk.length
    }

    pub(crate) fn hash(&self) -> &[u8; 32] {
        &self.hash
    }

    /// Adds a chunk and says which offset is wanted next.
    ///
    /// # Errors
    /// `Other` for a chunk that leaves a gap or goes beyond the length: what was received is worth nothing then.
    pub(crate) fn add(&mut self, chunk: &Chunk) -> Result<u64, DiskError> {
        let refuse = |what: &str| Err(DiskError::new(DiskErrorKind::Other, &self.path, what));
        let end = chunk.offset.checked_add(chunk.bytes.len() as u64);
        match end {
            Some(end) if end <= self.length => {}
            _ => return refuse("a chunk beyond the end of the snapshot"),
        }
        if chunk.offset < self.received {
            return Ok(self.received); // It was sent again because its answer was lost.
        }
        if chunk.offset > self.received {
            return refuse("a chunk after a gap");
        }
        self.file.write_at(chunk.offset, &chunk.bytes)?;
        self.received += chunk.bytes.len() as u64;
        Ok(self.received)
    }

    /// Verifies the whole file and gives it its name.
    pub(crate) fn finish(self, disk: &dyn Disk) -> Result<SnapshotFile, DiskError> {
        if self.received != self.length {
            return Err(DiskError::new(
                DiskErrorKind::Other,
                &self.path,
                "the snapshot is incomplete",
            ));
        }
        self.file.sync_data()?;
        let mut verified = snapshot::verify(disk, &self.path)?;
        if verified.hash != self.hash || verified.length != self.length {
            return Err(DiskError::new(
                DiskErrorKind::Other,
                &self.path,
                "not the snapshot that was announced",
            ));
        }
        let path = snapshot::path_of(&verified.header);
        snapshot::publish(disk, &self.path, &path)?;
        verified.path = path;
        Ok(verified)
    }
}
