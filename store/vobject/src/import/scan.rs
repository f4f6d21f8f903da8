//! Finds the components of a file without building them, so that a broken one does not spoil the others.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::repair::default_zone;
use crate::parse::{Line, Lines, Mode};
use crate::{Error, Format, Kind};

/// The text of a vCard, or of a component directly inside a calendar.
#[derive(Clone, Copy)]
pub(super) struct Piece<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) line: usize,
    /// Which of the file's calendars it is in.
    pub(super) calendar: usize,
}

/// What a file holds.
#[derive(Default)]
pub(super) struct Contents<'a> {
    pub(super) name: Option<String>,
    pub(super) pieces: Vec<Piece<'a>>,
    pub(super) default_zones: BTreeMap<usize, &'static str>,
    /// Whether it ends between two components of a calendar.
    pub(super) is_cut: bool,
}

/// Converts UTF-16, with or without a byte order mark, and drops the end mark of DOS.
pub(crate) fn decode(file: &[u8]) -> Cow<'_, [u8]> {
    let charset = match file {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => b"utf-16le",
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => b"utf-16be",
        _ => return Cow::Borrowed(file.strip_suffix(b"\x1a").unwrap_or(file)),
    };
    Cow::Owned(mime::decode_charset(file, Some(charset)).into_bytes())
}

pub(super) fn scan(format: Format, file: &[u8]) -> Result<Contents<'_>, Error> {
    if file.starts_with(b"PK\x03\x04") {
        return Err(Error::Invalid(
            "the file is a ZIP archive: unpack it, and import the files in it".to_owned(),
        ));
    }
    let mut contents = Contents::default();
    let (mut calendar, mut has_root) = (0, false);
    let mut lines = Lines::new(file, Mode::Import);
    while let Some(line) = lines.next() {
        let begun = line.delimiter("BEGIN:");
        has_root |= begun.as_deref() == Some(format.root_name());
        match begun {
            Some(name) if name == "VCALENDAR" => (calendar, contents.is_cut) = (calendar + 1, true),
            _ if begun.is_some() || line.delimiter("END:").is_some_and(|name| name != "VCALENDAR") => {
                // A piece without its BEGIN or its END is reported when it is read.
                contents.is_cut &= begun.is_none_or(|name| skip_component(&name, &mut lines));
                let bytes = file.get(line.offset..lines.offset()).unwrap_or_default();
                contents.pieces.push(Piece {
                    bytes,
                    line: line.number,
                    calendar,
                });
            }
            _ if format == Format::Calendar => contents.read_calendar_line(calendar, &line)?,
            _ => {}
        }
        if contents.pieces.len() > PIECES_MAX {
            return Err(Error::Invalid(format!(
                "the file has more than {PIECES_MAX} entries: import it in parts"
            )));
        }
    }
    if !has_root {
        let wanted = if format == Format::Card {
            "vCard (.vcf)"
        } else {
            "iCalendar (.ics)"
        };
        return Err(Error::Invalid(format!(
            "the file has no line BEGIN:{}: export it as {wanted}",
            format.root_name()
        )));
    }
    Ok(contents)
}

impl Contents<'_> {
    fn read_calendar_line(&mut self, calendar: usize, line: &Line<'_>) -> Result<(), Error> {
        self.is_cut &= line.delimiter("END:").is_none_or(|name| name != "VCALENDAR");
        match line.property(Mode::Import) {
            Some(property) if property.is("VERSION") => Format::Calendar.check_version(Some(&property.value))?,
            Some(property) if property.is("X-WR-TIMEZONE") && self.default_zones.len() < PIECES_MAX => {
                self.default_zones
                    .extend(default_zone(&property).map(|zone| (calendar, zone)));
            }
            Some(property) if self.name.is_none() && (property.is("X-WR-CALNAME") || property.is("NAME")) => {
                self.name = Some(property.text().trim().to_owned()).filter(|name| !name.is_empty());
            }
            _ => {}
        }
        Ok(())
    }
}

/// Moves past a component's END, and returns true. Without an END it stops before the next entry.
fn skip_component(name: &str, lines: &mut Lines<'_>) -> bool {
    let (mut follows_agent, mut is_in_agent, mut has_agent) = (false, false, false);
    loop {
        let before = lines.clone();
        let Some(line) = lines.next() else { return false };
        if line.delimiter("END:").is_some_and(|ended| ended == name) && !std::mem::take(&mut is_in_agent) {
            return true;
        }
        if line
            .delimiter("BEGIN:")
            .is_some_and(|begun| begun == "VCALENDAR" || Kind::from_name(&begun).is_some())
        {
            // vCard 2.1 puts the card of an agent inside another.
            if !follows_agent || has_agent {
                *lines = before;
                return false;
            }
            (is_in_agent, has_agent) = (true, true);
        }
        follows_agent = line.bytes.trim_ascii().eq_ignore_ascii_case(b"AGENT:");
    }
}

/// Components of one file. Real ones reach the limit of bytes first.
const PIECES_MAX: usize = 200_000;
