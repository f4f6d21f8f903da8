//! The cluster's public addresses, and the choice of those that an answer has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use core_types::SiteId;
use outbound::is_public;
use serde::{Deserialize, Serialize};

/// Where a node is reached from the Internet. It is stored, so that a node that is down stays in the SPF record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeAddresses {
    pub(crate) hostname: String,
    /// The port of each service, by its key in `[listen]`.
    pub(crate) ports: BTreeMap<String, u16>,
    pub(crate) endpoints: Vec<Endpoint>,
}

/// One address of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Endpoint {
    pub(crate) address: IpAddr,
    /// The uplink that has it.
    pub(crate) uplink: Option<String>,
    /// That uplink's host name.
    pub(crate) hostname: Option<String>,
    /// The name that it was resolved from, such as one of dynamic DNS.
    pub(crate) resolved_from: Option<String>,
    pub(crate) is_metered: bool,
    /// Whether it comes from the configuration, and not from a network interface.
    pub(crate) is_configured: bool,
    /// Whether nothing is forwarded to it, so that it belongs only in the SPF record.
    pub(crate) is_outbound_only: bool,
    /// Whether another server has seen the node at it.
    #[serde(default)]
    pub(crate) is_learned: bool,
}

impl Endpoint {
    /// Whether it may change. An uplink with a host name needs a PTR record, which only a fixed address has.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.is_learned && self.hostname.is_none()
            || self.resolved_from.is_some() && self.resolved_from != self.hostname
    }
}

impl From<IpAddr> for Endpoint {
    fn from(address: IpAddr) -> Self {
        Self {
            address,
            uplink: None,
            hostname: None,
            resolved_from: None,
            is_metered: false,
            is_configured: false,
            is_outbound_only: false,
            is_learned: false,
        }
    }
}

/// Whether mail gets in at an address; the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Open,
    /// Its node runs, but a probe failed or the uplink is drained.
    Closed,
    /// Its node does not answer this one.
    Unreachable,
}

/// An address as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) endpoint: Endpoint,
    pub(crate) node_hostname: String,
    pub(crate) state: State,
    pub(crate) takes_mail: bool,
    pub(crate) serves_dns: bool,
    pub(crate) is_edge: bool,
    /// The services that clients reach at it.
    pub(crate) services: BTreeSet<String>,
}

/// The addresses of all nodes as this node sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    pub(crate) addresses: Vec<Address>,
    /// The port of each service, on the first node that has it.
    pub(crate) ports: BTreeMap<String, u16>,
}

/// A node's site and addresses, and which of them are open if it answers.
pub(crate) type NodeState<'a> = (SiteId, &'a NodeAddresses, Option<&'a BTreeSet<IpAddr>>);

impl View {
    pub(crate) fn new(nodes: &[NodeState<'_>]) -> Self {
        let (mut has_public, mut configured_sites) = (false, BTreeSet::new());
        let takes_mail = |node: &NodeAddresses| node.ports.contains_key("smtp");
        for (site, node, _) in nodes {
            for endpoint in &node.endpoints {
                let counts = is_public(endpoint.address) && !endpoint.is_outbound_only;
                has_public |= counts;
                if counts && endpoint.is_configured {
                    configured_sites.insert(*site);
                }
            }
        }
        let mut view = Self::default();
        for (site, node, open) in nodes {
            for (service, port) in &node.ports {
                view.ports.entry(service.clone()).or_insert(*port);
            }
            // A gateway without SMTP stands for the mail nodes of its site if they have no public address themselves.
            let mail_nodes = || nodes.iter().filter(|(at, node, _)| at == site && takes_mail(node));
            let is_hidden = |node: &NodeAddresses| !node.endpoints.iter().any(|one| is_public(one.address));
            let forwards = mail_nodes().next().is_some() && mail_nodes().all(|(_, node, _)| is_hidden(node));
            // Private addresses serve a cluster that has no others, as in a test.
            let usable = node
                .endpoints
                .iter()
                .filter(|one| !has_public || is_public(one.address));
            view.addresses.extend(usable.map(|endpoint| {
                // Where the administrator has named the ways in, a firewall may close the others.
                let is_inbound =
                    !endpoint.is_outbound_only && (endpoint.is_configured || !configured_sites.contains(site));
                Address {
                    endpoint: endpoint.clone(),
                    node_hostname: node.hostname.clone(),
                    state: match open {
                        Some(open) if open.contains(&endpoint.address) => State::Open,
                        Some(_) => State::Closed,
                        None => State::Unreachable,
                    },
                    takes_mail: is_inbound && (takes_mail(node) || forwards && endpoint.is_configured),
                    serves_dns: is_inbound && node.ports.contains_key("dns"),
                    is_edge: false,
                    services: node.ports.keys().filter(|_| is_inbound).cloned().collect(),
                }
            }));
        }
        // A node that only names an address cannot see its line die. The nodes that have the line as an uplink can.
        let lines = view
            .addresses
            .iter()
            .filter(|one| one.endpoint.uplink.is_some() && one.state == State::Closed);
        let closed = BTreeSet::from_iter(lines.map(|one| one.endpoint.address));
        for one in &mut view.addresses {
            if one.endpoint.uplink.is_none() && closed.contains(&one.endpoint.address) {
                one.state = one.state.max(State::Closed);
            }
        }
        view
    }

    /// Adds an address of an edge, which passes on every service but DNS.
    pub(crate) fn add_edge(&mut self, hostname: &str, address: IpAddr, state: State) {
        if is_public(address) {
            self.addresses.retain(|one| is_public(one.endpoint.address));
            // Behind carrier NAT, an interface's IPv6 address is usually closed too.
            for one in self
                .addresses
                .iter_mut()
                .filter(|one| !one.endpoint.is_configured && one.endpoint.address.is_ipv6())
            {
                (one.takes_mail, one.services) = (false, BTreeSet::new());
            }
        } else if self.is_public() {
            return;
        }
        let hostname = hostname.to_ascii_lowercase();
        self.addresses.push(Address {
            endpoint: Endpoint {
                hostname: Some(hostname.clone()),
                is_configured: true,
                ..address.into()
            },
            node_hostname: hostname,
            state,
            takes_mail: true,
            serves_dns: false,
            is_edge: true,
            services: self.ports.keys().filter(|service| *service != "dns").cloned().collect(),
        });
    }

    /// The view in which everything works: for records that are copied by hand, and cannot follow.
    pub(crate) fn all_open(&self) -> Self {
        let mut view = self.clone();
        view.addresses.iter_mut().for_each(|one| one.state = State::Open);
        view
    }

    /// The addresses of one name: the best of those that `belongs` selects, so never none if there is any. Metered ones
    /// are a last resort. The last IPv4 address stays too: without one, senders that lack IPv6 bounce their mail.
    pub(crate) fn best(&self, belongs: impl Fn(&Address) -> bool) -> BTreeSet<IpAddr> {
        let mut best = self.first_rank(&belongs);
        best.extend(self.first_rank(|one| belongs(one) && one.endpoint.address.is_ipv4()));
        best
    }

    fn first_rank(&self, belongs: impl Fn(&Address) -> bool) -> BTreeSet<IpAddr> {
        let rank = |one: &Address| (one.state, one.state == State::Open && one.endpoint.is_metered);
        let all: Vec<&Address> = self.addresses.iter().filter(|one| belongs(one)).collect();
        let best = all.iter().map(|one| rank(one)).min();
        let chosen = all.into_iter().filter(|one| Some(rank(one)) == best);
        chosen.map(|one| one.endpoint.address).collect()
    }

    /// The addresses of the cluster's primary host name.
    pub(crate) fn mail(&self) -> BTreeSet<IpAddr> {
        self.best(|one| one.takes_mail)
    }

    /// Every address, whatever its state.
    pub(crate) fn all(&self) -> BTreeSet<IpAddr> {
        self.addresses.iter().map(|one| one.endpoint.address).collect()
    }

    /// Whether the Internet can reach any address that takes mail. An interface's IPv6 address does not count: behind
    /// NAT it would hide that the IPv4 address is unknown.
    pub(crate) fn is_public(&self) -> bool {
        let mut inbound = self
            .addresses
            .iter()
            .filter(|one| one.takes_mail)
            .map(|one| &one.endpoint);
        inbound.any(|one| is_public(one.address) && (one.address.is_ipv4() || one.is_configured))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{addresses, node};

    fn answer(nodes: &[(u16, &NodeAddresses, Option<&str>)]) -> BTreeSet<IpAddr> {
        let open: Vec<_> = nodes.iter().map(|(.., open)| open.map(addresses)).collect();
        let states = nodes.iter().zip(&open);
        let states = states.map(|((site, node, _), open)| (SiteId(*site), *node, open.as_ref()));
        View::new(&Vec::from_iter(states)).mail()
    }

    #[test]
    fn what_lets_no_mail_in_leaves_but_the_last_address_stays() {
        let (one, two) = (node("192.0.2.1 2001:db8::1"), node("192.0.2.2"));
        for (first, second, expected) in [
            (
                Some("192.0.2.1 2001:db8::1"),
                Some("192.0.2.2"),
                "192.0.2.1 2001:db8::1 192.0.2.2",
            ),
            (Some("192.0.2.1"), Some(""), "192.0.2.1"),
            (Some("2001:db8::1"), None, "192.0.2.1 2001:db8::1"),
            (None, Some("192.0.2.2"), "192.0.2.2"),
            (None, Some(""), "192.0.2.2"),
            (Some(""), Some(""), "192.0.2.1 2001:db8::1 192.0.2.2"),
            (None, None, "192.0.2.1 2001:db8::1 192.0.2.2"),
        ] {
            assert_eq!(answer(&[(1, &one, first), (1, &two, second)]), addresses(expected));
        }
    }

    #[test]
    fn a_shared_address_stays_while_one_of_its_nodes_runs() {
        let (shared, other) = (node("192.0.2.1"), node("192.0.2.2"));
        let nodes = [
            (1, &shared, None),
            (1, &shared, Some("192.0.2.1")),
            (2, &other, Some("192.0.2.2")),
        ];
        assert_eq!(answer(&nodes), addresses("192.0.2.1 192.0.2.2"));
    }

    #[test]
    fn a_node_without_uplinks_does_not_keep_a_dead_line_in_the_answers() {
        let both = "192.0.2.1 192.0.2.2";
        let (mut gateway, other) = (node(both), node(both));
        gateway.endpoints[1].uplink = Some("dsl".to_owned());
        assert_eq!(
            answer(&[(1, &gateway, Some("192.0.2.1")), (1, &other, Some(both))]),
            addresses("192.0.2.1")
        );
        assert_eq!(answer(&[(1, &gateway, None), (1, &other, Some(both))]), addresses(both));
    }

    #[test]
    fn a_metered_address_is_the_last_resort() {
        let mut both = node("192.0.2.1 192.0.2.2");
        both.endpoints[1].is_metered = true;
        assert_eq!(
            answer(&[(1, &both, Some("192.0.2.1 192.0.2.2"))]),
            addresses("192.0.2.1")
        );
        assert_eq!(answer(&[(1, &both, Some("192.0.2.2"))]), addresses("192.0.2.2"));
    }

    #[test]
    fn a_gateway_without_smtp_counts_only_for_its_own_site() {
        let (front, mut gateway) = (node("10.0.0.1"), node("192.0.2.1"));
        gateway.ports.clear();
        gateway.endpoints[0].is_configured = true;
        assert_eq!(
            answer(&[(1, &front, None), (1, &gateway, None)]),
            addresses("192.0.2.1")
        );
        assert_eq!(
            answer(&[(1, &node("192.0.2.2"), None), (2, &gateway, None)]),
            addresses("192.0.2.2")
        );
    }

    #[test]
    fn private_and_unconfigured_addresses_give_way() {
        let (private, detected, mut configured) = (node("10.0.0.1"), node("192.0.2.1"), node("192.0.2.2"));
        configured.endpoints[0].is_configured = true;
        assert_eq!(answer(&[(1, &private, Some("10.0.0.1"))]), addresses("10.0.0.1"));
        assert_eq!(
            answer(&[(1, &private, Some("10.0.0.1")), (1, &detected, None)]),
            addresses("192.0.2.1")
        );
        assert_eq!(
            answer(&[(1, &configured, None), (1, &detected, None)]),
            addresses("192.0.2.2")
        );
        assert_eq!(
            answer(&[(1, &configured, None), (2, &detected, None)]),
            addresses("192.0.2.1 192.0.2.2")
        );
    }
}
