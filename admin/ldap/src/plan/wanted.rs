//! Maps LDAP entries to the accounts, aliases and lists that should exist.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::ldap::{LdapLink, LdapSource};
use admin_api::values::clean_address;
use core_types::Address;
use core_types::limits::{ACCOUNT_LOCAL_PART_BYTES_MAX, ALIAS_RECIPIENTS_MAX};

use crate::connection::Entry;
use crate::schema::{Schema, is_disabled};
use crate::snapshot::{Local, Remote};

#[derive(Default)]
pub(super) struct Wanted {
    pub(super) accounts: BTreeMap<Address, LdapLink>,
    pub(super) aliases: BTreeMap<Address, BTreeSet<Address>>,
    pub(super) lists: BTreeMap<Address, BTreeSet<Address>>,
    pub(super) user_count: u64,
    pub(super) group_count: u64,
    pub(super) skipped: Vec<String>,
}

impl Wanted {
    pub(super) fn of(source: &LdapSource, remote: &Remote, local: &Local, relink: bool) -> Self {
        let mut mapper = Mapper {
            source,
            schema: Schema::of(source),
            local,
            relink,
            wanted: Self::default(),
            members: BTreeMap::new(),
            aliases: Vec::new(),
        };
        mapper.map_users(&remote.users);
        mapper.map_groups(&remote.groups);
        mapper.map_aliases();
        mapper.wanted
    }
}

struct Mapper<'a> {
    source: &'a LdapSource,
    schema: Schema<'a>,
    local: &'a Local,
    relink: bool,
    wanted: Wanted,
    /// The accounts by normalized DN and by `uid`.
    members: BTreeMap<String, Address>,
    /// Further addresses, each with its account or list.
    aliases: Vec<(Address, Address)>,
}

impl Mapper<'_> {
    fn map_users(&mut self, entries: &[Entry]) {
        let local = self.local;
        let known: BTreeMap<_, _> = local
            .links()
            .map(|(address, link)| (identity(&link.id, &link.dn), address))
            .collect();
        let mut users = Vec::new();
        for entry in entries {
            let id = entry.values(self.schema.id).first().cloned().unwrap_or_default();
            let own = known
                .get(&identity(&id, &entry.dn))
                .or_else(|| known.get(&identity(&[], &entry.dn)));
            users.push((own.copied(), id, entry));
        }
        // An entry keeps its account, whichever other entry claims the address.
        users.sort_by_key(|(own, _, entry)| (own.is_none(), is_disabled(entry)));
        for (own, id, entry) in users {
            let addresses = self.addresses(entry);
            let Some(primary) = addresses.first() else { continue };
            self.wanted.user_count += 1;
            let address = own.unwrap_or(primary).clone();
            if let Some(why) = self.account_obstacle(&address).filter(|_| own.is_none()) {
                self.skip(entry, &format!("{address} {why}"));
                continue;
            }
            let default = self.source.default_quota_bytes;
            let quota_bytes = self.schema.quota(entry, default).unwrap_or_else(|why| {
                self.skip(entry, &format!("invalid quota: {why}"));
                local.link(&address).map_or(default, |link| link.quota_bytes)
            });
            let link = LdapLink {
                dn: entry.dn.clone(),
                id,
                credential_changed: entry.text(self.schema.password_changed).unwrap_or_default().to_owned(),
                quota_bytes,
                disabled: is_disabled(entry),
            };
            for name in entry.texts("uid").into_iter().chain([entry.dn.as_str()]) {
                self.members.insert(normalized(name), address.clone());
            }
            self.note_aliases(addresses, &address);
            self.wanted.accounts.insert(address, link);
        }
    }

    fn map_groups(&mut self, entries: &[Entry]) {
        let groups: BTreeMap<String, &Entry> = entries.iter().map(|entry| (normalized(&entry.dn), entry)).collect();
        for entry in groups.values() {
            let addresses = self.addresses(entry);
            let Some(address) = addresses.first().cloned() else {
                continue;
            };
            self.wanted.group_count += 1;
            if let Some(why) = self.obstacle(&address) {
                self.skip(entry, &format!("{address} {why}"));
                continue;
            }
            let (mut members, current) = (self.members_of(entry, &groups), self.local.lists.get(&address));
            if members.len() > ALIAS_RECIPIENTS_MAX {
                self.skip(
                    entry,
                    &format!(
                        "it has {} members, and a list at most {ALIAS_RECIPIENTS_MAX}",
                        members.len()
                    ),
                );
                members.retain(|member| current.is_some_and(|current| current.contains(member)));
            }
            // A new list needs a member as its owner.
            if current.is_some() || !members.is_empty() {
                self.note_aliases(addresses, &address);
                self.wanted.lists.insert(address, members);
            }
        }
    }

    fn map_aliases(&mut self) {
        for (alias, target) in std::mem::take(&mut self.aliases) {
            if let Some(why) = self.obstacle(&alias) {
                self.wanted.skipped.push(format!("alias of {target}: {alias} {why}"));
            } else {
                self.wanted.aliases.entry(alias).or_default().insert(target);
            }
        }
    }

    /// The accounts in a group and in the groups nested in it, which may form a cycle.
    fn members_of<'e>(&self, group: &'e Entry, groups: &BTreeMap<String, &'e Entry>) -> BTreeSet<Address> {
        let (mut members, mut seen, mut open) = (BTreeSet::new(), BTreeSet::new(), vec![group]);
        while let Some(group) = open.pop() {
            for value in ["member", "uniqueMember", "memberUid"]
                .into_iter()
                .flat_map(|name| group.texts(name))
            {
                // RFC 4517 3.3.21: a unique member may end in a bit string.
                let name = normalized(value.rsplit_once("#'").map_or(value, |(dn, _)| dn));
                if let Some(account) = self.members.get(&name) {
                    members.insert(account.clone());
                } else if let Some(nested) = groups.get(&name)
                    && seen.insert(name)
                {
                    open.push(*nested);
                }
            }
        }
        members
    }

    /// An entry's addresses in the source's domains.
    fn addresses(&mut self, entry: &Entry) -> Vec<Address> {
        let mut addresses = Vec::new();
        for text in self.schema.addresses(entry) {
            match Address::parse(&clean_address(text)) {
                Ok(address) => addresses.push(address.folded()),
                Err(error) => self.skip(entry, &format!("{text:?}: {error}")),
            }
        }
        addresses.retain(|address| {
            self.source
                .domains
                .iter()
                .any(|domain| domain == address.domain.as_str())
        });
        addresses
    }

    /// Why an entry that has no account cannot get the one with this address.
    fn account_obstacle(&self, address: &Address) -> Option<&'static str> {
        match self.local.accounts.get(address).map(|account| &account.link) {
            _ if self.wanted.accounts.contains_key(address) => Some(DUPLICATE),
            // An adoption that was interrupted has left no DN.
            Some(Some(link)) if self.relink || link.dn.is_empty() => None,
            Some(Some(_)) => Some("holds the mail of an earlier entry: remove that account, or sync with --relink"),
            Some(None) => (!self.source.adopt).then_some(NOT_ADOPTED),
            None if address.local_part.as_str().len() > ACCOUNT_LOCAL_PART_BYTES_MAX => Some("is too long"),
            None => self.obstacle(address),
        }
    }

    /// Why the address is not free for a new account, an alias or a list.
    fn obstacle(&self, address: &Address) -> Option<&'static str> {
        if self.wanted.accounts.contains_key(address) || self.wanted.lists.contains_key(address) {
            return Some(DUPLICATE);
        }
        if self.local.accounts.contains_key(address) {
            return Some("is an account");
        }
        let is_foreign = self.local.is_alias_or_list(address) && !self.local.managed.contains(address);
        (is_foreign && !self.source.adopt).then_some(NOT_ADOPTED)
    }

    fn note_aliases(&mut self, addresses: Vec<Address>, target: &Address) {
        let aliases = addresses.into_iter().filter(|alias| alias != target);
        self.aliases.extend(aliases.map(|alias| (alias, target.clone())));
    }

    fn skip(&mut self, entry: &Entry, why: &str) {
        self.wanted.skipped.push(format!("{}: {why}", entry.dn));
    }
}

/// What an entry is recognized by: its permanent id, or else its name.
fn identity(id: &[u8], dn: &str) -> Vec<u8> {
    if id.is_empty() {
        normalized(dn).into_bytes()
    } else {
        id.to_vec()
    }
}

/// A DN without differences of case, or of spaces after commas.
fn normalized(dn: &str) -> String {
    dn.to_lowercase().replace("\\2c", "\\,").replace(", ", ",")
}

const DUPLICATE: &str = "belongs to another entry";
const NOT_ADOPTED: &str = "exists already: remove it, or let the source adopt it (--adopt)";
