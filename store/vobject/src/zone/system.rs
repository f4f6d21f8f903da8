//! The system's time zone database, which takes the place of the built-in one while it is newer.
//!
//! The node reads the files and hands them in. A process that does not, such as the simulation, has the built-in one.

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::{Datelike, Days, FixedOffset, NaiveDateTime};
use parking_lot::RwLock;

use crate::time::{DAY, YEAR, from_seconds};
use crate::{Component, Property, Time, TimeRange};

/// A zone from a TZif file (RFC 9636).
#[derive(Debug)]
pub(super) struct SystemZone {
    pub(super) name: &'static str,
    rules: tz::TimeZone,
}

static ZONES: RwLock<BTreeMap<&'static str, Arc<SystemZone>>> = RwLock::new(BTreeMap::new());

/// Uses a database from now on if it is newer than the built-in one, and then returns its version.
///
/// `index` is the text of its `tzdata.zi`, and `read` gives the TZif file of a zone. A zone without a valid file keeps
/// its built-in rules.
pub fn follow_zone_database<'a>(index: &'a str, read: &dyn Fn(&str) -> Option<Vec<u8>>) -> Option<&'a str> {
    let version = index.lines().next().and_then(|line| line.strip_prefix("# version "));
    let version = version.map(str::trim).filter(|version| is_newer(version));
    let mut zones = BTreeMap::new();
    for name in index.lines().filter(|_| version.is_some()).filter_map(zone_name) {
        let Some(rules) = read(name).and_then(|file| tz::TimeZone::from_tz_data(&file).ok()) else {
            continue;
        };
        // Each name is leaked once, since zones may outlive their database.
        let name: &'static str = match find(name) {
            Some(known) => known.name,
            None => name.to_owned().leak(),
        };
        zones.insert(name, Arc::new(SystemZone { name, rules }));
    }
    *ZONES.write() = zones;
    version
}

pub(super) fn find(name: &str) -> Option<Arc<SystemZone>> {
    ZONES.read().get(name).cloned()
}

impl SystemZone {
    pub(super) fn offset(&self, instant: i64) -> i64 {
        self.type_at(instant).map_or(0, |it| it.ut_offset().into())
    }

    /// Whether other rules give the same offsets throughout a range.
    pub(super) fn agrees(&self, other: &dyn Fn(i64) -> i64, range: TimeRange) -> bool {
        self.offset(range.start) == other(range.start) && changes(&|at| self.offset(at), range) == changes(other, range)
    }

    /// Its VTIMEZONE without a TZID. Yearly changes that last until the end of the range become rules without an end.
    pub(super) fn definition(&self, range: TimeRange) -> Component {
        let mut changes = changes(&|at| self.offset(at), range);
        let is_yearly = changes.iter().rev().nth(1).is_some_and(|it| it.at > range.end - YEAR);
        while is_yearly && matches!(changes.as_slice(), [.., earlier, _, last] if last.repeats(earlier)) {
            changes.pop();
        }
        let first_rule = changes.len() - if is_yearly { 2 } else { 0 };
        let (at, to) = (range.start, self.offset(range.start));
        let mut zone = Component::new("VTIMEZONE");
        zone.components.push(self.observance(&Change { at, from: to, to }));
        for (index, change) in changes.iter().enumerate() {
            let mut observance = self.observance(change);
            let rule = (index >= first_rule).then(|| Property::new("RRULE", change.rule()));
            observance.properties.extend(rule);
            zone.components.push(observance);
        }
        zone
    }

    fn observance(&self, change: &Change) -> Component {
        let is_summer = self.type_at(change.at).is_some_and(tz::LocalTimeType::is_dst);
        let mut observance = Component::new(if is_summer { "DAYLIGHT" } else { "STANDARD" });
        observance.push(Property::from_time("DTSTART", &Time::Floating(change.onset())));
        for (name, seconds) in [("TZOFFSETFROM", change.from), ("TZOFFSETTO", change.to)] {
            let offset = i32::try_from(seconds).ok().and_then(FixedOffset::east_opt);
            let text = offset.map(|it| it.to_string().replace(':', ""));
            observance.push(Property::new(name, text.unwrap_or_default()));
        }
        observance
    }

    /// A file without a rule for the future ends with its last change.
    fn type_at(&self, instant: i64) -> Option<&tz::LocalTimeType> {
        self.rules.find_local_time_type(instant).ok().or_else(|| {
            let rules = self.rules.as_ref();
            let last = rules.transitions().last()?;
            rules.local_time_types().get(last.local_time_type_index())
        })
    }
}

/// A change from one offset to another.
#[derive(PartialEq)]
struct Change {
    at: i64,
    from: i64,
    to: i64,
}

impl Change {
    fn onset(&self) -> NaiveDateTime {
        from_seconds(self.at + self.from)
    }

    fn rule(&self) -> String {
        let onset = self.onset();
        let next_week = onset.checked_add_days(Days::new(7));
        let week = match next_week.is_some_and(|it| it.month() == onset.month()) {
            true => i64::from(onset.day0() / 7 + 1),
            false => -1,
        };
        let day = onset.weekday().to_string().to_ascii_uppercase();
        format!("FREQ=YEARLY;BYMONTH={};BYDAY={week}{day:.2}", onset.month())
    }

    /// Whether it is the same change one year later.
    fn repeats(&self, earlier: &Self) -> bool {
        let pattern = |it: &Self| (it.from, it.to, it.onset().time(), it.rule());
        self.onset().year() == earlier.onset().year() + 1 && pattern(self) == pattern(earlier)
    }
}

fn changes(offset: &dyn Fn(i64) -> i64, range: TimeRange) -> Vec<Change> {
    let (mut found, mut at, mut from) = (Vec::new(), range.start, offset(range.start));
    while at < range.end {
        let mut next = at + SCAN_STEP;
        if offset(next) != from {
            while next - at > 1 {
                match at.midpoint(next) {
                    middle if offset(middle) == from => at = middle,
                    middle => next = middle,
                }
            }
            let to = offset(next);
            found.push(Change { at: next, from, to });
            from = to;
        }
        at = next;
    }
    found.retain(|change| change.at < range.end);
    found
}

/// A version is a year and letters. A distribution may add a suffix.
fn is_newer(version: &str) -> bool {
    let release = version.split(|it: char| !it.is_ascii_alphanumeric()).next();
    version.starts_with(|it: char| it.is_ascii_digit()) && release > Some(chrono_tz::IANA_TZDB_VERSION)
}

/// Of a line `Z NAME ...` or `L TARGET NAME`. It becomes a relative path.
fn zone_name(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    let name = match words.next()? {
        "Z" => words.next()?,
        "L" => words.nth(1)?,
        _ => return None,
    };
    (!name.starts_with('/') && !name.contains('.')).then_some(name)
}

/// No offset of the database lasts for a shorter time.
const SCAN_STEP: i64 = 3 * DAY;
