//! What is known of each recipient, and what the next word about one changes.

use smtp_proto::client::{Stage, Verdict};
use smtp_proto::{Enhanced, Reply};

use crate::{Fate, Outcome, Status};

/// What is known of each recipient.
pub(crate) struct Progress {
    recipients: Vec<State>,
    /// A server was reached, whatever it said.
    is_reached: bool,
}

enum State {
    Open(Lacks),
    Decided(Outcome),
}

/// Why nothing is decided.
#[derive(Default)]
struct Lacks {
    /// Of the servers that had their turn.
    before: Option<Outcome>,
    /// Of the one whose turn it is, by whichever of its addresses.
    here: Option<Outcome>,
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
            recipients: (0..recipients).map(|_| State::Open(Lacks::default())).collect(),
            is_reached: false,
        }
    }

    /// What is said from now on is another server's.
    pub(super) fn next_server(&mut self) {
        for state in &mut self.recipients {
            if let State::Open(lacks) = state {
                lacks.end_turn();
            }
        }
    }

    /// Of whom nothing is decided.
    pub(super) fn open(&self) -> Vec<usize> {
        let states = self.recipients.iter().enumerate();
        let open = states.filter(|(_, state)| matches!(state, State::Open(_)));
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
            Verdict::Refused(_, reply) => Outcome::refused(&reply),
            Verdict::Unfit(obstacle) => {
                let outcome = match speaker.lacks_tls {
                    true => Outcome::unfit_in_clear(obstacle),
                    false => Outcome::unfit(obstacle),
                };
                self.fail(index, &said(outcome));
                return None;
            }
            Verdict::Unknown => Outcome::later(
                Status(4, 4, 2),
                "the message was sent, but the server did not confirm it: it is sent again, and may arrive twice",
            ),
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

    /// This server will not have it; another one may.
    fn fail(&mut self, index: usize, outcome: &Outcome) {
        self.is_reached |= is_reached(outcome);
        if let Some(State::Open(lacks)) = self.recipients.get_mut(index) {
            lacks.add(outcome.clone());
        }
    }

    /// The same for everybody.
    pub(crate) fn fail_all(&mut self, outcome: &Outcome) {
        for index in 0..self.recipients.len() {
            self.fail(index, outcome);
        }
    }

    /// What the attempt came to, for each recipient.
    pub(crate) fn into_outcomes(self) -> Vec<Outcome> {
        let is_reached = self.is_reached;
        let outcomes = self.recipients.into_iter().map(|state| match state {
            State::Decided(outcome) => outcome,
            State::Open(mut lacks) => {
                lacks.end_turn();
                let unsaid = || Outcome::unreached(Status(4, 4, 1), "no server was tried");
                lacks.before.unwrap_or_else(unsaid)
            }
        });
        let outcomes = outcomes.map(|outcome| Outcome {
            is_unreached: outcome.is_unreached && !is_reached,
            ..outcome
        });
        outcomes.collect()
    }
}

impl Lacks {
    /// One address of a server leads where another does: that there is no way to it counts for nothing beside what the server says.
    fn add(&mut self, outcome: Outcome) {
        let weight = |outcome: &Outcome| match (outcome.is_unreached, outcome.fate) {
            (true, _) => 0,
            (false, Fate::Never) => 1,
            (false, _) => 2,
        };
        replace(&mut self.here, outcome, weight);
    }

    /// Who can be tried again at one of the servers is not given up. What one of them said is worth more than that another could not
    /// be reached.
    fn end_turn(&mut self) {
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
