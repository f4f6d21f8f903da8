//! The errors of a node's start and of the control plane's operations.

use std::net::SocketAddr;

use admin_error::AdminError;
use blobstore::BlobError;
use consensus::{ProposeError, QueryError};
use core_types::codec::CodecError;
use core_types::{DiskError, GroupId};
use directory::LookupError;
use mailstore::StoreError;
use platform::LockError;
use raft::log::LogError;
use raft::survivor::MergeError;
use raft::{GroupError, OpenError};
use state::Refusal;
use transport::RequestError;

/// Why an operation of the control plane failed. Background tasks report the error and retry.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClusterError {
    #[error(transparent)]
    Directory(#[from] LookupError),
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Recovery(AdminError),
    #[error(transparent)]
    Merge(#[from] MergeError),
    #[error("cannot salvage its mail: {0}")]
    Salvage(BoxError),
    #[error("it keeps its old replica until the new state is complete and the link is stable")]
    Superseded,
    #[error("group {0} is not open")]
    NotOpen(GroupId),
    #[error("the mirror does not have the current incarnation of group {0}")]
    MirrorOutdated(GroupId),
    #[error("the mirror of group {0} does not have all of its data yet")]
    MirrorBehind(GroupId),
}

/// An error that callers only log or show.
pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory is held by another process, or cannot be opened.
    #[error(transparent)]
    DataDirectory(#[from] LockError),
    /// The node belongs to no cluster yet.
    #[error("the data directory {0} belongs to no cluster: run `everpost cluster init` or `everpost node join` first")]
    NoIdentity(String),
    /// A file in the data directory cannot be used.
    #[error("{0}")]
    File(String),
    /// The log, the index or the blobs cannot be opened.
    #[error("{0}: {1}")]
    Storage(&'static str, String),
    /// Opening the index timed out, and the index was quarantined. A thread may still hang in it, so only the next
    /// process can rebuild it.
    #[error("the index was quarantined: {0}; it is rebuilt at the next start")]
    IndexStuck(String),
    /// The cluster port cannot be opened.
    #[error("cluster port: {0}")]
    Cluster(String),
    /// A socket cannot be bound.
    #[error("{service}: {address}: {error}")]
    Bind {
        /// Which service.
        service: &'static str,
        /// Where.
        address: SocketAddr,
        /// Why.
        error: std::io::Error,
    },
    /// The certificate for clients cannot be used.
    #[error("certificate: {0}")]
    Certificate(String),
    /// The admin socket cannot be created.
    #[error("admin socket: {0}")]
    AdminSocket(std::io::Error),
    /// The node was removed from its cluster.
    #[error("{0}")]
    Removed(String),
    /// The configuration lacks something.
    #[error("configuration: {0}")]
    Configuration(String),
}
