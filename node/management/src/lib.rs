//! What administrators and monitoring see of a node: the admin API's back end, health checks and metrics.
//!
//! Not here: sockets (the crate `node`), request handling (`admin`).

mod backend;
mod health;
pub mod metrics;
mod operations;
mod remote_groups;
mod report_errors;
mod search;
mod storage;
mod trace;

pub use backend::Backend;
pub use operations::{Measure, Operations};
