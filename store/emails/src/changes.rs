//! Created, updated and destroyed emails and threads, in pages (RFC 8620 5.2).
//!
//! An intermediate state is `OLD.NEW.ID`: the client has the objects up to that id as of the new state, and the others
//! as of the old one. The pages lead to exactly that new state, whatever changes meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{BoxFuture, EmailId};

use crate::delta::{FORGOTTEN, UNKNOWN_STATE};
use crate::{Changed, ChangesError, Snapshot, ThreadId, Threads, email_id};

/// One page of changes.
#[derive(Debug, Default)]
pub struct Changes {
    /// The state that they lead to.
    pub new_state: String,
    /// Whether that is not the snapshot's state yet.
    pub has_more: bool,
    /// The ids of new objects.
    pub created: Vec<String>,
    /// The ids of objects that may have changed.
    pub updated: Vec<String>,
    /// The ids of objects that are gone.
    pub destroyed: Vec<String>,
}

/// For each changed object, whether it existed before and whether it exists after.
type Existence = BTreeMap<String, (bool, bool)>;

#[derive(Clone, Copy)]
enum Kind {
    Email,
    Thread,
}

impl Snapshot {
    /// At most `limit` emails that changed since a state.
    pub fn email_changes<'a>(&'a self, since: &'a str, limit: usize) -> BoxFuture<'a, Result<Changes, ChangesError>> {
        Box::pin(async move { self.page(Kind::Email, since, limit).await })
    }

    /// At most `limit` threads that gained or lost an email since a state.
    pub fn thread_changes<'a>(&'a self, since: &'a str, limit: usize) -> BoxFuture<'a, Result<Changes, ChangesError>> {
        Box::pin(async move { self.page(Kind::Thread, since, limit).await })
    }

    /// The threads of changed emails, also of destroyed ones.
    pub async fn threads_of(
        &self,
        threads: &Threads,
        changed: Vec<&Changed>,
    ) -> Result<BTreeSet<ThreadId>, ChangesError> {
        let (mut ids, mut destroyed) = (BTreeSet::new(), Vec::new());
        self.emails.compute(changed.len(), || {
            for Changed { row, .. } in changed {
                match threads.thread_of(row.email_id) {
                    Some(thread) => drop(ids.insert(thread)),
                    None => destroyed.push(row.clone()),
                }
            }
        });
        for rows in destroyed.chunks(DESTROYED_BATCH) {
            for thread in self.mail.thread_ids(rows).await? {
                ids.insert(thread.ok_or(ChangesError::CannotCalculate(FORGOTTEN))?);
            }
            tokio::task::consume_budget().await;
        }
        Ok(ids)
    }

    async fn page(&self, kind: Kind, since: &str, limit: usize) -> Result<Changes, ChangesError> {
        let current = self.state();
        let (old, new, after) = match *since.splitn(4, '.').collect::<Vec<_>>() {
            [old] => (old, current.as_str(), ""),
            [old, new, after] => (old, new, after),
            _ => return Err(UNKNOWN_STATE),
        };
        let mut objects = self.existence(kind, old).await?;
        if new != current {
            for (id, (existed, exists)) in self.existence(kind, new).await? {
                objects.entry(id).or_insert((exists, exists)).1 = existed;
            }
        }
        let mut rest = objects
            .iter()
            .filter(|(id, (existed, exists))| id.as_str() > after && (*existed || *exists));
        let (mut changes, mut last) = (Changes::default(), after);
        for (id, existence) in rest.by_ref().take(limit) {
            match existence {
                (false, _) => changes.created.push(id.clone()),
                (true, true) => changes.updated.push(id.clone()),
                (true, false) => changes.destroyed.push(id.clone()),
            }
            last = id;
        }
        changes.new_state = if rest.next().is_some() {
            format!("{old}.{new}.{last}")
        } else {
            new.to_owned()
        };
        changes.has_more = changes.new_state != current;
        Ok(changes)
    }

    async fn existence(&self, kind: Kind, since: &str) -> Result<Existence, ChangesError> {
        let changed = self.changed_since(since).await?;
        match kind {
            Kind::Thread => self.thread_existence(changed).await,
            Kind::Email => Ok(self.emails.compute(changed.len(), || {
                changed
                    .iter()
                    .map(|(id, email)| (email_id(*id), (email.existed, email.exists)))
                    .collect()
            })),
        }
    }

    async fn thread_existence(&self, mut changed: BTreeMap<EmailId, Changed>) -> Result<Existence, ChangesError> {
        changed.retain(|_, email| email.existed != email.exists);
        if changed.is_empty() {
            return Ok(Existence::new());
        }
        let threads = self.threads().await?;
        let (destroyed, created) = changed.values().partition(|email| email.existed);
        let (shrunk, grown) = (
            self.threads_of(&threads, destroyed).await?,
            self.threads_of(&threads, created).await?,
        );
        let existence = |thread: &ThreadId| {
            let existed = shrunk.contains(thread) || threads.emails(*thread).any(|id| !changed.contains_key(&id));
            (thread.to_string(), (existed, threads.emails(*thread).next().is_some()))
        };
        Ok(self
            .emails
            .compute(changed.len(), || shrunk.union(&grown).map(existence).collect()))
    }
}

/// Destroyed emails whose threads are read at a time.
const DESTROYED_BATCH: usize = 32;
