//! Counter-proposals between colleagues, and with outsiders.

use serde_json::{Value, json};
use vobject::Zone;

use super::*;
use crate::{CalendarMail, Proposal};

impl Office {
    /// The last mail with this method, as its recipient's card gets it.
    async fn last_mail(&self, method: &str) -> CalendarMail {
        let letters = self.post.2.lock().await;
        let mut all = letters.iter().rev();
        let (from, calendar) = all.find(|it| it.1.contains(&format!("METHOD:{method}\r"))).unwrap();
        let trace = "Received: from a\r\n\tby b with ESMTPSA";
        CalendarMail {
            header: format!("Return-Path: <{from}>\r\n{trace}\r\nFrom: {from}\r\nX-Everpost-Scheduled: yes\r\n"),
            calendar: calendar.clone(),
            is_junk: false,
        }
    }

    async fn shown(&self, user: usize, mail: &CalendarMail) -> Value {
        json!(
            self.scheduling
                .invitation(self.user(user), mail, Zone::UTC)
                .await
                .unwrap()
        )
    }

    async fn propose(&self, user: usize, mail: &CalendarMail, start: &str, end: &str) -> Result<Vec<String>, Error> {
        let proposal: Proposal =
            serde_json::from_value(json!({"start": start, "end": end, "comment": "Later?"})).unwrap();
        let zone = Zone::named("Europe/Berlin").unwrap();
        self.scheduling
            .propose_time(self.user(user), mail, &proposal, &zone)
            .await?;
        Ok(self.sent().await)
    }

    async fn decide(&self, mail: &CalendarMail, is_accepted: bool) -> Result<Vec<String>, Error> {
        self.scheduling.decide_proposal(self.user(1), mail, is_accepted).await?;
        Ok(self.sent().await)
    }

    async fn invite_outsider(&self, lines: &str) {
        let text = event(&format!("{lines}|ORGANIZER:#user1|ATTENDEE:mailto:{OUTSIDER}"));
        self.save(self.own(1).await, &text).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_colleague_proposes_and_the_organizer_declines_and_then_accepts() {
    let office = Office::new().await;
    let text = event(&format!("{START}|ORGANIZER:#user1|ATTENDEE:#user2|ATTENDEE:#user3"));
    office.save(office.own(1).await, &text).await;
    let request = office.last_mail("REQUEST").await;
    assert_eq!(office.shown(2, &request).await["mayPropose"], true);
    for (start, end) in [
        ("2040-01-11T10:00", "2040-01-11T10:00"),
        ("2040-01-11", "2040-01-11T10:00"),
        ("", ""),
    ] {
        assert!(office.propose(2, &request, start, end).await.is_err(), "{start} {end}");
    }
    let sent = office
        .propose(2, &request, "2040-01-11T10:00", "2040-01-11T10:30")
        .await;
    assert_eq!(sent.unwrap(), ["user2 user1 New time proposed"]);
    for user in 1..=3 {
        let copy = stored(office.own(user).await).await;
        assert!(copy.contains(START), "{copy}");
        assert_eq!(answers(&copy), ["user2 TENTATIVE", "user3 NEEDS-ACTION"]);
    }

    let counter = office.last_mail("COUNTER").await;
    let card = office.shown(1, &counter).await;
    assert_eq!(
        json!([
            card["state"],
            card["period"],
            card["previous"][0],
            card["comment"],
            card["isUnverified"]
        ]),
        json!([
            "proposed",
            ["2040-01-11T09:00", "2040-01-11T09:30"],
            "2040-01-09T09:00",
            "Later?",
            false
        ])
    );
    assert_eq!(office.shown(3, &counter).await["state"], "unsupported");
    assert!(
        office
            .scheduling
            .decide_proposal(office.user(3), &counter, true)
            .await
            .is_err()
    );
    assert_eq!(
        office.decide(&counter, false).await.unwrap(),
        ["user1 user2 Proposal declined"]
    );
    assert!(office.decide(&counter, false).await.unwrap().is_empty());
    assert_eq!(office.shown(1, &counter).await["state"], "refused");
    let refusal = office.last_mail("DECLINECOUNTER").await;
    // RFC 5546 3.2.7, 3.2.8.
    for (mail, names) in [(&counter, "DTSTART SUMMARY"), (&refusal, "ATTENDEE")] {
        let sent = Series::parse(mail.calendar.as_bytes()).unwrap();
        for name in names.split(' ').chain(["DTSTAMP", "ORGANIZER", "SEQUENCE", "UID"]) {
            assert_eq!(sent.all(name).count(), 1, "{name} in {}", mail.calendar);
        }
    }
    let card = office.shown(2, &refusal).await;
    assert_eq!(
        json!([card["state"], card["period"][0], card["answer"]]),
        json!(["current", "2040-01-09T09:00", "TENTATIVE"])
    );

    assert_eq!(
        office.decide(&counter, true).await.unwrap(),
        ["user1 user2 Updated invitation", "user1 user3 Updated invitation"]
    );
    let copy = stored(office.own(3).await).await;
    assert!(
        copy.contains(LATER) && copy.contains("DTEND:20400111T093000Z"),
        "{copy}"
    );
    assert!(!office.last_mail("REQUEST").await.calendar.contains("X-EVERPOST"));
    assert_eq!(office.shown(1, &counter).await["state"], "current");
}

#[tokio::test(start_paused = true)]
async fn a_proposal_to_an_outsider_has_the_present_time_and_nothing_private() {
    let office = Office::new().await;
    let parties = format!("ORGANIZER:mailto:{OUTSIDER}|ATTENDEE:#user1|ATTENDEE:mailto:other@partner.test");
    let request = office
        .deliver(OUTSIDER, &message("REQUEST", 2, &format!("{START}|{parties}")))
        .await;
    let sent = office.propose(1, &request, "2040-01-12", "2040-01-13").await;
    assert_eq!(sent.unwrap(), ["user1 host New time proposed"]);
    let text = office.last_mail("COUNTER").await.calendar;
    for wanted in [
        "DTSTART;VALUE=DATE:20400112",
        "X-MS-OLK-ORIGINALSTART:20400109T090000Z",
        "SEQUENCE:2",
    ] {
        assert!(text.contains(wanted), "{text}");
    }
    assert_eq!(answers(&text), ["user1 TENTATIVE"]);
    for lines in ["RRULE:FREQ=DAILY", "X-MICROSOFT-DISALLOW-COUNTER:TRUE"] {
        let request = office
            .deliver(OUTSIDER, &message("REQUEST", 3, &format!("{START}|{parties}|{lines}")))
            .await;
        assert_eq!(office.shown(1, &request).await["mayPropose"], false);
        assert!(office.propose(1, &request, "2040-01-12", "2040-01-13").await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn an_outsiders_proposal_for_one_occurrence_moves_only_that_and_keeps_its_zone() {
    let office = Office::new().await;
    office
        .invite_outsider("DTSTART;TZID=Europe/Berlin:20400109T100000|RRULE:FREQ=DAILY;COUNT=3")
        .await;
    // Exchange names the day's midnight and leaves out the organizer.
    let id = "RECURRENCE-ID;TZID=W. Europe Standard Time:20400110T000000";
    let attendee = format!("ATTENDEE;PARTSTAT=DECLINED:mailto:{OUTSIDER}");
    let text = message("COUNTER", 0, &format!("{id}|DTSTART:20400110T150000Z|{attendee}"));
    let counter = office.deliver(OUTSIDER, &text).await;
    assert_eq!(
        answers(&stored(office.own(1).await).await),
        ["host NEEDS-ACTION", "host DECLINED"]
    );
    assert_eq!(office.agenda().await, ["09T09", "10T09", "11T09"]);
    assert_eq!(
        office.decide(&counter, true).await.unwrap(),
        ["user1 host Updated invitation"]
    );
    assert_eq!(office.agenda().await, ["09T09", "10T15", "11T09"]);
    assert!(
        stored(office.own(1).await)
            .await
            .contains("DTSTART;TZID=Europe/Berlin:20400110T160000")
    );

    let series = office
        .deliver(OUTSIDER, &message("COUNTER", 0, &format!("{LATER}|{attendee}")))
        .await;
    assert_eq!(office.shown(1, &series).await["mayAccept"], false);
    assert!(office.decide(&series, true).await.is_err());
    assert_eq!(
        office.decide(&series, false).await.unwrap(),
        ["user1 host Proposal declined"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_strangers_proposal_has_a_warning_and_an_old_one_no_effect() {
    let office = Office::new().await;
    office.invite_outsider(START).await;
    let text = message(
        "COUNTER",
        0,
        &format!("{LATER}|ATTENDEE;PARTSTAT=DECLINED:mailto:{OUTSIDER}"),
    );
    let counter = office.deliver("eve@else.test", &text).await;
    assert_eq!(
        office.card(&counter).await,
        json!(["proposed", "2040-01-11T09:00", true])
    );
    assert_eq!(answers(&stored(office.own(1).await).await), ["host NEEDS-ACTION"]);
    office.invite_outsider("DTSTART:20400120T090000Z").await;
    let counter = office.deliver(OUTSIDER, &text).await;
    assert_eq!(office.card(&counter).await[0], "outdated");
    assert!(office.decide(&counter, true).await.is_err());
    assert_eq!(answers(&stored(office.own(1).await).await), ["host NEEDS-ACTION"]);
}

#[tokio::test(start_paused = true)]
async fn beside_older_nodes_no_proposal_is_sent() {
    let office = Office::new().await;
    office.test.groups.set_level(6);
    let text = event(&format!("{START}|ORGANIZER:#user1|ATTENDEE:#user2"));
    office.save(office.own(1).await, &text).await;
    let request = office.last_mail("REQUEST").await;
    let refused = office
        .propose(2, &request, "2040-01-10T10:00", "2040-01-10T11:00")
        .await;
    assert!(refused.unwrap_err().to_string().contains("cluster upgrade"));
    assert!(office.sent().await.iter().all(|it| !it.contains("COUNTER")));
}
