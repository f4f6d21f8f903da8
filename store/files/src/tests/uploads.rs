//! Content, quota and earlier versions.

use std::time::Duration;

use core_types::limits::{FILE_BYTES_MAX, FILE_CHUNK_BYTES as CHUNK};

use super::*;

async fn staged_count(drive: &Drive) -> usize {
    // Time is paused, so this returns once the cleanup has run.
    tokio::time::sleep(Duration::from_secs(1)).await;
    drive.all(records::UPLOAD, "").await.unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn files_around_the_size_of_a_blob_are_read_back_whole_and_in_ranges() {
    let (_office, drive) = Office::new().await;
    let all = Vec::from_iter(0..251).repeat(90_000);
    for size in [0, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK + 5] {
        put(&drive, "a", &all[..size as usize]).await.unwrap();
        assert!(read(&drive, "a", 0..u64::MAX).await == all[..size as usize], "{size}");
    }
    assert_eq!(
        read(&drive, "a", CHUNK - 3..CHUNK + 3).await,
        all[CHUNK as usize - 3..][..6]
    );
    assert_eq!(staged_count(&drive).await, 0);
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_breaks_off_leaves_the_old_file_and_nothing_else() {
    let (_office, drive) = Office::new().await;
    create(&drive, "a=old").await;
    let broken = body(vec![7; 2 * CHUNK as usize + 9]).chain(stream::iter([Err(Error::Incomplete)]));
    for (size, body) in [(None, broken.boxed()), (Some(FILE_BYTES_MAX), body("short"))] {
        let upload = Upload {
            size,
            ..Upload::default()
        };
        assert!(matches!(
            drive.put(&path("a"), upload, body).await,
            Err(Error::Incomplete)
        ));
    }
    assert_eq!((tree(&drive).await.as_str(), staged_count(&drive).await), ("a=old", 0));
}

#[tokio::test]
async fn what_cannot_fit_is_refused_before_its_body_is_read() {
    let (_office, drive) = Office::new().await;
    drive.mail.set_quota(Some(100_000)).await.unwrap();
    let name = path("a");
    let announce = |size| {
        drive.put(
            &name,
            Upload {
                size,
                ..Upload::default()
            },
            stream::pending().boxed(),
        )
    };
    assert!(matches!(announce(Some(FILE_BYTES_MAX + 1)).await, Err(Error::TooLarge)));
    assert!(matches!(announce(Some(100_001)).await, Err(Error::OverQuota)));
}

#[tokio::test]
async fn only_current_files_count_towards_the_quota() {
    let (_office, drive) = Office::new().await;
    drive.mail.set_quota(Some(100_000)).await.unwrap();
    put(&drive, "a", [1; 60_000]).await.unwrap();
    put(&drive, "a", [2; 60_000]).await.unwrap();
    assert!(matches!(put(&drive, "b", [3; 60_000]).await, Err(Error::OverQuota)));
    assert!(matches!(
        drive.transfer(&drive, copying("a", "b")).await,
        Err(Error::OverQuota)
    ));
    drive.mail.set_quota(Some(1)).await.unwrap();
    drive.transfer(&drive, moving("a", "longer")).await.unwrap();
    delete(&drive, "longer").await.unwrap();
    assert_eq!(drive.quota().await.unwrap().used_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn saving_in_a_loop_drops_old_versions_but_no_deleted_file() {
    let (_office, drive) = Office::new().await;
    drive.mail.set_quota(Some(20 << 20)).await.unwrap();
    create(&drive, "precious=1").await;
    delete(&drive, "precious").await.unwrap();
    for round in 0..5 {
        put(&drive, "a", vec![round; 16 << 20]).await.unwrap();
    }
    let (kept, _) = drive.deleted(None).await.unwrap();
    let mut paths = Vec::from_iter(kept.iter().map(|(_, deleted)| deleted.path.as_str()));
    paths.sort();
    assert_eq!(paths, ["/a", "/a", "/precious"]);
    assert_eq!(drive.all(records::DELETED_ITEM, "").await.unwrap().len(), 3 + 3 + 2);
}

#[tokio::test]
async fn a_condition_and_a_lock_are_checked_again_when_the_body_has_arrived() {
    let (_office, drive) = Office::new().await;
    let (name, (etag, _)) = (path("a"), put(&drive, "a", "1").await.unwrap());
    let upload = Upload {
        condition: Condition::ETag(etag),
        ..Upload::default()
    };
    let overtaken = stream::once(put(&drive, "a", "2")).map_ok(|_| Bytes::from("3"));
    assert!(matches!(
        drive.put(&name, upload, overtaken.boxed()).await,
        Err(Error::PreconditionFailed)
    ));
    let lock = Lock {
        path: name.clone(),
        ..Lock::default()
    };
    let overtaken = stream::once(drive.lock(lock, 60)).map_ok(|_| Bytes::from("4"));
    assert!(matches!(
        drive.put(&name, Upload::default(), overtaken.boxed()).await,
        Err(Error::Locked)
    ));
    assert_eq!(tree(&drive).await, "a=2");
}
