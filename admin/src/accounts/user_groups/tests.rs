//! Who is a member of a group, through the handlers.

use admin_api::shares::NewShare;
use admin_api::{Alias, Authority, List, ListChange, Posting, Role};
use core_types::Domain;
use directory::{Account, Ownership};
use mailstore::testing::TestStore;
use state::records::Scope;

use super::*;
use crate::accounts::{addresses, aliases, shares};
use crate::testing::site;

struct Office {
    test: TestStore,
    context: Context,
}

fn at(names: &str) -> Vec<String> {
    let full = |name: &str| match name.contains('@') {
        true => name.to_owned(),
        false => format!("{name}@example.test"),
    };
    names.split_whitespace().map(full).collect()
}

fn one(name: &str) -> String {
    at(name).remove(0)
}

impl Office {
    async fn new() -> Self {
        let (test, context, _) = site().await;
        Self { test, context }
    }

    fn state(&self) -> State<Context> {
        State(self.context.clone())
    }

    fn become_role(&mut self, role: Role) {
        self.context.caller.authority = Authority::Administrator { role, tenant: None };
    }

    async fn person(&self, name: &str) -> Account {
        self.test.add_account(&one(name), None).await
    }

    async fn set_tenant(&self, domain: &str, tenant: &str) {
        let (directory, scope) = (
            self.test.store.directory(),
            Scope::Domain(Domain::parse(domain).unwrap()),
        );
        let mut record = directory.load::<Ownership>(&scope, "").await.unwrap();
        record.value.tenant = Some(tenant.to_owned());
        directory.save(&scope, record).await.unwrap();
    }

    async fn add_domain(&self, domain: &str) {
        let domain = Domain::parse(domain).unwrap();
        self.test.directory_op(DirectoryOp::AddDomain { domain }).await;
    }

    async fn group(&self, name: &str, members: &str) -> Result<(), Kind> {
        let (name, members) = (one(name), at(members));
        let added = add(self.state(), Body(NewUserGroup { name, members })).await;
        added.map(drop).map_err(|error| error.kind)
    }

    async fn members(&self, name: &str, add: &str, remove: &str) -> Result<(), Kind> {
        let (add, remove) = (at(add), at(remove));
        let request = UserGroupChange {
            add,
            remove,
            ..UserGroupChange::default()
        };
        let changed = change(self.state(), Path(one(name)), Body(request)).await;
        changed.map(drop).map_err(|error| error.kind)
    }

    async fn alias(&self, name: &str, targets: &str) {
        let (address, targets) = (one(name), at(targets));
        let _ = aliases::set_alias(self.state(), Body(Alias { address, targets }))
            .await
            .unwrap();
    }

    async fn list(&self, name: &str, members: &str) {
        let (address, owner, posting, members) = (one(name), one("user1"), Posting::Anyone, at(members));
        let _ = addresses::add_list(
            self.state(),
            Body(List {
                address,
                owner,
                posting,
                members,
            }),
        )
        .await
        .unwrap();
    }

    async fn change_list(&self, name: &str, add: &str, remove: &str) {
        let change = ListChange {
            add: at(add),
            remove: at(remove),
            ..ListChange::default()
        };
        let _ = addresses::change_list(self.state(), Path(one(name)), Body(change))
            .await
            .unwrap();
    }

    /// Shares the mail of `user1`.
    async fn share(&self, grantee: &str) {
        let (users, rights) = (at(grantee), "lr".to_owned());
        let share = NewShare {
            users,
            mailbox: None,
            rights,
        };
        let _ = shares::add(self.state(), Path(one("user1")), Body(share))
            .await
            .unwrap();
    }

    async fn readers<const N: usize>(&self, users: [&Account; N]) -> [bool; N] {
        let mut found = Vec::new();
        for user in users {
            found.push(!self.test.store.account(user).mounts().await.unwrap().is_empty());
        }
        found.try_into().unwrap()
    }
}

#[tokio::test]
async fn nested_groups_grant_through_a_cycle_until_a_link_is_cut() {
    let office = Office::new().await;
    let (ann, bob) = (office.person("ann").await, office.person("bob").await);
    office.group("inner", "ann").await.unwrap();
    office.group("outer", "inner bob").await.unwrap();
    office.members("inner", "outer", "").await.unwrap();
    office.share("outer").await;
    assert_eq!(office.readers([&ann, &bob]).await, [true, true]);
    office.members("outer", "", "inner").await.unwrap();
    assert_eq!(office.readers([&ann, &bob]).await, [false, true]);
    assert_eq!(office.members("outer", "outer", "").await, Err(Kind::Usage));
    assert_eq!(office.members("outer", "@example.test", "").await, Err(Kind::Usage));
    assert_eq!(
        office.members("outer", "x@elsewhere.test", "").await,
        Err(Kind::NoSuchObject)
    );
    assert_eq!(office.group("OUTER", "").await, Err(Kind::Exists));
    assert_eq!(office.group("x@elsewhere.test", "").await, Err(Kind::NoSuchObject));
}

#[tokio::test]
async fn the_next_holder_of_a_name_inherits_nothing() {
    let office = Office::new().await;
    let (ann, bob) = (office.person("ann").await, office.person("bob").await);
    office.group("board", "ann").await.unwrap();
    office.share("board").await;
    let _ = remove(office.state(), Path(one("board"))).await.unwrap();
    office.group("board", "ann").await.unwrap();
    assert_eq!(office.readers([&ann]).await, [false]);

    office.alias("sales", "ann bob").await;
    office.share("sales").await;
    assert_eq!(office.readers([&ann, &bob]).await, [true, true]);
    office
        .test
        .directory_op(DirectoryOp::RemoveAccount { account: bob.id })
        .await;
    let (namesake, cid) = (office.person("bob").await, office.person("cid").await);
    office.alias("sales", "ann bob cid").await;
    assert_eq!(office.readers([&namesake, &cid]).await, [false, true]);
    let shown = show(office.state(), Path(one("sales"))).await.unwrap().0;
    assert_eq!(shown.unconfirmed, at("bob"));

    let _ = aliases::remove_alias(office.state(), Path(one("sales"))).await.unwrap();
    office.alias("sales", "ann cid").await;
    office.group("sales", "").await.unwrap();
    assert_eq!(office.readers([&ann, &cid]).await, [false, false]);
}

#[tokio::test]
async fn a_list_grants_only_to_the_tenants_accounts_that_it_names() {
    let office = Office::new().await;
    office.add_domain("customer.test").await;
    let (ann, bob, cid) = (
        office.person("ann").await,
        office.person("bob").await,
        office.person("cid").await,
    );
    let (forwarded, outsider) = (office.person("dan").await, office.person("eve@customer.test").await);
    let forwarding = admin_api::Forwarding {
        to: at("dan"),
        keep_copy: true,
    };
    let _ = addresses::set_forwarding(office.state(), Path(one("ann")), Body(forwarding))
        .await
        .unwrap();
    office.alias("boss", "bob").await;
    office.alias("back@customer.test", "cid").await;
    office
        .list(
            "staff",
            "ann+list boss eve@customer.test back@customer.test x@elsewhere.test",
        )
        .await;
    office.share("staff").await;
    let all = [&ann, &bob, &cid, &forwarded, &outsider];
    assert_eq!(office.readers(all).await, [true, true, false, false, false]);
    office.alias("boss", "cid").await;
    assert_eq!(office.readers(all).await, [true, false, true, false, false]);
    office.change_list("staff", "bob", "ann+list").await;
    let _ = aliases::remove_alias(office.state(), Path(one("boss"))).await.unwrap();
    assert_eq!(office.readers(all).await, [false, true, false, false, false]);
    assert_eq!(office.members("staff", "ann", "").await, Err(Kind::Usage));
    assert_eq!(office.members("staff", "", "bob").await, Err(Kind::Usage));
}

#[tokio::test]
async fn the_help_desk_adds_nobody_to_what_is_shared() {
    let mut office = Office::new().await;
    let (ann, desk) = (office.person("ann").await, office.person("desk").await);
    office.list("staff", "ann").await;
    office.group("inner", "").await.unwrap();
    office.group("board", "inner staff").await.unwrap();
    office.share("board").await;
    office.become_role(Role::UserAdmin);
    office.group("own", "desk").await.unwrap();
    office.members("own", "ann", "").await.unwrap();
    for (group, member) in [("board", "desk"), ("inner", "desk"), ("board", "own")] {
        assert_eq!(office.members(group, member, "").await, Err(Kind::NotAllowed));
    }
    office.change_list("staff", "desk", "").await;
    assert_eq!(office.members("staff", "desk", "").await, Err(Kind::NotAllowed));
    assert_eq!(office.readers([&ann, &desk]).await, [true, false]);
    office.change_list("staff", "", "ann").await;
    office.become_role(Role::Owner);
    office.change_list("staff", "user1", "").await;
    assert_eq!(office.readers([&ann, &desk]).await, [false, false]);
    office.members("staff", "desk", "").await.unwrap();
    assert_eq!(office.readers([&desk]).await, [true]);
}

#[tokio::test]
async fn a_membership_does_not_cross_tenants() {
    let office = Office::new().await;
    office.add_domain("branch.test").await;
    let eve = office.person("eve@branch.test").await;
    office.group("all", "eve@branch.test").await.unwrap();
    office.share("all").await;
    assert_eq!(office.readers([&eve]).await, [true]);
    office.set_tenant("branch.test", "other").await;
    assert_eq!(office.readers([&eve]).await, [false]);
    assert_eq!(office.members("all", "eve@branch.test", "").await, Err(Kind::Usage));
    assert_eq!(
        show(office.state(), Path(one("all"))).await.unwrap().members,
        Some(Vec::new())
    );
}

#[tokio::test]
async fn a_check_does_not_depend_on_the_size_of_the_group() {
    let office = Office::new().await;
    let (directory, ann) = (office.test.store.directory(), office.person("ann").await);
    let mut members = vec![GranteeId::User(ann.id)];
    for number in 0..15_000_u128 {
        let account = core_types::AccountId(number.to_be_bytes());
        let op = DirectoryOp::AddAccount {
            account,
            address: Address::parse(&one(&format!("p{number}"))).unwrap(),
            group: Some(ann.group),
            credential: state::rows::Credential::None,
            quota_bytes: None,
        };
        office.test.directory_op(op).await;
        members.push(GranteeId::User(account));
    }
    let group = directory.new_user_group(UserGroupName::parse(&one("all")).unwrap(), UserGroupSource::Local);
    directory.add_user_group(&group, &members).await.unwrap();
    office.share("all").await;
    let started = tokio::time::Instant::now();
    assert_eq!(directory.members(&group).await.unwrap().len(), members.len());
    let listing = started.elapsed();
    // A busy machine only adds time, so the fastest check shows the cost.
    let mut fastest = std::time::Duration::MAX;
    for _ in 0..10 {
        let started = tokio::time::Instant::now();
        assert_eq!(office.readers([&ann]).await, [true]);
        fastest = fastest.min(started.elapsed());
    }
    assert!(fastest * 10 < listing, "{fastest:?} against {listing:?}");
}

#[tokio::test]
async fn a_removed_group_is_restored_with_its_members_and_rights() {
    let office = Office::new().await;
    let (ann, bob) = (office.person("ann").await, office.person("bob").await);
    office.group("sales", "ann").await.unwrap();
    office.share("sales").await;
    let Json(lost) = rights(office.state(), Path(one("sales"))).await.unwrap();
    assert_eq!(
        Vec::from_iter(lost.reaches.iter().map(|it| it.owner.clone())),
        at("user1")
    );

    let Json(()) = remove(office.state(), Path(one("sales"))).await.unwrap();
    // An edit of the owner's other shares leaves that of the group.
    office.share("bob").await;
    let restore = async |id: Option<&str>, dry_run| {
        let id = id.map(str::to_owned);
        let (name, request) = (Path(one("sales")), Body(api::UserGroupRestore { id }));
        let restored = match dry_run {
            true => restore::plan(office.state(), name, request).await,
            false => restore::restore(office.state(), name, request).await,
        };
        restored.map(|it| it.0).map_err(|error| error.kind)
    };
    let plan = restore(None, true).await.unwrap();
    assert_eq!(plan.group.members, Some(at("ann")));
    assert_eq!(
        Vec::from_iter(plan.rights.iter().map(|it| it.name.clone())),
        at("user1")
    );
    assert_eq!(office.readers([&ann, &bob]).await, [false, true]);

    office.group("sales", "ann").await.unwrap();
    assert_eq!(restore(None, false).await, Err(Kind::Exists));
    office.test.clock.advance(1000);
    let Json(()) = remove(office.state(), Path(one("sales"))).await.unwrap();
    assert_eq!(restore(None, true).await.unwrap().other_ids, [plan.group.id.as_str()]);
    restore(Some(&plan.group.id), false).await.unwrap();
    assert_eq!(office.readers([&ann]).await, [true]);
}

#[tokio::test]
async fn a_group_that_was_removed_long_ago_is_forgotten_with_its_records() {
    let office = Office::new().await;
    let ann = office.person("ann").await;
    for name in ["old", "new"] {
        office.group(name, "ann").await.unwrap();
        office.test.clock.advance(91 * 24 * 3600 * 1000);
        let Json(()) = remove(office.state(), Path(one(name))).await.unwrap();
    }

    let directory = office.test.store.directory();
    for (name, count) in [("old", 0), ("new", 1)] {
        let name = UserGroupName::parse(&one(name)).unwrap();
        assert_eq!(directory.removed_user_groups(&name).await.unwrap().len(), count);
    }
    let memberships = directory
        .records(&Scope::Account(ann.id), "member-of", "", None, 9)
        .await;
    assert_eq!(memberships.unwrap().records.len(), 1);
}

#[tokio::test]
async fn a_groups_share_reaches_its_members_in_a_second_domain_and_nobody_else_there() {
    let office = Office::new().await;
    office.add_domain("other.test").await;
    let (ann, bob) = (
        office.person("ann@other.test").await,
        office.person("bob@other.test").await,
    );
    office.group("sales", "ann@other.test").await.unwrap();
    let (groupware, owner) = (&office.context.groupware, &office.test.accounts[0]);
    let home = groupware.unchecked(owner).await.unwrap();
    let calendar = home
        .collection(groupware::Kind::Calendar, groupware::DEFAULT)
        .await
        .unwrap();
    calendar
        .share("group:sales", Some(groupware::Rights::Read))
        .await
        .unwrap();
    assert!(
        calendar
            .share("bob@other.test", Some(groupware::Rights::Read))
            .await
            .is_err()
    );

    let calendars = async |user| {
        groupware
            .shared_with(user, groupware::Kind::Calendar)
            .await
            .unwrap()
            .len()
    };
    assert_eq!((calendars(&ann).await, calendars(&bob).await), (1, 0));
    office.set_tenant("other.test", "other").await;
    assert_eq!(calendars(&ann).await, 0);
}
