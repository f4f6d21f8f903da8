//! What the administrator sees and asks for: health checks, the list of certificates, and renewals.

use std::collections::BTreeSet;
use std::fmt::Display;

use admin_types::certificates as api;
use admin_types::values::format_time;
use admin_types::{Check, HealthCode};
use core_types::{BoxFuture, Domain, UnixMillis};
use directory::{Directory, RecordError};
use parking_lot::{Mutex, MutexGuard};

use crate::lease::LeaseRecord;
use crate::plan::Plan;
use crate::records::{self, Certificate, CertificateId, last_part};

/// The health checks of a node's [`crate::Manager`], as of its last pass.
#[derive(Debug, Default)]
pub struct Health(Mutex<Vec<Check>>);

impl Health {
    /// The checks that fail.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        self.lock().clone()
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    pub(crate) fn set_blocked(&self, cause: &dyn Display) {
        *self.lock() = vec![HealthCode::AcmeFailing.check(format!("no certificate can be ordered: {cause}."))];
    }

    pub(crate) fn assess<'a>(&self, wanted: impl Iterator<Item = (&'a CertificateId, &'a Certificate)>, now: u64) {
        let (mut checks, mut missing) = (
            Vec::new(),
            std::collections::BTreeMap::<String, (&str, Vec<String>)>::new(),
        );
        for (id, certificate) in wanted {
            match certificate.failure.as_ref().filter(|_| !certificate.is_issued()) {
                Some(failure) => missing
                    .entry(brief(&failure.reason, &id.name))
                    .or_insert((&failure.reason, Vec::new()))
                    .1
                    .push(id.label()),
                None => checks.extend(check(id, certificate, now)),
            }
        }
        for (shared, (whole, names)) in missing {
            let reason = if names.len() == 1 {
                whole.trim_end_matches('.')
            } else {
                &shared
            };
            let messages = names
                .chunks(CHECKS_MAX)
                .map(|names| format!("there is no certificate for {}: {reason}.", names.join(", ")));
            checks.extend(messages.map(|message| HealthCode::AcmeFailing.check(message)));
        }
        checks.sort_by_key(|check| std::cmp::Reverse(check.severity));
        if let Some(more @ 1..) = checks.len().checked_sub(CHECKS_MAX) {
            checks.truncate(CHECKS_MAX);
            let message = format!("there are {more} more problems with certificates: see `everpost cert list`.");
            checks.push(HealthCode::AcmeFailing.check(message));
        }
        *self.lock() = checks;
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Check>> {
        self.0.lock()
    }
}

/// Whether a certificate is for an optional name that never had one, and at which the authority did not find the
/// cluster. No client misses it. It is still ordered, so it appears once the name is published.
pub(crate) fn is_dispensable(plan: &Plan, id: &CertificateId, certificate: &Certificate) -> bool {
    // DNS-01 does not contact the name, so its failure says nothing about where the name leads.
    if plan.uses_dns || plan.needed.contains(&id.name) || certificate.is_issued() {
        return false;
    }

    let failure = certificate.failure.as_ref();
    failure.is_some_and(|failure| leads_elsewhere(&failure.reason, &id.name))
}

/// Whether the authority found no address for the name, no server, or another server (RFC 8555 6.7).
fn leads_elsewhere(reason: &str, name: &str) -> bool {
    let has_type = |kind: &str| reason.contains(&format!("(urn:ietf:params:acme:error:{kind})"));
    let is_unreached = ["dns", "connection", "tls", "unauthorized"].into_iter().any(has_type);
    // Some versions of Pebble report a name without an address in this way.
    let is_unresolved = has_type("malformed") && reason.contains("resolv");

    (is_unreached || is_unresolved) && reason.contains(name)
}

/// A reason without URLs and without the name, so that names with one problem share it. `cert list` has it whole.
fn brief(reason: &str, name: &str) -> String {
    // RFC 8555 6.7.
    let problems = [
        ("dns", "the authority cannot find the name in DNS"),
        (
            "connection",
            "the authority cannot connect to the name: check its DNS records and port 80",
        ),
        (
            "unauthorized",
            "the authority got a wrong answer to its challenge: check the name's DNS records",
        ),
    ];
    let reason = reason.trim_end_matches('.');
    let known = problems.iter().find_map(|(kind, text)| {
        let (detail, rest) = reason.split_once(&format!("(urn:ietf:params:acme:error:{kind})"))?;
        detail.contains(name).then(|| format!("{text}{rest}"))
    });
    known.unwrap_or_else(|| reason.to_owned())
}

fn check(id: &CertificateId, certificate: &Certificate, now: u64) -> Option<Check> {
    let Certificate {
        not_before, not_after, ..
    } = *certificate;
    // The authority may suggest a time in the last quarter.
    let overdue = certificate.renewal_time() + not_after.saturating_sub(not_before) / 30;
    let is_late = certificate.is_issued() && now >= last_part(not_before, not_after, 4).max(overdue);
    let reason = match &certificate.failure {
        Some(failure) => brief(&failure.reason, &id.name),
        None if is_late => "no node has completed an order; see `everpost worker list`".to_owned(),
        None => return None,
    };
    let (name, time) = (id.label(), format_time(not_after));
    Some(if now < not_after {
        let message = format!("the certificate for {name} expires at {time} and was not renewed: {reason}.");
        HealthCode::AcmeFailing.check(message)
    } else {
        Check {
            severity: admin_types::Health::Error,
            ..HealthCode::AcmeFailing.check(format!("the certificate for {name} expired at {time}: {reason}."))
        }
    })
}

/// The certificates that exist or are wanted.
///
/// # Errors
/// [`RecordError`], if the local replica cannot be read.
pub fn list(
    directory: &Directory,
    UnixMillis(now): UnixMillis,
) -> BoxFuture<'_, Result<api::Certificates, RecordError>> {
    Box::pin(async move {
        let plan = Plan::read(directory).await?;
        let holder = LeaseRecord::load(directory).await?.value.holder;
        let stored = records::certificates(directory).await?;
        let wanted: BTreeSet<&CertificateId> = plan.iter().flat_map(|plan| &plan.wanted).collect();
        let issued = stored.iter().filter(|(_, record)| record.value.is_issued());
        let ids: BTreeSet<&CertificateId> = issued.map(|(id, _)| id).chain(wanted.iter().copied()).collect();
        let missing = Certificate::default();
        let describe = |id: &CertificateId| {
            let certificate = stored.get(id).map_or(&missing, |record| &record.value);
            let (is_issued, plan) = (certificate.is_issued(), plan.as_ref().filter(|_| wanted.contains(id)));
            let holder = holder.as_ref().filter(|holder| holder.certificate() == *id);
            let state = match plan {
                None => "unused",
                Some(_) if holder.is_some() => "ordering",
                Some(_) if is_issued && certificate.not_after <= now => "expired",
                Some(_) if certificate.failure.is_some() => "failing",
                Some(_) if is_issued => "valid",
                Some(_) => "pending",
            };
            api::Certificate {
                name: id.name.clone(),
                state: state.to_owned(),
                expires: is_issued.then_some(certificate.not_after),
                next_order: plan.map(|plan| certificate.next_order(plan, now)),
                key_sha256: is_issued.then(|| certificate.key.sha256.clone()),
                ordering_node: holder.map(|holder| holder.node),
                error: certificate.failure.as_ref().map(|failure| failure.reason.clone()),
                explanation_url: certificate.schedule().and_then(|it| it.explanation_url.clone()),
            }
        };
        Ok(api::Certificates {
            directory: plan.as_ref().map(|plan| plan.url.clone()),
            certificates: ids.iter().copied().filter(|id| !id.is_rsa).map(describe).collect(),
            rsa_certificates: ids.iter().copied().filter(|id| id.is_rsa).map(describe).collect(),
        })
    })
}

/// Why no renewal was requested.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    /// ACME is off.
    #[error("ACME is off: switch it on with `everpost cert enable`")]
    Off,
    /// The cluster wants no certificate for the name.
    #[error("no certificate is ordered for {0}: see `everpost cert list`, and the setting acme.extra_names")]
    NoSuchName(Domain),
    /// The directory failed.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Makes the certificates of one name, or all, due at once, and returns the names. It replaces any earlier request.
///
/// # Errors
/// [`RenewError`].
pub fn request_renewal<'a>(
    directory: &'a Directory,
    name: Option<&'a Domain>,
    new_key: bool,
) -> BoxFuture<'a, Result<Vec<String>, RenewError>> {
    Box::pin(async move {
        directory.confirm().await.map_err(RecordError::from)?;
        let mut wanted = Plan::read(directory).await?.ok_or(RenewError::Off)?.wanted;
        if let Some(name) = name {
            wanted.retain(|id| id.name == name.as_str());
            if wanted.is_empty() {
                return Err(RenewError::NoSuchName(name.clone()));
            }
        }
        for id in &wanted {
            directory.retry(|| request(directory, id, new_key)).await?;
        }
        Ok(wanted.into_iter().filter(|id| !id.is_rsa).map(|id| id.name).collect())
    })
}

async fn request(directory: &Directory, id: &CertificateId, new_key: bool) -> Result<(), RecordError> {
    let mut record = id.load(directory).await?;
    (record.value.is_requested, record.value.wants_new_key) = (true, new_key);
    if let Some(failure) = &mut record.value.failure {
        failure.retry_at = 0;
    }
    id.save(directory, &record).await
}

/// The certificates that get a health check of their own.
const CHECKS_MAX: usize = 5;
