//! What the indexer has left to do: the mailboxes that changed, and how far each was indexed.
//!
//! Listeners and searches only add work. The indexer alone moves cursors, and clears a mark unless it was set again
//! meanwhile. A mailbox that waits for other replicas has a [`Wait`] instead of the mark. So [`Backlog::pending`] is 0
//! only when every message is in a segment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use core_types::{GroupId, MailboxGuid, Uid};
use mailstore::{MailStore, StoreError};
use parking_lot::{Mutex, MutexGuard};
use state::Effect;
use state::mailbox::Reader;
use tokio::sync::Notify;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use crate::index::Index;
use crate::sharing::Wait;

#[derive(Default)]
pub(crate) struct Backlog {
    state: Mutex<State>,
    /// Wakes the indexer.
    pub(crate) wake: Notify,
    offer: Notify,
}

#[derive(Default)]
struct State {
    /// The groups that have a listener.
    groups: BTreeSet<GroupId>,
    /// Groups whose mailboxes are unknown, each with the number of the event that made it so.
    unlisted: BTreeMap<GroupId, u64>,
    /// Likewise, mailboxes that may have new messages.
    changed: BTreeMap<Mailbox, u64>,
    events: u64,
    /// The changed mailboxes for which documents have arrived.
    offered: BTreeSet<Mailbox>,
    waiting: BTreeMap<Mailbox, Wait>,
    cursors: BTreeMap<Mailbox, Cursor>,
    /// The cursors from before the start, of groups that were not listed yet.
    resumed: BTreeMap<Mailbox, Cursor>,
    /// The sum of [`Cursor::failed`].
    failed: u64,
    /// Messages before the cursors that are not written yet.
    buffered: u64,
    discard: Discard,
}

pub(crate) type Mailbox = (GroupId, MailboxGuid);

/// How far a mailbox was read.
#[derive(Clone, Copy, Default)]
pub(crate) struct Cursor {
    pub(crate) next: Uid,
    /// The messages before `next`, and those of them that could not be indexed.
    pub(crate) count: u32,
    pub(crate) failed: u32,
    /// Whether it was at the end before.
    pub(crate) has_ended: bool,
}

/// A mailbox to look at.
#[derive(Clone, Copy)]
pub(crate) struct Task {
    pub(crate) mailbox: Mailbox,
    pub(crate) cursor: Cursor,
    pub(crate) wait: Option<Wait>,
    event: u64,
}

/// Segments that are to be thrown away.
#[derive(Default)]
pub(crate) struct Discard {
    all: bool,
    segments: BTreeSet<u32>,
}

impl Discard {
    pub(crate) fn contains(&self, segment: u32) -> bool {
        self.all || self.segments.contains(&segment)
    }

    fn is_empty(&self) -> bool {
        !self.all && self.segments.is_empty()
    }
}

impl Backlog {
    pub(crate) fn request_rebuild(&self) {
        self.state().discard.all = true;
        self.wake.notify_one();
    }

    /// Returns whether the request is new.
    pub(crate) fn request_repair(&self, segment: u32) -> bool {
        let is_new = self.state().discard.segments.insert(segment);
        self.wake.notify_one();
        is_new
    }

    /// The requested discards. Every mailbox is then read again.
    pub(crate) fn take_discard(&self) -> Option<Discard> {
        let mut state = self.state();
        if state.discard.is_empty() {
            return None;
        }
        state.start_over();
        Some(std::mem::take(&mut state.discard))
    }

    /// Reads every mailbox again, after buffered messages were lost.
    pub(crate) fn start_over(&self) {
        self.state().start_over();
    }

    /// Takes the cursors from before the start.
    pub(crate) fn resume(&self, cursors: BTreeMap<Mailbox, Cursor>) {
        self.state().resumed = cursors;
    }

    pub(crate) fn cursors(&self) -> BTreeMap<Mailbox, Cursor> {
        let state = self.state();
        let all = state.resumed.iter().chain(&state.cursors);
        all.map(|(mailbox, cursor)| (*mailbox, *cursor)).collect()
    }

    /// Reads a mailbox again from its start.
    pub(crate) fn rewind(&self, mailbox: Mailbox) {
        self.state().rewind(mailbox);
    }

    pub(crate) fn has_failures(&self) -> bool {
        self.state().failed > 0
    }

    pub(crate) fn retry_failures(&self) {
        let mut state = self.state();
        let failed = state.cursors.iter().filter(|(_, cursor)| cursor.failed > 0);
        for mailbox in failed.map(|(mailbox, _)| *mailbox).collect::<Vec<_>>() {
            state.rewind(mailbox);
        }
    }

    /// Registers a group's listener. Returns whether it had none.
    pub(crate) fn add_group(&self, group: GroupId) -> bool {
        let mut state = self.state();
        let is_new = state.groups.insert(group);
        if is_new {
            state.unlist(group);
        }
        is_new
    }

    /// Forgets a group whose listener has ended.
    pub(crate) fn remove_group(&self, group: GroupId) {
        let mut state = self.state();
        state.groups.remove(&group);
        state.unlisted.remove(&group);
        state.forget_mailboxes(group);
    }

    pub(crate) fn has_work(&self, groups: &[GroupId]) -> bool {
        let is_unlisted = |state: &State| groups.iter().any(|group| state.unlisted.contains_key(group));
        self.next_task(groups, None).is_some() || self.is_waiting(groups) || {
            let state = self.state();
            is_unlisted(&state) || !state.discard.is_empty()
        }
    }

    /// Marks all mailboxes of a group as changed, if they are unknown.
    pub(crate) async fn list(&self, store: &MailStore, group: GroupId) -> Result<(), StoreError> {
        let Some(event) = self.state().unlisted.get(&group).copied() else {
            return Ok(());
        };
        self.state().forget_mailboxes(group);
        for mailbox in mailboxes(store, group).await? {
            let mut state = self.state();
            state.mark((group, mailbox));
            if let Some(cursor) = state.resumed.get(&(group, mailbox)).copied() {
                state.set_cursor((group, mailbox), cursor);
            }
        }
        let mut state = self.state();
        state.resumed.retain(|(other, _), _| *other != group);
        if state.unlisted.get(&group) == Some(&event) {
            state.unlisted.remove(&group);
        }
        Ok(())
    }

    /// The changed mailbox of these groups that follows `after`, going round.
    pub(crate) fn next_task(&self, groups: &[GroupId], after: Option<Mailbox>) -> Option<Task> {
        let state = self.state();
        let later = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut changed = state.changed.range(later).chain(&state.changed);
        state.task(*changed.find(|((group, _), _)| groups.contains(group))?.0)
    }

    /// Another replica has sent documents of a mailbox.
    pub(crate) fn note_offer(&self, mailbox: Mailbox) {
        let mut state = self.state();
        state.mark(mailbox);
        state.offered.insert(mailbox);
        self.offer.notify_one();
        self.wake.notify_one();
    }

    /// Returns once [`Self::take_offered`] may have a mailbox.
    pub(crate) async fn until_offer(&self) {
        while self.state().offered.is_empty() {
            self.offer.notified().await;
        }
    }

    /// A mailbox of these groups for which documents have arrived.
    pub(crate) fn take_offered(&self, groups: &[GroupId]) -> Option<Task> {
        let mut state = self.state();
        loop {
            let mailbox = state.offered.pop_first()?;
            if let Some(task) = state.task(mailbox).filter(|_| groups.contains(&mailbox.0)) {
                return Some(task);
            }
        }
    }

    pub(crate) fn is_waiting(&self, groups: &[GroupId]) -> bool {
        self.state().waiting.keys().any(|(group, _)| groups.contains(group))
    }

    /// The first mailboxes of a group that wait for documents.
    pub(crate) fn waiting_in(&self, group: GroupId) -> Vec<MailboxGuid> {
        let state = self.state();
        let waiting = state
            .waiting
            .iter()
            .filter(|((of, _), wait)| *of == group && !wait.is_over());
        waiting
            .map(|((_, mailbox), _)| *mailbox)
            .take(ASKED_MAILBOXES_MAX)
            .collect()
    }

    /// As [`Wait::note_progress`]. A mailbox whose wait is over is marked.
    pub(crate) fn note_progress(&self, mailbox: Mailbox, least: Option<Uid>) -> bool {
        let mut state = self.state();
        let is_over = state
            .waiting
            .get_mut(&mailbox)
            .is_some_and(|wait| wait.note_progress(least));
        if is_over {
            state.mark(mailbox);
        }
        is_over
    }

    /// For each mailbox, the UID below which this node has offered its share.
    pub(crate) fn progress(&self, group: GroupId, mailboxes: &[MailboxGuid]) -> Vec<Uid> {
        let state = self.state();
        let offered_to = |mailbox: &MailboxGuid| {
            let next = state.cursors.get(&(group, *mailbox)).map(|cursor| cursor.next);
            let ahead = state.waiting.get(&(group, *mailbox)).map(|wait| wait.offered_to);
            next.max(ahead).unwrap_or_default()
        };
        mailboxes.iter().map(offered_to).collect()
    }

    /// Stores the task's cursor and wait. `buffered` is the number of messages that wait to be written.
    pub(crate) fn advance(&self, task: Task, is_done: bool, buffered: usize) {
        let mut state = self.state();
        match task.wait {
            Some(wait) => state.waiting.insert(task.mailbox, wait),
            None => state.waiting.remove(&task.mailbox),
        };
        state.buffered = buffered as u64;
        state.set_cursor(task.mailbox, task.cursor);
        if is_done && state.changed.get(&task.mailbox) == Some(&task.event) {
            state.changed.remove(&task.mailbox);
        }
    }

    pub(crate) fn note_written(&self) {
        self.state().buffered = 0;
    }

    /// Counts the messages that are not known to be indexed.
    pub(crate) async fn pending(&self, store: &MailStore) -> u64 {
        let groups = served_groups(store);
        let (mut pending, is_counted, changed) = {
            let state = self.state();
            let is_listed = |group| state.groups.contains(group) && !state.unlisted.contains_key(group);
            let waiting = state
                .waiting
                .keys()
                .filter(|mailbox| !state.changed.contains_key(mailbox));
            let mut changed = state
                .changed
                .keys()
                .chain(waiting)
                .filter(|(group, _)| groups.contains(group));
            let with_cursor = |mailbox: &Mailbox| (*mailbox, state.cursors.get(mailbox).copied().unwrap_or_default());
            let first: Vec<_> = changed.by_ref().take(COUNTED_MAILBOXES_MAX).map(with_cursor).collect();
            let pending = state.buffered + state.failed + changed.count() as u64;
            (pending, groups.iter().all(is_listed) && state.discard.is_empty(), first)
        };
        if !is_counted {
            self.wake.notify_one();
        }
        for ((group, mailbox), cursor) in changed {
            let count = store.groups().query_internally(group, move |view| {
                let reader = Reader::new(view);
                let all = reader.mailbox(mailbox)?.map_or(0, |row| row.message_count);
                let new = reader.messages(mailbox, cursor.next, 1)?.len() as u64;
                Ok(new.max(all.saturating_sub(cursor.count).into()))
            });
            pending += count.await.unwrap_or(1);
        }
        pending.max(u64::from(!is_counted))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn task(&self, mailbox: Mailbox) -> Option<Task> {
        Some(Task {
            mailbox,
            cursor: self.cursors.get(&mailbox).copied().unwrap_or_default(),
            wait: self.waiting.get(&mailbox).copied(),
            event: *self.changed.get(&mailbox)?,
        })
    }

    fn mark(&mut self, mailbox: Mailbox) {
        self.events += 1;
        self.changed.insert(mailbox, self.events);
    }

    fn unlist(&mut self, group: GroupId) {
        self.events += 1;
        self.unlisted.insert(group, self.events);
    }

    fn start_over(&mut self) {
        self.resumed.clear();
        for group in self.groups.clone() {
            self.unlist(group);
        }
    }

    fn rewind(&mut self, mailbox: Mailbox) {
        self.set_cursor(mailbox, Cursor::default());
        self.waiting.remove(&mailbox);
        self.mark(mailbox);
    }

    fn set_cursor(&mut self, mailbox: Mailbox, cursor: Cursor) {
        let old = match cursor.count {
            0 => self.cursors.remove(&mailbox),
            _ => self.cursors.insert(mailbox, cursor),
        };
        self.failed -= old.map_or(0, |old| u64::from(old.failed));
        self.failed += u64::from(cursor.failed);
    }

    fn forget_mailboxes(&mut self, group: GroupId) {
        self.changed.retain(|(other, _), _| *other != group);
        self.waiting.retain(|(other, _), _| *other != group);
        self.cursors.retain(|(other, _), _| *other != group);
        self.failed = self.cursors.values().map(|cursor| u64::from(cursor.failed)).sum();
    }
}

/// Marks the mailboxes that change in a group, until its replica is closed. Returns the group.
pub(crate) async fn listen(index: Arc<Index>, group: GroupId, mut changes: Receiver<Arc<[Effect]>>) -> GroupId {
    loop {
        match changes.recv().await {
            Ok(effects) if !effects.contains(&Effect::Replaced) => {
                for effect in effects.iter() {
                    if let Effect::Mailbox { mailbox, .. } = effect {
                        index.load.note_change();
                        index.backlog.state().mark((group, *mailbox));
                        index.backlog.wake.notify_one();
                    }
                }
            }
            missed => {
                index.backlog.state().unlist(group);
                index.backlog.wake.notify_one();
                if matches!(missed, Err(RecvError::Closed)) {
                    return group;
                }
            }
        }
    }
}

/// The groups whose mail is indexed: those of this site that the node serves from its own replica.
pub(crate) fn served_groups(store: &MailStore) -> Vec<GroupId> {
    let mut groups = store.groups().groups_at_home();
    groups.retain(|group| store.groups().can_serve(*group));
    groups
}

/// The mailboxes of a group that have messages.
pub(crate) async fn mailboxes(store: &MailStore, group: GroupId) -> Result<Vec<MailboxGuid>, StoreError> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let read = store
            .groups()
            .query_internally(group, move |view| Reader::new(view).all_mailboxes(after, PAGE_ROWS));
        let rows = read.await?;
        found.extend(rows.iter().filter(|row| row.message_count > 0).map(|row| row.guid));
        if rows.len() < PAGE_ROWS {
            return Ok(found);
        }
        after = rows.last().map(|row| row.guid);
        tokio::task::yield_now().await;
    }
}

/// Rows of one read of a replica.
pub(crate) const PAGE_ROWS: usize = 256;
/// Changed mailboxes whose messages are counted for a status. Each further one counts as one message.
const COUNTED_MAILBOXES_MAX: usize = 4096;
/// Mailboxes in one request for the progress of another replica.
const ASKED_MAILBOXES_MAX: usize = 16 * 1024;
