//! Options of TCP sockets for the paths of real offices: NATs that forget, and links that drop full-size packets.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use core_types::limits::TCP_SMALL_SEGMENT_BYTES;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// The silence on a connection before a keep-alive is sent. Many NATs forget a connection after two minutes.
const TCP_KEEPALIVE_IDLE: Duration = Duration::from_secs(100);

/// How an outbound connection treats its path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpOptions {
    /// Whether both ends send segments of at most [`TCP_SMALL_SEGMENT_BYTES`].
    pub has_small_segments: bool,
    /// The connection fails with [`io::ErrorKind::TimedOut`] if the peer takes no data for so long (Linux).
    pub stall_timeout: Option<Duration>,
}

/// Connects by system routing. The caller sets the timeout.
///
/// # Errors
/// As the system reports them.
pub async fn connect(to: SocketAddr, options: TcpOptions) -> io::Result<TcpStream> {
    let socket = match to {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    connect_from(socket, to, options).await
}

/// Connects a socket that may be bound. The caller sets the timeout.
///
/// # Errors
/// As the system reports them.
pub async fn connect_from(socket: TcpSocket, to: SocketAddr, options: TcpOptions) -> io::Result<TcpStream> {
    // Commands are small, and each waits for its reply.
    socket.set_nodelay(true)?;
    keep_alive(&SockRef::from(&socket))?;
    if options.has_small_segments {
        use_small_segments(&SockRef::from(&socket));
    }

    let stream = socket.connect(to).await?;
    // Before the connection, this option would also limit the handshake.
    #[cfg(target_os = "linux")]
    if options.stall_timeout.is_some() {
        SockRef::from(&stream).set_tcp_user_timeout(options.stall_timeout)?;
    }
    Ok(stream)
}

/// Sets the options that accepted connections inherit. A server cannot repeat a client's stalled connection, so its
/// segments are always small.
///
/// # Errors
/// As the system reports them.
pub fn prepare(listener: &TcpListener) -> io::Result<()> {
    let socket = SockRef::from(listener);
    if !listener.local_addr()?.ip().is_loopback() {
        use_small_segments(&socket);
    }
    keep_alive(&socket)
}

fn keep_alive(socket: &SockRef<'_>) -> io::Result<()> {
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_KEEPALIVE_IDLE))
}

fn use_small_segments(socket: &SockRef<'_>) {
    // Some systems take this option only from a connected socket.
    if let Err(error) = socket.set_tcp_mss(TCP_SMALL_SEGMENT_BYTES) {
        tracing::debug!(%error, "cannot limit the segment size");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn both_ends_keep_a_connection_alive_and_a_listener_limits_its_segments() {
        let listener = TcpListener::bind("0.0.0.0:0").await.unwrap();
        prepare(&listener).unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], listener.local_addr().unwrap().port()));

        let client = connect(address, TcpOptions::default()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();

        for socket in [SockRef::from(&client), SockRef::from(&server)] {
            assert!(socket.keepalive().unwrap());
            assert_eq!(socket.tcp_keepalive_time().unwrap(), TCP_KEEPALIVE_IDLE);
            assert!(socket.tcp_mss().unwrap() <= TCP_SMALL_SEGMENT_BYTES);
        }
    }

    #[tokio::test]
    async fn a_transfer_that_the_peer_does_not_take_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let options = TcpOptions {
            has_small_segments: true,
            stall_timeout: Some(Duration::from_millis(300)),
        };
        let mut client = connect(listener.local_addr().unwrap(), options).await.unwrap();
        assert!(SockRef::from(&client).tcp_mss().unwrap() <= TCP_SMALL_SEGMENT_BYTES);

        let error = loop {
            if let Err(error) = client.write_all(&[0; 65_536]).await {
                break error;
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
