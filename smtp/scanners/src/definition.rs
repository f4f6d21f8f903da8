//! The validation of a scanner's definition.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use admin_types::scanners::{Direction, Protocol, Scanner};

use crate::Endpoint;

/// The kind of the directory records. Each is a [`Scanner`] in JSON, under its name.
pub(crate) const KIND: &str = "scanner";
/// Scanners of a cluster. Each adds its time to every message.
pub(crate) const SCANNERS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 32;
const TIMEOUT_SECONDS_MAX: u64 = 120;
/// Connections of a node to one scanner. Each holds up to about 2 MiB.
const CONNECTIONS_MAX: u32 = 64;
/// Where Amavis returns mail by default.
const RETURN_PORT: u16 = 10025;

/// A valid scanner.
pub(crate) struct Definition {
    pub(crate) scanner: Scanner,
    pub(crate) endpoint: Endpoint,
    return_ip: Option<IpAddr>,
    return_port: u16,
}

impl Definition {
    /// Checks a scanner and normalises its name and address. The error says what is expected.
    pub(crate) fn new(mut scanner: Scanner) -> Result<Self, String> {
        scanner.name.make_ascii_lowercase();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&scanner.name.len()) || !scanner.name.bytes().all(is_allowed) {
            return Err(format!(
                "a scanner's name has 1 to {NAME_BYTES_MAX} letters, digits, - and _"
            ));
        }
        let endpoint = Endpoint::parse(&scanner.address)
            .ok_or("give the scanner's address as HOST:PORT, or as the absolute path of a Unix socket")?;
        scanner.address = endpoint.to_string();
        if !(1..=TIMEOUT_SECONDS_MAX).contains(&scanner.timeout_seconds) {
            return Err(format!("a scanner's timeout is 1 to {TIMEOUT_SECONDS_MAX} seconds"));
        }
        if !(1..=CONNECTIONS_MAX).contains(&scanner.connections) {
            return Err(format!("a scanner has 1 to {CONNECTIONS_MAX} connections"));
        }
        if scanner.max_size_bytes == Some(0) {
            return Err("a size limit of 0 would skip every message: omit it to scan all".to_owned());
        }
        let (return_ip, return_port) = match (&scanner.return_address, &endpoint) {
            (Some(_), _) if !matches!(scanner.protocol, Protocol::Smtp | Protocol::Lmtp) => {
                return Err("only a content filter (smtp or lmtp) has a return address".to_owned());
            }
            (Some(text), _) => parse_return(text).ok_or("give the return address as PORT or IP:PORT")?,
            (None, Endpoint::Tcp(_, port)) => (None, port.saturating_add(1)),
            (None, Endpoint::Unix(_)) => (None, RETURN_PORT),
        };
        Ok(Self {
            scanner,
            endpoint,
            return_ip,
            return_port,
        })
    }

    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_secs(self.scanner.timeout_seconds)
    }

    pub(crate) fn scans(&self, is_outbound: bool) -> bool {
        self.scanner.direction
            != if is_outbound {
                Direction::Inbound
            } else {
                Direction::Outbound
            }
    }

    /// Where a content filter returns mail, if our connection to it has this local address.
    pub(crate) fn return_address(&self, local: Option<IpAddr>) -> SocketAddr {
        let ip = self.return_ip.or(local).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        SocketAddr::new(ip, self.return_port)
    }
}

fn parse_return(text: &str) -> Option<(Option<IpAddr>, u16)> {
    let (ip, port) = match text.parse::<SocketAddr>() {
        Ok(address) => (Some(address.ip()), address.port()),
        Err(_) => (None, text.parse().ok()?),
    };
    (port != 0).then_some((ip, port))
}
