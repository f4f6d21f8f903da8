//! Answering and moving meetings as clients do it.

use super::*;

fn accepted_by_thunderbird(organizer: &str, start: &str) -> String {
    event(&format!(
        "{start}|ORGANIZER;SCHEDULE-AGENT=CLIENT:{organizer}|ATTENDEE;PARTSTAT=ACCEPTED:#user4|{ALARM}"
    ))
}

#[tokio::test(start_paused = true)]
async fn the_server_replies_for_thunderbird_alone() {
    for (writer, mail) in [
        (Writer::Thunderbird, &["user4 host Accepted"][..]),
        (Writer::Client, &[]),
    ] {
        let office = Office::new().await;
        let text = accepted_by_thunderbird(&format!("mailto:{OUTSIDER}"), START);
        office
            .create(writer, office.own(4).await, "u.ics", &text)
            .await
            .unwrap();
        assert_eq!(office.sent().await, mail);
    }
}

#[tokio::test(start_paused = true)]
async fn thunderbird_answers_a_copy_that_it_has_not_seen_wherever_it_stores_the_event() {
    for (calendar, name) in [(DEFAULT, "u.ics"), (DEFAULT, "other.ics"), ("team", "u.ics")] {
        let office = Office::new().await;
        office.add_team().await;
        office
            .save(
                office.own(1).await,
                &event(&format!("{START}|ORGANIZER:#user1|ATTENDEE:#user4|LOCATION:Hall")),
            )
            .await;
        let open = || office.open(4, 4, Kind::Calendar, calendar);
        let (current, outdated) = (
            accepted_by_thunderbird("#user1", START),
            accepted_by_thunderbird("#user1", LATER),
        );
        assert!(
            office
                .create(Writer::Thunderbird, open().await, name, &outdated)
                .await
                .is_err(),
            "{calendar}"
        );
        assert!(
            office
                .create(Writer::Thunderbird, open().await, name, &current)
                .await
                .unwrap()
                .is_modified
        );
        assert_eq!(office.sent().await, ["user4 user1 Accepted"]);
        assert_eq!(answers(&stored(office.own(1).await).await), ["user4 ACCEPTED"]);
        let copy = String::from_utf8(open().await.get(name).await.unwrap().unwrap().bytes).unwrap();
        assert!(
            copy.contains("VALARM") && copy.contains("Hall") && !copy.contains("CLIENT"),
            "{copy}"
        );
        assert_eq!(office.own(4).await.count + office.team(4).await.count, 1);
        assert!(
            office
                .create(Writer::Thunderbird, open().await, name, &current)
                .await
                .is_err()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_and_a_deletion_move_a_meeting_without_mail() {
    for (organizer, attendee, mover) in [(4, 2, 4), (2, 4, 4), (1, 2, 1)] {
        let office = Office::new().await;
        office.add_team().await;
        let text = event(&format!("{START}|ORGANIZER:#user{organizer}|ATTENDEE:#user{attendee}"));
        office.save(office.own(organizer).await, &text).await;
        let text = stored(office.own(mover).await).await;
        let changed = office
            .create(
                Writer::Client,
                office.team(mover).await,
                "u.ics",
                &text.replace(START, LATER),
            )
            .await;
        assert!(matches!(
            changed,
            Err(Error::Precondition("unique-scheduling-object-resource", _))
        ));
        let mail = [
            office.save(office.team(mover).await, &text).await,
            office.delete(office.own(mover).await).await,
            office.save(office.own(mover).await, &text).await,
            office.delete(office.team(mover).await).await,
        ];
        assert!(mail.concat().is_empty(), "{mail:?}");
        assert_eq!(office.delete(office.own(mover).await).await.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn an_attendee_whom_the_client_takes_over_gets_no_cancellation() {
    let office = Office::new().await;
    let text = event(&format!("{START}|ORGANIZER:#user1|ATTENDEE:#user2|ATTENDEE:#user3"));
    office.save(office.own(1).await, &text).await;
    let text = event(&format!(
        "{START}|ORGANIZER:#user1|ATTENDEE;SCHEDULE-AGENT=CLIENT:#user2"
    ));
    assert_eq!(office.save(office.own(1).await, &text).await, ["user1 user3 Canceled"]);
}

#[tokio::test(start_paused = true)]
async fn invitations_enter_the_chosen_calendar_while_it_exists() {
    let (office, text) = (
        Office::new().await,
        event(&format!("{START}|ORGANIZER:#user1|ATTENDEE:#user4")),
    );
    office.add_team().await;
    let inbox = office.open(4, 4, Kind::Inbox, DEFAULT).await;
    inbox
        .update(|it| it.default_calendar = Some("team".to_owned()))
        .await
        .unwrap();
    office.save(office.own(1).await, &text).await;
    assert_eq!((office.team(4).await.count, office.own(4).await.count), (1, 0));
    office.team(4).await.remove().await.unwrap();
    office.save(office.own(1).await, &text.replace(START, LATER)).await;
    assert!(stored(office.own(4).await).await.contains(LATER));
}

#[tokio::test(start_paused = true)]
async fn thunderbird_changes_a_meeting_while_it_moves_it_but_not_by_an_import() {
    let (office, parties) = (Office::new().await, "ORGANIZER:#user4|ATTENDEE:#user2");
    office.add_team().await;
    office
        .save(office.own(4).await, &event(&format!("{START}|{parties}")))
        .await;
    for (age, mail) in [(30 * 24 * 3600, &[][..]), (0, &["user4 user2 Updated invitation"])] {
        let text = event(&format!(
            "{LATER}|{parties}|LAST-MODIFIED:{}",
            vobject::Time::utc(office.scheduling.now() - age)
        ));
        assert_eq!(
            office
                .create(Writer::Thunderbird, office.team(4).await, "u.ics", &text)
                .await
                .is_ok(),
            age == 0
        );
        assert_eq!(office.sent().await, mail);
    }
}
