//! The TCP socket under an LDAP connection.
//!
//! `ldap3` accepts only a real socket, so a connection through an uplink is bridged over loopback. TLS runs above it.

use std::any::Any;
use std::io;
use std::net::Ipv4Addr;

use ldap3::StdStream;
use listener::BoxStream;
use outbound::dial::{self, Traffic};
use tokio::net::{TcpListener, TcpStream};

pub(crate) async fn connect(url: &str) -> io::Result<StdStream> {
    let url = url::Url::parse(url).map_err(io::Error::other)?;
    let host = url.host_str().ok_or_else(|| io::Error::other("the URL has no host"))?;
    let default_port = if url.scheme() == "ldaps" { 636 } else { 389 };
    let (stream, _) = dial::connect_host(host, url.port().unwrap_or(default_port), Traffic::Normal).await?;
    let socket = if (&*stream as &dyn Any).is::<TcpStream>() {
        let socket = (stream as Box<dyn Any>).downcast::<TcpStream>();
        *socket.map_err(|_| io::Error::other("the stream is not a socket"))?
    } else {
        bridge(stream).await?
    };
    socket.into_std().map(StdStream::Tcp)
}

/// Returns a socket that carries `stream`. Closing either closes the other.
async fn bridge(stream: BoxStream) -> io::Result<TcpStream> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let near = TcpStream::connect(listener.local_addr()?).await?;
    let mut far = loop {
        let (accepted, peer) = listener.accept().await?;
        if peer == near.local_addr()? {
            break accepted;
        }
    };
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    tokio::spawn(async move {
        let (mut from_server, mut to_server) = tokio::io::split(stream);
        let (mut from_client, mut to_client) = far.split();
        // Waiting for both directions would keep the task for as long as a server stays silent.
        tokio::select! {
            biased;
            _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
            _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
        }
    });
    Ok(near)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_bridge_carries_both_directions_and_ends_with_its_socket() {
        let (ours, mut server) = tokio::io::duplex(64);
        let mut socket = bridge(Box::new(ours)).await.unwrap();
        socket.write_u8(1).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 1);
        server.write_u8(2).await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), 2);
        drop(socket);
        assert!(server.read_u8().await.is_err());
    }
}
