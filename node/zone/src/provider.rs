//! A zone at a DNS provider, which is read and changed through the provider's API.
//!
//! A session lists the zone once, and then behaves like one of RFC 2136. Where an API replaces whole RRsets, the
//! records that stay are sent back exactly as they were listed.
//! Not here: which records change (`update`), and dynamic DNS (`dyndns`).

mod cloudflare;
mod desec;
mod digitalocean;
mod gandi;
mod hetzner;
pub(crate) mod http;
mod route53;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_api::dns::{DYNDNS2, DnsProvider, PROVIDERS};
use admin_api::values::trim;
use async_trait::async_trait;
use core_types::Domain;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use url::Url;

use self::http::Http;
use crate::Zones;
use crate::record::{Entry, parse_data, parse_name, parse_type, plain, text, unquote};

/// For reading a zone: less than the command line waits.
const LIST_TIMEOUT: Duration = Duration::from_secs(40);
/// The longest API token, in bytes.
const KEY_BYTES_MAX: usize = 1024;
/// The names that dyndns2 updates for one domain.
const HOSTS_MAX: usize = 8;

/// The provider that gets a domain's updates. It holds a secret, and so has no `Debug`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Provider {
    pub(crate) name: String,
    pub(crate) zone: String,
    pub(crate) endpoint: Option<String>,
    pub(crate) secret: String,
    /// The names that dyndns2 updates.
    pub(crate) hosts: Vec<String>,
    /// Grows each time that the administrator sets the provider, which ends any pause of the updates.
    pub(crate) revision: u32,
}

impl Provider {
    /// No error repeats the key or the URL.
    pub(crate) fn parse(request: &DnsProvider, zone: String) -> Result<Self, String> {
        let (name, secret) = (trim(&request.name).to_ascii_lowercase(), trim(&request.key));
        if !PROVIDERS.contains(&name.as_str()) {
            return Err(format!("the provider must be one of {}", PROVIDERS.join(", ")));
        }
        let is_pair = secret
            .split_once(':')
            .is_some_and(|(id, rest)| !id.is_empty() && !rest.is_empty());
        let is_word = !secret.is_empty() && secret.bytes().all(|byte| byte.is_ascii_graphic());
        let (is_valid, form) = match name.as_str() {
            DYNDNS2 => (is_pair && !secret.contains(char::is_control), "USER:PASSWORD"),
            "route53" => (is_pair && is_word, "KEY_ID:SECRET"),
            _ => (is_word, "the API token"),
        };
        if !is_valid || secret.len() > KEY_BYTES_MAX {
            return Err(format!("the key file must hold one line with {form}, and nothing else"));
        }
        let problem = match name == DYNDNS2 {
            true if request.endpoint.is_none() => Some("dyndns2 needs the service's URL: add --endpoint".to_owned()),
            true if request.zone.is_some() => Some("dyndns2 has no zone: name the hosts with --host".to_owned()),
            true if request.hosts.len() > HOSTS_MAX => Some(format!("dyndns2 updates at most {HOSTS_MAX} hosts")),
            false if !request.hosts.is_empty() => Some("--host is only for dyndns2".to_owned()),
            _ => None,
        };
        problem.map_or(Ok(()), Err)?;
        let host = |host: &String| match Domain::parse(trim(host)) {
            Ok(host) if !host.is_literal() && host.as_str().contains('.') => Ok(host.to_string()),
            _ => Err(format!("{host:?} is not a full host name")),
        };
        let hosts: BTreeSet<String> = request.hosts.iter().map(host).collect::<Result<_, _>>()?;
        let endpoint = request
            .endpoint
            .as_deref()
            .map(|text| parse_endpoint(text, name == DYNDNS2));
        Ok(Self {
            name,
            zone,
            endpoint: endpoint.transpose()?,
            secret: secret.to_owned(),
            hosts: Vec::from_iter(hosts),
            revision: 0,
        })
    }

    pub(crate) fn is_dyndns(&self) -> bool {
        self.name == DYNDNS2
    }

    pub(crate) fn has_query(&self) -> bool {
        self.endpoint.as_ref().is_some_and(|endpoint| endpoint.contains('?'))
    }

    /// What messages call it. A query may hold a secret.
    pub(crate) fn label(&self) -> &str {
        let endpoint = self.endpoint.as_deref().filter(|_| self.is_dyndns());
        endpoint
            .and_then(|endpoint| endpoint.split('?').next())
            .unwrap_or(&self.name)
    }
}

fn parse_endpoint(text: &str, allows_query: bool) -> Result<String, String> {
    let is_plain = |url: &Url| {
        url.scheme() == "https" && url.username().is_empty() && [url.password(), url.fragment()] == [None; 2]
    };
    let url = Url::parse(trim(text))
        .ok()
        .filter(|url| is_plain(url) && (allows_query || url.query().is_none()));
    let mut url = url.ok_or(match allows_query {
        true => "the endpoint must be an https:// URL without a login",
        false => "the endpoint must be an https:// URL without a login or a query",
    })?;

    // Services show their URL with placeholders for what each update adds.
    let parameters = url.query().unwrap_or_default().split('&');
    let is_fixed = |parameter: &&str| !matches!(parameter.split('=').next(), Some("" | "hostname" | "myip"));
    let query = Vec::from_iter(parameters.filter(is_fixed)).join("&");
    url.set_query(None);

    if query.is_empty() {
        return Ok(url.as_str().trim_end_matches('/').to_owned());
    }
    if url.path() == "/" {
        url.set_path(crate::dyndns::USUAL_PATH);
    }
    Ok(format!("{url}?{query}"))
}

/// Why an update failed. The text follows the name of the server or provider.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpdateError {
    /// The request was not sent.
    #[error("{0}")]
    Unreachable(String),
    #[error("it does not accept the key ({0})")]
    Unauthorized(String),
    #[error("it does not have this zone, or the key may not read it; see --zone")]
    NoZone,
    #[error("it asks for a pause of {} seconds", .0.as_secs())]
    Throttled(Duration),
    #[error("its response is not what its API describes; see --endpoint")]
    Malformed,
    /// No node can succeed until the administrator acts.
    #[error("{0}")]
    Stopped(String),
    #[error("{0}")]
    Other(String),
}

impl From<String> for UpdateError {
    fn from(text: String) -> Self {
        Self::Other(text)
    }
}

/// One provider's API, for one zone.
#[async_trait]
trait Api: Send + Sync {
    /// Reads the whole zone. It is called first.
    async fn list(&mut self, zone: &mut Listing) -> Result<(), UpdateError>;

    /// Makes the changes, in this order unless they are atomic.
    async fn apply(&self, changes: &[Change]) -> Result<(), UpdateError>;

    fn ttl_min(&self) -> u32;

    /// Whether it takes a record of this type and value.
    fn supports(&self, _: &Entry) -> bool {
        true
    }
}

/// A record as the provider lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Row {
    /// What the API names it by, if anything.
    id: String,
    /// Its owner's note, where a change has to repeat that.
    comment: String,
    ttl: u32,
    /// As in a zone file.
    value: String,
}

/// The records of a zone, of the types that the cluster knows.
#[derive(Default)]
struct Listing {
    apex: Name,
    sets: BTreeMap<(Name, RecordType), Vec<Row>>,
    /// RRsets that are locked, or have features of the provider that a change would lose.
    special: BTreeSet<(Name, RecordType)>,
}

impl Listing {
    fn key(name: &str, kind: &str) -> Option<(Name, RecordType)> {
        parse_name(name).ok().zip(parse_type(kind).ok())
    }

    fn add(&mut self, name: &str, kind: &str, row: Row) {
        if let Some(key) = Self::key(name, kind) {
            self.sets.entry(key).or_default().push(row);
        }
    }

    fn add_set(&mut self, name: &str, kind: &str, ttl: u32, values: impl IntoIterator<Item = String>) {
        for value in values {
            self.add(
                name,
                kind,
                Row {
                    ttl,
                    value,
                    ..Row::default()
                },
            );
        }
    }

    fn absolute(&self, name: &str) -> String {
        match name {
            "" | "@" => self.apex.to_ascii(),
            _ if name.ends_with('.') => name.to_owned(),
            _ => format!("{name}.{}", self.apex.to_ascii()),
        }
    }

    /// `None` for a value that cannot be parsed. Such a record is someone else's, and stays.
    fn data(&self, kind: RecordType, row: &Row) -> Option<RData> {
        let value = match kind {
            RecordType::TXT => unquote(&row.value).ok()?,
            RecordType::CNAME | RecordType::MX | RecordType::NS | RecordType::PTR | RecordType::SRV => {
                let (numbers, target) = row.value.rsplit_once(' ').unwrap_or(("", &row.value));
                format!("{numbers} {}", self.absolute(target))
            }
            _ => row.value.clone(),
        };
        parse_data(kind, &value, &self.apex).ok()
    }

    fn records(&self, name: &Name, kind: RecordType) -> Vec<Record> {
        let rows = self.sets.get(&(name.clone(), kind)).into_iter().flatten();
        rows.filter_map(|row| Some(Record::from_rdata(name.clone(), row.ttl, self.data(kind, row)?)))
            .collect()
    }

    /// The RRsets that an update message changes. `entries` have the text of its records.
    fn changes(&self, update: &[Record], entries: &[Entry], ttl_min: u32) -> Vec<Change> {
        let mut sets: BTreeMap<_, Vec<&Record>> = BTreeMap::new();
        for record in update {
            sets.entry((record.name.clone(), record.record_type()))
                .or_default()
                .push(record);
        }
        let mut changes = Vec::new();
        for (key, records) in sets {
            let (rows, (name, kind)) = (self.sets.get(&key).cloned().unwrap_or_default(), key);
            let (deletions, wanted): (Vec<&Record>, Vec<&Record>) = records
                .into_iter()
                .partition(|record| record.dns_class == DNSClass::NONE);
            let is = |row: &Row, record: &Record| {
                self.data(kind, row)
                    .is_some_and(|data| text(&data) == text(&record.data))
            };
            let ttl = wanted.iter().map(|record| record.ttl.max(ttl_min)).min();
            let relative = plain(&name)
                .strip_suffix(&format!(".{}", plain(&self.apex)))
                .map(str::to_owned);
            let missing = wanted.iter().filter(|record| !rows.iter().any(|row| is(row, record)));
            let added =
                missing.filter_map(|record| entries.iter().find(|one| one.name == name && one.data == record.data));
            let mut change = Change {
                name: plain(&name),
                relative: relative.unwrap_or_else(|| "@".to_owned()),
                kind,
                ttl: ttl.or_else(|| rows.first().map(|row| row.ttl)).unwrap_or(ttl_min),
                added: added.map(Entry::zone_value).collect(),
                kept: Vec::new(),
                retimed: Vec::new(),
                removed: Vec::new(),
            };
            for row in rows {
                if deletions.iter().any(|record| is(&row, record)) {
                    change.removed.push(row);
                } else if row.ttl > change.ttl && wanted.iter().any(|record| is(&row, record)) {
                    change.retimed.push(row);
                } else {
                    change.kept.push(row);
                }
            }
            if change.added.len() + change.removed.len() + change.retimed.len() > 0 {
                changes.push(change);
            }
        }
        // A CNAME must be gone before its name gets other records, and MX moves the mail once all else is there.
        changes.sort_by_key(|change| (!change.values().is_empty(), change.kind == RecordType::MX));
        changes
    }
}

/// The change of one RRset.
#[derive(Debug)]
struct Change {
    /// The full name, without the final dot.
    name: String,
    /// The name within the zone, or `@`.
    relative: String,
    kind: RecordType,
    ttl: u32,
    /// As in a zone file.
    added: Vec<String>,
    kept: Vec<Row>,
    /// The cluster's records that stay, and whose TTL is too long.
    retimed: Vec<Row>,
    removed: Vec<Row>,
}

impl Change {
    fn before(&self) -> impl Iterator<Item = &Row> {
        self.kept.iter().chain(&self.retimed).chain(&self.removed)
    }

    /// The RRset afterwards.
    fn values(&self) -> Vec<&str> {
        let staying = self.kept.iter().chain(&self.retimed).map(|row| &row.value);
        staying.chain(&self.added).map(String::as_str).collect()
    }
}

pub(crate) struct Session {
    api: Box<dyn Api>,
    listing: Listing,
}

impl Session {
    pub(crate) async fn open(zones: &Zones, provider: &Provider) -> Result<Self, UpdateError> {
        let (http, zone) = (|usual| Http::new(zones, provider, usual), provider.zone.clone());
        let mut api: Box<dyn Api> = match provider.name.as_str() {
            "cloudflare" => Box::new(cloudflare::Cloudflare::new(http(cloudflare::ENDPOINT)?)),
            "desec" => Box::new(desec::Desec::new(http(desec::ENDPOINT)?, &zone)),
            "digitalocean" => Box::new(digitalocean::DigitalOcean::new(http(digitalocean::ENDPOINT)?, &zone)),
            "gandi" => Box::new(gandi::Gandi::new(http(gandi::ENDPOINT)?, &zone)),
            "hetzner" => Box::new(hetzner::Hetzner::new(http(hetzner::ENDPOINT)?, &zone)),
            "route53" => Box::new(route53::Route53::new(
                http(route53::ENDPOINT)?,
                zones.cluster.clock.now().seconds(),
            )),
            _ => {
                return Err("this node does not know that provider: upgrade the node"
                    .to_owned()
                    .into());
            }
        };
        let mut listing = Listing {
            apex: parse_name(&zone)?,
            ..Listing::default()
        };
        let listed = timeout(LIST_TIMEOUT, api.list(&mut listing)).await;
        listed.map_err(|_| format!("it does not list the zone within {LIST_TIMEOUT:?}"))??;
        Ok(Self { api, listing })
    }

    pub(crate) fn query(&self, name: &Name, kind: RecordType) -> Vec<Record> {
        self.listing.records(name, kind)
    }

    pub(crate) fn ttl_min(&self) -> u32 {
        self.api.ttl_min()
    }

    /// Why the provider would refuse a record, and with it the whole update.
    pub(crate) fn obstacle(&self, entry: &Entry, is_replaceable: impl Fn(&Record) -> bool) -> Option<&'static str> {
        let Listing { sets, special, .. } = &self.listing;
        // RFC 1034 3.6.2. Providers that allow a CNAME at the apex answer with its addresses.
        let conflicts = |(name, kind): &&(Name, RecordType)| {
            *name == entry.name
                && *name != self.listing.apex
                && (*kind == RecordType::CNAME) != (entry.kind() == RecordType::CNAME)
        };
        let stays = |(name, kind): &(Name, RecordType)| {
            let records = self.query(name, *kind);
            records.is_empty() || !records.iter().all(&is_replaceable)
        };
        if !self.api.supports(entry) {
            Some("the provider does not take this type or value")
        } else if special.contains(&(entry.name.clone(), entry.kind())) {
            Some("the provider has an alias, a routing policy or a locked record there")
        } else if sets.keys().chain(special).filter(conflicts).any(stays) {
            Some("the name has another record, and a CNAME must be alone")
        } else {
            None
        }
    }

    /// Applies an update message, and returns whether it changed anything.
    pub(crate) async fn update(&self, update: &[Record], entries: &[Entry]) -> Result<bool, UpdateError> {
        let changes = self.listing.changes(update, entries, self.ttl_min());
        let is_changed = !changes.is_empty();
        // Addresses go first and alone, so that a record which the provider refuses cannot hold up a failover.
        let hosts = changes.iter().filter(|change| change.kind.is_ip_addr());
        let hosts: BTreeSet<String> = hosts.map(|change| change.name.clone()).collect();
        let (urgent, rest): (Vec<_>, Vec<_>) = changes.into_iter().partition(|change| hosts.contains(&change.name));
        for batch in [urgent, rest] {
            if !batch.is_empty() {
                self.api.apply(&batch).await?;
            }
        }
        Ok(is_changed)
    }
}
