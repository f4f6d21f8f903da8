//! Decides which routes and rules the uplinks need, and how to get there from those that exist.

use std::net::IpAddr;
use std::ops::Range;

use config::Uplink;
use ipnet::IpNet;

use crate::host::{Device, Family, Hop, Host, MAIN_TABLE, Route, Rule, Selector};
use crate::netlink::PROTOCOL;

/// The wanted state of one node's tables.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    tables: Range<u32>,
    routes: Vec<Route>,
    rules: Vec<Rule>,
    /// The hardware addresses of routers whose connections to the floating address get a mark.
    pub(crate) marks: Vec<(String, u32)>,
    pub(crate) problems: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    SetRoute(Route),
    DeleteRoute(Route),
    AddRule(Rule),
    DeleteRule(Rule),
}

/// An uplink whose device and address exist.
struct Present<'a> {
    uplink: &'a Uplink,
    table: u32,
    device: &'a Device,
    network: IpNet,
}

impl Plan {
    /// Each uplink gets one of `tables`.
    pub(crate) fn new(host: &Host, uplinks: &[Uplink], floating: &[IpAddr], tables: Range<u32>) -> Self {
        debug_assert!(uplinks.len() <= tables.len());
        let present = uplinks.iter().zip(tables.clone()).filter_map(|(uplink, table)| {
            let (device, network) = host.locate(uplink)?;
            Some(Present {
                uplink,
                table,
                device,
                network,
            })
        });
        let present: Vec<Present<'_>> = present.collect();
        let mut plan = Self {
            tables,
            ..Self::default()
        };
        for line in &present {
            plan.add_line(host, line);
            if present
                .iter()
                .filter(|other| other.device.index == line.device.index)
                .count()
                == 1
            {
                plan.add_other_addresses(host, line);
            }
        }
        for address in floating {
            plan.add_floating(host, &present, *address);
        }
        plan.rules.sort_by(|one, other| one.selector.cmp(&other.selector));
        plan
    }

    /// The changes in the order in which to make them.
    pub(crate) fn changes(&self, host: &Host) -> Vec<Change> {
        let is_same_slot = |one: &Route, other: &Route| (one.family, one.table) == (other.family, other.table);
        let is_missing = |new: &Route| {
            !host
                .routes
                .iter()
                .any(|old| is_same_slot(old, new) && old.hop == new.hop)
        };
        let is_stale = |old: &Route| {
            old.is_default && self.tables.contains(&old.table) && !self.routes.iter().any(|new| is_same_slot(old, new))
        };
        let mut changes: Vec<Change> = self
            .routes
            .iter()
            .copied()
            .filter(is_missing)
            .map(Change::SetRoute)
            .collect();
        for family in Family::ALL {
            self.change_rules(host, family, &mut changes);
        }
        changes.extend(host.routes.iter().copied().filter(is_stale).map(Change::DeleteRoute));
        changes
    }

    /// Rules of one priority apply in the order in which they were added, so one that is out of order is added again.
    fn change_rules(&self, host: &Host, family: Family, changes: &mut Vec<Change>) {
        let existing = host.rules.iter().filter(|rule| rule.is_ours && rule.family == family);
        let is_managed = |rule: &&Rule| rule.table == MAIN_TABLE || self.tables.contains(&rule.table);
        let (existing, of_other_nodes): (Vec<&Rule>, Vec<&Rule>) = existing.partition(is_managed);
        let mut wanted: Vec<Rule> = self
            .rules
            .iter()
            .filter(|rule| rule.family == family)
            .cloned()
            .collect();
        if !wanted.is_empty() || !of_other_nodes.is_empty() {
            // LAN and VPN routes keep working from every address. The nodes of a machine share this rule.
            wanted.insert(
                0,
                Rule {
                    family,
                    selector: Selector::SpecificRoutes,
                    table: MAIN_TABLE,
                    is_ours: true,
                },
            );
        }
        let mut wanted = wanted.into_iter().peekable();
        let stale: Vec<&Rule> = existing
            .into_iter()
            .filter(|rule| wanted.next_if_eq(*rule).is_none())
            .collect();
        changes.extend(stale.into_iter().rev().cloned().map(Change::DeleteRule));
        changes.extend(wanted.map(Change::AddRule));
    }

    fn add_line(&mut self, host: &Host, line: &Present<'_>) {
        let Present {
            uplink,
            device,
            network,
            ..
        } = *line;
        if let Some(hop) = host.hop(device, network, uplink.gateway) {
            return self.add_address(host, line, network.addr(), hop);
        }
        let (name, subnet) = (&uplink.name, network.trunc());
        let is_misrouted = network.prefix_len() < network.max_prefix_len()
            && !host.defaults(Family::of(network.addr()), None).is_empty()
            && !has_operator_rule(host, &Selector::From(network.addr().into()));
        match uplink.gateway {
            Some(gateway) => self
                .problems
                .push(format!("the gateway {gateway} of uplink {name} is not in {subnet}")),
            None if is_misrouted => self
                .problems
                .push(format!("uplink {name} has no known router in {subnet}")),
            None => {}
        }
    }

    /// Clients also connect to the device's further addresses in the subnet, and to those of the other family.
    fn add_other_addresses(&mut self, host: &Host, line: &Present<'_>) {
        for network in &line.device.addresses {
            let address = network.addr();
            let hop = if Family::of(address) != Family::of(line.network.addr()) {
                host.hop(line.device, *network, None)
            } else if line.uplink.listen.ip().is_unspecified() && (address.is_ipv6() || line.network.contains(&address))
            {
                host.hop(line.device, line.network, line.uplink.gateway)
            } else {
                None
            };
            if let Some(hop) = hop {
                self.add_address(host, line, address, hop);
            }
        }
    }

    /// The rules exist before this node holds the address, so that a takeover needs no change.
    fn add_floating(&mut self, host: &Host, present: &[Present<'_>], address: IpAddr) {
        let mut in_subnet = Vec::from_iter(present.iter().filter(|line| line.network.contains(&address)));
        in_subnet.sort_by_key(|line| line.uplink.floating.map(IpAddr::V4) != Some(address));
        let mut lines = in_subnet
            .into_iter()
            .filter_map(|line| Some((line, host.hop(line.device, line.network, line.uplink.gateway)?)));
        let Some((first, first_hop)) = lines.next() else { return };
        self.add_address(host, first, address, first_hop);
        // Only its own router forwards to the address of a line.
        let owners = present
            .iter()
            .filter(|line| line.uplink.floating.map(IpAddr::V4) == Some(address));
        if owners.count() == 1 {
            return;
        }
        for (line, hop) in lines.filter(|(_, hop)| *hop != first_hop) {
            self.add_rule(Family::V4, Selector::Mark(line.table), line.table, hop);
            let mac = hop.gateway.and_then(|gateway| host.mac(line.device, gateway));
            self.marks.extend(mac.map(|mac| (mac.clone(), line.table)));
        }
    }

    fn add_address(&mut self, host: &Host, line: &Present<'_>, address: IpAddr, hop: Hop) {
        let family = Family::of(address);
        let mut selectors = vec![(Selector::From(address.into()), None)];
        // Such a socket has no address until a route has been found for it.
        if line.uplink.listen.ip().is_unspecified() {
            selectors.push((Selector::Device(line.device.name.clone()), Some(hop.device)));
        }
        for (selector, device) in selectors {
            let defaults = host.defaults(family, device);
            let is_right = !defaults.is_empty() && defaults.iter().all(|route| route.hop == hop);
            if !is_right && !has_operator_rule(host, &selector) {
                self.add_rule(family, selector, line.table, hop);
            }
        }
    }

    /// The first rule for a selector and the first route of a table win.
    fn add_rule(&mut self, family: Family, selector: Selector, table: u32, hop: Hop) {
        if self
            .rules
            .iter()
            .any(|rule| rule.family == family && rule.selector == selector)
        {
            return;
        }
        match self
            .routes
            .iter()
            .find(|route| route.family == family && route.table == table)
        {
            Some(route) if route.hop != hop => return,
            Some(_) => {}
            None => self.routes.push(Route {
                family,
                table,
                is_default: true,
                metric: 0,
                source: None,
                hop,
            }),
        }
        self.rules.push(Rule {
            family,
            selector,
            table,
            is_ours: true,
        });
    }
}

/// Whether someone else's rule leads these packets to a default route.
fn has_operator_rule(host: &Host, wanted: &Selector) -> bool {
    let covers = |rule: &&Rule| match (&rule.selector, wanted) {
        (Selector::From(network), Selector::From(address)) => network.contains(address),
        (selector, _) => selector == wanted,
    };
    let has_default = |rule: &Rule| {
        host.routes
            .iter()
            .any(|route| route.is_default && (route.family, route.table) == (rule.family, rule.table))
    };
    host.rules
        .iter()
        .filter(|rule| !rule.is_ours)
        .filter(covers)
        .any(has_default)
}

impl Change {
    /// The command that has the same effect.
    pub(crate) fn command(&self, host: &Host) -> String {
        let ip = |family| if family == Family::V4 { "ip" } else { "ip -6" };
        let of_rule = |verb: &str, rule: &Rule| {
            let selector = match &rule.selector {
                Selector::SpecificRoutes => "suppress_prefixlength 0".to_owned(),
                Selector::Mark(mark) => format!("fwmark {mark}"),
                Selector::From(network) => format!("from {}", network.addr()),
                Selector::Device(name) => format!("oif {name}"),
            };
            let (ip, table) = (ip(rule.family), rule.table);
            format!("{ip} rule {verb} {selector} table {table} pref {PRIORITY} proto {PROTOCOL}")
        };
        match self {
            Self::SetRoute(Route { family, table, hop, .. }) => {
                let device = host.device(hop.device).map_or("", |device| &device.name);
                let via = hop
                    .gateway
                    .map(|gateway| format!(" via {gateway} onlink"))
                    .unwrap_or_default();
                format!("{} route replace default{via} dev {device} table {table}", ip(*family))
            }
            Self::DeleteRoute(route) => format!("{} route del default table {}", ip(route.family), route.table),
            Self::AddRule(rule) => of_rule("add", rule),
            Self::DeleteRule(rule) => of_rule("del", rule),
        }
    }
}

/// The last one before the main table, so that the operator's rules come first.
pub(crate) const PRIORITY: u32 = 32_765;

#[cfg(test)]
mod tests;
