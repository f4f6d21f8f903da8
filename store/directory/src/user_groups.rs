//! User groups: named sets of accounts and of other groups, which can be [grantees](crate::Grantee).
//!
//! A group is a record of its domain under a random id. A membership is a record of the member, so a check reads only
//! the user's own groups, whatever their size, and a removed account leaves nothing to its address's next holder.
//! Not here: replication groups, and mail for a group, which is a list's or an alias's job.

pub(crate) mod following;
mod removal;
mod suspension;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use admin_types::user_groups::UserGroupSource;
use admin_types::values::{clean_address, trim};
use core_types::limits::{RECORDS_PER_OP_MAX, USER_GROUP_NAME_CHARS_MAX};
use core_types::{AccountId, Address, BoxFuture, Domain, GroupId, feature_level, hex};
use serde::{Deserialize, Serialize};
use state::directory::Reader;
use state::records::{DirectoryChange, Expected, MergePolicy, Record, RecordKey, Scope, Value};
use state::{ReadError, Refusal};

pub use self::following::LDAP_ADDRESS;
pub use self::removal::{RemovedGroupRecord, RemovedUserGroup, is_restorable};
use crate::grantee::visit_records;
use crate::{Account, Directory, Grantee, GranteeId, LookupError, RecordError, RecordType, ownership};

/// A group's identity. It is never used again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserGroupId {
    domain: Domain,
    random: [u8; 16],
}

/// `NAME@DOMAIN`. It looks like an address, but may have spaces, and gets no mail by itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserGroupName {
    own: String,
    domain: Domain,
}

/// A group, without its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserGroup {
    /// Its identity.
    pub id: UserGroupId,
    /// Its name. That of an LDAP group may have moved to another domain of its source.
    pub name: UserGroupName,
    /// What decides its members.
    pub source: UserGroupSource,
    /// The permanent id of its LDAP entry, or nothing.
    pub ldap_entry: String,
}

/// A stored group, under its id.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UserGroupRecord {
    name: String,
    source: UserGroupSource,
    #[serde(skip_serializing_if = "String::is_empty")]
    ldap_entry: String,
}

impl RecordType for UserGroupRecord {
    const KIND: &'static str = "user-group";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl UserGroupId {
    /// Parses what [`fmt::Display`] writes.
    #[must_use]
    pub fn parse(key: &str) -> Option<Self> {
        let (random, domain) = key.strip_prefix(GROUP_PREFIX)?.split_once('@')?;
        Self::in_domain(Domain::parse(domain).ok()?, random)
    }

    /// The domain that holds the group, and whose removal ends it.
    #[must_use]
    pub fn domain(&self) -> &Domain {
        &self.domain
    }

    /// The scope of its records.
    #[must_use]
    pub fn scope(&self) -> Scope {
        Scope::Domain(self.domain.clone())
    }

    /// The name of its [`crate::SendAs`] and of its own record in that scope.
    #[must_use]
    pub fn record_name(&self) -> String {
        hex::encode(&self.random)
    }

    fn in_domain(domain: Domain, random: &str) -> Option<Self> {
        let AccountId(random) = AccountId::parse_hex(random)?;
        Some(Self { domain, random })
    }

    /// Begins a membership at a time, or ends it.
    fn membership(&self, member: &GranteeId, joined: Option<u64>) -> DirectoryChange {
        let value = joined.map(|millis| millis.to_string().into_bytes());
        member.change(MEMBER_OF, &self.to_string(), value)
    }

    fn lists(&self, reader: &Reader<'_>, member: &GranteeId) -> Result<bool, ReadError> {
        let (scope, key) = member.place(MEMBER_OF, &self.to_string());
        Ok(reader.record(&scope, &key)?.is_some())
    }
}

impl fmt::Display for UserGroupId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{GROUP_PREFIX}{}@{}", self.record_name(), self.domain)
    }
}

impl UserGroupName {
    /// Parses `NAME@DOMAIN`, with or without `group:` before it.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let text = clean_address(text);
        let (own, domain) = text.rsplit_once('@')?;
        let own = match own.split_at_checked(GROUP_PREFIX.len()) {
            Some((prefix, rest)) if prefix.eq_ignore_ascii_case(GROUP_PREFIX) => rest,
            _ => own,
        };
        Self::new(own, Domain::parse(domain).ok()?)
    }

    /// `None` unless `own` is printable, not too long, and does not start with `group:`.
    #[must_use]
    pub fn new(own: &str, domain: Domain) -> Option<Self> {
        let own = trim(own).to_owned();
        let is_valid = (1..=USER_GROUP_NAME_CHARS_MAX).contains(&own.chars().count())
            && !own.contains(char::is_control)
            && !own.to_lowercase().starts_with(GROUP_PREFIX);
        is_valid.then_some(Self { own, domain })
    }

    /// The name that is spelled like an address.
    #[must_use]
    pub fn of_address(address: &Address) -> Option<Self> {
        Self::new(&address.local_part.to_string(), address.domain.clone())
    }

    /// Its domain.
    #[must_use]
    pub fn domain(&self) -> &Domain {
        &self.domain
    }

    /// The address that is spelled like it, if there can be one.
    #[must_use]
    pub fn address(&self) -> Option<Address> {
        Address::parse(&self.to_string()).ok()
    }

    /// The form in which two names are compared.
    #[must_use]
    pub fn folded(&self) -> String {
        let folded = self.address().map(|address| address.folded().to_string());
        folded.unwrap_or_else(|| self.to_string().to_lowercase())
    }

    fn place(&self) -> (Scope, RecordKey) {
        (Scope::Domain(self.domain.clone()), RecordKey::new(NAME, &self.folded()))
    }
}

impl fmt::Display for UserGroupName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}", self.own, self.domain)
    }
}

impl UserGroup {
    /// Whether the accounts of a domain can be members. An administrator may join domains that have no tenant. A list
    /// may not, because such a member can be another customer's.
    pub fn admits(&self, reader: &Reader<'_>, domain: &Domain) -> Result<bool, ReadError> {
        let own = &self.id.domain;
        match self.source {
            UserGroupSource::Address => ownership::same_tenant(reader, own, domain),
            _ => ownership::may_be_joined(reader, own, domain),
        }
    }

    /// The groups of a domain.
    pub fn of_domain(reader: &Reader<'_>, domain: &Domain) -> Result<Vec<Self>, ReadError> {
        let (scope, mut groups) = (Scope::Domain(domain.clone()), Vec::new());
        visit_records(reader, &scope, UserGroupRecord::KIND, "", &mut |name, record| {
            groups.extend(UserGroupId::in_domain(domain.clone(), name).and_then(|id| decode(id, record)));
            Ok(true)
        })?;
        Ok(groups)
    }

    /// The groups of a domain and of the other domains of its tenant.
    pub fn of_tenant(reader: &Reader<'_>, domain: &Domain) -> Result<Vec<Self>, ReadError> {
        let mut groups = Vec::new();
        for row in reader.domains()? {
            if ownership::same_tenant(reader, domain, &row.domain)? {
                groups.extend(Self::of_domain(reader, &row.domain)?);
            }
        }
        Ok(groups)
    }

    /// The groups that list an account or a group as a member.
    pub fn listing(reader: &Reader<'_>, member: &Grantee) -> Result<Vec<Self>, ReadError> {
        let mut groups = Vec::new();
        for id in member.id().memberships(reader)? {
            if let Some(group) = load(reader, &id)?
                && group.admits(reader, member.domain())?
            {
                groups.push(group);
            }
        }
        Ok(groups)
    }

    /// Whether anything is shared with it, or with a group that contains it. Rights to send do not count.
    pub fn has_shares(&self, reader: &Reader<'_>) -> Result<bool, ReadError> {
        let (mut open, mut seen, mut is_found) = (vec![self.id.clone()], BTreeSet::new(), false);
        while let Some(id) = open.pop().filter(|_| !is_found) {
            if seen.insert(id.clone()) && load(reader, &id)?.is_some() {
                let prefix = format!("{}/", id.record_name());
                visit_records(reader, &id.scope(), OWN_RECORD, &prefix, &mut |name, _| {
                    match name.split_once('/') {
                        Some((MEMBER_OF, outer)) => open.extend(UserGroupId::parse(outer)),
                        _ => is_found = true,
                    }
                    Ok(!is_found)
                })?;
            }
        }
        Ok(is_found)
    }

    /// The changes that store the group in place of `old`. Fails if another group has its name.
    fn changes(
        &self,
        reader: &Reader<'_>,
        old: Option<&Self>,
    ) -> Result<Result<Vec<DirectoryChange>, Refusal>, ReadError> {
        let (scope, key) = (self.id.scope(), self.key());
        let stored = reader.record(&scope, &key)?;
        if stored.as_ref().and_then(|it| decode(self.id.clone(), it)).as_ref() != old {
            return Ok(Err(Refusal::RecordConflict(0)));
        }
        if by_name(reader, &self.name)?.is_some_and(|other| other.id != self.id) {
            return Ok(Err(Refusal::AlreadyExists));
        }
        let mut changes = vec![
            replacement(reader, (scope, key), serde_json::to_vec(&self.record()).ok())?,
            replacement(reader, self.name.place(), Some(self.id.to_string().into_bytes()))?,
        ];
        if let Some(old) = old.filter(|old| old.name.folded() != self.name.folded()) {
            changes.extend(old.name_removal(reader)?);
        }
        Ok(Ok(changes))
    }

    fn record(&self) -> UserGroupRecord {
        UserGroupRecord {
            name: self.name.to_string(),
            source: self.source,
            ldap_entry: self.ldap_entry.clone(),
        }
    }

    fn name_removal(&self, reader: &Reader<'_>) -> Result<Option<DirectoryChange>, ReadError> {
        let is_own = by_name(reader, &self.name)?.is_some_and(|named| named.id == self.id);
        is_own.then(|| replacement(reader, self.name.place(), None)).transpose()
    }

    fn key(&self) -> RecordKey {
        RecordKey::new(UserGroupRecord::KIND, &self.id.record_name())
    }
}

/// The direct members of groups.
pub type Memberships = BTreeMap<UserGroupId, Vec<Grantee>>;

impl Directory {
    /// The group with this name.
    pub fn user_group<'a>(&'a self, name: &'a UserGroupName) -> BoxFuture<'a, Result<Option<UserGroup>, LookupError>> {
        Box::pin(self.query(|reader| by_name(reader, name)))
    }

    /// A group with a fresh id, which is not stored yet.
    #[must_use]
    pub fn new_user_group(&self, name: UserGroupName, source: UserGroupSource) -> UserGroup {
        let (domain, random) = (name.domain.clone(), self.inner.entropy.bytes());
        UserGroup {
            id: UserGroupId { domain, random },
            name,
            source,
            ldap_entry: String::new(),
        }
    }

    /// Creates a group with these members. They are written first, so an interruption leaves no incomplete group.
    pub fn add_user_group<'a>(
        &'a self,
        group: &'a UserGroup,
        members: &'a [GranteeId],
    ) -> BoxFuture<'a, Result<(), RecordError>> {
        Box::pin(async move {
            self.require_user_groups().await?;
            if self.user_group(&group.name).await?.is_some() {
                return Err(Refusal::AlreadyExists.into());
            }
            self.change_members(&group.id, members, &[]).await?;
            let saved = self.retry(|| self.save_user_group(group, None)).await;
            if matches!(saved, Err(RecordError::Refused(_))) {
                // Memberships that stay name an id that no group has.
                let _ = self.change_members(&group.id, &[], members).await;
            }
            saved
        })
    }

    /// Stores a group's new name or source, unless the group has changed since it was read as `old`.
    pub fn save_user_group<'a>(
        &'a self,
        group: &'a UserGroup,
        old: Option<&'a UserGroup>,
    ) -> BoxFuture<'a, Result<(), RecordError>> {
        Box::pin(async move {
            let changes = self.query(|reader| group.changes(reader, old)).await??;
            self.change_records(changes).await.map(drop)
        })
    }

    /// Removes members, and then adds others. Many of them take several ops, so repeat it after a failure.
    pub fn change_members<'a>(
        &'a self,
        group: &'a UserGroupId,
        add: &'a [GranteeId],
        remove: &'a [GranteeId],
    ) -> BoxFuture<'a, Result<(), RecordError>> {
        Box::pin(async move {
            let now = self.inner.clock.now().0;
            let mut changes = Vec::new();
            for member in remove {
                changes.push(group.membership(member, None));
                changes.push(group.suspension(member, None));
            }

            // Who is a member already, also a suspended one, keeps the time of joining.
            if !add.is_empty() {
                self.confirm().await?;
            }
            let removed = BTreeSet::from_iter(remove);
            for page in add.chunks(MEMBERS_PER_READ) {
                let read = self.query(|reader| {
                    for member in page {
                        if removed.contains(member) {
                            changes.push(group.membership(member, Some(now)));
                        } else if !group.lists(reader, member)? {
                            let suspended = group.suspended_joining(reader, member)?;
                            changes.push(group.membership(member, Some(suspended.unwrap_or(now))));
                            changes.extend(suspended.map(|_| group.suspension(member, None)));
                        }
                    }
                    Ok(())
                });
                read.await?;
            }
            self.change_in_steps(changes).await
        })
    }

    /// The accounts and groups that a group lists. It reads every account that could be a member.
    pub fn direct_members<'a>(&'a self, group: &'a UserGroup) -> BoxFuture<'a, Result<Vec<Grantee>, LookupError>> {
        Box::pin(self.query(|reader| direct_members(reader, group)))
    }

    /// The same for all groups at once, as far as their members are in these domains.
    pub fn memberships<'a>(&'a self, domains: &'a [Domain]) -> BoxFuture<'a, Result<Memberships, LookupError>> {
        Box::pin(async move {
            let (mut found, mut admitted) = (Memberships::new(), BTreeMap::new());
            for domain in domains {
                let candidates = self.query(|reader| candidates(reader, domain)).await?;
                admitted.clear();
                for page in candidates.chunks(MEMBERS_PER_READ) {
                    let read = self.query(|reader| {
                        for candidate in page {
                            let Some(member) = candidate.resolve(reader)? else {
                                continue;
                            };
                            for id in candidate.memberships(reader)? {
                                if !admitted.contains_key(&id) {
                                    let admits = load(reader, &id)?.map(|it| it.admits(reader, domain)).transpose()?;
                                    admitted.insert(id.clone(), admits == Some(true));
                                }
                                if admitted.get(&id) == Some(&true) {
                                    found.entry(id).or_default().push(member.clone());
                                }
                            }
                        }
                        Ok(())
                    });
                    read.await?;
                    tokio::task::yield_now().await;
                }
            }
            Ok(found)
        })
    }

    /// The accounts in a group and in the groups that it contains. It is too slow for a check of rights.
    pub fn members<'a>(&'a self, group: &'a UserGroup) -> BoxFuture<'a, Result<Vec<Account>, LookupError>> {
        Box::pin(async move {
            let domains = self.query(|reader| admitted_domains(reader, group)).await?;
            let mut memberships = self.memberships(&domains).await?;
            let (mut open, mut accounts) = (vec![group.id.clone()], BTreeMap::new());
            while let Some(id) = open.pop() {
                for member in memberships.remove(&id).unwrap_or_default() {
                    match member {
                        Grantee::User(user) => drop(accounts.insert(user.address.clone(), user)),
                        Grantee::Group(inner) => open.push(inner.id),
                        Grantee::Domain(_) => {}
                    }
                }
            }
            Ok(accounts.into_values().collect())
        })
    }

    /// Fails while the cluster may have nodes that do not know groups.
    pub fn require_user_groups(&self) -> BoxFuture<'_, Result<(), RecordError>> {
        Box::pin(async move {
            let gate = self
                .inner
                .groups
                .check_level(GroupId::DIRECTORY, feature_level::USER_GROUPS);
            let refusal = gate.await.map_err(|error| LookupError(error.to_string()))?;
            refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
        })
    }

    async fn change_in_steps(&self, changes: Vec<DirectoryChange>) -> Result<(), RecordError> {
        for step in changes.chunks(RECORDS_PER_OP_MAX) {
            self.change_records(step.to_vec()).await?;
        }
        Ok(())
    }
}

pub(crate) fn load(reader: &Reader<'_>, id: &UserGroupId) -> Result<Option<UserGroup>, ReadError> {
    let record = reader.record(&id.scope(), &RecordKey::new(UserGroupRecord::KIND, &id.record_name()))?;
    Ok(record.and_then(|record| decode(id.clone(), &record)))
}

pub(crate) fn by_name(reader: &Reader<'_>, name: &UserGroupName) -> Result<Option<UserGroup>, ReadError> {
    let (scope, key) = name.place();
    let record = reader.record(&scope, &key)?;
    match record.and_then(|record| UserGroupId::parse(str::from_utf8(bytes(&record)).ok()?)) {
        Some(id) => load(reader, &id),
        None => Ok(None),
    }
}

fn direct_members(reader: &Reader<'_>, group: &UserGroup) -> Result<Vec<Grantee>, ReadError> {
    let mut members = Vec::new();
    for domain in admitted_domains(reader, group)? {
        for candidate in candidates(reader, &domain)? {
            if group.id.lists(reader, &candidate)? {
                members.extend(candidate.resolve(reader)?);
            }
        }
    }
    Ok(members)
}

fn admitted_domains(reader: &Reader<'_>, group: &UserGroup) -> Result<Vec<Domain>, ReadError> {
    let mut domains = Vec::new();
    for row in reader.domains()? {
        domains.extend(group.admits(reader, &row.domain)?.then_some(row.domain));
    }
    Ok(domains)
}

/// The accounts and groups of a domain.
fn candidates(reader: &Reader<'_>, domain: &Domain) -> Result<Vec<GranteeId>, ReadError> {
    let mut ids = Vec::new();
    reader.for_each_account(domain, &mut |_, id| ids.push(GranteeId::User(id)))?;
    let groups = UserGroup::of_domain(reader, domain)?.into_iter();
    ids.extend(groups.map(|group| GranteeId::Group(group.id)));
    Ok(ids)
}

/// Writes or deletes a record, unless it is written after this read.
fn replacement(
    reader: &Reader<'_>,
    (scope, key): (Scope, RecordKey),
    value: Option<Vec<u8>>,
) -> Result<DirectoryChange, ReadError> {
    let stored = reader.record(&scope, &key)?;
    Ok(DirectoryChange {
        scope,
        key,
        expected: stored.map_or(Expected::Absent, |record| Expected::Version(record.version)),
        value,
    })
}

/// A damaged record is no group, and so grants nothing.
fn decode(id: UserGroupId, record: &Record) -> Option<UserGroup> {
    let stored: UserGroupRecord = serde_json::from_slice(bytes(record)).ok()?;
    let (own, domain) = stored.name.rsplit_once('@')?;
    let name = UserGroupName {
        own: own.to_owned(),
        domain: Domain::parse(domain).ok()?,
    };
    Some(UserGroup {
        id,
        name,
        source: stored.source,
        ldap_entry: stored.ldap_entry,
    })
}

/// When a membership began, in milliseconds since 1970. One from before format 9 does not say, and gives 0.
pub(crate) fn joined_at(membership: &Record) -> u64 {
    let text = str::from_utf8(bytes(membership)).unwrap_or_default();
    text.parse().unwrap_or_default()
}

fn bytes(record: &Record) -> &[u8] {
    match &record.value {
        Value::Bytes(bytes) => bytes,
        Value::Blob { .. } => &[],
    }
}

/// What a group's name and id start with. An address cannot.
pub const GROUP_PREFIX: &str = "group:";
/// The kind of a member's records, each named by a group's id. The value is the time of joining, as plain text.
pub const MEMBER_OF: &str = "member-of";
/// The kind that holds a group's id as plain text, under its folded name.
const NAME: &str = "user-group-name";
/// The kind of a group's own records.
pub(crate) const OWN_RECORD: &str = "user-group-record";
/// The directory applies nothing during a read.
const MEMBERS_PER_READ: usize = 500;
