//! Which entries of one group's queue are due: read from the replica here, a part at a time.
//!
//! Whatever comes into the queue's due index, comes there at the group's time or later. So after everything was read once, only
//! what lies behind the group's time of then has to be looked at; all is read anew where something found no room, and once a
//! minute. A row that does not decode is told of once and passed over.
//!
//! What another node was trying is not due here before an attempt's whole time has gone by since this node took the lead, by its own
//! measure: a clock that was ahead may have moved the group's time past the deadline while that node still waits for an answer. So
//! it is with what a node that is alone leaves to the others for a while (`claim`).

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{Alone, QueryError};
use core_types::limits::QUEUE_ATTEMPT_TIME;
use core_types::{GroupId, KvRead, QueueId, SiteId, UnixMillis};
use state::ReadError;
use state::mailbox::Reader;
use state::rows::{Destination, QueueEntry};
use tokio::time::Instant;

use crate::claim;
use crate::routes::Routes;
use crate::schedule::{is_expired, is_late};
use crate::scheduler::{DestinationKey, Due, EntryRef, Scheduler};
use crate::times::Times;
use crate::worker::Worker;

/// What this node knows of the queue of a group that it leads. See the module.
#[derive(Debug, Default)]
pub(crate) struct GroupQueue {
    /// Since when this node leads the group.
    leads_since: Option<Instant>,
    /// When the next entry may be tried that another node was trying.
    left_by_others: Option<Instant>,
    /// Everything that came into the due index before this time was offered.
    seen: Option<UnixMillis>,
    /// When everything was read.
    read_all: Option<Instant>,
    damaged: BTreeSet<QueueId>,
}

/// A part of what is due.
struct Part {
    time: UnixMillis,
    now: UnixMillis,
    /// With the time until which others may be working it, where this node is alone.
    due: Vec<(QueueEntry, Option<Instant>)>,
    damaged: Vec<(QueueId, ReadError)>,
    /// The last one that was looked at, when there may be more.
    last: Option<(UnixMillis, QueueId)>,
    next: Option<UnixMillis>,
}

impl GroupQueue {
    /// Has everything read anew.
    pub(crate) fn forget(&mut self) {
        self.seen = None;
    }

    /// Offers what is due, and says in how long the next entry is.
    pub(crate) async fn offer_due(
        &mut self,
        worker: &Worker,
        (group, times): (GroupId, &Times),
        alone: Option<Alone>,
        routes: &Routes,
        lanes: &mut Scheduler,
    ) -> Result<Option<Duration>, QueryError> {
        let now = Instant::now();
        let leads_since = *self.leads_since.get_or_insert(now);
        if self.read_all.is_none_or(|read| now >= read + READ_ALL_AFTER)
            || self.left_by_others.is_some_and(|at| now >= at)
        {
            self.seen = None;
            self.left_by_others = None;
        }
        // What was damaged may have been repaired.
        let mut told = BTreeSet::new();
        if self.seen.is_none() {
            self.read_all = Some(now);
            told = std::mem::take(&mut self.damaged);
        }
        let wall_clock = worker.store.clock().now();
        let groups = worker.store.groups();
        let mut above = self
            .seen
            .map(|seen| (UnixMillis(seen.0.saturating_sub(1)), QueueId([0xff; 16])));
        let mut seen = None;
        loop {
            let (damaged, known) = (&self.damaged, &*lanes);
            let is_known = |id: QueueId| damaged.contains(&id) || known.knows(EntryRef { group, id });
            let part = groups.query(group, |view| {
                let time = state::group::Reader::new(view).time()?.unwrap_or_default();
                let now = times.since(group, time, wall_clock);
                read_part(view, (time, now), alone, above, is_known)
            });
            let part = part.await?;
            for (id, error) in part.damaged {
                if self.damaged.insert(id) && !told.contains(&id) {
                    tracing::error!(%group, queue_id = %id, %error, "skipping a corrupt queue entry");
                    worker.counters.damaged.fetch_add(1, Ordering::Relaxed);
                    groups.request_scrub(group);
                }
            }
            let sites = sites_of(worker, &part.due).await;
            for ((entry, free_at), site) in part.due.into_iter().zip(sites) {
                let left_at = leads_since + time_of_others(worker, &entry);
                let left_at = free_at.map_or(left_at, |free_at| free_at.max(left_at));
                if now < left_at {
                    self.left_by_others = Some(self.left_by_others.map_or(left_at, |at| at.min(left_at)));
                    continue;
                }
                lanes.offer(due((group, site), routes, &entry, part.now), now);
            }
            seen = seen.or(Some(part.time));
            if part.last.is_none() {
                self.seen = seen;
                let next = part
                    .next
                    .map(|next| Duration::from_millis(next.0.saturating_sub(part.now.0)));
                let left = self.left_by_others.map(|at| at.saturating_duration_since(now));
                return Ok(next.into_iter().chain(left).min());
            }
            above = part.last;
        }
    }
}

/// How long another node may still be busy with an entry that this one has just become responsible for.
fn time_of_others(worker: &Worker, entry: &QueueEntry) -> Duration {
    match (entry.attempt, &entry.destination) {
        (Some((node, _)), Destination::Local) if node != worker.node => QUEUE_ATTEMPT_TIME,
        (Some((node, _)), Destination::Remote(_)) if node != worker.node => worker.relay_time,
        _ => Duration::ZERO,
    }
}

fn read_part(
    view: &dyn KvRead,
    (time, now): (UnixMillis, UnixMillis),
    alone: Option<Alone>,
    above: Option<(UnixMillis, QueueId)>,
    is_known: impl Fn(QueueId) -> bool,
) -> Result<Part, ReadError> {
    let reader = Reader::new(view);
    let ids = reader.queue_due(above, now, PART_MAX)?;
    let mut part = Part {
        time,
        now,
        due: Vec::new(),
        damaged: Vec::new(),
        last: ids.last().copied().filter(|_| ids.len() == PART_MAX),
        next: reader.queue_next_due(now)?,
    };
    for (_, id) in ids.into_iter().filter(|(_, id)| !is_known(*id)) {
        match reader.queue_entry(id) {
            Ok(Some(entry)) => part.due.push((entry, claim::free_at(view, alone, id)?)),
            Ok(None) => part
                .damaged
                .push((id, ReadError::Corrupt("the entry is scheduled but missing".to_owned()))),
            Err(error @ ReadError::Corrupt(_)) => part.damaged.push((id, error)),
            Err(error) => return Err(error),
        }
    }
    Ok(part)
}

/// Of each entry the other site at which its recipients live, if they do; what one site takes slowly keeps no other waiting.
async fn sites_of(worker: &Worker, due: &[(QueueEntry, Option<Instant>)]) -> Vec<Option<SiteId>> {
    let own = worker.store.own_site().await.ok().flatten();
    let read = worker.store.directory().query(|reader| {
        let site = |(entry, _): &(QueueEntry, Option<Instant>)| {
            // Those of one entry live in one group, or did when it came.
            let waiting = entry.recipients.iter().filter(|recipient| recipient.is_waiting());
            let Some(account) = waiting.filter_map(|recipient| recipient.account).next() else {
                return Ok(None);
            };
            let home = reader.account(account)?.map(|row| row.group);
            let home = home.map(|group| reader.group(group)).transpose()?.flatten();
            Ok(home.and_then(|row| row.site))
        };
        due.iter().map(site).collect::<Result<Vec<_>, ReadError>>()
    });
    let sites = read.await.unwrap_or_else(|_| vec![None; due.len()]);
    let is_other = |site: &SiteId| own.is_some_and(|own| own != *site);
    sites.into_iter().map(|site| site.filter(is_other)).collect()
}

fn due((group, site): (GroupId, Option<SiteId>), routes: &Routes, entry: &QueueEntry, now: UnixMillis) -> Due {
    let attempts = entry.attempts.saturating_add(1);
    Due {
        entry: EntryRef { group, id: entry.id },
        lane: match &entry.destination {
            Destination::Local => site.map_or(DestinationKey::Here(group), DestinationKey::Site),
            Destination::Remote(domain) => routes.lane(domain),
        },
        wanted: entry
            .urgent
            .then(|| Duration::from_millis(now.0.saturating_sub(entry.next_attempt.0))),
        is_new: entry.attempts == 0,
        has_news: is_expired(entry, attempts, now) || is_late(entry, attempts, now),
    }
}

/// Entries that are looked at at a time. Reason: the group's replica is held meanwhile.
const PART_MAX: usize = 500;
/// How often everything is read, whatever was heard.
const READ_ALL_AFTER: Duration = Duration::from_secs(60);
