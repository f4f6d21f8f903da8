//! The input for the first index and threads of an account, which are sorted once instead of being edited.

use core_types::{EmailId, MailboxGuid, Uid};
use mailstore::view::Entry;

use crate::ThreadId;
use crate::index::{Arrival, Views, is_unread, is_visible, message_count};

/// A visible message.
#[derive(Clone, Copy)]
pub(crate) struct Visible {
    pub(crate) date: u64,
    pub(crate) id: EmailId,
    pub(crate) thread: Option<ThreadId>,
    /// The position of its mailbox among the views.
    pub(crate) mailbox: usize,
    pub(crate) uid: Uid,
    pub(crate) is_unread: bool,
}

impl Visible {
    pub(crate) fn arrival(&self) -> Arrival {
        (self.date, self.id)
    }
}

/// The visible messages by id, mailbox and UID. `thread` gets the position of a mailbox and one of its messages.
pub(crate) fn visible(views: &Views, thread: &dyn Fn(usize, &Entry) -> Option<ThreadId>) -> Vec<Visible> {
    let mut all = Vec::with_capacity(message_count(views));
    for (mailbox, view) in views.values().enumerate() {
        let messages = view.messages.iter().filter(|message| is_visible(message.flags));
        all.extend(messages.map(|message| Visible {
            date: message.entry.internal_date.0,
            id: message.entry.email_id,
            thread: thread(mailbox, message.entry),
            mailbox,
            uid: message.entry.uid,
            is_unread: is_unread(message.flags),
        }));
    }
    all.sort_unstable_by_key(|copy| (number(copy.id), copy.mailbox, copy.uid));
    all
}

/// The position of a mailbox among the views.
pub(crate) fn position(mailboxes: &[MailboxGuid], mailbox: MailboxGuid) -> usize {
    mailboxes.partition_point(|other| *other < mailbox)
}

/// It has the order of the id, and is compared without a call.
pub(crate) fn number(id: EmailId) -> u128 {
    u128::from_be_bytes(id.0)
}
