//! What this node's probes have found, and which of their failures have lasted long enough to be reported.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use admin_api::status::Goal;
use core_types::{Domain, GroupId};
use tokio::time::Instant;

/// What can work or fail.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Listener(&'static Service, SocketAddr),
    /// Incoming mail for a domain.
    Domain(Domain),
    /// Reading the mailboxes of a group.
    Reading(GroupId),
    /// Storing a message in a group.
    Writing(GroupId),
    /// Only real traffic tells of this and the next two.
    Submissions,
    Logins,
    /// Opening stored messages.
    Messages,
}

/// A kind of listener for clients.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Service {
    /// Its key under `[listen]`.
    pub(super) name: &'static str,
    pub(super) goal: Goal,
    pub(super) has_implicit_tls: bool,
    /// How its first line begins, if the server speaks first.
    pub(super) greeting: Option<&'static str>,
}

/// Why something fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) part: Part,
    pub(super) reason: String,
}

/// Where a fault lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Listener,
    /// The filter or a scanner.
    Filter,
    Store,
    Logins,
    Unknown,
}

/// The result of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    Failed(Fault),
    /// There was nothing to test, or another subject's failure was in the way.
    Inconclusive,
}

#[derive(Default)]
pub(super) struct Findings {
    failing: BTreeMap<Subject, Failing>,
    /// When a probe that proves each goal last passed.
    passed: BTreeMap<Goal, Instant>,
    /// When the next round should have ended.
    round_due: Option<Instant>,
}

struct Failing {
    fault: Fault,
    /// It has failed twice, or once for a long time.
    is_confirmed: bool,
}

impl Subject {
    pub(super) const fn goal(&self) -> Goal {
        match self {
            Self::Listener(service, _) => service.goal,
            Self::Domain(_) | Self::Writing(_) => Goal::Receive,
            Self::Reading(_) | Self::Logins | Self::Messages => Goal::Read,
            Self::Submissions => Goal::Send,
        }
    }
}

impl Findings {
    /// Records the result of a probe that began at `began`. Returns whether its subject had failed before.
    pub(super) fn record(&mut self, subject: &Subject, began: Instant, verdict: Verdict) -> bool {
        let had_failed = self.failing.remove(subject).is_some();

        match verdict {
            Verdict::Inconclusive => {}
            // A greeting proves little.
            Verdict::Passed if matches!(subject, Subject::Listener(..)) => {}
            Verdict::Passed => _ = self.passed.insert(subject.goal(), Instant::now()),
            Verdict::Failed(fault) => {
                let is_confirmed = had_failed || began.elapsed() >= CONFIRMED_AFTER;
                self.failing.insert(subject.clone(), Failing { fault, is_confirmed });
            }
        }
        had_failed
    }

    /// Forgets the subjects that no longer exist.
    pub(super) fn retain(&mut self, exists: impl Fn(&Subject) -> bool) {
        self.failing.retain(|subject, _| exists(subject));
    }

    pub(super) fn is_failing(&self, subject: &Subject) -> bool {
        self.failing.contains_key(subject)
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.failing.is_empty()
    }

    pub(super) fn has_unconfirmed_faults(&self) -> bool {
        self.failing.values().any(|failing| !failing.is_confirmed)
    }

    pub(super) fn lasting_faults(&self) -> Vec<(Subject, Fault)> {
        let lasting = self.failing.iter().filter(|(_, it)| it.is_confirmed);
        lasting
            .map(|(subject, it)| (subject.clone(), it.fault.clone()))
            .collect()
    }

    pub(super) fn passed(&self, goal: Goal) -> Option<Instant> {
        self.passed.get(&goal).copied()
    }

    /// Notes that the next round begins after `pause` at the latest.
    pub(super) fn expect_round(&mut self, pause: Duration) {
        self.round_due = Some(Instant::now() + pause);
    }

    /// How late the next round is, if that is more than any round takes.
    pub(super) fn overdue(&self) -> Option<Duration> {
        self.round_due
            .map(|due| due.elapsed())
            .filter(|time| *time > OVERDUE_AFTER)
    }
}

/// A probe that has hung for this long need not be repeated before it is reported.
const CONFIRMED_AFTER: Duration = Duration::from_secs(30);
const OVERDUE_AFTER: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn domain() -> Subject {
        Subject::Domain(Domain::parse("a.example").unwrap())
    }

    fn failed(part: Part) -> Verdict {
        let reason = "no".to_owned();
        Verdict::Failed(Fault { part, reason })
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_reported_when_it_repeats_or_has_hung() {
        let mut findings = Findings::default();
        findings.record(&domain(), Instant::now(), failed(Part::Store));
        assert!(findings.lasting_faults().is_empty());
        findings.record(&domain(), Instant::now(), failed(Part::Store));
        assert_eq!(findings.lasting_faults().len(), 1);

        assert!(findings.record(&domain(), Instant::now(), Verdict::Passed));
        assert!(findings.lasting_faults().is_empty());

        let began = Instant::now();
        advance(CONFIRMED_AFTER).await;
        findings.record(&domain(), began, failed(Part::Unknown));
        assert_eq!(findings.lasting_faults().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_prober_that_stops_is_noticed() {
        let mut findings = Findings::default();
        findings.expect_round(Duration::from_secs(40));
        advance(Duration::from_secs(160)).await;
        assert_eq!(findings.overdue(), None);
        advance(Duration::from_secs(1)).await;
        assert!(findings.overdue().is_some());
    }
}
