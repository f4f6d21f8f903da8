//! Chooses the servers that uplinks are probed against. `zone` adds the name servers of the parent zone.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use admin_types::route_url::FALLBACK;
use admin_types::settings::DNS_PROBE;
use cluster::files;
use directory::LookupError;
use queue::{ALL_DOMAINS, ROUTE_PREFIX, parse_route};
use relay::SmartHost;
use tokio::time::Instant;
use uplink::TargetKind;

use crate::Egress;

pub(super) async fn run(egress: Arc<Egress>) {
    let (cluster, uplinks) = (&egress.cluster, &egress.cluster.uplinks);
    let worker = cluster.workers.register("uplink-targets");
    // The file only saves learning the list again.
    let stored = files::read_value::<Vec<SocketAddr>>(cluster.disk.as_ref(), PROVEN_TARGETS);
    let mut stored = stored.ok().flatten().unwrap_or_default();
    uplinks.add_proven_targets(&stored);
    let (mut resolved, mut refresh_at) = (Vec::new(), Instant::now());
    loop {
        let run = worker.start();
        match cluster
            .store
            .directory()
            .query(|reader| reader.setting(DNS_PROBE.name))
            .await
        {
            Ok(text) => {
                let servers = admin_api::dns::parse_servers(text.as_deref().unwrap_or_default());
                uplinks.set_targets(TargetKind::Configured, servers.unwrap_or_default());
            }
            Err(error) => run.fail(&error),
        }
        // A trial on one machine sends nothing by itself.
        if !cluster.config.is_localhost() || !cluster.config.uplinks.is_empty() {
            let hosts = smart_hosts(&egress).await.unwrap_or_else(|_| resolved.clone());
            if hosts != resolved || refresh_at <= Instant::now() {
                refresh(&egress, &hosts).await;
                (resolved, refresh_at) = (hosts, Instant::now() + REFRESH_INTERVAL);
            }
        }
        let proven = uplinks.proven_targets();
        if proven.iter().any(|server| !stored.contains(server)) {
            stored = Vec::from_iter(proven);
            if let Err(error) = files::write_value(cluster.disk.as_ref(), PROVEN_TARGETS, &stored) {
                run.fail(&error);
            }
        }
        run.finish();
        worker.tick(crate::POLL_INTERVAL).await;
    }
}

/// The default smart host and the fallback relay.
pub(super) async fn smart_hosts(egress: &Egress) -> Result<Vec<SmartHost>, LookupError> {
    let both = [
        smart_host(egress, ALL_DOMAINS).await?,
        smart_host(egress, FALLBACK).await?,
    ];
    Ok(both.into_iter().flatten().collect())
}

pub(super) async fn smart_host(egress: &Egress, route: &str) -> Result<Option<SmartHost>, LookupError> {
    let name = format!("{ROUTE_PREFIX}{route}");
    let value = egress
        .cluster
        .store
        .directory()
        .query(|reader| reader.setting(&name))
        .await?;
    Ok(value.and_then(|value| parse_route(&value).ok()?.smart_host().cloned()))
}

async fn refresh(egress: &Egress, hosts: &[SmartHost]) {
    let cluster = &egress.cluster;
    cluster.uplinks.set_targets(
        TargetKind::Resolver,
        cluster.network.name_servers(&cluster.config.relay.dns),
    );
    let mut servers = BTreeSet::new();
    // Without a second line, a probe is not worth an entry in the smart host's log.
    for SmartHost { host, port, .. } in hosts.iter().filter(|_| !cluster.config.uplinks.is_empty()) {
        let found = match host.parse() {
            Ok(address) => Ok(vec![address].into()),
            Err(_) => egress.plain.dns().addresses(host).await,
        };
        // During an outage, the last addresses stand.
        let Ok(found) = found else { return };
        servers.extend(found.known.into_iter().map(|address| SocketAddr::new(address, *port)));
    }
    cluster
        .uplinks
        .set_targets(TargetKind::SmartHost, Vec::from_iter(servers));
}

/// The file of the servers that have answered a probe.
const PROVEN_TARGETS: &str = "probe-targets";
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
