//! Applies a destination's transport security policy to an attempt, and logs and counts what falls short of it.

use std::net::IpAddr;

use smtp_proto::client::{End, Stage};

use super::Attempt;
use crate::policy::{Failure, FailureKind, Rules, hold};
use crate::servers::{Security, Server, no_answer};
use crate::session::{Broken, Closed, Session};
use crate::{Outcome, Status};

impl Attempt<'_> {
    /// The settings for the destination.
    pub(super) async fn rules(&self) -> Result<Rules, Outcome> {
        let Some((policies, _)) = &self.client.policies else {
            return Ok(Rules::default());
        };
        let rules = policies.host.rules(self.task.destination, self.task.route).await;
        rules.map_err(|why| Outcome::later(Status(4, 3, 5), why))
    }

    /// Finds the policy for a server, and raises its security to what policy and settings demand.
    ///
    /// # Errors
    /// The policy rules the server out.
    pub(super) async fn apply_policy(&self, server: &mut Server, rules: Rules) -> Result<(), Outcome> {
        if let Some((policies, discovery)) = &self.client.policies {
            server.check = policies.find(discovery.as_ref(), &self.task, &server.host, rules).await;
        }
        let enforced = server.check.as_ref().filter(|check| check.is_enforced);
        if server.security == Security::Opportunistic && (enforced.is_some() || rules.requires_tls) {
            server.security = Security::Encrypted;
        }
        match enforced.and_then(|check| check.failure_before_connecting(&server.host)) {
            Some(failure) if failure.is_dns_silence() => Err(no_answer(&server.host, &failure.detail)),
            Some(failure) => self.conclude(server, None, Some(failure)).map(drop),
            None => Ok(()),
        }
    }

    /// Checks a new session against the policy, and notes in it what falls short. `handshake` is the error of an
    /// earlier connection that tried TLS.
    ///
    /// # Errors
    /// The session must not be used.
    pub(super) fn check_session(
        &self,
        (server, address): (&Server, IpAddr),
        session: &mut Session,
        handshake: Option<Failure>,
    ) -> Result<(), Outcome> {
        let unsupported = |detail: String| FailureKind::StartTlsNotSupported.because(detail);
        let clear_text = (!session.is_secure()).then(|| match (handshake, session.tls_refusal()) {
            (Some(failure), _) => failure,
            (None, Some(reply)) => unsupported(format!("the server refused STARTTLS: {reply}")),
            (None, None) => unsupported(NO_STARTTLS.to_owned()),
        });
        let mut failure = clear_text.clone();
        if let (Some((policies, _)), Some(check)) = (&self.client.policies, &server.check) {
            failure = check.failure_before_connecting(&server.host).or(failure);
            failure = failure.or_else(|| policies.verify(check, &server.host, session.chain()).err());
        }
        let violation = self.conclude(server, Some(address), failure)?;
        let clear_text = clear_text.map(|failure| format!("sent in clear text: {}", failure.detail));
        let problems: Vec<String> = clear_text.into_iter().chain(violation).collect();
        session.tls_problem = (!problems.is_empty()).then(|| problems.join("; "));
        Ok(())
    }

    /// Counts a connection that ended for want of TLS.
    ///
    /// # Errors
    /// That violates a policy that is enforced.
    pub(super) fn check_closed(&self, server: &Server, address: IpAddr, closed: &Closed) -> Result<(), Outcome> {
        let failure = match closed {
            Closed::Said(End::NoTls | End::Refused(Stage::StartTls, _)) => {
                FailureKind::StartTlsNotSupported.because(NO_STARTTLS)
            }
            Closed::Broken(Broken::Handshake(error)) => FailureKind::ValidationFailure.because(error.to_string()),
            _ => return Ok(()),
        };
        self.conclude(server, Some(address), Some(failure)).map(drop)
    }

    /// Counts the result for TLS reports. Returns the violation of a policy that is not enforced.
    fn conclude(
        &self,
        server: &Server,
        address: Option<IpAddr>,
        failure: Option<Failure>,
    ) -> Result<Option<String>, Outcome> {
        let (Some((policies, _)), Some(check)) = (&self.client.policies, &server.check) else {
            return Ok(None);
        };
        let (domain, host) = (self.task.destination, server.host.as_str());
        let result = check.result(domain, (host, address), failure);
        policies.host.observe(&result);
        let (Some(policy), Some(failure)) = (check.name(), result.failure) else {
            return Ok(None);
        };
        let (queue_id, reason, enforced) = (&self.task.envelope.queue_id, failure.to_string(), check.is_enforced);
        tracing::warn!(%queue_id, %domain, host, policy, reason, enforced, "TLS policy not met");
        if !enforced {
            return Ok(Some(format!("{policy} failed and was not enforced: {failure}")));
        }
        let detail = match failure.kind {
            FailureKind::StartTlsNotSupported => 10,
            _ => 5,
        };
        let text = hold::violated(policy, host, &failure, domain);
        Err(Outcome::later(Status(4, 7, detail), text))
    }
}

const NO_STARTTLS: &str = "the server does not offer STARTTLS";
