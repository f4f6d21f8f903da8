//! Seeded histories of one meeting, whose mail arrives in any order.

use core_types::Entropy;
use vobject::{Property, Time};

use super::*;
use crate::series::{Key, is_cancelled, sequence, set_sequence};

const DAILY: &str = "RRULE:FREQ=DAILY;COUNT=4";
const GUESTS: [&str; 2] = [OUTSIDER, "guest@partner.test"];
const ANSWERS: [&str; 3] = ["ACCEPTED", "TENTATIVE", "DECLINED"];
/// 2040-01-09T09:00Z.
const FIRST: i64 = 2_209_712_400;
const DAY: i64 = 24 * 3600;

impl Office {
    async fn series(&self) -> Series {
        Series::parse(stored(self.own(1).await).await.as_bytes()).unwrap()
    }

    /// The start, title and answers of each occurrence that is not canceled.
    async fn outcome(&self) -> Vec<String> {
        let calendar = self.series().await.to_calendar();
        let all = vobject::occurrences(&calendar, vobject::TimeRange::ALL, &vobject::Zone::UTC).unwrap();
        let live = all.iter().filter(|it| !is_cancelled(it.component));
        Vec::from_iter(live.map(|it| {
            let answers = Vec::from_iter(it.component.all("ATTENDEE").map(party::answer));
            format!(
                "{} {:?} {answers:?}",
                Time::utc(it.start),
                it.component.value("SUMMARY")
            )
        }))
    }

    /// The organizer retitles the meeting, cancels or moves an occurrence, or moves the series.
    async fn edit(&self, kind: u8, day: u8) {
        let mut series = self.series().await;
        let key = key_on(&series, day);
        let delay = |series: &Series, key: Key| Some(Time::utc(series.timing(&series.instance(key)?).period.0? + 3600));
        match (kind, key, delay(&series, key)) {
            (0, ..) => series.items.values_mut().for_each(|item| {
                item.set_text("SUMMARY", &format!("v{day}"));
                set_sequence(item, sequence(item) + 1);
            }),
            (1, Some(instant), Some(_)) => {
                series.items.remove(&key);
                series.exclude(instant);
            }
            (2, _, Some(start)) => series
                .instance_mut(key)
                .unwrap()
                .set(Property::from_time("DTSTART", &start)),
            (3, ..) => {
                // By a day, so that the old recurrence ids still name occurrences.
                let start = Time::utc(key_on(&series, 1).unwrap());
                series.items.retain(|key, _| key.is_none());
                let master = series.instance_mut(None).unwrap();
                master.remove("EXDATE");
                master.set(Property::from_time("DTSTART", &start));
            }
            _ => {}
        }
        let (calendar, bytes) = (self.own(1).await, series.to_bytes());
        self.scheduling
            .put(&calendar, "u.ics", bytes, &Condition::Any)
            .await
            .unwrap();
    }

    async fn invite_guests() -> Self {
        let [one, other] = GUESTS.map(|it| format!("ATTENDEE:mailto:{it}"));
        let (office, lines) = (
            Self::new().await,
            format!("{START}|{DAILY}|ORGANIZER:#user1|{one}|{other}"),
        );
        office.save(office.own(1).await, &event(&lines)).await;
        office
    }
}

fn key_on(series: &Series, day: u8) -> Key {
    let start = series.timing(series.master()?).period.0?;
    Some(start + i64::from(day % 4) * DAY)
}

fn reply(minute: u8, number: u32, key: Key, guest: &str, answer: &str) -> String {
    let id = key
        .map(|it| format!("|RECURRENCE-ID:{}", Time::utc(it)))
        .unwrap_or_default();
    let text = message(
        "REPLY",
        minute,
        &format!("ATTENDEE;PARTSTAT={answer}:mailto:{guest}{id}"),
    );
    text.replace(&format!("SEQUENCE:{minute}"), &format!("SEQUENCE:{number}"))
}

#[derive(Clone, Debug)]
enum Step {
    Edit(u8, u8),
    Reply(&'static str, String),
}

#[tokio::test(start_paused = true)]
async fn every_order_of_answers_and_the_organizers_changes_ends_in_the_same_calendar() {
    for seed in 0..24 {
        let entropy: &dyn Entropy = &platform::SeededEntropy::new(seed);
        let (office, mut steps) = (Office::invite_guests().await, Vec::new());
        for minute in 0..10 {
            let [kind, day, guest, answer] = entropy.bytes();
            let (series, guest) = (office.series().await, GUESTS[usize::from(guest % 4 == 0)]);
            let key = key_on(&series, day % 2).filter(|_| kind % 2 == 0);
            if kind % 14 < 4 {
                office.edit(kind % 14, day % 2).await;
                steps.push(Step::Edit(kind % 14, day % 2));
            } else if let Some(item) = series.instance(key) {
                let text = reply(minute, sequence(&item), key, guest, ANSWERS[usize::from(answer % 3)]);
                office.deliver(guest, &text).await;
                steps.push(Step::Reply(guest, text));
            }
        }
        let in_order = office.outcome().await;
        for _ in 0..5 {
            // A reply is delayed by any number of steps. The organizer's own changes keep their order.
            let mut delayed = Vec::from_iter(steps.iter().cloned().enumerate());
            delayed.sort_by_cached_key(|(index, step)| match step {
                Step::Edit(..) => *index,
                Step::Reply(..) => index + usize::from(entropy.bytes::<1>()[0] % 12),
            });
            let office = Office::invite_guests().await;
            for (_, step) in &delayed {
                match step {
                    Step::Edit(kind, day) => office.edit(*kind, *day).await,
                    Step::Reply(guest, text) => drop(office.deliver(guest, text).await),
                }
            }
            assert_eq!(office.outcome().await, in_order, "seed {seed}: {delayed:#?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_answer_to_an_occurrence_holds_unless_the_series_is_declined_later() {
    for (minute, general, own, wanted) in [
        (2, "ACCEPTED", "DECLINED", "DECLINED"),
        (2, "TENTATIVE", "ACCEPTED", "ACCEPTED"),
        (2, "DECLINED", "ACCEPTED", "DECLINED"),
        (0, "DECLINED", "ACCEPTED", "ACCEPTED"),
    ] {
        let mut replies = [
            reply(minute, 0, None, OUTSIDER, general),
            reply(1, 0, Some(FIRST + DAY), OUTSIDER, own),
        ];
        for _ in 0..2 {
            let office = Office::invite_guests().await;
            for text in &replies {
                office.deliver(OUTSIDER, text).await;
            }
            let found = answers(&stored(office.own(1).await).await);
            assert_eq!([&found[0][5..], &found[2][5..]], [general, wanted], "{replies:?}");
            replies.reverse();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_attendees_answer_ends_the_same_in_every_order_of_the_later_mail() {
    for seed in 0..24 {
        let entropy: &dyn Entropy = &platform::SeededEntropy::new(seed);
        let parties = format!("ORGANIZER:mailto:{OUTSIDER}|ATTENDEE:#user1");
        let mut hour = 10;
        let mut messages = Vec::from_iter((0..6).map(|revision| {
            let [kind, day] = entropy.bytes().map(|it| if revision == 0 { 0 } else { it % 10 });
            // The series may also return to an earlier time.
            hour = if kind == 2 { 10 + day % 3 } else { hour };
            let id = format!("RECURRENCE-ID:2040011{}T{hour}0000Z", day % 3);
            let (method, lines) = match kind {
                0..=2 => (
                    "REQUEST",
                    format!("DTSTART:20400110T{hour}0000Z|{DAILY}|SUMMARY:v{revision}"),
                ),
                3..=5 => ("REQUEST", format!("{id}|DTSTART:2040012{revision}T090000Z")),
                6 | 7 => ("CANCEL", id),
                _ => ("CANCEL", "STATUS:CANCELLED".to_owned()),
            };
            message(method, revision, &format!("{parties}|{lines}"))
        }));
        let (first, mut in_order) = (messages.remove(0), None);
        for _ in 0..5 {
            let office = Office::new().await;
            let mail = office.deliver(OUTSIDER, &first).await;
            office.click(&mail, Some(crate::Response::Accepted)).await.unwrap();
            for text in &messages {
                office.deliver(OUTSIDER, text).await;
            }
            let outcome = office.outcome().await;
            let wanted = in_order.get_or_insert_with(|| outcome.clone());
            assert_eq!(&outcome, wanted, "seed {seed}: {messages:#?}");
            messages.sort_by_cached_key(|_| entropy.bytes::<4>());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_cancellation_ends_only_an_answer_that_is_older() {
    let lines = format!("ORGANIZER:mailto:{OUTSIDER}|ATTENDEE:#user1|{START}");
    for (answered, wanted) in [(0, "user1 NEEDS-ACTION"), (2, "user1 ACCEPTED")] {
        let office = Office::new().await;
        for revision in [0, 2, 3] {
            let mail = office.deliver(OUTSIDER, &message("REQUEST", revision, &lines)).await;
            let answer = (revision == answered).then_some(crate::Response::Accepted);
            office.click(&mail, answer).await.unwrap();
        }
        office.deliver(OUTSIDER, &message("CANCEL", 1, &lines)).await;
        assert_eq!(answers(&stored(office.own(1).await).await), [wanted]);
    }
}
