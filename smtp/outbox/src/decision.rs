//! The decision to send or to cancel a pending message.
//!
//! It is a compare-and-set that needs a quorum, so the two sides of a partition cannot decide differently. A survivor
//! decides about the messages that no other node can have, and about all once it has taken over the queue.

use std::collections::BTreeMap;

use core_types::{AccountId, BoxFuture};
use directory::Account;
use mailstore::{AccountMail, StoreError};
use parking_lot::{Mutex, MutexGuard};
use state::records::{Expected, MergePolicy, Record, RecordChange, RecordKey};
use tokio::time::{Duration, Instant, timeout};

use crate::records::{self, MESSAGE, PROGRESS, Progress, Stage, from_json, put, to_json};
use crate::{History, Outbox, UndoStatus, filing};

/// A slower group counts as a survivor, which costs the message its undo.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The pending messages that this process took as a survivor, each with the time since which it had been alone.
pub(crate) type SoleMessages = Mutex<BTreeMap<(AccountId, String), Instant>>;

impl Outbox {
    /// Cancels a submission if it can. Returns whether it is canceled, now or before.
    pub fn cancel<'a>(&'a self, account: &'a Account, id: &'a str) -> BoxFuture<'a, Result<bool, StoreError>> {
        Box::pin(async move {
            let mail = self.store.account(account);
            let history = History(mail.clone());
            mail.sync().await?;
            let attempt = || async {
                let Some(record) = mail.record(&RecordKey::new(PROGRESS, id)).await? else {
                    let found = history.find(id).await?;
                    return Ok(found.is_some_and(|(_, status)| status.undo == UndoStatus::Canceled));
                };
                if from_json::<Progress>(&record)?.stage != Stage::Pending {
                    return Ok(false);
                }
                let message = mail.record(&RecordKey::new(MESSAGE, id)).await?;
                let mut changes = records::removal(&mail, &record).await?;
                changes.extend(filing::removal(id));
                changes.extend(history.update(id, |status| status.undo = UndoStatus::Canceled).await?);
                match self.decide(&mail, id, changes).await {
                    Err(StoreError::Unavailable(_)) if self.alone_since(account).is_some() => return Ok(false),
                    result => result?,
                }
                if let Some(blob) = message.and_then(|message| message.value.blob()) {
                    let (user, reason) = (account.address.to_string(), "canceled by its sender");
                    tracing::info!(event = "dropped", user, reason, %blob, "message canceled");
                }
                Ok(true)
            };
            mail.retry(attempt).await
        })
    }

    /// Decides that a pending message is sent.
    pub(crate) async fn finalize(&self, mail: &AccountMail, record: &Record) -> Result<(), StoreError> {
        // After an outage this waits for the merge of a survivor, to which the client may have repeated the call.
        mail.sync().await?;
        let (id, history) = (&record.name, History(mail.clone()));
        let (group, is_sole) = (mail.account().group, self.is_sole(mail.account(), id));
        let progress = Progress {
            stage: Stage::Final { group, is_sole },
            ..from_json(record)?
        };
        let mut changes = vec![put(
            PROGRESS,
            id,
            Expected::Version(record.version),
            to_json(&progress)?,
        )];
        changes.extend(history.update(id, |status| status.undo = UndoStatus::Final).await?);
        changes.extend(self.revise(mail, id).await?);
        self.decide(mail, id, changes).await
    }

    /// The changes that give a message the rights and routes of now. They commit with the decision, so that every node
    /// queues the same entries.
    async fn revise(&self, mail: &AccountMail, id: &str) -> Result<Vec<RecordChange>, StoreError> {
        let message = mail.record(&RecordKey::new(MESSAGE, id)).await?;
        let mut parts = records::load_parts(mail, id).await?;
        match message.and_then(|message| message.value.blob()) {
            Some(blob) if self.submitter.revise(mail, blob, &mut parts).await? => {
                crate::deposit::number_entries(mail, id, &mut parts);
                let mut changes = records::delete_parts(mail, id).await?;
                changes.extend(records::put_parts(mail, id, &parts).await?);
                Ok(changes)
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Notes a new message as this survivor's alone. False if this node is not the survivor, or another node may get
    /// its journal.
    pub(crate) fn claim_sole(&self, account: &Account, id: &str) -> bool {
        let membership = self.store.groups().membership(account.group);
        let has_no_learners = membership.is_ok_and(|membership| membership.learners.is_empty());
        let Some(since) = self.alone_since(account).filter(|_| has_no_learners) else {
            return false;
        };
        let (mut sole, key) = (self.sole(), (account.id, id.to_owned()));
        !sole.contains_key(&key) && sole.insert(key, since).is_none()
    }

    pub(crate) fn forget_sole(&self, account: &Account, id: &str) {
        self.sole().remove(&(account.id, id.to_owned()));
    }

    async fn decide(&self, mail: &AccountMail, id: &str, changes: Vec<RecordChange>) -> Result<(), StoreError> {
        let alone = self.store.groups().alone(mail.account().group);
        let decides_alone = alone.is_some() && !self.awaits_takeover(mail.account(), id);
        mail.change_records(if decides_alone { changes } else { with_quorum(changes) })
            .await?;
        self.forget_sole(mail.account(), id);
        Ok(())
    }

    /// Whether the group is in survivor mode, and this node may not decide about the message yet.
    pub(crate) fn awaits_takeover(&self, account: &Account, id: &str) -> bool {
        let alone = self.store.groups().alone(account.group);
        alone.is_some_and(|it| !it.takes_changes || Instant::now() < it.takeover) && !self.is_sole(account, id)
    }

    fn is_sole(&self, account: &Account, id: &str) -> bool {
        let since = self.alone_since(account);
        since.is_some() && self.sole().get(&(account.id, id.to_owned())).copied() == since
    }

    fn alone_since(&self, account: &Account) -> Option<Instant> {
        let alone = self.store.groups().alone(account.group)?;
        alone.takes_changes.then_some(alone.since)
    }

    fn sole(&self) -> MutexGuard<'_, BTreeMap<(AccountId, String), Instant>> {
        self.sole.lock()
    }
}

/// Whether a survivor serves the account. A group at another site shows that by refusing a write that needs a quorum.
pub(crate) async fn is_in_survivor_mode(mail: &AccountMail) -> bool {
    let (groups, group) = (mail.store().groups(), mail.account().group);
    if groups.can_serve(group) {
        return groups.alone(group).is_some();
    }
    let probe = mail.change_records(with_quorum(vec![records::delete(PROGRESS, "", Expected::Any)]));
    !matches!(timeout(PROBE_TIMEOUT, probe).await, Ok(Ok(_)))
}

/// The same changes, which a survivor refuses.
fn with_quorum(mut changes: Vec<RecordChange>) -> Vec<RecordChange> {
    for change in changes.iter_mut().filter(|change| change.key.kind == PROGRESS) {
        change.policy = MergePolicy::NeedsQuorum;
    }
    changes
}
