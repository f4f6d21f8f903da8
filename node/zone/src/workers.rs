//! The background loops that rebuild the zones, write to the directory, and check the domains.
//!
//! They are separate so that a write, which waits for a quorum, never delays an answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use admin_api::dns::{DnsFinding, FindingState};
use admin_error::{AdminError, Kind};
use core_types::{Domain, GroupId, feature_level};
use directory::{RecordError, is_reserved_name};
use futures_util::future::join3;
use state::Refusal;
use state::records::Scope;
use tokio::time::{Instant, sleep};
use uplink::TargetKind;
use worker::IdleGate;

use crate::addresses::{NodeAddresses, View};
use crate::authority::{Catalog, Key};
use crate::check::Checker;
use crate::plan::{Plan, plan};
use crate::public_view::PublicView;
use crate::stored::{ParentServers, Published, Snapshot, ZoneSettings};
use crate::transition::Stage;
use crate::{Shared, Zones, glue, office, peers, probe, rollover, tlsa, update};

/// Between two passes.
pub(crate) const INTERVAL: Duration = Duration::from_secs(2);
/// The age at which zones are signed again, in seconds.
const RESIGN_SECONDS: u32 = 3600;
/// Between two lookups of the parent zone's name servers.
const PARENT_INTERVAL: Duration = Duration::from_secs(3600);
/// The same after a failure. It doubles from the fourth on.
const PARENT_RETRY: Duration = Duration::from_secs(20);
/// How long the replica counts as current after a quorum confirmed it.
const CONFIRMATION_LIFETIME: Duration = Duration::from_secs(15);
/// Between two confirmations while they may cross a metered uplink, and no node or address comes or goes.
const METERED_CONFIRMATION_INTERVAL: Duration = Duration::from_secs(600);
/// Between two checks of a domain.
const CHECK_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// Before the first check, and after one that was not clean.
const RECHECK_INTERVAL: Duration = Duration::from_secs(15 * 60);

/// Reads the directory, polls the other nodes, and rebuilds what is served and sent.
pub(crate) async fn follow(zones: Arc<Zones>) {
    let worker = zones.cluster.workers.register("dns-zones");
    let serves = !zones.cluster.config.listen.dns.is_empty();
    let mut built: Option<(Arc<Snapshot>, View, Arc<Plan>, u32)> = None;
    let (mut read_at, mut is_confirmed) = (Instant::now(), false);
    let (mut outdated, mut gate) = (None, IdleGate::default());
    loop {
        let (run, begin) = (worker.start(), Instant::now());
        // Only a node that serves or sends records reads more than its replica of the directory.
        let reads_more = serves || zones.snapshot().is_none_or(|known| known.sends_updates());
        if begin >= read_at && (gate.is_due(zones.cluster.directory_index()) || reads_more) {
            // Before the read, so that the snapshot is at least as new as the check.
            let checked = zones.shared().outdated.clone();
            if checked != outdated {
                (outdated, built) = (checked, None);
            }
            // While the replica is closed, the last snapshot serves.
            let was_confirmed = is_confirmed_within(&zones, CONFIRMATION_LIFETIME);
            is_confirmed = match read(&zones, serves).await {
                Ok(is_new) => is_new && was_confirmed,
                Err(error) => {
                    run.fail(&error);
                    false
                }
            };
            // With thousands of domains, reading still takes a small part of the time.
            read_at = begin + (20 * begin.elapsed()).min(30 * INTERVAL);
        }
        let mut to_update = None;
        if let Some(snapshot) = zones.snapshot().filter(|snapshot| serves || snapshot.sends_updates()) {
            peers::poll(&zones, &snapshot, true).await;
            let (view, now) = (peers::view(&zones, &snapshot), zones.cluster.clock.now().seconds());
            let is_current = built.as_ref().is_some_and(|(from, seen, _, at)| {
                *from == snapshot && *seen == view && now.abs_diff(*at) < RESIGN_SECONDS
            });
            let knows_itself = zones.shared().reports.contains_key(&zones.node());
            if knows_itself && !is_current {
                if built.as_ref().is_none_or(|(_, seen, ..)| seen.mail() != view.mail()) {
                    tracing::info!(addresses = ?view.mail(), "the addresses in DNS answers changed");
                }
                let plan = Arc::new(plan(&snapshot, &view));
                let catalog = outdated.as_ref().map(|apexes| {
                    let catalog = Catalog::new(&snapshot, &plan, now).withholding(apexes);
                    Arc::new(catalog.with_office_names(office::names_of_node(&zones, &snapshot, &view)))
                });
                zones.shared().catalog = catalog;
                built = Some((Arc::clone(&snapshot), view, plan, now));
            }
            let sends = snapshot.sends_updates() && peers::is_updater(&zones, &snapshot);
            to_update = built
                .as_ref()
                .filter(|_| sends)
                .map(|(from, _, plan, _)| match is_confirmed {
                    true => (Arc::clone(from), Arc::clone(plan)),
                    false => update::addresses_only(from, plan),
                });
        } else if let Some(snapshot) = zones.snapshot().filter(|snapshot| snapshot.serves_dns()) {
            peers::poll(&zones, &snapshot, false).await;
        }
        zones.shared().to_update = to_update;
        run.finish();
        worker.tick(INTERVAL).await;
    }
}

/// Whether a quorum has confirmed the replica lately.
fn is_confirmed_within(zones: &Zones, lifetime: Duration) -> bool {
    let confirmed = zones.shared().confirmed.as_ref().map(|(at, _)| at.elapsed());
    let (Some(age), Some(snapshot)) = (confirmed, zones.snapshot()) else {
        return false;
    };
    age < lifetime
        || age < lifetime + METERED_CONFIRMATION_INTERVAL && peers::any_is_metered(zones) && {
            let view = peers::view(zones, &snapshot);
            zones.shared().confirmed.as_ref().is_some_and(|(_, then)| *then == view)
        }
}

/// Returns whether the snapshot was replaced.
async fn read(zones: &Zones, serves: bool) -> Result<bool, RecordError> {
    let mut snapshot = Snapshot::read(zones.directory()).await?;
    if serves || snapshot.sends_updates() {
        let before = zones.snapshot();
        snapshot
            .read_records(zones.directory(), &zones.sources, before.as_deref())
            .await?;
    }
    // A replica that is being rebuilt is empty for a moment.
    let is_usable = snapshot.nodes.contains_key(&zones.node());
    if is_usable {
        let mut shared = zones.shared();
        shared.reports.retain(|node, _| snapshot.nodes.contains_key(node));
        shared
            .wrong_records
            .retain(|domain, _| !snapshot.is_check_off && snapshot.domains.contains_key(domain));
        shared.unsaved.retain(|domain, _| snapshot.domains.contains_key(domain));
        shared.told.retain(|node, _| snapshot.nodes.contains_key(node));
        shared
            .dyndns
            .retain(|name, _| snapshot.domains.keys().any(|domain| domain.as_str() == name));
        shared.snapshot = Some(Arc::new(snapshot));
    }
    Ok(is_usable)
}

/// Writes what other nodes need.
pub(crate) async fn store(zones: Arc<Zones>) {
    let worker = zones.cluster.workers.register("dns-directory");
    loop {
        worker.tick(INTERVAL).await;
        let Some(snapshot) = zones.snapshot() else { continue };
        let (run, is_following) = (worker.start(), zones.is_following(&snapshot));
        if snapshot.sends_updates()
            && !is_confirmed_within(&zones, Duration::ZERO)
            && zones.directory().confirm().await.is_ok()
        {
            let view = peers::view(&zones, &snapshot);
            zones.shared().confirmed = Some((Instant::now(), view));
        }
        let has_records = zones
            .cluster
            .store
            .groups()
            .level()
            .await
            .is_ok_and(|level| level >= feature_level::RECORDS);
        if has_records
            && (is_following || snapshot.has_public_domain())
            && let Err(error) = write(&zones, &snapshot).await
        {
            run.fail(&error);
        }
    }
}

/// Gives the uplink layer the name servers of the parent zone to probe against.
pub(crate) async fn find_parent_servers(zones: Arc<Zones>) {
    let (worker, uplinks) = (
        zones.cluster.workers.register("dns-parent-servers"),
        &zones.cluster.uplinks,
    );
    let (mut due, mut failures, mut given) = (Instant::now(), 0_u32, Vec::new());
    while zones.snapshot().is_none() {
        sleep(INTERVAL / 10).await;
    }
    while let Some(snapshot) = zones.snapshot() {
        if given != snapshot.parent_servers {
            given.clone_from(&snapshot.parent_servers);
            uplinks.set_targets(TargetKind::ParentZone, given.clone());
        }
        let has_uplinks = !zones.cluster.config.uplinks.is_empty();
        let is_needed =
            snapshot.has_public_domain() && !is_local_only(&zones) || has_uplinks && zones.is_following(&snapshot);
        if is_needed && Instant::now() >= due && (given.is_empty() || !uplinks.is_metered_only()) {
            let _run = worker.start();
            failures = store_parent_servers(&zones, &snapshot)
                .await
                .map_or_else(|| failures.saturating_add(1), |()| 0);
            due = Instant::now()
                + match failures {
                    0 => PARENT_INTERVAL,
                    _ => PARENT_INTERVAL.min(PARENT_RETRY * (1 << failures.saturating_sub(3).min(8))),
                };
        }
        worker.tick(INTERVAL).await;
    }
}

async fn store_parent_servers(zones: &Zones, snapshot: &Snapshot) -> Option<()> {
    let mut servers = probe::parent_servers(zones.dns.as_ref(), snapshot).await?;
    if servers != snapshot.parent_servers {
        // A captive portal's address would pass every probe.
        servers = probe::parent_servers(zones.proving_dns.as_ref(), snapshot).await?;
    }
    zones
        .cluster
        .uplinks
        .set_targets(TargetKind::ParentZone, servers.clone());
    let mut stored = zones
        .directory()
        .load::<ParentServers>(&Scope::Cluster, "")
        .await
        .ok()?;
    if stored.value.servers != servers {
        stored.value.servers.clone_from(&servers);
        zones.directory().save(&Scope::Cluster, stored).await.ok()?;
        tracing::info!(
            ?servers,
            "uplinks are probed against the name servers of the parent zone"
        );
    }
    Some(())
}

async fn write(zones: &Zones, snapshot: &Snapshot) -> Result<(), AdminError> {
    let directory = zones.directory();
    let own = zones
        .shared()
        .reports
        .get(&zones.node())
        .map(|(_, report)| report.addresses.clone());
    let mut stored = directory
        .load::<NodeAddresses>(&Scope::Cluster, &zones.node().0.to_string())
        .await?;
    if let Some(own) = own.filter(|own| *own != stored.value) {
        stored.value = own;
        directory.save(&Scope::Cluster, stored).await?;
    }
    let unsaved = zones.shared().unsaved.clone();
    for (domain, published) in unsaved {
        let scope = Scope::Domain(domain.clone());
        let mut stored = directory.load::<Published>(&scope, "").await?;
        // Another node may have sent more records since, so only the current updater removes any from the list.
        if zones.shared().has_updated {
            stored.value.records.clear();
        }
        stored.value.records.extend(published.iter().cloned());
        directory.save(&scope, stored).await?;
        zones
            .shared()
            .unsaved
            .retain(|of, latest| *of != domain || *latest != published);
    }
    if cluster::leads(&zones.cluster.groups, GroupId::DIRECTORY) {
        directory.pin_host_name().await?;
        for (domain, local) in &snapshot.domains {
            let status = zones.shared().dyndns.get(domain.as_str()).cloned();
            if let Some(status) = status {
                let scope = Scope::Domain(domain.clone());
                let mut stored = directory.load::<Published>(&scope, "").await?;
                if status.is_newer_than(&stored.value.dyndns) {
                    stored.value.dyndns = status;
                    directory.save(&scope, stored).await?;
                }
            }
            if local.settings.key.is_none() && snapshot.serves_dns() {
                ensure_key(zones, domain).await?;
            }
        }
    }
    Ok(())
}

/// Makes a domain's DNSSEC key, unless it has one.
pub(crate) async fn ensure_key(zones: &Zones, domain: &Domain) -> Result<(), AdminError> {
    let (directory, scope) = (zones.directory(), Scope::Domain(domain.clone()));
    let mut settings = directory.load::<ZoneSettings>(&scope, "").await?;
    if settings.value.key.is_some() {
        return Ok(());
    }
    settings.value.key = Some(Key::generate().map_err(|error| AdminError::new(Kind::Failed, error))?);
    match directory.save(&scope, settings).await {
        // Another node made one at the same time.
        Err(RecordError::Refused(Refusal::RecordConflict(_))) => Ok(directory.confirm().await?),
        saved => Ok(saved?),
    }
}

/// Checks each domain that can exist in the public DNS, on a node that other machines can send mail to.
pub(crate) async fn check_daily(zones: Arc<Zones>) {
    if is_local_only(&zones) {
        return;
    }
    let worker = zones.cluster.workers.register("dns-check");
    let (mut schedule, mut checked_at) = (Schedule::default(), None::<Instant>);
    loop {
        sleep(Duration::from_secs(60)).await;
        let Some(snapshot) = zones.snapshot().filter(|snapshot| !snapshot.is_check_off) else {
            continue;
        };
        if snapshot.serves_dns() {
            schedule.note_addresses(peers::view(&zones, &snapshot).all());
        }
        let (run, due) = (worker.start(), schedule.due(&snapshot));
        let is_recent = checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL);
        if due.is_empty() || is_recent && zones.cluster.uplinks.is_metered_only() {
            continue;
        }
        checked_at = Some(Instant::now());
        let (snapshot, view) = match current(&zones).await {
            Ok(current) => current,
            Err(error) => {
                run.fail(&error);
                continue;
            }
        };
        let plan = plan(&snapshot, &view.all_open());
        for domain in due {
            let findings = check(&zones, &snapshot, &view, &plan, &domain).await;
            schedule.checked(domain, &findings);
        }
    }
}

/// When each domain is checked next.
#[derive(Default)]
struct Schedule {
    next: BTreeMap<Domain, Instant>,
    addresses: BTreeSet<IpAddr>,
}

impl Schedule {
    /// Brings the checks forward when the cluster has lost an address, which may still be glue.
    fn note_addresses(&mut self, addresses: BTreeSet<IpAddr>) {
        if !self.addresses.is_subset(&addresses) {
            let soon = Instant::now() + RECHECK_INTERVAL;
            self.next.values_mut().for_each(|at| *at = soon.min(*at));
        }
        self.addresses = addresses;
    }

    fn due(&mut self, snapshot: &Snapshot) -> Vec<Domain> {
        let now = Instant::now();
        self.next.retain(|domain, _| snapshot.domains.contains_key(domain));
        for domain in snapshot
            .domains
            .keys()
            .filter(|domain| !is_reserved_name(domain.as_str()))
        {
            self.next.entry(domain.clone()).or_insert(now + RECHECK_INTERVAL);
        }
        let due = self.next.iter().filter(|(_, at)| **at <= now);
        due.map(|(domain, _)| domain.clone()).collect()
    }

    fn checked(&mut self, domain: Domain, findings: &[DnsFinding]) {
        let is_clean = findings
            .iter()
            .all(|one| !one.required && one.state != FindingState::Unknown);
        let pause = if is_clean { CHECK_INTERVAL } else { RECHECK_INTERVAL };
        self.next.insert(domain, Instant::now() + pause);
    }
}

/// Whether no other machine can reach this node's mail services, as in the quickstart.
fn is_local_only(zones: &Zones) -> bool {
    zones
        .cluster
        .config
        .listen
        .mail()
        .all(|(_, address)| address.ip().is_loopback())
}

/// The directory and the addresses as they are now.
pub(crate) async fn current(zones: &Zones) -> Result<(Snapshot, View), RecordError> {
    let mut snapshot = Snapshot::read(zones.directory()).await?;
    snapshot.read_records(zones.directory(), &zones.sources, None).await?;
    peers::poll_until_known(zones, &snapshot).await;
    let view = peers::view(zones, &snapshot);
    Ok((snapshot, view))
}

/// Compares a domain with DNS, and updates this node's health check.
pub(crate) async fn check(
    zones: &Zones,
    snapshot: &Snapshot,
    view: &View,
    plan: &Plan,
    domain: &Domain,
) -> Vec<DnsFinding> {
    let (Some(names), Some(wanted)) = (&snapshot.names, plan.get(domain)) else {
        return Vec::new();
    };
    let checker = Checker {
        dns: &PublicView::of(zones, view),
        names,
        view,
        has_smart_host: snapshot.relayed.contains(domain),
        wanted,
    };
    let wanted = &checker.adapted(Stage::of(snapshot, domain)).await;
    let checker = Checker { wanted, ..checker };
    let local = snapshot.domains.get(domain);
    let (mut findings, pins, glue) = join3(checker.run(), tlsa::compare(zones, snapshot, &checker, domain), async {
        glue::check(zones, &checker, &local?.apex()).await
    })
    .await;
    checker.diagnose(domain.as_str(), &mut findings).await;
    for comparison in pins {
        comparison.apply(&mut findings);
    }
    findings.extend(glue);
    if let Some(smart_host) = snapshot.smart_hosts.get(domain) {
        smart_host
            .judge(checker.dns, view, domain.as_str(), &mut findings)
            .await;
    }
    if let Some(local) = local {
        rollover::accept_either_ds(local, &mut findings);
    }
    let is_watched = !snapshot.is_check_off && !is_reserved_name(domain.as_str()) && !is_local_only(zones);
    note_findings(&mut zones.shared(), domain, &findings, is_watched);
    findings
}

/// Raises or clears a domain's health check. A lookup without an answer does neither.
fn note_findings(shared: &mut Shared, domain: &Domain, findings: &[DnsFinding], is_watched: bool) {
    let label = |one: &DnsFinding| format!("{} {}", one.name, one.kind);
    let unknown = || findings.iter().filter(|one| one.state == FindingState::Unknown);
    let mut wrong = Vec::from_iter(findings.iter().filter(|one| one.required).map(label));
    for earlier in shared.wrong_records.remove(domain).unwrap_or_default() {
        let is_unanswered = match findings.iter().any(|one| label(one) == earlier) {
            true => unknown().any(|one| label(one) == earlier),
            // A leftover record has no finding when its lookup fails. Glue does not come from the resolver.
            false => unknown().any(|one| one.kind != glue::KIND),
        };
        if is_unanswered && !wrong.contains(&earlier) {
            wrong.push(earlier);
        }
    }
    if !wrong.is_empty() && is_watched {
        shared.wrong_records.insert(domain.clone(), wrong);
    }
}

#[cfg(test)]
mod tests {
    use admin_api::HealthCode;
    use dns::RecordType;

    use super::*;
    use crate::check::finding;
    use crate::testing::{FakeDns, addresses, domain, snapshot, view};

    #[tokio::test(start_paused = true)]
    async fn the_daily_check_warns_of_a_missing_mx_until_it_is_back() {
        let (snapshot, view) = (snapshot(&["office.org", "a.test"]), view("192.0.2.1"));
        let wanted = plan(&snapshot, &view).remove(&domain("office.org")).unwrap();
        let (mut schedule, mut shared, mut runs) = (Schedule::default(), Shared::default(), Vec::new());
        for minute in 0..3000 {
            for domain in schedule.due(&snapshot) {
                let mut dns = FakeDns(wanted.clone());
                dns.0
                    .retain(|one| one.kind() != RecordType::MX || !(100..1460).contains(&minute));
                let checker = Checker {
                    dns: &dns,
                    names: snapshot.names.as_ref().unwrap(),
                    view: &view,
                    has_smart_host: false,
                    wanted: &wanted,
                };
                let findings = checker.run().await;
                note_findings(&mut shared, &domain, &findings, true);
                schedule.checked(domain, &findings);
                runs.push((minute, Vec::from_iter(shared.wrong_record_checks())));
            }
            sleep(Duration::from_secs(60)).await;
        }
        let text = "DNS records of office.org are missing or wrong: office.org MX.";
        let warning = vec![HealthCode::DnsRecordsWrong.check(text.to_owned())];
        assert_eq!(runs, [(15, vec![]), (1455, warning), (1470, vec![]), (2910, vec![])]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_address_brings_the_check_forward() {
        let (snapshot, mut schedule, mut runs) = (snapshot(&["office.org"]), Schedule::default(), Vec::new());
        for minute in 0..1000 {
            schedule.note_addresses(addresses(match minute {
                0..100 => "192.0.2.1",
                100..200 => "192.0.2.1 192.0.2.2",
                200..210 => "192.0.2.3 192.0.2.2",
                _ => "192.0.2.4 192.0.2.2",
            }));
            for domain in schedule.due(&snapshot) {
                schedule.checked(domain, &[]);
                runs.push(minute);
            }
            sleep(Duration::from_secs(60)).await;
        }
        assert_eq!(runs, [15, 215]);
    }

    #[test]
    fn a_warning_lasts_until_its_own_record_is_answered() {
        use FindingState::{Ok, Unknown, Wrong};
        let (mut shared, domain) = (Shared::default(), domain("office.org"));
        for (mx, glue, expected) in [
            (Unknown, Unknown, ""),
            (Ok, Wrong, "a glue"),
            (Unknown, Unknown, "a glue"),
            (Wrong, Unknown, "a MX, a glue"),
            (Ok, Unknown, "a glue"),
            (Unknown, Ok, ""),
        ] {
            let findings = [("MX", mx), (glue::KIND, glue)].map(|(kind, state)| DnsFinding {
                required: state == Wrong,
                ..finding("a", kind, state)
            });
            note_findings(&mut shared, &domain, &findings, true);
            let warned = shared.wrong_records.get(&domain).cloned().unwrap_or_default();
            assert_eq!(warned.join(", "), expected, "{mx:?} {glue:?}");
        }
    }
}
