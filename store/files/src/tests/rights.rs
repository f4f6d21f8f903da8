//! Shares, links and locks.

use super::*;
use crate::batch::Batch;
use directory::Conflict;

async fn share(drive: &Drive, name: &str, rights: Option<Rights>) {
    drive.share(&path(name), "user2@example.test", rights).await.unwrap();
}

#[tokio::test]
async fn a_grantee_reaches_the_shared_folder_and_nothing_beside_it() {
    let (office, drive) = Office::new().await;
    create(&drive, "work/ work/team/ work/team/a=1 work/teams=2 private=3").await;
    share(&drive, "work/team", Some(Rights::Read)).await;
    let (reader, user) = (office.drive(2).await.unwrap(), &office.test.accounts[1]);
    assert_eq!(tree(&reader).await, "work/ work/team/ work/team/a=1");
    assert!(matches!(put(&reader, "work/team/a", "").await, Err(Error::Denied)));
    assert!(matches!(office.drive(3).await, Err(Error::NotFound)));
    assert_eq!(office.files.shared_with(user).await.unwrap()[0].0.id, drive.owner().id);

    share(&drive, "work/team", Some(Rights::Write)).await;
    let (writer, own) = (
        office.drive(2).await.unwrap(),
        office.files.drive(user, user).await.unwrap(),
    );
    create(&writer, "work/team/sub/ work/team/sub/b=4").await;
    for refused in [
        put(&writer, "work/teams", "").await.map(drop),
        delete(&writer, "work/team").await,
        writer
            .transfer(&writer, moving("work/team/a", "private"))
            .await
            .map(drop),
        writer.transfer(&own, copying("work", "work")).await.map(drop),
        writer.add_link(&path("work/team/a"), None, None).await.map(drop),
        writer.links(None).await.map(drop),
    ] {
        assert!(matches!(refused, Err(Error::Denied)), "{refused:?}");
    }
    writer.transfer(&own, moving("work/team/sub", "mine")).await.unwrap();
    assert_eq!(tree(&own).await, "mine/ mine/b=4");
    assert_eq!(tree(&writer).await, "work/ work/team/ work/team/a=1");

    share(&drive, "work/team", None).await;
    assert!(office.files.shared_with(user).await.unwrap().is_empty());
}

#[tokio::test]
async fn shares_and_links_follow_a_move_but_pass_to_no_copy_or_successor() {
    let (office, drive) = Office::new().await;
    create(&drive, "a/ a/file=1").await;
    share(&drive, "a", Some(Rights::Read)).await;
    let token = drive.add_link(&path("a/file"), None, None).await.unwrap();
    drive.transfer(&drive, moving("a", "b")).await.unwrap();
    drive.transfer(&drive, copying("b", "a")).await.unwrap();
    create(&drive, "b/file=2 b/other=3").await;
    assert_eq!(tree(&office.drive(2).await.unwrap()).await, "b/ b/file=2 b/other=3");
    assert_eq!(
        tree(&office.files.open_link(&token).await.unwrap().drive).await,
        "b/ b/file=2"
    );

    delete(&drive, "b").await.unwrap();
    create(&drive, "b/ b/file=4").await;
    assert!(matches!(office.drive(2).await, Err(Error::NotFound)));
    assert!(matches!(office.files.open_link(&token).await, Err(Error::NotFound)));
}

#[tokio::test]
async fn a_link_that_is_guessed_expired_revoked_or_switched_off_leads_nowhere() {
    let (office, drive) = Office::new().await;
    create(&drive, "a=1").await;
    let (now, name) = (drive.now().0 / 1000, path("a"));
    let add = async |expires| drive.add_link(&name, expires, None).await.unwrap();
    let (good, revoked, expired) = (add(Some(now + 3600)).await, add(None).await, add(Some(now)).await);
    drive.revoke_link(&revoked).await.unwrap();
    for token in [
        &revoked,
        &expired,
        &good[..good.len() - 1],
        &format!("{good}0"),
        "",
        "-\0--",
    ] {
        assert!(
            matches!(office.files.open_link(token).await, Err(Error::NotFound)),
            "{token}"
        );
    }
    assert_eq!(
        Vec::from_iter(drive.links(None).await.unwrap().iter().map(|link| &link.1)),
        [&good]
    );
    assert_eq!(office.files.open_link(&good).await.unwrap().item.path, name);
    office.switch("off").await;
    assert!(matches!(office.files.open_link(&good).await, Err(Error::NotFound)));
    assert!(matches!(office.drive(1).await, Err(Error::Disabled)));
}

#[tokio::test]
async fn a_lock_yields_only_to_its_token_from_its_user_and_stops_a_write_in_flight() {
    let (office, drive) = Office::new().await;
    create(&drive, "team/ team/a=1").await;
    share(&drive, "team", Some(Rights::Write)).await;
    let (colleague, name) = (office.drive(2).await.unwrap(), path("team/a"));
    let mut in_flight = Batch::new(&drive);
    in_flight.remove(&drive.existing(&name).await.unwrap());
    let (lock, _) = colleague
        .lock(
            Lock {
                path: name.clone(),
                ..Lock::default()
            },
            600,
        )
        .await
        .unwrap();
    assert!(matches!(in_flight.commit().await, Err(Error::Store(error)) if error.is_conflict()));

    let with_token = |drive: &Drive| drive.clone().with_lock_tokens(vec![lock.token.clone()]);
    assert!(matches!(
        put(&with_token(&drive), "team/a", "2").await,
        Err(Error::Locked)
    ));
    assert!(matches!(put(&colleague, "team/a", "2").await, Err(Error::Locked)));
    assert!(matches!(delete(&drive, "team").await, Err(Error::Locked)));
    put(&with_token(&colleague), "team/a", "3").await.unwrap();
    drive.unlock(&name, &lock.token).await.unwrap();
    delete(&drive, "team").await.unwrap();
}

#[tokio::test]
async fn saving_by_two_renames_keeps_the_links_and_leaves_a_version() {
    let (office, drive) = Office::new().await;
    create(&drive, "plan.docx=1 new.tmp=2").await;
    let token = drive.add_link(&path("plan.docx"), None, None).await.unwrap();
    drive.transfer(&drive, moving("plan.docx", "old.tmp")).await.unwrap();
    drive.transfer(&drive, moving("new.tmp", "plan.docx")).await.unwrap();
    delete(&drive, "old.tmp").await.unwrap();
    assert_eq!(
        tree(&office.files.open_link(&token).await.unwrap().drive).await,
        "plan.docx=2"
    );
    let (_, kept) = drive.deleted(None).await.unwrap().0.remove(0);
    assert_eq!((kept.path, kept.is_version), (path("plan.docx"), true));
}

#[tokio::test]
async fn of_two_folders_that_a_merge_left_with_one_share_only_one_has_it() {
    let (office, drive) = Office::new().await;
    create(&drive, "a/").await;
    share(&drive, "a", Some(Rights::Read)).await;
    let mut batch = Batch::new(&drive);
    batch
        .add(&path("b"), true, drive.existing(&path("a")).await.unwrap().entry)
        .await
        .unwrap();
    batch.commit().await.unwrap();
    drive.transfer(&drive, moving("a", "c")).await.unwrap();
    assert_eq!(tree(&office.drive(2).await.unwrap()).await, "b/");
    delete(&drive, "c").await.unwrap();
    assert_eq!(tree(&office.drive(2).await.unwrap()).await, "b/");
}

#[tokio::test]
async fn a_folder_that_both_sides_have_shared_keeps_both_shares() {
    let (office, drive) = Office::new().await;
    create(&drive, "a/").await;
    share(&drive, "a", Some(Rights::Read)).await;
    let (name, mut batch) = (path("a"), Batch::new(&drive));
    let loser = records::encode(&drive.existing(&name).await.unwrap().entry);
    drive.update(&name, &|entry| *entry = Entry::default()).await.unwrap();
    let token = drive.add_link(&name, None, None).await.unwrap();
    batch.put(
        folder::Folder::default().place_of("a").key("m~conflict-0-1"),
        state::records::Expected::Any,
        loser,
    );
    batch.commit().await.unwrap();
    assert_eq!(tree(&office.drive(2).await.unwrap()).await, "a/");
    share(&drive, "a", None).await;
    assert!(matches!(office.drive(2).await, Err(Error::NotFound)));
    assert_eq!(office.files.open_link(&token).await.unwrap().item.path, name);
}

#[tokio::test(start_paused = true)]
async fn a_slow_upload_fails_if_its_share_was_revoked_meanwhile() {
    let (office, drive) = Office::new().await;
    create(&drive, "a/ a/file=1").await;
    share(&drive, "a", Some(Rights::Write)).await;
    let slow = stream::once(async {
        share(&drive, "a", Some(Rights::Read)).await;
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        Ok(Bytes::from("2"))
    });
    let (writer, name) = (office.drive(2).await.unwrap(), path("a/file"));
    assert!(matches!(
        writer.put(&name, Upload::default(), slow.boxed()).await,
        Err(Error::Denied)
    ));
}

#[tokio::test]
async fn the_password_of_a_link_from_before_policies_is_judged_when_it_is_shown() {
    let (office, drive) = Office::new().await;
    create(&drive, "a=1").await;
    let token = drive.add_link(&path("a"), None, Some("1")).await.unwrap();
    assert!(office.files.open_link(&token).await.unwrap().accepts("1"));

    let (directory, mut change) = (
        office.test.store.directory(),
        admin_types::service_policy::ServiceChange::default(),
    );
    change.set.link_password = Some(true);
    let scope = Scope::Cluster;
    let mut policy = directory
        .load::<directory::ServicePolicyRecord>(&scope, "")
        .await
        .unwrap();
    policy.value.change(None, &change);
    directory.save(&scope, policy).await.unwrap();
    assert!(matches!(office.files.open_link(&token).await, Err(Error::NotFound)));

    let stored = drive.all(records::LINK, "").await.unwrap().remove(0);
    let mut link: Link = records::decode(&stored).unwrap();
    link.has_weak_password = false;
    let mut batch = Batch::new(&drive);
    let key = state::records::RecordKey::new(records::LINK, &stored.name);
    batch.put(key, state::records::Expected::Any, records::encode(&link));
    batch.commit().await.unwrap();
    let open = office.files.open_link(&token).await.unwrap();
    assert!(!open.accepts("1") && open.accepts("xK7#qz2m-vbw"));
}
