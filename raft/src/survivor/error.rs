//! The errors of survivor mode and of the merge.
//!
//! None of them is stored or sent as a value. Peers, logs and health checks get the text.

use core_types::address::AddressError;
use core_types::codec::CodecError;
use core_types::{DiskError, KvError, NodeId};
use state::{ApplyError, Outcome, ReadError, Refusal};
use transport::CallError;

use super::island::IslandError;
use crate::config::{BarrierError, GroupError, OpenError};
use crate::log::LogError;
use crate::recovery::ReplicaError;
use consensus::{ProposeError, QueryError, Unavailable};

/// Why a node cannot start, follow or replicate an island, or answer a request about one.
#[derive(Debug, thiserror::Error)]
pub(super) enum SurvivorError {
    #[error("the local replica is incomplete")]
    ReplicaIncomplete,
    #[error("the survivor's journal is not replicated to this node yet")]
    JournalNotReplicated,
    #[error("the local state is at entry {applied}, but the survivor's fork point is {fork}")]
    AheadOfForkPoint { applied: u64, fork: u64 },
    #[error("the local state is not at the survivor's fork point")]
    NotAtForkPoint,
    #[error("{0:?}")]
    TakeOverRefused(Box<Outcome>),

    // A peer's response is unusable.
    #[error("an answer to another request")]
    UnexpectedResponse,
    #[error("it has no entries after {after}")]
    NoEntries { after: u64 },
    #[error("its journal replica has {bytes} bytes and does not match this journal")]
    ReplicaMismatch { bytes: u64 },

    // A peer's request is refused.
    #[error("the sender does not own this survivor-mode journal")]
    NotJournalOwner,
    #[error("the node is not in that incarnation of the group")]
    OtherIncarnation,
    #[error("the node has no replica of the group")]
    NoReplica,
    #[error("no large merge is under way")]
    NoLargeMerge,
    #[error("the island is closed")]
    IslandClosed,
    #[error("the log no longer has the entries after {after}")]
    EntriesPurged { after: u64 },

    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Island(#[from] IslandError),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Index(#[from] KvError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Why the merge of an island or of an ended incarnation did not complete. A merge can always be retried.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// The next attempt merges the journal under another id.
    #[error("another version of the survivor-mode journal was merged meanwhile")]
    BranchTaken,
    /// A merge op has an unknown outcome.
    #[error("the group does not answer")]
    NoAnswer,
    /// A merge op had an outcome other than success.
    #[error("{0:?}")]
    Refused(Box<Outcome>),
    /// The merge barrier could not record a voter as lost.
    #[error("cannot record the loss of node {0}: {1:?}")]
    LossNotRecorded(NodeId, Option<Box<Outcome>>),
    /// A node with a journal replica could not record the survivor as lost.
    #[error("cannot record the loss of a node: {0:?}")]
    SurvivorLossNotRecorded(Option<Box<Outcome>>),
    /// The survivor could not record itself as lost.
    #[error("cannot record this node's absence: {0:?}")]
    AbsenceNotRecorded(Option<Box<Outcome>>),
    /// The group is not open on this node.
    #[error("no replica on this node")]
    NoReplica,
    /// The replica was closed or reopened during the merge.
    #[error("the local replica was closed")]
    ReplicaClosed,
    /// The read of the trunk did not run.
    #[error("the local replica did not answer")]
    ReplicaSilent,
    /// The read of the island did not run.
    #[error("the island does not answer")]
    IslandUnreadable,
    /// The ended replica and the trunk share no history.
    #[error("the two replicas have no incarnation in common")]
    NoCommonIncarnation,
    /// An unknown account has to wait for the merge of an ended directory replica.
    #[error("the directory's changes are not merged yet")]
    DirectoryNotMerged,
    /// There is no domain for the substitute address of an unknown account.
    #[error("an account needs a new address, and there is no domain: see `everpost domain add`")]
    NoDomain,
    /// The directory refused a step of restoring an account.
    #[error("cannot restore an account: {0}")]
    AccountNotRestored(Refusal),
    /// A substitute address is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The group cannot be used on this node now.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// No quorum confirmed a read.
    #[error(transparent)]
    Barrier(#[from] BarrierError),
    /// An op was not committed, or has an unknown outcome.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The trunk cannot be queried.
    #[error(transparent)]
    Query(#[from] QueryError),
    /// The trunk's replica refused a read.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The ended replica cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The ended replica cannot be read.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// The island cannot be prepared for the merge.
    #[error(transparent)]
    Island(#[from] IslandError),
    /// The tail of the log cannot be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// Rows cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An account is too large to encode.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The index failed.
    #[error(transparent)]
    Index(#[from] KvError),
    /// The commit position cannot be synced.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A file cannot be read or written.
    #[error(transparent)]
    Disk(#[from] DiskError),
}
