//! A simulated machine's listeners, which take connections from the network and from the machine itself.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use async_trait::async_trait;
use listener::{BoxStream, ProbeSource, Probes};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::connections::Connections;
use super::{SimNetwork, Weather};

type Accepted = (BoxStream, SocketAddr);

/// A listener that takes connections and serves none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Breakage {
    /// Its machine.
    pub machine: u64,
    /// Its port.
    pub port: u16,
    /// Whether it keeps the connections open.
    pub hangs: bool,
}

/// The connections of one process to itself. They are in memory, so they leave the network's randomness alone.
#[derive(Default)]
pub struct Loopback(Mutex<Ports>);

#[derive(Default)]
struct Ports {
    listeners: BTreeMap<u16, mpsc::UnboundedSender<Accepted>>,
    last_source: u16,
}

impl Loopback {
    pub(super) fn connect(&self, port: u16, probes: &Probes) -> io::Result<(BoxStream, ProbeSource)> {
        let mut ports = self.0.lock();
        ports.last_source = ports.last_source.wrapping_add(1);
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, ports.last_source));
        let source = probes.register(peer);

        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let listener = ports.listeners.get(&port);
        match listener.map(|listener| listener.send((Box::new(server), peer))) {
            Some(Ok(())) => Ok((Box::new(client), source)),
            _ => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }
}

pub(super) struct SimListener {
    machine: u64,
    port: u16,
    network: turmoil::net::TcpListener,
    loopback: mpsc::UnboundedReceiver<Accepted>,
    connections: Connections,
    weather: Weather,
    /// The connections that it has left waiting.
    hung: Vec<BoxStream>,
}

impl SimListener {
    pub(super) async fn bind(of: &SimNetwork, port: u16) -> io::Result<Self> {
        let network = turmoil::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?;
        let (sender, loopback) = mpsc::unbounded_channel();
        of.loopback.0.lock().listeners.insert(port, sender);
        Ok(Self {
            machine: of.machine,
            port,
            network,
            loopback,
            connections: of.connections.clone(),
            weather: of.weather.clone(),
            hung: Vec::new(),
        })
    }

    async fn next(&mut self) -> io::Result<Accepted> {
        tokio::select! {
            biased;
            Some(accepted) = self.loopback.recv() => Ok(accepted),
            accepted = self.network.accept() => {
                let (stream, peer) = accepted?;
                Ok((Box::new(self.connections.keep(stream)), peer))
            }
        }
    }
}

#[async_trait]
impl listener::Listener for SimListener {
    async fn accept(&mut self) -> io::Result<Accepted> {
        loop {
            let (stream, peer) = self.next().await?;
            let breakage = self.weather.state().broken_listener;
            match breakage.filter(|it| (it.machine, it.port) == (self.machine, self.port)) {
                Some(Breakage { hangs: true, .. }) => self.hung.push(stream),
                Some(_) => drop(stream),
                None => {
                    self.hung.clear();
                    return Ok((stream, peer));
                }
            }
        }
    }
}

const BUFFER_BYTES: usize = 4096;
