//! Who a sender is: its network, and the domains that SPF and DKIM prove.

use std::net::IpAddr;

use ipnet::IpNet;
use mailauth::{Results, Verdict, is_within};

/// The network of a client, with a prefix of `ipv4_prefix` bits for IPv4 and of 64 for IPv6.
pub(super) fn network(client: IpAddr, ipv4_prefix: u8) -> String {
    let client = client.to_canonical();
    let prefix = if client.is_ipv4() { ipv4_prefix } else { 64 };
    IpNet::new_assert(client, prefix).trunc().to_string()
}

/// The domains for which SPF, DKIM or DMARC passed.
pub(super) fn proven_domains(results: &Results) -> impl Iterator<Item = &str> {
    let signatures = results.dkim.iter().map(|dkim| (dkim.verdict, &dkim.domain));
    let (spf, dmarc) = (&results.spf, &results.dmarc);
    [(dmarc.verdict, &dmarc.header_from), (spf.verdict, &spf.domain)]
        .into_iter()
        .chain(signatures)
        .filter(|(verdict, _)| *verdict == Verdict::Pass)
        .map(|(_, domain)| domain.as_str())
}

/// Whether the domain, a parent or a subdomain is proven.
pub(crate) fn is_proven(results: &Results, domain: &str) -> bool {
    proven_domains(results).any(|proven| is_within(proven, domain) || is_within(domain, proven))
}

/// Whether the domain's SPF record was looked for, and neither it nor a DMARC policy speaks against the message.
pub(crate) fn is_plausible(results: &Results, domain: &str) -> bool {
    let (spf, dmarc) = (&results.spf, &results.dmarc);
    let fails_dmarc = dmarc.verdict == Verdict::Fail && dmarc.header_from == domain;
    spf.domain == domain && !matches!(spf.verdict, Verdict::Fail | Verdict::SoftFail) && !fails_dmarc
}

/// Whether a name is within one of the domains that a setting lists.
pub(super) fn is_among(name: &str, setting: &str) -> bool {
    let mut domains = setting.split([',', ' ']).filter(|domain| !domain.is_empty());
    domains.any(|domain| is_within(name, domain))
}

/// A name and then each of its parents.
pub(super) fn ancestors(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1))
}
