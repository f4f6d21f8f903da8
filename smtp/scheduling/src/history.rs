//! The recent requests and cancellations that came by mail, so that their order of arrival does not matter
//! (RFC 5546 5.2.1).
//!
//! A record is named `HASH-OF-SENDER-AND-UID/HASH-OF-CONTENT`. It holds the time in seconds, a line break and the
//! message.

use std::cmp::Reverse;

use core_types::limits::RECORD_INLINE_BYTES_MAX;
use directory::Account;
use mailstore::StoreError;
use state::Refusal::OverQuota;
use state::records::{Record, RecordChange};
use vobject::{Component, Property};

use crate::itip::{Incoming, Refusal, answered_stamp, asks_again, last_stamp, stamp};
use crate::job::digest;
use crate::party::ASKED;
use crate::records::{put, removal, text_of};
use crate::series::{Key, Series, is_cancelled, sequence};
use crate::{Error, Scheduling};

const KIND: &str = "itip-received";

/// One sender's messages about one event, in the order in which they were sent.
pub(crate) struct History(Vec<Series>);

impl Scheduling {
    /// Keeps a message from a genuine sender, and drops the oldest ones.
    pub(crate) async fn remember(&self, account: &Account, sender: &str, message: Series) -> Result<(), Error> {
        let (mail, now, event) = (
            self.store().account(account),
            self.now(),
            prefix(sender, &message.uid()),
        );
        let Some((hash, text)) = self.groupware.blocking(move || encode(message, now)).await else {
            return Ok(());
        };
        let name = format!("{event}{hash}");
        let mut others = outbox::list_records(&mail, KIND, "").await?;
        others.retain(|it| it.name != name);
        others.sort_by_key(|it| Reverse((decode(it).0, it.version.counter)));
        let (mut bytes, mut count) = (text.len(), 1);
        others.retain(|it| {
            let is_related = it.name.starts_with(&event);
            bytes += it.name.len() + text_of(it).len();
            count += usize::from(is_related);
            decode(it).0 < now - KEPT_SECONDS || bytes > BYTES_MAX || (is_related && count > MESSAGES_PER_EVENT_MAX)
        });
        let mut changes = Vec::from_iter(others.iter().rev().take(DROPPED_MAX).map(|it| removal(KIND, &it.name)));
        changes.push(RecordChange {
            enforce_quota: true,
            ..put(KIND, &name, text)
        });
        match mail.change_records(changes).await {
            Ok(_) | Err(StoreError::Refused(OverQuota)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn history(&self, account: &Account, sender: &str, uid: &str) -> Result<History, Error> {
        let records = outbox::list_records(&self.store().account(account), KIND, &prefix(sender, uid)).await?;
        let parse = move || {
            History::new(
                records
                    .iter()
                    .filter_map(|it| Series::parse(decode(it).1.as_bytes()).ok()),
            )
        };
        Ok(self.groupware.blocking(parse).await)
    }
}

impl History {
    fn new(messages: impl Iterator<Item = Series>) -> Self {
        let mut messages = Vec::from_iter(messages);
        messages.sort_by_cached_key(order);
        Self(messages)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What to apply in place of a message that later ones have overtaken: one request with the result of them all.
    pub(crate) fn resolve(&self, incoming: Incoming, stored: &Series) -> Result<Incoming, Refusal> {
        let (position, is_new) = (order(&incoming.message), stored.items.is_empty());
        let is_overtaken = self.0.iter().any(|it| order(it) > position);
        let is_relevant = match incoming.message.method().as_str() {
            "REQUEST" => true,
            method => method == "CANCEL" && !is_new,
        };
        if !is_overtaken || !is_relevant || incoming.check_organizer(stored).is_err() {
            return Ok(incoming);
        }
        let Some(result) = self.replay(&incoming).filter(|result| self.explains(stored, result)) else {
            return Ok(incoming);
        };
        let ends_answer =
            |(key, sent): (&Key, &Component)| stored.instance(*key).is_some_and(|it| asks_again(sent, &it));
        let is_obsolete = match is_new {
            true => result.items.values().all(is_cancelled),
            false => result.has_same_content(stored) && !result.items.iter().any(ends_answer),
        };
        if is_obsolete {
            return Err(Refusal::Stale);
        }
        Ok(Incoming {
            message: result,
            is_direct: true,
            ..incoming
        })
    }

    /// The messages that are later than a copy.
    pub(crate) fn after(self, copy: &Series) -> Vec<Series> {
        let is_later = |sent: &Component, known: &Component| {
            sequence(sent) > sequence(known) || last_stamp(known).is_some_and(|last| stamp(sent) > Some(last))
        };
        let has_news = |message: &Series| {
            let known = |key| copy.items.get(key).or_else(|| copy.first());
            message
                .items
                .iter()
                .any(|(key, sent)| known(key).is_some_and(|it| is_later(sent, it)))
        };
        self.0.into_iter().filter(has_news).collect()
    }

    /// Whether all of a copy came from these messages, so that their result can replace it.
    fn explains(&self, stored: &Series, result: &Series) -> bool {
        let sent = self.0.iter().flat_map(|it| it.items.values());
        let stamps = std::collections::BTreeSet::from_iter(sent.filter_map(stamp));
        (result.master().is_some() || stored.master().is_none())
            && stored
                .items
                .values()
                .all(|item| last_stamp(item).is_some_and(|it| stamps.contains(&it)))
    }

    fn replay(&self, incoming: &Incoming) -> Option<Series> {
        let Self(messages) = Self::new(self.0.iter().chain([&incoming.message]).cloned());
        // Cancellations wait for the first request.
        let (early, rest) = messages.split_at(messages.iter().position(|it| it.method() == "REQUEST")?);
        let (first, rest) = rest.split_first()?;
        let mut copy = first.with_items([]);
        for message in std::iter::once(first).chain(early).chain(rest) {
            if let Ok(next) = incoming.with_message(message.clone()).apply(&copy) {
                // Reading it again resolves the zones that the message has brought.
                copy = Series::parse(&next.to_bytes()).ok()?;
            }
        }
        for (key, item) in &mut copy.items {
            // The first message that is kept need not be the first that was sent, so it ends no answer.
            let oldest = messages
                .iter()
                .find_map(|it| it.items.get(key).or_else(|| it.master()))
                .and_then(stamp);
            if let Some(asked) = answered_stamp(item).filter(|it| Some(it) > oldest.as_ref()) {
                item.all_mut("ORGANIZER").for_each(|it| it.set_parameter(ASKED, &asked));
            }
            if let Some(last) = last_stamp(item) {
                item.set(Property::new("DTSTAMP", last));
            }
        }
        Series::parse(copy.to_text("REQUEST").as_bytes()).ok()
    }
}

/// DTSTAMP comes first, since an occurrence may count its SEQUENCE apart from the series.
fn order(message: &Series) -> (Option<String>, Option<u32>, bool, bool) {
    let items = || message.items.values();
    (
        items().filter_map(stamp).max(),
        items().map(sequence).max(),
        message.method() == "CANCEL",
        message.master().is_none(),
    )
}

fn prefix(sender: &str, uid: &str) -> String {
    format!("{}/", digest(&format!("{sender} {uid}")))
}

/// The hash of a message's content, and its record. A large message is kept without its long properties.
fn encode(mut message: Series, now: i64) -> Option<(String, String)> {
    let method = Some(message.method()).filter(|it| it == "REQUEST" || it == "CANCEL")?;
    let hash = digest(
        &message
            .items
            .values()
            .fold(method.clone(), |text, item| text + &item.to_string()),
    );
    let mut dispensable = ["ATTACH", "X-ALT-DESC", "DESCRIPTION"].into_iter();
    loop {
        let text = format!("{now}\n{}", message.to_text(&method));
        if text.len() <= RECORD_INLINE_BYTES_MAX {
            return Some((hash, text));
        }
        let name = dispensable.next()?;
        message.items.values_mut().for_each(|item| item.remove(name));
    }
}

fn decode(record: &Record) -> (i64, &str) {
    let (time, message) = text_of(record).split_once('\n').unwrap_or_default();
    (time.parse().unwrap_or(0), message)
}

const KEPT_SECONDS: i64 = 90 * 24 * 3600;
/// The messages of one account. Cost: each new one reads them all, and they count towards the quota.
const BYTES_MAX: usize = 1 << 20;
const MESSAGES_PER_EVENT_MAX: usize = 32;
/// The records that one op drops. They are larger together than the one that it adds.
const DROPPED_MAX: usize = 500;
