//! Mail that the filter holds: finding, reading, releasing, deleting and expiring it, at all sites.
//!
//! A held message is a held queue entry for each account or other domain. The leader of its group releases and
//! deletes it, one batch at a time (`control`).

mod content;
mod control;
pub(crate) mod expiry;
mod peers;
mod search;
mod selection;
#[cfg(test)]
mod tests;
mod viewer;

use std::sync::Arc;
use std::time::Duration;

use core_types::{GroupId, NodeId};
use directory::{LookupError, RecordError};
use mailstore::{MailStore, StoreError};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use transport::Rpc;

pub use control::control_entry;
pub use peers::SERVICE;
pub use viewer::Viewer;

/// Why a message is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its score.
    Spam,
    /// Malware.
    Virus,
    /// An attachment rule.
    Attachment,
    /// A block list entry.
    Blocked,
    /// A scanner's request.
    Scanner,
}

/// The value of `DeliveryPlan::hold` for a message that the filter holds. Its form is stored.
#[must_use]
pub fn reason(cause: Cause, detail: &str) -> String {
    let name = match cause {
        Cause::Spam => "spam",
        Cause::Virus => "virus",
        Cause::Attachment => "attachment",
        Cause::Blocked => "blocked",
        Cause::Scanner => "scanner",
    };
    format!("{name}: {detail}")
}

/// The node that leads a group, or serves it in survivor mode, as far as this node knows.
pub type Leaders = Arc<dyn Fn(GroupId) -> Option<NodeId> + Send + Sync>;

/// The held mail of the cluster, as one node reaches it. Clones share their state.
#[derive(Clone)]
pub struct Holds {
    store: MailStore,
    rpc: Arc<dyn Rpc>,
    leaders: Leaders,
    /// Locked from reading that entries are held until the decision about them is committed.
    deciding: Arc<Mutex<()>>,
    viewer: Option<Viewer>,
}

impl Holds {
    /// Starts nothing. Register it as [`SERVICE`], and spawn [`Self::run`].
    #[must_use]
    pub fn new(store: MailStore, rpc: Arc<dyn Rpc>, leaders: Leaders) -> Self {
        Self {
            store,
            rpc,
            leaders,
            deciding: Arc::default(),
            viewer: None,
        }
    }

    /// Limits searches and changes to what a viewer sees.
    #[must_use]
    pub fn within(self, viewer: Option<Viewer>) -> Self {
        Self { viewer, ..self }
    }

    fn sees(&self, entry: &state::rows::QueueEntry) -> bool {
        self.viewer.as_ref().is_none_or(|viewer| viewer.sees(entry))
    }

    /// Waits until this node's replica has everything that the group has committed.
    async fn confirm(&self, group: GroupId) -> Result<(), Error> {
        let confirmed = self.store.groups().read_barrier(group, QUORUM_TIMEOUT).await;
        confirmed.map_err(|error| Error::Unavailable(error.to_string()))
    }
}

/// Why a request about held mail or the daily report failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Error {
    /// The request is malformed.
    #[error("{0}")]
    Usage(String),
    /// There is no such message or recipient.
    #[error("{0}")]
    NotFound(String),
    /// A group or a node cannot answer now.
    #[error("{0}")]
    Unavailable(String),
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<LookupError> for Error {
    fn from(error: LookupError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<RecordError> for Error {
    fn from(error: RecordError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// How long a group may take to confirm its quorum. Longer than an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
