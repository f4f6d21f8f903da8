//! The loop that probes this node: its listeners, the way of a message for each domain, and its groups.
//!
//! A routine round writes nothing, so that an idle node stays idle. A group is written to only after a real delivery
//! to it has failed, and when nothing has been delivered for half an hour.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_api::settings::{HEALTH_PROBES, OFF};
use admin_api::status::Goal;
use core_types::{BoxFuture, Domain, GroupId};
use futures_util::future::join_all;
use mailstore::StoreError;
use tokio::time::{Instant, sleep, timeout};
use worker::{Outcomes, Worker};

use super::client::{SERVICES, Target};
use super::findings::{Fault, Part, Subject, Verdict};
use super::peers;
use crate::Backend;

struct Prober {
    backend: Arc<Backend>,
    worker: Worker,
    /// When each domain's last probe began.
    probed: BTreeMap<Domain, Instant>,
    /// When the last write was probed, or else when the probes began.
    written: Instant,
    /// Selects the group for the next routine write.
    write_turn: usize,
}

pub(super) async fn run(backend: Arc<Backend>) {
    let mut prober = Prober {
        worker: backend.cluster.workers.register("probes"),
        backend,
        probed: BTreeMap::new(),
        written: Instant::now(),
        write_turn: 0,
    };

    loop {
        prober.backend.goals.is_probing.send_replace(true);
        prober.round().await;
        prober.backend.goals.is_probing.send_replace(false);
        prober.pause().await;
    }
}

impl Prober {
    async fn round(&mut self) {
        let backend = Arc::clone(&self.backend);
        let setting = backend.cluster.setting(HEALTH_PROBES.name).await;
        if setting.is_ok_and(|value| value.as_deref() == Some(OFF)) {
            backend.goals.findings.lock().retain(|_| false);
            return;
        }

        let listeners = listeners(&backend);
        let entrance = listeners.iter().find(|target| target.service.goal == Goal::Receive);
        let domains = match entrance {
            Some(_) => self.due_domains().await,
            None => Vec::new(),
        };
        let groups = backend.cluster.store.groups_to_probe().await;
        let writes = self.due_writes(&groups);
        backend.goals.findings.lock().retain(|subject| match subject {
            Subject::Domain(domain) => domains.contains(domain),
            Subject::Reading(group) | Subject::Writing(group) => groups.contains(group),
            _ => true,
        });

        let mut probes: Vec<BoxFuture<'_, ()>> = Vec::new();
        for target in &listeners {
            probes.push(Box::pin(probe_listener(&backend, *target)));
        }
        for (domain, entrance) in domains.iter().filter_map(|domain| Some((domain, *entrance?))) {
            probes.push(Box::pin(probe_domain(&backend, entrance, domain)));
        }
        for group in &groups {
            probes.push(Box::pin(probe_group(&backend, *group, writes.contains(group))));
        }

        let _run = self.worker.start();
        join_all(probes).await;
    }

    /// Waits until the next round is due.
    async fn pause(&self) {
        let Backend { cluster, goals, .. } = &*self.backend;
        let (has_faults, is_unconfirmed) = {
            let mut findings = goals.findings.lock();
            findings.expect_round(ROUND_INTERVAL + SETTLE_TIME);
            (findings.has_faults(), findings.has_unconfirmed_faults())
        };

        let due = async {
            if is_unconfirmed {
                sleep(CONFIRM_PAUSE).await;
            } else if has_faults {
                sleep(RETRY_INTERVAL).await;
            } else {
                self.routine_pause().await;
            }
        };
        let asked = async {
            sleep(PAUSE_MIN).await;
            tokio::select! {
                biased;
                () = goals.recheck.notified() => {}
                () = cluster.store.traffic().store_failed.notified() => {}
            }
        };
        tokio::select! {
            biased;
            () = due => {}
            () = asked => {}
        }
    }

    /// An administrator who is in the middle of a change gets a moment to finish it.
    async fn routine_pause(&self) {
        let cluster = &self.backend.cluster;
        sleep(ROUND_INTERVAL - SETTLE_TIME).await;
        for _ in 0..2 {
            let before = cluster.directory_index();
            sleep(SETTLE_TIME).await;
            if cluster.directory_index() == before {
                return;
            }
        }
    }

    /// The domains that fail, then those whose evidence is oldest.
    async fn due_domains(&mut self) -> Vec<Domain> {
        let store = &self.backend.cluster.store;
        // A directory that cannot be read has its own check, but the probes that have failed go on.
        if let Ok(rows) = store.directory().domains().await {
            let never = Instant::now().checked_sub(ROUND_INTERVAL).unwrap_or_else(Instant::now);
            let probed = |domain: &Domain| self.probed.get(domain).copied().unwrap_or(never);
            let current = rows.into_iter().map(|row| (probed(&row.domain), row.domain));
            self.probed = current.map(|(time, domain)| (domain, time)).collect();
        }

        let findings = self.backend.goals.findings.lock();
        let mut due = Vec::new();
        for (domain, probed) in &self.probed {
            let (subject, real) = (Subject::Domain(domain.clone()), store.traffic().arrivals.of(domain));
            let is_failing = findings.is_failing(&subject);
            let is_suspect = real.last_failure().is_some_and(|failed| failed >= *probed);
            let evidence = real.last_success().map_or(*probed, |time| time.max(*probed));
            due.push((!is_failing, !is_suspect, evidence, domain.clone()));
        }
        drop(findings);

        due.sort_unstable();
        let due = Vec::from_iter(due.into_iter().take(DOMAINS_PER_ROUND).map(|(.., domain)| domain));
        self.probed
            .extend(due.iter().map(|domain| (domain.clone(), Instant::now())));
        due
    }

    fn due_writes(&mut self, groups: &[GroupId]) -> Vec<GroupId> {
        let writes = &self.backend.cluster.store.traffic().writes;
        let findings = self.backend.goals.findings.lock();
        let is_failing = |group: &GroupId| {
            findings.is_failing(&Subject::Writing(*group)) || writes.of(group).last_failure().is_some()
        };
        let mut due = Vec::from_iter(groups.iter().copied().filter(is_failing));
        drop(findings);

        let delivered = groups.iter().filter_map(|group| writes.of(group).last_success());
        if delivered.fold(self.written, Instant::max).elapsed() >= WRITE_INTERVAL {
            due.extend(groups.get(self.write_turn % groups.len().max(1)));
            self.write_turn += 1;
            self.written = Instant::now();
        }
        due
    }
}

fn listeners(backend: &Backend) -> Vec<Target<'_>> {
    let bound = backend.listeners.get().map(Vec::as_slice).unwrap_or_default();
    let mut targets = Vec::new();
    for service in &SERVICES {
        let Some((_, limiter)) = bound.iter().find(|(name, _)| *name == service.name) else {
            continue;
        };
        let addresses = backend.cluster.config.listen.addresses(service.name);
        // Only the system knows which port it has chosen for 0.
        targets.extend(addresses.filter(|address| address.port() != 0).map(|address| Target {
            cluster: &backend.cluster,
            probes: limiter.probes(),
            service,
            address,
        }));
    }
    // Not every machine has the IPv6 half of a pair.
    targets.sort_by_key(|target| backend.cluster.config.listen.is_ipv6_only(target.address));
    targets
}

async fn probe_listener(backend: &Backend, target: Target<'_>) {
    let subject = Subject::Listener(target.service, target.address);
    probe(backend, &subject, None, target.greet()).await;
}

async fn probe_domain(backend: &Backend, entrance: Target<'_>, domain: &Domain) {
    let real = backend.cluster.store.traffic().arrivals.of(domain);
    let subject = Subject::Domain(domain.clone());
    probe(backend, &subject, Some(&real), entrance.deliver(domain)).await;
}

async fn probe_group(backend: &Backend, group: GroupId, is_write_due: bool) {
    let store = &backend.cluster.store;
    let read = within_store_time(store.probe_read(group));
    let is_readable = probe(backend, &Subject::Reading(group), None, read).await;
    if !is_write_due {
        return;
    }

    let write = async {
        // A survivor's writes would have to be merged.
        let has_quorum = store.groups().alone(group).is_none() && !is_proxied(backend, group);
        if !is_readable || !has_quorum || !store.groups().can_serve(group) {
            return Verdict::Inconclusive;
        }
        within_store_time(write_and_read_back(backend, group)).await
    };
    if probe(backend, &Subject::Writing(group), None, write).await {
        store.traffic().writes.of(&group).pass_probe(true);
    }
}

fn is_proxied(backend: &Backend, group: GroupId) -> bool {
    let mut proxied = backend.cluster.survivors.proxied_groups().into_iter();
    proxied.any(|(proxied, _)| proxied == group)
}

async fn write_and_read_back(backend: &Backend, group: GroupId) -> Result<bool, StoreError> {
    let (blob, holders) = backend.cluster.store.probe_write(group).await?;
    peers::read_back(backend, &holders, group, blob).await?;
    Ok(true)
}

/// The verdict of a probe of the store, which returns whether it had anything to test.
async fn within_store_time(probe: impl Future<Output = Result<bool, StoreError>>) -> Verdict {
    let reason = match timeout(STORE_TIMEOUT, probe).await {
        Ok(Ok(true)) => return Verdict::Passed,
        // An account that is being moved or removed says nothing about the others.
        Ok(Ok(false) | Err(StoreError::Refused(_))) => return Verdict::Inconclusive,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} seconds", STORE_TIMEOUT.as_secs()),
    };
    let part = Part::Store;
    Verdict::Failed(Fault { part, reason })
}

/// Runs a probe and records its verdict. Returns whether it has passed.
async fn probe(
    backend: &Backend,
    subject: &Subject,
    real: Option<&Outcomes>,
    work: impl Future<Output = Verdict>,
) -> bool {
    let began = Instant::now();
    let verdict = work.await;
    if let Verdict::Failed(fault) = &verdict {
        tracing::debug!(?subject, reason = fault.reason, "a probe failed");
    }

    let has_passed = verdict == Verdict::Passed;
    let had_failed = backend.goals.findings.lock().record(subject, began, verdict);
    if let Some(real) = real.filter(|_| has_passed) {
        real.pass_probe(had_failed);
    }
    has_passed
}

/// With [`SETTLE_TIME`] and the longest timeout, a failure is reported within two minutes.
const ROUND_INTERVAL: Duration = Duration::from_secs(45);
const SETTLE_TIME: Duration = Duration::from_secs(15);
/// Before a probe that has failed once is repeated.
const CONFIRM_PAUSE: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// However often a round is asked for.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const STORE_TIMEOUT: Duration = Duration::from_secs(45);
const WRITE_INTERVAL: Duration = Duration::from_secs(1800);
/// Each costs a scan by every external scanner.
const DOMAINS_PER_ROUND: usize = 8;
