//! A share stays in a sync client's listing until it has ended.

use super::ownership::{begin, copy, end, transfer};
use super::*;

/// The owners in the third user's listing. One that is unavailable is in brackets.
async fn listing(office: &Office) -> String {
    let mut names = Vec::new();
    for (owner, drive) in office.files.mounts(&office.test.accounts[2]).await.unwrap() {
        let (name, top) = (&owner.address.local_part, path("user1@example.test"));
        names.push(match drive {
            Some(drive) if drive.require_arrived(&top).await.is_ok() => name.to_string(),
            _ => format!("({name})"),
        });
    }
    names.sort();
    names.join(" ")
}

async fn share(drive: &Drive, rights: Option<Rights>) {
    drive.share(&path("a"), "user3@example.test", rights).await.unwrap();
}

#[tokio::test]
async fn the_share_of_a_disabled_owner_is_listed_until_it_is_revoked() {
    let (office, drive) = Office::new().await;
    create(&drive, "a/").await;
    share(&drive, Some(Rights::Write)).await;
    assert_eq!(listing(&office).await, "user1");

    office.edit_access(1, |access| access.disabled = true).await;
    assert_eq!(listing(&office).await, "(user1)");
    assert!(matches!(office.drive(3).await, Err(Error::NotFound)));

    share(&office.files.unchecked(drive.owner()), None).await;
    assert_eq!(listing(&office).await, "");
}

#[tokio::test]
async fn a_transfer_switches_from_the_old_folder_to_the_new_in_one_step() {
    let (office, drive) = Office::new().await;
    create(&drive, "a/").await;
    share(&drive, Some(Rights::Write)).await;
    office.edit_access(1, |access| access.disabled = true).await;
    let (transfer, heir) = transfer(&office, "0123456789abcdef");

    begin(&office, &transfer).await;
    copy(&office, &transfer).await;
    assert_eq!(listing(&office).await, "(user1)");
    office.files.share_transferred(&transfer).await.unwrap();
    assert_eq!(listing(&office).await, "(user1) (user2)");
    office.files.clear_transferred(&transfer).await.unwrap();
    assert_eq!(listing(&office).await, "(user1) (user2)");

    let etag = async || {
        heir.invalidate();
        heir.etag(&heir.existing(&Path::ROOT).await.unwrap()).await.unwrap()
    };
    let before = etag().await;
    end(&office, &transfer).await;
    assert_eq!(listing(&office).await, "user2");
    assert_ne!(etag().await, before, "the client would not look for the new folder");
}

#[tokio::test]
async fn a_suspended_member_keeps_the_listing_and_the_time_of_joining() {
    let (office, drive) = Office::new().await;
    let (directory, user) = (office.test.store.directory(), &office.test.accounts[2]);
    let name = directory::UserGroupName::parse("hr@example.test").unwrap();
    let group = directory.new_user_group(name, directory::UserGroupSource::Ldap);
    let members = [directory::GranteeId::User(user.id)];
    directory.add_user_group(&group, &members).await.unwrap();
    create(&drive, "a/").await;
    drive.share(&path("a"), "group:hr", Some(Rights::Write)).await.unwrap();
    let since = async || {
        let grantees = directory.grantees(user).await.unwrap();
        grantees.since(&directory::GranteeId::Group(group.id.clone()))
    };
    let joined = since().await;
    office.test.clock.advance(1000);

    directory.suspend_members(&group.id, &members).await.unwrap();
    assert_eq!(listing(&office).await, "(user1)");
    assert!(matches!(office.drive(3).await, Err(Error::NotFound)));

    directory.change_members(&group.id, &members, &[]).await.unwrap();
    assert_eq!((listing(&office).await.as_str(), since().await), ("user1", joined));

    directory.suspend_members(&group.id, &members).await.unwrap();
    directory.change_members(&group.id, &[], &members).await.unwrap();
    assert_eq!(listing(&office).await, "");
}
