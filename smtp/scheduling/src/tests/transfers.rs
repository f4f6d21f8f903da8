//! The calendars of user 4 pass to user 2. One of them has a meeting of user 1 in the room, user 3.

use groupware::OwnershipTransfer;

use super::*;

/// How the meeting has come into the team's calendar.
#[derive(Clone, Copy, Debug)]
enum Origin {
    Created,
    Imported,
}

fn meeting(attendees: &str) -> String {
    event(&format!("{START}|ORGANIZER:#user1|ATTENDEE:#user3|{attendees}"))
}

impl Office {
    /// User 2 has a copy of the meeting, as an attendee.
    async fn with_invited_heir(origin: Origin) -> Self {
        let office = Self::with_room(None, false).await;
        office.add_team().await;
        let text = meeting("ATTENDEE:#user2");
        match origin {
            Origin::Created => drop(office.save(office.team(1).await, &text).await),
            Origin::Imported => {
                office.team(1).await.import(text.clone().into()).await.unwrap();
                office.own(2).await.import(text.into()).await.unwrap();
                office.sent().await;
            }
        }

        assert_eq!(office.busy_days().await, [9]);
        office
    }

    fn transfer(&self) -> OwnershipTransfer {
        let groupware = &self.scheduling.groupware;
        OwnershipTransfer::new(
            groupware,
            "0123456789abcdef",
            self.user(4),
            self.user(2),
            Arc::default(),
        )
    }

    /// The stages of a transfer until the originals are cleared.
    async fn copy_and_rehost(&self) -> Result<(), Error> {
        let transfer = self.transfer();
        transfer.begin_copying().await.unwrap();
        transfer.copy_collections().await.unwrap();
        transfer.share_collections().await.unwrap();
        self.scheduling.rehost(&transfer).await
    }

    /// Makes the whole transfer, and has the room check its bookings afterwards. Returns the mail that follows.
    async fn transfer_and_review(&self) -> Vec<String> {
        self.copy_and_rehost().await.unwrap();
        self.copy_and_rehost().await.unwrap();
        self.transfer().clear_collections().await.unwrap();

        self.scheduling.review_room(self.user(3), 0).await.unwrap();
        self.sent().await
    }

    async fn transferred_team(&self, user: usize) -> Collection {
        let name = self.transfer().collection_name("team");
        self.open(user, 2, Kind::Calendar, &name).await
    }
}

#[tokio::test(start_paused = true)]
async fn the_heir_hosts_a_meeting_to_which_it_is_not_invited() {
    let office = Office::with_room(None, false).await;
    office.add_team().await;
    office.save(office.team(1).await, &meeting("SUMMARY:Plan")).await;

    assert!(office.transfer_and_review().await.is_empty());
    assert_eq!(office.busy_days().await, [9]);
    assert_eq!(office.own(1).await.count, 0);

    let moved = stored(office.transferred_team(1).await).await.replace(START, LATER);
    office.save(office.transferred_team(1).await, &moved).await;
    assert_eq!(office.busy_days().await, [11]);
}

#[tokio::test(start_paused = true)]
async fn a_meeting_to_which_the_heir_is_invited_goes_to_its_organizer_and_keeps_the_room() {
    for origin in [Origin::Created, Origin::Imported] {
        let office = Office::with_invited_heir(origin).await;

        assert!(office.transfer_and_review().await.is_empty(), "{origin:?}");
        assert_eq!(office.busy_days().await, [9], "{origin:?}");
        assert!(
            office
                .scheduling
                .hosts_for(office.user(2), "u")
                .await
                .unwrap()
                .is_none()
        );

        let calendar = office.own(1).await;
        let object = calendar.find_uid("u").await.unwrap().unwrap();
        let moved = stored(office.own(1).await).await.replace(START, LATER);
        let put = office
            .scheduling
            .put(&calendar, &object.entry.name, moved.into(), &Condition::Any);
        put.await.unwrap();
        office.sent().await;
        assert_eq!(office.busy_days().await, [11], "{origin:?}");
        assert!(stored(office.own(2).await).await.contains(LATER), "{origin:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_import_of_a_meeting_that_was_canceled_does_not_return_to_its_organizer() {
    let office = Office::with_room(None, false).await;
    office.add_team().await;
    let text = meeting("ATTENDEE:#user2");
    office.save(office.own(1).await, &text).await;
    office.team(1).await.import(text.into()).await.unwrap();
    office.sent().await;
    office.delete(office.own(1).await).await;
    assert!(office.busy_days().await.is_empty());

    office.transfer_and_review().await;
    assert_eq!(office.own(1).await.count, 0);
    assert!(office.busy_days().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_transfer_names_the_organizer_who_has_no_room_for_the_meeting() {
    let office = Office::with_invited_heir(Origin::Created).await;
    let organizer = office.test.store.account(office.user(1));
    organizer.set_quota(Some(1)).await.unwrap();

    let error = office.copy_and_rehost().await.unwrap_err().to_string();
    assert!(error.contains("user1@example.test, whose quota is used up"), "{error}");

    organizer.set_quota(None).await.unwrap();
    office.transfer_and_review().await;
    assert_eq!(office.busy_days().await, [9]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_transfer_does_not_revive_a_meeting_that_its_organizer_has_deleted_since() {
    let office = Office::with_invited_heir(Origin::Created).await;
    office.copy_and_rehost().await.unwrap();
    office.delete(office.own(1).await).await;

    office.transfer_and_review().await;
    assert_eq!(office.own(1).await.count, 0);
    assert!(office.busy_days().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_room_stays_booked_if_the_organizer_cannot_take_the_meeting() {
    let office = Office::with_invited_heir(Origin::Created).await;
    let plain = event(&format!("{LATER}|SUMMARY:Mine"));
    office.own(1).await.import(plain.into()).await.unwrap();

    office.transfer_and_review().await;
    assert_eq!(office.busy_days().await, [9]);
    assert!(stored(office.own(1).await).await.contains("SUMMARY:Mine"));
}

#[tokio::test(start_paused = true)]
async fn a_meeting_does_not_move_to_an_organizer_who_has_lost_its_calendar() {
    let office = Office::with_invited_heir(Origin::Created).await;
    let team = office.team(4).await;
    team.share("@example.test", Some(Rights::Read)).await.unwrap();

    office.transfer_and_review().await;
    assert_eq!(office.own(1).await.count, 0);
    assert_eq!(office.busy_days().await, [9]);
}
