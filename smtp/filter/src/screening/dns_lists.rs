//! DNS lists (RFC 5782) of client addresses and of the hosts in links, and the test of whether a list works.
//!
//! An error code is never a listing, whatever the setting says: a list that refuses the resolver gives one for every
//! question, and all mail would be refused.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use admin_types::senders::{DNS_LISTS, DnsListTested, URI_LISTS};
use admin_types::{Check, HealthCode};
use core_types::BoxFuture;
use directory::Directory;
use dns::{Dns, DnsError, RData, RecordType};
use futures_util::future::join_all;
use mailauth::is_private;
use parking_lot::Mutex;
use smtp_proto::{Enhanced, Reply};
use spam::{Rule, Suffixes, registered_domain};
use tokio::time::{Instant, timeout};
use worker::Worker;

use super::dns_list_syntax::{List, ListKind, parse, public_name};
use super::memo::Memo;
use super::soft_state::id_of;
use super::{Refusal, Screening};

/// The sum of weights from which a client is refused.
const REFUSE_WEIGHT: f32 = 10.0;
/// How long a list may take. All are asked at once.
const LOOKUP_TIME: Duration = Duration::from_secs(3);
/// Names of one message's links that are looked up.
const LINK_NAMES_MAX: usize = 20;
/// Between two tests of the lists, while all work and while one does not.
const TEST_INTERVAL: Duration = Duration::from_secs(300);
const RETEST_INTERVAL: Duration = Duration::from_secs(30);
/// Between two looks at whether the settings have changed.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct DnsLists {
    dns: Arc<dyn Dns>,
    clients: Memo<Listings>,
    /// By zone.
    problems: Mutex<BTreeMap<String, Problem>>,
}

/// The sum of the matching entries' weights, by the public name of their zone.
#[derive(Clone, Default)]
pub(super) struct Listings(BTreeMap<String, f32>);

struct Problem {
    text: String,
    /// The list is not asked until it passes a test.
    is_suspended: bool,
}

enum Failure {
    NoAnswer,
    ErrorCode(Ipv4Addr),
}

/// Tests values of `filter.dns_lists` and `filter.uri_lists` once. Returns a check for each list that fails.
pub fn test_dns_lists<'a>(dns: Arc<dyn Dns>, clients: &'a str, uris: &'a str) -> BoxFuture<'a, Vec<Check>> {
    Box::pin(async move {
        let lists = DnsLists::new(dns);
        lists.test_all(clients, uris).await;
        lists.checks()
    })
}

/// Whether a rule comes from [`Listings::rules`].
pub(crate) fn is_listing(rule: &Rule) -> bool {
    rule.name.starts_with("DNSBL_") || rule.name.starts_with("URIBL_")
}

impl Screening {
    /// Tests values of `filter.dns_lists` and `filter.uri_lists` with this node's resolver.
    pub fn test_dns_lists<'a>(&self, clients: &'a str, uris: &'a str) -> BoxFuture<'a, Vec<DnsListTested>> {
        let lists = DnsLists::new(Arc::clone(&self.dns));
        Box::pin(async move { lists.test_all(clients, uris).await })
    }
}

impl DnsLists {
    pub(super) fn new(dns: Arc<dyn Dns>) -> Self {
        Self {
            dns,
            clients: Memo::new(),
            problems: Mutex::default(),
        }
    }

    /// Private addresses are not asked about, except those of loopback that lists use as test entries.
    pub(super) async fn of_client(&self, setting: &str, client: IpAddr) -> Listings {
        let (lists, client) = (parse(ListKind::Client, setting), client.to_canonical());
        let is_test_entry = matches!(client, IpAddr::V4(it) if it.is_loopback() && it != Ipv4Addr::LOCALHOST);
        if lists.is_empty() || (is_private(client) && !is_test_entry) {
            return Listings::default();
        }
        let name = reversed(client);
        let id = id_of(&[setting, &name]);
        if let Some(listings) = self.clients.get(id) {
            return listings;
        }
        let listings = self.listings(&lists, &[&name]).await;
        self.clients.insert(id, listings.clone());
        listings
    }

    pub(super) async fn of_links(&self, setting: &str, hosts: &[String]) -> Listings {
        let lists = parse(ListKind::Uri, setting);
        if lists.is_empty() {
            return Listings::default();
        }
        self.listings(&lists, &link_names(hosts)).await
    }

    /// Whether a zone has an address with a code that one of `lists` counts. `None` without a clear answer.
    pub(super) async fn has_address(&self, lists: &[List], zone: &str, address: IpAddr) -> Option<bool> {
        let codes = self.ask(&reversed(address.to_canonical()), zone).await.ok()?;
        let counts = |list: &List| list.zone == zone && codes.iter().any(|code| list.counts(*code));
        if !lists.iter().any(counts) {
            return Some(false);
        }

        // RFC 5782 5: a list that has 127.0.0.1 lists everything.
        let control = self.ask("1.0.0.127", zone).await.ok()?;
        control.is_empty().then_some(true)
    }

    pub(super) fn checks(&self) -> Vec<Check> {
        let check = |(zone, problem): (&String, &Problem)| {
            HealthCode::DnsListFailing.check(format!("the DNS list {} {}.", public_name(zone), problem.text))
        };
        self.problems.lock().iter().map(check).collect()
    }

    /// Tests the lists from time to time, and when the settings change.
    pub(super) async fn watch(&self, directory: &Directory, worker: Worker) {
        let (mut tested, mut tested_at) = ((None, None), Instant::now());
        loop {
            worker.tick(SETTINGS_INTERVAL).await;
            let _run = worker.start();
            let read = directory.query(|reader| Ok((reader.setting(DNS_LISTS.name)?, reader.setting(URI_LISTS.name)?)));
            let Ok(settings) = read.await else { continue };
            let is_well = self.problems.lock().is_empty();
            let interval = if is_well { TEST_INTERVAL } else { RETEST_INTERVAL };
            if settings != tested || tested_at.elapsed() >= interval {
                let (clients, uris) = (settings.0.as_deref(), settings.1.as_deref());
                self.test_all(clients.unwrap_or_default(), uris.unwrap_or_default())
                    .await;
                (tested, tested_at) = (settings, Instant::now());
            }
        }
    }

    async fn test_all(&self, clients: &str, uris: &str) -> Vec<DnsListTested> {
        let mut zones = BTreeMap::new();
        for (kind, setting) in [(ListKind::Uri, uris), (ListKind::Client, clients)] {
            zones.extend(parse(kind, setting).into_iter().map(|list| (list.zone, kind)));
        }
        let mut tests = Vec::new();
        for (zone, kind) in &zones {
            tests.push(self.test(zone, *kind));
        }
        let found = join_all(tests).await;
        let results = zones.keys().zip(&found).map(|(zone, problem)| DnsListTested {
            zone: public_name(zone).to_owned(),
            error: problem.as_ref().map(|it| format!("the list {}", it.text)),
        });
        let results = results.collect();
        let problems = zones.into_keys().zip(found);
        *self.problems.lock() = problems.filter_map(|(zone, problem)| Some((zone, problem?))).collect();
        results
    }

    /// RFC 5782 5: every list has one test entry and lacks another. Not all URI lists have theirs.
    async fn test(&self, zone: &str, kind: ListKind) -> Option<Problem> {
        let (present, absent) = match kind {
            ListKind::Client => ("2.0.0.127", "1.0.0.127"),
            ListKind::Uri => ("test", "invalid"),
        };
        let (text, is_suspended) = match tokio::join!(self.ask(present, zone), self.ask(absent, zone)) {
            (Err(Failure::ErrorCode(code)), _) | (_, Err(Failure::ErrorCode(code))) => (explain(code), true),
            (Err(Failure::NoAnswer), Err(Failure::NoAnswer)) => ("does not answer".to_owned(), true),
            (_, Ok(codes)) if !codes.is_empty() => ("lists everything, so it is ignored".to_owned(), true),
            (Ok(codes), _) if codes.is_empty() && kind == ListKind::Client => {
                let text = "lacks its test entry 127.0.0.2: its name is wrong, or the resolver drops its answers";
                (text.to_owned(), false)
            }
            _ => return None,
        };
        Some(Problem { text, is_suspended })
    }

    /// Each entry counts once, however many of the names it lists.
    async fn listings(&self, lists: &[List], names: &[&str]) -> Listings {
        let mut zones: BTreeSet<&str> = lists.iter().map(|list| list.zone.as_str()).collect();
        zones.retain(|zone| !self.problems.lock().get(*zone).is_some_and(|it| it.is_suspended));
        let (mut asked, mut lookups) = (Vec::new(), Vec::new());
        for zone in zones {
            for name in names {
                asked.push(zone);
                lookups.push(self.ask(name, zone));
            }
        }
        let answers = join_all(lookups).await;
        let mut codes: BTreeMap<&str, Vec<Ipv4Addr>> = BTreeMap::new();
        for (zone, answer) in asked.into_iter().zip(answers) {
            match answer {
                Ok(found) => codes.entry(zone).or_default().extend(found),
                // Only a test suspends a list, since senders choose these names.
                Err(Failure::ErrorCode(code)) if code != NOT_A_DOMAIN => {
                    let (text, is_suspended) = (explain(code), false);
                    let problem = Problem { text, is_suspended };
                    self.problems.lock().entry(zone.to_owned()).or_insert(problem);
                }
                Err(_) => {}
            }
        }
        let mut listings = Listings::default();
        for list in lists {
            let mut found = codes.get(list.zone.as_str()).into_iter().flatten();
            if found.any(|code| list.counts(*code)) {
                *listings.0.entry(public_name(&list.zone).to_owned()).or_default() += list.weight;
            }
        }
        listings
    }

    /// The return codes; none if the name is not listed.
    async fn ask(&self, name: &str, zone: &str) -> Result<Vec<Ipv4Addr>, Failure> {
        let name = format!("{name}.{zone}");
        let records = match timeout(LOOKUP_TIME, self.dns.lookup(&name, RecordType::A)).await {
            Ok(Ok(answer)) => answer.records,
            Ok(Err(DnsError::NoSuchName)) => Vec::new(),
            _ => return Err(Failure::NoAnswer),
        };
        let mut codes = Vec::new();
        for address in records.iter().filter_map(RData::ip_addr) {
            match address {
                IpAddr::V4(code) if is_error(code) => return Err(Failure::ErrorCode(code)),
                IpAddr::V4(code) => codes.push(code),
                IpAddr::V6(_) => {}
            }
        }
        Ok(codes)
    }
}

impl Listings {
    /// Refuses a client whose weights are too high.
    pub(super) fn check(&self, client: IpAddr) -> Result<(), Refusal> {
        if self.0.values().sum::<f32>() < REFUSE_WEIGHT {
            return Ok(());
        }
        let heaviest = self.0.iter().max_by(|one, other| one.1.total_cmp(other.1));
        let zone = heaviest.map_or("", |(zone, _)| zone.as_str());
        let text = format!("Your address {} is listed by {zone}", client.to_canonical());
        Err(Refusal {
            stage: "dns_list",
            reply: Reply::with_text(554, Enhanced(5, 7, 1), text),
        })
    }

    pub(super) fn rules(self, kind: ListKind) -> impl Iterator<Item = Rule> {
        let prefix = match kind {
            ListKind::Client => "DNSBL",
            ListKind::Uri => "URIBL",
        };
        self.0.into_iter().map(move |(zone, score)| Rule {
            name: format!("{prefix}_{}", zone.to_uppercase().replace(['.', '-'], "_")).into(),
            score,
        })
    }
}

/// Spamhaus's answer when a list of domains is asked about something like an IP address.
const NOT_A_DOMAIN: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 255);

/// Spamhaus reports errors in 127.255.255.0/24, URIBL and SURBL as 127.0.0.1, and DNSWL with a last octet of 255. An address
/// outside 127.0.0.0/8 comes from a parked domain, or from a resolver that rewrites answers.
fn is_error(code: Ipv4Addr) -> bool {
    !code.is_loopback() || matches!(code.octets(), [_, 255, 255, _] | [_, 0, 0, 1] | [.., 255])
}

fn explain(code: Ipv4Addr) -> String {
    let meaning = match code.octets() {
        [127, 255, 255, 252] => "does not know this zone name",
        [127, 255, 255, 254] => "refuses queries from public resolvers",
        [127, 255, 255, 255] => "refuses this node's resolver for too many queries",
        [127, 0, 1, 255] => "lists domains and not addresses",
        [127, ..] => "refuses this node's queries",
        _ => "gives answers that are no return codes",
    };
    format!("{meaning} ({code})")
}

/// RFC 5782 2.1 and 2.4: the octets or nibbles in reverse order.
fn reversed(address: IpAddr) -> String {
    let labels: Vec<String> = match address {
        IpAddr::V4(address) => address.octets().iter().rev().map(u8::to_string).collect(),
        IpAddr::V6(address) => {
            let nibbles = |octet: &u8| format!("{:x}.{:x}", octet & 15, octet >> 4);
            address.octets().iter().rev().map(nibbles).collect()
        }
    };
    labels.join(".")
}

/// The registered domains first, so that many hosts of one domain cannot hide another. IP addresses are left out.
///
/// Lists such as SURBL hold the domain that a registrar sold, and sometimes a hosting provider's customer below it.
fn link_names(hosts: &[String]) -> Vec<&str> {
    let is_name = |host: &&str| host.contains('.') && !host.contains(':') && host.parse::<IpAddr>().is_err();
    let hosts = hosts.iter().map(|host| host.trim_end_matches('.')).filter(is_name);
    let mut seen = BTreeSet::new();
    let domains = |suffixes| hosts.clone().map(move |host| registered_domain(host, suffixes));
    let names = domains(Suffixes::Icann).chain(domains(Suffixes::All)).chain(hosts);
    names.filter(|name| seen.insert(*name)).take(LINK_NAMES_MAX).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn registered_domains_are_queried_before_hosted_sites_and_hosts() {
        let hosts = ["www.ann.github.io", "192.0.2.7", "www.mofa.go.jp."].map(str::to_owned);
        let expected = [
            "github.io",
            "mofa.go.jp",
            "ann.github.io",
            "www.ann.github.io",
            "www.mofa.go.jp",
        ];
        assert_eq!(super::link_names(&hosts), expected);
    }
}
