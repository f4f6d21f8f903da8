//! DMARC aggregate reports (RFC 7489 7.2) and TLS reports (RFC 8460), sent and received.
//!
//! Each node counts what it sees in bounded [`Counters`], and sends its own reports for each UTC day as ordinary
//! queued mail. Received reports stay in their mailbox, and are parsed when an administrator asks for them.
//!
//! Not here: the checks that are counted (`mailauth`, `relay`), and failure reports, which would disclose messages.

mod archive;
mod counters;
mod destinations;
mod dmarc;
#[doc(hidden)]
pub mod fuzzing;
mod message;
mod received;
mod send;
mod summary;
#[cfg(test)]
mod tests;
mod tls;

use std::sync::Arc;

use admin_types::settings::REPORTS_ADDRESS;
use core_types::{Address, BlockingPool, Disk};
use directory::LookupError;
use mailstore::{MailStore, StoreError};
use tokio::sync::{Mutex, oneshot};

pub use counters::Counters;

/// The reports of one node.
pub struct Reports {
    parts: Dependencies,
    /// Held while reports are sent or the counters are saved.
    sending: Mutex<send::State>,
}

/// What [`Reports`] works with.
pub struct Dependencies {
    /// Settings, the queue and the mailboxes.
    pub store: MailStore,
    /// What there is to report.
    pub counters: Arc<Counters>,
    /// Posts TLS reports. Its DNS finds the destinations of all reports.
    pub https: outbound::https::Client,
    /// Keeps the counters over a restart.
    pub disk: Arc<dyn Disk>,
    /// For the disk, and for parsing.
    pub pool: Arc<dyn BlockingPool>,
    /// Makes report IDs differ between nodes.
    pub node: core_types::NodeId,
}

/// Why reports cannot be listed or sent.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is malformed.
    #[error("{0}")]
    Usage(String),
    /// A setting is missing or wrong.
    #[error("{0}")]
    NotConfigured(String),
    /// The directory cannot be read.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// A mailbox or the queue cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Reports {
    /// Reads and starts nothing yet.
    #[must_use]
    pub fn new(parts: Dependencies) -> Self {
        let sending = Mutex::default();
        Self { parts, sending }
    }

    async fn setting(&self, name: &str) -> Result<Option<String>, LookupError> {
        self.parts.store.directory().query(|reader| reader.setting(name)).await
    }

    /// The address that sends and receives reports.
    async fn address(&self) -> Result<Address, Error> {
        let address = self.setting(REPORTS_ADDRESS.name).await?;
        let unset = "there is no address for reports: run `everpost setting set reports.address ADDRESS`";
        let address = address.and_then(|text| Address::parse(&text).ok());
        address.ok_or_else(|| Error::NotConfigured(unset.to_owned()))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (sender, result) = oneshot::channel();
        self.parts.pool.execute(Box::new(move || drop(sender.send(job()))));
        result.await.unwrap_or_else(|_| Err("the node is stopping".to_owned()))
    }
}
