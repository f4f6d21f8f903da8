//! QUIC between nodes: identity, mutual TLS 1.3, join tokens, and requests by class.
//!
//! Knows peers and frames, not what they mean. One connection per pair of nodes within a site, and one for each of several paths
//! between sites; each request is a stream of its own with its class's priority, so that a large blob never delays a heartbeat. A
//! request may pass through other nodes when the direct way is cut.
//!
//! Not here: Raft, blobs, mail; the list of members (asked through [`Peers`]); sockets' creation (handed in by `node`).

mod accept;
mod border;
mod call;
mod channel;
mod clones;
mod dial;
mod edge;
mod endpoint;
mod flow;
pub mod frame;
pub mod fuzzing;
mod health;
pub mod identity;
mod join;
mod link;
mod paths;
mod peer;
mod peers;
mod port;
pub mod protocol;
mod refusals;
mod routes;
pub mod rpc;
mod seal;
mod selection;
mod serve;
mod status;
mod stopped;
mod succession;
mod tcp;
#[cfg(test)]
mod testing;
mod tls;
pub mod token;
mod transport;
mod wan;

pub use clones::Cloned;
pub use edge::EDGE_PREFACE;
pub use endpoint::{Socket, Tuning};
pub use health::{NodeCondition, NodeHealth};
pub use identity::{Authority, IdentityError, NodeIdentity, NodeKey, Validity};
pub use join::{JoinError, Joiner, join};
pub use peers::{JoinService, PeerLocation, Peers, RemoteUplink, Resolver, SystemResolver};
pub use port::Uplink;
pub use protocol::{Handler, Protocol, RequestError};
pub use refusals::ValidityRefusal;
pub use rpc::{CallError, Class, Refused, Rpc, Service, ServiceId};
pub use seal::SealKey;
pub use status::{Condition, PathStatus, PeerStatus};
pub use succession::{KEY_PROOF_TIMEOUT, is_successor};
pub use tcp::{Stream, TcpFallback, Tunnel};
pub use token::{JoinToken, TokenError};
pub use transport::{Config, StartError, Transport};
