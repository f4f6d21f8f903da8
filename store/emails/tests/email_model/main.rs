//! The index and the changes against a model. `EMAIL_SEEDS=1000` runs more histories.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod order;
mod partition;
mod remote;
mod short_state;
mod world;

use std::collections::BTreeSet;
use std::sync::Arc;

use core_types::{EmailId, Flags, MailboxGuid, MailboxName, ModSeq, Uid, UidValidity, UnixMillis};
use emails::Emails;
use mailstore::Rights;
use mailstore::acl::Grantee;
use mailstore::columns::Writer;
use mailstore::load::SourceMessage;
use platform::InlinePool;
use state::command::FlagChange;
use state::load::Numbers;
use state::retention::{Location, Retention};
use state::{DirectoryOp, MailboxOp};

use crate::world::World;

#[tokio::test]
async fn ordinary_use_always_gets_real_changes() {
    for seed in seeds() {
        let tally = World::new(seed).await.run(20).await;
        assert!(tally.refused == 0 && tally.answered >= 380, "seed {seed}: {tally:?}");
    }
}

#[tokio::test]
async fn the_deleted_flag_hides_a_message_until_it_is_cleared() {
    for seed in seeds() {
        let mut world = World::new(seed).await;
        world.undeletes = true;
        let tally = world.run(25).await;
        assert!(tally.answered >= 100, "seed {seed}: {tally:?}");
    }
}

#[tokio::test]
async fn a_later_expunge_of_deleted_messages_gets_real_changes() {
    let mut world = World::new(0).await;
    let mailbox = world.any_mailbox();
    let guids: Vec<_> = world.messages(mailbox).await.iter().map(|row| row.guid).collect();
    for (guid, flag) in [(guids[0], Flags::DELETED), (guids[1], Flags::SEEN)] {
        world.check().await;
        world
            .owner
            .store_flags(mailbox, &[guid], FlagChange::Add, &Flags::system(flag))
            .await
            .unwrap();
    }
    world.owner.expunge(mailbox, &guids, true).await.unwrap();
    assert_eq!(world.check().await.refused, 0);
}

#[tokio::test]
async fn another_user_sees_only_what_the_rights_show() {
    for seed in seeds() {
        let mut world = World::new(seed).await;
        let user = world.test.accounts[1].clone();
        world.reader = world.test.store.account_for(world.owner.account(), &user);
        for _ in 0..6 {
            let rights = [Rights::READ, Rights::READ, Rights::LOOKUP][world.below(3)];
            world
                .owner
                .share(&Grantee::User(user.clone()), Some(world.any_mailbox()), rights)
                .await
                .unwrap();
            world.check().await;
            world.check_new_clients().await;
        }
    }
}

#[tokio::test]
async fn lost_history_never_gives_wrong_changes() {
    for seed in seeds() {
        let mut world = World::new(seed).await;
        world.run(6).await;
        let (account, mailbox) = (world.owner.account().id, world.mailboxes[0]);
        let guids: Vec<_> = world.messages(mailbox).await.iter().map(|row| row.guid).collect();
        world.owner.expunge(mailbox, &guids, false).await.unwrap();
        world.run(2).await;
        let messages = guids.into_iter().map(Location::Expunged).collect();
        match seed % 4 {
            0 => drop(
                world
                    .propose(MailboxOp::Retention(Retention::Drop { account, messages }))
                    .await,
            ),
            1 => drop(
                world
                    .propose(MailboxOp::Retention(Retention::Restore {
                        account,
                        mailbox,
                        messages,
                        seed: [1; 16],
                    }))
                    .await,
            ),
            2 => {
                let row = world.owner.mailbox(world.mailboxes.remove(0)).await.unwrap().unwrap();
                world.owner.delete(&row).await.unwrap();
            }
            _ => {
                for _ in 0..37 {
                    world.test.clock.advance(24 * 3_600_000);
                    world.propose(MailboxOp::Prune { limit: 1000 }).await;
                }
            }
        }
        world.run(2).await;
        world.check_new_clients().await;
    }
}

#[tokio::test(start_paused = true)]
async fn states_stay_good_when_the_account_moves() {
    let mut world = World::new(1).await;
    world.run(15).await;
    let (account, to, store) = (
        world.owner.account().id,
        world.test.accounts[1].group,
        &world.test.store,
    );
    world
        .test
        .directory_op(DirectoryOp::RelocateAccount { account, to, number: 7 })
        .await;
    let row = store
        .directory()
        .query(|reader| reader.relocation(account))
        .await
        .unwrap()
        .unwrap();
    assert!(store.relocate(&row).await.unwrap());
    store.clear_relocated(&row).await.unwrap();
    assert_eq!(world.run(3).await.refused, 0);
}

#[tokio::test]
async fn a_restore_from_backup_never_gives_wrong_changes() {
    let mut world = World::new(2).await;
    let (empty, name, guid) = (
        world.rows().await,
        MailboxName::parse("Restored").unwrap(),
        MailboxGuid([7; 16]),
    );
    let backup: Vec<_> = (1..=3).map(|number| source(&world, number)).collect();
    world.mailboxes.push(guid);
    // The same backup twice, an hour apart.
    for hours in 0..2 {
        world.switch(&empty, false).await;
        let numbers = Numbers {
            uid_validity: UidValidity(9),
            uid_next: Uid(4),
            highest_modseq: ModSeq(hours << 32),
        };
        world
            .owner
            .begin_load(&name, Some(guid), None, Some(numbers))
            .await
            .unwrap();
        for message in backup.chunks(1) {
            world
                .owner
                .load_messages(guid, numbers.uid_validity, message)
                .await
                .unwrap();
            world.check().await;
        }
        world.owner.finish_load(guid, numbers).await.unwrap();
        let seen = [backup[hours as usize].guid];
        world
            .owner
            .store_flags(guid, &seen, FlagChange::Add, &Flags::system(Flags::SEEN))
            .await
            .unwrap();
        assert!(world.check().await.refused > 0);
    }
}

#[tokio::test]
async fn different_messages_with_one_id_are_shown_one_after_the_other() {
    let world = World::new(0).await;
    let (mailbox, email_id) = (world.any_mailbox(), EmailId([1; 16]));
    load(
        &world,
        mailbox,
        &[1, 2].map(|number| SourceMessage {
            email_id,
            ..source(&world, number)
        }),
    )
    .await;
    let before = world.snapshot().await;
    let first = before.email(email_id).unwrap();
    assert_eq!(first.copies.len(), 1);
    world.owner.expunge(mailbox, &[first.row.guid], false).await.unwrap();
    let after = world.snapshot().await;
    assert_ne!(after.email(email_id).unwrap().row.blob, first.row.blob);
    assert!(after.email_changes(&before.state(), 10).await.is_err());
}

#[tokio::test]
async fn a_large_mailbox_gives_its_first_page_before_all_threads_are_known() {
    let mut world = World::new(0).await;
    let mailbox = world.any_mailbox();
    load(
        &world,
        mailbox,
        &(1..700).map(|number| source(&world, number)).collect::<Vec<_>>(),
    )
    .await;
    let snapshot = world.snapshot().await;
    let ids: Vec<_> = snapshot.newest(mailbox).collect();
    let page = snapshot.collapse(&ids, 50).await.unwrap();
    let cached = world.test.store.cache_bytes();
    assert!(snapshot.threads().await.unwrap().newest(mailbox).take(50).eq(page));
    assert!(world.test.store.cache_bytes() > 3 * cached);

    // Whole chunks of the index go, and the earlier snapshot keeps them.
    let guids: Vec<_> = world.messages(mailbox).await.iter().map(|row| row.guid).collect();
    world.owner.expunge(mailbox, &guids[100..500], false).await.unwrap();
    world.run(2).await;
    assert!(snapshot.newest(mailbox).eq(ids));
}

#[tokio::test]
async fn the_first_page_after_an_import_does_not_wait_for_its_threads() {
    // The import is seen at once, or in steps of which each is small.
    for step in [1200, 300] {
        let mut world = World::new(0).await;
        let mailbox = world.any_mailbox();
        world.snapshot().await.threads().await.unwrap();
        world.append(mailbox).await;
        assert!(world.snapshot().await.has_threads());

        let sources = Vec::from_iter((1000..2200).map(|number| source(&world, number)));
        for some in sources.chunks(step) {
            load(&world, mailbox, some).await;
            world.snapshot().await;
        }

        let snapshot = world.snapshot().await;
        assert!(!snapshot.has_threads());
        let page = snapshot.newest_of_threads(mailbox, 50).await.unwrap();
        assert!(snapshot.threads().await.unwrap().newest(mailbox).take(50).eq(page));

        // The page has started a task that derives the threads too. This call waits until that has had its turn.
        snapshot.threads().await.unwrap();
        assert!(snapshot.has_threads());
        world.run(1).await;
    }
}

#[tokio::test]
async fn a_cold_node_takes_the_threads_of_a_large_mailbox_from_its_column_files() {
    let mut world = World::new(0).await;
    let mailbox = world.any_mailbox();
    let sources = Vec::from_iter((1..2100).map(|number| source(&world, number)));
    load(&world, mailbox, &sources).await;
    Writer::new(world.test.store.clone()).pass().await.unwrap();
    world.append(mailbox).await;
    let snapshot = world.snapshot().await;
    snapshot.threads().await.unwrap();
    let view = snapshot.view(mailbox).unwrap();
    let derived = view.column("thread id").values(view.messages.iter().map(|it| it.entry));
    assert_eq!(derived.iter().flatten().count(), 1);
    world.check().await;
}

#[tokio::test]
async fn a_first_index_has_the_order_of_a_full_sort_whatever_the_dates_and_ids() {
    for seed in seeds().take(4) {
        let mut world = World::new(seed).await;
        for mailbox in world.mailboxes.clone() {
            let mut sources = Vec::from_iter((1000..1190).map(|number| source(&world, number)));
            for source in &mut sources {
                // Equal dates and ids with a common start, and ones that differ only below the bits that are sorted.
                let era = [1_700_000_000_000, 0, 4_000_000_000_000][world.below(1 + seed as usize % 3)];
                source.internal_date = UnixMillis(era + world.below(300) as u64);
                source.email_id.0[..[0, 5, 8, 10][world.below(4)]].fill(7);
                source.flags = Flags::system([0, Flags::SEEN, Flags::SEEN, Flags::DELETED][world.below(4)]);
            }
            load(&world, mailbox, &sources).await;
            let copied = Vec::from_iter((0..40).map(|_| sources[world.below(sources.len())].guid));
            let copied = Vec::from_iter(BTreeSet::from_iter(copied));
            world.owner.copy(mailbox, world.any_mailbox(), copied).await.unwrap();
        }
        for (mailbox, limit) in world.mailboxes.iter().zip([1, 60, 150].repeat(3)) {
            let cold = Emails::new(Arc::new(InlinePool)).snapshot(&world.reader).await.unwrap();
            let page = cold.newest_of_threads(*mailbox, limit).await.unwrap();
            assert!(cold.threads().await.unwrap().newest(*mailbox).take(limit).eq(page));
        }
        // The threads are first asked of an index that was derived from another. Then unread chunks are edited.
        world.snapshot().await;
        world.append(world.any_mailbox()).await;
        world.snapshot().await.threads().await.unwrap();
        world.run(3).await;
    }
}

#[tokio::test]
async fn the_cache_evicts_accounts_and_works_above_its_budget() {
    let mut world = World::new(0).await;
    for (budget, account_count) in [(1000, 2), (1, 1)] {
        world.emails = Emails::with_budget(Arc::new(InlinePool), budget);
        for _ in 0..2 {
            assert_eq!(world.run(2).await.refused, 0);
            world
                .emails
                .snapshot(&world.test.store.account(&world.test.accounts[1]))
                .await
                .unwrap();
            assert_eq!(world.emails.account_count(), account_count);
        }
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("EMAIL_SEEDS").map_or(8, |count| count.parse().unwrap())
}

fn source(world: &World, number: u32) -> SourceMessage {
    let guid = world.test.store.new_message_guid();
    SourceMessage {
        uid: Some(Uid(number)),
        guid,
        email_id: EmailId(guid.0),
        internal_date: UnixMillis(number.into()),
        save_date: None,
        flags: Flags::default(),
        uidl: None,
        delivered_to: None,
        thread: mailstore::load::SourceThread::New,
        bytes: format!("References: <{}@example.org>\r\n\r\n{number}", number / 2).into(),
    }
}

async fn load(world: &World, mailbox: MailboxGuid, messages: &[SourceMessage]) {
    let row = world.owner.mailbox(mailbox).await.unwrap().unwrap();
    world
        .owner
        .load_messages(mailbox, row.uid_validity, messages)
        .await
        .unwrap();
}
