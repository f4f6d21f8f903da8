//! SPF's `check_host()` (RFC 7208 4).

pub(crate) mod fuzzing;
mod macros;
mod record;

use std::net::IpAddr;
use std::time::Duration;

use core_types::{Address, BoxFuture, Domain};
use dns::{Dns, RecordType};

use self::macros::{MacroString, Variables};
use self::record::{Mechanism, Query, Record};
use crate::lookup::{Lookups, NoAnswer, is_within};
use crate::{Spf, Verdict};

/// Terms that need DNS, lookups that find nothing, and the hosts of one `mx` (RFC 7208 4.6.4).
const TERMS_MAX: u32 = 10;
const VOID_LOOKUPS_MAX: u32 = 2;
const MX_HOSTS_MAX: usize = 10;
/// Bytes of a record. It bounds what macros expand to.
const RECORD_BYTES_MAX: usize = 8 * 1024;
/// How long an evaluation may take. RFC 7208 4.6.4 asks for at least this.
pub(crate) const EVALUATION_TIME: Duration = Duration::from_secs(20);

/// Why an SPF record has no result.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpfError {
    /// `permerror`, and its cause.
    #[error("{0}")]
    Invalid(String),
    /// `temperror`.
    #[error("no answer for a name in the SPF record")]
    Unavailable,
}

impl From<NoAnswer> for SpfError {
    fn from(_: NoAnswer) -> Self {
        Self::Unavailable
    }
}

/// Whether the SPF record of `domain` gives `pass` for an address. Terms that depend on a message never match.
pub fn spf_allows<'a>(dns: &'a dyn Dns, domain: &'a str, client: IpAddr) -> BoxFuture<'a, Result<bool, SpfError>> {
    Box::pin(async move {
        let mut evaluation = Evaluation::new(Lookups::within(dns, EVALUATION_TIME), client, domain);
        Ok(evaluation.follow(domain).await? == Verdict::Pass)
    })
}

/// Checks the domain of MAIL FROM, or the HELO name if the reverse-path is null (RFC 7208 2.4).
pub(crate) async fn check(dns: Lookups<'_>, client: IpAddr, hello: &str, sender: Option<&Address>) -> Spf {
    let domain = sender.map_or_else(|| Domain::parse(hello).ok(), |sender| Some(sender.domain.clone()));
    let domain = domain.filter(|domain| !domain.is_literal());
    let domain = domain.map(|domain| domain.to_string()).unwrap_or_default();
    let local_part = sender.map(|sender| sender.local_part.as_str());
    let local_part = local_part.filter(|part| !part.is_empty()).unwrap_or("postmaster");
    let mut evaluation = Evaluation::new(dns, client, &domain);
    evaluation.variables.hello = Some(hello);
    // RFC 8616 4: a term that needs a local part outside ASCII matches nothing.
    evaluation.variables.local_part = local_part.is_ascii().then_some(local_part);
    let verdict = match evaluation.check_host(&domain).await {
        Ok(verdict) => verdict,
        Err(SpfError::Invalid(_)) => Verdict::PermError,
        Err(SpfError::Unavailable) => Verdict::TempError,
    };
    Spf {
        verdict,
        domain,
        is_helo: sender.is_none(),
    }
}

/// One check, with all records that it leads to. An error ends it.
struct Evaluation<'a> {
    dns: Lookups<'a>,
    variables: Variables<'a>,
    /// The client's validated names, which are looked up at most once.
    client_names: Option<Result<Vec<String>, Verdict>>,
    terms: u32,
    void_lookups: u32,
}

impl<'a> Evaluation<'a> {
    fn new(dns: Lookups<'a>, client: IpAddr, domain: &'a str) -> Self {
        Self {
            dns: dns.with_any_labels(),
            variables: Variables {
                client,
                client_name: "unknown",
                hello: None,
                local_part: None,
                sender_domain: domain,
                domain,
            },
            client_names: None,
            terms: 0,
            void_lookups: 0,
        }
    }

    fn check_host<'b>(&'b mut self, domain: &'b str) -> BoxFuture<'b, Result<Verdict, SpfError>> {
        Box::pin(async move {
            // RFC 7208 4.3: a name with one label has no record.
            if !domain.contains('.') {
                return Ok(Verdict::None);
            }
            let Some(terms) = select_record(domain, self.dns.texts(domain).await?)? else {
                return Ok(Verdict::None);
            };
            let record = Record::parse(&terms)
                .map_err(|term| SpfError::Invalid(format!("the term {term:?} of {domain} is malformed or repeated")))?;
            for (verdict, mechanism) in &record.directives {
                let is_match = match mechanism {
                    Mechanism::All => true,
                    Mechanism::Network(network, prefixes) => prefixes.covers(&[*network], self.variables.client),
                    Mechanism::Dns(query, target) => match self.begin_term(target, domain).await? {
                        Some(target) => self.matches(*query, &target).await?,
                        None => false,
                    },
                };
                if is_match {
                    return Ok(*verdict);
                }
            }
            if let Some(target) = &record.redirect
                && let Some(target) = self.begin_term(target, domain).await?
            {
                return self.follow(&target).await;
            }
            Ok(Verdict::Neutral)
        })
    }

    /// The result of a record that must exist (RFC 7208 5.2, 6.1).
    async fn follow(&mut self, target: &str) -> Result<Verdict, SpfError> {
        match self.check_host(target).await? {
            Verdict::None => Err(SpfError::Invalid(format!("{target} has no SPF record"))),
            verdict => Ok(verdict),
        }
    }

    async fn matches(&mut self, query: Query, target: &str) -> Result<bool, SpfError> {
        let (dns, client) = (self.dns, self.variables.client);
        Ok(match query {
            Query::Include => self.follow(target).await? == Verdict::Pass,
            Query::A(prefixes) => {
                let addresses = dns.addresses(target, client).await?;
                self.count_void(addresses.is_empty())?;
                prefixes.covers(&addresses, client)
            }
            Query::Mx(prefixes) => {
                let hosts = dns.hosts(target, RecordType::MX).await?;
                self.count_void(hosts.is_empty())?;
                if hosts.len() > MX_HOSTS_MAX {
                    return Err(SpfError::Invalid(format!(
                        "{target} has more than {MX_HOSTS_MAX} MX records"
                    )));
                }
                for host in hosts {
                    if prefixes.covers(&dns.addresses(&host, client).await?, client) {
                        return Ok(true);
                    }
                }
                false
            }
            Query::Ptr => {
                let names = self.client_names().await;
                // That is iprev's result for an address without a PTR record.
                self.count_void(names == Err(Verdict::PermError))?;
                // RFC 7208 5.5: an error is no match.
                names.unwrap_or_default().iter().any(|name| is_within(name, target))
            }
            Query::Exists => {
                // RFC 7208 5.7: always an A record.
                let answer = dns.answer(target, RecordType::A).await?.unwrap_or_default();
                self.count_void(answer.records.is_empty())?;
                !answer.records.is_empty()
            }
        })
    }

    /// Counts a term that needs DNS, and expands its name (RFC 7208 7.3). `None` if a macro has no value.
    async fn begin_term(&mut self, target: &MacroString<'_>, domain: &str) -> Result<Option<String>, SpfError> {
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return Err(SpfError::Invalid(format!("it needs more than {TERMS_MAX} DNS lookups")));
        }
        let names = match target.needs_client_name() {
            true => self.client_names().await.unwrap_or_default(),
            false => Vec::new(),
        };
        let nearest = names
            .iter()
            .min_by_key(|name| (*name != domain, !is_within(name, domain)));
        Ok(target.expand(&Variables {
            client_name: nearest.map_or(self.variables.client_name, String::as_str),
            domain,
            ..self.variables
        }))
    }

    async fn client_names(&mut self) -> Result<Vec<String>, Verdict> {
        let names = match self.client_names.take() {
            Some(names) => names,
            None => self.dns.confirmed_names(self.variables.client).await,
        };
        self.client_names.insert(names).clone()
    }

    fn count_void(&mut self, is_void: bool) -> Result<(), SpfError> {
        self.void_lookups += u32::from(is_void);
        if self.void_lookups > VOID_LOOKUPS_MAX {
            return Err(SpfError::Invalid(format!(
                "more than {VOID_LOOKUPS_MAX} of its DNS lookups find nothing"
            )));
        }
        Ok(())
    }
}

/// The terms of the only SPF record among a name's TXT records (RFC 7208 4.5).
fn select_record(domain: &str, texts: Vec<Vec<u8>>) -> Result<Option<String>, SpfError> {
    const VERSION: &[u8] = b"v=spf1";
    let records = texts.iter().filter_map(|text| {
        let (version, terms) = text.split_at_checked(VERSION.len())?;
        (version.eq_ignore_ascii_case(VERSION) && matches!(terms, [] | [b' ', ..])).then_some(terms)
    });
    let cause = match records.collect::<Vec<_>>().as_slice() {
        [] => return Ok(None),
        [terms] if VERSION.len() + terms.len() <= RECORD_BYTES_MAX => {
            return Ok(Some(String::from_utf8_lossy(terms).into_owned()));
        }
        [_] => format!("the SPF record of {domain} has more than {RECORD_BYTES_MAX} bytes"),
        several => format!("{domain} has {} SPF records instead of one", several.len()),
    };
    Err(SpfError::Invalid(cause))
}
