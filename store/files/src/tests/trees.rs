//! Names, moves, deletion and restoring.

use std::sync::atomic::{AtomicU32, Ordering};

use core_types::limits::{FILE_DEPTH_MAX, FILE_NAME_CHARS_MAX};
use directory::Conflict;

use super::*;
use crate::batch::Batch;

#[tokio::test]
async fn a_name_is_the_same_however_its_accents_are_composed() {
    let (_office, drive) = Office::new().await;
    create(
        &drive,
        "Bu\u{308}ro/ Büro/e\u{301}=1 Bu\u{308}ro/é=2 Büro/É=3 Büro/Icon\r=",
    )
    .await;
    assert_eq!(tree(&drive).await, "Büro/ Büro/Icon\r= Büro/É=3 Büro/é=2");
    for name in ["", ".", "..", "a/b", "a\0", "a\nb"] {
        assert!(matches!(Path::ROOT.join(name), Err(Error::InvalidName)), "{name:?}");
    }
    put(&drive, &"語".repeat(FILE_NAME_CHARS_MAX), "").await.unwrap();
    assert!(matches!(
        put(&drive, &"a".repeat(FILE_NAME_CHARS_MAX + 1), "").await,
        Err(Error::PathTooLong)
    ));
}

#[tokio::test]
async fn a_folder_of_many_pages_is_moved_copied_deleted_and_restored() {
    let (_office, drive) = Office::new().await;
    create(&drive, "top/ top/.hidden/ top/.hidden/x=1 top.txt=2").await;
    let file = drive.existing(&path("top.txt")).await.unwrap().entry;
    let mut batch = Batch::new(&drive);
    for number in 0..700 {
        batch.make_room(1).await.unwrap();
        batch
            .add(&path(&format!("top/{number}")), true, drive.new_entry())
            .await
            .unwrap();
        batch
            .add(&path(&format!("top/{number}.txt")), false, file.clone())
            .await
            .unwrap();
    }
    batch.commit().await.unwrap();
    let (before, used) = (tree(&drive).await, drive.quota().await.unwrap().used_bytes);
    assert_eq!(before.split(' ').count(), 1404);

    drive.transfer(&drive, moving("top", "zoo")).await.unwrap();
    assert!(tree(&drive).await == before.replace("top/", "zoo/"));
    drive.transfer(&drive, copying("zoo", "top")).await.unwrap();
    delete(&drive, "top").await.unwrap();
    let (deleted, _) = drive.deleted(None).await.unwrap();
    delete(&drive, "zoo").await.unwrap();
    assert_eq!((tree(&drive).await.as_str(), deleted[0].1.count), ("top.txt=2", 1403));
    drive.restore(&deleted[0].0).await.unwrap();
    assert!(tree(&drive).await == before);
    assert_eq!(drive.quota().await.unwrap().used_bytes, used);
}

#[tokio::test]
async fn a_move_that_was_interrupted_goes_on_when_it_is_repeated() {
    let (_office, drive) = Office::new().await;
    create(&drive, "from/ from/b=2 to/ to/a=1").await;
    drive
        .update(&path("to"), &|entry| {
            entry.source = Some(format!("{}/from", drive.owner().id))
        })
        .await
        .unwrap();
    drive.transfer(&drive, moving("from", "to")).await.unwrap();
    assert_eq!(tree(&drive).await, "to/ to/a=1 to/b=2");
    create(&drive, "from/ from/c=3").await;
    drive.transfer(&drive, moving("from", "to")).await.unwrap();
    assert_eq!(tree(&drive).await, "to/ to/c=3");
}

#[tokio::test]
async fn a_move_that_cannot_end_does_not_begin() {
    let (_office, drive) = Office::new().await;
    let mut batch = Batch::new(&drive);
    batch
        .add(&path(&"a/".repeat(FILE_DEPTH_MAX)), true, drive.new_entry())
        .await
        .unwrap();
    batch.commit().await.unwrap();
    create(&drive, "b/").await;
    let before = tree(&drive).await;
    assert!(matches!(
        drive.transfer(&drive, moving("a", "b/a")).await,
        Err(Error::PathTooLong)
    ));
    for (from, to) in [("a", "a/b"), ("a/a", "a"), ("a", "a")] {
        assert!(matches!(
            drive.transfer(&drive, moving(from, to)).await,
            Err(Error::Overlap)
        ));
    }
    assert_eq!(tree(&drive).await, before);
    drive.transfer(&drive, moving("a", "c")).await.unwrap();
}

#[tokio::test]
async fn a_folder_stays_if_a_file_has_arrived_below_it_since_it_was_read() {
    let (_office, drive) = Office::new().await;
    create(&drive, "a/").await;
    let mut batch = Batch::new(&drive);
    batch
        .delete_tree(&drive.existing(&path("a")).await.unwrap())
        .await
        .unwrap();
    create(&drive, "a/new=1").await;
    assert!(matches!(batch.commit().await, Err(Error::Store(error)) if error.is_conflict()));
    assert_eq!(tree(&drive).await, "a/ a/new=1");
}

#[tokio::test]
async fn an_earlier_version_is_restored_beside_the_file() {
    let (_office, drive) = Office::new().await;
    create(&drive, "a.txt= a.txt=1 a.txt=1 temporary=2").await;
    drive.transfer(&drive, moving("temporary", "a.txt")).await.unwrap();
    let (versions, _) = drive.deleted(None).await.unwrap();
    assert!(versions.len() == 1 && versions[0].1.is_version);
    let restored = drive.restore(&versions[0].0).await.unwrap().path;
    assert!(restored.name().starts_with("a (restored ") && restored.name().ends_with(").txt"));
    assert_eq!(tree(&drive).await, format!("{}=1 a.txt=2", restored.name()));
    assert!(matches!(drive.restore(&versions[0].0).await, Err(Error::NotFound)));
}

/// Refuses the second file that is copied, and changes the first at its source during the third.
struct Meddler(Drive, AtomicU32);

impl Scanner for Meddler {
    fn scan<'a>(&'a self, _: &'a Account, _: &'a Path, _: &'a Content) -> Boxed<'a, ()> {
        Box::pin(async move {
            match self.1.fetch_add(1, Ordering::SeqCst) {
                1 => return Err(Error::Incomplete),
                2 => create(&self.0, "from/a=changed from/0=new").await,
                _ => {}
            }
            Ok(())
        })
    }
}

#[tokio::test]
async fn a_move_to_another_account_can_be_repeated_and_takes_late_changes_along() {
    let (office, drive) = Office::new().await;
    create(&drive, "from/ from/a=1 from/b=2").await;
    let scanner = Arc::new(Meddler(drive.clone(), AtomicU32::new(0)));
    let target = Files::new(office.files.groupware.clone(), Some(scanner)).unchecked(&office.test.accounts[1]);
    let transfer = Transfer {
        overwrites: false,
        ..moving("from", "to")
    };
    assert!(drive.transfer(&target, transfer.clone()).await.is_err());
    assert!(drive.transfer(&target, transfer).await.unwrap());
    assert_eq!(
        [tree(&drive).await, tree(&target).await],
        ["", "to/ to/0=new to/a=changed to/b=2"]
    );
}

#[tokio::test]
async fn a_copy_that_does_not_fit_leaves_its_destination() {
    let (office, drive) = Office::new().await;
    let target = office.files.unchecked(&office.test.accounts[1]);
    target.mail.set_quota(Some(10_000)).await.unwrap();
    create(&target, "to/ to/old=1").await;
    create(&drive, &format!("from/ from/a={}", "x".repeat(20_000))).await;
    assert!(matches!(
        drive.transfer(&target, copying("from", "to")).await,
        Err(Error::OverQuota)
    ));
    assert_eq!(tree(&target).await, "to/ to/old=1");
}
