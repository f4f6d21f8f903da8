//! Plans the user groups of a sync. Every LDAP group gets one, whether it has an address or not.
//!
//! A group belongs to its entry's permanent id, so it keeps its rights when the entry is renamed, and a new entry with
//! an old name gets none. Nested groups are expanded.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::ldap::{LdapChange, LdapSource};
use admin_api::user_groups::LdapGroup;
use core_types::{Address, Domain};
use directory::{UserGroup, UserGroupName, UserGroupSource};

use super::wanted::{DUPLICATE, NOT_ADOPTED, Wanted};
use super::{Loss, Withheld};
use crate::snapshot::{Local, LocalGroup};

/// A group in LDAP.
pub(super) struct Group {
    pub(super) dn: String,
    pub(super) address: Option<Address>,
    pub(super) common_name: String,
    /// The folded addresses of its accounts.
    pub(super) members: BTreeSet<String>,
}

/// A change of one user group. Removals come first, because they free names.
pub(crate) enum GroupStep {
    Remove(String),
    Set(LdapGroup),
}

impl GroupStep {
    pub(crate) fn change(&self) -> LdapChange {
        let (action, name, previous) = match self {
            Self::Remove(name) => ("remove_group", name, None),
            Self::Set(group) if group.previous.is_none() => ("add_group", &group.name, None),
            Self::Set(group) => ("change_group", &group.name, group.previous.clone()),
        };
        LdapChange {
            action: action.to_owned(),
            address: name.clone(),
            previous: previous.filter(|previous| previous != name),
        }
    }
}

/// The steps, and why entries are skipped.
pub(super) fn plan(
    source: &LdapSource,
    wanted: &Wanted,
    local: &Local,
    withheld: Withheld,
) -> (Vec<GroupStep>, Vec<String>) {
    let users = users(wanted);
    let may_leave = |member: &str| !withheld.missing_users || users.contains(member);
    let step = |entry: &str, name: &UserGroupName, old: Option<&LocalGroup>, members: &BTreeSet<String>| {
        step(entry, name, old, members, &may_leave, withheld.groups)
    };
    let (known, mut steps, mut skipped) = (by_entry(local), Vec::new(), Vec::new());
    let names = names(source, wanted, local);
    let wanted_names = BTreeSet::from_iter(names.values().map(UserGroupName::folded));

    let (mut freed, mut claimed) = (BTreeSet::new(), BTreeSet::new());
    let mut parked = BTreeMap::new();
    for (entry, old) in &known {
        let name = &old.group.name;
        let is_needed = wanted_names.contains(&name.folded());
        if wanted.groups.contains_key(*entry) {
            let is_renamed = names.get(entry).is_some_and(|new| new.folded() != name.folded());
            // Its name is another entry's now, which may in turn have the one that it wants.
            if let Some(interim) = interim_name(old).filter(|_| is_renamed && is_needed) {
                steps.extend(step(entry, &interim, Some(old), &old.members));
                freed.insert(name.folded());
                parked.insert(*entry, old.renamed(interim));
            }
        } else if withheld.groups || (old.has_shares && !is_needed) {
            // The entry may come back, as after a wrong filter. Nobody could tell what had been shared with it.
            steps.extend(step(entry, name, Some(old), &BTreeSet::new()));
        } else {
            freed.insert(name.folded());
            steps.insert(0, GroupStep::Remove(name.to_string()));
        }
    }

    // Of two entries with one name, that with an address gets it.
    let mut groups = Vec::from_iter(&wanted.groups);
    groups.sort_by_key(|(_, group)| (group.address.is_none(), &group.dn));
    for (entry, group) in groups {
        let mut old = parked
            .get(entry.as_str())
            .or_else(|| known.get(entry.as_str()).copied());
        let name = names
            .get(entry.as_str())
            .cloned()
            .ok_or_else(|| "its name is missing or unusable".to_owned());
        let name = name.and_then(|name| {
            let holder = local
                .groups
                .get(&name.folded())
                .filter(|_| !freed.contains(&name.folded()));
            match obstacle(source, wanted, local, &name, (old, holder)) {
                None if claimed.insert(name.folded()) => {
                    old = old.or(holder);
                    Ok(name)
                }
                why => Err(format!("the group {name} {}", why.unwrap_or(DUPLICATE))),
            }
        });
        // The report names the address of a list that is skipped.
        let is_reported = group.address.as_ref().is_some_and(|it| !wanted.lists.contains_key(it));
        skipped.extend(
            name.as_ref()
                .err()
                .filter(|_| !is_reported)
                .map(|why| format!("{}: {why}", group.dn)),
        );
        // A group that cannot get its new name still gains and loses members.
        if let Some(name) = name.ok().or_else(|| old.map(|old| old.group.name.clone())) {
            steps.extend(step(entry, &name, old, &group.members));
        }
    }
    (steps, skipped)
}

/// The name that each entry should have. Of several without an address that have one name, one keeps it, and the others
/// add their place, as in `hr (Berlin)`.
fn names<'a>(source: &LdapSource, wanted: &'a Wanted, local: &Local) -> BTreeMap<&'a str, UserGroupName> {
    let known = by_entry(local);
    let first_domain = source.domains.first().and_then(|name| Domain::parse(name).ok());
    let name_of = |entry: &str, own: &str| {
        let home = known.get(entry).map(|old| old.group.id.domain());
        // As the API will read it.
        UserGroupName::parse(&format!("{own}@{}", home.or(first_domain.as_ref())?))
    };

    let mut plain = Vec::new();
    for (entry, group) in &wanted.groups {
        let name = match &group.address {
            Some(address) => UserGroupName::of_address(address),
            None => name_of(entry, &group.common_name),
        };
        plain.extend(name.map(|name| (entry.as_str(), group, name)));
    }
    // One with an address comes first, and then the one that has the name.
    plain.sort_by_cached_key(|(entry, group, name)| {
        let has_name = known
            .get(entry)
            .is_some_and(|old| old.group.name.folded() == name.folded());
        (group.address.is_none(), !has_name, group.dn.clone())
    });

    let mut taken = BTreeSet::new();
    let mut names = BTreeMap::new();
    for (entry, group, mut name) in plain {
        if group.address.is_none() && taken.contains(&name.folded()) {
            let placed = places(&group.dn).filter_map(|it| name_of(entry, &format!("{} ({it})", group.common_name)));
            name = placed
                .into_iter()
                .find(|it| !taken.contains(&it.folded()))
                .unwrap_or(name);
        }
        taken.insert(name.folded());
        names.insert(entry, name);
    }
    names
}

/// Ever longer names for the place of an entry: `Berlin`, `Berlin, Europe` and so on.
fn places(dn: &str) -> impl Iterator<Item = String> {
    // RFC 4514 2.4: a comma in a value is escaped.
    let dn = dn.replace("\\,", " ");
    let parents = dn
        .split(',')
        .skip(1)
        .filter_map(|part| Some(part.split_once('=')?.1.trim().to_owned()));
    let parents = Vec::from_iter(parents);
    (1..=parents.len()).map(move |count| Vec::from_iter(parents.iter().take(count).cloned()).join(", "))
}

/// A name that no entry wants.
fn interim_name(old: &LocalGroup) -> Option<UserGroupName> {
    let id = &old.group.id;
    UserGroupName::new(&format!("renaming {}", id.record_name()), id.domain().clone())
}

impl LocalGroup {
    fn renamed(&self, name: UserGroupName) -> Self {
        Self {
            group: UserGroup {
                name,
                ..self.group.clone()
            },
            members: self.members.clone(),
            suspended: self.suspended.clone(),
            has_shares: self.has_shares,
        }
    }
}

/// Whether no group of the answer has a member, as when the server hides that attribute.
pub(super) fn has_no_members(wanted: &Wanted) -> bool {
    wanted.groups.values().all(|group| group.members.is_empty())
}

fn users(wanted: &Wanted) -> BTreeSet<String> {
    wanted.accounts.keys().map(ToString::to_string).collect()
}

/// How many groups, and how many members who are still users, the answer lacks. Those with a list are counted there.
pub(super) fn losses(wanted: &Wanted, local: &Local) -> (Loss, Loss) {
    let (mut groups, mut members) = (Loss::default(), Loss::default());
    let users = users(wanted);
    for (entry, old) in by_entry(local) {
        let has_list = old
            .group
            .name
            .address()
            .is_some_and(|it| local.managed.contains(&it.folded()));
        if has_list || old.members.is_empty() {
            continue;
        }
        let new = wanted.groups.get(entry);
        groups.count(new.is_some());
        if let Some(new) = new {
            for member in old.members.intersection(&users) {
                members.count(new.members.contains(member));
            }
        }
    }
    (groups, members)
}

/// Why an entry, which has the group `old`, cannot have a name, which the group `holder` has.
fn obstacle(
    source: &LdapSource,
    wanted: &Wanted,
    local: &Local,
    name: &UserGroupName,
    (old, holder): (Option<&LocalGroup>, Option<&LocalGroup>),
) -> Option<&'static str> {
    let address = name.address().map(|address| address.folded());
    let has_list = address.as_ref().is_some_and(|it| wanted.lists.contains_key(it));
    match (old, holder.map(|holder| &holder.group)) {
        (Some(old), Some(holder)) => (old.group.id != holder.id).then_some("exists already"),
        (None, Some(holder)) => match holder.source {
            UserGroupSource::Ldap => Some(DUPLICATE),
            UserGroupSource::Address => (!has_list).then_some(ANOTHER_LIST),
            UserGroupSource::Local => (!source.adopt).then_some(NOT_ADOPTED),
        },
        (_, None) => {
            let is_foreign = address.is_some_and(|it| local.is_alias_or_list(&it) && !local.managed.contains(&it));
            (is_foreign && !has_list).then_some(ANOTHER_LIST)
        }
    }
}

fn step(
    entry: &str,
    name: &UserGroupName,
    old: Option<&LocalGroup>,
    members: &BTreeSet<String>,
    may_leave: &dyn Fn(&str) -> bool,
    is_doubtful: bool,
) -> Option<GroupStep> {
    let none = BTreeSet::new();
    let current = old.map_or(&none, |old| &old.members);
    let leaving = current.difference(members).filter(|member| may_leave(member)).cloned();
    let mut group = LdapGroup {
        name: name.to_string(),
        entry: entry.to_owned(),
        previous: old.map(|old| old.group.name.to_string()),
        add: members.difference(current).cloned().collect(),
        ..LdapGroup::default()
    };
    if is_doubtful {
        group.suspend.extend(leaving);
    } else {
        let suspended = old.map_or(&none, |old| &old.suspended);
        group
            .remove
            .extend(leaving.chain(suspended.difference(members).cloned()));
    }

    let is_same = old.is_some_and(|old| old.group.name == *name && old.group.ldap_entry == entry);
    let changes_members = !(group.add.is_empty() && group.remove.is_empty() && group.suspend.is_empty());
    (!is_same || changes_members).then_some(GroupStep::Set(group))
}

fn by_entry(local: &Local) -> BTreeMap<&str, &LocalGroup> {
    let synced = local
        .groups
        .values()
        .filter(|it| it.group.source == UserGroupSource::Ldap);
    synced.map(|it| (it.group.ldap_entry.as_str(), it)).collect()
}

const ANOTHER_LIST: &str = "would have the name of a list or alias that is not the entry's";
