//! The message trace: what happened to each message on this node, and searches over all nodes.
//!
//! A log line with the fields `event` and `blob` is a trace event. The [`Recorder`] picks these lines out of the log,
//! whatever the log's filter is, and counts them in the [`Metrics`]. The [`Store`] writes them to files, and
//! [`search`] puts the events of all nodes together. The blob identifies a message on every node, because its bytes
//! never change and contain a unique ID. A message that another one caused names that one's blob in `parent`.
//!
//! The trace is neither replicated nor synced, and mail never waits for it.

mod files;
mod metrics;
mod query;
mod recorder;
mod search;
mod store;
mod tally;
mod tenant;
#[cfg(test)]
mod tests;

pub use metrics::{Counts, Metrics};
pub use query::Query;
pub use recorder::Recorder;
pub use search::{Member, search};
pub use store::Store;
pub use tally::Tally;
pub use tenant::TenantView;
