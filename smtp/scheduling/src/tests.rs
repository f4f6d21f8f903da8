//! An office of four users on one node. Submitted mail is only noted.

mod bookings;
mod clients;
mod formats;
mod leavers;
mod mail;
mod merges;
mod moves;
mod orders;
mod pending;
mod personal;
mod proposals;
mod removed_accounts;
mod rooms;
mod teams;
mod transfers;

use std::sync::Arc;

use directory::Account;
use groupware::{Collection, Condition, DEFAULT, Groupware, Kind, Properties, Rights};
use mailstore::MailStore;
use mailstore::testing::TestStore;
use outbox::{Deposit, Outbox, Rejection, Submitter, Transaction};
use tokio::sync::Mutex;

use crate::series::Series;
use crate::{Error, Scheduling, Stored, Writer, party};

const OUTSIDER: &str = "host@partner.test";
const START: &str = "DTSTART:20400109T090000Z";
const LATER: &str = "DTSTART:20400111T090000Z";
const ALARM: &str = "BEGIN:VALARM|TRIGGER:-PT5M|END:VALARM";

struct Office {
    test: TestStore,
    scheduling: Scheduling,
    post: Arc<Post>,
}

/// It notes the parties and topic of each mail, and its sender and calendar part.
struct Post(MailStore, Mutex<Vec<String>>, Mutex<Vec<(String, String)>>);

#[async_trait::async_trait]
impl Submitter for Post {
    async fn submit(
        &self,
        Transaction {
            login,
            envelope,
            message,
            ..
        }: Transaction<'_>,
        deposit: &mut Deposit,
    ) -> Result<(), Rejection> {
        assert_eq!(login.account.address.to_string(), envelope.mail_from.email);
        let bytes = message.read_all(0..message.size()).await?;
        let subject = crate::imip::field(&bytes, "Subject").unwrap();
        let words = [&envelope.mail_from.email, &envelope.rcpt_to[0].email, &subject];
        self.1
            .lock()
            .await
            .push(words.map(|it| it.split(['@', ':']).next().unwrap().trim()).join(" "));
        let mut ingest = self.0.ingest();
        ingest.write(&bytes).await?;
        let ingested = self.0.finish_ingest(ingest).await?;
        let part = ingested.cached_structure().unwrap().parts.pop().unwrap();
        let body = message.read_all(part.body_start..part.end).await?;
        let calendar = mime::decode_body(&body, &part.encoding, part.charset()).replace("\r\n ", "");
        self.2.lock().await.push((envelope.mail_from.email.clone(), calendar));
        deposit.commit(&ingested, Vec::new()).await?;
        Ok(())
    }
}

impl Office {
    async fn new() -> Self {
        let test = TestStore::new(4).await;
        let post = Arc::new(Post(test.store.clone(), Mutex::default(), Mutex::default()));
        let groupware = Groupware::new(test.store.clone(), Arc::new(platform::InlinePool));
        let scheduling = Scheduling::new(groupware, Outbox::new(test.store.clone(), Arc::<Post>::clone(&post)));
        Self { test, scheduling, post }
    }

    fn user(&self, number: usize) -> &Account {
        &self.test.accounts[number - 1]
    }

    async fn open(&self, user: usize, owner: usize, kind: Kind, name: &str) -> Collection {
        let home = self
            .scheduling
            .groupware
            .home(self.user(user), self.user(owner))
            .await
            .unwrap();
        home.collection(kind, name).await.unwrap()
    }

    async fn own(&self, user: usize) -> Collection {
        self.open(user, user, Kind::Calendar, DEFAULT).await
    }

    /// Makes a calendar of user 4, to which all may write.
    async fn add_team(&self) {
        let home = self.own(4).await.home().clone();
        let team = home
            .create(Kind::Calendar, "team", Properties::default())
            .await
            .unwrap();
        team.share("@example.test", Some(Rights::Write)).await.unwrap();
    }

    async fn team(&self, user: usize) -> Collection {
        self.open(user, 4, Kind::Calendar, "team").await
    }

    async fn create(&self, writer: Writer, calendar: Collection, name: &str, text: &str) -> Result<Stored, Error> {
        self.scheduling
            .put_by(writer, &calendar, name, text.into(), &Condition::Absent)
            .await
    }

    /// Returns the mail that follows.
    async fn save(&self, calendar: Collection, text: &str) -> Vec<String> {
        self.scheduling
            .put_by(Writer::Client, &calendar, "u.ics", text.into(), &Condition::Any)
            .await
            .unwrap();
        self.sent().await
    }

    async fn delete(&self, calendar: Collection) -> Vec<String> {
        self.scheduling
            .delete(&calendar, "u.ics", &Condition::Any, true)
            .await
            .unwrap();
        self.sent().await
    }

    /// Works off all jobs and notices. Returns the sender, recipient and topic of each new mail.
    async fn sent(&self) -> Vec<String> {
        let worker = worker::Workers::default().register("scheduling");
        for round in 0.. {
            assert!(round < 100, "a notice is never finished");
            let mut waits = Vec::new();
            for account in &self.test.accounts {
                let mail = self.test.store.account(account);
                let wait = self.scheduling.pass(&mail, true, &worker).await;
                let has_jobs = !outbox::list_records(&mail, outbox::ITIP, "").await.unwrap().is_empty();
                assert!(
                    !has_jobs || wait.is_some_and(|it| it.as_millis() < 1000),
                    "a job of {} has failed",
                    account.address
                );
                waits.extend(wait);
            }
            let Some(wait) = waits.into_iter().min() else { break };
            self.test.clock.advance(wait.as_millis() as u64);
        }
        let mut sent = std::mem::take(&mut *self.post.1.lock().await);
        sent.sort();
        sent
    }
}

/// An event of an hour with the UID `u`. `|` separates lines, and `#` begins the address of a local user.
fn event(lines: &str) -> String {
    let text =
        format!("BEGIN:VCALENDAR|VERSION:2.0|BEGIN:VEVENT|UID:u|DURATION:PT1H|{lines}|END:VEVENT|END:VCALENDAR|");
    let line = |it: &str| {
        if it.contains('#') {
            it.replace('#', "mailto:") + "@example.test"
        } else {
            it.to_owned()
        }
    };
    Vec::from_iter(text.split('|').map(line)).join("\r\n")
}

fn message(method: &str, revision: u8, lines: &str) -> String {
    let text = event(&format!(
        "SEQUENCE:{revision}|DTSTAMP:20230101T00{revision:02}00Z|{lines}"
    ));
    text.replace("VERSION", &format!("METHOD:{method}\r\nVERSION"))
}

/// The unfolded text of that event, or an empty one.
async fn stored(calendar: Collection) -> String {
    let object = calendar.find_uid("u").await.unwrap();
    object
        .map(|it| String::from_utf8(it.bytes).unwrap().replace("\r\n ", ""))
        .unwrap_or_default()
}

/// Each attendee's local part and answer.
fn answers(text: &str) -> Vec<String> {
    let describe = |it| {
        format!(
            "{} {}",
            party::address(it).split('@').next().unwrap(),
            party::answer(it)
        )
    };
    let series = Series::parse(text.as_bytes()).unwrap();
    series.all("ATTENDEE").map(describe).collect()
}
