//! The expiry of Trash and Junk.

use std::time::Duration;

use core_types::{Clock as _, Flags, GroupId, MailboxGuid, MailboxName, MessageGuid, Uid, UnixMillis};
use directory::Access;
use mailstore::testing::TestStore;
use mailstore::{AccountMail, Expiry};
use state::records::Scope;
use state::rows::SpecialUse;

const DAY: Duration = Duration::from_secs(24 * 3600);
const DAY_MILLIS: u64 = 24 * 3600 * 1000;
const LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);

struct Story {
    test: TestStore,
    mail: AccountMail,
    group: GroupId,
    expiry: Expiry,
}

impl Story {
    async fn new() -> Self {
        let test = TestStore::new(1).await;
        let (mail, group) = (test.store.account(&test.accounts[0]), test.accounts[0].group);
        let expiry = Expiry::new(test.store.clone(), group);
        Self {
            test,
            mail,
            group,
            expiry,
        }
    }

    async fn mailbox(&self, name: &str) -> MailboxGuid {
        let name = MailboxName::parse(name).unwrap();
        self.mail.mailbox_by_name(&name).await.unwrap().unwrap().guid
    }

    /// Appends a message of 2001.
    async fn append(&self, name: &str) -> MessageGuid {
        let message = self.test.ingest(b"Date: 1 Jan 2001 00:00 +0000\r\n\r\nold\r\n").await;
        let (mailbox, date) = (self.mailbox(name).await, Some(UnixMillis(978_307_200_000)));
        self.mail
            .append(mailbox, &message, Flags::default(), date)
            .await
            .unwrap();
        let messages = self.mail.messages(mailbox, Uid(0), usize::MAX).await.unwrap();
        messages.last().unwrap().guid
    }

    async fn count(&self, name: &str) -> u32 {
        let mailbox = self.mail.mailbox(self.mailbox(name).await).await;
        mailbox.unwrap().unwrap().message_count
    }

    /// Each day has a pass at its end. Returns how many of them failed.
    async fn days(&mut self, days: u32) -> u32 {
        let mut failures = 0;
        for _ in 0..days {
            tokio::time::advance(DAY).await;
            self.test.clock.advance(DAY_MILLIS);
            failures += u32::from(self.expiry.pass(LIFETIME).await.is_err());
        }
        failures
    }
}

#[tokio::test(start_paused = true)]
async fn trash_and_junk_expire_by_special_use() {
    let mut story = Story::new().await;
    for (name, special_use) in [("Bin", Some(SpecialUse::Trash)), ("Spam", None), ("Trash/keep", None)] {
        let name = MailboxName::parse(name).unwrap();
        story.mail.create(name, special_use).await.unwrap();
    }
    let names = ["Trash", "Junk", "Bin", "Spam", "Trash/keep", "INBOX", "Archive"];
    for name in names {
        story.append(name).await;
    }
    // More than one page.
    for _ in 0..9 {
        let trash = story.mailbox("Trash").await;
        let all = story.mail.messages(trash, Uid(0), usize::MAX).await.unwrap();
        let all = all.iter().map(|message| message.guid).collect();
        story.mail.copy(trash, trash, all).await.unwrap();
    }
    assert_eq!((story.days(30).await, story.count("Trash").await), (0, 512));
    assert_eq!(story.days(1).await, 0);
    for (name, left) in names.into_iter().zip([0, 0, 0, 1, 1, 1, 1]) {
        assert_eq!(story.count(name).await, left, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_age_counts_from_the_move_or_the_copy() {
    let mut story = Story::new().await;
    let (moved, copied) = (story.append("INBOX").await, story.append("INBOX").await);
    story.days(40).await;
    let inbox = story.mailbox("INBOX").await;
    let (trash, junk) = (story.mailbox("Trash").await, story.mailbox("Junk").await);
    story.mail.move_messages(inbox, trash, vec![moved]).await.unwrap();
    story.mail.copy(inbox, junk, vec![copied]).await.unwrap();
    story.days(30).await;
    assert_eq!((story.count("Trash").await, story.count("Junk").await), (1, 1));
    story.days(1).await;
    assert_eq!((story.count("Trash").await, story.count("Junk").await), (0, 0));
    assert_eq!(story.count("INBOX").await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_jumps_ahead_expires_nothing_early() {
    let mut story = Story::new().await;
    story.days(40).await;
    story.append("Trash").await;
    story.test.clock.advance(3650 * DAY_MILLIS);
    for _ in 0..100 {
        story.expiry.pass(LIFETIME).await.unwrap();
    }
    story.days(29).await;
    assert_eq!(story.count("Trash").await, 1);
    story.days(3).await;
    assert_eq!(story.count("Trash").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_was_behind_expires_nothing_early() {
    let mut story = Story::new().await;
    let right = story.test.clock.now().saturating_add(40 * DAY_MILLIS);
    story.test.clock.set(UnixMillis(0));
    story.days(40).await;
    // Its save date is 40 days ago.
    story.append("Trash").await;
    story.test.clock.set(right);
    story.days(30).await;
    assert_eq!(story.count("Trash").await, 1);
    story.days(2).await;
    assert_eq!(story.count("Trash").await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_clock_must_also_say_that_a_message_is_old() {
    let mut story = Story::new().await;
    let begin = story.test.clock.now();
    story.append("Trash").await;
    story.days(30).await;
    story.test.clock.set(begin);
    story.days(30).await;
    assert_eq!(story.count("Trash").await, 1);
    story.days(1).await;
    assert_eq!(story.count("Trash").await, 0);
}

#[tokio::test(start_paused = true)]
async fn leaders_continue_the_count_and_never_count_a_day_twice() {
    let mut story = Story::new().await;
    story.append("Trash").await;
    let mut other = Expiry::new(story.test.store.clone(), story.group);
    for _ in 0..10 {
        story.days(2).await;
        std::mem::swap(&mut story.expiry, &mut other);
    }
    // Each turn has counted one of its two days.
    story.expiry = Expiry::new(story.test.store.clone(), story.group);
    story.days(20).await;
    assert_eq!(story.count("Trash").await, 1);
    story.days(1).await;
    assert_eq!(story.count("Trash").await, 0);
}

#[tokio::test(start_paused = true)]
async fn an_account_that_may_not_delete_keeps_its_mail() {
    let mut story = Story::new().await;
    story.append("Trash").await;
    story.days(30).await;
    let (directory, scope) = (
        story.test.store.directory().clone(),
        Scope::Account(story.mail.account().id),
    );
    for (no_delete, read_only, disabled, left) in [
        (true, false, false, 1),
        (false, true, false, 1),
        (false, false, true, 1),
        (false, false, false, 0),
    ] {
        let mut access = directory.load::<Access>(&scope, "").await.unwrap();
        (access.value.no_delete, access.value.read_only, access.value.disabled) = (no_delete, read_only, disabled);
        directory.save(&scope, access).await.unwrap();
        assert_eq!((story.days(1).await, story.count("Trash").await), (0, left));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_expires_in_survivor_mode_or_without_the_directory() {
    let mut story = Story::new().await;
    story.append("Trash").await;
    story.days(30).await;
    story.test.groups.set_alone(story.group, Some(true));
    assert_eq!((story.days(2).await, story.count("Trash").await), (2, 1));
    story.test.groups.set_alone(story.group, None);
    story.test.set_available(GroupId::DIRECTORY, false);
    assert_eq!((story.days(2).await, story.count("Trash").await), (2, 1));
    story.test.set_available(GroupId::DIRECTORY, true);
    assert_eq!((story.days(1).await, story.count("Trash").await), (0, 0));
}
