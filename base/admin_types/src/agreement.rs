//! The result of comparing replicas.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::CHECK`: the proof that copies agree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Agreement {
    /// No copy differs, is damaged or lacks anything, as far as could be seen.
    pub agree: bool,
    /// Everything could be seen.
    pub complete: bool,
    /// Every group.
    pub groups: Vec<GroupAgreement>,
    /// What does not agree, or could not be seen, in sentences.
    pub problems: Vec<String>,
}

/// One group of [`Agreement`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupAgreement {
    /// Its id; 0 is the directory.
    pub group: u32,
    /// The entry after which the copies were compared.
    pub compared_at: Option<u64>,
    /// Accounts that live in it.
    pub accounts: u64,
    /// Messages in its mailboxes.
    pub messages: u64,
    /// How many more voters it can lose and still take mail; `None` when it has no majority now.
    pub bears_losses: Option<u64>,
    /// Its replicas.
    pub replicas: Vec<ReplicaAgreement>,
    /// Mailboxes that differ, as `account: name`; looked for only where digests differ.
    pub mailboxes: Vec<String>,
}

/// One replica of [`GroupAgreement`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaAgreement {
    /// Its node.
    pub node: u64,
    /// Whether it votes.
    pub votes: bool,
    /// `agrees`, `differs`, `behind` (it could not be compared at the same entry), `closed`, `absent` or `unreachable`.
    pub state: String,
    /// The last entry that it has applied.
    pub applied: u64,
    /// Blobs that it should have and does not; `None` where that is not known.
    pub lacking_blobs: Option<u64>,
}
