//! Asks for a check of a meeting's rooms in the op that changes the meeting, whatever the reason for the change.
//!
//! Not here: the check itself (crate `scheduling`).

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use core_types::limits::RECORDS_PER_OP_MAX;
use core_types::{AccountId, Address, feature_level};
use futures_util::future::try_join_all;
use mailstore::{CalendarNotice, StoreError};
use state::records::{Expected, RecordChange, Value};
use vobject::{Component, Property};

use crate::home::{Actor, allow_if};
use crate::records::{OBJECT, Path, hash, split_value};
use crate::{Boxed, Collection, Entry, Home, Kind, Object, Result};

/// A request to compare an attendee's copy of a meeting with the meeting. A notice lists them as `UID:ATTENDEE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MeetingCheck {
    /// The [`hash`] of the meeting's UID.
    pub uid: u128,
    /// Usually a room.
    pub attendee: AccountId,
}

impl MeetingCheck {
    /// The topic of a notice whose subject lists checks.
    pub const TOPIC: &'static str = "meetings";
    /// The same for checks that wait for the end of survivor mode.
    pub const AFTER_MERGE: &'static str = "meetings-after-merge";
    /// The same once their account is merged. They wait for the merges of other groups.
    pub const MERGING: &'static str = "meetings-merging";

    /// Whether the checks of a notice with this topic wait for a merge.
    #[must_use]
    pub fn is_held(topic: &str) -> bool {
        [Self::AFTER_MERGE, Self::MERGING].contains(&topic)
    }

    /// Reads one word of such a subject.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        let (uid, attendee) = word.split_once(':')?;
        Some(Self {
            uid: u128::from_str_radix(uid, 16).ok()?,
            attendee: AccountId::parse_hex(attendee)?,
        })
    }
}

impl fmt::Display for MeetingCheck {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}:{}", self.uid, self.attendee)
    }
}

impl Home {
    /// The meetings that have not ended, by calendar. Subscribed calendars are left out.
    pub fn meetings(&self) -> Boxed<'_, Vec<(Collection, Vec<Arc<Entry>>)>> {
        Box::pin(async move {
            let (mut found, now) = (Vec::new(), self.now_seconds());
            for calendar in self.collections(Kind::Calendar).await? {
                if !calendar.is_subscribed() {
                    let entries = calendar.select(|it| it.is_meeting && it.summary.span.end > now).await?;
                    found.push((calendar, entries));
                }
            }
            Ok(found)
        })
    }

    /// The objects whose UID has this [`hash`], in the order of [`Self::find_uid`].
    pub fn meetings_with_uid(&self, uid: u128) -> Boxed<'_, Vec<(Collection, Object)>> {
        Box::pin(async move {
            allow_if(self.is_own())?;
            let (index, mut entries, mut found) = (self.index().await?, Vec::new(), Vec::new());
            for path in index.paths(Kind::Calendar) {
                let objects = index.objects.get(&path).filter(|_| !index.is_subscribed(&path));
                let entry = objects.and_then(|it| it.with_uid_hash(uid).first().copied().cloned());
                entries.extend(entry.map(|entry| (path, entry)));
            }
            drop(index);
            for (path, entry) in entries {
                if let Some(object) = self.read_one(&path, &entry).await? {
                    found.push((self.collection(Kind::Calendar, &path.name).await?, object));
                }
            }
            Ok(found)
        })
    }

    /// Asks for checks of the rooms of all meetings. With people, it is for a removed account that has come back.
    pub fn check_all_meetings(&self, with_people: bool) -> Boxed<'_, ()> {
        Box::pin(async move {
            let mut checks = BTreeSet::new();
            for (calendar, entries) in self.meetings().await? {
                for entry in &entries {
                    if let Some(object) = self.read_one(&calendar.path, entry).await? {
                        checks.extend(self.checks_of(object.bytes, with_people).await?);
                    }
                }
            }
            let words = Vec::from_iter(checks.iter().map(|(_, check)| check.to_string()));
            self.add_notices(MeetingCheck::TOPIC, &words, 0).await
        })
    }

    /// Stores notices whose subjects list these words. They are due after a delay.
    pub fn add_notices<'a>(&'a self, topic: &'a str, words: &'a [String], delay_millis: u64) -> Boxed<'a, ()> {
        Box::pin(async move {
            if self.has_level(feature_level::MEETING_CHECKS).await? {
                for notice in self.notices(topic, words, delay_millis) {
                    self.0.mail.change_records(vec![notice]).await?;
                }
            }
            Ok(())
        })
    }

    /// The changes that store such notices.
    #[must_use]
    pub fn notices(&self, topic: &str, words: &[String], delay_millis: u64) -> Vec<RecordChange> {
        let (store, now) = (self.0.mail.store(), self.now());
        let store_notice = |words: &[String]| {
            let notice = CalendarNotice {
                due: now.saturating_add(delay_millis),
                topic: topic.to_owned(),
                subject: words.join(" "),
            };
            notice.put(&CalendarNotice::name(now, store.new_message_guid()), Expected::Any)
        };
        words.chunks(WORDS_PER_NOTICE).map(store_notice).collect()
    }

    /// The notices for an op: one check for each room that a changed meeting names, before or after the change.
    pub(crate) fn meeting_notices<'a>(&'a self, changes: &'a [RecordChange]) -> Boxed<'a, Vec<RecordChange>> {
        Box::pin(async move {
            let is_event = |it: &&RecordChange| {
                it.key.kind == OBJECT && Path::parse(&it.key.name).is_some_and(|(path, _)| path.kind == Kind::Calendar)
            };
            let (events, mut checks) = (Vec::from_iter(changes.iter().filter(is_event)), BTreeSet::new());
            if events.is_empty() || !self.has_level(feature_level::MEETING_CHECKS).await? {
                return Ok(Vec::new());
            }
            for part in events.chunks(CONCURRENT_PARSES) {
                let mut reads = Vec::new();
                for change in part {
                    reads.push(self.checks_of_change(change));
                }
                checks.extend(try_join_all(reads).await?.into_iter().flatten());
            }
            // Only an op whose meetings name thousands of rooms in all loses checks here.
            let words = Vec::from_iter(checks.iter().take(CHECKS_PER_OP_MAX).map(|(_, it)| it.to_string()));
            let mut notices = self.notices(MeetingCheck::TOPIC, &words, DELAY_MILLIS);
            if self.0.mail.store().groups().alone(self.owner().group).is_some() {
                // The merge decides about the meeting and about the booking separately.
                notices.extend(self.notices(MeetingCheck::AFTER_MERGE, &words, 0));
            }
            notices.truncate(RECORDS_PER_OP_MAX.saturating_sub(changes.len()));
            Ok(notices)
        })
    }

    pub(crate) async fn is_room(&self, account: AccountId) -> Result<bool> {
        Ok(self.0.mail.store().directory().resource(account).await?.kind.is_some())
    }

    async fn checks_of_change(&self, change: &RecordChange) -> Result<Vec<(bool, MeetingCheck)>> {
        let (mail, is_new, mut checks) = (&self.0.mail, change.expected == Expected::Absent, Vec::new());
        if !is_new && let Some(old) = mail.record(&change.key).await? {
            match mail.read_value(&old.value).await {
                Err(StoreError::BlobMissing(_)) => {}
                value => checks = self.checks_of(value?, false).await?,
            }
        }
        if let Some(Value::Bytes(value)) = &change.value {
            // A restore may bring back the meeting of a removed account, which its attendees have as canceled.
            let is_restored = is_new && matches!(self.0.actor, Actor::Server);
            checks.extend(self.checks_of(value.clone(), is_restored).await?);
        }
        Ok(checks)
    }

    /// The checks for an object's value, each with whether its attendee is a person. So those of rooms sort first.
    async fn checks_of(&self, value: Vec<u8>, with_people: bool) -> Result<Vec<(bool, MeetingCheck)>> {
        if !value.windows(8).any(|it| it.eq_ignore_ascii_case(b"ATTENDEE")) {
            return Ok(Vec::new());
        }
        let now = self.now_seconds();
        let Some((uid, addresses)) = self.0.groupware.blocking(move || attendees(&value, now)).await else {
            return Ok(Vec::new());
        };
        let read = self.0.mail.store().directory().query(|reader| {
            let mut accounts = Vec::new();
            for address in &addresses {
                if let [account] = reader.owners(address)?[..] {
                    accounts.push(account);
                }
            }
            Ok(accounts)
        });
        let mut checks = Vec::new();
        for attendee in read.await? {
            let is_person = !self.is_room(attendee).await?;
            checks.extend((with_people || !is_person).then_some((is_person, MeetingCheck { uid, attendee })));
        }
        Ok(checks)
    }

    fn now_seconds(&self) -> i64 {
        (self.now().0 / 1000).cast_signed()
    }
}

/// Whether an object has an organizer and attendees.
pub(crate) fn is_meeting(calendar: &Component) -> bool {
    ["ORGANIZER", "ATTENDEE"]
        .iter()
        .all(|name| calendar.items().any(|item| item.property(name).is_some()))
}

/// The hash of the UID, and the attendees that the server invites (RFC 6638 7.1). `None` once the meeting has ended.
fn attendees(value: &[u8], now: i64) -> Option<(u128, BTreeSet<Address>)> {
    let calendar = Component::parse(split_value(value).1).ok().filter(is_meeting)?;
    let summary = vobject::summarize(&calendar).ok().filter(|it| it.span.end > now)?;
    let is_served =
        |it: &&Property| (it.parameter("SCHEDULE-AGENT")).is_none_or(|it| it.eq_ignore_ascii_case("SERVER"));
    let all = calendar.items().flat_map(|item| item.all("ATTENDEE")).filter(is_served);
    let addresses = all.filter_map(|it| Address::parse(&it.calendar_user()).ok());
    Some((hash(summary.uid.as_bytes()), addresses.collect()))
}

/// It keeps a notice below the size of an inline record.
const WORDS_PER_NOTICE: usize = 500;
/// They add 130 KB to an op.
const CHECKS_PER_OP_MAX: usize = 2000;
/// The objects that are in memory at once.
const CONCURRENT_PARSES: usize = 8;
/// By then the invitations of the same op have usually arrived, so that the check need not wait for them.
const DELAY_MILLIS: u64 = 250;
