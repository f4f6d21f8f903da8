//! How far one name server's answer is believed.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use dns::{Addresses, Answer, DnsError, MailExchanger, NO_ANSWER, Validated};
use futures_util::future::join;
use tokio::time::Instant;

use super::Query;
use super::servers::Choice;
use crate::honesty::{NameServer, Place, Verdict};
use crate::{State, Uplinks};

/// What depends on a resolver's answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caution {
    /// Nothing that lasts. A server that is known to lie is not believed.
    Usual,
    /// The fate of mail. An answer that would bounce it needs proof.
    Delivery,
    /// What is stored or published. Every answer needs proof.
    Proof,
}

/// What an answer means for a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Positive,
    /// Only private addresses: those of an internal name, or of a captive portal.
    Private,
    Negative,
}

impl Kind {
    pub(super) fn of<T: Content>(answer: &Result<T, DnsError>, uplinks: &Uplinks) -> Self {
        match answer {
            Ok(content) => content.kind(uplinks),
            Err(DnsError::NoSuchName) => Self::Negative,
            // A bogus DNSSEC answer defers mail, and must not be replaced by an unsigned one.
            Err(DnsError::Unavailable(_)) => Self::Positive,
        }
    }
}

/// What a name server answers with.
pub(super) trait Content: Send {
    /// Whether other lines are asked before a denial bounces mail. A router's cache can hide that its ISP lies.
    const NEEDS_SECOND_OPINION: bool = false;

    fn kind(&self, uplinks: &Uplinks) -> Kind;

    /// The addresses in it.
    fn addresses(&self) -> &[IpAddr] {
        &[]
    }

    /// Whether it only says that the domain's own address takes its mail (RFC 5321 5.1).
    fn is_implicit_mx(&self) -> bool {
        false
    }

    /// Notes that the answer may be incomplete, so that no mail bounces on it.
    fn doubt(&mut self, _why: &str) {}
}

impl Content for Vec<MailExchanger> {
    const NEEDS_SECOND_OPINION: bool = true;

    fn kind(&self, _: &Uplinks) -> Kind {
        positive_if(self.iter().any(|record| !record.host.is_empty()))
    }

    fn is_implicit_mx(&self) -> bool {
        self.is_empty()
    }
}

impl Content for Addresses {
    fn kind(&self, uplinks: &Uplinks) -> Kind {
        let is_usable = |address| uplinks.allow_private || outbound::is_public(address);
        match self.known.as_slice() {
            [] => Kind::Negative,
            known if known.iter().copied().any(is_usable) => Kind::Positive,
            _ => Kind::Private,
        }
    }

    fn addresses(&self) -> &[IpAddr] {
        &self.known
    }

    fn doubt(&mut self, why: &str) {
        self.missing.get_or_insert_with(|| why.to_owned());
    }
}

impl Content for Vec<String> {
    fn kind(&self, _: &Uplinks) -> Kind {
        positive_if(!self.is_empty())
    }
}

impl Content for Answer {
    fn kind(&self, _: &Uplinks) -> Kind {
        positive_if(!self.records.is_empty())
    }
}

impl Content for Validated {
    fn kind(&self, _: &Uplinks) -> Kind {
        Kind::Positive
    }
}

const fn positive_if(has_records: bool) -> Kind {
    if has_records { Kind::Positive } else { Kind::Negative }
}

/// An answer that may be used.
pub(super) enum Judgement<T> {
    Final(Result<T, DnsError>),
    /// It stands unless another server has records.
    Provisional(Result<T, DnsError>),
}

pub(super) struct Judge<'a> {
    pub(super) uplinks: &'a Uplinks,
    pub(super) caution: Caution,
}

impl Judge<'_> {
    /// # Errors
    /// The server has not answered, or cannot be believed.
    pub(super) async fn ask<T: Content>(
        &self,
        choice: &Choice,
        query: &Query<'_, T>,
    ) -> Result<Judgement<T>, DnsError> {
        let server = match choice {
            Choice::Gateway(dns) => return answered(query(Arc::clone(dns)).await).map(Judgement::Final),
            Choice::Server(server) => server,
        };
        if self.caution == Caution::Proof {
            return self.prove(server, query).await.map(Judgement::Final);
        }

        // With one line, knowing of a lie would not get mail out any sooner.
        let is_worth_a_test = self.uplinks.has_alternatives();
        let early_test = async {
            match is_worth_a_test {
                true => self.reject_liar(server).await,
                false => Ok(()),
            }
        };
        let (answer, tested) = join(query(Arc::clone(&server.dns)), early_test).await;
        tested?;
        let mut answer = answered(answer)?;

        let is_delivery = self.caution == Caution::Delivery;
        let kind = Kind::of(&answer, self.uplinks);
        match kind {
            // An internal domain gets its mail without the Internet. Nothing bounces yet: its address needs proof too.
            Kind::Negative if is_delivery && self.may_be_internal(server, &answer) => {
                self.reject_liar(server).await?;
                return Ok(Judgement::Provisional(answer));
            }
            Kind::Negative if is_delivery => {
                let answer = self.prove(server, query).await?;
                return Ok(match Kind::of(&answer, self.uplinks) {
                    Kind::Negative if T::NEEDS_SECOND_OPINION => Judgement::Provisional(answer),
                    _ => Judgement::Final(answer),
                });
            }
            Kind::Private if is_delivery => {
                let invented = server.invented_addresses(self.uplinks, TEST_TIMEOUT);
                let (verdict, invented) = join(self.recent_verdict(server), invented).await;
                let is_proved = verdict? == Verdict::Truthful
                    && !self.is_down(server)
                    && invented.is_some_and(|invented| !has_any_of(&answer, &invented));
                if let Ok(content) = &mut answer
                    && !is_proved
                {
                    content.doubt(UNPROVEN);
                }
            }
            Kind::Negative if self.is_down(server) => return Ok(Judgement::Provisional(answer)),
            _ => {}
        }
        Ok(Judgement::Final(answer))
    }

    /// Asks again without the cache, and then tests the server and its line.
    async fn prove<T: Content>(
        &self,
        server: &Arc<NameServer>,
        query: &Query<'_, T>,
    ) -> Result<Result<T, DnsError>, DnsError> {
        let unproven = || DnsError::Unavailable(format!("{NO_ANSWER} that can be trusted: {UNPROVEN}"));
        if self.is_down(server) {
            return Err(unproven());
        }
        let uncached = server.dns.uncached().unwrap_or_else(|| Arc::clone(&server.dns));
        let answer = answered(query(uncached).await)?;
        if answer.as_ref().is_ok_and(|content| !content.addresses().is_empty())
            && let Some(invented) = server.invented_addresses(self.uplinks, TEST_TIMEOUT).await
            && has_any_of(&answer, &invented)
        {
            return Err(lying(server));
        }

        let line = async {
            if let Some(line) = server.uplink(self.uplinks) {
                line.verify().await;
            }
        };
        let (verdict, ()) = join(server.verdict(self.uplinks, Some(Instant::now()), PROOF_TIMEOUT), line).await;
        match verdict {
            Verdict::Lying => Err(lying(server)),
            Verdict::Truthful if !self.is_down(server) => Ok(answer),
            Verdict::Truthful | Verdict::Unproven => Err(unproven()),
        }
    }

    fn may_be_internal<T: Content>(&self, server: &NameServer, answer: &Result<T, DnsError>) -> bool {
        self.uplinks.allow_private && server.place != Place::Internet && answer.as_ref().is_ok_and(T::is_implicit_mx)
    }

    async fn reject_liar(&self, server: &Arc<NameServer>) -> Result<(), DnsError> {
        self.recent_verdict(server).await.map(drop)
    }

    async fn recent_verdict(&self, server: &Arc<NameServer>) -> Result<Verdict, DnsError> {
        match server.verdict(self.uplinks, None, TEST_TIMEOUT).await {
            Verdict::Lying => Err(lying(server)),
            verdict => Ok(verdict),
        }
    }

    /// Whether the line by which a server's answers come is down.
    fn is_down(&self, server: &NameServer) -> bool {
        let is_down = |line: &Arc<crate::Uplink>| line.state() == State::Down;
        self.uplinks.all.iter().any(is_down) && server.uplink(self.uplinks).is_none_or(is_down)
    }
}

/// Separates a server's answer, which may be a denial, from its failure to answer.
fn answered<T>(result: Result<T, DnsError>) -> Result<Result<T, DnsError>, DnsError> {
    match result {
        Err(error) if !error.is_answer() => Err(error),
        answer => Ok(answer),
    }
}

fn has_any_of<T: Content>(answer: &Result<T, DnsError>, addresses: &[IpAddr]) -> bool {
    let found = answer.as_ref().map(T::addresses).unwrap_or_default();
    found.iter().any(|address| addresses.contains(address))
}

fn lying(server: &NameServer) -> DnsError {
    DnsError::Unavailable(format!(
        "{NO_ANSWER} that can be trusted: the name server {} gives false ones",
        server.label
    ))
}

const UNPROVEN: &str = "the name server's line is down, or it does not reach the Internet";
/// It delays the answer, which may be for an internal name while the Internet is down. A liar answers at once.
const TEST_TIMEOUT: Duration = Duration::from_millis(700);
const PROOF_TIMEOUT: Duration = Duration::from_secs(5);
