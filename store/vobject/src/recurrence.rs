//! The recurrence set of a calendar object (RFC 5545 3.8.5), and which occurrences lie in a range (RFC 4791 9.9).

use std::collections::{BTreeMap, BTreeSet};

use core_types::limits::OCCURRENCES_MAX;

use crate::budget::{Budget, CONVERSION_STEPS};
use crate::rule::{BREAK, CONTINUE, Flow, Rule};
use crate::time::{DAY, Length, YEAR, from_seconds};
use crate::{Component, Error, Property, Time, TimeRange, Zone, Zones};

/// One time at which an event, a task or a journal entry takes place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occurrence<'a> {
    /// The master or the override that describes it.
    pub component: &'a Component,
    /// The instant of DTSTART, or of DUE if a task has no start.
    pub start: i64,
    /// The instant of its end, never before its start.
    pub end: i64,
    /// Whether it has dates. It then starts and ends at midnight in the zone of floating times.
    pub all_day: bool,
    /// Its original start, if the object recurs.
    pub recurrence_id: Option<Time>,
}

/// The occurrences that overlap a range, by their start. An item without a date has none.
///
/// # Errors
/// The object is invalid, or has too many occurrences in the range.
pub fn occurrences<'a>(
    calendar: &'a Component,
    range: TimeRange,
    floating: &Zone,
) -> Result<Vec<Occurrence<'a>>, Error> {
    let budget = Budget::default();
    let set = RecurrenceSet::new(calendar, floating, &budget)?;
    let mut found = Vec::new();
    for item in &set.items {
        set.collect(item, range, &mut found)?;
    }
    found.sort_by_key(|occurrence| occurrence.start);
    Ok(found)
}

/// The override of an occurrence: a copy of the existing one, or else a new one. `None` if there is no such occurrence.
#[must_use]
pub fn instance(calendar: &Component, recurrence_id: &Time) -> Option<Component> {
    let budget = Budget::default();
    let set = RecurrenceSet::new(calendar, &Zone::UTC, &budget).ok()?;
    let key = set.key(recurrence_id);
    if let Some(item) = set.items.iter().find(|item| item.key == Some(key)) {
        return Some(item.component.clone());
    }
    let item = set
        .items
        .iter()
        .find(|item| item.governs.is_some_and(|keys| keys.contains(key)))?;
    let start = key + item.shift;
    let mut nearby = Vec::new();
    set.collect(item, TimeRange { start, end: start }.widen(DAY, DAY), &mut nearby)
        .ok()?;
    let found = nearby
        .iter()
        .find(|found| found.recurrence_id.as_ref().is_some_and(|id| set.key(id) == key))?;
    Some(set.instantiate(without_recurrence(item.component), found))
}

/// A master or an override that has a date.
pub(crate) struct Item<'a> {
    pub(crate) component: &'a Component,
    pub(crate) length: Length,
    /// The instant of its RECURRENCE-ID.
    pub(crate) key: Option<i64>,
    /// The original starts of the occurrences that follow it, if it is the master or has RANGE=THISANDFUTURE.
    pub(crate) governs: Option<TimeRange>,
    /// How far it moves those, in local time.
    shift: i64,
    start: Time,
    recurrence_id: Option<Time>,
    extent: Extent,
}

/// The rows of the tables in RFC 4791 9.9.
#[derive(Clone, Copy)]
enum Extent {
    Event,
    TaskWithDuration,
    TaskWithStartAndDue,
    TaskWithDue,
}

impl<'a> Item<'a> {
    fn parse(component: &'a Component, zones: &Zones) -> Result<Option<Self>, Error> {
        let is_task = component.name == "VTODO";
        let recurrence_id = read(component, "RECURRENCE-ID", Property::time)?;
        let start = read(component, "DTSTART", Property::time)?;
        let end = read(component, end_name(component), Property::time)?;
        let duration = read(component, "DURATION", |property| Length::parse(&property.value))?;
        let extent = match (&start, &end) {
            (Some(_), Some(_)) if is_task => Extent::TaskWithStartAndDue,
            (None, Some(_)) if is_task => Extent::TaskWithDue,
            _ if is_task && duration.is_some() => Extent::TaskWithDuration,
            _ => Extent::Event,
        };
        let Some(start) = start
            .or_else(|| end.clone().filter(|_| is_task))
            .or_else(|| recurrence_id.clone())
        else {
            return Ok(None);
        };
        let length = end.map(|end| zones.between(&start, &end)).or(duration);
        // RFC 5545 3.6.1: a date without an end lasts one day.
        let least = Length {
            days: (start.is_date() && !is_task).into(),
            seconds: 0,
        };
        let length = length.filter(|length| length.total() > 0).unwrap_or(least);
        Ok(Some(Self {
            component,
            length,
            key: None,
            governs: None,
            shift: 0,
            start,
            recurrence_id,
            extent,
        }))
    }

    pub(crate) fn overlaps(&self, own: TimeRange, range: TimeRange) -> bool {
        let has_begun = range.end > own.start || range.end >= own.end;
        match self.extent {
            Extent::Event => range.overlaps(own) || range.contains(own.start),
            Extent::TaskWithDuration => range.start <= own.end && has_begun,
            Extent::TaskWithStartAndDue => (range.start < own.end || range.start <= own.start) && has_begun,
            Extent::TaskWithDue => range.start < own.end && range.end >= own.end,
        }
    }
}

/// The dated items of an object, and the master's rules and dates.
pub(crate) struct RecurrenceSet<'a, 'b> {
    pub(crate) zones: Zones,
    pub(crate) items: Vec<Item<'a>>,
    budget: &'b Budget,
    /// The master's start.
    origin: Option<Time>,
    rules: Vec<Rule>,
    /// DTSTART and each RDATE, by their instants.
    dates: BTreeMap<i64, (Time, Option<Length>)>,
    /// The instants of each EXDATE and RECURRENCE-ID.
    skipped: BTreeSet<i64>,
}

impl<'a, 'b> RecurrenceSet<'a, 'b> {
    pub(crate) fn new(calendar: &'a Component, floating: &Zone, budget: &'b Budget) -> Result<Self, Error> {
        let zones = Zones::within(calendar, floating, budget)?;
        let mut items = Vec::new();
        for component in calendar.items() {
            budget.spend(3 * CONVERSION_STEPS)?;
            items.extend(Item::parse(component, &zones)?);
        }
        let mut set = Self {
            zones,
            items: Vec::new(),
            budget,
            origin: None,
            rules: Vec::new(),
            dates: BTreeMap::new(),
            skipped: BTreeSet::new(),
        };
        if let Some(master) = items.iter_mut().find(|item| item.recurrence_id.is_none()) {
            master.governs = Some(TimeRange::ALL);
            set.read_master(master)?;
        }
        items.iter_mut().for_each(|item| set.read_override(item));
        items.sort_by_key(|item| item.key);
        let mut end = i64::MAX;
        for keys in items.iter_mut().rev().filter_map(|item| item.governs.as_mut()) {
            (keys.end, end) = (end, keys.start);
        }
        set.items = items;
        Ok(set)
    }

    /// Visits the occurrences of one item that overlap a range, in no order.
    pub(crate) fn visit(
        &self,
        item: &Item<'a>,
        range: TimeRange,
        visitor: &mut dyn FnMut(Occurrence<'a>) -> Flow,
    ) -> Flow {
        let mut offer = |start: &Time, length: Length, id: Option<&Time>| {
            self.budget.spend(CONVERSION_STEPS)?;
            let own = self.zones.range(start, length);
            if !item.overlaps(own, range) {
                return CONTINUE;
            }
            let (all_day, recurrence_id) = (start.is_date(), id.cloned());
            visitor(Occurrence {
                component: item.component,
                start: own.start,
                end: own.end,
                all_day,
                recurrence_id,
            })
        };
        let is_master = item.key.is_none() && item.governs.is_some();
        if !is_master && offer(&item.start, item.length, item.recurrence_id.as_ref())?.is_break() {
            return BREAK;
        }
        let (Some(keys), Some(origin)) = (item.governs, &self.origin) else {
            return CONTINUE;
        };
        let recurs = !self.rules.is_empty() || self.dates.len() > 1;
        let mut seen = BTreeSet::new();
        let mut offer_once = |key: i64, id: &Time, length: Option<Length>| {
            if !keys.contains(key) || self.skipped.contains(&key) || !seen.insert(key) {
                return CONTINUE;
            }
            offer(
                &id.plus(item.shift),
                length.unwrap_or(item.length),
                recurs.then_some(id),
            )
        };
        for (key, (id, length)) in self.dates.range(keys.start..keys.end) {
            self.budget.spend(1)?;
            if offer_once(*key, id, *length)?.is_break() {
                return BREAK;
            }
        }
        let starts = range.widen(item.shift + item.length.total(), -item.shift);
        // Local time is less than a day from UTC.
        let window = TimeRange {
            start: starts.start.max(keys.start),
            end: starts.end.min(keys.end),
        }
        .widen(DAY, DAY);
        for rule in &self.rules {
            self.budget.spend(1)?;
            let flow = rule.visit(window, self.budget, &mut |local| {
                self.budget.spend(CONVERSION_STEPS)?;
                let id = origin.with_local(from_seconds(local));
                offer_once(self.zones.instant(&id), &id, None)
            })?;
            if flow.is_break() {
                return BREAK;
            }
        }
        CONTINUE
    }

    /// Appends what [`visit`](Self::visit) finds.
    pub(crate) fn collect(
        &self,
        item: &Item<'a>,
        range: TimeRange,
        found: &mut Vec<Occurrence<'a>>,
    ) -> Result<(), Error> {
        let _ = self.visit(item, range, &mut |occurrence| {
            found.push(occurrence);
            if found.len() > OCCURRENCES_MAX {
                Err(Error::TooManyInstances)
            } else {
                CONTINUE
            }
        })?;
        Ok(())
    }

    /// A range that holds all occurrences, whatever the zone of floating times is.
    pub(crate) fn span(&self) -> Result<TimeRange, Error> {
        let mut last = self.dates.keys().next_back().copied().unwrap_or(i64::MIN);
        for rule in &self.rules {
            last = last.max(match rule.count {
                Some(_) => rule.all(TimeRange::ALL, self.budget)?.pop().unwrap_or(rule.start),
                None => rule.until.unwrap_or(i64::MAX),
            });
        }
        let longest_period = self
            .dates
            .values()
            .filter_map(|(_, length)| length.map(Length::total))
            .max();
        let mut span = TimeRange {
            start: self.dates.keys().next().copied().unwrap_or(i64::MAX),
            end: i64::MIN,
        };
        for item in &self.items {
            let first = item.start.seconds();
            let last = item
                .governs
                .map_or(first, |_| first.max(last.saturating_add(item.shift)));
            span.start = span.start.min(first);
            span.end = span
                .end
                .max(last.saturating_add(item.length.total().max(longest_period.unwrap_or(0))));
        }
        Ok(span.widen(DAY, DAY))
    }

    /// Refuses rules that never match, and those with too many occurrences in their first year.
    pub(crate) fn check_rules(&self) -> Result<(), Error> {
        let mut count = 1;
        for rule in &self.rules {
            match rule.first(self.budget)? {
                Some(start) => {
                    let _ = rule.visit(
                        TimeRange {
                            start,
                            end: start + YEAR,
                        },
                        self.budget,
                        &mut |_| {
                            count += 1;
                            if count > OCCURRENCES_MAX {
                                Err(Error::TooManyInstances)
                            } else {
                                CONTINUE
                            }
                        },
                    )?;
                }
                None if rule.until.is_some() || rule.count == Some(1) => {}
                None => return Err(Error::Invalid("no date matches its RRULE".to_owned())),
            }
        }
        Ok(())
    }

    /// Gives a copy of an item the times of one of its occurrences.
    pub(crate) fn instantiate(&self, mut item: Component, occurrence: &Occurrence<'_>) -> Component {
        let Some(id) = &occurrence.recurrence_id else {
            return item;
        };
        let end_name = end_name(&item);
        if let (Some(start), Some(end @ Time::Floating(_))) = (item.time("DTSTART"), item.time(end_name)) {
            item.set(Property::from_time(end_name, &end.as_end_of(&start)));
        }
        for (name, instant) in [("DTSTART", occurrence.start), (end_name, occurrence.end)] {
            if let Some(property) = item.property_mut(name)
                && let Some(like) = property.time()
            {
                property.value = self.zones.time_like(&like, instant).to_string();
            }
        }
        // A period, or a day on which the offset changes, has a length of its own.
        let seconds = occurrence.end - occurrence.start;
        let duration = item.property("DURATION").and_then(Property::duration).unwrap_or(0);
        if !occurrence.all_day && item.property(end_name).is_none() && duration != seconds {
            item.set(Property::new("DURATION", format!("PT{seconds}S")));
        }
        item.set(Property::from_time("RECURRENCE-ID", id));
        item
    }

    fn read_master(&mut self, master: &Item<'_>) -> Result<(), Error> {
        let start = &master.start;
        self.origin = Some(start.clone());
        self.dates.insert(self.key(start), (start.clone(), None));
        for property in master
            .component
            .all("RRULE")
            .filter(|rule| is_gregorian_rule(&rule.value))
        {
            let local = |until: &Time| self.zones.time_like(start, self.key(until)).seconds();
            let rule = Rule::parse(&property.value, start, local, self.budget)?;
            self.rules.push(rule);
        }
        for property in master.component.all("RDATE").chain(master.component.all("EXDATE")) {
            let tzid = property.tzid();
            for value in property.list() {
                self.budget.spend(2 * CONVERSION_STEPS)?;
                let (time, length) = self
                    .zones
                    .period(value, tzid.as_deref())
                    .ok_or_else(|| Error::value(&property.name, value))?;
                if property.is("RDATE") {
                    self.dates.insert(self.key(&time), (self.conform(&time), length));
                } else {
                    self.skipped.insert(self.key(&time));
                }
            }
        }
        Ok(())
    }

    fn read_override(&mut self, item: &mut Item<'_>) {
        let Some(id) = &item.recurrence_id else { return };
        let key = self.key(id);
        item.key = Some(key);
        self.skipped.insert(key);
        // RFC 5545 3.8.4.4: later occurrences move as this one does.
        if let Some(origin) = &self.origin
            && item
                .component
                .all("RECURRENCE-ID")
                .any(|id| id.has_parameter("RANGE", "THISANDFUTURE"))
        {
            let local = |instant| self.zones.time_like(origin, instant).seconds();
            item.shift = local(self.key(&item.start)) - local(key);
            item.governs = Some(TimeRange {
                start: key,
                end: i64::MAX,
            });
        }
    }

    /// The instant that identifies an occurrence.
    fn key(&self, time: &Time) -> i64 {
        self.zones.instant(&self.conform(time))
    }

    fn conform(&self, time: &Time) -> Time {
        time.conform_to(self.origin.as_ref().unwrap_or(time))
    }
}

pub(crate) fn without_recurrence(item: &Component) -> Component {
    let mut item = item.clone();
    item.properties
        .retain(|property| !matches!(property.name.as_str(), "RRULE" | "RDATE" | "EXRULE" | "EXDATE"));
    item
}

/// Empty rules, and those in other calendar systems (RFC 7529), are stored but not evaluated.
fn is_gregorian_rule(value: &str) -> bool {
    let value = value.trim().to_ascii_uppercase();
    !value.is_empty() && (!value.contains("RSCALE=") || value.contains("RSCALE=GREGORIAN"))
}

fn end_name(item: &Component) -> &'static str {
    if item.name == "VTODO" { "DUE" } else { "DTEND" }
}

/// The value of a property that may be absent, but not malformed.
fn read<T>(item: &Component, name: &str, parse: impl Fn(&Property) -> Option<T>) -> Result<Option<T>, Error> {
    let parse = |property: &Property| parse(property).ok_or_else(|| Error::value(name, &property.value));
    item.property(name).map(parse).transpose()
}
