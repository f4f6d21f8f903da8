//! The rules for the alarms of one object. The user is in Berlin.

use std::collections::BTreeSet;

use vobject::{Component, Zone};

use super::{MEETING, alarm, at, object};
use crate::alarms::Alarms;

fn alarms(components: &str, now: &str) -> Alarms {
    let calendar = Component::parse(object(components).as_bytes()).unwrap();
    let own = BTreeSet::from(["me@example.test".to_owned()]);
    Alarms::of(&calendar, &Zone::named("Europe/Berlin").unwrap(), &own, at(now))
}

fn item(name: &str, lines: &str, trigger: &str) -> String {
    format!("BEGIN:{name}|UID:u|{lines}|{}|END:{name}", alarm("DISPLAY", trigger))
}

fn event(lines: &str, trigger: &str) -> String {
    item("VEVENT", lines, trigger)
}

#[track_caller]
fn check(components: &str, now: &str, ringing: &[&str], next: Option<&str>) {
    let found = alarms(components, now);
    let wanted = (Vec::from_iter(ringing.iter().map(|it| at(it))), next.map(at));
    assert_eq!(
        (Vec::from_iter(found.ringing.into_keys()), found.next),
        wanted,
        "{components}"
    );
}

#[test]
fn triggers_count_from_the_start_or_the_end_or_are_absolute() {
    for (trigger, time) in [
        (":-PT15M", "20300107T084500"),
        (":PT0S", "20300107T090000"),
        (":-P1W", "20291231T090000"),
        (":-P1DT2H", "20300106T070000"),
        (";RELATED=END:-PT5M", "20300107T095500"),
        (";RELATED=end:P2D", "20300109T100000"),
        (";VALUE=DATE-TIME:20300105T120000Z", "20300105T120000"),
    ] {
        check(&event(MEETING, trigger), "20291201T000000", &[], Some(time));
        check(&event(MEETING, trigger), time, &[time], None);
    }
}

#[test]
fn an_alarm_rings_until_its_event_ends_and_at_least_an_hour() {
    check(&event(MEETING, ":-P2D"), "20300107T095959", &["20300105T090000"], None);
    check(&event(MEETING, ":-P2D"), "20300107T100000", &[], None);
    check(
        &event(MEETING, ";RELATED=END:PT0S"),
        "20300107T105959",
        &["20300107T100000"],
        None,
    );
    check(&event(MEETING, ";RELATED=END:PT0S"), "20300107T110000", &[], None);
}

#[test]
fn dates_and_floating_times_are_in_the_users_zone() {
    for (start, time) in [
        ("DTSTART;VALUE=DATE:20300107", "20300106T080000"),
        ("DTSTART:20300107T180000", "20300107T020000"),
        ("DTSTART;TZID=Asia/Tokyo:20300107T180000", "20300106T180000"),
    ] {
        check(&event(start, ":-PT15H"), "20300101T000000", &[], Some(time));
    }
}

#[test]
fn days_follow_the_local_time_and_hours_do_not() {
    // Summer time begins in the night before.
    let start = "DTSTART;TZID=Europe/Berlin:20300331T100000";
    check(&event(start, ":-P1D"), "20300301T000000", &[], Some("20300330T090000"));
    check(
        &event(start, ":-PT24H"),
        "20300301T000000",
        &[],
        Some("20300330T080000"),
    );
}

#[test]
fn a_series_follows_its_exceptions() {
    let series = [
        event(
            &format!("{MEETING}|RRULE:FREQ=DAILY;COUNT=6|EXDATE:20300108T090000Z"),
            ":-PT15M",
        ),
        event("RECURRENCE-ID:20300109T090000Z|DTSTART:20300109T140000Z", ":-PT5M"),
        event(
            "RECURRENCE-ID:20300110T090000Z|DTSTART:20300110T090000Z|STATUS:CANCELLED",
            ":-PT15M",
        ),
        "BEGIN:VEVENT|UID:u|RECURRENCE-ID:20300111T090000Z|DTSTART:20300111T090000Z|END:VEVENT".to_owned(),
    ]
    .join("|");
    check(
        &series,
        "20300107T084500",
        &["20300107T084500"],
        Some("20300109T135500"),
    );
    check(&series, "20300109T180000", &[], Some("20300112T084500"));
    check(&series, "20300113T000000", &[], None);
}

#[test]
fn a_distant_alarm_is_looked_at_again_in_time() {
    let rule = |rule| event(&format!("{MEETING}|RRULE:FREQ={rule}"), ":-PT15M");
    check(&rule("YEARLY"), "20300108T000000", &[], Some("20310107T084500"));
    for (components, wanted) in [
        (rule("YEARLY;INTERVAL=4"), "20340107T084500"),
        (event("DTSTART:20900102T090000Z", ":-P1W"), "20891226T090000"),
    ] {
        let look = |now: &i64| alarms(&components, &vobject::Time::utc(*now).to_string()).next;
        let looks = std::iter::successors(Some(at("20300108T000000")), look);
        assert!(looks.take(6).any(|time| time == at(wanted)), "{components}");
    }
}

#[test]
fn an_absolute_trigger_goes_off_once_in_a_series_and_names_the_coming_occurrence() {
    let series = event(
        &format!("{MEETING}|RRULE:FREQ=DAILY"),
        ";VALUE=DATE-TIME:20300110T085500Z",
    );
    let found = alarms(&series, "20300110T085600");
    assert_eq!(found.shown().unwrap().period.unwrap().start, at("20300110T090000"));
    check(&series, "20300111T085600", &[], None);
}

#[test]
fn repetitions_go_on_until_they_are_acknowledged() {
    let repeated = ":-PT15M|REPEAT:2|DURATION:PT5M";
    check(
        &event(MEETING, repeated),
        "20300107T085100",
        &["20300107T085000"],
        Some("20300107T085500"),
    );
    check(&event(MEETING, repeated), "20300107T091000", &["20300107T085500"], None);
    let acknowledged = format!("{repeated}|ACKNOWLEDGED:20300107T084600Z");
    check(&event(MEETING, &acknowledged), "20300107T085100", &[], None);
}

#[test]
fn an_acknowledgement_covers_only_earlier_alarms() {
    let daily = format!("{MEETING}|RRULE:FREQ=DAILY");
    for series in [
        event(&daily, ":-PT15M|ACKNOWLEDGED:20300107T084500Z"),
        event(&format!("{daily}|X-MOZ-LASTACK:20300107T084500Z"), ":-PT15M"),
    ] {
        check(&series, "20300107T085000", &[], Some("20300108T084500"));
        check(
            &series,
            "20300108T085000",
            &["20300108T084500"],
            Some("20300109T084500"),
        );
    }
}

#[test]
fn thunderbirds_snooze_rings() {
    for name in ["X-MOZ-SNOOZE-TIME", "X-MOZ-SNOOZE-TIME-1894006800000000"] {
        let lines = format!("{MEETING}|X-MOZ-LASTACK:20300107T084600Z|{name}:20300107T085600Z");
        check(
            &event(&lines, ":-PT15M"),
            "20300107T085000",
            &[],
            Some("20300107T085600"),
        );
        check(&event(&lines, ":-PT15M"), "20300107T085600", &["20300107T085600"], None);
    }
}

#[test]
fn what_the_user_does_not_attend_is_silent() {
    for (line, rings) in [
        ("STATUS:CANCELLED", false),
        ("ATTENDEE;PARTSTAT=DECLINED:MAILTO:Me@example.test", false),
        ("ATTENDEE;PARTSTAT=DECLINED;EMAIL=me@example.test:urn:uuid:1", false),
        ("ATTENDEE;PARTSTAT=DELEGATED:mailto:me@example.test", false),
        ("ATTENDEE;PARTSTAT=DECLINED:mailto:other@example.test", true),
        ("ATTENDEE;PARTSTAT=TENTATIVE:mailto:me@example.test", true),
    ] {
        let found = alarms(&event(&format!("{MEETING}|{line}"), ":-PT15M"), "20300107T085000");
        assert_eq!(found.shown().is_some(), rings, "{line}");
    }
}

#[test]
fn a_task_rings_for_a_day_unless_it_is_done() {
    let (due, before) = ("DUE:20300107T090000Z", ";RELATED=END:-PT15M");
    check(
        &item("VTODO", due, before),
        "20300108T080000",
        &["20300107T084500"],
        None,
    );
    let undated = item("VTODO", "SUMMARY:Call", ";VALUE=DATE-TIME:20300107T084500Z");
    check(&undated, "20300107T084500", &["20300107T084500"], None);
    for done in ["STATUS:COMPLETED", "COMPLETED:20300106T000000Z"] {
        check(
            &item("VTODO", &format!("{due}|{done}"), before),
            "20300107T085000",
            &[],
            None,
        );
    }
}

#[test]
fn unusable_alarms_are_ignored_and_hide_no_other() {
    for unusable in [
        alarm("NONE", ":-PT30M"),
        alarm("PROCEDURE", ":-PT30M"),
        alarm("DISPLAY", ":-PT30M|PROXIMITY:ARRIVE"),
        alarm("DISPLAY", ":soon"),
        alarm("DISPLAY", ":-P99999W"),
        "BEGIN:VALARM|ACTION:DISPLAY|END:VALARM".to_owned(),
    ] {
        let components = event(&format!("{MEETING}|{unusable}"), ":-PT15M|REPEAT:9|DURATION:PT0S");
        check(&components, "20300107T085000", &["20300107T084500"], None);
    }
}
