//! Reads and changes the kernel's routes and rules (Linux, rtnetlink(7), `linux/fib_rules.h`).

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use ipnet::IpNet;
use socket2::{Socket, Type};

use crate::host::{Family, Hop, Route, Rule, Selector};
use crate::plan::{Change, PRIORITY};

pub(crate) struct Netlink(Socket);

impl Netlink {
    pub(crate) fn open() -> io::Result<Self> {
        if !cfg!(target_os = "linux") {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "this needs Linux"));
        }
        let socket = Socket::new(AF_NETLINK.into(), Type::DGRAM, None)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self(socket))
    }

    /// The default routes, and one other route through each router.
    pub(crate) fn routes(&mut self) -> io::Result<Vec<Route>> {
        let mut routes = Vec::new();
        self.request(RTM_GETROUTE, NLM_F_DUMP, &[0; 12], &mut |body| {
            for route in parse_routes(body).unwrap_or_default() {
                if (route.is_default || route.hop.gateway.is_some()) && !routes.contains(&route) {
                    routes.push(route);
                }
            }
        })?;
        Ok(routes)
    }

    pub(crate) fn rules(&mut self) -> io::Result<Vec<Rule>> {
        let mut rules = Vec::new();
        match self.request(RTM_GETRULE, NLM_F_DUMP, &[0; 12], &mut |body| {
            rules.extend(parse_rule(body))
        }) {
            // A kernel without policy routing has none.
            Err(error) if error.raw_os_error() != Some(EOPNOTSUPP) => Err(error),
            _ => Ok(rules),
        }
    }

    pub(crate) fn apply(&mut self, change: &Change) -> io::Result<()> {
        let (kind, flags, body) = match change {
            Change::SetRoute(route) => (RTM_NEWROUTE, NLM_F_CREATE | NLM_F_REPLACE, encode_route(route)),
            Change::DeleteRoute(route) => (RTM_DELROUTE, 0, encode_route(route)),
            Change::AddRule(rule) => (RTM_NEWRULE, NLM_F_CREATE, encode_rule(rule)),
            Change::DeleteRule(rule) => (RTM_DELRULE, 0, encode_rule(rule)),
        };
        self.request(kind, flags | NLM_F_ACK, &body, &mut |_| {})
    }

    /// Sends a request, and passes on each message of the response.
    fn request(&mut self, kind: u16, flags: u16, body: &[u8], each: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        // nlmsghdr: length, kind, flags, sequence number and sender.
        let length = ((HEADER_BYTES + body.len()) as u32).to_ne_bytes();
        let fields = [kind, flags | NLM_F_REQUEST, 0, 0, 0, 0].map(u16::to_ne_bytes);
        self.0.send(&[&length, fields.as_flattened(), body].concat())?;
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        loop {
            let count = self.0.read(&mut buffer)?;
            let mut rest = buffer.get(..count).unwrap_or_default();
            while let Some(length) = u32_at(rest, 0) {
                let body = rest
                    .get(HEADER_BYTES..length as usize)
                    .ok_or(io::ErrorKind::InvalidData)?;
                if matches!(u16_at(rest, 4), Some(NLMSG_ERROR | NLMSG_DONE)) {
                    return match u32_at(body, 0).unwrap_or(0) as i32 {
                        0.. => Ok(()),
                        error => Err(io::Error::from_raw_os_error(error.saturating_neg())),
                    };
                }
                each(body);
                rest = rest.get((length as usize).next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }
}

/// One route for each next hop of an `rtmsg`.
fn parse_routes(body: &[u8]) -> Option<Vec<Route>> {
    let (&[family, prefix, _, _, _, _, _, RTN_UNICAST, ..], attributes) = body.split_first_chunk::<12>()? else {
        return None;
    };
    let route = |device: Option<u32>, of_hop: &[u8]| {
        Some(Route {
            family: parse_family(family)?,
            table: number(attributes, RTA_TABLE)?,
            is_default: prefix == 0,
            metric: number(attributes, RTA_PRIORITY).unwrap_or(0),
            source: address(attributes, RTA_PREFSRC),
            hop: Hop {
                device: device?,
                gateway: address(of_hop, RTA_GATEWAY),
            },
        })
    };
    match attribute(attributes, RTA_MULTIPATH) {
        // rtnexthop: length, flags, weight, device and attributes.
        Some(hops) => records(hops).map(|hop| route(u32_at(hop, 4), hop.get(8..)?)).collect(),
        None => Some(vec![route(number(attributes, RTA_OIF), attributes)?]),
    }
}

fn parse_rule(body: &[u8]) -> Option<Rule> {
    let (&[family, 0, prefix, _, _, _, _, FR_ACT_TO_TBL, ..], attributes) = body.split_first_chunk::<12>()? else {
        return None;
    };
    let selector = if let Some(source) = address(attributes, FRA_SRC) {
        Selector::From(IpNet::new(source, prefix).ok()?)
    } else if let Some(name) = attribute(attributes, FRA_OIFNAME) {
        Selector::Device(String::from_utf8_lossy(name).trim_end_matches('\0').to_owned())
    } else if let Some(mark) = number(attributes, FRA_FWMARK) {
        Selector::Mark(mark)
    } else if number(attributes, FRA_SUPPRESS_PREFIXLEN) == Some(0) {
        Selector::SpecificRoutes
    } else {
        return None;
    };
    Some(Rule {
        family: parse_family(family)?,
        selector,
        table: number(attributes, FRA_TABLE)?,
        is_ours: attribute(attributes, FRA_PROTOCOL) == Some(&[PROTOCOL]),
    })
}

fn encode_route(route: &Route) -> Vec<u8> {
    let mut body = vec![encode_family(route.family), 0, 0, 0, 0, 0, 0, RTN_UNICAST];
    // The router of a rented server is often outside its subnet.
    body.extend(route.hop.gateway.map_or(0, |_| RTNH_F_ONLINK).to_ne_bytes());
    append(&mut body, RTA_TABLE, &route.table.to_ne_bytes());
    append(&mut body, RTA_OIF, &route.hop.device.to_ne_bytes());
    if let Some(gateway) = route.hop.gateway {
        append(&mut body, RTA_GATEWAY, &octets(gateway));
    }
    body
}

fn encode_rule(rule: &Rule) -> Vec<u8> {
    let (prefix, kind, value) = match &rule.selector {
        Selector::SpecificRoutes => (0, FRA_SUPPRESS_PREFIXLEN, vec![0; 4]),
        Selector::Mark(mark) => (0, FRA_FWMARK, mark.to_ne_bytes().to_vec()),
        Selector::From(network) => (network.prefix_len(), FRA_SRC, octets(network.addr())),
        Selector::Device(name) => (0, FRA_OIFNAME, [name.as_bytes(), &[0]].concat()),
    };
    let mut body = vec![encode_family(rule.family), 0, prefix, 0, 0, 0, 0, FR_ACT_TO_TBL];
    body.extend([0; 4]);
    append(&mut body, kind, &value);
    append(&mut body, FRA_PRIORITY, &PRIORITY.to_ne_bytes());
    append(&mut body, FRA_TABLE, &rule.table.to_ne_bytes());
    append(&mut body, FRA_PROTOCOL, &[PROTOCOL]);
    body
}

fn parse_family(number: u8) -> Option<Family> {
    Family::ALL.into_iter().find(|family| encode_family(*family) == number)
}

fn encode_family(family: Family) -> u8 {
    match family {
        Family::V4 => AF_INET,
        Family::V6 => AF_INET6,
    }
}

/// Splits records that begin with their 16-bit length and are padded to four bytes.
fn records(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = usize::from(u16_at(bytes, 0)?).max(4);
        let record = bytes.get(..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(record)
    })
}

fn attribute(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    records(attributes)
        .find(|record| u16_at(record, 2) == Some(kind))?
        .get(4..)
}

fn number(attributes: &[u8], kind: u16) -> Option<u32> {
    u32_at(attribute(attributes, kind)?, 0)
}

fn address(attributes: &[u8], kind: u16) -> Option<IpAddr> {
    let value = attribute(attributes, kind)?;
    match value.first_chunk::<16>() {
        Some(octets) => Some(Ipv6Addr::from(*octets).into()),
        None => Some(Ipv4Addr::from(*value.first_chunk::<4>()?).into()),
    }
}

fn append(body: &mut Vec<u8>, kind: u16, value: &[u8]) {
    body.extend([4 + value.len() as u16, kind].map(u16::to_ne_bytes).as_flattened());
    body.extend(value);
    body.resize(body.len().next_multiple_of(4), 0);
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

fn u16_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// Marks our rules. `linux/rtnetlink.h` assigns this number to no routing daemon.
pub(crate) const PROTOCOL: u8 = 74;
const TIMEOUT: Duration = Duration::from_secs(5);
const DATAGRAM_BYTES_MAX: usize = 32 * 1024;
const HEADER_BYTES: usize = 16;

const AF_NETLINK: i32 = 16;
const EOPNOTSUPP: i32 = 95;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const RTN_UNICAST: u8 = 1;
const FR_ACT_TO_TBL: u8 = 1;
const RTNH_F_ONLINK: u32 = 4;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const NLM_F_REQUEST: u16 = 1;
const NLM_F_ACK: u16 = 4;
const NLM_F_REPLACE: u16 = 0x100;
const NLM_F_DUMP: u16 = 0x300;
const NLM_F_CREATE: u16 = 0x400;
const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
const RTM_GETROUTE: u16 = 26;
const RTM_NEWRULE: u16 = 32;
const RTM_DELRULE: u16 = 33;
const RTM_GETRULE: u16 = 34;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RTA_PRIORITY: u16 = 6;
const RTA_PREFSRC: u16 = 7;
const RTA_MULTIPATH: u16 = 9;
const RTA_TABLE: u16 = 15;
const FRA_SRC: u16 = 2;
const FRA_PRIORITY: u16 = 6;
const FRA_FWMARK: u16 = 10;
const FRA_SUPPRESS_PREFIXLEN: u16 = 14;
const FRA_TABLE: u16 = 15;
const FRA_OIFNAME: u16 = 17;
const FRA_PROTOCOL: u16 = 21;
