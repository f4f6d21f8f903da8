//! An attendee's delegation of a meeting, in the organizer's copy (RFC 5546 3.2.2.3). No I/O.

use vobject::{Component, Property};

use crate::party::{self, Addresses};

/// Records whom the `sender` of a reply has delegated to, and invites them. Their answers are their own to give.
pub(crate) fn apply(item: &mut Component, sent: &Component, sender: &Addresses) {
    let Some(delegator) = party::attendee(sent, sender) else {
        return;
    };
    // RFC 5546 3.2.2.3 allows this restriction, without which one attendee could invite any number.
    if party::attendee(item, sender).is_none_or(|known| known.parameter(FROM).is_some()) {
        return;
    }
    let delegates = delegates(delegator);
    let uris = Vec::from_iter(delegates.iter().map(|address| format!("mailto:{address}")));
    for attendee in item
        .all_mut("ATTENDEE")
        .filter(|it| sender.contains(&party::address(it)))
    {
        match uris.is_empty() {
            true => attendee.remove_parameter(TO),
            false => attendee.set_parameter_values(TO, &uris),
        }
    }
    let from = format!("mailto:{}", party::address(delegator));
    // A delegation that is withdrawn or changed ends the invitation that came of it.
    let is_theirs = |it: &Property| {
        it.parameter(FROM)
            .is_some_and(|from| sender.contains(&party::normalize(&from)))
    };
    item.properties
        .retain(|it| it.name != "ATTENDEE" || !is_theirs(it) || delegates.contains(&party::address(it)));
    for address in delegates {
        if party::attendee(item, &[address.clone()].into()).is_none() {
            item.push(party::invitee(&address).with(FROM, &from));
        }
    }
}

fn delegates(attendee: &Property) -> Addresses {
    let named = attendee
        .parameter_values(TO)
        .into_iter()
        .map(|uri| party::normalize(&uri));
    let addresses = named.filter(|it| core_types::Address::parse(it).is_ok());
    let count = if party::answer(attendee) == "DELEGATED" {
        DELEGATES_MAX
    } else {
        0
    };
    addresses.take(count).collect()
}

const TO: &str = "DELEGATED-TO";
const FROM: &str = "DELEGATED-FROM";
/// Of one attendee. Reason: each gets the organizer's later mail.
const DELEGATES_MAX: usize = 4;
