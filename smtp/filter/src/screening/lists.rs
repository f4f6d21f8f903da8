//! The allow and block lists of the cluster, a domain or an account, as directory records.
//!
//! Each entry is a record that is named after its sender, so a lookup takes a few reads however long the list is. A scope
//! that has no [`Summary`] has no entries, and costs one read.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use admin_types::senders::{Action, SenderEntry, Senders, Switch};
use admin_types::values::clean_address;
use core_types::limits::RECORDS_PER_PAGE_MAX;
use core_types::{Address, BoxFuture, Domain};
use directory::{Account, Directory, Networks, RecordError, RecordType};
use ipnet::IpNet;
use mailauth::Results;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use spam::{Suffixes, registered_domain};
use state::ReadError;
use state::directory::Reader;
use state::records::{DirectoryChange, Expected, MergePolicy, Record, RecordKey, Scope, Value};

use super::Client;
use super::identity::{ancestors, is_plausible, is_proven, proven_domains};

/// Entries of one scope. They are listed in one response.
const ENTRIES_MAX: usize = 10_000;
/// Entries of one change, which is one op.
const CHANGED_ENTRIES_MAX: usize = 500;
const ENTRY_KIND: &str = "sender";

/// Whom an entry is about, in its stored form: an address, a domain with its subdomains, or a network.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sender {
    pub(super) name: String,
    network: Option<IpNet>,
}

/// A change of one scope, which is made whole or not at all.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// `None` removes an entry.
    pub entries: BTreeMap<Sender, Option<Action>>,
    /// Whether to greylist.
    pub greylist: Option<Switch>,
    /// Whether to use DNS and URI lists.
    pub dns_lists: Option<Switch>,
}

/// Why a list was not changed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// An entry that is to be removed does not exist.
    #[error("there is no entry for {0}: see `everpost sender list`, with the same --domain or --account")]
    Missing(String),
    /// A limit is exceeded.
    #[error("a list has at most {ENTRIES_MAX} entries, and one command changes at most {CHANGED_ENTRIES_MAX}")]
    TooMany,
    /// The directory was not read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// A scope's switches, and what its entries need. It is written with every change of an entry.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    greylist: Option<bool>,
    dns_lists: Option<bool>,
    entry_count: usize,
    /// The entries that allow an address or domain.
    allowed_name_count: usize,
    /// The prefix lengths that network entries have had.
    prefixes: BTreeSet<u8>,
}

impl RecordType for Summary {
    const KIND: &'static str = "sender-checks";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// An allow or block entry.
#[derive(Deserialize)]
struct StoredEntry {
    action: Action,
}

/// What the lists and switches say about one sender for one recipient.
#[derive(Default)]
pub(super) struct Standing {
    pub(super) entry: Option<Entry>,
    /// The account allows some addresses or domains, one of which may be in the From field.
    pub(super) may_allow_author: bool,
    pub(super) greylist: Option<bool>,
    dns_lists: Option<bool>,
}

/// The entry that decides.
pub(super) struct Entry {
    pub(super) action: Action,
    /// It is the account's.
    pub(super) is_own: bool,
    pub(super) description: String,
}

/// The names under which a sender can be listed.
pub(super) struct Names {
    client: IpAddr,
    candidates: Vec<Candidate>,
}

#[derive(Clone)]
struct Candidate {
    name: String,
    precision: Precision,
    /// If not, the name may be forged, and only a block entry counts.
    is_credible: bool,
}

/// The most precise entry of a scope decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precision {
    Network { prefix: u8 },
    Domain { dots: usize },
    AddressWithoutSubaddress,
    Address,
}

impl Sender {
    /// Parses an address, a domain (also as `@DOMAIN`, `*@DOMAIN`, `*.DOMAIN` or `.DOMAIN`), an IP address or a network.
    ///
    /// # Errors
    /// A sentence that says what is expected.
    pub fn parse(text: &str) -> Result<Self, String> {
        let cleaned = clean_address(text);
        let word = cleaned.trim_start_matches('<').trim_end_matches('>');
        let is_numeric = word.chars().all(|c| c.is_ascii_digit() || c == '.');
        let wrong = || {
            format!(
                "{text:?} is not an address, domain or network such as ann@example.net, example.net or 192.0.2.0/24"
            )
        };
        if !word.contains('@') && (is_numeric || word.contains([':', '/', '['])) {
            let networks: Networks = word.parse().map_err(|why| if is_numeric { wrong() } else { why })?;
            let name = networks.to_string();
            let network = Some(name.parse().map_err(|_| wrong())?);
            return Ok(Self { name, network });
        }
        let marked = ["*@", "@", "*.", "."].iter().find_map(|mark| word.strip_prefix(mark));
        let name = match marked {
            // A wildcard is a valid local part, and would never match.
            None if word.contains('*') => None,
            None if word.contains('@') => Address::parse(word).ok().map(|it| it.folded().to_string()),
            // A top-level domain needs its dot, so that a mistyped word is not taken for one.
            None if !word.contains('.') => None,
            _ => Domain::parse(marked.unwrap_or(word)).ok().map(|it| it.to_string()),
        };
        let name = name.ok_or_else(wrong)?;
        Ok(Self { name, network: None })
    }
}

/// A scope's entries and switches, from the local replica.
///
/// # Errors
/// [`RecordError`].
pub fn list<'a>(directory: &'a Directory, scope: &'a Scope) -> BoxFuture<'a, Result<Senders, RecordError>> {
    Box::pin(async move {
        let mut senders = directory.load::<Summary>(scope, "").await?.value.into_senders();
        let mut after: Option<String> = None;
        loop {
            let page = directory.records(scope, ENTRY_KIND, "", after.as_deref(), RECORDS_PER_PAGE_MAX);
            let page = page.await?;
            after = page.records.last().map(|record| record.name.clone());
            for record in page.records {
                if let Some(StoredEntry { action }) = decode(&record) {
                    let sender = written(&record.name);
                    senders.entries.push(SenderEntry { sender, action });
                }
            }
            if !page.more {
                return Ok(senders);
            }
        }
    })
}

/// Makes a change. Returns the switches, and the entries that it wrote or removed.
///
/// # Errors
/// [`ChangeError`].
pub async fn change(directory: &Directory, scope: &Scope, change: &Change) -> Result<Senders, ChangeError> {
    if change.entries.len() > CHANGED_ENTRIES_MAX {
        return Err(ChangeError::TooMany);
    }
    directory.retry(|| try_change(directory, scope, change)).await
}

impl directory::Conflict for ChangeError {
    fn is_conflict(&self) -> bool {
        matches!(self, Self::Record(error) if error.is_conflict())
    }
}

async fn try_change(directory: &Directory, scope: &Scope, change: &Change) -> Result<Senders, ChangeError> {
    directory.confirm().await.map_err(RecordError::from)?;
    let mut record = directory.load::<Summary>(scope, "").await?;
    let summary = &mut record.value;
    summary.greylist = change.greylist.map_or(summary.greylist, Switch::value);
    summary.dns_lists = change.dns_lists.map_or(summary.dns_lists, Switch::value);
    let (mut writes, mut entries) = (Vec::new(), Vec::new());
    for (sender, new) in &change.entries {
        let key = RecordKey::new(ENTRY_KIND, &sender.name);
        let old = directory.record(scope, &key).await.map_err(RecordError::from)?;
        let old = old.as_ref().and_then(decode::<StoredEntry>).map(|entry| entry.action);
        let action = new.or(old).ok_or_else(|| ChangeError::Missing(written(&sender.name)))?;
        summary.count(sender, old, *new);
        writes.push(DirectoryChange {
            scope: scope.clone(),
            key,
            expected: Expected::Any,
            value: new.map(|action| serde_json::json!({ "action": action }).to_string().into_bytes()),
        });
        let sender = written(&sender.name);
        entries.push(SenderEntry { sender, action });
    }
    if summary.entry_count > ENTRIES_MAX {
        return Err(ChangeError::TooMany);
    }
    writes.push(record.change(scope.clone()).map_err(RecordError::from)?);
    directory.change_records(writes).await?;
    Ok(Senders {
        entries,
        ..record.value.into_senders()
    })
}

/// Asks the account, then the recipient's domain, the account's domain and the cluster. The first answer stands.
pub(super) fn standing(
    reader: &Reader<'_>,
    names: &Names,
    to: &Address,
    account: Option<&Account>,
) -> Result<Standing, ReadError> {
    let home = account.map(|it| &it.address.domain).filter(|home| **home != to.domain);
    let scopes = [
        account.map(|account| Scope::Account(account.id)),
        Some(Scope::Domain(to.domain.clone())),
        home.map(|domain| Scope::Domain(domain.clone())),
        Some(Scope::Cluster),
    ];
    let mut standing = Standing::default();
    for scope in scopes.into_iter().flatten() {
        let record = reader.record(&scope, &RecordKey::new(Summary::KIND, ""))?;
        let Some(summary) = record.as_ref().and_then(decode::<Summary>) else {
            continue;
        };
        standing.greylist = standing.greylist.or(summary.greylist);
        standing.dns_lists = standing.dns_lists.or(summary.dns_lists);
        standing.may_allow_author |= matches!(scope, Scope::Account(_)) && summary.allowed_name_count > 0;
        if standing.entry.is_none() && summary.entry_count > 0 {
            standing.entry = find_entry(reader, &scope, &summary, names)?;
        }
    }
    Ok(standing)
}

/// The most precise entry. Of two that are equally precise, the one that blocks.
fn find_entry(
    reader: &Reader<'_>,
    scope: &Scope,
    summary: &Summary,
    names: &Names,
) -> Result<Option<Entry>, ReadError> {
    let networks = summary.prefixes.iter().filter_map(|&prefix| {
        Some(Candidate {
            name: IpNet::new(names.client, prefix).ok()?.trunc().to_string(),
            precision: Precision::Network { prefix },
            is_credible: !directory::is_address_untrusted(),
        })
    });
    let mut found = Vec::new();
    for candidate in names.candidates.iter().cloned().chain(networks) {
        let record = reader.record(scope, &RecordKey::new(ENTRY_KIND, &candidate.name))?;
        if let Some(StoredEntry { action }) = record.as_ref().and_then(decode)
            && (candidate.is_credible || action == Action::Block)
        {
            found.push((candidate.precision, action, candidate.name));
        }
    }
    let owner = match scope {
        Scope::Account(_) => "the account",
        Scope::Domain(domain) => domain.as_str(),
        Scope::Cluster => "the cluster",
    };
    Ok(found.into_iter().max().map(|(_, action, name)| Entry {
        action,
        is_own: matches!(scope, Scope::Account(_)),
        description: format!("{} on the {action} list of {owner}", written(&name)),
    }))
}

/// A stored name as [`Sender::parse`] reads it: a top-level domain gets its dot back.
fn written(name: &str) -> String {
    let dot = if name.contains(['.', '@', ':']) { "" } else { "." };
    format!("{dot}{name}")
}

fn decode<T: DeserializeOwned>(record: &Record) -> Option<T> {
    match &record.value {
        Value::Bytes(bytes) => serde_json::from_slice(bytes).ok(),
        Value::Blob { .. } => None,
    }
}

impl Summary {
    fn count(&mut self, sender: &Sender, old: Option<Action>, new: Option<Action>) {
        let counts = |action: Option<Action>| usize::from(action.is_some());
        self.entry_count = (self.entry_count + counts(new)).saturating_sub(counts(old));
        if let Some(network) = sender.network {
            self.prefixes.insert(network.prefix_len());
        } else {
            let allows = |action| usize::from(action == Some(Action::Allow));
            self.allowed_name_count = (self.allowed_name_count + allows(new)).saturating_sub(allows(old));
        }
    }

    fn into_senders(self) -> Senders {
        Senders {
            entries: Vec::new(),
            greylist: self.greylist,
            dns_lists: self.dns_lists,
        }
    }
}

impl Standing {
    pub(super) fn uses_dns_lists(&self) -> bool {
        self.dns_lists.unwrap_or(true)
    }
}

impl Names {
    /// The names of the envelope sender and the author. Without `results`, all are believed.
    pub(super) fn new(client: &Client, author: Option<&str>, results: Option<&Results>) -> Self {
        let mut addresses: Vec<Address> = client.sender.iter().map(Address::folded).collect();
        addresses.extend(author.and_then(|text| Some(Address::parse(text).ok()?.folded())));
        addresses.dedup();
        let mut names = Self::of_client(client);
        for address in &addresses {
            let domain = address.domain.as_str();
            let is_proven = results.is_none_or(|results| is_proven(results, domain));
            let is_credible = is_proven || results.is_some_and(|results| is_plausible(results, domain));
            names.add_address(address, is_credible);
            for name in ancestors(domain) {
                // Anybody can make up a subdomain that has no SPF record, so a parent's entry needs proof.
                names.add_domain(name, if name == domain { is_credible } else { is_proven });
            }
        }
        names
    }

    /// The names that can override DMARC: the `proven` addresses, and the domains for which SPF or DKIM passed.
    pub(super) fn authenticated(client: &Client, proven: &[Address], results: &Results) -> Self {
        let mut names = Self::of_client(client);
        proven.iter().for_each(|address| names.add_address(address, true));
        for domain in proven_domains(results).chain(proven.iter().map(|address| address.domain.as_str())) {
            for name in ancestors(domain) {
                // Anybody can get a domain below a public suffix.
                let is_registered = registered_domain(&format!("a.{name}"), Suffixes::All).len() <= name.len();
                names.add_domain(name, is_registered);
            }
        }
        names
    }

    fn of_client(client: &Client) -> Self {
        Self {
            client: client.address.to_canonical(),
            candidates: Vec::new(),
        }
    }

    fn add_address(&mut self, address: &Address, is_credible: bool) {
        self.add(address.to_string(), Precision::Address, is_credible);
        if let Some((user, _)) = address.local_part.as_str().split_once('+') {
            let name = format!("{user}@{}", address.domain.as_str());
            self.add(name, Precision::AddressWithoutSubaddress, is_credible);
        }
    }

    fn add_domain(&mut self, name: &str, is_credible: bool) {
        let dots = name.matches('.').count();
        self.add(name.to_owned(), Precision::Domain { dots }, is_credible);
    }

    fn add(&mut self, name: String, precision: Precision, is_credible: bool) {
        self.candidates.push(Candidate {
            name,
            precision,
            is_credible,
        });
    }
}
