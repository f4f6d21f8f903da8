//! What the writer keeps on the disk, and what readers then need not derive.

use core_types::{Batch, BlobId, Disk, Flags, MailboxGuid};
use platform::DiskCall;
use state::command::FlagChange;
use state::rows::MessageRow;

use super::writer::{NEW_MESSAGES_MIN, SWEEP_INTERVAL};
use super::*;
use crate::order::{SortCriterion, SortKey};
use crate::testing::TestStore;

struct Folder {
    test: TestStore,
    mail: AccountMail,
    guid: MailboxGuid,
    writer: Writer,
}

const DISTINCT: usize = 8;
/// Two full blocks, and a third with one message.
const COUNT: usize = 2048;

impl Folder {
    /// The message at an index has the subject `DISTINCT - index % DISTINCT`.
    async fn new() -> Self {
        let test = TestStore::new(1).await;
        let mail = test.store.account(&test.accounts[0]);
        let guid = mail.mailboxes().await.unwrap()[0].guid;
        let writer = Writer::new(test.store.clone());
        let mut folder = Self {
            test,
            mail,
            guid,
            writer,
        };
        for subject in (1..=DISTINCT).rev() {
            folder.append(&subject.to_string()).await;
        }
        while folder.view().await.messages.len() < COUNT {
            folder.pass().await;
            assert_eq!(folder.files(), Vec::<String>::new());
            folder.copy(COUNT).await;
        }
        folder.pass().await;
        folder
    }

    async fn append(&self, subject: &str) {
        let text = format!("Received: x\r\nFrom: a@x\r\nSubject: {subject}\r\n\r\nbody");
        let message = self.test.ingest(text.as_bytes()).await;
        self.mail
            .append(self.guid, &message, Flags::default(), None)
            .await
            .unwrap();
    }

    async fn copy(&self, count: usize) {
        let view = self.view().await;
        let guids = view.messages.iter().take(count).map(|it| it.entry.guid).collect();
        self.mail.copy(self.guid, self.guid, guids).await.unwrap();
    }

    async fn pass(&mut self) {
        self.writer.wait().await;
        self.writer.pass().await.unwrap();
    }

    async fn view(&self) -> MailboxView {
        let row = self.mail.mailbox(self.guid).await.unwrap().unwrap();
        self.mail.open_view(row).await.unwrap().unwrap()
    }

    fn files(&self) -> Vec<String> {
        let mut paths = self.test.disk.paths();
        paths.retain(|path| path.starts_with("columns/") && path.contains('.'));
        paths
    }

    /// How many messages of the mailbox differ from those in the file of its view. `None` without that file.
    async fn view_lag(&self) -> Option<usize> {
        let view = self.view().await;
        let stored = self.mail.stored_view(&view.mailbox).await?;
        Some(stored.list.diff(&view.messages).count())
    }

    async fn flag(&self, range: std::ops::Range<usize>) {
        let view = self.view().await;
        let guids = Vec::from_iter(range.map(|at| view.messages.get(at).unwrap().entry.guid));
        let flags = Flags::system(Flags::FLAGGED);
        let stored = self.mail.store_flags(self.guid, &guids, FlagChange::Add, &flags);
        stored.await.unwrap();
    }

    /// Makes reading these rows an error.
    fn damage(&self, rows: &[MessageRow]) {
        let mut damage = Batch::default();
        for row in rows {
            let key = [&[0x14][..], &self.guid.0, &row.uid.0.to_be_bytes()].concat();
            damage.put(key, vec![0]);
        }
        self.test.groups.damage(self.mail.group(), &damage).unwrap();
    }

    /// The values in the files of a kind.
    fn value_count(&self, kind: Kind) -> usize {
        let read = |number| Block::read(&self.test.disk, &block::path(self.guid, number, kind), kind);
        (0..4).filter_map(read).map(|block| block.fingerprints().len()).sum()
    }

    async fn sorted(&self) -> Vec<usize> {
        let (view, key) = (self.view().await, SortKey::Subject);
        let (messages, criteria) = (
            Vec::from_iter(view.messages.iter()),
            [SortCriterion { key, reverse: false }],
        );
        self.mail.sort(&view, &messages, &criteria).await.unwrap()
    }

    /// Those that a reader has derived from their structures.
    async fn derived_count(&self) -> usize {
        let view = self.view().await;
        let values = view
            .column("order summary")
            .values(view.messages.iter().map(|it| it.entry));
        values.iter().flatten().count()
    }
}

fn by_subject() -> Vec<usize> {
    let mut order = Vec::from_iter(0..COUNT);
    order.sort_by_key(|at| DISTINCT - at % DISTINCT);
    order
}

#[tokio::test(start_paused = true)]
async fn a_first_sort_derives_only_the_newest_mail() {
    let mut folder = Folder::new().await;
    folder.append("9").await;
    folder.pass().await;
    assert_eq!(folder.sorted().await, [by_subject(), vec![COUNT]].concat());
    assert_eq!(folder.derived_count().await, 1);

    folder.copy(NEW_MESSAGES_MIN - 1).await;
    folder.pass().await;
    assert_eq!(
        block::KINDS.map(|kind| folder.value_count(kind)),
        [COUNT + NEW_MESSAGES_MIN; 3]
    );
}

#[tokio::test(start_paused = true)]
async fn a_value_belongs_to_its_uid_and_blob() {
    let folder = Folder::new().await;
    let view = folder.view().await;
    let mut entry = *view.messages.get(1500).unwrap().entry;
    let stored = folder.mail.stored(&view, Kind::Fields, &mut [entry.uid].into_iter());
    let stored = stored.await;
    assert_eq!(stored.get(&entry), Some(&b"From: a@x\r\nSubject: 4\r\n\r\n"[..]));
    entry.blob = view.messages.get(0).unwrap().entry.blob;
    assert_eq!(stored.get(&entry), None);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_file_is_ignored_and_the_next_start_rewrites_only_that() {
    let mut folder = Folder::new().await;
    let (disk, path) = (folder.test.disk.clone(), block::path(folder.guid, 1, Kind::Summaries));
    disk.flip_bit(&path, 20_000, 1);
    assert_eq!(folder.sorted().await, by_subject());
    assert_eq!(folder.derived_count().await, 1024);

    folder.writer = Writer::new(folder.test.store.clone());
    folder.test.store.inner.columns.note_all(folder.mail.group());
    disk.start_trace();
    folder.pass().await;
    let mut renames = disk.trace();
    renames.retain(|call| matches!(call, DiskCall::Rename(_, to) if to.starts_with("columns")));
    assert!(matches!(&renames[..], [DiskCall::Rename(_, to)] if *to == path));
    assert_eq!(folder.value_count(Kind::Summaries), COUNT);
}

#[tokio::test(start_paused = true)]
async fn the_sweep_removes_expunged_messages_and_mailboxes_that_are_no_longer_large() {
    let mut folder = Folder::new().await;
    let guids = Vec::from_iter(folder.view().await.messages.iter().map(|it| it.entry.guid));
    for (expunged, left, file_count) in [(COUNT - 2..COUNT, COUNT - 2, 6), (0..100, 0, 0)] {
        folder.mail.expunge(folder.guid, &guids[expunged], false).await.unwrap();
        tokio::time::sleep(SWEEP_INTERVAL).await;
        folder.pass().await;
        assert_eq!(block::KINDS.map(|kind| folder.value_count(kind)), [left; 3]);
        assert_eq!(folder.files().len(), file_count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_the_files_that_have_a_message_at_once() {
    let mut folder = Folder::new().await;
    folder.append("secret").await;
    let secret = *folder.view().await.messages.last().unwrap().entry;
    folder.copy(NEW_MESSAGES_MIN).await;
    folder.pass().await;
    folder.mail.expunge(folder.guid, &[secret.guid], false).await.unwrap();
    folder.test.store.purge_columns(&[secret.blob]).await.unwrap();
    assert_eq!(block::KINDS.map(|kind| folder.value_count(kind)), [COUNT - 1; 3]);
    folder.pass().await;
    assert_eq!(
        block::KINDS.map(|kind| folder.value_count(kind)),
        [COUNT + NEW_MESSAGES_MIN; 3]
    );
}

#[tokio::test(start_paused = true)]
async fn a_survivor_keeps_its_files_and_reads_no_mailbox_for_them() {
    let mut folder = Folder::new().await;
    folder.copy(NEW_MESSAGES_MIN).await;
    for (takes_changes, count) in [(Some(true), COUNT), (None, COUNT + NEW_MESSAGES_MIN)] {
        folder.test.groups.set_alone(folder.mail.group(), takes_changes);
        tokio::time::sleep(SWEEP_INTERVAL).await;
        folder.pass().await;
        assert_eq!(block::KINDS.map(|kind| folder.value_count(kind)), [count; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_view_reads_only_the_rows_that_changed_since_its_file() {
    let folder = Folder::new().await;
    let second = folder.view().await.messages.get(1).unwrap().entry.guid;
    folder.mail.expunge(folder.guid, &[second], false).await.unwrap();
    folder.flag(0..1).await;
    folder.append("9").await;
    let rows = folder.mail.messages(folder.guid, Uid(0), usize::MAX).await.unwrap();

    folder.damage(&rows[1..rows.len() - 1]);
    let mut row = folder.mail.mailbox(folder.guid).await.unwrap().unwrap();
    let first = folder.mail.update_view(&mut row, None).await.unwrap();
    assert!(first.list.iter().map(|message| message.row()).eq(rows));

    folder.test.disk.remove(&block::view_path(folder.guid)).unwrap();
    assert!(folder.mail.update_view(&mut row, None).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_view_from_before_an_import_reads_only_the_rows_that_changed_since_the_file() {
    let mut folder = Folder::new().await;
    let before = folder.view().await;
    let guids = Vec::from_iter(before.messages.iter().map(|it| it.entry.guid));
    folder.mail.copy(folder.guid, folder.guid, guids).await.unwrap();
    folder.pass().await;
    let imported = folder.mail.messages(folder.guid, Uid(0), usize::MAX).await.unwrap();
    folder.append("9").await;
    let rows = folder.mail.messages(folder.guid, Uid(0), usize::MAX).await.unwrap();

    folder.damage(&imported);

    let after = folder.mail.refresh_view(&before).await.unwrap().unwrap();
    assert!(after.messages.iter().map(|message| message.row()).eq(rows));
}

#[tokio::test(start_paused = true)]
async fn the_file_of_another_history_gives_way_to_the_rows() {
    let folder = Folder::new().await;
    let mut row = folder.mail.mailbox(folder.guid).await.unwrap().unwrap();
    let mut other = folder.mail.stored_view(&row).await.unwrap();
    let mut first = other.list.get(0).unwrap().row();
    first.flags = Flags::system(Flags::DRAFT);
    other.list = Arc::new(other.list.edited(folder.guid, [(first.uid, Some(first))].into()));
    let path = block::view_path(folder.guid);
    block::replace(&folder.test.disk, &path, |file| other.write(file)).unwrap();
    assert_eq!(folder.view_lag().await, Some(1));
    let served = folder.mail.update_view(&mut row, None).await.unwrap();
    assert_eq!(served.list.diff(&folder.view().await.messages).count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_view_is_rewritten_after_enough_changes_and_after_a_purge_of_its_messages() {
    let mut folder = Folder::new().await;
    folder.append("secret").await;
    let secret = *folder.view().await.messages.last().unwrap().entry;
    for (range, lag) in [(0..100, 101), (100..NEW_MESSAGES_MIN - 1, 0)] {
        folder.flag(range).await;
        folder.pass().await;
        assert_eq!(folder.view_lag().await, Some(lag));
    }
    folder.mail.expunge(folder.guid, &[secret.guid], false).await.unwrap();
    for (blob, lag) in [(BlobId::of(b"other"), Some(1)), (secret.blob, None)] {
        folder.test.store.purge_columns(&[blob]).await.unwrap();
        assert_eq!(folder.view_lag().await, lag);
    }
    folder.pass().await;
    assert_eq!(folder.view_lag().await, Some(0));
}
