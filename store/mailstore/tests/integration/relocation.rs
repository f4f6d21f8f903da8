//! Accounts that go to another mailbox group while they are used.

use std::time::Duration;

use consensus::Consensus as _;
use core_types::{Clock as _, Flags, GroupId, MailboxGuid, MailboxName, NodeId, SiteId, Uid};
use directory::Account;
use mailstore::testing::TestStore;
use mailstore::{AccountMail, StoreError};
use state::command::FlagChange;
use state::mailbox::Reader;
use state::records::{DirectoryChange, Expected, REPLACED_NODE, RecordKey, Scope};
use state::rows::{MessageRow, RelocationRow};
use state::{DirectoryOp, MailboxOp, Outcome, Refusal};

const MESSAGES: u8 = 40;

async fn relocation(test: &TestStore, account: &Account, to: GroupId) -> RelocationRow {
    let account = account.id;
    test.directory_op(DirectoryOp::RelocateAccount { account, to, number: 7 })
        .await;
    let row = test.store.directory().query(|reader| reader.relocation(account)).await;
    row.unwrap().unwrap()
}

async fn inbox(mail: &AccountMail) -> (u32, Vec<MessageRow>) {
    mail.sync().await.unwrap();
    let selected = mail.select(&MailboxName::inbox()).await.unwrap().unwrap();
    (selected.mailbox.uid_validity.0, selected.messages)
}

fn message(number: u8) -> Vec<u8> {
    format!("Subject: {number}\r\n\r\nbody of {number}\r\n").into_bytes()
}

#[tokio::test(start_paused = true)]
async fn whoever_uses_an_account_does_not_notice_that_it_moves() {
    let test = TestStore::new(2).await;
    let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
    assert_ne!(ann.group, bob.group);
    for number in 0..MESSAGES {
        test.deliver(&ann, &message(number)).await;
    }
    let mail = test.store.account(&ann);
    let before = inbox(&mail).await;
    let mailbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap().guid;
    let mut watch = mail.watch_mailbox(mailbox);

    let row = relocation(&test, &ann, bob.group).await;
    let (store, moved) = (test.store.clone(), row);
    let mover = tokio::spawn(async move {
        let is_left = store.relocate(&moved).await?;
        store.clear_relocated(&moved).await?;
        Ok::<_, StoreError>(is_left)
    });
    // Everybody goes on meanwhile, by what they knew of the account before.
    let mut expected = before.1.len();
    while !mover.is_finished() {
        test.deliver(&ann, &message(200)).await;
        expected += 1;
        let last = inbox(&mail).await.1.last().unwrap().guid;
        let seen = Flags::system(Flags::SEEN);
        let stored = mail
            .store_flags(mailbox, &[last], FlagChange::Add, &seen)
            .await
            .unwrap();
        assert!(stored.missing.is_empty());
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
    assert!(mover.await.unwrap().unwrap());
    test.deliver(&ann, &message(201)).await;
    expected += 1;

    let after = inbox(&mail).await;
    assert_eq!((after.0, after.1.len()), (before.0, expected));
    assert_eq!(
        after.1[..before.1.len()].iter().map(|row| row.uid).collect::<Vec<_>>(),
        before.1.iter().map(|row| row.uid).collect::<Vec<_>>()
    );
    let unseen = after
        .1
        .iter()
        .skip(before.1.len())
        .filter(|row| !row.flags.has(Flags::SEEN));
    assert_eq!(unseen.count(), 1);
    let bytes = mail.open(&after.1[3]).await.unwrap().read_all(0..1000).await.unwrap();
    assert_eq!(bytes, message(3));
    watch.take_changed();
    test.deliver(&ann, &message(202)).await;
    tokio::time::timeout(Duration::from_secs(5), watch.changed())
        .await
        .unwrap();

    // Who logs in now finds it where it is, and nothing is left where it was.
    let known = test.store.directory().account(&ann.address).await.unwrap().unwrap();
    assert_eq!(known.group, bob.group);
    let now = Account {
        group: known.group,
        ..ann.clone()
    };
    assert_eq!(inbox(&test.store.account(&now)).await, inbox(&mail).await);
    let left = test
        .store
        .directory()
        .query(|reader| reader.relocations())
        .await
        .unwrap();
    assert_eq!(left, []);
    let mut blobs = None;
    let read = &mut |view: &dyn core_types::KvRead| blobs = Some(Reader::new(view).all_blobs(None, 9).unwrap());
    test.groups.read(ann.group, read).await.unwrap();
    assert_eq!(blobs, Some(vec![]));

    // And back.
    let back = relocation(&test, &ann, ann.group).await;
    assert!(test.store.relocate(&back).await.unwrap());
    test.store.clear_relocated(&back).await.unwrap();
    assert_eq!(inbox(&mail).await.1.len(), expected + 1);
    assert_eq!(
        inbox(&test.store.account(&ann)).await,
        inbox(&test.store.account(&now)).await
    );
}

#[tokio::test(start_paused = true)]
async fn an_account_that_is_to_stay_leaves_nothing_elsewhere() {
    let test = TestStore::new(2).await;
    let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
    test.deliver(&ann, &message(1)).await;
    let begun = relocation(&test, &ann, bob.group).await;
    // The old group is away: what is there is not touched.
    test.set_available(ann.group, false);
    assert!(test.store.relocate(&begun).await.is_err());
    let account = ann.id;
    let remove = test
        .store
        .directory()
        .propose(DirectoryOp::RemoveAccount { account })
        .await;
    assert!(matches!(remove, Ok(Outcome::Refused(Refusal::InUse(_)))));
    test.directory_op(DirectoryOp::StopRelocation { account }).await;
    test.set_available(ann.group, true);
    let stopped = RelocationRow {
        is_stopped: true,
        ..begun
    };
    assert!(!test.store.relocate(&stopped).await.unwrap());
    assert_eq!(test.store.arriving(bob.group, account).await.unwrap(), None);
    assert_eq!(
        test.store
            .directory()
            .query(|reader| reader.relocation(account))
            .await
            .unwrap(),
        None
    );
    let known = test.store.directory().account(&ann.address).await.unwrap().unwrap();
    assert_eq!(known.group, ann.group);
    test.deliver(&ann, &message(2)).await;
    let uids: Vec<Uid> = inbox(&test.store.account(&ann))
        .await
        .1
        .iter()
        .map(|row| row.uid)
        .collect();
    assert_eq!(uids, [Uid(1), Uid(2)]);
}

#[tokio::test(start_paused = true)]
async fn an_account_stays_when_the_group_to_which_it_was_to_go_is_lost() {
    let test = TestStore::new(2).await;
    let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
    test.deliver(&ann, &message(1)).await;
    let row = relocation(&test, &ann, bob.group).await;
    assert!(!test.store.settle_arrival(&row).await.unwrap());
    test.set_available(bob.group, false);
    test.directory_op(DirectoryOp::StopRelocation { account: ann.id }).await;
    assert!(!test.store.abandon_relocation(&row).await.unwrap());
    let left = test.store.directory().query(|reader| reader.relocations()).await;
    assert_eq!(left.unwrap(), []);
    test.deliver(&ann, &message(2)).await;
    assert_eq!(inbox(&test.store.account(&ann)).await.1.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_account_that_has_arrived_is_found_there_when_its_old_group_is_lost() {
    let test = TestStore::new(2).await;
    let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
    test.deliver(&ann, &message(1)).await;
    let row = relocation(&test, &ann, bob.group).await;
    assert!(test.store.relocate(&row).await.unwrap());
    test.set_available(ann.group, false);
    assert!(test.store.settle_arrival(&row).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn what_an_account_left_behind_does_not_come_to_life_again() {
    let test = TestStore::new(2).await;
    let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
    test.deliver(&ann, &message(1)).await;
    let row = relocation(&test, &ann, bob.group).await;
    assert!(test.store.relocate(&row).await.unwrap());
    // Removed where it arrived, and the one that goes on with the move has not heard that it is over.
    let (account, number) = (ann.id, row.number);
    let remove = MailboxOp::RemoveAccount { account };
    test.store.propose(bob.group, remove).await.unwrap();
    test.directory_op(DirectoryOp::RelocationEnded { account, number })
        .await;
    let late = RelocationRow { is_there: true, ..row };
    assert!(test.store.relocate(&late).await.is_err());
    let now = Account {
        group: bob.group,
        ..ann
    };
    assert_eq!(test.store.account(&now).mailboxes().await.unwrap_or_default(), []);
}

#[tokio::test(start_paused = true)]
async fn an_older_copy_where_an_account_is_to_go_does_not_keep_it_from_staying() {
    let test = TestStore::new(2).await;
    let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
    test.deliver(&ann, &message(1)).await;
    let older = MailboxOp::CreateAccount {
        account: ann.id,
        inbox: MailboxGuid([9; 16]),
        mailboxes: Vec::new(),
        quota_bytes: None,
    };
    test.store.propose(bob.group, older).await.unwrap();
    let row = relocation(&test, &ann, bob.group).await;
    assert!(test.store.relocate(&row).await.is_err());
    test.directory_op(DirectoryOp::StopRelocation { account: ann.id }).await;
    let stopped = RelocationRow {
        is_stopped: true,
        ..row
    };
    assert!(!test.store.relocate(&stopped).await.unwrap());
    test.deliver(&ann, &message(2)).await;
    assert_eq!(inbox(&test.store.account(&ann)).await.1.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_mover_that_stalled_cannot_take_the_account_after_its_move_was_abandoned() {
    for lookups in 0.. {
        let test = TestStore::new(2).await;
        let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
        test.deliver(&ann, &message(1)).await;
        let row = relocation(&test, &ann, bob.group).await;
        let mut mover = Box::pin(test.store.relocate(&row));
        let mut ends_before_reading = async |group| {
            test.groups.set_writing(group, true);
            let ended = tokio::time::timeout(Duration::from_millis(25), &mut mover).await;
            test.groups.set_writing(group, false);
            ended.is_ok()
        };
        // It stalls at its first request to the source group after so many directory lookups.
        let mut has_ended = false;
        for group in [ann.group, GroupId::DIRECTORY].repeat(lookups) {
            has_ended = has_ended || ends_before_reading(group).await;
        }
        test.groups.fall_silent(ann.group);
        if has_ended || ends_before_reading(ann.group).await {
            assert!(lookups > 2);
            break;
        }
        test.set_available(ann.group, true);
        test.directory_op(DirectoryOp::StopRelocation { account: ann.id }).await;
        assert!(!test.store.abandon_relocation(&row).await.unwrap());
        assert!(mover.await.is_err(), "after {lookups} lookups");
        test.set_available(bob.group, false);
        assert_eq!(inbox(&test.store.account(&ann)).await.1.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_is_expunged_at_any_point_of_a_move_keeps_its_thread() {
    for lookups in 0.. {
        let test = TestStore::new(2).await;
        let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
        for group in [ann.group, bob.group] {
            let level = state::FEATURE_LEVEL;
            let raised = test
                .store
                .propose_group_op(group, state::GroupOp::FeatureLevel { level });
            raised.await.unwrap();
        }
        for number in 0..2 {
            let text = format!(
                "Message-ID: <{}@x>\r\nIn-Reply-To: <{number}@x>\r\n\r\nbody\r\n",
                number + 1
            );
            test.deliver(&ann, text.as_bytes()).await;
        }
        let mail = test.store.account(&ann);
        let mailbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap().guid;
        let reply = inbox(&mail).await.1.pop().unwrap();
        let threads = mail.joined_threads(vec![reply.email_id]).await.unwrap();
        assert_eq!(threads.len(), 1);

        let row = relocation(&test, &ann, bob.group).await;
        let (mut mover, mut has_ended) = (Box::pin(test.store.relocate(&row)), false);
        for group in [ann.group, GroupId::DIRECTORY].repeat(lookups) {
            test.groups.set_writing(group, true);
            has_ended = has_ended
                || tokio::time::timeout(Duration::from_millis(25), &mut mover)
                    .await
                    .is_ok();
            test.groups.set_writing(group, false);
        }
        // An account that is held takes no changes.
        let guids = [reply.guid];
        let expunged = tokio::time::timeout(Duration::from_secs(1), mail.expunge(mailbox, &guids, false)).await;
        if has_ended || !matches!(expunged, Ok(Ok(_))) {
            assert!(lookups > 1);
            break;
        }
        assert!(mover.await.unwrap());
        let moved = Account {
            group: bob.group,
            ..ann
        };
        let moved = test.store.account(&moved);
        let kept = moved.joined_threads(vec![reply.email_id]).await.unwrap();
        assert_eq!(kept, threads, "after {lookups} lookups");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_message_does_not_keep_its_account_from_moving() {
    let test = TestStore::new(2).await;
    let (ann, bob) = (test.accounts[0].clone(), test.accounts[1].clone());
    for number in 0..3 {
        test.deliver(&ann, &message(number)).await;
    }
    let mail = test.store.account(&ann);
    let (_, before) = inbox(&mail).await;
    test.store.blobs().flush().await.unwrap();
    let name = before[1].blob.to_string();
    let file = test.disk.paths().into_iter().find(|path| path.contains(&name));
    test.disk.remove_at_rest(&file.unwrap());

    let row = relocation(&test, &ann, bob.group).await;
    assert!(test.store.relocate(&row).await.unwrap());
    test.store.clear_relocated(&row).await.unwrap();

    let (_, after) = inbox(&mail).await;
    assert_eq!(after, before);
    let bytes = mail.open(&after[2]).await.unwrap().read_all(0..1000).await.unwrap();
    assert_eq!(bytes, message(2));
}

/// Adds a second node and removes it again.
async fn removed_node(test: &TestStore) -> NodeId {
    let site = SiteId(1);
    let first = DirectoryOp::AddFirstNode {
        site,
        name: "first".to_owned(),
        node_key: [1; 32],
        address: "first:1".to_owned(),
    };
    let token = DirectoryOp::AddJoinToken {
        token_key: [9; 32],
        site,
        name: "second".to_owned(),
        expires: test.clock.now().saturating_add(1_000_000),
    };
    let join = DirectoryOp::JoinNode {
        token_key: [9; 32],
        node_key: [2; 32],
        address: "second:1".to_owned(),
    };

    test.directory_op(first).await;
    test.directory_op(token).await;
    let Outcome::NodeAdded { node } = test.directory_op(join).await else {
        panic!("no node joined");
    };
    test.directory_op(DirectoryOp::RemoveNode { node, forced: true }).await;
    node
}

#[tokio::test(start_paused = true)]
async fn a_message_is_not_moved_as_lost_while_a_replaced_volume_may_return() {
    let test = TestStore::new(2).await;
    let ann = test.accounts[0].clone();
    test.deliver(&ann, &message(0)).await;
    test.store.blobs().flush().await.unwrap();
    let name = inbox(&test.store.account(&ann)).await.1[0].blob.to_string();
    let file = test.disk.paths().into_iter().find(|path| path.contains(&name));
    test.disk.remove_at_rest(&file.unwrap());

    let node = removed_node(&test).await;
    let change = |value| DirectoryChange {
        scope: Scope::Cluster,
        key: RecordKey::new(REPLACED_NODE, &node.to_string()),
        expected: Expected::Any,
        value,
    };
    let directory = test.store.directory();
    directory
        .change_records(vec![change(Some(b"{}".to_vec()))])
        .await
        .unwrap();
    let row = relocation(&test, &ann, test.accounts[1].group).await;
    assert!(test.store.relocate(&row).await.is_err());

    directory.change_records(vec![change(None)]).await.unwrap();
    assert!(test.store.relocate(&row).await.unwrap());
}
