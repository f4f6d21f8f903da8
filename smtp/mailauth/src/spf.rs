//! SPF's `check_host()` (RFC 7208 4).

use std::net::IpAddr;

use core_types::{Address, BoxFuture, Domain};
use dns::RecordType;
use mail_auth::common::parse::TxtRecordParser;
use mail_auth::spf::{Macro, Mechanism, Qualifier, Spf as Record, Variables};

use crate::lookup::{Lookups, NAME_BYTES_MAX, ancestors, is_within};
use crate::{Spf, Verdict};

/// Terms that need DNS, lookups that find nothing, and the hosts of one `mx` (RFC 7208 4.6.4).
const TERMS_MAX: u32 = 10;
const VOID_LOOKUPS_MAX: u32 = 2;
const MX_HOSTS_MAX: usize = 10;
/// Bytes of a record. It bounds what macros expand to.
const RECORD_BYTES_MAX: usize = 8 * 1024;

/// Checks the domain of MAIL FROM, or the HELO name if the reverse-path is null (RFC 7208 2.4).
pub(crate) async fn check(dns: Lookups<'_>, client: IpAddr, hello: &str, sender: Option<&Address>) -> Spf {
    let domain = sender.map_or_else(|| Domain::parse(hello).ok(), |sender| Some(sender.domain.clone()));
    let domain = domain.filter(|domain| !domain.is_literal());
    let domain = domain.map(|domain| domain.to_string()).unwrap_or_default();
    let local_part = sender.map_or("postmaster", |sender| sender.local_part.as_str());
    let mut evaluation = Evaluation {
        dns,
        client,
        hello,
        sender: format!("{local_part}@{domain}"),
        terms: 0,
        void_lookups: 0,
    };
    // RFC 7208 4.3: a name with one label has no record.
    let verdict = match domain.contains('.') {
        true => evaluation.check_host(&domain).await.unwrap_or_else(|error| error),
        false => Verdict::None,
    };
    Spf {
        verdict,
        domain,
        is_helo: sender.is_none(),
    }
}

/// Its methods fail with `TempError` or `PermError`, which end the whole evaluation.
struct Evaluation<'a> {
    dns: Lookups<'a>,
    client: IpAddr,
    hello: &'a str,
    sender: String,
    terms: u32,
    void_lookups: u32,
}

impl Evaluation<'_> {
    fn check_host<'b>(&'b mut self, domain: &'b str) -> BoxFuture<'b, Result<Verdict, Verdict>> {
        Box::pin(async move {
            let Some(record) = select_record(self.dns.texts(domain).await?)? else {
                return Ok(Verdict::None);
            };
            for directive in &record.directives {
                if self.matches(&directive.mechanism, domain).await? {
                    return Ok(match directive.qualifier {
                        Qualifier::Pass => Verdict::Pass,
                        Qualifier::Fail => Verdict::Fail,
                        Qualifier::SoftFail => Verdict::SoftFail,
                        Qualifier::Neutral => Verdict::Neutral,
                    });
                }
            }
            match &record.redirect {
                Some(target) => self.follow(target, domain).await,
                None => Ok(Verdict::Neutral),
            }
        })
    }

    /// The result of the record that `include` or `redirect` names, which must exist (RFC 7208 5.2, 6.1).
    async fn follow(&mut self, target: &Macro, domain: &str) -> Result<Verdict, Verdict> {
        let target = self.begin_term(target, domain).await?;
        match self.check_host(&target).await? {
            Verdict::None => Err(Verdict::PermError),
            verdict => Ok(verdict),
        }
    }

    async fn matches(&mut self, mechanism: &Mechanism, domain: &str) -> Result<bool, Verdict> {
        let (dns, client) = (self.dns, self.client);
        Ok(match mechanism {
            Mechanism::All => true,
            Mechanism::Ip4 { addr, mask } => is_in(client, &[(*addr).into()], *mask, 0),
            Mechanism::Ip6 { addr, mask } => is_in(client, &[(*addr).into()], 0, *mask),
            Mechanism::Include { macro_string } => self.follow(macro_string, domain).await? == Verdict::Pass,
            Mechanism::A {
                macro_string,
                ip4_mask,
                ip6_mask,
            } => {
                let target = self.begin_term(macro_string, domain).await?;
                let addresses = self.count_void(dns.addresses(&target, client).await?)?;
                is_in(client, &addresses, *ip4_mask, *ip6_mask)
            }
            Mechanism::Mx {
                macro_string,
                ip4_mask,
                ip6_mask,
            } => {
                let target = self.begin_term(macro_string, domain).await?;
                let hosts = self.count_void(dns.hosts(&target, RecordType::MX).await?)?;
                if hosts.len() > MX_HOSTS_MAX {
                    return Err(Verdict::PermError);
                }
                for host in hosts {
                    if is_in(client, &dns.addresses(&host, client).await?, *ip4_mask, *ip6_mask) {
                        return Ok(true);
                    }
                }
                false
            }
            Mechanism::Ptr { macro_string } => {
                let target = self.begin_term(macro_string, domain).await?;
                // RFC 7208 5.5: an error is no match.
                let names = dns.confirmed_names(client).await.unwrap_or_default();
                names.iter().any(|name| is_within(name, &target))
            }
            Mechanism::Exists { macro_string } => {
                let target = self.begin_term(macro_string, domain).await?;
                // RFC 7208 5.7: always an A record.
                let answer = dns.answer(&target, RecordType::A).await?.unwrap_or_default();
                !self.count_void(answer.records)?.is_empty()
            }
        })
    }

    /// Counts a term that needs DNS, and expands its name (RFC 7208 7.3).
    async fn begin_term(&mut self, target: &Macro, domain: &str) -> Result<String, Verdict> {
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return Err(Verdict::PermError);
        }
        let names = match target.needs_ptr() {
            true => self.dns.confirmed_names(self.client).await.unwrap_or_default(),
            false => Vec::new(),
        };
        let client_name = names.iter().find(|name| is_within(name, domain));
        let client_name = client_name.or_else(|| names.first()).map_or("unknown", String::as_str);
        let mut variables = Variables::new();
        variables.set_ip(&self.client);
        variables.set_sender(self.sender.as_bytes());
        variables.set_helo_domain(self.hello.as_bytes());
        variables.set_domain(domain.as_bytes());
        variables.set_validated_domain(client_name.as_bytes());
        let name = target.eval(&variables, domain, false);
        let name = ancestors(name.trim_end_matches('.')).find(|name| name.len() <= NAME_BYTES_MAX);
        Ok(name.unwrap_or_default().to_ascii_lowercase())
    }

    fn count_void<T>(&mut self, found: Vec<T>) -> Result<Vec<T>, Verdict> {
        self.void_lookups += u32::from(found.is_empty());
        if self.void_lookups > VOID_LOOKUPS_MAX {
            return Err(Verdict::PermError);
        }
        Ok(found)
    }
}

/// RFC 7208 4.5.
fn select_record(mut texts: Vec<Vec<u8>>) -> Result<Option<Record>, Verdict> {
    texts.retain(|text| {
        let version = text.split(|byte| *byte == b' ').next();
        version.is_some_and(|version| version.eq_ignore_ascii_case(b"v=spf1"))
    });
    match texts.as_slice() {
        [] => Ok(None),
        [text] if text.len() <= RECORD_BYTES_MAX => Record::parse(text).map(Some).map_err(|_| Verdict::PermError),
        _ => Err(Verdict::PermError),
    }
}

fn is_in(client: IpAddr, networks: &[IpAddr], mask4: u32, mask6: u128) -> bool {
    networks.iter().any(|network| match (client, network) {
        (IpAddr::V4(client), IpAddr::V4(network)) => (client.to_bits() ^ network.to_bits()) & mask4 == 0,
        (IpAddr::V6(client), IpAddr::V6(network)) => (client.to_bits() ^ network.to_bits()) & mask6 == 0,
        _ => false,
    })
}
