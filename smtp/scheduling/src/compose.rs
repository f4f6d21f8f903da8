//! The mail around an iTIP message (RFC 6047 2), and the report of a failure. No I/O.

use core_types::UnixMillis;
use mailstore::SCHEDULED_FIELD;
use mime::compose::{Body, Composer};
use vobject::chrono::{NaiveDateTime, TimeDelta};
use vobject::{Component, Time};

use crate::job::Purpose;
use crate::series::Series;
use crate::{Error, party};

/// Marks the reply in which a room reports a double booking.
pub(crate) const DOUBLE_BOOKED: &str = "X-EVERPOST-DOUBLE-BOOKED";

/// What every mail needs.
pub(crate) struct Letter {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) now: UnixMillis,
    pub(crate) random: u128,
    pub(crate) domain: String,
}

impl Letter {
    pub(crate) fn imip(&self, name: &str, purpose: Purpose, calendar: &str, is_copied: bool) -> Result<Vec<u8>, Error> {
        let event = Series::parse(calendar.as_bytes())?;
        let (topic, verb) = headline(purpose, &event);
        let who = if name.is_empty() { &self.from } else { name };
        let details: Vec<_> = event
            .items
            .values()
            .take(DESCRIBED_MAX)
            .map(|it| describe(it, purpose))
            .collect();
        let text = format!("{who} {verb}: {}\n\n{}", title(&event), details.join("\n"));
        let mut header = self.header(Composer::new(), name, &format!("{topic}: {}", title(&event)));
        if is_copied {
            header = header.field(SCHEDULED_FIELD, "yes");
        }
        let parts = vec![
            Body::text(&text),
            Body::typed_text("text/calendar", &[("method", &event.method())], calendar),
        ];
        let boundary = format!("=_{:032x}", self.random);
        Ok(header.finish(Body::multipart("alternative", &boundary, parts)))
    }

    pub(crate) fn failure_report(&self, event: &Series, failures: &[String]) -> Vec<u8> {
        let (title, failures) = (title(event), failures.join("\n"));
        let text = format!("Your calendar's message about \"{title}\" did not reach:\n\n{failures}\n");
        self.header(Composer::with_return_path(None), "", &format!("Not delivered: {title}"))
            .field("Auto-Submitted", "auto-generated")
            .finish(Body::text(&text))
    }

    fn header(&self, start: Composer, name: &str, subject: &str) -> Composer {
        start
            .from(name, &self.from)
            .to(&self.to)
            .subject(subject)
            .date(self.now)
            .message_id(&format!("{:032x}@{}", self.random, self.domain))
    }
}

/// The start of the subject, and what the sender does.
fn headline(purpose: Purpose, event: &Series) -> (&'static str, &'static str) {
    let answers = Vec::from_iter(event.all("ATTENDEE").map(party::answer));
    let is_partial = answers.iter().any(|it| it == party::DECLINED);
    match (purpose, event.method().as_str(), answers.first().map(String::as_str)) {
        (_, "COUNTER", _) => ("New time proposed", "proposes a new time for"),
        (_, "DECLINECOUNTER", _) => ("Proposal declined", "keeps the time of"),
        (Purpose::Invite, ..) => ("Invitation", "invites you to"),
        (Purpose::Cancel, ..) => ("Canceled", "has canceled"),
        (Purpose::Update | Purpose::Refresh | Purpose::Answers, ..) => ("Updated invitation", "has changed"),
        _ if event.all(DOUBLE_BOOKED).next().is_some() => ("Double booking", "is booked twice during"),
        (.., Some("ACCEPTED")) if is_partial => ("Partly accepted", "has accepted some occurrences of"),
        (.., Some("ACCEPTED")) => ("Accepted", "has accepted"),
        (.., Some("TENTATIVE")) => ("Tentative", "has tentatively accepted"),
        (.., Some("DECLINED")) => ("Declined", "has declined"),
        _ => ("Reply", "has replied to"),
    }
}

fn title(event: &Series) -> String {
    let summary = event
        .first()
        .and_then(|it| it.text("SUMMARY"))
        .filter(|it| !it.is_empty());
    let letters = summary.as_deref().unwrap_or("(no title)").chars().take(TITLE_CHARS_MAX);
    letters
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .collect()
}

fn describe(item: &Component, purpose: Purpose) -> String {
    let is_request = matches!(purpose, Purpose::Invite | Purpose::Update);
    let attendees: Vec<_> = item.all("ATTENDEE").map(party::label).collect();
    // An organizer's messages name all attendees, and a reply only its sender.
    let sender = item.property(if purpose == Purpose::Reply {
        "ATTENDEE"
    } else {
        "ORGANIZER"
    });
    let agent = sender.and_then(|it| it.parameter("SENT-BY"));
    let lines = [
        ("When: ", when(item)),
        ("Repeats: ", item.value("RRULE").and_then(frequency)),
        (
            "",
            item.property("RECURRENCE-ID")
                .map(|_| "This is one occurrence of a series.".to_owned()),
        ),
        ("Where: ", item.text("LOCATION")),
        ("Link: ", item.text("URL")),
        ("Organizer: ", item.property("ORGANIZER").map(party::label)),
        ("Sent by: ", agent.map(|it| party::normalize(&it))),
        ("Comment: ", item.text("COMMENT").filter(|_| purpose == Purpose::Reply)),
        ("Attendees: ", is_request.then(|| attendees.join(", "))),
        ("\n", item.text("DESCRIPTION").filter(|_| is_request)),
    ];
    lines
        .into_iter()
        .filter_map(|(label, text)| Some(format!("{label}{}\n", text?)))
        .collect()
}

fn when(item: &Component) -> Option<String> {
    let start = item.time("DTSTART").or_else(|| item.time("DUE"))?;
    let shifted = |time: &Time, seconds| {
        Some(time.with_local(time.local().checked_add_signed(TimeDelta::try_seconds(seconds)?)?))
    };
    let end = item
        .time("DTEND")
        .or_else(|| shifted(&start, item.property("DURATION")?.duration()?));
    // RFC 5545 3.6.1: the last day is the one before DTEND.
    let end = end.and_then(|end| shifted(&end, if end.is_date() { -24 * 3600 } else { 0 }));
    Some(match end.filter(|end| *end != start) {
        Some(end) => format!("{} to {}", moment(&start), moment(&end)),
        None => moment(&start),
    })
}

fn moment(time: &Time) -> String {
    let minute = |local: &NaiveDateTime| {
        local
            .to_string()
            .chars()
            .take("2030-01-07 09:00".len())
            .collect::<String>()
    };
    match time {
        Time::Date(date) => date.to_string(),
        Time::Floating(local) => minute(local),
        Time::Utc(local) => format!("{} UTC", minute(local)),
        Time::Zoned(local, zone) => format!("{} ({zone})", minute(local)),
    }
}

fn frequency(rule: &str) -> Option<String> {
    let rule = rule.to_ascii_lowercase();
    let part = |name: &str| rule.split(';').find_map(|part| part.strip_prefix(name));
    let frequency = part("freq=")?;
    Some(match part("interval=").filter(|it| *it != "1") {
        Some(interval) => format!(
            "every {interval} {}s",
            frequency.replace("daily", "day").trim_end_matches("ly")
        ),
        None => frequency.to_owned(),
    })
}

const TITLE_CHARS_MAX: usize = 200;
/// The components that the text describes.
const DESCRIBED_MAX: usize = 10;
