//! Transport security policies: which TLS a destination asks for by DANE (RFC 7672) or MTA-STS (RFC 8461), and
//! whether a server meets it.
//!
//! DANE comes first (RFC 8461 2). A policy that is not enforced is still checked, logged and reported.
//!
//! Not here: settings, durable storage and report counters, which come through [`Host`].

mod chain;
mod dane;
mod discovery;
#[doc(hidden)]
pub mod fuzzing;
pub(crate) mod hold;
mod sts;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::{Clock, Domain, LruCache, UnixMillis};
use parking_lot::{Mutex, MutexGuard};
use rustls::pki_types::{CertificateDer, UnixTime};
use serde::{Deserialize, Serialize};

pub use self::dane::{Dane, Tlsa};
pub(crate) use self::discovery::Direct;
pub use self::discovery::Discovery;
pub use self::hold::{Hold, Holds};
use self::sts::{Mode, Sts};
use crate::{ClientTls, Route, Task};

/// The ENVID of a TLS report. Such a message ignores policies and is not counted (RFC 8460 3 and 5.3).
///
/// It exceeds the 100 octets of RFC 3461 4.4. No SMTP client can therefore set it, and it is never sent.
pub const TLS_REPORT_ENVID: &str = concat!(
    "everpost-tls-report",
    "-----------------------------------------",
    "-----------------------------------------"
);
const _: () = assert!(TLS_REPORT_ENVID.len() > 100);

/// MTA-STS policies in memory. The others are read from the [`Host`].
const POLICIES_IN_MEMORY_MAX: usize = 1000;
/// The age at which a policy is fetched again although its id is the same (RFC 8461 3.3).
const REFRESH_AFTER: Duration = Duration::from_secs(24 * 3600);

/// What the node provides.
#[async_trait]
pub trait Host: Send + Sync {
    /// The settings for a destination.
    ///
    /// # Errors
    /// Why they cannot be read now.
    async fn rules(&self, domain: &Domain, route: &Route) -> Result<Rules, String>;

    /// The stored MTA-STS policy of a domain.
    async fn load(&self, domain: &Domain) -> Option<CachedPolicy>;

    /// Stores a policy in the background.
    fn store(&self, domain: &Domain, policy: CachedPolicy);

    /// Counts a session for TLS reports.
    fn observe(&self, result: &SessionResult);
}

/// The administrator's settings for one destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Mail is deferred if the server does not meet its DANE or MTA-STS policy.
    pub enforces_policies: bool,
    /// Mail is never sent in clear text.
    pub requires_tls: bool,
}

/// An MTA-STS policy as it was fetched.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CachedPolicy {
    /// The id in the TXT record.
    pub id: String,
    /// The policy file, without unknown fields.
    pub text: String,
    /// When it was fetched, in milliseconds since 1970.
    pub fetched: u64,
    /// When its `max_age` ends.
    pub expires: u64,
}

/// What became of TLS in one session, in the terms of RFC 8460 4.4.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionResult {
    /// The recipients' domain.
    pub domain: Domain,
    /// `tlsa`, `sts` or `no-policy-found`.
    pub policy_type: &'static str,
    /// The TLSA records, or the lines of the MTA-STS policy.
    pub policy: Vec<String>,
    /// The name of the mail server.
    pub host: String,
    /// Its address, if a connection was made.
    pub address: Option<IpAddr>,
    /// `None` for a success.
    pub failure: Option<Failure>,
}

/// Why TLS or a policy failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Failure {
    /// The result type.
    pub kind: FailureKind,
    /// The cause, for people.
    pub detail: String,
}

/// The result types of RFC 8460 4.3. They are sent between nodes: append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FailureKind {
    /// The server does not offer STARTTLS, or refuses it.
    StartTlsNotSupported,
    /// The certificate is for another name.
    CertificateHostMismatch,
    /// The certificate has expired.
    CertificateExpired,
    /// The certificate has no trusted issuer.
    CertificateNotTrusted,
    /// Any other failure.
    ValidationFailure,
    /// No TLSA record matches the certificate.
    TlsaInvalid,
    /// A DNSSEC lookup is bogus or got no answer.
    DnssecInvalid,
    /// The MTA-STS policy cannot be fetched.
    StsPolicyFetchError,
    /// The MTA-STS policy is malformed.
    StsPolicyInvalid,
    /// The certificate of the MTA-STS policy host is not valid.
    StsWebpkiInvalid,
}

impl FailureKind {
    /// The name in reports.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::StartTlsNotSupported => "starttls-not-supported",
            Self::CertificateHostMismatch => "certificate-host-mismatch",
            Self::CertificateExpired => "certificate-expired",
            Self::CertificateNotTrusted => "certificate-not-trusted",
            Self::ValidationFailure => "validation-failure",
            Self::TlsaInvalid => "tlsa-invalid",
            Self::DnssecInvalid => "dnssec-invalid",
            Self::StsPolicyFetchError => "sts-policy-fetch-error",
            Self::StsPolicyInvalid => "sts-policy-invalid",
            Self::StsWebpkiInvalid => "sts-webpki-invalid",
        }
    }

    /// A failure of this kind.
    pub fn because(self, detail: impl Into<String>) -> Failure {
        let detail = crate::outcome::one_line(&detail.into());
        Failure { kind: self, detail }
    }
}

impl Failure {
    /// Whether DNS has not answered. That may be our own line's fault, and is no failure of the domain's DNSSEC.
    pub(crate) fn is_dns_silence(&self) -> bool {
        self.kind == FailureKind::DnssecInvalid && self.detail.contains(dns::NO_ANSWER)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({})", self.detail, self.kind.as_str())
    }
}

/// The policies of all destinations, shared by a node's relay clients.
pub struct Policies {
    pub(crate) host: Arc<dyn Host>,
    /// Its authorities are trusted for MTA-STS.
    pub(crate) tls: ClientTls,
    /// The port of MTA-STS policy hosts.
    pub(crate) https_port: u16,
    clock: Arc<dyn Clock>,
    /// Fetched here. They hold while the host cannot store them.
    recent: Mutex<LruCache<Domain, CachedPolicy>>,
}

/// The policy for one mail server of one domain. Connections are reused only for an equal one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Check {
    policy: Policy,
    pub(crate) is_enforced: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Policy {
    None,
    Dane(Dane),
    DaneUnknown(Failure),
    Sts(Sts),
    StsUnknown(Failure),
}

impl Policies {
    /// Without any policy in memory. `https_port` is 443 except in tests.
    #[must_use]
    pub fn new(host: Arc<dyn Host>, tls: ClientTls, https_port: u16, clock: Arc<dyn Clock>) -> Self {
        Self {
            host,
            tls,
            https_port,
            clock,
            recent: Mutex::new(LruCache::new(POLICIES_IN_MEMORY_MAX)),
        }
    }

    /// Finds the policy for an MX host. `None` if policies do not apply to the message.
    pub(crate) async fn find(
        &self,
        discovery: &dyn Discovery,
        task: &Task<'_>,
        host: &str,
        rules: Rules,
    ) -> Option<Check> {
        let domain = task.destination;
        let is_report = task.envelope.envelope_id.as_deref() == Some(TLS_REPORT_ENVID);
        if *task.route != Route::Mx || domain.is_literal() || is_report {
            return None;
        }
        let policy = match discovery.dane(domain, host).await {
            Err(failure) if failure.is_dns_silence() && !rules.enforces_policies => return None,
            Err(failure) => Policy::DaneUnknown(failure),
            Ok(Some(dane)) if dane.authenticates() => Policy::Dane(dane),
            // Unusable TLSA records demand TLS with any certificate (RFC 7672 2.2), and MTA-STS may demand more.
            Ok(dane) => match (self.sts(discovery, domain).await, dane) {
                (Ok(Some(sts)), _) if sts.mode == Mode::Enforce => Policy::Sts(sts),
                (_, Some(dane)) => Policy::Dane(dane),
                (Ok(Some(sts)), None) if sts.mode == Mode::Testing => Policy::Sts(sts),
                (Ok(_), None) => Policy::None,
                (Err(failure), None) => Policy::StsUnknown(failure),
            },
        };
        let is_mandatory = match &policy {
            Policy::Dane(_) | Policy::DaneUnknown(_) => true,
            Policy::Sts(sts) => sts.mode == Mode::Enforce,
            // RFC 8461 3.3: without a policy, delivery goes on as if the domain had none.
            Policy::None | Policy::StsUnknown(_) => false,
        };
        let is_enforced = is_mandatory && rules.enforces_policies;
        Some(Check { policy, is_enforced })
    }

    /// RFC 8461 3.3 and 5.1: a cached policy holds until it expires or another one is fetched.
    async fn sts(&self, discovery: &dyn Discovery, domain: &Domain) -> Result<Option<Sts>, Failure> {
        let (id, stored) = (discovery.sts_id(domain).await, self.host.load(domain).await);
        let UnixMillis(now) = self.clock.now();
        let recent = self.recent().get(domain).cloned();
        let cached = stored.into_iter().chain(recent).max_by_key(|cached| cached.fetched);
        let cached = cached.filter(|cached| now < cached.expires);
        let known = cached.as_ref().and_then(|cached| Sts::parse(&cached.text).ok());
        let is_current = |id: &String| {
            cached.as_ref().is_some_and(|cached| {
                let lifetime = Duration::from_millis(cached.expires.saturating_sub(cached.fetched));
                cached.id == *id
                    && Duration::from_millis(now.abs_diff(cached.fetched)) < REFRESH_AFTER.min(lifetime / 2)
            })
        };
        let Some(id) = id.filter(|id| !is_current(id)) else {
            return Ok(known);
        };
        let fetched = discovery.sts_policy(domain, &id).await;
        let sts = match fetched.and_then(|text| Sts::parse(&text)) {
            Ok(sts) => sts,
            Err(_) if known.is_some() => return Ok(known),
            Err(failure) => return Err(failure),
        };
        let fresh = CachedPolicy {
            id,
            text: sts.lines().join("\n"),
            fetched: now,
            expires: now.saturating_add(sts.max_age * 1000),
        };
        let mut recent = self.recent();
        // Concurrent deliveries, and a tiny `max_age`, must not cause a write for each message.
        let is_stored = recent.peek(domain).is_some_and(|old| {
            old.id == fresh.id && old.text == fresh.text && old.fetched / HOUR_MILLIS == now / HOUR_MILLIS
        });
        recent.insert(domain.clone(), fresh.clone(), 1);
        if !is_stored {
            self.host.store(domain, fresh);
        }
        Ok(Some(sts))
    }

    /// Checks the certificate chain that a mail server presented.
    pub(crate) fn verify(&self, check: &Check, host: &str, chain: &[CertificateDer<'_>]) -> Result<(), Failure> {
        let now = UnixTime::since_unix_epoch(Duration::from_millis(self.clock.now().0));
        match &check.policy {
            Policy::Dane(dane) => dane.verify(chain, now),
            Policy::Sts(_) => chain::verify_chain(chain, self.tls.roots(host), &[host], now),
            Policy::None | Policy::DaneUnknown(_) | Policy::StsUnknown(_) => Ok(()),
        }
    }

    fn recent(&self) -> MutexGuard<'_, LruCache<Domain, CachedPolicy>> {
        self.recent.lock()
    }
}

impl Check {
    /// `DANE` or `MTA-STS`; `None` if the domain has no policy.
    pub(crate) const fn name(&self) -> Option<&'static str> {
        match self.policy {
            Policy::None => None,
            Policy::Dane(_) | Policy::DaneUnknown(_) => Some("DANE"),
            Policy::Sts(_) | Policy::StsUnknown(_) => Some("MTA-STS"),
        }
    }

    /// The name for SNI, if it is not the MX host's (RFC 7672 8.1).
    pub(crate) fn server_name(&self) -> Option<&str> {
        match &self.policy {
            Policy::Dane(dane) => dane.names.first().map(String::as_str),
            _ => None,
        }
    }

    /// Whether the server must prove that it has the key of its certificate.
    pub(crate) fn authenticates(&self) -> bool {
        self.is_enforced && !matches!(&self.policy, Policy::Dane(dane) if !dane.authenticates())
    }

    /// The failure that is known before any connection.
    pub(crate) fn failure_before_connecting(&self, host: &str) -> Option<Failure> {
        match &self.policy {
            Policy::DaneUnknown(failure) | Policy::StsUnknown(failure) => Some(failure.clone()),
            Policy::Sts(sts) if !sts.lists(host) => {
                Some(FailureKind::ValidationFailure.because(format!("the policy does not list {host}")))
            }
            _ => None,
        }
    }

    pub(crate) fn result(
        &self,
        domain: &Domain,
        (host, address): (&str, Option<IpAddr>),
        failure: Option<Failure>,
    ) -> SessionResult {
        let (policy_type, policy) = match &self.policy {
            Policy::None => ("no-policy-found", Vec::new()),
            Policy::Dane(dane) => ("tlsa", dane.records.iter().map(Tlsa::to_string).collect()),
            Policy::DaneUnknown(_) => ("tlsa", Vec::new()),
            Policy::Sts(sts) => ("sts", sts.lines()),
            Policy::StsUnknown(_) => ("sts", Vec::new()),
        };
        SessionResult {
            domain: domain.clone(),
            policy_type,
            policy,
            host: host.to_owned(),
            address,
            failure,
        }
    }
}

const HOUR_MILLIS: u64 = 3_600_000;
