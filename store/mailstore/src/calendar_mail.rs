//! Notices of the delivered messages that have a `text/calendar` part, from which calendars are updated.
//!
//! A notice never delays its delivery: it is dropped if the receiver lags.

use core_types::{AccountId, MessageGuid};
use parking_lot::RwLock;
use state::command::DeliveryTarget;
use tokio::sync::mpsc;

use crate::{Ingested, MailStore};

#[derive(Default)]
pub(crate) struct Subscriber(RwLock<Option<mpsc::Sender<(AccountId, MessageGuid)>>>);

impl MailStore {
    /// The notices of this node's deliveries from now on. An earlier receiver gets no more.
    #[must_use]
    pub fn watch_calendar_mail(&self) -> mpsc::Receiver<(AccountId, MessageGuid)> {
        let (sender, receiver) = mpsc::channel(NOTICES_MAX);
        *self.inner.calendar_mail.0.write() = Some(sender);
        receiver
    }

    pub(crate) fn notify_calendar_mail(&self, target: &DeliveryTarget) {
        if let Some(sender) = &*self.inner.calendar_mail.0.read() {
            let _ = sender.try_send((target.account, target.guid));
        }
    }
}

impl Ingested {
    pub(crate) fn has_calendar_part(&self) -> bool {
        let is_calendar = |part: &mime::Part| part.content_type.is("text", "calendar");
        // The search saves nearly all messages the decoding.
        memchr::memmem::find(&self.structure, b"calendar").is_some()
            && self
                .cached_structure()
                .is_some_and(|it| it.parts.iter().any(is_calendar))
    }
}

/// Notices that wait for the receiver. Cost: 32 bytes each.
const NOTICES_MAX: usize = 65_536;
