//! Dates in header fields and in APPEND, from seconds since 1970.

use super::nth;

/// RFC 5322 3.3. The zone is only a label; it does not shift the time.
pub(super) fn header(seconds: u64, zone: &str) -> String {
    let (year, month, day) = civil(seconds);
    let weekday = nth(
        &["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"],
        (seconds / DAY_SECONDS) as usize,
    );
    format!("{weekday}, {day} {month} {year} {} {zone}", time(seconds))
}

/// `date-time` of RFC 3501 9.
pub(super) fn imap(seconds: u64) -> String {
    let (year, month, day) = civil(seconds);
    format!("{day:>2}-{month}-{year} {} +0000", time(seconds))
}

fn time(seconds: u64) -> String {
    format!(
        "{:02}:{:02}:{:02}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// Year, month and day. It counts in eras of 400 years whose years begin in March, so that a leap day comes last.
fn civil(seconds: u64) -> (u64, &'static str, u64) {
    let days = seconds / DAY_SECONDS + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month = (5 * day_of_year + 2) / 153;
    let year = era * 400 + year_of_era + u64::from(month >= 10);
    (
        year,
        nth(&MONTHS, month as usize),
        day_of_year - (153 * month + 2) / 5 + 1,
    )
}

const DAY_SECONDS: u64 = 86_400;
const MONTHS: [&str; 12] = [
    "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Jan", "Feb",
];
