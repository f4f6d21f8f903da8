//! The edge: a [`Server`] with a public address that forwards connections, and the [`Client`] that a node runs for it.
//!
//! Neither trusts the other with more than `docs/design/adr/0011-edge.md` describes.
//!
//! Not here: the directory's records (`management`), files and listening sockets (`node`), the choice of an exit for
//! mail (`egress`).

mod client;
mod pairing;
mod protocol;
mod quic;
mod server;

pub use client::{Client, Host, Target};
pub use pairing::{PairingCode, State};
#[doc(hidden)]
pub use protocol::fuzz;
pub use protocol::{Connected, Error, Health, Line, Members, Refusal, SERVICES};
pub use server::{Server, Sockets, Store};

#[cfg(test)]
mod tests;
