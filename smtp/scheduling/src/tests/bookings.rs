//! The bookings of the room, user 3, follow meetings that change without an invitation.

use groupware::ScheduleTag;
use vobject::TimeRange;

use super::*;

const WEEKLY: &str = "RRULE:FREQ=WEEKLY";
const SECOND_WEEK: &str = "DTSTART:20400116T090000Z";

/// A user's meeting with the room.
fn meeting(uid: &str, user: usize, answer: &str, lines: &str) -> String {
    let text = event(&format!(
        "{lines}|ORGANIZER:#user{user}|ATTENDEE;PARTSTAT={answer}:#user3"
    ));
    text.replace("UID:u", &format!("UID:{uid}"))
}

impl Office {
    /// The days in January 2040 on which the room is busy at nine.
    pub(super) async fn busy_days(&self) -> Vec<i64> {
        let (start, day) = (2_208_988_800, 24 * 3600);
        let (range, room) = (
            TimeRange {
                start,
                end: start + 31 * day,
            },
            ["user3@example.test".to_owned()],
        );
        let busy = self.scheduling.busy(self.user(2), &room, range).await.unwrap();
        let periods = busy.into_iter().flatten().flatten();
        periods.map(|it| (it.range.start - start) / day + 1).collect()
    }

    async fn answer_in(&self, calendar: Collection, uid: &str) -> String {
        let object = calendar.find_uid(uid).await.unwrap().unwrap();
        answers(str::from_utf8(&object.bytes).unwrap())
            .join(" ")
            .replace("user3 ", "")
    }

    async fn put(&self, calendar: Collection, uid: &str, text: String) {
        let name = format!("{uid}.ics");
        let put = self.scheduling.put(&calendar, &name, text.into(), &Condition::Any);
        put.await.unwrap();
    }

    async fn survey(&self) {
        let rooms = std::slice::from_ref(self.user(3));
        self.scheduling.survey(rooms).await.unwrap();
        self.sent().await;
    }

    async fn import(&self, user: usize, text: String) -> Vec<String> {
        self.own(user).await.import(text.into()).await.unwrap();
        self.sent().await
    }
}

#[tokio::test(start_paused = true)]
async fn the_second_half_of_a_series_gets_the_room_when_the_first_gives_way() {
    let office = Office::with_room(None, false).await;
    office.book(1, &format!("{START}|{WEEKLY}")).await;
    office.book(2, SECOND_WEEK).await;
    let tail = meeting("tail", 1, "ACCEPTED", &format!("{SECOND_WEEK}|{WEEKLY}"));
    office.put(office.own(1).await, "tail", tail).await;
    office.sent().await;
    assert_eq!(office.answer_in(office.own(1).await, "tail").await, "DECLINED");
    let mail = office.book(1, &format!("{START}|{WEEKLY};COUNT=1")).await;
    assert_eq!(mail, ["user1 Accepted"]);
    assert_eq!(office.answer_in(office.own(1).await, "tail").await, "ACCEPTED");
    assert_eq!(office.busy_days().await, [9, 16, 23, 30]);
    // Another organizer has been told to look elsewhere.
    office
        .scheduling
        .delete(&office.own(1).await, "tail.ics", &Condition::Any, true)
        .await
        .unwrap();
    office.sent().await;
    assert_eq!(
        (office.booked(2).await.as_str(), office.busy_days().await),
        ("DECLINED", vec![9])
    );
}

#[tokio::test(start_paused = true)]
async fn a_reconsidered_series_shows_the_occurrence_that_stays_declined() {
    let office = Office::with_room(None, false).await;
    office.book(1, START).await;
    office.book(2, SECOND_WEEK).await;
    let both = meeting("both", 1, "NEEDS-ACTION", &format!("{START}|{WEEKLY};COUNT=2"));
    office.put(office.own(1).await, "both", both).await;
    office.sent().await;
    assert_eq!(office.answer_in(office.own(1).await, "both").await, "DECLINED");
    office.delete(office.own(1).await).await;
    assert_eq!(office.answer_in(office.own(1).await, "both").await, "ACCEPTED DECLINED");
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_the_cancellation_that_is_on_its_way() {
    let office = Office::with_room(None, false).await;
    office.book(1, START).await;
    office.cut(office.own(1).await).await;
    office.ask(2, START).await;
    let worker = worker::Workers::default().register("scheduling");
    for user in [2, 3, 3, 2] {
        let mail = office.test.store.account(office.user(user));
        office.scheduling.pass(&mail, true, &worker).await;
    }
    assert_eq!(office.booked(2).await, "NEEDS-ACTION");
    office.test.clock.advance(crate::job::DEFERRAL_MILLIS);
    office.sent().await;
    assert_eq!(office.booked(2).await, "ACCEPTED");
}

#[tokio::test(start_paused = true)]
async fn an_import_books_moves_and_frees_the_room_and_only_a_refusal_is_mailed() {
    let office = Office::with_room(None, false).await;
    let first = meeting("1", 1, "ACCEPTED", START);
    assert!(office.import(1, first.clone()).await.is_empty());
    assert_eq!(office.busy_days().await, [9]);
    assert_eq!(office.own(1).await.import(first.into()).await.unwrap().unchanged, 1);
    assert_eq!(
        office.import(2, meeting("2", 2, "ACCEPTED", START)).await,
        ["user3 user2 Declined"]
    );
    assert_eq!(office.answer_in(office.own(2).await, "2").await, "DECLINED");
    assert!(
        office
            .import(1, meeting("1", 1, "NEEDS-ACTION", LATER))
            .await
            .is_empty()
    );
    assert_eq!(office.answer_in(office.own(1).await, "1").await, "ACCEPTED");
    assert_eq!(office.busy_days().await, [11]);
    office.import(1, event(LATER).replace("UID:u", "UID:1")).await;
    office.import(4, meeting("4", 4, "DECLINED", START)).await;
    // An attendee's copy books nothing.
    office.import(4, meeting("5", 1, "ACCEPTED", START)).await;
    assert!(office.busy_days().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_its_organizers_import_into_a_shared_calendar_books_the_room() {
    for (importer, days) in [(1, vec![9]), (2, vec![])] {
        let office = Office::with_room(None, false).await;
        office.add_team().await;
        let text = meeting("u", 1, "ACCEPTED", START);
        office.team(importer).await.import(text.into()).await.unwrap();
        office.sent().await;
        assert_eq!(office.busy_days().await, days);
        office.delete(office.team(2).await).await;
        assert!(office.busy_days().await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_survey_finds_what_was_imported_before_the_upgrade() {
    let office = Office::with_room(None, false).await;
    office.test.groups.set_level(7);
    office.import(1, meeting("1", 1, "ACCEPTED", START)).await;
    for (level, days) in [(7, vec![]), (8, vec![9])] {
        office.test.groups.set_level(level);
        office
            .scheduling
            .survey(std::slice::from_ref(office.user(3)))
            .await
            .unwrap();
        assert!(office.sent().await.is_empty());
        assert_eq!(office.busy_days().await, days);
    }
}

#[tokio::test(start_paused = true)]
async fn a_survey_frees_the_room_of_a_meeting_that_went_before_the_upgrade() {
    for (is_gone, is_elsewhere, days) in [(true, false, vec![]), (false, false, vec![9]), (true, true, vec![9])] {
        let office = Office::with_room(None, false).await;
        office.test.groups.set_level(7);
        office.book(1, START).await;
        if is_elsewhere {
            // As if the organizer's address had been user 2's.
            let meeting = office.own(1).await.get("u.ics").await.unwrap().unwrap();
            office.import(2, String::from_utf8(meeting.bytes).unwrap()).await;
        }
        if is_gone {
            office.own(1).await.delete("u.ics", &Condition::Any).await.unwrap();
        }
        office.test.groups.set_level(8);
        office.scheduling.review_room(office.user(3), 0).await.unwrap();
        office.sent().await;
        assert_eq!(office.busy_days().await, [9]);
        office.survey().await;
        assert_eq!(office.busy_days().await, days);
    }
}

#[tokio::test(start_paused = true)]
async fn a_survey_tells_old_bookings_from_mailed_and_imported_ones() {
    const OURS: &str = "-//Everpost//Everpost//EN";
    let (colleague, leaver) = ("user4@example.test", "leaver@example.test");
    for (organizer, product, way, days) in [
        (colleague, OURS, "calendar", vec![]),
        (leaver, OURS, "calendar", vec![]),
        (OUTSIDER, OURS, "calendar", vec![9]),
        (colleague, OURS, "mail", vec![9]),
        (colleague, OURS, "import", vec![9]),
        (colleague, "-//Other//EN", "mail", vec![9]),
        (colleague, "-//Other//EN", "mail of long ago", vec![9]),
    ] {
        let office = Office::with_room(None, true).await;
        office.test.groups.set_level(7);
        let lines = format!("{START}|ORGANIZER:mailto:{organizer}|ATTENDEE;PARTSTAT=ACCEPTED:#user3");
        let made_by = |text: String| text.replace("VERSION", &format!("PRODID:{product}\r\nVERSION"));
        let (room, request) = (office.user(3), made_by(message("REQUEST", 0, &lines)));
        if way == "import" {
            office.import(3, made_by(event(&lines))).await;
        } else {
            let purpose = (way == "calendar").then_some(crate::job::Purpose::Invite);
            let received = office.scheduling.receive(room, organizer, &request, purpose);
            received.await.unwrap().unwrap();
            office.sent().await;
        }
        if way == "mail of long ago" {
            let mail = office.test.store.account(room);
            let history = outbox::list_records(&mail, "itip-received", "").await.unwrap();
            let removal = crate::records::removal("itip-received", &history[0].name);
            mail.change_records(vec![removal]).await.unwrap();
        }
        office.test.groups.set_level(8);
        assert_eq!(office.busy_days().await, [9], "{organizer} {product} {way}");
        office.survey().await;
        assert_eq!(office.busy_days().await, days, "{organizer} {product} {way}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_calendar_frees_its_rooms_and_undeleting_it_asks_for_them_again() {
    for (organizer, is_taken) in [(4, false), (1, false), (4, true)] {
        let office = Office::with_room(None, false).await;
        office.add_team().await;
        office
            .save(
                office.team(organizer).await,
                &meeting("u", organizer, "NEEDS-ACTION", START),
            )
            .await;
        assert_eq!(office.busy_days().await, [9]);
        office.team(4).await.remove().await.unwrap();
        assert!(office.sent().await.is_empty());
        assert!(office.busy_days().await.is_empty());
        if is_taken {
            assert_eq!(office.book(2, START).await, ["user2 Accepted"]);
        }
        let home = office.own(4).await.home().clone();
        let deleted = home.deleted(None).await.unwrap().0;
        home.undelete(&[deleted[0].id.clone()]).await.unwrap();
        office.sent().await;
        let wanted = if is_taken { "DECLINED" } else { "ACCEPTED" };
        assert_eq!(office.answer_in(office.team(4).await, "u").await, wanted);
        assert_eq!(office.busy_days().await, [9]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_edit_moves_the_booking_and_a_move_to_a_host_keeps_it() {
    let office = Office::with_room(None, false).await;
    office.add_team().await;
    office.book(1, START).await;
    let (own, text) = (office.own(1).await, meeting("1", 1, "ACCEPTED", LATER));
    let put = office
        .scheduling
        .put_by(Writer::SilentClient, &own, "u.ics", text.into(), &Condition::Any);
    put.await.unwrap();
    assert!(office.sent().await.is_empty());
    assert_eq!(
        (office.booked(1).await.as_str(), office.busy_days().await),
        ("ACCEPTED", vec![11])
    );
    let (own, team) = (office.own(1).await, office.team(1).await);
    let moved = office
        .scheduling
        .move_to(&own, "u.ics", &Condition::Any, &team, "u.ics", false);
    moved.await.unwrap();
    office.sent().await;
    office.team(4).await.unshare_all().await.unwrap();
    office.scheduling.review_room(office.user(3), 0).await.unwrap();
    office.sent().await;
    assert_eq!(office.busy_days().await, [11]);
    office.delete(office.team(4).await).await;
    assert!(office.busy_days().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_review_or_a_request_finds_a_meeting_that_went_unannounced_but_spares_a_booking_by_mail() {
    for is_reviewed in [true, false] {
        let office = Office::with_room(None, false).await;
        office.book(1, START).await;
        let text = message("REQUEST", 0, &format!("{LATER}|ORGANIZER:#user4|ATTENDEE:#user3"));
        let received = office
            .scheduling
            .receive(office.user(3), "user4@example.test", &text, None);
        received.await.unwrap().unwrap();
        office.test.groups.set_level(7);
        office.own(1).await.delete("u.ics", &Condition::Any).await.unwrap();
        office.sent().await;
        office.test.groups.set_level(8);
        assert_eq!(office.busy_days().await, [9, 11]);
        if is_reviewed {
            office.scheduling.review_room(office.user(3), 0).await.unwrap();
            office.sent().await;
            assert_eq!(office.busy_days().await, [11]);
        }
        assert_eq!(office.book(2, LATER).await, ["user2 Declined"]);
        assert_eq!(office.book(2, START).await, ["user2 Accepted"]);
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_survivor_has_changed_is_checked_again_after_the_merge() {
    let office = Office::with_room(None, false).await;
    office.book(1, START).await;
    let (text, group) = (
        office.own(1).await.get("u.ics").await.unwrap().unwrap().bytes,
        office.user(1).group,
    );
    office.test.groups.set_alone(group, Some(true));
    office.own(1).await.delete("u.ics", &Condition::Any).await.unwrap();
    office.test.clock.advance(1000);
    let (worker, mail) = (
        worker::Workers::default().register("scheduling"),
        office.test.store.account(office.user(1)),
    );
    office.scheduling.pass(&mail, true, &worker).await;
    assert!(office.busy_days().await.is_empty());
    office.test.groups.set_alone(group, None);
    // The other side has changed the meeting, so the merge brings it back.
    let home = office.scheduling.groupware.unchecked(office.user(1)).await.unwrap();
    let calendar = home.collection(Kind::Calendar, DEFAULT).await.unwrap();
    calendar
        .put("u.ics", text, &Condition::Absent, ScheduleTag::New)
        .await
        .unwrap();
    office.sent().await;
    assert_eq!(office.busy_days().await, [9]);
}

#[tokio::test(start_paused = true)]
async fn a_room_answers_a_meeting_in_its_own_calendar() {
    let office = Office::with_room(None, false).await;
    office
        .own(3)
        .await
        .share("@example.test", Some(Rights::Write))
        .await
        .unwrap();
    for (user, wanted) in [(1, "ACCEPTED"), (2, "DECLINED")] {
        let (uid, open) = (user.to_string(), || office.open(user, 3, Kind::Calendar, DEFAULT));
        office
            .put(open().await, &uid, meeting(&uid, user, "ACCEPTED", START))
            .await;
        office.sent().await;
        assert_eq!(office.answer_in(open().await, &uid).await, wanted);
    }
}

#[tokio::test(start_paused = true)]
async fn whole_days_lie_in_the_rooms_time_zone() {
    for (zone, wanted) in [(None, "DECLINED"), (Some("America/Los_Angeles"), "ACCEPTED")] {
        let office = Office::with_room(None, false).await;
        let (directory, id) = (office.test.store.directory(), office.user(3).id);
        let mut room = directory.resource(id).await.unwrap();
        room.time_zone = zone.map(str::to_owned);
        directory.set_resource(id, room).await.unwrap();
        office.book(1, "DTSTART;TZID=America/Los_Angeles:20400109T160000").await;
        let text = meeting("u", 2, "NEEDS-ACTION", "DTSTART;VALUE=DATE:20400110");
        office.save(office.own(2).await, &text.replace("PT1H", "P1D")).await;
        assert_eq!(office.booked(2).await, wanted);
    }
}
