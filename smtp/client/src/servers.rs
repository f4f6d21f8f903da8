//! From a route to servers, and from a server to addresses.

use std::net::{IpAddr, SocketAddr};

use core_types::limits::{RELAY_ADDRESSES_MAX, RELAY_DNS_TIMEOUT};
use core_types::{Domain, Entropy};

use crate::client::Settings;
use crate::outcome::NO_DNS;
use crate::policy::Check;
use crate::{Addresses, Dns, DnsError, Fingerprint, Login, Outcome, Route, RouteTls, SmartHost, Status, mx};

/// A server that may take the message.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    /// Its name, or its address.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) security: Security,
    pub(crate) login: Option<Login>,
    pub(crate) pin: Option<Fingerprint>,
    /// Its DANE or MTA-STS policy, once that is looked up.
    pub(crate) check: Option<Check>,
    /// The operator has named it: it may be anywhere.
    pub(crate) is_chosen: bool,
}

/// What TLS a connection must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Security {
    /// From the first octet, with a good certificate.
    Implicit,
    /// By STARTTLS, with a good certificate.
    StartTls,
    /// By STARTTLS, with any certificate that meets the policy.
    Encrypted,
    /// By STARTTLS where it is offered and works.
    Opportunistic,
}

/// Where a server is reached.
#[derive(Default)]
pub(crate) struct Resolved {
    /// In the order in which they are tried.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The deferral for IPv4, if only the A lookup failed.
    pub(crate) ipv4_failure: Option<Outcome>,
}

/// Finds servers.
pub(crate) struct Finder<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) dns: &'a dyn Dns,
    pub(crate) entropy: &'a dyn Entropy,
}

impl Finder<'_> {
    /// The servers of a route, in the order in which they are tried.
    pub(crate) async fn servers(
        &self,
        domain: &Domain,
        route: &Route,
        require_tls: bool,
    ) -> Result<Vec<Server>, Outcome> {
        let security = if require_tls {
            Security::StartTls
        } else {
            Security::Opportunistic
        };
        match route {
            Route::SmartHost(chosen) => Ok(vec![smart_host(chosen, security)]),
            Route::Mx => {
                let server = |host| Server {
                    host,
                    port: self.settings.port,
                    security,
                    login: None,
                    pin: None,
                    check: None,
                    is_chosen: false,
                };
                Ok(self.hosts(domain).await?.into_iter().map(server).collect())
            }
        }
    }

    async fn hosts(&self, domain: &Domain) -> Result<Vec<String>, Outcome> {
        if let Some(address) = literal(domain) {
            return Ok(vec![address.to_string()]);
        }
        let records = in_time(self.dns.mail_exchangers(domain))
            .await
            .map_err(|error| match error {
                DnsError::NoSuchName => no_such_domain(domain),
                DnsError::Unavailable(why) => no_answer(domain.as_str(), &why),
            })?;
        mx::servers(domain, records, &self.settings.hostname, self.entropy)
    }

    /// Where a server is reached.
    pub(crate) async fn addresses(&self, domain: &Domain, server: &Server) -> Result<Resolved, Outcome> {
        let host = server.host.as_str();
        let Addresses { known, missing } = match host.parse::<IpAddr>() {
            Ok(address) => vec![address].into(),
            Err(_) => in_time(self.dns.addresses(host)).await.or_else(|error| match error {
                DnsError::NoSuchName => Ok(Addresses::default()),
                DnsError::Unavailable(why) => Err(no_answer(host, &why)),
            })?,
        };
        if known.is_empty() {
            return Err(if server.is_chosen {
                let text = format!("the server {host} of the route has no address: correct the route");
                Outcome::unreached(Status(4, 4, 4), text)
            } else if host == domain.as_str() {
                no_such_domain(domain)
            } else {
                let text =
                    format!("the mail server {host} of {domain} has no address: contact its postmaster by other means");
                Outcome::never(Status(5, 4, 4), text)
            });
        }
        let is_used = |address: &IpAddr| match address.to_canonical() {
            IpAddr::V4(_) => self.settings.ipv4,
            IpAddr::V6(_) => self.settings.ipv6,
        };
        let may_go =
            |address: &IpAddr| server.is_chosen || self.settings.allow_private || outbound::is_public(*address);
        let used: Vec<IpAddr> = known.iter().copied().filter(is_used).collect();
        // Another way out may lead to the other kind.
        if used.is_empty() || (!used.iter().any(may_go) && known.iter().any(may_go)) {
            let text = format!(
                "the server {host} has only addresses of a kind that this server does not use (`ipv4`, `ipv6` in [relay])"
            );
            return Err(Outcome::unreached(Status(4, 4, 4), text));
        }
        let allowed: Vec<IpAddr> = used.iter().copied().filter(may_go).collect();
        if allowed.is_empty() {
            if let Some(why) = missing {
                return Err(no_answer(host, &why));
            }
            let first = used.first().map(ToString::to_string).unwrap_or_default();
            let text = format!(
                "the mail server {host} of {domain} has the private address {first}, to which no mail is sent: \
                 set a route for the domain if that is wanted"
            );
            return Err(Outcome::never(Status(5, 4, 4), text));
        }
        let lacks_ipv4 = self.settings.ipv4 && known.iter().all(IpAddr::is_ipv6);
        let ordered = order(allowed, self.entropy).into_iter();
        Ok(Resolved {
            addresses: ordered.map(|address| SocketAddr::new(address, server.port)).collect(),
            ipv4_failure: missing.filter(|_| lacks_ipv4).map(|why| no_answer(host, &why)),
        })
    }
}

/// Both kinds by turns, IPv6 first: one kind without a way out costs one attempt and not all of them.
fn order(addresses: Vec<IpAddr>, entropy: &dyn Entropy) -> Vec<IpAddr> {
    let drawn = addresses.into_iter().map(|address| (entropy.below(u64::MAX), address));
    let mut drawn: Vec<(u64, IpAddr)> = drawn.collect();
    drawn.sort();
    let (mut sixes, mut fours) = (0, 0);
    let mut ordered = Vec::new();
    for (_, address) in drawn {
        let place = if address.is_ipv4() { &mut fours } else { &mut sixes };
        ordered.push((*place, address.is_ipv4(), address));
        *place += 1;
    }
    ordered.sort();
    let ordered = ordered.into_iter().map(|(_, _, address)| address);
    ordered.take(RELAY_ADDRESSES_MAX).collect()
}

fn smart_host(chosen: &SmartHost, at_least: Security) -> Server {
    let security = match chosen.tls {
        RouteTls::Implicit => Security::Implicit,
        RouteTls::StartTls => Security::StartTls,
        RouteTls::Opportunistic if chosen.pin.is_some() => Security::StartTls,
        RouteTls::Opportunistic => at_least,
    };
    Server {
        host: chosen.host.clone(),
        port: chosen.port,
        security,
        login: chosen.login.clone(),
        pin: chosen.pin,
        check: None,
        is_chosen: true,
    }
}

/// The address in `[192.0.2.1]` and `[ipv6:2001:db8::1]`.
fn literal(domain: &Domain) -> Option<IpAddr> {
    let inner = domain.as_str().strip_prefix('[')?.strip_suffix(']')?;
    inner.strip_prefix("ipv6:").unwrap_or(inner).parse().ok()
}

async fn in_time<T>(question: impl Future<Output = Result<T, DnsError>>) -> Result<T, DnsError> {
    tokio::time::timeout(RELAY_DNS_TIMEOUT, question)
        .await
        .unwrap_or_else(|_| Err(DnsError::Unavailable(format!("no answer within {RELAY_DNS_TIMEOUT:?}"))))
}

fn no_such_domain(domain: &Domain) -> Outcome {
    let text = format!("the domain {domain} does not exist or has no mail server: see whether the address is right");
    Outcome::never(Status(5, 1, 2), text)
}

pub(crate) fn no_answer(name: &str, why: &str) -> Outcome {
    Outcome::unreached(Status(4, 4, 3), format!("{NO_DNS} for {name}: {why}"))
}

#[cfg(test)]
mod tests {
    use platform::SeededEntropy;

    use super::*;

    #[test]
    fn both_kinds_of_addresses_come_by_turns() {
        for (count, tried) in [(3, 3), (4, 4), (5, 4)] {
            let all = ["192.0.2.1", "192.0.2.2", "2001:db8::1", "192.0.2.3", "192.0.2.4"];
            let all: Vec<IpAddr> = all.iter().take(count).map(|address| address.parse().unwrap()).collect();
            for seed in 0..20 {
                let ordered = order(all.clone(), &SeededEntropy::new(seed));
                assert_eq!(ordered.len(), tried);
                assert!(ordered[0].is_ipv6() && ordered[1].is_ipv4(), "{ordered:?}");
            }
        }
    }

    #[test]
    fn addresses_in_brackets_are_their_own_servers() {
        for (text, address) in [
            ("[192.0.2.1]", Some("192.0.2.1")),
            ("[IPv6:2001:db8::1]", Some("2001:db8::1")),
            ("x.example", None),
        ] {
            let domain = Domain::parse(text).unwrap();
            assert_eq!(literal(&domain), address.map(|address| address.parse().unwrap()));
        }
    }
}
