//! Recurrence rules (RFC 5545 3.3.10), evaluated in local time.
//!
//! calcard parses them. Its iterator is not used: it always begins at DTSTART, and it holds a whole period in memory,
//! which can be every second of a year.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use calcard::icalendar::{ICalendarFrequency as Frequency, ICalendarRecurrenceRule, ICalendarValue};
use calcard::{Entry, Parser};
use chrono::{Datelike, NaiveDate, Timelike, Weekday};
use core_types::calendar::LAST_SECOND;

use crate::budget::Budget;
use crate::time::{DAY, from_seconds, to_seconds};
use crate::{Error, Time, TimeRange};

/// A rule with the defaults that its DTSTART gives. An empty set allows every value.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) start: i64,
    pub(crate) count: Option<u32>,
    pub(crate) until: Option<i64>,
    frequency: Frequency,
    interval: i64,
    week_start: Weekday,
    months: Set,
    weeks: Set,
    year_days: Set,
    month_days: Set,
    /// Days since Monday, each with its ordinal or 0.
    weekdays: BTreeSet<(u32, i64)>,
    /// BYHOUR, BYMINUTE and BYSECOND where they limit the periods: the unit, its number of values, and those allowed.
    limits: Vec<(i64, i64, Set)>,
    /// The same parts where they expand: seconds since the start of a day or of a shorter period.
    offsets: Vec<i64>,
    positions: Set,
}

type Set = BTreeSet<i64>;

impl Rule {
    /// Reads a rule. `local` converts its UNTIL.
    pub(crate) fn parse(
        value: &str,
        start: &Time,
        local: impl Fn(&Time) -> i64,
        budget: &Budget,
    ) -> Result<Self, Error> {
        let (parts, until) = parse_parts(value).ok_or_else(|| Error::value("RRULE", value))?;
        if start.is_date() && parts.freq > Frequency::Daily {
            return Err(Error::value("RRULE for whole days", value));
        }
        let weekdays = parts.byday.iter().map(|day| {
            let ordinal = day.ordwk.filter(|_| parts.freq <= Frequency::Monthly);
            (
                Weekday::from(day.weekday).num_days_from_monday(),
                ordinal.map_or(0, i64::from),
            )
        });
        let mut rule = Self {
            start: start.seconds(),
            count: parts.count,
            until: until.map(|until| {
                if until.is_date() {
                    until.seconds() + DAY - 1
                } else {
                    local(&until)
                }
            }),
            frequency: parts.freq,
            interval: parts.interval.map_or(1, i64::from),
            week_start: parts.wkst.map_or(Weekday::Mon, Weekday::from),
            months: parts.bymonth.iter().map(|month| month.month().into()).collect(),
            weeks: set(&parts.byweekno),
            year_days: set(&parts.byyearday),
            month_days: set(&parts.bymonthday),
            weekdays: weekdays.collect(),
            limits: Vec::new(),
            offsets: vec![0],
            positions: set(&parts.bysetpos),
        };
        rule.default_days(start.local().date());
        // RFC 5545 3.3.10: these parts are ignored if DTSTART is a date.
        if !start.is_date() {
            rule.add_times(3600, 24, set(&parts.byhour), start.local().hour());
            rule.add_times(60, 60, set(&parts.byminute), start.local().minute());
            rule.add_times(1, 60, set(&parts.bysecond), start.local().second());
        }
        budget.spend(PARSING_STEPS + value.len() + rule.offsets.len())?;
        Ok(rule)
    }

    /// Visits the times after DTSTART that lie in `window`, in order.
    pub(crate) fn visit(&self, window: TimeRange, budget: &Budget, visitor: &mut dyn FnMut(i64) -> Flow) -> Flow {
        let last = window
            .end
            .saturating_sub(1)
            .min(self.until.unwrap_or(LAST_SECOND))
            .min(LAST_SECOND);
        // DTSTART counts as the first occurrence. Without COUNT, what precedes the window does not matter.
        let mut remaining = self.count.map_or(u32::MAX, |count| count.saturating_sub(1));
        let first = if self.count.is_some() {
            self.start + 1
        } else {
            window.start.max(self.start + 1)
        };
        if last < first.max(window.start) {
            return CONTINUE;
        }
        let (mut period, last_period) = (self.first_period_from(first), self.period_of(last));
        while period <= last_period && remaining > 0 {
            let bases = self.bases(period, budget)?;
            for time in self.times(&bases) {
                budget.spend(1)?;
                if time > last || remaining == 0 {
                    return CONTINUE;
                }
                if time >= first {
                    remaining -= 1;
                    if time >= window.start && visitor(time)?.is_break() {
                        return BREAK;
                    }
                }
            }
            period += self.interval;
        }
        CONTINUE
    }

    /// The first time after DTSTART.
    pub(crate) fn first(&self, budget: &Budget) -> Result<Option<i64>, Error> {
        let mut first = None;
        let _ = self.visit(TimeRange::ALL, budget, &mut |time| {
            first = Some(time);
            BREAK
        })?;
        Ok(first)
    }

    /// The times after DTSTART that lie in `window`.
    pub(crate) fn all(&self, window: TimeRange, budget: &Budget) -> Result<Vec<i64>, Error> {
        let mut times = Vec::new();
        let _ = self.visit(window, budget, &mut |time| {
            times.push(time);
            CONTINUE
        })?;
        Ok(times)
    }

    /// Whether it has one month of each year and one time of day, as the rules of time zones do.
    pub(crate) fn is_annual(&self) -> bool {
        (self.frequency, self.interval) == (Frequency::Yearly, 1)
            && (self.months.len(), self.offsets.len()) == (1, 1)
            && self.positions.len() <= 1
    }

    fn default_days(&mut self, start: NaiveDate) {
        if !(self.weekdays.is_empty() && self.month_days.is_empty() && self.year_days.is_empty()) {
            return;
        }
        if self.frequency == Frequency::Weekly || !self.weeks.is_empty() {
            self.weekdays.insert((start.weekday().num_days_from_monday(), 0));
        } else if self.frequency <= Frequency::Monthly {
            self.month_days.insert(start.day().into());
            if self.frequency == Frequency::Yearly && self.months.is_empty() {
                self.months.insert(start.month().into());
            }
        }
    }

    fn add_times(&mut self, unit: i64, value_count: i64, mut values: Set, default: u32) {
        if unit >= self.unit() {
            return self.limits.push((unit, value_count, values));
        }
        if values.is_empty() {
            values.insert(default.into());
        }
        let values = &values;
        let expand = |offset: i64| values.range(..value_count).map(move |value| offset + value * unit);
        self.offsets = self.offsets.iter().copied().flat_map(expand).collect();
    }

    /// The seconds of a period, or of a day if periods are longer.
    fn unit(&self) -> i64 {
        match self.frequency {
            Frequency::Secondly => 1,
            Frequency::Minutely => 60,
            Frequency::Hourly => 3600,
            _ => DAY,
        }
    }

    /// The number of the year, month, week or shorter period that holds a time.
    fn period_of(&self, time: i64) -> i64 {
        let date = from_seconds(time);
        match self.frequency {
            Frequency::Yearly => date.year().into(),
            Frequency::Monthly => i64::from(date.year()) * 12 + i64::from(date.month0()),
            Frequency::Weekly => (time.div_euclid(DAY) + self.epoch_weekday()).div_euclid(7),
            _ => time.div_euclid(self.unit()),
        }
    }

    /// 1 January 1970 as a day of its week.
    fn epoch_weekday(&self) -> i64 {
        Weekday::Thu.days_since(self.week_start).into()
    }

    fn first_period_from(&self, time: i64) -> i64 {
        let period = self.period_of(time);
        period + (self.period_of(self.start) - period).rem_euclid(self.interval)
    }

    /// The starts of a period's days that the rule allows, or the start of a shorter period if it is allowed.
    fn bases(&self, period: i64, budget: &Budget) -> Result<Vec<i64>, Error> {
        let mut bases: Vec<i64> = match self.frequency {
            Frequency::Yearly => {
                let months = (1..=12).filter(|month| allows(&self.months, *month));
                months
                    .filter_map(|month| days_of_month(period, month))
                    .flatten()
                    .collect()
            }
            Frequency::Monthly => days_of_month(period / 12, period % 12 + 1)
                .into_iter()
                .flatten()
                .collect(),
            Frequency::Weekly => (0..7)
                .map(|day| (period * 7 + day - self.epoch_weekday()) * DAY)
                .collect(),
            _ => vec![period * self.unit()],
        };
        budget.spend(1 + bases.len() + self.positions.len())?;
        bases.retain(|base| {
            self.limits
                .iter()
                .all(|(unit, count, values)| allows(values, base.div_euclid(*unit).rem_euclid(*count)))
                && self.allows_day(*base)
        });
        Ok(bases)
    }

    fn allows_day(&self, time: i64) -> bool {
        let date = from_seconds(time).date();
        let in_month = (i64::from(date.day0()), i64::from(date.num_days_in_month()));
        let either = |set: &Set, ordinals: [i64; 2]| ordinals.iter().any(|ordinal| allows(set, *ordinal));
        let allows_weekday = || {
            let counts_in_year = self.frequency == Frequency::Yearly && self.months.is_empty();
            let [forward, backward] = ordinals(if counts_in_year { in_year(date) } else { in_month }, 7);
            let weekday = date.weekday().num_days_from_monday();
            [0, forward, backward]
                .iter()
                .any(|ordinal| self.weekdays.contains(&(weekday, *ordinal)))
        };
        // A week belongs to the year of its fourth day.
        let fourth_day =
            || from_seconds(time + (3 - i64::from(date.weekday().days_since(self.week_start))) * DAY).date();
        allows(&self.months, date.month().into())
            && either(&self.month_days, ordinals(in_month, 1))
            && (self.weekdays.is_empty() || allows_weekday())
            && either(&self.year_days, ordinals(in_year(date), 1))
            && (self.weeks.is_empty() || either(&self.weeks, ordinals(in_year(fourth_day()), 7)))
    }

    /// Each base with each offset, or those of them that BYSETPOS picks.
    fn times(&self, bases: &[i64]) -> impl Iterator<Item = i64> {
        let width = self.offsets.len();
        let total = bases.len() * width;
        let index = |position: &i64| match usize::try_from(position - 1) {
            Ok(index) => Some(index).filter(|index| *index < total),
            Err(_) => total.checked_sub(usize::try_from(-position).ok()?),
        };
        let picked: BTreeSet<usize> = self.positions.iter().filter_map(index).collect();
        let indexes = (0..if self.positions.is_empty() { total } else { 0 }).chain(picked);
        indexes.filter_map(move |index| Some(bases.get(index.checked_div(width)?)? + self.offsets.get(index % width)?))
    }
}

/// Whether a visit goes on.
pub(crate) type Flow = Result<ControlFlow<()>, Error>;
pub(crate) const CONTINUE: Flow = Ok(ControlFlow::Continue(()));
pub(crate) const BREAK: Flow = Ok(ControlFlow::Break(()));

/// The parts of a rule, and its UNTIL. Numbers are checked first, because calcard truncates them.
fn parse_parts(value: &str) -> Option<(ICalendarRecurrenceRule, Option<Time>)> {
    let value = (value.len() <= RULE_BYTES_MAX).then(|| value.to_ascii_uppercase().replace(' ', ""))?;
    let mut until = None;
    for part in value.split(';').filter(|part| !part.is_empty()) {
        let (name, values) = part.split_once('=')?;
        let (least, most) = match name {
            "COUNT" => (1, i64::from(u32::MAX)),
            "INTERVAL" => (1, i64::from(u16::MAX)),
            "BYSECOND" => (0, 60),
            "BYMINUTE" => (0, 59),
            "BYHOUR" => (0, 23),
            "BYMONTH" => (1, 12),
            "BYMONTHDAY" => (-31, 31),
            "BYWEEKNO" => (-53, 53),
            "BYYEARDAY" | "BYSETPOS" => (-366, 366),
            "UNTIL" => {
                until = Some(Time::parse(values, None)?);
                continue;
            }
            _ => continue,
        };
        let is_valid = |number: i64| (least..=most).contains(&number) && (number != 0 || least == 0);
        values
            .split(',')
            .all(|number| number.parse().is_ok_and(is_valid))
            .then_some(())?;
    }
    let Entry::ICalendar(event) = Parser::new(&format!("BEGIN:VEVENT\nRRULE:{value}\nEND:VEVENT\n")).entry() else {
        return None;
    };
    match event.components.into_iter().next()?.entries.pop()?.values.pop()? {
        ICalendarValue::RecurrenceRule(parts) => Some((*parts, until)),
        _ => None,
    }
}

fn set<T: Copy + Into<i64>>(values: &[T]) -> Set {
    values.iter().map(|value| (*value).into()).collect()
}

fn allows(set: &Set, value: i64) -> bool {
    set.is_empty() || set.contains(&value)
}

/// The index of a day in its year, and the length of that year.
fn in_year(date: NaiveDate) -> (i64, i64) {
    (date.ordinal0().into(), 365 + i64::from(date.leap_year()))
}

/// Which day or week an index is, counted from the start and from the end.
fn ordinals((index, length): (i64, i64), step: i64) -> [i64; 2] {
    [index / step + 1, -((length - 1 - index) / step + 1)]
}

fn days_of_month(year: i64, month: i64) -> Option<impl Iterator<Item = i64>> {
    let first = NaiveDate::from_ymd_opt(year.try_into().ok()?, month.try_into().ok()?, 1)?;
    let midnight = to_seconds(first.into());
    Some((0..i64::from(first.num_days_in_month())).map(move |day| midnight + day * DAY))
}

/// Every day of the year can be listed.
const RULE_BYTES_MAX: usize = 4096;
const PARSING_STEPS: usize = 100;
