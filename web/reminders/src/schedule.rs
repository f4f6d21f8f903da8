//! An account's schedule: when its objects next need a look. It is derived from them, and follows their changes.
//!
//! Any node can bring a stored schedule up to date. So the result stays in memory as a draft, and is stored only when a
//! reminder is sent or the draft has aged. A change of a calendar thus causes no second write.

use std::collections::{BTreeMap, BTreeSet};

use core_types::AccountId;
use directory::{RecordType, Typed};
use groupware::records::OBJECT;
use mailstore::{AccountMail, StoreError};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Version};

use crate::alarms::Alarm;
use crate::owner::{Object, Owner};
use crate::{CALENDARS, HOUR, Reminders};

/// The record of an account with calendar objects. It always fits into the index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schedule {
    /// It includes the changes of objects up to this version. `None` if they all must be read.
    pub(crate) version: Option<Version>,
    /// The earliest of `due` and `horizon`.
    pub(crate) next: Option<i64>,
    /// The earliest times, by the record names of their objects.
    pub(crate) due: BTreeMap<String, i64>,
    /// The earliest time that did not fit into `due`. All objects are then read again.
    pub(crate) horizon: Option<i64>,
    /// Until when objects have something to show.
    pub(crate) ringing: BTreeMap<String, i64>,
    /// The times of the alarms that were sent lately, by their ids.
    pub(crate) sent: BTreeMap<String, i64>,
    /// The last of those that is to be shown.
    pub(crate) last_shown: Option<String>,
    /// The push subscriptions that have been told of it.
    pub(crate) pushed: BTreeSet<String>,
    pub(crate) locale: Locale,
    /// The zone in which the times were computed.
    zone_id: String,
}

impl RecordType for Schedule {
    /// The prefix keeps it out of backups, also out of those that 0.11 makes. Its version would mean nothing there.
    const KIND: &'static str = "outbox-reminders";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    const ENFORCE_QUOTA: bool = false;
}

/// The language and time zone of the browser in which the user last opened the webmail. Both may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Locale {
    /// The tag of a message catalogue.
    pub language: String,
    /// A name in the IANA database.
    pub zone: String,
}

/// A schedule that is ahead of the stored one.
#[derive(Clone)]
pub(crate) struct Draft {
    /// The version of the stored one.
    base: Option<Version>,
    pub(crate) schedule: Schedule,
    pub(crate) since: i64,
}

/// A schedule that is up to date, with the record that it would replace.
pub(crate) struct Current {
    pub(crate) record: Typed<Schedule>,
    pub(crate) owner: Owner,
    /// Since when it differs from the stored one.
    pub(crate) unsaved_since: Option<i64>,
}

impl Reminders {
    pub(crate) async fn current(&self, mail: &AccountMail) -> Result<Current, StoreError> {
        let (mut record, id) = (mail.load::<Schedule>("").await?, mail.account().id);
        let (stored, base) = (record.value.clone(), record.version());
        let owner = Owner::load(&self.groupware, mail, &stored.locale).await?;
        let mut unsaved_since = None;
        if base.is_some() || !mail.records(OBJECT, CALENDARS, None, 1).await?.records.is_empty() {
            let mut since = owner.now;
            if let Some(draft) = self.draft(id, base) {
                (record.value, since) = (draft.schedule, draft.since);
            }
            record.value.update(&owner).await?;
            unsaved_since = (record.value != stored).then_some(since);
        }
        let mut drafts = self.drafts.lock();
        drafts.remove(&id);
        if let Some(since) = unsaved_since {
            // Nobody stores the drafts of accounts that have no replica here.
            if drafts.len() >= DRAFTS_MAX {
                drafts.retain(|_, draft| draft.since > owner.now - HOUR);
            }
            if drafts.len() < DRAFTS_MAX {
                let schedule = record.value.clone();
                drafts.insert(id, Draft { base, schedule, since });
            } else {
                unsaved_since = Some(0);
            }
        }
        Ok(Current {
            record,
            owner,
            unsaved_since,
        })
    }

    /// The account's draft, unless the stored schedule has changed since.
    pub(crate) fn draft(&self, account: AccountId, base: Option<Version>) -> Option<Draft> {
        let mut drafts = self.drafts.lock();
        if drafts.get(&account)?.base != base {
            drafts.remove(&account);
        }
        drafts.get(&account).cloned()
    }
}

impl Schedule {
    /// Replaces what is known of an object. [`Self::trim`] must follow.
    pub(crate) fn note(&mut self, name: &str, object: &Object, now: i64) {
        let ringing = || object.alarms.ringing.values();
        let unsent = ringing().find(|alarm| self.is_unsent(object, alarm, now));
        match unsent.map(|alarm| alarm.time).or(object.alarms.next) {
            Some(time) if self.horizon.is_none_or(|horizon| time < horizon) => self.due.insert(name.to_owned(), time),
            _ => self.due.remove(name),
        };
        match ringing().filter(|it| it.is_shown).map(|it| it.expires).max() {
            Some(expires) => self.ringing.insert(name.to_owned(), expires),
            None => self.ringing.remove(name),
        };
    }

    pub(crate) fn is_unsent(&self, object: &Object, alarm: &Alarm, now: i64) -> bool {
        let has_room = self.sent.len() < SENT_MAX && self.sent_count(object) < OBJECT_SENT_MAX;
        has_room && is_timely(alarm.time, now) && !self.sent.contains_key(&object.id_of(alarm))
    }

    /// The alarms of an object that were sent within the last hour.
    pub(crate) fn sent_count(&self, object: &Object) -> usize {
        let prefix = object.id_prefix();
        self.sent.keys().filter(|id| id.starts_with(&prefix)).count()
    }

    /// The names of the objects whose time has come, the earliest first.
    pub(crate) fn due_by(&self, now: i64) -> Vec<String> {
        let due = BTreeSet::from_iter(self.due.iter().map(|(name, time)| (*time, name)));
        let due = due.into_iter().take_while(|(time, _)| *time <= now);
        due.map(|(_, name)| name.clone()).collect()
    }

    /// Drops what is outdated or does not fit.
    pub(crate) fn trim(&mut self, now: i64) {
        self.sent.retain(|_, time| is_timely(*time, now));
        self.ringing.retain(|_, expires| *expires > now);
        keep_earliest(&mut self.ringing);
        self.horizon = self.horizon.into_iter().chain(keep_earliest(&mut self.due)).min();
        self.next = self.due.values().copied().chain(self.horizon).min();
    }

    async fn update(&mut self, owner: &Owner) -> Result<(), StoreError> {
        self.trim(owner.now);
        let is_usable = self.zone_id == owner.zone_id && self.horizon.is_none_or(|horizon| horizon > owner.now);
        if !is_usable || !self.follow(owner).await? {
            self.rebuild(owner).await?;
        }
        Ok(())
    }

    /// Applies the changes of objects. False if they cannot be told.
    async fn follow(&mut self, owner: &Owner) -> Result<bool, StoreError> {
        while let Some(since) = self.version {
            let Some(page) = owner.mail.record_changes(OBJECT, CALENDARS, since, usize::MAX).await? else {
                break;
            };
            for change in &page.changes {
                let object = owner.read(&change.name, change.value.as_ref()).await?;
                self.note(&change.name, &object, owner.now);
            }
            self.trim(owner.now);
            // Storing the schedule is a change too, which must not call for storing it again.
            if page.more || !page.changes.is_empty() || page.version.counter > since.counter + 1 {
                self.version = Some(page.version);
            }
            if !page.more {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads all objects. What changes meanwhile is left to [`Self::follow`].
    async fn rebuild(&mut self, owner: &Owner) -> Result<(), StoreError> {
        (self.version, self.horizon) = (None, None);
        (self.due, self.ringing) = (BTreeMap::new(), BTreeMap::new());
        self.zone_id.clone_from(&owner.zone_id);
        let mut after = None::<String>;
        loop {
            let page = owner
                .mail
                .records(OBJECT, CALENDARS, after.as_deref(), usize::MAX)
                .await?;
            self.version.get_or_insert(page.version);
            for record in &page.records {
                let object = owner.read(&record.name, Some(&record.value)).await?;
                self.note(&record.name, &object, owner.now);
            }
            self.trim(owner.now);
            after = page.records.last().map(|last| last.name.clone());
            if !page.more {
                return Ok(());
            }
        }
    }
}

/// Whether an alarm is recent enough to be sent. Older ones are skipped after an outage, an import or a restore.
pub(crate) fn is_timely(time: i64, now: i64) -> bool {
    now - time < HOUR
}

/// Keeps as many of the earliest times as fit. Returns the first that does not.
fn keep_earliest(times: &mut BTreeMap<String, i64>) -> Option<i64> {
    let (mut bytes, mut dropped) = (0, None);
    for (time, name) in BTreeSet::from_iter(std::mem::take(times).into_iter().map(|(name, time)| (time, name))) {
        bytes += name.len() + ENTRY_BYTES;
        if bytes <= MAP_BYTES_MAX {
            times.insert(name, time);
        } else {
            dropped = dropped.or(Some(time));
        }
    }
    dropped
}

/// Room for about 100 objects with usual names.
const MAP_BYTES_MAX: usize = 8 * 1024;
/// A time and the punctuation, as JSON.
const ENTRY_BYTES: usize = 16;
/// The reminders that an account gets within an hour.
pub(crate) const SENT_MAX: usize = 200;
/// Of these, those of one object, so that it cannot crowd out the others. Enough for snoozes of 5 minutes.
const OBJECT_SENT_MAX: usize = 12;
/// With more, a schedule is stored at once.
const DRAFTS_MAX: usize = 500;
