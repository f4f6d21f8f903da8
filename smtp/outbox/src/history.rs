//! An account's recent submissions, as its clients see them. Sending does not depend on them.
//!
//! A submission has a record that never changes and one for its status, so the records' changes tell new submissions
//! from updated ones. Each op writes the record [`STATE`] last, whose version is the state of the whole history.

use std::collections::{BTreeMap, BTreeSet};

use core_types::UnixMillis;
use directory::Account;
use mailstore::{AccountMail, MailStore, StoreError};
use serde::{Deserialize, Serialize};
use state::records::{Expected, RecordChange, RecordKey, Value, Version};

use crate::Envelope;
use crate::records::{delete, from_json, list, put, to_json};

const KIND: &str = "outbox-history";
/// Follows the id in the name of a status record.
const STATUS: &str = "/status";
const STATE: &str = "~state";
/// Submissions that are kept after their message has left the outbox.
const HISTORY_MAX: usize = 200;
/// Submissions that one op prunes.
const PRUNED_MAX: usize = 50;

/// What was submitted (RFC 8621 7).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Submission {
    /// The JMAP id of the identity.
    pub identity_id: String,
    /// That of the message.
    pub email_id: String,
    /// That of its thread.
    pub thread_id: String,
    /// The envelope.
    pub envelope: Envelope,
    /// When the message is released.
    pub send_at: UnixMillis,
}

/// What became of a submission.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Whether it can be canceled.
    pub undo: UndoStatus,
    /// The recipients that still wait or are known to have failed, by folded address. `None` until it is in the queue.
    pub recipients: Option<BTreeMap<String, RecipientStatus>>,
}

/// Whether a submission can be canceled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoStatus {
    /// It can.
    Pending,
    /// The message is or will be sent.
    Final,
    /// The message is never sent.
    Canceled,
}

/// A recipient who does not have the message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecipientStatus {
    /// Whether delivery was given up.
    pub has_failed: bool,
    /// The result of the last attempt, if it is known.
    pub reply: Option<String>,
}

/// The ids of the submissions that changed since a state.
#[derive(Debug, Default)]
pub struct Changes {
    /// The new ones.
    pub created: BTreeSet<String>,
    /// Others whose status changed.
    pub updated: BTreeSet<String>,
    /// The deleted ones.
    pub destroyed: BTreeSet<String>,
    /// The state after these changes.
    pub state: Version,
    /// Whether more follow.
    pub more: bool,
}

/// The history of one account. Reads are as fresh as those of its mail.
pub struct History(pub(crate) AccountMail);

impl History {
    /// The history of this account. A read-only account has one too, since it may send.
    #[must_use]
    pub fn new(store: &MailStore, account: &Account) -> Self {
        Self(store.account(account))
    }

    /// Changes with every submission and status.
    pub async fn state(&self) -> Result<Version, StoreError> {
        let record = self.0.record(&RecordKey::new(KIND, STATE)).await?;
        Ok(record.map(|record| record.version).unwrap_or_default())
    }

    /// All submissions by id.
    pub async fn all(&self) -> Result<BTreeMap<String, (Submission, Status)>, StoreError> {
        self.with_prefix("").await
    }

    /// One submission.
    pub async fn find(&self, id: &str) -> Result<Option<(Submission, Status)>, StoreError> {
        Ok(self.with_prefix(id).await?.remove(id))
    }

    /// At most `limit` changes. `None` if `since` is too old or unknown.
    pub async fn changes(&self, since: Version, limit: usize) -> Result<Option<Changes>, StoreError> {
        let (mut changes, mut cursor) = (Changes::default(), since);
        changes.state = since;
        let mut more = self.state().await? != since;
        while more {
            let Some(page) = self.0.record_changes(KIND, "", cursor, usize::MAX).await? else {
                return Ok(None);
            };
            (cursor, more) = (page.version, page.more);
            for record in page.changes {
                let count = changes.created.len() + changes.updated.len() + changes.destroyed.len();
                let list = match (record.name.strip_suffix(STATUS), record.value.is_some()) {
                    _ if record.name == STATE => None,
                    (None, true) => Some(&mut changes.created),
                    (None, false) => Some(&mut changes.destroyed),
                    (Some(id), true) if !changes.created.contains(id) => Some(&mut changes.updated),
                    (Some(_), _) => None,
                };
                if let Some(list) = list {
                    if count >= limit {
                        return Ok(Some(Changes { more: true, ..changes }));
                    }
                    list.insert(record.name.trim_end_matches(STATUS).to_owned());
                }
                changes.state = record.version;
            }
        }
        Ok(Some(changes))
    }

    /// Deletes a submission. That does not cancel it (RFC 8621 7.5).
    pub async fn destroy(&self, id: &str) -> Result<(), StoreError> {
        let changes = deletion(id).into_iter().chain([new_state(None)]);
        self.0.change_records(changes.collect()).await.map(drop)
    }

    /// The changes that edit a submission's status. There are none if it is destroyed, or stays the same.
    pub(crate) async fn update(
        &self,
        id: &str,
        edit: impl FnOnce(&mut Status),
    ) -> Result<Vec<RecordChange>, StoreError> {
        let Some(record) = self.0.record(&RecordKey::new(KIND, &format!("{id}{STATUS}"))).await? else {
            return Ok(Vec::new());
        };
        let old: Status = from_json(&record)?;
        let mut new = old.clone();
        edit(&mut new);
        if new == old {
            return Ok(Vec::new());
        }
        let change = put(KIND, &record.name, Expected::Version(record.version), to_json(&new)?);
        Ok(vec![change, new_state(None)])
    }

    /// The changes that add a submission and prune the oldest ones.
    pub(crate) async fn insert(
        &self,
        id: &str,
        submission: &Submission,
        undo: UndoStatus,
        if_in_state: Option<Version>,
    ) -> Result<Vec<RecordChange>, StoreError> {
        let mut finished = list(&self.0, KIND, "").await?;
        let is_finished = |status: Status| status.undo != UndoStatus::Pending;
        finished.retain(|record| record.name.ends_with(STATUS) && from_json(record).is_ok_and(is_finished));
        finished.sort_by_key(|record| record.version.counter);
        finished.truncate((finished.len() + 1).saturating_sub(HISTORY_MAX).min(PRUNED_MAX));
        let status = to_json(&Status { undo, recipients: None })?;
        let mut changes = vec![
            put(KIND, id, Expected::Absent, to_json(submission)?),
            put(KIND, &format!("{id}{STATUS}"), Expected::Any, status),
        ];
        changes.extend(
            finished
                .iter()
                .flat_map(|it| deletion(it.name.trim_end_matches(STATUS))),
        );
        changes.push(new_state(if_in_state));
        Ok(changes)
    }

    async fn with_prefix(&self, prefix: &str) -> Result<BTreeMap<String, (Submission, Status)>, StoreError> {
        let mut all = BTreeMap::new();
        for pair in list(&self.0, KIND, prefix).await?.windows(2) {
            if let [submission, status] = pair
                && status.name.strip_suffix(STATUS) == Some(&submission.name)
            {
                all.insert(submission.name.clone(), (from_json(submission)?, from_json(status)?));
            }
        }
        Ok(all)
    }
}

fn deletion(id: &str) -> [RecordChange; 2] {
    [id, &format!("{id}{STATUS}")].map(|name| delete(KIND, name, Expected::Any))
}

fn new_state(old: Option<Version>) -> RecordChange {
    let expected = match old {
        None => Expected::Any,
        Some(version) if version == Version::default() => Expected::Absent,
        Some(version) => Expected::Version(version),
    };
    put(KIND, STATE, expected, Value::Bytes(Vec::new()))
}
