//! A survivor has booked the room, user 3, for user 1. It stops before it has checked that booking, and the two
//! accounts are merged one after the other.

use groupware::ScheduleTag;

use super::*;

impl Office {
    /// Stores the meeting of user 1, or the room's booking for it. The checks that this asks for are not made yet.
    async fn store_accepted(&self, user: usize) {
        let holder = match user {
            1 => String::new(),
            _ => format!(
                ";X-EVERPOST-DTSTAMP=20230101T000000Z;X-EVERPOST-HOLDER={}",
                self.user(1).id
            ),
        };
        let text = event(&format!(
            "{START}|ORGANIZER{holder}:#user1|ATTENDEE;PARTSTAT=ACCEPTED:#user3"
        ));

        let calendar = self.own(user).await;
        let put = calendar.put("u.ics", text.into(), &Condition::Absent, ScheduleTag::New);
        put.await.unwrap();
    }

    /// Leaves an account as it is when only its own group has been merged, and lets five seconds pass.
    async fn merge_first(&self, user: usize) {
        let group = self.user(user).group;
        self.test.groups.set_alone(group, Some(true));
        self.store_accepted(user).await;
        self.test.groups.set_alone(group, None);

        self.work_for_five_seconds().await;
    }

    async fn work_for_five_seconds(&self) {
        let worker = worker::Workers::default().register("scheduling");
        for _ in 0..5 {
            self.test.clock.advance(1000);
            for account in &self.test.accounts {
                let mail = self.test.store.account(account);
                self.scheduling.pass(&mail, true, &worker).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_room_is_not_asked_again_before_its_own_merge() {
    let office = Office::with_room(None, false).await;
    office.book(2, START).await;

    office.merge_first(1).await;
    assert_eq!(office.booked(1).await, "ACCEPTED");

    office.store_accepted(3).await;
    assert!(office.sent().await.is_empty());
    assert_eq!(office.booked(1).await, "ACCEPTED");
}

#[tokio::test(start_paused = true)]
async fn a_booking_is_not_canceled_before_the_merge_of_its_meeting() {
    let office = Office::with_room(None, false).await;

    office.merge_first(3).await;
    assert_eq!(office.busy_days().await, [9]);

    office.store_accepted(1).await;
    assert!(office.sent().await.is_empty());
    assert_eq!(office.busy_days().await, [9]);
}

#[tokio::test(start_paused = true)]
async fn a_request_does_not_take_the_time_of_a_booking_whose_meeting_is_not_merged_yet() {
    let office = Office::with_room(None, false).await;
    office.merge_first(3).await;

    office.ask(2, START).await;
    office.work_for_five_seconds().await;
    office.store_accepted(1).await;

    assert_eq!(office.sent().await, ["user2 user3 Invitation", "user3 user2 Declined"]);
    assert_eq!(office.booked(1).await, "ACCEPTED");
}

#[tokio::test(start_paused = true)]
async fn the_check_is_made_even_if_the_other_merge_brings_nothing() {
    let office = Office::with_room(None, false).await;

    office.merge_first(1).await;
    office.sent().await;
    assert_eq!(office.busy_days().await, [9]);
}
