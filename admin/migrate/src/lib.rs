//! `everpost import` and `everpost export`: mail from IMAP servers, Maildirs and mbox files, and back into files.
//!
//! Both are clients of a node's admin API, in the command's process or in a job. A source is only ever read.

mod account_list;
mod connection;
mod export;
pub mod file_reader;
#[doc(hidden)]
pub mod fuzzing;
mod groupware;
mod guided;
mod imap;
mod import;
mod maildir;
mod mbox;
mod names;
mod pop3;
mod report;
mod source;
mod sync;
#[cfg(test)]
mod tests;
mod tree;

use admin_client::{Failure, Location};
use ctl::cli::{Export, Import};
use futures_util::future::LocalBoxFuture;

pub use export::directory_name;
pub use guided::perform;

/// Carries out `everpost import`.
///
/// # Errors
/// After the report is printed, if an account failed or anything was skipped.
pub fn import_any(
    node: Location,
    command: ctl::cli::ImportCommand,
    json: bool,
) -> LocalBoxFuture<'static, Result<(), Failure>> {
    match command {
        ctl::cli::ImportCommand::Mail(command) => import(node, *command, json),
        ctl::cli::ImportCommand::Groupware(command) => {
            Box::pin(async move { groupware::run(&node, *command, json).await })
        }
    }
}

/// The same for mail.
///
/// # Errors
/// After the report is printed, if an account failed or anything was skipped.
pub fn import(node: Location, command: Import, json: bool) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(async move { import::run(&node, command).await?.print(json) })
}

/// Carries out `everpost export`.
///
/// # Errors
/// After the report is printed, if an account failed or anything was skipped.
pub fn export(node: Location, command: Export, json: bool) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(async move { export::run(&node, command).await?.print(json) })
}
