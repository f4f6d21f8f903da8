//! Outbound connections to other mail servers.

use std::io;
use std::net::SocketAddr;

use async_trait::async_trait;
use listener::BoxStream;
use listener::tcp::TcpOptions;

/// Connections to other servers.
#[async_trait]
pub trait Outbound: Send + Sync {
    /// Connects to an address. Whoever calls sets the time limit.
    ///
    /// # Errors
    /// As the system reports them.
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream>;

    /// The same with options, which only the owner of the socket can apply.
    ///
    /// # Errors
    /// As the system reports them.
    async fn connect_with(&self, address: SocketAddr, _options: TcpOptions) -> io::Result<BoxStream> {
        self.connect(address).await
    }

    /// Notes that TLS with an address has failed. A captive portal may have answered in the server's place, so the next
    /// connection takes another line if there is one.
    fn distrust(&self, _address: SocketAddr) {}
}

/// Why a connection has failed for a reason that may be its uplink's, so that another route is worth a try at once.
///
/// It is known by its text, which is all that other nodes and the queue keep of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    /// The uplink is down.
    WentDown,
    /// The connection made no progress.
    Stalled,
    /// The connection was reset in the middle of a transfer.
    Broke,
}

impl Interruption {
    /// The one that an error's text reports.
    #[must_use]
    pub fn in_text(text: &str) -> Option<Self> {
        let all = [Self::WentDown, Self::Stalled, Self::Broke];
        all.into_iter().find(|one| text.contains(one.text()))
    }

    const fn text(self) -> &'static str {
        match self {
            Self::WentDown => "the uplink is down",
            Self::Stalled => "the connection has stalled",
            Self::Broke => "the connection broke in mid-transfer",
        }
    }
}

impl From<Interruption> for io::Error {
    fn from(interruption: Interruption) -> Self {
        Self::new(io::ErrorKind::NetworkDown, interruption.text())
    }
}
