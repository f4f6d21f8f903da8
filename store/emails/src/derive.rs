//! Values derived from the structures of emails, kept as columns of the mailbox cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::{EmailId, MailboxGuid};
use mailstore::view::{Entry, Message};
use mailstore::{AccountMail, Column, ReadAhead, StoreError, Value};
use mime::Structure;
use state::rows::MessageRow;
use tokio::task::JoinSet;

use crate::Snapshot;

type Derivation = Arc<dyn Fn(&Structure) -> Vec<u8> + Send + Sync>;

impl Snapshot {
    /// A value for each email. One `name` must always mean one derivation. `None` for an email that does not exist,
    /// and for one whose structure is neither in the index nor in a blob that can be read now.
    pub async fn derive(
        &self,
        ids: &[EmailId],
        name: &str,
        derivation: impl Fn(&Structure) -> Vec<u8> + Send + Sync + 'static,
    ) -> Result<Vec<Option<Value>>, StoreError> {
        let derivation: Derivation = Arc::new(derivation);
        let mut values = vec![None; ids.len()];
        let batches = self.emails.compute(ids.len(), || {
            let mut batches = Vec::new();
            for (mailbox, messages) in self.by_mailbox(ids) {
                let Some(view) = self.view(mailbox) else { continue };
                let column = Arc::new(view.column(name));
                for batch in messages.chunks(BATCH_MESSAGES) {
                    let cached = column.values(batch.iter().map(|(_, message)| message.entry));
                    let mut missing = Vec::new();
                    for (&(at, message), cached) in batch.iter().zip(cached) {
                        match values.get_mut(at).zip(cached) {
                            Some((value, cached)) => *value = Some(cached),
                            None => missing.push((at, message)),
                        }
                    }
                    batches.extend((!missing.is_empty()).then(|| (Arc::clone(&column), missing)));
                }
            }
            batches
        });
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
                    Arc::clone(&derivation),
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
    let (mut reader, mut values) = (ReadAhead::new(&mail, &rows), Vec::new());
    for (row, (at, entry)) in entries.into_iter().enumerate() {
        let value = match reader.structure(row).await {
            // One lost message must not make the whole account unusable.
            Err(StoreError::BlobMissing(_)) => continue,
            structure => derivation(&structure?),
        };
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
