//! Adds connections from the Internet to the traffic of the uplink on which they arrive.

use std::any::Any;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use cluster::environment::AnyListener;
use listener::{BoxStream, Listener};
use tokio::net::TcpStream;
use uplink::{Uplink, Uplinks};

use crate::system::interfaces;

pub(super) struct CountingListener {
    pub(super) listener: AnyListener,
    pub(super) uplinks: Arc<Uplinks>,
}

#[async_trait]
impl Listener for CountingListener {
    async fn accept(&mut self) -> io::Result<(BoxStream, SocketAddr)> {
        let (stream, peer) = self.listener.accept().await?;
        Ok(match self.uplink_of(&stream, peer.ip().to_canonical()) {
            Some(uplink) => (Box::new(uplink.traffic.wrap(stream)), peer),
            None => (stream, peer),
        })
    }
}

impl CountingListener {
    /// The uplink that has the connection's local address, or else the device of that address.
    fn uplink_of(&self, stream: &BoxStream, peer: IpAddr) -> Option<&Arc<Uplink>> {
        // A simulated connection is no socket, and is not counted.
        let socket = (stream.as_ref() as &dyn Any).downcast_ref::<TcpStream>()?;
        if !self.uplinks.is_external(peer) {
            return None;
        }
        let local = socket.local_addr().ok()?.ip().to_canonical();
        let all = self.uplinks.all();
        all.iter().find(|uplink| uplink.spec.source == Some(local)).or_else(|| {
            let interfaces = interfaces();
            let mut interfaces = interfaces.iter();
            let device = interfaces.find(|device| device.ips.iter().any(|subnet| subnet.ip() == local))?;
            all.iter().find(|uplink| {
                let has_source = device.ips.iter().any(|subnet| Some(subnet.ip()) == uplink.spec.source);
                has_source || uplink.spec.device.as_ref() == Some(&device.name)
            })
        })
    }
}
