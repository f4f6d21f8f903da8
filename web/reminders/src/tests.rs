//! One user on one node, with a clock that stands until it is set. Times are written as in iCalendar, in UTC.

mod alarms;
mod defaults;
mod sending;

use std::sync::Arc;
use std::time::Duration;

use core_types::{MailboxName, Uid, UnixMillis};
use directory::Account;
use groupware::{Collection, Condition, DEFAULT, Groupware, Kind, ScheduleTag};
use mailstore::AccountMail;
use mailstore::testing::TestStore;
use state::mailbox::Reader;
use vobject::{Time, Zone};

use crate::Reminders;

/// `|` separates lines.
const MEETING: &str = "DTSTART:20300107T090000Z|DURATION:PT1H";

struct Rig {
    test: TestStore,
    reminders: Reminders,
    user: Account,
}

impl Rig {
    /// At 8:00 on the day of [`MEETING`].
    async fn new() -> Self {
        let test = TestStore::new(2).await;
        let reminders = Reminders::new(Groupware::new(test.store.clone(), Arc::new(platform::InlinePool)));
        let user = test.accounts[0].clone();
        let rig = Self { test, reminders, user };
        rig.set_clock("20300107T080000");
        rig
    }

    fn set_clock(&self, time: &str) {
        self.test.clock.set(UnixMillis(at(time).unsigned_abs() * 1000));
    }

    fn restart(&mut self) {
        self.reminders = Reminders::new(self.reminders.groupware.clone());
    }

    fn mail(&self) -> AccountMail {
        self.test.store.account(&self.user)
    }

    async fn calendar(&self) -> Collection {
        let home = self.reminders.groupware.home(&self.user, &self.user).await.unwrap();
        home.collection(Kind::Calendar, DEFAULT).await.unwrap()
    }

    /// Stores an event whose name, UID and title are `name`.
    async fn put(&self, name: &str, lines: &str) {
        let text = object(&format!("BEGIN:VEVENT|UID:{name}|SUMMARY:{name}|{lines}|END:VEVENT"));
        let calendar = self.calendar().await;
        calendar
            .put(name, text.into(), &Condition::Any, ScheduleTag::New)
            .await
            .unwrap();
    }

    async fn prefer(&self, name: &str, value: serde_json::Value) {
        let patch = [(name.to_owned(), value)].into_iter().collect();
        self.mail().change_preferences(patch).await.unwrap();
    }

    async fn needs_pass(&self) -> bool {
        let (id, groups) = (self.user.id, self.test.store.groups());
        let probe = groups.query(self.user.group, |view| {
            self.reminders.needs_pass(id, Reader::new(view).records(id))
        });
        probe.await.unwrap()
    }

    /// Does what the leader would at a time. Returns its wait in seconds.
    async fn work_at(&self, time: &str) -> Option<u64> {
        self.set_clock(time);
        for _ in 0..20 {
            if !self.needs_pass().await {
                return None;
            }
            match self.reminders.pass(&self.mail(), true).await.unwrap() {
                Some(Duration::ZERO) => {}
                wait => return wait.map(|it| it.as_secs()),
            }
        }
        panic!("the passes do not end");
    }

    async fn inbox_of(&self, account: &Account) -> Vec<String> {
        let mail = self.test.store.account(account);
        let inbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap();
        let mut all = Vec::new();
        for row in mail.messages(inbox.guid, Uid(0), usize::MAX).await.unwrap() {
            let bytes = self.test.store.open_blob(row.blob).await.unwrap();
            all.push(String::from_utf8(bytes.read_all(0..bytes.size()).await.unwrap()).unwrap());
        }
        all
    }

    /// The titles in the subjects of the user's mail.
    async fn mailed(&self) -> Vec<String> {
        let title = |text: &String| Some(text.split_once("Subject: Reminder: ")?.1.lines().next()?.to_owned());
        self.inbox_of(&self.user)
            .await
            .iter()
            .map(|it| title(it).unwrap())
            .collect()
    }

    /// The titles that a page shows at a time.
    async fn shown_at(&self, time: &str) -> Vec<String> {
        self.set_clock(time);
        let ringing = self.reminders.ringing(&self.user).await.unwrap();
        ringing.reminders.into_iter().map(|it| it.title).collect()
    }
}

fn at(time: &str) -> i64 {
    Zone::UTC.instant(Time::parse(time, None).unwrap().local())
}

fn object(lines: &str) -> String {
    format!("BEGIN:VCALENDAR|VERSION:2.0|{lines}|END:VCALENDAR|").replace('|', "\r\n")
}

/// `trigger` begins with the colon or the parameters of TRIGGER.
fn alarm(action: &str, trigger: &str) -> String {
    format!("BEGIN:VALARM|ACTION:{action}|TRIGGER{trigger}|END:VALARM")
}
