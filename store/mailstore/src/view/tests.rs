//! Views against fresh reads, also when the history changes under them.

use consensus::Consensus;
use core_types::{Batch, Flags, Keyword, KvRead, MailboxName, MessageGuid};
use platform::SeededEntropy;
use state::command::FlagChange;
use state::rows::MessageRow;

use super::list::tests::below;
use super::*;
use crate::testing::TestStore;

struct Inbox {
    test: TestStore,
    mail: AccountMail,
    guid: MailboxGuid,
}

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

impl Inbox {
    async fn with(count: usize) -> Self {
        let test = TestStore::new(1).await;
        let mail = test.store.account(&test.accounts[0]);
        let guid = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap().guid;
        let inbox = Self { test, mail, guid };
        for _ in 0..count {
            inbox.deliver().await;
        }
        inbox
    }

    async fn deliver(&self) {
        self.test.deliver(self.mail.account(), b"Subject: x\r\n\r\nx\r\n").await;
    }

    async fn row(&self) -> MailboxRow {
        self.mail.mailbox(self.guid).await.unwrap().unwrap()
    }

    async fn rows(&self) -> Vec<MessageRow> {
        self.mail.messages(self.guid, Uid(0), usize::MAX).await.unwrap()
    }

    async fn guids(&self, skip: usize, count: usize) -> Vec<MessageGuid> {
        let rows = self.rows().await;
        rows.iter().skip(skip).take(count).map(|row| row.guid).collect()
    }

    async fn set_keyword(&self, guids: &[MessageGuid], keyword: &str) {
        let mut flags = Flags::default();
        flags.keywords.extend(Keyword::parse(keyword));
        let stored = self.mail.store_flags(self.guid, guids, FlagChange::Replace, &flags);
        stored.await.unwrap();
    }

    /// A view, which must equal a fresh read.
    async fn view(&self) -> MailboxView {
        let view = self.mail.open_view(self.row().await).await.unwrap().unwrap();
        self.check(&view).await;
        view
    }

    async fn check(&self, view: &MailboxView) {
        let rows: Vec<_> = view.messages.iter().map(|message| message.row()).collect();
        assert_eq!(rows, self.rows().await);
        assert_eq!(view.mailbox, self.row().await);
    }

    /// All rows of the group.
    async fn state(&self) -> Rows {
        let mut rows = Rows::new();
        let read = &mut |view: &dyn KvRead| {
            let visit = &mut |key: &[u8], value: &[u8]| {
                rows.push((key.to_vec(), value.to_vec()));
                true
            };
            view.scan(&[], &[0xff], visit).unwrap();
        };
        self.test.groups.read(self.mail.group(), read).await.unwrap();
        rows
    }

    /// Replaces the group's state and tells nobody.
    async fn install(&self, rows: &Rows) {
        let mut batch = Batch::default();
        self.state().await.into_iter().for_each(|(key, _)| batch.delete(key));
        rows.iter().cloned().for_each(|(key, value)| batch.put(key, value));
        self.test.groups.damage(self.mail.group(), &batch).unwrap();
    }

    /// Replaces the stored row that equals `old`.
    async fn overwrite<T: serde::Serialize>(&self, old: &T, new: &[u8]) {
        let mut rows = self.state().await;
        let old = encoded(old);
        rows.iter_mut().find(|(_, value)| *value == old).unwrap().1 = new.to_vec();
        self.install(&rows).await;
    }
}

fn encoded<T: serde::Serialize>(row: &T) -> Vec<u8> {
    core_types::codec::encode(1, row, 1 << 20).unwrap()
}

#[tokio::test]
async fn a_view_equals_a_fresh_read_after_any_changes_and_any_switch_of_history() {
    for seed in 1..=3 {
        let (inbox, entropy) = (Inbox::with(3).await, SeededEntropy::new(seed));
        let (mail, guid) = (&inbox.mail, inbox.guid);
        let other = mail.create(MailboxName::parse("other").unwrap(), None).await.unwrap();
        let mut histories = vec![inbox.state().await];
        let mut held = None;
        for turn in 0..150 {
            // Also after a switch to a history from before the upgrade.
            if turn % 20 == 10 {
                let upgrade = state::GroupOp::FeatureLevel {
                    level: state::FEATURE_LEVEL,
                };
                inbox.test.store.propose_group_op(mail.group(), upgrade).await.unwrap();
            }
            let pick = |bound: usize| below(&entropy, u32::try_from(bound).unwrap()) as usize;
            let some = inbox.guids(pick(6), 1 + pick(4)).await;
            match pick(12) {
                0 | 1 => inbox.deliver().await,
                2 | 3 => inbox.set_keyword(&some, ["a", "A", "b", ""][pick(4)]).await,
                4 => drop(mail.expunge(guid, &some, false).await.unwrap()),
                5 => drop(mail.copy(guid, guid, some).await.unwrap()),
                6 => drop(mail.move_messages(guid, other, some).await.unwrap()),
                7 => histories.push(inbox.state().await),
                8 => inbox.install(&histories[pick(histories.len())]).await,
                9 => held = None,
                _ => {}
            }
            if pick(3) == 0 {
                let view = match &held {
                    Some(old) => mail.refresh_view(old).await.unwrap().unwrap(),
                    None => inbox.view().await,
                };
                inbox.check(&view).await;
                held = Some(view);
            }
        }
    }
}

#[tokio::test]
async fn a_view_is_not_served_for_another_history_with_the_same_numbers() {
    let inbox = Inbox::with(2).await;
    let fork = inbox.state().await;
    inbox.set_keyword(&inbox.guids(0, 1).await, "a").await;
    inbox.deliver().await;
    let before = inbox.view().await.mailbox;
    inbox.install(&fork).await;
    inbox.set_keyword(&inbox.guids(1, 1).await, "a").await;
    inbox.deliver().await;
    let after = inbox.view().await.mailbox;
    let digest = before.digest;
    assert_eq!(before, MailboxRow { digest, ..after }, "only the digest differs");
}

#[tokio::test]
async fn sessions_share_one_list_and_it_outlives_them() {
    let inbox = Inbox::with(2).await;
    let (one, two) = tokio::join!(inbox.view(), inbox.view());
    assert!(Arc::ptr_eq(&one.messages, &two.messages));
    let list = Arc::clone(&one.messages);
    assert_eq!(inbox.test.store.cache_bytes(), 0);
    drop((one, two));
    assert!(inbox.test.store.cache_bytes() > 0);
    assert!(Arc::ptr_eq(&list, &inbox.view().await.messages));
}

#[tokio::test]
async fn an_update_reads_only_the_messages_that_changed() {
    let inbox = Inbox::with(3).await;
    let (view, rows) = (inbox.view().await, inbox.rows().await);
    inbox.overwrite(&rows[0], b"does not decode").await;
    inbox.set_keyword(&[rows[1].guid], "a").await;
    inbox.mail.expunge(inbox.guid, &[rows[2].guid], false).await.unwrap();
    inbox.deliver().await;
    let view = inbox.mail.refresh_view(&view).await.unwrap().unwrap();
    let keywords = |message: Message<'_>| (message.entry.uid.0, message.flags.keywords.len());
    assert!(view.messages.iter().map(keywords).eq([(1, 0), (2, 1), (4, 0)]));
}

#[tokio::test]
async fn an_own_change_of_flags_reads_no_message_and_a_wrong_expectation_does_no_harm() {
    let inbox = Inbox::with(3).await;
    let (mut view, guids) = (inbox.view().await, inbox.guids(0, 2).await);
    let expect = |keyword: &str| {
        let mut flags = Flags::default();
        flags.keywords.extend(Keyword::parse(keyword));
        NewFlags::from([(Uid(1), flags.clone().into()), (Uid(2), flags.into())])
    };
    // Another keyword, and another spelling than the mailbox has.
    for (stored, expected) in [("a", "x"), ("b", "b"), ("A", "A")] {
        inbox.set_keyword(&guids, stored).await;
        view = inbox
            .mail
            .refresh_view_expecting(&view, &expect(expected))
            .await
            .unwrap()
            .unwrap();
        inbox.check(&view).await;
    }
    inbox.set_keyword(&guids, "c").await;
    let rows = inbox.rows().await;
    inbox.overwrite(&rows[0], b"does not decode").await;
    view = inbox
        .mail
        .refresh_view_expecting(&view, &expect("c"))
        .await
        .unwrap()
        .unwrap();
    assert!(view.messages.iter().map(|message| message.row()).eq(rows));
}

#[tokio::test]
async fn a_replica_that_lags_does_not_take_a_view_back() {
    let inbox = Inbox::with(1).await;
    let old = inbox.state().await;
    inbox.deliver().await;
    let (view, new) = (inbox.view().await, inbox.state().await);
    inbox.install(&old).await;
    inbox.test.groups.fall_behind(inbox.mail.group()).unwrap();
    inbox.install(&new).await;
    assert_eq!(inbox.row().await.message_count, 1);
    let view = inbox.mail.refresh_view(&view).await.unwrap().unwrap();
    assert_eq!(view.messages.len(), 2);
}

#[tokio::test]
async fn a_mailbox_with_a_wrong_digest_is_served_as_it_is_read() {
    let inbox = Inbox::with(2).await;
    let row = inbox.row().await;
    let wrong = MailboxRow {
        digest: [1; 4],
        ..row.clone()
    };
    inbox.overwrite(&row, &encoded(&wrong)).await;
    assert_eq!(inbox.view().await.messages.len(), 2);
    inbox.deliver().await;
    assert_eq!(inbox.view().await.messages.len(), 3);
}

#[tokio::test]
async fn a_deleted_mailbox_has_no_view() {
    let inbox = Inbox::with(1).await;
    let mail = &inbox.mail;
    let guid = mail.create(MailboxName::parse("x").unwrap(), None).await.unwrap();
    let view = mail.open_view(mail.mailbox(guid).await.unwrap().unwrap()).await;
    let view = view.unwrap().unwrap();
    mail.copy(inbox.guid, guid, inbox.guids(0, 1).await).await.unwrap();
    let row = mail.mailbox(guid).await.unwrap().unwrap();
    mail.delete(&row).await.unwrap();
    assert!(mail.refresh_view(&view).await.unwrap().is_none());
    assert!(mail.open_view(row).await.unwrap().is_none());
}
