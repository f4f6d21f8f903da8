//! Recipients in another domain: what the relay client needs to hand a message over.

use std::sync::Arc;

use admin_types::settings::TLS_REQUIRED;
use core_types::{Address, Domain};
use relay::{Envelope, Fate, Outcome, Permission, Recipient, Status};
use state::rows::{QueueEntry, QueuedRecipient};
use tokio::time::Instant;

use crate::batch::{Seat, Sent};
use crate::identity::Opened;
use crate::routes::RouteNames;
use crate::signatures::{self, Edited};
use crate::transfer::Transfer;
use crate::worker::Worker;
use crate::{departures, identity, replies, split};

/// The result of relaying a message.
pub(crate) struct RelayResult {
    /// In the recipients' order.
    pub(crate) outcomes: Vec<Outcome>,
    /// The message's Message-ID, if it was read.
    pub(crate) message_id: Option<String>,
    /// It was given up before its end, since it is not this node's any more.
    pub(crate) is_interrupted: bool,
    /// Its smart host will take it as soon as it gets fewer messages at a time.
    pub(crate) is_throttled: bool,
}

/// Hands a message over, once.
pub(crate) async fn hand_over(
    worker: &Worker,
    entry: &QueueEntry,
    (domain, waiting): (&Domain, &[(u32, &QueuedRecipient)]),
    permission: Arc<dyn Permission>,
    deadline: Instant,
    seat: Seat,
) -> RelayResult {
    // This says nothing about the domain.
    let not_tried = |status, reason| RelayResult {
        outcomes: vec![later(status, reason); waiting.len()],
        message_id: None,
        is_interrupted: false,
        is_throttled: false,
    };
    let is_internal = match split::is_internal(worker.store.directory(), domain).await {
        Ok(is_internal) => is_internal,
        Err(error) => return not_tried(Status(4, 3, 0), error.to_string()),
    };
    let Opened {
        body,
        signing,
        reverse_path,
        source,
    } = match identity::open(worker, entry, waiting, is_internal).await {
        Ok(opened) => opened,
        Err(error) => return not_tried(Status(4, 3, 0), error.to_string()),
    };
    let beginning = match signatures::read_beginning(&body).await {
        Ok(beginning) => beginning,
        Err(reason) => return not_tried(Status(4, 3, 0), reason),
    };
    let (directory, expected) = (worker.store.directory(), RouteNames::of_entry(domain, entry));
    if is_internal && split::is_looping(&beginning) {
        return RelayResult {
            outcomes: split::loop_outcomes(directory, waiting).await,
            message_id: body.message_id,
            is_interrupted: false,
            is_throttled: false,
        };
    }
    let names = RouteNames::of_message(domain, reverse_path.as_ref(), &beginning);
    let route = match names.resolve(directory).await {
        Ok(route) => route,
        Err(reason) => return not_tried(Status(4, 3, 5), reason),
    };
    let is_as_scheduled = names == expected || expected.resolve(directory).await.as_ref() == Ok(&route);
    let mut envelope = envelope(entry, reverse_path, waiting);
    // RFC 6531 3.4: the sender's program may have said it for nothing.
    envelope.smtputf8 &= !body.has_ascii_header;
    let origin = source.origin;
    let transfer = Transfer {
        directory,
        relay: worker.relay.as_ref(),
        destination: domain,
        message: Edited::new(&body, beginning, signing),
        source: (!is_internal).then_some(source),
        deadline,
    };
    let is_relayed = !is_internal && route.smart_host().is_some();
    let is_alone = !is_relayed || has_tls_rule(worker, domain).await;
    let Sent {
        mut outcomes,
        is_interrupted,
    } = seat.send(transfer, &route, envelope, permission, is_alone).await;
    if !is_internal && !is_interrupted {
        let attempt = departures::Attempt {
            entry,
            domain,
            origin,
            is_relayed,
        };
        worker.counters.departures.record(&attempt, &outcomes);
    }
    // A failure on another route must not delay the mail that this entry was scheduled with.
    for outcome in &mut outcomes {
        outcome.is_unreached &= is_as_scheduled;
        outcome.is_busy &= is_as_scheduled;
    }
    RelayResult {
        is_throttled: is_relayed && outcomes.iter().any(replies::is_throttled),
        outcomes,
        message_id: body.message_id,
        is_interrupted,
    }
}

/// Whether a setting about TLS names the domain, so that its mail cannot share another domain's connection.
async fn has_tls_rule(worker: &Worker, domain: &Domain) -> bool {
    let name = format!("{}.{domain}", TLS_REQUIRED.name);
    let rule = worker.store.directory().query(|reader| reader.setting(&name)).await;
    !matches!(rule, Ok(None))
}

/// Whether these outcomes say that no server of the domain could be reached.
pub(crate) fn is_silent(outcomes: &[Outcome]) -> bool {
    // Not by their codes: a server may say 4.4.1 of others behind it, and one that takes no such message is there for the next one.
    !outcomes.is_empty() && outcomes.iter().all(|outcome| outcome.is_unreached)
}

/// Whether a server wants less than it got. Who found another one for the message is not concerned.
pub(crate) fn is_busy(outcomes: &[Outcome]) -> bool {
    outcomes.iter().any(|outcome| outcome.is_busy)
}

/// Whether a server said something of the message.
pub(crate) fn is_answered(outcomes: &[Outcome]) -> bool {
    outcomes.iter().any(|outcome| is_reply(&outcome.reply))
}

/// A server's own words begin with their code (RFC 5321 4.2), those of the relay client do not.
pub(crate) fn is_reply(text: &str) -> bool {
    let (code, _) = text.split_once(' ').unwrap_or((text, ""));
    code.len() == 3 && code.bytes().all(|octet| octet.is_ascii_digit())
}

pub(crate) const fn later(status: Status, reply: String) -> Outcome {
    Outcome {
        fate: Fate::Later,
        status,
        reply,
        remote: None,
        used_tls: None,
        tls_problem: None,
        is_unreached: false,
        is_busy: false,
        is_rcpt_refusal: false,
        is_address_refusal: false,
    }
}

fn envelope(entry: &QueueEntry, reverse_path: Option<Address>, waiting: &[(u32, &QueuedRecipient)]) -> Envelope {
    let recipients = waiting.iter().map(|(_, recipient)| Recipient {
        address: recipient.address.clone(),
        notify: recipient.notify
            & !(QueuedRecipient::RETURN_HEADERS | QueuedRecipient::JOURNAL | QueuedRecipient::JUNK),
        original: recipient
            .original
            .clone()
            .filter(|_| recipient.notify & QueuedRecipient::JOURNAL == 0),
    });
    Envelope {
        queue_id: entry.id.to_string(),
        reverse_path,
        smtputf8: entry.smtputf8,
        eight_bit: entry.eight_bit,
        long_lines: entry.long_lines,
        require_tls: entry.require_tls,
        return_full: entry.return_full,
        return_headers: waiting
            .iter()
            .any(|(_, recipient)| recipient.notify & QueuedRecipient::RETURN_HEADERS != 0),
        envelope_id: entry.envelope_id.clone(),
        recipients: recipients.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_server_says_is_told_from_what_was_found_out_about_it() {
        let unreachable = Outcome {
            is_unreached: true,
            ..later(Status(4, 4, 1), "no connection to the server: timed out".to_owned())
        };
        let behind = later(
            Status(4, 4, 1),
            "451 4.4.1 no answer from the host behind me".to_owned(),
        );
        let mute = later(Status(4, 4, 2), "the connection was closed".to_owned());
        let is = |outcomes: &[&Outcome]| {
            let outcomes: Vec<Outcome> = outcomes.iter().copied().cloned().collect();
            (is_silent(&outcomes), is_answered(&outcomes))
        };
        assert_eq!(is(&[&unreachable, &unreachable]), (true, false));
        assert_eq!(is(&[&behind]), (false, true));
        assert_eq!(is(&[&mute]), (false, false));
        assert_eq!(is(&[&unreachable, &behind]), (false, true));
        assert_eq!(is(&[]), (false, false));
    }
}
