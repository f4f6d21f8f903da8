//! The command line of `everpost`: what a person types, and what they get to see.
//!
//! Commands that ask a node go over its admin API ([`client`]); those that start nodes or work on a stopped node's data
//! are handed back to the binary as [`Local`].
//!
//! Not here: what a command does; that is the admin API's and the crate `node`'s.

pub mod account_file;
pub mod cli;
pub mod client;
pub mod exit;
pub mod import_plan;
pub mod output;
pub mod system_state;
pub mod tls;
pub mod transfer;

mod commands;
mod password;
mod thread;

use core_types::BoxFuture;

pub use cli::{Cli, Local};
pub use commands::confirmed;
pub use commands::drills::check_uplink_drain;
pub use commands::jobs::{maintain, resume_restart};
pub use commands::restart::restarting;
pub use exit::{Exit, Failure};
pub use thread::on_thread;

/// Carries out a command that asks a node. A command that is not of that kind is handed back.
///
/// # Errors
/// [`Failure`], with the exit code.
pub fn run(cli: Cli) -> BoxFuture<'static, Result<Option<Local>, Failure>> {
    Box::pin(async move { commands::run(cli).await })
}
