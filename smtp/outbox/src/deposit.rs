//! Stores an accepted message in its sender's outbox, with one op.

use core_types::{BlobId, QueueId, UnixMillis};
use mailstore::{AccountMail, HeaderEdit, Ingested, StoreError};
use serde::{Deserialize, Serialize};
use state::Refusal;
use state::records::{Expected, RecordChange, Value, Version};
use state::rows::QueueEntry;

use crate::decision::is_in_survivor_mode;
use crate::records::{self, MESSAGE, PROGRESS, Progress, Stage, put, to_json};
use crate::{Filing, History, Outbox, Rejection, Submission, Transaction, UndoStatus};

/// Delayed messages of one account.
const PENDING_MAX: usize = 250;
/// A longer delay is for scheduled mail, and not for undo. Such a message must fit into the quota.
const UNDO_MILLIS_MAX: u64 = 5 * 60 * 1000;

/// Queue entries that get the same bytes. The last part of a message has none, and its fields are the envelope as it
/// was submitted; see [`mailstore::archive::envelope_fields`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Part {
    /// The filter's tags.
    pub header_edits: Vec<HeaderEdit>,
    /// See [`mailstore::MailStore::prepare_entries`].
    pub entries: Vec<QueueEntry>,
}

/// The place in the outbox for a message that is being checked.
pub struct Deposit {
    outbox: Outbox,
    mail: AccountMail,
    id: String,
    submission: Option<Submission>,
    filing: Option<Filing>,
    if_in_state: Option<Version>,
    send_at: UnixMillis,
    delay_millis: u64,
    result: Option<Result<UndoStatus, StoreError>>,
}

impl Outbox {
    /// Checks a message and stores it durably. With a `submission`, it is sent at that time and enters the history.
    ///
    /// An account sends one message for each `id`, which consists of letters and digits.
    ///
    /// # Errors
    /// [`Rejection`], with [`Refusal::RecordConflict`] if the id is taken or the history is not in `if_in_state`.
    pub async fn submit(
        &self,
        id: &str,
        transaction: Transaction<'_>,
        submission: Option<(Submission, Option<Filing>)>,
        if_in_state: Option<Version>,
    ) -> Result<UndoStatus, Rejection> {
        let now = self.store.clock().now();
        let (submission, filing) = submission.unzip();
        let send_at = submission.as_ref().map_or(now, |submission| submission.send_at);
        let mut deposit = Deposit {
            outbox: self.clone(),
            mail: self.store.account(&transaction.login.account),
            id: id.to_owned(),
            submission,
            filing: filing.flatten(),
            if_in_state,
            send_at,
            delay_millis: send_at.0.saturating_sub(now.0),
            result: None,
        };
        deposit.check_count().await?;
        let checked = self.submitter.submit(transaction, &mut deposit).await;
        let Some(result) = deposit.result else {
            checked?;
            return Err(StoreError::Internal("the submission ended without a result".to_owned()).into());
        };
        self.wakeups.add(transaction.login.account.id);
        Ok(result?)
    }
}

impl Deposit {
    /// Whether the recipients' rules may well change before the message is sent.
    #[must_use]
    pub fn is_scheduled(&self) -> bool {
        self.delay_millis > UNDO_MILLIS_MAX
    }

    /// Stores the message durably, and returns the id that it will have in the queue.
    pub async fn commit(&mut self, message: &Ingested, mut parts: Vec<Part>) -> Result<QueueId, StoreError> {
        let first = number_entries(&self.mail, &self.id, &mut parts);
        let result = self.write(message, &parts).await;
        self.result = Some(result.clone());
        result.map(|_| first)
    }

    async fn check_count(&self) -> Result<(), StoreError> {
        if self.delay_millis > 0 && self.mail.records(MESSAGE, "", None, PENDING_MAX - 1).await?.more {
            return Err(Refusal::Limit(format!("{PENDING_MAX} messages that wait to be sent")).into());
        }
        Ok(())
    }

    /// The op needs no quorum. If one is lost meanwhile, the survivor then has it too, and a retry finds it.
    async fn write(&self, message: &Ingested, parts: &[Part]) -> Result<UndoStatus, StoreError> {
        let (account, is_sole) = (self.mail.account(), is_in_survivor_mode(&self.mail).await);
        let is_pending = self.delay_millis > 0 && (!is_sole || self.outbox.claim_sole(account, &self.id));
        let (changes, undo) = self.changes(message, parts, is_pending, is_sole).await?;
        let result = self.mail.change_records_with_blob(changes, message).await;
        if is_pending && matches!(result, Err(StoreError::Refused(_))) {
            self.outbox.forget_sole(account, &self.id);
        }
        result.map(|_| undo)
    }

    async fn changes(
        &self,
        message: &Ingested,
        parts: &[Part],
        is_pending: bool,
        is_sole: bool,
    ) -> Result<(Vec<RecordChange>, UndoStatus), StoreError> {
        let (id, group, send_at) = (&self.id, self.mail.account().group, self.send_at);
        let (stage, undo) = match is_pending {
            true => (Stage::Pending, UndoStatus::Pending),
            false => (Stage::Final { group, is_sole }, UndoStatus::Final),
        };
        let (blob, size) = (message.blob(), message.size());
        let mut changes = records::put_parts(&self.mail, id, parts).await?;
        changes.push(RecordChange {
            enforce_quota: self.is_scheduled(),
            ..put(MESSAGE, id, Expected::Any, Value::Blob { blob, size })
        });
        changes.push(put(
            PROGRESS,
            id,
            Expected::Absent,
            to_json(&Progress { send_at, stage })?,
        ));
        if let Some(submission) = &self.submission {
            let history = History(self.mail.clone());
            changes.extend(history.insert(id, submission, undo, self.if_in_state).await?);
        }
        if let Some(filing) = &self.filing {
            changes.extend(filing.changes(id, message)?);
        }
        Ok((changes, undo))
    }
}

/// Gives the entries of a submission the ids by which a queue accepts each once. Returns the first.
pub(crate) fn number_entries(mail: &AccountMail, id: &str, parts: &mut [Part]) -> QueueId {
    let BlobId(hash) = BlobId::of(format!("outbox {} {id}", mail.account().id).as_bytes());
    let seed = hash.first_chunk().copied().unwrap_or_default();
    // Far fewer entries fit into the op than there are numbers.
    for (number, entry) in (0..=u16::MAX).zip(parts.iter_mut().flat_map(|part| &mut part.entries)) {
        entry.id = QueueId::of_message(seed, number);
        if entry.plan().is_none() {
            // Delivery computes it from the blob.
            entry.structure.clear();
        }
    }
    QueueId::of_message(seed, 0)
}
