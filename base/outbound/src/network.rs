//! Outbound connections to other mail servers.

use std::io;
use std::net::SocketAddr;

use async_trait::async_trait;
use listener::BoxStream;

/// Connections to other servers.
#[async_trait]
pub trait Outbound: Send + Sync {
    /// Connects to an address. Whoever calls sets the time limit.
    ///
    /// # Errors
    /// As the system reports them.
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream>;
}
