//! The date parts of RFC 5260.

use core_types::UnixMillis;
use core_types::calendar::{self, UtcTime};

use crate::error::shown;

pub(crate) const PARTS: &[&str] = &[
    "year", "month", "day", "date", "julian", "hour", "minute", "second", "time", "iso8601", "std11", "zone", "weekday",
];

/// Minutes east of UTC.
pub(crate) fn parse_zone(text: &str) -> Result<i64, String> {
    let minutes = || {
        let (sign, digits) = text.split_at_checked(1)?;
        let valid = matches!(sign, "+" | "-") && digits.len() == 4 && digits.bytes().all(|it| it.is_ascii_digit());
        let number: i64 = text.parse().ok().filter(|_| valid)?;
        Some(number / 100 * 60 + number % 100)
    };
    minutes().ok_or_else(|| format!("{} is not a time zone such as \"+0100\"", shown(text)))
}

/// The time and the zone of a field. In Received, they follow the last semicolon.
pub(crate) fn in_field(value: &[u8]) -> Option<(UnixMillis, i64)> {
    let parse = |value| Some((mime::parse_date(value)?, mime::parse_date_as_written(value)?));
    let (time, written) = parse(value).or_else(|| parse(value.rsplit(|byte| *byte == b';').next()?))?;
    Some((time, written.0.checked_signed_diff(time.0)? / 60_000))
}

/// RFC 5260 4.2.
pub(crate) fn part(time: UnixMillis, zone: i64, name: &str) -> Option<String> {
    /// The Modified Julian Day of 1970-01-01.
    const EPOCH: u64 = 40_587;
    let local = time.0.checked_add_signed(zone * 60_000)?;
    let days = local / 86_400_000;
    let seconds = (local / 1000).cast_signed();
    let time = UtcTime::from_unix_seconds(seconds.min(calendar::LAST_SECOND));
    let UtcTime { year, month, day, .. } = time;
    let (weekday, month_name, clock) = (time.weekday, time.month_name(), time.time_of_day());
    let date = format!("{year}-{month:02}-{day:02}");
    let (sign, hours, minutes) = (if zone < 0 { '-' } else { '+' }, zone.abs() / 60, zone.abs() % 60);
    Some(match name.to_ascii_lowercase().as_str() {
        "year" => year.to_string(),
        "month" => format!("{month:02}"),
        "day" => format!("{day:02}"),
        "date" => date,
        "julian" => (days + EPOCH).to_string(),
        "hour" => format!("{:02}", time.hour),
        "minute" => format!("{:02}", time.minute),
        "second" => format!("{:02}", time.second),
        "time" => clock.to_string(),
        "iso8601" if zone == 0 => format!("{date}T{clock}Z"),
        "iso8601" => format!("{date}T{clock}{sign}{hours:02}:{minutes:02}"),
        "std11" => format!("{weekday}, {day:02} {month_name} {year} {clock} {sign}{hours:02}{minutes:02}"),
        "zone" => format!("{sign}{hours:02}{minutes:02}"),
        "weekday" => UtcTime::from_unix_seconds(seconds)
            .weekday
            .num_days_from_sunday()
            .to_string(),
        _ => return None,
    })
}
