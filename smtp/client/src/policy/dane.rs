//! DANE for SMTP (RFC 7672): the lookup of TLSA records, and the check of a certificate chain against them.

use std::fmt;

use core_types::{Domain, hex};
use dns::{RData, RecordType, Validated};
use outbound::tls::public_key;
use ring::digest::{SHA256, SHA512, digest};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde::{Deserialize, Serialize};

use super::chain::verify_chain;
use super::{Failure, FailureKind};
use crate::{Dns, DnsError};

/// Certificates of a chain that are looked at.
const CHAIN_LENGTH_MAX: usize = 10;

/// The TLSA records of a mail server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Dane {
    /// The names that a DANE-TA certificate may have, the TLSA base domain first (RFC 7672 3.2.2).
    pub names: Vec<String>,
    /// At least one, sorted.
    pub records: Vec<Tlsa>,
}

/// A TLSA record (RFC 6698 2.1).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tlsa {
    /// 2 names an issuer (DANE-TA), 3 the server's own certificate (DANE-EE).
    pub usage: u8,
    /// 0 is the certificate, 1 its public key.
    pub selector: u8,
    /// 0 is the whole content, 1 its SHA-256, 2 its SHA-512.
    pub matching: u8,
    /// The content or its digest.
    pub data: Vec<u8>,
}

/// Looks up the TLSA records of one of a domain's mail servers (RFC 7672 2.2).
pub(super) async fn lookup(dns: &dyn Dns, domain: &Domain, host: &str, port: u16) -> Result<Option<Dane>, Failure> {
    let Validated::Secure { name, records } = validated(dns, domain.as_str(), RecordType::MX).await? else {
        return Ok(None);
    };
    // The host comes from a lookup that was not validated.
    let is_host = |record: &RData| match record {
        RData::MX(mx) => mx.exchange.to_ascii().trim_end_matches('.').eq_ignore_ascii_case(host),
        _ => false,
    };
    if !(records.iter().any(is_host) || (records.is_empty() && host == domain.as_str())) {
        return Err(FailureKind::DnssecInvalid.because(format!("the signed MX records do not name {host}")));
    }
    // RFC 7672 2.2.2: name servers of unsigned zones often fail TLSA queries, so they get none.
    let mut bases = match validated(dns, host, RecordType::A).await? {
        Validated::Secure { name, .. } => vec![name, host.to_owned()],
        Validated::SecureAlias => vec![host.to_owned()],
        Validated::Insecure => return Ok(None),
    };
    bases.dedup();
    for base in bases {
        let owner = format!("_{port}._tcp.{base}");
        let Validated::Secure { records, .. } = validated(dns, &owner, RecordType::TLSA).await? else {
            continue;
        };
        let mut records: Vec<Tlsa> = records.into_iter().filter_map(Tlsa::new).collect();
        records.sort();
        if !records.is_empty() {
            let names = vec![base, host.to_owned(), domain.to_string(), name];
            return Ok(Some(Dane { names, records }));
        }
    }
    Ok(None)
}

async fn validated(dns: &dyn Dns, name: &str, kind: RecordType) -> Result<Validated, Failure> {
    match dns.validated(name, kind).await {
        Ok(answer) => Ok(answer),
        // The name is too long to exist.
        Err(DnsError::NoSuchName) => Ok(Validated::Insecure),
        Err(DnsError::Unavailable(why)) => Err(FailureKind::DnssecInvalid.because(format!("{kind} of {name}: {why}"))),
    }
}

impl Dane {
    /// Whether any record is usable. Otherwise any certificate will do (RFC 7672 2.2).
    pub(super) fn authenticates(&self) -> bool {
        self.records.iter().any(Tlsa::is_usable)
    }

    /// Checks a server's chain, its own certificate first.
    ///
    /// # Errors
    /// There are usable records, and none of them authenticates the chain.
    pub fn verify(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Failure> {
        let chain = chain.get(..CHAIN_LENGTH_MAX).unwrap_or(chain);
        let of_usage = |usage: u8| {
            let records = self.records.iter();
            records.filter(move |record| record.usage == usage && record.is_usable())
        };
        // RFC 7672 3.1.1: the names and dates of the certificate do not matter.
        let is_pinned = |leaf: &CertificateDer<'_>| of_usage(DANE_EE).any(|record| record.matches(leaf));
        if !self.authenticates() || chain.first().is_some_and(is_pinned) {
            return Ok(());
        }
        // RFC 7672 3.1.2: the issuer is in the chain, unless the record holds all of it.
        let issuers = chain.iter().skip(1);
        let issuers = issuers.filter(|issuer| of_usage(DANE_TA).any(|record| record.matches(issuer)));
        let published = of_usage(DANE_TA).filter(|record| (record.selector, record.matching) == (0, 0));
        let mut anchors = RootCertStore::empty();
        anchors.add_parsable_certificates(issuers.cloned());
        anchors.add_parsable_certificates(published.map(|record| CertificateDer::from(record.data.as_slice())));
        if anchors.is_empty() {
            return Err(FailureKind::TlsaInvalid.because("no TLSA record matches the certificate"));
        }
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        verify_chain(chain, &anchors, &names, now)
    }
}

impl Tlsa {
    /// `None` for a record of another type.
    #[must_use]
    pub fn new(record: RData) -> Option<Self> {
        let RData::TLSA(record) = record else { return None };
        Some(Self {
            usage: record.cert_usage.into(),
            selector: record.selector.into(),
            matching: record.matching.into(),
            data: record.cert_data,
        })
    }

    /// RFC 7672 3.1.3: the PKIX usages 0 and 1 are not for SMTP.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        let has_length = matches!((self.matching, self.data.len()), (0, 1..) | (1, 32) | (2, 64));
        matches!(self.usage, DANE_TA | DANE_EE) && self.selector <= 1 && has_length
    }

    fn matches(&self, certificate: &[u8]) -> bool {
        let content = match self.selector {
            0 => Some(certificate),
            _ => public_key(certificate).ok().map(|key| key.raw),
        };
        content.is_some_and(|content| match self.matching {
            0 => content == self.data,
            1 => digest(&SHA256, content).as_ref() == self.data,
            _ => digest(&SHA512, content).as_ref() == self.data,
        })
    }
}

impl fmt::Display for Tlsa {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {} {} ", self.usage, self.selector, self.matching)?;
        formatter.write_str(&hex::encode(&self.data).to_ascii_uppercase())
    }
}

const DANE_TA: u8 = 2;
const DANE_EE: u8 = 3;
