//! Notices of the delivered messages that have a `text/calendar` part, from which calendars are updated.
//!
//! A notice is a record of the account. It is written after the message and before the delivery is acknowledged, so
//! whoever repeats an interrupted delivery also writes the notice. Not here: the calendars (crate `scheduling`).

use core_types::{AccountId, MessageGuid, UnixMillis};
use directory::Account;
use futures_util::stream::{self, StreamExt};
use parking_lot::RwLock;
use state::Refusal;
use state::records::{Expected, MergePolicy, RecordChange, RecordKey, Value};
use tokio::sync::mpsc;

use crate::{Ingested, MailStore, StoreError};

/// The field of a mail whose recipient's calendar gets the change without it.
pub const SCHEDULED_FIELD: &str = "X-Everpost-Scheduled";

/// Work that an account's calendars have yet to do. Its record is named `~CREATED-ID`, and holds `DUE TOPIC SUBJECT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CalendarNotice {
    /// When it should be done.
    pub due: UnixMillis,
    /// What to do, in one word.
    pub topic: String,
    /// With what.
    pub subject: String,
}

impl CalendarNotice {
    /// The kind of its record.
    pub const KIND: &'static str = "outbox-calendar";
    /// Begins the name of each notice.
    pub const PREFIX: &'static str = "~";
    /// The topic of a delivery. Its subject is the message's GUID.
    pub const MAIL: &'static str = "mail";

    /// The name of a new notice. Names sort by `created`.
    #[must_use]
    pub fn name(created: UnixMillis, id: MessageGuid) -> String {
        format!("{}{:016}-{id}", Self::PREFIX, created.0)
    }

    /// Reads a record's value.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(3, ' ');
        Some(Self {
            due: UnixMillis(words.next()?.parse().ok()?),
            topic: words.next()?.to_owned(),
            subject: words.next()?.to_owned(),
        })
    }

    /// The change that stores it, whatever the quota.
    #[must_use]
    pub fn put(&self, name: &str, expected: Expected) -> RecordChange {
        let text = format!("{} {} {}", self.due.0, self.topic, self.subject);
        RecordChange {
            value: Some(Value::Bytes(text.into_bytes())),
            ..RecordChange::delete(RecordKey::new(Self::KIND, name), expected, MergePolicy::IslandWins)
        }
    }
}

#[derive(Default)]
pub(crate) struct Subscriber(RwLock<Option<mpsc::Sender<AccountId>>>);

impl MailStore {
    /// The accounts for which this node writes notices from now on, unless the receiver lags. An earlier receiver gets
    /// no more.
    #[must_use]
    pub fn watch_calendar_mail(&self) -> mpsc::Receiver<AccountId> {
        let (sender, receiver) = mpsc::channel(WAKEUPS_MAX);
        *self.inner.calendar_mail.0.write() = Some(sender);
        receiver
    }

    /// Writes the notices of a message that has a calendar part. After an error, the delivery has to be repeated.
    pub(crate) async fn note_calendar_mail(
        &self,
        message: &Ingested,
        copies: Vec<(AccountId, MessageGuid)>,
    ) -> Result<(), StoreError> {
        let header_bytes = message.cached_structure().and_then(|it| Some(it.root()?.body_start));
        let header = self.open_ingested(message);
        let header = header
            .read_all(0..header_bytes.unwrap_or(0).min(HEADER_BYTES_MAX))
            .await?;
        if mime::fields(&header).any(|field| field.is(SCHEDULED_FIELD)) {
            return Ok(());
        }
        let mut writes = Vec::new();
        for (account, guid) in copies {
            writes.push(self.note_copy(account, guid, message.received_at()));
        }
        let results: Vec<_> = stream::iter(writes).buffer_unordered(CONCURRENCY).collect().await;
        results.into_iter().collect()
    }

    async fn note_copy(&self, id: AccountId, guid: MessageGuid, received: UnixMillis) -> Result<(), StoreError> {
        let Some(row) = self.directory().query(|reader| reader.account(id)).await? else {
            return Ok(());
        };
        let (address, group) = (row.address, row.group);
        let notice = CalendarNotice {
            due: self.clock().now(),
            topic: CalendarNotice::MAIL.to_owned(),
            subject: guid.to_string(),
        };
        let change = notice.put(&CalendarNotice::name(received, guid), Expected::Any);
        let mail = self.account(&Account { id, address, group });
        match mail.change_records(vec![change]).await {
            // Repeating the delivery helps only against too many ops in doubt. The message's card still offers the change.
            Err(StoreError::Refused(refusal)) if !matches!(&refusal, Refusal::Limit(it) if it == "UNSETTLED_OPS_MAX") =>
            {
                tracing::debug!(account = %id, %refusal, "cannot note a message for the calendar");
            }
            result => drop(result?),
        }
        if let Some(sender) = &*self.inner.calendar_mail.0.read() {
            let _ = sender.try_send(id);
        }
        Ok(())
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

/// Wakeups that wait for the receiver. The nodes of the account's group find a notice without one.
const WAKEUPS_MAX: usize = 4096;
/// The notices of one message that are written at once.
const CONCURRENCY: usize = 64;
/// How much of a header is searched.
const HEADER_BYTES_MAX: u64 = 64 * 1024;
