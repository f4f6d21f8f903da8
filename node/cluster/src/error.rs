//! Errors that keep a node from starting.

use std::net::SocketAddr;

use platform::LockError;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory is held by another process, or cannot be opened.
    #[error(transparent)]
    DataDirectory(#[from] LockError),
    /// The node belongs to no cluster yet.
    #[error("the data directory {0} belongs to no cluster: run `everpost cluster init` or `everpost node join` first")]
    NoIdentity(String),
    /// A file in the data directory cannot be used.
    #[error("{0}")]
    File(String),
    /// The log, the index or the blobs cannot be opened.
    #[error("{0}: {1}")]
    Storage(&'static str, String),
    /// The index could not be opened in time and was set aside; a thread of this process may be at it for ever. The next
    /// process makes it anew.
    #[error("the index was quarantined: {0}; it is rebuilt at the next start")]
    IndexStuck(String),
    /// The cluster port cannot be opened.
    #[error("cluster port: {0}")]
    Cluster(String),
    /// A socket cannot be bound.
    #[error("{service}: {address}: {error}")]
    Bind {
        /// Which service.
        service: &'static str,
        /// Where.
        address: SocketAddr,
        /// Why.
        error: std::io::Error,
    },
    /// The certificate for clients cannot be used.
    #[error("certificate: {0}")]
    Certificate(String),
    /// The admin socket cannot be created.
    #[error("admin socket: {0}")]
    AdminSocket(std::io::Error),
    /// The node was removed from its cluster.
    #[error("{0}")]
    Removed(String),
    /// The configuration lacks something.
    #[error("configuration: {0}")]
    Configuration(String),
}
