//! Finds this node's public addresses: in its configuration, on its interfaces, or as other servers see them.
//!
//! An address that others see may be that of a carrier's NAT. It is published only if the configuration says that a
//! port is forwarded, or if the cluster has answered at it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use config::{Config, Listen, Role, Uplink};
use outbound::is_public;
use tokio::time::Instant;

use crate::addresses::{Endpoint, NodeAddresses};

/// What the node knows besides its configuration.
#[derive(Default)]
pub(crate) struct Findings {
    /// The addresses of its network interfaces.
    pub(crate) interfaces: Vec<IpAddr>,
    /// Where other servers last saw each uplink. System routing has the empty name.
    pub(crate) observed: BTreeMap<String, IpAddr>,
    /// Those of these addresses at which the cluster has answered.
    pub(crate) forwarded: BTreeSet<IpAddr>,
    /// The uplinks whose address belongs in SPF even if nothing is forwarded to it.
    pub(crate) senders: BTreeSet<String>,
    /// Those of [`names`] that the cluster itself updates. DNS can tell only their previous address.
    pub(crate) updated: BTreeSet<String>,
    /// The last addresses of each of [`names`].
    pub(crate) resolved: BTreeMap<String, BTreeSet<IpAddr>>,
    /// When those were last looked up.
    pub(crate) resolved_at: Option<Instant>,
    pub(crate) changes: crate::own_names::Changes,
}

/// The host names in the configuration that stand for a public address.
pub(crate) fn names(config: &Config) -> BTreeSet<String> {
    let unknown = config
        .uplinks
        .iter()
        .filter(|uplink| !advertised_address(uplink).is_some_and(is_public));
    let hosts = unknown
        .flat_map(uplink_names)
        .chain(config.listen.public.iter().map(String::as_str));
    let names = hosts.filter(|host| host.parse::<IpAddr>().is_err());
    names.map(str::to_ascii_lowercase).collect()
}

/// Whether the configuration has the public address of an uplink, or of system routing.
pub(crate) fn has_fixed_address(config: &Config, name: &str) -> bool {
    match config.uplinks.iter().find(|uplink| uplink.name == name) {
        Some(uplink) => advertised_address(uplink).is_some_and(is_public),
        None => config.listen.public.iter().any(|host| host.parse::<Ipv4Addr>().is_ok()),
    }
}

pub(crate) fn addresses(config: &Config, findings: &Findings) -> NodeAddresses {
    let mut ports = BTreeMap::new();
    let clients = config.listen.clients().filter(|_| config.has_role(Role::Front));
    let mut listeners: Vec<_> = clients
        .filter(|(service, _)| !Listen::is_advertised(service) && *service != "proxied")
        .chain(config.listen.dns.iter().map(|address| ("dns", *address)))
        .collect();
    listeners.sort_by_key(|(_, address)| address.ip().is_loopback());
    for (service, address) in listeners {
        ports.entry(service.to_owned()).or_insert_with(|| address.port());
    }
    if config.has_role(Role::Front) {
        let public = config.listen.public_ports().into_iter();
        ports.extend(public.map(|(service, port)| (service.to_owned(), port)));
    }
    let mut endpoints: Vec<Endpoint> = Vec::new();
    for uplink in &config.uplinks {
        endpoints.extend(of_uplink(uplink, findings));
    }
    let system = findings.observed.get("").copied().filter(|address| is_public(*address));
    for host in &config.listen.public {
        let mut found = match (host.parse::<IpAddr>(), system) {
            (Ok(address), _) => vec![address.into()],
            (_, Some(address)) if findings.updated.contains(&host.to_ascii_lowercase()) => vec![learned(address)],
            _ => resolved(host, findings),
        };
        // The state of an uplink decides for its address.
        found.retain(|new| {
            !endpoints
                .iter()
                .any(|one| one.address == new.address && !one.is_outbound_only)
        });
        endpoints.extend(found.into_iter().map(|endpoint| Endpoint {
            is_configured: true,
            ..endpoint
        }));
    }
    if config.listen.public.is_empty() && endpoints.iter().all(|endpoint| endpoint.is_outbound_only) {
        endpoints.extend(local(config, &findings.interfaces).into_iter().map(Endpoint::from));
        let behind_nat =
            system.filter(|address| findings.forwarded.contains(address) && !findings.interfaces.contains(address));
        endpoints.extend(behind_nat.map(learned));
    }
    NodeAddresses {
        hostname: config.hostname.to_ascii_lowercase(),
        ports,
        endpoints,
    }
}

fn of_uplink(uplink: &Uplink, findings: &Findings) -> Vec<Endpoint> {
    let own = uplink.listen.ip();
    let one = |address: Option<IpAddr>| Vec::from_iter(address.map(Endpoint::from));
    let is_fixed = advertised_host(uplink).is_some_and(|host| !findings.updated.contains(&host.to_ascii_lowercase()));
    let observed = findings.observed.get(&uplink.name).copied().filter(|_| !is_fixed);
    // RFC 6598: the carrier translates this range, whatever the configuration says.
    let is_shared = matches!(own, IpAddr::V4(own) if matches!(own.octets(), [100, 64..128, ..]));
    let is_declared = uplink.advertised.is_some() || uplink.hostname.is_some() || is_public(own);
    let is_forwarded = observed.is_some_and(|address| findings.forwarded.contains(&address));
    let is_sender = !uplink.metered && findings.senders.contains(&uplink.name);
    let observed = observed.filter(|_| is_forwarded || !is_shared && (is_declared || is_sender));
    let observed = observed.map(|address| Endpoint {
        is_learned: address != own,
        ..address.into()
    });
    let mut candidates = vec![one(advertised_address(uplink)), Vec::from_iter(observed)];
    candidates.extend(uplink_names(uplink).map(|name| resolved(name, findings)));
    candidates.push(one(Some(own).filter(|own| !own.is_unspecified())));
    for found in &mut candidates {
        found.retain(|endpoint| endpoint.address.is_ipv6() == own.is_ipv6());
    }
    candidates.retain(|found| !found.is_empty());
    // Other sites may reach it through a VPN.
    candidates.sort_by_key(|found| !found.iter().all(|endpoint| is_public(endpoint.address)));
    let complete = |endpoint: Endpoint| Endpoint {
        uplink: Some(uplink.name.clone()),
        hostname: uplink.hostname.as_deref().map(str::to_ascii_lowercase),
        is_metered: uplink.metered,
        is_configured: true,
        is_outbound_only: !is_declared && !is_forwarded,
        ..endpoint
    };
    candidates.into_iter().take(1).flatten().map(complete).collect()
}

fn learned(address: IpAddr) -> Endpoint {
    Endpoint {
        is_configured: true,
        is_learned: true,
        ..address.into()
    }
}

fn advertised_host(uplink: &Uplink) -> Option<&str> {
    let (host, _) = uplink.advertised.as_deref()?.rsplit_once(':')?;
    Some(host).filter(|host| !host.is_empty())
}

fn advertised_address(uplink: &Uplink) -> Option<IpAddr> {
    Some(uplink.advertised.as_deref()?.parse::<SocketAddr>().ok()?.ip())
}

fn uplink_names(uplink: &Uplink) -> impl Iterator<Item = &str> {
    let advertised = advertised_host(uplink).filter(|_| advertised_address(uplink).is_none());
    advertised.into_iter().chain(uplink.hostname.as_deref())
}

fn resolved(name: &str, findings: &Findings) -> Vec<Endpoint> {
    let name = name.to_ascii_lowercase();
    let endpoint = |address: &IpAddr| Endpoint {
        resolved_from: Some(name.clone()),
        ..Endpoint::from(*address)
    };
    findings
        .resolved
        .get(&name)
        .into_iter()
        .flatten()
        .map(endpoint)
        .collect()
}

/// The addresses that the node listens on: the public ones, or else the floating one, or else any.
fn local(config: &Config, interfaces: &[IpAddr]) -> BTreeSet<IpAddr> {
    let mut listeners: Vec<SocketAddr> = config.listen.addresses("smtp").collect();
    if listeners.is_empty() {
        listeners.clone_from(&config.listen.dns);
    }
    // A node without either still sends mail.
    let mut all = BTreeSet::from_iter(interfaces.iter().copied().filter(|_| listeners.is_empty()));
    for listener in listeners {
        let is_dual_stack = listener.is_ipv6() && !config.listen.is_ipv6_only(listener);
        match listener.ip().is_unspecified() {
            true => all.extend(
                interfaces
                    .iter()
                    .filter(|one| is_dual_stack || one.is_ipv6() == listener.is_ipv6()),
            ),
            false => all.extend([listener.ip()]),
        }
    }
    let floating = config.listen.floating.map(IpAddr::V4);
    all.extend(floating);
    let rank = |address: &IpAddr| match is_public(*address) {
        true => 0,
        false if Some(*address) == floating => 1,
        false => 2 + u8::from(address.is_loopback()),
    };
    let best = all.iter().map(rank).min();
    all.into_iter().filter(|address| Some(rank(address)) == best).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    fn config(listen: &str) -> Config {
        let text = format!("data_dir = '/x'\n[listen]\n{listen}");
        Config::parse(&text, std::path::Path::new("c"), std::iter::empty()).unwrap()
    }

    fn found(listen: &str, interfaces: &str) -> BTreeSet<IpAddr> {
        let findings = Findings {
            interfaces: Vec::from_iter(testing::addresses(interfaces)),
            observed: BTreeMap::from([("dsl".to_owned(), [192, 0, 2, 7].into())]),
            resolved: BTreeMap::from([("dyn.example".to_owned(), testing::addresses("192.0.2.8"))]),
            ..Findings::default()
        };
        let endpoints = addresses(&config(listen), &findings).endpoints.into_iter();
        endpoints
            .filter(|one| !one.is_outbound_only)
            .map(|one| one.address)
            .collect()
    }

    #[test]
    fn a_node_without_uplinks_has_its_configured_or_its_own_addresses() {
        for (listen, interfaces, expected) in [
            (
                "smtp = 25",
                "127.0.0.1 10.0.0.1 192.0.2.1 2001:db8::1",
                "192.0.2.1 2001:db8::1",
            ),
            ("smtp = '0.0.0.0:25'", "192.0.2.1 2001:db8::1", "192.0.2.1"),
            ("smtp = '127.0.0.1:25'", "192.0.2.1", "127.0.0.1"),
            ("smtp = 25", "127.0.0.1 10.0.0.1", "10.0.0.1"),
            ("smtp = 25\nfloating = '10.0.0.9'", "10.0.0.1", "10.0.0.9"),
            ("smtp = 25\nfloating = '192.0.2.9'", "192.0.2.1", "192.0.2.1 192.0.2.9"),
            ("smtp = 25\npublic = '192.0.2.5'", "10.0.0.1 2001:db8::1", "192.0.2.5"),
            (
                "smtp = 25\npublic = ['Dyn.example.', '2001:db8::5']",
                "",
                "192.0.2.8 2001:db8::5",
            ),
        ] {
            assert_eq!(found(listen, interfaces), testing::addresses(expected), "{listen}");
        }
    }

    #[test]
    fn an_uplink_has_its_advertised_observed_or_resolved_address() {
        for (name, more, expected) in [
            ("dsl", "advertised = '192.0.2.1:1'", "192.0.2.1"),
            ("dsl", "advertised = ':1'", "192.0.2.7"),
            ("dsl", "advertised = 'dyn.example:1'", "192.0.2.8"),
            (
                "dsl",
                "advertised = '10.8.0.1:1'\nhostname = 'dyn.example'",
                "192.0.2.8",
            ),
            ("fibre", "hostname = 'dyn.example'", "192.0.2.8"),
            ("dsl", "", "10.0.0.1"),
        ] {
            let listen = format!("smtp = 25\n[[uplink]]\nname = '{name}'\nlisten = '10.0.0.2:1'\n{more}");
            assert_eq!(found(&listen, "10.0.0.1"), testing::addresses(expected), "{more}");
        }
    }

    #[test]
    fn an_address_that_may_be_a_carriers_is_in_no_record_until_the_cluster_answers_at_it() {
        let seen = IpAddr::from([192, 0, 2, 7]);
        for (name, uplink) in [
            ("", ""),
            ("a", "[[uplink]]\nname = 'a'\nlisten = '10.0.0.2:1'"),
            (
                "a",
                "[[uplink]]\nname = 'a'\nlisten = '100.64.0.2:1'\nadvertised = ':1'",
            ),
        ] {
            let (config, mut findings) = (config(&format!("smtp = 25\n{uplink}")), Findings::default());
            let find = |findings: &Findings| {
                addresses(&config, findings)
                    .endpoints
                    .into_iter()
                    .find(|one| one.address == seen)
            };
            findings.observed.insert(name.to_owned(), seen);
            assert_eq!(find(&findings), None, "{uplink}");
            findings.forwarded.insert(seen);
            assert!(
                find(&findings).is_some_and(|one| !one.is_outbound_only && one.is_dynamic()),
                "{uplink}"
            );
        }
    }

    #[test]
    fn a_name_that_the_cluster_updates_is_not_its_own_source() {
        let findings = Findings {
            observed: [(String::new(), [192, 0, 2, 7].into())].into(),
            resolved: [("dyn.example".to_owned(), testing::addresses("192.0.2.8"))].into(),
            updated: ["dyn.example".to_owned()].into(),
            ..Findings::default()
        };
        let found = addresses(&config("smtp = 25\npublic = 'dyn.example'"), &findings).endpoints;
        assert_eq!(found, [learned([192, 0, 2, 7].into())]);
    }

    #[test]
    fn listen_public_does_not_repeat_the_address_of_an_uplink() {
        let text = "public = '192.0.2.1'\n[[uplink]]\nname = 'a'\nlisten = '10.0.0.2:1'\nadvertised = '192.0.2.1:1'";
        let found = addresses(&config(text), &Findings::default()).endpoints;
        assert!(matches!(found.as_slice(), [only] if only.uplink.is_some()), "{found:?}");
    }

    #[test]
    fn clients_are_not_sent_to_a_loopback_listener_or_one_without_tls() {
        let listen = "smtp = 25\nimaps = [9993, 993]\nsubmission = '127.0.0.1:587'\npop3 = 110\n\
                      no_starttls = ['smtp', 'pop3']";
        let ports = addresses(&config(listen), &Findings::default()).ports;
        assert_eq!(ports, [("imaps".to_owned(), 993), ("smtp".to_owned(), 25)].into());
    }

    #[test]
    fn a_name_is_resolved_only_where_the_address_is_unknown() {
        let uplink = "[[uplink]]\nname = 'a'\nlisten = '10.0.0.2:1'\nhostname = 'a.example'\n";
        assert_eq!(Vec::from_iter(names(&config(uplink))), ["a.example"]);
        assert!(
            names(&config(&format!(
                "public = '192.0.2.1'\n{uplink}advertised = '192.0.2.2:1'"
            )))
            .is_empty()
        );
    }
}
