//! The worker. The outbox's scan asks for each account whether it needs a pass, so the others cost no timer.

use std::sync::Arc;
use std::time::Duration;

use core_types::{AccountId, BoxFuture, Leads};
use directory::RecordType;
use groupware::records::{COLLECTION, OBJECT};
use mailstore::{AccountMail, Preferences, StoreError};
use outbox::{NeedsPass, Outbox, SCAN_INTERVAL, STANDBY};
use serde::Deserialize;
use state::records::{Reader, RecordKey, Value, Version};
use state::{ReadError, Refusal};
use worker::Worker;

use crate::schedule::{Current, Schedule};
use crate::{CALENDARS, Reminders, mail, now};

/// The part of a [`Schedule`] that the scan reads.
#[derive(Default, Deserialize)]
struct Head {
    version: Option<Version>,
    next: Option<i64>,
}

impl Reminders {
    /// For [`Outbox::with_reminders`].
    #[must_use]
    pub fn probe(&self) -> NeedsPass {
        let reminders = self.clone();
        Arc::new(move |account: AccountId, records: Reader<'_>| reminders.needs_pass(account, records))
    }

    /// Sends the reminders when they are due. `leads` tells whether this node leads a group. It needs [`Outbox::run`],
    /// and never returns.
    pub fn run(self, outbox: Outbox, leads: Leads, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let worker = Arc::new(worker);
            let pass = |mail: AccountMail, is_first: bool| -> BoxFuture<'static, Option<Duration>> {
                let (reminders, worker) = (self.clone(), Arc::clone(&worker));
                Box::pin(async move {
                    let run = worker.start();
                    reminders.pass(&mail, is_first).await.unwrap_or_else(|error| {
                        if !matches!(error, StoreError::Refused(Refusal::RecordConflict(_))) {
                            run.fail(&format!(
                                "cannot send the reminders of {}: {error}",
                                mail.account().address
                            ));
                        }
                        Some(RETRY_AFTER)
                    })
                })
            };
            outbox.run_reminders(leads, &pass).await;
        })
    }

    /// Whether a reminder is due soon, or the schedule is out of date. It parses no object.
    pub(crate) fn needs_pass(&self, account: AccountId, records: Reader<'_>) -> Result<bool, ReadError> {
        let (stored, now) = (records.get(&RecordKey::new(Schedule::KIND, ""))?, now(self.store()));
        let draft = self.draft(account, stored.as_ref().map(|it| it.version));
        let Head { version, next } = match (draft, stored.map(|it| it.value)) {
            (Some(draft), _) if draft.since + DRAFT_AGE <= now => return Ok(true),
            (Some(draft), _) => Head {
                version: draft.schedule.version,
                next: draft.schedule.next,
            },
            (None, Some(Value::Bytes(bytes))) => serde_json::from_slice(&bytes).unwrap_or_default(),
            (None, _) => return Ok(!records.list(OBJECT, CALENDARS, None, 1)?.records.is_empty()),
        };
        let Some(since) = version.filter(|_| next.is_none_or(|next| next > now + LOOKAHEAD)) else {
            return Ok(true);
        };
        // The last two hold the time zone.
        for (kind, prefix) in [(OBJECT, CALENDARS), (Preferences::KIND, ""), (COLLECTION, CALENDARS)] {
            let Some(page) = records.changes(kind, prefix, since, 1)? else {
                return Ok(true);
            };
            let lag = page.version.counter.saturating_sub(since.counter);
            if page.more || !page.changes.is_empty() || lag > LAG_MAX {
                return Ok(true);
            }
            if next.is_none() {
                break;
            }
        }
        Ok(false)
    }

    /// Sends what is due. Returns the time until the next pass, unless a scan comes before that.
    pub(crate) async fn pass(&self, mail: &AccountMail, is_first: bool) -> Result<Option<Duration>, StoreError> {
        let (standby, draft_age) = match is_first {
            true => (0, DRAFT_AGE),
            false => (STANDBY.as_secs().cast_signed(), 3 * DRAFT_AGE),
        };
        let is_due = |it: &Current| it.record.value.next.is_some_and(|next| next + standby <= it.owner.now);
        let mut current = Box::pin(self.current(mail)).await?;
        if is_due(&current) {
            // After an outage this waits for the merge of a survivor, which may have sent them.
            mail.sync().await?;
            current = Box::pin(self.current(mail)).await?;
        }
        let (sends, now) = (is_due(&current), current.owner.now);
        if sends {
            Box::pin(send(&mut current)).await?;
        }
        let next = current.record.value.next.filter(|next| *next <= now + LOOKAHEAD);
        if sends || current.unsaved_since.is_some_and(|since| since + draft_age <= now) {
            mail.save(current.record).await?;
        }
        let clock = Duration::from_millis(self.store().clock().now().0);
        Ok(next.map(|next| Duration::from_secs((next + standby).max(0).unsigned_abs()).saturating_sub(clock)))
    }
}

/// Mail goes first, and can be repeated. Pushes follow from the stored schedule.
async fn send(Current { record, owner, .. }: &mut Current) -> Result<(), StoreError> {
    let (schedule, now) = (&mut record.value, owner.now);
    for name in schedule.due_by(now) {
        let (object, mut mailed) = (owner.object(&name).await?, None);
        let may_mail = schedule.sent_count(&object) < OBJECT_MAILS_MAX;
        for alarm in object.alarms.ringing.values() {
            if !schedule.is_unsent(&object, alarm, now) {
                continue;
            }
            schedule.sent.insert(object.id_of(alarm), alarm.time);
            if alarm.is_shown {
                schedule.last_shown = Some(object.id_of(alarm));
                schedule.pushed.clear();
            }
            if alarm.is_mailed || (owner.wants_mail && !alarm.is_repeat) {
                mailed = Some(alarm);
            }
        }
        // Of several that are late, the last says it all.
        if let Some(alarm) = mailed.filter(|_| may_mail) {
            mail::deliver(owner, &schedule.locale.language, &object, alarm).await?;
        }
        schedule.note(&name, &object, now);
    }
    schedule.trim(now);
    Ok(())
}

/// An account has a timer from this long before its next reminder.
const LOOKAHEAD: i64 = 2 * SCAN_INTERVAL.as_secs().cast_signed();
/// After this, the leader stores a draft.
pub(crate) const DRAFT_AGE: i64 = 600;
/// Changes of other records that each look at an account may have to pass over.
const LAG_MAX: u64 = 100;
/// An object that has had this many reminders within the hour gets no further mail.
const OBJECT_MAILS_MAX: usize = 4;
const RETRY_AFTER: Duration = Duration::from_secs(2);
