//! Tracks which mailboxes an island has shown to clients.
//!
//! A client that reads a mailbox on the island does not see the trunk's new mail in it, so the merge has to give that
//! mail new UIDs (U2). A read is therefore recorded in the journal before it is answered.

use std::collections::BTreeSet;
use std::time::Duration;

use core_types::{GroupId, KvError, KvRead, MailboxGuid, Uid};
use parking_lot::Mutex;
use state::island;
use state::mailbox::Reader;
use tokio::time::Instant;

use super::GroupRouter;
use super::quorum_loss::POLL_INTERVAL;
use consensus::{Consensus, ReadFn, Unavailable};

/// How long the record of a read lasts if the journal has replicas. After that the next read is recorded again: a
/// replica may have been merged meanwhile, and only a longer journal is merged a second time. Reason: no node merges a
/// replica or succeeds the survivor that soon.
const RECORD_RENEWAL: Duration = Duration::from_secs(2);

/// Which mailboxes the island's journal records as exposed to clients.
#[derive(Default)]
pub(super) struct Exposure {
    mailboxes: BTreeSet<MailboxGuid>,
    /// When a read was last recorded.
    recorded_at: Option<Instant>,
}

/// What a read must record before its result goes to a client.
#[derive(Default)]
pub(super) struct ExposureCheck {
    /// The mailboxes to record: those read for the first time, and those whose record is due for renewal.
    pub(super) to_record: Vec<MailboxGuid>,
    /// The mailboxes that were read for the first time.
    pub(super) unrecorded: Unrecorded,
    /// Whether the island has changed one of the `unrecorded` mailboxes.
    pub(super) is_changed: bool,
}

/// Mailboxes that were read without a record, each with its UIDNEXT on the island.
pub(super) type Unrecorded = Vec<(MailboxGuid, Option<Uid>)>;

impl Exposure {
    /// Calls `read` with the island's state, and returns which of the mailboxes that it touched must be recorded.
    pub(super) fn track(&self, now: &dyn KvRead, has_replicas: bool, read: &mut ReadFn<'_>) -> ExposureCheck {
        let view = RecordingView::new(now);
        read(&view);
        let is_due = has_replicas
            && self
                .recorded_at
                .is_none_or(|recorded_at| recorded_at.elapsed() >= RECORD_RENEWAL);
        let mut check = ExposureCheck::default();
        for mailbox in view.into_mailboxes() {
            let is_new = !self.mailboxes.contains(&mailbox);
            if is_new {
                check.unrecorded.push((mailbox, uid_next(now, mailbox)));
                // After a read error, assume the worst.
                check.is_changed |= island::is_changed(now, mailbox).unwrap_or(true);
            }
            if is_new || is_due {
                check.to_record.push(mailbox);
            }
        }
        check
    }

    /// Marks these mailboxes as recorded in the journal.
    pub(super) fn mark_recorded(&mut self, mailboxes: &[MailboxGuid]) {
        self.mailboxes.extend(mailboxes);
        self.recorded_at = Some(Instant::now());
    }

    /// Resets the tracker, and returns the mailboxes that were recorded.
    pub(super) fn take(&mut self) -> Vec<MailboxGuid> {
        std::mem::take(self).mailboxes.into_iter().collect()
    }
}

impl GroupRouter {
    /// Checks that a read which could not be recorded may still be answered.
    ///
    /// An island that is being merged records no reads. A mailbox that it has not changed is safe to show, unless the
    /// trunk has new mail in it: the client would see that mail vanish, and return under the same UIDs.
    pub(super) async fn check_unrecorded_read(
        &self,
        group: GroupId,
        unrecorded: Unrecorded,
    ) -> Result<(), Unavailable> {
        if unrecorded.is_empty() {
            return Ok(());
        }
        self.inner.groups.read_barrier(group, POLL_INTERVAL).await?;
        let mut hides = true;
        let read = &mut |trunk: &dyn KvRead| {
            hides = unrecorded
                .iter()
                .any(|(mailbox, island_uid_next)| uid_next(trunk, *mailbox) > *island_uid_next);
        };
        self.inner.groups.read(group, read).await?;
        if hides {
            let reason = "survivor-mode changes are being merged";
            return Err(Unavailable(group, reason.to_owned()));
        }
        Ok(())
    }
}

fn uid_next(view: &dyn KvRead, mailbox: MailboxGuid) -> Option<Uid> {
    Some(Reader::new(view).mailbox(mailbox).ok()??.uid_next)
}

/// A view that records which mailboxes it exposes.
struct RecordingView<'a> {
    view: &'a dyn KvRead,
    mailboxes: Mutex<BTreeSet<MailboxGuid>>,
}

impl<'a> RecordingView<'a> {
    fn new(view: &'a dyn KvRead) -> Self {
        Self {
            view,
            mailboxes: Mutex::default(),
        }
    }

    fn into_mailboxes(self) -> BTreeSet<MailboxGuid> {
        self.mailboxes.into_inner()
    }

    fn note(&self, key: &[u8]) {
        if let Some(mailbox) = island::mailbox_of(key) {
            let mut mailboxes = self.mailboxes.lock();
            mailboxes.insert(mailbox);
        }
    }
}

impl KvRead for RecordingView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.note(key);
        self.view.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.note(from);
        self.view.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.note(from);
        self.view.scan_back(from, to, visit)
    }
}
