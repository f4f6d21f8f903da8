//! Mail that a TLS policy holds in the queue: the texts of its deferrals, its count by domain, and the cures.
//!
//! A queue entry keeps only the text of its last deferral. Nodes of earlier releases write these texts too, so the
//! phrases that identify them must stay.

use std::collections::BTreeMap;

use core_types::Domain;
use serde::{Deserialize, Serialize};

use super::{Failure, FailureKind};

/// Counts of held messages. They are sent between nodes as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holds {
    /// The first domains in sort order, so that all nodes name the same ones.
    pub domains: BTreeMap<Domain, Hold>,
    /// Messages for further domains.
    pub others: u64,
}

/// The held mail of one domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hold {
    /// The number of messages.
    pub messages: u64,
    /// The policy and how it failed, for one of them.
    pub cause: String,
}

impl Holds {
    /// Counts a queued message if a TLS policy is the `reason` of its last deferral.
    pub fn count(&mut self, domain: &Domain, reason: &str) {
        if let Some(cause) = cause(reason) {
            let cause = cause.to_owned();
            self.add(domain.clone(), Hold { messages: 1, cause });
        }
    }

    /// Adds the counts of another queue.
    pub fn merge(&mut self, other: Self) {
        self.others += other.others;
        for (domain, hold) in other.domains {
            self.add(domain, hold);
        }
    }

    fn add(&mut self, domain: Domain, hold: Hold) {
        let known = self.domains.entry(domain).or_default();
        known.messages += hold.messages;
        known.cause = hold.cause;
        if self.domains.len() > DOMAINS_NAMED_MAX {
            self.others += self.domains.pop_last().map_or(0, |(_, last)| last.messages);
        }
    }
}

impl Hold {
    /// What the administrator can do.
    #[must_use]
    pub fn cure(&self, domain: &Domain) -> String {
        let retry = format!("Then run `everpost queue retry --destination {domain}`.");
        if self.cause.ends_with(REQUIRED) {
            return format!(
                "Ask the server's postmaster to repair STARTTLS, or allow clear text: \
                 `everpost setting set tls.required.{domain} off`. {retry}"
            );
        }
        let is = |kind: FailureKind| self.cause.trim_end_matches(')').ends_with(kind.as_str());
        let first = if is(FailureKind::CertificateNotTrusted) && self.cause.starts_with("MTA-STS") {
            "If you trust the certificate's authority, add its root to the system's trust store or `relay.extra_ca` \
             on each node, and restart the nodes. Otherwise ask"
        } else if is(FailureKind::DnssecInvalid) {
            "Check the nodes' clocks and resolvers (`relay.dns`). If they work, ask"
        } else if is(FailureKind::CertificateExpired) {
            "Check the nodes' clocks. If they are right, ask"
        } else if is(FailureKind::StartTlsNotSupported) {
            "Check whether your firewall removes STARTTLS. If not, ask"
        } else {
            "Ask"
        };
        format!(
            "{first} the postmaster of {domain} to correct it, or send without the policy's protection: \
             `everpost setting set tls.exempt.{domain} on`. {retry}"
        )
    }
}

/// The text of a deferral by DANE or MTA-STS.
pub(crate) fn violated(policy: &str, host: &str, failure: &Failure, domain: &Domain) -> String {
    format!("{policy}{FAILED}{host}: {failure}{ADVICE}{domain} to correct it, or set tls.exempt.{domain} to on")
}

/// The text of a deferral by the setting `tls.required`.
pub(crate) fn required(cause: &str) -> String {
    format!("{cause}{REQUIRED}")
}

/// One of these texts without its advice. It may follow `HOST [ADDRESS]:PORT: `.
fn cause(reason: &str) -> Option<&str> {
    let remote = reason.split_once(": ").filter(|(remote, _)| remote.contains("]:"));
    let text = remote.map_or(reason, |(_, text)| text);
    // Only the beginning is surely ours: a server's reply may quote any of the phrases.
    if matches!(text.split_once(FAILED), Some(("DANE" | "MTA-STS", _))) {
        return text.split(ADVICE).next();
    }
    let beginnings = [
        "the server does not offer TLS",
        "the server refused STARTTLS",
        "TLS failed",
    ];
    (text.ends_with(REQUIRED) && beginnings.iter().any(|it| text.starts_with(it))).then_some(reason)
}

const FAILED: &str = " failed for ";
const ADVICE: &str = "; ask the postmaster of ";
const REQUIRED: &str = ", and the setting tls.required forbids clear text";
/// Each is a health check, and a broken resolver fails DANE for all domains.
const DOMAINS_NAMED_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    const REMOTE: &str = "mx.x.example [2001:db8::]:25: ";

    #[test]
    fn each_cause_has_its_cure() {
        let domain = Domain::parse("x.example").unwrap();
        let failed = |policy, kind: FailureKind| violated(policy, "mx.x.example", &kind.because("why"), &domain);
        for (text, cure) in [
            (failed("MTA-STS", FailureKind::CertificateNotTrusted), "relay.extra_ca"),
            (
                failed("DANE", FailureKind::CertificateNotTrusted),
                "Ask the postmaster of x.example",
            ),
            (failed("DANE", FailureKind::DnssecInvalid), "relay.dns"),
            (failed("DANE", FailureKind::TlsaInvalid), "tls.exempt.x.example on"),
            (failed("MTA-STS", FailureKind::CertificateExpired), "clocks"),
            (failed("MTA-STS", FailureKind::StartTlsNotSupported), "firewall"),
            (required("TLS failed (why)"), "tls.required.x.example off"),
        ] {
            let mut holds = Holds::default();
            for before in ["", REMOTE, "451 ", &format!("{REMOTE}451 4.7.5 ")] {
                holds.count(&domain, &format!("{before}{text}"));
            }
            let hold = &holds.domains[&domain];
            assert_eq!(hold.messages, 2, "a server's reply is not counted: {text}");
            assert!(hold.cause.contains("why") && !hold.cause.contains(ADVICE), "{hold:?}");
            assert!(hold.cure(&domain).contains(cure), "{}", hold.cure(&domain));
        }
    }

    #[test]
    fn the_same_domains_are_named_in_any_order() {
        for (count, named, others) in [(9, 9, 0), (10, 10, 0), (11, 10, 2)] {
            let (mut up, mut down) = (Holds::default(), Holds::default());
            let domain = |number: u32| Domain::parse(&format!("d{number}.example")).unwrap();
            for number in 0..count {
                up.count(&domain(number), "DANE failed for mx: why");
                down.count(&domain(count - 1 - number), "DANE failed for mx: why");
            }
            assert_eq!(up, down);
            up.merge(down);
            assert_eq!((up.domains.len(), up.others), (named, others));
            assert!(up.domains.values().all(|hold| hold.messages == 2));
        }
    }
}
