//! What lies between sites that stand behind routers: each line has a public address, and those of a LAN lead nowhere from outside.
//!
//! turmoil gives a host one address, so datagrams between sites do not go over its links: they wait here until they are due. A router
//! forwards the ports of uplinks. Other sockets get out by the first line that is not cut, and hear only from those to whom they have sent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::sync::mpsc;

use crate::run::NODES;

/// Lines of a site, at most: those of the first one are 1 to 4, those of the second one 5 to 8.
pub const LINES: u64 = 4;
/// Public ports of each machine of a site.
const PORTS: u16 = 10_000;
/// Datagrams that wait at a socket.
const WAITING_MAX: usize = 4096;
/// Octets of a datagram that is larger than those of probes, heartbeats and the directory's entries.
const LARGE: usize = 1000;

/// Whom it seems to be from, and its octets.
pub(super) type Datagram = (SocketAddr, Vec<u8>);

/// What has left by the lines of all sites.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams.
    pub datagrams: u64,
    /// Their octets.
    pub octets: u64,
    /// Those of them that were in large datagrams.
    pub bulk: u64,
}

/// The way of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    /// The line by which it leaves.
    pub(super) out: u64,
    /// The line by which it comes in.
    pub(super) into: u64,
    /// Whom it seems to be from.
    from: SocketAddr,
    /// The machine that gets it, and the port there.
    pub(super) to: (u64, u16),
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Internet {
    /// How often the address of each line has changed.
    lines: BTreeMap<u64, u8>,
    /// The lines of uplinks, by machine and port.
    forwarded: BTreeMap<(u64, u16), u64>,
    /// Public addresses of other sockets, and to whom they have sent.
    opened: BTreeSet<(SocketAddr, SocketAddr)>,
    sockets: BTreeMap<(u64, u16), mpsc::Sender<Datagram>>,
    /// By when they are due.
    under_way: BTreeMap<Duration, Vec<(Route, Vec<u8>)>>,
    pub(super) traffic: Traffic,
}

/// Whether the address of a line stays.
#[must_use]
pub const fn is_fixed(line: u64) -> bool {
    line % 2 == 1
}

/// Where a machine stands, from 0.
pub(super) const fn site_of(machine: u64) -> u64 {
    machine.saturating_sub(1) / NODES as u64
}

impl Internet {
    /// A port of a machine is that of an uplink.
    pub(super) fn forward(&mut self, line: u64, socket: (u64, u16)) {
        self.lines.entry(line).or_default();
        self.forwarded.insert(socket, line);
    }

    /// As what a socket is seen behind a line.
    pub(super) fn public(&self, line: u64, (machine, port): (u64, u16)) -> SocketAddr {
        let changes = self.lines.get(&line).copied().unwrap_or(0);
        let place = u16::try_from(machine.saturating_sub(1) % NODES as u64).unwrap_or(0);
        let address = [198, 18, u8::try_from(line).unwrap_or(0), changes.wrapping_add(1)];
        SocketAddr::from((address, place * PORTS + port))
    }

    /// Whether there is such a line, and its address is another one now.
    pub(super) fn change_address(&mut self, line: u64) -> bool {
        let Some(changes) = self.lines.get_mut(&line).filter(|_| !is_fixed(line)) else {
            return false;
        };
        *changes = changes.wrapping_add(1);
        true
    }

    /// What comes for a socket from now on.
    pub(super) fn bind(&mut self, socket: (u64, u16)) -> mpsc::Receiver<Datagram> {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        self.sockets.insert(socket, sender);
        receiver
    }

    /// So many octets leave a site: their way, or the counter of why there is none.
    pub(super) fn route(
        &mut self,
        socket: (u64, u16),
        to: SocketAddr,
        octets: usize,
        is_cut: impl Fn(u64) -> bool,
    ) -> Result<Route, &'static str> {
        self.traffic.datagrams += 1;
        self.traffic.octets += octets as u64;
        if octets >= LARGE {
            self.traffic.bulk += octets as u64;
        }
        let into = line_of(to.ip()).ok_or("link.no_route")?;
        let uplink = self.forwarded.get(&socket).copied();
        let out = uplink.unwrap_or_else(|| {
            let first = site_of(socket.0) * LINES + 1;
            let works = |line: &u64| self.lines.contains_key(line) && !is_cut(*line);
            (first..first + LINES).find(works).unwrap_or(first)
        });
        let from = self.public(out, socket);
        if uplink.is_none() {
            self.opened.insert((from, to));
        }
        let machine = (into - 1) / LINES * NODES as u64 + u64::from(to.port() / PORTS) + 1;
        let behind = (machine, to.port() % PORTS);
        if self.public(into, behind) != to {
            return Err("link.old_address");
        }
        if self.forwarded.get(&behind) != Some(&into) && !self.opened.contains(&(to, from)) {
            return Err("link.not_let_in");
        }
        Ok(Route {
            out,
            into,
            from,
            to: behind,
        })
    }

    pub(super) fn send(&mut self, route: Route, octets: &[u8], due: Duration) {
        self.under_way.entry(due).or_default().push((route, octets.to_vec()));
    }

    /// Hands over what is due.
    pub(super) fn deliver(&mut self, now: Duration) {
        while let Some(due) = self.under_way.first_entry().filter(|first| *first.key() <= now) {
            for (route, octets) in due.remove() {
                if let Some(socket) = self.sockets.get(&route.to) {
                    // A network says nothing of what it does not deliver.
                    let _ = socket.try_send((route.from, octets));
                }
            }
        }
    }
}

/// Whose address this is, or was.
fn line_of(address: IpAddr) -> Option<u64> {
    let IpAddr::V4(address) = address else { return None };
    match address.octets() {
        [198, 18, line, _] if line > 0 => Some(line.into()),
        _ => None,
    }
}
