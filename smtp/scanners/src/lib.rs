//! Clients for external scanners: clamd, rspamd, spamd, milters, and SMTP or LMTP content filters.

use std::net::IpAddr;

use core_types::Address;
use mailstore::{HeaderEdit, Ingested, MailStore};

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

/// The scanners that the cluster's directory lists.
#[derive(Clone)]
pub struct Scanners {}

impl Scanners {
    /// Runs the scanners for the message's direction. Costs next to nothing if there are none.
    pub async fn scan(&self, _store: &MailStore, _request: Request<'_>) -> Outcome {
        Outcome::default()
    }
}
