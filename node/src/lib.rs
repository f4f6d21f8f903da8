//! Composition: configuration, start order, listeners, signals, health.
//!
//! The only crate that builds the whole. Not here: a rule of mail, of Raft, or of a protocol.

mod agreement;
mod care;
mod certificate;
mod checks;
pub mod commands;
pub mod config;
mod departure;
mod exits;
mod face;
#[cfg(feature = "failpoints")]
mod failpoints;
mod fence;
mod files;
mod floating;
mod follow;
mod listen;
mod lives;
pub mod machine;
mod manifests;
mod members;
mod metrics;
mod placement;
pub mod quickstart;
pub mod recover;
pub mod relaying;
mod repair;
mod report;
mod seal_keys;
mod sites;
mod start;
mod survival;
mod tls;
mod uplinks;

pub use start::{Node, StartError};
