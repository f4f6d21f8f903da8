//! What a room's booking has to be for a meeting, and what the meeting has to show of it. No I/O.
//!
//! The meeting decides the times, and the booking decides the room's answers.

use std::collections::BTreeSet;

use vobject::{Component, Property, Time};

use crate::organizer;
use crate::party::{self, Addresses, DECLINED, HOLDER, NEEDS_ACTION, ORPHANED, STAMP, STATUS};
use crate::series::{Key, Series, is_cancelled};

/// The occurrences that ask for the room. `None` if the organizer's client invites the room by itself.
pub(crate) fn request(meeting: &Series, room: &Addresses) -> Option<Series> {
    let is_off = meeting.master().is_some_and(is_cancelled);
    let mut keys = BTreeSet::new();
    for (key, item) in &meeting.items {
        let Some(attendee) = party::attendee(item, room) else {
            continue;
        };
        if !party::is_served(attendee) {
            return None;
        }
        if item.name == "VEVENT" && !is_off && !is_cancelled(item) && !was_kept_out(attendee) {
            keys.insert(*key);
        }
    }
    Some(organizer::view(meeting, Some(&keys)))
}

/// Whether the sending check or the room's filter has stopped the invitation. It must not arrive by another way.
fn was_kept_out(attendee: &Property) -> bool {
    let is_stopped = |status: String| status.starts_with(['3', '5']) || status == crate::sending::SENT;
    party::answer(attendee) == NEEDS_ACTION && attendee.parameter(STATUS).is_some_and(is_stopped)
}

pub(crate) fn is_live(series: &Series) -> bool {
    !series.items.values().all(is_cancelled)
}

/// Whether the booking has the requested occurrences and no others. One that the room has declined needs none.
pub(crate) fn agrees(request: &Series, booking: &Series, room: &Addresses) -> bool {
    if !is_live(booking) {
        let is_declined = |item: &Component| party::answer_of(item, room).is_some_and(|it| it == DECLINED);
        return request.items.values().all(is_declined);
    }
    let mut keys = keys(request, booking);
    keys.extend((&request.excluded() ^ &booking.excluded()).into_iter().map(Some));
    let content = |series: &Series, key: &Key| occurrence(series, *key).map(|item| series.essentials(&item));
    let is_same = keys.iter().all(|key| content(request, key) == content(booking, key));
    is_same || request.is_exhausted() || booking.is_exhausted()
}

/// The booking for a request. The room keeps its answers to the times that stay.
pub(crate) fn booking_for(request: &Series, booking: &Series, room: &Addresses, now: i64) -> Series {
    let (mut copy, now) = (request.clone(), Time::utc(now));
    for (key, item) in &mut copy.items {
        let known = occurrence(booking, *key).filter(|it| request.timing(item).is_within(&booking.timing(it)));
        let answer = known.and_then(|it| party::answer_of(&it, room));
        let answer = answer.or_else(|| party::answer_of(item, room).filter(|it| it == DECLINED));
        party::set_answer(item, room, answer.as_deref().unwrap_or(NEEDS_ACTION));
        item.set(Property::new("TRANSP", "OPAQUE"));
        item.set(Property::from_time("DTSTAMP", &now));
        item.all_mut("ORGANIZER")
            .for_each(|it| it.set_parameter(STAMP, &now.to_string()));
    }
    copy
}

pub(crate) fn is_unanswered(booking: &Series, room: &Addresses) -> bool {
    let mut live = booking.items.values().filter(|it| !is_cancelled(it));
    live.any(|item| party::answer_of(item, room).is_some_and(|it| it == NEEDS_ACTION))
}

/// The meeting with the room's answers, unless it has them.
pub(crate) fn with_answers(meeting: &Series, booking: &Series, room: &Addresses) -> Option<Series> {
    let mut copy = meeting.clone();
    for key in keys(meeting, booking) {
        let answer = |series: &Series| party::answer_of(&occurrence(series, key)?, room);
        if let (Some(given), Some(shown)) = (answer(booking), answer(&copy))
            && given != shown
            && given != NEEDS_ACTION
        {
            party::set_answer(copy.instance_mut(key)?, room, &given);
        }
    }
    (copy.items != meeting.items && !copy.is_exhausted() && !booking.is_exhausted()).then_some(copy)
}

/// Cancels the copy of a meeting that has ceased to exist. SEQUENCE stays, since it is the organizer's to raise.
pub(crate) fn orphan(copy: &mut Series) {
    for item in copy.items.values_mut().filter(|it| !is_cancelled(it)) {
        item.set(Property::new("STATUS", "CANCELLED"));
        item.all_mut("ORGANIZER")
            .for_each(|it| it.set_parameter(ORPHANED, "TRUE"));
    }
}

/// Undoes [`orphan`] once the meeting is back. The attendee's answers and alarms have stayed.
pub(crate) fn reinstate(copy: &mut Series, meeting: &Series) {
    for (key, item) in &mut copy.items {
        let source = meeting.items.get(key).or_else(|| meeting.master());
        let organizer = item.property_mut("ORGANIZER");
        if let (Some(source), Some(organizer)) = (source, organizer.filter(|it| it.parameter(ORPHANED).is_some())) {
            organizer.remove_parameter(ORPHANED);
            item.remove("STATUS");
            item.properties.extend(source.all("STATUS").cloned());
        }
    }
}

/// The account whose calendar had the meeting when a booking was last compared with it.
pub(crate) fn holder(booking: &Series) -> Option<core_types::AccountId> {
    core_types::AccountId::parse_hex(&booking.all("ORGANIZER").next()?.parameter(HOLDER)?)
}

pub(crate) fn set_holder(booking: &mut Series, holder: core_types::AccountId) {
    for organizer in booking.items.values_mut().flat_map(|it| it.all_mut("ORGANIZER")) {
        organizer.set_parameter(HOLDER, &holder.to_string());
    }
}

pub(crate) fn remove_holder(booking: &mut Series) {
    for organizer in booking.items.values_mut().flat_map(|it| it.all_mut("ORGANIZER")) {
        organizer.remove_parameter(HOLDER);
    }
}

fn keys(one: &Series, other: &Series) -> BTreeSet<Key> {
    one.items.keys().chain(other.items.keys()).copied().collect()
}

fn occurrence(series: &Series, key: Key) -> Option<Component> {
    series.instance(key).filter(|it| !is_cancelled(it))
}
