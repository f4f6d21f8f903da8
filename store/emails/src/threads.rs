//! The threads of an [`Index`]. They need every email's thread id, so they are derived only on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use core_types::{BoxFuture, EmailId, Flags, MailboxGuid};
use mailstore::StoreError;
use mailstore::columns::Kind;
use state::rows::SpecialUse;

use crate::build::{Role, Table, sorted, visible};
use crate::derive::Derivation;
use crate::index::{Arrival, Index, Listings, diff, message_count};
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

/// A table, and the thread of each of its messages.
struct Threaded {
    table: Arc<Table>,
    threads: Vec<ThreadId>,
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
        let Some(old) = latest.clone().filter(|old| self.index.is_near(&old.index)) else {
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

    /// The newest email of each of the first `limit` threads in a mailbox, the last received first. A cold node reads
    /// no further than that, as in [`Self::collapse`].
    pub fn newest_of_threads(
        &self,
        mailbox: MailboxGuid,
        limit: usize,
    ) -> BoxFuture<'_, Result<Vec<EmailId>, StoreError>> {
        Box::pin(async move {
            let mut count = limit.max(COLLAPSE_BATCH_MIN);
            while limit < usize::MAX && !self.has_threads() {
                let ids: Vec<_> = self.newest(mailbox).take(count).collect();
                let firsts = self.collapse(&ids, limit).await?;
                if firsts.len() == limit || ids.len() < count {
                    return Ok(firsts);
                }
                count = count.saturating_mul(4);
            }
            Ok(self.threads().await?.newest(mailbox).take(limit).collect())
        })
    }

    /// Whether [`Self::threads`] has only the latest changes to work through.
    #[must_use]
    pub fn has_threads(&self) -> bool {
        let Ok(latest) = self.latest.threads.try_lock() else {
            return false;
        };
        latest.as_ref().is_some_and(|old| self.index.is_near(&old.index))
    }

    async fn first_threads(&self) -> Result<Threads, StoreError> {
        let (views, mut stored) = (&self.index.views, Vec::new());
        for view in views.values() {
            let read = self
                .mail
                .stored(view, Kind::Threads, &mut view.messages.iter().map(|it| it.entry.uid));
            stored.push(read.await);
        }
        let (table, mut threads, missing) = self.emails.compute(message_count(views), || {
            let table = self.index.table();
            let (mut threads, mut missing) = (Vec::with_capacity(table.rows.len()), Vec::new());
            for ((mailbox, message), row) in visible(views).zip(&table.rows) {
                let stored = stored.get(mailbox).filter(|_| row.role == Role::Only);
                let thread = stored.and_then(|stored| stored.get(message.entry));
                missing.extend(thread.is_none().then_some((row.id, threads.len())));
                threads.push(thread.map_or(ThreadId(0), ThreadId::from_bytes));
            }
            missing.sort_unstable();
            (table, threads, missing)
        });
        let mut others: Vec<_> = missing.iter().map(|(id, _)| *id).collect();
        others.dedup();
        let found = self.thread_ids(&others).await?;
        Ok(self.emails.compute(message_count(views), || {
            let mut unreadable = Vec::new();
            let copies = missing.chunk_by(|one, other| one.0 == other.0);
            for ((id, found), copies) in others.into_iter().zip(found).zip(copies) {
                unreadable.extend(found.is_none().then_some(id));
                for (_, number) in copies {
                    if let Some(thread) = threads.get_mut(*number) {
                        *thread = found.unwrap_or_else(|| lone_thread(id));
                    }
                }
            }
            Threads::of(&self.index, Threaded { table, threads }, unreadable)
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

    fn of(index: &Arc<Index>, source: Threaded, unreadable: Vec<EmailId>) -> Self {
        let (source, trash) = (Arc::new(source), trash_of(index));
        let table = &source.table;
        // Positions in `by_arrival`, by thread.
        let thread_at = |at: u32| source.thread(source.number_at(at)).0;
        let order = sorted(0..table.by_arrival.len() as u32, thread_at, thread_at);
        let marks = source.newest_marks(&order, &trash);
        let listed = table.by_arrival.iter().zip(marks);
        let listings = Listings::of(table, listed.filter_map(|(number, mark)| Some((*number, mark?))));
        let is_first = |number: &u32| table.row(*number).is_first();
        let by_id = table.by_id.iter().copied().filter(is_first).collect();
        let by_thread = order
            .into_iter()
            .map(|at| source.number_at(at))
            .filter(is_first)
            .collect();
        let (one, other) = (Arc::clone(&source), Arc::clone(&source));
        let with_thread = move |number: u32| (one.table.row(number).id, one.thread(number));
        let member = move |number: u32| (other.thread(number), other.table.row(number).arrival());
        Self {
            index: Arc::clone(index),
            trash,
            by_email: SortedSet::lazy(Arc::new(by_id), with_thread),
            members: SortedSet::lazy(Arc::new(by_thread), member),
            listings,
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

#[allow(clippy::indexing_slicing, reason = "all numbers and positions come from the table")]
impl Threaded {
    fn thread(&self, number: u32) -> ThreadId {
        self.threads[number as usize]
    }

    fn number_at(&self, at: u32) -> u32 {
        self.table.by_arrival[at as usize]
    }

    /// For each of [`Table::by_arrival`] that is the newest of its thread in its mailbox: whether the thread counts as
    /// unread there. `order` has their positions, by thread.
    fn newest_marks(&self, order: &[u32], trash: &BTreeSet<MailboxGuid>) -> Vec<Option<bool>> {
        let is_trash = Vec::from_iter(self.table.mailboxes.iter().map(|mailbox| trash.contains(mailbox)));
        let (mut marks, mut last_marked) = (vec![None; order.len()], vec![usize::MAX; is_trash.len()]);
        let row = |at: &u32| self.table.row(self.number_at(*at));
        let thread = |at: &u32| self.thread(self.number_at(*at));
        for (turn, positions) in order.chunk_by(|one, other| thread(one) == thread(other)).enumerate() {
            // RFC 8621 2: the emails in the trash count as a separate thread.
            let mut has_unread = [false; 2];
            for row in positions.iter().map(row) {
                has_unread[usize::from(is_trash[row.mailbox()])] |= row.is_unread;
            }
            for at in positions.iter().rev() {
                let mailbox = row(at).mailbox();
                if std::mem::replace(&mut last_marked[mailbox], turn) != turn {
                    marks[*at as usize] = Some(has_unread[usize::from(is_trash[mailbox])]);
                }
            }
        }
        marks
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
