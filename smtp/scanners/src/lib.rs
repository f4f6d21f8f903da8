//! Clients for external scanners: clamd, rspamd, spamd, milters, and SMTP or LMTP content filters.
//!
//! A scan takes at most the scanner's timeout. It holds one piece of the body in memory, and a bounded header or reply.
//!
//! Not here: what a verdict does to a message (crate `filter`).

mod clamd;
mod content_filter;
mod definition;
mod header;
mod health;
mod manager;
mod milter;
mod rspamd;
mod scan;
mod sockets;
mod spamd;
#[cfg(test)]
mod tests;
mod uploads;
mod wire;

use std::net::IpAddr;

use core_types::Address;
use mailstore::{HeaderEdit, Ingested};

pub use header::spam_verdict;
pub use manager::{ManageError, Manager};
pub use scan::Scanners;
pub use sockets::{Endpoint, Sockets, SystemSockets};
pub use wire::Body;

/// A message to scan, with its envelope.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The transaction's id.
    pub id: &'a str,
    /// The message with our trace fields.
    pub message: &'a Ingested,
    /// The client's address.
    pub client: IpAddr,
    /// Its verified host name.
    pub client_name: Option<&'a str>,
    /// Its HELO name.
    pub hello: &'a str,
    /// MAIL FROM.
    pub sender: Option<&'a Address>,
    /// RCPT TO.
    pub recipients: &'a [Address],
    /// The account that logged in.
    pub user: Option<&'a Address>,
    /// Whether it comes from a user or a trusted network.
    pub is_outbound: bool,
    /// Whether it is the node's test of itself, which is to leave no trace.
    pub is_probe: bool,
}

/// What a scanner says about a message.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// Nothing was found.
    Clean,
    /// A spam score, scaled so that the scanner's own threshold is 5.
    Score(f32),
    /// Malware, by name.
    Virus(String),
    /// The scanner refuses the message.
    Reject(String),
    /// The message exceeds the scanner's limit, and its policy does not accept unscanned mail.
    TooLarge,
    /// The scanner asks for a later attempt, or it failed and its policy is to defer.
    Defer(String),
    /// The scanner asks to hold the message.
    Hold(String),
    /// The scanner asks to discard the message.
    Discard(String),
    /// The scanner failed, and its policy is to mark the message.
    Unscanned(String),
}

/// The result of all scanners. Its texts are single lines of printable ASCII.
#[derive(Default)]
pub struct Outcome {
    /// Each scanner's name and verdict.
    pub verdicts: Vec<(String, Verdict)>,
    /// Header changes for all recipients.
    pub header_edits: Vec<HeaderEdit>,
    /// The message to deliver instead, if a scanner rewrote it.
    pub replacement: Option<Ingested>,
}
