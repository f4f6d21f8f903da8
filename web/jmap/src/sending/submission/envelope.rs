//! The envelope of a submission: its default (RFC 8621 7), and the parameters of FUTURERELEASE (RFC 4865 3).

use core_types::{Address, UnixMillis};
use jmap_proto::{Date, SetError};
use outbox::{Envelope, EnvelopeAddress};

use super::DELAY_SECONDS_MAX;
use crate::sending::identity::Identity;
use crate::sending::source::{Source, plain_envelope};
use crate::sending::to_millis;

/// The envelope for a submission that has none.
pub(super) fn from_header(source: &Source, identity: &Identity) -> Result<Envelope, SetError> {
    let field = if source.field("sender").is_some() {
        "sender"
    } else {
        "from"
    };
    let sender = match source.addresses(&[field]).as_slice() {
        [only] if Address::parse(only).is_ok_and(|address| identity.allows(&address)) => only.clone(),
        [] | [_] if identity.email.starts_with("*@") => {
            return Err(SetError::new("forbiddenFrom").describe("the sender is not in the identity's domain"));
        }
        [] | [_] => identity.email.clone(),
        _ => {
            let error = SetError::new("invalidEmail").with("properties", vec![field]);
            return Err(error.describe("the message has more than one sender"));
        }
    };
    Ok(plain_envelope(sender, source.addresses(&["to", "cc", "bcc"])))
}

/// Whether the client has named the transaction (RFC 3461 4.4).
pub(super) fn has_envelope_id(envelope: &Envelope) -> bool {
    let mut parameters = envelope.mail_from.parameters.iter().flatten();
    parameters.any(|(name, value)| name.eq_ignore_ascii_case("ENVID") && value.is_some())
}

/// Removes HOLDFOR and HOLDUNTIL, and returns when the message is to be sent.
pub(super) fn take_release_time(sender: &mut EnvelopeAddress, now: UnixMillis) -> Result<UnixMillis, SetError> {
    let mut times = Vec::new();
    sender.parameters.get_or_insert_default().retain(|name, value| {
        let value = value.as_deref().unwrap_or_default();
        times.push(match name.to_ascii_uppercase().as_str() {
            "HOLDFOR" => value
                .parse()
                .ok()
                .map(|seconds: u64| now.saturating_add(seconds.saturating_mul(1000))),
            "HOLDUNTIL" => Date::parse(&value.to_ascii_uppercase()).map(to_millis),
            _ => return true,
        });
        false
    });
    let reason = match times[..] {
        [] => return Ok(now),
        [Some(time)] if time <= now.saturating_add(DELAY_SECONDS_MAX * 1000) => return Ok(time.max(now)),
        [Some(_)] => "the delay is longer than maxDelayedSend",
        [None] => "HOLDFOR needs a number of seconds, and HOLDUNTIL a time such as 2030-01-31T09:00:00Z",
        _ => "only one of HOLDFOR and HOLDUNTIL may be given",
    };
    Err(SetError::invalid_property("envelope", reason))
}
