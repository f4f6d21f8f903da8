//! Splits a published calendar, of which a subscriber keeps a copy.

use super::{Import, decode, split};
use crate::{Component, Error, Format, Property, Time};

/// As [`split`], but a feed that is cut short or has only invalid entries is an error: it would empty the copy.
///
/// A stranger's alarms are left out. Many publishers write the time of the download as DTSTAMP, so that is replaced.
///
/// # Errors
/// Those cases, and the errors of [`split`].
pub fn split_feed(file: &[u8]) -> Result<Import, Error> {
    let mut import = split(Format::Calendar, file)?;
    if !is_complete(&decode(file)) {
        return Err(Error::Invalid("it does not end with END:VCALENDAR".to_owned()));
    }
    if let Some(first) = import.rejected.first().filter(|_| import.objects.is_empty()) {
        return Err(Error::Invalid(first.to_string()));
    }
    for object in &mut import.objects {
        let mut calendar = Component::parse(object.text.as_bytes())?;
        for item in calendar.items_mut() {
            item.components.retain(|it| it.name != "VALARM");
            let modified = item.time("LAST-MODIFIED").filter(|it| matches!(it, Time::Utc(_)));
            item.set(Property::from_time(
                "DTSTAMP",
                &modified.unwrap_or_else(|| Time::utc(0)),
            ));
        }
        object.text = calendar.to_string();
    }
    Ok(import)
}

fn is_complete(file: &[u8]) -> bool {
    let starts = |line: &[u8], word: &[u8]| line.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
    let mut lines = file
        .rsplit(|byte| matches!(byte, b'\r' | b'\n'))
        .map(<[u8]>::trim_ascii);
    let last = lines.find(|line| starts(line, b"BEGIN:") || starts(line, b"END:"));
    last.is_some_and(|line| starts(line, b"END:VCALENDAR"))
}
