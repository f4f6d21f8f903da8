//! The addresses at which other mail servers see the cluster, and their reverse DNS.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use admin_api::go_live::{PublicAddresses, Reverse, SendingAddress};
use dns::Dns;
use futures_util::future::join_all;
use outbound::is_public;
use tokio::time::timeout;

use crate::addresses::View;
use crate::check::or_empty;

/// `primary` is the cluster's host name.
pub(crate) async fn public_addresses(dns: &dyn Dns, view: &View, primary: &str) -> PublicAddresses {
    if !view.is_public() {
        return PublicAddresses::default();
    }
    let port = view.ports.get("smtp").copied().unwrap_or(SMTP_PORT);
    let inbound = &view.all_open().mail();
    let lookups = Vec::from_iter(senders(view, primary).into_iter().map(|(address, names)| async move {
        let found = timeout(LOOKUP_TIMEOUT, look_up(dns, address, &names)).await;
        let (name, reverse) = match found.unwrap_or_else(|_| Err("timeout".to_owned())) {
            Ok(found) => found,
            Err(why) => (None, Reverse::Unknown(why)),
        };

        // While no name leads to the address, the primary one is the only one whose record is required.
        let required = names.iter().find(|name| *name == primary && inbound.contains(&address));
        let planned = required.or_else(|| names.first()).cloned();
        SendingAddress {
            address,
            name: name.or(planned).unwrap_or_default(),
            reverse,
            is_metered: is_metered(view, address),
        }
    }));
    PublicAddresses {
        inbound: inbound.iter().map(|address| SocketAddr::new(*address, port)).collect(),
        outbound: join_all(lookups).await,
        office_gap: None,
    }
}

/// The sending addresses of one node and of the edges, without metered lines. `own` has the node's addresses.
pub(crate) fn own_senders(view: &View, own: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
    let is_edge = |address: IpAddr| {
        let mut edges = view.addresses.iter().filter(|one| one.is_edge);
        edges.any(|one| one.endpoint.address == address)
    };

    let mut addresses: BTreeSet<IpAddr> = senders(view, "").into_keys().collect();
    addresses.retain(|address| (own.contains(address) || is_edge(*address)) && !is_metered(view, *address));
    addresses
}

fn is_metered(view: &View, address: IpAddr) -> bool {
    let mut endpoints = view.addresses.iter().map(|one| &one.endpoint);
    endpoints.any(|endpoint| endpoint.address == address && endpoint.is_metered)
}

/// The addresses from which mail leaves, each with the names that its PTR record may have, the best first.
///
/// Once an uplink or an edge has a host name, mail leaves by those, and each needs exactly its own name. Otherwise
/// several nodes may share an address, and IPv6 counts only without IPv4, to which a refused message falls back.
pub(crate) fn senders(view: &View, primary: &str) -> BTreeMap<IpAddr, Vec<String>> {
    let public = || view.addresses.iter().filter(|one| is_public(one.endpoint.address));
    let named = public().filter_map(|one| Some((one.endpoint.address, vec![one.endpoint.hostname.clone()?])));
    let mut senders = BTreeMap::from_iter(named);
    if senders.is_empty() {
        let has_ipv4 = public().any(|one| one.endpoint.address.is_ipv4());
        for one in public().filter(|one| !one.endpoint.is_metered && one.endpoint.address.is_ipv4() == has_ipv4) {
            let names = senders.entry(one.endpoint.address).or_default();
            names.push(one.node_hostname.clone());
        }
        senders.values_mut().for_each(|names| names.push(primary.to_owned()));
    }
    senders
}

/// Returns the one of `names` that the PTR record has, or else the first with which a new PTR record would pass.
async fn look_up(dns: &dyn Dns, address: IpAddr, names: &[String]) -> Result<(Option<String>, Reverse), String> {
    let found = or_empty(dns.published_names(address).await)?;
    let Some(name) = names.iter().find(|name| found.contains(name)) else {
        let reverse = found.into_iter().min().map_or(Reverse::Missing, Reverse::Other);
        return Ok((first_leading_to(dns, address, names).await, reverse));
    };
    let reverse = match or_empty(dns.published_addresses(name).await)?.known.contains(&address) {
        true => Reverse::Confirmed,
        false => Reverse::Unconfirmed,
    };
    Ok((Some(name.clone()), reverse))
}

async fn first_leading_to(dns: &dyn Dns, address: IpAddr, names: &[String]) -> Option<String> {
    for name in names {
        let found = timeout(NAME_TIMEOUT, dns.published_addresses(name)).await;
        if matches!(found, Ok(Ok(found)) if found.known.contains(&address)) {
            return Some(name.clone());
        }
    }
    None
}

/// For each name that the advice could use.
const NAME_TIMEOUT: Duration = Duration::from_secs(3);
const SMTP_PORT: u16 = 25;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addresses::State;
    use crate::testing::{FakeDns, addresses, view};

    #[tokio::test(start_paused = true)]
    async fn the_advised_name_needs_no_optional_record() {
        let mut view = view("192.0.2.1");
        view.addresses[0].node_hostname = "mx1.a.test".to_owned();
        let cases: [(&[&str], &str); 3] = [
            (&[], "mail.a.test"),
            (&["mail.a.test A 192.0.2.1"], "mail.a.test"),
            (&["mail.a.test A 192.0.2.1", "mx1.a.test A 192.0.2.1"], "mx1.a.test"),
        ];

        for (records, expected) in cases {
            let public = public_addresses(&FakeDns::new(records), &view, "mail.a.test").await;
            assert_eq!(public.outbound[0].reverse, Reverse::Missing);
            assert_eq!(public.outbound[0].name, expected, "{records:?}");
        }
    }

    #[test]
    fn a_node_watches_its_own_public_unmetered_addresses_or_the_edge() {
        let own = addresses("10.0.0.1 192.0.2.1 192.0.2.2");
        let mut view = view("10.0.0.1 192.0.2.1 192.0.2.2 192.0.2.3");
        view.addresses[1].endpoint.is_metered = true;
        assert_eq!(own_senders(&view, &own), addresses("192.0.2.1"));

        view.add_edge("edge.a.test", IpAddr::from([192, 0, 2, 9]), State::Open);
        assert_eq!(own_senders(&view, &own), addresses("192.0.2.9"));
    }

    #[test]
    fn an_edge_replaces_the_office_as_the_address_that_needs_a_name() {
        let mut view = view("192.0.2.1 2001:db8::1");
        let office = senders(&view, "mail.a.test");
        assert_eq!(Vec::from_iter(office.keys().map(ToString::to_string)), ["192.0.2.1"]);
        assert!(office.values().all(|names| names.contains(&"mail.a.test".to_owned())));
        let edge = IpAddr::from([192, 0, 2, 9]);
        view.add_edge("Edge.a.test", edge, State::Open);
        assert_eq!(
            senders(&view, "mail.a.test"),
            [(edge, vec!["edge.a.test".to_owned()])].into()
        );
    }
}
