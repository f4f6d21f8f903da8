//! Completes the description of a line from the machine's network: its router, resolver and port.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use admin_api::Health;
use admin_api::values::trim;
use admin_client::{Exit, Failure, output};
use config::{Config, Uplink};
use ctl::cli::NewUplink;
use dns::{Dns as _, DnsError};
use routing::Host;

use super::Draft;

/// Adds the lines that the file lacks.
pub(crate) async fn add_all(draft: &mut Draft, lines: &[NewUplink]) -> Result<(), Failure> {
    let (host, known_findings) = (read_host()?, draft.config.review());
    let described: Result<Vec<Uplink>, Failure> = lines.iter().map(|line| describe(&host, line)).collect();
    let described = described?;
    let default = host.default_line().filter(|_| draft.config.uplinks.is_empty());
    // A node with uplinks uses no other line, and sends mail only through those with a host name if there are any.
    if let Some(default) = default
        && described
            .iter()
            .filter_map(|uplink| host.line(uplink))
            .all(|line| line.address != default.address || line.gateway != default.gateway)
    {
        output::note(&format!(
            "The line of the default route becomes the first uplink, `{MAIN}`."
        ));
        let has_hostnames = lines.iter().any(|line| line.hostname.is_some());
        let is_shared = described
            .iter()
            .filter_map(|uplink| host.line(uplink))
            .any(|line| line.device == default.device);
        let main = NewUplink {
            name: MAIN.to_owned(),
            local: if is_shared {
                default.address.to_string()
            } else {
                default.device
            },
            hostname: Some(draft.config.hostname.clone()).filter(|name| has_hostnames && name.contains('.')),
            ..NewUplink::default()
        };
        add(draft, &host, describe(&host, &main)?, &main, lines).await?;
    }
    for (uplink, line) in described.into_iter().zip(lines) {
        add(draft, &host, uplink, line, lines).await?;
    }
    let uplinks = &draft.config.uplinks;
    if uplinks.iter().any(|uplink| uplink.hostname.is_some()) {
        for Uplink { name, .. } in uplinks
            .iter()
            .filter(|uplink| uplink.hostname.is_none() && !uplink.metered)
        {
            output::note(&format!(
                "warning: uplink {name} has no `hostname`, so it delivers no mail directly"
            ));
        }
    }
    let mut findings = draft.config.review().into_iter();
    match findings.find(|found| found.severity == Health::Error && !known_findings.contains(found)) {
        Some(found) => Err(usage(format!("{}: {}", found.key, found.message))),
        None => Ok(()),
    }
}

/// The uplink as far as the options tell. Its port is 0 unless one was chosen.
fn describe(host: &Host, line: &NewUplink) -> Result<Uplink, Failure> {
    let local = trim(&line.local);
    let (address, device) = match local.parse::<IpAddr>() {
        Ok(address) if !address.is_unspecified() && !address.is_multicast() => (address, None),
        Err(_) if is_device_name(local) => {
            let own = host.addresses().filter(|(device, _)| *device == local);
            let known = line
                .gateway
                .or_else(|| own.map(|(_, address)| address).min_by_key(IpAddr::is_ipv6));
            let any: IpAddr = match known {
                Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
                _ => Ipv4Addr::UNSPECIFIED.into(),
            };
            (any, Some(local.to_owned()))
        }
        _ => {
            return Err(usage(format!(
                "{local:?}: expected a device or an address; {}",
                choices(host)
            )));
        }
    };
    if device.is_none() && UdpSocket::bind((address, 0)).is_err() {
        return Err(usage(format!("{address} is not a local address; {}", choices(host))));
    }
    let resolver = |text: &str| {
        let parsed = text
            .parse()
            .or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, DNS_PORT)));
        parsed.map_err(|_| usage(format!("--dns {text:?}: expected an IP address, or `none`")))
    };
    let resolvers = line.dns.iter().map(|text| trim(text)).filter(|text| *text != "none");
    Ok(Uplink {
        name: trim(&line.name).to_owned(),
        listen: SocketAddr::new(address, line.port.unwrap_or(0)),
        device,
        advertised: line.advertised.as_deref().map(|text| trim(text).to_owned()),
        metered: line.metered,
        hostname: line
            .hostname
            .as_deref()
            .map(|text| trim(text).trim_end_matches('.').to_owned()),
        gateway: line.gateway,
        dns: resolvers.map(resolver).collect::<Result<_, _>>()?,
        floating: line.floating,
    })
}

async fn add(
    draft: &mut Draft,
    host: &Host,
    mut uplink: Uplink,
    line: &NewUplink,
    all: &[NewUplink],
) -> Result<(), Failure> {
    let (config, name) = (&draft.config, uplink.name.clone());
    let address = |uplink: &Uplink| host.line(uplink).map(|line| line.address);
    let is_same_line = |old: &Uplink| {
        (old.listen.ip(), &old.device) == (uplink.listen.ip(), &uplink.device)
            || address(old).is_some_and(|old| Some(old) == address(&uplink))
    };
    let index = config.uplinks.iter().position(|old| old.name == name);
    let index = index
        .or_else(|| config.uplinks.iter().position(is_same_line))
        .unwrap_or(config.uplinks.len());
    let old = config.uplinks.get(index);
    if let Some(old) = old {
        let mut repeated = uplink.clone();
        repeated.listen.set_port(line.port.unwrap_or_else(|| old.listen.port()));
        repeated.gateway = repeated.gateway.or(old.gateway);
        if line.dns.is_empty() {
            repeated.dns.clone_from(&old.dns);
        }
        repeated.floating = repeated.floating.or(old.floating);
        if repeated == *old {
            return Ok(());
        }
        if repeated
            == (Uplink {
                floating: repeated.floating,
                ..old.clone()
            })
        {
            check_floating(host, &repeated)?;
            return draft.set(index, Some(repeated));
        }
        if old.name != MAIN || !is_same_line(old) || host.line(old) != host.line(&uplink) {
            let text = match old.name == name {
                true => format!("uplink {name} exists with other values: remove it first, or edit the file"),
                false => format!(
                    "uplink {} already uses {}: for a second router on one LAN, give this machine a second address, \
                     and name that address with --gateway",
                    old.name, line.local
                ),
            };
            return Err(Failure::new(Exit::Exists, text));
        }
        uplink.hostname = uplink.hostname.or_else(|| old.hostname.clone());
        uplink.advertised = uplink.advertised.or_else(|| old.advertised.clone());
    }
    check_floating(host, &uplink)?;
    let port = choose_port(config, uplink.listen.ip(), old, line, all)?;
    uplink.listen.set_port(port);
    let router = find_router(host, &uplink).await?;
    // The router of a device may change with its address, so the node finds it each time.
    uplink.gateway = uplink.gateway.or_else(|| router.filter(|_| uplink.device.is_none()));
    if let Some(router) = router.filter(|_| line.dns.is_empty()) {
        let resolver = SocketAddr::new(router, DNS_PORT);
        if answers_queries(resolver, &config.hostname).await {
            uplink.dns.push(resolver);
        }
    }
    draft.set(index, Some(uplink))
}

/// A line that is not connected now cannot be checked.
fn check_floating(host: &Host, uplink: &Uplink) -> Result<(), Failure> {
    let (Some(floating), Some(line)) = (uplink.floating.map(IpAddr::V4), host.line(uplink)) else {
        return Ok(());
    };
    if host.is_in_lan_of(uplink, floating) && floating != line.address && Some(floating) != line.gateway {
        return Ok(());
    }
    Err(usage(format!(
        "--floating {floating}: expected a free address in the subnet of {}",
        line.address
    )))
}

/// `old` is the uplink that this one replaces. The ports that the lines in `all` ask for are left to them.
fn choose_port(
    config: &Config,
    address: IpAddr,
    old: Option<&Uplink>,
    line: &NewUplink,
    all: &[NewUplink],
) -> Result<u16, Failure> {
    let wanted = |line: &NewUplink| {
        line.port
            .or_else(|| line.advertised.as_ref()?.rsplit_once(':')?.1.parse().ok())
    };
    let old_port = old.map(|old| old.listen.port());
    let is_free = |port: &u16| {
        let socket = SocketAddr::new(address, *port);
        let mut taken = config
            .uplinks
            .iter()
            .map(|other| other.listen)
            .chain(config.listen.cluster);
        Some(*port) == old_port
            || (!taken.any(|other| config::overlaps(other, socket))
                && config.listen.tcp_service_at(socket).is_none()
                && UdpSocket::bind(socket).is_ok()
                && TcpListener::bind(socket).is_ok())
    };
    if let Some(port) = wanted(line).filter(|port| *port != 0).or(old_port) {
        let in_use = || {
            usage(format!(
                "port {port} is in use on this machine: choose another with --port"
            ))
        };
        return Some(port).filter(is_free).ok_or_else(in_use);
    }
    let reserved = config.uplinks.iter().map(|other| other.listen.port());
    let reserved: Vec<u16> = reserved.chain(all.iter().filter_map(wanted)).collect();
    let free = PORTS.filter(|port| !reserved.contains(port)).find(is_free);
    free.ok_or_else(|| usage("no port is free: choose one with --port".to_owned()))
}

/// Tells the administrator what was found.
async fn find_router(host: &Host, uplink: &Uplink) -> Result<Option<IpAddr>, Failure> {
    host.solicit(uplink);
    tokio::time::sleep(ARP_TIME).await;
    let (name, port) = (&uplink.name, uplink.listen.port());
    let Some(routing::Line {
        device,
        address,
        gateway,
    }) = read_host()?.line(uplink)
    else {
        output::note(&format!(
            "warning: uplink {name} is not connected now; {}",
            choices(host)
        ));
        return Ok(None);
    };
    let router = match (gateway, uplink.gateway) {
        (Some(found), wanted) if found != address && wanted.is_none_or(|wanted| wanted == found) => {
            format!("router {found}")
        }
        (_, Some(wanted)) => {
            return Err(usage(format!(
                "--gateway {wanted}: expected a router in the subnet of {address}"
            )));
        }
        (_, None) => "no router found (name it with --gateway, if there is one)".to_owned(),
    };
    output::note(&format!("uplink {name}: {address} on {device}, port {port}, {router}"));
    Ok(gateway)
}

async fn answers_queries(server: SocketAddr, name: &str) -> bool {
    let Ok(resolver) = dns::Resolver::new(&[server]) else {
        return false;
    };
    // A query for addresses could be answered from /etc/hosts, and one for `localhost` without any server.
    let Some(name) = core_types::Domain::parse(name).ok().filter(|_| name.contains('.')) else {
        return false;
    };
    let answer = tokio::time::timeout(DNS_TIMEOUT, resolver.mail_exchangers(&name)).await;
    matches!(answer, Ok(Ok(_) | Err(DnsError::NoSuchName)))
}

/// A name that begins with a digit is more likely a mistyped address.
fn is_device_name(text: &str) -> bool {
    text.len() <= DEVICE_NAME_BYTES_MAX
        && text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn choices(host: &Host) -> String {
    let all = Vec::from_iter(
        host.addresses()
            .take(16)
            .map(|(device, address)| format!("{device} ({address})")),
    );
    match all.is_empty() {
        true => "this machine has no network".to_owned(),
        false => format!("this machine has {}", all.join(", ")),
    }
}

fn read_host() -> Result<Host, Failure> {
    Host::read().map_err(|error| Failure::new(Exit::Failed, format!("cannot read the routing tables: {error}")))
}

fn usage(text: String) -> Failure {
    Failure::new(Exit::Usage, text)
}

/// The uplink of the default route, until the administrator adds that line under another name.
const MAIN: &str = "main";
const PORTS: std::ops::Range<u16> = 7440..7540;
const DNS_PORT: u16 = 53;
/// Linux's `IFNAMSIZ`, without the final NUL.
const DEVICE_NAME_BYTES_MAX: usize = 15;
/// Enough for a phone on Wi-Fi to answer.
const ARP_TIME: Duration = Duration::from_millis(300);
const DNS_TIMEOUT: Duration = Duration::from_secs(2);
