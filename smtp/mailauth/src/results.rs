//! The results of the checks of an incoming message, as plain values.

use std::fmt;
use std::net::IpAddr;

use core_types::UnixMillis;

/// What the checks found out about one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Results {
    /// When the message was checked.
    pub time: UnixMillis,
    /// The client's address.
    pub client: IpAddr,
    /// Whether the client's address has a name that leads back to it (RFC 8601 3).
    pub iprev: Verdict,
    /// That name, if `iprev` passed.
    pub client_name: Option<String>,
    /// SPF.
    pub spf: Spf,
    /// The DKIM signatures that were looked at, in the order of the header.
    pub dkim: Vec<Dkim>,
    /// The ARC chain (RFC 8617 5.2): `None`, `Pass` or `Fail`.
    pub arc: Verdict,
    /// DMARC.
    pub dmarc: Dmarc,
}

/// Is told of each checked message, also of one that is then rejected.
pub trait Observer: Send + Sync {
    /// Runs in the SMTP session, so it must not block.
    fn observe(&self, results: &Results);
}

/// The result of one method (RFC 8601 2.7). It is displayed as the RFC's keyword.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// There was nothing to check.
    None,
    /// The check passed.
    Pass,
    /// The check failed.
    Fail,
    /// SPF only: the client is probably not authorised.
    SoftFail,
    /// SPF only: the domain makes no statement.
    Neutral,
    /// DKIM only: the signature is of a kind that is not accepted.
    Policy,
    /// DNS gave no answer.
    TempError,
    /// A record or signature is unusable.
    PermError,
}

/// The result of SPF (RFC 7208).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spf {
    /// The result.
    pub verdict: Verdict,
    /// The domain of MAIL FROM, or the HELO name.
    pub domain: String,
    /// The reverse-path was null, so the HELO name was checked.
    pub is_helo: bool,
}

/// The result for one DKIM signature (RFC 6376).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dkim {
    /// The result.
    pub verdict: Verdict,
    /// `d=`; empty if the signature is malformed.
    pub domain: String,
    /// `s=`; empty if the signature is malformed.
    pub selector: String,
    /// Why it did not pass.
    pub reason: Option<&'static str>,
}

/// The result of DMARC (RFC 9989).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dmarc {
    /// The result.
    pub verdict: Verdict,
    /// The domain of the From field; empty if there is none.
    pub header_from: String,
    /// The record that applies. Without one there is nothing to report.
    pub record: Option<DmarcRecord>,
    /// SPF passed for an aligned domain.
    pub is_spf_aligned: bool,
    /// DKIM passed for an aligned domain.
    pub is_dkim_aligned: bool,
    /// What the domain asks for this message: `None` unless DMARC failed, or may have failed for all that
    /// the domain's DNS tells now (`TempError`).
    pub requested: Policy,
    /// What is done with it. This is less than `requested` if enforcement is off.
    pub applied: Policy,
}

/// A published DMARC record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DmarcRecord {
    /// The domain that publishes it, without `_dmarc`.
    pub domain: String,
    /// `p=`.
    pub policy: Policy,
    /// `sp=`, or what stands in for it.
    pub subdomain_policy: Policy,
    /// `np=`, or what stands in for it.
    pub nonexistent_policy: Policy,
    /// `adkim=s`.
    pub is_dkim_strict: bool,
    /// `aspf=s`.
    pub is_spf_strict: bool,
    /// `t=y`.
    pub is_testing: bool,
    /// The addresses in `rua=`, without `mailto:`. They are not validated, and may be in other domains.
    pub report_to: Vec<String>,
}

/// What happens to a message that fails DMARC. It is displayed as the RFC's keyword.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Policy {
    /// It is delivered.
    None,
    /// It is delivered to Junk.
    Quarantine,
    /// It is refused.
    Reject,
}

impl fmt::Display for Verdict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::None => "none",
            Self::Pass => "pass",
            Self::Fail => "fail",
            Self::SoftFail => "softfail",
            Self::Neutral => "neutral",
            Self::Policy => "policy",
            Self::TempError => "temperror",
            Self::PermError => "permerror",
        })
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::None => "none",
            Self::Quarantine => "quarantine",
            Self::Reject => "reject",
        })
    }
}
