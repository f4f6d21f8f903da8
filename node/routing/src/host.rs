//! A snapshot of the machine's devices, routes and rules, and how an uplink's router is found in it.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, UdpSocket};

use config::Uplink;
use ipnet::IpNet;

use crate::netlink::Netlink;

/// The network configuration of this machine.
#[derive(Debug, Default)]
pub struct Host {
    /// The devices that are up, without loopback.
    pub(crate) devices: Vec<Device>,
    pub(crate) routes: Vec<Route>,
    pub(crate) rules: Vec<Rule>,
    /// The hardware addresses in the ARP cache, by device name and address.
    pub(crate) neighbours: BTreeMap<(String, IpAddr), String>,
}

/// Where the packets of an uplink leave the machine at present.
#[derive(Debug, PartialEq, Eq)]
pub struct Line {
    /// The name of the device.
    pub device: String,
    /// The local address.
    pub address: IpAddr,
    /// The router, if one is known.
    pub gateway: Option<IpAddr>,
}

#[derive(Debug)]
pub(crate) struct Device {
    pub(crate) name: String,
    pub(crate) index: u32,
    pub(crate) is_point_to_point: bool,
    /// The primary address comes first. Link-local IPv6 addresses are left out.
    pub(crate) addresses: Vec<IpNet>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    V4,
    V6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hop {
    pub(crate) device: u32,
    pub(crate) gateway: Option<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) family: Family,
    pub(crate) table: u32,
    pub(crate) is_default: bool,
    pub(crate) metric: u32,
    pub(crate) source: Option<IpAddr>,
    pub(crate) hop: Hop,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) family: Family,
    pub(crate) selector: Selector,
    pub(crate) table: u32,
    /// Whether a node on this machine added it.
    pub(crate) is_ours: bool,
}

/// What a rule matches, in the order in which our rules apply.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Selector {
    /// Any packet for which the table has a route other than the default one.
    SpecificRoutes,
    Mark(u32),
    From(IpNet),
    /// Sockets that are bound to this device.
    Device(String),
}

impl Family {
    pub(crate) const ALL: [Self; 2] = [Self::V4, Self::V6];

    pub(crate) fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }
}

impl Host {
    /// Reads it from the kernel. This blocks, and needs no privileges.
    ///
    /// # Errors
    /// The system is not Linux, or forbids netlink.
    pub fn read() -> io::Result<Self> {
        let mut netlink = Netlink::open()?;
        let is_global = |network: &IpNet| !matches!(network.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local());
        let device = |interface: pnet_datalink::NetworkInterface| {
            let addresses = interface.ips.iter().flat_map(|ip| IpNet::new(ip.ip(), ip.prefix()));
            (interface.is_up() && !interface.is_loopback()).then(|| Device {
                name: interface.name.clone(),
                index: interface.index,
                is_point_to_point: interface.is_point_to_point(),
                addresses: addresses.filter(is_global).collect(),
            })
        };
        let neighbour = |line: &str| match Vec::from_iter(line.split_whitespace()).as_slice() {
            [address, _, flags, mac, _, device] if *flags != "0x0" => {
                Some((((*device).to_owned(), address.parse().ok()?), (*mac).to_owned()))
            }
            _ => None,
        };
        let arp = std::fs::read_to_string("/proc/net/arp").unwrap_or_default();
        Ok(Self {
            devices: pnet_datalink::interfaces().into_iter().filter_map(device).collect(),
            routes: netlink.routes()?,
            rules: netlink.rules()?,
            neighbours: arp.lines().filter_map(neighbour).collect(),
        })
    }

    /// `None` while the uplink's device or address is missing.
    #[must_use]
    pub fn line(&self, uplink: &Uplink) -> Option<Line> {
        let (device, network) = self.locate(uplink)?;
        Some(Line {
            device: device.name.clone(),
            address: network.addr(),
            gateway: self.hop(device, network, uplink.gateway).and_then(|hop| hop.gateway),
        })
    }

    /// Whether an address is in the subnet of an uplink.
    #[must_use]
    pub fn is_in_lan_of(&self, uplink: &Uplink, address: IpAddr) -> bool {
        self.locate(uplink)
            .is_some_and(|(_, network)| network.contains(&address))
    }

    /// The line of the default route, by preference for IPv4.
    #[must_use]
    pub fn default_line(&self) -> Option<Line> {
        let route = Family::ALL
            .into_iter()
            .find_map(|family| self.defaults(family, None).first().copied())?;
        let device = self.device(route.hop.device)?;
        let networks = device
            .addresses
            .iter()
            .filter(|own| Family::of(own.addr()) == route.family);
        let network = networks.min_by_key(|own| !route.hop.gateway.is_some_and(|gateway| own.contains(&gateway)))?;
        Some(Line {
            device: device.name.clone(),
            address: route.source.unwrap_or_else(|| network.addr()),
            gateway: route.hop.gateway,
        })
    }

    /// Whether any route leads through this address.
    #[must_use]
    pub fn is_router(&self, address: IpAddr) -> bool {
        self.routes.iter().any(|route| route.hop.gateway == Some(address))
    }

    /// The devices that are up, each with its addresses.
    pub fn addresses(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        self.devices
            .iter()
            .flat_map(|device| device.addresses.iter().map(|own| (device.name.as_str(), own.addr())))
    }

    /// Makes the kernel look for the uplink's router by ARP, so that a later snapshot knows it.
    pub fn solicit(&self, uplink: &Uplink) {
        let Some((device, network)) = self.locate(uplink) else {
            return;
        };
        let known = self.hop(device, network, uplink.gateway).and_then(|hop| hop.gateway);
        let known = known.filter(|gateway| gateway.is_ipv4() && network.contains(gateway));
        for router in known.map_or_else(|| usual_routers(device, network), |router| vec![router]) {
            if self.mac(device, router).is_none() {
                // A router that cannot be asked stays unknown, which is reported.
                let _ =
                    UdpSocket::bind((network.addr(), 0)).and_then(|socket| socket.send_to(&[], (router, DISCARD_PORT)));
            }
        }
    }

    pub(crate) fn device(&self, index: u32) -> Option<&Device> {
        self.devices.iter().find(|device| device.index == index)
    }

    pub(crate) fn mac(&self, device: &Device, address: IpAddr) -> Option<&String> {
        self.neighbours.get(&(device.name.clone(), address))
    }

    pub(crate) fn locate(&self, uplink: &Uplink) -> Option<(&Device, IpNet)> {
        let wanted = uplink.listen.ip();
        let matches = |own: &&IpNet| match wanted.is_unspecified() {
            true => uplink.device.is_some() && Family::of(own.addr()) == Family::of(wanted),
            false => own.addr() == wanted,
        };
        let is_far = |own: &&IpNet| !uplink.gateway.is_some_and(|gateway| own.contains(&gateway));
        self.devices
            .iter()
            .filter(|device| uplink.device.as_ref().is_none_or(|name| *name == device.name))
            .find_map(|device| Some((device, *device.addresses.iter().filter(matches).min_by_key(is_far)?)))
    }

    /// The default routes among which the main table chooses, for a socket that may be bound to a device.
    pub(crate) fn defaults(&self, family: Family, device: Option<u32>) -> Vec<Route> {
        let mut routes = self.routes.clone();
        routes.retain(|route| route.is_default && route.table == MAIN_TABLE && route.family == family);
        routes.retain(|route| device.is_none_or(|index| route.hop.device == index));
        let best = routes.iter().map(|route| route.metric).min();
        routes.retain(|route| Some(route.metric) == best);
        routes
    }

    /// The next hop for packets from a local address.
    pub(crate) fn hop(&self, device: &Device, network: IpNet, configured: Option<IpAddr>) -> Option<Hop> {
        let family = Family::of(network.addr());
        let via = |gateway| Hop {
            device: device.index,
            gateway,
        };
        let is_near = |gateway: IpAddr| {
            network.contains(&gateway) || matches!(gateway, IpAddr::V6(ip) if ip.is_unicast_link_local())
        };
        let routes = self
            .routes
            .iter()
            .filter(|route| route.hop.device == device.index && route.family == family);
        if let Some(gateway) = configured.filter(|gateway| Family::of(*gateway) == family) {
            let is_used = routes
                .clone()
                .any(|route| route.table == MAIN_TABLE && route.hop.gateway == configured);
            return (is_near(gateway) || is_used).then(|| via(configured));
        }
        // Our own tables count, so a router is remembered when its default route or ARP entry goes.
        let rank = |route: &&Route| {
            (
                !route.is_default,
                route.table != MAIN_TABLE,
                route.source != Some(network.addr()),
                route.metric,
            )
        };
        let routed = routes
            .filter(|route| route.hop.gateway.is_some_and(is_near))
            .min_by_key(rank);
        let answering = usual_routers(device, network)
            .into_iter()
            .find(|router| self.mac(device, *router).is_some());
        routed
            .map(|route| route.hop)
            .or_else(|| answering.map(|router| via(Some(router))))
            .or_else(|| self.defaults(family, Some(device.index)).first().map(|route| route.hop))
            .or_else(|| device.is_point_to_point.then(|| via(None)))
    }
}

/// The first and the last address of a private IPv4 subnet.
fn usual_routers(device: &Device, network: IpNet) -> Vec<IpAddr> {
    if !matches!(network.addr(), IpAddr::V4(address) if address.is_private()) || device.is_point_to_point {
        return Vec::new();
    }
    let ends = [network.hosts().next(), network.hosts().next_back()];
    ends.into_iter()
        .flatten()
        .filter(|end| *end != network.addr())
        .collect()
}

pub(crate) const MAIN_TABLE: u32 = 254;
/// RFC 863.
const DISCARD_PORT: u16 = 9;
