//! Maps LDAP entries to the accounts, aliases, lists and login names that should exist.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::ldap::{LdapLink, LdapSource};
use admin_api::values::clean_address;
use core_types::limits::{ACCOUNT_LOCAL_PART_BYTES_MAX, ALIAS_RECIPIENTS_MAX, LIST_MEMBERS_MAX};
use core_types::{Address, Domain, hex};

use super::Rename;
use super::groups::Group;
use super::members::{Member, Members, normalized};
use crate::connection::Entry;
use crate::schema::{Rank, Schema, profile};
use crate::snapshot::{Local, Remote};
use crate::{login_names, sources};

#[derive(Default)]
pub(super) struct Wanted {
    pub(super) accounts: BTreeMap<Address, LdapLink>,
    pub(super) aliases: BTreeMap<Address, BTreeSet<Address>>,
    pub(super) lists: BTreeMap<Address, BTreeSet<Address>>,
    /// The user groups, by the identity of their entries.
    pub(super) groups: BTreeMap<String, Group>,
    /// The accounts by their further login names.
    pub(super) login_names: BTreeMap<Address, Address>,
    /// The accounts that can follow their entries to a new address. The other fields still have the old one.
    pub(super) renames: Vec<Rename>,
    pub(super) user_count: u64,
    pub(super) group_count: u64,
    pub(super) skipped: Vec<String>,
}

impl Wanted {
    pub(super) fn of(source: &LdapSource, remote: &Remote, local: &Local, relink: bool, now: u64) -> Self {
        let schema = Schema::of(source);
        let mut mapper = Mapper {
            source,
            domains: sources::domains(source),
            schema,
            local,
            relink,
            now,
            wanted: Self::default(),
            members: Members::new(schema, &remote.groups),
            users: Vec::new(),
            aliases: Vec::new(),
        };
        mapper.map_users(&remote.users);
        mapper.map_contacts(&remote.contacts);
        mapper.map_groups();
        mapper.map_aliases();
        if local.is_upgraded {
            for user in std::mem::take(&mut mapper.users) {
                mapper.map_rename(&user);
                mapper.map_login_names(&user);
            }
        }
        mapper.wanted.skipped.extend(mapper.members.report());
        mapper.wanted
    }

    /// Who owns a new list: its first member that has an account, or else the postmaster.
    pub(super) fn owner(&self, list: &Address, members: &BTreeSet<Address>, local: &Local) -> Option<Address> {
        let member = members.iter().find(|member| self.accounts.contains_key(*member));
        member.or_else(|| local.postmasters.get(&list.domain)).cloned()
    }
}

struct Mapper<'a> {
    source: &'a LdapSource,
    domains: BTreeSet<Domain>,
    schema: Schema<'a>,
    local: &'a Local,
    relink: bool,
    now: u64,
    wanted: Wanted,
    members: Members<'a>,
    users: Vec<User<'a>>,
    /// Further addresses, each with its account or list.
    aliases: Vec<(Address, Address)>,
}

/// An entry that has or gets an account.
struct User<'a> {
    entry: &'a Entry,
    account: Address,
    addresses: Vec<(Rank, Address)>,
}

impl<'a> Mapper<'a> {
    fn map_users(&mut self, entries: &'a [Entry]) {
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
                .or_else(|| known.get(&identity(&[], &entry.dn)))
                .copied();
            let disabled = self.schema.is_disabled(entry, self.now).unwrap_or_else(|why| {
                self.skip(entry, &why);
                own.and_then(|own| local.link(own)).is_some_and(|link| link.disabled)
            });
            let directory::Profile { name, phone, mobile } = profile(entry);
            let link = LdapLink {
                dn: entry.dn.clone(),
                id,
                credential_changed: entry.text(self.schema.password_changed).unwrap_or_default().to_owned(),
                quota_bytes: None,
                disabled,
                is_missing: false,
                name,
                phone,
                mobile,
            };
            users.push((own, link, entry));
        }
        // An entry keeps its account, whichever other entry claims the address.
        users.sort_by_key(|(own, link, _)| (own.is_none(), link.disabled));
        for (own, link, entry) in users {
            let member = self.map_user(entry, own, link);
            self.members.add(entry, &member);
        }
    }

    fn map_user(&mut self, entry: &'a Entry, own: Option<&Address>, link: LdapLink) -> Member {
        let addresses = self.addresses(entry);
        let account = match addresses.first() {
            Some((_, primary)) => own.unwrap_or(primary).clone(),
            None if link.disabled => return Member::Unused,
            None => return Member::LeftOut("it has no address in the source's domains".to_owned()),
        };
        self.wanted.user_count += 1;
        if let Some(why) = self.account_obstacle(&account).filter(|_| own.is_none()) {
            self.skip(entry, &format!("{account} {why}"));
            return Member::LeftOut("it has no account".to_owned());
        }
        let default = self.source.default_quota_bytes;
        let quota_bytes = self.schema.quota(entry, default).unwrap_or_else(|why| {
            self.skip(entry, &why);
            self.local.link(&account).map_or(default, |link| link.quota_bytes)
        });
        self.note_aliases(&addresses, &account);
        let link = LdapLink { quota_bytes, ..link };
        self.wanted.accounts.insert(account.clone(), link);
        self.users.push(User {
            entry,
            account: account.clone(),
            addresses,
        });
        Member::Recipient(account)
    }

    fn map_contacts(&mut self, entries: &'a [Entry]) {
        for entry in entries {
            let member = self.contact(entry).map_or_else(Member::LeftOut, Member::Contact);
            self.members.add(entry, &member);
        }
    }

    /// A contact's address, or why it gets no mail.
    fn contact(&self, entry: &Entry) -> Result<Address, String> {
        let text = self.schema.contact_address(entry).ok_or("it has no address")?;
        let (address, local) = (parse(text)?, self.local);
        let exists = self.wanted.accounts.contains_key(&address)
            || local.accounts.contains_key(&address)
            || local.other_accounts.contains(&address)
            || local.is_alias_or_list(&address);
        if local.domains.contains(&address.domain) && !exists {
            return Err(format!("nobody here has its address {address}"));
        }
        Ok(address)
    }

    fn map_groups(&mut self) {
        let local = self.local;
        for entry in self.members.groups() {
            let addresses = self.addresses(entry);
            self.map_user_group(entry, addresses.first().map(|(_, address)| address));
            let Some((_, address)) = addresses.first().cloned() else {
                continue;
            };
            self.wanted.group_count += 1;
            if let Some(why) = self.obstacle(&address) {
                self.skip(entry, &format!("{address} {why}"));
                continue;
            }
            let (mut members, current) = (self.members.expand(entry, &address), local.lists.get(&address));
            let count = members.len();
            let (most, until) = match local.is_upgraded {
                true => (LIST_MEMBERS_MAX, ""),
                false => (ALIAS_RECIPIENTS_MAX, " before `everpost cluster upgrade`"),
            };
            if count > most {
                let why = format!("it has {count} members, and a list at most {most}{until}");
                self.skip(entry, &why);
                let Some(current) = current else { continue };
                members.retain(|member| current.contains(member));
            }
            if current.is_none() && members.is_empty() {
                self.skip(entry, &format!("{address} has no member with an address"));
            } else if current.is_none() && self.wanted.owner(&address, &members, local).is_none() {
                self.skip(entry, &format!("{address} {NO_OWNER}"));
            } else {
                self.note_aliases(&addresses, &address);
                self.wanted.lists.insert(address, members);
            }
        }
    }

    fn map_user_group(&mut self, entry: &'a Entry, address: Option<&Address>) {
        if self.local.has_user_groups && (address.is_some() || !self.members.is_private(entry)) {
            let id = entry.values(self.schema.id).first().cloned().unwrap_or_default();
            let own_name = entry.dn.split(['=', ',']).nth(1);
            let group = Group {
                dn: entry.dn.clone(),
                address: address.cloned(),
                common_name: entry.text("cn").or(own_name).unwrap_or_default().to_owned(),
                members: self.members.accounts(entry).iter().map(ToString::to_string).collect(),
            };
            self.wanted.groups.insert(hex::encode(&identity(&id, &entry.dn)), group);
        }
    }

    fn map_aliases(&mut self) {
        for (alias, target) in std::mem::take(&mut self.aliases) {
            match self.obstacle(&alias) {
                // Such as the address that the account had before it was renamed.
                Some(_) if self.local.aliases.get(&alias).is_some_and(|it| is_only(it, &target)) => {}
                Some(why) => self.wanted.skipped.push(format!("alias of {target}: {alias} {why}")),
                None => {
                    self.wanted.aliases.entry(alias).or_default().insert(target);
                }
            }
        }
    }

    /// The values of an attribute have no order, so an account stays while it has any of the primary addresses.
    fn map_rename(&mut self, user: &User<'_>) {
        let (from, local) = (&user.account, self.local);
        let Some((rank, to)) = user.addresses.first().filter(|(rank, _)| *rank != Rank::Alias) else {
            return;
        };
        if user.addresses.contains(&(*rank, from.clone())) {
            return;
        }
        let is_free =
            |aliases: &BTreeMap<Address, BTreeSet<Address>>| aliases.get(to).is_none_or(|it| is_only(it, from));
        let is_taken = self.is_account(to) || self.wanted.lists.contains_key(to) || local.lists.contains_key(to);
        if is_taken || !is_free(&self.wanted.aliases) || !is_free(&local.aliases) {
            self.skip(user.entry, &format!("{from} is not renamed: {to} is in use"));
        } else if to.local_part.as_str().len() > ACCOUNT_LOCAL_PART_BYTES_MAX {
            self.skip(user.entry, &format!("{from} is not renamed: {to} is too long"));
        } else {
            self.wanted.renames.push(Rename {
                from: from.clone(),
                to: to.clone(),
                is_listed: user.addresses.iter().any(|(_, address)| address == from),
            });
        }
    }

    fn map_login_names(&mut self, user: &User<'_>) {
        let attribute = self.schema.login_name;
        for text in user.entry.texts(attribute) {
            match parse(text).and_then(|name| self.check_login_name(name, &user.account)) {
                Ok(name) if name == user.account => {}
                Ok(name) => {
                    self.wanted.login_names.insert(name, user.account.clone());
                }
                Err(why) => self.skip(user.entry, &format!("no login by {attribute}: {why}")),
            }
        }
    }

    fn check_login_name(&self, name: Address, account: &Address) -> Result<Address, String> {
        let refusal = login_names::refusal(&name.domain, &self.local.domains, &self.domains, self.local.has_tenant);
        let why = if name == *account {
            return Ok(name);
        } else if let Some(why) = refusal {
            why
        } else if self.is_account(&name) {
            "is another account"
        } else if self.wanted.login_names.contains_key(&name) || self.local.other_login_names.contains(&name) {
            DUPLICATE
        } else {
            return Ok(name);
        };
        Err(format!("{name} {why}"))
    }

    /// An entry's addresses in the source's domains, the primary one first.
    fn addresses(&mut self, entry: &Entry) -> Vec<(Rank, Address)> {
        let mut addresses = Vec::new();
        for (rank, text) in self.schema.addresses(entry) {
            match parse(text) {
                Ok(address) => addresses.push((rank, address)),
                Err(why) => self.skip(entry, &why),
            }
        }
        addresses.retain(|(_, address)| self.domains.contains(&address.domain));
        addresses
    }

    fn is_account(&self, address: &Address) -> bool {
        self.wanted.accounts.contains_key(address) || self.local.accounts.contains_key(address)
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

    fn note_aliases(&mut self, addresses: &[(Rank, Address)], target: &Address) {
        let aliases = addresses.iter().filter(|(_, alias)| alias != target);
        self.aliases
            .extend(aliases.map(|(_, alias)| (alias.clone(), target.clone())));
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

fn parse(text: &str) -> Result<Address, String> {
    let address = Address::parse(&clean_address(text)).map_err(|error| format!("{text:?}: {error}"))?;
    Ok(address.folded())
}

fn is_only(targets: &BTreeSet<Address>, address: &Address) -> bool {
    targets.len() == 1 && targets.contains(address)
}

const NO_OWNER: &str = "has only contacts, and nobody to own it: make sure that mail to postmaster reaches somebody";
pub(super) const DUPLICATE: &str = "belongs to another entry";
pub(super) const NOT_ADOPTED: &str = "exists already: remove it, or let the source adopt it (--adopt)";
