//! Conversions between Unix time and the proleptic Gregorian calendar, on `chrono`.
//!
//! Not here: clocks, time zones, and the date syntax of each protocol.

use chrono::{DateTime, Datelike, Month, NaiveDate, Timelike, Weekday};

/// A date and time in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UtcTime {
    /// The year before 1 is 0.
    pub year: i64,
    /// 1 to 12.
    pub month: u8,
    /// 1 to 31.
    pub day: u8,
    /// Displayed as `Mon`.
    pub weekday: Weekday,
    /// 0 to 23.
    pub hour: u32,
    /// 0 to 59.
    pub minute: u32,
    /// 0 to 59.
    pub second: u32,
}

impl UtcTime {
    /// Converts any number of seconds since 1970.
    #[must_use]
    pub fn from_unix_seconds(seconds: i64) -> Self {
        // chrono's range is smaller than that of a stored time, so whole cycles are counted separately.
        let time = DateTime::from_timestamp(seconds % CYCLE_SECONDS, 0).unwrap_or_default();
        let time = time.naive_utc();
        Self {
            year: i64::from(time.year()) + seconds / CYCLE_SECONDS * CYCLE_YEARS,
            month: time.month() as u8,
            day: time.day() as u8,
            weekday: time.weekday(),
            hour: time.hour(),
            minute: time.minute(),
            second: time.second(),
        }
    }

    /// The month as `Jan`.
    #[must_use]
    pub fn month_name(self) -> &'static str {
        month_name(self.month).unwrap_or_default()
    }

    /// The time of day as `08:30:00`.
    #[must_use]
    pub fn time_of_day(self) -> impl std::fmt::Display {
        std::fmt::from_fn(move |f| write!(f, "{:02}:{:02}:{:02}", self.hour, self.minute, self.second))
    }
}

/// The days from 1970-01-01 to a date. `None` if there is no such date.
#[must_use]
pub fn days_since_epoch(year: i64, month: i64, day: i64) -> Option<i64> {
    let date = NaiveDate::from_ymd_opt(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?)?;
    Some(date.to_epoch_days().into())
}

/// The number of a month, 1 to 12, from its three-letter English name in any case.
#[must_use]
pub fn month_number(name: &[u8]) -> Option<u8> {
    (1..=12).find(|month| month_name(*month).is_some_and(|known| known.as_bytes().eq_ignore_ascii_case(name)))
}

fn month_name(month: u8) -> Option<&'static str> {
    Month::try_from(month).ok()?.name().get(..3)
}

/// 0000-01-01 00:00:00, the first second whose year has four digits.
pub const FIRST_SECOND: i64 = -62_167_219_200;
/// 9999-12-31 23:59:59, the last second whose year has four digits.
pub const LAST_SECOND: i64 = 253_402_300_799;

/// Dates and weekdays repeat after this many years.
const CYCLE_YEARS: i64 = 400;
const CYCLE_SECONDS: i64 = 146_097 * 86_400;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unix_time_has_a_date() {
        for (seconds, expected) in [
            (i64::MIN, "Sun 27 Jan -292277022657 08:29:52"),
            (FIRST_SECOND, "Sat 1 Jan 0 00:00:00"),
            (-1, "Wed 31 Dec 1969 23:59:59"),
            (951_782_400, "Tue 29 Feb 2000 00:00:00"),
            (LAST_SECOND, "Fri 31 Dec 9999 23:59:59"),
            (i64::MAX, "Sun 4 Dec 292277026596 15:30:07"),
        ] {
            let time = UtcTime::from_unix_seconds(seconds);
            let UtcTime { weekday, day, year, .. } = time;
            let text = format!("{weekday} {day} {} {year} {}", time.month_name(), time.time_of_day());
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn only_existing_dates_have_a_day_number() {
        assert_eq!(days_since_epoch(2000, 2, 29), Some(11_016));
        for (year, month, day) in [(1900, 2, 29), (2000, 13, 1), (2000, 1, -1), (i64::MAX, 1, 1)] {
            assert_eq!(days_since_epoch(year, month, day), None);
        }
    }

    #[test]
    fn a_month_name_has_exactly_three_letters() {
        let numbers = ["jan", "DEC", "June", "Ju"].map(|name| month_number(name.as_bytes()));
        assert_eq!(numbers, [Some(1), Some(12), None, None]);
    }
}
