//! What administrators and monitoring see of a node: the admin API's back end, health checks and metrics.
//!
//! Not here: sockets (the crate `node`), request handling (`admin`).

mod alerts;
mod backend;
mod edges;
mod goals;
mod health;
pub mod metrics;
mod operations;
mod quota_warnings;
mod remote_groups;
mod report_errors;
mod search;
mod storage;
mod trace;
mod waits;

pub use alerts::Alerts;
pub use backend::Backend;
pub use edges::Edges;
pub use goals::Monitor;
pub use operations::{Measure, Operations};
pub use quota_warnings::send_quota_warnings;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::edges::PairedEdges;
    pub use crate::quota_warnings::QuotaWarning;
}
