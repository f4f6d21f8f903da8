//! User 1's request ends between its two writes, of which the first goes to user 4's calendar.

use groupware::{Put, ScheduleTag};

use super::*;

const PARTIES: &str = "ORGANIZER:#user1|ATTENDEE:#user2";

fn series(count: u32) -> String {
    event(&format!("{START}|RRULE:FREQ=DAILY;COUNT={count}|{PARTIES}"))
}

fn halves<'a>(own: &'a Collection, team: &'a Collection) -> (Put<'a>, Put<'a>) {
    let put = |collection, name: &str, text: String| Put {
        collection,
        name: name.to_owned(),
        bytes: text.into(),
        condition: Condition::Any,
        extra: Vec::new(),
    };
    (put(own, "u.ics", series(2)), put(team, "tail.ics", event(LATER)))
}

impl Office {
    async fn with_daily_meeting() -> Self {
        let office = Self::new().await;
        office.add_team().await;
        office.save(office.own(1).await, &series(9)).await;
        office
    }

    async fn pending_count(&self) -> usize {
        let mail = self.test.store.account(self.user(1));
        let records = outbox::list_records(&mail, outbox::PENDING_WRITE, "").await;
        records.unwrap().len()
    }

    /// Lets the user's jobs run, and then the time of a request pass.
    async fn time_out(&self, user: usize) {
        let worker = worker::Workers::default().register("scheduling");
        let mail = |user| self.test.store.account(self.user(user));
        self.scheduling.pass_jobs(&mail(user), true, &worker).await;
        let wait = self.scheduling.pass_pending(&mail(1), true, &worker).await.unwrap();
        self.test.clock.advance(wait.as_millis() as u64);
        self.scheduling.pass_pending(&mail(1), true, &worker).await;
    }

    async fn interrupt_split(&self, stores_tail: bool) {
        let (own, team) = (self.own(1).await, self.team(1).await);
        let (head, tail) = halves(&own, &team);
        self.scheduling.record_split(&head, &tail).await.unwrap();
        if stores_tail {
            let put = team.put(&tail.name, tail.bytes, &Condition::Any, ScheduleTag::New);
            put.await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_split_is_finished_only_if_the_new_series_exists() {
    for (stores_tail, count) in [(true, "COUNT=2"), (false, "COUNT=9")] {
        let office = Office::with_daily_meeting().await;
        office.interrupt_split(stores_tail).await;
        office.time_out(1).await;
        office.sent().await;
        assert!(stored(office.own(1).await).await.contains(count));
        assert!(stored(office.own(2).await).await.contains(count));
        assert_eq!(office.pending_count().await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_does_not_stop_an_interrupted_split() {
    let office = Office::with_daily_meeting().await;
    office.interrupt_split(true).await;
    let copy = office.own(2).await;
    let name = copy.find_uid("u").await.unwrap().unwrap().entry.name.clone();
    let answer = office.scheduling.respond(&copy, &name, None, crate::Response::Accepted);
    answer.await.unwrap();
    office.time_out(2).await;
    let text = stored(office.own(1).await).await;
    assert!(text.contains("COUNT=2"));
    assert_eq!(answers(&text), ["user2 ACCEPTED"]);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_split_overwrites_no_later_edit() {
    let office = Office::with_daily_meeting().await;
    office.interrupt_split(true).await;
    office.save(office.own(1).await, &series(5)).await;
    assert!(stored(office.own(1).await).await.contains("COUNT=5"));
    assert_eq!(office.pending_count().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_finished_or_refused_split_leaves_no_record() {
    for (level, is_valid) in [(7, true), (8, true), (8, false)] {
        let office = Office::with_daily_meeting().await;
        office.test.groups.set_level(level);
        let (own, team) = (office.own(1).await, office.team(1).await);
        let (mut head, tail) = halves(&own, &team);
        if !is_valid {
            head.bytes = series(2).replace("UID:u", "UID:other").into();
        }
        assert_eq!(office.scheduling.split(head, tail).await.is_ok(), is_valid);
        assert_eq!(office.pending_count().await, 0);
        assert_eq!(stored(office.own(1).await).await.contains("COUNT=2"), is_valid);
        assert_eq!(stored(office.team(1).await).await.is_empty(), !is_valid);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_second_attempt_leaves_the_new_series_to_the_first() {
    let office = Office::with_daily_meeting().await;
    office.interrupt_split(true).await;
    let (own, team) = (office.own(1).await, office.team(1).await);
    let (mut head, tail) = halves(&own, &team);
    head.bytes = series(2).replace("UID:u", "UID:other").into();
    assert!(office.scheduling.split(head, tail).await.is_err());
    office.time_out(1).await;
    assert!(stored(office.own(1).await).await.contains("COUNT=2"));
    assert!(!stored(office.team(1).await).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_move_is_finished_only_if_the_same_object_has_arrived() {
    for (arrived, is_moved) in [(Some(START), true), (Some(LATER), false), (None, false)] {
        let (office, any) = (Office::new().await, Condition::Any);
        office.add_team().await;
        office.save(office.own(1).await, &event(START)).await;
        let (own, team) = (office.own(1).await, office.team(1).await);
        let record = office.scheduling.record_move(&own, "u.ics", &any, &team, "u.ics");
        record.await.unwrap();
        if let Some(start) = arrived {
            let put = team.put("u.ics", event(start).into(), &any, ScheduleTag::New);
            put.await.unwrap();
        }
        office.sent().await;
        assert_eq!(stored(office.own(1).await).await.is_empty(), is_moved);
        assert_eq!(office.pending_count().await, 0);
    }
}
