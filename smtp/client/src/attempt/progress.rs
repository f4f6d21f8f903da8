//! What is known of each recipient, and what the next word about one changes.

use smtp_proto::client::{Stage, Verdict};
use smtp_proto::{Enhanced, Reply};

use super::family::Family;
use crate::{Fate, Outcome, Status};

/// Temporary refusals of a recipient or its message by one host, after which the host's other addresses are skipped.
const HOST_DEFERRALS_MAX: u8 = 2;
/// The same by all hosts, after which the recipient is deferred. Each may cost a transfer of the message. It is Postfix's
/// `smtp_mx_session_limit` for each address family, so that a dual-stack host leaves sessions for the next one.
const DEFERRALS_MAX: u8 = 4;

/// What is known of each recipient.
pub(crate) struct Progress {
    recipients: Vec<State>,
    /// A server was reached, whatever it said.
    is_reached: bool,
    /// Of the address whose turn it is.
    family: Option<Family>,
}

enum State {
    Open(Box<Lacks>),
    Decided(Outcome),
}

/// Why nothing is decided.
#[derive(Default)]
struct Lacks {
    /// Of the servers that had their turn.
    before: Option<Outcome>,
    /// Of the one whose turn it is, by whichever of its addresses.
    here: Option<Outcome>,
    /// Temporary refusals after MAIL, by all servers and by the one whose turn it is.
    deferrals: u8,
    host_deferrals: u8,
    /// A permanent refusal of our address in one family, which is not used again.
    blocked: Option<(Family, Outcome)>,
    /// Why each family may succeed in a later attempt.
    ipv4_deferral: Option<Outcome>,
    ipv6_deferral: Option<Outcome>,
}

/// The server that gives a verdict.
pub(super) struct Speaker<'a> {
    pub(super) remote: &'a str,
    pub(super) used_tls: bool,
    pub(super) tls_problem: Option<&'a str>,
    /// It takes care of reports.
    pub(super) reports: bool,
    /// It offers TLS, which did not come about.
    pub(super) lacks_tls: bool,
    /// The route has a login, and the server does not offer AUTH.
    pub(super) lacks_login: bool,
    /// We send over both address families.
    pub(super) is_dual_stack: bool,
    /// How the connection has failed, if it has.
    pub(super) failure: Option<&'a str>,
}

impl Speaker<'_> {
    /// Whether a refusal may be for want of a login. The route is then at fault, and not the message.
    fn may_want_login(&self, stage: Stage, reply: &Reply) -> bool {
        self.lacks_login && stage != Stage::EndOfData && !matches!(reply.enhanced, Some(Enhanced(_, 1 | 2, _)))
    }

    /// Whether a refusal may be for want of TLS, which may come about next time, or at the next server.
    fn may_want_tls(&self, stage: Stage, reply: &Reply) -> bool {
        // RFC 3207 4.
        if stage == Stage::Mail && reply.code == 530 {
            return true;
        }
        if !self.lacks_tls || !reply.is_permanent() {
            return false;
        }
        let says = |word: &str| reply.text.to_ascii_lowercase().contains(word);
        match reply.enhanced {
            Some(Enhanced(_, 7, 10)) => true,
            // An address, or a mailbox.
            Some(Enhanced(_, 1 | 2, _)) => false,
            _ if says("tls") || says("encrypt") => true,
            // The whole message would go to all of the domain's servers, again and again, for days.
            _ if stage == Stage::EndOfData => false,
            None if stage == Stage::Rcpt => !matches!(reply.code, 550 | 551 | 553),
            // Many do not say what they want.
            _ => true,
        }
    }
}

impl Progress {
    /// Nothing, of so many.
    pub(crate) fn new(recipients: usize) -> Self {
        Self {
            recipients: (0..recipients).map(|_| State::Open(Box::default())).collect(),
            is_reached: false,
            family: None,
        }
    }

    /// What is said from now on is another server's.
    pub(super) fn next_server(&mut self) {
        self.family = None;
        for state in &mut self.recipients {
            if let State::Open(lacks) = state {
                lacks.end_turn();
            }
        }
    }

    /// What is said from now on concerns an address of this family.
    pub(super) fn next_address(&mut self, family: Family) {
        self.family = Some(family);
    }

    /// Whether a server has taken the message for any recipient.
    pub(super) fn has_sent(&self) -> bool {
        self.recipients.iter().any(|state| {
            matches!(
                state,
                State::Decided(Outcome {
                    fate: Fate::Sent { .. },
                    ..
                })
            )
        })
    }

    /// The undecided recipients for whom the current server or address may be tried.
    pub(super) fn open(&self) -> Vec<usize> {
        let states = self.recipients.iter().enumerate();
        let open = states.filter(|(_, state)| matches!(state, State::Open(lacks) if lacks.may_try(self.family)));
        open.map(|(index, _)| index).collect()
    }

    /// Writes down what a server's verdict means; gives back who is to be asked again.
    pub(super) fn judge(&mut self, index: usize, verdict: Verdict, speaker: &Speaker<'_>) -> Option<usize> {
        let said = |outcome: Outcome| Outcome {
            used_tls: Some(speaker.used_tls),
            tls_problem: speaker.tls_problem.map(str::to_owned),
            ..outcome.from(speaker.remote)
        };
        let outcome = match verdict {
            Verdict::Unsettled => return Some(index),
            Verdict::Accepted(reply) => Outcome::of_reply(
                Fate::Sent {
                    reports: speaker.reports,
                },
                &reply,
            ),
            // What a server says of itself may not hold for the next one.
            Verdict::Refused(Stage::Mail, reply) if !reply.is_permanent() => {
                self.fail(index, &said(Outcome::not_now(&reply)));
                return None;
            }
            Verdict::Refused(stage, reply)
                if speaker.may_want_tls(stage, &reply) || speaker.may_want_login(stage, &reply) =>
            {
                self.fail(index, &said(Outcome::of_reply(Fate::Later, &reply)));
                return None;
            }
            Verdict::Refused(_, reply) if !reply.is_permanent() => {
                self.defer(index, &said(Outcome::refused(&reply)));
                return None;
            }
            Verdict::Refused(stage, reply) => {
                let family = self.family.filter(|family| family.is_refused_by(stage, &reply));
                let refusal = Outcome {
                    is_address_refusal: family.is_some(),
                    ..Outcome::refused(&reply)
                };
                if let Some(family) = family.filter(|_| speaker.is_dual_stack) {
                    self.block(index, family, said(refusal));
                    return None;
                }
                Outcome {
                    is_rcpt_refusal: stage == Stage::Rcpt,
                    ..refusal
                }
            }
            Verdict::Unfit(obstacle) => {
                let outcome = match speaker.lacks_tls {
                    true => Outcome::unfit_in_clear(obstacle),
                    false => Outcome::unfit(obstacle),
                };
                self.fail(index, &said(outcome));
                return None;
            }
            Verdict::Unknown => {
                let cause = speaker.failure.map(|text| format!(" ({text})")).unwrap_or_default();
                let text =
                    "the message was sent, but the server did not confirm it: it is sent again, and may arrive twice";
                Outcome::later(Status(4, 4, 2), format!("{text}{cause}"))
            }
        };
        self.decide(index, said(outcome));
        None
    }

    pub(super) fn decide(&mut self, index: usize, outcome: Outcome) {
        self.is_reached |= is_reached(&outcome);
        if let Some(state) = self.recipients.get_mut(index) {
            *state = State::Decided(outcome);
        }
    }

    /// Counts a temporary refusal after MAIL.
    fn defer(&mut self, index: usize, outcome: &Outcome) {
        self.fail(index, outcome);
        if let Some(State::Open(lacks)) = self.recipients.get_mut(index) {
            lacks.deferrals += 1;
            lacks.host_deferrals += 1;
        }
    }

    /// Leaves a recipient to the other family, unless that was refused too.
    fn block(&mut self, index: usize, family: Family, outcome: Outcome) {
        self.is_reached = true;
        match self.recipients.get_mut(index) {
            Some(State::Open(lacks)) if lacks.blocked.is_none() => lacks.blocked = Some((family, outcome)),
            _ => self.decide(index, outcome),
        }
    }

    /// This server will not have it; another one may.
    fn fail(&mut self, index: usize, outcome: &Outcome) {
        self.is_reached |= is_reached(outcome);
        if let Some(State::Open(lacks)) = self.recipients.get_mut(index) {
            lacks.add(outcome.clone(), self.family);
        }
    }

    /// The same for all open recipients.
    pub(crate) fn fail_all(&mut self, outcome: &Outcome) {
        for index in self.open() {
            self.fail(index, outcome);
        }
    }

    /// What the attempt came to, for each recipient.
    pub(crate) fn into_outcomes(self) -> Vec<Outcome> {
        let is_reached = self.is_reached;
        let outcomes = self.recipients.into_iter().map(|state| match state {
            State::Decided(outcome) => outcome,
            State::Open(lacks) => lacks.into_outcome(),
        });
        let outcomes = outcomes.map(|outcome| Outcome {
            is_unreached: outcome.is_unreached && !is_reached,
            ..outcome
        });
        outcomes.collect()
    }
}

impl Lacks {
    fn may_try(&self, family: Option<Family>) -> bool {
        self.deferrals < DEFERRALS_MAX
            && self.host_deferrals < HOST_DEFERRALS_MAX
            && self
                .blocked
                .as_ref()
                .is_none_or(|(blocked, _)| Some(*blocked) != family)
    }

    fn into_outcome(mut self) -> Outcome {
        self.end_turn();
        match self.blocked {
            Some((Family::Ipv6, refusal)) => self.ipv4_deferral.unwrap_or(refusal),
            // Many nodes have no route for IPv6, which must not delay their bounces for days.
            Some((Family::Ipv4, refusal)) => self.ipv6_deferral.filter(is_reached).unwrap_or(refusal),
            None => self
                .before
                .unwrap_or_else(|| Outcome::unreached(Status(4, 4, 1), "no server was tried")),
        }
    }

    /// One address of a server leads where another does: that there is no way to it counts for nothing beside what the server says.
    fn add(&mut self, outcome: Outcome, family: Option<Family>) {
        let weight = |outcome: &Outcome| match (outcome.is_unreached, outcome.fate) {
            (true, _) => 0,
            (false, Fate::Never) => 1,
            (false, _) => 2,
        };
        if outcome.fate == Fate::Later {
            let deferral = match family {
                Some(Family::Ipv6) => &mut self.ipv6_deferral,
                // A host whose lookups fail is likely to have IPv4.
                Some(Family::Ipv4) | None => &mut self.ipv4_deferral,
            };
            replace(deferral, outcome.clone(), weight);
        }
        replace(&mut self.here, outcome, weight);
    }

    /// Who can be tried again at one of the servers is not given up. What one of them said is worth more than that another could not
    /// be reached.
    fn end_turn(&mut self) {
        self.host_deferrals = 0;
        let weight = |outcome: &Outcome| match (outcome.is_unreached, outcome.fate) {
            (_, Fate::Never) => 0,
            (true, _) => 1,
            (false, _) => 2,
        };
        if let Some(outcome) = self.here.take() {
            replace(&mut self.before, outcome, weight);
        }
    }
}

/// Of two reasons the weightier stands, of equal ones the later.
fn replace(reason: &mut Option<Outcome>, outcome: Outcome, weight: impl Fn(&Outcome) -> u8) {
    if reason.as_ref().is_none_or(|reason| weight(reason) <= weight(&outcome)) {
        *reason = Some(outcome);
    }
}

/// Whether it comes from a connection that there was.
fn is_reached(outcome: &Outcome) -> bool {
    outcome.remote.is_some() && !outcome.is_unreached
}
