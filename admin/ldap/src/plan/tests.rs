//! What a sync still ends while it withholds removals.

use directory::{UserGroup, UserGroupId, UserGroupName, UserGroupSource};

use super::groups::Group;
use super::*;
use crate::snapshot::{Account, LocalGroup};

const USERS: &str = "a b c d e f";
const GROUPS: [(&str, &str); 2] = [("hr", "a b c"), ("staff", USERS)];

fn addresses(names: &str) -> impl Iterator<Item = Address> {
    let address = |name| Address::parse(&format!("{name}@example.test")).unwrap();
    names.split_whitespace().map(address)
}

fn members(names: &str) -> BTreeSet<String> {
    addresses(names).map(|address| address.to_string()).collect()
}

/// An office that is in step with [`USERS`] and [`GROUPS`].
fn office() -> Local {
    let mut local = Local::default();
    for address in addresses(USERS) {
        let link = Some(LdapLink::default());
        local.accounts.insert(address, Account { link, disabled: false });
    }
    for (number, (name, names)) in GROUPS.into_iter().enumerate() {
        let group = UserGroup {
            id: UserGroupId::parse(&format!("group:{number:032}@example.test")).unwrap(),
            name: UserGroupName::parse(&format!("{name}@example.test")).unwrap(),
            source: UserGroupSource::Ldap,
            ldap_entry: name.to_owned(),
        };
        let group = LocalGroup {
            group,
            members: members(names),
            has_shares: true,
        };
        local.groups.insert(group.group.name.folded(), group);
    }
    local
}

/// Whether a sync with this answer withholds removals, and what it ends.
fn sync(local: &Local, users: &str, groups: [(&str, &str); 2]) -> (bool, Vec<String>) {
    let mut wanted = Wanted {
        accounts: addresses(users).map(|address| (address, LdapLink::default())).collect(),
        ..Wanted::default()
    };
    for (name, names) in groups {
        let group = Group {
            dn: name.to_owned(),
            address: None,
            common_name: name.to_owned(),
            members: members(names),
        };
        wanted.groups.insert(name.to_owned(), group);
    }
    let plan = Plan::compare(&LdapSource::default(), wanted, local, LdapSync::default());

    let changes = plan.steps.iter().map(Step::change);
    let mut ended = Vec::from_iter(changes.map(|change| format!("{} {}", change.action, change.address)));
    for step in &plan.group_steps {
        let GroupStep::Set(group) = step else {
            panic!("a group is removed");
        };
        ended.extend(
            group
                .remove
                .iter()
                .map(|member| format!("{member} leaves {}", group.entry)),
        );
    }
    let ended = ended.iter().map(|text| text.replace("@example.test", ""));
    (plan.report.withheld.is_some(), ended.collect())
}

#[test]
fn those_who_leave_a_nested_group_lose_both_at_once() {
    let (is_withheld, ended) = sync(&office(), USERS, [("hr", "c"), ("staff", "c d e f")]);
    assert!(!is_withheld);
    assert_eq!(
        ended,
        ["a leaves hr", "b leaves hr", "a leaves staff", "b leaves staff"]
    );
}

#[test]
fn a_deleted_user_is_disabled_while_other_removals_are_withheld() {
    let (is_withheld, ended) = sync(&office(), "a b c d e", [("hr", ""), ("staff", "")]);
    assert!(is_withheld);
    assert_eq!(ended, ["disable_account f"]);
}

#[test]
fn a_membership_ends_while_missing_users_are_withheld() {
    let (is_withheld, ended) = sync(&office(), "a b c", [("hr", "b c"), ("staff", "a b c")]);
    assert!(is_withheld);
    assert_eq!(ended, ["a leaves hr"]);
}
