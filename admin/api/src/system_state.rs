//! Everything in a cluster but mailboxes and their messages: what a backup stores and a restore writes back.
//!
//! These types are part of the backup format. A new field needs a default, and no field is renamed or retyped.
//! Identifiers are lower-case hexadecimal.

use std::collections::BTreeMap;

use core_types::hex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::{self, Scope};

/// The directory and the queue, without what is bound to nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SystemState {
    /// The cluster's id.
    pub cluster: String,
    /// The cluster's settings, which include the routes.
    pub settings: BTreeMap<String, String>,
    /// The cluster's records.
    pub records: Vec<StoredRecord>,
    /// The domains, by name.
    pub domains: Vec<DomainState>,
    /// The accounts, by id.
    pub accounts: Vec<AccountState>,
    /// The aliases.
    pub aliases: Vec<AliasState>,
    /// The distribution lists.
    pub lists: Vec<ListState>,
    /// The queue, with held mail.
    pub queue: Vec<QueuedMessage>,
    /// The submitted messages that have not entered the queue yet.
    pub delayed: Vec<DelayedMessage>,
    /// The accounts under a legal hold, including removed ones.
    pub held: Vec<HeldAccount>,
}

impl SystemState {
    /// The accounts.
    #[must_use]
    pub fn accounts(&self) -> &[AccountState] {
        &self.accounts
    }

    /// Keeps only one domain with its accounts, aliases and lists. Returns whether it exists.
    pub fn restrict_to_domain(&mut self, domain: &str) -> bool {
        let is_inside = |address: &str| same_name(domain_of(address), domain);
        self.records.clear();
        self.queue.clear();
        self.settings
            .retain(|name, _| account_of_setting(name).is_some_and(is_inside));
        self.domains.retain(|state| same_name(&state.name, domain));
        self.accounts.retain(|account| is_inside(&account.address));
        self.aliases.retain(|alias| is_inside(&alias.address));
        self.lists.retain(|list| is_inside(&list.address));
        self.delayed.retain(|message| is_inside(&message.address));
        self.held.retain(|account| is_inside(&account.address));
        !self.domains.is_empty()
    }

    /// Keeps only one account, and the name of its domain. Returns whether it exists.
    pub fn restrict_to_account(&mut self, address: &str) -> bool {
        self.restrict_to_domain(domain_of(address));
        self.accounts.retain(|account| same_name(&account.address, address));
        self.settings
            .retain(|name, _| account_of_setting(name).is_some_and(|it| same_name(it, address)));
        self.delayed.retain(|message| same_name(&message.address, address));
        self.held.retain(|account| same_name(&account.address, address));
        self.aliases.clear();
        self.lists.clear();
        for domain in &mut self.domains {
            domain.catch_all = None;
            domain.records.clear();
        }
        !self.accounts.is_empty()
    }
}

/// Identifies a record that gives access, with its content.
#[must_use]
pub fn grant_digest(kind: &str, name: &str, value: &[u8]) -> String {
    let hash = core_types::BlobId::of(&[kind.as_bytes(), name.as_bytes(), value].join(&0));
    hash.to_string().chars().take(16).collect()
}

/// The address in the name of a setting that applies to one account.
#[must_use]
pub fn account_of_setting(name: &str) -> Option<&str> {
    let (setting, suffix) = settings::find(name)?;
    suffix.filter(|_| matches!(setting.scope, Scope::Account))
}

/// The part of an address after its last `@`.
#[must_use]
pub fn domain_of(address: &str) -> &str {
    address.rsplit_once('@').map_or("", |(_, domain)| domain)
}

/// Whether two addresses or domains differ at most in case.
#[must_use]
pub fn same_name(one: &str, other: &str) -> bool {
    one.to_lowercase() == other.to_lowercase()
}

/// A domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DomainState {
    /// Its name.
    pub name: String,
    /// Its catch-all address.
    pub catch_all: Option<String>,
    /// The home site of its new accounts.
    pub site: Option<String>,
    /// Its records: keys, DNS records, policies.
    pub records: Vec<StoredRecord>,
}

/// An account without its mail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AccountState {
    /// Its id.
    pub id: String,
    /// Its address.
    pub address: String,
    /// Its password hash. `None` if it cannot log in.
    pub password_hash: Option<String>,
    /// Its quota.
    pub quota_bytes: Option<u64>,
    /// Its home site.
    pub site: Option<String>,
    /// Its mailbox group, or 0 if that is unknown.
    pub group: u32,
    /// Where its mail is forwarded to.
    pub forward_to: Vec<String>,
    /// Whether it keeps a copy of forwarded mail.
    pub keep_copy: bool,
    /// Its last login, to within a day, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_login: Option<u64>,
    /// Its records in the directory: access, shares, policies.
    pub records: Vec<StoredRecord>,
}

/// An alias.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AliasState {
    /// Its address.
    pub address: String,
    /// Where its mail goes.
    pub targets: Vec<String>,
}

/// A distribution list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ListState {
    /// Its address.
    pub address: String,
    /// Its envelope sender.
    pub owner: String,
    /// Who may post: `anyone`, `members` or `domains`.
    pub posting: String,
    /// Its members.
    pub members: Vec<String>,
}

/// A queue entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueuedMessage {
    /// The entry's id.
    pub id: String,
    /// The BLAKE3 hash of the message.
    pub blob: String,
    /// The size of the message in bytes.
    pub size: u64,
    /// The envelope sender, for people who read the backup.
    pub from: String,
    /// The recipients that wait, for people who read the backup.
    pub to: Vec<String>,
    /// The entry as nodes store it, in hexadecimal.
    pub entry: String,
    /// The mailbox group that has it, or 0 if that is unknown.
    pub group: u32,
}

/// A message in an account's outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DelayedMessage {
    /// The account's address.
    pub address: String,
    /// Its mailbox group.
    pub group: u32,
    /// The submission's id.
    pub id: String,
    /// The BLAKE3 hash of the message.
    pub blob: String,
    /// Its release time, queue entries and submission, as JSON.
    pub envelope: String,
}

/// An account under a legal hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HeldAccount {
    /// Its id.
    pub id: String,
    /// Its address.
    pub address: String,
    /// Its mailbox group.
    pub group: u32,
    /// If it was removed, its saved directory entry as JSON.
    pub removed: Option<String>,
    /// The cluster's records about it: the hold, and those that were saved at its removal.
    pub records: Vec<StoredRecord>,
}

/// Names a message by the mailbox group that stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupMessage {
    /// The group.
    pub group: u32,
    /// The BLAKE3 hash of the message.
    pub blob: String,
}

/// What a node could not reach while it read the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Outages {
    /// The directory had no quorum, and the local replica was read.
    pub directory: bool,
    /// The mailbox groups that did not answer.
    pub groups: Vec<GroupOutage>,
}

impl Outages {
    /// The outage of a group, if it has one.
    #[must_use]
    pub fn of(&self, group: u32) -> Option<&GroupOutage> {
        self.groups.iter().find(|outage| outage.group == group)
    }

    /// Whether neither the group nor a mirror of it can be read.
    #[must_use]
    pub fn is_unreadable(&self, group: u32) -> bool {
        self.of(group).is_some_and(|outage| outage.mirror_time.is_none())
    }
}

/// A mailbox group that does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GroupOutage {
    /// The group.
    pub group: u32,
    /// The name of its site.
    pub site: String,
    /// If the node reads its own mirror instead, the time up to which that has the changes.
    pub mirror_time: Option<u64>,
}

/// A record with its whole value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredRecord {
    /// Its kind.
    pub kind: String,
    /// Its name within the kind.
    pub name: String,
    /// Its value.
    pub value: RecordValue,
}

/// The bytes of a record or a queued message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordValue {
    /// Printable UTF-8.
    Text(String),
    /// Any other bytes, in hexadecimal.
    Hex(String),
}

impl RecordValue {
    /// The value of these bytes.
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Self {
        // JSON would write each of these as six characters.
        if bytes.iter().any(|byte| *byte < b' ' && !b"\t\r\n".contains(byte)) {
            return Self::Hex(hex::encode(&bytes));
        }
        String::from_utf8(bytes).map_or_else(|error| Self::Hex(hex::encode(error.as_bytes())), Self::Text)
    }

    /// Its bytes. `None` if the hexadecimal text is malformed.
    #[must_use]
    pub fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            Self::Text(text) => Some(text.as_bytes().to_vec()),
            Self::Hex(text) => hex::decode(text),
        }
    }

    /// The length of its text.
    #[must_use]
    pub fn text_len(&self) -> usize {
        let (Self::Text(text) | Self::Hex(text)) = self;
        text.len()
    }
}

/// The records in an account's mailbox group: Sieve scripts, METADATA, its spam model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AccountRecords {
    /// The records, by kind and name.
    pub records: Vec<StoredRecord>,
}

/// Asks for a page of the directory or the queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SystemCursor {
    /// [`SystemPage::next`] of the previous page.
    pub after: Option<String>,
    /// The last [`SystemPage::outages`], so that no group is waited for twice. With it, the queue is that of all sites.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outages: Option<Outages>,
}

/// A part of the state. The first page of the directory has everything but the later accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SystemPage {
    /// The part.
    pub state: SystemState,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
    /// What could not be reached so far. Version 0.11 does not report it.
    #[serde(default)]
    pub outages: Option<Outages>,
}

/// One change that a restore makes. Each can be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestoreStep {
    /// Sets or clears a cluster setting: its name and value.
    Setting(String, Option<String>),
    /// Adds a domain if it is missing. Its records and catch-all are separate steps.
    Domain {
        /// Its name.
        name: String,
        /// Its home site. It is ignored if the cluster has no such site.
        site: Option<String>,
    },
    /// Sets a catch-all: the domain and the address.
    CatchAll(String, String),
    /// Adds an inactive account, which defers mail and refuses logins. The response is its id.
    Account {
        /// The account. Its records are separate steps.
        state: AccountState,
        /// The GUID of its INBOX. With one, the account keeps its id, and replaces an empty one of the same address.
        inbox: Option<String>,
    },
    /// Creates or replaces records.
    Records(RecordOwner, Vec<StoredRecord>),
    /// Activates an account. Empty mailboxes and subscriptions that are not listed are removed.
    Activate {
        /// Its address.
        address: String,
        /// The names of its mailboxes.
        mailboxes: Vec<String>,
        /// The names that it is subscribed to.
        subscriptions: Vec<String>,
        /// Whether only a part is restored. Its rights across tenants then end. Version 0.12 does not send it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partial: Option<bool>,
    },
    /// Sets an alias.
    Alias(AliasState),
    /// Adds a list, unless it exists.
    List(ListState),
    /// Puts a message into the queue, on hold.
    Queue(QueuedMessage, RecordValue),
    /// Puts a message into its account's outbox. If it is due already, it enters the queue on hold.
    Delayed(DelayedMessage, RecordValue),
}

/// Whose records are written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordOwner {
    /// The cluster's.
    Cluster,
    /// A domain's.
    Domain(String),
    /// Those of the account with this address, in the directory.
    Account(String),
    /// Those of the account with this address, in its mailbox group.
    Mail(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_survive_as_a_value() {
        for bytes in [&b""[..], "keep; # \u{e4}\r\n".as_bytes(), b"\0\x01", b"\xff\xfe"] {
            assert_eq!(RecordValue::new(bytes.to_vec()).bytes().unwrap(), bytes);
        }
        assert_eq!(
            RecordValue::new(b"\0\xaf".to_vec()),
            RecordValue::Hex("00af".to_owned())
        );
        assert_eq!((hex::decode("abc"), hex::decode("zz")), (None, None));
    }
}
