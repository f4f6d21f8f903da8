//! One attempt at one entry: announced, tried, written down with its report.
//!
//! Invariants: nothing is tried before its lease is committed, nor beyond its deadline. Whatever breaks in between leaves a
//! recipient here waiting, and the next attempt repeats the same GUIDs. What another server has taken is called done in any case. How the
//! group is told: [`crate::finish`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use core_types::limits::{QUEUE_ATTEMPT_TIME, QUEUE_FIRST_RETRY, QUEUE_LEASE, QUEUE_REPLY_CHARS_MAX};
use core_types::{Address, NodeId, QueueId, UnixMillis};
use listener::Shutdown;
use mailauth::Provenance;
use mailstore::{HeaderKeys, StoreError, ToQueue};
use relay::{Fate, Outcome, Status};
use state::mailbox::Reader;
use state::rows::{Destination, QueueEntry, QueuedRecipient, RecipientState};
use state::{MailboxOp, Refusal};
use tokio::time::Instant;

use crate::batch::Seat;
use crate::body::QueuedBody;
use crate::dsn::{Action, Origin, Reported};
use crate::finish::{AttemptReport, Finished, UncommittedResult};
use crate::permission::LeaseCheck;
use crate::remote::RelayResult;
use crate::report::{Elsewhere, Reporter};
use crate::schedule::{is_expired, is_late, millis, pause, throttled_pause, until_news, vary};
use crate::scheduler::{End, EntryRef, Silence, Start};
use crate::times::Times;
use crate::undeliverable::{Failures, forwarder, hash};
use crate::worker::Worker;
use crate::{claim, lease, local, paced, remote, split};

/// An entry with what is to be done for it now.
struct Attempt<'a> {
    worker: &'a Worker,
    times: &'a Arc<Times>,
    shutdown: &'a Shutdown,
    start: &'a Start,
    entry: &'a QueueEntry,
    /// Its recipients have their mailboxes here: they always had, or they have moved here while it waited.
    is_here: bool,
    /// The recipients that are not settled, by their index in the entry.
    waiting: Vec<(u32, &'a QueuedRecipient)>,
    /// When its start was proposed, unless it has the first lease.
    leased_at: Option<Instant>,
    deadline: Instant,
}

/// Tries an entry once.
///
/// # Errors
/// [`StoreError`] when the entry cannot be read: nothing was tried.
pub(crate) async fn attempt(
    worker: &Worker,
    times: &Arc<Times>,
    shutdown: &Shutdown,
    start: &Start,
    seat: Seat,
) -> Result<(End, Option<UncommittedResult>), StoreError> {
    let EntryRef { group, id } = start.entry;
    let groups = worker.store.groups();
    let Some(entry) = read(worker, start.entry).await? else {
        return Ok((End::NotTried, None));
    };
    if Box::pin(paced::hold_if_barred(&worker.store, group, &entry)).await? {
        return Ok((End::NotTried, None));
    }
    let time = match entry.destination {
        Destination::Local => QUEUE_ATTEMPT_TIME,
        Destination::Remote(_) => worker.relay_time,
    };
    let begun = Instant::now();
    let deadline = begun + time;
    let now = times.now(&worker.store, group).await;
    let has_lease = lease::has_first(worker, group, &entry, now);
    let announced = if has_lease {
        Ok(Some(QueueEntry { attempts: 1, ..entry }))
    } else {
        announce(worker, start.entry, now, time).await
    };
    let entry = match announced {
        Ok(Some(entry)) if !claim::awaits_takeover(groups.as_ref(), group, &entry).await => entry,
        // The others went away meanwhile, and may not have heard of it.
        Ok(Some(_)) => return Ok((End::NotTried, Some(UncommittedResult::abandoned(deadline)))),
        Ok(None) => return Ok((End::NotTried, None)),
        Err(error) => {
            tracing::warn!(%group, queue_id = %id, %error, "cannot record the start of a delivery attempt");
            // It may have been committed all the same: nobody is to wait for its deadline.
            return Ok((End::NotTried, Some(UncommittedResult::abandoned(deadline))));
        }
    };
    let recipients = (0..).zip(&entry.recipients);
    let mut waiting: Vec<_> = recipients.filter(|(_, recipient)| recipient.is_waiting()).collect();
    let is_here = match &entry.destination {
        Destination::Local => true,
        Destination::Remote(domain) => {
            let chosen = split::choose(worker.store.directory(), domain, entry.attempts, &mut waiting);
            // Who cannot tell takes it for what it was.
            Box::pin(chosen).await.unwrap_or(false)
        }
    };
    let attempt = Attempt {
        worker,
        times,
        shutdown,
        start,
        entry: &entry,
        is_here,
        waiting,
        leased_at: (!has_lease).then_some(begun),
        deadline,
    };
    let silence = start.silence.as_deref().filter(|_| !attempt.is_here);
    Ok(attempt.run(silence, seat).await)
}

/// Takes the lease for an attempt of up to `time`. Returns the entry as it is then, unless it is not to be tried.
async fn announce(
    worker: &Worker,
    entry: EntryRef,
    now: UnixMillis,
    time: Duration,
) -> Result<Option<QueueEntry>, StoreError> {
    let lease = if lease::is_renewable(worker, entry.group).await {
        QUEUE_LEASE
    } else {
        time
    };
    let started = MailboxOp::AttemptStarted {
        entry: entry.id,
        node: worker.node,
        deadline: now.saturating_add(millis(lease)),
    };
    match worker.store.propose_queue_op(entry.group, started, now).await {
        // The replica here may have been behind until now: what it showed as waiting may be settled.
        Ok(Some(_)) => read(worker, entry).await,
        // Dropped, held, or tried by another node meanwhile.
        Ok(None) | Err(StoreError::Refused(Refusal::InUse(_))) => Ok(None),
        Err(error) => Err(error),
    }
}

async fn read(worker: &Worker, EntryRef { group, id }: EntryRef) -> Result<Option<QueueEntry>, StoreError> {
    Ok(worker
        .store
        .groups()
        .query(group, |view| Reader::new(view).queue_entry(id))
        .await?)
}

/// The seed of the queue ids of a DSN about an entry. `survivor` is the node that sends it in survivor mode.
pub fn report_name<'a>(
    entry: QueueId,
    survivor: Option<NodeId>,
    news: impl Iterator<Item = (Action, &'a Address)>,
) -> [u8; 16] {
    let mut text = format!("report {entry} {survivor:?}");
    for (action, address) in news {
        text.push_str(&format!(" {action:?} {address}"));
    }
    hash(&text)
}

impl Attempt<'_> {
    async fn run(&self, silence: Option<&Silence>, seat: Seat) -> (End, Option<UncommittedResult>) {
        let (worker, group) = (self.worker, self.start.entry.group);
        let RelayResult {
            mut outcomes,
            message_id,
            is_interrupted,
            is_throttled,
        } = match (self.divert_journal_report().await, silence) {
            (Some(outcome), _) => without_message(vec![outcome]),
            (None, Some(silence)) => without_message(vec![silence.outcome.clone(); self.waiting.len()]),
            (None, None) => self.deliver(seat).await,
        };
        for outcome in &mut outcomes {
            if outcome.fate == Fate::Never && mailstore::archive::is_copy(self.entry) {
                outcome.fate = Fate::Later;
            }
        }
        let silent = outcomes.first().filter(|_| remote::is_silent(&outcomes)).cloned();
        let (is_busy, is_answered) = (remote::is_busy(&outcomes), remote::is_answered(&outcomes));
        let now = self.times.now(&worker.store, group).await;
        // With this one.
        let attempts = self.entry.attempts;
        let expires = is_expired(self.entry, attempts, now);
        if expires {
            outcomes.iter_mut().for_each(give_up);
        }
        let is_late = !expires && is_late(self.entry, attempts, now);
        let report = self.report(&mut outcomes, is_late, now).await;
        let entropy = worker.store.entropy().as_ref();
        let pause = match silence {
            Some(silence) => silence.until.saturating_duration_since(Instant::now()),
            // Whoever has it now goes on at once.
            None if is_interrupted => QUEUE_FIRST_RETRY,
            // With all others of its domain.
            None if silent.is_some() => vary(self.start.rest, entropy),
            None if is_throttled => throttled_pause(attempts).min(pause(self.entry, attempts, now, entropy)),
            None => pause(self.entry, attempts, now, entropy),
        };
        let until = Instant::now() + pause;
        let results = self.waiting.iter().zip(&outcomes);
        let mut finished = Finished {
            entry: self.entry.id,
            results: results
                .map(|((index, _), outcome)| (*index, state_of(outcome)))
                .collect(),
            next_attempt: now.saturating_add(millis(until_news(self.entry, pause, now))),
            report,
            is_repeatable: self.is_here,
            put_off: None,
        };
        let told = finished
            .propose(&worker.store, group, now, (self.deadline, false))
            .await;
        if let Some(reason) = &finished.put_off {
            self.defer(&mut outcomes, reason);
        }
        self.log(&outcomes, message_id).await;
        let untold = told.err().map(|error| {
            tracing::warn!(queue_id = %self.entry.id, %error, "the result of a delivery attempt is not committed yet");
            UncommittedResult::finished(finished, self.deadline)
        });
        if self.is_here && untold.is_none() && outcomes.iter().any(|outcome| outcome.status == local::UNAVAILABLE) {
            worker.counters.group_unavailable.notify_one();
        }
        let end = match (silence, silent) {
            _ if self.is_here => End::NotTried,
            (Some(_), _) => End::NotTried,
            (None, Some(outcome)) => End::Silent(Silence {
                until,
                rest: self.start.rest,
                outcome,
            }),
            (None, None) if is_busy => End::Busy,
            (None, None) if is_answered => End::Answered,
            (None, None) => End::Unanswered,
        };
        (end, untold)
    }

    /// The outcome for a journal report that must not go to its address. If the journal has a new one, it is queued for that.
    async fn divert_journal_report(&self) -> Option<Outcome> {
        mailstore::archive::journaled_domain(self.entry)?;
        let store = &self.worker.store;
        let queued = match store.readdress_report(self.entry).await {
            // An alias or the catch-all would give the domain's mail to others.
            Ok(None) if self.is_here && self.entry.destination != Destination::Local => {
                return Some(remote::later(
                    Status(4, 1, 1),
                    "the journal's account does not exist".to_owned(),
                ));
            }
            Ok(report) => store.put_into_queue(self.start.entry.group, &report?, true).await,
            Err(error) => Err(error),
        };
        Some(match queued {
            Ok(()) => Outcome {
                fate: Fate::Sent { reports: true },
                ..remote::later(Status(2, 0, 0), "queued for the journal's new address".to_owned())
            },
            Err(error) => remote::later(Status(4, 3, 0), error.to_string()),
        })
    }

    async fn deliver(&self, seat: Seat) -> RelayResult {
        let until = self.deadline - MARGIN;
        match &self.entry.destination {
            Destination::Remote(domain) if !self.is_here => {
                let to = (domain, self.waiting.as_slice());
                let check = Arc::new(LeaseCheck {
                    worker: self.worker.clone(),
                    times: Arc::clone(self.times),
                    shutdown: self.shutdown.clone(),
                    entry: self.start.entry,
                    leased_at: self.leased_at,
                });
                remote::hand_over(self.worker, self.entry, to, check, until, seat).await
            }
            Destination::Local | Destination::Remote(_) => {
                drop(seat);
                // A forward to a domain that has become ours is for its address, not for the forwarder.
                let mut targets: Vec<_> = self.waiting.iter().map(|(index, to)| (*index, (*to).clone())).collect();
                if self.entry.destination != Destination::Local {
                    targets.iter_mut().for_each(|(_, to)| to.account = None);
                }
                let waiting: Vec<_> = targets.iter().map(|(index, to)| (*index, to)).collect();
                let delivered = local::deliver(self.worker, self.start.entry.group, self.entry, &waiting);
                let outcomes = tokio::time::timeout_at(until, delivered).await;
                let too_long = || remote::later(Status(4, 3, 0), "the attempt took too long".to_owned());
                without_message(outcomes.unwrap_or_else(|_| vec![too_long(); self.waiting.len()]))
            }
        }
    }

    /// What the sender wants to know (RFC 3461 4.1). Who was to be given up waits on when that cannot be written.
    async fn report(&self, outcomes: &mut [Outcome], is_late: bool, now: UnixMillis) -> Option<AttemptReport> {
        let retry_until = self
            .worker
            .store
            .clock()
            .now()
            .saturating_add(self.entry.deadline().0.saturating_sub(now.0));
        let reported: Vec<Reported<'_>> = self
            .waiting
            .iter()
            .zip(outcomes.iter())
            .filter_map(|((_, recipient), outcome)| {
                let action = self.news(recipient, outcome, is_late)?;
                Some(Reported {
                    address: &recipient.address,
                    original: recipient.original.as_deref(),
                    action,
                    status: outcome.status,
                    reason: &outcome.reply,
                    remote: outcome.remote.as_deref(),
                    retry_until: (action == Action::Delayed).then_some(retry_until),
                })
            })
            .collect();
        let failed: Vec<_> = (self.waiting.iter().map(|(_, recipient)| *recipient))
            .zip(outcomes.iter())
            .filter(|(_, outcome)| outcome.fate == Fate::Never)
            .collect();
        let is_delay = reported.iter().any(|each| each.action == Action::Delayed);
        let written = async {
            let released = self.failures(false).release(self.start.entry.group, outcomes).await?;
            let (keeper, mut messages) = released.map_or((None, Vec::new()), |(id, messages)| (Some(id), messages));
            if !reported.is_empty() || failed.iter().any(|(to, _)| forwarder(self.entry, to).is_some()) {
                messages.extend(Box::pin(self.write_report(&reported, &failed)).await?);
            }
            Ok::<_, StoreError>((keeper, messages))
        };
        match Box::pin(written).await {
            Ok((None, messages)) if messages.is_empty() => None,
            Ok((keeper, messages)) => Some(AttemptReport {
                keeper,
                messages: messages.into(),
                is_delay,
                is_of_success: !self.is_here && reported.iter().any(|each| each.action == Action::Relayed),
                may_be_there: false,
            }),
            Err(error) => {
                tracing::warn!(queue_id = %self.entry.id, %error, "cannot create a DSN; will retry");
                self.defer(outcomes, &error.to_string());
                None
            }
        }
    }

    /// What the sender could not be told of is tried again. What another server has must not be sent again for a report's sake.
    fn defer(&self, outcomes: &mut [Outcome], reason: &str) {
        let again = |outcome: &&mut Outcome| self.is_here || outcome.fate == Fate::Never;
        for outcome in outcomes.iter_mut().filter(again) {
            *outcome = remote::later(Status(4, 3, 0), format!("no report could be sent: {reason}"));
        }
    }

    /// What the sender is to hear of a recipient.
    fn news(&self, recipient: &QueuedRecipient, outcome: &Outcome, is_late: bool) -> Option<Action> {
        let (action, bit) = match (outcome.fate, self.is_here) {
            (Fate::Sent { reports: true }, _) => return None,
            (Fate::Sent { reports: false }, true) => (Action::Delivered, QueuedRecipient::NOTIFY_SUCCESS),
            // RFC 3461 5.2.2: whoever hands a message to a server that does no reports says so.
            (Fate::Sent { reports: false }, false) => (Action::Relayed, QueuedRecipient::NOTIFY_SUCCESS),
            (Fate::Never, _) => (Action::Failed, QueuedRecipient::NOTIFY_FAILURE),
            (Fate::Later, _) if is_late => (Action::Delayed, QueuedRecipient::NOTIFY_DELAY),
            (Fate::Later, _) => return None,
        };
        (recipient.notify & bit != 0).then_some(action)
    }

    async fn write_report(
        &self,
        reported: &[Reported<'_>],
        failed: &[(&QueuedRecipient, &Outcome)],
    ) -> Result<Vec<ToQueue>, StoreError> {
        let (worker, group) = (self.worker, self.start.entry.group);
        if !claim::is_free(worker.store.groups().as_ref(), group, self.entry.id).await {
            return Err(StoreError::Unavailable("the others may report it".to_owned()));
        }
        let unauthenticated = self.unauthenticated_sender().await?;
        if let Some(sender) = unauthenticated {
            if !failed.is_empty() {
                let (recipient, reason) = (sender.to_string(), "the sender is not authenticated");
                tracing::info!(event = "unreported", recipient, reason, blob = %self.entry.blob, "no DSN sent");
            }
            return self.failures(true).keep(failed).await;
        }
        let reporter = Reporter {
            store: &worker.store,
            hostname: &worker.hostname,
        };
        // The sender of mail from outside hears only of what we accepted and cannot refuse any more.
        let is_due = self.entry.submitter.is_some() || reported.iter().any(|each| each.action == Action::Failed);
        let elsewhere = if is_due { Elsewhere::Send } else { Elsewhere::Omit };
        let name = self.name_of(reported);
        let origin = Origin::from(self.entry);
        let dsn = reporter.to_queue(&origin, reported, elsewhere, name).await?;
        // Our own reports and replies end here, and a user has a copy of what they sent.
        let is_from_outside = !failed.is_empty() && self.is_from_outside().await;
        let failures = self.failures(dsn.is_empty() && is_from_outside && !self.is_here);
        let mut messages = failures.keep(failed).await?;
        if let Some(last) = dsn.last().filter(|_| is_from_outside) {
            messages.extend(failures.keeper(last, failed).await?);
        }
        messages.extend(dsn);
        Ok(messages)
    }

    fn failures(&self, is_unreported: bool) -> Failures<'_> {
        Failures {
            worker: self.worker,
            entry: self.entry,
            survivor: self.survivor(),
            is_unreported,
            is_local: self.is_here,
        }
    }

    async fn is_from_outside(&self) -> bool {
        self.entry.submitter.is_none()
            && QueuedBody::open(&self.worker.store, self.entry.blob)
                .await
                .is_ok_and(|(_, header)| mailauth::Origin::of(None, &header) != mailauth::Origin::Server)
    }

    /// The sender, if a DSN to it could be backscatter. A message that cannot be read cannot be kept, so its sender is told.
    async fn unauthenticated_sender(&self) -> Result<Option<&Address>, StoreError> {
        let (store, entry) = (&self.worker.store, self.entry);
        if let (Some(sender), None) = (&entry.reverse_path, entry.submitter)
            && let Ok((_, header)) = QueuedBody::open(store, entry.blob).await
            && let provenance = Provenance::of(None, &header)
            // A stranger cannot make a local delivery fail, so there only a failed check counts.
            && (!self.is_here || provenance.is_disowned())
            && !provenance
                .may_reply_to(store.directory(), sender)
                .await?
        {
            return Ok(Some(sender));
        }
        Ok(None)
    }

    /// This node, if it serves the entry's group in survivor mode.
    fn survivor(&self) -> Option<NodeId> {
        let alone = self.worker.store.groups().alone(self.start.entry.group);
        alone.map(|_| self.worker.node)
    }

    /// The same for the same news, whoever tells it and however often. But what a node tells alone has a name of its own: where two sides have
    /// an entry of one id, a merge takes it for one message.
    fn name_of(&self, reported: &[Reported<'_>]) -> [u8; 16] {
        let news = reported.iter().map(|it| (it.action, it.address));
        report_name(self.entry.id, self.survivor(), news)
    }

    /// One line for each recipient, by which a message is followed from its end of data to the other side's reply.
    async fn log(&self, outcomes: &[Outcome], message_id: Option<String>) {
        let (entry, counters) = (self.entry, &self.worker.counters);
        let destination = match &entry.destination {
            Destination::Local => "local",
            Destination::Remote(domain) => domain.as_str(),
        };
        let delay_ms = self.worker.store.clock().now().0.saturating_sub(entry.created.0);
        let message_id = message_id.unwrap_or_else(|| HeaderKeys::of(&entry.structure).message_id);
        let sender = entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default();
        for ((_, recipient), outcome) in self.waiting.iter().zip(outcomes) {
            let (name, counter): (&str, &AtomicU64) = match outcome.fate {
                Fate::Sent { .. } => ("sent", &counters.sent),
                Fate::Later => ("deferred", &counters.deferred),
                Fate::Never if outcome.status == EXPIRED => ("expired", &counters.expired),
                Fate::Never => ("bounced", &counters.bounced),
            };
            counter.fetch_add(1, Ordering::Relaxed);
            let Status(class, subject, detail) = outcome.status;
            let event = match outcome.fate {
                Fate::Sent { .. } if !mailstore::MailStore::stores_copy(entry) => "processed",
                Fate::Sent { reports: true } if self.is_here && entry.destination != Destination::Local => "processed",
                Fate::Sent { .. } if self.is_here => "delivered",
                Fate::Sent { .. } => "relayed",
                Fate::Later | Fate::Never => name,
            };
            let account = match recipient.account.filter(|_| entry.destination == Destination::Local) {
                Some(account) => self.worker.store.account_address(account).await,
                None => String::new(),
            };
            tracing::info!(
                event,
                group = %self.start.entry.group,
                queue_id = %entry.id,
                sender,
                message_id,
                blob = %entry.blob,
                recipient = recipient.address.to_string(),
                account,
                mailbox = (event == "delivered" && entry.plan().is_none()).then_some("INBOX"),
                destination,
                remote = outcome.remote.as_deref().unwrap_or_default(),
                tls = outcome.used_tls.map_or("", |used| if used { "yes" } else { "no" }),
                tls_problem = outcome.tls_problem.as_deref(),
                status = %format_args!("{class}.{subject}.{detail}"),
                reply = outcome.reply,
                outcome = name,
                attempt = self.entry.attempts,
                delay_ms,
                "attempt finished"
            );
        }
    }
}

fn without_message(outcomes: Vec<Outcome>) -> RelayResult {
    RelayResult {
        outcomes,
        message_id: None,
        is_interrupted: false,
        is_throttled: false,
    }
}

fn state_of(outcome: &Outcome) -> RecipientState {
    match outcome.fate {
        Fate::Sent { .. } => RecipientState::Done,
        Fate::Later => RecipientState::Waiting(Some(describe(outcome))),
        Fate::Never => RecipientState::Failed(describe(outcome)),
    }
}

/// What an entry keeps of an outcome.
pub(crate) fn describe(outcome: &Outcome) -> String {
    let text = match &outcome.remote {
        Some(remote) => format!("{remote}: {}", outcome.reply),
        None => outcome.reply.clone(),
    };
    text.chars().take(QUEUE_REPLY_CHARS_MAX).collect()
}

fn give_up(outcome: &mut Outcome) {
    if outcome.fate == Fate::Later {
        outcome.fate = Fate::Never;
        outcome.status = EXPIRED;
        outcome.reply.push_str(" (not delivered in time)");
    }
}

/// What an attempt leaves of its time for the report and the word to the group.
const MARGIN: Duration = Duration::from_secs(40);
const EXPIRED: Status = Status(4, 4, 7);
