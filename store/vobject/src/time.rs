//! Dates, times, durations and ranges (RFC 5545 3.3.4 to 3.3.6). An instant is a number of Unix seconds.

use std::fmt;

use calcard::common::{IanaParse, PartialDateTime};
use calcard::icalendar::ICalendarDuration;
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, Timelike};
use core_types::calendar::{FIRST_SECOND, LAST_SECOND};

/// A DATE or a DATE-TIME.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Time {
    /// A whole day.
    Date(NaiveDate),
    /// A local time wherever the reader is.
    Floating(NaiveDateTime),
    /// A time in UTC.
    Utc(NaiveDateTime),
    /// A local time and its TZID.
    Zoned(NaiveDateTime, String),
}

impl Time {
    /// Reads `20260105` or `20260105T090000`, with or without `Z`. Dashes and colons may stand in it.
    #[must_use]
    pub fn parse(value: &str, tzid: Option<&str>) -> Option<Self> {
        let value = Some(value.trim()).filter(|value| value.len() <= "2026-01-05T09:00:00Z".len())?;
        let local = value.strip_suffix(['Z', 'z']).unwrap_or(value);
        let basic = local.replace(['-', ':'], "");
        let fits = |(index, byte): (usize, u8)| {
            if index == 8 {
                b"Tt".contains(&byte)
            } else {
                byte.is_ascii_digit()
            }
        };
        if !matches!(basic.len(), 8 | 13 | 15) || !basic.bytes().enumerate().all(fits) {
            return None;
        }
        let mut parts = PartialDateTime::default();
        parts.parse_timestamp(&mut basic.as_bytes().iter().peekable(), false);
        // RFC 5545 3.3.12 allows a leap second.
        parts.second = parts.second.map(|second| second - u8::from(second == 60));
        let time = parts.to_date_time()?.date_time;
        Some(match tzid {
            _ if parts.hour.is_none() => Self::Date(time.date()),
            _ if local != value => Self::Utc(time),
            Some(tzid) => Self::Zoned(time, tzid.to_owned()),
            None => Self::Floating(time),
        })
    }

    /// An instant in UTC, limited to the years 0 to 9999.
    #[must_use]
    pub fn utc(instant: i64) -> Self {
        Self::Utc(from_seconds(instant))
    }

    /// The local time as written. A date gives its midnight.
    #[must_use]
    pub fn local(&self) -> NaiveDateTime {
        match self {
            Self::Date(date) => (*date).into(),
            Self::Floating(time) | Self::Utc(time) | Self::Zoned(time, _) => *time,
        }
    }

    /// Another local time in the same form and zone.
    #[must_use]
    pub fn with_local(&self, local: NaiveDateTime) -> Self {
        match self {
            Self::Date(_) => Self::Date(local.date()),
            Self::Floating(_) => Self::Floating(local),
            Self::Utc(_) => Self::Utc(local),
            Self::Zoned(_, tzid) => Self::Zoned(local, tzid.clone()),
        }
    }

    /// Whether it is a whole day.
    #[must_use]
    pub fn is_date(&self) -> bool {
        matches!(self, Self::Date(_))
    }

    /// A reference to an occurrence in the value type of DTSTART. RFC 5545 demands that, but programs mix them.
    #[must_use]
    pub fn conform_to(&self, origin: &Self) -> Self {
        match (origin, self) {
            (Self::Utc(_) | Self::Zoned(..), Self::Utc(_) | Self::Zoned(..)) => self.clone(),
            // A full quarter of an hour is some zone's midnight in UTC. 23:59:59 is the end of its own day.
            (Self::Date(_), Self::Utc(_)) if self.seconds() % 900 == 0 => {
                origin.with_local(self.plus(DAY / 2 - 1).local())
            }
            (_, Self::Date(date)) => origin.with_local(date.and_time(origin.local().time())),
            _ => origin.with_local(self.local()),
        }
    }

    /// As the end of what begins at `start`. RFC 5545 3.8.2.2 allows a floating end only after a floating start.
    #[must_use]
    pub fn as_end_of(&self, start: &Self) -> Self {
        match (start, self) {
            (Self::Utc(_) | Self::Zoned(..), Self::Floating(local)) => start.with_local(*local),
            _ => self.clone(),
        }
    }

    /// The local time, counted as if it were UTC.
    pub(crate) fn seconds(&self) -> i64 {
        to_seconds(self.local())
    }

    /// Moves the local time.
    pub(crate) fn plus(&self, seconds: i64) -> Self {
        self.with_local(from_seconds(self.seconds() + seconds))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.local();
        write!(out, "{:04}{:02}{:02}", time.year(), time.month(), time.day())?;
        let suffix = match self {
            Self::Date(_) => return Ok(()),
            Self::Utc(_) => "Z",
            Self::Floating(_) | Self::Zoned(..) => "",
        };
        write!(
            out,
            "T{:02}{:02}{:02}{suffix}",
            time.hour(),
            time.minute(),
            time.second()
        )
    }
}

/// A range of instants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimeRange {
    /// The first instant, or `i64::MIN`.
    pub start: i64,
    /// The first instant after the range, or `i64::MAX`.
    pub end: i64,
}

impl TimeRange {
    /// The range without bounds.
    pub const ALL: Self = Self {
        start: i64::MIN,
        end: i64::MAX,
    };

    /// Reads the attributes of `CALDAV:time-range` (RFC 4791 9.9), which needs one of them.
    #[must_use]
    pub fn parse(start: Option<&str>, end: Option<&str>) -> Option<Self> {
        start.or(end)?;
        let bound =
            |value: Option<&str>, open| value.map_or(Some(open), |value| Some(Time::parse(value, None)?.seconds()));
        let (start, end) = (bound(start, i64::MIN)?, bound(end, i64::MAX)?);
        (start <= end).then_some(Self { start, end })
    }

    /// Whether each starts before the other ends.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.start < other.end && other.start < self.end
    }

    pub(crate) fn contains(self, instant: i64) -> bool {
        (self.start..self.end).contains(&instant)
    }

    pub(crate) fn widen(self, before: i64, after: i64) -> Self {
        Self {
            start: self.start.saturating_sub(before),
            end: self.end.saturating_add(after),
        }
    }
}

/// A duration. RFC 5545 3.3.6: its days follow the local time, and the rest is exact.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Length {
    pub(crate) days: i64,
    pub(crate) seconds: i64,
}

impl Length {
    pub(crate) fn parse(value: &str) -> Option<Self> {
        let ICalendarDuration {
            neg,
            weeks,
            days,
            hours,
            minutes,
            seconds,
        } = IanaParse::parse(value.as_bytes())?;
        let signed = |number: u32| if neg { -i64::from(number) } else { i64::from(number) };
        let length = Self {
            days: signed(weeks) * 7 + signed(days),
            seconds: signed(hours) * 3600 + signed(minutes) * 60 + signed(seconds),
        };
        (length.total().abs() <= LAST_SECOND).then_some(length)
    }

    pub(crate) fn total(self) -> i64 {
        self.days * DAY + self.seconds
    }
}

pub(crate) fn to_seconds(time: NaiveDateTime) -> i64 {
    time.and_utc().timestamp()
}

pub(crate) fn from_seconds(seconds: i64) -> NaiveDateTime {
    DateTime::from_timestamp(seconds.clamp(FIRST_SECOND, LAST_SECOND), 0)
        .unwrap_or_default()
        .naive_utc()
}

pub(crate) const DAY: i64 = 86_400;
pub(crate) const YEAR: i64 = 366 * DAY;
