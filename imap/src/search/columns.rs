//! What searches keep of a message in the mailbox cache, so that the next one need not read it: the day on which it was
//! sent, and the folded text of the fields that were searched. None of it depends on the strings looked for.

use mailstore::view::Entry;
use mime::Structure;
use search::{Cached, EnvelopeText, WINDOW_BYTES, field_text};

use super::facts::{Facts, Query, field_name, sent_day};
use crate::selected::{COLUMNS_MAX, Mailbox};
use crate::view::Shown;

/// The columns of one query, with their values for a page of messages.
pub(super) struct Columns {
    /// Empty for a message without a date.
    sent: Option<Cached>,
    /// In the order of [`Query::envelope_fields`].
    envelope: Vec<Cached>,
    /// In the order of [`Query::field_names`], for the first of them.
    fields: Vec<Cached>,
}

impl Columns {
    pub(super) fn read(query: &Query, mailbox: &Mailbox, page: &[Shown<'_>]) -> Self {
        let entries = || page.iter().map(|message| message.entry);
        let envelope = query.envelope_fields().map(field_name);
        let fields = query.field_names().iter().take(COLUMNS_MAX);
        Self {
            sent: query
                .asks_sent_day()
                .then(|| Cached::read(mailbox.column("search sent"), entries())),
            envelope: envelope
                .map(|name| Cached::envelope(&mailbox.pulled, name, entries()))
                .collect(),
            fields: fields
                .map(|name| Cached::field(&mailbox.pulled, name, entries()))
                .collect(),
        }
    }

    /// Adds what is cached of the page's message `at` to its facts.
    pub(super) fn recall(&self, at: usize, query: &Query, facts: &mut Facts<'_>) {
        if let Some(day) = self.sent.as_ref().and_then(|sent| sent.get(at)) {
            facts.set_sent_day(day.try_into().ok().map(i64::from_le_bytes));
        }
        for (index, cached) in self.envelope.iter().enumerate() {
            // The header decides only what the envelope leaves open.
            let Some(text) = cached.get(at) else { return };
            facts.set_envelope_text(query, index, &EnvelopeText::decode(text));
        }
        for (index, cached) in self.fields.iter().enumerate() {
            if let Some(text) = cached.get(at) {
                facts.set_field_text(query, index, text);
            }
        }
    }

    /// Adds what its structure tells to the facts of the page's message `at`, and caches it.
    pub(super) fn learn_structure(&self, at: usize, query: &Query, structure: &Structure, facts: &mut Facts<'_>) {
        if let Some(sent) = &self.sent {
            let day = sent_day(structure);
            facts.set_sent_day(day);
            sent.keep(at, facts.entry(), || {
                day.map(|day| day.to_le_bytes().to_vec()).unwrap_or_default()
            });
        }
        for (index, (field, cached)) in query.envelope_fields().zip(&self.envelope).enumerate() {
            let text = EnvelopeText::encode(structure, field_name(field));
            facts.set_envelope_text(query, index, &EnvelopeText::decode(&text));
            cached.keep(at, facts.entry(), || text);
        }
    }

    /// Caches the fields of a header, unless it is so large that it has to be read with pauses.
    pub(super) fn keep_fields(&self, at: usize, query: &Query, message: &Entry, header: &[u8], charset: Option<&[u8]>) {
        if header.len() <= WINDOW_BYTES {
            for (name, cached) in query.field_names().iter().zip(&self.fields) {
                cached.keep(at, message, || field_text(header, name, charset));
            }
        }
    }
}
