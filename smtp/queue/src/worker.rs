//! Looks after the queues of the groups that this node leads, as long as the node runs.
//!
//! It reads which entries are due, has [`Scheduler`] say which of them to try, and starts the attempts. Memory: what `Scheduler` holds,
//! and one entry for each attempt under way; everything else stays in the groups' states, so that a restart goes on where it was.
//! Not here: one attempt (`attempt`), turns and bounds (`scheduler`).

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use core_types::limits::{QUEUE_POSTPONED_MAX, RELAY_ATTEMPT_TIME};
use core_types::{BoxFuture, GroupId, Leads, NodeId, QueueId};
use futures_util::FutureExt;
use listener::Shutdown;
use mailstore::{MailStore, StoreError};
use relay::Relay;
use state::MailboxOp;
use state::mailbox::Reader;
use state::rows::RemovedNodeRow;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

use crate::batch::Seat;
use crate::counters::Counters;
use crate::due::GroupQueue;
use crate::finish::{self, UncommittedResult};
use crate::lease::{self, Leases};
use crate::rate_limit::RateLimits;
use crate::routes::Routes;
use crate::schedule::millis;
use crate::scheduler::{End, EntryRef, Postponed, Scheduler, Start};
use crate::times::Times;
use crate::{attempt, paced, reconnect};

/// What the worker is made of.
#[derive(Clone)]
pub struct Worker {
    /// The mail store of this node.
    pub store: MailStore,
    /// This node.
    pub node: NodeId,
    /// The name under which it reports.
    pub hostname: Arc<str>,
    /// Which groups it leads. A wrong answer costs work, never a double delivery.
    pub leads: Leads,
    /// Who hands messages over to other domains.
    pub relay: Arc<dyn Relay>,
    /// What it did, for others to read.
    pub counters: Arc<Counters>,
    /// How long an attempt at mail to another domain may take: [`RELAY_ATTEMPT_TIME`](core_types::limits::RELAY_ATTEMPT_TIME), and
    /// less in a simulation. The same on all nodes.
    pub relay_time: Duration,
}

/// Works the queues until the node stops; then waits a moment for the attempts under way.
pub fn run(mut worker: Worker, shutdown: Shutdown) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (leads, stops) = (Arc::clone(&worker.leads), shutdown.clone());
        let groups = Arc::clone(worker.store.groups());
        worker.leads = Arc::new(move |group| {
            let leads = match groups.alone(group) {
                Some(alone) => alone.takes_changes,
                None => leads(group),
            };
            // Who stops gives no message away any more that another node may soon try.
            leads && !stops.is_stopped()
        });
        let mut watch = worker.store.watch_queue();
        let mut rounds = Rounds {
            worker,
            shutdown: shutdown.clone(),
            times: Arc::default(),
            leases: Arc::default(),
            lanes: Scheduler::default(),
            tasks: JoinSet::new(),
            groups: BTreeMap::new(),
            routes: Routes::default(),
        };
        let (mut background, worker, times) = (JoinSet::new(), &rounds.worker, &rounds.times);
        background.spawn(lease::run(
            worker.clone(),
            Arc::clone(times),
            Arc::clone(&rounds.leases),
        ));
        background.spawn(reconnect::run(worker.clone(), Arc::clone(times)));
        let (mut last_look, mut next_look) = (Instant::now(), Instant::now());
        let mut gather = LOOK_PAUSE;
        while !shutdown.is_stopped() {
            if Instant::now() >= next_look {
                let known = rounds.lanes.known_count();
                let pause = rounds.look().await;
                let is_busy = rounds.lanes.known_count() >= known + BUSY_ENTRIES;
                gather = if is_busy { BUSY_LOOK_PAUSE } else { LOOK_PAUSE };
                last_look = Instant::now();
                next_look = last_look + pause;
            }
            rounds.start_all();
            if rounds.lanes.wants_offers() {
                rounds.look_at_all_again();
                next_look = next_look.min(last_look + LOOK_PAUSE);
            }
            tokio::select! {
                biased;
                () = shutdown.stopped() => break,
                Some(ended) = rounds.tasks.join_next(), if !rounds.tasks.is_empty() => {
                    // The group's next step needs a look, and no change of the queue may come to cause one.
                    if matches!(ended, Ok(Ended::Released(..))) {
                        next_look = next_look.min(last_look + LOOK_PAUSE);
                    }
                    rounds.ended(ended);
                }
                () = watch.changed() => next_look = next_look.min(last_look + gather),
                () = tokio::time::sleep_until(rounds.lanes.next_start().map_or(next_look, |at| at.min(next_look))) => {}
            }
        }
        let drained = async { while rounds.tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(DRAIN_TIME, drained).await;
        let _ = tokio::time::timeout(RETURN_TIME, rounds.return_unused_leases()).await;
    })
}

struct Rounds {
    worker: Worker,
    shutdown: Shutdown,
    times: Arc<Times>,
    leases: Arc<Leases>,
    lanes: Scheduler,
    tasks: JoinSet<Ended>,
    groups: BTreeMap<GroupId, Known>,
    /// As they were at the last look.
    routes: Routes,
}

/// A group as it was at the last look.
struct Known {
    group: Group,
    /// Since when it had gone on here alone, if it had.
    alone: Option<Instant>,
    /// Nodes that were removed, and whose attempts this one has let go, or does now.
    removed: BTreeSet<NodeId>,
}

/// How far this node is with a group.
enum Group {
    /// It is to say which attempts it does not go on with: those of its life before, and, to others who are back, whatever they know of.
    New,
    /// It is saying so.
    Releasing,
    /// It does not lead it.
    Follows,
    /// It works its queue.
    Leads(GroupQueue),
}

/// What a task did.
enum Ended {
    Attempt(EntryRef, End, Option<Box<UncommittedResult>>),
    /// Whether the group knows of its last attempt.
    Told(EntryRef, bool),
    Postponed(Postponed, bool),
    /// To the majority, or to the group as it had gone on here alone since then.
    Released(GroupId, Option<Instant>, bool),
    /// The attempts of a node that was removed.
    LetGo(GroupId, NodeId, bool),
}

impl Rounds {
    /// Offers what is due and says when to look again.
    async fn look(&mut self) -> Duration {
        let mut pause = LOOK_AGAIN;
        match Routes::read(self.worker.store.directory()).await {
            Ok(routes) => self.routes = routes,
            Err(error) => tracing::debug!(%error, "the routes cannot be read now"),
        }
        match RateLimits::read(self.worker.store.directory()).await {
            Ok(paces) => self
                .lanes
                .set_rate_limits(paces.with_presets(&self.routes, self.sender_count())),
            Err(error) => tracing::debug!(%error, "the paces cannot be read now"),
        }
        for id in self.worker.store.groups().groups() {
            if id == GroupId::DIRECTORY {
                continue;
            }
            let alone = self.worker.store.groups().alone(id);
            let leads = (self.worker.leads)(id);
            let since = alone.map(|alone| alone.since);
            let known = self.groups.entry(id).or_insert(Known {
                group: Group::New,
                alone: since,
                removed: BTreeSet::new(),
            });
            if known.alone != since {
                // Another state answers than before.
                self.lanes.forget(id);
                self.times.forget(id);
                known.group = match known.group {
                    Group::Follows | Group::Leads(_) if known.alone.is_none() => Group::Follows,
                    Group::Releasing => Group::Releasing,
                    _ => Group::New,
                };
                known.alone = since;
            }
            let group = &mut known.group;
            match group {
                Group::New if alone.is_some_and(|alone| !alone.takes_changes) => {}
                Group::New => {
                    *group = Group::Releasing;
                    let (worker, under_way) = (self.worker.clone(), self.lanes.known_of(id));
                    self.tasks.spawn(async move {
                        Ended::Released(id, since, abandon_attempts(&worker, id, worker.node, &under_way).await)
                    });
                }
                Group::Releasing => {}
                Group::Follows if leads => *group = Group::Leads(GroupQueue::default()),
                Group::Follows => {}
                Group::Leads(_) if !leads => {
                    // It returns the first leases that it has not used.
                    *group = Group::New;
                    self.lanes.forget(id);
                }
                Group::Leads(_) => {}
            }
            if let Group::Leads(queue) = group {
                match queue
                    .offer_due(&self.worker, (id, &self.times), alone, &self.routes, &mut self.lanes)
                    .await
                {
                    Ok(next) => pause = pause.min(next.unwrap_or(LOOK_AGAIN)),
                    Err(error) => tracing::debug!(group = %id, %error, "the queue cannot be read now"),
                }
            }
        }
        self.let_go_of_removed().await;
        self.lanes.tidy(Instant::now());
        pause.max(LOOK_PAUSE)
    }

    /// The nodes that send mail, as far as this one knows: those that lead a mailbox group.
    fn sender_count(&self) -> usize {
        let groups = self.worker.store.groups();
        let mailbox_groups = groups.groups().into_iter().filter(|id| *id != GroupId::DIRECTORY);
        BTreeSet::from_iter(mailbox_groups.filter_map(|id| groups.leader(id))).len()
    }

    /// Nobody waits for the deadlines of a node that was removed: it will never say what came of its attempts.
    async fn let_go_of_removed(&mut self) {
        let removed = self
            .worker
            .store
            .directory()
            .query(|reader| reader.removed_nodes())
            .await;
        let now = self.worker.store.clock().now();
        // Whatever one had begun before that is over.
        let is_late = |row: &RemovedNodeRow| now.0.saturating_sub(row.removed.0) < 2 * millis(RELAY_ATTEMPT_TIME);
        let removed: Vec<NodeId> = removed
            .unwrap_or_default()
            .iter()
            .filter(|row| is_late(row))
            .map(|row| row.node)
            .collect();
        for (id, known) in &mut self.groups {
            // One that came back may be removed again.
            known.removed.retain(|node| removed.contains(node));
            if !matches!(known.group, Group::Leads(_)) || known.alone.is_some() {
                continue;
            }
            for node in &removed {
                if known.removed.insert(*node) {
                    let (worker, id, node) = (self.worker.clone(), *id, *node);
                    self.tasks.spawn(async move {
                        Ended::LetGo(id, node, abandon_attempts(&worker, id, node, &BTreeSet::new()).await)
                    });
                }
            }
        }
    }

    /// Lets the next leader start at once on the entries that were leased to this node but never tried.
    async fn return_unused_leases(&self) {
        let (worker, begun) = (&self.worker, self.leases.lock().iter().map(|entry| entry.id).collect());
        let led = self
            .groups
            .iter()
            .filter(|(_, known)| matches!(known.group, Group::Leads(_)) && known.alone.is_none());
        futures_util::future::join_all(led.map(|(id, _)| abandon_attempts(worker, *id, worker.node, &begun))).await;
    }

    /// Starts whatever may begin now.
    fn start_all(&mut self) {
        while let Some(first) = self.lanes.next(Instant::now()) {
            let starts = self.lanes.with_companions(first);
            for (seat, start) in Seat::all(starts.len()).zip(starts) {
                self.leases.lock().insert(start.entry);
                self.worker.counters.under_way.fetch_add(1, Ordering::Relaxed);
                let (worker, times, shutdown) = (self.worker.clone(), Arc::clone(&self.times), self.shutdown.clone());
                self.tasks.spawn(attempt(worker, times, shutdown, start, seat));
            }
        }
        while let Some(postponed) = self.lanes.take_postponed() {
            self.tasks
                .spawn(postpone(self.worker.clone(), Arc::clone(&self.times), postponed));
        }
    }

    fn ended(&mut self, ended: Result<Ended, JoinError>) {
        match ended {
            Ok(Ended::Attempt(entry, end, untold)) => {
                self.worker.counters.under_way.fetch_sub(1, Ordering::Relaxed);
                self.lanes.ended(entry, end, Instant::now());
                if let Some(untold) = untold {
                    // Its domain need not wait for its group: other groups have mail for it too.
                    self.lanes.keep(entry);
                    let (worker, times) = (self.worker.clone(), Arc::clone(&self.times));
                    self.tasks.spawn(async move {
                        let is_told = finish::commit_result(&worker, &times, entry, *untold).await;
                        Ended::Told(entry, is_told)
                    });
                } else {
                    self.leases.lock().remove(&entry);
                }
            }
            Ok(Ended::Told(entry, is_told)) => {
                self.leases.lock().remove(&entry);
                self.lanes.let_go(entry, is_told);
            }
            Ok(Ended::Postponed(postponed, done)) => self.lanes.were_deferred(&postponed, done),
            Ok(Ended::Released(group, alone, done)) => {
                if let Some(known) = self.groups.get_mut(&group) {
                    let is_said = done && known.alone == alone;
                    known.group = if is_said { Group::Follows } else { Group::New };
                }
            }
            Ok(Ended::LetGo(_, _, true)) => {}
            Ok(Ended::LetGo(group, node, false)) => {
                if let Some(known) = self.groups.get_mut(&group) {
                    known.removed.remove(&node);
                }
            }
            // An attempt catches its own: see `attempt`.
            Err(error) => tracing::error!(%error, "a queue task ended abnormally"),
        }
    }

    /// There is room again for what found none.
    fn look_at_all_again(&mut self) {
        for known in self.groups.values_mut() {
            if let Group::Leads(queue) = &mut known.group {
                queue.forget();
            }
        }
    }
}

async fn attempt(worker: Worker, times: Arc<Times>, shutdown: Shutdown, start: Start, seat: Seat) -> Ended {
    let entry = start.entry;
    // Whatever goes wrong: the entry must not count as under way for ever.
    let attempt = AssertUnwindSafe(attempt::attempt(&worker, &times, &shutdown, &start, seat)).catch_unwind();
    let (end, untold) = match attempt.await {
        Ok(Ok(ended)) => ended,
        Ok(Err(error)) => {
            tracing::warn!(group = %entry.group, queue_id = %entry.id, %error, "cannot read a queue entry now");
            // The entry may be due still: not again at once.
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            (End::NotWritten, None)
        }
        Err(_) => {
            tracing::error!(group = %entry.group, queue_id = %entry.id, "a delivery attempt ended abnormally");
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            (End::NotWritten, None)
        }
    };
    Ended::Attempt(entry, end, untold.map(Box::new))
}

/// Puts off entries whose domain is silent, to the end of that.
async fn postpone(worker: Worker, times: Arc<Times>, postponed: Postponed) -> Ended {
    let now = times.now(&worker.store, postponed.group).await;
    let left = postponed.silence.until.saturating_duration_since(Instant::now());
    let op = MailboxOp::Postpone {
        entries: postponed.entries.clone(),
        reason: attempt::describe(&postponed.silence.outcome),
        next_attempt: now.saturating_add(millis(left)),
    };
    let done = match paced::hold_barred(&worker.store, postponed.group, &postponed.entries).await {
        Ok(()) => worker.store.propose_queue_op(postponed.group, op, now).await,
        Err(error) => Err(error),
    };
    if done.is_ok() {
        log_postponed(&worker, &postponed, left.as_secs()).await;
    }
    if let Err(error) = &done {
        tracing::warn!(group = %postponed.group, %error, "cannot defer the entries of an unresponsive domain");
        tokio::time::sleep(PAUSE_AFTER_ERROR).await;
    }
    Ended::Postponed(postponed, done.is_ok())
}

/// These entries get no attempt, so only these lines tell the message trace why they wait.
async fn log_postponed(worker: &Worker, postponed: &Postponed, wait_seconds: u64) {
    let (group, reason) = (postponed.group, &postponed.silence.outcome.reply);
    for &queue_id in &postponed.entries {
        let read = worker
            .store
            .groups()
            .query(group, |view| Reader::new(view).queue_entry(queue_id));
        let Ok(Some(entry)) = read.await else { continue };
        for recipient in entry.recipients.iter().filter(|recipient| recipient.is_waiting()) {
            tracing::info!(
                event = "deferred", %group, %queue_id, recipient = recipient.address.to_string(),
                destination = %postponed.lane, reason, wait_seconds, blob = %entry.blob,
                "deferred with all mail for its destination, which is unreachable"
            );
        }
    }
}

/// Says which of a node's attempts are not gone on with: all but those under way; whether that is done.
async fn abandon_attempts(worker: &Worker, group: GroupId, node: NodeId, under_way: &BTreeSet<QueueId>) -> bool {
    let groups = worker.store.groups();
    let mut after: Option<QueueId> = None;
    let said = async {
        groups.read_barrier(group, PAUSE_AFTER_ERROR).await?;
        loop {
            let (mut ids, last) = groups
                .query(group, |view| {
                    Reader::new(view).queue_abandoned_by(node, after, QUEUE_POSTPONED_MAX)
                })
                .await?;
            ids.retain(|id| !under_way.contains(id));
            if !ids.is_empty() {
                let op = MailboxOp::AbandonAttempts { node, entries: ids };
                worker.store.propose(group, op).await?;
            }
            if last.is_none() {
                return Ok(());
            }
            after = last;
        }
    };
    let said: Result<(), StoreError> = said.await;
    if let Err(error) = &said {
        tracing::debug!(%group, %error, "old attempts not abandoned yet");
        tokio::time::sleep(PAUSE_AFTER_ERROR).await;
    }
    said.is_ok()
}

/// How often the queues are looked at though nothing was heard of them: leaders and clocks change.
const LOOK_AGAIN: Duration = Duration::from_secs(5);
/// The pause between two looks, however much happens.
const LOOK_PAUSE: Duration = Duration::from_millis(50);
/// How long new entries are gathered after a look that found [`BUSY_ENTRIES`]. Reason: attempts that begin together share their
/// log writes and quorum checks, which cost more than the SMTP transaction.
const BUSY_LOOK_PAUSE: Duration = Duration::from_millis(250);
/// Entries found in one look from which the queues count as busy.
const BUSY_ENTRIES: usize = 4;
/// How long an entry rests whose group could not be told.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(5);
/// How long attempts under way may take to end when the node stops.
const DRAIN_TIME: Duration = Duration::from_secs(5);
/// How long a node that stops tries to return its leases.
const RETURN_TIME: Duration = Duration::from_millis(500);
