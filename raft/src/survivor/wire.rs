//! What survivors and the other nodes of their sites say to each other.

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
    /// From the survivor: what its journal has from an offset on.
    Copy {
        header: Header,
        offset: u64,
        bytes: Bytes,
        /// The last record ends with them.
        is_whole: bool,
    },
    /// How much is there of an island?
    Has(Header),
    /// Does the node go on alone with this life of the group?
    Alone(GroupId, Incarnation),
    /// What the trunk did after this entry, up to where the island left it.
    Entries { header: Header, after: u64 },
    /// How far is the journal?
    End(Header),
    /// Somebody is told elsewhere what is in these mailboxes.
    Show {
        header: Header,
        mailboxes: Vec<MailboxGuid>,
    },
    /// Of somebody elsewhere.
    Propose {
        header: Header,
        command: EncodedCommand,
        /// It was asked of others before, and may have been done.
        is_late: bool,
    },
    /// Did the node do anything without the others that this life of the group has not merged?
    Unmerged(GroupId, Incarnation),
    /// `Unmerged` for one account, whose turn is then advanced. Refused outside a large merge. Level 6.
    AccountUnmerged(GroupId, Incarnation, AccountId),
    /// `End` before a read of one account. Level 6.
    AccountEnd(Header, AccountId),
    /// From a learner: a request is waiting there for the quorum. Level 6.
    Waiting(GroupId),
    /// How long ago did the node last raise its read barrier? Level 6.
    BarrierAge(GroupId),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    /// So many octets of the journal are durable.
    Copied(u64),
    Has(IslandProgress),
    Alone(Option<SurvivorInfo>),
    Entries {
        /// The last of them.
        upto: u64,
        commands: Vec<EncodedCommand>,
    },
    /// Octets that are durable; `None` when the island is none any more.
    End(Option<u64>),
    /// It is noted; `false`: too late, the island is merged.
    Shown(bool),
    Proposed(ProxyResult),
    Unmerged(bool),
    Noted,
    /// In milliseconds.
    BarrierAge(u64),
}

/// A node that serves a group in survivor mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SurvivorInfo {
    pub(crate) header: Header,
    /// Octets of its journal.
    pub(crate) end: u64,
    /// Who is to have the bytes of new messages.
    pub(crate) holders: Vec<NodeId>,
}

/// The result of a command that was proxied to a survivor.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ProxyResult {
    /// It is in the journal, before this octet.
    Done(Outcome, u64),
    /// Nothing was done: the island is merged now, or is none any more.
    NotNow,
    /// Nothing was done, and asking again does not help.
    Unavailable(String),
    NotEnoughCopies {
        present: usize,
        needed: usize,
        /// Who is to have them.
        holders: Vec<NodeId>,
    },
    Full,
    Unknown,
}

/// How much of an island a node holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IslandProgress {
    /// The journal itself, which is not merged yet: it hands it in.
    pub(crate) is_survivor: bool,
    /// It has applied what the survivor had when it left the trunk: it can go on from there, and others can follow it.
    pub(crate) is_level: bool,
    /// A copy with so many changes, which it can hand in.
    pub(crate) copied: Option<u64>,
}

pub(crate) struct SurvivorProtocol;

impl Protocol for SurvivorProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId::ISLAND;
    const VERSION: u8 = VERSION;
}

/// Asks another node.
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
