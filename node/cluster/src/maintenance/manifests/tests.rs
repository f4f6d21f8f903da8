//! Tests that a manifest matches its group's state before, during and after compaction.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use consensus::{Membership, ProposeError, ReadFn, Unavailable};
use core_types::{AccountId, BlobId, Disk, MailboxGuid, MessageGuid, Uid};
use directory::Account;
use mailstore::testing::TestStore;
use platform::{DiskCall, FaultyDisk, InlinePool};
use state::manifest::Replay;
use state::{Command, Outcome};

use super::*;

/// A group whose manifest is written.
struct Written {
    test: TestStore,
    disk: FaultyDisk,
    manifest: Manifest,
    health: Health,
    groups: Arc<dyn Consensus>,
    writer: Writer,
    account: Account,
}

impl Written {
    async fn new() -> Self {
        let mut test = TestStore::new(0).await;
        let groups: Arc<dyn Consensus> = Arc::clone(test.store.groups());
        let group = GroupId(1);
        let writer = Writer {
            group,
            incarnation: Incarnation(1),
            kind: MachineKind::Mailbox,
            effects: groups.effects(group).unwrap(),
            changed_before: None,
            marked: None,
            has_gap: false,
            has_missed: false,
            checked_bytes: 0,
        };
        let mut account = test.add_account("user1@example.test", None).await;
        while account.group != group {
            account = test
                .add_account(&format!("user{}@example.test", test.accounts.len() + 2), None)
                .await;
            test.accounts.push(account.clone());
        }
        let disk = FaultyDisk::new();
        Self {
            manifest: open(&disk).await,
            disk,
            health: Health::default(),
            groups,
            writer,
            account,
            test,
        }
    }

    async fn deliver_and_expunge(&mut self, count: u32, kept: usize) {
        for number in 0..count {
            let text = format!("Subject: {number}\r\n\r\n");
            self.test.deliver(&self.account, text.as_bytes()).await;
            self.with(|writer, context| writer.drain(context));
            let rows = self.messages().await;
            if rows.len() > kept {
                let mail = self.test.store.account(&self.account);
                let first = rows.iter().min_by_key(|(_, uid, ..)| *uid).unwrap();
                mail.expunge(first.0, &[first.2], false).await.unwrap();
                self.with(|writer, context| writer.drain(context));
            }
        }
    }

    fn with<T>(&mut self, act: impl FnOnce(&mut Writer, &Context<'_>) -> T) -> T {
        let context = Context {
            manifest: &self.manifest,
            groups: &self.groups,
            health: &self.health,
            applied: &|_| Some(7),
        };
        act(&mut self.writer, &context)
    }

    async fn compact(&mut self, bytes_min: u64) -> Result<bool, String> {
        let context = Context {
            manifest: &self.manifest,
            groups: &self.groups,
            health: &self.health,
            applied: &|_| Some(7),
        };
        self.writer
            .compact(&context, bytes_min)
            .await
            .map_err(|error| error.to_string())
    }

    /// What the state says.
    async fn messages(&self) -> BTreeSet<(MailboxGuid, Uid, MessageGuid, BlobId)> {
        let mail = self.test.store.account(&self.account);
        let mut messages = BTreeSet::new();
        for mailbox in mail.mailboxes().await.unwrap() {
            for row in mail.messages(mailbox.guid, Uid(1), usize::MAX).await.unwrap() {
                messages.insert((mailbox.guid, row.uid, row.guid, row.blob));
            }
        }
        messages
    }
}

async fn open(disk: &FaultyDisk) -> Manifest {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Manifest::open(disk, Arc::new(InlinePool)).await.unwrap()
}

/// What a recovery from the manifest alone would find.
async fn replayed(manifest: &Manifest, account: AccountId) -> BTreeSet<(MailboxGuid, Uid, MessageGuid, BlobId)> {
    let mut replay = Replay::default();
    let mut lines = manifest.lines(GroupId(1)).await.unwrap();
    loop {
        let page = lines.next_page().await.unwrap();
        if page.is_empty() {
            break;
        }
        for line in page {
            let ManifestLine::Good(line) = line else {
                panic!("damaged: {line:?}")
            };
            replay.take(manifest::parse(&line).unwrap());
        }
    }
    let mine = replay.messages().filter(|(owner, ..)| *owner == account);
    mine.map(|(_, guid, kept)| (kept.mailbox, kept.uid, guid, kept.blob))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_mostly_obsolete_manifest_is_compacted_without_loss() {
    let mut written = Written::new().await;
    written.deliver_and_expunge(120, 5).await;
    written.manifest.sync().await.unwrap();
    let before = written.manifest.size_bytes(GroupId(1)).await.unwrap();
    assert_eq!(written.compact(before + 1).await, Ok(false), "too small to be worth it");
    written.disk.start_trace();
    assert_eq!(written.compact(before).await, Ok(true));
    let trace = written.disk.trace();
    let at = |is_it: &dyn Fn(&DiskCall) -> bool| trace.iter().rposition(is_it).unwrap();
    let wrote = at(&|call| matches!(call, DiskCall::Write(path, ..) if path == "manifest/1.tsv"));
    let synced = at(&|call| *call == DiskCall::Sync("manifest/1.tsv".to_owned()));
    let removed = trace
        .iter()
        .position(|call| matches!(call, DiskCall::Remove(_)))
        .unwrap();
    assert!(wrote < synced && synced < removed, "{trace:?}");
    let after = written.manifest.size_bytes(GroupId(1)).await.unwrap();
    assert!(after * 5 < before, "{before} octets became {after}");
    written.deliver_and_expunge(2, 9).await;
    written.manifest.sync().await.unwrap();
    let expected = written.messages().await;
    assert_eq!(expected.len(), 7);
    // After a power loss the next start finds it whole.
    written.disk.crash_strictly();
    let manifest = open(&written.disk).await;
    assert_eq!(replayed(&manifest, written.account.id).await, expected);
    let marked = last_mark(&manifest, GroupId(1), Incarnation(1)).await.unwrap();
    assert_eq!(marked, Some(7));
}

#[tokio::test(start_paused = true)]
async fn a_mostly_live_manifest_is_not_compacted_or_measured_again_soon() {
    let mut written = Written::new().await;
    written.deliver_and_expunge(40, 30).await;
    written.manifest.sync().await.unwrap();
    let bytes = written.manifest.size_bytes(GroupId(1)).await.unwrap();
    assert_eq!(written.compact(1).await, Ok(false));
    assert_eq!(
        (
            written.writer.checked_bytes,
            written.manifest.size_bytes(GroupId(1)).await.unwrap()
        ),
        (bytes, bytes)
    );
    written.deliver_and_expunge(120, 3).await;
    written.manifest.sync().await.unwrap();
    assert_eq!(written.compact(1).await, Ok(true));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_during_compaction_loses_nothing() {
    let mut written = Written::new().await;
    written.deliver_and_expunge(120, 5).await;
    written.manifest.sync().await.unwrap();
    let bytes = written.manifest.size_bytes(GroupId(1)).await.unwrap();
    // There seems to be room, but there is none.
    written.disk.set_capacity(Some(bytes + PROPOSE_RESERVE_BYTES));
    assert_eq!(written.compact(1).await, Ok(false), "not without room for both");
    written.writer.checked_bytes = 0;
    written.disk.set_capacity(None);
    written.disk.fail_syncs(1);
    assert!(written.compact(1).await.is_err());
    written.disk.crash_strictly();
    let manifest = open(&written.disk).await;
    assert_eq!(replayed(&manifest, written.account.id).await, written.messages().await);
}

/// Groups of which nothing can be read any more after some pages.
struct Stuck {
    groups: Arc<dyn Consensus>,
    pages: AtomicUsize,
}

#[async_trait]
impl Consensus for Stuck {
    fn groups(&self) -> Vec<GroupId> {
        self.groups.groups()
    }

    async fn propose(&self, group: GroupId, command: Command, timeout: Duration) -> Result<Outcome, ProposeError> {
        self.groups.propose(group, command, timeout).await
    }

    async fn read_barrier(&self, group: GroupId, timeout: Duration) -> Result<(), Unavailable> {
        self.groups.read_barrier(group, timeout).await
    }

    async fn read(&self, group: GroupId, read: &mut ReadFn<'_>) -> Result<(), Unavailable> {
        if self.pages.fetch_sub(1, Ordering::Relaxed) == 0 {
            std::future::pending::<()>().await;
        }
        self.groups.read(group, read).await
    }

    fn effects(&self, group: GroupId) -> Result<Receiver<Arc<[Effect]>>, Unavailable> {
        self.groups.effects(group)
    }

    fn membership(&self, group: GroupId) -> Result<Membership, Unavailable> {
        self.groups.membership(group)
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_in_the_middle_of_a_resync_leaves_no_mark_behind_it() {
    for is_compaction in [false, true] {
        let mut written = Written::new().await;
        written.deliver_and_expunge(120, 5).await;
        written.manifest.sync().await.unwrap();
        written.writer.has_gap = !is_compaction;
        // A compaction counts the messages and reads everything once before it writes.
        let stuck: Arc<dyn Consensus> = Arc::new(Stuck {
            groups: Arc::clone(&written.groups),
            pages: AtomicUsize::new(2 * usize::from(is_compaction)),
        });
        let context = Context {
            manifest: &written.manifest,
            groups: &stuck,
            health: &written.health,
            applied: &|_| Some(7),
        };
        let writer = &mut written.writer;
        let writing = async {
            if is_compaction {
                writer.compact(&context, 1).await.map(drop)
            } else {
                let worker = worker::Workers::default().register("manifest");
                writer.close_gap(&context, &worker.start()).await;
                Ok(())
            }
        };
        let stopped = tokio::time::timeout(Duration::from_secs(60), writing).await;
        assert!(stopped.is_err(), "it is in the middle: {stopped:?}");
        // What `finish` does.
        written.with(|writer, context| writer.mark(context));
        written.manifest.sync().await.unwrap();
        let lines = written.manifest.last_lines(GroupId(1)).await.unwrap();
        assert_eq!(lines.last(), Some(&ManifestLine::Good(manifest::resync())));
        let marked = last_mark(&written.manifest, GroupId(1), Incarnation(1)).await;
        assert_eq!(marked.unwrap(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_whose_replica_is_gone_marks_nothing() {
    let mut written = Written::new().await;
    written.with(|writer, context| writer.mark(context));
    assert_eq!(written.writer.marked, Some(7));
    // A new replica of the group has applied index 9, but this writer has received none of its effects.
    written.writer.effects = tokio::sync::broadcast::channel(1).1;
    let context = Context {
        manifest: &written.manifest,
        groups: &written.groups,
        health: &written.health,
        applied: &|_| Some(9),
    };
    written.writer.mark(&context);
    assert_eq!(written.writer.marked, Some(7));
}

#[tokio::test(start_paused = true)]
async fn a_mark_after_an_unfinished_resync_is_ignored() {
    let (resync, end) = (manifest::resync(), manifest::resync_end());
    let mark = |index| manifest::applied(Incarnation(1), index);
    let older = manifest::applied(Incarnation(0), 99);
    let cases = [
        (vec![], None),
        (vec![mark(5), mark(7)], Some(7)),
        (vec![mark(5), older.clone()], Some(5)),
        (vec![mark(5), resync.clone()], None),
        (vec![mark(5), resync.clone(), mark(7)], None),
        (vec![mark(5), resync.clone(), end.clone()], None),
        (vec![resync.clone(), end.clone(), mark(7)], Some(7)),
        (vec![resync.clone(), resync.clone(), end.clone(), mark(7)], Some(7)),
        (
            vec![resync.clone(), mark(5), resync.clone(), end.clone(), mark(7)],
            Some(7),
        ),
        (vec![resync.clone(), end.clone(), mark(5), resync, mark(7)], None),
        // The beginning stands in another file.
        (vec![end, mark(7)], Some(7)),
    ];
    for (lines, expected) in cases {
        let manifest = open(&FaultyDisk::new()).await;
        for line in &lines {
            manifest.append(GroupId(1), line).unwrap();
        }
        manifest.sync().await.unwrap();
        let marked = last_mark(&manifest, GroupId(1), Incarnation(1)).await.unwrap();
        assert_eq!(marked, expected, "{lines:?}");
    }
}
