//! Brings what other programs export into the form that clients accept: iCalendar 2.0, and vCard 3.0 or 4.0.

use chrono::NaiveTime;

use crate::property::escape_line_breaks;
use crate::{Component, Property, Time, Zone};

/// Repairs a vCard or a component of a calendar.
pub(super) fn repair(component: &mut Component) {
    component.components.iter_mut().for_each(repair);
    if component.name == "VCARD" {
        return repair_card(component);
    }
    component
        .properties
        .retain(|property| !(is_timing(property) && property.value.trim().is_empty()));
    for property in &mut component.properties {
        repair_lines(property);
        if is_timing(property) {
            repair_time(property);
        }
    }
}

/// The zone that a calendar's X-WR-TIMEZONE names.
pub(super) fn default_zone(property: &Property) -> Option<&'static str> {
    Zone::named(property.text().trim())?.iana_name()
}

/// Gives a zone to an item whose start is floating.
pub(super) fn place_in_zone(item: &mut Component, tzid: &str) {
    if matches!(item.time("DTSTART"), Some(Time::Utc(_) | Time::Zoned(..))) {
        return;
    }
    for property in item.properties.iter_mut().filter(|property| is_timing(property)) {
        if matches!(property.times().first(), Some(Time::Floating(_))) {
            property.set_parameter("TZID", tzid);
        }
    }
}

/// What Outlook can leave out of a series' overrides: unchanged texts, and the time of day in RECURRENCE-ID.
#[derive(Default)]
pub(super) struct Inherited {
    texts: Vec<Property>,
    start: Option<Time>,
}

impl Inherited {
    pub(super) fn from_master(master: &Component) -> Self {
        if master.property("X-MICROSOFT-CDO-BUSYSTATUS").is_none() {
            return Self::default();
        }
        let texts = ["SUMMARY", "LOCATION", "DESCRIPTION"]
            .iter()
            .filter_map(|name| master.property(name));
        // Outlook's series have one time of day.
        Self {
            texts: texts.cloned().collect(),
            start: master.time("DTSTART"),
        }
    }

    pub(super) fn complete(&self, item: &mut Component) {
        if item.property("SUMMARY").is_none() {
            for text in &self.texts {
                if item.property(&text.name).is_none() {
                    item.push(text.clone());
                }
            }
        }
        if let (Some(start), Some(property)) = (&self.start, item.property_mut("RECURRENCE-ID"))
            && let Some(id @ Time::Zoned(local, _)) = &property.time()
            && *id == start.with_local(local.date().and_time(NaiveTime::MIN))
        {
            property.value = Time::Date(local.date()).conform_to(start).to_string();
        }
    }
}

fn repair_card(card: &mut Component) {
    let is_old = card.has("VERSION", "2.1");
    for property in &mut card.properties {
        if is_old {
            upgrade(property);
        }
        repair_lines(property);
    }
    // RFC 2426 3.5.4: an agent's card is a text value.
    if let Some(agent) = card.components.pop_if(|inner| inner.name == "VCARD") {
        card.properties
            .retain(|property| !(property.is("AGENT") && property.value.trim().is_empty()));
        card.push(Property::from_text("AGENT", &agent.to_string()));
    }
    if is_old || card.property("VERSION").is_none() {
        card.remove("VERSION");
        card.properties.insert(0, Property::new("VERSION", "3.0"));
    }
    // RFC 2426 1 requires both. Phones leave them out of a card that has only a number.
    if card.value("FN").is_none_or(|name| name.trim().is_empty()) {
        card.set(Property::from_text("FN", &card.display_name()));
    }
    if card.has("VERSION", "3.0") && card.property("N").is_none() {
        card.push(Property::new("N", ";;;;"));
    }
    // Apple's groups refer to this id.
    if card.uid().is_none()
        && let Some(id) = card.text("X-ABUID")
    {
        card.set_text("UID", id.split(':').next().unwrap_or_default());
    }
}

/// Converts a property from vCard 2.1 to 3.0 (RFC 2426 5). In 2.1 only a semicolon is ever escaped.
fn upgrade(property: &mut Property) {
    if property.has_parameter("ENCODING", "BASE64") {
        return property.set_parameter("ENCODING", "b");
    }
    if property.has_parameter("VALUE", "URL") {
        return property.set_parameter("VALUE", "uri");
    }
    let value = &property.value;
    match property.name.as_str() {
        "N" | "ADR" | "ORG" => property.value = value.replace('\\', "\\\\").replace("\\\\;", "\\;").replace(',', "\\,"),
        "FN" | "NOTE" | "LABEL" | "TITLE" | "ROLE" => property.set_text(&value.replace("\\;", ";")),
        "GEO" => property.value = value.replace(',', ";"),
        _ => {}
    }
}

/// Deals with the line breaks that decoding has left in a value.
fn repair_lines(property: &mut Property) {
    if property.parameter("ENCODING").is_some() {
        property.value.retain(|char| !char.is_ascii_whitespace());
    } else if property.value.contains(['\r', '\n', '\u{b}', '\u{c}']) {
        property.value = escape_line_breaks(&property.value);
    }
}

fn repair_time(property: &mut Property) {
    property.value = property.value.trim().to_owned();
    // Without quotes, TZID=(UTC+01:00) Berlin ends at its colon.
    if let Some(tzid) = property.tzid()
        && property.times().is_empty()
        && let Some((rest, value)) = property.value.clone().rsplit_once(':')
    {
        property.set_parameter("TZID", &format!("{tzid}:{rest}"));
        property.value = value.to_owned();
    }
    if let Some(time) = property.time() {
        property.value = time.to_string();
        if time.is_date() {
            property.set_parameter("VALUE", "DATE");
        }
    }
}

fn is_timing(property: &Property) -> bool {
    matches!(
        property.name.as_str(),
        "DTSTART" | "DTEND" | "DUE" | "DURATION" | "RECURRENCE-ID" | "RRULE" | "RDATE" | "EXDATE"
    )
}
