//! When updates are sent: after each change, now and then to compare, and with growing pauses after a failure.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use core_types::Domain;
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use super::{Session, Target, sent, synchronise};
use crate::addresses::{State, View};
use crate::plan::Plan;
use crate::provider::UpdateError;
use crate::record::Entry;
use crate::stored::{LocalDomain, Snapshot};
use crate::{Zones, dyndns, peers, workers};

/// Between two comparisons with the server while nothing changes, and the longest pause after a failure.
const RESYNC: Duration = Duration::from_secs(600);
/// The same on a metered uplink.
const METERED_RESYNC: Duration = Duration::from_secs(6 * 3600);
/// The same after a failure, and while a node is unreachable: it may have published its own addresses and then died.
const RETRY: Duration = Duration::from_secs(10);
/// Failures in a row that raise the health check.
const FAILURES_TO_WARN: u32 = 3;
/// Domains that are updated at once.
const CONCURRENCY: usize = 8;

/// The updates of one domain at one target.
#[derive(Default)]
struct Progress {
    /// When the last attempt ended, and its records.
    last: Option<(Instant, Vec<Entry>)>,
    failures: u32,
    /// Attempts since the records or the uplinks changed.
    repeats: u32,
    /// The end of a pause that the provider asked for.
    not_before: Option<Instant>,
    addresses: Vec<IpAddr>,
}

impl Progress {
    /// Providers limit the requests of a day, and a metered uplink costs money. There the pauses grow.
    fn pause(&self, is_split: bool, is_provider: bool, is_metered: bool) -> Duration {
        let longest = if is_metered { METERED_RESYNC } else { RESYNC };
        match (is_split || self.failures > 0, is_provider || is_metered) {
            (false, _) => longest,
            (true, false) => RETRY,
            (true, true) => longest.min(RETRY * (1 << self.repeats.saturating_sub(FAILURES_TO_WARN).min(16))),
        }
    }
}

type Domains = BTreeMap<Domain, (Target, Progress)>;

pub(crate) async fn run(zones: Arc<Zones>) {
    let worker = zones.cluster.workers.register("dns-updates");
    let (mut all, mut epoch) = (Domains::new(), 0);
    loop {
        worker.tick(workers::INTERVAL / 2).await;
        let Some(snapshot) = zones.snapshot() else { continue };
        let (run, to_update) = (worker.start(), zones.shared().to_update.clone());
        all.retain(|domain, (target, _)| {
            snapshot
                .domains
                .get(domain)
                .and_then(|local| local.settings.target())
                .as_ref()
                == Some(target)
        });
        if std::mem::replace(&mut epoch, zones.cluster.uplinks.epoch()) != epoch {
            all.values_mut().for_each(|(_, progress)| progress.repeats = 0);
        }
        if let Some((snapshot, plan)) = &to_update {
            send_due(&zones, snapshot, plan, &mut all)
                .await
                .iter()
                .for_each(|error| run.fail(error));
        } else {
            // Failures count on while nodes take turns, until one of them succeeds.
            let is_cured = peers::another_has_updated(&zones);
            all.retain(|_, (_, progress)| progress.failures > 0 && !is_cured);
        }
        if let Err(error) = sent::save(&zones, &snapshot) {
            run.fail(&error);
        }
        let is_failing = |domain: &Domain| all.get(domain).is_some_and(|(_, progress)| progress.failures > 0);
        let mut shared = zones.shared();
        shared.update_errors.retain(|domain, _| is_failing(domain));
        shared.has_updated = to_update.is_some() && !all.keys().any(is_failing);
    }
}

/// Returns the errors.
async fn send_due(zones: &Zones, snapshot: &Snapshot, plan: &Plan, all: &mut Domains) -> Vec<String> {
    let (view, is_metered) = (peers::view(zones, snapshot), zones.cluster.uplinks.is_metered_only());
    let is_split = view.addresses.iter().any(|one| one.state == State::Unreachable);
    let (mut updates, mut errors) = (Vec::new(), Vec::new());
    for (domain, local) in &snapshot.domains {
        let (Some(target), Some(entries)) = (local.settings.target(), plan.get(domain)) else {
            continue;
        };
        let mut progress = all.remove(domain).map(|(_, progress)| progress).unwrap_or_default();
        let pause = progress.pause(is_split, matches!(target, Target::Provider(_)), is_metered);
        let last = progress
            .last
            .as_ref()
            .filter(|(_, sent)| sent == entries)
            .map(|(at, _)| *at);
        // Dynamic DNS compares without a request, and its hosts need not be among the records.
        let is_free = target.dyndns().is_some() && progress.failures == 0;
        let is_due = is_free || last.is_none_or(|at| at.elapsed() >= pause);
        if is_due && progress.not_before.is_none_or(|end| end <= Instant::now()) {
            progress.repeats = if last.is_some() && (is_split && !is_free || progress.failures > 0) {
                progress.repeats.saturating_add(1)
            } else {
                1
            };
            let view = &view;
            updates.push(async move {
                let result = attempt(zones, view, (domain, local), &target, entries, &mut progress.addresses).await;
                progress.last = Some((Instant::now(), entries.clone()));
                let error = note(zones, domain, &target, &mut progress, result);
                (domain.clone(), target, progress, error)
            });
        } else {
            all.insert(domain.clone(), (target, progress));
        }
    }
    let done: Vec<_> = stream::iter(updates).buffered(CONCURRENCY).collect().await;
    for (domain, target, progress, error) in done {
        errors.extend(error);
        all.insert(domain, (target, progress));
    }
    errors
}

async fn attempt(
    zones: &Zones,
    view: &View,
    (domain, local): (&Domain, &LocalDomain),
    target: &Target,
    entries: &[Entry],
    addresses: &mut Vec<IpAddr>,
) -> Result<(), UpdateError> {
    target.check_addresses(domain, view).map_err(UpdateError::Stopped)?;
    if let Some(provider) = target.dyndns() {
        return dyndns::update(zones, domain, provider, view).await;
    }
    let session = Session::open(zones, target, addresses).await?;
    synchronise(zones, session, (domain, local), &target.zone()?, entries).await
}

/// Records the result of an attempt, and returns its error.
fn note(
    zones: &Zones,
    domain: &Domain,
    target: &Target,
    progress: &mut Progress,
    result: Result<(), UpdateError>,
) -> Option<String> {
    let Err(why) = result else {
        progress.failures = 0;
        return None;
    };
    progress.failures = progress.failures.saturating_add(1);
    let mut warns = progress.failures >= FAILURES_TO_WARN;
    let has_handed_over = zones
        .shared()
        .handed_over
        .is_some_and(|(at, _)| at.elapsed() < RESYNC / 5);
    match why {
        UpdateError::Throttled(pause) => {
            progress.not_before = Some(Instant::now() + pause);
            warns |= pause >= RESYNC;
        }
        UpdateError::Stopped(_) => {}
        // Each new updater compares all zones, so a server that stays down does not move the job at every retry.
        _ if matches!(target, Target::Server(_)) && progress.repeats > FAILURES_TO_WARN && has_handed_over => {}
        _ => peers::hand_over(zones),
    }
    let error = format!(
        "cannot update the DNS records of {domain} at {}: {why}.",
        target.label()
    );
    if progress.failures == 1 {
        tracing::warn!(error, "a DNS update failed; retrying");
    }
    if warns {
        zones.shared().update_errors.insert(domain.clone(), error.clone());
    }
    Some(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lone_survivor_stays_within_the_quota_of_a_provider_and_of_a_hotspot() {
        for (is_provider, is_metered, most) in [(true, false, 160), (false, true, 20)] {
            let (mut progress, mut elapsed) = (Progress::default(), Duration::ZERO);
            assert_eq!(progress.pause(true, is_provider, is_metered), RETRY);
            while elapsed < Duration::from_secs(24 * 3600) {
                progress.repeats += 1;
                elapsed += progress.pause(true, is_provider, is_metered);
            }
            assert!(progress.repeats <= most, "{}", progress.repeats);
        }
    }
}
