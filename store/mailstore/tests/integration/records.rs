//! Records through the mail store and the directory. Those of an account on another node are in `home.rs`.

use std::time::Duration;

use core_types::limits::RECORD_INLINE_BYTES_MAX;
use directory::{RecordError, RecordType};
use mailstore::StoreError;
use mailstore::testing::TestStore;
use serde::{Deserialize, Serialize};
use state::records::{Expected, MergePolicy, RecordChange, RecordKey, Scope};
use state::{DirectoryOp, Refusal};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Vacation {
    text: String,
}

impl RecordType for Vacation {
    const KIND: &'static str = "sieve-state";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
}

#[tokio::test(start_paused = true)]
async fn a_typed_record_is_saved_unless_it_was_written_meanwhile() {
    let test = TestStore::new(1).await;
    let mail = test.store.account(&test.accounts[0]);
    let mut watch = mail.watch_records();
    for text in ["away".to_owned(), "x".repeat(RECORD_INLINE_BYTES_MAX)] {
        let mut record = mail.load::<Vacation>("").await.unwrap();
        let stale = mail.load::<Vacation>("").await.unwrap();
        record.value.text.clone_from(&text);
        tokio::time::sleep(Duration::from_secs(1)).await;
        watch.take_changed();
        let version = mail.save(record).await.unwrap();
        let changed = tokio::time::timeout(Duration::from_secs(1), watch.changed());
        changed.await.unwrap();
        let conflict = mail.save(stale).await;
        assert!(matches!(conflict, Err(StoreError::Refused(Refusal::RecordConflict(0)))));
        let loaded = mail.load::<Vacation>("").await.unwrap();
        assert_eq!((loaded.version(), loaded.value.text), (Some(version), text));
    }
}

#[tokio::test(start_paused = true)]
async fn a_directory_record_is_read_without_a_quorum_and_written_from_level_2() {
    let test = TestStore::new(1).await;
    let (directory, scope) = (test.store.directory(), Scope::Account(test.accounts[0].id));
    test.groups.set_level(1);
    let refused = directory.save(&scope, directory.load::<Vacation>(&scope, "").await.unwrap());
    assert!(matches!(
        refused.await,
        Err(RecordError::Refused(Refusal::NeedsLevel(2)))
    ));
    test.groups.set_level(2);
    let mut record = directory.load::<Vacation>(&scope, "").await.unwrap();
    record.value.text = "away".to_owned();
    directory.save(&scope, record).await.unwrap();
    test.set_available(core_types::GroupId::DIRECTORY, false);
    assert_eq!(directory.load::<Vacation>(&scope, "").await.unwrap().value.text, "away");
}

#[tokio::test(start_paused = true)]
async fn a_blob_value_is_replicated_moves_with_its_account_and_is_released() {
    let test = TestStore::with_peer(2).await;
    let (ann, to) = (test.accounts[0].clone(), test.accounts[1].group);
    let (mail, key) = (test.store.account(&ann), RecordKey::new("card", "photo"));
    let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(RECORD_INLINE_BYTES_MAX + 1).collect();
    let before = test.peer_disk.used_bytes();
    let put = mail.put_record(key.clone(), Expected::Absent, &bytes, MergePolicy::KeepBoth);
    let version = put.await.unwrap();
    assert!(test.peer_disk.used_bytes() > before);
    let blob = mail.record(&key).await.unwrap().unwrap().value.blob().unwrap();
    let is_referenced = |group| mailstore::is_referenced(test.store.groups(), vec![group], test.store.spool())(blob);
    assert!(is_referenced(ann.group).await.unwrap());

    let account = ann.id;
    test.directory_op(DirectoryOp::RelocateAccount { account, to, number: 7 })
        .await;
    let row = test.store.directory().query(|reader| reader.relocation(account)).await;
    let row = row.unwrap().unwrap();
    assert!(test.store.relocate(&row).await.unwrap());
    test.store.clear_relocated(&row).await.unwrap();
    assert!(!is_referenced(ann.group).await.unwrap() && is_referenced(to).await.unwrap());
    let record = mail.record(&key).await.unwrap().unwrap();
    assert_eq!(mail.read_value(&record.value).await.unwrap(), bytes);

    let delete = RecordChange::delete(key, Expected::Version(version), MergePolicy::KeepBoth);
    assert_eq!(mail.change_records(vec![delete]).await.unwrap(), [None]);
    assert!(!is_referenced(to).await.unwrap());
    assert_eq!(mail.quota().await.unwrap().used_bytes, 0);
}
