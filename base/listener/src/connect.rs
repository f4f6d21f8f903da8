//! Outgoing TCP connections to a host name with several addresses.

use std::io;
use std::time::Duration;

use core_types::BoxFuture;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Connects to the first address of `host` that answers. The attempts overlap (RFC 8305 5), so that a silent address
/// does not use up the caller's timeout.
#[must_use]
pub fn connect_host(host: &str, port: u16) -> BoxFuture<'_, io::Result<TcpStream>> {
    Box::pin(async move {
        let mut addresses = lookup_host((host, port)).await?;
        let mut attempts = JoinSet::new();
        let mut failure = io::Error::other("the host has no address");
        loop {
            if let Some(address) = addresses.next() {
                attempts.spawn(TcpStream::connect(address));
            }
            if let Ok(ended) = timeout(ATTEMPT_DELAY, attempts.join_next()).await {
                match ended.ok_or(failure)?? {
                    Ok(stream) => return Ok(stream),
                    Err(error) => failure = error,
                }
            }
        }
    })
}

const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
