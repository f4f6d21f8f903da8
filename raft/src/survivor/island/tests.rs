//! Tests of a single island, without a cluster.

use core_types::{EmailId, Flags, GroupId, Incarnation, KvEngine as _, MessageGuid, NodeId, OpId, Slot, UnixMillis};
use platform::{CallClass, Effect as Fault, FaultRule, FaultyDisk, InlinePool};
use state::command::{Delivery, DeliveryTarget, FlagChange, NewMessage, Receipts};
use state::mailbox::Reader;
use state::{MachineKind, MemoryEngine, apply};

use super::*;
use crate::tests::queues::queued;

const ANN: AccountId = AccountId([1; 16]);
const INBOX: MailboxGuid = MailboxGuid([2; 16]);

fn command(seq: u64, op: MailboxOp) -> Command {
    let node = NodeId(3);
    Command {
        op_id: OpId { node, boot: 1, seq },
        settled_below: 0,
        time: UnixMillis(1_700_000_000_000 + seq),
        op: Op::Mailbox(op),
    }
}

fn scratch() -> Arc<Scratch> {
    Scratch::new(Arc::new(MemoryEngine::default()), Failed::default(), 0)
}

fn delivery(number: u8) -> MailboxOp {
    let target = DeliveryTarget {
        account: ANN,
        guid: MessageGuid([number; 16]),
        mailbox: None,
        flags: Flags::default(),
    };
    MailboxOp::Deliver(Delivery {
        message: NewMessage {
            blob: core_types::BlobId([number; 32]),
            size: 10,
            email_id: EmailId([number; 16]),
            internal_date: UnixMillis(1),
            structure: Vec::new(),
        },
        receipts: Receipts {
            incarnation: Incarnation(1),
            membership_index: 0,
            nodes: vec![NodeId(3)],
            skipped: Vec::new(),
        },
        targets: vec![target],
        enforce_quota: false,
    })
}

/// A new island of a group with one account.
async fn island(disk: &FaultyDisk) -> Arc<Island> {
    island_of(disk, ISLAND_BYTES_MAX).await
}

async fn island_of(disk: &FaultyDisk, bytes_max: u64) -> Arc<Island> {
    let trunk = MemoryEngine::default();
    let create = MailboxOp::CreateAccount {
        account: ANN,
        inbox: INBOX,
        mailboxes: vec![],
        quota_bytes: None,
    };
    let applied = apply(&trunk, MachineKind::Mailbox, &command(1, create)).unwrap();
    trunk.write(&applied.batch).unwrap();
    let rows = GroupRows::open(Arc::new(MemoryEngine::default()), GroupId(7), Incarnation(1)).unwrap();
    rows.collect(&InlinePool).await.unwrap();
    let install = rows.install().unwrap();
    install.add(&trunk.entries().into_iter().collect::<Vec<_>>()).unwrap();
    install.finish(&[]).await.unwrap();
    let header = Header {
        group: GroupId(7),
        incarnation: Incarnation(1),
        island: IslandId {
            replica: NodeId(3),
            fork: 1,
            number: 1,
        },
        slot: Slot(3),
    };
    let made = std::sync::atomic::AtomicU64::new(1000);
    let own: OwnOpFactory =
        Arc::new(move |op| Some(command(made.fetch_add(1, std::sync::atomic::Ordering::Relaxed), op)));
    let context = (own, Failed::default(), scratch());
    let fork = (rows.pin(), UnixMillis(1));
    let begun = Island::begin(disk, Arc::new(InlinePool), header, fork, &[], context).unwrap();
    Arc::new(Island { bytes_max, ..begun })
}

async fn count_messages(island: &Island) -> Result<usize, IslandError> {
    let mut count = 0;
    island
        .read(&mut |view| {
            count = Reader::new(view)
                .messages(INBOX, core_types::Uid(0), 999)
                .unwrap()
                .len()
        })
        .await?;
    Ok(count)
}

#[tokio::test]
async fn a_read_is_not_counted_as_a_change() {
    let disk = FaultyDisk::new();
    let island = island(&disk).await;
    count_messages(&island).await.unwrap();
    assert_eq!((island.ops(), island.writes().all), (1, 0));
    island.apply(&command(2, delivery(1)), true).await.unwrap();
    assert_eq!(island.writes().all, 1);
}

#[tokio::test]
async fn a_sealed_island_refuses_an_unrecorded_read_of_a_changed_mailbox() {
    for (is_changed, was_shown) in [(false, false), (true, false), (true, true)] {
        let disk = FaultyDisk::new();
        let island = island(&disk).await;
        if is_changed {
            island.apply(&command(2, delivery(1)), true).await.unwrap();
        }
        if was_shown {
            assert_eq!(count_messages(&island).await.unwrap(), 1);
        }
        island.seal(true);
        match count_messages(&island).await {
            Ok(count) => assert_eq!((count, was_shown), (usize::from(is_changed), is_changed)),
            Err(error) => assert!(is_changed && !was_shown, "{error}"),
        }
    }
}

#[tokio::test]
async fn a_full_island_serves_reads_and_repeated_changes_of_one_message_do_not_fill_it() {
    let disk = FaultyDisk::new();
    let island = island_of(&disk, 64 * 1024).await;
    island.apply(&command(2, delivery(1)), true).await.unwrap();
    let flag = |seq: u64| MailboxOp::StoreFlags {
        account: ANN,
        mailbox: INBOX,
        messages: vec![MessageGuid([1; 16])],
        change: if seq.is_multiple_of(2) {
            FlagChange::Add
        } else {
            FlagChange::Remove
        },
        flags: Flags::system(Flags::SEEN),
        unchanged_since: None,
    };
    for seq in 3..500 {
        island.apply(&command(seq, flag(seq)), true).await.unwrap();
    }
    let mut taken = 1;
    let full = loop {
        match island
            .apply(&command(500 + taken, delivery(u8::try_from(1 + taken).unwrap())), true)
            .await
        {
            Ok(_) => taken += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(full, IslandError::Full) && taken > 2, "{taken}: {full}");
    assert_eq!(count_messages(&island).await.unwrap() as u64, taken);
}

#[tokio::test]
async fn a_flush_fails_while_the_journal_is_not_durable() {
    let disk = FaultyDisk::new();
    let island = island(&disk).await;
    for (effect, class, stops) in [
        (Fault::Full, CallClass::Write, false),
        (Fault::Eio, CallClass::Sync, true),
    ] {
        disk.add_rule(FaultRule {
            path_prefix: "islands".to_owned(),
            classes: vec![class],
            times: Some(2),
            ..FaultRule::always(effect)
        });
        let number = 2 + u8::from(stops);
        let done = island.apply(&command(number.into(), delivery(number)), true).await;
        assert!(matches!(done, Err(IslandError::NotDurable(_))), "{done:?}");
        assert!(island.flush().await.is_err());
        // A full disk is retried successfully. After a failed sync, only a restart helps.
        assert_eq!(island.flush().await.is_err(), stops);
        assert_eq!(island.node.watch().borrow().is_some(), stops);
    }
}

#[tokio::test]
async fn accounts_and_queue_have_separate_revisions() {
    let disk = FaultyDisk::new();
    let island = island(&disk).await;
    let revisions = async |island: &Island| {
        let queue = island
            .queue_part(&Changes::default(), None)
            .await
            .unwrap()
            .unwrap()
            .revision;
        (island.revisions().accounts, queue)
    };
    island.apply(&command(2, delivery(1)), true).await.unwrap();
    assert_eq!(revisions(&island).await, (1, 0));
    let enqueue = MailboxOp::EnqueueAll(vec![queued(1, Receipts::default())]);
    island.apply(&command(3, enqueue), true).await.unwrap();
    assert_eq!(revisions(&island).await, (1, 2));
    island.share_queue().await.unwrap();
    island.apply(&command(2, delivery(1)), true).await.unwrap();
    assert_eq!((island.ops(), revisions(&island).await), (4, (1, 2)));
    island.apply(&command(4, delivery(2)), true).await.unwrap();
    assert_eq!(revisions(&island).await, (5, 2));
    disk.crash_strictly();
    let context = (Arc::clone(&island.own), Failed::default(), scratch());
    let found = Island::resume(&disk, Arc::new(InlinePool), island.path(), None, context);
    assert_eq!(revisions(&found.unwrap().unwrap()).await, (5, 2));
}

#[tokio::test]
async fn what_the_others_are_about_to_get_is_not_the_islands_alone_after_a_restart() {
    let disk = FaultyDisk::new();
    let island = island(&disk).await;
    let entries = [1, 2].map(|number| queued(number, Receipts::default()));
    for (seq, entry) in (2..).zip(&entries) {
        let enqueue = MailboxOp::EnqueueAll(vec![entry.clone()]);
        island.apply(&command(seq, enqueue), seq == 2).await.unwrap();
    }
    let are_sole = async |island: &Island| {
        let mut are_sole = [false; 2];
        let read =
            &mut |view: &dyn KvRead| are_sole = [0, 1].map(|at| Reader::new(view).is_sole(entries[at].id).unwrap());
        island.read(read).await.unwrap();
        are_sole
    };
    assert_eq!(are_sole(&island).await, [true, false]);
    let ops = island.ops();
    island.seal(true);
    island.share_queue().await.unwrap();
    island.share_queue().await.unwrap();
    assert_eq!(island.ops(), ops + 1, "once");
    assert_eq!(are_sole(&island).await, [false, false]);
    disk.crash_strictly();
    let context = (Arc::clone(&island.own), Failed::default(), scratch());
    let found = Island::resume(&disk, Arc::new(InlinePool), island.path(), None, context);
    assert_eq!(are_sole(&found.unwrap().unwrap()).await, [false, false]);
}

#[tokio::test(start_paused = true)]
async fn reads_wait_for_the_whole_merge_only_for_submitted_accounts() {
    let (short, other) = (Duration::from_secs(5), AccountId([9; 16]));
    let island = island(&FaultyDisk::new()).await;
    let held = || {
        (
            island.read_delay(ANN, short),
            island.read_delay(other, short),
            island.may_be_partly_merged(),
        )
    };
    assert_eq!(held(), (Duration::ZERO, Duration::ZERO, false), "it is alone");
    island.set_has_quorum(true);
    island.mark_submitted(ANN);
    assert_eq!(held(), (Duration::MAX, short, true));
    // The quorum is lost in the middle of the merge.
    island.set_has_quorum(false);
    assert_eq!(held(), (Duration::MAX, Duration::ZERO, true));
    tokio::time::advance(short).await;
    // It returns, which starts another merge.
    island.set_has_quorum(true);
    assert_eq!(held(), (Duration::MAX, short, true));
    tokio::time::advance(short).await;
    island.set_has_quorum(true);
    assert_eq!(held(), (Duration::MAX, Duration::ZERO, true), "it takes long");
    island.reopen().await;
    assert_eq!(held(), (Duration::ZERO, Duration::ZERO, false));
}
