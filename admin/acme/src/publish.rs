//! What any node shows to the outside: responses to challenges, and TLSA records.

use std::collections::BTreeSet;

use async_trait::async_trait;
use core_types::Domain;
use directory::{Directory, RecordError};
use dns::{RecordSource, RecordType, ZoneRecord};

use crate::lease::{Challenge, LeaseRecord};
use crate::plan::{Plan, is_within};
use crate::records::{self, Certificate, CertificateId, Report};

/// The response to the HTTP-01 challenge with this token (RFC 8555 8.3), whichever node is ordering.
///
/// # Errors
/// [`RecordError`], if the directory cannot tell.
pub async fn http_response(directory: &Directory, token: &str) -> Result<Option<String>, RecordError> {
    let response = |pending: Option<(String, Challenge)>| {
        let (_, challenge) = pending?;
        (!challenge.is_dns && challenge.token == token).then_some(challenge.response)
    };
    if let Some(response) = response(pending(directory).await?) {
        return Ok(Some(response));
    }
    if !Plan::is_on(directory).await? {
        return Ok(None);
    }
    // The authority can be faster than replication.
    directory.confirm().await?;
    Ok(response(pending(directory).await?))
}

/// The name that is being validated, and its challenge.
async fn pending(directory: &Directory) -> Result<Option<(String, Challenge)>, RecordError> {
    let holder = LeaseRecord::load(directory).await?.value.holder;
    Ok(holder.and_then(|holder| Some((holder.name, holder.challenge?))))
}

/// The TLSA records of the MX hosts, and the TXT record of a DNS-01 challenge.
pub struct Records(pub Directory);

impl Records {
    async fn read(&self, domain: &Domain) -> Result<Vec<ZoneRecord>, RecordError> {
        let (directory, mut found) = (&self.0, Vec::new());
        if let Some((name, challenge)) = pending(directory).await?
            && challenge.is_dns
            && is_within(&name, domain.as_str())
        {
            found.push(ZoneRecord {
                name: format!("_acme-challenge.{name}"),
                kind: RecordType::TXT,
                value: challenge.response,
                purpose: "Proves to the certificate authority that the name is ours, while an order lasts.".to_owned(),
            });
        }
        if !Plan::is_on(directory).await? {
            return Ok(found);
        }
        let hosts = directory.host_names().await?.map(|hosts| hosts.mx).unwrap_or_default();
        for host in hosts.iter().map(Domain::as_str) {
            if !is_within(host, domain.as_str()) {
                continue;
            }
            let certificate = CertificateId::new(host, false).load(directory).await?.value;
            let rsa = CertificateId::new(host, true).load(directory).await?.value;
            for hash in tlsa_keys(host, &certificate, &rsa, &records::reports(directory).await?) {
                let purpose = if hash == certificate.next_key.sha256 || hash == rsa.next_key.sha256 {
                    "DANE: the next key, published ahead so that it can replace the current one at any time."
                } else if hash == rsa.key.sha256 {
                    "DANE: this host's RSA key, for senders that cannot use ECDSA. Publish it only with the others."
                } else {
                    "DANE: lets senders verify this host's key. It takes effect only with DNSSEC."
                };
                found.push(ZoneRecord {
                    name: format!("_25._tcp.{host}"),
                    kind: RecordType::TLSA,
                    // DANE-EE, SubjectPublicKeyInfo, SHA-256 (RFC 7672 3.1).
                    value: format!("3 1 1 {hash}"),
                    purpose: purpose.to_owned(),
                });
            }
        }
        Ok(found)
    }
}

#[async_trait]
impl RecordSource for Records {
    async fn records(&self, domain: &Domain) -> Result<Vec<ZoneRecord>, String> {
        self.read(domain).await.map_err(|error| error.to_string())
    }
}

/// The keys that nodes serve or will serve for a host. None if any node may serve another, as senders would refuse it.
fn tlsa_keys(host: &str, certificate: &Certificate, rsa: &Certificate, reports: &[Option<Report>]) -> BTreeSet<String> {
    let is_front = |report: &&Option<Report>| report.as_ref().is_none_or(|report| report.is_front);
    let served = reports.iter().filter(is_front);
    let served = served.map(|report| report.as_ref()?.keys.get(host).cloned());
    match served.collect::<Option<BTreeSet<String>>>() {
        Some(mut keys) if !keys.is_empty() && certificate.is_issued() => {
            for issued in [certificate, rsa].into_iter().filter(|it| it.is_issued()) {
                keys.extend([issued.key.sha256.clone(), issued.next_key.sha256.clone()]);
            }
            keys.extend(
                reports
                    .iter()
                    .flatten()
                    .filter_map(|report| report.rsa_keys.get(host).cloned()),
            );
            keys
        }
        _ => BTreeSet::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tlsa_records_cover_every_node_or_are_withheld() {
        let mut certificate = Certificate {
            chain: "chain".to_owned(),
            ..Certificate::default()
        };
        (certificate.key.sha256, certificate.next_key.sha256) = ("b".to_owned(), "c".to_owned());
        let front = |key: Option<&str>| {
            Some(Report {
                is_front: true,
                has_http: false,
                has_https: false,
                rsa_keys: [].into(),
                keys: key.map(|key| ("mx".to_owned(), key.to_owned())).into_iter().collect(),
            })
        };
        for (other, expected) in [
            (front(Some("b")), "bc"),
            (front(Some("a")), "abc"),
            (Some(Report::default()), "bc"),
            (front(None), ""),
            (None, ""),
        ] {
            let keys = tlsa_keys(
                "mx",
                &certificate,
                &Certificate::default(),
                &[front(Some("b")), other.clone()],
            );
            assert_eq!(String::from_iter(keys), expected, "{other:?}");
        }
    }
}
