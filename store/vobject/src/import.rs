//! Splits an `.ics` or `.vcf` file into objects that a collection accepts. Only one of them is a tree at a time.

mod feed;
mod repair;
mod scan;
mod single;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use core_types::limits::{VOBJECT_BYTES_MAX, VOBJECT_IMPORT_BYTES_MAX};

pub use self::feed::split_feed;
use self::repair::Inherited;
use self::scan::Piece;
pub(crate) use self::scan::decode;
pub use self::single::{read, repaired};
use crate::budget::Budget;
use crate::error::excerpt;
use crate::parse::{Lines, Mode, parse};
use crate::validate::validate_within;
use crate::zone::{ZONES_MAX, defined_id, generate, is_iana, used_zones};
use crate::{Component, Error, Format, Kind, Property, Summary, Time};

/// The contents of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Import {
    /// The name that the file gives its calendar.
    pub name: Option<String>,
    /// The valid objects, each with a UID of its own.
    pub objects: Vec<Imported>,
    /// What could not be read.
    pub rejected: Vec<Rejected>,
}

/// An object that passes [`validate`](crate::validate).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// Its summary.
    pub summary: Summary,
    /// The text to store.
    pub text: String,
}

/// An entry of a file that is not imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// Its line, and its title if it has one.
    pub label: String,
    /// The reason.
    pub error: Error,
}

impl fmt::Display for Rejected {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.label, self.error)
    }
}

/// Splits a file. An entry without a UID of its own gets a hash of its content, which a second import repeats.
///
/// # Errors
/// The file has another format, or is too large as a whole.
pub fn split(format: Format, file: &[u8]) -> Result<Import, Error> {
    split_within(format, file, &mut Effort::default())
}

pub(crate) fn split_within(format: Format, file: &[u8], effort: &mut Effort) -> Result<Import, Error> {
    effort.check()?;
    if file.len() > VOBJECT_IMPORT_BYTES_MAX {
        let limit = VOBJECT_IMPORT_BYTES_MAX >> 20;
        return Err(Error::Invalid(format!(
            "the file is larger than {limit} MiB: import it in parts"
        )));
    }
    let file = decode(file);
    let contents = scan::scan(format, &file)?;
    let mut import = Import {
        name: contents.name,
        ..Import::default()
    };
    let mut builder = Builder {
        defined: BTreeMap::new(),
        generated: BTreeMap::new(),
        default_zones: contents.default_zones,
        effort,
    };
    let mut entries = Vec::new();
    for piece in contents.pieces {
        match piece.read() {
            Ok(item) if item.is_item() => entries.push(Entry::new(piece, item)),
            Ok(zone) => builder.define(piece, &zone),
            Err(error) => import.rejected.push(piece.reject(error)),
        }
    }
    for entries in group(entries).chunk_by(|one, other| one.uid == other.uid) {
        match builder.build(format, entries) {
            Ok(object) => import.objects.push(object),
            Err(error) => import
                .rejected
                .extend(entries.first().map(|entry| entry.piece.reject(error))),
        }
        builder.effort.check()?;
    }
    if contents.is_cut {
        let error = Error::Invalid("END:VCALENDAR is missing, so the file may be incomplete".to_owned());
        import.rejected.push(Rejected {
            label: "the last line".to_owned(),
            error,
        });
    }
    Ok(import)
}

impl Piece<'_> {
    fn read(self) -> Result<Component, Error> {
        let mut component = parse(self.bytes, Mode::Import, self.line)?;
        repair::repair(&mut component);
        Ok(component)
    }

    fn reject(self, error: Error) -> Rejected {
        let mut properties = Lines::new(self.bytes, Mode::Import).filter_map(|line| line.property(Mode::Import));
        let label = match properties.find(|property| property.is("SUMMARY") || property.is("FN")) {
            Some(title) => format!("{} (line {})", excerpt(&title.text()), self.line),
            None => format!("line {}", self.line),
        };
        Rejected { label, error }
    }
}

/// What identifies a vCard, a master or an override.
struct Entry<'a> {
    piece: Piece<'a>,
    uid: String,
    kind: Option<Kind>,
    recurrence_id: Option<Time>,
    sequence: u32,
    hash: String,
}

impl<'a> Entry<'a> {
    fn new(piece: Piece<'a>, mut item: Component) -> Self {
        // These change with each export.
        item.properties
            .retain(|property| !matches!(property.name.as_str(), "DTSTAMP" | "REV" | "PRODID"));
        let hash = format!("{:.32}", blake3::hash(item.to_string().as_bytes()).to_hex().as_str());
        let uid = item
            .uid()
            .map(|uid| uid.replace(char::is_control, "").trim().to_owned());
        Self {
            piece,
            uid: uid.filter(|uid| !uid.is_empty()).unwrap_or_else(|| hash.clone()),
            kind: Kind::from_name(&item.name),
            recurrence_id: item.time("RECURRENCE-ID"),
            sequence: item
                .value("SEQUENCE")
                .and_then(|number| number.trim().parse().ok())
                .unwrap_or(0),
            hash,
        }
    }
}

/// Sorts entries by UID, masters first. Exact repetitions are dropped. Of others that clash, the one with the highest
/// SEQUENCE keeps the UID, and the rest get their own, so that nothing is lost.
fn group(mut entries: Vec<Entry<'_>>) -> Vec<Entry<'_>> {
    let sort = |entries: &mut [Entry<'_>]| {
        entries.sort_by(|a, b| {
            (&a.uid, &a.recurrence_id, Reverse(a.sequence)).cmp(&(&b.uid, &b.recurrence_id, Reverse(b.sequence)))
        });
    };
    let mut hashes = BTreeSet::new();
    entries.retain(|entry| hashes.insert(entry.hash.clone()));
    sort(&mut entries);
    for entries in entries.chunk_by_mut(|one, other| one.uid == other.uid) {
        let kind = entries.first().and_then(|first| first.kind);
        let mut ids = BTreeSet::new();
        for entry in entries {
            if entry.kind != kind || !ids.insert(entry.recurrence_id.clone()) {
                entry.uid.clone_from(&entry.hash);
            }
        }
    }
    sort(&mut entries);
    entries.dedup_by(|one, other| (&one.uid, &one.recurrence_id) == (&other.uid, &other.recurrence_id));
    entries
}

/// What splitting has cost so far. The files that share one are bounded together.
#[derive(Debug, Default)]
pub struct Effort {
    steps: usize,
    output_bytes: usize,
}

impl Effort {
    fn check(&self) -> Result<(), Error> {
        if self.steps > FILE_STEPS_MAX || self.output_bytes > OUTPUT_BYTES_MAX {
            return Err(Error::Invalid(
                "the file has too many rules or time zones: import it in parts".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Puts objects together, and counts what that costs.
struct Builder<'a> {
    /// The text of each VTIMEZONE, by its calendar and TZID.
    defined: BTreeMap<(usize, String), String>,
    /// The same for known zones, by their TZID and first year.
    generated: BTreeMap<(String, i32), String>,
    /// The X-WR-TIMEZONE of each calendar that has one.
    default_zones: BTreeMap<usize, &'static str>,
    effort: &'a mut Effort,
}

impl Builder<'_> {
    fn define(&mut self, piece: Piece<'_>, zone: &Component) {
        // Every object gets a copy, and Apple exports the whole history of a zone.
        if let Some(tzid) = defined_id(zone).filter(|tzid| piece.bytes.len() <= COPIED_ZONE_BYTES_MAX || !is_iana(tzid))
        {
            self.defined.insert((piece.calendar, tzid), zone.to_string());
        }
    }

    fn build(&mut self, format: Format, entries: &[Entry<'_>]) -> Result<Imported, Error> {
        let mut calendar = Component::calendar();
        let (mut items, mut zones, mut tzids) = (String::new(), String::new(), BTreeSet::new());
        let mut inherited = Inherited::default();
        for entry in entries {
            let mut item = entry.piece.read()?;
            match entry.recurrence_id {
                Some(_) => inherited.complete(&mut item),
                None => inherited = Inherited::from_master(&item),
            }
            if let Some(zone) = self.default_zones.get(&entry.piece.calendar) {
                repair::place_in_zone(&mut item, zone);
            }
            item.set_text("UID", &entry.uid);
            let text = item.to_string();
            self.effort.output_bytes += text.len();
            items.push_str(&text);
            calendar.components = vec![item];
            for (tzid, year) in used_zones(&calendar) {
                if tzids.len() < ZONES_MAX && tzids.insert(tzid.clone()) {
                    let zone = self.zone(entry.piece.calendar, tzid, year);
                    zones.push_str(zone);
                    self.effort.output_bytes += zone.len();
                }
            }
            if items.len() + zones.len() > VOBJECT_BYTES_MAX {
                return Err(Error::TooLarge);
            }
        }
        let head: String = calendar.properties.iter().map(Property::to_string).collect();
        let text = match format {
            Format::Calendar => ["BEGIN:VCALENDAR\r\n", &head, &zones, &items, "END:VCALENDAR\r\n"].concat(),
            Format::Card => items,
        };
        let budget = Budget::default();
        let summary = validate_within(format, text.as_bytes(), &budget);
        self.effort.steps += budget.spent();
        Ok(Imported {
            summary: summary?,
            text,
        })
    }

    /// The text of a VTIMEZONE. It is empty for an unknown zone, which validation then names.
    fn zone(&mut self, calendar: usize, tzid: String, year: i32) -> &str {
        if let Some(text) = self.defined.get(&(calendar, tzid.clone())) {
            return text;
        }
        self.generated.entry((tzid, year)).or_insert_with_key(|(tzid, year)| {
            self.effort.steps += GENERATION_STEPS;
            generate(tzid, *year).map(|zone| zone.to_string()).unwrap_or_default()
        })
    }
}

/// Steps for all objects of a file. A weekly event takes about a thousand.
const FILE_STEPS_MAX: usize = 100_000_000;
const GENERATION_STEPS: usize = 20_000;
/// Bytes of all objects of a file, with their copies of the time zones.
const OUTPUT_BYTES_MAX: usize = 2 * VOBJECT_IMPORT_BYTES_MAX;
/// A longer definition of an IANA zone is replaced by one for the years that the object needs.
const COPIED_ZONE_BYTES_MAX: usize = 1024;
