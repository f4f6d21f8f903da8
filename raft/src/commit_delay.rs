//! Lets the commit index of a busy group travel with its next entries.
//!
//! After each commit, openraft sends every follower an append without entries. That doubles the requests of a write, and
//! the next entries wait for its response. While entries follow each other closely, such an append is held back, and
//! dropped if another one takes its place. After a pause it is sent at once.
//!
//! Only the time at which a follower applies an entry changes. Nobody waits for the held append: a follower that
//! forwards a write or a read learns the commit index from the response, or from the read's heartbeat.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use crate::types::TypeConfig;

/// How long after the last entries a commit index is held back, and the longest gap between the entries of a busy group.
/// Cost: sessions that idle on a follower hear of the last write of a burst this much later.
pub(crate) const COMMIT_DELAY: Duration = Duration::from_millis(50);

type Append = AppendEntriesRequest<TypeConfig>;

/// The appends for one follower, without those that a later one replaces.
///
/// It always yields the last append that it took from `input`. ReadIndex depends on that: openraft counts a response as
/// the acknowledgement of every append taken so far.
pub(crate) fn coalesce(
    input: impl Stream<Item = Append> + Unpin,
    may_delay: impl Fn() -> bool,
) -> impl Stream<Item = Append> {
    let state = (input.fuse(), may_delay, Pace::default());
    stream::unfold(state, |(mut input, may_delay, mut pace)| async move {
        let mut append = input.next().await?;
        while append.entries.is_empty()
            && let Some(until) = pace.hold_until.filter(|until| Instant::now() < *until && may_delay())
            && let Ok(Some(next)) = timeout_at(until, input.next()).await
        {
            append = next;
        }
        pace.note(&append);
        Some((append, (input, may_delay, pace)))
    })
}

#[derive(Default)]
struct Pace {
    last_entries: Option<Instant>,
    hold_until: Option<Instant>,
}

impl Pace {
    fn note(&mut self, append: &Append) {
        if append.entries.is_empty() {
            return;
        }
        let now = Instant::now();
        let is_busy = self.last_entries.is_some_and(|last| now - last < COMMIT_DELAY);
        // The commit of a new leader's first entry, or of a membership, is never held back.
        let mut payloads = append.entries.iter().map(|entry| &entry.payload);
        let are_commands = payloads.all(|payload| matches!(payload, EntryPayload::Normal(_)));
        self.hold_until = (is_busy && are_commands).then_some(now + COMMIT_DELAY);
        self.last_entries = Some(now);
    }
}
