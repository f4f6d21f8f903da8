//! The default reminder, as the webmail sets it and as Apple's clients do.

use groupware::{DEFAULT, Kind, Properties};
use vobject::Component;

use super::{MEETING, Rig, alarm};

const ALL_DAY: &str = "C:default-alarm-vevent-date";

async fn minutes(rig: &Rig, calendar: &str) -> [Option<i64>; 2] {
    let found = rig
        .reminders
        .groupware
        .default_alarms(&rig.user, calendar)
        .await
        .unwrap();
    [false, true].map(|all_day| found.minutes_before(all_day))
}

#[tokio::test]
async fn a_calendars_own_default_applies_until_the_user_chooses_one_for_all() {
    let rig = Rig::new().await;
    assert_eq!(minutes(&rig, DEFAULT).await, [None, None]);
    let home = rig.calendar().await.home().clone();
    home.set_default_alarm(false, Some(10)).await.unwrap();
    home.set_default_alarm(true, Some(-540)).await.unwrap();
    let apple = "BEGIN:VALARM&#13;\nUID:1&#13;\nTRIGGER:-PT15H&#13;\nACTION:AUDIO&#13;\nEND:VALARM&#13;\n";
    let mut properties = Properties::default();
    properties
        .dead
        .insert(ALL_DAY.to_owned(), format!("<{ALL_DAY}>{apple}</{ALL_DAY}>"));
    home.create(Kind::Calendar, "work", properties).await.unwrap();
    assert_eq!(minutes(&rig, DEFAULT).await, [Some(10), Some(-540)]);
    assert_eq!(minutes(&rig, "work").await, [Some(10), Some(900)]);
    home.set_default_alarm(true, None).await.unwrap();
    assert_eq!(minutes(&rig, "work").await, [Some(10), None]);
}

#[tokio::test]
async fn only_an_event_without_an_alarm_gets_the_default() {
    let rig = Rig::new().await;
    let home = rig.calendar().await.home().clone();
    home.set_default_alarm(false, Some(10)).await.unwrap();
    home.set_default_alarm(true, Some(900)).await.unwrap();
    let defaults = rig
        .reminders
        .groupware
        .default_alarms(&rig.user, DEFAULT)
        .await
        .unwrap();
    for (name, lines, wanted) in [
        ("VEVENT", MEETING.to_owned(), &["-PT10M"][..]),
        ("VEVENT", "DTSTART;VALUE=DATE:20300107".to_owned(), &["-PT900M"]),
        ("VEVENT", format!("{MEETING}|{}", alarm("NONE", ":-PT1M")), &["-PT1M"]),
        ("VTODO", MEETING.to_owned(), &[]),
    ] {
        let text = format!("BEGIN:{name}|{lines}|END:{name}|").replace('|', "\r\n");
        let mut item = Component::parse(text.as_bytes()).unwrap();
        defaults.add_to(&mut item);
        assert_eq!(
            Vec::from_iter(item.components.iter().filter_map(|it| it.value("TRIGGER"))),
            wanted
        );
    }
}
