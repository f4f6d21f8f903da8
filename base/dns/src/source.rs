//! Sockets that leave by one uplink.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use core_types::BoxFuture;
use hickory_resolver::net::runtime::iocompat::AsyncIoTokioAsStd;
use hickory_resolver::net::runtime::{RuntimeProvider, TokioHandle, TokioRuntimeProvider, TokioTime};
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};

use crate::{Counted, TrafficCounter};

/// The local end of an uplink.
#[derive(Clone, Debug)]
pub struct Source {
    /// The source address. An unspecified one selects only the address family.
    pub address: IpAddr,
    /// The network device.
    pub device: Option<String>,
    /// Counts the bytes of a resolver that uses it.
    pub traffic: TrafficCounter,
}

impl Source {
    /// A non-blocking UDP socket on this port.
    ///
    /// # Errors
    /// As the system reports them.
    pub fn udp(&self, port: u16) -> io::Result<std::net::UdpSocket> {
        self.bind(Type::DGRAM, port).map(Into::into)
    }

    /// A TCP socket that is not connected yet.
    ///
    /// # Errors
    /// As the system reports them.
    pub fn tcp(&self) -> io::Result<TcpSocket> {
        Ok(TcpSocket::from_std_stream(self.bind(Type::STREAM, 0)?.into()))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<TcpStream> {
        let socket = self.tcp()?;
        socket.set_nodelay(true)?;
        socket.connect(to).await
    }

    fn bind(&self, kind: Type, port: u16) -> io::Result<Socket> {
        let address = SocketAddr::new(self.address, port);
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        if let Some(device) = &self.device {
            bind_to_device(&socket, device)?;
        }
        socket.bind(&address.into())?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    }
}

#[cfg(target_os = "linux")]
fn bind_to_device(socket: &Socket, device: &str) -> io::Result<()> {
    socket.bind_device(Some(device.as_bytes()))
}

#[cfg(not(target_os = "linux"))]
fn bind_to_device(_: &Socket, _: &str) -> io::Result<()> {
    let text = "binding to a network device is supported on Linux only";
    Err(io::Error::new(io::ErrorKind::Unsupported, text))
}

/// hickory's sockets, from a [`Source`] if there is one.
#[derive(Clone, Default)]
pub(crate) struct Sockets {
    pub(crate) source: Option<Source>,
    pub(crate) tokio: TokioRuntimeProvider,
}

impl RuntimeProvider for Sockets {
    type Handle = TokioHandle;
    type Timer = TokioTime;
    type Udp = Counted<UdpSocket>;
    type Tcp = AsyncIoTokioAsStd<Counted<TcpStream>>;

    fn create_handle(&self) -> TokioHandle {
        self.tokio.create_handle()
    }

    fn connect_tcp(
        &self,
        server: SocketAddr,
        local: Option<SocketAddr>,
        timeout: Option<Duration>,
    ) -> BoxFuture<'static, io::Result<Self::Tcp>> {
        let sockets = self.clone();
        Box::pin(async move {
            let stream = match &sockets.source {
                Some(source) => {
                    tokio::time::timeout(timeout.unwrap_or(CONNECT_TIMEOUT), source.connect(server)).await??
                }
                None => sockets.tokio.connect_tcp(server, local, timeout).await?.0,
            };
            Ok(AsyncIoTokioAsStd(sockets.counted(stream)))
        })
    }

    fn bind_udp(&self, local: SocketAddr, server: SocketAddr) -> BoxFuture<'static, io::Result<Self::Udp>> {
        let sockets = self.clone();
        Box::pin(async move {
            let socket = match &sockets.source {
                Some(source) => UdpSocket::from_std(source.udp(local.port())?)?,
                None => sockets.tokio.bind_udp(local, server).await?,
            };
            Ok(sockets.counted(socket))
        })
    }
}

impl Sockets {
    fn counted<S>(&self, socket: S) -> Counted<S> {
        let traffic = self.source.as_ref().map(|source| source.traffic.clone());
        traffic.unwrap_or_default().wrap(socket)
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
