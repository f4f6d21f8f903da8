//! Works off an account's notices: delivered calendar mail, and the bookings of a room.
//!
//! A notice is deleted after its work, which can be repeated without a second effect. So it needs no lease.

use std::time::Duration;

use core_types::UnixMillis;
use mailstore::{AccountMail, CalendarNotice, StoreError};
use state::records::{Expected, Record};
use tokio::time::{Instant, timeout};
use worker::Worker;

use crate::records::{removal, text_of};
use crate::sending::{LIFETIME_MILLIS, RETRY_AFTER, STANDBY_MILLIS};
use crate::{Error, Scheduling, job, rooms, until_unchanged};

impl Scheduling {
    /// Looks after the notices that this node writes, in case no node of the account's group does.
    pub(crate) async fn follow_mail(&self) {
        let mut accounts = self.store().watch_calendar_mail();
        while let Some(account) = accounts.recv().await {
            self.outbox.wake_itip(account);
        }
    }

    /// Handles the notices that are due, oldest first. Returns the time until the next pass, if one is needed.
    pub(crate) async fn pass_notices(&self, mail: &AccountMail, is_first: bool, worker: &Worker) -> Option<Duration> {
        let (run, end) = (worker.start(), Instant::now() + PASS_TIME);
        let fail = |error: Error| {
            if !error.is_conflict() {
                let address = &mail.account().address;
                run.fail(&format!("cannot update the calendars of {address}: {error}"));
            }
            RETRY_AFTER
        };
        let records = match outbox::list_records(mail, CalendarNotice::KIND, CalendarNotice::PREFIX).await {
            Ok(records) => records,
            Err(error) => return Some(fail(error.into())),
        };
        let mut waits = Vec::new();
        for record in &records {
            if Instant::now() >= end {
                return Some(Duration::ZERO);
            }
            let result = Box::pin(self.advance_notice(mail, record, is_first)).await;
            waits.push(result.unwrap_or_else(fail));
        }
        waits.into_iter().min()
    }

    async fn advance_notice(&self, mail: &AccountMail, record: &Record, is_first: bool) -> Result<Duration, Error> {
        let now = self.store().clock().now().0;
        if let Some(mut notice) = CalendarNotice::parse(text_of(record)) {
            let turn = notice.due.0.saturating_add(if is_first { 0 } else { STANDBY_MILLIS });
            if now < turn {
                return Ok(Duration::from_millis(turn - now));
            }
            let created = record.name.strip_prefix(CalendarNotice::PREFIX).and_then(job::time_of);
            let age = now.saturating_sub(created.unwrap_or(now));
            let late = || StoreError::Unavailable("the calendar did not answer in time".to_owned()).into();
            let result = timeout(STEP_TIME, self.handle_notice(mail, record, &notice)).await;
            match result.unwrap_or_else(|_| Err(late())) {
                Err(error) if error.is_temporary() && age < LIFETIME_MILLIS => {
                    notice.due = UnixMillis(now + (age / 4).clamp(1000, PAUSE_MILLIS_MAX));
                    let later = notice.put(&record.name, Expected::Version(record.version));
                    mail.change_records(vec![later]).await?;
                    return Err(error);
                }
                Err(error) => {
                    let (account, topic) = (mail.account().address.to_string(), notice.topic.as_str());
                    tracing::warn!(account, topic, reason = error.to_string(), "cannot update a calendar");
                }
                Ok(()) => {}
            }
        }
        mail.change_records(vec![removal(CalendarNotice::KIND, &record.name)])
            .await?;
        Ok(Duration::ZERO)
    }

    async fn handle_notice(&self, mail: &AccountMail, record: &Record, notice: &CalendarNotice) -> Result<(), Error> {
        let (account, subject) = (mail.account(), notice.subject.as_str());
        match notice.topic.as_str() {
            CalendarNotice::MAIL => Box::pin(self.handle_mail(account.id, subject)).await,
            rooms::BOOK => until_unchanged(|| self.book(account, subject)).await,
            rooms::MERGED => Box::pin(self.report_double_bookings(account, record)).await,
            _ => Ok(()),
        }
    }
}

/// After this time a pass takes no further notice, so that the account's invitations get their turn.
const PASS_TIME: Duration = Duration::from_secs(2);
/// The time for one notice.
const STEP_TIME: Duration = Duration::from_secs(20);
/// The longest pause after a temporary failure.
const PAUSE_MILLIS_MAX: u64 = 60_000;
