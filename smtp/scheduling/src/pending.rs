//! Changes of two objects that one op cannot make: a move to another account, and the split of a series.
//!
//! The new object is stored first, so a failure loses nothing. Before that, the old object's account gets a record of
//! the second write. If the request does not remove it, a node makes that write as the same user, provided that the new
//! object exists and nobody has changed the old one. The record's name is `TIME-RANDOM`.

use std::time::Duration;

use core_types::limits::RECORD_INLINE_BYTES_MAX;
use core_types::{AccountId, BoxFuture, feature_level};
use directory::Account;
use groupware::{Collection, Condition, Kind, Put, Written};
use mailstore::{AccountMail, StoreError};
use outbox::PENDING_WRITE;
use serde::{Deserialize, Serialize};
use state::records::{Expected, Record, RecordChange, RecordKey, Version};
use worker::Worker;

use crate::records::removal;
use crate::sending::{RETRY_AFTER, STANDBY_MILLIS};
use crate::{Error, Scheduling, job};

/// The replacement or deletion of an object that has yet to follow the write of another.
#[derive(Serialize, Deserialize)]
pub struct PendingWrite {
    user: AccountId,
    is_contact: bool,
    old: Location,
    /// Of the old object. Attendees' answers do not change it.
    schedule_tag: String,
    new: Location,
    action: Action,
}

#[derive(Serialize, Deserialize)]
struct Location {
    owner: AccountId,
    collection: String,
    name: String,
}

/// What becomes of the old object.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    /// It is deleted if the new one has this ETag.
    Delete { etag: String },
    /// It gets this content.
    Replace { calendar: String },
}

/// A stored [`PendingWrite`].
pub(crate) struct Recorded {
    name: String,
    version: Version,
}

impl Scheduling {
    /// Stores a user's shortened series and the one that continues it.
    pub fn split<'a>(&'a self, mut head: Put<'a>, tail: Put<'a>) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let (from, into) = (head.collection, tail.collection);
            // An op changes one account and brings one blob. Scheduling may yet add to the objects.
            let is_small = head.bytes.len().min(tail.bytes.len()) <= RECORD_INLINE_BYTES_MAX / 2;
            if is_small && from.owner().id == into.owner().id {
                let both = [tail, head];
                return self.put_all(&both).await;
            }
            let mail = self.store().account(from.owner());
            let earlier = outbox::list_records(&mail, PENDING_WRITE, "").await?;
            let pending = self.record_split(&head, &tail).await?;
            // A second attempt replaces the new series.
            let stored = match self.put(into, &tail.name, tail.bytes, &tail.condition).await {
                Err(error) if !may_take_effect(&error) => return self.withdraw(from, pending).await.and(Err(error)),
                stored => stored?,
            };
            head.extra
                .extend(pending.iter().map(|it| removal(PENDING_WRITE, &it.name)));
            match self.put_all(std::slice::from_ref(&head)).await {
                Err(error) if !may_take_effect(&error) => {
                    // This fails if a node has shortened the old series meanwhile. The new one must then stay.
                    self.withdraw(from, pending).await?;
                    // So must it if the record of an earlier attempt can shorten the old series.
                    if earlier.is_empty() {
                        let unchanged = Condition::ETag(stored.written.entry.etag.clone());
                        self.delete(into, &tail.name, &unchanged, false).await?;
                    }
                    Err(error)
                }
                result => result,
            }
        })
    }

    /// As [`Collection::move_to`], but a move to another account is finished after a failure.
    pub fn move_object<'a>(
        &'a self,
        source: &'a Collection,
        name: &'a str,
        condition: &'a Condition,
        target: &'a Collection,
        new_name: &'a str,
        overwrite: bool,
    ) -> BoxFuture<'a, Result<Written, Error>> {
        Box::pin(async move {
            let pending = self.record_move(source, name, condition, target, new_name).await?;
            let moved = source.move_to(name, condition, target, new_name, overwrite).await;
            let moved = moved.map_err(Error::from);
            if !moved.as_ref().is_err_and(may_take_effect) {
                // A record that stays behind finds nothing to do.
                let _ = self.withdraw(source, pending).await;
            }
            moved
        })
    }

    /// Makes an account's overdue writes. Returns the time until the next pass, if one is needed.
    pub(crate) async fn pass_pending(&self, mail: &AccountMail, is_first: bool, worker: &Worker) -> Option<Duration> {
        let run = worker.start();
        let fail = |error: Error| {
            if !error.is_conflict() {
                let address = &mail.account().address;
                run.fail(&format!("cannot finish an interrupted change of {address}: {error}"));
            }
            Some(RETRY_AFTER)
        };
        let records = match outbox::list_records(mail, PENDING_WRITE, "").await {
            Ok(records) => records,
            Err(error) => return fail(error.into()),
        };
        let (delay, mut waits) = (DELAY_MILLIS + if is_first { 0 } else { STANDBY_MILLIS }, Vec::new());
        for record in &records {
            let turn = job::time_of(&record.name).unwrap_or(0).saturating_add(delay);
            waits.extend(match turn.saturating_sub(self.store().clock().now().0) {
                0 => Box::pin(self.finish(mail, record)).await.map_or_else(fail, |()| None),
                wait => Some(Duration::from_millis(wait)),
            });
        }
        waits.into_iter().min()
    }

    async fn finish(&self, mail: &AccountMail, record: &Record) -> Result<(), Error> {
        mail.sync().await?;
        if mail
            .record(&RecordKey::new(PENDING_WRITE, &record.name))
            .await?
            .is_none()
        {
            return Ok(());
        }
        let write = serde_json::from_slice(&mail.read_value(&record.value).await?);
        let write = write.map_err(|error| StoreError::Internal(error.to_string()))?;
        let (name, version) = (record.name.clone(), record.version);
        let account = mail.account().address.to_string();
        match Box::pin(self.make(write, Recorded { name, version })).await {
            Ok(()) => tracing::info!(account, "interrupted change finished"),
            Err(error) if may_take_effect(&error) => return Err(error),
            Err(error) => {
                mail.change_records(vec![removal(PENDING_WRITE, &record.name)]).await?;
                tracing::info!(account, reason = error.to_string(), "interrupted change dropped");
            }
        }
        Ok(())
    }

    /// Its op deletes the record by compare-and-set, so a write that the request has withdrawn is never made.
    async fn make(&self, write: PendingWrite, record: Recorded) -> Result<(), Error> {
        let user = self.groupware.account(write.user).await?;
        let user = user.ok_or(groupware::Error::NotFound)?;
        let kind = if write.is_contact {
            Kind::AddressBook
        } else {
            Kind::Calendar
        };
        let target = self.open_location(&user, kind, &write.new).await?;
        let new = target.entry(&write.new.name).await?.ok_or(groupware::Error::NotFound)?;
        let collection = &self.open_location(&user, kind, &write.old).await?;
        let (name, condition) = (write.old.name, Condition::ScheduleTag(write.schedule_tag));
        let extra = vec![record.removal()];
        match write.action {
            Action::Delete { etag } if etag != new.etag => Err(groupware::Error::PreconditionFailed.into()),
            Action::Delete { .. } => Ok(collection.delete_with(&name, &condition, extra).await?),
            Action::Replace { calendar } => {
                let put = [Put {
                    collection,
                    name,
                    bytes: calendar.into_bytes(),
                    condition,
                    extra,
                }];
                self.put_all(&put).await
            }
        }
    }

    async fn open_location(&self, user: &Account, kind: Kind, location: &Location) -> Result<Collection, Error> {
        let owner = self.groupware.account(location.owner).await?;
        let owner = owner.ok_or(groupware::Error::NotFound)?;
        let home = self.groupware.home(user, &owner).await?;
        Ok(home.collection(kind, &location.collection).await?)
    }

    pub(crate) async fn record_split(&self, head: &Put<'_>, tail: &Put<'_>) -> Result<Option<Recorded>, Error> {
        let old = head.collection.entry(&head.name).await?;
        let old = old.filter(|it| head.condition.holds(Some(it)));
        let old = old.ok_or(groupware::Error::PreconditionFailed)?;
        let write = PendingWrite {
            user: head.collection.user().id,
            is_contact: false,
            old: Location::of(head.collection, &head.name),
            schedule_tag: old.schedule_tag().to_owned(),
            new: Location::of(tail.collection, &tail.name),
            action: Action::Replace {
                calendar: String::from_utf8_lossy(&head.bytes).into_owned(),
            },
        };
        self.record(head.collection, &write).await
    }

    /// `None` for a move that is atomic, or that will be refused.
    pub(crate) async fn record_move(
        &self,
        source: &Collection,
        name: &str,
        condition: &Condition,
        target: &Collection,
        new_name: &str,
    ) -> Result<Option<Recorded>, Error> {
        if source.owner().id == target.owner().id || !source.may_delete() || !target.is_writable() {
            return Ok(None);
        }
        let Some(old) = source.entry(name).await?.filter(|it| condition.holds(Some(it))) else {
            return Ok(None);
        };
        let write = PendingWrite {
            user: source.user().id,
            is_contact: source.kind == Kind::AddressBook,
            old: Location::of(source, name),
            schedule_tag: old.schedule_tag().to_owned(),
            new: Location::of(target, new_name),
            action: Action::Delete { etag: old.etag.clone() },
        };
        match source.kind == target.kind && source.kind != Kind::Inbox {
            true => self.record(source, &write).await,
            false => Ok(None),
        }
    }

    /// `None` while older nodes may be in the cluster.
    async fn record(&self, old: &Collection, write: &PendingWrite) -> Result<Option<Recorded>, Error> {
        let store = self.store();
        if store.groups().level().await.map_err(StoreError::from)? < feature_level::PENDING_WRITES {
            return Ok(None);
        }
        let name = format!("{:016}-{}", store.clock().now().0, store.new_message_guid());
        let bytes = serde_json::to_vec(write).map_err(|error| StoreError::Internal(error.to_string()))?;
        let change = |value| RecordChange {
            value: Some(value),
            ..removal(PENDING_WRITE, &name)
        };
        let version = store.account(old.owner()).put_bytes(&bytes, change).await?;
        Ok(Some(Recorded { name, version }))
    }

    async fn withdraw(&self, old: &Collection, record: Option<Recorded>) -> Result<(), Error> {
        if let Some(record) = record {
            let mail = self.store().account(old.owner());
            mail.change_records(vec![record.removal()]).await?;
        }
        Ok(())
    }
}

impl Location {
    fn of(collection: &Collection, name: &str) -> Self {
        Self {
            owner: collection.owner().id,
            collection: collection.name.clone(),
            name: name.to_owned(),
        }
    }
}

impl Recorded {
    fn removal(&self) -> RecordChange {
        RecordChange {
            expected: Expected::Version(self.version),
            ..removal(PENDING_WRITE, &self.name)
        }
    }
}

/// Whether a write has failed without a refusal, so that it may have been made or can be repeated.
fn may_take_effect(error: &Error) -> bool {
    matches!(error, Error::Groupware(groupware::Error::Store(_)))
}

/// The time that a request has for both writes. Reason: it outlasts a failover during the first.
const DELAY_MILLIS: u64 = 30_000;
