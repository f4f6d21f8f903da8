//! For push: whether a device is yet to be told of a reminder, and whether a page should look again.

use core_types::BoxFuture;
use groupware::records::OBJECT;
use mailstore::{AccountMail, StoreError};
use state::records::Version;

use crate::schedule::{Schedule, is_timely};
use crate::{CALENDARS, now};

/// The id of the last reminder, if it is recent and this push subscription has not been told of it.
pub fn unpushed<'a>(mail: &'a AccountMail, subscription: &'a str) -> BoxFuture<'a, Result<Option<String>, StoreError>> {
    Box::pin(async move {
        let Schedule {
            last_shown,
            sent,
            pushed,
            ..
        } = mail.load::<Schedule>("").await?.value;
        let is_recent = |id: &String| sent.get(id).is_some_and(|time| is_timely(*time, now(mail.store())));
        Ok(last_shown.filter(|id| is_recent(id) && !pushed.contains(subscription)))
    })
}

/// Notes that a subscription has been told of a reminder, so that no other node tells it again.
pub fn note_pushed<'a>(
    mail: &'a AccountMail,
    subscription: &'a str,
    reminder: &'a str,
) -> BoxFuture<'a, Result<(), StoreError>> {
    Box::pin(async move {
        let note = |record: &mut directory::Typed<Schedule>| {
            let schedule = &mut record.value;
            if schedule.last_shown.as_deref() != Some(reminder) || schedule.pushed.contains(subscription) {
                return Ok(false);
            }
            if schedule.pushed.len() >= PUSHED_MAX {
                schedule.pushed.pop_first();
            }
            Ok(schedule.pushed.insert(subscription.to_owned()))
        };
        mail.update("", note).await.map(drop)
    })
}

/// The account's record version, and whether one of its calendar objects may have changed after `since`.
pub fn calendar_changes(
    mail: &AccountMail,
    since: Option<Version>,
) -> BoxFuture<'_, Result<(Version, bool), StoreError>> {
    Box::pin(async move {
        if let Some(since) = since
            && let Some(page) = mail.record_changes(OBJECT, CALENDARS, since, 1).await?
            && !page.more
        {
            return Ok((page.version, !page.changes.is_empty()));
        }
        Ok((mail.records(OBJECT, CALENDARS, None, 1).await?.version, true))
    })
}

/// More than the subscriptions that a user can have and create within the hour.
const PUSHED_MAX: usize = 200;
