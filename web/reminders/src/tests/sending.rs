//! The schedule, mail, push and the page's requests, on a store.

use std::sync::Arc;
use std::time::Duration;

use groupware::Condition;
use outbox::{Deposit, Outbox, Rejection, Submitter, Transaction};
use serde_json::json;
use state::records::Version;

use super::{MEETING, Rig, alarm};
use crate::Locale;
use crate::push::{calendar_changes, note_pushed, unpushed};
use crate::schedule::{SENT_MAX, Schedule};

const NONE: [&str; 0] = [];

fn meeting(action: &str) -> String {
    format!("{MEETING}|{}", alarm(action, ":-PT15M"))
}

async fn version(rig: &Rig) -> Version {
    calendar_changes(&rig.mail(), None).await.unwrap().0
}

#[tokio::test]
async fn a_mail_goes_once_and_only_to_the_owner() {
    let mut rig = Rig::new().await;
    let to_other = alarm("EMAIL", ":-PT15M|ATTENDEE:mailto:user2@example.test");
    rig.put("a", &format!("{MEETING}|{to_other}|{to_other}")).await;
    rig.put("b", &meeting("DISPLAY")).await;
    assert_eq!(rig.work_at("20300107T084400").await, Some(60));
    assert_eq!(rig.mailed().await, NONE);
    assert_eq!(rig.work_at("20300107T084500").await, None);
    assert_eq!(rig.mailed().await, ["a"]);
    assert_eq!(rig.shown_at("20300107T084500").await, ["b"]);

    // A node that crashed after the delivery has not stored the schedule.
    let mut record = rig.mail().load::<Schedule>("").await.unwrap();
    record.value = Schedule::default();
    rig.mail().save(record).await.unwrap();
    rig.restart();
    rig.work_at("20300107T084600").await;
    assert_eq!(rig.mailed().await, ["a"]);
    assert_eq!(rig.inbox_of(&rig.test.accounts[1]).await, NONE);
}

#[tokio::test]
async fn a_mail_has_the_users_language_and_zone() {
    let rig = Rig::new().await;
    let (language, zone) = ("de".to_owned(), "Asia/Tokyo".to_owned());
    rig.reminders
        .set_locale(&rig.user, Locale { language, zone })
        .await
        .unwrap();
    rig.put(
        "a",
        &format!("DTSTART:20300107T090000Z|LOCATION:Hall\\n2|{}", alarm("EMAIL", ":PT0S")),
    )
    .await;
    rig.work_at("20300107T090000").await;
    let text = rig.inbox_of(&rig.user).await.concat();
    for piece in [
        "Subject: Erinnerung: a",
        "Wann: 2030-01-07 18:00 (Asia/Tokyo)",
        "Wo: Hall 2",
    ] {
        assert!(text.contains(piece), "{text}");
    }
}

#[tokio::test]
async fn a_new_time_zone_moves_the_alarms_of_dates() {
    let rig = Rig::new().await;
    rig.put("a", &format!("DTSTART;VALUE=DATE:20300108|{}", alarm("EMAIL", ":PT9H")))
        .await;
    rig.work_at("20300107T080000").await;
    rig.work_at("20300107T090000").await;
    rig.prefer("timeZone", json!("Asia/Tokyo")).await;
    assert_eq!(rig.work_at("20300107T235900").await, Some(60));
    rig.work_at("20300108T000000").await;
    assert_eq!(rig.mailed().await, ["a"]);
}

#[tokio::test]
async fn an_idle_account_needs_no_pass_and_no_write() {
    let mut rig = Rig::new().await;
    assert_eq!(rig.shown_at("20300101T000000").await, NONE);
    assert!(!rig.needs_pass().await);
    rig.put("a", &meeting("EMAIL")).await;
    let written = version(&rig).await;
    rig.work_at("20300101T000000").await;
    assert!(!rig.needs_pass().await);
    assert_eq!(version(&rig).await, written, "a sync token stays current");

    rig.work_at("20300101T001000").await;
    let stored = version(&rig).await;
    assert_ne!(stored, written);
    rig.restart();
    for time in ["20300101T001000", "20300107T082000"] {
        assert_eq!(rig.shown_at(time).await, NONE);
        assert!(!rig.needs_pass().await, "{time}");
    }
    assert_eq!(rig.work_at("20300107T083000").await, Some(900));
    assert_eq!(rig.work_at("20300107T084400").await, Some(60));
    assert_eq!(version(&rig).await, stored);
}

#[tokio::test]
async fn changes_after_the_stored_schedule_count() {
    let mut rig = Rig::new().await;
    for name in ["deleted", "declined", "moved", "kept"] {
        rig.put(name, &meeting("EMAIL")).await;
    }
    rig.work_at("20300107T080000").await;
    rig.work_at("20300107T081000").await;
    rig.calendar().await.delete("deleted", &Condition::Any).await.unwrap();
    let declined_by = |user| {
        format!(
            "ATTENDEE;PARTSTAT=DECLINED:mailto:{user}@example.test|{}",
            meeting("EMAIL")
        )
    };
    rig.put("declined", &declined_by("USER1")).await;
    rig.put("kept", &declined_by("user2")).await;
    rig.put("moved", &meeting("EMAIL").replace("T09", "T11")).await;
    rig.restart();
    rig.work_at("20300107T084500").await;
    assert_eq!(rig.mailed().await, ["kept"]);
    rig.work_at("20300107T104500").await;
    assert_eq!(rig.mailed().await, ["kept", "moved"]);
}

#[tokio::test]
async fn after_an_outage_only_the_last_hour_is_sent() {
    let rig = Rig::new().await;
    rig.put("hourly", &format!("RRULE:FREQ=HOURLY;COUNT=99|{}", meeting("EMAIL")))
        .await;
    rig.put("old", &meeting("EMAIL")).await;
    rig.work_at("20300107T080000").await;
    rig.work_at("20300109T120000").await;
    assert_eq!(rig.mailed().await, ["hourly"]);
}

#[tokio::test]
async fn alarms_beyond_the_schedules_room_are_sent() {
    let rig = Rig::new().await;
    // Long names fill the schedule sooner.
    let name = |number: usize| format!("{number:0>60}");
    for number in 0..SENT_MAX + 10 {
        rig.put(&name(number), &meeting("EMAIL")).await;
    }
    rig.put("later", &meeting("EMAIL").replace("T09", "T11")).await;
    rig.work_at("20300107T080000").await;
    rig.work_at("20300107T084500").await;
    assert_eq!(rig.inbox_of(&rig.user).await.len(), SENT_MAX);
    rig.work_at("20300107T104500").await;
    assert_eq!(rig.inbox_of(&rig.user).await.len(), SENT_MAX + 1);
}

#[tokio::test]
async fn one_event_cannot_flood_the_inbox_or_silence_the_others() {
    let rig = Rig::new().await;
    rig.prefer("remindByMail", json!(true)).await;
    let repeated = |action, minutes| alarm(action, &format!(":-PT{minutes}M|REPEAT:100|DURATION:PT61S"));
    for action in ["EMAIL", "DISPLAY"] {
        rig.put(action, &format!("{MEETING}|{}", repeated(action, 50))).await;
    }
    let many = Vec::from_iter((30..50).map(|minutes| repeated("DISPLAY", minutes)));
    rig.put("many", &format!("{MEETING}|{}", many.join("|"))).await;
    rig.put("real", &meeting("EMAIL")).await;
    for minute in 10..=45 {
        rig.work_at(&format!("20300107T08{minute}00")).await;
    }
    let mailed = rig.mailed().await;
    let count = |title: &str| mailed.iter().filter(|it| *it == title).count();
    assert_eq!(["EMAIL", "DISPLAY", "real"].map(count), [1, 1, 1]);
    assert!((1..=4).contains(&count("many")), "{mailed:?}");
}

#[tokio::test]
async fn a_follower_waits_for_the_leader() {
    let rig = Rig::new().await;
    rig.put("a", &meeting("EMAIL")).await;
    rig.set_clock("20300107T084500");
    let wait = rig.reminders.pass(&rig.mail(), false).await.unwrap();
    assert_eq!((wait, rig.mailed().await.len()), (Some(outbox::STANDBY), 0));
    rig.set_clock("20300107T084503");
    rig.reminders.pass(&rig.mail(), false).await.unwrap();
    assert_eq!(rig.mailed().await, ["a"]);
}

#[tokio::test]
async fn a_full_account_gets_no_mail() {
    let mut rig = Rig::new().await;
    rig.user = rig.test.add_account("small@example.test", Some(1000)).await;
    rig.put("a", &meeting("EMAIL")).await;
    let large = format!("Subject: Reminder: large\r\n\r\n{}", "text\r\n".repeat(200));
    rig.test.deliver(&rig.user, large.as_bytes()).await;
    assert_eq!(rig.work_at("20300107T084500").await, None);
    assert_eq!(rig.mailed().await, ["large"]);
}

#[tokio::test]
async fn each_subscription_is_told_once_of_what_is_shown() {
    let (rig, daily) = (Rig::new().await, "RRULE:FREQ=DAILY");
    let mail = rig.mail();
    rig.put("mailed", &meeting("EMAIL").replace("-PT15M", "-PT30M")).await;
    rig.put("shown", &format!("{daily}|{}", meeting("AUDIO"))).await;
    rig.work_at("20300107T083000").await;
    assert_eq!(unpushed(&mail, "phone").await.unwrap(), None);
    for time in ["20300107T084500", "20300108T084500"] {
        rig.work_at(time).await;
        let id = unpushed(&mail, "phone").await.unwrap().unwrap();
        note_pushed(&mail, "phone", &id).await.unwrap();
        rig.put("shown", &format!("LOCATION:{time}|{daily}|{}", meeting("AUDIO")))
            .await;
        rig.work_at(time).await;
        assert_eq!(unpushed(&mail, "phone").await.unwrap(), None);
        assert_eq!(unpushed(&mail, "laptop").await.unwrap(), Some(id));
    }
    rig.set_clock("20300108T094500");
    assert_eq!(unpushed(&mail, "laptop").await.unwrap(), None);
}

#[tokio::test]
async fn a_reminder_is_snoozed_and_dismissed_in_its_event() {
    let rig = Rig::new().await;
    rig.prefer("remindByMail", json!(true)).await;
    rig.put("a", &meeting("DISPLAY")).await;
    let tag = rig.calendar().await.entry("a").await.unwrap().unwrap().etag.clone();
    let dismiss = |seconds| rig.reminders.dismiss(&rig.user, "calendars/default/a", seconds);
    for (now, before, then) in [
        ("20300107T084500", "20300107T084959", "20300107T085000"),
        ("20300107T085000", "20300107T085459", "20300107T085500"),
    ] {
        rig.work_at(now).await;
        assert_eq!(rig.shown_at(now).await, ["a"]);
        dismiss(Some(300)).await.unwrap();
        assert_eq!(rig.shown_at(before).await, NONE);
        assert_eq!(rig.reminders.ringing(&rig.user).await.unwrap().wait_seconds, Some(1));
        assert_eq!(rig.shown_at(then).await, ["a"]);
        let text = String::from_utf8(rig.calendar().await.get("a").await.unwrap().unwrap().bytes).unwrap();
        assert_eq!(text.matches("RELATED-TO;RELTYPE=SNOOZE:").count(), 1, "{text}");
    }
    dismiss(None).await.unwrap();
    assert_eq!(rig.shown_at("20300107T085600").await, NONE);
    let stored = rig.calendar().await.get("a").await.unwrap().unwrap();
    let text = String::from_utf8(stored.bytes).unwrap();
    assert!(text.contains("ACKNOWLEDGED:20300107T085500Z") && text.contains("X-MOZ-LASTACK:20300107T085500Z"));
    assert!(!text.contains("SNOOZE") && stored.entry.schedule_tag() == tag, "{text}");
    assert_eq!(rig.mailed().await, ["a"], "a snooze sends no second mail");
}

struct NoSubmitter;

#[async_trait::async_trait]
impl Submitter for NoSubmitter {
    async fn submit(&self, _: Transaction<'_>, _: &mut Deposit) -> Result<(), Rejection> {
        panic!("a reminder is never submitted");
    }
}

#[tokio::test(start_paused = true)]
async fn the_worker_finds_stored_and_new_alarms_of_many_accounts() {
    let mut rig = Rig::new().await;
    let mut accounts = Vec::new();
    for number in 0..50 {
        rig.user = rig.test.add_account(&format!("many{number}@example.test"), None).await;
        rig.put("stored", &meeting("EMAIL")).await;
        accounts.push(rig.user.clone());
    }
    let outbox = Outbox::new(rig.test.store.clone(), Arc::new(NoSubmitter)).with_reminders(rig.reminders.probe());
    let workers = worker::Workers::default();
    let leads: core_types::Leads = Arc::new(|_| true);
    tokio::spawn(outbox.clone().run(Arc::clone(&leads), workers.register("outbox")));
    tokio::spawn(rig.reminders.clone().run(outbox, leads, workers.register("reminders")));
    for _ in 0..46 {
        assert_eq!(rig.mailed().await, NONE);
        tokio::time::sleep(Duration::from_secs(60)).await;
        rig.test.clock.advance(59_000);
    }
    tokio::time::sleep(Duration::from_secs(61)).await;
    for account in &accounts {
        assert_eq!(rig.inbox_of(account).await.len(), 1);
    }
    rig.put("new", &meeting("EMAIL")).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(rig.mailed().await, ["stored", "new"]);
}
