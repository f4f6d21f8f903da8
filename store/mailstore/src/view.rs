//! Mailbox views: one list of messages per open mailbox, shared by the sessions of a node.
//!
//! A list is trusted for its content alone. It is handed out if its digest is the one in the mailbox's row, which the
//! session has just read from its own source. So nothing has to tell the cache of a merge, a recovery, a snapshot or a
//! move. The changes since the list's MODSEQ are only a shortcut: if they do not lead to the digest, it is rebuilt.
//! Not here: sequence numbers, which commands need a read barrier, what is evicted (`cache`).

pub(crate) mod list;
mod modseq;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, MailboxGuid, ModSeq, Uid};
use state::Refusal;
use state::mailbox::Changes;
pub use state::resync::continues;
use state::rows::{Change, MailboxRow};

pub use self::list::{Edits, Entry, Message, MessageList, NewFlags};
pub use self::modseq::{NotStored, Vanished};
use crate::cache::OpenMailbox;
use crate::{AccountMail, Rights, StoreError};

/// A mailbox with its messages. It never changes; [`AccountMail::refresh_view`] gives the next one.
pub struct MailboxView {
    /// The mailbox. Every message with a UID below its UIDNEXT is in `messages` or has left.
    pub mailbox: MailboxRow,
    /// Its messages.
    pub messages: Arc<MessageList>,
    open: Arc<OpenMailbox>,
}

/// A list, and the MODSEQ after which to look for its changes.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) list: Arc<MessageList>,
    pub(crate) modseq: ModSeq,
}

impl Version {
    fn matches(&self, row: &MailboxRow) -> bool {
        self.list.digest() == row.digest && self.list.len() == row.message_count as usize
    }

    /// Whether so much mail has come or gone that reading a newer file is faster than reading the changes.
    fn is_far_behind(&self, row: &MailboxRow) -> bool {
        let count = row.message_count as usize;
        count.abs_diff(self.list.len()) >= (count / FILE_MESSAGES_PER_CHANGE).max(PAGE)
    }

    fn edit(&mut self, mailbox: MailboxGuid, edits: Edits) {
        if !edits.is_empty() {
            self.list = Arc::new(self.list.edited(mailbox, edits));
        }
    }
}

impl AccountMail {
    /// The view of a mailbox, at least as new as `row`, which the caller has just read. `None` if it was deleted.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn open_view(&self, row: MailboxRow) -> BoxFuture<'_, Result<Option<MailboxView>, StoreError>> {
        Box::pin(async move {
            match self.load_view(row).await {
                Err(StoreError::Refused(Refusal::NoSuchMailbox)) => Ok(None),
                view => view.map(Some),
            }
        })
    }

    /// The view as the mailbox is now. `None` if it was deleted.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn refresh_view(&self, old: &MailboxView) -> Result<Option<MailboxView>, StoreError> {
        self.refresh_view_expecting(old, &NewFlags::new()).await
    }

    /// The same after the caller's own change of flags, which should have given these messages these flags. If that is
    /// all that happened, no message is read.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn refresh_view_expecting(
        &self,
        old: &MailboxView,
        expected: &NewFlags,
    ) -> Result<Option<MailboxView>, StoreError> {
        let mut row = self.mailbox(old.mailbox.guid).await?;
        let went_back = |row: &MailboxRow| row.highest_modseq < old.mailbox.highest_modseq;
        if row.as_ref().is_some_and(went_back) {
            // Another history, or a replica that lags: only a barrier tells which.
            self.sync().await?;
            row = self.mailbox(old.mailbox.guid).await?;
        }
        let Some(row) = row else { return Ok(None) };
        old.publish_expected(&row, expected);
        self.open_view(row).await
    }

    /// The view with every change that a quorum acknowledged before the call, so that a change which would leave it as
    /// it is needs no commit. `None` where a commit is the better or the only way to know; that also reports any error.
    pub async fn confirmed_view(&self, old: &MailboxView) -> Option<MailboxView> {
        self.check_writable().ok()?;
        let (store, group) = (self.store(), self.group());
        // At another site a barrier and a read take longer than a commit. An island may have to note even an op that
        // changes nothing there, for the merge.
        let has_quorum_here = || self.group() == group && self.is_local() && store.groups().alone(group).is_none();
        has_quorum_here().then_some(())?;
        store
            .sync_account(group, self.account().id, CONFIRM_TIMEOUT)
            .await
            .ok()?;
        has_quorum_here().then_some(())?;
        let view = self.refresh_view(old).await.ok()??;
        has_quorum_here().then_some(view)
    }

    async fn load_view(&self, mut row: MailboxRow) -> Result<MailboxView, StoreError> {
        self.require(row.guid, Rights::READ).await?;
        let open = self.store().inner.cache.open(row.guid);
        let messages = match open.matching(|version| version.matches(&row), row.highest_modseq) {
            Some(list) => list,
            None => {
                // One session does the work for all that wait, unless it is stuck.
                let _turn = tokio::time::timeout(TURN_TIMEOUT, open.turn.lock()).await;
                let version = Box::pin(self.update_view(&mut row, open.latest())).await?;
                open.publish(version.clone());
                version.list
            }
        };
        Ok(MailboxView {
            mailbox: row,
            messages,
            open,
        })
    }

    /// The list that belongs to `row`, which may become a newer one.
    pub(crate) async fn update_view(
        &self,
        row: &mut MailboxRow,
        mut known: Option<Version>,
    ) -> Result<Version, StoreError> {
        if known.as_ref().is_none_or(|known| known.is_far_behind(row))
            && let Some(stored) = self.stored_view(row).await
            && known.as_ref().is_none_or(|known| known.modseq < stored.modseq)
        {
            known = Some(stored);
        }

        if let Some(mut version) = known
            && self.catch_up(row, &mut version).await?
        {
            return Ok(version);
        }
        self.rebuild(row).await
    }

    /// The same from the rows of all messages.
    pub(crate) async fn rebuild(&self, row: &mut MailboxRow) -> Result<Version, StoreError> {
        let mut attempts = 1;
        loop {
            let mut version = self.read_list(row).await?;
            if self.catch_up(row, &mut version).await? {
                return Ok(version);
            }
            if attempts >= REBUILDS_MAX {
                // A remote mailbox that changes in every round trip, or a wrong digest. The list is what was just read.
                tracing::warn!(mailbox = %row.guid, "cannot verify a mailbox view by its digest; it will be read again");
                cover(row, &version.list);
                return Ok(version);
            }
            attempts += 1;
        }
    }

    /// Reads all messages, page by page. What changes meanwhile has a MODSEQ above the row's.
    async fn read_list(&self, row: &MailboxRow) -> Result<Version, StoreError> {
        let mut version = Version {
            list: Arc::default(),
            modseq: row.highest_modseq,
        };
        let mut from = Some(Uid(0));
        while let Some(first) = from {
            let page = self.messages(row.guid, first, PAGE).await?;
            let last = page.last().filter(|_| page.len() >= PAGE);
            from = last.and_then(|last| last.uid.0.checked_add(1)).map(Uid);
            version.edit(row.guid, page.into_iter().map(|row| (row.uid, Some(row))).collect());
            if from.is_some() {
                tokio::task::yield_now().await;
            }
        }
        Ok(version)
    }

    /// Applies changes until the list matches the row; whether it does.
    async fn catch_up(&self, row: &mut MailboxRow, version: &mut Version) -> Result<bool, StoreError> {
        for round in 0..ROUNDS_MAX {
            if round > 0 {
                let now = self.mailbox(row.guid).await?.ok_or(Refusal::NoSuchMailbox)?;
                if now == *row {
                    break;
                }
                *row = now;
            }
            if !version.matches(row) && version.modseq <= row.highest_modseq {
                self.apply_changes(row, version).await?;
            }
            if version.matches(row) {
                version.modseq = row.highest_modseq;
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn apply_changes(&self, row: &mut MailboxRow, version: &mut Version) -> Result<(), StoreError> {
        // Changes that are newer than the row are held back: without them the list may match it.
        let (mut newer, mut newest) = (Edits::new(), ModSeq(0));
        let (mut since, mut read_to) = (version.modseq, ModSeq(0));
        loop {
            let page = self.read_changes(row, since).await?;
            let mut edits = Edits::new();
            for change in page.changes {
                let (uid, modseq, message) = match change {
                    Change::Message(message) => (message.uid, message.modseq, Some(message)),
                    Change::Vanished { uid, modseq, .. } => (uid, modseq, None),
                };
                if modseq <= row.highest_modseq {
                    edits.insert(uid, message);
                } else {
                    newer.insert(uid, message);
                    newest = modseq;
                }
            }
            version.edit(row.guid, edits);
            // A MODSEQ from before a recovery is answered from the start, so a page can repeat.
            let Some(next) = page.next.filter(|next| *next > read_to) else {
                break;
            };
            (since, read_to) = (next, next);
            tokio::task::yield_now().await;
        }
        if !version.matches(row) {
            version.edit(row.guid, newer);
        }
        version.modseq = row.highest_modseq.max(newest);
        Ok(())
    }

    /// A page of changes. A local replica also gives the row of the same moment.
    async fn read_changes(&self, row: &mut MailboxRow, since: ModSeq) -> Result<Changes, StoreError> {
        let guid = row.guid;
        if self.is_local() {
            let both = self.read(|reader| Ok(reader.mailbox(guid)?.zip(reader.changes_since(guid, since, PAGE)?)));
            // After an error the account may live elsewhere, which `changes` finds out.
            if let Ok(Some((now, changes))) = both.await {
                // Another user's special use stays hidden.
                let special_use = row.special_use;
                *row = MailboxRow { special_use, ..now };
                return Ok(changes);
            }
        }
        Ok(self.changes(guid, since, PAGE).await?.ok_or(Refusal::NoSuchMailbox)?)
    }
}

impl MailboxView {
    /// Values derived from the bytes of this mailbox's messages. One `name` must always mean one derivation.
    #[must_use]
    pub fn column(&self, name: &str) -> crate::Column {
        self.open.column(name)
    }

    /// A value that all views of the mailbox share, until the last of them is dropped. Only the first type is kept.
    #[must_use]
    pub fn attachment<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let new = || -> Arc<dyn Any + Send + Sync> { Arc::new(T::default()) };
        let kept = Arc::clone(self.open.attachment.get_or_init(new));
        kept.downcast::<T>().unwrap_or_default()
    }

    /// Shares this view's list with the `expected` flags, if that is the list of `row`.
    fn publish_expected(&self, row: &MailboxRow, expected: &NewFlags) {
        let modseq = row.highest_modseq;
        let is_next_op = self.mailbox.highest_modseq.0.checked_add(1) == Some(modseq.0);
        if expected.is_empty() || !is_next_op || self.open.matching(|known| known.matches(row), modseq).is_some() {
            return;
        }
        let list = Arc::new(self.messages.with_flags(row.guid, expected, modseq));
        let version = Version { list, modseq };
        if version.matches(row) {
            self.open.publish(version);
        }
    }
}

/// Makes a row's UIDNEXT and keywords cover a list that may be newer.
fn cover(row: &mut MailboxRow, list: &MessageList) {
    let mut keywords: BTreeSet<_> = row.keywords.drain(..).collect();
    for message in list.iter() {
        keywords.extend(message.flags.keywords.iter().cloned());
        row.uid_next = row.uid_next.max(Uid(message.entry.uid.0.saturating_add(1)));
    }
    row.keywords.extend(keywords);
}

/// Rows that are read at once. Cost: some 300 octets each, and nothing is applied to the group meanwhile.
pub(crate) const PAGE: usize = 2000;
/// Reading a change takes about as long as reading so many messages from the view's file.
const FILE_MESSAGES_PER_CHANGE: usize = 8;
/// How often a list is compared with a row that has moved on, and how often it is rebuilt.
const ROUNDS_MAX: u32 = 4;
const REBUILDS_MAX: u32 = 2;
/// How long a read barrier may take before the change is proposed instead, which waits longer.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a session waits for another one that updates the same list.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
