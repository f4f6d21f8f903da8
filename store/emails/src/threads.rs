//! The threads of an [`Index`]. They need every email's thread id, so they are derived only on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use core_types::{BoxFuture, EmailId, Flags, MailboxGuid};
use mailstore::StoreError;
use mailstore::columns::Kind;
use state::rows::SpecialUse;

use crate::build::{Visible, number, position, visible};
use crate::derive::Derivation;
use crate::index::{Arrival, Index, Listed, Listings, diff, message_count};
use crate::sorted_set::SortedSet;
use crate::{Counts, Snapshot, ThreadId};

/// The threads of a [`Snapshot`].
#[derive(Clone, Default)]
pub struct Threads {
    index: Arc<Index>,
    trash: BTreeSet<MailboxGuid>,
    by_email: SortedSet<(EmailId, ThreadId)>,
    members: SortedSet<(ThreadId, Arrival)>,
    /// The newest email of each thread in each mailbox.
    listings: Listings,
    /// Emails that are threads of their own until they can be read.
    unreadable: Vec<EmailId>,
}

/// How many emails of a thread must have a keyword.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantifier {
    /// Every one.
    All,
    /// At least one.
    Any,
}

impl Snapshot {
    /// All threads. The first call for an account reads the structures of the emails that no column file has.
    pub async fn threads(&self) -> Result<Arc<Threads>, StoreError> {
        let mut latest = self.latest.threads.lock().await;
        let Some(old) = latest.clone() else {
            let new = Box::pin(self.first_threads()).await?;
            return Ok(Arc::clone(latest.insert(Arc::new(new))));
        };
        if Arc::ptr_eq(&old.index, &self.index) {
            return Ok(old);
        }
        let count = message_count(&self.index.views) + message_count(&old.index.views);
        let changed = self.emails.compute(count, || old.changed_emails(&self.index));
        let ids = self.thread_ids(&changed).await?;
        let new = Arc::new(self.emails.compute(count, || old.updated(&self.index, &changed, ids)));
        *latest = Some(Arc::clone(&new));
        Ok(new)
    }

    /// The thread of each email.
    pub fn threads_by_email<'a>(&'a self, ids: &'a [EmailId]) -> BoxFuture<'a, Result<Vec<ThreadId>, StoreError>> {
        Box::pin(async move {
            let both = ids.iter().zip(self.thread_ids(ids).await?);
            Ok(both
                .map(|(id, thread)| thread.unwrap_or_else(|| lone_thread(*id)))
                .collect())
        })
    }

    /// The number of threads in each mailbox.
    pub fn thread_counts(&self) -> BoxFuture<'_, Result<BTreeMap<MailboxGuid, Counts>, StoreError>> {
        Box::pin(async move {
            let threads = self.threads().await?;
            Ok(self
                .index
                .views
                .keys()
                .map(|mailbox| (*mailbox, threads.counts(*mailbox)))
                .collect())
        })
    }

    /// The first email of each of the first `limit` threads. On a cold node it reads no further than that, and derives
    /// the other threads in the background.
    pub fn collapse<'a>(&'a self, ids: &'a [EmailId], limit: usize) -> BoxFuture<'a, Result<Vec<EmailId>, StoreError>> {
        Box::pin(async move {
            let (mut seen, mut firsts) = (BTreeSet::new(), Vec::new());
            if self.has_threads() {
                let threads = self.threads().await?;
                return Ok(self.emails.compute(ids.len(), || {
                    ids.iter()
                        .copied()
                        .filter(|id| threads.thread_of(*id).is_some_and(|thread| seen.insert(thread)))
                        .take(limit)
                        .collect()
                }));
            }
            for batch in ids.chunks(limit.max(COLLAPSE_BATCH_MIN)) {
                for (id, thread) in batch.iter().zip(self.thread_ids(batch).await?) {
                    firsts.extend(seen.insert(thread.unwrap_or_else(|| lone_thread(*id))).then_some(*id));
                }
                if firsts.len() >= limit {
                    break;
                }
            }
            firsts.truncate(limit);
            if self.latest.threads.try_lock().is_ok() {
                let snapshot = self.clone();
                // The request that needs the threads reports any error.
                tokio::spawn(async move { drop(snapshot.threads().await) });
            }
            Ok(firsts)
        })
    }

    /// Whether [`Self::threads`] has only the latest changes to work through.
    #[must_use]
    pub fn has_threads(&self) -> bool {
        self.latest.threads.try_lock().is_ok_and(|threads| threads.is_some())
    }

    async fn first_threads(&self) -> Result<Threads, StoreError> {
        let (views, mut stored) = (&self.index.views, Vec::new());
        for view in views.values() {
            let read = self
                .mail
                .stored(view, Kind::Threads, &mut view.messages.iter().map(|it| it.entry.uid));
            stored.push(read.await);
        }
        let (mut known, others) = self.emails.compute(message_count(views), || {
            let mut all = visible(views, &|at, entry| stored.get(at)?.get(entry).map(ThreadId::from_bytes));
            let mut others = Vec::new();
            for copies in all.chunk_by_mut(|one, other| one.id == other.id) {
                if !matches!(copies, [Visible { thread: Some(_), .. }]) {
                    others.extend(copies.first().map(|copy| copy.id));
                    copies.iter_mut().for_each(|copy| copy.thread = None);
                }
            }
            all.retain(|copy| copy.thread.is_some());
            (all, others)
        });
        let threads = self.thread_ids(&others).await?;
        Ok(self.emails.compute(message_count(views), || {
            let (mailboxes, mut unreadable) = (Vec::from_iter(views.keys().copied()), Vec::new());
            for (id, thread) in others.into_iter().zip(threads) {
                unreadable.extend(thread.is_none().then_some(id));
                let Some(email) = self.index.email(id) else { continue };
                known.extend(email.all.iter().map(|(mailbox, copy)| Visible {
                    date: email.arrival().0,
                    id,
                    thread: thread.or_else(|| Some(lone_thread(id))),
                    mailbox: position(&mailboxes, *mailbox),
                    uid: copy.entry.uid,
                    is_unread: email.is_unread(),
                }));
            }
            Threads::of(&self.index, known, unreadable)
        }))
    }

    async fn thread_ids(&self, ids: &[EmailId]) -> Result<Vec<Option<ThreadId>>, StoreError> {
        let values = self.derive_by(ids, "thread id", Derivation::Thread).await?;
        Ok(values
            .iter()
            .map(|value| value.as_deref().map(ThreadId::from_bytes))
            .collect())
    }
}

impl Threads {
    /// The thread of an email.
    #[must_use]
    pub fn thread_of(&self, id: EmailId) -> Option<ThreadId> {
        self.by_email.with_key(id, |item| item.0).next().map(|item| item.1)
    }

    /// The emails of a thread, the oldest first.
    pub fn emails(&self, thread: ThreadId) -> impl Iterator<Item = EmailId> {
        self.members.with_key(thread, |item| item.0).map(|(_, (_, id))| *id)
    }

    /// All threads.
    pub fn ids(&self) -> impl Iterator<Item = ThreadId> {
        let mut last = None;
        self.members
            .iter()
            .map(|item| item.0)
            .filter(move |id| last.replace(*id) != Some(*id))
    }

    /// The newest email of each thread in a mailbox, the last received first.
    pub fn newest(&self, mailbox: MailboxGuid) -> impl Iterator<Item = EmailId> {
        self.listings.newest(mailbox)
    }

    /// The number of threads in a mailbox.
    #[must_use]
    pub fn counts(&self, mailbox: MailboxGuid) -> Counts {
        self.listings.counts(mailbox)
    }

    /// For each email, whether its thread has a keyword.
    #[must_use]
    pub fn have_keyword(&self, ids: &[EmailId], quantifier: Quantifier, keyword: &Flags) -> Vec<bool> {
        let has = |id| self.index.email(id).is_some_and(|email| email.has(keyword));
        let mut known = BTreeMap::new();
        let mut test = |thread| {
            *known.entry(thread).or_insert_with(|| match quantifier {
                Quantifier::All => self.emails(thread).all(has),
                Quantifier::Any => self.emails(thread).any(has),
            })
        };
        ids.iter()
            .map(|id| self.thread_of(*id).is_some_and(&mut test))
            .collect()
    }

    /// `all` has the copies of every email, each with the thread, date and unread mark of that email.
    fn of(index: &Arc<Index>, mut all: Vec<Visible>, unreadable: Vec<EmailId>) -> Self {
        let (mailboxes, trash) = (Vec::from_iter(index.views.keys().copied()), trash_of(index));
        let is_trash = |copy: &Visible| mailboxes.get(copy.mailbox).is_some_and(|it| trash.contains(it));
        let is_same_email = |one: &Visible, other: &Visible| one.id == other.id;
        // It consists of two sorted runs, which this sort merges.
        all.sort_by_key(|copy| number(copy.id));
        let emails = all.chunk_by(is_same_email).filter_map(<[_]>::first);
        let by_email = SortedSet::of_sorted(emails.filter_map(|it| Some((it.id, it.thread?))));
        all.sort_unstable_by_key(|copy| (copy.thread, copy.date, number(copy.id)));
        let emails = all.chunk_by(is_same_email).filter_map(<[_]>::first);
        let members = SortedSet::of_sorted(emails.filter_map(|it| Some((it.thread?, it.arrival()))));
        let (mut listed, mut last_listed) = (Listed::new(mailboxes.len()), vec![None; mailboxes.len()]);
        for copies in all.chunk_by(|one, other| one.thread == other.thread) {
            // RFC 8621 2: the emails in the trash count as a separate thread.
            let has_unread = |in_trash| copies.iter().any(|copy| copy.is_unread && is_trash(copy) == in_trash);
            let (is_unread_in_trash, is_unread_elsewhere) = (has_unread(true), has_unread(false));
            for copy in copies.iter().rev() {
                if let Some(last) = last_listed.get_mut(copy.mailbox).filter(|last| **last != copy.thread) {
                    *last = copy.thread;
                    let is_unread = if is_trash(copy) {
                        is_unread_in_trash
                    } else {
                        is_unread_elsewhere
                    };
                    listed.add(copy.mailbox, copy.arrival(), is_unread);
                }
            }
        }
        Self {
            index: Arc::clone(index),
            listings: listed.sorted(&mailboxes),
            trash,
            by_email,
            members,
            unreadable,
        }
    }

    fn changed_emails(&self, index: &Index) -> Vec<EmailId> {
        let mut ids = self.unreadable.clone();
        diff(&self.index.views, &index.views, |_, message, _| {
            ids.push(message.entry.email_id)
        });
        for mailbox in self.trash.symmetric_difference(&trash_of(index)) {
            ids.extend(index.listings.newest(*mailbox));
        }
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    fn updated(&self, index: &Arc<Index>, changed: &[EmailId], threads: Vec<Option<ThreadId>>) -> Self {
        let mut new = Self {
            index: Arc::clone(index),
            trash: trash_of(index),
            unreadable: Vec::new(),
            ..self.clone()
        };
        let mut edits = Vec::new();
        for (&id, thread) in changed.iter().zip(threads) {
            if let Some((thread, email)) = self.thread_of(id).zip(self.index.email(id)) {
                new.by_email.set((id, thread), false);
                edits.push((thread, email.arrival(), false));
            }
            if let Some(email) = index.email(id) {
                new.unreadable.extend(thread.is_none().then_some(id));
                let thread = thread.unwrap_or_else(|| lone_thread(id));
                new.by_email.set((id, thread), true);
                edits.push((thread, email.arrival(), true));
            }
        }
        edits.sort_unstable();
        for &(thread, arrival, is_present) in &edits {
            new.members.set((thread, arrival), is_present);
        }
        edits.dedup_by_key(|edit| edit.0);
        // All removals come first, because an email can pass from one thread to another.
        for is_new in [false, true] {
            for &(thread, ..) in &edits {
                let listed = if is_new {
                    new.listed(thread)
                } else {
                    self.listed(thread)
                };
                for (mailbox, arrival, is_unread) in listed {
                    new.listings.set(mailbox, arrival, is_unread, is_new);
                }
            }
        }
        new
    }

    /// Each mailbox of a thread, its newest email there, and whether the thread counts as unread there.
    fn listed(&self, thread: ThreadId) -> Vec<(MailboxGuid, Arrival, bool)> {
        let mut newest = BTreeMap::new();
        // RFC 8621 2: the emails in the trash count as a separate thread.
        let (mut is_unread_in_trash, mut is_unread_elsewhere) = (false, false);
        for email in self.emails(thread).filter_map(|id| self.index.email(id)) {
            let is_unread = email.is_unread();
            for (mailbox, _) in &email.all {
                newest.insert(*mailbox, email.arrival());
                match self.trash.contains(mailbox) {
                    true => is_unread_in_trash |= is_unread,
                    false => is_unread_elsewhere |= is_unread,
                }
            }
        }
        let is_unread = |mailbox| {
            if self.trash.contains(&mailbox) {
                is_unread_in_trash
            } else {
                is_unread_elsewhere
            }
        };
        newest
            .into_iter()
            .map(|(mailbox, arrival)| (mailbox, arrival, is_unread(mailbox)))
            .collect()
    }
}

fn trash_of(index: &Index) -> BTreeSet<MailboxGuid> {
    let rows = index.views.values().map(|view| &view.mailbox);
    rows.filter(|row| row.special_use == Some(SpecialUse::Trash))
        .map(|row| row.guid)
        .collect()
}

fn lone_thread(id: EmailId) -> ThreadId {
    ThreadId::from_bytes(blake3::hash(&id.0).as_bytes())
}

/// Emails whose threads are read at a time for a first page.
const COLLAPSE_BATCH_MIN: usize = 128;
