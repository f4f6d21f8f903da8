//! Whether a published SPF record covers an address (RFC 7208 4.6). Terms that depend on a message never match.

use std::net::IpAddr;

use core_types::{BoxFuture, Domain};
use dns::{Dns, DnsError, RecordType};

use crate::record::{text, version_tag};

/// Terms that may cause a lookup, and hosts of one `mx` term (RFC 7208 4.6.4).
const LOOKUPS_MAX: usize = 10;

/// Why a record has no result.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SpfError {
    /// Receivers get `permerror`.
    Invalid(String),
    Unavailable(String),
}

/// Whether the SPF record of `domain` gives `pass` for `address`.
pub(crate) async fn passes(dns: &dyn Dns, domain: &str, address: IpAddr) -> Result<bool, SpfError> {
    Evaluation {
        dns,
        address,
        lookups: 0,
    }
    .check_host(domain)
    .await
}

/// An answer in which a name that does not exist has no records.
pub(crate) fn or_empty<T: Default>(answer: Result<T, DnsError>) -> Result<T, String> {
    answer.or_else(|error| match error {
        DnsError::NoSuchName => Ok(T::default()),
        DnsError::Unavailable(why) => Err(why),
    })
}

struct Evaluation<'a> {
    dns: &'a dyn Dns,
    address: IpAddr,
    lookups: usize,
}

impl Evaluation<'_> {
    fn check_host<'a>(&'a mut self, domain: &'a str) -> BoxFuture<'a, Result<bool, SpfError>> {
        Box::pin(async move {
            let answer = self.dns.lookup(domain, RecordType::TXT).await;
            let mut records = or_empty(answer).map_err(SpfError::Unavailable)?.records;
            records.retain(|record| version_tag(record).as_deref() == Some("spf1"));
            let [record] = records.as_slice() else {
                let count = records.len();
                return Err(SpfError::Invalid(format!(
                    "{domain} has {count} SPF records instead of one"
                )));
            };
            let (record, mut redirect) = (text(record).to_ascii_lowercase(), None);
            for term in record.split_whitespace().skip(1) {
                if let Some((modifier, target)) = term.split_once('=') {
                    redirect = redirect.or_else(|| (modifier == "redirect").then_some(target));
                } else if self
                    .matches(term.trim_start_matches(['+', '-', '~', '?']), domain)
                    .await?
                {
                    return Ok(!term.starts_with(['-', '~', '?']));
                }
            }
            let Some(target) = redirect else { return Ok(false) };
            self.count_lookup()?;
            self.check_host(target).await
        })
    }

    async fn matches(&mut self, term: &str, domain: &str) -> Result<bool, SpfError> {
        let invalid = || SpfError::Invalid(format!("the term {term:?} is malformed"));
        let (term, prefixes) = term.split_at(term.find('/').unwrap_or(term.len()));
        let (mechanism, target) = term.split_once(':').unwrap_or((term, domain));
        let target = target.trim_end_matches('.');
        if !matches!(mechanism, "all" | "ip4" | "ip6") {
            self.count_lookup()?;
        }
        let hosts = match mechanism {
            "all" => return Ok(true),
            "ip4" | "ip6" => {
                let network = target.parse().map_err(|_| invalid())?;
                return is_within(self.address, network, prefixes).ok_or_else(invalid);
            }
            "exists" | "ptr" => return Ok(false),
            _ if target.contains('%') => return Ok(false),
            "include" => return self.check_host(target).await,
            "a" => vec![target.to_owned()],
            "mx" => {
                let answer = self
                    .dns
                    .mail_exchangers(&Domain::parse(target).map_err(|_| invalid())?)
                    .await;
                let found = or_empty(answer).map_err(SpfError::Unavailable)?;
                found.into_iter().take(LOOKUPS_MAX).map(|mx| mx.host).collect()
            }
            _ => return Err(invalid()),
        };
        // RFC 7208 5.6: `/24//64`.
        let (ipv4, ipv6) = prefixes.split_once("//").unwrap_or((prefixes, ""));
        let prefix = if self.address.is_ipv6() { ipv6 } else { ipv4 };
        for host in hosts {
            for network in or_empty(self.dns.addresses(&host).await)
                .map_err(SpfError::Unavailable)?
                .known
            {
                if is_within(self.address, network, prefix).ok_or_else(invalid)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn count_lookup(&mut self) -> Result<(), SpfError> {
        self.lookups += 1;
        match self.lookups > LOOKUPS_MAX {
            true => Err(SpfError::Invalid(format!(
                "it needs more than {LOOKUPS_MAX} DNS lookups"
            ))),
            false => Ok(()),
        }
    }
}

/// `None` if the prefix length is malformed.
fn is_within(address: IpAddr, network: IpAddr, prefix: &str) -> Option<bool> {
    let (difference, bits) = match (address, network) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (u128::from(one.to_bits() ^ other.to_bits()), 32_u32),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits(), 128),
        _ => return Some(false),
    };
    let length = if prefix.is_empty() {
        bits
    } else {
        prefix.trim_start_matches('/').parse().ok()?
    };
    Some(difference.checked_shr(bits.checked_sub(length)?).unwrap_or(0) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::FakeDns;

    #[tokio::test]
    async fn any_way_to_list_an_address_passes() {
        for (terms, expected) in [
            ("IP4:192.0.2.0/24 -all", Some(true)),
            ("ip6:2001:db8::/32 mx -all", Some(true)),
            ("a:near.test/30//64", Some(true)),
            ("include:other.test -all", Some(true)),
            ("redirect=other.test", Some(true)),
            ("a:near.test exists:%{i}.a.test ~all", Some(false)),
            ("-ip4:192.0.2.1 mx", Some(false)),
            ("include:a.test mx", None),
            ("include:missing.test mx", None),
            ("ip4:192.0.2.0/33", None),
            ("ipv4:192.0.2.1", None),
        ] {
            let dns = FakeDns::new(&[
                &format!("a.test TXT v=spf1 {terms}"),
                "a.test MX 10 mx.a.test",
                "mx.a.test A 192.0.2.1",
                "near.test A 192.0.2.2",
                "other.test TXT v=spf1 ip4:192.0.2.1 -all",
            ]);
            assert_eq!(
                passes(&dns, "a.test", [192, 0, 2, 1].into()).await.ok(),
                expected,
                "{terms}"
            );
        }
    }
}
