//! What the webmail asks: the reminders to show, and to dismiss or snooze one.

use std::collections::BTreeSet;

use core_types::BoxFuture;
use directory::Account;
use groupware::records::Path;
use groupware::{Condition, Error, Kind, ScheduleTag};
use mailstore::StoreError;
use serde::Serialize;

use crate::alarms::{LINE_CHARS_MAX, acknowledge, excerpt};
use crate::owner::{Object, Owner};
use crate::schedule::{Current, Schedule};
use crate::{Locale, Reminders};

/// A user's reminders at one moment.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Ringing {
    /// Those to show, one for each event or task, the earliest first.
    pub reminders: Vec<Reminder>,
    /// How long it may take until there is another, or one ends.
    pub wait_seconds: Option<i64>,
    /// What [`Reminders::set_locale`] has stored.
    pub locale: Locale,
}

/// An event or task whose alarm rings.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reminder {
    /// Differs for each time that it goes off.
    pub id: String,
    /// For [`Reminders::dismiss`].
    pub object: String,
    /// It may be empty.
    pub title: String,
    /// It may be empty.
    pub location: String,
    /// Whether it is a task.
    pub is_task: bool,
    /// When the event starts or the task is due, in Unix seconds.
    pub time: Option<i64>,
    /// The day of that in the user's time zone, as in `2030-03-05`.
    pub date: Option<String>,
    /// Whether only the day counts.
    pub all_day: bool,
}

impl Reminders {
    /// The reminders of a user's own calendars. It does not depend on the worker, and stores nothing.
    pub fn ringing<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<Ringing, StoreError>> {
        Box::pin(async move {
            let mail = self.store().account(user);
            mail.sync().await?;
            let Current { record, owner, .. } = Box::pin(self.current(&mail)).await?;
            let (schedule, mut reminders) = (record.value, Vec::new());
            let mut times = Vec::from_iter(schedule.due.values().copied().chain(schedule.horizon));
            let mut names = BTreeSet::from_iter(schedule.due_by(owner.now));
            names.extend(schedule.ringing.into_keys());
            for name in names {
                let object = owner.object(&name).await?;
                times.extend(object.alarms.next);
                times.extend(object.alarms.shown().map(|it| it.expires));
                reminders.extend(describe(name, &object, &owner));
            }
            reminders.sort_by_key(|it| it.time);
            Ok(Ringing {
                reminders,
                wait_seconds: times.into_iter().map(|it| it - owner.now).filter(|it| *it > 0).min(),
                locale: schedule.locale,
            })
        })
    }

    /// Silences an object in all clients, and has it ring again after `snooze_seconds`. One that is silent or gone is
    /// left alone. Attendees get no message.
    pub fn dismiss<'a>(
        &'a self,
        user: &'a Account,
        object: &'a str,
        snooze_seconds: Option<u32>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            for _ in 0..WRITE_ATTEMPTS {
                match Box::pin(self.try_dismiss(user, object, snooze_seconds)).await {
                    Err(Error::PreconditionFailed) => {}
                    Err(Error::NotFound) => return Ok(()),
                    result => return result,
                }
            }
            Err(Error::PreconditionFailed)
        })
    }

    async fn try_dismiss(&self, user: &Account, object: &str, snooze_seconds: Option<u32>) -> Result<(), Error> {
        let found = Path::parse(object).filter(|(path, _)| path.kind == Kind::Calendar);
        let (path, name) = found.ok_or(Error::InvalidName)?;
        let home = self.groupware.home(user, user).await?;
        let collection = home.collection(Kind::Calendar, &path.name).await?;
        let stored = collection.get(name).await?.ok_or(Error::NotFound)?;
        let mail = self.store().account(user);
        let locale = mail.load::<Schedule>("").await?.value.locale;
        let owner = Owner::load(&self.groupware, &mail, &locale).await?;
        let Object { mut calendar, alarms } = owner.parse(stored.bytes).await?;
        if alarms.shown().is_none() {
            return Ok(());
        }
        let (now, random) = (owner.now, u128::from_be_bytes(self.store().entropy().bytes()));
        let edit = move || {
            let until = snooze_seconds.map(|seconds| now + i64::from(seconds.max(1)));
            acknowledge(&mut calendar, &alarms, now, until, random);
            calendar.to_string().into_bytes()
        };
        let (bytes, unchanged) = (
            self.groupware.blocking(edit).await,
            Condition::ETag(stored.entry.etag.clone()),
        );
        collection
            .put(name, bytes, &unchanged, ScheduleTag::Keep)
            .await
            .map(drop)
    }

    /// Sets the language of reminders by mail, and the time zone of a user who has chosen none.
    pub fn set_locale<'a>(&'a self, user: &'a Account, locale: Locale) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let mail = self.store().account(user);
            mail.sync().await?;
            let mut record = Box::pin(self.current(&mail)).await?.record;
            if record.value.locale.zone != locale.zone {
                record.value.version = None;
            }
            record.value.locale = locale;
            mail.save(record).await.map(drop)
        })
    }
}

fn describe(name: String, object: &Object, owner: &Owner) -> Option<Reminder> {
    let alarm = object.alarms.shown()?;
    let item = object.calendar.components.get(alarm.item)?;
    let is_task = item.name == "VTODO";
    let time = alarm.period.map(|it| if is_task { it.end } else { it.start });
    Some(Reminder {
        id: object.id_of(alarm),
        object: name,
        title: excerpt(item, "SUMMARY", LINE_CHARS_MAX),
        location: excerpt(item, "LOCATION", LINE_CHARS_MAX),
        is_task,
        time,
        date: time.map(|time| owner.zone.local(time).date().to_string()),
        all_day: alarm.period.is_some_and(|it| it.all_day),
    })
}

/// Each failure is another writer's success.
const WRITE_ATTEMPTS: usize = 8;
