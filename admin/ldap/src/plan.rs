//! Compares the two sides of a sync, and withholds removals if the answer looks incomplete.
//!
//! Withholding never delays the end of access. A membership is suspended until an answer can be trusted. A missing user
//! who stays enabled needs LDAP's own word for every login.

mod groups;
mod members;
mod wanted;

use std::collections::BTreeSet;

use admin_api::ldap::{LdapChange, LdapLink, LdapReport, LdapSource, LdapSync};
use core_types::{Address, Domain};

pub(crate) use self::groups::GroupStep;
use self::wanted::Wanted;
use crate::snapshot::{Local, Remote};

/// The steps of a sync in the order of their phases, and the report without them.
pub(crate) struct Plan {
    pub(crate) steps: Vec<Step>,
    /// They follow the other steps, which make their members.
    pub(crate) group_steps: Vec<GroupStep>,
    /// The links that change only in [`LdapLink::is_missing`]. Reports leave them out.
    pub(crate) marks: Vec<(Address, LdapLink)>,
    pub(crate) report: LdapReport,
}

/// What a sync keeps although the answer lacks it.
#[derive(Clone, Copy)]
struct Withheld {
    /// The groups that are missing, without their members.
    groups: bool,
    /// The accounts that are missing, with their memberships.
    missing_users: bool,
}

/// An account that follows its entry to a new address. Renames precede the plan, which depends on their outcome.
pub(crate) struct Rename {
    pub(crate) from: Address,
    pub(crate) to: Address,
    /// Whether the entry still lists the old address, so that the alias belongs to the sync.
    pub(crate) is_listed: bool,
}

pub(crate) struct Step {
    pub(crate) address: Address,
    pub(crate) action: Action,
}

pub(crate) enum Action {
    RemoveAlias,
    RemoveList,
    Account {
        /// The name of the change in reports.
        label: &'static str,
        link: LdapLink,
        set_quota: bool,
        set_disabled: Option<bool>,
    },
    AddList {
        owner: String,
        members: Vec<String>,
    },
    ChangeList {
        add: Vec<String>,
        remove: Vec<String>,
    },
    SetAlias(Vec<String>),
    /// With the domain of its account.
    RemoveLoginName(Domain),
    /// With its account.
    SetLoginName(Address),
}

impl Rename {
    pub(crate) fn all(source: &LdapSource, remote: &Remote, local: &Local, now: u64) -> Vec<Self> {
        Wanted::of(source, remote, local, false, now).renames
    }

    pub(crate) fn change(&self) -> LdapChange {
        LdapChange {
            action: "rename_account".to_owned(),
            address: self.to.to_string(),
            previous: Some(self.from.to_string()),
        }
    }
}

impl Plan {
    pub(crate) fn of(source: &LdapSource, remote: &Remote, local: &Local, options: LdapSync, now: u64) -> Self {
        let wanted = Wanted::of(source, remote, local, options.relink, now);
        Self::compare(source, wanted, local, options)
    }

    fn compare(source: &LdapSource, wanted: Wanted, local: &Local, options: LdapSync) -> Self {
        let report = LdapReport {
            users: wanted.user_count,
            groups: wanted.group_count,
            withheld: suspicion(&wanted, local).filter(|_| !options.force),
            ..LdapReport::default()
        };
        let is_withheld = report.withheld.is_some();
        let withheld = Withheld {
            groups: is_withheld,
            missing_users: is_withheld && user_loss(&wanted, local).is_suspect_for_users(),
        };
        let (group_steps, skipped_groups) = groups::plan(source, &wanted, local, withheld);
        let mut plan = Self {
            steps: Vec::new(),
            group_steps,
            marks: Vec::new(),
            report,
        };
        match withheld.missing_users {
            true => plan.mark_departed(&wanted, local),
            false => plan.disable_departed(&wanted, local),
        }
        if !is_withheld {
            plan.remove_addresses(&wanted, local);
        }
        plan.accounts(&wanted, local);
        plan.aliases_and_lists(&wanted, local);
        plan.login_names(&wanted, local);
        plan.steps.sort_by_key(Step::phase);
        plan.report.skipped = [wanted.skipped, skipped_groups].concat();
        plan.report.skipped_count = plan.report.skipped.len() as u64;
        plan
    }

    fn mark_departed(&mut self, wanted: &Wanted, local: &Local) {
        for (address, link) in departed(wanted, local) {
            if !link.is_missing {
                let link = LdapLink {
                    is_missing: true,
                    ..link.clone()
                };
                self.marks.push((address.clone(), link));
            }
        }
    }

    fn disable_departed(&mut self, wanted: &Wanted, local: &Local) {
        for (address, link) in departed(wanted, local) {
            let link = LdapLink {
                disabled: true,
                is_missing: false,
                ..link.clone()
            };
            self.push(
                address,
                Action::Account {
                    label: "disable_account",
                    link,
                    set_quota: false,
                    set_disabled: Some(true),
                },
            );
        }
    }

    fn remove_addresses(&mut self, wanted: &Wanted, local: &Local) {
        let claimed = wanted
            .accounts
            .keys()
            .chain(wanted.lists.keys())
            .chain(wanted.aliases.keys());
        let claimed: BTreeSet<&Address> = claimed.collect();
        for address in &claimed | &local.managed.iter().collect::<BTreeSet<_>>() {
            let is_claimed = claimed.contains(address);
            if local.lists.contains_key(address) {
                if !wanted.lists.contains_key(address) {
                    self.push(address, Action::RemoveList);
                }
            } else if let Some(targets) = local.aliases.get(address) {
                // The account of a departed user still receives mail, under its aliases too.
                let has_left =
                    |target: &Address| local.accounts.contains_key(target) && !wanted.accounts.contains_key(target);
                if !wanted.aliases.contains_key(address) && (is_claimed || !targets.iter().all(has_left)) {
                    self.push(address, Action::RemoveAlias);
                }
            } else if !is_claimed {
                // Only the mark is left.
                self.push(address, Action::RemoveAlias);
            }
        }
    }

    fn accounts(&mut self, wanted: &Wanted, local: &Local) {
        for (address, link) in &wanted.accounts {
            let (account, old) = (local.accounts.get(address), local.link(address));
            let is_disabled = account.is_some_and(|account| account.disabled);
            // What an administrator has disabled here is not enabled by LDAP.
            let is_overridden = is_disabled && !old.is_some_and(|old| old.disabled);
            let link = LdapLink {
                disabled: link.disabled && !is_overridden,
                ..link.clone()
            };
            let set_disabled = (!is_overridden && link.disabled != is_disabled).then_some(link.disabled);
            let label = match (old, set_disabled) {
                _ if account.is_none() => "add_account",
                (None, _) => "adopt_account",
                (_, Some(true)) => "disable_account",
                (_, Some(false)) => "enable_account",
                (Some(old), None) if *old == link => continue,
                (Some(old), None) if is_found_again(old, &link) => {
                    self.marks.push((address.clone(), link));
                    continue;
                }
                _ => "update_account",
            };
            let set_quota = account.is_some() && old.and_then(|old| old.quota_bytes) != link.quota_bytes;
            self.push(
                address,
                Action::Account {
                    label,
                    link,
                    set_quota,
                    set_disabled,
                },
            );
        }
    }

    fn aliases_and_lists(&mut self, wanted: &Wanted, local: &Local) {
        let only_adds = self.report.withheld.is_some();
        for (address, members) in &wanted.lists {
            let Some(current) = local.lists.get(address) else {
                let owner = wanted.owner(address, members, local);
                let owner = owner.map(|owner| owner.to_string()).unwrap_or_default();
                let members = texts(members);
                self.push(address, Action::AddList { owner, members });
                continue;
            };
            let add = texts(&(members - current));
            let remove = if only_adds {
                Vec::new()
            } else {
                texts(&(current - members))
            };
            if !add.is_empty() || !remove.is_empty() || !local.managed.contains(address) {
                self.push(address, Action::ChangeList { add, remove });
            }
        }
        for (address, targets) in &wanted.aliases {
            let current = local.aliases.get(address);
            let targets = current
                .filter(|_| only_adds)
                .map_or_else(|| targets.clone(), |current| current | targets);
            if current != Some(&targets) || !local.managed.contains(address) {
                self.push(address, Action::SetAlias(texts(&targets)));
            }
        }
    }

    fn login_names(&mut self, wanted: &Wanted, local: &Local) {
        for (name, account) in &local.login_names {
            let is_stale = match wanted.login_names.get(name) {
                // In the same domain, the new record replaces this one.
                Some(new) => new.domain != account.domain,
                None => self.report.withheld.is_none(),
            };
            if is_stale {
                self.push(name, Action::RemoveLoginName(account.domain.clone()));
            }
        }
        for (name, account) in &wanted.login_names {
            if !local.login_names.contains(&(name.clone(), account.clone())) {
                self.push(name, Action::SetLoginName(account.clone()));
            }
        }
    }

    fn push(&mut self, address: &Address, action: Action) {
        self.steps.push(Step {
            address: address.clone(),
            action,
        });
    }
}

impl Step {
    /// Steps of one phase are independent. Removals free addresses, and lists and aliases need their targets.
    pub(crate) fn phase(&self) -> u8 {
        match self.action {
            Action::RemoveAlias | Action::RemoveList | Action::RemoveLoginName(_) => 0,
            Action::Account { .. } => 1,
            Action::AddList { .. } | Action::ChangeList { .. } => 2,
            Action::SetAlias(_) | Action::SetLoginName(_) => 3,
        }
    }

    pub(crate) fn change(&self) -> LdapChange {
        let action = match self.action {
            Action::RemoveAlias => "remove_alias",
            Action::RemoveList => "remove_list",
            Action::Account { label, .. } => label,
            Action::AddList { .. } => "add_list",
            Action::ChangeList { .. } => "change_list",
            Action::SetAlias(_) => "set_alias",
            Action::RemoveLoginName(_) => "remove_login_name",
            Action::SetLoginName(_) => "set_login_name",
        };
        LdapChange {
            action: action.to_owned(),
            address: self.address.to_string(),
            previous: None,
        }
    }
}

/// Whether a link differs only in that its entry was missing.
fn is_found_again(old: &LdapLink, new: &LdapLink) -> bool {
    let found = LdapLink {
        is_missing: false,
        ..old.clone()
    };
    found == *new
}

/// The linked accounts that are not disabled.
fn enabled(local: &Local) -> impl Iterator<Item = (&Address, &LdapLink)> {
    local
        .links()
        .filter(move |(address, _)| local.accounts.get(*address).is_some_and(|account| !account.disabled))
}

fn departed<'a>(wanted: &Wanted, local: &'a Local) -> Vec<(&'a Address, &'a LdapLink)> {
    enabled(local)
        .filter(|(address, _)| !wanted.accounts.contains_key(*address))
        .collect()
}

fn user_loss(wanted: &Wanted, local: &Local) -> Loss {
    Loss {
        lost: departed(wanted, local).len(),
        total: enabled(local).count(),
    }
}

/// Why the answer looks incomplete. A server that hides entries or attributes from the service account reports success.
fn suspicion(wanted: &Wanted, local: &Local) -> Option<String> {
    let is_present = |address: &Address| wanted.accounts.contains_key(address);
    let (mut aliases, mut lists, mut members) = (Loss::default(), Loss::default(), Loss::default());
    for address in &local.managed {
        if local
            .aliases
            .get(address)
            .is_some_and(|targets| targets.iter().any(is_present))
        {
            aliases.count(wanted.aliases.contains_key(address));
        }
        let Some(current) = local.lists.get(address) else {
            continue;
        };
        lists.count(wanted.lists.contains_key(address));
        if let Some(new) = wanted.lists.get(address) {
            let is_contact = |member: &Address| !local.domains.contains(&member.domain);
            for member in current.iter().filter(|member| is_present(member) || is_contact(member)) {
                members.count(new.contains(member));
            }
        }
    }
    let users = user_loss(wanted, local);
    let (groups, of_groups) = groups::losses(wanted, local);
    let verdicts = [
        ("users", users, users.is_suspect_for_users()),
        (
            "groups",
            lists,
            lists.exceeds(OTHER_LOSS_PERCENT) || (lists.is_all() && wanted.group_count == 0),
        ),
        ("aliases", aliases, aliases.exceeds(OTHER_LOSS_PERCENT)),
        ("group members", members, members.exceeds(OTHER_LOSS_PERCENT)),
        ("groups without an address", groups, groups.exceeds(OTHER_LOSS_PERCENT)),
        (
            "members of groups without an address",
            of_groups,
            of_groups.lost > ORDINARY_LOSS && groups::has_no_members(wanted),
        ),
    ];
    let (what, Loss { lost, total }, _) = verdicts.into_iter().find(|(_, _, is_suspect)| *is_suspect)?;
    Some(format!("{lost} of {total} {what} are missing from the answer"))
}

#[derive(Clone, Copy, Default)]
struct Loss {
    lost: usize,
    total: usize,
}

impl Loss {
    fn count(&mut self, is_kept: bool) {
        self.total += 1;
        self.lost += usize::from(!is_kept);
    }

    fn exceeds(self, percent: usize) -> bool {
        self.lost > ORDINARY_LOSS && self.lost * 100 > self.total * percent
    }

    fn is_suspect_for_users(self) -> bool {
        self.exceeds(USER_LOSS_PERCENT) || self.lost > USER_LOSS_MAX || self.is_all()
    }

    fn is_all(self) -> bool {
        self.lost > 0 && self.lost == self.total
    }
}

fn texts(addresses: &BTreeSet<Address>) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

/// So many may go at once, however small the office.
const ORDINARY_LOSS: usize = 2;
/// The share of users that one sync may disable for being absent.
const USER_LOSS_PERCENT: usize = 10;
/// Their number, however large the directory.
const USER_LOSS_MAX: usize = 100;
/// The share of aliases, lists or list members that one sync may remove.
const OTHER_LOSS_PERCENT: usize = 25;

#[cfg(test)]
mod tests;
