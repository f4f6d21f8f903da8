//! Reads on a mail store without other nodes.

use core_types::BlobId;
use mailstore::testing::TestStore;
use state::records::Scope;

use super::*;
use crate::policy::PolicyRecord;

const DAY: u64 = 86_400_000;

async fn with_policy(since: AgeSince) -> (TestStore, AccountMail, StoragePolicy) {
    let test = TestStore::new(1).await;
    let policy = StoragePolicy {
        tier: Some("/cold".to_owned()),
        since,
        ..StoragePolicy::default()
    };
    let scope = Scope::Domain(test.accounts[0].address.domain.clone());
    let mut stored = test.store.directory().load::<PolicyRecord>(&scope, "").await.unwrap();
    stored.value.0 = policy.clone();
    test.store.directory().save(&scope, stored).await.unwrap();
    let mail = test.store.account(&test.accounts[0]);
    (test, mail, policy)
}

async fn read(mail: &AccountMail, node: u64, numbers: std::ops::Range<usize>) {
    numbers.for_each(|number| mail.note_read(BlobId::of(&number.to_be_bytes()), UnixMillis(0)));
    record(mail.store(), NodeId(node)).await.unwrap();
}

async fn stored(mail: &AccountMail) -> Vec<Record> {
    mail.records(MESSAGE_READS, "", None, 100).await.unwrap().records
}

async fn kept(mail: &AccountMail, policy: &StoragePolicy) -> usize {
    let (account, mut count) = (mail.account(), 0);
    let expired = visit(mail.store(), account.group, account.id, policy, &mut |_| count += 1).await;
    prune(mail.store(), account.id, expired.unwrap()).await.unwrap();
    count
}

#[tokio::test]
async fn a_read_counts_for_the_age_of_the_policy_and_is_then_deleted() {
    let (test, mail, policy) = with_policy(AgeSince::Access).await;
    read(&mail, 1, 0..2).await;
    test.clock.advance(90 * DAY);
    assert_eq!(kept(&mail, &policy).await, 2);
    read(&mail, 1, 0..1).await;
    test.clock.advance(DAY);
    assert_eq!(kept(&mail, &policy).await, 1);
    assert_eq!(stored(&mail).await.len(), 1);
}

#[tokio::test]
async fn a_blob_is_written_once_a_day_whichever_node_reads_it() {
    let (_test, mail, _) = with_policy(AgeSince::Access).await;
    for (node, count) in [
        (1, 5),
        (1, RECORD_BLOBS + 1),
        (2, RECORD_BLOBS + 4),
        (1, RECORD_BLOBS + 5),
    ] {
        read(&mail, node, 0..count).await;
    }
    let before = stored(&mail).await;
    assert_eq!(
        Vec::from_iter(before.iter().map(|it| blobs_of(it).len())),
        [RECORD_BLOBS, 2, 3]
    );
    read(&mail, 3, 0..RECORD_BLOBS + 5).await;
    assert_eq!(stored(&mail).await, before);
}

#[tokio::test]
async fn new_mail_and_other_policies_cost_no_write() {
    let (_test, mail, _) = with_policy(AgeSince::Arrival).await;
    read(&mail, 1, 0..2).await;
    assert_eq!(stored(&mail).await, []);
    mail.note_read(BlobId([1; 32]), mail.store().clock().now());
    assert!(mail.store().reads().take().is_empty());
}

#[tokio::test]
async fn a_record_of_reads_keeps_its_key_and_bytes() {
    let (_test, mail, _) = with_policy(AgeSince::Access).await;
    read(&mail, 3, 0..2).await;
    let record = &stored(&mail).await[0];
    fixtures::v7!().check_bytes(
        MESSAGE_READS,
        &record.name,
        &mail.read_value(&record.value).await.unwrap(),
    );
}
