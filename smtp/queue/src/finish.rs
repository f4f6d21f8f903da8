//! What came of an attempt, as the group is told.
//!
//! First the report to the sender comes into the same queue, then the end of the attempt is written down: nobody is called failed of whom the
//! sender does not hear. What breaks in between has the attempt made again, and the same report has the same id then, so that the queue takes
//! it once. The group is told again and again until the attempt's deadline ([`commit_result`]): only when that fails too is anything sent a second time.

use std::collections::VecDeque;
use std::time::Duration;

use core_types::limits::QUEUE_FIRST_RETRY;
use core_types::{GroupId, QueueId, UnixMillis};
use mailstore::{MailStore, StoreError, ToQueue};
use state::MailboxOp;
use state::mailbox::Reader;
use state::rows::{QueueEntry, RecipientState};
use tokio::time::{Instant, timeout_at};

use crate::schedule::millis;
use crate::scheduler::EntryRef;
use crate::times::Times;
use crate::worker::Worker;

/// The end of an attempt.
pub(crate) struct Finished {
    pub(crate) entry: QueueId,
    /// The new state of recipients, by their index in the entry.
    pub(crate) results: Vec<(u32, RecipientState)>,
    /// When to try the rest again.
    pub(crate) next_attempt: UnixMillis,
    pub(crate) report: Option<AttemptReport>,
    /// What was delivered may be delivered again, since a mailbox here takes it once.
    pub(crate) is_repeatable: bool,
    /// Why what the report says was put off.
    pub(crate) put_off: Option<String>,
}

/// The mail that an attempt causes.
pub(crate) struct AttemptReport {
    /// What is not known to be queued yet: the sender's DSN, and undeliverable mail with its notices.
    pub(crate) messages: VecDeque<ToQueue>,
    /// The failed message that has waited for this entry, its DSN. It is dropped after the messages are queued.
    pub(crate) keeper: Option<QueueId>,
    /// It says that the entry is delayed.
    pub(crate) is_delay: bool,
    /// It says that another server has the message, which no later attempt will say.
    pub(crate) is_of_success: bool,
    /// The first of the messages may be in the queue already.
    pub(crate) may_be_there: bool,
}

impl Finished {
    /// Has the group write it down, before the deadline. A report for which there is no room, or that the group does not take, is put off, and
    /// with it whatever it says; not while it may be on its way, nor where it cannot be made again, unless this is the last time (`is_last`).
    pub(crate) async fn propose(
        &mut self,
        store: &MailStore,
        group: GroupId,
        now: UnixMillis,
        (deadline, is_last): (Instant, bool),
    ) -> Result<(), StoreError> {
        let proposed = timeout_at(deadline, self.propose_now(store, group, now, is_last));
        proposed.await.unwrap_or(Err(StoreError::Unknown))
    }

    async fn propose_now(
        &mut self,
        store: &MailStore,
        group: GroupId,
        now: UnixMillis,
        is_last: bool,
    ) -> Result<(), StoreError> {
        let is_new = self.report.as_ref().is_some_and(|report| !report.may_be_there);
        if is_new && !self.is_wanted(store, group).await? {
            return self
                .propose_without(store, group, now, "an administrator holds it")
                .await;
        }
        if let Some(report) = &mut self.report {
            while let Some(message) = report.messages.front() {
                let may_be_there = std::mem::replace(&mut report.may_be_there, true);
                match store.put_into_queue(group, message, may_be_there).await {
                    Ok(()) => {
                        report.messages.pop_front();
                        // Once all are queued, it is too late for a hold to stop the report.
                        report.may_be_there = report.messages.is_empty();
                    }
                    Err(StoreError::Unknown) => return Err(StoreError::Unknown),
                    Err(error) => {
                        report.may_be_there = may_be_there;
                        if !is_last && (may_be_there || report.is_of_success) {
                            return Err(error);
                        }
                        return self.propose_without(store, group, now, &error.to_string()).await;
                    }
                }
            }
            if let Some(entry) = report.keeper {
                let action = state::command::QueueAction::Drop;
                match store
                    .propose_queue_op(group, MailboxOp::QueueControl { entry, action }, now)
                    .await
                {
                    Ok(_) | Err(StoreError::Refused(_)) => report.keeper = None,
                    Err(error) => return Err(error),
                }
            }
            if report.is_delay {
                let told = MailboxOp::DelayTold { entry: self.entry };
                store.propose_queue_op(group, told, now).await?;
            }
        }
        self.propose_results(store, group, now, self.results.clone()).await
    }

    fn has_unrecorded_delivery(&self, entry: &QueueEntry) -> bool {
        let mut waiting = (0..).zip(&entry.recipients).filter(|(_, it)| it.is_waiting());
        !self.is_repeatable && waiting.any(|(index, _)| self.results.contains(&(index, RecipientState::Done)))
    }

    /// Whether the entry is there still, and nobody holds it.
    async fn is_wanted(&self, store: &MailStore, group: GroupId) -> Result<bool, StoreError> {
        let groups = store.groups();
        groups.read_barrier(group, QUERY_TIMEOUT).await?;
        let entry = groups.query(group, |view| Reader::new(view).queue_entry(self.entry));
        Ok(entry.await?.is_some_and(|entry| entry.held.is_none()))
    }

    async fn propose_without(
        &mut self,
        store: &MailStore,
        group: GroupId,
        now: UnixMillis,
        reason: &str,
    ) -> Result<(), StoreError> {
        tracing::warn!(queue_id = %self.entry, reason, "cannot send a DSN; will retry");
        let results = self.results.iter().cloned();
        let results = results.map(|(index, state)| (index, self.without_report(state, reason)));
        let results = results.collect();
        self.propose_results(store, group, now, results).await?;
        self.put_off = Some(reason.to_owned());
        Ok(())
    }

    async fn propose_results(
        &self,
        store: &MailStore,
        group: GroupId,
        now: UnixMillis,
        results: Vec<(u32, RecipientState)>,
    ) -> Result<(), StoreError> {
        let finished = MailboxOp::AttemptFinished {
            entry: self.entry,
            results,
            next_attempt: self.next_attempt,
        };
        store.propose_queue_op(group, finished, now).await.map(drop)
    }

    fn without_report(&self, state: RecipientState, reason: &str) -> RecipientState {
        match state {
            // What another server has must not be sent again for a report's sake.
            RecipientState::Done if !self.is_repeatable => state,
            RecipientState::Waiting(_) => state,
            _ => RecipientState::Waiting(Some(format!("no report could be sent: {reason}"))),
        }
    }
}

/// The result of an attempt that the group has not committed yet.
pub(crate) struct UncommittedResult {
    word: AttemptResult,
    /// When it is told no more: from then on anybody may try the entry.
    deadline: Instant,
}

enum AttemptResult {
    Finished(Finished),
    /// There was no attempt, whatever was announced.
    Abandoned,
}

impl UncommittedResult {
    pub(crate) fn finished(finished: Finished, deadline: Instant) -> Self {
        let word = AttemptResult::Finished(finished);
        Self { word, deadline }
    }

    pub(crate) fn abandoned(deadline: Instant) -> Self {
        let word = AttemptResult::Abandoned;
        Self { word, deadline }
    }
}

/// Tells a group what came of an attempt, until it knows or the deadline has come; whether the entry needs no other look. Nobody
/// may try it meanwhile.
pub(crate) async fn commit_result(
    worker: &Worker,
    times: &Times,
    entry: EntryRef,
    mut untold: UncommittedResult,
) -> bool {
    let EntryRef { group, id } = entry;
    let (store, begun) = (&worker.store, Instant::now());
    while Instant::now() + TELL_AGAIN_AFTER < untold.deadline {
        tokio::time::sleep(TELL_AGAIN_AFTER).await;
        let now = times.now(store, group).await;
        let told = match &mut untold.word {
            AttemptResult::Finished(finished) => {
                // It may have been told the first time, though no answer came; then another node may be trying the entry by now.
                let shown = store
                    .groups()
                    .query(group, |view| Reader::new(view).queue_entry(id))
                    .await;
                // After the lease has ended, a delivery is still recorded: that stops another node's attempt.
                let is_ours = |entry: QueueEntry| {
                    entry.attempt.is_some_and(|(node, _)| node == worker.node)
                        || finished.has_unrecorded_delivery(&entry)
                };
                if shown.is_ok_and(|entry| !entry.is_some_and(is_ours)) {
                    return true;
                }
                // Not before this node has let go of it.
                let soonest = now.saturating_add(millis(QUEUE_FIRST_RETRY));
                finished.next_attempt = finished.next_attempt.max(soonest);
                let is_last = begun.elapsed() >= REPORT_TIMEOUT || Instant::now() + REPORT_TIMEOUT >= untold.deadline;
                let limits = (untold.deadline, is_last);
                let told = finished.propose(store, group, now, limits).await.map(|()| true);
                if let Some(reason) = finished.put_off.as_ref().filter(|_| told.is_ok()) {
                    tracing::info!(queue_id = %id, reason, "cannot send a DSN; recipients logged as failed will be retried");
                }
                told
            }
            // An announcement in doubt may become ours yet, and what was never tried may be due still.
            AttemptResult::Abandoned => {
                let abandoned = MailboxOp::AbandonAttempts {
                    node: worker.node,
                    entries: vec![id],
                };
                store.propose_queue_op(group, abandoned, now).await.map(|_| false)
            }
        };
        match told {
            Ok(is_settled) => return is_settled,
            Err(error) => {
                tracing::debug!(queue_id = %id, %error, "the result of a delivery attempt is not committed yet")
            }
        }
    }
    tracing::warn!(queue_id = %id, "the result of a delivery attempt was not committed; the entry will be retried");
    false
}

/// How long it is waited for what the group knows of an entry.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long it is tried to put a report into the queue before an attempt's end is written down without it. Reason: a node that dies
/// meanwhile has the message sent again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before the group is told again.
const TELL_AGAIN_AFTER: Duration = Duration::from_secs(1);
