//! What other users see of a shared calendar's objects: only the time of a private event, and no alarms unless they can
//! change them.

use std::sync::Arc;

use vobject::{Component, Property};

use crate::home::Actor;
use crate::records::digest;
use crate::{Collection, Entry, Kind, Object, Rights};

impl Collection {
    /// An entry as the user sees it, if at all. A redacted one has its own ETag, so it is never written back.
    pub(crate) fn visible(&self, entry: Arc<Entry>) -> Option<Arc<Entry>> {
        let is_hidden = !self.shows(&entry);
        let is_withheld = is_hidden || (entry.has_alarms && self.rights < Rights::Write);
        if !self.is_shared_calendar() || !is_withheld {
            return (!is_hidden).then_some(entry);
        }
        if entry.is_redacted {
            return Some(entry);
        }
        let mut entry = Entry::clone(&entry);
        entry.is_private = is_hidden;
        if is_hidden {
            if entry.summary.kind != vobject::Kind::Event || entry.summary.uid.is_empty() {
                return None;
            }
            // A client that is invited to the meeting would otherwise take this block for it.
            entry.summary.uid = digest(entry.summary.uid.as_bytes());
        }
        entry.etag = digest(format!("redacted {} {}", entry.version, entry.name).as_bytes());
        (entry.schedule_tag, entry.is_redacted) = (None, true);
        Some(Arc::new(entry))
    }

    /// The objects as the user sees them.
    pub(crate) async fn redact(&self, objects: Vec<Object>) -> Vec<Object> {
        let visible = |Object { entry, bytes }| self.visible(entry).map(|entry| Object { entry, bytes });
        let objects = Vec::from_iter(objects.into_iter().filter_map(visible));
        if !objects.iter().any(|object| object.entry.is_redacted) {
            return objects;
        }
        let redact_all = move || objects.into_iter().filter_map(redacted).collect();
        self.home.0.groupware.blocking(redact_all).await
    }

    pub(crate) fn is_shared_calendar(&self) -> bool {
        self.kind == Kind::Calendar && matches!(self.home.0.actor, Actor::Grantee(..))
    }
}

fn redacted(mut object: Object) -> Option<Object> {
    if !object.entry.is_redacted {
        return Some(object);
    }
    let mut calendar = Component::parse(&object.bytes).ok()?;
    if object.entry.is_private {
        calendar.properties = Component::calendar().properties;
        calendar
            .components
            .retain(|it| matches!(it.name.as_str(), "VEVENT" | "VTIMEZONE"));
        calendar
            .items_mut()
            .for_each(|event| keep_only_time(event, &object.entry.summary.uid));
    }
    for item in calendar.items_mut() {
        item.components.retain(|it| it.name != "VALARM");
    }
    object.bytes = calendar.to_string().into_bytes();
    Some(object)
}

fn keep_only_time(event: &mut Component, uid: &str) {
    event.components.clear();
    event
        .properties
        .retain(|it| TIME_PROPERTIES.contains(&it.name.as_str()));
    for property in &mut event.properties {
        property
            .parameters
            .retain(|it| matches!(it.name.as_str(), "TZID" | "VALUE" | "RANGE"));
    }
    let fixed = [("UID", uid), ("SUMMARY", "Busy"), ("CLASS", "PRIVATE")];
    event
        .properties
        .extend(fixed.map(|(name, value)| Property::new(name, value)));
}

const TIME_PROPERTIES: [&str; 10] = [
    "DTSTAMP",
    "DTSTART",
    "DTEND",
    "DURATION",
    "RRULE",
    "RDATE",
    "EXDATE",
    "RECURRENCE-ID",
    "STATUS",
    "TRANSP",
];

#[cfg(test)]
mod tests {
    use mailstore::testing::TestStore;

    use super::*;
    use crate::{Condition, DEFAULT, Error, Groupware, ScheduleTag};

    const EVENT: &str = "BEGIN:VCALENDAR\nVERSION:2.0\nX-NOTE:secret\nBEGIN:VEVENT\nUID:secret\nCLASS:PUBLIC\n\
        DTSTART;X-NOTE=secret:20400109T090000Z\nRRULE:FREQ=DAILY\nSUMMARY:secret\nATTENDEE:mailto:secret@a.test\n\
        BEGIN:VALARM\nTRIGGER:-PT5M\nEND:VALARM\nEND:VEVENT\nEND:VCALENDAR\n";

    async fn open(test: &TestStore, user: usize, owner: usize) -> Collection {
        let groupware = Groupware::new(test.store.clone(), Arc::new(platform::InlinePool));
        let home = groupware
            .home(&test.accounts[user], &test.accounts[owner])
            .await
            .unwrap();
        home.collection(Kind::Calendar, DEFAULT).await.unwrap()
    }

    /// The first user's calendar with this object, as the second user sees it.
    async fn shared(test: &TestStore, text: &str, rights: Rights) -> Collection {
        let own = open(test, 0, 0).await;
        own.put("a", text.into(), &Condition::Any, ScheduleTag::New)
            .await
            .unwrap();
        own.share("user2@example.test", Some(rights)).await.unwrap();
        open(test, 1, 0).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_private_event_shows_only_its_time_and_cannot_be_changed() {
        let test = TestStore::new(2).await;
        let token = shared(&test, EVENT, Rights::Write).await.sync_token;
        let calendar = shared(&test, &EVENT.replace("PUBLIC", "CONFIDENTIAL"), Rights::Write).await;
        let Object { entry, bytes } = calendar.get("a").await.unwrap().unwrap();
        assert_eq!(
            vobject::validate(vobject::Format::Calendar, &bytes).unwrap(),
            entry.summary
        );
        let text = String::from_utf8(bytes).unwrap();
        assert!(
            text.contains("DTSTART:20400109T090000Z\r\nRRULE") && !text.contains("secret"),
            "{text}"
        );
        assert_eq!(
            calendar.changes(Some(&token), 9).await.unwrap().changed[0].etag,
            entry.etag
        );
        let (any, own) = (Condition::Any, open(&test, 1, 1).await);
        assert!(matches!(calendar.delete("a", &any).await, Err(Error::Denied)));
        assert!(matches!(
            calendar.move_to("a", &any, &own, "a", true).await,
            Err(Error::Denied)
        ));
        assert!(matches!(
            calendar.put("a", EVENT.into(), &any, ScheduleTag::New).await,
            Err(Error::Denied)
        ));
        assert!(calendar.find_uid("secret").await.unwrap().is_none());
        let task = EVENT.replace("PUBLIC", "PRIVATE").replace("VEVENT", "VTODO");
        assert!(
            shared(&test, &task, Rights::Write)
                .await
                .entries()
                .await
                .unwrap()
                .is_empty()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_gets_no_alarms_and_cannot_write_that_copy_back() {
        let test = TestStore::new(2).await;
        let reading = shared(&test, EVENT, Rights::Read).await;
        let Object { entry, bytes } = reading.get("a").await.unwrap().unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.contains("SUMMARY:secret") && !text.contains("VALARM"), "{text}");
        let writing = shared(&test, EVENT, Rights::Write).await;
        let written = writing
            .put("a", bytes, &Condition::ETag(entry.etag.clone()), ScheduleTag::New)
            .await;
        assert!(matches!(written, Err(Error::PreconditionFailed)));
        assert!(matches!(
            writing.changes(Some(&reading.sync_token), 9).await,
            Err(Error::InvalidToken)
        ));
        assert_eq!(writing.get("a").await.unwrap().unwrap().bytes, EVENT.as_bytes());
    }
}
