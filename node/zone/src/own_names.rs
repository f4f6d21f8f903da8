//! Learns this node's public addresses from the host names in its configuration.
//!
//! What is learned gets published, so a forged answer would send the domain's mail to a stranger. A new address needs
//! a name server that has just been tested. If the name should not change, or the cluster publishes it, the address
//! also needs evidence from another source.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use dns::Dns;
use futures_util::future::join_all;
use outbound::is_public;
use tokio::time::{Instant, timeout};

use crate::discovery::{self, Findings};
use crate::public_view::PublicView;
use crate::stored::Snapshot;
use crate::{Zones, peers, probe};

/// For the lookup that notices a change.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
/// For each lookup that proves it.
const PROOF_TIMEOUT: Duration = Duration::from_secs(8);
/// Between two lookups, while only `everpost domain dns` needs the result or they are metered.
const IDLE_RESOLVE_INTERVAL: Duration = Duration::from_secs(3600);
/// Before an answer that was not taken is examined again.
const RETRY: Duration = Duration::from_secs(60);
/// How long the status tells of a change.
const NOTICE_TIME: Duration = Duration::from_secs(3600);
/// Addresses of one name that are examined.
const ADDRESSES_MAX: usize = 16;

type Addresses = BTreeSet<IpAddr>;

/// What has become of the answers that differed from the known addresses, by name.
#[derive(Default)]
pub(crate) struct Changes {
    examined: BTreeMap<String, (Addresses, Instant)>,
    unproven: BTreeMap<String, IpAddr>,
    taken: BTreeMap<String, (Addresses, Instant)>,
}

impl Changes {
    pub(crate) fn unproven(&self) -> Vec<String> {
        let text = |(name, address)| format!("{name} leads to {address}, which is not proved to be this cluster.");
        self.unproven.iter().map(text).collect()
    }

    pub(crate) fn recent(&self) -> Vec<String> {
        let recent = self.taken.iter().filter(|(_, (_, at))| at.elapsed() < NOTICE_TIME);
        let text = |(name, (addresses, _)): (&String, &(Addresses, Instant))| {
            let list = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ");
            format!("the address of {name} has changed to {list}.")
        };
        recent.map(text).collect()
    }

    fn is_due(&self, name: &str, found: &Addresses) -> bool {
        let examined = self.examined.get(name);
        examined.is_none_or(|(before, at)| before != found || at.elapsed() >= RETRY)
    }
}

/// Brings [`Findings::resolved`] up to date.
pub(crate) async fn resolve(zones: &Zones, snapshot: &Snapshot, findings: &mut Findings) {
    let (config, is_following) = (&zones.cluster.config, zones.is_following(snapshot));
    let is_watched = (is_following || !snapshot.is_check_off) && !zones.cluster.uplinks.is_metered_only();
    let is_stale = |at: Instant| at.elapsed() >= IDLE_RESOLVE_INTERVAL;
    let is_due = is_watched || findings.resolved_at.is_none_or(is_stale);

    findings.updated = discovery::names(config);
    findings
        .updated
        .retain(|name| snapshot.address_lookup.is_some() && snapshot.updates_host(name));

    let (primary, mut lookups) = (snapshot.names.as_ref().map(|names| names.client.as_str()), Vec::new());
    for name in discovery::names(config) {
        // Until DNS answers, the address is the one from before the start.
        let stored = snapshot
            .nodes
            .get(&zones.node())
            .into_iter()
            .flat_map(|(_, node)| &node.endpoints);
        let stored = stored.filter(|endpoint| endpoint.resolved_from.as_ref() == Some(&name));
        let stored = stored.map(|endpoint| endpoint.address).collect();
        findings.resolved.entry(name.clone()).or_insert(stored);

        // The primary name has the addresses of all nodes.
        let is_circular = primary == Some(&name) && is_published_by_cluster(zones, snapshot, &name);
        if is_due && !is_circular {
            findings.resolved_at = Some(Instant::now());
            lookups.push(async move { (look_up(zones.dns.as_ref(), &name, RESOLVE_TIMEOUT).await, name) });
        }
    }

    for (found, name) in join_all(lookups).await {
        let Some(found) = found else { continue };
        if findings.resolved.get(&name) == Some(&found) {
            findings.changes.unproven.remove(&name);
        } else if findings.changes.is_due(&name, &found) {
            examine(zones, snapshot, findings, &name, found).await;
        }
    }
}

/// Takes the addresses of a name whose answer has changed, as far as they can be proved.
async fn examine(zones: &Zones, snapshot: &Snapshot, findings: &mut Findings, name: &str, answer: Addresses) {
    let known = findings.resolved.get(name).cloned().unwrap_or_default();
    let Some(mut found) = look_up(zones.proving_dns.as_ref(), name, PROOF_TIMEOUT).await else {
        return;
    };
    findings
        .changes
        .examined
        .insert(name.to_owned(), (answer, Instant::now()));

    let public_view = PublicView::new(zones, zones.proving_dns.as_ref());
    if found.iter().any(|address| PublicView::is_inside(*address)) {
        found = look_up(&public_view, name, PROOF_TIMEOUT).await.unwrap_or(found);
    }
    let has_public = |addresses: &Addresses| addresses.iter().copied().any(is_public);
    if has_public(&known) && !has_public(&found) {
        return;
    }

    let is_name_of = |uplink: &config::Uplink| uplink.hostname.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(name));
    let should_stay = has_public(&known) && zones.cluster.config.uplinks.iter().any(is_name_of);
    let needs_evidence = should_stay || is_published_by_cluster(zones, snapshot, name);
    let new = Vec::from_iter(found.difference(&known).copied().filter(|address| is_public(*address)));
    let before = findings.changes.unproven.remove(name);
    for &address in new.iter().filter(|_| needs_evidence) {
        if has_evidence(zones, snapshot, findings, name, address).await {
            continue;
        }
        if before.is_none() {
            tracing::warn!(name, %address, "a name leads to an address that is not proved to be ours");
        }
        findings.changes.unproven.insert(name.to_owned(), address);
        // The known addresses of its family stay in its place.
        found.remove(&address);
        found.extend(known.iter().filter(|old| old.is_ipv4() == address.is_ipv4()));
    }

    if should_stay && !found.is_subset(&known) {
        tracing::warn!(name, before = ?known, now = ?found, "the public address of an uplink has changed");
        findings
            .changes
            .taken
            .insert(name.to_owned(), (found.clone(), Instant::now()));
    }
    findings.resolved.insert(name.to_owned(), found);
}

/// Whether something other than the name's own record says that an address is the cluster's.
async fn has_evidence(zones: &Zones, snapshot: &Snapshot, findings: &Findings, name: &str, address: IpAddr) -> bool {
    let members = peers::members(zones, snapshot);
    let mut known = members.values().flat_map(|node| &node.endpoints);
    if findings.observed.values().any(|seen| *seen == address) || known.any(|one| one.address == address) {
        return true;
    }

    // Only the owner of an address can set its PTR record, and this works without NAT loopback.
    let names = timeout(PROOF_TIMEOUT, zones.proving_dns.published_names(address)).await;
    if names.is_ok_and(|names| names.is_ok_and(|names| names.iter().any(|found| found == name))) {
        return true;
    }

    let lines = zones
        .cluster
        .uplinks
        .all()
        .iter()
        .filter(|line| line.is_usable() && !line.spec.is_metered);
    let tests = lines.map(|line| probe::answers_at(zones, snapshot, &line.spec.name, address));
    join_all(Vec::from_iter(tests)).await.contains(&true)
}

fn is_published_by_cluster(zones: &Zones, snapshot: &Snapshot, name: &str) -> bool {
    let Some(names) = &snapshot.names else { return false };
    let is_served = snapshot.serves_dns() || !zones.cluster.config.listen.dns.is_empty();
    if names.client.as_str() == name {
        return is_served || snapshot.updates_host(name);
    }

    let has_record = names.all().any(|own| own.as_str() == name);
    has_record && (snapshot.updates_host(name) || (is_served && snapshot.is_in_served_zone(name)))
}

/// `None` without an address.
async fn look_up(dns: &dyn Dns, name: &str, limit: Duration) -> Option<Addresses> {
    let found = timeout(limit, dns.addresses(name)).await.ok()?.ok()?;
    let all = Addresses::from_iter(found.known);
    (!all.is_empty()).then(|| all.into_iter().take(ADDRESSES_MAX).collect())
}
