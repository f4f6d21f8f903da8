//! The format, corruption, keys, locks and pruning, on folders.

use std::fs;
use std::path::PathBuf;

use super::lock::{Holder, this_system};
use super::*;
use crate::prune::{prune, prune_briefly};
use crate::verify::verify;

const KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn key_file(dir: &Path, name: &str, text: &str) -> PathBuf {
    fs::write(dir.join(name), text).unwrap();
    dir.join(name)
}

async fn create(dir: &Path, key: Option<&Path>) -> Result<Repository, Failure> {
    Repository::open_or_create(dir.join("target").to_str().unwrap(), &Access::with_key_file(key)).await
}

/// Writes a snapshot with one mailbox that has these messages.
async fn add(repository: &Repository, time: u64, texts: &[&'static str]) -> String {
    let mut writer = Writer::new(repository, false);
    let mut page = Vec::new();
    for (uid, text) in (1..).zip(texts) {
        let blob = hash_of(text.as_bytes());
        writer.add_message(&blob, Bytes::from(*text)).await.unwrap();
        page.push(MessageInfo {
            uid,
            blob,
            ..MessageInfo::default()
        });
    }
    let account = Account {
        mailboxes: vec![Mailbox {
            pages: vec![writer.add_catalog(&page).await.unwrap()],
            ..Mailbox::default()
        }],
        records: writer.add_catalog(&AccountRecords::default()).await.unwrap(),
        ..Account::default()
    };
    let index = Index {
        accounts: [(
            "ann@example.org".to_owned(),
            writer.add_catalog(&account).await.unwrap(),
        )]
        .into(),
        ..Index::default()
    };
    let snapshot = Snapshot {
        time,
        system: writer.add_catalog(&SystemState::default()).await.unwrap(),
        index: writer.add_catalog(&index).await.unwrap(),
        ..Snapshot::default()
    };
    writer.flush().await.unwrap();
    repository.publish(&snapshot).await.unwrap()
}

#[tokio::test]
async fn every_truncated_altered_or_missing_file_is_named() {
    for is_encrypted in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let key = is_encrypted.then(|| key_file(dir.path(), "key", KEY));
        let repository = create(dir.path(), key.as_deref()).await.unwrap();
        add(&repository, 1000, &["Subject: one\r\n\r\n", "Subject: two\r\n\r\n"]).await;
        let files = repository.store.list("").await.unwrap();
        assert_eq!(files.len(), 9);
        for file in files.iter().filter(|file| file.name != HEADER) {
            let path = repository.store.path(&file.name);
            let good = fs::read(&path).unwrap();
            assert!(!is_encrypted || !String::from_utf8_lossy(&good).contains("example.org"));
            let mut altered = good.clone();
            altered[good.len() / 2] ^= 1;
            for bad in [
                Some(&altered[..]),
                Some(&good[..good.len() - 1]),
                Some(&good[..0]),
                None,
            ] {
                match bad {
                    Some(bytes) => fs::write(&path, bytes).unwrap(),
                    None if file.name.starts_with("snapshots") => continue,
                    None => fs::remove_file(&path).unwrap(),
                }
                let problems = verify(&repository, None).await.unwrap().problems;
                assert!(
                    problems.len() == 1 && problems[0].contains(&path),
                    "{path}: {problems:?}"
                );
            }
            fs::write(&path, good).unwrap();
        }
        let verified = verify(&repository, None).await.unwrap();
        assert_eq!((verified.messages, verified.problems.len()), (2, 0));
    }
}

#[tokio::test]
async fn a_target_opens_only_with_its_key_and_format() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    create(dir, Some(&key_file(dir, "key", KEY))).await.unwrap();
    let edited = key_file(dir, "edited", &format!("\u{feff}{KEY}\r\n"));
    assert!(create(dir, Some(&edited)).await.is_ok());
    let error = async |key: Option<PathBuf>| create(dir, key.as_deref()).await.err().unwrap().message;
    assert!(error(None).await.contains("--key-file"));
    assert!(
        error(Some(key_file(dir, "other", &"a".repeat(64))))
            .await
            .contains("wrong key")
    );
    assert!(
        error(Some(key_file(dir, "short", "secret")))
            .await
            .contains("hexadecimal digits")
    );
    let header = dir.join("target").join(HEADER);
    fs::write(&header, r#"{"format":1,"key_check":null}"#).unwrap();
    assert!(error(Some(edited)).await.contains("not encrypted"));
    fs::write(&header, r#"{"format":2,"key_check":[]}"#).unwrap();
    assert!(error(None).await.contains("newer Everpost"));
    fs::rename(&header, header.with_file_name("notes.txt")).unwrap();
    assert!(error(None).await.contains("not empty"));
}

#[tokio::test]
async fn a_prune_keeps_what_is_shared_and_waits_for_a_running_backup() {
    let dir = tempfile::tempdir().unwrap();
    let repository = create(dir.path(), None).await.unwrap();
    let old = [add(&repository, 1999, &["gone", "shared"]).await];
    let new = add(&repository, 2000, &["shared"]).await;
    assert_eq!(repository.find(Some(1000), |_| true).await.unwrap().id, old[0]);
    assert_eq!(repository.find(None, |_| true).await.unwrap().id, new);

    let running = Lock::acquire(&repository, Purpose::Create).await.unwrap();
    assert_eq!(prune(&repository, &old, false).await.unwrap_err().exit, Exit::TryAgain);
    Lock::acquire(&repository, Purpose::Create)
        .await
        .unwrap()
        .release()
        .await;
    running.release().await;
    // One holder has stopped renewing, and the other's process is gone.
    for (time, system) in [(0, None), (now(), this_system())] {
        let holder = Holder {
            purpose: Purpose::Create,
            time,
            system,
            pid: 1 << 30,
            yields: false,
        };
        let name = format!("locks/{time}.json");
        repository.store.put(&name, to_json(&holder).unwrap()).await.unwrap();
    }

    assert_eq!(prune(&repository, &old, true).await.unwrap().files, 4);
    assert_eq!(verify(&repository, None).await.unwrap().messages, 2);
    assert_eq!(prune(&repository, &old, false).await.unwrap().files, 4);
    assert!(repository.message(&hash_of(b"gone")).await.is_err());
    assert!(verify(&repository, None).await.unwrap().problems.is_empty());

    let index = repository.snapshot(&new).await.unwrap().index;
    repository
        .store
        .delete(&repository.name(Kind::Catalog, &index))
        .await
        .unwrap();
    assert!(prune(&repository, &[], false).await.is_err());
    assert!(repository.message(&hash_of(b"shared")).await.is_ok());
}

#[tokio::test]
async fn a_prune_waits_for_following_and_keeps_what_that_publishes_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let repository = create(dir.path(), None).await.unwrap();
    let old = [add(&repository, 1000, &["gone", "returns"]).await];
    add(&repository, 2000, &["kept"]).await;
    let following = Lock::acquire_yielding(&repository).await.unwrap();
    assert!(!following.is_wanted().await.unwrap());

    let last_pass = async {
        while !following.is_wanted().await.unwrap() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        add(&repository, 3000, &["kept", "returns"]).await;
        following.release().await;
    };
    let (pruned, ()) = tokio::join!(prune_briefly(&repository, &old), last_pass);

    assert_eq!(pruned.unwrap().removed, old);
    assert!(repository.message(&hash_of(b"gone")).await.is_err());
    let verified = verify(&repository, None).await.unwrap();
    assert_eq!((verified.messages, verified.problems), (2, Vec::<String>::new()));
}

/// The fixtures were written by `everpost backup create --account`, and never change.
#[tokio::test]
async fn backups_of_format_1_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let key = key_file(dir.path(), "key", KEY);
    for (name, key) in [("plain", None), ("encrypted", Some(key.as_path()))] {
        let target = format!("{}/fixtures/v1/{name}", env!("CARGO_MANIFEST_DIR"));
        let repository = Repository::open(&target, &Access::with_key_file(key)).await.unwrap();
        assert!(verify(&repository, None).await.unwrap().problems.is_empty());
        let snapshot = repository.find(None, |_| true).await.unwrap();
        let system = repository.system(&snapshot).await.unwrap();
        let state = &system.accounts()[0];
        assert!(state.password_hash.is_some());
        let index = repository.index(&snapshot).await.unwrap();
        let account = repository.account(&index.accounts[&state.address]).await.unwrap();
        assert!(!repository.records(&account).await.unwrap().records.is_empty());
        let mailbox = account.mailboxes.iter().find(|mailbox| mailbox.info.name == "Old.Mail");
        let page = repository.page(&mailbox.unwrap().pages[0]).await.unwrap();
        assert_eq!((page[0].uid, page[0].internal_date), (1, 981_021_600_000));
        assert_eq!(page[0].flags, ["\\Seen", "$Work"]);
        let bytes = repository.message(&page[0].blob).await.unwrap();
        assert_eq!(bytes, "Subject: fixture\r\n\r\nHello.\r\n");
    }
}

async fn names(repository: &Repository) -> Vec<String> {
    let files = repository.store.list("").await.unwrap().into_iter();
    files.map(|file| file.name).filter(|name| name != HEADER).collect()
}

async fn assert_sound(repository: &Repository, backups: usize, messages: u64) {
    let verified = verify(repository, None).await.unwrap();
    assert_eq!(
        (verified.backups, verified.messages, verified.problems),
        (backups, messages, vec![])
    );
}

#[tokio::test]
async fn a_rotation_that_stops_before_or_after_the_switch_loses_nothing_and_goes_on() {
    for (is_switched, is_pruned) in [(false, false), (false, true), (true, false), (true, true)] {
        let dir = tempfile::tempdir().unwrap();
        let (old_key, new_key) = (
            key_file(dir.path(), "old", KEY),
            key_file(dir.path(), "new", &"a".repeat(64)),
        );
        let old = create(dir.path(), Some(&old_key)).await.unwrap();
        let target = old.location();
        let new = Repository::new(&target, &Access::with_key_file(Some(&new_key)), RetryLimits::default()).unwrap();
        add(&old, 1000, &["one", "two"]).await;
        let lock = Lock::acquire(&old, Purpose::Prune).await.unwrap();
        let (originals, _) = rotation::copy(&old, &new, &lock).await.unwrap();
        if is_switched {
            new.write_header(originals).await.unwrap();
        }
        lock.release().await;

        let present = if is_switched { &new } else { &old };
        add(present, 2000, &["two", "three"]).await;
        if is_pruned {
            prune(present, &[], false).await.unwrap();
        }
        assert_sound(present, 2, 3).await;

        let again = Rotation::open(&target, &Access::with_key_file(Some(&old_key)), &new_key)
            .await
            .unwrap();
        assert_eq!(again.run().await.unwrap().changed, !is_switched);
        assert_sound(&new, 2, 3).await;
        for name in names(&new).await {
            let bytes = new.fetch(&name).await.unwrap();
            assert!(old.key.as_ref().unwrap().decrypt(&name, &bytes).is_none(), "{name}");
        }
        let late = Lock::acquire(&old, Purpose::Create).await;
        assert!(late.err().unwrap().message.contains("wrong key"));
    }
}

#[tokio::test]
async fn a_target_of_format_1_gets_a_new_key_unless_a_message_is_damaged() {
    for fixture in ["plain", "encrypted"] {
        let dir = tempfile::tempdir().unwrap();
        let old_key = (fixture == "encrypted").then(|| key_file(dir.path(), "old", KEY));
        let (old_key, new_key) = (old_key.as_deref(), key_file(dir.path(), "new", &"a".repeat(64)));
        let source = format!("{}/fixtures/v1/{fixture}", env!("CARGO_MANIFEST_DIR"));
        let source = Repository::open(&source, &Access::with_key_file(old_key))
            .await
            .unwrap();
        let (old, originals) = (create(dir.path(), old_key).await.unwrap(), names(&source).await);
        let message = originals.iter().find(|name| name.starts_with("messages")).unwrap();
        for name in originals.iter().filter(|name| *name != message) {
            old.store.put(name, source.fetch(name).await.unwrap()).await.unwrap();
        }
        let rotation = Rotation::open(&old.location(), &Access::with_key_file(old_key), &new_key)
            .await
            .unwrap();
        for (cause, next) in [
            ("is missing", Bytes::from("x")),
            ("is corrupt", source.fetch(message).await.unwrap()),
        ] {
            assert!(rotation.run().await.unwrap_err().message.contains(cause));
            assert_eq!(old.snapshot_ids().await.unwrap().len(), 1);
            old.store.put(message, next).await.unwrap();
        }
        rotation.run().await.unwrap();
        let new = create(dir.path(), Some(&new_key)).await.unwrap();
        assert_sound(&new, 1, 1).await;
        let copies = names(&new).await;
        assert!(copies.len() == originals.len() && !copies.iter().any(|name| originals.contains(name)));
    }
}

#[tokio::test]
async fn a_small_change_to_a_large_target_lists_no_folder() {
    let dir = tempfile::tempdir().unwrap();
    let repository = create(dir.path(), None).await.unwrap();
    add(&repository, 1000, &["old", "emptied"]).await;
    let [old, emptied, new] = ["old", "emptied", "new"].map(|text| hash_of(text.as_bytes()));
    let path = |hash: &str| dir.path().join("target").join(repository.name(Kind::Message, hash));
    fs::write(path(&emptied), "").unwrap();
    for (objects, is_listed) in [(1000, false), (0, true)] {
        let mut writer = Writer::new(&repository, false);
        writer.expect_objects(objects);
        let found = writer.has_all(Kind::Message, &[&old, &emptied, &new]).await;
        assert_eq!(found.unwrap(), [true, false, false]);
        assert_eq!(writer.has_listed(), is_listed);
    }
}

#[tokio::test]
async fn a_look_finds_a_backup_without_its_key_and_creates_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let key = key_file(dir.path(), "key", KEY);
    let repository = create(dir.path(), Some(&key)).await.unwrap();
    add(&repository, 2000, &["one"]).await;
    let (target, access) = (dir.path().join("target"), Access::default());
    let look = async |began: u64| {
        let found = Repository::presence(target.to_str().unwrap(), &access, began);
        found.await.unwrap()
    };

    assert_eq!(look(2000).await, Presence::Present);
    assert_eq!(look(1000).await, Presence::OnlyLater);
    assert_eq!(look(3000).await, Presence::Absent);

    fs::remove_dir_all(&target).unwrap();
    assert_eq!(look(2000).await, Presence::Absent);
    assert!(!target.exists());
}

/// Writes a message that no snapshot refers to, and returns its hash.
async fn add_leftover(repository: &Repository) -> String {
    let blob = hash_of(b"left");
    let mut writer = Writer::new(repository, false);
    writer.add_message(&blob, Bytes::from("left")).await.unwrap();
    writer.flush().await.unwrap();
    blob
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_backup_leaves_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let repository = create(dir.path(), None).await.unwrap();
    add(&repository, 1000, &["kept"]).await;
    let unfinished = Unfinished::begin(&repository, "example.org").await.unwrap();
    let lock = Lock::acquire(&repository, Purpose::Create).await.unwrap();
    lock.release_on_drop(true);
    let blob = add_leftover(&repository).await;

    let pause = Duration::from_millis(100);
    let deletion = async {
        drop(lock);
        while !repository.store.list("locks").await.unwrap().is_empty() {
            tokio::time::sleep(pause).await;
        }

        drop(unfinished);
        while repository.message(&blob).await.is_ok() {
            tokio::time::sleep(pause).await;
        }
    };
    tokio::time::timeout(pause * 600, deletion).await.unwrap();
    assert!(repository.message(&hash_of(b"kept")).await.is_ok());
}

#[tokio::test]
async fn the_next_backup_deletes_the_files_of_an_interrupted_one() {
    let dir = tempfile::tempdir().unwrap();
    let repository = create(dir.path(), None).await.unwrap();
    let _interrupted = Unfinished::begin(&repository, "example.org").await.unwrap();
    let blob = add_leftover(&repository).await;

    Unfinished::begin(&repository, "other.org")
        .await
        .unwrap()
        .finish()
        .await;
    assert!(repository.message(&blob).await.is_ok());

    Unfinished::begin(&repository, "example.org")
        .await
        .unwrap()
        .finish()
        .await;
    assert!(repository.message(&blob).await.is_err());
}
