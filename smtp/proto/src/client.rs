//! The client's side of SMTP (RFC 5321 with its extensions) as a value: [`Client`] is one connection to a server that takes
//! mail for others.
//!
//! Invariants: whatever a server sends, the client never panics, holds a bounded number of octets, and gives each
//! transaction one [`Verdict`] for each recipient. [`Verdict::Accepted`] rests on a 2xx reply to a complete end of data and on
//! nothing else; once the end of data may have left, no recipient is [`Verdict::Unsettled`] any more.
//!
//! Not here: sockets, TLS, time, which server, when to try again.

mod auth;
mod command;
mod extensions;
mod line_ends;
mod machine;
mod reply;
#[cfg(test)]
mod tests;
mod transaction;

pub use command::{Envelope, Obstacle, Recipient};
pub use extensions::Extensions;
pub use machine::{Action, Client, Config, End, Input, Login, Phase, Stage, Tls, Verdict};
pub use reply::{ReplyError, ReplyReader};
