//! `everpost import` and `everpost export`: mail from IMAP servers, Maildirs and mbox files, and back into files.
//!
//! Both run in the command's process, as clients of a node's admin socket. A source is only ever read.

mod account_list;
mod connection;
mod export;
mod imap;
mod import;
mod maildir;
mod mbox;
mod names;
mod pop3;
mod report;
mod source;
#[cfg(test)]
mod tests;
mod tree;

use std::path::PathBuf;

use ctl::Failure;
use ctl::cli::{Export, Import};
use futures_util::future::LocalBoxFuture;

/// Carries out `everpost import` through the node in `dir`.
///
/// # Errors
/// After the report is printed, if an account failed or anything was skipped.
pub fn import(dir: PathBuf, command: Import, json: bool) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(async move { import::run(&dir, command).await?.print(json) })
}

/// Carries out `everpost export` through the node in `dir`.
///
/// # Errors
/// After the report is printed, if an account failed or anything was skipped.
pub fn export(dir: PathBuf, command: Export, json: bool) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(async move { export::run(&dir, command).await?.print(json) })
}
