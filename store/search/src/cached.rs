//! The columns of the mailbox cache that the searches of all front ends share.

use mailstore::view::{Entry, MailboxView};
use mailstore::{Column, Value};

/// A column, with its values for a page of messages.
pub struct Cached {
    column: Column,
    values: Vec<Option<Value>>,
}

impl Cached {
    /// Any column.
    pub fn read<'a>(column: Column, page: impl Iterator<Item = &'a Entry>) -> Self {
        let values = column.values(page);
        Self { column, values }
    }

    /// The column of [`EnvelopeText::encode`](crate::EnvelopeText::encode).
    pub fn envelope<'a>(view: &MailboxView, name: &str, page: impl Iterator<Item = &'a Entry>) -> Self {
        Self::read(view.column(&format!("search envelope {name}")), page)
    }

    /// The column of [`field_text`](crate::field_text).
    pub fn field<'a>(view: &MailboxView, name: &str, page: impl Iterator<Item = &'a Entry>) -> Self {
        Self::read(
            view.column(&format!("search field {}", name.to_ascii_lowercase())),
            page,
        )
    }

    /// The value of the page's message `at`.
    #[inline]
    #[must_use]
    pub fn get(&self, at: usize) -> Option<&[u8]> {
        self.values.get(at)?.as_deref()
    }

    /// Caches the value of the page's message `at`, unless it has one.
    pub fn keep(&self, at: usize, message: &Entry, value: impl FnOnce() -> Vec<u8>) {
        if self.get(at).is_none() {
            self.column.keep(message, &value());
        }
    }
}
