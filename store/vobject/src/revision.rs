//! Versions of one object: whether they differ for their user, and bringing an earlier one back.

use std::collections::BTreeMap;

use crate::{Component, Error, Property, Time};

/// Whether two versions differ in more than time stamps, attendees' answers and dismissed alarms.
#[must_use]
pub fn is_edited(old: &[u8], new: &[u8]) -> bool {
    let content = |bytes: &[u8]| Component::parse(bytes).ok().map(without_bookkeeping);
    content(old) != content(new)
}

/// An earlier version as an edit of the current one at the instant `now`. Attendees keep their current answers, and a
/// private event stays private.
///
/// # Errors
/// One of them is malformed.
pub fn restored(earlier: &[u8], current: &[u8], now: i64) -> Result<Vec<u8>, Error> {
    let (mut object, current) = (Component::parse(earlier)?, Component::parse(current)?);
    let stamp = |name: &str| Property::new(name, Time::utc(now).to_string());
    if object.name == "VCARD" {
        object.set(stamp("REV"));
    }
    let by_id: BTreeMap<_, _> = current.items().map(|it| (it.time("RECURRENCE-ID"), it)).collect();
    let is_private = |it: &&Property| !["", "PUBLIC"].contains(&it.value.trim().to_ascii_uppercase().as_str());
    let class = current.items().filter_map(|it| it.property("CLASS")).find(is_private);
    for item in object.items_mut() {
        if let Some(class) = class {
            item.set(class.clone());
        }
        item.set(stamp("DTSTAMP"));
        item.set(stamp("LAST-MODIFIED"));
        let Some(latest) = by_id.get(&item.time("RECURRENCE-ID")).or_else(|| by_id.get(&None)) else {
            continue;
        };
        // RFC 5546 2.1.4: SEQUENCE never falls.
        if let Some(sequence) = latest.property("SEQUENCE") {
            item.set(sequence.clone());
        }
        let key = |party: &Property| (party.name.clone(), party.value.to_lowercase());
        let parties = latest.properties.iter().filter(|it| is_party(it));
        let parties: BTreeMap<_, _> = parties.map(|it| (key(it), it)).collect();
        for party in item.properties.iter_mut().filter(|it| is_party(it)) {
            if let Some(latest) = parties.get(&key(party)) {
                party.parameters.clone_from(&latest.parameters);
            }
        }
    }
    Ok(object.to_string().into_bytes())
}

fn without_bookkeeping(mut component: Component) -> Component {
    let is_content = |name: &str| !BOOKKEEPING.contains(&name) && !name.starts_with("X-MOZ-");
    component.properties.retain(|it| is_content(&it.name));
    for party in component.properties.iter_mut().filter(|it| is_party(it)) {
        party.parameters.clear();
    }
    // Each client has its own order.
    (component.properties).sort_by(|one, other| (&one.name, &one.value).cmp(&(&other.name, &other.value)));
    // RFC 9074 7.
    let is_snooze = |it: &Property| {
        it.parameter("RELTYPE")
            .is_some_and(|it| it.eq_ignore_ascii_case("SNOOZE"))
    };
    component.components.retain(|it| !it.all("RELATED-TO").any(is_snooze));
    component.components = component.components.into_iter().map(without_bookkeeping).collect();
    component
}

fn is_party(property: &Property) -> bool {
    property.is("ATTENDEE") || property.is("ORGANIZER")
}

const BOOKKEEPING: [&str; 6] = ["DTSTAMP", "LAST-MODIFIED", "REV", "SEQUENCE", "PRODID", "ACKNOWLEDGED"];
