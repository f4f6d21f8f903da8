//! The blobs that a leader sends along with their entries, and who has confirmed them (ADR 8).
//!
//! No rule of Raft depends on this. A blob counts as stored on a voter only by that voter's response.
//! Not here: the proposal and the follower's side (`group::piggyback`), the log's records (`log::blobs`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::piggyback::Blob;
use core_types::{BlobId, NodeId};
use openraft::EntryPayload;
use parking_lot::Mutex;
use state::command::Submit;
use state::{MailboxOp, Op};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::types::{EncodedCommand, Entry};

/// Bytes of blobs in flight for one group, and so in one append.
const IN_FLIGHT_BYTES: usize = 2 * 1024 * 1024;
/// How long a group takes no blobs after a voter was late or short of room.
const PAUSE: Duration = Duration::from_secs(1);
/// The same for a voter that stays short of room. Only a blob finds that out, and the voter must keep each in its log.
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// The blobs in flight of one group.
#[derive(Default)]
pub(crate) struct InFlight(Mutex<State>);

#[derive(Default)]
struct State {
    next_ticket: u64,
    blobs: BTreeMap<u64, Pending>,
    paused_until: Option<Instant>,
    /// The last pause of each follower that has had no room since.
    short_of_room: BTreeMap<NodeId, Duration>,
}

impl State {
    fn is_paused(&self) -> bool {
        self.paused_until.is_some_and(|until| Instant::now() < until)
    }

    fn pause(&mut self, time: Duration) {
        self.paused_until = self.paused_until.max(Some(Instant::now() + time));
    }
}

struct Pending {
    command: EncodedCommand,
    blob: Blob,
    confirmed: watch::Sender<BTreeSet<NodeId>>,
}

impl Pending {
    /// Its proposal has ended before the entry was committed, which may happen yet.
    fn is_abandoned(&self) -> bool {
        self.confirmed.is_closed()
    }
}

/// Names a blob in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticket(u64);

impl InFlight {
    /// Registers a blob, unless the group takes none now. The receiver has the followers that have confirmed it. If it
    /// is dropped before [`InFlight::end`], the blob still goes with its entry.
    pub(crate) fn begin(
        &self,
        command: &EncodedCommand,
        blob: &Blob,
    ) -> Option<(Ticket, watch::Receiver<BTreeSet<NodeId>>)> {
        let mut state = self.0.lock();
        let bytes: usize = state.blobs.values().map(|pending| pending.blob.file.len()).sum();
        if bytes + blob.file.len() > IN_FLIGHT_BYTES
            || state.is_paused()
            || state.blobs.values().any(Pending::is_abandoned)
        {
            return None;
        }
        let (confirmed, receiver) = watch::channel(BTreeSet::new());
        let pending = Pending {
            command: command.clone(),
            blob: blob.clone(),
            confirmed,
        };
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        state.blobs.insert(ticket, pending);
        Some((Ticket(ticket), receiver))
    }

    /// The entry is committed, or was never appended.
    pub(crate) fn end(&self, ticket: Ticket) {
        self.0.lock().blobs.remove(&ticket.0);
    }

    /// The blobs whose proposals have given up. The commit of any later entry ends them.
    pub(crate) fn abandoned(&self) -> Vec<(Ticket, BlobId, BTreeSet<NodeId>)> {
        let state = self.0.lock();
        let abandoned = state.blobs.iter().filter(|(_, pending)| pending.is_abandoned());
        abandoned
            .map(|(ticket, pending)| (Ticket(*ticket), pending.blob.id, pending.confirmed.borrow().clone()))
            .collect()
    }

    /// Has the next proposals store their blobs first.
    pub(crate) fn pause(&self) {
        self.0.lock().pause(PAUSE);
    }

    /// Takes a follower's report on its room. The pause doubles for as long as it has none.
    pub(crate) fn note_room(&self, follower: NodeId, has_room: bool) {
        let mut state = self.0.lock();
        if has_room {
            state.short_of_room.remove(&follower);
            return;
        }
        let time = match state.short_of_room.get(&follower) {
            // This blob was sent before the pause began.
            Some(_) if state.is_paused() => return,
            Some(last) => PAUSE_MAX.min(*last * 2),
            None => PAUSE,
        };
        state.short_of_room.insert(follower, time);
        state.pause(time);
    }

    /// The blobs of these entries that the follower has not confirmed.
    pub(crate) fn for_entries(&self, follower: NodeId, entries: &[Entry]) -> (Vec<Ticket>, Vec<Blob>) {
        let is_among = |command: &EncodedCommand| commands(entries).any(|(_, other)| other == command);
        let state = self.0.lock();
        let wanted = state.blobs.iter();
        wanted
            .filter(|(_, pending)| !pending.confirmed.borrow().contains(&follower) && is_among(&pending.command))
            .map(|(ticket, pending)| (Ticket(*ticket), pending.blob.clone()))
            .unzip()
    }

    /// The follower has synced these blobs and their entries.
    pub(crate) fn confirm(&self, follower: NodeId, tickets: &[Ticket]) {
        let state = self.0.lock();
        for pending in tickets.iter().filter_map(|ticket| state.blobs.get(&ticket.0)) {
            pending.confirmed.send_if_modified(|nodes| nodes.insert(follower));
        }
    }
}

/// The entries that are commands.
pub(crate) fn commands(entries: &[Entry]) -> impl Iterator<Item = (&Entry, &EncodedCommand)> {
    entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => Some((entry, command)),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    })
}

/// The blob that an op may carry. These ops name their messages by GUID, so they can be repeated under a new op id.
pub(crate) fn blob_of(op: &Op) -> Option<BlobId> {
    let Op::Mailbox(op) = op else { return None };
    match op.unconditional() {
        MailboxOp::Deliver(delivery)
        | MailboxOp::DeliverAddressed { delivery, .. }
        | MailboxOp::DeliverNamed(delivery, _) => Some(delivery.message.blob),
        MailboxOp::EnqueueAll(entries)
        | MailboxOp::EnqueueShared(entries)
        | MailboxOp::Submit(Submit { entries, .. }) => {
            let blob = entries.first()?.blob;
            entries.iter().all(|entry| entry.blob == blob).then_some(blob)
        }
        _ => None,
    }
}

/// See [`MailboxOp::transit_blob`].
pub(crate) fn transit_blob(op: &Op) -> Option<BlobId> {
    let Op::Mailbox(op) = op else { return None };
    op.transit_blob()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The blobs that a group takes in so many seconds, at two a second, while one follower reports this.
    async fn taken(in_flight: &InFlight, seconds: u32, has_room: bool) -> u32 {
        let command = EncodedCommand(bytes::Bytes::new());
        let blob = Blob {
            id: BlobId([1; 32]),
            file: bytes::Bytes::new(),
        };
        let mut count = 0;
        for _ in 0..2 * seconds {
            if let Some((ticket, _confirmed)) = in_flight.begin(&command, &blob) {
                in_flight.note_room(NodeId(2), has_room);
                in_flight.note_room(NodeId(3), true);
                in_flight.end(ticket);
                count += 1;
            }
            tokio::time::advance(Duration::from_millis(500)).await;
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_stays_short_of_room_gets_ever_fewer_blobs() {
        let in_flight = InFlight::default();
        assert_eq!(taken(&in_flight, 3600, false).await, 15);
        taken(&in_flight, 600, true).await;
        assert_eq!(taken(&in_flight, 1, false).await, 1);
        assert_eq!(taken(&in_flight, 5, true).await, 10);
    }
}
