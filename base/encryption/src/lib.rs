//! Encryption at rest: a node's key, and the three ways in which it is used.
//!
//! - [`open_disk`] wraps a data directory, so that every file in it is encrypted with XTS-AES-256.
//! - [`Key::seal_value`] encrypts and authenticates a value of the index, whose engines do not use that interface.
//! - [`Key::seal`] does the same for a whole object that is stored elsewhere.
//!
//! Not here: encryption between nodes, of backups, or of file names and index keys.

mod disk;
mod file;
mod header;
mod key;
mod sealed;
#[cfg(test)]
mod tests;
mod xts;

use std::io;
use std::path::PathBuf;

pub use disk::{check_key, open_disk};
pub use file::decrypt;
pub use key::Key;
pub use sealed::is_sealed;

/// Why a key, a data directory or a file cannot be used. The caller names the directory or file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The key file cannot be read, or holds no key.
    #[error("cannot read the key file {0}: {1}")]
    KeyFile(PathBuf, String),
    /// The data is encrypted with the key of this id, and no key was given.
    #[error("it is encrypted with the key {0}, but no key file is given")]
    KeyMissing(String),
    /// The data is encrypted with another key.
    #[error("it is encrypted with the key {needed}, but the key file holds the key {given}")]
    WrongKey {
        /// The id of the data's key.
        needed: String,
        /// The id of the key that was given.
        given: String,
    },
    /// A key was given for data without a valid header.
    #[error("it is not encrypted")]
    NotEncrypted,
    /// Authentication failed.
    #[error("it is truncated or corrupt")]
    Corrupt,
    /// A read or write failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}
