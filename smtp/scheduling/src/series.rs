//! A calendar object or iTIP message, with its components by recurrence id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use vobject::{Component, Property, Time, TimeRange, Zone, Zones};

use crate::party::{self, Addresses, FORCE_SEND, OWN_ANSWER, REPLY_SEQUENCE, STAMP, STATUS};

/// The instant of a RECURRENCE-ID; `None` for the master component.
pub(crate) type Key = Option<i64>;

/// The components of one UID.
#[derive(Clone)]
pub(crate) struct Series {
    /// The VCALENDAR with its time zones.
    frame: Component,
    zones: Zones,
    /// What [`Self::instance`] has cost, here and in all clones.
    effort: Arc<AtomicUsize>,
    pub(crate) items: BTreeMap<Key, Component>,
}

/// When a component takes place, whichever way a client writes that. EXDATE is left out.
#[derive(PartialEq, Eq)]
pub(crate) struct Timing {
    pub(crate) period: (Option<i64>, Option<i64>),
    rule: BTreeSet<String>,
    /// The rule's COUNT or UNTIL, padded so that it sorts.
    rule_end: Option<(String, String)>,
    dates: BTreeSet<i64>,
}

impl Timing {
    /// Whether answers to `earlier` still hold: occurrences were at most removed (RFC 6638 3.2.8).
    pub(crate) fn is_within(&self, earlier: &Self) -> bool {
        let ends_in_time = match (&self.rule_end, &earlier.rule_end) {
            (Some(new), Some(old)) => new.0 != old.0 || new.1 <= old.1,
            (_, old) => old.is_none(),
        };
        self.period == earlier.period
            && self.rule == earlier.rule
            && ends_in_time
            && self.dates.is_subset(&earlier.dates)
    }
}

impl Series {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, vobject::Error> {
        Self::new(Component::parse(bytes)?)
    }

    /// Reads the calendar part of a mail, with repairs.
    pub(crate) fn read(text: &str) -> Result<Self, vobject::Error> {
        Self::new(vobject::read(vobject::Format::Calendar, text.as_bytes())?)
    }

    fn new(mut frame: Component) -> Result<Self, vobject::Error> {
        frame.remove_control_characters();
        let (zones, uid) = (Zones::new(&frame, &Zone::UTC)?, frame.uid());
        let mut items = BTreeMap::new();
        for item in frame
            .components
            .extract_if(.., |it| matches!(it.name.as_str(), "VEVENT" | "VTODO"))
        {
            if item.uid() != uid {
                return Err(vobject::Error::InvalidObject(
                    "the components have different UIDs".to_owned(),
                ));
            }
            let id = item.time("RECURRENCE-ID");
            // It would count as the master, so that cancelling one occurrence would cancel them all.
            if id.is_none() && item.value("RECURRENCE-ID").is_some() {
                return Err(vobject::Error::Invalid(
                    "RECURRENCE-ID is not a date or time".to_owned(),
                ));
            }
            items.insert(id.map(|id| zones.instant(&id)), item);
        }
        Ok(Self {
            frame,
            zones,
            effort: Arc::default(),
            items,
        })
    }

    pub(crate) fn with_items(&self, items: impl IntoIterator<Item = (Key, Component)>) -> Self {
        Self {
            frame: self.frame.clone(),
            zones: self.zones.clone(),
            effort: Arc::clone(&self.effort),
            items: items.into_iter().collect(),
        }
    }

    pub(crate) fn to_calendar(&self) -> Component {
        let mut calendar = self.frame.clone();
        calendar.remove("METHOD");
        calendar.components.extend(self.items.values().cloned());
        calendar
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.to_calendar().to_string().into_bytes()
    }

    /// A received message, with its own DTSTAMP.
    pub(crate) fn to_text(&self, method: &str) -> String {
        let mut calendar = self.to_calendar();
        calendar.push(Property::new("METHOD", method));
        calendar.to_string()
    }

    /// The iTIP message with these components.
    pub(crate) fn to_message(&self, method: &str, now: i64) -> String {
        let mut message = Component::calendar();
        message.push(Property::new("METHOD", method));
        message.components = self.to_calendar().components;
        for item in message.items_mut() {
            remove_personal(item);
            item.set(Property::from_time("DTSTAMP", &Time::utc(now)));
        }
        message.add_missing_zones();
        message.to_string()
    }

    /// Whether it has the PRODID that [`Self::to_message`] writes.
    pub(crate) fn has_our_product_id(&self) -> bool {
        self.frame.value("PRODID") == Component::calendar().value("PRODID")
    }

    pub(crate) fn method(&self) -> String {
        self.frame
            .value("METHOD")
            .unwrap_or("PUBLISH")
            .trim()
            .to_ascii_uppercase()
    }

    pub(crate) fn first(&self) -> Option<&Component> {
        self.items.values().next()
    }

    pub(crate) fn master(&self) -> Option<&Component> {
        self.items.get(&None)
    }

    pub(crate) fn uid(&self) -> String {
        self.first().and_then(Component::uid).unwrap_or_default()
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Property> {
        self.items.values().flat_map(move |item| item.all(name))
    }

    pub(crate) fn addresses(&self, name: &str) -> Addresses {
        self.all(name).map(party::address).collect()
    }

    /// The organizer, if there is exactly one.
    pub(crate) fn organizer(&self) -> Option<String> {
        let mut organizers = self.addresses("ORGANIZER");
        organizers.pop_first().filter(|_| organizers.is_empty())
    }

    pub(crate) fn key_of(&self, id: &Time) -> Key {
        Some(self.zones.instant(id))
    }

    /// An instant in the value type and zone of another time.
    pub(crate) fn time_like(&self, like: &Time, instant: i64) -> Time {
        self.zones.time_like(like, instant)
    }

    /// The component of an occurrence, which is made from the master if it has none.
    pub(crate) fn instance(&self, key: Key) -> Option<Component> {
        self.items.get(&key).cloned().or_else(|| self.generate(key))
    }

    /// An occurrence as the master describes it.
    fn generate(&self, key: Key) -> Option<Component> {
        let master = self.master().filter(|_| !self.is_exhausted())?;
        let mut calendar = self.frame.clone();
        calendar.components.push(master.clone());
        // Each call converts all of these again.
        let dates: usize = master
            .all("EXDATE")
            .chain(master.all("RDATE"))
            .map(|it| it.value.len())
            .sum();
        let cost = weight(&calendar) + 32 * dates;
        self.effort
            .fetch_add(cost.max(EFFORT_MAX / INSTANCES_MAX), Ordering::Relaxed);
        vobject::instance(&calendar, &self.recurrence_id(key?)?)
    }

    /// Whether [`Self::instance`] has given up, so that results must be discarded.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.effort.load(Ordering::Relaxed) > EFFORT_MAX
    }

    pub(crate) fn instance_mut(&mut self, key: Key) -> Option<&mut Component> {
        let item = self.instance(key)?;
        Some(self.items.entry(key).or_insert(item))
    }

    pub(crate) fn excluded(&self) -> BTreeSet<i64> {
        self.master()
            .map(|master| self.instants(master, "EXDATE"))
            .unwrap_or_default()
    }

    pub(crate) fn exclude(&mut self, instant: i64) {
        if let (Some(id), Some(master)) = (self.recurrence_id(instant), self.items.get_mut(&None)) {
            master.push(Property::from_time("EXDATE", &id));
        }
    }

    /// This message with the recurrence ids of its own master, or else of `stored`. Exchange names an occurrence by the
    /// local midnight of its day, and other programs by its date or a floating time.
    pub(crate) fn aligned_with(&self, stored: &Self) -> Self {
        let base = if self.master().is_some() { self } else { stored };
        let Some(start) = base.master().and_then(|master| master.time("DTSTART")) else {
            return self.clone();
        };
        self.with_items(self.items.clone().into_iter().map(|(mut key, mut item)| {
            let meant = item.time("RECURRENCE-ID").and_then(|id| {
                let day = Time::Date(id.local().date());
                // Midnight in one zone can be the usual time in that of the series.
                let is_usual = base.recurrence_id(key?)?.local().time() == start.local().time();
                let is_midnight = id.local() == day.local() && !is_usual;
                let meant = match id {
                    Time::Utc(_) if start.is_date() => id.conform_to(&start),
                    _ if start.is_date() || (is_midnight && base.generate(key).is_none()) => day.conform_to(&start),
                    _ => id.conform_to(&start),
                };
                (meant != id).then_some(meant)
            });
            if let (Some(meant), Some(id)) = (meant, item.property_mut("RECURRENCE-ID")) {
                let range = id.parameters.iter().find(|it| it.name == "RANGE").cloned();
                *id = Property::from_time("RECURRENCE-ID", &meant);
                id.parameters.extend(range);
                key = base.key_of(&meant);
            }
            (key, item)
        }))
    }

    /// Adds the definitions that components from `other` may need once they are stored.
    pub(crate) fn add_zones_of(&mut self, other: &Self) {
        let known: BTreeSet<_> = self.frame.components.iter().map(|it| it.text("TZID")).collect();
        let zones = other.frame.components.iter().filter(|it| it.name == "VTIMEZONE");
        self.frame
            .components
            .extend(zones.filter(|it| !known.contains(&it.text("TZID"))).cloned());
    }

    pub(crate) fn timing(&self, item: &Component) -> Timing {
        let origin = item.time("DTSTART");
        let instant = |name: &str| {
            item.time(name)
                .map(|time| self.zones.instant(&time.as_end_of(origin.as_ref().unwrap_or(&time))))
        };
        let start = instant("DTSTART");
        let by_duration = || start?.checked_add(item.property("DURATION")?.duration()?);
        let (mut rule, mut rule_end) = (BTreeSet::new(), None);
        for part in item.value("RRULE").unwrap_or_default().to_ascii_uppercase().split(';') {
            match part.split_once('=') {
                Some((name @ ("COUNT" | "UNTIL"), end)) => rule_end = Some((name.to_owned(), format!("{end:0>8}"))),
                Some(("INTERVAL", "1") | ("WKST", "MO")) | None => {}
                Some(_) => rule.extend([part.to_owned()]),
            }
        }
        let end = instant("DTEND").or_else(|| instant("DUE")).or_else(by_duration);
        Timing {
            period: (start, end),
            rule,
            rule_end,
            dates: self.instants(item, "RDATE"),
        }
    }

    /// Whether an occurrence ends after this time, or that cannot be told.
    pub(crate) fn goes_on_after(&self, start: i64) -> bool {
        let (calendar, end) = (self.to_calendar(), start.saturating_add(2 * 24 * 3600));
        // The span is wider than the occurrences by a day.
        let has_some =
            || vobject::occurrences(&calendar, TimeRange { start, end }, &Zone::UTC).is_ok_and(|it| !it.is_empty());
        vobject::summarize(&calendar).map_or(true, |it| it.span.end > end) || has_some()
    }

    /// What attendees get a mail about when it changes.
    pub(crate) fn essentials(&self, item: &Component) -> (Timing, bool, [String; 4]) {
        let texts = ["SUMMARY", "LOCATION", "DESCRIPTION", "URL"].map(|name| item.text(name).unwrap_or_default());
        (self.timing(item), is_cancelled(item), texts)
    }

    /// Whether both have the same occurrences, with the same essentials.
    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        let content = |series: &Self, key: &Key| series.instance(*key).map(|item| series.essentials(&item));
        let mut keys = self.items.keys().chain(other.items.keys());
        self.excluded() == other.excluded() && keys.all(|key| content(self, key) == content(other, key))
    }

    pub(crate) fn is_same_meeting(&self, other: &Self) -> bool {
        self.addresses("ATTENDEE") == other.addresses("ATTENDEE") && self.has_same_content(other)
    }

    /// Takes over the answers of the selected attendees, also those to single occurrences.
    pub(crate) fn copy_answers(&mut self, from: &Self, is_selected: impl Fn(&str) -> bool) {
        for (key, source) in &from.items {
            let Some(mut item) = self.instance(*key) else { continue };
            let answers: BTreeMap<_, _> = source.all("ATTENDEE").map(|it| (party::address(it), it)).collect();
            let mut is_needed = self.items.contains_key(key);
            for attendee in item.all_mut("ATTENDEE").filter(|it| party::is_served(it)) {
                let address = party::address(attendee);
                let Some(known) = answers.get(&address).filter(|_| is_selected(&address)) else {
                    continue;
                };
                is_needed |= party::answer(known) != party::answer(attendee);
                for name in ["PARTSTAT", STATUS, STAMP, OWN_ANSWER] {
                    if let Some(value) = known.parameter(name) {
                        attendee.set_parameter(name, &value);
                    }
                }
            }
            if is_needed {
                self.items.insert(*key, item);
            }
        }
    }

    fn recurrence_id(&self, instant: i64) -> Option<Time> {
        Some(self.zones.time_like(&self.master()?.time("DTSTART")?, instant))
    }

    fn instants(&self, item: &Component, name: &str) -> BTreeSet<i64> {
        item.all(name)
            .flat_map(Property::times)
            .map(|time| self.zones.instant(&time))
            .collect()
    }
}

pub(crate) fn sequence(item: &Component) -> u32 {
    item.value("SEQUENCE")
        .and_then(|it| it.trim().parse().ok())
        .unwrap_or(0)
}

pub(crate) fn set_sequence(item: &mut Component, number: u32) {
    if sequence(item) != number {
        item.set(Property::new("SEQUENCE", number.to_string()));
    }
}

/// The lowest SEQUENCE that a reply to the organizer's component may have.
pub(crate) fn reply_sequence(item: &Component) -> u32 {
    let noted = item
        .property("ORGANIZER")
        .and_then(|it| it.parameter(REPLY_SEQUENCE)?.parse().ok());
    noted.unwrap_or_else(|| sequence(item))
}

pub(crate) fn is_cancelled(item: &Component) -> bool {
    item.has("STATUS", "CANCELLED")
}

/// Removes what never passes between users: alarms, their state, and the scheduling parameters (RFC 6638 7).
pub(crate) fn remove_personal(item: &mut Component) {
    item.components.retain(|it| it.name != "VALARM");
    item.properties
        .retain(|it| !it.name.starts_with("X-MOZ-") && !it.name.starts_with("X-APPLE-TRAVEL"));
    for party in party::parties_mut(item) {
        let notes = [
            STAMP,
            REPLY_SEQUENCE,
            OWN_ANSWER,
            party::DECLINED_COUNTERS,
            party::DELETED,
            party::ANSWERED,
            party::ASKED,
            party::HOLDER,
            party::ORPHANED,
        ];
        for name in [party::AGENT, STATUS, FORCE_SEND].into_iter().chain(notes) {
            party.remove_parameter(name);
        }
    }
}

/// Roughly the bytes of memory that a component takes.
pub(crate) fn weight(component: &Component) -> usize {
    let of_parameters = |it: &Property| {
        it.parameters
            .iter()
            .map(|it| 64 + it.name.len() + it.value.len())
            .sum::<usize>()
    };
    let properties = component
        .properties
        .iter()
        .map(|it| 128 + it.name.len() + it.value.len() + of_parameters(it));
    128 + properties.chain(component.components.iter().map(weight)).sum::<usize>()
}

/// The occurrences that are made from one master, and their weight. A short EXDATE can ask for any number of them.
const INSTANCES_MAX: usize = 1000;
const EFFORT_MAX: usize = 32 << 20;
