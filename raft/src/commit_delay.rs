//! Lets the commit index travel with other entries.
//!
//! After each commit, openraft sends every follower an append without entries. That doubles the requests of a write, and
//! the next entries wait for its response. While a node gets entries in close succession, of whichever groups, such an
//! append is held back, and dropped if another one takes its place. Towards the end of its time it leaves together with
//! the next entries of any group, so that QUIC puts both into one packet. After a pause it is sent at once.
//!
//! Only the time at which a follower applies an entry changes. Nobody waits for the held append: a follower that
//! forwards a write or a read learns the commit index from the response, or from the read's heartbeat.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use core_types::NodeId;
use futures_util::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::types::{EncodedCommand, TypeConfig};

/// How long after the last entries a commit index is held back, and the longest gap between the entries for a busy node.
/// Cost: sessions that idle on a follower hear of the last write of a burst this much later.
pub(crate) const COMMIT_DELAY: Duration = Duration::from_millis(50);
/// For how long before the end of that time it takes the chance of another packet.
const SHARING_TIME: Duration = Duration::from_millis(15);
/// A command of this size names hundreds of messages. Its proposer should apply it while the leader does, not after.
const LARGE_COMMAND_BYTES: usize = 8 * 1024;

type Append = AppendEntriesRequest<TypeConfig>;

/// When each node was last sent entries, by any group.
#[derive(Default)]
pub(crate) struct Traffic(Mutex<BTreeMap<NodeId, Arc<PeerTraffic>>>);

#[derive(Default)]
pub(crate) struct PeerTraffic {
    last_entries: Mutex<Option<Instant>>,
    entries_sent: Notify,
}

impl Traffic {
    pub(crate) fn to(&self, node: NodeId) -> Arc<PeerTraffic> {
        Arc::clone(self.0.lock().entry(node).or_default())
    }
}

/// The appends for one follower, without those that a later one replaces.
///
/// It always yields the last append that it took from `input`. ReadIndex depends on that: openraft counts a response as
/// the acknowledgement of every append taken so far.
pub(crate) fn coalesce(
    input: impl Stream<Item = Append> + Unpin,
    peer: Arc<PeerTraffic>,
    may_delay: impl Fn() -> bool,
) -> impl Stream<Item = Append> {
    let state = (input.fuse(), may_delay, Pace { peer, hold_until: None });
    stream::unfold(state, |(mut input, may_delay, mut pace)| async move {
        let mut append = input.next().await?;
        while append.entries.is_empty()
            && let Some(until) = pace.hold_until.filter(|until| Instant::now() < *until && may_delay())
        {
            tokio::select! {
                biased;
                next = input.next() => match next {
                    Some(next) => append = next,
                    None => break,
                },
                () = pace.peer.next_chance(until) => break,
            }
        }
        pace.note(&append);
        Some((append, (input, may_delay, pace)))
    })
}

impl PeerTraffic {
    /// Returns at `until`, or shortly before if entries are sent then.
    async fn next_chance(&self, until: Instant) {
        sleep_until(until - SHARING_TIME).await;
        let _ = timeout_at(until, self.entries_sent.notified()).await;
    }
}

struct Pace {
    peer: Arc<PeerTraffic>,
    hold_until: Option<Instant>,
}

impl Pace {
    fn note(&mut self, append: &Append) {
        if append.entries.is_empty() {
            return;
        }
        let now = Instant::now();
        let last = self.peer.last_entries.lock().replace(now);
        self.peer.entries_sent.notify_waiters();
        let is_busy = last.is_some_and(|last| now - last < COMMIT_DELAY);
        // The commit of a new leader's first entry, of a membership or of a large command is never held back.
        let mut payloads = append.entries.iter().map(|entry| &entry.payload);
        let is_small = |payload: &_| matches!(payload, EntryPayload::Normal(EncodedCommand(data)) if data.len() < LARGE_COMMAND_BYTES);
        self.hold_until = (is_busy && payloads.all(is_small)).then_some(now + COMMIT_DELAY);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use openraft::entry::RaftEntry;
    use tokio::time::sleep;

    use super::*;
    use crate::types::{self, Entry, Vote};

    /// A group's appends to one node: with an entry, or only with the commit index.
    fn group(peer: &Arc<PeerTraffic>, with_entries: &'static [bool]) -> impl Stream<Item = Append> + Unpin + use<> {
        let payload = EntryPayload::Normal(EncodedCommand(bytes::Bytes::new()));
        let append = move |has_entry: &bool| Append {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            leader_commit: None,
            entries: Vec::from_iter(has_entry.then(|| Entry::new(types::log_id(1, 0), payload.clone()))),
        };
        let input = stream::iter(with_entries.iter().map(append)).chain(stream::pending());
        Box::pin(coalesce(input, Arc::clone(peer), || true))
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_groups_commit_index_leaves_with_the_entries_of_another() {
        let peer = Traffic::default().to(NodeId(2));
        let (mut busy, mut quiet) = (group(&peer, &[true; 3]), group(&peer, &[true, false]));
        busy.next().await;
        quiet.next().await;
        for is_late in [false, true] {
            sleep(COMMIT_DELAY * 2 / 5).await;
            assert!(quiet.next().now_or_never().is_none());
            busy.next().await;
            assert_eq!(quiet.next().now_or_never().is_some(), is_late);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_commit_of_a_large_command_is_not_held() {
        let peer = Arc::new(PeerTraffic::default());
        *peer.last_entries.lock() = Some(Instant::now());
        let mut pace = Pace { peer, hold_until: None };
        for (bytes, is_held) in [(LARGE_COMMAND_BYTES - 1, true), (LARGE_COMMAND_BYTES, false)] {
            let payload = EntryPayload::Normal(EncodedCommand(vec![0; bytes].into()));
            pace.note(&Append {
                vote: Vote::new_committed(1, 1),
                prev_log_id: None,
                leader_commit: None,
                entries: vec![Entry::new(types::log_id(1, 0), payload)],
            });
            assert_eq!(pace.hold_until.is_some(), is_held);
        }
    }
}
