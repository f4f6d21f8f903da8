//! A calendar object as a series: finding, overriding and excluding an occurrence, and splitting at one.
//!
//! An occurrence is named by the instant of its RECURRENCE-ID. `None` names the master, or the only item.

use std::collections::BTreeMap;

use vobject::chrono::TimeDelta;
use vobject::{Component, Property, Time, TimeRange, Zone, Zones};

use super::rule::Rule;
use super::viewer::{DAY_SECONDS, INSTANT_MAX};
use crate::api::Problem;

#[derive(Clone)]
pub(super) struct Series {
    pub(super) calendar: Component,
    pub(super) zones: Zones,
    floating: Zone,
    /// The start as it was stored. It gives each RECURRENCE-ID its form.
    origin: Option<Time>,
}

impl Series {
    pub(super) fn new(calendar: Component, floating: &Zone) -> Result<Self, Problem> {
        let mut series = Self {
            zones: Zones::new(&calendar, floating)?,
            calendar,
            floating: floating.clone(),
            origin: None,
        };
        series.origin = series.start();
        Ok(series)
    }

    pub(super) fn master_mut(&mut self) -> Result<&mut Component, Problem> {
        self.calendar.master_mut().ok_or_else(Problem::not_found)
    }

    pub(super) fn start(&self) -> Option<Time> {
        let master = self.calendar.master()?;
        master.time("DTSTART").or_else(|| master.time("DUE"))
    }

    /// The RECURRENCE-ID of an occurrence, in the form of the master's start.
    pub(super) fn id(&self, occurrence: i64) -> Time {
        let start = self
            .origin
            .clone()
            .or_else(|| self.calendar.items().next()?.time("RECURRENCE-ID"));
        let start = start.unwrap_or_else(|| Time::utc(0));
        let id = self
            .zones
            .time_like(&start, occurrence.clamp(-INSTANT_MAX, INSTANT_MAX));
        // A time that the clocks skip comes back from its instant an hour later.
        let usual = id.with_local(id.local().date().and_time(start.local().time()));
        if self.zones.instant(&usual) == occurrence {
            usual
        } else {
            id
        }
    }

    /// The occurrence that a RECURRENCE-ID or EXDATE names.
    pub(super) fn named(&self, id: &Time) -> i64 {
        match &self.origin {
            Some(origin) => self.zones.instant(&id.conform_to(origin)),
            None => self.zones.instant(id),
        }
    }

    pub(super) fn occurrence_of(&self, item: &Component) -> Option<i64> {
        item.time("RECURRENCE-ID").map(|id| self.named(&id))
    }

    /// A copy of the stored item, or of the override that the occurrence would have.
    pub(super) fn item(&self, occurrence: Option<i64>) -> Result<Component, Problem> {
        let stored = self
            .calendar
            .items()
            .find(|item| self.occurrence_of(item) == occurrence);
        let made = || vobject::instance(&self.calendar, &self.id(occurrence?));
        stored.cloned().or_else(made).ok_or_else(Problem::not_found)
    }

    /// Adds an item, in place of the one for the same occurrence.
    pub(super) fn store(&mut self, item: Component) {
        let occurrence = self.occurrence_of(&item);
        let at = self
            .calendar
            .items()
            .position(|old| self.occurrence_of(old) == occurrence);
        match at.and_then(|at| self.calendar.items_mut().nth(at)) {
            Some(old) => *old = item,
            None => self.calendar.components.push(item),
        }
    }

    /// Lets an override with RANGE=THISANDFUTURE (RFC 5545 3.8.4.4) stand for its own occurrence alone. The next
    /// occurrence that it describes gets an override with the range.
    pub(super) fn pass_on_range(&mut self, occurrence: Option<i64>) -> Result<(), Problem> {
        let mut item = self.item(occurrence)?;
        let Some(range) = item.property("RECURRENCE-ID").and_then(|id| id.parameter("RANGE")) else {
            return Ok(());
        };
        if let Some(next) = self.next_described_by(&item)? {
            let mut heir = self.item(Some(next))?;
            heir.all_mut("RECURRENCE-ID")
                .for_each(|id| id.set_parameter("RANGE", &range));
            self.store(heir);
        }
        item.all_mut("RECURRENCE-ID")
            .for_each(|id| id.remove_parameter("RANGE"));
        self.store(item);
        Ok(())
    }

    /// The spans grow, since a dense series has too many occurrences in a long one.
    fn next_described_by(&self, item: &Component) -> Result<Option<i64>, Problem> {
        let (start, own) = (self.zones.instant(&self.period(item)?.0), self.occurrence_of(item));
        for days in [1, 32, 366, 100 * 366] {
            let end = start + days * DAY_SECONDS;
            let next = vobject::occurrences(&self.calendar, TimeRange { start, end }, &self.floating)?
                .iter()
                .filter(|found| self.occurrence_of(found.component) == own)
                .filter_map(|found| Some(self.named(found.recurrence_id.as_ref()?)))
                .find(|at| Some(*at) > own);
            if next.is_some() {
                return Ok(next);
            }
        }
        Ok(None)
    }

    /// An event's start and end (RFC 5545 3.6.1).
    pub(super) fn period(&self, item: &Component) -> Result<(Time, Time), Problem> {
        let start = item
            .time("DTSTART")
            .or_else(|| item.time("RECURRENCE-ID"))
            .ok_or_else(Problem::not_found)?;
        let seconds = item
            .property("DURATION")
            .and_then(Property::duration)
            .unwrap_or_default();
        let least = if start.is_date() { DAY_SECONDS } else { 0 };
        let end = item
            .time("DTEND")
            .map(|end| end.as_end_of(&start))
            .filter(|end| self.zones.instant(end) > self.zones.instant(&start));
        let end = end.unwrap_or_else(|| self.after(&start, seconds.clamp(least, INSTANT_MAX)));
        Ok((start, end))
    }

    /// In seconds. Between dates, every day has 24 hours.
    pub(super) fn length(&self, (start, end): &(Time, Time)) -> i64 {
        if start.is_date() {
            return (end.local() - start.local()).num_seconds();
        }
        self.zones.instant(end) - self.zones.instant(start)
    }

    /// The reverse of [`Self::length`].
    pub(super) fn after(&self, start: &Time, seconds: i64) -> Time {
        if start.is_date() {
            return start.with_local(start.local() + TimeDelta::seconds(seconds));
        }
        self.zones.time_like(start, self.zones.instant(start) + seconds)
    }

    pub(super) fn is_recurring(&self) -> bool {
        let rule = self
            .calendar
            .master()
            .and_then(|master| master.value("RRULE").or_else(|| master.value("RDATE")));
        // `vobject` does not evaluate every rule.
        rule.and_then(|_| self.start())
            .is_some_and(|start| vobject::instance(&self.without_exceptions().calendar, &start).is_some())
    }

    /// Whether one RRULE makes all occurrences.
    pub(super) fn has_one_rule(&self) -> bool {
        let count = |name| self.calendar.items().flat_map(|item| item.all(name)).count();
        let mut ids = self.calendar.items().flat_map(|item| item.all("RECURRENCE-ID"));
        self.calendar
            .master()
            .is_some_and(|master| master.all("RRULE").count() == 1)
            && count("RDATE") + count("EXRULE") == 0
            && ids.all(|id| id.parameter("RANGE").is_none())
    }

    pub(super) fn is_empty(&self) -> bool {
        vobject::occurrences(&self.calendar, TimeRange::ALL, &self.floating).is_ok_and(|all| all.is_empty())
    }

    pub(super) fn exclude(&mut self, occurrence: i64) {
        self.retain_exceptions(|other| other != occurrence);
        let date = Property::from_time("EXDATE", &self.id(occurrence));
        if let Some(master) = self.calendar.master_mut() {
            master.push(date);
        }
    }

    /// The series before an occurrence.
    pub(super) fn head(&self, occurrence: i64) -> Result<Option<Self>, Problem> {
        let mut head = self.clone();
        head.retain_exceptions(|other| other < occurrence);
        let mut rule = Rule::of(head.master_mut()?);
        rule.end_before(&self.id(occurrence), &self.zones);
        rule.store(head.master_mut()?);
        let is_later = self.start().is_some_and(|start| self.named(&start) < occurrence);
        Ok((is_later && !head.is_empty()).then_some(head))
    }

    /// The series from an occurrence on.
    pub(super) fn tail(&self, occurrence: i64) -> Result<Self, Problem> {
        let (mut tail, bare) = (self.clone(), self.without_exceptions());
        tail.retain_exceptions(|other| other >= occurrence);
        let (master, first) = (tail.master_mut()?, bare.item(Some(occurrence))?);
        for property in ["DTSTART", "DTEND", "DUE"]
            .into_iter()
            .filter_map(|name| first.property(name))
        {
            master.set(property.clone());
        }
        if let Some(start) = master.property_mut("DTSTART") {
            start.value = self.id(occurrence).to_string();
        }
        let mut rule = Rule::of(master);
        if let Some(count) = rule.count() {
            let before = TimeRange {
                start: i64::MIN,
                end: occurrence,
            };
            let past = vobject::occurrences(&bare.calendar, before, &self.floating)?;
            rule.end(
                "COUNT",
                count.saturating_sub(past.iter().filter(|past| past.start < occurrence).count()),
            );
            rule.store(master);
        }
        Ok(tail)
    }

    pub(super) fn without_exceptions(&self) -> Self {
        let mut bare = self.clone();
        bare.retain_exceptions(|_| false);
        bare
    }

    /// Keeps the overrides and EXDATEs of some occurrences.
    pub(super) fn retain_exceptions(&mut self, keeps: impl Fn(i64) -> bool) {
        let components = self.calendar.components.iter();
        let mut kept: Vec<_> = components
            .filter(|item| self.occurrence_of(item).is_none_or(&keeps))
            .cloned()
            .collect();
        for item in &mut kept {
            map_exclusions(item, |id| keeps(self.named(&id)).then_some(id));
        }
        self.calendar.components = kept;
    }

    /// The bytes to store. Items that differ from those in `old` get the time of this change.
    pub(super) fn finish(mut self, old: &Self, now: i64) -> Vec<u8> {
        let before: BTreeMap<_, _> = old
            .calendar
            .items()
            .map(|item| (old.occurrence_of(item), item))
            .collect();
        let is_changed = |item: &Component| {
            before
                .get(&old.occurrence_of(item))
                .is_none_or(|before| *before != item)
        };
        for item in self.calendar.items_mut().filter(|item| is_changed(item)) {
            item.set(Property::from_time("DTSTAMP", &Time::utc(now)));
            item.set(Property::from_time("LAST-MODIFIED", &Time::utc(now)));
        }
        self.calendar.add_missing_zones();
        self.calendar.to_string().into_bytes()
    }
}

pub(super) fn map_exclusions(item: &mut Component, map: impl Fn(Time) -> Option<Time>) {
    let old: Vec<_> = item.all("EXDATE").flat_map(Property::times).collect();
    let new: Vec<_> = old.iter().cloned().filter_map(map).collect();
    if new != old {
        item.remove("EXDATE");
        item.properties
            .extend(new.iter().map(|id| Property::from_time("EXDATE", id)));
    }
}

/// Sets SUMMARY, LOCATION or DESCRIPTION, and removes the richer forms that other programs would show instead.
pub(super) fn set_text(item: &mut Component, name: &str, text: &str) {
    item.set_text(name, text);
    item.all_mut(name)
        .for_each(|property| property.remove_parameter("ALTREP"));
    match name {
        "DESCRIPTION" => item.remove("X-ALT-DESC"),
        "LOCATION" => item.remove("X-APPLE-STRUCTURED-LOCATION"),
        _ => {}
    }
}
