//! Values derived from the structures of emails, kept as columns of the mailbox cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::{EmailId, MailboxGuid};
use mailstore::columns::Kind;
use mailstore::view::{Entry, Message};
use mailstore::{AccountMail, Column, ReadAhead, StoreError, Value};
use mime::Structure;
use state::rows::MessageRow;
use tokio::task::JoinSet;

use crate::Snapshot;

#[derive(Clone)]
pub(crate) enum Derivation {
    Structure(Arc<OfStructure>),
    /// The thread id, big-endian.
    Thread,
}

type OfStructure = dyn Fn(&Structure) -> Vec<u8> + Send + Sync;

impl Snapshot {
    /// A value for each email. One `name` must always mean one derivation. `None` for an email that does not exist,
    /// and for one whose structure is neither in the index nor in a blob that can be read now.
    pub async fn derive(
        &self,
        ids: &[EmailId],
        name: &str,
        derivation: impl Fn(&Structure) -> Vec<u8> + Send + Sync + 'static,
    ) -> Result<Vec<Option<Value>>, StoreError> {
        self.derive_by(ids, name, Derivation::Structure(Arc::new(derivation)))
            .await
    }

    pub(crate) async fn derive_by(
        &self,
        ids: &[EmailId],
        name: &str,
        derivation: Derivation,
    ) -> Result<Vec<Option<Value>>, StoreError> {
        let mut values = vec![None; ids.len()];
        let mut batches = Vec::new();
        for (mailbox, messages) in self.emails.compute(ids.len(), || self.by_mailbox(ids)) {
            let Some(view) = self.view(mailbox) else { continue };
            let (column, mut missing) = (Arc::new(view.column(name)), Vec::new());
            self.emails.compute(messages.len(), || {
                for batch in messages.chunks(BATCH_MESSAGES) {
                    let cached = column.values(batch.iter().map(|(_, message)| message.entry));
                    for (&(at, message), cached) in batch.iter().zip(cached) {
                        match values.get_mut(at).zip(cached) {
                            Some((value, cached)) => *value = Some(cached),
                            None => missing.push((at, message)),
                        }
                    }
                }
            });
            if matches!(derivation, Derivation::Thread) {
                let stored = self
                    .mail
                    .stored(view, Kind::Threads, &mut missing.iter().map(|(_, it)| it.entry.uid));
                let stored = stored.await;
                self.emails.compute(missing.len(), || {
                    missing.retain(|(at, message)| {
                        let found = values.get_mut(*at).zip(stored.get(message.entry));
                        found.map(|(value, stored)| *value = Some(stored.into())).is_none()
                    });
                });
            }
            batches.extend(
                missing
                    .chunks(BATCH_MESSAGES)
                    .map(|it| (Arc::clone(&column), it.to_vec())),
            );
        }
        // Dropping the set aborts its tasks.
        let (mut tasks, mut batches) = (JoinSet::new(), batches.into_iter());
        loop {
            while tasks.len() < TASKS_MAX
                && let Some((column, batch)) = batches.next()
            {
                let (entries, rows) = batch
                    .iter()
                    .map(|(at, message)| ((*at, *message.entry), message.row()))
                    .unzip();
                tasks.spawn(derive_batch(
                    self.mail.clone(),
                    column,
                    derivation.clone(),
                    entries,
                    rows,
                ));
            }
            let Some(done) = tasks.join_next().await else {
                return Ok(values);
            };
            for (at, derived) in
                done.map_err(|error| StoreError::Internal(format!("cannot derive {name}: {error}")))??
            {
                if let Some(value) = values.get_mut(at) {
                    *value = Some(derived);
                }
            }
        }
    }

    /// One copy of each email with its index in `ids`, by mailbox and UID.
    #[must_use]
    pub fn by_mailbox(&self, ids: &[EmailId]) -> BTreeMap<MailboxGuid, Vec<(usize, Message<'_>)>> {
        let mut mailboxes: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (at, id) in ids.iter().enumerate() {
            if let Some((mailbox, message)) = self.copies(*id).and_then(|email| email.all.first().copied()) {
                mailboxes.entry(mailbox).or_default().push((at, message));
            }
        }
        for messages in mailboxes.values_mut() {
            messages.sort_by_cached_key(|(_, message)| message.entry.uid);
        }
        mailboxes
    }
}

async fn derive_batch(
    mail: AccountMail,
    column: Arc<Column>,
    derivation: Derivation,
    entries: Vec<(usize, Entry)>,
    rows: Vec<MessageRow>,
) -> Result<Vec<(usize, Value)>, StoreError> {
    let mut derived = Vec::with_capacity(rows.len());
    match derivation {
        Derivation::Thread => {
            let threads = mail.thread_ids(&rows).await?.into_iter();
            derived.extend(threads.map(|thread| Some(thread?.0.to_be_bytes().to_vec())));
        }
        Derivation::Structure(derivation) => {
            let mut reader = ReadAhead::new(&mail, &rows);
            for row in 0..rows.len() {
                derived.push(match reader.structure(row).await {
                    // One lost message must not make the whole account unusable.
                    Err(StoreError::BlobMissing(_)) => None,
                    structure => Some(derivation(&structure?)),
                });
            }
        }
    }
    let mut values = Vec::new();
    for ((at, entry), value) in entries.into_iter().zip(derived) {
        let Some(value) = value else { continue };
        column.keep(&entry, &value);
        values.push((at, value.into()));
    }
    // Lets the runtime look for IO before it takes the next batch.
    tokio::task::yield_now().await;
    Ok(values)
}

/// Values that one task derives. One answer of another site holds about as many structures.
const BATCH_MESSAGES: usize = 128;
/// Cost: a processor for each.
const TASKS_MAX: usize = 4;
