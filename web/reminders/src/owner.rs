//! An account's settings for reminders, and its objects as their alarms are read.

use std::collections::BTreeSet;

use core_types::Address;
use groupware::records::{OBJECT, hash, split_value};
use groupware::{DEFAULT, Groupware, Properties};
use mailstore::{AccountMail, StoreError};
use state::records::{RecordKey, Value};
use vobject::{Component, Zone};

use crate::alarms::{Alarm, Alarms, absentees};
use crate::{CALENDARS, Locale};

/// The owner of the calendars, at one moment.
pub(crate) struct Owner {
    groupware: Groupware,
    pub(crate) mail: AccountMail,
    pub(crate) now: i64,
    /// Of dates and floating times, and of the times in a mail.
    pub(crate) zone: Zone,
    /// Changes with the zone.
    pub(crate) zone_id: String,
    /// Whether the reminders that are shown also come by mail.
    pub(crate) wants_mail: bool,
}

/// A calendar object with its alarms. One without any has no components.
pub(crate) struct Object {
    pub(crate) calendar: Component,
    pub(crate) alarms: Alarms,
}

impl Object {
    /// The same on every node, and in each calendar that has the event.
    pub(crate) fn id_of(&self, alarm: &Alarm) -> String {
        format!("{}{:x}", self.id_prefix(), alarm.time)
    }

    /// What the ids of all its alarms start with.
    pub(crate) fn id_prefix(&self) -> String {
        format!("{:032x}", hash(self.calendar.uid().unwrap_or_default().as_bytes()))
    }

    fn silent(next: Option<i64>) -> Self {
        Self {
            calendar: Component::new("VCALENDAR"),
            alarms: Alarms {
                next,
                ..Alarms::default()
            },
        }
    }
}

impl Owner {
    /// The zone is the chosen one, or else that of the last browser, or else that of the default calendar.
    pub(crate) async fn load(groupware: &Groupware, mail: &AccountMail, locale: &Locale) -> Result<Self, StoreError> {
        let preferences = mail.preferences().await?;
        let (zone, zone_id) = match named(preferences.time_zone()).or_else(|| named(&locale.zone)) {
            Some(named) => named,
            None => {
                let calendar = mail.load::<Properties>(&format!("{CALENDARS}{DEFAULT}")).await?;
                let definition = calendar.value.time_zone.unwrap_or_default();
                let id = format!("{:032x}", hash(definition.as_bytes()));
                (Zone::parse(definition.as_bytes()).unwrap_or(Zone::UTC), id)
            }
        };
        Ok(Self {
            groupware: groupware.clone(),
            mail: mail.clone(),
            now: crate::now(mail.store()),
            zone,
            zone_id,
            wants_mail: preferences.into_json().get("remindByMail") == Some(&true.into()),
        })
    }

    /// The object with a record name.
    pub(crate) async fn object(&self, name: &str) -> Result<Object, StoreError> {
        let record = self.mail.record(&RecordKey::new(OBJECT, name)).await?;
        self.read(name, record.as_ref().map(|it| &it.value)).await
    }

    /// The same from its record's value, which is `None` once it is deleted.
    pub(crate) async fn read(&self, name: &str, value: Option<&Value>) -> Result<Object, StoreError> {
        // The loser of a merge is hidden until it becomes a conflict copy.
        let Some(value) = value.filter(|_| !name.contains("~conflict-")) else {
            return Ok(Object::silent(None));
        };
        // A rebuild reads every object, and a job for the pool costs more than this search of a small one.
        if matches!(value, Value::Bytes(bytes) if !has_alarm(bytes)) {
            return Ok(Object::silent(None));
        }
        match self.mail.read_value(value).await {
            Err(StoreError::BlobMissing(_)) => Ok(Object::silent(Some(self.now + MISSING_BLOB_RETRY))),
            bytes => self.parse(bytes?).await,
        }
    }

    pub(crate) async fn parse(&self, value: Vec<u8>) -> Result<Object, StoreError> {
        let parse = move || {
            has_alarm(&value)
                .then(|| Component::parse(split_value(&value).1).ok())
                .flatten()
        };
        let Some(calendar) = self.groupware.blocking(parse).await else {
            return Ok(Object::silent(None));
        };
        let own = self.own_among(calendar.items().flat_map(absentees).collect()).await?;
        let (zone, now) = (self.zone.clone(), self.now);
        let search = move || Object {
            alarms: Alarms::of(&calendar, &zone, &own, now),
            calendar,
        };
        Ok(self.groupware.blocking(search).await)
    }

    async fn own_among(&self, addresses: BTreeSet<String>) -> Result<BTreeSet<String>, StoreError> {
        let (mut own, id) = (BTreeSet::new(), self.mail.account().id);
        for text in addresses {
            let Ok(address) = Address::parse(&text) else { continue };
            let owners = self.mail.store().directory().query(|reader| reader.owners(&address));
            if owners.await? == [id] {
                own.insert(text);
            }
        }
        Ok(own)
    }
}

fn has_alarm(value: &[u8]) -> bool {
    memchr::memchr_iter(b':', value)
        .filter_map(|colon| value.get(colon.checked_sub("BEGIN".len())?..)?.get(..ALARM.len()))
        .any(|line| line.eq_ignore_ascii_case(ALARM))
}

fn named(name: &str) -> Option<(Zone, String)> {
    Some((Zone::named(name).filter(|_| !name.is_empty())?, name.to_owned()))
}

const ALARM: &[u8] = b"BEGIN:VALARM";
const MISSING_BLOB_RETRY: i64 = 600;
