//! The errors of a node's start and of the control plane's operations.

use std::net::SocketAddr;

use admin_error::AdminError;
use blobstore::BlobError;
use consensus::{ProposeError, QueryError, Unavailable};
use core_types::codec::CodecError;
use core_types::{DiskError, GroupId, NodeId};
use directory::{LookupError, RecordError};
use mailstore::StoreError;
use platform::LockError;
use raft::log::LogError;
use raft::survivor::MergeError;
use raft::{BarrierError, GroupError, OpenError, RepairError, ReplicaError};
use state::Refusal;
use transport::{IdentityError, RequestError};

use crate::files::IDENTITY;
use crate::membership::handover::HandoverError;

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
    Salvage(Box<Self>),
    #[error("group {0}: {1}")]
    Barrier(GroupId, BarrierError),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    #[error(transparent)]
    Repair(#[from] RepairError),
    #[error(transparent)]
    Handover(#[from] HandoverError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Transport(#[from] transport::StartError),
    #[error(transparent)]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("this node's replica of the directory is empty")]
    NoAuthority,
    #[error("a node's clock is beyond the last date that a certificate can have")]
    ClockBeyondCertificates,
    #[error("the file `{IDENTITY}` has a key that was replaced: replace this node")]
    KeyReplaced,
    #[error(transparent)]
    Blocked(#[from] Blocked),
    #[error("it keeps its old replica until the new state is complete and the link is stable")]
    Superseded,
    #[error("group {0} is not open")]
    NotOpen(GroupId),
    #[error("the mirror does not have the current incarnation of group {0}")]
    MirrorOutdated(GroupId),
    #[error("the mirror of group {0} does not have all of its data yet")]
    MirrorBehind(GroupId),
}

/// A precondition of deleting or recovering data that does not hold now. Administrators see it as the reason for a wait.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Blocked {
    #[error("the local replica is a closed mirror")]
    ClosedMirror,
    #[error("group {0} is still in its old incarnation on this node")]
    OldIncarnation(GroupId),
    #[error("this node's groups are changing")]
    GroupsChanging,
    #[error("other replicas have to be merged first")]
    OtherReplicasUnmerged,
    #[error("the replica is not open")]
    ReplicaNotOpen,
    #[error("the placement has changed")]
    PlacementChanged,
    #[error("the voters are changing")]
    VotersChanging,
    #[error("node {0} is unreachable or has not verified all blobs yet")]
    NodeUnverified(NodeId),
    #[error("changes from survivor mode or a recovery are not merged yet")]
    GroupUnmerged,
    #[error("the replica of group {0} is in use")]
    ReplicaInUse(GroupId),
    #[error("the placement of group {0} has changed")]
    GroupPlacementChanged(GroupId),
    #[error("the manifest of group {0} is still being written")]
    ManifestInUse(GroupId),
    #[error("its replicas are being opened or moved")]
    ReplicasChanging,
    #[error("the job was removed")]
    JobRemoved,
    #[error("an account is being moved to its site")]
    AccountArriving,
    #[error("the same message is being stored again")]
    StoredAgain,
    #[error("the search index is not rewritten yet")]
    SearchIndex,
    #[error("the cold tier's copy is not deleted yet")]
    ColdCopy,
    #[error("its replica of group {0} is closed: enlarge its disk, or delete other files")]
    DiskFull(GroupId),
    #[error("its replica of group {0} needs repair")]
    NeedsRepair(GroupId),
    #[error("it has changes from survivor mode or a recovery that are not merged yet")]
    NodeUnmerged,
    #[error("an account is being moved to its site, and may have the same message")]
    MayArriveAgain,
    #[error("the manifest is not rewritten yet")]
    Manifest,
    #[error("the Raft log is not compacted yet")]
    Log,
}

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
