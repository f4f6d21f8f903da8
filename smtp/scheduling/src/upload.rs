//! Tells a meeting that a client uploads from another server from one that its user has just made or answered. No I/O.
//!
//! A lost invitation does more harm than a repeated one. So DTSTAMP alone proves nothing, and neither does an age that
//! a device which was offline explains.

use vobject::{Component, Property};

use crate::party::{self, FORCE_SEND, NEEDS_ACTION, STATUS};
use crate::series::{Series, sequence};

/// Whether the messages about a new object were sent long ago. `organizes` says whether the calendar's owner does.
pub(crate) fn is_scheduled(series: &Series, organizes: bool, now: i64) -> bool {
    let mut parties = series.all("ORGANIZER").chain(series.all("ATTENDEE"));
    if parties.any(|it| it.parameter(FORCE_SEND).is_some()) {
        return false;
    }
    let is_older = |item: &Component, name: &str, age: i64| time(item, name).is_some_and(|time| time < now - age);
    let items = || series.items.values();
    // A copy, or the rest of a series that was split, may keep the answers and one date of the old meeting.
    let dates = items().flat_map(|item| [time(item, "CREATED"), time(item, "LAST-MODIFIED")]);
    if dates.flatten().any(|date| date >= now - RECENT_SECONDS) {
        return false;
    }
    let has_history = match organizes {
        true => has_answers(series),
        // RFC 6638 3.2.9: a server has sent the attendee's reply.
        false => series.all("ORGANIZER").any(|it| it.parameter(STATUS).is_some()),
    };
    // An attendee's client may keep the organizer's LAST-MODIFIED, but it stamps an answer (RFC 5546 2.1.5).
    let may_answer = !organizes && items().any(|item| !is_older(item, "DTSTAMP", RECENT_SECONDS));
    (!may_answer && items().all(|item| is_older(item, "LAST-MODIFIED", UNCHANGED_SECONDS)))
        || (has_history && items().any(|item| is_older(item, "CREATED", RECENT_SECONDS)))
}

/// Whether a version was made from the stored one a moment ago, unlike one from an old export.
pub(crate) fn is_fresh_edit(stored: &Series, new: &Series, now: i64) -> bool {
    let modified = |it: &Series| it.items.values().filter_map(|item| time(item, "LAST-MODIFIED")).max();
    let revision = |it: &Series| it.items.values().map(sequence).max();
    revision(new) >= revision(stored) && modified(new) > modified(stored).max(Some(now - RECENT_SECONDS))
}

fn time(item: &Component, name: &str) -> Option<i64> {
    item.time(name).map(|time| time.local().and_utc().timestamp())
}

/// Whether an attendee other than the organizer has answered.
pub(crate) fn has_answers(series: &Series) -> bool {
    let organizer = series.organizer();
    let has_answer = |it: &Property| party::answer(it) != NEEDS_ACTION && Some(party::address(it)) != organizer;
    series.all("ATTENDEE").any(has_answer)
}

const RECENT_SECONDS: i64 = 24 * 3600;
const UNCHANGED_SECONDS: i64 = 30 * 24 * 3600;
