//! The results of the checks of an incoming message, as plain values.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use core_types::{AccountId, UnixMillis};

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
    /// The sets of a chain that passed, from the oldest on.
    pub arc_sets: Vec<ArcSet>,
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

/// One sealer's part of a valid ARC chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArcSet {
    /// `d=` of the seal.
    pub domain: String,
    /// `s=` of the seal.
    pub selector: String,
    /// The address from which the sealer got the message, if it tells.
    pub client: Option<IpAddr>,
    /// The sealer says that the message was authenticated for the domain in From.
    pub authenticates_author: bool,
    /// The message signatures of this set and of all later ones still hold.
    pub is_unchanged: bool,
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
    /// What is done with it. This is less than `requested` if enforcement is off, or by an override.
    pub applied: Policy,
    /// Why the failure counts for less, or not at all.
    pub overridden: Option<Override>,
}

/// A reason to treat a message better than its DMARC result asks. Its display is safe to show to the sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Override {
    /// The recipients allow the client, or a sender that is authenticated.
    Allowed,
    /// This trusted ARC sealer authenticated the author.
    TrustedSealer(String),
    /// A list returns the recipient's own post.
    OwnPost,
    /// Only some recipients have one of the reasons above. These are their accounts.
    SomeRecipients(BTreeSet<AccountId>),
    /// It comes from an authenticated mailing list.
    MailingList,
    /// An ARC sealer that is not trusted says that it authenticated the author.
    UntrustedSealer,
    /// It is for `postmaster` or `abuse`.
    Postmaster,
}

impl Dmarc {
    /// Whether an override makes up for the failure, for all recipients.
    #[must_use]
    pub fn is_waived(&self) -> bool {
        self.overridden
            .as_ref()
            .is_some_and(|it| it.policy_max() == Policy::None)
    }

    /// The accounts to which `applied` does not apply, if the recipients differ.
    #[must_use]
    pub fn exempt_accounts(&self) -> Option<&BTreeSet<AccountId>> {
        match &self.overridden {
            Some(Override::SomeRecipients(accounts)) => Some(accounts),
            _ => None,
        }
    }
}

impl Override {
    /// The strictest policy that is still applied. What any sender can arrange never leads to the inbox.
    #[must_use]
    pub fn policy_max(&self) -> Policy {
        match self {
            Self::Allowed | Self::TrustedSealer(_) | Self::OwnPost => Policy::None,
            Self::SomeRecipients(_) | Self::MailingList | Self::UntrustedSealer | Self::Postmaster => {
                Policy::Quarantine
            }
        }
    }
}

impl fmt::Display for Override {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Allowed => "allowed sender",
            Self::TrustedSealer(domain) => return write!(formatter, "trusted ARC sealer {domain}"),
            Self::OwnPost => "own post",
            Self::SomeRecipients(_) => "waived for some recipients",
            Self::MailingList => "mailing list",
            Self::UntrustedSealer => "untrusted ARC sealer",
            Self::Postmaster => "mail to postmaster or abuse",
        })
    }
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
