//! Judges the users' goals by outcomes: those of real traffic, and where there is too little, those of probes.
//!
//! The other health checks look for known causes. These do not need to know the cause, and only name it if one of
//! those has found it. Nothing here needs a quorum or a writable disk, so all evidence is in memory.

mod client;
mod findings;
mod outbound;
mod peers;
mod prober;
mod wording;

use std::sync::Arc;
use std::time::Duration;

use admin_api::status::{Goal, GoalState, Goals};
use admin_api::{Check, HealthCode, Status};
use core_types::UnixMillis;
use core_types::limits::BLOB_COPIES;
use parking_lot::Mutex;
use queue::Routes;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use transport::Protocol as _;

use self::findings::{Fault, Findings, Part, Subject};
use self::outbound::Outbound;
pub(crate) use self::peers::reported_checks;
use crate::Backend;
use crate::health::losses::TierLosses;

/// One node's evidence about the goals.
#[derive(Default)]
pub struct Monitor {
    findings: Mutex<Findings>,
    outbound: Mutex<Outbound>,
    /// When another server last accepted mail from this site, by the clock that dates the queue's entries.
    accepted: Mutex<Option<UnixMillis>>,
    /// This node's checks for other nodes, and when they were made.
    latest: Mutex<Option<(Instant, Vec<Check>)>>,
    tier_losses: TierLosses,
    /// Asks for a round of probes.
    recheck: Notify,
    /// Whether a round of probes is running.
    is_probing: watch::Sender<bool>,
}

impl Monitor {
    /// Answers the other nodes. The node need not serve yet.
    pub fn register(backend: &Arc<Backend>) {
        let service = Arc::new(peers::GoalsService(Arc::downgrade(backend)));
        backend
            .cluster
            .transport
            .register(peers::GoalsProtocol::SERVICE, service);
    }

    /// Starts the probes and follows outbound mail. The listeners must be open.
    pub fn start(backend: &Arc<Backend>, tasks: &mut JoinSet<()>) {
        backend.goals.findings.lock().expect_round(Duration::ZERO);
        tasks.spawn(prober::run(Arc::clone(backend)));
        tasks.spawn(peers::share_departures(Arc::clone(backend)));
        if backend.tier.get().is_some() {
            let backend = Arc::clone(backend);
            tasks.spawn(async move { backend.goals.tier_losses.follow(&backend.cluster).await });
        }
    }

    /// Repeats the probes that have failed, so that a status does not report what is over.
    pub(crate) async fn refresh(&self) {
        let mut is_probing = self.is_probing.subscribe();
        if *is_probing.borrow_and_update() || !self.findings.lock().has_faults() {
            return;
        }

        self.recheck.notify_one();
        let round = async {
            let _ = is_probing.changed().await;
            let _ = is_probing.wait_for(|is_probing| !is_probing).await;
        };
        let _ = timeout(REFRESH_TIMEOUT, round).await;
    }

    /// How long ago another server last accepted mail from this site.
    pub(crate) fn since_accepted(&self, now: UnixMillis) -> Option<Duration> {
        let accepted = (*self.accepted.lock())?;
        Some(Duration::from_millis(now.0.saturating_sub(accepted.0)))
    }

    /// Adds the goals and their checks to a status that has all other checks.
    pub(crate) fn assess(&self, backend: &Backend, routes: &Routes, status: &mut Status) {
        self.tier_losses.name_in(&mut status.checks);

        let mut faults = self.findings.lock().lasting_faults();
        add_real_faults(backend, status, &mut faults);
        let checks = wording::checks(&faults, status);
        status.checks.extend(checks);

        let mut outbound = self.outbound.lock();
        outbound.follow_routes(routes);
        outbound.add_checks(status);
        drop(outbound);

        if let Some(time) = self.findings.lock().overdue() {
            let minutes = time.as_secs() / 60;
            let message = format!("this node's test of its mail service is {minutes} minutes late.");
            status.checks.push(HealthCode::GoalUnknown.check(message));
        }

        status.goals = Some(self.evidence(backend, status));
        status.diagnose();
        *self.latest.lock() = Some((Instant::now(), status.checks.clone()));
    }

    /// The goals for which there is recent evidence. [`Status::diagnose`] marks those that fail.
    fn evidence(&self, backend: &Backend, status: &Status) -> Goals {
        let traffic = backend.cluster.store.traffic();
        let is_recent = |time: Option<Instant>| time.is_some_and(|time| time.elapsed() <= EVIDENCE_AGE_MAX);
        let has_passed = |goal| is_recent(self.findings.lock().passed(goal));

        let arrived = traffic.arrivals.all().values().filter_map(|it| it.last_success()).max();
        let since_accepted = self.since_accepted(backend.cluster.clock.now());
        let has_sent = since_accepted.is_some_and(|time| time <= SEND_EVIDENCE_AGE_MAX);
        let backup = status.backup.as_ref();
        let is_verified = backup.is_some_and(|backup| backup.last.is_some() && backup.verified.is_some());
        let has_copies = status
            .copies()
            .is_some_and(|copies| copies >= BLOB_COPIES.min(status.nodes.len()));

        Goals {
            receive: GoalState::from_evidence(is_recent(arrived) || has_passed(Goal::Receive)),
            read: GoalState::from_evidence(is_recent(traffic.reads.last_success()) || has_passed(Goal::Read)),
            send: GoalState::from_evidence(has_sent),
            copies: GoalState::from_evidence(has_copies && status.severity(HealthCode::ScrubOverdue).is_none()),
            restore: GoalState::from_evidence(is_verified && status.severity(HealthCode::BackupUnverified).is_none()),
        }
    }
}

/// Adds what keeps failing for real clients, unless a probe has found it too.
fn add_real_faults(backend: &Backend, status: &Status, faults: &mut Vec<(Subject, Fault)>) {
    let store = &backend.cluster.store;
    let traffic = store.traffic();

    let mut real = Vec::new();
    for (domain, outcomes) in traffic.arrivals.all() {
        real.push((Subject::Domain(domain), Part::Unknown, outcomes.lasting_failure()));
    }
    real.push((
        Subject::Submissions,
        Part::Unknown,
        traffic.submissions.lasting_failure(),
    ));
    real.push((Subject::Messages, Part::Store, traffic.reads.lasting_failure()));
    // Without a quorum a wrong password cannot be confirmed, and looks like a failure.
    if !status.is_directory_stopped() {
        let logins = store.directory().login_outcomes();
        real.push((Subject::Logins, Part::Logins, logins.lasting_failure()));
    }

    for (subject, part, reason) in real {
        if let Some(reason) = reason.filter(|_| faults.iter().all(|(known, _)| *known != subject)) {
            faults.push((subject, Fault { part, reason }));
        }
    }
}

/// How long a status waits for the repetition of failed probes.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// Evidence of receiving and reading counts for this long. Probes renew it well before.
const EVIDENCE_AGE_MAX: Duration = Duration::from_secs(180);
/// No probe leaves the cluster, and an office sends nothing at night.
const SEND_EVIDENCE_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
