//! The command line of `everpost`: what a person types, and what they get to see.
//!
//! Commands that ask a node go over its admin API ([`admin_client`]); those that start nodes or work on a stopped node's data
//! are handed back to the binary as [`Local`].
//!
//! Not here: what a command does; that is the admin API's and the crate `node`'s.

pub mod cli;

mod commands;

use admin_client::Failure;
use core_types::BoxFuture;

pub use cli::{Cli, Local};

/// Carries out a command that asks a node. A command that is not of that kind is handed back.
///
/// # Errors
/// [`Failure`], with the exit code.
pub fn run(cli: Cli) -> BoxFuture<'static, Result<Option<Local>, Failure>> {
    Box::pin(async move { commands::run(cli).await })
}
