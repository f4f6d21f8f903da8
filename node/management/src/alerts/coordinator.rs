//! The loop that polls all nodes and sends what is due. A node runs it unless a node with a lower id does.
//!
//! Each side of a partition therefore has a coordinator. A new one sends nothing in its first rounds, in which its
//! predecessor finishes and their ledgers are merged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_api::{Check, HealthCode};
use cluster::Cluster;
use core_types::NodeId;
use futures_util::future::join_all;
use tokio::task::JoinSet;
use tokio::time::Instant;
use transport::Rpc as _;

use super::detector::{Detector, FIRE_ROUNDS};
use super::ledger::Alert;
use super::metered::{MeteredReports, POLL_ROUNDS};
use super::protocol::{Request, Response};
use super::settings::{HEARTBEAT, Settings};
use super::{Alerts, ROUND_INTERVAL};

pub(super) struct Coordinator {
    alerts: Arc<Alerts>,
    cluster: Arc<Cluster>,
    detector: Detector,
    metered: MeteredReports,
    /// Rounds since this node became the coordinator.
    rounds: u32,
    /// The nodes that answered the last poll.
    nodes: Vec<NodeId>,
    schedules: BTreeMap<String, Schedule>,
    attempts: JoinSet<Attempt>,
}

/// When a destination is tried next. It has at most one attempt at a time.
#[derive(Default)]
struct Schedule {
    is_busy: bool,
    pause_rounds: u32,
    /// Consecutive failures.
    failures: u32,
    error: Option<String>,
    /// Selects the sending node. It advances after a failure, since another node may have disk space or a route.
    turn: usize,
}

struct Attempt {
    destination: String,
    alerts: Vec<Alert>,
    error: Option<String>,
}

impl Coordinator {
    pub(super) fn new(alerts: Arc<Alerts>, cluster: Arc<Cluster>) -> Self {
        Self {
            alerts,
            cluster,
            detector: Detector::default(),
            metered: MeteredReports::default(),
            rounds: 0,
            nodes: Vec::new(),
            schedules: BTreeMap::new(),
            attempts: JoinSet::new(),
        }
    }

    pub(super) async fn run(mut self) {
        let worker = self.cluster.workers.register("alerts");
        loop {
            let (waiting, tick) = (Instant::now(), worker.tick(ROUND_INTERVAL));
            tokio::pin!(tick);
            loop {
                tokio::select! {
                    biased;
                    () = &mut tick => break,
                    Some(Ok(attempt)) = self.attempts.join_next() => self.finish(attempt).await,
                }
            }
            let (run, settings) = (worker.start(), self.alerts.settings());
            let is_outranked = self.alerts.outranked.lock().is_some_and(|(by, at)| {
                let skipped_rounds = if self.cluster.transport.is_metered(by) {
                    POLL_ROUNDS
                } else {
                    0
                };
                at.elapsed() < TAKEOVER_AFTER + ROUND_INTERVAL * skipped_rounds
            });
            if settings.destinations.is_empty() {
                self.alerts.failing.lock().clear();
            }
            // Another node has taken over from a process that was suspended.
            if settings.destinations.is_empty() || is_outranked || waiting.elapsed() > TAKEOVER_AFTER {
                (self.rounds, self.detector) = (0, Detector::default());
                self.metered = MeteredReports::default();
                self.schedules.retain(|_, schedule| schedule.is_busy);
                continue;
            }
            self.round(&settings).await;
            for (destination, schedule) in &self.schedules {
                if let Some(error) = &schedule.error {
                    run.fail(&format!("{destination}: {error}"));
                }
            }
        }
    }

    async fn round(&mut self, settings: &Settings) {
        self.schedules
            .retain(|name, _| settings.destinations.contains_key(name));
        let (digest, failing) = (self.alerts.ledger.borrow().digest(), self.checks());
        let mut reports = self.metered.start_round(|node| self.cluster.transport.is_metered(node));
        let (skipped, members): (Vec<NodeId>, Vec<NodeId>) =
            settings.members.iter().partition(|node| reports.contains_key(node));
        let responses = self.ask_all(&members, Request::Poll { digest, failing }).await;
        let (now, mut differs) = (self.cluster.clock.now().0, false);
        self.nodes = skipped;
        for (node, response) in members.into_iter().zip(responses) {
            let Some(response) = response else { continue };
            self.nodes.push(node);
            if let Some(checks) = response.checks {
                self.metered.record(node, &checks);
                reports.insert(node, checks);
            }
            if let Some(other) = response.ledger {
                self.alerts.update(|ledger| ledger.merge(other, now));
                differs = true;
            }
        }
        self.nodes.sort_unstable();
        self.alerts
            .update(|ledger| self.detector.observe(ledger, &reports, settings, now));
        differs |= self.alerts.ledger.borrow().digest() != digest;
        if differs {
            self.replicate().await;
        }
        self.rounds = self.rounds.saturating_add(1);
        for destination in settings.destinations.keys() {
            if self.rounds >= FIRE_ROUNDS || destination == HEARTBEAT {
                self.start_attempt(destination.clone(), now);
            }
        }
    }

    fn start_attempt(&mut self, destination: String, now: u64) {
        let schedule = self.schedules.entry(destination.clone()).or_default();
        schedule.pause_rounds = schedule.pause_rounds.saturating_sub(1);
        let mut alerts = self.alerts.ledger.borrow().pending(&destination, now);
        alerts.retain(|alert| !alert.is_open() || self.detector.is_present(&alert.key));
        if schedule.is_busy || schedule.pause_rounds > 0 || (alerts.is_empty() && destination != HEARTBEAT) {
            return;
        }
        let Some(node) = self.nodes.get(schedule.turn % self.nodes.len().max(1)).copied() else {
            return;
        };
        schedule.is_busy = true;
        let limit = ATTEMPT_TIMEOUT * (1 << schedule.failures.min(4));
        let (service, cluster) = (Arc::clone(&self.alerts), Arc::clone(&self.cluster));
        self.attempts.spawn(async move {
            let request = Request::Send {
                destination: destination.clone(),
                alerts: alerts.clone(),
                limit,
            };
            let error = match service.ask(&cluster, node, request).await {
                Some(response) => response.error,
                None => Some(format!("node {node}, which was to send it, did not answer")),
            };
            Attempt {
                destination,
                alerts,
                error,
            }
        });
    }

    async fn finish(&mut self, attempt: Attempt) {
        let Attempt {
            destination,
            alerts,
            error,
        } = attempt;
        let schedule = self.schedules.entry(destination.clone()).or_default();
        (schedule.is_busy, schedule.error) = (false, error);
        if let Some(error) = &schedule.error {
            tracing::warn!(destination, error, "cannot send an alert");
            schedule.pause_rounds = 2u32.saturating_pow(schedule.failures).min(PAUSE_ROUNDS_MAX);
            schedule.failures += 1;
            schedule.turn += 1;
        } else {
            schedule.failures = 0;
        }
        if destination == HEARTBEAT {
            schedule.pause_rounds = if schedule.failures == 1 { 1 } else { HEARTBEAT_ROUNDS };
        } else if schedule.failures == 0 {
            for alert in &alerts {
                tracing::info!(destination, problem = alert.key, state = ?alert.event.state, "alert sent");
            }
            self.alerts
                .update(|ledger| ledger.mark_delivered(&destination, &alerts));
            self.replicate().await;
        }
    }

    async fn replicate(&self) {
        let ledger = self.alerts.ledger.borrow().clone();
        self.ask_all(&self.nodes, Request::Merge(ledger)).await;
    }

    async fn ask_all(&self, nodes: &[NodeId], request: Request) -> Vec<Option<Response>> {
        join_all(
            nodes
                .iter()
                .map(|node| self.alerts.ask(&self.cluster, *node, request.clone())),
        )
        .await
    }

    /// The destinations that keep failing. An open alert about one stays until an attempt there succeeds.
    fn checks(&self) -> Vec<Check> {
        let ledger = self.alerts.ledger.borrow();
        let settings = self.alerts.settings();
        let check = |name: &String| {
            let schedule = self.schedules.get(name);
            let error = schedule.and_then(|schedule| schedule.error.as_deref());
            let message = format!("cannot send to {name}: {}.", error.unwrap_or("a retry is pending"));
            let check = HealthCode::AlertsFailing.check(message).about(name.as_str());
            let open = ledger.alerts.get(&check.key()).filter(|alert| alert.is_open());
            let lasts = open.is_some_and(|alert| error.is_some() || alert.delivered.get(name) == Some(&false));
            (lasts || schedule.is_some_and(|schedule| schedule.failures >= FAILURES_REPORTED)).then_some(check)
        };
        settings.destinations.keys().filter_map(check).collect()
    }
}

/// A coordinator that misses two rounds is replaced.
const TAKEOVER_AFTER: Duration = Duration::from_secs(22);
/// It doubles with each failure, to the ten minutes that a mail server may take (RFC 5321 4.5.3.2.6).
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(40);
/// The longest pause between two attempts: five minutes.
const PAUSE_ROUNDS_MAX: u32 = 30;
/// A minute.
const HEARTBEAT_ROUNDS: u32 = 6;
/// Reached after about ten minutes, which is longer than the usual greylisting.
const FAILURES_REPORTED: u32 = 7;
