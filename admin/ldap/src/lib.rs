//! An LDAP directory as the source of users, passwords, aliases, groups and quotas.
//!
//! The directory group's leader copies each source into ordinary accounts, aliases and lists, so delivery never asks
//! LDAP. Only passwords are checked there, by the node that takes the login.
//!
//! Not here: writing to LDAP, and removing accounts or mail.

mod apply;
mod connection;
mod expiry;
mod login_names;
mod passwords;
mod plan;
mod records;
mod schema;
mod snapshot;
mod socket;
pub mod sources;
mod sync;

pub use passwords::Passwords;
pub use records::Link;
pub use sync::Synchronizer;

use admin_error::{AdminError, Kind};
use directory::{JsonError, LookupError, RecordError};

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::records::{CachedPassword, Link, LoginName, Managed, Progress, Source};
}

/// Why an operation on a source failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is not valid.
    #[error("{0}")]
    Invalid(String),
    /// No source has this name.
    #[error("there is no LDAP source {0:?}: see `everpost ldap list`")]
    Unknown(String),
    /// The name or a domain is taken.
    #[error("{0}")]
    Exists(String),
    /// The LDAP server gave no complete answer.
    #[error("{0}")]
    Server(String),
    /// A record was not read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl From<Error> for AdminError {
    fn from(error: Error) -> Self {
        let kind = match error {
            Error::Record(error) => return error.into(),
            Error::Invalid(_) | Error::Server(_) => Kind::Usage,
            Error::Unknown(_) => Kind::NoSuchObject,
            Error::Exists(_) => Kind::Exists,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<LookupError> for Error {
    fn from(error: LookupError) -> Self {
        Self::Record(error.into())
    }
}

impl From<JsonError> for Error {
    fn from(error: JsonError) -> Self {
        Self::Record(error.into())
    }
}
