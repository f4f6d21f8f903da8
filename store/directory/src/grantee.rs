//! Grantees: an account, a user group or a domain. Every right that one account has in another is granted to one.
//!
//! A grant names its grantee by an id that is never reused, so a later holder of an address inherits nothing.
//! [`Grantees`] is the only answer to "which grantees is this user". It is not cached, so a user who leaves a group
//! loses its rights at the next check. Not here: the rights, which each feature stores. See `docs/design/grants.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use admin_types::values::{clean_address, trim};
use core_types::limits::{RECORDS_PER_PAGE_MAX, USER_GROUPS_PER_USER_MAX};
use core_types::{AccountId, Address, BoxFuture, Domain};
use state::ReadError;
use state::directory::Reader;
use state::records::{DirectoryChange, Expected, Record, RecordKey, Scope};

use crate::user_groups::{self, GROUP_PREFIX, MEMBER_OF, UserGroup, UserGroupId, UserGroupName, following};
use crate::{Account, Directory, LookupError, RecordError, ownership};

/// Who is granted a right. It is displayed as `ann@example.org`, `group:sales@example.org` or `@example.org`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grantee {
    /// One account.
    User(Account),
    /// The members of a group, at the time of each check.
    Group(UserGroup),
    /// Every account of a domain.
    Domain(Domain),
}

/// A grantee as records name it: by an account's id, as `group:ID@DOMAIN` or as `@DOMAIN`. It has no slash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GranteeId {
    /// One account.
    User(AccountId),
    /// A group.
    Group(UserGroupId),
    /// A domain.
    Domain(Domain),
}

/// A grantee as somebody has typed it. It need not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GranteeName {
    /// The account with this address, or else the group, list or alias.
    Address(Address),
    /// A group, even if an account has the same name.
    Group(UserGroupName),
    /// A domain.
    Domain(Domain),
}

/// All the grantees that one user is: the account, its groups with those that contain them, and its domain.
#[derive(Clone, Debug)]
pub struct Grantees {
    ids: Vec<GranteeId>,
    groups: Vec<UserGroup>,
    /// See [`Self::since`].
    joined: BTreeMap<UserGroupId, u64>,
}

impl Grantee {
    /// The identifier of RFC 4314 2 for the owner's domain.
    pub const ANYONE: &'static str = "anyone";

    /// How records name it.
    #[must_use]
    pub fn id(&self) -> GranteeId {
        match self {
            Self::User(user) => GranteeId::User(user.id),
            Self::Group(group) => GranteeId::Group(group.id.clone()),
            Self::Domain(domain) => GranteeId::Domain(domain.clone()),
        }
    }

    /// The domain whose tenant it belongs to.
    #[must_use]
    pub fn domain(&self) -> &Domain {
        match self {
            Self::User(user) => &user.address.domain,
            Self::Group(group) => group.id.domain(),
            Self::Domain(domain) => domain,
        }
    }

    /// Whether it is this account.
    #[must_use]
    pub fn is(&self, account: &Account) -> bool {
        matches!(self, Self::User(user) if user.id == account.id)
    }

    /// Its name in the ACL of a mailbox, where the only domain is the owner's.
    #[must_use]
    pub fn identifier(&self) -> String {
        match self {
            Self::Domain(_) => Self::ANYONE.to_owned(),
            other => other.to_string(),
        }
    }
}

impl fmt::Display for Grantee {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(user) => write!(formatter, "{}", user.address),
            Self::Group(group) => write!(formatter, "{GROUP_PREFIX}{}", group.name),
            Self::Domain(domain) => write!(formatter, "@{domain}"),
        }
    }
}

impl GranteeId {
    /// Parses what [`fmt::Display`] writes.
    #[must_use]
    pub fn parse(key: &str) -> Option<Self> {
        if let Some(domain) = key.strip_prefix('@') {
            return Domain::parse(domain).ok().map(Self::Domain);
        }
        let group = || UserGroupId::parse(key).map(Self::Group);
        AccountId::parse_hex(key).map(Self::User).or_else(group)
    }

    /// The grantee, unless its account or group was removed.
    pub fn resolve(&self, reader: &Reader<'_>) -> Result<Option<Grantee>, ReadError> {
        Ok(match self {
            Self::User(id) => reader.account(*id)?.map(|row| Grantee::User(Account::from(&row))),
            Self::Group(id) => user_groups::load(reader, id)?.map(Grantee::Group),
            Self::Domain(domain) => Some(Grantee::Domain(domain.clone())),
        })
    }

    /// Writes or deletes one of the grantee's own directory records, such as a pointer to an owner.
    #[must_use]
    pub fn change(&self, kind: &str, name: &str, value: Option<Vec<u8>>) -> DirectoryChange {
        let (scope, key) = self.place(kind, name);
        DirectoryChange {
            scope,
            key,
            expected: Expected::Any,
            value,
        }
    }

    /// Visits the grantee's own records of a kind, until `visit` returns false.
    pub fn visit_records(
        &self,
        reader: &Reader<'_>,
        kind: &str,
        visit: &mut dyn FnMut(&str, &Record) -> Result<bool, ReadError>,
    ) -> Result<(), ReadError> {
        let (scope, start) = self.place(kind, "");
        visit_records(reader, &scope, &start.kind, &start.name, visit)
    }

    /// A group has no scope. Its records are of one kind in its domain's, under `ID/KIND/NAME`.
    pub(crate) fn place(&self, kind: &str, name: &str) -> (Scope, RecordKey) {
        match self {
            Self::User(id) => (Scope::Account(*id), RecordKey::new(kind, name)),
            Self::Domain(domain) => (Scope::Domain(domain.clone()), RecordKey::new(kind, name)),
            Self::Group(id) => {
                let name = format!("{}/{kind}/{name}", id.record_name());
                (id.scope(), RecordKey::new(user_groups::OWN_RECORD, &name))
            }
        }
    }

    /// The groups that list it as a member. Some may have been removed.
    pub(crate) fn memberships(&self, reader: &Reader<'_>) -> Result<Vec<UserGroupId>, ReadError> {
        let joined = self.joinings(reader)?;
        Ok(joined.into_iter().map(|(_, group)| group).collect())
    }

    /// The same, each with the time at which it joined.
    fn joinings(&self, reader: &Reader<'_>) -> Result<Vec<(u64, UserGroupId)>, ReadError> {
        let mut groups = Vec::new();
        self.visit_records(reader, MEMBER_OF, &mut |name, record| {
            groups.extend(UserGroupId::parse(name).map(|group| (user_groups::joined_at(record), group)));
            Ok(true)
        })?;
        Ok(groups)
    }
}

impl fmt::Display for GranteeId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(id) => write!(formatter, "{id}"),
            Self::Group(id) => write!(formatter, "{id}"),
            Self::Domain(domain) => write!(formatter, "@{domain}"),
        }
    }
}

impl GranteeName {
    /// Parses an address, `group:NAME@DOMAIN` or `@DOMAIN`. With a `home` domain, a name needs none, and `anyone` is
    /// that domain.
    #[must_use]
    pub fn parse(text: &str, home: Option<&Domain>) -> Option<Self> {
        let text = clean_address(text);
        if text.eq_ignore_ascii_case(Grantee::ANYONE) {
            return home.cloned().map(Self::Domain);
        }
        if let Some(domain) = text.strip_prefix('@') {
            return Domain::parse(domain).ok().map(Self::Domain);
        }
        let full = match home {
            Some(home) if !text.contains('@') => format!("{}@{home}", trim(&text)),
            _ => text,
        };
        // `group:` and spaces cannot be in an address without quotes.
        let group = || UserGroupName::parse(&full).map(Self::Group);
        Address::parse(&full).ok().map(Self::Address).or_else(group)
    }

    /// The domain that it names.
    #[must_use]
    pub fn domain(&self) -> &Domain {
        match self {
            Self::Address(address) => &address.domain,
            Self::Group(name) => name.domain(),
            Self::Domain(domain) => domain,
        }
    }

    /// The grantee, and otherwise the list or alias that could get a group.
    fn look_up(&self, reader: &Reader<'_>) -> Result<Result<Grantee, Option<Address>>, ReadError> {
        Ok(match self {
            Self::Domain(domain) => Ok(Grantee::Domain(domain.clone())),
            Self::Group(name) => user_groups::by_name(reader, name)?
                .map(Grantee::Group)
                .ok_or_else(|| name.address()),
            Self::Address(address) => following::look_up(reader, address)?,
        })
    }
}

impl Grantees {
    /// Those of a user. It costs two local reads for each of the user's groups.
    pub fn of(reader: &Reader<'_>, user: &Account) -> Result<Self, ReadError> {
        let (own, domain) = (GranteeId::User(user.id), &user.address.domain);
        let mut joined = BTreeMap::new();
        let mut groups = Vec::new();

        // The oldest way into a group comes first.
        let mut open = BTreeSet::from_iter(own.joinings(reader)?);
        while let Some((since, id)) = open.pop_first().filter(|_| groups.len() < USER_GROUPS_PER_USER_MAX) {
            if joined.contains_key(&id) {
                continue;
            }
            joined.insert(id.clone(), since);
            if let Some(group) = user_groups::load(reader, &id)?
                && group.admits(reader, domain)?
            {
                for (nested_since, outer) in GranteeId::Group(id).joinings(reader)? {
                    open.insert((since.max(nested_since), outer));
                }
                groups.push(group);
            }
        }

        groups.sort_by(|one, other| one.name.cmp(&other.name));
        let of_groups = groups.iter().map(|group| GranteeId::Group(group.id.clone()));
        let ids = [own].into_iter().chain(of_groups);
        let ids = ids.chain([GranteeId::Domain(domain.clone())]).collect();
        Ok(Self { ids, groups, joined })
    }

    /// Since when the user is this grantee without a break, in milliseconds since 1970. 0 if that is not recorded.
    #[must_use]
    pub fn since(&self, id: &GranteeId) -> u64 {
        match id {
            GranteeId::Group(group) => self.joined.get(group).copied().unwrap_or_default(),
            GranteeId::User(_) | GranteeId::Domain(_) => 0,
        }
    }

    /// The account first, and the domain last.
    pub fn iter(&self) -> impl Iterator<Item = &GranteeId> + Send {
        self.ids.iter()
    }

    /// Whether the user is this grantee.
    #[must_use]
    pub fn contains(&self, id: &GranteeId) -> bool {
        self.ids.contains(id)
    }

    /// The same for a grantee's stored form.
    #[must_use]
    pub fn has_key(&self, key: &str) -> bool {
        GranteeId::parse(key).is_some_and(|id| self.contains(&id))
    }

    /// The user's groups, by name.
    #[must_use]
    pub fn groups(&self) -> &[UserGroup] {
        &self.groups
    }
}

impl Directory {
    /// Which grantees a user is, by the local replica.
    pub fn grantees<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<Grantees, LookupError>> {
        Box::pin(self.query(|reader| Grantees::of(reader, user)))
    }

    /// Those of a user's grantees that are colleagues of the accounts of a domain, so that their shares hold. A group
    /// counts as of its own domain, whichever members an administrator has given it.
    pub fn grantees_in<'a>(
        &'a self,
        user: &'a Account,
        home: &'a Domain,
    ) -> BoxFuture<'a, Result<Vec<GranteeId>, LookupError>> {
        Box::pin(self.query(|reader| {
            let mut colleagues = Vec::new();
            for id in Grantees::of(reader, user)?.ids {
                let domain = match &id {
                    GranteeId::Group(group) => group.domain(),
                    GranteeId::User(_) | GranteeId::Domain(_) => &user.address.domain,
                };
                if ownership::same_tenant(reader, home, domain)? {
                    colleagues.push(id);
                }
            }
            Ok(colleagues)
        }))
    }

    /// The grantee with this id, unless it was removed.
    pub fn grantee<'a>(&'a self, id: &'a GranteeId) -> BoxFuture<'a, Result<Option<Grantee>, LookupError>> {
        Box::pin(self.query(|reader| id.resolve(reader)))
    }

    /// The name of a grantee that is stored as `key`, unless it was removed.
    pub fn grantee_name<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<Option<String>, LookupError>> {
        Box::pin(async move {
            let Some(id) = GranteeId::parse(key) else {
                return Ok(None);
            };
            Ok(self.grantee(&id).await?.as_ref().map(Grantee::to_string))
        })
    }

    /// The grantee that somebody has typed. It changes nothing, so a list or alias counts only if it has its group.
    pub fn find_grantee<'a>(
        &'a self,
        text: &'a str,
        home: Option<&'a Domain>,
    ) -> BoxFuture<'a, Result<Option<Grantee>, LookupError>> {
        Box::pin(async move {
            let Some(name) = GranteeName::parse(text, home) else {
                return Ok(None);
            };
            Ok(self.query(|reader| name.look_up(reader)).await?.ok())
        })
    }

    /// The same for a grant: a list or alias gets its group now. With an `owner` domain, that happens only within
    /// its tenant. Without one, the caller has checked that it may act on the name's domain.
    pub fn grantee_to_grant<'a>(
        &'a self,
        text: &'a str,
        owner: Option<&'a Domain>,
    ) -> BoxFuture<'a, Result<Option<Grantee>, RecordError>> {
        Box::pin(async move {
            let Some(name) = GranteeName::parse(text, owner) else {
                return Ok(None);
            };
            let address = match self.query(|reader| name.look_up(reader)).await? {
                Ok(grantee) => return Ok(Some(grantee)),
                Err(None) => return Ok(None),
                Err(Some(address)) => address,
            };
            match owner {
                Some(owner) if !self.same_tenant(owner, &address.domain).await? => Ok(None),
                _ => Ok(self.follow_address(&address).await?.map(Grantee::Group)),
            }
        })
    }

    /// Whether an administrator may give the accounts of one domain rights in the other: both have the same tenant, or
    /// neither has one.
    pub fn may_be_joined<'a>(&'a self, one: &'a Domain, other: &'a Domain) -> BoxFuture<'a, Result<bool, LookupError>> {
        Box::pin(self.query(|reader| ownership::may_be_joined(reader, one, other)))
    }

    /// Whether the accounts of two domains are colleagues: the domains are the same or have the same tenant. Those
    /// without one may be different customers.
    pub fn same_tenant<'a>(&'a self, one: &'a Domain, other: &'a Domain) -> BoxFuture<'a, Result<bool, LookupError>> {
        Box::pin(self.query(|reader| ownership::same_tenant(reader, one, other)))
    }
}

/// Visits the records whose names start with `prefix`, each with the rest of its name, until `visit` returns false.
pub(crate) fn visit_records(
    reader: &Reader<'_>,
    scope: &Scope,
    kind: &str,
    prefix: &str,
    visit: &mut dyn FnMut(&str, &Record) -> Result<bool, ReadError>,
) -> Result<(), ReadError> {
    let mut after = None::<String>;
    loop {
        let mut page = reader.records(scope, kind, prefix, after.as_deref(), RECORDS_PER_PAGE_MAX)?;
        for record in &page.records {
            if !visit(record.name.strip_prefix(prefix).unwrap_or_default(), record)? {
                return Ok(());
            }
        }
        if !page.more {
            return Ok(());
        }
        after = page.records.pop().map(|last| last.name);
    }
}
