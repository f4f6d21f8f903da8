//! Changes the times and the rule of an event. The exceptions of a series move with it.

use std::collections::BTreeMap;

use vobject::chrono::{NaiveDate, NaiveTime, TimeDelta};
use vobject::{Component, Property, Time, TimeRange};

use super::rule::{Frequency, Repeat, Rule};
use super::series::{Series, map_exclusions};
use super::viewer::{DAY_SECONDS, Period, Viewer};
use crate::api::Problem;

/// The rule of a series as the form of this item shows it.
pub(super) fn repeat_of(series: &Series, item: &Component, viewer: &Viewer) -> Repeat {
    let Some(occurrence) = series.occurrence_of(item) else {
        return Repeat::default();
    };
    let (id, shown) = (
        series.id(occurrence),
        item.time("DTSTART").map(|start| date_for(viewer, series, &start)),
    );
    let repeat = simple_rule(series, &id).filter(|repeat| !repeat.names_days() || shown == Some(id.local().date()));
    repeat.unwrap_or_else(Repeat::custom)
}

/// The form's times. Unless another is chosen, an event keeps its zone, whose clock changes a series follows.
pub(super) fn parse_period(
    series: &Series,
    like: Option<Time>,
    period: &Period,
    viewer: &Viewer,
) -> Result<(Time, Time), Problem> {
    let (start, end) = viewer.parse_period(period)?;
    let like = like
        .filter(|like| !like.is_date() && !start.is_date() && !viewer.sets_zone)
        .unwrap_or_else(|| start.clone());
    let [start, end] = [start, end].map(|time| viewer.zone.instant(time.local()));
    Ok((
        series.zones.time_like(&like, start),
        series.zones.time_like(&like, end.max(start)),
    ))
}

pub(super) fn set_period(item: &mut Component, (start, end): &(Time, Time)) {
    if item.time("DTSTART").is_some_and(|old| old.is_date() != start.is_date()) {
        item.remove("X-MICROSOFT-CDO-ALLDAYEVENT");
    }
    item.set(Property::from_time("DTSTART", start));
    item.remove("DURATION");
    // RFC 5545 3.8.2.2: DTEND is later than DTSTART.
    if start == end {
        item.remove("DTEND")
    } else {
        item.set(Property::from_time("DTEND", end))
    }
}

/// Changes the whole series so that `occurrence` has this period and this rule. `None` keeps either.
pub(super) fn reschedule(
    old: &Series,
    occurrence: Option<i64>,
    period: Option<&Period>,
    chosen: Option<&Repeat>,
    viewer: &Viewer,
) -> Result<Series, Problem> {
    let mut shown = old.item(occurrence)?;
    if chosen.map_or_else(|| occurrence.is_none(), |repeat| repeat.frequency == Frequency::Never) {
        if let Some(period) = period {
            set_period(&mut shown, &parse_period(old, old.start(), period, viewer)?);
        }
        shown.remove("RECURRENCE-ID");
        if chosen.is_some() {
            ["RRULE", "RDATE", "EXRULE", "EXDATE"]
                .into_iter()
                .for_each(|name| shown.remove(name));
        }
        let mut single = old.without_exceptions();
        single.store(shown);
        return Ok(single);
    }
    let change = Change::new(old, &shown, period, chosen, viewer)?;
    let mut new = old.without_exceptions();
    new.store(change.master(chosen.is_some(), viewer)?);
    let mut overrides = BTreeMap::new();
    for (at, item) in old
        .calendar
        .items()
        .filter_map(|item| Some((old.occurrence_of(item)?, item)))
    {
        let (mut item, id, times) = (item.clone(), change.moved(at), old.period(item)?);
        if Some(at) == occurrence && period.is_some() {
            set_period(&mut item, &change.period_from(change.start.clone()));
        } else if old.zones.instant(&times.0) == at {
            let has_own_length = Some(old.length(&times)) != change.old_length && id.is_date() == times.0.is_date();
            let length = if has_own_length {
                old.length(&times)
            } else {
                change.length
            };
            set_period(&mut item, &(id.clone(), old.after(&id, length)));
        }
        item.set(Property::from_time("RECURRENCE-ID", &id));
        overrides.insert(old.zones.instant(&id), item);
    }
    // An override goes if the new rule has no such occurrence.
    if let (Some(&start), Some(&last)) = (overrides.keys().next(), overrides.keys().next_back()) {
        let found = vobject::occurrences(&new.calendar, TimeRange { start, end: last + 1 }, &viewer.zone)?;
        let kept: Vec<_> = found
            .iter()
            .filter_map(|found| overrides.remove(&found.start))
            .collect();
        new.calendar.components.extend(kept);
    }
    Ok(new)
}

/// How one occurrence changes, and from that the others.
struct Change<'a> {
    old: &'a Series,
    old_length: Option<i64>,
    /// The new start and length of the occurrence.
    start: Time,
    length: i64,
    /// Its new RECURRENCE-ID, which differs from the start if it had been moved to another day.
    anchor: NaiveDate,
    days: TimeDelta,
    repeat: Repeat,
    keeps_frequency: bool,
}

impl<'a> Change<'a> {
    fn new(
        old: &'a Series,
        shown: &Component,
        period: Option<&Period>,
        chosen: Option<&Repeat>,
        viewer: &Viewer,
    ) -> Result<Self, Problem> {
        let occurrence = old.occurrence_of(shown);
        let times = match period {
            Some(period) => parse_period(old, old.start(), period, viewer)?,
            None => old.period(&old.without_exceptions().item(occurrence)?)?,
        };
        let (length, mut start) = (old.length(&times), times.0);
        // The user means the days and the clock changes of the form's zone.
        let is_foreign = |repeat: &Repeat| repeat.names_days() && date_for(viewer, old, &start) != start.local().date();
        if chosen.is_some_and(|repeat| occurrence.is_none() || is_foreign(repeat)) {
            start = viewer.parse(&viewer.show(old.zones.instant(&start), start.is_date()))?;
        }
        let id = occurrence
            .map(|at| old.id(at))
            .or_else(|| old.start())
            .unwrap_or_else(|| start.clone());
        let before = shown
            .time("DTSTART")
            .filter(|_| period.is_some())
            .map(|time| old.id(old.named(&time)));
        let days = start.local().date() - before.as_ref().unwrap_or(&id).local().date();
        let stored = simple_rule(old, &id).unwrap_or_else(Repeat::custom);
        let mut repeat = chosen.unwrap_or(&stored).clone();
        if chosen.is_none() {
            repeat.follow(id.local().date(), id.local().date() + days);
        }
        Ok(Self {
            old,
            old_length: old.period(&old.item(None)?).ok().map(|times| old.length(&times)),
            anchor: id.local().date() + days,
            keeps_frequency: repeat.frequency == stored.frequency,
            start,
            length,
            days,
            repeat,
        })
    }

    fn master(&self, is_chosen: bool, viewer: &Viewer) -> Result<Component, Problem> {
        let (old, mut master) = (self.old, self.old.item(None)?);
        let (old_start, mut rule) = (old.start().unwrap_or_else(|| self.start.clone()), Rule::of(&master));
        let mut last_day = rule.last_day(&old_start, &old.zones).map(|day| day + self.days);
        if self.repeat.frequency == Frequency::Custom {
            let has_times = ["BYHOUR", "BYMINUTE", "BYSECOND"]
                .iter()
                .any(|name| rule.part(name).is_some())
                || matches!(rule.part("FREQ"), Some("HOURLY" | "MINUTELY" | "SECONDLY"));
            if has_times || !self.days.is_zero() || !old.has_one_rule() {
                return Err(viewer.refuse("calendar.custom_rule"));
            }
        } else {
            rule = self.repeat.rule(self.anchor, &rule);
            master.remove("RDATE");
            master.remove("EXRULE");
        }
        if is_chosen {
            let until = self.repeat.until.as_deref().map(|day| viewer.parse(day)).transpose()?;
            last_day = until.map(|day| day.local().date());
        }
        // RFC 5545 3.8.5.3: the start is an occurrence of the rule.
        let earliest = self.moved(old.named(&old_start)).local().date().min(self.anchor);
        let fits = |day: &NaiveDate| {
            self.repeat.admits(*day, self.anchor)
                && (*day >= self.anchor || self.repeat.reaches(*day, self.anchor, &rule))
        };
        let first = earliest.iter_days().take(SEARCH_DAYS).find(fits).unwrap_or(self.anchor);
        match (self.repeat.count, last_day) {
            (Some(count), _) => rule.end("COUNT", count.max(1)),
            (_, Some(day)) if day < first => return Err(viewer.refuse("calendar.ends_before_start")),
            (_, Some(day)) => {
                let midnight = day.and_time(NaiveTime::MIN) + TimeDelta::seconds(DAY_SECONDS);
                rule.end_before(&self.start.with_local(midnight), &old.zones);
            }
            _ => {}
        }
        rule.store(&mut master);
        set_period(&mut master, &self.period_from(self.on(first)));
        map_exclusions(&mut master, |id| Some(self.moved(old.named(&id))));
        Ok(master)
    }

    /// The new RECURRENCE-ID of an occurrence.
    fn moved(&self, occurrence: i64) -> Time {
        let day = self.old.id(occurrence).local().date();
        let admits = |day: &NaiveDate| self.repeat.admits(*day, self.anchor);
        if !self.repeat.weekdays.is_empty() && admits(&day) {
            return self.on(day);
        }
        // The day after a second Tuesday is not always a second Wednesday, and months differ in length.
        let is_uneven = self.keeps_frequency && matches!(self.repeat.frequency, Frequency::Monthly | Frequency::Yearly);
        let offsets = (0..=if is_uneven { 15 } else { 0 }).flat_map(|days| [days, -days]);
        let shifted = day + self.days;
        self.on(offsets
            .map(|days| shifted + TimeDelta::days(days))
            .find(admits)
            .unwrap_or(shifted))
    }

    fn on(&self, day: NaiveDate) -> Time {
        self.start.with_local(day.and_time(self.start.local().time()))
    }

    fn period_from(&self, start: Time) -> (Time, Time) {
        let end = self.old.after(&start, self.length);
        (start, end)
    }
}

fn simple_rule(series: &Series, id: &Time) -> Option<Repeat> {
    let master = series.calendar.master().filter(|_| series.has_one_rule())?;
    Repeat::parse(&Rule::of(master), id, &series.zones)
}

fn date_for(viewer: &Viewer, series: &Series, time: &Time) -> NaiveDate {
    viewer.zone.local(series.zones.instant(time)).date()
}

/// Enough to find a 29 February.
const SEARCH_DAYS: usize = 8 * 366;
