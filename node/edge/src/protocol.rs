//! The messages between a node and an edge. Each is its length in four big-endian bytes, and a `codec` value.
//!
//! The node's first stream carries a [`Hello`], the answer, and then the edge's [`Notice`]s. Each later stream starts
//! with a node's [`Request`] or an edge's [`Offer`] and the answer; a forwarded connection's bytes follow. A QUIC
//! datagram is a heartbeat with the node's [`Health`] in one byte; its acknowledgement is the reply. The types never
//! change, but enums may grow.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, SocketAddr};

use core_types::{NodeId, codec};
use futures_util::FutureExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use crate::PairingCode;
use crate::quic::Stream;

/// The services that an edge forwards, by their keys in `[listen]`, with their ports at the edge.
pub const SERVICES: [(&str, u16); 10] = [
    ("smtp", 25),
    ("http", 80),
    ("pop3", 110),
    ("imap", 143),
    ("https", 443),
    ("submissions", 465),
    ("submission", 587),
    ("imaps", 993),
    ("pop3s", 995),
    ("managesieve", 4190),
];

/// The public keys of a cluster's nodes.
pub type Members = BTreeMap<NodeId, [u8; 32]>;

/// Why an exchange with an edge failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The edge answered with a refusal.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The server cannot prove that it has the pinned key.
    #[error("the server there does not have the key of the pairing code")]
    WrongKey,
    /// Nothing came back in time.
    #[error("the edge does not answer by UDP or TCP")]
    Silent,
    /// The connection failed, or a message is malformed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Error {
    /// The text may quote the peer.
    pub(crate) fn failed(error: impl Display) -> Self {
        io::Error::other(error.to_string().escape_debug().to_string()).into()
    }
}

/// An edge's negative answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The node's key is not listed.
    #[error("the edge does not list this node as a member of its cluster")]
    NotMember,
    /// The secret does not pair the edge.
    #[error("the pairing code is wrong or was used before")]
    WrongCode,
    /// The edge cannot store the list of members.
    #[error("the edge cannot write its state file")]
    Storage,
    /// The destination is not allowed.
    #[error("the edge connects only to public addresses on ports 25, 465 and 587")]
    Destination,
    /// The destination refused the connection.
    #[error("the server refused the edge's connection")]
    ConnectionRefused,
    /// The destination did not answer.
    #[error("the edge cannot reach the server")]
    Unreachable,
    /// The edge has reached its limit of connections.
    #[error("the edge has too many connections")]
    Busy,
}

/// How a node reaches an edge, with the name of its uplink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Line {
    /// By an unmetered uplink.
    Unmetered(String),
    /// By a metered uplink.
    Metered(String),
    /// Through another node, whose uplink may be metered.
    Neighbour,
}

impl Line {
    /// The name of the uplink.
    #[must_use]
    pub fn uplink(&self) -> Option<&str> {
        match self {
            Self::Unmetered(name) | Self::Metered(name) => Some(name),
            Self::Neighbour => None,
        }
    }

    pub(crate) const fn cost(&self) -> u8 {
        match self {
            Self::Unmetered(_) => 0,
            Self::Metered(_) => 1,
            Self::Neighbour => 2,
        }
    }

    pub(crate) const fn is_unmetered(&self) -> bool {
        matches!(self, Self::Unmetered(_))
    }
}

/// How well a node can serve clients. The edge prefers lower values.
#[derive(Clone, Copy, Debug)]
pub enum Health {
    /// It serves all mailboxes.
    Healthy = 0,
    /// It is slow, or lacks a quorum.
    Degraded = 1,
    /// It would refuse logins or defer mail.
    Failed = 2,
}

/// A node as the edge sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Connected {
    /// The node.
    pub node: NodeId,
    /// Its line.
    pub line: Line,
    /// Its public address.
    pub address: IpAddr,
    /// Whether it has fallen back to TCP.
    pub is_tcp: bool,
}

pub(crate) type Answer<T> = Result<T, Refusal>;

#[derive(Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) node: NodeId,
    pub(crate) key: [u8; 32],
    pub(crate) key_history: Vec<u8>,
    /// Of [`crate::quic::challenge`].
    pub(crate) signature: Vec<u8>,
    pub(crate) line: Line,
    pub(crate) purpose: Purpose,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Make this node the first member, given the secret. No session follows.
    Pair([u8; 16]),
    /// Forget all members. No session follows.
    Unpair,
    /// Start a session. The node's earlier ones are dead.
    Replace,
    /// Start a session. The previous one finishes its connections.
    Move,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notice {
    pub(crate) observed: IpAddr,
    pub(crate) members_digest: [u8; 32],
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Connect(SocketAddr),
    SetMembers(Members),
    ListNodes,
}

/// The node answers whether it takes the connection.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Offer {
    Client {
        port: u16,
        from: SocketAddr,
    },
    /// For the transport between sites.
    Peer {
        from: SocketAddr,
    },
}

pub(crate) fn digest(members: &Members) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    for (node, key) in members {
        hasher.update(&node.0.to_be_bytes()).update(key);
    }
    hasher.finalize().into()
}

pub(crate) async fn send(stream: &mut Stream, message: &impl Serialize) -> Result<(), Error> {
    Ok(stream.write_all(&encode(message)?).await?)
}

fn encode(message: &impl Serialize) -> Result<Vec<u8>, Error> {
    let body = codec::encode(VERSION, message, (MESSAGE_BYTES_MAX - 1).into()).map_err(Error::failed)?;
    let length = u32::try_from(body.len()).map_err(Error::failed)?;
    Ok([length.to_be_bytes().as_slice(), &body].concat())
}

/// Reads a message that lists no nodes.
pub(crate) async fn receive<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> Result<T, Error> {
    receive_up_to(stream, SHORT_MESSAGE_BYTES_MAX).await
}

pub(crate) async fn receive_up_to<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: u32,
) -> Result<T, Error> {
    let length = stream.read_u32().await?;
    if length > bytes_max {
        return Err(Error::failed(format!("a message of {length} bytes is too long")));
    }
    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).await?;
    codec::decode(VERSION, &body, length.into()).map_err(Error::failed)
}

/// The fuzz target: whatever is accepted has a stable encoding.
pub fn fuzz(input: &[u8]) -> bool {
    fn recode<T: Serialize + DeserializeOwned>(mut input: &[u8]) -> Option<Vec<u8>> {
        encode(&receive::<T>(&mut input).now_or_never()?.ok()?).ok()
    }
    let code = str::from_utf8(input).ok().and_then(PairingCode::parse);
    assert!(code.as_ref().and_then(|code| PairingCode::parse(&code.to_string())) == code);
    let mut is_accepted = code.is_some();
    for recode in [
        recode::<Hello>,
        recode::<Notice>,
        recode::<Request>,
        recode::<Offer>,
        recode::<Answer<Vec<Connected>>>,
    ] {
        if let Some(encoded) = recode(input) {
            assert_eq!(recode(&encoded), Some(encoded));
            is_accepted = true;
        }
    }
    is_accepted
}

/// Starts a node's TCP connection to an edge. It has the length of [`transport::EDGE_PREFACE`], which shares the port.
pub(crate) const TCP_PREFACE: &[u8; transport::EDGE_PREFACE.len()] = b"everpost-edg/1\n";
pub(crate) const VERSION: u8 = 1;
/// A list of 6,000 nodes fits.
pub(crate) const MESSAGE_BYTES_MAX: u32 = 256 * 1024;
/// A [`Hello`] with the longest key history fits.
const SHORT_MESSAGE_BYTES_MAX: u32 = 4096;
