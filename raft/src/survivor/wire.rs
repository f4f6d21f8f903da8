//! The messages of the survivor RPC service, exchanged between a survivor and the other nodes of its site.
//!
//! The layout and the names of these types are a released format, pinned by fixtures.

use bytes::Bytes;
use core_types::{AccountId, GroupId, Incarnation, MailboxGuid, NodeId};
use serde::{Deserialize, Serialize};
use state::Outcome;
use std::time::Duration;
use transport::{CallError, Class, Protocol, Rpc, ServiceId};

use super::journal::Header;
use crate::types::EncodedCommand;

const VERSION: u8 = 1;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// From the survivor: bytes of its journal, for the receiver's journal replica.
    Copy {
        header: Header,
        offset: u64,
        bytes: Bytes,
        /// The bytes end at a record boundary.
        is_whole: bool,
    },
    /// Asks how much the receiver has of an island.
    Has(Header),
    /// Asks whether the receiver serves this incarnation of the group in survivor mode.
    Alone(GroupId, Incarnation),
    /// Asks the survivor for the committed commands between the entry `after` and its fork point.
    Entries { header: Header, after: u64 },
    /// Asks the survivor for the durable length of its journal. This is the read barrier of a node that proxies.
    End(Header),
    /// Asks the survivor to record that the sender shows these mailboxes to a client.
    Show {
        header: Header,
        mailboxes: Vec<MailboxGuid>,
    },
    /// Asks the survivor to apply a command.
    Propose {
        header: Header,
        command: EncodedCommand,
        /// An earlier attempt went unanswered, and may have taken effect.
        is_late: bool,
    },
    /// Asks whether the receiver has an unmerged journal of this incarnation of the group.
    Unmerged(GroupId, Incarnation),
    /// `Unmerged` for one account, whose turn is then advanced. Refused outside a large merge. Level 6.
    AccountUnmerged(GroupId, Incarnation, AccountId),
    /// `End` before a read of one account. Level 6.
    AccountEnd(Header, AccountId),
    /// From a learner: a request is waiting there for the quorum. Level 6.
    Waiting(GroupId),
    /// Asks how long ago the receiver last raised its merge barrier. Level 6.
    BarrierAge(GroupId),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The durable length of the journal replica, in bytes.
    Copied(u64),
    Has(IslandProgress),
    /// `None` if the node is not in survivor mode.
    Alone(Option<SurvivorInfo>),
    Entries {
        /// The index of the last entry that this batch covers.
        upto: u64,
        commands: Vec<EncodedCommand>,
    },
    /// The durable length of the journal in bytes. `None` if the island is closed, or is no longer the latest state.
    End(Option<u64>),
    /// Whether the read was recorded. It is not if the island is sealed or closed.
    Shown(bool),
    Proposed(ProxyResult),
    Unmerged(bool),
    /// Acknowledges [`Request::Waiting`].
    Noted,
    /// In milliseconds.
    BarrierAge(u64),
}

/// A node that serves a group in survivor mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SurvivorInfo {
    pub(crate) header: Header,
    /// The durable length of its journal, in bytes.
    pub(crate) end: u64,
    /// The nodes that must store the blobs of new messages.
    pub(crate) holders: Vec<NodeId>,
}

/// The result of a command that was proxied to a survivor.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ProxyResult {
    /// The command's outcome, and a journal length that includes its record.
    Done(Outcome, u64),
    /// Nothing was applied, because the island is sealed or closed. The sender retries.
    NotNow,
    /// Nothing was applied, and a retry does not help.
    Unavailable(String),
    /// Too few nodes have stored the command's blob.
    NotEnoughCopies {
        present: usize,
        needed: usize,
        /// The nodes that must store it.
        holders: Vec<NodeId>,
    },
    /// The survivor's disk or island is full.
    Full,
    /// The command may or may not have been applied.
    Unknown,
}

/// How much of an island a node holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IslandProgress {
    /// The node has the unmerged journal itself, and will merge it.
    pub(crate) is_survivor: bool,
    /// The node has applied the log up to the fork point, so it could become the successor.
    pub(crate) is_level: bool,
    /// The number of records in its journal replica, if it has one and is able to merge it.
    pub(crate) copied: Option<u64>,
}

pub(crate) struct SurvivorProtocol;

impl Protocol for SurvivorProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId::ISLAND;
    const VERSION: u8 = VERSION;
}

/// Sends a request to another node's survivor service.
pub(crate) async fn ask(
    rpc: &dyn Rpc,
    to: NodeId,
    class: Class,
    request: &Request,
    timeout: Duration,
) -> Result<Response, CallError> {
    Ok(SurvivorProtocol::call(rpc, to, class, request, timeout).await?)
}

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v1!().check::<Request>("survivor-request", VERSION);
        fixtures::v1!().check::<Response>("survivor-response", VERSION);
    }
}
