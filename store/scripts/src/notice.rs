//! The message that tells a user of an error in their script (RFC 5228 2.10.6).

use core_types::UnixMillis;
use mailstore::{PlanRequest, Reply, TrackedId};
use sieve::Failure;

/// The time between two notices about one line of an unchanged script.
const PERIOD_MILLIS: u64 = 86_400_000;

/// `source` is the hash of the script. The id leaves out the error's text, which a sender may be able to vary.
pub(crate) fn tracked(source: &[u8; 32], failure: &Failure, now: UnixMillis) -> TrackedId {
    let hash = blake3::keyed_hash(source, format!("notice {}", failure.error.line).as_bytes());
    TrackedId {
        id: hash.as_bytes().first_chunk().copied().unwrap_or_default(),
        expires: now.saturating_add(PERIOD_MILLIS),
    }
}

pub(crate) fn compose(request: &PlanRequest<'_>, failure: &Failure, once: TrackedId) -> Reply {
    let (address, arrived) = (&request.account.address, request.message.received_at());
    let sender = request
        .from
        .reverse_path
        .as_ref()
        .map(ToString::to_string)
        .unwrap_or_default();
    let text = format!(
        "Your mail filter (Sieve script) did not work for a message.\r\n\
         The message is not lost: look for it in your inbox or in Junk.\r\n\r\n\
         Sender: <{sender}>\r\nArrived: {}\r\nProblem: {failure}\r\n\r\n\
         Please correct the rule in your mail client or webmail.\r\n\
         Until then, you get this notice at most once a day.\r\n",
        mime::format_date(arrived),
    );
    let subject = "Your mail filter has an error";
    Reply::notice("error".to_owned(), address, request.guid, arrived, subject, &text, once)
}
