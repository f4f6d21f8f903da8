//! TCP and Unix sockets, behind an interface that tests replace.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::{fmt, io};

use async_trait::async_trait;
use listener::{BoxStream, Listener};
use outbound::dial::{self, Traffic};
use tokio::net::{TcpListener, UdpSocket, UnixStream};

/// Where a scanner listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// A host name or address, and a port.
    Tcp(String, u16),
    /// The path of a Unix socket.
    Unix(String),
}

/// A node's connections with scanners.
#[async_trait]
pub trait Sockets: Send + Sync + 'static {
    /// Connects, and tells the local address of a TCP connection.
    async fn connect(&self, endpoint: &Endpoint) -> io::Result<(BoxStream, Option<IpAddr>)>;

    /// Listens for the mail that a content filter returns.
    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>>;
}

/// The sockets of the operating system.
pub struct SystemSockets;

#[async_trait]
impl Sockets for SystemSockets {
    async fn connect(&self, endpoint: &Endpoint) -> io::Result<(BoxStream, Option<IpAddr>)> {
        match endpoint {
            Endpoint::Unix(path) => Ok((Box::new(UnixStream::connect(path).await?), None)),
            Endpoint::Tcp(host, port) => {
                let (stream, peer) = dial::connect_host(host, *port, Traffic::Normal).await?;
                Ok((stream, local_address(peer).await.ok()))
            }
        }
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(TcpListener::bind(address).await?))
    }
}

/// This machine's address on the route to `peer`. Connecting a UDP socket sends nothing.
async fn local_address(peer: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match peer {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(peer).await?;
    Ok(socket.local_addr()?.ip())
}

impl Endpoint {
    /// Parses `HOST:PORT` or a path, also in the notations of Postfix and Sendmail.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = admin_types::values::trim(text);
        let prefixes = ["unix:", "local:", "inet:", "inet6:", "tcp:"];
        let rest = prefixes.iter().find_map(|prefix| text.strip_prefix(prefix));
        // A host may be called like a prefix.
        let text = rest.filter(|rest| rest.parse::<u16>().is_err()).unwrap_or(text);
        if text.starts_with('/') {
            return (!text.contains(char::is_control)).then(|| Self::Unix(text.to_owned()));
        }
        let (host, port) = match text.split_once('@') {
            Some((port, host)) => (host, port),
            None => text.rsplit_once(':')?,
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let is_name = !host.is_empty()
            && host
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it));
        let port = port.parse().ok().filter(|port| *port != 0)?;
        (is_name || host.parse::<IpAddr>().is_ok()).then(|| Self::Tcp(host.to_owned(), port))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Tcp(host, port) => write!(f, "{host}:{port}"),
            Self::Unix(path) => f.write_str(path),
        }
    }
}
