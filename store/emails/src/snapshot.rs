//! An account at one moment, as one user may see it.

use std::collections::BTreeSet;
use std::sync::Arc;

use core_types::{EmailId, Flags, MailboxGuid};
use mailstore::AccountMail;
use mailstore::view::MailboxView;
use state::rows::MessageRow;

use crate::cache::Latest;
use crate::index::Index;
use crate::version::Version;
use crate::{Copies, Counts, Emails};

/// The messages without `\Deleted` in the mailboxes that the user may read. It never changes and holds no lock.
#[derive(Clone)]
pub struct Snapshot {
    pub(crate) emails: Emails,
    pub(crate) mail: AccountMail,
    pub(crate) index: Arc<Index>,
    pub(crate) latest: Arc<Latest>,
    pub(crate) version: Arc<Version>,
}

/// An email with the rows of its copies.
#[derive(Clone, Debug)]
pub struct Email {
    /// What the copies share.
    pub id: EmailId,
    /// The copy that gives the email its bytes and its date.
    pub row: MessageRow,
    /// The flags that any copy has.
    pub flags: Flags,
    /// Never empty. A mailbox can occur twice.
    pub copies: Vec<(MailboxGuid, MessageRow)>,
}

impl Snapshot {
    /// The state of its emails and threads, as [`crate::state()`] gives it.
    #[must_use]
    pub fn state(&self) -> String {
        self.version.to_string()
    }

    /// The account.
    #[must_use]
    pub fn mail(&self) -> &AccountMail {
        &self.mail
    }

    /// The mailboxes that the user may read.
    pub fn views(&self) -> impl Iterator<Item = &MailboxView> {
        self.index.views.values().map(Arc::as_ref)
    }

    /// One of them.
    #[must_use]
    pub fn view(&self, mailbox: MailboxGuid) -> Option<&MailboxView> {
        self.index.views.get(&mailbox).map(Arc::as_ref)
    }

    /// An email.
    #[must_use]
    pub fn email(&self, id: EmailId) -> Option<Email> {
        let Copies { first, all } = self.copies(id)?;
        let mut flags = Flags::default();
        all.iter().for_each(|(_, copy)| flags.add(copy.flags));
        let copies = all.iter().map(|(mailbox, copy)| (*mailbox, copy.row())).collect();
        Some(Email {
            id,
            row: first.row(),
            flags,
            copies,
        })
    }

    /// An email, borrowed from the views.
    #[must_use]
    pub fn copies(&self, id: EmailId) -> Option<Copies<'_>> {
        self.index.email(id)
    }

    /// All emails, by id.
    pub fn ids(&self) -> impl Iterator<Item = EmailId> {
        self.index.ids()
    }

    /// The emails of a mailbox, the last received first.
    pub fn newest(&self, mailbox: MailboxGuid) -> impl Iterator<Item = EmailId> {
        self.index.listings.newest(mailbox)
    }

    /// The number of emails in a mailbox.
    #[must_use]
    pub fn email_counts(&self, mailbox: MailboxGuid) -> Counts {
        self.index.listings.counts(mailbox)
    }
}

impl Email {
    /// The mailboxes that hold a copy.
    #[must_use]
    pub fn mailboxes(&self) -> BTreeSet<MailboxGuid> {
        self.copies.iter().map(|(mailbox, _)| *mailbox).collect()
    }
}
