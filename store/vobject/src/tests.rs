//! Helpers for the tests. The samples are modelled on the exports of the programs that they are named after.

mod files;
mod objects;
mod queries;
mod repairs;
mod system_zones;
mod tables;
mod times;

use crate::*;

const OUTLOOK: &str = include_str!("../samples/outlook.ics");
const GOOGLE: &str = include_str!("../samples/google.ics");
const APPLE: &str = include_str!("../samples/apple.ics");
const OUTLOOK_CARD: &str = include_str!("../samples/outlook.vcf");
const GOOGLE_CARDS: &str = include_str!("../samples/google.vcf");
const APPLE_CARDS: &str = include_str!("../samples/apple.vcf");

/// A calendar whose items have one UID. `|` separates lines.
fn text(kind: &str, items: &[&str]) -> String {
    let items: String = items
        .iter()
        .map(|lines| format!("BEGIN:{kind}|UID:u|{lines}|END:{kind}|"))
        .collect();
    format!("BEGIN:VCALENDAR|VERSION:2.0|{items}END:VCALENDAR|").replace('|', "\r\n")
}

fn parse(text: &str) -> Component {
    Component::parse(text.as_bytes()).unwrap()
}

/// A valid event.
fn event(items: &[&str]) -> Component {
    let text = text("VEVENT", items);
    validate(Format::Calendar, text.as_bytes()).unwrap();
    parse(&text)
}

fn time(text: &str) -> Time {
    Time::parse(text, None).unwrap()
}

/// Reads `start/end`, where either may be empty.
fn range(text: &str) -> TimeRange {
    let mut bounds = text
        .split('/')
        .map(|bound| Some(bound).filter(|bound| !bound.is_empty()));
    TimeRange::parse(bounds.next().unwrap(), bounds.next().unwrap()).unwrap_or(TimeRange::ALL)
}

/// An instant in UTC without seconds, and without its time at midnight.
fn short(instant: i64) -> String {
    Time::utc(instant).to_string()[..13].replace("T0000", "")
}

fn starts(calendar: &Component, within: &str) -> String {
    let found = occurrences(calendar, range(within), &Zone::UTC).unwrap();
    found
        .iter()
        .map(|occurrence| short(occurrence.start))
        .collect::<Vec<_>>()
        .join(" ")
}
