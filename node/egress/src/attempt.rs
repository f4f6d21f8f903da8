//! One delivery attempt, over one exit after another until each recipient has an answer that no other exit would change.

use std::time::Duration;

use core_types::limits::EXITS_PER_ATTEMPT_MAX;
use outbound::Interruption;
use relay::{Fate, NO_CONNECTION, NO_EXIT, Outcome, Relay, Route, Status, Task};
use tokio::time::timeout;

use crate::selection::{self, Candidate, Distance};
use crate::{Egress, exits};

pub(super) async fn run(egress: &Egress, task: Task<'_>) -> Vec<Outcome> {
    let has_fallback = *task.route == Route::Mx && exits::has_fallback(egress).await;
    if has_fallback && egress.port_25.is_blocked(egress.cluster.uplinks.epoch()) {
        return not_tried(&task, NO_EXIT.to_owned());
    }
    let mut attempt = Attempt {
        has_fallback,
        egress,
        task,
        recipients: Recipients::new(task.envelope.recipients.len()),
        tried: Vec::new(),
        stalled: Vec::new(),
        unconnected: Vec::new(),
        refusals: Vec::new(),
        failures: 0,
        interruptions: 0,
        was_reset: false,
        is_degraded: false,
    };
    let mut reason = NO_EXIT.to_owned();
    while !attempt.recipients.open().is_empty() {
        match attempt.next().await {
            Ok(Some(candidate)) => attempt.send_by(candidate).await,
            Ok(None) => break,
            Err(error) => {
                reason = error.to_string();
                break;
            }
        }
    }
    let outcomes = attempt.recipients.finish(attempt.is_degraded, &deferral(reason));
    if has_fallback {
        egress
            .port_25
            .note(egress.cluster.uplinks.epoch(), task.destination, &outcomes);
    }
    // What every exit hears is more likely about the message, and its sender gets a bounce.
    if has_fallback || outcomes.iter().any(|outcome| outcome.fate != Fate::Never) {
        for (candidate, refusal) in &attempt.refusals {
            egress.refusals.note(candidate, refusal);
        }
    }
    outcomes
}

struct Attempt<'a> {
    egress: &'a Egress,
    task: Task<'a>,
    has_fallback: bool,
    recipients: Recipients,
    tried: Vec<Candidate>,
    /// Those whose connection stalled or broke. They get another try after the others, since the uplink layer then
    /// chooses another line, smaller packets or more patience.
    stalled: Vec<Candidate>,
    /// Those that got no connection although their lines work.
    unconnected: Vec<Candidate>,
    refusals: Vec<(Candidate, Outcome)>,
    /// Tries that count towards [`EXITS_PER_ATTEMPT_MAX`].
    failures: usize,
    /// Tries during which an uplink failed or returned. They may be repeated.
    interruptions: usize,
    /// A transfer has been reset.
    was_reset: bool,
    /// An exit that normally carries such mail is out of service.
    is_degraded: bool,
}

impl Attempt<'_> {
    /// The choice is made anew each time, since the last try may have shown that lines are down.
    async fn next(&mut self) -> Result<Option<Candidate>, directory::LookupError> {
        let mut all = exits::for_route(self.egress, self.task.route).await?;
        let is_missed = |one: &Candidate| !one.is_available() && !one.exit.is_metered && one.exit.trouble.is_none();
        self.is_degraded = all.iter().any(is_missed);
        if self.refusals.is_empty() {
            // The layer has tried these lines already.
            all.retain(|one| one.distance != Distance::Line);
        }
        let is_poor = |one: &Candidate| one.is_down || (one.distance == Distance::Any && one.exit.is_metered);
        if self.has_fallback {
            all.retain(|one| !is_poor(one) && !self.unconnected.iter().any(|other| other.has_address_of(one)));
        }
        if self.failures > 0 {
            all.retain(|one| !one.is_down);
        }
        let mut left = selection::ranked(all);
        left.retain(|one| !self.tried.iter().any(|tried| tried.is(one)));
        left.retain(|one| !self.refusals.iter().any(|(refused, _)| refused.has_address_of(one)));
        let has_stalled = |one: &Candidate| {
            self.stalled
                .iter()
                .any(|other| other.is(one) || other.has_address_of(one))
        };
        if left
            .iter()
            .any(|one| one.is_available() && !one.exit.is_metered && !has_stalled(one))
        {
            left.retain(|one| !has_stalled(one));
        }
        left.sort_by_key(|one| (!one.is_available(), has_stalled(one)));
        Ok(selection::choose(
            left,
            self.failures,
            self.egress.cluster.entropy.as_ref(),
        ))
    }

    async fn send_by(&mut self, candidate: Candidate) {
        let (egress, open) = (self.egress, self.recipients.open());
        let (epoch, envelope) = (egress.cluster.uplinks.epoch(), &self.task.envelope.only(&open));
        let task = Task {
            envelope,
            has_further_try: self.failures + 1 < EXITS_PER_ATTEMPT_MAX,
            ..self.task
        };
        let mut outcomes = transmit(egress, &candidate, task).await;
        let may_be_line = outcomes
            .iter()
            .any(|outcome| outcome.is_path_failure() || is_unanswered(outcome));
        let has_changed = may_be_line && egress.cluster.uplinks.epoch() != epoch;
        let is_down = may_be_line && exits::is_down(egress, &candidate).await;
        let interruption = outcomes.iter().find_map(Outcome::interruption);
        let has_stalled = matches!(interruption, Some(Interruption::Stalled | Interruption::Broke));
        // A server that resets every transfer of this message must not hold up its domain, and may keep each copy.
        let may_repeat_reset = task.has_further_try && !self.was_reset;
        let is_line = interruption.is_some_and(|how| how != Interruption::Broke || may_repeat_reset);
        self.was_reset |= interruption == Some(Interruption::Broke);
        for outcome in &mut outcomes {
            if is_unanswered(outcome) && (has_changed || is_down || is_line) {
                // It would be sent again in any case, also if the server has it and only its reply is lost.
                outcome.reply = format!("{NO_CONNECTION}: {:.900}", outcome.reply);
                (outcome.status, outcome.is_unreached) = (Status(4, 4, 1), true);
            }
            let uplinks = &egress.cluster.uplinks;
            let may_be_spare = self.is_degraded || uplinks.epoch() != epoch || uplinks.all().len() > 1;
            outcome.is_address_refusal |= may_be_spare && may_deny_relay(self.task.route, outcome);
        }
        egress.blocked.note(&candidate, &outcomes, &self.unconnected);
        if let Some(refusal) = outcomes.iter().find(|outcome| outcome.is_address_refusal) {
            self.refusals.push((candidate.clone(), refusal.clone()));
        }
        let is_interrupted = has_changed || (is_down && !candidate.is_down);
        if has_stalled && !is_down {
            self.failures += 1;
            self.stalled.push(candidate);
        } else if is_interrupted && self.interruptions < INTERRUPTIONS_MAX {
            self.interruptions += 1;
        } else {
            if selection::is_unconnected(&outcomes) && !is_down && *self.task.route == Route::Mx {
                self.unconnected.push(candidate.clone());
            }
            self.failures += 1;
            self.tried.push(candidate);
        }
        debug_assert!(self.failures <= EXITS_PER_ATTEMPT_MAX);
        self.recipients.record(&open, outcomes);
    }
}

async fn transmit(egress: &Egress, candidate: &Candidate, task: Task<'_>) -> Vec<Outcome> {
    let _turn = match candidate.distance {
        Distance::Site | Distance::Far => match timeout(TURN_TIMEOUT, egress.turns.acquire()).await {
            Ok(turn) => turn.ok(),
            Err(_) => return not_tried(&task, "too much mail leaves through other nodes just now".to_owned()),
        },
        _ => None,
    };
    match exits::client(egress, candidate) {
        Some(client) => client.hand_over(task).await,
        None => not_tried(&task, NO_EXIT.to_owned()),
    }
}

/// Whether a connection, a handshake or a policy lookup failed without a reply.
fn is_unanswered(outcome: &Outcome) -> bool {
    outcome.fate == Fate::Later
        && matches!(outcome.status, Status(4, 4, 2) | Status(4, 7, 5))
        && !outcome.reply.starts_with(|c: char| c.is_ascii_digit())
}

/// A smart host without a login relays for known addresses only, and its refusal need not say so.
fn may_deny_relay(route: &Route, outcome: &Outcome) -> bool {
    matches!(route, Route::SmartHost(host) if host.login.is_none())
        && outcome.fate == Fate::Never
        && (matches!(outcome.status, Status(5, 7, 0 | 1 | 64)) || outcome.reply.to_ascii_lowercase().contains("relay"))
}

pub(super) fn not_tried(task: &Task<'_>, reply: String) -> Vec<Outcome> {
    vec![deferral(reply); task.envelope.recipients.len()]
}

pub(super) const fn deferral(reply: String) -> Outcome {
    Outcome {
        fate: Fate::Later,
        status: Status(4, 4, 4),
        reply,
        remote: None,
        used_tls: None,
        tls_problem: None,
        // It says nothing of the domain.
        is_unreached: false,
        is_busy: false,
        is_rcpt_refusal: false,
        is_address_refusal: false,
    }
}

/// What the exits have found out about each recipient.
struct Recipients(Vec<Findings>);

#[derive(Clone, Default)]
struct Findings {
    answer: Option<Outcome>,
    address_refusal: Option<Outcome>,
    path_failure: Option<Outcome>,
    /// A better exit than the one that was refused got no connection.
    was_unconnected: bool,
}

impl Recipients {
    fn new(count: usize) -> Self {
        Self(vec![Findings::default(); count])
    }

    fn open(&self) -> Vec<usize> {
        let open = self
            .0
            .iter()
            .enumerate()
            .filter(|(_, findings)| findings.answer.is_none());
        open.map(|(position, _)| position).collect()
    }

    fn record(&mut self, positions: &[usize], outcomes: Vec<Outcome>) {
        debug_assert_eq!(positions.len(), outcomes.len());
        for (position, outcome) in positions.iter().zip(outcomes) {
            let Some(findings) = self.0.get_mut(*position) else {
                continue;
            };
            debug_assert!(
                findings.answer.is_none(),
                "a recipient with an answer is not tried again"
            );
            findings.was_unconnected |= findings.address_refusal.is_none() && outcome.status == Status(4, 4, 1);
            let slot = if outcome.is_address_refusal {
                &mut findings.address_refusal
            } else if outcome.is_path_failure() {
                &mut findings.path_failure
            } else {
                &mut findings.answer
            };
            slot.get_or_insert(outcome);
        }
    }

    /// A refusal of our address is not final while an exit `is_missing` that the server may accept.
    fn finish(self, is_missing: bool, untried: &Outcome) -> Vec<Outcome> {
        let soften = |refusal: Outcome, was_unconnected: bool| match is_missing || was_unconnected {
            false => refusal,
            true => Outcome {
                fate: Fate::Later,
                status: Status(4, refusal.status.1, refusal.status.2),
                reply: format!("{:.900} ({NO_CONNECTION} over another uplink)", refusal.reply),
                is_rcpt_refusal: false,
                ..refusal
            },
        };
        let outcome = |findings: Findings| {
            let refusal = findings
                .address_refusal
                .map(|refusal| soften(refusal, findings.was_unconnected));
            let known = findings.answer.or(refusal);
            known.or(findings.path_failure).unwrap_or_else(|| untried.clone())
        };
        self.0.into_iter().map(outcome).collect()
    }
}

/// How long an attempt waits for others that leave through other nodes. It needs the rest of its time itself.
const TURN_TIMEOUT: Duration = Duration::from_secs(300);
/// Enough for two lines of two gateways to fail one after another.
const INTERRUPTIONS_MAX: usize = 5;

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(fate: Fate, is_address_refusal: bool) -> Outcome {
        Outcome {
            fate,
            is_address_refusal,
            ..deferral(String::new())
        }
    }

    #[test]
    fn only_recipients_whose_server_refused_our_address_take_the_next_exit() {
        let (sent, mut recipients) = (Fate::Sent { reports: false }, Recipients::new(4));
        let first = [
            (sent, false),
            (Fate::Never, true),
            (Fate::Never, false),
            (Fate::Later, false),
        ];
        recipients.record(
            &[0, 1, 2, 3],
            first.map(|(fate, is_ours)| outcome(fate, is_ours)).into(),
        );
        assert_eq!(recipients.open(), [1]);
        recipients.record(&[1], vec![outcome(sent, false)]);
        let fates = recipients
            .finish(true, &deferral(String::new()))
            .into_iter()
            .map(|one| one.fate);
        assert_eq!(Vec::from_iter(fates), [sent, sent, Fate::Never, Fate::Later]);
    }

    #[test]
    fn a_refusal_is_not_final_after_a_better_exit_got_no_connection() {
        let unconnected = Outcome {
            status: Status(4, 4, 1),
            is_unreached: true,
            ..deferral(String::new())
        };
        let refused = outcome(Fate::Never, true);
        for (tries, fate) in [
            ([&unconnected, &refused], Fate::Later),
            ([&refused, &unconnected], Fate::Never),
        ] {
            let mut recipients = Recipients::new(1);
            for tried in tries {
                recipients.record(&[0], vec![tried.clone()]);
            }
            assert_eq!(recipients.finish(false, &unconnected)[0].fate, fate);
        }
    }

    #[test]
    fn a_refusal_on_the_spare_line_waits_for_the_main_one() {
        for (is_missing, fate) in [(false, Fate::Never), (true, Fate::Later)] {
            let mut recipients = Recipients::new(1);
            recipients.record(&[0], vec![outcome(Fate::Never, true)]);
            let outcome = recipients.finish(is_missing, &deferral(String::new())).remove(0);
            assert_eq!(
                (outcome.fate, relay::is_connection_failure(&outcome.reply)),
                (fate, is_missing)
            );
        }
    }
}
