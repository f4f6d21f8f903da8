//! Files and folders keep their identity when names change.

use super::*;

async fn linked(drive: &Drive) -> Vec<String> {
    let links = drive.links(None).await.unwrap();
    links.iter().map(|(path, ..)| path.as_str().to_owned()).collect()
}

async fn last_deletion(drive: &Drive) -> String {
    let (all, _) = drive.deleted(None).await.unwrap();
    all.into_iter().find(|(_, it)| !it.is_version).unwrap().0
}

#[tokio::test]
async fn renaming_a_folder_rewrites_none_of_its_members() {
    let (_office, drive) = Office::new().await;
    create(&drive, "a/ a/b/ a/one=1 a/b/two=2").await;
    let before = drive.all(records::ENTRY, "").await.unwrap();
    drive.transfer(&drive, moving("a", "c")).await.unwrap();
    let after = drive.all(records::ENTRY, "").await.unwrap();
    // Only the two records of the folder itself have changed.
    assert_eq!(before.iter().filter(|record| !after.contains(record)).count(), 2);
    assert_eq!(tree(&drive).await, "c/ c/b/ c/b/two=2 c/one=1");
    create(&drive, "a/ a/one=new").await;
    assert_eq!(tree(&drive).await, "a/ a/one=new c/ c/b/ c/b/two=2 c/one=1");
}

#[tokio::test]
async fn a_deleted_file_returns_to_its_renamed_folder() {
    let (_office, drive) = Office::new().await;
    create(&drive, "a/ a/one=1").await;
    delete(&drive, "a/one").await.unwrap();
    drive.transfer(&drive, moving("a", "b")).await.unwrap();
    create(&drive, "a/").await;
    drive.restore(&last_deletion(&drive).await).await.unwrap();
    assert_eq!(tree(&drive).await, "a/ b/ b/one=1");
}

#[tokio::test]
async fn a_restore_reaches_no_link_that_was_made_after_the_deletion() {
    let (_office, drive) = Office::new().await;
    create(&drive, "a/ a/pay=1").await;
    delete(&drive, "a/pay").await.unwrap();
    drive.add_link(&path("a"), None, None).await.unwrap();
    assert!(drive.restore(&last_deletion(&drive).await).await.unwrap().is_diverted);
    assert_eq!(tree(&drive).await, "Restored/ Restored/a/ Restored/a/pay=1 a/");
}

#[tokio::test]
async fn a_link_never_passes_to_the_next_file_under_an_old_name() {
    let (_office, drive) = Office::new().await;
    create(&drive, "out/ scan.pdf=offer").await;
    drive
        .transfer(&drive, moving("scan.pdf", "out/offer.pdf"))
        .await
        .unwrap();
    drive.add_link(&path("out/offer.pdf"), None, None).await.unwrap();
    create(&drive, "scan.pdf=private").await;
    delete(&drive, "out/offer.pdf").await.unwrap();
    assert_eq!(linked(&drive).await, [""; 0]);
    assert_eq!(
        drive.restore(&last_deletion(&drive).await).await.unwrap().path,
        path("out/offer.pdf")
    );
}

#[tokio::test]
async fn a_link_stays_with_its_name_through_the_saves_of_programs() {
    let (_office, drive) = Office::new().await;
    create(&drive, "db.kdbx=1").await;
    drive.add_link(&path("db.kdbx"), None, None).await.unwrap();
    create(&drive, "db.kdbx.tmp=2").await;
    delete(&drive, "db.kdbx").await.unwrap();
    drive.transfer(&drive, moving("db.kdbx.tmp", "db.kdbx")).await.unwrap();
    assert_eq!(linked(&drive).await, ["/db.kdbx"]);
    drive.transfer(&drive, moving("db.kdbx", "db.kdbx~")).await.unwrap();
    create(&drive, "db.kdbx=3").await;
    assert_eq!(linked(&drive).await, ["/db.kdbx"]);
}

#[test]
fn a_busy_file_displaces_only_its_own_versions() {
    let version = |number: usize, name: &str, size: u64| {
        let deleted = Deleted {
            path: path(name),
            size,
            count: 1,
            is_version: true,
            ..Deleted::default()
        };
        (number.to_string(), deleted)
    };
    let mut all = Vec::from_iter((0..6).map(|number| version(number, "busy", 6 << 20)));
    all.push(version(6, "contract", 4));
    assert_eq!(retention::excess(&all, 20 << 20), ["5", "4"]);
}
