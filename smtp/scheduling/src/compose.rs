//! The mail around an iTIP message (RFC 6047 2), and the report of a failure. No I/O.

use core_types::UnixMillis;
use mime::compose::{Body, Composer};
use vobject::chrono::{NaiveDateTime, TimeDelta};
use vobject::{Component, Time};

use crate::job::Purpose;
use crate::series::Series;
use crate::{Error, party};

/// Marks a mail whose recipient's calendar gets the change without it.
pub(crate) const COPIED: &str = "X-Everpost-Scheduled";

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
        let answer = event.all("ATTENDEE").next().map(party::answer);
        let (topic, verb) = match (purpose, answer.as_deref()) {
            (Purpose::Invite, _) => ("Invitation", "invites you to"),
            (Purpose::Cancel, _) => ("Canceled", "has canceled"),
            (Purpose::Reply, Some("ACCEPTED")) => ("Accepted", "has accepted"),
            (Purpose::Reply, Some("TENTATIVE")) => ("Tentative", "has tentatively accepted"),
            (Purpose::Reply, Some("DECLINED")) => ("Declined", "has declined"),
            (Purpose::Reply, _) => ("Reply", "has replied to"),
            (Purpose::Update | Purpose::Refresh | Purpose::Answers, _) => ("Updated invitation", "has changed"),
        };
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
            header = header.field(COPIED, "yes");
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

fn title(event: &Series) -> String {
    let summary = event.first().and_then(|it| it.text("SUMMARY"));
    let letters = summary.as_deref().unwrap_or("(no title)").chars().take(TITLE_CHARS_MAX);
    letters
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .collect()
}

fn describe(item: &Component, purpose: Purpose) -> String {
    let is_request = matches!(purpose, Purpose::Invite | Purpose::Update);
    let attendees: Vec<_> = item.all("ATTENDEE").map(party::label).collect();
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
