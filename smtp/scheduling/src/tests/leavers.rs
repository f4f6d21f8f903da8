//! User 1 leaves. Her meeting has user 2, the room and an outsider as attendees.

use state::DirectoryOp;

use super::*;
use crate::Response;

impl Office {
    async fn with_leaver(is_hosted: bool) -> Self {
        let office = Self::with_room(None, false).await;
        office.add_team().await;
        let parties =
            format!("ORGANIZER:#user1|ATTENDEE:#user1|ATTENDEE:#user2|ATTENDEE:#user3|ATTENDEE:mailto:{OUTSIDER}");
        let calendar = if is_hosted {
            office.team(1).await
        } else {
            office.own(1).await
        };
        office.save(calendar, &event(&format!("{START}|{parties}"))).await;
        let copy = stored(office.own(2).await)
            .await
            .replace("END:VEVENT", &format!("{ALARM}|END:VEVENT").replace('|', "\r\n"));
        office.save(office.own(2).await, &copy).await;
        let calendar = office.own(2).await;
        office
            .scheduling
            .respond(&calendar, "u.ics", None, Response::Accepted)
            .await
            .unwrap();
        office.sent().await;
        office
    }

    async fn hand_over(&self, successor: usize) -> usize {
        let calendar_for = |_: &str| DEFAULT.to_owned();
        let passed = self
            .scheduling
            .hand_over_meetings(self.user(1), self.user(successor), &calendar_for);
        passed.await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_takes_over_with_the_answers_and_the_room() {
    for (successor, is_hosted) in [(2, false), (4, false), (2, true), (4, true)] {
        let office = Office::with_leaver(is_hosted).await;
        let room = office.test.store.account(office.user(3));
        room.set_quota(Some(1)).await.unwrap();
        assert_eq!(office.scheduling.count_meetings(office.user(1)).await.unwrap(), 1);
        assert_eq!(
            [office.hand_over(successor).await, office.hand_over(successor).await],
            [1, 0]
        );
        assert!(
            office.sent().await.is_empty(),
            "the update for the outsider does not use the outbox"
        );
        let calendar = || {
            office.open(
                successor,
                if is_hosted && successor == 4 { 4 } else { successor },
                Kind::Calendar,
                if is_hosted && successor == 4 { "team" } else { DEFAULT },
            )
        };
        let organizer = Some(format!("user{successor}@example.test"));
        for copy in [
            stored(calendar().await).await,
            stored(office.own(2).await).await,
            stored(office.own(3).await).await,
        ] {
            assert_eq!(Series::parse(copy.as_bytes()).unwrap().organizer(), organizer, "{copy}");
            assert_eq!(
                answers(&copy)[..3],
                ["user2 ACCEPTED", "user3 ACCEPTED", "host NEEDS-ACTION"]
            );
            assert!(copy.contains("SEQUENCE:1") && !copy.contains("user1"), "{copy}");
        }
        assert!(stored(office.own(2).await).await.contains("VALARM"));
        assert_eq!((office.own(1).await.count, office.busy_days().await), (0, vec![9]));
        room.set_quota(None).await.unwrap();
        let reply = format!("{START}|ORGANIZER:#user1|ATTENDEE;PARTSTAT=TENTATIVE:mailto:{OUTSIDER}");
        let reply = message("REPLY", 0, &reply);
        office
            .scheduling
            .receive(office.user(successor), OUTSIDER, &reply, None)
            .await
            .unwrap()
            .unwrap();
        let moved = stored(calendar().await).await.replace(START, LATER);
        office.save(calendar().await, &moved).await;
        assert_eq!(office.busy_days().await, [11]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_administrator_cancels_for_everybody() {
    let office = Office::with_leaver(false).await;
    for count in [1, 0] {
        assert_eq!(office.scheduling.cancel_meetings(office.user(1)).await.unwrap(), count);
    }
    office.sent().await;
    assert!(stored(office.own(2).await).await.contains("STATUS:CANCELLED"));
    assert!(office.busy_days().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_room_declines_its_bookings_before_it_is_removed() {
    for is_hosted in [false, true] {
        let office = Office::with_leaver(is_hosted).await;
        let scheduling = &office.scheduling;
        assert_eq!(scheduling.decline_bookings(office.user(2)).await.unwrap(), None);
        for count in [1, 0] {
            assert_eq!(scheduling.decline_bookings(office.user(3)).await.unwrap(), Some(count));
        }

        office.sent().await;
        assert_eq!(scheduling.wait_for_replies(office.user(3)).await.unwrap(), 0);
        let calendar = match is_hosted {
            true => office.team(1).await,
            false => office.own(1).await,
        };
        let text = stored(calendar).await;
        assert!(answers(&text).contains(&"user3 DECLINED".to_owned()), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_account_takes_its_meetings_along_even_those_just_deleted() {
    for is_deleted in [false, true] {
        let mut office = Office::with_leaver(false).await;
        if is_deleted {
            office.cut(office.own(1).await).await;
        }
        assert!(
            office
                .scheduling
                .announce_removal(office.user(1))
                .await
                .unwrap()
                .is_empty()
        );
        let account = office.user(1).id;
        office.test.directory_op(DirectoryOp::RemoveAccount { account }).await;
        office.test.accounts[0] = office.user(4).clone();
        assert!(office.sent().await.is_empty());
        let copy = stored(office.own(2).await).await;
        assert!(copy.contains("STATUS:CANCELLED") && copy.contains("VALARM"), "{copy}");
        assert!(office.busy_days().await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn the_leavers_undeleted_meeting_gets_the_room_only_once_the_successors_is_gone() {
    let office = Office::with_leaver(false).await;
    office.hand_over(4).await;
    let home = office.own(1).await.home().clone();
    let mut deleted = home.deleted(None).await.unwrap().0;
    deleted.retain(|it| !it.is_version);
    home.undelete(&[deleted[0].id.clone()]).await.unwrap();
    office.sent().await;
    let text = stored(office.own(1).await).await;
    assert!(answers(&text).contains(&"user3 DECLINED".to_owned()), "{text}");
    office.delete(office.own(4).await).await;
    office.save(office.own(1).await, &text.replace(START, LATER)).await;
    assert_eq!(office.busy_days().await, [11]);
}

fn meeting_of_leaver(attendees: &str) -> String {
    event(&format!("{START}|ORGANIZER:#user1|{attendees}"))
}

async fn organizer_in(calendar: Collection) -> String {
    let series = Series::parse(stored(calendar).await.as_bytes()).unwrap();
    series.organizer().unwrap()
}

impl Office {
    async fn with_team() -> Self {
        let office = Self::with_room(None, false).await;
        office.add_team().await;
        office
    }

    async fn import_for_team(&self, importer: usize, text: String) {
        self.team(importer).await.import(text.into()).await.unwrap();
        self.sent().await;
    }

    async fn meetings_of_leaver(&self) -> usize {
        self.scheduling.count_meetings(self.user(1)).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_meeting_that_the_leaver_has_imported_into_a_shared_calendar_passes_on() {
    for (attendee, busy_days) in [("#user3", vec![9]), ("mailto:host@partner.test", vec![])] {
        let office = Office::with_team().await;
        let text = meeting_of_leaver(&format!("ATTENDEE:{attendee}"));
        office.import_for_team(1, text).await;
        assert_eq!(office.meetings_of_leaver().await, 1);

        assert_eq!(office.hand_over(2).await, 1);
        office.sent().await;

        assert_eq!(organizer_in(office.team(2).await).await, "user2@example.test");
        assert_eq!(office.busy_days().await, busy_days);
        assert_eq!(office.meetings_of_leaver().await, 0);
        assert_eq!(office.scheduling.count_meetings(office.user(2)).await.unwrap(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_meeting_that_the_leaver_has_imported_into_a_shared_calendar_is_canceled() {
    let office = Office::with_team().await;
    office.import_for_team(1, meeting_of_leaver("ATTENDEE:#user3")).await;

    for count in [1, 0] {
        assert_eq!(office.scheduling.cancel_meetings(office.user(1)).await.unwrap(), count);
    }
    office.sent().await;

    assert!(stored(office.team(2).await).await.contains("STATUS:CANCELLED"));
    assert!(office.busy_days().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn what_a_colleague_has_imported_is_no_meeting_of_the_leaver() {
    let office = Office::with_team().await;
    office.import_for_team(2, meeting_of_leaver("ATTENDEE:#user3")).await;

    assert_eq!(office.hand_over(4).await, 0);
    assert_eq!(organizer_in(office.team(2).await).await, "user1@example.test");
}

#[tokio::test(start_paused = true)]
async fn an_imported_copy_gets_the_new_organizer_and_is_no_second_meeting() {
    let office = Office::with_team().await;
    let text = meeting_of_leaver("ATTENDEE:#user3");
    office.save(office.own(1).await, &text).await;
    office.import_for_team(1, text).await;
    assert_eq!(office.meetings_of_leaver().await, 1);

    for count in [1, 0] {
        assert_eq!(office.hand_over(2).await, count);
    }
    office.sent().await;

    assert_eq!(organizer_in(office.own(2).await).await, "user2@example.test");
    assert_eq!(organizer_in(office.team(2).await).await, "user2@example.test");
    assert_eq!(office.busy_days().await, [9]);
}

#[tokio::test(start_paused = true)]
async fn an_imported_copy_does_not_revive_a_meeting_that_is_canceled_or_deleted() {
    for is_deleted in [false, true] {
        let office = Office::with_team().await;
        let text = meeting_of_leaver("ATTENDEE:#user2");
        office.save(office.own(1).await, &text).await;
        office.import_for_team(1, text).await;

        if is_deleted {
            office.delete(office.own(1).await).await;
        } else {
            assert_eq!(office.scheduling.cancel_meetings(office.user(1)).await.unwrap(), 1);
        }

        assert_eq!(office.hand_over(4).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_import_stays_as_a_copy_if_the_successor_has_an_invitation() {
    let office = Office::with_team().await;
    let text = meeting_of_leaver("ATTENDEE:#user2|ATTENDEE:#user3");
    office.own(2).await.import(text.clone().into()).await.unwrap();
    office.import_for_team(1, text).await;

    for count in [1, 0] {
        assert_eq!(office.hand_over(2).await, count);
    }
    office.sent().await;

    assert_eq!(organizer_in(office.own(2).await).await, "user2@example.test");
    assert_eq!(organizer_in(office.team(2).await).await, "user2@example.test");
    assert_eq!(office.busy_days().await, [9]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_for_the_holders_own_import() {
    let office = Office::with_team().await;
    let private = meeting_of_leaver("ATTENDEE:#user2");
    office.own(4).await.import(private.into()).await.unwrap();
    office.import_for_team(1, meeting_of_leaver("ATTENDEE:#user3")).await;

    assert_eq!(office.scheduling.cancel_meetings(office.user(1)).await.unwrap(), 1);
    office.sent().await;

    assert!(stored(office.team(2).await).await.contains("STATUS:CANCELLED"));
    assert!(!stored(office.own(4).await).await.contains("STATUS:CANCELLED"));
}

#[tokio::test(start_paused = true)]
async fn an_import_of_a_meeting_that_has_passed_to_someone_else_is_left_alone() {
    let office = Office::with_team().await;
    let text = meeting_of_leaver("ATTENDEE:#user3");
    office.save(office.own(1).await, &text).await;
    office.hand_over(2).await;
    office.import_for_team(1, text).await;

    assert_eq!(office.scheduling.cancel_meetings(office.user(1)).await.unwrap(), 0);
    assert_eq!(office.busy_days().await, [9]);
}
