//! The birthday of a vCard (RFC 6350 6.2.5), and its yearly event.

use chrono::{Datelike, NaiveDate};

use crate::{Component, Property, Time};

/// The parameter by which Apple's programs mark a year that only fills the place.
pub const APPLE_NO_YEAR: &str = "X-APPLE-OMIT-YEAR";

/// A contact's birthday.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Birthday {
    /// The title of its event: the name, and the year if it is known. It reads the same in every language.
    pub title: String,
    /// Its first occurrence.
    pub start: NaiveDate,
}

impl Birthday {
    /// That of a vCard, if it has a valid month and day.
    #[must_use]
    pub fn of(card: &Component) -> Option<Self> {
        let property = card.property("BDAY")?;
        let date = card_date(property.text().trim(), property.parameter(APPLE_NO_YEAR).as_deref())?;
        let mut parts = date.rsplitn(3, '-');
        let (day, month) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        // Programs write 0000, 0001 or 1604 for an unknown year.
        let year = parts.next()?.parse::<i32>().ok().filter(|year| *year > 1604);
        let name: String = card.display_name().chars().take(NAME_CHARS_MAX).collect();
        let suffix = year.map(|year| format!(" ({year})")).unwrap_or_default();
        Some(Self {
            title: format!("\u{1f382} {name}{suffix}"),
            start: NaiveDate::from_ymd_opt(year.unwrap_or(LEAP_YEAR), month, day)?,
        })
    }

    /// A calendar with its event, which leaves its user free.
    #[must_use]
    pub fn event(&self, uid: &str) -> Component {
        let rule = match (self.start.month(), self.start.day()) {
            // RFC 5545 3.3.10 would skip the years without this day.
            (2, 29) => "FREQ=YEARLY;BYMONTH=2;BYMONTHDAY=-1",
            _ => "FREQ=YEARLY",
        };
        let (mut calendar, mut event) = (Component::calendar(), Component::new("VEVENT"));
        event.properties = vec![
            Property::from_text("UID", uid),
            Property::from_time("DTSTAMP", &Time::utc(0)),
            Property::from_time("DTSTART", &Time::Date(self.start)),
            Property::new("DURATION", "P1D"),
            Property::new("RRULE", rule),
            Property::from_text("SUMMARY", &self.title),
            Property::new("TRANSP", "TRANSPARENT"),
        ];
        calendar.components.push(event);
        calendar
    }
}

/// A vCard's date as `YYYY-MM-DD`, or as `--MM-DD` if it has no year.
#[must_use]
pub fn card_date(text: &str, placeholder_year: Option<&str>) -> Option<String> {
    let digits = text.split('T').next()?.replace('-', "");
    let (year, rest) = digits.split_at_checked(if text.starts_with("--") { 0 } else { 4 })?;
    let (month, day) = rest.split_at_checked(2)?;
    let year = if year.is_empty() || Some(year) == placeholder_year {
        "-"
    } else {
        year
    };
    (day.len() == 2 && digits.bytes().all(|it| it.is_ascii_digit())).then(|| format!("{year}-{month}-{day}"))
}

/// Where a birthday without a year starts.
const LEAP_YEAR: i32 = 1972;
/// An index keeps every title in memory.
const NAME_CHARS_MAX: usize = 100;
