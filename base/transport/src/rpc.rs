//! Requests between nodes, as those who make and answer them see it.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use core_types::{NodeId, SiteId};

/// What a request is for; decides its priority, the greater the more urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Chunks of snapshots, repair. Never over a metered link: where there is no other one, the node is [`CallError::Unreachable`].
    Bulk,
    /// Large work that somebody waits for, but that mail overtakes: uploaded files, and the log for a replica that
    /// catches up. Only within a site. Relays and the peer treat it as [`Self::Bulk`].
    Batch,
    /// Messages on their way to a receipt.
    Blob,
    /// Small requests of the mail store and of administration.
    Store,
    /// Log entries.
    Log,
    /// Votes, heartbeats, liveness.
    Control,
    /// As [`Self::Control`], for heartbeats that nobody waits for. They may wait a moment to share a packet.
    Periodic,
}

/// Who answers a request at the other node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceId(pub u16);

impl ServiceId {
    /// The crate `raft`.
    pub const RAFT: Self = Self(1);
    /// The crate `blobstore`.
    pub const BLOB: Self = Self(2);
    /// The crate `mailstore`.
    pub const STORE: Self = Self(3);
    /// Joining; the only one that a holder of a mere join token may ask.
    pub const JOIN: Self = Self(4);
    /// What nodes remember of each other's logs.
    pub const FENCE: Self = Self(5);
    /// The crate `node`: what a node says of its replicas, for administrators.
    pub const REPORT: Self = Self(6);
    /// The crate `mailstore`: copies of what is spooled.
    pub const SPOOL: Self = Self(7);
    /// The crate `raft`: what groups do without their majorities.
    pub const ISLAND: Self = Self(8);
    /// The transport itself: a request from another site, of which the service is sealed with the rest.
    pub(crate) const SEALED: Self = Self(9);
    /// The crate `node`: connections to other domains, for nodes that have no way there.
    pub const EXIT: Self = Self(10);
    /// The crate `node`: mirrors, and sites that end.
    pub const SITES: Self = Self(11);
    /// Searches in a node's message trace.
    pub const TRACE: Self = Self(12);
    /// The login throttle: bans, and the addresses that users have logged in from.
    pub const LOGINS: Self = Self(13);
    /// The transport itself: a sealed request between two border nodes, with its sender. Needs feature level 6.
    pub(crate) const TRANSIT: Self = Self(19);
    /// The transport itself: the peer proves that it has its new key. Needs feature level 7.
    pub(crate) const KEY_PROOF: Self = Self(18);
    /// A node's claims on objects of the cold tier.
    pub const TIER: Self = Self(41);
    /// The health reports of nodes. Needs feature level 7.
    pub const HEALTH: Self = Self(47);
    /// Recovery of a site that was restored from disk images. Needs feature level 7.
    pub const ROLLBACK: Self = Self(53);
}

impl ServiceId {
    /// Whether its requests are worth a direct connection where there is a route through border nodes.
    pub(crate) fn wants_connection(self) -> bool {
        matches!(self, Self::RAFT | Self::STORE | Self::BLOB | Self::EXIT)
    }

    /// Whether its requests are frequent and their responses small, so that they suit a channel.
    pub(crate) fn uses_channels(self) -> bool {
        matches!(self, Self::RAFT | Self::FENCE)
    }

    /// Whether a request that was carried out may be asked again, with the same result.
    #[must_use]
    pub fn may_repeat(self) -> bool {
        matches!(self, Self::STORE | Self::BLOB | Self::REPORT | Self::EXIT | Self::TRACE)
    }
}

/// Requests to other nodes. In production QUIC; tests and simulations have others.
#[async_trait]
pub trait Rpc: Send + Sync + 'static {
    /// This node.
    fn node(&self) -> NodeId;

    /// How often a request to a node was asked again though it may have been carried out ([`ServiceId::may_repeat`]). Where this rises
    /// during a call, an answer that says "not done" may speak of the second time alone.
    fn repeat_count(&self, _to: NodeId) -> u64 {
        0
    }

    /// The site of a node, where that is known to be another one than this node's.
    fn remote_site(&self, _node: NodeId) -> Option<SiteId> {
        None
    }

    /// Whether the route to the node crosses a metered line, so that periodic requests should be rare. Always `false`
    /// below feature level 8.
    fn is_metered(&self, _to: NodeId) -> bool {
        false
    }

    /// The class of the blobs and snapshots that a mirror exchanges with this node.
    fn mirror_class(&self, _to: NodeId) -> Class {
        Class::Bulk
    }

    /// Whether requests may pass between that node and this one. Who has a third node carry them asks first, at both ends.
    fn admits(&self, _node: NodeId) -> bool {
        true
    }

    /// Asks a node and waits for its answer. A request may be carried out although its answer was lost: whoever asks for
    /// a change makes it idempotent.
    ///
    /// # Errors
    /// [`CallError`], after `timeout` at the latest. Except for heartbeats and in [`Class::Store`], the timeout starts
    /// again while the request or its answer is on a connection that makes progress.
    async fn call(
        &self,
        to: NodeId,
        class: Class,
        service: ServiceId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError>;

    /// Over how many connections the parts of a body may go to or come from a node at once just now; one at least.
    fn lanes(&self, _to: NodeId) -> usize {
        1
    }

    /// [`Self::call`] over one of the node's [`Self::lanes`]. Lane 0, and one that is gone, is the way of all requests.
    ///
    /// # Errors
    /// As [`Self::call`].
    async fn call_by(
        &self,
        _lane: usize,
        to: NodeId,
        class: Class,
        service: ServiceId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.call(to, class, service, request, timeout).await
    }

    /// Whether the node was reached lately, directly or through another node. Answers at once from what is known.
    fn is_reachable(&self, to: NodeId) -> bool;

    /// Whether the node is unreachable, and has shut down or refuses connections. This is a hint, not proof. It may send
    /// a probe and wait 200 ms for the refusal.
    async fn has_stopped(&self, _node: NodeId) -> bool {
        false
    }

    /// Whether the node is known to stand at another site.
    fn is_remote(&self, to: NodeId) -> bool {
        self.remote_site(to).is_some()
    }
}

/// Answers requests of other nodes.
#[async_trait]
pub trait Service: Send + Sync + 'static {
    /// Answers one request. Never panics, whatever the bytes.
    ///
    /// # Errors
    /// [`Refused`] goes back to the asker as [`CallError::Refused`].
    async fn serve(&self, from: NodeId, request: Bytes) -> Result<Bytes, Refused>;
}

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node can be reached in no way; nothing was sent.
    #[error("node {0} cannot be reached")]
    Unreachable(NodeId),
    /// No answer in time, or the connection was lost: it may have been carried out.
    #[error("node {0} did not answer in time")]
    NoAnswer(NodeId),
    /// The node answered that it will not.
    #[error("refused: {0}")]
    Refused(String),
    /// The request or the answer is larger than a frame may be.
    #[error("frame too large: {0} bytes")]
    TooLarge(u64),
    /// Too many requests to this node wait already.
    #[error("too many requests to node {0} are in flight")]
    Busy(NodeId),
}

/// The refusal of a request, with its reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

impl Refused {
    /// A refusal with this error's text as its reason.
    pub fn because(error: impl std::fmt::Display) -> Self {
        Self(error.to_string())
    }
}
