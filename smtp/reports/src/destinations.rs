//! Where a domain wants its reports, according to DNS.

use std::time::Duration;

use core_types::{Address, Domain};
use dns::{Dns, DnsError, RecordType};

/// The destinations that get one report. RFC 7489 6.2 asks for at least two.
pub(crate) const DESTINATIONS_MAX: usize = 5;
/// The time for one lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Destinations {
    pub(crate) addresses: Vec<Address>,
    pub(crate) urls: Vec<String>,
}

/// RFC 8460 3: a domain must have exactly one record.
pub(crate) async fn for_tls(dns: &dyn Dns, domain: &Domain) -> Result<Destinations, String> {
    let mut found = Destinations::default();
    if let [record] = records(dns, &format!("_smtp._tls.{domain}"), "TLSRPTv1")
        .await?
        .as_slice()
    {
        for uri in uris(record) {
            match strip_scheme(uri, "https:") {
                Some(_) => found.urls.push(uri.to_owned()),
                None => found.addresses.extend(strip_scheme(uri, "mailto:").and_then(address)),
            }
        }
    }
    Ok(found)
}

/// RFC 7489 7.1: an address of another organisation gets reports only if its domain agrees to it. Otherwise anybody
/// could direct the reports of all receivers at a victim.
pub(crate) async fn for_dmarc(dns: &dyn Dns, domain: &Domain, report_to: &[String]) -> Result<Destinations, String> {
    let (mut addresses, mut failure) = (Vec::new(), None);
    for to in report_to.iter().filter_map(|text| address(text)) {
        match authorized(dns, domain, to).await {
            Ok(found) => addresses.extend(found),
            Err(error) => failure = Some(error),
        }
    }
    // One lame domain must not keep the report from the others.
    if let Some(error) = failure.filter(|_| addresses.is_empty()) {
        return Err(error);
    }
    addresses.sort();
    addresses.dedup();
    addresses.truncate(DESTINATIONS_MAX);
    let urls = Vec::new();
    Ok(Destinations { addresses, urls })
}

/// The addresses that get the reports which `domain` directs to `to`.
async fn authorized(dns: &dyn Dns, domain: &Domain, to: Address) -> Result<Vec<Address>, String> {
    if is_same_organization(dns, domain.as_str(), to.domain.as_str()).await? {
        return Ok(vec![to]);
    }
    let consent = records(dns, &format!("{domain}._report._dmarc.{}", to.domain), "DMARC1").await?;
    let Some(record) = consent.first() else {
        tracing::info!(%domain, to = to.to_string(), "the destination has not agreed to get DMARC reports");
        return Ok(Vec::new());
    };
    // The record may name other addresses, but only in its own domain.
    let others = uris(record).filter_map(|uri| strip_scheme(uri, "mailto:").and_then(address));
    Ok(match others.collect::<Vec<Address>>() {
        others if others.is_empty() => vec![to],
        others if others.iter().all(|other| other.domain == to.domain) => others,
        _ => Vec::new(),
    })
}

/// Whether the closest common ancestor publishes a DMARC record, and not as a public suffix (`psd=y`, RFC 9989).
async fn is_same_organization(dns: &dyn Dns, domain: &str, host: &str) -> Result<bool, String> {
    let pairs = domain.rsplit('.').zip(host.rsplit('.'));
    let mut labels: Vec<&str> = pairs.take_while(|(a, b)| a == b).map(|(label, _)| label).collect();
    labels.reverse();
    let ancestor = labels.join(".");
    if ancestor == domain || labels.len() < 2 {
        return Ok(ancestor == domain);
    }
    let records = records(dns, &format!("_dmarc.{ancestor}"), "DMARC1").await?;
    Ok(matches!(records.as_slice(), [record] if tag(record, "psd") != Some("y")))
}

/// The TXT records that start with `v=VERSION`.
async fn records(dns: &dyn Dns, name: &str, version: &str) -> Result<Vec<String>, String> {
    let answer = match tokio::time::timeout(LOOKUP_TIMEOUT, dns.lookup(name, RecordType::TXT)).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(DnsError::NoSuchName)) => return Ok(Vec::new()),
        Ok(Err(DnsError::Unavailable(why))) => return Err(format!("DNS does not answer for {name}: {why}")),
        Err(_) => return Err(format!("DNS does not answer for {name}")),
    };
    let texts = answer.texts().filter_map(|text| String::from_utf8(text).ok());
    let has_version = |text: &String| text.split(';').next().and_then(|first| tag(first, "v")) == Some(version);
    Ok(texts.filter(has_version).collect())
}

fn tag<'a>(record: &'a str, wanted: &str) -> Option<&'a str> {
    let mut tags = record.split(';').filter_map(|tag| tag.split_once('='));
    tags.find_map(|(name, value)| name.trim().eq_ignore_ascii_case(wanted).then(|| value.trim()))
}

fn uris(record: &str) -> impl Iterator<Item = &str> {
    let uris = tag(record, "rua").unwrap_or_default().split(',');
    uris.map(str::trim).take(DESTINATIONS_MAX)
}

fn strip_scheme<'a>(uri: &'a str, scheme: &str) -> Option<&'a str> {
    let (start, rest) = uri.split_at_checked(scheme.len())?;
    start.eq_ignore_ascii_case(scheme).then_some(rest)
}

/// Without a size limit (`!10m`) or header fields (`?subject=`).
fn address(text: &str) -> Option<Address> {
    let address = Address::parse(text.split(['!', '?']).next()?).ok()?;
    (address.is_ascii() && !address.domain.is_literal()).then_some(address)
}
