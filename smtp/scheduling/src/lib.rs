//! Invitations, replies and free-busy lookups (RFC 5546, 6047 and 6638). See `docs/design/scheduling.md`.
//!
//! One op stores a change together with the messages that follow from it, and a worker delivers them. Not here: XML
//! and HTTP (crates `dav` and `webmail`), and the checks of outgoing mail (crate `smtp`).

mod agreement;
mod attendee;
mod booking;
mod cancellation;
mod change;
mod checks;
mod completion;
mod compose;
mod delegation;
mod forecast;
mod free_busy;
#[doc(hidden)]
pub mod fuzzing;
mod groups;
mod history;
mod hosted;
mod imip;
mod invitation;
mod itip;
mod job;
mod leaver;
mod merges;
mod notices;
mod occupancy;
mod old_bookings;
mod organized;
mod organizer;
mod party;
mod pending;
mod people;
mod personal;
mod receiving;
mod records;
mod removed_accounts;
mod review;
mod room_removal;
mod rooms;
mod sending;
mod series;
#[cfg(test)]
mod tests;
mod thunderbird;
mod transfer;
mod upload;
mod write;

use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, Leads};
use groupware::Groupware;
use mailstore::{AccountMail, MailStore, StoreError};
use outbox::Outbox;
use state::Refusal::RecordConflict;
use worker::Worker;

pub use completion::{GroupSuggestion, TeamSuggestions};
/// An event or a free-busy request has as many attendees as a message has recipients.
pub use core_types::limits::SMTP_RECIPIENTS_MAX as ATTENDEES_MAX;
pub use forecast::{RefusalReason, RoomRefusal};
pub use free_busy::FreeBusyReply;
pub use invitation::{CalendarMail, Invitation, Proposal};
pub use leaver::CalendarFor;
pub use rooms::Bookable;
pub use write::{Response, Stored, Writer};

use crate::series::Series;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::job::Job;
    pub use crate::pending::PendingWrite;
}

/// Scheduling for all accounts, as this node sees it. Clones share everything.
#[derive(Clone)]
pub struct Scheduling {
    groupware: Groupware,
    outbox: Outbox,
}

/// Why nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The calendar refused it, or cannot be reached.
    #[error(transparent)]
    Groupware(groupware::Error),
    /// The name of a CalDAV precondition, and a sentence for the user.
    #[error("{1}")]
    Precondition(&'static str, String),
}

impl<T: Into<groupware::Error>> From<T> for Error {
    fn from(error: T) -> Self {
        Self::Groupware(error.into())
    }
}

impl Error {
    fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Groupware(groupware::Error::Store(_) | groupware::Error::PreconditionFailed)
        )
    }

    /// Whether another node has done the work first.
    fn is_conflict(&self) -> bool {
        matches!(
            self,
            Self::Groupware(groupware::Error::Store(StoreError::Refused(RecordConflict(_))))
        )
    }
}

impl Scheduling {
    /// Scheduling for these calendars. [`Self::run`] delivers its messages.
    #[must_use]
    pub fn new(groupware: Groupware, outbox: Outbox) -> Self {
        Self { groupware, outbox }
    }

    /// Sends the waiting messages and applies incoming mail. `leads` tells whether this node leads a group. It needs
    /// [`Outbox::run`], and never returns.
    pub fn run(self, leads: Leads, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let worker = Arc::new(worker);
            let pass = |mail: AccountMail, is_first: bool| {
                let (scheduling, worker) = (self.clone(), Arc::clone(&worker));
                async move { scheduling.pass(&mail, is_first, &worker).await }
            };
            let review = self.review_rooms(Arc::clone(&leads));
            let removed = self.follow_removed_accounts(Arc::clone(&leads));
            tokio::join!(self.follow_mail(), review, removed, self.outbox.run_itip(leads, pass));
        })
    }

    /// Advances an account's jobs, notices and pending writes. Returns the time until the next pass, if one is needed.
    async fn pass(&self, mail: &AccountMail, is_first: bool, worker: &Worker) -> Option<Duration> {
        let jobs = Box::pin(self.pass_jobs(mail, is_first, worker));
        let notices = Box::pin(self.pass_notices(mail, is_first, worker));
        let (jobs, notices, writes) = tokio::join!(jobs, notices, Box::pin(self.pass_pending(mail, is_first, worker)));
        [jobs, notices, writes].into_iter().flatten().min()
    }

    fn store(&self) -> &MailStore {
        self.groupware.store()
    }

    /// In Unix seconds.
    fn now(&self) -> i64 {
        (self.store().clock().now().0 / 1000).cast_signed()
    }

    async fn parse(&self, bytes: Vec<u8>) -> Result<Series, Error> {
        Ok(self.groupware.blocking(move || Series::parse(&bytes)).await?)
    }
}

/// Repeats a read and its conditional write while other writes come between them.
async fn until_unchanged<T, Attempt>(attempt: impl Fn() -> Attempt) -> Result<T, Error>
where
    Attempt: Future<Output = Result<T, Error>>,
{
    let mut left = WRITE_ATTEMPTS;
    loop {
        match Box::pin(attempt()).await {
            Err(Error::Groupware(groupware::Error::PreconditionFailed)) if left > 1 => left -= 1,
            result => return result,
        }
    }
}

/// Each failure is another writer's success.
const WRITE_ATTEMPTS: u32 = 16;
