//! Trying out how mail for an address leaves, without sending any.
//!
//! It goes the way that a message goes: the domain's route, MX records, TLS, logging in, MAIL, RCPT, up to the last octets of a
//! few, which are withheld. So the other side hears of it, and delivers nothing.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use core_types::{Address, BoxFuture};
use directory::Directory;
use relay::{Body, Envelope, Outcome, Permission, Recipient, Relay, Status, Task};
use tokio::time::Instant;

use crate::remote::later;
use crate::route::route_to;

/// What became of a trial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The other side would have taken a message for this address.
    Taken,
    /// It would not; or there is no way to it.
    NotTaken(Outcome),
}

/// Tries the way to an address from another one; `None` is the null reverse-path.
pub fn probe<'a>(
    directory: &'a Directory,
    relay: &'a dyn Relay,
    (from, to): (Option<Address>, Address),
    deadline: Instant,
) -> BoxFuture<'a, Probe> {
    Box::pin(async move {
        let route = match route_to(directory, &to.domain).await {
            Ok(route) => route,
            Err(reason) => return Probe::NotTaken(later(Status(4, 3, 5), reason)),
        };
        let envelope = Envelope {
            queue_id: "route-test".to_owned(),
            smtputf8: !to.to_string().is_ascii() || from.as_ref().is_some_and(|from| !from.to_string().is_ascii()),
            reverse_path: from,
            eight_bit: false,
            long_lines: false,
            require_tls: false,
            return_full: false,
            return_headers: false,
            envelope_id: None,
            recipients: vec![Recipient {
                address: to.clone(),
                notify: 0,
                original: None,
            }],
        };
        let last_octets = Withheld::default();
        let task = Task {
            destination: &to.domain,
            route: &route,
            envelope: &envelope,
            body: &Nothing,
            permission: &last_octets,
            deadline,
        };
        let outcome = match tokio::time::timeout_at(deadline, relay.hand_over(task)).await {
            Ok(outcomes) => outcomes.into_iter().next(),
            Err(_) => None,
        };
        if last_octets.0.into_inner() {
            return Probe::Taken;
        }
        Probe::NotTaken(outcome.unwrap_or_else(|| later(Status(4, 4, 2), "no answer in time".to_owned())))
    })
}

/// Never gives the last octets; whether they were asked for.
#[derive(Default)]
struct Withheld(AtomicBool);

#[async_trait]
impl Permission for Withheld {
    async fn may_finish(&self) -> bool {
        self.0.store(true, Ordering::Relaxed);
        false
    }
}

/// A message that is never sent to its end.
struct Nothing;

const MESSAGE: &[u8] = b"Subject: a test of the way here, which ends before the message does\r\n\r\n";

#[async_trait]
impl Body for Nothing {
    fn size(&self) -> u64 {
        MESSAGE.len() as u64
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes, String> {
        let at = |place: u64| usize::try_from(place).unwrap_or(usize::MAX);
        let piece = MESSAGE.get(at(range.start)..at(range.end).min(MESSAGE.len()));
        piece
            .map(Bytes::from_static)
            .ok_or_else(|| "there is no more of it".to_owned())
    }
}
