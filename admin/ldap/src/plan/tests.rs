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
            suspended: BTreeSet::new(),
            has_shares: true,
        };
        local.groups.insert(group.group.name.folded(), group);
    }
    local
}

/// The plan for an answer. Each group has an entry id, a DN and members.
fn plan(local: &Local, users: &str, groups: &[(&str, &str, &str)]) -> Plan {
    let mut wanted = Wanted {
        accounts: addresses(users).map(|address| (address, LdapLink::default())).collect(),
        ..Wanted::default()
    };
    for (entry, dn, names) in groups {
        let group = Group {
            dn: format!("cn={dn}"),
            address: None,
            common_name: dn.split(',').next().unwrap().to_owned(),
            members: members(names),
        };
        wanted.groups.insert((*entry).to_owned(), group);
    }
    let source = LdapSource {
        domains: vec!["example.test".to_owned()],
        ..LdapSource::default()
    };
    Plan::compare(&source, wanted, local, LdapSync::default())
}

fn renames(plan: &Plan) -> Vec<String> {
    let describe = |step: &GroupStep| {
        let change = step.change();
        let text = format!("{} -> {}", change.previous.unwrap_or_default(), change.address);
        text.replace("@example.test", "").replace('0', "")
    };
    plan.group_steps.iter().map(describe).collect()
}

/// Whether a sync with this answer withholds removals, and what it ends.
fn sync(local: &Local, users: &str, groups: [(&str, &str); 2]) -> (bool, Vec<String>) {
    let plan = plan(local, users, &groups.map(|(name, members)| (name, name, members)));

    let changes = plan.steps.iter().map(Step::change);
    let mut ended = Vec::from_iter(changes.map(|change| format!("{} {}", change.action, change.address)));
    for step in &plan.group_steps {
        let GroupStep::Set(group) = step else {
            panic!("a group is removed");
        };
        for (members, verb) in [(&group.remove, "leaves"), (&group.suspend, "is suspended in")] {
            ended.extend(members.iter().map(|member| format!("{member} {verb} {}", group.entry)));
        }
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
    assert_eq!(ended[0], "disable_account f");
    assert_eq!(ended.len(), 1 + 3 + 6, "all memberships end too: {ended:?}");
}

#[test]
fn a_membership_ends_while_missing_users_are_withheld() {
    let (is_withheld, ended) = sync(&office(), "a b c", [("hr", "b c"), ("staff", "a b c")]);
    assert!(is_withheld);
    assert_eq!(ended, ["a is suspended in hr"]);
}

#[test]
fn missing_users_are_marked_until_they_are_found_again() {
    let mut local = office();
    let groups = GROUPS.map(|(name, members)| (name, name, members));
    let short = plan(&local, "a b c", &groups);
    assert!(short.steps.is_empty());
    assert_eq!(short.marks.len(), 3);

    for (address, link) in short.marks {
        assert!(link.is_missing);
        local.accounts.get_mut(&address).unwrap().link = Some(link);
    }
    assert!(plan(&local, "a b c", &groups).marks.is_empty());

    let whole = plan(&local, USERS, &groups);
    assert!(whole.steps.is_empty());
    assert_eq!(
        Vec::from_iter(whole.marks.iter().map(|(_, link)| link.is_missing)),
        [false; 3]
    );
}

#[test]
fn two_groups_swap_their_names() {
    let plan = plan(&office(), USERS, &[("hr", "staff", "a b c"), ("staff", "hr", USERS)]);
    let expected = [
        "hr -> renaming ",
        "staff -> renaming 1",
        "renaming 1 -> hr",
        "renaming  -> staff",
    ];
    assert_eq!(renames(&plan), expected);
    assert!(plan.report.skipped.is_empty());
}

#[test]
fn a_second_group_of_a_name_is_called_by_its_place() {
    let groups = [
        ("hr", "hr,ou=Paris,dc=example", "a b c"),
        ("staff", "staff", USERS),
        ("new", "hr,ou=Berlin,dc=example", "d"),
    ];
    assert_eq!(renames(&plan(&office(), USERS, &groups)), [" -> hr (Berlin)"]);
}

#[test]
fn a_suspended_member_leaves_with_the_first_answer_that_can_be_trusted() {
    let mut local = office();
    let hr = local.groups.get_mut("hr@example.test").unwrap();
    (hr.members, hr.suspended) = (members("c"), members("a b"));
    let (is_withheld, ended) = sync(&local, USERS, [("hr", "b c"), ("staff", USERS)]);
    assert!(!is_withheld);
    assert_eq!(ended, ["a leaves hr"]);
}
