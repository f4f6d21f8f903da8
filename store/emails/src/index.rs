//! The emails of a set of mailbox views: their copies, and their order and number in each mailbox.
//!
//! An index is a function of its views. Deriving it from another index only saves the work that they share.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use core_types::{EmailId, Flags, MailboxGuid, Uid};
use mailstore::view::{MailboxView, Message, MessageList};

use crate::build::Table;
use crate::sorted_set::SortedSet;

pub(crate) type Views = BTreeMap<MailboxGuid, Arc<MailboxView>>;

/// The internal date in milliseconds, and the id that decides a tie.
pub(crate) type Arrival = (u64, EmailId);

/// The emails or threads of a mailbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// All of them.
    pub total: usize,
    /// Those with neither `$seen` nor `$draft` (RFC 8621 2).
    pub unread: usize,
}

/// The visible copies of one email.
pub struct Copies<'a> {
    /// The copy that gives the email its bytes and its date.
    pub first: Message<'a>,
    /// All of them, beginning with `first`. A mailbox can occur twice.
    pub all: Vec<(MailboxGuid, Message<'a>)>,
}

#[derive(Clone, Default)]
pub(crate) struct Index {
    pub(crate) views: Views,
    pub(crate) listings: Listings,
    copies: SortedSet<(EmailId, MailboxGuid, Uid)>,
    table: OnceLock<Arc<Table>>,
    /// The copies that have come or gone since the account entered the cache. A changed copy counts twice.
    edit_count: usize,
}

/// For each mailbox, emails in the order of their arrival, and how many are unread.
#[derive(Clone, Default)]
pub(crate) struct Listings(BTreeMap<MailboxGuid, (SortedSet<Arrival>, usize)>);

impl Index {
    /// The index of other views.
    pub(crate) fn updated(&self, views: Views) -> Self {
        if self.views.is_empty() {
            let edit_count = self.edit_count + message_count(&views);
            return Self::of(views, edit_count);
        }

        let mut edits = Vec::new();
        diff(&self.views, &views, |mailbox, message, is_new| {
            edits.push(((message.entry.email_id, mailbox, message.entry.uid), is_new));
        });
        let edit_count = self.edit_count + edits.len();
        if are_many(edits.len(), &views) {
            return Self::of(views, edit_count);
        }

        edits.sort_unstable();
        let mut new = Self {
            views,
            listings: self.listings.clone(),
            copies: self.copies.clone(),
            table: OnceLock::new(),
            edit_count,
        };
        for (copy, is_new) in &edits {
            new.copies.set(*copy, *is_new);
        }
        edits.dedup_by_key(|((id, ..), _)| *id);
        let mut listings = std::mem::take(&mut new.listings);
        for ((id, ..), _) in edits {
            for (email, is_new) in [(self.email(id), false), (new.email(id), true)] {
                let Some(email) = email else { continue };
                for mailbox in email.mailboxes() {
                    listings.set(mailbox, email.arrival(), email.is_unread(), is_new);
                }
            }
        }
        Self { listings, ..new }
    }

    fn of(views: Views, edit_count: usize) -> Self {
        let table = Arc::new(Table::of(&views));
        let listed = table
            .by_arrival
            .iter()
            .map(|number| (*number, table.row(*number).is_unread));
        let source = Arc::clone(&table);
        Self {
            views,
            listings: Listings::of(&table, listed),
            copies: SortedSet::lazy(Arc::clone(&table.by_id), move |number| source.place(number)),
            table: table.into(),
            edit_count,
        }
    }

    /// Whether updating what was derived from another index of the account is faster than deriving it anew.
    pub(crate) fn is_near(&self, other: &Self) -> bool {
        !are_many(self.edit_count.abs_diff(other.edit_count), &self.views)
    }

    /// The table of its views. An index that was derived from another has to make it first.
    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(self.table.get_or_init(|| Arc::new(Table::of(&self.views))))
    }

    pub(crate) fn email(&self, id: EmailId) -> Option<Copies<'_>> {
        Copies::of(self.messages(id).collect())
    }

    /// The visible messages with an id.
    pub(crate) fn messages(&self, id: EmailId) -> impl Iterator<Item = (MailboxGuid, Message<'_>)> {
        let copies = self.copies.with_key(id, |copy| copy.0);
        copies.filter_map(|&(_, mailbox, uid)| Some((mailbox, message_at(&self.views, mailbox, uid)?)))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = EmailId> {
        let mut last = None;
        self.copies
            .iter()
            .map(|copy| copy.0)
            .filter(move |id| last.replace(*id) != Some(*id))
    }
}

impl<'a> Copies<'a> {
    /// The email of the visible messages with one id, which are given by mailbox and UID.
    pub(crate) fn of(mut all: Vec<(MailboxGuid, Message<'a>)>) -> Option<Self> {
        all.sort_by_key(|(_, message)| (message.entry.blob, message.entry.internal_date));
        let (_, first) = *all.first()?;
        // A load can give two messages one id. They must not be changed or destroyed together.
        all.retain(|(_, message)| message.entry.blob == first.entry.blob);
        Some(Self { first, all })
    }

    /// Whether any copy has a keyword, given as by [`crate::keyword_flags`].
    #[must_use]
    pub fn has(&self, keyword: &Flags) -> bool {
        self.all.iter().any(|(_, copy)| has_keyword(copy.flags, keyword))
    }

    pub(crate) fn mailboxes(&self) -> Vec<MailboxGuid> {
        let mut mailboxes: Vec<_> = self.all.iter().map(|(mailbox, _)| *mailbox).collect();
        mailboxes.sort_unstable();
        mailboxes.dedup();
        mailboxes
    }

    pub(crate) fn arrival(&self) -> Arrival {
        (self.first.entry.internal_date.0, self.first.entry.email_id)
    }

    pub(crate) fn is_unread(&self) -> bool {
        self.all.iter().all(|(_, copy)| is_unread(copy.flags))
    }
}

impl Listings {
    /// `listed` has messages of the table by arrival, and whether each counts as unread.
    pub(crate) fn of(table: &Arc<Table>, listed: impl Iterator<Item = (u32, bool)>) -> Self {
        let mut all = vec![(Vec::new(), 0); table.mailboxes.len()];
        for (number, is_unread) in listed {
            if let Some((numbers, unread)) = all.get_mut(table.row(number).mailbox()) {
                numbers.push(number);
                *unread += usize::from(is_unread);
            }
        }
        let mut listings = BTreeMap::new();
        for (mailbox, (numbers, unread)) in table.mailboxes.iter().zip(all) {
            listings.extend((!numbers.is_empty()).then(|| (*mailbox, (table.arrivals(numbers), unread))));
        }
        Self(listings)
    }

    /// Adds an email that is not listed, or removes one as it was added.
    pub(crate) fn set(&mut self, mailbox: MailboxGuid, arrival: Arrival, is_unread: bool, is_present: bool) {
        let (order, unread) = self.0.entry(mailbox).or_default();
        order.set(arrival, is_present);
        if is_unread {
            *unread = unread.saturating_add_signed(if is_present { 1 } else { -1 });
        }
        if order.is_empty() {
            self.0.remove(&mailbox);
        }
    }

    pub(crate) fn counts(&self, mailbox: MailboxGuid) -> Counts {
        self.0
            .get(&mailbox)
            .map_or_else(Counts::default, |(order, unread)| Counts {
                total: order.len(),
                unread: *unread,
            })
    }

    pub(crate) fn of_mailbox(&self, mailbox: MailboxGuid) -> Option<&SortedSet<Arrival>> {
        self.0.get(&mailbox).map(|(order, _)| order)
    }

    pub(crate) fn newest(&self, mailbox: MailboxGuid) -> impl Iterator<Item = EmailId> {
        self.0
            .get(&mailbox)
            .into_iter()
            .flat_map(|(order, _)| order.iter().rev())
            .map(|(_, id)| *id)
    }
}

/// Visits each visible message that is only in `old` (with `false`) or only in `new`. A changed one is both.
pub(crate) fn diff(old: &Views, new: &Views, mut visit: impl FnMut(MailboxGuid, Message<'_>, bool)) {
    let empty = MessageList::default();
    for mailbox in old
        .keys()
        .filter(|mailbox| !new.contains_key(*mailbox))
        .chain(new.keys())
    {
        let [before, after] = [old, new].map(|views| views.get(mailbox).map_or(&empty, |view| &*view.messages));
        for (before, after) in before.diff(after) {
            for (message, is_new) in [(before, false), (after, true)] {
                if let Some(message) = message.filter(|message| is_visible(message.flags)) {
                    visit(*mailbox, message, is_new);
                }
            }
        }
    }
}

/// Whether so many edits take longer than a new index of the views.
fn are_many(edit_count: usize, views: &Views) -> bool {
    edit_count > (message_count(views) / MESSAGES_PER_EDIT).max(CHEAP_EDITS_MAX)
}

/// The message with a UID that the mailbox's view has.
pub(crate) fn message_at(views: &Views, mailbox: MailboxGuid, uid: Uid) -> Option<Message<'_>> {
    let list = &views.get(&mailbox)?.messages;
    list.get(list.count_below(uid))
}

pub(crate) fn has_keyword(flags: &Flags, keyword: &Flags) -> bool {
    flags.has(keyword.system) && keyword.keywords.is_subset(&flags.keywords)
}

/// RFC 8621 2.
pub(crate) fn is_unread(flags: &Flags) -> bool {
    flags.system & (Flags::SEEN | Flags::DRAFT) == 0
}

/// RFC 8621 4.1.1.
pub(crate) fn is_visible(flags: &Flags) -> bool {
    !flags.has(Flags::DELETED)
}

pub(crate) fn message_count(views: &Views) -> usize {
    views.values().map(|view| view.messages.len()).sum()
}

/// An edit takes about as long as so many messages of a new index.
const MESSAGES_PER_EDIT: usize = 8;
/// So many edits take a few milliseconds, and keep the chunks that have been read.
const CHEAP_EDITS_MAX: usize = 1000;
