//! An office of three users on one node.

mod birthdays;
mod sharing;
mod subscriptions;
mod versions;

use std::sync::Arc;

use directory::Account;
use mailstore::testing::TestStore;

use crate::*;

struct Office {
    test: TestStore,
    groupware: Groupware,
}

impl Office {
    async fn new() -> Self {
        let test = TestStore::new(3).await;
        let groupware = Groupware::new(test.store.clone(), Arc::new(platform::InlinePool));
        Self { test, groupware }
    }

    fn user(&self, number: usize) -> &Account {
        &self.test.accounts[number - 1]
    }

    /// The first user's collections, as this user sees them.
    async fn home(&self, user: usize) -> Home {
        self.groupware.home(self.user(user), self.user(1)).await.unwrap()
    }

    async fn calendar(&self, user: usize, name: &str) -> Collection {
        self.home(user).await.collection(Kind::Calendar, name).await.unwrap()
    }

    async fn book(&self) -> Collection {
        self.home(1).await.collection(Kind::AddressBook, DEFAULT).await.unwrap()
    }

    async fn create(&self, kind: Kind, name: &str) -> Collection {
        let home = self.home(1).await;
        home.create(kind, name, Properties::default()).await.unwrap()
    }

    async fn share(&self, name: &str, user: usize, rights: Rights) {
        let (calendar, grantee) = (self.calendar(1, name).await, self.user(user).address.to_string());
        calendar.share(&grantee, Some(rights)).await.unwrap();
    }

    async fn set_quota(&self, bytes: u64) {
        self.test
            .store
            .account(self.user(1))
            .set_quota(Some(bytes))
            .await
            .unwrap();
    }

    async fn used_bytes(&self) -> u64 {
        self.home(1).await.quota().await.unwrap().used_bytes
    }
}

/// An event. `|` separates lines.
fn event(uid: &str, lines: &str) -> String {
    let item = format!("BEGIN:VEVENT|UID:{uid}|DTSTART:20400109T090000Z|{lines}|END:VEVENT");
    format!("BEGIN:VCALENDAR|VERSION:2.0|{item}|END:VCALENDAR|").replace('|', "\r\n")
}

fn card(uid: &str, lines: &str) -> String {
    format!("BEGIN:VCARD|VERSION:3.0|UID:{uid}|{lines}|END:VCARD|").replace('|', "\r\n")
}

async fn put(collection: &Collection, name: &str, text: &str) -> Result<Written> {
    collection
        .put(name, text.into(), &Condition::Any, ScheduleTag::New)
        .await
}

fn title(object: &Object) -> String {
    deleted::uid_and_title(&object.bytes).1
}

/// The titles of its objects, sorted.
async fn titles(collection: &Collection) -> Vec<String> {
    let objects = collection.read(&collection.entries().await.unwrap()).await.unwrap();
    let mut titles: Vec<_> = objects.iter().map(title).collect();
    titles.sort();
    titles
}
