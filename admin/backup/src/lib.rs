//! Backups of a running cluster and their restore, and getting mail out of a data directory.

pub mod access;
pub mod catalog;
pub mod commands;
mod create;
pub mod disks;
pub mod job;
mod prune;
pub mod recover;
pub mod recovery_file;
pub mod repository;
pub mod restore;
pub mod schedule;
pub mod target;
pub mod verify;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::restore::directory::Progress;
}
