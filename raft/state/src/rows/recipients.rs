//! Rows that say who gets mail beside accounts and aliases, and how many recipients somebody sent to lately.

use core_types::{Address, UnixMillis};
use serde::{Deserialize, Serialize};

/// Where an account's mail goes instead of its own mailboxes, or as well.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarding {
    /// Where it goes, at least one.
    pub targets: Vec<Address>,
    /// Whether the account gets it too.
    pub keep_copy: bool,
}

/// Who may send to a distribution list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Posting {
    /// Everybody.
    Anyone,
    /// Its members.
    Members,
    /// Everybody with an address in a domain of ours.
    Domains,
}

/// A distribution list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListRow {
    /// Its address; no account or alias has it.
    pub address: Address,
    /// The envelope sender of what it sends out: who is told of members that cannot be reached.
    pub owner: Address,
    /// Who may send to it.
    pub posting: Posting,
    /// Who gets what is sent to it, each once, in the order in which they came.
    pub members: Vec<Address>,
}

/// To how many recipients an account sent lately.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmissionRow {
    /// In the order in which they were counted.
    pub sent: Vec<SentRow>,
}

/// The recipients of some seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentRow {
    /// Until when they count, by the clock of the node that took the mail.
    pub until: UnixMillis,
    /// How many.
    pub recipients: u32,
}
