//! A client deletes a meeting, and stores it again.

use super::*;
use crate::Response;
use crate::job::DEFERRAL_MILLIS;

impl Office {
    async fn with_meeting(organizer: usize, attendee: usize, answer: Option<Response>) -> Self {
        let office = Self::new().await;
        office.add_team().await;
        let text = event(&format!("{START}|ORGANIZER:#user{organizer}|ATTENDEE:#user{attendee}"));
        office.save(office.own(organizer).await, &text).await;
        if let Some(answer) = answer {
            let calendar = office.own(attendee).await;
            office
                .scheduling
                .respond(&calendar, "u.ics", None, answer)
                .await
                .unwrap();
            office.sent().await;
        }
        office
    }

    /// Deletes the meeting as a client, and gives the worker a turn.
    pub(super) async fn cut(&self, calendar: Collection) {
        let deleted = self
            .scheduling
            .delete_by(Writer::Client, &calendar, "u.ics", &Condition::Any, true);
        deleted.await.unwrap();
        let worker = worker::Workers::default().register("scheduling");
        self.scheduling
            .pass(&self.test.store.account(calendar.owner()), true, &worker)
            .await;
    }

    async fn sent_after_deferral(&self) -> Vec<String> {
        self.test.clock.advance(DEFERRAL_MILLIS);
        self.sent().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_and_a_copy_move_a_meeting_without_mail() {
    for (organizer, attendee, mover) in [(4, 2, 4), (2, 4, 4), (1, 2, 1)] {
        let office = Office::with_meeting(organizer, attendee, Some(Response::Accepted)).await;
        let text = stored(office.own(mover).await).await;
        office.cut(office.own(mover).await).await;
        assert_eq!(office.save(office.team(mover).await, &text).await, [""; 0]);
        office.cut(office.team(mover).await).await;
        assert_eq!(office.save(office.own(mover).await, &text).await, [""; 0]);
        for user in [organizer, attendee] {
            let copy = stored(office.own(user).await).await;
            assert_eq!(answers(&copy), [format!("user{attendee} ACCEPTED")]);
            assert!(!copy.contains("CANCELLED"), "{copy}");
        }
        office.cut(office.own(mover).await).await;
        assert_eq!(office.sent_after_deferral().await.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_keeps_newer_answers_and_sends_only_its_changes() {
    let office = Office::with_meeting(4, 2, Some(Response::Accepted)).await;
    let text = event(&format!("{START}|ORGANIZER:#user4|ATTENDEE:#user2|LOCATION:Hall"));
    office.cut(office.own(4).await).await;
    assert_eq!(
        office.save(office.team(4).await, &text).await,
        ["user4 user2 Updated invitation"]
    );
    assert_eq!(answers(&stored(office.team(4).await).await), ["user2 ACCEPTED"]);
}

#[tokio::test(start_paused = true)]
async fn a_late_copy_supersedes_the_cancellation_and_asks_again() {
    for organizer in [4, 1] {
        let office = Office::with_meeting(organizer, 2, Some(Response::Accepted)).await;
        let text = stored(office.own(organizer).await).await;
        office.cut(office.own(organizer).await).await;
        office.sent_after_deferral().await;
        assert!(stored(office.own(2).await).await.contains("SEQUENCE:1"));
        let sent = office.save(office.team(organizer).await, &text).await;
        assert_eq!(sent, [format!("user{organizer} user2 Invitation")]);
        for calendar in [office.team(organizer).await, office.own(2).await] {
            let copy = stored(calendar).await;
            assert!(copy.contains("SEQUENCE:2") && !copy.contains("CANCELLED"), "{copy}");
            assert_eq!(answers(&copy), ["user2 NEEDS-ACTION"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_attendees_late_copy_takes_the_refusal_back() {
    for answer in [None, Some(Response::Accepted)] {
        let office = Office::with_meeting(2, 4, answer).await;
        let text = stored(office.own(4).await).await;
        office.cut(office.own(4).await).await;
        assert_eq!(office.sent_after_deferral().await, ["user4 user2 Declined"]);
        office.save(office.team(4).await, &text).await;
        assert_eq!(answers(&stored(office.own(2).await).await), answers(&text));
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_copy_or_another_writers_withdraws_no_cancellation() {
    for (organizer, writer, quota) in [(4, 4, Some(1)), (1, 1, Some(1)), (4, 3, None)] {
        let office = Office::with_meeting(organizer, 2, None).await;
        let (text, host) = (
            stored(office.own(organizer).await).await,
            office.test.store.account(office.user(4)),
        );
        office.cut(office.own(organizer).await).await;
        let text = text.replace("UID:", &format!("LOCATION:{}\r\nUID:", "x".repeat(10_000)));
        host.set_quota(quota).await.unwrap();
        let copied = office
            .create(Writer::Client, office.team(writer).await, "u.ics", &text)
            .await;
        assert_eq!(copied.is_ok(), quota.is_none());
        host.set_quota(None).await.unwrap();
        assert_eq!(
            office.sent_after_deferral().await[0],
            format!("user{organizer} user2 Canceled")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn beside_older_nodes_nothing_is_deferred() {
    let office = Office::with_meeting(4, 2, None).await;
    office.test.groups.set_level(6);
    office.cut(office.own(4).await).await;
    assert_eq!(office.sent().await, ["user4 user2 Canceled"]);
}
