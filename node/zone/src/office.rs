//! Whether clients in the office reach the cluster by its usual names without the Internet.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use admin_api::go_live::OfficeGap;
use directory::HostNames;
use dns::Dns;
use futures_util::future::join_all;
use hickory_proto::rr::Name;
use tokio::time::timeout;

use crate::addresses::View;
use crate::public_view::PublicView;
use crate::record::parse_name;
use crate::stored::Snapshot;
use crate::{Zones, parent};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);

/// The names to which the served zone may give this node's own address: it has every listener that clients use there.
pub(crate) fn names_of_node(zones: &Zones, snapshot: &Snapshot, view: &View) -> BTreeSet<Name> {
    let own = zones
        .shared()
        .reports
        .get(&zones.node())
        .map(|(_, report)| report.addresses.ports.clone());
    let Some((names, own)) = snapshot.names.as_ref().filter(|_| snapshot.has_office).zip(own) else {
        return BTreeSet::new();
    };

    let has_all_listeners = |name: &&str| {
        let mut services = view.ports.keys().filter(|service| *service != "dns");
        services.all(|service| names.of(service).as_str() != *name || own.contains_key(service))
    };
    let served = client_names(names).into_iter().filter(has_all_listeners);
    served.filter_map(|name| parse_name(name).ok()).collect()
}

/// The first name for which no resolver in the LAN has a LAN address.
pub(crate) async fn gap(zones: &Zones, snapshot: &Snapshot, view: &View) -> Option<OfficeGap> {
    let (cluster, names) = (&zones.cluster, snapshot.names.as_ref().filter(|_| snapshot.has_office)?);
    let local = cluster.network.local_addresses();
    let floating = cluster.config.floating_addresses().into_iter().map(IpAddr::V4);
    let address = floating
        .chain(local.iter().copied())
        .find(|address| PublicView::is_inside(*address))?;
    if view
        .all_open()
        .mail()
        .iter()
        .any(|public| public.is_ipv4() && local.contains(public))
    {
        return None;
    }

    let resolvers = resolvers(zones);
    for name in client_names(names) {
        let answers = join_all(Vec::from_iter(
            resolvers.iter().map(|dns| has_lan_address(dns.as_ref(), name)),
        ))
        .await;
        if !answers.contains(&true) {
            return Some(OfficeGap {
                name: name.to_owned(),
                address,
                has_failover: !cluster.config.uplinks.is_empty() || !cluster.uplinks.edges().is_empty(),
            });
        }
    }
    None
}

fn client_names(names: &HostNames) -> BTreeSet<&str> {
    names
        .layers
        .values()
        .chain([&names.client])
        .map(|name| name.as_str())
        .collect()
}

/// Those that the clients may use: the node's, the system's, and the routers.
fn resolvers(zones: &Zones) -> Vec<Arc<dyn Dns>> {
    let (cluster, mut servers) = (&zones.cluster, BTreeSet::new());
    if !cluster.config.relay.dns.is_empty() {
        servers.extend(cluster.network.name_servers(&[]));
    }
    for line in cluster.uplinks.all().iter().filter(|line| !line.spec.is_metered) {
        let router = line
            .spec
            .source
            .and_then(|source| cluster.network.router(source, line.spec.device.as_deref()));
        servers.extend(router.map(|router| SocketAddr::new(router, parent::PORT)));
        servers.extend(&line.spec.resolvers);
    }
    servers.retain(|server| cluster.network.is_on_link(server.ip()));

    let others = servers
        .into_iter()
        .filter_map(|server| cluster.network.dns(&[server]).ok());
    others.chain([Arc::clone(&zones.dns)]).collect()
}

async fn has_lan_address(dns: &dyn Dns, name: &str) -> bool {
    let found = timeout(LOOKUP_TIMEOUT, dns.published_addresses(name)).await;
    found.is_ok_and(|found| found.is_ok_and(|found| found.known.into_iter().any(PublicView::is_inside)))
}
