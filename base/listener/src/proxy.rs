//! The PROXY protocol (HAProxy's `proxy-protocol.txt`), by which a proxy passes on its client's address.
//!
//! A listed proxy must start every connection with the header, and nobody else's header is read (section 2: a receiver
//! must not guess). Limits, logs and servers then see only the client's address.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::JoinSet;

use crate::{BoxStream, Listener};

/// A listener that reports the client behind a proxy as the peer.
pub struct ProxyListener<L, F> {
    inner: L,
    is_proxy: F,
    /// Connections whose header is being read. A slow one delays no other.
    pending: JoinSet<Option<(BoxStream, SocketAddr)>>,
}

impl<L, F> ProxyListener<L, F> {
    /// Expects a header from the addresses that `is_proxy` accepts.
    pub fn new(inner: L, is_proxy: F) -> Self {
        Self {
            inner,
            is_proxy,
            pending: JoinSet::new(),
        }
    }
}

#[async_trait]
impl<L: Listener, F: Fn(IpAddr) -> bool + Send + 'static> Listener for ProxyListener<L, F> {
    async fn accept(&mut self) -> io::Result<(BoxStream, SocketAddr)> {
        loop {
            let (stream, peer) = tokio::select! {
                biased;
                Some(read) = self.pending.join_next() => match read {
                    Ok(Some(accepted)) => return Ok(accepted),
                    _ => continue,
                },
                accepted = self.inner.accept() => accepted?,
            };
            if !(self.is_proxy)(peer.ip()) {
                return Ok((stream, peer));
            } else if self.pending.len() < PENDING_MAX {
                self.pending.spawn(identify(stream, peer));
            } else {
                tracing::info!(proxy = %peer, "connection refused: too many connections without a PROXY header");
            }
        }
    }
}

async fn identify(mut stream: BoxStream, proxy: SocketAddr) -> Option<(BoxStream, SocketAddr)> {
    let reason = match tokio::time::timeout(HEADER_TIMEOUT, read_header(&mut stream)).await {
        Ok(Ok(client)) => return Some((stream, client.map_or(proxy, |client| client_behind(proxy, client)))),
        Ok(Err(HeaderError::Closed(error))) => {
            // A health check that only connects.
            tracing::debug!(%proxy, %error, "connection closed before its PROXY header");
            return None;
        }
        Ok(Err(HeaderError::Invalid(reason))) => reason,
        Err(_) => "none came in time",
    };
    let advice =
        "make the proxy send one, or remove it from listen.proxies; an HTTP proxy belongs in listen.http_proxies";
    tracing::warn!(%proxy, reason, advice, "connection refused: no valid PROXY header");
    None
}

/// The address of a client that a proxy names. One on another machine's loopback must not have the rights of this machine's.
#[must_use]
pub fn client_behind(proxy: SocketAddr, client: SocketAddr) -> SocketAddr {
    let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
    if is_loopback(client) && !is_loopback(proxy) {
        proxy
    } else {
        client
    }
}

#[derive(Debug, thiserror::Error)]
enum HeaderError {
    #[error(transparent)]
    Closed(#[from] io::Error),
    #[error("{0}")]
    Invalid(&'static str),
}

/// Reads the header and no byte more. `None` is a connection of the proxy itself.
async fn read_header(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>, HeaderError> {
    // Byte by byte, so that a short command of another protocol is refused at once.
    let mut start = Vec::new();
    while start != SIGNATURE {
        start.push(stream.read_u8().await?);
        if start == TEXT_SIGNATURE {
            return read_text(stream).await.map(Some);
        } else if !SIGNATURE.starts_with(&start) && !TEXT_SIGNATURE.starts_with(&start) {
            return Err(HeaderError::Invalid("the connection starts with other data"));
        }
    }
    read_binary(stream).await
}

/// Version 1 after its signature (section 2.1).
async fn read_text(stream: &mut (impl AsyncRead + Unpin)) -> Result<SocketAddr, HeaderError> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") {
        if TEXT_SIGNATURE.len() + line.len() == TEXT_BYTES_MAX {
            return Err(HeaderError::Invalid("it is too long"));
        }
        line.push(stream.read_u8().await?);
    }
    let line = String::from_utf8_lossy(&line);
    let fields: Vec<&str> = line.strip_suffix("\r\n").unwrap_or_default().split(' ').collect();
    let source = match *fields.as_slice() {
        ["TCP4" | "TCP6", address, _, port, _] => address.parse::<IpAddr>().ok().zip(port.parse().ok()),
        ["UNKNOWN", ..] => return Err(NOT_TCP),
        _ => None,
    };
    let (address, port) = source.ok_or(HeaderError::Invalid("its line is malformed"))?;
    Ok(SocketAddr::new(address.to_canonical(), port))
}

/// Version 2 after its signature (section 2.2).
async fn read_binary(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>, HeaderError> {
    let mut fixed = [0; 4];
    stream.read_exact(&mut fixed).await?;
    let [command, family, high, low] = fixed;
    let length = usize::from(u16::from_be_bytes([high, low]));
    if !matches!(command, LOCAL | PROXY) {
        return Err(HeaderError::Invalid("its version or command is unknown"));
    } else if length > HEADER_BYTES_MAX {
        return Err(HeaderError::Invalid("it is too long"));
    }
    // The addresses are followed by extensions, which are ignored.
    let mut rest = vec![0; length];
    stream.read_exact(&mut rest).await?;
    let client = match (command, family) {
        (LOCAL, _) => return Ok(None),
        (_, TCP_IPV4) => source::<4>(&rest),
        (_, TCP_IPV6) => source::<16>(&rest),
        _ => return Err(NOT_TCP),
    };
    client
        .map(Some)
        .ok_or(HeaderError::Invalid("its addresses are cut short"))
}

/// The source, of: source address, destination address, source port, destination port.
fn source<const BYTES: usize>(block: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; BYTES]>,
{
    let (address, rest) = block.split_first_chunk::<BYTES>()?;
    let [high, low, _, _] = *rest.get(BYTES..)?.first_chunk::<4>()?;
    let address = IpAddr::from(*address).to_canonical();
    Some(SocketAddr::new(address, u16::from_be_bytes([high, low])))
}

/// The proxy's own address must not stand in for an unknown client: it may be trusted.
const NOT_TCP: HeaderError = HeaderError::Invalid("its client is not on TCP over IPv4 or IPv6");
const TEXT_SIGNATURE: &[u8] = b"PROXY ";
/// A line of version 1, with its CRLF.
const TEXT_BYTES_MAX: usize = 107;
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The header of a connection that a proxy makes for itself: the signature, `LOCAL`, and no addresses.
pub const LOCAL_PROXY_HEADER: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";
const LOCAL: u8 = 0x20;
const PROXY: u8 = 0x21;
const TCP_IPV4: u8 = 0x11;
const TCP_IPV6: u8 = 0x21;

/// The time for a header. Section 2 asks for at least 3 s, to cover a retransmission.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of addresses and extensions. Proxies send a few hundred at most.
const HEADER_BYTES_MAX: usize = 4096;
/// Connections of one listener that wait for their header.
const PENDING_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
    use tokio::sync::mpsc;

    use super::*;
    use crate::{Connection, Limiter, Listening, PlainLogin, Shutdown, serve_listener};

    fn header(command: u8, family: u8, block: &[u8]) -> Vec<u8> {
        let length = u16::try_from(block.len()).unwrap().to_be_bytes();
        [SIGNATURE, &[command, family], &length, block].concat()
    }

    fn from(host: u8) -> Vec<u8> {
        header(PROXY, TCP_IPV4, &[192, 0, 2, host, 10, 0, 0, 1, 1, 0, 0, 25])
    }

    #[tokio::test]
    async fn a_header_gives_the_source_and_leaves_the_data() {
        let six = |source: &str| {
            let source: std::net::Ipv6Addr = source.parse().unwrap();
            let extension = [4, 0, 2, 0, 0];
            let block = [&source.octets()[..], &[0; 16], &[1, 0, 0, 25], &extension].concat();
            header(PROXY, TCP_IPV6, &block)
        };
        for (header, client) in [
            (from(7), Some("192.0.2.7:256")),
            (six("2001:db8::7"), Some("[2001:db8::7]:256")),
            (six("::ffff:192.0.2.7"), Some("192.0.2.7:256")),
            (
                b"PROXY TCP4 192.0.2.7 10.0.0.1 256 25\r\n".to_vec(),
                Some("192.0.2.7:256"),
            ),
            (
                b"PROXY TCP6 2001:db8::7 ::1 256 25\r\n".to_vec(),
                Some("[2001:db8::7]:256"),
            ),
            (
                b"PROXY TCP6 ::ffff:192.0.2.7 ::1 256 25\r\n".to_vec(),
                Some("192.0.2.7:256"),
            ),
            (LOCAL_PROXY_HEADER.to_vec(), None),
            (header(LOCAL, TCP_IPV4, &[1; HEADER_BYTES_MAX]), None),
        ] {
            let bytes = [&header, b"EHLO".as_slice()].concat();
            let mut rest = bytes.as_slice();
            let read = read_header(&mut rest).await.unwrap();
            assert_eq!(read.map(|address| address.to_string()).as_deref(), client);
            assert_eq!(rest, b"EHLO");
        }
    }

    #[tokio::test]
    async fn the_loopback_of_another_machine_is_not_ours() {
        for (proxy, expected) in [("10.0.0.5:9", "10.0.0.5:9"), ("127.0.0.2:9", "127.0.0.1:256")] {
            let (mut client, server) = duplex(1024);
            let header = header(PROXY, TCP_IPV4, &[127, 0, 0, 1, 10, 0, 0, 1, 1, 0, 0, 25]);
            client.write_all(&header).await.unwrap();
            let (_, peer) = identify(Box::new(server), proxy.parse().unwrap()).await.unwrap();
            assert_eq!(peer.to_string(), expected);
        }
    }

    #[tokio::test]
    async fn anything_else_is_refused() {
        for (bytes, expected) in [
            (b"PROXY TCP4 192.0.2.7 10.0.0.1 256 25\n".to_vec(), "malformed"),
            (b"PROXY TCP4 192.0.2.7 10.0.0.1 65536 25\r\n".to_vec(), "malformed"),
            (b"PROXY TCP4 example.org 10.0.0.1 256 25\r\n".to_vec(), "malformed"),
            (b"PROXY UNKNOWN\r\n".to_vec(), "not on TCP"),
            ([TEXT_SIGNATURE, &[b'1'; 200]].concat(), "too long"),
            (b"POST / HTTP/1.1\r\n".to_vec(), "other data"),
            (b"a NOOP\r\n".to_vec(), "other data"),
            (header(0x31, TCP_IPV4, &[0; 12]), "version or command"),
            (header(0x22, TCP_IPV4, &[0; 12]), "version or command"),
            (header(PROXY, 0, &[]), "not on TCP"),
            (header(PROXY, 0x12, &[0; 12]), "not on TCP"),
            (header(PROXY, TCP_IPV4, &[0; 11]), "cut short"),
            (header(PROXY, TCP_IPV6, &[0; 35]), "cut short"),
            (header(PROXY, TCP_IPV4, &[0; HEADER_BYTES_MAX + 1]), "too long"),
        ] {
            let error = read_header(&mut bytes.as_slice()).await.unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    /// Section 2.2 by fixed offsets: the client, and the data after the header.
    fn model(bytes: &[u8]) -> Option<(Option<SocketAddr>, &[u8])> {
        let number = |at: usize| Some(u16::from_be_bytes([*bytes.get(at)?, *bytes.get(at + 1)?]));
        let length = usize::from(number(14)?);
        let rest = bytes.get(16 + length..).filter(|_| bytes.starts_with(SIGNATURE))?;
        let (address, port) = match (bytes[12], bytes[13], length) {
            (0x20, _, ..=4096) => return Some((None, rest)),
            (0x21, 0x11, 12..=4096) => (IpAddr::from(*bytes[16..].first_chunk::<4>()?), number(24)?),
            (0x21, 0x21, 36..=4096) => (IpAddr::from(*bytes[16..].first_chunk::<16>()?), number(48)?),
            _ => return None,
        };
        Some((Some(SocketAddr::new(address.to_canonical(), port)), rest))
    }

    #[tokio::test]
    async fn any_bytes_in_any_two_segments_are_read_as_the_model_reads_them() {
        let (mut random, mut accepted) = (core_types::testing::Random::new(0), 0);
        let kinds = [(PROXY, TCP_IPV4), (PROXY, TCP_IPV6), (LOCAL, 0)];
        for (command, family) in kinds.into_iter().cycle().take(5000) {
            let block = Vec::from_iter((0..random.below(60)).map(|_| random.octet()));
            let mut bytes = [&header(command, family, &block), b"EHLO".as_slice()].concat();
            random.mutate(&mut bytes, &[SIGNATURE, &[0], &[0xff]]);
            let (first, second) = bytes.split_at(random.below(bytes.len()));
            let (mut stream, mut rest) = (first.chain(second), Vec::new());
            let client = read_header(&mut stream).await.ok();
            stream.read_to_end(&mut rest).await.unwrap();
            assert_eq!(client.map(|it| (it, rest.as_slice())), model(&bytes), "{bytes:?}");
            accepted += usize::from(client.is_some());
        }
        assert!((500..4500).contains(&accepted), "{accepted}");
    }

    struct Queue(mpsc::UnboundedReceiver<(BoxStream, SocketAddr)>);

    #[async_trait]
    impl Listener for Queue {
        async fn accept(&mut self) -> io::Result<(BoxStream, SocketAddr)> {
            Ok(self.0.recv().await.unwrap())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn limits_and_plain_login_follow_the_client_and_only_a_proxy_is_believed() {
        let (sender, receiver) = mpsc::unbounded_channel();
        let listener = ProxyListener::new(Queue(receiver), |peer: IpAddr| peer.is_loopback());
        let listening = Listening {
            tls: None,
            implicit_tls: false,
            plain_login: PlainLogin::Loopback,
        };
        let greet = |mut connection: Connection| async move {
            let text = format!("{} {}", connection.peer.ip(), connection.plain_login);
            connection.stream.write_all(text.as_bytes()).await.unwrap();
            connection.shutdown.stopped().await;
            drop(connection);
        };
        let (limiter, never) = (Limiter::new(10, 1), Shutdown::never());
        tokio::spawn(serve_listener(listener, listening, limiter, b"busy", never, greet));
        let connect = async |peer: &str, first: &[u8]| {
            let (mut client, server) = duplex(1024);
            client.write_all(first).await.unwrap();
            let accepted: (BoxStream, SocketAddr) = (Box::new(server), peer.parse().unwrap());
            assert!(sender.send(accepted).is_ok());
            client
        };
        let answer = async |mut client: DuplexStream| {
            let mut text = Vec::with_capacity(64);
            client.read_buf(&mut text).await.unwrap();
            String::from_utf8(text).unwrap()
        };
        let began = tokio::time::Instant::now();
        let silent = connect("127.0.0.1:1", b"").await;
        for (peer, first, expected) in [
            ("127.0.0.1:2", from(7), "192.0.2.7 false"),
            ("127.0.0.1:3", from(8), "192.0.2.8 false"),
            ("127.0.0.1:4", from(7), "busy"),
            ("127.0.0.1:5", header(LOCAL, 0, &[]), "127.0.0.1 true"),
            ("127.0.0.1:6", b"EHLO\r\n".to_vec(), ""),
            ("198.51.100.1:7", from(9), "198.51.100.1 false"),
        ] {
            assert_eq!(answer(connect(peer, &first).await).await, expected, "{peer}");
        }
        assert!(began.elapsed() < HEADER_TIMEOUT, "the silent one delays nobody");
        assert_eq!(answer(silent).await, "");
    }
}
