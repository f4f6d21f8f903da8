//! Works off an account's notices: delivered calendar mail, the bookings of a room, the checks of meetings, and the
//! revocations that its heirs must get.
//!
//! A notice is deleted after its work, which can be repeated without a second effect. So it needs no lease.

use std::time::Duration;

use core_types::UnixMillis;
use groupware::{MeetingCheck, Revocation};
use mailstore::{AccountMail, CalendarNotice, StoreError};
use state::records::{Expected, Record};
use tokio::time::{Instant, timeout};
use worker::Worker;

use crate::checks::Progress;
use crate::merges::MERGE_MILLIS;
use crate::records::{removal, text_of};
use crate::rooms::{BOOK, BOOK_QUIETLY, MERGED, Manner};
use crate::sending::{LIFETIME_MILLIS, RETRY_AFTER, STANDBY_MILLIS};
use crate::{Error, Scheduling, job, leaver, until_unchanged};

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
        let (mut waits, mut is_booking_held) = (Vec::new(), false);
        for record in &records {
            if Instant::now() >= end {
                return Some(Duration::ZERO);
            }
            let result = Box::pin(self.advance_notice(mail, record, is_first, &mut is_booking_held)).await;
            waits.push(result.unwrap_or_else(fail));
        }
        waits.into_iter().min()
    }

    /// `is_booking_held` tells that an earlier request waits for the room. No later one may take its time meanwhile.
    async fn advance_notice(
        &self,
        mail: &AccountMail,
        record: &Record,
        is_first: bool,
        is_booking_held: &mut bool,
    ) -> Result<Duration, Error> {
        let now = self.store().clock().now().0;
        if let Some(mut notice) = CalendarNotice::parse(text_of(record)) {
            let turn = notice.due.0.saturating_add(if is_first { 0 } else { STANDBY_MILLIS });
            if now < turn {
                return Ok(Duration::from_millis(turn - now));
            }
            let created = record.name.strip_prefix(CalendarNotice::PREFIX).and_then(job::time_of);
            let age = now.saturating_sub(created.unwrap_or(now));
            let pause = (age / 4).clamp(PAUSE_MILLIS_MIN, PAUSE_MILLIS_MAX);
            let is_booking = [BOOK, BOOK_QUIETLY].contains(&notice.topic.as_str());
            if is_booking && *is_booking_held {
                return Ok(Duration::from_millis(pause));
            }
            let (count, is_list) = (notice.subject.split(' ').count(), is_list(&notice));
            let result = match is_list {
                true => self.work_off_list(mail, &mut notice, age).await,
                false => in_time(self.handle_notice(mail, record, &notice, age)).await,
            };
            let never_expires = notice.topic == Revocation::TOPIC;
            let has_advanced = notice.subject.split(' ').count() < count;
            match result {
                Ok(Progress::Waiting) if !is_list => {
                    *is_booking_held |= is_booking;
                    return Ok(Duration::from_millis(pause.min(POLL_MILLIS_MAX)));
                }
                Ok(Progress::Done) => {}
                result
                    if (age < LIFETIME_MILLIS || never_expires)
                        && result.as_ref().err().is_none_or(Error::is_temporary) =>
                {
                    let pause = match result {
                        Ok(_) if has_advanced => 0,
                        Ok(_) => pause,
                        Err(_) => pause.max(1000),
                    };
                    notice.due = UnixMillis(now + pause);
                    let later = notice.put(&record.name, Expected::Version(record.version));
                    mail.change_records(vec![later]).await?;
                    return result.map(|_| Duration::from_millis(pause));
                }
                Ok(Progress::Waiting) => {}
                Err(error) => warn(mail, &notice, &error),
            }
        }
        mail.change_records(vec![removal(CalendarNotice::KIND, &record.name)])
            .await?;
        Ok(Duration::ZERO)
    }

    async fn handle_notice(
        &self,
        mail: &AccountMail,
        record: &Record,
        notice: &CalendarNotice,
        age: u64,
    ) -> Result<Progress, Error> {
        let (account, subject) = (mail.account(), notice.subject.as_str());
        match notice.topic.as_str() {
            CalendarNotice::MAIL => Box::pin(self.handle_mail(account.id, subject)).await?,
            topic @ (BOOK | BOOK_QUIETLY) => {
                let manner = Manner {
                    is_quiet: topic == BOOK_QUIETLY,
                    may_wait: age < BOOKING_WAIT_MILLIS,
                };
                return until_unchanged(|| self.book(account, subject, manner)).await;
            }
            MERGED => {
                Box::pin(self.review_room(account, MERGE_MILLIS)).await?;
                Box::pin(self.report_double_bookings(account, record)).await?;
            }
            topic if MeetingCheck::is_held(topic) => return self.advance_held_checks(account, notice).await,
            Revocation::TOPIC if !self.groupware.pass_on_revocation(account, subject).await? => {
                return Ok(Progress::Waiting);
            }
            _ => {}
        }
        Ok(Progress::Done)
    }

    /// Works on the words of a subject for a while, and leaves those that are not done. One that cannot be done now
    /// goes to the end, so that it holds up no other.
    async fn work_off_list(
        &self,
        mail: &AccountMail,
        notice: &mut CalendarNotice,
        age: u64,
    ) -> Result<Progress, Error> {
        let (account, end) = (mail.account(), Instant::now() + PASS_TIME);
        let (mut untried, mut again, mut failure) = (Vec::new(), Vec::new(), None);
        for word in notice.subject.split(' ') {
            if Instant::now() >= end {
                untried.push(word);
                continue;
            }
            let is_removal = notice.topic == leaver::REMOVED;
            let step = || async move {
                match MeetingCheck::parse(word) {
                    _ if is_removal => self.note_removal(account, word, age < REMOVAL_MILLIS).await,
                    Some(check) => self.check(account, check).await,
                    None => Ok(Progress::Done),
                }
            };
            match in_time(until_unchanged(step)).await {
                Ok(Progress::Done) => {}
                Ok(Progress::Waiting) => again.push(word),
                Err(error) if error.is_temporary() => {
                    again.push(word);
                    failure = Some(error);
                }
                Err(error) => warn(mail, notice, &error),
            }
        }
        untried.append(&mut again);
        notice.subject = untried.join(" ");
        match failure {
            Some(error) => Err(error),
            None if notice.subject.is_empty() => Ok(Progress::Done),
            None => Ok(Progress::Waiting),
        }
    }
}

/// Whether each word of the subject is a piece of work.
fn is_list(notice: &CalendarNotice) -> bool {
    [MeetingCheck::TOPIC, leaver::REMOVED].contains(&notice.topic.as_str())
}

async fn in_time(step: impl Future<Output = Result<Progress, Error>>) -> Result<Progress, Error> {
    let late = || StoreError::Unavailable("the calendar did not answer in time".to_owned()).into();
    timeout(STEP_TIME, step).await.unwrap_or_else(|_| Err(late()))
}

fn warn(mail: &AccountMail, notice: &CalendarNotice, error: &Error) {
    let (account, topic) = (mail.account().address.to_string(), notice.topic.as_str());
    tracing::warn!(account, topic, reason = error.to_string(), "cannot update a calendar");
}

/// After this time a pass takes no further notice, so that the account's invitations get their turn.
const PASS_TIME: Duration = Duration::from_secs(2);
/// The time for one notice, or one of its words.
const STEP_TIME: Duration = Duration::from_secs(20);
/// The pause before a notice is tried again. It grows with the notice's age.
const PAUSE_MILLIS_MIN: u64 = 250;
const PAUSE_MILLIS_MAX: u64 = 60_000;
/// The longest pause of a notice that waits without being written again.
const POLL_MILLIS_MAX: u64 = 2000;
/// How long a request waits for a change of the booking in its way. Reason: it outlasts a deferred cancellation.
const BOOKING_WAIT_MILLIS: u64 = 2 * job::DEFERRAL_MILLIS;
/// If an account still exists this long after its removal was announced, the removal has failed.
const REMOVAL_MILLIS: u64 = 10 * 60 * 1000;
