//! Sends a message of the server itself from memory, for when the queue may be unable to store it.
//!
//! It takes the route of queued mail and is signed like it. The caller retries.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use core_types::limits::RELAY_ATTEMPT_TIME;
use core_types::{Address, BoxFuture};
use directory::Directory;
use mailstore::MailStore;
use relay::{Body, Envelope, Fate, Outcome, Permission, Recipient, Relay, Route, Status, Task};
use tokio::time::Instant;

use crate::fallback::Fallback;
use crate::identity::Signing;
use crate::remote::later;
use crate::routes::RouteNames;
use crate::signatures;

/// Makes one attempt, with the null reverse-path.
///
/// # Errors
/// Why the recipient's server has not accepted the message.
pub fn send_direct<'a>(
    store: &'a MailStore,
    relay: &'a dyn Relay,
    to: &'a Address,
    bytes: Bytes,
) -> BoxFuture<'a, Result<(), String>> {
    Box::pin(async move {
        let signing = Signing::of_own_message(store, &bytes, to).await;
        let mut message = Message {
            queue_id: "direct",
            from: None,
            to,
            bytes,
            signing,
        };
        let deadline = Instant::now() + RELAY_ATTEMPT_TIME;
        let outcome = message.send(store.directory(), relay, &Unshared, deadline).await;
        match outcome.fate {
            Fate::Sent { .. } => Ok(()),
            Fate::Later | Fate::Never => Err(outcome.reply),
        }
    })
}

/// A message in memory, for one recipient.
pub(crate) struct Message<'a> {
    pub(crate) queue_id: &'static str,
    pub(crate) from: Option<&'a Address>,
    pub(crate) to: &'a Address,
    pub(crate) bytes: Bytes,
    pub(crate) signing: Option<Signing>,
}

impl Message<'_> {
    pub(crate) fn route_names(&self) -> RouteNames {
        RouteNames::of_message(&self.to.domain, self.from, &self.bytes)
    }

    /// Makes one attempt, with the signatures that its route wants.
    pub(crate) async fn send(
        &mut self,
        directory: &Directory,
        relay: &dyn Relay,
        permission: &dyn Permission,
        deadline: Instant,
    ) -> Outcome {
        let route = match self.route_names().resolve(directory).await {
            Ok(route) => route,
            Err(reason) => return later(Status(4, 3, 5), reason),
        };
        self.bytes = signatures::apply(route.signatures(), self.signing.as_mut(), self.bytes.clone());
        let envelope = Envelope {
            queue_id: self.queue_id.to_owned(),
            reverse_path: self.from.cloned(),
            smtputf8: !self.to.is_ascii() || self.from.is_some_and(|from| !from.is_ascii()),
            eight_bit: !self.bytes.is_ascii(),
            long_lines: false,
            require_tls: false,
            return_full: false,
            return_headers: false,
            envelope_id: None,
            recipients: vec![Recipient {
                address: self.to.clone(),
                notify: 0,
                original: None,
            }],
        };
        let task = self.task(&route.next_hop, &envelope, permission, deadline);
        let mut outcomes = tokio::time::timeout_at(deadline, relay.hand_over(task))
            .await
            .unwrap_or_default();
        if let Some(fallback) = Fallback::after(directory, &route, &outcomes).await {
            self.bytes = signatures::apply(fallback.route.signatures(), self.signing.as_mut(), self.bytes.clone());
            let task = self.task(&route.next_hop, &envelope, permission, deadline);
            fallback.run(relay, task, &mut outcomes).await;
        }
        outcomes
            .pop()
            .unwrap_or_else(|| later(Status(4, 4, 2), "no answer in time".to_owned()))
    }

    fn task<'a>(
        &'a self,
        route: &'a Route,
        envelope: &'a Envelope,
        permission: &'a dyn Permission,
        deadline: Instant,
    ) -> Task<'a> {
        Task {
            destination: &self.to.domain,
            route,
            envelope,
            body: self,
            permission,
            deadline,
        }
    }
}

#[async_trait]
impl Body for Message<'_> {
    fn size(&self) -> u64 {
        self.bytes.len() as u64
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes, String> {
        let at = |offset: u64| usize::try_from(offset.min(self.size())).unwrap_or_default();
        Ok(self.bytes.slice(at(range.start)..at(range.end)))
    }

    fn signer(&self) -> Option<Box<dyn relay::Signer + '_>> {
        self.signing.as_ref().and_then(Signing::begin)
    }
}

/// No other node has the message.
struct Unshared;

#[async_trait]
impl Permission for Unshared {
    async fn may_finish(&self) -> bool {
        true
    }
}
