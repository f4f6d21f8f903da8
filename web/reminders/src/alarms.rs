//! Which alarms of a calendar object ring, and when the next one does (RFC 5545 3.6.6, RFC 9074). No I/O.

use std::collections::{BTreeMap, BTreeSet};

use vobject::chrono::TimeDelta;
use vobject::{Component, Occurrence, Property, Time, TimeRange, Zone, Zones};

use crate::{DAY, HOUR};

/// An alarm that has gone off, and is neither acknowledged nor outdated. Alarms of the same second count as one.
#[derive(Clone, Debug)]
pub(crate) struct Alarm {
    /// When it last went off.
    pub(crate) time: i64,
    /// When it stops ringing.
    pub(crate) expires: i64,
    pub(crate) is_shown: bool,
    pub(crate) is_mailed: bool,
    /// Whether it is a snooze or a repetition.
    pub(crate) is_repeat: bool,
    /// The position of its event or task among the object's components.
    pub(crate) item: usize,
    /// `None` for a task without dates.
    pub(crate) period: Option<Period>,
}

/// The occurrence that an alarm is about.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) all_day: bool,
}

/// The alarms of one object at one moment.
#[derive(Debug, Default)]
pub(crate) struct Alarms {
    /// By their times.
    pub(crate) ringing: BTreeMap<i64, Alarm>,
    /// When to look again. No alarm goes off earlier.
    pub(crate) next: Option<i64>,
}

impl Alarms {
    /// `own` has the user's addresses among the object's [`absentees`]. An invalid object has no alarms.
    pub(crate) fn of(calendar: &Component, zone: &Zone, own: &BTreeSet<String>, now: i64) -> Self {
        let Ok(zones) = Zones::new(calendar, zone) else {
            return Self::default();
        };
        let last_ack = calendar.items().filter_map(|it| instant(it, LAST_ACK, &zones)).max();
        let mut items = BTreeMap::new();
        for (position, component) in calendar.components.iter().enumerate() {
            if is_live(component, own) {
                let triggers = triggers(component, &zones, last_ack);
                items.insert(
                    identity(component),
                    Item {
                        position,
                        component,
                        triggers,
                    },
                );
            }
        }
        let search = Search {
            calendar,
            zone,
            zones,
            items,
            now,
        };
        let mut alarms = Self::default();
        search.absolute(&mut alarms);
        search.relative(&mut alarms);
        alarms
    }

    /// The alarm that a page shows.
    pub(crate) fn shown(&self) -> Option<&Alarm> {
        self.ringing.values().rfind(|it| it.is_shown)
    }

    fn look_again(&mut self, time: i64) {
        self.next = Some(self.next.map_or(time, |next| next.min(time)));
    }

    /// Notes a trigger that first goes off at `first`.
    fn add(&mut self, item: &Item<'_>, trigger: &Trigger, first: i64, period: Option<Period>, now: i64) {
        // RFC 9074 6.1. An acknowledgement also ends the repetitions.
        if trigger.acknowledged >= Some(first) {
            return;
        }
        if first > now {
            return self.look_again(first);
        }
        let count = ((now - first) / trigger.pause).min(trigger.repeats);
        let time = first + count * trigger.pause;
        if count < trigger.repeats {
            self.look_again(time + trigger.pause);
        }
        let linger = if item.component.name == "VTODO" { DAY } else { HOUR };
        let expires = (time + linger).max(period.map_or(time, |it| it.end));
        if expires <= now {
            return;
        }
        let alarm = self.ringing.entry(time).or_insert(Alarm {
            time,
            expires,
            is_shown: false,
            is_mailed: false,
            is_repeat: trigger.is_snooze || count > 0,
            item: item.position,
            period,
        });
        alarm.is_mailed |= trigger.is_mailed;
        alarm.is_shown |= !trigger.is_mailed;
        if self.ringing.len() > ALARMS_MAX {
            self.ringing.pop_first();
        }
    }
}

/// The addresses of the attendees who will not come, in lower case.
pub(crate) fn absentees(item: &Component) -> impl Iterator<Item = String> {
    let is_absent = |it: &&Property| has(it, "PARTSTAT", "DECLINED") || has(it, "PARTSTAT", "DELEGATED");
    item.all("ATTENDEE").filter(is_absent).filter_map(|attendee| {
        let uri = attendee.value.trim().to_lowercase();
        // Apple's programs put a URN or a principal's URL into the value (RFC 7986 6.2).
        let email = || Some(attendee.parameter("EMAIL")?.to_lowercase());
        uri.strip_prefix("mailto:").map(str::to_owned).or_else(email)
    })
}

/// Silences the ringing alarms, in the ways of RFC 9074 6 and of Thunderbird. With `snooze`, an alarm for that time
/// replaces earlier snoozes (RFC 9074 7). `random` makes the UIDs that this needs.
pub(crate) fn acknowledge(calendar: &mut Component, alarms: &Alarms, now: i64, snooze: Option<i64>, random: u128) {
    let stamp = |name| Property::from_time(name, &Time::utc(now));
    let is_on_screen = |it: &Component| it.name == "VALARM" && is_mailed(it) == Some(false);
    for item in BTreeSet::from_iter(alarms.ringing.values().map(|it| it.item)) {
        let Some(item) = calendar.components.get_mut(item) else {
            continue;
        };
        item.components.retain(|it| !is_snooze(it));
        for alarm in item.components.iter_mut().filter(|it| is_on_screen(it)) {
            alarm.set(stamp("ACKNOWLEDGED"));
        }
    }
    let Some(position) = alarms.shown().map(|it| it.item) else {
        return;
    };
    if let Some(master) = calendar.master_mut() {
        master.set(stamp(LAST_ACK));
    }
    let Some((item, until)) = calendar.components.get_mut(position).zip(snooze) else {
        return;
    };
    let mut uid = format!("{:032x}", !random);
    if let Some(original) = item.components.iter_mut().find(|it| is_on_screen(it)) {
        uid = original.uid().unwrap_or(uid);
        original.set_text("UID", &uid);
    }
    let mut alarm = Component::new("VALARM");
    alarm.push(Property::new("UID", format!("{random:032x}")));
    alarm.push(Property::from_time("TRIGGER", &Time::utc(until)).with("VALUE", "DATE-TIME"));
    alarm.push(Property::from_text("RELATED-TO", &uid).with("RELTYPE", "SNOOZE"));
    alarm.push(Property::new("ACTION", "DISPLAY"));
    alarm.push(Property::from_text(
        "DESCRIPTION",
        &excerpt(item, "SUMMARY", LINE_CHARS_MAX),
    ));
    item.components.push(alarm);
}

/// The start of a property's text.
pub(crate) fn excerpt(item: &Component, name: &str, chars_max: usize) -> String {
    let text = item.text(name).unwrap_or_default();
    text.trim().chars().take(chars_max).collect()
}

/// An event or task that takes place, with the user.
struct Item<'a> {
    position: usize,
    component: &'a Component,
    triggers: Vec<Trigger>,
}

struct Trigger {
    when: When,
    repeats: i64,
    /// The seconds between repetitions. Never 0.
    pause: i64,
    acknowledged: Option<i64>,
    is_mailed: bool,
    is_snooze: bool,
}

#[derive(Clone, Copy)]
enum When {
    At(i64),
    Relative(Offset),
}

/// RFC 5545 3.3.6: the days follow the local time, and the rest is exact.
#[derive(Clone, Copy)]
struct Offset {
    days: i64,
    seconds: i64,
    from_end: bool,
}

struct Search<'a> {
    calendar: &'a Component,
    zone: &'a Zone,
    zones: Zones,
    /// By [`identity`].
    items: BTreeMap<usize, Item<'a>>,
    now: i64,
}

impl Search<'_> {
    /// An absolute trigger goes off once, also in a series.
    fn absolute(&self, alarms: &mut Alarms) {
        let mut lookups = 0;
        for item in self.items.values() {
            for trigger in &item.triggers {
                let When::At(time) = trigger.when else { continue };
                let may_ring = (self.now - 35 * DAY..=self.now).contains(&time) && trigger.acknowledged < Some(time);
                lookups += usize::from(may_ring);
                let period = (may_ring && lookups <= ALARMS_MAX).then(|| self.period_near(item, time));
                alarms.add(item, trigger, time, period.flatten(), self.now);
            }
        }
    }

    /// The occurrence that is on at a time or comes next, or else the last one.
    fn period_near(&self, item: &Item<'_>, time: i64) -> Option<Period> {
        let between = |start, end| {
            let mut all = self.occurrences(start, end).unwrap_or_default();
            all.retain(|it| identity(it.component) == identity(item.component));
            all
        };
        let mut windows = WINDOWS.into_iter();
        let coming = windows.find_map(|window| between(time - HOUR, time + window).first().map(period));
        coming.or_else(|| between(time - YEAR, time).last().map(period))
    }

    fn relative(&self, alarms: &mut Alarms) {
        let Some((lead, lag)) = self.reach() else { return };
        let Ok(span) = vobject::summarize(self.calendar).map(|it| it.span) else {
            return;
        };
        // All alarms before this time are known.
        let mut known = self.now;
        for window in WINDOWS {
            let (start, end) = (self.now - lag - DAY - 2 * HOUR, self.now + window + lead + 2 * HOUR);
            let Some(occurrences) = self.occurrences(start, end) else {
                break;
            };
            occurrences.iter().for_each(|it| self.add_occurrence(alarms, it));
            known = self.now + window;
            if alarms.next.is_some_and(|next| next <= known) || span.end <= end {
                return;
            }
        }
        let earliest = span.start.saturating_sub(lead + DAY);
        alarms.look_again(known.max(earliest).max(self.now + DAY));
    }

    /// How long before an occurrence its first alarm may go off, and how long after it the last.
    fn reach(&self) -> Option<(i64, i64)> {
        let triggers = self.items.values().flat_map(|item| &item.triggers);
        let reaches = triggers.filter_map(|trigger| match trigger.when {
            When::At(_) => None,
            When::Relative(Offset { days, seconds, .. }) => {
                let total = days * DAY + seconds;
                Some(((-total).max(0), (total + trigger.repeats * trigger.pause).max(0)))
            }
        });
        reaches.reduce(|one, other| (one.0.max(other.0), one.1.max(other.1)))
    }

    fn add_occurrence(&self, alarms: &mut Alarms, occurrence: &Occurrence<'_>) {
        let Some(item) = self.items.get(&identity(occurrence.component)) else {
            return;
        };
        let like = item.component.time("DTSTART").or_else(|| item.component.time("DUE"));
        for trigger in &item.triggers {
            let When::Relative(offset) = trigger.when else { continue };
            let anchor = if offset.from_end {
                occurrence.end
            } else {
                occurrence.start
            };
            let moved = like.as_ref().filter(|_| offset.days != 0).and_then(|like| {
                let local = self.zones.time_like(like, anchor).local();
                let local = local.checked_add_signed(TimeDelta::try_days(offset.days)?)?;
                Some(self.zones.instant(&like.with_local(local)))
            });
            let first = moved.unwrap_or(anchor + offset.days * DAY) + offset.seconds;
            alarms.add(item, trigger, first, Some(period(occurrence)), self.now);
        }
    }

    /// `None` if there are too many.
    fn occurrences(&self, start: i64, end: i64) -> Option<Vec<Occurrence<'_>>> {
        vobject::occurrences(self.calendar, TimeRange { start, end }, self.zone).ok()
    }
}

fn is_live(item: &Component, own: &BTreeSet<String>) -> bool {
    let is_done = item.has("STATUS", "COMPLETED") || (item.name == "VTODO" && item.property("COMPLETED").is_some());
    matches!(item.name.as_str(), "VEVENT" | "VTODO")
        && !is_done
        && !item.has("STATUS", "CANCELLED")
        && !absentees(item).any(|address| own.contains(&address))
}

fn triggers(item: &Component, zones: &Zones, last_ack: Option<i64>) -> Vec<Trigger> {
    let alarms = item.components.iter().filter(|it| it.name == "VALARM");
    let alarms = alarms.filter_map(|alarm| trigger(alarm, zones, last_ack));
    // For an occurrence, Thunderbird appends its id to the name.
    let snoozes = item
        .properties
        .iter()
        .filter(|it| it.name.starts_with("X-MOZ-SNOOZE-TIME"));
    let snoozes = snoozes.filter_map(Property::time).map(|time| Trigger {
        when: When::At(zones.instant(&time)),
        repeats: 0,
        pause: 1,
        acknowledged: last_ack,
        is_mailed: false,
        is_snooze: true,
    });
    // Snoozes are appended, so the last ones are kept.
    alarms.chain(snoozes).rev().take(ALARMS_MAX).collect()
}

fn trigger(alarm: &Component, zones: &Zones, last_ack: Option<i64>) -> Option<Trigger> {
    // RFC 9074 8: such an alarm goes off at a place, and its TRIGGER is a dummy.
    let property = alarm
        .property("TRIGGER")
        .filter(|_| alarm.property("PROXIMITY").is_none())?;
    let when = match property.time() {
        Some(time) => When::At(zones.instant(&time)),
        None => When::Relative(offset(property)?),
    };
    let pause = alarm.property("DURATION").and_then(Property::duration);
    let pause = pause.filter(|it| (1..=YEAR).contains(it));
    let repeats = alarm.value("REPEAT").and_then(|count| count.trim().parse::<u16>().ok());
    let repeats = repeats
        .zip(pause)
        .map(|(count, pause)| i64::from(count).min(YEAR / pause));
    let is_mailed = is_mailed(alarm)?;
    Some(Trigger {
        when,
        // A mail stays in the Inbox, so one is enough.
        repeats: repeats.filter(|_| !is_mailed).unwrap_or(0).min(REPEATS_MAX),
        pause: pause.unwrap_or(1),
        acknowledged: instant(alarm, "ACKNOWLEDGED", zones).max(last_ack),
        is_mailed,
        is_snooze: is_snooze(alarm),
    })
}

fn offset(trigger: &Property) -> Option<Offset> {
    let total = trigger.duration().filter(|it| it.abs() <= YEAR)?;
    let date_part = trigger.value.split(['T', 't']).next().unwrap_or_default();
    let days = Property::new("DURATION", date_part).duration().unwrap_or(0) / DAY;
    Some(Offset {
        days,
        seconds: total - days * DAY,
        from_end: has(trigger, "RELATED", "END"),
    })
}

/// `None` for an action that is ignored, such as Apple's NONE.
fn is_mailed(alarm: &Component) -> Option<bool> {
    let action = alarm.value("ACTION").unwrap_or("DISPLAY");
    match action.trim().to_ascii_uppercase().as_str() {
        "EMAIL" => Some(true),
        "DISPLAY" | "AUDIO" => Some(false),
        _ => None,
    }
}

fn is_snooze(alarm: &Component) -> bool {
    alarm.name == "VALARM" && alarm.all("RELATED-TO").any(|it| has(it, "RELTYPE", "SNOOZE"))
}

fn has(property: &Property, parameter: &str, value: &str) -> bool {
    property
        .parameter(parameter)
        .is_some_and(|it| it.eq_ignore_ascii_case(value))
}

fn instant(component: &Component, name: &str, zones: &Zones) -> Option<i64> {
    component.time(name).map(|time| zones.instant(&time))
}

fn period(occurrence: &Occurrence<'_>) -> Period {
    Period {
        start: occurrence.start,
        end: occurrence.end,
        all_day: occurrence.all_day,
    }
}

/// Tells the components of one object apart.
fn identity(component: &Component) -> usize {
    std::ptr::from_ref(component).addr()
}

/// The length of a title or a location.
pub(crate) const LINE_CHARS_MAX: usize = 200;
/// Thunderbird's acknowledgement of all alarms of an object.
const LAST_ACK: &str = "X-MOZ-LASTACK";
/// The alarms of an event that count, and those of an object that ring at once.
const ALARMS_MAX: usize = 20;
const REPEATS_MAX: i64 = 100;
const YEAR: i64 = 366 * DAY;
/// How far ahead a series is expanded: a little, and further if that finds nothing.
const WINDOWS: [i64; 2] = [8 * DAY, YEAR + 32 * DAY];
